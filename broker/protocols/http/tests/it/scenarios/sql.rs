//! The operations of SQL, look-ups and the dry run of a schema, and their errors.

use http::Method;
use serde_json::json;

use crate::harness::Harness;
use crate::sql::{lines, path, produce, run as post};

pub(crate) async fn run(harness: &Harness) {
    produce(harness, "asked", json!([{ "key": "k", "value": { "n": 1 } }])).await;
    harness.get("/v1/topics/asked/lookup?key=k").await.expect(200);
    harness.get("/v1/topics/asked/lookup?key=other").await.expect(404);

    let declare = "CREATE STREAM answers (n INT) WITH (KAFKA_TOPIC='asked')";
    post(harness, declare).await.expect(200);
    post(harness, declare).await.expect(409);
    let insert = harness.request(Method::POST, "/v1/sql").json(&json!({ "sql": "INSERT INTO answers VALUES (2)" }));
    harness.send(insert.header("expected-offset", 0)).await.expect(412);
    let push = "SELECT n FROM answers EMIT CHANGES LIMIT 1";
    let sent = lines(harness.get(&format!("{}&from=earliest", path(push))).await);
    let cursor = sent.iter().find_map(|line| line["cursor"].as_str()).expect("it can be continued");
    let again = harness.request(Method::GET, &path(push)).header("accept", "text/event-stream");
    harness.send(again.header("last-event-id", "end")).await.expect(204);

    both(harness, "SELECT none FROM answers", None, 422).await;
    harness.delete("/v1/topics/asked").await.expect(204);
    both(harness, push, None, 404).await;
    harness.topic("asked").await;
    both(harness, push, Some(cursor), 400).await;
    post(harness, "DROP STREAM answers DELETE TOPIC").await.expect(200);
    dry_run_of_a_schema(harness).await;
    files(harness).await;
}

async fn files(harness: &Harness) {
    for (sql, status) in [
        ("CREATE STREAM planned (n INT)", 200),
        ("CREATE", 400),
        ("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'none'", 404),
        ("CREATE STREAM twice; CREATE STREAM twice", 409),
        ("SHOW TOPICS", 422),
    ] {
        let request = json!({ "files": [{ "name": "a.sql", "sql": sql }], "dry_run": true });
        harness.json(Method::POST, "/v1/sql/apply", &request).await.expect(status);
    }
}

async fn dry_run_of_a_schema(harness: &Harness) {
    const DRY_RUN: &str = "/v1/subjects/tried-value/dry-run";
    let schema = json!({ "type": "record", "name": "R", "fields": [{ "name": "n", "type": "string" }] }).to_string();
    harness.json(Method::POST, DRY_RUN, &json!({ "schema": schema })).await.expect(404);
    let config = json!({ "iceberg.enable": true, "iceberg.columns": "subject" });
    harness.json(Method::POST, "/v1/topics", &json!({ "name": "tried", "config": config })).await.expect(201);
    post(harness, "CREATE STREAM tried (n INT, m INT) WITH (VALUE_FORMAT='AVRO'); INSERT INTO tried VALUES (1, 2)")
        .await
        .expect(200);
    post(harness, "CREATE STREAM asked_too").await.expect(200);
    post(
        harness,
        "CREATE STREAM other WITH (KAFKA_TOPIC='tried', VALUE_FORMAT='AVRO') AS SELECT 'a' AS n FROM asked_too",
    )
    .await
    .expect(409);

    let report = harness.json(Method::POST, DRY_RUN, &json!({ "schema": schema })).await.expect(200).json();
    assert_eq!(
        [&report["compatible"], &report["read"], &report["failed"][0]["offset"]],
        [&json!(false), &json!(1), &json!(0)]
    );
    let breaks =
        report["breaks"].as_array().expect("a list").iter().map(|broken| json!([broken["kind"], broken["column"]]));
    let expected = json!([["declaration", "n"], ["declaration", "m"], ["table", "n"], ["table", "m"]]);
    assert_eq!(json!(breaks.collect::<Vec<_>>()), expected);
    for wrong in [json!({ "schema": "{" }), json!({ "schema": schema, "from": "soon" })] {
        harness.json(Method::POST, DRY_RUN, &wrong).await.expect(422);
    }
    post(harness, "DROP STREAM tried DELETE TOPIC; DROP STREAM asked_too DELETE TOPIC").await.expect(200);
}

/// Sends a query with both methods.
async fn both(harness: &Harness, sql: &str, cursor: Option<&str>, status: u16) {
    let more = cursor.map(|cursor| format!("cursor={cursor}")).unwrap_or_default();
    harness.get(&format!("{}&{more}", path(sql))).await.expect(status);
    harness.body(Method::POST, &format!("/v1/sql?{more}"), "application/sql", sql.to_owned()).await.expect(status);
}
