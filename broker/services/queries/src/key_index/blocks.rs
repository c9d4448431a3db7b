//! What the index of a stream knows of one partition. Not here: the reading of the log (`stream`).
//!
//! A *block* is a range of offsets, with the least and the greatest time and rank of its records. A block that a query
//! has asked for also has a *list* of these records, sorted by the value of the selector and by rank. Blocks need not
//! cover the partition.

use std::ops::{Range, RangeInclusive};

use levada_extension::{CallBatch, CallSection, SectionWriter};
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName};
use levada_processors::ReadSize;
use levada_sql::{Rank, Route, RouteValue, RoutedRecord};

use super::column::UNKNOWN;
use super::order::{BoundSearch, WantedRanks};

/// New records join the block before them while the total stays within this number.
const JOINED_RECORDS_MAX: usize = 2_048;
/// The time of a record whose time column cannot be computed. It is in each range.
const UNKNOWN_MS: i64 = i64::MIN;
/// The range of a query without a time column.
pub(super) const ALL_TIMES: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// The records that a query needs, besides those whose columns cannot be computed.
#[derive(Clone)]
pub(super) struct WantedRecords {
    /// The wanted values. The list is empty without a selector, because no record has a value then.
    pub(super) values: Vec<RouteValue>,
    pub(super) times: RangeInclusive<i64>,
    pub(super) ranks: WantedRanks,
}

/// The blocks of a partition, in offset order.
#[derive(Default)]
pub(super) struct Blocks(Vec<Block>);

pub(super) struct Block {
    offsets: Range<Offset>,
    extent: Extent,
    pub(super) list: Option<List>,
}

/// What all records of a block lie within.
#[derive(Clone)]
struct Extent {
    /// The range of the times, which is empty if all are NULL.
    times: RangeInclusive<i64>,
    /// The range of the ranks, without the rank of the records that are always read.
    ranks: RangeInclusive<Rank>,
    has_unranked: bool,
}

pub(super) struct List {
    /// The entries, sorted by value, rank and offset. A record with a NULL has none.
    entries: Vec<Entry>,
    /// The encoded records. Those of one value are spread over the log, and each read of the log takes a whole batch.
    pub(super) copies: Option<Vec<u8>>,
    /// The records whose timestamps are later than all before them in the block. Only the versions of a table need
    /// them.
    pub(super) peaks: Vec<(Offset, Timestamp)>,
}

struct Entry {
    value: RouteValue,
    rank: Rank,
    offset: Offset,
    time_ms: i64,
    timestamp: Timestamp,
    /// The record's byte range in the copies.
    copy: Range<u32>,
}

/// What the blocks know of the first of some offsets.
pub(super) enum BlockLookup {
    /// All wanted records before an offset. There may be none.
    Copies(Copies, Offset),
    /// The offsets of the first wanted records. There is at least one.
    Offsets(Vec<Offset>),
    /// Nothing before this offset.
    NoList(Offset),
}

/// Some records of one partition.
#[derive(Default)]
pub(super) struct Copies {
    /// The encoded records. Their own offsets and timestamps are relative to the starts of different batches.
    encoded: Vec<u8>,
    stamps: Vec<(Offset, Timestamp)>,
}

impl WantedRecords {
    fn values(&self) -> impl Iterator<Item = RouteValue> {
        self.values.iter().copied().filter(|value| *value != UNKNOWN).chain([UNKNOWN])
    }

    fn has_time_of(&self, entry: &Entry) -> bool {
        entry.time_ms == UNKNOWN_MS || self.times.contains(&entry.time_ms)
    }
}

impl Blocks {
    pub(super) fn find(&self, wanted: &WantedRecords, offsets: Range<Offset>, size: ReadSize) -> BlockLookup {
        find(&self.0[self.position(offsets.start)..], wanted, offsets, size)
    }

    /// The first of some offsets that are in no block.
    pub(super) fn first_gap(&self, Range { mut start, end }: Range<Offset>) -> Option<Range<Offset>> {
        for block in &self.0[self.position(start)..] {
            if start < block.offsets.start {
                return (start < end).then(|| start..end.min(block.offsets.start));
            }
            start = block.offsets.end;
        }
        (start < end).then_some(start..end)
    }

    /// Gives a search the first wanted records from an offset on. Without those of the blocks that have no list, its
    /// bound is wider.
    pub(super) fn offer(&self, wanted: &WantedRecords, start: Offset, search: &mut BoundSearch) {
        let mut blocks: Vec<_> = self.0[self.position(start)..].iter().filter(|block| block.may_have(wanted)).collect();
        blocks.sort_by_key(|block| *block.extent.ranks.start());
        for Block { extent, list, .. } in blocks {
            let Some(list) = list else { continue };
            for value in wanted.values() {
                levada_model::cancellation_point();
                let Some(missing) = search.missing().filter(|missing| overlap(missing, &extent.ranks)) else { break };
                for entry in list.entries_of(value, &missing) {
                    if entry.offset >= start && wanted.has_time_of(entry) && !search.add(entry.rank) {
                        break;
                    }
                }
            }
        }
    }

    /// Adds a block for offsets of which [`find`](Self::find) has no list.
    pub(super) fn insert(&mut self, mut block: Block) {
        let Range { start, end } = block.offsets;
        let at = self.position(start);
        if self.0.get(at).is_some_and(|old| old.offsets.start < end) {
            let Block { offsets, extent, .. } = self.0.remove(at);
            let rests = [offsets.start..start, end..offsets.end].into_iter().filter(|rest| !rest.is_empty());
            self.0.splice(at..at, rests.map(|offsets| Block { offsets, extent: extent.clone(), list: None }));
        }
        let at = self.position(start);
        if at == 0 || !self.0[at - 1].take_over(&mut block) {
            self.0.insert(at, block);
        }
    }

    pub(super) fn remove_before(&mut self, log_start: Offset) {
        self.0.drain(..self.position(log_start));
    }

    /// Keeps the newest lists and the newest copies, each up to `bytes_max`. Returns the memory of all that stays.
    pub(super) fn trim(&mut self, bytes_max: usize) -> usize {
        let mut lists_room = bytes_max;
        let mut copies_room = bytes_max;
        for block in self.0.iter_mut().rev() {
            block.list.take_if(|list| !take_room(&mut lists_room, list.memory_bytes()));
            if let Some(list) = &mut block.list {
                list.copies.take_if(|copies| !take_room(&mut copies_room, copies.capacity()));
            }
        }
        self.0.capacity() * size_of::<Block>() + 2 * bytes_max - lists_room - copies_room
    }

    /// Returns for each record, given in offset order, whether a record since `start` may precede it with a later
    /// timestamp.
    pub(super) fn are_behind(&self, start: Offset, records: &[(Offset, Timestamp)]) -> Vec<bool> {
        let mut are_behind = Vec::with_capacity(records.len());
        let mut next = start;
        let mut latest = None;
        for block in &self.0[self.position(start)..] {
            if block.offsets.start > next {
                break;
            }
            let Some(List { peaks, .. }) = &block.list else { break };
            next = block.offsets.end;
            for (offset, timestamp) in records[are_behind.len()..].iter().take_while(|(offset, _)| *offset < next) {
                let earlier = &peaks[..peaks.partition_point(|(peak, _)| peak < offset)];
                are_behind.push(Some(*timestamp) < latest.max(last_time(earlier)));
            }
            latest = latest.max(last_time(peaks));
        }
        are_behind.resize(records.len(), true);
        are_behind
    }

    /// The index of the first block that ends after an offset.
    fn position(&self, offset: Offset) -> usize {
        self.0.partition_point(|block| block.offsets.end <= offset)
    }
}

impl Block {
    /// A block without a list. `times` and `order` are the routes of these columns, if the index has them.
    pub(super) fn new(offsets: Range<Offset>, times: Option<&[RoutedRecord]>, order: Option<&[RoutedRecord]>) -> Self {
        let ranges = times.map(|times| {
            let times = times.iter().filter_map(|time| time_of(time.sure_route()));
            times.map(|ms| if ms == UNKNOWN_MS { ALL_TIMES } else { ms..=ms })
        });
        let empty = RangeInclusive::new(i64::MAX, i64::MIN);
        let times = ranges.map_or(ALL_TIMES, |ranges| ranges.fold(empty, |all, one| span(&all, &one)));
        let mut extent = Extent { times, ranks: Rank::LAST..=Rank::ALWAYS_READ, has_unranked: order.is_none() };
        for rank in order.into_iter().flatten().map(Rank::of_record) {
            if rank == Rank::ALWAYS_READ {
                extent.has_unranked = true;
            } else {
                extent.ranks = span(&extent.ranks, &(rank..=rank));
            }
        }
        Self { offsets, extent, list: None }
    }

    pub(super) fn may_have(&self, wanted: &WantedRecords) -> bool {
        let Extent { times, ranks, has_unranked } = &self.extent;
        overlap(times, &wanted.times) && (*has_unranked || wanted.ranks.iter().any(|wanted| overlap(ranks, &wanted)))
    }

    pub(super) fn find(&self, wanted: &WantedRecords, size: ReadSize) -> BlockLookup {
        find(std::slice::from_ref(self), wanted, self.offsets.clone(), size)
    }

    /// The number of its wanted records.
    pub(super) fn count(&self, wanted: &WantedRecords) -> usize {
        self.list.as_ref().map_or(0, |list| list.select(wanted, &self.offsets).len())
    }

    /// Takes the records of the block that follows, if both are small and of one kind. Returns whether it has.
    fn take_over(&mut self, later: &mut Self) -> bool {
        let (Some(own), Some(more)) = (&mut self.list, &mut later.list) else { return false };
        let shift = own.copies.as_ref().map_or(0, Vec::len);
        if self.offsets.end != later.offsets.start
            || own.entries.len() + more.entries.len() > JOINED_RECORDS_MAX
            || own.copies.is_some() != more.copies.is_some()
            || shift > super::READ_SIZE.bytes
        {
            return false;
        }
        for entry in more.entries.drain(..) {
            own.entries.push(Entry { copy: entry.copy.start + shift as u32..entry.copy.end + shift as u32, ..entry });
        }
        own.entries.sort_by_key(|entry| (entry.value, entry.rank));
        if let (Some(copies), Some(more)) = (&mut own.copies, &mut more.copies) {
            copies.append(more);
        }
        let latest = last_time(&own.peaks);
        own.peaks.extend(more.peaks.iter().filter(|(_, timestamp)| Some(*timestamp) > latest));
        self.offsets.end = later.offsets.end;
        self.extent = Extent {
            times: span(&self.extent.times, &later.extent.times),
            ranks: span(&self.extent.ranks, &later.extent.ranks),
            has_unranked: self.extent.has_unranked || later.extent.has_unranked,
        };
        true
    }
}

impl List {
    /// `values`, `times` and `order` are the routes of the columns that the index has. None if a record is malformed.
    pub(super) fn new(
        batch: &CallBatch,
        values: Option<&[RoutedRecord]>,
        times: Option<&[RoutedRecord]>,
        order: Option<&[RoutedRecord]>,
    ) -> Option<Self> {
        let mut entries = Vec::with_capacity(batch.record_count());
        let mut copies = Vec::new();
        let mut peaks = Vec::new();
        for (index, record) in batch.records().enumerate() {
            levada_model::cancellation_point();
            let record = record.ok().filter(|record| record.headers().is_ok())?;
            if Some(record.timestamp) > last_time(&peaks) {
                peaks.push((record.offset, record.timestamp));
            }
            let [value, time] = [values, times]
                .map(|routes| routes.and_then(|routes| routes.get(index)).map_or(Route::All, RoutedRecord::sure_route));
            let value = match value {
                Route::Value(value) => value,
                Route::All => UNKNOWN,
                Route::Nobody => continue,
            };
            let Some(time_ms) = time_of(time) else { continue };
            let rank = order.and_then(|order| order.get(index)).map_or(Rank::ALWAYS_READ, Rank::of_record);
            let start = copies.len() as u32;
            record.write_with([record.key, record.value], &[], &mut copies);
            let copy = start..copies.len() as u32;
            entries.push(Entry { value, rank, offset: record.offset, time_ms, timestamp: record.timestamp, copy });
        }
        entries.sort_by_key(|entry| (entry.value, entry.rank));
        copies.shrink_to_fit();
        Some(Self { entries, copies: Some(copies), peaks })
    }

    /// Returns the memory of the list, without the copies.
    fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.peaks.capacity() * size_of::<(Offset, Timestamp)>()
    }

    /// Returns the wanted entries in offset order.
    fn select(&self, wanted: &WantedRecords, offsets: &Range<Offset>) -> Vec<&Entry> {
        let mut found = Vec::new();
        for value in wanted.values() {
            levada_model::cancellation_point();
            let entries = wanted.ranks.iter().flat_map(|ranks| self.entries_of(value, &ranks));
            found.extend(entries.filter(|entry| offsets.contains(&entry.offset) && wanted.has_time_of(entry)));
        }
        found.sort_by_key(|entry| entry.offset);
        found
    }

    /// The ranks must not be empty.
    fn entries_of(&self, value: RouteValue, ranks: &RangeInclusive<Rank>) -> &[Entry] {
        let start = self.entries.partition_point(|entry| (entry.value, entry.rank) < (value, *ranks.start()));
        let end = self.entries.partition_point(|entry| (entry.value, entry.rank) <= (value, *ranks.end()));
        &self.entries[start..end]
    }
}

impl Copies {
    /// Converts the copies to a section, or returns `None` if there are no records.
    pub(super) fn into_section(self, topic: &TopicName, partition: PartitionIndex) -> Option<CallSection> {
        let empty = SectionWriter::default().finish(topic.clone(), partition);
        let encoded = CallSection { record_count: self.stamps.len() as u32, records: self.encoded.into(), ..empty };
        let mut section = SectionWriter::default();
        for (record, (offset, timestamp)) in encoded.read().zip(self.stamps) {
            let record = record.and_then(|record| record.to_record()).expect("its list has checked it");
            section.push(offset, timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        (encoded.record_count > 0).then(|| section.finish(encoded.topic, partition))
    }
}

/// The first block must end after the first offset.
fn find(blocks: &[Block], wanted: &WantedRecords, offsets: Range<Offset>, size: ReadSize) -> BlockLookup {
    let mut found = Copies::default();
    let mut next = offsets.start;
    for block in blocks {
        if next >= offsets.end || next < block.offsets.start {
            break;
        }
        if block.may_have(wanted) {
            let Some(list) = &block.list else { break };
            let entries = list.select(wanted, &offsets);
            if list.copies.is_none() && !entries.is_empty() && found.stamps.is_empty() {
                return BlockLookup::Offsets(entries.iter().take(size.records).map(|entry| entry.offset).collect());
            }
            for Entry { offset, timestamp, copy, .. } in entries {
                let has_room = found.stamps.len() < size.records && found.encoded.len() < size.bytes;
                if !has_room {
                    return BlockLookup::Copies(found, *offset);
                }
                let Some(copies) = &list.copies else { return BlockLookup::Copies(found, *offset) };
                found.encoded.extend_from_slice(&copies[copy.start as usize..copy.end as usize]);
                found.stamps.push((*offset, *timestamp));
            }
        }
        next = block.offsets.end.min(offsets.end);
    }
    if next > offsets.start {
        return BlockLookup::Copies(found, next);
    }
    let later = blocks.iter().map(|block| block.offsets.start).find(|start| *start > next);
    BlockLookup::NoList(later.map_or(offsets.end, |start| start.min(offsets.end)))
}

/// Returns the time of a route, or `None` for NULL, which is in no range.
fn time_of(route: Route) -> Option<i64> {
    match route {
        Route::Value(time) => Some(time.time_ms()),
        Route::All => Some(UNKNOWN_MS),
        Route::Nobody => None,
    }
}

fn overlap<T: Ord>(one: &RangeInclusive<T>, other: &RangeInclusive<T>) -> bool {
    one.start() <= other.end() && other.start() <= one.end()
}

fn span<T: Ord + Copy>(one: &RangeInclusive<T>, other: &RangeInclusive<T>) -> RangeInclusive<T> {
    *one.start().min(other.start())..=*one.end().max(other.end())
}

fn last_time(peaks: &[(Offset, Timestamp)]) -> Option<Timestamp> {
    peaks.last().map(|(_, timestamp)| *timestamp)
}

/// Returns whether the bytes have fitted.
fn take_room(room: &mut usize, bytes: usize) -> bool {
    let fits = bytes <= *room;
    if fits {
        *room -= bytes;
    }
    fits
}
