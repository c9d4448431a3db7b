//! The task that reads all partitions of a processor's sources, runs the steps, and writes each record to the partition of its
//! group in an internal topic.
//!
//! It always takes the record with the earliest time among the next records of all partitions, so that reading history makes no
//! record late. All positions are in its one transaction, so an abort repeats all partitions together. No record waits for an empty
//! partition; one that cannot be read stops the task. The steps of the partitions run at the same time (`read_ahead`). Not here:
//! when new records advance stream time (`time_hold`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use levada_cluster::STREAM_TIME_LEVEL;
use levada_engine::Topic;
use levada_extension::TopicPartition;
use levada_metadata::{StartPosition, StateLayout, Then};
use levada_model::{PartitionIndex, Record, Timestamp, TopicName, limits};
use levada_threads::{CpuWork, run_cpu_work};
use tokio::time::Instant;

use super::Processors;
use super::definition::TaskId;
use super::halt::Halt;
use super::outcome::Output;
use super::positions::Position;
use super::regrouped::{StepVersion, partition_of, release_record, wrap};
use super::session::CommitSession;
use super::source::{Batch, Source};
use super::task::{Task, Turn, Work};
use super::time_hold::{self, Release, TimeHold, Unread};

/// The time between two time records.
const TIME_RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// Records for the internal topic.
type Regrouped = BTreeMap<PartitionIndex, Vec<(Timestamp, Record)>>;

/// The work of a regroup task.
pub(super) struct RegroupTask {
    layout: StateLayout,
    groups: Arc<Topic>,
    /// The next records of the sources that have any, by the index of the source.
    batches: BTreeMap<usize, Batch>,
    /// The partitions that got records since the last time records.
    written: BTreeSet<PartitionIndex>,
    time_records_at: Instant,
    /// For each partition, the versions that its last record has named or continued.
    named: Vec<Vec<StepVersion>>,
    /// None without windows, and while a node does not know release records.
    hold: Option<TimeHold>,
}

/// The next outputs of a partition.
struct Queue {
    source: usize,
    topic: TopicName,
    partition: PartitionIndex,
    ahead_ms: i64,
    versions: Vec<StepVersion>,
    outputs: Arc<Vec<Output>>,
    /// The index of the first one that is not taken.
    next: usize,
    /// Whether more records follow, which may be earlier than those of other partitions.
    has_more: bool,
}

impl RegroupTask {
    pub(super) fn new(layout: StateLayout, groups: Arc<Topic>) -> Self {
        Self {
            layout,
            groups,
            batches: BTreeMap::new(),
            written: BTreeSet::new(),
            time_records_at: Instant::now(),
            named: Vec::new(),
            hold: None,
        }
    }

    /// Begins to hold stream time back, if that is needed and possible.
    async fn begin_hold(&mut self, task: &Task, processors: &Processors) -> Result<(), Halt> {
        let has_windows = task.plan.spec.aggregation.as_ref().is_some_and(|aggregation| aggregation.window.is_some());
        if has_windows && processors.engine.image().nodes.feature_level() >= STREAM_TIME_LEVEL {
            task.refresh_sources().await?;
            let ends: Vec<_> = task.sources.iter().map(|source| source.partition.last_stable_offset()).collect();
            let has_history = task.sources.iter().zip(&ends).any(|(source, end)| source.position.next < *end);
            let processed = task.sources.iter().filter_map(|source| source.position.stream_time).max();
            self.hold = Some(TimeHold::new(&ends, has_history, self.layout.task_count as usize, processed));
        }
        Ok(())
    }

    /// Releases the stream time that no source holds back any more. The task has just read the ends of the sources.
    async fn release_time(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let Some(hold) = &mut self.hold else { return Ok(()) };
        hold.note_ends();
        let unread = task.sources.iter().enumerate().map(|(index, source)| unread(source, self.batches.get(&index)));
        let Some(Release { limit, tasks, behind }) = hold.next_release(unread) else { return Ok(()) };
        for (index, source) in task.sources.iter().enumerate() {
            source.progress.lock().behind_ms = behind.filter(|(source, _)| *source == index).map(|(_, ms)| ms);
        }
        let now = processors.engine.now();
        let records = tasks.into_iter().map(|index| (index, vec![(now, release_record(limit))])).collect();
        append(&self.groups, task, processors, records).await?;
        hold.note_release(limit);
        Ok(())
    }

    /// A turn without new records.
    async fn take_quiet_turn(&mut self, task: &mut Task, processors: &Processors) -> Result<Turn, Halt> {
        if self.hold.as_ref().is_some_and(TimeHold::holds_any) {
            task.refresh_sources().await?;
            self.release_time(task, processors).await?;
        }
        let next_step = self.hold.as_ref().is_some_and(TimeHold::holds_any).then_some(time_hold::STEP);
        let next_time_records = self.write_time_records(task, processors).await?;
        Ok(Turn::Nothing(next_step.into_iter().chain(next_time_records).min()))
    }

    /// Reads the next batch of each source that has none. Returns the turn if it is over.
    async fn fill(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Turn>, Halt> {
        loop {
            // Also after the last read: a source then shows all records that were stored before those of the batches.
            task.refresh_sources().await?;
            let (filled, mut ahead) = (self.batches.len(), 0);
            for source in 0..task.sources.len() {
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
        let count = task.sources.len();
        let waiting = (first..count).find(|source| {
            let next = self.batches.get(source).map_or(task.sources[*source].position.next, |batch| batch.input.next);
            !task.read_ahead(processors, *source, next)
        });
        waiting.unwrap_or(count)
    }

    /// Writes the earliest records of the batches, and moves the positions.
    async fn write_earliest(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let pauses = task.plan.spec.on_error.then == Then::Pause;
        let mut queues: Vec<_> = self.batches.values().map(|batch| Queue::new(task, batch, pauses)).collect();
        let bytes = queues.iter().map(|queue| size_of_val(&queue.outputs[queue.next..])).sum();
        let (mut named, mut hold) = (std::mem::take(&mut self.named), self.hold.take());
        let mut without_batch = task.sources.iter().enumerate().filter(|(index, _)| !self.batches.contains_key(index));
        if let Some(hold) = hold.as_mut().filter(|_| without_batch.any(|(_, source)| !source.is_at_end())) {
            hold.end_history();
        }
        let merged = run_cpu_work(CpuWork::Parse, bytes, move || {
            (merge(&mut queues, &mut named, hold.as_mut()), queues, named, hold)
        });
        let (records, queues, named, hold) = merged.await;
        (self.named, self.hold) = (named, hold);
        self.batches.keys().for_each(|source| task.sources[*source].is_whole = false);
        self.written.extend(records.keys());
        append(&self.groups, task, processors, records).await?;
        let mut failure = Ok(());
        for (batch, queue) in self.batches.values_mut().zip(queues) {
            let (before, next) = (task.sources[batch.source].position.next, batch.offset_of(queue.next));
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
        failure
    }

    /// With `idle_ms`, reports to the window tasks that got no record up to which time there was none. Returns the time until the
    /// next report.
    async fn write_time_records(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Duration>, Halt> {
        if task.plan.spec.aggregation.as_ref().is_none_or(|aggregation| aggregation.idle_ms.is_none()) {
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
        (self.batches, self.hold) = (BTreeMap::new(), None);
        task.sources.iter().for_each(|source| source.progress.lock().behind_ms = None);
        self.named = vec![Vec::new(); self.layout.task_count as usize];
        let plan = task.plan.clone();
        task.session = CommitSession::open(processors, &plan.definition, TaskId::Regroup).await?;
        task.refresh_sources().await?;
        let mut topics: Vec<_> = task.sources.iter().map(|source| source.topic.clone()).collect();
        topics.dedup_by_key(|topic| topic.id());
        for topic in topics {
            processors.begin_positions(&plan.definition, &topic, StartPosition::Earliest).await?;
        }
        let committed = processors.engine.positions(&plan.group).await?;
        for source in 0..task.sources.len() {
            let partition = task.sources[source].partition.clone();
            let position = Position::find(&committed, &plan.definition, partition.topic_id(), partition.index());
            task.begin_at(source, position.unwrap_or(Position::at(partition.log_start()))).await?;
        }
        Ok(())
    }

    async fn take_turn(&mut self, task: &mut Task, processors: &Processors) -> Result<Turn, Halt> {
        let available = task.sources.iter().try_for_each(|source| source.partition.check_available());
        available.map_err(|error| Halt::Backoff(error.to_string()))?;
        if self.hold.is_none() {
            self.begin_hold(task, processors).await?;
        }
        if let Some(hold) = self.hold.as_mut().filter(|hold| hold.is_starting()) {
            task.refresh_sources().await?;
            hold.note_ends();
            return Ok(if hold.is_starting() { Turn::Pause(time_hold::STEP) } else { Turn::Done });
        }
        if !task.sources.iter().any(Source::has_news) {
            return self.take_quiet_turn(task, processors).await;
        }
        let bytes_max = limits::PROCESSOR_REGROUPED_BYTES_MAX;
        if let Some(full) = self.groups.state().partitions().find(|partition| partition.size_bytes() > bytes_max) {
            return Err(Halt::Backoff(format!("window task {} has more than {bytes_max} bytes to read", full.index())));
        }
        let Some(_permits) = task.permits(processors).await else { return Ok(Turn::Done) };
        if let Some(turn) = self.fill(task, processors).await? {
            return Ok(turn);
        }
        self.release_time(task, processors).await?;
        self.write_earliest(task, processors).await?;
        Ok(Turn::Done)
    }

    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        task.commit_positions(processors, self.layout.groups).await
    }
}

impl Queue {
    fn new(task: &Task, batch: &Batch, pauses: bool) -> Self {
        let (source, digests) = (&task.sources[batch.source], task.pipeline.digests(&batch.versions));
        let ends_early = pauses && !batch.judged.rejected.is_empty();
        Self {
            source: batch.source,
            topic: source.topic.name().clone(),
            partition: source.partition.index(),
            ahead_ms: source.ahead_ms(),
            versions: digests.map(|(step, module, digest)| (step, module.name.clone(), digest)).collect(),
            outputs: batch.outputs.clone(),
            next: batch.index_of(source.position.next),
            has_more: ends_early || batch.input.next < source.partition.high_watermark(),
        }
    }

    /// The time of the next record. The earliest of all if the next record is not read yet, none if there is none.
    fn next_time(&self) -> Option<Timestamp> {
        let time = self.outputs.get(self.next).map(|output| output.advances_to(self.ahead_ms));
        time.or(self.has_more.then_some(Timestamp(i64::MIN)))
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
    let (topic, state) = (groups.id(), groups.state_full());
    let partitions: Vec<_> = records.keys().map(|index| TopicPartition { topic, partition: *index }).collect();
    task.session.add_partitions(processors, &partitions).await?;
    for (index, records) in records {
        task.session.append(state.partition(index).expect("it has one for each task"), records).await?;
    }
    Ok(())
}

/// Takes records in the order of time, until a partition must be read again. The outputs of one input stay together.
fn merge(queues: &mut [Queue], named: &mut [Vec<StepVersion>], mut hold: Option<&mut TimeHold>) -> Regrouped {
    let heads = queues.iter().enumerate().filter_map(|(index, queue)| Some(Reverse((queue.next_time()?, index))));
    let (mut heads, mut records) = (heads.collect::<BinaryHeap<_>>(), Regrouped::new());
    while let Some(Reverse((_, index))) = heads.pop() {
        let queue = &mut queues[index];
        let Some(outputs) = queue.outputs[queue.next..].chunk_by(|a, b| a.offset == b.offset).next() else { break };
        for output in outputs {
            let (task, mut versions) = (partition_of(&output.group, named.len() as u32), &[][..]);
            if named[task.0 as usize] != queue.versions {
                named[task.0 as usize].clone_from(&queue.versions);
                versions = &queue.versions;
            }
            let time = output.advances_to(queue.ahead_ms);
            let is_held = hold.as_mut().is_some_and(|hold| hold.take(queue.source, output.offset, time, task));
            let record = wrap(output, &queue.topic, queue.partition, queue.ahead_ms, versions, is_held);
            records.entry(task).or_default().push((output.timestamp, record));
        }
        queue.next += outputs.len();
        heads.extend(queue.next_time().map(|time| Reverse((time, index))));
    }
    records
}
