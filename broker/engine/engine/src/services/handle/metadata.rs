//! How a service reads and changes the metadata, and uses the object store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use levada_engine_errors::TopicError;
use levada_membership::{Change, MetadataError};
use levada_metadata::{Command, Image, Refusal, StoreImage};
use levada_model::{ClusterError, CollectTree, NodeId, Principal};
use levada_node_context::{ANSWER_WAIT_MAX, CatchUp, EngineStore};
use levada_partition::FenceError;
use levada_threads::boxed;
use thiserror::Error;
use tokio::time::timeout;

use super::EngineHandle;
use crate::background::tier::Uploader;
use crate::services::service::{BackupStep, HeldProcessors};
use crate::topics::TopicChanges;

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
    #[error("{0}")]
    Fenced(FenceError),
    #[error("the engine is closing")]
    Closing,
}

/// The metadata.
impl EngineHandle {
    /// The metadata now, as far as this node knows them.
    pub fn image(&self) -> Arc<Image> {
        self.context.metadata.image()
    }

    pub fn topics(&self) -> &Arc<TopicChanges> {
        &self.topics
    }

    /// The `retention.ms` of a topic that is created without one.
    pub fn new_topic_retention_ms(&self) -> i64 {
        self.context.default_retention_ms.unwrap_or(levada_model::TopicConfig::RETENTION_MS_DEFAULT)
    }

    /// Waits until the image and the topics have every change that any node had completed before the call.
    #[boxed]
    pub async fn catch_up(&self) -> Result<(), ClusterError> {
        self.context.catch_up().await
    }

    /// Waits until all other live nodes have every change that any node had completed before the call.
    ///
    /// # Errors
    /// If one of them does not answer in time.
    #[boxed]
    pub async fn catch_up_others(&self) -> Result<(), ClusterError> {
        let answers = self.context.ask_others(&CatchUp, ANSWER_WAIT_MAX).await;
        answers.into_iter().try_for_each(|(_, answer)| answer?)
    }

    /// Returns when the image meets a condition, or the metadata are closed.
    pub async fn wait_for_image(&self, condition: impl Fn(&Image) -> bool) {
        self.context.wait_for_image(condition).await;
    }

    /// Applies a command if the newest image meets a condition; no node changes topics, modules or processors in
    /// between. Returns when the topics match the change. The audit topic names `who`.
    #[boxed]
    pub async fn propose_if(
        &self,
        who: &Principal,
        mut command: Command,
        condition: &(dyn Fn(&Image) -> bool + Sync),
    ) -> Result<Option<Change>, CommandError> {
        let changes = self.topics.begin_change().await.map_err(|error| match error {
            TopicError::Fenced(error) => CommandError::Fenced(error),
            _ => CommandError::Closing,
        })?;
        let before = self.image();
        let mut creates_topic = false;
        if let Command::All(all) = &mut command {
            for part in all {
                if let Command::CreateTopic { name, config, .. } = part {
                    self.context.add_default_settings(name, config);
                    creates_topic = true;
                }
            }
        }
        let change =
            self.topics.propose_if(self.context.audited(who, command), condition).await.map_err(
                |error| match error {
                    MetadataError::Refused(refusal) => CommandError::Refused(refusal),
                    MetadataError::Cluster(error) => CommandError::Cluster(error),
                    MetadataError::Fenced { error, .. } => CommandError::Fenced(error),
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
}

/// The object store.
impl EngineHandle {
    /// The store of this node.
    pub fn store(&self) -> Option<&EngineStore> {
        self.context.store.as_ref()
    }

    /// The store in the metadata. The first call in a cluster creates it. The error is a message for the operator.
    #[boxed]
    pub async fn use_store(&self) -> Result<Arc<StoreImage>, String> {
        self.context.use_store().await
    }

    /// The uploads to the tiers, and their repairs.
    pub fn uploader(&self) -> &Uploader {
        &self.uploader
    }

    /// Makes all live nodes take a step of a backup. Returns the answers of those that confirm it within `wait`.
    #[boxed]
    pub async fn take_backup_step(&self, step: BackupStep, wait: Duration) -> BTreeMap<NodeId, HeldProcessors> {
        let here = timeout(wait, async { self.services.get()?.upgrade()?.follow_backup(step.clone()).await });
        let (here, others) = join(here, self.ask_others(&step, wait)).await;
        let answers = others.into_iter().map(|(node, answer)| (node, answer.ok())).chain([(self.node(), here.ok())]);
        answers.filter_map(|(node, answer)| Some((node, answer??))).collect_tree()
    }

    /// Applies a command that changes no topic, module or processor, and has its own condition. The audit topic names
    /// `who`.
    #[boxed]
    pub async fn propose(&self, who: &Principal, command: Command) -> Result<Change, MetadataError> {
        self.context.metadata.propose(self.context.audited(who, command)).await
    }
}
