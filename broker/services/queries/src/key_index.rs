//! The key indexes of a node: for each key of a topic, where its last record is. An index is built from all partitions at its first
//! use, so any partitioner works, and it is never stored. Each use first reads up to the leaders' ends.
//!
//! Not here: reading the records that an index names (`table_scan`, `lookup`).

mod entries;

use std::sync::Arc;

use levada_engine::{FetchError, PartitionHandle, Topic, refresh_marks};
use levada_model::Offset;
use levada_processors::{ProcessorService, ReadSize, StoredRecords};
use levada_threads::{boxed, run_to_completion};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::error::QueryCause;
use crate::memory::{Memory, Share};
use crate::reader::Reader;
use entries::Entries;
pub(crate) use entries::{KeyHash, KeyHasher, Place};

/// One read of a build.
const READ_SIZE: ReadSize = ReadSize { records: 10_000, bytes: 1 << 20 };
/// So many records or keys are too little work for a slice.
const IN_PLACE_MAX: usize = 256;

/// All indexes, within the memory of SQL.
pub(crate) struct KeyIndexes {
    processors: Arc<ProcessorService>,
    pub(crate) memory: Memory,
    pub(crate) hasher: KeyHasher,
    /// The least recently used one is first.
    indexes: Mutex<Vec<(Arc<Topic>, SharedIndex)>>,
}

type SharedIndex = Arc<AsyncMutex<KeyIndex>>;

/// The index of one topic.
struct KeyIndex {
    entries: Entries,
    partitions: Vec<IndexedPartition>,
    share: Share,
}

#[derive(Clone)]
pub(crate) struct IndexedPartition {
    /// It is after the last record that the index has.
    pub(crate) reader: Reader,
    /// Records without a key.
    pub(crate) keyless: u64,
    /// Offsets that are damaged.
    pub(crate) lost: u64,
}

/// What an index had at one moment.
pub(crate) struct Snapshot {
    /// The last records of the keys that are not deleted, in the order of partitions and offsets.
    pub(crate) places: Vec<Place>,
    pub(crate) partitions: Vec<IndexedPartition>,
}

impl KeyIndexes {
    pub(crate) fn new(processors: Arc<ProcessorService>, memory_bytes: u64) -> Self {
        Self { processors, memory: Memory::new(memory_bytes), hasher: KeyHasher::default(), indexes: Mutex::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.indexes.lock().len()
    }

    /// Where the last committed records of some keys are, or of all. A build continues if the returned future is dropped.
    #[boxed]
    pub(crate) async fn find(
        self: &Arc<Self>,
        topic: &Arc<Topic>,
        keys: Option<Vec<KeyHash>>,
    ) -> Result<Snapshot, QueryCause> {
        refresh_marks(topic.state_full().partitions()).await?;
        let mut index = self.index_of(topic).lock_owned().await;
        index.follow_partitions(topic)?;
        if index.partitions.iter().any(|it| it.reader.next < it.reader.partition.last_stable_offset()) {
            index = run_to_completion(self.clone().catch_up(topic.clone(), index)).await?;
        }
        if keys.as_ref().map_or(index.entries.len(), Vec::len) <= IN_PLACE_MAX {
            return Ok(index.snapshot(keys));
        }
        Ok(self.processors.slices().run(move || index.snapshot(keys)).await)
    }

    /// Drops the least recently used index that is not in use. Returns whether there was one.
    pub(crate) fn drop_oldest(&self) -> bool {
        let mut indexes = self.indexes.lock();
        let oldest = indexes.iter().position(|(_, index)| Arc::strong_count(index) == 1);
        oldest.map(|oldest| indexes.remove(oldest)).is_some()
    }

    fn index_of(&self, topic: &Arc<Topic>) -> SharedIndex {
        let mut indexes = self.indexes.lock();
        indexes.retain(|(topic, _)| !topic.is_deleted());
        let index = match indexes.iter().rposition(|(known, _)| Arc::ptr_eq(known, topic)) {
            Some(known) => indexes.remove(known).1,
            None => {
                let share = self.memory.for_index();
                Arc::new(AsyncMutex::new(KeyIndex { entries: Entries::default(), partitions: Vec::new(), share }))
            }
        };
        indexes.push((topic.clone(), index.clone()));
        index
    }

    /// Reads each partition up to the end that it has now.
    async fn catch_up(
        self: Arc<Self>,
        topic: Arc<Topic>,
        mut index: OwnedMutexGuard<KeyIndex>,
    ) -> Result<OwnedMutexGuard<KeyIndex>, QueryCause> {
        for at in 0..index.partitions.len() {
            let mut end = index.partitions[at].reader.partition.last_stable_offset();
            while index.partitions[at].reader.next < end {
                let reader = &mut index.partitions[at].reader;
                let records = reader.read(&self.processors, end, READ_SIZE).await?;
                if reader.is_unclean() || reader.may_lack_tombstone() {
                    end = end.min(reader.partition.last_stable_offset());
                    index.start_again(at);
                    continue;
                }
                let this = self.clone();
                let is_small = records.batch.record_count() <= IN_PLACE_MAX && !index.entries.has_doubled();
                let add = move || {
                    index.add(at, &records, &this.hasher);
                    index
                };
                index = if is_small { add() } else { self.processors.slices().run(add).await };
                self.count_memory(&topic, &mut index)?;
            }
        }
        Ok(index)
    }

    /// Empties an index that does not fit.
    fn count_memory(&self, topic: &Topic, index: &mut KeyIndex) -> Result<(), QueryCause> {
        let owner = (&*format!("the key index of {}", topic.name()), "it has too many keys; delete some");
        index.share.set(index.entries.memory_bytes(), owner, &|| self.drop_oldest()).inspect_err(|_| {
            *index = KeyIndex { entries: Entries::default(), partitions: Vec::new(), share: self.memory.for_index() };
        })
    }
}

impl KeyIndex {
    /// Makes the list of partitions match the topic, and forgets what an unclean election may have taken back.
    fn follow_partitions(&mut self, topic: &Arc<Topic>) -> Result<(), FetchError> {
        let state = topic.state_full();
        for gone in self.partitions.extract_if(.., |it| !it.reader.is_in(&state) || it.reader.is_unclean()) {
            self.entries.remove_partition(gone.reader.partition.index());
        }
        for (at, partition) in state.partitions().enumerate() {
            partition.check_available()?;
            if self.partitions.get(at).is_none_or(|known| !Arc::ptr_eq(&known.reader.partition, partition)) {
                let reader = Reader::new(topic, partition, partition.log_start());
                self.partitions.insert(at, IndexedPartition { reader, keyless: 0, lost: 0 });
            }
        }
        Ok(())
    }

    fn start_again(&mut self, at: usize) {
        let Reader { topic, partition, .. } = &self.partitions[at].reader;
        self.entries.remove_partition(partition.index());
        let reader = Reader::new(topic, partition, partition.log_start());
        self.partitions[at] = IndexedPartition { reader, keyless: 0, lost: 0 };
    }

    fn add(&mut self, at: usize, records: &StoredRecords, hasher: &KeyHasher) {
        if self.entries.has_doubled() {
            self.entries
                .remove_gone(&self.marks(PartitionHandle::log_start), &self.marks(PartitionHandle::dropped_end));
        }
        let partition = &mut self.partitions[at];
        partition.lost += records.damaged;
        for record in records.batch.records().flatten() {
            levada_model::give_way();
            match record.key {
                Some(key) => self.entries.insert(hasher.hash(key), &record),
                None => partition.keyless += 1,
            }
        }
    }

    fn snapshot(&self, keys: Option<Vec<KeyHash>>) -> Snapshot {
        let places = self.entries.places(keys, &self.marks(PartitionHandle::log_start));
        Snapshot { places, partitions: self.partitions.clone() }
    }

    /// An offset of each partition, at the partition's index.
    fn marks(&self, mark: fn(&PartitionHandle) -> Offset) -> Vec<Offset> {
        let mut marks = Vec::new();
        for IndexedPartition { reader, .. } in &self.partitions {
            marks.resize(reader.partition.index().0 as usize, Offset(0));
            marks.push(mark(&reader.partition));
        }
        marks
    }
}
