//! Stores the results of SQL: those of a join, a table or an SQL aggregate, after the steps that follow it.

use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_engine::{ProduceRecord, RecordLocation};
use levada_extension::{CallBatch, TopicPartition};
use levada_model::{Offset, PartitionIndex, Timestamp};
use levada_streams::Outcome;

use super::output::{describe_row, store_all};
use crate::document::has_sink_time;
use crate::registry::processors::Processors;
use crate::steps::outcome::{BatchOutcome, Output, Rejection};
use crate::steps::repartitioned::partition_of;
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::commit_session::latest_time;
use crate::tasks::task::stage_rows::append_rows;
use crate::types::FailedRecord;

/// The results of one call of the operator.
pub(super) struct ResultOutput {
    /// The results before the steps. The offset of each is the index of its row or pair.
    pub(super) batch: CallBatch,
    pub(super) judged: BatchOutcome,
    /// What the operator got.
    pub(super) inputs: Arc<Vec<Output>>,
    /// The index of the first one in that call.
    pub(super) first_input: usize,
}

impl ResultOutput {
    /// Stores and counts them, and applies the document's rule to those that a step rejects or the sink refuses.
    pub(super) async fn store(
        mut self,
        task: &mut Task,
        processors: &Processors,
        change_log: TopicPartition,
        outcome: &Outcome,
    ) -> Result<(), Halt> {
        let FailedRecord { topic, partition, offset, .. } = task.at_position(0);
        let all = Offset(0)..Offset(u64::MAX);
        task.sources[0].counts.add_located(&self.judged, &all, &|index| {
            self.cause_of(index, outcome).unwrap_or_else(|| (topic.clone(), partition, offset))
        });
        let rows = std::mem::take(&mut self.judged.outputs);
        let mut rejected = std::mem::take(&mut self.judged.rejected);
        let mut stored = rows.len();
        if task.plan.sink.name().is_internal() {
            append_rows(task, processors, change_log, rows).await?;
        } else {
            for (index, rejection) in produce_rows(task, processors, change_log, outcome, &rows).await? {
                rejected.insert(rows[index].offset, rejection);
                stored -= 1;
            }
        }
        task.sources[0].counts.records_out += stored as u64;
        let mut results = self.batch.records().flatten();
        for (index, rejection) in rejected {
            let result = results.find(|result| result.offset == index).expect("each rejection has a result");
            let record = result.to_record().ok().map(|record| (result.timestamp, record));
            task.reject_result(processors, &describe_row(result.key), record, rejection).await?;
        }
        Ok(())
    }

    /// The place in its source of the repartitioned record that caused a pair.
    fn cause_of(&self, index: Offset, outcome: &Outcome) -> Option<RecordLocation> {
        let index = usize::try_from(index.0).ok().filter(|index| *index < outcome.pairs.len())?;
        Some(self.inputs[self.first_input + outcome.pairs.get(index).record?].origin()?.0)
    }
}

/// Stores rows in a user's topic, and returns those that it refuses. The rows of a group's windows share a partition,
/// and those without a key stay in that of their task.
async fn produce_rows(
    task: &mut Task,
    processors: &Processors,
    change_log: TopicPartition,
    outcome: &Outcome,
    rows: &[Output],
) -> Result<Vec<(usize, Rejection)>, Halt> {
    let sink = task.plan.sink.clone();
    let state = task.plan.sink.state_full();
    let count = state.active_count;
    let latest = latest_time(&state, processors.engine.now());
    let partitions: Vec<_> = rows
        .iter()
        .map(|row| {
            let window = usize::try_from(row.offset.0).ok().and_then(|index| outcome.rows.get(index));
            let group = window.filter(|row| row.window.is_some()).map(|row| row.key.as_bytes());
            let key = group.or(row.record.key.as_deref());
            key.map_or(PartitionIndex(change_log.partition.0 % count), |key| partition_of(key, count))
        })
        .collect();
    // A row that has its time in a column does not need it as its timestamp.
    let keeps_early = rows.iter().any(|row| row.timestamp.0 < 0) && has_sink_time(&task.plan.spec);
    let times = Timestamp(if keeps_early { 0 } else { i64::MIN })..=latest;
    task.add_sink_partitions(processors, change_log, &partitions, &[]).await?;
    let stored = store_all(
        task,
        processors,
        &sink,
        rows,
        |row| row.record.size_bytes(),
        |part| part.iter().map(|index| placed(&rows[*index], partitions[*index], &times)).collect(),
    );
    stored.await
}

fn placed(row: &Output, partition: PartitionIndex, times: &RangeInclusive<Timestamp>) -> ProduceRecord {
    let timestamp = row.timestamp.min(*times.end()).max(*times.start());
    ProduceRecord { record: row.record.clone(), timestamp: Some(timestamp), partition: Some(partition) }
}
