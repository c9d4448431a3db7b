//! The positions of tasks as committed offsets of the processor's group.
//!
//! For an operator task they are only for display: its position is in its change log. A repartition task tags its
//! positions with the id of the topic that it writes, so that those of an earlier generation or of operator tasks do
//! not count.
//!
//! The metadata also have the counts of the partition, so that these survive a restart, and any node can read them.
//! They quote records, so no client gets them.
//!
//! A reset or deletion is one command, which raises the reset epoch. Positions of an earlier epoch do not count either.

use std::collections::BTreeMap;

use levada_engine::{Committed, EngineHandle, PartitionHandle, split_reset_epoch, with_reset_epoch};
use levada_extension::TopicPartition;
use levada_metadata::SourcePosition;
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

use crate::definition::{Definition, TaskId};
use crate::steps::counts::Counts;

/// The position of a task. It is a committed offset of the processor's group, with the stream time as metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    /// Next to process.
    pub(crate) next: Offset,
    /// The highest timestamp of a processed record.
    pub(crate) stream_time: Option<Timestamp>,
    /// The last epoch of the partition that is known to have the records before `next`.
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    /// The shared time of a repartition task when the position last moved. Unlike `stream_time`, it counts only the
    /// records that advance the stream time of operator tasks.
    #[serde(skip)]
    pub(crate) shared_time: Option<Timestamp>,
}

impl Position {
    /// Returns the position of a task that has not read a record yet.
    pub(crate) fn at(next: Offset) -> Self {
        Self { next, stream_time: None, leader_epoch: None, shared_time: None }
    }

    /// The position in a partition of a source.
    pub(crate) fn find(
        committed: &BTreeMap<TopicPartition, Committed>,
        definition: &Definition,
        topic: TopicId,
        partition: PartitionIndex,
    ) -> Option<Self> {
        let found = committed.get(&TopicPartition { topic, partition }).and_then(|committed| {
            let ([times, tag, ..], epoch) = split_metadata(committed);
            let (time, shared_time) = times.split_once('/').unwrap_or((times, ""));
            let layout = definition.state.as_ref().map(|state| &state.layout);
            let has_tag = layout.is_none_or(|layout| layout.groups.is_some_and(|groups| groups.to_string() == tag));
            (has_tag && epoch == definition.reset_epoch()).then(|| Self {
                next: committed.offset,
                stream_time: time.parse().ok().map(Timestamp),
                leader_epoch: Some(committed.leader_epoch),
                shared_time: shared_time.parse().ok().map(Timestamp),
            })
        });
        found.or_else(|| SourcePosition::find(definition.first_positions(), topic, partition).map(Self::from))
    }

    /// Converts the position to a committed offset. `tag` is the topic that a repartition task writes.
    pub(crate) fn to_commit(
        self,
        engine: &EngineHandle,
        definition: &Definition,
        partition: &PartitionHandle,
        tag: Option<TopicId>,
        counts: Option<&Counts>,
    ) -> (TopicPartition, Committed) {
        let counts = counts.map(|counts| {
            let json = serde_json::to_string(&(definition.image.version, counts)).expect("plain data has a JSON form");
            // The reset epoch begins with this character.
            json.replace('#', r"\u0023")
        });
        let mut time = self.stream_time.map(|time| time.0.to_string());
        if let Some(shared_time) = self.shared_time {
            time = Some(format!("{}/{}", time.unwrap_or_default(), shared_time.0));
        }
        let parts = [time, tag.map(|tag| tag.to_string()), None, counts];
        let metadata = parts.map(Option::unwrap_or_default).join(" ").trim_end().to_owned();
        let committed = Committed {
            offset: self.next,
            leader_epoch: self.leader_epoch.unwrap_or_else(|| partition.leader_epoch()),
            committed_at: engine.latest_time(),
            metadata: with_reset_epoch(metadata, definition.reset_epoch()),
        };
        (TopicPartition { topic: partition.topic_id(), partition: partition.index() }, committed)
    }
}

impl From<SourcePosition> for Position {
    fn from(SourcePosition { next, leader_epoch, .. }: SourcePosition) -> Self {
        Self { leader_epoch, ..Self::at(next) }
    }
}

/// The counts that were committed with the position in a partition, as those of the present document. Steps may have
/// changed with the document, so their counts are then empty.
pub(crate) fn committed_counts(
    committed: &BTreeMap<TopicPartition, Committed>,
    definition: &Definition,
    at: TopicPartition,
) -> Option<Counts> {
    let ([_, tag, _, counts], epoch) = split_metadata(committed.get(&at)?);
    let reader = definition.reader_of((at.topic, at.partition));
    let groups = definition.repartition_topic();
    let has_tag = reader != TaskId::Repartition || groups.is_some_and(|groups| groups.to_string() == tag);
    if !has_tag || epoch != definition.reset_epoch() || !definition.locations.contains_key(&reader) {
        return None;
    }
    let (version, mut counts) = serde_json::from_str::<(u64, Counts)>(counts).ok()?;
    counts.findings.move_to(definition.image.version);
    if version != definition.image.version {
        counts.steps_out.clear();
    }
    Some(counts)
}

/// The times, the tag, a part that only 0.4.0 writes, and the counts, each empty if it is absent; and the reset epoch.
fn split_metadata(committed: &Committed) -> ([&str; 4], u64) {
    let (metadata, epoch) = split_reset_epoch(committed);
    let mut parts = metadata.splitn(4, ' ');
    ([(); 4].map(|()| parts.next().unwrap_or_default()), epoch)
}
