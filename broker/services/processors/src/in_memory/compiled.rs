//! A document that is compiled for runs in memory. It has no state, so a live query keeps it for its next computation.

use std::sync::Arc;

use levada_engine::ModuleUser;
use levada_metadata::ProcessorSpec;
use levada_threads::boxed;

use super::RunMode;
use super::state::has_groups;
use crate::error::ProcessorError;
use crate::operator::OperatorPlan;
use crate::steps::pipeline::Pipeline;
use crate::steps::slices::Slices;

/// The steps and the operator of a document.
pub struct CompiledDocument {
    /// The pipeline of each source.
    pub(super) pipelines: Vec<Arc<Pipeline>>,
    pub(super) operator_plan: Option<Arc<OperatorPlan>>,
}

impl CompiledDocument {
    /// For runs in this mode, at any time.
    ///
    /// # Errors
    /// If the document is invalid.
    #[boxed]
    pub async fn new(
        slices: &Slices,
        user: &ModuleUser,
        spec: &ProcessorSpec,
        mode: RunMode,
    ) -> Result<Self, ProcessorError> {
        let spec = Arc::new(spec.clone());
        let user = user.clone();
        // Patterns can take long to compile.
        slices.run_brief(move || Self::compile(user, &spec, mode)).await
    }

    fn compile(user: ModuleUser, spec: &ProcessorSpec, mode: RunMode) -> Result<Self, ProcessorError> {
        let pipelines = spec.sources.iter().map(|source| match mode {
            RunMode::DryRun { .. } => Pipeline::for_task(spec, &source.topic),
            RunMode::Bounded { .. } | RunMode::Push => Pipeline::new(spec, &source.topic),
        });
        let mut pipelines = pipelines.collect::<Result<Vec<_>, _>>()?;
        let operator_plan = OperatorPlan::new(spec, user)?;
        if let Some(plan) = operator_plan.as_ref().filter(|plan| has_groups(plan, mode))
            && let Some(aggregates) = plan.aggregator.aggregates()
        {
            pipelines.iter_mut().for_each(|pipeline| pipeline.give_group_rows(aggregates));
        }
        Ok(Self {
            pipelines: pipelines.into_iter().map(Arc::new).collect(),
            operator_plan: operator_plan.map(Arc::new),
        })
    }
}
