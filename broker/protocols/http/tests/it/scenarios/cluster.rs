//! The cluster with its health, nodes and replicas.

use std::sync::Arc;

use http::Method;
use serde_json::json;

use crate::harness::Harness;

pub(crate) async fn run(harness: &Harness) {
    assert_eq!(harness.get("/healthz").await.expect(200).json(), json!({ "status": "alive" }));
    assert_eq!(harness.get("/readyz").await.expect(200).json(), json!({ "status": "ready" }));
    harness.get("/readyz?in_sync=true").await.expect(200);
    harness.get("/readyz?in_sync=soon").await.expect(400);
    let cluster = harness.get("/v1/cluster").await.expect(200).json();
    assert_eq!(cluster["nodes"][0]["address"], harness.authority());
    assert_eq!(cluster["controller"], cluster["nodes"][0]["id"]);
    assert_eq!(cluster["version"], env!("CARGO_PKG_VERSION"));
    let page = harness.get("/metrics").await.expect(200);
    let page = String::from_utf8(page.body.to_vec()).expect("text");
    for line in [
        "levada_http_requests_total{method=\"GET\",route=\"/v1/cluster\",status=\"200\"} ",
        "levada_http_request_duration_seconds_count{method=\"GET\",route=\"/v1/cluster\"} ",
        "levada_http_connections ",
        "levada_ready 1",
        "levada_syncs_total ",
    ] {
        assert!(page.lines().any(|is| is.starts_with(line)), "{line} is not in\n{page}");
    }
    assert!(page.ends_with("# EOF\n"));
    let own = Harness::start_under(Arc::clone(&harness.contract), |_| {}).await;
    change_replicas(&own).await;
    change_nodes(&own).await;
}

async fn change_replicas(alone: &Harness) {
    alone.topic("t").await;
    for (path, body, code) in [
        ("reassign", json!({ "topic": "none", "partition": 0, "replicas": [1] }), "topic-not-found"),
        ("reassign", json!({ "topic": "t", "partition": 1, "replicas": [1] }), "partition-not-found"),
        ("reassign", json!({ "topic": "t", "partition": 0, "replicas": [] }), "invalid-replicas"),
        ("reassign", json!({ "topic": "t", "partition": 0, "replicas": [1, 1] }), "invalid-replicas"),
        ("reassign", json!({ "topic": "t", "partition": 0, "replicas": [9] }), "invalid-replicas"),
        ("elect", json!({ "topic": "none" }), "topic-not-found"),
        ("elect", json!({ "partition": 0 }), "invalid-field"),
    ] {
        assert_eq!(alone.json(Method::POST, &format!("/v1/cluster/{path}"), &body).await.code(), code, "{body}");
    }
    let same = json!({ "topic": "t", "partition": 0, "replicas": [1] });
    let changed = alone.json(Method::POST, "/v1/cluster/reassign", &same).await.expect(200).json();
    assert_eq!(changed["partitions"][0]["isr"], json!([1]));
    let elected = alone.json(Method::POST, "/v1/cluster/elect", &json!({ "unclean": true })).await.expect(200).json();
    assert_eq!(elected["partitions"], json!([]), "a partition with a leader has no unclean election");
    alone.delete("/v1/topics/t").await.expect(204);
}

async fn change_nodes(first: &Harness) {
    let contract = Arc::clone(&first.contract);
    let _second = Harness::start_under(contract, |options| options.cluster.join.push(first.authority())).await;
    rebalance(first).await;
    for (method, path, status) in [
        (Method::POST, "9/drain", 404),
        (Method::POST, "9/resume", 404),
        (Method::POST, "2/drain", 204),
        (Method::POST, "1/drain", 409),
        (Method::POST, "2/resume", 204),
        (Method::DELETE, "2", 409),
        (Method::POST, "2/drain", 204),
        (Method::DELETE, "2", 204),
        (Method::DELETE, "2", 404),
    ] {
        first.send(first.request(method, &format!("/v1/cluster/nodes/{path}"))).await.expect(status);
    }
}

async fn rebalance(first: &Harness) {
    const PATH: &str = "/v1/cluster/rebalance";
    const DRY_RUN: &str = "/v1/cluster/rebalance/dry-run";
    assert_eq!(first.get(PATH).await.expect(200).json()["state"], "none");
    first.json(Method::POST, PATH, &json!({ "bytes_per_second": 0 })).await.expect(422);
    let plan = first.send(first.request(Method::POST, DRY_RUN)).await.expect(200).json();
    assert_eq!((&plan["move_count"], &plan["nodes"][1]["id"]), (&json!(0), &json!(2)));
    let begun = first.json(Method::POST, PATH, &json!({ "bytes_per_second": 7 })).await.expect(200).json();
    assert_eq!((&begun["state"], &begun["bytes_per_second"]), (&json!("done"), &json!(7)));
    assert_eq!(first.delete(PATH).await.expect(200).json(), begun, "only a running one is cancelled");

    first.topic("t").await;
    first.send(first.request(Method::POST, "/v1/cluster/nodes/2/drain")).await.expect(204);
    let obstacles = &first.get("/v1/cluster").await.expect(200).json()["obstacles"];
    assert!(obstacles[0].as_str().is_some_and(|text| text.contains("partition 0 of topic t")), "{obstacles}");
    assert_eq!(first.json(Method::POST, PATH, &json!({})).await.code(), "rebalance-blocked");
    first.send(first.request(Method::POST, DRY_RUN)).await.expect(409);
    first.delete("/v1/topics/t").await.expect(204);
}
