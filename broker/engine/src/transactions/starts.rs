//! The start of a producer, which fences all earlier producers with its transactional id.
//!
//! A node may pass a start on and die. That call can run after the client's retry at another node, and would fence the
//! client. So a start names the one before it, and runs only if that is still the last. Only a live caller tries again.

use levada_coordinator::{InitError, Now, Producer, Progress, TransactionCoordinator, TransactionStep};
use levada_model::{ProducerId, TransactionalId};
use serde::{Deserialize, Serialize};

use super::TransactionsCoordinator;
use super::requests::{Durability, Reply, init_reply};
use crate::error::TransactionError;

/// What a coordinator did with a start.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum StartReply {
    Started(Producer),
    /// No producer started, because the call did not name this as the last start.
    LastStart(Option<Producer>),
}

impl TransactionsCoordinator {
    /// Runs `init` only while `last` is the last start of the id, also after each wait.
    pub(super) async fn start_after(
        &self,
        id: &TransactionalId,
        last: Option<Producer>,
        init: impl Fn(
            &mut TransactionCoordinator,
            Now,
            Option<ProducerId>,
        ) -> TransactionStep<Result<Progress<Producer>, InitError>>,
    ) -> Result<StartReply, TransactionError> {
        self.request(Durability::Required, |machine, now, spare| match machine.last_start(id) {
            other if other != last => TransactionStep::empty(Ok(Reply::Done(StartReply::LastStart(other)))),
            _ => init(machine, now, spare).map(|result| init_reply(result, StartReply::Started)),
        })
        .await
    }
}

/// Calls `start` with the last start that the coordinator has reported, until a producer has started.
pub(super) async fn repeat_start<F>(start: impl Fn(Option<Producer>) -> F) -> Result<Producer, TransactionError>
where
    F: Future<Output = Result<StartReply, TransactionError>>,
{
    let (mut last, mut is_possible) = (None, false);
    loop {
        match start(last).await {
            Ok(StartReply::Started(producer)) => return Ok(producer),
            Ok(StartReply::LastStart(other)) => {
                // A new coordinator knows no start, and this call may have run at the one before.
                is_possible |= last.is_some();
                last = other;
            }
            Err(error) => return Err(if is_possible { error.unanswered() } else { error }),
        }
    }
}
