//! Which documents fit the state of a processor, and its generations.

use std::sync::Arc;

use levada_metadata::{Command, Image, ProcessorSpec, Refusal, StateImage, StateLayout};
use levada_model::{Principal, ProcessorName, TopicId};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::naive::nothing;

const SHAPE: &str = "/aggregation/window/shape";
const AGGREGATE: &str = "/aggregation/aggregate";

/// A count in hopping windows, with one part of its stored form replaced.
fn spec(pointer: &str, value: Value) -> Arc<ProcessorSpec> {
    let window = json!({ "shape": hopping(10, 5), "grace_ms": 0 });
    let mut spec = json!({
        "sources": [{ "topic": "a", "start": "earliest" }], "timestamp": null, "steps": [], "sink": "b",
        "aggregation": { "group_by": null, "window": window, "aggregate": "count", "emit": "changes", "sink_key": "window" },
        "on_error": { "attempts": 1, "then": "skip" }, "guarantee": "exactly_once", "commit_interval_ms": 1, "document": "{}",
    });
    *spec.pointer_mut(pointer).expect("a field") = value;
    Arc::new(serde_json::from_value(spec).expect("a stored form"))
}

fn hopping(size_ms: u64, advance_ms: u64) -> Value {
    json!({ "hopping": { "size_ms": size_ms, "advance_ms": advance_ms } })
}

fn module(name: &str, config: &str) -> Value {
    json!({ "module": { "module": name, "config": config } })
}

fn layout(id: u128) -> StateLayout {
    StateLayout {
        task_count: 2,
        change_log: TopicId(Uuid::from_u128(id)),
        groups: None,
        rows: None,
        positions: Vec::new(),
    }
}

fn name() -> ProcessorName {
    ProcessorName::new("p").expect("a name")
}

/// Puts a document with windows of this size. Returns the generation of the state.
fn put(image: &mut Image, size_ms: u64) -> Result<u64, Refusal> {
    let spec = spec(SHAPE, hopping(size_ms, 5));
    let layout = Some(layout(size_ms.into()));
    image.apply(&Command::PutProcessor {
        name: name(),
        owner: Principal::anonymous(),
        spec,
        layout,
        processors_max: None,
    })?;
    Ok(image.states[&name()].generation)
}

#[test]
fn a_conflict_names_the_field_on_which_the_state_depends() {
    let mut cases = vec![
        ("/sink", json!("b"), json!("c"), None),
        ("/sources/0/start", json!("earliest"), json!("latest"), None),
        ("/steps", json!([]), json!([{ "rekey": { "one": "/k" } }]), None),
        ("/aggregation/window/grace_ms", json!(0), json!(9), None),
        (AGGREGATE, module("m", r#"{"a":1,"b":2}"#), module("m@2", r#"{"b": 2, "a": 1}"#), None),
        (AGGREGATE, module("m", "{}"), module("m", r#"{"a":1}"#), Some("/aggregate")),
        (AGGREGATE, module("m", "{}"), module("n", "{}"), Some("/aggregate")),
        (AGGREGATE, json!({ "sum": "/a" }), json!({ "sum": "/b" }), Some("/aggregate")),
        ("/sources/0/topic", json!("a"), json!("c"), Some("/sources")),
        ("/timestamp", json!(null), json!("/at"), Some("/timestamp")),
        ("/aggregation/group_by", json!(null), json!({ "one": "/k" }), Some("/group_by")),
        ("/aggregation/emit", json!("changes"), json!("final"), Some("/emit")),
        (SHAPE, hopping(10, 5), hopping(20, 5), Some("/window/hopping/size_ms")),
        (SHAPE, hopping(10, 5), hopping(10, 2), Some("/window/hopping/advance_ms")),
        (SHAPE, hopping(10, 5), json!({ "session": { "gap_ms": 10 } }), Some("/window")),
    ];
    for conflict in ["/window/tumbling/size_ms", "/window/sliding/difference_ms", "/window/session/gap_ms"] {
        let (kind, field) = conflict["/window/".len()..].split_once('/').expect("two names");
        cases.push((SHAPE, json!({ kind: { field: 1 } }), json!({ kind: { field: 2 } }), Some(conflict)));
    }
    for (pointer, old, new, conflict) in cases {
        let state = StateImage {
            generation: 1,
            layout: layout(1),
            is_empty: false,
            is_regrouping: false,
            restored: None,
            pinned_version: None,
            spec: spec(pointer, old),
        };
        assert_eq!(state.conflict(&spec(pointer, new.clone())).as_deref(), conflict, "{pointer} = {new}");
    }
}

#[test]
fn any_document_may_follow_a_reset_until_the_processor_runs_again() {
    let conflict = Err(Refusal::StateConflict { field: "/window/hopping/size_ms".to_owned() });
    let mut image = nothing();
    assert_eq!(put(&mut image, 10), Ok(1));
    assert_eq!(put(&mut image, 20), conflict);
    image.apply(&Command::ResetProcessor { name: name(), layout: layout(1) }).expect("it has state");
    assert_eq!(put(&mut image, 20), Ok(3));
    image.apply(&Command::PauseProcessor { name: name(), paused: false }).expect("it exists");
    assert_eq!(put(&mut image, 30), conflict);

    image.apply(&Command::DeleteProcessor { name: name(), keep_state: true }).expect("it exists");
    assert_eq!(put(&mut image, 30), conflict);
    assert_eq!(put(&mut image, 20), Ok(3));
    image.apply(&Command::DeleteProcessor { name: name(), keep_state: false }).expect("it exists");
    assert_eq!((image.states.len(), image.topics.len(), image.deletions.len()), (0, 0, 3));
}

#[test]
fn a_repartitioning_begins_only_in_its_own_generation_and_only_once() {
    let mut image = nothing();
    assert_eq!(put(&mut image, 10), Ok(1));
    let [old, begin] = [9, 10].map(|id| Command::BeginRegroup { name: name(), change_log: layout(id).change_log });
    assert_eq!(image.apply(&old), Err(Refusal::StateChanged(name())));
    image.apply(&begin).expect("it is this generation");
    assert!(image.states[&name()].is_regrouping);
    let layout = StateLayout { groups: Some(TopicId(Uuid::from_u128(11))), ..layout(10) };
    image.apply(&Command::RegroupProcessor { name: name(), layout }).expect("it is this generation");
    assert_eq!(image.apply(&begin), Err(Refusal::StateChanged(name())));
    assert!(!image.states[&name()].is_regrouping);
}
