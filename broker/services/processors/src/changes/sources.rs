//! What the sources of a query still have, and what a new query lacks because of that. Not here: what a rebuild loses
//! (`rebuild`).

use std::collections::BTreeMap;

use levada_engine::{EngineHandle, Topic, refresh_marks};
use levada_metadata::{Image, ProcessorSpec, SourceStart, StartPosition};
use levada_model::{Offset, Operation, PartitionIndex, Principal, Resource, TopicName};
use levada_threads::boxed;

use super::plans::{Stages, stored_stages};
use crate::document::{SourceUse, use_of};

/// What the partitions of a topic have.
#[derive(Clone, Copy, Default)]
pub(crate) struct Contents {
    pub(crate) has_records: bool,
    pub(crate) has_lost_records: bool,
}

/// Returns the topic, and a warning with the remedy, of each stored stream whose first records a new query cannot read.
#[boxed]
pub async fn shortened_warnings(
    engine: &EngineHandle,
    who: &Principal,
    image: &Image,
    stages: &Stages,
) -> Vec<(TopicName, String)> {
    let mut warnings = Vec::new();
    for topic in shortened_streams(engine, image, stages).await {
        let remedy = describe_way_back(engine, who, image, topic).await;
        let warning = format!("the stored stream {topic} has lost its first records{remedy}, so this query lacks them");
        warnings.push((topic.clone(), warning));
    }
    warnings
}

/// Whether any of these topics has had a record.
#[boxed]
pub async fn has_had_records(engine: &EngineHandle, image: &Image, topics: &[TopicName]) -> bool {
    let contents = contents(engine, image, topics).await;
    contents.has_records || contents.has_lost_records
}

/// The sources that these stages read from the start, although retention has removed the first rows that processors
/// wrote there.
pub(super) async fn shortened_streams<'a>(
    engine: &EngineHandle,
    image: &Image,
    stages: &'a Stages,
) -> Vec<&'a TopicName> {
    let mut shortened = Vec::new();
    for (_, spec) in stages {
        for source in &spec.sources {
            if !shortened.contains(&&source.topic) && is_shortened(engine, image, spec, &source.topic).await {
                shortened.push(&source.topic);
            }
        }
    }
    shortened
}

/// Whether a processor reads this source from the start, although retention has removed the first rows written there.
pub(crate) async fn is_shortened(
    engine: &EngineHandle,
    image: &Image,
    spec: &ProcessorSpec,
    topic: &TopicName,
) -> bool {
    !topic.is_internal()
        && spec.view().is_none()
        && spec.source(topic).is_some_and(|source| source.start == StartPosition::Earliest)
        && image.writers_of(topic).next().is_some()
        && use_of(spec, topic) == SourceUse::Records
        && contents(engine, image, std::slice::from_ref(topic)).await.has_lost_records
}

/// A clause that names the rebuild which brings back the first records of a topic; empty if there is none.
pub(crate) async fn describe_way_back(
    engine: &EngineHandle,
    who: &Principal,
    image: &Image,
    topic: &TopicName,
) -> String {
    let mut topic = topic.clone();
    loop {
        let stages: Vec<_> = image.writers_of(&topic).flat_map(|writer| stored_stages(image, writer)).collect();
        let mut lost = Vec::new();
        for source in stages.iter().flat_map(|(_, spec)| &spec.sources).filter(|source| !source.topic.is_internal()) {
            let is_whole = !contents(engine, image, std::slice::from_ref(&source.topic)).await.has_lost_records;
            if source.start != StartPosition::Earliest {
                return String::new();
            } else if !is_whole && !lost.contains(&source.topic) {
                lost.push(source.topic.clone());
            }
        }
        let Some((name, _)) = stages.last() else { return String::new() };
        match (lost.pop(), lost.is_empty()) {
            (None, _) if engine.check_access(who, Operation::Describe, Resource::Processor(name)).is_ok() => {
                let result = image.query_of(name).map_or(name.as_str(), |query| query.writes.as_str());
                return format!(" (REBUILD {result} brings them back)");
            }
            // Processors form no cycle, so the search ends.
            (Some(earlier), true) => topic = earlier,
            _ => return String::new(),
        }
    }
}

/// Where a query that is created now begins in these topics.
pub(crate) async fn source_starts(engine: &EngineHandle, topics: &[TopicName]) -> BTreeMap<TopicName, SourceStart> {
    let mut starts = BTreeMap::new();
    for name in topics {
        let Some(topic) = engine.topic(name) else { continue };
        // An old log start is too low, which at most asks for a needless confirmation.
        let _ = refresh_marks(topic.state_full().partitions()).await;
        starts.insert(name.clone(), SourceStart { topic: topic.id(), offsets: raised_starts(&topic) });
    }
    starts
}

/// What any of these topics has.
pub(crate) async fn contents(engine: &EngineHandle, image: &Image, topics: &[TopicName]) -> Contents {
    let mut contents = Contents::default();
    for name in topics {
        let Some(topic) = engine.topic(name) else { continue };
        let state = topic.state_full();
        // A partition without a leader must not stop the change, and may have records.
        contents.has_records |= refresh_marks(state.partitions()).await.is_err();
        contents.has_records |= state.partitions().any(|partition| partition.high_watermark() > partition.log_start());
        contents.has_lost_records |=
            raised_starts(&topic).into_iter().any(|(index, start)| start > image.first_offset(topic.id(), index));
    }
    contents
}

/// The log starts that are above 0. That of a dropped partition is its end.
pub fn raised_starts(topic: &Topic) -> Vec<(PartitionIndex, Offset)> {
    let state = topic.state_full();
    let starts = (0..)
        .map(PartitionIndex)
        .zip(&state.image.partitions)
        .map(|(index, row)| (index, state.partition(index).map_or(row.start_at, |partition| partition.log_start())));
    starts.filter(|(_, start)| *start > Offset(0)).collect()
}
