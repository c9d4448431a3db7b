//! The outline of a partition for a queue: where it has records, without the records. Markers and aborted batches are
//! left out.
//!
//! Not here: when a queue gets one (`levada_running_coordinators`).

use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::{Due, Outline, OutlineForm, OutlineSpan};
use levada_engine_errors::{ClusterError, QueryError};
use levada_extension::TopicPartition;
use levada_log::{Batch, BatchHeader, ReadChunk, ReadError};
use levada_model::{Counting, Offset, Principal, Record, TimeReading, Timestamp};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_peers::PeerCall;
use levada_threads::{CpuWork, boxed, run_for};
use levada_topic_catalog::PartitionHandle;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::counting::{is_dense, unpacking_bytes, without_aborted};

/// How long a node waits for the outline of a leader, before it reads the records itself.
const LEADER_WAIT: Duration = Duration::from_secs(1);

/// Asks for an outline.
#[derive(Clone, Serialize, Deserialize)]
pub struct ReadOutline {
    pub partition: TopicPartition,
    /// The sender knows that offsets after this one are committed.
    pub from: Offset,
    /// The maximum number of bytes of the batches to read.
    pub max_bytes: usize,
    /// The maximum number of spans in the outline.
    pub spans_max: usize,
    /// What the outline says about the records.
    pub form: OutlineForm,
    /// The owner of the work.
    pub owner: Principal,
}

impl PeerCall for ReadOutline {
    const NAME: &'static str = "read-outline";
    type Response = Option<Outline>;
}

impl ReadOutline {
    /// Reads the outline where the records are, so that they do not travel between nodes.
    #[boxed]
    pub async fn run(self, context: &Context, partition: &PartitionHandle) -> Result<Outline, QueryError> {
        if partition.replica().is_none()
            && !partition.is_cold_at(self.from)
            && let Some(leader) = partition.leader()
            && let Ok(Some(outline)) = context.ask(leader, &self, LEADER_WAIT).await
            && outline.leader_epoch == partition.leader_epoch()
        {
            return Ok(outline);
        }
        self.read(partition).await
    }

    /// The response to another node; `None` if that node must read the records itself.
    #[boxed]
    pub async fn serve(self, partition: Option<Arc<PartitionHandle>>) -> Option<Outline> {
        self.read(&*partition.filter(|partition| partition.is_fresh())?).await.ok()
    }

    async fn read(self, partition: &PartitionHandle) -> Result<Outline, QueryError> {
        partition.check_available()?;
        let leader_epoch = partition.leader_epoch();
        let isolation = isolation_of(&self.form);
        let bound = partition.bound(isolation);
        if self.from >= bound {
            return Err(ClusterError::leader_moved(partition.index()).into());
        }
        if !self.needs_records() {
            let headers = partition.read_headers(self.from, self.max_bytes, isolation);
            let spans: Vec<_> = headers.iter().take(self.spans_max).map(|header| self.span_of(header)).collect();
            if let Some(to) = spans.last().map(|last| last.offsets.end) {
                return Ok(Outline { log_start: partition.log_start().min(self.from), to, leader_epoch, spans });
            }
        }
        let chunk = match partition.read(self.from, self.max_bytes, bound, isolation).await {
            Err(QueryError::Log(ReadError::BelowStart { log_start, .. })) => {
                return Ok(Outline { log_start, to: log_start, leader_epoch, spans: Vec::new() });
            }
            chunk => chunk?,
        };
        let work = chunk.batches.iter().filter(|batch| self.must_unpack(batch)).map(unpacking_bytes);
        let work = work.fold(0, usize::saturating_add);
        // Retention may pass `from` during the read. The receive of such records finds that they are lost.
        let log_start = partition.log_start().min(self.from);
        let owner = self.owner.clone();
        let (spans, to) = run_for(&owner, CpuWork::Unpack, work, move || self.spans_of(chunk)).await;
        Ok(Outline { log_start, to, leader_epoch, spans })
    }

    /// Returns the spans of a chunk, and the offset up to which they are complete.
    fn spans_of(&self, ReadChunk { batches, gaps, next_offset, aborted }: ReadChunk) -> (Vec<OutlineSpan>, Offset) {
        let mut spans = Vec::new();
        let batches = without_aborted(batches, &aborted);
        for batch in batches.iter().filter(|batch| !batch.header().is_control()) {
            if spans.len() > self.spans_max {
                break;
            }
            self.add_batch(batch, &mut spans);
        }
        spans.extend(gaps.iter().filter_map(|gap| lost(gap.from.max(self.from), gap.to.min(next_offset))));
        spans.sort_by_key(|span| span.offsets.start);
        let to = spans.get(self.spans_max).map_or(next_offset, |first_omitted| first_omitted.offsets.start);
        spans.truncate(self.spans_max);
        (spans, to)
    }

    /// Adds the spans of a batch, until there is one more than the outline may have.
    fn add_batch(&self, batch: &Batch, spans: &mut Vec<OutlineSpan>) {
        let header = batch.header();
        if !self.must_unpack(batch) {
            return spans.push(self.span_of(header));
        }
        let record_bytes = record_bytes(header);
        let mut next = header.base_offset.max(self.from);
        let Ok(records) = batch.records() else { return spans.extend(lost(next, header.next_offset())) };
        let first_span = spans.len();
        for record in records {
            let Ok(record) = record else { return spans.extend(lost(next, header.next_offset())) };
            if record.offset < next {
                continue;
            }
            next = record.offset.advance(1);
            let key = if self.form.has_keys { key_hash(&record.record) } else { None };
            let due = self.due_of(&record.record);
            match spans[first_span..].last_mut() {
                Some(last) if (last.offsets.end, last.key, last.due) == (record.offset, key, due) => {
                    last.offsets.end = next;
                    last.size_bytes += record_bytes;
                }
                _ => {
                    let offsets = record.offset..next;
                    spans.push(OutlineSpan { offsets, size_bytes: record_bytes, ends_batch: false, key, due });
                }
            }
            if spans.len() > self.spans_max {
                return;
            }
        }
        if let Some(last) = spans[first_span..].last_mut() {
            last.ends_batch = true;
        }
    }

    /// The span of a batch that need not be unpacked.
    fn span_of(&self, header: &BatchHeader) -> OutlineSpan {
        let offsets = header.base_offset.max(self.from)..header.next_offset();
        let size_bytes = record_bytes(header) * (offsets.end.0 - offsets.start.0);
        OutlineSpan { offsets, size_bytes, ends_batch: true, key: None, due: Due::Now }
    }

    fn needs_records(&self) -> bool {
        self.form.has_keys || self.form.delay_header.is_some()
    }

    fn must_unpack(&self, batch: &Batch) -> bool {
        self.needs_records() || !is_dense(batch)
    }

    fn due_of(&self, record: &Record) -> Due {
        let Some(name) = &self.form.delay_header else { return Due::Now };
        // HTTP has no case in the names of headers, so its producers store them in lower case.
        let exact = record.headers.iter().rfind(|header| header.name == *name);
        let header = exact.or_else(|| record.headers.iter().rfind(|header| header.name.eq_ignore_ascii_case(name)));
        let Some(header) = header else { return Due::Now };
        let text = header.value.as_deref().and_then(|value| str::from_utf8(value).ok());
        text.and_then(plausible_time).map_or(Due::Unreadable, Due::At)
    }
}

/// The hash of a record's key. Queues store it. It is cryptographic, so that no producer can make a key wait for
/// another one.
pub fn key_hash(record: &Record) -> Option<u64> {
    Sha256::digest(record.key.as_ref()?).first_chunk().copied().map(u64::from_be_bytes)
}

/// The isolation of the read for an outline of this form.
pub fn isolation_of(form: &OutlineForm) -> Isolation {
    if form.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

/// The average size of a batch's records, as stored.
fn record_bytes(header: &BatchHeader) -> u64 {
    header.size_bytes as u64 / u64::from(header.record_count.max(1))
}

/// A number in another unit would be delivered at once, or wait for ever. So it is no time, except for 0.
fn plausible_time(text: &str) -> Option<Timestamp> {
    const YEAR_1990: Timestamp = Timestamp(631_152_000_000);
    let time = TimeReading::of(text, Counting::Assumed).ok()?.certain().ok()?.ms;
    let is_date = text.trim().parse::<f64>().is_err();
    (is_date || time.0 == 0 || (time >= YEAR_1990 && time.is_in_calendar())).then_some(time)
}

/// Returns a span of lost offsets, or `None` for an empty range, such as damage after the last record of a batch.
fn lost(from: Offset, to: Offset) -> Option<OutlineSpan> {
    (from < to).then_some(OutlineSpan { offsets: from..to, size_bytes: 0, ends_batch: true, key: None, due: Due::Lost })
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut, BytesMut};
    use crc_fast::CrcAlgorithm::Crc32Iscsi;
    use levada_log::{BatchBuilder, NewBatch};
    use levada_model::{LeaderEpoch, PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    /// A batch with one record, and one byte after that.
    fn damaged_at_its_end(base: u64) -> Batch {
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        builder.push(Timestamp(1), &Record::default());
        let batch = builder.finish().expect("nothing to compress").stamp(Offset(base), LeaderEpoch(0));
        let mut bytes = BytesMut::from(&batch.bytes()[..]);
        bytes.put_u8(0);
        bytes[11] += 1;
        let crc = u32::try_from(crc_fast::checksum(Crc32Iscsi, &bytes[21..])).expect("32 bits");
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        Batch::parse(&mut bytes.freeze()).expect("its checksum is right")
    }

    #[test]
    fn a_full_outline_ends_before_the_batches_that_it_has_not_read() {
        let partition = TopicPartition { topic: TopicId(Uuid::nil()), partition: PartitionIndex(0) };
        let form = OutlineForm { reads_committed: false, has_keys: true, delay_header: None };
        let read = ReadOutline {
            partition,
            from: Offset(0),
            max_bytes: usize::MAX,
            spans_max: 1,
            form,
            owner: Principal::operator(),
        };
        let batches = (0..3).map(damaged_at_its_end).collect();
        let (spans, to) = read.spans_of(ReadChunk { batches, ..ReadChunk::empty_at(Offset(3)) });
        assert_eq!((spans.len(), to), (1, Offset(1)));
    }
}
