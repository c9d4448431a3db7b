//! Properties of placement and of rebalances, for seeded random clusters. `LEVADA_SOAK=N` runs N times as many.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::{NodeId, Tick, TopicId};
use levada_replication::{
    ClusterTiming, Controller, Nodes, PartitionImage, PartitionLoad, Placement, ReplicaChange, TopicRows, TopicRules,
    balance,
};
use levada_soak::soak;
use uuid::Uuid;

use crate::support::{Random, ids, nodes};

const GIB: u64 = 1 << 30;

fn for_seeds(test: fn(&mut Random, u64)) {
    (0..100 * soak()).for_each(|seed| test(&mut Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)), seed));
}

/// Up to 6 topics, anywhere on the first nodes.
fn random_partitions(random: &mut Random, used_nodes: usize, bytes: fn(&mut Random) -> u64) -> Vec<PartitionLoad> {
    let mut all = Vec::new();
    for topic in 0..=random.below(6) {
        let factor = 1 + random.below(used_nodes.min(3));
        for _ in 0..=random.below(15) {
            let mut free: Vec<_> = (1..=used_nodes as u32).map(NodeId).collect();
            let replicas = (0..factor).map(|_| free.swap_remove(random.below(free.len()))).collect();
            all.push(PartitionLoad { topic, replicas, bytes: bytes(random), is_fixed: false });
        }
    }
    all
}

fn skewed_bytes(random: &mut Random) -> u64 {
    (random.below(1_000) as u64) << (10 * random.below(4))
}

fn balanced(nodes: &Nodes, full: &[NodeId], before: &[PartitionLoad]) -> Vec<PartitionLoad> {
    let best = balance(nodes, full, before).into_iter().zip(before);
    best.map(|(replicas, old)| PartitionLoad { replicas, ..old.clone() }).collect()
}

fn lists(partitions: &[PartitionLoad], topic: Option<usize>) -> Vec<Vec<NodeId>> {
    partitions
        .iter()
        .filter(|partition| topic.is_none_or(|topic| topic == partition.topic))
        .map(|partition| partition.replicas.clone())
        .collect()
}

/// Returns by how much the nodes differ in their numbers of replicas, and of leaders.
fn differences(nodes: &Nodes, lists: &[Vec<NodeId>]) -> [usize; 2] {
    [usize::MAX, 1].map(|places| {
        let counts = nodes.working().map(|node| {
            lists.iter().filter(|replicas| replicas.iter().take(places).any(|replica| *replica == node)).count()
        });
        let counts: BTreeSet<_> = counts.collect();
        counts.last().expect("a node") - counts.first().expect("a node")
    })
}

/// The node and the bytes of each copy.
fn copies(before: &[PartitionLoad], after: &[PartitionLoad]) -> Vec<(NodeId, u64)> {
    let added = before.iter().zip(after).flat_map(|(old, new)| {
        new.replicas.iter().filter(|node| !old.replicas.contains(node)).map(|node| (*node, old.bytes))
    });
    added.collect()
}

fn bytes_on(node: NodeId, partitions: &[PartitionLoad]) -> u64 {
    partitions.iter().filter(|partition| partition.replicas.contains(&node)).map(|partition| partition.bytes).sum()
}

#[test]
fn a_rebalance_spreads_each_topic_and_finds_nothing_in_its_own_result() {
    for_seeds(|random, seed| {
        let used = 1 + random.below(6);
        let nodes = nodes((used + random.below(3)) as u32);
        let after = balanced(&nodes, &[], &random_partitions(random, used, skewed_bytes));
        for topic in 0..6 {
            assert!(
                differences(&nodes, &lists(&after, Some(topic))).iter().all(|difference| *difference <= 1),
                "seed {seed}"
            );
        }
        assert_eq!(balance(&nodes, &[], &after), lists(&after, None), "seed {seed}");
    });
}

#[test]
fn a_rebalance_uses_all_racks_and_keeps_fixed_partitions_and_full_nodes() {
    for_seeds(|random, seed| {
        let mut nodes = nodes(3 + random.below(6) as u32);
        nodes.0.values_mut().for_each(|node| node.details.rack = Some(random.below(3).to_string()));
        let mut before = random_partitions(random, nodes.0.len(), skewed_bytes);
        before.iter_mut().for_each(|partition| partition.is_fixed = random.below(10) == 0);
        let full = if random.below(3) == 0 { vec![NodeId(1)] } else { Vec::new() };
        let after = balanced(&nodes, &full, &before);
        let racks_of: BTreeSet<_> =
            nodes.working().filter(|node| !full.contains(node)).map(|node| nodes.rack(node)).collect();
        for (old, new) in before.iter().zip(&after) {
            let racks = new.replicas.iter().map(|node| nodes.rack(*node)).collect::<BTreeSet<_>>().len();
            let is_right = if old.is_fixed {
                new.replicas == old.replicas
            } else {
                racks >= racks_of.len().min(old.replicas.len())
            };
            assert!(
                is_right && new.replicas.iter().collect::<BTreeSet<_>>().len() == old.replicas.len(),
                "seed {seed}: {old:?} {new:?}"
            );
        }
        assert!(copies(&before, &after).iter().all(|(node, _)| !full.contains(node)), "seed {seed}");
        assert_eq!(balance(&nodes, &full, &after), lists(&after, None), "seed {seed}");
    });
}

#[test]
fn a_node_that_joins_a_balanced_cluster_gets_its_share_and_nearly_nothing_else_moves() {
    for_seeds(|random, seed| {
        let used = 1 + random.below(6);
        let before = balanced(&nodes(used as u32), &[], &random_partitions(random, used, |_| 1_000));
        let nodes = nodes(used as u32 + 1);
        let after = balanced(&nodes, &[], &before);
        assert!(differences(&nodes, &lists(&after, None))[0] <= 1, "seed {seed}");
        let share = lists(&before, None).concat().len().div_ceil(used + 1);
        assert!(copies(&before, &after).len() <= share + 1, "seed {seed}: {:?}", copies(&before, &after));
    });
}

#[test]
fn the_bytes_of_many_unequal_partitions_end_near_the_mean_with_little_more_than_that_copied() {
    for seed in 0..10 {
        let mut random = Random(seed);
        let before = (0..120).map(|number| {
            let bytes = GIB * (1 + random.below(10) as u64);
            PartitionLoad { topic: number % 4, replicas: ids(&[1, 2, 3]), bytes, is_fixed: false }
        });
        let before: Vec<_> = before.collect();
        let after = balanced(&nodes(4), &[], &before);
        let mean = bytes_on(NodeId(1), &before) * 3 / 4;
        assert!(
            ids(&[1, 2, 3, 4]).iter().all(|node| bytes_on(*node, &after).abs_diff(mean) <= mean / 8),
            "seed {seed}"
        );
        assert!(copies(&before, &after).iter().map(|(_, bytes)| bytes).sum::<u64>() <= mean, "seed {seed}");
    }
}

#[test]
fn a_rebalance_copies_the_least_that_reaches_its_goals() {
    // The topic, node and size of each partition on two nodes, and what is copied.
    for (partitions, expected) in [
        (&[(0, 1, 5), (0, 1, 1), (0, 1, 9), (0, 1, 2)][..], &[1, 2][..]),
        (&[(0, 1, 9 * GIB), (0, 1, 8 * GIB), (0, 2, 1), (0, 2, 2)], &[9 * GIB, 1]),
        (&[(0, 1, 100 * GIB), (1, 2, 0)], &[]),
        (&[(0, 1, 100 * GIB), (1, 1, 5 * GIB), (2, 2, 95 * GIB)], &[]),
        (&[(0, 1, 100 * GIB), (0, 2, 99 * GIB), (1, 1, 100 * GIB)], &[]),
    ] {
        let before = partitions.iter().map(|&(topic, node, bytes)| PartitionLoad {
            topic,
            replicas: ids(&[node]),
            bytes,
            is_fixed: false,
        });
        let before: Vec<_> = before.collect();
        let copied = copies(&before, &balanced(&nodes(2), &[], &before));
        assert_eq!(copied.iter().map(|(_, bytes)| *bytes).collect::<Vec<_>>(), expected, "{partitions:?}");
    }
}

#[test]
fn leaders_pass_along_a_chain_of_nodes_that_share_partitions() {
    let before = [[1, 2], [1, 3], [2, 4], [3, 4]].map(|replicas| PartitionLoad {
        topic: 0,
        replicas: ids(&replicas),
        bytes: GIB,
        is_fixed: false,
    });
    let after = balanced(&nodes(4), &[], &before);
    assert_eq!((differences(&nodes(4), &lists(&after, None)), copies(&before, &after)), ([0, 0], Vec::new()));
}

#[test]
fn a_new_or_growing_topic_is_spread_also_in_an_uneven_cluster() {
    for_seeds(|random, seed| {
        let used = 1 + random.below(6);
        let nodes = nodes((used + random.below(3)) as u32);
        let old = lists(&random_partitions(random, used, |_| 0), None);
        let mut rows: Vec<_> =
            old.iter().map(|replicas| Arc::new(PartitionImage::new(replicas.clone(), &nodes))).collect();
        let factor = 1 + random.below(3);
        let mut placed = Vec::new();
        for _ in 0..2 {
            let mut placement = Placement::new(&nodes, &rows.iter().map(|row| &**row).collect());
            placement.begin_topic(&rows[old.len()..]);
            for _ in 0..=random.below(12) {
                let replicas = placement.place(factor);
                rows.push(Arc::new(PartitionImage::new(replicas.clone(), &nodes)));
                placed.push(replicas);
            }
            assert!(differences(&nodes, &placed).iter().all(|difference| *difference <= 1), "seed {seed}: {placed:?}");
        }
    });
}

#[test]
fn the_leaders_of_each_topic_are_spread_when_a_single_node_grows() {
    for_seeds(|random, seed| {
        let mut topics: Vec<_> = [50, 50, 1 + random.below(9), 1 + random.below(9)]
            .map(|count| (0..count).map(|_| Arc::<PartitionImage>::default()).collect::<Vec<_>>())
            .into();
        for nodes in (2 + random.below(2) as u32..=3).map(nodes) {
            let listed = (0..).zip(&topics).map(|(id, partitions)| TopicRows {
                id: TopicId(Uuid::from_u128(id)),
                rules: TopicRules::default(),
                partitions,
            });
            let listed: Vec<_> = listed.collect();
            let loads = listed.iter().flat_map(|topic| topic.partitions).map(|row| &**row).collect();
            for entry in Controller::new(ClusterTiming::default()).react(&nodes, &loads, &listed, Tick(0)) {
                let ReplicaChange::Reassign(target) = entry.change else { panic!("{entry:?}") };
                topics[entry.topic.0.as_u128() as usize][entry.partition.0 as usize] =
                    Arc::new(PartitionImage::new(target, &nodes));
            }
            let lists: Vec<Vec<_>> =
                topics.iter().map(|rows| rows.iter().map(|row| row.replicas.clone()).collect()).collect();
            assert!(lists.iter().all(|topic| differences(&nodes, topic)[1] <= 1), "seed {seed}: {lists:?}");
        }
    });
}
