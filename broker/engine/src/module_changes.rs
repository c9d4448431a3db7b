//! Uploads, activations and deletions of modules: checked, stored on the disk, and then written to the metadata.
//!
//! Uses that follow the active version are checked with the new one first. This is done without a lock, since modules
//! may be slow. Then the change is made if the uses are still the same; otherwise the checks are repeated.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{
    ModuleConfigError, ModuleDescription, ModuleDigest, ModuleLoadError, ModuleVersion, ModuleWorld,
};
use levada_model::{ModuleName, ModuleRef, Principal, ProcessorName, Timestamp, TopicConfig, limits};
use levada_partition::run_blocking;
use serde_json::Value;

use crate::context::Context;
use crate::error::{GroupError, ModuleError, TopicError};
use crate::groups::{AssignorVote, Groups};
use crate::metadata::{
    Command, Image, ModuleImage, ModuleUse, ModuleVersionImage, Refusal, module_uses, topic_modules,
};
use crate::modules::{config_error, host_error};
use crate::topics::{ProposeError, TopicChanges};

/// A module of the registry.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleInfo {
    /// Its name.
    pub name: ModuleName,
    /// The principal that uploaded its first version.
    pub owner: Principal,
    /// The version that its name means without a number.
    pub active_version: u32,
    /// By number.
    pub versions: Vec<ModuleVersionInfo>,
    /// The uses of all versions.
    pub used_by: Vec<ModuleUse>,
}

/// One version of a module.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleVersionInfo {
    /// Its number, from 1.
    pub version: u32,
    /// The digest of its bytes.
    pub digest: ModuleDigest,
    /// The number of its bytes.
    pub size_bytes: u64,
    /// Its worlds.
    pub worlds: Vec<ModuleWorld>,
    /// A JSON Schema of its config; none accepts every config.
    pub config_schema: Option<Value>,
    /// When it was uploaded.
    pub created_at: Timestamp,
}

/// The result of an upload.
#[derive(Clone, Debug, PartialEq)]
pub struct PutModule {
    /// The module.
    pub module: ModuleInfo,
    /// The version that has these bytes.
    pub version: u32,
    /// Whether it is new.
    pub created: bool,
}

/// The result of an async method of a trait object.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The processors whose state a module has made.
pub(crate) trait Aggregations: Send + Sync {
    /// Tests whether a version can take over the state of a processor.
    fn check_version<'a>(
        &'a self,
        name: &'a ProcessorName,
        version: Arc<dyn ModuleVersion>,
    ) -> BoxFuture<'a, Result<(), ModuleError>>;

    /// Waits until the tasks of a processor no longer use the earlier version.
    fn follow_version(self: Arc<Self>, name: &ProcessorName) -> BoxFuture<'static, ()>;
}

/// Changes the modules of the registry.
pub(crate) struct ModuleChanges {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    groups: Arc<Groups>,
    aggregations: Arc<dyn Aggregations>,
}

/// A change of a module.
#[derive(Clone)]
struct Change {
    name: ModuleName,
    /// The new active version, and its number; none if it does not change.
    active: Option<(Arc<dyn ModuleVersion>, u32)>,
    /// Bytes to store.
    wasm: Option<(ModuleDigest, Bytes)>,
    command: Command,
}

/// A use that follows the active version, and its config.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Follower {
    by: ModuleUse,
    config: String,
    /// Whether it is the aggregate of a processor.
    aggregates: bool,
}

impl ModuleChanges {
    pub(crate) fn new(topics: Arc<TopicChanges>, groups: Arc<Groups>, aggregations: Arc<dyn Aggregations>) -> Self {
        Self { context: topics.context().clone(), topics, groups, aggregations }
    }

    /// Adds a version.
    ///
    /// # Errors
    /// See [`ModuleError`].
    pub(crate) async fn put(
        self: &Arc<Self>,
        who: Principal,
        name: ModuleName,
        wasm: Bytes,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        let (modules, bytes) = (self.context.modules.clone(), wasm.clone());
        let digest = run_blocking(move || ModuleDigest::of(&bytes)).await;
        modules.begin_upload(digest);
        let put = self.compile_and_store(who, name, wasm, digest, activate).await;
        // If the metadata may have the version, the next start decides.
        if !matches!(put, Err(ModuleError::Fenced { possible: true, .. })) {
            run_blocking(move || modules.end_upload(digest)).await;
        }
        put
    }

    /// Changes the active version.
    ///
    /// # Errors
    /// See [`ModuleError`].
    pub(crate) async fn activate(self: &Arc<Self>, name: ModuleName, number: u32) -> Result<ModuleInfo, ModuleError> {
        let module = ModuleRef { name: name.clone(), version: Some(number) };
        let version = self.context.modules.version(&module).await?;
        let command = Command::ActivateModule { name: name.clone(), version: number };
        let change = Change { name: name.clone(), active: Some((version, number)), wasm: None, command };
        let module = self.change(change).await?;
        Ok(self.info(&self.groups.known_votes(), &name, &module))
    }

    /// Deletes a module that is not in use.
    ///
    /// # Errors
    /// See [`ModuleError`].
    pub(crate) async fn delete(self: &Arc<Self>, name: ModuleName) -> Result<(), ModuleError> {
        let no_joins = self.context.modules.joins.clone().write_owned().await;
        let votes = self.votes().await?;
        if votes.iter().any(|vote| vote.module.name == name) {
            let by = used_by(&self.context.metadata.image(), &votes, &name);
            return Err(ModuleError::InUse { by, name });
        }
        let this = self.clone();
        run_blocking(move || {
            let _no_joins = no_joins;
            this.propose(Command::DeleteModule { name }, |_| true)?;
            this.context.modules.remove_unknown();
            Ok(())
        })
        .await
    }

    /// All modules that the caller may see, by name.
    pub(crate) fn list(&self, is_visible: impl Fn(&ModuleName) -> bool) -> Vec<ModuleInfo> {
        let image = self.context.metadata.image();
        let votes = self.groups.known_votes();
        let visible = image.modules.iter().filter(|(name, _)| is_visible(name));
        visible.map(|(name, module)| self.info(&votes, name, module)).collect()
    }

    /// A module. The uses of groups whose coordinator is not loaded are missing.
    ///
    /// # Errors
    /// [`ModuleError::NotFound`].
    pub(crate) fn get(&self, name: &ModuleName) -> Result<ModuleInfo, ModuleError> {
        let image = self.context.metadata.image();
        let module = image.modules.get(name).ok_or_else(|| ModuleError::NotFound(name.clone()))?;
        Ok(self.info(&self.groups.known_votes(), name, module))
    }

    /// Compiles a version, unless it is known. Blocks.
    fn compile(
        &self,
        name: &ModuleName,
        wasm: &Bytes,
        digest: ModuleDigest,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        let modules = &self.context.modules;
        let host = modules.host()?;
        let image = self.context.metadata.image();
        let is_known = image.modules.get(name).is_some_and(|module| module.number_of(digest).is_some());
        match is_known.then(|| modules.load(digest)) {
            Some(Ok(version)) => Ok(version),
            // If its file was lost, the upload restores it.
            Some(Err(_)) | None => host.compile(wasm).map_err(host_error),
        }
    }

    /// Compiles a version, stores it, and adds it to the metadata.
    async fn compile_and_store(
        self: &Arc<Self>,
        who: Principal,
        name: ModuleName,
        wasm: Bytes,
        digest: ModuleDigest,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        let (this, named, bytes) = (self.clone(), name.clone(), wasm.clone());
        let version = run_blocking(move || this.compile(&named, &bytes, digest)).await?;
        let new = version_image(version.describe(), self.context.directory.now())?;
        // Before the metadata name it, so that it is not loaded again.
        self.context.modules.add_loaded(digest, version.clone());
        let image = self.context.metadata.image();
        let existing = image.modules.get(&name);
        let known = existing.and_then(|module| module.number_of(digest));
        let number = known.unwrap_or_else(|| existing.map_or(0, |module| module.versions.len() as u32) + 1);
        let change = Change {
            name: name.clone(),
            active: activate.then_some((version, number)),
            wasm: Some((digest, wasm)),
            command: Command::PutModule { name: name.clone(), owner: who, version: new, activate },
        };
        let module = self.change(change).await?;
        let number = module.number_of(digest).unwrap_or(number);
        let module = self.info(&self.groups.known_votes(), &name, &module);
        Ok(PutModule { module, version: number, created: known.is_none() })
    }

    /// Makes a change, after the uses that follow the active version were checked.
    async fn change(self: &Arc<Self>, change: Change) -> Result<Arc<ModuleImage>, ModuleError> {
        loop {
            let checked = match &change.active {
                Some(active) => self.check_followers(&change.name, active.clone()).await?,
                None => BTreeSet::new(),
            };
            let processors: Vec<_> = checked.iter().filter_map(aggregating).collect();
            if let Some((version, _)) = &change.active {
                for processor in &processors {
                    self.aggregations.check_version(processor, version.clone()).await?;
                }
            }
            let (no_joins, votes) = match &change.active {
                Some(_) => (Some(self.context.modules.joins.clone().write_owned().await), self.votes().await?),
                None => (None, Vec::new()),
            };
            let (this, change) = (self.clone(), change.clone());
            let changed = run_blocking(move || {
                let _no_joins = no_joins;
                this.store_change(&change, &checked, &votes)
            });
            if let Some(module) = changed.await? {
                for processor in &processors {
                    self.aggregations.clone().follow_version(processor).await;
                }
                return Ok(module);
            }
        }
    }

    /// Makes a change if the uses that follow the active version are those that were checked; otherwise returns none.
    /// Blocks.
    fn store_change(
        &self,
        change: &Change,
        checked: &BTreeSet<Follower>,
        votes: &[AssignorVote],
    ) -> Result<Option<Arc<ModuleImage>>, ModuleError> {
        let _changing = self.context.modules.changing_files.lock();
        if let Some((digest, wasm)) = &change.wasm {
            self.context.modules.files().store(*digest, wasm)?;
        }
        let changed = self.propose(change.command.clone(), |image| {
            change.active.is_none() || followers(image, votes, &change.name) == *checked
        })?;
        let Some(image) = changed else { return Ok(None) };
        let module = image.modules.get(&change.name).cloned();
        module.map(Some).ok_or_else(|| ModuleError::NotFound(change.name.clone()))
    }

    /// Checks whether a version has the worlds, and accepts the configs, of all uses that follow the active one.
    /// Returns them.
    async fn check_followers(
        &self,
        name: &ModuleName,
        (version, number): (Arc<dyn ModuleVersion>, u32),
    ) -> Result<BTreeSet<Follower>, ModuleError> {
        let followers = followers(&self.context.metadata.image(), &self.votes().await?, name);
        let module = ModuleRef { name: name.clone(), version: Some(number) };
        run_blocking(move || {
            for follower in &followers {
                check_follower(follower, &*version).map_err(|error| config_error(module.clone(), error))?;
            }
            Ok(followers)
        })
        .await
    }

    async fn votes(&self) -> Result<Vec<AssignorVote>, ModuleError> {
        self.groups.votes().await.map_err(|error| match error {
            GroupError::Closing => ModuleError::Closing,
            GroupError::Storage(error) => ModuleError::Storage(error),
            error => ModuleError::Busy(format!("the groups that use modules are not known now: {error}")),
        })
    }

    fn info(&self, votes: &[AssignorVote], name: &ModuleName, module: &ModuleImage) -> ModuleInfo {
        let versions = (1..).zip(&module.versions).map(|(number, version)| ModuleVersionInfo {
            version: number,
            digest: version.digest,
            size_bytes: version.size_bytes,
            worlds: version.worlds.clone(),
            config_schema: version.config_schema.clone(),
            created_at: version.created_at,
        });
        ModuleInfo {
            name: name.clone(),
            owner: module.owner.clone(),
            active_version: module.active,
            versions: versions.collect(),
            used_by: used_by(&self.context.metadata.image(), votes, name),
        }
    }

    /// Changes the metadata if `condition` is true for them; otherwise returns none. Blocks.
    fn propose(
        &self,
        command: Command,
        condition: impl FnOnce(&Image) -> bool,
    ) -> Result<Option<Arc<Image>>, ModuleError> {
        let _changes = self.topics.begin_change().map_err(|error| match error {
            TopicError::Fenced { reason, possible } => ModuleError::Fenced { reason, possible },
            _ => ModuleError::Closing,
        })?;
        match self.topics.propose_if(command, condition) {
            Ok(change) => Ok(change.map(|change| change.image)),
            Err(ProposeError::Refused(refusal)) => Err(self.refusal_error(refusal)),
            Err(ProposeError::Fenced { reason, possible }) => Err(ModuleError::Fenced { reason, possible }),
        }
    }

    fn refusal_error(&self, refusal: Refusal) -> ModuleError {
        match refusal {
            Refusal::NoModule(name) => ModuleError::NotFound(name),
            Refusal::NoModuleVersion { name, version } => ModuleError::NoVersion { name, version },
            Refusal::ModuleInUse(name) => {
                let by = used_by(&self.context.metadata.image(), &self.groups.known_votes(), &name);
                ModuleError::InUse { by, name }
            }
            Refusal::TooManyModules => ModuleError::TooMany { what: "modules", limit: limits::MODULES_MAX as u64 },
            Refusal::TooManyModuleVersions => {
                ModuleError::TooMany { what: "versions of a module", limit: limits::MODULE_VERSIONS_MAX as u64 }
            }
            // Refusals of changes of topics and processors.
            refusal => ModuleError::Fenced { reason: refusal.to_string(), possible: false },
        }
    }
}

/// The processor, if the use is its aggregate.
fn aggregating(follower: &Follower) -> Option<ProcessorName> {
    match &follower.by {
        ModuleUse::Processor(name) if follower.aggregates => Some(name.clone()),
        _ => None,
    }
}

fn check_follower(
    Follower { by, config, aggregates }: &Follower,
    version: &dyn ModuleVersion,
) -> Result<(), ModuleConfigError> {
    match by {
        ModuleUse::Partitioner(_) => version.partitioner(config).map(drop),
        ModuleUse::Processor(_) if *aggregates => version.aggregator(config).map(drop),
        ModuleUse::Validator(_) | ModuleUse::Processor(_) => version.transform(config).map(drop),
        ModuleUse::Assignor(_) => version.assignor("module", config).map(drop),
    }
}

fn version_image(description: &ModuleDescription, now: Timestamp) -> Result<ModuleVersionImage, ModuleError> {
    let schema = description.config_schema.as_deref().map(serde_json::from_str).transpose();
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
    })
}

/// All uses that follow a module's active version.
fn followers(image: &Image, votes: &[AssignorVote], name: &ModuleName) -> BTreeSet<Follower> {
    let mut followers = BTreeSet::new();
    for (topic, image) in &image.topics {
        if !topic_modules(&image.config).any(|(_, module)| follows(&module, name)) {
            continue;
        }
        // The settings were checked when they were stored.
        let Ok(config) = TopicConfig::new(&image.config) else { continue };
        let partitioner = config.partitioner.map(|named| (ModuleUse::Partitioner(topic.clone()), named));
        let validator = config.validator.map(|named| (ModuleUse::Validator(topic.clone()), named));
        let named = partitioner.into_iter().chain(validator).filter(|(_, named)| follows(&named.module, name));
        followers.extend(named.map(|(by, named)| Follower { by, config: named.config, aggregates: false }));
    }
    for (processor, image) in &image.processors {
        let steps = image.spec.configs_of(name).map(|config| (config, false));
        let aggregator = image.spec.aggregator().filter(|(module, _)| follows(module, name));
        for (config, aggregates) in steps.chain(aggregator.map(|(_, config)| (config, true))) {
            followers.insert(Follower {
                by: ModuleUse::Processor(processor.clone()),
                config: config.to_owned(),
                aggregates,
            });
        }
    }
    let votes = votes.iter().filter(|vote| follows(&vote.module, name));
    followers.extend(votes.map(|AssignorVote { group, config, .. }| Follower {
        by: ModuleUse::Assignor(group.clone()),
        config: config.clone(),
        aggregates: false,
    }));
    followers
}

fn follows(module: &ModuleRef, name: &ModuleName) -> bool {
    module.name == *name && module.version.is_none()
}

/// The uses of all versions of a module.
fn used_by(image: &Image, votes: &[AssignorVote], name: &ModuleName) -> Vec<ModuleUse> {
    let metadata = module_uses(image).filter(|(module, _)| module.name == *name).map(|(_, by)| by);
    let votes = votes.iter().filter(|vote| vote.module.name == *name);
    let groups = votes.map(|vote| ModuleUse::Assignor(vote.group.clone()));
    metadata.chain(groups).collect::<BTreeSet<_>>().into_iter().collect()
}
