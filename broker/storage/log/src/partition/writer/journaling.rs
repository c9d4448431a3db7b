//! A log's part in the journal: which batches may go there, and how it leaves the journal before it is cut or removed.
//!
//! Batches in the journal are durable, and not synced. Recovery points, snapshots and rolls count only what is synced.

use std::sync::Arc;

use super::PartitionLog;
use crate::partition::journal::{Journal, NewEntry};
use crate::{Batch, StorageError};

impl PartitionLog {
    /// Makes the batches that these logs have just written durable with one sync of the journal. Returns whether it
    /// synced.
    ///
    /// A log stays as it is if the batches are not all that it lacks, or if the journal cannot take them. So afterwards
    /// the caller [syncs](Self::sync) each log that is not [durable](Self::is_durable). If the journal has failed, that
    /// returns the error.
    pub fn sync_together(journal: &Arc<Journal>, mut logs: Vec<(&mut Self, &[Batch])>) -> bool {
        let (indexes, entries): (Vec<_>, Vec<_>) = logs
            .iter()
            .enumerate()
            .filter_map(|(index, (log, batches))| Some((index, log.new_entry(batches)?)))
            .unzip();
        if entries.is_empty() {
            return false;
        }
        let appended = journal.append(&entries);
        for index in indexes {
            let log = &mut *logs[index].0;
            // Also without a success: the entry may be in the file.
            log.journal.get_or_insert_with(|| journal.clone());
            match &appended {
                Ok(true) => log.state.set_journaled_end(log.active.end.offset),
                Ok(false) => (),
                Err(error) => log.poison = Some(error.clone()),
            }
        }
        matches!(appended, Ok(true))
    }

    /// Whether a power cut loses nothing that was written.
    pub fn is_durable(&self) -> bool {
        self.state.durable_end() == self.active.end.offset
    }

    /// Whether all that was written is synced in the log's own files.
    pub fn is_synced(&self) -> bool {
        self.state.synced_end() == self.active.end.offset
    }

    /// Makes sure that the journal has no entry of this log, by emptying it if it may have one. Call this before the
    /// log's directory is removed or moved: a replay would write the entries into the next log there. Blocks.
    ///
    /// # Errors
    /// As [`Journal::empty`]. The log is as it was.
    pub fn leave_journal(&mut self) -> Result<(), Arc<StorageError>> {
        if let Some(journal) = &self.journal {
            journal.release(&self.state)?;
        }
        self.journal = None;
        Ok(())
    }

    /// The entry for the last batches of the log, if they begin where it is durable. A roll among them has synced the
    /// first ones.
    fn new_entry<'a>(&'a self, batches: &'a [Batch]) -> Option<NewEntry<'a>> {
        let durable_end = self.state.durable_end();
        let end = self.active.end;
        if self.unsynced_rolls().next().is_some() {
            return None;
        }
        let batches = &batches[batches.iter().position(|batch| batch.header().base_offset == durable_end)?..];
        if self.poison.is_some() || self.state.plants.skip_sync || batches.last()?.header().next_offset() != end.offset
        {
            return None;
        }
        Some(NewEntry {
            state: &self.state,
            identity: self.state.identity?,
            base_offset: self.active.segment.base_offset(),
            position: end.position - batches.iter().map(|batch| batch.bytes().len() as u64).sum::<u64>(),
            batches,
        })
    }
}
