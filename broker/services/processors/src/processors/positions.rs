//! The positions of tasks as committed offsets of the processor's group.
//!
//! For a window task they are only for display: its position is in its change log. A regroup task marks its positions with the
//! id of the topic that it writes, so that those of an earlier generation or of window tasks do not count.
//!
//! The table of a stream-table join has a second position, which is in the metadata of the first.
//!
//! The metadata also have the counts of the partition, so that these survive a restart, and any node can read them. They quote
//! records, so no client gets them.
//!
//! A reset or deletion is one command, which raises the reset epoch. Positions of an earlier epoch do not count either.

use std::collections::BTreeMap;

use levada_engine::{
    Committed, EngineHandle, PartitionHandle, Topic, highest_reset_epoch, split_reset_epoch, with_reset_epoch,
};
use levada_extension::TopicPartition;
use levada_metadata::{SourcePosition, StartPosition};
use levada_model::{GroupName, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use levada_replication::COMMITTED_COUNTS_LEVEL;
use serde::{Deserialize, Serialize};

use super::Processors;
use super::definition::{Definition, TaskId};
use super::halt::Halt;
use super::progress::Counts;
use crate::error::ProcessorError;

/// The position of a task. It is a committed offset of the processor's group, with the stream time as metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// Next to process.
    pub(super) next: Offset,
    /// The highest timestamp of a processed record.
    pub(super) stream_time: Option<Timestamp>,
    /// The last epoch of the partition that is known to have the records before `next`.
    pub(super) leader_epoch: Option<LeaderEpoch>,
    /// For the table of a stream-table join: the next record to copy.
    #[serde(skip)]
    pub(super) next_copy: Option<Offset>,
}

impl Position {
    /// Before the first record.
    pub(super) fn at(next: Offset) -> Self {
        Self { next, stream_time: None, leader_epoch: None, next_copy: None }
    }

    /// The position in a partition of a source.
    pub(super) fn find(
        committed: &BTreeMap<TopicPartition, Committed>,
        definition: &Definition,
        topic: TopicId,
        partition: PartitionIndex,
    ) -> Option<Self> {
        let found = committed.get(&TopicPartition { topic, partition }).and_then(|committed| {
            let ([time, mark, next_copy, _], epoch) = split_metadata(committed);
            let layout = definition.state.as_ref().map(|state| &state.layout);
            let has_mark = layout.is_none_or(|layout| layout.groups.is_some_and(|groups| groups.to_string() == mark));
            (has_mark && epoch == definition.reset_epoch()).then(|| Self {
                next: committed.offset,
                stream_time: time.parse().ok().map(Timestamp),
                leader_epoch: Some(committed.leader_epoch),
                next_copy: next_copy.parse().ok().map(Offset),
            })
        });
        found.or_else(|| SourcePosition::find(definition.first_positions(), topic, partition).map(Self::from))
    }

    /// As a committed offset. `mark` is the topic that a regroup task writes.
    pub(super) fn to_commit(
        self,
        engine: &EngineHandle,
        definition: &Definition,
        partition: &PartitionHandle,
        mark: Option<TopicId>,
        counts: Option<&Counts>,
    ) -> (TopicPartition, Committed) {
        let counts = counts.filter(|_| commits_counts(engine)).map(|counts| {
            let json = serde_json::to_string(&(definition.image.version, counts)).expect("plain data has a JSON form");
            // The reset epoch begins with this character.
            json.replace('#', r"\u0023")
        });
        let time = self.stream_time.map(|time| time.0.to_string());
        let parts = [time, mark.map(|mark| mark.to_string()), self.next_copy.map(|next| next.to_string()), counts];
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

impl Processors {
    /// Commits the first position in each partition of a source that has none: that of the metadata, or else `start` in a new
    /// source. Partitions that were added later begin at their start. Of several nodes, the first one decides.
    ///
    /// It comes before the commits of a task, so that the coordinator knows the reset epoch.
    pub(super) async fn begin_positions(
        &self,
        definition: &Definition,
        topic: &Topic,
        start: StartPosition,
    ) -> Result<(), Halt> {
        let (engine, group) = (&self.engine, GroupName::of_processor(&definition.name));
        let mut committed = self.engine.positions(&group).await?;
        if highest_reset_epoch(committed.values()) > definition.reset_epoch() {
            engine.catch_up().await?;
            // A cluster can be recovered from a node whose metadata lack the last reset.
            return Err(match engine.image().reset_epoch(&definition.name) > definition.reset_epoch() {
                true => Halt::Finished,
                false => Halt::failed("the metadata have lost its last reset or deletion: reset the processor"),
            });
        }
        committed.retain(|at, it| at.topic == topic.id() && split_reset_epoch(it).1 == definition.reset_epoch());
        let is_new = committed.is_empty() && definition.first_positions().iter().all(|at| at.topic != topic.id());
        let start = if is_new { start } else { StartPosition::Earliest };
        let (state, mut commits) = (topic.state_full(), Vec::new());
        for partition in state.partitions().filter(|partition| partition.is_available()) {
            if committed.contains_key(&TopicPartition { topic: topic.id(), partition: partition.index() }) {
                continue;
            }
            let position = match Position::find(&committed, definition, topic.id(), partition.index()) {
                Some(position) => position,
                None => Position::at(engine.resolve_position(topic, partition, start).await?),
            };
            commits.push(position.to_commit(engine, definition, partition, None, None));
        }
        if commits.is_empty() {
            return Ok(());
        }
        Ok(self.engine.commit_first_positions(&group, commits).await?)
    }

    /// Commits the first positions after a reset, so that the group shows them before a task runs.
    pub(super) async fn show_first_positions(&self, definition: &Definition) -> Result<(), ProcessorError> {
        let commits = Vec::from_iter(definition.first_positions().iter().filter_map(|at| {
            let partition = self.engine.topic_by_id(at.topic)?.state().partition(at.partition)?.clone();
            Some(Position::from(*at).to_commit(&self.engine, definition, &partition, None, None))
        }));
        if commits.is_empty() {
            return Ok(());
        }
        Ok(self.engine.commit_first_positions(&GroupName::of_processor(&definition.name), commits).await?)
    }
}

/// Whether positions may have counts. An older node would give them to clients.
pub(super) fn commits_counts(engine: &EngineHandle) -> bool {
    engine.image().nodes.feature_level() >= COMMITTED_COUNTS_LEVEL
}

/// The counts that were committed with the position in a partition, as those of the present document. Steps may have changed with
/// the document, so their counts are then empty.
pub(super) fn committed_counts(
    committed: &BTreeMap<TopicPartition, Committed>,
    definition: &Definition,
    at: TopicPartition,
) -> Option<Counts> {
    let ([_, mark, _, counts], epoch) = split_metadata(committed.get(&at)?);
    let reader = definition.reader_of((at.topic, at.partition));
    let groups = definition.state.as_ref().and_then(|state| state.layout.groups);
    let has_mark = reader != TaskId::Regroup || groups.is_some_and(|groups| groups.to_string() == mark);
    if !has_mark || epoch != definition.reset_epoch() || !definition.locations.contains_key(&reader) {
        return None;
    }
    let (version, mut counts) = serde_json::from_str::<(u64, Counts)>(counts).ok()?;
    counts.findings.move_to(definition.image.version);
    if version != definition.image.version {
        counts.steps_out.clear();
    }
    Some(counts)
}

/// Stream time, mark, second position and counts, each empty if it is absent; and the reset epoch.
fn split_metadata(committed: &Committed) -> ([&str; 4], u64) {
    let (metadata, epoch) = split_reset_epoch(committed);
    let mut parts = metadata.splitn(4, ' ');
    ([(); 4].map(|()| parts.next().unwrap_or_default()), epoch)
}
