//! Short forms of the engine's calls, and of their arguments and results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{
    AlterTopic, CreateTopic, Engine, FetchError, FetchRequest, Fetched, Idempotence, Isolation, ProduceRecord,
    ProduceRequest, Produced, ReadForm, StartPosition, TicketScope, TopicDescription, TopicError, TransactionHandle,
};
use levada_model::{GroupName, Offset, PartitionIndex, Principal, Record, TopicName, TransactionalId};
use serde_json::Value;

pub fn me() -> Principal {
    Principal::anonymous()
}

pub fn operator() -> Principal {
    Principal::operator()
}

pub fn name(text: &str) -> TopicName {
    TopicName::new(text).expect("a topic's name")
}

pub fn group(text: &str) -> GroupName {
    GroupName::new(text).expect("a group's name")
}

pub fn p(index: u32) -> PartitionIndex {
    PartitionIndex(index)
}

pub fn set(settings: &[(&str, Value)]) -> BTreeMap<String, Value> {
    settings.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
}

pub async fn create(engine: &Engine, topic: &str, partitions: u32, config: &[(&str, Value)]) -> TopicDescription {
    let new = CreateTopic { name: name(topic), partitions, config: set(config) };
    engine.create_topic(&me(), new).await.expect("the topic is created")
}

pub async fn alter(engine: &Engine, topic: &str, config: &[(&str, Value)]) {
    try_alter(engine, topic, config).await.expect("the change is valid");
}

pub async fn try_alter(engine: &Engine, topic: &str, config: &[(&str, Value)]) -> Result<(), TopicError> {
    let config = set(config).into_iter().map(|(name, value)| (name, Some(value))).collect();
    engine.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await.map(drop)
}

/// A record with a value, and a key if it is not empty.
pub fn record(key: &str, value: &str) -> ProduceRecord {
    let key = (!key.is_empty()).then(|| Bytes::copy_from_slice(key.as_bytes()));
    let value = Some(Bytes::copy_from_slice(value.as_bytes()));
    ProduceRecord { record: Record { key, value, headers: Vec::new() }, timestamp: None, partition: None }
}

/// A record for one partition.
pub fn to(partition: u32, value: &str) -> ProduceRecord {
    ProduceRecord { partition: Some(p(partition)), ..record("", value) }
}

pub fn request(records: Vec<ProduceRecord>) -> ProduceRequest {
    ProduceRequest { records, ..ProduceRequest::default() }
}

pub async fn produce(engine: &Engine, topic: &str, records: Vec<ProduceRecord>) -> Produced {
    engine.produce(&me(), &name(topic), request(records)).await.expect("the request is taken")
}

/// Stores records in a transaction that stays open.
pub async fn begin_with(engine: &Engine, topic: &str, id: &str, records: Vec<ProduceRecord>) -> TransactionHandle {
    let id = TransactionalId::new(id).expect("an id");
    let producer = engine.init_transactional_producer(&me(), &id, 600_000).await.expect("it starts");
    let transaction = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
    let request = ProduceRequest { once: Idempotence::Transaction { transaction, sequence: None }, ..request(records) };
    offsets(&engine.produce(&me(), &name(topic), request).await.expect("the request is taken"));
    transaction
}

/// The offsets of all stored records.
pub fn offsets(produced: &Produced) -> Vec<u64> {
    let offset = |placed: &Result<levada_engine::Placed, _>| {
        placed.as_ref().unwrap_or_else(|fault: &Arc<levada_engine::StoreError>| panic!("{fault}")).offset
    };
    produced.records.iter().map(|placed| offset(placed).expect("an offset was asked for").0).collect()
}

pub fn read_from(from: StartPosition) -> FetchRequest {
    FetchRequest {
        from,
        max_records: 500,
        max_bytes: 1 << 20,
        wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        filter: None,
        form: ReadForm::Records,
    }
}

pub async fn fetch(engine: &Engine, topic: &str, partition: u32, from: StartPosition) -> Result<Fetched, FetchError> {
    engine.fetch(&me(), &name(topic), p(partition), read_from(from)).await
}

/// The offsets and values of fetched records.
pub fn values(fetched: &Fetched) -> Vec<(u64, String)> {
    let records = fetched.records().map(|record| record.expect("what was stored is sound"));
    records
        .map(|record| {
            let value = record.record.value.unwrap_or_default();
            (record.offset.0, String::from_utf8_lossy(&value).into_owned())
        })
        .collect()
}

/// Everything in a partition from an offset on.
pub async fn all(engine: &Engine, topic: &str, partition: u32, from: u64) -> Vec<(u64, String)> {
    try_all(engine, topic, partition, from).await.expect("a read")
}

/// Everything in a partition from an offset on, if it can be read.
pub async fn try_all(
    engine: &Engine,
    topic: &str,
    partition: u32,
    mut from: u64,
) -> Result<Vec<(u64, String)>, FetchError> {
    let mut found = Vec::new();
    loop {
        let fetched = fetch(engine, topic, partition, StartPosition::Offset(Offset(from))).await?;
        if fetched.next_offset == Offset(from) {
            return Ok(found);
        }
        found.extend(values(&fetched));
        from = fetched.next_offset.0;
    }
}

/// What a ticket allows that only reads these topics.
pub fn ticket_scope(topics: &[&str]) -> TicketScope {
    TicketScope { topics: topics.iter().copied().map(name).collect(), ..TicketScope::default() }
}
