//! The object store: unused, with a tier and a table, with a restored topic, damaged, and lost.

use std::path::Path;
use std::sync::Arc;

use http::Method;
use levada_harness::Wait;
use levada_object_store::StoreUrl;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};
use crate::modules::store;

pub(crate) async fn run(harness: &Harness) {
    while_it_is_unused(harness).await;
    let dir = tempfile::tempdir().expect("a directory");
    let bucket = dir.path().join("bucket");
    let url = StoreUrl::directory(&bucket).expect("a path");
    let own = Harness::start_under(Arc::clone(&harness.contract), |options| options.store.url = Some(url)).await;
    with_a_tier(&own).await;
    while_it_is_damaged(&own, &bucket).await;
    with_a_table(&own).await;
    with_a_restored_topic(&own).await;
    while_it_is_lost(&own, &bucket).await;
}

async fn post(harness: &Harness, path: &str) -> Answer {
    harness.send(harness.request(Method::POST, path)).await
}

async fn describe(harness: &Harness, path: &str) -> Value {
    harness.get(path).await.expect(200).json()
}

async fn while_it_is_unused(harness: &Harness) {
    let unused = describe(harness, "/v1/store").await;
    assert_eq!((&unused["state"], &unused["id"], unused.get("last_backup")), (&json!("unused"), &Value::Null, None));
    assert_eq!(describe(harness, "/v1/store/backups").await, json!({ "backups": [] }));
    for path in ["/v1/store/backups", "/v1/store/take-over", "/v1/store/verify"] {
        assert_eq!(post(harness, path).await.expect(409).code(), "store-unused");
    }
    assert_eq!(harness.delete("/v1/store?accept_loss=true").await.expect(409).code(), "store-unused");
    assert!(!harness.dir().path().join("store").exists());
}

async fn with_a_tier(harness: &Harness) {
    harness.topic("tiered").await;
    let local = json!({ "name": "local", "config": { "remote.storage.enable": false } });
    let local = harness.json(Method::POST, "/v1/topics", &local).await.expect(201).json();
    assert_eq!((local["partitions"][0].get("tier"), local.get("table")), (None, None));
    for topic in ["tiered", "local"] {
        store(harness, topic, &["a", "b"]).await;
    }
    let backup = post(harness, "/v1/store/backups?wait_ms=600000").await.expect(201).json();
    assert_eq!(backup["behind"], json!([]));
    assert_eq!(describe(harness, "/v1/store/backups").await["backups"][0]["id"], backup["id"]);

    let partition = &describe(harness, "/v1/topics/tiered").await["partitions"][0];
    let bytes = partition["size_bytes"].as_u64().expect("a number");
    assert_eq!(
        partition["tier"],
        json!({ "local_start_offset": 0, "end_offset": 2, "bytes": bytes, "pending_bytes": 0 })
    );
    store(harness, "tiered", &["c", "d"]).await;
    let used = describe(harness, "/v1/store").await;
    assert_eq!((&used["state"], &used["last_backup"]["id"]), (&json!("ok"), &backup["id"]));
    assert_eq!(used["topics_without_tier"], json!(["local"]));
    assert_eq!(
        used["totals"],
        json!({ "tiered_topics": 1, "tables": 0, "local_bytes": 3 * bytes, "store_bytes": bytes, "pending_bytes": bytes })
    );
    for (name, value) in [("available", 1), ("taken_over", 0), ("bytes", bytes), ("pending_bytes", bytes)] {
        assert_eq!(harness.metric(&format!("levada_store_{name}")).await, value, "{name}");
    }
    assert!(harness.metric("levada_store_uploaded_bytes_total").await > bytes);
    assert_eq!(post(harness, "/v1/store/take-over").await.expect(200).json()["id"], used["id"]);
}

async fn while_it_is_damaged(harness: &Harness, bucket: &Path) {
    let id = describe(harness, "/v1/store").await["id"].clone();
    let mut object = bucket.join(id.as_str().expect("an id")).join("tier");
    // Down to the only object with records.
    while object.is_dir() {
        let paths = std::fs::read_dir(&object).expect("a directory").map(|entry| entry.expect("an entry").path());
        let mut paths = paths.filter(|path| path.extension().is_none_or(|extension| extension == "batches"));
        object = paths.next().expect("it has an object");
    }
    std::fs::remove_file(&object).expect("it is removed");
    let path = object.strip_prefix(bucket).expect("it is in the bucket");
    let bad = json!([{
        "path": path, "kind": "records", "topic": "tiered", "partition": 0, "start_offset": 0, "end_offset": 2,
        "cause": "it is missing",
    }]);
    assert_eq!(post(harness, "/v1/store/verify").await.expect(200).json()["bad_objects"], bad);
    let damaged = describe(harness, "/v1/store").await;
    assert_eq!((&damaged["state"], &damaged["bad_objects"]), (&json!("damaged"), &bad));
    assert_eq!(harness.metric("levada_store_bad_objects").await, 1);

    let repaired = post(harness, "/v1/store/verify?read=true&repair=true").await.expect(200).json();
    assert_eq!((&repaired["repaired"], &repaired["bad_objects"]), (&bad, &json!([])));
    assert_eq!(harness.metric("levada_store_bad_objects").await, 0);
}

async fn with_a_table(harness: &Harness) {
    let change = json!({ "config": { "iceberg.enable": true, "iceberg.commit.ms": 1 } });
    harness.json(Method::PATCH, "/v1/topics/local", &change).await.expect(200);
    let wait = Wait::patient();
    let table = loop {
        let table = describe(harness, "/v1/topics?limit=1000").await["topics"].as_array().expect("topics").clone();
        match table.into_iter().find(|topic| topic["table"]["rows"] == 2) {
            Some(topic) => break topic["table"].clone(),
            None => wait.pause("the table has both rows").await,
        }
    };
    assert_eq!((&table["lag"], table.get("error")), (&json!(0), None));
    let location = table["metadata_location"].as_str().and_then(|url| url.strip_prefix("file://"));
    assert!(Path::new(location.expect("a URL")).is_file());
    assert_eq!(harness.metric("levada_table_rows{topic=\"local\"}").await, 2);
    assert_eq!(describe(harness, "/v1/store").await["totals"]["tables"], 1);
}

async fn with_a_restored_topic(harness: &Harness) {
    let backup = post(harness, "/v1/store/backups").await.expect(201).json();
    let path = "/v1/store/restore-topic";
    for (body, status, code) in [
        (json!({ "topic": "a b" }), 400, "invalid-topic-name"),
        (json!({ "topic": "unknown" }), 404, "backup-not-found"),
        (json!({ "topic": "tiered", "new_name": "copy", "backup": "99" }), 404, "backup-not-found"),
        (json!({ "topic": "tiered" }), 409, "topic-exists"),
        (json!({ "topic": "local", "new_name": "copy" }), 409, "store-conflict"),
        (json!({ "topic": "tiered", "new_name": "__audit" }), 422, "reserved-topic-name"),
    ] {
        assert_eq!(harness.json(Method::POST, path, &body).await.expect(status).code(), code, "{body}");
    }
    let restored = harness.json(Method::POST, path, &json!({ "topic": "tiered", "new_name": "copy" })).await;
    let expected = json!({
        "topic": "copy", "source": "tiered", "backup": backup["id"], "time": backup["time"],
        "partitions": [{ "partition": 0, "start_offset": 0, "end_offset": 4 }], "group_offsets": [], "warnings": [],
    });
    assert_eq!(restored.expect(201).json(), expected);
    assert_eq!(describe(harness, "/v1/topics/copy").await["partitions"][0]["tier"]["end_offset"], 4);
}

async fn while_it_is_lost(harness: &Harness, bucket: &Path) {
    let id = describe(harness, "/v1/store").await["id"].clone();
    std::fs::rename(bucket, bucket.with_extension("lost")).expect("it is moved");
    assert_eq!(post(harness, "/v1/store/backups?wait_ms=0").await.expect(503).code(), "store-unavailable");
    assert_eq!(post(harness, "/v1/store/verify").await.expect(503).code(), "store-unavailable");
    let lost = describe(harness, "/v1/store").await;
    assert_eq!((&lost["state"], lost["error"].is_string()), (&json!("unavailable"), true));
    assert_eq!(harness.metric("levada_store_available").await, 0);
    harness.get("/readyz").await.expect(200);

    assert_eq!(harness.delete("/v1/store").await.expect(400).code(), "invalid-parameter");
    assert_eq!(describe(harness, "/v1/store").await["id"], id);
    assert_ne!(harness.delete("/v1/store?accept_loss=true").await.expect(200).json()["id"], id);
}
