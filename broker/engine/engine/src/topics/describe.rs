//! Descriptions of topics. They never fail because a node is missing: that is when an operator needs them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use levada_api::{PartitionState, Tier};
use levada_metadata::Image;
use levada_model::TopicId;
use levada_node_context::{ANSWER_WAIT_MAX, Context};
use levada_peers::PeerCall;
use levada_threads::join_all;
use levada_topic_catalog::{PartitionHandle, Topic, TopicState};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{PartitionDescription, TopicDescription};

/// How long a description waits for the controller.
const CONTROLLER_WAIT: Duration = Duration::from_secs(2);

/// Asks a node for its count of [`TopicDescription::placed_by_kafka`]. Kafka's producers write only to the leaders.
#[derive(Serialize, Deserialize)]
pub(crate) struct PlacedByKafka(TopicId);

impl PeerCall for PlacedByKafka {
    const NAME: &'static str = "placed-by-kafka";
    type Response = u64;
}

impl PlacedByKafka {
    pub(crate) fn answer(&self, context: &Context) -> u64 {
        context.catalog.topics().by_id(self.0).map_or(0, |topic| topic.placed_by_kafka.get())
    }

    /// The sum of the other nodes that answer.
    async fn ask_others(context: &Context, topic: &Topic) -> u64 {
        if topic.state().partitioner.is_none() {
            return 0;
        }
        let answers = context.ask_others(&Self(topic.id()), ANSWER_WAIT_MAX).await;
        answers.into_iter().filter_map(|(_, count)| count.ok()).sum()
    }
}

/// A topic as this node knows it. The marks of partitions that other nodes lead can be old.
pub(crate) fn describe(context: &Context, topic: &Topic) -> TopicDescription {
    let state = topic.state();
    let (partitioner_fallbacks, partitioner_fault) = topic.fallbacks.seen();
    let mut effective_config = state.image.effective_config();
    if super::kept::keeps_dead_letters(topic.name(), &state.image) {
        effective_config.insert(levada_model::TopicConfig::RETENTION.to_owned(), (-1).into());
    }
    TopicDescription {
        name: topic.name().clone(),
        id: topic.id(),
        internal: topic.name().is_internal(),
        version: state.image.version,
        partition_count: state.active_count,
        partitions: describe_partitions(context, &state),
        config: state.image.config.clone(),
        effective_config,
        partitioner_fallbacks,
        partitioner_fault,
        placed_by_kafka: if state.partitioner.is_some() { topic.placed_by_kafka.get() } else { 0 },
    }
}

/// A topic with the marks of its leaders.
pub(crate) async fn inspect(context: &Context, topic: Arc<Topic>) -> TopicDescription {
    let (partitions, placed_by_kafka) =
        join(inspect_partitions(context, &topic), PlacedByKafka::ask_others(context, &topic)).await;
    let own = describe(context, &topic);
    TopicDescription { partitions, placed_by_kafka: own.placed_by_kafka + placed_by_kafka, ..own }
}

/// The partitions with the marks of their leaders. A partition is unavailable if neither its leader nor this node has
/// marks of it.
pub(crate) async fn inspect_partitions(context: &Context, topic: &Topic) -> Vec<PartitionDescription> {
    let stale: Vec<_> = topic.state().partitions().filter(|partition| !partition.is_fresh()).cloned().collect();
    let refreshed =
        join_all(stale.into_iter().map(|partition| async { (partition.try_refresh().await, partition) })).await;
    let mut partitions = describe_partitions(context, &topic.state());
    for (result, partition) in refreshed {
        if let Err(error) = result
            && !partition.row().has_committed(context.node())
            && let Ok(at) = partitions.binary_search_by_key(&partition.index(), |described| described.partition)
        {
            partitions[at].unavailable.get_or_insert(error.message);
        }
    }
    partitions
}

/// Learns the changes that were made at other nodes, if the controller answers soon.
pub(crate) async fn try_catch_up(context: &Context) {
    if !matches!(timeout(CONTROLLER_WAIT, context.catch_up()).await, Ok(Ok(()))) {
        tracing::debug!("topics are described from metadata that may be old");
    }
}

fn describe_partitions(context: &Context, state: &TopicState) -> Vec<PartitionDescription> {
    let image = context.metadata.image();
    state.partitions().map(|partition| describe_partition(partition, &image, state.active_count)).collect()
}

fn describe_partition(partition: &PartitionHandle, image: &Image, active_count: u32) -> PartitionDescription {
    let row = partition.row();
    PartitionDescription {
        // First, so that it is not beyond the high watermark.
        last_stable_offset: partition.last_stable_offset(),
        partition: partition.index(),
        leader: if partition.is_led_here() { row.leader } else { row.live_leader(&image.nodes) },
        leader_epoch: row.leader_epoch,
        replicas: row.replicas.clone(),
        isr: row.isr.clone(),
        log_start_offset: partition.log_start(),
        high_watermark: partition.high_watermark(),
        size_bytes: partition.size_bytes(),
        state: if partition.index().0 < active_count { PartitionState::Active } else { PartitionState::Retiring },
        unavailable: partition.check_available().err().map(|error| error.reason),
        tier: describe_tier(partition, image),
    }
}

/// Describes a partition's tiered storage without reading a file or calling a node, so it works on every node. The
/// pending bytes are estimated from the average size of the local records, and are 0 only if no record is pending.
pub(crate) fn describe_tier(partition: &PartitionHandle, image: &Image) -> Option<Tier> {
    let row = image.tier(partition.topic_id(), partition.index())?;
    let local_start_offset = partition.local_start();
    let end_offset = row.end.max(partition.log_start());
    let high_watermark = partition.high_watermark();
    let [local, pending] = [local_start_offset, end_offset.max(local_start_offset)]
        .map(|from| u128::from(high_watermark.0.saturating_sub(from.0)));
    let pending_bytes = (u128::from(partition.size_bytes()) * pending).div_ceil(local.max(1));
    Some(Tier {
        local_start_offset: local_start_offset.0,
        end_offset: end_offset.0,
        bytes: row.bytes,
        pending_bytes: pending_bytes as u64,
    })
}
