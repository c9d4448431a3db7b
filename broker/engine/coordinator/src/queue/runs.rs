//! The open records of a queue, as runs, with the indexes that let each step find its records without a scan.
//!
//! A changed run gives up its slot. At the end of a step it gets the lowest free one. So a queue never has more keys in
//! the log than it had runs at one time.
//!
//! Not here: which change is allowed, and what follows from it.

mod ready;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use levada_extension::TopicPartition;
use levada_model::{CollectTree, LockId, Offset, ProducerId, Tick, Timestamp};

use crate::QueueScope;
use crate::records::{RunRecord, RunState};
use ready::ReadyIndex;

/// The record limit of a run with keys. A change of one record stores the keys of all others again.
const KEYED_RUN_RECORDS_MAX: usize = 128;
/// The approximate memory of a run, and of a record with a key, including their entries in the indexes.
const RUN_BYTES: usize = 640;
const KEY_BYTES: usize = 128;

/// A record, or the run that starts with it.
pub(super) type RecordLocation = (TopicPartition, Offset);

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) record: RunRecord,
    /// When the run's lock or delay ends.
    pub(super) due: Option<Tick>,
    /// The open transaction that has accepted it. Then it is neither ready nor due.
    pub(super) accepted_by: Option<ProducerId>,
    /// How often a worker has released it with a delay, also if the delivery did not count. It is not stored.
    delayed_releases: u16,
    /// The slot in which the run is stored, or `None` if the run has changed since then.
    slot: Option<u32>,
}

/// The open records of a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OpenCounts {
    pub(super) open: u64,
    pub(super) locked: u64,
    pub(super) delayed: u64,
    pub(super) dead: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Runs {
    runs: BTreeMap<RecordLocation, Run>,
    counts: BTreeMap<TopicPartition, OpenCounts>,
    /// The open records of all partitions.
    open_count: u64,
    ready: ReadyIndex,
    /// All records with keys.
    by_key: BTreeSet<(TopicPartition, u64, Offset)>,
    by_due: BTreeSet<(Tick, RecordLocation)>,
    by_lock: BTreeMap<LockId, BTreeSet<RecordLocation>>,
    dead: BTreeSet<RecordLocation>,
    reason_bytes: usize,
    /// The runs without slots.
    unstored: BTreeSet<RecordLocation>,
    /// Slots whose stored runs are outdated.
    outdated_slots: BTreeSet<u32>,
    /// The slots below `slot_count` that have no run, including the outdated ones.
    free_slots: BTreeSet<u32>,
    slot_count: u32,
}

impl Run {
    pub(super) fn new(record: RunRecord, due: Option<Tick>) -> Self {
        Self { record, due, accepted_by: None, delayed_releases: 0, slot: None }
    }

    pub(super) fn location(&self) -> RecordLocation {
        (self.record.partition, self.record.offsets.start)
    }

    /// The holder of its lock, if it is locked.
    pub(super) fn lock(&self) -> Option<LockId> {
        if matches!(self.record.state, RunState::Locked { .. }) { self.record.holder } else { None }
    }

    pub(super) fn is_dead(&self) -> bool {
        matches!(self.record.state, RunState::Dead { .. })
    }

    /// How often its delivery has failed, if it is ready. A worker that gives records back unused names no delay.
    fn failures(&self) -> u16 {
        self.record.deliveries.max(self.delayed_releases)
    }

    fn is_ready(&self) -> bool {
        self.record.state == RunState::Ready && self.accepted_by.is_none()
    }

    /// Whether new records can become part of this run, which the same step has opened.
    fn can_append(&self, later: &Self) -> bool {
        let first = &self.record;
        let second = &later.record;
        self.slot.is_none()
            && (self.due, self.accepted_by) == (later.due, None)
            && (first.deliveries, first.holder, &first.state) == (second.deliveries, second.holder, &second.state)
            && (self.failures(), first.redrives) == (later.failures(), second.redrives)
            && first.keys.is_empty() == second.keys.is_empty()
            && first.keys.len() < KEYED_RUN_RECORDS_MAX
    }
}

/// Lookups.
impl Runs {
    pub(super) fn counts(&self, partition: TopicPartition) -> OpenCounts {
        self.counts.get(&partition).copied().unwrap_or_default()
    }

    pub(super) fn open_count(&self) -> u64 {
        self.open_count
    }

    /// The partitions with open records.
    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        self.counts.keys().copied().collect()
    }

    /// The run that contains a record.
    pub(super) fn containing(&self, (partition, offset): RecordLocation) -> Option<&Run> {
        let (_, run) = self.runs.range(..=(partition, offset)).next_back()?;
        (run.record.partition == partition && offset < run.record.offsets.end).then_some(run)
    }

    /// The runs that have some of these offsets, in order.
    pub(super) fn overlapping(
        &self,
        partition: TopicPartition,
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = &Run> + use<'_> {
        let first = self.containing((partition, offsets.start)).map_or((partition, offsets.start), Run::location);
        let end = if offsets.is_empty() { first } else { (partition, offsets.end) };
        self.runs.range(first..end).map(|(_, run)| run)
    }

    /// Whether an open record has this key.
    pub(super) fn has_key(&self, partition: TopicPartition, key: u64) -> bool {
        self.first_of_key(partition, key).is_some()
    }

    /// The partitions with records that can be delivered.
    pub(super) fn ready_partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.ready.partitions()
    }

    /// The records that a scope can get, in the order of their delivery, each range with its run. Records with keys
    /// come one by one.
    pub(super) fn ready(
        &self,
        partition: TopicPartition,
        scope: &QueueScope,
    ) -> impl Iterator<Item = (Range<Offset>, &RunRecord)> + use<'_> {
        self.ready.of(partition, scope).map(move |first| self.ready_from((partition, first)))
    }

    /// The last record up to an offset that can be delivered, and has never failed.
    pub(super) fn last_untried(&self, partition: TopicPartition, last: Offset) -> Option<Offset> {
        let (offsets, _) = self.ready_from((partition, self.ready.last_untried(partition, last)?));
        Some(last.min(Offset(offsets.end.0 - 1)))
    }

    /// When the first delay ends.
    pub(super) fn first_delay_end(&self) -> Option<Timestamp> {
        self.by_due.iter().find_map(|(_, location)| match self.get(*location).record.state {
            RunState::Delayed { until } => Some(until),
            _ => None,
        })
    }

    /// The run whose lock or delay ends first.
    pub(super) fn first_due(&self) -> Option<(Tick, RecordLocation)> {
        self.by_due.first().copied()
    }

    /// The runs that a holder has locked, except those in transactions.
    pub(super) fn locked_by(&self, lock: LockId) -> Vec<RecordLocation> {
        self.by_lock.get(&lock).into_iter().flatten().copied().collect()
    }

    pub(super) fn dead_partitions(&self) -> impl Iterator<Item = TopicPartition> {
        partitions_of(&self.dead)
    }

    pub(super) fn dead_in(&self, partition: TopicPartition) -> impl Iterator<Item = &Run> {
        self.dead.range(locations_of(partition)).map(|location| &self.runs[location])
    }

    pub(super) fn get(&self, location: RecordLocation) -> &Run {
        &self.runs[&location]
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.runs.len() * RUN_BYTES + self.by_key.len() * KEY_BYTES + self.reason_bytes
    }

    /// The records of an entry of the index.
    fn ready_from(&self, location: RecordLocation) -> (Range<Offset>, &RunRecord) {
        let record = &self.containing(location).expect("the index has only open records").record;
        (location.1..if record.keys.is_empty() { record.offsets.end } else { location.1.advance(1) }, record)
    }

    fn first_of_key(&self, partition: TopicPartition, key: u64) -> Option<Offset> {
        self.offsets_of_key(partition, key).next()
    }

    /// No record after the first one that has not returned can be locked.
    fn is_key_locked(&self, partition: TopicPartition, key: u64) -> bool {
        let mut runs = self.offsets_of_key(partition, key).filter_map(|offset| self.containing((partition, offset)));
        runs.find(|run| run.lock().is_some() || run.record.redrives == 0).is_some_and(|run| run.lock().is_some())
    }

    fn offsets_of_key(&self, partition: TopicPartition, key: u64) -> impl Iterator<Item = Offset> {
        let of_key = self.by_key.range((partition, key, Offset(0))..=(partition, key, Offset(u64::MAX)));
        of_key.map(|(_, _, offset)| *offset)
    }
}

/// Changes.
impl Runs {
    /// Adds records after all open ones of their keys.
    pub(super) fn open(&mut self, run: Run) {
        let partition = run.record.partition;
        let keys = run.record.keys.clone();
        self.by_key.extend(run.record.keyed().map(|(key, offset)| (partition, key, offset)));
        self.link_or_append(run);
        self.mark_ready_keys(partition, &keys);
    }

    /// Adds finished records again. They can come before open records of their keys.
    pub(super) fn reopen(&mut self, run: Run) {
        let partition = run.record.partition;
        for &key in &run.record.keys {
            if let Some(first) = self.first_of_key(partition, key)
                && let Some(failures) = self.containing((partition, first)).map(Run::failures)
            {
                self.ready.remove((partition, first), failures);
            }
        }
        self.open(run);
    }

    fn link_or_append(&mut self, run: Run) {
        let (partition, first) = run.location();
        let before = first.0.checked_sub(1).and_then(|last| self.containing((partition, Offset(last))));
        let Some(location) = before.filter(|before| run.slot.is_none() && before.can_append(&run)).map(Run::location)
        else {
            return self.link(run);
        };
        self.count(&run.record, u64::strict_add);
        let joined = &mut self.runs.get_mut(&location).expect("it was found").record;
        let size_bytes =
            [&*joined, &run.record].map(|record| record.count() * u64::from(record.record_bytes)).iter().sum::<u64>();
        joined.offsets.end = run.record.offsets.end;
        joined.record_bytes = size_bytes.div_ceil(joined.count()).try_into().expect("an average of such numbers");
        joined.keys.extend(run.record.keys);
    }

    /// Splits runs at both ends of a range. Returns the runs within it.
    pub(super) fn isolate(&mut self, partition: TopicPartition, offsets: &Range<Offset>) -> Vec<RecordLocation> {
        if !offsets.is_empty() {
            self.split((partition, offsets.start));
            self.split((partition, offsets.end));
        }
        self.overlapping(partition, offsets).map(Run::location).collect()
    }

    /// Changes anything of a run but its records.
    pub(super) fn change(&mut self, location: RecordLocation, change: impl FnOnce(&mut Run)) {
        let mut run = self.unlink(location);
        if run.is_ready() {
            run.record.keyed().for_each(|(_, offset)| self.ready.remove((location.0, offset), run.failures()));
        }
        let was_locked = run.lock().is_some();
        change(&mut run);
        if was_locked && matches!(run.record.state, RunState::Delayed { .. }) {
            run.delayed_releases = run.delayed_releases.saturating_add(1);
        }
        let keys = run.record.keys.clone();
        self.link(run);
        self.mark_ready_keys(location.0, &keys);
    }

    /// Removes a run, so that the next records of its keys can be delivered. Returns the number of its records.
    pub(super) fn finish(&mut self, location: RecordLocation) -> u64 {
        let run = self.unlink(location);
        let record = &run.record;
        for (key, offset) in record.keyed() {
            self.by_key.remove(&(record.partition, key, offset));
            self.ready.remove((record.partition, offset), run.failures());
        }
        self.mark_ready_keys(record.partition, &record.keys);
        record.count()
    }

    /// Removes all records of a partition from an offset on. Returns their number.
    pub(super) fn finish_from(&mut self, partition: TopicPartition, first: Offset) -> u64 {
        let locations = self.isolate(partition, &(first..Offset(u64::MAX)));
        locations.into_iter().map(|location| self.finish(location)).sum()
    }

    /// Lets a run start at this record, if it is open.
    fn split(&mut self, location: RecordLocation) {
        let Some(first) = self.containing(location).map(Run::location).filter(|first| *first != location) else {
            return;
        };
        let mut head = self.unlink(first);
        let mut tail = head.clone();
        head.record.offsets.end = location.1;
        tail.record.offsets.start = location.1;
        if !head.record.keys.is_empty() {
            let kept = usize::try_from(head.record.count()).expect("runs with keys are short");
            tail.record.keys = head.record.keys.split_off(kept);
            head.record.keys.shrink_to_fit();
        }
        self.link(head);
        self.link(tail);
    }

    /// Decides for each of these keys whether its first open record can be delivered. A record that has returned from
    /// the dead letters is the only one that can come before a locked record of its key. It waits for the end of that
    /// lock.
    fn mark_ready_keys(&mut self, partition: TopicPartition, keys: &[u64]) {
        for &key in keys {
            let Some(first) = self.first_of_key(partition, key) else { continue };
            let run = self.containing((partition, first)).expect("the index has only open records");
            let waits = run.record.redrives > 0 && self.is_key_locked(partition, key);
            let failures = run.failures();
            if run.is_ready() && !waits {
                self.ready.insert((partition, first), failures);
            } else {
                self.ready.remove((partition, first), failures);
            }
        }
    }

    /// Adds a run to the indexes that have one entry for each run.
    fn link(&mut self, run: Run) {
        let location = run.location();
        self.count(&run.record, u64::strict_add);
        if run.slot.is_none() {
            self.unstored.insert(location);
        }
        if run.is_ready() && run.record.keys.is_empty() {
            self.ready.insert(location, run.failures());
        }
        if run.accepted_by.is_none() {
            self.by_due.extend(run.due.map(|due| (due, location)));
            if let Some(lock) = run.lock() {
                self.by_lock.entry(lock).or_default().insert(location);
            }
        }
        if let RunState::Dead { reason } = &run.record.state {
            self.dead.insert(location);
            self.reason_bytes += reason.len();
        }
        self.runs.insert(location, run);
    }

    /// The opposite of [`link`](Self::link). The run loses its slot.
    fn unlink(&mut self, location: RecordLocation) -> Run {
        let mut run = self.runs.remove(&location).expect("the caller has found it");
        self.count(&run.record, u64::strict_sub);
        match run.slot.take() {
            Some(slot) => self.free(slot),
            None => _ = self.unstored.remove(&location),
        }
        if run.record.keys.is_empty() {
            self.ready.remove(location, run.failures());
        }
        if let Some(due) = run.due {
            self.by_due.remove(&(due, location));
        }
        if let Some(lock) = run.lock()
            && self.by_lock.get_mut(&lock).is_some_and(|locations| locations.remove(&location) && locations.is_empty())
        {
            self.by_lock.remove(&lock);
        }
        if let RunState::Dead { reason } = &run.record.state {
            self.dead.remove(&location);
            self.reason_bytes -= reason.len();
        }
        run
    }

    fn count(&mut self, record: &RunRecord, apply: fn(u64, u64) -> u64) {
        self.open_count = apply(self.open_count, record.count());
        let counts = self.counts.entry(record.partition).or_default();
        counts.open = apply(counts.open, record.count());
        match record.state {
            RunState::Ready => {}
            RunState::Delayed { .. } => counts.delayed = apply(counts.delayed, record.count()),
            RunState::Locked { .. } => counts.locked = apply(counts.locked, record.count()),
            RunState::Dead { .. } => counts.dead = apply(counts.dead, record.count()),
        }
        if counts.open == 0 {
            self.counts.remove(&record.partition);
        }
    }
}

/// Slots.
impl Runs {
    /// The runs of a log, by slot. A run is dropped if it overlaps another one, which only damage can cause.
    pub(super) fn load(stored: Vec<(u32, Run)>) -> Self {
        let slot_count = stored.iter().map(|(slot, _)| slot + 1).max().unwrap_or(0);
        let mut runs = Self { free_slots: (0..slot_count).collect_tree(), slot_count, ..Self::default() };
        let by_location: BTreeMap<_, _> =
            stored.into_iter().map(|(slot, run)| ((run.location(), slot), run)).collect_tree();
        for ((location, slot), run) in by_location {
            if runs.containing(location).is_some() {
                runs.free(slot);
            } else {
                runs.free_slots.remove(&slot);
                runs.open(Run { slot: Some(slot), ..run });
            }
        }
        runs
    }

    /// Gives slots to the changed runs, and calls `store` for each slot that has changed.
    pub(super) fn take_changes(&mut self, mut store: impl FnMut(u32, Option<&RunRecord>)) {
        while let Some(location) = self.unstored.pop_first() {
            let slot = self.free_slots.pop_first().unwrap_or(self.slot_count);
            self.slot_count = self.slot_count.max(slot + 1);
            self.outdated_slots.remove(&slot);
            let run = self.runs.get_mut(&location).expect("the index has only open records");
            run.slot = Some(slot);
            store(slot, Some(&run.record));
        }
        while let Some(slot) = self.outdated_slots.pop_first() {
            store(slot, None);
        }
        while self.slot_count > 0 && self.free_slots.remove(&(self.slot_count - 1)) {
            self.slot_count -= 1;
        }
    }

    /// The runs that have slots.
    pub(super) fn stored(&self) -> impl Iterator<Item = (u32, &RunRecord)> {
        self.runs.values().filter_map(|run| Some((run.slot?, &run.record)))
    }

    fn free(&mut self, slot: u32) {
        self.free_slots.insert(slot);
        self.outdated_slots.insert(slot);
    }
}

fn locations_of(partition: TopicPartition) -> RangeInclusive<RecordLocation> {
    (partition, Offset(0))..=(partition, Offset(u64::MAX))
}

/// The partitions of an index, with one search for each.
fn partitions_of(locations: &BTreeSet<RecordLocation>) -> impl Iterator<Item = TopicPartition> {
    let firsts = std::iter::successors(locations.first(), |(partition, _)| {
        locations.range((*partition, Offset(u64::MAX))..).next()
    });
    firsts.map(|(partition, _)| *partition)
}
