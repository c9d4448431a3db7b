//! The task that reads all partitions of a processor's sources, runs the steps, and writes each record to the partition of its
//! group in an internal topic.
//!
//! It always takes the record with the earliest time among the next records of all partitions, so that reading history makes no
//! record late. All positions are in its one transaction, so an abort repeats all partitions together. No record waits for an empty
//! partition; one that cannot be read stops the task. The steps of the partitions run at the same time (`read_ahead`). Not here:
//! when new records advance stream time (`time_hold`), and the wait for the writers of the sources (`rounds`).
//!
//! The table of a stream-table join is read twice. Its *copy* is at the end before each merge, so that a record of the stream
//! finds the first row of its key, also if that row is later.

mod rounds;
pub(crate) mod time_hold;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use levada_engine::Topic;
use levada_extension::TopicPartition;
use levada_metadata::{StartPosition, StateLayout, Then};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TopicName, limits};
use levada_replication::RELEASE_3_LEVEL;
use levada_streams::DELAY_STEP;
use levada_threads::{CpuWork, run_for};
use tokio::time::Instant;

use super::mixed_sources::MixingWatch;
use super::task::commit_session::CommitSession;
use super::task::source::{Batch, Source};
use super::task::{Task, Turn, Work};
use super::wall_clock::{CHECK_INTERVAL, WallClock};
use crate::definition::TaskId;
use crate::operator::OperatorPlan;
use crate::operator::merge::{Queue, RoundBounds, merge_by_time};
use crate::registry::processors::Processors;
use crate::state::positions::Position;
use crate::steps::outcome::{Output, RowRole};
use crate::steps::regrouped::{StepVersion, partition_of, release_record, wrap};
use crate::task_error::Halt;
use rounds::Rounds;
use time_hold::{Release, TimeHold, Unread, WriterHold};

/// The time between two time records.
const TIME_RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// Records for the internal topic.
type Regrouped = BTreeMap<PartitionIndex, Vec<(Timestamp, Record)>>;

/// The work of a regroup task.
pub(crate) struct RegroupTask {
    layout: StateLayout,
    groups: Arc<Topic>,
    operator_plan: Arc<OperatorPlan>,
    /// The number of the task's sources that are no copies.
    source_count: usize,
    /// For each copy, the index of its source.
    copied: Vec<usize>,
    /// The offsets that the copies must reach before the next merge, once its batches are read.
    copy_ends: Option<Vec<Offset>>,
    /// The next records of the sources that have any, by the index of the source.
    batches: BTreeMap<usize, Batch>,
    /// The partitions that got records since the last time records.
    written: BTreeSet<PartitionIndex>,
    time_records_at: Instant,
    /// For each partition, the versions that its last record has named or continued.
    named: Vec<Vec<StepVersion>>,
    /// None without stream time, and while a node does not know release records.
    hold: Option<TimeHold>,
    mixing: MixingWatch,
    /// From when a source is mixed. It stays, because the records of a deleted writer stay too.
    writer_hold: Option<WriterHold>,
    /// Only for joins, SQL windows, and stateful modules with several sources.
    rounds: Option<Rounds>,
    wall_clock: Option<WallClock>,
}

/// Where the outputs of a queue come from.
struct QueueOrigin {
    source: usize,
    topic: TopicName,
    partition: PartitionIndex,
    ahead_ms: i64,
    versions: Vec<StepVersion>,
}

impl RegroupTask {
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
            hold: None,
            mixing: MixingWatch::default(),
            writer_hold: None,
            rounds: None,
            wall_clock: None,
        }
    }

    /// The sources without the copies.
    fn sources<'a>(&self, task: &'a Task) -> &'a [Source] {
        &task.sources[..self.source_count]
    }

    /// Begins to hold stream time back, if that is needed and possible.
    async fn begin_hold(&mut self, task: &Task, processors: &Processors) -> Result<(), Halt> {
        if self.operator_plan.has_stream_time() && processors.engine.image().nodes.feature_level() >= RELEASE_3_LEVEL {
            task.refresh_sources().await?;
            let sources = self.sources(task);
            let ends: Vec<_> = sources.iter().map(|source| source.partition.last_stable_offset()).collect();
            let has_history = sources.iter().zip(&ends).any(|(source, end)| source.position.next < *end);
            let processed = sources.iter().filter_map(|source| source.position.stream_time).max();
            let task_count = self.layout.task_count as usize;
            let mut hold = TimeHold::new(&ends, has_history, self.operator_plan.window_options, task_count, processed);
            let since = Timestamp(processors.engine.now().0 - time_hold::HOLD.as_millis() as i64);
            let is_silent = |it: &Source| it.partition.leading().is_some_and(|replica| replica.is_silent_since(since));
            if has_history && sources.iter().all(is_silent) {
                hold.skip_start();
            }
            self.hold = Some(hold);
        }
        Ok(())
    }

    /// Finds out whether a source is mixed.
    fn begin_writer_hold(&mut self, task: &Task, processors: &Processors) {
        if let (Some(hold), None) = (&mut self.hold, &self.writer_hold)
            && self.mixing.is_mixed(&processors.engine.image(), &task.plan.spec)
        {
            hold.end_history();
            self.writer_hold = Some(WriterHold::new(self.source_count));
        }
    }

    /// Checks how far the writers of mixed sources are. Returns whether that was the work of a turn.
    async fn follow_writers(&mut self, task: &Task, processors: &Processors) -> Result<bool, Halt> {
        match (&mut self.writer_hold, &self.hold) {
            (Some(writer_hold), Some(hold)) => writer_hold.follow(task, processors, hold).await,
            _ => Ok(false),
        }
    }

    /// Releases the stream time that no source holds back any more. The task has just read the ends of the sources.
    async fn release_time(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let sources = self.sources(task);
        let Some(hold) = &mut self.hold else { return Ok(()) };
        hold.note_ends();
        let unread = sources.iter().enumerate().map(|(index, source)| unread(source, self.batches.get(&index)));
        let of_writers = self.writer_hold.as_mut().map(|it| it.limits(sources));
        let Some(Release { time, tasks, behind }) = hold.next_release(unread, of_writers) else { return Ok(()) };
        for (index, source) in task.sources.iter().enumerate() {
            source.progress.lock().behind_ms = behind.filter(|(source, _)| *source == index).map(|(_, ms)| ms);
        }
        let now = processors.engine.now();
        let records = tasks.iter().map(|index| (*index, vec![(now, release_record(time))])).collect();
        append(&self.groups, task, processors, records).await?;
        hold.note_release(time, &tasks);
        Ok(())
    }

    /// Whether a release can wait for the next records, and share their commit: no row waits for it, and records keep coming.
    fn release_can_wait(&self) -> bool {
        self.hold.as_ref().is_some_and(TimeHold::has_active_source) && !self.operator_plan.waits_for_time()
    }

    /// A turn without new records.
    async fn take_quiet_turn(&mut self, task: &mut Task, processors: &Processors) -> Result<Turn, Halt> {
        if self.hold.as_ref().is_some_and(TimeHold::holds_any) {
            self.follow_writers(task, processors).await?;
            task.refresh_sources().await?;
            if let Some(hold) = &mut self.hold {
                hold.note_ends();
            }
            if !self.release_can_wait() {
                self.release_time(task, processors).await?;
            }
            if let Some(lag) = self.writer_hold.as_ref().and_then(WriterHold::stopped_writer) {
                return Err(Halt::Backoff(match self.operator_plan.is_stateful() {
                    true => format!("{lag}, so the timers of this processor wait"),
                    false => format!("{lag}, so the windows of this processor stay open"),
                }));
            }
        }
        let next_step = self.hold.as_ref().is_some_and(TimeHold::holds_any).then_some(time_hold::STEP);
        let next_time_records = match &self.wall_clock {
            Some(clock) if clock.is_waiting() => clock.check_writers().map(|()| Some(CHECK_INTERVAL))?,
            Some(_) => Some(self.time_records_at.saturating_duration_since(Instant::now())),
            None => self.write_time_records(task, processors).await?,
        };
        Ok(Turn::Nothing(next_step.into_iter().chain(next_time_records).min()))
    }

    /// Reads the next batch of each source that has none. Returns the turn if it is over.
    async fn fill(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Turn>, Halt> {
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
                        Break(turn) => return Ok(Some(turn)),
                    }
                }
            }
            if self.batches.len() == filled {
                return Ok(None);
            }
        }
    }

    /// Starts the jobs for the next batches of the sources from `first` on. Returns the first source that must wait for its job.
    fn read_ahead(&self, task: &mut Task, processors: &Processors, first: usize) -> usize {
        let count = self.source_count;
        let waiting = (first..count).find(|source| {
            let next = self.batches.get(source).map_or(task.sources[*source].position.next, |batch| batch.input.next);
            !task.read_ahead(processors, *source, next)
        });
        waiting.unwrap_or(count)
    }

    /// Copies the next batch of each partition of the table that is not at its end. Returns the turn if the merge must wait.
    async fn copy_table(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Turn>, Halt> {
        let copies = &task.sources[self.source_count..];
        let ends =
            self.copy_ends.get_or_insert_with(|| copies.iter().map(|it| it.partition.last_stable_offset()).collect());
        let mut is_behind = false;
        for (source, end) in (self.source_count..).zip(ends.clone()) {
            if task.sources[source].position.next >= end || !task.sources[source].has_news() {
                continue;
            }
            let mut batch = match task.next_batch(processors, source).await? {
                Continue(batch) => batch,
                Break(turn) => return Ok(Some(turn)),
            };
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
        Ok(is_behind.then_some(Turn::Done))
    }

    fn queue(&self, task: &Task, batch: &Batch) -> Queue {
        let source = &task.sources[batch.source];
        let ends_early = task.plan.spec.on_error.then == Then::Pause && !batch.judged.rejected.is_empty();
        let has_more = ends_early || batch.input.next < source.partition.high_watermark();
        Queue {
            next: batch.index_of(source.position.next),
            bounds: self.rounds.as_ref().map_or(RoundBounds::ALL, |rounds| rounds.bounds(batch.source)),
            ..Queue::new(batch.outputs.clone(), source.ahead_ms(), has_more)
        }
    }

    /// Writes the earliest records of the batches, and moves the positions. Returns whether a record waits for the next round.
    async fn write_earliest(&mut self, task: &mut Task, processors: &Processors) -> Result<bool, Halt> {
        let mut queues: Vec<_> = self.batches.values().map(|batch| self.queue(task, batch)).collect();
        let names_versions = self.operator_plan.is_aggregate();
        let origins: Vec<_> = self.batches.values().map(|it| QueueOrigin::new(task, it, names_versions)).collect();
        let bytes = queues.iter().map(|queue| size_of_val(&queue.outputs[queue.next..])).sum();
        let mut named = std::mem::take(&mut self.named);
        let mut hold = self.hold.take();
        let mut without_batch =
            self.sources(task).iter().enumerate().filter(|(index, _)| !self.batches.contains_key(index));
        if let Some(hold) = hold.as_mut().filter(|_| without_batch.any(|(_, source)| !source.is_at_end())) {
            hold.end_history();
        }
        let merged = run_for(task.plan.user.who(), CpuWork::Parse, bytes, move || {
            (merge(&mut queues, &origins, &mut named, hold.as_mut()), queues, named, hold)
        });
        let ((records, is_blocked), queues, named, hold) = merged.await;
        (self.named, self.hold) = (named, hold);
        self.batches.keys().for_each(|source| task.sources[*source].is_whole = false);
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
            let Some(hold) = &mut self.hold else { continue };
            if batch.index_of(before) < queue.next {
                hold.note_position(batch.source, next, None);
            } else if let Some(dropped) = batch.latest_time(before..next, queue.ahead_ms) {
                hold.note_position(batch.source, next, Some(dropped));
            }
        }
        self.batches.retain(|source, batch| task.sources[*source].position.next < batch.input.next);
        failure.map(|()| is_blocked)
    }

    /// With the wall clock, reports to all operator tasks up to which time it has regrouped all records.
    async fn follow_wall_clock(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let Some(clock) = &mut self.wall_clock else { return Ok(()) };
        if self.time_records_at > Instant::now() {
            return Ok(());
        }
        let Some(present) = clock.follow(task, processors).await? else { return Ok(()) };
        self.time_records_at = Instant::now() + TIME_RECORD_INTERVAL;
        let all = (0..self.layout.task_count).map(|index| (PartitionIndex(index), vec![(present, Record::default())]));
        append(&self.groups, task, processors, all.collect()).await
    }

    /// With `idle_ms`, reports to the operator tasks that got no record up to which time there was none. Returns the time until the
    /// next report.
    async fn write_time_records(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Duration>, Halt> {
        if self.operator_plan.spec.idle_ms.is_none() {
            return Ok(None);
        }
        if self.time_records_at <= Instant::now() {
            self.time_records_at = Instant::now() + TIME_RECORD_INTERVAL;
            // Before the check, so that no unread record is older.
            let now = processors.engine.now();
            task.refresh_sources().await?;
            if task.sources.iter().all(Source::is_at_end) {
                let silent = (0..self.layout.task_count).map(PartitionIndex).filter(|index| {
                    !self.written.contains(index) && self.hold.as_ref().is_none_or(|hold| !hold.holds(*index))
                });
                let records = silent.map(|index| (index, vec![(now, Record::default())])).collect();
                self.written.clear();
                append(&self.groups, task, processors, records).await?;
            }
        }
        Ok(Some(self.time_records_at.saturating_duration_since(Instant::now())))
    }
}

impl Work for RegroupTask {
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        (self.batches, self.hold, self.writer_hold, self.copy_ends) = (BTreeMap::new(), None, None, None);
        self.rounds = self.operator_plan.round_delay().map(|delay| {
            // A topic that has both sides has one position.
            let has_stream = self.copied.len() < self.source_count;
            Rounds::new(
                delay,
                (0..self.source_count).map(|index| !has_stream || !self.copied.contains(&index)).collect(),
            )
        });
        self.wall_clock = self.operator_plan.has_wall_clock().then(WallClock::new);
        task.sources.iter().for_each(|source| source.progress.lock().behind_ms = None);
        self.named = vec![Vec::new(); self.layout.task_count as usize];
        let plan = task.plan.clone();
        task.session = CommitSession::open(processors, &plan.definition, TaskId::Regroup).await?;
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
        Ok(())
    }

    async fn take_turn(&mut self, task: &mut Task, processors: &Processors) -> Result<Turn, Halt> {
        let available = task.sources.iter().try_for_each(|source| source.partition.check_available());
        available.map_err(|error| Halt::Backoff(error.to_string()))?;
        if self.hold.is_none() {
            self.begin_hold(task, processors).await?;
        }
        self.begin_writer_hold(task, processors);
        if let Some(hold) = self.hold.as_mut().filter(|hold| hold.is_starting()) {
            task.refresh_sources().await?;
            hold.note_ends();
            return Ok(if hold.is_starting() { Turn::Pause(time_hold::STEP) } else { Turn::Done });
        }
        self.follow_wall_clock(task, processors).await?;
        if !task.sources.iter().any(Source::has_news) {
            return self.take_quiet_turn(task, processors).await;
        }
        let bytes_max = limits::PROCESSOR_REGROUPED_BYTES_MAX;
        if let Some(full) = self.groups.state().partitions().find(|partition| partition.size_bytes() > bytes_max) {
            return Err(Halt::Backoff(format!(
                "operator task {} has more than {bytes_max} bytes to read",
                full.index()
            )));
        }
        // If unread records filled a storage quota, the tasks that read and delete them would wait too. These keep some segments.
        let room = processors.engine.room_for_state(&task.plan.definition.name)? / u64::from(self.layout.task_count);
        let bytes_max = room.max(4 * limits::PROCESSOR_SEGMENT_BYTES);
        if let Some(full) = self.groups.state().partitions().find(|partition| partition.size_bytes() > bytes_max) {
            return Err(Halt::Backoff(format!(
                "operator task {} has more to read than the storage quota leaves",
                full.index()
            )));
        }
        if let Some(rounds) = &mut self.rounds
            && let Some(turn) = rounds.prepare(task, processors).await?
        {
            return Ok(turn);
        }
        if self.follow_writers(task, processors).await? {
            return Ok(Turn::Done);
        }
        let Some(_permits) = task.permits(processors).await else { return Ok(Turn::Done) };
        if self.copy_ends.is_some() {
            task.refresh_sources().await?;
        } else if let Some(turn) = self.fill(task, processors).await? {
            return Ok(turn);
        }
        if let Some(turn) = self.copy_table(task, processors).await? {
            return Ok(turn);
        }
        self.copy_ends = None;
        self.release_time(task, processors).await?;
        let is_blocked = self.write_earliest(task, processors).await?;
        let is_early = self.rounds.as_mut().is_some_and(|rounds| rounds.note_merge(&task.sources, is_blocked));
        Ok(if is_early { Turn::Pause(DELAY_STEP) } else { Turn::Done })
    }

    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        for (copy, source) in (self.source_count..).zip(&self.copied) {
            task.sources[*source].position.next_copy = Some(task.sources[copy].position.next);
        }
        task.commit_positions(processors, self.layout.groups).await
    }
}

impl QueueOrigin {
    fn new(task: &Task, batch: &Batch, names_versions: bool) -> Self {
        let source = &task.sources[batch.source];
        let digests = source.pipeline.digests(&batch.versions).filter(|_| names_versions);
        Self {
            source: batch.source,
            topic: source.topic.name().clone(),
            partition: source.partition.index(),
            ahead_ms: source.ahead_ms(),
            versions: digests.map(|(step, module, digest)| (step, module.name.clone(), digest)).collect(),
        }
    }

    /// The copies of a table's rows.
    fn copy(&self, outputs: &[Output], task_count: u32) -> Regrouped {
        let mut records = Regrouped::new();
        for output in outputs.iter().filter(|output| output.role == RowRole::Right && output.record.value.is_some()) {
            let copy = Output { role: RowRole::Copy, ..output.clone() };
            let record = wrap(&copy, &self.topic, self.partition, self.ahead_ms, &[], false);
            records.entry(partition_of(&output.group, task_count)).or_default().push((output.timestamp, record));
        }
        records
    }
}

/// What a source has after the task's position.
fn unread(source: &Source, batch: Option<&Batch>) -> Unread {
    match batch.and_then(|batch| batch.outputs.get(batch.index_of(source.position.next))) {
        Some(output) => Unread::From(output.advances_to(source.ahead_ms())),
        None if source.is_at_end() => Unread::Nothing,
        None => Unread::Unknown,
    }
}

async fn append(groups: &Topic, task: &mut Task, processors: &Processors, records: Regrouped) -> Result<(), Halt> {
    if records.is_empty() {
        return Ok(());
    }
    let topic = groups.id();
    let state = groups.state_full();
    let partitions: Vec<_> = records.keys().map(|index| TopicPartition { topic, partition: *index }).collect();
    task.session.add_partitions(processors, &partitions).await?;
    for (index, records) in records {
        task.session
            .append(task.plan.user.who(), state.partition(index).expect("it has one for each task"), records)
            .await?;
    }
    Ok(())
}

/// The regrouped records for the earliest outputs, and whether a record waits for the next round.
fn merge(
    queues: &mut [Queue],
    origins: &[QueueOrigin],
    named: &mut [Vec<StepVersion>],
    mut hold: Option<&mut TimeHold>,
) -> (Regrouped, bool) {
    let mut records = Regrouped::new();
    let is_blocked = merge_by_time(queues, &mut |index, outputs| {
        let origin = &origins[index];
        for output in outputs {
            let task = partition_of(&output.group, named.len() as u32);
            let mut versions = &[][..];
            if named[task.0 as usize] != origin.versions {
                named[task.0 as usize].clone_from(&origin.versions);
                versions = &origin.versions;
            }
            let time = output.advances_to(origin.ahead_ms);
            let is_held = hold.as_mut().is_some_and(|hold| hold.take(origin.source, output.offset, time, task));
            let record = wrap(output, &origin.topic, origin.partition, origin.ahead_ms, versions, is_held);
            records.entry(task).or_default().push((output.timestamp, record));
        }
    });
    (records, is_blocked)
}
