//! The records that give the topic of a materialized view the rows of a version. Not here: how they are committed
//! (`tasks::view`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashMap;
use levada_engine::{EngineHandle, ProduceRecord, Topic, refresh_marks};
use levada_extension::partition_of_key;
use levada_model::{Header, Offset, PartitionIndex, Principal, Record, RequiredSchemas};
use levada_threads::{CpuWork, run_for};

use crate::local_tombstones::make_local;
use crate::range_reads::{RangeReader, Row};
use crate::task_error::Halt;
use crate::tasks::task::Plan;
use crate::views::RowHasher;

/// Has the hash of a row that the engine encodes, because the stored value does not show whether the row has changed.
const HASH_HEADER: &str = "__row_hash";

/// Keys with their values. A deleted key has none.
type Changes = Vec<(Bytes, Option<Bytes>)>;

/// How rows are written to the topic.
#[derive(Clone)]
pub(super) struct RowWriter {
    partitions: u32,
    hasher: RowHasher,
    /// What is hashed before each row, if the engine encodes the rows. So another schema gives another hash.
    encoding: Option<Arc<str>>,
}

/// Selects the rows of a table's new contents that are written to its topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WrittenRows {
    /// The rows that the topic does not have in the same form.
    Changed,
    /// All rows, so that a later reader needs no earlier record.
    All,
}

/// Compares the topic with all rows of a version.
struct Comparison {
    writer: RowWriter,
    /// The rows that the topic does not have, as far as it was read.
    missing: HashMap<Bytes, Bytes>,
    /// Whether the stored value equals the version's, for each key with a value in the partition that is being read.
    stored: BTreeMap<Bytes, bool>,
    tombstones: Vec<ProduceRecord>,
}

impl RowWriter {
    pub(super) fn new(plan: &Plan) -> Self {
        let sink = plan.sink.state();
        let is_encoded = plan.encoding.is_some() || sink.config.schema_required != RequiredSchemas::None;
        Self {
            partitions: sink.active_count,
            hasher: RowHasher(plan.sink.id()),
            encoding: is_encoded.then(|| plan.spec.sql.sink_row.as_deref().unwrap_or_default().into()),
        }
    }

    /// Returns the records for the changes since a version that the topic has.
    pub(super) fn records(&self, changes: Changes) -> Vec<ProduceRecord> {
        changes.into_iter().map(|(key, value)| self.record(key, value)).collect()
    }

    /// Returns the records for all rows of a version, tombstones first, and the offsets that it has read of each active
    /// partition. Reads the whole topic, in which the view must have no open transaction.
    pub(super) async fn differences(
        &self,
        engine: &EngineHandle,
        owner: &Principal,
        topic: &Topic,
        rows: Changes,
        written: WrittenRows,
    ) -> Result<(Vec<ProduceRecord>, Vec<Range<Offset>>), Halt> {
        let state = topic.state_full();
        refresh_marks(state.partitions()).await?;
        let writer = self.clone();
        let (mut comparison, rows) = run_for(owner, CpuWork::Parse, usize::MAX, move || {
            let missing = rows.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
            (Comparison { writer, missing, stored: BTreeMap::new(), tombstones: Vec::new() }, rows)
        })
        .await;
        let mut compared = Vec::new();
        for partition in state.partitions() {
            let index = partition.index();
            let offsets = partition.log_start()..partition.high_watermark();
            compared.push(offsets.clone());
            let mut reader = RangeReader { engine, topic, partition, offsets };
            while let Some((stored, _)) = reader.next_rows(owner).await? {
                comparison = run_for(owner, CpuWork::Parse, usize::MAX, move || comparison.add(stored)).await;
            }
            comparison = run_for(owner, CpuWork::Parse, usize::MAX, move || comparison.end_partition(index)).await;
        }
        compared.truncate(self.partitions as usize);
        Ok((run_for(owner, CpuWork::Parse, usize::MAX, move || comparison.finish(rows, written)).await, compared))
    }

    /// The view chooses the partition itself, so that it knows where each key must be.
    fn record(&self, key: Bytes, value: Option<Bytes>) -> ProduceRecord {
        let partition = Some(self.partition_of(&key));
        let hash = value.as_deref().and_then(|value| self.hash(value));
        let headers = hash.map(|hash| Header { name: HASH_HEADER.to_owned(), value: Some(hash) }).into_iter().collect();
        ProduceRecord { record: Record { key: Some(key), value, headers }, timestamp: None, partition }
    }

    fn partition_of(&self, key: &[u8]) -> PartitionIndex {
        PartitionIndex(partition_of_key(key, self.partitions))
    }

    /// Hashes a value, or returns `None` if the topic stores values as they are.
    fn hash(&self, value: &[u8]) -> Option<Bytes> {
        let text = [self.encoding.as_ref()?.as_bytes(), value].concat();
        Some(self.hasher.hash(&text).to_string().into())
    }

    fn is_stored_as(&self, value: &Bytes, record: &Record) -> bool {
        match self.hash(value) {
            Some(hash) => {
                record.headers.iter().any(|header| header.name == HASH_HEADER && header.value.as_ref() == Some(&hash))
            }
            None => record.value.as_ref() == Some(value),
        }
    }
}

impl Comparison {
    /// Adds the next records of a partition.
    fn add(mut self, rows: Vec<Row>) -> Self {
        for Row { record, .. } in rows {
            let Some(key) = &record.key else { continue };
            if record.value.is_none() {
                self.stored.remove(key);
                continue;
            }
            let is_equal = self.missing.get(key).is_some_and(|value| self.writer.is_stored_as(value, &record));
            // A copy, because a part would keep its whole batch in memory.
            self.stored.insert(Bytes::copy_from_slice(key), is_equal);
        }
        self
    }

    fn end_partition(mut self, partition: PartitionIndex) -> Self {
        for (key, is_equal) in std::mem::take(&mut self.stored) {
            let is_in_place = self.writer.partition_of(&key) == partition;
            if is_in_place && is_equal {
                self.missing.remove(&key);
            } else if !is_in_place && partition.0 < self.writer.partitions {
                let mut record = Record { key: Some(key), ..Record::default() };
                make_local(&mut record);
                self.tombstones.push(ProduceRecord { record, timestamp: None, partition: Some(partition) });
            } else if !self.missing.contains_key(&key) && is_in_place {
                self.tombstones.push(self.writer.record(key, None));
            }
        }
        self
    }

    /// A consumer's copy has one row for each key. So a row comes after the tombstone in another partition, also if its
    /// own partition has it.
    fn finish(self, mut rows: Changes, written: WrittenRows) -> Vec<ProduceRecord> {
        let Self { writer, missing, mut tombstones, .. } = self;
        let deleted: hashbrown::HashSet<_> = tombstones.iter().filter_map(|new| new.record.key.clone()).collect();
        rows.retain(|(key, _)| written == WrittenRows::All || missing.contains_key(key) || deleted.contains(key));
        tombstones.extend(writer.records(rows));
        tombstones
    }
}
