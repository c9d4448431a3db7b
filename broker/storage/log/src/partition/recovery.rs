//! Opening a log: what lies in its directory, and where it truly ends.
//!
//! Below the recovery point nothing is ever cut: damage is reported, and the log continues after it. At and beyond it
//! the first byte that is not the next batch ends the log, in whichever segment. Every step can be repeated after a
//! crash in its middle. Reasons: `broker/docs/internals/formats/log-directory.md`. Not here: the scan of the segments
//! (`tail`).

mod tail;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use levada_model::{Offset, Timestamp};

use self::tail::{PassedRoll, Replay, Tail};
use super::active::Active;
use super::checkpoint::{Checkpoint, CheckpointFile, SnapshotAt};
use super::compaction;
use super::error::OpenError;
use super::identity;
use super::index::{AppendSpan, IndexChunk};
use super::listing::{Kind, Listing};
use super::segment::{Extent, Segment};
use super::snapshot;
use super::state::State;
use super::types::{Damage, Recovery};
use super::walk::BatchBoundary;
use crate::producers::Producers;
use crate::{Storage, StorageError};

/// What the writer continues with.
pub(super) struct RecoveredLog {
    pub(super) active: Active,
    pub(super) producers: Producers,
    pub(super) checkpoint: CheckpointFile,
    pub(super) snapshot: SnapshotAt,
    pub(super) snapshot_files: Vec<Offset>,
    pub(super) unsettled_rolls: Vec<UnsettledRoll>,
    /// The last high watermark that was noted, or the log end for an older release without replicas, which noted none.
    pub(super) high_watermark: Offset,
    /// Where records were known to be lost.
    pub(super) damaged_from: Option<Offset>,
    /// Whether there is a first segment and a checkpoint.
    pub(super) is_on_disk: bool,
    /// Whether the directory is as a clean close leaves it.
    pub(super) is_clean: bool,
}

/// A roll whose settlement a crash has interrupted. The records are synced now, and the writer does the rest.
pub(super) struct UnsettledRoll {
    /// The sealed segment, which is pinned.
    pub(super) segment: Arc<Segment>,
    pub(super) index: Option<IndexChunk>,
    /// The producers' state at its end, if any are remembered.
    pub(super) snapshot_bytes: Option<Vec<u8>>,
}

/// Opens what is in the state's directory, which is created if it is not there.
pub(super) fn open(
    state: &Arc<State>,
    now: Timestamp,
    trust_clean_marker: bool,
) -> Result<(RecoveredLog, Recovery), OpenError> {
    let listing = list_or_create(state)?;
    let (mut file, checkpoint) = CheckpointFile::open(state, listing.has_checkpoint)?;
    if let Some(checkpoint) = &checkpoint {
        state.with_compaction(|progress| {
            progress.first_dirty = checkpoint.first_dirty;
            progress.latest_horizon = checkpoint.latest_horizon;
            // An older release did not note it, and removed nothing beyond what is compacted.
            progress.dropped_end = checkpoint.dropped_end.unwrap_or(checkpoint.first_dirty);
            progress.removal = checkpoint.removal;
        });
    }
    if listing.segments.is_empty() && listing.swaps.is_empty() && checkpoint.is_none() {
        // Of a log that was about to start over. They would count as proof that all before them is here.
        for offset in &listing.snapshots {
            remove(&*state.storage, &Kind::Snapshot.path(&state.dir, *offset))?;
        }
        return Ok((fresh(state, file, now), Recovery { clean: trust_clean_marker, ..Recovery::default() }));
    }
    // This comes first: removing or cutting files of another partition would lose its records.
    let unknown = identity::check(state, &listing, checkpoint.as_ref())?;
    let has_all_epochs = file.has_all_epochs();
    let mut opening = Opening { state, listing, checkpoint, has_all_epochs, now, recovery: Recovery::default() };
    opening.remove_leftovers(&mut file)?;
    let found = opening.open(file, trust_clean_marker)?;
    let segments = state.segments();
    let sealed = &segments[..segments.len() - 1];
    let unknown = sealed.iter().filter(|segment| unknown.contains(&segment.base_offset()));
    unknown.for_each(|segment| identity::record(state, segment));
    Ok((found, opening.recovery))
}

/// Removes a file; a missing one is no error, since a crash may have happened between removal and its record.
pub(super) fn remove(storage: &dyn Storage, path: &Path) -> Result<(), StorageError> {
    match storage.remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.map_err(StorageError::at("remove", path)),
    }
}

fn list_or_create(state: &State) -> Result<Listing, StorageError> {
    match state.storage.list(&state.dir) {
        Ok(names) => Ok(Listing::of(names)),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            state.storage.create_dir(&state.dir).map_err(StorageError::at("create", &state.dir))?;
            if let Some(parent) = state.dir.parent() {
                state.storage.sync_dir(parent).map_err(StorageError::at("sync", parent))?;
            }
            Ok(Listing::default())
        }
        Err(error) => Err(StorageError::at("list", &state.dir)(error)),
    }
}

/// A log without a file: the first write creates them, so that an idle partition costs nothing.
fn fresh(state: &Arc<State>, checkpoint: CheckpointFile, now: Timestamp) -> RecoveredLog {
    RecoveredLog {
        active: begin(state, Offset(0), now),
        producers: Producers::default(),
        checkpoint,
        snapshot: SnapshotAt::Empty(Offset(0)),
        snapshot_files: Vec::new(),
        unsettled_rolls: Vec::new(),
        high_watermark: Offset(0),
        damaged_from: None,
        is_on_disk: false,
        is_clean: true,
    }
}

/// The first segment of a log that has none, only in memory yet.
pub(super) fn begin(state: &State, offset: Offset, now: Timestamp) -> Active {
    let segment = new_segment(state, offset);
    state.set_segments(vec![segment.clone()]);
    Active::new(segment, BatchBoundary { position: 0, offset }, None, now)
}

fn new_segment(state: &State, base_offset: Offset) -> Arc<Segment> {
    Arc::new(Segment::new(&state.dir, base_offset, Extent { bytes: Some(0), next_offset: base_offset }))
}

struct Opening<'a> {
    state: &'a Arc<State>,
    listing: Listing,
    checkpoint: Option<Checkpoint>,
    has_all_epochs: bool,
    now: Timestamp,
    recovery: Recovery,
}

impl Opening<'_> {
    /// Finishes or removes what a crash left: swaps of a compaction, files being written, segments below the log start,
    /// indexes without a segment.
    fn remove_leftovers(&mut self, file: &mut CheckpointFile) -> Result<(), StorageError> {
        let dir = &self.state.dir;
        let storage = &*self.state.storage;
        let epochs = self.checkpoint.as_ref().map(|checkpoint| checkpoint.epochs.clone()).unwrap_or_default();
        compaction::finish_all(storage, dir, &mut self.listing, &epochs)?;
        for name in self.listing.unfinished.drain(..) {
            remove(storage, &dir.join(name))?;
        }
        let log_start = self.log_start();
        let below = self.listing.segments.windows(2).take_while(|pair| pair[1] <= log_start).count();
        if below > 0 {
            // After a kill, the log start may not be durable yet.
            file.sync(storage)?;
        }
        for base in self.listing.segments.drain(..below) {
            remove(storage, &Kind::Log.path(dir, base))?;
        }
        for base in &self.listing.indexes {
            if self.listing.segments.binary_search(base).is_err() {
                remove(storage, &Kind::Index.path(dir, *base))?;
            }
        }
        Ok(())
    }

    /// Opens without a scan where both clean marks allow it, and recovers otherwise.
    fn open(&mut self, mut file: CheckpointFile, trust_clean_marker: bool) -> Result<RecoveredLog, OpenError> {
        if let Some(checkpoint) = self.checkpoint.clone().filter(|checkpoint| trust_clean_marker && checkpoint.clean)
            && let Some((active, producers)) = self.open_clean(&checkpoint)?
        {
            self.recovery.clean = true;
            let snapshot = checkpoint.snapshot;
            if self.is_identity_new() {
                let identity = self.state.identity;
                let first_crc = active.first_crc;
                file.note(&*self.state.storage, &Checkpoint { identity, first_crc, ..checkpoint })?;
                file.close();
            }
            return Ok(RecoveredLog {
                active,
                producers,
                checkpoint: file,
                snapshot,
                snapshot_files: std::mem::take(&mut self.listing.snapshots),
                unsettled_rolls: Vec::new(),
                high_watermark: checkpoint.high_watermark.unwrap_or(checkpoint.recovery_point),
                damaged_from: checkpoint.damaged_from,
                is_on_disk: true,
                is_clean: true,
            });
        }
        let found = self.recover(file)?;
        self.recovery.damage.iter().for_each(|damage| self.state.report(*damage));
        Ok(found)
    }

    /// Whether the checkpoint is from an older release, which did not write the partition.
    fn is_identity_new(&self) -> bool {
        self.state.identity.is_some() && self.checkpoint.as_ref().is_some_and(|noted| noted.identity.is_none())
    }

    /// Opens without a scan if the directory is as the clean checkpoint describes it.
    fn open_clean(&mut self, checkpoint: &Checkpoint) -> Result<Option<(Active, Producers)>, StorageError> {
        let end = BatchBoundary { position: checkpoint.active_bytes, offset: checkpoint.recovery_point };
        if self.listing.segments.last() != Some(&checkpoint.active_base) {
            return Ok(None);
        }
        let producers = match checkpoint.snapshot {
            SnapshotAt::Empty(offset) if offset == end.offset => Producers::default(),
            SnapshotAt::File(offset) if offset == end.offset => match snapshot::read(self.state, offset)? {
                Some(producers) => producers,
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        let segments =
            self.segments(&self.listing.segments, Extent { bytes: Some(end.position), next_offset: end.offset });
        let active = segments.last().expect("the listing has the active one").clone();
        let active_file = active.file(self.state)?;
        if active_file.len().map_err(StorageError::at("measure", active.log_path()))? != end.position {
            return Ok(None);
        }
        let first_crc = match checkpoint.first_crc {
            None => identity::first_crc(&*active_file).map_err(StorageError::at("read", active.log_path()))?,
            noted => noted,
        };
        // Idle partitions hold no file open.
        active.close();
        self.state.set_segments(segments);
        self.state.set_log_start(checkpoint.log_start);
        self.state.with_epochs(|epochs| *epochs = checkpoint.epochs.clone());
        let mut active = Active::new(active, end, checkpoint.first_append, checkpoint.last_append);
        active.first_crc = first_crc;
        Ok(Some((active, producers)))
    }

    fn recover(&mut self, mut file: CheckpointFile) -> Result<RecoveredLog, OpenError> {
        let log_start = self.log_start();
        let (producers_from, producers, snapshot) = self.newest_snapshot()?;
        let recovery_point = self.recovery_point(if producers.is_some() { producers_from } else { None });
        let replay_from = producers_from.unwrap_or(Offset(0));
        let mut replay =
            Replay { producers: producers.unwrap_or_default(), from: replay_from, now: self.now, rolls: Vec::new() };

        let noted = self.checkpoint.as_ref().map(|checkpoint| checkpoint.epochs.clone()).unwrap_or_default();
        self.state.with_epochs(|epochs| *epochs = noted);
        let mut segments = self.segments(&self.listing.segments, Extent { bytes: None, next_offset: Offset(u64::MAX) });
        if let Some(first) = segments.first().map(|segment| segment.base_offset()).filter(|first| *first > log_start) {
            self.recovery.damage.push(Damage { from: log_start, to: first });
        }
        let scan_from = replay_from.min(recovery_point);
        let end_least = recovery_point.max(log_start);
        let tail = if segments.is_empty() {
            if log_start < end_least {
                self.recovery.damage.push(Damage { from: log_start, to: end_least });
            }
            Tail::stranded(BatchBoundary { position: 0, offset: end_least })
        } else {
            self.scan(&mut file, &mut segments, scan_from, recovery_point, &mut replay)?
        };
        self.state.with_epochs(|epochs| epochs.cut(tail.end.offset.max(end_least)));
        self.state.set_log_start(log_start);
        self.finish(file, segments, tail, end_least, replay, snapshot)
    }

    fn has_unsynced_rolls(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.has_unsynced_rolls)
    }

    /// Prepares the settlements of the rolls that the scan has passed. Their last batches count as appended now.
    fn unsettled_rolls(&self, rolls: Vec<PassedRoll>) -> Result<Vec<UnsettledRoll>, StorageError> {
        let segments = self.state.segments();
        let mut unsettled = Vec::new();
        for PassedRoll { offset, snapshot_bytes } in rolls {
            let segment = segments[segments.partition_point(|segment| segment.base_offset() < offset) - 1].clone();
            segment.pin();
            let first = segment.span(self.state)?.map_or(self.now, |span| span.first);
            let index = segment.next_index_chunk(self.state, AppendSpan { first, last: self.now })?;
            unsettled.push(UnsettledRoll { segment, index, snapshot_bytes });
        }
        Ok(unsettled)
    }

    /// Makes what was found the state, and durable.
    fn finish(
        &mut self,
        file: CheckpointFile,
        mut segments: Vec<Arc<Segment>>,
        tail: Tail,
        end_least: Offset,
        replay: Replay,
        snapshot: SnapshotAt,
    ) -> Result<RecoveredLog, OpenError> {
        let log_start = self.state.log_start();
        let noted = self.checkpoint.as_ref();
        self.recovery.damage.retain(|damage| damage.to > log_start);
        let known_damage = noted.and_then(|noted| noted.damaged_from);
        let damaged_from = self.recovery.damage.iter().map(|damage| damage.from).chain(known_damage).min();
        let is_damage_new = damaged_from != known_damage;
        let end = if tail.end.offset < end_least || tail.is_stranded {
            // Nothing is written after damage in the same file: its end is not known, and an operator may want to read
            // it.
            BatchBoundary { position: 0, offset: tail.end.offset.max(end_least) }
        } else {
            tail.end
        };
        let is_new = end.position == 0 && segments.last().is_none_or(|newest| newest.base_offset() != end.offset);
        if is_new {
            let segment = new_segment(self.state, end.offset);
            let create = StorageError::at("create", segment.log_path());
            self.state.storage.open(segment.log_path()).map_err(create)?;
            segments.push(segment);
            self.state.storage.sync_dir(&self.state.dir).map_err(StorageError::at("sync", &self.state.dir))?;
        }
        let bases: Vec<_> = segments.iter().map(|segment| segment.base_offset()).collect();
        let segments = self.segments(&bases, Extent { bytes: Some(end.position), next_offset: end.offset });
        let segment = segments.last().expect("there is one, or one was created").clone();
        self.state.set_segments(segments);
        let (first_append, last_append) = self.append_times(&segment, end)?;
        if end.position == 0 {
            // Its entries for batches that were removed must not be used for the next ones.
            remove(&*self.state.storage, segment.index_path())?;
        }
        let first_crc = identity::first_crc(&*segment.file(self.state)?);
        let first_crc = first_crc.map_err(StorageError::at("read", segment.log_path()))?;
        // Idle partitions keep no file open.
        segment.close();
        let mut active = Active::new(segment, end, first_append, last_append);
        active.first_crc = first_crc;
        active.file_bytes += tail.zero_bytes;
        let mut found = RecoveredLog {
            active,
            producers: replay.producers,
            checkpoint: file,
            snapshot,
            snapshot_files: std::mem::take(&mut self.listing.snapshots),
            unsettled_rolls: self.unsettled_rolls(replay.rolls)?,
            high_watermark: noted.and_then(|noted| noted.high_watermark).unwrap_or(end.offset).min(end.offset),
            damaged_from,
            is_on_disk: true,
            is_clean: false,
        };
        let checkpoint = Checkpoint {
            recovery_point: end.offset,
            has_unsynced_rolls: !found.unsettled_rolls.is_empty(),
            high_watermark: Some(found.high_watermark),
            damaged_from,
            ..Checkpoint::of(self.state, &found.active, snapshot)
        };
        if is_new || is_damage_new || self.checkpoint.is_none() || found.checkpoint.is_start_unsure() {
            found.checkpoint.save(&*self.state.storage, &checkpoint)?;
            self.state.storage.sync_dir(&self.state.dir).map_err(StorageError::at("sync", &self.state.dir))?;
        } else if tail.is_changed || self.is_identity_new() {
            found.checkpoint.note(&*self.state.storage, &checkpoint)?;
        }
        found.checkpoint.close();
        Ok(found)
    }

    /// First readable offset: the checkpoint's, else the first segment's.
    fn log_start(&self) -> Offset {
        match &self.checkpoint {
            Some(checkpoint) => checkpoint.log_start,
            None => self.listing.segments.first().copied().unwrap_or_default(),
        }
    }

    /// All below is synced: by the checkpoint, by a snapshot (so was what it speaks of), and by the name of the newest
    /// segment (its predecessor was synced before). After unsynced rolls, only the name of the oldest one proves
    /// anything.
    fn recovery_point(&self, snapshot: Option<Offset>) -> Offset {
        let noted = self.checkpoint.as_ref().map(|checkpoint| checkpoint.recovery_point);
        let segments = &self.listing.segments;
        let named = if self.has_unsynced_rolls() { segments.first() } else { segments.last() };
        [noted, named.copied(), snapshot].into_iter().flatten().max().unwrap_or_default()
    }

    /// The newest state of the producers that can be read, and where it ends.
    fn newest_snapshot(&self) -> Result<(Option<Offset>, Option<Producers>, SnapshotAt), StorageError> {
        let noted = match self.checkpoint.as_ref().map(|checkpoint| checkpoint.snapshot) {
            Some(SnapshotAt::Empty(offset)) => Some(offset),
            _ => None,
        };
        for offset in self.listing.snapshots.iter().rev().filter(|offset| noted.is_none_or(|noted| **offset >= noted)) {
            if let Some(producers) = snapshot::read(self.state, *offset)? {
                return Ok((Some(*offset), Some(producers), SnapshotAt::File(*offset)));
            }
        }
        Ok((noted, None, noted.map_or(SnapshotAt::Unknown, SnapshotAt::Empty)))
    }

    /// The segments that begin at `bases`; each ends where the next begins, the last at `newest`.
    fn segments(&self, bases: &[Offset], newest: Extent) -> Vec<Arc<Segment>> {
        let ends = bases.iter().skip(1).map(|next| Extent { bytes: None, next_offset: *next }).chain([newest]);
        bases.iter().zip(ends).map(|(base, end)| Arc::new(Segment::new(&self.state.dir, *base, end))).collect()
    }

    /// First and last append to the active segment, as far as something remembers them.
    fn append_times(
        &self,
        segment: &Segment,
        end: BatchBoundary,
    ) -> Result<(Option<Timestamp>, Timestamp), StorageError> {
        if end.position == 0 {
            return Ok((None, self.now));
        }
        let noted = self.checkpoint.as_ref().filter(|checkpoint| checkpoint.active_base == segment.base_offset());
        let first = match noted.and_then(|checkpoint| checkpoint.first_append) {
            Some(first) => first,
            None => segment.span(self.state)?.map_or(self.now, |span| span.first),
        };
        Ok((Some(first), self.now))
    }
}
