//! The records with which a repartition task advances the stream time of its operator tasks: releases, time
//! records and notices. Not here: when a release is due ([`TaskClock`](levada_streams::TaskClock)).

use std::time::Duration;

use levada_model::{CollectTree, PartitionIndex, Record, Timestamp};
use levada_streams::{HOLD, HOLD_STEP, HoldStart, Release, TIME_MS_MAX, Unread};
use tokio::time::Instant;

use super::RepartitionTask;
use super::output::append;
use crate::operator::time_bounds::TimeBounds;
use crate::registry::processors::Processors;
use crate::steps::outcome::TaskNotice;
use crate::steps::repartitioned::{notice_record, release_record};
use crate::task_error::Halt;
use crate::tasks::real_time::CaughtUpTime;
use crate::tasks::task::source::{Batch, Source};
use crate::tasks::task::{Iteration, Task};
use crate::tasks::wall_clock::CHECK_INTERVAL;

/// The time between two time records.
const TIME_RECORD_INTERVAL: Duration = Duration::from_secs(1);

impl RepartitionTask {
    /// Begins to hold stream time back, if that is needed.
    pub(super) async fn begin_hold(&mut self, task: &Task, processors: &Processors) -> Result<(), Halt> {
        if !self.operator_plan.has_stream_time() {
            return Ok(());
        }
        task.refresh_sources().await?;
        let sources = &task.sources;
        let ends: Vec<_> = sources.iter().map(|source| source.partition.last_stable_offset()).collect();
        let start = HoldStart {
            history_ends: &ends,
            has_history: sources.iter().zip(&ends).any(|(source, end)| source.position.next < *end),
            windows: self.operator_plan.window_options,
            task_count: self.layout.task_count as usize,
            processed: sources.iter().filter_map(processed_time).max(),
        };
        self.clock.begin_hold(start, Instant::now());
        if self.operator_plan.shares_time() {
            self.clock.share_time(sources.iter().filter_map(|source| source.position.shared_time).max());
        }
        let since = Timestamp(processors.engine.now().0 - HOLD.as_millis() as i64);
        if start.has_history && sources.iter().all(|source| is_silent_since(source, since)) {
            self.clock.skip_start();
        }
        Ok(())
    }

    /// Releases the stream time that no source holds back any more. The task has just read the ends of the sources.
    pub(super) async fn release_time(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        self.clock.note_sources_seen(Instant::now());
        let sources = task.sources.iter().zip(self.time_bounds(task, processors)).enumerate();
        let unread = sources.map(|(index, (source, times))| unread(source, self.batches.get(&index), times));
        let Some(Release { time, tasks, behind }) = self.clock.next_release(unread) else { return Ok(()) };
        for (index, source) in task.sources.iter().enumerate() {
            source.progress.lock().behind_ms = behind.filter(|(source, _)| *source == index).map(|(_, ms)| ms);
        }
        let now = processors.engine.now();
        let records = tasks.iter().map(|index| (*index, vec![(now, release_record(time))])).collect_tree();
        append(&self.groups, task, processors, records).await?;
        self.clock.note_release(time, &tasks);
        Ok(())
    }

    /// An iteration without new records.
    pub(super) async fn run_quiet_iteration(
        &mut self,
        task: &mut Task,
        processors: &Processors,
    ) -> Result<Iteration, Halt> {
        if self.clock.holds_any() {
            self.follow_writers(task, processors).await?;
            task.refresh_sources().await?;
            self.clock.note_sources_seen(Instant::now());
            if !self.release_can_wait() {
                self.release_time(task, processors).await?;
            }
            if let Some(lag) = self.writer_check.stopped_writer() {
                return Err(Halt::Backoff(format!(
                    "{lag}, so {}",
                    self.operator_plan.properties.wording.stopped_writer
                )));
            }
        }
        let next_step = self.clock.holds_any().then_some(HOLD_STEP);
        let next_time_records = match &self.wall_clock {
            Some(clock) if clock.is_waiting() => clock.check_writers().map(|()| Some(CHECK_INTERVAL))?,
            Some(_) => Some(self.time_records_at.saturating_duration_since(Instant::now())),
            None => self.write_time_records(task, processors).await?,
        };
        let next_sample = self.caught_up.as_ref().and_then(CaughtUpTime::wait_max);
        Ok(Iteration::Nothing(next_step.into_iter().chain(next_time_records).chain(next_sample).min()))
    }

    /// Tells the operator tasks which real time counts: for the default grace period, and as idle time.
    pub(super) async fn follow_real_time(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        if let Some(caught_up) = &mut self.caught_up
            && let Some(time) = caught_up.follow(task, processors).await?
        {
            let ms = u64::try_from(time.as_millis()).expect("a sample is short");
            self.tell_all(task, processors, TaskNotice::CaughtUp(ms)).await?;
        }
        if self.operator_plan.spec.idle_ms.is_some() && self.write_watch.has_resumed(task, processors) {
            self.tell_all(task, processors, TaskNotice::Writable(processors.engine.now())).await?;
        }
        Ok(())
    }

    pub(super) async fn tell_all(
        &self,
        task: &mut Task,
        processors: &Processors,
        notice: TaskNotice,
    ) -> Result<(), Halt> {
        let record = (processors.engine.now(), notice_record(notice));
        let all = (0..self.layout.task_count).map(|index| (PartitionIndex(index), vec![record.clone()]));
        append(&self.groups, task, processors, all.collect_tree()).await
    }

    /// Whether a release can wait for the next records, and share their commit: no row waits for it, and records keep
    /// coming.
    fn release_can_wait(&self) -> bool {
        self.clock.has_active_source() && !self.operator_plan.waits_for_time()
    }

    /// Tells all operator tasks up to which time all records are repartitioned, if the processor uses the wall clock.
    pub(super) async fn follow_wall_clock(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let Some(clock) = &mut self.wall_clock else { return Ok(()) };
        if self.time_records_at > Instant::now() {
            return Ok(());
        }
        let Some(present) = clock.follow(task, processors).await? else { return Ok(()) };
        self.time_records_at = Instant::now() + TIME_RECORD_INTERVAL;
        let all = (0..self.layout.task_count).map(|index| (PartitionIndex(index), vec![(present, Record::default())]));
        append(&self.groups, task, processors, all.collect_tree()).await
    }

    /// Tells the operator tasks that got no record up to which time there was none, if `idle_ms` is set. Returns the
    /// time until the next report.
    async fn write_time_records(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Duration>, Halt> {
        if self.operator_plan.spec.idle_ms.is_none() {
            return Ok(None);
        }
        if self.time_records_at <= Instant::now() {
            self.time_records_at = Instant::now() + TIME_RECORD_INTERVAL;
            // Before the check, so that no unread record is older.
            let now = processors.engine.now();
            task.refresh_sources().await?;
            if task.sources.iter().all(Source::is_at_end) && self.write_watch.has_seen_writable() {
                let silent = (0..self.layout.task_count).map(PartitionIndex).filter(|index| self.is_silent(*index));
                let records = silent.map(|index| (index, vec![(now, Record::default())])).collect_tree();
                self.written.clear();
                append(&self.groups, task, processors, records).await?;
            }
        }
        Ok(Some(self.time_records_at.saturating_duration_since(Instant::now())))
    }

    /// Whether the stream time of an operator task has had no record since the last time records, and waits for no
    /// release.
    fn is_silent(&self, task: PartitionIndex) -> bool {
        if self.operator_plan.shares_time() {
            self.written.is_empty() && !self.clock.holds_any()
        } else {
            !self.written.contains(&task) && !self.clock.holds(task)
        }
    }
}

/// No record that the operator tasks have got of a source is later. The times of those that they have read themselves
/// are unknown.
fn processed_time(source: &Source) -> Option<Timestamp> {
    let has_read = source.position.next > source.partition.log_start();
    source.position.stream_time.or(has_read.then_some(Timestamp(TIME_MS_MAX)))
}

/// Whether this node leads a source, which has had no record since a time.
fn is_silent_since(source: &Source, since: Timestamp) -> bool {
    source.partition.leading().is_some_and(|replica| replica.is_silent_since(since))
}

/// What a source has after the task's position.
fn unread(source: &Source, batch: Option<&Batch>, times: TimeBounds) -> Unread {
    match batch.and_then(|batch| batch.outputs.get(batch.index_of(source.position.next))) {
        Some(output) => Unread::From(times.advances_to(output)),
        None if source.is_at_end() => Unread::Nothing,
        None => Unread::Unknown,
    }
}
