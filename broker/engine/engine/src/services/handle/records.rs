//! How a service reads and produces records, with and without a transaction.

use std::sync::{Arc, Weak};

use levada_access::{Owner, Quota, QuotaExceeded};
use levada_coordinator::{Committed, Producer, TransactionHandle};
use levada_engine_errors::{FetchError, ProduceError, StoreError, TransactionError};
use levada_extension::TopicPartition;
use levada_metadata::{Command, StartPosition};
use levada_model::{
    ClusterError, GroupName, Offset, Operation, PartitionIndex, Principal, ProcessorName, Resource, TopicId, TopicName,
};
use levada_node_context::ExpectedCommit;
use levada_partition::{Isolation, PartitionKey};
use levada_reads::{FetchRequest, Fetched, PartitionReader, fetch};
use levada_running_coordinators::Transactions;
use levada_schema_registry::Schemas;
use levada_threads::boxed;
use levada_topic_catalog::{KeyLock, PartitionHandle, Topic};

use super::EngineHandle;
use crate::background::compaction::may_be_compacted;
use crate::write::execute::{ExecuteRecord, ExecuteRequest};
use crate::write::produce::{
    Accepted, ProduceRecord, ProduceRequest, Produced, TableKeys, find_replay, has_lasting_key,
};

/// Reading.
impl EngineHandle {
    /// Whether any live replica of a topic may lack records because of compaction.
    #[boxed]
    pub async fn may_be_compacted(&self, topic: &Topic) -> Result<bool, ClusterError> {
        may_be_compacted(&self.context, topic).await
    }

    /// The `retention.ms` that this node gives to new topics, if it is not the built-in default.
    pub fn default_retention_ms(&self) -> Option<i64> {
        self.context.default_retention_ms
    }

    /// Whether all nodes reach the object store.
    pub fn has_shared_store(&self) -> bool {
        self.context.has_shared_store()
    }

    /// The topic of this name, if it is open on this node.
    pub fn topic(&self, name: &TopicName) -> Option<Arc<Topic>> {
        self.context.catalog.get(name)
    }

    /// The compiled schemas, with which records are decoded.
    pub fn schemas(&self) -> &Arc<Schemas> {
        &self.context.schemas
    }

    /// The topic with this id, if it is open on this node.
    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.context.catalog.topics().by_id(id).cloned()
    }

    /// Works like [`topic_by_id`](Self::topic_by_id), but first follows the image if the topic is not open.
    #[boxed]
    pub async fn open_topic(&self, id: TopicId) -> Option<Arc<Topic>> {
        if self.topic_by_id(id).is_none() {
            self.topics.follow_image().await;
        }
        self.topic_by_id(id)
    }

    /// The topic, if `who` may read it; also if another node has just created it.
    #[boxed]
    pub async fn readable_topic(&self, who: &Principal, name: &TopicName) -> Result<Arc<Topic>, FetchError> {
        self.context.authorize(who, Operation::Read, Resource::Topic(name))?;
        self.context.topic_to_read(name).await
    }

    /// The offset of a start position, between the log start and the high watermark. A search is work of `who`.
    #[boxed]
    pub async fn resolve_position(
        &self,
        who: &Principal,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        start: StartPosition,
    ) -> Result<Offset, FetchError> {
        if let StartPosition::Offset(offset) = start {
            self.context.learn_offset(partition, offset).await?;
        }
        let offset = self.reader(topic, partition).resolve(who, start).await?;
        Ok(offset.min(partition.high_watermark()).max(partition.log_start()))
    }

    /// Reads committed records up to the marks that this node knows. Does not wait for records.
    #[boxed]
    pub async fn read(
        &self,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        from: Offset,
        max_records: usize,
        max_bytes: usize,
    ) -> Result<Fetched, FetchError> {
        self.reader(topic, partition).read(from, max_records, max_bytes).await
    }

    /// Reads a partition of this topic as a client does, but without permissions and quotas.
    #[boxed]
    pub async fn fetch_from(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        request: FetchRequest,
    ) -> Result<Fetched, FetchError> {
        fetch(&self.context, self.context.directory.reads(), topic, partition, request).await
    }

    fn reader<'a>(&'a self, topic: &'a Topic, partition: &'a Arc<PartitionHandle>) -> PartitionReader<'a> {
        PartitionReader::new(&self.context, topic, partition, Isolation::ReadCommitted)
    }
}

/// Producing.
impl EngineHandle {
    /// Produces to this topic, and not to a later one of its name. Does not wait until the records are stored. After an
    /// error, nothing was stored.
    #[boxed]
    pub async fn produce_to(
        &self,
        owner: &Owner,
        topic: &Arc<Topic>,
        request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        self.context.access.check(owner.principal(), Operation::Write, Resource::Topic(topic.name()))?;
        let bytes = request.records.iter().map(|new| new.record.size_bytes()).sum();
        let accepted = self.writer.produce_to(owner.principal(), topic, request).await?;
        self.charge_write(owner, bytes);
        Ok(accepted)
    }

    /// Checks the owner's quota of incoming bytes, for which outputs and dead letters count. Call it between two
    /// batches: a refusal within a batch would abort the outputs that have used up the quota.
    pub fn check_write_quota(&self, owner: &Owner) -> Result<(), QuotaExceeded> {
        self.context.access.write_meter(owner).check(Quota::BytesIn)
    }

    /// Counts bytes for that quota, which a service has pushed to a partition itself.
    pub fn charge_write(&self, owner: &Owner, bytes: usize) {
        self.context.access.write_meter(owner).charge(Quota::BytesIn, bytes);
    }

    /// Checks that the storage quotas let a topic get more records.
    pub fn check_storage_quota(&self, topic: &TopicName) -> Result<(), ProduceError> {
        self.context.storage_quotas.check(topic)
    }

    /// The bytes by which the storage quotas let the state of a processor grow. It fails if they leave none.
    pub fn room_for_state(&self, processor: &ProcessorName) -> Result<u64, ProduceError> {
        self.context.storage_quotas.room_for_state(processor)
    }

    /// Makes the storage quotas count state files. `bytes_of` gets a partition of a changelog, and must not block.
    pub fn count_state_files(&self, bytes_of: impl Fn(PartitionKey) -> u64 + Send + Sync + 'static) {
        self.context.storage_quotas.state_files.get_or_init(|| Box::new(bytes_of));
    }

    /// Checks that the disks have space for records in any partition of a topic.
    pub fn check_disks(&self, topic: &Topic) -> Result<(), ProduceError> {
        self.context.disks.check_topic(&topic.state())
    }

    /// Stores records as [`Engine::produce`](crate::Engine::produce) does. If the request has a transaction, the
    /// caller must have [authorized](crate::Engine::authorize_transaction) the client for it.
    #[boxed]
    pub async fn produce_for_client(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: ProduceRequest,
    ) -> Result<Produced, ProduceError> {
        self.context.authorize(who, Operation::Write, Resource::Topic(topic))?;
        Ok(self.writer.begin(who, topic, request).await?.produced().await)
    }

    /// Stores the tombstones of an [erasure](ProduceRequest::is_erasure) for a client, in one transaction. With a
    /// `key`, which is as in [`ExecuteRequest`], a retry stores nothing.
    #[boxed]
    pub async fn erase_in_transaction(
        &self,
        who: &Principal,
        topic: &TopicName,
        tombstones: Vec<ProduceRecord>,
        key: Option<(String, [u8; 32])>,
    ) -> Result<(), ProduceError> {
        self.context.authorize(who, Operation::Write, Resource::Topic(topic))?;
        let records = tombstones.into_iter().map(|record| ExecuteRecord { topic: topic.clone(), record }).collect();
        match self
            .executor
            .execute(who, ExecuteRequest { records, key, is_erasure: true, ..ExecuteRequest::default() })
            .await
        {
            Ok(_) => Ok(()),
            Err(TransactionError::Produce { error, .. }) => Err(*error),
            Err(error) => Err(ProduceError::Transaction(Box::new(error))),
        }
    }

    /// Waits until the earlier statements of all nodes that change one of these keys have released their locks. Each
    /// key is a hash that all nodes compute alike.
    #[boxed]
    pub async fn lock_keys(&self, topic: &Topic, keys: Vec<u64>) -> KeyLock {
        let leader = topic.state().partitions().find_map(|partition| partition.leader());
        let keeper = leader.filter(|leader| *leader != self.node());
        self.context.catalog.routes().key_locks.take(topic.id(), keys, keeper).await
    }

    /// Where the committed records of this principal with this `Idempotency-Key` and digest begin, in one partition
    /// that has some. It fails as an append does if the key was used with another digest.
    #[boxed]
    pub async fn find_idempotency_key(
        &self,
        who: &Principal,
        topic: &Topic,
        key: &str,
        digest: [u8; 32],
    ) -> Result<Option<(PartitionIndex, Offset)>, Arc<StoreError>> {
        find_replay(who, topic, key, digest).await
    }

    /// Whether a partition of the topic has committed records with this [lasting key](crate::Idempotence::lasting_key).
    #[boxed]
    pub async fn has_lasting_key(&self, topic: &TopicName, key: &str) -> Result<bool, ClusterError> {
        let Some(topic) = self.context.find_topic(topic).await? else { return Ok(false) };
        has_lasting_key(&topic, key).await
    }

    /// Adds dead letters to the engine's statistics, once they are committed.
    pub fn count_dead_letters(&self, count: u64) {
        self.context.counters.dead_letters.add(count);
    }

    /// The transactions. A partition must be added to a transaction before a [`PartitionHandle::push`] in it.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Adds the positions of a group to a transaction, which commits them.
    #[boxed]
    pub async fn add_positions(
        &self,
        transaction: TransactionHandle,
        group: &GroupName,
        positions: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), TransactionError> {
        let pending = self.groups.pending_positions(group, positions).await.map_err(TransactionError::Group)?;
        self.transactions.add_offsets(transaction, pending).await
    }

    /// Announces that a producer will commit in a moment, so that the commits of several producers share their syncs.
    /// None in a cluster, where these syncs are on several nodes.
    pub fn expect_commit(&self, producer: Producer) -> Option<ExpectedCommit> {
        self.context.is_alone().then(|| self.context.expected_commits.expect(producer.id))
    }

    /// Lets all later writes check their keys. The first call counts.
    pub fn set_table_keys(&self, table_keys: Weak<dyn TableKeys>) {
        self.writer.table_keys.get_or_init(|| table_keys);
    }

    /// Tells all nodes that the keys of a topic's table are spelled in several styles. The upgrade must be final.
    #[boxed]
    pub async fn note_mixed_keys(&self, topic: &Topic) {
        match self.context.metadata.propose(Command::NoteMixedKeys { topic: topic.id() }).await {
            Ok(_) => self.topics.wait_for_other_nodes().await,
            Err(error) => tracing::debug!(topic = %topic.name(), %error, "the mixed keys of a table were not noted"),
        }
    }
}
