//! The task that reads all partitions of a processor's sources, runs the steps, and writes each record to the partition of its
//! group in an internal topic.
//!
//! It always takes the record with the earliest time among the next records of all partitions, so that reading history makes no
//! record late. All positions are in its one transaction, so an abort repeats all partitions together. An empty partition holds
//! nothing back; one that cannot be read stops the task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use levada_extension::TopicPartition;
use levada_model::{PartitionIndex, Record, Timestamp, TopicName, limits};
use levada_partition::{CpuWork, run_cpu_work};
use tokio::time::Instant;

use super::Processors;
use super::definition::TaskId;
use super::halt::Halt;
use super::outcome::Output;
use super::positions::Position;
use super::regrouped::{StepVersion, partition_of, wrap};
use super::session::CommitSession;
use super::source::{Batch, Source};
use super::task::{Task, Turn, Work};
use crate::catalog::Topic;
use crate::metadata::{StartPosition, StateLayout, Then};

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
}

/// The next outputs of a partition.
struct Queue {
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
        }
    }

    /// Reads the next batch of each source that has none. Returns the turn if it is over.
    async fn fill(&mut self, task: &mut Task, processors: &Processors) -> Result<Option<Turn>, Halt> {
        loop {
            // Also after the last read: a source then shows all records that were stored before those of the batches.
            task.refresh_sources().await?;
            let filled = self.batches.len();
            for source in 0..task.sources.len() {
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

    /// Writes the earliest records of the batches, and moves the positions.
    async fn write_earliest(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let pauses = task.plan.spec.on_error.then == Then::Pause;
        let mut queues: Vec<_> = self.batches.values().map(|batch| Queue::new(task, batch, pauses)).collect();
        let bytes = queues.iter().map(|queue| size_of_val(&queue.outputs[queue.next..])).sum();
        let mut named = std::mem::take(&mut self.named);
        let merged = run_cpu_work(CpuWork::Parse, bytes, move || (merge(&mut queues, &mut named), queues, named));
        let (records, queues, named) = merged.await;
        self.named = named;
        self.batches.keys().for_each(|source| task.sources[*source].is_whole = false);
        self.written.extend(records.keys());
        self.append(task, processors, records).await?;
        let mut failure = Ok(());
        for (batch, queue) in self.batches.values_mut().zip(queues) {
            let next = batch.offset_of(queue.next);
            match task.settle(processors, batch, next).await {
                // The other positions move too, so that the records before the failure are committed.
                Err(halt @ Halt::Failed(_)) => failure = failure.and(Err(halt)),
                settled => settled?,
            }
        }
        self.batches.retain(|source, batch| task.sources[*source].position.next < batch.input.next);
        failure
    }

    /// With `idle_ms`, reports to the window tasks that got no record up to which time there was none.
    async fn write_time_records(&mut self, task: &mut Task, processors: &Processors) -> Result<Turn, Halt> {
        if task.plan.spec.aggregation.as_ref().is_none_or(|aggregation| aggregation.idle_ms.is_none()) {
            return Ok(Turn::Nothing(None));
        }
        if self.time_records_at <= Instant::now() {
            self.time_records_at = Instant::now() + TIME_RECORD_INTERVAL;
            // Before the check, so that no unread record is older.
            let now = processors.context.directory.now();
            task.refresh_sources().await?;
            if task.sources.iter().all(Source::is_at_end) {
                let silent =
                    (0..self.layout.task_count).map(PartitionIndex).filter(|index| !self.written.contains(index));
                let records = silent.map(|index| (index, vec![(now, Record::default())])).collect();
                self.written.clear();
                self.append(task, processors, records).await?;
            }
        }
        Ok(Turn::Nothing(Some(self.time_records_at.saturating_duration_since(Instant::now()))))
    }

    async fn append(&self, task: &mut Task, processors: &Processors, records: Regrouped) -> Result<(), Halt> {
        if records.is_empty() {
            return Ok(());
        }
        let (topic, state) = (self.groups.id(), self.groups.state_full());
        let partitions: Vec<_> = records.keys().map(|index| TopicPartition { topic, partition: *index }).collect();
        task.session.add_partitions(processors, &partitions).await?;
        for (index, records) in records {
            task.session.append(state.partition(index).expect("it has one for each task"), records).await?;
        }
        Ok(())
    }
}

impl Work for RegroupTask {
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        self.batches.clear();
        self.named = vec![Vec::new(); self.layout.task_count as usize];
        let plan = task.plan.clone();
        task.session = CommitSession::open(processors, &plan.definition, TaskId::Regroup).await?;
        task.refresh_sources().await?;
        let mut topics: Vec<_> = task.sources.iter().map(|source| source.topic.clone()).collect();
        topics.dedup_by_key(|topic| topic.id());
        for topic in topics {
            processors.begin_positions(&plan.definition, &topic, StartPosition::Earliest).await?;
        }
        let committed = processors.groups.positions(&plan.group).await?;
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
        if !task.sources.iter().any(Source::has_news) {
            return self.write_time_records(task, processors).await;
        }
        let bytes_max = limits::PROCESSOR_REGROUPED_BYTES_MAX;
        if let Some(full) = self.groups.state().partitions().find(|partition| partition.size_bytes() > bytes_max) {
            return Err(Halt::Backoff(format!("window task {} has more than {bytes_max} bytes to read", full.index())));
        }
        let Some(_permits) = task.permits(processors).await else { return Ok(Turn::Done) };
        if let Some(turn) = self.fill(task, processors).await? {
            return Ok(turn);
        }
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
            topic: source.topic.name().clone(),
            partition: source.partition.index(),
            ahead_ms: source.ahead_ms(),
            versions: digests.map(|(step, module, digest)| (step, module.name.clone(), digest)).collect(),
            outputs: batch.outputs.clone(),
            next: batch.index_of(source.position.next),
            has_more: ends_early || batch.input.next < source.partition.last_stable_offset(),
        }
    }

    /// The time of the next record. The earliest of all if the next record is not read yet, none if there is none.
    fn next_time(&self) -> Option<Timestamp> {
        let time = self.outputs.get(self.next).map(|output| output.advances_to(self.ahead_ms));
        time.or(self.has_more.then_some(Timestamp(i64::MIN)))
    }
}

/// Takes records in the order of time, until a partition must be read again. The outputs of one input stay together.
fn merge(queues: &mut [Queue], named: &mut [Vec<StepVersion>]) -> Regrouped {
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
            let record = wrap(output, &queue.topic, queue.partition, queue.ahead_ms, versions);
            records.entry(task).or_default().push((output.timestamp, record));
        }
        queue.next += outputs.len();
        heads.extend(queue.next_time().map(|time| Reverse((time, index))));
    }
    records
}
