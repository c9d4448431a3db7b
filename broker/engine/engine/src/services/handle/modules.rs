//! How a service finds, loads and calls modules.

use std::sync::Arc;

use bytes::Bytes;
use levada_engine_errors::ModuleError;
use levada_extension::{ModuleDigest, ModuleLoadError, ModuleVersion, ModuleWork, Moment};
use levada_metadata::ModuleVersionImage;
use levada_model::{ModuleName, ModuleRef, Principal, TopicName};
use levada_module_registry::{Extension, FromModule, ModuleUser};
use levada_threads::boxed;

use super::EngineHandle;

/// Modules. A reference without a number means the active version.
impl EngineHandle {
    /// The number and the metadata of a version, as far as this node knows them.
    pub fn resolve_module(&self, module: &ModuleRef) -> Result<(u32, Arc<ModuleVersionImage>), ModuleError> {
        self.context.modules.resolve(module)
    }

    /// Works like `resolve_module`, but also finds a version that another node has just stored.
    #[boxed]
    pub async fn find_module(&self, module: &ModuleRef) -> Result<(u32, Arc<ModuleVersionImage>), ModuleError> {
        self.context.modules.find(module).await
    }

    /// Whether each reference still means the version with this digest.
    pub fn are_modules_active(&self, digests: &[(ModuleRef, ModuleDigest)]) -> bool {
        self.context.modules.are_active(digests)
    }

    /// The bytes of a version.
    #[boxed]
    pub async fn module_bytes(&self, version: &ModuleVersionImage) -> Result<Bytes, ModuleError> {
        self.context.modules.wasm(version).await
    }

    /// Loads a version, if it is not loaded.
    #[boxed]
    pub async fn load_module(&self, module: &ModuleRef) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        match self.draft_of(module) {
            Some(draft) => Ok(draft),
            None => self.context.modules.version(module).await,
        }
    }

    /// Works like `load_module`, for a version that the metadata need not name yet.
    #[boxed]
    pub async fn load_version(
        &self,
        name: &ModuleName,
        version: &Arc<ModuleVersionImage>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        let modules = &self.context.modules;
        Ok(modules.copy_for(name, &*modules.load_version(version).await?))
    }

    /// A version of a module, if it is loaded.
    pub fn loaded_version(&self, name: &ModuleName, digest: ModuleDigest) -> Option<Arc<dyn ModuleVersion>> {
        self.context.modules.loaded_copy(name, digest)
    }

    /// A separate instance of a version for one dry run. Blocks.
    pub fn dry_run_version(&self, version: &dyn ModuleVersion) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.context.modules.dry_run_version(version)
    }

    /// The time and the random seed for a call. With `text`, the seed depends only on it.
    pub fn moment(&self, text: Option<&[u8]>) -> Moment {
        self.context.modules.moment(text)
    }

    /// Checks whether a module has this extension point and accepts the config. Returns the digest of its version.
    pub async fn check_module<E: FromModule + ?Sized>(
        &self,
        who: &Principal,
        extension: &Arc<Extension<E>>,
        work: ModuleWork,
    ) -> Result<ModuleDigest, ModuleError> {
        let version = self.load_module(extension.module()).await?;
        extension.check_version(&self.context.modules, version, who, work).await
    }

    /// A principal that runs modules on the records of these topics.
    pub fn module_user(&self, who: &Principal, topics: Arc<[TopicName]>) -> ModuleUser {
        self.context.modules.user(who, topics)
    }

    /// A principal that runs the versions from [`dry_run_version`](Self::dry_run_version).
    pub fn dry_run_user(&self, who: &Principal) -> ModuleUser {
        self.context.modules.dry_run_user(who)
    }

    /// The topics whose records a line of a version's log may contain; `None` if they are not known.
    pub fn topics_of_line(&self, version: &Arc<dyn ModuleVersion>, number: u64) -> Option<Arc<[TopicName]>> {
        self.context.modules.topics_of_line(version, number)
    }
}
