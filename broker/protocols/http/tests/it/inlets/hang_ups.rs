//! Senders that do not wait for the response.

use std::sync::atomic::Ordering;

use levada_harness::until;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::*;
use crate::modules::put_transform;
use crate::produce::count;

/// A node whose inlet `a` has a decoder that can be held.
async fn start() -> Harness {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "m", json!({ "gated": true })).await;
    put(&harness, "a", json!({ "secret": "s", "decoder": { "module": "m" } })).await.expect(201);
    harness
}

/// Holds the decoder, and hangs up while it has the request.
async fn hang_up(harness: &Harness, header: &str) {
    let host = &harness.modules;
    host.hold(true);
    let before = host.0.waiting.load(Ordering::SeqCst);
    let mut socket = TcpStream::connect(harness.authority()).await.expect("a connection");
    let request = format!("POST /in/a/s HTTP/1.1\r\nhost: localhost\r\n{header}\r\ncontent-length: 2\r\n\r\n{{}}");
    socket.write_all(request.as_bytes()).await.expect("it is sent");
    until("the decoder has the request", async || host.0.waiting.load(Ordering::SeqCst) > before).await;
    drop(socket);
    until("only the scrape runs", async || harness.metric("levada_http_requests_in_flight").await == 1).await;
}

#[tokio::test]
async fn only_a_delivery_with_an_id_continues_without_its_sender_and_both_are_listed() {
    for (header, status, words) in [("idempotency-key: 1", 200, "has hung up"), ("x-plain: 1", 408, "has no id")] {
        let harness = start().await;
        hang_up(&harness, header).await;
        harness.modules.hold(false);
        let mut listed = Value::Null;
        until("the delivery is listed", async || {
            listed = harness.get("/v1/inlets/a/deliveries").await.json()["deliveries"][0].clone();
            !listed.is_null()
        })
        .await;
        assert!(listed["status"] == status && listed["reason"].to_string().contains(words), "{listed}");
        if status == 200 {
            assert_eq!(count(&harness, "t").await, 1);
        }
    }
}

#[tokio::test]
async fn a_shutdown_waits_for_a_delivery_whose_sender_has_hung_up() {
    let harness = start().await;
    hang_up(&harness, "idempotency-key: 1").await;
    let host = harness.modules.clone();
    let probe = harness.request(Method::GET, "/readyz");
    let (harness, ()) = tokio::join!(harness.restart(|_| {}), async {
        until("the node shuts down, and still listens", async || {
            let response = probe.try_clone().expect("it has no body").send().await;
            response.is_ok_and(|response| response.status() == 503)
        })
        .await;
        host.hold(false);
    });
    assert_eq!(count(&harness, "t").await, 1);
}
