//! The task that reads all partitions of a processor's sources, runs the steps, and writes each record to the partition
//! of its group in an internal topic.
//!
//! The task always takes the record with the earliest time among the next records of all partitions, so that reading
//! history makes no record late. All positions are in its one transaction, so an abort repeats all partitions together.
//! No record waits for an empty partition; one that cannot be read stops the task. The steps of the partitions run at
//! the same time (`read_ahead`). A [`RoundClock`] decides how far the task reads, and [`TaskClock`] when new records
//! advance stream time. `rounds`, `stream_time` and `writer_check` do the I/O for these clocks.
//!
//! The table of a stream-table join is read twice. Its *copy* is at the end before each merge, so that a record of the
//! stream finds the first row of its key, also if that row is later.

mod history;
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
use levada_streams::{DELAY_STEP, HOLD_STEP, RoundClock, RoundOrder, TaskClock};
use levada_threads::{CpuWork, run_for};
use tokio::time::Instant;

use super::mixed_sources::{MixingWatch, has_mixed_source};
use super::task::commit_session::CommitSession;
use super::task::source::{Batch, Source};
use super::task::{Iteration, Task, Work};
use super::wall_clock::WallClock;
use crate::definition::TaskId;
use crate::operator::OperatorPlan;
use crate::operator::compacted_history::CompactedHistory;
use crate::operator::merge::Queue;
use crate::registry::processors::Processors;
use crate::state::positions::Position;
use crate::steps::outcome::Output;
use crate::steps::repartitioned::StepVersion;
use crate::task_error::Halt;
use output::{QueueOrigin, append, merge};
use rounds::RoundWait;
use writer_check::WriterCheck;

/// The work of a repartition task.
pub(crate) struct RepartitionTask {
    layout: StateLayout,
    groups: Arc<Topic>,
    operator_plan: Arc<OperatorPlan>,
    /// The number of the task's sources that are no copies.
    source_count: usize,
    /// The index of each copy's source.
    copied: Vec<usize>,
    /// The offsets that the copies must reach before the next merge, once its batches are read.
    copy_ends: Option<Vec<Offset>>,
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
    /// The history of the table, in a stream-table join.
    history: Option<CompactedHistory>,
}

impl RepartitionTask {
    /// Adds the copies to the sources.
    pub(crate) fn new(
        layout: StateLayout,
        groups: Arc<Topic>,
        operator_plan: Arc<OperatorPlan>,
        sources: &mut Vec<Source>,
    ) -> Self {
        let table = operator_plan.stream_table().map(|join| &*join.right.topic);
        let copied: Vec<_> =
            (0..sources.len()).filter(|index| Some(sources[*index].topic.name().as_str()) == table).collect();
        let source_count = sources.len();
        for index in &copied {
            sources.push(sources[*index].copy());
        }
        let rounds = new_rounds(&operator_plan);
        Self {
            layout,
            groups,
            operator_plan,
            source_count,
            copied,
            copy_ends: None,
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
            history: None,
        }
    }

    /// The sources without the copies.
    fn sources<'a>(&self, task: &'a Task) -> &'a [Source] {
        &task.sources[..self.source_count]
    }

    /// Reads the next batch of each source that has none. Returns the result of the iteration if it is over.
    async fn fill(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Iteration>, Halt> {
        loop {
            // Also after the last read: a source then shows all records that were stored before those of the batches.
            task.refresh_sources().await?;
            let filled = self.batches.len();
            let mut ahead = 0;
            for source in 0..self.source_count {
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
        let count = self.source_count;
        let waiting = (first..count).find(|source| {
            let next = self.batches.get(source).map_or(task.sources[*source].position.next, |batch| batch.input.next);
            !task.read_ahead(processors, *source, next)
        });
        waiting.unwrap_or(count)
    }

    /// Copies the next batch of each partition of the table that is not at its end. Returns the result of the iteration
    /// if the merge must wait.
    async fn copy_table(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Iteration>, Halt> {
        let copies = &task.sources[self.source_count..];
        let ends = self
            .copy_ends
            .get_or_insert_with(|| copies.iter().map(|copy| copy.partition.last_stable_offset()).collect());
        let mut is_behind = false;
        for (source, end) in (self.source_count..).zip(ends.clone()) {
            if task.sources[source].position.next >= end || !task.sources[source].has_news() {
                continue;
            }
            let mut batch = match task.next_batch(processors, source).await? {
                Continue(batch) => batch,
                Break(iteration) => return Ok(Some(iteration)),
            };
            self.note_copies(&task.sources[source], &batch);
            let next = batch.input.next;
            task.read_ahead(processors, source, next);
            let origin = QueueOrigin::new(task, &batch, false);
            let outputs = batch.outputs.clone();
            let task_count = self.layout.task_count;
            let who = task.plan.user.who().clone();
            let records =
                run_for(&who, CpuWork::Parse, size_of_val(&outputs[..]), move || origin.copy(&outputs, task_count));
            task.sources[source].is_whole = false;
            append(&self.groups, task, processors, records.await).await?;
            task.settle(processors, &mut batch, next).await?;
            is_behind |= next < end;
        }
        Ok(is_behind.then_some(Iteration::Done))
    }

    fn queue(&self, task: &Task, batch: &Batch) -> Queue {
        let source = &task.sources[batch.source];
        let ends_early = task.plan.spec.on_error.then == Then::Pause && !batch.judged.rejected.is_empty();
        let has_more = ends_early || batch.input.next < source.partition.high_watermark();
        Queue {
            next: batch.index_of(source.position.next),
            bounds: self.rounds.bounds(batch.source),
            ..Queue::new(batch.outputs.clone(), source.ahead_ms(), has_more)
        }
    }

    /// Writes the earliest records of the batches, and moves the positions. Returns whether a record waits for the next
    /// round.
    async fn write_earliest(&mut self, task: &mut Task, processors: &Processors) -> Result<bool, Halt> {
        let mut queues: Vec<_> = self.batches.values().map(|batch| self.queue(task, batch)).collect();
        let names_versions = self.operator_plan.properties.has_entries;
        let origins: Vec<_> =
            self.batches.values().map(|batch| QueueOrigin::new(task, batch, names_versions)).collect();
        let bytes = queues.iter().map(|queue| size_of_val(&queue.outputs[queue.next..])).sum();
        let mut named = std::mem::take(&mut self.named);
        let mut without_batch =
            self.sources(task).iter().enumerate().filter(|(index, _)| !self.batches.contains_key(index));
        if self.clock.is_history() && without_batch.any(|(_, source)| !source.is_at_end()) {
            self.clock.end_history();
        }
        let mut clock = std::mem::take(&mut self.clock);
        let merged = run_for(task.plan.user.who(), CpuWork::Parse, bytes, move || {
            (merge(&mut queues, &origins, &mut named, &mut clock), queues, named, clock)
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
            if let Some(history) = &self.history {
                let Source { topic, partition, counts, .. } = &mut task.sources[batch.source];
                let merged = &batch.outputs[batch.index_of(before)..queue.next];
                let locate = |output: &Output| (topic.name().clone(), partition.index(), output.offset);
                history.count_doubtful(merged, &locate, &mut counts.findings);
            }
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
            } else if let Some(dropped) = batch.latest_time(before..next, queue.ahead_ms) {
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
        self.copy_ends = None;
        self.clock = TaskClock::default();
        self.rounds = new_rounds(&self.operator_plan);
        self.round_wait = None;
        self.writer_check = WriterCheck::default();
        self.wall_clock = self.operator_plan.has_wall_clock().then(WallClock::new);
        task.sources.iter().for_each(|source| source.progress.lock().behind_ms = None);
        self.named = vec![Vec::new(); self.layout.task_count as usize];
        let plan = task.plan.clone();
        task.session = CommitSession::open(processors, &plan.definition, TaskId::Repartition).await?;
        task.refresh_sources().await?;
        let mut topics: Vec<_> = self.sources(task).iter().map(|source| source.topic.clone()).collect();
        topics.dedup_by_key(|topic| topic.id());
        for topic in topics {
            processors.begin_positions(&plan.definition, &topic, StartPosition::Earliest).await?;
        }
        let committed = processors.engine.positions(&plan.group).await?;
        task.continue_counts(&committed);
        for source in 0..task.sources.len() {
            let partition = task.sources[source].partition.clone();
            let position = Position::find(&committed, &plan.definition, partition.topic_id(), partition.index());
            let mut position = position.unwrap_or(Position::at(partition.log_start()));
            if task.sources[source].is_copy {
                position.next = position.next_copy.unwrap_or(position.next);
            }
            task.begin_at(source, position).await?;
        }
        self.open_history(task, processors).await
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
        if self.copy_ends.is_some() {
            task.refresh_sources().await?;
        } else if let Some(iteration) = self.fill(task, processors).await? {
            return Ok(iteration);
        }
        if let Some(iteration) = self.copy_table(task, processors).await? {
            return Ok(iteration);
        }
        self.copy_ends = None;
        self.note_versions(task);
        self.release_time(task, processors).await?;
        let is_blocked = self.write_earliest(task, processors).await?;
        let positions = task.sources.iter().map(|source| source.position.next);
        let is_early = self.rounds.note_merge(positions, is_blocked, Instant::now());
        Ok(if is_early { Iteration::Pause(DELAY_STEP) } else { Iteration::Done })
    }

    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        for (copy, source) in (self.source_count..).zip(&self.copied) {
            task.sources[*source].position.next_copy = Some(task.sources[copy].position.next);
        }
        task.commit_positions(processors, self.layout.groups).await
    }
}

fn new_rounds(operator_plan: &OperatorPlan) -> RoundClock<Instant> {
    RoundClock::new(RoundOrder::EndsFirst, operator_plan.stream_delay())
}
