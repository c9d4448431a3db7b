//! One version of a live result, and its differences from an earlier one.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, OnceLock};

use levada_api::{SqlChunk, SqlColumn, SqlLine, SqlLineType, SqlVersion};
use levada_model::{Principal, Record, Timestamp, Warning};
use levada_sql::limits::{SQL_LIVE_BYTES_MAX, SQL_LIVE_ROWS_MAX};
use levada_sql::plan::QueryPlan;
use levada_threads::{CpuWork, run_for};

use crate::error::QueryCause;
use crate::memory::Share;

/// A key has 12 hexadecimal digits.
const KEY_BITS: u32 = 48;
/// The size of a key in the list `order`.
const ORDER_KEY_BYTES: usize = 15;

/// The result of a live query at one time.
pub(crate) struct Version {
    /// Counts the versions of a run.
    pub(crate) number: u64,
    pub(crate) columns: Vec<SqlColumn>,
    pub(crate) rows: Arc<Rows>,
    pub(crate) warnings: Vec<Warning>,
    /// The changes from the previous version, which most viewers have.
    pub(crate) changes: Arc<Changes>,
    /// The version's memory, which counts for as long as a slow viewer keeps the version.
    pub(crate) share: Arc<Share>,
}

/// The rows of a result, in their order.
#[derive(Default)]
pub(crate) struct Rows {
    text: Vec<u8>,
    /// The key of each row, and the end of its text.
    ends: Vec<(RowKey, usize)>,
    is_sorted: bool,
}

/// Tells a row from the others of its version. It is a hash of what the row shows, so it reveals no hidden column.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RowKey(u64);

/// Collects the rows of a computation.
pub(crate) struct RowsWriter {
    rows: Rows,
    secret: RandomState,
    /// Whether the rows show their key, so that a changed row keeps its [`RowKey`]. Otherwise that is a hash of the
    /// whole row.
    shows_key: bool,
    /// The number of further rows that have had the hash of each key in use.
    repeats: HashMap<RowKey, u32>,
    limit: u64,
    /// False if only the memory of a query limits the rows.
    has_size_limits: bool,
}

/// What turns some rows into others.
#[derive(Default)]
pub(crate) struct Changes {
    /// The deletions come first.
    pub(crate) list: Box<[Change]>,
    /// Whether the viewer needs the order of all keys.
    has_new_order: bool,
    /// The line `caught_up` with that order and without warnings, for one `as_of`. It is most of what the viewers of a
    /// top-N query get.
    end_line: OnceLock<(Timestamp, Box<[u8]>)>,
}

#[derive(Clone, Copy)]
pub(crate) enum Change {
    Delete(RowKey),
    /// The row with this index is new, or has changed.
    Row(usize),
}

impl Version {
    /// Returns the changes for a viewer that has the `known` version of the same run, or none yet.
    pub(crate) async fn changes_from(&self, known: Option<&Self>, who: &Principal) -> Arc<Changes> {
        if known.map_or(0, |known| known.number) + 1 == self.number {
            return self.changes.clone();
        }
        let known = known.filter(|known| known.columns == self.columns);
        Arc::new(self.rows.changes_from(known.map(|known| known.rows.clone()), who).await)
    }

    /// Adds the line `caught_up` for a viewer that has got these changes.
    pub(crate) fn write_end(&self, changes: &Changes, as_of: Timestamp, chunk: &mut SqlChunk) {
        if changes.has_new_order && self.warnings.is_empty() {
            let (time, line) = changes.end_line.get_or_init(|| {
                (as_of, serde_json::to_vec(&self.end_line(changes, as_of)).expect("a line is plain data").into())
            });
            if *time == as_of {
                return chunk.push_copy(SqlLineType::CaughtUp, line);
            }
        }
        chunk.push(&self.end_line(changes, as_of));
    }

    fn end_line(&self, changes: &Changes, as_of: Timestamp) -> SqlLine {
        let order = changes.has_new_order.then(|| self.rows.keys().map(|key| key.to_string()).collect());
        SqlLine::Version(SqlVersion::new(as_of.0, &self.warnings, order))
    }
}

impl Rows {
    pub(crate) fn get(&self, index: usize) -> (RowKey, &[u8]) {
        let (key, end) = self.ends[index];
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before].1);
        (key, &self.text[start..end])
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = RowKey> {
        self.ends.iter().map(|(key, _)| *key)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.text.capacity() + size_of_val(&self.ends[..])
    }

    /// Returns the changes for a viewer that has the `old` rows, or no version yet.
    pub(crate) async fn changes_from(self: &Arc<Self>, old: Option<Arc<Self>>, who: &Principal) -> Changes {
        if old.as_ref().is_some_and(|old| Arc::ptr_eq(old, self)) {
            return Changes::default();
        }
        let bytes = self.memory_bytes() + old.as_deref().map_or(0, Self::memory_bytes);
        let new = self.clone();
        run_for(who, CpuWork::Parse, bytes, move || new.compare(old.as_deref())).await
    }

    fn compare(&self, old: Option<&Self>) -> Changes {
        let mut known: HashMap<_, _> = old.iter().flat_map(|old| old.iter()).collect();
        let changed = self.iter().enumerate().filter(|(_, (key, row))| known.remove(key) != Some(*row));
        let changed: Vec<_> = changed.map(|(index, _)| Change::Row(index)).collect();
        let deleted = old.iter().flat_map(|old| old.keys()).filter(|key| known.contains_key(key));
        Changes {
            list: deleted.map(Change::Delete).chain(changed).collect(),
            has_new_order: self.is_sorted && old.is_none_or(|old| !old.is_sorted || old.keys().ne(self.keys())),
            end_line: OnceLock::new(),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (RowKey, &[u8])> {
        (0..self.ends.len()).map(|index| self.get(index))
    }
}

impl Changes {
    /// `rows` are the new ones.
    pub(crate) fn memory_bytes(&self, rows: &Rows) -> usize {
        size_of_val(&*self.list) + if self.has_new_order { rows.ends.len() * ORDER_KEY_BYTES } else { 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty() && !self.has_new_order
    }
}

impl RowsWriter {
    /// All versions of a run need the same secret. Rows that no viewer gets need no size limits.
    pub(crate) fn new(plan: &QueryPlan, secret: &RandomState, has_size_limits: bool) -> Self {
        Self {
            rows: Rows { is_sorted: plan.is_sorted, ..Rows::default() },
            secret: secret.clone(),
            shows_key: plan.is_table && plan.columns.iter().any(|column| column.is_key),
            repeats: HashMap::new(),
            limit: plan.limit.unwrap_or(u64::MAX),
            has_size_limits,
        }
    }

    /// Whether `LIMIT` is reached.
    pub(crate) fn is_complete(&self) -> bool {
        self.rows.ends.len() as u64 >= self.limit
    }

    pub(crate) fn add(&mut self, record: &Record) -> Result<(), QueryCause> {
        let Some(row) = &record.value else { return Ok(()) };
        if self.is_complete() {
            return Ok(());
        }
        let is_full =
            self.rows.ends.len() == SQL_LIVE_ROWS_MAX || self.rows.text.len() + row.len() > SQL_LIVE_BYTES_MAX;
        if is_full && self.has_size_limits {
            return Err(QueryCause::LiveResultTooLarge);
        }
        let key = self.unused_key(match &record.key {
            Some(key) if self.shows_key => key,
            _ => row,
        });
        self.rows.text.extend_from_slice(row);
        self.rows.ends.push((key, self.rows.text.len()));
        Ok(())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.rows.memory_bytes()
    }

    pub(crate) fn finish(mut self) -> Rows {
        self.rows.text.shrink_to_fit();
        self.rows.ends.shrink_to_fit();
        self.rows
    }

    /// The third of some equal rows has the same key in each version.
    fn unused_key(&mut self, identity: &[u8]) -> RowKey {
        let mut hash = self.secret.hash_one(identity);
        loop {
            let key = RowKey(hash >> (u64::BITS - KEY_BITS));
            match self.repeats.entry(key) {
                Entry::Vacant(unused) => {
                    unused.insert(0);
                    return key;
                }
                Entry::Occupied(mut repeats) => {
                    *repeats.get_mut() += 1;
                    hash = self.secret.hash_one((key, repeats.get()));
                }
            }
        }
    }
}

impl fmt::Display for RowKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:012x}", self.0)
    }
}
