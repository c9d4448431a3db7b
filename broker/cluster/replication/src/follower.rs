//! A follower of one partition in one epoch: which response counts, where its log is cut, and its high watermark.
//!
//! Not here: the checks of batches, which the log makes when it stores them.

use levada_model::{LeaderEpoch, Offset};

use crate::faults::PlantedFault;
use crate::leader::Divergence;
use crate::row::PartitionImage;

/// The state of a follower. A new epoch needs a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Follower {
    epoch: LeaderEpoch,
    unclean: Option<LeaderEpoch>,
    /// The serial of the fetch whose response it waits for.
    awaited: Option<u64>,
}

/// What the follower's log has when it has diverged.
#[derive(Clone, Copy, Debug)]
pub struct FollowerLog {
    /// The local start.
    pub start: Offset,
    /// The follower's own high watermark.
    pub high_watermark: Offset,
    /// The epoch of the last batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// The end of the newest epoch that is not newer than the one of the [`Divergence`].
    pub epoch_end: Option<Offset>,
    /// Whether the topic is compacted.
    pub is_compacted: bool,
}

/// What a follower does with a log that has diverged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The follower removes the batches from this offset on. After an unclean election this can lower its high
    /// watermark.
    To(Offset),
    /// The follower drops its whole log and copies from the leader's log start.
    All,
    /// The follower would lose committed records, so it truncates nothing and resigns.
    Resign,
}

impl Follower {
    /// Begins to follow in the row's epoch.
    pub fn new(row: &PartitionImage) -> Self {
        Self { epoch: row.leader_epoch, unclean: row.unclean, awaited: None }
    }

    /// The epoch in which it follows.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Notes that a fetch is sent. The caller has made the whole log safe before, because the fetch acknowledges it.
    pub fn begin_fetch(&mut self, serial: u64) {
        self.awaited = Some(serial);
    }

    /// Whether a response counts: only that to the latest fetch, and only once. A late one could cut committed records.
    pub fn accept(&mut self, serial: u64, epoch: LeaderEpoch) -> bool {
        epoch == self.epoch
            && (self.awaited.take_if(|awaited| *awaited == serial).is_some() || PlantedFault::LateResponse.is_planted())
    }

    /// Decides the cut for an accepted response. The next fetch may find an earlier divergence.
    pub fn cut(&self, divergence: Divergence, log: &FollowerLog) -> Cut {
        if PlantedFault::CutToHighWatermark.is_planted() {
            return Cut::To(log.high_watermark);
        }
        let end = match divergence.epoch {
            Some(_) => divergence.end.min(log.epoch_end.unwrap_or(log.start).max(log.start)),
            None => divergence.end,
        };
        if end >= log.high_watermark.max(log.start) {
            Cut::To(end)
        } else if log.last_epoch >= self.unclean {
            Cut::Resign
        } else if log.is_compacted || end < log.start {
            // Compaction may have removed records in favour of those that the cut removes.
            Cut::All
        } else {
            Cut::To(end)
        }
    }

    /// The high watermark after an accepted response with batches, also with none. No other response moves it: before a
    /// cut the log can have other records at the same offsets.
    pub fn high_watermark(own: Offset, of_leader: Offset, safe_end: Offset) -> Offset {
        own.max(of_leader.min(safe_end))
    }
}
