//! How long a socket stays open: topics without records, silent and slow clients, fast senders, and a shutdown.

use std::assert_matches;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use http::Method;
use levada_harness::Wait;
use levada_soak::quick_or_full;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;

use super::client::{Client, offsets};
use crate::harness::Harness;
use crate::produce::{store, topic};
use crate::raw::{PATIENCE, Raw};

/// The value of a metric.
async fn gauge(harness: &Harness, name: &str) -> u64 {
    let text = harness.request(Method::GET, "/metrics").send().await.expect("an answer").text().await.expect("text");
    let line = text.lines().find_map(|line| line.strip_prefix(name)).expect("it is reported");
    line.trim().parse().expect("a number")
}

/// Opens a socket over plain TCP and reads up to the end of the handshake.
async fn open_bare(harness: &Harness) -> Raw {
    let mut raw = Raw::connect(harness.node.address()).await;
    let head = "GET /v1/ws HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
        sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    assert!(raw.send(head).await);
    raw.answer().await.expect("an answer").expect(101);
    raw
}

#[tokio::test]
async fn pings_keep_a_subscription_open_until_a_record_arrives() {
    let harness = Harness::start(|options| {
        options.server.ws_ping_interval = Duration::from_millis(20);
        options.server.idle_timeout = Duration::from_millis(50);
        options.server.header_timeout = Duration::from_millis(50);
    })
    .await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({})).await;
    client.expect("caught_up").await;
    client.credit(10).await;
    for _ in 0..10 {
        let message = timeout(PATIENCE, client.inner.next()).await.expect("a ping in time");
        assert_matches!(message, Some(Ok(Message::Ping(_))));
    }
    // The client answers pings only while it reads.
    let (_, records) = tokio::join!(store(&harness, "t", &["1"]), client.records(1));
    assert_eq!(offsets(&records), [0]);
}

#[tokio::test]
async fn a_client_without_pongs_is_disconnected_and_its_resources_are_freed() {
    let harness = Harness::start(|options| options.server.ws_ping_interval = Duration::from_millis(20)).await;
    harness.topic("t").await;
    // A masked frame with the mask 0.
    let frame = br#"{"type":"subscribe","id":1,"topics":["t"]}"#;
    let head = [0x81, 0x80 | u8::try_from(frame.len()).expect("short"), 0, 0, 0, 0];
    // On a busy machine, the connection can be closed before it has subscribed.
    Wait::within(PATIENCE)
        .until("a connection has subscribed before it is closed", async || {
            let mut raw = open_bare(&harness).await;
            raw.send([&head[..], frame].concat()).await;
            assert!(raw.ends().await, "the connection is closed");
            raw.has_received(r#""subscribed""#)
        })
        .await;
    Wait::within(PATIENCE).until("no socket is left", async || gauge(&harness, "levada_websockets").await == 0).await;
    Wait::within(PATIENCE)
        .until("no subscription is left", async || gauge(&harness, "levada_websocket_subscriptions").await == 0)
        .await;
    // The request for the metrics is a connection, too.
    Wait::within(PATIENCE)
        .until("the connections are closed", async || gauge(&harness, "levada_http_connections").await <= 1)
        .await;
}

#[tokio::test]
async fn a_client_that_never_reads_is_closed_with_a_reason_and_does_not_slow_others() {
    const COUNT: u64 = 20_000;
    let harness = Harness::start(|options| options.server.ws_slow_reader_timeout = Duration::from_secs(2)).await;
    topic(&harness, "t", 1, json!({ "durability": "page-cache" })).await;
    let mut slow = Client::open(&harness).await;
    slow.subscribe(json!({ "from": 0 })).await;
    slow.expect("caught_up").await;
    slow.credit(COUNT).await;
    let mut quick = Client::open(&harness).await;
    quick.subscribe(json!({ "from": 0 })).await;
    quick.expect("caught_up").await;
    quick.credit(COUNT).await;
    let producing = async {
        let value = format!("\"{}\"", "x".repeat(1_000));
        let values = vec![value.as_str(); 500];
        for _ in 0..COUNT / 500 {
            store(&harness, "t", &values).await;
        }
    };
    // The slow client begins to read after its subscriptions have ended.
    let reading = async {
        Wait::within(PATIENCE)
            .until("it has subscribed", async || gauge(&harness, "levada_websocket_subscriptions").await == 1)
            .await;
        let mut read_bytes = 0;
        let mut cursor = Value::Null;
        let mut count = 0;
        loop {
            match slow.message().await.expect("a close with a reason") {
                Message::Text(text) => {
                    read_bytes += text.len();
                    let frame: Value = serde_json::from_str(&text).expect("JSON");
                    if frame["type"] == "records" {
                        cursor = frame["cursor"].clone();
                        count += frame["records"].as_array().expect("a list").len() as u64;
                    }
                }
                Message::Close(Some(close)) => return (close, read_bytes, cursor, count),
                other => panic!("{other:?}"),
            }
        }
    };
    let want = usize::try_from(COUNT).expect("small");
    let (records, (), (close, read_bytes, cursor, count)) = tokio::join!(quick.records(want), producing, reading);
    assert_eq!(offsets(&records), (0..COUNT).collect::<Vec<_>>());
    assert_eq!((u16::from(close.code), close.reason.contains("--ws-slow-reader-timeout-ms")), (4008, true), "{close}");
    assert!(read_bytes < 15 << 20, "most was never read from the log: {read_bytes}");
    let mut again = Client::open(&harness).await;
    let subscribed = again.subscribe(json!({ "cursor": cursor })).await;
    assert_eq!(subscribed["resumed"], true);
    again.credit(1).await;
    assert_eq!(offsets(&again.records(1).await), [count], "it continues where it was");
}

#[tokio::test]
async fn a_client_that_does_not_read_the_close_frame_is_disconnected() {
    let harness = Harness::start(|options| options.server.ws_slow_reader_timeout = Duration::from_millis(200)).await;
    topic(&harness, "t", 1, json!({ "durability": "page-cache" })).await;
    let value = format!("\"{}\"", "x".repeat(1_000_000));
    for _ in 0..12 {
        store(&harness, "t", &[&value]).await;
    }
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    client.credit(100).await;
    Wait::within(PATIENCE).until("no socket is left", async || gauge(&harness, "levada_websockets").await == 0).await;
    Wait::within(PATIENCE)
        .until("no subscription is left", async || gauge(&harness, "levada_websocket_subscriptions").await == 0)
        .await;
}

#[tokio::test]
async fn a_close_on_a_full_connection_stops_the_reads_of_the_log() {
    const VALUE_BYTES: u64 = 1_000_000;
    let harness = Harness::start(|options| options.server.ws_slow_reader_timeout = Duration::from_secs(2)).await;
    topic(&harness, "t", 1, json!({ "durability": "page-cache" })).await;
    let value = format!("\"{}\"", "x".repeat(VALUE_BYTES as usize));
    for _ in 0..24 {
        store(&harness, "t", &[&value]).await;
    }
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    client.credit(100).await;
    Wait::within(PATIENCE)
        .until("the broker has read more than one value", async || {
            gauge(&harness, "levada_read_bytes_total").await > VALUE_BYTES
        })
        .await;
    client.inner.send(Message::Close(None)).await.expect("the server reads");
    Wait::within(PATIENCE).until("no socket is left", async || gauge(&harness, "levada_websockets").await == 0).await;
    let read_bytes = gauge(&harness, "levada_read_bytes_total").await;
    assert!(read_bytes < 15 * VALUE_BYTES, "{read_bytes}");
}

#[tokio::test]
async fn a_client_that_sends_pings_and_reads_no_pongs_is_disconnected() {
    const PINGS_MAX: usize = 1 << 20;
    let harness = Harness::start(|options| options.server.ws_slow_reader_timeout = Duration::from_millis(200)).await;
    let mut client = Client::open(&harness).await;
    let mut sent = 0;
    while sent < PINGS_MAX && client.inner.send(Message::Ping(vec![b'x'; 125].into())).await.is_ok() {
        sent += 1;
    }
    assert!(sent < PINGS_MAX, "all {sent} pings were read, and their answers kept");
    Wait::within(PATIENCE).until("no socket is left", async || gauge(&harness, "levada_websockets").await == 0).await;
}

#[tokio::test]
async fn a_fast_sender_is_slowed_and_every_frame_gets_a_response() {
    let count: u64 = quick_or_full(10_000, 50_000);
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({ "durability": "page-cache" })).await;
    let mut client = Client::open(&harness).await;
    for n in 0..count {
        let frame = format!(r#"{{"type":"produce","id":{n},"topic":"t","records":[{{"value":{n}}}]}}"#);
        client.inner.feed(Message::text(frame)).await.expect("the server reads on");
    }
    client.inner.flush().await.expect("the server reads on");
    for n in 0..count {
        let answer = client.expect("produced").await;
        assert_eq!((&answer["id"], &answer["records"][0]["offset"]), (&json!(n), &json!(n)));
    }
}

#[tokio::test]
async fn a_large_record_is_one_message_of_several_frames() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({ "max.message.bytes": 8 << 20 })).await;
    let value = format!("\"{}\"", "x".repeat(5 << 20));
    store(&harness, "t", &[&value]).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    client.credit(1).await;
    let records = client.records(1).await;
    assert_eq!(records[0]["value"].as_str().map(str::len), Some(value.len() - 2));
    client.expect("caught_up").await;
}

#[tokio::test]
async fn a_close_is_confirmed_with_its_code() {
    let harness = Harness::start(|_| {}).await;
    let mut client = Client::open(&harness).await;
    let close = CloseFrame { code: 4321.into(), reason: "enough".into() };
    client.inner.send(Message::Close(Some(close))).await.expect("the server reads");
    assert_eq!(client.closed().await, Some((4321, "enough".to_owned())));
    Wait::within(PATIENCE).until("no socket is left", async || gauge(&harness, "levada_websockets").await == 0).await;
}

#[tokio::test]
async fn a_shutdown_notifies_clients_and_closes_their_sockets() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({})).await;
    client.expect("caught_up").await;
    // A client that ignores the shutdown does not delay it.
    let _deaf = open_bare(&harness).await;
    let shutting = tokio::spawn(harness.node.shutdown());
    assert!(client.expect("goaway").await["reason"].as_str().expect("text").contains("shutting down"));
    assert_eq!(client.closed().await.expect("a reason").0, 1001);
    drop(client);
    timeout(PATIENCE, shutting).await.expect("in time").expect("no panic").expect("clean");
}

#[tokio::test]
async fn an_open_socket_counts_as_a_connection() {
    let harness = Harness::start(|options| options.server.max_connections = 1).await;
    let client = Client::open(&harness).await;
    let mut waiting = TcpStream::connect(harness.node.address()).await.expect("the system takes it");
    tokio::io::AsyncWriteExt::write_all(&mut waiting, b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n")
        .await
        .expect("the system takes it");
    let mut answer = [0; 15];
    assert!(waiting.try_read(&mut answer).is_err(), "it is not accepted");
    drop(client);
    timeout(PATIENCE, waiting.read_exact(&mut answer)).await.expect("in time").expect("an answer");
    assert_eq!(&answer, b"HTTP/1.1 200 OK");
}
