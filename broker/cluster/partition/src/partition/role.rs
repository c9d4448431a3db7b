//! Whether a replica leads or follows, as the metadata say, and when it gives up its copy.
//!
//! A role begins only while the log is held, so no append or copy is under way then. The log is locked before the
//! replica's state.
//! Not here: the rules (`levada_replication`), and what leaders and followers do (`leading`, `following`).

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_log::{PartitionLog, StorageError};
use levada_model::{ClusterError, Incarnation, LeaderEpoch, NodeId, Offset, TopicName};
use levada_replication::{ClusterTiming, Follower, Leader, LogTrust, PartitionImage, PlantedFault, RowView, TierFacts};
use tokio::time::timeout;

use super::following::Following;
use crate::{ChangedPartitions, Partition};

/// How long a request waits for a leader that is not settled.
pub(super) const SETTLE_WAIT: Duration = Duration::from_secs(1);

/// What one image of the metadata says about a replica.
#[derive(Clone, Copy, Debug)]
pub struct Assignment<'a> {
    pub node: NodeId,
    /// The node's newest registration.
    pub incarnation: Incarnation,
    /// The name of the partition's topic.
    pub topic: &'a TopicName,
    pub view: RowView<'a>,
    pub tier: TierFacts,
}

/// The state of a partition as a replica.
#[derive(Default)]
pub(super) struct Replica {
    pub(super) role: Role,
    trust: LogTrust,
    /// Whether another replica has all that is committed.
    pub(super) can_resign: bool,
    /// The number of in-sync replicas that `acks=all` needs.
    minimum: usize,
    has_others: bool,
    /// The last unclean election that needs no report any more.
    known_election: Option<LeaderEpoch>,
    /// While a compaction replaces segments: the end of the tombstones and markers that it removes.
    pub(super) dropping_end: Offset,
    /// The fetches of followers that wait for this partition.
    pub(super) watchers: Vec<Weak<ChangedPartitions>>,
}

#[derive(Default)]
pub(super) enum Role {
    /// The node is no longer a replica, or the leader is another incarnation of this node.
    #[default]
    Idle,
    Leading(Leader),
    Following(Following),
    /// The replica's copy is damaged. It has not led or fetched since this epoch.
    Resigning(LeaderEpoch),
}

impl Assignment<'_> {
    fn is_leader(&self) -> bool {
        let row = self.view.row;
        // The only replica needs no registration, which a full disk could prevent.
        self.view.is_led_by(self.node, self.incarnation) || (row.leader == Some(self.node) && row.replicas.len() == 1)
    }
}

impl Replica {
    pub(super) fn new(was_missing: bool, known_election: Option<LeaderEpoch>) -> Self {
        let trust = if was_missing { LogTrust::Missing } else { LogTrust::Unchecked };
        Self { trust, known_election, ..Self::default() }
    }

    pub(super) fn leader(&self) -> Option<&Leader> {
        if let Role::Leading(leader) = &self.role { Some(leader) } else { None }
    }
}

impl Partition {
    /// Takes the role that a newer image gives it. Results that wait for the high watermark become errors if it does
    /// not lead any more, or has too few in-sync replicas. Blocks.
    ///
    /// # Errors
    /// When the log cannot be read or synced. A leadership has ended all the same.
    pub fn assign(&self, assignment: &Assignment<'_>) -> Result<(), Arc<StorageError>> {
        let mut log = self.log.lock();
        let led_in = self.leads_in();
        // A proposal to drop the partition counts only in its epoch.
        if assignment.view.row.leader_epoch != self.leader_epoch() {
            self.cancel_dropping();
        }
        self.set_tier(assignment.tier);
        let begins_to_lead = assignment.is_leader() && led_in != Some(assignment.view.row.leader_epoch);
        let continued = match log.as_mut() {
            Some(log) if begins_to_lead => self.continue_store(log, assignment),
            _ => Ok(()),
        };
        let changed = continued.and_then(|()| self.change_role(assignment, log.as_mut()));
        self.announce_role();
        changed?;
        self.report_unclean_election(assignment);
        let Some(log) = &mut *log else { return Ok(()) };
        log.allow_unsynced_rolls(self.page_cache.load(Ordering::Acquire));
        if self.leads_in() > led_in && self.directory.fenced().is_none() {
            self.flush(log)?;
        }
        self.report_safe_end(&log.marks());
        Ok(())
    }

    /// The epoch in which this replica leads, if it does.
    pub fn leads_in(&self) -> Option<LeaderEpoch> {
        self.replica.lock().leader().map(Leader::epoch)
    }

    /// Like [`leads_in`](Self::leads_in), if the leader accepts appends. It does not while its log may be stale.
    pub fn appends_in(&self) -> Option<LeaderEpoch> {
        self.replica.lock().leader().filter(|leader| !leader.is_comparing()).map(Leader::epoch)
    }

    /// Whether this replica leads, and still compares its log with those of its followers.
    pub fn is_comparing(&self) -> bool {
        self.replica.lock().leader().is_some_and(Leader::is_comparing)
    }

    /// Like [`leads_in`](Self::leads_in), if the leader may also say that nothing is committed above its high
    /// watermark.
    pub fn settled_in(&self) -> Option<LeaderEpoch> {
        let replica = self.replica.lock();
        let leader = replica.leader()?;
        if replica.can_resign && self.is_damaged() {
            return None;
        }
        (!replica.has_others || leader.is_settled(self.directory.tick(), self.timing())).then(|| leader.epoch())
    }

    /// Waits for a second at most until this replica is a settled leader. Returns its epoch.
    ///
    /// # Errors
    /// When it does not lead, or does not settle in time.
    pub async fn wait_until_settled(&self) -> Result<LeaderEpoch, ClusterError> {
        if let Some(epoch) = self.settled_in() {
            return Ok(epoch);
        }
        let settled = self.role_changes.wait_for(|()| match self.leads_in() {
            Some(_) => self.settled_in().map(Ok),
            None => Some(Err(ClusterError::leader_moved(self.index))),
        });
        timeout(SETTLE_WAIT, settled).await.unwrap_or_else(|_| Err(ClusterError::leader_settling(self.index)))
    }

    /// Like [`wait_until_settled`](Self::wait_until_settled), but also waits until all accepted appends are committed,
    /// even those answered earlier: with `acks=leader`, or as an error with a possible effect.
    ///
    /// # Errors
    /// Also when too few replicas are in sync to commit them.
    pub async fn wait_until_committed(self: &Arc<Self>) -> Result<LeaderEpoch, ClusterError> {
        let epoch = self.wait_until_settled().await?;
        if PlantedFault::SettledEarly.is_planted() {
            return Ok(epoch);
        }
        let end = self.committing.safe_end();
        if let Some(barrier) = self.append_barrier() {
            barrier.results().await;
        }
        if self.leads_in() != Some(epoch) {
            return Err(ClusterError::leader_moved(self.index));
        }
        match self.check_in_sync() {
            Err(error) if self.high_watermark() < self.committing.safe_end() => Err(error),
            _ if self.high_watermark() < end => Err(ClusterError::leader_settling(self.index)),
            _ => Ok(epoch),
        }
    }

    /// Whether the copy must be given up, because it is damaged or old and another replica has all that is committed.
    /// From then on it neither leads nor follows, and the caller proposes its resignation. Blocks if it has just found
    /// damage.
    pub fn resign_if_damaged(&self) -> bool {
        if self.must_resign() || self.replica.lock().leader().is_some_and(Leader::lacks_committed) {
            let _log = self.log.lock();
            self.resign();
        }
        matches!(self.replica.lock().role, Role::Resigning(_))
    }

    /// Whether this replica is damaged and another has all that is committed. Then readers must not accept a gap from
    /// this one.
    pub fn must_resign(&self) -> bool {
        self.is_damaged() && self.replica.lock().can_resign
    }

    /// Whether the row shows the resignation of this copy, so that it can be replaced by an empty one.
    pub fn has_resigned(&self, node: NodeId, row: &PartitionImage) -> bool {
        matches!(self.replica.lock().role, Role::Resigning(stopped_in) if row.has_resigned(node, stopped_in))
    }

    /// Stops leading or following, unless no other replica has all that is committed. The caller holds the log.
    pub(super) fn resign(&self) {
        let mut replica = self.replica.lock();
        if replica.can_resign && !matches!(replica.role, Role::Resigning(_)) {
            replica.role = Role::Resigning(self.leader_epoch());
            drop(replica);
            self.announce_role();
        }
    }

    /// Ends the role of a replica that drops its log. Results that wait must fail before the high watermark passes
    /// their offsets.
    pub(super) fn give_up_log(&self, assignment: &Assignment<'_>) {
        let mut replica = self.replica.lock();
        replica.trust = match replica.trust.follow(assignment.node, assignment.view.row, replica.leader()) {
            LogTrust::Checked => LogTrust::Unchecked,
            trust => trust,
        };
        replica.role = Role::Idle;
        drop(replica);
        self.announce_role();
    }

    /// Checks that this replica leads, and that enough replicas are in sync for `acks=all`.
    pub(super) fn check_in_sync(&self) -> Result<(), ClusterError> {
        let replica = self.replica.lock();
        match replica.leader() {
            Some(leader) if leader.has_minimum() && leader.is_comparing() => {
                Err(ClusterError::leader_settling(self.index))
            }
            Some(leader) if leader.has_minimum() => Ok(()),
            Some(leader) => Err(ClusterError::not_enough_replicas(self.index, leader.in_sync_count(), replica.minimum)),
            None => Err(ClusterError::leader_moved(self.index)),
        }
    }

    /// Whether records are as safe as the topic promises when they are written, and not only when they are synced.
    pub(super) fn is_safe_unsynced(&self) -> bool {
        self.page_cache.load(Ordering::Acquire)
            || (PlantedFault::AckBeforeSync.is_planted() && self.leads_in().is_none())
            || (PlantedFault::UnsyncedLeaderEnd.is_planted() && self.leads_in().is_some())
    }

    pub(super) fn timing(&self) -> &ClusterTiming {
        self.directory.timing()
    }

    /// Notifies all that wait for the role, or depend on it.
    pub(super) fn announce_role(&self) {
        if let Err(error) = self.check_in_sync() {
            self.committing.fail_waiting(&error.or_possible(true).into());
        }
        self.role_changes.modify(|()| ());
    }

    fn is_damaged(&self) -> bool {
        !self.is_available() || self.damage_count() > 0
    }

    fn change_role(
        &self,
        assignment: &Assignment<'_>,
        log: Option<&mut PartitionLog>,
    ) -> Result<(), Arc<StorageError>> {
        let Assignment { node, view, .. } = *assignment;
        let epoch = view.row.leader_epoch;
        let now = self.directory.tick();
        let is_follower = view.row.leader != Some(node) && view.row.replicas.contains(&node);
        let mut replica = self.replica.lock();
        self.leader_epoch.store(epoch.0, Ordering::Release);
        replica.can_resign = view.row.can_resign(node);
        replica.minimum = view.row.minimum(view.rules);
        replica.has_others = view.row.replicas.len() > 1;
        replica.trust = replica.trust.follow(node, view.row, replica.leader());
        replica.role = match (std::mem::take(&mut replica.role), log) {
            (Role::Resigning(stopped_in), _) if replica.can_resign => Role::Resigning(stopped_in),
            _ if replica.can_resign && self.is_damaged() => Role::Resigning(epoch),
            (Role::Leading(mut leader), _) if assignment.is_leader() && leader.epoch() == epoch => {
                self.count_in_sync_change(leader.in_sync_count(), view.row.isr.len());
                leader.update(view, now);
                Role::Leading(leader)
            }
            (_, log) if assignment.is_leader() => {
                tracing::debug!(%node, path = %self.path.display(), %epoch, end = %self.log_end(), "the replica leads");
                let committed =
                    self.high_watermark().max(log.map(|log| log.marks().high_watermark).unwrap_or_default());
                Role::Leading(Leader::new(node, view, self.log_end(), committed, replica.trust, now))
            }
            (Role::Following(mut following), _) if is_follower => {
                if following.rules.epoch() != epoch {
                    following.rules = Follower::new(view.row);
                }
                Role::Following(following)
            }
            (_, Some(log)) if is_follower => {
                tracing::debug!(%node, path = %self.path.display(), %epoch, end = %self.log_end(), "the replica follows");
                Role::Following(self.begin_following(view.row, log)?)
            }
            _ => Role::Idle,
        };
        Ok(())
    }

    /// The winner of an unclean election reports it once, before its first append. The caller holds the log.
    fn report_unclean_election(&self, assignment: &Assignment<'_>) {
        let Some(epoch) = assignment.view.row.unclean else { return };
        let is_new = self.replica.lock().known_election.replace(epoch) < Some(epoch);
        // A log with batches of that epoch has continued after the election, before this process began.
        if !is_new || !assignment.is_leader() || self.reader.last_epoch().is_ok_and(|last| last >= Some(epoch)) {
            return;
        }
        self.directory.counters().unclean_elections.add(1);
        tracing::warn!(
            topic = %assignment.topic, partition = %self.index, %epoch, first_reused_offset = %self.log_end(),
            "unclean election: acknowledged records may be lost, and new records get their offsets"
        );
    }

    fn count_in_sync_change(&self, before: usize, after: usize) {
        let counters = self.directory.counters();
        counters.isr_expands.add(after.saturating_sub(before) as u64);
        counters.isr_shrinks.add(before.saturating_sub(after) as u64);
    }
}
