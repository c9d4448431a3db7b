//! A rank in a processor. The rows of a partition are entries, whose keys have their order. Of a stream only the top
//! stays. Of a table all rows stay, because a deletion can bring any row into the top.
//! `broker/docs/internals/formats/sql-accumulator.md` has the bytes.
//!
//! A call reads the top before and after its changes, and gives a result for each position that differs.

use std::ops::ControlFlow;

use levada_extension::{Entries, EntrySet, ModuleCallError, OrderedCall, RowChange};
use levada_model::Timestamp;

use super::{OverPlan, Ranking, Top};
use crate::aggregates::{Reader, StateError, put, too_large};
use crate::faults::Faults;
use crate::limits::SQL_AGGREGATE_CALL_BYTES_MAX;

/// What is stored of a partition besides its entries.
#[derive(Default)]
struct Summary {
    /// The number of rows in all entries, or in the results if the top keeps the first rows.
    rows: u64,
    /// The order key of the last row of a top that is full. No row with a larger one is in the top.
    cutoff: Option<Vec<u8>>,
}

/// A group of equal rows.
struct Entry {
    /// The order key, and then the row.
    key: Vec<u8>,
    order_bytes: usize,
    count: u64,
    /// The time of the first row.
    time: Timestamp,
}

/// The first entries of a partition.
#[derive(Default)]
struct Leaders {
    entries: Vec<Entry>,
    /// For each position: the index of its entry, and its rank.
    positions: Vec<(usize, u64)>,
    is_full: bool,
}

pub(super) fn apply(
    plan: &OverPlan,
    top: Top,
    call: OrderedCall<'_>,
    faults: &mut Faults,
) -> Result<(), ModuleCallError> {
    let mut summary = Summary::read(&call.state.bytes).map_err(damaged)?;
    if plan.keeps_first_rows() {
        for change in call.changes.iter().take(top.limit.saturating_sub(summary.rows) as usize) {
            summary.rows += 1;
            let key = plan.top_key(call.group, summary.rows);
            (call.give)(&key, change.time, Some(plan.ranked_row(change.row, summary.rows)));
        }
        call.state.bytes = summary.write();
        return Ok(());
    }
    let mut changes: Vec<_> = call.changes.iter().map(|change| (Entry::of(plan, change, faults), change)).collect();
    let changes_top = changes.iter().any(|(entry, _)| summary.admits(entry));
    if !top.subtracts {
        changes.retain(|(entry, _)| summary.admits(entry));
        keep_best(&mut changes, top);
    }
    let set = *call.state.set.get_or_insert_with(|| call.entries.create());
    let old = if changes_top && summary.rows > 0 { Leaders::read(call.entries, set, top)? } else { Leaders::default() };
    for (entry, change) in changes {
        summary.rows =
            summary.rows.saturating_add_signed(entry.store(change.is_removed, call.entries, set).map_err(damaged)?);
    }
    if changes_top {
        let new = Leaders::read(call.entries, set, top)?;
        let now = call.changes.last().map_or(Timestamp(0), |change| change.time);
        // The last position goes first, so that a reader never has a gap, and gets new positions in their order.
        let removed = new.positions.len()..old.positions.len();
        for position in (0..new.positions.len()).chain(removed.rev()) {
            let before = old.at(position);
            let after = new.at(position);
            if shown(before) == shown(after) {
                continue;
            }
            let key = plan.top_key(call.group, position as u64 + 1);
            let row = after.map(|(entry, rank)| plan.ranked_row(entry.row(), rank));
            (call.give)(&key, after.map_or(now, |(entry, _)| entry.time), row);
        }
        summary.cutoff = if new.is_full { new.entries.last().map(|last| last.order().to_vec()) } else { None };
        if !top.subtracts {
            summary.rows = new.drop_others(call.entries, set);
        }
    }
    call.state.bytes = if summary.rows > 0 { summary.write() } else { Vec::new() };
    Ok(())
}

impl Summary {
    fn read(bytes: &[u8]) -> Result<Self, StateError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut reader = Reader(bytes);
        let rows = reader.number()?;
        Ok(Self { rows, cutoff: reader.0.strip_prefix(&[1]).map(<[u8]>::to_vec) })
    }

    fn write(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        put(&mut bytes, self.rows);
        if let Some(cutoff) = &self.cutoff {
            bytes.push(1);
            bytes.extend_from_slice(cutoff);
        }
        bytes
    }

    /// Whether the row can be in the top.
    fn admits(&self, entry: &Entry) -> bool {
        self.cutoff.as_ref().is_none_or(|cutoff| entry.order() <= &cutoff[..])
    }
}

impl Entry {
    fn of(plan: &OverPlan, change: &RowChange<'_>, faults: &mut Faults) -> Self {
        faults.begin(change.offset);
        let mut key = plan.order_key(&plan.decode(change.row, faults), faults);
        let order_bytes = key.len();
        key.extend_from_slice(change.row);
        Self { key, order_bytes, count: 1, time: change.time }
    }

    fn read(key: &[u8], value: &[u8]) -> Result<Self, StateError> {
        let mut reader = Reader(value);
        let order_bytes = usize::try_from(reader.number()?).ok().filter(|bytes| *bytes <= key.len());
        let count = reader.number()?;
        let time = Timestamp(reader.number()?.cast_signed());
        Ok(Self { key: key.to_vec(), order_bytes: order_bytes.ok_or(StateError::Damaged)?, count, time })
    }

    fn order(&self) -> &[u8] {
        &self.key[..self.order_bytes]
    }

    fn row(&self) -> &[u8] {
        &self.key[self.order_bytes..]
    }

    /// Adds or removes the row, and returns by how much the number of rows has changed. A row that has failed when it
    /// was added is not there to remove.
    fn store(self, is_removed: bool, entries: &mut dyn Entries, set: EntrySet) -> Result<i64, StateError> {
        let stored = entries.get(set, &self.key).map(|value| Self::read(&self.key, &value)).transpose()?;
        let (before, time) = stored.map_or((0, self.time), |stored| (stored.count, stored.time));
        let count = if is_removed { before.saturating_sub(1) } else { before + 1 };
        if count == 0 {
            entries.delete(set, &self.key);
        } else {
            let mut value = Vec::new();
            [self.order_bytes as u64, count, time.0.cast_unsigned()]
                .into_iter()
                .for_each(|number| put(&mut value, number));
            entries.put(set, &self.key, &value);
        }
        Ok(count.cast_signed() - before.cast_signed())
    }
}

impl Leaders {
    fn read(entries: &dyn Entries, set: EntrySet, top: Top) -> Result<Self, ModuleCallError> {
        let mut leaders = Self::default();
        let mut result = Ok(());
        let mut before_peers = 0;
        let mut groups = 0;
        let mut bytes = 0;
        entries.scan(set, &[], &mut |key, value| {
            let entry = match Entry::read(key, value) {
                Ok(entry) => entry,
                Err(error) => {
                    result = Err(damaged(error));
                    return ControlFlow::Break(());
                }
            };
            let index = leaders.positions.len() as u64;
            if leaders.entries.last().is_some_and(|last| last.order() != entry.order()) {
                (before_peers, groups) = (index, groups + 1);
            }
            let ranks = (index..index + entry.count).map(|index| top.ranking.number(index, before_peers, groups));
            for rank in ranks.take_while(|rank| *rank <= top.limit) {
                bytes += size_of::<Entry>() + key.len();
                if bytes > SQL_AGGREGATE_CALL_BYTES_MAX {
                    result = Err(top_too_large());
                    return ControlFlow::Break(());
                }
                leaders.positions.push((leaders.entries.len(), rank));
            }
            if leaders.positions.len() as u64 == index {
                return ControlFlow::Break(());
            }
            leaders.entries.push(entry);
            let count = leaders.positions.len() as u64;
            leaders.is_full = top.ranking.number(count, count, groups + 1) > top.limit;
            let has_all = leaders.is_full && top.ranking == Ranking::RowNumber;
            if has_all { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        result.and(Ok(leaders))
    }

    fn at(&self, position: usize) -> Option<(&Entry, u64)> {
        self.positions.get(position).map(|(entry, rank)| (&self.entries[*entry], *rank))
    }

    /// Deletes the entries after these, and returns the number of rows that stay.
    fn drop_others(&self, entries: &mut dyn Entries, set: EntrySet) -> u64 {
        let mut others = Vec::new();
        if self.is_full
            && let Some(last) = self.entries.last()
        {
            entries.scan(set, &[&last.key[..], &[0]].concat(), &mut |key, _| {
                others.push(key.to_vec());
                ControlFlow::Continue(())
            });
        }
        others.iter().for_each(|key| entries.delete(set, key));
        self.entries.iter().map(|entry| entry.count).sum()
    }
}

/// Drops the new rows of a stream that other new rows push out of the top.
fn keep_best(changes: &mut Vec<(Entry, &RowChange<'_>)>, top: Top) {
    if top.ranking == Ranking::RowNumber && changes.len() as u64 > top.limit {
        changes.sort_by(|one, other| one.0.key.cmp(&other.0.key));
        changes.truncate(top.limit as usize);
    }
}

fn shown(position: Option<(&Entry, u64)>) -> Option<(&[u8], u64)> {
    position.map(|(entry, rank)| (entry.row(), rank))
}

fn damaged(error: StateError) -> ModuleCallError {
    error.of("the state of a rank")
}

fn top_too_large() -> ModuleCallError {
    too_large(&format!(
        "the top of a partition has more than {SQL_AGGREGATE_CALL_BYTES_MAX} bytes: keep fewer rows or columns, or break ties with \
         ROW_NUMBER"
    ))
}
