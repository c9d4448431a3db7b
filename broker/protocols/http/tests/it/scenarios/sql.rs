//! The operations of SQL and look-ups, and their errors.

use http::Method;
use serde_json::json;

use crate::harness::Harness;
use crate::sql::{lines, path, produce, run as post};

/// Runs the scenario.
pub(crate) async fn run(harness: &Harness) {
    produce(harness, "asked", json!([{ "key": "k", "value": { "n": 1 } }])).await;
    harness.get("/v1/topics/asked/lookup?key=k").await.expect(200);
    harness.get("/v1/topics/asked/lookup?key=other").await.expect(404);

    let declare = "CREATE STREAM answers (n INT) WITH (KAFKA_TOPIC='asked')";
    post(harness, declare).await.expect(200);
    post(harness, declare).await.expect(409);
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
}

/// Sends a query with both methods.
async fn both(harness: &Harness, sql: &str, cursor: Option<&str>, status: u16) {
    let more = cursor.map(|cursor| format!("cursor={cursor}")).unwrap_or_default();
    harness.get(&format!("{}&{more}", path(sql))).await.expect(status);
    harness.body(Method::POST, &format!("/v1/sql?{more}"), "application/sql", sql.to_owned()).await.expect(status);
}
