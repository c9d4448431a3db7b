//! The random seeds of uses and records. They are equal on all nodes, and no secrets.

use levada_model::{Offset, PartitionIndex, SplitMix};

use crate::{CallBatch, Event, MalformedRecord};

/// A seed from which others are derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seed(pub u64);

impl Seed {
    /// The seed for one of several things. Two numbers never give the same seed.
    #[must_use]
    pub fn with(self, number: u64) -> Self {
        Self(SplitMix::new(SplitMix::mix(self.0)).skip(number).draw())
    }

    /// Derives the seed for something that a name or a key identifies.
    #[must_use]
    pub fn with_bytes(self, bytes: &[u8]) -> Self {
        let (words, rest) = bytes.as_chunks();
        let last = rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte));
        Self(words.iter().fold(self.0, |state, word| SplitMix::new(state).draw() ^ u64::from_le_bytes(*word)))
            .with(last)
    }

    /// Derives the seed for a stored record.
    #[must_use]
    pub fn with_position(self, topic: &str, partition: PartitionIndex, offset: Offset) -> Self {
        self.with_bytes(topic.as_bytes()).with(partition.0.into()).with(offset.0)
    }
}

impl Event<'_> {
    /// Derives the seed of the event from the seed of the module's use.
    pub fn seed(&self, of_use: u64) -> Seed {
        let of_key = Seed(of_use).with_bytes(self.key.as_bytes());
        match self.record {
            Some(record) => of_key.with_position(record.topic, record.partition, record.offset).with(self.place.into()),
            // A late record can set a timer that has fired before.
            None => of_key.with(self.time.0.cast_unsigned()).with_bytes(self.state.unwrap_or_default()),
        }
    }
}

impl CallBatch {
    /// The seed of each record. Records that an earlier step has made of one record differ by their order.
    pub fn record_seeds(&self) -> impl Iterator<Item = Seed> {
        let mut previous = None;
        let mut ordinal = 0;
        self.records().flatten().map(move |record| {
            let position = Seed(self.moment.seed).with_position(record.topic.as_str(), record.partition, record.offset);
            ordinal = if previous.replace(position) == Some(position) { ordinal + 1 } else { 0 };
            position.with(ordinal)
        })
    }

    /// Splits a batch of several records so that no [seed of a record](Self::record_seeds) repeats, or depends on other
    /// inputs.
    ///
    /// # Errors
    /// If a record is malformed.
    pub fn halves(&self) -> Result<(Self, Self), MalformedRecord> {
        let middle = self.record_count() / 2;
        let positions: Vec<_> =
            self.records().flatten().map(|record| (record.topic, record.partition, record.offset)).collect();
        let starts = (1..positions.len()).filter(|index| positions[index - 1] != positions[*index]);
        if let Some(start) = starts.min_by_key(|start| start.abs_diff(middle)) {
            return self.split_at(start);
        }
        // The places of both halves count from 0.
        let (mut front, mut back) = self.split_at(middle)?;
        front.moment.seed = Seed(self.moment.seed).with(0).0;
        back.moment.seed = Seed(self.moment.seed).with(1).0;
        Ok((front, back))
    }
}
