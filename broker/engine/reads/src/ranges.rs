//! Reads exactly the given offsets of a partition, such as those that a queue has locked, and says why some have no
//! record.
//!
//! An offset has no record only if a read has passed it. The end of a replica proves nothing, because followers lag.

use std::collections::VecDeque;
use std::iter;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_engine_errors::FetchError;
use levada_log::{Batch, Damage, RecordRef};
use levada_model::{HeldBytes, LeaderEpoch, Offset, limits};
use levada_threads::{CpuWork, boxed, run_for};

use super::fetched::detach;
use super::partition_reader::PartitionReader;
use super::recent::{BatchPart, RecentBatches};

/// A read of at most this many offsets probably needs a small part of a batch.
const SMALL_READ_OFFSETS: u64 = 64;

/// Consecutive offsets of one wanted range that have the same kind of content.
pub struct Span {
    /// The index of the range.
    pub range: usize,
    /// The offsets that the span covers.
    pub offsets: Range<Offset>,
    /// What is stored at these offsets.
    pub content: Content,
}

/// What some offsets have.
pub enum Content {
    /// The records are in this batch, which is not unpacked.
    Batch(Arc<BatchPart>),
    /// The records are in these batches, as in [`MappedBatches`](levada_partition::MappedBatches). It is the only span.
    Mapped(Bytes),
    /// One record for each offset.
    Records(Vec<RecordRef>),
    /// Compaction has removed their records.
    Compacted,
    /// Retention or damage has removed their records.
    Lost,
    /// The read was full before them.
    Unread,
}

/// The form in which a read returns records.
#[derive(Clone, Copy)]
pub enum RangeForm {
    /// The read returns stored batches.
    Batches,
    /// Batches for a socket without TLS, which may be [mapped](Content::Mapped).
    Mapped,
    /// The read returns single records.
    Records,
}

/// The spans of a read, which cover its ranges in order.
pub struct Spans {
    /// The spans, in the order of their offsets.
    pub spans: Vec<Span>,
    /// The memory for reads that the spans hold.
    pub memory: HeldBytes,
    /// The first offset of each batch that was read, and the epoch in which it was written.
    epochs: Vec<(Offset, LeaderEpoch)>,
}

/// What the last read of the log has returned.
#[derive(Default)]
struct Chunk {
    batches: VecDeque<Batch>,
    gaps: Vec<Damage>,
    end: Offset,
}

impl PartitionReader<'_> {
    /// Reads ranges that ascend, and whose offsets were committed. The reader must see records of all transactions. It
    /// takes no further batch after `max_bytes`, of stored batches or of their records. It reads about `expected_bytes`
    /// of the log, and more if the ranges need that.
    #[boxed]
    pub async fn read_ranges(
        &self,
        recent: &RecentBatches,
        ranges: &[Range<Offset>],
        form: RangeForm,
        expected_bytes: usize,
        max_bytes: usize,
    ) -> Result<Spans, FetchError> {
        if let (RangeForm::Mapped, [range]) = (form, ranges)
            && let Some(mapped) = self.map_range(range.clone(), max_bytes)
        {
            return Ok(mapped);
        }
        let offset_count: u64 = ranges.iter().map(length).sum();
        // One more, because the expected sizes are rounded down.
        let record_bytes = expected_bytes / offset_count.max(1) as usize + 1;
        let epoch = self.partition.leader_epoch();
        let _permit = match ranges.first() {
            Some(first) if offset_count <= SMALL_READ_OFFSETS => {
                Some(recent.wait_for_permit(self.partition, first.start).await)
            }
            _ => None,
        };
        let mut memory = self.memory.join();
        let mut spans = self.find_spans(recent, ranges, record_bytes, max_bytes, &mut memory).await?;
        let large: Vec<_> = spans.iter().filter_map(Span::batch).filter(|part| part.is_large).cloned().collect();
        let headers = spans.iter().filter_map(Span::batch).map(|part| part.batch.header());
        let epochs = headers.map(|header| (header.base_offset, header.leader_epoch)).collect();
        if let RangeForm::Records = form {
            let work = spans.iter().filter_map(Span::batch).map(|part| part.unpacking_bytes());
            let work = work.fold(0, usize::saturating_add);
            let bytes;
            (spans, bytes) =
                run_for(self.memory.owner(), CpuWork::Unpack, work, move || unpack(spans, max_bytes)).await;
            if !memory.set(bytes) {
                return Err(FetchError::Overloaded);
            }
        }
        large.iter().for_each(|part| recent.keep(self.partition, epoch, part));
        Ok(Spans { spans, memory, epochs })
    }

    /// Maps a range of offsets. Returns `None` unless all its batches can be sent from their file.
    fn map_range(&self, offsets: Range<Offset>, max_bytes: usize) -> Option<Spans> {
        self.partition.check_available().ok()?;
        // The first and the last batch can have other records too.
        let mapped = self.partition.map(offsets.start, max_bytes.saturating_mul(2), offsets.end, self.isolation)?;
        // A socket reads them into memory if the page cache loses them.
        let mut memory = self.memory.join();
        let is_usable = mapped.next_offset >= offsets.end && memory.set(mapped.bytes.len());
        let span = Span { range: 0, offsets, content: Content::Mapped(mapped.bytes) };
        is_usable.then(|| Spans { spans: vec![span], memory, epochs: Vec::new() })
    }

    async fn find_spans(
        &self,
        recent: &RecentBatches,
        ranges: &[Range<Offset>],
        record_bytes: usize,
        max_bytes: usize,
        memory: &mut HeldBytes,
    ) -> Result<Vec<Span>, FetchError> {
        let mut spans = Vec::<Span>::new();
        let mut chunk = Chunk::default();
        let mut last_batch = None;
        for (range, wanted) in ranges.iter().enumerate() {
            let mut from = wanted.start;
            while from < wanted.end {
                let log_start = self.partition.log_start();
                let previous = spans.last().and_then(Span::batch).filter(|part| part.offsets.contains(&from));
                let (end, content) = if from < log_start {
                    (log_start, Content::Lost)
                } else if previous.is_none() && memory.bytes() > max_bytes {
                    (wanted.end, Content::Unread)
                } else if let Some(part) = previous.cloned().or_else(|| recent.find(self.partition, from)) {
                    (part.offsets.end, Content::Batch(part))
                } else {
                    if from >= chunk.end {
                        chunk = self.read_chunk_of(from..wanted.end, record_bytes).await?;
                    }
                    chunk.content_at(from..wanted.end)
                };
                if let Content::Batch(part) = &content
                    && last_batch.replace(part.batch.header().base_offset) != Some(part.batch.header().base_offset)
                    && !memory.set(memory.bytes() + part.batch.bytes().len())
                {
                    return Err(FetchError::Overloaded);
                }
                let end = end.min(wanted.end);
                spans.push(Span { range, offsets: from..end, content });
                from = end;
            }
        }
        Ok(spans)
    }

    /// Reads the log at least one offset far.
    async fn read_chunk_of(&self, wanted: Range<Offset>, record_bytes: usize) -> Result<Chunk, FetchError> {
        self.context.learn_offset(self.partition, wanted.end).await?;
        let max_records = length(&wanted) as usize;
        // A read covers some further offsets, and their batch must not fit.
        let max_bytes = max_records.saturating_mul(record_bytes).min(limits::READ_BYTES_DEFAULT);
        match self.peek(wanted.start, max_records, max_bytes).await {
            Ok(fetched) if fetched.next_offset > wanted.start => {
                Ok(Chunk { batches: fetched.batches.into(), gaps: fetched.gaps, end: fetched.next_offset })
            }
            // An unclean election has lost the records.
            Ok(fetched) => Err(FetchError::BeyondEnd {
                partition: fetched.partition,
                requested: wanted.start,
                high_watermark: fetched.high_watermark,
            }),
            Err(FetchError::BelowStart { log_start_offset: end, .. }) if end > wanted.start => {
                Ok(Chunk { gaps: vec![Damage { from: wanted.start, to: end }], end, ..Chunk::default() })
            }
            Err(error) => Err(error),
        }
    }
}

impl Spans {
    /// The epoch in which each record was written, if the read has returned [records](RangeForm::Records).
    pub fn record_epochs(&self) -> Vec<LeaderEpoch> {
        let found = self.spans.iter().filter(|span| matches!(span.content, Content::Records(_)));
        let epochs = found.flat_map(|span| {
            let batches = self.epochs.partition_point(|(first, _)| *first <= span.offsets.start);
            iter::repeat_n(self.epochs[batches - 1].1, length(&span.offsets) as usize)
        });
        epochs.collect()
    }

    /// The number of offsets that were found.
    pub fn record_count(&self) -> u64 {
        let is_found =
            |span: &&Span| matches!(span.content, Content::Batch(_) | Content::Mapped(_) | Content::Records(_));
        self.spans.iter().filter(is_found).map(|span| length(&span.offsets)).sum()
    }
}

impl Chunk {
    /// The content of the first wanted offset, which is in the chunk, and where this content ends. The offsets of the
    /// calls ascend.
    fn content_at(&mut self, wanted: Range<Offset>) -> (Offset, Content) {
        let offset = wanted.start;
        while self
            .batches
            .pop_front_if(|batch| batch.header().next_offset() <= offset || batch.header().is_control())
            .is_some()
        {}
        let gap = self.gaps.iter().find(|gap| gap.to > offset);
        match (self.batches.front(), gap) {
            (Some(batch), _) if batch.header().base_offset <= offset => {
                let part = BatchPart::new(batch, wanted);
                (part.offsets.end, Content::Batch(Arc::new(part)))
            }
            (_, Some(gap)) if gap.from <= offset => (gap.to, Content::Lost),
            (batch, gap) => {
                let next_batch = batch.map_or(self.end, |batch| batch.header().base_offset);
                (gap.map_or(next_batch, |gap| gap.from.min(next_batch)), Content::Compacted)
            }
        }
    }
}

impl Span {
    fn batch(&self) -> Option<&Arc<BatchPart>> {
        if let Content::Batch(part) = &self.content { Some(part) } else { None }
    }
}

/// Replaces the batches by their records. Also returns the size of these.
fn unpack(spans: Vec<Span>, max_bytes: usize) -> (Vec<Span>, usize) {
    let mut result = Vec::with_capacity(spans.len());
    let mut bytes = 0;
    for span in spans {
        let range = span.range;
        let is_small_part = span.batch().is_some_and(|part| part.is_large);
        let unpacked = match &span.content {
            Content::Batch(part) if bytes <= max_bytes => part.unpack(),
            Content::Batch(_) => {
                result.push(Span { content: Content::Unread, ..span });
                continue;
            }
            _ => {
                result.push(span);
                continue;
            }
        };
        let [first, end] = [span.offsets.start, span.offsets.end]
            .map(|offset| unpacked.records.partition_point(|record| record.offset < offset));
        let mut next = span.offsets.start;
        for records in unpacked.records[first..end].chunk_by(|a, b| a.offset.advance(1) == b.offset) {
            let start = records[0].offset;
            let mut records = records.to_vec();
            if next < start {
                result.push(Span { range, offsets: next..start, content: Content::Compacted });
            }
            if is_small_part {
                records.iter_mut().for_each(|record| detach(&mut record.record));
            }
            bytes += records.iter().map(|record| record.record.size_bytes()).sum::<usize>();
            next = start.advance(records.len() as u64);
            result.push(Span { range, offsets: start..next, content: Content::Records(records) });
        }
        if next < span.offsets.end {
            let is_lost = unpacked.is_damaged && end == unpacked.records.len();
            let content = if is_lost { Content::Lost } else { Content::Compacted };
            result.push(Span { range, offsets: next..span.offsets.end, content });
        }
    }
    (result, bytes)
}

fn length(offsets: &Range<Offset>) -> u64 {
    offsets.end.0 - offsets.start.0
}
