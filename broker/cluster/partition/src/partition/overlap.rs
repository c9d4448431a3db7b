//! Writes that overlap a sync: while the owner syncs the segment, a second thread writes the large groups that arrive. The owner's
//! next sync then covers them.
//!
//! Written groups wait in the queue, so the owner need not hold the log. Each other user of the log completes them first
//! ([`Partition::lock_log`]). So no role changes, and no log is cut, between a write and its results.

use std::sync::Arc;

use levada_log::PartitionLog;
use levada_model::Offset;

use super::owner::PanicGuard;
use super::settling::HeldLog;
use crate::Partition;
use crate::log_threads::Job;

impl Partition {
    /// Locks the log. No append is under way then: each is in the queue, or stored as safely as the topic promises. Blocks.
    pub(super) fn lock_log(&self) -> HeldLog<'_> {
        let mut held = self.log.lock();
        if let Some(log) = &mut *held {
            self.complete_written(log, log.marks().log_end);
        }
        held
    }

    /// Stores the waiting appends and the written groups on a log thread. Returns whether more wait; then the caller schedules this
    /// again.
    pub(crate) fn store_group(self: &Arc<Self>) -> bool {
        let _guard = PanicGuard(self);
        let mut held = self.log.lock();
        let waiting = self.queue.lock().take_waiting();
        if !waiting.is_empty()
            && let Some(group) = self.write_group(held.as_mut(), waiting)
        {
            self.queue.lock().push_written(group);
        }
        let end = self.log_end();
        if !self.is_safe_unsynced() && held.as_ref().is_some_and(|log| !log.is_durable()) {
            self.sync_beside_writes(&mut held);
        }
        if let Some(log) = &mut *held {
            self.complete_written(log, end);
            self.prepare_next(log);
        }
        drop(held);
        self.has_more()
    }

    /// Writes the waiting appends on a log thread, if the owner still syncs.
    pub(crate) fn write_during_sync(self: &Arc<Self>) {
        let _guard = PanicGuard(self);
        let mut held = self.log.lock();
        let Some(waiting) = self.queue.lock().take_during_sync() else { return };
        let Some(group) = self.write_group(held.as_mut(), waiting) else { return };
        self.queue.lock().push_written(group);
        let write_back = held.as_mut().and_then(PartitionLog::take_write_back);
        drop(held);
        if let Some(write_back) = write_back {
            write_back.start();
        }
    }

    fn sync_beside_writes(self: &Arc<Self>, held: &mut HeldLog<'_>) {
        let mut queue = self.queue.lock();
        queue.is_syncing = true;
        let needs_writer = queue.begin_second_writer();
        drop(queue);
        if needs_writer {
            self.schedule(Job::WriteDuringSync);
        }
        // The log keeps an error, so each group that is not durable gets it.
        if let Err(error) = self.sync_unlocked(held) {
            self.fence_unless_out_of_files(&error);
        }
        self.queue.lock().is_syncing = false;
    }

    /// Completes the groups that were written up to an offset. It syncs those that are not durable.
    fn complete_written(&self, log: &mut PartitionLog, end: Offset) {
        let groups = self.queue.lock().take_written(end);
        for group in groups {
            self.complete_group(log, group);
        }
    }
}
