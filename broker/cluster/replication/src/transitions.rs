//! How the row of a partition changes. Each method of [`RowView`] here returns the next row, or none if the row stays.
//!
//! Every change ends in `finish`, which also elects a leader if there is none. So a failover is a single command.

use levada_model::{FeatureLevel, Incarnation, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use crate::faults::PlantedFault;
use crate::row::{EpochStart, PartitionImage, RowView};

/// The image of a recovered node can be old. Its epochs rise by this much, to pass all that it has missed.
const RECOVERY_EPOCHS: i32 = 1_000;
/// Below this level, an unclean election did not note its epoch. Replaying an older log must give the same image.
const REUSED_OFFSETS_LEVEL: FeatureLevel = FeatureLevel::new(15);

/// One entry of a command that changes many rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RowChange<T> {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The version of the row from which the change was computed. With another version the entry is skipped.
    pub version: u64,
    pub change: T,
}

/// The in-sync set that a leader proposes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IsrProposal {
    pub epoch: LeaderEpoch,
    /// The new set, each member with the incarnation whose progress the leader knows (KIP-903). A leader that hands
    /// over names only its successor.
    pub members: Vec<(NodeId, Incarnation)>,
    /// The offset of an [`EpochStart`] to store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<Offset>,
}

/// A decision of the controller or of an operator.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaChange {
    /// Makes an in-sync or eligible replica the leader.
    Elect(NodeId),
    /// Makes a replica the leader that may lack committed records.
    ElectUnclean(NodeId),
    /// Begins to move the partition to these replicas (KIP-455). It replaces a running reassignment.
    Reassign(Vec<NodeId>),
    /// Ends a reassignment: removes the replicas in `removing`.
    Complete,
}

/// What a node has when its incarnation ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The node has all that it wrote, as far as is known.
    Intact,
    /// The node has only what it synced.
    UnsyncedLost,
    /// An old copy of its directory.
    OldCopy,
}

impl IsrProposal {
    /// The change to propose in its place, if the leader of an unclean election hands over. The successor can know more
    /// as committed, so that leader must not become eligible.
    pub fn unclean_election(&self, row: &PartitionImage) -> Option<ReplicaChange> {
        let [(node, _)] = self.members[..] else { return None };
        (row.unclean == Some(self.epoch) && row.leader != Some(node)).then_some(ReplicaChange::ElectUnclean(node))
    }
}

impl RowView<'_> {
    /// An incarnation of a node has ended, and maybe a new one has begun. `nodes` shows that already.
    pub fn depart(&self, node: NodeId, departure: Departure) -> Option<PartitionImage> {
        let has_lost = match departure {
            Departure::Intact => false,
            Departure::UnsyncedLost => self.rules.is_page_cache,
            Departure::OldCopy => true,
        };
        // No other replica can take over, or have a record that this one has lost. So a single node starts with one
        // small commit.
        let is_alone = self.row.replicas == [node] && self.row.leader == Some(node);
        if !self.row.replicas.contains(&node) || (is_alone && !has_lost) {
            return None;
        }
        let mut next = self.row.clone();
        next.isr.retain(|member| *member != node);
        let next = self.finish(next, has_lost.then_some(node));
        (PartitionImage { version: self.row.version, ..next.clone() } != *self.row).then_some(next)
    }

    /// A leader's proposal. One with an unfit member changes no set, but raises the version, which ends it for the
    /// leader.
    pub fn alter_isr(&self, version: u64, proposal: &IsrProposal) -> Option<PartitionImage> {
        let is_current = version == self.row.version || PlantedFault::OldAlterIsr.is_planted();
        if !is_current || proposal.epoch != self.row.leader_epoch {
            return None;
        }
        let mut next = self.row.clone();
        // A draining node that is in sync may stay: else the replica that replaces it could never join.
        let are_fit = proposal.members.iter().all(|(node, incarnation)| {
            self.nodes.live_incarnation(*node) == Some(*incarnation)
                && (next.isr.contains(node) || !self.nodes.is_draining(*node))
        });
        if are_fit {
            next.isr = proposal.members.iter().map(|(node, _)| *node).collect();
        }
        if let Some(offset) = proposal.epoch_start {
            next.epoch_start = Some(EpochStart { epoch: proposal.epoch, offset });
        }
        Some(self.finish(next, None))
    }

    /// A replica gives up its copy. A new epoch begins, so that no leader counts what the replica has reported before.
    pub fn resign(&self, version: u64, node: NodeId) -> Option<PartitionImage> {
        if version != self.row.version || !self.row.can_resign(node) {
            return None;
        }
        let mut next = self.row.clone();
        next.isr.retain(|member| *member != node);
        if !PlantedFault::ResignationKeepsEpoch.is_planted() {
            next.leader_epoch = self.next_epoch();
        }
        Some(self.finish(next, Some(node)))
    }

    /// A decision that was computed from this version of the row. The version does not cover the nodes, so they are
    /// checked here.
    pub fn change_replicas(&self, version: u64, change: &ReplicaChange) -> Option<PartitionImage> {
        if version != self.row.version && !PlantedFault::OldChangeReplicas.is_planted() {
            return None;
        }
        let mut next = self.row.clone();
        match change {
            // A leader hands over to a node that has stopped since. Only a higher version ends its proposal.
            ReplicaChange::ElectUnclean(node)
                if !self.nodes.is_live(*node) && self.row.live_leader(self.nodes).is_some() => {}
            ReplicaChange::Elect(node) | ReplicaChange::ElectUnclean(node) if !self.nodes.is_live(*node) => {
                return None;
            }
            ReplicaChange::Elect(node) => self.make_leader(&mut next, *node),
            ReplicaChange::ElectUnclean(node) => self.make_unclean_leader(&mut next, *node),
            ReplicaChange::Reassign(target) => {
                if target.is_empty() || !target.iter().all(|node| self.nodes.is_member(*node)) {
                    return None;
                }
                self.reassign(&mut next, target);
            }
            ReplicaChange::Complete => {
                next.replicas.retain(|node| !self.row.removing.contains(node));
                next.adding.clear();
            }
        }
        Some(self.finish(next, None))
    }

    /// The minimum has changed. `rules` has the new one.
    pub fn change_minimum(&self) -> PartitionImage {
        let mut next = self.finish(self.row.clone(), None);
        if PlantedFault::EligibleAfterLowerMinimum.is_planted() {
            next.eligible.clone_from(&self.row.eligible);
        }
        next
    }

    /// A node leaves the cluster. The caller has checked [`PartitionImage::can_resign`].
    pub fn remove_replica(&self, node: NodeId) -> Option<PartitionImage> {
        if !self.row.replicas.contains(&node) {
            return None;
        }
        let mut next = self.row.clone();
        next.replicas.retain(|replica| *replica != node);
        // A reassignment that has lost a part of its target must not remove other copies too.
        if !next.removing.contains(&node) {
            next.removing.clear();
        }
        if next.replicas.iter().all(|replica| next.adding.contains(replica)) {
            next.adding.clear();
        }
        Some(self.finish(next, None))
    }

    /// The cluster is founded again from one node, which leads with whatever it has.
    pub fn recover(&self, node: NodeId) -> PartitionImage {
        let leader_epoch = LeaderEpoch(self.row.leader_epoch.0 + RECOVERY_EPOCHS);
        PartitionImage {
            stage: self.row.stage,
            start_at: self.row.start_at,
            version: self.row.version + 1,
            leader_epoch,
            unclean: Some(leader_epoch),
            reused_from: self.row.reused_from.or(Some(leader_epoch)),
            leader: Some(node),
            replicas: vec![node],
            isr: vec![node],
            ..PartitionImage::default()
        }
    }

    fn reassign(&self, next: &mut PartitionImage, target: &[NodeId]) {
        let old = self.row;
        // An unfinished copy that is no longer wanted goes at once. All others stay until the target is in sync.
        next.removing.clone_from(&old.replicas);
        next.removing.retain(|node| !target.contains(node) && (!old.adding.contains(node) || old.has_committed(*node)));
        next.replicas = [target, &next.removing].concat();
        next.adding.clone_from(&next.replicas);
        next.adding.retain(|node| old.adding.contains(node) || !old.replicas.contains(node));
    }

    /// Makes the lists, the leader, the epoch and the version follow from a change. `lost` may lack committed records.
    fn finish(&self, mut next: PartitionImage, lost: Option<NodeId>) -> PartitionImage {
        let old = self.row;
        next.version = old.version + 1;
        // The high watermark does not move below the minimum, so a replica that leaves then has all that is committed.
        if next.unclean == old.unclean {
            next.eligible.extend(&old.isr);
        }
        for list in [&mut next.isr, &mut next.eligible, &mut next.adding, &mut next.removing] {
            *list = next.replicas.iter().copied().filter(|node| list.contains(node)).collect();
        }
        next.eligible.retain(|node| Some(*node) != lost);
        let has_no_candidate = next.isr.is_empty() && next.eligible.is_empty();
        next.last = if has_no_candidate { lost.filter(|node| old.has_committed(*node)).or(old.last) } else { None };
        // Else a replica that is added again soon could be in sync while its node still deletes the copy.
        let has_removed = old.replicas.iter().any(|node| !next.replicas.contains(node));
        if has_removed && !PlantedFault::RemovalKeepsEpoch.is_planted() {
            next.leader_epoch = self.next_epoch();
        }
        next.leader = next.leader.filter(|leader| next.isr.contains(leader));
        if next.leader.is_none() {
            self.elect(&mut next);
        }
        let is_below_minimum = next.isr.len() < next.minimum(self.rules);
        next.eligible.retain(|node| is_below_minimum && !next.isr.contains(node));
        next
    }

    fn elect(&self, next: &mut PartitionImage) {
        let list = if next.isr.is_empty() { &next.eligible } else { &next.isr };
        let live = list.iter().copied().filter(|node| self.nodes.is_live(*node));
        if let Some(node) = live.min_by_key(|node| self.nodes.is_draining(*node)) {
            self.make_leader(next, node);
        } else if let Some(last) = next.last
            && self.rules.is_page_cache
            && self.nodes.is_live(last)
            && next.replicas.contains(&last)
        {
            self.make_unclean_leader(next, last);
        }
    }

    fn make_leader(&self, next: &mut PartitionImage, node: NodeId) {
        next.leader = Some(node);
        next.leader_epoch = self.next_epoch();
        if !next.isr.contains(&node) {
            next.isr.push(node);
        }
    }

    fn make_unclean_leader(&self, next: &mut PartitionImage, node: NodeId) {
        next.isr.clear();
        if !PlantedFault::EligibleAfterUnclean.is_planted() {
            next.eligible.clear();
        }
        self.make_leader(next, node);
        next.unclean = Some(next.leader_epoch);
        if self.nodes.feature_level() >= REUSED_OFFSETS_LEVEL {
            next.reused_from.get_or_insert(next.leader_epoch);
        }
        next.last = None;
        next.epoch_start = None;
    }

    fn next_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.row.leader_epoch.0 + 1)
    }
}
