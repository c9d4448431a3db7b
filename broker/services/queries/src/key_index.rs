//! The key indexes of a node: for each key of a topic, where its last record is. An index is built from all partitions
//! at its first use, so any partitioner works, and it ends with the process. Each use first reads up to the leaders'
//! ends. An index that exceeds its memory moves its entries to a temporary file. An index of a column is a key index
//! that also finds its rows by a value, and perhaps in the order of a second column (`order`). The indexes of streams
//! (`stream`) share the memory and the eviction of the key indexes.
//!
//! The principal that first needs some records pays for reading them.
//!
//! Not here: the search in one index (`search`), and reading the records that an index names (`table_scan`, `lookup`).

mod blocks;
mod building;
mod column;
mod copies;
mod entries;
mod file;
mod form;
mod index;
mod key_versions;
mod minutes;
mod order;
mod replaced;
mod search;
mod stream;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Topic, refresh_marks};
use levada_extension::{CallRecord, SectionWriter};
use levada_metadata::Image;
use levada_model::{Principal, TopicName, Warning, WarningCode};
use levada_processors::{ProcessorService, ReadSize};
use levada_sql::limits::SQL_INDEX_WAIT_MS;
use levada_threads::boxed;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use crate::error::QueryCause;
use crate::memory::{Memory, Share};
pub(crate) use copies::Origin;
use copies::RowCopies;
pub(crate) use entries::{FoundLocations, KeyHash, KeyHasher, KeyLocation};
pub(crate) use form::{IndexForm, KeyForm, Spelling};
pub(crate) use index::IndexedPartition;
use index::KeyIndex;
pub(crate) use order::OrderSelection;
pub(crate) use replaced::Cut;
pub(crate) use search::{LocationPages, Snapshot, WantedRows};
pub(crate) use stream::{RecordSelection, TimeSelection};

/// One read of a build.
const READ_SIZE: ReadSize = ReadSize { records: 10_000, bytes: 1 << 20 };
/// The largest number of records or keys that is too little work for a slice.
const IN_PLACE_MAX: usize = 256;
/// The approximate memory of an index's compiled columns. It bounds the number of indexes without rows.
const COLUMNS_BYTES: usize = 8 << 10;
/// The idle time after which an index yields its memory to the copies of rows. Before that, rebuilding it would cost
/// more than the copies save.
const IDLE_TIME: Duration = Duration::from_secs(300);

/// All indexes, within the memory of SQL.
pub(crate) struct KeyIndexes {
    processors: Arc<ProcessorService>,
    pub(crate) memory: Memory,
    pub(crate) hasher: KeyHasher,
    /// The least recently used one is first.
    indexes: Mutex<Vec<KnownIndex>>,
    copies: Mutex<RowCopies>,
}

struct KnownIndex {
    topic: Arc<Topic>,
    form: IndexForm,
    used_at: Instant,
    /// The memory share of the form.
    _share: Share,
    /// A mutex with the type of index for the kind of its form.
    index: Arc<dyn Any + Send + Sync>,
}

type SharedIndex = Arc<AsyncMutex<KeyIndex>>;
type LockedIndex = OwnedMutexGuard<KeyIndex>;

impl KeyIndexes {
    pub(crate) fn new(processors: Arc<ProcessorService>, memory_bytes: u64) -> Self {
        Self {
            processors,
            memory: Memory::new(memory_bytes),
            hasher: KeyHasher::default(),
            indexes: Mutex::default(),
            copies: Mutex::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.indexes.lock().len()
    }

    /// Where the last committed records of the wanted rows are. A build continues if the returned future is dropped.
    pub(crate) async fn find(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        wanted: WantedRows<'_>,
    ) -> Result<Snapshot, QueryCause> {
        self.find_at(who, topic, form, wanted, None).await
    }

    /// Like [`find`](Self::find), but a `cut` reads a mirror's table at a commit whose markers this node knows of.
    #[boxed]
    pub(crate) async fn find_at(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        wanted: WantedRows<'_>,
        cut: Option<Cut>,
    ) -> Result<Snapshot, QueryCause> {
        if cut.is_none() {
            refresh_marks(topic.state_full().partitions()).await?;
        }
        match self.try_find(who, topic, form, wanted, cut).await {
            // The failure has emptied the index, so this builds it again.
            Err(QueryCause::IndexFailed { .. }) => self.try_find(who, topic, form, wanted, cut).await,
            found => found,
        }
    }

    /// Finds some keys in all spellings that the form knows, for a request that does not wait for a long build.
    pub(crate) async fn find_keys(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &KeyForm,
        keys: &[KeyHash],
    ) -> Result<Snapshot, QueryCause> {
        let wanted = if form.has_spellings() { WantedRows::Spellings(keys) } else { WantedRows::Keys(keys) };
        let form = IndexForm::of_keys(form.clone());
        timeout(Duration::from_millis(SQL_INDEX_WAIT_MS), self.find(who, topic, &form, wanted))
            .await
            .map_err(|_| QueryCause::Busy(format!("the key index of {} is being built; try again", topic.name())))?
    }

    /// Adds the copies of the first of some locations in one partition to a section, up to a size. Returns the count.
    pub(crate) fn read_copies<'a>(
        &self,
        origin: &Origin,
        locations: impl Iterator<Item = &'a KeyLocation>,
        bytes_max: usize,
        section: &mut SectionWriter,
    ) -> usize {
        let mut copies = self.copies.lock();
        let mut bytes = 0;
        let copied = locations.map_while(|location| {
            if bytes >= bytes_max {
                return None;
            }
            bytes += copies.read(origin, location, section)?;
            Some(())
        });
        copied.count()
    }

    /// Keeps a copy of a row that a query had to read from the log.
    pub(crate) fn keep_copy(&self, origin: &Origin, key: KeyHash, record: &CallRecord<'_>) {
        while !self.memory.has_room_for_copies() {
            if !self.drop_index(IDLE_TIME) && !self.drop_copies() {
                return;
            }
        }
        self.copies.lock().keep(&self.memory, origin, key, record);
    }

    /// Drops the least used copies of rows. Returns whether there were any.
    pub(crate) fn drop_copies(&self) -> bool {
        self.copies.lock().drop_least_used(&self.memory)
    }

    /// Drops the least used copies, or else the least recently used index that is not in use. Returns whether there was
    /// one.
    pub(crate) fn drop_oldest(&self) -> bool {
        self.drop_copies() || self.drop_index(Duration::ZERO)
    }

    fn drop_index(&self, idle_time: Duration) -> bool {
        let mut indexes = self.indexes.lock();
        let oldest = indexes.iter().position(|known| Arc::strong_count(&known.index) == 1);
        let oldest = oldest.filter(|oldest| indexes[*oldest].used_at.elapsed() >= idle_time);
        oldest.map(|oldest| indexes.remove(oldest)).is_some()
    }

    async fn try_find(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        wanted: WantedRows<'_>,
        cut: Option<Cut>,
    ) -> Result<Snapshot, QueryCause> {
        let shared = self.form_with_spellings(topic, form);
        let form = shared.as_ref().unwrap_or(form);
        let index = self.index_of(topic, form, KeyIndex::new).lock_owned().await;
        self.find_in(index, who, topic, form, wanted, cut).await
    }

    /// A look-up does not know the columns of a key, and uses the index that a query has built with them.
    fn form_with_spellings(&self, topic: &Arc<Topic>, form: &IndexForm) -> Option<IndexForm> {
        let indexes = self.indexes.lock();
        indexes.iter().filter(|known| Arc::ptr_eq(&known.topic, topic)).find_map(|known| form.served_by(&known.form))
    }

    /// Returns a topic's index. A schema change gives it a new one, and only the index of stored keys stays beside it.
    fn index_of<T: Send + 'static>(
        &self,
        topic: &Arc<Topic>,
        form: &IndexForm,
        new_index: fn(Share) -> T,
    ) -> Arc<AsyncMutex<T>> {
        self.drop_deleted();
        let mut indexes = self.indexes.lock();
        let at = indexes.iter().rposition(|known| Arc::ptr_eq(&known.topic, topic) && known.form.is_for(form));
        let known = at.map(|at| indexes.remove(at)).filter(|known| known.form.has_schemas_of(form));
        if let Some(known) = known {
            let index = known.index.clone();
            indexes.push(KnownIndex { used_at: Instant::now(), ..known });
            return index.downcast().expect("each kind of form has one type of index");
        }
        let index = Arc::new(AsyncMutex::new(new_index(self.memory.for_index())));
        let share = self.memory.for_columns(if form.has_column() { COLUMNS_BYTES } else { 0 });
        let used_at = Instant::now();
        indexes.push(KnownIndex {
            topic: topic.clone(),
            form: form.clone(),
            used_at,
            _share: share,
            index: index.clone(),
        });
        drop(indexes);
        while self.memory.is_exceeded() && self.drop_oldest() {}
        index
    }

    fn drop_deleted(&self) {
        let deleted: Vec<_> = self.indexes.lock().extract_if(.., |known| known.topic.is_deleted()).collect();
        for known in deleted.iter().filter(|known| known.form.has_column()) {
            self.copies.lock().drop_topic(&self.memory, known.topic.id());
        }
    }
}

/// The warning about a [hidden](FoundLocations::hidden) value.
pub(crate) fn hidden_value_warning(
    image: &Image,
    who: &Principal,
    topic: &TopicName,
    location: KeyLocation,
) -> Warning {
    let example = describe_location(who, "an older value", location);
    let remedy = if image.writers_of(topic).any(|writer| image.query_of(writer).is_some()) {
        "REBUILD the table"
    } else {
        "DELETE the key, and write its row again with one partitioner"
    };
    let effect = format!("{topic} has a key in two partitions, so a replaced or deleted row can come back{example}");
    Warning::new(WarningCode::SplitKey, remedy).about(topic, effect)
}

/// The warning about a row whose key another row has in another spelling.
pub(crate) fn duplicate_warning(who: &Principal, topic: &TopicName, location: KeyLocation) -> Warning {
    let example = describe_location(who, "one of them", location);
    let effect = format!("{topic} has a key in two spellings, so two rows have the same primary key{example}");
    let remedy = "DELETE the key, and write its row again in one spelling";
    Warning::new(WarningCode::SplitKey, remedy).about(topic, effect)
}

/// Describes a location, except to the bearer of a ticket, to whom an offset would tell how much others write.
fn describe_location(who: &Principal, what: &str, location: KeyLocation) -> String {
    if who.acts_for_ticket() {
        String::new()
    } else {
        format!(" ({what} is at offset {} of partition {})", location.offset, location.partition)
    }
}
