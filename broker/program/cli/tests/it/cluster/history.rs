//! Random transactions at all nodes while one node after the other fails. `levada_history` checks all requests and
//! responses.

use std::sync::Arc;

use levada_harness::patiently;
use levada_history::{Dice, Event, Setting, Workload};
use levada_soak::{quick_or_full, soak};
use rustix::process::Signal;

use super::links::Links;
use super::nodes::Nodes;
use crate::kill_transactions::{HttpBroker, judge, prepare, start};
use crate::program::seed;

/// Least number of commits between two faults.
const PACE: u64 = 3;
/// The time-out of transactions. Most must end earlier, also on a busy machine.
const TIMEOUT_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
    Cut,
    /// The node can call the others, but they cannot call it.
    CutIncoming,
    /// The others can call the node, but it cannot call them.
    CutOutgoing,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_keep_all_guarantees_under_kills_pauses_and_cut_links() {
    let seed = seed();
    let links = Links::default();
    let mut nodes = Nodes::new().without_join_secret();
    for node in 1..=3 {
        let proxy = links.proxy(nodes.address(node)).await;
        nodes.flags.insert(node, format!("--advertise={proxy} --node-timeout-ms=3000 --replica-lag-ms=3000"));
    }
    let mut nodes = nodes.with_three().await;
    let setting = Setting { timeout_ms: TIMEOUT_MS, ..prepare(&nodes.at(1).server).await };
    let load = Arc::new(Workload::new(HttpBroker::new(3), setting));
    (1..=3).for_each(|node| load.broker().up(&nodes.at(node).server.url));
    let tasks = start(&load, seed);
    let mut dice = Dice::new(seed);
    let faults = [Fault::CutIncoming, Fault::Kill, Fault::Pause, Fault::Cut, Fault::CutOutgoing];
    for fault in (0..soak()).flat_map(|_| faults).take(quick_or_full(3, usize::MAX)) {
        let enough = load.ended().0 + PACE;
        patiently("transactions commit", async || load.ended().0 >= enough).await;
        nodes.wait_until_in_sync();
        nodes.levada(1, "cluster elect").ok();
        let mut order = [1, 2, 3];
        order.rotate_left(dice.below(3));
        load.history().note(Event::Down("a node fails"));
        fail_and_repair(&mut nodes, &links, load.broker(), fault, order).await;
        load.history().note(Event::Up);
    }
    nodes.wait_until_in_sync();
    judge(&load, tasks, seed).await;
}

/// The first node of `order` has the fault until the cluster has reacted. Clients continue to use it, unless it is
/// killed.
async fn fail_and_repair(nodes: &mut Nodes, links: &Links, broker: &HttpBroker, fault: Fault, order: [u32; 3]) {
    let [victim, witness, _] = order;
    let [own, second, third] = order.map(|node| nodes.address(node));
    let incoming = [(second, own), (third, own)];
    let outgoing = [(own, second), (own, third)];
    match fault {
        Fault::Kill => {
            broker.down(&nodes.at(victim).server.url);
            nodes.kill(victim);
        }
        Fault::Pause => nodes.at(victim).server.running.signal(Signal::STOP),
        Fault::Cut => links.cut(&[incoming, outgoing].concat()),
        Fault::CutIncoming => links.cut(&incoming),
        Fault::CutOutgoing => links.cut(&outgoing),
    }
    patiently(&format!("the cluster reacts to {fault:?} of node {victim}"), async || {
        nodes.at(witness).client.cluster().await.is_ok_and(|cluster| !cluster.out_of_sync.is_empty())
    })
    .await;
    match fault {
        Fault::Kill => {
            nodes.start(victim);
            broker.up(&nodes.at(victim).server.url);
        }
        Fault::Pause => nodes.at(victim).server.running.signal(Signal::CONT),
        Fault::Cut | Fault::CutIncoming | Fault::CutOutgoing => links.cut(&[]),
    }
}
