//! The offsets of a group: commits, offsets of open transactions, and expiry.
//!
//! An offset in a transaction takes effect at its own position in the log, as if its record were outside of a
//! transaction. So the committed offset is always the one that compaction would keep. A later record of the same
//! partition wins, whichever transaction ends first. A record outside of transactions therefore replaces all pending
//! offsets of its partition: a commit, or the tombstone of a deleted group or topic.
//!
//! Offsets of a group without members expire, except those of processors, once retention has removed the records at and
//! after each of them. The group checks this each time that `offsets_retention_ms` has passed. That time starts when
//! the last member leaves, or at the last commit to a group without members. It is measured in ticks; after a restart
//! the part before it comes from the time of day. Each expired offset becomes a note: a member that joins later learns
//! why it starts again. A group that has only such notes is not listed, and is deleted after the same time again.

use std::collections::{BTreeMap, BTreeSet};

use levada_extension::TopicPartition;
use levada_model::{MemberId, PartitionIndex, ProducerId, Rate, Timestamp, TopicId};

use super::members::RequestKind;
use super::{Context, Group, Timer};
use crate::records::{GroupRecord, Key, MemberRecord, OffsetRecord};
use crate::timers::{after, after_stored};
use crate::{
    AddOffsetsError, CommitResults, Committed, CoordinatorRecord, DeleteError, MemberCommit, Reading, ReadingOrigin,
    Refusal, StandaloneError, TopicsView, TransactionOutcome,
};

impl Group {
    /// A member commits offsets.
    pub(crate) fn commit(
        &mut self,
        ctx: &mut Context<'_>,
        member: &MemberId,
        commits: Vec<MemberCommit>,
    ) -> CommitResults {
        self.note_request(ctx, member, RequestKind::Other);
        let record = self.members.get(member).expect("only members commit");
        let checked: Vec<_> = commits.iter().map(|commit| check_commit(record, commit)).collect();
        let mut results = Vec::with_capacity(commits.len());
        for (commit, checked) in commits.into_iter().zip(checked) {
            results.push(checked.map(|()| self.store(ctx, commit)));
        }
        results
    }

    pub(crate) fn last_commit(&self, at: TopicPartition) -> Option<&Committed> {
        self.offsets.get(&at)?.committed()
    }

    /// The committed offsets with their rates.
    pub(crate) fn readings(&self, now: Timestamp) -> Vec<Reading> {
        let readings = self.committed().into_iter().map(|(at, committed)| {
            let rate = self.meters.get(&at).map_or(Some(Rate::STOPPED), |meter| meter.rate(now));
            Reading { at, next: committed.offset, rate, origin: ReadingOrigin::Commit }
        });
        readings.collect()
    }

    /// Notes the offset of a partition after each change of it.
    pub(super) fn measure(&mut self, at: TopicPartition) {
        match self.offsets.get(&at).and_then(OffsetRecord::committed) {
            Some(committed) => self.meters.entry(at).or_default().note(committed.committed_at, committed.offset),
            None => drop(self.meters.remove(&at)),
        }
    }

    /// A client that is not a member commits offsets.
    pub(crate) fn commit_standalone(
        &mut self,
        ctx: &mut Context<'_>,
        topics: &dyn TopicsView,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), StandaloneError> {
        if self.active() > 0 {
            return Err(StandaloneError::Active(self.active()));
        }
        for (partition, committed) in commits {
            // Processors commit an offset of each partition before they read it, so they need no start.
            if !self.name.is_internal() {
                self.fix_start(ctx, topics, partition.topic, None);
            }
            self.offsets.insert(partition, OffsetRecord::Committed(committed));
        }
        self.start_retention(ctx);
        Ok(())
    }

    /// Stores an accepted commit. Returns the committed offset, which is the old one if a cursor is lower.
    fn store(&mut self, ctx: &Context<'_>, commit: MemberCommit) -> Committed {
        let current = self.offsets.get(&commit.partition).and_then(OffsetRecord::committed);
        if let Some(current) = current.filter(|current| commit.epoch.is_some() && current.offset >= commit.offset) {
            return current.clone();
        }
        let committed = Committed {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            committed_at: ctx.now.time.latest,
            metadata: String::new(),
        };
        self.offsets.insert(commit.partition, OffsetRecord::Committed(committed.clone()));
        committed
    }
}

/// Whether a member owns a partition, also while it is being revoked.
pub(super) fn is_owned(member: &MemberRecord, partition: &TopicPartition) -> bool {
    member.partitions.get(partition).is_some_and(|entry| entry.ownership.epoch().is_some())
}

/// Accepts a commit if the member owns the partition, and has owned it without a break since it received the records.
fn check_commit(member: &MemberRecord, commit: &MemberCommit) -> Result<(), Refusal> {
    let held = member.partitions.get(&commit.partition).and_then(|entry| entry.ownership.epoch());
    match (held, commit.epoch) {
        (None, _) => Err(Refusal::NotOwned),
        (Some(held), Some(delivered)) if held != delivered => Err(Refusal::LostSince),
        (Some(_), _) => Ok(()),
    }
}

/// Offsets of open transactions.
#[derive(Clone, Debug, Default)]
pub(super) struct Pending {
    /// The offsets, sorted by partition and then in the order of the log.
    offsets: BTreeMap<LogPosition, PendingOffset>,
    by_producer: BTreeMap<ProducerId, BTreeSet<LogPosition>>,
    next: u64,
}

/// A partition, and a number that increases with the position in the log.
type LogPosition = (TopicPartition, u64);

#[derive(Clone, Debug)]
struct PendingOffset {
    producer: ProducerId,
    committed: Committed,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Whether the partition has pending offsets.
    pub(super) fn has(&self, partition: TopicPartition) -> bool {
        self.offsets.range((partition, 0)..=(partition, u64::MAX)).next().is_some()
    }

    /// The first partition with pending offsets, of this topic or of a later one.
    pub(super) fn first_from(&self, topic: TopicId) -> Option<TopicPartition> {
        let first = TopicPartition { topic, partition: PartitionIndex(0) };
        self.offsets.range((first, 0)..).next().map(|((partition, _), _)| *partition)
    }

    /// The partitions, possibly with duplicates.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.offsets.keys().map(|(partition, _)| *partition)
    }

    /// When the offsets were written.
    pub(super) fn written_at(&self) -> impl Iterator<Item = Timestamp> {
        self.offsets.values().map(|pending| pending.committed.committed_at)
    }

    /// Adds an offset that was just written to the log.
    fn insert(&mut self, producer: ProducerId, partition: TopicPartition, committed: Committed) {
        let of_partition = self.offsets.range((partition, 0)..=(partition, u64::MAX));
        let own =
            of_partition.filter(|(_, pending)| pending.producer == producer).map(|(position, _)| *position).next();
        own.into_iter().for_each(|position| self.remove(position));
        let position = (partition, self.next);
        self.next += 1;
        self.offsets.insert(position, PendingOffset { producer, committed });
        self.by_producer.entry(producer).or_default().insert(position);
    }

    /// Removes the earlier offsets of the partition, since a later one takes effect.
    fn supersede(&mut self, (partition, before): LogPosition) {
        let earlier = self.offsets.range((partition, 0)..(partition, before)).map(|(position, _)| *position);
        earlier.collect::<Vec<_>>().into_iter().for_each(|position| self.remove(position));
    }

    /// A record outside of transactions was written. Removes all pending offsets of the partition; returns whether it
    /// had any.
    pub(super) fn supersede_all(&mut self, partition: TopicPartition) -> bool {
        let had_some = self.has(partition);
        self.supersede((partition, u64::MAX));
        had_some
    }

    fn remove(&mut self, position: LogPosition) {
        let pending = self.offsets.remove(&position).expect("the caller has found it");
        let positions = self.by_producer.get_mut(&pending.producer).expect("both indexes agree");
        positions.remove(&position);
        if positions.is_empty() {
            self.by_producer.remove(&pending.producer);
        }
    }

    fn take(&mut self, producer: ProducerId) -> Vec<(LogPosition, Committed)> {
        let positions = self.by_producer.remove(&producer).unwrap_or_default();
        let mut offsets = Vec::with_capacity(positions.len());
        for position in positions {
            offsets.push((position, self.offsets.remove(&position).expect("both indexes agree").committed));
        }
        offsets
    }
}

impl Group {
    /// The number of offsets in open transactions.
    pub(crate) fn pending(&self) -> usize {
        self.pending.offsets.len()
    }

    /// Checks whether a member, or (none) a client that is not a member, may add offsets of these partitions to a
    /// transaction.
    pub(crate) fn check_pending(
        &mut self,
        ctx: &Context<'_>,
        member: Option<&MemberId>,
        commits: &[(TopicPartition, Committed)],
    ) -> Result<(), AddOffsetsError> {
        let Some(member) = member else {
            return match self.active() {
                0 => Ok(()),
                active => Err(StandaloneError::Active(active).into()),
            };
        };
        self.check_member(member)?;
        self.note_request(ctx, member, RequestKind::Other);
        let record = self.members.get(member).expect("just checked");
        let not_held = commits.iter().enumerate().filter(|(_, (partition, _))| !is_owned(record, partition));
        let not_held: Vec<_> = not_held.map(|(position, _)| position).collect();
        if not_held.is_empty() { Ok(()) } else { Err(AddOffsetsError::NotOwned(not_held)) }
    }

    /// Adds offsets to a transaction. Returns their records. As a commit does, this restarts the retention time of a
    /// group without members.
    pub(crate) fn add_pending(
        &mut self,
        ctx: &Context<'_>,
        producer: ProducerId,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Vec<CoordinatorRecord> {
        let mut records = Vec::with_capacity(commits.len());
        for (partition, committed) in commits {
            let value = OffsetRecord::Committed(committed.clone()).encode();
            records.push(Key::Offset(partition).record(&self.name, Some(value)));
            self.pending.insert(producer, partition, committed);
        }
        if self.active() == 0 {
            self.start_retention(ctx);
        }
        records
    }

    /// Adds an offset of a transaction that was read from the log.
    pub(crate) fn load_pending(&mut self, producer: ProducerId, partition: TopicPartition, committed: Committed) {
        self.pending.insert(producer, partition, committed);
    }

    /// A producer's transaction has ended; the log has its marker already. Returns the owners of partitions that have
    /// no pending offsets any more.
    pub(crate) fn end_pending(&mut self, producer: ProducerId, outcome: TransactionOutcome) -> BTreeSet<MemberId> {
        let mut owners = BTreeSet::new();
        for (position, committed) in self.pending.take(producer) {
            if outcome == TransactionOutcome::Commit {
                self.pending.supersede(position);
                self.offsets.load(position.0, Some(OffsetRecord::Committed(committed)));
                self.measure(position.0);
            }
            if !self.pending.has(position.0) {
                owners.extend(self.owners.get(&position.0).cloned());
            }
        }
        owners
    }

    /// Replaces the pending offsets of these partitions by tombstones, so that no later commit restores them.
    pub(super) fn drop_pending(&mut self, is_unused: impl Fn(&TopicPartition) -> bool) {
        for partition in self.pending.partitions().filter(is_unused) {
            self.offsets.touch(partition);
        }
    }
}

impl Group {
    /// The last member has left.
    pub(super) fn last_member_left(&mut self, ctx: &Context<'_>) {
        self.cancel_rebalance();
        self.known_topics.clear();
        self.head.empty_since = Some(ctx.now.time.latest);
        self.start_retention(ctx);
    }

    pub(super) fn start_retention(&mut self, ctx: &Context<'_>) {
        if self.name.is_internal() {
            return;
        }
        let at = after(ctx.now.tick, ctx.options.offsets_retention_ms);
        self.timers.set(&Timer::Expiry, Some(at));
    }

    /// Continues the retention time after a restart.
    pub(super) fn continue_retention(&mut self, ctx: &Context<'_>) {
        if self.name.is_internal() {
            return;
        }
        let written = self.offsets.values().map(OffsetRecord::written_at);
        let since =
            written.chain(self.pending.written_at()).chain(self.head.empty_since).max().unwrap_or(ctx.now.time.latest);
        let at = after_stored(ctx.now, since, ctx.options.offsets_retention_ms);
        self.timers.set(&Timer::Expiry, Some(at));
    }

    /// The retention time has passed. If a transaction with offsets of the group is open, the time starts again: the
    /// transaction will commit them, or end by its own time-out. It also starts again while one of the offsets
    /// still leads to records, because a group without offsets would skip or repeat records.
    pub(super) fn expire(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView) {
        let committed = self.committed();
        if !self.pending.is_empty() || committed.iter().any(|(at, position)| topics.retains(*at, position.offset)) {
            self.start_retention(ctx);
            return;
        }
        if committed.is_empty() {
            self.erase();
            return;
        }
        self.forget_starts(|_| true);
        for partition in committed.into_keys() {
            self.offsets.insert(partition, OffsetRecord::Expired(ctx.now.time.latest));
        }
        self.start_retention(ctx);
    }

    /// Deletes the group with the offsets of open transactions, if it has no members.
    pub(crate) fn delete(&mut self) -> Result<(), DeleteError> {
        if !self.is_listed() {
            return Err(DeleteError::NotFound);
        }
        if self.active() > 0 {
            return Err(DeleteError::Active(self.active()));
        }
        self.erase();
        Ok(())
    }

    fn erase(&mut self) {
        self.drop_pending(|_| true);
        let partitions: Vec<_> = self.offsets.keys().copied().collect();
        partitions.iter().for_each(|partition| drop(self.offsets.remove(partition)));
        self.forget_starts(|_| true);
        self.head = GroupRecord::default();
        self.timers.set(&Timer::Expiry, None);
    }
}
