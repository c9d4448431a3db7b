//! One call of a task's operator: the records go in, the results pass the later steps, and the rows are stored.

use std::ops::Range;
use std::sync::Arc;

use levada_extension::{CallBatch, Moment, Seed};
use levada_metadata::Then;
use levada_model::Offset;
use levada_streams::ProcessError;

use super::emitted_output::store_emitted;
use super::output::{OperatorOutput, source_location};
use super::result_output::ResultOutput;
use super::{OperatorTask, RESULTS_BYTES_MAX};
use crate::kinds::properties::OperatorInput;
use crate::operator::reordering::overtaken;
use crate::operator::time_bounds::has_append_times;
use crate::registry::processors::Processors;
use crate::steps::outcome::{BatchOutcome, Output, Rejection};
use crate::steps::slices::{BATCH_TIME, work_clock};
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::types::ProcessorWaiting;

/// The result of one call of the operator.
pub(super) enum FoldOutcome {
    /// This many outputs are in the windows, and their rows are stored. The list has the records among them that were
    /// left out because a script throws on them.
    Outputs(usize, Vec<(Offset, Rejection)>),
    /// The first record fails.
    RecordFailed(Rejection),
    /// The value of a window cannot be computed now, or a timer or a waiting record fails.
    Retry(ProcessorWaiting),
}

impl OperatorTask {
    /// Gives a range of the outputs to the operator, and stores what it returns. Only [`FoldOutcome::Outputs`] has an
    /// effect.
    pub(super) async fn fold(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        moment: Moment,
        outputs: Arc<Vec<Output>>,
        range: Range<usize>,
    ) -> Result<FoldOutcome, Halt> {
        let operator_plan = self.operator_plan.clone();
        let plan = task.plan.clone();
        let has_append_times = has_append_times(&processors.engine, &plan.spec);
        let bounds = operator_plan.time_bounds(processors.engine.now(), has_append_times, self.replay_end);
        let keeps_unwritten_rows = operator_plan.module().is_some() && processors.engine.image().nodes.is_upgraded();
        let aggregator = self.load(processors).await?;
        let inputs = outputs.clone();
        let first_input = range.start;
        let counted = aggregator.clone();
        let order_check = self.order_check.as_mut().and_then(|(check, mixing)| {
            mixing.is_mixed(&processors.engine.image(), &plan.definition).then_some(*check)
        });
        let position = task.sources[0].position.next;
        let rows_max = self.rows_max.min(self.store.shared.node.memory.iteration_windows_max());
        // Each event has a seed of its own. Groups and results have no position, so only their calls tell them apart.
        let (time, seed) = match operator_plan.properties.input {
            OperatorInput::Event => (processors.engine.now(), 0),
            _ => (moment.time, Seed(moment.seed).with(position.0).with(first_input as u64).0),
        };
        let moment = Moment { time, seed: plan.user.own_seed(seed) };
        let output = self.store.run(self.state().await, &aggregator, moment, move |state, calls| {
            let outputs = &outputs[range];
            let began = work_clock();
            state.operator.set_plan_rows_max(rows_max);
            state.operator.skip_exceptions(plan.spec.on_error.then != Then::Pause);
            state.operator.keep_unwritten_rows(keeps_unwritten_rows);
            let records = operator_plan.keyed(outputs, bounds);
            let outcome = state.operator.process(calls, &records)?;
            let mut output = OperatorOutput::new(&plan, &operator_plan, calls, outputs, outcome);
            let results = output.needs_steps().then(|| operator_plan.form.records(&output.outcome, calls));
            let used = &outputs[..output.outcome.used];
            let last = (calls.topic.clone(), calls.partition, position);
            let locate = &|output: &Output| source_location(output, calls);
            counted.count_faults(used, &last, locate, &mut output.unused);
            if let Some(check) = order_check {
                let records = overtaken(used, &output.outcome);
                check.count_reordered(records, calls.moment.time, locate, &mut output.unused.findings);
            }
            Ok((output, results, work_clock() - began))
        });
        let module = self.operator_plan.module().cloned();
        // The work of SQL can be interrupted, and a job that waits for a module can be dropped.
        let output = match self.operator_plan.properties.input {
            OperatorInput::Number => output.await,
            OperatorInput::Record | OperatorInput::Event | OperatorInput::Row => {
                task.plan.unless_too_slow(output).await?
            }
        };
        let (output, results, time) = match output.map_err(Halt::Backoff)? {
            Ok(output) => output,
            Err(ProcessError::Unavailable(error)) => return Err(Halt::Backoff(error.to_string())),
            Err(ProcessError::Record(error)) => {
                let is_exception = error.is_exception();
                return Ok(FoldOutcome::RecordFailed(Rejection { module, is_exception, ..Rejection::new(error) }));
            }
        };
        self.sql_size.aim_at(BATCH_TIME, output.outcome.used, time);
        if let Some(waiting) = self.retry_failure(task, &output.outcome).await? {
            return Ok(FoldOutcome::Retry(waiting));
        }
        let results = match results {
            Some(batch) => match self.run_after(task, processors, &batch).await? {
                Some(judged) => Some(ResultOutput { batch, judged, inputs: inputs.clone(), first_input }),
                None => return Ok(FoldOutcome::Outputs(0, Vec::new())),
            },
            None => None,
        };
        self.attempts = 0;
        self.rows_max = self.rows_max.saturating_mul(2);
        self.store.count_memory(&*self.state().await);
        task.sources[0].is_whole = false;
        let used = output.outcome.used;
        let mut rejected = Vec::new();
        for (index, error) in &output.outcome.exceptions {
            let rejection = Rejection { module: module.clone(), ..Rejection::new(error) };
            rejected.push((inputs[first_input + index].offset, rejection));
        }
        let change_log = self.store.log_partition();
        let emitting = output.handled.as_deref().unwrap_or(&inputs[first_input..]);
        store_emitted(task, processors, change_log, &output.outcome.emitted, emitting).await?;
        output.store(task, processors, change_log, &mut self.failed_windows, results).await?;
        Ok(FoldOutcome::Outputs(used, rejected))
    }

    /// Runs the steps that follow the operator. Returns `None` if they make too much output of these rows. Then, and if
    /// a module cannot be called now, it reverts the last call of the operator.
    async fn run_after(
        &mut self,
        task: &Task,
        processors: &Processors,
        batch: &CallBatch,
    ) -> Result<Option<BatchOutcome>, Halt> {
        let after = &self.operator_plan.after;
        let attempts = task.plan.spec.on_error.attempts;
        let bytes_max = if self.rows_max > 1 { RESULTS_BYTES_MAX } else { usize::MAX };
        let judged = match after.versions(&processors.engine, &task.plan.user).await {
            Ok(versions) => {
                task.plan.unless_too_slow(after.run_all(&versions, batch.clone(), attempts, bytes_max)).await?
            }
            Err(reason) => Err(reason),
        };
        if !matches!(judged, Ok(Some(_))) {
            self.state().await.operator.undo();
            self.rows_max = (self.rows_max.min(batch.record_count()) / 2).max(1);
        }
        judged.map_err(Halt::Backoff)
    }
}
