//! Modules: their logs, statistics and dry runs. Not here: uploads and activations (the engine).

use levada_engine::ModuleError;
use levada_extension::{LogPage, ModuleStats};
use levada_model::{ModuleName, ModuleRef, Operation, Principal, Resource};
use levada_threads::boxed;

use crate::dry_runs::{DryRun, DryRunInput, DryRunReport, dry_run_module};
use crate::node_reports::{LogName, ModuleVersionName};
use crate::service::ProcessorService;

impl ProcessorService {
    /// Lines of the log of a version (none: of the active one) from number `from` on. A line is missing if `who` may
    /// not read the topics whose records the module had when it wrote the line.
    #[boxed]
    pub async fn module_logs(
        &self,
        who: &Principal,
        module: &ModuleRef,
        from: u64,
        lines_max: usize,
    ) -> Result<LogPage, ModuleError> {
        self.engine.access().authorize(who, Operation::Read, Resource::Module(&module.name))?;
        let name = LogName::Module(self.load_version(module).await?);
        Ok(self.reports.log(who, name, from, lines_max).await?)
    }

    /// The statistics of a version (none: the active one) since it was loaded, on all nodes that answer.
    #[boxed]
    pub async fn module_stats(&self, who: &Principal, module: &ModuleRef) -> Result<ModuleStats, ModuleError> {
        self.engine.access().authorize(who, Operation::Describe, Resource::Module(&module.name))?;
        Ok(self.reports.module_stats(self.load_version(module).await?).await)
    }

    /// Runs a version on records without any effect. The same dry run returns the same outputs, logs and instructions.
    #[boxed]
    pub async fn dry_run_module(
        &self,
        who: &Principal,
        name: &ModuleName,
        mut request: DryRun,
    ) -> Result<DryRunReport, ModuleError> {
        self.engine.access().authorize(who, Operation::Read, Resource::Module(name))?;
        if let DryRunInput::Topic { topic, .. } = &request.input {
            self.engine.access().authorize(who, Operation::Read, Resource::Topic(topic))?;
        }
        let engine = match request.script.take() {
            Some(text) => self.engine.with_draft(who, name, text).await?,
            None => self.engine.clone(),
        };
        dry_run_module(&engine, &self.dry_runs, who, name, request).await
    }

    async fn load_version(&self, module: &ModuleRef) -> Result<ModuleVersionName, ModuleError> {
        Ok(ModuleVersionName(module.name.clone(), self.engine.load_module(module).await?.describe().digest))
    }
}
