//! When the stream time of a processor with the wall clock may jump to the present. The task that reads the sources
//! decides it: an operator task, or the repartition task.
//!
//! A *check* notes the present, waits for the writers of the sources, and notes the ends of the sources. When the task
//! has reached these ends, no record from before that time is unread, in an open transaction, or still on its way
//! through another processor.
//!
//! The check of mixed sources in [`TaskClock`](levada_streams::TaskClock) has another rule. That check vouches for a
//! time that was read, so it stops before open transactions, considers the writers' pending rows, and never expires.

use std::time::Duration;

use levada_model::{Offset, Timestamp};
use tokio::time::Instant;

use super::task::Task;
use crate::registry::processors::Processors;
use crate::status::writers::{WriterLag, WriterWait};
use crate::task_error::Halt;

/// The time between two questions to the writers, and between two iterations of an idle task whose check is not
/// complete.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A task that has not reached the ends after this time is behind, and begins another check. Without this allowance, a
/// steady load would stop the clock: there is always a newer record.
const READ_TIME_MAX: Duration = Duration::from_secs(1);

/// The checks of one task, since its start.
pub(super) struct WallClock {
    check: Option<Check>,
    /// When the task may ask the writers again.
    asks_at: Instant,
    /// The writer that was not done at the last question.
    lag: Option<WriterLag>,
}

/// A check in progress, with the time at which it began.
enum Check {
    Writers(Timestamp, WriterWait),
    Records { time: Timestamp, ends: Vec<Offset>, noted_at: Instant },
}

impl WallClock {
    pub(super) fn new() -> Self {
        Self { check: None, asks_at: Instant::now(), lag: None }
    }

    /// Continues the check as far as it can without a wait. If it is complete, returns the time to which stream time
    /// may jump.
    pub(super) async fn follow(&mut self, task: &Task, processors: &Processors) -> Result<Option<Timestamp>, Halt> {
        self.ask_writers(task, processors).await?;
        let Some(Check::Records { time, ends, noted_at }) = &self.check else { return Ok(None) };
        let is_complete = task.sources.iter().zip(ends).all(|(source, end)| source.position.next >= *end);
        let present = is_complete.then_some(*time);
        if is_complete || noted_at.elapsed() > READ_TIME_MAX {
            self.check = None;
        }
        Ok(present)
    }

    /// Whether a check has begun, and is not complete.
    pub(super) fn is_waiting(&self) -> bool {
        self.check.is_some()
    }

    /// Reports the writer for which an idle task's check waits, if that writer is paused or has failed.
    pub(super) fn check_writers(&self) -> Result<(), Halt> {
        match &self.lag {
            Some(lag) if lag.is_stopped => Err(Halt::Backoff(format!("{lag}, so the timers of this processor wait"))),
            _ => Ok(()),
        }
    }

    /// Begins a check if there is none, and notes the ends of the sources if its writers are done.
    async fn ask_writers(&mut self, task: &Task, processors: &Processors) -> Result<(), Halt> {
        let check = self.check.get_or_insert_with(|| {
            Check::Writers(
                processors.engine.now(),
                WriterWait::for_reader(&processors.engine.image(), &task.plan.definition.name),
            )
        });
        let Check::Writers(time, writers) = check else { return Ok(()) };
        if !writers.is_done() {
            if self.asks_at > Instant::now() {
                return Ok(());
            }
            self.lag = tokio::select! {
                biased;
                lag = writers.check(processors) => lag,
                () = task.plan.stopped() => return Ok(()),
            };
            self.asks_at = Instant::now() + CHECK_INTERVAL;
        }
        if writers.is_done() {
            task.refresh_sources().await?;
            let ends = task.sources.iter().map(|source| source.partition.high_watermark()).collect();
            *check = Check::Records { time: *time, ends, noted_at: Instant::now() };
        }
        Ok(())
    }
}
