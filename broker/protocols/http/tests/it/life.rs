//! Requests before the engine is open, during a shutdown and after a restart.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use http::Method;
use serde_json::json;

use crate::contract::Contract;
use crate::harness::Harness;
use crate::log::Log;
use crate::raw::Raw;

#[tokio::test]
async fn acknowledged_data_exists_after_a_restart() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("kept").await;
    let commit = json!({ "offsets": [{ "topic": "kept", "partition": 0, "offset": 0 }] });
    harness.json(Method::PUT, "/v1/groups/g/offsets", &commit).await.expect(200);
    let before = harness.get("/v1/topics/kept").await.expect(200);
    let offsets = harness.get("/v1/groups/g/offsets").await.expect(200).json();
    let harness = harness.restart(|_| {}).await;
    let after = harness.get("/v1/topics/kept").await.expect(200);
    assert_eq!((after.json(), after.header("etag")), (before.json(), before.header("etag")));
    assert_eq!(harness.get("/v1/groups/g/offsets").await.expect(200).json(), offsets);
}

#[tokio::test]
async fn a_shutdown_finishes_running_requests_and_closes_idle_connections() {
    let harness = Harness::start(|_| {}).await;
    let address = harness.node.address();
    let mut idle = Raw::connect(address).await;
    idle.send("GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    idle.answer().await.expect("an answer").expect(200);
    let body = r#"{"name":"half-sent"}"#;
    let mut busy = Raw::connect(address).await;
    let head =
        "POST /v1/topics HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\nexpect: 100-continue\r\n";
    busy.send(format!("{head}content-length: {}\r\n\r\n", body.len())).await;
    busy.answer().await.expect("the body is awaited").expect(100);
    let dir = harness.dir();
    let shutdown = tokio::spawn(harness.node.shutdown());
    assert!(idle.is_closed().await);
    busy.send(body).await;
    busy.answer().await.expect("an answer").expect(201);
    assert!(busy.is_closed().await);
    shutdown.await.expect("no panic").expect("clean");
    assert!(tokio::net::TcpStream::connect(address).await.is_err(), "it still listens");
    drop(dir);
}

#[tokio::test]
async fn a_shutdown_waits_for_a_client_only_for_its_timeout() {
    let harness = Harness::start(|options| options.shutdown_timeout = Duration::from_millis(100)).await;
    let mut stalled = Raw::connect(harness.node.address()).await;
    let head =
        "POST /v1/topics HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\nexpect: 100-continue\r\n";
    stalled.send(format!("{head}content-length: 10\r\n\r\n")).await;
    stalled.answer().await.expect("the body is awaited").expect(100);
    let dir = harness.dir();
    harness.node.shutdown().await.expect("clean");
    assert!(stalled.is_closed().await);
    drop(dir);
}

#[tokio::test]
async fn a_shutdown_ends_reads_that_wait() {
    let mut log = Log::record();
    let harness = Harness::start(|_| {}).await;
    harness.topic("quiet").await;
    let feed = harness.request(Method::GET, "/v1/topics/quiet/records").header("accept", "text/event-stream");
    let mut feed = harness.stream(feed).await;
    assert_eq!(feed.status(), 200);
    let mut poll = Raw::connect(harness.node.address()).await;
    let path = "/v1/topics/quiet/partitions/0/records?wait_ms=60000";
    poll.send(format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n")).await;
    log.wait_for(&["request received", "partitions/0/records"]).await;
    let dir = harness.dir();
    let shutdown = tokio::spawn(harness.node.shutdown());
    let answer = poll.answer().await.expect("an answer");
    assert!(answer.status == 200 || answer.code() == "shutting-down", "{answer:?}");
    assert!(poll.is_closed().await);
    while let Ok(Some(_)) = feed.chunk().await {}
    shutdown.await.expect("no panic").expect("clean");
    drop(dir);
}

const EVENTS: &str = "/v1/topics/t/records?from=earliest";

/// An engine that opens when the test sends a message.
fn opened_later() -> (mpsc::Sender<()>, impl FnOnce(levada_engine::EngineOptions) -> Prepared + Send + 'static) {
    let (open_now, opened) = mpsc::channel();
    (open_now, move |options| {
        opened.recv().expect("the test sends a message, or has ended");
        Ok(options)
    })
}

type Prepared = Result<levada_engine::EngineOptions, levada_engine::OpenError>;

#[tokio::test]
async fn an_event_stream_before_the_engine_is_open_waits_for_it() {
    let mut log = Log::record();
    let (open_now, open) = opened_later();
    let mut harness = Harness::start_with(Arc::new(Contract::load()), |_| {}, open).await;
    let mut stream = Raw::connect(harness.node.address()).await;
    stream.send(format!("GET {EVENTS} HTTP/1.1\r\nhost: localhost\r\naccept: text/event-stream\r\n\r\n")).await;
    log.wait_for(&["request received", "/v1/topics/t/records"]).await;
    assert_eq!(harness.get("/v1/topics").await.expect(503).code(), "starting", "other requests are rejected at once");
    open_now.send(()).expect("it waits");
    // Only the engine knows that the topic does not exist.
    assert_eq!(stream.answer().await.expect("an answer").expect(404).code(), "topic-not-found");
    harness.node.opened().await.expect("it opens");
}

#[tokio::test]
async fn an_event_stream_gets_status_200_even_if_the_engine_is_not_open_in_time() {
    let (open_now, open) = opened_later();
    let mut harness = Harness::start_with(
        Arc::new(Contract::load()),
        |options: &mut levada_node::NodeOptions| options.server.sse_heartbeat = Duration::from_millis(1),
        open,
    )
    .await;
    let request = harness.request(Method::GET, EVENTS).header("accept", "text/event-stream");
    let answer = harness.send(request).await.expect(200);
    assert_eq!((answer.header("content-type"), answer.header("retry-after")), ("text/event-stream", ""));
    let text = String::from_utf8(answer.body.to_vec()).expect("text");
    assert!(text.starts_with("retry: 1000\nevent: problem\ndata: {") && text.ends_with("}\n\n"), "{text}");
    assert!(text.contains(r#""code":"starting""#), "{text}");
    open_now.send(()).expect("it waits");
    harness.node.opened().await.expect("it opens");
}
