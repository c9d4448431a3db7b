//! The operator's side of a state that is larger than memory: checkpoints, eviction, and the start from a file.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Operator;
use crate::change_log::LogExtent;
use crate::file::{FileError, StateFile};
use crate::state::Progress;

/// A file of another format is dropped, since the changelog has the state. So a new format needs no migration.
const FILE_FORMAT: u32 = 2;

/// What a checkpoint has beside the groups and entries.
#[derive(Serialize, Deserialize)]
struct CheckpointHead {
    format: u32,
    progress: Progress,
    log: LogExtent,
    #[serde(with = "levada_model::base64_bytes")]
    place: Bytes,
}

impl Operator {
    /// Whether it has a file. Without one, all groups stay in memory.
    pub fn has_file(&self) -> bool {
        self.store.has_file()
    }

    /// Gives it an empty file, before its first checkpoint.
    ///
    /// # Panics
    /// If it has a file.
    pub fn set_file(&mut self, file: Arc<dyn StateFile>) {
        self.store.set_file(file);
    }

    /// Lets a new operator continue at the last checkpoint of a file, and returns the `position` of that checkpoint.
    /// Then it can [restore](Self::restore) the later commits.
    ///
    /// # Errors
    /// If the file fails, or has no checkpoint for this kind of operator. The operator is then unusable.
    pub fn start_from(&mut self, file: Arc<dyn StateFile>) -> Result<Bytes, FileError> {
        self.store.set_file(file);
        let head = serde_json::from_slice::<CheckpointHead>(&self.store.operator_head()?).ok();
        let Some(head) = head.filter(|head| head.format == FILE_FORMAT && head.log.store == self.log.extent.store)
        else {
            return Err(FileError::Failed("it has the format of another release".to_owned()));
        };
        self.store.start_from_file()?;
        self.log.extent = head.log;
        self.store.commit(head.progress.gone_before);
        self.continue_from(head.progress);
        self.find_saved_end();
        self.store.check_file().map(|()| head.place)
    }

    /// Writes the committed values that the file lacks. `position` says which commit this is. Entries leave memory,
    /// and each group can be [evicted](Self::evict) until it changes. It also removes a part of the
    /// [garbage](Self::file_has_garbage).
    ///
    /// # Errors
    /// If the file fails.
    ///
    /// # Panics
    /// Without a file.
    pub fn checkpoint(&mut self, position: &[u8]) -> Result<(), FileError> {
        let place = Bytes::copy_from_slice(position);
        let head =
            CheckpointHead { format: FILE_FORMAT, progress: self.committed.clone(), log: self.log.extent, place };
        self.store.checkpoint(&serde_json::to_vec(&head).expect("the head has a JSON form"))?;
        self.find_saved_end();
        self.store.check_file()
    }

    /// Drops groups that have not changed since the last checkpoint, until this much memory is free. Returns how much
    /// is.
    pub fn evict(&mut self, bytes: usize) -> usize {
        self.store.evict(bytes)
    }

    /// An estimate of the memory that the state in the file would need, without the parts that are in memory.
    pub fn evicted_bytes(&self) -> usize {
        self.store.evicted_bytes()
    }

    /// An estimate of the committed memory that only a checkpoint can free.
    pub fn unsaved_bytes(&self) -> usize {
        self.store.unsaved_bytes()
    }

    /// Whether the file has expired parts or dropped entries, which the next checkpoints remove.
    pub fn file_has_garbage(&self) -> bool {
        self.store.has_garbage()
    }

    /// The first failure of the file. After it, each call that could give a wrong result fails, and the task must
    /// restore a new operator.
    pub fn file_failure(&self) -> Option<&FileError> {
        self.store.file_failure()
    }

    /// Reads when the next part in the file ends, so that the calls about time need no read.
    pub(super) fn find_saved_end(&mut self) {
        self.store.find_saved_end(self.committed.first_needed_end(&self.options));
    }
}
