//! A position in one partition, which notices when what was read before it is no longer true. Queries and key indexes
//! use it.

use std::sync::Arc;

use levada_engine::{FetchError, PartitionHandle, Topic, TopicState};
use levada_extension::CallBatch;
use levada_model::{LeaderEpoch, Offset, Principal};
use levada_processors::{ProcessorService, ReadSize, StoredRecords};

/// Reads the committed records of a partition in order.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) topic: Arc<Topic>,
    pub(crate) partition: Arc<PartitionHandle>,
    pub(crate) next: Offset,
    /// The leader epoch and the end of the dropped tombstones, after the last read.
    seen: (LeaderEpoch, Offset),
    has_read: bool,
    /// Whether compaction may have dropped the tombstone of a record that was read, before the reader came to it.
    pub(crate) may_lack_tombstone: bool,
}

impl Reader {
    pub(crate) fn new(topic: &Arc<Topic>, partition: &Arc<PartitionHandle>, next: Offset) -> Self {
        let seen = epoch_and_dropped_end(partition);
        let topic = topic.clone();
        let partition = partition.clone();
        Self { topic, partition, next, seen, has_read: false, may_lack_tombstone: false }
    }

    /// Reads the next records below `end`. It passes those that retention has removed, and counts them as lost.
    pub(crate) async fn read(
        &mut self,
        processors: &ProcessorService,
        who: &Principal,
        end: Offset,
        size: ReadSize,
    ) -> Result<StoredRecords, FetchError> {
        let records = processors.read_stored(who, &self.topic, &self.partition, self.next..end, size).await?;
        // A new leader may have compacted more than the replica that had the earlier records.
        let (epoch, dropped_end) = epoch_and_dropped_end(&self.partition);
        self.may_lack_tombstone |= self.has_read && (epoch, dropped_end) != self.seen && self.next < dropped_end;
        if !self.is_unclean() {
            self.seen = (epoch, dropped_end);
        }
        (self.next, self.has_read) = (records.next, true);
        Ok(records)
    }

    /// Moves forward over offsets that the topic's feed or an index has read in its place. The feed stops where a
    /// tombstone may be missing.
    pub(crate) fn skip_to(&mut self, next: Offset) {
        if next > self.next {
            self.next = next;
            self.has_read = true;
        }
    }

    /// Whether an unclean election may have taken back records before the position.
    pub(crate) fn is_unclean(&self) -> bool {
        self.partition.is_unclean_since(self.seen.0)
    }

    /// Whether the topic still has the partition. One is dropped after all its records have expired.
    pub(crate) fn is_in(&self, state: &TopicState) -> bool {
        state.partition(self.partition.index()).is_some_and(|now| Arc::ptr_eq(now, &self.partition))
    }
}

pub(crate) fn batch_bytes(batch: &CallBatch) -> usize {
    batch.sections.iter().map(|section| section.records.len()).sum()
}

fn epoch_and_dropped_end(partition: &PartitionHandle) -> (LeaderEpoch, Offset) {
    (partition.leader_epoch(), partition.dropped_end())
}
