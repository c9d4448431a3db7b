//! The requests between members: how they are sent, and how they are answered.

use std::sync::Arc;

use bytes::Bytes;
use levada_model::NodeId;
use levada_replication::{EntryKind, VoterLog};
use levada_threads::run_blocking;
use openraft::error::{Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{AnyError, EmptyNode, EntryPayload, LogIdOptionExt, RaftNetwork, RaftNetworkFactory, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use crate::host::SendError;
use crate::member::{Member, Status};
use crate::types::{LogId, Machine, Membership, Progress, Proposal, Types, Vote, decode, encode};

/// A request waits for one more election timeout for each of these.
const BYTES_PER_TIMEOUT: usize = 256 << 10;

type CallError = RPCError<u32, EmptyNode, RaftError<u32>>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u32>),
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
    Append(AppendEntriesResponse<u32>),
    Vote(VoteResponse<u32>),
    Snapshot(Vote),
    ReadIndex(Option<LogId>),
    Accepted,
    Rejected,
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
                raft.append_entries(request).await.ok().map(Response::Append)
            }
            Request::Vote(request) => {
                let last_log_id = self.credited_last(request.last_log_id);
                let response = raft.vote(VoteRequest { last_log_id, ..request }).await.ok()?;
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
                let follows = self.contacts.lock().leader.is_some_and(|at| at.elapsed() <= self.options.lease());
                if leads || follows || self.credited_last(last) < self.log.lock().last() {
                    return None;
                }
                // A leader that this node cannot call would get none of its proposals.
                self.send(candidate, &Request::Ping, None).await.ok()
            }
            Request::CheckIn(follower) => {
                self.contacts.lock().callers.insert(follower, Instant::now());
                Some(Response::Accepted)
            }
            Request::TakeOver => raft.trigger().elect().await.ok().map(|()| Response::Accepted),
            Request::Ping => Some(Response::Accepted),
            // The proposer finds the answer in its own state.
            Request::Propose(proposal) if leads => {
                raft.client_write_ff(proposal).await.ok().map(|_| Response::Accepted)
            }
            Request::ReadIndex if leads => Some(Response::ReadIndex(raft.get_read_log_id().await.ok()?.0)),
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
    /// Pauses after a failure, since the core retries at once. Its own backoff handles events in random order, so a
    /// simulation could not be repeated.
    async fn call(&self, request: Request, state: Option<Bytes>) -> Response {
        let retry_at = Instant::now() + self.member.options.interval() / 2;
        let response = self.member.call(self.to, request, state).await.unwrap_or(Response::Rejected);
        if matches!(response, Response::Rejected) {
            sleep_until(retry_at).await;
        }
        response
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

impl RaftNetwork<Types> for Link {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u32>, CallError> {
        let Response::Append(response) = self.call(Request::Append(request), None).await else {
            return Err(no_response().into());
        };
        self.member.contacts.lock().followers.insert(self.to, Instant::now());
        Ok(response)
    }

    async fn vote(&mut self, request: VoteRequest<u32>, _: RPCOption) -> Result<VoteResponse<u32>, CallError> {
        match self.call(Request::Vote(request), None).await {
            Response::Vote(response) => Ok(response),
            _ => Err(no_response().into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<Types>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u32>, StreamingError<Types, Fatal<u32>>> {
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            vote = self.send_snapshot(vote, *snapshot.snapshot) => Ok(SnapshotResponse::new(vote.ok_or_else(no_response)?)),
        }
    }
}

fn is_voter(members: &Membership, node: Option<u32>) -> bool {
    members.voter_ids().any(|voter| Some(voter) == node)
}

fn no_response() -> NetworkError {
    NetworkError::from(AnyError::error("the node did not respond"))
}
