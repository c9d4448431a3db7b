//! Standbys in a simulated cluster. Unless a test says otherwise, the processor has one task, and each commit adds 1 to
//! each of its windows.

use levada_engine::Election;
use levada_harness::{Calls, Cluster, Effect, Node, eventually, pass, simulate};
use tokio::time::Instant;

use super::cluster::{catch_up, process, reset, start, values};
use super::stateful::{counting, put_modules, with_state};
use super::*;

const KEYS: usize = 100;
/// Two commits exceed it.
const STANDBY_LOG_BYTES: u64 = 10_000;
/// The state needs twice as much.
const SMALL_MEMORY_BYTES: u64 = 13_000;

/// Returns the cluster, the node of the task, and another node.
async fn with_standbys(memory_bytes: u64, operator: OperatorSpec) -> (Cluster, u32, Node) {
    Node::set_state_limits(memory_bytes, STANDBY_LOG_BYTES);
    let cluster = start(3, 1).await;
    let worker = cluster.leader("in", 0).await;
    let engine = cluster.node(cluster.other_than(&[worker]));
    modules::put(&engine, "m", module(&["aggregator"], json!({"state_version": 1}))).await;
    if matches!(operator.kind, OperatorKind::Stateful(_)) {
        put_modules(&engine).await;
    }
    put(&engine, aggregating(operator)).await;
    add(&engine, 1).await;
    pass(Duration::from_secs(3)).await;
    assert_eq!(task(&engine).await.standbys, [], "the log is short");
    add(&engine, 1).await;
    until_standbys(&engine).await;
    (cluster, worker, engine)
}

async fn add(engine: &Node, commits: usize) {
    for _ in 0..commits {
        process(engine, (0..KEYS).map(|key| event(&format!("k{key:03}"), 1)).collect()).await;
    }
}

/// The operator task comes last.
async fn task(engine: &Node) -> ProcessorTask {
    eventually("the task runs", async || !info(engine).await.tasks.is_empty()).await;
    info(engine).await.tasks.pop().expect("a task")
}

/// Waits until the task has two standbys, which have read its whole log.
async fn until_standbys(engine: &Node) {
    // Their nodes learn of the last commit.
    pass(Duration::from_secs(2)).await;
    eventually("the standbys have caught up", async || {
        let standbys = task(engine).await.standbys;
        standbys.len() == 2 && standbys.iter().all(|standby| standby.lag_bytes == 0)
    })
    .await;
}

/// Moves a node's replica of a topic to a new node.
async fn replace_replica(cluster: &Cluster, topic: &str, node: u32) {
    let old = cluster.id(node);
    let new = cluster.id(cluster.add_node().await);
    let mut replicas = cluster.replicas(1, topic, 0).row.replicas.clone();
    replicas.iter_mut().filter(|replica| **replica == old).for_each(|replica| *replica = new);
    cluster.node(1).reassign_partition(&me(), &name(topic), p(0), Some(&replicas)).await.expect("it exists");
    eventually("the replica has moved", async || cluster.replicas(1, topic, 0).row.replicas == replicas).await;
}

/// Moves the task to an in-sync replica of its source.
async fn move_task(cluster: &Cluster, node: u32) {
    let mut replicas = cluster.replicas(1, "in", 0).row.replicas.clone();
    replicas.sort_by_key(|replica| *replica != cluster.id(node));
    cluster.node(1).reassign_partition(&me(), &name("in"), p(0), Some(&replicas)).await.expect("it exists");
    cluster.node(1).elect_leaders(&me(), Election::Preferred, None).await.expect("a quorum");
    eventually("the task has moved", async || cluster.leader("in", 0).await == node).await;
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
    for memory_bytes in [SMALL_MEMORY_BYTES, 1 << 30].into_iter().take(quick_or_full(1, 2)) {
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
            until_standbys(&engine).await;
            add(&engine, 1).await;
            assert_eq!(rows(&engine).await.len(), 4 * KEYS);
        });
    }
}

#[test]
fn a_task_that_moves_away_and_back_reads_nothing_again() {
    for memory_bytes in [1 << 30, SMALL_MEMORY_BYTES].into_iter().take(quick_or_full(1, 2)) {
        simulate(2, async {
            let (cluster, worker, engine) = with_standbys(memory_bytes, count()).await;
            for (count, node) in [(3, cluster.other_than(&[worker])), (4, worker)] {
                move_task(&cluster, node).await;
                add(&engine, 1).await;
                assert_eq!(values(&engine).await, vec![count.to_string(); KEYS]);
                assert_eq!(task(&engine).await.restored_bytes, 0);
                until_standbys(&engine).await;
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
fn a_standby_follows_a_migration_a_new_document_a_pause_and_the_change_to_repartitioned_records() {
    simulate(4, async {
        let (cluster, _, engine) = with_standbys(SMALL_MEMORY_BYTES, by_module("m", count())).await;
        // The migration adds 100 to each count.
        modules::put(&engine, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
        put(&engine, aggregating(by_module("m", windowed(TUMBLING, 5, EmitSpec::Changes)))).await;
        pause(&engine, true).await;
        until_standbys(&engine).await;
        pause(&engine, false).await;
        let change = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
        engine.alter_topic(&me(), &name("in"), change).await.expect("changed");
        add(&engine, 1).await;
        until_standbys(&engine).await;
        let worker = cluster.leader(GROUPS, 0).await;
        fail_over(&cluster, worker, &cluster.node(cluster.other_than(&[worker])), 103).await;
    });
}

#[test]
fn a_standby_that_a_sweep_has_overtaken_begins_again() {
    simulate(5, async {
        let (cluster, worker, engine) = with_standbys(1 << 30, count()).await;
        // Without a replica of the log, this standby learns of commits only from the log's leader.
        let slow = cluster.other_than(&[worker, cluster.leader(STATE, 0).await]);
        replace_replica(&cluster, STATE, slow).await;
        let rule = cluster.block(Calls::all().from(slow).named("watch-marks"), Effect::Lose);
        let log_start = || {
            cluster.node(worker).describe_topic(&me(), &name(STATE)).expect("it exists").partitions[0].log_start_offset
        };
        let long_keys: Vec<_> = (0..250).map(|key| event(&format!("z{key:04000}"), 1)).collect();
        while log_start() == Offset(0) {
            process(&cluster.node(worker), long_keys.clone()).await;
        }
        add(&cluster.node(worker), 1).await;
        cluster.lift(rule);
        pass(Duration::from_secs(5)).await;
        until_standbys(&engine).await;
        move_task(&cluster, slow).await;
        add(&engine, 1).await;
        assert_eq!((values(&engine).await, task(&engine).await.restored_bytes), (vec!["4".to_owned(); KEYS], 0));
    });
}

#[test]
fn blocks_that_a_sweep_has_deleted_do_not_lead_to_standbys() {
    // A sweep begins at 9 MiB, and the first segment ends at 16 MiB.
    const LOG_BYTES: u64 = 12 << 20;
    simulate(7, async {
        Node::set_state_limits(1 << 30, LOG_BYTES);
        let cluster = start(3, 1).await;
        let engine = cluster.node(cluster.leader("in", 0).await);
        put(&engine, aggregating(final_count())).await;
        while engine.describe_topic(&me(), &name(STATE)).expect("it exists").partitions[0].size_bytes <= LOG_BYTES {
            process(&engine, (0..10).map(|key| event(&format!("{key:050000}"), 1)).collect()).await;
        }
        pass(Duration::from_secs(3)).await;
        assert_eq!(task(&engine).await.standbys, []);
    });
}

#[test]
fn a_node_removes_its_file_when_its_replica_moves_away_and_after_a_reset() {
    simulate(6, async {
        let (cluster, worker, engine) = with_standbys(SMALL_MEMORY_BYTES, count()).await;
        let left = cluster.other_than(&[worker]);
        replace_replica(&cluster, "in", left).await;
        until_standbys(&engine).await;
        let files = || cluster.running().into_iter().filter(|node| !state_files(&cluster.disk(*node)).is_empty());
        assert!(files().count() == 3 && files().all(|node| node != left));
        assert_eq!(cluster.node(left).processors.stats().processor_state_bytes, 0);
        pause(&engine, true).await;
        reset(&engine).await.expect("it is paused");
        assert_eq!(files().count(), 0);
        pause(&engine, false).await;
        catch_up(&engine).await;
        add(&engine, 1).await;
        until_standbys(&engine).await;
        assert_eq!(values(&engine).await, ["3"; KEYS]);
    });
}

#[test]
fn a_standby_has_the_states_and_the_timers_of_a_stateful_module() {
    simulate(1, async {
        let (cluster, worker, engine) = with_standbys(1 << 30, with_state(counting(Some(100)))).await;
        fail_over(&cluster, worker, &engine, 2).await;
        process(&engine, records("z@101")).await;
        assert_eq!(out(&engine, "out", 0).await.iter().filter(|value| value.contains("silent")).count(), KEYS);
    });
}
