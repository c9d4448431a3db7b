//! The compiled schemas of a node, within a limit of memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_converter::Schema;
use levada_metadata::SchemaImage;
use levada_model::SchemaId;

/// Drops the least recently used schemas first.
pub(crate) struct Cache {
    entries: BTreeMap<SchemaId, Entry>,
    bytes: usize,
    bytes_max: usize,
    /// Counts the uses.
    uses: u64,
}

struct Entry {
    /// What was compiled. After a permanent deletion, an import may give the id to another schema.
    source: Arc<SchemaImage>,
    schema: Arc<Schema>,
    last_use: u64,
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: BTreeMap::new(), bytes: 0, bytes_max, uses: 0 }
    }

    pub(crate) fn get(&mut self, id: SchemaId, source: &Arc<SchemaImage>) -> Option<Arc<Schema>> {
        let entry = self.entries.get_mut(&id).filter(|entry| Arc::ptr_eq(&entry.source, source))?;
        self.uses += 1;
        entry.last_use = self.uses;
        Some(entry.schema.clone())
    }

    /// The new schema stays even if it alone exceeds the limit.
    pub(crate) fn insert(&mut self, id: SchemaId, source: Arc<SchemaImage>, schema: Arc<Schema>) {
        self.remove(id);
        self.bytes += schema.size_bytes();
        while self.bytes > self.bytes_max
            && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_use)
        {
            self.remove(oldest);
        }
        self.uses += 1;
        self.entries.insert(id, Entry { source, schema, last_use: self.uses });
    }

    fn remove(&mut self, id: SchemaId) {
        if let Some(entry) = self.entries.remove(&id) {
            self.bytes -= entry.schema.size_bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use levada_converter::{Strictness, guid};
    use levada_model::{ModuleDigest, SchemaType};

    use super::*;

    #[test]
    fn a_full_cache_drops_the_least_recently_used_schema_and_never_confuses_two_with_one_id() {
        let kind = SchemaType::Avro;
        let text = Arc::<str>::from("\"long\"");
        let schema = Arc::new(Schema::parse(kind, text.clone(), &[], Strictness::New).expect("valid"));
        let digest = ModuleDigest::of(b"");
        let guid = guid(&text, &[]);
        let source = Arc::new(SchemaImage {
            kind,
            text,
            references: Vec::new(),
            digest,
            guid,
            is_revised: false,
            checks_unevaluated: false,
        });
        let mut cache = Cache::new(2 * schema.size_bytes());
        for id in [1, 2] {
            cache.insert(SchemaId(id), source.clone(), schema.clone());
        }
        assert!(cache.get(SchemaId(1), &source).is_some());
        cache.insert(SchemaId(3), source.clone(), schema);
        assert_eq!([1, 2, 3].map(|id| cache.get(SchemaId(id), &source).is_some()), [true, false, true]);
        assert!(cache.get(SchemaId(1), &Arc::new(SchemaImage::clone(&source))).is_none());
    }
}
