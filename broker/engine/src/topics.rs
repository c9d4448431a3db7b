//! Changes of topics: create, alter, delete, truncate. Each is a command to the metadata, and the reconciler makes the running
//! topics match them. Not here: who may do it (`calls`).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use levada_model::{ConfigError, ConfigKey, Offset, PartitionIndex, TopicConfig, TopicId, TopicName, limits};
use levada_partition::{Partition, WriteFailure, random_id, run_blocking};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use serde_json::Value;

mod full_disk;
mod reconcile;
mod switch;
mod types;

pub(crate) use full_disk::Reserve;
pub(crate) use reconcile::Reconciler;
pub use types::{
    AlterTopic, CreateTopic, PartitionDescription, PartitionState, TopicDescription, TopicPage, Truncated,
};

use crate::catalog::{Topic, TopicState};
use crate::context::{Context, NODE};
use crate::error::{ModuleError, TopicError};
use crate::metadata::{Change, Command, Image, MetadataError, ModuleSetting, Refusal, wait};
use crate::modules::CheckedSettings;

/// Changes topics, and orders all changes of the metadata.
pub(crate) struct TopicChanges {
    context: Arc<Context>,
    reconciler: Reconciler,
    /// Locked for reading by each change of topics, modules and processors until it is complete, and for writing by work
    /// that must not run at the same time as a change.
    changes: RwLock<()>,
    /// Locked from the check of what a command depends on until the metadata have the command.
    proposals: Mutex<()>,
    reserve: Reserve,
    /// Called when a full disk has space again.
    after_full_disk: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

/// Why a command was not applied.
pub(crate) enum ProposeError {
    /// The metadata do not allow it; nothing was changed.
    Refused(Refusal),
    /// The disk failed or is full.
    Fenced {
        /// What happened.
        reason: String,
        /// Whether the change may be stored.
        possible: bool,
    },
}

impl TopicChanges {
    pub(crate) fn new(context: Arc<Context>, reconciler: Reconciler, reserve: Reserve) -> Self {
        let (changes, proposals, after_full_disk) = (RwLock::new(()), Mutex::new(()), OnceLock::new());
        Self { context, reconciler, changes, proposals, reserve, after_full_disk }
    }

    /// What all parts of the engine share.
    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    /// Makes a topic match the metadata. Blocks.
    ///
    /// # Errors
    /// As [`Reconciler::follow`].
    pub(crate) fn reconcile(&self, name: &TopicName) -> Result<(), crate::error::OpenError> {
        self.reconciler.follow(name)
    }

    /// Makes all topics match the metadata, also after commands that no call of this node proposed. Returns false if that
    /// may succeed later. Blocks.
    pub(crate) fn follow_image(&self) -> bool {
        let mut matches = true;
        for name in self.reconciler.differences() {
            let Ok(_changes) = self.begin_change() else { return !self.context.directory.is_full() };
            if let Err(error) = self.reconcile(&name) {
                tracing::warn!(topic = %name, %error, "the topic does not match its metadata");
                if !error.is_out_of_files() {
                    self.context.directory.fence(&error);
                }
                matches = false;
            }
        }
        matches
    }

    /// Waits until no change runs. None begins while the guard exists.
    pub(crate) fn lock(&self) -> RwLockWriteGuard<'_, ()> {
        self.changes.write()
    }

    /// Applies a command if `condition` is true for the metadata; no other command is applied in between. The caller has begun
    /// a change. Blocks.
    pub(crate) fn propose_if(
        &self,
        command: Command,
        condition: impl FnOnce(&Image) -> bool,
    ) -> Result<Option<Change>, ProposeError> {
        let _proposals = self.proposals.lock();
        if !condition(&self.context.metadata.image()) {
            return Ok(None);
        }
        match wait(self.context.metadata.propose(command)) {
            Ok(change) => Ok(Some(change)),
            Err(MetadataError::Refused(refusal)) => Err(ProposeError::Refused(refusal)),
            Err(MetadataError::Unavailable { reason, possible, is_full }) => {
                let reason = self.context.directory.fence_as(&reason, is_full).to_string();
                Err(ProposeError::Fenced { reason, possible })
            }
        }
    }

    /// The topic of this name, created if there is none.
    pub(crate) async fn ensure_topic(self: &Arc<Self>, new: CreateTopic) -> Result<Arc<Topic>, TopicError> {
        loop {
            if let Some(topic) = self.context.catalog.get(&new.name) {
                return Ok(topic);
            }
            let (changes, new) = (self.clone(), new.clone());
            let created = run_blocking(move || match changes.create_topic(new) {
                Err(TopicError::Exists(name)) => {
                    // Another request was first. It handles the error, if there is one.
                    drop(changes.reconciler.follow(&name));
                    None
                }
                created => Some(created),
            });
            if let Some(created) = created.await {
                return created;
            }
        }
    }

    /// Creates a topic, also one of the broker's own.
    pub(crate) fn create_topic(&self, new: CreateTopic) -> Result<Arc<Topic>, TopicError> {
        let CreateTopic { name, partitions, config: set } = new;
        let config = TopicConfig::new(&set)?;
        let id = TopicId(random_id());
        let create = Command::CreateTopic { name: name.clone(), id, partitions, config: set };
        let (_changes, topic) = loop {
            let checked = self.context.modules.check_topic_settings(&config)?;
            let changes = self.begin_change()?;
            // If the topic cannot be opened, it is deleted again before anything else can open it.
            let topic = self.reconciler.lock(&name);
            if self.propose(create.clone(), |_| self.context.modules.are_active(checked.digests()))? {
                break (changes, topic);
            }
        };
        if let Err(error) = topic.follow() {
            // If the deletion fails too, the next start creates the topic.
            let is_taken_back =
                wait(self.context.metadata.propose(Command::DeleteTopic { name: name.clone() })).is_ok();
            let is_out_of_files = is_taken_back && error.is_out_of_files();
            let error = if is_out_of_files { TopicError::OutOfFiles } else { self.fenced(&error, !is_taken_back) };
            drop(topic.follow());
            return Err(error);
        }
        drop(topic);
        // Another request may have deleted it again.
        self.context.catalog.get(&name).filter(|topic| topic.id() == id).ok_or(TopicError::NotFound(name))
    }

    /// Changes a topic. The change is made even if the caller stops waiting.
    pub(crate) async fn alter_topic(
        self: &Arc<Self>,
        name: &TopicName,
        change: AlterTopic,
    ) -> Result<Arc<Topic>, TopicError> {
        let turn = self.switch_turn(name, &change).await;
        let (changes, name) = (self.clone(), name.clone());
        let altered = run_blocking(move || {
            let _turn = turn;
            changes.alter(&name, &change)
        });
        altered.await
    }

    fn alter(&self, name: &TopicName, change: &AlterTopic) -> Result<Arc<Topic>, TopicError> {
        let checked_ends = self.check_keys(name, change)?;
        let AlterTopic { partitions, if_version, .. } = *change;
        loop {
            let checked = self.check_altered_modules(name, change)?;
            let _changes = self.begin_change()?;
            let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
            let state = topic.state_full();
            let config = changed(&state, change)?;
            let switch = self.require_keys(&topic, &config, &checked_ends)?;
            let alter =
                Command::AlterTopic { name: name.clone(), if_version, partitions, config: change.config.clone() };
            let is_proposed = self.propose(alter, |image| {
                image.topics.get(name).is_some_and(|it| Arc::ptr_eq(it, &state.image))
                    && checked.is_none_or(|checked| {
                        checked.is_of(&config) && self.context.modules.are_active(checked.digests())
                    })
            })?;
            if is_proposed {
                switch.keep();
            }
            // If the topic did not match its metadata, another change is under way.
            self.reconciler.follow(name).map_err(|error| self.fenced(&error, is_proposed))?;
            if is_proposed {
                return Ok(topic);
            }
        }
    }

    /// Checks whether a topic could be created now. Blocks.
    pub(crate) fn check_new_topic(&self, new: CreateTopic) -> Result<(), TopicError> {
        self.context.modules.check_topic_settings(&TopicConfig::new(&new.config)?)?;
        if self.context.catalog.get(&new.name).is_some() {
            return Err(TopicError::Exists(new.name));
        }
        check_partition_count(new.partitions)
    }

    /// Checks whether a topic could be changed now. Blocks.
    pub(crate) fn check_change(&self, name: &TopicName, change: &AlterTopic) -> Result<(), TopicError> {
        let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        changed(&topic.state(), change)?;
        self.check_altered_modules(name, change)?;
        self.check_keys(name, change)?;
        change.partitions.map_or(Ok(()), check_partition_count)
    }

    /// Checks the modules of a change that names one or its config.
    fn check_altered_modules(
        &self,
        name: &TopicName,
        change: &AlterTopic,
    ) -> Result<Option<CheckedSettings>, TopicError> {
        let names = [ModuleSetting::Partitioner.name(), ModuleSetting::Validator.name()];
        let names_module = change.config.keys().any(|setting| names.iter().any(|module| setting.starts_with(module)));
        match self.context.catalog.get(name) {
            Some(topic) if names_module => {
                self.context.modules.check_topic_settings(&changed(&topic.state(), change)?).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Deletes a topic with all its records.
    pub(crate) fn delete_topic(&self, name: &TopicName) -> Result<(), TopicError> {
        self.remove(|| self.delete_topic_files(name))
    }

    fn delete_topic_files(&self, name: &TopicName) -> Result<(), TopicError> {
        let _changes = self.begin_removal()?;
        let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        topic.state().partitions().try_for_each(|partition| partition.check_removable(topic.id()))?;
        self.propose(Command::DeleteTopic { name: name.clone() }, |_| true)?;
        // An error would be that of a new topic of this name, and its creator handles it.
        drop(self.reconciler.follow(name));
        Ok(())
    }

    /// Removes the records of these partitions before these offsets.
    pub(crate) fn truncate_topic(
        &self,
        name: &TopicName,
        offsets: &[(PartitionIndex, Offset)],
    ) -> Result<Vec<Truncated>, TopicError> {
        self.remove(|| self.truncate_logs(name, offsets))
    }

    fn truncate_logs(
        &self,
        name: &TopicName,
        offsets: &[(PartitionIndex, Offset)],
    ) -> Result<Vec<Truncated>, TopicError> {
        let _changes = self.begin_removal()?;
        let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        let state = topic.state();
        let mut wanted = Vec::with_capacity(offsets.len());
        for (position, (index, before)) in offsets.iter().enumerate() {
            let partition = state
                .partition(*index)
                .ok_or_else(|| TopicError::NoPartition { topic: name.clone(), partition: *index })?;
            if offsets[..position].iter().any(|(other, _)| other == index) {
                return Err(TopicError::Repeated(*index));
            }
            partition.check_available()?;
            let high_watermark = partition.high_watermark();
            if *before > high_watermark {
                return Err(TopicError::BeyondEnd { partition: *index, before: *before, high_watermark });
            }
            wanted.push((partition, *before));
        }
        let truncated = wanted.into_iter().map(|(partition, before)| {
            let log_start_offset = partition.truncate_front(before).map_err(|error| match error {
                error if error.is_out_of_files() => TopicError::OutOfFiles,
                error => self.fenced(&error, true),
            })?;
            Ok(Truncated { partition: partition.index(), log_start_offset })
        });
        truncated.collect()
    }

    /// Begins a change. The engine does not close before the returned lock is released.
    pub(crate) fn begin_change(&self) -> Result<RwLockReadGuard<'_, ()>, TopicError> {
        let changes = self.changes.read();
        if self.context.is_closing() {
            return Err(TopicError::Closing);
        }
        match self.context.directory.fenced() {
            Some(reason) => Err(TopicError::Fenced { reason: reason.to_string(), possible: false }),
            None => Ok(changes),
        }
    }

    /// Begins a removal, which a full disk does not prevent.
    fn begin_removal(&self) -> Result<RwLockReadGuard<'_, ()>, TopicError> {
        if self.context.directory.is_full() {
            let changes = self.changes.write();
            if self.context.is_closing() {
                return Err(TopicError::Closing);
            }
            if self.context.directory.is_full() {
                self.make_room_for_removal();
                return Ok(RwLockWriteGuard::downgrade(changes));
            }
        }
        self.begin_change()
    }

    /// As [`propose_if`](Self::propose_if); returns whether the command was applied.
    fn propose(&self, command: Command, condition: impl FnOnce(&Image) -> bool) -> Result<bool, TopicError> {
        let refusal = match self.propose_if(command, condition) {
            Ok(change) => return Ok(change.is_some()),
            Err(ProposeError::Fenced { reason, possible }) => return Err(TopicError::Fenced { reason, possible }),
            Err(ProposeError::Refused(refusal)) => refusal,
        };
        Err(match refusal {
            Refusal::Exists(name) => TopicError::Exists(name),
            Refusal::NotFound(name) => TopicError::NotFound(name),
            Refusal::VersionMismatch { name, version } => TopicError::VersionMismatch { name, version },
            Refusal::PartitionCount { got } => TopicError::PartitionCount { got, max: limits::PARTITIONS_MAX },
            // It was there when the change was checked.
            Refusal::MissingModule { setting, module } => {
                TopicError::Module { setting: setting.name(), error: Box::new(ModuleError::NotFound(module.name)) }
            }
            refusal => TopicError::Fenced { reason: refusal.to_string(), possible: false },
        })
    }

    /// A disk that fails for one thing is not trusted with the next.
    fn fenced(&self, error: &impl WriteFailure, possible: bool) -> TopicError {
        TopicError::Fenced { reason: self.context.directory.fence(error).to_string(), possible }
    }
}

fn check_partition_count(got: u32) -> Result<(), TopicError> {
    let max = limits::PARTITIONS_MAX;
    if (1..=max).contains(&got) { Ok(()) } else { Err(TopicError::PartitionCount { got, max }) }
}

/// The settings that hold after a change.
fn changed(state: &TopicState, change: &AlterTopic) -> Result<TopicConfig, TopicError> {
    let mut set = state.image.config.clone();
    for (setting, value) in &change.config {
        match value {
            Some(value) => set.insert(setting.clone(), value.clone()),
            None => set.remove(setting),
        };
    }
    let config = TopicConfig::new(&set)?;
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

/// A topic with its partitions.
pub(crate) fn describe(topic: &Topic) -> TopicDescription {
    let state = topic.state();
    let (partitioner_fallbacks, partitioner_fault) = topic.fallbacks().seen();
    TopicDescription {
        name: topic.name().clone(),
        id: topic.id(),
        internal: topic.name().is_internal(),
        version: state.image.version,
        partition_count: state.active_count,
        partitions: state.partitions().map(|partition| describe_partition(partition, state.active_count)).collect(),
        config: state.image.config.clone(),
        effective_config: TopicConfig::effective(&state.image.config),
        partitioner_fallbacks,
        partitioner_fault,
    }
}

fn describe_partition(partition: &Partition, active_count: u32) -> PartitionDescription {
    PartitionDescription {
        // First, so that it is not beyond the high watermark.
        last_stable_offset: partition.last_stable_offset(),
        partition: partition.index(),
        leader: NODE,
        leader_epoch: partition.leader_epoch(),
        replicas: vec![NODE],
        isr: vec![NODE],
        log_start_offset: partition.log_start(),
        high_watermark: partition.high_watermark(),
        size_bytes: partition.size_bytes(),
        state: if partition.index().0 < active_count { PartitionState::Active } else { PartitionState::Retiring },
        unavailable: partition.check_available().err().map(|error| error.reason),
    }
}
