//! What groups and queues ask the leaders of their partitions. A single node asks nothing.

use std::sync::Arc;
use std::time::Duration;

use levada_engine_errors::ClusterError;
use levada_extension::TopicPartition;
use levada_model::{LeaderEpoch, Offset};
use levada_node_context::Context;
use levada_topic_catalog::{PartitionHandle, refresh_marks};
use tokio::time::timeout;

use super::types::GroupCursor;

/// How long a request that can do with older marks waits for leaders.
const OPTIONAL_WAIT: Duration = Duration::from_secs(1);

/// Runs [`Context::learn_offsets`] for a cursor that another node may have returned.
pub(super) async fn learn_cursor(context: &Context, cursor: &GroupCursor) -> Result<(), ClusterError> {
    let learned = context.learn_offsets(&cursor.positions, |context, at| {
        Some((context.partition_at(TopicPartition { topic: at.topic, partition: at.partition })?, at.next))
    });
    learned.await
}

/// Learns the marks of the leaders that answer soon, so that a partition without a leader does not stop the others.
/// Returns whether all have answered.
pub(crate) async fn refresh_soon(mut partitions: Vec<Arc<PartitionHandle>>) -> bool {
    partitions.retain(|partition| !partition.is_fresh());
    partitions.is_empty() || matches!(timeout(OPTIONAL_WAIT, refresh_marks(&partitions)).await, Ok(Ok(())))
}

/// Returns [`PartitionHandle::surviving_position`], or `None` unless the leader answers soon.
pub(crate) async fn surviving_soon(partition: &PartitionHandle, next: Offset, epoch: LeaderEpoch) -> Option<Offset> {
    timeout(OPTIONAL_WAIT, partition.surviving_position(next, epoch)).await.ok()?.ok()
}
