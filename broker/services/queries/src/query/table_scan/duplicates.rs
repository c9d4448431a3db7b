//! Finds *duplicates* among the rows of a scan: two rows whose keys are equal values in different spellings, such as
//! `["a","u"]` and `["a", "u"]`.

use std::collections::HashSet;

use levada_extension::CallBatch;

use crate::key_index::{IndexedPartition, KeyForm, KeyHash, KeyIndexes, KeyLocation, Spelling};

/// The keys take about this part (1/N) of a query's memory. Further rows are only compared with these keys.
const KEYS_PART: usize = 8;

/// The keys of the rows so far, as SQL writes them.
pub(super) struct DuplicateSearch {
    form: KeyForm,
    keys: HashSet<KeyHash>,
}

impl DuplicateSearch {
    /// Returns `None` if these partitions cannot have duplicate keys.
    pub(super) fn new(form: &KeyForm, partitions: &[IndexedPartition]) -> Option<Box<Self>> {
        let has_others = partitions.iter().any(|partition| partition.spelling == Some(Spelling::Other));
        (has_others && form.can_have_duplicates()).then(|| Box::new(Self { form: form.clone(), keys: HashSet::new() }))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.keys.capacity() * size_of::<KeyHash>()
    }

    /// Adds some rows. Returns the first one that is the duplicate of an earlier row.
    pub(super) fn add(&mut self, rows: &CallBatch, indexes: &KeyIndexes) -> Option<KeyLocation> {
        let bytes_max = indexes.memory.query_bytes_max() / KEYS_PART;
        for record in rows.records().flatten() {
            levada_model::cancellation_point();
            let Some(key) = self.form.key_of(&record) else { continue };
            let key = indexes.hasher.hash(self.form.respelled(&key).as_deref().unwrap_or(&key));
            if self.keys.contains(&key) {
                return Some(KeyLocation { key, partition: record.partition, offset: record.offset });
            }
            if self.memory_bytes() < bytes_max {
                self.keys.insert(key);
            }
        }
        None
    }
}
