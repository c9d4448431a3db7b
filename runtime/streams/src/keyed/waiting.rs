//! The records that wait for stream time before a sorted stateful module gets them. Not here: the calls for them
//! (`wave`).
//!
//! As a row of `OVER` does, a record waits as a part that ends at the record's time, and closes like a window. Timers
//! are such parts too, so one index has the order of all events. The start of a part decides between equal times: first
//! the timers, then the records by source, partition and arrival, and last the late records.
//!
//! The parts are not in the groups of their keys, but in *bundles* of records that arrived together. So a frequent key
//! can move to the state file in pieces, and an arrival neither reads nor writes the state of its key.

use std::iter;

use bytes::{Buf, BufMut, Bytes};
use levada_extension::TopicAliases;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, PARTITIONS_MAX, PROCESSOR_SOURCES_MAX, WINDOW_PLAN_BYTES_MAX};
use levada_model::{Header, PartitionIndex, Record, Timestamp};

use crate::state::Progress;
use crate::store::{Bounds, GroupPart, Origin, Slot, Store, put_sized, take_sized};
use crate::types::{Calls, KeyedRecord, LateRecord, Outcome, RecordPlace, TIMER_BASE, WaitingRecord, WindowOptions};

/// The records, and the bytes, at which a bundle is full.
const BUNDLE_RECORDS_MAX: usize = 64;
const BUNDLE_BYTES_MAX: usize = 64 << 10;

/// The number of bits for the sequence number in a part's start. The *rank* of its source and partition is above them.
const SEQUENCE_BITS: u32 = 44;
/// The highest rank that fits.
const LATE_RANK: i64 = (Bounds::FIRST_WAITING_START >> SEQUENCE_BITS) - 1;
const _: () = assert!(PROCESSOR_SOURCES_MAX as u64 * PARTITIONS_MAX as u64 <= LATE_RANK.cast_unsigned());

/// Stores the records of one call of the operator.
pub(crate) struct Arrivals<'a> {
    pub(crate) options: WindowOptions,
    pub(crate) calls: Calls<'a>,
    pub(crate) names: &'a TopicAliases,
    pub(crate) store: &'a mut Store,
    pub(crate) progress: &'a mut Progress,
}

/// The group that takes the next records.
struct Bundle {
    slot: Slot,
    records: usize,
    bytes: usize,
}

impl Arrivals<'_> {
    /// Lets the first records wait. They advance stream time, which may leave a backlog.
    pub(crate) fn add(mut self, records: &[KeyedRecord<'_>], records_max: usize) -> Outcome {
        let mut outcome = Outcome::default();
        let mut bundle = None;
        let mut encoded = Vec::new();
        let mut bytes = 0;
        for of_offset in records.chunk_by(|one, next| one.offset == next.offset) {
            if outcome.used >= records_max.min(MODULE_CALL_RECORDS_MAX) || bytes >= WINDOW_PLAN_BYTES_MAX {
                break;
            }
            for record in of_offset {
                if self.options.skip_cause(record).is_some() {
                    outcome.skipped += 1;
                } else {
                    let position = record.place(self.calls);
                    encode(record, position, &mut encoded);
                    bytes += encoded.len();
                    let bounds = self.next_bounds(record.time, position, &mut outcome);
                    let origin = Origin { newest: record.time.0, first: position.offset, ..Origin::NONE };
                    let accumulator = Some(encoded[..].into());
                    let part =
                        GroupPart { origin, accumulator, row_count: record.item_index, ..GroupPart::empty(bounds) };
                    self.insert(part, &mut bundle);
                    self.progress.note_record(record, self.calls.moment.time, &self.options, self.store);
                }
                outcome.used += 1;
            }
        }
        outcome
    }

    /// A late record follows all events that are due at its arrival. So its place does not depend on how many of them
    /// are done.
    fn next_bounds(&mut self, time: Timestamp, position: RecordPlace<'_>, outcome: &mut Outcome) -> Bounds {
        let sequence = self.progress.next_sequence() % (1 << SEQUENCE_BITS);
        let start = Bounds::FIRST_WAITING_START + sequence;
        let end = TIMER_BASE + time.0;
        let is_late = end < self.progress.open_from;
        if is_late || Some(time.0) < self.progress.sorted_from {
            let stream_time = Timestamp(self.progress.stream_time.unwrap_or(0));
            outcome.late.push(LateRecord { index: outcome.used, windows: Vec::new(), stream_time });
        }
        if !is_late {
            let source = self.names.index_of(position.topic) as u64;
            let rank = (source * u64::from(PARTITIONS_MAX) + u64::from(position.partition.0)).cast_signed();
            return Bounds { start: start + (rank << SEQUENCE_BITS), end };
        }
        let bounds = Bounds { start: start + (LATE_RANK << SEQUENCE_BITS), end: self.progress.open_from - 1 };
        self.progress.close_from(bounds.min(self.progress.closing_bounds().start));
        bounds
    }

    fn insert(&mut self, part: GroupPart, bundle: &mut Option<Bundle>) {
        bundle.take_if(|bundle| bundle.records >= BUNDLE_RECORDS_MAX || bundle.bytes >= BUNDLE_BYTES_MAX);
        let bundle = bundle.get_or_insert_with(|| {
            // A key may have this name too. The two then share a group, and the bounds tell their parts apart.
            let slot = self.store.open(&format!("\0{}", self.progress.sequence), iter::empty());
            Bundle { slot, records: 0, bytes: 0 }
        });
        bundle.records += 1;
        bundle.bytes += part.size();
        self.store.insert(bundle.slot, part);
    }
}

/// The record of a part. Its key and its values share the part's memory.
pub(super) fn read(part: &GroupPart) -> WaitingRecord {
    let bytes = part.accumulator.clone().map(Bytes::from_owner);
    bytes.and_then(|bytes| decode(&bytes, part)).expect("`encode` has written it")
}

/// `broker/docs/internals/formats/processor-state.md` describes the bytes.
fn encode(record: &KeyedRecord<'_>, position: RecordPlace<'_>, bytes: &mut Vec<u8>) {
    bytes.clear();
    bytes.put_i64_le(record.stored_at.0);
    bytes.put_u32_le(position.partition.0);
    put_sized(bytes, position.topic.as_bytes());
    put_sized(bytes, record.group.as_bytes());
    put_record(bytes, record.key, record.value, record.headers);
    if let Some(stored) = record.stored {
        put_record(bytes, stored.key.as_deref(), stored.value.as_deref(), &stored.headers);
    }
}

fn decode(bytes: &Bytes, part: &GroupPart) -> Option<WaitingRecord> {
    let rest = &mut &bytes[..];
    Some(WaitingRecord {
        time: Timestamp(part.origin.newest),
        offset: part.origin.first,
        item_index: part.row_count,
        stored_at: Timestamp(rest.try_get_i64_le().ok()?),
        partition: PartitionIndex(rest.try_get_u32_le().ok()?),
        topic: take_text(rest)?.into(),
        group: take_text(rest)?.into(),
        record: take_record(bytes, rest)?,
        stored: take_record(bytes, rest).map(Box::new),
    })
}

fn put_record(bytes: &mut Vec<u8>, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) {
    put_nullable(bytes, key);
    put_nullable(bytes, value);
    bytes.put_u32_le(u32::try_from(headers.len()).expect("a record is far below 4 GiB"));
    for header in headers {
        put_sized(bytes, header.name.as_bytes());
        put_nullable(bytes, header.value.as_deref());
    }
}

fn take_record(all: &Bytes, rest: &mut &[u8]) -> Option<Record> {
    let key = take_nullable(all, rest).ok()?;
    let value = take_nullable(all, rest).ok()?;
    let headers = (0..rest.try_get_u32_le().ok()?)
        .map(|_| Some(Header { name: take_text(rest)?.to_owned(), value: take_nullable(all, rest).ok()? }));
    Some(Record { key, value, headers: headers.collect::<Option<_>>()? })
}

fn put_nullable(bytes: &mut Vec<u8>, content: Option<&[u8]>) {
    bytes.put_u8(content.is_some().into());
    if let Some(content) = content {
        put_sized(bytes, content);
    }
}

fn take_nullable(all: &Bytes, rest: &mut &[u8]) -> Result<Option<Bytes>, bytes::TryGetError> {
    if rest.try_get_u8()? == 0 { Ok(None) } else { Ok(Some(all.slice_ref(take_sized(rest)?))) }
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(take_sized(rest).ok()?).ok()
}
