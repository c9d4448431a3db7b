//! [`StateFile`] on redb. Not here: the checks of its pages (`pages`).

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_extension::VisitEntry;
use levada_log::{Storage, is_out_of_space};
use levada_streams::{FileError, FileWriter, StateFile};
use parking_lot::Mutex;
use redb::{
    CompactionError, CompactionMode, Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction,
};

use crate::filter::KeyFilter;
use crate::pages::{Backend, Pages};

const VALUES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("values");
/// The sum of [`entry_bytes`] for all values.
const CONTENT_BYTES: TableDefinition<'_, (), u64> = TableDefinition::new("content_bytes");

/// Pages are partly empty, and a write copies those that it changes. So a file in use has up to six times the bytes of
/// its content.
const WASTEFUL_FACTOR: u64 = 8;
/// A smaller file is not compacted.
const COMPACTION_BYTES_MIN: u64 = 1 << 20;

type ReadTable = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

/// A [`StateFile`] in the broker's storage. A path must have only one of these at a time.
///
/// After a failure of the file, all calls fail. Drop it then, and open the file again or remove it.
pub struct PagedFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    is_temporary: bool,
    cache_bytes: usize,
    pages: Arc<Pages>,
    /// The Bloom filter, only for a file that began empty: for any other, a start would have to read all keys.
    filter: Option<KeyFilter>,
    /// What the last write has left, or the first failure.
    table: Mutex<Result<Arc<ReadTable>, FileError>>,
    /// Locked during a write, and before `table`.
    writing: Mutex<Writing>,
}

struct Writing {
    database: Database,
    /// The largest content since the last compaction.
    content_bytes_max: u64,
}

struct Writer<'a> {
    file: &'a PagedFile,
    table: redb::Table<'a, &'static [u8], &'static [u8]>,
    content_bytes: u64,
}

impl PagedFile {
    /// An empty file, which replaces any file at this path. The folder must exist. Blocks.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn create(storage: Arc<dyn Storage>, path: &Path, cache_bytes: usize) -> Result<Self, FileError> {
        let mut file = Self::temporary(storage, path, cache_bytes)?;
        file.pages.start_syncs();
        file.write(&mut |_| Ok(()))?;
        file.storage.sync_dir(path.parent().unwrap_or(Path::new("."))).map_err(file_error)?;
        file.is_temporary = false;
        file.filter = Some(KeyFilter::new(cache_bytes / 2));
        Ok(file)
    }

    /// Like [`create`](Self::create), but the file is never synced, and dropping it removes it, which blocks.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn temporary(storage: Arc<dyn Storage>, path: &Path, cache_bytes: usize) -> Result<Self, FileError> {
        remove_if_present(&*storage, path).map_err(file_error)?;
        let pages = Pages::create(storage.open(path).map_err(file_error)?);
        Self::new(Arc::clone(&storage), path, cache_bytes, pages, true).inspect_err(|_| remove_file(&*storage, path))
    }

    /// The file at its last write, or `None` if it does not exist. Blocks, but reads only the checksums and a few
    /// pages.
    ///
    /// If the last header is damaged, the file opens at the write before.
    ///
    /// # Errors
    /// If the file is damaged, or cannot be read.
    pub fn open(storage: Arc<dyn Storage>, path: &Path, cache_bytes: usize) -> Result<Option<Self>, FileError> {
        let pages = match storage.open_existing(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.and_then(Pages::open).map_err(file_error)?,
        };
        let file = Self::new(storage, path, cache_bytes, pages, false)?;
        file.pages.start_syncs();
        Ok(Some(file))
    }

    /// What the file takes of a disk that has sparse files. Does not block.
    pub fn disk_bytes(&self) -> u64 {
        self.pages.disk_bytes()
    }

    /// The cache, a filter of half its size if the file was [created](Self::create), and the checksums, which are a
    /// thousandth of the file's length. Does not block.
    pub fn memory_bytes(&self) -> usize {
        self.cache_bytes + self.filter.as_ref().map_or(0, KeyFilter::memory_bytes) + self.pages.memory_bytes()
    }

    /// Ends a running write soon, and makes later writes fail. As on a full disk, the file keeps its earlier content.
    pub fn close(&self) {
        self.pages.close();
    }

    fn new(
        storage: Arc<dyn Storage>,
        path: &Path,
        cache_bytes: usize,
        pages: Pages,
        is_temporary: bool,
    ) -> Result<Self, FileError> {
        let pages = Arc::new(pages);
        let backend = Backend(Arc::clone(&pages));
        let database =
            Database::builder().set_cache_size(cache_bytes).create_with_backend(backend).map_err(redb_error)?;
        if is_temporary {
            create_table(&database).map_err(redb_error)?;
        }
        let table = Mutex::new(Ok(read_table(&database).map_err(redb_error)?));
        let writing = Mutex::new(Writing { database, content_bytes_max: u64::MAX });
        Ok(Self { storage, path: path.to_owned(), is_temporary, cache_bytes, pages, filter: None, table, writing })
    }

    fn table(&self) -> Result<Arc<ReadTable>, FileError> {
        self.table.lock().clone()
    }

    /// Returns the first failure, because redb reports later ones without their cause.
    fn fail(&self, error: impl Into<redb::Error>) -> FileError {
        let mut table = self.table.lock();
        let first = table.as_ref().err().cloned().unwrap_or_else(|| redb_error(error));
        *table = Err(first.clone());
        first
    }

    fn open_writer<'a>(&'a self, transaction: &'a WriteTransaction) -> Result<Writer<'a>, redb::Error> {
        let content_bytes = transaction.open_table(CONTENT_BYTES)?.get(())?.map_or(0, |bytes| bytes.value());
        Ok(Writer { file: self, table: transaction.open_table(VALUES)?, content_bytes })
    }

    fn commit(
        &self,
        writing: &mut Writing,
        transaction: WriteTransaction,
        content_bytes: u64,
    ) -> Result<(), FileError> {
        let mut table = self.table.lock();
        table.as_ref().map_err(FileError::clone)?;
        // While a table is open, redb does not free the pages that this write has replaced.
        *table = Err(FileError::Failed("a write was interrupted".to_owned()));
        if let Err(error) = commit_with_size(transaction, content_bytes).map_err(redb_error) {
            *table = Err(error.clone());
            return Err(error);
        }
        // The write is stored, so a failure from here on is that of the next call.
        let compacted = writing.compact_if_wasteful(self.disk_bytes(), content_bytes);
        *table = compacted.and_then(|()| read_table(&writing.database)).map_err(redb_error);
        Ok(())
    }
}

impl StateFile for PagedFile {
    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<(), FileError> {
        let table = self.table()?;
        if self.filter.as_ref().is_none_or(|filter| filter.may_have(key))
            && let Some(value) = table.get(key).map_err(|error| self.fail(error))?
        {
            found(value.value());
        }
        Ok(())
    }

    fn scan(&self, from: &[u8], visit: VisitEntry<'_>) -> Result<(), FileError> {
        let table = self.table()?;
        for entry in table.range(from..).map_err(|error| self.fail(error))? {
            let (key, value) = entry.map_err(|error| self.fail(error))?;
            if visit(key.value(), value.value()).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, fill: &mut dyn FnMut(&mut dyn FileWriter) -> Result<(), FileError>) -> Result<(), FileError> {
        let mut writing = self.writing.lock();
        self.table()?;
        let transaction = begin_write(&writing.database).map_err(|error| self.fail(error))?;
        let mut writer = self.open_writer(&transaction).map_err(|error| self.fail(error))?;
        fill(&mut writer)?;
        let content_bytes = writer.content_bytes;
        drop(writer);
        self.commit(&mut writing, transaction, content_bytes)
    }
}

impl Drop for PagedFile {
    fn drop(&mut self) {
        // redb would commit once more. Each write has already stored all that the next start needs.
        self.pages.close();
        if self.is_temporary {
            remove_file(&*self.storage, &self.path);
        }
    }
}

impl Writing {
    /// redb reuses free pages, but by itself it cuts off only those at the end of the file.
    fn compact_if_wasteful(&mut self, disk_bytes: u64, content_bytes: u64) -> Result<(), redb::Error> {
        self.content_bytes_max = self.content_bytes_max.max(content_bytes);
        let is_wasteful = disk_bytes > COMPACTION_BYTES_MIN.max(WASTEFUL_FACTOR * content_bytes);
        if !is_wasteful || content_bytes > self.content_bytes_max / 2 {
            return Ok(());
        }
        match self.database.compact(CompactionMode::Balanced) {
            // A scan is running. The next write tries again.
            Err(CompactionError::TransactionInProgress) => return Ok(()),
            compacted => compacted?,
        };
        self.content_bytes_max = content_bytes;
        // The commits of a compaction do not store which pages are free.
        Ok(begin_write(&self.database)?.commit()?)
    }
}

impl FileWriter for Writer<'_> {
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Vec<u8>>, FileError> {
        let replaced = match value {
            Some(value) => self.table.insert(key, value),
            None => self.table.remove(key),
        };
        let replaced = replaced.map_err(|error| self.file.fail(error))?.map(|old| old.value().to_vec());
        if let (Some(filter), None, Some(_)) = (&self.file.filter, &replaced, value) {
            filter.add(key);
        }
        self.content_bytes += entry_bytes(key, value);
        self.content_bytes -= entry_bytes(key, replaced.as_deref());
        Ok(replaced)
    }
}

/// What a failed call of the storage means for a state file.
///
/// A sync that finds no space counts as a full disk too. The checksums show later if it has lost a page.
pub fn file_error(error: io::Error) -> FileError {
    if is_out_of_space(&error) { FileError::Full } else { FileError::Failed(error.to_string()) }
}

/// Removes a state file, if it exists. After an error the file stays, and the error is logged. Blocks.
pub fn remove_file(storage: &dyn Storage, path: &Path) {
    if let Err(error) = remove_if_present(storage, path) {
        tracing::warn!(path = %path.display(), %error, "a state file was not removed");
    }
}

fn begin_write(database: &Database) -> Result<WriteTransaction, redb::Error> {
    let mut transaction = database.begin_write()?;
    // Stores which pages are free. Otherwise redb reads the whole file to open it.
    transaction.set_quick_repair(true);
    Ok(transaction)
}

fn create_table(database: &Database) -> Result<(), redb::Error> {
    let transaction = begin_write(database)?;
    transaction.open_table(VALUES)?;
    Ok(transaction.commit()?)
}

fn commit_with_size(transaction: WriteTransaction, content_bytes: u64) -> Result<(), redb::Error> {
    transaction.open_table(CONTENT_BYTES)?.insert((), content_bytes)?;
    Ok(transaction.commit()?)
}

fn read_table(database: &Database) -> Result<Arc<ReadTable>, redb::Error> {
    Ok(Arc::new(database.begin_read()?.open_table(VALUES)?))
}

/// What an entry takes of a page: its key, its value, and their two lengths.
fn entry_bytes(key: &[u8], value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| (key.len() + value.len() + 8) as u64)
}

fn redb_error(error: impl Into<redb::Error>) -> FileError {
    match error.into() {
        redb::Error::Io(error) => file_error(error),
        error => FileError::Failed(error.to_string()),
    }
}

fn remove_if_present(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    match storage.remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
