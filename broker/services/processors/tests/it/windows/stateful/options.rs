//! The options `sorted`, `shared_time` and `state_bytes_max` of a stateful module.

use levada_harness::eventually;
use levada_history::Dice;

use super::super::cluster;
use super::*;

const MIB: u64 = 1 << 20;

fn sorted(grace_ms: u64, stateful: StatefulSpec) -> StatefulSpec {
    StatefulSpec { sorted: true, grace_ms, ..stateful }
}

fn shared(stateful: StatefulSpec) -> StatefulSpec {
    StatefulSpec { shared_time: true, ..stateful }
}

/// A record for the module `scripted`, which emits its time.
fn echo(time: i64) -> ProduceRecord {
    step("a", time, json!({ "emit": [{ "value": time }] }))
}

async fn silent_keys(broker: &Broker) -> usize {
    texts(broker, "out").await.matches("silent").count()
}

#[test]
fn sorted_records_survive_a_restart_and_a_late_one_arrives_and_is_counted() {
    simulate(1, async {
        let mut broker = start(1).await;
        put(&broker, running(sorted(10, scripted()))).await;
        let passed = step("b", 2, json!({ "emit": [{ "to": "side" }] }));
        feed(&broker, vec![echo(5), echo(1), passed.clone(), echo(3)]).await;
        assert_eq!((texts(&broker, "out").await.as_str(), keys(&broker).await.len()), ("", 0));
        broker.cut_power();
        feed(&broker, vec![echo(20), echo(4), echo(10), echo(31)]).await;
        assert_eq!(texts(&broker, "out").await, "1 3 5 4 10 20");
        assert_eq!(broker.read("late").await, [(Timestamp(2), passed.record)]);
        let reported = info(&broker).await;
        let task = &reported.tasks[0];
        assert_eq!((task.unsorted, task.dropped_late, task.state_entries), (1, 0, 1));
        let warning = reported.warning().expect("a warning");
        assert!(warning.starts_with("1 record beyond the grace") && warning.contains("offset 5 of in"), "{warning}");
    });
}

#[test]
fn a_sorted_record_that_fails_pauses_the_processor_or_gets_a_dead_letter_with_its_own_place() {
    for sources in [&["in"][..], &["in", "silent"]] {
        simulate(1, async move {
            let broker = start(1).await;
            broker.create("silent", 1).await;
            let sources = sources.iter().map(|topic| from(topic, StartPosition::Earliest)).collect();
            let spec = ProcessorSpec { sources, ..running(sorted(10, scripted())) };
            put(&broker, failing(Then::Pause, spec.clone())).await;
            let bad = step("a", 2, json!("trap"));
            feed(&broker, vec![echo(3), bad.clone(), echo(1), echo(50)]).await;
            let (reason, _) = failed(&broker).await;
            assert!(reason.contains("offset 1 of in partition 0") && reason.contains("it trapped"), "{reason}");
            assert_eq!(texts(&broker, "out").await, "1");

            put(&broker, spec).await;
            pause(&broker, false).await;
            pass(SETTLE_TIME).await;
            assert_eq!(texts(&broker, "out").await, "1 3");
            let [(_, letter)] = &broker.read("in.dead-letter").await[..] else { panic!("one dead letter") };
            assert_eq!(letter.value, bad.record.value);
            assert_eq!(["original_topic", "original_offset"].map(|name| header(letter, name)), ["in", "1"]);
        });
    }
}

#[test]
fn a_running_processor_can_become_sorted_but_needs_a_reset_to_stop_sorting() {
    simulate(1, async {
        let broker = start(1).await;
        put(&broker, running(counting(None))).await;
        feed(&broker, records("a@1")).await;
        put(&broker, running(sorted(5, counting(None)))).await;
        feed(&broker, records("a@2 a@20")).await;
        assert_eq!(keys(&broker).await, ["a=2"]);
        let refused = broker.processors.put_processor(&me(), &called(P), running(counting(None))).await;
        let Err(ProcessorError::StateConflict { field, .. }) = refused else { panic!("a record waits") };
        assert_eq!(field, "/stateful/sorted");
    });
}

#[test]
fn a_shorter_grace_applies_at_once_and_sorting_or_a_longer_grace_counts_the_records_that_they_cannot_sort() {
    simulate(1, async {
        let broker = start(1).await;
        put(&broker, running(StatefulSpec { grace_ms: 1_000, ..scripted() })).await;
        feed(&broker, vec![echo(1_500)]).await;
        put(&broker, running(sorted(1_000, scripted()))).await;
        feed(&broker, vec![echo(1_200), echo(1_600), echo(1_550)]).await;
        assert_eq!(texts(&broker, "out").await, "1500");
        assert_eq!(broker.total(|task| task.unsorted).await, 1);

        put(&broker, running(sorted(0, scripted()))).await;
        pass(SETTLE_TIME).await;
        assert_eq!(texts(&broker, "out").await, "1500 1200 1550");

        put(&broker, running(sorted(1_000, scripted()))).await;
        feed(&broker, vec![echo(1_540)]).await;
        assert_eq!(broker.total(|task| task.unsorted).await, 2);
        let warning = info(&broker).await.warning().expect("a warning");
        assert!(warning.contains("from before the change") && !warning.contains("raise grace_ms"), "{warning}");
    });
}

/// The key and the time of an event, and the partition and the offset of its record.
type PlaceLine = (String, i64, Option<(u32, u64)>);

/// Emits the place of each record, and a line when its key has been silent for 3 ms.
#[expect(clippy::unnecessary_wraps, reason = "it is a Handle")]
fn places(_: &Value, event: &Event<'_>) -> Result<Value, &'static str> {
    let place = event.record.map(|record| (record.partition.0, record.offset.0));
    let timer = place.map(|_| event.time.0 + 3);
    Ok(json!({ "timer": timer, "emit": [{ "value": [event.key, event.time.0, place] }] }))
}

/// The committed lines of `places`, by key.
async fn lines_by_key(engine: &Node, topic: &str) -> Vec<String> {
    let mut lines = out(engine, topic, 0).await;
    lines.sort_by_key(|line| line.split(',').next().map(str::to_owned));
    lines
}

#[test]
fn records_within_the_grace_give_the_same_results_live_with_failovers_and_in_a_later_run() {
    const ROUND_RECORDS: usize = 20;
    const GRACE_MS: usize = 20;
    let rounds: usize = quick_or_full(2, 6);
    for seed in 1..=u64::from(soak()) {
        simulate(seed, async move {
            let cluster = cluster::start(3, 4).await;
            let mut dice = Dice::new(seed);
            create(&cluster.node(1), "later", 1, &[("retention.ms", json!(-1))]).await;
            modules::put(&cluster.node(1), "places", json_module(json!({}), places)).await;
            let stateful = shared(sorted(GRACE_MS as u64, StatefulSpec { module: of("places"), ..counting(None) }));
            let spec = aggregating(by_pointer(with_state(stateful)));
            put(&cluster.node(1), spec.clone()).await;
            for round in 0..rounds {
                let placed = (0..ROUND_RECORDS).flat_map(|_| {
                    let record = event(&format!("k{}", dice.below(3)), (round * 5 + dice.below(GRACE_MS)) as i64);
                    in_partition(dice.below(4) as u32, [record])
                });
                offsets(&produce(&cluster.node(1), "in", placed.collect()).await);
                pass(Duration::from_millis(dice.below(2_500) as u64)).await;
                if round % 2 == 1 {
                    let victim = cluster.leader("in", dice.below(4) as u32).await;
                    cluster.kill(victim);
                    pass(SETTLE_TIME).await;
                    cluster.restart(victim).await;
                    cluster.in_sync().await;
                }
            }
            let engine = cluster.node(1);
            offsets(&produce(&engine, "in", records("end@1000")).await);
            put_as(&engine, "q", ProcessorSpec { sink: name("later"), ..spec }).await;
            for topic in ["out", "later"] {
                eventually("all records and their last timers have their lines", async || {
                    let lines = lines_by_key(&engine, topic).await;
                    let mut of_keys = lines.chunk_by(|one, next| one[..4] == next[..4]);
                    lines.iter().filter(|line| !line.contains("null")).count() == rounds * ROUND_RECORDS
                        && of_keys.all(|lines| lines[lines.len() - 1].contains("null"))
                })
                .await;
            }
            let live = lines_by_key(&engine, "out").await;
            assert_eq!(live, lines_by_key(&engine, "later").await, "seed {seed}");
            let events = live.iter().map(|line| serde_json::from_str::<PlaceLine>(line).expect("a line of the module"));
            assert!(events.is_sorted(), "seed {seed}: {live:?}");
        });
    }
}

#[test]
fn with_shared_time_a_task_without_records_fires_its_timers_also_after_a_change_or_a_crash() {
    for is_repartitioned in [false, true] {
        simulate(1, async move {
            let mut broker = start(2).await;
            let [quiet, busy] = [0, 1].map(|partition| key_of_partition(partition, 2));
            let specs = [counting(Some(10)), shared(counting(Some(10)))].map(with_state);
            let [own, shared] = specs.map(|spec| aggregating(if is_repartitioned { by_pointer(spec) } else { spec }));
            put(&broker, own).await;
            feed(&broker, vec![event(&quiet, 1), event(&busy, 20)]).await;
            assert_eq!(silent_keys(&broker).await, 0, "each task has its own time");

            put(&broker, shared).await;
            feed(&broker, vec![event(&busy, 21)]).await;
            pass(SETTLE_TIME).await;
            assert_eq!(silent_keys(&broker).await, 1, "repartitioned: {is_repartitioned}");

            feed(&broker, vec![event(&quiet, 22), event(&busy, 25)]).await;
            // The repartition task commits this record, and has not released its time at the crash.
            offsets(&produce(&broker, "in", vec![event(&busy, 32)]).await);
            pass(Duration::from_millis(500)).await;
            assert_eq!(silent_keys(&broker).await, 1);
            broker.cut_power();
            pass(SETTLE_TIME).await;
            assert_eq!(silent_keys(&broker).await, 2, "repartitioned: {is_repartitioned}");
        });
    }
}

#[test]
fn with_shared_time_a_task_is_idle_only_if_all_are() {
    simulate(1, async {
        let broker = start(2).await;
        let [quiet, busy] = [0, 1].map(|partition| key_of_partition(partition, 2));
        let operator = OperatorSpec { idle_ms: Some(10_000), ..with_state(shared(counting(Some(5_000)))) };
        put(&broker, aggregating(operator)).await;
        feed(&broker, vec![event(&quiet, 1)]).await;
        for time in 2..6 {
            broker.bench.clock.advance(6_000);
            feed(&broker, vec![event(&busy, time)]).await;
        }
        assert_eq!(silent_keys(&broker).await, 0);
        broker.bench.clock.advance(10_000);
        pass(SETTLE_TIME).await;
        assert_eq!(silent_keys(&broker).await, 2);
    });
}

/// Stores a state of as many bytes as the record's time says, and emits the size of the state before.
#[expect(clippy::unnecessary_wraps, reason = "it is a Handle")]
fn growing(_: &Value, event: &Event<'_>) -> Result<Value, &'static str> {
    let state = "x".repeat(usize::try_from(event.time.0 - 2).expect("a size"));
    Ok(json!({ "state": state, "emit": [{ "value": event.state.map_or(0, <[u8]>::len) }] }))
}

fn large() -> ProcessorSpec {
    running(StatefulSpec { module: of("growing"), state_bytes_max: Some(MIB), ..counting(None) })
}

#[test]
fn states_of_a_mib_pass_through_the_state_file_and_come_in_pages_and_a_larger_one_names_the_remedy() {
    const KEYS: usize = 17;
    simulate(1, async {
        let mut broker = start(1).await;
        broker = broker.start_on(broker.disk.restart(), 8 * MIB);
        modules::put(&broker, "growing", json_module(json!({}), growing)).await;
        put(&broker, large()).await;
        feed(&broker, (0..KEYS).map(|key| event(&format!("k{key:02}"), MIB.cast_signed())).collect()).await;
        broker.catch_up().await;
        assert_eq!(state_files(&broker.disk).len(), 1);
        broker = broker.start_on(broker.disk.restart(), 8 * MIB);
        broker.catch_up().await;
        for (after, wanted) in [(None, (KEYS - 1, true)), (Some(("k15".to_owned(), None)), (1, false))] {
            let query = StateQuery { after, limit: 100, ..StateQuery::default() };
            let (entries, has_more) =
                broker.processors.processor_state(&me(), &called(P), query).await.expect("a page");
            assert_eq!((entries.len(), has_more), wanted);
        }
        feed(&broker, vec![event("k00", MIB.cast_signed() + 1), event("k00", 10)]).await;
        broker.catch_up().await;
        assert_eq!(out(&broker, "out", 0).await[KEYS..], [MIB.to_string()]);
        let letters = broker.read("in.dead-letter").await;
        let error = header(&letters[0].1, "error");
        assert!(error.contains("at most 1048576 are allowed: split the key") && error.contains("group_by"), "{error}");
    });
}

#[test]
fn a_standby_continues_with_a_state_of_a_mib() {
    simulate(1, async {
        Node::set_state_limits(1 << 30, 10_000);
        let cluster = cluster::start(3, 1).await;
        let worker = cluster.leader("in", 0).await;
        let engine = cluster.node(cluster.other_than(&[worker]));
        modules::put(&engine, "growing", json_module(json!({}), growing)).await;
        put(&engine, large()).await;
        cluster::process(&engine, vec![event("a", MIB.cast_signed())]).await;
        pass(SETTLE_TIME).await;
        eventually("the standbys have caught up", async || {
            let standbys = info(&engine).await.tasks.pop().map(|task| task.standbys).unwrap_or_default();
            standbys.len() == 2 && standbys.iter().all(|standby| standby.lag_bytes == 0)
        })
        .await;
        cluster.kill(worker);
        assert_eq!(cluster::values(&engine).await[0].len() as u64, MIB);
        cluster::process(&engine, vec![event("a", 10)]).await;
        assert_eq!(info(&engine).await.tasks[0].restored_bytes, 0);
        assert_eq!(out(&engine, "out", 0).await, ["0".to_owned(), MIB.to_string()]);
    });
}
