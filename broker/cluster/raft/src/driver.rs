//! The task that runs the Raft core and owns its timers.
//!
//! The timers of `openraft` are off. Its deadlines are fixed, so a slow disk or a large command exceeds them, and its
//! leader never steps down for lack of a majority. Timers only decide when to try; safety is Raft's.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_model::Vital;
use levada_threads::random_id;
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, RaftMetrics, SnapshotPolicy, StepDownPolicy};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::member::{Member, QuorumOptions, Raft, StateStorage, Status};
use crate::network::{Network, Request, Response};
use crate::storage::LogStorage;
use crate::types::{Membership, Types, is_majority, is_only_voter};

/// A leader steps down when it has had no links to a majority for this number of election timeouts.
const STEP_DOWN_TIMEOUTS: u32 = 3;
/// The duration that stands in for a disabled timer.
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

type Metrics = RaftMetrics<Types>;

/// Runs one core after the other, until the member stops. A core ends on a full disk, and when its leader steps down.
pub(crate) async fn run(member: Arc<Member>, node: u32) {
    let _vital = Vital;
    let config = Arc::new(config(&member.options));
    while wait_for_disk(&member).await {
        let faults = member.status.read(|status| status.last_fault.clone());
        let (in_use, unused) = oneshot::channel();
        let state = StateStorage { member: member.clone(), _in_use: in_use };
        let started = Raft::new(node, config.clone(), Network(member.clone()), LogStorage(member.clone()), state);
        let ended = match started.await {
            Ok(raft) => run_core(&member, node, raft).await,
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = ended
            && member.status.read(|status| status.last_fault == faults)
        {
            member.fail(format!("the Raft core of the metadata has stopped: {error}; start the node again"));
        }
        drop(unused.await);
    }
}

fn config(options: &QuorumOptions) -> Config {
    Config {
        enable_tick: false,
        enable_elect: false,
        // A former leader asks for a pre-vote like any other node. Otherwise each step-down would begin an election.
        enable_leader_restore: Some(false),
        removed_leader_step_down: StepDownPolicy::Never,
        // The core's deadlines for requests. These have their own, which depend on their size.
        heartbeat_interval: DAY_MS,
        install_snapshot_timeout: DAY_MS,
        election_timeout_min: 2 * DAY_MS,
        // The core's lease, without which it drops proposals. The range has one number, so nothing is random.
        election_timeout_max: 2 * DAY_MS + 1,
        // A stale replica of a node has fewer entries than that node has confirmed.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.kept_entries.max(1)),
        max_in_snapshot_log_to_keep: options.kept_entries,
        ..Config::default()
    }
}

/// Waits until the log can be written. Returns false if it never can.
async fn wait_for_disk(member: &Arc<Member>) -> bool {
    loop {
        let decided = member.status.wait_for(|status| match &status.fault {
            None => Some(true),
            Some(fault) => (!fault.is_full).then_some(false),
        });
        match timeout(member.options.election_timeout, decided).await {
            Ok(is_writable) => return is_writable,
            Err(_) => drop(member.repair().await),
        }
    }
}

async fn run_core(member: &Arc<Member>, node: u32, raft: Raft) -> Result<(), String> {
    if member.status.read(Status::leads_alone) && is_only_voter(&member.newest_members(), node) {
        elect_alone(&raft).await?;
    }
    member.status.modify(|status| status.raft = status.fault.is_none().then(|| raft.clone()));
    let now = Instant::now();
    let mut timers = Timers {
        member,
        node,
        raft: &raft,
        leading_since: None,
        heartbeat_at: now,
        campaign_at: now + member.options.election_timeout,
        jitter: jitter(&member.options),
        campaign: JoinSet::new(),
    };
    let ended = tokio::select! {
        biased;
        () = member.status.wait_for(|status| status.raft.is_none().then_some(())) => Ok(()),
        ended = timers.run() => ended,
    };
    drop(timers);
    let stepped_down = member.status.modify(|status| status.raft.take().is_some());
    // After a fault of the disk, the only voter still counts as the leader. A step-down can come while further voters
    // are being added.
    if stepped_down || !member.status.read(Status::leads_alone) {
        member.set_leader(None);
    }
    drop(raft.shutdown().await);
    ended
}

/// Every core begins as a follower. That of the only voter leads again before it gets a proposal, which it would drop.
async fn elect_alone(raft: &Raft) -> Result<(), String> {
    raft.trigger().elect(false).await.map_err(|error| error.to_string())?;
    let elected = raft.wait(None).metrics(has_applied_own_entry, "the election of the only voter").await;
    elected.map(drop).map_err(|error| error.to_string())
}

/// With an entry of its own term, the leader's state has all that earlier leaders committed.
fn has_applied_own_entry(metrics: &Metrics) -> bool {
    let writer = metrics.last_applied.map(|last| (last.leader_id.term, last.leader_id.node_id));
    metrics.state.is_leader() && writer == Some((metrics.current_term, metrics.id))
}

/// The timers of one core.
struct Timers<'a> {
    member: &'a Arc<Member>,
    node: u32,
    raft: &'a Raft,
    leading_since: Option<Instant>,
    /// When a leader sends its next heartbeat, or a follower its next check-in.
    heartbeat_at: Instant,
    /// No campaign begins earlier.
    campaign_at: Instant,
    /// Delays the next campaign, so that nodes seldom begin together.
    jitter: Duration,
    /// The pre-vote that is under way.
    campaign: JoinSet<bool>,
}

impl Timers<'_> {
    /// Returns when the leader must step down, or with the error that ended the core.
    async fn run(&mut self) -> Result<(), String> {
        let mut reports = self.raft.metrics();
        // Until the core has handled a request, its report may be an empty one.
        self.raft.is_initialized().await.map_err(|error| error.to_string())?;
        loop {
            let metrics = reports.borrow_and_update().clone();
            metrics.running_state.as_ref().map_err(ToString::to_string)?;
            let wake_at = if !metrics.state.is_leader() {
                Some(self.follow(&metrics))
            } else if self.may_lead(&metrics) {
                self.lead(&metrics).await
            } else {
                return Ok(());
            };
            tokio::select! {
                biased;
                Some(is_granted) = self.campaign.join_next() => self.end_campaign(is_granted.unwrap_or(false)).await,
                changed = reports.changed() => changed.map_err(|_| "it panicked")?,
                () = sleep_until(wake_at.unwrap_or(self.heartbeat_at)), if wake_at.is_some() => (),
            }
        }
    }

    fn may_lead(&mut self, metrics: &Metrics) -> bool {
        let members = metrics.membership_config.membership();
        let is_committed = *metrics.membership_config.log_id() <= metrics.last_applied;
        if is_committed && members.voter_ids().all(|voter| voter != self.node) {
            return false;
        }
        if self.member.abstains.load(Ordering::Relaxed) {
            return false;
        }
        let limit = self.member.options.election_timeout * STEP_DOWN_TIMEOUTS;
        let contacts = self.member.contacts.lock();
        let responding = members.voter_ids().filter(|voter| contacts.has_link(*voter, limit));
        self.leading_since.get_or_insert_with(Instant::now).elapsed() < limit
            || is_majority(members, &responding.chain([self.node]).collect())
    }

    /// Returns the time of the next heartbeat. A node without other members needs none.
    async fn lead(&mut self, metrics: &Metrics) -> Option<Instant> {
        self.member.set_leader(has_applied_own_entry(metrics).then_some(self.node));
        metrics.membership_config.nodes().nth(1)?;
        if self.heartbeat_at <= Instant::now() {
            self.heartbeat_at = Instant::now() + self.member.options.interval();
            // If the core has ended, the next report says why.
            drop(self.raft.trigger().heartbeat().await);
        }
        Some(self.heartbeat_at)
    }

    /// Returns the time of the next check.
    fn follow(&mut self, metrics: &Metrics) -> Instant {
        self.leading_since = None;
        let now = Instant::now();
        let options = &self.member.options;
        let silent_at = self.member.contacts.lock().leader.map(|at| at + options.election_timeout);
        if let Some(silent_at) = silent_at.filter(|at| now < *at) {
            // A leader that was removed from the members still has its own vote.
            let leader = metrics.current_leader.filter(|leader| *leader != self.node);
            self.member.set_leader(leader);
            if let Some(leader) = leader
                && self.heartbeat_at <= now
            {
                self.heartbeat_at = now + options.election_timeout / 2;
                let member = self.member.clone();
                let check_in = Request::CheckIn(self.node);
                tokio::spawn(async move { drop(member.call(leader, check_in, None).await) });
            }
            self.campaign.abort_all();
            self.campaign_at = self.campaign_at.max(silent_at);
            return silent_at;
        }
        self.member.set_leader(None);
        if now < self.campaign_at + self.jitter {
            return self.campaign_at + self.jitter;
        }
        let members = metrics.membership_config.membership();
        let is_voter = members.voter_ids().any(|voter| voter == self.node);
        if self.campaign.is_empty() && is_voter && !self.member.abstains.load(Ordering::Relaxed) {
            self.campaign.spawn(pre_vote(self.member.clone(), self.node, members.clone()));
        }
        now + options.election_timeout
    }

    async fn end_campaign(&mut self, is_granted: bool) {
        let options = &self.member.options;
        self.campaign_at = Instant::now() + if is_granted { options.election_timeout } else { options.interval() };
        self.jitter = jitter(options);
        if is_granted {
            drop(self.raft.trigger().elect(false).await);
        }
    }
}

/// Whether a majority would vote for this node.
async fn pre_vote(member: Arc<Member>, node: u32, members: Membership) -> bool {
    let last = member.log.lock().last();
    let mut calls = JoinSet::new();
    for voter in members.voter_ids().filter(|voter| *voter != node) {
        let member = member.clone();
        calls.spawn(async move { (voter, member.call(voter, Request::PreVote { candidate: node, last }, None).await) });
    }
    let mut granted = BTreeSet::from([node]);
    while !is_majority(&members, &granted) {
        let Some(response) = calls.join_next().await else { return false };
        if let Ok((voter, Ok(Response::Accepted))) = response {
            granted.insert(voter);
        }
    }
    true
}

/// A random time below half of the election timeout.
fn jitter(options: &QuorumOptions) -> Duration {
    options.election_timeout * u32::from(random_id().as_bytes()[0]) / 512
}
