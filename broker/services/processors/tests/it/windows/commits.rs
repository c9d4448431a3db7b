//! When tasks commit, and how many writes a commit needs one after the other. All in simulated time.

use levada_engine::{BackupStep, Service as _};
use levada_harness::processors::parsed;
use levada_harness::{Cluster, pass, simulate};
use levada_model::limits;
use levada_processors::to_spec;
use tokio::time::Instant;

use super::cluster::{catch_up, one_each, start};
use super::*;

/// Each append waits this long for its sync, and nothing else takes time. So a duration is a number of rounds of syncs.
const ROUND: Duration = Duration::from_millis(20);

#[test]
fn a_single_record_passes_a_repartitioned_count_in_three_rounds_of_syncs_for_each_task() {
    simulate(1, async move {
        let cluster = Cluster::start_with(1, move |_, options| {
            options.linger = ROUND;
        });
        let cluster = cluster.await;
        let engine = cluster.node(1);
        create(&engine, "in", 2, &[("retention.ms", json!(-1))]).await;
        create(&engine, "out", 1, &[("retention.ms", json!(-1))]).await;
        put(&engine, ProcessorSpec { commit_interval_ms: 1_000, ..aggregating(by_pointer(count())) }).await;
        let mut rounds = Vec::new();
        for count in 1..=3 {
            pass(Duration::from_secs(10)).await;
            offsets(&produce(&engine, "in", records("a@1")).await);
            let stored_at = Instant::now();
            while rows(&engine).await.len() < count {
                pass(Duration::from_millis(1)).await;
            }
            rounds.push(stored_at.elapsed().as_millis() / ROUND.as_millis());
        }
        assert_eq!(rounds[1..], [6; 2]);
    });
}

#[test]
fn the_appends_of_each_round_share_one_sync() {
    simulate(1, async {
        let cluster = Cluster::start_with(1, |_, _| ()).await;
        let engine = cluster.node(1);
        create(&engine, "in", 2, &[("retention.ms", json!(-1))]).await;
        create(&engine, "out", 1, &[("retention.ms", json!(-1))]).await;
        put(&engine, aggregating(by_pointer(count()))).await;
        let mut syncs = Vec::new();
        for count in 1..=3 {
            pass(Duration::from_secs(10)).await;
            let before = engine.stats().syncs;
            offsets(&produce(&engine, "in", records("a@1")).await);
            pass(Duration::from_millis(100)).await;
            assert_eq!(rows(&engine).await.len(), count);
            syncs.push(engine.stats().syncs - before);
        }
        assert_eq!(syncs[1..], [1 + 6; 2], "one for the record, and three for each task");
    });
}

#[test]
fn a_record_that_closes_no_window_needs_no_release() {
    simulate(1, async {
        let cluster = start(1, 2).await;
        let engine = cluster.node(1);
        put(&engine, aggregating(by_pointer(count()))).await;
        pass(Duration::from_secs(10)).await;
        let mut commits = Vec::new();
        for record in ["a@1", "a@9", "a@10", "a@3", "a@19", "a@20"] {
            let before = engine.stats().transactions_committed;
            offsets(&produce(&engine, "in", records(record)).await);
            pass(Duration::from_secs(10)).await;
            commits.push(engine.stats().transactions_committed - before);
        }
        assert_eq!(commits, [4, 2, 4, 2, 2, 4]);
        assert_eq!(rows(&engine).await, ["a[0,10)=1", "a[0,10)=2", "a[10,20)=1", "a[10,20)=2", "a[20,30)=1"]);
    });
}

#[test]
fn a_history_is_read_at_once_only_if_its_sources_have_been_silent() {
    for (silence_ms, wanted) in [(500, 0), (1_500, 1)] {
        simulate(1, async move {
            let cluster = start(1, 2).await;
            let engine = cluster.node(1);
            offsets(&produce(&engine, "in", records("a@1")).await);
            pass(Duration::from_millis(silence_ms)).await;
            put(&engine, aggregating(by_pointer(count()))).await;
            pass(Duration::from_millis(400)).await;
            assert_eq!(rows(&engine).await.len(), wanted, "after {silence_ms} ms");
            catch_up(&engine).await;
            assert_eq!(rows(&engine).await, ["a[0,10)=1"]);
        });
    }
}

#[test]
fn processors_that_one_record_wakes_share_their_syncs() {
    simulate(1, async {
        let cluster = start(1, 2).await;
        let engine = cluster.node(1);
        for processor in 0..10 {
            put_as(&engine, &format!("p{processor}"), aggregating(by_pointer(count()))).await;
        }
        let mut syncs = Vec::new();
        for count in 1..=3 {
            pass(Duration::from_secs(10)).await;
            let before = engine.stats().syncs;
            offsets(&produce(&engine, "in", records("a@1")).await);
            pass(Duration::from_millis(100)).await;
            assert_eq!(rows(&engine).await.len(), 10 * count);
            syncs.push(engine.stats().syncs - before);
        }
        assert!(syncs[1..].iter().all(|count| *count <= 10), "{syncs:?}, where each processor alone needs 6");
    });
}

#[test]
fn a_release_that_gives_no_rows_shares_the_commit_of_later_records() {
    for (emit, commits) in [(EmitSpec::Changes, 40..=42), (EmitSpec::Final, 70..=80)] {
        simulate(1, async move {
            let cluster = start(1, 2).await;
            let engine = cluster.node(1);
            put(&engine, aggregating(by_pointer(windowed(TUMBLING, 0, emit)))).await;
            pass(Duration::from_secs(10)).await;
            let before = engine.stats().transactions_committed;
            for window in 0..20 {
                offsets(&produce(&engine, "in", records(&format!("a@{window}0"))).await);
                pass(Duration::from_millis(390)).await;
            }
            catch_up(&engine).await;
            let committed = engine.stats().transactions_committed - before;
            assert!(commits.contains(&committed), "{committed} commits with {emit:?}");
        });
    }
}

#[test]
fn a_steady_load_has_one_commit_for_each_interval() {
    simulate(2, async {
        let cluster = start(1, 1).await;
        let engine = cluster.node(1);
        put(&engine, ProcessorSpec { commit_interval_ms: 100, ..aggregating(count()) }).await;
        pass(Duration::from_secs(60)).await;
        for _ in 0..200 {
            offsets(&produce(&engine, "in", records("a@1")).await);
            pass(Duration::from_millis(10)).await;
        }
        catch_up(&engine).await;
        let commits = engine.stats().transactions_committed;
        assert!((20..=26).contains(&commits), "{commits} commits for 20 intervals and a few saved ones");
        assert_eq!(rows(&engine).await.len(), 200);
    });
}

#[test]
fn rows_of_a_transaction_that_its_coordinator_has_not_stored_are_aborted_after_a_kill() {
    simulate(3, async {
        let cluster = start(1, 1).await;
        let engine = cluster.node(1);
        put(&engine, ProcessorSpec { commit_interval_ms: 5_000, ..aggregating(count()) }).await;
        pass(Duration::from_secs(6)).await;
        for _ in 0..2 {
            offsets(&produce(&engine, "in", records("a@1")).await);
            pass(Duration::from_millis(100)).await;
        }
        let sink = engine.describe_topic(&me(), &name("out")).expect("there").partitions.remove(0);
        assert_eq!((sink.last_stable_offset, sink.high_watermark), (Offset(2), Offset(3)), "the second row is open");
        drop(engine);
        cluster.kill(1);
        cluster.restart(1).await;
        catch_up(&cluster.node(1)).await;
        assert_eq!(rows(&cluster.node(1)).await, ["a[0,10)=1", "a[0,10)=2"]);
    });
}

#[test]
fn tasks_that_different_records_wake_commit_at_the_same_moment() {
    simulate(1, async {
        let cluster = start(1, 3).await;
        let engine = &cluster.node(1);
        put(engine, ProcessorSpec { commit_interval_ms: 10_000, ..spec(vec![]) }).await;
        for partition in 0..3 {
            offsets(&produce(engine, "in", in_partition(partition, records("a@1"))).await);
            pass(Duration::from_secs(2)).await;
        }
        assert_eq!(commits(engine), 0);
        pass(Duration::from_millis(4_100)).await;
        assert_eq!(commits(engine), 3);
    });
}

#[test]
fn without_a_stated_interval_tasks_commit_early_within_the_budget_of_the_node() {
    // The load lasts for ten intervals, or for a hundred early moments. The budget has 333 commits.
    for (processors, interval_ms, wanted) in [(1, Some(100), 10..=12), (1, None, 90..=110), (10, None, 200..=360)] {
        simulate(1, async move {
            let cluster = start(1, 1).await;
            let engine = &cluster.node(1);
            let mut document = json!({"sources": [{"topic": "in"}], "sink": {"topic": "out"}});
            if let Some(interval_ms) = interval_ms {
                document["commit_interval_ms"] = json!(interval_ms);
            }
            let text = document.to_string();
            let spec = to_spec(&serde_json::from_str(&text).expect("a document"), text).expect("it is valid");
            for processor in 0..processors {
                put_as(engine, &format!("p{processor}"), spec.clone()).await;
            }
            for _ in 0..125 {
                offsets(&produce(engine, "in", records("a@1")).await);
                pass(Duration::from_millis(8)).await;
            }
            pass(Duration::from_millis(200)).await;
            assert_eq!(out(engine, "out", 0).await.len(), 125 * processors);
            assert!(wanted.contains(&commits(engine)), "{} commits of {processors} with {document}", commits(engine));
        });
    }
}

#[test]
fn filters_that_drop_all_records_commit_together_every_few_seconds() {
    simulate(1, async {
        let cluster = start(1, 12).await;
        let engine = &cluster.node(1);
        for processor in 0..6 {
            put_as(engine, &format!("p{processor}"), spec(vec![equals("/k", json!("other"))])).await;
        }
        let mut syncs = Vec::new();
        for round in 0..2 {
            for partition in 0..12 {
                offsets(&produce(engine, "in", in_partition(partition, records("a@1"))).await);
                pass(Duration::from_millis(100)).await;
            }
            assert_eq!(commits(engine), 72 * round);
            let before = engine.stats().syncs;
            pass(Duration::from_millis(limits::PROCESSOR_POSITION_INTERVAL_MS - 1_000)).await;
            assert_eq!(commits(engine), 72 * (round + 1));
            syncs.push(engine.stats().syncs - before);
        }
        assert_eq!(syncs[1], 3, "after the first commits have reserved their groups");
    });
}

#[test]
fn a_description_a_waiting_query_and_a_pause_get_deferred_positions_at_once_from_all_nodes() {
    simulate(1, async {
        let cluster = start(3, 3).await;
        let engine = &cluster.node(1);
        put(engine, ProcessorSpec { commit_interval_ms: 60_000, ..spec(vec![equals("/k", json!("other"))]) }).await;
        let sinks = [name("out")];
        defer_positions(engine).await;
        assert_eq!(
            engine.processors.find_stalled_writer(&sinks, &mut levada_processors::StallWatch::default()).await,
            None
        );
        assert_eq!(engine.processors.sample().await.expect("all nodes answer").len(), 1);
        assert_eq!(stored_positions(engine).await, [0; 3], "the broker's regular questions are no reason");
        assert_eq!(
            info(engine).await.tasks.iter().map(|task| (task.lag, task.records_in)).collect::<Vec<_>>(),
            [(0, 1); 3]
        );
        assert_eq!(stored_positions(engine).await, [1; 3]);
        defer_positions(engine).await;
        engine.processors.wait_for_writers(&sinks, Duration::from_millis(500)).await.expect("it has caught up");
        assert_eq!(stored_positions(engine).await, [2; 3]);
        defer_positions(engine).await;
        pause(engine, true).await;
        assert_eq!(stored_positions(engine).await, [3; 3]);
    });
}

#[test]
fn a_backup_gets_deferred_positions_at_once() {
    simulate(1, async {
        let cluster = start(1, 3).await;
        let engine = &cluster.node(1);
        put(engine, spec(vec![equals("/k", json!("other"))])).await;
        defer_positions(engine).await;
        let hold = BackupStep::Hold { id: uuid::Uuid::nil(), keep: BackupStep::HOLD_MAX, compacted: Vec::new() };
        engine.processors.follow_backup(hold).await.expect("the tasks are held");
        assert_eq!(stored_positions(engine).await, [1; 3]);
    });
}

#[test]
fn stream_time_and_findings_are_not_deferred() {
    let dropping = spec(vec![equals("/k", json!("other"))]);
    let with_time = ProcessorSpec { operator: Some(count()), ..dropping.clone() };
    let with_finding = failing(Then::Skip, parsed(&json!({"timestamp": {"json": "/k"}})));
    for (spec, wanted) in [(dropping, 0), (with_time, 1), (with_finding, 1)] {
        simulate(1, async move {
            let cluster = start(1, 1).await;
            let engine = &cluster.node(1);
            put(engine, spec).await;
            offsets(&produce(engine, "in", records("a@1")).await);
            pass(Duration::from_millis(500)).await;
            assert_eq!((commits(engine), out(engine, "out", 0).await.len()), (wanted, 0));
        });
    }
}

#[test]
fn records_before_a_deferred_position_count_once_after_a_kill() {
    simulate(1, async {
        let cluster = start(1, 1).await;
        put(&cluster.node(1), spec(vec![equals("/k", json!("kept"))])).await;
        for record in ["a@1", "kept@2", "a@3"] {
            offsets(&produce(&cluster.node(1), "in", records(record)).await);
            pass(Duration::from_millis(100)).await;
        }
        assert_eq!(stored_positions(&cluster.node(1)).await, [2]);
        cluster.kill(1);
        cluster.restart(1).await;
        let engine = cluster.node(1);
        catch_up(&engine).await;
        assert_eq!((info(&engine).await.tasks[0].records_in, out(&engine, "out", 0).await.len()), (3, 1));
    });
}

fn commits(engine: &Node) -> u64 {
    engine.stats().transactions_committed
}

/// Gives each of three tasks a record that it drops.
async fn defer_positions(engine: &Node) {
    offsets(&produce(engine, "in", one_each(1)).await);
    pass(Duration::from_secs(1)).await;
}

async fn stored_positions(engine: &Node) -> Vec<u64> {
    let positions = engine.processors.engine().positions(&group()).await.expect("the coordinator answers");
    positions.values().map(|position| position.offset.0).collect()
}
