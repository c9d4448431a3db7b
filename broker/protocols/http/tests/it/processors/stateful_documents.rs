//! The document of a stateful processor over HTTP: its permissions, its changes, and its dead letters.

use bytes::Bytes;
use http::Method;
use levada_fake_host::{module, stateful_counter};
use serde_json::{Value, json};

use super::windows::{get_until, produce, start};
use super::{document, output, put};
use crate::modules;
use crate::redrive::redrive;
use crate::secured::Secured;

/// A processor whose module counts the records of each key, and whose timers write to `alerts`.
fn counter([source, sink, alerts, module]: [&str; 4]) -> Value {
    let mut document = document(source, sink, json!([]));
    document["stateful"] = json!({ "module": module, "outputs": { "alerts": { "topic": alerts } } });
    document
}

/// A processor with a transform that has the output `alerts`.
fn router([source, sink, alerts, module]: [&str; 4]) -> Value {
    document(source, sink, json!([{ "transform": { "module": module, "outputs": { "alerts": { "topic": alerts } } } }]))
}

#[tokio::test]
async fn an_output_needs_the_permission_to_write_but_not_in_a_dry_run() {
    check_permissions(counter, stateful_counter(json!({}))).await;
    check_permissions(router, module(&["transform"], json!({}))).await;
}

async fn check_permissions(document_of: fn([&str; 4]) -> Value, wasm: Bytes) {
    let broker = Secured::start(|_| {}).await;
    let token = broker.token("a").await.secret;
    broker.grant("a", "develop", "a_").await;
    for topic in ["a_in", "a_out", "b_alerts"] {
        broker.topic(topic).await;
    }
    for name in ["a_m", "b_m"] {
        modules::put(&broker, name, wasm.clone()).await.expect(201);
    }
    let path = "/v1/processors/a_p";
    let wanted = document_of(["a_in", "a_out", "b_alerts", "a_m"]);
    for (document, words) in
        [(&wanted, "write topic b_alerts"), (&document_of(["a_in", "a_out", "a_out", "b_m"]), "b_m")]
    {
        let refused = broker.json_as(&token, Method::PUT, path, document).await.expect(403).json();
        assert!(refused["detail"].as_str().is_some_and(|detail| detail.contains(words)), "{refused}");
    }
    broker.json_as(&token, Method::POST, &format!("{path}/dry-run"), &wanted).await.expect(200);
    broker.grant("a", "produce", "b_alerts").await;
    broker.json_as(&token, Method::PUT, path, &wanted).await.expect(201);

    broker.token("c").await;
    broker.grant("c", "develop", "a_").await;
    broker.json(Method::PUT, &format!("{path}/owner"), &json!({ "owner": "c" })).await.expect(200);
    let stopped = get_until(&broker, path, |processor| processor["state"] == "failed").await;
    assert!(
        stopped["failure"]["reason"].as_str().is_some_and(|reason| reason.contains("write topic b_alerts")),
        "{stopped}"
    );
}

#[tokio::test]
async fn a_dead_letter_goes_back_to_its_source_and_counts_once_after_a_change_of_the_config() {
    let harness = start().await;
    for topic in ["more", "alerts"] {
        harness.topic(topic).await;
    }
    modules::put(&harness, "m", stateful_counter(json!({}))).await.expect(201);
    let mut wanted = counter(["in", "out", "alerts", "m"]);
    wanted["sources"] = json!([{ "topic": "in" }, { "topic": "more", "name": "other", "group_by": { "json": "/k" } }]);
    wanted["stateful"]["config"] = json!({ "fails_on": r#"{"k":"a"}"# });
    produce(&harness, "in", "a@1").await;
    produce(&harness, "more", r#"x@2={"k":"a"}"#).await;
    put(&harness, "p", &wanted).await.expect(201);
    get_until(&harness, "/v1/topics/more.dead-letter/partitions/0/records", |read| read["records"][0].is_object())
        .await;

    wanted["stateful"]["config"] = json!({});
    put(&harness, "p", &wanted).await.expect(200);
    let report = redrive(&harness, "more.dead-letter", json!({ "force": true })).await.expect(200).json();
    assert_eq!(report["results"][0]["outcome"], "sent", "{report}");
    assert_eq!(output(&harness, "out", 2).await, ["a=1", "a=2"]);

    wanted["sources"][1]["name"] = json!("renamed");
    let refused = put(&harness, "p", &wanted).await.expect(409).json();
    assert_eq!(refused["errors"][0]["pointer"], "/sources/1/name");
    let refused = harness.get("/v1/processors/p/explain?key=a").await.expect(409).json();
    assert!(refused["detail"].as_str().is_some_and(|detail| detail.contains("stateful module")), "{refused}");
}
