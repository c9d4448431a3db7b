//! Modules that are too slow for a large call, their time limits, and modules with the same bytes.

use std::assert_matches;
use std::sync::Arc;

use levada_engine::ModuleError;
use levada_extension::{ModuleTimeLimits, Reaction};
use levada_fake_host::{module, stateful_fn};
use levada_harness::modules::{named, of};
use levada_harness::processors::parsed;
use levada_harness::{create, modules, produce, record};
use serde_json::{Value, json};

use super::*;

fn slow(records_max: u64) -> Value {
    json!({ "us_a_record": 2_000, "deadline_above": records_max })
}

async fn with_topics(first: bytes::Bytes) -> (Node, Arc<levada_fake_host::Host>) {
    let (engine, host) = modules::engine();
    modules::put(&engine, "f", first).await;
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[]).await;
    (engine, host.0)
}

async fn send(engine: &Node, topic: &str, count: usize) {
    produce(engine, topic, (0..count).map(|key| record(&key.to_string(), "1")).collect()).await;
}

#[tokio::test]
async fn a_slow_batch_on_trial_is_divided_for_a_step_a_validator_and_a_stateful_module() {
    let transforms = [json!({}), slow(20)].map(|more| module(&["transform"], more));
    let stateful = [json!({}), slow(20)].map(|more| stateful_fn(more, |_, _| Ok(Reaction::default())));
    let cases = [
        (transforms.clone(), spec(vec![transform("f")]), None),
        (transforms, spec(vec![]), Some(("validator", json!("module:f")))),
        (stateful, parsed(&json!({"stateful": {"module": "f"}})), None),
    ];
    for ([first, second], document, setting) in cases {
        let (engine, _) = with_topics(first).await;
        create(&engine, "checked", 1, setting.as_slice()).await;
        put(&engine, ProcessorSpec { sink: name("checked"), ..document }).await;
        engine.put_module(&me(), &named("f"), second, false).await.expect("it is stored");
        engine.try_module(&me(), &named("f"), 2, 600_000).await.expect("it begins");
        send(&engine, "in", 300).await;
        assert_eq!(counted(&engine, 300).await.errors, 0);
        let first = engine.processors.module_stats(&me(), &of("f@1")).await.expect("it is there");
        assert_eq!((first.calls, engine.stats().module_rollbacks), (0, 0));
    }
}

#[tokio::test]
async fn the_time_of_the_last_call_of_a_stateful_module_decides_the_size_of_the_next() {
    let (engine, host) = with_topics(stateful_fn(slow(100), |_, _| Ok(Reaction::default()))).await;
    send(&engine, "in", 1_152).await;
    put(&engine, parsed(&json!({"stateful": {"module": "f"}}))).await;
    counted(&engine, 1_152).await;
    let calls = host.calls.lock();
    assert!(calls[1..].iter().all(|events| *events <= 15), "{calls:?}");
}

#[tokio::test]
async fn a_slow_partitioner_places_all_records() {
    let (engine, _) = with_topics(module(&["partitioner"], json!({ "to": 2, "deadline_above": 1 }))).await;
    create(&engine, "placed", 4, &[("partitioner", json!("module:f"))]).await;
    send(&engine, "placed", 20).await;
    assert_eq!(out(&engine, "placed", 2).await.len(), 20);
}

#[tokio::test]
async fn a_running_processor_gets_new_time_limits_up_to_the_maximum() {
    let (engine, host) = with_topics(module(&["transform"], json!({}))).await;
    put(&engine, spec(vec![transform("f")])).await;
    engine.limit_module(&me(), &named("f"), Some(5_000), None).await.expect("it is the maximum");
    engine.limit_module(&me(), &named("f"), None, Some(2_000)).await.expect("it is allowed");
    for ms in [9, 5_001] {
        let refused = engine.limit_module(&me(), &named("f"), Some(ms), None).await;
        assert_matches!(refused, Err(ModuleError::TimeLimit { field: "record_ms", .. }));
    }
    send(&engine, "in", 1).await;
    counted(&engine, 1).await;
    assert_eq!(*host.time_limits.lock(), Some(ModuleTimeLimits { record_ms: 5_000, start_ms: 2_000 }));
}

#[tokio::test]
async fn modules_with_the_same_bytes_share_no_statistics_and_no_log() {
    let wasm = module(&["transform"], json!({}));
    let (engine, _) = with_topics(wasm.clone()).await;
    modules::put(&engine, "unused", wasm).await;
    put(&engine, spec(vec![transform("f")])).await;
    send(&engine, "in", 1).await;
    counted(&engine, 1).await;
    for (module, calls) in [("f", 1), ("unused", 0)] {
        let stats = engine.processors.module_stats(&me(), &of(module)).await.expect("it is there");
        let log = engine.processors.module_logs(&me(), &of(module), 0, 10).await.expect("it is there");
        assert_eq!((stats.calls, log.lines.len() as u64), (calls, calls), "{module}");
    }
}
