//! The folder with the state files of a node, one for each task or standby whose state does not fit into memory. Not here: when a
//! file is written (`checkpoints`), and what it contains (`levada_streams`).

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use levada_engine::EngineHandle;
use levada_extension::VisitEntry;
use levada_log::{Storage, is_out_of_space};
use levada_partition::PartitionKey;
use levada_state_file::PagedFile;
use levada_streams::{FileError, FileWriter, StateFile};

use crate::definition::Definition;

const EXTENSION: &str = ".redb";

/// The folder. A file has the name of its partition of a change log. All calls that use the disk block.
pub(crate) struct StateFiles {
    storage: Arc<dyn Storage>,
    folder: PathBuf,
    is_closing: AtomicBool,
    /// Of the open files.
    disk_bytes: AtomicU64,
}

/// An open file. Dropping it keeps the file.
pub(crate) struct TaskFile {
    file: PagedFile,
    files: Arc<StateFiles>,
    counted_bytes: AtomicU64,
}

/// A writer that fails when the node stops. A checkpoint can take seconds, and the change log has its content anyway.
struct StoppableWriter<'a> {
    writer: &'a mut dyn FileWriter,
    is_closing: &'a AtomicBool,
}

impl StateFiles {
    pub(crate) fn new(engine: &EngineHandle) -> Self {
        let (storage, folder) = engine.state_dir();
        Self { storage, folder, is_closing: AtomicBool::new(false), disk_bytes: AtomicU64::new(0) }
    }

    /// The size of the open files.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Relaxed)
    }

    /// Ends the running checkpoints. Their files keep the earlier content.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Relaxed);
    }

    /// None if there is no such file. The file must not be open.
    pub(super) fn open(self: &Arc<Self>, log: PartitionKey, cache_bytes: usize) -> Result<Option<TaskFile>, FileError> {
        let file = PagedFile::open(self.storage.clone(), &self.folder.join(name_of(log)), cache_bytes)?;
        Ok(file.map(|file| TaskFile::new(file, self.clone())))
    }

    /// An empty file.
    pub(super) fn create(self: &Arc<Self>, log: PartitionKey, cache_bytes: usize) -> Result<TaskFile, FileError> {
        self.storage.create_dir(&self.folder).map_err(file_error)?;
        self.storage.sync_dir(self.folder.parent().expect("it is in the data directory")).map_err(file_error)?;
        let file = PagedFile::create(self.storage.clone(), &self.folder.join(name_of(log)), cache_bytes)?;
        Ok(TaskFile::new(file, self.clone()))
    }

    /// Checks that the disk has room for a checkpoint of about this size. One that fills the disk would stop the whole node.
    pub(super) fn check_room(&self, engine: &EngineHandle, bytes: u64) -> Result<(), FileError> {
        let space = self.storage.space(self.folder.parent().expect("it is in the data directory"));
        let is_too_small = space.is_ok_and(|space| space.total_bytes > 0 && space.free_bytes < bytes);
        if is_too_small || engine.is_disk_low() { Err(FileError::Full) } else { Ok(()) }
    }

    /// Removes a file, if it exists.
    pub(super) fn remove(&self, log: PartitionKey) {
        self.remove_named(&name_of(log));
    }

    /// Removes the files that no task or standby of this node can need. A replica that is not in sync keeps its file, since each
    /// replica is out of sync after a restart.
    pub(crate) fn remove_unused(&self, engine: &EngineHandle) {
        let mut names = BTreeSet::from_iter(self.storage.list(&self.folder).unwrap_or_default());
        names.retain(|name| name.ends_with(EXTENSION));
        if names.is_empty() {
            return;
        }
        // After the list, so that the image has the task of each file.
        let image = engine.image();
        for definition in image.processors.keys().filter_map(|name| Definition::find(&image, name)) {
            definition.logs_at(engine.node()).for_each(|log| _ = names.remove(&name_of(log)));
        }
        names.iter().for_each(|name| self.remove_named(name));
    }

    /// After an error the file stays. A start checks its place like that of any file.
    fn remove_named(&self, name: &str) {
        let path = self.folder.join(name);
        match self.storage.remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "a state file was not removed");
            }
            _ => (),
        }
    }
}

impl TaskFile {
    fn new(file: PagedFile, files: Arc<StateFiles>) -> Self {
        let this = Self { file, files, counted_bytes: AtomicU64::new(0) };
        this.count(this.disk_bytes());
        this
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.file.disk_bytes()
    }

    /// Its cache and its checksums.
    pub(super) fn memory_bytes(&self) -> usize {
        self.file.memory_bytes()
    }

    fn count(&self, bytes: u64) {
        self.files.disk_bytes.fetch_add(bytes.wrapping_sub(self.counted_bytes.swap(bytes, Relaxed)), Relaxed);
    }
}

impl StateFile for TaskFile {
    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<(), FileError> {
        self.file.get(key, found)
    }

    fn scan(&self, from: &[u8], visit: VisitEntry<'_>) -> Result<(), FileError> {
        self.file.scan(from, visit)
    }

    fn write(&self, fill: &mut dyn FnMut(&mut dyn FileWriter) -> Result<(), FileError>) -> Result<(), FileError> {
        let is_closing = &self.files.is_closing;
        let written = self.file.write(&mut |writer| fill(&mut StoppableWriter { writer, is_closing }));
        self.count(self.disk_bytes());
        written
    }
}

impl Drop for TaskFile {
    fn drop(&mut self) {
        self.count(0);
    }
}

impl FileWriter for StoppableWriter<'_> {
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Vec<u8>>, FileError> {
        // This is the error after which the file is kept.
        if self.is_closing.load(Relaxed) { Err(FileError::Full) } else { self.writer.set(key, value) }
    }
}

fn name_of((change_log, index): PartitionKey) -> String {
    format!("{change_log}_{index}{EXTENSION}")
}

fn file_error(error: io::Error) -> FileError {
    if is_out_of_space(&error) { FileError::Full } else { FileError::Failed(error.to_string()) }
}
