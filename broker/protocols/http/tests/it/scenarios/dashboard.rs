//! The requests that were made for the dashboard, and all their errors.

use http::Method;
use serde_json::json;

use crate::groups::member::Member;
use crate::harness::Harness;
use crate::redrive::redrive;

pub(crate) async fn run(harness: &Harness) {
    harness.topic("viewed").await;
    for (path, status) in [
        ("/v1/samples", 200),
        ("/v1/samples?after=9007199254740992", 422),
        ("/v1/queries", 200),
        ("/v1/queries?topic=t", 400),
        ("/v1/readers", 200),
        ("/v1/readers?topic=a%20b", 400),
        ("/v1/topic-summary?sort=colour", 400),
        ("/v1/topics/viewed/volume", 200),
        ("/v1/topics/viewed/volume?from=5&to=5", 400),
        ("/v1/topics/viewed/volume?to=0", 400),
        ("/v1/topics/viewed/volume?buckets=0", 400),
        ("/v1/topics/viewed/volume?to=9007199254740992", 422),
        ("/v1/topics/nowhere/volume", 404),
    ] {
        harness.get(path).await.expect(status);
    }
    settings(harness).await;
    summaries(harness).await;
    templates(harness).await;
    redrives(harness).await;
}

async fn settings(harness: &Harness) {
    let list = harness.get("/v1/topic-settings").await.expect(200).json();
    let settings = list["settings"].as_array().expect("a list");
    let defaults =
        settings.iter().map(|setting| (setting["name"].as_str().expect("a name"), setting["default_value"].clone()));
    let topic = harness.get("/v1/topics/viewed").await.json();
    assert_eq!(defaults.collect::<serde_json::Value>(), topic["effective_config"]);
    for (name, unit) in [("retention.ms", Some("ms")), ("segment.bytes", Some("bytes")), ("cleanup.policy", None)] {
        assert_eq!(settings.iter().find(|setting| setting["name"] == name).expect("a setting")["unit"].as_str(), unit);
    }
}

async fn summaries(harness: &Harness) {
    for (name, values) in
        [("summed-a", json!([1])), ("summed-B", json!([1, 2, 3])), ("summed-c", json!(["x".repeat(999)]))]
    {
        harness.topic(name).await;
        harness.json(Method::POST, &format!("/v1/topics/{name}/values"), &values).await.expect(200);
    }
    for (query, names, topics, offsets) in [
        ("prefix=summed", vec!["summed-B", "summed-a", "summed-c"], 3, 5),
        ("prefix=summed&sort=size&limit=1", vec!["summed-c"], 3, 5),
        ("prefix=summed&sort=records&limit=2", vec!["summed-B", "summed-a"], 3, 5),
        ("prefix=summed&sort=attention&limit=0", vec![], 3, 5),
        ("search=MMED-b", vec!["summed-B"], 1, 3),
        ("prefix=summed&tables=true", vec![], 0, 0),
    ] {
        let summary = harness.get(&format!("/v1/topic-summary?{query}")).await.expect(200).json();
        let found: Vec<_> =
            summary["topics"].as_array().expect("a list").iter().map(|topic| topic["name"].clone()).collect();
        assert_eq!(found, names, "{query}");
        assert_eq!(summary["totals"]["topics"], topics, "{query}");
        assert_eq!(summary["totals"]["offsets"], offsets, "{query}");
    }
}

async fn templates(harness: &Harness) {
    let list = harness.get("/v1/module-templates").await.expect(200).json();
    assert_eq!(list["templates"].as_array().map(Vec::len), Some(25));
    let js = &list["templates"][1];
    assert_eq!(js["new_command"], "levada module new my-transform --world transform --lang js && cd my-transform");
    assert_eq!((&js["build_command"], &js["source_path"]), (&json!("npm run build"), &json!("module.js")));
    assert!(js["source"].as_str().expect("text").contains("export"));
}

async fn redrives(harness: &Harness) {
    redrive(harness, "viewed", json!({})).await.expect(200);
    assert_eq!(redrive(harness, "nowhere", json!({})).await.expect(404).code(), "topic-not-found");
    for (body, pointer) in [
        (json!({ "rate": 0 }), "/rate"),
        (json!({ "to": "viewed" }), "/to"),
        (json!({ "to": "a b" }), "/to"),
        (json!({ "to": "other", "to_queue": true }), "/to"),
        (json!({ "force": true, "to_queue": true }), "/force"),
        (json!({ "from": "yesterday" }), "/from"),
        (json!({ "remaining": [{ "partition": 1, "from": 0, "to": 0 }] }), "/remaining/0"),
        (json!({ "remaining": [{ "partition": 0, "from": 0, "to": 1 }] }), "/remaining/0"),
    ] {
        assert_eq!(redrive(harness, "viewed", body).await.expect(422).json()["errors"][0]["pointer"], pointer);
    }
    for (topic, status) in [("viewed", 204), ("nowhere", 404)] {
        let accept = harness.request(Method::POST, &format!("/v1/topics/{topic}/accept-repeats"));
        harness.send(accept).await.expect(status);
    }
    Member::join(harness, "redrive.viewed", &["viewed"]).await;
    assert_eq!(redrive(harness, "viewed", json!({})).await.expect(409).code(), "group-not-empty");
}
