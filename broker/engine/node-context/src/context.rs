//! What all parts of the engine share: the logs' directory, metadata, topics, modules, and whether the engine is
//! closing.
//!
//! The context knows nothing of the parts above it. Each of them is a struct that has this context and the parts that
//! it uses.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use levada_access_control::Access;
use levada_engine_errors::{FetchError, TopicError};
use levada_membership::{ClusterOptions, Metadata};
use levada_model::{
    ClusterError, Denied, Incarnation, NodeId, Offset, Operation, PartitionIndex, Principal, Resource, StoreId,
    TopicName, Vital,
};
use levada_module_registry::Modules;
use levada_object_store::StoreRoot;
use levada_partition::LogDirectory;
use levada_peers::PeerClient;
use levada_schema_registry::Schemas;
use levada_threads::{Opaque, WatchedValue};
use levada_topic_catalog::{Catalog, PartitionHandle, Topic};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::counters::Counters;
use crate::disks::Disks;
use crate::expected_commits::ExpectedCommits;
use crate::producer_ids::ProducerIds;
use crate::storage_quotas::StorageQuotas;
use crate::table_holds::TableHolds;

/// The object store of an engine. It is not touched until a topic or a service needs it.
#[derive(Clone, Debug)]
pub struct EngineStore {
    pub root: StoreRoot,
    /// Whether the operator has chosen it for all nodes. Then new topics get a tier. Otherwise it is only for a single
    /// node.
    pub has_url: bool,
}

/// What all parts of the engine share.
pub struct Context(Opaque<ContextParts>);

/// The fields of a [`Context`].
pub struct ContextParts {
    pub data_dir: PathBuf,
    /// The logs of the data directory, with the clock and the memory for reads and writes.
    pub directory: Arc<LogDirectory>,
    /// This node's copy of the metadata.
    pub metadata: Arc<dyn Metadata>,
    pub catalog: Arc<Catalog>,
    pub modules: Arc<Modules>,
    pub schemas: Arc<Schemas>,
    /// Logins, permissions and the quotas of principals.
    pub access: Arc<Access>,
    /// The quotas for the sizes of topics.
    pub storage_quotas: StorageQuotas,
    /// The `retention.ms` of a new topic that names none, and of a topic that resets it; none for the built-in default.
    pub default_retention_ms: Option<i64>,
    pub table_holds: Arc<TableHolds>,
    /// The free space of all nodes.
    pub disks: Disks,
    /// The source of producer ids.
    pub producer_ids: ProducerIds,
    /// The transactions that share their syncs.
    pub expected_commits: Arc<ExpectedCommits>,
    /// Numbers for the metrics page.
    pub counters: Counters,
    /// The object store, if the node has one.
    pub store: Option<EngineStore>,
    /// The id that this node proposes for a first store, the same at each try. Locked meanwhile.
    pub proposed_store: tokio::sync::Mutex<Option<StoreId>>,
    /// Set once, when the engine begins to close.
    pub closing: AtomicBool,
    /// The options of this node as a member of its cluster.
    pub cluster: ClusterOptions,
    pub peers: Arc<PeerClient>,
    /// Set when the node is registered and its topics are open.
    pub ready: AtomicBool,
    /// The count of [`Metadata::changes`] that the catalog has followed; the largest number after the close.
    pub followed: WatchedValue<u64>,
    /// The background tasks, or `None` once the engine has closed.
    pub tasks: Mutex<Option<JoinSet<()>>>,
}

impl Deref for Context {
    type Target = ContextParts;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Context {
    /// The context of an engine that opens.
    pub fn new(parts: ContextParts) -> Self {
        Self(Opaque::new(parts))
    }

    pub fn node(&self) -> NodeId {
        self.metadata.node()
    }

    /// This node's last registration.
    pub fn incarnation(&self) -> Incarnation {
        self.metadata.incarnation()
    }

    /// Whether the node is registered and its topics are open.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Starts a task that is dropped when the engine closes or is dropped. Its panic stops the node.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    /// Spawns a task. The function is not generic, so that tokio's code for a task is compiled once.
    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        if let Some(tasks) = &mut *self.tasks.lock() {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(async {
                let _vital = Vital;
                task.await;
            });
        }
    }

    /// Waits until the image and the catalog have every change that any node had completed before the call.
    pub async fn catch_up(&self) -> Result<(), ClusterError> {
        if !self.is_alone() {
            self.metadata.catch_up().await?;
            self.reconciled().await;
        }
        Ok(())
    }

    /// Whether the cluster has no other node.
    pub fn is_alone(&self) -> bool {
        self.metadata.image().nodes.members().all(|(node, _)| node == self.node())
    }

    /// Waits until the catalog has followed the present image, as far as the disk allows.
    pub(crate) async fn reconciled(&self) {
        let count = self.metadata.changes().read(|count| count.unwrap_or(0));
        self.followed.wait_for(|followed| (*followed >= count).then_some(())).await;
    }

    /// Whether the engine is closing or closed.
    pub fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Checks an attempt to do an operation.
    pub fn authorize(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.access.authorize(who, operation, resource)
    }

    /// Whether the principal may do an operation, for example to select what a list shows.
    pub fn allows(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        self.access.check(who, operation, resource).is_ok()
    }

    /// Checks an attempt to do an operation with each of these topics.
    pub fn authorize_topics<'a>(
        &self,
        who: &Principal,
        operation: Operation,
        topics: impl IntoIterator<Item = &'a TopicName>,
    ) -> Result<(), Denied> {
        let mut last = None;
        // A list of partitions names each topic many times.
        let mut distinct = topics.into_iter().filter(|topic| last.replace(*topic) != Some(*topic));
        distinct.try_for_each(|topic| self.authorize(who, operation, Resource::Topic(topic)))
    }

    /// Checks an attempt to create a resource, or to change it if it exists. A principal that may do neither always
    /// gets the same error, which so does not say whether the resource exists.
    pub fn authorize_put(&self, who: &Principal, resource: Resource<'_>, exists: bool) -> Result<(), Denied> {
        let alters = exists
            && [Operation::Alter, Operation::Create].iter().any(|operation| self.allows(who, *operation, resource));
        self.authorize(who, if alters { Operation::Alter } else { Operation::Create }, resource)
    }

    /// The topic of this name, also if another node has just created it.
    pub async fn find_topic(&self, name: &TopicName) -> Result<Option<Arc<Topic>>, ClusterError> {
        if let Some(topic) = self.catalog.get(name) {
            return Ok(Some(topic));
        }
        self.catch_up().await?;
        Ok(self.catalog.get(name))
    }

    /// Runs [`find_topic`](Self::find_topic), and returns a `TopicError` if the topic does not exist.
    pub async fn existing_topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        self.find_topic(name).await?.ok_or_else(|| TopicError::NotFound(name.clone()))
    }

    /// Catches up with the metadata if the topic lacks the partition, which another node may just have added.
    pub async fn learn_partition(&self, topic: &Topic, index: PartitionIndex) -> Result<(), ClusterError> {
        if topic.state().partition(index).is_some() { Ok(()) } else { self.catch_up().await }
    }

    /// Catches up, so that an offset that is still above the high watermark is really beyond the partition's end. The
    /// leader's answer is not enough: for a moment, a replaced leader may not know of its successor.
    pub async fn learn_offset(&self, partition: &PartitionHandle, offset: Offset) -> Result<(), ClusterError> {
        partition.refresh_if_beyond(offset).await?;
        if offset > partition.high_watermark() {
            Box::pin(self.catch_up()).await?;
            partition.refresh().await?;
        }
        Ok(())
    }

    /// Runs [`find_topic`](Self::find_topic) for a read, and returns a `FetchError` if the topic does not exist.
    pub async fn topic_to_read(&self, name: &TopicName) -> Result<Arc<Topic>, FetchError> {
        match self.known_topic_to_read(name) {
            Err(FetchError::NotFound(name)) => self.find_topic(&name).await?.ok_or(FetchError::NotFound(name)),
            known => known,
        }
    }

    /// Works like `topic_to_read`, among the topics that this node knows now.
    pub fn known_topic_to_read(&self, name: &TopicName) -> Result<Arc<Topic>, FetchError> {
        if self.is_closing() {
            return Err(FetchError::Closing);
        }
        self.catalog.get(name).ok_or_else(|| FetchError::NotFound(name.clone()))
    }

    /// Runs [`read_topics`](Self::read_topics) for one topic.
    pub async fn read_topic<T, F: Future<Output = Result<T, FetchError>>>(
        &self,
        name: &TopicName,
        read: impl Fn(Arc<Topic>) -> F,
    ) -> Result<T, FetchError> {
        self.read_topics(std::slice::from_ref(name), |topics| read(topics[0].clone())).await
    }

    /// Runs `read` on the topic of each name. A node that was paused or cut off may learn during the read that one was
    /// an earlier topic of its name. Then it reads the present ones.
    pub async fn read_topics<T, F: Future<Output = Result<T, FetchError>>>(
        &self,
        names: &[TopicName],
        read: impl Fn(&[Arc<Topic>]) -> F,
    ) -> Result<T, FetchError> {
        let topics = self.topics_to_read(names).await?;
        let result = read(&topics).await;
        if !topics.iter().any(|topic| topic.is_deleted()) || self.is_alone() {
            return result;
        }
        drop(result);
        self.reconciled().await;
        read(&self.topics_to_read(names).await?).await
    }

    async fn topics_to_read(&self, names: &[TopicName]) -> Result<Vec<Arc<Topic>>, FetchError> {
        let mut topics = Vec::with_capacity(names.len());
        for name in names {
            topics.push(self.topic_to_read(name).await?);
        }
        Ok(topics)
    }

    /// Saves the time with which the next start checks the clock, if the interval has passed or `now` is set.
    pub fn save_time(&self, now: bool) {
        if let Err(error) = self.directory.clock().save(&**self.directory.storage(), &self.data_dir, now) {
            tracing::warn!(%error, "the time with which the next start checks the clock was not saved");
        }
    }
}
