//! Reads the partitions of a member during one fetch, and decides where each begins.
//!
//! The cursor's position counts if it was delivered in the same holding. Otherwise the member begins at the committed
//! offset, or where the group started. A partition that the member must give up is not read any more, but stays in the
//! cursor until the member has given it up.
//!
//! If an open transaction has offsets of a partition, another member may have processed records after the committed
//! offset, and the transaction may commit its outputs. So the new member begins to read the partition when the
//! transaction has ended (KIP-447). Until then the partition is not in the cursor.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::{OffsetReset, ResetCause};
use levada_coordinator::{AssignmentEpoch, MemberView, OwnedPartition, PartitionStart};
use levada_engine_errors::{FetchError, GroupError};
use levada_extension::{TopicPartition, murmur2};
use levada_log::StorageError;
use levada_metadata::StartPosition;
use levada_model::{GroupName, Offset, Principal, TopicName};
use levada_node_context::Context;
use levada_partition::{Isolation, PartitionKey};
use levada_reads::{PartitionReader, PartitionSet};
use levada_topic_catalog::{PartitionHandle, Topic};

use super::marks::refresh_soon;
use super::types::{GroupCursor, GroupPart, GroupPosition};

/// Reads the partitions of a member.
pub(super) struct MemberReader {
    context: Arc<Context>,
    who: Principal,
    /// The partitions that are read.
    pub(super) set: PartitionSet,
    /// All partitions that the member holds.
    held: BTreeMap<PartitionKey, Held>,
    /// The positions that were delivered before this fetch, and those of partitions that are not read any more.
    cursor: BTreeMap<PartitionKey, (AssignmentEpoch, Offset)>,
    resets: Vec<OffsetReset>,
}

struct Held {
    topic: TopicName,
    epoch: AssignmentEpoch,
}

impl MemberReader {
    pub(super) fn new(context: Arc<Context>, who: &Principal, cursor: Option<GroupCursor>) -> Self {
        let positions = cursor.into_iter().flat_map(|cursor| cursor.positions);
        let cursor = positions.map(|p| ((p.topic, p.partition), (p.epoch, p.next))).collect();
        let set = PartitionSet::new(context.clone(), who, Isolation::ReadCommitted).cutting_batches();
        Self { context, who: who.clone(), set, held: BTreeMap::new(), cursor, resets: Vec::new() }
    }

    /// Adds the new partitions of the member, and removes those that it lost or must give up.
    pub(super) async fn follow(&mut self, view: &MemberView) -> Result<(), GroupError> {
        self.context.learn_partitions(&view.owned_partitions, |holding| holding.partition).await?;
        let unsure =
            view.owned_partitions.iter().filter_map(|holding| self.behind(holding).or_else(|| self.unread(holding)));
        let mut has_ends = refresh_soon(unsure.filter(|partition| !partition.is_fresh()).collect()).await;
        let behind: Vec<_> = view.owned_partitions.iter().filter_map(|holding| self.behind(holding)).collect();
        if has_ends && !behind.is_empty() {
            // No position is reset by the answer of a leader that may have been replaced just now.
            has_ends = self.context.catch_up().await.is_ok() && refresh_soon(behind).await;
        }
        let mut held = BTreeMap::new();
        let mut read = Vec::new();
        for holding in &view.owned_partitions {
            let key = (holding.partition.topic, holding.partition.partition);
            let is_known = self.held.get(&key).is_some_and(|known| known.epoch == holding.epoch);
            if holding.revoked {
                if is_known && let Some(next) = self.set.position(key) {
                    self.cursor.insert(key, (holding.epoch, next));
                }
            } else if (is_known && self.set.position(key).is_some()) || self.begin(key, holding, has_ends).await? {
                read.push(key);
            }
            held.insert(key, Held { topic: holding.topic.clone(), epoch: holding.epoch });
        }
        read.sort_unstable();
        self.set.retain(|key| read.binary_search(&key).is_ok());
        self.held = held;
        Ok(())
    }

    /// Forgets the position in a partition whose committed offset was moved back. [`follow`](Self::follow) begins
    /// there.
    pub(super) fn rewind(&mut self, holding: &OwnedPartition, to: Offset) {
        let key = (holding.partition.topic, holding.partition.partition);
        self.cursor.remove(&key);
        self.held.remove(&key);
        self.note_reset(holding, to, ResetCause::BeyondEnd);
    }

    /// Reads the next records. The order of the partitions depends only on the positions, so the same cursor gives the
    /// same records.
    pub(super) async fn read(&mut self, max_records: usize, max_bytes: usize) -> Result<Vec<GroupPart>, GroupError> {
        loop {
            self.set.refresh();
            self.set.retain(|_| true);
            self.note_removed_records();
            self.set.set_last(last_partition(&self.set));
            match self.set.read_round(max_records, max_bytes).await {
                Ok(round) => {
                    let parts = self.set.finish_round(round).into_iter().map(|(key, fetched)| {
                        let topic = self.held[&key].topic.clone();
                        GroupPart { topic, topic_id: key.0, fetched }
                    });
                    return Ok(parts.collect());
                }
                // The coordinator will assign it no more.
                Err(((topic, _), FetchError::NotFound(_))) => self.set.retain(|key| key.0 != topic),
                Err((_, error)) => return Err(read_error(error)),
            }
        }
    }

    /// The cursor and the resets of this fetch.
    pub(super) fn finish(self, group: &GroupName) -> (GroupCursor, Vec<OffsetReset>) {
        let positions = self.held.iter().filter_map(|(key, held)| {
            let delivered = self.cursor.get(key).filter(|(epoch, _)| *epoch == held.epoch);
            let next = self.set.position(*key).or(delivered.map(|(_, next)| *next))?;
            Some(GroupPosition { topic: key.0, partition: key.1, epoch: held.epoch, next })
        });
        (GroupCursor { group: group.clone(), positions: positions.collect() }, self.resets)
    }

    /// Asks the leaders whether the partitions have records that this node does not know yet.
    pub(super) async fn refresh(&self) {
        let keys = self.set.positions().map(|((topic, partition), _)| TopicPartition { topic, partition });
        let stale =
            keys.filter_map(|at| self.context.partition_at(at)).filter(|partition| !partition.is_fresh()).collect();
        refresh_soon(stale).await;
    }

    /// The partition, if the member would begin beyond the end that this node knows.
    fn behind(&self, holding: &OwnedPartition) -> Option<Arc<PartitionHandle>> {
        let at = holding.partition;
        let delivered = self.cursor.get(&(at.topic, at.partition)).map(|(_, next)| *next);
        let fixed = match holding.start {
            PartitionStart::Offset(end) | PartitionStart::Time { end, .. } => Some(end),
            PartitionStart::Earliest => None,
        };
        let furthest = delivered.max(holding.committed).max(fixed)?;
        self.context.partition_at(at).filter(|partition| furthest > partition.high_watermark())
    }

    /// The partition, if the member has no position in it, so that its log start counts.
    fn unread(&self, holding: &OwnedPartition) -> Option<Arc<PartitionHandle>> {
        let key = (holding.partition.topic, holding.partition.partition);
        let has_position =
            holding.committed.is_some() || self.cursor.contains_key(&key) || self.set.position(key).is_some();
        if has_position { None } else { self.context.partition_at(holding.partition) }
    }

    /// Begins to read a partition, if it exists and its start is decided. Returns whether it did.
    async fn begin(&mut self, key: PartitionKey, holding: &OwnedPartition, has_ends: bool) -> Result<bool, GroupError> {
        let Some(topic) = self.context.catalog.topics().by_id(key.0).cloned() else { return Ok(false) };
        let Some(partition) = topic.state().partition(key.1).cloned() else { return Ok(false) };
        let delivered = self.cursor.get(&key).filter(|(epoch, _)| *epoch == holding.epoch).map(|(_, next)| *next);
        // Only the leader can say that a position is beyond the end.
        if !partition.is_available() || (!has_ends && self.behind(holding).is_some()) {
            return Ok(false);
        }
        let end = partition.high_watermark();
        if holding.undecided && delivered.is_none_or(|next| next > end) {
            return Ok(false);
        }
        // A topic with `page-cache` can lose records that were delivered, but none that were committed.
        let fixed = if let PartitionStart::Offset(offset) = holding.start { Some(offset) } else { None };
        let stored = delivered.or(holding.committed).or(fixed);
        let next = match [delivered, holding.committed].into_iter().flatten().find(|next| *next <= end) {
            Some(next) => next,
            None => self.start(&topic, &partition, holding.start).await?,
        };
        if stored.is_some_and(|stored| stored != next) {
            self.note_reset(holding, next, ResetCause::BeyondEnd);
        } else if delivered.is_none() && holding.expired {
            self.note_reset(holding, next, ResetCause::Expired);
        }
        self.set.add_topic(&topic);
        self.set.set_position(key, next);
        Ok(true)
    }

    fn note_reset(&mut self, holding: &OwnedPartition, to: Offset, cause: ResetCause) {
        let partition = holding.partition.partition.0;
        self.resets.push(OffsetReset { topic: holding.topic.to_string(), partition, offset: to.0, cause });
    }

    /// The offset at which the group starts in a partition.
    async fn start(
        &self,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        start: PartitionStart,
    ) -> Result<Offset, GroupError> {
        let (from, end) = match start {
            PartitionStart::Offset(offset) => return Ok(offset.min(partition.high_watermark())),
            PartitionStart::Earliest => (StartPosition::Earliest, None),
            PartitionStart::Time { time, end } => (StartPosition::Time(time), Some(end)),
        };
        let reader = PartitionReader::new(&self.context, topic, partition, Isolation::ReadCommitted);
        let offset = reader.resolve_refreshed(&self.who, from).await.map_err(read_error)?;
        Ok(end.map_or(offset, |end| offset.min(end)))
    }

    /// Notes positions below their log start, unless a rebuild has replaced the records between. The next read moves
    /// them.
    fn note_removed_records(&mut self) {
        for (key, next) in self.set.positions() {
            let Some(to) = self.set.log_start(key).filter(|start| next < *start) else { continue };
            if self.context.metadata.image().is_rebuilt_start(key.0, key.1, to) {
                continue;
            }
            let topic = self.held[&key].topic.to_string();
            let partition = key.1.0;
            let offset = to.0;
            if !self
                .resets
                .iter()
                .any(|noted| noted.topic == topic && noted.partition == partition && noted.offset == offset)
            {
                self.resets.push(OffsetReset { topic, partition, offset, cause: ResetCause::BelowStart });
            }
        }
    }
}

/// A round begins after this partition. It depends on a hash of the positions, so that no partition starves.
fn last_partition(set: &PartitionSet) -> Option<PartitionKey> {
    let mut bytes = Vec::new();
    let mut count = 0;
    for ((topic, partition), next) in set.positions() {
        bytes.extend_from_slice(topic.0.as_bytes());
        bytes.extend_from_slice(&partition.0.to_be_bytes());
        bytes.extend_from_slice(&next.0.to_be_bytes());
        count += 1;
    }
    let index = (murmur2(&bytes) as usize).checked_rem(count)?.checked_sub(1)?;
    set.positions().nth(index).map(|(key, _)| key)
}

fn read_error(error: FetchError) -> GroupError {
    match error {
        FetchError::Storage(error) => GroupError::Storage(error),
        FetchError::Store(error) => GroupError::Store(error),
        FetchError::Cluster(error) => GroupError::Cluster(error),
        FetchError::Closing => GroupError::Closing,
        FetchError::Overloaded => GroupError::Overloaded,
        FetchError::Denied(denied) => GroupError::Denied(denied),
        // The partition was emptied or dropped during the read. The next fetch uses its new state.
        error @ (FetchError::NotFound(_)
        | FetchError::NoPartition { .. }
        | FetchError::BelowStart { .. }
        | FetchError::BeyondEnd { .. }
        | FetchError::OtherTopic { .. }
        | FetchError::Unavailable(_)
        | FetchError::Quota(_)
        | FetchError::Filter { .. }) => GroupError::Storage(StorageError {
            operation: "read",
            path: Default::default(),
            source: std::io::Error::other(error),
        }),
    }
}
