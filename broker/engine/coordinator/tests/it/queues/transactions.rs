//! Accepts in transactions.

use levada_coordinator::LockRefusal::{Finished, InTransaction};
use levada_coordinator::TransactionOutcome::{Abort, Commit};
use levada_coordinator::{Acknowledgement, AddOffsetsError, QueueRefusal};
use levada_model::{LeaderEpoch, Offset};

use super::kit::{LOCK_MS, ORDERED, RELEASE, World};
use crate::kit::{group, next, partition, producer};

#[test]
fn accepted_records_cannot_change_or_expire_until_the_marker() {
    let mut world = World::with_records(1, &[]);
    let receipts = world.receive(1);
    assert_eq!(world.accept_in(producer(1, 0), &receipts), Ok(()));
    for _ in 0..2 {
        world.pass(LOCK_MS);
        assert_eq!(world.receive(1), []);
        assert_eq!(world.acknowledge(&receipts, Acknowledgement::Accept), [InTransaction]);
        assert_eq!(world.accept_in(producer(2, 0), &receipts), Err(QueueRefusal::Receipt(receipts[0], InTransaction)));
        assert_eq!([world.reset(0), world.delete()], [const { Err(QueueRefusal::TransactionOpen) }; 2]);
        let before = world.log.0.len();
        assert_eq!(world.accept_in(producer(1, 0), &receipts), Ok(()));
        assert_eq!(world.log.0.len(), before, "a repeated call has no effect");
        world.restart();
    }
    world.pass(LOCK_MS);
    world.end(producer(1, 0), Abort);
    assert_eq!(world.receive_offsets(1), [0], "its lock has run out meanwhile");
}

#[test]
fn a_commit_finishes_the_records_also_if_the_coordinator_stops_after_the_marker() {
    for restarts in 0..5 {
        let mut world = World::new(1, &[ORDERED]);
        world.append_keys([1, 2, 1]);
        let receipts = world.receive(9);
        (0..restarts).for_each(|_| world.restart());
        world.accept_in(producer(1, 0), &receipts[..1]).expect("it has the lock");
        world.end(producer(1, 0), Commit);
        assert!(world.has_notified);
        if restarts > 0 {
            world.restart();
        }
        assert_eq!(world.open_locked_delayed(), [2, 1, 0]);
        world.pass(0);
        assert_eq!(world.log.visible().len(), world.coordinator.records().len(), "the slot of the accept is free");
        assert_eq!(world.receive_offsets(9), [2]);
    }
}

#[test]
fn after_an_abort_the_receipt_works_in_the_next_transaction() {
    let mut world = World::with_records(1, &[]);
    let receipts = world.receive(1);
    let first = producer(1, 0);
    world.accept_in(first, &receipts).expect("it has the lock");
    world.end(first, Abort);
    assert_eq!(world.accept_in(first, &receipts), Err(AddOffsetsError::ProducerFenced.into()));
    assert_eq!(world.accept_in(next(first), &receipts), Ok(()));
}

#[test]
fn one_finished_receipt_refuses_all() {
    let mut world = World::with_records(2, &[]);
    let receipts = world.receive(2);
    world.accept(&receipts[1..]);
    assert_eq!(world.accept_in(producer(1, 0), &receipts), Err(QueueRefusal::Receipt(receipts[1], Finished)));
    assert_eq!(world.acknowledge(&receipts[..1], RELEASE), []);
}

#[test]
fn a_commit_does_not_finish_new_records_that_reuse_its_offsets() {
    let mut world = World::with_records(1, &[]);
    let receipts = world.receive(1);
    world.accept_in(producer(1, 0), &receipts).expect("it has the lock");
    world.step(|coordinator, now, _| {
        coordinator.truncate_queue(now, &group(), partition(0), LeaderEpoch(0), Offset(0), LeaderEpoch(1))
    });
    assert_eq!(world.receive_offsets(1), [0]);
    world.end(producer(1, 0), Commit);
    world.restart();
    assert_eq!(world.open_locked_delayed(), [1, 1, 0]);
}
