//! The one read of a partition that all readers use.

use std::sync::Arc;

use levada_engine_errors::{FetchError, QueryError};
use levada_log::{ReadChunk, ReadError, RecordRef};
use levada_metadata::StartPosition;
use levada_model::{ByteBudget, Compression, HeldBytes, Offset, Principal, Timestamp, limits};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_threads::boxed;
use levada_topic_catalog::{PartitionHandle, Topic};

use super::counting;
use super::fetched::{Fetched, Filtered, UnpackedStart};
use super::filter::{Piece, RecordFilter, Room, filter_reads};

/// Offsets that a read covers beyond the number of wanted records, so that it also passes the marker of a transaction
/// that ends there.
const MARKERS_AFTER: u64 = 4;
/// Factor by which a read covers more offsets after each try that found too few records.
const OFFSETS_FACTOR: u64 = 8;

pub struct PartitionReader<'a> {
    pub(crate) context: &'a Context,
    /// The memory for reads: that of the client's principal, or all of it for the broker's own reads.
    pub(crate) memory: &'a ByteBudget,
    pub(crate) topic: &'a Topic,
    pub(crate) partition: &'a Arc<PartitionHandle>,
    pub(crate) isolation: Isolation,
    /// Whether a read may return [mapped](Fetched::mapped) batches.
    may_map: bool,
}

impl<'a> PartitionReader<'a> {
    /// A reader that may use all the memory for reads.
    pub fn new(
        context: &'a Context,
        topic: &'a Topic,
        partition: &'a Arc<PartitionHandle>,
        isolation: Isolation,
    ) -> Self {
        Self { context, memory: context.directory.reads(), topic, partition, isolation, may_map: false }
    }

    /// Limits the reader to this memory, such as that of the client's principal.
    pub fn with_memory(self, memory: &'a ByteBudget) -> Self {
        Self { memory, ..self }
    }

    /// Allows [mapped](Fetched::mapped) batches, or not.
    pub(crate) fn with_mapping(self, may_map: bool) -> Self {
        Self { may_map, ..self }
    }

    /// The offset of a start position, in the log as it is now. A requested offset is returned as it is. A search is
    /// work of `who`.
    #[boxed]
    pub async fn resolve(&self, who: &Principal, from: StartPosition) -> Result<Offset, FetchError> {
        if !matches!(from, StartPosition::Offset(_)) || !self.partition.is_available() {
            self.partition.refresh().await?;
        }
        self.resolve_refreshed(who, from).await
    }

    /// Works like [`resolve`](Self::resolve), for a caller that has just refreshed the marks.
    #[boxed]
    pub async fn resolve_refreshed(&self, who: &Principal, from: StartPosition) -> Result<Offset, FetchError> {
        self.partition.check_available()?;
        let end = self.partition.bound(self.isolation);
        let log_start = self.partition.log_start();
        Ok(match from {
            StartPosition::Offset(offset) => offset,
            StartPosition::Earliest => log_start,
            StartPosition::Latest => end,
            StartPosition::Tail(count) => self.offset_of_last(count, end).await?,
            StartPosition::Time(time) => {
                let found = offset_for_time(who, self.partition, time, end, self.isolation).await?;
                found.map_or(end, |(offset, _)| offset)
            }
        })
    }

    /// The first of the last `count` records below `end`, the bound of the isolation.
    async fn offset_of_last(&self, count: u64, end: Offset) -> Result<Offset, FetchError> {
        let log_start = self.partition.log_start();
        // There are no more records than offsets, so small partitions need no read.
        if count == 0 || end.0.saturating_sub(log_start.0) <= count {
            return Ok(if count == 0 { end } else { log_start });
        }
        // A reader of the whole topic does this for each partition.
        let max_bytes = limits::TAIL_READ_BYTES_MAX / (self.topic.state().partitions.len() as u64).max(1);
        self.partition.offset_of_last(count, end, self.isolation, max_bytes).await.map_err(|error| self.error(error))
    }

    /// The records from an offset on, without waiting.
    #[boxed]
    pub async fn read(&self, from: Offset, max_records: usize, max_bytes: usize) -> Result<Fetched, FetchError> {
        let fetched = self.peek(from, max_records, max_bytes).await?;
        // The first and the last batch may have records outside of the read.
        let offsets = fetched.next_offset.0.saturating_sub(from.0);
        let (records, bytes) = fetched.size();
        self.topic.records_read().add(offsets.min(records.min(max_records) as u64));
        self.topic.bytes_read().add(bytes as u64);
        self.context.catalog.note_read(self.topic);
        Ok(fetched)
    }

    /// Works like [`read`](Self::read), but the metrics do not count the records.
    #[boxed]
    pub async fn peek(&self, from: Offset, max_records: usize, max_bytes: usize) -> Result<Fetched, FetchError> {
        // The offset may come from a node that is further ahead.
        self.context.learn_offset(self.partition, from).await.map_err(|error| self.error(error.into()))?;
        if let Some(gone) = self.gone() {
            return Err(gone);
        }
        self.partition.check_available()?;
        let partition = self.partition;
        let bound = self.partition.bound(self.isolation);
        let high_watermark = partition.high_watermark();
        if from > high_watermark {
            return Err(FetchError::BeyondEnd { partition: partition.index(), requested: from, high_watermark });
        }
        let mut held = self.memory.share(max_bytes, limits::READ_BYTES_DEFAULT);
        if self.may_map
            && let Some(mapped) =
                partition.map(from, held.bytes(), bound.min(end_after(from, max_records as u64)), self.isolation)
        {
            // A socket reads them into memory if the page cache loses them.
            if !held.set(mapped.bytes.len()) {
                return Err(FetchError::Overloaded);
            }
            let fetched = self.fetched(from, max_records, ReadChunk::empty_at(mapped.next_offset), held).await;
            return Ok(Fetched { mapped: Some(mapped), ..fetched });
        }
        let chunk = if from < bound {
            let max_bytes = held.bytes();
            // Reads that wait for a slow store must not fill the memory for reads.
            if partition.is_cold_at(from) {
                held.give_back(max_bytes);
            }
            self.read_chunk(from, max_records, max_bytes, bound).await
        } else if from < partition.log_start() {
            Err(ReadError::BelowStart { requested: from, log_start: partition.log_start() }.into())
        } else {
            Ok(ReadChunk::empty_at(from))
        };
        match chunk {
            Ok(chunk) if held.set(needed_bytes(&chunk)) && held.set(size_bytes(&chunk)) => {
                Ok(self.fetched(from, max_records, chunk, held).await)
            }
            Ok(_) => Err(FetchError::Overloaded),
            Err(error) => Err(self.error(error)),
        }
    }

    fn error(&self, error: QueryError) -> FetchError {
        // The topic may have been deleted meanwhile, and its files and leaders with it.
        self.gone().unwrap_or_else(|| error.in_partition(self.partition.index()))
    }

    /// Reads the batches of about so many records, if they exist and fit.
    async fn read_chunk(
        &self,
        from: Offset,
        max_records: usize,
        max_bytes: usize,
        bound: Offset,
    ) -> Result<ReadChunk, QueryError> {
        // Each further offset can have a large batch. So a read of one record looks for markers only after a
        // transactional batch.
        let mut offsets = if max_records == 1 { 1 } else { (max_records as u64).saturating_add(MARKERS_AFTER) };
        loop {
            // This is enough if none of the records was removed or aborted, or is a marker.
            let near = bound.min(end_after(from, offsets));
            let chunk = self.partition.read(from, max_bytes, near, self.isolation).await?;
            let is_all = near == bound || size_bytes(&chunk) >= max_bytes || chunk.next_offset < near;
            let may_have_marker = offsets == 1 && chunk.batches.iter().any(|batch| batch.header().is_transactional());
            if is_all || (counting::record_count(&chunk, from) >= max_records as u64 && !may_have_marker) {
                return Ok(chunk);
            }
            offsets = offsets.saturating_mul(OFFSETS_FACTOR);
        }
    }

    /// Works like [`read`](Self::read), through a filter. Reads `wanted`, and returns at most `room`.
    pub(super) async fn read_filtered(
        &self,
        filter: &RecordFilter,
        from: Offset,
        wanted: Room,
        room: Room,
    ) -> Result<Fetched, FetchError> {
        // A reader at the end needs no permit. But records can arrive during its read, and these must pass the filter.
        if self.partition.bound(self.isolation) <= from {
            let fetched = self.peek(from, wanted.records, wanted.bytes).await?;
            if fetched.batches.is_empty() {
                return Ok(fetched);
            }
        }
        // Other readers need the permit while the store is slow.
        if !self.partition.try_load(from)? {
            self.partition.wait_for_load(from).await;
            self.partition.try_load(from)?;
        }
        let permit = filter.permit().await?;
        let fetched = self.read(from, wanted.records, wanted.bytes).await?;
        let reads = vec![(self.topic.name().clone(), fetched)];
        let mut filtered = filter_reads(self.context, filter, reads, room, permit).await?;
        Ok(filtered.pop().expect("there is room for the first read"))
    }

    /// The error for a reader whose topic was deleted, or whose engine is closing.
    pub(crate) fn gone(&self) -> Option<FetchError> {
        if self.topic.is_deleted() {
            return Some(FetchError::NotFound(self.topic.name().clone()));
        }
        self.context.is_closing().then_some(FetchError::Closing)
    }

    /// The result of a read that has selected these records.
    pub fn with_records(&self, records: Vec<RecordRef>, held: HeldBytes) -> Fetched {
        let from = records.first().map(|first| first.offset).unwrap_or_default();
        let next_offset = records.last().map_or(from, |last| last.offset.advance(1));
        let max_records = records.len();
        let filtered = Some(Filtered { pieces: vec![Piece::Records(records)], dropped: Vec::new() });
        Fetched { filtered, ..self.without_records(from, max_records, next_offset, held) }
    }

    async fn fetched(&self, from: Offset, max_records: usize, chunk: ReadChunk, held: HeldBytes) -> Fetched {
        let ReadChunk { batches, gaps, next_offset: end, mut aborted } = chunk;
        let batches = counting::without_aborted(batches, &aborted);
        let (batches, next_offset) = counting::keep_records(self.memory.owner(), batches, from, max_records, end).await;
        aborted.retain(|aborted| aborted.first_offset < next_offset);
        let gaps = gaps.into_iter().filter(|gap| gap.from < next_offset).collect();
        Fetched { batches, aborted, gaps, ..self.without_records(from, max_records, next_offset, held) }
    }

    fn without_records(&self, from: Offset, max_records: usize, next_offset: Offset, held: HeldBytes) -> Fetched {
        // In this order, so that it is not beyond the high watermark.
        let last_stable_offset = self.partition.last_stable_offset();
        let decoder = self.context.schemas.decoder(self.topic.name(), self.topic.state().config.schema_decode);
        Fetched {
            decoder: decoder.map(Box::new),
            partition: self.partition.index(),
            batches: Vec::new(),
            mapped: None,
            filtered: None,
            aborted: Vec::new(),
            from,
            max_records,
            gaps: Vec::new(),
            next_offset,
            high_watermark: self.partition.high_watermark(),
            last_stable_offset,
            log_start_offset: self.partition.log_start(),
            leader_epoch: self.partition.leader_epoch(),
            held: Some(Arc::new(held)),
            unpacked_start: UnpackedStart::default(),
        }
    }
}

fn end_after(from: Offset, offsets: u64) -> Offset {
    Offset(from.0.saturating_add(offsets))
}

fn size_bytes(chunk: &ReadChunk) -> usize {
    chunk.batches.iter().map(|batch| batch.bytes().len()).sum()
}

/// How much of the memory for reads must be free before a chunk is returned. With compressed batches it is never
/// little, since their unpacked size is not known; it counts when they are unpacked.
fn needed_bytes(chunk: &ReadChunk) -> usize {
    let is_compressed = chunk.batches.iter().any(|batch| batch.header().compression() != Compression::None);
    size_bytes(chunk).max(if is_compressed { limits::READ_BYTES_FREE + 1 } else { 0 })
}

/// The first record of a time or later below `bound`, which must be the bound of the isolation.
pub(super) async fn offset_for_time(
    who: &Principal,
    partition: &Arc<PartitionHandle>,
    time: Timestamp,
    bound: Offset,
    isolation: Isolation,
) -> Result<Option<(Offset, Timestamp)>, FetchError> {
    partition.offset_for_time(who, time, bound, isolation).await.map_err(|error| error.in_partition(partition.index()))
}
