//! How a service tries, stores and deletes scripts. Not here: their calls, which are those of modules.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use levada_engine_errors::ModuleError;
use levada_extension::ModuleVersion;
use levada_model::{ModuleName, ModuleRef, Operation, Principal, Resource};
use levada_threads::{Opaque, boxed, run_to_completion};

use super::{EngineHandle, HandleParts};

/// The changes of modules, which stand above the services.
pub(crate) trait ScriptStore: Send + Sync {
    fn put_script(
        self: Arc<Self>,
        who: Principal,
        name: ModuleName,
        text: String,
    ) -> BoxFuture<'static, Result<u32, ModuleError>>;

    fn delete_module(self: Arc<Self>, who: Principal, name: ModuleName) -> BoxFuture<'static, Result<(), ModuleError>>;
}

/// A script that is not stored, and the module whose active version it stands for.
#[derive(Clone)]
pub(crate) struct Draft {
    name: ModuleName,
    version: Arc<dyn ModuleVersion>,
}

/// Scripts.
impl EngineHandle {
    /// A handle for a dry run, which loads and checks `text` in place of the active version of a module. The module
    /// need not exist. Since this runs the code of `who`, it has the permission and the limits of an upload.
    #[boxed]
    pub async fn with_draft(&self, who: &Principal, name: &ModuleName, text: String) -> Result<Self, ModuleError> {
        let stored = self.context.metadata.image().modules.get(name).cloned();
        self.context.authorize_put(who, Resource::Module(name), stored.is_some())?;
        let modules = self.context.modules.clone();
        let upload = modules.uploads.try_take(who).map_err(|error| ModuleError::Busy(error.to_string()))?;
        let loaded = run_to_completion(async move {
            let _upload = upload;
            modules.load_new_script(text).await
        });
        let version = loaded.await?.version;
        if let Some(stored) = stored {
            version.set_time_limits(self.context.modules.time_limits(&stored));
        }
        let draft = Some(Draft { name: name.clone(), version });
        Ok(Self(Opaque::new(HandleParts { draft, ..HandleParts::clone(self) })))
    }

    /// The draft that a reference means for this handle.
    pub fn draft_of(&self, module: &ModuleRef) -> Option<Arc<dyn ModuleVersion>> {
        let draft = self.draft.as_ref()?;
        (draft.name == module.name && module.version.is_none()).then(|| draft.version.clone())
    }

    /// Stores a script as the active version of a module, and returns its number.
    #[boxed]
    pub async fn put_script(&self, who: &Principal, name: &ModuleName, text: String) -> Result<u32, ModuleError> {
        self.script_store()?.put_script(who.clone(), name.clone(), text).await
    }

    /// Deletes a module that is not in use.
    #[boxed]
    pub async fn delete_module(&self, who: &Principal, name: &ModuleName) -> Result<(), ModuleError> {
        self.context.authorize(who, Operation::Delete, Resource::Module(name))?;
        self.script_store()?.delete_module(who.clone(), name.clone()).await
    }

    fn script_store(&self) -> Result<Arc<dyn ScriptStore>, ModuleError> {
        self.scripts.get().and_then(Weak::upgrade).ok_or(ModuleError::Closing)
    }
}
