//! Whether the sender of a verified delivery still waits, and what happens when it hangs up.
//!
//! Services wait for a fixed time, and some never retry. So a delivery with an id continues without its sender. One
//! without an id ends there, because a retry would store it twice.

use std::pin::pin;

use levada_api::{Effect, ErrorCode, Problem};
use levada_model::limits::INCOMING_BYTES_FREE;
use levada_model::{ByteBudget, HeldBytes};
use tokio::sync::oneshot;

/// What a delivery without its sender counts in the memory for requests, beside its body. Smaller amounts always pass
/// there, since connections bound their number.
const ABANDONED_BYTES: usize = INCOMING_BYTES_FREE + 1;

/// The connection of a sender, as the task of its delivery sees it.
pub(super) struct Sender {
    /// Closed when the sender hangs up.
    connection: oneshot::Sender<()>,
    /// Set while the delivery continues without its sender.
    abandoned: Option<HeldBytes>,
}

impl Sender {
    /// The sender waits until the second value is dropped.
    pub(super) fn new() -> (Self, oneshot::Receiver<()>) {
        let (connection, waiting) = oneshot::channel();
        (Self { connection, abandoned: None }, waiting)
    }

    pub(super) fn has_hung_up(&self) -> bool {
        self.connection.is_closed()
    }

    /// Does the work also if the sender hangs up, unless `memory` is full then.
    pub(super) async fn finish_work<T>(
        &mut self,
        memory: &ByteBudget,
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let mut work = pin!(work);
        tokio::select! {
            biased;
            result = &mut work => return result,
            () = self.connection.closed() => {}
        }
        if !self.abandoned.get_or_insert_with(|| memory.join()).set(ABANDONED_BYTES) {
            return Err(cancelled(ErrorCode::Overloaded, "the memory for requests is full"));
        }
        work.await
    }

    /// Does the work of a delivery without an id, until the sender hangs up.
    pub(super) async fn work_until_hang_up<T>(
        &mut self,
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        tokio::select! {
            biased;
            result = work => result,
            () = self.connection.closed() => Err(cancelled(ErrorCode::RequestTimeout, "it has no id")),
        }
    }
}

fn cancelled(code: ErrorCode, cause: &str) -> Problem {
    let detail = format!("the sender has hung up, and the delivery was cancelled because {cause}; it may be lost");
    Problem::new(code, detail).effect(Effect::Possible)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn deliveries_without_their_senders_are_bounded_by_the_memory() {
        let memory = ByteBudget::new(3 * ABANDONED_BYTES, INCOMING_BYTES_FREE);
        let mut senders: Vec<Sender> = (0..4).map(|_| Sender::new().0).collect();
        let ends = senders.iter_mut().map(|sender| sender.finish_work::<()>(&memory, pending()).now_or_never());
        let codes: Vec<_> = ends.map(|end| Some(end?.err()?.code)).collect();
        assert_eq!(codes, [None, None, None, Some(ErrorCode::Overloaded)]);
        drop(senders);
        assert_eq!(memory.used_bytes(), 0);
    }
}
