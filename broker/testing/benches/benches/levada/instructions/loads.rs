//! The loads whose instructions are counted. Each has orders of 100 bytes in one partition with `fsync`, and one client
//! that sends one request at a time. So the broker does the same work on a slow machine as on a fast one. Only
//! stream processors do a little more, because timers end their batches and trigger their commits.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use levada_kafka::messages::{fetch, produce};
use levada_kafka::{ErrorCode, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

use super::callgrind::CountedBroker;
use crate::http::inlets;
use crate::http::sockets::{self, Socket};
use crate::measuring::broker::Broker;
use crate::measuring::orders;
use crate::streams::cases::{self, PROCESSOR};
use crate::streams::modules::JAVASCRIPT;
use crate::streams::sql;
use crate::viewers::queries::next_frame;

const RECORDS: usize = 100_000;
const KAFKA_BATCH_RECORDS: usize = 16;
/// Each look at a processor counts too.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const JAVASCRIPT_FILTER: &str = "import { transform } from './levada/levada.js';
export const { module, transformJson } = transform({
  fields: ['value'],
  transform: ({ value }) => (value.amount < 500 ? 'drop' : 'pass'),
});";
const SCRIPT_FILTER: &str = "import { filter } from 'levada';
export default filter({ keep: ({ value }) => value.amount >= 500 });";
const LIVE_TOTALS: &str = "LIVE SELECT shop, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY shop";

pub(super) fn http_produce_one(counted: &CountedBroker) -> u64 {
    http_produce(counted, 1)
}

pub(super) fn http_produce_hundred(counted: &CountedBroker) -> u64 {
    http_produce(counted, 100)
}

/// Reads JSON, 1,000 records a request.
pub(super) fn http_read(counted: &CountedBroker) -> u64 {
    let broker = &counted.broker;
    store_orders(broker);
    counted.count(RECORDS, || {
        for offset in (0..RECORDS).step_by(1_000) {
            let read = broker.get(&format!("/v1/topics/in/partitions/0/records?offset={offset}&max_records=1000"));
            assert_eq!(read["next_offset"], offset + 1_000);
        }
    })
}

pub(super) fn kafka_produce(counted: &CountedBroker) -> u64 {
    cases::create(&counted.broker, "in", 1);
    let values = orders::values(0..1_000 * KAFKA_BATCH_RECORDS as u64);
    counted.count(values.len(), || sockets::run(produce_batches(&counted.broker, &values)))
}

/// Fetches one recent batch a request.
pub(super) fn kafka_fetch(counted: &CountedBroker) -> u64 {
    let values = orders::values(0..500 * KAFKA_BATCH_RECORDS as u64);
    cases::create(&counted.broker, "in", 1);
    sockets::run(produce_batches(&counted.broker, &values));
    counted.count(values.len(), || sockets::run(fetch_batches(&counted.broker, values.len())))
}

/// Pushes stored records to one subscriber of a WebSocket.
pub(super) fn push(counted: &CountedBroker) -> u64 {
    store_orders(&counted.broker);
    counted.count(RECORDS, || sockets::run(receive_orders(&counted.broker)))
}

/// One worker over HTTP receives 500 records a request, and accepts them with the next one.
pub(super) fn queue(counted: &CountedBroker) -> u64 {
    let broker = &counted.broker;
    store_orders(broker);
    broker.json(Method::PUT, "/v1/queues/q", &json!({ "topic": "in" }));
    counted.count(RECORDS, || {
        let mut received = 0;
        let mut request = json!({ "max_records": 500, "wait_ms": 10_000 });
        while received < RECORDS {
            let response = broker.json(Method::POST, "/v1/queues/q/receive", &request);
            let records = response["records"].as_array().expect("records");
            assert!(!records.is_empty(), "the queue has more records");
            received += records.len();
            request["accept"] = records.iter().map(|record| record["receipt"].clone()).collect();
        }
    })
}

/// `COUNT` and `SUM` of 10,000 keys, with a row for each record.
pub(super) fn sql_aggregate(counted: &CountedBroker) -> u64 {
    let broker = &counted.broker;
    store_orders(broker);
    sql::declare_orders(broker);
    count_processor(counted, RECORDS as u64, || sql::run(broker, &sql::totals().create))
}

/// A join of two streams, in which each invoice has one payment.
pub(super) fn sql_join(counted: &CountedBroker) -> u64 {
    let broker = &counted.broker;
    let pairs = RECORDS as u64 / 2;
    sql::declare_pairs(broker);
    sql::store_pairs(broker, &orders::values(0..pairs));
    count_processor(counted, pairs, || sql::run(broker, &sql::stream_join().create))
}

/// The example `quake-region`, which reads a field of each record, and replaces the key. For it, each order has a
/// place.
pub(super) fn rust_module(counted: &CountedBroker) -> u64 {
    let orders = orders::values(0..RECORDS as u64);
    let values: Vec<_> = orders.iter().map(|order| order.replacen('{', r#"{"place":"Skagway, Alaska","#, 1)).collect();
    cases::create(&counted.broker, "in", 1);
    cases::store_in(&counted.broker, "in", &values, |order| order.customer);
    transform(counted, levada_examples::example("quake-region").expect("an example").wasm, RECORDS as u64)
}

/// A transform that passes half of the records.
pub(super) fn javascript_module(counted: &CountedBroker) -> u64 {
    let wasm = JAVASCRIPT.language.build(&counted.dir.join("project"), "transform", Some(JAVASCRIPT_FILTER));
    transform(counted, &wasm, orders::filter(&store_orders(&counted.broker)))
}

/// A filter that passes half of the records.
pub(super) fn script(counted: &CountedBroker) -> u64 {
    let rows = orders::filter(&store_orders(&counted.broker));
    counted.broker.ask(Method::PUT, "/v1/modules/m", "text/javascript", SCRIPT_FILTER.into());
    count_module(counted, rows)
}

/// One viewer of `COUNT` and `SUM` for 100 keys. Each request has 100 records, and follows the version for the request
/// before it.
pub(super) fn live_query(counted: &CountedBroker) -> u64 {
    let broker = &counted.broker;
    let values = orders::values(0..10_000);
    cases::create(broker, "in", 1);
    sql::declare_orders(broker);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut socket = runtime.block_on(Socket::open(&broker.server, "/v1/ws")).expect("it opens");
    let subscribe = json!({ "type": "subscribe", "id": 0, "sql": LIVE_TOTALS, "versions": true, "interval_ms": 1 });
    let mut counts = BTreeMap::new();
    runtime.block_on(socket.send(&subscribe.to_string())).expect("it reads");
    runtime.block_on(receive_counts(&mut socket, &mut counts, 0));
    counted.count(values.len(), || {
        let mut stored = 0;
        for values in values.chunks(100) {
            cases::store_in(broker, "in", values, |order| order.customer);
            stored += values.len() as u64;
            runtime.block_on(receive_counts(&mut socket, &mut counts, stored));
        }
    })
}

/// Signed deliveries with the preset `github`. Each has one record and a new id.
pub(super) fn inlet(counted: &CountedBroker) -> u64 {
    let broker = &counted.broker;
    let values = orders::values(0..1_000);
    cases::create(broker, "in", 1);
    broker.json(Method::PUT, "/v1/inlets/i", &json!({ "topic": "in", "preset": "github", "secret": inlets::SECRET }));
    counted.count(values.len(), || sockets::run(deliver_orders(broker, &values)))
}

fn http_produce(counted: &CountedBroker, request_records: usize) -> u64 {
    let broker = &counted.broker;
    cases::create(broker, "in", 1);
    let values = orders::values(0..1_000 * request_records as u64);
    counted.count(values.len(), || {
        for values in values.chunks(request_records) {
            broker.ask(Method::POST, "/v1/topics/in/records", "application/json", orders::keyed(values));
        }
    })
}

/// The module must have no schema for its config. The check of a schema has a fixed CPU time, which valgrind uses up on
/// a slow machine.
fn transform(counted: &CountedBroker, wasm: &[u8], rows: u64) -> u64 {
    counted.broker.module("m", wasm);
    count_module(counted, rows)
}

/// Counts a processor whose only step is the module `m`.
fn count_module(counted: &CountedBroker, rows: u64) -> u64 {
    let broker = &counted.broker;
    broker.json(Method::PATCH, "/v1/modules/m", &json!({ "record_ms": 60_000, "start_ms": 60_000 }));
    let document = json!({ "steps": [{ "transform": { "module": "m" } }] });
    count_processor(counted, rows, || cases::put(broker, document))
}

/// Counts from the creation of a processor until it has committed `rows`.
#[expect(clippy::disallowed_methods, reason = "requests without a pause would add to the count")]
fn count_processor(counted: &CountedBroker, rows: u64, create: impl FnOnce()) -> u64 {
    cases::create(&counted.broker, "out", 1);
    counted.count(RECORDS, || {
        create();
        loop {
            thread::sleep(POLL_INTERVAL);
            let processor = counted.broker.get(PROCESSOR);
            assert_eq!(processor["state"], "running", "{processor}");
            if cases::total(&processor, "records_out") >= rows {
                return;
            }
        }
    })
}

fn store_orders(broker: &Broker) -> Vec<String> {
    let values = orders::values(0..RECORDS as u64);
    cases::create(broker, "in", 1);
    cases::store_in(broker, "in", &values, |order| order.customer);
    values
}

async fn receive_orders(broker: &Broker) {
    let mut socket = Socket::open(&broker.server, "/v1/ws").await.expect("it opens");
    for text in sockets::begin("in", "earliest") {
        socket.send(&text).await.expect("it reads");
    }
    let mut received = 0;
    while received < RECORDS {
        let message: Value = serde_json::from_slice(&socket.message().await.expect("it continues")).expect("JSON");
        received += message["records"].as_array().map_or(0, Vec::len);
    }
}

/// Follows the count of each shop up to the version that has so many orders.
async fn receive_counts(socket: &mut Socket, counts: &mut BTreeMap<String, u64>, orders: u64) {
    socket.send(r#"{"type":"credit","id":0,"records":1000}"#).await.expect("it reads");
    loop {
        let frame: Value = serde_json::from_str(&next_frame(socket).await).expect("JSON");
        for line in frame["lines"].as_array().into_iter().flatten() {
            let row = &line["row"];
            match line["type"].as_str() {
                Some("row") => _ = counts.insert(row["shop"].to_string(), row["n"].as_u64().expect("a count")),
                Some("caught_up") if counts.values().sum::<u64>() == orders => return,
                Some("problem") => panic!("{line}"),
                _ => (),
            }
        }
    }
}

async fn deliver_orders(broker: &Broker, values: &[String]) {
    let client = reqwest::Client::new();
    for (id, value) in values.iter().enumerate() {
        let request = client
            .post(format!("http://127.0.0.1:{}/in/i", broker.server.port))
            .header("Content-Type", "application/json")
            .header("X-Hub-Signature-256", format!("sha256={}", inlets::sign(value)))
            .header("X-GitHub-Delivery", id)
            .header("X-GitHub-Event", "push");
        let response = request.body(value.clone()).send().await.expect("it answers");
        let answer = response.text().await.expect("it answers whole");
        assert!(answer.starts_with(r#"{"stored":1,"#), "{answer}");
    }
}

async fn produce_batches(broker: &Broker, values: &[String]) {
    let mut client = TestClient::connect(kafka_address(broker)).await;
    for values in values.chunks(KAFKA_BATCH_RECORDS) {
        let batch = orders::batches(values, |order| order.customer);
        let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(batch[..].into()) }];
        let topic_data = vec![produce::TopicProduceData { name: "in".into(), partition_data, ..Default::default() }];
        let request = produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        let response = client.call_in(9, &request).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }
}

async fn fetch_batches(broker: &Broker, records: usize) {
    let mut client = TestClient::connect(kafka_address(broker)).await;
    for fetch_offset in (0..records as i64).step_by(KAFKA_BATCH_RECORDS) {
        let partitions = vec![fetch::Partition { fetch_offset, partition_max_bytes: 1, ..Default::default() }];
        let topics = vec![fetch::Topic { topic: "in".into(), partitions, ..Default::default() }];
        let response = client.call_in(12, &fetch::Request { topics, ..Default::default() }).await;
        assert!(!response.responses[0].partitions[0].records.0.is_empty(), "the first batch always fits");
    }
}

fn kafka_address(broker: &Broker) -> SocketAddr {
    let ready: Value = serde_json::from_str(&broker.server.first_line).expect("JSON");
    ready["kafka_address"].as_str().and_then(|address| address.parse().ok()).expect("an address")
}
