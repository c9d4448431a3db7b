//! The faults of a seeded run, and its healing. They overlap and can take the quorum, but one copy of all stays intact.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{AdminError, AlterTopic, Election, Engine};
use levada_harness::{Calls, Cluster, Effect, Noise, eventually, me, name, p, pass, random_seed};
use levada_history::Dice;
use serde_json::json;
use tokio::task::JoinHandle;

use super::consumers::KEYED;
use super::invariants::Invariants;
use super::writers::TOPICS;

const FAULTS: usize = 8;
/// The limits of the pauses between faults: within a request, within an election, and beyond a session.
const PAUSES_MS: [usize; 4] = [30, 600, 3_000, 5_000];
const EFFECTS: [Effect; 4] = [Effect::Lose, Effect::LoseResponse, Effect::Hold, Effect::HoldResponse];

pub(super) struct Faults<'a> {
    cluster: &'a Arc<Cluster>,
    invariants: &'a Invariants,
    dice: Dice,
    /// The calls of operators, and nodes that stop.
    tasks: Vec<JoinHandle<()>>,
    /// The node that drains until the next healing.
    draining: Option<u32>,
}

impl<'a> Faults<'a> {
    pub(super) fn new(cluster: &'a Arc<Cluster>, invariants: &'a Invariants) -> Self {
        Self { cluster, invariants, dice: Dice::new(random_seed()), tasks: Vec::new(), draining: None }
    }

    /// Returns when the cluster is in sync again.
    pub(super) async fn strike_and_heal(mut self, leaves_one_dead: bool) {
        // The clients store something first.
        pass(Duration::from_secs(1)).await;
        let noise = Noise { jitter_ms: *self.dice.pick(&[2, 10, 40]), faults_per_mille: *self.dice.pick(&[0, 2, 10]) };
        self.cluster.set_noise(noise);
        for _ in 0..FAULTS {
            self.invariants.check(self.cluster).unwrap_or_else(|broken| panic!("{broken}"));
            self.strike().await;
            self.pause().await;
            if self.dice.falls(60) {
                self.repair(None);
                self.pause().await;
            }
        }
        self.cluster.set_noise(Noise::default());
        let dead = leaves_one_dead.then(|| *self.dice.pick(&self.cluster.machines()));
        dead.inspect(|node| self.cluster.kill(*node));
        self.heal(dead).await;
        // The dead node may be the only one that is known to have all records. Then the partition must wait for it.
        let view = self.cluster.node(self.cluster.other_than(&[])).describe_cluster();
        if let Some(waiting) = view.partitions().find(|partition| partition.is_below_minimum()) {
            let live = view.nodes.iter().filter(|node| node.is_live && waiting.row.has_committed(node.id));
            assert!(dead.is_some() && live.count() == 0, "{waiting:?}");
            self.heal(None).await;
        }
    }

    async fn strike(&mut self) {
        let cluster = self.cluster;
        let machines = self.cluster.machines();
        let node = *self.dice.pick(&machines);
        let other = machines[(node as usize + self.dice.below(machines.len() - 1)) % machines.len()];
        match self.dice.below(40) {
            0..4 => cluster.kill(node),
            4..6 => cluster.power_cut(node),
            6..9 => self.cut_power_within_a_write(node).await,
            9 => machines.iter().for_each(|node| cluster.tearing_power_cut(*node)),
            10..13 => self.stop(node),
            13..16 => cluster.pause(node),
            16..19 => cluster.isolate(node),
            19..21 => cluster.cut(node, other),
            21..24 => drop(cluster.block(Calls::all().from(node).to(other), *self.dice.pick(&EFFECTS))),
            24..29 => {
                let calls = *self.dice.pick(&[Calls::all().from(node), Calls::all().to(node)]);
                let calls = calls.named(self.dice.pick::<&str>(&["fetch", "fetch", "heartbeat", "quorum-raft"]));
                cluster.block(calls, *self.dice.pick(&EFFECTS));
            }
            29..31 => self.fill_disk(node),
            31..33 => cluster.jump_clock(node, *self.dice.pick(&[-600_000, -3_000, 3_000, 600_000])),
            33 => self.replace_disk(node).await,
            34 => self.drain(node).await,
            35 => self.rebalance(node),
            _ => self.operate(node),
        }
    }

    async fn pause(&mut self) {
        let limit_ms = *self.dice.pick(&PAUSES_MS);
        pass(Duration::from_millis(self.dice.below(limit_ms) as u64)).await;
    }

    /// No other task runs between a write and its sync. So the disk fails first, after a random number of changes.
    async fn cut_power_within_a_write(&mut self, node: u32) {
        tracing::info!(target: "sim", node, "failing disk");
        self.cluster.disk(node).fail_after(self.dice.below(12) as u64);
        self.pause().await;
        self.cluster.tearing_power_cut(node);
    }

    fn fill_disk(&mut self, node: u32) {
        if self.cluster.running().contains(&node) {
            // Both stop producers. Only the first one makes writes fail.
            let free_bytes = self.dice.below(500) as u64 + *self.dice.pick(&[0, 0, 100 << 20]);
            tracing::info!(target: "sim", node, free_bytes, "full disk");
            self.cluster.disk(node).set_free_bytes(free_bytes);
        }
    }

    fn stop(&mut self, node: u32) {
        tracing::info!(target: "sim", node, "stop");
        let cluster = self.cluster.clone();
        self.spawn_at(node, |engine| async move {
            // With a disk that fails, the next start recovers.
            drop(engine.close().await);
            cluster.kill(node);
        });
    }

    /// Replaces a disk as an operator does: the dead node is removed, and a new one joins in its place.
    async fn replace_disk(&mut self, node: u32) {
        self.heal(None).await;
        let cluster = self.cluster;
        let lost = self.cluster.id(node);
        cluster.lose_disk(node);
        cluster.restart(node).await;
        eventually("the node without a disk is removed", async || {
            matches!(cluster.node(node).remove_node(&me(), lost).await, Ok(()) | Err(AdminError::NoNode(_)))
        })
        .await;
        cluster.in_sync().await;
    }

    /// The next faults strike while leaders, replicas and the vote leave the node.
    async fn drain(&mut self, node: u32) {
        self.heal(None).await;
        self.set_draining(node, true).await;
        self.draining = Some(node);
    }

    async fn set_draining(&self, node: u32, draining: bool) {
        tracing::info!(target: "sim", node, draining, "drain");
        let cluster = self.cluster;
        eventually("the controller accepts the command", async || {
            let Some(&any) = cluster.running().first() else { return false };
            cluster.node(any).drain_node(&me(), cluster.id(node), draining).await.is_ok()
        })
        .await;
    }

    /// Moves a partition, changes its minimum, and elects the preferred leaders. Each call may fail.
    fn operate(&mut self, node: u32) {
        let topics: &[&str] = if self.dice.falls(40) { &["transactions", KEYED] } else { &TOPICS };
        let topic = name(self.dice.pick::<&str>(topics));
        let mut nodes: Vec<_> = self.cluster.machines().into_iter().map(|node| self.cluster.id(node)).collect();
        let replicas = [(); 3].map(|()| nodes.swap_remove(self.dice.below(nodes.len())));
        let config = [("min.insync.replicas".to_owned(), Some(json!(1 + self.dice.below(2))))].into();
        tracing::info!(target: "sim", node, %topic, ?replicas, ?config, "reassignment");
        self.spawn_at(node, |engine| async move {
            drop(engine.reassign_partition(&me(), &topic, p(0), Some(&replicas)).await);
            drop(engine.alter_topic(&me(), &topic, AlterTopic { config, ..AlterTopic::default() }).await);
            drop(engine.elect_leaders(&me(), Election::Preferred, None).await);
        });
    }

    /// The next faults strike while replicas of all topics move, or while that is undone.
    fn rebalance(&mut self, node: u32) {
        let cancel_after = self.dice.falls(30).then(|| Duration::from_millis(self.dice.below(300) as u64));
        tracing::info!(target: "sim", node, ?cancel_after, "rebalance");
        self.spawn_at(node, |engine| async move {
            drop(engine.begin_rebalance(&me(), None).await);
            if let Some(wait) = cancel_after {
                pass(wait).await;
                drop(engine.cancel_rebalance(&me()).await);
            }
        });
    }

    fn spawn_at<F: Future<Output = ()> + Send + 'static>(&mut self, node: u32, work: impl FnOnce(Engine) -> F) {
        if let Some(process) = self.cluster.process(node)
            && self.cluster.running().contains(&node)
        {
            let work = Box::pin(work(self.cluster.node(node).engine));
            self.tasks.push(tokio::spawn(async move { process.run(work).await.unwrap_or_default() }));
        }
    }

    /// Ends the faults of links and disks, and starts the nodes that are down.
    fn repair(&mut self, except: Option<u32>) {
        self.cluster.heal();
        for node in self.cluster.machines().into_iter().filter(|node| Some(*node) != except) {
            self.cluster.disk(node).heal();
            if self.cluster.process(node).is_none() {
                self.cluster.launch(node);
            }
        }
    }

    async fn heal(&mut self, except: Option<u32>) {
        self.repair(except);
        for task in self.tasks.drain(..) {
            task.await.expect("no panic");
        }
        self.repair(except);
        if let Some(node) = self.draining.take() {
            self.set_draining(node, false).await;
        }
        self.cluster.in_sync().await;
    }
}
