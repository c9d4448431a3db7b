//! `levada produce` with a table and a schema, and the warnings of `levada schema`.

use std::assert_matches;

use serde_json::json;

use crate::program::{Printed, Server};

const ROW: &str = r#"{"type":"record","name":"Row","fields":[{"name":"id","type":"long"},{"name":"zip","type":"string"},{"name":"kind","type":"Kind"}]}"#;

fn pipe(server: &Server, words: &str, input: &str) -> Printed {
    server.pipe(&words.split(' ').collect::<Vec<_>>(), input)
}

#[test]
fn the_schema_types_the_cells_and_each_bad_line_gets_its_own_reason() {
    let server = Server::new(&[]);
    pipe(&server, "topic create t --config schema.required=value", "").ok();
    pipe(&server, "schema register kind --type avro -", r#"{"type":"enum","name":"Kind","symbols":["TRUE"]}"#).ok();
    pipe(&server, "schema register t-value --type avro --reference Kind=kind -", ROW).ok();
    let table = "ID,Zip,kind\nfirst,1,TRUE\n9007199254740993,10115,TRUE\nthird,3,TRUE\n";
    let printed = pipe(&server, "produce t --format csv --linger-ms 1000", table);
    let lines: Vec<_> = printed.err.lines().collect();
    assert_matches!(lines[..], [a, b] if a.contains("first") && !a.contains("third") && !b.contains("first"),
        "{lines:?}");
    let stored = pipe(&server, "consume t --output ndjson", "").json();
    assert_eq!(stored["value"], json!({ "id": 9_007_199_254_740_993_u64, "zip": "10115", "kind": "TRUE" }));
}

#[test]
fn the_dry_run_the_registration_and_the_topic_name_a_rule_that_is_not_checked() {
    let server = Server::new(&[]);
    pipe(&server, "topic create t --config schema.required=value", "").ok();
    let schema = r#"{"required":["id"],"properties":{"a":{"pattern":"\\p{InGreek}"}}}"#;
    for command in ["schema dry-run t-value --type json -", "schema register t-value --type json -", "topic describe t"]
    {
        let printed = pipe(&server, command, schema);
        assert!(format!("{}{}", printed.out, printed.err).contains("does not check it"), "{command}");
    }
    assert!(pipe(&server, "produce t", "{}").err.contains("required"));
}
