//! Dry runs of processors.

mod stateful;

use std::assert_matches;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_engine::StartPosition;
use levada_extension::ModuleWorld;
use levada_fake_host::module;
use levada_harness::{create, modules, produce, to};
use levada_model::Offset;
use levada_model::limits::DRY_RUN_INSTRUCTIONS_MAX;
use levada_processors::{DryRun, DryRunInput, ProcessorDryRun};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::*;

fn rows(tried: &ProcessorDryRun) -> Vec<(u32, u64, String)> {
    let text = |record: &levada_model::Record| {
        String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
    };
    tried.rows.iter().map(|row| (row.partition.0, row.offset.0, text(&row.record))).collect()
}

#[tokio::test]
async fn a_dry_run_returns_the_output_and_stores_nothing() {
    let (engine, _) = modules::engine();
    modules::put(&engine, "f", module(&["transform"], json!({"upper": true}))).await;
    create(&engine, "in", 2, &[]).await;
    create(&engine, "out", 1, &[]).await;
    let values = ["a", "drop", "twice", "trap", "reject", "b"];
    produce(&engine, "in", values.map(|value| to(0, value)).into()).await;
    produce(&engine, "in", vec![to(1, "c")]).await;
    let trial = async |start, max| {
        engine
            .processors
            .dry_run_processor(&me(), spec(vec![transform("f")]), start, max, None, None)
            .await
            .expect("tried")
    };
    let tried = trial(StartPosition::Earliest, 100).await;
    let wanted = [(0, 0, "A"), (0, 2, "twice/1"), (0, 2, "twice/2"), (0, 5, "B"), (1, 0, "C")];
    assert_eq!(rows(&tried), wanted.map(|(partition, offset, value)| (partition, offset, value.to_owned())));
    let mut failed: Vec<_> = tried.failed.iter().map(|failed| (failed.offset, &*failed.reason)).collect();
    failed.sort();
    assert_eq!(failed, [(3, "it trapped"), (4, "reject is not for us")]);
    assert_eq!(tried.records_in, 7);
    assert_eq!(
        rows(&trial(StartPosition::Offset(Offset(5)), 100).await).len(),
        1,
        "the other partition has nothing there"
    );
    assert_eq!(trial(StartPosition::Earliest, 2).await.records_in, 2, "one of each partition");
    assert!(out(&engine, "out", 0).await.is_empty());
    assert!(engine.processors.processors(&me(), None, 9).await.expect("a list").0.is_empty());
}

#[tokio::test]
async fn a_dry_run_with_too_much_output_stops_and_reports_it() {
    let (engine, _) = modules::engine();
    modules::put(&engine, "f", module(&["transform"], json!({}))).await;
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[]).await;
    let large = format!("twice{}", "x".repeat(900_000));
    for _ in 0..12 {
        produce(&engine, "in", vec![to(0, &large)]).await;
    }
    let twice = vec![transform("f"); 3];
    let tried = engine
        .processors
        .dry_run_processor(&me(), spec(twice), StartPosition::Earliest, 100, None, None)
        .await
        .expect("tried");
    let bytes: usize = tried.rows.iter().map(|row| row.record.size_bytes()).sum();
    assert!(tried.truncated);
    assert!(tried.warning.as_deref().is_some_and(|text| text.contains("the output exceeds")), "{:?}", tried.warning);
    assert!(bytes > 16 << 20 && bytes <= levada_model::limits::DRY_RUN_OUTPUT_BYTES_MAX, "{bytes}");
    let few = engine
        .processors
        .dry_run_processor(&me(), spec(vec![transform("f")]), StartPosition::Earliest, 2, None, None)
        .await
        .expect("tried");
    assert_eq!((few.rows.len(), few.truncated), (4, false));
}

#[tokio::test]
async fn a_module_is_not_blamed_for_the_records_after_the_limit_of_instructions() {
    let (engine, _) = modules::engine();
    let document = json!({"instructions_a_record": DRY_RUN_INSTRUCTIONS_MAX, "deadline_above": 1});
    modules::put(&engine, "f", module(&["transform"], document)).await;
    let input = DryRunInput::Records(vec![(levada_harness::START, to(0, "a").record); 3]);
    let config = "{}".to_owned();
    let world = ModuleWorld::Transform;
    let request =
        DryRun { world, version: None, script: None, config, input, compare_with: None, partition_count: None };
    let report = engine.processors.dry_run_module(&me(), &modules::named("f"), request).await.expect("tried");
    assert_eq!(report.tried.faults.len(), 3);
    for (_, fault) in report.tried.faults {
        assert!(fault.stopped_by().is_some_and(|cause| cause.contains("instructions")), "{fault}");
    }
}

#[tokio::test]
async fn two_dry_runs_work_at_once_while_many_wait_and_the_rest_are_rejected() {
    let (engine, host) = modules::engine();
    modules::put(&engine, "f", module(&["transform"], json!({"gated": true}))).await;
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[]).await;
    produce(&engine, "in", vec![to(0, "a")]).await;
    host.hold(true);
    let mut runs = JoinSet::new();
    for _ in 0..2 + 64 + 1 {
        let engine = engine.clone();
        let spec = spec(vec![transform("f")]);
        runs.spawn(async move {
            engine.processors.dry_run_processor(&me(), spec, StartPosition::Earliest, 1, None, None).await
        });
    }
    until("dry runs call the module", async || host.0.waiting.load(Ordering::SeqCst) >= 2).await;
    let rejected = timeout(Duration::from_secs(20), runs.join_next()).await;
    let running = host.0.waiting.load(Ordering::SeqCst);
    host.hold(false);
    assert_eq!(running, 2);
    assert_matches!(rejected, Ok(Some(Ok(Err(ProcessorError::Busy { .. })))));
    assert!(runs.join_all().await.iter().all(|tried| tried.as_ref().is_ok_and(|tried| tried.rows.len() == 1)));
}
