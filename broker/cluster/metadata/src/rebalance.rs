//! A rebalance in the metadata: its moves, how far they are, and the commands that run it. So it outlives its
//! controller.
//!
//! The moves begin in the order of the plan, and each is a usual reassignment. Not here: the plan (`rebalance_plan`).

use std::sync::Arc;

use levada_model::{NodeId, PartitionIndex, TopicName, limits};
use levada_replication::{ReplicaChange, RowChange, RowView};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, PartitionImage};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rebalance {
    /// Counts the rebalances from 1.
    pub number: u64,
    /// Whether the rebalance is running or has ended.
    pub state: RebalanceState,
    /// Whether the controller has begun it, and no operator.
    pub is_automatic: bool,
    /// The limit of what one node copies for the rebalance.
    pub bytes_per_second: u64,
    /// The nodes for which it was planned, and that could take their moves.
    pub nodes: Vec<NodeId>,
    /// The plan; empty after the end.
    pub moves: Arc<Vec<Move>>,
    /// The number of moves that have begun or were skipped.
    pub begun: usize,
}

/// Whether a rebalance runs, or how far it got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RebalanceState {
    /// Some moves are running or waiting.
    Running,
    /// All moves are done or were skipped.
    Done(RebalanceProgress),
    /// An operator has cancelled the rebalance.
    Cancelled(RebalanceProgress),
}

/// The progress of a rebalance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RebalanceProgress {
    /// The moves of the plan.
    pub moves: u64,
    /// The number of moves whose partition has its new replicas.
    pub moves_done: u64,
    /// The number of moves whose partition or nodes have changed in another way.
    pub moves_skipped: u64,
    /// The bytes of all moves that were not skipped.
    pub bytes: u64,
    /// The part of `bytes` that has been copied.
    pub bytes_copied: u64,
}

/// A partition gets other replicas, or another preferred leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Move {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The partition's replicas before the move.
    pub from: Vec<NodeId>,
    /// The partition's replicas after the move.
    pub to: Vec<NodeId>,
    /// What the new replicas must copy together.
    pub bytes: u64,
}

/// A change of the rebalance. One that does not fit its state changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RebalanceChange {
    /// Stores a plan, unless a rebalance runs.
    Begin {
        /// The number of the last rebalance plus 1, so that a late command does not undo a cancellation.
        number: u64,
        /// Whether the controller proposes the rebalance.
        is_automatic: bool,
        /// The limit of what one node copies for the rebalance.
        bytes_per_second: u64,
        /// The nodes for which it was planned.
        nodes: Vec<NodeId>,
        moves: Arc<Vec<Move>>,
    },
    /// Sets the bytes per second of the running rebalance.
    Limit(u64),
    /// Begins the next moves.
    Continue {
        number: u64,
        /// The place of the first move that still waits afterwards.
        until: usize,
    },
    /// Ends a rebalance whose moves are over, and elects the leaders that it has chosen.
    End { number: u64 },
    /// Ends the running rebalance. Its partitions that still move keep their old replicas.
    Cancel,
}

impl Move {
    /// The nodes that get a copy.
    pub fn added(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    fn is_running(&self, row: &PartitionImage) -> bool {
        row.is_reassigning() && row.target().eq(self.to.iter().copied())
    }

    fn is_done(&self, row: &PartitionImage) -> bool {
        !row.is_reassigning() && row.replicas == self.to
    }
}

impl Image {
    /// The rebalance, while it runs.
    pub fn running_rebalance(&self) -> Option<&Rebalance> {
        self.rebalance.as_deref().filter(|rebalance| rebalance.state == RebalanceState::Running)
    }

    /// How far the last rebalance is. `copied` says how many bytes a running move has copied.
    pub fn rebalance_progress(&self, copied: &dyn Fn(&Move) -> u64) -> RebalanceProgress {
        let Some(rebalance) = &self.rebalance else { return RebalanceProgress::default() };
        if let RebalanceState::Done(progress) | RebalanceState::Cancelled(progress) = rebalance.state {
            return progress;
        }
        let mut progress = RebalanceProgress { moves: rebalance.moves.len() as u64, ..RebalanceProgress::default() };
        for (index, planned) in rebalance.moves.iter().enumerate() {
            match self.view_of(planned) {
                _ if index >= rebalance.begun => {}
                Some(view) if planned.is_running(view.row) => {
                    progress.bytes_copied += copied(planned).min(planned.bytes);
                }
                Some(view) if planned.is_done(view.row) => {
                    progress.moves_done += 1;
                    progress.bytes_copied += planned.bytes;
                }
                _ => {
                    progress.moves_skipped += 1;
                    continue;
                }
            }
            progress.bytes += planned.bytes;
        }
        progress
    }

    /// Why no move of a rebalance may begin, with the remedy. Repairs and drains come first, and change what is best.
    pub fn rebalance_obstacle(&self) -> Option<String> {
        let mut unfit = self.nodes.members().map(|(node, _)| node).filter(|node| !self.nodes.accepts_work(*node));
        let node = unfit.find(|node| self.all_rows().any(|row| row.replicas.contains(node)))?;
        Some(match self.nodes.is_draining(node) {
            true => format!("node {node} is draining and has replicas; let the drain end, or cancel it"),
            false => format!("node {node} is dead and has replicas; start it, or replace it"),
        })
    }

    /// What the controller should propose for the running rebalance. A move waits while a node that gets a copy is in
    /// `full`.
    pub fn next_rebalance_change(&self, full: &[NodeId]) -> Option<RebalanceChange> {
        let Rebalance { number, ref moves, begun, .. } = *self.running_rebalance()?;
        if begun == moves.len() {
            let runs =
                moves.iter().any(|planned| self.view_of(planned).is_some_and(|view| planned.is_running(view.row)));
            return (!runs).then_some(RebalanceChange::End { number });
        }
        // One entry for each copy, also for those of drains and repairs.
        let mut copies: Vec<_> = self.all_rows().flat_map(|row| &row.adding).copied().collect();
        let possible = moves[begun..].iter().take(limits::CONTROLLER_CHANGES_MAX).take_while(|next| {
            copies.extend(next.added());
            next.added().all(|node| {
                let count = copies.iter().filter(|other| **other == node).count();
                count <= limits::CATCH_UP_PARTITIONS_MAX && !full.contains(&node)
            })
        });
        let until = begun + possible.count();
        (until > begun && self.rebalance_obstacle().is_none()).then_some(RebalanceChange::Continue { number, until })
    }

    pub(crate) fn change_rebalance(&mut self, change: &RebalanceChange) -> Applied {
        let last_number = self.rebalance.as_ref().map_or(0, |last| last.number);
        let changed = match (change, self.running_rebalance().cloned()) {
            (&RebalanceChange::Begin { number, is_automatic, bytes_per_second, ref nodes, ref moves }, None)
                if number == last_number + 1 =>
            {
                let done = RebalanceState::Done(RebalanceProgress::default());
                let state = if moves.is_empty() { done } else { RebalanceState::Running };
                let nodes = nodes.clone();
                let moves = moves.clone();
                Rebalance { number, state, is_automatic, bytes_per_second, nodes, moves, begun: 0 }
            }
            (&RebalanceChange::Limit(bytes_per_second), Some(running)) => Rebalance { bytes_per_second, ..running },
            (&RebalanceChange::Continue { number, until }, Some(running)) if number == last_number => {
                let until = until.clamp(running.begun, running.moves.len());
                self.change_moved_rows(&running.moves[running.begun..until], |planned, view| {
                    let is_same = !view.row.is_reassigning() && view.row.replicas == planned.from;
                    let is_possible = is_same && planned.to.iter().all(|node| view.nodes.accepts_work(*node));
                    is_possible.then(|| ReplicaChange::Reassign(planned.to.clone()))
                });
                // A node that may have missed moves counts as new again.
                let nodes = running.nodes.iter().copied().filter(|node| self.nodes.accepts_work(*node)).collect();
                Rebalance { begun: until, nodes, ..running }
            }
            (&RebalanceChange::End { number }, Some(running)) if number == last_number => {
                self.change_moved_rows(&running.moves, |planned, view| {
                    let preferred = view.preferred_candidate()?;
                    if planned.is_done(view.row) { Some(ReplicaChange::Elect(preferred)) } else { None }
                });
                let state = RebalanceState::Done(self.rebalance_progress(&|_| 0));
                Rebalance { state, moves: Arc::default(), begun: 0, ..running }
            }
            (RebalanceChange::Cancel, Some(running)) => {
                let state = RebalanceState::Cancelled(self.rebalance_progress(&|_| 0));
                self.change_moved_rows(&running.moves[..running.begun], |planned, view| {
                    planned.is_running(view.row).then(|| ReplicaChange::Reassign(planned.from.clone()))
                });
                Rebalance { state, moves: Arc::default(), begun: 0, ..running }
            }
            _ => return Applied::Rows { changed: 0 },
        };
        self.rebalance = Some(Arc::new(changed));
        Applied::Done
    }

    fn change_moved_rows(&mut self, moves: &[Move], decide: fn(&Move, RowView<'_>) -> Option<ReplicaChange>) {
        let entries = moves.iter().filter_map(|planned| {
            let view = self.view_of(planned)?;
            let topic = self.topics[&planned.topic].id;
            Some(RowChange {
                topic,
                partition: planned.partition,
                version: view.row.version,
                change: decide(planned, view)?,
            })
        });
        let entries: Vec<_> = entries.collect();
        self.change_rows(&entries, |view, one| view.change_replicas(one.version, &one.change));
    }

    fn view_of(&self, planned: &Move) -> Option<RowView<'_>> {
        self.view(self.topics.get(&planned.topic)?, planned.partition)
    }

    /// All partitions with a log.
    pub fn all_rows(&self) -> impl Iterator<Item = &PartitionImage> {
        self.topics.values().flat_map(|topic| topic.rows()).map(|(_, row)| &**row)
    }
}
