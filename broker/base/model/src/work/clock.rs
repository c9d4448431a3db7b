//! Clocks that tests can replace: the time of day, and a monotonic clock.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::{Tick, Timestamp, Vital};

/// The time of day is for what is stored or shown. Sessions and other leases count ticks, so that a change of the time
/// of day does not end them. The runtime measures the waits of single requests.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since 1970 (UTC).
    fn now(&self) -> Timestamp;
    /// Monotonic milliseconds. They nearly stop while the process is stopped (by a signal, or with its machine), so
    /// that no client misses a deadline because the broker was stopped.
    fn tick(&self) -> Tick;
    /// Monotonic milliseconds that continue while the process is stopped, as the time of day does.
    fn uptime_ms(&self) -> u64 {
        self.tick().0
    }
}

/// The time of day, if the clock may be wrong: it is between these two values. They are equal while the clock is
/// trusted.
///
/// New data is stored with the latest time, and ages count up to the earliest. So a wrong clock never makes data older
/// than it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRange {
    pub earliest: Timestamp,
    pub latest: Timestamp,
}

impl From<Timestamp> for TimeRange {
    /// A trusted time.
    fn from(time: Timestamp) -> Self {
        Self { earliest: time, latest: time }
    }
}

/// How often the process notes that it runs.
const BEAT: Duration = Duration::from_millis(250);
/// The longest normal time between two notes. A longer one means that the process was stopped.
const BEAT_MS_MAX: u64 = 500;

/// The origin of the ticks.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
/// The time without the intervals in which the process was stopped.
static RUNNING: LazyLock<&'static RunningTime> = LazyLock::new(RunningTime::start);

/// Measures the time without the intervals in which the process was stopped.
#[derive(Debug, Default)]
struct RunningTime {
    /// The running time at the last note.
    noted_ms: AtomicU64,
    /// How long the process was stopped before that.
    stopped_ms: AtomicU64,
}

impl RunningTime {
    /// Starts a thread that notes that the process runs.
    fn start() -> &'static Self {
        static TIME: RunningTime = RunningTime { noted_ms: AtomicU64::new(0), stopped_ms: AtomicU64::new(0) };
        TIME.note(elapsed_ms());
        let builder = thread::Builder::new().name("clock".to_owned());
        let thread = builder.spawn(|| {
            let _vital = Vital;
            loop {
                thread::park_timeout(BEAT);
                TIME.note(elapsed_ms());
            }
        });
        if thread.is_err() {
            // Without the thread, stopped time counts, as on any other clock.
            TIME.noted_ms.store(u64::MAX - BEAT_MS_MAX, Ordering::Release);
        }
        &TIME
    }

    /// Notes that the process runs. Only one thread calls this.
    fn note(&self, elapsed_ms: u64) {
        let now = self.at(|| elapsed_ms);
        self.stopped_ms.store(elapsed_ms - now, Ordering::Release);
        self.noted_ms.store(now, Ordering::Release);
    }

    /// The running time. The order of the two reads keeps it monotonic, even if a note is written at the same time.
    fn at(&self, elapsed_ms: impl FnOnce() -> u64) -> u64 {
        let most = self.noted_ms.load(Ordering::Acquire) + BEAT_MS_MAX;
        let stopped = self.stopped_ms.load(Ordering::Acquire);
        (elapsed_ms() - stopped).min(most)
    }
}

fn elapsed_ms() -> u64 {
    u64::try_from(ORIGIN.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// The machine's clock. It may be wrong, so the parts of a node take the time of day from their engine.
#[derive(Debug, Default, Clone, Copy)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "the only place that reads the machine's clock")]
    fn now(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    fn tick(&self) -> Tick {
        Tick(RUNNING.at(elapsed_ms))
    }

    fn uptime_ms(&self) -> u64 {
        elapsed_ms()
    }
}

/// A clock that tests move.
#[derive(Debug, Default)]
pub struct ManualClock {
    now: AtomicI64,
    tick: AtomicU64,
}

impl ManualClock {
    pub fn at(now: Timestamp) -> Self {
        Self { now: AtomicI64::new(now.0), tick: AtomicU64::new(0) }
    }

    /// Sets the time of day, which may also go back. Ticks do not change.
    pub fn set(&self, now: Timestamp) {
        self.now.store(now.0, Ordering::SeqCst);
    }

    /// Moves both clocks forward by `millis`. Ticks never go back.
    pub fn advance(&self, millis: i64) {
        self.now.fetch_add(millis, Ordering::SeqCst);
        self.tick.fetch_add(millis.max(0).cast_unsigned(), Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::SeqCst))
    }

    fn tick(&self) -> Tick {
        Tick(self.tick.load(Ordering::SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_stops_while_the_process_is_stopped_and_never_goes_back() {
        let time = RunningTime::default();
        time.note(100);
        assert_eq!((time.at(|| 100), time.at(|| 300)), (100, 300));
        time.note(350);
        // The process was stopped for a minute. The next time is only a little later, even before the stop is noted.
        assert_eq!(time.at(|| 60_350), 850);
        time.note(60_350);
        assert_eq!((time.at(|| 60_350), time.at(|| 60_400)), (850, 900));
        time.note(60_600);
        assert_eq!(time.at(|| 60_700), 1_200);
    }
}
