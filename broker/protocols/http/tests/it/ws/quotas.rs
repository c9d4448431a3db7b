//! The quotas of a socket's principal.

use http::StatusCode;
use levada_access::Quota;
use levada_harness::Wait;
use serde_json::json;

use super::client::{Client, offsets};
use super::logins::{join, open};
use crate::raw::PATIENCE;
use crate::read::users::assert_exceeds;
use crate::secured::Secured;

#[tokio::test]
async fn a_produce_over_a_quota_gets_the_wait_after_which_it_passes() {
    let node = Secured::with_topics(|_| {}).await;
    let frame = json!({ "type": "produce", "id": 1, "topic": "t", "records": [{ "value": "x".repeat(3000) }] });
    let bytes_wait_ms = frame.to_string().len() as u64 - 999;
    for (quota, limit, wait_ms) in [(Quota::BytesIn, 1000, bytes_wait_ms), (Quota::Requests, 1, 1)] {
        let user = node.user(quota.as_str()).await;
        let mut client = open(&node, &user).await;
        node.set_quota(&user, quota, limit).await;
        client.send(frame.clone()).await;
        let first = client.expect("produced").await["records"][0]["offset"].as_u64().expect("an offset");
        for _ in 0..2 {
            client.send(frame.clone()).await;
            assert_exceeds(&client.expect("error").await["problem"], quota, wait_ms..=wait_ms);
        }
        client.answers().await;
        node.clock.advance(wait_ms.cast_signed());
        client.send(frame.clone()).await;
        assert_eq!(client.expect("produced").await["records"][0]["offset"], first + 1);
    }
}

#[tokio::test]
async fn a_subscription_and_a_member_pause_and_continue_without_a_gap() {
    let node = Secured::with_topics(|_| {}).await;
    let mut unlimited = open(&node, &node.user("unlimited").await).await;
    unlimited.subscribe(json!({})).await;
    unlimited.credit(100).await;
    let mut clients = Vec::new();
    for (name, quota) in [("topic", Quota::BytesOut), ("group", Quota::BytesOut), ("filter", Quota::ModuleMs)] {
        let user = node.user(name).await;
        node.set_quota(&user, quota, 900).await;
        let mut client = open(&node, &user).await;
        if name == "group" {
            join(&mut client, 10).await;
        } else {
            client.subscribe(if name == "filter" { json!({ "filter": "module:m" }) } else { json!({}) }).await;
            client.credit(10).await;
        }
        clients.push(client);
    }
    node.clock.advance(1000);
    node.store("t", 3000).await;
    for client in &mut clients {
        assert_eq!(offsets(&client.records(1).await), [0]);
        client.expect("caught_up").await;
    }
    node.store("t", 3000).await;
    unlimited.records(2).await;
    for client in &mut clients {
        client.is_quiet().await;
    }
    node.clock.advance(5000);
    for client in &mut clients {
        assert_eq!(offsets(&client.records(1).await), [1]);
    }
}

#[tokio::test]
async fn each_subscribe_is_a_request_and_the_list_of_readers_names_its_principal() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let mut client = open(&node, &user).await;
    node.set_quota(&user, Quota::Requests, 1).await;
    let query = |id: &str| json!({ "type": "subscribe", "id": id, "sql": "SELECT n FROM t EMIT CHANGES" });
    client.send(query("first")).await;
    client.expect("sql").await;
    let reader = &node.get("/v1/readers").await.json()["readers"][0];
    assert_eq!((&reader["principal"], &reader["query"]), (&json!("user"), &json!(true)));
    client.send(json!({ "type": "unsubscribe", "id": "first" })).await;
    client.until("unsubscribed").await;
    client.send(query("second")).await;
    assert_exceeds(&client.expect("error").await["problem"], Quota::Requests, 1..=1);

    client.send(json!({ "type": "subscribe", "id": "records", "topics": ["t"] })).await;
    client.answers().await;
    node.get("/v1/readers").await;
    client.answers().await;
    node.clock.advance(1);
    client.expect("subscribed").await;
}

#[tokio::test]
async fn a_socket_counts_as_a_connection_until_it_is_closed() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    node.set_quota(&user, Quota::Connections, 1).await;
    let mut first = open(&node, &user).await;
    first.answers().await;
    let bearer = format!("Bearer {}", user.token);
    let headers = [("authorization", bearer.as_str())];
    assert_eq!(Client::open_with(&node.harness, &headers).await.err(), Some(StatusCode::TOO_MANY_REQUESTS));
    drop(first);
    Wait::within(PATIENCE)
        .until("another socket can be opened", async || Client::open_with(&node.harness, &headers).await.is_ok())
        .await;
}
