//! Who gets a record twice when a redrive stores it again, and in which tables it can replace a newer row: the refusal
//! without the caller's consent, the warnings of the report, and the flaws of stored results.
//!
//! Not here: how the readers of a marked result are warned, and the flaws of later queries (`levada_processors`).

use std::collections::{BTreeMap, BTreeSet};

use levada_access_control::TallyKind;
use levada_engine_errors::{RedriveError, TopicError};
use levada_membership::MetadataError;
use levada_metadata::{Command, Flaw, Image, ResultUpdate, SourcePosition, StartPosition};
use levada_model::dead_letter::{is_whole_request, reset_epoch, was_never_stored};
use levada_model::{CollectTree, GroupName, Operation, Principal, ProcessorName, Resource, TopicName};
use levada_threads::boxed;

use super::{Letter, NO_DIGEST, Original, Run};
use crate::engine::Engine;
use crate::topics::KnownReader;
use crate::write::produce::{ProduceRequest, has_key};

const REPLACES: &str = "where each replaces any newer value of its key";

/// The repeats of one request.
#[derive(Default)]
pub(super) struct Repeats {
    others: BTreeMap<Cause, BTreeSet<KnownReader>>,
    /// The repeats whose flaws are already stored.
    marked: BTreeSet<Repeat>,
    /// The topics that get records with keys, which repeat nothing.
    keyed_targets: BTreeSet<TopicName>,
    /// The readers that would have got a refused record twice.
    spared: BTreeSet<KnownReader>,
}

/// A record that its topic gets a second time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Repeat {
    cause: Cause,
    /// The readers that get it twice.
    others: BTreeSet<KnownReader>,
}

/// What the records of one warning have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    topic: TopicName,
    /// The reader that has rejected the record, and so lacks it.
    rejecter: Option<KnownReader>,
    has_first_copy: bool,
}

impl Engine {
    /// Removes the flaws of a topic that has or counts redriven records twice. Its records stay as they are.
    #[boxed]
    pub async fn accept_repeats(&self, who: &Principal, result: &TopicName) -> Result<(), TopicError> {
        let context = &self.parts.context;
        context.authorize(who, Operation::Alter, Resource::Topic(result))?;
        context.catch_up().await?;
        context.existing_topic(result).await?;
        let image = context.metadata.image();
        if image.flaws_of(result).any(|flaw| *flaw == Flaw::CountedTwice) || !image.repeated_ends(result).is_empty() {
            let updates = [ResultUpdate::Remove(Flaw::CountedTwice), ResultUpdate::Repeated(Vec::new())];
            self.store_result_updates(updates.map(|update| (result.clone(), update)).into()).await?;
            context.access.audit(TallyKind::Change, who, "accept repeats", result.as_str());
        }
        Ok(())
    }

    async fn store_result_updates(&self, updates: Vec<(TopicName, ResultUpdate)>) -> Result<(), TopicError> {
        let topics = &self.parts.topics;
        let commands = updates.into_iter().map(|(topic, update)| Command::MarkResult { topic, update });
        let changes = topics.begin_change().await?;
        topics.propose_if(Command::All(commands.collect()), |_| true).await.map_err(|error| match error {
            MetadataError::Fenced { error, .. } => TopicError::Fenced(error),
            MetadataError::Cluster(error) => error.into(),
            MetadataError::Refused(refusal) => unreachable!("an update of a result is never refused: {refusal}"),
        })?;
        drop(changes);
        topics.wait_for_other_nodes().await;
        Ok(())
    }
}

impl Run<'_> {
    /// Why a topic does not get the record of a dead letter, if that needs a consent that the request lacks.
    pub(super) fn refusal(&mut self, letter: &Letter, to: &TopicName, repeat: Option<&Repeat>) -> Option<String> {
        if self.request.force {
            return None;
        }
        let harm = match repeat {
            Some(Repeat { cause, others }) => {
                self.repeats.spared.extend(others.iter().cloned());
                self.describe_repeat(cause, others)
            }
            // The write would be denied, and the caller must not learn what the topic holds.
            None if !self.engine.allows(self.who, Operation::Describe, Resource::Topic(to)) => return None,
            None if may_have_key(letter) => self.describe_overwrite(to)?,
            None => return None,
        };
        Some(format!("the redrive would store {harm}; to send it anyway, give your consent (force, --yes)"))
    }

    /// Notes for the report that a topic gets the record of a dead letter.
    pub(super) fn note_stored(&mut self, letter: &Letter, to: &TopicName, repeat: Option<Repeat>) {
        if let Some(Repeat { cause, others }) = repeat {
            self.repeats.others.entry(cause).or_default().extend(others);
        } else if may_have_key(letter) {
            self.repeats.keyed_targets.insert(to.clone());
        }
    }

    /// Returns `None` if no reader gets or counts the record twice. An uncertain case counts as a repeat.
    pub(super) async fn find_repeat(
        &mut self,
        letter: &Letter,
        to: &TopicName,
    ) -> Result<Option<Repeat>, RedriveError> {
        if letter.headers.original_topic != to.as_str()
            || was_never_stored(&letter.record.headers)
            || self.engine.describe_topic(self.who, to).is_err()
        {
            return Ok(None);
        }
        let original = match letter.original_place() {
            Some(location) => self.read_original(to, location).await.ok(),
            None => None,
        };
        let is_new_topic = match &original {
            Some(Original::Absent) => true,
            Some(Original::Found(found)) => {
                letter.headers.original_timestamp.is_some_and(|time| time != found.timestamp.0)
                    && found.record.value != letter.record.value
            }
            Some(Original::Removed) | None => false,
        };
        let image = self.engine.parts.context.metadata.image();
        let is_removed = matches!(original, Some(Original::Removed)) && !was_rebuilt_since(&image, to, letter);
        let has_first_copy = !is_new_topic && !is_removed;
        let readers = self.readers_of(to).await?;
        let rejecter = readers.iter().find(|reader| has_rejected(&image, reader, letter));
        let has_missed = if is_new_topic { began_in_present_topic } else { began_after };
        let others =
            readers.iter().filter(|reader| Some(*reader) != rejecter && !has_missed(&image, reader, to, letter));
        let others: BTreeSet<_> = others.cloned().collect_tree();
        let cause = Cause { topic: to.clone(), rejecter: rejecter.cloned(), has_first_copy };
        Ok((has_first_copy || !others.is_empty()).then_some(Repeat { cause, others }))
    }

    /// Stores the flaws before the record, so that no crash leaves a result wrong without one.
    pub(super) async fn mark_results(
        &mut self,
        letter: &Letter,
        repeat: &Repeat,
        request: &ProduceRequest,
    ) -> Result<(), RedriveError> {
        let image = self.engine.parts.context.metadata.image();
        if self.repeats.marked.contains(repeat) {
            return Ok(());
        }
        let Repeat { cause: Cause { topic, rejecter, has_first_copy }, others } = repeat;
        // A record that the topic refuses repeats nothing.
        self.engine.authorize(self.who, Operation::Write, Resource::Topic(topic)).map_err(super::denied)?;
        self.engine.parts.writer.rehearse(self.who, topic, request.clone()).await?;
        // An owner may have accepted the repeat of an earlier run.
        let target = self.engine.parts.context.existing_topic(topic).await?;
        if has_key(self.who, &target, &self.key_of(letter), NO_DIGEST).await.map_err(TopicError::from)? {
            return Ok(());
        }
        let doubled = others.iter().flat_map(|reader| counting_results(&image, reader, topic));
        let mut updates: Vec<_> = doubled.map(|result| (result, ResultUpdate::Add(Flaw::CountedTwice))).collect();
        if *has_first_copy {
            let own = rejecter.iter().flat_map(|reader| counting_results(&image, reader, topic));
            updates.extend(own.map(|result| (result, ResultUpdate::Redriven)));
            let partitions = self.engine.inspect_topic(self.who, topic).await?.partitions;
            let ends = partitions.iter().map(|described| (described.partition, described.high_watermark));
            updates.push((topic.clone(), ResultUpdate::Repeated(ends.collect())));
        }
        if !updates.is_empty() {
            self.engine.store_result_updates(updates).await?;
        }
        self.repeats.marked.insert(repeat.clone());
        Ok(())
    }

    /// The fields `readers` and `warnings` of the report. They have no numbers, so a client can merge those of several
    /// requests.
    pub(super) fn describe_repeats(&self) -> (Vec<String>, Vec<String>) {
        let all = self.repeats.others.values().flatten().chain(&self.repeats.spared).cloned().collect();
        let repeats = self.repeats.others.iter().map(|(cause, others)| self.describe_repeat(cause, others));
        let targets = self.repeats.keyed_targets.iter();
        let visible = targets.filter(|topic| self.engine.allows(self.who, Operation::Describe, Resource::Topic(topic)));
        let overwrites = visible.filter_map(|topic| self.describe_overwrite(topic));
        let warnings = repeats.chain(overwrites).map(|harm| format!("the redrive stores {harm}"));
        (self.describe_readers(&all), warnings.collect())
    }

    /// Returns `None` unless the topic holds a table. Timestamps are the producers' choice, and tombstones expire, so
    /// nothing proves that a key was not written after its dead letter.
    fn describe_overwrite(&self, topic: &TopicName) -> Option<String> {
        self.engine.parts.context.metadata.image().holds_table(topic).then(|| {
            format!(
                "records in {topic}, {REPLACES}, or brings back a deleted row; to keep the present rows, send the dead \
                 letters to another topic (to, --to), and write only those that are still valid"
            )
        })
    }

    fn describe_readers(&self, readers: &BTreeSet<KnownReader>) -> Vec<String> {
        let access = &self.engine.parts.context.access;
        let names: BTreeSet<_> = readers.iter().map(|reader| reader.describe(access, self.who)).collect_tree();
        names.into_iter().collect()
    }

    fn describe_repeat(&self, cause: &Cause, others: &BTreeSet<KnownReader>) -> String {
        let context = &self.engine.parts.context;
        let image = context.metadata.image();
        let topic = &cause.topic;
        let mut text = format!("records in {topic} a second time");
        if image.holds_table(topic) {
            text = format!("{text}, {REPLACES}");
        } else if cause.has_first_copy {
            text.push_str(", so queries of that topic count them twice");
        }
        if !others.is_empty() {
            text = format!("{text}; these readers get them twice: {}", self.describe_readers(others).join(", "));
        }
        if others.iter().any(|reader| !counting_results(&image, reader, topic).is_empty()) {
            text.push_str("; their stored results are marked until an owner accepts that");
        }
        format!("{text}; to repeat nothing, {}", self.remedy(&image, cause))
    }

    fn remedy(&self, image: &Image, cause: &Cause) -> String {
        match &cause.rejecter {
            Some(KnownReader::Queue(_) | KnownReader::Webhook(_)) if cause.has_first_copy => {
                "name no target, so that the dead letters return to their queue alone".to_owned()
            }
            Some(KnownReader::Query(name)) if cause.has_first_copy => {
                let is_visible =
                    self.engine.authorize(self.who, Operation::Describe, Resource::Processor(name)).is_ok();
                let result = match image.query_of(name) {
                    Some(query) if is_visible => query.writes.as_str(),
                    _ => "its result",
                };
                format!("fix the query and REBUILD {result}, in place of the redrive")
            }
            None
            | Some(
                KnownReader::Group(_)
                | KnownReader::Queue(_)
                | KnownReader::Webhook(_)
                | KnownReader::Query(_)
                | KnownReader::Processor(_)
                | KnownReader::IcebergTable(_),
            ) => "send the dead letters to a topic that only their reader reads (to, --to)".to_owned(),
        }
    }
}

/// An inlet can give keys to the records of a whole request.
fn may_have_key(letter: &Letter) -> bool {
    letter.record.key.is_some() || is_whole_request(&letter.record.headers)
}

/// The processors of a reader.
fn stages_of(image: &Image, reader: &KnownReader) -> Vec<ProcessorName> {
    match reader {
        KnownReader::Query(name) | KnownReader::Processor(name) => image.stages(name),
        KnownReader::Group(_) | KnownReader::Queue(_) | KnownReader::Webhook(_) | KnownReader::IcebergTable(_) => {
            Vec::new()
        }
    }
}

/// A processor that was reset or rebuilt after the letter may have read the record again.
fn has_rejected(image: &Image, reader: &KnownReader, letter: &Letter) -> bool {
    let Some(group) = letter.headers.group.as_deref() else { return false };
    match reader {
        KnownReader::Group(name) | KnownReader::Queue(name) | KnownReader::Webhook(name) => name.as_str() == group,
        KnownReader::Query(name) | KnownReader::Processor(name) => image.stages(name).iter().any(|stage| {
            GroupName::of_processor(stage).as_str() == group
                && image.reset_epoch(stage) == reset_epoch(&letter.record.headers)
        }),
        KnownReader::IcebergTable(_) => false,
    }
}

/// Whether a rebuild has replaced the first copy, and so has computed it again at another offset.
fn was_rebuilt_since(image: &Image, source: &TopicName, letter: &Letter) -> bool {
    let original = image.topics.get(source).zip(letter.original_place());
    original.is_some_and(|(topic, (partition, offset))| offset < image.first_offset(topic.id, partition))
}

/// Whether the reader is known to have begun after the first copy. Only processors store where they have begun.
fn began_after(image: &Image, reader: &KnownReader, source: &TopicName, letter: &Letter) -> bool {
    let Some((topic, (partition, offset))) = image.topics.get(source).zip(letter.original_place()) else {
        return false;
    };
    let stages = stages_of(image, reader);
    // A query that was rebuilt with its source has read the records from a hidden topic, and stores their end as its
    // start.
    let mut reads = stages.iter().filter_map(|stage| image.processors.get(stage)?.spec.source(source));
    if image.rebuilds_of(source) > 0 && reads.any(|read| read.start == StartPosition::Earliest) {
        return false;
    }
    let starts = stages.iter().filter_map(|stage| {
        let of_state = image.states.get(stage).map(|state| &state.layout.positions);
        let positions = of_state.or(image.resets.get(stage).map(|reset| &reset.positions))?;
        SourcePosition::find(positions, topic.id, partition)
    });
    starts.map(|start| start.next).min().is_some_and(|first| offset < first)
}

/// Whether the reader is known not to have read an earlier topic of this name. An Iceberg table ends with its topic.
fn began_in_present_topic(image: &Image, reader: &KnownReader, source: &TopicName, _: &Letter) -> bool {
    let stages = stages_of(image, reader);
    let result = stages.last().and_then(|last| image.results.get(&image.processors.get(last)?.spec.sink));
    let start = result.and_then(|result| result.source_starts.get(source));
    matches!(reader, KnownReader::IcebergTable(_))
        || start.zip(image.topics.get(source)).is_some_and(|(start, topic)| start.topic == topic.id)
}

/// The topics in which a reader stores what a second copy changes. In a table, the copy only replaces a row.
fn counting_results(image: &Image, reader: &KnownReader, source: &TopicName) -> Vec<TopicName> {
    let stages = stages_of(image, reader);
    let specs: Vec<_> = stages.iter().filter_map(|stage| Some(&image.processors.get(stage)?.spec)).collect();
    let counts = specs.iter().any(|spec| spec.source(source).is_some() && !spec.reads_as_table(source));
    match specs.last() {
        Some(last) if counts => last.sinks().cloned().collect(),
        Some(_) | None => Vec::new(),
    }
}
