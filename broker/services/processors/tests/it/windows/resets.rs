//! Resets and deletions in a simulated cluster, whose node is delayed or killed while another node changes the
//! processor.

use std::assert_matches;

use levada_harness::{Calls, Cluster, Effect, Node, eventually, pass, simulate};
use tokio::task::JoinHandle;

use super::cluster::{catch_up, one_each, process, reset, start, values};
use super::*;

/// The node that is delayed. It has no replicas, so it has no tasks and no coordinators.
const SLOW: u32 = 4;

/// The quick form of each test has only the document with its index.
fn documents(quick_index: usize) -> Vec<ProcessorSpec> {
    let at_least_once = ProcessorSpec { guarantee: Guarantee::AtLeastOnce, ..spec(vec![]) };
    let all = vec![spec(vec![]), at_least_once, aggregating(by_pointer(count()))];
    quick_or_full(vec![all[quick_index].clone()], all)
}

/// A cluster with a paused processor that has written three records.
async fn prepare(spec: &ProcessorSpec) -> (Cluster, Node) {
    let cluster = start(3, 3).await;
    let engine = cluster.node(1);
    put(&engine, spec.clone()).await;
    process(&engine, one_each(1)).await;
    pause(&engine, true).await;
    assert_eq!(cluster.add_node().await, SLOW);
    engine.drain_node(&me(), cluster.id(SLOW), true).await.expect("it exists");
    (cluster, engine)
}

fn spawn_reset(engine: Node) -> JoinHandle<Result<ResetOutcome, ProcessorError>> {
    tokio::spawn(async move { reset(&engine).await })
}

/// Starts the tasks again from their committed positions, and checks that they write only the new records.
async fn check_positions(engine: &Node, spec: &ProcessorSpec, written: usize) {
    pause(engine, true).await;
    pause(engine, false).await;
    process(engine, one_each(2)).await;
    assert_eq!(out(engine, "out", 0).await.len(), written + 3);
    if spec.operator.is_some() {
        assert_eq!(values(engine).await, ["2"; 3]);
    }
}

#[test]
fn a_new_processor_has_its_own_positions_if_the_deletion_of_the_old_one_ends_late_or_never() {
    for (spec, effect) in documents(0).iter().flat_map(|spec| [(spec, Effect::Hold), (spec, Effect::Lose)]) {
        simulate(1, async {
            let (cluster, engine) = prepare(spec).await;
            cluster.block(Calls::all().from(SLOW).named("groups"), effect);
            let slow = cluster.node(SLOW);
            let deletion =
                tokio::spawn(async move { slow.processors.delete_processor(&me(), &called(P), false).await });
            pass(Duration::from_secs(1)).await;
            assert!(!deletion.is_finished());
            if matches!(effect, Effect::Lose) {
                deletion.abort();
                cluster.kill(SLOW);
            }
            assert!(put(&engine, spec.clone()).await.1, "it is new");
            catch_up(&engine).await;
            assert_eq!(out(&engine, "out", 0).await.len(), 6);
            cluster.heal();
            assert!(!matches!(deletion.await, Ok(Err(_))));
            check_positions(&engine, spec, 6).await;
        });
    }
}

#[test]
fn a_reset_is_rejected_if_another_node_resumes_the_processor_before_its_command() {
    for spec in &documents(1) {
        simulate(2, async {
            let (cluster, engine) = prepare(spec).await;
            cluster.block(Calls::all().from(SLOW).named("groups"), Effect::Hold);
            let resetting = spawn_reset(cluster.node(SLOW));
            pass(Duration::from_secs(1)).await;
            pause(&engine, false).await;
            cluster.heal();
            let result = resetting.await.expect("no panic");
            assert_matches!(result, Err(ProcessorError::Running));
            check_positions(&engine, spec, 3).await;
        });
    }
}

#[test]
fn a_reset_is_complete_with_its_command_and_its_late_commit_changes_nothing() {
    for spec in &documents(2) {
        simulate(3, async {
            let (cluster, engine) = prepare(spec).await;
            // The first call reads the positions, and the second one commits the new ones.
            let first = cluster.block(Calls::all().from(SLOW).named("groups"), Effect::HoldResponse);
            let resetting = spawn_reset(cluster.node(SLOW));
            pass(Duration::from_secs(1)).await;
            cluster.block(Calls::all().from(SLOW).named("groups"), Effect::Hold);
            cluster.lift(first);
            eventually("it is reset", async || info(&engine).await.tasks.first().is_some_and(|task| task.lag == 1))
                .await;
            pause(&engine, false).await;
            catch_up(&engine).await;
            assert!(!resetting.is_finished());
            cluster.heal();
            resetting.await.expect("no panic").expect("it was paused");
            check_positions(&engine, spec, 6).await;
        });
    }
}

#[test]
fn a_seed_gives_the_same_order_of_outputs_when_many_tasks_stop_together() {
    let [first, second] = [(); 2].map(|()| {
        simulate(4, async {
            let cluster = start(3, 12).await;
            let engine = cluster.node(1);
            put(&engine, ProcessorSpec { commit_interval_ms: 60_000, ..spec(vec![]) }).await;
            for time in 0..3 {
                produce(&engine, "in", (0..12).map(|index| event(&key_of_partition(index, 12), time)).collect()).await;
                pass(Duration::from_secs(1)).await;
                pause(&engine, true).await;
                pause(&engine, false).await;
            }
            out(&engine, "out", 0).await
        })
    });
    assert_eq!((first.len(), first), (36, second));
}

#[test]
fn a_paused_processor_does_not_keep_up_with_the_lag_of_a_reset() {
    simulate(1, async {
        let cluster = start(1, 1).await;
        let engine = cluster.node(1);
        put(&engine, aggregating(count())).await;
        process(&engine, records("a@1")).await;
        pause(&engine, true).await;
        reset(&engine).await.expect("it is paused");
        let info = info(&engine).await;
        assert_eq!((info.tasks[0].lag, engine.processors.processor_forecast(&info).await.catch_up_ms), (1, None));
    });
}
