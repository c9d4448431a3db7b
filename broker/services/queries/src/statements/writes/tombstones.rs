//! Where the tombstones of `DELETE` go. Compaction compares the bytes of keys within one partition. So each partition
//! that has a value of a key gets a tombstone, one for each spelling in which it has the key.
//!
//! The key index knows these partitions. The log is read only for what the index does not show: the records behind an
//! open transaction, and a partition with other spellings. Neither needs the permission to read, because the answer is
//! always the same.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{
    FetchError, FetchRequest, Fetched, Isolation, ProduceError, ProduceRecord, ProduceRequest, ReadForm, StartPosition,
    Topic,
};
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_FREE};
use levada_model::{Header, Offset, PartitionIndex, Record, RecordPart, TopicName};
use levada_processors::make_local;
use levada_sql::KeyColumns;
use levada_threads::boxed;

use crate::catalog::stored_declaration;
use crate::error::QueryCause;
use crate::key_index::{KeyForm, Snapshot, Spelling};
use crate::statements::Attempt;

/// The search for the stored values of some keys.
struct Search {
    form: KeyForm,
    columns: Option<KeyColumns>,
    /// The tombstones as a produce would store them.
    wanted: Vec<Record>,
    /// The index in `wanted` of each key, as [`identify`](Self::identify) gives it.
    indexes: HashMap<Vec<u8>, usize>,
    /// By the partition and the stored key: the index in `wanted`, and the tombstone.
    found: BTreeMap<(PartitionIndex, Bytes), (usize, Record)>,
}

impl Attempt<'_> {
    /// `request` has one tombstone for each key, without a partition.
    #[boxed]
    pub(super) async fn delete(
        &self,
        name: &str,
        topic: &TopicName,
        request: ProduceRequest,
    ) -> Result<(), QueryCause> {
        let engine = &self.service.engine;
        let topic =
            engine.open_topic(self.image.topics[topic].id).await.ok_or(ProduceError::NotFound(topic.clone()))?;
        let state = topic.state_full();
        let row =
            TopicName::new(name).ok().and_then(|name| stored_declaration(&self.image, &name)).map(|table| table.row);
        let columns = row.as_ref().and_then(KeyColumns::of);
        let reads_stored_keys = row.is_some_and(|row| row.format.reads_stored()[0]);
        let form = if reads_stored_keys { KeyForm::default() } else { KeyForm::decoded(engine, &topic) };
        let form = form.with_spellings_of(columns.as_ref());
        let has_one_partition = state.partitions().count() == 1;
        if has_one_partition && !form.decodes() {
            return self.produce(topic.name(), request).await;
        }
        let wanted = request.records.iter().map(|new| new.record.clone()).collect();
        let encoding = request.encoding.clone().unwrap_or_default();
        let (wanted, faults) =
            engine.schemas().encode(self.who, topic.name(), &state.config, &encoding, wanted).await?;
        if !faults.is_empty() {
            // It fails, with the error of any produce.
            return self.produce(topic.name(), request).await;
        }
        let search = Search { form, columns, wanted, indexes: HashMap::new(), found: BTreeMap::new() };
        let mut records = self.find_values(&topic, search).await?.into_tombstones();
        if !has_one_partition {
            records.iter_mut().for_each(|tombstone| make_local(&mut tombstone.record));
        }
        if has_one_partition || records.len() == 1 {
            self.produce(topic.name(), ProduceRequest { records, is_erasure: true, ..ProduceRequest::default() })
                .await?;
        } else {
            engine.erase_in_transaction(self.who, topic.name(), records).await?;
        }
        if !has_one_partition {
            #[expect(
                clippy::disallowed_methods,
                reason = "a persistent query merges partitions by time, so the next row needs a later one"
            )]
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    async fn find_values(&self, topic: &Arc<Topic>, mut search: Search) -> Result<Search, QueryCause> {
        let indexes = &self.service.indexes;
        let (keys, mut search) =
            self.service.processors.slices(self.who).run(move || (search.read_wanted(), search)).await;
        let hashes: Vec<_> = keys.iter().map(|(key, _)| indexes.hasher.hash(key)).collect();
        let Snapshot { places, partitions, .. } = indexes.find_keys(self.who, topic, &search.form, &hashes).await?;
        let mut plain_partitions = HashSet::new();
        for partition in partitions {
            let handle = &partition.reader.partition;
            let is_plain = partition
                .spelling
                .is_none_or(|known| known != Spelling::Other && keys.iter().all(|(_, spelling)| *spelling == known));
            if is_plain {
                plain_partitions.insert(handle.index());
            }
            let from = if is_plain { partition.reader.next } else { handle.log_start() };
            search = self.read_values(topic, handle.index(), from..handle.high_watermark(), search).await?;
        }
        let by_hash: HashMap<_, _> = hashes.into_iter().zip(0..).collect();
        for place in
            places.rows.iter().chain(&places.hidden).filter(|place| plain_partitions.contains(&place.partition))
        {
            let index: usize = by_hash[&place.key];
            search.add(place.partition, index, search.wanted[index].clone());
        }
        Ok(search)
    }

    /// It also takes the values of transactions that are open or aborted. A further tombstone does no harm there.
    async fn read_values(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        mut offsets: Range<Offset>,
        mut search: Search,
    ) -> Result<Search, FetchError> {
        while !offsets.is_empty() {
            let request = FetchRequest {
                from: StartPosition::Offset(offsets.start),
                max_records: MODULE_CALL_RECORDS_MAX,
                max_bytes: READ_BYTES_FREE,
                wait: Duration::ZERO,
                isolation: Isolation::ReadUncommitted,
                filter: None,
                form: ReadForm::Records,
            };
            let fetched = match self.service.engine.fetch_from(topic, partition, request).await {
                Err(FetchError::BelowStart { log_start_offset, .. }) => {
                    offsets.start = log_start_offset;
                    continue;
                }
                fetched => fetched?,
            };
            // An unclean election has taken the rest back.
            offsets.start = if fetched.next_offset > offsets.start { fetched.next_offset } else { offsets.end };
            let add = move || {
                search.add_values(&fetched);
                search
            };
            search = self.service.processors.slices(self.who).run(add).await;
        }
        Ok(search)
    }
}

impl Search {
    /// Returns each wanted key as the index has it, with its spelling.
    fn read_wanted(&mut self) -> Vec<(Vec<u8>, Spelling)> {
        let mut keys = Vec::new();
        for (index, record) in self.wanted.iter().enumerate() {
            let stored = record.key.as_deref().unwrap_or_default();
            let header = record.frame_header(RecordPart::Key);
            let key = self.form.key(stored, header).into_owned();
            self.indexes.insert(self.identify(&key), index);
            let spelling = self.form.spelling(stored, header, &key);
            keys.push((key, spelling));
        }
        keys
    }

    /// The same bytes for all spellings of a decoded key.
    fn identify(&self, key: &[u8]) -> Vec<u8> {
        self.columns.as_ref().and_then(|columns| columns.respell(key)).unwrap_or_else(|| key.to_vec())
    }

    fn add_values(&mut self, fetched: &Fetched) {
        for mut record in fetched.records().flatten().map(|stored| stored.record) {
            levada_model::cancellation_point();
            let Some(stored) = record.value.take().and(record.key.as_deref()) else { continue };
            let key = self.form.key(stored, record.frame_header(RecordPart::Key));
            if let Some(&index) = self.indexes.get(&self.identify(&key)) {
                // The copies do not keep the memory of the batch. Other headers may have data of the row.
                let key = Some(Bytes::copy_from_slice(stored));
                let frames = record.headers.iter().filter(|header| header.name == RecordPart::Key.frame_header());
                let headers = frames
                    .map(|frame| Header {
                        name: frame.name.clone(),
                        value: frame.value.as_deref().map(Bytes::copy_from_slice),
                    })
                    .collect();
                self.add(fetched.partition, index, Record { key, value: None, headers });
            }
        }
    }

    fn add(&mut self, partition: PartitionIndex, index: usize, tombstone: Record) {
        self.found.insert((partition, tombstone.key.clone().unwrap_or_default()), (index, tombstone));
    }

    /// A key without a value gets its tombstone from the partitioner.
    fn into_tombstones(self) -> Vec<ProduceRecord> {
        let with_values: HashSet<_> = self.found.values().map(|(index, _)| *index).collect();
        let found = self.found.into_iter().map(|((partition, _), (_, record))| (Some(partition), record));
        let others = self.wanted.into_iter().enumerate().filter(|(index, _)| !with_values.contains(index));
        let all = found.chain(others.map(|(_, record)| (None, record)));
        all.map(|(partition, record)| ProduceRecord { record, timestamp: None, partition }).collect()
    }
}
