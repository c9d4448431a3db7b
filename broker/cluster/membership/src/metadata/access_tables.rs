//! Principals, credentials, the keys of nodes and waiting audit entries as tables of redb. Files of earlier versions do
//! not have these tables.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use levada_access::AccessImage;
use levada_metadata::Image;
use redb::{ReadTransaction, TableDefinition, WriteTransaction};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::rows::{decode_plain, encode_plain};
use super::tables::{Table, later_rows_of};

const SUBJECTS: Table = TableDefinition::new("subjects");
const CREDENTIALS: Table = TableDefinition::new("credentials");
const LAST_LOGINS: Table = TableDefinition::new("last_logins");
/// The table with one row for each of the keys below.
const ACCESS: Table = TableDefinition::new("access");
const SETTINGS_KEY: &[u8] = b"settings";
pub(super) const TRUST_KEY: &[u8] = b"trust";
pub(super) const AUDIT_KEY: &[u8] = b"audit";

pub(super) fn load_access(read: &ReadTransaction) -> Result<AccessImage, String> {
    Ok(AccessImage {
        subjects: Arc::new(load_map(read, SUBJECTS)?),
        credentials: Arc::new(load_map(read, CREDENTIALS)?),
        settings: load_row(read, SETTINGS_KEY)?,
        last_logins: Arc::new(load_map(read, LAST_LOGINS)?),
    })
}

/// Writes what differs between two images.
pub(super) fn persist(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    persist_map(write, SUBJECTS, &old.access.subjects, &new.access.subjects)?;
    persist_map(write, CREDENTIALS, &old.access.credentials, &new.access.credentials)?;
    persist_map(write, LAST_LOGINS, &old.access.last_logins, &new.access.last_logins)?;
    persist_row(write, SETTINGS_KEY, &old.access.settings, &new.access.settings)?;
    persist_row(write, TRUST_KEY, &old.trust, &new.trust)?;
    persist_row(write, AUDIT_KEY, &old.audit, &new.audit)
}

fn load_map<K, V>(read: &ReadTransaction, table: Table) -> Result<BTreeMap<K, V>, String>
where
    K: Ord + TryFrom<String, Error: Display>,
    V: DeserializeOwned,
{
    let mut map = BTreeMap::new();
    for (key, value) in later_rows_of(read, table)? {
        let key = String::from_utf8_lossy(&key).into_owned();
        let value = decode_plain(&value).map_err(|error| format!("the row {key:?} of {table}: {error}"))?;
        map.insert(K::try_from(key).map_err(|error| format!("a key of {table}: {error}"))?, value);
    }
    Ok(map)
}

pub(super) fn load_row<T: Default + DeserializeOwned>(read: &ReadTransaction, key: &[u8]) -> Result<T, String> {
    let row = later_rows_of(read, ACCESS)?.into_iter().find(|(own, _)| own == key);
    row.map_or_else(|| Ok(T::default()), |(_, value)| decode_plain(&value))
        .map_err(|error| format!("the row {:?} of {ACCESS}: {error}", String::from_utf8_lossy(key)))
}

/// Walks both maps once, in the order of their keys: there may be a million rows.
fn persist_map<K: Ord + Display, V: Eq + Serialize>(
    write: &WriteTransaction,
    table: Table,
    old: &Arc<BTreeMap<K, Arc<V>>>,
    new: &Arc<BTreeMap<K, Arc<V>>>,
) -> Result<(), redb::Error> {
    if Arc::ptr_eq(old, new) {
        return Ok(());
    }
    let mut table = write.open_table(table)?;
    let mut old = old.iter().peekable();
    for (key, value) in new.iter() {
        while let Some((removed, _)) = old.next_if(|(own, _)| *own < key) {
            table.remove(removed.to_string().as_bytes())?;
        }
        if old.next_if(|(own, _)| *own == key).is_none_or(|(_, was)| was != value) {
            table.insert(key.to_string().as_bytes(), &*encode_plain(value))?;
        }
    }
    old.try_for_each(|(removed, _)| table.remove(removed.to_string().as_bytes()).map(drop))?;
    Ok(())
}

fn persist_row<T: Eq + Serialize>(
    write: &WriteTransaction,
    key: &[u8],
    old: &Arc<T>,
    new: &Arc<T>,
) -> Result<(), redb::Error> {
    if old != new {
        write.open_table(ACCESS)?.insert(key, &*encode_plain(new))?;
    }
    Ok(())
}
