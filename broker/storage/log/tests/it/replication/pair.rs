//! Two replicas of a partition, and what a leader and a follower do with their logs. What was committed is kept apart,
//! and no replica may contradict it.
//!
//! The file is long because each operation changes both the logs and the record of what was committed.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use levada_log::{
    Append, Appended, Batch, CrashPlan, LogSnapshot, NewBatch, PartitionLog, PlantedFaults, ReadError, RecordRef,
    SequenceCheck, SimStorage, StorageError, TransactionEnd, derived_producer_id,
};
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::compaction::batch;
use crate::recovery::trace::draw;
use crate::transactions::history::{Fate, History};
use crate::transactions::{disk, end, open_with};

/// The epoch of no batch.
const NONE: LeaderEpoch = LeaderEpoch(-1);

/// Why a step did not come to its end.
#[derive(Debug)]
pub(super) enum Failure {
    /// The disk accepts no more changes.
    Cut,
    Wrong(String),
}

impl From<Arc<StorageError>> for Failure {
    fn from(_: Arc<StorageError>) -> Self {
        Self::Cut
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        Self::Wrong(error.to_string())
    }
}

macro_rules! ensure {
    ($condition:expr, $($words:tt)+) => {
        if !$condition {
            return Err(Failure::Wrong(format!($($words)+)));
        }
    };
}

/// Mistakes of this test, and of the logs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Plant {
    pub(super) faults: PlantedFaults,
    /// A follower of a new leader cuts its log at its own high watermark, and compares no epochs.
    pub(super) cuts_at_high_watermark: bool,
}

pub(super) struct Replica {
    pub(super) disk: SimStorage,
    pub(super) log: PartitionLog,
    /// The last epoch that it led.
    led: Option<i32>,
    /// Whether it knows that another one leads.
    is_deposed: bool,
}

pub(super) struct Pair {
    pub(super) replicas: [Replica; 2],
    pub(super) leader: usize,
    epoch: i32,
    /// Whether the leader of this epoch has heard of its follower.
    is_noted: bool,
    /// Whether the follower has all that is committed.
    is_in_sync: bool,
    pub(super) high_watermark: Offset,
    /// All batches below the high watermark, as they were appended.
    committed: History,
    /// All batches by their offsets and leader epochs.
    originals: HashMap<(Offset, i32), Batch>,
    pub(super) is_compacted: bool,
    now: i64,
    random: u64,
    plant: Plant,
}

impl Replica {
    fn new(disk: SimStorage, plant: Plant) -> Self {
        Self { log: open_with(&disk, plant.faults), disk, led: None, is_deposed: false }
    }

    fn end(&self) -> Offset {
        self.log.marks().log_end
    }
}

impl Pair {
    pub(super) fn new(seed: u64, plant: Plant) -> Self {
        Self {
            replicas: [0, 1].map(|_| Replica::new(disk(), plant)),
            leader: 0,
            epoch: 0,
            is_noted: false,
            is_in_sync: true,
            high_watermark: Offset(0),
            committed: History::default(),
            originals: HashMap::new(),
            is_compacted: false,
            now: 0,
            random: seed + 1,
            plant,
        }
    }

    /// Returns a copy of these replicas after their processes were killed.
    pub(super) fn fork(&self) -> Self {
        Self {
            replicas: [0, 1].map(|which| Replica::new(self.replicas[which].disk.restart(), self.plant)),
            committed: self.committed.clone(),
            originals: self.originals.clone(),
            ..*self
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        draw(&mut self.random) % bound
    }

    pub(super) fn follower(&self) -> usize {
        1 - self.leader
    }

    /// One step that the seed decides; compacts only if `compacts`.
    pub(super) fn step(&mut self, compacts: bool) -> Result<(), Failure> {
        match self.below(40) {
            0..=15 => self.append(self.leader, self.epoch)?,
            16..=17 => self.append_late()?,
            18..=27 => self.fetch()?,
            28 => {
                self.catch_up()?;
            }
            29..=31 => self.elect(self.follower())?,
            32 => {
                let which = self.below(2) as usize;
                let seed = self.below(1 << 30);
                self.crash(which, &CrashPlan::seeded(seed, 512))?;
            }
            33 => {
                let which = self.below(2) as usize;
                self.replicas[which].log.settle()?;
            }
            34 => {
                let before = Offset(self.below(self.high_watermark.0 + 1));
                self.replicas[self.leader].log.truncate_front(before)?;
            }
            35 if self.below(3) == 0 => {
                let follower = self.follower();
                self.replicas[follower] = Replica::new(disk(), self.plant);
                (self.is_noted, self.is_in_sync) = (false, false);
            }
            _ if compacts => self.compact()?,
            _ => (),
        }
        self.check()
    }

    /// Appends a batch in the name of the epoch that the follower has led. It accepts the batch if it has not heard of
    /// the new leader, and must reject it once it has batches of that one.
    fn append_late(&mut self) -> Result<(), Failure> {
        let Replica { log, led, is_deposed, .. } = &self.replicas[self.follower()];
        let Some(led) = *led else { return Ok(()) };
        let is_newer = log.reader().last_epoch()?.is_some_and(|last| last.0 > led);
        if *is_deposed && !is_newer { Ok(()) } else { self.append(self.follower(), led) }
    }

    pub(super) fn append_as_leader(&mut self) -> Result<(), Failure> {
        self.append(self.leader, self.epoch)
    }

    /// The leader commits what it has without the follower, and its log start moves beyond all that the follower has.
    pub(super) fn leave_behind(&mut self) -> Result<(), Failure> {
        self.is_in_sync = false;
        while self.replicas[self.leader].end() <= self.replicas[self.follower()].end() {
            self.append_as_leader()?;
        }
        let log = &mut self.replicas[self.leader].log;
        log.sync()?;
        let end = log.marks().log_end;
        self.commit(end)?;
        self.replicas[self.leader].log.truncate_front(end)?;
        (0..12).try_for_each(|_| self.append_as_leader())
    }

    /// Appends any batch to the log of a replica that takes itself for the leader of `epoch`.
    fn append(&mut self, which: usize, epoch: i32) -> Result<(), Failure> {
        const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];
        let count = 1 + self.below(3);
        let records: Vec<(&str, Option<&str>)> =
            (0..count).map(|_| (KEYS[self.below(5) as usize], (self.below(4) > 0).then_some("value"))).collect();
        let id = 1 + self.below(3) as i64;
        let (append, is_data) = match self.below(10) {
            0..=2 => (self.data(which, id, true, &records)?, true),
            3..=4 => (self.data(which, id + 10, false, &records)?, true),
            5..=6 => {
                let how = if self.below(2) == 0 { TransactionEnd::Commit } else { TransactionEnd::Abort };
                let (producer_epoch, _) = self.known(which, ProducerId(id))?;
                (end(id, producer_epoch + 1, how, 0), false)
            }
            7 => {
                let key = (derived_producer_id(self.below(1 << 40)), ProducerEpoch(1), Sequence(7));
                let new = NewBatch { producer: Some(key), ..NewBatch::default() };
                (Append { batch: batch(new, 0, &records), check: SequenceCheck::Key, expected_offset: None }, true)
            }
            _ => {
                let batch = batch(NewBatch::default(), 0, &records);
                (Append { batch, check: SequenceCheck::Producer, expected_offset: None }, true)
            }
        };
        let log = &mut self.replicas[which].log;
        // Producers are fenced and old leaders rejected as in any log.
        let Ok(Appended::Stored(batch)) = log.stage(append, LeaderEpoch(epoch), Timestamp(0)) else { return Ok(()) };
        assert_eq!(batch.header().is_control(), !is_data);
        log.write(Timestamp(0))?;
        let place = (batch.header().base_offset, batch.header().leader_epoch.0);
        let other = self.originals.insert(place, batch.clone()).filter(|other| *other != batch);
        ensure!(other.is_none(), "two batches of epoch {} at offset {}", place.1, place.0);
        if self.below(3) > 0 {
            self.replicas[which].log.sync()?;
        }
        Ok(())
    }

    fn data(
        &self,
        which: usize,
        id: i64,
        transactional: bool,
        records: &[(&str, Option<&str>)],
    ) -> Result<Append, Failure> {
        let id = ProducerId(id);
        let (epoch, sequence) = self.known(which, id)?;
        let producer = Some((id, ProducerEpoch(epoch), Sequence(sequence)));
        let batch = batch(NewBatch { producer, transactional, ..NewBatch::default() }, 0, records);
        Ok(Append { batch, check: SequenceCheck::Producer, expected_offset: None })
    }

    /// The epoch of a producer and its next sequence, by the batches of a log.
    fn known(&self, which: usize, id: ProducerId) -> Result<(i16, i32), Failure> {
        let marks = self.replicas[which].log.marks();
        let stored = self.replicas[which].log.reader().read_stored(marks.log_start, usize::MAX, marks.log_end)?;
        let last = stored.batches.iter().map(Batch::header).rfind(|header| header.producer_id == Some(id));
        Ok(last.map_or((0, 0), |last| {
            let next =
                if last.is_control() { 0 } else { last.base_sequence.0 + last.last_offset_delta.cast_signed() + 1 };
            (last.producer_epoch.0, next)
        }))
    }

    /// One fetch of the follower, and what it does with the response.
    pub(super) fn fetch(&mut self) -> Result<(), Failure> {
        let max_bytes = 1 + self.below(600) as usize;
        let leader = self.leader;
        let follower = self.follower();
        let marks = self.replicas[leader].log.marks();
        let reader = self.replicas[leader].log.reader();
        let from = self.replicas[follower].end();
        let own = self.replicas[follower].log.reader();
        let last_epoch = own.last_epoch()?;
        let is_first = !std::mem::replace(&mut self.is_noted, true);
        self.replicas[follower].is_deposed = true;
        self.replicas[follower].log.sync()?;
        let first = reader.first_stored()?;
        let must_begin = match last_epoch {
            None => is_first || from != first,
            Some(_) => from < first || (is_first && from < reader.dropped_end()),
        };
        if must_begin {
            let snapshot = self.replicas[leader].log.snapshot_at(Offset(0))?.encode();
            let snapshot = LogSnapshot::decode(&snapshot).expect("was just encoded");
            self.is_in_sync = false;
            self.replicas[follower].log.begin_from(&snapshot)?;
            ensure!(self.replicas[follower].end() == snapshot.start(), "begins elsewhere");
            return Ok(());
        }
        if self.plant.cuts_at_high_watermark {
            if is_first {
                let high_watermark = self.replicas[follower].log.marks().high_watermark;
                self.replicas[follower].log.truncate_back(high_watermark)?;
                return Ok(());
            }
        } else if let Some(last_epoch) = last_epoch {
            // Where the leader has no batch below `from`, it may not know the epoch.
            let none = if from == marks.log_start { (last_epoch, from) } else { (NONE, marks.log_start) };
            let (epoch, end) = reader.end_of_epoch(last_epoch)?.unwrap_or(none);
            if epoch < last_epoch || end < from {
                let own_end = own.end_of_epoch(epoch)?.map_or(own.log_start(), |(_, end)| end);
                return self.cut(end.min(own_end));
            }
        }
        // The follower has synced all that it has before it fetches.
        if self.is_in_sync {
            self.commit(from.min(marks.synced_end))?;
        }
        let chunk = reader.read_stored(from.min(marks.log_end), max_bytes, marks.log_end)?;
        ensure!(chunk.gaps.is_empty(), "the leader has lost {:?}", chunk.gaps);
        let log = &mut self.replicas[follower].log;
        for batch in chunk.batches {
            let header = *batch.header();
            let stored = log.append_stored(batch, Timestamp(0));
            stored.map_err(|error| Failure::Wrong(format!("{error}, and {header:?} was fetched from {from}")))?;
        }
        log.write(Timestamp(0))?;
        log.sync()?;
        log.truncate_front(marks.log_start)?;
        log.raise_high_watermark(self.high_watermark);
        self.is_in_sync |= self.replicas[follower].end() >= self.high_watermark;
        Ok(())
    }

    fn cut(&mut self, end: Offset) -> Result<(), Failure> {
        let follower = self.follower();
        ensure!(!self.is_in_sync || end >= self.high_watermark, "cuts at {end} what is committed");
        let before = self.replicas[follower].end();
        let cut = self.replicas[follower].log.truncate_back(end)?;
        ensure!(cut <= end.max(self.replicas[follower].log.marks().log_start), "was cut at {cut}, not at {end}");
        ensure!(cut < before, "nothing was cut");
        Ok(())
    }

    /// Moves the high watermark.
    fn commit(&mut self, to: Offset) -> Result<(), Failure> {
        let log = &mut self.replicas[self.leader].log;
        while self.high_watermark < to {
            let at = self.high_watermark;
            let header = log.reader().header_at(at)?;
            let epoch = header.map(|header| header.leader_epoch.0);
            let original = epoch.and_then(|epoch| self.originals.get(&(at, epoch)));
            let Some(original) = original else { return Err(Failure::Wrong(format!("no batch was appended at {at}"))) };
            self.committed.push(original);
            self.high_watermark = original.header().next_offset();
        }
        log.raise_high_watermark(self.high_watermark);
        Ok(())
    }

    /// Another leader, or the same for another epoch.
    pub(super) fn elect(&mut self, which: usize) -> Result<(), Failure> {
        let which = if self.is_in_sync { which } else { self.leader };
        let end = self.replicas[which].end();
        ensure!(end >= self.high_watermark, "the new leader ends at {end}, {} is committed", self.high_watermark);
        self.leader = which;
        self.epoch += 1;
        (self.replicas[which].led, self.replicas[which].is_deposed) = (Some(self.epoch), false);
        self.is_noted = false;
        // It commits what it has, once it is on the disk.
        self.replicas[which].log.sync()?;
        Ok(())
    }

    pub(super) fn crash(&mut self, which: usize, plan: &CrashPlan) -> Result<(), Failure> {
        let replica = &mut self.replicas[which];
        *replica = Replica::new(replica.disk.crash(plan), self.plant);
        ensure!(replica.log.reader().damage_count() == 0, "a power cut damages {:?}", replica.log.reader().damage());
        self.is_noted = false;
        if which == self.leader { self.elect(which) } else { Ok(()) }
    }

    fn compact(&mut self) -> Result<(), Failure> {
        let which = self.below(2) as usize;
        self.now += 700;
        let spared = self.replicas[self.follower()].end();
        let log = &mut self.replicas[which].log;
        let bound = log.reader().last_stable_at(self.high_watermark)?;
        let Some(mut plan) = log.plan_compaction(Timestamp(self.now), bound, true)? else { return Ok(()) };
        if which == self.leader {
            plan = plan.keep_deletions_from(spared);
        }
        let compacted = plan.run(&AtomicBool::new(false)).map_err(|error| Failure::Wrong(error.to_string()))?;
        log.install_compacted(compacted)?.expect("nothing changed meanwhile");
        self.is_compacted = true;
        Ok(())
    }

    /// Fetches until the follower has all that the leader has, and all of it is committed.
    pub(super) fn catch_up(&mut self) -> Result<(), Failure> {
        self.replicas[self.leader].log.sync()?;
        for _ in 0..1_000 {
            if self.is_noted && self.high_watermark == self.replicas[self.leader].end() && self.is_in_sync {
                return Ok(());
            }
            self.fetch()?;
        }
        Err(Failure::Wrong("the follower does not catch up".to_owned()))
    }

    /// Each replica that is in sync has the right last stable offset, and nothing is damaged.
    fn check(&self) -> Result<(), Failure> {
        for (which, Replica { log, .. }) in self.replicas.iter().enumerate() {
            let marks = log.marks();
            let reader = log.reader();
            ensure!(reader.damage_count() == 0, "{which} has damage: {:?}", reader.damage());
            if which == self.leader || self.is_in_sync {
                ensure!(marks.log_end >= self.high_watermark, "{which} ends at {}", marks.log_end);
                let stable = reader.last_stable_at(self.high_watermark)?;
                let right = self.stable(self.high_watermark, log);
                let is_right = stable == right || Some(stable) == self.first_undecided(marks.log_start);
                ensure!(is_right, "the last stable offset of {which} is {stable}, not {right}: {marks:?}");
            }
        }
        Ok(())
    }

    fn stable(&self, high_watermark: Offset, log: &PartitionLog) -> Offset {
        self.committed.until(high_watermark).last_stable(log.marks().log_start).max(log.marks().log_start)
    }

    /// The first batch from `log_start` on whose transaction has no marker below the high watermark. A log that was
    /// begun there may not know that the transaction began earlier.
    fn first_undecided(&self, log_start: Offset) -> Option<Offset> {
        let committed = &self.committed;
        let undecided = (0..committed.0.len()).filter(|index| committed.fate(*index) == Fate::Open);
        let offsets = undecided.filter(|index| committed.0[*index].marker.is_none());
        offsets.map(|index| committed.0[index].header.base_offset).find(|offset| *offset >= log_start)
    }

    /// After the follower has caught up, both logs are what was committed, by every way to read them.
    pub(super) fn agrees(mut self) -> Result<(), Failure> {
        self.catch_up()?;
        self.fetch()?;
        self.check()?;
        let end = self.high_watermark;
        for (which, Replica { log, .. }) in self.replicas.iter().enumerate() {
            let marks = log.marks();
            let reader = log.reader();
            ensure!((marks.log_end, marks.high_watermark) == (end, end), "{which} has {marks:?}, not {end}");
            let stable = marks.last_stable;
            let chunk = reader.read_committed(marks.log_start, usize::MAX, stable)?;
            let data = chunk
                .batches
                .iter()
                .filter(|batch| !batch.header().is_control())
                .filter(|batch: &&Batch| !chunk.aborted.iter().any(|aborted| aborted.holds(batch.header())));
            let records = data.flat_map(|batch| batch.records().expect("unpacks")).map(|record| record.expect("whole"));
            let found = newest(records.filter(|record| record.offset >= marks.log_start));
            let right = self.table(marks.log_start, stable);
            ensure!(found == right, "the table of {which} is {found:?}, not {right:?}");
            for entry in self.committed.0.iter().filter(|entry| entry.header.base_offset >= marks.log_start) {
                let epoch = reader.header_at(entry.header.base_offset)?.map(|header| header.leader_epoch);
                ensure!(
                    epoch == Some(entry.header.leader_epoch),
                    "{which} has {epoch:?} at {}",
                    entry.header.base_offset
                );
            }
            // Compaction and retention remove the begin of transactions that were decided.
            let is_whole = !self.is_compacted && marks.log_start == Offset(0);
            if is_whole {
                for bound in (0..=end.0).map(Offset) {
                    let stable = reader.last_stable_at(bound)?;
                    let right = self.stable(bound, log);
                    let is_boundary = self.committed.0.iter().any(|entry| entry.header.next_offset() == bound);
                    ensure!(
                        !is_boundary || stable == right,
                        "{which} is stable up to {stable} of {bound}, not {right}"
                    );
                }
            }
        }
        self.states_are_equal(end)
    }

    /// What readers of committed records from `start` on and below `stable` know.
    fn table(&self, start: Offset, stable: Offset) -> BTreeMap<Vec<u8>, Offset> {
        let counting = (0..self.committed.0.len()).filter(|index| self.committed.fate(*index) == Fate::Counts);
        let records = counting.flat_map(|index| self.committed.0[index].records.iter().cloned());
        newest(records.filter(|record| start <= record.offset && record.offset < stable))
    }

    fn states_are_equal(&mut self, end: Offset) -> Result<(), Failure> {
        let [first, second] = &mut self.replicas;
        // A new leader may not have heard of the last move of the log start.
        let start = first.log.marks().log_start.max(second.log.marks().log_start);
        let readers = [first.log.reader(), second.log.reader()];
        for epoch in (0..=self.epoch).map(LeaderEpoch) {
            // What began before the log is known to some.
            let [first, second] = [readers[0].end_of_epoch(epoch)?, readers[1].end_of_epoch(epoch)?]
                .map(|found| found.filter(|(_, end)| *end > start));
            ensure!(first == second, "epoch {} ends at {first:?} and {second:?}", epoch.0);
        }
        if !self.is_compacted {
            let all =
                [readers[0].read_stored(start, usize::MAX, end)?, readers[1].read_stored(start, usize::MAX, end)?];
            ensure!(all[0] == all[1], "the logs differ");
        }
        // When all has gone, a snapshot has all that is remembered.
        let mut remembered = Vec::new();
        for Replica { log, .. } in [first, second] {
            log.truncate_front(end)?;
            let snapshot = log.snapshot_at(Offset(0))?.encode();
            // Each replica has its own compaction, which the first bytes describe; the last ones are a checksum.
            remembered.push(snapshot[8..snapshot.len() - 4].to_vec());
        }
        ensure!(remembered[0] == remembered[1], "the producers' states differ");
        Ok(())
    }
}

/// The newest record of each key that has a value.
fn newest(records: impl Iterator<Item = RecordRef>) -> BTreeMap<Vec<u8>, Offset> {
    let mut table = BTreeMap::new();
    for RecordRef { offset, record, .. } in records {
        let key = record.key.expect("a key").to_vec();
        match record.value {
            Some(_) => table.insert(key, offset),
            None => table.remove(&key),
        };
    }
    table
}
