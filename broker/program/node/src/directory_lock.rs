//! Locks a data directory, so that only one broker uses it. The locks end with the process.
//!
//! The directory itself is locked, since an operator may delete files in it while a broker runs. The lock file keeps
//! out brokers of older versions, which lock nothing else.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::Path;

use levada_log::HeldStorage;

use crate::StartError;

/// The file that every version locks.
const LOCK_FILE: &str = "levada.lock";

/// A data directory that no other broker can use until this is dropped.
#[derive(Debug)]
pub struct DirectoryLock {
    directory: File,
    _file: File,
}

impl DirectoryLock {
    /// Creates the directory if it does not exist, and locks it. All paths to one directory share the lock.
    ///
    /// # Errors
    /// When another broker uses it, or it cannot be used.
    pub fn acquire(dir: &Path) -> Result<Self, StartError> {
        fs::create_dir_all(dir).map_err(|source| unusable(dir, source))?;
        let directory = File::open(dir).map_err(|source| unusable(dir, source))?;
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(dir.join(LOCK_FILE));
        let file = file.map_err(|source| unusable(dir, source))?;
        match file.try_lock().and_then(|()| lock_directory(&directory)) {
            Ok(()) => Ok(Self { directory, _file: file }),
            Err(TryLockError::WouldBlock) => Err(StartError::InUse { path: dir.display().to_string() }),
            Err(TryLockError::Error(source)) => Err(unusable(dir, source)),
        }
    }

    /// The files of the directory `dir`, even if its path later leads to another directory. The lock lasts as long as
    /// this is used.
    ///
    /// # Errors
    /// When no file descriptor is free.
    pub fn storage(&self, dir: &Path) -> Result<HeldStorage, StartError> {
        let directory = self.directory.try_clone().map_err(|source| unusable(dir, source))?;
        Ok(HeldStorage::new(dir, directory))
    }
}

fn unusable(dir: &Path, source: io::Error) -> StartError {
    StartError::DataDir { path: dir.display().to_string(), source }
}

fn lock_directory(directory: &File) -> Result<(), TryLockError> {
    match directory.try_lock() {
        // NFS locks only files that are open for writing, and a directory cannot be.
        Err(TryLockError::Error(error)) if is_unsupported(&error) => {
            tracing::warn!(%error, "this file system cannot lock directories: do not remove {LOCK_FILE} while a broker runs");
            Ok(())
        }
        other => other,
    }
}

fn is_unsupported(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let code = error.raw_os_error();
    error.kind() == io::ErrorKind::Unsupported
        || [Errno::BADF, Errno::INVAL, Errno::NOLCK].iter().any(|errno| code == Some(errno.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_free(dir: &Path) -> bool {
        match DirectoryLock::acquire(dir) {
            Ok(_) => true,
            Err(StartError::InUse { .. }) => false,
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn a_directory_stays_locked_without_its_lock_file_and_under_other_names() {
        let parent = tempfile::tempdir().expect("a directory");
        let dir = parent.path().join("d");
        let link = parent.path().join("link");
        let moved = parent.path().join("moved");
        let lock = DirectoryLock::acquire(&dir).expect("it is new");
        assert!(!is_free(&dir));
        fs::remove_file(dir.join(LOCK_FILE)).expect("removed");
        assert!(!is_free(&dir));
        std::os::unix::fs::symlink(&dir, &link).expect("linked");
        assert!(!is_free(&link));
        fs::rename(&dir, &moved).expect("moved");
        assert!(!is_free(&moved));
        drop(lock);
        assert!(is_free(&moved));
    }

    #[test]
    fn a_broker_that_locks_the_file_alone_keeps_the_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(dir.path().join(LOCK_FILE));
        let file = file.expect("created");
        file.try_lock().expect("it is free");
        assert!(!is_free(dir.path()));
        drop(file);
        assert!(is_free(dir.path()));
    }
}
