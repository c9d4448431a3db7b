//! The file system below one directory that is kept open, so that its path may later lead to another directory.

use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_model::Timestamp;
use rustix::fs::{CWD, OFlags};

use super::disk::{list_in, open_in};
use super::{DiskSpace, DiskStorage, File, Storage};

/// [`DiskStorage`], but files below one directory stay in it if the directory is renamed or replaced while it is used.
/// If the system has no `/proc`, the directory is found by its path.
#[derive(Debug)]
pub struct HeldStorage {
    path: PathBuf,
    /// A path that always leads to the open directory. None without `/proc`.
    held: Option<PathBuf>,
    directory: fs::File,
}

impl HeldStorage {
    /// Keeps `directory` open, which `path` leads to now.
    pub fn new(path: &Path, directory: fs::File) -> Self {
        let held = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let is_same = match (fs::metadata(&held), directory.metadata()) {
            (Ok(found), Ok(own)) => (found.dev(), found.ino()) == (own.dev(), own.ino()),
            _ => false,
        };
        Self { path: path.to_owned(), held: is_same.then_some(held), directory }
    }

    fn at(&self, path: &Path) -> PathBuf {
        match (&self.held, path.strip_prefix(&self.path)) {
            (Some(held), Ok(rest)) => held.join(rest),
            _ => path.to_owned(),
        }
    }

    /// Splits a path into a directory and a path in it. The kernel resolves that faster, and a start opens thousands of
    /// files.
    fn split<'a>(&'a self, path: &'a Path) -> (BorrowedFd<'a>, &'a Path) {
        match (&self.held, path.strip_prefix(&self.path)) {
            (Some(held), Ok(rest)) if rest.is_empty() => (CWD, held),
            (Some(_), Ok(rest)) => (self.directory.as_fd(), rest),
            _ => (CWD, path),
        }
    }
}

impl Storage for HeldStorage {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        DiskStorage.create_dir(&self.at(path))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let (base, path) = self.split(path);
        open_in(base, path, OFlags::CREATE)
    }

    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let (base, path) = self.split(path);
        open_in(base, path, OFlags::empty())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let (base, dir) = self.split(dir);
        list_in(base, dir)
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        DiskStorage.modified(&self.at(path))
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        DiskStorage.space(&self.at(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        DiskStorage.rename(&self.at(from), &self.at(to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        DiskStorage.remove_file(&self.at(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        DiskStorage.remove_dir_all(&self.at(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        DiskStorage.sync_dir(&self.at(dir))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_stay_in_the_opened_directory_after_its_path_has_changed() {
        let parent = tempfile::tempdir().expect("a directory");
        let dir = parent.path().join("d");
        let moved = parent.path().join("moved");
        fs::create_dir(&dir).expect("made");
        let storage = HeldStorage::new(&dir, fs::File::open(&dir).expect("opens"));
        storage.open(&dir.join("before")).expect("created");
        fs::rename(&dir, &moved).expect("moved");
        fs::create_dir(&dir).expect("made");
        storage.open(&dir.join("after")).expect("created");
        storage.sync_dir(&dir).expect("synced");
        let mut names = storage.list(&dir).expect("listed");
        names.sort();
        assert_eq!(names, ["after", "before"]);
        assert!(moved.join("after").exists());
        assert!(!dir.join("after").exists());
    }
}
