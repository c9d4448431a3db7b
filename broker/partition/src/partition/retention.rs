//! Removing the oldest records of a partition: by retention, or on request. Not here: compaction.

use std::sync::Arc;

use levada_log::{Retained, StorageError};
use levada_model::{Offset, TimeRange};

use super::Partition;

impl Partition {
    /// Maintenance of the log: rolls by age, retention, the recovery point. Blocks.
    pub fn maintain(&self, now: TimeRange) -> Result<Retained, Arc<StorageError>> {
        let retained = self.with_flushed(|log| {
            let retained = log.maintain(now, self.removable_end())?;
            self.report_safe_end(&log.marks());
            Ok(retained)
        })?;
        self.close_files_at_limit();
        let retained = retained.unwrap_or_default();
        self.directory.counters().segments_removed.add(retained.segments as u64);
        Ok(retained)
    }

    /// Removes what retention allows, and writes nothing else. Blocks.
    pub fn retain(&self, now: TimeRange) -> Result<(), Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = &mut *held else { return Ok(()) };
        let retained = log.retain(now, self.removable_end())?;
        self.report_safe_end(&log.marks());
        self.directory.counters().segments_removed.add(retained.segments as u64);
        Ok(())
    }

    /// Records at or above the last stable offset stay, however old they are: not every reader could read them yet. A follower
    /// removes only what its leader has removed.
    fn removable_end(&self) -> Offset {
        if self.leads_in().is_some() { self.last_stable_offset() } else { Offset(0) }
    }

    /// Removes the records below an offset. Returns the new log start. Blocks.
    pub fn truncate_front(&self, before: Offset) -> Result<Offset, Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = &mut *held else { return Ok(self.log_start()) };
        let log_start = log.truncate_front(before)?;
        self.report_safe_end(&log.marks());
        self.wake_followers(&self.replica.lock());
        drop(held);
        self.close_files_at_limit();
        Ok(log_start)
    }

    /// Work that visits all partitions must not leave the files of all of them open.
    fn close_files_at_limit(&self) {
        if self.directory.open_files().is_full() {
            self.close_files();
        }
    }
}
