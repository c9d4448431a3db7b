//! The locations that the last records of a mirror's table have replaced. With them, an index finds the rows of a
//! commit that it has passed. Not here: which commit a query reads (`mirrors`).
//!
//! A table of a mirror has one partition.

use std::collections::VecDeque;

use levada_model::limits::MIRROR_COMPACTION_LAG_MS;
use levada_model::{LeaderEpoch, Offset, Timestamp};

use super::entries::{KeyHash, KeyLocation};

/// Half of the least compaction lag, so that the clocks of the nodes may differ.
const KEPT_MS: i64 = MIRROR_COMPACTION_LAG_MS as i64 / 2;
/// The most offsets for which an index keeps them.
const KEPT_OFFSETS_MAX: usize = 1 << 16;

/// The end of a table at a commit.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) end: Offset,
    /// The leader epoch. After a later unclean election, the offsets may hold other records.
    pub(crate) epoch: LeaderEpoch,
}

/// The replacements of the last 30 s, within the last offsets.
pub(super) struct ReplacedLocations {
    /// The replacements, in offset order.
    replacements: VecDeque<Replacement>,
    /// The rows at an earlier end are unknown. An older record from there on may also have let compaction remove a
    /// row before the index read it.
    known_from: Offset,
    offsets_max: u64,
    /// A record is kept only if it is later than both.
    horizon: (Offset, Timestamp),
    /// The timestamp of the last record.
    last_time: Timestamp,
}

struct Replacement {
    offset: Offset,
    timestamp: Timestamp,
    old: KeyLocation,
}

/// Turns the locations that an index has found into those at an earlier end.
pub(super) struct Rewind {
    end: Offset,
    /// The locations that were current at `end` and have been replaced since, in offset order.
    locations: Vec<KeyLocation>,
}

impl ReplacedLocations {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            replacements: VecDeque::new(),
            known_from: Offset(0),
            offsets_max: KEPT_OFFSETS_MAX.min(bytes_max / size_of::<Replacement>()) as u64,
            horizon: (Offset(0), Timestamp(i64::MIN)),
            last_time: Timestamp(i64::MIN),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.replacements.capacity() * size_of::<Replacement>()
    }

    /// Forgets all replacements, because the index reads its partition from the start again.
    pub(super) fn reset(&mut self) {
        *self = Self { offsets_max: self.offsets_max, ..Self::new(0) };
    }

    /// Forgets what is too old for a partition with this end. Call it after each read, before its records.
    pub(super) fn expire(&mut self, end: Offset, now: Timestamp) {
        self.horizon = (Offset(end.0.saturating_sub(self.offsets_max)), Timestamp(now.0.saturating_sub(KEPT_MS)));
        while let Some(first) = self.replacements.front()
            && !self.keeps(first.offset, first.timestamp)
        {
            self.known_from = first.offset.advance(1);
            self.replacements.pop_front();
        }
        if self.replacements.is_empty() {
            self.replacements.shrink_to_fit();
        }
    }

    /// Notes the next record. Returns whether it needs to [know](Self::push) the location that this record replaces.
    pub(super) fn note(&mut self, offset: Offset, timestamp: Timestamp) -> bool {
        self.last_time = timestamp;
        let is_kept = self.keeps(offset, timestamp);
        if !is_kept {
            self.replacements.clear();
            self.known_from = offset.advance(1);
        }
        is_kept
    }

    pub(super) fn push(&mut self, offset: Offset, timestamp: Timestamp, old: KeyLocation) {
        self.replacements.push_back(Replacement { offset, timestamp, old });
    }

    /// Whether compaction may have used records after the last one. It stops at the first young record.
    pub(super) fn may_be_compacted(&self) -> bool {
        self.last_time <= self.horizon.1
    }

    /// Returns the rewind to `end` for some keys or for all, or `None` if a needed location is gone.
    pub(super) fn rewind(&self, end: Offset, keys: Option<&[KeyHash]>) -> Option<Rewind> {
        if end < self.known_from {
            return None;
        }
        let later =
            self.replacements.range(self.replacements.partition_point(|replacement| replacement.offset < end)..);
        let mut locations: Vec<_> = later.map(|replacement| replacement.old).filter(|old| old.offset < end).collect();
        if let Some(keys) = keys
            && !locations.is_empty()
        {
            let mut keys = keys.to_vec();
            keys.sort_unstable();
            locations.retain(|location| keys.binary_search(&location.key).is_ok());
        }
        locations.sort_unstable_by_key(KeyLocation::at);
        Some(Rewind { end, locations })
    }

    fn keeps(&self, offset: Offset, timestamp: Timestamp) -> bool {
        offset >= self.horizon.0 && timestamp > self.horizon.1
    }
}

impl Rewind {
    /// Takes the pages of a scan in their order.
    pub(super) fn apply(&mut self, rows: &mut Vec<KeyLocation>, is_last: bool) {
        let count = match rows.last() {
            _ if is_last => self.locations.len(),
            Some(last) => self.locations.partition_point(|location| location.offset < last.offset),
            None => 0,
        };
        rows.truncate(rows.partition_point(|location| location.offset < self.end));
        if count > 0 {
            rows.extend(self.locations.drain(..count));
            rows.sort_by_key(KeyLocation::at);
        }
    }
}
