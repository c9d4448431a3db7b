//! The records that a repartition task writes to its internal topic. Not here: their format (`repartitioned`).

use std::collections::BTreeMap;

use levada_engine::Topic;
use levada_extension::TopicPartition;
use levada_model::{PartitionIndex, Record, Timestamp, TopicName};
use levada_streams::TaskClock;
use tokio::time::Instant;

use crate::operator::merge::{Queue, merge_by_time};
use crate::registry::processors::Processors;
use crate::steps::outcome::{Output, RowRole};
use crate::steps::repartitioned::{StepVersion, item_header, partition_of, wrap};
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::source::Batch;

/// Records for the internal topic.
pub(super) type Repartitioned = BTreeMap<PartitionIndex, Vec<(Timestamp, Record)>>;

/// Where the outputs of a queue come from.
pub(super) struct QueueOrigin {
    source: usize,
    topic: TopicName,
    partition: PartitionIndex,
    ahead_ms: i64,
    versions: Vec<StepVersion>,
    /// Whether the operator needs the index of each item.
    numbers_items: bool,
}

impl QueueOrigin {
    pub(super) fn new(task: &Task, batch: &Batch, names_versions: bool) -> Self {
        let source = &task.sources[batch.source];
        let versions = if names_versions {
            let digests = source.pipeline.digests(&batch.versions);
            digests.map(|(step, module, digest)| (step, module.name.clone(), digest)).collect()
        } else {
            Vec::new()
        };
        Self {
            source: batch.source,
            topic: source.topic.name().clone(),
            partition: source.partition.index(),
            ahead_ms: source.ahead_ms(),
            versions,
            numbers_items: task.plan.spec.stateful().is_some(),
        }
    }

    /// The copies of a table's rows.
    pub(super) fn copy(&self, outputs: &[Output], task_count: u32) -> Repartitioned {
        let mut records = Repartitioned::new();
        for output in outputs.iter().filter(|output| output.role == RowRole::Right && output.record.value.is_some()) {
            let copy = Output { role: RowRole::Copy, ..output.clone() };
            let record = wrap(&copy, &self.topic, self.partition, self.ahead_ms, &[], false);
            records.entry(partition_of(&output.group, task_count)).or_default().push((output.timestamp, record));
        }
        records
    }
}

/// Adds records to the task's transaction.
pub(super) async fn append(
    groups: &Topic,
    task: &mut Task,
    processors: &Processors,
    records: Repartitioned,
) -> Result<(), Halt> {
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

/// The repartitioned records for the earliest outputs, and whether a record waits for the next round.
pub(super) fn merge(
    queues: &mut [Queue],
    origins: &[QueueOrigin],
    named: &mut [Vec<StepVersion>],
    clock: &mut TaskClock<Instant>,
) -> (Repartitioned, bool) {
    let mut records = Repartitioned::new();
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
            let is_held = clock.note_record(origin.source, output.offset, time, task);
            let mut record = wrap(output, &origin.topic, origin.partition, origin.ahead_ms, versions, is_held);
            if origin.numbers_items {
                record.headers.extend(item_header(output));
            }
            records.entry(task).or_default().push((output.timestamp, record));
        }
    });
    (records, is_blocked)
}
