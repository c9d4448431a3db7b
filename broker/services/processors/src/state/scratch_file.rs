//! The scratch file of a window task, for the groups that do not fit into memory. It is never synced and never opened again.
//! Not here: when groups go there (`memory`), and which ones (`levada_streams`).

use std::io::{self, IoSlice};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_log::{File, Storage};
use levada_membership::FileBackend;
use levada_streams::{Scratch, ScratchError};
use levada_threads::random_id;
use redb::{Database, ReadableDatabase, TableDefinition};

const GROUPS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("groups");
/// For the upper pages of the tree. The operating system caches the others.
const CACHE_BYTES: usize = 1 << 20;

/// The file exists from the first write until this is dropped.
pub(crate) struct ScratchFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    database: Option<Database>,
    is_created: bool,
}

/// A file that ignores syncs. redb's own commits without durability would keep lists of their pages in memory.
struct UnsyncedFile(Arc<dyn File>);

impl ScratchFile {
    pub(crate) fn new(engine: &EngineHandle) -> Self {
        let (storage, folder) = engine.scratch_dir();
        Self { storage, path: folder.join(format!("{}.redb", random_id())), database: None, is_created: false }
    }

    fn insert(&mut self, values: &[(u64, Vec<u8>)]) -> Result<(), redb::Error> {
        if !self.is_created {
            let folder = self.path.parent().expect("it is in the folder");
            self.storage.create_dir(folder.parent().expect("it is in the data directory"))?;
            self.storage.create_dir(folder)?;
            let backend = FileBackend(Arc::new(UnsyncedFile(self.storage.open(&self.path)?)));
            self.is_created = true;
            self.database = Some(redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(backend)?);
        }
        let transaction = self.database()?.begin_write()?;
        let mut table = transaction.open_table(GROUPS)?;
        for (number, value) in values {
            table.insert(number, &value[..])?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }

    fn get(&self, numbers: &[u64]) -> Result<Vec<Vec<u8>>, redb::Error> {
        let table = self.database()?.begin_read()?.open_table(GROUPS)?;
        let values = numbers.iter().map(|number| match table.get(number)? {
            Some(value) => Ok(value.value().to_vec()),
            None => Err(redb::Error::Corrupted(format!("group {number} is missing"))),
        });
        values.collect()
    }

    fn database(&self) -> Result<&Database, redb::Error> {
        self.database.as_ref().ok_or(redb::Error::PreviousIo)
    }
}

impl Scratch for ScratchFile {
    fn write(&mut self, values: &[(u64, Vec<u8>)]) -> Result<(), ScratchError> {
        catch_damage(|| self.insert(values))
    }

    fn read(&self, numbers: &[u64]) -> Result<Vec<Vec<u8>>, ScratchError> {
        catch_damage(|| self.get(numbers))
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        // To close the file, redb reads it.
        drop(catch_unwind(AssertUnwindSafe(|| drop(self.database.take()))));
        if self.is_created {
            remove(&*self.storage, &self.path);
        }
    }
}

impl File for UnsyncedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buf, position)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.0.write_at(parts, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}

/// redb panics when it reads a damaged page.
fn catch_damage<T>(call: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, ScratchError> {
    let result = catch_unwind(AssertUnwindSafe(call)).map_err(|_| ScratchError("it is damaged".to_owned()))?;
    result.map_err(|error| ScratchError(error.to_string()))
}

/// After an error, the file stays until the next start.
fn remove(storage: &dyn Storage, path: &Path) {
    if let Err(error) = storage.remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "a scratch file was not removed");
    }
}
