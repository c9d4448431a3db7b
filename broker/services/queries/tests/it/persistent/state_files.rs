//! State files and standbys under random faults: power cuts inside checkpoints, damaged files, unclean elections, and
//! an upgrade node by node. After each fault, rows and state equal those of a model.

mod workload;

use std::collections::BTreeMap;

use levada_api::ProcessorTask;
use levada_engine::{Election, StartPosition};
use levada_harness::{eventually, fetch, me, name, p, simulate};
use levada_history::Dice;
use levada_log::{Pending, SimStorage};
use levada_model::Offset;
use levada_soak::quick_or_full;

use super::{at_rest, info, run_for, seeds};
use crate::support::{Cluster, Node};
use workload::{QUERIES, Workload, check};

const FOLDER: &str = "data/state";
/// A few waves of records exceed it.
const MEMORY_BYTES: u64 = 128 << 10;
/// About as many changes of a file as two checkpoints make.
const CHANGES_MAX: usize = 60;
const PAGE_BYTES: usize = 4_096;

/// A cluster whose queries have state files.
struct Run {
    cluster: Cluster,
    workload: Workload,
    dice: Dice,
    /// What each state file of each node contained before the last fault.
    earlier_files: BTreeMap<(u32, String), Vec<u8>>,
}

/// How often the cases occurred that a test is for.
#[derive(Debug, Default)]
struct Seen {
    cuts_with_unsynced_pages: usize,
    starts_from_a_copy: usize,
    starts_from_the_log: usize,
}

#[test]
fn power_cuts_inside_checkpoints_and_damaged_files_give_no_wrong_row() {
    let mut seen = Seen::default();
    for seed in seeds(quick_or_full(1, 2)) {
        simulate(seed, async {
            let mut run = Run::start(seed, Cluster::start(1)).await;
            for round in 0..6 {
                let sizes = log_sizes(&run.cluster.node(1)).await;
                run.cut_power_inside_a_checkpoint(1, 1, &mut seen).await;
                if round % 2 == 1 {
                    run.damage_files(1);
                }
                run.cluster.restart(1).await;
                let node = run.cluster.node(1);
                run.workload.write_wave(&node).await;
                check(&node).await;
                for (query, size) in sizes {
                    seen.count_start(&task(&node, query).await, size);
                }
            }
        });
    }
    assert!(seen.cuts_with_unsynced_pages > quick_or_full(0, 3), "{seen:?}");
    assert!(seen.starts_from_a_copy > quick_or_full(5, 20), "{seen:?}");
    assert!(seen.starts_from_the_log > quick_or_full(0, 3), "{seen:?}");
}

#[test]
fn standbys_take_over_after_power_cuts_inside_their_own_checkpoints_and_those_of_their_tasks() {
    let mut seen = Seen::default();
    for seed in seeds(1) {
        simulate(seed, async {
            let mut run = Run::start(seed, Cluster::start(3)).await;
            for victim in 1..=3 {
                let other = victim % 3 + 1;
                let node = run.cluster.node(other);
                let mut sizes = log_sizes(&node).await;
                for query in QUERIES {
                    if run.node_of(&task(&node, query).await).await != victim {
                        sizes.remove(query);
                    }
                }
                run.cut_power_inside_a_checkpoint(victim, other, &mut seen).await;
                run.cluster.in_sync().await;
                run.workload.write_wave(&node).await;
                check(&node).await;
                for (query, size) in sizes {
                    seen.count_start(&task(&node, query).await, size);
                }
                if run.dice.falls(50) {
                    run.damage_files(victim);
                }
                run.cluster.restart(victim).await;
                run.cluster.in_sync().await;
            }
            // Each task returns to the node that has lost its power under it.
            let node = run.cluster.node(1);
            node.elect_leaders(&me(), Election::Preferred, None).await.expect("a quorum");
            run.write_waves(1, 1).await;
        });
    }
    assert!(seen.cuts_with_unsynced_pages > 0 && seen.starts_from_a_copy > 2, "{seen:?}");
}

/// The nodes 3 and 4 have the commits that the election loses. With the first sources, a standby on node 1 has applied
/// them, and runs all the time. With the second ones, the source loses records too, so the lost commits differ from
/// those that replace them.
#[test]
fn after_an_unclean_election_no_standby_and_no_file_brings_lost_commits_back() {
    for (seed, source_replicas) in seeds(quick_or_full(1, 2)).zip([[4, 1, 2], [4, 3, 2]].into_iter().cycle()) {
        simulate(seed, async {
            let mut run = Run::start(seed, Cluster::start(4)).await;
            let node = run.cluster.node(1);
            let losing = ["reach", "__processor.reach.state", "recent", "__processor.recent.state"];
            run.place(&losing, [4, 3, 2]).await;
            run.place(&["visits"], source_replicas).await;
            run.write_waves(1, 1).await;

            let kept_bytes = log_sizes(&node).await["reach"];
            run.cluster.kill(2);
            run.cluster.in_sync().await;
            let lost_waves = 1 + run.dice.below(3);
            run.write_waves(1, lost_waves).await;
            run.until_standby("reach", source_replicas[1]).await;
            [3, 4].into_iter().for_each(|lost| run.cluster.kill(lost));
            run.cluster.restart(2).await;
            run.cluster.in_sync().await;
            for topic in losing.into_iter().chain(["visits"]) {
                node.elect_leaders(&me(), Election::Unclean, Some((&name(topic), None))).await.expect("a quorum");
            }
            run.cluster.restart(3).await;
            run.cluster.in_sync().await;
            run.write_waves(1, 3).await;
            assert_eq!(task(&node, "reach").await.restored_bytes, kept_bytes, "its copy of the state is rejected");

            // The change log has grown beyond the place of the file on node 4.
            run.cluster.restart(4).await;
            run.place(&["visits"], source_replicas).await;
            run.write_waves(1, 1).await;
        });
    }
}

impl Run {
    #[expect(clippy::print_stdout, reason = "the output of a failed test names its seed")]
    async fn start(seed: u64, cluster: impl Future<Output = Cluster>) -> Self {
        println!("seed {seed}");
        levada_harness::Node::set_state_limits(MEMORY_BYTES, 1);
        let cluster = cluster.await;
        let mut dice = Dice::new(seed);
        let workload = Workload::start(&cluster.node(1), dice.fork()).await;
        cluster.in_sync().await;
        let mut run = Self { cluster, workload, dice, earlier_files: BTreeMap::new() };
        run.write_waves(1, 4).await;
        run
    }

    /// Stores records at a node, and compares the results with the model.
    async fn write_waves(&mut self, node: u32, count: usize) {
        let node = self.cluster.node(node);
        for _ in 0..count {
            self.workload.write_wave(&node).await;
            run_for(self.dice.below(200), 0).await;
        }
        check(&node).await;
    }

    /// Stores records at the node `client`, until the victim is at a random write or sync of a state file.
    async fn cut_power_inside_a_checkpoint(&mut self, victim: u32, client: u32, seen: &mut Seen) {
        let disk = self.cluster.disk(victim);
        let node = self.cluster.node(client);
        self.earlier_files.extend(state_files(&disk).map(|path| ((victim, path.clone()), disk.contents(path))));
        disk.fail_after_changes_in(FOLDER, self.dice.below(CHANGES_MAX) as u64);
        let load = async {
            loop {
                self.workload.write_wave(&node).await;
                run_for(300, 0).await;
            }
        };
        tokio::select! {
            biased;
            () = eventually("a checkpoint has begun", async || disk.has_failed()) => {}
            () = load => {}
        }
        if disk.pending().iter().any(|pending| matches!(pending, Pending::Block { path, .. } if path.contains(FOLDER)))
        {
            seen.cuts_with_unsynced_pages += 1;
        }
        match self.dice.below(5) {
            0 => self.cluster.kill(victim),
            1 => self.cluster.power_cut(victim),
            _ => self.cluster.tearing_power_cut(victim),
        }
    }

    /// Changes each state file of a node that is down.
    fn damage_files(&mut self, node: u32) {
        let disk = self.cluster.disk(node);
        let files: Vec<_> = state_files(&disk).map(|path| (disk.contents(&path), path)).collect();
        for (bytes, path) in files.iter().filter(|(bytes, _)| !bytes.is_empty()) {
            let mut damaged = bytes.clone();
            let earlier = self.earlier_files.get(&(node, path.clone())).unwrap_or(bytes);
            match self.dice.below(7) {
                0 => {
                    disk.remove(path);
                    continue;
                }
                1 => damaged.truncate(self.dice.below(bytes.len())),
                2 => damaged.clone_from(&self.dice.pick(&files).0),
                3 => damaged.clone_from(earlier),
                // The disk has lost writes that it had synced.
                4 => {
                    let pages = damaged.as_chunks_mut::<PAGE_BYTES>().0.iter_mut().zip(earlier.as_chunks().0);
                    for (page, old) in pages {
                        if self.dice.falls(20) {
                            *page = *old;
                        }
                    }
                }
                // Most pages are read only after the start.
                _ => {
                    for page in damaged.as_chunks_mut::<PAGE_BYTES>().0.iter_mut().skip(2) {
                        if self.dice.falls(10) {
                            page[self.dice.below(PAGE_BYTES)] ^= 1 << self.dice.below(8);
                        }
                    }
                }
            }
            disk.overwrite(path, &damaged);
        }
    }

    /// Moves topics with one partition to these nodes. The first node becomes the leader.
    async fn place(&self, topics: &[&str], nodes: [u32; 3]) {
        let node = self.cluster.node(1);
        let replicas = nodes.map(|node| self.cluster.id(node));
        for topic in topics {
            node.reassign_partition(&me(), &name(topic), p(0), Some(&replicas)).await.expect("it exists");
        }
        self.cluster.in_sync().await;
        for topic in topics {
            node.elect_leaders(&me(), Election::Preferred, Some((&name(topic), None))).await.expect("a quorum");
            assert_eq!(self.cluster.leader(topic, 0).await, nodes[0]);
        }
    }

    async fn node_of(&self, task: &ProcessorTask) -> u32 {
        self.cluster.leader(&task.topic, task.partition).await
    }

    /// Waits until a standby has applied all commits.
    async fn until_standby(&self, query: &str, node: u32) {
        eventually("the standby has no lag", async || {
            let standbys = task(&self.cluster.node(1), query).await.standbys;
            standbys.iter().any(|standby| (standby.node, standby.lag_bytes) == (node, 0))
        })
        .await;
    }
}

impl Seen {
    /// `log_bytes` is the size of the task's change log at a time before its start.
    fn count_start(&mut self, task: &ProcessorTask, log_bytes: u64) {
        if task.restored_bytes < log_bytes {
            self.starts_from_a_copy += 1;
        } else {
            self.starts_from_the_log += 1;
        }
    }
}

/// The task that has the state of a query. It comes after those that only repartition.
async fn task(node: &Node, query: &str) -> ProcessorTask {
    at_rest(node, query).await;
    info(node, query).await.tasks.pop().expect("it has a task")
}

/// The committed bytes in the change log of each query.
async fn log_sizes(node: &Node) -> BTreeMap<&'static str, u64> {
    let mut sizes = BTreeMap::new();
    for query in QUERIES {
        sizes.insert(query, blocks(node, query).await.iter().map(|block| block.len() as u64).sum());
    }
    sizes
}

async fn blocks(node: &Node, query: &str) -> Vec<bytes::Bytes> {
    let topic = format!("__processor.{query}.state");
    let mut blocks = Vec::new();
    let mut next = Offset(0);
    loop {
        let fetched = fetch(node, &topic, 0, StartPosition::Offset(next)).await.expect("a read");
        if fetched.next_offset == next {
            return blocks;
        }
        blocks.extend(fetched.records().filter_map(|stored| stored.expect("it is sound").record.value));
        next = fetched.next_offset;
    }
}

fn state_files(disk: &SimStorage) -> impl Iterator<Item = String> + use<> {
    disk.paths().into_iter().filter(|path| path.contains(FOLDER))
}
