//! Sends markers to the partitions of a transaction, and to the coordinators of its groups.
//!
//! Not here: when they are sent, and sent again (the coordinator decides it).

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use levada_coordinator::{MarkerError, OffsetsMarker, Participants, Producer, WriteMarkers};
use levada_extension::TopicPartition;
use levada_log::{AppendError, CoordinatorEpoch, Marker, SequenceCheck};
use levada_metadata::Stage;
use levada_model::{ClusterError, GroupName, ProducerId, limits};
use levada_node_context::Context;
use levada_partition::{NewAppend, PartitionError};
use levada_topic_catalog::AcceptedAppend;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::groups::{EndTransactionError, Groups};
use crate::shards::transaction_end;

/// Markers of one transaction that are in the queues of partitions at once.
const AT_ONCE_MAX: usize = 256;

/// Sends the markers of a transaction to its participants. It may do so more than once and in any order, and reports
/// each participant at most once.
pub trait MarkerSender: Send + Sync + 'static {
    /// Sends markers. The future keeps an engine alive only until the disk has stored them.
    fn send(&self, markers: WriteMarkers) -> Pin<Box<dyn Future<Output = Sent> + Send>>;
}

/// The participants, by the result of sending.
#[derive(Debug, Default)]
pub struct Sent {
    /// The participants that have the marker, as durably as the topic promises, or no longer need it.
    pub written: Participants,
    /// The participants to which the marker could not be written now.
    pub failed: Participants,
}

/// Sends markers to the leaders of partitions and to the coordinators of groups, on any node.
#[derive(Clone)]
pub struct LeaderMarkers {
    context: Arc<Context>,
    groups: Arc<Groups>,
    /// Limits the markers that are in the queues of partitions, across all transactions.
    permits: Arc<Semaphore>,
}

impl LeaderMarkers {
    /// Sends to the partitions of this node's catalog, and to the coordinators of these groups.
    pub fn new(context: Arc<Context>, groups: Arc<Groups>) -> Self {
        Self { context, groups, permits: Arc::new(Semaphore::new(limits::MARKERS_IN_FLIGHT_MAX)) }
    }
}

impl MarkerSender for LeaderMarkers {
    fn send(&self, markers: WriteMarkers) -> Pin<Box<dyn Future<Output = Sent> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            // In this order, because the markers of the partitions wait for those of the groups.
            let (mut sent, mut groups) =
                tokio::join!(biased; this.send_to_partitions(&markers), async { this.send_to_groups(&markers) });
            while let Some(ended) = groups.join_next().await {
                // If the task panicked, the group is not reported, and gets the marker again.
                let Ok((group, is_written)) = ended else { continue };
                let participants = if is_written { &mut sent.written } else { &mut sent.failed };
                participants.groups.insert(group);
            }
            sent
        })
    }
}

impl LeaderMarkers {
    async fn send_to_partitions(&self, markers: &WriteMarkers) -> Sent {
        let mut sent = Sent::default();
        let partitions: Vec<_> = markers.participants.partitions.iter().copied().collect();
        let learned = self.context.learn_partitions(&partitions, |at| *at).await;
        for some in partitions.chunks(AT_ONCE_MAX) {
            let count = u32::try_from(some.len()).expect("a few");
            let _permits = self.permits.acquire_many(count).await.expect("it is never closed");
            let last = if markers.participants.groups.is_empty() { some.last() } else { None };
            let appends: Vec<_> = some.iter().map(|at| (*at, self.push(*at, markers, Some(at) != last))).collect();
            for (at, append) in appends {
                let result = match append {
                    Ok(Some(append)) => append.result().await.map(drop),
                    Ok(None) => learned.clone().and_then(|()| self.check_deleted(at)).map_err(PartitionError::from),
                    Err(error) => Err(error),
                };
                let participants = if is_written(at, &result) { &mut sent.written } else { &mut sent.failed };
                participants.partitions.insert(at);
            }
        }
        sent
    }

    /// Adds a marker to the partition's queue; none if this node does not know the partition.
    fn push(
        &self,
        at: TopicPartition,
        markers: &WriteMarkers,
        waits_for_next: bool,
    ) -> Result<Option<AcceptedAppend>, PartitionError> {
        self.context
            .partition_at(at)
            .map(|partition| partition.push(NewAppend { waits_for_next, ..self.marker(markers) }))
            .transpose()
    }

    /// A partition that this node could not open yet still needs its marker.
    fn check_deleted(&self, at: TopicPartition) -> Result<(), ClusterError> {
        let image = self.context.metadata.image();
        match image.topics.by_id(at.topic).and_then(|(_, topic)| topic.partitions.get(at.partition.0 as usize)) {
            Some(row) if row.stage != Stage::Dropped => Err(ClusterError::no_leader(at.partition)),
            _ => Ok(()),
        }
    }

    /// The append of one marker.
    pub fn marker(&self, markers: &WriteMarkers) -> NewAppend {
        let coordinator_epoch = CoordinatorEpoch(markers.coordinator_epoch);
        let marker = Marker { end: transaction_end(markers.outcome), coordinator_epoch };
        let producer_id = markers.transaction.producer_id;
        let batch = marker.batch(producer_id, markers.producer_epoch, self.context.directory.now());
        NewAppend::new(vec![batch], SequenceCheck::Marker)
    }

    /// Starts a task for each group.
    fn send_to_groups(&self, markers: &WriteMarkers) -> JoinSet<(GroupName, bool)> {
        let producer = Producer { id: markers.transaction.producer_id, epoch: markers.producer_epoch };
        let marker = OffsetsMarker { producer, coordinator_epoch: markers.coordinator_epoch, outcome: markers.outcome };
        let mut tasks = JoinSet::new();
        for group in markers.participants.groups.iter().cloned() {
            let groups = self.groups.clone();
            tasks.spawn(async move {
                let has_ended = has_ended(&group, producer.id, &groups.end_transaction(&group, marker).await);
                (group, has_ended)
            });
        }
        tasks
    }
}

/// Whether a group knows the end of a transaction, or never will.
fn has_ended(group: &GroupName, producer_id: ProducerId, result: &Result<(), EndTransactionError>) -> bool {
    match result {
        Ok(()) => true,
        Err(error @ EndTransactionError::Marker(MarkerError::OtherOutcome)) => {
            tracing::error!(%group, %producer_id, %error, "a transaction has two outcomes");
            true
        }
        Err(error) => {
            tracing::warn!(%group, %producer_id, %error, "the end of a transaction is sent to a group again later");
            false
        }
    }
}

/// Whether a partition has the marker, or needs it no more.
pub fn is_written(at: TopicPartition, result: &Result<(), PartitionError>) -> bool {
    let Err(error) = result else { return true };
    match error {
        PartitionError::TopicDeleted | PartitionError::Rejected(AppendError::ProducerFenced { .. }) => true,
        // Every retry would have the same result.
        PartitionError::Rejected(AppendError::TransactionEnded { .. }) => {
            tracing::error!(topic = %at.topic, partition = %at.partition, %error, "a transaction has two outcomes");
            true
        }
        error => {
            tracing::warn!(topic = %at.topic, partition = %at.partition, %error, "a marker is sent again later");
            false
        }
    }
}
