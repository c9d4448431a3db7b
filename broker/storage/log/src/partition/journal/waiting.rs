//! Waiting entries: those of a log that a replay could not open or find. They lie in a file of their own, so that the
//! journal can be emptied and the other logs can work. A log is never changed while it has such a file, so the entries
//! stay true.
//!
//! Not here: writing them to a segment (`replay`).

use std::path::{Path, PathBuf};

use levada_model::{PartitionIndex, TopicId};
use uuid::Uuid;

use super::{Journal, JournalContents, JournalEntry, NEW_FILE, format, replay};
use crate::partition::recovery;
use crate::{LogIdentity, OpenError, StorageError, replace_file};

/// A file's name is this and `TOPIC_PARTITION`. It is not in the log's directory, which may be misplaced or closed to
/// the broker.
const PREFIX: &str = "journal-";

impl Journal {
    /// Writes the waiting entries of a log to its segment, and removes their file. Call this before each open of a log.
    /// If its directory has no log, they continue to wait: [drop](Self::drop_waiting) them before the new log is
    /// written. Blocks.
    ///
    /// # Errors
    /// When the log cannot be opened or written, or their file is damaged. The log must not be opened then.
    pub fn restore_waiting(&self, log: LogIdentity) -> Result<(), OpenError> {
        if !self.waiting.lock().contains(&log) {
            return Ok(());
        }
        let Some((state, listing)) = replay::find_log(&self.storage, &*self.host, log)? else { return Ok(()) };
        let path = self.waiting_path(log);
        let file = self.storage.open_existing(&path).map_err(StorageError::at("open", &path))?;
        let contents = JournalContents::of(&*file, &path)?;
        if !contents.damage.is_empty() || contents.entries.iter().any(|entry| entry.log != log) {
            let detail = format!("the newest records of {log} are damaged; delete this file to continue without them");
            return Err(OpenError::Inconsistent { path: path.display().to_string(), detail });
        }
        replay::restore(&state, &listing, &contents.entries.iter().collect::<Vec<_>>())?;
        Ok(self.remove_waiting(log)?)
    }

    /// Durably drops the waiting entries of each log that is gone for good. Blocks.
    ///
    /// # Errors
    /// When the file system fails. No new log of these partitions may be written then.
    pub fn drop_waiting(&self, is_gone: &dyn Fn(LogIdentity) -> bool) -> Result<(), StorageError> {
        let waiting = self.waiting.lock().clone();
        for log in waiting.into_iter().filter(|log| is_gone(*log)) {
            tracing::warn!(dir = %self.host.log_dir(log).display(), "the journal has entries of a log that is gone; they are dropped");
            self.remove_waiting(log)?;
        }
        Ok(())
    }

    /// Finds the files of earlier starts, and restores the logs that were repaired.
    pub(super) fn recover_waiting(&self) -> Result<(), OpenError> {
        let names = self.storage.list(self.data_dir()).map_err(StorageError::at("list", self.data_dir()))?;
        for log in names.iter().filter_map(|name| log_of(name)) {
            self.waiting.lock().push(log);
            match self.restore_waiting(log) {
                Err(error) if replay::concerns_one_log(&error) => (),
                other => other?,
            }
        }
        Ok(())
    }

    /// Durably stores all entries of one log. A file that it has is from a replay of the same entries that did not
    /// finish.
    pub(super) fn store_waiting(&self, entries: &[&JournalEntry]) -> Result<(), StorageError> {
        let log = entries[0].log;
        let unfinished = self.path.with_file_name(NEW_FILE);
        let path = self.waiting_path(log);
        replace_file(&*self.storage, &path, &unfinished, &format::file_with(entries))?;
        tracing::warn!(path = %path.display(), "the newest records of a log wait in a file until the log can be opened");
        let mut waiting = self.waiting.lock();
        if !waiting.contains(&log) {
            waiting.push(log);
        }
        Ok(())
    }

    fn remove_waiting(&self, log: LogIdentity) -> Result<(), StorageError> {
        recovery::remove(&*self.storage, &self.waiting_path(log))?;
        self.storage.sync_dir(self.data_dir()).map_err(StorageError::at("sync", self.data_dir()))?;
        self.waiting.lock().retain(|other| *other != log);
        Ok(())
    }

    fn waiting_path(&self, log: LogIdentity) -> PathBuf {
        self.path.with_file_name(format!("{PREFIX}{}_{}", log.topic, log.partition))
    }

    fn data_dir(&self) -> &Path {
        self.path.parent().expect("the journal is in a directory")
    }
}

/// The log whose entries wait in a file of this name.
fn log_of(name: &str) -> Option<LogIdentity> {
    let (topic, partition) = name.strip_prefix(PREFIX)?.split_once('_')?;
    Some(LogIdentity {
        topic: TopicId(Uuid::try_parse(topic).ok()?),
        partition: PartitionIndex(partition.parse().ok()?),
    })
}
