//! Invariants of the rows of partitions, and what a command promises about its row. A model would repeat the elections,
//! which the model test of `levada_replication` explores.

use std::collections::BTreeSet;

use levada_metadata::{Command, Image, PartitionImage};
use levada_model::NodeId;
use levada_replication::{IsrProposal, Nodes, ReplicaChange, RowChange};

/// A row before and after a command.
struct Rows<'a> {
    old: &'a PartitionImage,
    new: &'a PartitionImage,
    nodes: &'a Nodes,
}

/// Whether the command itself can change leaders and replicas.
pub(super) fn can_elect(command: &Command) -> bool {
    matches!(
        command,
        Command::RegisterNode(_)
            | Command::EndNode { .. }
            | Command::RemoveNode { .. }
            | Command::ChangeReplicas(_)
            | Command::AlterIsr(_)
            | Command::Resign(_)
            | Command::Rebalance(_)
    )
}

pub(super) fn check(command: &Command, before: &Image, after: &Image) {
    after.all_rows().for_each(|row| check_lists(row, &after.nodes));
    for topic in after.topics.values() {
        let Some((_, old)) = before.topics.by_id(topic.id) else { continue };
        for (old, new) in old.partitions.iter().zip(&topic.partitions).filter(|(old, new)| old != new) {
            assert!(new.version > old.version && new.leader_epoch >= old.leader_epoch, "{old:?} became {new:?}");
            let has_new_leader = new.leader.is_some() && new.leader != old.leader;
            assert!(!has_new_leader || new.leader_epoch > old.leader_epoch, "{old:?} became {new:?}");
        }
    }
    match command {
        Command::ChangeReplicas(entries) => check_entries(entries, before, after, check_replica_change),
        Command::AlterIsr(entries) => check_entries(entries, before, after, check_proposal),
        Command::Resign(entries) => check_entries(entries, before, after, check_resignation),
        Command::EndNode { node, .. } if before.nodes.is_live(*node) && !after.nodes.is_live(*node) => {
            let mut shared = after.all_rows().filter(|row| row.replicas.len() > 1);
            assert!(shared.all(|row| !row.isr.contains(node)), "node {node} has ended and is still in sync");
        }
        _ => (),
    }
}

fn check_lists(row: &PartitionImage, nodes: &Nodes) {
    let replicas: BTreeSet<_> = row.replicas.iter().collect();
    assert!(!replicas.is_empty() && replicas.len() == row.replicas.len(), "{row:?}");
    assert!(nodes.0.is_empty() || replicas.iter().all(|node| nodes.is_member(**node)), "{row:?}");
    for list in [&row.isr, &row.eligible, &row.adding, &row.removing] {
        assert!(list.iter().all(|node| replicas.contains(node)), "{row:?}");
    }
    assert!(row.leader.is_none_or(|leader| row.isr.contains(&leader)), "{row:?}");
    assert!(row.eligible.iter().all(|node| !row.isr.contains(node)), "{row:?}");
}

/// Only an entry with the current version changes its row. `check_change` checks the effect of such an entry, and says
/// whether the entry is taken.
fn check_entries<T>(entries: &[RowChange<T>], before: &Image, after: &Image, check_change: fn(&T, &Rows<'_>) -> bool) {
    for (name, topic) in &before.topics {
        for (partition, old) in topic.rows() {
            let new = &after.topics[name].partitions[partition.0 as usize];
            let own: Vec<_> =
                entries.iter().filter(|entry| (entry.topic, entry.partition) == (topic.id, partition)).collect();
            let is_taken = match own[..] {
                [] => false,
                [entry] => {
                    entry.version == old.version && check_change(&entry.change, &Rows { old, new, nodes: &after.nodes })
                }
                // The row between two entries is not visible.
                _ => continue,
            };
            assert_eq!(new != old, is_taken, "{old:?} became {new:?}");
        }
    }
}

fn check_replica_change(change: &ReplicaChange, &Rows { old, new, nodes }: &Rows<'_>) -> bool {
    match change {
        ReplicaChange::Elect(node) if !nodes.is_live(*node) => return false,
        // It only ends the proposal of a live leader.
        ReplicaChange::ElectUnclean(node) if !nodes.is_live(*node) => {
            return old.leader.is_some_and(|leader| nodes.is_live(leader));
        }
        ReplicaChange::Elect(node) | ReplicaChange::ElectUnclean(node) if !old.replicas.contains(node) => (),
        ReplicaChange::Elect(node) => assert_eq!((new.leader, new.unclean), (Some(*node), old.unclean)),
        ReplicaChange::ElectUnclean(node) => {
            assert_eq!((new.leader, new.unclean), (Some(*node), Some(new.leader_epoch)));
            assert!(new.isr == [*node] && new.eligible.is_empty(), "{new:?}");
        }
        ReplicaChange::Reassign(target) if target.is_empty() || !target.iter().all(|node| nodes.is_member(*node)) => {
            return false;
        }
        ReplicaChange::Reassign(target) => {
            assert_eq!(new.target().collect::<Vec<_>>(), *target);
            assert!(old.isr.iter().all(|node| new.isr.contains(node)), "{old:?} has lost a copy: {new:?}");
        }
        ReplicaChange::Complete => assert!(!new.is_reassigning() && old.target().eq(new.target()), "{new:?}"),
    }
    true
}

fn check_proposal(proposal: &IsrProposal, &Rows { old, new, nodes }: &Rows<'_>) -> bool {
    if proposal.epoch != old.leader_epoch {
        return false;
    }
    let are_fit = proposal.members.iter().all(|(node, incarnation)| {
        nodes.live_incarnation(*node) == Some(*incarnation) && (nodes.accepts_work(*node) || old.isr.contains(node))
    });
    let proposed: Vec<_> = proposal.members.iter().map(|(node, _)| *node).collect();
    // Only a leader proposes, and it stays in its own set.
    if old.leader.is_some_and(|leader| proposed.contains(&leader)) {
        let expected = if are_fit { &proposed } else { &old.isr };
        assert_eq!(
            new.isr.iter().collect::<BTreeSet<_>>(),
            expected.iter().filter(|node| new.replicas.contains(node)).collect()
        );
    }
    if let Some(offset) = proposal.epoch_start {
        assert_eq!(new.epoch_start.map(|start| (start.epoch, start.offset)), Some((proposal.epoch, offset)));
    }
    true
}

fn check_resignation(node: &NodeId, &Rows { old, new, .. }: &Rows<'_>) -> bool {
    let has_other_copy = old.isr.iter().chain(&old.eligible).any(|other| other != node);
    if has_other_copy {
        assert!(!new.has_committed(*node) && new.leader_epoch > old.leader_epoch, "{new:?}");
    }
    has_other_copy
}
