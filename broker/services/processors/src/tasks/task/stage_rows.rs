//! The topic `__processor.NAME.rows`, which connects two stages of a query. Each task of the first stage writes its own
//! partition, and the second stage deletes what it has read.
//!
//! The topic has no size limit. A writer that waits for its reader would never end the wait of that reader for its
//! writers.

use std::sync::Arc;

use levada_engine::PartitionHandle;
use levada_extension::TopicPartition;
use levada_metadata::StateLayout;
use levada_model::{Offset, PartitionIndex, limits};

use super::Task;
use super::source::Source;
use crate::registry::processors::Processors;
use crate::steps::outcome::Output;
use crate::task_error::Halt;

/// Stores the rows of the operator task with this index. `change_log` joins the transaction in the same call.
pub(crate) async fn append_rows(
    task: &mut Task,
    processors: &Processors,
    change_log: TopicPartition,
    rows: Vec<Output>,
) -> Result<(), Halt> {
    if rows.is_empty() {
        return Ok(());
    }
    let topic = task.plan.sink.id();
    let state = task.plan.sink.state_full();
    let partition = PartitionIndex(change_log.partition.0 % state.active_count);
    task.session.add_partitions(processors, &[change_log, TopicPartition { topic, partition }]).await?;
    let records = rows.into_iter().map(|row| (row.timestamp, row.record)).collect();
    task.session.append(task.plan.user.who(), state.partition(partition).expect("none is ever dropped"), records).await
}

/// Deletes the rows before a committed position, if that can free a segment.
pub(super) async fn delete_read_rows(source: &Source, processors: &Processors) {
    let Source { topic, partition, position, .. } = source;
    if !StateLayout::is_rows(topic.name()) {
        return;
    }
    let start = partition.log_start();
    let segments = partition.size_bytes() / limits::PROCESSOR_SEGMENT_BYTES;
    let segment_offsets = partition.high_watermark().0.saturating_sub(start.0).checked_div(segments);
    if segment_offsets.is_some_and(|offsets| position.next > start.advance(offsets / 2)) {
        delete_before(processors, partition.clone(), position.next).await;
    }
}

/// Deletes records of an internal topic that no task needs. After an error they stay until the next time. While a
/// backup is made, it returns at once, and they go after that.
pub(crate) async fn delete_before(processors: &Processors, partition: Arc<PartitionHandle>, before: Offset) {
    if processors.engine.is_closing() || processors.engine.is_fenced() {
        return;
    }
    let key = (partition.topic_id(), partition.index());
    let Some(_ticket) = processors.holds.begin_deletion(key, (before, partition.leader_epoch())) else { return };
    if let Err(error) = partition.truncate_front(before).await
        && processors.engine.topic_by_id(partition.topic_id()).is_some()
    {
        let (topic, partition) = key;
        tracing::warn!(%topic, %partition, %error, "old records of a processor were not deleted");
    }
}
