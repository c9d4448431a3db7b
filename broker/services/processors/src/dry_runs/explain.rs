//! Explains a window: it reads the records between the window's offsets again, lists those that belong to it, and
//! computes its value once more. It uses the present steps, modules and rules, so the values can differ after a change
//! of them.

use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_api::{ExplainedRecord, RulesByTopic};
use levada_engine::EngineHandle;
use levada_extension::{ModuleCallError, ModuleWork};
use levada_model::{ModuleDigest, ModuleName, Offset, Principal, ProcessorName, Timestamp, limits};
use levada_streams::{Calls, ProcessError, Recomputation, StateQuery};

use super::history::History;
use super::rules::Documents;
use super::slots::DryRunSlots;
use super::types::Explanation;
use crate::error::ProcessorError;
use crate::in_memory::{DRY_RUN_MOMENT, Steps, load_aggregator};
use crate::operator::OperatorPlan;
use crate::operator::aggregator::LoadedAggregator;
use crate::operator::time_bounds::TimeBounds;
use crate::registry::processors::Processors;
use crate::state::commit_note::UsedModule;
use crate::steps::outcome::Output;
use crate::steps::pipeline::Pipeline;
use crate::steps::slices::Slices;
use crate::tasks::operator::output::source_location;

struct Replay {
    operator_plan: OperatorPlan,
    recomputation: Recomputation,
    explanation: Explanation,
}

/// Explains the committed value of the window with this start. Of two sessions with the same start, it takes the later
/// one.
pub(crate) async fn explain_window(
    engine: &EngineHandle,
    processors: &Processors,
    slots: &DryRunSlots,
    who: &Principal,
    name: &ProcessorName,
    key: String,
    window_start: Option<Timestamp>,
) -> Result<Explanation, ProcessorError> {
    let image = processors.image(name)?;
    if image.spec.stateful().is_some() {
        return Err(ProcessorError::NoExplanation(name.clone()));
    }
    let user = engine.dry_run_user(who);
    if image.spec.modules().next().is_some() {
        user.check_quota()?;
    }
    let spec = Documents::with_rules(engine, who, &image.spec, None, RulesByTopic::new()).await?.tried;
    let from = window_start;
    let to = window_start;
    let limit = limits::EXPLAINED_RECORDS_MAX;
    let query = StateQuery { key: Some(key.clone()), from, to, limit, ..StateQuery::default() };
    let mut found = processors.find_windows(name, query).await?;
    let (Some((note, needs_merge)), Some(operator_plan)) = (found.commit, OperatorPlan::new(&spec, user.clone())?)
    else {
        return Err(ProcessorError::Stateless(name.clone()));
    };
    let entry = found.entries.pop().filter(|entry| entry.window.map(|window| window.start) == window_start);
    let entry = entry.ok_or(ProcessorError::NoWindow { key })?;

    let offsets = entry.offsets.clone();
    let modules = modules_between(&note.modules, offsets.clone().unwrap_or(Offset(0)..=note.position()));
    let mut explanation = Explanation {
        entry,
        recomputed: None,
        matches: None,
        records: Vec::new(),
        modules,
        truncated: false,
        expired: true,
    };
    let topic = engine.topic_by_id(note.input().topic);
    let partition = topic.as_ref().and_then(|topic| topic.state().partition(note.input().partition).cloned());
    let (Some(offsets), Some(topic), Some(partition)) = (offsets, topic, partition) else { return Ok(explanation) };
    partition.refresh().await?;
    let _slot = slots.acquire(who).await.map_err(ProcessorError::busy)?;
    let until = offsets.end().advance(1);
    let mut history = History::new(topic, partition.index(), partition.log_start().clamp(*offsets.start(), until));
    history
        .read(engine, who, Some(until), limits::DRY_RUN_RECORDS_MAX, limits::DRY_RUN_BYTES_MAX)
        .await
        .map_err(ProcessorError::busy)?;
    // Retention and compaction both delete the oldest record of a key first.
    let first = history.batches.front().and_then(|batch| Some(batch.records().next()?.ok()?.offset));
    (explanation.expired, explanation.truncated) = (first != Some(*offsets.start()), history.next < until);

    let pipeline = match history.topic.name().is_internal() {
        true => Pipeline::repartitioned(&operator_plan.spec, &operator_plan.properties),
        false => Pipeline::new(&spec, history.topic.name()),
    };
    let steps = Steps::new(engine, &user, Arc::new(pipeline?), true).await?;
    let aggregator = load_aggregator(engine, &operator_plan, note.aggregator(), true).await?;
    let recomputation = Recomputation::new(operator_plan.window_options, needs_merge, &explanation.entry);
    let slices = Slices::new(&processors.query_scheduler, who);
    Replay { operator_plan, recomputation, explanation }.run(history, (steps, &slices), &aggregator).await
}

impl Replay {
    async fn run(
        mut self,
        mut history: History,
        (mut steps, slices): (Steps, &Slices),
        aggregator: &LoadedAggregator,
    ) -> Result<Explanation, ProcessorError> {
        let partition = history.partition;
        loop {
            let is_last = history.batches.is_empty();
            let topic = history.topic.clone();
            let judged = steps.run_next(slices, &mut history.batches).await?;
            let job = aggregator.run(ModuleWork::Read, move |aggregator| {
                let calls = Calls { aggregator, moment: DRY_RUN_MOMENT, topic: topic.name(), partition };
                match is_last {
                    false => self.add(calls, &judged.outputs).map(|()| self),
                    true => self.compare(calls).map(|()| self),
                }
            });
            self = job.await.map_err(ProcessorError::busy)?.map_err(ProcessorError::busy)?;
            if is_last {
                return Ok(self.explanation);
            }
        }
    }

    fn add(&mut self, calls: Calls<'_>, outputs: &[Output]) -> Result<(), ModuleCallError> {
        for offset in self.recomputation.add(calls, &self.operator_plan.keyed(outputs, TimeBounds::NONE))? {
            let output = &outputs[outputs.partition_point(|output| output.offset < offset)];
            let (topic, partition, offset) = source_location(output, calls);
            self.explanation.records.push(ExplainedRecord {
                topic: topic.into(),
                partition: partition.0,
                offset: offset.0,
                time: output.timestamp.0,
            });
        }
        Ok(())
    }

    fn compare(&mut self, calls: Calls<'_>) -> Result<(), ModuleCallError> {
        let explanation = &mut self.explanation;
        explanation.recomputed = match self.recomputation.value(calls).map_err(ProcessError::from) {
            Err(ProcessError::Unavailable(error)) => return Err(error),
            value => value.unwrap_or(None),
        };
        let is_complete = !explanation.expired && !explanation.truncated;
        explanation.matches = is_complete.then_some(explanation.recomputed == explanation.entry.value);
        explanation.truncated |= explanation.records.len() > limits::EXPLAINED_RECORDS_MAX;
        explanation.records.truncate(limits::EXPLAINED_RECORDS_MAX);
        Ok(())
    }
}

/// The versions that a task used for a range of offsets, and the aggregator that computes the value now. Each one is
/// listed once.
fn modules_between(used: &[UsedModule], offsets: RangeInclusive<Offset>) -> Vec<(ModuleName, ModuleDigest)> {
    let mut modules = Vec::new();
    for (index, version) in used.iter().enumerate() {
        let is_involved = match used[index + 1..].iter().find(|later| later.step == version.step) {
            Some(next) => version.from <= *offsets.end() && next.from > version.from.max(*offsets.start()),
            None => version.from <= *offsets.end() || version.step.is_none(),
        };
        let module = (version.module.clone(), version.digest);
        if is_involved && !modules.contains(&module) {
            modules.push(module);
        }
    }
    modules
}
