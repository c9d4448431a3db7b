//! The positions of a table in the partitions of its topic: what it has not read, and where it continues when records
//! are gone.

use std::ops::Range;
use std::sync::Arc;

use levada_engine::{FetchError, Isolation, PartitionHandle, TopicState};
use levada_metadata::{TableCommit, TablePosition, TopicImage};
use levada_model::{Offset, PartitionIndex};
use levada_replication::{Nodes, Stage};
use levada_threads::join_all;

use crate::error::TaskError;

/// The positions that the next commit will have.
#[derive(Clone, PartialEq)]
pub(crate) struct Positions {
    /// The positions in all partitions that the topic ever had, by partition number.
    pub(crate) all: Vec<TablePosition>,
    /// The offsets that were gone before the table read them, since it was turned on.
    pub(crate) skipped: u64,
}

/// The partitions that can be read now.
pub(crate) struct Readable {
    pub(crate) partitions: Vec<Arc<PartitionHandle>>,
    /// Why one of the others cannot.
    pub(crate) error: Option<TaskError>,
}

impl Positions {
    /// Returns the positions of a commit. A partition that was added later begins at its first offset.
    pub(crate) fn new(topic: &TopicImage, commit: Option<&TableCommit>) -> Self {
        let mut all = commit.map_or(Vec::new(), |commit| commit.positions.clone());
        for (number, row) in (0..).zip(&topic.partitions).skip(all.len()) {
            let partition = PartitionIndex(number);
            all.push(TablePosition { partition, next: row.start_at, epoch: Some(row.leader_epoch) });
        }
        Self { all, skipped: commit.map_or(0, |commit| commit.skipped) }
    }

    /// The position in a partition. None if the topic's state is newer than the image of these positions.
    pub(crate) fn of(&self, partition: PartitionIndex) -> Option<TablePosition> {
        self.all.get(partition.0 as usize).copied()
    }

    /// The offsets that can be read, as far as this node knows.
    pub(crate) fn lag(&self, state: &TopicState) -> u64 {
        state
            .partitions()
            .filter_map(|partition| Some(partition.lag(self.of(partition.index())?.next, Isolation::ReadCommitted)))
            .sum()
    }

    /// Whether the table has read no record after these ends of a rebuild's old rows.
    pub(crate) fn is_within(&self, old_ends: &[(PartitionIndex, Offset)]) -> bool {
        !old_ends.is_empty()
            && old_ends.iter().all(|(partition, end)| self.of(*partition).is_none_or(|at| at.next <= *end))
    }

    /// Whether [`check`](Self::check) may move a position.
    pub(crate) fn may_be_invalid(&self, topic: &TopicImage, state: &TopicState) -> bool {
        self.all.iter().zip(&topic.partitions).any(|(at, row)| match state.partition(at.partition) {
            Some(partition) => {
                at.next < partition.log_start() || at.next > partition.high_watermark() || is_unclean(partition, *at)
            }
            None => row.stage == Stage::Dropped && at.next < row.start_at,
        })
    }

    /// Asks the leaders for their marks. It moves each position back to what an unclean election or a restore has left,
    /// and forward to the log start.
    pub(crate) async fn check(&mut self, topic: &TopicImage, nodes: &Nodes, state: &TopicState) -> Readable {
        let mut readable = Readable { partitions: Vec::new(), error: None };
        let mut known = Vec::new();
        for (at, row) in self.all.iter().zip(&topic.partitions) {
            match state.partition(at.partition) {
                // The others would wait for its election.
                Some(_) if row.live_leader(nodes).is_none() => readable.error = Some(TaskError::NoLeader(at.partition)),
                partition => known.extend(partition.map(|partition| (partition.clone(), *at))),
            }
        }
        let checked = join_all(known.iter().map(|(partition, at)| surviving(partition, *at))).await;
        for ((partition, _), checked) in known.into_iter().zip(checked) {
            match checked {
                Ok(at) => {
                    self.all[at.partition.0 as usize] = at;
                    self.skip_to(at.partition, partition.log_start());
                    readable.partitions.push(partition);
                }
                Err(error) => readable.error = Some(TaskError::Read(partition.index(), error)),
            }
        }
        for (number, row) in (0..).zip(&topic.partitions).filter(|(_, row)| row.stage == Stage::Dropped) {
            self.skip_to(PartitionIndex(number), row.start_at);
        }
        readable
    }

    /// Passes offsets that were removed, if there are any before `next`.
    pub(crate) fn skip_to(&mut self, partition: PartitionIndex, next: Offset) {
        let at = &mut self.all[partition.0 as usize];
        let offsets = at.next..next;
        at.next = at.next.max(next);
        self.count_skipped(offsets);
    }

    /// The range may be empty.
    pub(crate) fn count_skipped(&mut self, offsets: Range<Offset>) {
        self.skipped += offsets.end.0.saturating_sub(offsets.start.0);
    }

    /// The positions that differ from earlier ones of the same image.
    pub(crate) fn moved_since(&self, before: &Self) -> Vec<(PartitionIndex, Offset)> {
        let moved = self.all.iter().zip(&before.all).filter(|(now, before)| now.next != before.next);
        moved.map(|(now, _)| (now.partition, now.next)).collect()
    }
}

/// Whether records before a position may be lost, so that their offsets can have other records.
pub(crate) fn is_unclean(partition: &PartitionHandle, at: TablePosition) -> bool {
    at.epoch.is_some_and(|epoch| partition.is_unclean_since(epoch))
}

async fn surviving(partition: &PartitionHandle, mut at: TablePosition) -> Result<TablePosition, FetchError> {
    // Noted first, so that an election during this call is found later.
    let epoch_now = partition.leader_epoch();
    partition.refresh().await?;
    partition.check_available()?;
    if let Some(epoch) = at.epoch
        && is_unclean(partition, at)
    {
        (at.next, at.epoch) = (partition.surviving_position(at.next, epoch).await?, Some(epoch_now));
    }
    at.next = at.next.min(partition.high_watermark());
    Ok(at)
}
