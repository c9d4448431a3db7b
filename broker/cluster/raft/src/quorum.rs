//! One node's part of the quorum, as the program uses it.
//!
//! Futures are boxed, so that their code is compiled in this crate.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use levada_model::{CollectTree, NodeId};
use levada_threads::run_to_completion;
use openraft::async_runtime::WatchReceiver;
use openraft::{EmptyNode, EntryPayload, LogIdOptionExt, Precondition};
use tokio::time::{Instant, timeout, timeout_at};

use crate::driver;
use crate::error::{QuorumError, WriteError};
use crate::host::{Host, State, Stored};
use crate::member::{LogChange, Member, QuorumOptions, Status};
use crate::network::{Request, Response};
use crate::proposals::Proposer;
use crate::types::{
    LogHead, LogId, Machine, Membership, Progress, StoredMembership, Vote, decode, encode, is_only_voter,
    next_voter_sets,
};

/// A member counts as caught up while it lacks at most this number of entries.
const LAG_ENTRIES_MAX: u64 = 100;

type Call<T, E = QuorumError> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// One node's part of the quorum. Dropping it ends its tasks.
pub struct Quorum {
    member: Arc<Member>,
    proposer: OnceLock<Arc<Proposer>>,
}

/// The nodes that get the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    /// All members, voting or not.
    pub nodes: BTreeSet<NodeId>,
    /// The voting members. During a change, these are both the old and the new ones.
    pub voters: BTreeSet<NodeId>,
    /// Whether a change of the voters is not complete.
    pub is_changing: bool,
}

impl Quorum {
    /// Reads what a node has stored. Nothing runs before [`start`](Self::start).
    ///
    /// # Errors
    /// When this version cannot read it.
    pub fn load(host: Arc<dyn Host>, options: QuorumOptions, stored: Stored) -> Result<Self, String> {
        Ok(Self { member: Arc::new(Member::load(host, options, stored)?), proposer: OnceLock::new() })
    }

    /// Whether the log says that no other node votes.
    pub fn is_only_voter(&self, node: NodeId) -> bool {
        is_only_voter(&self.member.newest_members(), node.0)
    }

    /// The sets of voters in each of which a leader needs a majority: one, or during a change the old and the new one.
    pub fn voter_sets(&self) -> Vec<Vec<NodeId>> {
        let members = self.member.newest_members();
        members.get_joint_config().iter().map(|voters| voters.iter().copied().map(NodeId).collect()).collect()
    }

    /// Before the start, makes `node` the only voter and the leader of a new term. It applies the whole log and then
    /// `change`. The result replaces the log as a snapshot. The caller must [`flush`](Self::flush) it.
    ///
    /// This is safe for a node that [is the only voter](Self::is_only_voter), and for one that founds a new cluster.
    ///
    /// # Errors
    /// When this version does not know a command of the log, or `change` fails. Nothing has changed then.
    pub fn lead_alone(
        &self,
        node: NodeId,
        change: &mut dyn FnMut(Arc<dyn State>) -> Result<Arc<dyn State>, String>,
    ) -> Result<(), String> {
        assert!(self.proposer.get().is_none(), "the quorum has started");
        let mut machine = self.member.machine();
        let mut log = self.member.log.lock();
        log.entries.range(machine.progress.last.next_index()..).try_for_each(|(_, entry)| machine.apply(entry))?;
        machine.state = change(machine.state)?;
        let vote = Vote::new_committed(log.head.vote.map_or(0, |vote| vote.leader_id.term) + 1, node.0);
        let last = Some(LogId::new(vote.leader_id, machine.progress.last.next_index()));
        let members =
            Membership::new_with_defaults(vec![[node.0].into()], machine.members().nodes().map(|(node, _)| *node));
        machine.progress.members = StoredMembership::new(last, members);
        machine.progress.last = last;
        log.head = LogHead { vote: Some(vote), purged: last };
        log.entries.clear();
        drop(log);
        self.member.set_machine(machine);
        self.member.set_leader(Some(node.0));
        Ok(())
    }

    /// Before the start of an empty node, begins a new quorum with this state. The first `voters` of its `nodes` vote,
    /// and elect a leader as usual. The caller must [`flush`](Self::flush) it.
    pub fn begin(&self, state: Arc<dyn State>, nodes: &[NodeId], voters: usize) {
        let last = Some(LogId::new(Vote::new(1, nodes[0].0).leader_id, 0));
        let voters: BTreeSet<_> = nodes[..voters].iter().map(|node| node.0).collect_tree();
        let members = Membership::new_with_defaults(vec![voters], nodes.iter().map(|node| node.0));
        let members = StoredMembership::new(last, members);
        self.begin_with(Machine { progress: Progress { last, members, ..Progress::default() }, state });
    }

    /// All that this node has applied, for [`begin_with_snapshot`](Self::begin_with_snapshot) at another node.
    pub fn snapshot(&self) -> Vec<Bytes> {
        let Machine { progress, state } = self.member.machine();
        vec![encode(&progress).into(), state.encode().into()]
    }

    /// Like [`begin`](Self::begin), but starts from the snapshot of any member. That needs no leader, because applied
    /// entries are committed.
    ///
    /// # Errors
    /// When this version cannot read it. Nothing has changed then.
    pub fn begin_with_snapshot(&self, snapshot: &[Bytes]) -> Result<(), String> {
        let [progress, state] = snapshot else { return Err("a snapshot has two parts".to_owned()) };
        self.begin_with(Machine { progress: decode(progress)?, state: self.member.host.decode(state)? });
        Ok(())
    }

    fn begin_with(&self, machine: Machine) {
        assert!(self.proposer.get().is_none(), "the quorum has started");
        let last = machine.progress.last;
        let vote = last.map(|last| Vote { leader_id: last.leader_id, committed: false });
        self.member.log.lock().head = LogHead { vote, purged: last };
        self.member.set_machine(machine);
    }

    /// Makes the disk match the memory. Blocks.
    ///
    /// # Errors
    /// When the write fails. On a full disk it is repeated later, and until then the node takes no part in the quorum.
    pub fn flush(&self) -> Result<(), WriteError> {
        self.member.write_blocking(LogChange::default())
    }

    /// Starts the tasks. `incarnation` must be higher than at each earlier start of this node.
    ///
    /// # Panics
    /// Outside of a Tokio runtime, and at a second call.
    pub fn start(&self, node: NodeId, incarnation: u64) {
        self.member.status.modify(|status| status.node = Some(node.0));
        let proposer = Arc::new(Proposer::new(self.member.clone(), node.0, incarnation));
        assert!(self.proposer.set(proposer).is_ok(), "the quorum starts once");
        tokio::spawn(driver::run(self.member.clone(), node.0));
    }

    /// Ends the tasks, and fails all calls. A write that has begun may still be under way.
    pub fn stop(&self) {
        self.member.stop("the metadata are closed");
    }

    /// Applies a command at most once on all nodes, and returns its answer when this node's state has it. After the
    /// first poll it continues even if the future is dropped.
    ///
    /// With `if_revision`, the command is applied only at that [`revision`](Self::revision); otherwise there is no
    /// answer.
    pub fn propose(&self, command: Arc<str>, if_revision: Option<u64>) -> Call<Option<Arc<str>>> {
        let proposer = self.proposer();
        Box::pin(run_to_completion(async move { proposer?.propose(command, if_revision).await }))
    }

    /// Counts the applied commands that named a revision. The published state includes them.
    pub fn revision(&self) -> u64 {
        self.member.status.read(|status| status.machine.progress.revision)
    }

    /// Waits until this node's state has every command that was committed before the call.
    pub fn catch_up(&self) -> Call<()> {
        let proposer = self.proposer();
        Box::pin(async move { proposer?.catch_up().await })
    }

    /// Answers a request that [`Host::send`] got on another node. Fails if the request cannot be read.
    pub fn serve(&self, request: Vec<Bytes>) -> Call<Bytes, String> {
        let member = self.member.clone();
        let mut parts = request.into_iter();
        Box::pin(async move {
            let request = decode(&parts.next().unwrap_or_default())?;
            Ok(encode(&member.respond(request, parts.next()).await.unwrap_or(Response::Rejected)).into())
        })
    }

    /// The leader, while this node has contact with it. For a short time, two nodes can each name themselves.
    pub fn leader(&self) -> Option<NodeId> {
        self.member.status.read(|status| status.leader.map(NodeId))
    }

    /// While a node abstains, it does not lead and begins no election. It still votes.
    pub fn set_abstaining(&self, abstains: bool) {
        self.member.abstains.store(abstains, Ordering::Relaxed);
    }

    /// The members, as of this node's state.
    pub fn members(&self) -> Members {
        self.member.status.read(|status| {
            let members = status.machine.members();
            Members {
                nodes: members.nodes().map(|(node, _)| NodeId(*node)).collect_tree(),
                voters: members.voter_ids().map(NodeId).collect_tree(),
                is_changing: members.get_joint_config().len() > 1,
            }
        })
    }

    /// On the leader, returns the members that respond and have almost all of the log, including the leader.
    pub fn caught_up(&self) -> BTreeSet<NodeId> {
        let Some(raft) = self.member.raft() else { return BTreeSet::new() };
        let metrics = raft.metrics().borrow_watched().clone();
        let needed = metrics.last_log_index.map(|last| last.saturating_sub(LAG_ENTRIES_MAX));
        let contacts = self.member.contacts.lock();
        let limit = self.member.options.election_timeout;
        let followers = metrics
            .replication
            .iter()
            .flatten()
            .filter(|(node, last)| last.index() >= needed && contacts.has_link(**node, limit));
        followers.map(|(node, _)| *node).chain([metrics.id]).map(NodeId).collect_tree()
    }

    /// On the leader, checks whether a member responds now, and stores the present log within an election timeout. One
    /// that has just failed still counts as [caught up](Self::caught_up).
    pub fn probe(&self, NodeId(node): NodeId) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        let member = self.member.clone();
        let needed = self.member.log.lock().last();
        Box::pin(async move {
            let deadline = Instant::now() + member.options.election_timeout;
            let Ok(Response::Accepted) = member.call(node, Request::Ping, None).await else { return false };
            let Some(mut reports) = member.raft().map(|raft| raft.metrics()) else { return false };
            let caught_up = reports
                .wait_until(|report| report.replication.as_ref().and_then(|stored| *stored.get(&node)?) >= needed);
            matches!(timeout_at(deadline, caught_up).await, Ok(Ok(_)))
        })
    }

    /// Transfers leadership to another voter before the leader stops, if there are three voters and all respond. It
    /// gives up after half of an election timeout.
    ///
    /// A follower rejects candidates while it has a leader. So the votes of the leader and its successor must be a
    /// majority.
    pub fn hand_over(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let member = self.member.clone();
        let leader = self.leader();
        let voters = self.members().voters;
        let is_possible = voters.len() == 3 && voters.is_subset(&self.caught_up());
        let successor = voters.into_iter().find(|voter| is_possible && Some(*voter) != leader);
        Box::pin(async move {
            let Some(NodeId(successor)) = successor else { return };
            let elected = async {
                if let Ok(Response::Accepted) = member.call(successor, Request::TakeOver, None).await {
                    member.status.wait_for(|status| (status.leader == Some(successor)).then_some(())).await;
                }
            };
            // Otherwise the usual election follows.
            let _ = timeout(member.options.election_timeout / 2, elected).await;
        })
    }

    /// Sets the nodes that get the log, which must include the voters. Call it on the leader.
    pub fn set_nodes(&self, nodes: &BTreeSet<NodeId>) -> Call<()> {
        let member = self.member.clone();
        let nodes = nodes.iter().map(|node| (node.0, EmptyNode {})).collect_tree();
        Box::pin(async move {
            let present = member.machine().progress.members;
            append_members(&member, &present, present.membership().get_joint_config().clone(), nodes).await
        })
    }

    /// Sets which members vote. Call it on the leader, which steps down if it is not among them.
    pub fn set_voters(&self, voters: &BTreeSet<NodeId>) -> Call<()> {
        let member = self.member.clone();
        let voters = voters.iter().map(|node| node.0).collect_tree();
        Box::pin(async move {
            loop {
                let present = member.machine().progress.members;
                let voter_sets = next_voter_sets(present.membership(), &voters);
                let is_last_step = voter_sets.len() == 1;
                let nodes = present.membership().nodes().map(|(node, _)| (*node, EmptyNode {})).collect_tree();
                append_members(&member, &present, voter_sets, nodes).await?;
                if is_last_step {
                    return Ok(());
                }
            }
        })
    }

    fn proposer(&self) -> Result<Arc<Proposer>, QuorumError> {
        self.proposer.get().cloned().ok_or(QuorumError::NoQuorum { possible: false })
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Replaces the members with one entry, unless the log has newer ones than `present`. Returns when it is applied.
///
/// The core refuses until it has committed an entry of its own term. Otherwise two leaders could continue one change
/// differently.
async fn append_members(
    member: &Member,
    present: &StoredMembership,
    voter_sets: Vec<BTreeSet<u32>>,
    nodes: BTreeMap<u32, EmptyNode>,
) -> Result<(), QuorumError> {
    if !member.status.read(Status::leads) {
        return Err(QuorumError::NoQuorum { possible: false });
    }
    let (Some(raft), Ok(members)) = (member.raft(), Membership::new(voter_sets, nodes)) else {
        return Err(QuorumError::NoQuorum { possible: false });
    };
    let is_unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *present.log_id() };
    let appended = raft.append_membership(members, EntryPayload::Blank, [is_unchanged]).await;
    appended.map(drop).map_err(|_| QuorumError::NoQuorum { possible: true })
}
