//! Batches that may be sent from their file: which ones, for how long, and that their bytes never change.

use std::io::IoSlice;
use std::path::Path;

use levada_log::{Batch, BatchBuf, DiskStorage, FileRange, LogOptions, NewBatch, PartitionLog, Storage, segment_files};
use levada_model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tempfile::TempDir;

use super::{batch_at, build, open, options, read_all, stage};

const WRITTEN_AT: i64 = 1_000;
const MINUTE: i64 = 60_000;
const MAX_BYTES: usize = 200_000;

/// The folder of the build, because some temporary folders cannot read without waiting.
fn folder() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory")
}

fn write(log: &mut PartitionLog, batch: BatchBuf) {
    stage(log, batch, WRITTEN_AT);
    log.write(Timestamp(WRITTEN_AT)).expect("it is written");
}

/// Adds batches of two records, with 100 bytes to 300 KB.
fn fill(log: &mut PartitionLog, count: usize) {
    for number in 0..count {
        let bytes = if number % 50 == 49 { 300_000 } else { 100 + number * 7_919 % 20_000 };
        write(log, batch_at(0, &["a", &"b".repeat(bytes)]));
    }
}

/// Three segments, with the offsets 0 to 299.
fn filled(path: &Path) -> PartitionLog {
    let (mut log, _) = open(path, LogOptions { segment_bytes: 1 << 20, ..options() });
    fill(&mut log, 150);
    log
}

fn find(log: &PartitionLog, from: u64, now: i64) -> Option<FileRange> {
    log.reader().find_checked(Offset(from), MAX_BYTES, log.marks().log_end, Timestamp(now))
}

/// Compares the ranges from each offset with reads, and returns the offsets from which one was found.
fn compare_reads(log: &PartitionLog) -> Vec<u64> {
    let reader = log.reader();
    let end = log.marks().log_end;
    let mut found = Vec::new();
    for from in 0..end.0 {
        for (max_bytes, bound) in [(1, end), (MAX_BYTES, end), (usize::MAX, end), (usize::MAX, Offset(from + 21))] {
            let Some(range) = reader.find_checked(Offset(from), max_bytes, bound, Timestamp(WRITTEN_AT)) else {
                continue;
            };
            let chunk = reader.read_committed(Offset(from), max_bytes, bound).expect("it is readable");
            let is_same = range.read_checked().expect("it is intact") == Batch::join(&chunk.batches);
            assert!(is_same && range.next_offset() == chunk.next_offset, "{max_bytes} bytes from {from} below {bound}");
            assert!(chunk.batches.iter().all(|batch| !batch.header().is_transactional()));
            found.push(from);
        }
    }
    found.dedup();
    found
}

#[test]
fn a_range_has_the_batches_of_a_read_unless_they_are_few_or_of_a_transaction() {
    let dir = folder();
    let mut log = filled(dir.path());
    let producer = Some((ProducerId(1), ProducerEpoch(0), Sequence(0)));
    write(&mut log, build(NewBatch { producer, transactional: true, ..NewBatch::default() }, [(0, "open")]));
    fill(&mut log, 30);
    let found = compare_reads(&log);
    assert!(found.len() > 250 && !found.contains(&300) && !found.contains(&360), "{found:?}");
    assert!(found.contains(&98), "a batch that is larger than the limit");
}

#[test]
fn a_write_or_a_check_counts_for_a_minute_and_a_range_does_not_renew_it() {
    let dir = folder();
    let log = filled(dir.path());
    assert!(find(&log, 0, WRITTEN_AT + MINUTE - 1).is_some());
    assert!(find(&log, 0, WRITTEN_AT - 1).is_none(), "the clock was set back");
    let checked_at = WRITTEN_AT + MINUTE;
    assert!(find(&log, 0, checked_at).is_none());
    read_all(&log, 0, MAX_BYTES);
    assert!(find(&log, 0, checked_at + MINUTE - 1).is_some());
    assert!(find(&log, 0, checked_at + MINUTE).is_none());
}

#[test]
fn nothing_counts_from_before_a_start_an_eviction_or_damage() {
    let dir = folder();
    let log = filled(dir.path());
    find(&log, 0, WRITTEN_AT).expect("it was just written").forget_checks();
    assert!(find(&log, 0, WRITTEN_AT + 1).is_none());
    log.close().expect("it is closed");

    let (log, _) = open(dir.path(), options());
    assert!(find(&log, 0, WRITTEN_AT + 2).is_none());
    read_all(&log, 0, MAX_BYTES);
    let range = find(&log, 0, WRITTEN_AT + 3).expect("it was just checked");
    let file =
        DiskStorage.open_existing(&segment_files(dir.path()).expect("they are listed")[0].path).expect("it exists");
    file.write_at(&[IoSlice::new(b"c")], 100).expect("it is written");
    assert_eq!(range.read_checked().expect_err("damage").to_string(), "the batch at offset 0 is damaged");
    for now in [WRITTEN_AT + 4, WRITTEN_AT + 5] {
        assert_eq!(log.reader().read(Offset(0), MAX_BYTES, Offset(300)).expect("it is readable").gaps.len(), 1);
        assert!(find(&log, 0, now).is_none());
    }
}

#[test]
fn a_read_of_headers_is_no_check() {
    let dir = folder();
    let log = filled(dir.path());
    let later = WRITTEN_AT + MINUTE;
    assert!(find(&log, 0, later).is_none());
    let headers = log.reader().read_cached_headers(Offset(0), usize::MAX, Offset(300));
    assert!(headers.iter().map(|header| header.size_bytes).sum::<usize>() > 2 * MAX_BYTES);
    assert!(find(&log, 0, later).is_none());
}

#[test]
fn a_cut_leaves_the_bytes_of_a_range_as_they_are() {
    let dir = folder();
    let mut log = filled(dir.path());
    let kept = read_all(&log, 0, MAX_BYTES)[..5].to_vec();
    let range = find(&log, 0, WRITTEN_AT).expect("it was just written");
    let before = range.read_checked().expect("it is intact");
    assert!(range.next_offset() > Offset(10));
    assert_eq!(log.truncate_back(Offset(10)).expect("it is cut"), Offset(10));
    write(&mut log, batch_at(0, &[&"other".repeat(50_000)]));
    assert!(range.read_checked().expect("it is still intact") == before);
    log.close().expect("it is closed");

    let (log, recovery) = open(dir.path(), options());
    let batches = read_all(&log, 0, MAX_BYTES);
    assert!(batches.len() == 6 && batches[..5] == kept && recovery.damage.is_empty());
}
