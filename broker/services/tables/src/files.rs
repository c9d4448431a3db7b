//! The files of one table in the store: reading and writing them by their paths, and which of them a row reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use levada_engine::EngineHandle;
use levada_iceberg::{Change, Files, SNAPSHOTS_MAX, Table, TableError, has_references, references};
use levada_metadata::{Image, TableCommit, TableRow};
use levada_model::{CollectTree, Offset, Principal, Timestamp, TopicId, in_background};
use levada_object_store::{Store, StoreError, names, with_retries};
use levada_threads::{CpuWork, boxed, join_all, random_id, run_for};
use tokio::time::{Instant, sleep_until};

use crate::error::TaskError;

/// The folder of the metadata files, whose names the row has.
const METADATA: &str = "metadata/";
/// The maximum number of GETs of one table at the same time.
const GETS_MAX: usize = 16;
/// How often a task makes a call before it gives up its commit, which costs all its work.
const TRIES_MAX: u32 = 3;

pub(crate) struct Folder {
    pub(crate) store: Store,
    directory: String,
    /// The principal for whom the table is written.
    pub(crate) owner: Principal,
}

/// The path of the metadata file of a commit.
pub(crate) fn metadata_path(commit: &TableCommit) -> String {
    format!("{METADATA}{}", commit.metadata)
}

/// The name that a row has for the path of a metadata file.
pub(crate) fn metadata_name(path: &str) -> &str {
    path.trim_prefix(METADATA)
}

/// Runs computing apart from the threads of requests, and so that they can pass it.
pub(crate) async fn compute<T: Send + 'static>(who: &Principal, work: impl FnOnce() -> T + Send + 'static) -> T {
    run_for(who, CpuWork::Parse, usize::MAX, || in_background(work)).await
}

/// The keys of all objects that a row reaches through any of its snapshots, with their sizes if they are known. A file
/// that names others has its error instead, if it is missing or damaged. The version hint is not among them.
///
/// # Errors
/// If the store fails.
#[boxed]
pub async fn reached(
    store: &Store,
    topic: TopicId,
    row: &TableRow,
) -> Result<BTreeMap<String, Result<Option<u64>, StoreError>>, StoreError> {
    let folder = Folder::new(store.clone(), topic);
    let mut unread: Vec<_> = row.commit.as_ref().map(|commit| folder.key(&metadata_path(commit))).into_iter().collect();
    let mut reached: BTreeMap<_, _> = unread.iter().map(|key| (key.clone(), Ok(None))).collect_tree();
    while !unread.is_empty() {
        let keys = unread.split_off(unread.len().saturating_sub(GETS_MAX));
        let all_named = join_all(keys.iter().map(|key| check_file(store, key))).await;
        for (key, named) in keys.into_iter().zip(all_named) {
            match named {
                Ok(named) => {
                    for (key, bytes) in named.into_iter().map(|(path, bytes)| (folder.key(&path), bytes)) {
                        if !reached.contains_key(&key) && has_references(&key) {
                            unread.push(key.clone());
                        }
                        reached.entry(key).or_insert(Ok(bytes));
                    }
                }
                Err(error) if error.is_damage() => drop(reached.insert(key, Err(error))),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(reached)
}

/// Reads and checks a file of a table. Returns its [`references`].
///
/// # Errors
/// If the store fails, or the file is missing or damaged.
#[boxed]
pub async fn check_file(store: &Store, key: &str) -> Result<Vec<(String, Option<u64>)>, StoreError> {
    let content = with_retries(TRIES_MAX, || store.get(key)).await?;
    let path = key.to_owned();
    compute(&Principal::broker(), move || references(&path, &content)).await.map_err(|error| match error {
        TableError::Damaged { cause, .. } => store.damaged(key, cause),
        other => store.damaged(key, other),
    })
}

/// The row of a table without the objects that a restore has given up. It PUTs new metadata. The rows that the table
/// loses count as `skipped`. If no snapshot can be read, the table begins again with the records that the topic has.
///
/// # Errors
/// If the store fails.
#[boxed]
pub async fn without_objects(
    store: &Store,
    topic: TopicId,
    row: &TableRow,
    bad: &BTreeSet<String>,
    now: Timestamp,
) -> Result<TableRow, StoreError> {
    let Some(mut last) = row.commit.clone() else { return Ok(row.clone()) };
    let folder = Folder::new(store.clone(), topic);
    let table = folder.open_newest_whole(&last).await?.unwrap_or_else(|| {
        // The task will count the offsets before the log starts.
        last.positions.iter_mut().for_each(|position| position.next = Offset(0));
        (last.rows, last.skipped) = (0, 0);
        Table::new(&folder.location(), random_id())
    });
    let lost_files = table.data_files().into_iter().filter(|path| bad.contains(&folder.key(path))).collect();
    let change = Change { now, lost_files: Some(lost_files), ..Change::default() };
    let commit = table.commit(change, &mut || names::stem(row.version)).expect("it writes no data file");
    folder.put_all(&commit.files).await?;
    let rows = commit.table.rows();
    let bad_rows = commit.table.bad_rows();
    let skipped = last.skipped + last.rows.saturating_sub(rows);
    let metadata = metadata_name(&commit.metadata_path).to_owned();
    Ok(TableRow { version: row.version + 1, commit: Some(TableCommit { metadata, rows, bad_rows, skipped, ..last }) })
}

impl Folder {
    /// Returns the folder of a topic's table, or `None` while the cluster has no object storage.
    pub(crate) fn find(engine: &EngineHandle, image: &Image, topic: TopicId) -> Option<Self> {
        let folder = Self::new(engine.store()?.root.store(image.store.as_ref()?.id), topic);
        Some(match image.table_owner(topic) {
            Some(owner) => Self { owner: owner.clone(), ..folder },
            None => folder,
        })
    }

    fn new(store: Store, topic: TopicId) -> Self {
        Self { store, directory: names::table_directory(topic), owner: Principal::broker() }
    }

    /// The absolute URL of the table.
    pub(crate) fn location(&self) -> String {
        self.store.url_of(&self.directory)
    }

    pub(crate) fn key(&self, path: &str) -> String {
        format!("{}/{path}", self.directory)
    }

    /// Reads the state of the table after a commit.
    pub(crate) async fn open(&self, commit: &TableCommit) -> Result<Table, TaskError> {
        self.open_earlier(commit, 0).await
    }

    /// The table at the newest snapshot whose manifests can be read.
    async fn open_newest_whole(&self, commit: &TableCommit) -> Result<Option<Table>, StoreError> {
        for dropped in 0..SNAPSHOTS_MAX {
            match self.open_earlier(commit, dropped).await {
                Ok(table) => return Ok(Some(table)),
                Err(TaskError::Store(error)) if !error.is_damage() => return Err(error),
                Err(_) => {}
            }
        }
        Ok(None)
    }

    async fn open_earlier(&self, commit: &TableCommit, dropped: usize) -> Result<Table, TaskError> {
        let mut files = Files::new();
        loop {
            let location = self.location();
            let path = metadata_path(commit);
            let known = files.clone();
            match compute(&self.owner, move || Table::open(&location, &path, &known, dropped)).await {
                Err(TableError::Missing(paths)) => files.append(&mut self.get_all(&paths).await?),
                opened => return Ok(opened?),
            }
        }
    }

    pub(crate) async fn get_all(&self, paths: &[String]) -> Result<Files, StoreError> {
        let mut files = Files::new();
        for paths in paths.chunks(GETS_MAX) {
            let contents = try_join_all(paths.iter().map(|path| self.get(path))).await?;
            files.extend(paths.iter().cloned().zip(contents));
        }
        Ok(files)
    }

    /// Writes the files between two checks that this is the cluster's store.
    pub(crate) async fn put_all(&self, files: &[(String, Bytes)]) -> Result<(), StoreError> {
        self.store.confirm().await?;
        try_join_all(files.iter().map(|(path, content)| self.put(path, content.clone()))).await?;
        self.store.confirm().await
    }

    pub(crate) async fn put(&self, path: &str, content: Bytes) -> Result<(), StoreError> {
        let key = self.key(path);
        with_retries(TRIES_MAX, || self.store.put(&key, content.clone())).await
    }

    async fn get(&self, path: &str) -> Result<Bytes, StoreError> {
        let key = self.key(path);
        with_retries(TRIES_MAX, || self.store.get(&key)).await
    }
}

pub(crate) async fn pause(wait: Duration) {
    sleep_until(Instant::now() + wait).await;
}
