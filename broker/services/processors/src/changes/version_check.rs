//! The test whether another version of an aggregator's module can take over the state of a processor. It comes before
//! the version is activated, or named in a document. Not here: the migration itself (`tasks::operator`).

use std::sync::Arc;

use levada_engine::ModuleError;
use levada_extension::ModuleCallError;
use levada_metadata::{ModuleVersionImage, ProcessorSpec};
use levada_model::ProcessorName;
use levada_streams::{Calls, Operator, ProcessError, supports_merge};

use super::commands::complete;
use crate::error::ProcessorError;
use crate::operator::OperatorPlan;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::followed;
use crate::state::stores::Store;
use crate::status::state_reads::Purpose;

impl Processors {
    /// Tests the version that a new document names.
    pub(super) async fn check_new_version(
        &self,
        name: &ProcessorName,
        spec: &ProcessorSpec,
    ) -> Result<(), ProcessorError> {
        let Some((module, _)) = spec.aggregator() else { return Ok(()) };
        let (_, version) = self.engine.resolve_module(module).map_err(ProcessorError::busy)?;
        self.check_takeover(name, version, spec.stateful().map(|stateful| stateful.config.clone())).await
    }

    /// Migrates all accumulators of all tasks and back again, and stores nothing. An aggregate over a table needs no
    /// test, because it keeps its version.
    async fn check_takeover(
        &self,
        name: &ProcessorName,
        version: Arc<ModuleVersionImage>,
        new_config: Option<String>,
    ) -> Result<(), ProcessorError> {
        let Ok(definition) = self.definition(name) else { return Ok(()) };
        let keeps_version = definition.image.spec.subtracting_module().is_some();
        if !keeps_version && definition.aggregator.is_some_and(|digest| digest != version.digest) {
            let purpose = match new_config {
                Some(config) => Purpose::TakeoverWithConfig(version, config),
                None => Purpose::Takeover(version),
            };
            self.read_windows(name, &purpose).await?;
        }
        Ok(())
    }

    /// Tests a version for the tasks of this node. The metadata may not name the version yet.
    pub(crate) async fn test_version(
        &self,
        stores: &[&Store],
        operator_plan: &OperatorPlan,
        version: &Arc<ModuleVersionImage>,
        new_config: Option<&str>,
    ) -> Result<(), ProcessorError> {
        let Some((module, config)) = operator_plan.spec.kind.module() else { return Ok(()) };
        let version = self.engine.load_version(&module.name, version).await.map_err(ProcessorError::busy)?;
        for store in stores {
            let version = version.clone();
            let config = new_config.unwrap_or(config).to_owned();
            let user = operator_plan.user.clone();
            let source = operator_plan.aggregator.clone();
            let tested = store.read(&self.engine, operator_plan, move |state, old| {
                let _trace = user.trace(&version);
                let new = source.with_version(&*version, &config)?;
                find_obstacle(&state.operator, old, Calls { aggregator: &*new, ..old })
            });
            let reason = match tested.await?.map_err(ProcessError::from) {
                Ok(None) => continue,
                Ok(Some(reason)) => reason,
                Err(ProcessError::Unavailable(error)) => return Err(ProcessorError::busy(error)),
                Err(ProcessError::Record(error)) => {
                    format!("the test of migrate failed: {error}; correct the module, or reset the processor")
                }
            };
            return Err(ProcessorError::StateConflict {
                field: format!("{}/module", operator_plan.spec.kind.field()),
                reason,
            });
        }
        Ok(())
    }

    /// Tests a version before it becomes the active one.
    pub(crate) async fn check_version(
        &self,
        name: &ProcessorName,
        version: Arc<ModuleVersionImage>,
    ) -> Result<(), ModuleError> {
        self.check_takeover(name, version, None).await.map_err(|error| match error {
            ProcessorError::StateConflict { reason, .. } => {
                ModuleError::StateConflict { processor: name.clone(), reason }
            }
            error => ModuleError::Busy(format!("processor {name}: {error}")),
        })
    }

    /// Waits until the tasks of a processor no longer use the earlier version.
    pub(crate) async fn follow_version(self: &Arc<Self>, name: &ProcessorName) {
        // The version is active, also if the tasks need more time.
        drop(complete(followed(self.clone(), name.clone(), false)).await);
    }
}

/// Why the new aggregator cannot continue with the windows of a task, if there is a reason.
fn find_obstacle(operator: &Operator, old: Calls<'_>, new: Calls<'_>) -> Result<Option<String>, ModuleCallError> {
    if operator.needs_merge() && !supports_merge(new.aggregator, new.moment)? {
        return Ok(Some("its windows need a module that implements merge".to_owned()));
    }
    operator.test_migration(new, old.aggregator).map(|()| None)
}
