//! Filters of reads. A module judges the records of one or many partitions in few calls, whatever the size of the
//! stored batches. Each record that passes, or replaces another one, stays where it was read.

mod decoding;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use std::vec;

use levada_access_control::{Permit, PermitPool};
use levada_engine_errors::{FetchError, FilteredAt, ModuleError};
use levada_extension::{
    CallBatch, CallRecord, CallSection, MalformedRecord, ModuleBusy, ModuleCallError, ModuleWork, OutputRoom,
    Transform, Verdict,
};
use levada_log::{Batch, RecordRef};
use levada_model::{HeldBytes, ModuleRef, Offset, Principal, TimestampType, TopicName, limits};
use levada_module_registry::{Emits, Extension, JudgedFront, Modules, judge_front};
use levada_node_context::Context;
use levada_threads::{CpuWork, boxed, run_for};
use tokio::time::timeout;

use super::counting;
use super::fetched::{Fetched, Filtered, detach};
use super::sections::Sections;

/// Records that passed are copied if they are at most this part of the records before the filter.
const COPIED_PART: usize = 4;

/// A filter of reads: a transform with its config. It uses the active version of the module unless the reference names
/// one.
#[derive(Clone)]
pub struct RecordFilter {
    pub module: ModuleRef,
    extension: Arc<Extension<dyn Transform>>,
    modules: Arc<Modules>,
    /// The principal whose quota pays for it.
    who: Principal,
    /// Limits the concurrent reads through the module, because their records wait in memory.
    permits: PermitPool,
}

impl fmt::Debug for RecordFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordFilter").field("module", &self.module).finish_non_exhaustive()
    }
}

impl RecordFilter {
    /// Checks that the module exists and accepts the config.
    #[boxed]
    pub async fn new(
        modules: &Arc<Modules>,
        who: &Principal,
        module: &ModuleRef,
        config: &str,
    ) -> Result<Self, ModuleError> {
        let extension = Arc::new(Extension::new(module.clone(), config));
        extension.check(modules, who, ModuleWork::Read).await?;
        let permits = modules.filtered_reads.of(module.name.clone());
        Ok(Self { module: module.clone(), extension, modules: modules.clone(), who: who.clone(), permits })
    }

    /// Waits for the permission to read.
    ///
    /// # Errors
    /// [`FetchError::Filter`] with [`ModuleCallError::Busy`] after `MODULE_WAIT_MS_MAX`, and [`FetchError::Quota`].
    pub(super) async fn permit(&self) -> Result<Permit, FetchError> {
        self.modules.user(&self.who, Arc::default()).check_quota()?;
        let wait = Duration::from_millis(limits::MODULE_WAIT_MS_MAX);
        match timeout(wait, self.permits.take(&self.who)).await {
            Ok(permit) => Ok(permit),
            Err(_) => {
                let reason = format!("{} reads wait for it already", limits::FILTERED_READS_AT_ONCE_MAX);
                Err(FetchError::Filter { module: self.module.clone(), at: None, fault: ModuleBusy { reason }.into() })
            }
        }
    }
}

/// A part of a read.
#[derive(Clone, Debug)]
pub(super) enum Piece {
    /// A stored batch; in a filtered read one that cannot be read. The caller gets the error.
    Batch(Batch),
    /// The records of a batch that passed.
    Records(Vec<RecordRef>),
}

/// How much a read may return.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) records: usize,
    pub(super) bytes: usize,
}

impl Room {
    /// The part of it that one call to a module accepts.
    pub(super) fn within_a_call(self) -> Self {
        let Self { records, bytes } = self;
        Self {
            records: records.min(limits::MODULE_CALL_RECORDS_MAX),
            bytes: bytes.min(limits::MODULE_CALL_BYTES_MAX / 2),
        }
    }

    pub(super) fn is_used_up(self) -> bool {
        self.records == 0 || self.bytes == 0
    }

    /// Subtracts the result of a read.
    pub(super) fn subtract(&mut self, fetched: &Fetched) {
        if !fetched.is_empty() {
            let (records, bytes) = fetched.size();
            // Not all records of the last batch may count.
            self.records = self.records.saturating_sub(records.min(fetched.max_records));
            self.bytes = self.bytes.saturating_sub(bytes);
        }
    }

    /// The part of one of so many reads.
    pub(super) fn share(self, reads: usize) -> Self {
        Self { records: self.records.div_ceil(reads), bytes: self.bytes.div_ceil(reads) }
    }

    /// Twice as much, at most what one call accepts.
    pub(super) fn doubled(self) -> Self {
        let records = self.records.saturating_mul(2);
        let bytes = self.bytes.saturating_mul(2);
        Self { records, bytes }.within_a_call()
    }
}

/// The sections of many reads, and to which read each belongs.
#[derive(Clone, Default)]
struct Gathered {
    sections: Vec<CallSection>,
    /// The sections as they are stored, if some are decoded.
    stored: Vec<CallSection>,
    /// The pieces of each read, in order.
    reads: Vec<Vec<Source>>,
    unpacked_bytes: usize,
}

/// The origin of a piece.
#[derive(Clone)]
enum Source {
    Section,
    /// A batch that cannot be read.
    Broken(Batch),
}

/// Filters reads. The results end at the limit of `room` (but the first record is always returned), and before the
/// first record on which the module fails. A shortened read has an earlier `next_offset`, and the reads after it are
/// left out.
///
/// # Errors
/// [`FetchError::Filter`] if the module fails on the first record.
pub(super) async fn filter_reads(
    context: &Context,
    filter: &RecordFilter,
    mut reads: Vec<(TopicName, Fetched)>,
    mut room: Room,
    permit: Permit,
) -> Result<Vec<Fetched>, FetchError> {
    let batches = reads.iter().flat_map(|(_, fetched)| &fetched.batches);
    let bytes = batches.map(counting::unpacking_bytes).fold(0_usize, usize::saturating_add);
    let (reads, gathered) = run_for(&filter.who, CpuWork::Unpack, bytes, move || {
        let gathered = gather(&mut reads);
        (reads, gathered)
    })
    .await;
    let (mut reads, gathered) = decoding::decode(context, &filter.who, reads, gathered).await?;
    let Gathered { sections, stored, reads: sources, unpacked_bytes } = gathered;
    let given_bytes: usize = sections.iter().map(|section| section.records.len()).sum();
    let memory = filter.modules.read_memory().of(&filter.who);
    let mut unpacked = memory.join();
    if !unpacked.set(unpacked_bytes) {
        return Err(FetchError::Overloaded);
    }
    let mut held = memory.share(room.bytes, limits::READ_BYTES_DEFAULT);
    room.bytes = held.bytes();
    let Judged { outputs, stop } = call(filter, [sections, stored], room, (permit, unpacked)).await?;
    let mut outputs = outputs.into_iter();
    let mut left = RoomLeft { room, is_first: true };
    let mut filtered: Vec<Fetched> = Vec::with_capacity(reads.len());
    for ((_, fetched), sources) in reads.drain(..).zip(sources) {
        if left.is_used_up() {
            break;
        }
        filtered.push(replace_batches(fetched, sources, &mut outputs, &mut left));
    }
    // The last read is empty if it begins with the record that stopped the module, or with those for the next time
    // slice.
    if stop.is_some() || filtered.len() > 1 {
        filtered.pop_if(|last| last.next_offset == last.from && last.gaps.is_empty());
    }
    if let Some(Stop { fault, at }) = stop
        && filtered.is_empty()
    {
        return Err(FetchError::Filter { module: filter.module.clone(), at: Some(Box::new(at)), fault });
    }
    if !held.set(copy_few(&mut filtered, given_bytes)) {
        return Err(FetchError::Overloaded);
    }
    let held = Arc::new(held);
    filtered.iter_mut().for_each(|fetched| fetched.held = Some(held.clone()));
    Ok(filtered)
}

/// Calls the module with the sections.
async fn call(
    filter: &RecordFilter,
    [sections, stored]: [Vec<CallSection>; 2],
    room: Room,
    reserved: (Permit, HeldBytes),
) -> Result<Judged, FetchError> {
    if sections.is_empty() {
        return Ok(Judged { outputs: Vec::new(), stop: None });
    }
    let topics: BTreeSet<_> = sections.iter().map(|section| &section.topic).collect();
    let user = filter.modules.user(&filter.who, topics.into_iter().cloned().collect());
    let named = format!("filter {} {}", filter.module.name, filter.extension.config());
    let of_use = filter.modules.moment(Some(named.as_bytes()));
    let of_read = filter.modules.moment(None);
    let judged = filter.extension.call(&user, ModuleWork::Read, move |transform, version| {
        // A module that cannot ask for the seeds of records needs a new seed for each read.
        let moment = if version.needs_records_interface() { of_use } else { of_read };
        let batch = CallBatch { moment, sections };
        let judged = judge(transform, &|| version.thread_cpu(), &batch, &stored, room);
        // Only now, even if the client has disconnected.
        drop(reserved);
        judged
    });
    judged.await.map_err(|fault| FetchError::Filter { module: filter.module.clone(), at: None, fault })
}

/// The sections of reads, without control records. If compressed batches have more records than fit, the read ends
/// there and later reads are left out.
fn gather(reads: &mut Vec<(TopicName, Fetched)>) -> Gathered {
    let mut gathered = Gathered::default();
    let mut sections = Sections::default();
    for (topic, fetched) in &mut *reads {
        let mut sources = Vec::new();
        let offsets = fetched.from..fetched.next_offset;
        for batch in fetched.batches.iter().filter(|batch| !batch.header().is_control()) {
            if sections.rest.is_some() {
                break;
            }
            match sections.next(topic, fetched.partition, batch, offsets.clone()) {
                Some(section) if section.record_count == 0 => (),
                Some(section) => {
                    gathered.sections.push(section);
                    sources.push(Source::Section);
                }
                None => sources.push(Source::Broken(batch.clone())),
            }
        }
        gathered.reads.push(sources);
        if let Some(rest) = sections.rest {
            fetched.end_at(rest);
            break;
        }
    }
    reads.truncate(gathered.reads.len());
    gathered.unpacked_bytes = sections.unpacked_bytes;
    gathered
}

/// The results of a module for sections.
struct Judged {
    /// The outputs of each section, up to the one where the module stopped.
    outputs: Vec<Outputs>,
    stop: Option<Stop>,
}

/// The record on which a module fails, and why.
struct Stop {
    fault: ModuleCallError,
    at: FilteredAt,
}

/// The outputs of a section for each input, without inputs that are dropped.
struct Outputs {
    by_input: Vec<Output>,
    /// The inputs that are dropped.
    dropped: Vec<Offset>,
    /// The first input that was not judged.
    rest: Option<Offset>,
}

/// The outputs of one input; none if there was no room left.
struct Output {
    offset: Offset,
    records: Option<Vec<RecordRef>>,
}

/// Creates outputs only as long as they fit, since a short result of a module can mean much output. Records that the
/// time slice leaves are treated like records that do not fit.
fn judge(
    transform: &dyn Transform,
    cpu: &dyn Fn() -> Duration,
    batch: &CallBatch,
    stored: &[CallSection],
    room: Room,
) -> Result<Judged, ModuleCallError> {
    let JudgedFront { mut verdicts, mut fault, .. } = judge_front(transform, cpu, batch.clone());
    let emits = Emits::default();
    if let Some((index, error)) =
        verdicts.iter().enumerate().find_map(|(index, verdict)| Some((index, emits.check(verdict).err()?)))
    {
        verdicts.truncate(index);
        fault = Some(error);
    }
    let mut verdicts = verdicts.into_iter().enumerate();
    let mut records = batch.records();
    let mut left = RoomLeft { room, is_first: true };
    let mut memory = OutputRoom::default();
    let mut outputs = Vec::with_capacity(batch.sections.len());
    for (section_index, section) in batch.sections.iter().enumerate() {
        let mut by_input = Vec::new();
        let mut dropped = Vec::new();
        let mut stored = decoding::stored_records(stored.get(section_index));
        for record in records.by_ref().take(section.record_count as usize) {
            let record = record?;
            let stored = stored.next();
            let created = match verdicts.next() {
                // A record that a filter rejects is not returned, and is no error.
                Some((_, Verdict::Drop | Verdict::Reject(_))) => {
                    dropped.push(record.offset);
                    continue;
                }
                Some(_) if left.is_used_up() => Ok(None),
                Some((index, verdict)) => {
                    let input = record_ref(&record, section.timestamp_type)?;
                    match memory.take(index, &input.record, &verdict) {
                        Ok(()) => {
                            let mut outputs = replacement(input, verdict);
                            decoding::restore(stored, &record, &mut outputs)?;
                            Ok(left.take(&outputs).then_some(outputs))
                        }
                        // No read would ever get past it.
                        Err(error) if left.is_first => Err(error.into()),
                        Err(_) => {
                            left.close();
                            Ok(None)
                        }
                    }
                }
                None => match fault.take() {
                    Some(fault) => Err(fault),
                    None => {
                        left.close();
                        Ok(None)
                    }
                },
            };
            match created {
                Ok(Some(records)) if records.is_empty() => dropped.push(record.offset),
                Ok(records) => by_input.push(Output { offset: record.offset, records }),
                Err(fault) => {
                    let CallSection { topic, partition, .. } = section;
                    let at = FilteredAt { topic: topic.clone(), partition: *partition, offset: record.offset };
                    outputs.push(Outputs { by_input, dropped, rest: Some(record.offset) });
                    return Ok(Judged { outputs, stop: Some(Stop { fault, at }) });
                }
            }
        }
        outputs.push(Outputs { by_input, dropped, rest: None });
    }
    Ok(Judged { outputs, stop: None })
}

fn record_ref(record: &CallRecord<'_>, timestamp_type: TimestampType) -> Result<RecordRef, MalformedRecord> {
    let CallRecord { offset, timestamp, .. } = *record;
    Ok(RecordRef { offset, timestamp, timestamp_type, record: record.to_record()? })
}

/// The records that replace a record, at its offset.
fn replacement(input: RecordRef, verdict: Verdict) -> Vec<RecordRef> {
    match verdict {
        Verdict::Emit(records) => {
            let RecordRef { offset, timestamp_type, timestamp, record: input } = input;
            let emitted = records.into_iter().map(|emitted| emitted.in_place_of(timestamp, &input));
            emitted.map(|(timestamp, record)| RecordRef { offset, timestamp, timestamp_type, record }).collect()
        }
        Verdict::Pass => vec![input],
        Verdict::Drop | Verdict::Reject(_) => Vec::new(),
    }
}

/// The room that is left.
struct RoomLeft {
    room: Room,
    is_first: bool,
}

impl RoomLeft {
    fn is_used_up(&self) -> bool {
        self.room.is_used_up()
    }

    /// Takes room for all outputs of one input. Returns false if they do not fit.
    fn take(&mut self, outputs: &[RecordRef]) -> bool {
        let bytes = outputs.iter().map(|output| output.record.size_bytes()).sum();
        let fits = outputs.len() <= self.room.records && bytes <= self.room.bytes;
        if outputs.is_empty() || fits || self.is_first {
            self.room.records = self.room.records.saturating_sub(outputs.len());
            self.room.bytes = self.room.bytes.saturating_sub(bytes);
            self.is_first &= outputs.is_empty();
            return true;
        }
        self.close();
        false
    }

    fn close(&mut self) {
        self.room = Room { records: 0, bytes: 0 };
    }
}

/// Replaces the batches of a read by the outputs, as long as there is room.
fn replace_batches(
    mut fetched: Fetched,
    sources: Vec<Source>,
    outputs: &mut vec::IntoIter<Outputs>,
    left: &mut RoomLeft,
) -> Fetched {
    fetched.batches = Vec::new();
    let mut filtered = Vec::with_capacity(sources.len());
    let mut end = None;
    let mut all_dropped = Vec::new();
    for source in sources {
        let Outputs { by_input, dropped, rest } = match source {
            Source::Section => match outputs.next() {
                Some(outputs) => outputs,
                // After the record that stopped the module.
                None => break,
            },
            Source::Broken(batch) => {
                if end.is_none() {
                    filtered.push(Piece::Batch(batch));
                }
                continue;
            }
        };
        all_dropped.extend(dropped);
        let mut records = Vec::new();
        for output in by_input {
            match output.records.filter(|outputs| end.is_none() && left.take(outputs)) {
                Some(outputs) => records.extend(outputs),
                None => {
                    left.close();
                    end.get_or_insert(output.offset);
                }
            }
        }
        if !records.is_empty() {
            filtered.push(Piece::Records(records));
        }
        if let Some(rest) = rest {
            end.get_or_insert(rest);
            left.close();
        }
    }
    if let Some(next) = end {
        fetched.end_at(next);
    }
    fetched.filtered = Some(Filtered { pieces: filtered, dropped: all_dropped });
    fetched
}

/// Copies the remaining records if they are a small part of the buffers that they would keep in memory. Returns the
/// bytes that stay in memory.
fn copy_few(filtered: &mut [Fetched], given_bytes: usize) -> usize {
    let left_bytes: usize = filtered.iter().map(|fetched| fetched.size().1).sum();
    if left_bytes > given_bytes / COPIED_PART {
        return left_bytes.max(given_bytes);
    }
    let pieces =
        filtered.iter_mut().filter_map(|fetched| fetched.filtered.as_mut()).flat_map(|filtered| &mut filtered.pieces);
    for piece in pieces {
        let Piece::Records(records) = piece else { continue };
        records.iter_mut().for_each(|record| detach(&mut record.record));
    }
    left_bytes
}

#[cfg(test)]
mod tests;
