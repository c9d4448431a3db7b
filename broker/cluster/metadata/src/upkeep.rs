//! What follows from the number of nodes: the replicas of internal topics, the end of replaced nodes, and the work that
//! cannot end without an operator.
//!
//! Nothing here is part of `apply`: the controller proposes usual commands, so these rules can change between versions.

use std::collections::BTreeMap;

use levada_model::{CollectTree, NodeId, TopicName, limits};
use serde_json::Value;

use crate::image::{MIN_INSYNC_REPLICAS, REPLICATION_FACTOR};
use crate::{Command, Image, PartitionImage, TopicImage};

/// The settings of internal topics that follow the voters.
pub const REPLICA_SETTINGS: [&str; 2] = [REPLICATION_FACTOR, MIN_INSYNC_REPLICAS];

impl Image {
    /// The commands after which each internal topic continues with as many failures as the quorum.
    pub fn internal_topic_changes(&self, voters: usize) -> Vec<Command> {
        // A draining voter keeps its vote if no node can replace it, but its replicas must be able to leave.
        let factor = voters.min(self.staying_nodes()).saturating_sub(1) | 1;
        let prefix = TopicName::new("__").expect("it is a valid name");
        let near =
            self.topics.range(prefix.clone()..).take_while(|(name, _)| name.as_str().starts_with(prefix.as_str()));
        let internal = near.filter(|(name, _)| name.is_internal());
        internal.filter_map(|(name, topic)| follow_voters(name, topic, factor)).collect()
    }

    /// Removes each replaced node that has no vote and no replica left. A node with a partition's last whole replica
    /// keeps that.
    pub fn removals_of_replaced(&self, voters: &[NodeId]) -> Vec<Command> {
        let replaced = self.nodes.working().flat_map(|node| self.nodes.predecessors(node));
        let unused =
            replaced.filter(|node| !voters.contains(node) && self.all_rows().all(|row| !row.replicas.contains(node)));
        unused.map(|node| Command::RemoveNode { node }).collect()
    }

    /// Why the cluster will not get in sync, or a node not get empty, until an operator acts. Each has its remedy.
    pub fn obstacles(&self) -> Vec<String> {
        let draining = self.nodes.members().map(|(node, _)| node).filter(|node| self.nodes.is_draining(*node));
        let mut all: Vec<_> = draining.flat_map(|node| self.drain_obstacles(node)).flatten().collect();
        let lost = self.name_partitions(&|_, topic, row| {
            let returns = topic.rules().is_page_cache && row.last.is_some_and(|last| row.replicas.contains(&last));
            row.isr.is_empty() && row.eligible.is_empty() && !returns
        });
        all.extend(lost.map(|partitions| {
            format!(
                "no replica is known to have all records of {partitions}; accept the loss with `levada cluster elect --unclean`"
            )
        }));
        all
    }

    fn drain_obstacles(&self, node: NodeId) -> [Option<String>; 2] {
        let staying = self.staying_nodes();
        let without_place = self.name_partitions(&|name, topic, row| {
            // An internal topic is about to follow the nodes that stay.
            let factor =
                if name.is_internal() { limits::REPLICATION_FACTOR_DEFAULT as usize } else { topic.rules().factor() };
            factor > staying && row.target().any(|replica| replica == node)
        });
        let without_source = self.name_partitions(&|_, _, row| {
            !self.nodes.is_live(node) && row.has_committed(node) && !row.can_resign(node)
        });
        [
            without_place.map(|partitions| {
                format!(
                    "node {node} is draining and still has replicas of {partitions}, which no other node can take; add a node, \
                     or accept fewer replicas with `levada cluster remove {node}`"
                )
            }),
            without_source.map(|partitions| {
                format!(
                    "node {node} is dead, and only it may have all records of {partitions}; start it, or accept the loss with \
                     `levada cluster elect --unclean` (if no replica is live, first reassign the partition to live nodes)"
                )
            }),
        ]
    }

    /// The first partition that meets a condition, and the number of the others. Those of users come first.
    fn name_partitions(&self, is_meant: &dyn Fn(&TopicName, &TopicImage, &PartitionImage) -> bool) -> Option<String> {
        let mut meant = Vec::new();
        for (name, topic) in self.topics.iter() {
            meant.extend(topic.rows().filter(|(_, row)| is_meant(name, topic, row)).map(|(index, _)| (name, index)));
        }
        let (name, partition) = meant.iter().min_by_key(|(name, _)| name.is_internal())?;
        let more = if meant.len() > 1 { format!(" and {} more", meant.len() - 1) } else { String::new() };
        Some(format!("partition {partition} of topic {name}{more}"))
    }

    fn staying_nodes(&self) -> usize {
        self.nodes.members().filter(|(node, _)| !self.nodes.is_draining(*node)).count()
    }
}

/// The minimum is a majority. It is set only when it lowers the default: before, it would stop partitions that still
/// grow.
fn follow_voters(name: &TopicName, topic: &TopicImage, factor: usize) -> Option<Command> {
    let is_raised = factor > limits::REPLICATION_FACTOR_DEFAULT as usize;
    let majority = factor / 2 + 1;
    let has_grown = topic.config.contains_key(MIN_INSYNC_REPLICAS)
        || topic.rows().all(|(_, row)| row.replicas.len() - row.adding.len() > majority);
    let wanted = [is_raised.then_some(factor), (is_raised && has_grown).then_some(majority)];
    let settings = REPLICA_SETTINGS.into_iter().zip(wanted.map(|number| number.map(Value::from)));
    let changed = settings.filter(|(setting, value)| topic.config.get(*setting) != value.as_ref());
    let config: BTreeMap<_, _> = changed.map(|(setting, value)| (setting.to_owned(), value)).collect_tree();
    (!config.is_empty()).then(|| Command::AlterTopic {
        name: name.clone(),
        if_version: Some(topic.version),
        partitions: None,
        config,
        assignments: Vec::new(),
    })
}
