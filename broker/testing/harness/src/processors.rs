//! Short forms for the specs of processors, and for putting them.

use levada_engine::StartPosition;
use levada_model::ProcessorName;
use levada_processors::{
    Guarantee, OnError, ProcessorInfo, ProcessorSpec, ProcessorStep, SourceSpec, StatementChange, Then, to_spec,
};
use serde_json::{Value, json};

use crate::calls::{me, name};
use crate::modules::of;
use crate::node::Node;

/// The name of the processor of most tests.
pub const P: &str = "p";

pub fn called(text: &str) -> ProcessorName {
    ProcessorName::new(text).expect("a processor's name")
}

/// Returns the spec of a processor from topic `in` to topic `out`.
pub fn spec(steps: Vec<ProcessorStep>) -> ProcessorSpec {
    ProcessorSpec {
        sources: vec![from("in", StartPosition::Earliest)],
        timestamp: None,
        time_unit: None,
        steps,
        operator: None,
        sink: name("out"),
        keeps_null_keys: true,
        sink_format: None,
        on_error: OnError { attempts: 2, then: Then::DeadLetter(None) },
        guarantee: Guarantee::ExactlyOnce,
        commit_interval_ms: 2,
        sql: levada_processors::SqlSpec::default(),
        document: r#"{"a":  "document"}"#.to_owned(),
    }
}

/// A document from topic `in` to topic `out`, with more fields or other ones.
pub fn parsed(more: &Value) -> ProcessorSpec {
    let mut document = json!({"sources": [{"topic": "in"}], "sink": {"topic": "out"}, "commit_interval_ms": 2});
    document.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    let text = document.to_string();
    to_spec(&serde_json::from_str(&text).expect("a document"), text).expect("it is valid")
}

pub fn failing(then: Then, spec: ProcessorSpec) -> ProcessorSpec {
    ProcessorSpec { on_error: OnError { then, ..spec.on_error.clone() }, ..spec }
}

pub fn from(topic: &str, start: StartPosition) -> SourceSpec {
    SourceSpec::new(name(topic), start)
}

pub fn transform(module: &str) -> ProcessorStep {
    ProcessorStep::Transform { module: of(module), config: "{}".to_owned() }
}

pub async fn put(engine: &Node, spec: ProcessorSpec) -> (ProcessorInfo, bool) {
    put_as(engine, P, spec).await
}

/// Creates or replaces the processor with this name.
pub async fn put_as(engine: &Node, name: &str, spec: ProcessorSpec) -> (ProcessorInfo, bool) {
    engine.processors.put_processor(&me(), &called(name), spec).await.expect("the processor is taken")
}

/// Stores the processor of most tests without the sink format that a new definition gets, as 0.4.0 did.
pub async fn put_without_defaults(engine: &Node, spec: ProcessorSpec) {
    let change = StatementChange { stages: vec![(called(P), spec.into())], ..StatementChange::default() };
    let image = engine.processors.engine().image();
    assert!(engine.processors.apply_statement(&me(), image.clone(), change).await.expect("the processor is taken"));
}
