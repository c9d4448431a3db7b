//! Proposals and read barriers at any node: both go to the leader, are repeated over elections, and end when this
//! node's own state has the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::{QuorumError, WriteError};
use crate::host::SendError;
use crate::member::{Member, Status};
use crate::network::{Request, Response};
use crate::types::{Proposal, ProposalId};

/// A call waits for this number of election timeouts, counted from the loss of the leader if there is none.
const WAIT_TIMEOUTS: u32 = 10;
/// The minimum wait of a call in election timeouts, which is long enough for an election.
const WAIT_TIMEOUTS_MIN: u32 = 3;

/// The calls of one node.
pub(crate) struct Proposer {
    member: Arc<Member>,
    node: u32,
    /// The last id. Locked while its proposal is under way, since the state keeps one answer for each node.
    last_id: Mutex<ProposalId>,
    barriers_begun: AtomicU64,
    /// The number of the last barrier that succeeded. Locked while one is under way.
    barrier_passed: Mutex<u64>,
}

impl Proposer {
    pub(crate) fn new(member: Arc<Member>, node: u32, incarnation: u64) -> Self {
        let last_id = Mutex::new(ProposalId { incarnation, serial: 0 });
        Self { member, node, last_id, barriers_begun: AtomicU64::new(0), barrier_passed: Mutex::new(0) }
    }

    pub(crate) async fn propose(
        &self,
        command: Arc<str>,
        if_revision: Option<u64>,
    ) -> Result<Option<Arc<str>>, QuorumError> {
        let mut possible = false;
        let answer = self.until_deadline(async {
            let mut id = self.last_id.lock().await;
            id.serial += 1;
            self.member.repair().await?;
            let proposal = Proposal { node: self.node, id: *id, if_revision, command };
            let faults = self.member.status.read(|status| status.last_fault.clone());
            let answer = self.member.status.wait_for(|status| match status.machine.progress.sessions.get(&self.node) {
                Some(session) if session.id == proposal.id => Some(Ok(session.answer.clone())),
                _ if status.last_fault == faults => status.fault.clone().map(Err),
                _ => status.last_fault.clone().map(|(_, fault)| Err(fault)),
            });
            tokio::select! {
                biased;
                answer = answer => answer,
                never = self.submit(&proposal, &mut possible) => match never {},
            }
        });
        result(answer.await, possible)
    }

    /// Sends a proposal to each leader, again and again. `possible` says at every await whether one may have it.
    async fn submit(&self, proposal: &Proposal, possible: &mut bool) -> ! {
        let options = &self.member.options;
        loop {
            let leader = self.leader().await;
            let was_possible = std::mem::replace(possible, true);
            let pause = match self.member.call(leader, Request::Propose(proposal.clone()), None).await {
                Ok(Response::Accepted) => options.election_timeout * 2,
                Err(SendError { possible: true }) => options.interval(),
                Ok(_) | Err(_) => {
                    *possible = was_possible;
                    options.interval() / 4
                }
            };
            drop(timeout(pause, self.leader_change(leader)).await);
        }
    }

    /// Calls that arrive during one barrier share the next one.
    pub(crate) async fn catch_up(&self) -> Result<(), QuorumError> {
        if self.member.status.read(Status::leads_alone) {
            return Ok(());
        }
        let begun_before = self.barriers_begun.load(Ordering::SeqCst);
        let passed = self.until_deadline(async {
            let mut passed = self.barrier_passed.lock().await;
            if *passed <= begun_before {
                let number = self.barriers_begun.fetch_add(1, Ordering::SeqCst) + 1;
                tokio::select! {
                    biased;
                    fault = self.member.status.wait_for(|status| status.fault.clone()) => return Err(fault),
                    applied = self.pass_barrier() => applied?,
                }
                *passed = number;
            }
            Ok(())
        });
        result(passed.await, false)
    }

    async fn pass_barrier(&self) -> Result<(), WriteError> {
        loop {
            let leader = self.leader().await;
            if let Ok(Response::ReadIndex(entry)) = self.member.call(leader, Request::ReadIndex, None).await {
                return self.member.applied(entry).await;
            }
            drop(timeout(self.member.options.interval(), self.leader_change(leader)).await);
        }
    }

    async fn leader(&self) -> u32 {
        self.member.status.wait_for(|status| status.raft.as_ref().and(status.leader)).await
    }

    async fn leader_change(&self, leader: u32) {
        self.member.status.wait_for(|status| (status.leader != Some(leader)).then_some(())).await;
    }

    /// The only voter has no deadline: it waits for nothing but its disk.
    async fn until_deadline<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let now = Instant::now();
        let unit = self.member.options.election_timeout;
        let since = self.member.status.read(|status| status.leader.map_or(status.leader_changed_at, |_| now));
        let expired = async {
            sleep_until((since + unit * WAIT_TIMEOUTS).max(now + unit * WAIT_TIMEOUTS_MIN)).await;
            self.member.status.wait_for(|status| (!status.leads_alone()).then_some(())).await;
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = expired => None,
        }
    }
}

fn result<T>(outcome: Option<Result<T, WriteError>>, possible: bool) -> Result<T, QuorumError> {
    outcome.ok_or(QuorumError::NoQuorum { possible })?.map_err(|error| QuorumError::Unavailable { error, possible })
}
