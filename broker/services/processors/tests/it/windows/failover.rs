//! Processors in a simulated cluster whose nodes are killed and cut off while records arrive. Each key gets the same
//! outputs, in the same order, as on a single node without faults.

use levada_engine::{Idempotence, ProduceRequest};
use levada_harness::{Cluster, Node, eventually, pass, request, simulate};
use levada_history::Dice;

use super::cluster::{catch_up, start};
use super::stateful::{counting, put_modules, with_state};
use super::*;

#[test]
fn forward_tasks_write_each_record_once() {
    compare(101, &spec(vec![]), false);
}

#[test]
fn window_tasks_write_each_row_once() {
    compare(200, &aggregating(count()), false);
}

#[test]
fn repartitioned_records_count_once_and_none_becomes_late() {
    compare(301, &aggregating(by_pointer(count())), false);
}

#[test]
fn the_change_to_repartitioned_records_counts_each_record_once() {
    compare(400, &aggregating(windowed(TUMBLING, 1_000, EmitSpec::Changes)), true);
}

#[test]
fn a_stateful_module_handles_each_record_and_each_timer_once() {
    compare(500, &aggregating(with_state(counting(Some(1)))), false);
    compare(600, &aggregating(by_pointer(with_state(counting(Some(1))))), false);
}

/// Each round has one fault.
fn rounds() -> i64 {
    quick_or_full(2, 4)
}

#[expect(clippy::print_stdout, reason = "the output of a failed test names its seed")]
fn compare(first_seed: u64, spec: &ProcessorSpec, grows: bool) {
    let wanted = simulate(0, run(1, 0, spec, grows));
    // Each record of a key fires the timer of the one before.
    let timers = if spec.stateful().is_some() { rounds() * 3 - 1 } else { 0 };
    assert_eq!(wanted.len() as i64, (rounds() * 3 + timers) * 6);
    for seed in (first_seed..).take(soak() as usize) {
        println!("seed {seed}");
        assert_eq!(simulate(seed, run(3 + seed as u32 % 2, seed, spec, grows)), wanted);
    }
}

/// Returns the outputs by key. A single node gets no faults. With `grows`, the source gets another partition before a
/// fault.
async fn run(nodes: u32, seed: u64, spec: &ProcessorSpec, grows: bool) -> Vec<String> {
    let cluster = start(nodes, 3).await;
    let mut dice = Dice::new(seed);
    if spec.stateful().is_some() {
        put_modules(&cluster.node(1)).await;
    }
    put(&cluster.node(1), spec.clone()).await;
    for round in 0..rounds() {
        let victim = cluster.leader("in", dice.below(3) as u32).await;
        let engine = cluster.node(victim % nodes + 1);
        store(&engine, round * 9).await;
        if grows && round == 1 {
            let change = AlterTopic { partitions: Some(4), ..AlterTopic::default() };
            engine.alter_topic(&me(), &name("in"), change).await.expect("changed");
        }
        // About as long as the tasks need for these records and their commits.
        pass(Duration::from_millis(dice.below(80) as u64)).await;
        if nodes > 1 {
            disturb(&cluster, victim, &mut dice).await;
        }
        store(&engine, round * 9 + 3).await;
        if dice.below(2) == 0 {
            catch_up(&engine).await;
        }
        cluster.heal();
        if !cluster.running().contains(&victim) {
            cluster.launch(victim);
        }
        store(&engine, round * 9 + 6).await;
        cluster.in_sync().await;
    }
    catch_up(&cluster.node(1)).await;
    let mut outputs = out(&cluster.node(1), "out", 0).await;
    // The key is the first field, and the sort is stable.
    outputs.sort_by_key(|output| output.split(',').next().map(str::to_owned));
    outputs
}

async fn disturb(cluster: &Cluster, node: u32, dice: &mut Dice) {
    match dice.below(5) {
        0 => cluster.kill(node),
        1 => cluster.tearing_power_cut(node),
        2 => cluster.isolate(node),
        3 => cluster.pause(node),
        _ => cluster.stop(node).await,
    }
}

/// Stores one record of this time for each of six keys, exactly once.
async fn store(engine: &Node, time: i64) {
    eventually("the records are stored", async || {
        let records = (0..6).map(|partition| event(&key_of_partition(partition, 6), time)).collect();
        let once = Idempotence::Key { key: time.to_string(), body_digest: [0; 32] };
        let produced = engine.produce(&me(), &name("in"), ProduceRequest { once, ..request(records) }).await;
        produced.is_ok_and(|produced| produced.records.iter().all(Result::is_ok))
    })
    .await;
}
