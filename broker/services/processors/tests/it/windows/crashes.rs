//! Kills, power cuts, aborted transactions and failing disks: the sink has the same records as after an undisturbed
//! run.

use std::hash::{DefaultHasher, Hash, Hasher};

use levada_engine::Health;
use levada_harness::{Gate, Wait};

use super::stateful::{counting, keys, put_modules, with_state};
use super::*;

/// A number below `limit` that depends only on the seed.
fn random(seed: impl Hash, limit: u32) -> u32 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    u32::try_from(hasher.finish() % u64::from(limit)).expect("below the limit")
}

/// Twenty records of five keys, out of order by less than `spread_ms`.
fn random_records(round: u32, spread_ms: u32) -> Vec<ProduceRecord> {
    let records = (round * 20..(round + 1) * 20)
        .map(|n| event(&format!("k{}", random((n, "key"), 5)), (n + random(n, spread_ms)).into()));
    records.collect()
}

/// Disturbs the processor after a random number of syncs of its work.
async fn disturb(broker: &mut Broker, seed: (usize, u32)) {
    let goal = broker.disk.file_syncs() + u64::from(random((seed, "syncs"), 14));
    Wait::busy()
        .until("the moment has come", async || {
            broker.disk.file_syncs() >= goal || info(broker).await.tasks.iter().map(|task| task.lag).max() == Some(0)
        })
        .await;
    let disk = match random((seed, "kind"), 4) {
        0 => {
            broker.abort_transactions().await;
            return;
        }
        1 => broker.disk.restart(),
        _ => broker.disk.crash(&CrashPlan::seeded(random(seed, u32::MAX).into(), 512)),
    };
    *broker = broker.start_on(disk, u64::MAX);
    // Otherwise most of the following kills would hit the restore.
    if random((seed, "restore"), 3) > 0 {
        long_wait().until("the state is restored", async || !info(broker).await.tasks.is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_kills_power_cuts_and_aborts_leave_the_same_sink_record_for_record() {
    let cases = [
        (TUMBLING, EmitSpec::Changes, &["in"][..]),
        (WindowShape::Hopping { size_ms: 12, advance_ms: 5 }, EmitSpec::Final, &["in"]),
        (WindowShape::Session { gap_ms: 4 }, EmitSpec::Changes, &["in", "silent"]),
        (WindowShape::Sliding { difference_ms: 6 }, EmitSpec::Final, &["in", "silent"]),
    ];
    for (case, (shape, emit, sources)) in cases.into_iter().enumerate() {
        // While a silent partition holds stream time back, the moment of a release decides whether a record beyond the
        // grace is late.
        let spread_ms = if sources.len() == 1 { 25 } else { 5 };
        let mut results = Vec::new();
        for is_disturbed in [false, true] {
            let mut broker = Broker::new(1).await;
            broker.create("silent", 1).await;
            let sources = sources.iter().map(|topic| from(topic, StartPosition::Earliest)).collect();
            let operator = OperatorSpec { late: Some(name("late")), ..windowed(shape, 5, emit) };
            put(&broker, ProcessorSpec { sources, ..aggregating(operator) }).await;
            for round in 0..quick_or_full(4, 12) * soak() {
                produce(&broker, "in", random_records(round, spread_ms)).await;
                if is_disturbed {
                    disturb(&mut broker, (case, round)).await;
                }
            }
            broker.catch_up().await;
            broker.process("k0@1").await;
            let late_count = broker.total(|task| task.dropped_late).await;
            results.push((broker.read("out").await, broker.read("late").await, broker.state().await, late_count));
        }
        assert!(results[0].0.len() > quick_or_full(12, 50), "{shape:?} has rows");
        assert!(results[0].3 > 0, "{shape:?} has late records");
        assert_eq!(results[0], results[1], "{shape:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_kills_power_cuts_and_aborts_leave_each_key_of_a_stateful_module_the_same_records() {
    let mut results = Vec::new();
    for is_disturbed in [false, true] {
        let mut broker = Broker::new(1).await;
        put_modules(&broker).await;
        put(&broker, aggregating(with_state(counting(Some(8))))).await;
        for round in 0..12 * soak() {
            produce(&broker, "in", random_records(round, 25)).await;
            if is_disturbed {
                disturb(&mut broker, (0, round)).await;
            }
        }
        broker.catch_up().await;
        let mut records = broker.read("out").await;
        // The sort is stable, and the order between keys is open.
        records.sort_by_key(|(_, record)| record.key.clone());
        results.push((records, keys(&broker).await));
    }
    assert!(results[0].0.len() > 12 * 20 + 20, "timers have fired");
    assert_eq!(results[0], results[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kills_while_the_source_grows_count_each_record_once_also_with_at_least_once() {
    for case in 0..quick_or_full(1, 2) * soak() as usize {
        let guarantee = [Guarantee::AtLeastOnce, Guarantee::ExactlyOnce][case % 2];
        let mut broker = Broker::new(2).await;
        put(&broker, ProcessorSpec { guarantee, ..aggregating(count()) }).await;
        for round in 0..8 {
            produce(&broker, "in", records("a@1 b@1 c@1 d@1")).await;
            broker.resize_source(2 + round / 3).await;
            disturb(&mut broker, (case, round)).await;
        }
        broker.catch_up().await;
        assert_eq!(broker.state().await, ["a", "b", "c", "d"].map(|key| format!("{key}[0,10)=8")), "case {case}");
        let mut rows = broker.rows().await;
        assert!(guarantee == Guarantee::AtLeastOnce || rows.len() == 32, "case {case}: {rows:?}");
        rows.sort();
        rows.dedup();
        assert_eq!(rows.len(), 32, "case {case}");
    }
}

#[tokio::test]
async fn a_window_that_was_open_at_a_kill_is_closed_once_by_another_key() {
    let mut broker = Broker::running(aggregating(final_count())).await;
    for text in ["a@0 a@4 a@8", "b@12", "b@13"] {
        broker.process(text).await;
        broker.cut_power();
    }
    assert_eq!(broker.rows().await, ["a[0,10)=3"]);
}

#[tokio::test]
async fn the_changes_of_an_aborted_transaction_do_not_stay_in_the_state() {
    for restarts in [false, true] {
        let mut broker = Broker::running(aggregating(count())).await;
        broker.process("a@1").await;
        put(&broker, ProcessorSpec { commit_interval_ms: 60_000, ..aggregating(count()) }).await;
        produce(&broker, "in", records("a@2")).await;
        broker.until_uncommitted_rows().await;
        assert_eq!(broker.abort_transactions().await, 1);
        if restarts {
            broker.cut_power();
        }
        put(&broker, aggregating(count())).await;
        broker.catch_up().await;
        assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2"]);
    }
}

/// Starts the broker again behind a gate. The output of `a@1` is stored, and only a pause commits it.
async fn before_a_commit(broker: Broker, spec: ProcessorSpec) -> (Broker, Gate) {
    let disk = broker.disk.restart();
    let gate = Gate::before(disk.clone());
    let broker = Broker { engine: broker.bench.with(gate.clone()).open_node(), disk, ..broker };
    put(&broker, ProcessorSpec { commit_interval_ms: 60_000, ..spec }).await;
    produce(&broker, "in", records("a@1")).await;
    broker.until_uncommitted_rows().await;
    (broker, gate)
}

#[tokio::test]
async fn the_blocks_of_a_commit_that_is_aborted_at_its_end_do_not_count() {
    let broker = Broker::running(aggregating(count())).await;
    broker.process("a@0").await;
    let (mut broker, gate) = before_a_commit(broker, aggregating(count())).await;
    gate.shut_within(&broker.describe_topic(&me(), &name(STATE)).expect("there").id.to_string());
    let abort = async {
        gate.until_waiting(1).await;
        broker.abort_transactions().await
    };
    let (_, aborted, ()) = tokio::join!(pause(&broker, true), abort, async {
        long_wait().until("the sink has the marker", async || !broker.has_uncommitted_rows()).await;
        gate.open();
    });
    assert_eq!((aborted, broker.state().await), (1, vec!["a[0,10)=1".to_owned()]));
    put(&broker, aggregating(count())).await;
    pause(&broker, false).await;
    broker.catch_up().await;
    broker.cut_power();
    broker.process("a@2").await;
    assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2", "a[0,10)=3"]);
}

#[tokio::test]
async fn a_position_is_shown_only_when_the_outputs_before_it_can_be_read() {
    for spec in [spec(vec![]), aggregating(count())] {
        let (broker, gate) = before_a_commit(Broker::new(1).await, spec).await;
        // The pause commits. The group gets its marker, and the sink waits for the disk.
        gate.shut_within(&broker.describe_topic(&me(), &name("out")).expect("there").id.to_string());
        let (_, (lag, disk)) = tokio::join!(pause(&broker, true), async {
            long_wait()
                .until("the group has the position", async || {
                    let group = broker.describe_group(&me(), &group()).await;
                    group.is_ok_and(|group| group.offsets.iter().any(|partition| partition.committed == 1))
                })
                .await;
            let seen = (broker.total(|task| task.lag).await, broker.disk.crash(&CrashPlan::all_lost()));
            gate.open();
            seen
        });
        assert_eq!(lag, 1);
        let restarted = broker.start_on(disk, u64::MAX);
        until("the position is shown", async || info(&restarted).await.tasks.iter().any(|task| task.lag == 0)).await;
        assert_eq!(restarted.read("out").await.len(), 1);
    }
}

#[tokio::test]
async fn a_reset_that_is_interrupted_at_any_write_has_happened_as_a_whole_or_not_at_all() {
    let paused = Broker::new(2).await;
    put(&paused, aggregating(by_pointer(count()))).await;
    paused.process("a@1 a@2 a@3").await;
    pause(&paused, true).await;
    let mut outcomes = Vec::new();
    for writes in (0..).step_by(if soak() > 1 { 1 } else { 13 }) {
        let mut broker = paused.start_on(paused.disk.restart(), u64::MAX);
        broker.state().await;
        broker.disk.fail_after(writes);
        let is_complete = tokio::select! {
            reset = broker.reset(StartPosition::Tail(1), false) => reset.is_ok(),
            () = long_wait().until("the disk fails", async || broker.health() != Health::Serving) => false,
        };
        broker = broker.start_on(broker.disk.crash(&CrashPlan::seeded(writes, 512)), u64::MAX);
        pause(&broker, false).await;
        broker.process("a@4").await;
        let rows = broker.rows().await.split_off(3);
        let is_reset = rows == ["a[0,10)=1", "a[0,10)=2"];
        assert!(is_reset || (rows == ["a[0,10)=4"] && !is_complete), "after {writes} writes: {rows:?}");
        outcomes.push(is_reset);
        if is_complete {
            break;
        }
    }
    assert!(outcomes.len() > 2 && !outcomes[0], "{outcomes:?}");
}

#[tokio::test]
async fn a_damaged_change_log_stops_the_processor_until_a_reset() {
    let mut broker = Broker::running(aggregating(count())).await;
    for text in ["a@1", "b@2", "a@3"] {
        broker.process(text).await;
    }
    let id = broker.describe_topic(&me(), &name(STATE)).expect("there").id.to_string();
    broker.close().await.expect("closed");
    let disk = broker.disk.restart();
    let segment =
        disk.paths().into_iter().find(|path| path.contains(&id) && path.ends_with(".log")).expect("a segment");
    let note = disk.contents(&segment).windows(10).rposition(|bytes| bytes == b"generation").expect("a commit");
    disk.corrupt(&segment, note as u64, 1);
    broker = broker.start_on(disk, u64::MAX);
    let (reason, _) = failed(&broker).await;
    assert!(reason.contains("reset the processor"), "{reason}");
    broker.reset(StartPosition::Earliest, false).await.expect("reset");
    pause(&broker, false).await;
    broker.catch_up().await;
    assert_eq!(broker.state().await, ["a[0,10)=2", "b[0,10)=1"]);
}
