//! A writer at its beginning: what recovery found, as the state for the first append. Not here: recovery itself.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use levada_model::{Offset, Timestamp};

use super::PartitionLog;
use super::files::Spares;
use crate::Storage;
use crate::partition::error::OpenError;
use crate::partition::identity::LogIdentity;
use crate::partition::recovery::{self, RecoveredLog};
use crate::partition::stable::Undecided;
use crate::partition::state::State;
use crate::partition::types::{LogOptions, PlantedFaults, Recovery};

impl PartitionLog {
    pub(super) fn open_planted(
        storage: Arc<dyn Storage>,
        dir: &Path,
        identity: LogIdentity,
        options: LogOptions,
        now: Timestamp,
        trust_clean_marker: bool,
        plants: PlantedFaults,
    ) -> Result<(Self, Recovery), OpenError> {
        let identity = if plants.is_nameless { None } else { Some(identity) };
        let state = State::new(storage, dir.to_owned(), identity, plants);
        state.set_segment_bytes(options.segment_bytes);
        state.with_compaction(|progress| progress.options = options.compaction);
        let state = Arc::new(state);
        let (found, mut recovery) = recovery::open(&state, now, trust_clean_marker)?;
        let damaged_from = found.damaged_from;
        let mut log = Self::assemble(state, options, found);
        if let Some(from) = damaged_from {
            log.confirm_damage(from, &mut recovery);
        }
        log.complete_removal();
        // It counts towards the next snapshot by its bytes alone: after a crash, a thousand idle partitions write none.
        log.unsnapshotted_bytes = recovery.scanned_bytes;
        Ok((log, recovery))
    }

    /// Whether the log rejects writes because one of them found no space. Then [`reopen`](Self::reopen) may help.
    pub fn is_out_of_space(&self) -> bool {
        self.poison.as_ref().is_some_and(|poison| poison.is_out_of_space())
    }

    /// Recovers a log that is [out of space](Self::is_out_of_space) from its files, as after a restart, so that it
    /// accepts writes again. Readers continue. Records that were written but not acknowledged may be there. Any other
    /// log stays as it is. No pass of compaction may run.
    ///
    /// # Errors
    /// When the file system fails, or something is missing that readers have seen; the log still rejects writes.
    pub fn reopen(&mut self, now: Timestamp) -> Result<(), OpenError> {
        if !self.is_out_of_space() {
            return Ok(());
        }
        // The recovery may cut the log.
        self.leave_journal()?;
        let (state, found, recovery) = self.read_files(now)?;
        let log_start = self.state.log_start();
        let log_end = self.state.log_end();
        if found.is_on_disk && found.active.end.offset < log_end {
            return Err(OpenError::Inconsistent {
                path: self.state.dir.display().to_string(),
                detail: format!(
                    "it ends at offset {}, and readers have seen all up to {log_end}",
                    found.active.end.offset
                ),
            });
        }
        self.continue_with(&state, found, &recovery);
        // The log has no file if already the first one found no space.
        self.begin_at(log_start);
        Ok(())
    }

    /// Recovers the log from its files. This one stays as it is.
    pub(super) fn read_files(&self, now: Timestamp) -> Result<(Arc<State>, RecoveredLog, Recovery), OpenError> {
        let State { storage, dir, identity, plants, .. } = &*self.state;
        let state = State::new(storage.clone(), dir.clone(), *identity, *plants);
        state.set_segment_bytes(self.options.segment_bytes);
        let state = Arc::new(state);
        let (found, recovery) = recovery::open(&state, now, false)?;
        Ok((state, found, recovery))
    }

    /// Continues with what [`read_files`](Self::read_files) has found. Readers continue.
    pub(super) fn continue_with(&mut self, state: &State, found: RecoveredLog, recovery: &Recovery) {
        self.state.adopt(state);
        // Otherwise the entries would count twice.
        self.producer_memory = self.options.producer_memory.join();
        let may_roll_unsynced = self.may_roll_unsynced;
        *self = Self::assemble(self.state.clone(), self.options.clone(), found);
        self.may_roll_unsynced = may_roll_unsynced;
        self.complete_removal();
        self.unsnapshotted_bytes = recovery.scanned_bytes;
    }

    /// Adds the damage that was known before to what the scan has found: that does not read all. Repaired damage is
    /// forgotten.
    fn confirm_damage(&self, from: Offset, recovery: &mut Recovery) {
        let from = from.max(self.state.log_start());
        let end = self.state.log_end();
        if from >= end || recovery.damage.iter().any(|damage| damage.from <= from && from < damage.to) {
            return;
        }
        match self.reader().read_stored(from, 1, end) {
            Ok(chunk) => recovery.damage.extend(chunk.gaps),
            Err(error) => {
                tracing::warn!(dir = %self.state.dir.display(), %error, "known damage cannot be read again");
            }
        }
    }

    fn assemble(state: Arc<State>, options: LogOptions, found: RecoveredLog) -> Self {
        let end = found.active.end;
        state.set_log_end(end.offset);
        state.set_synced_end(end.offset);
        state.set_journaled_end(end.offset);
        state.set_high_watermark(found.high_watermark.max(state.high_watermark()).min(end.offset));
        state.appends.lock().span = found.active.span();
        let first_open = found.producers.first_open();
        state.with_undecided(|undecided| *undecided = Undecided::at_end(end.offset, first_open));
        let mut log = Self {
            staged_base: found.active.segment.base_offset(),
            state,
            producer_memory: options.producer_memory.join(),
            options,
            active: found.active,
            producers: found.producers,
            checkpoint: found.checkpoint,
            staged: Vec::new(),
            staged_end: end,
            snapshot: found.snapshot,
            snapshot_files: found.snapshot_files,
            unsnapshotted_bytes: 0,
            unsnapshotted_since: None,
            settlements: VecDeque::new(),
            written_bytes: 0,
            synced_bytes: 0,
            may_roll_unsynced: false,
            is_on_disk: found.is_on_disk,
            is_epoch_new: false,
            is_dirty: !found.is_clean,
            poison: None,
            journal: None,
            spares: Spares::default(),
            spare_for_names: None,
            maintained_end: end.offset,
        };
        log.limit_producers();
        found.unsettled_rolls.into_iter().for_each(|roll| log.resume_settlement(roll));
        log
    }
}
