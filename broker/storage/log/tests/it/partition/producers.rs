//! What a partition remembers of producers, through the whole log: retries, fencing, keys, conditional appends.

use std::assert_matches;

use levada_log::{
    Append, AppendError, Appended, EvictionCause, LASTING_KEY, LogOptions, PartitionLog, ProducerMemory, SequenceCheck,
    derived_producer_id,
};
use levada_model::{LeaderEpoch, Offset, ProducerId, Sequence, Timestamp, limits};

use super::{append, batch_at, batch_of, open, options, stage};
use crate::Maintain as _;

fn refused(log: &mut PartitionLog, epoch: i16, sequence: i32, now: i64) -> AppendError {
    let batch = batch_of(7, epoch, sequence, &["x"]);
    let append = Append { batch, check: SequenceCheck::Producer, expected_offset: None };
    log.stage(append, LeaderEpoch(0), Timestamp(now)).expect_err("rejected")
}

fn repeat_of(appended: &Appended) -> Option<Offset> {
    match appended {
        Appended::Duplicate { base_offset, .. } => Some(*base_offset),
        Appended::Stored(_) => None,
    }
}

#[test]
fn a_batch_that_is_staged_and_not_yet_written_is_already_a_duplicate() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = open(&dir.path().join("p"), options());
    assert_eq!(repeat_of(&stage(&mut log, batch_of(7, 0, 0, &["x"]), 1)), None);
    assert_eq!(repeat_of(&stage(&mut log, batch_of(7, 0, 0, &["x"]), 2)), Some(Offset(0)));
    assert_matches!(
        refused(&mut log, 0, 2, 3),
        AppendError::OutOfOrderSequence { expected: Sequence(1), got: Sequence(2), producer_id: ProducerId(7) }
    );
    log.write(Timestamp(3)).expect("writes");
    assert_eq!(log.marks().log_end, Offset(1), "nothing refused is stored");
}

#[test]
fn a_higher_epoch_begins_at_zero_and_fences_the_lower() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = open(&dir.path().join("p"), options());
    append(&mut log, batch_of(7, 0, 0, &["x"]), 1);
    let wrong = refused(&mut log, 1, 1, 1);
    assert_matches!(wrong, AppendError::OutOfOrderSequence { expected: Sequence(0), .. }, "{wrong}");
    append(&mut log, batch_of(7, 1, 0, &["x"]), 1);
    assert_matches!(refused(&mut log, 0, 1, 1), AppendError::ProducerFenced { .. });
}

/// Idle beyond its expiry, or its records removed, a producer continues, and a resend is recognised.
#[test]
fn a_producer_outlives_its_records_and_ends_by_its_own_clock_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("p");
    let (mut log, _) = open(&path, expiring_options());
    for sequence in 0..7 {
        append(&mut log, batch_of(7, 0, sequence, &["x"]), 1_000);
    }
    log.truncate_front(Offset(7)).expect("truncates");
    log.maintain(Timestamp(50_000), Offset(7)).expect("maintains");
    assert_eq!(log.reader().log_start(), Offset(7));
    drop(log);
    // After a restart without any record left: still the same result.
    let (mut log, _) = open(&path, expiring_options());
    assert_eq!(repeat_of(&stage(&mut log, batch_of(7, 0, 6, &["x"]), 50_000)), Some(Offset(6)));
    assert_matches!(refused(&mut log, 0, 9, 50_000), AppendError::OutOfOrderSequence { .. });
    append(&mut log, batch_of(7, 0, 7, &["x"]), 50_000);
    // Idle beyond the expiry, any sequence is taken, and its resend recognised.
    assert_eq!(repeat_of(&stage(&mut log, batch_of(7, 0, 14, &["x"]), 110_001)), None);
    assert_eq!(repeat_of(&stage(&mut log, batch_of(7, 0, 14, &["x"]), 110_002)), Some(Offset(8)));
}

fn expiring_options() -> LogOptions {
    LogOptions { segment_bytes: 1024, producer_expiration_ms: 60_000, ..options() }
}

/// The same key gets the same result before and after restarts and the removal of all records.
#[test]
fn an_idempotency_key_is_remembered_by_the_append_itself() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("p");
    let id = derived_producer_id(0xfeed_beef_feed_beef).0;
    let keyed = |log: &mut PartitionLog, digest: i32, now: i64| {
        let batch = batch_of(id, 12, digest, &["body"]);
        let append = Append { batch, check: SequenceCheck::Key, expected_offset: None };
        log.stage(append, LeaderEpoch(0), Timestamp(now))
    };
    let (mut log, _) = open(&path, options());
    append(&mut log, batch_at(0, &["before"]), 0);
    assert_eq!(repeat_of(&keyed(&mut log, 4711, 10).expect("is accepted")), None);
    log.write(Timestamp(10)).expect("writes");
    log.sync().expect("syncs");
    assert_eq!(repeat_of(&keyed(&mut log, 4711, 20).expect("a repeat")), Some(Offset(1)));
    assert_matches!(keyed(&mut log, 4712, 20), Err(AppendError::KeyReused));
    drop(log);
    let (mut log, _) = open(&path, options());
    assert_eq!(repeat_of(&keyed(&mut log, 4711, 20).expect("a repeat")), Some(Offset(1)));
    log.truncate_front(Offset(2)).expect("truncates");
    log.close().expect("closes");
    let (mut log, _) = open(&path, options());
    assert_eq!(repeat_of(&keyed(&mut log, 4711, 20).expect("a repeat")), Some(Offset(1)));
}

#[test]
fn a_conditional_append_is_refused_with_the_right_offset_and_its_retry_is_a_repeat() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = open(&dir.path().join("p"), options());
    let mut at = |expected, sequence| {
        let batch = batch_of(7, 0, sequence, &["x", "y"]);
        let append = Append { batch, check: SequenceCheck::Producer, expected_offset: Some(Offset(expected)) };
        log.stage(append, LeaderEpoch(0), Timestamp(0))
    };
    assert_matches!(at(1, 0), Err(AppendError::OffsetMismatch { next_offset: Offset(0) }));
    assert_eq!(repeat_of(&at(0, 0).expect("is accepted")), None);
    assert_eq!(repeat_of(&at(0, 0).expect("the same again")), Some(Offset(0)));
    assert_matches!(at(0, 2), Err(AppendError::OffsetMismatch { next_offset: Offset(2) }));
    assert_eq!(repeat_of(&at(2, 2).expect("is accepted")), None);
}

#[test]
fn leader_epochs_never_fall_and_batches_of_old_ones_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("p");
    let (mut log, _) = open(&path, options());
    let mut stamped = |epoch| {
        let append = Append { batch: batch_at(0, &["x"]), check: SequenceCheck::Producer, expected_offset: None };
        match log.stage(append, LeaderEpoch(epoch), Timestamp(0)) {
            Ok(Appended::Stored(batch)) => Some(batch.header().leader_epoch.0),
            Err(AppendError::StaleEpoch { .. }) => None,
            other => panic!("{other:?}"),
        }
    };
    let epochs = [2, 1, 2, 5, 4, 5].map(&mut stamped);
    assert_eq!(epochs, [Some(2), None, Some(2), Some(5), None, Some(5)]);
    log.close().expect("closes");
    let (log, _) = open(&path, options());
    let at = |offset| log.reader().epoch_at(Offset(offset)).map(|epoch| epoch.0);
    assert_eq!([at(0), at(1), at(2), at(3), at(4)], [Some(2), Some(2), Some(5), Some(5), Some(5)]);
}

/// Whether the log knows this id of an inlet. Afterwards it does.
fn knows_id(log: &mut PartitionLog, id: u64) -> bool {
    let batch = batch_of(derived_producer_id(id).0, LASTING_KEY.0.0, LASTING_KEY.1.0, &["x"]);
    repeat_of(&stage(log, batch, 1)).is_some()
}

#[test]
fn all_logs_share_one_memory_limit_and_those_with_the_most_ids_give_way() {
    // 2,048 ids.
    const LIMIT_BYTES: usize = 256 << 10;
    let dir = tempfile::tempdir().expect("a directory");
    let memory = ProducerMemory::new(LIMIT_BYTES);
    let mut logs = ["quiet", "idle", "busy", "late"]
        .map(|name| open(&dir.path().join(name), LogOptions { producer_memory: memory.clone(), ..options() }).0);
    let [quiet, idle, busy, late] = [0, 1, 2, 3];
    for (log, count) in [(quiet, 200), (idle, 3_000), (busy, 3_000), (late, 300)] {
        for id in 0..count {
            assert!(!knows_id(&mut logs[log], id));
            assert!(memory.used_bytes() <= LIMIT_BYTES);
            if id % 100 == 0 {
                logs.iter_mut().for_each(|log| _ = log.maintain(Timestamp(1), Offset(0)).expect("maintains"));
            }
        }
    }
    let causes = logs.each_ref().map(|log| log.reader().forgotten_ids(Timestamp(1)));
    assert_eq!(causes, [None, Some(EvictionCause::Memory), Some(EvictionCause::Memory), None]);
    for (log, ids) in [(quiet, 0..200), (idle, 2_500..3_000), (busy, 2_500..3_000), (late, 0..300)] {
        assert!(ids.into_iter().all(|id| knows_id(&mut logs[log], id)), "{log}");
    }
    drop(logs);
    assert_eq!(memory.used_bytes(), 0);
}

#[test]
fn an_id_that_is_forgotten_early_is_reported_until_it_would_have_expired() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = open(dir.path(), LogOptions { idempotency_keys_max: 2, ..options() });
    let last_moment = Timestamp(1 + limits::INLET_ID_MS);
    for (id, cause) in [(0, None), (1, None), (2, Some(EvictionCause::KeysMax))] {
        assert!(!knows_id(&mut log, id));
        assert_eq!(log.reader().forgotten_ids(last_moment), cause);
    }
    log.maintain(last_moment, Offset(0)).expect("maintains");
    assert!(knows_id(&mut log, 1));
    let later = Timestamp(last_moment.0 + 1);
    log.maintain(later, Offset(0)).expect("maintains");
    assert_eq!(log.reader().forgotten_ids(later), None, "an id that expires is not forgotten early");
    assert!(!knows_id(&mut log, 1));
}

#[test]
fn a_snapshot_of_many_keys_waits_for_about_as_many_new_bytes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = open(dir.path(), options());
    for key in 0..1_000 {
        stage(&mut log, batch_of(derived_producer_id(key).0, 0, 0, &["x"]), 0);
    }
    log.settle().expect("settled");
    for (value_bytes, is_due) in [(1, false), (40_000, true)] {
        append(&mut log, batch_at(0, &[&"x".repeat(value_bytes)]), 0);
        log.begin_maintenance(Timestamp(50_000).into()).expect("it begins");
        assert_eq!(log.is_settling(), is_due, "{value_bytes}");
    }
}
