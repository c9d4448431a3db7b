//! A leader whose log may be an old copy compares it with those of its followers, and hands over to a longer one.
//!
//! Meanwhile it stores and commits nothing. It hands over only to a log that has all committed records if its own has.
//! So the comparison is harmless with sound disks, where a longer log only has records that were never acknowledged.
//! But it must not bring back records that a final leader has reported as missing.

use levada_model::{LeaderEpoch, NodeId, Offset, Tick};

use super::{Divergence, Fetch, Leader, LeaderLog, Progress};
use crate::faults::PlantedFault;
use crate::row::PartitionImage;
use crate::timing::ClusterTiming;
use crate::transitions::IsrProposal;

/// What a running replica knows about its own log. The metadata cannot know what happened to a disk while its node was
/// down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum LogTrust {
    /// The log may lack committed records.
    #[default]
    Unchecked,
    /// The log's directory was missing when the node started.
    Missing,
    /// As the leader, the replica has learned that records up to this end are committed, and it did not have them all.
    Lacks(Offset),
    /// The replica was in sync after its log was opened, and has been in sync or eligible from then on.
    Checked,
}

/// A comparison that has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Comparison {
    /// The start of the wait for live followers that are silent. `None` when the leader no longer waits for them.
    waits_since: Option<Tick>,
    is_log_missing: bool,
    /// The end of the committed records that the leader lacks, if it knows of any. Then only a new epoch ends the
    /// comparison.
    lacks_until: Option<Offset>,
}

/// A follower's log at its first fetch. The greatest is the best successor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum ComparedLog {
    #[default]
    Unknown,
    NoSuccessor,
    /// The follower's log is longer, with this last epoch and end. It gets no reply, so it stays as it is.
    Longer(Option<LeaderEpoch>, Offset),
}

impl LogTrust {
    /// The trust with a newer row. `leader` is the replica's state so far, if it has led.
    #[must_use]
    pub fn follow(self, node: NodeId, row: &PartitionImage, leader: Option<&Leader>) -> Self {
        let is_new = row.leader_epoch == LeaderEpoch(0);
        let follows_in_sync = row.isr.contains(&node) && row.leader != Some(node);
        if !row.has_committed(node) {
            Self::Unchecked
        } else if let Some(end) = leader.and_then(Leader::lacks_until) {
            Self::Lacks(end)
        } else if is_new || follows_in_sync || leader.is_some_and(|leader| !leader.is_comparing()) {
            Self::Checked
        } else {
            self
        }
    }
}

impl Comparison {
    pub(super) fn begin(
        node: NodeId,
        trust: LogTrust,
        row: &PartitionImage,
        log_end: Offset,
        now: Tick,
    ) -> Option<Self> {
        let is_needed =
            trust != LogTrust::Checked && row.replicas.len() > 1 && !PlantedFault::OldLogTrusted.is_planted();
        is_needed.then_some(Self {
            waits_since: Some(now),
            is_log_missing: trust == LogTrust::Missing,
            lacks_until: match trust {
                // If it cannot resign, it could wait for records that no replica has any more.
                LogTrust::Lacks(end) if log_end < end && row.can_resign(node) => Some(end),
                _ => None,
            },
        })
    }
}

impl Leader {
    /// Whether the leader compares its log with those of its followers. The caller must not append then.
    pub fn is_comparing(&self) -> bool {
        self.comparison.is_some()
    }

    /// Whether a follower has committed records that this log lacks. The caller resigns if it can.
    pub fn lacks_committed(&self) -> bool {
        self.lacks_until().is_some()
    }

    /// Notes what a fetch shows of the log of the follower with this index. Returns whether the fetch may get a reply.
    pub(super) fn compare(&mut self, index: usize, fetch: &Fetch, log: &LeaderLog) -> bool {
        let Divergence { epoch, end } = log.divergence();
        let is_ahead = match fetch.last_epoch {
            Some(_) => end == log.end && (fetch.from > end || (epoch.is_some() && epoch < fetch.last_epoch)),
            None => log.end == self.election_end && fetch.from > log.end,
        };
        // What an unclean election has given up stays lost, once its leader has begun to work.
        let may_count = is_ahead && (fetch.last_epoch >= self.unclean || (self.is_unclean() && self.is_comparing()));
        // A newer epoch alone is not enough: a later leader can have committed older records at its offsets.
        let continues_log = (epoch.is_some() && epoch == fetch.last_epoch)
            || log.end == self.start_at
            // It is empty and begins where the store ends. If the successor differs from the store, it drops its log.
            || (epoch.is_none() && Some(log.end) == log.stored_end)
            || PlantedFault::NewerEpochSucceeds.is_planted();
        let follower = self.followers[index];
        let longer = ComparedLog::Longer(fetch.last_epoch, fetch.from);
        if may_count && fetch.high_watermark > log.end {
            // After an unclean election that is expected, and no reason to wait if the follower dies.
            if !self.is_unclean() {
                let comparison = self.comparison.get_or_insert_default();
                comparison.lacks_until = comparison.lacks_until.max(Some(fetch.high_watermark));
            }
            self.followers[index].log = longer;
        } else if follower.log == ComparedLog::Unknown {
            let has_more = may_count && continues_log && !self.is_given_up(fetch.last_epoch, log.end);
            // One in sync has a current high watermark, and the controller may just have taken the leadership from it.
            let succeeds = !follower.is_in_sync && (has_more || (is_ahead && follower.is_eligible));
            self.followers[index].log =
                if succeeds && self.comparison.is_some() { longer } else { ComparedLog::NoSuccessor };
        }
        self.decide_comparison();
        !self.is_comparing() || self.followers[index].log == ComparedLog::NoSuccessor
    }

    /// Stops waiting for followers that have been silent for too long.
    pub(super) fn limit_comparison(&mut self, now: Tick, timing: &ClusterTiming) {
        if let Some(comparison) = &mut self.comparison {
            comparison.waits_since.take_if(|since| now.0 >= since.0 + timing.replica_lag_ms);
            self.decide_comparison();
        }
    }

    /// Ends the comparison or proposes a successor, if enough followers have fetched.
    pub(super) fn decide_comparison(&mut self) {
        if self.pending.is_some() || !self.comparison.is_some_and(|comparison| self.knows_enough(&comparison)) {
            return;
        }
        // A resignation leaves the partition to a replica that has all. The longest live log may not.
        if self.lacks_committed() && self.followers.iter().any(|follower| follower.is_in_sync || follower.is_eligible) {
            return;
        }
        let longer =
            self.followers.iter().filter(|follower| follower.log > ComparedLog::NoSuccessor && !follower.is_draining);
        match longer.max_by_key(|follower| follower.log) {
            Some(&Progress { node, incarnation, .. }) => {
                let members = vec![(node, incarnation)];
                self.pending = Some(IsrProposal { epoch: self.epoch, members, epoch_start: None });
            }
            None if self.lacks_committed() => (),
            None => self.comparison = None,
        }
    }

    fn knows_enough(&self, comparison: &Comparison) -> bool {
        let mut known = self.followers.iter().filter(|follower| follower.log != ComparedLog::Unknown);
        // With fewer, nothing could be committed anyway. An unclean election does not wait for dead nodes.
        let needed = if self.is_unclean() { 0 } else { self.minimum - 1 };
        let waits = comparison.waits_since.is_some()
            && self.followers.iter().any(|follower| follower.is_live && follower.log == ComparedLog::Unknown);
        (!waits && known.clone().count() >= needed.max(comparison.is_log_missing.into()))
            || known.any(|follower| follower.is_in_sync)
    }

    /// Whether the row says that records of this epoch from this offset on will never be committed.
    fn is_given_up(&self, epoch: Option<LeaderEpoch>, from: Offset) -> bool {
        self.epoch_start.zip(epoch).is_some_and(|(start, epoch)| epoch < start.epoch && from >= start.offset)
            && !PlantedFault::EpochStartIgnored.is_planted()
    }

    fn lacks_until(&self) -> Option<Offset> {
        self.comparison?.lacks_until
    }

    fn is_unclean(&self) -> bool {
        self.unclean == Some(self.epoch)
    }
}
