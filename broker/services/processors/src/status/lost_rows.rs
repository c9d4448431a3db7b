//! Tables whose topics have deleted records by a retention that nobody has chosen. A row that is not written again is
//! then gone.
//!
//! The settings of the topic and the starts of its logs show it.

use levada_engine::{EngineHandle, Topic};
use levada_metadata::{ResultImage, SourcePosition, SourceStart};
use levada_model::{Offset, PartitionIndex, TopicConfig, TopicName, Warning, WarningCode};

use crate::definition::Definition;
use crate::document::{SourceUse, use_of};

const REMEDY: &str =
    "set cleanup.policy=compact for the topic and write the rows again, or set its retention.ms to accept that";

/// The warning for a reader of the table in a topic.
pub fn lost_rows(engine: &EngineHandle, name: &TopicName) -> Option<Warning> {
    let topic = engine.topic(name).filter(|topic| has_default_retention(engine, topic))?;
    let image = engine.image();
    let accepted = image.accepted_warnings(name).map_or(&[][..], |accepted| &accepted.log_starts);
    let is_new = |(partition, start): &(PartitionIndex, Offset)| {
        !accepted.iter().any(|(index, accepted)| index == partition && accepted >= start)
    };
    raised_starts(&topic).iter().any(is_new).then(|| {
        let effect = format!("{name} lacks rows, because its topic has deleted old records by the default retention");
        Warning::new(WarningCode::DefaultRetention, REMEDY).about(name, effect)
    })
}

/// The warning if a processor has missed such rows. One that has read them keeps them. `result` has the
/// history of the topic that its query writes.
pub(super) fn missed_rows(
    engine: &EngineHandle,
    definition: &Definition,
    result: Option<&ResultImage>,
) -> Option<Warning> {
    let spec = &definition.image.spec;
    let topics = spec.sources.iter().filter_map(|source| engine.topic(&source.topic));
    let mut deleting = topics.filter(|topic| !topic.name().is_internal() && has_default_retention(engine, topic));
    let has_missed = deleting.any(|topic| {
        let noted = result.and_then(|result| result.source_starts.get(topic.name()));
        began_late(&topic, definition.first_positions(), noted) && use_of(spec, topic.name()) != SourceUse::Records
    });
    has_missed.then(|| {
        let cause = format!("it reads a table whose topic has deleted old records by the default retention: {REMEDY}");
        Warning::new(WarningCode::DefaultRetention, cause)
    })
}

/// Each new topic stores the `--retention-ms` of the broker, so that value is no choice for the topic.
fn has_default_retention(engine: &EngineHandle, topic: &Topic) -> bool {
    let state = topic.state();
    let TopicConfig { cleanup, retention_ms, retention_bytes, .. } = &state.config;
    let is_own =
        state.image.config.contains_key(TopicConfig::RETENTION) && *retention_ms != engine.default_retention_ms();
    cleanup.delete && retention_ms.is_some() && !is_own && retention_bytes.is_none()
}

/// The log starts that are above 0. That of a dropped partition is its end.
pub(crate) fn raised_starts(topic: &Topic) -> Vec<(PartitionIndex, Offset)> {
    let state = topic.state_full();
    let starts = (0..)
        .map(PartitionIndex)
        .zip(&state.image.partitions)
        .map(|(index, row)| (index, state.partition(index).map_or(row.start_at, |partition| partition.log_start())));
    starts.filter(|(_, start)| *start > Offset(0)).collect()
}

/// Whether reading began after offset 0. Without a stored start, it may have begun after any deletion.
fn began_late(topic: &Topic, positions: &[SourcePosition], noted: Option<&SourceStart>) -> bool {
    let latest = positions.iter().filter(|start| start.topic == topic.id()).map(|start| start.next).max();
    match (latest, noted) {
        (Some(latest), _) => latest > Offset(0),
        (None, Some(noted)) if noted.topic == topic.id() => !noted.offsets.is_empty(),
        (None, _) => !raised_starts(topic).is_empty(),
    }
}
