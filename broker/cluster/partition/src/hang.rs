//! Finds a disk that hangs: a write or sync that does not return. It reports no error, so only the time shows it.
//!
//! A thread of its own checks, because a hung write can block any other thread. It counts its checks and reads no
//! clock, so a process that was paused does not blame its disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use levada_model::Vital;
use tokio::sync::Notify;

/// The number of checks within the time limit of a call.
const CHECKS: u32 = 20;

/// The changes of a disk that have not returned, and whether it hangs.
///
/// A call is counted in one of two generations. New calls join the newer one. The generations change places at each
/// check that finds the older one empty. So a busy or slow disk, which always has some call running, does not count as
/// hung.
pub(crate) struct HangDetector {
    limit: Duration,
    running: [AtomicUsize; 2],
    /// The index of the newer generation.
    newer: AtomicUsize,
    is_hung: AtomicBool,
    ended: Notify,
}

/// A call that runs until this is dropped.
pub(crate) struct RunningCall<'a>(&'a AtomicUsize);

/// The thread that checks. It ends when this is dropped.
pub(crate) struct HangChecks {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl HangDetector {
    /// A disk hangs while a call has run for longer than `limit`.
    pub(crate) fn new(limit: Duration) -> Self {
        Self { limit, running: Default::default(), newer: 0.into(), is_hung: false.into(), ended: Notify::new() }
    }

    pub(crate) fn begin_call(&self) -> RunningCall<'_> {
        let running = &self.running[self.newer.load(Ordering::Relaxed)];
        running.fetch_add(1, Ordering::Relaxed);
        RunningCall(running)
    }

    /// What is wrong, while the disk hangs.
    pub(crate) fn reason(&self) -> Option<Arc<str>> {
        self.is_hung.load(Ordering::Acquire).then(|| {
            let limit_ms = self.limit.as_millis();
            format!("the disk hangs: a write or sync has not returned for {limit_ms} ms (--replica-lag-ms)").into()
        })
    }

    /// Returns when a hang has ended. For one task.
    pub(crate) async fn wait_for_end(&self) {
        self.ended.notified().await;
    }

    pub(crate) fn start(self: &Arc<Self>) -> HangChecks {
        let this = self.clone();
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("disk-check".to_owned()).spawn(move || {
            let _vital = Vital;
            let mut age = 0;
            while stopped.recv_timeout(this.limit / CHECKS) == Err(RecvTimeoutError::Timeout) {
                age = this.check(age);
            }
            // The logs are closed next, also if a hang has only just ended.
            this.check(age);
        });
        HangChecks { stop, thread: Some(thread.expect("the system allows a few threads")) }
    }

    /// Takes and returns the number of checks that have found calls in the older generation.
    fn check(&self, age: u32) -> u32 {
        let older = 1 - self.newer.load(Ordering::Relaxed);
        if self.running[older].load(Ordering::Relaxed) > 0 {
            if age + 1 == CHECKS {
                self.is_hung.store(true, Ordering::Release);
                let limit_ms = self.limit.as_millis();
                tracing::error!(limit_ms, "the disk hangs: writes are rejected until a write or sync returns");
            }
            return (age + 1).min(CHECKS);
        }
        self.newer.store(older, Ordering::Relaxed);
        if self.is_hung.swap(false, Ordering::AcqRel) {
            tracing::info!("the disk responds again");
            self.ended.notify_one();
        }
        0
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for HangChecks {
    fn drop(&mut self) {
        // These fail only if the thread has panicked.
        let _ = self.stop.send(());
        drop(self.thread.take().map(JoinHandle::join));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn a_disk_hangs_after_enough_checks_although_other_calls_return_and_only_until_the_call_returns() {
        // The limit has passed at once, as for a process that was paused.
        let detector = HangDetector::new(Duration::ZERO);
        let mut age = 0;
        let call = detector.begin_call();
        for check in 0..3 * CHECKS {
            drop(detector.begin_call());
            age = detector.check(age);
            assert_eq!(detector.reason().is_some(), check >= CHECKS, "{check}");
        }
        drop(call);
        detector.check(age);
        assert_eq!(detector.reason(), None);
    }

    #[test]
    fn a_disk_that_is_always_busy_with_slow_calls_does_not_hang() {
        let detector = HangDetector::new(Duration::ZERO);
        let mut age = 0;
        let mut calls = VecDeque::new();
        for _ in 0..10 * CHECKS {
            calls.push_back(detector.begin_call());
            age = detector.check(age);
            assert_eq!(detector.reason(), None);
            if calls.len() == CHECKS as usize {
                calls.pop_front();
            }
        }
    }
}
