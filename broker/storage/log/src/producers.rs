//! What a partition remembers of its producers, so that a retry is stored once (KIP-98) and outlives its records.
//!
//! Two memories. A producer with an id of the broker's has Kafka's rule: contiguous sequences, the last five batches
//! known. An `Idempotency-Key` is a derived id with one append: the same digest again is a repeat. Both forget only by
//! their own clock (`producer_expiration_ms` after the last append) or when there are too many of them, here or in all
//! logs together, and then the one whose last append is oldest; never because records were removed, and no producer
//! while it has a transaction open.
//!
//! A node's own producer has one append under way, so its sequences only have to rise. It never takes the place of a
//! client's producer or key.
//!
//! Transactions follow KIP-890: each has an epoch of its own, and its end carries a higher one, so that late batches
//! are fenced. Not here: the bytes of a snapshot, and which transactions were aborted (`partition::aborted`).
//!
//! The file is long because sequences, keys, transactions and expiry all change the same entries.

mod ids;
mod memory;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use levada_model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, limits};

use crate::{
    AppendError, AppendNumbers, BatchHeader, CoordinatorEpoch, Marker, OpenTransaction, ProducerState, TransactionEnd,
};

pub use ids::{derived_producer_id, is_derived, is_of_node, node_producer_id};
pub(crate) use memory::LogMemory;
pub use memory::{EvictionCause, ProducerMemory};

/// The measured memory of a producer, at most.
const PRODUCER_BYTES: usize = 480;
/// The memory of an idempotency key, at most.
const KEY_BYTES: usize = 128;
/// Memory that a log may always use.
const LOG_BYTES_MIN: usize = 16 << 10;

/// An idempotency key with this digest is the id of an inlet's delivery, and lasts at least for `INLET_ID_MS`.
pub const LASTING_KEY: (ProducerEpoch, Sequence) = (ProducerEpoch(i16::MAX), Sequence(0));
/// The number of nodes' producers that count in no limit of a log. The others are removed before anything of a client.
const NODE_PRODUCERS_KEPT: usize = 64;

/// The result of comparing a batch with what is remembered of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    New,
    Duplicate { base_offset: Offset, timestamp: Timestamp },
}

/// One batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Remembered {
    pub(crate) base_sequence: Sequence,
    pub(crate) last_sequence: Sequence,
    pub(crate) base_offset: Offset,
    /// The timestamp that a repeat gets.
    pub(crate) timestamp: Timestamp,
}

/// One producer with its newest batches, oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    pub(crate) epoch: ProducerEpoch,
    pub(crate) batches: VecDeque<Remembered>,
    pub(crate) last_append: Timestamp,
    /// First offset of its open transaction.
    pub(crate) open_since: Option<Offset>,
    /// The last end of one of its transactions.
    pub(crate) marker: Option<RememberedMarker>,
    /// The producer's last record, while its current epoch has none.
    pub(crate) earlier: Option<LastRecord>,
}

/// A producer's last record. Compaction keeps the header of its batch, so that the state can be derived from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastRecord {
    pub(crate) epoch: ProducerEpoch,
    pub(crate) sequence: Sequence,
    /// The first offset of its batch.
    pub(crate) base_offset: Offset,
    /// The marker that ended its epoch.
    pub(crate) marker_offset: Offset,
}

/// The last marker of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RememberedMarker {
    pub(crate) epoch: ProducerEpoch,
    pub(crate) end: TransactionEnd,
    pub(crate) coordinator_epoch: CoordinatorEpoch,
    pub(crate) offset: Offset,
    /// The timestamp that a repeat gets.
    pub(crate) timestamp: Timestamp,
}

/// What a batch is checked with, besides the producers' state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Judging {
    pub(crate) now: Timestamp,
    pub(crate) expiration_ms: i64,
    /// The epoch in which the client started, if it continues its sequences across transactions.
    pub(crate) continued_since: Option<ProducerEpoch>,
    /// A planted fault: an old epoch is accepted.
    pub(crate) ignore_epoch: bool,
}

/// The one append of an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyedAppend {
    pub(crate) digest: (ProducerEpoch, Sequence),
    pub(crate) base_offset: Offset,
    /// The timestamp that a repeat gets.
    pub(crate) timestamp: Timestamp,
    pub(crate) last_append: Timestamp,
}

/// What a log has forgotten to make room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evicted {
    /// The id of an inlet's delivery, which was appended at this time.
    Id(Timestamp),
    /// A producer, or another key.
    Other,
}

/// All producers and keys of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    /// Ordered, so that the same state is always the same snapshot.
    producers: BTreeMap<ProducerId, Producer>,
    /// The producers without an open transaction, by their last append, oldest first.
    producer_order: BTreeSet<(Timestamp, ProducerId)>,
    /// The producers of nodes, in the order of `producer_order`. They are listed only here.
    node_order: BTreeSet<(Timestamp, ProducerId)>,
    /// The producers with an open transaction, by its first offset.
    open: BTreeSet<(Offset, ProducerId)>,
    keys: HashMap<ProducerId, KeyedAppend>,
    /// Keys in order of their appends; one whose offset is no longer its key's is a leftover.
    key_order: VecDeque<(ProducerId, Offset)>,
}

impl Producers {
    pub(crate) fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.keys.is_empty()
    }

    /// Checks a batch against what is remembered; `marker` is the content of a control batch. Nothing is changed.
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
        marker: Option<Marker>,
        judging: Judging,
    ) -> Result<Verdict, AppendError> {
        let Some(id) = header.producer_id else { return Ok(Verdict::New) };
        if is_derived(id) {
            return self.check_key(id, (header.producer_epoch, header.base_sequence), judging);
        }
        let known = self.producers.get(&id).filter(|producer| !producer.is_expired(judging));
        let verdict = match (known, marker) {
            (Some(producer), Some(marker)) => producer.check_marker(id, header, marker, judging),
            (Some(producer), None) => producer.check(id, header, judging),
            (None, None) if judging.continued_since.is_some() => Ok(Verdict::New),
            // Nothing of its transaction is stored, so this is not its first batch.
            (None, None) if header.is_transactional() && header.base_sequence != Sequence(0) => {
                Err(out_of_order(id, header.base_sequence, Sequence(0)))
            }
            // Kafka takes any first sequence of a producer that it does not know (KIP-360).
            (None, _) => Ok(Verdict::New),
        }?;
        let opens = header.is_transactional() && marker.is_none() && verdict == Verdict::New;
        if opens && self.open.len() >= limits::PRODUCERS_MAX && known.is_none_or(|known| known.open_since.is_none()) {
            return Err(AppendError::TooManyTransactions { limit: limits::PRODUCERS_MAX });
        }
        Ok(verdict)
    }

    /// The next sequence of this producer and epoch; 0 where the epoch begins.
    pub(crate) fn next_sequence(&self, header: &BatchHeader, judging: Judging) -> Sequence {
        let known = header.producer_id.and_then(|id| self.producers.get(&id));
        let known = known.filter(|producer| producer.epoch == header.producer_epoch && !producer.is_expired(judging));
        known.map_or(Sequence(0), Producer::next_sequence)
    }

    /// Remembers a stored batch, whose expiry counts from `appended`; `marker` is the content of a control batch.
    pub(crate) fn record(&mut self, header: &BatchHeader, marker: Option<Marker>, appended: Timestamp) {
        let Some(id) = header.producer_id else { return };
        let BatchHeader { base_offset, producer_epoch: epoch, max_timestamp: timestamp, .. } = *header;
        // A control batch of another kind ends nothing.
        if header.is_control() && marker.is_none() {
            return;
        }
        if is_derived(id) {
            let digest = (epoch, header.base_sequence);
            self.insert_key(id, KeyedAppend { digest, base_offset, timestamp, last_append: appended });
            return;
        }
        let mut producer = self.take_producer(id).unwrap_or_else(|| Producer::new(epoch));
        producer.last_append = appended;
        if producer.epoch != epoch {
            if let Some(last) = producer.batches.back() {
                producer.earlier = Some(LastRecord {
                    epoch: producer.epoch,
                    sequence: last.last_sequence,
                    base_offset: last.base_offset,
                    marker_offset: base_offset,
                });
            }
            producer.epoch = epoch;
            // Many producers have only one transaction, so free the queue's memory.
            producer.batches = VecDeque::new();
            // Ended by a marker: this one, or one that is lost, since no batch of another epoch is taken before.
            producer.open_since = None;
        }
        match marker {
            None => producer.push(header),
            Some(Marker { end, coordinator_epoch }) => {
                producer.open_since = None;
                producer.marker =
                    Some(RememberedMarker { epoch, end, coordinator_epoch, offset: base_offset, timestamp });
            }
        }
        self.insert_producer(id, producer);
    }

    /// First offset of the earliest transaction that is open.
    pub(crate) fn first_open(&self) -> Option<Offset> {
        self.open.first().map(|(offset, _)| *offset)
    }

    /// First offset of the transaction that this producer has open.
    pub(crate) fn open_since(&self, id: ProducerId) -> Option<Offset> {
        self.producers.get(&id)?.open_since
    }

    /// The transactions that are open, by their first offsets.
    pub(crate) fn open(&self) -> Vec<OpenTransaction> {
        self.open
            .iter()
            .map(|(first_offset, id)| OpenTransaction {
                producer_id: *id,
                producer_epoch: self.producers[id].epoch,
                first_offset: *first_offset,
            })
            .collect()
    }

    /// The state of all clients' producers, in order of their ids.
    pub(crate) fn states(&self) -> Vec<ProducerState> {
        let states = self.producers().filter(|(id, _)| !is_of_node(*id)).map(|(producer_id, producer)| ProducerState {
            producer_id,
            producer_epoch: producer.epoch,
            last_sequence: producer.last_record().map(|(_, sequence)| sequence),
            last_append: producer.last_append,
            coordinator_epoch: producer.marker.map(|marker| marker.coordinator_epoch),
            open_since: producer.open_since,
        });
        states.collect()
    }

    /// Forgets producers and keys whose last append is older than `expiration_ms`.
    pub(crate) fn expire(&mut self, now: Timestamp, expiration_ms: i64) {
        for order in [&mut self.producer_order, &mut self.node_order] {
            while let Some(&(last_append, id)) = order.first()
                && is_expired(last_append, now, expiration_ms)
            {
                order.pop_first();
                self.producers.remove(&id);
            }
        }
        while let Some(key) = self.oldest_key()
            && key.is_none_or(|key| key.is_expired(now, expiration_ms))
        {
            self.forget_oldest_key();
        }
    }

    /// Removes the oldest keys beyond `keys_max`. Returns when the last id of an inlet among them was appended.
    pub(crate) fn limit_keys(&mut self, keys_max: usize) -> Option<Timestamp> {
        let mut last_id = None;
        while self.keys.len() > keys_max {
            if let Evicted::Id(appended) = self.forget_oldest_key() {
                last_id = Some(appended);
            }
        }
        last_id
    }

    /// Returns an upper bound for the memory in use.
    pub(crate) fn used_bytes(&self) -> usize {
        self.counted_producers() * PRODUCER_BYTES + self.key_order.len() * KEY_BYTES
    }

    /// Removes the producer or key whose last append is oldest. Returns none if nothing may be removed.
    pub(crate) fn forget_oldest(&mut self) -> Option<Evicted> {
        if self.used_bytes() <= LOG_BYTES_MIN {
            return None;
        }
        if self.forget_node_producer() {
            return Some(Evicted::Other);
        }
        match (self.oldest_key(), self.producer_order.first()) {
            (None, None) => return None,
            (None, Some(_)) => self.forget_oldest_producer(),
            (Some(Some(key)), Some((producer, _))) if key.last_append > *producer => self.forget_oldest_producer(),
            (Some(_), _) => return Some(self.forget_oldest_key()),
        }
        Some(Evicted::Other)
    }

    /// What is remembered of batches below `end`. Together with the batches from there on it restores this state.
    pub(crate) fn below(&self, end: Offset) -> Self {
        let mut below = Self::default();
        for (id, producer) in &self.producers {
            let mut producer = producer.clone();
            producer.batches.retain(|batch| batch.base_offset < end);
            producer.open_since = producer.open_since.filter(|first| *first < end);
            producer.marker = producer.marker.filter(|marker| marker.offset < end);
            producer.earlier = producer.earlier.filter(|last| last.base_offset < end);
            if producer.batches.is_empty() && producer.open_since.is_none() {
                // Its present epoch began later.
                let epoch = producer.marker.map(|marker| marker.epoch).or(producer.earlier.map(|last| last.epoch));
                let Some(epoch) = epoch else { continue };
                producer.epoch = epoch;
            }
            below.insert_producer(*id, producer);
        }
        self.keys().filter(|(_, key)| key.base_offset < end).for_each(|(id, key)| below.insert_key(id, *key));
        below
    }

    /// The first offsets of all batches that this state is derived from, in rising order.
    pub(crate) fn remembered(&self) -> Vec<Offset> {
        let batches = self.producers.values().flat_map(|producer| &producer.batches).map(|batch| batch.base_offset);
        let markers = self.producers.values().filter_map(|producer| producer.marker).map(|marker| marker.offset);
        let keys = self.keys.values().map(|key| key.base_offset);
        let earlier = self.producers.values().filter_map(|producer| producer.earlier);
        let earlier = earlier.flat_map(|last| [last.base_offset, last.marker_offset]);
        let mut offsets: Vec<Offset> = batches.chain(markers).chain(earlier).chain(keys).collect();
        offsets.sort_unstable();
        offsets
    }

    /// All producers, in order of their ids.
    pub(crate) fn producers(&self) -> impl ExactSizeIterator<Item = (ProducerId, &Producer)> {
        self.producers.iter().map(|(id, producer)| (*id, producer))
    }

    /// All keys, oldest append first.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (ProducerId, &KeyedAppend)> {
        self.key_order.iter().filter_map(|(id, offset)| {
            let key = self.keys.get(id)?;
            (key.base_offset == *offset).then_some((*id, key))
        })
    }

    pub(crate) fn insert_producer(&mut self, id: ProducerId, producer: Producer) {
        drop(self.take_producer(id));
        match producer.open_since {
            Some(first) => self.open.insert((first, id)),
            None if is_of_node(id) => self.node_order.insert((producer.last_append, id)),
            None => self.producer_order.insert((producer.last_append, id)),
        };
        self.producers.insert(id, producer);
        if self.counted_producers() > limits::PRODUCERS_MAX && !self.forget_node_producer() {
            self.forget_oldest_producer();
        }
    }

    pub(crate) fn insert_key(&mut self, id: ProducerId, append: KeyedAppend) {
        self.keys.insert(id, append);
        self.key_order.push_back((id, append.base_offset));
    }

    /// Offset and largest timestamp of the first append with these numbers, if it is remembered. Nothing else is
    /// checked.
    ///
    /// # Errors
    /// [`AppendError::KeyReused`].
    pub(crate) fn find_repeat(
        &self,
        numbers: &AppendNumbers,
        judging: Judging,
    ) -> Result<Option<(Offset, Timestamp)>, AppendError> {
        let AppendNumbers { producer_id, producer_epoch, base_sequence, record_count } = *numbers;
        if is_derived(producer_id) {
            return Ok(match self.check_key(producer_id, (producer_epoch, base_sequence), judging)? {
                Verdict::Duplicate { base_offset, timestamp } => Some((base_offset, timestamp)),
                Verdict::New => None,
            });
        }
        let known = self.producers.get(&producer_id).filter(|producer| !producer.is_expired(judging));
        let known = known.filter(|producer| producer.epoch == producer_epoch);
        let last_sequence = base_sequence.advance(record_count.saturating_sub(1));
        let batch = known.and_then(|producer| producer.find_batch(base_sequence, last_sequence));
        Ok(batch.map(|batch| (batch.base_offset, batch.timestamp)))
    }

    fn check_key(
        &self,
        id: ProducerId,
        digest: (ProducerEpoch, Sequence),
        judging: Judging,
    ) -> Result<Verdict, AppendError> {
        let key = self.keys.get(&id).filter(|key| !key.is_expired(judging.now, judging.expiration_ms));
        match key {
            Some(key) if key.digest == digest => {
                Ok(Verdict::Duplicate { base_offset: key.base_offset, timestamp: key.timestamp })
            }
            Some(_) => Err(AppendError::KeyReused),
            None => Ok(Verdict::New),
        }
    }

    fn take_producer(&mut self, id: ProducerId) -> Option<Producer> {
        let producer = self.producers.remove(&id)?;
        match producer.open_since {
            Some(first) => self.open.remove(&(first, id)),
            None if is_of_node(id) => self.node_order.remove(&(producer.last_append, id)),
            None => self.producer_order.remove(&(producer.last_append, id)),
        };
        Some(producer)
    }

    fn counted_producers(&self) -> usize {
        self.producers.len() - self.node_order.len().min(NODE_PRODUCERS_KEPT)
    }

    /// Removes the oldest producer of a node. Returns false if all must be kept.
    fn forget_node_producer(&mut self) -> bool {
        self.node_order.len() > NODE_PRODUCERS_KEPT
            && self.node_order.pop_first().and_then(|(_, id)| self.producers.remove(&id)).is_some()
    }

    fn forget_oldest_producer(&mut self) {
        if let Some((_, id)) = self.producer_order.pop_first() {
            self.producers.remove(&id);
        }
    }

    /// The key that comes first in order; none for a leftover.
    fn oldest_key(&self) -> Option<Option<KeyedAppend>> {
        let (id, offset) = self.key_order.front()?;
        Some(self.keys.get(id).filter(|key| key.base_offset == *offset).copied())
    }

    fn forget_oldest_key(&mut self) -> Evicted {
        if let Some((id, offset)) = self.key_order.pop_front()
            && self.keys.get(&id).is_some_and(|key| key.base_offset == offset)
            && let Some(KeyedAppend { digest: LASTING_KEY, last_append, .. }) = self.keys.remove(&id)
        {
            return Evicted::Id(last_append);
        }
        Evicted::Other
    }
}

impl KeyedAppend {
    fn is_expired(&self, now: Timestamp, expiration_ms: i64) -> bool {
        let least_ms = if self.digest == LASTING_KEY { limits::INLET_ID_MS } else { 0 };
        is_expired(self.last_append, now, expiration_ms.max(least_ms))
    }
}

impl Producer {
    fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            batches: VecDeque::new(),
            last_append: Timestamp(0),
            open_since: None,
            marker: None,
            earlier: None,
        }
    }

    /// The epoch and sequence of its last record.
    fn last_record(&self) -> Option<(ProducerEpoch, Sequence)> {
        let earlier = self.earlier.map(|last| (last.epoch, last.sequence));
        self.batches.back().map(|batch| (self.epoch, batch.last_sequence)).or(earlier)
    }

    /// The first sequence of an epoch; none if any is accepted.
    fn first_sequence(&self, judging: Judging) -> Option<Sequence> {
        let Some(since) = judging.continued_since else { return Some(Sequence(0)) };
        self.last_record().map(|(epoch, sequence)| if epoch >= since { sequence.advance(1) } else { Sequence(0) })
    }

    /// The next sequence of its epoch. Where a marker alone is of this epoch, the epoch has just begun.
    fn next_sequence(&self) -> Sequence {
        self.batches.back().map_or(Sequence(0), |batch| batch.last_sequence.advance(1))
    }

    /// Whether the producer may be forgotten. While its transaction is open, readers wait for its end.
    fn is_expired(&self, judging: Judging) -> bool {
        self.open_since.is_none() && is_expired(self.last_append, judging.now, judging.expiration_ms)
    }

    fn push(&mut self, header: &BatchHeader) {
        if self.batches.len() == limits::PRODUCER_BATCHES_REMEMBERED {
            self.batches.pop_front();
        }
        self.earlier = None;
        self.batches.push_back(Remembered {
            base_sequence: header.base_sequence,
            last_sequence: last_sequence(header),
            base_offset: header.base_offset,
            timestamp: header.max_timestamp,
        });
        if header.is_transactional() {
            self.open_since.get_or_insert(header.base_offset);
        }
    }

    /// The batch of its epoch with these sequences, if it is remembered.
    fn find_batch(&self, first: Sequence, last: Sequence) -> Option<&Remembered> {
        self.batches.iter().find(|batch| (batch.base_sequence, batch.last_sequence) == (first, last))
    }

    fn check(&self, id: ProducerId, header: &BatchHeader, judging: Judging) -> Result<Verdict, AppendError> {
        if header.producer_epoch < self.epoch {
            return if judging.ignore_epoch { Ok(Verdict::New) } else { Err(self.fenced(id, header)) };
        }
        // A transaction has one epoch: that it ended must be written before a batch of the next is accepted.
        let is_other = !header.is_transactional() || header.producer_epoch > self.epoch;
        if let Some(first_offset) = self.open_since
            && is_other
        {
            return Err(AppendError::TransactionOpen { producer_id: id, first_offset });
        }
        let got = header.base_sequence;
        let expected = if header.producer_epoch > self.epoch || self.batches.is_empty() {
            self.first_sequence(judging).unwrap_or(got)
        } else {
            if let Some(batch) = self.find_batch(got, last_sequence(header)) {
                return Ok(Verdict::Duplicate { base_offset: batch.base_offset, timestamp: batch.timestamp });
            }
            if is_of_node(id) && self.batches.back().is_some_and(|last| got.0 > last.base_sequence.0) {
                return Ok(Verdict::New);
            }
            self.next_sequence()
        };
        if got == expected { Ok(Verdict::New) } else { Err(out_of_order(id, got, expected)) }
    }

    /// A marker ends what is of a lower epoch than its own, and nothing else (KIP-1228).
    fn check_marker(
        &self,
        id: ProducerId,
        header: &BatchHeader,
        marker: Marker,
        judging: Judging,
    ) -> Result<Verdict, AppendError> {
        if let Some(last) = self.marker {
            let got = marker.coordinator_epoch;
            let current = last.coordinator_epoch;
            if got < current {
                return Err(AppendError::CoordinatorFenced { producer_id: id, got, current });
            }
            if header.producer_epoch == last.epoch {
                return if marker.end == last.end {
                    Ok(Verdict::Duplicate { base_offset: last.offset, timestamp: last.timestamp })
                } else {
                    Err(AppendError::TransactionEnded { producer_id: id, marker_offset: last.offset })
                };
            }
        }
        if header.producer_epoch <= self.epoch && !judging.ignore_epoch {
            return Err(self.fenced(id, header));
        }
        Ok(Verdict::New)
    }

    fn fenced(&self, id: ProducerId, header: &BatchHeader) -> AppendError {
        AppendError::ProducerFenced { producer_id: id, got: header.producer_epoch, current: self.epoch }
    }
}

fn out_of_order(producer_id: ProducerId, got: Sequence, expected: Sequence) -> AppendError {
    AppendError::OutOfOrderSequence { producer_id, got, expected }
}

fn last_sequence(header: &BatchHeader) -> Sequence {
    header.base_sequence.advance(header.last_offset_delta)
}

fn is_expired(last_append: Timestamp, now: Timestamp, expiration_ms: i64) -> bool {
    now.0.saturating_sub(last_append.0) > expiration_ms
}

#[cfg(test)]
mod tests;
