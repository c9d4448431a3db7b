//! The writer of a partition's log: its state, its marks and rolls. In files of their own: how a log is opened
//! (`opening`), appends (`append`), syncs (`syncing`), snapshots and checkpoints (`settle`), retention and other
//! maintenance (`maintenance`), compaction (`compact`), what a follower removes (`cut`), its part in the journal
//! (`journaling`), and which files are open (`files`).
//!
//! Order is what makes it safe. Data is synced before anything states that it is (recovery point, snapshot, and without
//! the checkpoint's roll tag a newer segment's name); a log start that has moved is durable before the segments below
//! it go; a leader epoch is durable before its first batch.

mod append;
mod compact;
mod cut;
mod files;
mod journaling;
mod maintenance;
mod opening;
mod settle;
mod syncing;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use levada_model::{Offset, ProducerId, Timestamp};

use self::files::Spares;
use self::settle::{Cause, Settlement};
use super::active::Active;
use super::checkpoint::{CheckpointFile, SnapshotAt};
use super::error::OpenError;
use super::identity::LogIdentity;
use super::journal::Journal;
use super::reader::LogReader;
use super::recovery;
use super::segment::{Extent, Segment};
use super::stable::Undecided;
use super::state::{OPEN_SEGMENTS_MAX, State};
use super::types::{LogOptions, Marks, OpenTransaction, PlantedFaults, Recovery};
use super::walk::BatchBoundary;
use crate::producers::{LogMemory, Producers};
use crate::{Batch, File, Storage, StorageError};

/// The writer of one partition's log.
pub struct PartitionLog {
    state: Arc<State>,
    options: LogOptions,
    active: Active,
    producers: Producers,
    producer_memory: LogMemory,
    checkpoint: CheckpointFile,
    staged: Vec<Group>,
    /// Where the next batch that is staged will lie, and the segment's first offset.
    staged_end: BatchBoundary,
    staged_base: Offset,
    snapshot: SnapshotAt,
    /// Offsets of the snapshot files, oldest first.
    snapshot_files: Vec<Offset>,
    /// Bytes appended since the last snapshot, and when the first of them were.
    unsnapshotted_bytes: u64,
    unsnapshotted_since: Option<Timestamp>,
    /// The ends that are being settled, oldest first. Only the oldest has begun to change files.
    settlements: VecDeque<Settlement>,
    /// Bytes that this writer has written to segments, and how many of them are known to be synced.
    written_bytes: u64,
    synced_bytes: u64,
    may_roll_unsynced: bool,
    /// Whether the directory has its first segment and checkpoint.
    is_on_disk: bool,
    /// Whether the checkpoint must be saved before the next write, since a leader epoch began.
    is_epoch_new: bool,
    /// Whether anything changed since the clean checkpoint.
    is_dirty: bool,
    poison: Option<Arc<StorageError>>,
    /// The journal, if it may have entries of this log.
    journal: Option<Arc<Journal>>,
    spares: Spares,
    /// A file descriptor reserved after an unsynced roll, for the directory that the next sync of records must open.
    spare_for_names: Option<Arc<dyn File>>,
    /// The end at the last maintenance.
    maintained_end: Offset,
}

/// Staged batches of one segment.
#[derive(Default)]
struct Group {
    /// Begin a new segment with this group.
    roll: Option<Roll>,
    batches: Vec<Batch>,
}

/// The begin of a segment, and what is true of all before it.
struct Roll {
    offset: Offset,
    snapshot: Option<Vec<u8>>,
}

impl PartitionLog {
    /// Opens the log of a partition in `dir`, or creates it there; recovers as
    /// `broker/docs/internals/formats/log-directory.md` describes. `trust_clean_marker` is whether the directory as a
    /// whole was shut down cleanly (the engine consumes that marker before it opens any log).
    ///
    /// # Errors
    /// When the file system fails, or an operator has to act, for example because it is the log of another partition.
    pub fn open(
        storage: Arc<dyn Storage>,
        dir: &Path,
        identity: LogIdentity,
        options: LogOptions,
        now: Timestamp,
        trust_clean_marker: bool,
    ) -> Result<(Self, Recovery), OpenError> {
        Self::open_planted(storage, dir, identity, options, now, trust_clean_marker, PlantedFaults::default())
    }

    /// Like [`open`](Self::open), but plants bugs that a test must find.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    #[cfg(feature = "sim")]
    pub fn open_with_faults(
        storage: Arc<dyn Storage>,
        dir: &Path,
        identity: LogIdentity,
        options: LogOptions,
        now: Timestamp,
        trust_clean_marker: bool,
        faults: PlantedFaults,
    ) -> Result<(Self, Recovery), OpenError> {
        Self::open_planted(storage, dir, identity, options, now, trust_clean_marker, faults)
    }

    /// Makes a log that was never written begin at `start`, after the offsets of an earlier log of the same partition.
    /// A log that was written stays as it is. Nothing is on the disk before the first write, so call this after each
    /// open.
    pub fn begin_at(&mut self, start: Offset) {
        if self.is_on_disk || !self.staged.is_empty() {
            return;
        }
        self.active = recovery::begin(&self.state, start, self.active.last_append);
        self.state.set_log_start(start);
        self.state.set_log_end(start);
        self.state.set_synced_end(start);
        self.state.set_journaled_end(start);
        self.state.set_high_watermark(start);
        self.state.with_undecided(|undecided| *undecided = Undecided::at_end(start, None));
        self.staged_end = self.active.end;
        self.staged_base = start;
        self.snapshot = SnapshotAt::Empty(start);
    }

    /// A reader that shares the segments.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.state.clone())
    }

    /// Changes the options that may change while the log is open.
    pub fn set_options(&mut self, options: LogOptions) {
        self.state.set_segment_bytes(options.segment_bytes);
        self.state.with_compaction(|progress| progress.options = options.compaction);
        self.options = options;
    }

    /// Sets whether a roll may leave its syncs to a [settlement](Self::continue_settling).
    pub fn allow_unsynced_rolls(&mut self, is_allowed: bool) {
        self.may_roll_unsynced = is_allowed;
    }

    pub fn marks(&self) -> Marks {
        let log_end = self.state.log_end();
        Marks {
            log_start: self.state.log_start(),
            log_end,
            synced_end: self.state.synced_end().min(log_end),
            durable_end: self.state.durable_end().min(log_end),
            high_watermark: self.state.high_watermark(),
            last_stable: self.state.last_stable(),
            durable_stable: self.state.durable_stable(),
        }
    }

    /// Sets how far the batches are committed, that is, on as many replicas as the topic promises. At most the log end
    /// counts. The next checkpoint has it. Markers below it, once they are durable, end their transactions for good.
    pub fn raise_high_watermark(&mut self, high_watermark: Offset) {
        let high_watermark = high_watermark.min(self.state.log_end()).max(self.state.high_watermark());
        self.state.set_high_watermark(high_watermark);
        let decided = high_watermark.min(self.state.durable_end());
        self.state.with_undecided(|undecided| undecided.forget_below(decided));
    }

    /// The transactions that are open here, by their first offsets: also those whose coordinator may have forgotten
    /// them.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.producers.open()
    }

    /// The producers that the log remembers, by id.
    pub fn producer_states(&self) -> Vec<crate::ProducerState> {
        self.producers.states()
    }

    /// First offset of the transaction that a producer has open here, as what was staged leaves it.
    pub fn open_since(&self, producer_id: ProducerId) -> Option<Offset> {
        self.producers.open_since(producer_id)
    }

    /// Syncs everything, cuts zeros written ahead, writes index, snapshot and checkpoint. The next
    /// [`open`](Self::open) with the clean marker scans nothing.
    ///
    /// # Errors
    /// When the file system fails; the next open then recovers.
    pub fn close(mut self) -> Result<(), Arc<StorageError>> {
        self.unless_poisoned(|log| {
            log.write_staged(log.active.last_append)?;
            if !log.is_dirty {
                return Ok(());
            }
            log.finish_settling()?;
            log.trim_zeros()?;
            log.begin_settlement(Cause::Close, log.encode_snapshot(log.active.end.offset))?;
            log.finish_settling()
        })?;
        self.leave_journal()?;
        // Readers share the segments, and would keep their files open.
        self.close_files();
        Ok(())
    }

    /// Runs one operation of the writer. After the first failure nothing is retried, since the kernel may have dropped
    /// what it could not write, and marked it clean.
    fn unless_poisoned<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> Result<T, Arc<StorageError>>,
    ) -> Result<T, Arc<StorageError>> {
        if let Some(poison) = &self.poison {
            return Err(poison.clone());
        }
        run(self).inspect_err(|error| {
            tracing::error!(dir = %self.state.dir.display(), %error, "the log accepts no more writes");
            self.poison = Some(error.clone());
        })
    }

    /// Begins a new segment at the end of what is written. What was staged must be written before.
    fn roll_here(&mut self) -> Result<(), Arc<StorageError>> {
        assert!(self.staged.is_empty(), "a roll now would overtake what is staged");
        let snapshot = self.encode_snapshot(self.active.end.offset);
        self.roll(snapshot)?;
        self.staged_end = self.active.end;
        self.staged_base = self.active.end.offset;
        Ok(())
    }

    /// Seals the active segment and begins the next. Without the checkpoint's roll tag, the old one is settled first:
    /// then the name of a segment proves all before it.
    fn roll(&mut self, snapshot: Option<Vec<u8>>) -> Result<(), Arc<StorageError>> {
        self.spares.clear();
        self.trim_zeros()?;
        if self.can_roll_unsynced() {
            self.begin_settlement(Cause::UnsyncedRoll, snapshot)?;
            // If its file were closed, a failed write might never be reported. And only its memory has all of its
            // index.
            self.active.segment.pin();
            self.begin_segment()?;
            return Ok(self.keep_spare_for_names()?);
        }
        self.finish_settling()?;
        self.begin_settlement(Cause::Roll, snapshot)?;
        self.finish_settling()?;
        self.begin_segment()?;
        self.sync_dir()?;
        Ok(self.note_recovery_point()?)
    }

    fn can_roll_unsynced(&self) -> bool {
        self.may_roll_unsynced
            && (self.checkpoint.is_roll_tag_durable() || self.state.plants.roll_untagged)
            // A replay of the journal writes only to the newest segment.
            && self.state.durable_end() == self.state.synced_end()
            && self.unsettled_segments().count() < OPEN_SEGMENTS_MAX
    }

    /// Creates the next segment, whose name is not durable yet, and makes it the active one.
    fn begin_segment(&mut self) -> Result<(), StorageError> {
        let offset = self.active.end.offset;
        let next = Arc::new(Segment::new(&self.state.dir, offset, Extent { bytes: Some(0), next_offset: offset }));
        let file = self.state.storage.open(next.log_path()).map_err(StorageError::at("create", next.log_path()))?;
        file.set_len(0).map_err(StorageError::at("cut", next.log_path()))?;
        next.keep(file);
        next.follow(&self.state, &self.active.segment)?;
        let end = BatchBoundary { position: 0, offset };
        let active = Active::new(next.clone(), end, None, self.active.last_append);
        let old = std::mem::replace(&mut self.active, active);
        self.state.push_segment(next);
        self.state.note_used(&old.segment);
        Ok(())
    }
}
