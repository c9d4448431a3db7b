//! Modules: the calls of authors and operators.

use bytes::Bytes;
use levada_extension::HostUsage;
use levada_model::{ModuleName, ModuleRef, Operation, Principal, Resource, limits};
use levada_threads::{boxed, run_to_completion};

use crate::engine::Engine;
use crate::error::ModuleError;
use crate::module_changes::{ModuleInfo, PutModule};
use crate::read::RecordFilter;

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
        let context = &self.parts.context;
        context.catch_up().await?;
        let is_new = !context.metadata.image().modules.contains_key(name);
        let operation = if is_new { Operation::Create } else { Operation::Alter };
        context.authorize(who, operation, Resource::Module(name))?;
        if wasm.len() > limits::MODULE_BYTES_MAX {
            return Err(ModuleError::TooLarge { limit: limits::MODULE_BYTES_MAX });
        }
        if context.is_closing() {
            return Err(ModuleError::Closing);
        }
        // Before the version is compiled.
        if let Some(reason) = context.directory.fenced() {
            return Err(ModuleError::Fenced { reason: reason.to_string(), possible: false });
        }
        let Ok(upload) = context.modules.uploads.clone().try_acquire_owned() else {
            let reason = format!("{} uploads are in progress already", limits::MODULE_UPLOADS_MAX);
            return Err(ModuleError::Busy(reason));
        };
        let (changes, who, name) = (self.parts.module_changes.clone(), who.clone(), name.clone());
        run_to_completion(async move {
            let _upload = upload;
            changes.put(who, name, wasm, activate).await
        })
        .await
    }

    /// All modules by name, without those that `who` may not see.
    ///
    /// # Errors
    /// [`ModuleError::Denied`].
    #[boxed]
    pub async fn modules(&self, who: &Principal) -> Result<Vec<ModuleInfo>, ModuleError> {
        let context = &self.parts.context;
        Ok(self
            .parts
            .module_changes
            .list(|name| context.authorize(who, Operation::Describe, Resource::Module(name)).is_ok())
            .await)
    }

    /// Describes a module.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn module(&self, who: &Principal, name: &ModuleName) -> Result<ModuleInfo, ModuleError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Module(name))?;
        self.parts.module_changes.get(name).await
    }

    /// Changes the active version, also to an earlier one.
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
        self.parts.context.authorize(who, Operation::Alter, Resource::Module(name))?;
        let (changes, name) = (self.parts.module_changes.clone(), name.clone());
        run_to_completion(async move { changes.activate(name, version).await }).await
    }

    /// Deletes a module that is not in use, with all its versions.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn delete_module(&self, who: &Principal, name: &ModuleName) -> Result<(), ModuleError> {
        self.parts.context.authorize(who, Operation::Delete, Resource::Module(name))?;
        let (changes, name) = (self.parts.module_changes.clone(), name.clone());
        run_to_completion(async move { changes.delete(name).await }).await
    }

    /// The bytes of a version, as they were uploaded.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn module_wasm(&self, who: &Principal, name: &ModuleName, version: u32) -> Result<Bytes, ModuleError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Module(name))?;
        let modules = &self.parts.context.modules;
        let (_, version) = modules.find(&ModuleRef { name: name.clone(), version: Some(version) }).await?;
        modules.wasm(&version).await
    }

    /// What all modules together use now; none if this broker runs none.
    #[must_use]
    pub fn module_usage(&self) -> Option<HostUsage> {
        self.parts.context.modules.usage()
    }

    /// A filter for reads. `config` is JSON text.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn record_filter(
        &self,
        who: &Principal,
        module: &ModuleRef,
        config: &str,
    ) -> Result<RecordFilter, ModuleError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Module(&module.name))?;
        if config.len() > limits::MODULE_CONFIG_BYTES_MAX {
            return Err(ModuleError::ConfigTooLong { limit: limits::MODULE_CONFIG_BYTES_MAX });
        }
        RecordFilter::new(&self.parts.context.modules, module, config).await
    }
}
