//! Random workers, transactions, crashes and compactions, against a model that keeps each record by itself and scans
//! them all.
//!
//! `LEVADA_SOAK` multiplies the number of seeds.

use levada_coordinator::{Acknowledgement, Due, Producer, QueueReceive, RangeAcknowledgements, TransactionOutcome};
use levada_model::{LockId, ProducerId, QueueReceipt, Timestamp};

use super::kit::{DEAD_LETTERS, DELIVERIES, DISCARDS, EXTEND, ORDERED, RELEASE, World, range, reject, scope};
use crate::kit::{group, next, partition, producer};

const LOCKS_MAX: usize = 7;
const BACKOFF_MS: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// The record is ready from this time on.
    Waiting(u64),
    Locked {
        until: u64,
        duration_ms: u64,
    },
    Dead,
    Finished,
}

#[derive(Clone, Debug)]
struct Record {
    key: Option<u64>,
    state: State,
    deliveries: u16,
    holder: Option<LockId>,
    accepted_by: Option<ProducerId>,
}

struct Model {
    world: World,
    partitions: [Vec<Record>; 2],
    /// All that were ever returned.
    receipts: Vec<QueueReceipt>,
    producers: [Producer; 2],
    is_ordered: bool,
    deliveries_max: u16,
    /// The state of a record that has failed.
    failed: State,
    random: u64,
}

impl Model {
    fn new(seed: u64) -> Self {
        let is_ordered = seed % 2 == 1;
        let has_letters = !seed.is_multiple_of(3);
        let deliveries_max = [1, 2, 3, 4, 9][usize::try_from(seed % 5).expect("small")];
        let texts = [deliveries_max.to_string(), LOCKS_MAX.to_string(), BACKOFF_MS.to_string()];
        let names = [DELIVERIES, "share.partition.max.record.locks", "retry.backoff.ms"];
        let mut settings: Vec<_> = names.into_iter().zip(texts.iter().map(String::as_str)).collect();
        if is_ordered {
            settings.push(ORDERED);
        }
        if !has_letters {
            settings.push(DISCARDS);
        } else if seed % 4 < 2 {
            settings.push(DEAD_LETTERS);
        }
        Self {
            world: World::new(2, &settings),
            partitions: [Vec::new(), Vec::new()],
            receipts: Vec::new(),
            producers: [producer(1, 0), producer(2, 0)],
            is_ordered,
            deliveries_max,
            failed: if has_letters { State::Dead } else { State::Finished },
            random: seed,
        }
    }

    /// A number below `bound`, from a linear congruential generator.
    fn below(&mut self, bound: u32) -> u32 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 32) as u32 % bound
    }

    fn event(&mut self) {
        match self.below(20) {
            0..=2 => self.append(),
            3..=7 => drop(self.receive()),
            8..=11 => self.acknowledge(),
            12 => self.acknowledge_range(),
            13 | 14 => self.accept_in_transaction(),
            15 => self.end_transaction(),
            16 => self.end_session(),
            17 => self.store_dead_letters(),
            18 => self.restart(),
            _ => {
                let ms = self.below(150);
                self.world.pass(ms.into());
                self.expire(|_| false);
            }
        }
        self.compare_counts();
    }

    fn append(&mut self) {
        let index = self.below(2);
        for _ in 0..=self.below(4) {
            let key = Some(self.below(4).into()).filter(|key| self.is_ordered && *key > 0);
            let later = self.world.ms + u64::from(self.below(200));
            let (due, state) = match self.below(12) {
                0 => (Due::Unreadable, self.failed),
                1 => (Due::At(Timestamp(later.cast_signed())), State::Waiting(later)),
                _ => (Due::Now, State::Waiting(0)),
            };
            let count = 1 + self.below(2);
            self.world.append_span(index, count.into(), key, due);
            let record = Record { key, state, deliveries: 0, holder: None, accepted_by: None };
            self.partitions[index as usize].extend(vec![record; count as usize]);
        }
    }

    fn receive(&mut self) -> Vec<QueueReceipt> {
        let index = self.below(2);
        let max_records = 1 + self.below(6);
        // Few lock ids, as those of sessions.
        let lock = LockId((1 + self.below(3)).into());
        let duration_ms = (100 + self.below(100)).into();
        let expected = self.deliverable(&self.partitions[index as usize], max_records as usize);
        self.world.read_ahead(&scope(&[index]));
        if self.below(2) == 0 {
            let ready =
                self.world.step(|coordinator, now, _| coordinator.count_ready(now, &group(), &scope(&[index]), 3));
            assert_eq!(ready.map(|count| count == 0), Ok(expected.is_empty()));
        }
        let request = self.world.request(max_records.into());
        let receipts = self.world.receive_with(&QueueReceive {
            scope: scope(&[index]),
            lock,
            lock_ms: Some(duration_ms),
            ..request
        });
        assert_eq!(receipts.iter().map(|receipt| receipt.offset.0 as usize).collect::<Vec<_>>(), expected);
        let state = State::Locked { until: self.world.ms + duration_ms, duration_ms };
        for receipt in &receipts {
            let record = self.record(receipt);
            *record = Record { state, deliveries: record.deliveries + 1, holder: Some(lock), ..*record };
            assert_eq!(receipt.delivery_count, record.deliveries);
        }
        self.receipts.extend(&receipts);
        receipts
    }

    fn deliverable(&self, records: &[Record], max_records: usize) -> Vec<usize> {
        let locked = records.iter().filter(|record| record.is_locked()).count();
        let ready = records.iter().enumerate().filter(|(offset, record)| {
            let is_behind =
                records[..*offset].iter().any(|earlier| earlier.key == record.key && earlier.state != State::Finished);
            let is_due = matches!(record.state, State::Waiting(until) if until <= self.world.ms);
            is_due && record.accepted_by.is_none() && !(record.key.is_some() && is_behind)
        });
        let mut offsets = Vec::new();
        for (offset, record) in ready.take(max_records.min(LOCKS_MAX - locked)) {
            if record.deliveries + 1 >= self.deliveries_max.max(3) {
                return if offsets.is_empty() { vec![offset] } else { offsets };
            }
            offsets.push(offset);
        }
        offsets
    }

    /// A few different ones, mostly recent.
    fn some_receipts(&mut self) -> Vec<QueueReceipt> {
        let skipped = self.below(12) as usize;
        let count = 1 + self.below(4) as usize;
        let mut receipts: Vec<_> = self.receipts.iter().rev().skip(skipped).take(count).copied().collect();
        receipts.sort_unstable();
        receipts.dedup_by_key(|receipt| (receipt.partition, receipt.offset));
        receipts
    }

    fn some_acknowledgement(&mut self) -> Acknowledgement {
        match self.below(8) {
            0 => reject("no"),
            1 => RELEASE,
            2 => Acknowledgement::Release { delay_ms: Some(self.below(2).into()), jitter_percent: 0 },
            3 => Acknowledgement::ReleaseUncounted { delay_ms: self.below(50).into() },
            4 => EXTEND,
            _ => Acknowledgement::Accept,
        }
    }

    fn acknowledge(&mut self) {
        let how = self.some_acknowledgement();
        let receipts = self.some_receipts();
        let mut expected = Vec::new();
        for receipt in &receipts {
            let record = self.record(receipt);
            let is_current = record.is_current(receipt) && record.accepted_by.is_none();
            match (&how, record.state) {
                (Acknowledgement::Accept | Acknowledgement::Reject { .. }, State::Finished) => {}
                (Acknowledgement::Reject { .. }, State::Dead) if is_current => {}
                (Acknowledgement::Accept | Acknowledgement::Reject { .. }, State::Waiting(_))
                | (_, State::Locked { .. })
                    if is_current =>
                {
                    self.apply(receipt.partition.0, receipt.offset.0, &how);
                }
                _ => expected.push(*receipt),
            }
        }
        let refused = self.world.step(|coordinator, now, _| coordinator.acknowledge(now, &group(), &[(receipts, how)]));
        assert_eq!(refused.expect("it exists").into_iter().map(|(receipt, _)| receipt).collect::<Vec<_>>(), expected);
    }

    fn acknowledge_range(&mut self) {
        let how = self.some_acknowledgement();
        let Some(&QueueReceipt { partition: index, offset, lock, .. }) = self.some_receipts().first() else { return };
        let offsets = offset.0.saturating_sub(self.below(4).into())..offset.0 + 1;
        let records = &self.partitions[index.0 as usize];
        let open: Vec<_> = offsets.clone().filter(|at| records[*at as usize].state != State::Finished).collect();
        let needs_locks = matches!(how, Acknowledgement::Release { .. } | Acknowledgement::Extend { .. });
        let has_locks = open.iter().all(|at| records[*at as usize].is_held_by(lock))
            && (!needs_locks || open.len() == offsets.clone().count());
        let all =
            [RangeAcknowledgements { partition: partition(index.0), ranges: vec![(range(offsets), how.clone())] }];
        let results = self.world.step(|coordinator, now, _| coordinator.acknowledge_ranges(now, &group(), lock, &all));
        assert_eq!(results.expect("it exists")[0].is_ok(), has_locks);
        if has_locks {
            open.into_iter().for_each(|at| self.apply(index.0, at, &how));
        }
    }

    fn apply(&mut self, index: u32, offset: u64, how: &Acknowledgement) {
        let now = self.world.ms;
        let record = &mut self.partitions[index as usize][offset as usize];
        record.state = match (how, record.state) {
            (Acknowledgement::Accept, _) => State::Finished,
            (Acknowledgement::Reject { .. }, _) => self.failed,
            (Acknowledgement::Release { .. }, _) if record.deliveries >= self.deliveries_max => self.failed,
            (Acknowledgement::Release { delay_ms, .. }, _) => {
                State::Waiting(now + delay_ms.unwrap_or(BACKOFF_MS << (record.deliveries - 1)))
            }
            (Acknowledgement::ReleaseUncounted { delay_ms }, _) => {
                record.deliveries -= 1;
                record.holder = None;
                State::Waiting(now + delay_ms)
            }
            (_, State::Locked { duration_ms, .. }) => State::Locked { until: now + duration_ms, duration_ms },
            (_, state) => panic!("{state:?} is extended"),
        };
    }

    fn accept_in_transaction(&mut self) {
        let producer = self.producers[self.below(2) as usize];
        let receipts = self.some_receipts();
        let is_valid = receipts.iter().all(|receipt| {
            let record = self.record(receipt);
            let is_free = record.accepted_by.is_none_or(|other| other == producer.id);
            is_free && record.is_current(receipt) && ![State::Dead, State::Finished].contains(&record.state)
        });
        assert_eq!(self.world.accept_in(producer, &receipts).is_ok(), is_valid);
        if is_valid {
            receipts.iter().for_each(|receipt| self.record(receipt).accepted_by = Some(producer.id));
        }
    }

    fn end_transaction(&mut self) {
        let index = self.below(2) as usize;
        let producer = self.producers[index];
        let outcome = if self.below(3) == 0 { TransactionOutcome::Abort } else { TransactionOutcome::Commit };
        self.world.end(producer, outcome);
        self.producers[index] = next(producer);
        for record in self.partitions.iter_mut().flatten().filter(|record| record.accepted_by == Some(producer.id)) {
            record.accepted_by = None;
            if outcome == TransactionOutcome::Commit {
                record.state = State::Finished;
            }
        }
        // Locks that ran out in the transaction expire with the next plain step. A commit needs no such step.
        if outcome == TransactionOutcome::Abort {
            self.world.pass(0);
            self.expire(|_| false);
        }
    }

    fn end_session(&mut self) {
        let lock = LockId((1 + self.below(3)).into());
        self.world.step(|coordinator, now, _| coordinator.expire_locks(now, &group(), lock));
        self.expire(|record| record.is_held_by(lock));
    }

    /// Ends the locks whose time is over, and some others.
    fn expire(&mut self, is_ended: impl Fn(&Record) -> bool) {
        for record in self.partitions.iter_mut().flatten().filter(|record| record.accepted_by.is_none()) {
            if matches!(record.state, State::Locked { until, .. } if until <= self.world.ms) || is_ended(record) {
                record.state = if record.deliveries >= self.deliveries_max { self.failed } else { State::Waiting(0) };
            }
        }
    }

    fn store_dead_letters(&mut self) {
        for (index, offset, deliveries, _) in self.world.store_dead_letters() {
            let record = &mut self.partitions[index as usize][offset as usize];
            assert_eq!((record.state, record.deliveries), (State::Dead, deliveries));
            record.state = State::Finished;
        }
    }

    fn restart(&mut self) {
        // Otherwise the crash comes before the plain step that follows a step of a transaction.
        if self.below(2) == 0 {
            self.world.check_log();
        }
        let before = self.world.view();
        self.world.restart();
        assert_eq!(self.world.view(), before);
        self.world.check_log();
        for record in self.partitions.iter_mut().flatten() {
            if let State::Locked { duration_ms, .. } = record.state {
                record.state = State::Locked { until: self.world.ms + duration_ms, duration_ms };
            }
        }
    }

    fn compare_counts(&self) {
        for (view, records) in self.world.view().partitions.iter().zip(&self.partitions) {
            let (opened, later) = records.split_at(view.next.0 as usize);
            let open = opened.iter().filter(|record| record.state != State::Finished).count();
            let locked = opened.iter().filter(|record| record.is_locked()).count();
            let dead = opened.iter().filter(|record| record.state == State::Dead).count();
            let oldest = opened.iter().take_while(|record| record.state == State::Finished).count();
            assert_eq!(
                [view.open, view.locked, view.dead, view.start.0],
                [open, locked, dead, oldest].map(|number| number as u64)
            );
            assert!(later.iter().all(|record| record.deliveries == 0));
        }
    }

    /// Workers that accept everything finish all records.
    fn drain(&mut self) {
        for _ in 0..1_000 {
            if self.partitions.iter().flatten().all(|record| record.state == State::Finished) {
                return;
            }
            self.end_transaction();
            self.world.pass(1_000);
            self.expire(|_| false);
            let receipts = self.receive();
            self.world.accept(&receipts);
            receipts.iter().for_each(|receipt| self.record(receipt).state = State::Finished);
            self.store_dead_letters();
        }
        panic!("records are left: {:?}", self.partitions);
    }

    fn record(&mut self, receipt: &QueueReceipt) -> &mut Record {
        &mut self.partitions[receipt.partition.0 as usize][receipt.offset.0 as usize]
    }
}

impl Record {
    fn is_locked(&self) -> bool {
        matches!(self.state, State::Locked { .. })
    }

    fn is_held_by(&self, lock: LockId) -> bool {
        self.is_locked() && self.holder == Some(lock) && self.accepted_by.is_none()
    }

    fn is_current(&self, receipt: &QueueReceipt) -> bool {
        (self.holder, self.deliveries) == (Some(receipt.lock), receipt.delivery_count)
    }
}

/// Names the seed of a failure.
struct Seed(u64);

impl Drop for Seed {
    #[expect(clippy::print_stderr, reason = "a failed test shows its output")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the seed was {}", self.0);
        }
    }
}

#[test]
fn a_queue_matches_the_naive_model() {
    for seed in levada_soak::seeds(150).map(Seed) {
        let mut model = Model::new(seed.0);
        (0..200).for_each(|_| model.event());
        model.drain();
        model.restart();
    }
}
