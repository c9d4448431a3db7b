//! Which nodes get a replica: different racks first, then the nodes with the least of the topic, then those with the
//! least load.
//!
//! [`Placement::place`] is part of applying a command. Its results must never change, or a replay would give another
//! image.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{CollectTree, NodeId};

use crate::loads::Loads;
use crate::nodes::Nodes;
use crate::row::{PartitionImage, Stage};

/// The load of all nodes. It counts each replica that it places.
#[derive(Debug)]
pub struct Placement<'a> {
    nodes: &'a Nodes,
    loads: BTreeMap<NodeId, Load>,
    /// How often a node was placed second after a leader. So the leaderships of a dead node go to many others.
    successions: BTreeMap<(NodeId, NodeId), usize>,
    /// Whether the replicas of the present topic count. Otherwise only its new leaders do.
    is_by_topic: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    replicas: usize,
    leaders: usize,
    /// The replicas of the current topic. They count first, so that each topic is spread even in an uneven cluster.
    topic_replicas: usize,
    topic_leaders: usize,
}

impl<'a> Placement<'a> {
    /// Begins with these loads.
    pub fn new(nodes: &'a Nodes, all: &Loads) -> Self {
        let loads = nodes.members().map(|(node, _)| {
            (node, Load { replicas: all.of(node).replicas, leaders: all.of(node).leaders, ..Load::default() })
        });
        Self { nodes, loads: loads.collect_tree(), successions: BTreeMap::new(), is_by_topic: false }
    }

    /// The next calls are for the topic with these rows, and spread it.
    pub fn begin_topic(&mut self, rows: &[Arc<PartitionImage>]) {
        self.is_by_topic = true;
        self.loads.values_mut().for_each(|load| (load.topic_replicas, load.topic_leaders) = (0, 0));
        for row in rows.iter().filter(|row| row.stage != Stage::Dropped) {
            for (index, node) in row.target().enumerate() {
                if let Some(load) = self.loads.get_mut(&node) {
                    load.topic_replicas += 1;
                    load.topic_leaders += usize::from(index == 0);
                }
            }
        }
    }

    /// The replicas of a new partition, leader first; fewer than `factor` if there are fewer nodes. Draining and dead
    /// nodes are the last choice.
    pub fn place(&mut self, factor: usize) -> Vec<NodeId> {
        let leader = self.loads.iter().min_by_key(|(node, load)| {
            (unfitness(self.nodes, **node), load.topic_leaders, load.topic_replicas, load.leaders, load.replicas)
        });
        let Some((&leader, _)) = leader else { return Vec::new() };
        self.count_replica(leader);
        self.count_leader(leader);
        let mut replicas = vec![leader];
        while replicas.len() < factor
            && let Some(node) = self.best_beside(&replicas)
        {
            self.count_replica(node);
            replicas.push(node);
        }
        replicas[1..].sort_by_key(|node| self.successions.get(&(leader, *node)));
        if let Some(second) = replicas.get(1) {
            *self.successions.entry((leader, *second)).or_default() += 1;
        }
        replicas
    }

    /// One more replica beside these, on a node that accepts work.
    pub fn add(&mut self, replicas: &[NodeId]) -> Option<NodeId> {
        let node = self.best_beside(replicas).filter(|node| self.nodes.accepts_work(*node))?;
        self.count_replica(node);
        Some(node)
    }

    /// Moves the replica that is the preferred leader of the fewest partitions, first of this topic, to the front.
    /// `former` was there before.
    pub(crate) fn choose_leader(&mut self, former: NodeId, replicas: &mut [NodeId]) {
        if let Some(load) = self.loads.get_mut(&former) {
            load.leaders = load.leaders.saturating_sub(1);
            load.topic_leaders = load.topic_leaders.saturating_sub(1);
        }
        let best = replicas.iter().copied().enumerate().min_by_key(|(_, node)| {
            (unfitness(self.nodes, *node), self.loads.get(node).map(|load| (load.topic_leaders, load.leaders)))
        });
        if let Some((index, node)) = best {
            replicas[..=index].rotate_right(1);
            self.count_leader(node);
        }
    }

    /// How many of these replicas are in the rack of a node. A node without a rack shares none.
    pub(crate) fn count_in_rack(&self, node: NodeId, replicas: &[NodeId]) -> usize {
        let rack = self.nodes.rack(node);
        replicas.iter().filter(|other| rack.is_some() && **other != node && self.nodes.rack(**other) == rack).count()
    }

    fn best_beside(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let free = self.loads.iter().filter(|(node, _)| !replicas.contains(node));
        free.min_by_key(|(node, load)| {
            // A node that leads fewer partitions of the topic gets one of the next ones anyway.
            let of_topic = self.is_by_topic.then_some((load.topic_replicas, Reverse(load.topic_leaders)));
            (unfitness(self.nodes, **node), self.count_in_rack(**node, replicas), of_topic, load.replicas)
        })
        .map(|(node, _)| *node)
    }

    fn count_replica(&mut self, node: NodeId) {
        let load = self.loads.entry(node).or_default();
        load.replicas += 1;
        load.topic_replicas += usize::from(self.is_by_topic);
    }

    fn count_leader(&mut self, node: NodeId) {
        let load = self.loads.entry(node).or_default();
        load.leaders += 1;
        load.topic_leaders += 1;
    }
}

fn unfitness(nodes: &Nodes, node: NodeId) -> (bool, bool) {
    (!nodes.is_live(node), nodes.is_draining(node))
}
