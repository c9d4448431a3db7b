//! Markers that a partition or group cannot get any more.

use std::assert_matches;

use levada_coordinator::{Participants, TransactionHandle, TransactionOutcome, WriteMarkers};
use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, PartitionIndex, Principal, ProducerEpoch, ProducerId};
use levada_partition::PartitionError;
use levada_running_coordinators::{LeaderMarkers, MarkerSender, is_written};

use super::{create_topic, topic};
use crate::engine::Engine;

const MARKER_EPOCH: ProducerEpoch = ProducerEpoch(4);

/// An engine with a topic, the sender to its partition, and the partition's name.
async fn open() -> (Engine, LeaderMarkers, TopicPartition) {
    let engine = super::open();
    create_topic(&engine, &topic(), 1).await;
    let context = &engine.parts.context;
    let groups = &engine.parts.groups;
    let sender = LeaderMarkers::new(context.clone(), groups.clone());
    let topic = context.catalog.get(&topic()).expect("created");
    let at = TopicPartition { topic: topic.id(), partition: PartitionIndex(0) };
    (engine, sender, at)
}

fn markers(at: TopicPartition, group: &GroupName, outcome: TransactionOutcome) -> WriteMarkers {
    let transaction = TransactionHandle {
        coordinator: PartitionIndex(0),
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(MARKER_EPOCH.0 - 1),
    };
    let participants = Participants { partitions: [at].into(), groups: [group.clone()].into() };
    WriteMarkers { transaction, producer_epoch: MARKER_EPOCH, coordinator_epoch: 0, outcome, participants }
}

#[tokio::test]
async fn a_marker_with_another_outcome_is_not_sent_for_ever() {
    let (engine, sender, at) = open().await;
    let group = GroupName::new("g").expect("a name");
    engine.parts.groups.shards().ensure_topic().await.expect("created");
    for outcome in [TransactionOutcome::Commit, TransactionOutcome::Commit, TransactionOutcome::Abort] {
        let sent = sender.send(markers(at, &group, outcome)).await;
        assert_eq!(sent.written, markers(at, &group, outcome).participants, "{outcome:?}");
        assert!(sent.failed.is_empty());
    }
    let described = engine.describe_topic(&Principal::anonymous(), &topic());
    assert_eq!(described.expect("a topic").partitions[0].high_watermark, Offset(1), "the first counts");
}

#[tokio::test]
async fn a_topic_that_is_deleted_while_a_marker_is_sent_needs_none() {
    let (engine, sender, at) = open().await;
    let group = GroupName::new("g").expect("a name");
    let found = engine.parts.context.catalog.get(&topic()).expect("created");
    let partition = found.state().partition(at.partition).expect("there").clone();
    engine.delete_topic(&Principal::anonymous(), &topic()).await.expect("deleted");
    let result = match partition.push(sender.marker(&markers(at, &group, TransactionOutcome::Commit))) {
        Ok(append) => append.result().await.map(drop),
        Err(error) => Err(error),
    };
    assert_matches!(result, Err(PartitionError::TopicDeleted));
    assert!(is_written(at, &result));
    let sent = sender.send(markers(at, &group, TransactionOutcome::Commit)).await;
    assert_eq!(sent.written.partitions, [at].into(), "a deleted partition needs none");
}
