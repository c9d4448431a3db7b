//! Requests to a coordinator that are repeated until it has a result: with a new producer id if it needs one, and when
//! a transaction for which they wait has ended.
//!
//! No notification is lost: a request registers for an id first, and is repeated after that. If a future is dropped in
//! between, only the steps that were done remain. When a step of a request is durable, no error of a later one says
//! that nothing changed.

use std::sync::Arc;

use levada_coordinator::{
    Now, Producer, Progress, TransactionCoordinator, TransactionError as Rejection, TransactionHandle, TransactionStep,
};
use levada_engine_errors::TransactionError;
use levada_membership::MetadataError;
use levada_model::{ClusterError, ProducerId, TransactionalId};
use levada_partition::FenceError;
use tokio::sync::Notify;

use super::TransactionsCoordinator;
use crate::shards::Watch;

/// The reply of a coordinator to a request.
pub(super) enum Reply<T> {
    Done(T),
    /// The result, which nothing else implies: the caller gets it when all state of the machine is durable.
    DoneWhenDurable(T),
    /// Repeat the request when an earlier transaction of this id has ended.
    Wait(TransactionalId),
    /// Repeat the request when it is complete: its outcome is decided, or another request does the same.
    InProgress(TransactionalId),
}

/// Whether the state of the machine must be durable before the caller gets a result. It always must be if the step
/// stored something, and before an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// No. That a transaction has begun is only in memory anyway.
    NotNeeded,
    /// Required, except after a wait: then the result follows from an outcome and markers that are durable.
    AfterWait,
    Required,
}

/// The result of a step of the machine for a request.
pub(super) type StepReply<T> = TransactionStep<Result<Reply<T>, Rejection>>;

impl TransactionsCoordinator {
    /// Repeats a request until it has a result. Gives it a new producer id if it needs one.
    pub(super) async fn request<T>(
        &self,
        durability: Durability,
        step: impl Fn(&mut TransactionCoordinator, Now, Option<ProducerId>) -> StepReply<T>,
    ) -> Result<T, TransactionError> {
        let mut is_possible = false;
        let result = self.run_steps(durability, step, &mut is_possible).await;
        result.map_err(|error| if is_possible { error.unanswered() } else { error })
    }

    /// Sets `is_possible` as soon as a change of the request may be durable.
    async fn run_steps<T>(
        &self,
        durability: Durability,
        step: impl Fn(&mut TransactionCoordinator, Now, Option<ProducerId>) -> StepReply<T>,
        is_possible: &mut bool,
    ) -> Result<T, TransactionError> {
        let woken = Arc::new(Notify::new());
        let mut watch: Option<Watch<TransactionalId>> = None;
        let mut producer_id = None;
        loop {
            let stepped = self.step_without_waiting(|machine, now, _| step(machine, now, producer_id)).await?;
            let is_early = match durability {
                Durability::NotNeeded => true,
                Durability::AfterWait => watch.is_some(),
                Durability::Required => false,
            };
            if !is_early || stepped.has_entry || !matches!(stepped.result, Ok(Reply::Done(_))) {
                stepped.receipt.durable().await?;
                *is_possible |= stepped.has_entry || matches!(stepped.result, Ok(Reply::InProgress(_)));
            }
            match stepped.result {
                Ok(Reply::Done(result) | Reply::DoneWhenDurable(result)) => return Ok(result),
                Ok(Reply::Wait(_) | Reply::InProgress(_)) if watch.is_some() => woken.notified().await,
                Ok(Reply::Wait(id) | Reply::InProgress(id)) => watch = Some(self.watches().register(&id, &woken)),
                Err(Rejection::NeedsProducerId) => producer_id = Some(self.new_producer_id().await?),
                Err(rejection) => return Err(rejection.into()),
            }
        }
    }

    async fn new_producer_id(&self) -> Result<ProducerId, TransactionError> {
        // An id that is taken and not used has no effect.
        self.context().producer_ids.give_transactional().await.map_err(|error| match error {
            MetadataError::Cluster(error) => ClusterError { possible: false, ..error }.into(),
            error => TransactionError::Fenced(FenceError::new(error)),
        })
    }
}

/// Runs a step, unless a transaction of the producer is still being ended: after a restart, a producer may know an
/// epoch that is not in the log yet.
pub(super) fn unless_waiting<T>(
    machine: &mut TransactionCoordinator,
    producer: Producer,
    step: impl FnOnce(&mut TransactionCoordinator) -> StepReply<T>,
) -> StepReply<T> {
    match machine.awaited(producer.id, producer.epoch) {
        Some(id) => TransactionStep::empty(Ok(Reply::Wait(id.clone()))),
        None => step(machine),
    }
}

/// The reply to a request that may have to wait for an earlier transaction. `done` converts its result.
pub(super) fn progress_reply<P, T>(progress: Progress<P>, done: fn(P) -> T) -> Reply<T> {
    match progress {
        Progress::Done(result) => Reply::Done(done(result)),
        Progress::Wait(id) => Reply::Wait(id),
    }
}

/// The reply to the end of a transaction. The next epoch of the same producer id follows from the outcome and its
/// markers. A new producer id, after the last epoch, is only in the record of the step.
pub(super) fn end_reply(transaction: TransactionHandle, progress: Progress<Producer>) -> Reply<Producer> {
    match progress {
        Progress::Done(next) if next.id == transaction.producer_id => Reply::Done(next),
        Progress::Done(next) => Reply::DoneWhenDurable(next),
        Progress::Wait(id) => Reply::InProgress(id),
    }
}

/// The reply of a coordinator to a transaction of one request. With a key, another request may do the same.
pub(super) fn execute_reply<T>(has_key: bool, progress: Progress<T>) -> Reply<T> {
    match progress {
        Progress::Done(executing) => Reply::Done(executing),
        Progress::Wait(id) if has_key => Reply::InProgress(id),
        Progress::Wait(id) => Reply::Wait(id),
    }
}
