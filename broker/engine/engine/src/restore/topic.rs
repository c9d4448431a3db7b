//! Adds a restored topic to a running cluster. Not here: which records the topic gets (`levada_backup`).

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use levada_engine_errors::{ClusterError, ModuleError, ProduceError, TopicError};
use levada_log::StorageError;
use levada_metadata::{Command, RestoredTopicSpec, TopicImage};
use levada_model::{Offset, PartitionIndex, Principal, TopicConfig, TopicId, TopicName};
use levada_node_context::Context;
use levada_partition::FenceError;
use levada_threads::{boxed, run_blocking, run_to_completion};
use serde_json::Value;

use super::{NewDirectoryError, NewLog};
use crate::services::handle::{CommandError, EngineHandle};
use crate::start;
use crate::topics::{remove_directory, restoring_dir};

/// The logs of a topic that does not exist yet, on the disk of this node. They are removed unless the topic is created.
pub struct RestoredLogs {
    context: Arc<Context>,
    topic: Arc<TopicImage>,
}

impl RestoredLogs {
    /// Creates the log of a partition, whose first batch begins at `base`.
    #[boxed]
    pub async fn create_log(&self, partition: PartitionIndex, base: Offset) -> Result<NewLog, NewDirectoryError> {
        let context = self.context.clone();
        let topic = self.topic.clone();
        let created = run_blocking(move || {
            let folder = create_folder(&context, topic.id).map_err(Arc::new)?;
            NewLog::create(&context.directory, &folder, &topic, partition, base)
        });
        created.await
    }
}

impl Drop for RestoredLogs {
    fn drop(&mut self) {
        let folder = restoring_dir(&self.context.directory).join(self.topic.id.to_string());
        self.context.spawn(remove_logs(self.context.clone(), folder));
    }
}

/// The restore of one topic.
impl EngineHandle {
    /// Changes the settings of a topic in a backup so that this cluster accepts them. Returns a warning for each
    /// change.
    #[boxed]
    pub async fn fit_restored_settings(
        &self,
        who: &Principal,
        set: &mut BTreeMap<String, Value>,
    ) -> Result<Vec<String>, TopicError> {
        self.context.check_shared_store("a restored topic")?;
        let mut warnings = Vec::new();
        let nodes = self.image().nodes.members().count();
        if let Some(factor) = set.get_mut("replication.factor").filter(|factor| factor.as_u64() > Some(nodes as u64)) {
            warnings.push(format!("replication.factor is {nodes}, the number of nodes; in the backup it is {factor}"));
            *factor = nodes.into();
        }
        loop {
            match self.context.modules.check_topic_settings(who, &TopicConfig::new(set)?).await {
                Err(TopicError::Module { setting, error }) if is_unusable(&error) => {
                    set.remove(setting);
                    set.remove(&format!("{setting}.config"));
                    warnings
                        .push(format!("the topic has no {setting} any more; set it again before you produce: {error}"));
                }
                checked => return checked.map(|_| warnings),
            }
        }
    }

    /// Checks the storage quotas for a topic of this name, and that this node's disk can take so many bytes.
    pub fn check_restored_size(&self, name: &TopicName, local_bytes: u64) -> Result<(), ProduceError> {
        self.context.storage_quotas.check(name)?;
        let disk = self.context.disks.report_of(self.node());
        if disk.is_some_and(|disk| local_bytes > disk.free_bytes.saturating_sub(disk.min_free_bytes)) {
            return Err(ProduceError::DiskLow { node: self.node() });
        }
        Ok(())
    }

    /// Begins the logs of a topic, which has its new id and settings.
    pub fn begin_restored_logs(&self, topic: TopicImage) -> RestoredLogs {
        RestoredLogs { context: self.context.clone(), topic: Arc::new(topic) }
    }

    /// Creates the topic, even if the caller stops waiting. With `logs`, which are closed, this node becomes the
    /// holder.
    #[boxed]
    pub async fn add_restored_topic(
        &self,
        who: &Principal,
        spec: RestoredTopicSpec,
        logs: Option<RestoredLogs>,
    ) -> Result<(), CommandError> {
        let this = self.clone();
        let who = who.clone();
        run_to_completion(async move { this.propose_restored(&who, spec, logs).await }).await
    }

    async fn propose_restored(
        &self,
        who: &Principal,
        mut spec: RestoredTopicSpec,
        logs: Option<RestoredLogs>,
    ) -> Result<(), CommandError> {
        let context = self.context.clone();
        let id = spec.id;
        let mut moved = Ok(());
        if logs.is_some() {
            spec.holder = Some((self.node(), context.metadata.incarnation()));
            moved = run_blocking(move || move_into_place(&context, id)).await;
        }
        let proposed = match moved {
            Ok(()) => self.propose_if(who, Command::RestoreTopic(Box::new(spec)), &|_| true).await.map(drop),
            Err(error) => Err(CommandError::Fenced(FenceError::new(error))),
        };
        match &proposed {
            Ok(()) => {
                self.topics.follow_image().await;
                self.topics.wait_for_other_nodes().await;
            }
            // The command may still be applied, and then needs the logs.
            Err(
                CommandError::Cluster(ClusterError { possible: true, .. })
                | CommandError::Fenced(FenceError { possible: true, .. }),
            ) => {}
            Err(_) => remove_logs(self.context.clone(), self.context.directory.topic_dir(id)).await,
        }
        proposed
    }
}

/// Whether a later try would find the module unusable too.
fn is_unusable(error: &ModuleError) -> bool {
    use ModuleError::{Config, Invalid, NoHost, NoVersion, NotFound};
    matches!(error, NotFound(_) | NoVersion { .. } | Invalid(_) | Config { .. } | NoHost)
}

/// Creates the folder for the restored logs of a topic, if it does not exist. Blocks.
fn create_folder(context: &Context, topic: TopicId) -> Result<PathBuf, StorageError> {
    let storage = &**context.directory.storage();
    let parent = restoring_dir(&context.directory);
    let folder = parent.join(topic.to_string());
    start::create_dir(storage, &parent)?;
    start::create_dir(storage, &folder)?;
    Ok(folder)
}

/// Moves the logs to where the reconciler opens them, durably. Blocks.
fn move_into_place(context: &Context, topic: TopicId) -> Result<(), StorageError> {
    let directory = &context.directory;
    let folder = create_folder(context, topic)?;
    let storage = &**directory.storage();
    storage.rename(&folder, &directory.topic_dir(topic)).map_err(StorageError::at("rename", &folder))?;
    start::sync_dir(storage, &directory.logs_dir())?;
    start::sync_dir(storage, &restoring_dir(directory))
}

async fn remove_logs(context: Arc<Context>, folder: PathBuf) {
    if let Err(error) = run_blocking(move || remove_directory(&context.directory, &folder)).await {
        tracing::warn!(%error, "the logs of a topic that was not restored stay on the disk");
    }
}
