//! Modules: their logs, statistics and dry runs. Not here: uploads and activations (the engine).

use levada_engine::ModuleError;
use levada_extension::{LogPage, ModuleDigest, ModuleStats};
use levada_model::{ModuleName, ModuleRef, Operation, Principal, Resource};
use levada_threads::boxed;

use crate::dry_runs::{DryRun, DryRunReport, dry_run_module};
use crate::node_reports::LogName;
use crate::service::ProcessorService;

impl ProcessorService {
    /// Lines of the log of a version (none: of the active one) from number `from` on.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn module_logs(
        &self,
        who: &Principal,
        module: &ModuleRef,
        from: u64,
        lines_max: usize,
    ) -> Result<LogPage, ModuleError> {
        let name = LogName::Module(self.visible_version(who, module).await?);
        Ok(self.reports.log(name, from, lines_max).await?)
    }

    /// The statistics of a version (none: the active one) since it was loaded, on all nodes that answer.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn module_stats(&self, who: &Principal, module: &ModuleRef) -> Result<ModuleStats, ModuleError> {
        Ok(self.reports.module_stats(self.visible_version(who, module).await?).await)
    }

    /// Runs a version on records without any effect. The same dry run returns the same outputs, logs and instructions.
    ///
    /// # Errors
    /// See [`ModuleError`].
    #[boxed]
    pub async fn dry_run_module(
        &self,
        who: &Principal,
        name: &ModuleName,
        request: DryRun,
    ) -> Result<DryRunReport, ModuleError> {
        self.engine.authorize(who, Operation::Read, Resource::Module(name))?;
        dry_run_module(&self.engine, &self.dry_runs, who, name, request).await
    }

    /// Loads a version that `who` may see.
    async fn visible_version(&self, who: &Principal, module: &ModuleRef) -> Result<ModuleDigest, ModuleError> {
        self.engine.authorize(who, Operation::Describe, Resource::Module(&module.name))?;
        Ok(self.engine.load_module(module).await?.describe().digest)
    }
}
