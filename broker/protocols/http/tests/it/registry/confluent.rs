//! The requests of Confluent's serializers and converters, and what its registry holds. The texts and the bytes are
//! those of its release 8.3.1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::{Value, json};

use super::{expect, put, record, register, result, send, with, with_field};
use crate::harness::Harness;

const OUTER: &str = "syntax = 'proto3'; message Outer { map<string, string> m = 1; message A { int32 a = 1; } message B { int32 b = 1; } }";
/// A schema as Java prints it from the descriptor of a generated class.
const OUTER_OF_JAVA: &str = r#"syntax = "proto3"; message Outer { repeated .Outer.MEntry m = 1;
    message MEntry { option map_entry = true; string key = 1; string value = 2; } message A { int32 a = 1; } message B { int32 b = 1; } }"#;

fn protobuf(text: impl Into<Value>) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": text.into() })
}

/// The id that a `POST` to `/subjects/PATH` returns, or the code of its error.
async fn id_of(broker: &Harness, path: &str, body: &Value) -> Value {
    let mut result = result(broker, &format!("POST /subjects/{path}"), body).await;
    if result.is_object() { result["id"].take() } else { result }
}

/// What Python sends for a text.
async fn descriptor_of(text: &str) -> Value {
    let other = Harness::start(|_| {}).await;
    register(&other, "s", &protobuf(text)).await;
    protobuf(other.get("/schemas/ids/1?format=serialized").await.json()["schema"].take())
}

async fn import(broker: &Harness, subject: &str, body: Value, id: u32) -> Value {
    put(broker, "/mode?force=true", &json!({ "mode": "IMPORT" })).await;
    let imported =
        result(broker, &format!("POST /subjects/{subject}/versions"), &with(body, &json!({ "id": id }))).await;
    put(broker, "/mode", &json!({ "mode": "READWRITE" })).await;
    imported
}

/// The message of a record with this nested index: for the broker, and for Java, which counts the messages in the text
/// of the id.
async fn nested_message(broker: &Harness, id: u8, index: u8) -> [String; 2] {
    let topic = format!("t{id}-{index}");
    let created = json!({ "name": topic, "partitions": 1, "config": { "schema.decode": "any" } });
    broker.json(Method::POST, "/v1/topics", &created).await.expect(201);
    let records = json!({ "records": [{ "value_base64": STANDARD.encode([0, 0, 0, 0, id, 4, 0, 2 * index]) }] });
    broker.json(Method::POST, &format!("/v1/topics/{topic}/records"), &records).await.expect(200);
    let read = broker.get(&format!("/v1/topics/{topic}/partitions/0/records?offset=earliest")).await.json();
    let described = broker.get(&format!("/schemas/ids/{id}")).await.json();
    let block = described["schema"].as_str().expect("a text").split("message ").nth(2 + usize::from(index));
    [
        read["records"][0]["value_message"].as_str().expect("it decodes").to_owned(),
        format!("Outer.{}", &block.expect("a block")[..1]),
    ]
}

#[tokio::test]
async fn the_text_of_an_id_gives_java_and_the_broker_the_message_that_its_producers_write() {
    let broker = Harness::start(|_| {}).await;
    let python = descriptor_of(OUTER).await;
    for (subject, first) in [("a", python.clone()), ("b", protobuf(OUTER)), ("c", protobuf(OUTER_OF_JAVA))] {
        for body in [&first, &python, &protobuf(OUTER), &protobuf(OUTER_OF_JAVA)] {
            assert_eq!(register(&broker, subject, body).await, json!([1, 1]));
        }
    }
    assert_eq!(
        [nested_message(&broker, 1, 1).await, nested_message(&broker, 1, 2).await],
        [["Outer.A"; 2], ["Outer.B"; 2]]
    );
    // Java's serializer counts in the text of this response.
    let registered = result(&broker, "POST /subjects/a/versions", &protobuf(OUTER)).await;
    assert_eq!(registered["schema"], broker.get("/schemas/ids/1").await.json()["schema"]);

    // With `normalize`, Java counts no map, so it needs another id.
    let refusal = send(&broker, "POST /subjects/a?normalize=true", &protobuf(OUTER_OF_JAVA)).await.json();
    assert_eq!(refusal["error_code"], 40403);
    assert!(refusal["message"].to_string().contains("readers would take one message for another"), "{refusal}");
    for path in ["a/versions?normalize=true", "a?normalize=true"] {
        assert_eq!(id_of(&broker, path, &protobuf(OUTER_OF_JAVA)).await, 2);
        assert_eq!(id_of(&broker, path, &python).await, 1);
    }
    assert_eq!(
        [nested_message(&broker, 2, 0).await, nested_message(&broker, 2, 1).await],
        [["Outer.A"; 2], ["Outer.B"; 2]]
    );
}

#[tokio::test]
async fn an_imported_text_counts_no_map_and_a_producer_that_counts_it_gets_another_id() {
    let broker = Harness::start(|_| {}).await;
    import(&broker, "s", protobuf(OUTER), 7).await;
    assert_eq!(broker.get("/schemas/ids/7").await.json()["schema"], OUTER);
    assert_eq!(
        [nested_message(&broker, 7, 0).await, nested_message(&broker, 7, 1).await],
        [["Outer.A"; 2], ["Outer.B"; 2]]
    );
    assert_eq!(id_of(&broker, "other/versions", &protobuf(OUTER)).await, 7);
    assert_eq!(id_of(&broker, "s/versions", &protobuf(format!("// The file.\n{OUTER}"))).await, 7);
    assert_eq!(id_of(&broker, "s/versions?normalize=true", &protobuf(OUTER_OF_JAVA)).await, 7);
    let python = descriptor_of(OUTER).await;
    assert_eq!(id_of(&broker, "s?normalize=true", &python).await, 7);
    assert_eq!(id_of(&broker, "s", &python).await, 40403);
    assert_eq!(id_of(&broker, "s/versions", &python).await, 8);
}

#[tokio::test]
async fn connect_finds_a_schema_whose_last_map_it_has_printed_before_the_nested_messages() {
    let broker = Harness::start(|_| {}).await;
    let last = "map<int32, bool> last = 2;";
    register(&broker, "s", &protobuf(OUTER.replace("b = 1; }", &format!("b = 1; }} {last}")))).await;
    assert_eq!(id_of(&broker, "s", &protobuf(OUTER_OF_JAVA.replace("m = 1;", &format!("m = 1; {last}")))).await, 1);
}

#[tokio::test]
async fn a_lookup_accepts_other_indexes_only_for_the_types_of_fields() {
    let broker = Harness::start(|_| {}).await;
    let [file, java] = [OUTER, OUTER_OF_JAVA].map(|text| protobuf(text.replace("m = 1;", "m = 1; A a = 2; B b = 3;")));
    register(&broker, "s", &file).await;
    assert_eq!(id_of(&broker, "s?normalize=true", &java).await, 1);
    assert_eq!(id_of(&broker, "s/versions?normalize=true", &java).await, 2);
}

#[tokio::test]
async fn a_oneof_may_stand_anywhere_and_the_order_of_fields_counts_only_for_a_registration_without_normalize() {
    let broker = Harness::start(|_| {}).await;
    let [file, printed, unsorted] = [
        "int32 id = 1; oneof how { string card = 2; string iban = 3; } int32 cents = 4;",
        "int32 id = 1; int32 cents = 4; oneof how { string card = 2; string iban = 3; }",
        "int32 cents = 4; int32 id = 1; oneof how { string iban = 3; string card = 2; }",
    ]
    .map(|fields| format!("syntax = 'proto3'; message Pay {{ {fields} }}"));
    import(&broker, "p", protobuf(printed), 254).await;
    assert_eq!(register(&broker, "p", &descriptor_of(&file).await).await, json!([254, 1]));

    let [sorted, reversed] = [r#""a":{},"b":{}"#, r#""b":{},"a":{}"#]
        .map(|properties| json!({ "schemaType": "JSON", "schema": format!(r#"{{"properties":{{{properties}}}}}"#) }));
    import(&broker, "j", sorted, 253).await;
    for (subject, body, id, next) in [("p", protobuf(unsorted), 254, 255), ("j", reversed, 253, 256)] {
        let [path, config] = [format!("{subject}/versions"), format!("/config/{subject}")];
        assert_eq!(id_of(&broker, subject, &body).await, id);
        assert_eq!(id_of(&broker, &format!("{path}?normalize=True"), &body).await, id);
        put(&broker, &config, &json!({ "normalize": true })).await;
        assert_eq!(id_of(&broker, &path, &body).await, id);
        put(&broker, &config, &json!({ "normalize": false })).await;
        assert_eq!(id_of(&broker, &path, &body).await, next);
    }
}

#[tokio::test]
async fn an_avro_schema_is_found_and_returned_with_its_references_written_out() {
    let broker = Harness::start(|_| {}).await;
    let cents = json!([{ "name": "cents", "type": { "type": "int", "doc": "Java drops this." } }]);
    let money = json!({ "type": "record", "name": "Money", "fields": cents });
    register(&broker, "money", &json!({ "schema": money.to_string() })).await;
    let order = r#"{"type":"record","name":"shop.Order","fields":[{"name":"a","type":["null",MONEY]},{"name":"b","type":"int"}]}"#;
    let references = json!([{ "name": "Money", "subject": "money", "version": 1 }]);
    register(&broker, "s", &json!({ "schema": order.replace("MONEY", r#""Money""#), "references": references })).await;

    let inline = r#"{"type":"record","name":"Money","namespace":"","fields":[{"name":"cents","type":"int"}]}"#;
    let java = json!({ "schema": order.replace("MONEY", inline) });
    let resolved = json!({ "schema": broker.get("/schemas/ids/2?format=resolved").await.json()["schema"] });
    for body in [&java, &resolved] {
        assert_eq!([id_of(&broker, "s", body).await, id_of(&broker, "s/versions", body).await], [2, 2]);
    }
    assert_eq!(id_of(&broker, "money", &json!({ "schema": inline })).await, 1);
    assert_eq!(
        id_of(&broker, "s", &json!({ "schema": order.replace("MONEY", &inline.replace("int", "long")) })).await,
        40403
    );
}

#[tokio::test]
async fn an_import_keeps_a_schema_that_does_not_compile_with_its_id_and_its_guid() {
    let broker = Harness::start(|_| {}).await;
    let broken = protobuf("syntax = \"proto3\";\n\nmessage M {\n  int32 a = 1;\n  Lost b = 2;\n}\n");
    assert_eq!(register(&broker, "s", &broken).await, 42201);
    let guid = "9dd4917f-f869-3a34-8c90-f3f5adc886f5";
    let numbered = json!({ "guid": guid, "metadata": { "properties": { "confluent:version": "1" } } });
    let imported = import(&broker, "s", with(broken.clone(), &numbered), 9).await;
    assert!(imported["warnings"][0].as_str().is_some_and(|warning| warning.contains("cannot decode")), "{imported}");
    assert_eq!(broker.get(&format!("/schemas/guids/{guid}")).await.json()["schema"], broken["schema"]);
    for path in ["s", "s?normalize=true", "s/versions"] {
        assert_eq!(id_of(&broker, path, &broken).await, 9);
    }
    assert_eq!(import(&broker, "s", protobuf("message M {"), 9).await, 42205);
    assert_eq!(import(&broker, "s", with(broken, &json!({ "guid": "x" })), 10).await, 42201);
}

#[tokio::test]
async fn the_parameters_and_configs_of_confluent_have_their_effects() {
    let broker = Harness::start(|_| {}).await;
    for (subject, kind) in [("a", "int"), ("b", "int"), ("b", "long")] {
        register(&broker, subject, &with_field("a", kind)).await;
    }
    expect(&broker, &[("DELETE /subjects/b/versions/2", json!(2)), ("GET /subjects?limit=0", json!(["a", "b"]))]).await;
    assert_eq!(broker.get("/subjects/b/versions/latest?deleted=true").await.json()["version"], 1);
    let described = broker.get("/schemas/ids/1?fetchMaxId=true&subject=b").await.json();
    assert_eq!(json!([described["subject"], described["version"], described["maxId"]]), json!(["b", 1, 2]));

    let flawed = record(&json!([{ "name": "a", "type": "int", "default": null }]));
    put(&broker, "/config/lax", &json!({ "validateNewSchemas": false })).await;
    let broker = broker.restart(|_| {}).await;
    assert_eq!(
        [id_of(&broker, "lax/versions", &flawed).await, id_of(&broker, "c/versions", &flawed).await],
        [3, 42201]
    );
    assert_eq!(broker.get("/config/lax").await.json()["validateNewSchemas"], false);
}
