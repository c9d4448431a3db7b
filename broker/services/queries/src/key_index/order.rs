//! The search for a *bound*: the rank up to which a source has enough rows for a sort with a limit. A bound is only an
//! estimate, because the query checks its result. Not here: that check (`query::stages`).

use std::collections::BinaryHeap;
use std::ops::RangeInclusive;

use levada_sql::{Rank, RoutingColumn};

/// The first rows that a query needs of a source.
#[derive(Clone)]
pub(crate) struct OrderSelection {
    pub(crate) column: RoutingColumn,
    /// The result of [`ReadOrder::ranks_at`](levada_sql::plan::ReadOrder::ranks_at).
    pub(crate) ranks: [RangeInclusive<Rank>; 2],
    pub(crate) count: usize,
}

/// Collects the least ranks within one half. A JSON column can have numbers and texts. The query then reads the first
/// rows of both, so that its sort still warns of them.
#[derive(Clone)]
pub(super) struct BoundSearch {
    ranks: RangeInclusive<Rank>,
    count: usize,
    least: BinaryHeap<Rank>,
}

/// The ranks of the records that a query reads. The default is for an index without an order.
#[derive(Clone, Default)]
pub(super) struct WantedRanks {
    /// The ranges in ascending order. None of them is empty.
    ranges: Vec<RangeInclusive<Rank>>,
    /// Each other row that can pass `WHERE` has a greater rank. None if there is no such row.
    pub(super) bound: Option<Rank>,
}

impl OrderSelection {
    pub(super) fn searches(&self) -> [BoundSearch; 2] {
        self.ranks.clone().map(|ranks| BoundSearch { ranks, count: self.count, least: BinaryHeap::new() })
    }
}

impl BoundSearch {
    /// The ranks that would lower the bound. The rows at a cursor do not count, because an earlier page has most of
    /// them.
    pub(super) fn missing(&self) -> Option<RangeInclusive<Rank>> {
        let first = Rank(self.ranks.start().0.checked_add(1)?);
        let last = self.bound().map_or(*self.ranks.end(), |bound| Rank(bound.0 - 1));
        (first <= last).then_some(first..=last)
    }

    /// Takes one of some ascending ranks, which began among the missing ones. Returns whether the next one may be
    /// missing too.
    pub(super) fn add(&mut self, rank: Rank) -> bool {
        if !self.missing().is_some_and(|missing| missing.contains(&rank)) {
            return false;
        }
        if self.least.len() == self.count {
            self.least.pop();
        }
        self.least.push(rank);
        true
    }

    fn bound(&self) -> Option<Rank> {
        if self.least.len() == self.count { self.least.peek().copied() } else { None }
    }
}

impl WantedRanks {
    pub(super) fn all() -> Self {
        Self { ranges: vec![Rank(1)..=Rank::LAST], bound: None }
    }

    pub(super) fn new(searches: &[BoundSearch; 2]) -> Self {
        let ranges = searches
            .iter()
            .map(|search| Rank(1).max(*search.ranks.start())..=search.bound().unwrap_or(*search.ranks.end()));
        Self {
            ranges: ranges.filter(|ranks| !ranks.is_empty()).collect(),
            bound: searches.iter().find_map(BoundSearch::bound),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = RangeInclusive<Rank>> {
        std::iter::once(Rank::ALWAYS_READ..=Rank::ALWAYS_READ).chain(self.ranges.iter().cloned())
    }
}
