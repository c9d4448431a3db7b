//! One segment: a log file with its index, both opened when first needed and closed again when others are needed more.
//!
//! The file is long because its methods share the log file and the index, which each of them may have to open.

mod transactions;

use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use levada_model::{Offset, Timestamp};
use parking_lot::{Mutex, RwLock};

use super::aborted::AbortedIndex;
use super::identity::{self, Origin};
use super::index::{AppendSpan, Index, IndexChunk};
use super::listing::Kind;
use super::state::State;
use super::walk::{BatchBoundary, Step, Walk};
use crate::storage::open_if_exists;
use crate::{Batch, BatchHeader, File, HEADER_BYTES, StorageError};

/// Bytes that a walk over a whole segment reads at a time.
pub(super) const WALK_WINDOW_BYTES: usize = 1 << 20;
/// How many wrong entries an index may have at its end before all of it is built again.
const STEPS_BACK_MAX: usize = 16;

/// A segment; shared by the writer and all readers.
pub(super) struct Segment {
    base_offset: Offset,
    log_path: PathBuf,
    index_path: PathBuf,
    extent: RwLock<Extent>,
    file: Mutex<Option<Arc<dyn File>>>,
    index: Mutex<Option<Index>>,
    /// Locked while those of earlier segments may be, never of later ones.
    aborted: Mutex<Option<AbortedIndex>>,
    facts: OnceLock<Facts>,
    hold: AtomicU8,
}

/// The segment's files have their final names. They may be closed, and opened when they are needed.
const FREE: u8 = 0;
/// The segment's files are about to get their final names, or are not synced. They stay open.
const PINNED: u8 = 1;
/// The segment's file names now belong to another segment. Open files are still read, but none is opened any more.
const REPLACED: u8 = 2;

/// How far a segment reaches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// Valid bytes; none until the length of a sealed file was read.
    pub(super) bytes: Option<u64>,
    /// The offset after the segment's last offset.
    pub(super) next_offset: Offset,
}

/// What retention needs to know of a sealed segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    /// The largest timestamp, or `None` if no batch of the segment can be read.
    pub(super) largest_timestamp: Option<Timestamp>,
    pub(super) last_append: Timestamp,
}

impl Facts {
    /// When the newest record was appended, by its own time or the broker's, whichever is later. A timestamp in the
    /// future does not count.
    pub(super) fn newest(&self, now: Timestamp) -> Timestamp {
        let largest = self.largest_timestamp.filter(|largest| *largest <= now);
        largest.map_or(self.last_append, |largest| largest.max(self.last_append))
    }
}

impl Segment {
    pub(super) fn new(dir: &Path, base_offset: Offset, extent: Extent) -> Self {
        Self {
            base_offset,
            log_path: Kind::Log.path(dir, base_offset),
            index_path: Kind::Index.path(dir, base_offset),
            extent: RwLock::new(extent),
            file: Mutex::new(None),
            index: Mutex::new(None),
            aborted: Mutex::new(None),
            facts: OnceLock::new(),
            hold: AtomicU8::new(FREE),
        }
    }

    /// A segment whose files lie under other names for now; they stay open until [`unpin`](Self::unpin).
    pub(super) fn pinned(
        state: &State,
        base_offset: Offset,
        extent: Extent,
        log_path: &Path,
        index_path: &Path,
    ) -> Result<Self, StorageError> {
        let segment = Self::new(&state.dir, base_offset, extent);
        let file = state.storage.open_existing(log_path).map_err(StorageError::at("open", log_path))?;
        segment.keep(file);
        let mut index = segment.index.lock();
        let mut read = segment.read_index_at(state, index_path)?;
        *segment.aborted.lock() = Some(segment.complete_aborted(state, read.take_aborted())?);
        *index = Some(segment.build_index(state, read)?);
        drop(index);
        segment.pin();
        Ok(segment)
    }

    /// Keeps its file open and its index in memory, until [`unpin`](Self::unpin).
    pub(super) fn pin(&self) {
        self.hold.store(PINNED, Ordering::Release);
    }

    /// Lets the segment's files be closed again.
    pub(super) fn unpin(&self) {
        self.hold.store(FREE, Ordering::Release);
    }

    /// Marks the segment as replaced, before another segment takes its file names. Readers continue with the file that
    /// is open, or change to the newer segments.
    pub(super) fn retire(&self) {
        let _opening = self.file.lock();
        self.hold.store(REPLACED, Ordering::Release);
    }

    pub(super) fn base_offset(&self) -> Offset {
        self.base_offset
    }

    pub(super) fn next_offset(&self) -> Offset {
        self.extent.read().next_offset
    }

    pub(super) fn log_path(&self) -> &Path {
        &self.log_path
    }

    pub(super) fn index_path(&self) -> &Path {
        &self.index_path
    }

    pub(super) fn file(&self, state: &State) -> Result<Arc<dyn File>, StorageError> {
        let mut open = self.file.lock();
        if let Some(file) = &*open {
            return Ok(file.clone());
        }
        let file = self.open_file(state)?;
        Ok(open.insert(file).clone())
    }

    /// Keeps the log file open that was just created.
    pub(super) fn keep(&self, file: Arc<dyn File>) {
        *self.file.lock() = Some(file);
    }

    /// Whether the log file is open.
    pub(super) fn is_open(&self) -> bool {
        self.file.lock().is_some()
    }

    /// Bytes of the log file that may hold batches.
    pub(super) fn bytes(&self, state: &State) -> Result<u64, StorageError> {
        if let Some(bytes) = self.extent.read().bytes {
            return Ok(bytes);
        }
        let open = self.file.lock();
        // All segments may be measured at once, so a file is not kept open for this.
        let file = match &*open {
            Some(file) => file.clone(),
            None => self.open_file(state)?,
        };
        drop(open);
        let bytes = file.len().map_err(StorageError::at("measure", &self.log_path))?;
        self.extent.write().bytes = Some(bytes);
        Ok(bytes)
    }

    /// Closes the open file and keeps the index. Readers that still hold the file continue.
    pub(super) fn close_file(&self) {
        if self.hold.load(Ordering::Acquire) != PINNED {
            *self.file.lock() = None;
        }
    }

    /// Closes the file and drops the index. Readers that still have the file open continue.
    pub(super) fn close(&self) {
        if self.hold.load(Ordering::Acquire) != PINNED {
            *self.file.lock() = None;
            *self.index.lock() = None;
            // Another thread may hold this lock and wait for a lock that this thread holds.
            if let Some(mut aborted) = self.aborted.try_lock() {
                *aborted = None;
            }
        }
    }

    /// A walk from `boundary` to the segment's end.
    pub(super) fn walk(
        &self,
        state: &State,
        boundary: BatchBoundary,
        window_bytes: usize,
    ) -> Result<Walk, StorageError> {
        // The bytes first: what is appended meanwhile is then beyond the walk's limit and its end.
        let file = self.file(state)?;
        self.bytes(state)?;
        let extent = *self.extent.read();
        let limit = extent.bytes.expect("measured above");
        Ok(Walk::new(file, boundary, limit, extent.next_offset, window_bytes).with_epochs(state.epochs()))
    }

    /// A walk that never waits for the disk, from a boundary at or before `offset`. It reads only one header at first.
    /// None unless the file is open and the index is loaded.
    pub(super) fn cached_walk(&self, state: &State, offset: Offset) -> Option<Walk> {
        let file = self.file.try_lock()?.clone()?;
        let boundary = self.index.try_lock()?.as_ref()?.holding(offset);
        let boundary = boundary.unwrap_or(BatchBoundary { position: 0, offset: self.base_offset });
        let extent = *self.extent.read();
        Some(Walk::new(file, boundary, extent.bytes?, extent.next_offset, 0).with_epochs(state.epochs()).only_cached())
    }

    /// The last boundary in the index that is at or before both a position and an offset. None unless the index is
    /// loaded.
    pub(super) fn last_boundary(&self, position: u64, offset: Offset) -> Option<BatchBoundary> {
        self.index.try_lock()?.as_ref()?.last_start(position, offset)
    }

    /// The time since which these bytes are known to be plain and intact. None unless the index is loaded.
    pub(super) fn checked_at(&self, positions: Range<u64>) -> Option<Timestamp> {
        self.index.try_lock()?.as_ref()?.checked_at(positions)
    }

    /// Notes what a walk has checked, unless that needs a wait.
    pub(super) fn note_checked(&self, state: &State, walk: &Walk) {
        // The writer changes the extent only while it has the index.
        if let Some(Some(index)) = self.index.try_lock().as_deref_mut()
            && let Some(bytes) = self.extent.read().bytes
        {
            index.note_checked(walk.plain_positions(), bytes, state.checks.time());
        }
    }

    /// A batch boundary at or before `offset`, proven in the log. A wrong index is built again.
    pub(super) fn locate(&self, state: &State, offset: Offset) -> Result<BatchBoundary, StorageError> {
        let start = BatchBoundary { position: 0, offset: self.base_offset };
        let Some(boundary) = self.with_index(state, |index| index.holding(offset))? else { return Ok(start) };
        if state.plants.trust_index || self.is_proven(state, boundary)? {
            return Ok(boundary);
        }
        tracing::warn!(path = %self.index_path.display(), %offset, "the index is wrong and is built again");
        self.rebuild_index(state)?;
        Ok(self.with_index(state, |index| index.holding(offset))?.unwrap_or(start))
    }

    /// Where the batch begins that holds `offset`, or that begins there.
    pub(super) fn boundary(&self, state: &State, offset: Offset) -> Result<BatchBoundary, StorageError> {
        let mut walk = self.walk(state, self.locate(state, offset)?, WALK_WINDOW_BYTES)?;
        loop {
            let before = walk.boundary();
            if before.offset >= offset {
                return Ok(before);
            }
            let step = walk.next().map_err(StorageError::at("read", &self.log_path))?;
            let is_beyond = walk.boundary().offset > offset;
            if step.is_none() || is_beyond || matches!(step, Some(Step::Gap(_)) if walk.is_stranded()) {
                return Ok(before);
            }
        }
    }

    /// Where the batch begins that holds the byte at `position`.
    pub(super) fn boundary_at(&self, state: &State, position: u64) -> Result<BatchBoundary, StorageError> {
        let near = self.with_index(state, |index| index.last_start(position, Offset(u64::MAX)))?;
        let from = self.locate(state, near.map_or(self.base_offset(), |start| start.offset))?;
        let mut walk = self.walk(state, from, WALK_WINDOW_BYTES)?;
        loop {
            let before = walk.boundary();
            let step = walk.next().map_err(StorageError::at("read", &self.log_path))?;
            let is_beyond = walk.boundary().position > position;
            if step.is_none() || is_beyond || matches!(step, Some(Step::Gap(_)) if walk.is_stranded()) {
                return Ok(before);
            }
        }
    }

    /// The first stretch that ends after `from` and claims a timestamp of `time` or later: its start, proven in the
    /// log, and the offset after its last.
    pub(super) fn stretch_reaching(
        &self,
        state: &State,
        time: Timestamp,
        from: Offset,
    ) -> Result<Option<(BatchBoundary, Offset)>, StorageError> {
        match self.with_index(state, |index| index.reaching(time, from, self.next_offset()))? {
            Some((start, _)) if !state.plants.trust_index && !self.is_proven(state, start)? => {
                self.rebuild_index(state)?;
                self.with_index(state, |index| index.reaching(time, from, self.next_offset()))
            }
            found => Ok(found),
        }
    }

    /// Builds the index again from the log, since an entry was wrong.
    pub(super) fn rebuild_index(&self, state: &State) -> Result<(), StorageError> {
        // The long walk runs without the lock, for which the writer would wait; then only what was appended meanwhile
        // is left to note.
        let built = self.build_index(state, Index::default())?;
        let mut index = self.index.lock();
        *index = Some(self.build_index(state, built)?);
        Ok(())
    }

    /// What retention needs to know; of a sealed segment only.
    pub(super) fn facts(&self, state: &State) -> Result<Facts, StorageError> {
        if let Some(facts) = self.facts.get() {
            return Ok(*facts);
        }
        let (largest_timestamp, span) = self.with_index(state, |index| (index.largest_timestamp(), index.span()))?;
        let last_append = match span {
            Some(span) => span.last,
            None => state.storage.modified(&self.log_path).map_err(StorageError::at("measure", &self.log_path))?,
        };
        Ok(*self.facts.get_or_init(|| Facts { largest_timestamp, last_append }))
    }

    /// Whether [`facts`](Self::facts) reads no file.
    pub(super) fn has_facts(&self) -> bool {
        self.facts.get().is_some()
    }

    /// Makes the index ready for [`extend`](Self::extend).
    pub(super) fn load_index(&self, state: &State) -> Result<(), StorageError> {
        self.with_aborted(state, |_| ())?;
        self.index(state).map(drop)
    }

    /// Notes batches that were written from `position` on; readers may see them from now on.
    pub(super) fn extend(&self, mut position: u64, batches: &[Batch], interval_bytes: u64, now: Timestamp) {
        let mut index = self.index.lock();
        let loaded = index.as_mut().expect("the writer loads the index first");
        let mut aborted = self.aborted.lock();
        let aborted = aborted.as_mut().expect("the writer loads it first");
        for batch in batches {
            loaded.note_written(position, batch.header(), interval_bytes, now);
            aborted.note(position, batch);
            position += batch.header().size_bytes as u64;
        }
        if let Some(last) = batches.last() {
            *self.extent.write() = Extent { bytes: Some(position), next_offset: last.header().next_offset() };
        }
    }

    /// What is not in the index file yet.
    pub(super) fn next_index_chunk(&self, state: &State, span: AppendSpan) -> Result<Option<IndexChunk>, StorageError> {
        self.load_index(state)?;
        let mut index = self.index(state)?;
        let loaded = index.as_mut().expect("loaded above");
        let mut aborted = self.aborted.lock();
        let aborted = aborted.as_mut().expect("the writer alone lets it go");
        let origin = if loaded.is_in_file() { None } else { self.origin(state)? };
        Ok(loaded.next_chunk(origin, self.base_offset, span, aborted))
    }

    /// Appends the chunk to the index file, if there is one. Returns that file.
    pub(super) fn write_index(&self, state: &State, chunk: Option<&IndexChunk>) -> Result<Arc<dyn File>, StorageError> {
        let file = state.storage.open(&self.index_path).map_err(StorageError::at("open", &self.index_path))?;
        if let Some(chunk) = chunk {
            chunk.write(&*file).map_err(StorageError::at("write", &self.index_path))?;
        }
        Ok(file)
    }

    /// How the segment is recognised; none if its first batch is missing or damaged.
    pub(super) fn origin(&self, state: &State) -> Result<Option<Origin>, StorageError> {
        let Some(identity) = state.identity else { return Ok(None) };
        let first = identity::first_crc(&*self.file(state)?).map_err(StorageError::at("read", &self.log_path))?;
        Ok(first.map(|first_crc| Origin { identity, first_crc }))
    }

    /// When the segment was appended to, as far as its index file knows.
    pub(super) fn span(&self, state: &State) -> Result<Option<AppendSpan>, StorageError> {
        Ok(self.read_index(state)?.span())
    }

    /// A batch boundary at or before `offset` that the index file names and the log proves, without reading all of
    /// either.
    pub(super) fn start_near(&self, state: &State, offset: Offset) -> Result<BatchBoundary, StorageError> {
        match self.read_index(state)?.holding(offset) {
            Some(boundary) if state.plants.trust_index || self.is_proven(state, boundary)? => Ok(boundary),
            _ => Ok(BatchBoundary { position: 0, offset: self.base_offset }),
        }
    }

    /// Calls `read` with the index. It must not read the log, since the writer may wait for the lock.
    fn with_index<T>(&self, state: &State, read: impl FnOnce(&Index) -> T) -> Result<T, StorageError> {
        self.index(state).map(|index| read(index.as_ref().expect("it is loaded")))
    }

    fn index(&self, state: &State) -> Result<parking_lot::MutexGuard<'_, Option<Index>>, StorageError> {
        let mut index = self.index.lock();
        if index.is_none() {
            let read = self.read_index(state)?;
            *index = Some(self.build_index(state, read)?);
        }
        Ok(index)
    }

    fn read_index(&self, state: &State) -> Result<Index, StorageError> {
        if self.is_replaced() {
            return Ok(Index::default());
        }
        self.read_index_at(state, &self.index_path)
    }

    fn read_index_at(&self, state: &State, path: &Path) -> Result<Index, StorageError> {
        let Some(file) = open_if_exists(&*state.storage, path)? else { return Ok(Index::default()) };
        let log_bytes = self.bytes(state)?;
        Index::read(&*file, state.identity, self.base_offset, log_bytes).map_err(StorageError::at("read", path))
    }

    /// Opens the log file. While the lock of [`file`](Self::file) is held, the name is this segment's.
    fn open_file(&self, state: &State) -> Result<Arc<dyn File>, StorageError> {
        let opened = match self.is_replaced() {
            true => Err(ErrorKind::NotFound.into()),
            false => state.storage.open_existing(&self.log_path),
        };
        opened.map_err(StorageError::at("open", &self.log_path))
    }

    /// Whether the segment's file names now belong to another segment.
    pub(super) fn is_replaced(&self) -> bool {
        self.hold.load(Ordering::Acquire) == REPLACED
    }

    /// Completes the index file's entries by a walk from the last one that the log proves.
    fn build_index(&self, state: &State, mut index: Index) -> Result<Index, StorageError> {
        let mut start = BatchBoundary { position: 0, offset: self.base_offset };
        for step in 0.. {
            let Some(last) = index.pop() else { break };
            if state.plants.trust_index || self.is_proven(state, last)? {
                start = last;
                break;
            }
            if step == STEPS_BACK_MAX {
                index = Index::default();
                break;
            }
        }
        let mut walk = self.walk(state, start, WALK_WINDOW_BYTES)?;
        while let Some(step) = walk.next().map_err(StorageError::at("read", &self.log_path))? {
            match step {
                Step::Batch(position, batch) => index.note(position, batch.header(), state.index_interval_bytes()),
                Step::Gap(damage) => state.report(damage),
            }
        }
        Ok(index)
    }

    /// Whether the log has the header of a batch with that offset there.
    fn is_proven(&self, state: &State, boundary: BatchBoundary) -> Result<bool, StorageError> {
        let file = self.file(state)?;
        let header = read_header(&*file, boundary.position).map_err(StorageError::at("read", &self.log_path))?;
        Ok(header.is_some_and(|header| header.base_offset == boundary.offset))
    }
}

/// The index of the segment that holds an offset, or of the first segment.
pub(super) fn index_holding(segments: &[Arc<Segment>], offset: Offset) -> usize {
    segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
}

/// Calls `each` with the batches from `from` on and below `to`, and with their positions. Damage is skipped.
pub(super) fn each_batch(
    state: &State,
    segments: &[Arc<Segment>],
    from: Offset,
    to: Offset,
    mut each: impl FnMut(u64, &Batch),
) -> Result<(), StorageError> {
    let first = index_holding(segments, from);
    for segment in segments[first..].iter().take_while(|segment| segment.base_offset < to) {
        let start = segment.locate(state, from.max(segment.base_offset))?;
        let mut walk = segment.walk(state, start, WALK_WINDOW_BYTES)?.until(to);
        while let Some(step) = walk.next().map_err(StorageError::at("read", &segment.log_path))? {
            match step {
                Step::Batch(position, batch) if batch.header().base_offset >= from => each(position, &batch),
                _ => (),
            }
        }
        state.note_used(segment);
    }
    Ok(())
}

/// The batch header at a position, if there is one. The batch is not checked.
pub(super) fn read_header(file: &dyn File, position: u64) -> io::Result<Option<BatchHeader>> {
    let mut head = [0; HEADER_BYTES];
    let have = file.read_at(&mut head, position)?;
    Ok(BatchHeader::parse(&head[..have]).ok())
}

/// Writes batches one after another from `position` on; returns how many bytes they are.
pub(super) fn write_batches(
    file: &dyn File,
    path: &Path,
    position: u64,
    batches: &[Batch],
) -> Result<u64, StorageError> {
    let parts: Vec<IoSlice<'_>> = batches.iter().map(|batch| IoSlice::new(batch.bytes())).collect();
    file.write_at(&parts, position).map_err(StorageError::at("write", path))?;
    Ok(parts.iter().map(|part| part.len() as u64).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::types::PlantedFaults;
    use crate::{BatchBuilder, DiskStorage, NewBatch, Storage};

    /// A segment file of one batch, at some base offset.
    fn write(path: &Path, base_offset: Offset) -> u64 {
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        builder.push(Timestamp(1), &levada_model::Record::default());
        let batch = builder.finish().expect("no codec").stamp(base_offset, levada_model::LeaderEpoch(0));
        let file = DiskStorage.open(path).expect("opens");
        write_batches(&*file, path, 0, &[batch]).expect("writes")
    }

    #[test]
    fn a_replaced_segment_can_be_read_where_it_is_open_and_nowhere_else() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = State::new(Arc::new(DiskStorage), dir.path().to_owned(), None, PlantedFaults::default());
        let bytes = write(&Kind::Log.path(dir.path(), Offset(0)), Offset(0));
        let [open, closed] =
            [(); 2].map(|()| Segment::new(dir.path(), Offset(0), Extent { bytes: None, next_offset: Offset(1) }));
        open.file(&state).expect("opens");
        [&open, &closed].iter().for_each(|segment| segment.retire());
        // Another segment gets the names.
        std::fs::remove_file(open.log_path()).expect("removes");
        write(open.log_path(), Offset(7));
        assert_eq!(open.locate(&state, Offset(0)).expect("reads").offset, Offset(0));
        assert_eq!(open.bytes(&state).expect("measures"), bytes);
        closed.file(&state).err().expect("is not its own any more");
        closed.bytes(&state).expect_err("is not its own any more");
        open.close();
        open.file(&state).err().expect("is closed now");
    }

    #[test]
    fn a_pinned_segment_stays_open_until_its_files_have_their_names() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = State::new(Arc::new(DiskStorage), dir.path().to_owned(), None, PlantedFaults::default());
        let other = dir.path().join("other");
        let no_index = dir.path().join("none");
        let bytes = Some(write(&other, Offset(0)));
        let extent = Extent { bytes, next_offset: Offset(1) };
        let segment = Segment::pinned(&state, Offset(0), extent, &other, &no_index).expect("opens");
        segment.close();
        segment.file(&state).expect("is still open");
        std::fs::rename(&other, segment.log_path()).expect("renames");
        segment.unpin();
        segment.close();
        assert!(!segment.is_open());
        segment.file(&state).expect("opens by its name");
    }
}
