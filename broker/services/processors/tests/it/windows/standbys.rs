//! Standbys in a simulated cluster. Unless a test says otherwise, the processor has one task, and each commit adds 1 to each of its
//! windows.

use levada_harness::{Calls, Cluster, Effect, Node, eventually, pass, simulate};
use tokio::time::Instant;

use super::cluster::{catch_up, process, reset, start, values};
use super::*;

const KEYS: usize = 100;
/// Two commits exceed it.
const STANDBY_LOG_BYTES: u64 = 10_000;
/// The state needs twice as much.
const SMALL_MEMORY_BYTES: u64 = 13_000;

/// Returns the cluster, the node of the task, and another node.
async fn with_standbys(memory_bytes: u64, aggregation: AggregationSpec) -> (Cluster, u32, Node) {
    Node::set_state_limits(memory_bytes, STANDBY_LOG_BYTES);
    let cluster = start(3, 1).await;
    let worker = cluster.leader("in", 0).await;
    let engine = cluster.node(cluster.other_than(&[worker]));
    modules::put(&engine, "m", module(&["aggregator"], json!({"state_version": 1}))).await;
    put(&engine, aggregating(aggregation)).await;
    add(&engine, 1).await;
    pass(Duration::from_secs(3)).await;
    assert_eq!(task(&engine).await.standbys, [], "the log is short");
    add(&engine, 1).await;
    until_standbys(&engine, 2).await;
    (cluster, worker, engine)
}

async fn add(engine: &Node, commits: usize) {
    for _ in 0..commits {
        process(engine, (0..KEYS).map(|key| event(&format!("k{key:03}"), 1)).collect()).await;
    }
}

/// The window task comes last.
async fn task(engine: &Node) -> ProcessorTask {
    eventually("the task runs", async || !info(engine).await.tasks.is_empty()).await;
    info(engine).await.tasks.pop().expect("a task")
}

/// Waits until the task has so many standbys, which have read its whole log.
async fn until_standbys(engine: &Node, count: usize) {
    // Their nodes learn of the last commit.
    pass(Duration::from_secs(2)).await;
    eventually("the standbys have caught up", async || {
        let standbys = task(engine).await.standbys;
        standbys.len() == count && standbys.iter().all(|standby| standby.lag_bytes == 0)
    })
    .await;
}

/// Kills the task's node, and checks that a standby continues with this count in all windows.
async fn fail_over(cluster: &Cluster, worker: u32, engine: &Node, count: usize) {
    cluster.kill(worker);
    assert_eq!(values(engine).await, vec![count.to_string(); KEYS]);
    assert_eq!(task(engine).await.restored_bytes, 0);
    add(engine, 1).await;
    assert_eq!(values(engine).await, vec![(count + 1).to_string(); KEYS]);
}

#[test]
fn a_task_continues_at_its_standby_within_three_seconds_and_its_old_node_becomes_a_standby() {
    for memory_bytes in [1 << 30, SMALL_MEMORY_BYTES] {
        simulate(1, async {
            let (cluster, worker, engine) = with_standbys(memory_bytes, count()).await;
            let others = cluster.running().into_iter().filter(|node| *node != worker).map(|node| cluster.id(node).0);
            assert!(task(&engine).await.standbys.iter().map(|standby| standby.node).eq(others));
            for node in cluster.running() {
                assert_eq!(state_files(&cluster.disk(node)).len(), usize::from(memory_bytes == SMALL_MEMORY_BYTES));
            }
            let killed_at = Instant::now();
            fail_over(&cluster, worker, &engine, 2).await;
            assert!(killed_at.elapsed() < Duration::from_secs(3), "{:?} of simulated time", killed_at.elapsed());
            cluster.restart(worker).await;
            until_standbys(&engine, 2).await;
            add(&engine, 1).await;
            assert_eq!(rows(&engine).await.len(), 4 * KEYS);
        });
    }
}

#[test]
fn a_task_that_moves_away_and_back_reads_nothing_again() {
    for memory_bytes in [1 << 30, SMALL_MEMORY_BYTES] {
        simulate(2, async {
            let (cluster, _, engine) = with_standbys(memory_bytes, count()).await;
            let mut replicas = cluster.replicas(1, "in", 0).row.replicas.clone();
            for count in 3..=6 {
                replicas.swap(0, 1);
                engine.reassign_partition(&me(), &name("in"), p(0), Some(&replicas)).await.expect("it exists");
                engine.elect_leaders(&me(), levada_engine::Election::Preferred, None).await.expect("a quorum");
                add(&engine, 1).await;
                assert_eq!(cluster.replicas(1, "in", 0).leader, Some(replicas[0]));
                assert_eq!(values(&engine).await, vec![count.to_string(); KEYS]);
                assert_eq!(task(&engine).await.restored_bytes, 0);
                until_standbys(&engine, 2).await;
            }
        });
    }
}

#[test]
fn a_standby_has_nothing_of_the_open_transaction_of_a_task_that_dies() {
    simulate(3, async {
        let (cluster, worker, engine) = with_standbys(SMALL_MEMORY_BYTES, count()).await;
        let log_end = || {
            cluster.node(worker).describe_topic(&me(), &name(STATE)).expect("it exists").partitions[0].high_watermark
        };
        let before = log_end();
        produce(&engine, "in", (0..KEYS).map(|key| event(&format!("k{key:03}"), 1)).collect()).await;
        // The node dies when its blocks are stored, and before their commit.
        while log_end() == before {
            pass(Duration::from_micros(200)).await;
        }
        cluster.kill(worker);
        catch_up(&engine).await;
        assert_eq!((values(&engine).await, rows(&engine).await.len()), (vec!["3".to_owned(); KEYS], 3 * KEYS));
    });
}

#[test]
fn a_standby_follows_a_migration_a_new_document_a_pause_and_the_change_to_regrouped_records() {
    simulate(4, async {
        let (cluster, _, engine) = with_standbys(SMALL_MEMORY_BYTES, by_module("m", count())).await;
        // The migration adds 100 to each count.
        modules::put(&engine, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
        put(&engine, aggregating(by_module("m", windowed(TUMBLING, 5, EmitSpec::Changes)))).await;
        pause(&engine, true).await;
        until_standbys(&engine, 2).await;
        pause(&engine, false).await;
        let change = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
        engine.alter_topic(&me(), &name("in"), change).await.expect("changed");
        add(&engine, 1).await;
        until_standbys(&engine, 2).await;
        let worker = cluster.leader(GROUPS, 0).await;
        fail_over(&cluster, worker, &cluster.node(cluster.other_than(&[worker])), 103).await;
    });
}

#[test]
fn a_standby_that_a_sweep_has_overtaken_begins_again() {
    simulate(5, async {
        let (cluster, worker, engine) = with_standbys(1 << 30, count()).await;
        // The standbys can no longer read the log.
        let only_worker = [cluster.id(worker)];
        engine.reassign_partition(&me(), &name(STATE), p(0), Some(&only_worker)).await.expect("it exists");
        eventually("the log has moved", async || cluster.replicas(1, STATE, 0).row.replicas == only_worker).await;
        let rule = cluster.block(Calls::all().to(worker).named("watch-marks"), Effect::Lose);
        let log_start = || {
            cluster.node(worker).describe_topic(&me(), &name(STATE)).expect("it exists").partitions[0].log_start_offset
        };
        let long_keys = Vec::from_iter((0..250).map(|key| event(&format!("z{key:04000}"), 1)));
        while log_start() == Offset(0) {
            process(&cluster.node(worker), long_keys.clone()).await;
        }
        add(&cluster.node(worker), 1).await;
        cluster.lift(rule);
        pass(Duration::from_secs(5)).await;
        until_standbys(&engine, 2).await;
        let mut replicas = cluster.replicas(1, "in", 0).row.replicas.clone();
        replicas.swap(0, 1);
        engine.reassign_partition(&me(), &name("in"), p(0), Some(&replicas)).await.expect("it exists");
        engine.elect_leaders(&me(), levada_engine::Election::Preferred, None).await.expect("a quorum");
        add(&engine, 1).await;
        assert_eq!((values(&engine).await, task(&engine).await.restored_bytes), (vec!["4".to_owned(); KEYS], 0));
    });
}

#[test]
fn a_node_removes_its_file_when_its_replica_moves_away_and_after_a_reset() {
    simulate(6, async {
        let (cluster, worker, engine) = with_standbys(SMALL_MEMORY_BYTES, count()).await;
        let left = cluster.other_than(&[worker]);
        let kept = [worker, cluster.other_than(&[worker, left])].map(|node| cluster.id(node));
        engine.reassign_partition(&me(), &name("in"), p(0), Some(&kept)).await.expect("it exists");
        until_standbys(&engine, 1).await;
        let files = || cluster.running().into_iter().filter(|node| !state_files(&cluster.disk(*node)).is_empty());
        assert!(files().count() == 2 && files().all(|node| node != left));
        assert_eq!(cluster.node(left).processors.stats().processor_state_bytes, 0);
        pause(&engine, true).await;
        reset(&engine).await.expect("it is paused");
        assert_eq!(files().count(), 0);
        pause(&engine, false).await;
        catch_up(&engine).await;
        until_standbys(&engine, 1).await;
        assert_eq!(values(&engine).await, ["2"; KEYS]);
    });
}
