//! All that a [`Service`](crate::Service) may do with the engine. Not here: the calls of clients (`calls`).
//!
//! This file has the node, permissions and calls to other nodes. The folder has a file for each further subject.

mod dead_letters;
mod metadata;
mod modules;
mod positions;
mod queues;
mod records;
mod registry;
mod scripts;

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use levada_access_control::Access;
use levada_log::Storage;
use levada_model::{ClusterError, Denied, NodeId, Operation, Principal, Resource, Timestamp};
use levada_node_context::{Context, DiskReport};
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_running_coordinators::{Groups, Queues, Transactions};
use levada_threads::Opaque;

use super::service::Service;
use crate::background::tier::Uploader;
use crate::start;
use crate::topics::TopicChanges;
use crate::write::dead_letters::DeadLetters;
use crate::write::execute::Executor;
use crate::write::produce::RecordWriter;

pub use metadata::CommandError;
pub use registry::PreparedSchemas;
pub(crate) use scripts::ScriptStore;

/// What a [`Service`](crate::Service) gets from the engine. With it, the service reads, produces in a transaction,
/// commits offsets, proposes commands, calls modules and calls other nodes.
///
/// The handle acts as the broker: it also reaches internal topics and groups, and only a method that takes a principal
/// checks permissions. It does not keep the engine open. Work on one partition goes through its
/// [`PartitionHandle`](crate::PartitionHandle).
#[derive(Clone)]
pub struct EngineHandle(pub(crate) Opaque<HandleParts>);

/// The fields of an [`EngineHandle`], which only the engine can read.
#[derive(Clone)]
pub struct HandleParts {
    pub(crate) context: Arc<Context>,
    pub(crate) topics: Arc<TopicChanges>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) writer: Arc<RecordWriter>,
    pub(crate) executor: Executor,
    pub(crate) dead_letters: Arc<DeadLetters>,
    pub(crate) uploader: Arc<Uploader>,
    /// All services, once they are created.
    pub(crate) services: Arc<OnceLock<Weak<dyn Service>>>,
    /// Created after the services.
    pub(crate) scripts: Arc<OnceLock<Weak<dyn ScriptStore>>>,
    pub(crate) draft: Option<scripts::Draft>,
}

impl Deref for EngineHandle {
    type Target = HandleParts;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// The node.
impl EngineHandle {
    pub fn node(&self) -> NodeId {
        self.context.node()
    }

    /// Whether this node is the controller, as far as it knows. A [wait for the image](Self::wait_for_image) notices a
    /// change.
    pub fn is_controller(&self) -> bool {
        self.context.metadata.controller() == Some(self.node())
    }

    /// Whether the engine is closing or closed.
    pub fn is_closing(&self) -> bool {
        self.context.is_closing()
    }

    /// Whether the data directory refuses writes.
    pub fn is_fenced(&self) -> bool {
        self.context.directory.fenced().is_some()
    }

    /// The time of day.
    pub fn now(&self) -> Timestamp {
        self.context.directory.now()
    }

    /// The time with which new data is stored: the latest that it may be, also while the clock is doubted.
    pub fn latest_time(&self) -> Timestamp {
        self.context.directory.time_range().latest
    }

    /// The time up to which ages count: the earliest that it may be.
    pub fn earliest_time(&self) -> Timestamp {
        self.context.directory.time_range().earliest
    }

    /// Works like `earliest_time`, for work that deletes by age. Returns 1970 while this node must delete nothing.
    pub fn deletion_time(&self) -> Timestamp {
        self.context.directory.deletion_range().earliest
    }

    /// Whether the disk of this node is below its second watermark, or full. Work that needs space should then wait.
    pub fn is_disk_low(&self) -> bool {
        self.context.directory.is_full()
            || self.context.disks.report_of(self.node()).is_some_and(DiskReport::is_critical)
    }

    /// The bytes that a node can store before its disk is below the second watermark; `None` if its disk is not known.
    pub fn disk_room(&self, node: NodeId) -> Option<u64> {
        self.context.disks.report_of(node).map(|disk| disk.free_bytes.saturating_sub(disk.min_free_bytes))
    }

    /// The file system, and the folder for the state files of processors. The folder may not exist yet.
    pub fn state_dir(&self) -> (Arc<dyn Storage>, PathBuf) {
        (self.context.directory.storage().clone(), start::state_dir(&self.context.data_dir))
    }

    /// The file system, and the folder for temporary files. The folder and its parent may not exist yet; each start
    /// removes the folder.
    pub fn scratch_dir(&self) -> (Arc<dyn Storage>, PathBuf) {
        (self.context.directory.storage().clone(), start::scratch_dir(&self.context.data_dir))
    }
}

/// Permissions.
impl EngineHandle {
    /// The logins, permissions and quotas of this node.
    pub fn access(&self) -> &Access {
        &self.context.access
    }

    /// Checks an attempt to create a resource, or to change it if it exists. A rejection goes to the audit topic.
    pub fn authorize_put(&self, who: &Principal, resource: Resource<'_>, exists: bool) -> Result<(), Denied> {
        self.context.authorize_put(who, resource, exists)
    }

    /// Checks an operation that nobody has attempted, for example to select what a list shows.
    pub fn check_access(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.context.access.check(who, operation, resource)
    }

    /// The principal that acts for a stored owner. What `anonymous` owns belongs to the operator while a login is
    /// needed.
    pub fn owner(&self, stored: &Principal) -> Principal {
        self.context.access.owner(stored)
    }
}

/// Other nodes.
impl EngineHandle {
    /// The live nodes except this one, by id.
    pub fn other_nodes(&self) -> Vec<NodeId> {
        self.context.other_nodes()
    }

    /// Calls a node once, for something that stores nothing. The wait ends early when the metadata say that the node is
    /// dead.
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
