//! The last stable offset as of any high watermark.
//!
//! A transaction keeps it back until its marker lies below the high watermark: a failover or a power cut can take back
//! a marker above it. So the log remembers the transactions whose markers are above, besides those that are open.

use std::collections::VecDeque;
use std::sync::Arc;

use levada_model::Offset;

use super::aborted::AbortedIndex;
use super::error::ReadError;
use super::listing::Listing;
use super::reader::LogReader;
use super::segment::{Segment, each_batch, index_holding};
use super::snapshot;
use super::state::State;
use crate::StorageError;

/// Transactions that keep the last stable offset back.
#[derive(Debug, Default)]
pub(super) struct Undecided {
    /// First offset of the earliest transaction without a marker.
    first_open: Option<Offset>,
    /// Transactions with a marker, in the order of their markers.
    ended: VecDeque<EndedTransaction>,
    /// All markers from this offset on are in `ended`.
    complete_from: Offset,
}

/// A transaction that was committed or aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EndedTransaction {
    pub(super) first_offset: Offset,
    pub(super) marker_offset: Offset,
}

impl Undecided {
    /// A log that ends at `end`. Its markers are not read.
    pub(super) fn at_end(end: Offset, first_open: Option<Offset>) -> Self {
        Self { first_open, ended: VecDeque::new(), complete_from: end }
    }

    /// The last stable offset if the high watermark is `bound`; none if markers from there on are not known.
    pub(super) fn stable_at(&self, bound: Offset) -> Option<Offset> {
        if bound < self.complete_from {
            return None;
        }
        let taken_back = self.ended.iter().rev().take_while(|ended| ended.marker_offset >= bound);
        taken_back.map(|ended| ended.first_offset).chain(self.first_open).chain([bound]).min()
    }

    /// Notes what a batch at the end has changed.
    pub(super) fn note(&mut self, ended: Option<EndedTransaction>, first_open: Option<Offset>) {
        self.ended.extend(ended);
        self.first_open = first_open;
    }

    /// Forgets the markers below `bound`, which nothing takes back.
    pub(super) fn forget_below(&mut self, bound: Offset) {
        let count = self.ended.partition_point(|ended| ended.marker_offset < bound);
        self.ended.drain(..count);
        self.complete_from = self.complete_from.max(bound);
    }

    /// Adds the transactions whose markers lie from `from` on and below `to`, unless `to` is not where the known ones
    /// begin any more.
    fn add_earlier(&mut self, from: Offset, to: Offset, earlier: Vec<EndedTransaction>) {
        if self.complete_from == to {
            earlier.into_iter().rev().for_each(|ended| self.ended.push_front(ended));
            self.complete_from = from;
        }
    }
}

impl LogReader {
    /// The last stable offset if the high watermark is `bound`: the first offset of the earliest transaction without a
    /// marker below `bound`, else `bound`. Never below the log start or beyond the log end. Reads the log if `bound`
    /// lies below where it ended when it was opened. Below the high watermark that the log knows, transactions that
    /// began before its first segment do not count.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn last_stable_at(&self, bound: Offset) -> Result<Offset, ReadError> {
        let state = self.state();
        loop {
            let bound = bound.max(state.log_start()).min(state.log_end());
            if let Some(stable) = state.stable_at(bound) {
                return Ok(stable);
            }
            let to = state.with_undecided(|undecided| undecided.complete_from);
            let earlier = self.unless_removed(bound, |segments| Ok(ended_between(state, segments, bound, to)?))?;
            state.with_undecided(|undecided| undecided.add_earlier(bound, to, earlier));
        }
    }
}

/// The transactions whose markers lie from `from` on and below `to`.
fn ended_between(
    state: &State,
    segments: &[Arc<Segment>],
    from: Offset,
    to: Offset,
) -> Result<Vec<EndedTransaction>, StorageError> {
    let mut transactions = transactions_near(state, segments, from)?;
    let mut all = Vec::new();
    each_batch(state, segments, transactions.end().offset, to, |position, batch| {
        let producer_id = batch.header().producer_id;
        let before = producer_id.and_then(|id| transactions.open().first_of(id));
        transactions.note(position, batch);
        let marker_offset = batch.header().base_offset;
        if let Some(first_offset) = before
            && marker_offset >= from
            && producer_id.and_then(|id| transactions.open().first_of(id)) != before
        {
            all.push(EndedTransaction { first_offset, marker_offset });
        }
    })?;
    Ok(all)
}

/// The transactions that are open at an offset at or before `offset`, which must not lie below the high watermark:
/// snapshots below that may be gone, and they alone know of transactions that began before the first segment.
fn transactions_near(state: &State, segments: &[Arc<Segment>], offset: Offset) -> Result<AbortedIndex, StorageError> {
    let names = state.storage.list(&state.dir).map_err(StorageError::at("list", &state.dir))?;
    let within = segments[0].base_offset()..=offset;
    for snapshot in Listing::of(names).snapshots.into_iter().rev().filter(|snapshot| within.contains(snapshot)) {
        if let Some(producers) = snapshot::read(state, snapshot)? {
            return Ok(AbortedIndex::begin(snapshot, producers.open().into_iter().collect()));
        }
    }
    let holding = index_holding(segments, offset);
    Ok(AbortedIndex::begin(segments[holding].base_offset(), segments[holding].open_before(state)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(first: u64, marker: u64) -> Option<EndedTransaction> {
        Some(EndedTransaction { first_offset: Offset(first), marker_offset: Offset(marker) })
    }

    /// The last stable offsets below some high watermarks.
    fn read_stable(undecided: &Undecided) -> [Option<u64>; 7] {
        [1, 2, 5, 6, 7, 8, 12].map(|bound| undecided.stable_at(Offset(bound)).map(|at| at.0))
    }

    #[test]
    fn a_marker_at_or_above_the_high_watermark_ends_nothing() {
        let mut undecided = Undecided::at_end(Offset(0), None);
        undecided.note(None, Some(Offset(2)));
        undecided.note(ended(2, 5), Some(Offset(3)));
        undecided.note(ended(3, 7), None);
        undecided.note(None, Some(Offset(9)));
        assert_eq!(read_stable(&undecided), [1, 2, 2, 3, 3, 8, 9].map(Some));
        undecided.forget_below(Offset(6));
        assert_eq!(read_stable(&undecided), [None, None, None, Some(3), Some(3), Some(8), Some(9)]);
    }
}
