//! The document of a stateful processor: its checks, its changes, and its outputs as sinks. The module is
//! [`stateful_counter`].

use std::assert_matches;

use levada_engine::ModuleError;
use levada_extension::{Events, ModuleCallError, Moment, Reaction, Stateful};
use levada_fake_host::{stateful_counter, stateful_module};
use levada_harness::processors::parsed;
use levada_processors::Freshness;

use super::*;

/// A document whose module `m` has the output `late`. The fields of `stateful` and `more` replace others.
fn counter(stateful: &Value, mut more: Value) -> ProcessorSpec {
    more["stateful"] = json!({"module": "m", "outputs": {"alerts": {"topic": "late"}}});
    more["stateful"].as_object_mut().expect("an object").extend(stateful.as_object().expect("an object").clone());
    parsed(&more)
}

fn plain() -> ProcessorSpec {
    counter(&json!({}), json!({}))
}

async fn with_module() -> Broker {
    let broker = Broker::new(1).await;
    modules::put(&broker, "m", stateful_counter(json!({}))).await;
    broker
}

async fn refusal(engine: &Node, name: &str, spec: ProcessorSpec) -> ProcessorError {
    engine.processors.put_processor(&me(), &called(name), spec).await.expect_err("it is refused")
}

/// The only error of a document: its pointer and its detail.
async fn only_error(engine: &Node, name: &str, spec: ProcessorSpec) -> (String, String) {
    match refusal(engine, name, spec).await {
        ProcessorError::Document(mut errors) if errors.len() == 1 => errors.remove(0),
        ProcessorError::Cycle { field, reason } => (field, reason),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn each_invalid_field_is_named_with_its_rule() {
    let broker = with_module().await;
    modules::put(&broker, "sum", module(&["aggregator"], json!({}))).await;
    let outputs = (0..9).map(|index| (format!("o{index}"), json!({"topic": "late"})));
    let mut outputs = Value::Object(outputs.collect());
    for (stateful, pointer, words) in [
        (json!({"module": "none"}), "/stateful/module", "none"),
        (json!({"module": "sum"}), "/stateful/module", "stateful"),
        (json!({"config": {"refuse": true}}), "/stateful/config", ""),
        (json!({"ttl_ms": 0}), "/stateful/ttl_ms", "expected 1 to"),
        (json!({"state_bytes_max": (1 << 20) + 1}), "/stateful/state_bytes_max", "expected 1 to 1048576"),
        (json!({"outputs": outputs}), "/stateful/outputs", "at most 8"),
        (json!({"outputs": {"o": {"topic": "none"}}}), "/stateful/outputs/o/topic", "there is no topic none"),
        (json!({"outputs": {"o": {"topic": "in"}}}), "/stateful/outputs/o/topic", "also a source"),
        (json!({"outputs": {"o": {"topic": STATE}}}), "/stateful/outputs/o/topic", "own topic"),
    ] {
        let (at, detail) = only_error(&broker, P, counter(&stateful, json!({}))).await;
        assert!(at == pointer && detail.contains(words), "{stateful}: {at}: {detail}");
    }
    for field in ["group_by", "timestamp"] {
        let spec = counter(&json!({}), json!({"sources": [{"topic": "in", field: {"json": "k"}}]}));
        assert_eq!(only_error(&broker, P, spec).await.0, format!("/sources/0/{field}/json"));
    }
    let as_aggregate = parsed(&json!({"aggregate": {"module": "m"}}));
    assert_eq!(only_error(&broker, P, as_aggregate).await.0, "/aggregate/module");
    outputs.as_object_mut().expect("an object").remove("o8");
    put(&broker, counter(&json!({"outputs": outputs}), json!({}))).await;
}

#[tokio::test]
async fn an_output_closes_no_cycle_whichever_processor_comes_first() {
    let back = parsed(&json!({"sources": [{"topic": "late"}], "sink": {"topic": "in"}}));
    for (first, second, pointer) in
        [(plain(), back.clone(), "/sink/topic"), (back, plain(), "/stateful/outputs/alerts/topic")]
    {
        let broker = with_module().await;
        put(&broker, first).await;
        let (at, detail) = only_error(&broker, "q", second).await;
        assert!(at == pointer && detail.contains("from in to late"), "{at}: {detail}");
    }
}

#[tokio::test]
async fn another_config_grace_expiry_and_output_keep_states_and_timers_and_another_clock_needs_a_reset() {
    let broker = with_module().await;
    broker.create("other", 1).await;
    put(&broker, plain()).await;
    broker.process("a@1 b@2").await;
    let outputs = json!({"renamed": {"topic": "other"}});
    let changed = json!({"config": {"step": 10}, "grace_ms": 5, "ttl_ms": 1_000, "outputs": outputs});
    put(&broker, counter(&changed, json!({}))).await;
    broker.process("a@16").await;
    broker.process("c@17").await;
    caught_up(&broker).await;
    assert_eq!(out(&broker, "out", 0).await, ["a=1", "b=1", "a=11", "c=10"]);
    assert_eq!(out(&broker, "other", 0).await, ["a=1", "b=1"]);
    assert_eq!(out(&broker, "late", 0).await, [""; 0]);

    let wall = counter(&json!({"clock": "wall"}), json!({}));
    let refused = refusal(&broker, P, wall.clone()).await;
    assert_matches!(&refused, ProcessorError::StateConflict { field, .. } if field == "/stateful/clock", "{refused}");
    pause(&broker, true).await;
    broker.reset(StartPosition::Latest, false).await.expect("it is paused");
    put(&broker, wall).await;
}

#[tokio::test]
async fn a_version_becomes_active_only_with_the_world_the_config_and_a_migration_that_works() {
    let broker = with_module().await;
    let who = me();
    let named = modules::named("m");
    put(&broker, plain()).await;
    broker.process("a@1").await;
    for wasm in [module(&["aggregator"], json!({})), stateful_counter(json!({"refuses": true}))] {
        let refused = broker.put_module(&who, &named, wasm, true).await;
        assert_matches!(refused, Err(ModuleError::Config { .. }));
    }
    let broken = stateful_counter(json!({"state_version": 2, "migrate_fails": true}));
    let refused = broker.put_module(&who, &named, broken.clone(), true).await;
    assert_matches!(refused, Err(ModuleError::StateConflict { .. }));
    let version = broker.put_module(&who, &named, broken, false).await.expect("it is stored").version;
    let refused = refusal(&broker, P, counter(&json!({"module": format!("m@{version}")}), json!({}))).await;
    assert_matches!(&refused, ProcessorError::StateConflict { field, .. } if field == "/stateful/module",
        "{refused}");
    assert_matches!(broker.delete_module(&who, &named).await, Err(ModuleError::InUse { .. }));

    modules::put(&broker, "m", stateful_counter(json!({"state_version": 2}))).await;
    broker.process("a@2").await;
    caught_up(&broker).await;
    assert_eq!(out(&broker, "out", 0).await, ["a=1", "a=2"]);
}

/// A module that can migrate only if its config has `migrates`.
struct NeedsConfig(Value);

impl Stateful for NeedsConfig {
    fn state_version(&self) -> u32 {
        2
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        Ok(vec![Reaction::default(); events.events.len()])
    }

    fn migrate(&self, _: Moment, _: u32, states: &[&[u8]]) -> Result<Vec<bytes::Bytes>, ModuleCallError> {
        self.0.get("migrates").ok_or(ModuleCallError::Unsupported)?;
        Ok(states.iter().map(|state| state.to_vec().into()).collect())
    }
}

#[tokio::test]
async fn a_document_with_another_version_and_config_tests_the_migration_with_that_config() {
    let broker = with_module().await;
    let wasm = stateful_module(json!({"state_version": 2}), |config| Arc::new(NeedsConfig(config.clone())));
    broker.put_module(&me(), &modules::named("m"), wasm, false).await.expect("it is stored");
    let migrates = json!({"migrates": true});
    put(&broker, counter(&json!({"config": migrates}), json!({}))).await;
    broker.process("a@1").await;
    let refused = refusal(&broker, P, counter(&json!({"module": "m@2"}), json!({}))).await;
    assert_matches!(refused, ProcessorError::StateConflict { .. }, "{refused}");
    put(&broker, plain()).await;
    put(&broker, counter(&json!({"module": "m@2", "config": migrates}), json!({}))).await;
    broker.process("a@2").await;
}

#[tokio::test]
async fn a_value_that_is_not_json_fails_also_if_it_should_have_the_key_or_the_time() {
    for field in ["group_by", "timestamp"] {
        let broker = with_module().await;
        put(&broker, counter(&json!({}), json!({"sources": [{"topic": "in", field: {"json": "/t"}}]}))).await;
        produce(&broker, "in", vec![record("a", "text"), record("a", "{}")]).await;
        broker.process("a@1").await;
        caught_up(&broker).await;
        let [(_, letter)] = &broker.read("in.dead-letter").await[..] else { panic!("one letter") };
        assert!(header(letter, "error").starts_with(&format!("{field} cannot read the value, which is not JSON")));
        assert_eq!((header(letter, "original_offset"), out(&broker, "out", 0).await.len()), ("0", 1));
        assert_eq!(counted(&broker, 3).await.skipped, 1, "JSON without the field");
    }
}

#[tokio::test]
async fn the_reader_of_an_output_waits_for_its_writer_and_learns_what_it_lacks() {
    let broker = with_module().await;
    let output = [name("late")];
    put(&broker, counter(&json!({}), json!({"timestamp": {"json": "/t"}, "commit_interval_ms": 200}))).await;
    pause(&broker, true).await;
    produce(&broker, "in", vec![event("a", 1), record("a", "{}"), event("b", 20)]).await;
    let lag = broker.processors.wait_for_writers(&output, Duration::from_secs(200)).await.expect_err("it is paused");
    assert!(lag.is_stopped && lag.processor == called(P), "{lag}");
    pause(&broker, false).await;
    broker.processors.wait_for_writers(&output, Duration::from_secs(200)).await.expect("it runs");
    assert_eq!(out(&broker, "late", 0).await, ["a=1"]);

    broker.create("copy", 1).await;
    put_as(&broker, "q", parsed(&json!({"sources": [{"topic": "late"}], "sink": {"topic": "copy"}}))).await;
    for (topic, start) in [("late", "late lacks"), ("copy", "copy is made from late, which")] {
        let omissions = broker.processors.topic_warnings(&me(), &name(topic), Freshness::Latest).await;
        assert!(omissions.len() == 1 && omissions[0].to_string().starts_with(start), "{omissions:?}");
    }
}
