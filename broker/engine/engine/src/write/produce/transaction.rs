//! Records of a transaction: its coordinator learns of each partition before the first record is stored there, and
//! explains why a partition rejected one.
//!
//! Not here: whether the transaction belongs to the client (`calls`) and is open (the coordinator), and sequences (the
//! log).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_coordinator::TransactionHandle;
use levada_engine_errors::{ProduceError, StoreError, TransactionError};
use levada_extension::TopicPartition;
use levada_log::AppendError;
use levada_model::PartitionIndex;
use levada_partition::PartitionError;
use levada_running_coordinators::Transactions;
use levada_topic_catalog::Topic;

use super::types::Acks;

/// The partitions of a request that were added to its transaction.
pub(crate) struct TransactionParts {
    transactions: Arc<Transactions>,
    transaction: TransactionHandle,
    partitions: Vec<TopicPartition>,
}

/// Explains errors of appends by the state of the transaction, if there is one.
pub(crate) struct TransactionErrors {
    parts: Option<TransactionParts>,
    /// Why the transaction accepts no more records, after its coordinator was asked.
    ended: Option<Arc<StoreError>>,
}

/// Adds partitions to the transaction. From then on they get the marker of its end, even if no record is stored.
pub(crate) async fn add_partitions(
    transactions: &Arc<Transactions>,
    topic: &Topic,
    transaction: TransactionHandle,
    partitions: BTreeSet<PartitionIndex>,
) -> Result<TransactionParts, ProduceError> {
    let partitions = partitions.into_iter().map(|partition| TopicPartition { topic: topic.id(), partition }).collect();
    let parts = TransactionParts { transactions: transactions.clone(), transaction, partitions };
    parts.add().await.map_err(|error| ProduceError::Transaction(Box::new(error)))?;
    Ok(parts)
}

/// Checks whether the transaction is open. It may end before the records are stored.
pub(super) async fn check_open(
    transactions: &Transactions,
    transaction: TransactionHandle,
) -> Result<(), ProduceError> {
    let checked = transactions.add_partitions(transaction, &[]).await;
    checked.map_err(|error| ProduceError::Transaction(Box::new(error)))
}

pub(super) fn check_acks(acks: Acks) -> Result<(), ProduceError> {
    if acks == Acks::None { Err(ProduceError::TransactionAcks) } else { Ok(()) }
}

/// Records of a transaction always wait for the in-sync replicas. Else a failover could lose them, and the rest would
/// commit.
pub(super) fn acks_for(requested: Acks, is_transactional: bool) -> Acks {
    if is_transactional { Acks::All } else { requested }
}

impl TransactionParts {
    async fn add(&self) -> Result<(), TransactionError> {
        self.transactions.add_partitions(self.transaction, &self.partitions).await
    }
}

impl TransactionErrors {
    pub(crate) fn new(parts: Option<TransactionParts>) -> Self {
        Self { parts, ended: None }
    }

    /// The error to return for an error of an append. If a partition has fenced the producer, the transaction has
    /// ended, and its coordinator knows how.
    pub(crate) async fn explain(&mut self, error: Arc<StoreError>) -> Arc<StoreError> {
        if !matches!(*error, StoreError::Partition(PartitionError::Rejected(AppendError::ProducerFenced { .. }))) {
            return error;
        }
        if let Some(parts) = self.parts.take()
            && let Err(ended) = parts.add().await
        {
            self.ended = Some(Arc::new(StoreError::Transaction(Box::new(ended))));
        }
        self.ended.clone().unwrap_or(error)
    }
}
