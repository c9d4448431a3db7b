//! The sources of which a sort needs only the first rows, and their bounds. Not here: when a bound is too narrow
//! (`stages`).

use std::time::Duration;

use levada_model::Timestamp;
use levada_sql::Rank;
use levada_sql::plan::ReadOrder;

use super::Sources;
use crate::key_index::OrderSelection;

/// The first bound leaves this part (1/N) more rows than the sort needs, because conditions and joins often drop a few.
const SPARE_PART: usize = 4;
/// The least factor by which each further bound adds rows, so the earlier attempts cost little beside the last one.
const WIDENING_FACTOR: usize = 4;

/// The [`ReadOrder`] of a source in one attempt.
pub(in crate::query) struct SourceOrder {
    /// The index of the stage that sorts. None for a range, which has no bound.
    sort: Option<usize>,
    pub(super) selection: OrderSelection,
    /// The source leaves out only rows with a greater rank. None if it leaves out none, or is not open yet.
    pub(super) bound: Option<Rank>,
    /// The records that the earlier attempts of the query have read.
    read_before: u64,
}

impl SourceOrder {
    pub(in crate::query) fn new(order: &ReadOrder, now: Timestamp) -> Box<Self> {
        let rows = order.limit.and_then(|limit| usize::try_from(limit.rows).ok()).unwrap_or(usize::MAX);
        let count = rows.saturating_add(rows.div_ceil(SPARE_PART));
        let selection = OrderSelection { column: order.column.clone(), ranks: order.ranks_at(now), count };
        Box::new(Self { sort: order.limit.map(|limit| limit.stage), selection, bound: None, read_before: 0 })
    }
}

impl Sources {
    /// Returns each bound, after the stage that sorts the rows of its source.
    pub(in crate::query) fn bounds(&self) -> impl Iterator<Item = (usize, Rank)> {
        let orders = self.sources.iter().flat_map(|source| &source.order);
        orders.filter_map(|order| order.sort.zip(order.bound))
    }

    /// Keeps the bounds of an earlier attempt. This attempt relies on that one's rows, and so knows none beyond them.
    pub(super) fn keep_bounds_of(&mut self, earlier: &Self) {
        let orders = self.sources.iter_mut().flat_map(|source| &mut source.order);
        for (order, earlier) in orders.zip(earlier.sources.iter().flat_map(|source| &source.order)) {
            order.bound = earlier.bound;
        }
    }

    /// Takes the place of earlier sources of the same plan, with a wider bound for the sort whose result was short.
    /// Call it before they are open.
    pub(in crate::query) fn replace(&mut self, earlier: &Self, short_sort: Option<usize>) {
        let orders = self.sources.iter_mut().flat_map(|source| &mut source.order);
        for (order, narrow) in orders.zip(earlier.sources.iter().flat_map(|source| &source.order)) {
            order.read_before = earlier.read;
            order.selection.count = narrow.selection.count;
            if short_sort.is_some() && order.sort == short_sort {
                // Ties, NULLs and other sources can make an attempt much more expensive than its bound says.
                let read = usize::try_from(earlier.read - narrow.read_before).unwrap_or(usize::MAX);
                order.selection.count =
                    narrow.selection.count.saturating_mul(WIDENING_FACTOR).max(read.saturating_mul(2));
            }
        }
        self.read = earlier.read;
        self.passed = earlier.really_read() - earlier.read;
        // A query waits only once for a writer that is behind.
        self.writer_lag.clone_from(&earlier.writer_lag);
        if self.writer_lag.is_some() {
            self.options.wait = Duration::ZERO;
        }
    }
}
