//! Limits the files that the logs keep open. They are counted when they are opened, and the least recently used logs
//! are closed first, so that enough file descriptors are left for connections.
//!
//! A closed log opens two files when it is used again; its segments stay known in memory. Not here: the value of the
//! limit, which the server sets.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Partition;

/// Files that a log may open at once, for a roll and a read.
const STEP_FILES: usize = 10;

/// The limit, and the logs that may have files open.
pub(crate) struct OpenFiles {
    max: usize,
    count: Arc<AtomicUsize>,
    /// A queue: the first log is closed next, unless it was used since it was added. Then it is added again (second
    /// chance).
    logs: Mutex<VecDeque<Weak<Partition>>>,
}

/// Whether a log is in the queue and in use. Written only when that changes, so that a busy log only reads it.
#[derive(Debug, Default)]
pub(crate) struct LogUse(AtomicU8);

/// The log is not in the queue, and has no open file.
const CLOSED: u8 = 0;
/// The log is in the queue, and was not used since it was added.
const LISTED: u8 = 1;
/// The log is in the queue, and was used since it was added.
const USED: u8 = 2;

impl OpenFiles {
    /// `count` has the number of open files.
    pub(crate) fn new(count: Arc<AtomicUsize>, max: usize) -> Self {
        Self { max, count, logs: Mutex::default() }
    }

    /// Notes that a log is used.
    pub(crate) fn note_use(&self, partition: &Arc<Partition>) {
        let usage = &partition.usage().0;
        if usage.load(Ordering::Relaxed) != USED && usage.swap(USED, Ordering::AcqRel) == CLOSED {
            let mut logs = self.logs.lock();
            // A weak pointer keeps the allocation of a deleted partition, and below the limit of files nothing else
            // removes it.
            if logs.len() == logs.capacity() {
                logs.retain(|log| log.strong_count() > 0);
                // Otherwise each new log could repeat this scan.
                let count = logs.len();
                logs.reserve(count);
            }
            logs.push_back(Arc::downgrade(partition));
        }
    }

    /// Whether files must be closed before a log opens its own.
    pub(crate) fn is_full(&self) -> bool {
        self.count.load(Ordering::Relaxed).saturating_add(STEP_FILES) > self.max
    }

    /// Closes files until a log may open its own. Logs that other threads use keep their files. Unsynced records are
    /// synced before their log is closed, so this blocks.
    pub(crate) fn make_room(&self) {
        if !self.is_full() {
            return;
        }
        // Each log may be added again once.
        let mut tries = 2 * self.logs.lock().len();
        while tries > 0 && self.is_full() {
            tries -= 1;
            let Some(log) = self.logs.lock().pop_front() else { return };
            let Some(partition) = log.upgrade() else { continue };
            let usage = &partition.usage().0;
            if usage.compare_exchange(USED, LISTED, Ordering::AcqRel, Ordering::Acquire).is_ok() {
                self.logs.lock().push_back(log);
                continue;
            }
            // Before its files are closed: a thread that uses it from now on adds it to the queue again.
            usage.store(CLOSED, Ordering::Release);
            if !partition.close_files() {
                self.note_use(&partition);
            }
        }
    }
}
