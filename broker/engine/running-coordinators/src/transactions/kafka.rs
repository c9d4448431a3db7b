//! The transactions of Kafka clients. Each request is first resolved to a transaction, and then continues as any other.
//!
//! Between the two steps the transaction may end. Then the second step fails, because a handle never names a later
//! transaction.

use levada_coordinator::{
    KafkaCaller, KafkaCommit, KafkaTransaction, Producer, TransactionHandle, TransactionOutcome, TransactionUse,
};
use levada_engine_errors::TransactionError;
use levada_extension::TopicPartition;
use levada_log::{BatchBuf, SequenceCheck};
use levada_model::{GroupName, ProducerEpoch, TransactionalId};
use levada_threads::boxed;

use super::{TransactionRoute, Transactions, producer_of};
use crate::groups::KafkaGroupError;

impl Transactions {
    /// Works like [`start_producer`](Self::start_producer). `old` is the pair of a producer that wants a new epoch.
    #[boxed]
    pub async fn start_kafka_producer(
        &self,
        id: &TransactionalId,
        timeout_ms: u64,
        old: Option<Producer>,
    ) -> Result<Producer, TransactionError> {
        let coordinator = self.shards.ensure_route(id.as_str()).await?;
        coordinator.call_in_order(|last| coordinator.start_kafka_producer(id.clone(), timeout_ms, old, last)).await
    }

    /// Prepares a transactional batch for its partition: the transaction has the partition durably, and the batch has
    /// the transaction's producer id and epoch. Returns how the log checks its sequence.
    #[boxed]
    pub async fn admit_batch(
        &self,
        transaction: &KafkaTransaction,
        partition: TopicPartition,
        batch: &mut BatchBuf,
    ) -> Result<SequenceCheck, TransactionError> {
        let id = batch.header().producer_id.ok_or(TransactionError::NotFound)?;
        let pair = Producer { id, epoch: batch.header().producer_epoch };
        let handle = self.resolve(transaction, pair, TransactionUse::Produce(partition)).await?;
        self.add_partitions(handle, &[partition]).await?;
        if !transaction.is_older {
            return Ok(SequenceCheck::Producer);
        }
        batch.set_producer(handle.producer_id, handle.producer_epoch);
        // A later producer id has only epochs of this client.
        Ok(SequenceCheck::Continued { since: if handle.producer_id == id { pair.epoch } else { ProducerEpoch(0) } })
    }

    /// Adds a group to the transaction, durably.
    #[boxed]
    pub async fn add_kafka_group(&self, handle: TransactionHandle, group: &GroupName) -> Result<(), TransactionError> {
        // Without the topic of the groups, the marker would not be stored.
        self.groups.shards().ensure_topic().await?;
        self.add_group(handle, group).await
    }

    /// Adds the offsets of a Kafka client to its transaction. They count when the transaction commits.
    #[boxed]
    pub async fn add_kafka_offsets(
        &self,
        handle: TransactionHandle,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<(), KafkaGroupError> {
        self.add_kafka_group(handle, group).await?;
        let added = self.groups.add_kafka_pending(group, caller, producer_of(handle), commits).await?;
        Ok(self.explain_pending(handle, group, added).await?)
    }

    /// Commits or aborts the transaction of a Kafka client. Returns the producer for its next transaction.
    #[boxed]
    pub async fn end_kafka(
        &self,
        transaction: &KafkaTransaction,
        pair: Producer,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        self.coordinator_of_id(&transaction.id, pair).await?.end_kafka(transaction.clone(), pair, outcome).await
    }

    /// The transaction to which a request with this pair belongs.
    #[boxed]
    pub async fn resolve(
        &self,
        transaction: &KafkaTransaction,
        pair: Producer,
        purpose: TransactionUse,
    ) -> Result<TransactionHandle, TransactionError> {
        self.coordinator_of_id(&transaction.id, pair).await?.resolve(transaction.clone(), pair, purpose).await
    }

    async fn coordinator_of_id(
        &self,
        id: &TransactionalId,
        pair: Producer,
    ) -> Result<TransactionRoute, TransactionError> {
        if self.context.is_closing() {
            return Err(TransactionError::Closing);
        }
        self.shards.route(id.as_str()).await?.ok_or(TransactionError::UnknownProducer(pair.id, pair.epoch))
    }
}
