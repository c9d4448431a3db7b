//! What the log has, and what applying it gives. The names of fields are part of the formats on the disk and on the
//! wire.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use openraft::type_config::alias;
use openraft::{EmptyNode, EntryPayload};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::host::State;
use crate::runtime::OrderedRuntime;

openraft::declare_raft_types!(
    pub(crate) Types: D = Proposal, R = (), NodeId = u32, Node = EmptyNode, AsyncRuntime = OrderedRuntime
);

pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type Membership = openraft::Membership<u32, EmptyNode>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<Types>;
pub(crate) type Snapshot = alias::SnapshotOf<Types, Machine>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;

/// Orders the proposals of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ProposalId {
    pub(crate) incarnation: u64,
    pub(crate) serial: u64,
}

/// A command in the log. It can be there several times.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Proposal {
    pub(crate) node: u32,
    pub(crate) id: ProposalId,
    pub(crate) if_revision: Option<u64>,
    pub(crate) command: Arc<str>,
}

/// Omits the command, which may have secrets, because `openraft` logs its entries.
impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposal").field("node", &self.node).field("id", &self.id).finish_non_exhaustive()
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The last proposal of a node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) id: ProposalId,
    /// The proposal's result, or `None` if it was made for another revision.
    pub(crate) answer: Option<Arc<str>>,
}

/// What the log needs besides its entries.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogHead {
    pub(crate) vote: Option<Vote>,
    /// The last entry that was removed from the front.
    pub(crate) purged: Option<LogId>,
}

/// What the applied entries have left besides the state.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Progress {
    pub(crate) last: Option<LogId>,
    pub(crate) members: StoredMembership,
    /// Counts the conditional proposals that were applied.
    pub(crate) revision: u64,
    pub(crate) sessions: BTreeMap<u32, Session>,
}

/// The state machine. A clone is a snapshot.
#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) progress: Progress,
    pub(crate) state: Arc<dyn State>,
}

impl Machine {
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.payload {
            EntryPayload::Blank => (),
            EntryPayload::Normal(proposal) => self
                .apply_proposal(proposal)
                .map_err(|error| format!("entry {} of the metadata log: {error}", entry.log_id.index))?,
            EntryPayload::Membership(members) => {
                self.progress.members = StoredMembership::new(Some(entry.log_id), members.clone());
            }
        }
        self.progress.last = Some(entry.log_id);
        Ok(())
    }

    fn apply_proposal(&mut self, proposal: &Proposal) -> Result<(), String> {
        let progress = &mut self.progress;
        // A repeat, or a late copy of a proposal that its node has given up.
        if progress.sessions.get(&proposal.node).is_some_and(|session| session.id >= proposal.id) {
            return Ok(());
        }
        let mut session = Session { id: proposal.id, answer: None };
        if proposal.if_revision.is_none_or(|revision| revision == progress.revision) {
            let (state, answer) = self.state.clone().apply(&proposal.command)?;
            (self.state, session.answer) = (state, Some(answer.into()));
            progress.revision += u64::from(proposal.if_revision.is_some());
        }
        progress.sessions.insert(proposal.node, session);
        Ok(())
    }

    pub(crate) fn members(&self) -> &Membership {
        self.progress.members.membership()
    }

    pub(crate) fn into_snapshot(self) -> Snapshot {
        let meta = SnapshotMeta { last_log_id: self.progress.last, last_membership: self.progress.members.clone() };
        Snapshot { meta, snapshot: self }
    }
}

/// Whether these nodes are a majority of the voters; during a change, of the old and of the new ones.
pub(crate) fn is_majority(members: &Membership, nodes: &BTreeSet<u32>) -> bool {
    members.get_joint_config().iter().all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
}

pub(crate) fn is_only_voter(members: &Membership, node: u32) -> bool {
    matches!(&members.get_joint_config()[..], [voters] if voters.iter().eq([&node]))
}

/// The next sets of voters on the way to `voters`. They always share a set with the present ones.
///
/// `openraft` would omit the joint step where the old and the new majorities overlap, but the rule for votes relies on
/// the shared set (`broker/docs/internals/design/metadata.md#voting`).
pub(crate) fn next_voter_sets(members: &Membership, voters: &BTreeSet<u32>) -> Vec<BTreeSet<u32>> {
    let sets = members.get_joint_config();
    if sets.contains(voters) {
        vec![voters.clone()]
    } else {
        sets.last().into_iter().chain([voters]).cloned().collect()
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("plain data has a JSON form")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| error.to_string())
}
