//! A storage that can block syncs, reads and segment swaps, so that a test can act in the middle of one. It also
//! records which threads have synced, and counts the reads of log files.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_log::{File, Storage};
use levada_model::Timestamp;
use parking_lot::{Condvar, Mutex};

use crate::wait::LONG;

/// Blocks syncs, reads or segment swaps while it is shut for them. Once it is broken, writes of segments panic.
#[derive(Clone)]
pub struct Gate {
    inner: Arc<dyn Storage>,
    shared: Arc<GateShared>,
}

#[derive(Default)]
struct GateShared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    shut: bool,
    /// If set, only syncs in this folder are blocked.
    shut_within: Option<String>,
    shut_for_copies: bool,
    shut_for_swaps: bool,
    shut_for_reads: bool,
    /// Number of swaps that may pass the shut gate.
    swaps_let: usize,
    waiting: usize,
    broken: bool,
    sync_threads: BTreeSet<String>,
    log_reads: usize,
}

struct GatedFile {
    inner: Arc<dyn File>,
    shared: Arc<GateShared>,
    path: String,
    is_log: bool,
    /// Whether a compaction writes this file.
    is_copy: bool,
    /// Whether records were written since the last sync. A sync of only zeros is not blocked.
    has_news: AtomicBool,
}

impl GateShared {
    /// Waits while the operation is blocked, then updates the state under the same lock.
    fn pass(&self, is_held: impl Fn(&State) -> bool, then: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        if is_held(&state) {
            state.waiting += 1;
            self.changed.notify_all();
            // A failed test leaves the gate shut, and must not hang.
            let give_up = std::time::Instant::now() + LONG;
            while is_held(&state) && !self.changed.wait_until(&mut state, give_up).timed_out() {}
            state.waiting -= 1;
        }
        then(&mut state);
        self.changed.notify_all();
    }

    fn note_sync(&self) {
        let thread = std::thread::current();
        self.state.lock().sync_threads.insert(thread.name().unwrap_or_default().to_owned());
    }
}

impl Gate {
    pub fn before(inner: impl Storage) -> Self {
        Self { inner: Arc::new(inner), shared: Arc::default() }
    }

    /// Blocks fsyncs of records from now on.
    pub fn shut(&self) {
        self.shared.state.lock().shut = true;
    }

    /// Blocks fsyncs of records from now on, but only in logs below a folder of this name.
    pub fn shut_within(&self, folder: &str) {
        let mut state = self.shared.state.lock();
        (state.shut, state.shut_within) = (true, Some(folder.to_owned()));
        self.shared.changed.notify_all();
    }

    /// Blocks fsyncs of a compaction's new segments from now on.
    pub fn shut_for_copies(&self) {
        self.shared.state.lock().shut_for_copies = true;
    }

    /// Makes each segment swap of a compaction wait from now on.
    pub fn shut_for_swaps(&self) {
        self.shared.state.lock().shut_for_swaps = true;
    }

    /// Blocks reads of log files from now on.
    pub fn shut_for_reads(&self) {
        self.shared.state.lock().shut_for_reads = true;
    }

    /// Number of reads of log files since the last call.
    pub fn take_log_reads(&self) -> usize {
        std::mem::take(&mut self.shared.state.lock().log_reads)
    }

    /// Allows one segment swap, and returns when it has begun.
    pub async fn let_one_swap_go(&self) {
        self.until_waiting(1).await;
        self.shared.state.lock().swaps_let = 1;
        self.shared.changed.notify_all();
        self.until("no swap came", |state| state.swaps_let == 0).await;
    }

    /// Unblocks all operations.
    pub fn open(&self) {
        let mut state = self.shared.state.lock();
        state.shut = false;
        state.shut_for_copies = false;
        state.shut_within = None;
        state.shut_for_swaps = false;
        state.shut_for_reads = false;
        drop(state);
        self.shared.changed.notify_all();
    }

    /// Makes writes of segments panic from now on, like a bug in the broker.
    pub fn break_writes(&self) {
        self.shared.state.lock().broken = true;
    }

    /// Names of the threads that have synced files or directories since the last call.
    pub fn take_sync_threads(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.shared.state.lock().sync_threads)
    }

    /// Returns when this number of syncs, reads or swaps is waiting.
    pub async fn until_waiting(&self, count: usize) {
        self.until("nothing came to wait", move |state| state.waiting >= count).await;
    }

    async fn until(&self, or: &'static str, holds: impl Fn(&State) -> bool + Send + 'static) {
        let shared = self.shared.clone();
        let waited = tokio::task::spawn_blocking(move || {
            let mut state = shared.state.lock();
            while !holds(&state) {
                assert!(!shared.changed.wait_for(&mut state, LONG).timed_out(), "{or}");
            }
        });
        waited.await.expect("it comes");
    }
}

impl Storage for Gate {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir(path)
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.gated(path, self.inner.open(path)?))
    }
    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.gated(path, self.inner.open_existing(path)?))
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }
    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        self.inner.modified(path)
    }
    fn space(&self, dir: &Path) -> io::Result<levada_log::DiskSpace> {
        self.inner.space(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        // `<offset>.swap-<offset>`, whose index follows it.
        let kind = to.extension().and_then(|kind| kind.to_str()).unwrap_or_default();
        if kind.starts_with("swap-") && kind != "swap-index" {
            self.shared.pass(
                |state: &State| state.shut_for_swaps && state.swaps_let == 0,
                |state| state.swaps_let = state.swaps_let.saturating_sub(1),
            );
        }
        self.inner.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.shared.note_sync();
        self.inner.sync_dir(dir)
    }
}

impl Gate {
    fn gated(&self, path: &Path, inner: Arc<dyn File>) -> Arc<dyn File> {
        let is = |what: &str| path.extension().is_some_and(|extension| extension == what);
        let has_news = AtomicBool::new(false);
        let path = path.to_string_lossy().into_owned();
        Arc::new(GatedFile {
            inner,
            shared: self.shared.clone(),
            path,
            is_log: is("log"),
            is_copy: is("cleaned"),
            has_news,
        })
    }
}

impl File for GatedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if self.is_log {
            self.shared.pass(|state| state.shut_for_reads, |state| state.log_reads += 1);
        }
        self.inner.read_at(buf, position)
    }
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let broken = self.shared.state.lock().broken;
        assert!(!(broken && self.is_log), "a planted bug");
        if parts.iter().any(|part| part.iter().any(|byte| *byte != 0)) {
            self.has_news.store(true, Ordering::Release);
        }
        self.inner.write_at(parts, position)
    }
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.shared.note_sync();
        let is_record = self.is_log && self.has_news.swap(false, Ordering::AcqRel);
        let is_shut = |state: &State| {
            state.shut
                && state
                    .shut_within
                    .as_ref()
                    .is_none_or(|folder: &String| self.path.split('/').any(|part| part == folder))
        };
        self.shared
            .pass(|state: &State| (is_record && is_shut(state)) || (self.is_copy && state.shut_for_copies), |_| ());
        self.inner.sync_data()
    }
}
