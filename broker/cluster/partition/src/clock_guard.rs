//! Decides whether the time of day can be trusted for deletions.
//!
//! Data with a limited age (records, offsets, producers, tombstones) is deleted by the time of day, which may be wrong
//! at the start or be changed while the broker runs. So the clock is compared with the expected time: the time that was
//! saved last, plus the milliseconds since. If they differ by more than a day, the clock is doubted until the
//! difference has stayed the same for some hours of uptime, or is gone. While it is doubted, the time of day is a
//! range.
//!
//! Not here: what is deleted when, and a clock that differs from those of other nodes. `node_clock` corrects that
//! first, so in a cluster the guard doubts the majority's time.

use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use levada_log::{Storage, StorageError};
use levada_model::{Clock, Tick, TimeRange, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The file in the data directory with the saved time.
const FILE: &str = "clock";
/// The file while it is being written.
const NEW_FILE: &str = "clock.new";
/// The format that this version writes, and the only one that it reads.
const FORMAT: u32 = 1;

/// The clock is doubted if it differs by more than this from the expected time.
const DIFFERENCE_MS_MAX: i64 = 24 * 60 * 60 * 1_000;
/// The clock is trusted again when the difference has stayed the same for this much uptime.
const DOUBT_MS: u64 = 12 * 60 * 60 * 1_000;
/// The time is saved after this much uptime.
const SAVE_MS: u64 = 10 * 60 * 1_000;
/// Smaller differences are ignored: the two clocks are not read at the same moment.
const DRIFT_MS_MIN: i64 = 1_000;

/// The clock, and whether it is trusted.
pub struct ClockGuard {
    clock: Arc<dyn Clock>,
    /// The trusted time of day when the tick was 0.
    trusted_origin: AtomicI64,
    is_doubted: AtomicBool,
    doubt: Mutex<Option<Doubt>>,
    saved_at: Mutex<Option<Tick>>,
}

/// A time of day that differs from the expected time.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// The time of day when the tick was 0, according to the clock.
    claimed_origin: i64,
    since: Tick,
    /// Uptime before the last start with the same difference.
    before_ms: u64,
}

impl Doubt {
    fn passed_ms(&self, tick: Tick) -> u64 {
        self.before_ms.saturating_add(tick.0.saturating_sub(self.since.0))
    }
}

/// The contents of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SavedTime {
    format: u32,
    /// The trusted time, in milliseconds since 1970.
    time_ms: i64,
    /// How far the clock was ahead of it, if it was doubted.
    doubted_difference_ms: Option<i64>,
    /// The uptime for which it was doubted.
    doubted_for_ms: u64,
}

impl ClockGuard {
    /// A guard that trusts the clock.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let trusted_origin = AtomicI64::new(origin(clock.now(), clock.tick()));
        Self { clock, trusted_origin, is_doubted: false.into(), doubt: Mutex::default(), saved_at: Mutex::default() }
    }

    /// The time of day, according to the clock.
    pub fn wall(&self) -> Timestamp {
        self.clock.now()
    }

    /// Milliseconds that never go back.
    pub fn tick(&self) -> Tick {
        self.clock.tick()
    }

    /// The range that contains the time of day.
    pub fn range(&self) -> TimeRange {
        let (wall, tick) = self.read();
        let now = origin(wall, tick);
        let difference = now.saturating_sub(self.trusted_origin.load(Ordering::Relaxed));
        if self.is_doubted.load(Ordering::Acquire) || difference.saturating_abs() > DIFFERENCE_MS_MAX {
            return self.judge(wall, tick);
        }
        if difference.saturating_abs() > DRIFT_MS_MIN {
            self.trusted_origin.store(now, Ordering::Relaxed);
        }
        wall.into()
    }

    /// The difference between the clock and the expected time, if the clock is doubted.
    pub fn doubted_difference_ms(&self) -> Option<i64> {
        self.range();
        let doubt = *self.doubt.lock();
        doubt.map(|doubt| doubt.claimed_origin.saturating_sub(self.trusted_origin.load(Ordering::Relaxed)))
    }

    /// Trusts the present time, whatever was expected.
    pub fn trust(&self) {
        let mut doubt = self.doubt.lock();
        let (wall, tick) = self.read();
        self.end_doubt(&mut doubt, wall, tick);
    }

    /// Compares the clock with the time that the last broker saved in the data directory; without one, with the
    /// `newest_change` of the logs. Call this before any age is checked.
    pub fn load(
        &self,
        storage: &dyn Storage,
        data_dir: &Path,
        newest_change: impl FnOnce() -> Option<Timestamp>,
    ) -> Result<(), StorageError> {
        let saved = load(storage, &data_dir.join(FILE))?;
        if let Some(saved) = saved.or_else(|| newest_change().map(SavedTime::trusted)) {
            self.compare(saved);
        }
        Ok(())
    }

    fn compare(&self, saved: SavedTime) {
        let (wall, tick) = self.read();
        if is_near(wall.0, saved.time_ms) {
            return;
        }
        let had_same_difference = saved
            .doubted_difference_ms
            .is_some_and(|difference| is_near(wall.0, saved.time_ms.saturating_add(difference)));
        self.trusted_origin.store(origin(Timestamp(saved.time_ms), tick), Ordering::Relaxed);
        let before_ms = if had_same_difference { saved.doubted_for_ms } else { 0 };
        self.begin_doubt(&mut self.doubt.lock(), wall, tick, before_ms);
    }

    /// Saves the time in the data directory, if the interval has passed or `now` is set.
    pub fn save(&self, storage: &dyn Storage, data_dir: &Path, now: bool) -> Result<(), StorageError> {
        let range = self.range();
        let mut saved_at = self.saved_at.lock();
        let tick = self.tick();
        if !now && saved_at.is_some_and(|at| tick.0.saturating_sub(at.0) < SAVE_MS) {
            return Ok(());
        }
        let doubt = *self.doubt.lock();
        let saved = match doubt {
            None => SavedTime::trusted(range.latest),
            Some(doubt) => {
                let trusted_origin = self.trusted_origin.load(Ordering::Relaxed);
                SavedTime {
                    doubted_difference_ms: Some(doubt.claimed_origin.saturating_sub(trusted_origin)),
                    doubted_for_ms: doubt.passed_ms(tick),
                    ..SavedTime::trusted(at(trusted_origin, tick))
                }
            }
        };
        // After a failure the next try waits for the interval too.
        *saved_at = Some(tick);
        store(storage, data_dir, &saved)
    }

    /// The range while the clock is doubted, or has to be.
    fn judge(&self, wall: Timestamp, tick: Tick) -> TimeRange {
        let mut doubt = self.doubt.lock();
        let trusted_origin = self.trusted_origin.load(Ordering::Relaxed);
        let now = origin(wall, tick);
        let known = doubt.filter(|doubt| is_near(now, doubt.claimed_origin));
        if is_near(now, trusted_origin) || known.is_some_and(|doubt| doubt.passed_ms(tick) >= DOUBT_MS) {
            self.end_doubt(&mut doubt, wall, tick);
            return wall.into();
        }
        if known.is_none() {
            self.begin_doubt(&mut doubt, wall, tick, 0);
        }
        let expected = at(trusted_origin, tick);
        TimeRange { earliest: wall.min(expected), latest: wall.max(expected) }
    }

    fn end_doubt(&self, doubt: &mut Option<Doubt>, wall: Timestamp, tick: Tick) {
        if doubt.take().is_some() {
            tracing::info!(time = %readable(wall), "the time is trusted again: the clock guard has ended");
        }
        self.trusted_origin.store(origin(wall, tick), Ordering::Relaxed);
        self.is_doubted.store(false, Ordering::Release);
    }

    fn begin_doubt(&self, doubt: &mut Option<Doubt>, wall: Timestamp, tick: Tick, before_ms: u64) {
        *doubt = Some(Doubt { claimed_origin: origin(wall, tick), since: tick, before_ms });
        self.is_doubted.store(true, Ordering::Release);
        let expected = at(self.trusted_origin.load(Ordering::Relaxed), tick);
        let hours_left = DOUBT_MS.saturating_sub(before_ms).div_ceil(60 * 60 * 1_000);
        tracing::error!(
            time = %readable(wall),
            expected = %readable(expected),
            hours_left,
            "the clock differs by more than a day from the expected time: nothing is deleted on this node because of its age \
             until the clock is corrected or the hours left have passed (a broker that was off for long needs no action)"
        );
    }

    fn read(&self) -> (Timestamp, Tick) {
        (self.clock.now(), self.clock.tick())
    }
}

impl SavedTime {
    fn trusted(time: Timestamp) -> Self {
        Self { format: FORMAT, time_ms: time.0, doubted_difference_ms: None, doubted_for_ms: 0 }
    }
}

/// Whether two times differ so little that a clock is not doubted.
fn is_near(time_ms: i64, other_ms: i64) -> bool {
    time_ms.saturating_sub(other_ms).saturating_abs() <= DIFFERENCE_MS_MAX
}

/// The time of day when the tick was 0.
fn origin(wall: Timestamp, tick: Tick) -> i64 {
    wall.0.saturating_sub_unsigned(tick.0)
}

/// The time of day at a tick.
fn at(origin: i64, tick: Tick) -> Timestamp {
    Timestamp(origin.saturating_add_unsigned(tick.0))
}

/// A time in RFC 3339.
fn readable(time: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(time.0).map_or_else(|_| time.0.to_string(), |time| time.to_string())
}

/// The saved time; none if there is no readable one.
fn load(storage: &dyn Storage, path: &Path) -> Result<Option<SavedTime>, StorageError> {
    let file = match storage.open_existing(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.map_err(StorageError::at("open", path))?,
    };
    let mut bytes = [0; 512];
    let have = file.read_at(&mut bytes, 0).map_err(StorageError::at("read", path))?;
    let saved = serde_json::from_slice::<SavedTime>(&bytes[..have]).ok().filter(|saved| saved.format == FORMAT);
    if saved.is_none() {
        tracing::warn!(path = %path.display(), "the saved time cannot be read; it will be replaced");
    }
    Ok(saved)
}

/// Writes the time to another file and renames it, so that the old one stays until then.
fn store(storage: &dyn Storage, data_dir: &Path, saved: &SavedTime) -> Result<(), StorageError> {
    let new = data_dir.join(NEW_FILE);
    let path = data_dir.join(FILE);
    let bytes = serde_json::to_vec(saved).expect("plain data has a JSON form");
    let file = storage.open(&new).map_err(StorageError::at("create", &new))?;
    file.set_len(0).map_err(StorageError::at("cut", &new))?;
    file.write_at(&[IoSlice::new(&bytes)], 0).map_err(StorageError::at("write", &new))?;
    file.sync_data().map_err(StorageError::at("sync", &new))?;
    storage.rename(&new, &path).map_err(StorageError::at("rename", &new))?;
    storage.sync_dir(data_dir).map_err(StorageError::at("sync", data_dir))
}

#[cfg(test)]
mod tests {
    use levada_log::SimStorage;
    use levada_model::ManualClock;

    use super::*;

    const START: Timestamp = Timestamp(1_700_000_000_000);
    const HOUR: i64 = 60 * 60 * 1_000;
    const MONTH: i64 = 30 * 24 * HOUR;

    fn set(clock: &ManualClock, by: i64) {
        clock.set(Timestamp(clock.now().0 + by));
    }

    /// A start on a disk where an earlier broker was, whose clock showed `START`.
    fn restarted(disk: &SimStorage, clock: &Arc<ManualClock>) -> ClockGuard {
        let guard = ClockGuard::new(clock.clone());
        guard.load(disk, Path::new("."), || None).expect("it is read");
        guard
    }

    fn bench() -> (SimStorage, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::at(START));
        (SimStorage::new(clock.clone()), clock)
    }

    #[test]
    fn a_clock_that_jumps_is_doubted_until_it_jumps_back_or_half_a_day_has_passed() {
        let (_, clock) = bench();
        let guard = ClockGuard::new(clock.clone());
        clock.advance(MONTH);
        set(&clock, 23 * HOUR);
        assert_eq!(guard.range(), clock.now().into(), "time that passes, and small corrections, are no reason");
        for jump in [MONTH, -MONTH] {
            set(&clock, jump);
            clock.advance(HOUR);
            let wall = clock.now();
            let expected = Timestamp(clock.now().0 - jump);
            assert_eq!(guard.range(), TimeRange { earliest: wall.min(expected), latest: wall.max(expected) });
            assert_eq!(guard.doubted_difference_ms(), Some(jump));
            set(&clock, -jump);
            assert_eq!(guard.range(), clock.now().into());
            assert_eq!(guard.doubted_difference_ms(), None);
        }
        set(&clock, MONTH);
        guard.range();
        clock.advance(11 * HOUR);
        // Another error restarts the wait.
        set(&clock, MONTH);
        guard.range();
        clock.advance(11 * HOUR);
        assert_eq!(guard.range().earliest, Timestamp(clock.now().0 - 2 * MONTH));
        clock.advance(HOUR);
        assert_eq!(guard.range(), clock.now().into());
    }

    #[test]
    fn a_clock_that_is_wrong_at_the_start_is_doubted_for_as_much_uptime_over_restarts() {
        let (disk, clock) = bench();
        restarted(&disk, &clock).save(&disk, Path::new("."), true).expect("it is saved");
        set(&clock, MONTH);
        for _ in 0..2 {
            let guard = restarted(&disk, &clock);
            clock.advance(5 * HOUR);
            assert!(guard.doubted_difference_ms().is_some());
            guard.save(&disk, Path::new("."), true).expect("it is saved");
        }
        let guard = restarted(&disk, &clock);
        assert_eq!(guard.range().earliest, Timestamp(clock.now().0 - MONTH));
        clock.advance(2 * HOUR);
        assert_eq!(guard.range(), clock.now().into());
    }

    #[test]
    fn a_clock_that_was_set_right_while_the_broker_was_off_is_trusted_at_once() {
        let (disk, clock) = bench();
        let guard = restarted(&disk, &clock);
        set(&clock, MONTH);
        guard.save(&disk, Path::new("."), true).expect("it is saved");
        set(&clock, 2 * HOUR - MONTH);
        assert_eq!(restarted(&disk, &clock).range(), clock.now().into());
    }

    #[test]
    fn without_a_saved_time_the_clock_is_compared_with_the_newest_change_of_the_logs() {
        let (disk, clock) = bench();
        let guard = ClockGuard::new(clock.clone());
        guard.load(&disk, Path::new("."), || Some(Timestamp(START.0 - MONTH))).expect("it is read");
        assert_eq!(guard.range(), TimeRange { earliest: Timestamp(START.0 - MONTH), latest: START });
    }
}
