//! What the writer and the readers of one partition share: segments, marks, epochs and the damage that was found.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_model::{Offset, RateMeter, Timestamp, ordered};
use parking_lot::{Mutex, RwLock};

use super::checks::CheckTimes;
use super::compaction::Progress;
use super::epochs::Epochs;
use super::identity::LogIdentity;
use super::index::AppendSpan;
use super::segment::Segment;
use super::stable::Undecided;
use super::types::{Damage, PlantedFaults};
use crate::{EvictionCause, Storage, StorageError};

/// The maximum number of a partition's sealed segments whose file and index stay open.
pub(super) const OPEN_SEGMENTS_MAX: usize = 4;
/// The maximum distance between two entries of an index.
const INDEX_INTERVAL_BYTES_MAX: u64 = 64 << 10;
/// Fewest bytes between two entries of an index.
const INDEX_INTERVAL_BYTES_MIN: u64 = 256;
/// A small segment has small stretches: this part of it.
const INDEX_INTERVALS_PER_SEGMENT: u64 = 16;

/// The shared state of one partition's log.
pub(super) struct State {
    pub(super) storage: Arc<dyn Storage>,
    pub(super) dir: PathBuf,
    /// The partition that the log belongs to; none only in tests that write as older releases did.
    pub(super) identity: Option<LogIdentity>,
    pub(super) plants: PlantedFaults,
    /// Rising, the last one is active.
    segments: RwLock<Arc<Vec<Arc<Segment>>>>,
    log_start: AtomicU64,
    log_end: AtomicU64,
    synced_end: AtomicU64,
    /// The end of the last entry in the journal, or of an earlier one.
    journaled_end: AtomicU64,
    /// The journal's generation in which the log last had an entry.
    journal_generation: AtomicU64,
    /// Locked during a sync of records.
    has_sync_failed: Mutex<bool>,
    high_watermark: AtomicU64,
    undecided: Mutex<Undecided>,
    index_interval_bytes: AtomicU64,
    epochs: RwLock<Epochs>,
    compaction: Mutex<Progress>,
    /// Rising, without overlaps.
    damage: Mutex<Vec<Damage>>,
    /// Sealed segments that are open, the one used last in front.
    open_segments: Mutex<VecDeque<Arc<Segment>>>,
    pub(super) appends: Mutex<RecentAppends>,
    pub(super) checks: CheckTimes,
    pub(super) evictions: Mutex<Evictions>,
    /// Sockets may refer to the pages of the batches before this offset.
    lent_end: Mutex<Offset>,
}

/// When the log was appended to, for readers that must not wait for the writer.
#[derive(Default)]
pub(super) struct RecentAppends {
    /// Has the first offset of each append.
    pub(super) meter: RateMeter,
    /// The append times of the last segment that was appended to.
    pub(super) span: Option<AppendSpan>,
}

/// What the log has forgotten before its time, since it was opened.
#[derive(Default)]
pub(super) struct Evictions {
    /// The last id of an inlet: when it was appended, and why it was forgotten.
    pub(super) last_id: Option<(Timestamp, EvictionCause)>,
    /// The cause that the broker's log has not got yet.
    pub(super) unlogged: Option<EvictionCause>,
    pub(super) logged_at: Option<Timestamp>,
}

impl State {
    pub(super) fn new(
        storage: Arc<dyn Storage>,
        dir: PathBuf,
        identity: Option<LogIdentity>,
        plants: PlantedFaults,
    ) -> Self {
        Self {
            storage,
            dir,
            identity,
            plants,
            segments: RwLock::default(),
            log_start: AtomicU64::new(0),
            log_end: AtomicU64::new(0),
            synced_end: AtomicU64::new(0),
            journaled_end: AtomicU64::new(0),
            journal_generation: AtomicU64::new(0),
            has_sync_failed: Mutex::new(false),
            high_watermark: AtomicU64::new(0),
            undecided: Mutex::default(),
            index_interval_bytes: AtomicU64::new(INDEX_INTERVAL_BYTES_MAX),
            epochs: RwLock::default(),
            compaction: Mutex::default(),
            damage: Mutex::default(),
            open_segments: Mutex::default(),
            appends: Mutex::default(),
            checks: CheckTimes::default(),
            evictions: Mutex::default(),
            lent_end: Mutex::default(),
        }
    }

    /// The segments now. A reader keeps this list while the writer continues.
    pub(super) fn segments(&self) -> Arc<Vec<Arc<Segment>>> {
        self.segments.read().clone()
    }

    pub(super) fn set_segments(&self, segments: Vec<Arc<Segment>>) {
        *self.segments.write() = Arc::new(segments);
    }

    pub(super) fn push_segment(&self, segment: Arc<Segment>) {
        Arc::make_mut(&mut *self.segments.write()).push(segment);
    }

    /// Takes the segments that lie wholly below `start` out of the list.
    pub(super) fn take_segments_below(&self, start: Offset) -> Vec<Arc<Segment>> {
        let mut segments = self.segments.write();
        let sealed = segments.len().saturating_sub(1);
        let count = segments[..sealed].iter().take_while(|segment| segment.next_offset() <= start).count();
        let removed: Vec<_> = Arc::make_mut(&mut *segments).drain(..count).collect();
        self.open_segments.lock().retain(|open| removed.iter().all(|gone| !Arc::ptr_eq(gone, open)));
        removed
    }

    /// Continues with the segments that another state of the same directory has found. Readers of an old segment
    /// continue with the file that they have open, or change to the new segments.
    pub(super) fn adopt(&self, found: &Self) {
        self.with_epochs(|epochs| *epochs = found.epochs());
        let Progress { options, is_planned, .. } = self.compaction();
        self.with_compaction(|progress| *progress = Progress { options, is_planned, ..found.compaction() });
        let old = std::mem::replace(&mut *self.segments.write(), found.segments());
        self.open_segments.lock().clear();
        old.iter().for_each(|segment| segment.retire());
        found.damage().into_iter().for_each(|damage| self.report(damage));
    }

    /// Replaces segments that lie one after another in the list by one.
    pub(super) fn replace_segments(&self, old: &[Arc<Segment>], new: Arc<Segment>) {
        let mut segments = self.segments.write();
        let first = segments.binary_search_by_key(&new.base_offset(), |segment| segment.base_offset());
        let first = first.expect("the new segment begins where the first old one does");
        Arc::make_mut(&mut *segments).splice(first..first + old.len(), [new]);
        self.open_segments.lock().retain(|open| old.iter().all(|gone| !Arc::ptr_eq(gone, open)));
    }

    /// Notes that a sealed segment was used; the one that was not used for the longest time is closed.
    pub(super) fn note_used(&self, segment: &Arc<Segment>) {
        let segments = self.segments();
        let sealed = &segments[..segments.len().saturating_sub(1)];
        // One that retention or compaction has removed meanwhile is closed with its last reader.
        let index = sealed.binary_search_by_key(&segment.base_offset(), |other| other.base_offset());
        if index.is_err() || index.is_ok_and(|index| !Arc::ptr_eq(&sealed[index], segment)) {
            return;
        }
        let mut open = self.open_segments.lock();
        open.retain(|other| !Arc::ptr_eq(other, segment));
        open.push_front(segment.clone());
        if open.len() > OPEN_SEGMENTS_MAX
            && let Some(unused) = open.pop_back()
        {
            drop(open);
            unused.close();
        }
    }

    /// Closes all sealed segments that are open.
    pub(super) fn close_sealed(&self) {
        let open = std::mem::take(&mut *self.open_segments.lock());
        open.iter().for_each(|segment| segment.close());
    }

    /// Notes that a socket gets the pages of a segment, up to an offset. Returns false if the segment is being cut or
    /// replaced.
    pub(super) fn lend(&self, segment: &Segment, end: Offset) -> bool {
        let mut lent_end = self.lent_end.lock();
        *lent_end = end.max(*lent_end);
        !segment.is_replaced()
    }

    /// Whether sockets may refer to batches from `end` on, which the caller removes. Their segments must be retired.
    pub(super) fn take_lent_from(&self, end: Offset) -> bool {
        let mut lent_end = self.lent_end.lock();
        let is_lent = end < *lent_end;
        *lent_end = end.min(*lent_end);
        is_lent
    }

    pub(super) fn log_start(&self) -> Offset {
        Offset(self.log_start.load(Ordering::Acquire))
    }

    pub(super) fn set_log_start(&self, start: Offset) {
        self.log_start.store(start.0, Ordering::Release);
        self.damage.lock().retain(|damage| damage.to > start);
    }

    pub(super) fn log_end(&self) -> Offset {
        Offset(self.log_end.load(Ordering::Acquire))
    }

    pub(super) fn set_log_end(&self, end: Offset) {
        self.log_end.store(end.0, Ordering::Release);
    }

    /// All before this is known to be synced.
    pub(super) fn synced_end(&self) -> Offset {
        Offset(self.synced_end.load(Ordering::Acquire))
    }

    pub(super) fn set_synced_end(&self, end: Offset) {
        self.synced_end.store(end.0, Ordering::Release);
    }

    /// All before this is synced, or in the journal.
    pub(super) fn durable_end(&self) -> Offset {
        self.synced_end().max(Offset(self.journaled_end.load(Ordering::Acquire)))
    }

    pub(super) fn set_journaled_end(&self, end: Offset) {
        self.journaled_end.store(end.0, Ordering::Release);
    }

    /// Notes that the log gets an entry in this generation of the journal. Returns whether it is the first.
    pub(super) fn set_journal_generation(&self, generation: u64) -> bool {
        self.journal_generation.swap(generation, Ordering::AcqRel) != generation
    }

    /// Syncs the newest segment, unless the writer has synced all of it. The writer may append meanwhile.
    pub(super) fn sync_journaled(&self) -> Result<(), StorageError> {
        if self.synced_end() >= self.log_end() {
            return Ok(());
        }
        self.sync_segment(self.segments().last().expect("a log has a segment"))
    }

    /// Syncs a segment that is or was written to.
    pub(super) fn sync_segment(&self, segment: &Segment) -> Result<(), StorageError> {
        let file = segment.file(self)?;
        self.sync_exclusively(segment.log_path(), || file.sync_data())
    }

    /// Runs a sync that records depend on. The kernel reports a failure to only one of the threads that sync a file, so
    /// syncs run one at a time, and all fail after the first failure.
    pub(super) fn sync_exclusively(
        &self,
        path: &Path,
        sync: impl FnOnce() -> io::Result<()>,
    ) -> Result<(), StorageError> {
        let mut has_failed = self.has_sync_failed.lock();
        let synced = if *has_failed { Err(io::Error::other("an earlier sync has failed")) } else { sync() };
        synced.map_err(StorageError::at("sync", path)).inspect_err(|error| *has_failed = !error.is_out_of_files())
    }

    /// The last one that the log was given.
    pub(super) fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    pub(super) fn set_high_watermark(&self, high_watermark: Offset) {
        self.high_watermark.store(high_watermark.0, Ordering::Release);
    }

    pub(super) fn with_undecided<T>(&self, change: impl FnOnce(&mut Undecided) -> T) -> T {
        change(&mut self.undecided.lock())
    }

    /// The last stable offset if the high watermark is `bound`; none if the log must be read for it.
    pub(super) fn stable_at(&self, bound: Offset) -> Option<Offset> {
        let stable = self.with_undecided(|undecided| match self.plants.any_marker_ends {
            true => undecided.stable_at(bound.max(self.log_end())).map(|stable| stable.min(bound)),
            false => undecided.stable_at(bound),
        });
        stable.map(|stable| stable.max(self.log_start()))
    }

    /// The last stable offset of all that is written.
    pub(super) fn last_stable(&self) -> Offset {
        self.stable_at(self.log_end()).unwrap_or_else(|| self.log_start())
    }

    /// The last stable offset of all that is durable.
    pub(super) fn durable_stable(&self) -> Offset {
        self.stable_at(self.durable_end().min(self.log_end())).unwrap_or_else(|| self.log_start())
    }

    pub(super) fn index_interval_bytes(&self) -> u64 {
        self.index_interval_bytes.load(Ordering::Relaxed)
    }

    /// Fits the index to the size of segments.
    pub(super) fn set_segment_bytes(&self, segment_bytes: u64) {
        let interval = segment_bytes / INDEX_INTERVALS_PER_SEGMENT;
        let interval = interval.clamp(INDEX_INTERVAL_BYTES_MIN, INDEX_INTERVAL_BYTES_MAX);
        self.index_interval_bytes.store(interval, Ordering::Relaxed);
    }

    pub(super) fn epochs(&self) -> Epochs {
        self.epochs.read().clone()
    }

    pub(super) fn with_epochs<T>(&self, change: impl FnOnce(&mut Epochs) -> T) -> T {
        change(&mut self.epochs.write())
    }

    /// How far the log is compacted, and how it is to be.
    pub(super) fn compaction(&self) -> Progress {
        *self.compaction.lock()
    }

    pub(super) fn with_compaction<T>(&self, change: impl FnOnce(&mut Progress) -> T) -> T {
        change(&mut self.compaction.lock())
    }

    pub(super) fn damage_count(&self) -> usize {
        self.damage.lock().len()
    }

    /// Damage known so far.
    pub(super) fn damage(&self) -> Vec<Damage> {
        self.damage.lock().clone()
    }

    /// Forgets damage at or above the new end of the log.
    pub(super) fn cut_damage(&self, end: Offset) {
        self.damage.lock().retain(|damage| damage.from < end);
    }

    /// Removes damage that was given up: it is marked in the log now.
    pub(super) fn forget_damage(&self, lost: &[Damage]) {
        self.damage.lock().retain(|old| !lost.iter().any(|lost| lost.from <= old.from && old.to <= lost.to));
    }

    /// Notes damage; what is known already is not noted twice.
    pub(super) fn report(&self, new: Damage) {
        self.checks.forget();
        let mut all = self.damage.lock();
        if all.iter().any(|old| old.from <= new.from && new.to <= old.to) {
            return;
        }
        tracing::error!(dir = %self.dir.display(), from = %new.from, to = %new.to, "records are lost: their bytes are damaged");
        all.push(new);
        ordered::sort_by_key(&mut all, |damage| damage.from);
        let mut merged: Vec<Damage> = Vec::with_capacity(all.len());
        for damage in all.drain(..) {
            match merged.last_mut() {
                Some(last) if damage.from <= last.to => last.to = last.to.max(damage.to),
                _ => merged.push(damage),
            }
        }
        *all = merged;
    }
}
