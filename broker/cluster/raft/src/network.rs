//! The requests between members: how they are sent, and how they are answered.

use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use levada_model::NodeId;
use levada_replication::{EntryKind, VoterLog};
use levada_threads::run_blocking;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{EmptyNode, EntryPayload, LogIdOptionExt, RaftNetworkFactory, RaftNetworkV2, ReadPolicy};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::host::SendError;
use crate::member::{Member, Status};
use crate::types::{LogId, Machine, Membership, Progress, Proposal, Snapshot, Types, Vote, decode, encode};

/// A request waits for one more election timeout for each of these.
const BYTES_PER_TIMEOUT: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    /// The encoded state follows as a second part.
    Snapshot {
        vote: Vote,
        progress: Progress,
    },
    /// Asks whether a candidate with this log would get the vote, and changes nothing (Ongaro 2014, section 9.6).
    PreVote {
        candidate: u32,
        last: Option<LogId>,
    },
    /// Asks whether the core runs.
    Ping,
    /// Shows the leader that this follower can call it.
    CheckIn(u32),
    /// The leader is about to stop, and asks this voter to begin an election now.
    TakeOver,
    Propose(Proposal),
    /// Asks the leader which entry a node must have applied to know all that is committed.
    ReadIndex,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    Append(AppendOutcome),
    Vote(VoteResponse<Types>),
    Snapshot(Vote),
    ReadIndex(Option<LogId>),
    Accepted,
    Rejected,
}

/// What a follower says to the entries of a leader.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendOutcome {
    Success,
    /// The follower lacks the entry before them.
    Conflict,
    HigherVote(Vote),
}

impl Member {
    /// Sends a request to a member, which can be this one.
    pub(crate) async fn call(&self, to: u32, request: Request, state: Option<Bytes>) -> Result<Response, SendError> {
        let (node, is_stopped) = self.status.read(|status| (status.node, status.is_stopped()));
        if is_stopped {
            return Err(SendError { possible: false });
        }
        if node == Some(to) {
            return Ok(self.respond(request, state).await.unwrap_or(Response::Rejected));
        }
        self.send(to, &request, state).await
    }

    async fn send(&self, to: u32, request: &Request, state: Option<Bytes>) -> Result<Response, SendError> {
        let parts: Vec<Bytes> = [encode(request).into()].into_iter().chain(state).collect();
        let timeouts = 1 + parts.iter().map(Bytes::len).sum::<usize>() / BYTES_PER_TIMEOUT;
        let deadline = Instant::now() + self.options.election_timeout * u32::try_from(timeouts).unwrap_or(u32::MAX);
        let response = self.host.clone().send(NodeId(to), parts, deadline).await?;
        decode(&response).map_err(|_| SendError { possible: true })
    }

    /// The response to a request; none if it is rejected.
    pub(crate) async fn respond(&self, request: Request, state: Option<Bytes>) -> Option<Response> {
        let raft = self.raft()?;
        let leads = self.status.read(Status::leads);
        match request {
            Request::Append(request) => {
                // Before the write: a slow disk here is no reason for an election.
                let is_current = Some(request.vote) >= self.log.lock().head.vote;
                self.note_leader_if(is_current);
                Some(Response::Append(match raft.append_entries(request).await.ok()? {
                    Ok(_) => AppendOutcome::Success,
                    Err(AppendError::Conflict { .. }) => AppendOutcome::Conflict,
                    Err(AppendError::HigherVote(vote)) => AppendOutcome::HigherVote(vote),
                }))
            }
            Request::Vote(request) => {
                let last_log_id = self.credited_last(request.last_log_id);
                // The core's lease lasts until a request names the present vote, so the lease is this node's own. A
                // leader has none, because a candidate has won a pre-vote or was asked to take over.
                let leadership_transfer_from = if self.follows() && !leads { None } else { self.log.lock().head.vote };
                let response =
                    raft.vote(VoteRequest { last_log_id, leadership_transfer_from, ..request }).await.ok()?;
                self.note_leader_if(response.vote_granted);
                Some(Response::Vote(response))
            }
            Request::Snapshot { vote, progress } => {
                let host = self.host.clone();
                let bytes = state?;
                let state = run_blocking(move || host.decode(&bytes)).await;
                let state = state.map_err(|error| self.fail(format!("a snapshot of the metadata: {error}"))).ok()?;
                let installed = raft.install_full_snapshot(vote, Machine { progress, state }.into_snapshot()).await;
                Some(Response::Snapshot(installed.ok()?.vote))
            }
            Request::PreVote { candidate, last } => {
                if leads || self.follows() || self.credited_last(last) < self.log.lock().last() {
                    return None;
                }
                // A leader that this node cannot call would get none of its proposals.
                self.send(candidate, &Request::Ping, None).await.ok()
            }
            Request::CheckIn(follower) => {
                self.contacts.lock().callers.insert(follower, Instant::now());
                Some(Response::Accepted)
            }
            Request::TakeOver => raft.trigger().elect(false).await.ok().map(|()| Response::Accepted),
            Request::Ping => Some(Response::Accepted),
            // The proposer finds the answer in its own state.
            Request::Propose(proposal) if leads => {
                raft.client_write_ff(proposal, None).await.ok().map(|()| Response::Accepted)
            }
            Request::ReadIndex if leads => {
                let (entry, _) = raft.get_read_log_id(ReadPolicy::ReadIndex).await.ok()?;
                Some(Response::ReadIndex(Some(*entry.log_id())))
            }
            Request::Propose(_) | Request::ReadIndex => None,
        }
    }

    /// The last entry of a candidate, as this node counts it for its vote.
    fn credited_last(&self, last: Option<LogId>) -> Option<LogId> {
        // Locked first. Otherwise a snapshot could replace entries that the state below has not applied, also a change
        // of the voters.
        let log = self.log.lock();
        let node = self.status.read(|status| status.node);
        let machine = self.machine();
        let applied = machine.progress.last;
        let unapplied = log.entries.range(applied.next_index()..).map(|(_, entry)| {
            let kind = match &entry.payload {
                EntryPayload::Normal(_) => EntryKind::Command,
                EntryPayload::Blank => EntryKind::TermStart,
                EntryPayload::Membership(members) => EntryKind::Members { is_voter: is_voter(members, node) },
            };
            (entry.log_id, kind)
        });
        let is_applied_voter = is_voter(machine.members(), node);
        let unapplied = &unapplied.collect::<Vec<_>>();
        VoterLog { applied, is_applied_voter, unapplied }.credited_last(last)
    }

    /// Whether a leader has called within its lease.
    fn follows(&self) -> bool {
        self.contacts.lock().leader.is_some_and(|at| at.elapsed() <= self.options.lease())
    }

    fn note_leader_if(&self, is_leader: bool) {
        if is_leader {
            self.contacts.lock().leader = Some(Instant::now());
        }
    }
}

pub(crate) struct Network(pub(crate) Arc<Member>);

/// The core's requests to one member.
pub(crate) struct Link {
    member: Arc<Member>,
    to: u32,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u32, _: &EmptyNode) -> Link {
        Link { member: self.0.clone(), to }
    }
}

impl Link {
    async fn call(&self, request: Request, state: Option<Bytes>) -> Response {
        self.member.call(self.to, request, state).await.unwrap_or(Response::Rejected)
    }

    async fn send_snapshot(&self, vote: Vote, machine: Machine) -> Option<Vote> {
        // Encoding is too expensive to repeat for a node that is down.
        let Response::Accepted = self.call(Request::Ping, None).await else { return None };
        let Machine { progress, state } = machine;
        let state = run_blocking(move || state.encode()).await;
        match self.call(Request::Snapshot { vote, progress }, Some(state.into())).await {
            Response::Snapshot(vote) => Some(vote),
            _ => None,
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Machine;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let previous = request.prev_log_id;
        let last = request.last_log_id();
        let Response::Append(outcome) = self.call(Request::Append(request), None).await else {
            return Err(no_response().into());
        };
        self.member.contacts.lock().followers.insert(self.to, Instant::now());
        Ok(match outcome {
            AppendOutcome::Success => Ok(last),
            AppendOutcome::Conflict => {
                Err(AppendError::Conflict { log_id: previous.ok_or_else(no_response)?, hint: None })
            }
            AppendOutcome::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        match self.call(Request::Vote(request), None).await {
            Response::Vote(response) => Ok(response),
            _ => Err(no_response().into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            vote = self.send_snapshot(vote, snapshot.snapshot) => Ok(SnapshotResponse::new(vote.ok_or_else(no_response)?)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(iter::repeat(self.member.options.interval() / 2)))
    }
}

fn is_voter(members: &Membership, node: Option<u32>) -> bool {
    members.voter_ids().any(|voter| Some(voter) == node)
}

fn no_response() -> Unreachable<Types> {
    Unreachable::from_string("the node did not respond")
}
