//! Syncs that no append waits for: the log is held only between them. And what keeps the unsynced bytes few: an early
//! write-back, and pauses for a writer that is faster than the disk.
//!
//! Not here: the syncs that a topic promises (`owner`, `round`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_log::{PartitionLog, StorageError, Syncs};
use parking_lot::MutexGuard;

use super::owner::PanicGuard;
use crate::Partition;
use crate::log_threads::Job;

/// The number of unsynced bytes of a `page-cache` topic at which the disk begins to write them.
const WRITE_BACK_BYTES: u64 = 2 << 20;
/// The rate to which a writer is slowed half-way between the first pause and the limit of unsynced bytes.
const SLOWED_BYTES_PER_SECOND: u32 = 256 << 20;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The lock of a partition's log.
type HeldLog<'a> = MutexGuard<'a, Option<PartitionLog>>;

impl Partition {
    /// Gives log threads the write-back and the settlement that are due after a write.
    pub(super) fn schedule_settling(self: &Arc<Self>, log: &mut PartitionLog) {
        // In other topics it would delay the syncs of the journal.
        if self.page_cache.load(Ordering::Acquire)
            && log.write_back_bytes() >= WRITE_BACK_BYTES
            && let Some(write_back) = log.take_write_back()
        {
            self.schedule(Job::WriteBack(write_back));
        }
        if (log.is_settling() || log.is_settle_due()) && !self.settles.swap(true, Ordering::AcqRel) {
            self.schedule(Job::Settle);
        }
    }

    /// Settles the rolls of the log, or else its end, on a log thread.
    pub(crate) fn settle(self: &Arc<Self>) {
        let _guard = PanicGuard(self);
        let settled = self.settle_beside(|log| if log.is_settle_due() { log.begin_settling() } else { Ok(()) });
        let mut held = self.log.lock();
        self.settles.store(false, Ordering::Release);
        match (settled, &mut *held) {
            (Err(error), _) if error.is_out_of_files() => {
                tracing::warn!(path = %self.path.display(), %error, "the recovery point is moved later");
            }
            (Err(error), _) => drop(self.directory.fence(&error)),
            (Ok(()), Some(log)) => self.schedule_settling(log),
            (Ok(()), None) => (),
        }
    }

    /// Lets `begin` add a settlement, and ends all that the log has then. Appends continue meanwhile. Blocks.
    pub(super) fn settle_beside(
        &self,
        begin: impl FnOnce(&mut PartitionLog) -> Result<(), Arc<StorageError>>,
    ) -> Result<(), Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = &mut *held else { return Ok(()) };
        log.raise_high_watermark(self.high_watermark());
        begin(log)?;
        let end = log.marks().log_end;
        while let Some(log) = &mut *held
            && let Some(syncs) = log.continue_settling(end)?
        {
            self.run_beside(&mut held, &syncs)?;
        }
        Ok(())
    }

    /// Syncs the records that are written now. Appends continue meanwhile. Blocks.
    pub(super) fn sync_beside(&self) -> Result<(), Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = held.as_mut() else { return Ok(()) };
        if !self.is_dirty() {
            return Ok(());
        }
        // The checkpoint after the sync has it.
        log.raise_high_watermark(self.high_watermark());
        let Some(syncs) = log.begin_sync()? else { return Ok(()) };
        self.run_beside(&mut held, &syncs)?;
        self.directory.counters().syncs.add(1);
        Ok(())
    }

    /// Notes how long the next write must wait after a write of `written_bytes`.
    pub(super) fn slow_down(&self, log: &PartitionLog, written_bytes: u64) {
        let pause = pause(written_bytes, log.unsynced_bytes(), self.directory.unsynced_bytes_max());
        self.pause_ns.store(u64::try_from(pause.as_nanos()).expect("at most PAUSE_MAX"), Ordering::Relaxed);
    }

    /// How long the next write waits.
    pub(crate) fn take_pause(&self) -> Duration {
        Duration::from_nanos(self.pause_ns.swap(0, Ordering::Relaxed))
    }

    /// Whether a write of `size_bytes` would be followed by a pause.
    pub(super) fn is_slowed(&self, log: &PartitionLog, size_bytes: usize) -> bool {
        log.unsynced_bytes() + size_bytes as u64 > self.directory.unsynced_bytes_max() / 2
    }

    fn run_beside(&self, held: &mut HeldLog<'_>, syncs: &Syncs) -> Result<(), Arc<StorageError>> {
        let synced = MutexGuard::unlocked(held, || syncs.run());
        // The files of a log that was abandoned meanwhile may be deleted.
        let Some(log) = &mut **held else { return Ok(()) };
        if synced.as_ref().is_err_and(|error| error.is_out_of_files()) {
            return synced;
        }
        log.end_sync(syncs)?;
        self.dirty.store(!log.is_synced(), Ordering::Release);
        Ok(())
    }
}

/// The pause after a write. There is none up to half of the limit. From there on the rate falls steadily, to zero at
/// the limit.
fn pause(written_bytes: u64, unsynced_bytes: u64, unsynced_bytes_max: u64) -> Duration {
    let excess = unsynced_bytes.saturating_sub(unsynced_bytes_max / 2);
    let room = unsynced_bytes_max.saturating_sub(unsynced_bytes).max(1);
    (Duration::from_secs(written_bytes.saturating_mul(excess) / room) / SLOWED_BYTES_PER_SECOND).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_begin_at_half_of_the_limit_and_grow_up_to_their_maximum() {
        let pauses = [0, 256, 257, 384, 448, 511, 512, 600].map(|mib| pause(1 << 20, mib << 20, 512 << 20).as_micros());
        assert_eq!(pauses, [0, 0, 15, 3_906, 11_718, 100_000, 100_000, 100_000]);
    }
}
