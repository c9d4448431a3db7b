//! How the engine calls what stands above it, such as the processors. Not here: the calls in the other direction
//! (`handle`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_engine_errors::ModuleError;
use levada_metadata::ModuleVersionImage;
use levada_model::{ModuleDigest, ModuleName, ModuleRef, NodeId, Principal, ProcessorName, TopicId};
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_threads::boxed;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Processors, each with the nodes of its tasks.
pub type HeldProcessors = BTreeMap<ProcessorName, BTreeSet<NodeId>>;

/// What a backup asks of the processors on each node, in this order. A node answers with none if it cannot confirm the
/// step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum BackupStep {
    /// The tasks commit, and wait. Until the end, they delete nothing, and compaction leaves out all later records.
    Hold {
        /// The id of the backup, which is the same in all its steps.
        id: Uuid,
        /// The time after which the node takes the last step by itself.
        keep: Duration,
        /// The compacted topics that processors write.
        compacted: Vec<TopicId>,
    },
    /// The tasks continue. The answer has the processors whose tasks on this node had no uncommitted work since the
    /// first answer.
    Release {
        /// The id that the first step named.
        id: Uuid,
    },
    /// Deletions and compaction continue. An answer confirms that they have waited until now.
    End {
        /// The id that the first step named.
        id: Uuid,
    },
}

impl BackupStep {
    /// How long a backup waits for the answers to its first step.
    pub const HOLD_ANSWER_WAIT: Duration = Duration::from_secs(5);
    /// The time after which a node releases its tasks by itself.
    pub const HOLD_MAX: Duration = Duration::from_secs(10);
}

impl PeerCall for BackupStep {
    const NAME: &'static str = "backup-step";
    type Response = Option<HeldProcessors>;
}

/// A part of the node that stands above the engine, and that starts and stops with it. See
/// [`Engine::open_with`](crate::Engine::open_with).
///
/// Duties: it uses the engine only through its [`EngineHandle`](crate::EngineHandle), and starts no work before the
/// first [`follow_image`](Self::follow_image).
pub trait Service: Send + Sync + 'static {
    /// Makes its work match the metadata. The engine calls this when the node's topics are open, and after each change.
    /// It may block. If it returns false, it is called again later.
    fn follow_image(&self) -> bool;

    /// Answers a call of another node that the engine does not know, once the node is ready. It rejects a call that it
    /// does not know either with [`PeerRejection::UnknownCall`].
    #[boxed]
    async fn serve_peer(&self, name: &str, _message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        Err(PeerRejection::UnknownCall(name.to_owned()))
    }

    /// Tests whether a version of a module can take over the state of a processor, before the version becomes active.
    #[boxed]
    async fn check_version(&self, _name: &ProcessorName, _version: Arc<ModuleVersionImage>) -> Result<(), ModuleError> {
        Ok(())
    }

    /// Tests whether its work can continue with a version, before `who` makes the version active without a trial.
    #[boxed]
    async fn check_activation(
        &self,
        _who: &Principal,
        _name: &ModuleName,
        _version: &Arc<ModuleVersionImage>,
    ) -> Result<(), ModuleError> {
        Ok(())
    }

    /// Fails if its stored state needs a version that is about to be deleted.
    #[boxed]
    async fn check_deletion(&self, _module: &ModuleRef, _digest: ModuleDigest) -> Result<(), ModuleError> {
        Ok(())
    }

    /// Waits until a processor no longer uses the version that was active before.
    #[boxed]
    async fn follow_version(&self, _name: &ProcessorName) {}

    /// Takes a step of a backup, if it has tasks.
    #[boxed]
    async fn follow_backup(&self, _step: BackupStep) -> Option<HeldProcessors> {
        None
    }

    /// Ends its work, and waits for that. The engine has handed over its partitions, and closes afterwards.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Ends its work without waiting, because the engine is dropped.
    fn abort(&self);
}

/// All services of an engine as one; there may be none.
pub(crate) struct Services(pub(crate) Vec<Arc<dyn Service>>);

impl Service for Services {
    fn follow_image(&self) -> bool {
        self.0.iter().filter(|service| !service.follow_image()).count() == 0
    }

    #[boxed]
    async fn serve_peer(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        for service in &self.0 {
            match service.serve_peer(name, message.clone()).await {
                Err(PeerRejection::UnknownCall(_)) => (),
                answer => return answer,
            }
        }
        Err(PeerRejection::UnknownCall(name.to_owned()))
    }

    #[boxed]
    async fn check_version(&self, name: &ProcessorName, version: Arc<ModuleVersionImage>) -> Result<(), ModuleError> {
        for service in &self.0 {
            service.check_version(name, version.clone()).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn check_activation(
        &self,
        who: &Principal,
        name: &ModuleName,
        version: &Arc<ModuleVersionImage>,
    ) -> Result<(), ModuleError> {
        for service in &self.0 {
            service.check_activation(who, name, version).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn check_deletion(&self, module: &ModuleRef, digest: ModuleDigest) -> Result<(), ModuleError> {
        for service in &self.0 {
            service.check_deletion(module, digest).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn follow_version(&self, name: &ProcessorName) {
        for service in &self.0 {
            service.follow_version(name).await;
        }
    }

    #[boxed]
    async fn follow_backup(&self, step: BackupStep) -> Option<HeldProcessors> {
        for service in &self.0 {
            if let Some(held) = service.follow_backup(step.clone()).await {
                return Some(held);
            }
        }
        None
    }

    #[boxed]
    async fn stop(&self) {
        for service in &self.0 {
            service.stop().await;
        }
    }

    fn abort(&self) {
        self.0.iter().for_each(|service| service.abort());
    }
}
