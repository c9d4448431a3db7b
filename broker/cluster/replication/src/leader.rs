//! The leader of one partition in one epoch: it answers fetches, moves the high watermark, and proposes the in-sync
//! set.
//!
//! Not here: the log. The caller says what the log has, and sends the batches.

mod comparison;

use std::cmp::Ordering;

use levada_model::{Incarnation, LeaderEpoch, NodeId, Offset, Tick};
use serde::{Deserialize, Serialize};

use crate::faults::PlantedFault;
use crate::row::{EpochStart, RowView};
use crate::timing::ClusterTiming;
use crate::transitions::IsrProposal;
pub use comparison::LogTrust;
use comparison::{ComparedLog, Comparison};

/// The state of a leader. Without followers it allocates nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    node: NodeId,
    /// The node's incarnation, or `None` if it has ended.
    incarnation: Option<Incarnation>,
    epoch: LeaderEpoch,
    version: u64,
    minimum: usize,
    /// The end of the log at the election. An earlier leader may have committed all of it.
    election_end: Offset,
    high_watermark: Offset,
    followers: Vec<Progress>,
    /// The open proposal. It can be applied until the row has a higher version, so no response or timeout ends it.
    pending: Option<IsrProposal>,
    comparison: Option<Comparison>,
    start_at: Offset,
    unclean: Option<LeaderEpoch>,
    epoch_start: Option<EpochStart>,
    is_final_requested: bool,
}

/// A follower's request for one partition. It also acknowledges all records below `from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fetch {
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// Rises with each request of this incarnation.
    pub serial: u64,
    /// The leader's epoch in the follower's image.
    pub epoch: LeaderEpoch,
    /// The end of the follower's log, all of which is as safe as the topic promises.
    pub from: Offset,
    /// The epoch of the follower's last batch, or `None` if its log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    pub high_watermark: Offset,
}

/// What the leader's log has at a fetch.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaderLog {
    /// The local start.
    pub start: Offset,
    /// The end of what is written, synced or not.
    pub end: Offset,
    /// The highest offset of a tombstone or marker that compaction has removed.
    pub dropped: Option<Offset>,
    /// The newest epoch that is not newer than the fetch's `last_epoch`, and where it ends.
    pub epoch_end: Option<(LeaderEpoch, Offset)>,
    /// The end of what the store has, if the partition has a tier.
    pub stored_end: Option<Offset>,
    /// An empty follower below this offset begins there, because local retention would soon remove the records before
    /// it.
    pub copy_start: Offset,
}

/// How the leader answers a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FetchVerdict {
    /// Sends the batches from `from` to the log's end. The progress is noted, so the high watermark may move.
    Batches,
    /// The follower must cut its log.
    Diverged(Divergence),
    /// The follower must drop its log and begin where the leader's snapshot says.
    Restart,
    /// The fetch has an old epoch, incarnation or serial.
    Stale,
    /// The follower's image is newer than the leader's, or its log is longer and it may become the leader.
    Ahead,
    /// The node is no replica in the leader's image.
    NotReplica,
}

/// Up to where a follower's log can equal the leader's (KIP-101, KIP-279, KIP-320).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Divergence {
    /// The leader's newest epoch that is not newer than the follower's last one.
    pub epoch: Option<LeaderEpoch>,
    /// Where that epoch ends; without one, the leader's log start.
    pub end: Offset,
}

/// What the leader knows of one incarnation of a follower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Progress {
    node: NodeId,
    incarnation: Incarnation,
    is_live: bool,
    is_draining: bool,
    is_in_sync: bool,
    is_eligible: bool,
    log: ComparedLog,
    serial: u64,
    from: Option<Offset>,
    fetched_at: Tick,
    /// The follower has all that the log had at this time.
    complete_at: Tick,
    /// A time, and the log's end at that time. Under steady load no follower reaches the present end.
    goal: (Tick, Offset),
}

impl Leader {
    /// Begins to lead in the row's epoch. The caller syncs the log: else nothing makes its tail safe until the next
    /// append.
    pub fn new(
        node: NodeId,
        view: RowView<'_>,
        log_end: Offset,
        high_watermark: Offset,
        trust: LogTrust,
        now: Tick,
    ) -> Self {
        let mut leader = Self {
            node,
            incarnation: None,
            epoch: view.row.leader_epoch,
            version: view.row.version,
            minimum: 1,
            election_end: log_end,
            high_watermark,
            followers: Vec::new(),
            pending: None,
            comparison: Comparison::begin(node, trust, view.row, log_end, now),
            start_at: view.row.start_at,
            unclean: view.row.unclean,
            epoch_start: None,
            is_final_requested: false,
        };
        leader.update(view, now);
        leader
    }

    /// Follows a newer image with the same epoch: another row, minimum or node. The high watermark may move after it.
    pub fn update(&mut self, view: RowView<'_>, now: Tick) {
        let RowView { row, rules, nodes } = view;
        debug_assert!(row.leader_epoch == self.epoch && row.version >= self.version);
        if row.version > self.version {
            self.pending = None;
        }
        self.version = row.version;
        self.epoch_start = row.epoch_start;
        self.minimum = row.minimum(rules);
        self.incarnation = nodes.live_incarnation(self.node);
        let others = row.replicas.iter().copied().filter(|node| *node != self.node);
        let followers = others.map(|node| {
            let incarnation = nodes.get(node).map(|node| node.incarnation).unwrap_or_default();
            let is_live = nodes.is_live(node);
            let is_in_sync = row.isr.contains(&node);
            let known = (self.follower(node).copied())
                .filter(|known| {
                    (is_live && known.incarnation == incarnation) || PlantedFault::FormerIncarnation.is_planted()
                })
                .unwrap_or(Progress { node, fetched_at: now, ..Progress::default() });
            let complete_at = if known.is_in_sync { known.complete_at } else { now };
            let is_draining = nodes.is_draining(node);
            let is_eligible = row.eligible.contains(&node);
            Progress { incarnation, is_live, is_draining, is_in_sync, is_eligible, complete_at, ..known }
        });
        self.followers = followers.collect();
        self.decide_comparison();
    }

    /// Decides the response to a fetch. It may be called again for the same fetch.
    pub fn on_fetch(&mut self, fetch: &Fetch, log: &LeaderLog, now: Tick) -> FetchVerdict {
        let index = self.followers.iter().position(|follower| follower.node == fetch.node);
        let Some(index) = index else { return FetchVerdict::NotReplica };
        let follower = &mut self.followers[index];
        match fetch.epoch.cmp(&self.epoch).then(fetch.incarnation.cmp(&follower.incarnation)) {
            Ordering::Greater => return FetchVerdict::Ahead,
            Ordering::Equal if follower.is_live && fetch.serial >= follower.serial => follower.serial = fetch.serial,
            Ordering::Equal | Ordering::Less => return FetchVerdict::Stale,
        }
        if !self.compare(index, fetch, log) {
            return FetchVerdict::Ahead;
        }
        let follower = &mut self.followers[index];
        let Divergence { epoch, end } = log.divergence();
        let differs = fetch.last_epoch.is_some() && (epoch < fetch.last_epoch || end < fetch.from);
        if differs && fetch.from > log.start {
            return FetchVerdict::Diverged(Divergence { epoch, end });
        }
        // Other batches below the log start have left other states of producers. With a tier, clients could also read
        // them.
        let cannot_continue = !(log.start..=log.end).contains(&fetch.from)
            || (differs && (epoch.is_some() || log.stored_end.is_some()))
            || (fetch.last_epoch.is_none() && fetch.from < log.copy_start);
        // Once `from` is noted, compaction keeps what the follower still needs.
        let has_missed = follower.from.is_none() && fetch.from > log.start && Some(fetch.from) <= log.dropped;
        if cannot_continue || (has_missed && !PlantedFault::DroppedIgnored.is_planted()) {
            follower.from = None;
            return FetchVerdict::Restart;
        }
        follower.note(fetch.from, log.end, now);
        FetchVerdict::Batches
    }

    /// Moves the high watermark as far as the replicas allow, and returns it. The own log is safe up to `safe_end`.
    pub fn advance(&mut self, safe_end: Offset) -> Offset {
        let counted = self.followers.iter().filter(|follower| {
            follower.is_in_sync || (self.is_proposed(follower.node) && !PlantedFault::PendingMemberIgnored.is_planted())
        });
        let has_minimum = self.has_minimum()
            || PlantedFault::MinimumIgnored.is_planted()
            || (PlantedFault::PendingMemberInMinimum.is_planted() && counted.clone().count() + 1 >= self.minimum);
        if has_minimum && !self.is_comparing() {
            let least = counted.map(|follower| follower.from.unwrap_or_default()).fold(safe_end, Offset::min);
            self.high_watermark = self.high_watermark.max(least);
        }
        self.high_watermark
    }

    /// The proposal to send, with the version of the row: the pending one again, or a new one if the set should change.
    pub fn propose(&mut self, now: Tick, timing: &ClusterTiming) -> Option<(u64, IsrProposal)> {
        if PlantedFault::ProposalForgotten.is_planted() && self.pending.take().is_some() {
            return None;
        }
        self.limit_comparison(now, timing);
        if self.pending.is_none() && self.wants_change(now, timing) {
            let followers = self.followers.iter().filter(|follower| self.belongs_in_sync(follower, now, timing));
            let mut members = vec![(self.node, self.incarnation?)];
            members.extend(followers.map(|follower| (follower.node, follower.incarnation)));
            let epoch_start = self.can_store_epoch_start().then_some(self.election_end);
            self.pending = Some(IsrProposal { epoch: self.epoch, members, epoch_start });
        }
        Some((self.version, self.pending.clone()?))
    }

    /// Whether a follower should join or leave the in-sync set, or the start of the epoch should be stored.
    pub fn wants_change(&self, now: Tick, timing: &ClusterTiming) -> bool {
        self.can_store_epoch_start()
            || self.followers.iter().any(|follower| follower.is_in_sync != self.belongs_in_sync(follower, now, timing))
    }

    /// Whether the leader may say that nothing is committed above its high watermark.
    pub fn is_settled(&self, now: Tick, timing: &ClusterTiming) -> bool {
        let silent = self.followers.iter().filter(|follower| now.0 >= follower.fetched_at.0 + timing.contact_ms);
        let silent_in_sync = silent.clone().filter(|follower| follower.is_in_sync).count();
        // A follower that still fetches may be cut off too, while the silent ones are enough to commit under a new
        // leader.
        let may_be_replaced =
            silent_in_sync > 0 && (silent_in_sync + 1 == self.in_sync_count() || silent.count() >= self.minimum);
        (self.high_watermark >= self.election_end || PlantedFault::SettledEarly.is_planted())
            && !may_be_replaced
            && !self.is_comparing()
    }

    /// Whether no record of an earlier epoch that this log lacks can be committed later, except after an unclean
    /// election.
    ///
    /// Before that, another replica may still have such records, and may lead next. A committed record of this epoch
    /// takes their place, as in Raft (Ongaro and Ousterhout 2014, section 5.4.2). An [`EpochStart`] in the row does the
    /// same without an offset.
    pub fn is_final(&self) -> bool {
        self.epoch == LeaderEpoch(0)
            || self.high_watermark > self.election_end
            || self.epoch_start.is_some_and(|start| start.epoch == self.epoch)
    }

    /// Makes it propose the start of its epoch, unless it becomes [final](Self::is_final) without that.
    pub fn request_final(&mut self) {
        self.is_final_requested = true;
    }

    /// Whether enough replicas are in sync for `acks=all`.
    pub fn has_minimum(&self) -> bool {
        self.in_sync_count() >= self.minimum
    }

    /// The size of the in-sync set, the leader included.
    pub fn in_sync_count(&self) -> usize {
        1 + self.followers.iter().filter(|follower| follower.is_in_sync).count()
    }

    /// Compaction must keep the tombstones and markers at or above this offset.
    pub fn compaction_bound(&self) -> Option<Offset> {
        self.followers.iter().filter_map(|follower| follower.from).min()
    }

    /// The epoch in which it leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    fn belongs_in_sync(&self, follower: &Progress, now: Tick, timing: &ClusterTiming) -> bool {
        // A silent follower leaves even if it lacks nothing: else the leader of an idle partition would never settle
        // again.
        if follower.is_in_sync {
            return now.0 < follower.complete_at.0 + timing.replica_lag_ms;
        }
        !follower.is_draining
            && !self.is_comparing()
            && now.0 < follower.fetched_at.0 + timing.contact_ms.min(timing.replica_lag_ms)
            && follower.from >= Some(self.high_watermark)
            && (follower.from >= Some(self.election_end) || PlantedFault::AddedBelowElectionEnd.is_planted())
    }

    /// `epoch_start` only prevents a hand-over. In-sync and eligible replicas can still be elected, so they must have
    /// cut their logs.
    fn can_store_epoch_start(&self) -> bool {
        let mut electable = self.followers.iter().filter(|follower| follower.is_in_sync || follower.is_eligible);
        self.is_final_requested
            && !self.is_final()
            && !self.is_comparing()
            && self.high_watermark >= self.election_end
            && (electable.all(|follower| follower.from.is_some()) || PlantedFault::EpochStartBeforeCuts.is_planted())
    }

    fn is_proposed(&self, node: NodeId) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.members.iter().any(|(member, _)| *member == node))
    }

    fn follower(&self, node: NodeId) -> Option<&Progress> {
        self.followers.iter().find(|follower| follower.node == node)
    }
}

impl LeaderLog {
    fn divergence(&self) -> Divergence {
        let (epoch, end) = self.epoch_end.unzip();
        Divergence { epoch, end: end.unwrap_or(self.start) }
    }
}

impl Progress {
    fn note(&mut self, from: Offset, log_end: Offset, now: Tick) {
        self.from = Some(from);
        self.fetched_at = now;
        if from >= self.goal.1 {
            self.complete_at = self.complete_at.max(if from >= log_end { now } else { self.goal.0 });
            self.goal = (now, log_end);
        }
    }
}
