//! What is taken and what is rejected, and how far a reader of committed records comes, case by case.

use levada_log::{Batch, LogReader, ReadChunk};

use super::*;

/// What a reader of committed records gets, to the last stable offset.
fn committed(log: &PartitionLog, from: u64) -> ReadChunk {
    log.reader().read_committed(Offset(from), 1 << 20, log.marks().last_stable).expect("reads")
}

/// How many records of a chunk count.
fn counting(chunk: &ReadChunk) -> u32 {
    let is_aborted = |batch: &&Batch| chunk.aborted.iter().any(|aborted| aborted.holds(batch.header()));
    let data = chunk.batches.iter().filter(|batch| !batch.header().is_control());
    data.filter(|batch| !is_aborted(batch)).map(|batch| batch.header().record_count).sum()
}

fn is_stored(answer: &Result<Appended, AppendError>) -> bool {
    matches!(answer, Ok(Appended::Stored(_)))
}

#[test]
fn a_position_moves_past_markers_and_aborted_records() {
    for (how, records) in [(COMMIT, 1), (ABORT, 0)] {
        let disk = disk();
        let mut log = open(&disk);
        put(&mut log, data(1, 0, 0, &["a"]), 0).expect("is accepted");
        assert_eq!((log.marks().log_end, log.marks().last_stable), (Offset(1), Offset(0)));
        assert_eq!(committed(&log, 0).next_offset, Offset(0));
        put(&mut log, end(1, 1, how, 0), 0).expect("is accepted");
        for log in [&log, &open(&disk.restart())] {
            let marks = log.marks();
            let chunk = committed(log, 0);
            assert_eq!((marks.log_end, marks.last_stable, marks.durable_stable), (Offset(2), Offset(2), Offset(2)));
            assert_eq!((counting(&chunk), chunk.next_offset), (records, Offset(2)));
            let behind = committed(log, 1);
            assert_eq!((counting(&behind), behind.next_offset), (0, Offset(2)), "only the marker is left");
            assert_eq!(committed(log, 2).next_offset, Offset(2));
        }
    }
}

#[test]
fn a_producer_that_was_idle_or_whose_records_were_deleted_continues_and_stores_nothing_twice() {
    let disk = disk();
    let mut log = open(&disk);
    log.set_options(LogOptions { producer_expiration_ms: 60_000, ..options() });
    assert!(is_stored(&put(&mut log, idempotent_append(0, 7), 0)));
    log.maintain(Timestamp(60_001), Offset(0)).expect("maintains");
    assert!(is_stored(&put(&mut log, idempotent_append(7, 8), 60_001)));
    assert_eq!(word(&put(&mut log, idempotent_append(7, 8), 60_002)), "duplicate of 7");
    // All its records are deleted, and it continues before it is forgotten.
    log.truncate_front(Offset(15)).expect("truncates");
    assert_eq!(word(&put(&mut log, idempotent_append(7, 8), 60_003)), "duplicate of 7");
    assert!(is_stored(&put(&mut log, idempotent_append(15, 1), 60_004)));
    drop(log);
    let mut log = open(&disk.restart());
    assert_eq!(word(&put(&mut log, idempotent_append(15, 1), 60_005)), "duplicate of 15");
    assert_eq!(log.marks().log_end, Offset(16));
}

fn idempotent_append(sequence: i32, records: usize) -> Append {
    let producer = Some((ProducerId(1), ProducerEpoch(0), Sequence(sequence)));
    let batch = batch(NewBatch { producer, ..NewBatch::default() }, &vec!["key"; records]);
    Append { batch, check: SequenceCheck::Producer, expected_offset: None }
}

#[test]
fn a_transaction_outlives_the_expiry_of_its_producer_and_every_restart() {
    let disk = disk();
    let mut log = open(&disk);
    put(&mut log, data(1, 0, 0, &["a"]), 0).expect("is accepted");
    let late = options().producer_expiration_ms * 3;
    log.maintain(Timestamp(late), Offset(0)).expect("maintains");
    log.settle().expect("settles");
    drop(log);
    for lost in ["none", ".snapshot", ".index"] {
        let disk = disk.restart();
        lose(&disk, lost);
        let mut log = open(&disk);
        let open = log.open_transactions();
        assert_eq!((open.len(), open[0].producer_id, open[0].first_offset), (1, ProducerId(1), Offset(0)));
        assert_eq!(log.marks().last_stable, Offset(0));
        assert_eq!(word(&put(&mut log, data(1, 0, 0, &["a"]), late)), "duplicate of 0");
        assert!(is_stored(&put(&mut log, data(1, 0, 1, &["b"]), late)));
        assert!(is_stored(&put(&mut log, end(1, 1, COMMIT, 0), late)));
        assert_eq!(log.marks().last_stable, Offset(3));
    }
}

#[test]
fn a_marker_ends_nothing_before_it_is_written_and_nothing_for_good_before_it_is_synced() {
    let disk = disk();
    let mut log = open(&disk);
    put(&mut log, data(1, 0, 0, &["a"]), 0).expect("is accepted");
    log.stage(end(1, 1, COMMIT, 0), LeaderEpoch(0), Timestamp(0)).expect("is accepted");
    assert_eq!(stable_offsets(&log), (0, 0));
    log.write(Timestamp(0)).expect("writes");
    assert_eq!(stable_offsets(&log), (2, 0));
    log.sync().expect("syncs");
    assert_eq!(stable_offsets(&log), (2, 2));
    log.stage(data(2, 0, 0, &["a"]), LeaderEpoch(0), Timestamp(0)).expect("is accepted");
    assert_eq!((stable_offsets(&log), log.open_transactions().len()), ((2, 2), 1));
}

fn stable_offsets(log: &PartitionLog) -> (u64, u64) {
    (log.marks().last_stable.0, log.marks().durable_stable.0)
}

#[test]
fn a_roll_in_the_middle_of_a_group_syncs_what_is_stable_there() {
    let long = "k".repeat(855);
    for is_open in [true, false] {
        let mut log = open(&disk());
        let first = if is_open { data(1, 0, 0, &["a"]) } else { plain(&["a"]) };
        for append in [first, plain(&["b"]), plain(&[&long]), end(1, 1, COMMIT, 0)] {
            log.stage(append, LeaderEpoch(0), Timestamp(0)).expect("is accepted");
        }
        log.write(Timestamp(0)).expect("writes");
        let marks = log.marks();
        assert_eq!((marks.synced_end, marks.last_stable), (Offset(2), Offset(4)));
        assert_eq!(marks.durable_stable, Offset(if is_open { 0 } else { 2 }));
    }
}

#[test]
fn a_fenced_epoch_stays_fenced_after_restarts_and_without_snapshots() {
    let disk = disk();
    let mut log = open(&disk);
    put(&mut log, data(1, 0, 0, &["a"]), 0).expect("is accepted");
    put(&mut log, end(1, 1, ABORT, 7), 0).expect("is accepted");
    log.settle().expect("settles");
    drop(log);
    for lost in ["none", ".snapshot"] {
        let disk = disk.restart();
        lose(&disk, lost);
        let mut log = open(&disk);
        assert_eq!(word(&put(&mut log, data(1, 0, 1, &["b"]), 0)), "ProducerFenced");
        assert_eq!(word(&put(&mut log, end(1, 2, COMMIT, 6), 0)), "CoordinatorFenced");
        assert_eq!(word(&put(&mut log, end(1, 1, ABORT, 7), 0)), "duplicate of 1");
        assert_eq!(word(&put(&mut log, end(1, 1, COMMIT, 7), 0)), "TransactionEnded");
        assert_eq!(word(&put(&mut log, data(1, 1, 1, &["b"]), 0)), "OutOfOrderSequence");
        assert_eq!(word(&put(&mut log, data(1, 1, 0, &["b"]), 0)), "stored at 2");
        assert_eq!(word(&put(&mut log, plain(&["c"]), 0)), "stored at 3");
        assert_eq!(log.marks().last_stable, Offset(2));
    }
}

#[test]
fn a_transaction_that_spans_segments_is_listed_wherever_one_looks() {
    let disk = disk();
    let mut log = open(&disk);
    put(&mut log, data(1, 0, 0, &["a"]), 0).expect("is accepted");
    for _ in 0..5 {
        roll(&mut log);
        put(&mut log, plain(&["x"]), 0).expect("is accepted");
    }
    put(&mut log, data(2, 0, 0, &["b"]), 0).expect("is accepted");
    put(&mut log, end(1, 1, ABORT, 0), 0).expect("is accepted");
    roll(&mut log);
    put(&mut log, end(2, 1, ABORT, 0), 0).expect("is accepted");
    let again = disk.restart();
    lose(&again, ".index");
    for log in [&log, &open(&disk.restart()), &open(&again)] {
        let reader = log.reader();
        for from in 0..=7 {
            assert_eq!(aborted_ranges(&reader, from, from + 1)[0], (1, 0, 7), "from {from}");
        }
        assert_eq!(aborted_ranges(&reader, 0, 6), [(1, 0, 7)]);
        assert_eq!(aborted_ranges(&reader, 0, 9), [(1, 0, 7), (2, 6, 8)]);
        assert_eq!(aborted_ranges(&reader, 8, 9), [(2, 6, 8)]);
        assert_eq!(aborted_ranges(&reader, 3, 3), []);
    }
}

fn aborted_ranges(reader: &LogReader, from: u64, to: u64) -> Vec<(i64, u64, u64)> {
    let found = reader.aborted(Offset(from), Offset(to)).expect("reads");
    found.iter().map(|a| (a.producer_id.0, a.first_offset.0, a.last_offset.0)).collect::<Vec<_>>()
}

#[test]
fn a_list_is_read_from_where_the_range_lies_and_not_from_the_whole_log() {
    let disk = disk();
    let mut log = open(&disk);
    for round in 0..20 {
        put(&mut log, data(1, round, 0, &["a"]), 0).expect("is accepted");
        put(&mut log, end(1, round + 1, ABORT, 0), 0).expect("is accepted");
        roll(&mut log);
    }
    drop(log);
    let disk = disk.restart();
    let log = open(&disk);
    // Only the segments that the range needs are there.
    let needed = |path: &&String| ["00000.", "00004."].iter().any(|base| path.contains(base));
    let newest = format!("{:020}", 40);
    let paths = disk.paths();
    let others = paths.iter().filter(|path| !needed(path) && !path.contains(&newest));
    others.filter(|path| path.ends_with(".log")).for_each(|path| disk.remove(path));
    let found = log.reader().aborted(Offset(4), Offset(6)).expect("reads no more than it needs");
    assert_eq!(found.iter().map(|a| a.first_offset.0).collect::<Vec<_>>(), [4]);
    log.reader().aborted(Offset(4), Offset(7)).expect_err("this needs the next");
}

#[test]
fn a_batch_without_a_sequence_gets_the_next_and_numbered_batches_continue_after_it() {
    let disk = disk();
    let mut log = open(&disk);
    assert_eq!(assigned_sequence(put(&mut log, without_sequence(0, &["a", "b"]), 0)), 0);
    assert_eq!(assigned_sequence(put(&mut log, without_sequence(0, &["a", "b"]), 0)), 2, "it is never a repeat");
    assert_eq!(assigned_sequence(put(&mut log, data(1, 0, 4, &["c"]), 0)), 4);
    drop(log);
    let mut log = open(&disk.restart());
    assert_eq!(word(&put(&mut log, data(1, 0, 2, &["a", "b"]), 0)), "duplicate of 2");
    assert_eq!(assigned_sequence(put(&mut log, without_sequence(0, &["d"]), 0)), 5);
    put(&mut log, end(1, 1, COMMIT, 0), 0).expect("is accepted");
    assert_eq!(word(&put(&mut log, without_sequence(0, &["e"]), 0)), "ProducerFenced");
    assert_eq!(assigned_sequence(put(&mut log, without_sequence(1, &["e"]), 0)), 0, "each transaction begins again");
    assert_eq!(word(&put(&mut log, without_sequence(2, &["f"]), 0)), "TransactionOpen");
    let chunk = log.reader().read(Offset(0), 1 << 20, log.marks().log_end).expect("sound");
    assert_eq!((chunk.gaps, chunk.batches.len()), (vec![], 6));
}

fn without_sequence(epoch: i16, keys: &[&str]) -> Append {
    Append { check: SequenceCheck::Assigned, ..data(1, epoch, 0, keys) }
}

fn assigned_sequence(answer: Result<Appended, AppendError>) -> i32 {
    match answer {
        Ok(Appended::Stored(batch)) => batch.header().base_sequence.0,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_time_is_found_at_a_record_that_counts_and_at_no_marker() {
    let mut log = open(&disk());
    put(&mut log, with_append_time(data(1, 0, 0, &["a"]), 5), 0).expect("is accepted");
    put(&mut log, with_append_time(data(2, 0, 0, &["b"]), 6), 0).expect("is accepted");
    put(&mut log, with_append_time(end(1, 1, ABORT, 0), 7), 0).expect("is accepted");
    put(&mut log, with_append_time(end(2, 1, COMMIT, 0), 8), 0).expect("is accepted");
    put(&mut log, with_append_time(plain(&["c"]), 9), 0).expect("is accepted");
    let reader = log.reader();
    let end = log.marks().last_stable;
    let reported = |found: Result<Option<(Offset, Timestamp)>, _>| found.expect("reads").map(|(offset, _)| offset.0);
    for (time, any, committed) in [(5, 0, 1), (6, 1, 1), (7, 4, 4), (8, 4, 4), (9, 4, 4)] {
        assert_eq!(reported(reader.offset_for_time(Timestamp(time), end)), Some(any), "{time}");
        assert_eq!(reported(reader.committed_offset_for_time(Timestamp(time), end)), Some(committed), "{time}");
    }
    assert_eq!(reported(reader.committed_offset_for_time(Timestamp(10), end)), None);
}

fn with_append_time(mut append: Append, time: i64) -> Append {
    append.batch.set_append_time(Timestamp(time));
    append
}

#[test]
fn control_batches_are_taken_as_markers_alone() {
    let mut log = open(&disk());
    let marker = end(1, 1, COMMIT, 0);
    let stray = Append { check: SequenceCheck::Producer, ..marker };
    let staged = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        drop(log.stage(stray, LeaderEpoch(0), Timestamp(0)));
    }));
    staged.expect_err("the owner's bug");
}

/// Two records of a client that started in epoch `since` and continues its sequences.
fn continued(since: i16, epoch: i16, sequence: i32) -> Append {
    Append { check: SequenceCheck::Continued { since: ProducerEpoch(since) }, ..data(1, epoch, sequence, &["a", "b"]) }
}

#[test]
fn continued_sequences_follow_the_last_record_across_markers_compactions_and_restarts() {
    for has_snapshot in [false, true] {
        let disk = disk();
        let mut log = open(&disk);
        assert_eq!(word(&put(&mut log, continued(0, 0, 40), 0)), "stored at 0", "the producer is unknown");
        put(&mut log, end(1, 1, COMMIT, 0), 0).expect("is accepted");
        put(&mut log, end(1, 2, ABORT, 0), 0).expect("is accepted");
        put(&mut log, plain(&["a", "b"]), 0).expect("is accepted");
        compact(&mut log, 0);
        compact(&mut log, 5_000);
        drop(log);
        let disk = disk.restart();
        if !has_snapshot {
            lose(&disk, ".snapshot");
        }
        let mut log = open(&disk);
        for (epoch, sequence) in [(2, 0), (2, 40), (2, 43), (5, 0), (5, 40)] {
            assert_eq!(word(&put(&mut log, continued(0, epoch, sequence), 0)), "OutOfOrderSequence");
        }
        assert_eq!(word(&put(&mut log, continued(0, 5, 42), 0)), "stored at 6");
        assert_eq!(word(&put(&mut log, continued(0, 5, 42), 0)), "duplicate of 6");
        put(&mut log, end(1, 6, COMMIT, 0), 0).expect("is accepted");
        assert_eq!(word(&put(&mut log, continued(7, 7, 44), 0)), "OutOfOrderSequence", "the client started again");
        assert_eq!(word(&put(&mut log, continued(7, 7, 0), 0)), "stored at 9");
    }
}
