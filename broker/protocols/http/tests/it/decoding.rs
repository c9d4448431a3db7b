//! Records with schemas: a producer with only JSON writes them, and every reader gets JSON. Not here: the registry's
//! own routes.

use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};
use crate::modules::put_transform;
use crate::ws::client::Client;

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"item","type":"string"},{"name":"count","type":"long"},{"name":"note","type":["null","string"],"default":null}]}"#;
const SHOP: &str =
    r#"syntax = "proto3"; package shop; message Order { string item = 1; } message Refund { int64 cents = 1; }"#;
/// Schema 1 with `{"item":"tea","count":2,"note":null}`.
const TEA: &str = "AAAAAAEGdGVhBAA=";

async fn register(harness: &Harness, subject: &str, kind: &str, schema: &str) -> u64 {
    let path = format!("/subjects/{subject}/versions");
    let body = json!({ "schemaType": kind, "schema": schema });
    harness.json(Method::POST, &path, &body).await.expect(200).json()["id"].as_u64().expect("an id")
}

/// A broker whose topic `t` has one partition, these settings, and [`ORDER`] as schema 1.
async fn with_orders(config: Value) -> Harness {
    let harness = Harness::start(|_| {}).await;
    create(&harness, "t", config).await;
    assert_eq!(register(&harness, "t-value", "AVRO", ORDER).await, 1);
    harness
}

async fn create(harness: &Harness, name: &str, config: Value) {
    let topic = json!({ "name": name, "partitions": 1, "config": config });
    harness.json(Method::POST, "/v1/topics", &topic).await.expect(201);
}

async fn produce(harness: &Harness, topic_and_query: &str, records: Value) -> Answer {
    let (topic, query) = topic_and_query.split_once('?').unwrap_or((topic_and_query, "acks=all"));
    harness.json(Method::POST, &format!("/v1/topics/{topic}/records?{query}"), &json!({ "records": records })).await
}

async fn read(harness: &Harness, topic: &str, query: &str) -> Vec<Value> {
    let path = format!("/v1/topics/{topic}/partitions/0/records?offset=earliest{query}");
    harness.get(&path).await.expect(200).json()["records"].as_array().expect("records").clone()
}

fn tea() -> Value {
    json!({ "item": "tea", "count": 2, "note": null })
}

fn is_tea(record: &Value) -> bool {
    (&record["value"], &record["value_schema_id"], &record["value_base64"]) == (&tea(), &json!(1), &json!(TEA))
}

#[tokio::test]
async fn every_route_of_a_produce_encodes_json_to_the_bytes_of_a_serializer() {
    let harness = with_orders(json!({})).await;
    let value = json!({ "count": 2, "item": "tea" });
    produce(&harness, "t", json!([{ "value": value, "value_schema_id": 1 }])).await.expect(200);
    produce(&harness, "t?value_schema=latest", json!([{ "value": value }])).await.expect(200);
    for (route, media, body) in [
        ("records", "application/x-ndjson", json!({ "value": value }).to_string()),
        ("values", "application/json", value.to_string()),
        ("values", "text/csv", "item,count\r\ntea,2\r\n".to_owned()),
        ("raw", "application/json", format!("\u{feff}{value}\n")),
    ] {
        harness.body(Method::POST, &format!("/v1/topics/t/{route}?value_schema=1"), media, body).await.expect(200);
    }
    create(&harness, "other", json!({})).await;
    let records = json!([{ "topic": "other", "value": 1 }, { "topic": "t", "value": value, "value_schema_id": 1 }]);
    harness.json(Method::POST, "/v1/transactions/execute", &json!({ "records": records })).await.expect(200);
    let mut client = Client::open(&harness).await;
    let records = json!([{ "value": value, "value_schema_id": 1 }]);
    client.send(json!({ "type": "produce", "id": "p", "topic": "t", "records": records })).await;
    client.expect("produced").await;

    let records = read(&harness, "t", "").await;
    assert!(records.len() == 8 && records.iter().all(is_tea), "{records:?}");
}

#[tokio::test]
async fn every_reader_gets_json_and_the_stored_bytes_unless_it_asks_for_bytes() {
    let harness = with_orders(json!({})).await;
    produce(&harness, "t", json!([{ "key": "k", "value_base64": TEA }])).await.expect(200);
    assert!(is_tea(&harness.get("/v1/topics/t/partitions/0/records/0").await.expect(200).json()));
    assert!(is_tea(&harness.get("/v1/topics/t/lookup?key=k").await.expect(200).json()));
    assert!(is_tea(&harness.get("/v1/topics/t/records?from=earliest").await.expect(200).json()["records"][0]));

    let request = harness.request(Method::GET, "/v1/topics/t/records?from=earliest");
    let mut stream = harness.stream(request.header("accept", "text/event-stream")).await;
    let mut events = String::new();
    while !events.contains(TEA) {
        events.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a piece").expect("it continues")));
    }
    assert!(events.contains(r#""value":{"item":"tea","count":2,"note":null}"#), "{events}");

    let text = &read(&harness, "t", "&format=text").await[0];
    assert_eq!((&text["value_text"], text.get("value")), (&json!(r#"{"item":"tea","count":2,"note":null}"#), None));
    let bytes = &read(&harness, "t", "&format=base64").await[0];
    assert_eq!((&bytes["value_base64"], bytes.get("value_schema_id")), (&json!(TEA), None));
    let raw = harness.get("/v1/topics/t/partitions/0/records/0?raw").await.expect(200);
    assert_eq!(&raw.body[..], b"\0\0\0\0\x01\x06tea\x04\0");
}

#[tokio::test]
async fn subscriptions_that_share_their_text_get_json_as_soon_as_the_topic_has_a_subject() {
    let harness = Harness::start(|_| {}).await;
    create(&harness, "t", json!({})).await;
    produce(&harness, "t", json!([{ "value_base64": TEA }])).await.expect(200);
    let mut clients = Vec::new();
    for is_registered in [false, false, false, true, true] {
        if is_registered {
            register(&harness, "t-value", "AVRO", ORDER).await;
        }
        let mut client = Client::open(&harness).await;
        client.subscribe(json!({ "from": "earliest" })).await;
        client.credit(1).await;
        assert_eq!(is_tea(&client.records(1).await[0]), is_registered);
        clients.push(client);
    }
}

#[tokio::test]
async fn keys_protobuf_messages_and_frames_in_headers_are_decoded() {
    let harness = Harness::start(|_| {}).await;
    create(&harness, "t", json!({})).await;
    register(&harness, "t-key", "AVRO", r#""string""#).await;
    register(&harness, "t-value", "PROTOBUF", SHOP).await;
    let refund = json!({ "key": "7", "value": { "cents": 5 }, "value_message": "shop.Refund" });
    produce(&harness, "t?key_schema=latest&value_schema=latest", json!([refund])).await.expect(200);
    let headers = json!([["__value_schema_id", { "base64": "AAAAAAIA" }]]);
    produce(&harness, "t", json!([{ "value_base64": "CgN0ZWE=", "headers": headers }])).await.expect(200);

    let records = read(&harness, "t", "").await;
    let fields = ["key", "key_schema_id", "key_base64", "value", "value_message", "value_base64"];
    assert_eq!(
        json!(fields.map(|name| &records[0][name])),
        json!(["7", 1, "AAAAAAECNw==", { "cents": 5 }, "shop.Refund", "AAAAAAICAggF"])
    );
    assert_eq!((&records[1]["value"], &records[1]["value_message"]), (&json!({ "item": "tea" }), &json!("shop.Order")));

    // A changed value is encoded again, and the header would name it a second time.
    let changed = json!({ "value": { "item": "mate" }, "value_schema_id": 2, "headers": records[1]["headers"] });
    produce(&harness, "t", json!([changed])).await.expect(200);
    let record = &read(&harness, "t", "").await[2];
    assert_eq!((&record["value"], &record["headers"]), (&json!({ "item": "mate" }), &json!([])));
}

#[tokio::test]
async fn a_read_record_keeps_its_bytes_in_any_topic_unless_its_forms_differ() {
    let harness = with_orders(json!({})).await;
    create(&harness, "copy", json!({ "schema.decode": "any" })).await;
    create(&harness, "bytes", json!({})).await;
    produce(&harness, "t", json!([{ "value_base64": TEA }])).await.expect(200);
    let mut record = read(&harness, "t", "").await.remove(0);
    for topic in ["copy", "bytes"] {
        produce(&harness, topic, json!([record])).await.expect(200);
    }
    assert!(is_tea(&read(&harness, "copy", "").await[0]));
    assert_eq!(read(&harness, "bytes", "&format=base64").await[0]["value_base64"], TEA);

    record["value"]["count"] = json!(3);
    let problem = produce(&harness, "copy", json!([record])).await.expect(422).json();
    assert_eq!(problem["code"], "schema-mismatch");
    assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains("remove the base64")), "{problem}");
    assert_eq!(read(&harness, "copy", "").await.len(), 1);
}

#[tokio::test]
async fn a_frame_that_fails_has_an_error_and_other_bytes_have_none() {
    let harness = with_orders(json!({})).await;
    register(&harness, "other-value", "AVRO", r#""long""#).await;
    let [cut, foreign, number] =
        ["AAAAAAEGdGU=", "AAAAAAL/AQ==", "AAAAAAAAAP8="].map(|base64| json!({ "value_base64": base64 }));
    produce(&harness, "t", json!([cut, foreign, number, { "value": { "plain": true } }])).await.expect(200);
    let records = read(&harness, "t", "").await;
    let errors: Vec<_> = records.iter().map(|record| record["value_error"].as_str().unwrap_or("none")).collect();
    assert!(errors[0].starts_with("the value does not fit schema 1: at /item"), "{errors:?}");
    assert!(errors[1].contains("schema 2, which is not in the subject t-value"), "{errors:?}");
    assert_eq!((&errors[2..], &records[1]["value_base64"]), (&["none"; 2][..], &json!("AAAAAAL/AQ==")));
    produce(&harness, "t", json!(records)).await.expect(200);
}

#[tokio::test]
async fn a_record_that_does_not_fit_is_named_with_a_pointer_and_nothing_is_stored() {
    let harness = with_orders(json!({ "schema.required": "value" })).await;
    for (record, pointer) in [
        (json!({ "value": { "item": "tea", "count": "two" } }), "/records/1/value/count"),
        (json!({ "value": { "item": "tea", "count": 2, "colour": 1 } }), "/records/1/value/colour"),
        (json!({ "value_text": "tea" }), "/records/1/value"),
        (json!({ "value_base64": "AAAAAAEGdGU=" }), "/records/1/value/item"),
        (json!({ "value": tea(), "value_schema_id": 9 }), "/records/1/value"),
        (json!({ "value": tea(), "key": "k", "key_schema_id": 1 }), "/records/1/key"),
    ] {
        let problem = produce(&harness, "t", json!([{ "value": tea() }, record])).await.expect(422).json();
        assert_eq!((&problem["code"], &problem["errors"][0]["pointer"]), (&json!("schema-mismatch"), &json!(pointer)));
    }
    let problem = harness.body(Method::POST, "/v1/topics/t/values", "text/csv", "item,count\ntea,2\ntea,x\n").await;
    let problem = problem.expect(422).json();
    assert_eq!((&problem["line"], &problem["errors"][0]["pointer"]), (&json!(3), &json!("/count")));
    assert_eq!(
        produce(&harness, "t?value_schema=new", json!([{ "value": 1 }])).await.expect(400).code(),
        "invalid-parameter"
    );
    assert_eq!(read(&harness, "t", "").await.len(), 0);

    produce(&harness, "t", json!([{ "value": tea() }, { "value_base64": TEA }, { "value": null }])).await.expect(200);
    assert_eq!(read(&harness, "t", "").await.iter().map(is_tea).collect::<Vec<_>>(), [true, true, false]);
    produce(&harness, "missing?value_schema=latest", json!([{ "value": 1 }])).await.expect(422);
    harness.get("/v1/topics/missing").await.expect(404);
}

#[tokio::test]
async fn a_filter_gets_json_and_what_it_passes_keeps_its_bytes() {
    let harness = with_orders(json!({ "schema.required": "value" })).await;
    put_transform(&harness, "f", json!({})).await;
    let records = json!([{ "value": { "item": "tea", "count": 1 } }, { "value": tea() }]);
    produce(&harness, "t", records).await.expect(200);
    let passed = read(&harness, "t", "&filter=module:f&filter_config=%7B%22drop%22:%22:1,%22%7D").await;
    assert!(passed.len() == 1 && is_tea(&passed[0]) && passed[0]["offset"] == 1, "{passed:?}");
}

#[tokio::test]
async fn the_description_of_a_topic_says_what_its_schemas_do_not_check() {
    let harness = Harness::start(|_| {}).await;
    create(&harness, "t", json!({ "schema.required": "both", "cleanup.policy": "compact" })).await;
    register(&harness, "t-value", "JSON", r#"{"type":"object","unevaluatedProperties":false}"#).await;
    let notes = harness.get("/v1/topics/t").await.expect(200).json()["schema_notes"].to_string();
    assert!(
        notes.contains("subject t-key, which has none") && notes.contains("does not check unevaluatedProperties"),
        "{notes}"
    );
    for key in [r#""int""#, r#""long""#] {
        register(&harness, "t-key", "AVRO", key).await;
        let notes = harness.get("/v1/topics/t").await.expect(200).json()["schema_notes"].to_string();
        assert_eq!(notes.contains("a deleted key can come back"), key.contains("long"), "{notes}");
    }
}
