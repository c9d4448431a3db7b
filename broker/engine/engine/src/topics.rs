//! Changes of topics: create, alter, delete, truncate. Each is a command to the metadata, and the reconciler makes the
//! running topics match them. Not here: who may create or alter a topic (`calls`).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use levada_engine_errors::{ClusterError, ModuleError, OpenError, TopicError};
use levada_membership::{Change, MetadataError};
use levada_metadata::{Command, Image, MirrorChange, ModuleSetting, Refusal};
use levada_model::{ConfigError, ConfigKey, NodeId, Principal, TopicConfig, TopicId, TopicName, limits};
use levada_module_registry::CheckedSettings;
use levada_node_context::{CatchUp, Context};
use levada_partition::{FenceError, WriteFailure};
use levada_running_coordinators::QueueHolds;
use levada_threads::{boxed, random_id, run_blocking, run_to_completion};
use levada_topic_catalog::{Topic, TopicState};
use serde_json::Value;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

mod cleanup;
mod delete;
mod describe;
mod directories;
mod full_disk;
mod internal;
mod kept;
mod readers;
mod reconcile;
mod retention;
mod switch;
mod truncate;
mod types;

pub(crate) use describe::{PlacedByKafka, describe, describe_tier, inspect, inspect_partitions, try_catch_up};
pub(crate) use directories::{remove as remove_directory, remove_old_aside, restoring_dir};
pub(crate) use full_disk::Reserve;
pub(crate) use readers::known_readers;
pub use readers::{KnownReader, stored_readers};
pub(crate) use reconcile::Reconciler;
pub(crate) use retention::apply_retention;
pub use types::{AlterTopic, CreateTopic, PartitionDescription, TopicDescription, TopicPage, Truncated};

/// The maximum number of partitions for which one change waits at the same time.
const PARTITIONS_AT_ONCE: usize = 128;
/// How long a change of a topic waits until the other nodes have it.
const OTHER_NODES_WAIT: Duration = Duration::from_secs(2);

/// Changes topics, and orders all changes of the metadata.
pub struct TopicChanges {
    context: Arc<Context>,
    pub(crate) reconciler: Reconciler,
    /// Locked for reading by each change of topics, modules and processors until it is complete, and for writing by
    /// work that must not run at the same time as a change.
    changes: Arc<RwLock<()>>,
    /// Locked while empty partitions are dropped.
    dropping: tokio::sync::Mutex<()>,
    /// A lock for each missing topic that requests need. The first request locks it for writing, and creates the topic.
    first_uses: parking_lot::Mutex<BTreeMap<TopicName, Weak<RwLock<()>>>>,
    reserve: Reserve,
    /// What the queues keep from retention, as of the last maintenance.
    queue_holds: parking_lot::Mutex<QueueHolds>,
    /// Called when a disk that was full or hung accepts writes again.
    after_disk_returns: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl TopicChanges {
    pub(crate) fn new(context: Arc<Context>, reconciler: Reconciler, reserve: Reserve) -> Self {
        Self {
            context,
            reconciler,
            changes: Arc::default(),
            dropping: ().into(),
            first_uses: parking_lot::Mutex::default(),
            reserve,
            queue_holds: parking_lot::Mutex::default(),
            after_disk_returns: OnceLock::new(),
        }
    }

    /// What all parts of the engine share.
    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    /// Makes all topics match the metadata, also after commands that no call of this node proposed. Returns false if
    /// that may succeed later.
    pub(crate) async fn follow_image(self: &Arc<Self>) -> bool {
        let count = self.context.metadata.changes().read(|count| count.unwrap_or(0));
        let names = self.reconciler.differences();
        // First all that needs no proposal, so that a failover waits for none.
        let mut matches = names.is_empty() || self.follow_topics(names.iter().cloned().collect()).await;
        let image = self.context.metadata.image();
        names.iter().for_each(|name| self.context.catalog.follow_tiers(&image, name));
        self.context.followed.modify(|followed| *followed = count.max(*followed));
        for name in names {
            let Ok(_change) = self.begin_change().await else { return self.is_final() };
            matches &= self.reconcile(&name).await.is_ok();
        }
        matches
    }

    async fn follow_topics(self: &Arc<Self>, names: Vec<TopicName>) -> bool {
        let change = self.changes.clone().read_owned().await;
        let followed = self.blocking(move |this| {
            let _change = change;
            let context = &this.context;
            let mut matches = true;
            for name in names {
                // In a cluster, a node whose disk has failed must still give up its leaderships and find the new
                // leaders.
                if context.is_closing() || (context.directory.fenced().is_some() && context.is_alone()) {
                    matches = false;
                } else if let Err(error) = this.reconciler.follow(&name) {
                    tracing::warn!(topic = %name, %error, "the topic does not match its metadata");
                    if !error.is_out_of_files() {
                        context.directory.fence(&error);
                    }
                    matches = false;
                }
            }
            matches || this.is_final()
        });
        followed.await
    }

    /// Whether a later try cannot make topics match the metadata either.
    fn is_final(&self) -> bool {
        self.context.is_closing() || self.context.directory.has_failed()
    }

    async fn blocking<T: Send + 'static>(self: &Arc<Self>, work: impl FnOnce(&Self) -> T + Send + 'static) -> T {
        let this = self.clone();
        run_blocking(move || work(&this)).await
    }

    /// Waits until no change runs. None begins while the guard exists.
    pub(crate) async fn lock(&self) -> OwnedRwLockWriteGuard<()> {
        self.changes.clone().write_owned().await
    }

    /// Applies a command if `condition` is true for the metadata; no node changes topics, modules or processors in
    /// between. The caller has begun a change.
    pub(crate) async fn propose_if(
        &self,
        command: Command,
        condition: impl Fn(&Image) -> bool + Send + Sync,
    ) -> Result<Option<Change>, MetadataError> {
        let command = self.context.metadata.image().with_spread(command);
        self.context.metadata.propose_if(command, &condition).await
    }

    /// The client's next request may go to another node, and should find the change there. A node that does not answer
    /// in time gets it later.
    pub(crate) async fn wait_for_other_nodes(&self) {
        self.context.ask_others(&CatchUp, OTHER_NODES_WAIT).await;
    }

    /// The topic of this name, created if there is none.
    pub(crate) async fn ensure_topic(
        self: &Arc<Self>,
        who: &Principal,
        new: CreateTopic,
    ) -> Result<Arc<Topic>, TopicError> {
        if let Some(topic) = self.context.catalog.get(&new.name) {
            return Ok(topic);
        }
        // Proposals run one after the other, so a crowd of requests waits for the first one and makes none.
        let first_use = self.first_use(&new.name);
        let creating = first_use.try_write();
        if creating.is_err() {
            drop(first_use.read().await);
        }
        loop {
            if let Some(topic) = self.context.catalog.get(&new.name) {
                return Ok(topic);
            }
            match self.create_topic(who, new.clone(), Vec::new()).await {
                // Another request was first. On a single node it deletes a topic that cannot be opened.
                Err(TopicError::Exists(name)) => {
                    if !self.follow_topics(vec![name]).await && self.context.directory.fenced().is_none() {
                        return Err(TopicError::OutOfFiles);
                    }
                }
                created => return created,
            }
        }
    }

    fn first_use(&self, name: &TopicName) -> Arc<RwLock<()>> {
        let mut all = self.first_uses.lock();
        all.retain(|_, lock| lock.strong_count() > 0);
        let lock = all.get(name).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(name.clone(), Arc::downgrade(&lock));
        lock
    }

    /// Creates a topic, also one of the broker's own, with the replicas of each partition if they are given. It is
    /// created even if the caller stops waiting.
    pub(crate) async fn create_topic(
        self: &Arc<Self>,
        who: &Principal,
        new: CreateTopic,
        assignments: Vec<Vec<NodeId>>,
    ) -> Result<Arc<Topic>, TopicError> {
        run_to_completion(self.clone().create(who.clone(), new, assignments)).await
    }

    async fn create(
        self: Arc<Self>,
        who: Principal,
        new: CreateTopic,
        assignments: Vec<Vec<NodeId>>,
    ) -> Result<Arc<Topic>, TopicError> {
        let CreateTopic { name, partitions, config: mut set } = new;
        self.context.add_default_settings(&name, &mut set);
        let config = self.context.check_settings(None, &set)?;
        let id = TopicId(random_id());
        let follows_confluent = !name.is_internal();
        let create =
            Command::CreateTopic { name: name.clone(), id, partitions, config: set, follows_confluent, assignments };
        let create = create.with_result_updates(self.context.metadata.image().update_for_new_topic(&name));
        let opened = loop {
            let checked = self.context.modules.check_topic_settings(&who, &config).await?;
            let _change = self.begin_change().await?;
            if self.propose(&who, create.clone(), |_| self.context.modules.are_active(checked.digests())).await? {
                break self.reconcile(&name).await;
            }
        };
        if let Err(error) = opened {
            self.take_back(&name, id, &error).await?;
        }
        // Another request may have deleted it again.
        self.context.catalog.get(&name).filter(|topic| topic.id() == id).ok_or(TopicError::NotFound(name))
    }

    /// Deletes a new topic that could not be opened, unless it may have records. Succeeds if it has been opened
    /// meanwhile.
    async fn take_back(self: &Arc<Self>, name: &TopicName, id: TopicId, error: &OpenError) -> Result<(), TopicError> {
        // Nothing opens the topic while this is locked.
        let _changes = self.lock().await;
        if self.context.catalog.get(name).is_some() {
            return Ok(());
        }
        // Other nodes may serve it already. And if the deletion fails too, the next start creates the topic.
        let broker = Principal::broker();
        let delete = self.propose(&broker, Command::DeleteTopic { name: name.clone() }, |image| {
            self.context.is_alone() && image.topics.get(name).is_some_and(|topic| topic.id == id)
        });
        let is_taken_back = matches!(delete.await, Ok(true));
        let error = match error.is_out_of_files() {
            true if is_taken_back => TopicError::OutOfFiles,
            true => TopicError::Fenced(FenceError::new(error).or_possible(true)),
            false => self.fenced(error, !is_taken_back),
        };
        if is_taken_back {
            drop(self.reconcile(name).await);
        }
        Err(error)
    }

    /// Changes a topic. The change is made even if the caller stops waiting.
    pub(crate) async fn alter_topic(
        self: &Arc<Self>,
        who: &Principal,
        name: &TopicName,
        mut change: AlterTopic,
    ) -> Result<Arc<Topic>, TopicError> {
        if let Some(reset @ None) = change.config.get_mut(TopicConfig::RETENTION) {
            *reset = self.context.default_retention_of(name).map(Value::from);
        }
        self.context.catch_up().await?;
        let switch_lock = self.lock_for_switch(name, &change).await;
        let changes = self.clone();
        let who = who.clone();
        let name = name.clone();
        let altered = run_to_completion(async move {
            let _switch_lock = switch_lock;
            changes.alter(&who, &name, &change).await
        });
        altered.await
    }

    async fn alter(
        self: &Arc<Self>,
        who: &Principal,
        name: &TopicName,
        change: &AlterTopic,
    ) -> Result<Arc<Topic>, TopicError> {
        self.check_partition_count(name, change).await?;
        let checked_ends = self.check_keys(name, change).await?;
        loop {
            let checked = self.check_altered_modules(who, name, change).await?;
            let _changes =
                if change.is_only_retention() { self.begin_removal().await? } else { self.begin_change().await? };
            let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
            let state = topic.state_full();
            let config = changed(&self.context, &state, change)?;
            let switch = self.require_keys(&topic, &config, &checked_ends).await?;
            let is_proposed = self.propose(who, alter_command(name, change), |image| {
                image.topics.get(name).is_some_and(|stored| {
                    (stored.id, stored.version) == (topic.id(), state.image.version)
                        && switch.holds(stored, &state.image)
                }) && checked
                    .as_ref()
                    .is_none_or(|checked| checked.is_of(&config) && self.context.modules.are_active(checked.digests()))
            });
            let is_proposed = is_proposed.await;
            if !matches!(is_proposed, Ok(true) | Err(TopicError::Cluster(ClusterError { possible: true, .. }))) {
                switch.give_up().await;
            }
            let is_proposed = is_proposed?;
            // If the topic did not match its metadata, another change is under way.
            self.reconcile(name).await.map_err(|error| self.fenced(&error, is_proposed))?;
            if is_proposed {
                return Ok(topic);
            }
        }
    }

    /// Makes the mirror of a topic, if it has one, warn its readers and copy all tables.
    pub(crate) async fn note_mirror_loss(&self, topic: &TopicName) -> Result<(), TopicError> {
        let image = self.context.metadata.image();
        let mut mirrors = image.mirrors.iter();
        let found = mirrors.find(|(name, row)| row.tables.contains_key(topic) || TopicName::of_mirror(name) == *topic);
        let Some((name, _)) = found else { return Ok(()) };
        let command = Command::ChangeMirror { name: name.clone(), change: MirrorChange::NoteLoss };
        let _change = self.begin_change().await?;
        self.propose(&Principal::broker(), command, |newest| newest.mirrors.contains_key(name)).await.map(drop)
    }

    /// Checks whether a topic could be created now, but not whether `who` may create it.
    #[boxed]
    pub async fn check_new_topic(&self, who: &Principal, new: CreateTopic) -> Result<(), TopicError> {
        self.context.catch_up().await?;
        let CreateTopic { name, partitions, mut config } = new;
        self.context.add_default_settings(&name, &mut config);
        self.context.modules.check_topic_settings(who, &self.context.check_settings(None, &config)?).await?;
        self.check_command(&Command::CreateTopic {
            name,
            id: TopicId(random_id()),
            partitions,
            config,
            follows_confluent: true,
            assignments: Vec::new(),
        })
    }

    /// Checks whether a topic could be changed now.
    pub(crate) async fn check_change(
        self: &Arc<Self>,
        who: &Principal,
        name: &TopicName,
        change: &AlterTopic,
    ) -> Result<(), TopicError> {
        self.context.catch_up().await?;
        let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        changed(&self.context, &topic.state(), change)?;
        self.check_altered_modules(who, name, change).await?;
        self.check_partition_count(name, change).await?;
        self.check_keys(name, change).await?;
        self.check_command(&alter_command(name, change))
    }

    /// Compaction works within one partition, so a tombstone in the new partition of a key leaves its old row.
    async fn check_partition_count(&self, name: &TopicName, change: &AlterTopic) -> Result<(), TopicError> {
        let Some(topic) = self.context.catalog.get(name) else { return Ok(()) };
        let state = topic.state_full();
        if change.may_move_keys
            || change.partitions.is_none_or(|count| count == state.active_count)
            || !changed(&self.context, &state, change)?.cleanup.compact
        {
            return Ok(());
        }
        // Another refusal is more useful.
        self.check_command(&alter_command(name, change))?;
        let partitions = inspect(&self.context, topic).await.partitions;
        let is_empty =
            |its: &PartitionDescription| its.unavailable.is_none() && its.log_start_offset == its.high_watermark;
        if partitions.iter().all(is_empty) { Ok(()) } else { Err(TopicError::KeysWouldMove(name.clone())) }
    }

    fn check_command(&self, command: &Command) -> Result<(), TopicError> {
        Image::clone(&self.context.metadata.image()).apply(command).map(drop).map_err(refused)
    }

    /// Checks the modules of a change that names one or its config.
    async fn check_altered_modules(
        &self,
        who: &Principal,
        name: &TopicName,
        change: &AlterTopic,
    ) -> Result<Option<CheckedSettings>, TopicError> {
        let names = [ModuleSetting::Partitioner.name(), ModuleSetting::Validator.name()];
        let names_module = change.config.keys().any(|setting| names.iter().any(|module| setting.starts_with(module)));
        match self.context.catalog.get(name) {
            Some(topic) if names_module => {
                let config = changed(&self.context, &topic.state(), change)?;
                self.context.modules.check_topic_settings(who, &config).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Begins a change. The engine does not close before the returned lock is released.
    pub(crate) async fn begin_change(&self) -> Result<OwnedRwLockReadGuard<()>, TopicError> {
        let changes = self.changes.clone().read_owned().await;
        if self.context.is_closing() {
            return Err(TopicError::Closing);
        }
        match self.context.directory.fenced() {
            Some(reason) => Err(TopicError::Fenced(FenceError::new(reason))),
            None => Ok(changes),
        }
    }

    /// Begins a removal, which a full disk does not prevent.
    async fn begin_removal(self: &Arc<Self>) -> Result<OwnedRwLockReadGuard<()>, TopicError> {
        match self.while_full(Self::make_room_for_removal).await {
            Some(((), changes)) => Ok(changes.downgrade()),
            None => self.begin_change().await,
        }
    }

    /// Runs [`propose_if`](Self::propose_if) with entries for the audit topic. Returns whether the command was applied.
    async fn propose(
        &self,
        who: &Principal,
        command: Command,
        condition: impl Fn(&Image) -> bool + Send + Sync,
    ) -> Result<bool, TopicError> {
        match self.propose_if(self.context.audited(who, command), condition).await {
            Ok(change) => Ok(change.is_some()),
            Err(MetadataError::Fenced { error, .. }) => Err(TopicError::Fenced(error)),
            Err(MetadataError::Cluster(error)) => Err(error.into()),
            Err(MetadataError::Refused(refusal)) => Err(refused(refusal)),
        }
    }

    /// A disk that fails for one thing is not trusted with the next.
    fn fenced(&self, error: &impl WriteFailure, possible: bool) -> TopicError {
        TopicError::Fenced(FenceError { reason: self.context.directory.fence(error), possible })
    }
}

fn alter_command(name: &TopicName, change: &AlterTopic) -> Command {
    let AlterTopic { partitions, if_version, .. } = *change;
    Command::AlterTopic {
        name: name.clone(),
        if_version,
        partitions,
        config: change.config.clone(),
        assignments: change.assignments.clone(),
    }
}

fn refused(refusal: Refusal) -> TopicError {
    match refusal {
        Refusal::Exists(name) => TopicError::Exists(name),
        Refusal::Mirrored(table) => table.into(),
        Refusal::Assignment(reason) => TopicError::Assignment(reason),
        Refusal::NotFound(name) => TopicError::NotFound(name),
        Refusal::VersionMismatch { name, version } => TopicError::VersionMismatch { name, version },
        Refusal::PartitionCount { got } => TopicError::PartitionCount { got, max: limits::PARTITIONS_MAX },
        Refusal::ReplicationFactor { factor, nodes } => {
            let rule = format!("at most {nodes}, the number of nodes");
            ConfigError::Invalid { name: "replication.factor", rule, value: factor.to_string() }.into()
        }
        // It was there when the change was checked.
        Refusal::MissingModule { setting, module } => {
            TopicError::Module { setting: setting.name(), error: Box::new(ModuleError::NotFound(module.name)) }
        }
        refusal => TopicError::Fenced(FenceError::new(refusal)),
    }
}

/// The settings that hold after a change.
fn changed(context: &Context, state: &TopicState, change: &AlterTopic) -> Result<TopicConfig, TopicError> {
    let mut set = state.image.config.clone();
    for (setting, value) in &change.config {
        match value {
            Some(value) => set.insert(setting.clone(), value.clone()),
            None => set.remove(setting),
        };
    }
    let config = context.check_settings(Some(&state.image.config), &set)?;
    check_names(change.config.keys())?;
    Ok(config)
}

/// A setting that is put back to its default must be one, too.
fn check_names<'a>(mut names: impl Iterator<Item = &'a String>) -> Result<(), ConfigError> {
    match names.find(|name| !ConfigKey::is_known(name)) {
        Some(unknown) => TopicConfig::new(&BTreeMap::from([(unknown.clone(), Value::Null)])).map(drop),
        None => Ok(()),
    }
}
