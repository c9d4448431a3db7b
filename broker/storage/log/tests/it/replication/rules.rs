//! What a log accepts from its leader, and what it reports.

use std::assert_matches;
use std::sync::atomic::AtomicBool;

use bytes::BytesMut;
use levada_log::{
    Append, AppendError, Appended, Batch, NewBatch, PartitionLog, PlantedFaults, Removal, SequenceCheck, SimStorage,
    TransactionEnd, crc32c,
};
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::compaction::batch;
use crate::transactions::{data, disk, end, open_with};

fn open(disk: &SimStorage) -> PartitionLog {
    open_with(disk, PlantedFaults::default())
}

fn store(log: &mut PartitionLog, append: Append, epoch: i32) -> Batch {
    let Ok(Appended::Stored(batch)) = log.stage(append, LeaderEpoch(epoch), Timestamp(0)) else {
        panic!("is rejected")
    };
    log.write(Timestamp(0)).expect("writes");
    log.sync().expect("syncs");
    batch
}

fn plain(key: &str, value: Option<&str>) -> Append {
    let batch = batch(NewBatch::default(), 0, &[(key, value)]);
    Append { batch, check: SequenceCheck::Producer, expected_offset: None }
}

/// Copies all that a leader has.
fn copy(leader: &PartitionLog, follower: &mut PartitionLog) {
    let from = follower.marks().log_end;
    let end = leader.marks().log_end;
    for batch in leader.reader().read_stored(from, usize::MAX, end).expect("reads").batches {
        follower.append_stored(batch, Timestamp(0)).expect("continues the log");
    }
    follower.write(Timestamp(0)).expect("writes");
    follower.sync().expect("syncs");
}

/// Cleans the log twice, so that what was deleted is gone.
fn compact(log: &mut PartitionLog, deletions_kept_from: Offset) {
    for now in [0, 2_000] {
        let bound = log.marks().log_end;
        let plan = log.plan_compaction(Timestamp(now), bound, true).expect("plans").expect("there is something");
        let compacted = plan.keep_deletions_from(deletions_kept_from).run(&AtomicBool::new(false)).expect("runs");
        log.install_compacted(compacted).expect("installs").expect("nothing changed meanwhile");
    }
}

#[test]
fn a_batch_of_an_older_leader_epoch_is_rejected_and_changes_nothing() {
    let disk = disk();
    let mut log = open(&disk);
    let old = store(&mut log, plain("a", Some("1")), 3);
    store(&mut log, plain("a", Some("2")), 5);
    for mut log in [log, open(&disk.restart())] {
        let stale = log.stage(plain("b", None), LeaderEpoch(4), Timestamp(0)).expect_err("is stale");
        assert_matches!(stale, AppendError::StaleEpoch { got: LeaderEpoch(4), current: LeaderEpoch(5) }, "{stale}");
        // It lies before the end, too.
        log.append_stored(old.clone(), Timestamp(0)).expect_err("is stored already");
        let late = plain("b", None).batch.stamp(Offset(2), LeaderEpoch(4));
        let stale = log.append_stored(late, Timestamp(0)).expect_err("is stale");
        assert_matches!(stale, AppendError::StaleEpoch { .. }, "{stale}");
        assert_eq!(store(&mut log, plain("b", None), 5).header().base_offset, Offset(2));
    }
}

#[test]
fn a_stored_batch_must_continue_the_log_and_have_the_right_checksum() {
    let mut log = open(&disk());
    let ahead = plain("a", None).batch.stamp(Offset(1), LeaderEpoch(0));
    let mismatch = log.append_stored(ahead.clone(), Timestamp(0)).expect_err("there is a hole");
    assert_matches!(mismatch, AppendError::OffsetMismatch { next_offset: Offset(0) }, "{mismatch}");
    let mut damaged = BytesMut::from(&ahead.bytes()[..]);
    *damaged.last_mut().expect("has bytes") ^= 1;
    Batch::parse(&mut damaged.freeze()).expect_err("no damaged batch can be passed on");
}

#[test]
fn a_stored_batch_is_never_rejected_because_of_its_producer_and_updates_what_is_known_of_it() {
    let mut log = open(&disk());
    store(&mut log, idempotent_append(4, 0), 0);
    log.stage(idempotent_append(4, 7), LeaderEpoch(0), Timestamp(0)).expect_err("a client left some out");
    log.append_stored(idempotent_append(4, 7).batch.stamp(Offset(1), LeaderEpoch(0)), Timestamp(0))
        .expect("the leader took it");
    let next = log.stage(idempotent_append(4, 8), LeaderEpoch(0), Timestamp(0)).expect("continues");
    assert_matches!(next, Appended::Stored(_));
    let repeat = log.stage(idempotent_append(4, 7), LeaderEpoch(0), Timestamp(0)).expect("is a repeat");
    assert_matches!(repeat, Appended::Duplicate { base_offset: Offset(1), .. });
}

fn idempotent_append(epoch: i16, sequence: i32) -> Append {
    let producer = Some((ProducerId(1), ProducerEpoch(epoch), Sequence(sequence)));
    let batch = batch(NewBatch { producer, ..NewBatch::default() }, 0, &[("a", None)]);
    Append { batch, check: SequenceCheck::Producer, expected_offset: None }
}

#[test]
fn a_cover_that_begins_before_the_end_of_the_log_is_stored_from_there_on() {
    let mut leader = open(&disk());
    let mut follower = open(&disk());
    for value in ["1", "2", "3"] {
        store(&mut leader, plain("a", Some(value)), 2);
    }
    copy(&leader, &mut follower);
    for value in ["4", "5", "6"] {
        store(&mut leader, plain("a", Some(value)), 2);
    }
    compact(&mut leader, Offset(0));
    let cover = leader.reader().header_at(Offset(3)).expect("reads").expect("a batch has it");
    assert_eq!((cover.base_offset, cover.next_offset(), cover.record_count), (Offset(0), Offset(5), 0));
    copy(&leader, &mut follower);
    let cover = follower.reader().header_at(Offset(3)).expect("reads").expect("a batch has it");
    assert_eq!((cover.base_offset, cover.next_offset(), cover.leader_epoch), (Offset(3), Offset(5), LeaderEpoch(2)));
    assert_eq!(follower.marks().log_end, Offset(6));
}

#[test]
fn the_end_of_each_epoch_is_known_even_if_only_batches_record_it() {
    let disk = disk();
    let mut log = open(&disk);
    assert_eq!(
        (log.reader().last_epoch().expect("reads"), log.reader().end_of_epoch(LeaderEpoch(9)).expect("reads")),
        (None, None)
    );
    // Every second epoch has two batches.
    for number in 0..100 {
        store(&mut log, plain("a", None), number / 2 * 2);
    }
    log.truncate_front(Offset(7)).expect("truncates");
    for log in [log, open(&disk.restart())] {
        let reader = log.reader();
        for epoch in 0..=100 {
            let found = reader.end_of_epoch(LeaderEpoch(epoch)).expect("reads");
            let newest = (epoch / 2 * 2).min(98);
            let end = u64::try_from(newest).expect("positive") + 2;
            assert_eq!(
                found.filter(|(_, end)| *end > Offset(7)),
                (end > 7).then_some((LeaderEpoch(newest), Offset(end))),
                "{epoch}"
            );
        }
        assert_eq!(reader.last_epoch().expect("reads"), Some(LeaderEpoch(98)));
    }
}

#[test]
fn the_high_watermark_is_known_after_a_restart_and_what_is_stable_below_the_end_is_read() {
    let disk = disk();
    let mut log = open(&disk);
    store(&mut log, data(1, 0, 0, &["a"]), 0);
    store(&mut log, end(1, 1, TransactionEnd::Commit, 0), 0);
    store(&mut log, data(2, 0, 0, &["a"]), 0);
    store(&mut log, end(2, 1, TransactionEnd::Abort, 0), 0);
    log.raise_high_watermark(Offset(3));
    log.settle().expect("settles");
    for log in [log, open(&disk.restart())] {
        let stable = [0, 1, 2, 3, 4].map(|bound| log.reader().last_stable_at(Offset(bound)).expect("reads").0);
        assert_eq!((log.marks().high_watermark, stable), (Offset(3), [0, 0, 2, 2, 4]));
    }
}

#[test]
fn a_compaction_keeps_tombstones_from_a_limit_on_and_reports_the_removed_ones() {
    let disk = disk();
    let mut log = open(&disk);
    for key in ["a", "b", "c"] {
        store(&mut log, plain(key, Some("1")), 0);
    }
    for key in ["a", "b", "c"] {
        store(&mut log, plain(key, None), 0);
    }
    compact(&mut log, Offset(4));
    assert_eq!(log.reader().dropped_end(), Offset(4));
    let left = log.reader().read(Offset(0), usize::MAX, Offset(6)).expect("reads").batches;
    assert_eq!(left.iter().map(|batch| batch.header().base_offset.0).collect::<Vec<_>>(), [4, 5]);
    let again = open(&disk.restart());
    assert_eq!(again.reader().dropped_end(), Offset(4));
    // A log that begins from this one lacks the same tombstones.
    let mut follower = open(&crate::transactions::disk());
    follower.begin_from(&again.snapshot_at(Offset(0)).expect("reads")).expect("begins");
    assert_eq!(follower.reader().dropped_end(), Offset(4));
}

#[test]
fn a_log_knows_which_records_compaction_has_removed_also_if_an_older_release_has_written_it() {
    for (keys, end) in [(["a", "b", "c"], 0), (["a", "a", "c"], 1)] {
        let disk = disk();
        let mut log = open(&disk);
        for (key, time) in keys.into_iter().zip([10, 20, 30]) {
            store(
                &mut log,
                Append { batch: batch(NewBatch::default(), time, &[(key, Some("1"))]), ..plain("", None) },
                0,
            );
        }
        compact(&mut log, Offset(u64::MAX));
        let replaced_until = Timestamp(if end == 0 { 0 } else { 20 });
        let removal = Removal { end: Offset(end), tombstones_end: Offset(0), replaced_until };
        assert_eq!(log.reader().removal(), removal);
        let disk = disk.restart();
        assert_eq!(open(&disk).reader().removal(), removal);

        let mut bytes = disk.contents("/p/checkpoint");
        for slot in bytes.chunks_mut(4_096) {
            slot[420..444].fill(0);
            let crc = crc32c(&slot[..508]);
            slot[508..512].copy_from_slice(&crc.to_be_bytes());
        }
        disk.overwrite("/p/checkpoint", &bytes);
        assert_eq!(open(&disk).reader().removal().end, Offset(end));
    }
}

#[test]
fn a_follower_that_copies_meanwhile_gets_the_tombstones_only_if_compaction_keeps_them() {
    for is_kept in [true, false] {
        let mut leader = open(&disk());
        let mut follower = open(&disk());
        for (key, value) in [("a", Some("1")), ("a", None), ("b", Some("1"))] {
            store(&mut leader, plain(key, value), 0);
        }
        let first = leader.reader().read_stored(Offset(0), 1, Offset(3)).expect("reads").batches.remove(0);
        follower.append_stored(first, Timestamp(0)).expect("continues the log");
        compact(&mut leader, Offset(if is_kept { 1 } else { u64::MAX }));
        follower.write(Timestamp(0)).expect("writes");
        copy(&leader, &mut follower);
        let left = follower.reader().read(Offset(0), usize::MAX, Offset(3)).expect("reads").batches;
        let left: Vec<u64> = left.iter().map(|batch| batch.header().base_offset.0).collect();
        assert_eq!(left, if is_kept { vec![0, 1, 2] } else { vec![0, 2] }, "without it, the deleted record is back");
    }
}

#[test]
fn a_hole_is_reported_at_each_open_until_it_is_repaired() {
    let disk = disk();
    let mut log = open(&disk);
    for _ in 0..20 {
        store(&mut log, plain("a", Some("value")), 0);
    }
    drop(log);
    let newest = disk.paths().into_iter().rfind(|path| path.ends_with(".log")).expect("has segments");
    let whole = disk.contents(&newest);
    let disk = disk.restart();
    disk.overwrite(&newest, &whole[..whole.len() / 2]);
    let damage = |disk: &SimStorage| {
        let storage = std::sync::Arc::new(disk.clone());
        let dir = std::path::Path::new("/p");
        let options = crate::transactions::options();
        let opened = PartitionLog::open(storage, dir, crate::IDENTITY, options, Timestamp(0), false).expect("opens");
        (opened.1.damage, opened.0)
    };
    let (first, mut log) = damage(&disk);
    assert_eq!((first.len(), first[0].to, log.marks().log_end), (1, Offset(20), Offset(20)));
    for _ in 0..20 {
        store(&mut log, plain("a", Some("value")), 0);
    }
    log.close().expect("closes");
    let disk = disk.restart();
    assert_eq!(damage(&disk).0, first);
    disk.overwrite(&newest, &whole);
    assert_eq!(damage(&disk).0, []);
}
