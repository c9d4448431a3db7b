//! The output of joins and tables: pairs of rows, in one buffer.

use std::ops::Range;

use levada_model::Timestamp;

/// The rows that a join has matched, or a change of a table. A join's pair without any row is a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair<'a> {
    /// The join key, or the key of the table's row. In a join on a foreign key, it is the key of the left row.
    pub key: &'a str,
    /// The later time of the two rows. In a join with a stream and a table, it is that of the stream's.
    pub time: Timestamp,
    /// The left row of a join, or the old row of a table that gives old rows.
    pub left: Option<&'a [u8]>,
    /// The right row of a join, or the new row of a table, where `None` is a deletion.
    pub right: Option<&'a [u8]>,
    /// The index in the batch of the record that caused it; none if it comes from a backlog.
    pub record: Option<usize>,
}

#[derive(Debug, Default)]
pub struct Pairs {
    keys: String,
    rows: Vec<u8>,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    key: Range<usize>,
    time: Timestamp,
    left: Option<Range<usize>>,
    right: Option<Range<usize>>,
    record: Option<usize>,
}

impl Pairs {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no pair.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// # Panics
    /// If there is no pair with this index.
    pub fn get(&self, index: usize) -> Pair<'_> {
        let Entry { key, time, left, right, record } = &self.entries[index];
        let [left, right] = [left, right].map(|range| range.clone().map(|range| &self.rows[range]));
        Pair { key: &self.keys[key.clone()], time: *time, left, right, record: *record }
    }

    /// All pairs, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Pair<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }

    pub(crate) fn push(&mut self, pair: Pair<'_>) {
        let key = self.keys.len()..self.keys.len() + pair.key.len();
        self.keys.push_str(pair.key);
        let left = pair.left.map(|row| self.put(row));
        let right = pair.right.map(|row| self.put(row));
        self.entries.push(Entry { key, time: pair.time, left, right, record: pair.record });
    }

    /// The size of all keys and rows.
    pub(crate) fn content_bytes(&self) -> usize {
        self.keys.len() + self.rows.len()
    }

    fn put(&mut self, row: &[u8]) -> Range<usize> {
        self.rows.extend_from_slice(row);
        self.rows.len() - row.len()..self.rows.len()
    }
}
