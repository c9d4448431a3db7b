//! The metrics of the cluster. Each node reports all nodes and partitions, as its image has them.

use levada_api::PartitionCounts;
use levada_engine::{ClusterDescription, PartitionReplicas};
use levada_model::{NodeId, ordered};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The maximum number of partitions that are named, in the metrics and in the description of the cluster.
const NAMED_MAX: usize = 1_000;

/// The condition of all partitions.
#[derive(Default)]
pub(crate) struct PartitionHealth {
    pub(crate) counts: PartitionCounts,
    /// The worst of the partitions that are under-replicated or being reassigned.
    pub(crate) out_of_sync: Vec<PartitionReplicas>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PartitionLabels {
    topic: String,
    partition: u32,
    condition: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LinkLabels {
    from: u32,
    to: u32,
}

impl PartitionHealth {
    pub(crate) fn of(cluster: &ClusterDescription) -> Self {
        let Self { mut counts, mut out_of_sync } = Self::default();
        for partition in cluster.partitions() {
            counts.total += 1;
            counts.under_replicated += u64::from(partition.is_under_replicated());
            counts.below_minimum += u64::from(partition.is_below_minimum());
            counts.leaderless += u64::from(partition.leader.is_none());
            counts.catching_up += u64::from(!partition.catching_up.is_empty());
            if partition.is_under_replicated() || partition.row.is_reassigning() {
                out_of_sync.push(partition);
            }
        }
        ordered::sort_by_key(&mut out_of_sync, |partition| {
            (partition.leader.is_some(), !partition.is_below_minimum(), partition.topic.is_internal())
        });
        out_of_sync.truncate(NAMED_MAX);
        Self { counts, out_of_sync }
    }
}

pub(super) fn register(registry: &mut Registry, cluster: &ClusterDescription) {
    let PartitionHealth { counts, out_of_sync } = PartitionHealth::of(cluster);
    let dead = cluster.nodes.iter().filter(|node| !node.is_live).count();
    for (name, help, value) in [
        ("nodes", "Nodes in the cluster", cluster.nodes.len() as u64),
        ("nodes_dead", "Nodes that are dead", dead as u64),
        (
            "controller",
            "The id of the controller, or 0 if there is none",
            cluster.controller.map_or(0, |id| id.0.into()),
        ),
        ("cluster_feature_level", "The lowest feature level of all nodes", cluster.feature_level().into()),
        ("cluster_rebalancing", "1 while the cluster is rebalancing", cluster.is_rebalancing().into()),
        (
            "cluster_obstacles",
            "Problems that block a drain or a partition until an operator acts",
            cluster.obstacles().len() as u64,
        ),
        ("partitions_under_replicated", "Partitions with a replica that is not in sync", counts.under_replicated),
        (
            "partitions_below_minimum",
            "Partitions that reject acks=all because they have too few in-sync replicas",
            counts.below_minimum,
        ),
        ("partitions_leaderless", "Partitions without a leader", counts.leaderless),
        ("partitions_catching_up", "Partitions with a replica that is catching up", counts.catching_up),
    ] {
        registry.register(name, help, super::gauge(value));
    }
    let named = Family::<PartitionLabels, Gauge>::default();
    for replicas in out_of_sync {
        let conditions = [
            ("under_replicated", replicas.is_under_replicated()),
            ("below_minimum", replicas.is_below_minimum()),
            ("leaderless", replicas.leader.is_none()),
            ("catching_up", !replicas.catching_up.is_empty()),
        ];
        for (condition, _) in conditions.into_iter().filter(|(_, is_true)| *is_true) {
            let topic = replicas.topic.to_string();
            let partition = replicas.partition.0;
            named.get_or_create(&PartitionLabels { topic, partition, condition }).set(1);
        }
    }
    registry.register(
        "partition_condition",
        "1 for each condition, such as leaderless, of an under-replicated or moving partition",
        named,
    );
}

pub(super) fn register_links(registry: &mut Registry, broken: &[(NodeId, NodeId)]) {
    let links = Family::<LinkLabels, Gauge>::default();
    for (from, to) in broken {
        links.get_or_create(&LinkLabels { from: from.0, to: to.0 }).set(1);
    }
    registry.register("link_broken", "1 for each pair of running nodes of which one cannot call the other", links);
}
