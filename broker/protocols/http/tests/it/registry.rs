//! The schema registry, as Confluent's clients use it.

mod confluent;

use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};
use crate::secured::Secured;

const OWN_MEDIA: &str = "application/vnd.schemaregistry.v1+json";

/// The body for a record with these fields.
fn record(fields: &Value) -> Value {
    json!({ "schema": json!({ "type": "record", "name": "R", "fields": fields }).to_string() })
}

/// The body for a record with one field.
fn with_field(name: &str, kind: &str) -> Value {
    record(&json!([{ "name": name, "type": kind }]))
}

fn with(mut body: Value, more: &Value) -> Value {
    body.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    body
}

/// `request` is the method and the path.
async fn send(broker: &Harness, request: &str, body: &Value) -> Answer {
    let (method, path) = request.split_once(' ').expect("two words");
    broker.body(method.parse().expect("a method"), path, OWN_MEDIA, body.to_string()).await
}

/// The body of a success, or the code of an error.
async fn result(broker: &Harness, request: &str, body: &Value) -> Value {
    let answer = send(broker, request, body).await;
    let mut json = answer.json();
    if answer.status == 200 {
        return json;
    }
    assert!(json["error_code"].to_string().starts_with(answer.status.as_str()) && json["message"] != "", "{json}");
    json["error_code"].take()
}

/// Sends requests without a body, and compares their results.
async fn expect(broker: &Harness, rows: &[(&str, Value)]) {
    for (request, expected) in rows {
        assert_eq!(result(broker, request, &Value::Null).await, *expected, "{request}");
    }
}

/// The id and the version, or the code of an error.
async fn register(broker: &Harness, subject: &str, body: &Value) -> Value {
    let result = result(broker, &format!("POST /subjects/{subject}/versions?normalize=False"), body).await;
    if result.is_object() { json!([result["id"], result["version"]]) } else { result }
}

async fn put(broker: &Harness, path: &str, body: &Value) {
    assert_eq!(result(broker, &format!("PUT {path}"), body).await, *body, "{path}");
}

#[tokio::test]
async fn a_schema_has_one_id_in_each_spelling_and_subject_also_after_a_restart() {
    let broker = Harness::start(|_| {}).await;
    let int = with_field("a", "int");
    let long = with_field("a", "long");
    let spelled =
        json!({ "schema": r#"{ "name": "R", "fields": [{"type": {"type": "int"}, "name": "a"}], "type": "record" }"# });
    let blank = json!({ "schemaType": null, "references": null, "id": -1, "version": 0, "metadata": {"tags": {}}, "ruleSet": null, "x": 1 });
    assert_eq!(register(&broker, "s", &int).await, json!([1, 1]));
    assert_eq!(register(&broker, "s", &long).await, json!([2, 2]));
    assert_eq!(register(&broker, "s", &with(spelled.clone(), &blank)).await, json!([1, 1]));
    assert_eq!(register(&broker, "a%2Fb%20%C3%A9", &spelled).await, json!([1, 1]));

    let broker = broker.restart(|_| {}).await;
    let found = result(&broker, "POST /subjects/s?deleted=False", &spelled).await;
    let content = with(int.clone(), &json!({ "guid": found["guid"], "schemaType": "AVRO" }));
    assert_eq!(found, with(content.clone(), &json!({ "subject": "s", "id": 1, "version": 1, "deleted": false })));
    assert_eq!(result(&broker, "POST /subjects/s", &with_field("b", "int")).await, 40403);
    assert_eq!(result(&broker, "POST /subjects/none", &int).await, 40401);
    let latest = result(&broker, "POST /subjects/s", &long).await;
    let text: Value = serde_json::from_str(int["schema"].as_str().expect("text")).expect("JSON");
    let rows = [
        (
            "GET /schemas/ids/1?subject=s&format=serialized",
            with(content.clone(), &json!({ "subject": "s", "version": 1 })),
        ),
        (&format!("GET /schemas/guids/{}", found["guid"].as_str().expect("a GUID")), content),
        ("GET /schemas/ids/1/schema", text.clone()),
        ("GET /schemas/ids/1/subjects?offset=0&limit=-1", json!(["a/b é", "s"])),
        ("GET /schemas/ids/1/versions?offset=1", json!([{ "subject": "s", "version": 1 }])),
        ("GET /schemas/ids/3", json!(40403)),
        ("GET /schemas?subjectPrefix=s", json!([found, latest])),
        ("GET /schemas?subjectPrefix=s&latestOnly=True", json!([latest])),
        ("GET /subjects?subjectPrefix=:*:&limit=1", json!(["a/b é"])),
        ("GET //subjects/?subjectPrefix=a%2F", json!(["a/b é"])),
        ("GET /subjects/:.:s/versions/", json!([1, 2])),
        ("GET /subjects/s/versions/1/schema", text),
        ("GET /subjects/s/versions/latest", latest.clone()),
        ("GET /subjects/s/versions/-1", latest),
        ("GET /subjects/s/versions/3", json!(40402)),
        ("GET /subjects/s/versions/0", json!(42202)),
        ("GET /subjects/s/versions/2147483648", json!(42202)),
        ("GET /subjects?deleted=maybe", json!(400)),
        ("GET /contexts", json!(["."])),
    ];
    expect(&broker, &rows).await;
}

#[tokio::test]
async fn each_level_compares_in_its_direction_with_its_versions() {
    let broker = Harness::start(|_| {}).await;
    // Each type reads those before it. The versions are `int` and `float`, so `long` stands between them.
    for (level, expected) in [
        ("NONE", [true, true, true, true]),
        ("BACKWARD", [false, false, true, true]),
        ("BACKWARD_TRANSITIVE", [false, false, true, true]),
        ("FORWARD", [true, true, true, false]),
        ("FORWARD_TRANSITIVE", [true, false, false, false]),
        ("FULL", [false, false, true, false]),
        ("FULL_TRANSITIVE", [false, false, false, false]),
    ] {
        for kind in ["int", "float"] {
            assert!(register(&broker, level, &with_field("a", kind)).await.is_array());
        }
        put(&broker, &format!("/config/{level}"), &json!({ "compatibility": level })).await;
        for (kind, expected) in ["int", "long", "float", "double"].into_iter().zip(expected) {
            let checked =
                result(&broker, &format!("POST /compatibility/subjects/{level}/versions"), &with_field("a", kind))
                    .await;
            assert_eq!(checked, json!({ "is_compatible": expected }), "{level} {kind}");
        }
    }
    // Only the first version lacks the field.
    let optional = record(&json!([{ "name": "a", "type": "int", "default": 0 }]));
    for (level, expected) in [("BACKWARD", true), ("BACKWARD_TRANSITIVE", false)] {
        put(&broker, "/config", &json!({ "compatibility": level })).await;
        let subject = format!("of-{level}");
        register(&broker, &subject, &record(&json!([]))).await;
        register(&broker, &subject, &optional).await;
        assert_eq!(register(&broker, &subject, &with_field("a", "int")).await.is_array(), expected, "{level}");
    }
}

#[tokio::test]
async fn a_conflict_names_its_field_and_a_lenient_policy_allows_an_optional_property() {
    let broker = Harness::start(|_| {}).await;
    let new = with_field("price", "int");
    assert_eq!(result(&broker, "POST /compatibility/subjects/s/versions/latest", &new).await["is_compatible"], true);
    register(&broker, "s", &record(&json!([]))).await;
    let rejected = send(&broker, "POST /subjects/s/versions", &new).await.expect(409).json();
    let checked = result(&broker, "POST /compatibility/subjects/s/versions/1?verbose=true", &new).await;
    let conflict = checked["messages"][0].as_str().expect("a conflict");
    assert!(conflict.contains("price") && conflict.contains("default"), "{conflict}");
    assert!(rejected["error_code"] == 409 && rejected["message"].as_str().is_some_and(|text| text.contains(conflict)));
    assert_eq!(result(&broker, "POST /compatibility/subjects/s/versions/2", &new).await, 40402);

    let [old, new] = [json!({}), json!({ "a": { "type": "string" } })]
        .map(|properties| json!({ "schemaType": "JSON", "schema": json!({ "type": "object", "properties": properties }).to_string() }));
    assert_eq!(register(&broker, "s", &old).await, 409);
    assert_eq!(register(&broker, "j", &old).await, json!([2, 1]));
    assert_eq!(register(&broker, "j", &new).await, 409);
    expect(
        &broker,
        &[
            ("GET /config/j", json!(40408)),
            ("GET /config/j?defaultToGlobal=true", json!({ "compatibilityLevel": "BACKWARD" })),
        ],
    )
    .await;
    put(&broker, "/config/j", &json!({ "compatibilityPolicy": "LENIENT" })).await;
    put(&broker, "/config/j", &json!({ "compatibility": "FULL" })).await;
    assert_eq!(register(&broker, "j", &new).await, json!([3, 2]));
    let config = json!({ "compatibilityLevel": "FULL", "compatibilityPolicy": "LENIENT" });
    expect(
        &broker,
        &[("GET /config/j", config.clone()), ("DELETE /config/j", config), ("GET /config/j", json!(40408))],
    )
    .await;
}

#[tokio::test]
async fn a_deletion_is_soft_and_then_permanent_and_a_reference_prevents_both() {
    let broker = Harness::start(|_| {}).await;
    let int = with_field("a", "int");
    let long = with_field("a", "long");
    let list = json!({ "schema": r#"{"type":"array","items":"R"}"#, "references": [{ "name": "R", "subject": "s", "version": -1 }] });
    assert_eq!(register(&broker, "list", &list).await, 42201);
    register(&broker, "s", &int).await;
    assert_eq!(register(&broker, "list", &list).await, json!([2, 1]));
    assert_eq!(
        broker.get("/schemas/ids/2").await.json()["references"],
        json!([{ "name": "R", "subject": "s", "version": 1 }])
    );
    register(&broker, "s", &long).await;
    put(&broker, "/config/s", &json!({ "compatibility": "FULL" })).await;
    let rows = [
        ("GET /subjects/s/versions/1/referencedby", json!([2])),
        ("DELETE /subjects/s", json!(42206)),
        ("DELETE /subjects/s/versions/1", json!(42206)),
        ("DELETE /subjects/s/versions/2?permanent=true", json!(40407)),
        ("DELETE /subjects/s/versions/latest", json!(2)),
        ("DELETE /subjects/s/versions/2", json!(40406)),
        ("DELETE /subjects/s?permanent=true", json!(40405)),
        ("GET /subjects/s/versions/2", json!(40402)),
        ("GET /subjects/s/versions?deleted=true", json!([1, 2])),
        ("GET /subjects/s/versions?deletedOnly=true", json!([2])),
        ("GET /schemas/ids/3/subjects", json!([])),
        ("GET /schemas/ids/3/subjects?deleted=true", json!(["s"])),
        ("DELETE /subjects/list", json!([1])),
        ("GET /subjects?deletedOnly=true", json!(["list"])),
        ("GET /subjects/s/versions/1/referencedby", json!([])),
        ("DELETE /subjects/s", json!([1])),
        ("DELETE /subjects/s", json!(40404)),
        ("GET /config/s", json!(40408)),
        ("GET /subjects", json!([])),
        ("GET /subjects/s/versions", json!(40401)),
        // The list still decodes.
        ("DELETE /subjects/s?permanent=true", json!(42206)),
        ("DELETE /subjects/list?permanent=true", json!([1])),
        ("GET /schemas/ids/2", json!(40403)),
    ];
    expect(&broker, &rows).await;
    assert_eq!(broker.get("/subjects/s/versions/2?deleted=true").await.json()["deleted"], true);
    assert_eq!(result(&broker, "POST /subjects/s?deleted=true", &long).await["version"], 2);
    assert_eq!(register(&broker, "s", &int).await, json!([1, 3]));
    expect(&broker, &[("DELETE /subjects/s", json!([3])), ("DELETE /subjects/s?permanent=true", json!([1, 2, 3]))])
        .await;
    assert_eq!(register(&broker, "s", &int).await, json!([4, 1]));
}

#[tokio::test]
async fn only_the_mode_import_takes_ids_and_old_schemas_stay_known_in_each_mode() {
    let broker = Harness::start(|_| {}).await;
    let flawed = record(&json!([{ "name": "a", "type": "int", "default": null }]));
    let string = with_field("a", "string");
    assert_eq!(register(&broker, "s", &flawed).await, 42201);
    for numbers in [json!({ "id": 7 }), json!({ "version": 7 })] {
        assert_eq!(register(&broker, "s", &with(string.clone(), &numbers)).await, 42205);
    }
    put(&broker, "/mode", &json!({ "mode": "IMPORT" })).await;
    let respelled = json!({ "schema": format!(" {}", string["schema"].as_str().expect("text")) });
    for (schema, numbers, expected) in [
        (&flawed, json!({ "id": 7, "version": 3 }), json!([7, 3])),
        (&flawed, json!({ "id": 7, "version": 3 }), json!([7, 3])),
        (&string, json!({}), json!(42205)),
        (&string, json!({ "id": 7, "version": 4 }), json!(42205)),
        (&string, json!({ "id": 5, "version": 3 }), json!(42205)),
        (&string, json!({ "id": 5 }), json!([5, 4])),
        (&respelled, json!({ "id": 6 }), json!([6, 5])),
    ] {
        assert_eq!(register(&broker, "s", &with(schema.clone(), &numbers)).await, expected, "{numbers}");
    }
    put(&broker, "/mode", &json!({ "mode": "READONLY" })).await;
    let flawed = json!({ "schema": format!(" {}", flawed["schema"].as_str().expect("text")) });
    for (schema, expected) in [(&flawed, [7, 3]), (&string, [5, 4]), (&respelled, [6, 5])] {
        assert_eq!(register(&broker, "s", schema).await, json!(expected));
    }
    assert_eq!(register(&broker, "t", &with_field("b", "int")).await, 42205);
    assert_eq!(result(&broker, "PUT /config/s", &json!({ "compatibility": "NONE" })).await, 42205);
    let rows = [
        ("DELETE /subjects/s", json!(42205)),
        ("GET /mode/s", json!(40409)),
        ("GET /mode/s?defaultToGlobal=true", json!({ "mode": "READONLY" })),
    ];
    expect(&broker, &rows).await;
    put(&broker, "/mode/t", &json!({ "mode": "READWRITE" })).await;
    assert_eq!(register(&broker, "t", &with_field("b", "int")).await, json!([8, 1]));
    assert_eq!(result(&broker, "PUT /mode/t?force=False", &json!({ "mode": "IMPORT" })).await, 42205);
    put(&broker, "/mode/t?force=True", &json!({ "mode": "IMPORT" })).await;
}

#[tokio::test]
async fn protobuf_is_one_schema_as_text_and_as_a_descriptor() {
    let broker = Harness::start(|_| {}).await;
    let text = "syntax = \"proto3\";\n// An order.\nmessage Order { int64 id = 1; }\n";
    assert_eq!(register(&broker, "s", &json!({ "schemaType": "PROTOBUF", "schema": text })).await, json!([1, 1]));
    assert_eq!(broker.get("/schemas/ids/1/schema").await.body, text);
    let serialized = broker.get("/subjects/s/versions/1?format=serialized").await.json()["schema"].take();
    assert!(serialized != text && broker.get("/schemas/ids/1?format=serialized").await.json()["schema"] == serialized);
    assert_eq!(register(&broker, "t", &json!({ "schemaType": "PROTOBUF", "schema": serialized })).await, json!([1, 1]));
}

#[tokio::test]
async fn what_is_invalid_or_left_out_gets_an_error_and_stores_nothing() {
    let broker = Harness::start(|_| {}).await;
    let int = with_field("a", "int");
    register(&broker, "used", &int).await;
    let link = json!({ "name": "R", "subject": "used", "version": 1 });
    for (more, named) in [
        (json!({ "schema": "{" }), "invalid schema"),
        (json!({ "schema": null }), "/schema"),
        (json!({ "schemaType": "XML" }), "AVRO, PROTOBUF, JSON"),
        (json!({ "metadata": { "properties": { "owner": "a" } } }), "/metadata"),
        (json!({ "ruleSet": { "domainRules": [{ "type": "ENCRYPT" }] } }), "/ruleSet"),
        (json!({ "references": [with(link.clone(), &json!({ "version": 2 }))] }), "version 2 of subject used"),
        (json!({ "references": [with(link.clone(), &json!({ "name": "n".repeat(2_049) }))] }), "2048 bytes"),
        (json!({ "references": vec![&link; 101] }), "more than 100 references"),
        (json!({ "schemaType": "JSON", "schema": "{}", "references": [link] }), "type AVRO"),
    ] {
        let error = send(&broker, "POST /subjects/s/versions", &with(int.clone(), &more)).await.expect(422).json();
        assert!(
            error["error_code"] == 42201 && error["message"].as_str().is_some_and(|message| message.contains(named)),
            "{error}"
        );
    }
    for config in [
        json!({ "alias": "used" }),
        json!({ "defaultRuleSet": { "domainRules": [{}] } }),
        json!({ "compatibility": "x" }),
    ] {
        assert_eq!(result(&broker, "PUT /config/s", &config).await, 42203, "{config}");
    }
    assert_eq!(result(&broker, "PUT /mode/s", &json!({ "mode": "FORWARD" })).await, 42204);
    for subject in [":.context:s", "a%00b", &"é".repeat(128)] {
        assert_eq!(register(&broker, subject, &int).await, 42208);
    }
    let rows = [
        ("GET /subjects?deleted=true", json!(["used"])),
        ("GET /config/s", json!(40408)),
        ("GET /associations/resources/-/s?associationType=key&associationType=value", json!(404)),
        ("GET /contexts/other/subjects", json!(404)),
        ("GET /subjects/used/metadata", json!(404)),
        ("PUT /subjects", json!(405)),
    ];
    expect(&broker, &rows).await;
}

#[tokio::test]
async fn each_client_gets_a_media_type_and_fields_that_it_reads() {
    let broker = Harness::start(|_| {}).await;
    let int = with_field("a", "int");
    let path = "/subjects/s/versions";
    for (sent, accept, media) in [
        (
            OWN_MEDIA,
            "application/vnd.schemaregistry.v1+json, application/vnd.schemaregistry+json, application/json",
            OWN_MEDIA,
        ),
        ("application/vnd.schemaregistry+json", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", OWN_MEDIA),
        ("application/octet-stream", "application/vnd.schemaregistry+json", OWN_MEDIA),
        ("application/json; charset=utf-8", "application/json", "application/json"),
    ] {
        let request = broker.request(Method::POST, path).header("content-type", sent).header("accept", accept);
        let answer = broker.send(request.body(format!("\u{feff}{int}"))).await.expect(200);
        assert_eq!((answer.header("content-type"), answer.header("cache-control")), (media, "no-store"));
    }
    let old = broker.request(Method::POST, path).header("user-agent", "Java/1.8.0").json(&int);
    assert_eq!(broker.send(old).await.json(), json!({ "id": 1 }));
    let old = broker.request(Method::GET, "/subjects/s/versions/1").header("user-agent", "Java/1.8.0");
    let new = old.try_clone().expect("no body").header("confluent-accept-unknown-properties", "true");
    assert_eq!(broker.send(old).await.json(), with(int, &json!({ "subject": "s", "version": 1, "id": 1 })));
    assert!(broker.send(new).await.json()["guid"].is_string());
}

#[tokio::test]
async fn a_list_that_repeats_a_large_schema_too_often_needs_pages() {
    let broker = Harness::start(|_| {}).await;
    let large = json!({ "schemaType": "JSON", "schema": format!("{{}}{}", " ".repeat((1 << 20) - 2)) });
    assert_eq!(register(&broker, "0", &large).await, json!([1, 1]));
    for subject in 1..=64 {
        assert_eq!(
            register(&broker, &subject.to_string(), &json!({ "schemaType": "JSON", "schema": "{}" })).await,
            json!([1, 1])
        );
    }
    assert!(
        broker.get("/schemas").await.expect(400).json()["message"].as_str().is_some_and(|text| text.contains("limit"))
    );
    assert_eq!(broker.get("/schemas?offset=64").await.expect(200).json()[0]["schema"], large["schema"]);
}

#[tokio::test]
async fn a_producer_registers_with_its_token_as_the_password() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("orders").await;
    let token = broker.token("shop").await;
    broker.grant("shop", "produce", "orders").await;
    for (subject, password, status) in
        [("orders-value", &token.secret, 200), ("other-value", &token.secret, 403), ("orders-value", &token.id, 401)]
    {
        let request = broker.request_without_login(Method::POST, &format!("/subjects/{subject}/versions"));
        let answer = broker.send(request.basic_auth(&token.id, Some(password)).json(&with_field("a", "int"))).await;
        assert_eq!(answer.expect(status).json()["error_code"].as_u64(), (status != 200).then_some(status.into()));
    }
}
