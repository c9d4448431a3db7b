//! How large and how old the parts of a log are, and how far retention would move its start. Not here: the removal
//! (`writer`).

use std::sync::Arc;

use levada_model::{Offset, RateMeter, Timestamp};

use super::error::ReadError;
use super::reader::LogReader;
use super::segment::{Segment, index_holding};
use super::state::State;
use crate::StorageError;

/// How much of a log retention keeps. None is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// The oldest segments go while all hold more.
    pub bytes: Option<u64>,
    /// A segment goes if its last append is older, and its largest timestamp is also older or in the future.
    pub ms: Option<i64>,
}

/// A segment as retention sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentExtent {
    /// The first offset.
    pub base: Offset,
    /// The offset after the last.
    pub end: Offset,
    pub bytes: u64,
    /// The time from which the segment's age counts.
    pub newest: Timestamp,
}

impl LogReader {
    /// How fast the end of the log moves. The meter has the first offset of each append. Does not block.
    pub fn append_meter(&self) -> RateMeter {
        self.state().appends.lock().meter.clone()
    }

    /// When the last batch was written; none if that was before the log was opened, and in an older segment. Does not
    /// block.
    pub fn last_append(&self) -> Option<Timestamp> {
        self.state().appends.lock().span.map(|span| span.last)
    }

    /// The segments from the one that holds `from` up to the active one, and the first append to that, or `now` if it
    /// is empty. It reads the index of each sealed segment once.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn extents(&self, from: Offset, now: Timestamp) -> Result<(Vec<SegmentExtent>, Timestamp), ReadError> {
        let state = self.state();
        self.unless_removed(Offset(u64::MAX), |segments| {
            let (active, sealed) = segments.split_last().expect("a log has a segment");
            let mut extents = Vec::new();
            for segment in sealed.iter().filter(|segment| segment.next_offset() > from) {
                let opens_files = !segment.has_facts();
                extents.push(extent(state, segment, segment.facts(state)?.newest(now))?);
                if opens_files {
                    state.note_used(segment);
                }
            }
            let span = match state.appends.lock().span {
                Some(span) if active.next_offset() > active.base_offset() => Some(span),
                _ => None,
            };
            extents.push(extent(state, active, span.map_or(now, |span| span.last))?);
            Ok((extents, span.map_or(now, |span| span.first)))
        })
    }

    /// The first offset of the active segment, which retention never passes.
    pub fn active_base(&self) -> Offset {
        self.state().segments().last().expect("a log has a segment").base_offset()
    }

    /// The bytes of the batch that holds `offset`, and of all later ones. Below the log start it counts from there.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn size_bytes_from(&self, offset: Offset) -> Result<u64, ReadError> {
        let from = offset.max(self.log_start());
        self.unless_removed(Offset(u64::MAX), |segments| {
            Ok(segments.iter().map(|segment| bytes_from(self.state(), segment, from)).sum::<Result<u64, _>>()?)
        })
    }

    /// The first and the last append of the segments that hold the offsets from `from` on and below `to`. The last one
    /// of the active segment is `now`.
    ///
    /// # Errors
    /// When `from` is below the log start, or the file system fails.
    pub fn append_times(&self, from: Offset, to: Offset, now: Timestamp) -> Result<(Timestamp, Timestamp), ReadError> {
        self.unless_removed(from, |segments| {
            let first = index_holding(segments, from);
            let last = segments.partition_point(|segment| segment.base_offset() < to).saturating_sub(1);
            let last_append =
                if last + 1 < segments.len() { segments[last].facts(self.state())?.last_append } else { now };
            self.state().note_used(&segments[last]);
            let span = segments[first].span(self.state())?;
            Ok((span.map_or(last_append, |span| span.first.min(last_append)), last_append))
        })
    }

    /// How far these limits move the log start, if at all: to the end of a sealed segment, and never beyond
    /// `removable_end`. Only the bytes from `counted_from` on count.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn retention_start(
        &self,
        limits: RetentionLimits,
        now: Timestamp,
        counted_from: Offset,
        removable_end: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        let state = self.state();
        let segments = self.state().segments();
        let sealed = &segments[..segments.len() - 1];
        let mut total = match limits.bytes {
            Some(_) if !sealed.is_empty() => {
                segments.iter().map(|segment| bytes_from(state, segment, counted_from)).sum::<Result<u64, _>>()?
            }
            _ => 0,
        };
        let mut start = None;
        for segment in sealed.iter().take_while(|segment| segment.next_offset() <= removable_end) {
            let is_too_much = limits.bytes.is_some_and(|most| total > most);
            if !is_too_much && segment.next_offset() > counted_from && !is_too_old(state, segment, now, limits.ms)? {
                break;
            }
            total = total.saturating_sub(bytes_from(state, segment, counted_from)?);
            start = Some(segment.next_offset());
        }
        Ok(start)
    }

    /// Like [`retention_start`](Self::retention_start), for records that have no copy elsewhere. A segment can be much
    /// larger than the size limit, so its removal could take even the newest records. If less than half of the limit
    /// would be left, the log start moves into that segment instead, and its file stays until enough records follow.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn expiry_start(
        &self,
        limits: RetentionLimits,
        now: Timestamp,
        counted_from: Offset,
        removable_end: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        let Some(start) = self.retention_start(limits, now, counted_from, removable_end)? else { return Ok(None) };
        let Some(most) = limits.bytes else { return Ok(Some(start)) };
        let state = self.state();
        let segments = state.segments();
        let (removed, kept) = segments.split_at(segments.partition_point(|segment| segment.base_offset() < start));
        let Some(last) = removed.last() else { return Ok(Some(start)) };
        let kept_bytes = kept.iter().map(|segment| segment.bytes(state)).sum::<Result<u64, _>>()?;
        if kept_bytes >= (most / 2).max(1) || start <= counted_from || is_too_old(state, last, now, limits.ms)? {
            return Ok(Some(start));
        }
        // Even the lowest limit keeps the newest batch.
        let excess_bytes = (last.bytes(state)? + kept_bytes).saturating_sub(most.max(1));
        let first_kept = last.boundary_at(state, excess_bytes)?.offset;
        state.note_used(last);
        Ok((first_kept > self.log_start()).then_some(first_kept))
    }
}

fn extent(state: &State, segment: &Segment, newest: Timestamp) -> Result<SegmentExtent, StorageError> {
    Ok(SegmentExtent { base: segment.base_offset(), end: segment.next_offset(), bytes: segment.bytes(state)?, newest })
}

/// The bytes of a segment from the batch that holds `from` on.
fn bytes_from(state: &State, segment: &Arc<Segment>, from: Offset) -> Result<u64, StorageError> {
    if from <= segment.base_offset() {
        return segment.bytes(state);
    }
    if from >= segment.next_offset() {
        return Ok(0);
    }
    let position = segment.boundary(state, from)?.position;
    state.note_used(segment);
    Ok(segment.bytes(state)?.saturating_sub(position))
}

fn is_too_old(
    state: &State,
    segment: &Arc<Segment>,
    now: Timestamp,
    retention_ms: Option<i64>,
) -> Result<bool, StorageError> {
    let Some(retention_ms) = retention_ms else { return Ok(false) };
    let facts = segment.facts(state)?;
    state.note_used(segment);
    Ok(now.0.saturating_sub(facts.newest(now).0) > retention_ms)
}
