//! Admits an upload, and loads its module or script. Not here: how the version is then stored and activated.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use levada_engine_errors::ModuleError;
use levada_extension::{ModuleDigest, ModuleLoadError, ModuleVersion};
use levada_metadata::ModuleImage;
use levada_model::{ModuleName, Principal, Resource, limits};
use levada_module_registry::{NewScript, host_error};
use levada_partition::FenceError;
use levada_threads::{CpuWork, run_blocking, run_for, run_to_completion};

use super::{ModuleChanges, PutModule};
use crate::services::handle::ScriptStore;

/// What a user uploads.
pub(crate) enum ModuleCode {
    Wasm(Bytes),
    Script(String),
}

impl ModuleChanges {
    /// Adds a version, if `who` may do that.
    pub(crate) async fn put(
        self: Arc<Self>,
        who: Principal,
        name: ModuleName,
        code: ModuleCode,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        let context = &self.context;
        context.catch_up().await?;
        context.authorize_put(&who, Resource::Module(&name), context.metadata.image().modules.contains_key(&name))?;
        if name == ModuleImage::interpreter_name() {
            let detail = format!("the module {name} has the interpreters of scripts; use another name");
            return Err(ModuleError::Invalid(ModuleLoadError::Invalid { detail }));
        }
        if matches!(&code, ModuleCode::Wasm(wasm) if wasm.len() > limits::MODULE_BYTES_MAX) {
            return Err(ModuleError::TooLarge { limit: limits::MODULE_BYTES_MAX });
        }
        if context.is_closing() {
            return Err(ModuleError::Closing);
        }
        // Before the version is compiled.
        if let Some(reason) = context.directory.fenced() {
            return Err(ModuleError::Fenced(FenceError::new(reason)));
        }
        let upload = context.modules.uploads.try_take(&who).map_err(|error| ModuleError::Busy(error.to_string()))?;
        let put = run_to_completion(async move {
            let _upload = upload;
            match code {
                ModuleCode::Wasm(wasm) => self.put_wasm(who, name, wasm, activate).await,
                ModuleCode::Script(text) => self.put_text(who, name, text, activate).await,
            }
        });
        put.await
    }

    async fn put_wasm(
        self: &Arc<Self>,
        who: Principal,
        name: ModuleName,
        wasm: Bytes,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        let bytes = wasm.clone();
        let digest = run_for(&who, CpuWork::Parse, bytes.len(), move || ModuleDigest::of(&bytes)).await;
        let put = Box::pin(async move {
            let this = self.clone();
            let named = name.clone();
            let bytes = wasm.clone();
            let version = run_blocking(move || this.compile(&named, &bytes, digest)).await?;
            self.store(who, name, wasm, version, activate).await
        });
        self.keep_during(digest, put).await
    }

    /// Stores the interpreter first, so that each node and each backup that has the script can run it.
    async fn put_text(
        self: &Arc<Self>,
        who: Principal,
        name: ModuleName,
        text: String,
        activate: bool,
    ) -> Result<PutModule, ModuleError> {
        let NewScript { script, version, interpreter_wasm } = self.context.modules.load_new_script(text).await?;
        let digest = version.describe().digest;
        let image = self.context.metadata.image();
        // A repeated upload restores lost bytes, also those of the interpreter.
        let is_repeated = image.modules.get(&name).is_some_and(|module| module.number_of(digest).is_some());
        if is_repeated || image.interpreter(script.interpreter).is_none() {
            self.put_wasm(Principal::broker(), ModuleImage::interpreter_name(), interpreter_wasm, true).await?;
        }
        self.keep_during(digest, Box::pin(self.store(who, name, script.to_bytes(), version, activate))).await
    }

    /// Keeps the files of a version while the metadata do not name it yet.
    async fn keep_during(
        &self,
        digest: ModuleDigest,
        put: BoxFuture<'_, Result<PutModule, ModuleError>>,
    ) -> Result<PutModule, ModuleError> {
        let modules = self.context.modules.clone();
        let registry = modules.clone();
        run_blocking(move || registry.begin_upload(digest)).await;
        let put = put.await;
        // If the metadata may have the version, the next start decides.
        if !matches!(put, Err(ModuleError::Fenced(FenceError { possible: true, .. }))) {
            run_blocking(move || modules.end_upload(digest)).await;
        }
        put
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
        match is_known.then(|| modules.load(digest, None)) {
            Some(Ok(version)) => Ok(version),
            // If its file was lost, the upload restores it.
            Some(Err(_)) | None => host.compile(wasm).map_err(host_error),
        }
    }
}

impl ScriptStore for ModuleChanges {
    fn put_script(
        self: Arc<Self>,
        who: Principal,
        name: ModuleName,
        text: String,
    ) -> BoxFuture<'static, Result<u32, ModuleError>> {
        Box::pin(async move { self.put(who, name, ModuleCode::Script(text), true).await.map(|put| put.version) })
    }

    fn delete_module(self: Arc<Self>, who: Principal, name: ModuleName) -> BoxFuture<'static, Result<(), ModuleError>> {
        Box::pin(async move { run_to_completion(async move { self.delete(who, name).await }).await })
    }
}
