//! Unfinished input of clients: bodies of requests, long lines of streams, messages of WebSockets. All of it shares one
//! memory budget, and each has to arrive fast enough, since it stays in memory until it has ended.
//!
//! Not here: the largest body or message, which its reader limits.

use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use levada_model::limits::{INCOMING_BYTES_A_SECOND_MIN, INCOMING_BYTES_FREE};
use levada_model::{ByteBudget, Clock, HeldBytes, SystemClock, Tick};
use tokio::time::{Instant, timeout};

/// Bytes of a WebSocket frame around the payload of a client's ping or pong: two, and the mask.
const CONTROL_HEAD_BYTES: usize = 6;

/// The current time, on a clock that stops while the whole process is stopped, so that data which arrived then is read
/// before a client is late.
pub(crate) fn running_now() -> Instant {
    static ORIGIN: LazyLock<(Instant, Tick)> = LazyLock::new(|| (Instant::now(), SystemClock.tick()));
    let (at, Tick(tick)) = *ORIGIN;
    at + Duration::from_millis(SystemClock.tick().0 - tick)
}

/// Waits so long for a future, without the time in which the whole process is stopped; none if that time is over.
pub(crate) async fn within_running_time<F: Future>(wait: Duration, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let began = running_now();
    let mut left = wait;
    loop {
        if let Ok(output) = timeout(left, future.as_mut()).await {
            return Some(output);
        }
        left = wait.saturating_sub(running_now() - began);
        if left.is_zero() {
            return None;
        }
    }
}

/// The memory and the time of one unfinished body, line or message.
#[derive(Debug)]
pub(crate) struct InputMemory {
    held: HeldBytes,
    /// When its first byte was read, or its time was restarted.
    since: Option<Instant>,
}

impl InputMemory {
    /// Nothing yet; `all` is the budget.
    pub(crate) fn new(all: &ByteBudget) -> Self {
        Self { held: all.join(), since: None }
    }

    /// Counts what was read; returns whether it may stay.
    pub(crate) fn add(&mut self, bytes: usize, now: Instant) -> bool {
        self.set(self.held.bytes() + bytes, now)
    }

    /// Sets the number of its bytes; returns whether they may stay.
    pub(crate) fn set(&mut self, bytes: usize, now: Instant) -> bool {
        self.since = if bytes == 0 { None } else { self.since.or(Some(now)) };
        self.held.set(bytes)
    }

    /// Removes a ping or pong with this payload from what was read.
    pub(crate) fn remove_control_frame(&mut self, payload_bytes: usize) {
        let control_bytes = self.held.bytes().min(payload_bytes + CONTROL_HEAD_BYTES);
        self.held.give_back(control_bytes);
        if self.held.bytes() == 0 {
            self.since = None;
        }
    }

    /// Releases all of it: the input has ended.
    pub(crate) fn end(&mut self) {
        self.held.give_back(self.held.bytes());
        self.since = None;
    }

    /// Restarts its time after the broker did not read: the client is not the reason for that delay.
    pub(crate) fn restart_time(&mut self, now: Instant) {
        self.since = self.since.map(|_| now);
    }

    /// How long it has taken so far.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now - since)
    }

    /// How long it may take until the next bytes come: `patience`, and the time for the bytes so far at the lowest
    /// speed.
    pub(crate) fn time_max(&self, patience: Duration) -> Duration {
        let bytes = u64::try_from(self.held.bytes()).unwrap_or(u64::MAX);
        patience.saturating_add(Duration::from_millis(bytes.saturating_mul(1000) / INCOMING_BYTES_A_SECOND_MIN))
    }

    /// Whether it is larger than what each client may always have.
    pub(crate) fn is_large(&self) -> bool {
        self.held.bytes() > INCOMING_BYTES_FREE
    }

    /// Returns the input's share of the budget. Keep it as long as the bytes are used.
    pub(crate) fn into_held(self) -> HeldBytes {
        self.held
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_in_which_the_process_is_stopped_does_not_count() {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = pin!(within_running_time(Duration::from_secs(60), receiver));
        assert!(waiting.as_mut().now_or_never().is_none());
        // Only the runtime's clock moves on, as it does during a stop.
        advance(Duration::from_secs(61)).await;
        assert!(waiting.as_mut().now_or_never().is_none(), "it has the time that was left");
        sender.send(()).expect("it waits");
        assert_eq!(waiting.await, Some(Ok(())));
    }

    #[test]
    fn its_age_counts_from_its_first_byte_while_it_is_read() {
        let mut message = InputMemory::new(&ByteBudget::new(100, 100));
        let start = Instant::now();
        let second = Duration::from_secs(1);
        assert_eq!(message.age(start + second), Duration::ZERO, "nothing was read");
        assert!(message.add(10, start) && message.add(10, start + second));
        assert_eq!(message.age(start + 2 * second), 2 * second);
        message.restart_time(start + 3 * second);
        assert_eq!(message.age(start + 4 * second), second);
        message.end();
        assert_eq!(message.age(start + 9 * second), Duration::ZERO);
        // A client that only sends pings has no unfinished message.
        assert!(message.add(4 + CONTROL_HEAD_BYTES, start));
        message.remove_control_frame(4);
        assert_eq!(message.age(start + 9 * second), Duration::ZERO);
    }

    #[test]
    fn its_time_grows_with_its_bytes() {
        let mut body = InputMemory::new(&ByteBudget::new(1 << 30, 0));
        let patience = Duration::from_secs(30);
        assert!(body.add(1, Instant::now()));
        assert_eq!(body.time_max(patience), patience);
        let ten_seconds = usize::try_from(10 * INCOMING_BYTES_A_SECOND_MIN).expect("it is small");
        assert!(body.set(ten_seconds, Instant::now()));
        assert_eq!(body.time_max(patience), Duration::from_secs(40));
    }
}
