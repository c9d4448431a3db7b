//! Metric samples, the readers of topics, and the last fetches of members.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::groups::member::Member;
use crate::groups::timed::Timed;
use crate::harness::Harness;
use crate::modules::put_transform;
use crate::processors::{document, put};
use crate::produce::{read, store};
use crate::ws::client::{Client, eventually};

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
                let data =
                    self.text.split_inclusive('\n').filter_map(|it| it.strip_prefix("data: ")?.strip_suffix('\n'));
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
    viewer.until(|it| it.sum("/processors/0/records_out") >= 2 && it.last()["processors"][0]["records_in"] == 0).await;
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
    eventually(async || readers(&harness, "", "kind").await == kinds).await;
    assert_eq!(readers(&harness, "?topic=out", "name").await, json!(["board/1"]));
    assert_eq!(readers(&harness, "?topic=t", "filter").await, json!([null, null, "f"]));
    assert_eq!(readers(&harness, "?topic=t", "lag").await[0], 4);
    drop((socket, events));
    eventually(async || readers(&harness, "", "name").await == json!(["g", "p"])).await;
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
