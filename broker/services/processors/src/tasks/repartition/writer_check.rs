//! The I/O of a repartition task's checks of mixed sources: it asks the writers, and surveys a long history. Not here:
//! what a check allows ([`TaskClock`](levada_streams::TaskClock)), and which sources are mixed (`mixed_sources`).

use std::collections::VecDeque;
use std::ops::Range;

use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_DEFAULT};
use levada_model::{Offset, PartitionIndex, ProcessorName, Timestamp, WarningCode, span_text};
use tokio::time::Instant;

use super::RepartitionTask;
use crate::operator::QUIET_WRITER;
use crate::registry::processors::Processors;
use crate::status::writers::{WriterLag, WriterWait};
use crate::steps::findings::WarningRule;
use crate::steps::slices::Slices;
use crate::steps::stored_records::{ReadSize, read_stored};
use crate::task_error::Halt;
use crate::tasks::task::Task;

/// The wait of a check for the writers.
#[derive(Default)]
pub(super) struct WriterCheck {
    writers: Option<WriterWait>,
    /// The writer that was not done at the last question.
    lag: Option<WriterLag>,
    /// The time of the last pending rows that stream time has passed. They count once.
    passed: Option<Timestamp>,
}

impl WriterCheck {
    /// The writer for which the check waits, if it is paused or has failed.
    pub(super) fn stopped_writer(&self) -> Option<&WriterLag> {
        self.lag.as_ref().filter(|lag| lag.is_stopped)
    }
}

impl RepartitionTask {
    /// Finds out whether a source is mixed. A mixed source has no history: all its records are held.
    pub(super) fn watch_mixing(&mut self, task: &Task, processors: &Processors) {
        if self.clock.has_hold()
            && !self.clock.is_mixed()
            && self.mixing.is_mixed(&processors.engine.image(), &task.plan.definition)
        {
            self.clock.end_history();
            self.clock.note_mixed();
        }
    }

    /// Continues the check of mixed sources. Returns whether it has surveyed a batch, which is the work of an
    /// iteration.
    pub(super) async fn follow_writers(&mut self, task: &mut Task, processors: &Processors) -> Result<bool, Halt> {
        if !self.clock.is_mixed() {
            return Ok(false);
        }
        if self.clock.begin_check(Instant::now()) {
            self.ask_writers(task, processors).await?;
        }
        let positions: Vec<_> = task.sources.iter().map(|source| source.position.next).collect();
        let Some((source, offsets)) = self.clock.note_positions(&positions) else { return Ok(false) };
        task.plan.until_stopped(self.survey(task, processors, source, offsets)).await.transpose()?;
        Ok(true)
    }

    /// Asks whether the writers are done. If they are, notes the ends of the sources.
    async fn ask_writers(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let check = &mut self.writer_check;
        let writers = check
            .writers
            .get_or_insert_with(|| WriterWait::for_reader(&processors.engine.image(), &task.plan.definition.name));
        check.lag = tokio::select! {
            biased;
            lag = writers.check(processors) => lag,
            () = task.plan.stopped() => return Ok(()),
        };
        self.clock.note_writers_asked(Instant::now());
        if check.lag.is_none() {
            task.refresh_sources().await?;
            let pending = std::mem::take(&mut writers.pending);
            let earliest = writers.earliest.take();
            check.writers = None;
            let ends = task.sources.iter().map(|source| source.partition.last_stable_offset()).collect();
            if let Some((limit, (time, writer))) = self.clock.note_check_ends(&pending, ends).zip(earliest) {
                self.count_passed_rows(task, &writer, time, limit);
            }
        }
        Ok(())
    }

    /// Adds a finding if the pending rows of a writer, which begin at `time`, are too late for a stream time of
    /// `limit`.
    fn count_passed_rows(&mut self, task: &mut Task, writer: &ProcessorName, time: Timestamp, limit: Timestamp) {
        if self.operator_plan.has_passed(time, limit) && self.writer_check.passed.replace(time) != Some(time) {
            let location = (self.groups.name().clone(), PartitionIndex(0), Offset(0));
            let behind = span_text(limit.0.abs_diff(time.0));
            let detail = format!("{writer} has open windows or timers {behind} before the stream time");
            task.sources[0]
                .counts
                .findings
                .count(WarningCode::Misread, QUIET_WRITER, WarningRule::Recent, 1, || (location, detail));
        }
    }

    /// Runs the steps on the next batch of a source. They have no effects, and the task handles failed records when it
    /// reaches them.
    async fn survey(
        &mut self,
        task: &Task,
        processors: &Processors,
        index: usize,
        offsets: Range<Offset>,
    ) -> Result<(), Halt> {
        let engine = &processors.engine;
        let source = &task.sources[index];
        let pipeline = &source.pipeline;
        source.partition.wait_for_load(offsets.start).await;
        let Some(_permits) = task.permits(processors).await else { return Ok(()) };
        let size = ReadSize { records: MODULE_CALL_RECORDS_MAX, bytes: READ_BYTES_DEFAULT };
        let readers = (engine, &Slices::of_tasks(task.plan.user.who()));
        let stored = read_stored(readers, &source.topic, &source.partition, offsets, size).await?;
        let versions = pipeline.versions(engine, &task.plan.user).await.map_err(Halt::Backoff)?;
        let mut batches = VecDeque::from([stored.batch]);
        batches.retain(|batch| !batch.sections.is_empty());
        let mut earliest = None;
        while let Some(judged) = pipeline.run_next(&versions, &mut batches, 1).await.map_err(Halt::Backoff)? {
            earliest = judged.outputs.iter().map(|output| output.timestamp).chain(earliest).min();
        }
        self.clock.note_survey(index, stored.next, earliest);
        Ok(())
    }
}
