//! The rows that a join keeps, one after the other in one buffer.

use levada_model::Timestamp;

use crate::once::OnceRow;

#[derive(Default)]
pub(super) struct KeptRows {
    bytes: Vec<u8>,
    entries: Vec<RowEntry>,
}

/// A row that is kept, or that has just come.
#[derive(Clone, Copy)]
pub(super) struct RowRef<'a> {
    pub(super) time: Timestamp,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: &'a [u8],
}

/// The bytes of a row are its key and then its value. They begin where those of the row before it end.
struct RowEntry {
    time: Timestamp,
    end: usize,
    key_bytes: Option<u32>,
}

impl KeptRows {
    pub(super) fn push(&mut self, row: RowRef<'_>) {
        self.bytes.extend_from_slice(row.key.unwrap_or_default());
        self.bytes.extend_from_slice(row.value);
        self.entries.push(RowEntry {
            time: row.time,
            end: self.bytes.len(),
            key_bytes: row.key.map(|key| key.len() as u32),
        });
    }

    pub(super) fn get(&self, index: usize) -> RowRef<'_> {
        let RowEntry { time, end, key_bytes } = self.entries[index];
        let start = index.checked_sub(1).map_or(0, |before| self.entries[before].end);
        let (key, value) = self.bytes[start..end].split_at(key_bytes.unwrap_or(0) as usize);
        RowRef { time, key: key_bytes.and(Some(key)), value }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.entries[..])
    }
}

impl<'a> RowRef<'a> {
    pub(super) fn of(row: &'a OnceRow) -> Self {
        Self { time: row.time, key: row.key.as_deref(), value: &row.value }
    }
}
