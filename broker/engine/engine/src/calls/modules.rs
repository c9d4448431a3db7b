//! Modules: the calls of authors and operators.

use std::collections::BTreeMap;

use bytes::Bytes;
use levada_engine_errors::ModuleError;
use levada_extension::{HostUsage, Script};
use levada_metadata::{ModuleUse, Rollback};
use levada_model::{ModuleName, ModuleRef, Operation, Principal, Resource, TopicConfig, TopicName, limits};
use levada_reads::RecordFilter;
use levada_threads::{boxed, run_to_completion};

use crate::engine::Engine;
use crate::module_changes::{ModuleCode, ModuleInfo, ModuleWarning, PutModule};

impl Engine {
    /// Adds a version of a module: checked, compiled, stored, and active if it is the first or `activate` is set. The
    /// same bytes again are the same version.
    ///
    /// # Errors
    /// See [`ModuleError`]; then the active version does not change. A version is not activated if a use that follows
    /// the active version needs another world, or has a config that it rejects.
    #[boxed]
    pub async fn put_module(
        &self,
        who: &Principal,
        name: &ModuleName,
        wasm: Bytes,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        self.put_code(who, name, ModuleCode::Wasm(wasm), activate).await
    }

    /// Works like `put_module`, for JavaScript source. The version keeps the interpreter that this binary has now.
    #[boxed]
    pub async fn put_script(
        &self,
        who: &Principal,
        name: &ModuleName,
        text: &str,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        self.put_code(who, name, ModuleCode::Script(text.to_owned()), activate).await
    }

    /// All modules by name, without those that `who` may not see.
    ///
    /// # Errors
    /// [`ModuleError::Denied`].
    #[boxed]
    pub async fn modules(&self, who: &Principal) -> Result<Vec<ModuleInfo>, ModuleError> {
        self.check_login(who)?;
        let all =
            self.parts.module_changes.list(|name| self.allows(who, Operation::Describe, Resource::Module(name))).await;
        Ok(all.into_iter().map(|module| self.as_seen_by(who, module)).collect())
    }

    #[boxed]
    pub async fn module(&self, who: &Principal, name: &ModuleName) -> Result<ModuleInfo, ModuleError> {
        self.authorize(who, Operation::Describe, Resource::Module(name))?;
        Ok(self.as_seen_by(who, self.parts.module_changes.get(name).await?))
    }

    /// Changes the active version, also to an earlier one. This ends a running trial.
    ///
    /// # Errors
    /// See [`ModuleError`]; also when a use that follows the active version needs another world, or has a config that
    /// this version rejects.
    #[boxed]
    pub async fn activate_module(
        &self,
        who: &Principal,
        name: &ModuleName,
        version: u32,
    ) -> Result<ModuleInfo, ModuleError> {
        self.activate(who, name, version, None).await
    }

    /// Like [`activate_module`](Self::activate_module), with a trial of at most `MODULE_TRIAL_MS_MAX`: the previous
    /// version repeats each call that fails, and becomes active again if it succeeds. A trial that begins during
    /// another one has the same previous version.
    ///
    /// # Errors
    /// Also [`ModuleError::NoTrial`].
    #[boxed]
    pub async fn try_module(
        &self,
        who: &Principal,
        name: &ModuleName,
        version: u32,
        trial_ms: u64,
    ) -> Result<ModuleInfo, ModuleError> {
        self.activate(who, name, version, Some(trial_ms.min(limits::MODULE_TRIAL_MS_MAX))).await
    }

    /// Sets the CPU time that all versions of a module have for a record, and for a start. A limit that is none stays
    /// as it is.
    ///
    /// # Errors
    /// Also [`ModuleError::TimeLimit`].
    #[boxed]
    pub async fn limit_module(
        &self,
        who: &Principal,
        name: &ModuleName,
        record_ms: Option<u64>,
        start_ms: Option<u64>,
    ) -> Result<ModuleInfo, ModuleError> {
        self.authorize(who, Operation::Alter, Resource::Module(name))?;
        let changes = self.parts.module_changes.clone();
        let by = who.clone();
        let name = name.clone();
        let module = run_to_completion(async move { changes.limit(by, name, record_ms, start_ms).await }).await?;
        Ok(self.as_seen_by(who, module))
    }

    /// Deletes a module that is not in use, with all its versions.
    #[boxed]
    pub async fn delete_module(&self, who: &Principal, name: &ModuleName) -> Result<(), ModuleError> {
        self.authorize(who, Operation::Delete, Resource::Module(name))?;
        let changes = self.parts.module_changes.clone();
        let by = who.clone();
        let name = name.clone();
        let mut deleted = run_to_completion(async move { changes.delete(by, name).await }).await;
        if let Err(ModuleError::InUse { by, .. }) = &mut deleted {
            by.retain(|user| self.sees_use(who, user));
        }
        deleted
    }

    /// Deletes a version that is not active, and that nothing needs.
    #[boxed]
    pub async fn delete_module_version(
        &self,
        who: &Principal,
        name: &ModuleName,
        version: u32,
    ) -> Result<(), ModuleError> {
        self.authorize(who, Operation::Delete, Resource::Module(name))?;
        let changes = self.parts.module_changes.clone();
        let by = who.clone();
        let name = name.clone();
        let mut deleted = run_to_completion(async move { changes.delete_version(&by, name, version).await }).await;
        if let Err(ModuleError::InUse { by, .. }) = &mut deleted {
            by.retain(|user| self.sees_use(who, user));
        }
        deleted
    }

    /// The bytes of a version, as they were uploaded.
    #[boxed]
    pub async fn module_wasm(&self, who: &Principal, name: &ModuleName, version: u32) -> Result<Bytes, ModuleError> {
        self.authorize(who, Operation::Read, Resource::Module(name))?;
        let modules = &self.parts.context.modules;
        let (_, version) = modules.find(&ModuleRef { name: name.clone(), version: Some(version) }).await?;
        let bytes = modules.wasm(&version).await?;
        Ok(if version.interpreter.is_some() { bytes.slice(Script::HEAD_BYTES..) } else { bytes })
    }

    /// Sentences that say why the partitioner module of a topic does not suit the topic, or its writers. The caller has
    /// checked the permission to describe the topic.
    #[boxed]
    pub async fn partitioner_warnings(&self, name: &TopicName) -> Vec<String> {
        let image = self.parts.context.metadata.image();
        let Some(topic) = image.topics.get(name).filter(|topic| topic.active_count() > 1) else { return Vec::new() };
        let Ok(config) = TopicConfig::new(&topic.config) else { return Vec::new() };
        let Some(partitioner) = &config.partitioner else { return Vec::new() };
        let mut warnings = Vec::new();
        // A module that cannot be loaded places no record.
        if let Ok(version) = self.parts.context.modules.version(&partitioner.module).await
            && let Some(warning) = ModuleWarning::of_partitioner(name, topic, version.describe())
        {
            warnings.push(warning.to_string());
        }
        if image.writers_of(name).any(|writer| image.processors[writer].spec.ignores_partitioner(&config)) {
            warnings.push(
                "A query or a processor writes this topic without the partitioner module: it places its rows by the hash \
                 of their keys."
                    .to_owned(),
            );
        }
        warnings
    }

    /// What all modules together use now; `None` if this broker runs none.
    pub fn module_usage(&self) -> Option<HostUsage> {
        self.parts.context.modules.usage()
    }

    /// The own counters of each module on this node, for metrics.
    pub fn module_counters(&self) -> BTreeMap<ModuleName, BTreeMap<String, u64>> {
        self.parts.context.modules.counters()
    }

    /// A filter for reads. `config` is JSON text. Its time counts against the quota of `who`.
    #[boxed]
    pub async fn record_filter(
        &self,
        who: &Principal,
        module: &ModuleRef,
        config: &str,
    ) -> Result<RecordFilter, ModuleError> {
        self.authorize(who, Operation::Read, Resource::Module(&module.name))?;
        if config.len() > limits::MODULE_CONFIG_BYTES_MAX {
            return Err(ModuleError::ConfigTooLong { limit: limits::MODULE_CONFIG_BYTES_MAX });
        }
        RecordFilter::new(&self.parts.context.modules, who, module, config).await
    }

    async fn put_code(
        &self,
        who: &Principal,
        name: &ModuleName,
        code: ModuleCode,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        self.check_login(who)?;
        let put = self.parts.module_changes.clone().put(who.clone(), name.clone(), code, activate).await?;
        Ok(PutModule { module: self.as_seen_by(who, put.module), ..put })
    }

    async fn activate(
        &self,
        who: &Principal,
        name: &ModuleName,
        version: u32,
        trial_ms: Option<u64>,
    ) -> Result<ModuleInfo, ModuleError> {
        self.authorize(who, Operation::Alter, Resource::Module(name))?;
        let changes = self.parts.module_changes.clone();
        let by = who.clone();
        let name = name.clone();
        let module = run_to_completion(async move { changes.activate(by, name, version, trial_ms).await }).await?;
        Ok(self.as_seen_by(who, module))
    }

    /// Removes the uses that `who` may not see. The error that ended a trial is shown like a line of the module's log.
    fn as_seen_by(&self, who: &Principal, mut module: ModuleInfo) -> ModuleInfo {
        module.used_by.retain(|user| self.sees_use(who, user));
        module.warnings.retain(|warning| self.sees_use(who, &warning.user()));
        if let Some(trial) = &mut module.trial
            && let Some(Rollback::Failure { by, topics, message }) = trial.rollback.take()
            && self.allows(who, Operation::Read, Resource::Module(&module.name))
            && topics.iter().all(|topic| self.allows(who, Operation::Read, Resource::Topic(topic)))
        {
            let user = if self.sees_use(who, &by) { by.to_string() } else { "a processor".to_owned() };
            trial.reason = Some(format!("a call of {user} failed: {message}"));
        }
        module
    }

    fn sees_use(&self, who: &Principal, user: &ModuleUse) -> bool {
        let resource = match user {
            ModuleUse::Partitioner(topic) | ModuleUse::Validator(topic) => Resource::Topic(topic),
            ModuleUse::Processor(processor) => Resource::Processor(processor),
            ModuleUse::Assignor(group) | ModuleUse::Webhook(group) => Resource::Group(group),
            ModuleUse::Script(module) => Resource::Module(module),
            ModuleUse::Inlet(name) => {
                let inlet = self.parts.context.metadata.image().inlets.get(name).cloned();
                return inlet.is_some_and(|inlet| self.allows(who, Operation::Describe, Resource::Topic(&inlet.topic)));
            }
        };
        self.allows(who, Operation::Describe, resource)
    }
}
