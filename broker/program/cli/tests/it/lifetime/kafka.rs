//! Producers and a consumer that speak Kafka's protocol, and behave as librdkafka does with its defaults.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use levada_harness::Wait;
use levada_kafka::messages::{
    fetch, find_coordinator, init_producer_id, list_offsets, metadata, offset_commit, offset_fetch, produce,
    sasl_authenticate, sasl_handshake,
};
use levada_kafka::{ErrorCode, TestClient};
use levada_log::{Batch, BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
use serde_json::Value;

use super::site::{Login, Site};

/// The nodes, as the Kafka clients of one team reach them.
#[derive(Clone, Copy)]
pub(super) struct Kafka<'a> {
    pub(super) site: &'a Site,
    pub(super) login: Login,
}

/// Retries until the record is acknowledged. A second copy does not change a table.
pub(super) fn produce(kafka: Kafka<'_>, topic: &str, partition: u32, key: &str, value: &Value) {
    let record =
        Record { key: Some(key.to_owned().into()), value: Some(value.to_string().into()), headers: Vec::new() };
    let request = produce_request(topic, &[partition as i32], NewBatch::default(), &record);
    kafka.site.runtime.block_on(Wait::patient().until_ok(async || {
        let leader = *leaders(kafka, topic).await?.get(partition as usize).ok_or("the partition is unknown")?;
        let response = connect(kafka, leader).await?.call_in(9, &request).await;
        check(response.responses[0].partition_responses[0].error_code)
    }));
}

/// Starts idempotent producers. Each one writes a record to each partition, which then remembers that producer.
pub(super) fn start_producers(kafka: Kafka<'_>, topic: &str, count: usize) {
    let record = Record { key: None, value: Some("1".into()), headers: Vec::new() };
    kafka.site.runtime.block_on(Wait::patient().until_ok(async || {
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for (partition, leader) in (0..).zip(leaders(kafka, topic).await?) {
            partitions.entry(leader).or_default().push(partition);
        }
        for (leader, partitions) in partitions {
            let mut client = connect(kafka, leader).await?;
            for _ in 0..count {
                let started = client.call_in(2, &init_producer_id::Request::default()).await;
                check(started.error_code)?;
                let producer =
                    Some((ProducerId(started.producer_id), ProducerEpoch(started.producer_epoch), Sequence(0)));
                let request =
                    produce_request(topic, &partitions, NewBatch { producer, ..NewBatch::default() }, &record);
                let written = client.call_in(9, &request).await.responses.remove(0).partition_responses;
                written.iter().try_for_each(|partition| check(partition.error_code))?;
            }
        }
        Ok(())
    }));
}

/// Reads the committed values from the group's offsets to the end, and commits the new offsets.
pub(super) fn consume(kafka: Kafka<'_>, group: &str, topic: &str) -> Vec<Value> {
    kafka.site.runtime.block_on(async {
        let mut offsets = Wait::patient().until_ok(async || committed_offsets(kafka, group, topic).await).await;
        let mut values = Vec::new();
        for (partition, offset) in offsets.iter_mut().enumerate() {
            let wait = Wait::patient();
            wait.until_ok(async || fetch_to_end(kafka, topic, partition, offset, &mut values).await).await;
        }
        Wait::patient().until_ok(async || commit(kafka, group, topic, &offsets).await).await;
        values
    })
}

fn produce_request(topic: &str, partitions: &[i32], batch: NewBatch, record: &Record) -> produce::Request {
    let mut builder = BatchBuilder::new(batch, 0);
    builder.push(Timestamp(jiff::Timestamp::now().as_millisecond()), record);
    let batch = builder.finish().expect("a batch").stamp(Offset(0), LeaderEpoch(0));
    let data = partitions
        .iter()
        .map(|index| produce::PartitionProduceData { index: *index, records: Some(batch.bytes()[..].into()) });
    let topic = produce::TopicProduceData { name: topic.into(), partition_data: data.collect(), ..Default::default() };
    produce::Request { acks: -1, timeout_ms: 60_000, topic_data: vec![topic], ..Default::default() }
}

async fn fetch_to_end(
    kafka: Kafka<'_>,
    topic: &str,
    partition: usize,
    offset: &mut i64,
    values: &mut Vec<Value>,
) -> Result<(), String> {
    let mut client = connect(kafka, leaders(kafka, topic).await?[partition]).await?;
    loop {
        let wanted = fetch::Partition {
            partition: partition as i32,
            fetch_offset: *offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topics = vec![fetch::Topic { topic: topic.into(), partitions: vec![wanted], ..Default::default() }];
        let mut response =
            client.call_in(12, &fetch::Request { topics, isolation_level: 1, ..Default::default() }).await;
        let data = response.responses.remove(0).partitions.remove(0);
        if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            // The default of auto.offset.reset is latest.
            *offset = end_offset(&mut client, topic, partition).await?;
            return Ok(());
        }
        check(data.error_code)?;
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        for batch in Batch::parse_all(data.records.0.concat().into()).expect("whole batches") {
            let header = batch.header();
            let producer = header.producer_id.map(|id| id.0);
            let abort = aborted.iter().position(|transaction| {
                Some(transaction.producer_id) == producer && transaction.first_offset <= header.base_offset.0 as i64
            });
            match abort {
                Some(index) if header.is_control() => drop(aborted.remove(index)),
                None if !header.is_control() => {
                    let records = batch.records().expect("records").map(|record| record.expect("a record"));
                    let new =
                        records.filter(|record| record.offset.0 as i64 >= *offset).filter_map(|new| new.record.value);
                    values.extend(new.map(|value| serde_json::from_slice::<Value>(&value).expect("JSON")));
                }
                Some(_) | None => {}
            }
            *offset = header.next_offset().0 as i64;
        }
        if *offset >= data.last_stable_offset || data.records.0.iter().all(|bytes| bytes.is_empty()) {
            return Ok(());
        }
    }
}

async fn end_offset(client: &mut TestClient, topic: &str, partition: usize) -> Result<i64, String> {
    let latest = list_offsets::Partition { partition_index: partition as i32, timestamp: -1, ..Default::default() };
    let topics = vec![list_offsets::Topic { name: topic.into(), partitions: vec![latest] }];
    let request = list_offsets::Request { replica_id: -1, isolation_level: 1, topics, ..Default::default() };
    let found = client.call_in(7, &request).await.topics.remove(0).partitions.remove(0);
    check(found.error_code).map(|()| found.offset)
}

/// The offset of each partition. A new group begins at 0.
async fn committed_offsets(kafka: Kafka<'_>, group: &str, topic: &str) -> Result<Vec<i64>, String> {
    let partition_indexes = (0..leaders(kafka, topic).await?.len() as i32).collect();
    let topics = Some(vec![offset_fetch::RequestTopic { name: topic.into(), partition_indexes }]);
    let request = offset_fetch::Request { group_id: group.into(), topics, ..Default::default() };
    let response = coordinator(kafka, group).await?.call_in(7, &request).await;
    check(response.error_code)?;
    let partitions = response.topics[0].partitions.iter();
    partitions.map(|partition| check(partition.error_code).map(|()| partition.committed_offset.max(0))).collect()
}

async fn commit(kafka: Kafka<'_>, group: &str, topic: &str, offsets: &[i64]) -> Result<(), String> {
    let partitions = (0..).zip(offsets).map(|(partition_index, offset)| offset_commit::RequestPartition {
        partition_index,
        committed_offset: *offset,
        ..Default::default()
    });
    let topic =
        offset_commit::RequestTopic { name: topic.into(), partitions: partitions.collect(), ..Default::default() };
    let request = offset_commit::Request { group_id: group.into(), topics: vec![topic], ..Default::default() };
    let response = coordinator(kafka, group).await?.call_in(8, &request).await;
    response.topics[0].partitions.iter().try_for_each(|partition| check(partition.error_code))
}

async fn coordinator(kafka: Kafka<'_>, group: &str) -> Result<TestClient, String> {
    let request = find_coordinator::Request { key: group.into(), ..Default::default() };
    let found = connect(kafka, kafka.site.kafka_address()).await?.call_in(3, &request).await;
    check(found.error_code)?;
    connect(kafka, address(&found.host, found.port)).await
}

/// The address of the leader of each partition.
async fn leaders(kafka: Kafka<'_>, topic: &str) -> Result<Vec<SocketAddr>, String> {
    let topics = Some(vec![metadata::RequestTopic { name: Some(topic.into()), ..Default::default() }]);
    let request = metadata::Request { topics, ..Default::default() };
    let response = connect(kafka, kafka.site.kafka_address()).await?.call(&request).await;
    check(response.topics[0].error_code)?;
    let leaders = response.topics[0].partitions.iter().map(|partition| {
        let leader = response.brokers.iter().find(|broker| broker.node_id == partition.leader_id);
        leader.map(|leader| address(&leader.host, leader.port)).ok_or("a partition has no leader".to_owned())
    });
    leaders.collect()
}

async fn connect(kafka: Kafka<'_>, address: SocketAddr) -> Result<TestClient, String> {
    let mut client = TestClient::connect(address).await;
    check(client.call(&sasl_handshake::Request { mechanism: "OAUTHBEARER".into() }).await.error_code)?;
    let message = format!("n,,\x01auth=Bearer {}\x01\x01", kafka.site.token(kafka.login).expect("a team has one"));
    check(client.call(&sasl_authenticate::Request { auth_bytes: message.into() }).await.error_code)?;
    Ok(client)
}

fn address(host: &str, port: i32) -> SocketAddr {
    format!("{host}:{port}").parse().expect("an address")
}

fn check(code: ErrorCode) -> Result<(), String> {
    if code == ErrorCode::NONE { Ok(()) } else { Err(format!("{code:?}")) }
}
