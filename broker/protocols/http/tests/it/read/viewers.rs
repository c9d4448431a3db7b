//! Several event streams and subscriptions of one topic, which share its feed.

use http::Method;
use levada_access::Quota;
use serde_json::{Value, json};

use super::users::{Lines, Loss, User};
use crate::harness::Harness;
use crate::produce::produce;
use crate::secured::Secured;
use crate::transactions::{end, store_in, transaction};
use crate::ws::client::Client;

const PATH: &str = "/v1/topics/t/records";

async fn events(node: &Secured, user: &User, query: &str) -> Lines {
    node.events(node.request_as(&user.token, Method::GET, &format!("{PATH}{query}"))).await
}

/// The records in the order of their values, without the names of their topics.
fn sorted(mut records: Vec<Value>) -> Vec<Value> {
    records.iter_mut().for_each(|record| drop(record.as_object_mut().expect("an object").remove("topic")));
    records.sort_by_key(|record| record["value"].as_u64());
    records
}

#[tokio::test]
async fn event_streams_get_the_same_records_and_each_id_resumes_after_its_record() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("ann").await;
    let mut streams = [events(&node, &user, "").await, events(&node, &user, "").await];
    let mut text = events(&node, &user, "?format=text").await;
    let mut ids = Vec::new();
    for n in (0..40).step_by(2) {
        if n == 10 {
            node.json(Method::PATCH, "/v1/topics/t", &json!({ "partitions": 3 })).await.expect(200);
        }
        let partition = if n < 10 { 0 } else { n % 3 };
        let records = [n, n + 1].map(|value| json!({ "partition": partition, "value": value }));
        produce(&node, "t", json!({ "records": records }).to_string()).await.expect(200);
        for value in [n, n + 1] {
            let (record, id) = streams[0].expect("message").await;
            assert_eq!(record["value"], value);
            assert_eq!(streams[1].expect("message").await.0, record);
            assert_eq!(text.expect("message").await.0["value_text"], value.to_string());
            ids.push(id);
        }
    }
    for (value, id) in ids.iter().enumerate() {
        let rest = node.get(&format!("{PATH}?from={id}")).await.expect(200).json();
        let rest = sorted(rest["records"].as_array().expect("a list").clone());
        let values: Vec<_> = rest.iter().map(|record| record["value"].as_u64().expect("a number") as usize).collect();
        assert_eq!(values, (value + 1..40).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn subscriptions_that_join_and_stall_get_each_committed_record_once() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut clients = Vec::new();
    let mut count = 0;
    for step in 0..12_u64 {
        if step % 3 == 0 {
            let mut client = Client::open(&harness).await;
            client.subscribe(json!({ "from": "earliest" })).await;
            clients.push((client, Vec::new()));
        }
        let open = transaction(&harness, "x").await;
        store_in(&harness, &open, "t", &[json!(3 * step), json!(3 * step + 1), json!(3 * step + 2)]).await;
        let is_aborted = step % 4 == 1;
        end(&harness, &open, if is_aborted { "abort" } else { "commit" }).await.expect(200);
        count += if is_aborted { 0 } else { 3 };
        // All but the first client stay behind, also in the middle of a batch.
        for (behind, (client, records)) in clients.iter_mut().enumerate() {
            let wanted = (count - records.len()).saturating_sub(2 * behind);
            if wanted > 0 {
                client.credit(wanted as u64).await;
                records.extend(client.records(wanted).await);
            }
        }
    }
    let stored = harness.get(PATH).await.expect(200).json();
    let stored = sorted(stored["records"].as_array().expect("a list").clone());
    assert_eq!(stored.len(), count);
    for (mut client, mut records) in clients {
        client.credit(100).await;
        records.extend(client.records(count - records.len()).await);
        assert!(records.is_sorted_by_key(|record| record["offset"].as_u64()));
        assert_eq!(sorted(records), stored);
    }
}

#[tokio::test]
async fn a_viewer_that_loses_its_access_or_its_quota_does_not_stop_the_others() {
    let node = Secured::with_topics(|_| {}).await;
    let ann = node.user("ann").await;
    let bob = node.user("bob").await;
    let eve = node.user("eve").await;
    let mut stays = events(&node, &ann, "").await;
    let mut slowed = events(&node, &bob, "").await;
    let mut revoked = events(&node, &eve, "").await;
    for _ in 0..2 {
        node.store("t", 1).await;
        for stream in [&mut stays, &mut slowed, &mut revoked] {
            stream.expect("message").await;
        }
    }
    node.use_up(&bob, Quota::BytesOut).await;
    node.lose(&eve, Loss::Revocation).await;
    for offset in 2..5 {
        node.store("t", 1).await;
        assert_eq!(stays.expect("message").await.0["offset"], offset);
    }
    revoked.expect_end(Loss::Revocation).await;
    node.set_quota(&bob, Quota::BytesOut, 0).await;
    for offset in 2..5 {
        assert_eq!(slowed.expect("message").await.0["offset"], offset);
    }
}
