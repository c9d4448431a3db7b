//! What this node gives to its queues: a temporary file for the pages of their indexes, and the feature level.
//!
//! The file is only a cache of the coordinators' logs. It is never synced, and each start removes it. Not here: which
//! pages leave memory (`levada_coordinator`).

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crc_fast::CrcAlgorithm::Crc32Iscsi;
use levada_coordinator::{QueueHost, StoredPage};
use levada_log::{File, Storage};
use levada_membership::Metadata;
use levada_node_context::Context;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The space of a page is a multiple of this size, so that pages of similar sizes can take each other's place.
const BLOCK_BYTES: usize = 1 << 10;
/// How long pages stay in memory after a write has failed.
const RETRY_WAIT: Duration = Duration::from_secs(1);

pub(crate) struct NodeHost {
    metadata: Weak<dyn Metadata>,
    /// A cluster never leaves its feature level again.
    is_upgraded: AtomicBool,
    storage: Arc<dyn Storage>,
    folder: PathBuf,
    /// The file exists while it has pages.
    file: Mutex<Weak<PageFile>>,
    created_files: AtomicU64,
    failed_at: Mutex<Option<Instant>>,
}

struct PageFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    file: Arc<dyn File>,
    space: Mutex<FileSpace>,
}

#[derive(Default)]
struct FileSpace {
    end: u64,
    /// The positions of the pages that were dropped, by their numbers of blocks.
    free: BTreeMap<usize, Vec<u64>>,
}

struct FilePage {
    file: Arc<PageFile>,
    position: u64,
    size_bytes: usize,
    checksum: u64,
}

impl NodeHost {
    /// `folder` and its parent need not exist.
    pub(crate) fn new(context: &Context, folder: PathBuf) -> Self {
        Self {
            metadata: Arc::downgrade(&context.metadata),
            is_upgraded: AtomicBool::new(false),
            storage: context.directory.storage().clone(),
            folder,
            file: Mutex::default(),
            created_files: AtomicU64::new(0),
            failed_at: Mutex::default(),
        }
    }

    fn write_page(&self, bytes: &[u8]) -> io::Result<FilePage> {
        let file = self.open_file()?;
        let position = file.space.lock().take(bytes.len());
        let page =
            FilePage { file, position, size_bytes: bytes.len(), checksum: crc_fast::checksum(Crc32Iscsi, bytes) };
        page.file.file.write_at(&[IoSlice::new(bytes)], position).map(|()| page)
    }

    fn open_file(&self) -> io::Result<Arc<PageFile>> {
        let mut current = self.file.lock();
        if let Some(file) = current.upgrade() {
            return Ok(file);
        }
        for folder in self.folder.parent().into_iter().chain([&*self.folder]) {
            self.storage.create_dir(folder)?;
        }
        // The previous file may not be removed yet.
        let path = self.folder.join(format!("queues-{}", self.created_files.fetch_add(1, Ordering::Relaxed)));
        let file = self.storage.open(&path)?;
        let file = Arc::new(PageFile { storage: self.storage.clone(), path, file, space: Mutex::default() });
        *current = Arc::downgrade(&file);
        Ok(file)
    }
}

impl QueueHost for NodeHost {
    fn is_upgraded(&self) -> bool {
        if !self.is_upgraded.load(Ordering::Relaxed)
            && self.metadata.upgrade().is_some_and(|metadata| metadata.image().nodes.is_upgraded())
        {
            self.is_upgraded.store(true, Ordering::Relaxed);
        }
        self.is_upgraded.load(Ordering::Relaxed)
    }

    fn store_page(&self, bytes: &[u8]) -> Option<Arc<dyn StoredPage>> {
        if self.failed_at.lock().is_some_and(|at| at.elapsed() < RETRY_WAIT) {
            return None;
        }
        match self.write_page(bytes) {
            Ok(page) => Some(Arc::new(page)),
            Err(error) => {
                tracing::warn!(path = %self.folder.display(), %error, "the waiting records of queues stay in memory");
                *self.failed_at.lock() = Some(Instant::now());
                None
            }
        }
    }
}

impl StoredPage for FilePage {
    fn read(&self) -> Vec<u8> {
        let path = self.file.path.display();
        let mut bytes = vec![0; self.size_bytes];
        if let Err(error) = self.file.file.read_at(&mut bytes, self.position) {
            panic!("a page of {path} cannot be read: {error}");
        }
        assert!(crc_fast::checksum(Crc32Iscsi, &bytes) == self.checksum, "a page of {path} is damaged");
        bytes
    }
}

impl FileSpace {
    /// Returns the position for a new page.
    fn take(&mut self, size_bytes: usize) -> u64 {
        let blocks = size_bytes.div_ceil(BLOCK_BYTES);
        if let Some(position) = self.free.get_mut(&blocks).and_then(Vec::pop) {
            return position;
        }
        let position = self.end;
        self.end += (blocks * BLOCK_BYTES) as u64;
        position
    }
}

impl Drop for FilePage {
    fn drop(&mut self) {
        self.file.space.lock().free.entry(self.size_bytes.div_ceil(BLOCK_BYTES)).or_default().push(self.position);
    }
}

impl Drop for PageFile {
    fn drop(&mut self) {
        if let Err(error) = self.storage.remove_file(&self.path) {
            tracing::debug!(path = %self.path.display(), %error, "a scratch file stays until the next start");
        }
    }
}
