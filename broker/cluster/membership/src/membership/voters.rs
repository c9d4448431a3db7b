//! The controller makes the quorum match the nodes of the image: all of them get the log, and an odd number vote.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use levada_model::{CollectTree, NodeId};
use levada_raft::{Members, QuorumError};
use levada_replication::Nodes;
use levada_threads::join_all;
use tokio::time::{Instant, timeout};

use crate::metadata::{Metadata, ReplicatedMetadata};

/// What the controller knows when it selects the voters.
struct Candidates<'a> {
    nodes: &'a Nodes,
    controller: NodeId,
    voters: &'a BTreeSet<NodeId>,
    caught_up: BTreeSet<NodeId>,
    long_dead: BTreeSet<NodeId>,
}

/// How much a node is wanted as a voter; the first is best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Preference {
    Stays,
    Replaces,
    Leaves,
}

/// Changes the members whenever this node is the controller. Ends when the metadata are closed.
pub(super) async fn follow_nodes(metadata: Arc<ReplicatedMetadata>) {
    let changes = metadata.changes();
    let mut dead_since = BTreeMap::new();
    while let Some(seen) = changes.read(|count| *count) {
        let changed = changes.wait_for(|count| (*count != Some(seen)).then_some(()));
        let is_alone = metadata.image().nodes.members().count() == 1 && metadata.quorum.members().nodes.len() == 1;
        if is_alone || metadata.controller() != Some(metadata.node()) {
            dead_since.clear();
            changed.await;
            continue;
        }
        if let Err(error) = change_members(&metadata, &mut dead_since).await {
            tracing::debug!(%error, "the members of the quorum are changed later");
        }
        // A node catches up, or has been dead for long, without a change of the image.
        let _ = timeout(metadata.host.options.election_timeout / 2, changed).await;
    }
}

/// Whether as many nodes vote as the size of the cluster allows.
pub(super) fn are_complete(metadata: &ReplicatedMetadata) -> bool {
    let members = metadata.quorum.members();
    !members.is_changing && members.voters.len() >= odd(metadata.host.options.voters.min(members.nodes.len()))
}

/// Makes at most one change.
async fn change_members(
    metadata: &ReplicatedMetadata,
    dead_since: &mut BTreeMap<NodeId, Instant>,
) -> Result<(), QuorumError> {
    let image = metadata.image();
    let quorum = &metadata.quorum;
    let options = &metadata.host.options;
    let Members { nodes: members, voters, is_changing } = quorum.members();
    let wanted = image.nodes.members().map(|(node, _)| node).chain(voters.iter().copied()).collect_tree();
    if members != wanted && !is_changing {
        return quorum.set_nodes(&wanted).await;
    }
    let dead = voters.iter().filter(|voter| !image.nodes.is_live(**voter));
    *dead_since =
        dead.map(|voter| (*voter, dead_since.get(voter).copied().unwrap_or_else(Instant::now))).collect_tree();
    let limit = Duration::from_millis(options.timing.replace_dead_ms);
    let mut candidates = Candidates {
        nodes: &image.nodes,
        controller: metadata.node(),
        voters: &voters,
        caught_up: quorum.caught_up(),
        long_dead: dead_since
            .iter()
            .filter(|(_, since)| since.elapsed() >= limit)
            .map(|(node, _)| *node)
            .collect_tree(),
    };
    let count = if is_changing { options.voters } else { options.voters.max(voters.len()) };
    while let Some(selected) = candidates.select(count).filter(|selected| is_changing || *selected != voters) {
        // A change that has begun cannot be undone without a majority of the new voters.
        let others = selected.intersection(&candidates.caught_up).copied().filter(|node| *node != metadata.node());
        let probes = others.map(|node| async move { (!quorum.probe(node).await).then_some(node) });
        let failed: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
        if failed.is_empty() {
            quorum.set_voters(&selected).await?;
            tracing::info!(voters = ?selected.iter().map(|voter| voter.0).collect::<Vec<_>>(), "the voters have changed");
            break;
        }
        candidates.caught_up.retain(|node| !failed.contains(node));
    }
    Ok(())
}

impl Candidates<'_> {
    /// Selects at most `count` voters. Returns `None` if they would have no majority now.
    fn select(&self, count: usize) -> Option<BTreeSet<NodeId>> {
        let mut left: Vec<_> =
            self.nodes.members().filter_map(|(node, _)| self.preference(node).map(|_| node)).collect();
        let mut selected = BTreeSet::new();
        for _ in 0..odd(count.min(left.len())) {
            let best = left.iter().copied().min_by_key(|node| {
                let in_rack =
                    selected.iter().filter(|other| self.nodes.rack(**other) == self.nodes.rack(*node)).count();
                (self.preference(*node), *node != self.controller, !self.caught_up.contains(node), in_rack)
            })?;
            left.retain(|node| *node != best);
            selected.insert(best);
        }
        (selected.intersection(&self.caught_up).count() * 2 > selected.len()).then_some(selected)
    }

    fn preference(&self, node: NodeId) -> Option<Preference> {
        if !self.voters.contains(&node) {
            return (self.nodes.accepts_work(node) && self.caught_up.contains(&node)).then_some(Preference::Replaces);
        }
        let leaves = self.nodes.is_draining(node) || self.long_dead.contains(&node);
        Some(if leaves { Preference::Leaves } else { Preference::Stays })
    }
}

/// The largest odd number up to `count`, and at least 1. One more voter would tolerate no more failures.
pub(super) fn odd(count: usize) -> usize {
    count.saturating_sub(1) | 1
}
