//! Each node compares the clock of its machine with those of the voters, and follows their majority. A single node does
//! not.
//!
//! Nodes send the time of their machines, never a corrected one, so one wrong clock has only one vote. No node is
//! special, and the comparison needs no quorum of the metadata. Not here: the time that follows from it
//! ([`NodeClock`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use levada_api::ClockSkew;
use levada_model::{Clock, NodeId, Timestamp, ordered};
use levada_node_context::Context;
use levada_partition::{CLOCK_SKEW_MS_MAX, NodeClock};
use levada_peers::PeerCall;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};

/// The pause between two comparisons.
const INTERVAL: Duration = Duration::from_secs(1);
/// A later response counts as none. Half of this is the largest error of a measurement.
const ANSWER_WAIT_MS: u64 = 2_000;
/// A node with clock skew ignores smaller changes of the majority's time, so that errors of measurement do not move its
/// time back and forth.
const NOISE_MS: u64 = 250;

/// Compares this node's clock with those of the voters, and answers the comparisons of other nodes.
pub(crate) struct Clocks {
    context: Arc<Context>,
    /// The wrong clocks as of the last comparison, each as its own node judges it.
    skews: Mutex<BTreeMap<NodeId, ClockSkew>>,
}

/// Asks a node for the time of its machine.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadClock;

/// The clock of a node's machine.
#[derive(Serialize, Deserialize)]
pub(crate) struct ClockReport {
    time: Timestamp,
    /// Whether the node uses this time, and it fits the node's own past.
    is_trusted: bool,
    skew: Option<ClockSkew>,
}

/// A report that has arrived.
struct Reading {
    /// What the other machine's time of day was when the uptime of this one was 0.
    origin: i64,
    report: ClockReport,
}

/// When a comparison ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitFor {
    Majority,
    AllNodes,
}

impl PeerCall for ReadClock {
    const NAME: &'static str = "read-clock";
    type Response = ClockReport;
}

impl Clocks {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { context, skews: Mutex::default() }
    }

    /// How the clock of a node is wrong. None also if that node has not responded.
    pub(crate) fn skew_of(&self, node: NodeId) -> Option<ClockSkew> {
        self.skews.lock().get(&node).copied()
    }

    /// Answers [`ReadClock`].
    pub(crate) fn report(&self) -> ClockReport {
        // Read first: if the clock jumps in between, the new time must not count as trusted.
        let time = self.clock().machine_time();
        let is_doubted = self.context.directory.clock().doubted_difference_ms().is_some();
        ClockReport { time, is_trusted: !is_doubted && !self.clock().is_far(), skew: self.skew_of(self.context.node()) }
    }

    /// Compares regularly, and when the voters change, until the metadata close.
    pub(crate) async fn run(self: Arc<Self>) {
        let metadata = &self.context.metadata;
        loop {
            let voters = metadata.voters();
            self.compare(WaitFor::AllNodes).await;
            let is_open = if self.can_compare() {
                timeout(INTERVAL, metadata.wait_until(|| metadata.voters() != voters)).await.unwrap_or(true)
            } else {
                self.follow(None, &BTreeMap::new());
                metadata.wait_until(|| self.can_compare()).await
            };
            if !is_open {
                return;
            }
        }
    }

    /// Runs the first comparison, after the registration. A skewed clock needs all responses of a small cluster, so one
    /// lost call must not decide. The retries end before the node's session does, because it sends no heartbeats yet.
    pub(crate) async fn compare_at_start(&self) {
        let timing = self.context.cluster.timing;
        let deadline = Instant::now() + Duration::from_millis(timing.session_ms / 2);
        loop {
            let next = Instant::now() + Duration::from_millis(timing.heartbeat_ms);
            self.compare(WaitFor::Majority).await;
            let is_undecided = self.skew_of(self.context.node()).is_some_and(|skew| !skew.uses_majority_time);
            if !is_undecided || Instant::now() >= deadline {
                return;
            }
            sleep_until(next).await;
        }
    }

    async fn compare(&self, wait_for: WaitFor) {
        if !self.can_compare() {
            return;
        }
        let voters = self.context.metadata.voters();
        let own = Reading { origin: self.clock().machine_origin(), report: self.report() };
        let own_origin = own.origin;
        let mut readings = BTreeMap::from([(self.context.node(), own)]);
        // A voter that starts, or whose disk is full, is not live. Its clock counts.
        let mut others = self.context.other_nodes();
        others.retain(|node| !voters.contains(node));
        others.extend(voters.iter().filter(|voter| **voter != self.context.node()));
        let mut calls: FuturesUnordered<_> = others.into_iter().map(|node| self.read(node)).collect();
        while let Some(response) = calls.next().await {
            readings.extend(response);
            if wait_for == WaitFor::Majority && find_majority(&voters, &readings).is_some() {
                break;
            }
        }
        // Otherwise the clock has jumped meanwhile, or the machine was suspended. The next comparison decides.
        if is_near(self.clock().machine_origin(), own_origin) || self.clock().majority_origin().is_none() {
            let found = find_majority(&voters, &readings);
            self.follow(found.or_else(|| self.last_majority(&voters, &readings)), &readings);
        }
    }

    fn can_compare(&self) -> bool {
        !self.context.is_alone()
    }

    async fn read(&self, node: NodeId) -> Option<(NodeId, Reading)> {
        let sent_ms = self.clock().uptime_ms();
        let deadline = Instant::now() + Duration::from_millis(ANSWER_WAIT_MS);
        let report = self.context.peers.call(node, &ReadClock, deadline).await.ok()?;
        // A process that was stopped may find a response long after its deadline.
        let passed_ms = self.clock().uptime_ms() - sent_ms;
        let origin = report.time.0.saturating_sub_unsigned(sent_ms + passed_ms / 2);
        (passed_ms <= ANSWER_WAIT_MS).then_some((node, Reading { origin, report }))
    }

    /// The origin of the last majority, if the silent voters may still complete it. One lost call must not bring a
    /// wrong clock into use. A node that follows the majority already also waits for dead voters, such as during their
    /// restart.
    fn last_majority(&self, voters: &[NodeId], readings: &BTreeMap<NodeId, Reading>) -> Option<i64> {
        let origin = self.clock().majority_origin()?;
        let image = self.context.metadata.image();
        let is_following = self.skew_of(self.context.node()).is_some_and(|skew| skew.uses_majority_time);
        let possible = voters.iter().filter(|voter| match readings.get(voter) {
            Some(reading) => is_near(reading.origin, origin),
            None => is_following || image.nodes.is_live(**voter),
        });
        (possible.count() > voters.len() / 2).then_some(origin)
    }

    /// Sets the node's time by the origin of the majority, if there is one.
    fn follow(&self, majority: Option<i64>, readings: &BTreeMap<NodeId, Reading>) {
        let clock = self.clock();
        let voters = self.context.metadata.voters();
        let known = clock.majority_origin();
        let majority = majority.map(|new| known.filter(|known| known.abs_diff(new) <= NOISE_MS).unwrap_or(new));
        let is_far = clock.set_majority(majority);
        let own = clock.machine_origin();
        let reference = match majority {
            Some(origin) if is_far => {
                self.end_doubt(origin, &voters, readings);
                Some(origin)
            }
            Some(_) => None,
            None => {
                let far = of_voters(&voters, readings).map(|voter| voter.origin).filter(|other| !is_near(own, *other));
                far.max_by_key(|other| own.abs_diff(*other))
            }
        };
        let skew = reference.map(|other| ClockSkew { ahead_ms: own.saturating_sub(other), uses_majority_time: is_far });
        let node = self.context.node();
        log_change(node, self.skew_of(node), skew);
        let others = readings.iter().filter(|(other, _)| **other != node);
        let others = others.filter_map(|(other, reading)| Some((*other, reading.report.skew?)));
        *self.skews.lock() = others.chain(skew.map(|skew| (node, skew))).collect();
    }

    /// The past of a node with clock skew may come from its wrong clock, so it is no reason to doubt a time that the
    /// majority trusts. One voter alone is no better than this node.
    fn end_doubt(&self, origin: i64, voters: &[NodeId], readings: &BTreeMap<NodeId, Reading>) {
        let trusting =
            of_voters(voters, readings).filter(|voter| voter.report.is_trusted && is_near(voter.origin, origin));
        if trusting.count() > (voters.len() / 2).max(1) {
            self.context.directory.clock().trust();
        }
    }

    fn clock(&self) -> &NodeClock {
        self.context.directory.node_clock()
    }
}

/// The median of the voters' origins, if more than half of all voters are near it.
fn find_majority(voters: &[NodeId], readings: &BTreeMap<NodeId, Reading>) -> Option<i64> {
    let mut origins: Vec<_> = of_voters(voters, readings).map(|voter| voter.origin).collect();
    ordered::sort(&mut origins);
    let median = *origins.get(origins.len() / 2)?;
    let near = origins.iter().filter(|origin| is_near(**origin, median));
    (near.count() > voters.len() / 2).then_some(median)
}

fn of_voters<'a>(voters: &'a [NodeId], readings: &'a BTreeMap<NodeId, Reading>) -> impl Iterator<Item = &'a Reading> {
    voters.iter().filter_map(|voter| readings.get(voter))
}

fn is_near(origin: i64, other: i64) -> bool {
    origin.abs_diff(other) <= CLOCK_SKEW_MS_MAX
}

fn log_change(node: NodeId, old: Option<ClockSkew>, new: Option<ClockSkew>) {
    match (old, new) {
        (None, None) => (),
        (Some(_), None) => tracing::info!(%node, "the clock no longer differs from the voters that respond"),
        (Some(old), Some(new))
            if old.uses_majority_time == new.uses_majority_time && is_near(old.ahead_ms, new.ahead_ms) => {}
        (_, Some(ClockSkew { ahead_ms, uses_majority_time: true })) => tracing::warn!(
            %node,
            ahead_ms,
            "the clock is far from the majority of the voters: this node uses the majority's time, and deletes nothing by age; \
             synchronize the clock of its machine"
        ),
        (_, Some(ClockSkew { ahead_ms, uses_majority_time: false })) => tracing::warn!(
            %node,
            ahead_ms,
            "the clock is far from that of a voter, and no majority of the voters agrees on the time: this node uses its own \
             clock; synchronize the clocks of all machines"
        ),
    }
}
