//! The index of a stream: it finds all kept records with some values of a column, within a range of a time column, or
//! the first of these in an order. It has no build of its own. A query that reads offsets which the index lacks adds
//! them for all others, so the index may be dropped at any time.
//!
//! Not here: what it keeps of a partition (`blocks`).

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_engine::{EngineHandle, PartitionHandle, Topic};
use levada_extension::CallBatch;
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Principal, Timestamp};
use levada_processors::{ReadSize, StoredRecords};
use levada_sql::{Rank, RoutingColumn, RoutingTerm};
use levada_threads::boxed;
use tokio::sync::OwnedMutexGuard;

use super::blocks::{ALL_TIMES, Block, BlockLookup, Blocks, List, WantedRecords};
use super::form::{IndexForm, IndexKind, KeyForm, read_routes};
use super::order::{OrderSelection, WantedRanks};
use super::{IN_PLACE_MAX, KeyIndexes, READ_SIZE};
use crate::error::QueryCause;
use crate::memory::Share;
use crate::reader::Reader;

/// The lists take at most this part (1/N) of an index's memory, and so do the copies.
const LISTS_PART: usize = 4;

/// The milliseconds that a query needs of a time column.
#[derive(Clone)]
pub(crate) struct TimeSelection {
    pub(crate) column: RoutingColumn,
    pub(crate) range: RangeInclusive<i64>,
}

/// The records that a query needs of a topic.
pub(crate) struct RecordSelection {
    form: IndexForm,
    wanted: WantedRecords,
    /// The counter behind [`passed`](Self::passed).
    passed: Arc<AtomicU64>,
}

struct StreamIndex {
    partitions: BTreeMap<PartitionIndex, KnownPartition>,
    share: Share,
}

struct KnownPartition {
    /// The state of the partition before its first block.
    fingerprint: Fingerprint,
    blocks: Blocks,
    memory_bytes: usize,
}

/// What shows that a partition may no longer have the records that were read.
struct Fingerprint {
    partition: Arc<PartitionHandle>,
    epoch: LeaderEpoch,
    dropped_end: Offset,
    /// A topic can be compacted for a while between two queries.
    topic_version: u64,
}

impl RecordSelection {
    /// Creates the selection for a stream, or returns `None` if nothing excludes a record.
    pub(crate) fn of_stream(
        engine: &EngineHandle,
        topic: &Topic,
        term: Option<&RoutingTerm>,
        times: Option<&TimeSelection>,
    ) -> Option<Arc<Self>> {
        (term.is_some() || times.is_some()).then(|| Self::new(engine, topic, IndexKind::Stream, term, times).into())
    }

    /// All versions of some keys of a table. The index may give versions that compaction has removed.
    pub(crate) fn of_key_versions(engine: &EngineHandle, topic: &Topic, keys: &RoutingTerm) -> Arc<Self> {
        Self::new(engine, topic, IndexKind::KeyVersions, Some(keys), None).into()
    }

    /// The records that were read from the log for it, to add them to the index or because they lie between wanted
    /// ones.
    pub(crate) fn passed(&self) -> u64 {
        self.passed.load(Ordering::Relaxed)
    }

    /// Returns a bound if only the [first](KeyIndexes::select_first) records are selected. All others rank higher.
    pub(crate) fn bound(&self) -> Option<Rank> {
        self.wanted.ranks.bound
    }

    fn pass(&self, records: usize) {
        self.passed.fetch_add(records as u64, Ordering::Relaxed);
    }

    fn new(
        engine: &EngineHandle,
        topic: &Topic,
        kind: IndexKind,
        term: Option<&RoutingTerm>,
        times: Option<&TimeSelection>,
    ) -> Self {
        let column = term.map(|term| &term.column);
        let time = times.map(|times| &times.column);
        let mut form = IndexForm::with_columns(engine, topic, KeyForm::decoded(engine, topic), column, time);
        form.kind = kind;
        let values = term.map(|term| term.values.clone()).unwrap_or_default();
        let times = times.map_or(ALL_TIMES, |times| times.range.clone());
        Self { form, wanted: WantedRecords { values, times, ranks: WantedRanks::default() }, passed: Arc::default() }
    }
}

impl KeyIndexes {
    /// Selects as [`RecordSelection::of_stream`] does, but only the first records in an order, among those after the
    /// positions of some readers.
    #[boxed]
    pub(crate) async fn select_first(
        &self,
        who: &Principal,
        topic: &Topic,
        term: Option<&RoutingTerm>,
        times: Option<&TimeSelection>,
        order: &OrderSelection,
        readers: &[Reader],
    ) -> Result<Arc<RecordSelection>, QueryCause> {
        let engine = self.processors.engine();
        let mut all = RecordSelection::new(engine, topic, IndexKind::Stream, term, times);
        all.form = all.form.in_order_of(engine, topic, &order.column);
        all.wanted.ranks = WantedRanks::all();
        let all = Arc::new(all);
        let mut searches = order.searches();
        for reader in readers {
            let index = Arc::new(self.lock_complete_stream(who, &all, reader).await?);
            let all = all.clone();
            let partition = reader.partition.index();
            let start = reader.next;
            let offer = move || {
                for search in &mut searches {
                    index.partitions[&partition].blocks.offer(&all.wanted, start, search);
                }
                searches
            };
            searches = self.processors.slices(who).run_brief(offer).await;
        }
        let wanted = WantedRecords { ranks: WantedRanks::new(&searches), ..all.wanted.clone() };
        Ok(Arc::new(RecordSelection { form: all.form.clone(), wanted, passed: all.passed.clone() }))
    }

    /// Reads as [`Reader::read`] does, but skips the records that the selection excludes.
    #[boxed]
    pub(crate) async fn read_selected(
        &self,
        who: &Principal,
        selection: &Arc<RecordSelection>,
        reader: &mut Reader,
        end: Offset,
        size: ReadSize,
    ) -> Result<StoredRecords, QueryCause> {
        if reader.next < reader.partition.log_start() {
            return Ok(reader.read(&self.processors, who, end, size).await?);
        }
        let size = ReadSize { records: size.records.max(IN_PLACE_MAX), ..size };
        let mut index = Arc::new(self.lock_stream(selection, reader).await);
        let partition = reader.partition.index();
        let finding = {
            let index = index.clone();
            let selection = selection.clone();
            let offsets = reader.next..end;
            let slices = self.processors.slices(who);
            slices.run_brief(move || index.partitions[&partition].blocks.find(&selection.wanted, offsets, size)).await
        };
        let finding = match finding {
            BlockLookup::NoList(until) => {
                // The reader keeps its position until the block is there, because the routes can fail.
                let mut ahead = reader.clone();
                let records = ahead.read(&self.processors, who, until, READ_SIZE).await?;
                let Some(block) = self.new_block(who, selection, reader.next..ahead.next, &records).await? else {
                    *reader = ahead;
                    return Ok(records);
                };
                selection.pass(records.batch.record_count() - block.count(&selection.wanted));
                let finding = block.find(&selection.wanted, size);
                self.keep_block(Arc::get_mut(&mut index).expect("the slice has ended"), selection, reader, block);
                finding
            }
            finding => finding,
        };
        drop(index);
        match finding {
            BlockLookup::Copies(copies, next) => {
                let sections = copies.into_section(reader.topic.name(), partition).into_iter().collect();
                let batch = CallBatch { moment: self.processors.engine().moment(None), sections };
                reader.skip_to(next);
                Ok(StoredRecords { batch, next, removed: 0, damaged: 0 })
            }
            BlockLookup::Offsets(offsets) => {
                reader.skip_to(offsets[0]);
                let end = offsets[offsets.len() - 1].advance(1);
                let size = ReadSize { records: READ_SIZE.records.min((end.0 - reader.next.0) as usize), ..size };
                let mut records = reader.read(&self.processors, who, end, size).await?;
                let count = records.batch.record_count();
                records.batch.retain(&mut |offset| offsets.binary_search(&offset).is_ok());
                selection.pass(count - records.batch.record_count());
                Ok(records)
            }
            BlockLookup::NoList(_) => unreachable!("a new block with wanted records has a list"),
        }
    }

    /// Returns for each version, given in order and after a reader's position, whether a record may precede it with a
    /// later timestamp.
    pub(crate) async fn are_behind(
        &self,
        selection: &RecordSelection,
        reader: &Reader,
        versions: &[(Offset, Timestamp)],
    ) -> Vec<bool> {
        let index = self.lock_stream(selection, reader).await;
        index.partitions[&reader.partition.index()].blocks.are_behind(reader.next, versions)
    }

    /// Lets the next query read a reader's partition from the log.
    pub(crate) async fn forget_partition(&self, selection: &RecordSelection, reader: &Reader) {
        self.lock_stream(selection, reader).await.partitions.remove(&reader.partition.index());
    }

    /// Locks the index as [`lock_stream`](Self::lock_stream) does, and adds the offsets that it lacks from the reader's
    /// position on.
    async fn lock_complete_stream(
        &self,
        who: &Principal,
        selection: &RecordSelection,
        reader: &Reader,
    ) -> Result<OwnedMutexGuard<StreamIndex>, QueryCause> {
        let end = reader.partition.last_stable_offset();
        let mut ahead = reader.clone();
        loop {
            let mut index = self.lock_stream(selection, reader).await;
            let gap = index.partitions[&reader.partition.index()].blocks.first_gap(ahead.next..end);
            let Some(gap) = gap else { return Ok(index) };
            ahead.skip_to(gap.start);
            let records = ahead.read(&self.processors, who, gap.end, READ_SIZE).await?;
            selection.pass(records.batch.record_count());
            if ahead.is_unclean() {
                return Ok(index);
            }
            if let Some(block) = self.new_block(who, selection, gap.start..ahead.next, &records).await? {
                self.keep_block(&mut index, selection, reader, block);
            }
        }
    }

    /// The index then has the reader's partition, without the blocks that may be wrong.
    async fn lock_stream(&self, selection: &RecordSelection, reader: &Reader) -> OwnedMutexGuard<StreamIndex> {
        let mut index = self.index_of(&reader.topic, &selection.form, StreamIndex::new).lock_owned().await;
        let known = index.partitions.entry(reader.partition.index()).or_insert_with(|| KnownPartition::new(reader));
        if !known.fingerprint.is_current(reader) {
            *known = KnownPartition::new(reader);
        }
        known.blocks.remove_before(reader.partition.log_start());
        index
    }

    /// Builds a block, or returns `None` if some offsets cannot be read. Each query then reads them itself, and warns.
    async fn new_block(
        &self,
        who: &Principal,
        selection: &RecordSelection,
        offsets: Range<Offset>,
        StoredRecords { batch, removed, damaged, .. }: &StoredRecords,
    ) -> Result<Option<Block>, QueryCause> {
        let count = batch.record_count();
        let times = read_routes(selection.form.time.as_ref(), who, batch).await?;
        if offsets.is_empty() || removed + damaged > 0 || times.as_ref().is_some_and(|times| times.len() != count) {
            return Ok(None);
        }
        let order = read_routes(selection.form.order.as_ref(), who, batch).await?;
        if order.as_ref().is_some_and(|order| order.len() != count) {
            return Ok(None);
        }
        let mut block = Block::new(offsets, times.as_deref(), order.as_deref());
        // A few records get a list in any case, so that they can join the block before them.
        if !block.may_have(&selection.wanted) && count > IN_PLACE_MAX {
            return Ok(Some(block));
        }
        let values = read_routes(selection.form.column.as_ref(), who, batch).await?;
        block.list = if count <= IN_PLACE_MAX {
            List::new(batch, values.as_deref(), times.as_deref(), order.as_deref())
        } else {
            let batch = batch.clone();
            self.processors
                .slices(who)
                .run(move || List::new(&batch, values.as_deref(), times.as_deref(), order.as_deref()))
                .await
        };
        Ok(block.list.is_some().then_some(block))
    }

    /// The index only saves work, so a lack of memory empties it, and fails no query.
    fn keep_block(&self, index: &mut StreamIndex, selection: &RecordSelection, reader: &Reader, mut block: Block) {
        let state = reader.topic.state();
        if let (Some(list), IndexKind::Stream) = (&mut block.list, selection.form.kind) {
            list.peaks = Vec::new();
            // Only the log knows which records compaction has removed.
            if state.config.cleanup.compact {
                list.copies = None;
            }
        }
        let bytes_max = index.share.bytes_max() / LISTS_PART;
        let known = index.partitions.get_mut(&reader.partition.index()).expect("it was locked for the partition");
        known.blocks.insert(block);
        known.memory_bytes = known.blocks.trim(bytes_max / state.partitions().count().max(1));
        index.partitions.retain(|partition, _| state.partition(*partition).is_some());
        let bytes = index.partitions.values().map(|known| known.memory_bytes).sum();
        if index.share.set(bytes, ("the index of a stream", "read less"), &|| self.drop_oldest()).is_err() {
            *index = StreamIndex::new(self.memory.for_index());
        }
    }
}

impl StreamIndex {
    fn new(share: Share) -> Self {
        Self { partitions: BTreeMap::new(), share }
    }
}

impl KnownPartition {
    fn new(Reader { topic, partition, .. }: &Reader) -> Self {
        let fingerprint = Fingerprint {
            partition: partition.clone(),
            epoch: partition.leader_epoch(),
            dropped_end: partition.dropped_end(),
            topic_version: topic.state().image.version,
        };
        Self { fingerprint, blocks: Blocks::default(), memory_bytes: 0 }
    }
}

impl Fingerprint {
    fn is_current(&self, Reader { topic, partition, .. }: &Reader) -> bool {
        let state = topic.state();
        // Each replica compacts by itself.
        let has_other_records = state.config.cleanup.compact && partition.leader_epoch() != self.epoch;
        Arc::ptr_eq(&self.partition, partition)
            && !partition.is_unclean_since(self.epoch)
            && !has_other_records
            && partition.dropped_end() == self.dropped_end
            && state.image.version == self.topic_version
    }
}
