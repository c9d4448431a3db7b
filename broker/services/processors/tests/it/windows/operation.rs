//! Queries, new documents, new versions of modules, resets and deletions.

use std::assert_matches;
use std::io::{Read, Seek};

use levada_engine::ModuleError;
use levada_harness::simulate;

use super::*;

async fn conflict(broker: &Broker, spec: ProcessorSpec) -> String {
    match broker.processors.put_processor(&me(), &called(P), spec).await {
        Err(ProcessorError::StateConflict { field, .. }) => field,
        other => panic!("{other:?}"),
    }
}

fn longer() -> ProcessorSpec {
    aggregating(windowed(WindowShape::Tumbling { size_ms: 20 }, 0, EmitSpec::Changes))
}

#[tokio::test]
async fn a_query_between_two_commits_has_the_value_of_the_last_committed_row() {
    let broker = Broker::running(aggregating(count())).await;
    broker.process("a@1").await;
    put(&broker, ProcessorSpec { commit_interval_ms: 60_000, ..aggregating(count()) }).await;
    produce(&broker, "in", records("a@2 b@2")).await;
    broker.until_uncommitted_rows().await;
    assert_eq!(broker.state().await, ["a[0,10)=1"]);
    assert_eq!(broker.total(|task| task.lag).await, 2);
    pause(&broker, true).await;
    assert_eq!(broker.state().await, ["a[0,10)=2", "b[0,10)=1"]);
}

#[tokio::test]
async fn queries_join_the_tasks_also_of_a_paused_processor_after_a_restart() {
    let mut broker = Broker::new(3).await;
    put(&broker, aggregating(count())).await;
    broker.process("e@1 d@1 c@1 b@1 a@1 b@2").await;
    pause(&broker, true).await;
    broker.cut_power();
    let (page, has_more) = broker.query(StateQuery { limit: 3, ..StateQuery::default() }).await;
    assert_eq!((page.join(" "), has_more), ("a[0,10)=1 b[0,10)=2 c[0,10)=1".to_owned(), true));
    for key in ["a", "c", "d", "e"] {
        let found = broker.query(StateQuery { key: Some(key.to_owned()), limit: 1, ..StateQuery::default() }).await;
        assert_eq!(found, (vec![format!("{key}[0,10)=1")], false));
    }
}

#[tokio::test]
async fn another_window_size_is_refused_until_a_reset() {
    let broker = Broker::running(aggregating(count())).await;
    broker.process("a@1 a@11 a@12").await;
    let preview = broker.reset(StartPosition::Tail(2), true).await.expect("a preview");
    assert_eq!((preview.discarded_entries, preview.tasks[0].position, preview.tasks[0].lag), (2, 1, 2));
    assert_matches!(broker.reset(StartPosition::Tail(2), false).await, Err(ProcessorError::Running));
    for paused in [false, true] {
        pause(&broker, paused).await;
        assert_eq!(conflict(&broker, longer()).await, "/window/tumbling/size_ms");
        assert_eq!(broker.state().await, ["a[0,10)=1", "a[10,20)=2"]);
    }
    assert_eq!(broker.reset(StartPosition::Tail(2), false).await.expect("reset"), preview);
    assert!(broker.state().await.is_empty());
    put(&broker, longer()).await;
    pause(&broker, false).await;
    broker.catch_up().await;
    assert_eq!(broker.state().await, ["a[0,20)=2"], "from the positions of the reset");
    assert_eq!(conflict(&broker, aggregating(count())).await, "/window/tumbling/size_ms");
}

#[tokio::test]
async fn other_steps_and_another_emit_keep_the_state() {
    let broker = Broker::running(aggregating(count())).await;
    broker.process("a@1").await;
    let steps = vec![equals("/k", json!("a"))];
    put(&broker, ProcessorSpec { steps, guarantee: Guarantee::AtLeastOnce, ..aggregating(final_count()) }).await;
    broker.process("a@2 b@3 a@4 a@10").await;
    assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=3"]);
    assert_eq!(info(&broker).await.tasks[0].steps_out, [3]);
}

#[tokio::test]
async fn an_aggregate_is_added_at_the_positions_of_a_pause_and_removed_at_those_of_a_reset() {
    let forward = ProcessorSpec { sink: name("late"), ..spec(vec![]) };
    let broker = Broker::running(forward.clone()).await;
    broker.process("a@1").await;
    assert_eq!(conflict(&broker, aggregating(count())).await, "/aggregate");
    pause(&broker, true).await;
    put(&broker, aggregating(count())).await;
    pause(&broker, false).await;
    broker.process("a@2 a@3").await;
    assert_eq!(broker.state().await, ["a[0,10)=2"]);
    pause(&broker, true).await;
    assert_eq!(conflict(&broker, forward.clone()).await, "/aggregate");
    broker.reset(StartPosition::Tail(1), false).await.expect("reset");
    put(&broker, forward).await;
    pause(&broker, false).await;
    broker.catch_up().await;
    assert_eq!(broker.read("late").await.iter().map(|(time, _)| time.0).collect::<Vec<_>>(), [1, 3]);
    assert!(!broker.has_topic(STATE));
}

#[tokio::test]
async fn a_deleted_processor_leaves_its_state_only_on_request() {
    let mut broker = Broker::new(2).await;
    let spec = aggregating(by_pointer(count()));
    put(&broker, spec.clone()).await;
    broker.process("a@1").await;
    broker.processors.delete_processor(&me(), &called(P), true).await.expect("deleted");
    broker.cut_power();
    assert_eq!(conflict(&broker, longer()).await, "/group_by");
    put(&broker, spec).await;
    broker.process("a@2").await;
    assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2"]);
    for keep_state in [true, false] {
        broker.processors.delete_processor(&me(), &called(P), keep_state).await.expect("deleted");
        assert_eq!([STATE, GROUPS].map(|topic| broker.has_topic(topic)), [keep_state; 2]);
    }
    put(&broker, longer()).await;
    broker.catch_up().await;
    assert_eq!(broker.state().await, ["a[0,20)=2"]);
}

#[tokio::test]
async fn a_processor_that_is_deleted_while_it_runs_leaves_no_open_transaction() {
    let broker = Broker::running(ProcessorSpec { commit_interval_ms: 60_000, ..aggregating(count()) }).await;
    produce(&broker, "in", records("a@1")).await;
    broker.until_uncommitted_rows().await;
    broker.processors.delete_processor(&me(), &called(P), false).await.expect("deleted");
    assert!(!broker.has_uncommitted_rows());
    assert!(!broker.has_topic(STATE));
}

/// A migration of this module adds 100 to each count for each step of the state version.
#[tokio::test]
async fn a_new_version_migrates_the_state_once_and_can_be_rolled_back() {
    let mut broker = Broker::new(2).await;
    modules::put(&broker, "m", module(&["aggregator"], json!({"state_version": 1}))).await;
    put(&broker, aggregating(by_module("m", count()))).await;
    broker.process("a@1").await;
    modules::put(&broker, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
    broker.process("a@2").await;
    broker.cut_power();
    broker.process("a@3").await;
    broker.activate_module(&me(), &modules::named("m"), 1).await.expect("rolled back");
    broker.cut_power();
    broker.process("a@4").await;
    put(&broker, aggregating(by_module("m@2", count()))).await;
    broker.process("a@5").await;
    assert_eq!(broker.rows().await, [1, 102, 103, 4, 105].map(|count| format!("a[0,10)={count}")));
}

#[tokio::test]
async fn a_version_that_cannot_take_over_the_state_is_refused_and_the_old_one_continues() {
    let mut broker = Broker::new(1).await;
    let named = modules::named("m");
    let sessions = windowed(WindowShape::Session { gap_ms: 5 }, 0, EmitSpec::Final);
    modules::put(&broker, "m", module(&["aggregator"], json!({"state_version": 1}))).await;
    put(&broker, aggregating(by_module("m", sessions.clone()))).await;
    broker.process("a@1").await;
    let versions = [
        (json!({"state_version": 2, "migrate_fails": true}), 1, "migrate"),
        (json!({"state_version": 2, "migrate_fails": true}), u64::MAX, "migrate"),
    ];
    for (document, memory_bytes, word) in versions {
        broker = broker.start_on(broker.disk.restart(), memory_bytes);
        broker.catch_up().await;
        let version =
            broker.put_module(&me(), &named, module(&["aggregator"], document), false).await.expect("stored").version;
        let refused = broker.activate_module(&me(), &named, version).await;
        assert_matches!(&refused, Err(ModuleError::StateConflict { reason, .. }) if reason.contains(word));
        let pinned = aggregating(by_module(&format!("m@{version}"), sessions.clone()));
        assert_eq!(conflict(&broker, pinned).await, "/aggregate/module");
    }
    let refused = broker.put_module(&me(), &named, module(&["aggregator"], json!({"no_merge": true})), true).await;
    assert_matches!(&refused, Err(ModuleError::StateConflict { reason, .. }) if reason.contains("merge"));
    broker.process("a@2 b@20").await;
    assert_eq!(broker.rows().await, ["a[1,2)=2"]);
}

#[test]
fn deleting_a_processor_that_works_logs_no_warning() {
    let mut log = Arc::new(tempfile::tempfile().expect("a file"));
    simulate(0, async {
        let subscriber = tracing_subscriber::fmt().with_env_filter("warn,openraft=off").with_writer(log.clone());
        // With only one subscriber, `tracing` lets the thread that first reaches an event disable it, also the thread
        // of another test.
        let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        let _default = tracing::subscriber::set_default(subscriber.finish());
        let broker = Broker::new(3).await;
        for operator in [count(), by_pointer(count())] {
            put(&broker, ProcessorSpec { commit_interval_ms: 60_000, ..aggregating(operator) }).await;
            produce(&broker, "in", records("a@1 b@1 c@1")).await;
            broker.processors.delete_processor(&me(), &called(P), false).await.expect("deleted");
        }
        tracing::warn!("the log is captured");
    });
    let mut text = String::new();
    log.rewind().and_then(|()| log.read_to_string(&mut text)).expect("text");
    assert_eq!(text.lines().count(), 1, "{text}");
}

#[tokio::test]
async fn a_version_is_not_deleted_before_a_paused_processor_has_migrated_its_state() {
    let broker = Broker::new(1).await;
    modules::put(&broker, "m", module(&["aggregator"], json!({}))).await;
    put(&broker, aggregating(by_module("m", count()))).await;
    broker.process("a@1").await;
    pause(&broker, true).await;
    modules::put(&broker, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
    let refused = broker.delete_module_version(&me(), &modules::named("m"), 1).await;
    assert_matches!(refused, Err(ModuleError::InUse { .. }));
    pause(&broker, false).await;
    broker.process("a@2").await;
    broker.delete_module_version(&me(), &modules::named("m"), 1).await.expect("nothing needs it");
}

#[tokio::test]
async fn an_accumulator_above_its_limit_names_the_key_and_the_field_that_raises_the_limit() {
    let broker = Broker::new(1).await;
    modules::put(&broker, "m", module(&["aggregator"], json!({}))).await;
    put(&broker, aggregating(OperatorSpec { state_bytes_max: Some(1), ..by_module("m", count()) })).await;
    broker.process("a@1").await;
    let warning = info(&broker).await.warning().expect("a warning");
    assert!(warning.contains(r#"accumulator of key "a""#) && warning.contains("state_bytes_max"), "{warning}");
    put(&broker, aggregating(OperatorSpec { state_bytes_max: Some(100), ..by_module("m", count()) })).await;
    broker.process("a@2").await;
    assert_eq!(broker.rows().await, ["a[0,10)=1"]);
}
