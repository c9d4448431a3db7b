//! Syncs that a writer hands out, so that they run while it appends.
//!
//! They change nothing but the disk, and use files that are open already. So they do no harm if the log is cut or
//! closed meanwhile.
//! Not here: what the writer concludes from them (`writer`).

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use levada_model::Offset;
use parking_lot::Mutex;

use super::segment::Segment;
use super::state::State;
use crate::{File, StorageError};

/// Syncs that need no lock of their log. They run once, and all clones get that result.
#[derive(Clone)]
pub struct Syncs(Arc<Shared>);

struct Shared {
    state: Arc<State>,
    targets: Vec<Target>,
    /// What was written before the syncs were handed out, if they make that durable.
    covered: Option<WrittenEnd>,
    running: Mutex<()>,
    result: OnceLock<Result<(), Arc<StorageError>>>,
}

/// What one sync makes durable.
pub(super) enum Target {
    /// The batches of a segment.
    Records(Arc<dyn File>, PathBuf),
    /// The name of a segment that was created without a sync.
    SegmentName,
    /// A snapshot without its name. Some file systems report a full disk only now, and nothing is lost by that.
    NewFile(Arc<dyn File>, PathBuf),
    /// An index or the checkpoint.
    File(Arc<dyn File>, PathBuf),
    /// The name of a snapshot.
    Name,
}

/// The end of a log at one moment.
#[derive(Clone)]
pub(super) struct WrittenEnd {
    /// The segment that was active.
    pub(super) segment: Arc<Segment>,
    pub(super) offset: Offset,
    /// All bytes that the writer had written.
    pub(super) written_bytes: u64,
}

/// Bytes of a segment that the disk may begin to write, so that a later sync has less to do.
pub struct WriteBack {
    pub(super) file: Arc<dyn File>,
    pub(super) positions: Range<u64>,
}

impl Syncs {
    pub(super) fn new(state: &Arc<State>, targets: Vec<Target>, covered: Option<WrittenEnd>) -> Self {
        // Without work, the writer continues at once.
        let result = if targets.is_empty() { OnceLock::from(Ok(())) } else { OnceLock::new() };
        Self(Arc::new(Shared { state: state.clone(), targets, covered, running: Mutex::new(()), result }))
    }

    /// Runs the syncs, or waits for the thread that runs them. Blocks.
    ///
    /// # Errors
    /// When the file system fails: nothing more may be written then. When no file descriptor is free
    /// ([`StorageError::is_out_of_files`]), the call may be repeated.
    pub fn run(&self) -> Result<(), Arc<StorageError>> {
        let Shared { state, targets, running, result, .. } = &*self.0;
        let _running = running.lock();
        if let Some(result) = result.get() {
            return result.clone();
        }
        match targets.iter().try_for_each(|target| target.sync(state)).map_err(Arc::new) {
            Err(error) if error.is_out_of_files() => Err(error),
            synced => result.get_or_init(|| synced).clone(),
        }
    }

    /// Whether [`run`](Self::run) returns at once.
    pub(super) fn has_run(&self) -> bool {
        self.0.result.get().is_some()
    }

    pub(super) fn covered(&self) -> Option<&WrittenEnd> {
        self.0.covered.as_ref()
    }
}

impl Target {
    fn sync(&self, state: &State) -> Result<(), StorageError> {
        match self {
            Self::Records(..) if state.plants.skip_sync => Ok(()),
            Self::Records(file, path) => state.sync_exclusively(path, || file.sync_data()),
            Self::SegmentName => state.sync_exclusively(&state.dir, || state.storage.sync_dir(&state.dir)),
            Self::NewFile(file, path) => file.sync_data().map_err(StorageError::at("allocate", path)),
            Self::File(file, path) => file.sync_data().map_err(StorageError::at("sync", path)),
            Self::Name => state.storage.sync_dir(&state.dir).map_err(StorageError::at("sync", &state.dir)),
        }
    }
}

impl WriteBack {
    /// Gives the bytes to the disk, and does not wait until they are written. Blocks while the disk's queue is full.
    pub fn start(self) {
        self.file.start_write_back(self.positions);
    }
}
