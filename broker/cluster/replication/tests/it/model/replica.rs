//! A node of the model: a log in memory, driven by the real `Leader` and `Follower` as the engine drives them.
//!
//! A record at an even offset opens a transaction, and the next record is its marker. Compaction removes both together.

use levada_model::{Incarnation, LeaderEpoch, NodeId, Offset, Tick};
use levada_replication::{
    Cut, Fetch, FetchVerdict, Follower, FollowerLog, Leader, LeaderLog, LogTrust, PlantedFault, RowView,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Record {
    pub(super) epoch: LeaderEpoch,
    /// No other record has it.
    pub(super) id: u8,
    pub(super) is_compacted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Response {
    pub(super) fetch: Fetch,
    verdict: FetchVerdict,
    high_watermark: Offset,
    records: Vec<Record>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Role {
    #[default]
    Idle,
    Leader(Leader),
    Follower(Follower),
    /// The replica has found damage, and stopped in this epoch.
    Resigning(LeaderEpoch),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Replica {
    pub(super) id: NodeId,
    pub(super) incarnation: Incarnation,
    pub(super) is_down: bool,
    pub(super) has_lost_power: bool,
    pub(super) is_page_cache: bool,
    /// The number of its image.
    pub(super) image: usize,
    pub(super) role: Role,
    pub(super) trust: LogTrust,
    pub(super) log: Vec<Record>,
    pub(super) synced: usize,
    /// Whether an append waits for its sync.
    pub(super) is_syncing: bool,
    pub(super) high_watermark: Offset,
    pub(super) serial: u64,
}

impl Replica {
    pub(super) fn follow_image(&mut self, view: RowView<'_>, now: Tick) {
        let epoch = view.row.leader_epoch;
        self.trust = self.trust.follow(self.id, view.row, self.leader());
        if let Role::Resigning(stopped_in) = self.role {
            let has_left = PlantedFault::ResignationKeepsEpoch.is_planted() && !view.row.has_committed(self.id);
            if has_left || view.row.has_resigned(self.id, stopped_in) {
                self.truncate(0);
            } else if view.row.can_resign(self.id) {
                return;
            }
        }
        match &mut self.role {
            _ if !view.row.replicas.contains(&self.id) => {
                self.truncate(0);
                self.role = Role::Idle;
            }
            Role::Follower(follower) if follower.epoch() == epoch => (),
            _ if !view.is_led_by(self.id, self.incarnation) => self.role = Role::Follower(Follower::new(view.row)),
            Role::Leader(leader) if leader.epoch() == epoch => leader.update(view, now),
            _ => {
                self.is_syncing |= !PlantedFault::NewLeaderUnsynced.is_planted();
                self.role = Role::Leader(Leader::new(self.id, view, self.end(), self.high_watermark, self.trust, now));
            }
        }
    }

    pub(super) fn advance(&mut self) {
        let safe_end =
            if PlantedFault::UnsyncedLeaderEnd.is_planted() { self.end() } else { offset(self.safe().len()) };
        if let Role::Leader(leader) = &mut self.role {
            self.high_watermark = leader.advance(safe_end);
        }
    }

    pub(super) fn begin_fetch(&mut self) -> Option<Fetch> {
        let Role::Follower(follower) = &mut self.role else { return None };
        self.serial += 1;
        follower.begin_fetch(self.serial);
        let epoch = follower.epoch();
        let last_epoch = self.log.last().map(|record| record.epoch);
        if !self.is_page_cache && !PlantedFault::AckBeforeSync.is_planted() {
            self.sync();
        }
        Some(Fetch {
            node: self.id,
            incarnation: self.incarnation,
            serial: self.serial,
            epoch,
            from: self.end(),
            last_epoch,
            high_watermark: self.high_watermark,
        })
    }

    pub(super) fn answer(&mut self, fetch: Fetch, now: Tick) -> Option<Response> {
        let dropped = self.log.iter().rposition(|record| record.is_compacted).map(offset);
        let log = LeaderLog {
            start: Offset(0),
            end: self.end(),
            dropped,
            epoch_end: self.epoch_end(fetch.last_epoch),
            ..LeaderLog::default()
        };
        let Role::Leader(leader) = &mut self.role else { return None };
        let verdict = leader.on_fetch(&fetch, &log, now);
        self.advance();
        let records =
            if verdict == FetchVerdict::Batches { self.log[index(fetch.from)..].to_vec() } else { Vec::new() };
        Some(Response { fetch, verdict, high_watermark: self.high_watermark, records })
    }

    /// Returns false if the leader demands a cut of committed records.
    pub(super) fn receive(&mut self, response: &Response) -> bool {
        let Role::Follower(follower) = &mut self.role else { return true };
        if !follower.accept(response.fetch.serial, response.fetch.epoch) {
            return true;
        }
        let follower = *follower;
        match response.verdict {
            FetchVerdict::Batches if response.fetch.from == self.end() => {
                self.log.extend(&response.records);
                let safe_end = offset(self.safe().len());
                self.high_watermark = Follower::high_watermark(self.high_watermark, response.high_watermark, safe_end);
            }
            FetchVerdict::Diverged(divergence) => {
                let log = FollowerLog {
                    start: Offset(0),
                    high_watermark: self.high_watermark,
                    last_epoch: self.log.last().map(|record| record.epoch),
                    epoch_end: self.epoch_end(divergence.epoch).map(|(_, end)| end),
                    is_compacted: self.log.iter().any(|record| record.is_compacted),
                };
                match follower.cut(divergence, &log) {
                    Cut::To(end) => self.truncate(index(end)),
                    Cut::All => self.truncate(0),
                    Cut::Resign => return false,
                }
            }
            FetchVerdict::Restart => self.truncate(0),
            _ => (),
        }
        true
    }

    pub(super) fn compact(&mut self) {
        let bound = self.leader().and_then(Leader::compaction_bound).unwrap_or(self.high_watermark);
        let end = index(bound.min(self.high_watermark)).min(self.synced) / 2 * 2;
        self.log[..end].iter_mut().for_each(|record| record.is_compacted = true);
    }

    pub(super) fn sync(&mut self) {
        (self.synced, self.is_syncing) = (self.log.len(), false);
    }

    pub(super) fn stop(&mut self, loses_power: bool) {
        (self.is_down, self.is_syncing, self.role) = (true, false, Role::Idle);
        self.trust = LogTrust::Unchecked;
        if loses_power {
            self.has_lost_power = true;
            self.truncate(self.synced);
            // The checkpoint can be old.
            self.high_watermark = Offset(0);
        }
    }

    pub(super) fn leader(&self) -> Option<&Leader> {
        if let Role::Leader(leader) = &self.role { Some(leader) } else { None }
    }

    /// The records that are as safe as the topic promises.
    pub(super) fn safe(&self) -> &[Record] {
        if self.is_page_cache { &self.log } else { &self.log[..self.synced] }
    }

    pub(super) fn end(&self) -> Offset {
        offset(self.log.len())
    }

    fn epoch_end(&self, epoch: Option<LeaderEpoch>) -> Option<(LeaderEpoch, Offset)> {
        let last = self.log.iter().rposition(|record| Some(record.epoch) <= epoch)?;
        Some((self.log[last].epoch, offset(last + 1)))
    }

    fn truncate(&mut self, len: usize) {
        self.log.truncate(len);
        self.synced = self.synced.min(len);
        self.high_watermark = self.high_watermark.min(offset(len));
    }
}

pub(super) fn index(offset: Offset) -> usize {
    offset.0 as usize
}

fn offset(index: usize) -> Offset {
    Offset(index as u64)
}
