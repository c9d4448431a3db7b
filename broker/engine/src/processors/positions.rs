//! The positions of tasks as committed offsets of the processor's group.
//!
//! For a window task they are only for display: its position is in its change log. A regroup task marks its positions with the
//! id of the topic that it writes, so that those of an earlier generation or of window tasks do not count.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_coordinator::Committed;
use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, PartitionIndex, Timestamp, TopicId};
use levada_partition::Isolation;
use serde::{Deserialize, Serialize};

use super::halt::Halt;
use crate::catalog::{PartitionHandle, Topic};
use crate::context::Context;
use crate::error::{FetchError, GroupError, ProcessorError};
use crate::groups::Groups;
use crate::metadata::{StartPosition, StateLayout};
use crate::read::PartitionReader;

/// The position of a task. It is a committed offset of the processor's group, with the stream time as metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// Next to process.
    pub(super) next: Offset,
    /// The highest timestamp of a processed record.
    pub(super) stream_time: Option<Timestamp>,
}

impl Position {
    /// Before the first record.
    pub(super) fn at(next: Offset) -> Self {
        Self { next, stream_time: None }
    }

    /// The position in a partition of a source. `layout` is that of a processor with state.
    pub(super) fn find(
        committed: &BTreeMap<TopicPartition, Committed>,
        layout: Option<&StateLayout>,
        topic: TopicId,
        partition: PartitionIndex,
    ) -> Option<Self> {
        let found = committed.get(&TopicPartition { topic, partition }).and_then(|committed| {
            let (time, mark) = committed.metadata.split_once(' ').unwrap_or((&committed.metadata, ""));
            let counts = layout.is_none_or(|layout| layout.groups.is_some_and(|groups| groups.to_string() == mark));
            counts.then(|| Self { next: committed.offset, stream_time: time.parse().ok().map(Timestamp) })
        });
        found.or_else(|| layout?.position(topic, partition).map(Self::at))
    }

    /// As a committed offset. `mark` is the topic that a regroup task writes.
    pub(super) fn to_commit(
        self,
        context: &Context,
        topic: &Topic,
        partition: &PartitionHandle,
        mark: Option<TopicId>,
    ) -> (TopicPartition, Committed) {
        let time = self.stream_time.map_or(String::new(), |time| time.0.to_string());
        let committed = Committed {
            offset: self.next,
            leader_epoch: partition.leader_epoch(),
            committed_at: context.directory.time_range().latest,
            metadata: mark.map(|mark| format!("{time} {mark}")).unwrap_or(time),
        };
        (TopicPartition { topic: topic.id(), partition: partition.index() }, committed)
    }
}

/// Moves the committed position in a partition back, if an unclean election has lost records before it.
pub(super) async fn rewind_lost(
    committed: &mut BTreeMap<TopicPartition, Committed>,
    partition: &PartitionHandle,
) -> Result<(), FetchError> {
    let at = TopicPartition { topic: partition.topic_id(), partition: partition.index() };
    if let Some(Committed { offset, leader_epoch, .. }) = committed.get_mut(&at) {
        let surviving = partition.surviving_position(*offset, *leader_epoch).await;
        *offset = surviving.map_err(|error| error.in_partition(at.partition))?;
    }
    Ok(())
}

/// Commits the first position in each partition of a source that has none. In a new source, the partitions begin where
/// the document says. Partitions that were added later begin at their start. Of several nodes, the first one decides.
pub(super) async fn begin_positions(
    context: &Context,
    groups: &Groups,
    group: &GroupName,
    topic: &Arc<Topic>,
    start: StartPosition,
) -> Result<(), PositionError> {
    let committed = groups.positions(group).await?;
    let state = topic.state_full();
    let is_new = !committed.keys().any(|at| at.topic == topic.id());
    let mut commits = Vec::new();
    for partition in state.partitions().filter(|partition| partition.is_available()) {
        if committed.contains_key(&TopicPartition { topic: topic.id(), partition: partition.index() }) {
            continue;
        }
        let start = if is_new { start } else { StartPosition::Earliest };
        let next = resolve_position(context, topic, partition, start).await?;
        commits.push(Position::at(next).to_commit(context, topic, partition, None));
    }
    if commits.is_empty() {
        return Ok(());
    }
    Ok(groups.commit_first_positions(group, commits).await?)
}

/// The offset of a start position, between the log start and the high watermark.
pub(crate) async fn resolve_position(
    context: &Context,
    topic: &Topic,
    partition: &Arc<PartitionHandle>,
    start: StartPosition,
) -> Result<Offset, FetchError> {
    if let StartPosition::Offset(offset) = start {
        context.learn_offset(partition, offset).await?;
    }
    let reader = PartitionReader { context, topic, partition, isolation: Isolation::ReadCommitted };
    let offset = reader.resolve(start).await?;
    Ok(offset.min(partition.high_watermark()).max(partition.log_start()))
}

/// Why positions were not read or committed.
#[derive(Debug, thiserror::Error)]
pub(super) enum PositionError {
    /// The group's coordinator failed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The offset of a start position was not found.
    #[error(transparent)]
    Fetch(#[from] FetchError),
}

impl From<PositionError> for Halt {
    fn from(error: PositionError) -> Self {
        match error {
            PositionError::Group(error) => error.into(),
            PositionError::Fetch(error) => error.into(),
        }
    }
}

impl From<PositionError> for ProcessorError {
    fn from(error: PositionError) -> Self {
        match error {
            PositionError::Group(error) => error.into(),
            PositionError::Fetch(FetchError::Closing) => Self::Closing,
            PositionError::Fetch(FetchError::Storage(error)) => Self::Storage(error),
            PositionError::Fetch(FetchError::Cluster(error)) => Self::Cluster(error),
            PositionError::Fetch(error) => Self::busy(error),
        }
    }
}
