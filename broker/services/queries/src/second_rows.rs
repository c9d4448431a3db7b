//! Keeps one row for each declared key. Compaction and consumers compare the bytes of keys, so `["a", "u"]` would not
//! replace the row of `["a","u"]`. Such a write is rejected.
//!
//! While all keys of a table have one style, a write needs no index. The node that first stores a second style marks
//! the topic, and from then on every write compares its keys with the stored spellings in the key index.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use levada_engine::{FetchError, Fetched, ProduceError, RecordFault, TableKeys, Topic, WrittenKey};
use levada_model::{Principal, TopicName};
use levada_threads::{CpuWork, run_for};
use tokio::time::{Instant, timeout};

use crate::key_index::{KeyHash, Snapshot};
use crate::sample::{SampledEnd, visit_records};
use crate::service::QueryService;
use crate::spelled_tables::{SampleState, SpelledTable, Styles};
use crate::tombstones::{key_form, read_uncommitted};

/// How long a write waits for a sample. A partition without a leader must not stop the writes to the others.
const SAMPLE_WAIT: Duration = Duration::from_secs(1);
/// The pause before a sample that has failed is tried again.
const SAMPLE_RETRY: Duration = Duration::from_secs(10);
/// The records that a sample has of each end of a topic.
const SAMPLE_RECORDS: usize = 5_000;

/// A key that fits the columns of its table, with the bytes that SQL writes for it.
type RespelledKey = (WrittenKey, Vec<u8>);
/// The keys of rows as they are stored, by the key that SQL writes.
type StoredSpellings = HashMap<KeyHash, HashSet<KeyHash>>;

impl TableKeys for QueryService {
    fn has_spellings(&self, topic: &TopicName) -> bool {
        self.spelled_tables.on_topic(&self.engine.image(), topic).is_some()
    }

    fn find_misses<'a>(
        &'a self,
        who: &'a Principal,
        topic: &'a TopicName,
        keys: Vec<WrittenKey>,
    ) -> BoxFuture<'a, Result<Vec<(usize, RecordFault)>, ProduceError>> {
        Box::pin(async move {
            let table = self.spelled_tables.on_topic(&self.engine.image(), topic);
            let Some((table, topic)) = table.zip(self.engine.topic(topic)) else { return Ok(Vec::new()) };
            let bytes = keys.iter().map(|key| key.bytes.len()).sum();
            let shared = table.clone();
            let (keys, styles) = run_for(who, CpuWork::Parse, bytes, move || respell_all(&shared, keys)).await;
            if keys.is_empty() {
                return Ok(Vec::new());
            }
            let is_marked = self.engine.image().topics.get(topic.name()).is_some_and(|topic| topic.has_mixed_keys);
            if is_marked {
                return self.compare_with_rows(who, &topic, &table, keys).await;
            }
            self.sample_styles(who, &topic, &table).await;
            if table.styles().and(styles) == Styles::Several {
                let misses = self.compare_with_rows(who, &topic, &table, keys).await?;
                if !misses.is_empty() {
                    return Ok(misses);
                }
                if self.engine.image().nodes.is_upgraded() && !table.has_reported_mix.swap(true, Ordering::Relaxed) {
                    self.engine.note_mixed_keys(&topic).await;
                }
            }
            table.add_styles(styles);
            Ok(Vec::new())
        })
    }
}

impl QueryService {
    /// Adds the styles of a table's first and last keys, unless it has them already.
    async fn sample_styles(&self, who: &Principal, topic: &Arc<Topic>, table: &Arc<SpelledTable>) {
        let mut state = table.sample.lock().await;
        match *state {
            SampleState::Taken => return,
            SampleState::FailedAt(at) if at.elapsed() < SAMPLE_RETRY => return,
            SampleState::Missing | SampleState::FailedAt(_) => (),
        }
        let samples = [SampledEnd::Last, SampledEnd::First].map(|end| {
            visit_records(&self.processors, who, topic, end, SAMPLE_RECORDS, table.clone(), |table, record| {
                if let Some(key) = record.key
                    && let Some(respelled) = table.columns.respell(key)
                {
                    table.add_styles(Styles::of(key, &respelled));
                }
            })
        });
        *state = match timeout(SAMPLE_WAIT, try_join_all(samples)).await {
            Ok(Ok(_)) => SampleState::Taken,
            Ok(Err(_)) | Err(_) => SampleState::FailedAt(Instant::now()),
        };
    }

    async fn compare_with_rows(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        table: &SpelledTable,
        keys: Vec<RespelledKey>,
    ) -> Result<Vec<(usize, RecordFault)>, ProduceError> {
        let indexes = self.indexes.clone();
        let slices = self.processors.slices(who);
        let hash_all = move || {
            let hashes =
                keys.iter().map(|(key, respelled)| [&respelled[..], &key.bytes].map(|key| indexes.hasher.hash(key)));
            (hashes.collect::<Vec<_>>(), keys)
        };
        let (hashes, keys) = slices.run(hash_all).await;
        let wanted: Vec<_> = hashes.iter().map(|[respelled, _]| *respelled).collect();
        let form = key_form(&self.engine, topic, Some(&table.row)).with_spellings_of(Some(&table.columns));
        let found = self.indexes.find_keys(who, topic, &form, &wanted).await;
        let snapshot = found.map_err(unchecked)?;
        let mut stored = stored_spellings(&snapshot);
        for key in self.hidden_tombstones(who, topic, &snapshot).await.map_err(unchecked)? {
            let hasher = &self.indexes.hasher;
            if let Some(spellings) = table.columns.respell(&key).and_then(|row| stored.get_mut(&hasher.hash(&row))) {
                spellings.remove(&hasher.hash(&key));
            }
        }
        Ok(slices.run(move || find_misses(stored, &hashes, keys)).await)
    }

    /// The keys that are deleted in or behind an open transaction, which the index does not show.
    async fn hidden_tombstones(
        &self,
        who: &Principal,
        topic: &Topic,
        snapshot: &Snapshot,
    ) -> Result<Vec<Bytes>, FetchError> {
        let mut keys = Vec::new();
        for indexed in &snapshot.partitions {
            let partition = &indexed.reader.partition;
            if snapshot.locations.rows.iter().any(|row| row.partition == partition.index()) {
                let offsets = (partition.index(), indexed.reader.next..partition.high_watermark());
                keys = read_uncommitted(self, who, topic, offsets, keys, add_tombstones).await?;
            }
        }
        Ok(keys)
    }
}

fn unchecked(cause: impl ToString) -> ProduceError {
    ProduceError::KeysUnchecked(cause.to_string())
}

fn add_tombstones(keys: &mut Vec<Bytes>, fetched: &Fetched) {
    let tombstones = fetched.records().flatten().filter(|stored| stored.record.value.is_none());
    keys.extend(tombstones.filter_map(|stored| stored.record.key.as_deref().map(Bytes::copy_from_slice)));
}

/// Leaves out the keys that do not fit the table, because they are no rows.
fn respell_all(table: &SpelledTable, keys: Vec<WrittenKey>) -> (Vec<RespelledKey>, Styles) {
    let respelled = keys.into_iter().filter_map(|key| table.columns.respell(&key.bytes).map(|bytes| (key, bytes)));
    let keys: Vec<_> = respelled.collect();
    let styles = keys.iter().map(|(key, respelled)| Styles::of(&key.bytes, respelled)).fold(Styles::None, Styles::and);
    (keys, styles)
}

fn stored_spellings(snapshot: &Snapshot) -> StoredSpellings {
    let mut spellings = StoredSpellings::new();
    for row in &snapshot.locations.rows {
        spellings.entry(*snapshot.respelled.get(&row.key).unwrap_or(&row.key)).or_default().insert(row.key);
    }
    spellings
}

/// Applies the keys to the `stored` ones in order, so that one request can replace a spelling, but not add a second.
/// `hashes` has each key as SQL writes it, and as it is written.
fn find_misses(
    mut stored: StoredSpellings,
    hashes: &[[KeyHash; 2]],
    keys: Vec<RespelledKey>,
) -> Vec<(usize, RecordFault)> {
    let mut misses = Vec::new();
    for ((key, respelled), &[row, spelling]) in keys.into_iter().zip(hashes) {
        let spellings = stored.entry(row).or_default();
        if !spellings.is_empty() && !spellings.contains(&spelling) {
            let sql_spelling = String::from_utf8_lossy(&respelled).into_owned();
            misses.push((key.index, RecordFault::KeySpelling { sql_spelling }));
        } else if key.is_tombstone {
            spellings.remove(&spelling);
        } else {
            spellings.insert(spelling);
        }
    }
    misses
}
