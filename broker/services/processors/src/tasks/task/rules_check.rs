//! Pauses a processor whose rules cannot be used, and lets it continue when they are mended.
//!
//! Each batch gets its own rules, and waits if it cannot (`steps::rules`). This check finds the reason, also while the
//! sources have no records. It keeps the rules of an idle task current too, so that the next record does not wait for
//! new instances.

use std::sync::Arc;
use std::time::Duration;

use levada_extension::LogLevel;
use tokio::time::Instant;

use super::{Task, Work};
use crate::registry::processors::Processors;
use crate::steps::rules::RulesError;
use crate::task_error::Halt;

/// The time between two checks of usable rules.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Task {
    /// Checks the rules of the task's modules, if it is time for that.
    ///
    /// # Errors
    /// [`Halt::Backoff`] while they cannot be used.
    pub(super) async fn check_rules(&mut self, work: &mut impl Work, processors: &Processors) -> Result<(), Halt> {
        if self.next_rules_check.is_none_or(|at| Instant::now() < at) {
            return Ok(());
        }
        // The partitions of a topic share their pipeline.
        let mut pipelines: Vec<_> = self.sources.iter().map(|source| &source.pipeline).collect();
        pipelines.dedup_by_key(|pipeline| Arc::as_ptr(*pipeline));
        let checked = async {
            for pipeline in pipelines {
                pipeline.check_rules(&processors.engine, &self.plan.user).await?;
            }
            work.check_rules(processors).await
        };
        let Some(checked) = self.plan.until_stopped(checked).await else { return Ok(()) };
        match &checked {
            Ok(()) => self.report_rules(None),
            // A batch that needs the rules reports this wait.
            Err(RulesError::Busy(_)) => (),
            Err(error @ RulesError::Unusable { .. }) => {
                self.report_rules(Some(&format!("{error}; the processor continues when they are fixed")));
                return Err(Halt::Backoff(error.clone().into_wait_reason()));
            }
        }
        self.next_rules_check = Some(Instant::now() + CHECK_INTERVAL);
        Ok(())
    }

    /// Sets or removes the reason that the state of the processor shows for this task. A new reason is logged.
    pub(super) fn report_rules(&self, fault: Option<&str>) {
        let task = (self.sources[0].topic.id(), self.sources[0].partition.index());
        let mut faults = self.plan.control.rules_faults.lock();
        let Some(reason) = fault else {
            faults.remove(&task);
            return;
        };
        let is_new = faults.values().all(|known| known != reason);
        faults.insert(task, reason.to_owned());
        drop(faults);
        if is_new {
            tracing::warn!(processor = %self.plan.definition.name, %reason, "a processor stopped");
            self.plan.log(LogLevel::Error, &format!("the processor stopped: {reason}"));
        }
    }
}
