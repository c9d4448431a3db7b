//! The steps of a repartition task's rounds: it reads the ends of its sources, and asks their writers. Not here: the
//! order of these steps ([`RoundClock`](levada_streams::RoundClock)), the merge (`merge`), and the questions themselves
//! (`writers`).

use std::time::Duration;

use levada_model::Backoff;
use levada_streams::{RoundStep, SourceEnd};
use tokio::time::Instant;

use super::RepartitionTask;
use crate::registry::processors::Processors;
use crate::status::writers::{CHECK_BACKOFF, WriterWait};
use crate::task_error::Halt;
use crate::tasks::task::{Iteration, Task};

/// The time after which the task reports the writer for which it waits.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The wait of one round for the writers.
pub(super) struct RoundWait {
    writers: WriterWait,
    began: Instant,
    backoff: Backoff,
}

impl RepartitionTask {
    /// Advances a round until it can read, if the task reads in rounds. Returns the iteration's result if the task must
    /// wait for the writers.
    pub(super) async fn prepare_round(
        &mut self,
        task: &Task,
        processors: &Processors,
    ) -> Result<Option<Iteration>, Halt> {
        if !self.operator_plan.properties.has_rounds {
            return Ok(None);
        }
        if !self.rounds.is_in_round() {
            task.refresh_sources().await?;
            self.rounds.begin_round(false);
            self.table_ends = None;
        }
        // Also during a round, so that the delay of new records begins.
        self.rounds.note_ends(&self.source_ends(task), Instant::now());
        match self.rounds.next_step() {
            Some(RoundStep::WaitForWriters) => self.wait_for_writers(task, processors).await,
            _ => Ok(None),
        }
    }

    fn source_ends(&self, task: &Task) -> Vec<SourceEnd> {
        let ends = task.sources.iter().enumerate().map(|(index, source)| SourceEnd {
            offset: source.partition.last_stable_offset(),
            is_delayed: !self.is_table[index],
        });
        ends.collect()
    }

    /// Returns the result of the iteration unless the writers are done. The task waits without an open transaction,
    /// which would hide records from other tasks.
    async fn wait_for_writers(&mut self, task: &Task, processors: &Processors) -> Result<Option<Iteration>, Halt> {
        // The writers may compute the table from a mirror.
        if self.round_wait.is_none()
            && let Some(iteration) = self.wait_for_mirrors(task, processors).await?
        {
            return Ok(Some(iteration));
        }
        let wait = self.round_wait.get_or_insert_with(|| {
            let writers = WriterWait::for_reader(&processors.engine.image(), &task.plan.definition.name);
            RoundWait { writers, began: Instant::now(), backoff: CHECK_BACKOFF }
        });
        let lag = tokio::select! {
            biased;
            lag = wait.writers.check(processors) => lag,
            () = task.plan.stopped() => return Ok(Some(Iteration::Done)),
        };
        match lag {
            None => {
                self.rounds.note_writers(self.round_wait.take().map(|wait| (wait.began, wait.writers.pending)));
                Ok(None)
            }
            Some(lag) if lag.is_stopped || wait.began.elapsed() > SILENT_WAIT_MAX => {
                Err(Halt::Backoff(format!("{lag}, and this processor needs its results first")))
            }
            Some(_) if task.session.has_work() => Ok(Some(Iteration::Commit)),
            Some(_) => Ok(Some(Iteration::Pause(wait.backoff.next_wait()))),
        }
    }
}
