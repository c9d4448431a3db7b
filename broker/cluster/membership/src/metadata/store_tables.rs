//! The rows of the object store as tables of redb. Only a directory that has used a store has these tables.

use std::sync::Arc;

use levada_metadata::{Image, StoreImage, StoredTopic};
use levada_model::{PartitionIndex, SharedMap, TopicId};
use redb::{ReadTransaction, TableDefinition, WriteTransaction};

use super::rows::{decode_partition_key, decode_plain, decode_topic_id, encode_plain, partition_key};
use super::tables::{Table, later_rows_of};

/// The table with the single row of the object store.
const STORE: Table = TableDefinition::new("store");
const STORE_KEY: &[u8] = b"store";
/// Topic id → its rows, without those of its tiers.
const TOPICS: Table = TableDefinition::new("stored_topics");
/// Topic id and partition → the tier. So an upload writes one row, however many partitions its topic has.
const TIERS: Table = TableDefinition::new("tiers");

pub(super) fn load_store(read: &ReadTransaction) -> Result<Option<Arc<StoreImage>>, String> {
    let row = later_rows_of(read, STORE)?.pop().map(|(_, value)| decode_plain(&value));
    row.transpose().map_err(|error| format!("the row of the object store: {error}"))
}

pub(super) fn load_topics(read: &ReadTransaction) -> Result<SharedMap<TopicId, Arc<StoredTopic>>, String> {
    let mut all = SharedMap::default();
    for (key, value) in later_rows_of(read, TOPICS)? {
        let id = decode_topic_id(&key)?;
        let stored: StoredTopic = decode_plain(&value).map_err(|error| format!("the row {id} of {TOPICS}: {error}"))?;
        all.insert(id, Arc::new(stored));
    }
    for (key, value) in later_rows_of(read, TIERS)? {
        let (id, index) = decode_partition_key(&key)?;
        let stored = all.get_mut(&id).filter(|stored| stored.tiers.len() == index.0 as usize);
        let stored =
            stored.ok_or_else(|| format!("a row before the tier of partition {index} of topic {id} is missing"))?;
        let row =
            decode_plain(&value).map_err(|error| format!("the tier of partition {index} of topic {id}: {error}"))?;
        Arc::make_mut(stored).tiers.push(row);
    }
    Ok(all)
}

/// Writes what differs between two images.
pub(super) fn persist(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    if let Some(store) = &new.store
        && old.store != new.store
    {
        write.open_table(STORE)?.insert(STORE_KEY, &*encode_plain(store))?;
    }
    if old.stored.is_empty() && new.stored.is_empty() {
        return Ok(());
    }
    let mut topics = write.open_table(TOPICS)?;
    let mut tiers = write.open_table(TIERS)?;
    for (id, was, stored) in new.stored.changes(&old.stored) {
        let Some(stored) = stored else {
            topics.remove(&id.0.as_bytes()[..])?;
            for (index, _) in (0..).zip(was.iter().flat_map(|was| &was.tiers)) {
                tiers.remove(&*partition_key(*id, PartitionIndex(index)))?;
            }
            continue;
        };
        let head = without_tiers(stored);
        if was.is_none_or(|was| without_tiers(was) != head) {
            topics.insert(&id.0.as_bytes()[..], &*encode_plain(&head))?;
        }
        for (index, row) in (0..).zip(&stored.tiers) {
            if was.and_then(|was| was.tiers.get(index as usize)) != Some(row) {
                tiers.insert(&*partition_key(*id, PartitionIndex(index)), &*encode_plain(row))?;
            }
        }
    }
    Ok(())
}

fn without_tiers(stored: &StoredTopic) -> StoredTopic {
    StoredTopic { tiers: Vec::new(), table: stored.table.clone(), table_owner: stored.table_owner.clone(), ..*stored }
}
