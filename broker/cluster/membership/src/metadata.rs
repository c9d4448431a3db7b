//! Where the metadata live on this node: commands are proposed through one trait, and everything reads the image. The
//! quorum orders the commands, also on a single node, and redb stores its log and the image.
//!
//! Not here: what commands do (`levada_metadata`).

mod access_tables;
mod backend;
mod first_image;
mod host;
mod identity;
mod rebalance_table;
mod recovery;
mod registry_tables;
mod replicated;
mod rows;
mod store;
mod store_tables;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_metadata::{Applied, Command, Image, Refusal};
use levada_model::{ClusterError, Incarnation, NodeId, Vital};
use levada_partition::FenceError;
use levada_threads::{WatchedValue, run_blocking, spawn_task};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::time::timeout;

pub use backend::FileBackend;
pub(crate) use first_image::FirstNode;
pub use host::OnWriteError;
pub(crate) use host::{QuorumCall, QuorumResponse};
pub(crate) use identity::IncarnationId;
pub use recovery::{RecoveredCluster, RecoveryLosses};
pub use replicated::ReplicatedMetadata;

/// The wait before a part that does not match the image tries again.
const RETRY_WAIT: Duration = Duration::from_secs(1);

/// The one way to change metadata.
///
/// Duties: commands are applied in the order in which they were accepted; when `propose` returns, the result is durable
/// and [`image`](Self::image) shows it; a refused command changes nothing; the same commands give the same image
/// everywhere.
pub trait Metadata: Send + Sync {
    /// Applies a command durably, and at most once. After the first poll it continues even if the future is dropped.
    ///
    /// # Errors
    /// When the command is refused, or no change can be made durable.
    fn propose(&self, command: Command) -> Proposal;

    /// Applies a command if `condition` is true for the image. No command of this method, of any node, is applied in
    /// between.
    fn propose_if<'a>(
        &'a self,
        command: Command,
        condition: Condition<'a>,
    ) -> BoxFuture<'a, Result<Option<Change>, MetadataError>>;

    /// Waits until the image has every change that any node had before the call.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), ClusterError>>;

    /// Tries once to begin a new incarnation, unless there is one after `ended` or the node is stopping.
    fn register_again(&self, ended: Incarnation) -> BoxFuture<'_, ()>;

    /// This node; 0 until it takes part in the quorum.
    fn node(&self) -> NodeId;

    /// This node's last registration.
    fn incarnation(&self) -> Incarnation;

    /// The controller, while this node has contact with it.
    fn controller(&self) -> Option<NodeId>;

    /// The nodes that elect the controller, in order.
    fn voters(&self) -> Vec<NodeId>;

    /// While a node abstains, it leaves the role of the controller to the other voters.
    fn set_abstaining(&self, abstains: bool);

    /// The error of a call that needs a controller and finds none.
    fn no_quorum(&self) -> ClusterError;

    /// The metadata now, as far as this node knows them.
    fn image(&self) -> Arc<Image>;

    /// Counts the changes of the image, the controller and the voters. None after the close.
    fn changes(&self) -> Arc<WatchedValue<Option<u64>>>;

    /// Releases the store and rejects all further commands, so that a late one does not write where another engine may
    /// have begun. The image stays. Blocks until the command that is being applied is durable.
    fn close(&self);
}

impl dyn Metadata {
    /// Waits until a condition on the image, the controller or the voters is true. Returns false if the metadata close
    /// first.
    pub async fn wait_until(&self, is_true: impl Fn() -> bool) -> bool {
        let changes = self.changes();
        while let Some(seen) = changes.read(|count| *count) {
            if is_true() {
                return true;
            }
            changes.wait_for(|count| (*count != Some(seen)).then_some(())).await;
        }
        false
    }
}

/// A proposed command that is in flight.
pub type Proposal = BoxFuture<'static, Result<Change, MetadataError>>;

/// What must be true when a command is applied.
pub type Condition<'a> = &'a (dyn Fn(&Image) -> bool + Sync);

/// A command that was applied.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub applied: Applied,
    /// An image that has the change. Later commands may be in it too.
    pub image: Arc<Image>,
}

/// Why a command was not applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MetadataError {
    /// The state does not allow it; nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// There is no quorum.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// This node could not make it durable.
    #[error("{error}")]
    Fenced {
        /// What happened, and whether the change may be there after a restart.
        error: FenceError,
        /// Whether the only reason is a full disk: then a later command may succeed.
        is_full: bool,
    },
}

/// Starts a task that makes a part of the engine match the image: it calls `follow` now and after each change, also if
/// no call of this node proposed it. `follow` may block. It returns whether the part matches the image; if not, it is
/// called again later.
///
/// The task does not keep the part alive.
pub fn follow_image<T: ?Sized + Send + Sync + 'static>(
    metadata: &dyn Metadata,
    part: &Arc<T>,
    follow: fn(&Arc<T>) -> bool,
) {
    follow_image_async(metadata, part, move |part| run_blocking(move || follow(&part)));
}

/// Like [`follow_image`], for work that waits and does not block.
pub fn follow_image_async<T: ?Sized + Send + Sync + 'static, F: Future<Output = bool> + Send>(
    metadata: &dyn Metadata,
    part: &Arc<T>,
    follow: impl Fn(Arc<T>) -> F + Send + 'static,
) {
    let part = Arc::downgrade(part);
    let changes = metadata.changes();
    spawn_task(&Handle::current(), async move {
        let _vital = Vital;
        while let Some(part) = part.upgrade() {
            let Some(followed) = changes.read(|count| *count) else { return };
            let matches = follow(part).await;
            let changed = changes.wait_for(|count| (*count != Some(followed)).then_some(()));
            if matches {
                changed.await;
            } else {
                // After the wait it is tried again, whether the image has changed or not.
                let _ = timeout(RETRY_WAIT, changed).await;
            }
        }
    });
}
