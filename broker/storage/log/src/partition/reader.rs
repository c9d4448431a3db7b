//! Reads of a partition's log, by offset and by time.

mod cached;
mod gathering;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use levada_model::{LeaderEpoch, Offset, Timestamp, limits};

use super::aborted::AbortedInRange;
use super::error::ReadError;
use super::recovery;
use super::segment::{Segment, index_holding};
use super::state::State;
use super::types::{AbortedTransaction, Damage, PlantedFaults, ReadChunk};
use super::walk::{Step, WINDOW_BYTES_MIN, Walk};
use crate::{Batch, BatchHeader, DiskStorage, EvictionCause, RecordRef, StorageError};
use gathering::Gathering;

/// A reader of one partition's log; cheap to clone. Calls read files and so may block.
#[derive(Clone)]
pub struct LogReader {
    state: Arc<State>,
}

impl LogReader {
    pub(super) fn new(state: Arc<State>) -> Self {
        Self { state }
    }

    /// A reader of an empty log without files.
    pub fn empty() -> Self {
        let state = State::new(Arc::new(DiskStorage), PathBuf::new(), None, PlantedFaults::default());
        drop(recovery::begin(&state, Offset(0), Timestamp(0)));
        Self::new(Arc::new(state))
    }

    pub(super) fn state(&self) -> &Arc<State> {
        &self.state
    }

    /// Reads whole batches from the one that holds `from`, at least one if there is one below `bound`, else at most
    /// `max_bytes` of stored bytes. A batch's CRC is checked; damage is skipped and reported, never served. Batches
    /// without records are skipped, too. Where compaction has removed records, a batch has fewer records than offsets,
    /// perhaps none from `from` on.
    ///
    /// # Errors
    /// When `from` is below the log start or beyond `bound`, or the file system fails.
    pub fn read(&self, from: Offset, max_bytes: usize, bound: Offset) -> Result<ReadChunk, ReadError> {
        self.read_batches(from, max_bytes, bound, |header| header.record_count > 0)
    }

    /// Like [`read`](Self::read), but also lists the aborted transactions of the chunk. The bound must not be beyond
    /// the last stable offset. The chunk includes aborted records: leave them out, or return the list with it.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn read_committed(&self, from: Offset, max_bytes: usize, bound: Offset) -> Result<ReadChunk, ReadError> {
        self.unless_removed(from, |segments| {
            let mut chunk = self.read_segments(segments, from, max_bytes, bound, |header| header.record_count > 0)?;
            // Of the same segments: a compaction may remove aborted records together with their entry in the index.
            if chunk.batches.iter().any(|batch| batch.header().is_transactional()) {
                chunk.aborted = aborted_in(&self.state, segments, from, chunk.next_offset)?.aborted;
            }
            Ok(chunk)
        })
    }

    /// The records at some ascending offsets below `bound`, also those of open and aborted transactions. Unlike
    /// [`read`](Self::read), it reads only the headers of the batches between an index entry and a wanted batch.
    ///
    /// The list ends after `max_bytes` of batches, and before an offset that cannot be read. Only `read` tells why.
    pub fn records_at(&self, offsets: &[Offset], max_bytes: usize, bound: Offset) -> Vec<RecordRef> {
        let mut unread = &offsets[..offsets.partition_point(|offset| *offset < bound)];
        let mut found = Vec::new();
        let mut bytes = 0;
        while bytes < max_bytes
            && let Some(batch) = unread.first().and_then(|offset| self.batch_holding(*offset))
            && let Ok(records) = batch.records()
        {
            let wanted;
            (wanted, unread) = unread.split_at(unread.partition_point(|offset| *offset < batch.header().next_offset()));
            found.extend(records.map_while(Result::ok).filter(|read| wanted.binary_search(&read.offset).is_ok()));
            bytes += batch.header().size_bytes;
        }
        found
    }

    /// Reads batches as they are stored, for the log of a follower
    /// ([`PartitionLog::append_stored`](crate::PartitionLog::append_stored)): also those without records, and those
    /// that stand for lost ones. It may begin at [`first_stored`](Self::first_stored).
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn read_stored(&self, from: Offset, max_bytes: usize, bound: Offset) -> Result<ReadChunk, ReadError> {
        let log_start = self.log_start();
        let is_start = from < log_start && from >= self.first_stored()?;
        self.read_batches(if is_start { log_start } else { from }, max_bytes, bound, |_| true)
    }

    /// The first offset of the batch that holds the log start, from which a follower can copy the log.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn first_stored(&self) -> Result<Offset, ReadError> {
        self.batch_start(Offset(0))
    }

    /// The first offset of the batch that holds `offset`, or the log start if that is later. At most the log end.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn batch_start(&self, offset: Offset) -> Result<Offset, ReadError> {
        let offset = offset.min(self.state.log_end()).max(self.log_start());
        if offset >= self.state.log_end() {
            return Ok(offset);
        }
        let first = self.header_at(offset)?.map(|header| header.base_offset);
        Ok(first.map_or(offset, |first| first.min(offset)))
    }

    /// All aborted transactions with offsets from `from` on and below `to`, by their first offsets; their markers count
    /// among their offsets. Complete below the last stable offset; what is open beyond it is not aborted yet.
    ///
    /// # Errors
    /// When `from` is below the log start, or the file system fails.
    pub fn aborted(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTransaction>, ReadError> {
        self.unless_removed(from, |segments| Ok(aborted_in(&self.state, segments, from, to)?.aborted))
    }

    fn batch_holding(&self, offset: Offset) -> Option<Batch> {
        let segments = self.state.segments();
        let segment = segment_at(&segments, offset)?;
        let boundary = segment.locate(&self.state, offset).ok()?;
        self.state.note_used(segment);
        let mut walk = segment.walk(&self.state, boundary, 0).ok()?;
        walk.skip_unchecked(|after| after.offset <= offset)?;
        walk.next_intact().ok()?
    }

    /// Reads the batches that are wanted, by their headers, and skips the others.
    fn read_batches(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        is_wanted: fn(&BatchHeader) -> bool,
    ) -> Result<ReadChunk, ReadError> {
        self.unless_removed(from, |segments| self.read_segments(segments, from, max_bytes, bound, is_wanted))
    }

    fn read_segments(
        &self,
        segments: &[Arc<Segment>],
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        is_wanted: fn(&BatchHeader) -> bool,
    ) -> Result<ReadChunk, ReadError> {
        let end = bound.min(self.state.log_end());
        if from > end {
            return Err(ReadError::BeyondEnd { requested: from, end });
        }
        let mut gathering = Gathering::new(from, max_bytes, end, is_wanted);
        for (segment, first) in from_offset(segments, from) {
            if gathering.chunk.next_offset < first {
                let missing = Damage { from: gathering.chunk.next_offset, to: first };
                self.state.report(missing);
                gathering.skip(missing);
            }
            if !self.gather(segment, &mut gathering)? {
                break;
            }
        }
        Ok(gathering.chunk)
    }

    /// Offset and timestamp of the first record below `bound` whose timestamp is `time` or later (Kafka's
    /// `offsetsForTimes`), if any. Markers are not records.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn offset_for_time(&self, time: Timestamp, bound: Offset) -> Result<Option<(Offset, Timestamp)>, ReadError> {
        self.first_record_since(time, bound, |_, _| Ok(true))
    }

    /// Like [`offset_for_time`](Self::offset_for_time), but skips aborted records. The bound must not be beyond the
    /// last stable offset.
    ///
    /// # Errors
    /// As [`offset_for_time`](Self::offset_for_time).
    pub fn committed_offset_for_time(
        &self,
        time: Timestamp,
        bound: Offset,
    ) -> Result<Option<(Offset, Timestamp)>, ReadError> {
        self.first_record_since(time, bound, |segments, header| {
            if !header.is_transactional() {
                return Ok(true);
            }
            let found = aborted_in(&self.state, segments, header.base_offset, header.next_offset())?;
            Ok(!found.aborted.iter().any(|aborted| aborted.holds(header)))
        })
    }

    fn first_record_since(
        &self,
        time: Timestamp,
        bound: Offset,
        counts: impl Fn(&[Arc<Segment>], &BatchHeader) -> Result<bool, StorageError>,
    ) -> Result<Option<(Offset, Timestamp)>, ReadError> {
        let start = self.state.log_start();
        let end = bound.min(self.state.log_end());
        self.unless_removed(start, |segments| {
            for (segment, _) in from_offset(segments, start) {
                if segment.base_offset() >= end {
                    break;
                }
                let found = self.first_at(segment, time, start..end, |header| {
                    Ok(!header.is_control() && counts(segments, header)?)
                })?;
                if found.is_some() {
                    return Ok(found);
                }
            }
            Ok(None)
        })
    }

    /// Why the log has forgotten ids of inlets that it should still know at this time, if it has since it was opened.
    pub fn forgotten_ids(&self, now: Timestamp) -> Option<EvictionCause> {
        let (appended, cause) = self.state.evictions.lock().last_id?;
        (now.0.saturating_sub(appended.0) <= limits::INLET_ID_MS).then_some(cause)
    }

    /// First readable offset now.
    pub fn log_start(&self) -> Offset {
        self.state.log_start()
    }

    /// The offset after the last one written, synced or not.
    pub fn log_end(&self) -> Offset {
        self.state.log_end()
    }

    /// Bytes of all log segments (valid bytes, without zeros written ahead or indexes). A file that cannot be measured
    /// counts nothing.
    pub fn size_bytes(&self) -> u64 {
        self.state.segments().iter().map(|segment| segment.bytes(&self.state).unwrap_or(0)).sum()
    }

    /// The leader epoch in force at `offset`, or none before the first (KIP-101).
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        // What is not kept is in the log itself, at its end in the last batch.
        self.state.epochs().at(offset).or_else(|| {
            let last = Offset(self.state.log_end().0.saturating_sub(1));
            let at = offset.max(self.state.log_start()).min(last);
            let chunk = self.read_batches(at, 1, at.advance(1), |_| true).ok()?;
            let batch = chunk.batches.first().filter(|batch| batch.header().base_offset <= offset)?;
            Some(batch.header().leader_epoch)
        })
    }

    /// The header of the batch that holds an offset, also where compaction has left none of its records.
    ///
    /// # Errors
    /// When the offset is below the log start or beyond the log end, or the file system fails.
    pub fn header_at(&self, offset: Offset) -> Result<Option<BatchHeader>, ReadError> {
        let chunk = self.read_batches(offset, 1, offset.advance(1), |_| true)?;
        Ok(chunk.batches.first().map(|batch| *batch.header()))
    }

    /// How many stretches of damage are known so far.
    pub fn damage_count(&self) -> usize {
        self.state.damage_count()
    }

    /// Damage known so far.
    pub fn damage(&self) -> Vec<Damage> {
        self.state.damage()
    }

    /// Runs `read` over the segments; again if retention removed one meanwhile.
    pub(super) fn unless_removed<T>(
        &self,
        from: Offset,
        mut read: impl FnMut(&[Arc<Segment>]) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        loop {
            // The log start moves before segments are removed. So what is not below it is in these.
            let segments = self.state.segments();
            let log_start = self.state.log_start();
            if from < log_start {
                return Err(ReadError::BelowStart { requested: from, log_start });
            }
            match read(&segments) {
                Err(ReadError::Storage(_)) if !Arc::ptr_eq(&segments, &self.state.segments()) => (),
                done => return done,
            }
        }
    }

    /// Estimates where the bytes end that a read needs of a segment, whose walk is at a boundary that the index has
    /// returned. The last wanted batch may reach further.
    fn wanted_end(&self, segment: &Segment, walk: &Walk, gathering: &Gathering) -> u64 {
        // All batches of a stretch begin within this distance from its start.
        let interval = self.state.index_interval_bytes();
        let start = walk.boundary();
        let skipped_max = if start.offset < gathering.chunk.next_offset { interval } else { 0 };
        let bytes_max = skipped_max.saturating_add(gathering.bytes_left() as u64);
        let position_max = start.position.saturating_add(bytes_max);
        let wants_all = gathering.end >= segment.next_offset() && walk.bytes_left() <= bytes_max;
        match segment.last_boundary(position_max, gathering.end) {
            Some(last) if last.offset == gathering.end => last.position,
            Some(last) if !wants_all => position_max.min(last.position + interval),
            _ => position_max,
        }
    }

    /// Adds the batches of one segment; false once the chunk is complete.
    fn gather(&self, segment: &Arc<Segment>, gathering: &mut Gathering) -> Result<bool, ReadError> {
        if gathering.is_complete() {
            return Ok(false);
        }
        let boundary = segment.locate(&self.state, gathering.chunk.next_offset)?;
        self.state.note_used(segment);
        let mut walk = segment.walk(&self.state, boundary, 0)?;
        let has_more = self.gather_from(segment, &mut walk, gathering)?;
        segment.note_checked(&self.state, &walk);
        #[cfg(target_os = "linux")]
        if gathering.is_large_and_unfinished() {
            walk.read_ahead();
        }
        Ok(has_more)
    }

    fn gather_from(&self, segment: &Segment, walk: &mut Walk, gathering: &mut Gathering) -> Result<bool, ReadError> {
        let wanted_end = self.wanted_end(segment, walk, gathering);
        loop {
            walk.set_window_end(wanted_end);
            // A batch that does not fit is not fetched.
            if !gathering.chunk.batches.is_empty() {
                let header = walk.next_header().map_err(StorageError::at("read", segment.log_path()))?;
                if header.is_some_and(|header| !gathering.has_room_for(&header)) {
                    return Ok(false);
                }
            }
            let step = walk.next().map_err(StorageError::at("read", segment.log_path()))?;
            let Some(step) = step else { return Ok(true) };
            match step {
                // The log was cut, or this segment compacted: the next read gets the segments that are there now.
                Step::Gap(_) if segment.is_replaced() => return Ok(false),
                Step::Gap(damage) => {
                    self.state.report(damage);
                    gathering.skip(damage);
                }
                Step::Batch(_, batch) if batch.header().is_lost() && !(gathering.is_wanted)(batch.header()) => {
                    gathering.skip(Damage { from: batch.header().base_offset, to: batch.header().next_offset() });
                }
                Step::Batch(_, batch) => {
                    if !gathering.take(batch) {
                        return Ok(false);
                    }
                }
            }
            if gathering.is_complete() {
                return Ok(false);
            }
        }
    }

    /// The first record of one segment with a timestamp of `time` or later, within some offsets and in a batch that
    /// counts.
    fn first_at(
        &self,
        segment: &Arc<Segment>,
        time: Timestamp,
        within: Range<Offset>,
        counts: impl Fn(&BatchHeader) -> Result<bool, StorageError>,
    ) -> Result<Option<(Offset, Timestamp)>, ReadError> {
        let Range { start, end } = within;
        let mut from = start;
        let mut is_rebuilt = false;
        loop {
            let stretch = segment.stretch_reaching(&self.state, time, from)?;
            self.state.note_used(segment);
            let Some((boundary, stretch_end)) = stretch else { return Ok(None) };
            let mut walk = segment.walk(&self.state, boundary, WINDOW_BYTES_MIN)?;
            let mut is_reached = false;
            while walk.boundary().offset < stretch_end.min(end) {
                match walk.next().map_err(StorageError::at("read", segment.log_path()))? {
                    None => break,
                    Some(Step::Gap(damage)) => self.state.report(damage),
                    Some(Step::Batch(_, batch)) if batch.header().max_timestamp < time => (),
                    Some(Step::Batch(_, batch)) => {
                        is_reached = true;
                        if counts(batch.header())?
                            && let Some(found) = first_record_at(&batch, time, start)
                        {
                            return Ok(Some(found).filter(|(offset, _)| *offset < end));
                        }
                    }
                }
            }
            if is_reached || is_rebuilt || walk.boundary().offset >= end {
                from = stretch_end;
            } else {
                // The index claimed a timestamp that the log does not have.
                segment.rebuild_index(&self.state)?;
                is_rebuilt = true;
            }
        }
    }
}

/// All aborted transactions with offsets from `from` on and below `to`, by their first offsets.
pub(super) fn aborted_in(
    state: &State,
    segments: &[Arc<Segment>],
    from: Offset,
    to: Offset,
) -> Result<AbortedInRange, StorageError> {
    let mut found = AbortedInRange::default();
    if from >= to {
        return Ok(found);
    }
    let stable = state.last_stable();
    let mut undecided = Vec::new();
    for (segment, _) in from_offset(segments, from) {
        let is_all = segment.with_aborted(state, |aborted| {
            undecided = if to <= stable { aborted.open().below(to).collect() } else { Vec::new() };
            aborted.gather(from, to, segment.next_offset(), &mut found)
        })?;
        state.note_used(segment);
        if is_all {
            undecided.clear();
            break;
        }
    }
    // Below the last stable offset nothing is open, so these markers are lost. It is not known how they ended.
    let last_offset = Offset(to.0 - 1);
    for (first_offset, producer_id) in undecided {
        found.push(AbortedTransaction { first_offset, last_offset, producer_id }, true);
    }
    found.aborted.sort_unstable();
    Ok(found)
}

/// The segment that holds an offset.
pub(super) fn segment_at(segments: &[Arc<Segment>], offset: Offset) -> Option<&Arc<Segment>> {
    from_offset(segments, offset).next().filter(|(_, first)| *first == offset).map(|(segment, _)| segment)
}

/// The segments from the one that holds `from` on, each with its first offset that counts.
fn from_offset(segments: &[Arc<Segment>], from: Offset) -> impl Iterator<Item = (&Arc<Segment>, Offset)> {
    let relevant = &segments[index_holding(segments, from)..];
    relevant.iter().map(move |segment| (segment, segment.base_offset().max(from)))
}

/// The first record from `start` on with a timestamp of `time` or later.
fn first_record_at(batch: &Batch, time: Timestamp, start: Offset) -> Option<(Offset, Timestamp)> {
    let records = match batch.records() {
        Ok(records) => records,
        Err(error) => {
            tracing::warn!(base_offset = %batch.header().base_offset, %error, "records cannot be decompressed");
            return None;
        }
    };
    records
        .map_while(Result::ok)
        .find(|record| record.timestamp >= time && record.offset >= start)
        .map(|record| (record.offset, record.timestamp))
}
