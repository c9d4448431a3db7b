//! How far stream time may advance while a source is *mixed*: several tasks write it, each at its own speed. Its partitions are
//! then not sorted by time, even if the input of these tasks is. Not here: which sources are mixed (`mixed_sources`), and
//! the other limits of stream time (`time_hold`).
//!
//! A *check* begins with a time that the regroup task has read. It waits for the writers, and notes the ends of the sources. If
//! the writers' input is sorted, all earlier records are before these ends. So stream time may advance to that time when the task
//! has reached the ends, unless a writer still has [earlier rows](crate::PendingRows) in its state.
//!
//! All windows of a long history would stay open until then. So the task first *surveys* it: it reads ahead, and notes only the
//! earliest time of each batch. Stream time then follows the earliest record that is still unread.

use std::collections::VecDeque;

use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_DEFAULT};
use levada_model::{Offset, Timestamp};
use levada_replication::RELEASE_4_LEVEL;
use tokio::time::Instant;

use super::{STEP, TimeHold, WriterLimits};
use crate::registry::processors::Processors;
use crate::status::writers::{WriterLag, WriterWait};
use crate::steps::slices::Slices;
use crate::steps::stored_records::{ReadSize, read_stored};
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::source::Source;

/// With fewer unread offsets, open windows cost less than a survey.
const SURVEY_OFFSETS_MIN: u64 = 10_000;
/// Before the first check.
const UNCHECKED: WriterLimits = WriterLimits { complete: Timestamp(0), pending: Timestamp(0) };

/// The checks of one regroup task, since its start.
pub(in crate::tasks::regroup) struct WriterHold {
    check: Option<Check>,
    /// When the task may ask the writers again.
    asks_at: Instant,
    /// The writer that was not done at that time.
    lag: Option<WriterLag>,
    /// Of the last complete check.
    checked: WriterLimits,
    /// For each source.
    surveys: Vec<Survey>,
}

/// A check in progress, with its time or its result.
enum Check {
    Writers(Timestamp, WriterWait),
    /// With the end of each source.
    Records(WriterLimits, Vec<Offset>),
}

/// The earliest times in the unread part of a source.
#[derive(Clone)]
struct Survey {
    next: Offset,
    /// The ends of batches, each with the earliest time from that batch on. Both rise.
    earliest: VecDeque<(Offset, Timestamp)>,
}

impl WriterHold {
    /// For the first `source_count` sources of a task.
    pub(in crate::tasks::regroup) fn new(source_count: usize) -> Self {
        let surveys = vec![Survey::EMPTY; source_count];
        Self { check: None, asks_at: Instant::now(), lag: None, checked: UNCHECKED, surveys }
    }

    /// Continues the check. Returns whether it has surveyed a batch, which is the work of a turn.
    pub(in crate::tasks::regroup) async fn follow(
        &mut self,
        task: &Task,
        processors: &Processors,
        hold: &TimeHold,
    ) -> Result<bool, Halt> {
        if !hold.holds_any() {
            self.checked = UNCHECKED;
        }
        self.ask_writers(task, processors, hold.ripe_time()).await?;
        let Some(Check::Records(limits, ends)) = &self.check else { return Ok(false) };
        let mut unread = 0;
        let mut unknown = None;
        for ((survey, source), end) in self.surveys.iter_mut().zip(&task.sources).zip(ends) {
            survey.pass(source.position.next);
            unread += end.0.saturating_sub(source.position.next.0);
            if survey.next < *end && unknown.is_none() {
                unknown = Some((survey, source, *end));
            }
        }
        match unknown {
            None => (self.checked, self.check) = (*limits, None),
            Some((survey, source, end)) if unread >= SURVEY_OFFSETS_MIN => tokio::select! {
                biased;
                () = task.plan.stopped() => return Ok(true),
                read = survey.read(task, processors, source, end) => return read.map(|()| true),
            },
            Some(_) => (),
        }
        Ok(false)
    }

    /// How far stream time may advance, with the positions of the sources.
    pub(in crate::tasks::regroup) fn limits(&mut self, sources: &[Source]) -> WriterLimits {
        let unread = self.surveys.iter_mut().zip(sources).filter_map(|(survey, it)| survey.pass(it.position.next));
        WriterLimits { complete: unread.fold(self.checked.complete, Timestamp::min), ..self.checked }
    }

    /// The writer for which the check waits, if it is paused or has failed.
    pub(in crate::tasks::regroup) fn stopped_writer(&self) -> Option<&WriterLag> {
        self.lag.as_ref().filter(|lag| lag.is_stopped)
    }

    /// Begins a check with this time if there is none, and asks whether its writers are done.
    async fn ask_writers(&mut self, task: &Task, processors: &Processors, time: Timestamp) -> Result<(), Halt> {
        if self.asks_at > Instant::now() {
            return Ok(());
        }
        let check = self.check.get_or_insert_with(|| {
            let topics = task.plan.spec.sources.iter().map(|source| &source.topic);
            Check::Writers(time, WriterWait::new(&processors.engine.image(), topics))
        });
        let Check::Writers(time, writers) = check else { return Ok(()) };
        self.lag = tokio::select! {
            biased;
            lag = writers.check(processors) => lag,
            () = task.plan.stopped() => return Ok(()),
        };
        self.asks_at = Instant::now() + STEP;
        if self.lag.is_none() {
            task.refresh_sources().await?;
            let knows_pending = processors.engine.image().nodes.feature_level() >= RELEASE_4_LEVEL;
            let pending = if knows_pending { writers.pending.limit(*time) } else { *time };
            *check = Check::Records(
                WriterLimits { complete: *time, pending },
                task.sources.iter().map(|it| it.partition.last_stable_offset()).collect(),
            );
        }
        Ok(())
    }
}

impl Survey {
    const EMPTY: Self = Self { next: Offset(0), earliest: VecDeque::new() };

    /// Forgets the batches before the position of the source. Returns the earliest time of the others.
    fn pass(&mut self, position: Offset) -> Option<Timestamp> {
        self.next = self.next.max(position);
        while self.earliest.pop_front_if(|(end, _)| *end <= position).is_some() {}
        self.earliest.front().map(|(_, time)| *time)
    }

    /// Adds a batch, with the earliest time of its outputs.
    fn add(&mut self, end: Offset, time: Option<Timestamp>) {
        self.next = end;
        let Some(time) = time else { return };
        while self.earliest.pop_back_if(|(_, earlier)| *earlier >= time).is_some() {}
        self.earliest.push_back((end, time));
    }

    /// Runs the steps on the next batch. They have no effects, and the task handles failed records when it reaches them.
    async fn read(&mut self, task: &Task, processors: &Processors, source: &Source, end: Offset) -> Result<(), Halt> {
        let engine = &processors.engine;
        let pipeline = &source.pipeline;
        source.partition.wait_for_load(self.next).await;
        let Some(_permits) = task.permits(processors).await else { return Ok(()) };
        let size = ReadSize { records: MODULE_CALL_RECORDS_MAX, bytes: READ_BYTES_DEFAULT };
        let readers = (engine, &Slices::of_tasks(task.plan.user.who()));
        let stored = read_stored(readers, &source.topic, &source.partition, self.next..end, size).await?;
        let versions = pipeline.versions(engine, &task.plan.user).await.map_err(Halt::Backoff)?;
        let mut batches = VecDeque::from([stored.batch]);
        batches.retain(|batch| !batch.sections.is_empty());
        let mut earliest = None;
        while let Some(judged) = pipeline.run_next(&versions, &mut batches, 1).await.map_err(Halt::Backoff)? {
            earliest = judged.outputs.iter().map(|output| output.timestamp).chain(earliest).min();
        }
        self.add(stored.next, earliest);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_knows_the_earliest_time_after_each_position() {
        let mut survey = Survey::EMPTY;
        for (end, time) in [(10, Some(1)), (20, Some(50)), (30, None), (40, Some(7)), (50, Some(60))] {
            survey.add(Offset(end), time.map(Timestamp));
        }
        let earliest = [0, 9, 10, 39, 40, 50].map(|position| survey.pass(Offset(position)).map(|time| time.0));
        assert_eq!(earliest, [Some(1), Some(1), Some(7), Some(7), Some(60), None]);
    }
}
