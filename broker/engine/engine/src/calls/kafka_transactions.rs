//! Transactions: the calls of Kafka clients, which name a transactional id and a pair of producer id and epoch.

use levada_coordinator::{
    KafkaCaller, KafkaCommit, KafkaTransaction, Producer, TransactionOutcome, TransactionUse, TransactionalIdView,
};
use levada_engine_errors::{FetchError, TransactionError};
use levada_extension::TopicPartition;
use levada_log::ProducerState;
use levada_model::{GroupName, Operation, PartitionIndex, Principal, Resource, TopicName, TransactionalId, ordered};
use levada_running_coordinators::KafkaGroupError;
use levada_threads::boxed;

use crate::engine::Engine;

impl Engine {
    /// Works like [`init_transactional_producer`](Self::init_transactional_producer). With `old`, a running producer
    /// wants a new epoch (KIP-360): it fences no newer producer, and a retry returns the same result.
    #[boxed]
    pub async fn init_kafka_producer(
        &self,
        who: &Principal,
        id: &TransactionalId,
        timeout_ms: u64,
        old: Option<Producer>,
    ) -> Result<Producer, TransactionError> {
        self.authorize(who, Operation::Write, Resource::TransactionalId(id))?;
        self.parts.transactions.check_producer(id, timeout_ms)?;
        self.parts.transactions.start_kafka_producer(id, timeout_ms, old).await
    }

    /// Adds partitions from [`find_partition`](Self::find_partition) to a transaction, which may begin with this.
    #[boxed]
    pub async fn add_kafka_partitions(
        &self,
        who: &Principal,
        transaction: &KafkaTransaction,
        pair: Producer,
        partitions: &[TopicPartition],
    ) -> Result<(), TransactionError> {
        self.authorize(who, Operation::Write, Resource::TransactionalId(&transaction.id))?;
        self.authorize_topic_ids(who, Operation::Write, &mut partitions.iter().map(|at| at.topic))?;
        let handle = self.parts.transactions.resolve(transaction, pair, TransactionUse::Extend).await?;
        self.parts.transactions.add_partitions(handle, partitions).await
    }

    /// Adds a group to a transaction, which may begin with this.
    #[boxed]
    pub async fn add_kafka_group(
        &self,
        who: &Principal,
        transaction: &KafkaTransaction,
        pair: Producer,
        group: &GroupName,
    ) -> Result<(), TransactionError> {
        self.authorize(who, Operation::Write, Resource::TransactionalId(&transaction.id))?;
        self.authorize_kafka_member(who, group, None).await?;
        let handle = self.parts.transactions.resolve(transaction, pair, TransactionUse::Extend).await?;
        self.parts.transactions.add_kafka_group(handle, group).await
    }

    /// Adds offsets to a transaction, all or none. An older client must have added the group before.
    #[boxed]
    pub async fn add_kafka_offsets(
        &self,
        who: &Principal,
        transaction: &KafkaTransaction,
        pair: Producer,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<(), KafkaGroupError> {
        self.authorize(who, Operation::Write, Resource::TransactionalId(&transaction.id))
            .map_err(TransactionError::from)?;
        self.authorize_kafka_member(who, group, caller).await?;
        self.authorize_topic_ids(who, Operation::Read, &mut commits.iter().map(|commit| commit.partition.topic))
            .map_err(KafkaGroupError::TopicDenied)?;
        let handle =
            self.parts.transactions.resolve(transaction, pair, TransactionUse::CommitOffsets(group.clone())).await?;
        self.parts.transactions.add_kafka_offsets(handle, group, caller, commits).await
    }

    /// Works like [`end_transaction`](Self::end_transaction). An older client ignores the result, and keeps its pair.
    #[boxed]
    pub async fn end_kafka_transaction(
        &self,
        who: &Principal,
        transaction: &KafkaTransaction,
        pair: Producer,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        self.authorize(who, Operation::Write, Resource::TransactionalId(&transaction.id))?;
        self.parts.transactions.end_kafka(transaction, pair, outcome).await
    }

    /// A transactional id with its transaction; none if the id does not exist.
    #[boxed]
    pub async fn describe_transactional_id(
        &self,
        who: &Principal,
        id: &TransactionalId,
    ) -> Result<Option<TransactionalIdView>, TransactionError> {
        self.authorize(who, Operation::Describe, Resource::TransactionalId(id))?;
        let Some(coordinator) = self.parts.transactions.shards().route(id.as_str()).await? else { return Ok(None) };
        let mut found = coordinator.describe_id(id.clone()).await?;
        found.iter_mut().flat_map(|id| &mut id.open).for_each(|open| self.hide_participants(who, open));
        Ok(found)
    }

    /// The transactional ids that `who` may see, in order, without their partitions. With `open_ms`, only those whose
    /// transaction is older.
    #[boxed]
    pub async fn list_transactional_ids(
        &self,
        who: &Principal,
        open_ms: Option<u64>,
    ) -> Result<Vec<TransactionalIdView>, TransactionError> {
        self.check_login(who)?;
        let mut ids = self.parts.transactions.shards().list_ids().await?.concat().await?;
        ids.retain(|found| self.sees_transactional_id(who, &found.id));
        ids.iter_mut().flat_map(|id| &mut id.open).for_each(|open| self.hide_participants(who, open));
        if let Some(open_ms) = open_ms {
            let before = self.parts.context.directory.now().0.saturating_sub_unsigned(open_ms);
            ids.retain(|id| id.open.as_ref().is_some_and(|open| open.started_at.0 < before));
        }
        ordered::sort_by(&mut ids, |a, b| a.id.cmp(&b.id));
        Ok(ids)
    }

    /// The producers that a partition remembers, by id; none if the topic has no such partition.
    #[boxed]
    pub async fn describe_producers(
        &self,
        who: &Principal,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Result<Option<Vec<ProducerState>>, FetchError> {
        self.authorize(who, Operation::Read, Resource::Topic(topic))?;
        let partition = self.parts.context.topic_to_read(topic).await?.state().partition(partition).cloned();
        let Some(partition) = partition else { return Ok(None) };
        partition.producer_states().await.map(Some).map_err(|error| error.in_partition(partition.index()))
    }
}
