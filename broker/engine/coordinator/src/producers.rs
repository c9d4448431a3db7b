//! What the coordinator of groups remembers of the producers of transactions, so that its log never rejects an append.
//! The rules are those of the log (KIP-890).

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{GroupName, ProducerEpoch, ProducerId, TimeRange, Timestamp, limits};

use crate::{AddOffsetsError, MarkerError, OffsetsMarker, Producer};

/// The producers of offsets and markers in the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Producers {
    known: BTreeMap<ProducerId, Known>,
    /// Producers without an open transaction, by their last write, the oldest first.
    idle: BTreeSet<(u64, ProducerId)>,
    next_write: u64,
    /// The number of a write, and a time before which all earlier writes were.
    dated_write: Option<(u64, Timestamp)>,
}

#[derive(Clone, Debug)]
struct Known {
    /// The epoch of its last write.
    epoch: ProducerEpoch,
    marker: Option<OffsetsMarker>,
    /// The groups with offsets in its open transaction; empty if none is open.
    groups: BTreeSet<GroupName>,
    last_write: u64,
}

/// How a marker compares with the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkerStatus {
    New,
    /// The log has this marker or a later one.
    Known,
}

impl Producers {
    /// Whether the log accepts an offset of this transaction.
    pub(crate) fn check_offsets(&self, producer: Producer) -> Result<(), AddOffsetsError> {
        let known = self.known.get(&producer.id);
        let is_open = known.is_some_and(|known| !known.groups.is_empty());
        match known {
            Some(known) if producer.epoch < known.epoch => Err(AddOffsetsError::ProducerFenced),
            Some(known) if is_open && producer.epoch > known.epoch => {
                Err(AddOffsetsError::TransactionOpen(producer.id))
            }
            _ if !is_open && self.open() >= limits::GROUP_TRANSACTIONS_MAX => {
                Err(AddOffsetsError::TooManyTransactions { limit: limits::GROUP_TRANSACTIONS_MAX })
            }
            _ => Ok(()),
        }
    }

    /// The number of the last write of this transaction, if it is open.
    pub(crate) fn last_write(&self, producer: Producer) -> Option<u64> {
        let known = self.known.get(&producer.id)?;
        (known.epoch == producer.epoch && !known.groups.is_empty()).then_some(known.last_write)
    }

    /// Whether the log accepts a marker.
    pub(crate) fn check_marker(&self, marker: &OffsetsMarker) -> Result<MarkerStatus, MarkerError> {
        let Some(known) = self.known.get(&marker.producer.id) else { return Ok(MarkerStatus::New) };
        if let Some(last) = &known.marker {
            if marker.coordinator_epoch < last.coordinator_epoch {
                return Err(MarkerError::CoordinatorFenced { current: last.coordinator_epoch });
            }
            if marker.producer.epoch == last.producer.epoch && marker.outcome != last.outcome {
                return Err(MarkerError::OtherOutcome);
            }
        }
        Ok(if marker.producer.epoch > known.epoch { MarkerStatus::New } else { MarkerStatus::Known })
    }

    /// Notes offsets of a group. If a transaction with a lower epoch is still open, its marker was lost, and it counts
    /// as aborted: returns its groups.
    pub(crate) fn add(&mut self, producer: Producer, group: &GroupName) -> BTreeSet<GroupName> {
        let mut known = self.take(producer);
        let lost = if known.epoch == producer.epoch { BTreeSet::new() } else { std::mem::take(&mut known.groups) };
        known.epoch = producer.epoch;
        known.groups.insert(group.clone());
        self.put(producer.id, known);
        lost
    }

    /// Notes a marker. Returns the groups with offsets in the transaction that it ends.
    pub(crate) fn end(&mut self, marker: OffsetsMarker) -> BTreeSet<GroupName> {
        let mut known = self.take(marker.producer);
        let groups = std::mem::take(&mut known.groups);
        known.epoch = marker.producer.epoch;
        known.marker = Some(marker);
        self.put(marker.producer.id, known);
        groups
    }

    /// Forgets idle producers, at the earliest `expiration_ms` after their last write.
    pub(crate) fn expire(&mut self, now: TimeRange, expiration_ms: u64) {
        if let Some((write, time)) = self.dated_write {
            if now.earliest.0 <= time.0.saturating_add_unsigned(expiration_ms) {
                return;
            }
            while let Some(&(last_write, id)) = self.idle.first()
                && last_write < write
            {
                self.idle.pop_first();
                self.known.remove(&id);
            }
        }
        self.dated_write = Some((self.next_write, now.latest));
    }

    fn open(&self) -> usize {
        self.known.len() - self.idle.len()
    }

    fn take(&mut self, producer: Producer) -> Known {
        let known = self.known.remove(&producer.id).unwrap_or_else(|| Known {
            epoch: producer.epoch,
            marker: None,
            groups: BTreeSet::new(),
            last_write: 0,
        });
        self.idle.remove(&(known.last_write, producer.id));
        known
    }

    fn put(&mut self, id: ProducerId, mut known: Known) {
        known.last_write = self.next_write;
        self.next_write += 1;
        if known.groups.is_empty() {
            self.idle.insert((known.last_write, id));
        }
        self.known.insert(id, known);
        if self.known.len() > limits::PRODUCERS_MAX
            && let Some((_, oldest)) = self.idle.pop_first()
        {
            self.known.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TransactionOutcome;

    fn marker(id: i64, epoch: i16) -> OffsetsMarker {
        let producer = Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) };
        OffsetsMarker { producer, coordinator_epoch: 0, outcome: TransactionOutcome::Commit }
    }

    #[test]
    fn an_idle_producer_expires_and_one_with_an_open_transaction_stays() {
        let mut producers = Producers::default();
        producers.add(marker(0, 0).producer, &GroupName::new("g").expect("a name"));
        for (id, ms, expected) in [(1, 0, &[0, 1][..]), (2, 100, &[0, 1, 2]), (3, 101, &[0, 2, 3]), (4, 202, &[0, 4])] {
            producers.end(marker(id, 1));
            producers.expire(TimeRange { earliest: Timestamp(ms), latest: Timestamp(ms) }, 100);
            assert_eq!(producers.known.keys().map(|id| id.0).collect::<Vec<_>>(), expected, "at {ms}");
        }
    }

    #[test]
    fn above_the_limit_the_producer_with_the_oldest_write_is_forgotten_unless_its_transaction_is_open() {
        let mut producers = Producers::default();
        let group = GroupName::new("g").expect("a name");
        let open = Producer { id: ProducerId(-1), epoch: ProducerEpoch(0) };
        assert!(producers.add(open, &group).is_empty());
        let most = i64::try_from(limits::PRODUCERS_MAX).expect("small");
        (0..most).for_each(|id| drop(producers.end(marker(id, 1))));
        producers.end(marker(0, 2));
        producers.end(marker(most, 1));
        assert_eq!(producers.known.len(), limits::PRODUCERS_MAX);
        let forgotten: Vec<_> =
            (0..=most).filter(|id| producers.check_marker(&marker(*id, 1)) != Ok(MarkerStatus::Known)).collect();
        assert_eq!(forgotten, [1, 2], "the first has written again");
        let late = Producer { epoch: ProducerEpoch(1), ..open };
        assert_eq!(producers.check_offsets(late), Err(AddOffsetsError::TransactionOpen(open.id)));
    }
}
