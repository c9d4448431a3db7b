//! The attempts for what fails in an operator: a record of the current batch, a window, a timer, or a record that has
//! waited to be sorted. Not here: the dead letters of windows and timers (`output`).

use std::sync::Arc;

use levada_extension::Moment;
use levada_metadata::Then;
use levada_streams::{Outcome, WaitingRecord};

use super::OperatorTask;
use super::fold::FoldOutcome;
use super::output::describe_failed;
use crate::operator::emitted::location_of;
use crate::registry::processors::Processors;
use crate::steps::outcome::{Output, Rejection, RowRole};
use crate::task_error::Halt;
use crate::tasks::task::batches::FailedPart;
use crate::tasks::task::source::Batch;
use crate::tasks::task::{Iteration, Task};
use crate::types::ProcessorWaiting;

impl OperatorTask {
    /// Retries the output of a batch on which the operator has failed, or applies the document's rule to it. If the
    /// task continues without a new row of a table, the operator notes that row first, in the same transaction.
    pub(super) async fn reject_output(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        moment: Moment,
        batch: &mut Batch,
        index: usize,
        rejection: Rejection,
    ) -> Result<Iteration, Halt> {
        let first = batch.offset_of(index);
        if self.operator_plan.subtracts()
            && batch.outputs[index].role == RowRole::Row
            && task.gives_up_on(batch.source, first, &rejection)
        {
            let failed = Arc::new(vec![Output { role: RowRole::Failed, ..batch.outputs[index].clone() }]);
            // Boxed, so that the future of each iteration has no second copy of a fold.
            match Box::pin(self.fold(task, processors, moment, failed, 0..1)).await? {
                FoldOutcome::Outputs(0, _) => return Ok(Iteration::Done),
                FoldOutcome::Outputs(..) => {}
                FoldOutcome::Retry(waiting) => return Ok(Iteration::Retry(0, waiting)),
                FoldOutcome::RecordFailed(rejection) => return Err(Halt::failed(rejection.reason)),
            }
        }
        task.isolate(processors, batch, FailedPart { first, middle: None, rejection }).await
    }

    /// Reverts the last call of the operator if its failure gets another attempt, and returns for what the task then
    /// waits.
    ///
    /// # Errors
    /// If the failure pauses the processor. The call is reverted too.
    pub(super) async fn retry_failure(
        &mut self,
        task: &Task,
        outcome: &Outcome,
    ) -> Result<Option<ProcessorWaiting>, Halt> {
        let Some(reason) = self.describe_failure(outcome) else { return Ok(None) };
        let on_error = &task.plan.spec.on_error;
        self.attempts += 1;
        let retries = self.attempts < on_error.attempts;
        if !retries && on_error.then != Then::Pause {
            return Ok(None);
        }
        self.state().await.operator.undo();
        if retries {
            Ok(Some(ProcessorWaiting { reason, offset: None, attempts: Some(self.attempts) }))
        } else {
            Err(Halt::failed(reason))
        }
    }

    fn describe_failure(&self, outcome: &Outcome) -> Option<String> {
        if let Some((record, error)) = outcome.failed_record.as_deref() {
            return Some(format!("{} failed: {error}", describe_record(record)));
        }
        let (row, error) = outcome.failed.iter().find(|(row, _)| !self.failed_windows.contains(row))?;
        Some(format!("{} failed: {error}", describe_failed(self.operator_plan.properties.failing_unit, row)))
    }
}

impl Task {
    /// Counts a record that has failed after its wait, and applies the document's rule.
    pub(super) async fn reject_waiting(
        &mut self,
        processors: &Processors,
        waited: &WaitingRecord,
        rejection: &Rejection,
    ) -> Result<(), Halt> {
        let copy = waited.stored.as_deref().unwrap_or(&waited.record);
        let failed = self.source_record(&processors.engine, location_of(waited), waited.stored_at, copy).await?;
        self.count_error(0, &describe_record(waited), rejection);
        self.apply_rule(processors, 0, &failed, rejection).await.map_err(|halt| halt.with_record(failed))
    }
}

fn describe_record(record: &WaitingRecord) -> String {
    let location = record.place();
    format!("the record at offset {} of {} partition {}", location.offset, location.topic, location.partition)
}
