//! Gives the rows of a live result the keys that they have in the topic of a materialized view. The work is
//! proportional to the rows that change.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashMap;
use levada_processors::RowHasher;
use levada_sql::ViewLayout;

/// About the memory for one identity, besides its bytes.
const ENTRY_BYTES: usize = 80;

/// The keys of one version. The *identity* of a row is the text of its key columns, or else its hash.
pub(super) struct KeyedRows {
    layout: Arc<ViewLayout>,
    /// Only without key columns. A key then is the identity with a number, which counts equal rows.
    hasher: Option<RowHasher>,
    /// The number of rows with each identity.
    counts: HashMap<Vec<u8>, u32>,
    identity_bytes: usize,
}

impl KeyedRows {
    pub(super) fn new(layout: Arc<ViewLayout>, hasher: Option<RowHasher>) -> Self {
        Self { layout, hasher, counts: HashMap::new(), identity_bytes: 0 }
    }

    /// Moves to the next version, and returns the deleted keys and then the changed rows. A row that is both removed
    /// and added is no change. After an error, it has no version.
    pub(super) fn follow(&mut self, removed: &[&[u8]], added: &[&[u8]]) -> Result<Vec<(Bytes, Option<Bytes>)>, String> {
        let mut freed = BTreeMap::new();
        for row in removed {
            freed.insert(self.remove(text_of(row)?)?, *row);
        }
        let mut changed = Vec::new();
        for row in added {
            let text = text_of(row)?;
            let key = self.add(text)?;
            if freed.remove(&key) != Some(*row) {
                changed.push((key, Some(self.layout.value(text)?.into())));
            }
        }
        Ok(freed.into_keys().map(|key| (key, None)).chain(changed).collect())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.counts.len() * ENTRY_BYTES + self.identity_bytes
    }

    /// Returns the key that is free now: of equal rows, that with the highest number.
    fn remove(&mut self, row: &str) -> Result<Bytes, String> {
        let identity = self.identity_of(row)?;
        let count = self.counts.get_mut(&identity).expect("an earlier version has added the row");
        let number = *count;
        *count -= 1;
        if number == 1 {
            self.counts.remove(&identity);
            self.identity_bytes -= identity.len();
        }
        Ok(self.key_of(identity, number))
    }

    /// Returns the key of the row.
    fn add(&mut self, row: &str) -> Result<Bytes, String> {
        let identity = self.identity_of(row)?;
        let count = self.counts.entry(identity.clone()).or_default();
        *count += 1;
        let number = *count;
        if number == 1 {
            self.identity_bytes += identity.len();
        } else if self.hasher.is_none() {
            return Err(format!(
                "two rows have the key {}: remove one of them from the sources, or state a PRIMARY KEY that tells them apart",
                self.layout.describe_key(row)
            ));
        }
        Ok(self.key_of(identity, number))
    }

    fn identity_of(&self, row: &str) -> Result<Vec<u8>, String> {
        match self.hasher {
            Some(hasher) => Ok(hasher.hash(row.as_bytes()).to_string().into_bytes()),
            None => self.layout.key(row),
        }
    }

    fn key_of(&self, mut identity: Vec<u8>, number: u32) -> Bytes {
        if self.hasher.is_some() {
            identity.extend_from_slice(format!("-{number}").as_bytes());
        }
        identity.into()
    }
}

fn text_of(row: &[u8]) -> Result<&str, String> {
    str::from_utf8(row).map_err(|error| format!("a row is no JSON: {error}"))
}
