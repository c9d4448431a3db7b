//! Which records a worker gets: first the open ones that are ready, then those of the outline, from the partitions in
//! turn.
//!
//! Records of an outline that must wait are opened without a lock, so that the records after them can be delivered. So
//! are the records that a probe passes.

use std::collections::BTreeSet;
use std::ops::Range;

use levada_extension::TopicPartition;
use levada_model::{LockId, Offset, limits};

use super::Queue;
use super::outline::Span;
use super::runs::Run;
use crate::records::{RunRecord, RunState};
use crate::timers::{after, at_time};
use crate::{DeliveredRun, Due, Now, QueueDelivery, QueueLimit, QueueReceive, QueueRefusal, QueueScope};

/// From this delivery count on, a last delivery comes alone, so a record that crashes workers takes no others along.
const ALONE_FROM_DELIVERY: u16 = 3;

/// What the header of `delay.header` may have.
const TIME_FORMS: &str =
    "a date like 2026-01-31T12:00:00Z, or milliseconds since 1970 (not seconds, microseconds or a duration)";

/// A delivery that is being filled. The default one takes no record.
#[derive(Default)]
struct Filling {
    lock: LockId,
    lock_ms: u64,
    whole_batches: bool,
    /// Whether it opens all records without a lock, to select one afterwards.
    is_probe: bool,
    records_left: u64,
    bytes_left: u64,
    runs: Vec<DeliveredRun>,
}

/// What becomes of the first record of an outline.
enum Fate {
    Delivered,
    /// The record is opened without a lock.
    Waiting(RunState),
    Discarded,
    Lost,
}

impl Filling {
    /// How many more records of this size it takes.
    fn capacity(&self, record_bytes: u32) -> u64 {
        let by_size = self.bytes_left.checked_div(record_bytes.into()).unwrap_or(u64::MAX);
        self.records_left.min(by_size.max(self.runs.is_empty().into()))
    }

    /// Locks a run, and adds it.
    fn deliver(&mut self, now: Now, run: &mut Run) {
        run.due = Some(after(now.tick, self.lock_ms));
        let record = &mut run.record;
        record.state = RunState::Locked { duration_ms: self.lock_ms };
        record.holder = Some(self.lock);
        record.deliveries = record.deliveries.saturating_add(1);
        let size_bytes = record.count() * u64::from(record.record_bytes);
        self.records_left = self.records_left.saturating_sub(record.count());
        self.bytes_left = self.bytes_left.saturating_sub(size_bytes);
        let partition = record.partition;
        let offsets = record.offsets.clone();
        let delivery_count = record.deliveries;
        match self.runs.last_mut() {
            Some(last)
                if (last.partition, last.offsets.end, last.delivery_count)
                    == (partition, offsets.start, delivery_count) =>
            {
                last.offsets.end = offsets.end;
                last.size_bytes += size_bytes;
            }
            _ => self.runs.push(DeliveredRun { partition, offsets, delivery_count, size_bytes }),
        }
    }
}

impl Queue {
    pub(crate) fn receive(&mut self, now: Now, request: &QueueReceive) -> Result<QueueDelivery, QueueRefusal> {
        let &QueueReceive { ref scope, lock, lock_ms, max_records, max_bytes, whole_batches } = request;
        let lock_ms = lock_ms.unwrap_or(self.config().lock_ms);
        let mut filling = Filling {
            lock,
            lock_ms,
            whole_batches,
            is_probe: *scope == QueueScope::Probe,
            records_left: max_records,
            bytes_left: max_bytes,
            runs: Vec::new(),
        };
        for partition in self.partitions_in_turn(scope)? {
            let before = filling.runs.len();
            if filling.is_probe {
                self.deliver_probe(now, partition, &mut filling);
            } else {
                self.deliver_ready(now, partition, scope, &mut filling);
                if *scope != QueueScope::Retries && self.runs.ready(partition, scope).next().is_none() {
                    self.open_records(now, partition, &mut filling);
                }
            }
            filling.runs[before..].sort_by_key(|run| run.offsets.start);
            if filling.runs.len() > before {
                self.last_round += 1;
                self.rounds.insert(partition, self.last_round);
            }
            if filling.records_left == 0 {
                break;
            }
        }
        Ok(QueueDelivery { epoch: self.head.epoch.unwrap_or_default(), runs: filling.runs })
    }

    pub(crate) fn count_ready(&mut self, now: Now, scope: &QueueScope, most: u64) -> Result<u64, QueueRefusal> {
        let mut count = 0;
        for partition in self.partitions_in_turn(scope)? {
            self.open_records(now, partition, &mut Filling::default());
            let ready = self.runs.ready(partition, scope).zip(count..most);
            let ready = ready.map(|((offsets, _), _)| offsets.end.0 - offsets.start.0);
            let unopened = if *scope == QueueScope::Retries { 0 } else { self.openable(partition) };
            count += (ready.sum::<u64>() + unopened).min(self.free_locks(partition));
            if count >= most {
                return Ok(most);
            }
        }
        Ok(count)
    }

    /// How many more records a partition may open.
    pub(super) fn room(&self, partition: TopicPartition) -> Result<u64, QueueLimit> {
        let open = self.runs.counts(partition).open;
        // An older coordinator keeps each open record in memory, like a lock.
        let room = if self.host.is_upgraded() { u64::MAX } else { self.unused_share(open, self.runs.total().open) };
        if room == 0 {
            Err(QueueLimit::OpenRecords)
        } else if !self.memory.0.budget().is_exceeded() {
            Ok(room)
        } else if open == 0 {
            Ok(self.even_part().min(limits::QUEUE_OPEN_RECORDS_FREE))
        } else {
            Err(QueueLimit::Memory)
        }
    }

    /// The locks that each partition may have, whatever the others have.
    pub(super) fn even_part(&self) -> u64 {
        (limits::QUEUE_LOCKS_MAX / self.positions.len() as u64).max(1)
    }

    /// The limit that stops a partition, if any.
    pub(super) fn limit(&self, partition: TopicPartition) -> Option<QueueLimit> {
        if self.free_locks(partition) == 0 { Some(QueueLimit::Locks) } else { self.room(partition).err() }
    }

    /// How many more records of a partition may be locked.
    fn free_locks(&self, partition: TopicPartition) -> u64 {
        let locked = self.runs.counts(partition).locked;
        let of_queue = self.unused_share(locked, self.runs.total().locked);
        self.config().partition_locks_max.saturating_sub(locked).min(of_queue)
    }

    /// What the other partitions leave of the queue's limit, and at least the rest of a partition's even part. So a
    /// partition that has taken all stops no other one.
    fn unused_share(&self, of_partition: u64, of_queue: u64) -> u64 {
        limits::QUEUE_LOCKS_MAX.saturating_sub(of_queue).max(self.even_part().saturating_sub(of_partition))
    }

    /// The partitions of a scope that may have records to deliver. The one that has waited longest is the first.
    fn partitions_in_turn(&self, scope: &QueueScope) -> Result<Vec<TopicPartition>, QueueRefusal> {
        if !matches!(scope, QueueScope::Partitions(_)) {
            self.own_topic()?;
        }
        if self.head.is_paused {
            return Ok(Vec::new());
        }
        let own_topic = self.own_topic_id();
        let in_scope = self.runs.ready_partitions().chain(self.outlines.partitions()).filter(|partition| match scope {
            QueueScope::Partitions(partitions) => partitions.contains(partition),
            _ => own_topic == Some(partition.topic),
        });
        let existing = in_scope.filter(|partition| self.position(*partition).is_some());
        let by_round: BTreeSet<_> = existing.map(|partition| (self.rounds.get(&partition), partition)).collect();
        let mut partitions: Vec<_> = by_round.into_iter().map(|(_, partition)| partition).collect();
        if *scope == QueueScope::Probe {
            // A record that has just come differs most from those that have failed.
            partitions.sort_by_key(|partition| self.openable(*partition) == 0);
        }
        Ok(partitions)
    }

    /// Estimates how many records of its outline a partition can open.
    fn openable(&self, partition: TopicPartition) -> u64 {
        self.outlines.offset_count(partition).min(self.room(partition).unwrap_or(0))
    }

    /// Delivers one record that has never failed. Bad records often follow each other, so it is not the oldest: it is
    /// the newest if the outline had records, and otherwise the newest or any other, by chance.
    fn deliver_probe(&mut self, now: Now, partition: TopicPartition, filling: &mut Filling) {
        let has_news = self.openable(partition) > 0;
        self.open_records(now, partition, filling);
        let Some((oldest, _)) = self.runs.ready(partition, &QueueScope::Probe).next() else { return };
        let Some(newest) = self.runs.last_untried(partition, Offset(u64::MAX)) else { return };
        // The id of a lock is random.
        let chance = filling.lock.0;
        let target = if has_news || chance.is_multiple_of(4) {
            newest
        } else {
            oldest.start.advance(chance / 4 % (newest.0 - oldest.start.0 + 1))
        };
        if let Some(offset) = self.runs.last_untried(partition, target)
            && self.free_locks(partition) > 0
        {
            self.deliver_range(now, partition, &(offset..offset.advance(1)), filling);
            filling.records_left = 0;
        }
    }

    fn deliver_range(&mut self, now: Now, partition: TopicPartition, offsets: &Range<Offset>, filling: &mut Filling) {
        for location in self.runs.isolate(partition, offsets) {
            self.runs.change(location, |run| filling.deliver(now, run));
        }
    }

    /// Delivers the first ready records of a partition, until one does not fit.
    fn deliver_ready(&mut self, now: Now, partition: TopicPartition, scope: &QueueScope, filling: &mut Filling) {
        while let Some((offsets, is_alone)) = self.first_fitting(partition, scope, filling) {
            self.deliver_range(now, partition, &offsets, filling);
            if is_alone {
                filling.records_left = 0;
            }
        }
    }

    /// The first ready records of one run that a delivery takes, and whether it then takes no others.
    fn first_fitting(
        &self,
        partition: TopicPartition,
        scope: &QueueScope,
        filling: &Filling,
    ) -> Option<(Range<Offset>, bool)> {
        let mut ready = self.runs.ready(partition, scope);
        let (mut offsets, record) = ready.next()?;
        let mut most = filling.capacity(record.record_bytes).min(self.free_locks(partition));
        let is_alone = record.deliveries >= self.config().deliveries_max.max(ALONE_FROM_DELIVERY) - 1;
        if is_alone {
            most = most.min(filling.runs.is_empty().into());
        }
        let end = record.offsets.end.min(offsets.start.advance(most));
        while offsets.end < end
            && let Some((more, _)) = ready.next().filter(|(more, _)| more.start == offsets.end)
        {
            offsets.end = more.end;
        }
        (most > 0).then(|| (offsets.start..offsets.end.min(end), is_alone))
    }

    /// Opens records of the outline, up to the first one that could be delivered but does not fit.
    fn open_records(&mut self, now: Now, partition: TopicPartition, filling: &mut Filling) {
        let mut room = self.room(partition).unwrap_or(0);
        let mut locks = self.free_locks(partition);
        let mut is_in_batch = false;
        while room > 0
            && let Some(span) = self.outlines.first(partition).cloned()
        {
            let mut count = span.offsets.end.0 - span.offsets.start.0;
            // The second record of a key waits for the first.
            let opened_max = if span.key.is_some() { 1 } else { room };
            let fate = match self.fate(now, partition, &span) {
                Fate::Delivered if filling.is_probe => Fate::Waiting(RunState::Ready),
                fate => fate,
            };
            match fate {
                Fate::Lost => self.head.counts.lost += count,
                Fate::Discarded => self.head.counts.discarded += count,
                Fate::Waiting(state) => {
                    count = count.min(opened_max);
                    let due = if let RunState::Delayed { until } = state { Some(at_time(now, until)) } else { None };
                    self.runs.open(Run::new(first_records(partition, &span, count, state), due));
                    room -= count;
                }
                Fate::Delivered => {
                    let capacity = filling.capacity(span.record_bytes);
                    is_in_batch |= filling.whole_batches && capacity > 0;
                    count = count.min(opened_max).min(if is_in_batch { locks } else { locks.min(capacity) });
                    if count == 0 {
                        return;
                    }
                    let mut run = Run::new(first_records(partition, &span, count, RunState::Ready), None);
                    filling.deliver(now, &mut run);
                    self.runs.open(run);
                    room -= count;
                    locks -= count;
                }
            }
            let passed = span.offsets.start.advance(count);
            is_in_batch &= !span.ends_batch || passed < span.offsets.end;
            self.pass(partition, passed);
        }
    }

    fn fate(&self, now: Now, partition: TopicPartition, span: &Span) -> Fate {
        match (span.due, span.key) {
            (Due::Lost, _) => Fate::Lost,
            (Due::Unreadable, _) if !self.keeps_dead() => Fate::Discarded,
            (Due::Unreadable, _) => {
                let header = self.config().delay_header.as_deref().unwrap_or_default();
                let reason = format!("the header {header:?} has no time: expected {TIME_FORMS}");
                Fate::Waiting(RunState::Dead { reason: reason.into() })
            }
            (Due::At(until), _) if until > now.time.earliest => Fate::Waiting(RunState::Delayed { until }),
            (_, Some(key)) if self.runs.has_key(partition, key) => Fate::Waiting(RunState::Ready),
            _ => Fate::Delivered,
        }
    }
}

/// The first `count` records of a span, before their first delivery.
fn first_records(partition: TopicPartition, span: &Span, count: u64, state: RunState) -> RunRecord {
    RunRecord {
        partition,
        offsets: span.offsets.start..span.offsets.start.advance(count),
        record_bytes: span.record_bytes,
        deliveries: 0,
        holder: None,
        state,
        keys: span.key.into_iter().collect(),
        redrives: 0,
    }
}
