//! Metadata on one node: the image in memory, each command's result in redb (quick repair, immediate durability). One thread
//! applies the commands.
//!
//! A file that cannot be read stops the start; it is never replaced by an empty one, because that would turn every
//! topic into an orphan. After a write that found no space the file is opened again, as after a restart, and is made equal to
//! the image in memory: a command that failed has not happened.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::thread;

use arc_swap::ArcSwap;
use levada_log::{File, Storage, StorageError, is_out_of_space};
use levada_model::{ClusterId, ModuleName, PartitionIndex, ProcessorName, ProducerId, TopicId, TopicName};
use levada_partition::{WatchedValue, is_simulated, random_id};
use parking_lot::Mutex;
use redb::{
    Builder, Database, Durability, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableError,
    WriteTransaction,
};
use tokio::sync::{mpsc, oneshot};

use super::backend::FileBackend;
use super::rows::{self, CLUSTER_KEY, ClusterRow};
use super::{Change, Command, Image, Metadata, MetadataError, ModuleImage, PartitionImage, Proposal, TopicImage};
use crate::OpenError;

const FILE: &str = "metadata.redb";
/// The file while it is created.
const NEW_FILE: &str = "metadata.redb.new";
/// Metadata is small and read from the image; redb needs little memory.
const CACHE_BYTES: usize = 1 << 20;
/// Commands that wait to be applied; further ones wait to be accepted.
const WAITING_COMMANDS_MAX: usize = 1_000;

type Table = TableDefinition<'static, &'static [u8], &'static [u8]>;
const CLUSTER: Table = TableDefinition::new("cluster");
const TOPICS: Table = TableDefinition::new("topics");
const DELETIONS: Table = TableDefinition::new("deletions");
/// Files of earlier versions do not have this table, nor those below.
const PARTITIONS: Table = TableDefinition::new("partitions");
const MODULES: Table = TableDefinition::new("modules");
const MODULE_VERSIONS: Table = TableDefinition::new("module_versions");
const PROCESSORS: Table = TableDefinition::new("processors");
const STATES: Table = TableDefinition::new("processor_states");

/// The metadata of a single node.
pub(crate) struct RedbMetadata {
    state: Arc<State>,
    commands: mpsc::Sender<Accepted>,
}

/// A command that will be applied.
struct Accepted {
    command: Command,
    /// The proposer may have stopped waiting.
    result: oneshot::Sender<Result<Change, MetadataError>>,
}

/// What the thread that applies commands shares with all others.
struct State {
    store: Mutex<Store>,
    /// Kept to open the store again.
    file: Arc<dyn File>,
    image: ArcSwap<Image>,
    changes: Arc<WatchedValue<Option<u64>>>,
}

enum Store {
    Open(Database),
    /// A write found no space; the file is as after a crash.
    Full,
    /// A write failed: the state of the file is not known.
    Failed,
    Closed,
}

/// What a file holds.
struct Stored {
    image: Image,
    /// Whether an earlier version wrote it, with the partitions in the topics' rows.
    is_old: bool,
}

impl RedbMetadata {
    /// Opens the metadata in `data_dir`, or creates new ones if there are none and `may_be_new`. Rows of an earlier version are
    /// rewritten in one transaction.
    ///
    /// # Errors
    /// When there is something that cannot be read, or nothing where there should be.
    pub(crate) fn open(storage: &dyn Storage, data_dir: &Path, may_be_new: bool) -> Result<Self, OpenError> {
        let names = storage.list(data_dir).map_err(StorageError::at("list", data_dir))?;
        if !names.iter().any(|name| name == FILE) {
            if !may_be_new {
                let detail = "the file is missing, but there are topics' logs; restore it from a backup, or move the \
                              logs elsewhere to start with an empty broker";
                return Err(metadata(data_dir, detail));
            }
            create(storage, data_dir)?;
        }
        let path = data_dir.join(FILE);
        let file = storage.open_existing(&path).map_err(StorageError::at("open", &path))?;
        if file.len().map_err(|error| unreadable(data_dir, &error.to_string()))? == 0 {
            return Err(unreadable(data_dir, "the file is empty"));
        }
        let database = database(FileBackend(file.clone())).map_err(|error| unreadable(data_dir, &error.to_string()))?;
        let stored = load(&database).map_err(|detail| unreadable(data_dir, &detail))?;
        let store = if stored.is_old { migrate(database, &stored.image, data_dir)? } else { Store::Open(database) };
        let (image, changes) = (ArcSwap::from_pointee(stored.image), Arc::new(WatchedValue::new(Some(0))));
        let state = Arc::new(State { store: Mutex::new(store), file, image, changes });
        let (commands, accepted) = mpsc::channel(WAITING_COMMANDS_MAX);
        let thread = thread::Builder::new().name("metadata".to_owned());
        let applier = state.clone();
        thread.spawn(move || applier.apply_all(accepted)).expect("the system has room for one more thread");
        Ok(Self { state, commands })
    }
}

impl State {
    /// Applies commands until the metadata are dropped.
    fn apply_all(&self, mut accepted: mpsc::Receiver<Accepted>) {
        while let Some(Accepted { command, result }) = accepted.blocking_recv() {
            drop(result.send(self.apply(&command)));
        }
    }

    fn apply(&self, command: &Command) -> Result<Change, MetadataError> {
        let mut store = self.store.lock();
        if matches!(*store, Store::Full) {
            let reopened = self.reopen().map_err(|error| failed(&error, false));
            *store = match reopened {
                Ok(database) => Store::Open(database),
                Err((left, error)) => {
                    *store = left;
                    return Err(error);
                }
            };
        }
        let database = match &*store {
            Store::Open(database) => database,
            Store::Full | Store::Failed => return Err(unavailable("an earlier change of the metadata failed")),
            Store::Closed => return Err(unavailable("the metadata are closed")),
        };
        let old = self.image.load_full();
        let mut new = Image::clone(&old);
        let applied = new.apply(command)?;
        if new == *old {
            return Ok(Change { applied, image: old });
        }
        if let Err(error) = persist(database, &old, &new) {
            let (left, error) = failed(&error, true);
            *store = left;
            return Err(error);
        }
        let image = Arc::new(new);
        self.image.store(image.clone());
        self.changes.modify(|count| *count = count.map(|count| count + 1));
        Ok(Change { applied, image })
    }

    /// Opens the file again after a write that found no space, and makes its contents equal to the image.
    fn reopen(&self) -> Result<Database, redb::Error> {
        let database = database(FileBackend(self.file.clone()))?;
        let stored = load(&database).map_err(redb::Error::Corrupted)?;
        let image = self.image.load_full();
        if stored.is_old {
            persist(&database, &without_topics(&stored.image), &image)?;
        } else if stored.image != *image {
            persist(&database, &stored.image, &image)?;
        }
        Ok(database)
    }
}

/// Gives the partitions of all topics their own rows. On a full disk this is done before the next command is applied.
fn migrate(database: Database, image: &Image, data_dir: &Path) -> Result<Store, OpenError> {
    tracing::info!(topics = image.topics.len(), "the metadata of an earlier version are rewritten");
    match persist(&database, &without_topics(image), image) {
        Ok(()) => Ok(Store::Open(database)),
        Err(error) => match failed(&error, false) {
            (Store::Full, _) => Ok(Store::Full),
            (_, error) => Err(metadata(data_dir, &error.to_string())),
        },
    }
}

/// An image from which [`persist`] writes all topics.
fn without_topics(image: &Image) -> Image {
    Image { topics: BTreeMap::new(), ..image.clone() }
}

/// The state after a failed write, and the error to return.
fn failed(error: &redb::Error, possible: bool) -> (Store, MetadataError) {
    let is_full = matches!(error, redb::Error::Io(error) if is_out_of_space(error));
    let reason = format!("the metadata could not be written: {error}");
    (if is_full { Store::Full } else { Store::Failed }, MetadataError::Unavailable { reason, possible, is_full })
}

fn unavailable(reason: &str) -> MetadataError {
    MetadataError::Unavailable { reason: reason.to_owned(), possible: false, is_full: false }
}

#[cfg(test)]
impl RedbMetadata {
    /// Stores a state that no command can create, as an earlier version of the broker may have stored it.
    pub(crate) fn put_unchecked(&self, change: impl FnOnce(&mut Image)) {
        let old = self.state.image.load_full();
        let mut new = Image::clone(&old);
        change(&mut new);
        let store = self.state.store.lock();
        let Store::Open(database) = &*store else { panic!("it is not open") };
        persist(database, &old, &new).expect("written");
        self.state.image.store(Arc::new(new));
    }
}

impl Metadata for RedbMetadata {
    fn propose(&self, command: Command) -> Proposal {
        if is_simulated() {
            let state = self.state.clone();
            return Box::pin(async move { state.apply(&command) });
        }
        let commands = self.commands.clone();
        Box::pin(async move {
            let (result, applied) = oneshot::channel();
            commands.send(Accepted { command, result }).await.map_err(|_| stopped(false))?;
            applied.await.unwrap_or_else(|_| Err(stopped(true)))
        })
    }

    fn image(&self) -> Arc<Image> {
        self.state.image.load_full()
    }

    fn changes(&self) -> Arc<WatchedValue<Option<u64>>> {
        self.state.changes.clone()
    }

    fn close(&self) {
        *self.state.store.lock() = Store::Closed;
    }
}

impl Drop for RedbMetadata {
    fn drop(&mut self) {
        self.close();
        self.state.changes.modify(|count| *count = None);
    }
}

/// The error of a command whose thread has stopped.
fn stopped(possible: bool) -> MetadataError {
    let reason = "the thread that changes the metadata has stopped".to_owned();
    MetadataError::Unavailable { reason, possible, is_full: false }
}

fn unreadable(data_dir: &Path, detail: &str) -> OpenError {
    metadata(data_dir, &format!("{detail}; nothing was changed; restore the file from a backup"))
}

fn metadata(data_dir: &Path, detail: &str) -> OpenError {
    OpenError::Metadata { path: data_dir.join(FILE).display().to_string(), detail: detail.to_owned() }
}

/// Opens the file, checking all of it: it is small, and redb panics over damage that it meets later.
fn database(backend: FileBackend) -> Result<Database, redb::DatabaseError> {
    Builder::new().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create_with_backend(backend)
}

/// Creates the file under another name and renames it, so that there is none or a whole one.
fn create(storage: &dyn Storage, data_dir: &Path) -> Result<(), OpenError> {
    let new = data_dir.join(NEW_FILE);
    let file = storage.open(&new).map_err(StorageError::at("create", &new))?;
    file.set_len(0).map_err(StorageError::at("truncate", &new))?;
    let image = Image {
        cluster_id: ClusterId(random_id()),
        next_producer_id: ProducerId(0),
        topics: BTreeMap::new(),
        deletions: BTreeMap::new(),
        modules: BTreeMap::new(),
        processors: BTreeMap::new(),
        states: BTreeMap::new(),
    };
    let nothing = Image { next_producer_id: ProducerId(-1), ..image.clone() };
    let written = database(FileBackend(file)).map_err(redb::Error::from);
    written
        .and_then(|database| persist(&database, &nothing, &image))
        .map_err(|error| metadata(data_dir, &format!("a new file could not be written: {error}")))?;
    storage.rename(&new, &data_dir.join(FILE)).map_err(StorageError::at("rename", &new))?;
    storage.sync_dir(data_dir).map_err(StorageError::at("sync the directory of", &new))?;
    Ok(())
}

fn load(database: &Database) -> Result<Stored, String> {
    let read = database.begin_read().map_err(|error| error.to_string())?;
    let cluster = rows_of(&read, CLUSTER)?.into_iter().find(|(key, _)| key == CLUSTER_KEY);
    let cluster = ClusterRow::decode(&cluster.ok_or("the cluster's row is missing")?.1)?;
    let (topics, is_old) = load_topics(&read)?;
    let deletions = rows_of(&read, DELETIONS)?.into_iter().map(|(key, value)| rows::decode_deletion(&key, &value));
    let image = Image {
        cluster_id: cluster.cluster_id,
        next_producer_id: cluster.next_producer_id,
        topics,
        deletions: deletions.collect::<Result<_, _>>()?,
        modules: load_modules(&read)?,
        processors: load_by_processor(&read, PROCESSORS, rows::decode_processor)?,
        states: load_by_processor(&read, STATES, rows::decode_state)?,
    };
    Ok(Stored { image, is_old })
}

/// The topics with their partitions, and whether an earlier version wrote them.
fn load_topics(read: &ReadTransaction) -> Result<(BTreeMap<TopicName, Arc<TopicImage>>, bool), String> {
    let mut partitions: HashMap<TopicId, Vec<Arc<PartitionImage>>> = HashMap::new();
    for (key, value) in later_rows_of(read, PARTITIONS)? {
        let (topic, index, partition) =
            rows::decode_partition(&key, &value).map_err(|error| format!("the row of partition {key:x?}: {error}"))?;
        let partitions = partitions.entry(topic).or_default();
        if partitions.len() != index.0 as usize {
            return Err(format!("the row of a partition of topic {topic} before partition {index} is missing"));
        }
        partitions.push(Arc::new(partition));
    }
    let mut topics = BTreeMap::new();
    let mut is_old = false;
    for (key, value) in rows_of(read, TOPICS)? {
        let (name, mut topic) = rows::decode_topic(&key, &value)
            .map_err(|error| format!("the row of topic {:?}: {error}", String::from_utf8_lossy(&key)))?;
        if topic.partitions.is_empty() {
            topic.partitions =
                partitions.remove(&topic.id).ok_or_else(|| format!("the partitions of topic {name} are missing"))?;
        } else {
            is_old = true;
        }
        topics.insert(name, Arc::new(topic));
    }
    match partitions.keys().next() {
        Some(topic) => Err(format!("there are partitions of topic {topic}, which has no row")),
        None => Ok((topics, is_old)),
    }
}

fn load_by_processor<T>(
    read: &ReadTransaction,
    table: Table,
    decode: impl Fn(&[u8], &[u8]) -> Result<(ProcessorName, T), String>,
) -> Result<BTreeMap<ProcessorName, Arc<T>>, String> {
    let processors = later_rows_of(read, table)?.into_iter().map(|(key, value)| {
        let (name, processor) = decode(&key, &value)
            .map_err(|error| format!("the row of processor {:?}: {error}", String::from_utf8_lossy(&key)))?;
        Ok((name, Arc::new(processor)))
    });
    processors.collect()
}

/// The modules, each of which has its versions without a hole.
fn load_modules(read: &ReadTransaction) -> Result<BTreeMap<ModuleName, Arc<ModuleImage>>, String> {
    let mut modules = BTreeMap::new();
    for (key, value) in later_rows_of(read, MODULES)? {
        let (name, owner, active) = rows::decode_module(&key, &value)
            .map_err(|error| format!("the row of module {:?}: {error}", String::from_utf8_lossy(&key)))?;
        modules.insert(name, ModuleImage { owner, active, versions: Vec::new() });
    }
    for (key, value) in later_rows_of(read, MODULE_VERSIONS)? {
        let (name, number, version) =
            rows::decode_module_version(&key, &value).map_err(|error| invalid_version(&key, &error))?;
        let module = modules.get_mut(&name).ok_or_else(|| invalid_version(&key, "its module has no row"))?;
        module.versions.push(Arc::new(version));
        if module.versions.len() != number as usize {
            return Err(invalid_version(&key, "the version before it is missing"));
        }
    }
    if let Some((name, _)) = modules.iter().find(|(_, module)| module.version(module.active).is_none()) {
        return Err(format!("the active version of module {name} is missing"));
    }
    Ok(modules.into_iter().map(|(name, module)| (name, Arc::new(module))).collect())
}

fn invalid_version(key: &[u8], error: &str) -> String {
    format!("the row of module version {:?}: {error}", String::from_utf8_lossy(key))
}

/// Keys and values.
type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// All rows of a table that files of earlier versions may not have, by key.
fn later_rows_of(read: &ReadTransaction, table: Table) -> Result<Rows, String> {
    match read.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => Ok(Vec::new()),
        _ => rows_of(read, table),
    }
}

/// All rows of a table, by key.
fn rows_of(read: &ReadTransaction, table: Table) -> Result<Rows, String> {
    let table = read.open_table(table).map_err(|error| error.to_string())?;
    let rows = table.iter().map_err(|error| error.to_string())?;
    let rows = rows.map(|row| row.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())));
    rows.collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// Writes what differs between two images in one transaction.
fn persist(database: &Database, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut write = database.begin_write()?;
    write.set_durability(Durability::Immediate)?;
    write.set_quick_repair(true);
    if old.next_producer_id != new.next_producer_id {
        let row = ClusterRow { cluster_id: new.cluster_id, next_producer_id: new.next_producer_id };
        write.open_table(CLUSTER)?.insert(CLUSTER_KEY, &*row.encode())?;
    }
    persist_topics(&write, old, new)?;
    persist_deletions(&write, old, new)?;
    persist_modules(&write, old, new)?;
    persist_by_processor(&write, PROCESSORS, [&old.processors, &new.processors], rows::encode_processor)?;
    persist_by_processor(&write, STATES, [&old.states, &new.states], rows::encode_state)?;
    write.commit()?;
    Ok(())
}

/// Writes the topics that differ, and of their partitions those that differ.
fn persist_topics(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut topics = write.open_table(TOPICS)?;
    let mut partitions = write.open_table(PARTITIONS)?;
    for (name, topic) in &old.topics {
        let now = new.topics.get(name);
        if now.is_none() {
            topics.remove(name.as_str().as_bytes())?;
        }
        if now.is_none_or(|now| now.id != topic.id) {
            for (index, _) in (0..).zip(&topic.partitions) {
                partitions.remove(&*rows::partition_key(topic.id, PartitionIndex(index)))?;
            }
        }
    }
    for (name, topic) in &new.topics {
        let was = old.topics.get(name).filter(|was| was.id == topic.id);
        if was.is_some_and(|was| Arc::ptr_eq(was, topic)) {
            continue;
        }
        if was.is_none_or(|was| (was.version, &was.config) != (topic.version, &topic.config)) {
            let (key, value) = rows::encode_topic(name, topic);
            topics.insert(&*key, &*value)?;
        }
        let known = was.map_or(&[][..], |was| &was.partitions);
        for (index, partition) in topic.partitions.iter().enumerate() {
            if known.get(index) != Some(partition) {
                let index = PartitionIndex(u32::try_from(index).expect("at most PARTITIONS_MAX"));
                let (key, value) = rows::encode_partition(topic.id, index, partition);
                partitions.insert(&*key, &*value)?;
            }
        }
    }
    Ok(())
}

fn persist_deletions(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut deletions = write.open_table(DELETIONS)?;
    for (id, name) in new.deletions.iter().filter(|(id, _)| !old.deletions.contains_key(*id)) {
        let (key, value) = rows::encode_deletion(*id, name);
        deletions.insert(&*key, &*value)?;
    }
    for id in old.deletions.keys().filter(|id| !new.deletions.contains_key(*id)) {
        deletions.remove(&id.0.as_bytes()[..])?;
    }
    Ok(())
}

fn persist_by_processor<T>(
    write: &WriteTransaction,
    table: Table,
    [old, new]: [&BTreeMap<ProcessorName, Arc<T>>; 2],
    encode: impl Fn(&ProcessorName, &T) -> (Vec<u8>, Vec<u8>),
) -> Result<(), redb::Error> {
    let mut processors = write.open_table(table)?;
    for (name, image) in new {
        if old.get(name).is_none_or(|was| !Arc::ptr_eq(was, image)) {
            let (key, value) = encode(name, image);
            processors.insert(&*key, &*value)?;
        }
    }
    for name in old.keys().filter(|name| !new.contains_key(*name)) {
        processors.remove(name.as_str().as_bytes())?;
    }
    Ok(())
}

/// Writes the modules that differ. Of an existing module, versions were added or removed at the end.
fn persist_modules(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut modules = write.open_table(MODULES)?;
    let mut versions = write.open_table(MODULE_VERSIONS)?;
    for (name, image) in &new.modules {
        let was = old.modules.get(name);
        if was.is_some_and(|was| Arc::ptr_eq(was, image)) {
            continue;
        }
        let (key, value) = rows::encode_module(name, &image.owner, image.active);
        modules.insert(&*key, &*value)?;
        let there = was.map_or(0, |was| was.versions.len());
        for (number, version) in (1..).zip(&image.versions).skip(there) {
            let (key, value) = rows::encode_module_version(name, number, version);
            versions.insert(&*key, &*value)?;
        }
        for (number, _) in (1..).zip(was.map_or(&[][..], |was| &was.versions)).skip(image.versions.len()) {
            versions.remove(&*rows::module_version_key(name, number))?;
        }
    }
    for (name, image) in old.modules.iter().filter(|(name, _)| !new.modules.contains_key(*name)) {
        modules.remove(name.as_str().as_bytes())?;
        for (number, _) in (1..).zip(&image.versions) {
            versions.remove(&*rows::module_version_key(name, number))?;
        }
    }
    Ok(())
}
