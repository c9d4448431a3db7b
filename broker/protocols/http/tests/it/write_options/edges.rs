//! Write options in requests with several objects, statements or rows, with permissions, and where nothing is produced.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::{Answer, Harness, read_json};
use crate::inlets;
use crate::produce::{assert_says, chunked, column, count, topic};
use crate::secured::Secured;
use crate::sql::{lines, run};
use crate::transactions::{end, transaction};
use crate::ws::client::Client;

async fn run_with(harness: &Harness, (name, value): (&str, &str), sql: &str) -> Answer {
    harness.send(harness.request(Method::POST, "/v1/sql").header(name, value).json(&json!({ "sql": sql }))).await
}

/// The ids in the table `t`.
async fn ids(harness: &Harness) -> Value {
    let lines = lines(run(harness, "SELECT id FROM t ORDER BY id").await);
    lines.iter().filter(|line| line["type"] == "row").map(|line| line["row"]["id"].clone()).collect()
}

/// The lines of the response to a stream of REST Proxy with a key.
async fn send_stream(harness: &Harness, body: impl Into<reqwest::Body>) -> Vec<Value> {
    let request = harness.request(Method::POST, "/v3/clusters/any/topics/t/records").header("idempotency-key", "k");
    let response = harness.stream(request.header("content-type", "application/json").body(body)).await;
    let text = response.text().await.expect("a body");
    text.lines().map(|line| read_json(line.as_bytes()).expect("JSON")).collect()
}

#[tokio::test]
async fn a_retried_stream_of_rest_proxy_stores_only_the_objects_that_are_missing() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 3, json!({})).await;
    // Equal objects are different records.
    let object = r#"{"value":{"type":"JSON","data":1}}"#;
    let cut = send_stream(&harness, chunked(format!("{object}{object}{{\"value\":"))).await;
    assert_eq!(count(&harness, "t").await, 2, "{cut:?}");
    let whole = send_stream(&harness, [object; 300].join("\n")).await;
    assert!(whole.iter().all(|line| line["error_code"] == 200), "{whole:?}");
    assert_eq!(whole[..2], cut[..2]);
    assert_eq!(send_stream(&harness, chunked(object.repeat(300))).await, whole);
    assert_eq!(count(&harness, "t").await, 300);
}

#[tokio::test]
async fn rest_proxy_reports_a_failed_condition_in_its_status_and_ignores_other_parameters() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 2, json!({})).await;
    for (path, status, replayed) in [
        ("/topics/t/partitions/0?a=%&a=1", 200, ""),
        ("/topics/t/partitions/0", 200, "true"),
        ("/topics/t/partitions/1", 422, ""),
    ] {
        let request = harness.request(Method::POST, path).header("content-type", "application/vnd.kafka.json.v2+json");
        let request = request.header("idempotency-key", "k").body(r#"{"records":[{"value":1}]}"#);
        assert_eq!(harness.send(request).await.expect(status).header("idempotent-replayed"), replayed);
    }
    assert_eq!(count(&harness, "t").await, 1);
}

#[tokio::test]
async fn each_insert_of_a_retried_request_is_stored_once() {
    let harness = Harness::start(|_| {}).await;
    let sql = "CREATE STREAM IF NOT EXISTS s (id STRING KEY, at TIMESTAMP) WITH (PARTITIONS=3);
        INSERT INTO s VALUES ('a', NOW()), ('b', NOW()), ('c', NOW()); INSERT INTO s VALUES ('a', NOW())";
    for _ in 0..2 {
        run_with(&harness, ("idempotency-key", "k"), sql).await.expect(200);
        assert_eq!(count(&harness, "s").await, 4);
    }
}

#[tokio::test]
async fn a_retried_delete_keeps_the_rows_that_were_written_since() {
    let harness = Harness::start(|_| {}).await;
    run(&harness, "CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (PARTITIONS=3)").await.expect(200);
    let insert = "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (4, 0), (5, 1)";
    run(&harness, insert).await.expect(200);
    for (condition, left) in
        [("id = 1", json!([2, 3, 4, 5])), ("id IN (1, 2, 3)", json!([4, 5])), ("n = 0", json!([5]))]
    {
        let delete = format!("DELETE FROM t WHERE {condition}");
        run_with(&harness, ("idempotency-key", condition), &delete).await.expect(200);
        assert_eq!(ids(&harness).await, left, "{condition}");
        run(&harness, insert).await.expect(200);
        run_with(&harness, ("idempotency-key", condition), &delete).await.expect(200);
        assert_eq!(ids(&harness).await, json!([1, 2, 3, 4, 5]), "{condition}");
    }
    let transaction = transaction(&harness, "x").await;
    let replace = "DELETE FROM t WHERE id IN (1, 2, 3); INSERT INTO t VALUES (6, 0)";
    run_with(&harness, ("transaction", &transaction), replace).await.expect(200);
    end(&harness, &transaction, "commit").await.expect(200);
    assert_eq!(ids(&harness).await, json!([4, 5, 6]));
}

#[tokio::test]
async fn statements_that_cannot_honour_an_option_change_nothing() {
    let harness = Harness::start(|_| {}).await;
    run(&harness, "CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (PARTITIONS=2)").await.expect(200);
    let transaction = transaction(&harness, "x").await;
    let insert = "INSERT INTO t VALUES (1, 0)";
    for (header, sql, words) in [
        (("Transaction", &*transaction), format!("{insert}; DROP TABLE t"), "works only with INSERT"),
        (("Expected-Offset", "0"), format!("{insert}; {insert}"), "the only change"),
        (("Expected-Offset", "0"), insert.to_owned(), "one partition"),
        (("Idempotency-Key", "k"), format!("DELETE FROM t WHERE n = 0; {insert}"), "the last change"),
    ] {
        let refusal = run_with(&harness, header, &sql).await.expect(422);
        assert_says(&refusal, header.0);
        assert_says(&refusal, words);
    }
    end(&harness, &transaction, "commit").await.expect(200);
    assert_eq!(ids(&harness).await, json!([]));
}

#[tokio::test]
async fn an_insert_needs_the_permission_for_its_transaction() {
    let broker = Secured::start(|_| {}).await;
    run(&broker, "CREATE STREAM shop (n INT) WITH (PARTITIONS=1)").await.expect(200);
    let token = broker.token("app").await;
    broker.grant("app", "produce", "shop").await;
    let insert = broker.request_as(&token.secret, Method::POST, "/v1/sql");
    let insert = insert.json(&json!({ "sql": "INSERT INTO shop VALUES (1)" }));
    let of_operator = transaction(&broker, "other").await;
    broker.send(insert.try_clone().expect("a plain body").header("transaction", of_operator)).await.expect(403);
    broker.send(insert).await.expect(200);
    assert_eq!(count(&broker, "shop").await, 1);
}

#[tokio::test]
async fn an_inlet_prefers_its_own_id_and_takes_a_header_of_its_definition_as_data() {
    let harness = Harness::start(|_| {}).await;
    let inlet = json!({ "id": "header:transaction", "options": { "keep_headers": "x-shop, Producer-Id" } });
    inlets::put(&harness, "shop", inlet).await.expect(201);
    let deliveries: [&[(&str, &str)]; 4] = [
        &[("idempotency-key", "a"), ("producer-id", "7")],
        &[("transaction", "a"), ("idempotency-key", "a")],
        &[("transaction", "a"), ("idempotency-key", "b")],
        &[("transaction", "b"), ("idempotency-key", "a")],
    ];
    for (value, headers) in deliveries.into_iter().enumerate() {
        let request = harness.request(Method::POST, "/in/shop").json(&value);
        harness
            .send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value)))
            .await
            .expect(200);
    }
    assert_eq!(column(&harness, "t", "value").await, json!([0, 1, 3]));
}

#[tokio::test]
async fn a_request_that_takes_effect_by_itself_rejects_a_transaction() {
    let harness = Harness::start(|_| {}).await;
    for (path, body) in [
        ("/v1/topics/t.dead-letter/redrive", json!({})),
        ("/v1/queues/q/acknowledge", json!({ "accept": ["receipt"] })),
        ("/v1/queues/q/receive", json!({ "accept": ["receipt"] })),
        ("/v1/groups/g/members/m/commit", json!({ "cursor": "" })),
        ("/v1/groups/g/members/m/reject", json!({ "records": [], "reason": "r" })),
    ] {
        for (name, value) in [("transaction", "3-7-2"), ("expected-offset", "0")] {
            let request = harness.request(Method::POST, path).header(name, value).json(&body);
            assert_says(&harness.send(request).await.expect(400), &format!("header {name}"));
        }
    }
}

#[tokio::test]
async fn a_socket_rejects_options_in_its_handshake_and_options_that_exclude_each_other() {
    let harness = Harness::start(|_| {}).await;
    for header in [("idempotency-key", "k"), ("transaction", "3-7-2"), ("expected-offset", "0")] {
        assert_eq!(Client::open_with(&harness, &[header]).await.err(), Some(StatusCode::BAD_REQUEST), "{header:?}");
    }
    let mut socket = Client::open(&harness).await;
    for (mut frame, pointer) in [
        (json!({ "idempotency_key": "" }), "/idempotency_key"),
        (json!({ "idempotency_key": "k", "transaction": "3-7-2" }), "/idempotency_key"),
        (json!({ "acks": "leader", "transaction": "3-7-2" }), "/acks"),
    ] {
        frame["type"] = json!("produce");
        frame["id"] = json!(1);
        frame["topic"] = json!("t");
        frame["records"] = json!([{ "value": 1 }]);
        socket.send(frame).await;
        assert_eq!(socket.expect("error").await["problem"]["errors"][0]["pointer"], pointer);
    }
}
