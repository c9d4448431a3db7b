//! Whether a node has caught up since its start, so that another node may stop. Not here: whether it serves
//! (`membership`).

use std::collections::BTreeSet;

use levada_metadata::{Image, PartitionImage};
use levada_model::{NodeId, PartitionIndex, TopicId};
use levada_raft::Members;
use levada_replication::Nodes;
use thiserror::Error;

/// The smallest number of voters that survives the stop of one.
const SAFE_VOTERS: usize = 3;

/// Why a node has not caught up. Clients without a login see it, so it names no topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotInSync {
    /// The quorum would not survive the stop of another node yet.
    #[error("the node waits for a change of the voters")]
    Voters,
    /// The number of partitions that wait for a replica.
    #[error("the node still catches up in {0} of the partitions")]
    Partitions(usize),
}

/// What a node has reached since its start. It never checks again what it has reached, because a later failure must not
/// take all nodes out of their load balancer.
#[derive(Default)]
pub(crate) struct CatchUpProgress {
    /// The partitions that the node could not copy, because they had no leader. `None` until the first success.
    postponed: Option<BTreeSet<(TopicId, PartitionIndex)>>,
}

impl CatchUpProgress {
    /// The image must have the node's registration, which takes it out of the in-sync sets of its last run. A voter
    /// with such an image has also caught up with the log of the quorum.
    pub(crate) fn check(&mut self, image: &Image, quorum: &Members, node: NodeId) -> Result<(), NotInSync> {
        // A draining node enters no in-sync set.
        if self.postponed.as_ref().is_some_and(BTreeSet::is_empty) || image.nodes.is_draining(node) {
            return Ok(());
        }
        let predecessors: Vec<_> = image.nodes.predecessors(node).collect();
        if self.postponed.is_none() && awaits_voters(&image.nodes, quorum, &predecessors) {
            return Err(NotInSync::Voters);
        }
        let mut copying = 0;
        let mut leaderless = BTreeSet::new();
        for (_, topic) in &image.topics {
            let factor = topic.rules().factor();
            for (partition, row) in topic.rows() {
                let key = (topic.id, partition);
                let is_reached = self.postponed.as_ref().is_some_and(|postponed| !postponed.contains(&key));
                if is_reached || !awaits_replica(row, factor, node, &predecessors) {
                    continue;
                }
                if row.live_leader(&image.nodes).is_some() {
                    copying += 1;
                } else {
                    leaderless.insert(key);
                }
            }
        }
        if copying > 0 {
            return Err(NotInSync::Partitions(copying));
        }
        self.postponed = Some(leaderless);
        Ok(())
    }
}

fn awaits_voters(nodes: &Nodes, quorum: &Members, predecessors: &[NodeId]) -> bool {
    let can_grow = quorum.voters.len() < SAFE_VOTERS && nodes.working().count() >= SAFE_VOTERS;
    quorum.is_changing || can_grow || predecessors.iter().any(|old| quorum.voters.contains(old))
}

/// Whether the partition lacks a copy because of this node: its own, that of a predecessor, or one that had no node
/// before. The moves of a rebalance do not count, because the old replicas stay in sync meanwhile.
fn awaits_replica(row: &PartitionImage, factor: usize, node: NodeId, predecessors: &[NodeId]) -> bool {
    if row.isr.len() >= factor || row.isr.contains(&node) {
        return false;
    }
    row.replicas.len() < factor || row.replicas.iter().any(|replica| *replica == node || predecessors.contains(replica))
}
