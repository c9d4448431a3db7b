//! A history, sorted by transaction, record and group offset. It draws no conclusions.

use std::collections::BTreeMap;

use levada_coordinator::TransactionOutcome;
use levada_model::{GroupName, Offset};

use crate::event::{At, Event, Life, OffsetFetch, Partition, Read, TransactionNumber, Value};

/// Everything that a history contains, by subject.
pub(crate) struct Account<'a> {
    pub(crate) events: &'a [Event],
    /// When the broker confirmed the start of each life.
    pub(crate) started: BTreeMap<Life, At>,
    pub(crate) transactions: BTreeMap<TransactionNumber, Transaction>,
    pub(crate) sends: BTreeMap<Value, Send>,
    pub(crate) adds: Vec<Add>,
    pub(crate) reads: Vec<(At, &'a Read)>,
    pub(crate) offset_fetches: Vec<(At, &'a OffsetFetch)>,
    pub(crate) unexpected: Vec<(At, &'a str)>,
    pub(crate) last_up: Option<At>,
    pub(crate) settled: Option<At>,
}

pub(crate) struct Transaction {
    pub(crate) life: Option<Life>,
    pub(crate) begun: At,
    /// When the producer first requested a commit.
    pub(crate) commit_asked: Option<At>,
    pub(crate) ends: Vec<(At, TransactionOutcome)>,
}

pub(crate) struct Send {
    pub(crate) partition: Partition,
    /// When it was first sent.
    pub(crate) asked: At,
    pub(crate) acknowledged: Option<(At, Offset)>,
    pub(crate) refused: Option<At>,
}

/// A group's offset in a transaction.
pub(crate) struct Add {
    pub(crate) transaction: TransactionNumber,
    pub(crate) group: GroupName,
    pub(crate) partition: Partition,
    pub(crate) offset: Offset,
    pub(crate) asked: At,
    pub(crate) acknowledged: Option<At>,
}

impl<'a> Account<'a> {
    pub(crate) fn of(events: &'a [Event]) -> Self {
        let mut account = Self {
            events,
            started: BTreeMap::new(),
            transactions: BTreeMap::new(),
            sends: BTreeMap::new(),
            adds: Vec::new(),
            reads: Vec::new(),
            offset_fetches: Vec::new(),
            unexpected: Vec::new(),
            last_up: None,
            settled: None,
        };
        for (place, event) in events.iter().enumerate() {
            account.take(At(place), event);
        }
        account
    }

    fn take(&mut self, at: At, event: &'a Event) {
        match event {
            Event::StartAsked(_) | Event::Down(_) => (),
            Event::Unexpected(what) => self.unexpected.push((at, what)),
            Event::Started(life) => {
                self.started.entry(*life).or_insert(at);
            }
            Event::Begun(number, life) => {
                let new = Transaction { life: *life, begun: at, commit_asked: None, ends: Vec::new() };
                let before = self.transactions.insert(*number, new);
                assert!(before.is_none(), "{number} begins twice");
            }
            Event::SendAsked(partition, values) => {
                for value in values {
                    let new = Send { partition: partition.clone(), asked: at, acknowledged: None, refused: None };
                    self.sends.entry(*value).or_insert(new);
                }
            }
            Event::Sent(_, placed) => {
                for (value, offset) in placed {
                    self.send(*value).acknowledged.get_or_insert((at, *offset));
                }
            }
            Event::Refused(values) => {
                for value in values {
                    self.send(*value).refused = Some(at);
                }
            }
            Event::OffsetAsked(number, group, partition, offset) => {
                let group = group.clone();
                let partition = partition.clone();
                let offset = *offset;
                self.adds.push(Add { transaction: *number, group, partition, offset, asked: at, acknowledged: None });
            }
            Event::OffsetAdded(number, group, partition, offset) => {
                let add = self.adds.iter_mut().rev().find(|add| {
                    (add.transaction, &add.group, &add.partition, add.offset) == (*number, group, partition, *offset)
                });
                let add = add.expect("a response follows its request");
                add.acknowledged.get_or_insert(at);
            }
            Event::EndAsked(number, outcome) => {
                if *outcome == TransactionOutcome::Commit {
                    self.transaction(*number).commit_asked.get_or_insert(at);
                }
            }
            Event::Ended(number, outcome) => self.transaction(*number).ends.push((at, *outcome)),
            Event::Read(read) => self.reads.push((at, read)),
            Event::OffsetFetch(fetch) => self.offset_fetches.push((at, fetch)),
            Event::Up => self.last_up = Some(at),
            Event::Settled => self.settled = Some(at),
        }
    }

    fn send(&mut self, value: Value) -> &mut Send {
        self.sends.get_mut(&value).expect("a response follows its request")
    }

    fn transaction(&mut self, number: TransactionNumber) -> &mut Transaction {
        self.transactions.get_mut(&number).expect("a transaction begins before it ends")
    }

    /// Whether the load may retry this transaction under the same number.
    pub(crate) fn is_retried(&self, number: TransactionNumber) -> bool {
        self.transactions.get(&number).is_some_and(|transaction| transaction.life.is_none())
    }

    /// When the start of a later life of the same producer was first confirmed.
    pub(crate) fn succeeded(&self, life: Life) -> Option<At> {
        let later = Life { number: life.number + 1, ..life }..=Life { number: u32::MAX, ..life };
        if life.number == u32::MAX { None } else { self.started.range(later).map(|(_, at)| *at).min() }
    }

    /// The moment from which the outcome of a transaction is final and visible to every reader.
    pub(crate) fn resolved(&self, transaction: &Transaction) -> Option<At> {
        let ended = transaction.ends.first().map(|(at, _)| *at);
        let succeeded = transaction.life.and_then(|life| self.succeeded(life));
        [ended, succeeded, self.settled].into_iter().flatten().min()
    }
}
