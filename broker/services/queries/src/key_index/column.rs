//! The part of an index that finds rows by the value of a column, in memory. It has the rows of each value in the order
//! of their ranks. Not here: its table in the file (`file`).
//!
//! It only lists *candidates*. A replaced record stays until a sweep or a use, so each use asks the key index whether
//! a candidate is still the last record of its key.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use levada_model::{Offset, PartitionIndex, cancellation_point};
use levada_sql::{Rank, RouteValue};

use super::entries::{KeyHash, KeyLocation};

/// The value of the records whose column cannot be computed. Each query gets them, and warns as it does after a scan.
/// In an index that has only an order, all records have it.
pub(super) const UNKNOWN: RouteValue = RouteValue(u64::MAX);

/// The candidates of each value.
#[derive(Default)]
pub(super) struct Candidates {
    keys: BTreeMap<Position, KeyHash>,
    /// The count after the last sweep.
    kept: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub(super) value: RouteValue,
    pub(super) rank: Rank,
    pub(super) location: KeyLocation,
}

type Position = (RouteValue, Rank, PartitionIndex, Offset);

impl Candidates {
    pub(super) fn memory_bytes(&self) -> usize {
        // A node of the tree may be half empty.
        2 * self.keys.len() * size_of::<(Position, KeyHash)>()
    }

    pub(super) fn has_doubled(&self) -> bool {
        self.keys.len() > 2 * self.kept
    }

    /// The ranks must not be empty.
    pub(super) fn of(
        &self,
        value: RouteValue,
        ranks: &RangeInclusive<Rank>,
    ) -> impl Iterator<Item = Candidate> + use<'_> {
        let first = (value, *ranks.start(), PartitionIndex(0), Offset(0));
        let last = (value, *ranks.end(), PartitionIndex(u32::MAX), Offset(u64::MAX));
        self.keys.range(first..=last).map(|(position, key)| Candidate::new(*position, *key))
    }

    /// Returns the candidates, ordered by value, rank and location.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = Candidate> {
        self.keys.iter().map(|(position, key)| Candidate::new(*position, *key))
    }

    pub(super) fn insert(&mut self, candidate: Candidate) {
        self.keys.insert(candidate.position(), candidate.location.key);
    }

    pub(super) fn remove(&mut self, candidate: Candidate) {
        self.keys.remove(&candidate.position());
    }

    pub(super) fn retain(&mut self, is_kept: &dyn Fn(&KeyLocation) -> bool) {
        self.keys.retain(|position, key| {
            cancellation_point();
            is_kept(&Candidate::new(*position, *key).location)
        });
        self.kept = self.keys.len();
    }

    /// Visits the rows of a value while `visit` returns true. It removes the other candidates among them, so that the
    /// rows which have left a value cost only one query.
    pub(super) fn visit_rows(
        &mut self,
        value: RouteValue,
        ranks: &RangeInclusive<Rank>,
        is_row: &dyn Fn(&KeyLocation) -> bool,
        visit: &mut dyn FnMut(Candidate) -> bool,
    ) {
        let mut gone = Vec::new();
        for candidate in self.of(value, ranks) {
            cancellation_point();
            if !is_row(&candidate.location) {
                gone.push(candidate);
            } else if !visit(candidate) {
                break;
            }
        }
        for candidate in gone {
            self.remove(candidate);
        }
    }
}

impl Candidate {
    fn new((value, rank, partition, offset): Position, key: KeyHash) -> Self {
        Self { value, rank, location: KeyLocation { key, partition, offset } }
    }

    fn position(&self) -> Position {
        (self.value, self.rank, self.location.partition, self.location.offset)
    }
}
