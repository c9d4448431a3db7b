//! What a rebalance needs from all nodes: the sizes of their replicas, for its plan and for its progress.
//!
//! Not here: who begins it (`calls`, `upkeep`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::DiskState;
use levada_engine_errors::{AdminError, ClusterError};
use levada_metadata::{Command, Image, Move, Rebalance, RebalanceChange, RebalancePlan, RebalanceProgress};
use levada_model::{NodeId, limits};
use levada_node_context::{ANSWER_WAIT_MAX, Context};
use levada_partition::PartitionKey;
use levada_peers::PeerCall;
use levada_threads::run_blocking;
use serde::{Deserialize, Serialize};

/// The last rebalance, and all partitions that move.
#[derive(Clone, Debug)]
pub struct RebalanceDescription {
    /// The latest rebalance, or `None` before the first one.
    pub rebalance: Option<Arc<Rebalance>>,
    pub progress: RebalanceProgress,
    /// Why no further move begins.
    pub waits_for: Option<String>,
    /// All running reassignments, whatever has begun them, each with the bytes that are copied.
    pub running: Vec<(Move, u64)>,
}

/// Asks a node for the bytes of its replicas.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReplicaSizes {
    /// Whether to report only the replicas whose partition is being reassigned.
    only_moving: bool,
}

impl PeerCall for ReplicaSizes {
    const NAME: &'static str = "replica-sizes";
    type Response = Vec<(PartitionKey, u64)>;
}

/// The sizes of the replicas of each partition.
struct Sizes {
    replicas: BTreeMap<PartitionKey, Vec<(NodeId, u64)>>,
    /// Why those of a live node are missing.
    failure: Option<ClusterError>,
}

impl ReplicaSizes {
    pub(crate) fn answer(&self, context: &Context) -> Vec<(PartitionKey, u64)> {
        let mut sizes = Vec::new();
        for topic in context.catalog.topics().iter() {
            let state = topic.state();
            let wanted = state.partitions().filter(|partition| !self.only_moving || partition.row().is_reassigning());
            sizes.extend(
                wanted.filter_map(|partition| partition.replica()).map(|replica| (replica.key(), replica.size_bytes())),
            );
        }
        sizes
    }
}

impl Sizes {
    async fn read(context: &Context, call: ReplicaSizes) -> Self {
        let mut answers = vec![(context.node(), Ok(call.answer(context)))];
        answers.extend(context.ask_others(&call, ANSWER_WAIT_MAX).await);
        let mut sizes = Self { replicas: BTreeMap::new(), failure: None };
        for (node, answer) in answers {
            for (key, bytes) in answer.map_err(|error| sizes.failure = Some(error)).unwrap_or_default() {
                sizes.replicas.entry(key).or_default().push((node, bytes));
            }
        }
        sizes
    }

    fn of(&self, key: PartitionKey) -> impl Iterator<Item = (NodeId, u64)> {
        self.replicas.get(&key).into_iter().flatten().copied()
    }

    fn largest(&self, key: PartitionKey) -> u64 {
        self.of(key).map(|(_, bytes)| bytes).max().unwrap_or(0)
    }
}

/// The nodes that get no copies from a rebalance.
pub(super) fn full_nodes(context: &Context) -> Vec<NodeId> {
    let nodes = context.metadata.image().nodes.clone();
    nodes
        .working()
        .filter(|node| context.disks.report_of(*node).is_some_and(|report| report.state != DiskState::Ok))
        .collect()
}

/// Plans a rebalance of this image.
pub(crate) async fn plan(context: &Context, image: &Arc<Image>) -> Result<RebalancePlan, AdminError> {
    if let Some(obstacle) = image.rebalance_obstacle() {
        return Err(AdminError::RebalanceBlocked(obstacle));
    }
    let sizes = Sizes::read(context, ReplicaSizes { only_moving: false }).await;
    if let Some(error) = sizes.failure {
        return Err(error.into());
    }
    let image = image.clone();
    let full = full_nodes(context);
    Ok(run_blocking(move || image.plan_rebalance(&|topic, partition| sizes.largest((topic, partition)), &full)).await)
}

/// The command that begins a plan, unless another rebalance has begun since this image.
pub(crate) fn begin_command(image: &Image, plan: RebalancePlan, bytes_per_second: u64, is_automatic: bool) -> Command {
    Command::Rebalance(RebalanceChange::Begin {
        number: image.rebalance.as_ref().map_or(1, |last| last.number + 1),
        is_automatic,
        bytes_per_second,
        nodes: plan.nodes.iter().map(|(node, _)| *node).collect(),
        moves: Arc::new(plan.moves),
    })
}

/// Describes the rebalance. Calls other nodes only while a partition moves. What a silent node has copied counts as 0.
pub(crate) async fn describe(context: &Context) -> RebalanceDescription {
    let image = context.metadata.image();
    let mut running = Vec::new();
    if image.all_rows().any(|row| row.is_reassigning()) {
        running = running_moves(&image, &Sizes::read(context, ReplicaSizes { only_moving: true }).await);
    }
    let progress = image.rebalance_progress(&|planned| {
        let index = running.binary_search_by_key(&(&planned.topic, planned.partition), |(started, _)| {
            (&started.topic, started.partition)
        });
        index.map_or(0, |index| running[index].1)
    });
    running.truncate(limits::REBALANCE_MOVES_LISTED_MAX);
    let next = image.running_rebalance().and_then(|rebalance| rebalance.moves.get(rebalance.begun));
    let waits_for = next.and_then(|next| {
        let full = full_nodes(context).into_iter().find(|node| next.added().any(|added| added == *node));
        image.rebalance_obstacle().or(full.map(|node| format!("the disk of node {node} is low; free space on it")))
    });
    RebalanceDescription { rebalance: image.rebalance.clone(), progress, waits_for, running }
}

/// Returns the running moves, sorted by topic and partition.
fn running_moves(image: &Image, sizes: &Sizes) -> Vec<(Move, u64)> {
    let mut running = Vec::new();
    for (name, topic) in image.topics.iter() {
        for (partition, row) in topic.rows().filter(|(_, row)| row.is_reassigning()) {
            let key = (topic.id, partition);
            let from = row.replicas.iter().filter(|node| !row.adding.contains(node));
            let from = from.copied().collect();
            let to = row.target().collect();
            let mut found = Move { topic: name.clone(), partition, from, to, bytes: 0 };
            found.bytes = sizes.largest(key) * found.added().count() as u64;
            let copies = sizes.of(key).filter(|(node, _)| found.added().any(|added| added == *node));
            let copied = copies.map(|(_, bytes)| bytes).sum();
            running.push((found, copied));
        }
    }
    running
}
