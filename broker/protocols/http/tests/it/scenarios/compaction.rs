//! Requests for compaction, and all their errors.

use http::Method;
use serde_json::json;

use crate::harness::{Answer, Harness};
use crate::produce::{store, topic};

pub(crate) async fn run(harness: &Harness) {
    topic(harness, "compacted", 2, json!({ "cleanup.policy": "compact" })).await;
    let done = compact(harness, "compacted", "").await.expect(200).json();
    assert_eq!(done, json!({ "partitions": [empty_result(0), empty_result(1)] }));
    let asked = compact(harness, "compacted", "?wait_ms=0").await.expect(202).json();
    assert_eq!(asked, json!({ "partitions": [] }), "it is only asked for");
    compact(harness, "compacted", "?wait_ms=9007199254740992").await.expect(200);
    assert_eq!(compact(harness, "compacted", "?wait_ms=-1").await.expect(400).code(), "invalid-parameter");

    harness.topic("not-compacted").await;
    assert_eq!(compact(harness, "not-compacted", "").await.expect(409).code(), "not-compacted");
    assert_eq!(compact(harness, "nowhere", "").await.expect(404).code(), "topic-not-found");
    assert_eq!(compact(harness, "__consumer_offsets", "").await.expect(403).code(), "internal-topic");

    store(harness, "not-compacted", &["1"]).await;
    let policy = json!({ "config": { "cleanup.policy": "compact" } });
    let refused = harness.json(Method::PATCH, "/v1/topics/not-compacted", &policy).await.expect(409);
    assert_eq!(refused.code(), "keyless-records");
    assert_eq!(refused.json()["errors"][0]["pointer"], "/config/cleanup.policy");

    let resize = async |body| harness.json(Method::PATCH, "/v1/topics/compacted", &body).await;
    resize(json!({ "partitions": 3 })).await.expect(200);
    let row = json!({ "records": [{ "key": "a", "value": 1 }] });
    harness.json(Method::POST, "/v1/topics/compacted/records", &row).await.expect(200);
    for count in [2, 4] {
        assert_eq!(resize(json!({ "partitions": count })).await.expect(409).code(), "keys-would-move");
    }
    resize(json!({ "partitions": 3 })).await.expect(200);
    assert_eq!(resize(json!({ "partitions": 4, "accept_loss": true })).await.expect(200).json()["partition_count"], 4);
}

fn empty_result(partition: u32) -> serde_json::Value {
    json!({ "partition": partition, "before_bytes": 0, "after_bytes": 0, "before_records": 0, "after_records": 0 })
}

async fn compact(harness: &Harness, topic: &str, query: &str) -> Answer {
    harness.send(harness.request(Method::POST, &format!("/v1/topics/{topic}/compact{query}"))).await
}
