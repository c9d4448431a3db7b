//! Nodes that all have one configuration: they found exactly one cluster, and a node with a new disk replaces its
//! predecessor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use levada_engine::CreateTopic;
use levada_harness::{
    Calls, Cluster, Effect, Noise, address, all, create, eventually, me, name, offsets, pass, produce, random_seed,
    set, simulate, to,
};
use levada_history::Dice;
use levada_model::{ClusterId, NodeId};
use levada_replication::PlantedFault;
use levada_soak::quick_or_full;
use serde_json::json;

use super::planted::without_and_with;

/// The numbers of listed nodes and of voters.
const SIZES: [(u32, usize); 5] = [(2, 3), (3, 3), (5, 5), (3, 3), (4, 3)];
const STEPS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// Each of them has served clients, or is on a disk now.
    TwoClusters,
    /// A node was ready, or an unlisted node has joined, before each listed node had stored the id.
    EarlyService,
}

/// The listed machines and an unlisted one, with what they have done so far.
struct Founding {
    cluster: Cluster,
    listed: u32,
    on_disk: BTreeMap<u32, ClusterId>,
    ever_stored: BTreeSet<(u32, ClusterId)>,
    /// A node that joins stores the id before it gets the image, in which a test can see that id.
    joined_without_image: BTreeSet<u32>,
    served: BTreeSet<ClusterId>,
    violations: BTreeSet<Violation>,
}

impl Founding {
    fn new(listed: u32, voters: usize) -> Self {
        let cluster = Cluster::unstarted(listed + 1, move |_, options| {
            options.cluster.join = (1..=listed).map(address).collect();
            options.cluster.has_join_secret = true;
            options.cluster.voters = voters;
        });
        Self {
            cluster,
            listed,
            on_disk: BTreeMap::new(),
            ever_stored: BTreeSet::new(),
            joined_without_image: BTreeSet::new(),
            served: BTreeSet::new(),
            violations: BTreeSet::new(),
        }
    }

    /// Returns when only the founder has stored the id.
    async fn just_founded(listed: u32) -> Self {
        let mut founding = Self::new(listed, 3);
        for node in 1..=listed {
            founding.start(node);
            founding.watch(50).await;
        }
        founding.watch(5_000).await;
        assert!(founding.on_disk.keys().eq([&1]), "{:?}", founding.on_disk);
        founding
    }

    fn start(&self, node: u32) {
        if self.cluster.process(node).is_none() {
            drop(self.cluster.launch(node));
        }
    }

    fn lose_disk(&mut self, node: u32) {
        self.cluster.lose_disk(node);
        self.on_disk.remove(&node);
    }

    /// Lets time pass. It returns early when a node has stored an id or a cluster begins to serve, because a fault
    /// hurts most then.
    async fn watch(&mut self, ms: u64) {
        let before = self.ever_stored.len() + self.served.len();
        for _ in 0..ms.div_ceil(10) {
            pass(Duration::from_millis(ms.min(10))).await;
            self.check();
            if self.ever_stored.len() + self.served.len() > before {
                return;
            }
        }
    }

    fn check(&mut self) {
        let ready = self.cluster.running();
        for node in (1..=self.listed + 1).filter(|node| self.cluster.process(*node).is_some()) {
            let engine = self.cluster.node(node);
            let id = engine.cluster_id();
            if engine.node_id() == NodeId(0) {
                continue;
            }
            if id.0.is_nil() {
                self.joined_without_image.insert(node);
            } else {
                self.on_disk.insert(node, id);
                self.ever_stored.insert((node, id));
                if ready.contains(&node) || node > self.listed {
                    self.served.insert(id);
                }
            }
        }
        if self.on_disk.values().chain(&self.served).collect::<BTreeSet<_>>().len() > 1 {
            self.violations.insert(Violation::TwoClusters);
        }
        let mut awaited = (1..=self.listed).filter(|node| !self.joined_without_image.contains(node));
        if awaited.any(|node| self.served.iter().any(|id| !self.ever_stored.contains(&(node, *id)))) {
            self.violations.insert(Violation::EarlyService);
        }
    }

    async fn heal(&mut self) {
        self.cluster.heal();
        self.cluster.set_noise(Noise::default());
        (1..=self.listed + 1).for_each(|node| self.start(node));
        pass(Duration::from_secs(5)).await;
        self.check();
    }

    /// Waits until the cluster has exactly one node for each machine.
    async fn until_whole(&mut self) {
        self.cluster.in_sync().await;
        let machines = self.listed as usize + 1;
        eventually("no node is left over", async || self.cluster.node(1).describe_cluster().nodes.len() == machines)
            .await;
        self.check();
    }
}

/// Random starts, power cuts and faults of links, and one lost disk. Returns the machine of that disk too.
async fn strike(seed: u64) -> (Founding, Option<u32>) {
    let (listed, voters) = SIZES[seed as usize % SIZES.len()];
    let mut founding = Founding::new(listed, voters);
    let mut dice = Dice::new(random_seed());
    founding.cluster.set_noise(Noise { jitter_ms: *dice.pick(&[0, 40]), faults_per_mille: *dice.pick(&[0, 20]) });
    let machines = founding.cluster.machines();
    let mut lost = None;
    let mut stored = 0;
    for _ in 0..STEPS {
        let node = *dice.pick(&machines);
        let has_news = std::mem::replace(&mut stored, founding.ever_stored.len()) < stored;
        match dice.below(if has_news { 4 } else { 12 }) {
            0 => founding.cluster.tearing_power_cut(node),
            1 => {
                let calls = Calls::all().from(node);
                let calls = if dice.falls(50) { calls } else { calls.to(*dice.pick(&machines)) };
                founding.cluster.block(
                    calls,
                    *dice.pick(&[Effect::Lose, Effect::LoseResponse, Effect::Hold, Effect::HoldResponse]),
                );
            }
            2 | 4 if lost.is_none() && stored > 0 => {
                founding.lose_disk(*lost.insert(if dice.falls(60) { 1 } else { node }))
            }
            3 | 5 => founding.cluster.heal(),
            _ => {
                for node in machines.iter() {
                    if dice.falls(50) {
                        founding.start(*node);
                    }
                }
            }
        }
        founding.watch(*dice.pick(&[1, 100, 400, 2_000])).await;
    }
    founding.heal().await;
    (founding, lost)
}

#[test]
#[expect(clippy::print_stderr, reason = "the seed of a panic")]
fn no_order_of_starts_cut_links_and_one_lost_disk_gives_two_clusters() {
    for seed in levada_soak::seeds(quick_or_full(5, 100)) {
        eprintln!("seed {seed}");
        simulate(seed, async {
            let (mut founding, lost) = strike(seed).await;
            // Two nodes have one voter, so they may have lost their quorum.
            if founding.listed > 2 || lost != Some(1) {
                founding.until_whole().await;
            }
            assert_eq!(founding.violations, BTreeSet::new());
        });
    }
}

#[test]
fn the_random_runs_find_a_missing_guard() {
    for (fault, violation) in [
        (PlantedFault::SilenceIsEmpty, Violation::TwoClusters),
        (PlantedFault::FoundingUnguarded, Violation::EarlyService),
    ] {
        PlantedFault::plant(Some(fault));
        let is_found =
            (0..100).any(|seed| simulate(seed, async { strike(seed).await.0.violations.contains(&violation) }));
        PlantedFault::plant(None);
        assert!(is_found, "{fault:?}");
    }
}

fn assert_two_clusters_only_with(fault: PlantedFault, scenario: impl AsyncFn() -> Founding) {
    let [sound, faulty] = without_and_with(fault, async || {
        let mut founding = scenario().await;
        founding.heal().await;
        if !fault.is_planted() {
            founding.until_whole().await;
        }
        founding.violations
    });
    assert!(sound.is_empty() && faulty.contains(&Violation::TwoClusters), "{sound:?}, {faulty:?}");
}

#[test]
fn a_founder_that_alone_has_the_id_does_not_serve_even_after_a_restart() {
    assert_two_clusters_only_with(PlantedFault::FoundingUnguarded, async || {
        let mut founding = Founding::just_founded(2).await;
        founding.cluster.power_cut(2);
        founding.cluster.power_cut(1);
        founding.start(1);
        founding.start(3);
        founding.watch(10_000).await;
        founding.lose_disk(1);
        founding
    });
}

#[test]
fn a_late_response_of_a_founder_that_has_lost_its_disk_gives_no_second_cluster() {
    assert_two_clusters_only_with(PlantedFault::FounderNotSeen, async || {
        let mut founding = Founding::just_founded(3).await;
        // Node 2 gets the metadata, and stores them only after its call to node 3 has failed.
        founding.cluster.cut_one_way(2, 3);
        founding.cluster.cut_one_way(3, 1);
        founding.watch(500).await;
        founding.lose_disk(1);
        founding.start(1);
        founding.watch(1_000).await;
        founding
    });
}

#[test]
fn empty_nodes_with_a_wrong_list_wait_and_say_why() {
    for (lists, words) in
        [([vec![1, 2], vec![2, 1]], "the same list, in the same order"), ([vec![1], vec![1]], "names only this node")]
    {
        simulate(0, async {
            let cluster = Cluster::unstarted(2, move |node, options| {
                options.cluster.join = lists[node as usize - 1].iter().copied().map(address).collect();
            });
            drop([1, 2].map(|node| cluster.launch(node)));
            pass(Duration::from_secs(5)).await;
            let reason = cluster.node(1).waiting_for().expect("it waits");
            assert!(reason.contains(words) && cluster.node(2).cluster_id().0.is_nil(), "{reason}");
        });
    }
}

async fn found_three() -> Cluster {
    let founding = Founding::just_founded(3).await;
    founding.cluster.in_sync().await;
    founding.cluster
}

#[test]
fn a_node_with_a_new_disk_takes_the_vote_and_the_replicas_at_once() {
    simulate(0, async {
        let cluster = found_three().await;
        create(&cluster.node(1), "t", 3, &[]).await;
        for node in 1..=3 {
            assert_eq!(offsets(&produce(&cluster.node(node), "t", vec![to(0, "a")]).await), [u64::from(node) - 1]);
            cluster.lose_disk(node);
            cluster.restart(node).await;
            pass(Duration::from_secs(5)).await;
            let view = cluster.node(node).describe_cluster();
            assert!(
                view.nodes.len() == 3 && view.nodes.iter().all(|node| node.is_voter && node.is_live),
                "{:?}",
                view.nodes
            );
            assert!(view.partitions().all(|partition| partition.row.isr.len() == 3));
        }
        assert_eq!(all(&cluster.node(1), "t", 0, 0).await.len(), 3);
        cluster.node(1).drain_node(&me(), NodeId(1), true).await.expect("the steps by hand still succeed");
        cluster.node(1).remove_node(&me(), NodeId(1)).await.expect("the steps by hand still succeed");
    });
}

#[test]
fn a_replacement_keeps_the_last_whole_replica_until_its_disk_returns() {
    for replicas in [vec![NodeId(3)], vec![NodeId(3), NodeId(2)]] {
        simulate(0, async {
            let cluster = found_three().await;
            let new = CreateTopic { name: name("t"), partitions: 1, config: set(&[("min.insync.replicas", json!(1))]) };
            cluster.node(1).create_topic_on(&me(), new, vec![replicas]).await.expect("a topic");
            cluster.block(Calls::all().from(2).named("fetch"), Effect::Lose);
            cluster.stop(2).await;
            cluster.restart(2).await;
            assert_eq!(offsets(&produce(&cluster.node(3), "t", vec![to(0, "a")]).await), [0]);
            cluster.kill(3);
            cluster.heal();
            let disk = cluster.disk(3);
            cluster.lose_disk(3);
            cluster.restart(3).await;
            pass(Duration::from_secs(20)).await;
            let waiting = cluster.replicas(1, "t", 0);
            assert!(waiting.leader.is_none() && waiting.row.has_committed(NodeId(3)), "{waiting:?}");
            let obstacles = cluster.node(1).describe_cluster().obstacles();
            assert!(
                obstacles.iter().any(|obstacle| obstacle.contains("node 3 is dead, and only it may have")),
                "{obstacles:?}"
            );

            cluster.set_disk(4, disk);
            cluster.restart(4).await;
            eventually("the replica has moved", async || {
                !cluster.replicas(1, "t", 0).row.replicas.contains(&NodeId(3))
            })
            .await;
            assert_eq!(all(&cluster.node(1), "t", 0, 0).await, [(0, "a".to_owned())]);
        });
    }
}
