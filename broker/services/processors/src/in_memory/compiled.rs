//! A document that is compiled for runs in memory. It has no state, so a live query keeps it for its next computation.

use std::sync::Arc;

use levada_engine::ModuleUser;
use levada_metadata::{OperatorKind, ProcessorSpec};
use levada_threads::{WeakMap, boxed};
use sha2::{Digest, Sha256};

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

/// The compiled SQL aggregates that are in use, by the hash of a principal's name and a document without its steps.
/// The queries of a product's customers differ only in the conditions of these steps.
#[derive(Clone, Default)]
pub struct SharedOperators(Arc<WeakMap<[u8; 32], OperatorPlan>>);

impl CompiledDocument {
    /// Compiles a definition for runs in this mode, at any time.
    ///
    /// # Errors
    /// If the document is invalid.
    #[boxed]
    pub async fn new(
        slices: &Slices,
        user: &ModuleUser,
        spec: &ProcessorSpec,
        mode: RunMode,
        operators: &SharedOperators,
    ) -> Result<Self, ProcessorError> {
        let spec = Arc::new(spec.clone());
        let user = user.clone();
        let operators = operators.clone();
        // Patterns can take long to compile.
        slices.run_brief(move || Self::compile(user, &spec, mode, &operators)).await
    }

    fn compile(
        user: ModuleUser,
        spec: &ProcessorSpec,
        mode: RunMode,
        operators: &SharedOperators,
    ) -> Result<Self, ProcessorError> {
        let pipelines = spec.sources.iter().map(|source| match mode {
            RunMode::DryRun { .. } => Pipeline::for_task(spec, &source.topic),
            RunMode::Bounded { .. } | RunMode::Push => Pipeline::new(spec, &source.topic),
        });
        let mut pipelines = pipelines.collect::<Result<Vec<_>, _>>()?;
        let operator_plan = operators.find_or_compile(spec, user)?;
        if let Some(plan) = operator_plan.as_ref().filter(|plan| has_groups(plan, mode))
            && let Some(aggregates) = plan.aggregator.aggregates()
        {
            pipelines.iter_mut().for_each(|pipeline| pipeline.give_group_rows(aggregates));
        }
        let mut pipelines: Vec<_> = pipelines.into_iter().map(Arc::new).collect();
        // The list has taken over the allocation of the whole pipelines.
        pipelines.shrink_to_fit();
        Ok(Self { pipelines, operator_plan })
    }
}

impl SharedOperators {
    /// A shared operator is compiled from exactly what its hash covers, so it has no value of another query.
    fn find_or_compile(
        &self,
        spec: &ProcessorSpec,
        user: ModuleUser,
    ) -> Result<Option<Arc<OperatorPlan>>, ProcessorError> {
        // Other operators depend on the steps, and a module runs for the user, who has the subject of a ticket.
        let kind = spec.operator.as_ref().map(|operator| &operator.kind);
        if !matches!(kind, Some(OperatorKind::Sql { .. })) || spec.modules().next().is_some() {
            return Ok(OperatorPlan::new(spec, user)?.map(Arc::new));
        }
        let spec = ProcessorSpec { steps: Vec::new(), ..spec.clone() };
        let text = serde_json::to_vec(&(user.who().as_str(), &spec)).expect("plain data has a JSON form");
        let hash: [u8; 32] = Sha256::digest(text).into();
        if let Some(known) = self.0.find(&hash) {
            return Ok(Some(known));
        }
        Ok(OperatorPlan::new(&spec, user)?.map(|plan| self.0.get_or_insert_with(hash, || plan)))
    }
}
