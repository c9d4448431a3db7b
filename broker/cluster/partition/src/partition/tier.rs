//! The two starts of a partition whose old records are in the object store, and what its leader may upload.
//!
//! The log's own start is the local start. Not here: the rules (`levada_replication`), what is removed (`retention`),
//! and the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_log::{LogSnapshot, OpenTransaction, PartitionLog, RetentionLimits, StorageError};
use levada_model::{Offset, TopicConfig};
use levada_replication::{PlantedFault, TierFacts};
use parking_lot::Mutex;

use super::role::Assignment;
use crate::Partition;

/// What a replica knows of its tier.
pub(super) struct Tier {
    /// The start of the stored range, or the highest offset without one. Each read needs it.
    start: AtomicU64,
    facts: Mutex<TierFacts>,
    /// The limits of local retention, if the topic has any.
    limits: Mutex<Option<RetentionLimits>>,
    pub(super) wanted_end: AtomicU64,
    pub(super) uploaded_end: AtomicU64,
}

/// What a leader may upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadRange {
    /// The log start, for the first change of the row.
    pub log_start: Offset,
    /// The local start offset. If it is above the end of the stored range, the records between them are lost.
    pub local_start: Offset,
    /// The last stable offset of what is synced. It may be below the end of the stored range.
    pub to: Offset,
}

impl Tier {
    pub(super) fn new(config: &TopicConfig) -> Self {
        Self {
            start: AtomicU64::new(u64::MAX),
            facts: Mutex::default(),
            limits: Mutex::new(local_retention(config)),
            wanted_end: AtomicU64::new(0),
            uploaded_end: AtomicU64::new(0),
        }
    }

    pub(super) fn reconfigure(&self, config: &TopicConfig) {
        *self.limits.lock() = local_retention(config);
    }

    pub(super) fn limits(&self) -> Option<RetentionLimits> {
        *self.limits.lock()
    }
}

impl Partition {
    /// The first offset that clients can read. A higher start of the stored range counts when the log has followed it,
    /// so this is never above the [local start](Self::local_start) or another mark.
    pub fn log_start(&self) -> Offset {
        // In this order: the local start passes the stored one only after that was set.
        let local_start = self.local_start();
        local_start.min(Offset(self.tier.start.load(Ordering::Acquire)))
    }

    /// The first offset on this disk. The records from the log start up to it are only in the store.
    pub fn local_start(&self) -> Offset {
        self.reader.log_start()
    }

    /// The first offset of its active segment.
    pub fn active_base(&self) -> Offset {
        self.reader.active_base()
    }

    /// The newest facts of its tier that it was given.
    pub fn tier(&self) -> TierFacts {
        *self.tier.facts.lock()
    }

    /// Takes the facts of its tier, unless it has newer ones. It changes no file.
    pub fn set_tier(&self, tier: TierFacts) {
        let mut facts = self.tier.facts.lock();
        if !tier.is_older_than(&facts) {
            *facts = tier;
            self.tier.start.store(tier.stored.map_or(u64::MAX, |stored| stored.start.0), Ordering::Release);
        }
    }

    /// The offset below which local retention removes segments as soon as the store has them, as of the last
    /// maintenance.
    pub fn wanted_end(&self) -> Offset {
        Offset(self.tier.wanted_end.load(Ordering::Acquire))
    }

    /// The end of those of these segments that are uploaded. They wait for [`retain_locally`](Self::retain_locally).
    pub fn uploaded_end(&self) -> Offset {
        Offset(self.tier.uploaded_end.load(Ordering::Acquire))
    }

    /// Syncs the log, and returns what may be uploaded for the row that has these facts. From now on the log start
    /// moves only with that row, unless the topic is compacted. None if the facts are old, or this replica is not their
    /// settled leader. Blocks.
    ///
    /// # Errors
    /// When the log cannot be synced. The directory is fenced then.
    pub fn begin_upload(&self, tier: TierFacts) -> Result<Option<UploadRange>, Arc<StorageError>> {
        self.set_tier(tier);
        // On a full disk, uploads let local retention make space.
        if self.directory.fenced().is_some() && !self.directory.is_full() {
            return Ok(None);
        }
        // With the log held, so that a removal which began with older facts has ended.
        let range = self.with_synced(|log| {
            let is_current = self.tier() == tier && self.settled_in() == Some(tier.leader_epoch);
            let log_start = self.log_start();
            let local_start = self.local_start();
            // Appends have continued during the sync.
            let marks = log.marks();
            let stable = self.last_stable_offset().min(marks.durable_stable).min(marks.synced_end);
            let to = if PlantedFault::UnstableUploaded.is_planted() { self.log_end() } else { stable };
            Ok(is_current.then_some(UploadRange { log_start, local_start, to }))
        });
        range.inspect_err(|error| self.fence_unless_out_of_files(error)).map(Option::flatten)
    }

    /// The transactions whose markers the log does not have. Blocks.
    pub fn open_transactions(&self) -> Option<Vec<OpenTransaction>> {
        self.log.lock().as_ref().map(PartitionLog::open_transactions)
    }

    /// The offset below which this replica may remove records.
    pub(super) fn removable_end(&self) -> Offset {
        self.tier().removable_end(self.tier.limits().is_some())
    }

    /// Makes the log of a replica that is about to lead continue what the store has.
    pub(super) fn continue_store(
        &self,
        log: &mut PartitionLog,
        assignment: &Assignment<'_>,
    ) -> Result<(), Arc<StorageError>> {
        let Some(stored) = assignment.tier.stored else { return Ok(()) };
        let last = stored.end.0.checked_sub(1).map(Offset).filter(|last| *last >= self.local_start());
        if stored.replaces_log(self.log_end(), last.and_then(|last| self.reader.epoch_at(last))) {
            tracing::info!(path = %self.path.display(), end = %self.log_end(), stored_end = %stored.end, "the log begins again where its records in object storage end");
            self.give_up_log(assignment);
            self.begin_again(log, &LogSnapshot::empty(stored.end))?;
        }
        log.raise_high_watermark(stored.end);
        // The former leader may have stopped between the command and the removal. After a failure, maintenance tries
        // again.
        if stored.start > self.local_start()
            && self.directory.fenced().is_none()
            && let Err(error) = log.truncate_front(stored.start)
        {
            self.fence_unless_out_of_files(&error);
        }
        if self.directory.open_files().is_full() && self.flush(log).is_ok() {
            log.close_files();
        }
        Ok(())
    }

    fn fence_unless_out_of_files(&self, error: &Arc<StorageError>) {
        if !error.is_out_of_files() {
            self.directory.fence(error);
        }
    }
}

/// The limits of what a topic keeps on the disks, if they are not those of its retention.
pub(crate) fn local_retention(config: &TopicConfig) -> Option<RetentionLimits> {
    let tier = config.tier.filter(|tier| !tier.is_copy_disabled)?;
    let limits = RetentionLimits { bytes: tier.local_retention_bytes, ms: tier.local_retention_ms };
    (limits != RetentionLimits::default()).then_some(limits)
}
