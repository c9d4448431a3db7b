//! A store's URL, and the objects of one cluster below it.
//!
//! Not here: what is in the objects, except for `store.json`.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use levada_model::{StoreId, Timestamp};
use levada_threads::{boxed, run_blocking};
use serde::{Deserialize, Serialize};

use crate::backend::{Backend, Listed};
use crate::cache::Cache;
use crate::client::{Client, Direction, Sighting, Sightings, StoreStats, with_retries};
use crate::error::{OptionsError, StoreError};
use crate::library::Library;
use crate::options::StoreOptions;
use crate::{names, staging};

const MARKER: &str = "store.json";
const MARKER_FORMAT: u32 = 1;
/// How often a writer asks for the marker before it gives up its work.
const CONFIRM_TRIES: u32 = 3;

/// A node's client for the URL of the store. Clones share the connections and the cache.
#[derive(Clone)]
pub struct StoreRoot(Arc<Shared>);

struct Shared {
    client: Client,
    cache: Arc<Cache>,
    directory: Option<PathBuf>,
}

/// The objects of one cluster. Their names are relative to `URL/STORE_ID/`. Every call fails with
/// [`StoreError::Unavailable`] while the store does not work.
#[derive(Clone, Debug)]
pub struct Store {
    root: StoreRoot,
    id: StoreId,
}

/// The content of `store.json`.
#[derive(Serialize, Deserialize)]
struct Marker {
    format: u32,
    id: StoreId,
}

impl StoreRoot {
    /// Creates the client. It calls nothing and creates no directory, so it succeeds while the store is down.
    ///
    /// # Errors
    /// When an option is invalid, or the keys or the region are missing.
    pub fn open(options: &StoreOptions) -> Result<Self, OptionsError> {
        options.check()?;
        let library = Library::open(options, &|name| std::env::var_os(name).map(|text| text.to_string_lossy().into()))?;
        let directory = options.url.as_directory().map(PathBuf::from);
        Ok(Self::new(Box::new(library), options.url.to_string(), directory, options.cache_bytes))
    }

    pub(crate) fn new(backend: Box<dyn Backend>, url: String, directory: Option<PathBuf>, cache_bytes: usize) -> Self {
        Self(Arc::new(Shared { client: Client::new(backend, url), cache: Cache::new(cache_bytes), directory }))
    }

    /// The URL, without a final slash.
    pub fn url(&self) -> &str {
        self.0.client.url()
    }

    /// The store with this id, whether it exists or not.
    pub fn store(&self, id: StoreId) -> Store {
        Store { root: self.clone(), id }
    }

    /// The stores below the URL, sorted.
    ///
    /// # Errors
    /// When the URL cannot be listed.
    #[boxed]
    pub async fn store_ids(&self) -> Result<Vec<StoreId>, StoreError> {
        let mut ids = Vec::new();
        for name in self.0.client.list_directories("").await? {
            if let Some(id) = names::parse_id(&name)
                && self.0.client.get(&format!("{name}/{MARKER}"), None).await?.is_some()
            {
                ids.push(StoreId(id));
            }
        }
        Ok(ids)
    }

    /// The error of the last read or the last write, if it found the store unavailable.
    pub fn failure(&self) -> Option<StoreError> {
        self.0.client.failure()
    }

    /// The objects that calls have found bad, or have repaired. The caller removes those that it has checked.
    pub fn sightings(&self) -> &Sightings {
        &self.0.client.sightings
    }

    /// The counts of this client.
    pub fn stats(&self) -> StoreStats {
        StoreStats { cached_bytes: self.0.cache.bytes() as u64, ..self.0.client.stats() }
    }
}

impl fmt::Debug for StoreRoot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.url())
    }
}

impl Store {
    pub fn id(&self) -> StoreId {
        self.id
    }

    pub fn root(&self) -> &StoreRoot {
        &self.root
    }

    /// The absolute URL of an object or directory.
    pub fn url_of(&self, key: &str) -> String {
        self.client().url_of(&self.path_of(key))
    }

    /// The error for an object whose content is invalid. The object is noted in the [sightings](StoreRoot::sightings).
    pub fn damaged(&self, key: &str, cause: impl fmt::Display) -> StoreError {
        self.client().note_sighting(key, Sighting::Bad);
        StoreError::Damaged { url: self.url_of(key), cause: cause.to_string() }
    }

    /// The error for an object that does not exist. The object is noted in the [sightings](StoreRoot::sightings).
    pub fn missing(&self, key: &str) -> StoreError {
        self.client().note_sighting(key, Sighting::Bad);
        StoreError::Missing { url: self.url_of(key) }
    }

    /// Writes `store.json`. Call it only before the id is in the metadata: later it would hide a wrong URL from
    /// [`check`](Self::check).
    ///
    /// # Errors
    /// When the store is unavailable.
    #[boxed]
    pub async fn create(&self) -> Result<(), StoreError> {
        let marker = serde_json::to_vec(&Marker { format: MARKER_FORMAT, id: self.id }).expect("plain fields");
        self.put(MARKER, marker.into()).await
    }

    /// Reads `store.json`.
    ///
    /// # Errors
    /// When the store is unavailable, or the URL does not lead to it.
    #[boxed]
    pub async fn check(&self) -> Result<(), StoreError> {
        self.check_marker(self.client().get(&self.path_of(MARKER), None).await?)
    }

    /// Like [`check`](Self::check), for a writer before its PUTs and after them: a PUT also succeeds in another bucket,
    /// or in a directory that is not mounted. It repeats a GET that fails, but none that finds no marker, because a
    /// mount hides those PUTs.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    #[boxed]
    pub async fn confirm(&self) -> Result<(), StoreError> {
        let path = self.path_of(MARKER);
        self.check_marker(with_retries(CONFIRM_TRIES, || self.client().get(&path, None)).await?)
    }

    fn check_marker(&self, marker: Option<Bytes>) -> Result<(), StoreError> {
        let cause = match marker.map(|bytes| serde_json::from_slice(&bytes)) {
            Some(Ok(Marker { format: MARKER_FORMAT, id })) if id == self.id => return Ok(()),
            Some(Ok(Marker { format: MARKER_FORMAT, id })) => {
                format!("it belongs to the object store {id}; give the directory that name, or correct --store-url")
            }
            Some(Ok(Marker { format, .. })) => format!("it has the format {format}; use a newer version of Levada"),
            Some(Err(_)) => format!(r#"it is damaged; replace it with {{"format":1,"id":"{}"}}"#, self.id),
            None => format!(
                "it is missing; check that --store-url is the same on all nodes, and that a directory is mounted. If you have \
                 changed the URL, copy the folder {0} from the former object store. If only this file is lost, write it with \
                 {{\"format\":1,\"id\":\"{0}\"}}",
                self.id
            ),
        };
        Err(self.client().fail(Direction::Read, &self.path_of(MARKER), cause))
    }

    /// Writes or replaces an object.
    ///
    /// # Errors
    /// When the store is unavailable. The object may then exist.
    #[boxed]
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.put_pieces(key, vec![bytes]).await
    }

    /// Reads an object, without the cache.
    ///
    /// # Errors
    /// When the store is unavailable, or the object is missing.
    #[boxed]
    pub async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        self.get_part(key, None).await
    }

    /// Reads what an object has of a range, without the cache. The range must not be empty.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    #[boxed]
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.get_part(key, Some(range)).await
    }

    /// All objects below a directory, sorted by name. The empty text is the whole store.
    ///
    /// # Errors
    /// When the store is unavailable.
    #[boxed]
    pub async fn list(&self, directory: &str) -> Result<Vec<Listed>, StoreError> {
        let directory = directory.trim_end_matches('/');
        let mut listed = self.client().list(&self.path_of(directory)).await?;
        if listed.is_empty() {
            // A wrong URL looks the same.
            self.check().await?;
        } else if !directory.is_empty() {
            listed.iter_mut().for_each(|object| object.key = format!("{directory}/{}", object.key));
        }
        Ok(listed)
    }

    /// The names of the directories directly in a directory, sorted. Some may be empty.
    ///
    /// # Errors
    /// When the store is unavailable.
    #[boxed]
    pub async fn list_directories(&self, directory: &str) -> Result<Vec<String>, StoreError> {
        self.client().list_directories(&self.path_of(directory.trim_end_matches('/'))).await
    }

    /// Deletes those of the objects that exist.
    ///
    /// # Errors
    /// When the store is unavailable. Any of them may then be deleted.
    #[boxed]
    pub async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        if keys.is_empty() {
            return Ok(());
        }
        self.client().delete(&self.path_of(""), keys.iter().map(|key| self.path_of(key)).collect()).await
    }

    /// If the store is a directory, removes and counts the files that PUTs left more than an hour ago. Removes empty
    /// directories, too.
    ///
    /// # Errors
    /// When the file system fails.
    #[boxed]
    pub async fn remove_staging_files(&self, now: Timestamp) -> Result<usize, StoreError> {
        let Some(root) = &self.root.0.directory else { return Ok(0) };
        let directory = root.join(self.path_of(""));
        let removed = run_blocking(move || staging::remove_old(&directory, now)).await;
        removed.map_err(|error| self.client().fail(Direction::Write, &self.path_of(""), error.to_string()))
    }

    pub(crate) fn cache(&self) -> &Arc<Cache> {
        &self.root.0.cache
    }

    pub(crate) async fn put_pieces(&self, key: &str, pieces: Vec<Bytes>) -> Result<(), StoreError> {
        self.client().put(&self.path_of(key), pieces).await
    }

    /// Writes an object in place of a bad one, between two checks that this is the cluster's store.
    pub(crate) async fn put_again(&self, key: &str, pieces: Vec<Bytes>) -> Result<(), StoreError> {
        self.confirm().await?;
        self.put_pieces(key, pieces).await?;
        self.client().note_sighting(key, Sighting::Repaired);
        self.confirm().await
    }

    async fn get_part(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        if let Some(bytes) = self.client().get(&self.path_of(key), range).await? {
            return Ok(bytes);
        }
        // With a wrong URL every object is missing, but nothing is lost.
        self.check().await?;
        Err(self.missing(key))
    }

    fn client(&self) -> &Client {
        &self.root.0.client
    }

    fn path_of(&self, key: &str) -> String {
        if key.is_empty() { self.id.to_string() } else { format!("{}/{key}", self.id) }
    }
}
