//! Uploads, activations and deletions of modules: checked, stored on the disk and in the cluster, and then written to
//! the metadata.
//!
//! Uses that follow the active version are checked with the new one first. This is done without a lock, since modules
//! may be slow. Then the change is made if the uses are still the same; otherwise the checks are repeated.

mod deletion;
mod followers;
pub(crate) mod module_topic;
mod trials;
mod uploads;
mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use levada_engine_errors::{GroupError, ModuleError};
use levada_extension::{
    ModuleDescription, ModuleDigest, ModuleLoadError, ModuleTimeLimits, ModuleVersion, ModuleWork, ModuleWorld, Script,
};
use levada_membership::MetadataError;
use levada_metadata::{Command, Image, ModuleImage, ModuleUse, ModuleVersionImage, Refusal};
use levada_model::json::read_tree;
use levada_model::limits::{MODULE_TIME_LIMIT_MS, MODULES_MAX};
use levada_model::{ModuleName, ModuleRef, Principal, Resource, ShareUse, ShareUsed, Timestamp, check_share};
use levada_module_registry::{ModuleSource, config_error};
use levada_node_context::{ANSWER_WAIT_MAX, CatchUp, Context};
use levada_running_coordinators::{AssignorVote, Groups};
use levada_threads::run_blocking;
use serde_json::Value;
use tokio::time::timeout;

use crate::services::service::Service;
use crate::topics::TopicChanges;
use followers::{Follower, check_follower, followers, processor_with_state, used_by};
use module_topic::{ModuleTopic, Upload};
pub use trials::TrialInfo;
pub(crate) use uploads::ModuleCode;
pub use warnings::ModuleWarning;

/// A module of the registry.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleInfo {
    pub name: ModuleName,
    /// The principal that uploaded its first version.
    pub owner: Principal,
    /// The version that its name means without a number.
    pub active_version: u32,
    /// The versions, sorted by number.
    pub versions: Vec<ModuleVersionInfo>,
    /// The uses of all versions, as far as the caller may describe them.
    pub used_by: Vec<ModuleUse>,
    /// The trial of the last activation.
    pub trial: Option<TrialInfo>,
    /// The module's time limits on this node.
    pub time_limits: ModuleTimeLimits,
    /// The largest ones that this node allows.
    pub time_limits_max: ModuleTimeLimits,
    /// The warnings about uses that the caller may describe. Only an activation returns those about partitioners.
    pub warnings: Vec<ModuleWarning>,
}

/// One version of a module.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleVersionInfo {
    /// The version number, from 1.
    pub version: u32,
    /// The digest of its bytes.
    pub digest: ModuleDigest,
    /// The number of its uploaded bytes.
    pub size_bytes: u64,
    /// The digest of the interpreter, if the version is a script.
    pub interpreter: Option<ModuleDigest>,
    pub worlds: Vec<ModuleWorld>,
    /// A JSON Schema of its config; none accepts every config.
    pub config_schema: Option<Value>,
    pub created_at: Timestamp,
}

/// The result of an upload.
#[derive(Clone, Debug, PartialEq)]
pub struct PutModule {
    pub module: ModuleInfo,
    /// The version that has these bytes.
    pub version: u32,
    pub created: bool,
}

/// Changes the modules of the registry.
pub(crate) struct ModuleChanges {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    groups: Arc<Groups>,
    service: Arc<dyn Service>,
    pub(crate) topic: Arc<ModuleTopic>,
}

/// A change of a module.
struct Change {
    who: Principal,
    name: ModuleName,
    version: Arc<ModuleVersionImage>,
    number: u32,
    /// The version, loaded, if it becomes the active one.
    active: Option<Arc<dyn ModuleVersion>>,
    /// The bytes of the version, or `None` if it is only activated.
    wasm: Option<Bytes>,
    /// The new chunks of the version in the cluster.
    upload: Option<Upload>,
    /// The length of the version's trial, if it is only activated.
    trial_ms: Option<u64>,
}

impl ModuleChanges {
    pub(crate) fn new(topics: Arc<TopicChanges>, groups: Arc<Groups>, service: Arc<dyn Service>) -> Self {
        Self { context: topics.context().clone(), topic: ModuleTopic::new(topics.clone()), topics, groups, service }
    }

    /// Changes the active version, or begins or ends its trial.
    pub(crate) async fn activate(
        self: &Arc<Self>,
        who: Principal,
        name: ModuleName,
        number: u32,
        trial_ms: Option<u64>,
    ) -> Result<ModuleInfo, ModuleError> {
        let module = ModuleRef { name: name.clone(), version: Some(number) };
        let version = self.context.modules.version(&module).await?;
        self.context.catch_up().await?;
        if trial_ms.is_none()
            && let Some(module) = self.context.metadata.image().modules.get(&name)
            && module.active == number
            && module.running_trial(self.context.directory.now()).is_none()
        {
            return self.get(&name).await;
        }
        let active = Some(version);
        let version = self.context.modules.resolve(&module)?.1;
        let change = Change { who, name, version, number, active, wasm: None, upload: None, trial_ms };
        self.change(change).await
    }

    /// Sets the time limits that are given.
    pub(crate) async fn limit(
        &self,
        who: Principal,
        name: ModuleName,
        record_ms: Option<u64>,
        start_ms: Option<u64>,
    ) -> Result<ModuleInfo, ModuleError> {
        let max = self.context.modules.time_limits_max();
        check_time_limit("record_ms", record_ms, max.record_ms)?;
        check_time_limit("start_ms", start_ms, max.start_ms)?;
        if record_ms.or(start_ms).is_some() {
            self.propose(&who, Command::LimitModule { name: name.clone(), record_ms, start_ms }, |_| true).await?;
            self.announce().await;
        }
        self.get(&name).await
    }

    /// Deletes a module that is not in use.
    pub(crate) async fn delete(self: &Arc<Self>, who: Principal, name: ModuleName) -> Result<(), ModuleError> {
        let no_joins = self.context.modules.joins.clone().write_owned().await;
        let votes = self.votes().await?;
        if votes.iter().any(|vote| vote.module.name == name) {
            let by = used_by(&self.context.metadata.image(), &votes, &name);
            return Err(ModuleError::InUse { by, module: ModuleRef { name, version: None } });
        }
        let command = Command::DeleteModule { name: name.clone() };
        if self.propose(&who, command, |image| !deletion::is_code_of_function(image, &name)).await?.is_none() {
            let reason = "it is the code of a function of SQL; use DROP FUNCTION";
            return Err(ModuleError::VersionNeeded { module: ModuleRef { name, version: None }, reason });
        }
        drop(no_joins);
        self.free_deleted().await;
        Ok(())
    }

    /// All modules of users that the caller may see, by name.
    pub(crate) async fn list(&self, is_visible: impl Fn(&ModuleName) -> bool) -> Vec<ModuleInfo> {
        let image = self.context.metadata.image();
        let votes = self.available_votes().await;
        let interpreters = ModuleImage::interpreter_name();
        let visible = image.modules.iter().filter(|(name, _)| **name != interpreters && is_visible(name));
        visible.map(|(name, module)| self.info(&votes, name, module)).collect()
    }

    /// A module. The uses of groups whose coordinator is not available are missing.
    ///
    /// # Errors
    /// [`ModuleError::NotFound`], [`ModuleError::Cluster`].
    pub(crate) async fn get(&self, name: &ModuleName) -> Result<ModuleInfo, ModuleError> {
        self.context.modules.find(&ModuleRef { name: name.clone(), version: None }).await?;
        let image = self.context.metadata.image();
        let module = image.modules.get(name).ok_or_else(|| ModuleError::NotFound(name.clone()))?;
        Ok(self.info(&self.available_votes().await, name, module))
    }

    /// Stores a version that is loaded, and adds it to the metadata.
    async fn store(
        &self,
        who: Principal,
        name: ModuleName,
        wasm: Bytes,
        version: Arc<dyn ModuleVersion>,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        let digest = version.describe().digest;
        let new = version_image(version.describe(), &wasm, self.context.directory.now())?;
        let image = self.context.metadata.image();
        if let Err(older_node) = image.nodes.require_upgrade("a WebAssembly proposal or type import of this module") {
            let host = self.context.modules.host()?.clone();
            let bytes = wasm.clone();
            if run_blocking(move || host.needs_upgrade(&bytes)).await {
                return Err(older_node.into());
            }
        }
        // Before the metadata name it, so that it is not loaded again.
        self.context.modules.add_loaded(digest, version.clone());
        let existing = image.modules.get(&name);
        let known = existing.and_then(|module| module.number_of(digest));
        let number = known.unwrap_or_else(|| existing.map_or(1, |module| module.next_number()));
        let change = Change {
            who,
            name: name.clone(),
            version: Arc::new(new),
            number,
            active: activate.then(|| self.context.modules.copy_for(&name, &*version)),
            wasm: Some(wasm),
            upload: None,
            trial_ms: None,
        };
        let module = self.change(change).await?;
        let number =
            module.versions.iter().find(|stored| stored.digest == digest).map_or(number, |stored| stored.version);
        Ok(PutModule { module, version: number, created: known.is_none() })
    }

    /// Makes a change. Returns when all nodes that answer use it.
    async fn change(&self, mut change: Change) -> Result<ModuleInfo, ModuleError> {
        loop {
            match self.try_change(&mut change).await {
                Ok(None) => {}
                Ok(Some(image)) => {
                    self.announce().await;
                    let name = &change.name;
                    let module = image.modules.get(name).ok_or_else(|| ModuleError::NotFound(name.clone()))?;
                    let mut warnings = warnings::of_aggregates(&image, name);
                    if let Some(active) = &change.active {
                        warnings.extend(warnings::of_partitioners(&image, name, active.describe()));
                    }
                    return Ok(ModuleInfo { warnings, ..self.info(&self.available_votes().await, name, module) });
                }
                Err(error) => {
                    if change.upload.is_some() && !matches!(error, ModuleError::Cluster(_)) {
                        self.topic.sweep().await;
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Checks the uses that follow the active version, and makes a change if they are still the same; otherwise returns
    /// none.
    async fn try_change(&self, change: &mut Change) -> Result<Option<Arc<Image>>, ModuleError> {
        let checked = match &change.active {
            Some(active) => self.check_followers(&change.who, &change.name, (active.clone(), change.number)).await?,
            None => BTreeSet::new(),
        };
        // First, because the nodes that have the state test the version.
        self.store_bytes(change).await?;
        let Change { who, name, version, active, wasm, upload, .. } = &*change;
        let before = self.context.metadata.image();
        let activation = match wasm {
            Some(_) => None,
            None => Some(self.activation(&before, change, checked.iter()).await?),
        };
        // A trial finds such a failure itself, and rolls back.
        if change.trial_ms.is_none() && active.is_some() {
            self.service.check_activation(who, name, version).await?;
        }
        let processors: Vec<_> = checked.iter().filter_map(processor_with_state).collect();
        for processor in &processors {
            self.service.check_version(processor, version.clone()).await?;
        }
        let (no_joins, votes) = match active {
            Some(_) => (Some(self.context.modules.joins.write().await), self.votes().await?),
            None => (None, Vec::new()),
        };
        let exists = self.context.metadata.image().modules.contains_key(name);
        let command = match activation {
            Some(command) => command,
            None => {
                // Another principal may have created the module during the upload.
                self.context.authorize_put(who, Resource::Module(name), exists)?;
                check_module_share(&self.context.metadata.image(), who, name)?;
                let version = ModuleVersionImage::clone(version);
                let activate = active.is_some();
                Command::PutModule { name: name.clone(), owner: who.without_login(), version, activate }
            }
        };
        let command = if active.is_some() { before.with_pinned_states(name, command) } else { command };
        let changed = self.propose(who, command, |image| {
            let has_bytes = match upload {
                Some(upload) => upload.is_valid(image),
                None => {
                    wasm.is_none()
                        || version.chunks.is_empty()
                        || stored_version(image, change).is_some_and(|stored| stored.chunks == version.chunks)
                }
            };
            has_bytes
                && check_module_share(image, who, name).is_ok()
                && image.modules.contains_key(name) == exists
                && (wasm.is_some() || image.modules.get(name) == before.modules.get(name))
                && (active.is_none() || followers(image, &votes, name) == checked)
        });
        let Some(image) = changed.await? else { return Ok(None) };
        drop(no_joins);
        for processor in &processors {
            self.service.follow_version(processor).await;
        }
        Ok(Some(image))
    }

    /// Stores uploaded bytes in this node's file, and in the cluster unless it has an intact copy.
    async fn store_bytes(&self, change: &mut Change) -> Result<(), ModuleError> {
        let Some(wasm) = &change.wasm else { return Ok(()) };
        let digest = change.version.digest;
        self.context.modules.store_file(digest, wasm.clone()).await?;
        let image = self.context.metadata.image();
        let (chunks, upload) = match (stored_version(&image, change), change.upload.take()) {
            _ if image.was_always_alone() => (Vec::new(), None),
            (_, Some(upload)) if upload.is_valid(&image) => (upload.chunks.clone(), Some(upload)),
            (Some(known), _) if self.topic.read(known).await.is_ok() => (known.chunks.clone(), None),
            _ => self.topic.write(digest, wasm).await.map(|upload| (upload.chunks.clone(), Some(upload)))?,
        };
        (Arc::make_mut(&mut change.version).chunks, change.upload) = (chunks, upload);
        Ok(())
    }

    /// Waits until the other nodes have the change, since a call of a module does not ask which version is active. A
    /// node that does not answer gets it later.
    async fn announce(&self) {
        self.context.ask_others(&CatchUp, ANSWER_WAIT_MAX).await;
    }

    /// Checks whether a version has the worlds, and accepts the configs, of all uses that follow the active one.
    /// Returns them.
    async fn check_followers(
        &self,
        who: &Principal,
        name: &ModuleName,
        (version, number): (Arc<dyn ModuleVersion>, u32),
    ) -> Result<BTreeSet<Follower>, ModuleError> {
        let followers = followers(&self.context.metadata.image(), &self.votes().await?, name);
        let module = ModuleRef { name: name.clone(), version: Some(number) };
        let user = self.context.modules.user(who, Arc::default());
        let versions = [version];
        for follower in &followers {
            let follower = follower.clone();
            let version = versions[0].clone();
            let checked = user.run(&versions, ModuleWork::Process, move || check_follower(&follower, &*version)).await;
            checked.unwrap_or_else(|busy| Err(busy.into())).map_err(|error| config_error(module.clone(), error))?;
        }
        Ok(followers)
    }

    /// The votes for a description, which does not fail or wait long because of a coordinator.
    async fn available_votes(&self) -> Vec<AssignorVote> {
        if !self.context.metadata.image().was_always_alone()
            && let Ok(Ok(votes)) = timeout(ANSWER_WAIT_MAX, self.groups.votes()).await
        {
            return votes;
        }
        self.groups.known_votes()
    }

    async fn votes(&self) -> Result<Vec<AssignorVote>, ModuleError> {
        self.groups.votes().await.map_err(|error| match error {
            GroupError::Cluster(error) => ModuleError::Cluster(error),
            GroupError::Closing => ModuleError::Closing,
            GroupError::Storage(error) => ModuleError::Storage(error),
            error => ModuleError::Busy(format!("the groups that use modules are not known now: {error}")),
        })
    }

    fn info(&self, votes: &[AssignorVote], name: &ModuleName, module: &ModuleImage) -> ModuleInfo {
        let versions = module.numbered_versions().map(|(number, version)| ModuleVersionInfo {
            version: number,
            digest: version.digest,
            size_bytes: version.size_bytes - version.interpreter.map_or(0, |_| Script::HEAD_BYTES as u64),
            interpreter: version.interpreter,
            worlds: version.worlds.clone(),
            config_schema: version.config_schema.clone(),
            created_at: version.created_at,
        });
        let image = self.context.metadata.image();
        ModuleInfo {
            name: name.clone(),
            owner: self.context.access.owner(&module.owner),
            active_version: module.active,
            versions: versions.collect(),
            used_by: used_by(&image, votes, name),
            trial: module.trial.as_ref().map(|trial| TrialInfo::new(trial, self.context.directory.now())),
            time_limits: self.context.modules.time_limits(module),
            time_limits_max: self.context.modules.time_limits_max(),
            warnings: warnings::of_aggregates(&image, name),
        }
    }

    /// Changes the metadata if `condition` is true for them; otherwise returns none.
    async fn propose(
        &self,
        who: &Principal,
        command: Command,
        condition: impl Fn(&Image) -> bool + Send + Sync,
    ) -> Result<Option<Arc<Image>>, ModuleError> {
        let _change = self.topics.begin_change().await?;
        match self.topics.propose_if(self.context.audited(who, command), condition).await {
            Err(MetadataError::Refused(Refusal::ModuleInUse(name))) => {
                let by = used_by(&self.context.metadata.image(), &self.groups.known_votes(), &name);
                Err(ModuleError::InUse { by, module: ModuleRef { name, version: None } })
            }
            change => Ok(change?.map(|change| change.image)),
        }
    }
}

/// The version of a change, if the module has it with chunks.
fn stored_version<'a>(image: &'a Image, change: &Change) -> Option<&'a Arc<ModuleVersionImage>> {
    let module = image.modules.get(&change.name)?;
    module.version(module.number_of(change.version.digest)?).filter(|version| !version.chunks.is_empty())
}

fn version_image(
    description: &ModuleDescription,
    bytes: &[u8],
    now: Timestamp,
) -> Result<ModuleVersionImage, ModuleError> {
    let schema = description.config_schema.as_deref().map(read_tree).transpose();
    let config_schema = schema.map_err(|error| {
        let detail = format!("its config schema is no JSON: {error}");
        ModuleError::Invalid(ModuleLoadError::Description { detail })
    })?;
    Ok(ModuleVersionImage {
        digest: description.digest,
        size_bytes: description.size_bytes,
        worlds: description.worlds.clone(),
        config_schema,
        created_at: now,
        chunks: Vec::new(),
        interpreter: Script::from_bytes(bytes).map(|script| script.interpreter),
    })
}

/// Checks that a module of this name leaves the reserve to other principals.
fn check_module_share(image: &Image, who: &Principal, name: &ModuleName) -> Result<(), ShareUsed> {
    let own = image.modules.values().filter(|module| module.owner == *who).count();
    let new = usize::from(!image.modules.contains_key(name));
    check_share(who, "modules", MODULES_MAX, ShareUse { all: image.modules.len(), own, new })
}

fn check_time_limit(field: &'static str, ms: Option<u64>, max: u64) -> Result<(), ModuleError> {
    let min = *MODULE_TIME_LIMIT_MS.start();
    match ms {
        Some(ms) if !(min..=max).contains(&ms) => Err(ModuleError::TimeLimit { field, ms, min, max }),
        _ => Ok(()),
    }
}
