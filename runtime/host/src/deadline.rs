//! Deadlines of calls: a thread of the operating system changes wasmtime's epoch every few milliseconds, and then each
//! running call compares its CPU time with its limit. An async runtime would do this late while it is busy. While no
//! call runs, the thread sleeps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use levada_model::Vital;
use rustix::time::{ClockId, clock_gettime};

/// The time between two checks of running calls.
const TICK: Duration = Duration::from_millis(5);
/// The number of ticks without a call after which the thread sleeps. Waking it takes longer than a short call, so it
/// does not sleep between the calls of a busy module.
const IDLE_TICKS_MAX: u32 = 40;

/// Measures a call: by the monotonic clock until the first tick, which most calls do not reach, and by the CPU time of
/// its thread after it. So a busy machine does not stop modules. To read the CPU time at the start of every call would
/// cost half as much as a short call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallTimer {
    started: Instant,
    cpu_max: Duration,
    /// The time that was used up to the first tick, and the thread's CPU time at that tick.
    first_tick: Option<(Duration, Duration)>,
    /// The deadline has stopped the call.
    pub(crate) expired: bool,
}

/// The thread that changes the epoch. It ends when this is dropped.
pub(crate) struct EpochTicker {
    shared: Arc<Shared>,
    thread: Thread,
}

/// Keeps the ticker awake while a call runs.
pub(crate) struct RunningCall(Arc<Shared>);

#[derive(Default)]
struct Shared {
    calls: AtomicUsize,
    sleeping: AtomicBool,
    stopping: AtomicBool,
}

impl CallTimer {
    pub(crate) fn start(cpu_max: Duration) -> Self {
        Self { started: Instant::now(), cpu_max, first_tick: None, expired: false }
    }

    /// Checks the deadline at a tick. Returns whether the call has to stop. It may exceed its limit by `extra`.
    pub(crate) fn tick(&mut self, extra: Duration) -> bool {
        let before = self.started.elapsed().min(TICK);
        let (before, at) = *self.first_tick.get_or_insert_with(|| (before, thread_cpu()));
        self.expired = before + thread_cpu().saturating_sub(at) >= self.cpu_max.saturating_add(extra);
        self.expired
    }

    pub(crate) fn used(&self) -> Duration {
        match self.first_tick {
            None => self.started.elapsed(),
            Some((before, at)) => before + thread_cpu().saturating_sub(at),
        }
    }
}

impl EpochTicker {
    /// Starts the thread, which calls `tick`.
    pub(crate) fn start(tick: impl Fn() + Send + 'static) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let of_thread = Arc::clone(&shared);
        let thread = thread::Builder::new().name("levada-epochs".to_owned());
        let thread = thread.spawn(move || of_thread.run(tick))?.thread().clone();
        Ok(Self { shared, thread })
    }

    pub(crate) fn start_call(&self) -> RunningCall {
        self.shared.calls.fetch_add(1, Ordering::SeqCst);
        if self.shared.sleeping.load(Ordering::SeqCst) {
            self.thread.unpark();
        }
        RunningCall(Arc::clone(&self.shared))
    }
}

impl Shared {
    fn run(&self, tick: impl Fn()) {
        let _vital = Vital;
        let mut idle_ticks = 0;
        while !self.stopping.load(Ordering::SeqCst) {
            thread::park_timeout(TICK);
            tick();
            idle_ticks = if self.calls.load(Ordering::SeqCst) == 0 { idle_ticks + 1 } else { 0 };
            if idle_ticks >= IDLE_TICKS_MAX {
                self.sleep();
                idle_ticks = 0;
            }
        }
    }

    /// Sleeps until a call starts. A call that starts before it can see `sleeping` is seen here, in `calls`.
    fn sleep(&self) {
        self.sleeping.store(true, Ordering::SeqCst);
        while self.calls.load(Ordering::SeqCst) == 0 && !self.stopping.load(Ordering::SeqCst) {
            thread::park();
        }
        self.sleeping.store(false, Ordering::SeqCst);
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Drop for EpochTicker {
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::SeqCst);
        self.thread.unpark();
    }
}

/// The CPU time of the calling thread so far.
pub(crate) fn thread_cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use levada_harness::Wait;

    use super::*;

    #[test]
    fn the_ticker_runs_during_a_call_sleeps_after_it_and_wakes_for_the_next() {
        let (sender, ticks) = channel();
        let ticker = EpochTicker::start(move || sender.send(()).unwrap_or_default()).expect("a thread");
        for _ in 0..2 {
            let call = ticker.start_call();
            // More ticks than an idle ticker has before it sleeps.
            (0..2 * IDLE_TICKS_MAX).for_each(|_| ticks.recv().expect("a tick"));
            drop(call);
            Wait::busy().block_until("the ticker sleeps", || ticker.shared.sleeping.load(Ordering::SeqCst));
            while ticks.try_recv().is_ok() {}
        }
        drop(ticker);
        assert!(ticks.iter().count() <= 1, "the thread ends");
    }
}
