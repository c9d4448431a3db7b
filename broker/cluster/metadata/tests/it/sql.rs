//! Declarations, the parts of SQL in documents, and the stages of queries.

use std::assert_matches;
use std::sync::Arc;

use levada_metadata::{Command, ProcessorSpec, Refusal, StateImage, StateLayout, find_cycle};
use levada_model::{ModuleName, Principal, ProcessorName, TopicId, TopicName};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::naive::nothing;

fn called(name: &str) -> ProcessorName {
    ProcessorName::new(name).expect("a name")
}

/// A spec from its stored form, with these fields added.
fn spec(source: &str, sink: &str, aggregate: &Value, more: Value) -> Arc<ProcessorSpec> {
    let mut spec = json!({
        "sources": [{ "topic": source, "start": "earliest" }], "steps": [], "sink": sink,
        "aggregation": { "aggregate": aggregate, "emit": "changes", "sink_key": "group" },
        "on_error": { "attempts": 1, "then": "skip" }, "guarantee": "exactly_once", "commit_interval_ms": 1, "document": "{}",
    });
    let Value::Object(more) = more else { panic!("expected an object") };
    spec.as_object_mut().expect("an object").extend(more);
    Arc::new(serde_json::from_value(spec).expect("a stored form"))
}

fn layout(id: u128, has_rows: bool) -> StateLayout {
    let [change_log, rows] = [id, id + 1].map(|id| TopicId(Uuid::from_u128(id)));
    StateLayout { task_count: 2, change_log, groups: None, rows: has_rows.then_some(rows), positions: Vec::new() }
}

fn put(name: &str, spec: Arc<ProcessorSpec>, layout: StateLayout) -> Command {
    Command::PutProcessor {
        name: called(name),
        owner: Principal::anonymous(),
        spec,
        layout: Some(layout),
        processors_max: None,
    }
}

fn declare(declaration: Option<&str>) -> Command {
    let declaration = declaration.map(|text| Arc::new(text.to_owned()));
    Command::Declare { name: TopicName::new("q").expect("a name"), declaration }
}

/// The query `q`, with two stages.
fn create_query(source: &str, sink: &str) -> Command {
    let query = json!({ "stages": ["q.1", "q"], "topics": [source], "reads": [], "writes": "q", "statement": "" });
    let sql = json!({ "sql": { "fixed": [], "query": query } });
    let table = json!({ "table": "{}" });
    let first = put("q.1", spec(source, "__processor.q.1.rows", &table, sql.clone()), layout(10, true));
    let last = put("q", spec("__processor.q.1.rows", sink, &table, sql), layout(20, false));
    Command::All(vec![declare(Some("{}")), first, last])
}

#[test]
fn a_list_of_commands_changes_nothing_if_its_last_one_is_refused() {
    let mut image = nothing();
    let refused = image.apply(&create_query("a", "a"));
    assert_matches!(refused, Err(Refusal::ProcessorCycle(_)));
    assert_eq!(image, nothing());
}

/// Nodes of 0.4.0 store such a processor, so a refusal would give the nodes of a mixed cluster different images.
#[test]
fn a_cycle_through_dead_letters_with_state_is_found_but_not_refused() {
    let table = json!({ "table": "{}" });
    let first = spec("in", "out", &table, json!({ "on_error": { "attempts": 1, "then": { "dead_letter": null } } }));
    let retry = spec("p.state-dead-letter", "in", &table, json!({}));
    assert!(find_cycle(&called("retry"), &retry, [(&called("p"), &*first)].into_iter()).is_some());
    let mut image = nothing();
    image.apply(&put("p", first, layout(10, false))).expect("it is stored");
    image.apply(&put("retry", retry, layout(20, false))).expect("it is stored");
}

#[test]
fn the_topic_between_two_stages_belongs_to_the_generation_of_its_writer() {
    let mut image = nothing();
    let first = called("q.1");
    image.apply(&create_query("a", "b")).expect("it has no cycle");
    let rows = StateLayout::rows_name(&first);
    assert!(StateLayout::is_rows(&rows) && !StateLayout::is_rows(&StateLayout::groups_name(&called("rows"))));
    assert_eq!((Some(image.topics[&rows].id), image.topics[&rows].active_count()), (layout(10, true).rows, 2));

    image.apply(&Command::ResetProcessor { name: first.clone(), layout: layout(30, true) }).expect("it has state");
    assert_eq!(Some(image.topics[&rows].id), layout(30, true).rows);
    image.apply(&Command::DeleteProcessor { name: first.clone(), keep_state: true }).expect("it exists");
    assert_eq!(image.stages(&called("q")), [first.clone(), called("q")]);
    image.apply(&Command::DeleteProcessor { name: first, keep_state: false }).expect("its state was kept");
    assert_eq!((image.topics.get(&rows), image.stages(&called("q"))), (None, vec![called("q")]));
}

#[test]
fn only_the_fixed_parts_of_sql_conflict_with_a_state() {
    let sql = json!({ "sql": { "text": "1" } });
    let old = spec("a", "b", &sql, json!({ "sql": { "fixed": [["/x", "1"]] } }));
    let state = StateImage {
        generation: 1,
        layout: layout(1, false),
        is_empty: false,
        is_regrouping: false,
        restored: None,
        pinned_version: None,
        spec: old,
    };
    for (aggregate, fixed, conflict) in [
        (json!({ "sql": { "text": "2" } }), json!([["/x", "1"]]), None),
        (sql.clone(), json!([["/x", "2"]]), Some("/x")),
        (sql.clone(), json!([]), Some("/x")),
        (sql.clone(), json!([["/x", "1"], ["/y", "1"]]), Some("/y")),
        (json!({ "sql": { "text": "1", "module": ["m", "{}"] } }), json!([["/x", "1"]]), Some("/aggregate")),
        (json!({ "table": "1" }), json!([["/x", "1"]]), Some("/table")),
    ] {
        let next = spec("a", "b", &aggregate, json!({ "sql": { "fixed": fixed } }));
        assert_eq!(state.conflict(&next).as_deref(), conflict, "{aggregate} {fixed}");
    }
}

#[test]
fn each_part_of_sql_names_its_modules() {
    let count = json!("count");
    let call = json!({ "call": { "module": "m", "config": "{}", "text": "{}" } });
    for (aggregate, more, modules) in [
        (&count, json!({}), 0),
        (&count, json!({ "sql": { "row": "{}", "fixed": [] } }), 0),
        (&count, json!({ "sql": { "sink_row": "{}", "fixed": [] } }), 0),
        (&count, json!({ "steps": [{ "select": "{}" }] }), 0),
        (&count, json!({ "steps": [call] }), 1),
        (&json!({ "sql": { "text": "{}", "module": ["m", "{}"] } }), json!({}), 1),
        (&json!({ "join": { "text": "{}", "steps": [[call], [call]] } }), json!({}), 2),
        (&json!({ "table": "{}" }), json!({}), 0),
    ] {
        assert_eq!(spec("a", "b", aggregate, more).modules().count(), modules);
    }
}

#[test]
fn the_bytes_of_declarations_stay_as_they_are() {
    let function = Command::DeclareFunction { name: ModuleName::new("f").expect("a name"), declaration: None };
    let command = Command::All(vec![declare(Some("{}")), function]);
    let bytes = r#"{"format":19,"command":{"all":[{"declare":{"name":"q","declaration":"{}"}},{"declare_function":{"name":"f","declaration":null}}]}}"#;
    assert_eq!(String::from_utf8(command.to_bytes()).expect("JSON"), bytes);
    assert_eq!(Command::from_bytes(bytes.as_bytes()), Ok(command));
}

#[test]
fn the_limit_of_processors_is_that_of_the_command_or_else_200() {
    let mut image = nothing();
    let spec = spec("a", "b", &json!({ "table": "{}" }), json!({}));
    for (processors_max, expected) in [(Some(3), 3), (None, 200), (Some(202), 202), (Some(3), 202)] {
        let refusal = (0..1_000).find_map(|number| {
            let name = called(&format!("p{number}"));
            let owner = Principal::anonymous();
            let layout = Some(layout(2 * number, false));
            image.apply(&Command::PutProcessor { name, owner, spec: spec.clone(), layout, processors_max }).err()
        });
        assert_eq!((refusal, image.processors.len()), (Some(Refusal::TooManyProcessors), expected));
    }
}
