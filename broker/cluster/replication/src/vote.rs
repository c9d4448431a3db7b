//! The one rule that is added to Raft's voting. Why it is safe: `broker/docs/internals/design/metadata.md#voting`.
//!
//! Not here: Raft itself (`levada_raft`).

use crate::faults::PlantedFault;

/// What an entry of the metadata log means for the vote of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    Command,
    /// The first entry of a leader.
    TermStart,
    /// A change of the members.
    Members {
        /// Whether this node is in one of their sets of voters.
        is_voter: bool,
    },
}

/// The metadata log of a node that is asked for its vote. `Id` orders entries as Raft does: by leader, and then by
/// index.
pub struct VoterLog<'a, Id> {
    /// The last entry that it has applied.
    pub applied: Option<Id>,
    /// Whether the applied members have it as a voter.
    pub is_applied_voter: bool,
    /// The later entries, in order.
    pub unapplied: &'a [(Id, EntryKind)],
}

impl<Id: Copy + Ord> VoterLog<'_, Id> {
    /// The last entry of a candidate, as this node counts it for its vote.
    ///
    /// A node that is no voter in its own log cannot lead, but others can need its vote during a change of the voters.
    /// So it must not reject them only because it has more uncommitted entries.
    pub fn credited_last(&self, candidate: Option<Id>) -> Option<Id> {
        let (is_voter, before) = self.newest_members();
        let has_base = candidate >= self.base(before) || PlantedFault::CreditWithoutBase.is_planted();
        let may_credit = !is_voter || PlantedFault::VoterCredits.is_planted();
        if may_credit && has_base && !PlantedFault::NoCredit.is_planted() {
            candidate.max(self.unapplied.last().map(|(id, _)| *id))
        } else {
            candidate
        }
    }

    /// Whether the newest members have this node as a voter, and how many unapplied entries are before them.
    fn newest_members(&self) -> (bool, usize) {
        let newest = self.unapplied.iter().enumerate().rev().find_map(|(index, (_, kind))| match kind {
            EntryKind::Members { is_voter } => Some((*is_voter, index)),
            EntryKind::Command | EntryKind::TermStart => None,
        });
        match newest {
            Some((_, index)) if PlantedFault::AppliedMembersDecide.is_planted() => (self.is_applied_voter, index),
            Some((is_voter, index)) if PlantedFault::BaseWithNewestMembers.is_planted() => (is_voter, index + 1),
            newest => newest.unwrap_or((self.is_applied_voter, 0)),
        }
    }

    /// The last of `count` unapplied entries that changes the members or begins a term, or else the last applied one.
    fn base(&self, count: usize) -> Option<Id> {
        let base = self.unapplied[..count].iter().rfind(|(_, kind)| match kind {
            EntryKind::Command => false,
            EntryKind::TermStart => !PlantedFault::BaseWithoutTermStart.is_planted(),
            EntryKind::Members { .. } => !PlantedFault::BaseWithoutMembers.is_planted(),
        });
        base.map_or(self.applied, |(id, _)| Some(*id))
    }
}
