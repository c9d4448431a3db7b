//! How a test waits for a condition of which nothing notifies it: it checks, pauses, and fails at a deadline.

use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

/// The real time within which a condition must become true, unless the test gives another.
pub const LONG: Duration = Duration::from_secs(30);
/// The time limit for a cluster, other processes and work that needs the cores. In a simulation it is simulated time.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// One wait, which begins when it is created. [`until`], [`patiently`] and [`eventually`] are its short forms.
///
/// A test that has more to do between the checks writes its own loop around [`pause`](Self::pause).
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    begun: Begun,
    limit: Duration,
    pace: Pace,
}

/// The pauses between the checks of a condition.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// The wait only yields. Use it for a state that passes quickly, or while a paused clock must not move.
    Busy,
    /// The wait always pauses for this time.
    Every(Duration),
    /// The first pause, plus the time since the start divided by `divisor`: for long work, or for expensive checks.
    Slowing {
        /// The pause after the first check.
        first: Duration,
        /// A larger divisor makes the pauses grow more slowly.
        divisor: u32,
        max: Duration,
    },
}

#[derive(Clone, Copy, Debug)]
enum Begun {
    Real(Instant),
    Simulated(tokio::time::Instant),
}

impl Wait {
    /// Fails after this much real time, also if tokio's clock is paused. Checks every millisecond.
    pub fn within(limit: Duration) -> Self {
        Self { begun: Begun::Real(Instant::now()), limit, pace: Pace::Every(Duration::from_millis(1)) }
    }

    /// Fails after [`PATIENCE`] of real time. Its pauses grow to 50 ms, which leaves the cores to the work that it
    /// waits for.
    pub fn patient() -> Self {
        let pace = Pace::Slowing { first: Duration::from_millis(1), divisor: 4, max: Duration::from_millis(50) };
        Self::within(PATIENCE).at(pace)
    }

    /// Fails after [`LONG`], and checks without pauses.
    pub fn busy() -> Self {
        Self::within(LONG).at(Pace::Busy)
    }

    /// Lets simulated time pass, and fails after [`PATIENCE`] of it. Real time has no effect, so a seed repeats its
    /// run.
    pub fn simulated() -> Self {
        let pace = Pace::Slowing { first: Duration::from_millis(5), divisor: 20, max: PATIENCE };
        Self { begun: Begun::Simulated(tokio::time::Instant::now()), limit: PATIENCE, pace }
    }

    /// Sets the pace of this wait's pauses.
    pub fn at(self, pace: Pace) -> Self {
        Self { pace, ..self }
    }

    /// Returns when the condition is true.
    pub async fn until(self, what: &str, mut is_true: impl AsyncFnMut() -> bool) {
        while !is_true().await {
            self.pause(what).await;
        }
    }

    /// Returns the result of the first check that succeeds. A failed test shows the last error.
    pub async fn until_ok<T>(self, mut check: impl AsyncFnMut() -> Result<T, String>) -> T {
        loop {
            match check().await {
                Ok(found) => return found,
                Err(error) => self.pause(&format!("this has changed: {error}")).await,
            }
        }
    }

    /// Waits between two checks. After the deadline it panics with "timed out waiting until `what`".
    #[expect(clippy::disallowed_methods, reason = "a pause between two checks of a condition")]
    pub async fn pause(self, what: &str) {
        match self.next_pause(what) {
            Some(pause) => tokio::time::sleep(pause).await,
            None => tokio::task::yield_now().await,
        }
    }

    /// Waits like [`until`](Self::until), but blocks the thread.
    #[track_caller]
    #[expect(clippy::disallowed_methods, reason = "a pause between two checks of a condition")]
    pub fn block_until(self, what: &str, mut is_true: impl FnMut() -> bool) {
        while !is_true() {
            match self.next_pause(what) {
                Some(pause) => std::thread::sleep(pause),
                None => std::thread::yield_now(),
            }
        }
    }

    #[track_caller]
    fn next_pause(self, what: &str) -> Option<Duration> {
        let elapsed = match self.begun {
            Begun::Real(begun) => begun.elapsed(),
            Begun::Simulated(begun) => begun.elapsed(),
        };
        assert!(elapsed < self.limit, "timed out waiting until {what}");
        match self.pace {
            Pace::Busy => None,
            Pace::Every(pause) => Some(pause),
            Pace::Slowing { first, divisor, max } => Some((first + elapsed / divisor).min(max)),
        }
    }
}

/// Waits in real time until a condition is true. Panics after [`LONG`].
pub async fn until(what: &str, is_true: impl AsyncFnMut() -> bool) {
    Wait::within(LONG).until(what, is_true).await;
}

/// Waits in real time for another process, or for much work. Panics after [`PATIENCE`].
pub async fn patiently(what: &str, is_true: impl AsyncFnMut() -> bool) {
    Wait::patient().until(what, is_true).await;
}

/// Lets simulated time pass until a condition is true. Panics after [`PATIENCE`].
pub async fn eventually(what: &str, is_true: impl AsyncFnMut() -> bool) {
    Wait::simulated().until(what, is_true).await;
}

/// Gives other threads and processes the processor, in a loop that something else ends.
#[expect(clippy::disallowed_methods, reason = "a pause between two checks of a condition")]
pub async fn pause_between_checks() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Polls a future at most this number of times. Returns its output if it is ready.
pub async fn poll_times<T>(future: impl Future<Output = T>, mut times: usize) -> Option<T> {
    let mut future = pin!(future);
    std::future::poll_fn(move |context| {
        if times == 0 {
            return Poll::Ready(None);
        }
        times -= 1;
        match future.as_mut().poll(context) {
            Poll::Ready(answer) => Poll::Ready(Some(answer)),
            Poll::Pending if times == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}
