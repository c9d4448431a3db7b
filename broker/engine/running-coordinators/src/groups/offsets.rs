//! Committed offsets: as operators see them, and commits that do not come from members: of operators, of consumers that
//! only store their offsets here, and of processors.
//!
//! The metadata of a processor's positions ends with a reset epoch. With it, the coordinator ignores a commit or a
//! deletion that arrives after a reset.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_api::GroupLag;
use levada_coordinator::{Committed, Coordinator};
use levada_engine_errors::{FetchError, GroupError};
use levada_extension::TopicPartition;
use levada_metadata::StartPosition;
use levada_model::{CollectTree, GroupName, Offset, Principal, Timestamp, TopicName, ordered};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_reads::PartitionReader;
use levada_threads::{boxed, join_all};
use levada_topic_catalog::{PartitionHandle, Topic, refresh_marks};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::Groups;
use super::marks::{refresh_soon, surviving_soon};
use super::types::{CommittedOffset, OffsetCommit};

/// Partitions whose lag in time is read at once.
pub(super) const LAG_READS_MAX: usize = 16;
/// How long a description waits for the store, for all partitions together. Then their lag in time is not known.
const COLD_LAG_WAIT: Duration = Duration::from_secs(1);

/// A committed offset, and its partition.
type OffsetIn = (CommittedOffset, Arc<Topic>, Arc<PartitionHandle>);
/// An offset to commit, and its partition.
type ResolvedOffset = (Arc<Topic>, Arc<PartitionHandle>, Offset);

impl Groups {
    /// The committed offsets of a group, by topic and partition, without those of deleted topics.
    #[boxed]
    pub async fn offsets(&self, group: &GroupName) -> Result<Vec<CommittedOffset>, GroupError> {
        let coordinator = self.existing_coordinator(group).await?;
        let committed = coordinator.committed(group.clone()).await?;
        let committed = committed.ok_or_else(|| GroupError::NotFound(group.clone()))?;
        self.context.learn_partitions(&committed, |(at, _)| *at).await?;
        Ok(self.existing_offsets(committed).await.into_iter().map(|(offset, _, _)| offset).collect())
    }

    /// Commits offsets of a group without members, durably, all in one batch. With `dry_run`, only returns them.
    #[boxed]
    pub async fn commit_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        offsets: Vec<OffsetCommit>,
        dry_run: bool,
    ) -> Result<Vec<CommittedOffset>, GroupError> {
        let learned = self.context.learn_offsets(&offsets, |context, commit| {
            let offset = if let StartPosition::Offset(offset) = commit.offset { offset } else { Offset(0) };
            Some((context.partition_named(&commit.topic, commit.partition)?, offset))
        });
        learned.await?;
        // `latest` and the lags in the results need the ends of all partitions.
        let named: Vec<_> =
            offsets.iter().filter_map(|offset| self.context.partition_named(&offset.topic, offset.partition)).collect();
        refresh_marks(&named).await?;
        let now = self.context.directory.time_range().latest;
        let mut commits = Vec::with_capacity(offsets.len());
        let mut committed = Vec::with_capacity(offsets.len());
        let mut wrong = Vec::new();
        for (index, commit) in offsets.into_iter().enumerate() {
            match self.resolve(who, commit).await? {
                Ok((topic, partition, offset)) => {
                    committed.push(committed_offset(topic.name().clone(), &partition, offset, now));
                    let at = TopicPartition { topic: topic.id(), partition: partition.index() };
                    let leader_epoch = partition.leader_epoch();
                    commits.push((at, Committed { offset, leader_epoch, committed_at: now, metadata: String::new() }));
                }
                Err(error) => wrong.push((index, error)),
            }
        }
        if !wrong.is_empty() {
            return Err(GroupError::Offsets(wrong));
        }
        if dry_run || commits.is_empty() {
            self.refuse_active(group).await?;
        } else {
            self.commit_positions(group, commits).await?;
        }
        Ok(committed)
    }

    /// The positions that a processor has committed in its group; empty without a group.
    #[boxed]
    pub async fn positions(&self, group: &GroupName) -> Result<BTreeMap<TopicPartition, Committed>, GroupError> {
        let Some(coordinator) = self.coordinator(group).await? else { return Ok(BTreeMap::new()) };
        let committed = coordinator.committed(group.clone()).await?;
        Ok(committed.unwrap_or_default().into_iter().collect_tree())
    }

    /// Commits offsets of a group without members, durably, all in one batch.
    #[boxed]
    pub async fn commit_positions(
        &self,
        group: &GroupName,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), GroupError> {
        self.shards.ensure_route(group.as_str()).await?.commit_standalone(group.clone(), commits, false).await
    }

    /// Commits positions only in the partitions that have none of this reset epoch, so that a late node moves no
    /// position back.
    #[boxed]
    pub async fn commit_first_positions(
        &self,
        group: &GroupName,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), GroupError> {
        self.shards.ensure_route(group.as_str()).await?.commit_standalone(group.clone(), commits, true).await
    }

    /// Deletes the group of a processor, unless it has a position of this reset epoch or a later one.
    #[boxed]
    pub async fn delete_positions(&self, group: &GroupName, epoch: u64) -> Result<(), GroupError> {
        self.existing_coordinator(group).await?.delete_positions(group.clone(), epoch).await
    }

    /// Committed offsets with their lag in offsets and in time, sorted, without those of deleted topics and dropped
    /// partitions. Reads a record of each partition, several at once.
    #[boxed]
    pub async fn offsets_with_lag(&self, committed: Vec<(TopicPartition, Committed)>) -> Vec<GroupLag> {
        let offsets = self.existing_offsets(committed).await;
        let positions =
            offsets.iter().map(|(offset, topic, partition)| (offset.committed, topic.clone(), partition.clone()));
        let lags = self.time_lags(positions.collect()).await;
        let described = offsets.into_iter().zip(lags).map(|((offset, ..), lag_ms)| GroupLag {
            topic: offset.topic.into(),
            partition: offset.partition.0,
            committed: offset.committed.0,
            high_watermark: offset.high_watermark.0,
            lag: offset.lag,
            lag_ms,
            committed_at: offset.committed_at.0,
        });
        described.collect()
    }

    /// The age of the record at each position. Reads several partitions at once.
    pub(super) async fn time_lags(
        &self,
        positions: Vec<(Offset, Arc<Topic>, Arc<PartitionHandle>)>,
    ) -> Vec<Option<u64>> {
        let mut lags = vec![Some(0); positions.len()];
        let mut positions = positions.into_iter().enumerate();
        let mut reads = JoinSet::new();
        let cold_deadline = Instant::now() + COLD_LAG_WAIT;
        loop {
            while reads.len() < LAG_READS_MAX
                && let Some((index, (next, topic, partition))) = positions.next()
            {
                if partition.lag(next, Isolation::ReadCommitted) > 0 {
                    let context = self.context.clone();
                    reads
                        .spawn(async move { (index, lag_ms(&context, &topic, &partition, next, cold_deadline).await) });
                }
            }
            match reads.join_next().await {
                Some(Ok((index, lag_ms))) => lags[index] = lag_ms,
                Some(Err(error)) => std::panic::resume_unwind(error.into_panic()),
                None => return lags,
            }
        }
    }

    /// Where a leader is missing, the lag counts up to the last end that this node knows.
    async fn existing_offsets(&self, mut committed: Vec<(TopicPartition, Committed)>) -> Vec<OffsetIn> {
        refresh_soon(committed.iter().filter_map(|(at, _)| self.context.partition_at(*at)).collect()).await;
        let mut lookups = Vec::new();
        for (at, Committed { offset, leader_epoch, .. }) in &mut committed {
            if let Some(partition) =
                self.context.partition_at(*at).filter(|partition| partition.is_unclean_since(*leader_epoch))
            {
                lookups.push(async move {
                    *offset = surviving_soon(&partition, *offset, *leader_epoch).await.unwrap_or(*offset);
                });
            }
        }
        join_all(lookups).await;
        let topics = self.context.catalog.topics();
        let offsets = committed.into_iter().filter_map(|(at, committed)| {
            let topic = topics.by_id(at.topic)?;
            let partition = topic.state().partition(at.partition)?.clone();
            let name = topic.name().clone();
            let offset = committed_offset(name, &partition, committed.offset, committed.committed_at);
            Some((offset, topic.clone(), partition))
        });
        let mut offsets: Vec<_> = offsets.collect();
        ordered::sort_by(&mut offsets, |(a, ..), (b, ..)| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        offsets
    }

    /// The partition and the offset of a commit, or what is wrong with it.
    async fn resolve(
        &self,
        who: &Principal,
        commit: OffsetCommit,
    ) -> Result<Result<ResolvedOffset, String>, GroupError> {
        let OffsetCommit { topic: name, partition: index, offset } = commit;
        let Some(topic) = self.context.catalog.get(&name) else { return Ok(Err(format!("there is no topic {name}"))) };
        let partition = topic.state().partition(index).cloned();
        let Some(partition) = partition else { return Ok(Err(format!("topic {name} has no partition {index}"))) };
        let isolation = Isolation::ReadCommitted;
        let reader = PartitionReader::new(&self.context, &topic, &partition, isolation);
        Ok(match (reader.resolve_refreshed(who, offset).await, partition.high_watermark()) {
            (Err(FetchError::Cluster(error)), _) => return Err(error.into()),
            (Err(FetchError::Store(error)), _) => return Err(error.into()),
            (Err(error), _) => Err(error.to_string()),
            (Ok(offset), end) if offset > end => Err(format!("offset {offset} is beyond the end {end}")),
            (Ok(offset), _) => Ok((topic, partition, offset)),
        })
    }

    async fn refuse_active(&self, group: &GroupName) -> Result<(), GroupError> {
        let Some(coordinator) = self.coordinator(group).await? else { return Ok(()) };
        match coordinator.view(group.clone()).await?.map_or(0, |(view, _)| view.members.len()) {
            0 => Ok(()),
            members => Err(GroupError::Active(members)),
        }
    }
}

/// Adds a reset epoch to the metadata of a position.
pub fn with_reset_epoch(metadata: String, epoch: u64) -> String {
    if epoch == 0 { metadata } else { format!("{metadata}#{epoch}") }
}

/// The metadata of a position without its reset epoch, and that epoch.
pub fn split_reset_epoch(Committed { metadata, .. }: &Committed) -> (&str, u64) {
    metadata.split_once('#').and_then(|(rest, epoch)| Some((rest, epoch.parse().ok()?))).unwrap_or((metadata, 0))
}

/// The highest reset epoch of these positions.
pub fn highest_reset_epoch<'a>(positions: impl Iterator<Item = &'a Committed>) -> u64 {
    positions.map(|position| split_reset_epoch(position).1).max().unwrap_or(0)
}

/// Removes the commits of a processor that would replace a position of a later epoch; with `only_first`, also of the
/// same one.
pub(super) fn remove_outdated(
    machine: &Coordinator,
    group: &GroupName,
    commits: &mut Vec<(TopicPartition, Committed)>,
    only_first: bool,
) {
    if group.is_internal() {
        commits.retain(|(at, new)| {
            let stored = machine.last_commit(group, *at).map(|stored| split_reset_epoch(stored).1);
            let new = Some(split_reset_epoch(new).1);
            if only_first { stored < new } else { stored <= new }
        });
    }
}

fn committed_offset(
    topic: TopicName,
    partition: &PartitionHandle,
    committed: Offset,
    committed_at: Timestamp,
) -> CommittedOffset {
    CommittedOffset {
        topic,
        partition: partition.index(),
        committed,
        high_watermark: partition.high_watermark(),
        lag: partition.lag(committed, Isolation::ReadCommitted),
        committed_at,
    }
}

/// Milliseconds since the timestamp of the next record to read; none if it cannot be read.
async fn lag_ms(
    context: &Context,
    topic: &Topic,
    partition: &Arc<PartitionHandle>,
    next: Offset,
    cold_deadline: Instant,
) -> Option<u64> {
    let reader = PartitionReader::new(context, topic, partition, Isolation::ReadCommitted);
    let mut from = next;
    loop {
        let read = reader.peek(from, 1, 1);
        let read = match partition.is_cold_at(from) {
            true if Instant::now() >= cold_deadline => return None,
            true => timeout_at(cold_deadline, read).await.ok()?,
            false => read.await,
        };
        match read {
            Err(FetchError::BelowStart { log_start_offset, .. }) => from = log_start_offset,
            Err(error) => {
                tracing::debug!(topic = %topic.name(), partition = %partition.index(), %error, "a lag is not known");
                return None;
            }
            Ok(fetched) => {
                let next = fetched.next_offset;
                match fetched.unpack_to_start().await.take_records().next() {
                    Some(record) => {
                        // A record of a Kafka producer can have no timestamp, which is -1.
                        let time = Some(record.ok()?.timestamp.0).filter(|time| *time != -1)?;
                        let since = context.directory.now().0.saturating_sub(time);
                        return Some(u64::try_from(since).unwrap_or(0));
                    }
                    None if next > from => from = next,
                    // Compaction has removed all records.
                    None => return Some(0),
                }
            }
        }
    }
}
