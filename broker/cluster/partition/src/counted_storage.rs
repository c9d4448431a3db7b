//! The storage of a directory. It counts what the limit of open files, the search for a hung disk and the metrics need.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use levada_log::{DiskSpace, File, Storage};
use levada_model::Timestamp;

use crate::durations::SyncTimer;
use crate::hang::HangDetector;

/// A storage that counts its open files and its running changes, and times its syncs.
pub(crate) struct CountedStorage {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) open_files: Arc<AtomicUsize>,
    pub(crate) hangs: Arc<HangDetector>,
    pub(crate) syncs: Arc<SyncTimer>,
}

struct CountedFile {
    file: Arc<dyn File>,
    open_files: Arc<AtomicUsize>,
    hangs: Arc<HangDetector>,
    syncs: Arc<SyncTimer>,
}

impl CountedStorage {
    fn counted(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        self.open_files.fetch_add(1, Ordering::Relaxed);
        Arc::new(CountedFile {
            file,
            open_files: self.open_files.clone(),
            hangs: self.hangs.clone(),
            syncs: self.syncs.clone(),
        })
    }
}

impl Drop for CountedFile {
    fn drop(&mut self) {
        self.open_files.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Storage for CountedStorage {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        self.storage.create_dir(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let _call = self.hangs.begin_call();
        self.storage.open(path).map(|file| self.counted(file))
    }

    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.storage.open_existing(path).map(|file| self.counted(file))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.storage.list(dir)
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        self.storage.modified(path)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.storage.space(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        self.storage.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        self.storage.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        // Not counted: its time grows with the number of files.
        self.storage.remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        let _sync = self.syncs.begin();
        self.storage.sync_dir(dir)
    }
}

impl File for CountedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position)
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> bool {
        self.file.read_cached_at(buf, position)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.file.descriptor()
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        self.file.write_at(parts, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        self.file.set_len(len)
    }

    fn start_write_back(&self, positions: Range<u64>) {
        let _call = self.hangs.begin_call();
        self.file.start_write_back(positions);
    }

    fn sync_data(&self) -> io::Result<()> {
        let _call = self.hangs.begin_call();
        let _sync = self.syncs.begin();
        self.file.sync_data()
    }
}
