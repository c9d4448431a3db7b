//! Repeats a request until it succeeds, fails for good, or its time is over.

use std::time::Duration;

use tokio::time::Instant;

use crate::ClientError;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The pauses between the attempts of one request: 50 ms, doubled each time up to 3 s.
#[derive(Debug)]
pub struct Backoff(levada_model::Backoff);

impl Default for Backoff {
    fn default() -> Self {
        Self(levada_model::Backoff::new(FIRST_PAUSE, PAUSE_MAX))
    }
}

impl Backoff {
    /// The pause before the next attempt. It is never shorter than the server's `Retry-After`.
    pub fn next_pause(&mut self, retry_after: Option<Duration>) -> Duration {
        self.0.next_wait().max(retry_after.unwrap_or_default())
    }
}

/// Repeats `request` while its error is retryable, for at most `retry_for`. The request must be safe to repeat.
pub(crate) async fn retry<T, F>(retry_for: Duration, request: impl Fn() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let deadline = Instant::now() + retry_for;
    let mut backoff = Backoff::default();
    loop {
        let result = request().await;
        let Err(error) = &result else { return result };
        let pause = backoff.next_pause(error.retry_after());
        if !error.is_retryable() || Instant::now() + pause > deadline {
            return result;
        }
        tokio::time::sleep_until(Instant::now() + pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::{Backoff, FIRST_PAUSE, PAUSE_MAX};
    use std::time::Duration;

    #[test]
    fn pauses_double_up_to_their_limit_and_respect_retry_after() {
        let mut backoff = Backoff::default();
        assert_eq!(backoff.next_pause(None), FIRST_PAUSE);
        assert_eq!(backoff.next_pause(None), FIRST_PAUSE * 2);
        let last = (0..20).map(|_| backoff.next_pause(None)).last();
        assert_eq!(last, Some(PAUSE_MAX));
        assert_eq!(backoff.next_pause(Some(Duration::from_secs(9))), Duration::from_secs(9));
    }
}
