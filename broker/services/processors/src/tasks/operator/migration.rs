//! Converts the state of a task when its aggregator's module has a new version.

use std::time::Duration;

use levada_extension::{LogLevel, Moment};
use levada_model::limits;
use levada_streams::{Calls, MigrationCursor, ProcessError};
use tokio::time::Instant;

use super::OperatorTask;
use crate::registry::processors::Processors;
use crate::state::checkpoints::Load;
use crate::state::commit_note::UsedModule;
use crate::state::stores::OperatorState;
use crate::task_error::Halt;
use crate::tasks::task::Task;

/// A migration is one transaction.
const MIGRATION_TIME_MAX: Duration = Duration::from_millis(limits::PROCESSOR_TRANSACTION_TIMEOUT_MS);

impl OperatorTask {
    /// Converts all accumulators in one transaction, if another version of the module made them.
    pub(super) async fn take_over(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let began = Instant::now();
        self.migrate(task, processors).await.map_err(|halt| match halt {
            // A retry would not be quicker.
            Halt::Restart(_) if began.elapsed() >= MIGRATION_TIME_MAX => Halt::failed(format!(
                "the migration of the state took longer than the {} s that its transaction may last: use the earlier version of the \
                 module, or reset the processor",
                MIGRATION_TIME_MAX.as_secs()
            )),
            halt => halt,
        })
    }

    async fn migrate(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let (Some(module), Some(digest)) = (self.operator_plan.module(), self.digest) else { return Ok(()) };
        let is_first = self.modules.is_empty();
        let used = UsedModule { step: None, module: module.name.clone(), digest, from: task.sources[0].position.next };
        if !used.add_to(&mut self.modules) || is_first {
            return Ok(());
        }
        let moment = processors.engine.moment(None);
        let step_bytes = (processors.memory.limit_bytes / 16).min(limits::WINDOW_PLAN_BYTES_MAX as u64);
        let mut cursor = MigrationCursor::default();
        let step_bytes = usize::try_from(step_bytes).expect("it is small");
        loop {
            let step = self.run(processors, moment, move |state, calls| {
                (state.operator.migrate(calls, &mut cursor, step_bytes), cursor)
            });
            let migrated;
            (migrated, cursor) = step.await?;
            let is_complete = migrated.map_err(|error| match ProcessError::from(error) {
                ProcessError::Unavailable(error) => Halt::Backoff(error.to_string()),
                ProcessError::Record(error) => Halt::failed(format!(
                    "module {module} cannot migrate the state: {error}; use its earlier version, or reset the processor"
                )),
            })?;
            if is_complete {
                break;
            }
            self.store.write_migration_step(task, processors).await?;
            self.store.tidy(&processors.engine, Load::Busy).await?;
        }
        task.prepare_findings(processors);
        self.store.commit(task, processors, &self.modules).await?;
        task.plan.log(LogLevel::Info, &format!("task {} continues with {digest} of module {module}", self.store.index));
        Ok(())
    }

    /// Runs a job on the windows, with the task's aggregator.
    async fn run<R: Send + 'static>(
        &self,
        processors: &Processors,
        moment: Moment,
        job: impl FnOnce(&mut OperatorState, Calls<'_>) -> R + Send + 'static,
    ) -> Result<R, Halt> {
        let aggregator = self.load(processors).await?;
        self.store.run(self.state().await, &aggregator, moment, job).await.map_err(Halt::Backoff)
    }
}
