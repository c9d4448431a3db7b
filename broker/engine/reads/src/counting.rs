//! Which records of a read count, and which offset is next. Records of aborted transactions do not count for readers of
//! committed records. Offsets are dense in batches of producers. After a compaction they are not: a batch may have any
//! part of its records, or none.

use levada_log::{AbortedBatches, AbortedTransaction, Batch, ReadChunk};
use levada_model::{Compression, Offset, Principal};
use levada_threads::{CpuWork, run_for};

/// The batches with the first `max_records` records from `from` on, and the next offset after these: `end` if there are
/// no more. Batches without such a record are removed, except control batches.
pub(super) async fn keep_records(
    who: &Principal,
    batches: Vec<Batch>,
    from: Offset,
    max_records: usize,
    end: Offset,
) -> (Vec<Batch>, Offset) {
    let bytes = to_unpack_bytes(&batches, from, max_records);
    run_for(who, CpuWork::Unpack, bytes, move || keep(batches, from, max_records, end)).await
}

/// How many records of a chunk count from `from` on, at least: some of those before it in its batch may not exist.
pub(super) fn record_count(chunk: &ReadChunk, from: Offset) -> u64 {
    let headers = chunk.batches.iter().map(Batch::header).filter(|header| !header.is_control());
    headers
        .filter(|header| !chunk.aborted.iter().any(|aborted| aborted.holds(header)))
        .map(|header| u64::from(header.record_count).saturating_sub(from.0.saturating_sub(header.base_offset.0)))
        .sum()
}

/// The batches without those of aborted transactions. Control batches stay.
pub(super) fn without_aborted(mut batches: Vec<Batch>, aborted: &[AbortedTransaction]) -> Vec<Batch> {
    if aborted.is_empty() {
        return batches;
    }
    let mut aborted = AbortedBatches::of(aborted);
    batches.retain(|batch| !aborted.holds(batch.header()));
    batches
}

/// The size of the work of reading all records of a batch.
pub fn unpacking_bytes(batch: &Batch) -> usize {
    match batch.header().compression() {
        Compression::None => batch.bytes().len(),
        // A few bytes may unpack to any number.
        _ => usize::MAX,
    }
}

/// Sums `unpacking_bytes` over the batches whose records may have to be counted one by one.
fn to_unpack_bytes(batches: &[Batch], from: Offset, max_records: usize) -> usize {
    let mut left = max_records as u64;
    let mut bytes = 0_usize;
    for batch in batches.iter().filter(|batch| !batch.header().is_control()) {
        let records = u64::from(batch.header().record_count);
        if !is_dense(batch) && (batch.header().base_offset < from || records > left) {
            bytes = bytes.saturating_add(unpacking_bytes(batch));
        }
        left = left.saturating_sub(records);
    }
    bytes
}

fn keep(batches: Vec<Batch>, from: Offset, max_records: usize, end: Offset) -> (Vec<Batch>, Offset) {
    let mut kept = Vec::with_capacity(batches.len());
    let mut left = max_records as u64;
    for batch in batches {
        if batch.header().is_control() {
            kept.push(batch);
            continue;
        }
        if left == 0 {
            return (kept, batch.header().base_offset.max(from));
        }
        match count(&batch, from, left) {
            Counted::Cut(next) => {
                kept.push(batch);
                return (kept, next);
            }
            Counted::Whole(0) => (),
            Counted::Whole(count) => {
                kept.push(batch);
                left -= count;
            }
        }
    }
    (kept, end)
}

/// Whether all records of a batch are wanted.
enum Counted {
    /// All records that count from the first offset on are wanted; holds their number.
    Whole(u64),
    /// Only some of these records are wanted; holds the next offset.
    Cut(Offset),
}

/// How many records of a batch count from `from` on, of which `left` are wanted.
fn count(batch: &Batch, from: Offset, left: u64) -> Counted {
    let header = batch.header();
    let first = header.base_offset.max(from);
    let offsets = header.next_offset().0.saturating_sub(first.0);
    let records = u64::from(header.record_count);
    if is_dense(batch) {
        return if offsets > left { Counted::Cut(first.advance(left)) } else { Counted::Whole(offsets) };
    }
    if first == header.base_offset && records <= left {
        return Counted::Whole(records);
    }
    // Some records do not exist, so they have to be read. One that cannot be read counts: the caller gets the error for
    // it.
    let Ok(all) = batch.records() else { return Counted::Whole(1) };
    let mut counted = 0;
    for record in all {
        let Ok(record) = record else { return Counted::Whole(counted + 1) };
        if record.offset < from {
            continue;
        }
        if counted == left {
            return Counted::Cut(record.offset);
        }
        counted += 1;
    }
    Counted::Whole(counted)
}

/// Whether the batch still has all its records.
pub(super) fn is_dense(batch: &Batch) -> bool {
    u64::from(batch.header().record_count) == u64::from(batch.header().last_offset_delta) + 1
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Waker};

    use bytes::{Bytes, BytesMut};
    use crc_fast::CrcAlgorithm::Crc32Iscsi;
    use levada_log::{BatchBuilder, NewBatch};
    use levada_model::{LeaderEpoch, ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
    use tokio::runtime::Builder;

    use super::*;

    fn dense(base: u64, records: u32) -> Batch {
        packed(base, records, Compression::None)
    }

    fn packed(base: u64, records: u32, compression: Compression) -> Batch {
        let mut builder = BatchBuilder::new(NewBatch { compression, ..NewBatch::default() }, 0);
        for _ in 0..records {
            builder.push(Timestamp(1), &Record { value: Some("v".into()), ..Record::default() });
        }
        builder.finish().expect("nothing to compress").stamp(Offset(base), LeaderEpoch(0))
    }

    /// Builds a batch that looks as if its last records had been removed.
    fn thinned(base: u64, records: u32, compression: Compression) -> Batch {
        let mut bytes = BytesMut::from(&packed(base, records, compression).bytes()[..]);
        bytes[23..27].copy_from_slice(&(records + 9).to_be_bytes());
        let crc = u32::try_from(crc_fast::checksum(Crc32Iscsi, &bytes[21..])).expect("32 bits");
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        Batch::parse(&mut Bytes::from(bytes)).expect("its checksum is right")
    }

    /// Whether the records are counted on the calling thread: all others are busy.
    fn is_counted_in_place(batches: Vec<Batch>, from: u64, max_records: usize) -> bool {
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().expect("a runtime");
        let (release, released) = mpsc::channel::<()>();
        runtime.block_on(async {
            tokio::task::spawn_blocking(move || released.recv());
            let who = Principal::broker();
            let mut counting = pin!(keep_records(&who, batches, Offset(from), max_records, Offset(1_000)));
            let is_done = counting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
            drop(release);
            if !is_done {
                assert!(!counting.await.0.is_empty());
            }
            is_done
        })
    }

    #[test]
    fn batches_that_have_to_be_unpacked_are_counted_on_another_thread() {
        let zstd = vec![thinned(0, 10, Compression::Zstd)];
        assert!(!is_counted_in_place(zstd.clone(), 5, 100), "entered in its middle");
        assert!(!is_counted_in_place(zstd.clone(), 0, 3), "not all of it is wanted");
        assert!(is_counted_in_place(zstd, 0, 10), "its head says enough");
        assert!(is_counted_in_place(vec![thinned(0, 10, Compression::None)], 5, 3), "a little work");
        assert!(!is_counted_in_place(vec![thinned(0, 10_000, Compression::None)], 5, 3), "much work");
        assert!(is_counted_in_place(vec![packed(0, 10, Compression::Zstd)], 5, 3), "nothing of it is gone");
        let second = vec![dense(0, 5), thinned(5, 5, Compression::Zstd)];
        assert!(!is_counted_in_place(second.clone(), 0, 7), "the first leaves too few");
        assert!(is_counted_in_place(second, 0, 10));
    }

    #[test]
    fn thinned_batches_are_cut_at_the_record_too() {
        let batches = [thinned(0, 5, Compression::Zstd), dense(20, 5)];
        assert_eq!(kept(&batches, 2, 2, 25), (vec![0], 4));
        assert_eq!(kept(&batches, 2, 4, 25), (vec![0, 20], 21));
        assert_eq!(kept(&batches, 7, 4, 25), (vec![20], 24));
    }

    fn kept(batches: &[Batch], from: u64, max_records: usize, end: u64) -> (Vec<u64>, u64) {
        let (kept, next) = keep(batches.to_vec(), Offset(from), max_records, Offset(end));
        (kept.iter().map(|batch| batch.header().base_offset.0).collect(), next.0)
    }

    /// A batch of a transaction: a record, or its marker.
    fn transactional(base: u64, producer_id: i64, control: bool) -> Batch {
        let producer = Some((ProducerId(producer_id), ProducerEpoch(0), Sequence(0)));
        let new = NewBatch { producer, transactional: true, control, ..NewBatch::default() };
        let mut builder = BatchBuilder::new(new, 0);
        builder.push(Timestamp(1), &Record::default());
        builder.finish().expect("nothing to compress").stamp(Offset(base), LeaderEpoch(0))
    }

    fn aborted(first: u64, last: u64, producer_id: i64) -> AbortedTransaction {
        AbortedTransaction {
            first_offset: Offset(first),
            last_offset: Offset(last),
            producer_id: ProducerId(producer_id),
        }
    }

    /// The base offsets of the batches that are left without those of aborted transactions.
    fn left(batches: &[Batch], aborted: &[AbortedTransaction]) -> Vec<u64> {
        let left = without_aborted(batches.to_vec(), aborted);
        left.iter().map(|batch| batch.header().base_offset.0).collect()
    }

    #[test]
    fn batches_of_aborted_transactions_are_left_out_and_their_markers_stay() {
        let batches = [
            transactional(0, 1, false),
            transactional(1, 2, false),
            dense(2, 1),
            transactional(3, 1, false),
            transactional(4, 1, true),
            transactional(5, 1, false),
            transactional(6, 2, false),
        ];
        assert_eq!(left(&batches, &[]), [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(left(&batches, &[aborted(0, 4, 1)]), [1, 2, 4, 5, 6]);
        assert_eq!(left(&batches, &[aborted(0, 4, 1), aborted(5, 9, 1), aborted(6, 9, 2)]), [1, 2, 4]);
        assert_eq!(left(&batches, &[aborted(1, 3, 2)]), [0, 2, 3, 4, 5, 6], "the later one is another transaction");
        // If a transaction's marker is lost, its records are hidden up to its end, also after a later transaction.
        assert_eq!(left(&batches, &[aborted(0, 6, 1), aborted(3, 4, 1)]), [1, 2, 4, 6]);
    }

    #[test]
    fn dense_batches_are_cut_at_the_record() {
        let batches = [dense(0, 5), dense(5, 5)];
        assert_eq!(kept(&batches, 0, 100, 10), (vec![0, 5], 10));
        assert_eq!(kept(&batches, 0, 3, 10), (vec![0], 3));
        assert_eq!(kept(&batches, 3, 2, 10), (vec![0], 5));
        assert_eq!(kept(&batches, 3, 4, 10), (vec![0, 5], 7));
    }
}
