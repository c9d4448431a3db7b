//! The load: producers, which begin, send, commit, abort, hang and crash, and whose earlier lives keep sending;
//! readers; and a last read of everything.
//!
//! Each task adds its requests to the history before it sends them, and responses when they arrive. A test runs these
//! tasks on its own runtime, crashes the broker meanwhile, and calls [`Workload::settle`] at the end.

mod producer;
mod reader;

use std::collections::HashMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use levada_coordinator::TransactionOutcome;
use levada_model::{GroupName, Offset};
use parking_lot::Mutex;

use crate::broker::{Broker, Refusal};
use crate::dice::Dice;
use crate::event::{Event, Life, Partition, TransactionNumber, Value};
use crate::history::History;

/// The settings of a load.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The partitions that receive records.
    pub partitions: Vec<Partition>,
    /// The groups whose offsets are committed with transactions.
    pub groups: Vec<GroupName>,
    /// The partition whose offsets these groups commit. The load neither reads nor writes it.
    pub source: Partition,
    /// The end offset of `source`.
    pub source_end: Offset,
    pub timeout_ms: u64,
}

/// A load for a broker or a cluster, with its history.
#[derive(Debug)]
pub struct Workload<B> {
    broker: B,
    history: History,
    setting: Setting,
    next_transaction: AtomicU64,
    /// The next offset of each group: no offset is committed twice.
    next_offsets: Mutex<HashMap<GroupName, u64>>,
    stopped: AtomicBool,
    committed: AtomicU64,
    aborted: AtomicU64,
}

impl<B: Broker> Workload<B> {
    /// A load that has not started.
    pub fn new(broker: B, setting: Setting) -> Self {
        Self {
            broker,
            history: History::default(),
            setting,
            next_transaction: AtomicU64::new(0),
            next_offsets: Mutex::default(),
            stopped: AtomicBool::new(false),
            committed: AtomicU64::new(0),
            aborted: AtomicU64::new(0),
        }
    }

    pub fn broker(&self) -> &B {
        &self.broker
    }

    pub fn history(&self) -> &History {
        &self.history
    }

    pub fn setting(&self) -> &Setting {
        &self.setting
    }

    /// How many transactions were reported as committed, and how many as aborted.
    pub fn ended(&self) -> (u64, u64) {
        (self.committed.load(Ordering::Relaxed), self.aborted.load(Ordering::Relaxed))
    }

    /// Stops the tasks after their current step.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Whether the tasks should end.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Executes transactions in one request, each retried with the same key until there is a response; sometimes also
    /// sends records and offsets outside of transactions. Ends when the load is stopped.
    pub async fn execute(&self, seed: u64) {
        let mut dice = Dice::new(seed);
        while !self.is_stopped() {
            match dice.below(4) {
                0 => self.store(&mut dice).await,
                1 => self.commit_offset(&mut dice).await,
                _ => self.execute_one(&mut dice).await,
            }
        }
    }

    async fn execute_one(&self, dice: &mut Dice) {
        let number = self.begun(None);
        let records: Vec<_> = (0..=u32::try_from(dice.below(4)).expect("small"))
            .map(|n| (dice.pick(&self.setting.partitions).clone(), Value { transaction: number, number: n }))
            .collect();
        let offset = if dice.falls(40) { self.next_offset(dice) } else { None };
        for (partition, value) in &records {
            self.history.note(Event::SendAsked(partition.clone(), vec![*value]));
        }
        if let Some((group, partition, offset)) = &offset {
            self.history.note(Event::OffsetAsked(number, group.clone(), partition.clone(), *offset));
        }
        self.history.note(Event::EndAsked(number, TransactionOutcome::Commit));
        let key = format!("execute-{number}");
        let offsets = loop {
            match until_answered(|| self.broker.execute(&key, &records, offset.as_ref())).await {
                Ok(offsets) => break offsets,
                // The transaction timed out; a retry may execute it again.
                Err(Refusal::Ended) => (),
                Err(other) => return self.unexpected(format!("only this task uses {number}: {other:?}")),
            }
        };
        for ((partition, value), offset) in records.iter().zip(offsets) {
            self.history.note(Event::Sent(partition.clone(), vec![(*value, offset)]));
        }
        if let Some((group, partition, offset)) = offset {
            self.history.note(Event::OffsetAdded(number, group, partition, offset));
        }
        self.note_end(number, TransactionOutcome::Commit);
    }

    async fn store(&self, dice: &mut Dice) {
        let number = self.begun(None);
        let partition = dice.pick(&self.setting.partitions);
        let value = Value { transaction: number, number: 0 };
        self.history.note(Event::SendAsked(partition.clone(), vec![value]));
        self.history.note(Event::EndAsked(number, TransactionOutcome::Commit));
        match self.broker.store(partition, value).await {
            Ok(offset) => {
                self.history.note(Event::Sent(partition.clone(), vec![(value, offset)]));
                self.history.note(Event::Ended(number, TransactionOutcome::Commit));
            }
            Err(Refusal::Unknown) => (),
            Err(Refusal::Later) => self.history.note(Event::Refused(vec![value])),
            Err(other) => self.unexpected(format!("only this task uses {value}: {other:?}")),
        }
    }

    async fn commit_offset(&self, dice: &mut Dice) {
        let Some((group, partition, offset)) = self.next_offset(dice) else { return };
        let number = self.begun(None);
        self.history.note(Event::OffsetAsked(number, group.clone(), partition.clone(), offset));
        self.history.note(Event::EndAsked(number, TransactionOutcome::Commit));
        match self.broker.commit_offset(&group, &partition, offset).await {
            Ok(()) => {
                self.history.note(Event::OffsetAdded(number, group.clone(), partition, offset));
                self.history.note(Event::Ended(number, TransactionOutcome::Commit));
            }
            Err(Refusal::Unknown | Refusal::Later) => (),
            Err(other) => self.unexpected(format!("only this task uses {number}: {other:?}")),
        }
        self.fetch_offset(&group).await;
    }

    fn begun(&self, life: Option<Life>) -> TransactionNumber {
        let number = TransactionNumber(self.next_transaction.fetch_add(1, Ordering::Relaxed));
        self.history.note(Event::Begun(number, life));
        number
    }

    fn unexpected(&self, what: String) {
        self.history.note(Event::Unexpected(what));
    }

    fn note_end(&self, number: TransactionNumber, outcome: TransactionOutcome) {
        self.history.note(Event::Ended(number, outcome));
        let count = if outcome == TransactionOutcome::Commit { &self.committed } else { &self.aborted };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// An offset that no transaction used yet, if there is one left.
    fn next_offset(&self, dice: &mut Dice) -> Option<(GroupName, Partition, Offset)> {
        let group = dice.pick(&self.setting.groups).clone();
        let mut next_offsets = self.next_offsets.lock();
        let next = next_offsets.entry(group.clone()).or_default();
        *next += 1;
        (*next <= self.setting.source_end.0).then(|| (group, self.setting.source.clone(), Offset(*next)))
    }
}

/// Retries until the result is neither [`Refusal::Later`] nor [`Refusal::Unknown`].
async fn until_answered<T, F: Future<Output = Result<T, Refusal>>>(mut ask: impl FnMut() -> F) -> Result<T, Refusal> {
    loop {
        match ask().await {
            Err(Refusal::Unknown | Refusal::Later) => (),
            answer => return answer,
        }
    }
}
