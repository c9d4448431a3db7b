//! The moves that balance the cluster, in the order in which they begin. Not here: which replicas are best
//! (`levada_replication`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{CollectTree, NodeId, PartitionIndex, TopicId, TopicName, limits, ordered};
use levada_replication::{PartitionLoad, balance};

use crate::{Image, Move, Stage, StateLayout, TopicImage};

/// The size of one replica of a partition.
pub type PartitionSizes<'a> = &'a dyn Fn(TopicId, PartitionIndex) -> u64;

/// What a rebalance would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalancePlan {
    /// The moves. There are none if the cluster is balanced.
    pub moves: Vec<Move>,
    /// The nodes that accept work, each with its load before and afterwards.
    pub nodes: Vec<(NodeId, [NodeLoad; 2])>,
}

/// What a node has when all reassignments have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeLoad {
    pub replicas: u64,
    /// The number of replicas that are preferred leaders.
    pub leaders: u64,
    pub bytes: u64,
}

/// Topics whose partitions of one number are on the same nodes, and move together. The first has the most partitions.
type Bundle<'a> = Vec<(&'a TopicName, &'a Arc<TopicImage>)>;

impl Image {
    /// Plans a rebalance. The nodes in `full` get no copy. It may compute for some seconds.
    pub fn plan_rebalance(&self, sizes: PartitionSizes<'_>, full: &[NodeId]) -> RebalancePlan {
        let bundles = self.bundles();
        let mut loads = Vec::new();
        let mut partitions = Vec::new();
        for (topic, bundle) in bundles.iter().enumerate() {
            // A retiring partition goes away by itself.
            for (partition, row) in bundle[0].1.rows().filter(|(_, row)| row.stage == Stage::Active) {
                let bytes = bundle.iter().map(|(_, topic)| sizes(topic.id, partition)).sum();
                let is_fixed = row.is_reassigning() || row.live_leader(&self.nodes).is_none();
                loads.push(PartitionLoad { topic, replicas: row.target().collect(), bytes, is_fixed });
                partitions.push(partition);
            }
        }
        let mut moves = Vec::new();
        let best = balance(&self.nodes, full, &loads).into_iter().zip(&loads).zip(partitions);
        for ((to, load), partition) in best.filter(|((to, load), _)| *to != load.replicas) {
            let copies = to.iter().filter(|node| !load.replicas.contains(node)).count() as u64;
            for (name, topic) in bundles[load.topic].iter().filter(|(_, topic)| self.view(topic, partition).is_some()) {
                let from = load.replicas.clone();
                let bytes = copies * sizes(topic.id, partition);
                moves.push(Move { topic: TopicName::clone(name), partition, from, to: to.clone(), bytes });
            }
        }
        let moves = in_order(moves);
        RebalancePlan { nodes: self.node_loads(&moves, sizes), moves }
    }

    /// The topics of a processor begin on the nodes of its source, so that a task reads and writes on its own node.
    fn bundles(&self) -> Vec<Bundle<'_>> {
        let mut firsts = BTreeMap::new();
        for (processor, state) in &self.states {
            let change_log = StateLayout::change_log_name(processor);
            let source = state.spec.sources.first().map(|source| &source.topic);
            let source = source.filter(|source| !source.is_internal() && self.is_beside(&change_log, source));
            let first = source.unwrap_or(&change_log);
            for name in [change_log.clone(), StateLayout::groups_name(processor), StateLayout::rows_name(processor)] {
                if name != *first && self.is_beside(&name, first) {
                    firsts.insert(name, first.clone());
                }
            }
        }
        let mut bundles = BTreeMap::<&TopicName, Bundle<'_>>::new();
        for (name, topic) in self.topics.iter() {
            match firsts.get(name) {
                Some(first) => bundles.entry(first).or_default().push((name, topic)),
                None => bundles.entry(name).or_default().insert(0, (name, topic)),
            }
        }
        bundles.into_values().collect()
    }

    /// Whether each partition of a topic has the replicas of the other topic's partition of its number.
    fn is_beside(&self, name: &TopicName, other: &TopicName) -> bool {
        self.topics.get(name).zip(self.topics.get(other)).is_some_and(|(topic, other)| {
            topic.rows().all(|(partition, row)| {
                self.view(other, partition).is_some_and(|view| view.row.replicas == row.replicas)
            })
        })
    }

    fn node_loads(&self, moves: &[Move], sizes: PartitionSizes<'_>) -> Vec<(NodeId, [NodeLoad; 2])> {
        let mut loads: Vec<_> = self.nodes.working().map(|node| (node, [NodeLoad::default(); 2])).collect();
        let targets: BTreeMap<_, _> =
            moves.iter().map(|planned| ((&planned.topic, planned.partition), &planned.to)).collect_tree();
        for (name, topic) in self.topics.iter() {
            for (partition, row) in topic.rows() {
                let before: Vec<_> = row.target().collect();
                let after = targets.get(&(name, partition)).copied().unwrap_or(&before);
                for (when, replicas) in [&before, after].into_iter().enumerate() {
                    for (node, load) in loads.iter_mut().filter(|(node, _)| replicas.contains(node)) {
                        load[when].replicas += 1;
                        load[when].leaders += u64::from(replicas[0] == *node);
                        load[when].bytes += sizes(topic.id, partition);
                    }
                }
            }
        }
        loads
    }
}

/// Puts small moves first, and alternates the receiving nodes: a move that waits for its node holds up all later ones.
fn in_order(mut moves: Vec<Move>) -> Vec<Move> {
    ordered::sort_by_key(&mut moves, |planned| planned.bytes);
    let mut moves_by_node = BTreeMap::<NodeId, usize>::new();
    let mut rounds = vec![Vec::new()];
    for planned in moves {
        // The first round has the moves that copy nothing.
        let round = planned
            .added()
            .next()
            .map_or(0, |node| *moves_by_node.entry(node).and_modify(|count| *count += 1).or_insert(1));
        rounds.resize_with(rounds.len().max(round + 1), Vec::new);
        rounds[round].push(planned);
    }
    rounds.into_iter().flatten().take(limits::REBALANCE_MOVES_MAX).collect()
}
