//! Reads of records that only the store has: by every kind of reader, while the store fails, and while the cluster
//! changes.

mod failovers;
mod outages;
mod processors;
mod queues;
mod readers;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use levada_engine::{
    AssignorName, CreateTopic, Engine, GroupCursor, GroupError, GroupFetch, GroupFetched, GroupStart, Isolation,
    JoinGroup, KafkaFetch, KafkaFetchPartition, KafkaFetched, KafkaReadError, OffsetQuery, PartitionAddress,
    StartPosition, TopicReader, TopicStart,
};
use levada_harness::{eventually, me, name, offsets, p, pass, produce, set, to};
use levada_model::{GroupName, MemberId, NodeId, Offset};
use levada_object_store::Faults;
use serde_json::{Value, json};

use crate::support::{SECOND, Site};

const LATENCY: Duration = Duration::from_millis(30);

/// A member of the group `g`, which reads topic `t`.
struct Member {
    id: MemberId,
    cursor: Option<GroupCursor>,
}

impl Member {
    async fn join(engine: &Engine) -> Self {
        let join = JoinGroup {
            topics: vec![name("t")],
            assignor: AssignorName::CooperativeSticky,
            session_timeout_ms: 300_000,
            rebalance_timeout_ms: 300_000,
            max_poll_interval_ms: 300_000,
            start: GroupStart::Earliest,
            instance_id: None,
            client: "test".to_owned(),
        };
        Self { id: engine.join_group(&me(), &group(), join).await.expect("it joins").member_id, cursor: None }
    }

    /// Does not wait for new records.
    async fn fetch(&mut self, engine: &Engine, max_records: usize) -> Result<GroupFetched, GroupError> {
        let fetch = GroupFetch { cursor: self.cursor.clone(), max_records, max_bytes: 1 << 20, wait: Duration::ZERO };
        let fetched = engine.fetch_group(&me(), &group(), &self.id, fetch).await?;
        assert_eq!(fetched.resets, []);
        self.cursor = Some(fetched.cursor.clone());
        Ok(fetched)
    }
}

fn group() -> GroupName {
    GroupName::new("g").expect("a group's name")
}

/// Small objects, whose records leave the disks after a second.
fn settings() -> Vec<(&'static str, Value)> {
    vec![("segment.bytes", json!(1_024)), ("local.retention.ms", json!(1_000)), ("retention.ms", json!(-1))]
}

/// Creates topic `t` with a partition for each list of nodes.
async fn create_on(site: &Site, replicas: &[&[u32]]) {
    let new = CreateTopic { name: name("t"), partitions: replicas.len() as u32, config: set(&settings()) };
    let replicas = replicas.iter().map(|nodes| nodes.iter().copied().map(NodeId).collect()).collect();
    site.node(1).create_topic_on(&me(), new, replicas).await.expect("a topic");
}

/// Five such records fill an object.
fn value(offset: u64) -> String {
    format!("{offset:0100}")
}

fn records(offsets: Range<u64>) -> Vec<(u64, String)> {
    offsets.map(|offset| (offset, value(offset))).collect()
}

/// Stores one batch for each offset.
async fn write(engine: &Engine, partition: u32, at: Range<u64>) {
    for offset in at {
        assert_eq!(offsets(&produce(engine, "t", vec![to(partition, &value(offset))]).await), [offset]);
    }
}

/// Runs uploads and local retention until no replica of these partitions of `t` has a record below `end`.
async fn cool(site: &Site, partitions: Range<u32>, end: u64) {
    pass(2 * SECOND).await;
    eventually("the records have left the disks", async || {
        let mut is_cold = true;
        for node in site.running().into_iter().map(|node| site.node(node)) {
            node.run_maintenance().await;
            node.run_uploads().await;
            let replicas = node.local_replicas().into_iter().filter(|(topic, _)| *topic == name("t"));
            let mut wanted = replicas.filter(|(_, replica)| partitions.contains(&replica.index().0));
            is_cold &= wanted.all(|(_, replica)| replica.local_start() >= Offset(end));
        }
        is_cold
    })
    .await;
}

fn set_latency(site: &Site, latency: Duration) {
    site.bucket.set_faults(Faults { latency, ..Faults::default() });
}

fn address(topic: &str, partition: u32) -> PartitionAddress {
    PartitionAddress { topic: name(topic), partition: p(partition), leader_epoch: None }
}

/// An offset of partition 0 of `t`, with its epoch.
async fn find(engine: &Engine, query: OffsetQuery) -> Option<(u64, Option<i32>)> {
    let found = engine.find_offset(&me(), &address("t", 0), query, Isolation::ReadCommitted).await.expect("a lookup");
    found.map(|found| (found.offset.0, found.leader_epoch.map(|epoch| epoch.0)))
}

async fn topic_reader(engine: &Engine) -> TopicReader {
    let start = TopicStart::From(StartPosition::Earliest);
    engine.topic_reader(&me(), &name("t"), start, Isolation::ReadCommitted).await.expect("a reader")
}

/// A Kafka consumer's fetch from an offset of each partition, which does not wait for new records.
async fn kafka_fetch(
    engine: &Engine,
    topic: &str,
    from: &BTreeMap<u32, u64>,
    max_bytes: usize,
) -> Vec<Result<KafkaFetched, KafkaReadError>> {
    let partitions = from.iter().map(|(partition, from)| KafkaFetchPartition {
        address: address(topic, *partition),
        from: Offset(*from),
        max_bytes,
    });
    let partitions = partitions.collect();
    let isolation = Isolation::ReadCommitted;
    engine
        .kafka_fetch(
            &me(),
            KafkaFetch { may_map: false, partitions, min_bytes: 1, max_bytes, wait: Duration::ZERO, isolation },
        )
        .await
        .0
}

/// The offset after the batches of a fetch.
fn end_of(fetched: &KafkaFetched) -> Option<u64> {
    fetched.batches.last().map(|batch| batch.header().next_offset().0)
}
