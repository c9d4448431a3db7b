//! The next batch of each source of a task, which passes the steps on another core while the task works on the batches
//! before.
//!
//! Reads and steps have no effects, so the task has the same results as without this. If a read finds anything unusual,
//! the task reads again itself (`batches`).

use std::panic::resume_unwind;

use levada_model::Offset;
use tokio::task::JoinSet;

use super::Task;
use crate::registry::processors::Processors;
use crate::steps::input::Input;
use crate::steps::pipeline::SteppedInput;
use crate::task_error::Halt;

/// The job for the next batch of a source. It ends when this is dropped.
pub(super) struct ReadAhead {
    from: Offset,
    job: JoinSet<Option<SteppedInput>>,
}

impl Task {
    /// Starts the job for the records of a source from an offset on, if it needs one. Returns false if too many batches
    /// are processed already. A job never waits for permits, because the task that waits for it has some.
    pub(crate) fn read_ahead(&mut self, processors: &Processors, index: usize, from: Offset) -> bool {
        let source = &self.sources[index];
        let is_searching = source.bisection.end().is_some();
        if source.ahead.is_some() || is_searching || source.partition.last_stable_offset() <= from {
            return true;
        }
        // With permits, nothing waits for the store. The task reports an error when it reads this itself.
        if !source.partition.try_load(from).unwrap_or(false) {
            return true;
        }
        let Some(permits) = self.plan.permits.try_take(&processors.batch_pools, self.plan.has_modules()) else {
            return false;
        };
        let topic = source.topic.clone();
        let partition = source.partition.clone();
        let bytes = self.batch_bytes(index);
        let engine = processors.engine.clone();
        let pipeline = source.pipeline.clone();
        let user = self.plan.user.clone();
        let mut job = JoinSet::new();
        job.spawn(async move {
            let _permits = permits;
            let input = Input::read(&engine, user.who(), &topic, &partition, from, None, bytes).await.ok()?;
            let versions = pipeline.versions(&engine, &user).await.ok()?;
            if input.next <= from {
                return None;
            }
            Some(pipeline.run_input(versions, input).await)
        });
        self.sources[index].ahead = Some(ReadAhead { from, job });
        true
    }

    /// Waits for the job of a source; none if the task must read the records at its position itself, or must stop.
    pub(super) async fn take_read_ahead(&mut self, index: usize) -> Result<Option<SteppedInput>, Halt> {
        let source = &mut self.sources[index];
        let fits = source.bisection.end().is_none();
        let Some(mut ahead) = source.ahead.take().filter(|ahead| fits && ahead.from == source.position.next) else {
            return Ok(None);
        };
        let joined = self.plan.until_stopped(ahead.job.join_next()).await.flatten();
        source.follow_epoch()?;
        match joined {
            Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
            joined => Ok(joined.and_then(Result::ok).flatten()),
        }
    }
}
