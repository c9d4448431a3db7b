//! Markers are sent until they are written; and which results are accepted.

use std::assert_matches;

use levada_coordinator::{Progress, TransactionHandle, TransactionOutcome, TransactionState};

use super::kit::{OPTIONS, PATIENCE_MS, World, off, participants};

/// A transaction with two partitions and a group that is committing.
fn committing() -> (World, TransactionHandle) {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0, 1]).expect("it is open");
    world.add_group(transaction, "g").expect("it is open");
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    (world, transaction)
}

#[test]
fn failed_markers_are_sent_again_until_they_are_written() {
    let (mut world, transaction) = committing();
    world.sent.clear();
    let step = world.coordinator.markers_written(world.now(), transaction, &participants(&[0], &[]));
    world.take(step);
    for _ in 0..100 {
        let failed = participants(&[0, 1, 9], &["g", "h"]);
        let step = world.coordinator.markers_failed(world.now(), transaction, &failed);
        world.take(step);
        world.pass(OPTIONS.marker_retry_ms - 1);
        assert!(world.sent.is_empty());
        world.pass(1);
        assert_eq!(world.sent.remove(0).participants, participants(&[1], &["g"]), "the missing ones");
    }
    let step = world.coordinator.markers_written(world.now(), transaction, &participants(&[1], &["g"]));
    world.take(step);
    assert_matches!(world.end(transaction, TransactionOutcome::Commit), Ok(Progress::Done(_)));
}

#[test]
fn only_failed_markers_are_sent_again_early() {
    let (mut world, transaction) = committing();
    world.sent.clear();
    let step = world.coordinator.markers_failed(world.now(), transaction, &participants(&[1], &[]));
    world.take(step);
    world.pass(OPTIONS.marker_retry_ms);
    assert_eq!(world.sent.remove(0).participants, participants(&[1], &[]));
    world.pass(PATIENCE_MS);
    assert_eq!(world.sent.remove(0).participants, participants(&[0, 1], &["g"]), "none has a result");
}

#[test]
fn markers_without_a_result_are_sent_again() {
    let (mut world, transaction) = committing();
    let first = world.sent.remove(0);
    world.pass(PATIENCE_MS - 1);
    assert!(world.sent.is_empty());
    world.pass(1);
    assert_eq!(world.sent, [first]);
    world.write_all();
    assert!(world.open().is_empty());
    assert_eq!(world.marked(transaction), Some((participants(&[0, 1], &["g"]), TransactionOutcome::Commit)));
}

#[test]
fn a_result_for_an_earlier_transaction_changes_nothing() {
    let (mut world, old) = committing();
    world.write_all();
    let next = world.ended(old, TransactionOutcome::Commit).expect("it was committed");
    let new = world.begin(next).expect("it may begin");
    world.add(new, &[0, 1]).expect("it is open");
    let all = participants(&[0, 1], &["g"]);
    for ending in [false, true] {
        if ending {
            world.end(new, TransactionOutcome::Abort).expect("it is open");
        }
        let before = format!("{:?}", world.coordinator);
        for late in [old, TransactionHandle { producer_epoch: off(next, 1).epoch, ..new }] {
            let step = world.coordinator.markers_written(world.now(), late, &all);
            assert!(step.records.is_empty() && step.completed.is_empty());
            let step = world.coordinator.markers_failed(world.now(), late, &all);
            assert!(step.records.is_empty() && step.markers.is_empty());
        }
        assert_eq!(format!("{:?}", world.coordinator), before);
    }
    assert_eq!(world.state("t"), Some(TransactionState::Prepared(TransactionOutcome::Abort)));
}

#[test]
fn a_result_from_before_a_restart_is_accepted() {
    let (mut world, transaction) = committing();
    world.restart();
    let step = world.coordinator.markers_written(world.now(), transaction, &participants(&[0, 1], &["g"]));
    world.take(step);
    assert!(world.open().is_empty());
}

#[test]
fn a_result_for_an_open_transaction_changes_nothing() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    let step = world.coordinator.markers_written(world.now(), transaction, &participants(&[0], &[]));
    world.take(step);
    assert_eq!(world.state("t"), Some(TransactionState::Ongoing));
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    assert_eq!(world.sent[0].participants, participants(&[0], &[]));
}
