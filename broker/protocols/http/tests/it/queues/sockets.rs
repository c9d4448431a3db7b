//! Workers on a WebSocket: credit, acknowledgements, and the locks of a subscription that ends.

use levada_access::Quota;
use levada_harness::patiently;
use levada_model::ResourceKind;
use serde_json::{Value, json};

use super::{describe, post, put, receive, store, with_records};
use crate::read::users::Loss;
use crate::secured::Secured;
use crate::ws::client::{Client, offsets};
use crate::ws::logins::open;

/// Subscribes with the id `s` to the queue `g`. No lock expires by itself during a test.
async fn subscribe(client: &mut Client) {
    client.send(json!({ "type": "subscribe", "id": "s", "queue": "g", "lock_ms": 3_600_000 })).await;
    assert_eq!(client.next().await, json!({ "type": "subscribed", "id": "s", "queue": "g", "waiting_for": "credit" }));
}

async fn accept(client: &mut Client, record: &Value) {
    client.send(json!({ "type": "acknowledge", "id": "s", "accept": [record["receipt"]] })).await;
}

#[tokio::test]
async fn a_subscription_locks_only_as_many_records_as_it_has_credit() {
    let harness = with_records(1000).await;
    let mut client = Client::open(&harness).await;
    subscribe(&mut client).await;
    client.is_quiet().await;
    assert_eq!(describe(&harness).await["locked"], 0);
    // They need several frames.
    client.credit(900).await;
    assert_eq!(offsets(&client.records(900).await), (0..900).collect::<Vec<_>>());
    client.is_quiet().await;
    assert_eq!(describe(&harness).await["locked"], 900);

    client.credit(101).await;
    client.records(100).await;
    store(&harness, "t", 2).await;
    assert_eq!(offsets(&client.records(1).await), [1000]);
    assert_eq!(offsets(&receive(&harness, "g", 9).await), [1001]);
}

#[tokio::test]
async fn a_credit_of_one_byte_gives_one_record() {
    let harness = with_records(3).await;
    let mut client = Client::open(&harness).await;
    subscribe(&mut client).await;
    client.send(json!({ "type": "credit", "id": "s", "bytes": 1 })).await;
    assert_eq!(offsets(&client.records(1).await), [0]);
    client.is_quiet().await;
}

#[tokio::test]
async fn acknowledgements_get_their_responses_in_order_with_the_refused_receipts() {
    let harness = with_records(2).await;
    let mut client = Client::open(&harness).await;
    subscribe(&mut client).await;
    client.credit(2).await;
    let got = client.records(2).await;
    post(&harness, "g/acknowledge", json!({ "release": [got[1]["receipt"]], "delay_ms": 0 })).await.expect(200);
    receive(&harness, "g", 1).await;
    accept(&mut client, &got[0]).await;
    accept(&mut client, &got[1]).await;
    assert_eq!(client.next().await, json!({ "type": "acknowledged", "id": "s", "refused": [] }));
    assert_eq!(client.expect("acknowledged").await["refused"][0]["receipt"], got[1]["receipt"]);
    assert_eq!(describe(&harness).await["lag"], 1);
}

#[tokio::test]
async fn the_end_of_a_subscription_expires_its_locks_after_its_last_acknowledgement() {
    let harness = with_records(4).await;
    receive(&harness, "g", 1).await;
    let mut client = Client::open(&harness).await;
    subscribe(&mut client).await;
    client.credit(3).await;
    let got = client.records(3).await;
    accept(&mut client, &got[0]).await;
    client.send(json!({ "type": "unsubscribe", "id": "s" })).await;
    client.expect("acknowledged").await;
    client.expect("unsubscribed").await;
    assert_eq!(describe(&harness).await["locked"], 1, "the other worker keeps its lock");

    subscribe(&mut client).await;
    client.credit(9).await;
    let again = client.records(2).await;
    assert_eq!((offsets(&again), &again[0]["delivery_count"]), (vec![2, 3], &json!(2)));
    accept(&mut client, &again[0]).await;
    client.inner.close(None).await.expect("the server reads");
    assert_eq!(offsets(&receive(&harness, "g", 9).await), [3]);
}

#[tokio::test]
async fn invalid_frames_get_errors_and_only_a_deleted_queue_ends_the_subscription() {
    let harness = with_records(1).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "id": "topic" })).await;
    client.expect("caught_up").await;
    subscribe(&mut client).await;
    client.credit(2).await;
    let receipt = client.records(1).await[0]["receipt"].take();
    for (frame, code) in [
        (json!({ "type": "subscribe", "id": 1, "queue": "none" }), "queue-not-found"),
        (json!({ "type": "subscribe", "id": 2, "queue": "" }), "invalid-group-name"),
        (json!({ "type": "subscribe", "id": 3, "queue": "g", "lock_ms": 99 }), "invalid-field"),
        (json!({ "type": "acknowledge", "id": 4, "accept": [receipt] }), "unknown-subscription"),
        (json!({ "type": "acknowledge", "id": "topic", "accept": [receipt] }), "invalid-field"),
        (json!({ "type": "acknowledge", "id": "s", "accept": [receipt, "0"] }), "invalid-field"),
        (json!({ "type": "acknowledge", "id": "s", "accept": [receipt, receipt] }), "invalid-field"),
    ] {
        client.send(frame.clone()).await;
        assert_eq!(client.refusal().await, (frame["id"].clone(), code.to_owned()), "{frame}");
    }
    assert_eq!(describe(&harness).await["locked"], 1);
    harness.delete("/v1/queues/g").await.expect(204);
    assert_eq!(client.refusal().await, (json!("s"), "queue-not-found".to_owned()));
}

#[tokio::test]
async fn a_subscription_without_credit_ends_with_its_login_or_a_permission_and_loses_its_locks() {
    let node = Secured::with_topics(|_| {}).await;
    put(&node, "g", "t", json!({})).await.expect(201);
    node.store("t", 1).await;
    for loss in [Loss::Revocation, Loss::Grant(ResourceKind::Topic, "t"), Loss::Grant(ResourceKind::Group, "g")] {
        let user = node.user("user").await;
        let mut client = open(&node, &user).await;
        subscribe(&mut client).await;
        client.credit(1).await;
        client.records(1).await;
        node.lose(&user, loss).await;
        loss.assert_in(&client.expect("error").await["problem"]);
        patiently("the lock has expired", async || describe(&node).await["locked"] == 0).await;
        if matches!(loss, Loss::Grant(..)) {
            client.send(json!({ "type": "subscribe", "id": "s", "queue": "g" })).await;
            assert_eq!(client.refusal().await.1, "denied");
        }
    }
}

#[tokio::test]
async fn a_subscription_locks_nothing_while_its_quota_is_used_up() {
    let node = Secured::with_topics(|_| {}).await;
    put(&node, "g", "t", json!({})).await.expect(201);
    node.store("t", 1).await;
    let user = node.user("user").await;
    let mut client = open(&node, &user).await;
    subscribe(&mut client).await;
    node.use_up(&user, Quota::BytesOut).await;
    client.credit(1).await;
    client.is_quiet().await;
    assert_eq!(describe(&node).await["locked"], 0);
    node.clock.advance(5000);
    client.records(1).await;
}
