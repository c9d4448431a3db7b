//! Metric samples, the readers of topics, and the last fetches of members.

use std::time::Duration;

use http::Method;
use levada_harness::Wait;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::groups::member::Member;
use crate::groups::timed::Timed;
use crate::harness::Harness;
use crate::modules::put_transform;
use crate::processors::windows::counting;
use crate::processors::{document, put};
use crate::produce::{read, store, topic};
use crate::raw;
use crate::ws::client::Client;

const PATIENCE: Duration = Duration::from_secs(60);

/// A client of the stream of samples.
struct Viewer {
    response: reqwest::Response,
    text: String,
    samples: Vec<Value>,
}

impl Viewer {
    /// Connects, and waits for one sample.
    async fn open(harness: &Harness, last_event_id: &str) -> Self {
        let request = harness.request(Method::GET, "/v1/samples").header("accept", "text/event-stream");
        let response = harness.stream(request.header("last-event-id", last_event_id)).await;
        let mut viewer = Self { response, text: String::new(), samples: Vec::new() };
        viewer.until(|viewer| !viewer.samples.is_empty()).await;
        viewer
    }

    async fn until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let reading = timeout(PATIENCE, async {
            while !is_reached(self) {
                let piece = self.response.chunk().await.expect("a piece").expect("the stream does not end");
                self.text.push_str(std::str::from_utf8(&piece).expect("ASCII"));
                let data = self.text.split_inclusive('\n').filter_map(|line| line.strip_circumfix("data: ", '\n'));
                self.samples = data.map(|json| serde_json::from_str(json).expect("JSON")).collect();
            }
        });
        assert!(reading.await.is_ok(), "{}", self.text);
    }

    /// The sum of a count in all samples.
    fn sum(&self, pointer: &str) -> u64 {
        self.samples.iter().filter_map(|sample| sample.pointer(pointer)?.as_u64()).sum()
    }

    fn last(&self) -> &Value {
        self.samples.last().expect("a sample")
    }
}

async fn commit(harness: &Harness, offset: u64) {
    let offsets = json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": offset }] });
    harness.json(Method::PUT, "/v1/groups/g/offsets", &offsets).await.expect(200);
}

#[tokio::test]
async fn samples_count_each_record_and_commit_once() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("idle").await;
    harness.topic("t").await;
    let mut viewer = Viewer::open(&harness, "").await;
    store(&harness, "t", &["1"; 5]).await;
    read(&harness, "t", 0, "offset=3").await;
    commit(&harness, 1).await;
    // It reads a record for the lag in time, which must not count.
    harness.get("/v1/groups/g").await.expect(200);
    viewer.until(|viewer| viewer.last()["groups"][0]["lag"] == 4).await;
    commit(&harness, 4).await;
    viewer.until(|viewer| viewer.last()["groups"][0]["lag"] == 1 && viewer.last()["topics"] == json!([])).await;
    for part in ["/broker", "/topics/0"] {
        assert_eq!((viewer.sum(&format!("{part}/records_in")), viewer.sum(&format!("{part}/records_out"))), (5, 2));
    }
    assert_eq!((viewer.sum("/groups/0/committed"), &viewer.last()["broker"]["topics"]), (3, &json!(2)));
    assert!(viewer.samples.iter().any(|sample| sample["broker"]["write_p99_ms"].is_number()));
    assert!(!viewer.text.contains("idle") && !viewer.text.contains("__"), "{}", viewer.text);

    let first = viewer.samples[0]["time"].to_string();
    assert_eq!(Viewer::open(&harness, &first).await.samples[0], viewer.samples[1]);
    let list = harness.get(&format!("/v1/samples?after={first}")).await.expect(200).json();
    assert!(list["samples"].as_array().expect("a list").starts_with(&viewer.samples[1..]), "{list}");
}

#[tokio::test]
async fn samples_count_a_repartitioned_record_once() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "in", 2, json!({})).await;
    harness.topic("out").await;
    let mut viewer = Viewer::open(&harness, "").await;
    let by_value = counting(json!({ "group_by": { "json": "" }, "window": null }));
    put(&harness, "p", &by_value).await.expect(201);
    store(&harness, "in", &["1", "2", "3"]).await;
    viewer
        .until(|viewer| {
            viewer.sum("/processors/0/records_out") >= 3 && viewer.last()["processors"][0]["records_in"] == 0
        })
        .await;
    let processor = harness.get("/v1/processors/p").await.expect(200).json();
    assert_eq!(processor["tasks"].as_array().map(Vec::len), Some(4), "two more tasks read the repartition topic");
    assert_eq!(viewer.sum("/processors/0/records_in"), 3);
}

#[tokio::test]
async fn samples_have_processors_and_their_stream_ends_with_the_broker() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    harness.topic("out").await;
    // An id from the future, as after a restart with an earlier clock.
    let mut viewer = Viewer::open(&harness, "9000000000000000").await;
    let steps = json!([{ "filter": { "json": "", "greater": 1 } }]);
    put(&harness, "p", &document("t", "out", steps)).await.expect(201);
    store(&harness, "t", &["1", "2", "3"]).await;
    viewer.until(|viewer| viewer.sum("/processors/0/records_in") >= 3).await;
    viewer
        .until(|viewer| {
            viewer.sum("/processors/0/records_out") >= 2 && viewer.last()["processors"][0]["records_in"] == 0
        })
        .await;
    assert_eq!((viewer.sum("/processors/0/records_in"), viewer.sum("/processors/0/records_out")), (3, 2));
    assert_eq!(viewer.last()["groups"], json!([]), "the group of a processor is internal");
    harness.node.shutdown().await.expect("clean");
    viewer.response.bytes().await.expect("the stream ends without an error");
}

/// One field of all readers.
async fn readers(harness: &Harness, query: &str, field: &str) -> Value {
    let list = harness.get(&format!("/v1/readers{query}")).await.expect(200).json();
    list["readers"].as_array().expect("a list").iter().map(|reader| reader[field].clone()).collect()
}

#[tokio::test]
async fn streams_are_listed_as_readers_until_they_disconnect() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    harness.topic("out").await;
    store(&harness, "t", &["1"; 5]).await;
    commit(&harness, 1).await;
    put_transform(&harness, "f", json!({})).await;
    put(&harness, "p", &document("t", "out", json!([]))).await.expect(201);
    let mut socket = Client::open(&harness).await;
    socket.subscribe(json!({ "filter": "module:f" })).await;
    let request = harness.request(Method::GET, "/v1/topics/out/records").header("accept", "text/event-stream");
    let events = harness.stream(request.header("user-agent", "board/1")).await;
    let kinds = json!(["event-stream", "group", "processor", "websocket"]);
    Wait::within(raw::PATIENCE)
        .until("each kind of reader is listed", async || readers(&harness, "", "kind").await == kinds)
        .await;
    assert_eq!(readers(&harness, "?topic=out", "name").await, json!(["board/1"]));
    assert_eq!(readers(&harness, "?topic=t", "filter").await, json!([null, null, "f"]));
    assert_eq!(readers(&harness, "?topic=t", "lag").await[0], 4);
    drop((socket, events));
    Wait::within(raw::PATIENCE)
        .until("only the group and the processor are listed", async || {
            readers(&harness, "", "name").await == json!(["g", "p"])
        })
        .await;
}

#[tokio::test]
async fn each_node_has_the_rates_streams_and_disks_of_all_and_names_those_that_are_missing() {
    let first = Harness::start(|_| {}).await;
    first.topic("t").await;
    first.topic("out").await;
    put(&first, "p", &document("out", "t", json!([]))).await.expect(201);
    assert_eq!(Viewer::open(&first, "").await.last().get("cluster"), None);
    let second = Harness::start(|options| options.cluster.join.push(first.authority())).await;
    let request = second.request(Method::GET, "/v1/topics/t/records").header("accept", "text/event-stream");
    let events = second.stream(request).await;
    Wait::within(raw::PATIENCE)
        .until("the first node lists the reader of the second", async || {
            readers(&first, "?topic=t", "node").await == json!([2])
        })
        .await;
    assert_eq!(readers(&second, "?topic=t", "node").await, json!([2]));
    Wait::within(raw::PATIENCE)
        .until("a sample has the reads of the other node", async || {
            store(&first, "t", &["1"]).await;
            let list = first.get("/v1/samples").await.expect(200).json();
            let last = list["samples"].as_array().and_then(|samples| samples.last()).expect("a sample");
            let is_read_there =
                last["broker"]["records_out"] == 0 && last["cluster"]["topics"][0]["records_out"].as_u64() > Some(0);
            is_read_there && last["cluster"]["nodes"][1]["node"] == 2
        })
        .await;
    Wait::within(raw::PATIENCE)
        .until("the disk of the other node is known", async || {
            first.get("/v1/cluster").await.json()["nodes"][1]["disk"]["total_bytes"].is_u64()
        })
        .await;

    drop(events);
    second.node.shutdown().await.expect("clean");
    let list = first.get("/v1/readers").await.expect(200).json();
    assert_eq!((&list["missing_nodes"], &list["readers"][0]["name"]), (&json!([2]), &json!("p")));
    Viewer::open(&first, "9000000000000000")
        .await
        .until(|viewer| viewer.last()["cluster"]["missing_nodes"] == json!([2]))
        .await;
}

#[tokio::test]
async fn a_group_and_a_processor_say_what_becomes_of_their_lag() {
    let timed = Timed::start(|_| {}).await;
    let harness = &timed.harness;
    let config = json!({ "retention.ms": 3_600_000, "segment.ms": 60_000 });
    harness.json(Method::POST, "/v1/topics", &json!({ "name": "t", "config": config })).await.expect(201);
    harness.topic("out").await;
    let processor = put(harness, "p", &document("t", "out", json!([]))).await.expect(201).json();
    assert_eq!((&processor["catch_up_ms"], &processor["loss_in_ms"]), (&json!(0), &Value::Null));
    harness.send(harness.request(Method::POST, "/v1/processors/p/pause")).await.expect(200);
    store(harness, "t", &["1"; 100]).await;
    commit(harness, 0).await;
    assert_eq!(harness.get("/v1/groups/g").await.expect(200).json()["forecast"]["state"], "measuring");
    timed.advance(20_000).await;
    commit(harness, 20).await;
    let group = harness.get("/v1/groups/g").await.expect(200).json();
    assert_eq!((&group["catch_up_ms"], &group["loss_in_ms"]), (&json!(80_000), &Value::Null));
    let processor = harness.get("/v1/processors/p").await.expect(200).json();
    assert_eq!((&processor["catch_up_ms"], &processor["loss_in_ms"]), (&Value::Null, &json!(3_580_000)));
    let text = "At the present rates it never catches up. In 59 minutes, retention removes records of t partition 0 that it has \
                not read.";
    assert_eq!(processor["forecast"], json!({ "state": "known", "text": text }));
}

#[tokio::test]
async fn the_time_since_the_last_fetch_of_a_member_ignores_heartbeats() {
    let timed = Timed::start(|_| {}).await;
    let harness = &timed.harness;
    harness.topic("t").await;
    let mut member = Member::join_as(harness, "g", json!({ "topics": ["t"], "max_poll_interval_ms": 90_000 })).await;
    timed.advance(5_000).await;
    member.fetch("").await;
    timed.advance(7_000).await;
    member.heartbeat().await.expect(200);
    let described = &harness.get("/v1/groups/g").await.expect(200).json()["members"][0];
    assert_eq!((&described["last_fetch_ago_ms"], &described["max_poll_interval_ms"]), (&json!(7_000), &json!(90_000)));
    assert_eq!(readers(harness, "", "members").await, json!([1]));
}
