//! The calls of one node to its store: their errors, their counts, and whether the store is available.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use levada_model::{Backoff, ordered};
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use crate::backend::{Backend, Failure, Listed};
use crate::error::StoreError;

/// The waits of a task between its tries while the store fails.
pub const STORE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// A PUT gets this time, and a second for each [`PUT_BYTES_PER_SECOND`].
const PUT_TIME: Duration = Duration::from_mins(5);
const PUT_BYTES_PER_SECOND: usize = 64 << 10;
/// The largest factor by which a PUT's time limit grows after timeouts.
const PUT_FACTOR_MAX: u32 = 32;
/// The maximum number of objects in the [`Sightings`] of a node.
const SIGHTINGS_MAX: usize = 1_000;

/// What a node has learned about objects in passing, by their keys. A read may have used an old manifest, so only a
/// check decides whether the cluster lacks the object.
pub type Sightings = WatchedValue<BTreeMap<String, Sighting>>;

/// What a node has learned about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sighting {
    /// The object was missing or damaged.
    Bad,
    /// The node has written it again.
    Repaired,
}

/// What a node has done with its store since it started.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreStats {
    /// The bytes of successful PUTs.
    pub uploaded_bytes: u64,
    /// The bytes of successful GETs.
    pub downloaded_bytes: u64,
    /// Calls that found the store unavailable.
    pub failed_calls: u64,
    /// What the cache has at present, with the running GETs.
    pub cached_bytes: u64,
}

/// Paths are relative to the URL.
pub(crate) struct Client {
    backend: Box<dyn Backend>,
    url: String,
    state: Mutex<State>,
    pub(crate) sightings: Sightings,
}

#[derive(Default)]
struct State {
    stats: StoreStats,
    /// The failure of the last call, by [`Direction`]. They are apart because a full store still answers reads.
    failures: [Option<StoreError>; 2],
    /// The state of a slow link. `None` unless a PUT has timed out.
    slow_link: Option<SlowLink>,
}

/// The library does not say whether bytes still flow. So each time-out doubles the time of the next PUTs, until one
/// ends.
#[derive(Clone, Copy)]
struct SlowLink {
    factor: u32,
    /// The size of the PUT that ran out of time. A smaller one says nothing about the link.
    bytes: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Read,
    Write,
}

impl Client {
    pub(crate) fn new(backend: Box<dyn Backend>, url: String) -> Self {
        Self { backend, url, state: Mutex::default(), sightings: Sightings::default() }
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn url_of(&self, path: &str) -> String {
        format!("{}/{path}", self.url)
    }

    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.state.lock().failures.iter().flatten().next().cloned()
    }

    pub(crate) fn stats(&self) -> StoreStats {
        self.state.lock().stats
    }

    pub(crate) async fn put(&self, path: &str, pieces: Vec<Bytes>) -> Result<(), StoreError> {
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let usual_time = PUT_TIME + Duration::from_secs((bytes / PUT_BYTES_PER_SECOND) as u64);
        let factor = self.state.lock().slow_link.map_or(1, |slow| slow.factor);
        let began = Instant::now();
        let Ok(result) = timeout(usual_time * factor, self.backend.put(path, pieces)).await else {
            self.state.lock().slow_link = Some(SlowLink { factor: PUT_FACTOR_MAX.min(2 * factor), bytes });
            let minutes = began.elapsed().as_secs() / 60;
            let cause = format!(
                "{bytes} bytes were not stored within {minutes} minutes; check the link to the object store. The next try waits longer"
            );
            return Err(self.fail(Direction::Write, path, cause));
        };
        self.note(Direction::Write, path, result)?;
        let mut state = self.state.lock();
        state.stats.uploaded_bytes += bytes as u64;
        state.slow_link.take_if(|slow| bytes >= slow.bytes && began.elapsed() < usual_time);
        Ok(())
    }

    pub(crate) fn note_sighting(&self, key: &str, sighting: Sighting) {
        self.sightings.modify(|all| {
            // A call that began before a repair can fail after it.
            if sighting == Sighting::Repaired || (all.len() < SIGHTINGS_MAX && !all.contains_key(key)) {
                all.insert(key.to_owned(), sighting);
            }
        });
    }

    /// Gets an object. Returns `None` if it is not there, which does not show that the object store is available.
    pub(crate) async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, StoreError> {
        let bytes = match self.backend.get(path, range).await {
            Err(failure) if failure.is_not_found => return Ok(None),
            result => self.note(Direction::Read, path, result)?,
        };
        self.state.lock().stats.downloaded_bytes += bytes.len() as u64;
        Ok(Some(bytes))
    }

    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<Listed>, StoreError> {
        let mut listed = self.note(Direction::Read, directory, self.backend.list(directory).await)?;
        ordered::sort_by(&mut listed, |one, other| one.key.cmp(&other.key));
        Ok(listed)
    }

    pub(crate) async fn list_directories(&self, directory: &str) -> Result<Vec<String>, StoreError> {
        let mut names = self.note(Direction::Read, directory, self.backend.list_directories(directory).await)?;
        ordered::sort(&mut names);
        Ok(names)
    }

    /// `directory` is for the message.
    pub(crate) async fn delete(&self, directory: &str, paths: Vec<String>) -> Result<(), StoreError> {
        self.note(Direction::Write, directory, self.backend.delete(paths).await)
    }

    /// Notes that the store is unavailable, and returns the error.
    pub(crate) fn fail(&self, direction: Direction, path: &str, cause: String) -> StoreError {
        let error = StoreError::Unavailable { url: self.url_of(path), cause };
        let mut state = self.state.lock();
        state.stats.failed_calls += 1;
        let is_first = state.failures[direction as usize].replace(error.clone()).is_none();
        drop(state);
        if is_first {
            tracing::warn!(%error, "a call to the object store failed");
        }
        error
    }

    fn note<T>(&self, direction: Direction, path: &str, result: Result<T, Failure>) -> Result<T, StoreError> {
        let value = result.map_err(|failure| self.fail(direction, path, failure.cause))?;
        self.state.lock().failures[direction as usize] = None;
        Ok(value)
    }
}

/// Makes a call up to `tries` times while the store is unavailable. A missing or damaged object is not tried again.
///
/// # Errors
/// The error of the last try.
pub async fn with_retries<T, F>(tries: u32, call: impl Fn() -> F) -> Result<T, StoreError>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let mut failures = 0;
    loop {
        match call().await {
            Err(error) if !error.is_damage() && failures + 1 < tries => failures += 1,
            result => return result,
        }
        sleep_until(Instant::now() + STORE_BACKOFF.wait_after(failures)).await;
    }
}
