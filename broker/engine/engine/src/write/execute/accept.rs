//! The records of a queue that a transaction of one request accepts. They cannot change until its marker, which the
//! queue's coordinator gets as that of any group.

use levada_coordinator::{QueueRefusal, TransactionHandle};
use levada_engine_errors::TransactionError;
use levada_model::{GroupName, Principal, QueueReceipt};
use levada_running_coordinators::{GroupKind, Route, pending_error, producer_of, queue_result};

use super::Executor;

/// Received records that are accepted if a transaction commits.
#[derive(Clone, Debug)]
pub struct TransactionAccept {
    pub queue: GroupName,
    /// The receipts to accept. A receipt that is rejected, or whose record is finished, aborts the transaction.
    pub receipts: Vec<QueueReceipt>,
}

/// An accept that was checked, except whether its receipts are still valid.
pub(super) struct PendingAccept {
    coordinator: Route<GroupKind>,
    accept: TransactionAccept,
}

impl Executor {
    /// Checks the permissions of a worker, and the form of the receipts. Changes nothing.
    pub(super) async fn check_accept(
        &self,
        who: &Principal,
        accept: TransactionAccept,
    ) -> Result<PendingAccept, TransactionError> {
        let known_topic = self.queues.check_receipts(who, &accept.queue, &accept.receipts).await?;
        let coordinator = self.queues.route(&accept.queue).await?;
        if known_topic.is_none() {
            // A missing queue is found before any record is stored.
            queue_result(&accept.queue, coordinator.queue_topic(accept.queue.clone()).await)?;
        }
        Ok(PendingAccept { coordinator, accept })
    }

    pub(super) async fn add_accept(
        &self,
        transaction: TransactionHandle,
        pending: PendingAccept,
    ) -> Result<(), TransactionError> {
        let PendingAccept { coordinator, accept: TransactionAccept { queue, receipts } } = pending;
        // First, so that the queue gets the marker whatever happens afterwards.
        self.transactions.add_group(transaction, &queue).await?;
        match coordinator.accept_pending(queue.clone(), producer_of(transaction), receipts).await {
            Ok(Err(QueueRefusal::Transaction(error))) => {
                self.transactions.explain_pending(transaction, &queue, Err(pending_error(error, &[]))).await
            }
            reply => Ok(queue_result(&queue, reply)?),
        }
    }
}
