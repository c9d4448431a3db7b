//! The records that a repartition task writes to its internal topic. Not here: their format (`repartitioned`).

use std::collections::BTreeMap;

use levada_engine::Topic;
use levada_extension::TopicPartition;
use levada_model::{PartitionIndex, Record, Timestamp, TopicName};
use levada_streams::TaskClock;
use tokio::time::Instant;

use crate::operator::OperatorPlan;
use crate::operator::merge::{Queue, merge_by_time};
use crate::operator::time_bounds::TimeBounds;
use crate::registry::processors::Processors;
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
    times: TimeBounds,
    versions: Vec<StepVersion>,
    /// Whether the operator needs the index of each item.
    numbers_items: bool,
    /// Whether the rows of a table that is looked up are held. They precede the stream, so an operator task of 0.4.0
    /// would otherwise discard the versions that the stream needs.
    holds_table: bool,
}

impl QueueOrigin {
    pub(super) fn new(
        task: &Task,
        batch: &Batch,
        operator_plan: &OperatorPlan,
        times: TimeBounds,
        is_upgraded: bool,
    ) -> Self {
        let source = &task.sources[batch.source];
        let versions = if operator_plan.properties.has_entries {
            let digests = source.pipeline.digests(&batch.versions);
            digests.map(|(step, module, digest)| (step, module.name.clone(), digest)).collect()
        } else {
            Vec::new()
        };
        Self {
            source: batch.source,
            topic: source.topic.name().clone(),
            partition: source.partition.index(),
            times,
            versions,
            holds_table: !is_upgraded,
            numbers_items: task.plan.spec.stateful().is_some(),
        }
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
    operator_plan: &OperatorPlan,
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
            let time = origin.times.advances_to(output);
            let is_looked_up = operator_plan.is_looked_up(output);
            let is_held = if is_looked_up {
                origin.holds_table
            } else {
                clock.note_record(origin.source, output.offset, time, task)
            };
            let reaches = origin.times.reaches(output);
            if is_looked_up || reaches > time {
                clock.note_held(reaches, task);
            }
            let is_ahead = origin.times.arrival_before_time(output).is_some();
            let mut record = wrap(output, &origin.topic, origin.partition, is_ahead, versions, is_held);
            if origin.numbers_items {
                record.headers.extend(item_header(output));
            }
            records.entry(task).or_default().push((output.timestamp, record));
        }
    });
    (records, is_blocked)
}
