//! The key indexes of a node: for each key of a topic, where its last record is. An index is built from all partitions at its first
//! use, so any partitioner works, and it ends with the process. Each use first reads up to the leaders' ends. An index that exceeds
//! its memory moves its entries to a temporary file. An index of a column is a key index that also finds its rows by a value.
//! The indexes of streams (`stream`) share the memory and the eviction of the key indexes.
//!
//! The principal that first needs some records pays for reading them.
//!
//! Not here: reading the records that an index names (`table_scan`, `lookup`).

mod blocks;
mod column;
mod entries;
mod file;
mod form;
mod index;
mod minutes;
mod stream;
mod versions;

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine::{Topic, refresh_marks};
use levada_extension::CallSection;
use levada_metadata::Image;
use levada_model::{Principal, TopicName};
use levada_processors::{ProcessorService, ReadSize};
use levada_sql::RouteValue;
use levada_sql::limits::{SQL_INDEX_WAIT_MS, SQL_INDEXED_COLUMNS_MAX};
use levada_state_file::PagedFile;
use levada_streams::FileError;
use levada_threads::{boxed, run_blocking, run_to_completion, spawn_task};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, oneshot};
use tokio::time::timeout;

use crate::error::QueryCause;
use crate::memory::{Memory, Share};
pub(crate) use entries::{FoundPlaces, KeyHash, KeyHasher, Place};
use file::{FileScan, IndexFile};
use form::read_routes;
pub(crate) use form::{IndexForm, KeyForm, Spelling};
pub(crate) use index::IndexedPartition;
use index::KeyIndex;
pub(crate) use stream::{RecordSelection, TimeSelection};

/// One read of a build.
const READ_SIZE: ReadSize = ReadSize { records: 10_000, bytes: 1 << 20 };
/// So many records or keys are too little work for a slice.
const IN_PLACE_MAX: usize = 256;
/// The cache of a file is this part of an index's memory, and at most so large.
const CACHE_PART: usize = 16;
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The most places that a scan takes from a file at a time.
const PAGE_PLACES_MAX: usize = 8_192;
/// How long the file of a deleted topic may stay.
const DELETION_CHECK: Duration = Duration::from_secs(10);

/// All indexes, within the memory of SQL.
pub(crate) struct KeyIndexes {
    processors: Arc<ProcessorService>,
    pub(crate) memory: Memory,
    pub(crate) hasher: KeyHasher,
    /// The least recently used one is first.
    indexes: Mutex<Vec<KnownIndex>>,
}

struct KnownIndex {
    topic: Arc<Topic>,
    form: IndexForm,
    /// The name of the principal that has first used the index.
    builder: Principal,
    /// A mutex with the type of index for the kind of its form.
    index: Arc<dyn Any + Send + Sync>,
}

type SharedIndex = Arc<AsyncMutex<KeyIndex>>;
type LockedIndex = OwnedMutexGuard<KeyIndex>;

/// The rows that a query needs. It may get more.
#[derive(Clone, Copy)]
pub(crate) enum WantedRows<'a> {
    All,
    Keys(&'a [KeyHash]),
    /// Those with one of these values in the column of the index.
    Values(&'a [RouteValue]),
    /// Those within a range of its time column. If it has a column too, those of them with one of these values.
    Times(&'a RangeInclusive<i64>, Option<&'a [RouteValue]>),
}

/// What an index had at one moment.
pub(crate) struct Snapshot {
    pub(crate) places: FoundPlaces,
    /// The places after those, for all keys of an index with a file.
    pub(crate) pages: Option<PlacePages>,
    /// The records themselves in place of their places, if the index has copies: a section for each partition.
    pub(crate) copies: Vec<CallSection>,
    pub(crate) partitions: Vec<IndexedPartition>,
}

/// The places of a snapshot that are still in the file.
pub(crate) struct PlacePages {
    scan: FileScan,
    /// The index counts the memory of the file, so it stays in use.
    index: SharedIndex,
}

impl KeyIndexes {
    pub(crate) fn new(processors: Arc<ProcessorService>, memory_bytes: u64) -> Self {
        Self { processors, memory: Memory::new(memory_bytes), hasher: KeyHasher::default(), indexes: Mutex::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.indexes.lock().len()
    }

    /// Where the last committed records of the wanted rows are. A build continues if the returned future is dropped.
    #[boxed]
    pub(crate) async fn find(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        wanted: WantedRows<'_>,
    ) -> Result<Snapshot, QueryCause> {
        refresh_marks(topic.state_full().partitions()).await?;
        match self.try_find(who, topic, form, wanted).await {
            // The failure has emptied the index, so this builds it again.
            Err(QueryCause::IndexFailed { .. }) => self.try_find(who, topic, form, wanted).await,
            found => found,
        }
    }

    /// The same for some keys, for a request that does not wait for a long build.
    pub(crate) async fn find_keys(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &KeyForm,
        keys: &[KeyHash],
    ) -> Result<Snapshot, QueryCause> {
        let form = IndexForm::of_keys(form.clone());
        let found =
            timeout(Duration::from_millis(SQL_INDEX_WAIT_MS), self.find(who, topic, &form, WantedRows::Keys(keys)));
        found
            .await
            .map_err(|_| QueryCause::Busy(format!("the key index of {} is being built; try again", topic.name())))?
    }

    /// The next places of a snapshot, perhaps none of them. An error empties the index.
    pub(crate) async fn next_page(
        &self,
        who: &Principal,
        topic: &Topic,
        pages: &mut PlacePages,
    ) -> Result<FoundPlaces, QueryCause> {
        let count = (self.list_places_max() / 4).clamp(1, PAGE_PLACES_MAX);
        let mut scan = pages.scan.clone();
        let (places, scan) = self.processors.slices(who).run(move || (scan.read(count), scan)).await;
        let error = match places {
            Ok(places) => {
                pages.scan = scan;
                return Ok(places);
            }
            Err(error) => QueryCause::of_index(topic.name(), error),
        };
        let mut index = pages.index.lock().await;
        let has_failed_file = index.file.as_ref().is_some_and(|file| file.is_read_by(&scan));
        Err(if has_failed_file { self.empty(&mut index, error) } else { error })
    }

    /// Drops the least recently used index that is not in use. Returns whether there was one.
    pub(crate) fn drop_oldest(&self) -> bool {
        let mut indexes = self.indexes.lock();
        let oldest = indexes.iter().position(|known| Arc::strong_count(&known.index) == 1);
        oldest.map(|oldest| indexes.remove(oldest)).is_some()
    }

    async fn try_find(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        wanted: WantedRows<'_>,
    ) -> Result<Snapshot, QueryCause> {
        let mut index = self.index_of(who, topic, form, KeyIndex::new).lock_owned().await;
        index.follow_partitions(topic)?;
        if index.partitions.iter().any(|it| it.reader.next < it.reader.partition.last_stable_offset()) {
            index = run_to_completion(self.clone().catch_up(who.clone(), topic.clone(), form.clone(), index)).await?;
        }
        match wanted {
            WantedRows::All => self.find_all(who, topic, index).await,
            WantedRows::Keys(keys) => {
                let keys = keys.to_vec();
                let (places, index) = self.read(who, topic, index, keys.len(), move |it| it.places_of(&keys)).await?;
                Ok(Snapshot { places, pages: None, copies: Vec::new(), partitions: index.partitions.clone() })
            }
            WantedRows::Values(values) => self.find_values(who, topic, index, values).await,
            WantedRows::Times(times, values) => match index.minutes.values(values, times, self.list_places_max()) {
                Some(values) => self.find_values(who, topic, index, &values).await,
                None => self.find_all(who, topic, index).await,
            },
        }
    }

    async fn find_values(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        index: LockedIndex,
        values: &[RouteValue],
    ) -> Result<Snapshot, QueryCause> {
        let values = [values, &[column::UNKNOWN]].concat();
        // A file can have any number of candidates.
        let is_large = index.file.is_some() || values.len() > IN_PLACE_MAX;
        let count = if is_large { usize::MAX } else { index.candidate_count(&values) };
        let count_max = self.list_places_max();
        let name = topic.name().clone();
        match self.read(who, topic, index, count, move |it| it.rows_with(&name, &values, count_max)).await? {
            (Some((places, copies)), index) => {
                Ok(Snapshot { places, pages: None, copies, partitions: index.partitions.clone() })
            }
            (None, index) => self.find_all(who, topic, index).await,
        }
    }

    /// Reads so many keys of an index, on a thread that fits. An error empties the index.
    async fn read<T: Send + 'static>(
        &self,
        who: &Principal,
        topic: &Topic,
        index: LockedIndex,
        keys: usize,
        read: impl FnOnce(&KeyIndex) -> Result<T, FileError> + Send + 'static,
    ) -> Result<(T, LockedIndex), QueryCause> {
        let has_file = index.file.is_some();
        let job = move || (read(&index), index);
        let (found, mut index) = match (keys <= IN_PLACE_MAX, has_file) {
            (true, false) => job(),
            (true, true) => run_blocking(job).await,
            (false, _) => self.processors.slices(who).run(job).await,
        };
        let found = found.map_err(|error| self.empty(&mut index, QueryCause::of_index(topic.name(), error)))?;
        Ok((found, index))
    }

    async fn find_all(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        mut index: LockedIndex,
    ) -> Result<Snapshot, QueryCause> {
        let in_memory_max = if index.file.is_some() { 0 } else { self.list_places_max() };
        if index.entries.len() > in_memory_max {
            self.check_disk(topic)?;
            index = run_to_completion(self.clone().move_to_file(who.clone(), topic.clone(), index)).await?;
        }
        let partitions = index.partitions.clone();
        let view = index.view();
        if let Some(file) = &mut index.file {
            let mut pages = PlacePages { scan: file.scan(view), index: LockedIndex::mutex(&index).clone() };
            drop(index);
            // If this page fails, the query has no rows yet, and can use a new index.
            let places = self.next_page(who, topic, &mut pages).await?;
            return Ok(Snapshot { places, pages: Some(pages), copies: Vec::new(), partitions });
        }
        let places = if index.entries.len() <= IN_PLACE_MAX {
            index.all_places()
        } else {
            self.processors.slices(who).run(move || index.all_places()).await
        };
        Ok(Snapshot { places, pages: None, copies: Vec::new(), partitions })
    }

    /// A copied list of places leaves half of its query's memory.
    fn list_places_max(&self) -> usize {
        self.memory.query_bytes_max() / 2 / size_of::<Place>()
    }

    /// After a change of its schemas, a topic gets a new index. Only that of the stored keys stays beside it.
    fn index_of<T: Send + 'static>(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        new_index: fn(Share) -> T,
    ) -> Arc<AsyncMutex<T>> {
        self.drop_deleted();
        let mut indexes = self.indexes.lock();
        let at = indexes.iter().rposition(|known| Arc::ptr_eq(&known.topic, topic) && known.form.is_for(form));
        let used = match at.map(|at| indexes.remove(at)) {
            Some(known) if known.form.has_schemas_of(form) => known,
            _ => {
                if form.has_column() {
                    make_room_for_column(&mut indexes, who, topic);
                }
                let index = Arc::new(AsyncMutex::new(new_index(self.memory.for_index())));
                KnownIndex { topic: topic.clone(), form: form.clone(), builder: who.without_login(), index }
            }
        };
        let index = used.index.clone();
        indexes.push(used);
        index.downcast().expect("each kind of form has one type of index")
    }

    fn drop_deleted(&self) {
        self.indexes.lock().retain(|known| !known.topic.is_deleted());
    }

    /// Reads each partition up to the end that it has now.
    async fn catch_up(
        self: Arc<Self>,
        who: Principal,
        topic: Arc<Topic>,
        form: IndexForm,
        mut index: LockedIndex,
    ) -> Result<LockedIndex, QueryCause> {
        for at in 0..index.partitions.len() {
            let mut end = index.partitions[at].reader.partition.last_stable_offset();
            while index.partitions[at].reader.next < end {
                // The index keeps its position until it has the records, because their routes can fail.
                let mut reader = index.partitions[at].reader.clone();
                let records = reader.read(&self.processors, &who, end, READ_SIZE).await?;
                if reader.is_unclean() || reader.may_lack_tombstone() {
                    end = end.min(reader.partition.last_stable_offset());
                    index.start_again(at);
                    continue;
                }
                let routes = [
                    read_routes(form.column.as_ref(), &who, &records.batch).await?,
                    read_routes(form.time.as_ref(), &who, &records.batch).await?,
                ];
                index.partitions[at].reader = reader;
                let this = self.clone();
                let mut form = form.keys.clone();
                let is_small = records.batch.record_count() <= IN_PLACE_MAX && !index.must_sweep() && !form.decodes();
                let add = move || {
                    index.add(at, &records, &routes, &mut form, &this.hasher);
                    index
                };
                index = if is_small { add() } else { self.processors.slices(&who).run(add).await };
                let fits = self.count_memory(&topic, &mut index).is_ok()
                    || (index.candidates.drop_copies()
                        && self.count_memory(&topic, &mut index).is_ok()
                        && !index.share.is_exceeded());
                if !fits {
                    self.check_disk(&topic).map_err(|error| self.empty(&mut index, error))?;
                    index = self.clone().move_to_file(who.clone(), topic.clone(), index).await?;
                }
            }
        }
        // A build needs much memory, so that it writes its file only a few times. Afterwards, queries and other indexes need it more.
        let is_large = index.file.is_some() && index.unwritten_bytes() > index.share.bytes_max() / CACHE_PART;
        if is_large && self.check_disk(&topic).is_ok() { self.move_to_file(who, topic, index).await } else { Ok(index) }
    }

    /// Moves the entries in memory to the file. Its future must not be dropped. An error empties the index.
    async fn move_to_file(
        self: Arc<Self>,
        who: Principal,
        topic: Arc<Topic>,
        mut index: LockedIndex,
    ) -> Result<LockedIndex, QueryCause> {
        let this = self.clone();
        let write = move || {
            let file = index.file.take().map_or_else(|| this.create_file(index.share.bytes_max()), Ok);
            (file.and_then(|file| index.move_entries(this.processors.engine(), file)), index)
        };
        let (written, mut index) = self.processors.slices(&who).run(write).await;
        let written = written.map_err(|error| QueryCause::of_index(topic.name(), error));
        match written.and_then(|()| self.count_memory(&topic, &mut index)) {
            Ok(()) => Ok(index),
            Err(error) => Err(self.empty(&mut index, error)),
        }
    }

    /// Blocks.
    fn create_file(self: &Arc<Self>, memory_bytes: usize) -> Result<IndexFile, FileError> {
        let (sender, unused) = oneshot::channel();
        spawn_task(&Handle::current(), remove_when_unused(Arc::downgrade(self), unused));
        IndexFile::create(self.processors.engine(), (memory_bytes / CACHE_PART).min(CACHE_BYTES_MAX), sender)
    }

    /// No index takes the last space of the disk from the logs.
    fn check_disk(&self, topic: &Topic) -> Result<(), QueryCause> {
        if self.processors.engine().is_disk_low() { Err(QueryCause::DiskLow(topic.name().clone())) } else { Ok(()) }
    }

    fn count_memory(&self, topic: &Topic, index: &mut KeyIndex) -> Result<(), QueryCause> {
        let owner = (&*format!("the key index of {}", topic.name()), "delete some keys");
        let bytes = index.memory_bytes();
        index.share.set(bytes, owner, &|| self.drop_oldest())
    }

    /// Gives up the memory and the file of an index because of an error, and returns that error.
    fn empty(&self, index: &mut KeyIndex, error: QueryCause) -> QueryCause {
        if let QueryCause::IndexFailed { topic, reason } = &error {
            tracing::warn!(%topic, reason, "the file of a key index failed, so the index is built again");
        }
        *index = KeyIndex::new(self.memory.for_index());
        error
    }
}

impl PlacePages {
    /// About how many places are left.
    pub(crate) fn left(&self) -> usize {
        self.scan.left
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.scan.has_ended()
    }
}

/// The warning about a [hidden](FoundPlaces::hidden) value.
pub(crate) fn hidden_value_warning(image: &Image, who: &Principal, topic: &TopicName, place: Place) -> String {
    // An offset would tell the holder of a ticket how much others write.
    let example = if who.acts_for_ticket() {
        String::new()
    } else {
        format!(" (an older value is at offset {} of partition {})", place.offset, place.partition)
    };
    let remedy = if image.writers_of(topic).any(|writer| image.query_of(writer).is_some()) {
        "REBUILD the table"
    } else {
        "DELETE the key, and write its row again with one partitioner"
    };
    format!("{topic} has a key in two partitions, so a replaced or deleted row can come back{example}: {remedy}")
}

/// Drops only an index that the same principal has built, so that none takes the columns of the others.
fn make_room_for_column(indexes: &mut Vec<KnownIndex>, who: &Principal, topic: &Arc<Topic>) {
    let columns = indexes.iter().enumerate().rev().filter(|(_, known)| known.form.has_column());
    let mut own = columns.filter(|(_, known)| Arc::ptr_eq(&known.topic, topic) && known.builder == *who);
    if let Some((oldest, _)) = own.nth(SQL_INDEXED_COLUMNS_MAX - 1) {
        indexes.remove(oldest);
    }
}

/// Meanwhile drops the indexes of deleted topics, so that their files do not wait for the next query.
async fn remove_when_unused(indexes: Weak<KeyIndexes>, mut unused: oneshot::Receiver<PagedFile>) {
    loop {
        if let Ok(file) = timeout(DELETION_CHECK, &mut unused).await {
            return run_blocking(move || drop(file)).await;
        }
        if let Some(indexes) = indexes.upgrade() {
            indexes.drop_deleted();
        }
    }
}
