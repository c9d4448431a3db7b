//! Which processors do not fit a restored topic, because they have read or written an earlier topic with its name.
//!
//! In doubt, a processor does not fit. Not here: the words for that (`levada_metadata::RestoreMismatch`).

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::EngineHandle;
use levada_metadata::{Image, ProcessorSpec, RestoreMismatch, StateLayout};
use levada_model::{CollectTree, GroupName, ProcessorName, TopicName};

use super::RestoreTopic;
use super::source::Source;
use crate::format::SavedRange;

/// `has_gaps` says whether the copy has skipped objects.
pub(super) async fn find(
    engine: &EngineHandle,
    request: &RestoreTopic,
    source: &Source,
    has_gaps: bool,
) -> Vec<(ProcessorName, RestoreMismatch)> {
    let image = engine.image();
    let topic = &request.name;
    let mut mismatches = Vec::new();
    let is_whole = !has_gaps && source.backup.positions.behind.iter().all(|(id, _)| *id != source.topic.id);
    for (name, processor) in &image.processors {
        let spec = &processor.spec;
        if spec.sources.iter().any(|source| source.topic == *topic) && has_results(engine, &image, name, spec).await {
            mismatches.push((name.clone(), RestoreMismatch::RestoredSource(topic.clone())));
        }
        if spec.has_sink(topic) && !(is_whole && is_as_in_backup(engine, name, source, &request.source).await) {
            mismatches.push((name.clone(), RestoreMismatch::RestoredSink(topic.clone())));
        }
    }
    mismatches
}

/// The warnings of these processors, with one for each query.
pub(super) fn warnings(image: &Image, mismatches: &[(ProcessorName, RestoreMismatch)]) -> impl Iterator<Item = String> {
    let names: BTreeSet<_> = mismatches.iter().filter_map(|(name, _)| image.stages(name).pop()).collect_tree();
    names.into_iter().filter_map(|name| Some(format!("{name} does not fit: {}", image.restore_warning(&name)?)))
}

/// The positions in a deleted topic are gone. So only its state, or else its sink, shows whether a processor has read
/// anything.
async fn has_results(engine: &EngineHandle, image: &Image, name: &ProcessorName, spec: &ProcessorSpec) -> bool {
    let names = if spec.has_state() { StateLayout::topic_names(name).to_vec() } else { vec![spec.sink.clone()] };
    let topics: Vec<_> = names.iter().filter_map(|name| image.topics.get(name)).collect();
    for topic in &topics {
        for partition in topic.rows().map(|(partition, _)| partition).collect::<Vec<_>>() {
            let range = SavedRange::read(engine, topic.id, partition).await;
            if !range.is_confirmed || range.log_start < range.high_watermark {
                return true;
            }
        }
    }
    topics.is_empty()
}

/// Whether a processor wrote `sink` in the backup, and has not moved since.
async fn is_as_in_backup(engine: &EngineHandle, name: &ProcessorName, source: &Source, sink: &TopicName) -> bool {
    let backup = &source.backup;
    let group = GroupName::of_processor(name);
    let saved = backup
        .positions
        .groups
        .iter()
        .filter(|saved| saved.name == group)
        .flat_map(|saved| saved.offsets.iter().cloned());
    let saved: BTreeMap<_, _> = saved.collect_tree();
    backup.image.processors.get(name).is_some_and(|processor| processor.spec.has_sink(sink))
        && backup.image.reset_epoch(name) == engine.image().reset_epoch(name)
        && engine.positions(&group).await.is_ok_and(|now| now == saved)
}
