//! `levada schema`, and schemas in `produce` and in the commands that print records.

mod import;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{Printed, Server, write_file};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
const WITH_NOTE: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"note","type":"string","default":""}]}"#;
const MONEY: &str = "syntax = \"proto3\";\nmessage Money {\n  int64 cents = 1;\n}\n";
const PAYMENT: &str =
    "syntax = \"proto3\"; import \"money.proto\"; message First {} message Payment { Money sum = 1; }";

/// Runs a command whose words have no spaces.
fn levada(server: &Server, words: &str) -> Printed {
    pipe(server, words, "")
}

fn pipe(server: &Server, words: &str, input: &str) -> Printed {
    server.pipe(&words.split(' ').collect::<Vec<_>>(), input)
}

fn register(server: &Server, subject_and_flags: &str, schema: &str) -> String {
    pipe(server, &format!("schema register {subject_and_flags} -"), schema).ok()
}

/// Returns the named fields of each object that a command lists.
fn fields(server: &Server, words: &str, names: &[&str]) -> Value {
    let list = levada(server, &format!("{words} --output=json")).json();
    list.as_array()
        .expect("a list")
        .iter()
        .map(|object| names.iter().map(|name| object[name].clone()).collect::<Value>())
        .collect()
}

#[test]
fn a_file_is_registered_as_people_save_it_and_its_ending_gives_the_type() {
    let server = Server::new(&[]);
    let dir = TempDir::new().expect("a temporary directory");
    assert_eq!(levada(&server, "schema list").ok(), "no subjects\n");
    let utf16 = format!("\u{feff}{ORDER}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (subject, name, bytes, kind, id) in [
        ("a-value", "order.AVSC", utf16, "AVRO", 1),
        ("b-value", "order.json", format!("\u{feff}{ORDER}").into_bytes(), "AVRO", 1),
        ("c-value", "any.json", br#"{"type":"object"}"#.to_vec(), "JSON", 2),
        ("shop/money", "money.proto", MONEY.replace('\n', "\r\n").into_bytes(), "PROTOBUF", 3),
        ("mac", "money.proto", format!("// Money.\n{MONEY}").replace('\n', "\r").into_bytes(), "PROTOBUF", 3),
    ] {
        let path = dir.path().join(name);
        write_file(&path, bytes);
        let out = server.levada(&["schema", "register", subject, path.to_str().expect("text")]).ok();
        assert_eq!(out, format!("the {kind} schema is version 1 of {subject}, with id {id}\n"));
    }
    let exported = json!({ "subject": "a-value", "version": 1, "id": 1, "schema": ORDER }).to_string();
    for (text, remedy) in
        [(exported, "jq -r .schema"), (ORDER.replace(r#""type":"record","#, ""), r#""type": "record""#)]
    {
        let path = dir.path().join("wrong.json");
        write_file(&path, text);
        let error = server.levada(&["schema", "register", "d", path.to_str().expect("text")]).failed(2);
        assert!(error.contains(remedy), "{error}");
    }
    assert!(pipe(&server, "schema register d -", ORDER).failed(2).contains("add --type"));
    register(&server, "d --type=protobuf --reference=money.proto=shop/money", PAYMENT);
    let listed = levada(&server, "schema list").ok();
    assert!(listed.contains("c-value     1        2   JSON      active\n"), "{listed}");
    assert_eq!(levada(&server, "schema show --id 3").ok(), MONEY);
    let shown = levada(&server, "schema show d");
    assert_eq!(shown.err, "version 1 of d, id 4, PROTOBUF\nreference money.proto=shop/money@1\n");
    assert_eq!(levada(&server, "schema show d --version 1 --output=json").json()["schema"], PAYMENT);
    let error = levada(&server, "schema show e").failed(1);
    assert!(error.contains("(40401)\nhint: `levada schema list`"), "{error}");
}

#[test]
fn config_decides_what_is_registered_and_a_deletion_has_two_steps() {
    let server = Server::new(&[]);
    register(&server, "s --type=avro", ORDER);
    let required = WITH_NOTE.replace(r#","default":"""#, "");
    let error = pipe(&server, "schema register s --type=avro -", &required).failed(1);
    assert!(error.contains("note") && error.contains("hint: `levada schema config"), "{error}");
    levada(&server, "schema config --policy=lenient").ok();
    let rules = levada(&server, "schema config s --compatibility=none --mode=readonly").ok();
    assert_eq!(rules, "SETTING        VALUE\ncompatibility  NONE\npolicy         LENIENT\nmode           READONLY\n");
    pipe(&server, "schema register s --type=avro -", &required).failed(1);
    levada(&server, "schema config s --compatibility=forward --mode=readwrite").ok();
    register(&server, "s --type=avro", &required);
    let rules = levada(&server, "schema config s --reset --output=json").json();
    assert_eq!(rules, json!({ "compatibility": "BACKWARD", "policy": "LENIENT", "mode": "READWRITE" }));

    assert!(levada(&server, "schema delete s --version 1 --permanent").failed(1).contains("without --permanent"));
    assert_eq!(levada(&server, "schema delete s --version 1").ok(), "deleted version 1 of s softly\n");
    assert_eq!(fields(&server, "schema list s", &["version"]), json!([[2]]));
    assert!(levada(&server, "schema list s --deleted").ok().contains("deleted"));
    levada(&server, "schema delete s").ok();
    assert_eq!(levada(&server, "schema delete s --permanent").ok(), "deleted 2 versions of s permanently\n");
    assert!(levada(&server, "schema list s --deleted").failed(1).contains("has no versions"));
}

#[test]
fn a_dry_run_ends_with_status_1_for_each_kind_of_finding() {
    let server = Server::new(&[]);
    levada(&server, "topic create orders").ok();
    pipe(&server, "produce orders", r#"{"id":1,"note":"a"} {"id":"two"}"#).ok();
    let dry_run = "schema dry-run orders-value --type=avro -";
    let failed = pipe(&server, dry_run, ORDER);
    assert!(failed.code == Some(1) && failed.out.contains("2 records read, 1 failed\n  orders 0:1: "), "{failed:?}");
    levada(&server, "topic truncate orders --before 0:2").ok();
    assert_eq!(pipe(&server, dry_run, ORDER).ok(), "compatible\n0 records read, 0 failed\n0 columns would break\n");
    register(&server, "orders-value --type=avro", WITH_NOTE);
    let other = pipe(&server, &format!("{dry_run} --output=json"), r#""int""#);
    assert!(other.code == Some(1) && other.out.contains("\"compatible\": false"), "{other:?}");
    server.levada(&["sql", "CREATE STREAM o WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='AVRO')"]).ok();
    let broken = pipe(&server, dry_run, ORDER);
    assert!(broken.code == Some(1) && broken.out.contains("  declaration o, column note: "), "{broken:?}");
}

#[test]
fn produce_encodes_and_the_commands_that_print_records_decode() {
    let server = Server::new(&[]);
    levada(&server, "topic create t --config cleanup.policy=compact").ok();
    register(&server, "t-value --type=avro", ORDER);
    register(&server, "t-value --type=avro", WITH_NOTE);
    register(&server, "t-key --type=avro", r#""string""#);
    let produce = "produce t --key-separator=: --key-schema=latest --value-schema";
    let printed = pipe(&server, &format!("{produce}=latest"), "a:{\"id\":1}\nb:{\"id\":\"x\"}\nc:{\"id\":3}\n");
    assert!(printed.out.starts_with("2 stored, 1 rejected") && printed.err.starts_with("line 2: "), "{printed:?}");
    pipe(&server, &format!("{produce}=1"), "d:{\"id\":4}").ok();
    assert!(levada(&server, &format!("{produce}=newest")).failed(2).contains("expected latest"));
    let expected = "a={\"id\":1,\"note\":\"\"}\nc={\"id\":3,\"note\":\"\"}\nd={\"id\":4}\n";
    for flags in ["--from=earliest", "--partition=0", "--group=g", "--follow --from=earliest --max=3"] {
        assert_eq!(levada(&server, &format!("consume t --key-separator== {flags}")).ok(), expected, "{flags}");
    }
    assert_eq!(levada(&server, "topic lookup t d").ok(), "{\"id\":4}\n");
    assert_eq!(fields(&server, "consume t", &["value_base64"])[2], json!(["AAAAAAEI"]));

    pipe(&server, "produce t --format=records", r#"{"key":"e","value_base64":"AAAAAAEICA=="}"#).ok();
    assert!(levada(&server, "consume t").err.starts_with("warning: the value of t 0:3 is not decoded: "));
}

#[test]
fn a_copy_keeps_the_stored_bytes_and_a_change_of_one_form_is_rejected() {
    let server = Server::new(&[]);
    for topic in ["t", "copy"] {
        levada(&server, &format!("topic create {topic}")).ok();
    }
    register(&server, "money --type=protobuf", MONEY);
    register(&server, "t-value --type=protobuf --reference=money.proto=money@1", PAYMENT);
    register(&server, "t-key --type=avro", ORDER);
    let produce = "produce t --key-separator=| --key-schema=latest --value-schema=latest --value-message=Payment";
    pipe(&server, produce, r#"{"id":1}|{"sum":{"cents":500}}"#).ok();
    let read = levada(&server, "consume t --output=ndjson").ok();
    pipe(&server, "produce copy --format=records", &read).ok();
    levada(&server, "topic alter copy --config schema.decode=any").ok();
    let names = ["key_base64", "value_base64", "value_message"];
    assert_eq!(fields(&server, "consume copy", &names), fields(&server, "consume t", &names));

    let changed = read.replace("\"cents\":500", "\"cents\":7");
    assert!(pipe(&server, "produce t --format=records", &changed).failed(1).contains("differ"));
    let mut changed: Value = serde_json::from_str(&changed).expect("JSON");
    changed.as_object_mut().expect("an object").remove("value_base64");
    pipe(&server, "produce t --format=records", &changed.to_string()).ok();
    assert_eq!(
        fields(&server, "consume t", &["value", "value_message"])[1],
        json!([{ "sum": { "cents": 7 } }, "Payment"])
    );
}
