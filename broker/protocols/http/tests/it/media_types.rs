//! Compares the media types in `openapi/v1.json` with those that each operation accepts and offers.
//!
//! Not here: responses that have only one media type. `contract` checks each of them, and that each occurs.

use std::collections::BTreeSet;

use http::Method;
use levada_api::media::{
    CSV, EVENT_STREAM, JAVASCRIPT, JSON, NDJSON, OCTET_STREAM, RECORD_BATCH, SCHEMA_REGISTRY, TEXT, WASM,
};
use serde_json::{Value, json};

use crate::contract::media_type;
use crate::harness::Harness;
use crate::scenarios::all_operations::{filled, method_of};
use crate::{modules, processors};

/// The header that the document and `openapi/clients/README.md` prescribe for generated clients.
const CLIENT_ACCEPT: &str = "application/json, text/plain";
const ANY: &str = "*/*";

/// The media type of a request body, and the body.
type Body = Option<(&'static str, &'static str)>;

/// Requests for each operation that has several response types, with the types that each request can get.
const REQUESTS: &[(&str, Body, &[&str])] = &[
    ("/schemas/ids/1/schema", None, &[JSON, SCHEMA_REGISTRY]),
    ("/schemas/ids/2/schema", None, &[TEXT]),
    ("/subjects/avro/versions/1/schema", None, &[JSON, SCHEMA_REGISTRY]),
    ("/subjects/protobuf/versions/1/schema", None, &[TEXT]),
    ("/v1/modules/built/logs", None, &[JSON, EVENT_STREAM]),
    ("/v1/modules/built/versions/1/wasm", None, &[WASM]),
    ("/v1/modules/script/versions/1/wasm", None, &[TEXT]),
    ("/v1/processors/p/logs", None, &[JSON, EVENT_STREAM]),
    ("/v1/samples", None, &[JSON, EVENT_STREAM]),
    ("/v1/sql?sql=SELECT+*+FROM+t", None, &[JSON, NDJSON, EVENT_STREAM, CSV]),
    ("/v1/sql", Some((JSON, r#"{"sql":"SELECT * FROM t"}"#)), &[JSON, NDJSON, EVENT_STREAM, CSV]),
    ("/v1/topics/t/lookup?key=k", None, &[JSON]),
    ("/v1/topics/t/lookup?key=k&raw=true", None, &[OCTET_STREAM]),
    ("/v1/topics/t/partitions/0/records?offset=0", None, &[JSON, NDJSON, RECORD_BATCH]),
    ("/v1/topics/t/partitions/0/records/0", None, &[JSON]),
    ("/v1/topics/t/partitions/0/records/0?raw=true", None, &[OCTET_STREAM]),
    ("/v1/topics/t/records?from=earliest", None, &[JSON, EVENT_STREAM]),
    ("/v1/topics/out/records", Some((JSON, r#"{"records":[{"value":1}]}"#)), &[JSON]),
    ("/v1/topics/out/records", Some((NDJSON, "{\"value\":1}\n")), &[NDJSON]),
    ("/v1/wit", None, &[TEXT, JSON]),
];

#[tokio::test]
async fn each_operation_accepts_the_request_types_that_it_declares() {
    let harness = Harness::start(|_| {}).await;
    for (template, method, operation) in harness.contract.operations() {
        let declared = declared_types(&operation["requestBody"]);
        if declared.is_empty() {
            continue;
        }
        let path = filled(template);
        // The error lists the accepted types. It leaves out aliases such as `application/jsonl`, as the document does.
        let answer = harness.body(method_of(method), &path, "image/png", "{").await;
        if declared.contains(ANY) {
            assert_ne!(answer.status, 415, "{method} {template}");
            continue;
        }
        let error = answer.expect(415).json();
        assert_eq!(accepted_types(&error), declared, "{method} {template}");
        for media in declared {
            let answer = harness.body(method_of(method), &path, media, "{").await;
            assert_ne!(answer.status, 415, "{method} {template} with {media}");
        }
    }
}

#[tokio::test]
async fn each_declared_response_type_occurs_and_generated_clients_get_the_one_in_content() {
    let harness = start_with_data().await;
    let mut seen = BTreeSet::new();
    for &(path, body, types) in REQUESTS {
        let method = if body.is_some() { "post" } else { "get" };
        let without_query = path.split('?').next().expect("a path");
        let (template, operation) = harness.contract.operation(without_query, method).expect("an operation");
        let response = &operation["responses"]["200"];
        for &media in types {
            let accept = if response["content"].get(media).is_some() { CLIENT_ACCEPT } else { media };
            let mut request = harness.request(method_of(method), path).header("accept", accept);
            if let Some((content_type, text)) = body {
                request = request.header("content-type", content_type).body(text);
            }
            let answer = harness.stream(request).await;
            assert_eq!(answer.status(), 200, "{method} {path} for {accept}");
            assert_eq!(media_type(answer.headers()), media, "{method} {path} for {accept}");
            let declared = if declared_types(response).contains(media) { media } else { ANY };
            seen.insert(format!("{method} {template} 200 {declared}"));
        }
    }
    for (template, method, operation) in harness.contract.operations() {
        for (status, response) in operation["responses"].as_object().expect("responses") {
            let declared = declared_types(response);
            // One layer chooses between these two for the whole registry.
            if declared.len() < 2 || declared == BTreeSet::from([JSON, SCHEMA_REGISTRY]) {
                continue;
            }
            for media in declared {
                let case = format!("{method} {template} {status} {media}");
                assert!(seen.contains(&case), "REQUESTS has no row for {case}");
            }
        }
    }
}

#[tokio::test]
async fn a_script_that_is_uploaded_as_webassembly_gets_the_media_type_of_scripts() {
    let harness = Harness::start(|_| {}).await;
    for (media, body, has_hint) in
        [(WASM, "export default 1", true), (OCTET_STREAM, "export default 1", true), (WASM, "\0asm damaged", false)]
    {
        let answer = harness.body(Method::PUT, "/v1/modules/m", media, body).await.expect(422);
        let problem = answer.json();
        assert_eq!(answer.code(), "invalid-module");
        assert_eq!(problem["detail"].as_str().expect("a string").contains(JAVASCRIPT), has_hint, "{problem}");
    }
}

/// A broker with everything that [`REQUESTS`] names.
async fn start_with_data() -> Harness {
    let harness = Harness::start(|_| {}).await;
    for topic in ["t", "in", "out"] {
        harness.topic(topic).await;
    }
    let records = json!({ "records": [{ "key": "k", "value": { "n": 1 } }] });
    harness.json(Method::POST, "/v1/topics/t/records", &records).await.expect(200);
    modules::put_transform(&harness, "built", json!({})).await;
    harness.body(Method::PUT, "/v1/modules/script", JAVASCRIPT, "{}").await.expect(201);
    processors::put(&harness, "p", &processors::document("in", "out", json!([]))).await.expect(201);
    let avro = json!({ "schema": r#""string""# });
    harness.json(Method::POST, "/subjects/avro/versions", &avro).await.expect(200);
    let protobuf = json!({ "schemaType": "PROTOBUF", "schema": r#"syntax = "proto3"; message M { int32 n = 1; }"# });
    harness.json(Method::POST, "/subjects/protobuf/versions", &protobuf).await.expect(200);
    harness
}

/// All media types that the document declares for a request body or a response.
fn declared_types(message: &Value) -> BTreeSet<&str> {
    let lists = ["content", "x-other-content"].into_iter().filter_map(|field| message[field].as_object());
    lists.flat_map(|list| list.keys().map(String::as_str)).collect()
}

/// The media types that a 415 error lists. Confluent's error format has them only in its message.
fn accepted_types(error: &Value) -> BTreeSet<&str> {
    if let Some(accepted) = error["accepted"].as_array() {
        return accepted.iter().filter_map(Value::as_str).collect();
    }
    let (_, list) = error["message"].as_str().and_then(|message| message.split_once("expected ")).expect("a list");
    list.split(", ").collect()
}
