//! Where the tombstones of `DELETE` go. Compaction compares the bytes of keys within one partition. So each partition
//! that has a value of a key gets a tombstone, one for each spelling in which it has the key.
//!
//! The key index knows these partitions. The log is read only for what the index does not show: the records behind an
//! open transaction, the bytes of another spelling, and a partition with several encodings of keys. None of this needs
//! the permission to read, because the answer is always the same.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_api::ProcessorRow;
use levada_engine::{
    EngineHandle, FetchError, FetchRequest, Fetched, Isolation, ProduceRecord, ReadForm, StartPosition, Topic,
};
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_FREE};
use levada_model::{Header, Offset, PartitionIndex, Principal, Record, RecordPart};
use levada_sql::KeyColumns;

use crate::error::QueryCause;
use crate::key_index::{KeyForm, Snapshot, Spelling};
use crate::service::QueryService;

/// The search for the stored values of some keys.
pub(crate) struct Search {
    form: KeyForm,
    columns: Option<KeyColumns>,
    /// The tombstones as a produce would store them.
    wanted: Vec<Record>,
    /// The index in `wanted` of each key, as [`identify`](Self::identify) gives it.
    indexes: HashMap<Vec<u8>, usize>,
    /// The index in `wanted` and the tombstone, by partition and stored key.
    found: BTreeMap<(PartitionIndex, Bytes), (usize, Record)>,
}

impl Search {
    /// Creates a search, which with `columns` also finds the other spellings of each key. Returns `None` if each key
    /// can have only one partition and one spelling, so that its own tombstone is enough.
    pub(crate) fn new(topic: &Topic, form: KeyForm, columns: Option<KeyColumns>) -> Option<Self> {
        let form = form.with_spellings_of(columns.as_ref());
        if topic.state().partitions().count() == 1 && !form.decodes() && !form.has_spellings() {
            return None;
        }
        Some(Self { form, columns, wanted: Vec::new(), indexes: HashMap::new(), found: BTreeMap::new() })
    }

    /// `wanted` has one tombstone for each key, as a produce would store it.
    pub(crate) async fn run(
        self,
        service: &QueryService,
        who: &Principal,
        topic: &Arc<Topic>,
        wanted: Vec<Record>,
    ) -> Result<Self, QueryCause> {
        let indexes = &service.indexes;
        let mut search = Self { wanted, ..self };
        let (keys, mut search) = service.processors.slices(who).run(move || (search.read_wanted(), search)).await;
        let hashes: Vec<_> = keys.iter().map(|(key, _)| indexes.hasher.hash(key)).collect();
        let Snapshot { locations, partitions, .. } = indexes.find_keys(who, topic, &search.form, &hashes).await?;
        let mut indexed_partitions = HashSet::new();
        for partition in partitions {
            let handle = &partition.reader.partition;
            // The index has one entry for all encodings of a decoded key.
            let is_indexed = !search.form.decodes()
                || partition.spelling.is_none_or(|known| {
                    known != Spelling::Other && keys.iter().all(|(_, spelling)| *spelling == known)
                });
            if is_indexed {
                indexed_partitions.insert(handle.index());
            }
            let from = if is_indexed { partition.reader.next } else { handle.log_start() };
            // A further tombstone does no harm to the value of a transaction that is open or aborted.
            let offsets = (handle.index(), from..handle.high_watermark());
            search = read_uncommitted(service, who, topic, offsets, search, Self::add_values).await?;
        }
        let by_hash: HashMap<_, usize> = hashes.into_iter().zip(0..).collect();
        for location in locations
            .rows
            .iter()
            .chain(&locations.hidden)
            .filter(|location| indexed_partitions.contains(&location.partition))
        {
            if let Some(&index) = by_hash.get(&location.key) {
                search.add(location.partition, index, search.wanted[index].clone());
            } else {
                let offsets = (location.partition, location.offset..location.offset.advance(1));
                search = read_uncommitted(service, who, topic, offsets, search, Self::add_values).await?;
            }
        }
        Ok(search)
    }

    /// The tombstone for each stored value, with the index of its key among the wanted ones.
    pub(crate) fn into_found(self) -> impl Iterator<Item = (usize, PartitionIndex, Record)> {
        self.found.into_iter().map(|((partition, _), (index, tombstone))| (index, partition, tombstone))
    }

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

    /// Returns bytes that are equal for all spellings of a decoded key.
    fn identify(&self, key: &[u8]) -> Vec<u8> {
        self.columns.as_ref().and_then(|columns| columns.respell(key)).unwrap_or_else(|| key.to_vec())
    }

    fn add_values(&mut self, fetched: &Fetched) {
        for mut record in fetched.records().flatten().map(|stored| stored.record) {
            levada_model::cancellation_point();
            let Some(stored) = record.value.take().and(record.key.as_deref()) else { continue };
            let key = self.form.key(stored, record.frame_header(RecordPart::Key));
            if let Some(&index) = self.indexes.get(&self.identify(&key)) {
                self.add(fetched.partition, index, tombstone_of(&record));
            }
        }
    }

    fn add(&mut self, partition: PartitionIndex, index: usize, tombstone: Record) {
        self.found.insert((partition, tombstone.key.clone().unwrap_or_default()), (index, tombstone));
    }

    /// A key without a value gets its tombstone from the partitioner.
    pub(crate) fn into_tombstones(self) -> Vec<ProduceRecord> {
        let with_values: HashSet<_> = self.found.values().map(|(index, _)| *index).collect();
        let found = self.found.into_iter().map(|((partition, _), (_, record))| (Some(partition), record));
        let others = self.wanted.into_iter().enumerate().filter(|(index, _)| !with_values.contains(index));
        let all = found.chain(others.map(|(_, record)| (None, record)));
        all.map(|(partition, record)| ProduceRecord { record, timestamp: None, partition }).collect()
    }
}

/// The form in which the queries of a table know its keys. Without a `row`, the topic has no declaration.
pub(crate) fn key_form(engine: &EngineHandle, topic: &Topic, row: Option<&ProcessorRow>) -> KeyForm {
    let reads_stored_keys = row.is_some_and(|row| row.format.reads_stored()[0]);
    if reads_stored_keys { KeyForm::default() } else { KeyForm::decoded(engine, topic) }
}

/// Returns a record's tombstone, which does not keep the memory of a batch. It has only the header with the key's
/// frame, because other headers may hold data of the row.
pub(crate) fn tombstone_of(record: &Record) -> Record {
    let frames = record.headers.iter().filter(|header| header.name == RecordPart::Key.frame_header());
    let headers = frames
        .map(|frame| Header { name: frame.name.clone(), value: frame.value.as_deref().map(Bytes::copy_from_slice) });
    Record { key: record.key.as_deref().map(Bytes::copy_from_slice), value: None, headers: headers.collect() }
}

/// Lets `add` put all records of some offsets into `state`, also those of transactions that are open or aborted.
pub(crate) async fn read_uncommitted<T: Send + 'static>(
    service: &QueryService,
    who: &Principal,
    topic: &Topic,
    (partition, mut offsets): (PartitionIndex, Range<Offset>),
    mut state: T,
    add: fn(&mut T, &Fetched),
) -> Result<T, FetchError> {
    while !offsets.is_empty() {
        let request = FetchRequest {
            from: StartPosition::Offset(offsets.start),
            max_records: MODULE_CALL_RECORDS_MAX.min((offsets.end.0 - offsets.start.0) as usize),
            max_bytes: READ_BYTES_FREE,
            wait: Duration::ZERO,
            isolation: Isolation::ReadUncommitted,
            filter: None,
            form: ReadForm::Records,
        };
        let fetched = match service.engine.fetch_from(topic, partition, request).await {
            Err(FetchError::BelowStart { log_start_offset, .. }) => {
                offsets.start = log_start_offset;
                continue;
            }
            fetched => fetched?,
        };
        // An unclean election has taken the rest back.
        offsets.start = if fetched.next_offset > offsets.start { fetched.next_offset } else { offsets.end };
        let work = move || {
            add(&mut state, &fetched);
            state
        };
        state = service.processors.slices(who).run(work).await;
    }
    Ok(state)
}

/// Call it after tombstones in a topic with several partitions.
pub(crate) async fn pass_millisecond() {
    #[expect(
        clippy::disallowed_methods,
        reason = "a persistent query merges partitions by time, so the next row needs a later one"
    )]
    tokio::time::sleep(Duration::from_millis(1)).await;
}
