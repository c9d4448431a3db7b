//! The groups of a query's `GROUP BY` without a window. Nothing is undone or stored, so their accumulators need no
//! encoding, and a record costs one look-up in a hash table. Not here: the order of the rows (`group_queues`).

mod changes;
mod kept;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::hint::black_box;

use bytes::Bytes;
use hashbrown::HashTable;
use levada_extension::ModuleCallError;
use levada_model::{Offset, Timestamp, limits};
use levada_sql::{Faults, GroupState, SqlAggregator, Value};
use levada_streams::{GroupKey, Outcome, Row};

use crate::steps::counts::Counts;
use changes::ChangedGroups;
use kept::Expiry;
pub use kept::KeptGroups;

/// The number of rows whose groups are looked up together.
const ROWS_AHEAD: usize = 32;

/// The groups of a run, in the order of their first records.
#[derive(Default)]
pub(super) struct Groups {
    /// The hash of each key, and the index of its group.
    indexes: HashTable<(u64, usize)>,
    hasher: RandomState,
    groups: Vec<Group>,
    /// The number of those that have given their rows.
    finished: usize,
    /// The memory outside the two tables.
    bytes: usize,
    expiry: Expiry,
    /// The run's counts at the time when the groups had all its records.
    counts: Option<Box<Counts>>,
    /// The changed groups. Set only while the run omits the rows of earlier groups that have no new records.
    changed: Option<Box<ChangedGroups>>,
    /// The rows that arrived after a later row of their group, with their times. Set only while the run checks order.
    pub(super) overtaken: Option<Vec<(Offset, Timestamp)>>,
}

/// A row with the key of its group.
pub(super) struct KeyedRow<'a> {
    pub(super) key: &'a [u8],
    pub(super) columns: RowColumns<'a>,
    pub(super) time: Timestamp,
}

pub(super) enum RowColumns<'a> {
    Values(&'a [Value<'static>]),
    Json(&'a [u8]),
}

struct Group {
    key: GroupKey,
    state: GroupState,
    state_bytes: usize,
    time: Timestamp,
    /// Whether its last result had a value, so that a failed `HAVING` must delete it.
    has_row: bool,
}

impl Groups {
    pub(super) fn memory_bytes(&self) -> usize {
        self.indexes.allocation_size()
            + self.groups.capacity() * size_of::<Group>()
            + self.bytes
            + self.expiry.memory_bytes()
            + self.changed.as_ref().map_or(0, |changed| changed.bytes)
    }

    pub(super) fn has_rows(&self) -> bool {
        self.finished < self.groups.len() || self.changed.as_ref().is_some_and(|changed| !changed.waiting.is_empty())
    }

    /// The rows get consecutive offsets, from `offset` on. Returns the offsets of those that failed.
    pub(super) fn add<'a>(
        &mut self,
        sql: &SqlAggregator,
        mut rows: impl Iterator<Item = KeyedRow<'a>>,
        mut offset: Offset,
        faults: &mut Faults,
    ) -> Vec<(Offset, ModuleCallError)> {
        let mut next = Vec::new();
        let mut scratch = Vec::new();
        let mut failed = Vec::new();
        loop {
            next.clear();
            next.extend(rows.by_ref().take(ROWS_AHEAD));
            if next.is_empty() {
                return failed;
            }
            for (row, index) in next.iter().zip(self.find_ahead(&next)) {
                let index = index.unwrap_or_else(|| self.find_or_insert(sql, row.key));
                if let Err(error) = self.add_to(index, sql, row, offset, &mut scratch, faults) {
                    failed.push((offset, error));
                }
                offset = offset.advance(1);
            }
        }
    }

    /// Adds rows as [`add`](Self::add) does, after the groups have produced their rows, so each row also yields its
    /// group's change. If the changes are large, takes only the first rows and notes their number in the outcome.
    pub(super) fn change<'a>(
        &mut self,
        sql: &SqlAggregator,
        rows: impl Iterator<Item = KeyedRow<'a>>,
        first: Offset,
        faults: &mut Faults,
        outcome: &mut Outcome,
    ) -> Vec<(Offset, ModuleCallError)> {
        let mut scratch = Vec::new();
        let mut failed = Vec::new();
        let mut bytes = 0;
        for row in rows {
            let offset = first.advance(outcome.used as u64);
            outcome.used += 1;
            let index = self.find_or_insert(sql, row.key);
            let added = self.add_to(index, sql, &row, offset, &mut scratch, faults);
            match added.and_then(|()| self.groups[index].next_result(sql, faults)) {
                Ok(Some(change)) => {
                    bytes += change.value.as_ref().map_or(0, Bytes::len);
                    outcome.rows.push(change);
                }
                Ok(None) => (),
                Err(error) => failed.push((offset, error)),
            }
            if bytes >= limits::WINDOW_PLAN_BYTES_MAX {
                break;
            }
        }
        self.finished = self.groups.len();
        failed
    }

    /// The row of the next group that passes `HAVING`.
    pub(super) fn next_row(
        &mut self,
        sql: &SqlAggregator,
        faults: &mut Faults,
    ) -> Option<Result<Row, ModuleCallError>> {
        loop {
            levada_model::cancellation_point();
            let changed = self.changed.as_mut().and_then(|changed| changed.waiting.pop());
            let group = self.groups.get_mut(changed.unwrap_or(self.finished))?;
            self.finished += usize::from(changed.is_none());
            if let Some(row) = group.next_result(sql, faults).transpose() {
                return Some(row);
            }
        }
    }

    #[inline]
    fn add_to<'a>(
        &mut self,
        index: usize,
        sql: &SqlAggregator,
        row: &KeyedRow<'a>,
        offset: Offset,
        scratch: &mut Vec<Value<'a>>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        let group = &mut self.groups[index];
        if let Some(changed) = &mut self.changed {
            changed.note(index, group, sql);
        }
        let added = row.add_to(&mut group.state, sql, offset, scratch, faults);
        let state_bytes = group.state.memory_bytes() - size_of::<GroupState>();
        self.bytes = self.bytes + state_bytes - group.state_bytes;
        group.state_bytes = state_bytes;
        if let Some(overtaken) = &mut self.overtaken
            && row.time < group.time
        {
            overtaken.push((offset, row.time));
        }
        group.time = group.time.max(row.time);
        added
    }

    /// Finds the groups of most rows, and brings them into the CPU's cache. A look-up reads three places of memory,
    /// each after the one before. In stages, the CPU waits for those of all rows at the same time.
    fn find_ahead(&self, rows: &[KeyedRow<'_>]) -> [Option<usize>; ROWS_AHEAD] {
        let mut hashes = [0; ROWS_AHEAD];
        let mut indexes = [None; ROWS_AHEAD];
        for (hash, row) in hashes.iter_mut().zip(rows) {
            *hash = self.hash(row.key);
        }
        for (index, hash) in indexes.iter_mut().zip(&hashes[..rows.len()]) {
            *index = self.indexes.find(*hash, |(other, _)| other == hash).map(|(_, index)| *index);
        }
        for index in indexes.iter().flatten() {
            let group = &self.groups[*index];
            black_box((group.key.len(), group.time));
            group.state.load_into_cache();
        }
        for (index, row) in indexes.iter_mut().zip(rows) {
            *index = index.filter(|index| self.groups[*index].key.as_bytes() == row.key);
        }
        indexes
    }

    /// The index of the group with this key.
    fn find_or_insert(&mut self, sql: &SqlAggregator, key: &[u8]) -> usize {
        let hash = self.hash(key);
        let found =
            self.indexes.find(hash, |(other, index)| *other == hash && self.groups[*index].key.as_bytes() == key);
        if let Some((_, index)) = found {
            return *index;
        }
        self.bytes += key.len();
        self.indexes.insert_unique(hash, (hash, self.groups.len()), |(hash, _)| *hash);
        let key = GroupKey::from(&*String::from_utf8_lossy(key));
        self.groups.push(Group { key, state: sql.new_state(), state_bytes: 0, time: Timestamp(0), has_row: false });
        self.groups.len() - 1
    }

    fn hash(&self, key: &[u8]) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish()
    }
}

impl<'a> KeyedRow<'a> {
    #[inline]
    fn add_to(
        &self,
        state: &mut GroupState,
        sql: &SqlAggregator,
        offset: Offset,
        scratch: &mut Vec<Value<'a>>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        match self.columns {
            RowColumns::Values(row) => sql.add_values(state, row, offset, scratch, faults),
            RowColumns::Json(row) => sql.add(state, row, offset, scratch, faults),
        }
    }
}

impl Group {
    /// The group's row, or the deletion of its last one. None if it had no row and has none.
    fn next_result(&mut self, sql: &SqlAggregator, faults: &mut Faults) -> Result<Option<Row>, ModuleCallError> {
        let value = sql.finish(&self.state, &self.key, None, faults)?;
        let had_row = std::mem::replace(&mut self.has_row, value.is_some());
        let row = Row { key: self.key.clone(), window: None, timestamp: self.time, value, accumulator: Bytes::new() };
        Ok((had_row || self.has_row).then_some(row))
    }
}
