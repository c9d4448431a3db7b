//! Trials of versions: validators, filters, and how a trial begins and ends.

use std::assert_matches;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_engine::{
    Acks, BatchesRequest, CreateTopic, Engine, FetchRequest, ModuleError, ProduceError, ProduceRecord, StartPosition,
    TrialInfo,
};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{engine, named, of, open, put, start_cluster};
use levada_harness::{
    Bench, START, all, create, eventually, me, name, p, pass, produce, read_from, record, request, set, simulate,
    until, values,
};
use levada_model::{Sequence, Timestamp};
use serde_json::{Value, json};

use crate::retries::batch;

const HOUR_MS: u64 = 3_600_000;

async fn upload(engine: &Engine, worlds: &[&str], more: Value) -> u32 {
    engine.put_module(&me(), &named("m"), module(worlds, more), false).await.expect("it is stored").version
}

async fn try_version(engine: &Engine, version: u32) -> Result<TrialInfo, ModuleError> {
    Ok(engine.try_module(&me(), &named("m"), version, HOUR_MS).await?.trial.expect("it has a trial"))
}

/// The validator of `t` is on trial, with this behaviour.
async fn begin(engine: &Engine, second: Value) {
    put(engine, "m", module(&["transform"], json!({ "us_a_record": 100 }))).await;
    create(engine, "t", 1, &[("validator", json!("module:m"))]).await;
    upload(engine, &["transform"], second).await;
    let trial = try_version(engine, 2).await.expect("it begins");
    assert_eq!((trial.version, trial.previous, trial.is_running, trial.reason), (2, 1, true, None));
}

/// The active version, and the trial.
async fn state(engine: &Engine) -> (u32, Option<TrialInfo>) {
    let info = engine.module(&me(), &named("m")).await.expect("it is there");
    (info.active_version, info.trial)
}

async fn rolled_back(engine: &Engine) -> String {
    until("it is rolled back", async || engine.stats().module_rollbacks == 1).await;
    let (active, trial) = state(engine).await;
    let trial = trial.expect("it is still shown");
    assert_eq!((active, trial.version, trial.is_running), (1, 2, false));
    trial.reason.expect("it has one")
}

async fn send(engine: &Engine, values: &[&str]) -> Result<(), ProduceError> {
    let records = values.iter().map(|value| record("k", value)).collect();
    engine.produce(&me(), &name("t"), request(records)).await.map(drop)
}

#[tokio::test]
async fn each_kind_of_failure_is_mended_by_the_previous_version_which_becomes_active_again() {
    let cases = [
        (json!({ "traps_on": "b" }), "it trapped on b"),
        (json!({ "deadline_above": 0, "us_a_record": 1_000 }), "it took too long"),
        (json!({ "upper": true }), "a validator cannot change records"),
        (json!({ "starts_max": 1 }), "it did not start"),
        (json!({ "records_max": 0 }), "too many for a module"),
    ];
    for (second, expected) in cases {
        let (engine, _) = engine();
        begin(&engine, second).await;
        send(&engine, &["a", "b", "c"]).await.expect("the previous version accepts them");
        assert_eq!(all(&engine, "t", 0, 0).await.len(), 3);
        let reason = rolled_back(&engine).await;
        assert!(reason.starts_with("a call of the validator of t failed: ") && reason.contains(expected), "{reason}");
    }
}

#[tokio::test]
async fn the_batches_of_kafka_clients_are_mended_too() {
    let (engine, _) = engine();
    begin(&engine, json!({ "traps_on": "b" })).await;
    let (id, epoch) = engine.init_producer(&me()).await.expect("a producer");
    let bytes = batch((id, epoch, Sequence(0)), &[ProduceRecord { timestamp: Some(START), ..record("k", "b") }]);
    let request = BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction: None };
    engine.produce_batches(&me(), &name("t"), request).await.expect("it is stored");
    rolled_back(&engine).await;
}

#[test]
fn what_is_not_the_fault_of_the_new_version_rolls_nothing_back() {
    simulate(1, async {
        let (engine, host) = engine();
        host.0.joins_jobs.store(true, Ordering::SeqCst);
        begin(&engine, json!({ "traps_on": "b", "deadline_above": 2, "us_a_record": 110 })).await;
        let poison = send(&engine, &["a", "trap"]).await;
        assert_matches!(poison, Err(ProduceError::Validator { record: Some(1), .. }));
        assert_matches!(send(&engine, &["reject"]).await, Err(ProduceError::Records(_)));
        send(&engine, &["a"; 5]).await.expect("a slow batch is divided");
        host.0.busy.store(true, Ordering::SeqCst);
        assert!(send(&engine, &["b"]).await.is_err());
        host.0.busy.store(false, Ordering::SeqCst);

        create(&engine, "pinned", 1, &[("validator", json!("module:m@2"))]).await;
        assert!(engine.produce(&me(), &name("pinned"), request(vec![record("k", "b")])).await.is_err());

        create(&engine, "read", 1, &[]).await;
        produce(&engine, "read", vec![record("k", "b"), record("k", "drop")]).await;
        let filter = Some(engine.record_filter(&me(), &of("m"), "{}").await.expect("a filter"));
        let read = FetchRequest { filter, ..read_from(StartPosition::Earliest) };
        let fetched = engine.fetch(&me(), &name("read"), p(0), read).await.expect("the call is repeated");
        assert_eq!(values(&fetched), [(0, "b".to_owned())]);

        pass(Duration::from_secs(5)).await;
        assert_matches!(state(&engine).await, (2, Some(TrialInfo { is_running: true, .. })));
    });
}

#[tokio::test]
async fn a_trial_survives_a_restart_and_passes_when_its_time_is_over() {
    let (bench, _) = Bench::sim();
    let host = HostHandle::default();
    let engine = open(&bench, &host);
    begin(&engine, json!({ "traps_on": "b" })).await;
    let before = state(&engine).await;
    engine.close().await.expect("it closes");
    drop(engine);

    let host = HostHandle::default();
    let engine = open(&bench, &host);
    assert_eq!(state(&engine).await, before);
    until("both versions are loaded", async || host.0.loaded.load(Ordering::SeqCst) == 2).await;
    bench.clock.advance(HOUR_MS.cast_signed());
    let (active, trial) = state(&engine).await;
    let trial = trial.expect("it is still shown");
    assert_eq!((active, trial.is_running, trial.reason), (2, false, None));
    assert_eq!(trial.ends_at, Timestamp(START.0 + HOUR_MS.cast_signed()));
    assert_matches!(send(&engine, &["b"]).await, Err(ProduceError::Validator { .. }));
    engine.activate_module(&me(), &named("m"), 1).await.expect("it is activated");
    assert_eq!(state(&engine).await, (1, None));
}

#[tokio::test]
async fn a_second_trial_keeps_the_proven_version_and_a_plain_activation_ends_a_trial() {
    let (engine, _) = engine();
    begin(&engine, json!({ "n": 2 })).await;
    upload(&engine, &["transform"], json!({ "n": 3 })).await;
    assert_eq!(try_version(&engine, 3).await.expect("it begins").previous, 1);
    assert_matches!(try_version(&engine, 1).await, Err(ModuleError::NoTrial { .. }));

    let back = engine.activate_module(&me(), &named("m"), 1).await.expect("it is activated");
    assert_eq!(back.active_version, 1);
    assert_eq!(back.trial.and_then(|trial| trial.reason).as_deref(), Some("version 1 was activated during the trial"));

    try_version(&engine, 2).await.expect("it begins");
    let kept = engine.activate_module(&me(), &named("m"), 2).await.expect("it stays");
    assert_matches!(kept.trial, Some(TrialInfo { version: 2, is_running: false, reason: None, .. }), "{kept:?}");

    assert_eq!(try_version(&engine, 3).await.expect("it begins").previous, 2);
    put(&engine, "m", module(&["transform"], json!({ "n": 4 }))).await;
    assert_eq!(state(&engine).await, (4, None));
    assert_eq!(engine.stats().module_rollbacks, 0);
}

#[tokio::test]
async fn only_a_version_whose_calls_the_previous_one_can_repeat_has_a_trial() {
    let cases: [(&[&str], &[&str], Value, &str); 5] = [
        (&["aggregator"], &["aggregator"], json!({ "n": 2 }), "only transforms and stateful modules"),
        (&["stateful"], &["transform"], json!({}), "version 1 has another world"),
        (&["stateful"], &["stateful"], json!({ "state_version": 2 }), "state version 2, and version 1 has 1"),
        (&["transform"], &["transform"], json!({}), "to which the trial would return"),
        (&["transform", "partitioner"], &["transform", "partitioner"], json!({ "n": 2 }), "in use as partitioner"),
    ];
    for (first, second, more, expected) in cases {
        let (engine, _) = engine();
        upload(&engine, first, json!({})).await;
        if first.contains(&"partitioner") {
            create(&engine, "t", 1, &[("partitioner", json!("module:m"))]).await;
        }
        let refused = try_version(&engine, upload(&engine, second, more).await).await.expect_err(expected);
        assert!(matches!(refused, ModuleError::NoTrial { .. }) && refused.to_string().contains(expected), "{refused}");
        assert_eq!(state(&engine).await, (1, None));
    }
}

#[tokio::test]
async fn a_new_use_must_also_suit_the_version_to_which_the_trial_may_return() {
    let (engine, _) = engine();
    upload(&engine, &["transform"], json!({ "refuses": "new" })).await;
    try_version(&engine, upload(&engine, &["transform"], json!({})).await).await.expect("it begins");
    for (validator, is_taken) in [("module:m", false), ("module:m@2", true)] {
        let config = set(&[("validator", json!(validator)), ("validator.config", json!({ "new": true }))]);
        match engine.create_topic(&me(), CreateTopic { name: name("t"), partitions: 1, config }).await {
            Ok(_) => assert!(is_taken),
            Err(error) => assert!(!is_taken && error.to_string().contains("may return to version 1"), "{error}"),
        }
    }
}

#[test]
fn failures_at_all_nodes_cause_one_rollback_which_a_restarted_node_has_too() {
    simulate(1, async {
        let cluster = start_cluster(3).await;
        begin(&cluster.node(1), json!({ "traps_on": "b" })).await;
        cluster.stop(3).await;
        cluster.restart(3).await;
        let one = cluster.node(1);
        let two = cluster.node(2);
        let three = cluster.node(3);
        let sent = tokio::join!(send(&one, &["b"]), send(&two, &["b"]), send(&three, &["b"]));
        assert_matches!(sent, (Ok(()), Ok(()), Ok(())));
        for node in [&one, &two, &three] {
            eventually("it is rolled back", async || state(node).await.0 == 1).await;
        }
        pass(Duration::from_secs(5)).await;
        assert_eq!([one, two, three].iter().map(|node| node.stats().module_rollbacks).sum::<u64>(), 1);
        let before = state(&cluster.node(1)).await;
        cluster.stop(2).await;
        cluster.restart(2).await;
        assert_eq!(state(&cluster.node(2)).await, before);
    });
}
