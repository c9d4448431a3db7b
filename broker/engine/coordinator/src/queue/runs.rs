//! The open records of a queue, as runs, with the indexes that let each step find its records without a scan.
//!
//! Any number of records can wait, so their indexes are [paged](super::paged). Only the locks always stay in memory.
//!
//! Not here: which change is allowed, and what follows from it.

mod ready;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use levada_extension::TopicPartition;
use levada_model::{LockId, Offset, ProducerId, Tick, Timestamp};

use super::host::QueueResources;
use super::paged::{PageEntry, PagedMap};
use crate::records::wire::Reader;
use crate::records::{RunRecord, RunState};
use crate::timers::{after, at_time};
use crate::{Now, QueueScope};
use ready::ReadyIndex;
pub(super) use slots::ReplayedRuns;
use slots::Slots;

/// The record limit of a run with keys. A change of one record stores the keys of all others again.
const KEYED_RUN_RECORDS_MAX: usize = 128;
/// The approximate memory of a locked run in the indexes of locks.
const LOCK_BYTES: usize = 256;
/// The number of keys and delays that a load sorts before it indexes them.
const LOAD_BATCH_ENTRIES: usize = 1 << 17;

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

/// The delays that a partition has had since it last had no open records.
#[derive(Clone, Copy, Debug)]
pub(super) struct PastDelays {
    /// All delayed records were below this offset.
    pub(super) end_offset: Offset,
    /// When the last delay ends.
    pub(super) end: Tick,
}

#[derive(Clone, Debug)]
pub(super) struct Runs {
    runs: PagedMap<RecordLocation, Run>,
    counts: BTreeMap<TopicPartition, OpenCounts>,
    /// The open records of all partitions.
    total: OpenCounts,
    ready: ReadyIndex,
    /// All records with keys.
    by_key: PagedMap<(TopicPartition, u64, Offset), ()>,
    by_delay_end: PagedMap<(Tick, RecordLocation), ()>,
    by_lock_end: BTreeSet<(Tick, RecordLocation)>,
    by_lock: BTreeMap<LockId, BTreeSet<RecordLocation>>,
    dead: PagedMap<RecordLocation, ()>,
    past_delays: BTreeMap<TopicPartition, PastDelays>,
    /// The runs without slots.
    unstored: BTreeSet<RecordLocation>,
    slots: Slots,
}

impl PageEntry for Run {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.record.write(bytes);
        (self.due, self.accepted_by).write(bytes);
        (self.delayed_releases, self.slot).write(bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
        let record = RunRecord::read(reader)?;
        let (due, accepted_by) = PageEntry::read(reader)?;
        let (delayed_releases, slot) = PageEntry::read(reader)?;
        Ok(Self { record, due, accepted_by, delayed_releases, slot })
    }

    fn heap_bytes(&self) -> usize {
        self.record.heap_bytes()
    }
}

impl OpenCounts {
    fn count(&mut self, record: &RunRecord, apply: fn(u64, u64) -> u64) {
        self.open = apply(self.open, record.count());
        match record.state {
            RunState::Ready => {}
            RunState::Delayed { .. } => self.delayed = apply(self.delayed, record.count()),
            RunState::Locked { .. } => self.locked = apply(self.locked, record.count()),
            RunState::Dead { .. } => self.dead = apply(self.dead, record.count()),
        }
    }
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

    fn is_delayed(&self) -> bool {
        matches!(self.record.state, RunState::Delayed { .. })
    }

    /// Its entry in the index of delays, if it has one.
    fn delay_entry(&self) -> Option<(Tick, RecordLocation)> {
        if self.is_delayed() && self.accepted_by.is_none() { Some((self.due?, self.location())) } else { None }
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
    pub(super) fn new(resources: &QueueResources) -> Self {
        Self {
            runs: PagedMap::new(resources),
            counts: BTreeMap::new(),
            total: OpenCounts::default(),
            ready: ReadyIndex::new(resources),
            by_key: PagedMap::new(resources),
            by_delay_end: PagedMap::new(resources),
            by_lock_end: BTreeSet::new(),
            by_lock: BTreeMap::new(),
            dead: PagedMap::new(resources),
            past_delays: BTreeMap::new(),
            unstored: BTreeSet::new(),
            slots: Slots::new(resources),
        }
    }

    pub(super) fn counts(&self, partition: TopicPartition) -> OpenCounts {
        self.counts.get(&partition).copied().unwrap_or_default()
    }

    pub(super) fn total(&self) -> OpenCounts {
        self.total
    }

    pub(super) fn run_count(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn past_delays(&self, partition: TopicPartition) -> Option<PastDelays> {
        self.past_delays.get(&partition).copied()
    }

    /// The run with the highest offsets of a partition.
    pub(super) fn last(&self, partition: TopicPartition) -> Option<&Run> {
        let (_, run) = self.runs.last_up_to((partition, Offset(u64::MAX)))?;
        (run.record.partition == partition).then_some(run)
    }

    /// The partitions with open records.
    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        self.counts.keys().copied().collect()
    }

    /// The run that contains a record.
    pub(super) fn containing(&self, (partition, offset): RecordLocation) -> Option<&Run> {
        let (_, run) = self.runs.last_up_to((partition, offset))?;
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
        self.runs.iter_from(first).take_while(move |(location, _)| *location < end).map(|(_, run)| run)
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
        let (_, location) = self.first_delayed()?;
        if let RunState::Delayed { until } = self.get(location).record.state { Some(until) } else { None }
    }

    /// The run whose delay ends first.
    pub(super) fn first_delayed(&self) -> Option<(Tick, RecordLocation)> {
        self.by_delay_end.first().map(|(key, ())| *key)
    }

    /// The run whose lock ends first.
    pub(super) fn first_locked(&self) -> Option<(Tick, RecordLocation)> {
        self.by_lock_end.first().copied()
    }

    /// The runs that a holder has locked, except those in transactions.
    pub(super) fn locked_by(&self, lock: LockId) -> Vec<RecordLocation> {
        self.by_lock.get(&lock).into_iter().flatten().copied().collect()
    }

    pub(super) fn dead_partitions(&self) -> impl Iterator<Item = TopicPartition> {
        partitions_of(&self.dead)
    }

    /// The dead runs of a partition that have records from an offset on.
    pub(super) fn dead_from(&self, partition: TopicPartition, from: Offset) -> impl Iterator<Item = &Run> {
        let first = self.containing((partition, from)).map_or((partition, from), Run::location);
        offsets_from(&self.dead, first).map(move |offset| self.get((partition, offset)))
    }

    pub(super) fn first_dead(&self) -> Option<RecordLocation> {
        self.dead.first().map(|(location, ())| *location)
    }

    pub(super) fn get(&self, location: RecordLocation) -> &Run {
        self.runs.get(location).expect("the caller has found it")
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
        let later = self.by_key.iter_from((partition, key, Offset(0))).map(|(entry, ())| *entry);
        later.take_while(move |entry| (entry.0, entry.1) == (partition, key)).map(|(.., offset)| offset)
    }
}

/// Changes.
impl Runs {
    /// Adds records after all open ones of their keys.
    pub(super) fn open(&mut self, run: Run) {
        let partition = run.record.partition;
        let keys = run.record.keys.clone();
        for (key, offset) in run.record.keyed() {
            self.by_key.insert((partition, key, offset), ());
        }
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
        self.note_delay(&run);
        let mut joined = self.runs.remove(location).expect("it was found");
        let record = &mut joined.record;
        let size_bytes =
            [&*record, &run.record].map(|record| record.count() * u64::from(record.record_bytes)).iter().sum::<u64>();
        record.offsets.end = run.record.offsets.end;
        record.record_bytes = size_bytes.div_ceil(record.count()).try_into().expect("an average of such numbers");
        record.keys.extend(run.record.keys);
        self.runs.insert(location, joined);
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
        if was_locked && run.is_delayed() {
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
            self.by_key.remove((record.partition, key, offset));
            self.ready.remove((record.partition, offset), run.failures());
        }
        self.mark_ready_keys(record.partition, &record.keys);
        if !self.counts.contains_key(&record.partition) {
            self.past_delays.remove(&record.partition);
        }
        record.count()
    }

    /// Removes all records of a partition from an offset on. Returns their number.
    pub(super) fn finish_from(&mut self, partition: TopicPartition, first: Offset) -> u64 {
        self.split((partition, first));
        let mut count = 0;
        while let Some(last) = self.last(partition).map(Run::location).filter(|(_, offset)| *offset >= first) {
            count += self.finish(last);
        }
        count
    }

    /// Evicts the pages that lookups have loaded. Returns the memory that is left in use.
    pub(super) fn evict(&mut self) -> usize {
        self.runs.evict();
        self.by_key.evict();
        self.by_delay_end.evict();
        self.dead.evict();
        let indexes = self.by_key.memory_bytes() + self.by_delay_end.memory_bytes() + self.dead.memory_bytes();
        let locks = self.by_lock_end.len() * LOCK_BYTES;
        self.runs.memory_bytes() + indexes + locks + self.ready.evict() + self.slots.evict()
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
        if let Some(entry) = run.delay_entry() {
            self.by_delay_end.insert(entry, ());
        }
        self.link_without_delay(run);
    }

    /// Works like [`link`](Self::link), but leaves the index of delays to the caller.
    fn link_without_delay(&mut self, run: Run) {
        let location = run.location();
        self.count(&run.record, u64::strict_add);
        if run.slot.is_none() {
            self.unstored.insert(location);
        }
        if run.is_ready() && run.record.keys.is_empty() {
            self.ready.insert(location, run.failures());
        }
        self.note_delay(&run);
        if run.accepted_by.is_none()
            && let Some((due, lock)) = run.due.zip(run.lock())
        {
            self.by_lock_end.insert((due, location));
            self.by_lock.entry(lock).or_default().insert(location);
        }
        if run.is_dead() {
            self.dead.insert(location, ());
        }
        self.runs.insert(location, run);
    }

    /// The opposite of [`link`](Self::link). The run loses its slot.
    fn unlink(&mut self, location: RecordLocation) -> Run {
        let mut run = self.runs.remove(location).expect("the caller has found it");
        self.count(&run.record, u64::strict_sub);
        match run.slot.take() {
            Some(slot) => self.slots.free(slot),
            None => _ = self.unstored.remove(&location),
        }
        if run.is_ready() && run.record.keys.is_empty() {
            self.ready.remove(location, run.failures());
        }
        match (run.due, run.lock()) {
            (None, _) => {}
            (Some(due), None) => _ = self.by_delay_end.remove((due, location)),
            (Some(due), Some(lock)) => {
                self.by_lock_end.remove(&(due, location));
                if self.by_lock.get_mut(&lock).is_some_and(|locked| locked.remove(&location) && locked.is_empty()) {
                    self.by_lock.remove(&lock);
                }
            }
        }
        if run.is_dead() {
            self.dead.remove(location);
        }
        run
    }

    fn count(&mut self, record: &RunRecord, apply: fn(u64, u64) -> u64) {
        self.total.count(record, apply);
        let counts = self.counts.entry(record.partition).or_default();
        counts.count(record, apply);
        if counts.open == 0 {
            self.counts.remove(&record.partition);
        }
    }

    fn note_delay(&mut self, run: &Run) {
        if run.is_delayed()
            && let Some(end) = run.due
        {
            let end_offset = run.record.offsets.end;
            let past = self.past_delays.entry(run.record.partition).or_insert(PastDelays { end_offset, end });
            *past = PastDelays { end_offset: past.end_offset.max(end_offset), end: past.end.max(end) };
        }
    }
}

/// The log.
impl Runs {
    /// Takes the runs of a log. Their locks start again. A run is dropped if it overlaps another one, which only damage
    /// can cause.
    pub(super) fn load(&mut self, now: Now, replayed: &mut ReplayedRuns) {
        self.slots.load(replayed);
        // Keys and delays come in no order, so each single insert would load a page.
        let mut keys = Vec::new();
        let mut delays = Vec::new();
        let mut ready_with_keys = PagedMap::new(self.runs.resources());
        while let Some((slot, record)) = replayed.pop_first() {
            let due = match record.state {
                RunState::Ready | RunState::Dead { .. } => None,
                RunState::Delayed { until } => Some(at_time(now, until)),
                RunState::Locked { duration_ms } => Some(after(now.tick, duration_ms)),
            };
            let run = Run { slot: Some(slot), ..Run::new(record, due) };
            if self.containing(run.location()).is_some() {
                self.slots.free(slot);
                continue;
            }
            keys.extend(run.record.keyed().map(|(key, offset)| (run.record.partition, key, offset)));
            delays.extend(run.delay_entry());
            if run.is_ready() && !run.record.keys.is_empty() {
                ready_with_keys.insert(run.location(), ());
            }
            self.link_without_delay(run);
            if keys.len().max(delays.len()) >= LOAD_BATCH_ENTRIES {
                self.by_key.insert_all(&mut keys);
                self.by_delay_end.insert_all(&mut delays);
            }
        }
        self.by_key.insert_all(&mut keys);
        self.by_delay_end.insert_all(&mut delays);
        while let Some((location, ())) = ready_with_keys.pop_first() {
            let keys = self.get(location).record.keys.clone();
            self.mark_ready_keys(location.0, &keys);
            self.evict();
        }
    }

    /// Gives slots to the changed runs, and calls `store` for each slot that has changed.
    pub(super) fn take_changes(&mut self, mut store: impl FnMut(u32, Option<&RunRecord>)) {
        while let Some(location) = self.unstored.pop_first() {
            let slot = self.slots.take();
            let stored = self.runs.update(location, |run| {
                run.slot = Some(slot);
                store(slot, Some(&run.record));
            });
            stored.expect("the index has only open records");
        }
        self.slots.take_outdated().into_iter().for_each(|slot| store(slot, None));
    }

    /// The runs that have slots. This loads all of them into memory.
    pub(super) fn stored(&self) -> impl Iterator<Item = (u32, &RunRecord)> {
        self.runs.iter().filter_map(|(_, run)| Some((run.slot?, &run.record)))
    }
}

/// The offsets that an index has in one partition, from a location on.
fn offsets_from(index: &PagedMap<RecordLocation, ()>, first: RecordLocation) -> impl Iterator<Item = Offset> {
    let later = index.iter_from(first).map(|(location, ())| *location);
    later.take_while(move |(partition, _)| *partition == first.0).map(|(_, offset)| offset)
}

/// The partitions of an index, with one search for each.
fn partitions_of(index: &PagedMap<RecordLocation, ()>) -> impl Iterator<Item = TopicPartition> {
    let firsts = std::iter::successors(index.first(), |((partition, _), ())| {
        index.iter_from((*partition, Offset(u64::MAX))).next()
    });
    firsts.map(|((partition, _), ())| *partition)
}
