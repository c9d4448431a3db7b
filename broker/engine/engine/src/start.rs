//! The data directory at a start and at a stop: the clean-shutdown marker. Not here: the directories of topics
//! (`topics`).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use levada_log::{Storage, StorageError};
use levada_model::Timestamp;

use levada_partition::LogDirectory;

/// Says that every log was closed cleanly. It is removed before any log is opened.
const CLEAN_MARKER: &str = "clean-shutdown";

/// What the start found in a data directory.
pub(crate) struct Start {
    /// Whether the last run ended cleanly.
    pub(crate) clean: bool,
    /// Whether there is nothing yet, so that metadata may be new.
    pub(crate) may_be_new: bool,
    topic_dirs: Vec<String>,
}

impl Start {
    /// When a file of a partition was last changed, if any file shows it.
    pub(crate) fn newest_change(&self, storage: &dyn Storage, directory: &LogDirectory) -> Option<Timestamp> {
        let topics = self.topic_dirs.iter().map(|name| directory.logs_dir().join(name));
        let partitions = topics.flat_map(|topic| paths_in(storage, &topic));
        let files = partitions.flat_map(|partition| paths_in(storage, &partition));
        files.filter_map(|file| storage.modified(&file).ok()).max()
    }
}

/// The paths of what a directory has; none if it cannot be read.
fn paths_in(storage: &dyn Storage, dir: &Path) -> Vec<PathBuf> {
    storage.list(dir).unwrap_or_default().into_iter().map(|name| dir.join(name)).collect()
}

/// Creates missing directories, and removes the clean-shutdown marker.
pub(crate) fn prepare(storage: &dyn Storage, data_dir: &Path, directory: &LogDirectory) -> Result<Start, StorageError> {
    match create_dir(storage, data_dir) {
        // A sync needs the permission to read the parent. A broker that lacks it was given its directory by someone
        // else.
        Err(error) if error.operation == "sync" && error.source.kind() == ErrorKind::PermissionDenied => (),
        created => created?,
    }
    let logs_dir = directory.logs_dir();
    create_dir(storage, &logs_dir)?;
    let clean = take_clean_marker(storage, data_dir)?;
    let topic_dirs = list(storage, &logs_dir)?;
    Ok(Start { clean, may_be_new: topic_dirs.is_empty(), topic_dirs })
}

/// Durably removes the clean-shutdown marker. Returns whether it was there.
pub(crate) fn take_clean_marker(storage: &dyn Storage, data_dir: &Path) -> Result<bool, StorageError> {
    let clean = list(storage, data_dir)?.iter().any(|name| name == CLEAN_MARKER);
    if clean {
        let marker = data_dir.join(CLEAN_MARKER);
        storage.remove_file(&marker).map_err(StorageError::at("remove", &marker))?;
        sync_dir(storage, data_dir)?;
    }
    Ok(clean)
}

/// Leaves the marker that spares the next start the scan.
pub(crate) fn leave_clean_marker(storage: &dyn Storage, data_dir: &Path) -> Result<(), StorageError> {
    let marker = data_dir.join(CLEAN_MARKER);
    storage.open(&marker).map_err(StorageError::at("create", &marker))?;
    sync_dir(storage, data_dir)
}

/// Creates a directory durably, if it does not exist.
pub(crate) fn create_dir(storage: &dyn Storage, path: &Path) -> Result<(), StorageError> {
    storage.create_dir(path).map_err(StorageError::at("create", path))?;
    match path.parent() {
        Some(parent) if !parent.is_empty() => sync_dir(storage, parent),
        _ => sync_dir(storage, Path::new(".")),
    }
}

pub(crate) fn sync_dir(storage: &dyn Storage, path: &Path) -> Result<(), StorageError> {
    storage.sync_dir(path).map_err(StorageError::at("sync", path))
}

fn list(storage: &dyn Storage, path: &Path) -> Result<Vec<String>, StorageError> {
    storage.list(path).map_err(StorageError::at("list", path))
}

/// The folder for the state that does not fit into memory.
pub(crate) fn state_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("state")
}

/// The folder for temporary files.
pub(crate) fn scratch_dir(data_dir: &Path) -> PathBuf {
    state_dir(data_dir).join("scratch")
}

/// Removes the temporary files that a crash has left, also in the folder of earlier versions. After an error, they stay
/// until the next start. Blocks.
pub(crate) fn remove_scratch_files(storage: &dyn Storage, data_dir: &Path) {
    for path in [scratch_dir(data_dir), data_dir.join("scratch")] {
        if storage.list(&path).is_ok()
            && let Err(error) = storage.remove_dir_all(&path)
        {
            tracing::warn!(path = %path.display(), %error, "a scratch file was not removed");
        }
    }
}
