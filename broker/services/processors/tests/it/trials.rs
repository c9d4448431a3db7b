//! Processors during the trial of a version.

use bytes::Bytes;
use levada_extension::{EmittedPart, EmittedRecord, ModuleCallError, Reaction, Update};
use levada_fake_host::{module, stateful_fn};
use levada_harness::modules::{named, of};
use levada_harness::processors::parsed;
use levada_harness::{create, modules, produce, record};
use serde_json::json;

use super::failing::{holding, letters};
use super::*;

/// Uploads version 2 of `f`, and begins its trial.
async fn begin(engine: &Node, wasm: Bytes) {
    engine.put_module(&me(), &named("f"), wasm, false).await.expect("it is stored");
    engine.try_module(&me(), &named("f"), 2, 600_000).await.expect("it begins");
}

/// A failure that reaches the processor makes a dead letter at once.
fn without_retries(spec: ProcessorSpec) -> ProcessorSpec {
    ProcessorSpec { on_error: OnError { attempts: 1, ..spec.on_error.clone() }, ..spec }
}

async fn send(engine: &Node, values: &[String]) {
    produce(engine, "in", values.iter().map(|value| record("k", value)).collect()).await;
}

async fn rolled_back(engine: &Node) -> String {
    until("it is rolled back", async || engine.stats().module_rollbacks == 1).await;
    let module = engine.module(&me(), &named("f")).await.expect("it is there");
    assert_eq!(module.active_version, 1);
    module.trial.and_then(|trial| trial.reason).expect("it has a reason")
}

#[tokio::test]
async fn in_a_batch_with_a_poison_record_only_that_one_is_harmed_and_all_others_pass_once() {
    for (poison, new) in [(37, 38), (38, 37), (0, 99), (99, 3)] {
        let (engine, _) = holding(&[]).await;
        put(&engine, without_retries(spec(vec![transform("f")]))).await;
        begin(&engine, module(&["transform"], json!({ "traps_on": "new" }))).await;
        let mut values: Vec<_> = (0..100).map(|number| format!("v{number}")).collect();
        (values[poison], values[new]) = ("trap".to_owned(), "new".to_owned());
        send(&engine, &values).await;
        let task = counted(&engine, 100).await;
        caught_up(&engine).await;
        values.remove(poison);
        assert_eq!(out(&engine, "out", 0).await, values);
        assert_eq!((letters(&engine, "in.dead-letter").await.0, task.errors), (vec!["trap".to_owned()], 1));
        assert_eq!(rolled_back(&engine).await, "a call of processor p failed: it trapped on new");
    }
}

#[tokio::test]
async fn a_poison_record_a_large_result_and_a_pinned_version_leave_the_trial_running() {
    let (engine, _) = holding(&[]).await;
    create(&engine, "pinned", 1, &[]).await;
    let drops_all = ProcessorStep::Transform { module: of("f@1"), config: r#"{"drop":"v"}"#.to_owned() };
    put(&engine, without_retries(spec(vec![transform("f"), drops_all]))).await;
    begin(&engine, module(&["transform"], json!({ "traps_on": "new", "emits": 100 }))).await;
    let pinned =
        ProcessorSpec { sources: vec![from("pinned", StartPosition::Earliest)], ..spec(vec![transform("f@2")]) };
    put_as(&engine, "q", pinned).await;
    produce(&engine, "pinned", vec![record("k", "new")]).await;
    // More bytes than the result of one call may have.
    send(&engine, &vec!["v".repeat(levada_model::limits::MODULE_OUTPUT_BYTES_MAX / 100 / 30); 32]).await;
    send(&engine, &["trap".to_owned()]).await;
    assert_eq!(counted(&engine, 33).await.errors, 1);
    caught_up_as(&engine, "q").await;
    assert_eq!(letters(&engine, "pinned.dead-letter").await.0, ["new"]);
    let module = engine.module(&me(), &named("f")).await.expect("it is there");
    assert!(module.active_version == 2 && module.trial.is_some_and(|trial| trial.is_running));
}

#[tokio::test]
async fn the_validator_of_a_sink_is_mended() {
    let (engine, _) = holding(&[]).await;
    create(&engine, "checked", 1, &[("validator", json!("module:f"))]).await;
    put(&engine, without_retries(ProcessorSpec { sink: name("checked"), ..spec(vec![]) })).await;
    begin(&engine, module(&["transform"], json!({ "traps_on": "new" }))).await;
    let values = ["a", "new", "b"].map(str::to_owned);
    send(&engine, &values).await;
    assert!(rolled_back(&engine).await.contains("the validator of checked"));
    caught_up(&engine).await;
    assert_eq!(out(&engine, "checked", 0).await, values);
}

/// Emits the number of records that a key has had. It fails on one value.
fn counter(fails_on: &'static str) -> Bytes {
    stateful_fn(json!({}), move |_, event| {
        if event.record.and_then(|record| record.value) == Some(fails_on.as_bytes()) {
            return Err(ModuleCallError::Failed { reason: format!("it cannot count {fails_on}") });
        }
        let count = 1 + event.state.map_or(0, |state| serde_json::from_slice::<u64>(state).expect("a number"));
        let count = Bytes::from(count.to_string());
        let value = EmittedPart::Given(Some(count.clone()));
        let emitted = EmittedRecord { value, ..EmittedRecord::default() };
        Ok(Reaction { state: Update::Set(count), timer: Update::Keep, emit: vec![(None, emitted)] })
    })
}

#[tokio::test]
async fn a_stateful_module_counts_each_record_once_through_the_trial_and_its_rollback() {
    let (engine, _) = modules::engine();
    modules::put(&engine, "f", counter("null")).await;
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[]).await;
    put(&engine, without_retries(parsed(&json!({"stateful": {"module": "f"}})))).await;
    let values: Vec<_> = (0..200).map(|number| (number % 10).to_string()).collect();
    send(&engine, &values).await;
    caught_up(&engine).await;
    begin(&engine, counter("7")).await;
    // Most of these reach the task before it learns of the rollback.
    send(&engine, &values).await;
    assert_eq!(rolled_back(&engine).await, "a call of processor p failed: it cannot count 7");
    send(&engine, &values).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, (1..=600).map(|count| count.to_string()).collect::<Vec<_>>());
    assert_eq!(engine.stats().dead_letters, 0);
}
