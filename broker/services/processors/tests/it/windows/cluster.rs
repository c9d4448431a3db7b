//! Processors in a simulated cluster. Not here: runs under random faults (`failover`).

use std::assert_matches;

use levada_engine::ModuleError;
use levada_harness::{Calls, Cluster, Effect, Node, eventually, pass, simulate};

use super::*;

/// Nodes with the topics `in` and `out`.
pub(super) async fn start(nodes: u32, partitions: u32) -> Cluster {
    let cluster = modules::start_cluster(nodes).await;
    for (topic, partitions) in [("in", partitions), ("out", 1)] {
        create(&cluster.node(1), topic, partitions, &[("retention.ms", json!(-1))]).await;
    }
    cluster.in_sync().await;
    cluster
}

/// Produces records at a node, and waits until that node reports that they are processed.
pub(super) async fn process(engine: &Node, records: Vec<ProduceRecord>) {
    offsets(&produce(engine, "in", records).await);
    catch_up(engine).await;
}

pub(super) async fn catch_up(engine: &Node) {
    eventually("the processor has caught up", async || has_caught_up(engine).await).await;
}

/// One record of this time for each of three partitions.
pub(super) fn one_each(time: i64) -> Vec<ProduceRecord> {
    (0..3).map(|partition| event(&key_of_partition(partition, 3), time)).collect()
}

/// The committed values of all windows.
pub(super) async fn values(engine: &Node) -> Vec<String> {
    let query = StateQuery { limit: 100, ..StateQuery::default() };
    let (entries, _) = engine.processors.processor_state(&me(), &called(P), query).await.expect("an answer");
    entries.into_iter().map(|entry| String::from_utf8_lossy(&entry.value.expect("a value")).into_owned()).collect()
}

async fn has_open_rows(engine: &Node) -> bool {
    let end = fetch(engine, "out", 0, StartPosition::Latest).await.expect("a read");
    end.last_stable_offset < end.high_watermark
}

pub(super) async fn reset(engine: &Node) -> Result<ResetOutcome, ProcessorError> {
    engine
        .processors
        .reset_processor(&me(), &called(P), ProcessorReset { start: StartPosition::Earliest, dry_run: false })
        .await
}

#[test]
fn a_window_that_is_open_at_a_kill_closes_once_on_another_node_without_a_record_of_its_key() {
    simulate(1, async {
        let cluster = start(3, 1).await;
        let worker = cluster.leader("in", 0).await;
        let other = cluster.node(cluster.other_than(&[worker]));
        put(&other, aggregating(windowed(WindowShape::Tumbling { size_ms: 10_000 }, 0, EmitSpec::Final))).await;
        process(&other, records("a@0 a@4000 a@8000")).await;
        cluster.kill(worker);
        assert_eq!(values(&other).await, ["3"], "a query waits for the failover");
        process(&other, records("b@12000 b@25000")).await;
        assert_eq!(rows(&other).await, ["a[0,10000)=3", "b[10000,20000)=1"]);
    });
}

#[test]
fn a_task_that_is_cut_off_from_the_metadata_does_not_disturb_its_successor() {
    simulate(2, async {
        let cluster = start(3, 3).await;
        let controller = cluster.controller().await;
        let engine = cluster.node(controller);
        let cut = cluster.other_than(&[controller]);
        put(&engine, aggregating(count())).await;
        process(&engine, one_each(1)).await;
        // It still reaches the coordinators, but gets no news of the metadata.
        cluster.block(Calls::all().to(cut), Effect::Lose);
        cluster.block(Calls::all().from(cut).named("heartbeat"), Effect::Lose);
        eventually("its task has moved", async || {
            (0..3).all(|partition| cluster.replicas(controller, "in", partition).leader != Some(cluster.id(cut)))
        })
        .await;
        process(&engine, one_each(2)).await;
        let before = engine.processors.processor_logs(&me(), &called(P), 0, 1_000).await.expect("lines").next;
        for time in 3..6 {
            pass(Duration::from_secs(5)).await;
            process(&engine, one_each(time)).await;
        }
        assert_eq!(engine.processors.processor_logs(&me(), &called(P), before, 1_000).await.expect("lines").lines, []);
        let stale = cluster.node(cut).processors.processor_state(&me(), &called(P), StateQuery::default()).await;
        assert_matches!(stale, Err(ProcessorError::Cluster(_) | ProcessorError::Busy { .. }));
        cluster.heal();
        eventually("the task is back", async || {
            (0..3).any(|partition| cluster.replicas(controller, "in", partition).leader == Some(cluster.id(cut)))
        })
        .await;
        process(&engine, one_each(6)).await;
        assert_eq!((values(&engine).await, rows(&engine).await.len()), (vec!["6".to_owned(); 3], 18));
    });
}

#[test]
fn every_node_reports_the_state_the_log_and_the_explanations_of_all_tasks() {
    simulate(3, async {
        let cluster = start(4, 3).await;
        put(&cluster.node(4), aggregating(count())).await;
        for time in [11, 12, 1] {
            process(&cluster.node(2), one_each(time)).await;
        }
        let mut cursor = 0;
        let mut lines = Vec::new();
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            assert_eq!(values(&engine).await, ["2"; 3]);
            assert_eq!(info(&engine).await.tasks.iter().map(|task| task.dropped_late).collect::<Vec<_>>(), [1; 3]);
            let explained =
                engine.processors.explain_window(&me(), &called(P), key_of_partition(1, 3), Some(Timestamp(10))).await;
            assert_eq!(
                explained.map(|explanation| (explanation.matches, explanation.records.len())).expect("a window"),
                (Some(true), 2)
            );
            let page = engine.processors.processor_logs(&me(), &called(P), cursor, 1).await.expect("lines");
            cursor = page.next;
            lines.extend(page.lines.into_iter().map(|line| line.message));
        }
        assert_eq!(lines.len(), 3, "{lines:?}");
        for partition in 0..3 {
            let node = cluster.leader("in", partition).await;
            let start = format!("node {node}: the record at offset 2 of in partition {partition} is late");
            assert!(lines.iter().any(|line| line.starts_with(&start)), "{lines:?}");
        }
    });
}

#[test]
fn a_new_version_is_tested_and_takes_over_on_all_nodes_and_a_reset_works_without_one() {
    simulate(4, async {
        let cluster = start(3, 3).await;
        let engine = cluster.node(cluster.other_than(&[cluster.leader("in", 0).await]));
        modules::put(&engine, "m", module(&["aggregator"], json!({"state_version": 1}))).await;
        put(&engine, aggregating(by_module("m", count()))).await;
        process(&engine, vec![one_each(1).remove(0)]).await;
        let wrong = module(&["aggregator"], json!({"state_version": 2, "migrate_fails": true}));
        let refused = engine.put_module(&me(), &modules::named("m"), wrong, true).await;
        assert_matches!(refused, Err(ModuleError::StateConflict { .. }), "only another node has state: {refused:?}");
        process(&engine, one_each(1).split_off(1)).await;
        modules::put(&engine, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
        process(&engine, one_each(2)).await;
        assert_eq!(values(&engine).await, ["102"; 3]);

        cluster.kill(cluster.leader("in", 0).await);
        assert_eq!(pause(&engine, true).await.state, ProcessorState::Paused);
        assert_eq!(reset(&engine).await.expect("it is paused").discarded_entries, 3);
        pause(&engine, false).await;
        catch_up(&engine).await;
        assert_eq!(values(&engine).await, ["2"; 3]);
    });
}

#[test]
fn a_failure_on_one_node_stops_all_tasks_until_the_processor_is_resumed_at_any_node() {
    simulate(5, async {
        let cluster = start(3, 3).await;
        let engine = cluster.node(cluster.leader("in", 1).await);
        modules::put(&engine, "m", module(&["transform"], json!({}))).await;
        put(&engine, failing(Then::Pause, spec(vec![transform("m")]))).await;
        assert_matches!(reset(&engine).await, Err(ProcessorError::Running));
        produce(&engine, "in", in_partition(0, [record("k", "reject")])).await;
        pass(Duration::from_secs(2)).await;
        produce(&engine, "in", one_each(1)).await;
        pass(Duration::from_secs(2)).await;
        assert_matches!(info(&engine).await.state, ProcessorState::Failed { at: Some(at), .. } if at.partition == p(0));
        assert!(out(&engine, "out", 0).await.is_empty());
        let last = ProcessorReset { start: StartPosition::Tail(1), dry_run: false };
        engine.processors.reset_processor(&me(), &called(P), last).await.expect("it has stopped");
        assert_eq!(pause(&engine, false).await.state, ProcessorState::Running);
        catch_up(&engine).await;
        assert_eq!(out(&engine, "out", 0).await.len(), 3);
    });
}

#[test]
fn a_pause_or_a_deletion_ends_the_open_transaction_of_a_node_that_has_just_died() {
    for deletes in [false, true] {
        simulate(6, async {
            let cluster = start(3, 3).await;
            let controller = cluster.controller().await;
            let engine = cluster.node(controller);
            put(&engine, ProcessorSpec { commit_interval_ms: 60_000, ..spec(vec![]) }).await;
            produce(&engine, "in", one_each(1)).await;
            pass(Duration::from_secs(2)).await;
            assert!(has_open_rows(&engine).await);
            cluster.kill(cluster.other_than(&[controller]));
            match deletes {
                true => engine.processors.delete_processor(&me(), &called(P), false).await.expect("deleted"),
                false => drop(pause(&engine, true).await),
            }
            assert!(!has_open_rows(&engine).await);
        });
    }
}

#[test]
fn records_of_another_partitioner_are_repartitioned_before_any_node_advances_its_stream_time() {
    simulate(7, async {
        let cluster = start(3, 3).await;
        let engine = cluster.node(1);
        offsets(&produce(&engine, "in", [in_partition(0, one_each(1)), one_each(50)].concat()).await);
        put(&engine, aggregating(final_count())).await;
        catch_up(&engine).await;
        assert_eq!(rows(&engine).await.len(), 3);
        assert!(info(&engine).await.tasks.iter().all(|task| task.dropped_late == 0));
    });
}

#[test]
fn a_rebalance_moves_the_state_of_a_processor_with_its_source() {
    simulate(1, async {
        let cluster = start(3, 3).await;
        let engine = cluster.node(1);
        put(&engine, aggregating(count())).await;
        process(&engine, one_each(1)).await;
        cluster.add_node().await;
        engine.begin_rebalance(&me(), None).await.expect("it begins");
        eventually("it is done", async || !engine.describe_cluster().is_rebalancing()).await;
        let [source, state] =
            ["in", STATE].map(|topic| [0, 1, 2].map(|at| cluster.replicas(1, topic, at).row.replicas.clone()));
        assert!(source == state && source.concat().contains(&cluster.id(4)), "{source:?} {state:?}");
        process(&engine, one_each(2)).await;
        assert_eq!(values(&engine).await, ["2"; 3]);
    });
}

#[test]
fn the_state_of_a_processor_survives_two_failures_of_five_voters() {
    simulate(1, async {
        let cluster = Cluster::start_with(5, |_, options| options.cluster.voters = 5).await;
        for (topic, partitions) in [("in", 3), ("out", 1)] {
            let config = [("retention.ms", -1), ("replication.factor", 5), ("min.insync.replicas", 3)];
            create(&cluster.node(1), topic, partitions, &config.map(|(name, value)| (name, json!(value)))).await;
        }
        let engine = cluster.node(5);
        put(&engine, aggregating(count())).await;
        process(&engine, one_each(1)).await;
        eventually("all topics have grown", async || {
            engine
                .describe_cluster()
                .partitions()
                .all(|partition| (partition.row.isr.len(), partition.minimum) == (5, 3))
        })
        .await;
        [1, 2].into_iter().for_each(|node| cluster.lose_disk(node));
        cluster.in_sync().await;
        process(&engine, one_each(2)).await;
        assert_eq!(values(&engine).await, ["2"; 3]);
    });
}
