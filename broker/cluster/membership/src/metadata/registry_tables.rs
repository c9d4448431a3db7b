//! The schema registry as tables of redb. Only a directory that has used the registry has these tables.

use std::sync::Arc;

use levada_metadata::{Image, RegistryImage, RegistrySettings};
use levada_model::{SchemaId, SharedMap};
use redb::{ReadTransaction, TableDefinition, WriteTransaction};

use super::rows::{decode_plain, encode_plain};
use super::tables::{Table, later_rows_of, load_by_name, persist_by_name};

/// The table with a single row: the last schema id, and the settings.
const REGISTRY: Table = TableDefinition::new("registry");
const REGISTRY_KEY: &[u8] = b"registry";
/// The id in decimal digits → the schema.
const SCHEMAS: Table = TableDefinition::new("registry_schemas");
/// The name → versions and settings.
const SUBJECTS: Table = TableDefinition::new("registry_subjects");

pub(super) fn load(read: &ReadTransaction) -> Result<Arc<RegistryImage>, String> {
    let head =
        later_rows_of(read, REGISTRY)?.pop().map(|(_, value)| decode_plain::<(SchemaId, RegistrySettings)>(&value));
    let (last_id, settings) =
        head.transpose().map_err(|error| format!("the row of the registry: {error}"))?.unwrap_or_default();
    let mut schemas = SharedMap::default();
    for (key, value) in later_rows_of(read, SCHEMAS)? {
        let key = String::from_utf8_lossy(&key);
        let id = key.parse().map_err(|error| format!("the key of schema {key:?}: {error}"))?;
        schemas.insert(SchemaId(id), decode_plain(&value).map_err(|error| format!("the row of schema {id}: {error}"))?);
    }
    let subjects = load_by_name(read, SUBJECTS, "subject", decode_plain)?;
    let registry = RegistryImage { last_id, settings, schemas, subjects };
    match registry.used_ids(true).into_iter().find(|id| !registry.schemas.contains_key(id)) {
        Some(id) => Err(format!("the row of schema {id} is missing")),
        None => Ok(Arc::new(registry)),
    }
}

/// Writes what differs between two images.
pub(super) fn persist(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let old = &old.registry;
    let new = &new.registry;
    if Arc::ptr_eq(old, new) || (old.is_unused() && new.is_unused()) {
        return Ok(());
    }
    write.open_table(REGISTRY)?.insert(REGISTRY_KEY, &*encode_plain(&(new.last_id, new.settings)))?;
    persist_by_name(write, SCHEMAS, [&old.schemas, &new.schemas], encode_plain)?;
    persist_by_name(write, SUBJECTS, [&old.subjects, &new.subjects], encode_plain)
}
