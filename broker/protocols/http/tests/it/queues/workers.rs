//! Workers over HTTP: what they receive, what their acknowledgements do, and what the list and the metrics show.

use http::Method;
use levada_access::Quota;
use levada_harness::patiently;
use levada_model::ResourceKind;
use serde_json::{Value, json};

use super::{describe, post, put, receive, records, store, with_records};
use crate::harness::Harness;
use crate::log::Log;
use crate::raw::Raw;
use crate::read::users::{Loss, assert_exceeds};
use crate::secured::Secured;
use crate::ws::client::offsets;

/// Sends a receive that waits, and returns when its handler runs.
async fn wait_for_records(harness: &Harness, token: Option<&str>) -> Raw {
    let mut log = Log::record();
    let mut poll = Raw::connect(harness.node.address()).await;
    let login = token.map_or(String::new(), |token| format!("authorization: Bearer {token}\r\n"));
    let body = r#"{"wait_ms":60000}"#;
    let headers = format!("host: localhost\r\n{login}content-type: application/json\r\ncontent-length: {}", body.len());
    poll.send(format!("POST /v1/queues/g/receive HTTP/1.1\r\n{headers}\r\n\r\n{body}")).await;
    log.wait_for(&["request received"]).await;
    poll
}

#[tokio::test]
async fn each_list_of_an_acknowledgement_has_its_effect_and_the_metrics_show_it() {
    let harness = with_records(5).await;
    let got = receive(&harness, "g", 4).await;
    assert_eq!(offsets(&got), [0, 1, 2, 3]);
    assert_eq!((&got[1]["topic"], &got[1]["value"], &got[1]["delivery_count"]), (&json!("t"), &json!(1), &json!(1)));
    let body = json!({
        "accept": [got[0]["receipt"]],
        "release": [got[1]["receipt"]], "delay_ms": 600_000,
        "extend": [got[2]["receipt"]], "lock_ms": 600_000,
        "reject": [got[3]["receipt"]], "reason": "no such customer",
    });
    assert_eq!(post(&harness, "g/acknowledge", body).await.expect(200).json(), json!({ "refused": [] }));
    patiently("the dead letter is stored", async || describe(&harness).await["dead_letters"] == 1).await;
    let letters = records(&harness.get("/v1/topics/t.dead-letter/records?from=earliest").await.expect(200));
    assert!(letters[0]["value"] == 3 && letters[0]["headers"].to_string().contains("no such customer"), "{letters:?}");
    for (name, value) in [
        ("lag", 3),
        ("locked", 1),
        ("delayed", 1),
        ("dead_letters_total", 1),
        ("discarded_total", 0),
        ("lost_total", 0),
    ] {
        assert_eq!(harness.metric(&format!(r#"levada_queue_{name}{{queue="g"}}"#)).await, value, "{name}");
    }
}

#[tokio::test]
async fn a_receipt_of_an_earlier_delivery_is_refused_by_each_call() {
    let harness = with_records(2).await;
    let first = receive(&harness, "g", 2).await;
    let old = &first[0]["receipt"];
    let good = &first[1]["receipt"];
    post(&harness, "g/acknowledge", json!({ "release": [old], "delay_ms": 0 })).await.expect(200);
    let again = receive(&harness, "g", 2).await;
    assert_eq!((offsets(&again), &again[0]["delivery_count"]), (vec![0], &json!(2)));

    let lost = post(&harness, "g/acknowledge", json!({ "extend": [old] })).await.expect(409).json();
    assert_eq!((&lost["code"], &lost["errors"][0]["pointer"]), (&json!("lock-lost"), &json!("/extend/0")));
    for call in ["g/acknowledge", "g/receive"] {
        let refused = post(&harness, call, json!({ "accept": [good, old] })).await.expect(200).json()["refused"].take();
        assert_eq!((refused.as_array().map(Vec::len), &refused[0]["receipt"]), (Some(1), old), "{call}");
    }
    assert_eq!(describe(&harness).await["lag"], 1);
}

#[tokio::test]
async fn a_receive_needs_no_body_and_returns_one_record() {
    let harness = with_records(4).await;
    let path = "/v1/queues/g/receive";
    for (offset, answer) in [
        (0, harness.send(harness.request(Method::POST, path)).await),
        (1, harness.body(Method::POST, path, "application/x-www-form-urlencoded", "").await),
        (2, harness.body(Method::POST, path, "application/json", "\n").await),
    ] {
        assert_eq!(offsets(&records(&answer.expect(200))), [offset]);
    }
    harness.body(Method::POST, path, "text/plain", "{}").await.expect(415);
}

#[tokio::test]
async fn records_have_the_forms_of_reads_also_in_a_response_of_several_pieces() {
    let harness = with_records(1000).await;
    let schema = json!({ "schema": r#""string""# });
    harness.json(Method::POST, "/subjects/t-value/versions", &schema).await.expect(200);
    harness
        .body(Method::POST, "/v1/topics/t/values?value_schema=1", "application/json", r#"["tea"]"#)
        .await
        .expect(200);
    let mut got = records(&post(&harness, "g/receive", json!({ "format": "base64" })).await.expect(200));
    assert_eq!(got[0]["value_base64"], "MA==");
    while got.len() < 1001 {
        got.extend(receive(&harness, "g", 10_000).await);
    }
    assert_eq!((&got[1000]["value"], &got[1000]["value_schema_id"]), (&json!("tea"), &json!(1)));
    let receipts: Value = got.iter().map(|record| record["receipt"].clone()).collect();
    post(&harness, "g/acknowledge", json!({ "accept": receipts })).await.expect(200);
    assert_eq!(describe(&harness).await["lag"], 0);
}

#[tokio::test]
async fn a_client_that_disconnects_while_it_waits_locks_nothing() {
    let harness = with_records(1).await;
    receive(&harness, "g", 1).await;
    drop(wait_for_records(&harness, None).await);
    // The request for the metrics counts itself.
    patiently("the receive has ended", async || harness.metric("levada_http_requests_in_flight").await == 1).await;
    let mut waiting = wait_for_records(&harness, None).await;
    store(&harness, "t", 1).await;
    let got = records(&waiting.answer().await.expect("a response"));
    assert_eq!((offsets(&got), &got[0]["delivery_count"]), (vec![1], &json!(1)));
}

#[tokio::test]
async fn a_transaction_accepts_with_its_outputs_or_does_nothing() {
    let harness = with_records(2).await;
    harness.topic("out").await;
    let got = receive(&harness, "g", 2).await;
    let mut answers = Vec::new();
    for receipts in [json!([got[0]["receipt"]]), json!([got[1]["receipt"], got[0]["receipt"]])] {
        let body =
            json!({ "records": [{ "topic": "out", "value": 1 }], "accept": { "queue": "g", "receipts": receipts } });
        answers.push(harness.json(Method::POST, "/v1/transactions/execute", &body).await);
    }
    assert_eq!((answers[0].status.as_u16(), answers[1].code().as_str()), (200, "lock-lost"));
    assert_eq!(answers[1].json()["errors"][0]["pointer"], "/accept/receipts/1");
    assert_eq!(records(&harness.get("/v1/topics/out/records?from=earliest").await).len(), 1);
    assert_eq!(describe(&harness).await["lag"], 1);
}

#[tokio::test]
async fn queues_are_listed_in_pages_and_not_among_groups() {
    let harness = with_records(1).await;
    for queue in ["a", "z"] {
        put(&harness, queue, "t", json!({})).await.expect(201);
    }
    let first = harness.get("/v1/queues?limit=2").await.expect(200).json();
    assert_eq!((&first["queues"][1]["name"], &first["queues"][1]["lag"]), (&json!("g"), &json!(1)), "{first}");
    let cursor = first["next_cursor"].as_str().expect("a cursor");
    let last = harness.get(&format!("/v1/queues?limit=1&cursor={cursor}")).await.expect(200).json();
    assert_eq!((&last["queues"][0]["name"], &last["next_cursor"]), (&json!("z"), &Value::Null));
    assert_eq!(harness.get("/v1/groups").await.json()["groups"], json!([]));
}

#[tokio::test]
async fn a_waiting_receive_ends_with_its_login_or_a_permission() {
    let node = Secured::with_topics(|_| {}).await;
    put(&node, "g", "t", json!({})).await.expect(201);
    for loss in [Loss::Revocation, Loss::Grant(ResourceKind::Topic, "t"), Loss::Grant(ResourceKind::Group, "g")] {
        let user = node.user("user").await;
        let mut waiting = wait_for_records(&node, Some(&user.token)).await;
        node.lose(&user, loss).await;
        loss.assert_in(&waiting.answer().await.expect("a response").json());
    }
}

#[tokio::test]
async fn received_bytes_count_against_the_quota_which_stops_no_acknowledgement() {
    let node = Secured::with_topics(|_| {}).await;
    put(&node, "g", "t", json!({})).await.expect(201);
    let user = node.user("user").await;
    node.set_quota(&user, Quota::BytesOut, 1000).await;
    node.store("t", 3000).await;
    node.store("t", 3000).await;
    let got = records(&node.json_as(&user.token, Method::POST, "/v1/queues/g/receive", &json!({})).await.expect(200));
    let refused = node.json_as(&user.token, Method::POST, "/v1/queues/g/receive", &json!({})).await;
    assert_exceeds(&refused.json(), Quota::BytesOut, 2000..=3000);
    let accept = json!({ "accept": [got[0]["receipt"]] });
    node.json_as(&user.token, Method::POST, "/v1/queues/g/acknowledge", &accept).await.expect(200);
    assert_eq!(describe(&node).await["locked"], 0);
}
