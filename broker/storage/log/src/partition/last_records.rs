//! Finds the offset of the last N records by reading backwards, one stretch of batches at a time.
//!
//! Markers, aborted records and compacted records have offsets too, and no file has their number. So the batches are
//! read, up to a limit of bytes. Before these batches each offset counts as a record.

use std::collections::HashMap;
use std::iter::Peekable;
use std::sync::Arc;

use levada_model::{Offset, ProducerId};

use super::error::ReadError;
use super::reader::{LogReader, aborted_in};
use super::segment::Segment;
use super::types::AbortedTransaction;
use super::walk::{BatchBoundary, Step};
use crate::{Batch, BatchHeader, StorageError};

/// Bytes that a walk reads at a time.
const WINDOW_BYTES: usize = 64 << 10;

/// Recognises the batches of aborted transactions. Callers pass batches in the order of the log.
pub struct AbortedBatches<'a> {
    /// The transactions that have not begun yet, in the order of their first offsets.
    next: Peekable<std::slice::Iter<'a, AbortedTransaction>>,
    /// The last transaction that each producer began: it has one at a time. If markers were lost, the longer one.
    begun: HashMap<ProducerId, AbortedTransaction>,
}

impl<'a> AbortedBatches<'a> {
    /// The batches of these transactions, which are in the order of their first offsets.
    pub fn of(aborted: &'a [AbortedTransaction]) -> Self {
        Self { next: aborted.iter().peekable(), begun: HashMap::new() }
    }

    /// Whether a batch is one of them; it must come after the batches of earlier calls. Control batches are not.
    pub fn holds(&mut self, header: &BatchHeader) -> bool {
        while let Some(next) = self.next.next_if(|next| next.first_offset <= header.base_offset) {
            let before = self.begun.get(&next.producer_id).map(|before| before.last_offset);
            let last_offset = before.map_or(next.last_offset, |before| before.max(next.last_offset));
            self.begun.insert(next.producer_id, AbortedTransaction { last_offset, ..*next });
        }
        let begun = header.producer_id.and_then(|id| self.begun.get(&id));
        begun.is_some_and(|aborted| aborted.holds(header))
    }
}

/// Adjacent batches of one segment.
struct Stretch<'a> {
    segments: &'a [Arc<Segment>],
    segment: &'a Segment,
    from: BatchBoundary,
    to: Offset,
    /// Whether aborted records do not count.
    is_committed: bool,
}

impl LogReader {
    /// The offset of the first of the last `count` records below `bound`, where a batch must end; the log start if
    /// there are fewer. With `is_committed` aborted records do not count, and the bound must not be beyond the last
    /// stable offset. Reads about `max_bytes` of the log at most.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn offset_of_last(
        &self,
        count: u64,
        bound: Offset,
        is_committed: bool,
        max_bytes: u64,
    ) -> Result<Offset, ReadError> {
        let start = self.log_start();
        let end = bound.min(self.state().log_end());
        if count == 0 {
            return Ok(end.max(start));
        }
        // There are no more records than offsets.
        if end.0.saturating_sub(start.0) <= count {
            return Ok(start);
        }
        self.unless_removed(start, |segments| {
            let mut to = end;
            let mut left = count;
            let mut bytes_left = max_bytes;
            let mut back = count;
            while to > start {
                if bytes_left == 0 {
                    return Ok(Offset(to.0.saturating_sub(left)).max(start));
                }
                let after = segments.partition_point(|segment| segment.base_offset() < to);
                let segment = &*segments[after.saturating_sub(1)];
                let from = self.stretch_start(segment, to, back, bytes_left)?;
                let stretch = Stretch { segments, segment, from, to, is_committed };
                let mut records = 0;
                let mut bytes = 1;
                self.each_batch(&stretch, start, |batch| {
                    records += u64::from(batch.header().record_count);
                    bytes += batch.header().size_bytes as u64;
                    None::<()>
                })?;
                if records >= left {
                    let found = self.each_batch(&stretch, start, skipping(records - left))?;
                    return Ok(found.unwrap_or(from.offset).max(start));
                }
                left -= records;
                bytes_left = bytes_left.saturating_sub(bytes);
                // Where records are few, more is read at once.
                back = back.saturating_mul(2).max(left);
                to = from.offset;
            }
            Ok(start)
        })
    }

    /// Where to begin so that `back` offsets before `to` are read: in the same segment, and later if that is more than
    /// `max_bytes`.
    fn stretch_start(
        &self,
        segment: &Segment,
        to: Offset,
        mut back: u64,
        max_bytes: u64,
    ) -> Result<BatchBoundary, StorageError> {
        let last = segment.locate(self.state(), Offset(to.0 - 1))?;
        loop {
            let from = Offset(to.0.saturating_sub(back.max(1))).max(segment.base_offset());
            let from = segment.locate(self.state(), from)?;
            if from == last || last.position.saturating_sub(from.position) <= max_bytes {
                return Ok(from);
            }
            back = (to.0 - from.offset.0).min(back) / 2;
        }
    }

    /// Calls `find` with each batch of a stretch whose records count, until it returns something.
    fn each_batch<T>(
        &self,
        stretch: &Stretch<'_>,
        log_start: Offset,
        mut find: impl FnMut(&Batch) -> Option<T>,
    ) -> Result<Option<T>, StorageError> {
        let Stretch { segments, segment, from, to, is_committed } = *stretch;
        let aborted =
            if is_committed { aborted_in(self.state(), segments, from.offset, to)?.aborted } else { Vec::new() };
        let mut aborted = AbortedBatches::of(&aborted);
        let mut walk = segment.walk(self.state(), from, WINDOW_BYTES)?.until(to);
        while let Some(step) = walk.next().map_err(StorageError::at("read", segment.log_path()))? {
            let batch = match step {
                Step::Batch(_, batch) => batch,
                Step::Gap(damage) => {
                    self.state().report(damage);
                    continue;
                }
            };
            let header = batch.header();
            let counts = !header.is_control() && header.next_offset() > log_start && !aborted.holds(header);
            if counts && let Some(found) = find(&batch) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

/// Finds the offset of the record after this many others, in batches in order.
fn skipping(mut records: u64) -> impl FnMut(&Batch) -> Option<Offset> {
    move |batch| {
        let header = batch.header();
        let here = u64::from(header.record_count);
        if here <= records {
            records -= here;
            return None;
        }
        if here == u64::from(header.last_offset_delta) + 1 {
            return Some(header.base_offset.advance(records));
        }
        // Some records are missing, so only the others show their offsets. If they cannot be read, the reader reports
        // it.
        let all = batch.records().ok();
        let record = all.and_then(|all| all.map_while(Result::ok).nth(usize::try_from(records).ok()?));
        Some(record.map_or(header.base_offset, |record| record.offset))
    }
}
