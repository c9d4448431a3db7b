//! The task that reads all partitions of a processor's sources, runs the steps, and writes each record to the partition
//! of its group in an internal topic.
//!
//! The task always takes the record with the earliest time among the next records of all partitions, so that reading
//! history makes no record late. All positions are in its one transaction, so an abort repeats all partitions together.
//! No record waits for an empty partition; one that cannot be read stops the task. The steps of the partitions run at
//! the same time (`read_ahead`). A [`RoundClock`] decides how far the task reads, and [`TaskClock`] when new records
//! advance stream time. `rounds`, `stream_time` and `writer_check` do the I/O for these clocks.
//!
//! The table of a stream-table join is read before its stream, so that a record finds each version that was stored
//! before it, whatever the times are.

mod look_ups;
mod output;
mod rounds;
mod stream_time;
mod writer_check;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use levada_engine::Topic;
use levada_metadata::{StartPosition, StateLayout, Then};
use levada_model::{Offset, PartitionIndex, limits};
use levada_streams::{DELAY_STEP, HOLD_STEP, RoundBounds, RoundClock, RoundOrder, TaskClock};
use levada_threads::{CpuWork, run_for};
use tokio::time::Instant;

use super::mixed_sources::{MixingWatch, has_mixed_source};
use super::real_time::{CaughtUpTime, WriteWatch};
use super::task::commit_session::CommitSession;
use super::task::source::{Batch, Source};
use super::task::{Iteration, Task, Work};
use super::wall_clock::WallClock;
use crate::definition::TaskId;
use crate::operator::OperatorPlan;
use crate::operator::merge::Queue;
use crate::operator::time_bounds::{TimeBounds, has_append_times};
use crate::registry::processors::Processors;
use crate::state::positions::Position;
use crate::steps::repartitioned::StepVersion;
use crate::task_error::Halt;
use look_ups::is_only_table;
use output::{QueueOrigin, append, merge};
use rounds::RoundWait;
use writer_check::WriterCheck;

/// The work of a repartition task.
pub(crate) struct RepartitionTask {
    layout: StateLayout,
    groups: Arc<Topic>,
    operator_plan: Arc<OperatorPlan>,
    /// Whether each source is a table that the stream of a join looks up.
    is_table: Vec<bool>,
    /// The end of each source when the round began to read. The tables must reach it before the stream continues.
    table_ends: Option<Vec<Offset>>,
    /// The end of each source when the task began.
    replay_ends: Vec<Offset>,
    /// The next records of the sources that have any, by the index of the source.
    batches: BTreeMap<usize, Batch>,
    /// The partitions that got records since the last time records.
    written: BTreeSet<PartitionIndex>,
    time_records_at: Instant,
    /// The versions that the last record of each partition has named or continued.
    named: Vec<Vec<StepVersion>>,
    /// The clock of the rounds. Only joins, SQL windows, and stateful modules with several sources have rounds.
    rounds: RoundClock<Instant>,
    /// This clock holds no record back without stream time.
    clock: TaskClock<Instant>,
    /// Set while a round waits for the writers.
    round_wait: Option<RoundWait>,
    mixing: MixingWatch,
    writer_check: WriterCheck,
    wall_clock: Option<WallClock>,
    caught_up: Option<CaughtUpTime>,
    write_watch: WriteWatch,
}

impl RepartitionTask {
    pub(crate) fn new(
        layout: StateLayout,
        groups: Arc<Topic>,
        operator_plan: Arc<OperatorPlan>,
        sources: &[Source],
    ) -> Self {
        let is_table = sources.iter().map(|source| is_only_table(&operator_plan, source)).collect();
        let rounds = new_rounds(&operator_plan);
        Self {
            layout,
            groups,
            operator_plan,
            is_table,
            table_ends: None,
            replay_ends: Vec::new(),
            batches: BTreeMap::new(),
            written: BTreeSet::new(),
            time_records_at: Instant::now(),
            named: Vec::new(),
            rounds,
            clock: TaskClock::default(),
            round_wait: None,
            mixing: MixingWatch::new(has_mixed_source),
            writer_check: WriterCheck::default(),
            wall_clock: None,
            caught_up: None,
            write_watch: WriteWatch::default(),
        }
    }

    fn time_bounds(&self, task: &Task, processors: &Processors) -> Vec<TimeBounds> {
        let now = processors.engine.now();
        let has_append_times = has_append_times(&processors.engine, &task.plan.spec);
        self.replay_ends.iter().map(|end| self.operator_plan.time_bounds(now, has_append_times, *end)).collect()
    }

    /// Reads the next batch of each source that has none. Returns the result of the iteration if it is over.
    async fn fill(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Iteration>, Halt> {
        loop {
            // Also after the last read: a source then shows all records that were stored before those of the batches.
            task.refresh_sources().await?;
            let filled = self.batches.len();
            let mut ahead = 0;
            for source in 0..task.sources.len() {
                ahead = self.read_ahead(task, processors, ahead.max(source));
                if !self.batches.contains_key(&source) && task.sources[source].has_news() {
                    match task.next_batch(processors, source).await? {
                        Continue(batch) => drop(self.batches.insert(source, batch)),
                        Break(iteration) => return Ok(Some(iteration)),
                    }
                }
            }
            if self.batches.len() == filled {
                return Ok(None);
            }
        }
    }

    /// Starts the jobs for the next batches of the sources from `first` on. Returns the first source that must wait for
    /// its job.
    fn read_ahead(&self, task: &mut Task, processors: &Processors, first: usize) -> usize {
        let count = task.sources.len();
        let waiting = (first..count).find(|source| {
            let next = self.batches.get(source).map_or(task.sources[*source].position.next, |batch| batch.input.next);
            !task.read_ahead(processors, *source, next)
        });
        waiting.unwrap_or(count)
    }

    fn queue(&self, task: &Task, batch: &Batch, times: TimeBounds) -> Queue {
        let source = &task.sources[batch.source];
        let ends_early = task.plan.spec.on_error.then == Then::Pause && !batch.judged.rejected.is_empty();
        // A table that is written without a pause must not keep its stream waiting.
        let table_end = self.table_end(batch.source);
        let has_more = ends_early || batch.input.next < table_end.unwrap_or_else(|| source.partition.high_watermark());
        Queue {
            next: batch.index_of(source.position.next),
            times,
            comes_first: table_end.is_some(),
            bounds: if table_end.is_some() { RoundBounds::ALL } else { self.rounds.bounds(batch.source) },
            ..Queue::new(batch.outputs.clone(), has_more)
        }
    }

    /// Writes the earliest records of the batches, and moves the positions. Returns whether a record waits for the next
    /// round.
    async fn write_earliest(&mut self, task: &mut Task, processors: &Processors) -> Result<bool, Halt> {
        let times = self.time_bounds(task, processors);
        let mut queues: Vec<_> =
            self.batches.values().map(|batch| self.queue(task, batch, times[batch.source])).collect();
        let operator_plan = self.operator_plan.clone();
        let is_upgraded = processors.engine.image().nodes.is_upgraded();
        let origins = self
            .batches
            .values()
            .map(|batch| QueueOrigin::new(task, batch, &operator_plan, times[batch.source], is_upgraded));
        let origins: Vec<_> = origins.collect();
        let bytes = queues.iter().map(|queue| size_of_val(&queue.outputs[queue.next..])).sum();
        let mut named = std::mem::take(&mut self.named);
        let mut without_batch = task.sources.iter().enumerate().filter(|(index, _)| !self.batches.contains_key(index));
        if self.clock.is_history() && without_batch.any(|(_, source)| !source.is_at_end()) {
            self.clock.end_history();
        }
        let mut clock = std::mem::take(&mut self.clock);
        let merged = run_for(task.plan.user.who(), CpuWork::Parse, bytes, move || {
            (merge(&mut queues, &origins, &operator_plan, &mut named, &mut clock), queues, named, clock)
        });
        let ((records, is_blocked), queues, named, clock) = merged.await;
        self.named = named;
        self.clock = clock;
        for source in self.batches.keys() {
            task.sources[*source].is_whole = false;
            task.sources[*source].position.shared_time = self.clock.shared_time();
        }
        self.written.extend(records.keys());
        append(&self.groups, task, processors, records).await?;
        let mut failure = Ok(());
        for (batch, queue) in self.batches.values_mut().zip(queues) {
            let before = task.sources[batch.source].position.next;
            let next = batch.offset_of(queue.next);
            match task.settle(processors, batch, next).await {
                // The other positions move too, so that the records before the failure are committed.
                Err(halt @ Halt::Failed(_)) => failure = failure.and(Err(halt)),
                settled => settled?,
            }
            if !self.clock.has_hold() {
                continue;
            }
            if batch.index_of(before) < queue.next {
                self.clock.note_activity(batch.source, next, None);
            } else if let Some(dropped) = batch.latest_time(before..next, queue.times) {
                self.clock.note_activity(batch.source, next, Some(dropped));
            }
        }
        self.batches.retain(|source, batch| task.sources[*source].position.next < batch.input.next);
        failure.map(|()| is_blocked)
    }
}

impl Work for RepartitionTask {
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        self.batches.clear();
        self.table_ends = None;
        self.clock = TaskClock::default();
        self.rounds = new_rounds(&self.operator_plan);
        self.round_wait = None;
        self.writer_check = WriterCheck::default();
        self.wall_clock = self.operator_plan.has_wall_clock().then(WallClock::new);
        self.caught_up = self.operator_plan.counts_real_time().then(CaughtUpTime::new);
        self.write_watch = WriteWatch::default();
        task.sources.iter().for_each(|source| source.progress.lock().behind_ms = None);
        self.named = vec![Vec::new(); self.layout.task_count as usize];
        let plan = task.plan.clone();
        task.session = CommitSession::open(processors, &plan.definition, TaskId::Repartition).await?;
        task.refresh_sources().await?;
        let mut topics: Vec<_> = task.sources.iter().map(|source| source.topic.clone()).collect();
        topics.dedup_by_key(|topic| topic.id());
        for topic in topics {
            processors.begin_positions(&plan.definition, &topic, StartPosition::Earliest).await?;
        }
        let committed = processors.engine.positions(&plan.group).await?;
        task.continue_counts(&committed);
        for source in 0..task.sources.len() {
            let partition = task.sources[source].partition.clone();
            let position = Position::find(&committed, &plan.definition, partition.topic_id(), partition.index());
            task.begin_at(source, position.unwrap_or(Position::at(partition.log_start()))).await?;
        }
        self.replay_ends = task.sources.iter().map(|source| source.partition.last_stable_offset()).collect();
        self.tell_lost_versions(task, processors).await
    }

    async fn run_iteration(&mut self, task: &mut Task, processors: &Processors) -> Result<Iteration, Halt> {
        let available = task.sources.iter().try_for_each(|source| source.partition.check_available());
        available.map_err(|error| Halt::Backoff(error.to_string()))?;
        if !self.clock.has_hold() {
            self.begin_hold(task, processors).await?;
        }
        self.watch_mixing(task, processors);
        if self.clock.is_starting() {
            task.refresh_sources().await?;
            self.clock.note_sources_seen(Instant::now());
            return Ok(if self.clock.is_starting() { Iteration::Pause(HOLD_STEP) } else { Iteration::Done });
        }
        self.follow_wall_clock(task, processors).await?;
        self.follow_real_time(task, processors).await?;
        if !task.sources.iter().any(Source::has_news) {
            return self.run_quiet_iteration(task, processors).await;
        }
        let bytes_max = limits::PROCESSOR_REPARTITIONED_BYTES_MAX;
        if let Some(full) = self.groups.state().partitions().find(|partition| partition.size_bytes() > bytes_max) {
            return Err(Halt::Backoff(format!(
                "operator task {} has more than {bytes_max} bytes to read",
                full.index()
            )));
        }
        // If unread records filled a storage quota, the tasks that read and delete them would wait too. These keep some
        // segments.
        let room = processors.engine.room_for_state(&task.plan.definition.name)? / u64::from(self.layout.task_count);
        let bytes_max = room.max(4 * limits::PROCESSOR_SEGMENT_BYTES);
        if let Some(full) = self.groups.state().partitions().find(|partition| partition.size_bytes() > bytes_max) {
            return Err(Halt::Backoff(format!(
                "operator task {} has more to read than the storage quota leaves",
                full.index()
            )));
        }
        if let Some(iteration) = self.prepare_round(task, processors).await? {
            return Ok(iteration);
        }
        if self.follow_writers(task, processors).await? {
            return Ok(Iteration::Done);
        }
        let Some(_permits) = task.permits(processors).await else { return Ok(Iteration::Done) };
        if self.table_ends.is_none() && self.is_table.contains(&true) {
            task.refresh_sources().await?;
            self.table_ends = Some(task.sources.iter().map(|source| source.partition.last_stable_offset()).collect());
        }
        if let Some(iteration) = self.fill(task, processors).await? {
            return Ok(iteration);
        }
        self.release_time(task, processors).await?;
        let is_blocked = self.write_earliest(task, processors).await?;
        let positions = task.sources.iter().map(|source| source.position.next);
        let is_early = self.rounds.note_merge(positions, is_blocked, Instant::now());
        Ok(if is_early { Iteration::Pause(DELAY_STEP) } else { Iteration::Done })
    }

    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        task.commit_positions(processors, self.layout.groups).await
    }
}

fn new_rounds(operator_plan: &OperatorPlan) -> RoundClock<Instant> {
    RoundClock::new(RoundOrder::EndsFirst, operator_plan.stream_delay())
}
