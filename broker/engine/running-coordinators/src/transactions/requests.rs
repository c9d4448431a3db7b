//! Requests to a coordinator that are repeated until it has a result: with a new producer id if it needs one, and when
//! a transaction for which they wait has ended.
//!
//! No notification is lost: a request registers for an id first, and is repeated after that. If a future is dropped in
//! between, only the steps that were done remain. When a step of a request is durable, no error of a later one says
//! that nothing changed.

use std::sync::Arc;

use levada_coordinator::{
    BeginError, EndError, ExecuteError, InitError, Now, Producer, Progress, TransactionCoordinator, TransactionHandle,
    TransactionStep,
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
    /// Repeat the request with a new producer id.
    NeedsProducerId,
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
pub(super) type StepReply<T> = TransactionStep<Result<Reply<T>, TransactionError>>;

/// A request to a coordinator.
struct CoordinatorRequest<'a> {
    coordinator: &'a TransactionsCoordinator,
    durability: Durability,
    woken: Arc<Notify>,
    watch: Option<Watch<TransactionalId>>,
    /// Whether a change of it may be durable.
    is_possible: bool,
}

impl TransactionsCoordinator {
    /// Repeats a request until it has a result. Gives it a new producer id if it needs one.
    pub(super) async fn request<T>(
        &self,
        durability: Durability,
        step: impl Fn(&mut TransactionCoordinator, Now, Option<ProducerId>) -> StepReply<T>,
    ) -> Result<T, TransactionError> {
        let mut request = CoordinatorRequest::new(self, durability);
        let mut producer_id = None;
        loop {
            match request.run(|machine, now| step(machine, now, producer_id)).await? {
                Some(result) => return Ok(result),
                None => producer_id = Some(self.new_producer_id().await.map_err(|error| request.final_error(error))?),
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

impl<'a> CoordinatorRequest<'a> {
    fn new(coordinator: &'a TransactionsCoordinator, durability: Durability) -> Self {
        Self { coordinator, durability, woken: Arc::default(), watch: None, is_possible: false }
    }

    /// Repeats the request until it has a result, or (none) needs a producer id.
    async fn run<T>(
        &mut self,
        step: impl Fn(&mut TransactionCoordinator, Now) -> StepReply<T>,
    ) -> Result<Option<T>, TransactionError> {
        self.run_steps(step).await.map_err(|error| self.final_error(error))
    }

    /// The error to return after all steps of the request.
    fn final_error(&self, error: TransactionError) -> TransactionError {
        if self.is_possible { error.unanswered() } else { error }
    }

    async fn run_steps<T>(
        &mut self,
        step: impl Fn(&mut TransactionCoordinator, Now) -> StepReply<T>,
    ) -> Result<Option<T>, TransactionError> {
        loop {
            let stepped = self.coordinator.step_without_waiting(|machine, now, _| step(machine, now)).await?;
            let is_early = match self.durability {
                Durability::NotNeeded => true,
                Durability::AfterWait => self.watch.is_some(),
                Durability::Required => false,
            };
            if !is_early || stepped.has_entry || !matches!(stepped.result, Ok(Reply::Done(_))) {
                stepped.receipt.durable().await?;
                self.is_possible |= stepped.has_entry || matches!(stepped.result, Ok(Reply::InProgress(_)));
            }
            match stepped.result? {
                Reply::Done(result) | Reply::DoneWhenDurable(result) => return Ok(Some(result)),
                Reply::NeedsProducerId => return Ok(None),
                Reply::Wait(_) | Reply::InProgress(_) if self.watch.is_some() => self.woken.notified().await,
                Reply::Wait(id) | Reply::InProgress(id) => {
                    self.watch = Some(self.coordinator.watches().register(&id, &self.woken));
                }
            }
        }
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

/// The reply to the start of a producer.
pub(super) fn init_reply<P, T>(
    result: Result<Progress<P>, InitError>,
    done: fn(P) -> T,
) -> Result<Reply<T>, TransactionError> {
    match result {
        Ok(Progress::Done(producer)) => Ok(Reply::Done(done(producer))),
        Ok(Progress::Wait(id)) => Ok(Reply::Wait(id)),
        Err(InitError::NeedsProducerId) => Ok(Reply::NeedsProducerId),
        Err(InitError::InvalidTimeout { min, max }) => Err(TransactionError::InvalidTimeout { min, max }),
        Err(InitError::ProducerFenced) => Err(TransactionError::ProducerFenced),
        Err(InitError::ReservedId) => Err(TransactionError::ReservedId),
        Err(InitError::TooManyIds { limit }) => Err(TransactionError::TooManyIds { limit }),
    }
}

/// The reply to the begin of a transaction.
pub(super) fn begin_reply<T>(producer: Producer, result: Result<T, BeginError>) -> Result<Reply<T>, TransactionError> {
    match result {
        Ok(begun) => Ok(Reply::Done(begun)),
        Err(BeginError::NeedsProducerId) => Ok(Reply::NeedsProducerId),
        Err(BeginError::UnknownProducer) => Err(TransactionError::UnknownProducer(producer.id, producer.epoch)),
        Err(BeginError::ProducerFenced) => Err(TransactionError::ProducerFenced),
        Err(BeginError::ConcurrentTransactions) => Err(TransactionError::ConcurrentTransactions),
    }
}

/// The reply to the end of a transaction. The next epoch of the same producer id follows from the outcome and its
/// markers. A new producer id, after the last epoch, is only in the record of the step.
pub(super) fn end_reply(
    transaction: TransactionHandle,
    result: Result<Progress<Producer>, EndError>,
) -> Result<Reply<Producer>, TransactionError> {
    match result {
        Ok(Progress::Done(next)) if next.id == transaction.producer_id => Ok(Reply::Done(next)),
        Ok(Progress::Done(next)) => Ok(Reply::DoneWhenDurable(next)),
        Ok(Progress::Wait(id)) => Ok(Reply::InProgress(id)),
        Err(EndError::Transaction(error)) => Err(error.into()),
        Err(EndError::AnswerTooLarge { limit }) => Err(TransactionError::AnswerTooLarge { limit }),
    }
}

/// The reply of a coordinator to a transaction of one request. With a key, another request may do the same.
pub(super) fn execute_reply<T>(
    has_key: bool,
    result: Result<Progress<T>, ExecuteError>,
) -> Result<Reply<T>, TransactionError> {
    match result {
        Ok(Progress::Done(executing)) => Ok(Reply::Done(executing)),
        Ok(Progress::Wait(id)) if has_key => Ok(Reply::InProgress(id)),
        Ok(Progress::Wait(id)) => Ok(Reply::Wait(id)),
        Err(ExecuteError::NeedsProducerId) => Ok(Reply::NeedsProducerId),
        Err(ExecuteError::KeyReused) => Err(TransactionError::KeyReused),
        Err(ExecuteError::TooManyIds { limit }) => Err(TransactionError::TooManyIds { limit }),
    }
}
