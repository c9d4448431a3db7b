//! A simple and slow form of the log of a coordinator of groups: all records that were written, which of them are
//! valid, and what a compaction leaves.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_coordinator::{
    Coordinator, CoordinatorOptions, CoordinatorRecord, Now, OffsetsMarker, Producer, Step, TransactionOutcome,
    TransactionalAppend,
};
use levada_model::{GroupName, ProducerEpoch, ProducerId};

/// One entry. Its index is its offset.
#[derive(Clone, Debug)]
pub(crate) enum Entry {
    Record { producer: Option<Producer>, key: Bytes, value: Option<Bytes> },
    Marker(OffsetsMarker),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Log(pub(crate) Vec<Entry>);

/// A compaction has these choices.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compaction {
    /// Whether it keeps markers of removed offsets. The last marker of a producer always stays.
    pub(crate) markers: bool,
    pub(crate) tombstones: bool,
}

pub(crate) const COMPACTIONS: [Compaction; 3] = [
    Compaction { markers: true, tombstones: true },
    Compaction { markers: false, tombstones: true },
    Compaction { markers: false, tombstones: false },
];

impl Entry {
    fn new(producer: Option<Producer>, record: &CoordinatorRecord) -> Self {
        Self::Record { producer, key: record.key.clone(), value: record.value.clone() }
    }
}
impl Log {
    /// Adds the records of a step. Returns whether they belong to a transaction.
    pub(crate) fn append<T>(&mut self, step: &Step<T>) -> bool {
        self.0.extend(step.records.iter().map(|record| Entry::new(None, record)));
        assert!(step.transactional.is_none() || step.records.is_empty(), "a step is one batch");
        match &step.transactional {
            Some(TransactionalAppend::Offsets { producer, records }) => {
                assert!(!records.is_empty(), "a batch has records");
                self.0.extend(records.iter().map(|record| Entry::new(Some(*producer), record)));
            }
            Some(TransactionalAppend::Marker(marker)) => self.0.push(Entry::Marker(*marker)),
            None => return false,
        }
        true
    }

    /// The position of the marker that ends the transaction of an entry.
    fn end(&self, producer: Producer, place: usize) -> Option<(usize, TransactionOutcome)> {
        self.0.iter().enumerate().skip(place).find_map(|(at, entry)| match entry {
            Entry::Marker(marker) if marker.producer.id == producer.id => {
                assert!(marker.producer.epoch > producer.epoch, "a marker never ends a later transaction");
                Some((at, marker.outcome))
            }
            _ => None,
        })
    }

    /// The first position that is not decided.
    fn last_stable(&self) -> usize {
        let mut entries = self.0.iter().enumerate();
        let undecided = entries.find(|(place, entry)| match entry {
            Entry::Record { producer: Some(producer), .. } => self.end(*producer, *place).is_none(),
            _ => false,
        });
        undecided.map_or(self.0.len(), |(place, _)| place)
    }

    fn counts(&self, place: usize) -> bool {
        match &self.0[place] {
            Entry::Record { producer: None, .. } => true,
            Entry::Record { producer: Some(producer), .. } => {
                self.end(*producer, place).is_some_and(|(_, outcome)| outcome == TransactionOutcome::Commit)
            }
            Entry::Marker(_) => false,
        }
    }

    /// The newest valid record of each key.
    pub(crate) fn visible(&self) -> BTreeMap<Bytes, Bytes> {
        let mut visible = BTreeMap::new();
        for (place, entry) in self.0.iter().enumerate() {
            let Entry::Record { key, value, .. } = entry else { continue };
            match value {
                _ if !self.counts(place) => {}
                Some(value) => drop(visible.insert(key.clone(), value.clone())),
                None => drop(visible.remove(key)),
            }
        }
        visible
    }

    /// Whether any transaction has, or had, an offset with the key.
    pub(crate) fn is_pending(&self, key: &Bytes) -> bool {
        self.0.iter().any(|entry| matches!(entry, Entry::Record { producer: Some(_), key: of, .. } if of == key))
    }

    /// The log after a compaction: everything from the last stable offset on, and below it the newest valid record of
    /// each key, with the markers of these records.
    pub(crate) fn compacted(&self, how: Compaction) -> Self {
        let last_stable = self.last_stable();
        let mut newest = BTreeMap::new();
        let mut last_markers = BTreeMap::new();
        for (place, entry) in self.0.iter().enumerate() {
            match entry {
                Entry::Record { key, .. } if place < last_stable && self.counts(place) => {
                    newest.insert(key.clone(), place);
                }
                Entry::Record { .. } => {}
                Entry::Marker(marker) => drop(last_markers.insert(marker.producer.id, place)),
            }
        }
        let mut kept: BTreeSet<usize> = newest.into_values().chain(last_stable..self.0.len()).collect();
        kept.retain(|place| {
            let is_tombstone = matches!(&self.0[*place], Entry::Record { value: None, .. });
            how.tombstones || *place >= last_stable || !is_tombstone
        });
        let ends = kept.iter().filter_map(|place| match &self.0[*place] {
            Entry::Record { producer: Some(producer), .. } => self.end(*producer, *place).map(|(end, _)| end),
            _ => None,
        });
        let ends: Vec<_> = ends.chain(last_markers.into_values()).collect();
        kept.extend(ends);
        if how.markers {
            kept.extend((0..self.0.len()).filter(|place| matches!(self.0[*place], Entry::Marker(_))));
        }
        Self(kept.into_iter().map(|place| self.0[place].clone()).collect())
    }

    /// A coordinator that has read the log and has not started.
    pub(crate) fn replayed(&self, options: &CoordinatorOptions) -> Coordinator {
        self.replayed_into(Coordinator::new(options.clone()))
    }

    pub(crate) fn replayed_into(&self, mut coordinator: Coordinator) -> Coordinator {
        for entry in &self.0 {
            match entry {
                Entry::Record { producer: Some(producer), key, value } => {
                    let applied = coordinator.replay_transactional(*producer, key, value.as_deref());
                    applied.expect("it can be read");
                }
                Entry::Record { producer: None, key, value } => {
                    coordinator.replay(key, value.as_deref()).expect("it can be read");
                }
                Entry::Marker(marker) => coordinator.replay_marker(*marker),
            }
        }
        coordinator
    }

    /// The producers with an open transaction, with their epochs.
    pub(crate) fn open(&self) -> Vec<Producer> {
        let mut open = BTreeMap::new();
        for entry in &self.0 {
            match entry {
                Entry::Record { producer: Some(producer), .. } => drop(open.insert(producer.id, producer.epoch)),
                Entry::Marker(marker) => drop(open.remove(&marker.producer.id)),
                Entry::Record { .. } => {}
            }
        }
        open.into_iter().map(|(id, epoch)| Producer { id, epoch }).collect()
    }

    /// The epoch of the last write of a producer, and whether its transaction is open.
    pub(crate) fn last_write(&self, id: ProducerId) -> Option<(ProducerEpoch, bool)> {
        self.0.iter().rev().find_map(|entry| match entry {
            Entry::Record { producer: Some(producer), .. } if producer.id == id => Some((producer.epoch, true)),
            Entry::Marker(marker) if marker.producer.id == id => Some((marker.producer.epoch, false)),
            _ => None,
        })
    }

    /// The last marker of a producer.
    pub(crate) fn last_marker(&self, id: ProducerId) -> Option<OffsetsMarker> {
        self.0.iter().rev().find_map(|entry| match entry {
            Entry::Marker(marker) if marker.producer.id == id => Some(*marker),
            _ => None,
        })
    }

    /// Checks that a coordinator which reads the log, after any compaction, has the state of the one that wrote it,
    /// however the open transactions end.
    pub(crate) fn check_replays(&self, live: &Coordinator, now: Now, options: &CoordinatorOptions) {
        let logs = COMPACTIONS.iter().map(|how| self.compacted(*how)).chain([self.clone()]);
        for log in logs {
            assert_eq!(log.visible(), self.visible(), "the compaction of the model is correct");
            let replayed = log.replayed(options);
            same(live, &replayed, now, &self.open());
        }
    }
}

fn group_names(coordinator: &Coordinator) -> Vec<GroupName> {
    coordinator.groups().into_iter().map(|summary| summary.group).collect()
}

/// Checks that two coordinators have the same state, also after the open transactions have ended in any order and with
/// any outcome.
fn same(one: &Coordinator, other: &Coordinator, now: Now, open: &[Producer]) {
    assert_eq!(one.records(), other.records());
    assert_eq!(group_names(one), group_names(other));
    for group in group_names(one) {
        let members = one.group(&group).into_iter().flat_map(|group| group.members);
        for member in members.map(|member| member.view.member_id) {
            assert_eq!(one.owned_partitions(&group, &member), other.owned_partitions(&group, &member));
        }
    }
    for (place, producer) in open.iter().enumerate() {
        let rest: Vec<_> = open.iter().enumerate().filter(|(at, _)| *at != place).map(|(_, rest)| *rest).collect();
        for outcome in [TransactionOutcome::Commit, TransactionOutcome::Abort] {
            let mut one = one.clone();
            let mut other = other.clone();
            for coordinator in [&mut one, &mut other] {
                let next = Producer { epoch: ProducerEpoch(producer.epoch.0 + 1), ..*producer };
                let marker = OffsetsMarker { producer: next, coordinator_epoch: i32::MAX, outcome };
                let step = coordinator.end_transaction(now, marker);
                assert_eq!((step.result, step.transactional), (Ok(()), Some(TransactionalAppend::Marker(marker))));
            }
            same(&one, &other, now, &rest);
        }
    }
}
