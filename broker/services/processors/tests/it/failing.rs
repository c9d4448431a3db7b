//! Failures of records and of the module host.

use std::assert_matches;
use std::sync::atomic::Ordering;

use levada_engine::StartPosition;
use levada_fake_host::{HostHandle, module};
use levada_harness::{Node, START, create, fetch, modules, produce, record, request};
use levada_model::limits;
use levada_processors::{Guarantee, ProcessorSpec, ProcessorState, Then};
use serde_json::json;

use super::*;

/// An engine whose topic `in` holds these values in one batch, with a module `f`.
pub(super) async fn holding(values: &[&str]) -> (Node, HostHandle) {
    let (engine, host) = modules::engine();
    modules::put(&engine, "f", module(&["transform"], json!({}))).await;
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[]).await;
    if !values.is_empty() {
        produce(&engine, "in", values.iter().map(|value| record("k", value)).collect()).await;
    }
    (engine, host)
}

/// Values of the dead letters, and the headers of the last one.
pub(super) async fn letters(engine: &Node, topic: &str) -> (Vec<String>, Vec<(String, String)>) {
    let fetched = fetch(engine, topic, 0, StartPosition::Earliest).await.expect("a read");
    let records: Vec<_> = fetched.records().map(|record| record.expect("sound").record).collect();
    let last = records.last().map(|record| record.headers.clone()).unwrap_or_default();
    let headers = last.iter().map(|header| (header.name.clone(), text_of(&header.value))).collect();
    (records.iter().map(|record| text_of(&record.value)).collect(), headers)
}

fn text_of(bytes: &Option<bytes::Bytes>) -> String {
    String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()).into_owned()
}

#[tokio::test]
async fn one_poison_record_goes_to_the_dead_letters_and_all_others_pass() {
    for guarantee in [Guarantee::ExactlyOnce, Guarantee::AtLeastOnce] {
        let mut values: Vec<String> = (0..100).map(|i| format!("v{i}")).collect();
        values[37] = "trap".to_owned();
        let (engine, host) = holding(&values.iter().map(String::as_str).collect::<Vec<_>>()).await;
        put(&engine, ProcessorSpec { guarantee, ..spec(vec![transform("f")]) }).await;
        caught_up(&engine).await;
        let (letters, headers) = letters(&engine, "in.dead-letter").await;
        assert_eq!(letters, ["trap"]);
        let expected = [
            ("error", "it trapped"),
            ("original_topic", "in"),
            ("original_partition", "0"),
            ("original_offset", "37"),
            ("original_timestamp", &START.0.to_string()),
            ("group", "__processor.p"),
            ("module", "f"),
            ("attempts", "2"),
        ];
        assert_eq!(headers, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        values.remove(37);
        assert_eq!(out(&engine, "out", 0).await, values, "in order, each once");
        let task = counted(&engine, 100).await;
        assert_eq!((task.errors, task.skipped, task.records_in, task.records_out), (1, 0, 100, 99));
        assert_eq!(engine.stats().dead_letters, 1);
        let calls = host.0.calls.lock();
        let alone = calls.iter().filter(|count| **count == 1).count();
        assert!((2..=3).contains(&alone), "the record alone, twice, and perhaps the one beside it: {calls:?}");
        assert!(calls.len() < 20, "{calls:?}");
    }
}

#[tokio::test]
async fn a_rejected_record_becomes_a_dead_letter_without_a_retry() {
    let (engine, host) = holding(&["a", "reject", "b"]).await;
    put(&engine, failing(Then::DeadLetter(Some(name("letters"))), spec(vec![transform("f")]))).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["a", "b"]);
    let (letters, headers) = letters(&engine, "letters").await;
    assert_eq!((letters, &*headers[0].1, &*headers[7].1), (vec!["reject".to_owned()], "reject is not for us", "1"));
    assert_eq!(*host.0.calls.lock(), [3]);
}

#[tokio::test]
async fn a_record_that_the_sink_rejects_fails_too() {
    let (engine, _) = modules::engine();
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[("max.message.bytes", json!(100))]).await;
    let long = "x".repeat(100);
    produce(&engine, "in", ["a", &long, "b"].map(|value| record("k", value)).into()).await;
    put(&engine, spec(vec![])).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["a", "b"]);
    let (letters, headers) = letters(&engine, "in.dead-letter").await;
    assert_eq!(letters, [long]);
    assert!(headers.iter().all(|(name, _)| name != "module"), "{headers:?}");
}

#[tokio::test]
async fn skipped_records_are_counted() {
    let (engine, _) = holding(&["trap", "a", "reject"]).await;
    put(&engine, failing(Then::Skip, spec(vec![transform("f")]))).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["a"]);
    let task = counted(&engine, 3).await;
    assert_eq!((task.errors, task.skipped), (2, 2));
    assert!(fetch(&engine, "in.dead-letter", 0, StartPosition::Earliest).await.is_err(), "there is no such topic");
}

#[tokio::test]
async fn a_processor_pauses_at_the_failed_record_and_resumes_there() {
    for poison in ["trap", "reject"] {
        let (engine, host) = holding(&["a", "b", poison, "c"]).await;
        put(&engine, failing(Then::Pause, spec(vec![transform("f")]))).await;
        let (reason, at) = failed(&engine).await;
        assert!(reason.contains("it trapped") || reason.contains("is not for us"), "{reason}");
        assert_eq!(at, Some(2));
        let task = info(&engine).await.tasks.remove(0);
        assert_eq!((task.position, task.lag), (2, 2));
        assert_eq!(out(&engine, "out", 0).await, ["a", "b"], "what came before is there");
        let calls = host.0.calls.lock().len();
        pause(&engine, false).await;
        failed(&engine).await;
        assert!(host.0.calls.lock().len() > calls, "it has tried again");
        put(&engine, failing(Then::Skip, spec(vec![transform("f")]))).await;
        caught_up(&engine).await;
        assert_eq!(out(&engine, "out", 0).await, ["a", "b", "c"]);
    }
}

#[tokio::test]
async fn a_record_with_a_transient_failure_passes_after_retries() {
    let (engine, host) = holding(&["a", "flaky", "b"]).await;
    host.0.trips.store(4, Ordering::SeqCst);
    let on_error = OnError { attempts: 9, then: Then::Pause };
    put(&engine, ProcessorSpec { on_error, ..spec(vec![transform("f")]) }).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["a", "flaky", "b"]);
    assert_eq!(info(&engine).await.tasks[0].errors, 0);
}

#[tokio::test]
async fn a_processor_waits_for_a_busy_host_and_loses_nothing() {
    let (engine, host) = holding(&["a"]).await;
    host.0.busy.store(true, Ordering::SeqCst);
    let refused = engine.processors.put_processor(&me(), &called(P), spec(vec![transform("f")])).await;
    assert_matches!(refused, Err(ProcessorError::Busy { .. }), "the document cannot be checked: {refused:?}");
    host.0.busy.store(false, Ordering::SeqCst);
    put(&engine, spec(vec![transform("f")])).await;
    caught_up(&engine).await;
    host.0.busy.store(true, Ordering::SeqCst);
    produce(&engine, "in", vec![record("k", "b")]).await;
    assert_eq!(pause(&engine, true).await.state, ProcessorState::Paused, "who waits can be paused");
    assert_eq!(pause(&engine, false).await.state, ProcessorState::Running);
    assert_eq!(info(&engine).await.tasks[0].lag, 1);
    host.0.busy.store(false, Ordering::SeqCst);
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["a", "b"]);
}

#[tokio::test]
async fn without_a_host_a_processor_waits_for_the_next_start() {
    let (bench, _) = levada_harness::Bench::sim();
    let host = HostHandle::default();
    let engine = modules::open(&bench, &host);
    modules::put(&engine, "f", module(&["transform"], json!({}))).await;
    create(&engine, "in", 1, &[]).await;
    create(&engine, "out", 1, &[]).await;
    put(&engine, spec(vec![transform("f")])).await;
    caught_up(&engine).await;
    engine.close().await.expect("closed");
    drop(engine);
    let engine = bench.open_node();
    produce(&engine, "in", vec![record("k", "a")]).await;
    assert_eq!((info(&engine).await.state, info(&engine).await.tasks[0].lag), (ProcessorState::Running, 1));
    engine.close().await.expect("closed");
    drop(engine);
    let engine = modules::open(&bench, &host);
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["a"]);
}

#[tokio::test]
async fn records_of_several_calls_keep_their_order() {
    let (engine, _) = holding(&[]).await;
    let values: Vec<String> = (0..limits::MODULE_CALL_RECORDS_MAX * 2 + 5).map(|i| i.to_string()).collect();
    let records = values.iter().map(|value| record("k", value)).collect();
    engine.produce(&me(), &name("in"), request(records)).await.expect("produced");
    put(&engine, spec(vec![transform("f")])).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, values);
}

#[tokio::test]
async fn a_dead_letter_that_cannot_be_stored_is_reported_with_its_record() {
    let (engine, _) = holding(&[]).await;
    create(&engine, "letters", 1, &[("cleanup.policy", json!("compact"))]).await;
    produce(&engine, "in", vec![record("k", "a"), record("", "reject")]).await;
    put(&engine, failing(Then::DeadLetter(Some(name("letters"))), spec(vec![transform("f")]))).await;
    let (reason, at) = failed(&engine).await;
    assert!(reason.contains("compacted"), "{reason}");
    assert_eq!(at, Some(1));
    let ProcessorState::Failed { at: Some(at), .. } = info(&engine).await.state else { panic!("it failed") };
    let (time, rejected) = at.record.expect("it can be read");
    assert_eq!((time, rejected), (START, record("", "reject").record));
}

#[tokio::test]
async fn a_dead_letter_has_the_stored_time_even_if_the_document_selects_another() {
    let (engine, _) = holding(&[r#"{"at": 5, "why": "trap"}"#]).await;
    put(&engine, ProcessorSpec { timestamp: Some("/at".to_owned()), ..spec(vec![transform("f")]) }).await;
    caught_up(&engine).await;
    let (_, headers) = letters(&engine, "in.dead-letter").await;
    assert_eq!(headers[4], ("original_timestamp".to_owned(), START.0.to_string()));
}

#[tokio::test]
async fn a_slow_module_runs_in_short_jobs_and_its_poison_record_is_found() {
    for guarantee in [Guarantee::ExactlyOnce, Guarantee::AtLeastOnce] {
        let (engine, host) = holding(&[]).await;
        modules::put(&engine, "slow", module(&["transform"], json!({"us_a_record": 500}))).await;
        let mut values: Vec<String> = (0..1_000).map(|i| format!("v{i}")).collect();
        values[537] = "trap".to_owned();
        produce(&engine, "in", values.iter().map(|value| record("k", value)).collect()).await;
        put(&engine, ProcessorSpec { guarantee, ..spec(vec![transform("slow")]) }).await;
        caught_up(&engine).await;
        values.remove(537);
        assert_eq!(out(&engine, "out", 0).await, values, "in order, each once");
        assert_eq!(letters(&engine, "in.dead-letter").await.0, ["trap"]);
        let calls = host.0.calls.lock();
        assert!(calls.iter().all(|records| *records <= limits::MODULE_SLICE_RECORDS_FIRST), "{calls:?}");
        assert!(calls.len() < 40, "{calls:?}");
    }
}
