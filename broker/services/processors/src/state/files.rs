//! The folder with the state files of a node, one for each task or standby whose state does not fit into memory. Not
//! here: when a file is written (`checkpoints`), and what it contains (`levada_streams`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use levada_engine::EngineHandle;
use levada_log::Storage;
use levada_model::CollectTree;
use levada_partition::PartitionKey;
use levada_state_file::{PagedFile, file_error, remove_file};
use levada_streams::FileError;
use parking_lot::Mutex;

use crate::definition::Definition;

const EXTENSION: &str = ".redb";

/// The folder. A file has the name of its partition of a change log. All calls that use the disk block.
pub(crate) struct StateFiles {
    storage: Arc<dyn Storage>,
    folder: PathBuf,
    open: Arc<Mutex<BTreeMap<PartitionKey, Weak<PagedFile>>>>,
}

impl StateFiles {
    pub(crate) fn new(engine: &EngineHandle) -> Self {
        let (storage, folder) = engine.state_dir();
        let files = Self { storage, folder, open: Arc::default() };
        let open = files.open.clone();
        engine.count_state_files(move |log| {
            let file = open.lock().get(&log).and_then(Weak::upgrade);
            file.map_or(0, |file| file.disk_bytes())
        });
        files
    }

    /// The size of the open files.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.open.lock().values().filter_map(Weak::upgrade).map(|file| file.disk_bytes()).sum()
    }

    /// Ends the running checkpoints, which can take seconds. The change log has their content anyway.
    pub(crate) fn close(&self) {
        self.open.lock().values().filter_map(Weak::upgrade).for_each(|file| file.close());
    }

    /// Opens the file of a changelog, or returns `None` if there is none. The file must not be open already.
    pub(super) fn open(&self, log: PartitionKey, cache_bytes: usize) -> Result<Option<Arc<PagedFile>>, FileError> {
        let file = PagedFile::open(self.storage.clone(), &self.folder.join(name_of(log)), cache_bytes)?;
        Ok(file.map(|file| self.note_open(log, file)))
    }

    /// An empty file.
    pub(super) fn create(&self, log: PartitionKey, cache_bytes: usize) -> Result<Arc<PagedFile>, FileError> {
        self.storage.create_dir(&self.folder).map_err(file_error)?;
        self.storage.sync_dir(self.folder.parent().expect("it is in the data directory")).map_err(file_error)?;
        let file = PagedFile::create(self.storage.clone(), &self.folder.join(name_of(log)), cache_bytes)?;
        Ok(self.note_open(log, file))
    }

    /// Checks that the disk has room for a checkpoint of about this size. One that fills the disk would stop the whole
    /// node.
    pub(super) fn check_room(&self, engine: &EngineHandle, bytes: u64) -> Result<(), FileError> {
        let space = self.storage.space(self.folder.parent().expect("it is in the data directory"));
        let is_too_small = space.is_ok_and(|space| space.total_bytes > 0 && space.free_bytes < bytes);
        if is_too_small || engine.is_disk_low() { Err(FileError::Full) } else { Ok(()) }
    }

    /// Removes a file, if it exists. After an error the file stays, and a start checks its place like that of any file.
    pub(super) fn remove(&self, log: PartitionKey) {
        remove_file(&*self.storage, &self.folder.join(name_of(log)));
    }

    /// Removes the files that no task or standby of this node can need. A replica that is not in sync keeps its file,
    /// since each replica is out of sync after a restart.
    pub(crate) fn remove_unused(&self, engine: &EngineHandle) {
        let mut names: BTreeSet<_> = self.storage.list(&self.folder).unwrap_or_default().into_iter().collect_tree();
        names.retain(|name| name.ends_with(EXTENSION));
        if names.is_empty() {
            return;
        }
        // After the list, so that the image has the task of each file.
        let image = engine.image();
        for definition in image.processors.keys().filter_map(|name| Definition::find(&image, name)) {
            definition.logs_at(engine.node()).for_each(|log| _ = names.remove(&name_of(log)));
        }
        names.iter().for_each(|name| remove_file(&*self.storage, &self.folder.join(name)));
    }

    fn note_open(&self, log: PartitionKey, file: PagedFile) -> Arc<PagedFile> {
        let file = Arc::new(file);
        let mut open = self.open.lock();
        open.retain(|_, other| other.strong_count() > 0);
        open.insert(log, Arc::downgrade(&file));
        file
    }
}

fn name_of((change_log, index): PartitionKey) -> String {
    format!("{change_log}_{index}{EXTENSION}")
}
