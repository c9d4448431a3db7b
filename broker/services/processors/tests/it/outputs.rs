//! Transforms in a processor: their named outputs, their limit of records, and their seeds.

use levada_fake_host::module;
use levada_harness::processors::parsed;
use levada_harness::{create, modules, produce, record};
use serde_json::json;

use super::failing::{holding, letters};
use super::*;

fn with_output(output: &str, topic: &str) -> Value {
    json!({"transform": {"module": "f", "outputs": {output: {"topic": topic}}}})
}

#[tokio::test]
async fn a_record_goes_to_the_output_of_its_step_and_skips_the_later_steps() {
    let (engine, _host) = holding(&["a", "also to x", "also to y", "b"]).await;
    modules::put(&engine, "upper", module(&["transform"], json!({"upper": true}))).await;
    create(&engine, "side", 1, &[]).await;
    create(&engine, "other", 1, &[]).await;
    let later = json!({"transform": {"module": "upper", "outputs": {"x": {"topic": "other"}}}});
    let spec = parsed(&json!({"steps": [with_output("x", "side"), later]}));
    let who = me();
    let tried = engine.processors.dry_run_processor(&who, spec.clone(), StartPosition::Earliest, 9, None, None);
    let rows = tried.await.expect("tried").rows;
    assert_eq!(rows.iter().map(|row| row.topic.as_str()).collect::<Vec<_>>(), ["out", "out", "side", "out"]);
    put(&engine, spec).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["A", "COPY", "B"]);
    assert_eq!(out(&engine, "side", 0).await, ["also to x"]);
    let (values, headers) = letters(&engine, "in.dead-letter").await;
    assert_eq!(values, ["also to y"]);
    assert!(headers.iter().any(|(_, text)| text.contains(r#"the output "y", but has x here"#)), "{headers:?}");
}

#[tokio::test]
async fn a_record_that_its_output_refuses_fails_alone() {
    for then in [Then::DeadLetter(None), Then::Pause] {
        let (engine, _host) = holding(&["also to x"]).await;
        create(&engine, "side", 1, &[("validator", json!("module:f"))]).await;
        put(&engine, failing(then.clone(), parsed(&json!({"steps": [with_output("x", "side")]})))).await;
        if then == Then::Pause {
            assert!(failed(&engine).await.0.contains("offset 0 emits to side"));
            assert!(out(&engine, "out", 0).await.is_empty(), "a resume would write it again");
        } else {
            caught_up(&engine).await;
            assert_eq!(letters(&engine, "in.dead-letter").await.0, ["also to x"]);
            assert_eq!(out(&engine, "out", 0).await, ["copy"]);
        }
    }
}

#[tokio::test]
async fn a_step_emits_as_many_records_as_its_setting_allows() {
    for (records_max, stored) in [(None, 0), (Some(149), 0), (Some(150), 150)] {
        let (engine, _host) = holding(&["a"]).await;
        modules::put(&engine, "many", module(&["transform"], json!({"emits": 150}))).await;
        let mut step = json!({"module": "many"});
        if let Some(records_max) = records_max {
            step["records_max"] = json!(records_max);
        }
        put(&engine, parsed(&json!({"steps": [{"transform": step}]}))).await;
        caught_up(&engine).await;
        assert_eq!(out(&engine, "out", 0).await.len(), stored);
    }
}

#[tokio::test]
async fn a_wrong_output_or_limit_is_rejected_at_its_field() {
    let (engine, _host) = holding(&[]).await;
    create(&engine, "side", 1, &[]).await;
    put_as(&engine, "back", parsed(&json!({"sources": [{"topic": "side"}], "sink": {"topic": "in"}}))).await;
    for (document, field, reason) in [
        (json!({"steps": [with_output("x", "none")]}), "outputs/x/topic", "no topic"),
        (json!({"steps": [with_output("x", "side")]}), "outputs/x/topic", "cycle"),
        (json!({"steps": [with_output("x", "out")], "stateful": {"module": "f"}}), "outputs", "without state"),
        (json!({"steps": [{"transform": {"module": "f", "records_max": 10_001}}]}), "records_max", "1 to 10000"),
    ] {
        let result = engine.processors.put_processor(&me(), &called(P), parsed(&document)).await;
        let wrong = match result {
            Err(ProcessorError::Document(wrong)) => wrong,
            Err(ProcessorError::Cycle { field, reason }) => vec![(field, reason)],
            other => panic!("{other:?}"),
        };
        assert!(wrong[0].0 == format!("/steps/0/transform/{field}") && wrong[0].1.contains(reason), "{wrong:?}");
    }
}

#[tokio::test]
async fn only_a_module_that_cannot_ask_for_seeds_gets_a_new_seed_for_each_read() {
    for imports_records in [false, true] {
        let (engine, _host) = holding(&["seed"; 2]).await;
        modules::put(
            &engine,
            "f",
            module(&["transform"], json!({"imports_records": imports_records, "records_max": 1})),
        )
        .await;
        put(&engine, parsed(&json!({"steps": [{"transform": {"module": "f"}}]}))).await;
        caught_up(&engine).await;
        produce(&engine, "in", vec![record("k", "seed")]).await;
        caught_up(&engine).await;
        let seeds = out(&engine, "out", 0).await;
        assert_eq!(seeds[0], seeds[1], "the parts of one read");
        assert_eq!(seeds[0] == seeds[2], imports_records);
    }
}
