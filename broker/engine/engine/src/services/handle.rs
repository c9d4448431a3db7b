//! All that a [`Service`](crate::Service) may do with the engine. Not here: the calls of clients (`calls`).
//!
//! It is one long file, so that a reader sees the whole seam.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_access_control::{AccessCheck, Meter};
use levada_coordinator::{Committed, Producer, Reading, SavedGroup, TransactionHandle, TransactionOutcome};
use levada_engine_errors::{FetchError, GroupError, ModuleError, ProduceError, TopicError, TransactionError};
use levada_extension::{
    ModuleCallError, ModuleDigest, ModuleLoadError, ModuleVersion, ModuleWork, Moment, TopicPartition,
};
use levada_log::Storage;
use levada_membership::{Change, MetadataError};
use levada_metadata::{Command, Image, ModuleVersionImage, Refusal, StartPosition, StoreImage};
use levada_model::{
    ClusterError, Denied, GroupName, ModuleRef, NodeId, Offset, Operation, PartitionIndex, Principal, Record, Resource,
    Timestamp, TopicId, TopicName, TransactionalId,
};
use levada_module_registry::{Extension, FromModule, ModuleUser};
use levada_partition::Isolation;
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_threads::boxed;
use levada_topic_catalog::{PartitionHandle, Topic};
use thiserror::Error;

use crate::background::tier::{FailedUpload, Repair, RepairError, UploadMark, Uploader};
use crate::coordinators::groups::{Forecast, Groups, Lag};
use crate::coordinators::transactions::Transactions;
use crate::node::context::{Context, EngineStore};
use crate::node::start;
use crate::read::{FetchRequest, Fetched, PartitionReader, fetch};
use crate::topics::{CreateTopic, ProposeError, TopicChanges};
use crate::write::dead_letters::{DeadLetterError, DeadLetters};
use crate::write::produce::{Accepted, ProduceRecord, ProduceRequest, Produced, RecordWriter};

/// What a [`Service`](crate::Service) gets from the engine. With it, the service reads, produces in a transaction, commits
/// offsets, proposes commands, calls modules and calls other nodes.
///
/// It acts as the broker: it also reaches internal topics and groups, and only a method that takes a principal checks
/// permissions. It does not keep the engine open. Work on one partition goes through its [`PartitionHandle`].
#[derive(Clone)]
pub struct EngineHandle {
    pub(crate) context: Arc<Context>,
    pub(crate) topics: Arc<TopicChanges>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) writer: Arc<RecordWriter>,
    pub(crate) dead_letters: Arc<DeadLetters>,
    pub(crate) uploader: Arc<Uploader>,
}

/// Why a command of a service was not applied.
#[derive(Debug, Error)]
pub enum CommandError {
    /// The metadata do not allow it; nothing was changed.
    #[error(transparent)]
    Refused(Refusal),
    /// There is no quorum.
    #[error(transparent)]
    Cluster(ClusterError),
    /// The disk failed or is full.
    #[error("{reason}")]
    Fenced {
        /// What happened.
        reason: String,
        /// Whether the change may be stored.
        possible: bool,
    },
    /// The engine is closing.
    #[error("the engine is closing")]
    Closing,
}

/// The node.
impl EngineHandle {
    /// This node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.context.node()
    }

    /// Whether this node is the controller, as far as it knows. A [wait for the image](Self::wait_for_image) notices a change.
    #[must_use]
    pub fn is_controller(&self) -> bool {
        self.context.metadata.controller() == Some(self.node())
    }

    /// Whether the engine is closing or closed.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.context.is_closing()
    }

    /// Whether the data directory refuses writes.
    #[must_use]
    pub fn is_fenced(&self) -> bool {
        self.context.directory.fenced().is_some()
    }

    /// The time of day.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.context.directory.now()
    }

    /// The time with which new data is stored: the latest that it may be, also while the clock is doubted.
    #[must_use]
    pub fn latest_time(&self) -> Timestamp {
        self.context.directory.time_range().latest
    }

    /// The time up to which ages count: the earliest that it may be.
    #[must_use]
    pub fn earliest_time(&self) -> Timestamp {
        self.context.directory.time_range().earliest
    }

    /// The file system, and the folder for temporary files. The folder may not exist yet; each start empties it.
    #[must_use]
    pub fn scratch_dir(&self) -> (Arc<dyn Storage>, PathBuf) {
        (self.context.directory.storage().clone(), start::scratch_dir(&self.context.data_dir))
    }
}

/// Permissions.
impl EngineHandle {
    /// Checks an attempt to do an operation. A rejection goes to the audit topic.
    pub fn authorize(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.context.authorize(who, operation, resource)
    }

    /// The same for creating a resource, or changing it if it exists.
    pub fn authorize_put(&self, who: &Principal, resource: Resource<'_>, exists: bool) -> Result<(), Denied> {
        self.context.authorize_put(who, resource, exists)
    }

    /// Checks an operation that nobody has attempted, for example to select what a list shows.
    pub fn check_access(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.context.access.check(who, operation, resource)
    }

    /// Checks that the client has a valid login, if it needs one.
    pub fn check_login(&self, who: &Principal) -> Result<(), Denied> {
        self.context.access.check_login(who)
    }

    /// Repeats a check whenever the permissions of `who` may have changed, and returns its first rejection.
    #[boxed]
    pub async fn until_denied(&self, who: &Principal, check: AccessCheck<'_>) -> Denied {
        self.context.access.until_denied(who, check).await
    }

    /// The quotas of a principal at this node.
    #[must_use]
    pub fn meter(&self, who: &Principal) -> Meter {
        self.context.access.meter(who)
    }

    /// Notes a rejection for the audit topic, and returns it.
    #[must_use]
    pub fn reject(&self, denied: Denied) -> Denied {
        self.context.access.reject(denied)
    }

    /// The principal that acts for a stored owner. What `anonymous` owns belongs to the operator while a login is needed.
    #[must_use]
    pub fn owner(&self, stored: &Principal) -> Principal {
        self.context.access.owner(stored)
    }
}

/// The object store.
impl EngineHandle {
    /// The store of this node.
    #[must_use]
    pub fn store(&self) -> Option<&EngineStore> {
        self.context.store.as_ref()
    }

    /// The store in the metadata. The first call in a cluster creates it. The error is a message for the operator.
    #[boxed]
    pub async fn use_store(&self) -> Result<Arc<StoreImage>, String> {
        self.context.use_store().await
    }

    /// Makes the leaders on all nodes upload up to the marks, and waits at most `wait` until the image shows that. Returns the marks
    /// that the rows have not reached.
    #[boxed]
    pub async fn upload_to(&self, marks: Vec<UploadMark>, wait: Duration) -> Vec<UploadMark> {
        self.uploader.upload_to(marks, wait).await
    }

    /// Uploads records again from the disk of a replica, on whatever node.
    #[boxed]
    pub async fn repair_tier(
        &self,
        topic: TopicId,
        partition: PartitionIndex,
        repair: Repair,
    ) -> Result<(), RepairError> {
        self.uploader.repair((topic, partition), repair).await
    }

    /// The partitions whose last upload has failed, on all nodes that answer, sorted.
    #[boxed]
    pub async fn failed_uploads(&self) -> Vec<FailedUpload> {
        self.uploader.failed_anywhere().await
    }

    /// Those of them that this node leads.
    #[must_use]
    pub fn failed_uploads_here(&self) -> Vec<FailedUpload> {
        self.uploader.failed_here()
    }

    /// Applies a command that changes no topic, module or processor, and has its own condition. The audit topic names `who`.
    #[boxed]
    pub async fn propose(&self, who: &Principal, command: Command) -> Result<Change, MetadataError> {
        self.context.metadata.propose(self.context.audited(who, command)).await
    }
}

/// The metadata.
impl EngineHandle {
    /// The metadata now, as far as this node knows them.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.context.metadata.image()
    }

    /// Waits until the image and the topics have every change that any node had completed before the call.
    #[boxed]
    pub async fn catch_up(&self) -> Result<(), ClusterError> {
        self.context.catch_up().await
    }

    /// Returns when the image meets a condition, or the metadata are closed.
    pub async fn wait_for_image(&self, condition: impl Fn(&Image) -> bool) {
        self.context.wait_for_image(condition).await;
    }

    /// Applies a command if the newest image meets a condition; no node changes topics, modules or processors in between. Returns
    /// when the topics match the change. The audit topic names `who`.
    #[boxed]
    pub async fn propose_if(
        &self,
        who: &Principal,
        mut command: Command,
        condition: &(dyn Fn(&Image) -> bool + Sync),
    ) -> Result<Option<Change>, CommandError> {
        let changes = self.topics.begin_change().await.map_err(|error| match error {
            TopicError::Fenced { reason, possible } => CommandError::Fenced { reason, possible },
            _ => CommandError::Closing,
        })?;
        let before = self.image();
        // A statement begins with its topic.
        let mut creates_topic = false;
        if let Command::All(all) = &mut command
            && let Some(Command::CreateTopic { name, config, .. }) = all.first_mut()
        {
            self.context.add_default_tier(name, config);
            creates_topic = true;
        }
        let change =
            self.topics.propose_if(self.context.audited(who, command), condition).await.map_err(
                |error| match error {
                    ProposeError::Refused(refusal) => CommandError::Refused(refusal),
                    ProposeError::Cluster(error) => CommandError::Cluster(error),
                    ProposeError::Fenced { reason, possible } => CommandError::Fenced { reason, possible },
                },
            )?;
        drop(changes);
        if change.as_ref().is_some_and(|change| creates_topic || change.image.states != before.states) {
            self.topics.follow_image().await;
        }
        if change.is_some() && creates_topic {
            self.topics.wait_for_other_nodes().await;
        }
        Ok(change)
    }

    /// Checks whether a topic could be created now, as part of a command.
    #[boxed]
    pub async fn check_new_topic(&self, new: CreateTopic) -> Result<(), TopicError> {
        self.topics.check_new_topic(new).await
    }

    /// Deletes a topic with all its records, if `who` may.
    #[boxed]
    pub async fn delete_topic(&self, who: &Principal, name: &TopicName) -> Result<(), TopicError> {
        self.authorize(who, Operation::Delete, Resource::Topic(name))?;
        if name.is_internal() {
            return Err(TopicError::Internal(name.clone()));
        }
        self.topics.delete_topic(who, name, None).await?;
        self.topics.wait_for_other_nodes().await;
        Ok(())
    }
}

/// Reading.
impl EngineHandle {
    /// The topic of this name, if it is open on this node.
    #[must_use]
    pub fn topic(&self, name: &TopicName) -> Option<Arc<Topic>> {
        self.context.catalog.get(name)
    }

    /// The topic with this id, if it is open on this node.
    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.context.catalog.topics().by_id(id).cloned()
    }

    /// As [`topic_by_id`](Self::topic_by_id). If the topic is not open, it first makes the topics match the image.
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
        self.authorize(who, Operation::Read, Resource::Topic(name))?;
        self.context.topic_to_read(name).await
    }

    /// The offset of a start position, between the log start and the high watermark.
    #[boxed]
    pub async fn resolve_position(
        &self,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        start: StartPosition,
    ) -> Result<Offset, FetchError> {
        if let StartPosition::Offset(offset) = start {
            self.context.learn_offset(partition, offset).await?;
        }
        let offset = self.reader(topic, partition).resolve(start).await?;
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

    /// Reads a partition as a client does.
    #[boxed]
    pub async fn fetch(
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

/// Producing, with and without a transaction.
impl EngineHandle {
    /// Produces to this topic, and not to a later one of its name. Does not wait until the records are stored. After an error,
    /// nothing was stored.
    #[boxed]
    pub async fn produce(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        self.context.access.check(who, Operation::Write, Resource::Topic(topic.name()))?;
        self.writer.produce_to(who, topic, request).await
    }

    /// Checks that the disks have space for records in any partition of a topic.
    pub fn check_disks(&self, topic: &Topic) -> Result<(), ProduceError> {
        self.context.disks.check_topic(&topic.state())
    }

    /// Stores records as [`Engine::produce`](crate::Engine::produce) does for a client without a transaction.
    #[boxed]
    pub async fn produce_for_client(
        &self,
        who: &Principal,
        topic: &TopicName,
        records: Vec<ProduceRecord>,
    ) -> Result<Produced, ProduceError> {
        self.authorize(who, Operation::Write, Resource::Topic(topic))?;
        Ok(self
            .writer
            .begin(who, topic, ProduceRequest { records, ..ProduceRequest::default() })
            .await?
            .produced()
            .await)
    }

    /// Stores a dead letter, and creates its topic if it does not exist. `location` replaces the key of a record without one.
    #[boxed]
    pub async fn store_dead_letter(
        &self,
        who: &Principal,
        topic: &TopicName,
        letter: &Record,
        location: &str,
        transaction: Option<TransactionHandle>,
    ) -> Result<(), DeadLetterError> {
        self.context.access.check(who, Operation::Write, Resource::Topic(topic)).map_err(ProduceError::from)?;
        self.dead_letters.store(who, topic, letter, location, transaction).await
    }

    /// Adds dead letters to the engine's statistics, once they are committed.
    pub fn count_dead_letters(&self, count: u64) {
        self.context.counters.dead_letters.add(count);
    }

    /// Starts a producer. Earlier producers with this id are fenced, and their open transaction is aborted before this returns.
    #[boxed]
    pub async fn start_producer(&self, id: &TransactionalId, timeout_ms: u64) -> Result<Producer, TransactionError> {
        self.transactions.start_producer(id, timeout_ms).await
    }

    /// Begins a transaction. Repeated while the transaction is open, it returns the same one.
    #[boxed]
    pub async fn begin_transaction(&self, producer: Producer) -> Result<TransactionHandle, TransactionError> {
        self.transactions.begin(producer).await
    }

    /// Adds partitions to a transaction, durably. It must come before a [`PartitionHandle::push`] in the transaction.
    #[boxed]
    pub async fn add_partitions(
        &self,
        transaction: TransactionHandle,
        partitions: &[TopicPartition],
    ) -> Result<(), TransactionError> {
        self.transactions.add_partitions(transaction, partitions).await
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

    /// Ends a transaction. Returns when the outcome can be read, with the producer for the next transaction.
    #[boxed]
    pub async fn end_transaction(
        &self,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        self.transactions.end(transaction, outcome).await
    }

    /// Waits until the last transaction of an id can be read, if its outcome is decided.
    #[boxed]
    pub async fn wait_for_markers(&self, id: &TransactionalId) -> Result<(), TransactionError> {
        self.transactions.wait_for_markers(id).await
    }
}

/// The committed offsets of a group without members. See [`with_reset_epoch`](crate::with_reset_epoch) for their reset epoch.
impl EngineHandle {
    /// The committed positions; empty without a group.
    #[boxed]
    pub async fn positions(&self, group: &GroupName) -> Result<BTreeMap<TopicPartition, Committed>, GroupError> {
        self.groups.positions(group).await
    }

    /// The forecast of a group. `select` may change each reading, and returns whether it counts.
    #[boxed]
    pub async fn forecast(&self, group: &GroupName, select: &(dyn Fn(&mut Reading) -> bool + Sync)) -> Forecast {
        self.groups.forecast(group, select).await
    }

    /// The positions of a group with their rates; none unless this node coordinates it.
    #[must_use]
    pub fn readings_here(&self, group: &GroupName) -> Option<Vec<Reading>> {
        self.groups.readings_here(group)
    }

    /// The lag of each reader, with one call to each leader.
    #[boxed]
    pub async fn lags(&self, readers: &[Vec<Reading>]) -> Vec<Lag> {
        self.groups.lags(readers).await
    }

    /// What a backup has of all groups, also of those with members. All nodes need the feature level of the store.
    #[boxed]
    pub async fn saved_groups(&self) -> Result<Vec<SavedGroup>, GroupError> {
        self.groups.shards().saved().await?.concat().await
    }

    /// Commits positions durably, all in one batch.
    #[boxed]
    pub async fn commit_positions(
        &self,
        group: &GroupName,
        positions: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), GroupError> {
        self.groups.commit_positions(group, positions).await
    }

    /// The same for the partitions that have no position of this reset epoch, so that a late node moves no position back.
    #[boxed]
    pub async fn commit_first_positions(
        &self,
        group: &GroupName,
        positions: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), GroupError> {
        self.groups.commit_first_positions(group, positions).await
    }

    /// Deletes the group, unless it has a position of this reset epoch or a later one.
    #[boxed]
    pub async fn delete_positions(&self, group: &GroupName, epoch: u64) -> Result<(), GroupError> {
        self.groups.delete_positions(group, epoch).await
    }
}

/// Modules. A reference without a number means the active version.
impl EngineHandle {
    /// The number and the metadata of a version, as far as this node knows them.
    pub fn resolve_module(&self, module: &ModuleRef) -> Result<(u32, Arc<ModuleVersionImage>), ModuleError> {
        self.context.modules.resolve(module)
    }

    /// The same, also for a version that another node has just stored.
    #[boxed]
    pub async fn find_module(&self, module: &ModuleRef) -> Result<(u32, Arc<ModuleVersionImage>), ModuleError> {
        self.context.modules.find(module).await
    }

    /// Whether each reference still means the version with this digest.
    #[must_use]
    pub fn are_modules_active(&self, digests: &[(ModuleRef, ModuleDigest)]) -> bool {
        self.context.modules.are_active(digests)
    }

    /// The bytes of a version.
    #[boxed]
    pub async fn module_bytes(&self, version: &ModuleVersionImage) -> Result<Bytes, ModuleError> {
        self.context.modules.wasm(version).await
    }

    /// Loads a version, if it is not loaded.
    #[boxed]
    pub async fn load_module(&self, module: &ModuleRef) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        self.context.modules.version(module).await
    }

    /// The same for a version that the metadata need not name yet.
    #[boxed]
    pub async fn load_version(&self, version: &Arc<ModuleVersionImage>) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        self.context.modules.load_version(version).await
    }

    /// A version, if it is loaded.
    #[must_use]
    pub fn loaded_version(&self, digest: ModuleDigest) -> Option<Arc<dyn ModuleVersion>> {
        self.context.modules.loaded(digest)
    }

    /// A separate instance of a version for one dry run. Blocks.
    pub fn dry_run_version(&self, version: &dyn ModuleVersion) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.context.modules.dry_run_version(version)
    }

    /// The time and the random seed for a call. With `text`, the seed depends only on it.
    #[must_use]
    pub fn moment(&self, text: Option<&[u8]>) -> Moment {
        self.context.modules.moment(text)
    }

    /// Checks whether a module has this extension point and accepts the config. Returns the digest of its version.
    pub async fn check_module<E: FromModule + ?Sized>(
        &self,
        extension: &Arc<Extension<E>>,
        work: ModuleWork,
    ) -> Result<ModuleDigest, ModuleError> {
        extension.check(&self.context.modules, work).await
    }

    /// Calls a module without records, in one job on a thread of the host. Waits for `MODULE_WAIT_MS_MAX` at most.
    pub async fn call_module<E: FromModule + ?Sized, R: Send + 'static>(
        &self,
        extension: &Arc<Extension<E>>,
        work: ModuleWork,
        call: impl FnOnce(&E, &dyn ModuleVersion) -> Result<R, ModuleCallError> + Send + 'static,
    ) -> Result<R, ModuleCallError> {
        extension.call(&self.module_user(&Principal::broker(), Arc::default()), work, call).await
    }

    /// A principal that runs modules on the records of these topics.
    #[must_use]
    pub fn module_user(&self, who: &Principal, topics: Arc<[TopicName]>) -> ModuleUser {
        self.context.modules.user(who, topics)
    }

    /// A principal that runs the versions from [`dry_run_version`](Self::dry_run_version).
    #[must_use]
    pub fn dry_run_user(&self, who: &Principal) -> ModuleUser {
        self.context.modules.dry_run_user(who)
    }

    /// The topics whose records a line of a version's log may contain; none if they are not known.
    #[must_use]
    pub fn topics_of_line(&self, version: &Arc<dyn ModuleVersion>, number: u64) -> Option<Arc<[TopicName]>> {
        self.context.modules.topics_of_line(version, number)
    }
}

/// Other nodes.
impl EngineHandle {
    /// The live nodes except this one, by id.
    #[must_use]
    pub fn other_nodes(&self) -> Vec<NodeId> {
        self.context.other_nodes()
    }

    /// Calls a node once, for something that stores nothing. The wait ends early when the metadata say that the node is dead.
    pub async fn ask<C: PeerCall>(&self, node: NodeId, call: &C, wait: Duration) -> Result<C::Response, ClusterError> {
        self.context.ask(node, call, wait).await
    }

    /// Calls all other live nodes at the same time.
    pub async fn ask_others<C: PeerCall>(
        &self,
        call: &C,
        wait: Duration,
    ) -> Vec<(NodeId, Result<C::Response, ClusterError>)> {
        self.context.ask_others(call, wait).await
    }

    /// Reads and checks the call of another node, and returns the response of `handler`.
    pub async fn serve<C: PeerCall, F: Future<Output = C::Response>>(
        &self,
        message: PeerMessage,
        handler: impl FnOnce(C) -> F,
    ) -> Result<PeerMessage, PeerRejection> {
        self.context.peers.serve(message, handler).await
    }
}
