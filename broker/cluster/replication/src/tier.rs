//! What the object store has of a partition, and what follows from that for its replicas. Not here: the objects.
//!
//! A replica has two starts. The *log start* is the first offset that clients can read. The *local start* is the first
//! offset on its disk. The store has all records between them.

use levada_model::{LeaderEpoch, Offset};

use crate::faults::PlantedFault;

/// What one image of the metadata says about the tier of a partition. The default is a partition that never had one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierFacts {
    /// The version of the tier's row, which also rises when the tier is turned off.
    pub version: u64,
    /// The leader's epoch in the same image.
    pub leader_epoch: LeaderEpoch,
    /// Whether only a command raises the log start. Never for a compacted topic, whose objects are only a backup.
    pub is_tiered: bool,
    /// The range in object storage. `None` unless the partition is tiered and its row has changed at least once.
    pub stored: Option<StoredRange>,
    /// Whether another cluster uses the store, and may delete its objects.
    pub is_taken_over: bool,
}

/// The offsets that the store has. All are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRange {
    /// The log start.
    pub start: Offset,
    /// The offset after the last stored one.
    pub end: Offset,
    /// The epoch of the batch before `end`, if that is certain.
    pub last_epoch: Option<LeaderEpoch>,
}

impl TierFacts {
    /// Whether these facts are from an earlier image than `other`.
    pub fn is_older_than(&self, other: &Self) -> bool {
        (self.version, self.leader_epoch) < (other.version, other.leader_epoch)
    }

    /// The offset after the last one that the store has.
    pub fn stored_end(&self) -> Option<Offset> {
        self.stored.map(|stored| stored.end)
    }

    /// The offset below which a replica may remove its records, with or without local retention.
    pub fn removable_end(&self, has_local_retention: bool) -> Offset {
        match self.stored {
            _ if !self.is_tiered => Offset(u64::MAX),
            _ if has_local_retention && PlantedFault::UnstoredRemoved.is_planted() => Offset(u64::MAX),
            Some(stored) if has_local_retention && !self.is_taken_over => stored.end,
            Some(stored) => stored.start,
            None => Offset(0),
        }
    }
}

impl StoredRange {
    /// Whether a replica must drop its log and begin at `end` before it leads. Else it would give stored offsets to
    /// other records. `last_epoch` is the epoch that its log has before `end`, if it knows one.
    pub fn replaces_log(&self, log_end: Offset, last_epoch: Option<LeaderEpoch>) -> bool {
        let differs = last_epoch.zip(self.last_epoch).is_some_and(|(own, stored)| own != stored);
        (log_end < self.end || differs) && !PlantedFault::ShortLogLeads.is_planted()
    }
}
