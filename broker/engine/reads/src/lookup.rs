//! Lookups in one partition for clients that know leader epochs (KIP-320): its ends, a time, and the end of an epoch.

use std::sync::Arc;

use levada_engine_errors::{FetchError, KafkaReadError};
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Principal, Timestamp, TopicName};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_threads::boxed;
use levada_topic_catalog::{PartitionHandle, Topic};

use super::partition_reader::{PartitionReader, offset_for_time};

/// A partition as a client knows it.
#[derive(Clone, Debug)]
pub struct PartitionAddress {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The request fails if the leader has another epoch.
    pub leader_epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    Earliest,
    /// The first offset on the disk.
    EarliestLocal,
    /// The last offset in the store; none without objects.
    LatestStored,
    /// The offset after those in the store; none without objects.
    EarliestNotStored,
    /// The high watermark, or the last stable offset.
    Latest,
    /// The first record of this time or later.
    Time(Timestamp),
    /// The first record with the largest timestamp.
    LargestTimestamp,
}

/// The result of an [`OffsetQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// The timestamp of the record; `None` for the ends of the log.
    pub timestamp: Option<Timestamp>,
    /// The leader epoch at the offset, if it is known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A partition whose leader has the epoch that the client knows.
pub struct LeaderPartition {
    topic: Arc<Topic>,
    pub(super) partition: Arc<PartitionHandle>,
}

impl LeaderPartition {
    /// The partition at this address, if this node leads it.
    pub fn find(context: &Context, address: &PartitionAddress) -> Result<Self, KafkaReadError> {
        // These clients retry if a node does not know a topic yet.
        let topic = context.known_topic_to_read(&address.topic)?;
        let Some(partition) = topic.state().partition(address.partition).cloned() else {
            return Err(FetchError::NoPartition { topic: address.topic.clone(), partition: address.partition }.into());
        };
        partition.watch();
        partition.check_available().map_err(FetchError::from)?;
        let current = partition.leader_epoch();
        match address.leader_epoch {
            Some(requested) if requested != current => Err(KafkaReadError::LeaderEpoch { requested, current }),
            _ => Ok(Self { topic, partition }),
        }
    }

    /// Looks up an offset. Returns `None` if no record matches.
    #[boxed]
    pub async fn find_offset(
        &self,
        who: &Principal,
        query: OffsetQuery,
        isolation: Isolation,
    ) -> Result<Option<FoundOffset>, FetchError> {
        self.partition.refresh().await?;
        let bound = self.partition.bound(isolation);
        let (offset, timestamp) = match query {
            OffsetQuery::Earliest => (Some(self.partition.log_start()), None),
            OffsetQuery::EarliestLocal => (Some(self.partition.local_start()), None),
            OffsetQuery::LatestStored => {
                (self.partition.stored_end().and_then(|end| end.0.checked_sub(1)).map(Offset), None)
            }
            OffsetQuery::EarliestNotStored => (self.partition.stored_end(), None),
            OffsetQuery::Latest => (Some(bound), None),
            OffsetQuery::Time(time) => offset_for_time(who, &self.partition, time, bound, isolation).await?.unzip(),
            OffsetQuery::LargestTimestamp => self.largest_timestamp(who, bound, isolation).await?.unzip(),
        };
        let Some(offset) = offset else { return Ok(None) };
        Ok(Some(FoundOffset { offset, timestamp, leader_epoch: self.epoch_at(offset).await }))
    }

    /// The newest epoch up to `epoch`, and the offset after its records; `None` if `epoch` has not begun.
    #[boxed]
    pub async fn end_of_epoch(&self, epoch: LeaderEpoch) -> Result<Option<(LeaderEpoch, Offset)>, FetchError> {
        self.partition.refresh().await?;
        let current = self.partition.leader_epoch();
        let end = self.partition.high_watermark();
        if epoch >= current || epoch.0 < 0 {
            return Ok((epoch == current).then_some((current, end)));
        }
        match self.partition.end_of_epoch(epoch).await.map_err(|error| error.in_partition(self.partition.index()))? {
            Some((found, offset)) => Ok(Some((found, offset.min(end)))),
            // All its records were removed.
            None => Ok(Some((epoch, self.partition.log_start()))),
        }
    }

    pub(super) fn reader<'a>(&'a self, context: &'a Context, isolation: Isolation) -> PartitionReader<'a> {
        PartitionReader::new(context, &self.topic, &self.partition, isolation)
    }

    pub(super) async fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        if offset >= self.partition.high_watermark() {
            return Some(self.partition.leader_epoch());
        }
        self.partition.epoch_at(offset).await
    }

    /// A binary search over the times. The largest timestamp of an index is not enough: it may be that of a marker, or
    /// of a record that was aborted or removed.
    async fn largest_timestamp(
        &self,
        who: &Principal,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<Option<(Offset, Timestamp)>, FetchError> {
        let mut low = 0;
        let mut high = i64::MAX;
        let mut best = None;
        while low < high {
            let middle = i64::midpoint(low, high);
            match offset_for_time(who, &self.partition, Timestamp(middle), bound, isolation).await? {
                Some((offset, time)) => (low, best) = (time.0.saturating_add(1), Some((offset, time))),
                None => high = middle,
            }
        }
        Ok(best)
    }
}
