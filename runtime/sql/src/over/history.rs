//! `OVER` in a processor. The state of a partition has the cursors and the aggregates of the calls. Its entries have
//! the earlier rows that a call can still need, and the many values of an aggregate.
//! `broker/docs/internals/formats/sql-accumulator.md` has the bytes.

use std::borrow::Cow;
use std::ops::ControlFlow;

use levada_extension::{Entries, EntrySet, ModuleCallError, OrderedCall, VisitEntry};

use super::OverPlan;
use super::calls::Function;
use super::frames::{Cursors, Partition, PlacedRow};
use crate::aggregates::{Reader, StateError, put, put_bytes};
use crate::faults::Faults;

/// The rows of one call, after those in the entries.
struct History<'a> {
    /// The index of the first new row.
    first: u64,
    rows: Vec<PlacedRow<'a>>,
    shelf: Shelf<'a>,
}

/// The entries of a partition whose keys begin with a number: 0 for the rows, and after that one for each call.
struct Shelf<'a> {
    entries: &'a mut dyn Entries,
    set: &'a mut Option<EntrySet>,
    number: u16,
}

/// Gives each row its columns. The rows have one time, or are a single row.
pub(super) fn apply(plan: &OverPlan, call: OrderedCall<'_>, faults: &mut Faults) -> Result<(), ModuleCallError> {
    let (mut cursors, mut peers) =
        read_state(plan, &call.state.bytes).map_err(|error| error.of("the state of OVER"))?;
    let first = cursors.next;
    let kept_from = first_needed(plan, &cursors);
    let mut sorted = Vec::new();
    for change in call.changes {
        faults.begin(change.offset);
        let values = plan.decode(change.row, faults);
        sorted.push((plan.order_key(&values, faults), plan.position(&values, faults), change));
    }
    sorted.sort_by(|one, other| one.0.cmp(&other.0));
    let mut rows = Vec::new();
    for equal in sorted.chunk_by(|one, other| one.0 == other.0) {
        rows.extend(equal.iter().map(|(_, position, kept)| PlacedRow {
            row: kept.row.into(),
            peers,
            position: *position,
        }));
        peers += 1;
    }
    let mut history =
        History { first, rows, shelf: Shelf { entries: call.entries, set: &mut call.state.set, number: 0 } };
    for (.., change) in &sorted {
        let row = cursors.next_row(plan, &mut history, change.offset, faults)?;
        (call.give)(call.group, change.time, Some(row));
    }
    history.keep(pinned_rows(plan), kept_from, first_needed(plan, &cursors));
    call.state.bytes = write_state(plan, &cursors, peers).map_err(|error| error.of("the aggregates of OVER"))?;
    Ok(())
}

impl History<'_> {
    /// Lets the entries have the first `pinned` rows, and those from `from` on. They had those from `old_from` on.
    fn keep(&mut self, pinned: u64, old_from: u64, from: u64) {
        self.shelf.number = 0;
        for index in old_from.max(pinned)..from.min(self.first) {
            let set = self.shelf.create();
            self.shelf.delete(set, &index.to_be_bytes());
        }
        for (index, row) in (self.first..).zip(&self.rows).filter(|(index, _)| *index < pinned || *index >= from) {
            let mut value = row.position.to_be_bytes().to_vec();
            put(&mut value, row.peers);
            value.extend_from_slice(&row.row);
            let set = self.shelf.create();
            self.shelf.put(set, &index.to_be_bytes(), &value);
        }
    }

    fn stored_row(&self, index: u64) -> Option<PlacedRow<'static>> {
        let value = self.shelf.entries.get((*self.shelf.set)?, &[&[0, 0][..], &index.to_be_bytes()].concat())?;
        let (position, rest) = value.split_first_chunk()?;
        let mut reader = Reader(rest);
        let peers = reader.number().ok()?;
        Some(PlacedRow { row: reader.0.to_vec().into(), peers, position: f64::from_be_bytes(*position) })
    }
}

impl Partition for History<'_> {
    fn len(&self) -> u64 {
        self.first + self.rows.len() as u64
    }

    fn row(&self, index: u64) -> Result<PlacedRow<'_>, ModuleCallError> {
        match index.checked_sub(self.first).map(|index| &self.rows[index as usize]) {
            Some(PlacedRow { row, peers, position }) => {
                Ok(PlacedRow { row: Cow::Borrowed(row), peers: *peers, position: *position })
            }
            None => self.stored_row(index).ok_or_else(|| StateError::Damaged.of("an earlier row of OVER")),
        }
    }

    fn entries(&mut self, call: usize) -> Option<&mut dyn Entries> {
        self.shelf.number = u16::try_from(call + 1).expect("a row has fewer columns");
        Some(&mut self.shelf)
    }
}

impl Shelf<'_> {
    fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.number.to_be_bytes()[..], key].concat()
    }
}

impl Entries for Shelf<'_> {
    fn create(&mut self) -> EntrySet {
        *self.set.get_or_insert_with(|| self.entries.create())
    }

    fn get(&self, set: EntrySet, key: &[u8]) -> Option<Vec<u8>> {
        self.entries.get(set, &self.key(key))
    }

    fn put(&mut self, set: EntrySet, key: &[u8], value: &[u8]) {
        self.entries.put(set, &self.key(key), value);
    }

    fn delete(&mut self, set: EntrySet, key: &[u8]) {
        self.entries.delete(set, &self.key(key));
    }

    fn scan(&self, set: EntrySet, from: &[u8], visit: VisitEntry<'_>) {
        self.entries.scan(set, &self.key(from), &mut |key, value| match key.strip_prefix(&self.number.to_be_bytes()) {
            Some(key) => visit(key, value),
            None => ControlFlow::Break(()),
        });
    }
}

/// No later row needs a row before this one, except for the [pinned](pinned_rows) ones.
fn first_needed(plan: &OverPlan, cursors: &Cursors) -> u64 {
    let needed =
        plan.added.iter().zip(&cursors.frames).map(|(column, cursor)| match (&column.function, column.frame) {
            (Function::Neighbour { distance, .. }, _) => cursors.next.saturating_add_signed(*distance),
            (_, Some(frame)) if frame.start.is_finite() => cursor.start,
            (Function::InFrame { position: None, .. }, _) => cursor.end.saturating_sub(1),
            (_, Some(_)) => cursor.end,
            (_, None) => cursors.next,
        });
    needed.min().unwrap_or(cursors.next)
}

/// Returns the number of first rows of a partition that must be kept forever.
fn pinned_rows(plan: &OverPlan) -> u64 {
    let positions = plan.added.iter().filter_map(|column| match column.function {
        Function::InFrame { position, .. } if column.frame?.start.is_infinite() => position,
        _ => None,
    });
    positions.max().map_or(0, |position| position + 1)
}

/// The cursors, and the number of the next set of peers.
fn read_state(plan: &OverPlan, bytes: &[u8]) -> Result<(Cursors, u64), StateError> {
    let mut cursors = Cursors::new(plan);
    let mut reader = Reader(bytes);
    if bytes.is_empty() {
        return Ok((cursors, 0));
    }
    cursors.next = reader.number()?;
    let peers = reader.number()?;
    for (column, cursor) in plan.added.iter().zip(&mut cursors.frames) {
        (cursor.start, cursor.end) = (reader.number()?, reader.number()?);
        if cursor.start > cursor.end || cursor.end > cursors.next {
            return Err(StateError::Damaged);
        }
        if let (Function::Aggregate { aggregator, .. }, Some(state)) = (&column.function, &mut cursor.state) {
            aggregator.read_state(state, reader.bytes()?)?;
        }
    }
    Ok((cursors, peers))
}

fn write_state(plan: &OverPlan, cursors: &Cursors, peers: u64) -> Result<Vec<u8>, StateError> {
    let mut bytes = Vec::new();
    put(&mut bytes, cursors.next);
    put(&mut bytes, peers);
    for (column, cursor) in plan.added.iter().zip(&cursors.frames) {
        put(&mut bytes, cursor.start);
        put(&mut bytes, cursor.end);
        if let (Function::Aggregate { aggregator, .. }, Some(state)) = (&column.function, &cursor.state) {
            put_bytes(&mut bytes, &aggregator.write_state(state)?);
        }
    }
    Ok(bytes)
}
