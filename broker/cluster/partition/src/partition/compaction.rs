//! One partition's compaction: passes over its log, the failure of the last one, and their end when the log is closed.
//!
//! Only the engine's cleaner starts passes, one at a time. A pass holds the log while it is planned and while its
//! segments replace the old ones, and not while it reads and writes. An error there fails the pass, and not the log or
//! its directory.
//!
//! Not here: which partition is next, and when.

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_log::{Compacted, CompactionError, CompactionPass, CompactionPlan, Damage, PartitionLog, StorageError};
use levada_model::{Backoff, Offset, Tick, Timestamp};
use levada_replication::Leader;
use parking_lot::{Condvar, Mutex};

use super::owner::PanicGuard;
use super::{Partition, PartitionUnavailable};

/// The waits after failed passes.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// How long a pass that has failed waits for a pause to end, before it checks again.
const PAUSED_WAIT_MS: u64 = 1_000;

/// The state of a partition's passes.
#[derive(Debug, Default)]
pub(crate) struct Compaction {
    /// The log will be closed: the running pass ends, and no other starts.
    stopped: AtomicBool,
    /// Whether the next forced pass drops damaged records.
    accepts_loss: AtomicBool,
    passes: Mutex<Passes>,
    /// Signalled when a pass has ended.
    ended: Condvar,
}

#[derive(Debug, Default)]
struct Passes {
    running: bool,
    /// The number of passes that have begun.
    count: u64,
    /// The uploads that keep passes from beginning.
    pauses: usize,
    /// The offsets that no pass goes beyond.
    limits: Vec<Weak<Offset>>,
    failure: Option<PassFailure>,
}

/// A guard that lets only the compaction passes begin that an operator has requested.
pub struct CompactionPause {
    partition: Arc<Partition>,
    passes: u64,
}

/// A guard that keeps passes from changing a log for records that were not stable when the guard was made.
pub struct CompactionLimit {
    _end: Arc<Offset>,
}

/// The failure of the last pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PassFailure {
    pub reason: Arc<str>,
    /// When the first of the failures in a row happened.
    pub since: Timestamp,
    /// When the next pass starts, by the time of day.
    pub retry_at: Timestamp,
    /// When the next pass starts, by the clock that never goes back.
    retry_tick: Tick,
    in_a_row: u32,
}

/// Why a log was not compacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactError {
    /// The pass failed; the log is as it was.
    Failed(Arc<str>),
    /// Records are damaged: every pass fails until an operator acts. The log was not changed.
    Damaged(Damage),
    /// The partition cannot be used.
    Unavailable(PartitionUnavailable),
    /// The log is closed, or will be.
    Gone,
    /// The directory rejects writes.
    Fenced(Arc<str>),
}

/// What a compaction keeps for readers that are behind.
#[derive(Clone, Copy, Debug)]
pub struct CompactionHold {
    /// Tombstones from this offset on stay, also when their time is over.
    pub tombstones_from: Offset,
    /// All records from this offset on stay, and replace no earlier ones.
    pub versions_from: Offset,
}

impl CompactionHold {
    /// Keeps nothing.
    pub const NONE: Self = Self { tombstones_from: Offset(u64::MAX), versions_from: Offset(u64::MAX) };
}

impl Partition {
    /// The end of the records that are too old to be held for a reader. Blocks.
    pub fn end_of_compaction_holds(&self) -> Result<Offset, CompactError> {
        let now = self.directory.deletion_range().earliest;
        let end = self.reader.end_of_overdue(now, levada_model::limits::COMPACTION_HOLD_MS_MAX);
        end.map_err(|error| CompactError::Failed(error.to_string().into()))
    }

    /// Compacts the log if that is due, in as many passes as the memory for keys requires. With `forced` the active
    /// segment is rolled, and clean segments are compacted again. Returns none if no pass was needed, or compaction is
    /// paused. Blocks for the whole time.
    pub fn compact(&self, forced: bool, hold: CompactionHold) -> Result<Option<CompactionPass>, CompactError> {
        self.check_available().map_err(CompactError::Unavailable)?;
        let Some(_running) = self.compaction.begin(forced)? else { return Ok(None) };
        let accepts_loss = forced && self.compaction.accepts_loss.swap(false, Ordering::AcqRel);
        let on_damage = if accepts_loss { OnDamage::DropRecords } else { OnDamage::Fail };
        let cleaned = self.passes(forced, on_damage, hold);
        match &cleaned {
            Ok(_) => self.compaction.passes.lock().failure = None,
            Err(CompactError::Failed(reason)) => self.note_failure(reason),
            Err(CompactError::Damaged(damage)) => self.note_failure(&remedy(*damage).into()),
            Err(CompactError::Gone | CompactError::Fenced(_) | CompactError::Unavailable(_)) => (),
        }
        cleaned
    }

    /// Rolls the log if it [is outgrown](PartitionLog::is_outgrown), and returns whether it was. Blocks.
    pub fn roll_if_outgrown(&self, bytes_min: u64) -> Result<bool, CompactError> {
        if !self.log.lock().as_ref().is_some_and(|log| log.is_outgrown(bytes_min)) {
            return Ok(false);
        }
        self.holding(PartitionLog::roll_for_compaction).map(|()| true)
    }

    /// Keeps the log as it is for an upload, which reads it in many steps. None while a pass runs.
    pub fn pause_compaction(self: &Arc<Self>) -> Option<CompactionPause> {
        let mut passes = Some(self.compaction.passes.lock()).filter(|passes| !passes.running)?;
        passes.pauses += 1;
        Some(CompactionPause { partition: self.clone(), passes: passes.count })
    }

    /// Keeps the log in a form that a restore can end at its present last stable offset, or at a later offset.
    pub fn limit_compaction(&self) -> CompactionLimit {
        let end = Arc::new(self.last_stable_offset());
        let mut passes = self.compaction.passes.lock();
        passes.limits.retain(|limit| limit.strong_count() > 0);
        passes.limits.push(Arc::downgrade(&end));
        CompactionLimit { _end: end }
    }

    /// Makes the next forced pass drop damaged records instead of failing. Their offsets stay marked as a gap.
    pub fn accept_loss(&self) {
        self.compaction.accepts_loss.store(true, Ordering::Release);
    }

    /// Notes that the partition cannot be compacted now.
    pub fn note_failure(&self, reason: &Arc<str>) {
        self.directory.counters().compaction_failures.add(1);
        let mut passes = self.compaction.passes.lock();
        let now = self.directory.now();
        let tick = self.directory.tick();
        let (since, in_a_row) = passes.failure.as_ref().map_or((now, 1), |last| (last.since, last.in_a_row + 1));
        let pause_ms = BACKOFF.wait_after(in_a_row).as_secs() * 1_000;
        tracing::warn!(path = %self.path.display(), %reason, pause_ms, "compaction of this partition failed");
        passes.failure = Some(PassFailure {
            reason: reason.clone(),
            since,
            retry_at: Timestamp(now.0.saturating_add_unsigned(pause_ms)),
            retry_tick: Tick(tick.0.saturating_add(pause_ms)),
            in_a_row,
        });
    }

    /// The failure of the last pass, if it failed.
    pub fn compaction_failure(&self) -> Option<PassFailure> {
        self.compaction.passes.lock().failure.clone()
    }

    /// How many milliseconds the next pass still waits because the last one failed. None if it did not fail.
    pub fn compaction_backoff_ms(&self) -> Option<u64> {
        let passes = self.compaction.passes.lock();
        let wait_ms = passes.failure.as_ref()?.retry_tick.0.saturating_sub(self.directory.tick().0);
        Some(if passes.pauses > 0 { wait_ms.max(PAUSED_WAIT_MS) } else { wait_ms })
    }

    /// Whether a pass runs. No pass starts while the directory is fenced.
    pub fn is_compacting(&self) -> bool {
        self.compaction.passes.lock().running
    }

    /// Makes the running pass end soon. No other pass starts.
    pub fn cancel_compaction(&self) {
        self.compaction.stopped.store(true, Ordering::Release);
    }

    /// Ends the running pass and waits for it. No other pass starts. Must be called before the log is closed or
    /// abandoned. Blocks.
    pub fn stop_compaction(&self) {
        self.cancel_compaction();
        let mut passes = self.compaction.passes.lock();
        while passes.running {
            self.compaction.ended.wait(&mut passes);
        }
    }

    fn passes(
        &self,
        forced: bool,
        on_damage: OnDamage,
        hold: CompactionHold,
    ) -> Result<Option<CompactionPass>, CompactError> {
        let mut whole: Option<CompactionPass> = None;
        // What a pass leaves because of its memory is still dirty, so only the first pass has to be forced.
        while let Some(pass) = self.pass(forced && whole.is_none(), on_damage, hold)? {
            let done = pass.is_done;
            whole = Some(joined(whole.unwrap_or_default(), pass));
            if done {
                break;
            }
        }
        Ok(whole)
    }

    fn pass(
        &self,
        forced: bool,
        on_damage: OnDamage,
        hold: CompactionHold,
    ) -> Result<Option<CompactionPass>, CompactError> {
        loop {
            let now = self.directory.deletion_range();
            let stable = self.last_stable_offset();
            let limit = self.compaction.passes.lock().limits.iter().filter_map(Weak::upgrade).min();
            let bound = limit.map_or(stable, |limit| stable.min(*limit)).min(hold.versions_from);
            // Without a readable state no pass would be planned, as if none were needed.
            self.reader
                .compaction_state(now.earliest, bound)
                .map_err(|error| CompactError::Failed(error.to_string().into()))?;
            // Planning syncs the log, which most intervals need not.
            if !forced && self.log.lock().as_ref().is_some_and(|log| !log.may_need_compaction(now, bound)) {
                return Ok(None);
            }
            let plan = self.holding(|log| log.plan_compaction(now, bound, forced))?;
            let Some(plan) = plan else { return Ok(None) };
            let followers_need = self.replica.lock().leader().and_then(Leader::compaction_bound);
            let kept_from = hold.tombstones_from;
            let plan = plan.keep_deletions_from(followers_need.map_or(kept_from, |from| from.min(kept_from)));
            let plan = match on_damage {
                OnDamage::Fail => plan,
                OnDamage::DropRecords => plan.accept_loss(),
            };
            let mut compacted = self.run(plan)?;
            let Some(_dropping) = self.begin_dropping(compacted.dropped_end()) else { continue };
            // Each segment needs some syncs. Appends run between them.
            while self.holding(|log| log.install_next(&mut compacted))? {}
            let installed = self.holding(|log| {
                let installed = log.install_compacted(compacted)?;
                // Else readers would get removed records from the tail cache. A pass that failed may have replaced some
                // segments.
                self.tail.drop_below(installed.as_ref().map_or(bound, |pass| pass.next_dirty));
                Ok(installed)
            })?;
            // Retention or a truncation changed the log meanwhile.
            let Some(pass) = installed else { continue };
            let counters = self.directory.counters();
            counters.compaction_passes.add(1);
            counters.compaction_read_bytes.add(pass.before_bytes);
            counters.compaction_written_bytes.add(pass.after_bytes);
            return Ok(Some(pass));
        }
    }

    /// Keeps new followers below `end` waiting while tombstones and markers are removed there. None if a follower that
    /// needs them has begun to fetch during the pass.
    fn begin_dropping(&self, end: Offset) -> Option<Dropping<'_>> {
        let mut replica = self.replica.lock();
        if replica.leader().and_then(Leader::compaction_bound).is_some_and(|from| from < end) {
            return None;
        }
        replica.dropping_end = end;
        Some(Dropping(self))
    }

    /// The long part, which does not change the log.
    fn run(&self, plan: CompactionPlan) -> Result<Compacted, CompactError> {
        // After a panic, which is a bug, only this partition is not compacted.
        match panic::catch_unwind(AssertUnwindSafe(|| plan.run(&self.compaction.stopped))) {
            Ok(Ok(compacted)) => Ok(compacted),
            Ok(Err(CompactionError::Cancelled)) => Err(CompactError::Gone),
            Ok(Err(CompactionError::Damaged(damage))) => Err(CompactError::Damaged(damage)),
            Ok(Err(error)) => Err(CompactError::Failed(error.to_string().into())),
            Err(_) => Err(CompactError::Failed("the pass panicked".into())),
        }
    }

    /// Does work that changes files of the log. If it fails, the directory is fenced.
    fn holding<T>(
        &self,
        work: impl FnOnce(&mut PartitionLog) -> Result<T, Arc<StorageError>>,
    ) -> Result<T, CompactError> {
        let _guard = PanicGuard(self);
        if self.compaction.stopped.load(Ordering::Acquire) {
            return Err(CompactError::Gone);
        }
        if let Some(reason) = self.directory.fenced() {
            return Err(CompactError::Fenced(reason));
        }
        match self.with_synced(work) {
            Ok(Some(done)) => Ok(done),
            Ok(None) => Err(CompactError::Gone),
            Err(error) if error.is_out_of_files() => Err(CompactError::Failed(error.to_string().into())),
            Err(error) => Err(CompactError::Fenced(self.directory.fence(&error))),
        }
    }
}

impl Compaction {
    /// Starts a pass, unless the log will be closed. None during a pause.
    fn begin(&self, forced: bool) -> Result<Option<RunningPass<'_>>, CompactError> {
        let mut passes = self.passes.lock();
        if self.stopped.load(Ordering::Acquire) {
            return Err(CompactError::Gone);
        }
        if passes.pauses > 0 && !forced {
            return Ok(None);
        }
        assert!(!passes.running, "the cleaner runs one pass at a time");
        passes.running = true;
        passes.count += 1;
        Ok(Some(RunningPass(self)))
    }
}

impl CompactionPause {
    /// Whether no pass has begun since the pause did. Else what was read may mix records from before and after that
    /// pass.
    pub fn is_intact(&self) -> bool {
        self.partition.compaction.passes.lock().count == self.passes
    }
}

impl Drop for CompactionPause {
    fn drop(&mut self) {
        self.partition.compaction.passes.lock().pauses -= 1;
    }
}

/// What a pass does when it finds damaged records.
#[derive(Clone, Copy)]
enum OnDamage {
    Fail,
    /// Drops the damaged records. Their offsets stay marked as a gap.
    DropRecords,
}

/// A running pass. It ends when this is dropped, also by a panic.
struct RunningPass<'a>(&'a Compaction);

impl Drop for RunningPass<'_> {
    fn drop(&mut self) {
        self.0.passes.lock().running = false;
        self.0.ended.notify_all();
    }
}

/// A pass that replaces segments, until this is dropped.
struct Dropping<'a>(&'a Partition);

impl Drop for Dropping<'_> {
    fn drop(&mut self) {
        self.0.replica.lock().dropping_end = Offset(0);
    }
}

/// What an operator can do about damage that stops compaction.
pub fn remedy(damage: Damage) -> String {
    let Damage { from, to } = damage;
    format!(
        "offsets {from} to {to} are damaged; restore the segment file from a copy, or compact the topic once with \
         accept_loss=true, which gives these records up and marks the gap"
    )
}

/// The numbers of two passes in a row as those of one. The second has read what the first had left, and more.
fn joined(first: CompactionPass, second: CompactionPass) -> CompactionPass {
    CompactionPass {
        before_bytes: first.before_bytes + second.before_bytes.saturating_sub(first.after_bytes),
        before_records: first.before_records + second.before_records.saturating_sub(first.after_records),
        lost: first.lost.into_iter().chain(second.lost).collect(),
        ..second
    }
}
