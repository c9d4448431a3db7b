//! Requests about modules: upload, list, describe, activate, delete, read logs and statistics, and dry runs.

use bytes::Bytes;
use levada_api::media::{JAVASCRIPT, WASM};
use levada_api::{AlterModule, DryRunModule, Module, ModuleDryRun, ModuleList, ModuleLog, ModuleStats, PutModule};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use crate::{Client, ClientError};

const MODULES: &str = "modules";

impl Client {
    /// Uploads a version of a module, and activates it if `activate` is set. The same bytes are always the same
    /// version. Returns whether the version is new.
    ///
    /// # Errors
    /// See [`ClientError`]; `invalid-module` with the reason.
    pub async fn put_module(&self, name: &str, wasm: Bytes, activate: bool) -> Result<(PutModule, bool), ClientError> {
        self.put_version(name, WASM, wasm, activate).await
    }

    /// Like [`put_module`](Self::put_module), for JavaScript source code.
    pub async fn put_script(&self, name: &str, text: String, activate: bool) -> Result<(PutModule, bool), ClientError> {
        self.put_version(name, JAVASCRIPT, text.into(), activate).await
    }

    async fn put_version(
        &self,
        name: &str,
        media: &str,
        body: Bytes,
        activate: bool,
    ) -> Result<(PutModule, bool), ClientError> {
        let request = self.patient(Method::PUT, &["v1", MODULES, name])?;
        let request = request.query(&[("activate", activate)]).header(CONTENT_TYPE, media).body(body);
        self.send_put(request).await
    }

    /// All modules in the order of their names.
    pub async fn modules(&self) -> Result<Vec<Module>, ClientError> {
        self.pages(&["v1", MODULES], |page: ModuleList| (page.modules, page.next_cursor)).await
    }

    /// Describes a module.
    pub async fn module(&self, name: &str) -> Result<Module, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", MODULES, name])?).await
    }

    /// Changes the time limits of a module.
    ///
    /// # Errors
    /// See [`ClientError`]; `invalid-field` for a limit above the maximum of the operator.
    pub async fn alter_module(&self, name: &str, change: &AlterModule) -> Result<Module, ClientError> {
        self.send_for_json(self.request(Method::PATCH, &["v1", MODULES, name])?.json(change)).await
    }

    /// Activates a version. It may be older than the active one.
    pub async fn activate_module(&self, name: &str, version: u32) -> Result<Module, ClientError> {
        let version = version.to_string();
        let path = ["v1", MODULES, name, "versions", &version, "activate"];
        self.send_for_json(self.patient(Method::POST, &path)?).await
    }

    /// Activates a version with a trial of at most a day: the previous version repeats each call that fails, and
    /// becomes active again if it succeeds.
    ///
    /// # Errors
    /// See [`ClientError`]; `trial-not-possible` with the reason.
    pub async fn try_module(&self, name: &str, version: u32, trial_ms: u64) -> Result<Module, ClientError> {
        let version = version.to_string();
        let path = ["v1", MODULES, name, "versions", &version, "activate"];
        self.send_for_json(self.patient(Method::POST, &path)?.query(&[("trial_ms", trial_ms)])).await
    }

    /// Deletes a module that nothing uses.
    ///
    /// # Errors
    /// See [`ClientError`]; `module-in-use`, with the topics, groups and processors that use it.
    pub async fn delete_module(&self, name: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", MODULES, name])?).await.map(drop)
    }

    /// Deletes a version that is not active, and that nothing needs.
    ///
    /// # Errors
    /// See [`ClientError`]; `module-in-use`, with the reason.
    pub async fn delete_module_version(&self, name: &str, version: u32) -> Result<(), ClientError> {
        let version = version.to_string();
        self.send(self.request(Method::DELETE, &["v1", MODULES, name, "versions", &version])?).await.map(drop)
    }

    /// The bytes of a version as they were uploaded.
    pub async fn module_wasm(&self, name: &str, version: u32) -> Result<Bytes, ClientError> {
        let version = version.to_string();
        let request = self.request(Method::GET, &["v1", MODULES, name, "versions", &version, "wasm"])?;
        Ok(self.send_for_reply(request).await?.body)
    }

    /// The lines of a version's log from number `from` on. Without a version it is the active one's.
    pub async fn module_logs(&self, name: &str, version: Option<u32>, from: u64) -> Result<ModuleLog, ClientError> {
        let mut request = self.request(Method::GET, &["v1", MODULES, name, "logs"])?.query(&[("from", from)]);
        if let Some(version) = version {
            request = request.query(&[("version", version)]);
        }
        self.send_for_json(request).await
    }

    /// The statistics of a version. Without one it is the active version.
    pub async fn module_stats(&self, name: &str, version: Option<u32>) -> Result<ModuleStats, ClientError> {
        let mut request = self.request(Method::GET, &["v1", MODULES, name, "stats"])?;
        if let Some(version) = version {
            request = request.query(&[("version", version)]);
        }
        self.send_for_json(request).await
    }

    /// Runs a version on records and returns its outputs. Nothing is stored.
    ///
    /// # Errors
    /// See [`ClientError`]. If the module fails, it is not an error here: the result has the reason in `fault`.
    pub async fn dry_run_module(&self, name: &str, request: &DryRunModule) -> Result<ModuleDryRun, ClientError> {
        let path = ["v1", MODULES, name, "dry-run"];
        self.send_for_json(self.patient(Method::POST, &path)?.json(request)).await
    }
}
