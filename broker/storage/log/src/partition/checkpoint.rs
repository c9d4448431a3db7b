//! The checkpoint: what a partition's log knows of itself, in two slots of one small file.
//!
//! Format and reasons: `broker/docs/internals/formats/log-directory.md`. Not here: when a checkpoint is due.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use levada_model::{LeaderEpoch, Offset, Timestamp};

use super::active::Active;
use super::compaction::Removal;
use super::epochs::{EpochStart, Epochs};
use super::identity::LogIdentity;
use super::state::State;
use crate::checksum::strip_crc;
use crate::storage::read_start;
use crate::{File, OpenError, Storage, StorageError, crc32c};

/// The file's name in the partition's directory.
pub(super) const CHECKPOINT: &str = "checkpoint";

const MAGIC: u32 = u32::from_be_bytes(*b"LVCP");
const VERSION: u16 = 1;
/// The roll tag of a log with unsynced rolls. It is a version and no flag, because older releases must not recover such
/// a log.
const ROLL_TAG_VERSION: u16 = 2;
const SLOT_BYTES: usize = 512;
/// Slots lie in blocks of their own, so that no torn block takes both.
const SLOT_STRIDE_BYTES: u64 = 4096;
const FILE_BYTES: u64 = SLOT_STRIDE_BYTES + SLOT_BYTES as u64;
const CRC_AT: usize = SLOT_BYTES - 4;
/// Zeros here, as an older release left them, are a log that was never compacted.
const COMPACTION_AT: usize = CRC_AT - 16;
/// Zeros here were left by an older release: the log's partition is not known.
const IDENTITY_AT: usize = COMPACTION_AT - LogIdentity::BYTES - 4;
/// Three offsets, each plus one. Zeros here were left by an older release: they are not known. Where that wrote more
/// epochs than [`EPOCHS_BEFORE_OFFSETS`], these are here.
const OFFSETS_AT: usize = IDENTITY_AT - 3 * 8;
const EPOCHS_BEFORE_OFFSETS: usize = 30;
/// A [`Removal`], whose end is stored plus one. An older release ignores it, and leaves zeros here or more epochs.
const REMOVAL_AT: usize = OFFSETS_AT - 3 * 8;
const EPOCHS_BEFORE_REMOVAL: usize = 28;
const NO_BATCH: u32 = 0;
const NO_HORIZON: i64 = 0;
const CLEAN: u16 = 1;
const SNAPSHOT_FILE: u16 = 2;
const SNAPSHOT_EMPTY: u16 = 4;

/// Where the producers' state up to an offset is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotAt {
    /// No snapshot is known.
    Unknown,
    /// Nothing was remembered at that offset, so no file was written.
    Empty(Offset),
    /// The state is in the snapshot file of that offset.
    File(Offset),
}

/// The content of one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// The offset below which everything is synced.
    pub(super) recovery_point: Offset,
    /// First readable offset.
    pub(super) log_start: Offset,
    /// The log was closed; the active segment ends at the recovery point.
    pub(super) clean: bool,
    /// The *roll tag*: the name of a segment does not prove that the segments before it are synced.
    pub(super) has_unsynced_rolls: bool,
    /// Base offset of the active segment.
    pub(super) active_base: Offset,
    /// Valid bytes of the active segment up to the recovery point.
    pub(super) active_bytes: u64,
    /// First append to the active segment; none if it is empty.
    pub(super) first_append: Option<Timestamp>,
    /// Last append to the active segment.
    pub(super) last_append: Timestamp,
    pub(super) snapshot: SnapshotAt,
    /// The newest leader epochs.
    pub(super) epochs: Epochs,
    /// All below is compacted.
    pub(super) first_dirty: Offset,
    /// When the last of the tombstones that the last pass kept may go; none is never.
    pub(super) latest_horizon: Option<Timestamp>,
    /// The partition that the log belongs to.
    pub(super) identity: Option<LogIdentity>,
    /// The CRC of the active segment's first batch, once that is synced.
    pub(super) first_crc: Option<u32>,
    /// The last high watermark that the log was given.
    pub(super) high_watermark: Option<Offset>,
    /// The offset after the last tombstone or marker that a compaction removed because its time was over.
    pub(super) dropped_end: Option<Offset>,
    /// What compaction has removed.
    pub(super) removal: Option<Removal>,
    /// The first offset that is known to be lost.
    pub(super) damaged_from: Option<Offset>,
}

impl Checkpoint {
    /// The checkpoint of an open log as it is now, without the roll tag.
    pub(super) fn of(state: &State, active: &Active, snapshot: SnapshotAt) -> Self {
        let compaction = state.compaction();
        Self {
            recovery_point: state.synced_end(),
            log_start: state.log_start(),
            clean: false,
            has_unsynced_rolls: false,
            active_base: active.segment.base_offset(),
            active_bytes: active.end.position,
            first_append: active.first_append,
            last_append: active.last_append,
            snapshot,
            epochs: state.epochs(),
            first_dirty: compaction.first_dirty,
            latest_horizon: compaction.latest_horizon,
            identity: state.identity,
            first_crc: active.first_crc,
            high_watermark: Some(state.high_watermark()),
            dropped_end: Some(compaction.dropped_end),
            removal: compaction.removal,
            damaged_from: state.damage().first().map(|damage| damage.from),
        }
    }
}

/// The checkpoint file. The slot that was synced last is never written over without a sync of the other one first.
#[derive(Default)]
pub(super) struct CheckpointFile {
    path: PathBuf,
    file: Option<Arc<dyn File>>,
    sequence: u64,
    /// The slot that may be written now.
    next_slot: u64,
    /// Whether the newest slot's log start may be on the disk in no slot yet.
    is_start_unsure: bool,
    /// Whether the newest slot that was read may be in the page cache alone, as after a kill.
    is_newest_unsure: bool,
    /// Whether the newest slot that was read has all epochs of the log.
    has_all_epochs: bool,
    /// Whether the checkpoint that was written last has the roll tag.
    has_roll_tag: bool,
    /// Whether all checkpoints that a power cut can leave as the newest have the roll tag.
    is_roll_tag_durable: bool,
}

impl CheckpointFile {
    /// The file as it will be when first written.
    pub(super) fn new(dir: &Path) -> Self {
        Self { path: dir.join(CHECKPOINT), ..Self::default() }
    }

    /// Reads the newest valid slot, if the file `exists` and has one.
    pub(super) fn open(state: &State, exists: bool) -> Result<(Self, Option<Checkpoint>), OpenError> {
        let mut this = Self::new(&state.dir);
        if !exists {
            return Ok((this, None));
        }
        let file = state.storage.open_existing(&this.path).map_err(StorageError::at("open", &this.path))?;
        let bytes = read_start(&*file, FILE_BYTES).map_err(StorageError::at("read", &this.path))?;
        let mut newest: Option<Checkpoint> = None;
        let mut starts = Vec::new();
        let mut damaged_slots = 0;
        for slot in 0..2 {
            let from = (slot * SLOT_STRIDE_BYTES) as usize;
            let slot_bytes = bytes.get(from..from + SLOT_BYTES);
            let is_unused = slot_bytes.is_none_or(|bytes| bytes.iter().all(|byte| *byte == 0));
            damaged_slots += usize::from(!is_unused);
            let Some(slot_bytes) = slot_bytes else { continue };
            let Some((sequence, checkpoint)) = decode(slot_bytes, &this.path)? else { continue };
            damaged_slots -= 1;
            starts.push(checkpoint.log_start);
            if newest.is_none() || sequence > this.sequence {
                this.sequence = sequence;
                this.next_slot = 1 - slot;
                newest = Some(checkpoint);
            }
        }
        // After a kill, the newest slot may be in the page cache alone. The other one was synced.
        this.is_start_unsure = starts.len() < 2 || starts[0] != starts[1];
        this.is_newest_unsure = newest.as_ref().is_some_and(|newest| !newest.clean);
        this.has_all_epochs = newest.is_some() && damaged_slots == 0;
        Ok((this, newest))
    }

    /// Whether a power cut could take back the log start that was read. A reader has seen it, so it must be saved.
    pub(super) fn is_start_unsure(&self) -> bool {
        self.is_start_unsure
    }

    /// Whether the epochs that were read are all of the log: an epoch is durable here before its first batch is
    /// written. Only where a slot is damaged a newer one may be missing.
    pub(super) fn has_all_epochs(&self) -> bool {
        self.has_all_epochs
    }

    /// Whether a recovery would find the roll tag, whenever the power fails.
    pub(super) fn is_roll_tag_durable(&self) -> bool {
        self.is_roll_tag_durable
    }

    /// Writes the checkpoint without a sync. A power cut may take it back to the last one that was synced.
    pub(super) fn note(&mut self, storage: &dyn Storage, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        if self.is_newest_unsure {
            self.sync(storage)?;
        }
        self.sequence += 1;
        self.has_roll_tag = checkpoint.has_unsynced_rolls;
        self.is_roll_tag_durable &= self.has_roll_tag;
        let bytes = encode(checkpoint, self.sequence);
        let file = self.file(storage)?;
        let position = self.next_slot * SLOT_STRIDE_BYTES;
        file.write_at(&[std::io::IoSlice::new(&bytes)], position).map_err(StorageError::at("write", &self.path))
    }

    /// Writes the checkpoint and syncs it. The name in the directory is the caller's duty.
    pub(super) fn save(&mut self, storage: &dyn Storage, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        self.note(storage, checkpoint)?;
        self.sync(storage)?;
        self.end_save();
        Ok(())
    }

    /// The first half of [`save`](Self::save). The caller syncs the file, and writes no other checkpoint before the
    /// second half.
    pub(super) fn begin_save(
        &mut self,
        storage: &dyn Storage,
        checkpoint: &Checkpoint,
    ) -> Result<Arc<dyn File>, StorageError> {
        self.note(storage, checkpoint)?;
        self.file(storage)
    }

    /// The second half of [`save`](Self::save), after the sync.
    pub(super) fn end_save(&mut self) {
        self.next_slot = 1 - self.next_slot;
        self.is_roll_tag_durable = self.has_roll_tag;
    }

    /// Makes both slots durable as they are.
    pub(super) fn sync(&mut self, storage: &dyn Storage) -> Result<(), StorageError> {
        self.file(storage)?.sync_data().map_err(StorageError::at("sync", &self.path))?;
        self.is_newest_unsure = false;
        Ok(())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens the file, so that the next checkpoint needs no file descriptor.
    pub(super) fn open_file(&mut self, storage: &dyn Storage) -> Result<(), StorageError> {
        self.file(storage).map(drop)
    }

    pub(super) fn is_open(&self) -> bool {
        self.file.is_some()
    }

    pub(super) fn close(&mut self) {
        self.file = None;
    }

    fn file(&mut self, storage: &dyn Storage) -> Result<Arc<dyn File>, StorageError> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let file = storage.open(&self.path).map_err(StorageError::at("open", &self.path))?;
        Ok(self.file.insert(file).clone())
    }
}

/// The epochs that a checkpoint's bytes know; none where no slot can be read.
pub(super) fn epochs_in(file: &dyn File, path: &Path) -> io::Result<Epochs> {
    let bytes = read_start(file, FILE_BYTES)?;
    let slots = [0, SLOT_STRIDE_BYTES as usize].map(|from| bytes.get(from..from + SLOT_BYTES));
    let valid = slots.into_iter().flatten().filter_map(|slot| decode(slot, path).ok().flatten());
    Ok(valid.max_by_key(|(sequence, _)| *sequence).map(|(_, checkpoint)| checkpoint.epochs).unwrap_or_default())
}

fn encode(checkpoint: &Checkpoint, sequence: u64) -> Vec<u8> {
    let (snapshot_flag, snapshot) = match checkpoint.snapshot {
        SnapshotAt::Unknown => (0, Offset(0)),
        SnapshotAt::Empty(offset) => (SNAPSHOT_EMPTY, offset),
        SnapshotAt::File(offset) => (SNAPSHOT_FILE, offset),
    };
    let clean_flag = if checkpoint.clean { CLEAN } else { 0 };
    let mut bytes = Vec::with_capacity(SLOT_BYTES);
    bytes.put_u32(MAGIC);
    bytes.put_u16(if checkpoint.has_unsynced_rolls { ROLL_TAG_VERSION } else { VERSION });
    bytes.put_u16(clean_flag | snapshot_flag);
    bytes.put_u64(sequence);
    bytes.put_u64(checkpoint.recovery_point.0);
    bytes.put_u64(checkpoint.log_start.0);
    bytes.put_u64(checkpoint.active_base.0);
    bytes.put_u64(checkpoint.active_bytes);
    bytes.put_i64(checkpoint.first_append.map_or(i64::MIN, |at| at.0));
    bytes.put_i64(checkpoint.last_append.0);
    bytes.put_u64(snapshot.0);
    let epochs = checkpoint.epochs.newest();
    bytes.put_u32(u32::try_from(epochs.len()).expect("at most EPOCHS_MAX"));
    for start in epochs {
        bytes.put_i32(start.epoch.0);
        bytes.put_u64(start.offset.0);
    }
    if let Some(removal) = checkpoint.removal
        && epochs.len() <= EPOCHS_BEFORE_REMOVAL
    {
        assert!(bytes.len() <= REMOVAL_AT, "the epochs end before the removal");
        bytes.resize(REMOVAL_AT, 0);
        bytes.put_u64(removal.end.0 + 1);
        bytes.put_u64(removal.tombstones_end.0);
        bytes.put_i64(removal.replaced_until.0);
    }
    assert!(bytes.len() <= OFFSETS_AT, "a checkpoint fits its slot");
    bytes.resize(OFFSETS_AT, 0);
    for offset in [checkpoint.high_watermark, checkpoint.dropped_end, checkpoint.damaged_from] {
        bytes.put_u64(offset.map_or(0, |offset| offset.0 + 1));
    }
    bytes.put_u32(checkpoint.first_crc.unwrap_or(NO_BATCH));
    LogIdentity::put(checkpoint.identity, &mut bytes);
    bytes.put_u64(checkpoint.first_dirty.0);
    bytes.put_i64(checkpoint.latest_horizon.map_or(NO_HORIZON, |horizon| horizon.0));
    bytes.put_u32(crc32c(&bytes));
    bytes
}

/// Decodes one slot; none if it is not valid.
fn decode(slot: &[u8], path: &Path) -> Result<Option<(u64, Checkpoint)>, OpenError> {
    let Some(body) = strip_crc(slot) else { return Ok(None) };
    let (body, mut compaction) = body.split_at(COMPACTION_AT);
    let (mut body, mut identity) = body.split_at(IDENTITY_AT);
    let removal_bytes = &body[REMOVAL_AT..];
    let mut offset_bytes = &body[OFFSETS_AT..];
    if body.get_u32() != MAGIC {
        return Ok(None);
    }
    let version = body.get_u16();
    if !(VERSION..=ROLL_TAG_VERSION).contains(&version) {
        return Err(OpenError::Inconsistent {
            path: path.display().to_string(),
            detail: format!("checkpoint version {version} is from a newer binary; this one knows {ROLL_TAG_VERSION}"),
        });
    }
    let flags = body.get_u16();
    let sequence = body.get_u64();
    let recovery_point = Offset(body.get_u64());
    let log_start = Offset(body.get_u64());
    let active_base = Offset(body.get_u64());
    let active_bytes = body.get_u64();
    let first_append = Some(body.get_i64()).filter(|at| *at != i64::MIN).map(Timestamp);
    let last_append = Timestamp(body.get_i64());
    let snapshot_offset = Offset(body.get_u64());
    let snapshot = match flags & (SNAPSHOT_EMPTY | SNAPSHOT_FILE) {
        SNAPSHOT_EMPTY => SnapshotAt::Empty(snapshot_offset),
        SNAPSHOT_FILE => SnapshotAt::File(snapshot_offset),
        _ => SnapshotAt::Unknown,
    };
    let count = body.get_u32() as usize;
    if body.len() < count.saturating_mul(12) {
        return Ok(None);
    }
    let starts = (0..count).map(|_| EpochStart { epoch: LeaderEpoch(body.get_i32()), offset: Offset(body.get_u64()) });
    let checkpoint = Checkpoint {
        high_watermark: take_offset(&mut offset_bytes, count),
        dropped_end: take_offset(&mut offset_bytes, count),
        damaged_from: take_offset(&mut offset_bytes, count),
        removal: if count <= EPOCHS_BEFORE_REMOVAL { decode_removal(removal_bytes) } else { None },
        recovery_point,
        log_start,
        clean: flags & CLEAN != 0,
        has_unsynced_rolls: version == ROLL_TAG_VERSION,
        active_base,
        active_bytes,
        first_append,
        last_append,
        snapshot,
        epochs: starts.collect(),
        first_dirty: Offset(compaction.get_u64()),
        latest_horizon: Some(compaction.get_i64()).filter(|horizon| *horizon != NO_HORIZON).map(Timestamp),
        first_crc: Some(identity.get_u32()).filter(|crc| *crc != NO_BATCH),
        identity: LogIdentity::take(&mut identity),
    };
    Ok(Some((sequence, checkpoint)))
}

/// Reads the next offset. Returns `None` if it is not known, or if an older release wrote so many epochs that they lie
/// here.
fn take_offset(offset_bytes: &mut &[u8], epoch_count: usize) -> Option<Offset> {
    let offset = offset_bytes.get_u64().checked_sub(1)?;
    if epoch_count <= EPOCHS_BEFORE_OFFSETS { Some(Offset(offset)) } else { None }
}

fn decode_removal(mut bytes: &[u8]) -> Option<Removal> {
    let end = Offset(bytes.get_u64().checked_sub(1)?);
    Some(Removal { end, tombstones_end: Offset(bytes.get_u64()), replaced_until: Timestamp(bytes.get_i64()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::epochs::EPOCHS_MAX;

    const EPOCHS_AT: usize = 72;

    fn checkpoint(epochs: i32) -> Checkpoint {
        let starts = (0..epochs)
            .map(|epoch| EpochStart { epoch: LeaderEpoch(epoch), offset: Offset(epoch.unsigned_abs().into()) });
        Checkpoint {
            recovery_point: Offset(90),
            log_start: Offset(3),
            clean: false,
            has_unsynced_rolls: epochs == 1,
            active_base: Offset(80),
            active_bytes: 700,
            first_append: None,
            last_append: Timestamp(5),
            snapshot: SnapshotAt::File(Offset(70)),
            epochs: starts.collect(),
            first_dirty: Offset(60),
            latest_horizon: None,
            identity: None,
            first_crc: Some(9),
            high_watermark: Some(Offset(0)),
            dropped_end: Some(Offset(40)),
            removal: Some(Removal { end: Offset(50), tombstones_end: Offset(30), replaced_until: Timestamp(4) }),
            damaged_from: None,
        }
    }

    fn read(mut slot: Vec<u8>) -> Checkpoint {
        slot.truncate(CRC_AT);
        slot.put_u32(crc32c(&slot));
        decode(&slot, Path::new("")).expect("is of this version").expect("is valid").1
    }

    #[test]
    fn a_checkpoint_is_read_back_with_as_many_epochs_as_it_can_have() {
        for epochs in [0, 1, i32::try_from(EPOCHS_MAX).expect("a few")] {
            assert_eq!(read(encode(&checkpoint(epochs), 1)), checkpoint(epochs));
        }
        // An older release kept more.
        for epochs in [29, 30] {
            assert_eq!(read(encode(&checkpoint(epochs), 1)), Checkpoint { removal: None, ..checkpoint(epochs) });
        }
    }

    #[test]
    fn what_an_older_program_did_not_write_is_not_known() {
        let [of_20, of_32] = [20, 32].map(|epochs| Checkpoint {
            high_watermark: None,
            dropped_end: None,
            removal: None,
            damaged_from: None,
            ..checkpoint(epochs)
        });
        let mut slot = encode(&checkpoint(20), 1);
        slot[REMOVAL_AT..IDENTITY_AT].fill(0);
        assert_eq!(read(slot), of_20);
        // Up to 32 epochs, the last of which lie where the three offsets are now.
        let mut slot = encode(&checkpoint(0), 1);
        slot[REMOVAL_AT..IDENTITY_AT].fill(0);
        let mut epochs = 32_u32.to_be_bytes().to_vec();
        for epoch in 0..32_u32 {
            epochs.put_u32(epoch);
            epochs.put_u64(epoch.into());
        }
        slot[EPOCHS_AT..EPOCHS_AT + epochs.len()].copy_from_slice(&epochs);
        assert_eq!(read(slot), of_32);
    }
}
