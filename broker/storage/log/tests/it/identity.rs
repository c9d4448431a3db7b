//! A log knows whose it is: what belongs to another partition is rejected, and nothing of it is changed.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use levada_log::{
    Append, Batch, BatchBuilder, CrashPlan, LogIdentity, LogOptions, NewBatch, OpenError, PartitionLog, PlantedFaults,
    SequenceCheck, SimStorage,
};
use levada_model::{
    LeaderEpoch, ManualClock, Offset, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence, Timestamp,
};

use crate::IDENTITY;

/// Two partitions of one topic, and their directories.
const LOGS: [(&str, LogIdentity); 2] =
    [("/0", IDENTITY), ("/1", LogIdentity { partition: PartitionIndex(1), ..IDENTITY })];

/// How the program before ended, and whether it was one that knew no identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Before {
    is_closed: bool,
    is_old: bool,
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: 700, retains: false, ..crate::transactions::options() }
}

fn open(disk: &SimStorage, at: usize, before: Before) -> Result<PartitionLog, OpenError> {
    let (dir, identity) = LOGS[at];
    let faults = PlantedFaults { is_nameless: before.is_old, ..PlantedFaults::default() };
    let storage = Arc::new(disk.clone());
    let opened = PartitionLog::open_with_faults(
        storage,
        Path::new(dir),
        identity,
        options(),
        Timestamp(0),
        before.is_closed,
        faults,
    );
    opened.map(|(log, _)| log)
}

/// Two logs with the same segments and sizes, each with records, a producer and a log start of its own.
fn written(before: Before) -> SimStorage {
    let disk = SimStorage::with_block_bytes(Arc::new(ManualClock::at(Timestamp(0))), 512);
    for (at, (dir, _)) in LOGS.iter().enumerate() {
        let mut log = open(&disk, at, Before { is_closed: false, ..before }).expect("opens");
        for n in 0..20 {
            let producer = Some((ProducerId(at as i64), ProducerEpoch(0), Sequence(n)));
            let mut builder = BatchBuilder::new(NewBatch { producer, ..NewBatch::default() }, 0);
            let value = Some(Bytes::from(format!("{dir} {n:02}")));
            let key = Some(Bytes::from(format!("{n:02}")));
            builder.push(Timestamp(0), &Record { key, value, ..Record::default() });
            let batch = builder.finish().expect("no codec");
            let append = Append { batch, check: SequenceCheck::Producer, expected_offset: None };
            log.stage(append, LeaderEpoch(0), Timestamp(0)).expect("accepted");
            log.write(Timestamp(0)).expect("writes");
            log.sync().expect("syncs");
        }
        if before.is_closed {
            log.close().expect("closes");
        }
    }
    disk.restart()
}

fn copy(disk: &SimStorage) -> SimStorage {
    disk.crash(&CrashPlan::all_kept())
}

/// Files of the first log whose names the second has too, by the end of their names.
fn common(disk: &SimStorage, kind: &str) -> Vec<String> {
    let paths = disk.paths();
    let names = paths.iter().filter_map(|path| path.strip_prefix("/0/")).filter(|name| name.ends_with(kind));
    names.filter(|name| paths.contains(&format!("/1/{name}"))).map(str::to_owned).collect()
}

/// Swaps files of both logs.
fn swap(disk: &SimStorage, names: &[String]) {
    for name in names {
        let [first, second] = LOGS.map(|(dir, _)| format!("{dir}/{name}"));
        let old_first = disk.contents(&first);
        let old_second = disk.contents(&second);
        disk.overwrite(&first, &old_second);
        disk.overwrite(&second, &old_first);
    }
}

fn all_files(disk: &SimStorage) -> Vec<(String, Vec<u8>)> {
    disk.paths().into_iter().map(|path| (path.clone(), disk.contents(&path))).collect()
}

/// All values, which must be those of the log at this place, and nothing lost.
fn is_whole(log: &PartitionLog, at: usize) {
    let chunk = log.reader().read(Offset(0), 1 << 20, log.marks().log_end).expect("reads");
    let records = chunk.batches.iter().flat_map(|batch: &Batch| batch.records().expect("unpacks"));
    let values: Vec<_> = records.map(|record| record.expect("is whole").record.value.expect("a value")).collect();
    let expected: Vec<_> = (0..20).map(|n| Bytes::from(format!("{} {n:02}", LOGS[at].0))).collect();
    assert_eq!((values, chunk.gaps), (expected, vec![]));
}

/// Neither log opens, and nothing was changed.
fn are_refused(disk: &SimStorage, before: Before, what: &str) {
    let files = all_files(disk);
    for at in [0, 1] {
        match open(disk, at, Before { is_old: false, ..before }) {
            Err(OpenError::Misplaced { expected, .. }) => assert_eq!(expected, LOGS[at].1),
            Err(error) => panic!("{before:?}, {what}: {error}"),
            Ok(_) => panic!("{before:?}: the log of another is taken: {what}"),
        }
    }
    assert!(all_files(disk) == files, "{before:?}, {what}: something was changed");
}

const KILLED: Before = Before { is_closed: false, is_old: false };
const CLOSED: Before = Before { is_closed: true, is_old: false };

#[test]
fn the_directory_of_another_partition_is_refused_and_not_changed() {
    for before in [KILLED, CLOSED] {
        let disk = written(before);
        let all: Vec<_> = common(&disk, "");
        assert_eq!(all.len() * 2, disk.paths().len(), "both have the same files: {disk:?}");
        swap(&disk, &all);
        are_refused(&disk, before, "all");
        swap(&disk, &all);
        (0..2).for_each(|at| is_whole(&open(&disk, at, before).expect("opens"), at));
    }
}

#[test]
fn one_segment_of_another_partition_is_refused_with_and_without_its_index() {
    for before in [KILLED, CLOSED] {
        let disk = written(before);
        let logs = common(&disk, ".log");
        assert!(logs.len() >= 3, "several segments: {disk:?}");
        for log in logs {
            let swapped = copy(&disk);
            swap(&swapped, std::slice::from_ref(&log));
            are_refused(&swapped, before, &log);
            let index = log.replace(".log", ".index");
            if disk.paths().contains(&format!("/0/{index}")) {
                swap(&swapped, std::slice::from_ref(&index));
                are_refused(&swapped, before, &index);
            }
        }
    }
}

#[test]
fn derived_files_of_another_partition_are_ignored() {
    for before in [KILLED, CLOSED] {
        let disk = written(before);
        for kind in [".index", ".snapshot"] {
            let names = common(&disk, kind);
            assert!(!names.is_empty());
            for name in names {
                let swapped = copy(&disk);
                swap(&swapped, std::slice::from_ref(&name));
                for at in [0, 1] {
                    let mut log = open(&swapped, at, before).expect("opens");
                    is_whole(&log, at);
                    let producer = Some((ProducerId(at as i64), ProducerEpoch(0), Sequence(20)));
                    let mut builder = BatchBuilder::new(NewBatch { producer, ..NewBatch::default() }, 0);
                    builder.push(Timestamp(0), &Record { key: Some(Bytes::from("key")), ..Record::default() });
                    let batch = builder.finish().expect("no codec");
                    let append = Append { batch, check: SequenceCheck::Producer, expected_offset: Some(Offset(20)) };
                    log.stage(append, LeaderEpoch(0), Timestamp(0)).expect("its producers are its own");
                }
            }
        }
    }
}

#[test]
fn a_log_of_an_older_program_opens_and_knows_from_then_on_whose_it_is() {
    for is_closed in [false, true] {
        let before = Before { is_closed, is_old: true };
        let disk = written(before);
        let now = Before { is_old: false, ..before };
        for at in [0, 1] {
            let log = open(&disk, at, now).expect("opens");
            is_whole(&log, at);
            drop(log);
            is_whole(&open(&disk, at, now).expect("opens again"), at);
        }
        let disk = disk.restart();
        let whole = copy(&disk);
        swap(&whole, &common(&disk, ""));
        are_refused(&whole, now, "all");
        for log in common(&disk, ".log") {
            let swapped = copy(&disk);
            swap(&swapped, std::slice::from_ref(&log));
            are_refused(&swapped, now, &log);
        }
    }
}

#[test]
fn a_segment_that_was_damaged_and_then_restored_is_still_known() {
    let disk = written(KILLED);
    for path in disk.paths().into_iter().filter(|path| path.ends_with(".log")) {
        // In the header of the first batch, where its checksum is.
        let damaged = copy(&disk);
        damaged.corrupt(&path, 18, 1);
        let at = usize::from(path.starts_with("/1"));
        let mut log = open(&damaged, at, KILLED).expect("damage is no other log");
        log.settle().expect("settles");
        drop(log);
        damaged.corrupt(&path, 18, 1);
        drop(open(&damaged.restart(), at, KILLED).expect("opens"));
    }
}
