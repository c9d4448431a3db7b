//! What a store in a directory has beside its objects: the files of interrupted PUTs, and empty directories.
//!
//! The library writes `NAME#1` and then renames it. Its listings hide such files, so the sweep of objects never finds
//! them.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::UNIX_EPOCH;

use levada_model::Timestamp;

/// A PUT that has not written for so long was interrupted. If it was not, it only fails.
const AGE_MS_MIN: i64 = 60 * 60 * 1000;
/// The directories of a store are three deep.
const DEPTH_MAX: usize = 3;

/// Removes old staging files and old empty directories below a store's directory, and counts the files. Blocks.
pub(crate) fn remove_old(directory: &Path, now: Timestamp) -> io::Result<usize> {
    remove_below(directory, now, DEPTH_MAX)
}

fn remove_below(directory: &Path, now: Timestamp, depth: usize) -> io::Result<usize> {
    let mut removed = 0;
    for entry in fs::read_dir(directory)? {
        match remove_entry(&entry?.path(), now, depth) {
            Ok(count) => removed += count,
            // A PUT has renamed it.
            Err(error) if error.kind() == ErrorKind::NotFound => (),
            Err(error) => return Err(error),
        }
    }
    Ok(removed)
}

fn remove_entry(path: &Path, now: Timestamp, depth: usize) -> io::Result<usize> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_dir() && depth > 0 {
        let removed = remove_below(path, now, depth - 1)?;
        if is_old(&metadata, now) {
            // This fails unless it is empty.
            let _ = fs::remove_dir(path);
        }
        return Ok(removed);
    }
    if metadata.is_file() && is_staging(path) && is_old(&metadata, now) {
        fs::remove_file(path)?;
        return Ok(1);
    }
    Ok(0)
}

fn is_staging(path: &Path) -> bool {
    let parts = path.file_name().and_then(|name| name.to_str()?.split_once('#'));
    parts.is_some_and(|(_, number)| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_old(metadata: &Metadata, now: Timestamp) -> bool {
    let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let modified_ms = modified.and_then(|since| i64::try_from(since.as_millis()).ok());
    modified_ms.is_some_and(|modified_ms| now.0.saturating_sub(modified_ms) > AGE_MS_MIN)
}
