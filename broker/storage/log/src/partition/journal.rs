//! The journal: one file in which the logs of a data directory make small appends durable with one sync.
//!
//! An entry is a copy of bytes that were written to a segment and not synced. Before a log with entries is cut,
//! recovered or removed, the journal is emptied: all its segments are synced, and then its entries are void. So a
//! replay writes only bytes that belong where it writes them (`broker/docs/internals/design/log.md#the-journal`).
//!
//! Not here: its bytes (`format`), the replay (`replay`), entries whose log cannot be opened (`waiting`), a log's part
//! (`writer::journaling`), and which appends share a sync.

mod format;
mod replay;
mod waiting;

use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use self::format::{END_MARK_BYTES, ENTRIES_AT, SLOTS_AT};
pub use self::format::{JournalContents, JournalEntry};
use super::error::OpenError;
use super::identity::LogIdentity;
use super::recovery;
use super::state::State;
use crate::storage::write_zeros;
use crate::{Batch, File, Storage, StorageError, replace_file};

/// The journal's name in the data directory.
pub const JOURNAL_FILE: &str = "journal";
/// The largest size at which a journal is full. The append that fills it may end beyond that.
pub const JOURNAL_BYTES_MAX: u64 = 64 << 20;

/// The file while it is created.
const NEW_FILE: &str = "journal.new";
/// The file grows by zeros, so that most syncs carry no metadata. This is the smallest step.
const GROWTH_BYTES_MIN: u64 = 16 << 10;
/// The maximum number of pieces of zeros in one step. The round that grows the file waits for them.
const GROWTH_PIECES_MAX: u64 = 64;
/// A piece of zeros is as large as the round that grows the file, within these bounds. Larger pieces would save little,
/// and would slow the small rounds of later generations, which use the same bytes.
const PIECE_BYTES_MIN: u64 = 4 << 10;
const PIECE_BYTES_MAX: u64 = 16 << 10;
/// The limit of zeros for one sync while the file is erased. All other syncs of the disk wait behind them.
const ERASE_STEP_BYTES: u64 = 256 << 10;

/// What a journal needs of the program around it.
pub trait JournalHost: Send + Sync {
    /// Durably gives the data directory a format that programs without a journal reject. Returns false if that failed.
    /// The journal calls this method after its file exists, and before it writes the first entry.
    fn raise_format(&self) -> bool;
    /// A number that no client can guess.
    fn random(&self) -> u64;
    /// The directory of a log.
    fn log_dir(&self, log: LogIdentity) -> PathBuf;
    /// Calls `work` with each number below `count`, if possible on several threads, and waits for all calls.
    fn run_each(&self, count: usize, work: &(dyn Fn(usize) + Sync));
}

/// The journal of a data directory. Its file is created by the first append.
pub struct Journal {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    bytes_max: u64,
    host: Box<dyn JournalHost>,
    /// False while the journal is full, failed or being emptied.
    is_ready: AtomicBool,
    writer: Mutex<Writer>,
    /// The logs that may have a file of waiting entries.
    waiting: Mutex<Vec<LogIdentity>>,
}

#[derive(Default)]
struct Writer {
    file: Option<Arc<dyn File>>,
    file_bytes: u64,
    /// Only entries with this number count. It is random, so the bytes of a record cannot pass as an entry.
    generation: u64,
    /// Where the next entry goes. All before it is synced.
    end: u64,
    /// The file has only zeros from here on. Before it, void entries may have records that their logs have removed.
    used_end: u64,
    /// The logs that may have entries.
    logs: Vec<Arc<State>>,
    is_format_raised: bool,
    /// Whether the journal takes no entries until it is emptied.
    is_full: bool,
    failure: Option<Arc<StorageError>>,
}

/// Batches that a log has written after all that is durable, and where they lie.
pub(super) struct NewEntry<'a> {
    pub(super) state: &'a Arc<State>,
    pub(super) identity: LogIdentity,
    pub(super) base_offset: levada_model::Offset,
    pub(super) position: u64,
    pub(super) batches: &'a [Batch],
}

impl Journal {
    /// Writes the entries that a crash has left to their segments, and empties the journal. No log may be open.
    /// `is_expected` is whether the directory has the format of one with a journal. The journal is full at `bytes_max`;
    /// at zero it is never ready. The names in `data_dir` must be durable. Entries of a log that cannot be opened or
    /// found [wait](Self::restore_waiting).
    ///
    /// # Errors
    /// When the file system fails, or the journal is missing or damaged. It then stays as it is, and the call can be
    /// repeated.
    pub fn open(
        storage: Arc<dyn Storage>,
        data_dir: &Path,
        bytes_max: u64,
        is_expected: bool,
        host: Box<dyn JournalHost>,
    ) -> Result<Self, OpenError> {
        let path = data_dir.join(JOURNAL_FILE);
        let bytes_max = bytes_max.min(JOURNAL_BYTES_MAX);
        let is_ready = AtomicBool::new(bytes_max > 0);
        let journal =
            Self { storage, path, bytes_max, host, is_ready, writer: Mutex::default(), waiting: Mutex::default() };
        journal.recover_waiting()?;
        match journal.storage.open_existing(&journal.path) {
            Ok(file) => journal.recover(file)?,
            Err(error) if error.kind() != ErrorKind::NotFound => Err(StorageError::at("open", &journal.path)(error))?,
            Err(_) if is_expected => return Err(journal.loss_error("the file is missing")),
            Err(_) => (),
        }
        Ok(journal)
    }

    /// Whether an append would probably be accepted without waiting for more than one sync. Else logs sync their own
    /// segments.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Acquire)
    }

    /// Syncs the segments that have entries, and then makes all entries void. Takes no lock of a log, and needs no
    /// space. Blocks.
    ///
    /// # Errors
    /// When the file system fails, or a sync of one of the segments has ever failed. The entries then stay. It may be
    /// tried again only if space or a file descriptor was missing.
    pub fn empty(&self) -> Result<(), Arc<StorageError>> {
        self.empty_if(&|writer| writer.is_full || !writer.logs.is_empty())
    }

    /// Calls [`empty`](Self::empty) if the journal takes no more entries.
    ///
    /// # Errors
    /// As [`empty`](Self::empty).
    pub fn empty_if_full(&self) -> Result<(), Arc<StorageError>> {
        self.empty_if(&|writer| writer.is_full)
    }

    /// Like [`empty`](Self::empty), but also durably overwrites all void entries. Then the file has no copy of a
    /// removed record. Appends continue meanwhile.
    ///
    /// # Errors
    /// As [`empty`](Self::empty).
    pub fn erase(&self) -> Result<(), Arc<StorageError>> {
        self.empty()?;
        let mut writer = self.writer.lock();
        // From the back, because new entries overwrite the front.
        let mut void_end = writer.used_end;
        while void_end > ENTRIES_AT {
            if let Some(failure) = &writer.failure {
                return Err(failure.clone());
            }
            void_end = self.erase_step(&mut writer, void_end).map_err(|error| writer.note_failure(error))?;
            MutexGuard::bump(&mut writer);
        }
        Ok(())
    }

    /// Empties the journal for good. Returns whether it has a file to remove. The caller then durably gives the
    /// directory the format of one without a journal, and calls [`remove_file`](Self::remove_file).
    ///
    /// # Errors
    /// As [`empty`](Self::empty). The next open does the rest.
    pub fn close(&self) -> Result<bool, Arc<StorageError>> {
        self.empty()?;
        let mut writer = self.writer.lock();
        assert!(writer.logs.is_empty(), "the logs are closed before the journal");
        writer.is_format_raised = false;
        // The format stays while entries wait: an older release would open their log without them.
        Ok(writer.file.take().is_some() && self.waiting.lock().is_empty())
    }

    /// Removes the file after [`close`](Self::close).
    ///
    /// # Errors
    /// When the file system fails.
    pub fn remove_file(&self) -> Result<(), StorageError> {
        recovery::remove(&*self.storage, &self.path)
    }

    /// Like [`empty`](Self::empty), but only if the journal may have entries of this log.
    pub(super) fn release(&self, log: &Arc<State>) -> Result<(), Arc<StorageError>> {
        self.empty_if(&|writer| writer.logs.iter().any(|other| Arc::ptr_eq(other, log)))
    }

    /// Makes the entries durable with one sync. Returns false if it cannot take them now; some may be in the file all
    /// the same.
    pub(super) fn append(&self, entries: &[NewEntry<'_>]) -> Result<bool, Arc<StorageError>> {
        let writer = &mut *self.writer.lock();
        if let Some(failure) = &writer.failure {
            return Err(failure.clone());
        }
        if writer.is_full {
            return Ok(false);
        }
        let is_appended = self.write(writer, entries).map_err(|error| writer.note_failure(error)).unwrap_or(false);
        writer.is_full = !is_appended || writer.end >= self.bytes_max;
        self.is_ready.store(!writer.is_full, Ordering::Release);
        writer.failure.clone().map_or(Ok(is_appended), Err)
    }

    fn write(&self, writer: &mut Writer, entries: &[NewEntry<'_>]) -> Result<bool, StorageError> {
        let file = match &writer.file {
            Some(file) => file.clone(),
            None => self.create(writer)?,
        };
        writer.is_format_raised = writer.is_format_raised || self.host.raise_format();
        if !writer.is_format_raised {
            return Ok(false);
        }
        let mut bytes = Vec::new();
        for entry in entries {
            if entry.state.set_journal_generation(writer.generation) {
                writer.logs.push(entry.state.clone());
            }
            format::put_entry(&mut bytes, writer.generation, writer.end, entry);
        }
        let end = writer.end + bytes.len() as u64;
        writer.used_end = writer.used_end.max(end + END_MARK_BYTES);
        self.write_at(&*file, &bytes, writer.end)?;
        let mut file_bytes = writer.file_bytes;
        if end + END_MARK_BYTES > file_bytes {
            let piece_bytes = (end - writer.end).next_power_of_two().clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
            let step = end.next_power_of_two().clamp(GROWTH_BYTES_MIN, GROWTH_PIECES_MAX * piece_bytes);
            file_bytes = (end + END_MARK_BYTES).next_multiple_of(step);
            write_zeros(&*file, end..file_bytes, piece_bytes).map_err(StorageError::at("write", &self.path))?;
        }
        file.sync_data().map_err(StorageError::at("sync", &self.path))?;
        (writer.end, writer.file_bytes) = (end, file_bytes);
        // Without a sync, as a recovery point. It tells damage in the last entries from a torn write.
        self.write_at(&*file, &format::end_mark(writer.generation, end), end)?;
        Ok(true)
    }

    fn create(&self, writer: &mut Writer) -> Result<Arc<dyn File>, StorageError> {
        let generation = self.new_generation();
        replace_file(&*self.storage, &self.path, &self.path.with_file_name(NEW_FILE), &format::new_file(generation))?;
        let file = self.storage.open_existing(&self.path).map_err(StorageError::at("open", &self.path))?;
        (writer.generation, writer.end, writer.file_bytes) = (generation, ENTRIES_AT, ENTRIES_AT);
        Ok(writer.file.insert(file).clone())
    }

    /// Durably overwrites the last void bytes before `void_end`. Returns where the remaining void bytes end.
    fn erase_step(&self, writer: &mut Writer, void_end: u64) -> Result<u64, StorageError> {
        let Some(file) = &writer.file else { return Ok(ENTRIES_AT) };
        let valid_end = if writer.end == ENTRIES_AT { ENTRIES_AT } else { writer.end + END_MARK_BYTES };
        let start = ((void_end - 1) / ERASE_STEP_BYTES * ERASE_STEP_BYTES).max(valid_end);
        // A write that failed may have ended anywhere.
        let file_bytes = file.len().map_err(StorageError::at("measure", &self.path))?;
        write_zeros(&**file, start..void_end.min(file_bytes), PIECE_BYTES_MIN)
            .map_err(StorageError::at("write", &self.path))?;
        file.sync_data().map_err(StorageError::at("sync", &self.path))?;
        if writer.used_end == void_end {
            writer.used_end = start;
        }
        Ok(if start == valid_end { ENTRIES_AT } else { start })
    }

    /// Meanwhile logs sync their own segments, and after a failure they continue to.
    fn empty_if(&self, is_due: &dyn Fn(&Writer) -> bool) -> Result<(), Arc<StorageError>> {
        let writer = &mut *self.writer.lock();
        if !is_due(writer) {
            return Ok(());
        }
        if let Some(failure) = &writer.failure {
            return Err(failure.clone());
        }
        writer.is_full = true;
        self.is_ready.store(false, Ordering::Release);
        self.void_entries(writer).map_err(|error| writer.note_failure(error))?;
        writer.is_full = false;
        self.is_ready.store(self.bytes_max > 0, Ordering::Release);
        Ok(())
    }

    fn void_entries(&self, writer: &mut Writer) -> Result<(), StorageError> {
        let logs = &writer.logs;
        try_each(&*self.host, logs.len(), &|index| logs[index].sync_journaled())?;
        self.begin_generation(writer, 0)?;
        writer.logs.clear();
        Ok(())
    }

    /// Makes all entries void. The slot that counts is written last, so that a power cut leaves one of them whole.
    fn begin_generation(&self, writer: &mut Writer, valid_slot: usize) -> Result<(), StorageError> {
        let Some(file) = &writer.file else { return Ok(()) };
        let generation = self.new_generation();
        for slot in [1 - valid_slot, valid_slot] {
            self.write_at(&**file, &format::slot(generation), SLOTS_AT[slot])?;
            file.sync_data().map_err(StorageError::at("sync", &self.path))?;
        }
        (writer.generation, writer.end) = (generation, ENTRIES_AT);
        Ok(())
    }

    fn recover(&self, file: Arc<dyn File>) -> Result<(), OpenError> {
        let file_bytes = file.len().map_err(StorageError::at("measure", &self.path))?;
        let writer = &mut *self.writer.lock();
        if file_bytes == 0 {
            tracing::warn!(path = %self.path.display(), "the journal was emptied by hand: the newest records may be lost");
            self.create(writer)?;
            return Ok(());
        }
        // After a kill, a slot may be in the page cache alone.
        file.sync_data().map_err(StorageError::at("sync", &self.path))?;
        let contents = JournalContents::of(&*file, &self.path)?;
        for entries in replay::restore_all(&self.storage, &*self.host, &contents.entries)? {
            self.store_waiting(&entries)?;
        }
        if let Some(damage) = contents.damage.first() {
            return Err(self.loss_error(&format!("the bytes from {} to {} are damaged", damage.start, damage.end)));
        }
        (writer.file, writer.file_bytes) = (Some(file), file_bytes);
        writer.used_end = file_bytes;
        Ok(self.begin_generation(writer, contents.valid_slot)?)
    }

    /// Returns a random generation. It is never zero, because unused bytes are.
    fn new_generation(&self) -> u64 {
        self.host.random().max(1)
    }

    fn write_at(&self, file: &dyn File, bytes: &[u8], position: u64) -> Result<(), StorageError> {
        file.write_at(&[IoSlice::new(bytes)], position).map_err(StorageError::at("write", &self.path))
    }

    fn loss_error(&self, what: &str) -> OpenError {
        let detail = format!(
            "{what}, so acknowledged records may be lost; in a cluster replace the node; on a single node restore a backup, or \
             put an empty file in its place to start without these records"
        );
        OpenError::Inconsistent { path: self.path.display().to_string(), detail }
    }
}

impl Writer {
    /// Keeps an error after which nothing may be tried again.
    fn note_failure(&mut self, error: StorageError) -> Arc<StorageError> {
        let error = Arc::new(error);
        if !error.is_out_of_space() && !error.is_out_of_files() {
            self.failure = Some(error.clone());
        }
        error
    }
}

/// Does all the work, and returns the first error.
fn try_each<E: Send>(
    host: &dyn JournalHost,
    count: usize,
    work: &(dyn Fn(usize) -> Result<(), E> + Sync),
) -> Result<(), E> {
    let first = Mutex::new(None);
    host.run_each(count, &|index| {
        if let Err(error) = work(index) {
            first.lock().get_or_insert(error);
        }
    });
    first.into_inner().map_or(Ok(()), Err)
}
