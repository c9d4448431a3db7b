//! Gives the rows of a live result the keys that they have in the topic of a materialized view. The work is
//! proportional to the rows that change.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashMap;
use levada_model::{Warning, WarningCode};
use levada_processors::RowHasher;
use levada_sql::ViewLayout;

/// The approximate memory for one identity, besides its bytes.
const ENTRY_BYTES: usize = 80;
/// The key prefix of a *duplicate*: the later of two rows such as `7` and `"7"`, whose keys have the same text.
const DUPLICATE_PREFIX: &[u8] = "\u{FFFE}".as_bytes();

/// The keys of one version. The *identity* of a row is the text of its key columns, or else its hash.
pub(super) struct KeyedRows {
    layout: Arc<ViewLayout>,
    /// The hasher for rows without key columns. A key is then the identity with a number, which counts equal rows.
    hasher: Option<RowHasher>,
    identities: HashMap<Vec<u8>, Entry>,
    identity_bytes: usize,
    duplicates: usize,
}

/// The rows with one identity.
struct Entry {
    count: u32,
    /// The result of [`ViewLayout::has_text_key`].
    has_text_key: Option<bool>,
}

impl KeyedRows {
    pub(super) fn new(layout: Arc<ViewLayout>, hasher: Option<RowHasher>) -> Self {
        Self { layout, hasher, identities: HashMap::new(), identity_bytes: 0, duplicates: 0 }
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
        self.identities.len() * ENTRY_BYTES + self.identity_bytes
    }

    /// A query reads a duplicate as any row, but a look-up by its key does not find it.
    pub(super) fn duplicate_warning(&self) -> Option<Warning> {
        let warning = "its key has had both a string and another value with the same text, such as \"7\" and 7, and a join by \
                       the key may miss one of these rows: CAST the key to STRING in its query";
        (self.duplicates > 0).then(|| Warning::new(WarningCode::DoubtfulQuery, warning))
    }

    /// Returns the key that is free now: of equal rows, that with the highest number.
    fn remove(&mut self, row: &str) -> Result<Bytes, String> {
        let (identity, _) = self.identity_of(row)?;
        let entry = self.identities.get_mut(&identity).expect("an earlier version has added the row");
        let number = entry.count;
        entry.count -= 1;
        if number == 1 {
            self.duplicates -= usize::from(is_duplicate(&identity, entry.has_text_key));
            self.identities.remove(&identity);
            self.identity_bytes -= identity.len();
        }
        Ok(self.key_of(identity, number))
    }

    /// Returns the key of the row.
    fn add(&mut self, row: &str) -> Result<Bytes, String> {
        let (identity, has_text_key) = self.identity_of(row)?;
        let entry = self.identities.entry(identity.clone()).or_insert(Entry { count: 0, has_text_key });
        entry.count += 1;
        let number = entry.count;
        if number == 1 {
            self.duplicates += usize::from(is_duplicate(&identity, has_text_key));
            self.identity_bytes += identity.len();
        } else if self.hasher.is_none() {
            return Err(format!(
                "two rows have the key {}: remove one of them from the sources, or state a PRIMARY KEY that tells them apart",
                self.layout.describe_key(row)
            ));
        }
        Ok(self.key_of(identity, number))
    }

    /// Returns a row's identity, and the result of [`ViewLayout::has_text_key`].
    fn identity_of(&self, row: &str) -> Result<(Vec<u8>, Option<bool>), String> {
        if let Some(hasher) = self.hasher {
            return Ok((hasher.hash(row.as_bytes()).to_string().into_bytes(), None));
        }
        let plain = self.layout.key(row)?;
        let has_text_key = self.layout.has_text_key(row);
        if has_text_key.is_none() {
            return Ok((plain, None));
        }
        let duplicate = [DUPLICATE_PREFIX, &plain].concat();
        let is_duplicate = self.identities.get(&duplicate).is_some_and(|entry| entry.has_text_key == has_text_key)
            || self.identities.get(&plain).is_some_and(|entry| entry.has_text_key != has_text_key);
        Ok((if is_duplicate { duplicate } else { plain }, has_text_key))
    }

    fn key_of(&self, mut identity: Vec<u8>, number: u32) -> Bytes {
        if self.hasher.is_some() {
            identity.extend_from_slice(format!("-{number}").as_bytes());
        }
        identity.into()
    }
}

/// The prefix alone is the key of NULL.
fn is_duplicate(identity: &[u8], has_text_key: Option<bool>) -> bool {
    has_text_key.is_some() && identity.strip_prefix(DUPLICATE_PREFIX).is_some_and(|plain| !plain.is_empty())
}

fn text_of(row: &[u8]) -> Result<&str, String> {
    str::from_utf8(row).map_err(|error| format!("a row is no JSON: {error}"))
}
