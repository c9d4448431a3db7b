//! Reads that must not wait for the disk return what other reads return, or nothing.

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use levada_log::{BatchBuf, DiskStorage, File, LogOptions, NewBatch, PartitionLog, Storage, segment_files};
use levada_model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::{append, batch_at, build, open, options, read_all};
use crate::compaction;

const END: Offset = Offset(200);

/// Two records in each batch, and about 40 batches in each segment.
fn filled(path: &Path) -> PartitionLog {
    let (mut log, _) = open(path, LogOptions { segment_bytes: 20_000, ..options() });
    for number in 0..END.0 / 2 {
        append(&mut log, batch_at(0, &["a", &"b".repeat(number as usize * 37 % 800)]), 0);
    }
    log
}

fn first_segment(path: &Path) -> Arc<dyn File> {
    DiskStorage.open_existing(&segment_files(path).expect("they are listed")[0].path).expect("it exists")
}

/// Whether the file system can read without waiting. Not all of them can.
fn has_cached_reads(path: &Path) -> bool {
    first_segment(path).read_cached_at(&mut [0], 0)
}

fn flip_bit(path: &Path, position: u64) {
    let file = first_segment(path);
    let mut byte = [0];
    file.read_at(&mut byte, position).expect("it is read");
    file.write_at(&[IoSlice::new(&[byte[0] ^ 1])], position).expect("it is written");
}

/// Compares reads from each offset, and returns the offsets from which one batch was cached.
fn compare_reads(log: &PartitionLog) -> Vec<u64> {
    let reader = log.reader();
    let mut cached = Vec::new();
    for from in 0..END.0 {
        for (max_bytes, bound) in [(1, END), (700, END), (9_000, END), (1 << 20, END), (9_000, Offset(from + 5))] {
            let expected = reader.read_committed(Offset(from), max_bytes, bound).expect("it is readable");
            if let Some(chunk) = reader.read_cached(Offset(from), max_bytes, bound) {
                assert_eq!(chunk, expected, "{max_bytes} bytes from {from} below {bound}");
                if max_bytes == 1 {
                    cached.push(from);
                }
            }
        }
    }
    cached
}

#[test]
fn a_cached_read_equals_another_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = filled(dir.path());
    let cached = compare_reads(&log);
    // Only the last batch of a segment needs the next one.
    assert_eq!(cached.len() > 180, has_cached_reads(dir.path()), "{cached:?}");
    assert_eq!(log.reader().read_cached(END, 1, END), None);
    assert_eq!(
        log.reader().read_cached(Offset(190), (1 << 20) + 1, END),
        None,
        "it would keep its thread for too long"
    );
}

#[test]
fn a_bit_that_flips_after_a_cached_read_is_never_served() {
    // In the base offset, the length, the leader epoch, the CRC and the records of the first batch.
    for position in [7, 11, 15, 18, 66] {
        let dir = tempfile::tempdir().expect("a directory");
        let log = filled(dir.path());
        assert_eq!(compare_reads(&log).contains(&0), has_cached_reads(dir.path()));
        flip_bit(dir.path(), position);
        assert_eq!(log.reader().read_cached(Offset(0), 9_000, END), None, "{position}");
        assert!(!compare_reads(&log).contains(&0), "{position}");
        assert_eq!(log.reader().damage_count(), 1, "{position}");
    }
}

#[test]
fn a_cached_read_of_a_compacted_log_equals_another_read_also_at_empty_and_lost_batches() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = open(dir.path(), LogOptions { segment_bytes: 4_000, ..compaction::options() });
    for number in 0..END.0 / 2 {
        // The last batch of a producer stays, even without records.
        let producer = (number == 10).then_some((ProducerId(1 << 52), ProducerEpoch(0), Sequence(0)));
        let key = if number % 3 == 0 { number.to_string() } else { "replaced".to_owned() };
        let records = [(key.as_str(), Some("a")), ("replaced", Some("b"))];
        append(&mut log, compaction::batch(NewBatch { producer, ..NewBatch::default() }, 0, &records), 0);
    }
    let before_damage: usize = read_all(&log, 0, 1 << 20)[..4].iter().map(|batch| batch.bytes().len()).sum();
    flip_bit(dir.path(), before_damage as u64 + 66);
    let plan = log.plan_compaction(Timestamp(0), END, true).expect("it plans").expect("there is something");
    let compacted = plan.accept_loss().run(&AtomicBool::new(false)).expect("it runs");
    log.install_compacted(compacted).expect("it is installed").expect("nothing has changed");

    let whole = log.reader().read(Offset(0), 1 << 20, END).expect("it is readable");
    assert_eq!(whole.gaps.iter().map(|gap| gap.from).collect::<Vec<_>>(), [Offset(8)]);
    let cached = compare_reads(&log);
    // Only the first batch is found without passing an empty one. Its second record is gone.
    assert_eq!(cached, if has_cached_reads(dir.path()) { vec![0, 1] } else { Vec::new() });
}

#[test]
fn a_transaction_is_left_to_a_read_that_knows_its_outcome() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = filled(dir.path());
    append(&mut log, transactional(), 0);
    let reader = log.reader();
    assert_eq!(reader.read_cached(Offset(198), 9_000, END).is_some(), has_cached_reads(dir.path()));
    assert_eq!(reader.read_cached(Offset(198), 9_000, END.advance(1)), None);
}

/// The offset after the headers from an offset on, which must be those of a read.
fn end_of_headers(log: &PartitionLog, from: u64, max_bytes: usize, bound: Offset) -> Option<u64> {
    let reader = log.reader();
    let headers = reader.read_cached_headers(Offset(from), max_bytes, bound);
    let end = headers.last()?.next_offset();
    let batches = reader.read(Offset(from), usize::MAX, end).expect("it is readable").batches;
    assert_eq!(headers, batches.iter().map(|batch| *batch.header()).collect::<Vec<_>>());
    Some(end.0)
}

#[test]
fn headers_end_at_the_limits_of_the_read_and_before_a_transaction() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = filled(dir.path());
    append(&mut log, transactional(), 0);
    append(&mut log, batch_at(0, &["after"]), 0);
    let end = log.marks().log_end;
    for (from, max_bytes, bound, expected) in
        [(195, 9_000, end, 200), (195, 1, end, 196), (195, 9_000, Offset(198), 198), (201, 9_000, end, 202)]
    {
        let found = end_of_headers(&log, from, max_bytes, bound);
        assert_eq!(found.unwrap_or(0), if has_cached_reads(dir.path()) { expected } else { 0 }, "from {from}");
    }
    assert_eq!(end_of_headers(&log, 200, 9_000, end), None);
    assert_eq!(end_of_headers(&log, 202, 9_000, end), None);
}

#[test]
fn a_flipped_bit_never_gives_a_header_other_offsets_and_known_damage_ends_reads_of_headers() {
    // In the base offset, the length, the leader epoch, the last offset, the count and the records of the first batch.
    for position in [7, 11, 15, 26, 60, 66] {
        let dir = tempfile::tempdir().expect("a directory");
        let log = filled(dir.path());
        let reader = log.reader();
        reader.read(Offset(0), 1, END).expect("it opens the segment");
        flip_bit(dir.path(), position);
        for (number, header) in (0..).zip(reader.read_cached_headers(Offset(0), 9_000, END)) {
            assert_eq!((header.base_offset.0, header.next_offset().0), (2 * number, 2 * number + 2), "{position}");
        }
        assert_eq!(reader.read(Offset(0), 1, END).expect("it is readable").gaps.len(), 1, "{position}");
        assert_eq!(reader.read_cached_headers(Offset(0), 9_000, END), [], "{position}");
    }
}

fn transactional() -> BatchBuf {
    let producer = Some((ProducerId(1 << 52), ProducerEpoch(0), Sequence(0)));
    build(NewBatch { producer, transactional: true, ..NewBatch::default() }, [(0, "c")])
}
