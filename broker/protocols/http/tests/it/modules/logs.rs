//! Logs and counters of modules.

use http::Method;
use serde_json::json;

use super::{module, put, put_transform, store};
use crate::harness::Harness;
use crate::secured::Secured;

#[tokio::test]
async fn logs_and_statistics_of_a_module_belong_to_versions() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "m", json!({})).await;
    store(&harness, "t", &["a", "b"]).await;
    let read = "/v1/topics/t/partitions/0/records?filter=module:m";
    harness.get(read).await.expect(200);
    harness.get(read).await.expect(200);
    let log = harness.get("/v1/modules/m/logs").await.expect(200).json();
    assert_eq!((&log["version"], &log["next"], &log["dropped"]), (&json!(1), &json!(2), &json!(0)));
    assert_eq!(log["lines"][1]["message"], "called with 2");
    let rest = harness.get("/v1/modules/m/logs?from=1&limit=5&version=1").await.expect(200).json();
    assert_eq!(rest["lines"].as_array().map(Vec::len), Some(1));
    let stats = harness.get("/v1/modules/m/stats").await.expect(200).json();
    assert_eq!((&stats["version"], &stats["calls"], &stats["records"]), (&json!(1), &json!(2), &json!(4)));
    assert_eq!(harness.get("/v1/modules/m/stats?version=2").await.expect(404).code(), "module-not-found");
    assert_eq!(harness.get("/v1/modules/m/logs?version=0").await.expect(400).code(), "invalid-parameter");
}

#[tokio::test]
async fn the_metrics_have_the_counters_of_all_versions_for_a_reader_who_may_describe_the_module() {
    let node = Secured::start(|_| {}).await;
    node.topic("t").await;
    store(&node, "t", &["a", "b"]).await;
    for version in 1..=2 {
        put_transform(&node, "shop.m", json!({ "counter": "late orders", "n": version })).await;
        node.get(&format!("/v1/topics/t/partitions/0/records?filter=module:shop.m@{version}")).await.expect(200);
    }
    let grant =
        json!({ "to": "ada", "resource": "cluster", "pattern": "prefix", "name": "", "operations": ["describe"] });
    let token = node.token("ada").await;
    node.json(Method::POST, "/v1/grants", &json!({ "grants": [grant] })).await.expect(200);
    for is_visible in [false, true] {
        let page = node.get_as(&token.secret, "/metrics").await.expect(200).body;
        let page = String::from_utf8_lossy(&page);
        let series = r#"levada_module_counter_total{module="shop.m",counter="late orders"} 4"#;
        assert_eq!([page.contains(series), page.contains("late orders")], [is_visible; 2], "{page}");
        node.grant("ada", "monitor", "").await;
    }
}

#[tokio::test]
async fn a_log_stream_continues_with_the_next_version_and_after_a_reconnect() {
    let harness = Harness::start(|options| options.server.sse_heartbeat = std::time::Duration::from_millis(50)).await;
    harness.topic("t").await;
    put_transform(&harness, "m", json!({})).await;
    store(&harness, "t", &["a"]).await;
    let mut stream = harness.stream(follow_request(&harness)).await;
    let mut text = String::new();
    let read = "/v1/topics/t/partitions/0/records?filter=module:m";
    harness.get(read).await.expect(200);
    while !text.contains("id: 1.0") {
        text.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a piece").expect("it continues")));
    }
    put(&harness, "m?activate=true", module(&["transform"], json!({ "n": 2 }))).await.expect(201);
    harness.get(read).await.expect(200);
    while !(text.contains("id: 2.0") && text.contains("event: heartbeat")) {
        text.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a piece").expect("it continues")));
    }
    harness.get(read).await.expect(200);
    let mut resumed = harness.stream(follow_request(&harness).header("last-event-id", "2.0")).await;
    let mut text = String::new();
    while !text.contains("data: {\"") {
        text.push_str(&String::from_utf8_lossy(&resumed.chunk().await.expect("a piece").expect("it continues")));
    }
    assert!(text.contains("id: 2.1") && !text.contains("id: 2.0"), "{text}");

    // New lines of the previous version come before those of the next one.
    harness.get("/v1/topics/t/partitions/0/records?filter=module:m@1").await.expect(200);
    let mut behind = harness.stream(follow_request(&harness).header("last-event-id", "1.0")).await;
    let mut rest = String::new();
    while !rest.contains("id: 2.0") {
        rest.push_str(&String::from_utf8_lossy(&behind.chunk().await.expect("a piece").expect("it continues")));
    }
    assert!(rest.find("id: 1.1") < rest.find("id: 2.0") && rest.contains("id: 1.1"), "{rest}");
    drop(behind);

    harness.delete("/v1/modules/m").await.expect(204);
    while let Some(piece) = resumed.chunk().await.expect("a piece") {
        text.push_str(&String::from_utf8_lossy(&piece));
    }
    assert!(text.contains("event: problem\ndata: {") && text.contains("module-not-found"), "{text}");
    put_transform(&harness, "m", json!({})).await;
    let missing = harness.request(Method::GET, "/v1/modules/m/logs?version=9").header("accept", "text/event-stream");
    assert_eq!(harness.send(missing).await.expect(404).code(), "module-not-found");
    let wrong = harness.send(follow_request(&harness).header("last-event-id", "x")).await;
    assert_eq!(wrong.expect(400).code(), "invalid-cursor");
}

fn follow_request(harness: &Harness) -> reqwest::RequestBuilder {
    harness.request(Method::GET, "/v1/modules/m/logs").header("accept", "text/event-stream")
}
