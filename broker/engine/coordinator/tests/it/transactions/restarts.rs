//! A new coordinator of transactions continues where the last one stopped.

use levada_coordinator::{EndError, Producer, Progress, TransactionError, TransactionOutcome, TransactionState};
use levada_model::TransactionalId;

use super::kit::{OPTIONS, TIMEOUT_MS, World, handle, off, participants, transactional_id};

#[test]
fn an_open_transaction_continues_after_a_restart() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.add(transaction, &[2]).expect("it is open");
    world.restart();
    assert_eq!(world.begin(producer), Ok(transaction));
    world.add(transaction, &[1]).expect("it is open");
    assert_eq!(world.ended(transaction, TransactionOutcome::Commit), Ok(off(producer, 1)));
    assert_eq!(world.marked(transaction), Some((participants(&[0, 1, 2], &[]), TransactionOutcome::Commit)));
}

#[test]
fn an_empty_transaction_continues_after_a_restart() {
    for adds in [true, false] {
        let mut world = World::new();
        let producer = world.started("t");
        let transaction = world.begin(producer).expect("it may begin");
        world.restart();
        assert!(world.open().is_empty());
        if adds {
            world.add(transaction, &[0]).expect("it is open again");
            world.pass(TIMEOUT_MS);
            assert_eq!(world.state("t"), Some(TransactionState::Prepared(TransactionOutcome::Abort)));
        } else {
            assert_eq!(world.end(transaction, TransactionOutcome::Commit), Ok(Progress::Done(off(producer, 1))));
        }
    }
}

#[test]
fn the_outcome_of_the_last_transaction_survives_a_restart() {
    let mut world = World::new();
    let producer = world.started("t");
    world.restart();
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    let next = world.ended(transaction, TransactionOutcome::Commit).expect("it is open");
    world.restart();
    assert_eq!(world.end(transaction, TransactionOutcome::Commit), Ok(Progress::Done(next)));
    let ended = TransactionError::TransactionEnded { outcome: TransactionOutcome::Commit };
    assert_eq!(world.end(transaction, TransactionOutcome::Abort), Err(EndError::Transaction(ended)));
    assert_eq!(world.begin(next), Ok(handle(next)));
}

#[test]
fn a_producer_is_fenced_even_if_the_coordinator_fails_during_the_abort() {
    let mut world = World::new();
    let old = world.started("t");
    let transaction = world.begin(old).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    assert_eq!(world.init("t"), Ok(Progress::Wait(transactional_id("t"))));
    for _ in 0..2 {
        world.restart();
        let refused = Err(EndError::Transaction(TransactionError::ProducerFenced));
        assert_eq!(world.end(transaction, TransactionOutcome::Abort), refused);
        world.write_all();
    }
    assert!(world.started("t") > off(old, 1));
}

#[test]
fn the_time_out_of_a_transaction_includes_the_time_of_a_restart() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.pass(1_000);
    world.add(transaction, &[0]).expect("it is open");
    world.wall += 5_000;
    world.restart();
    world.pass(TIMEOUT_MS - 6_001);
    assert_eq!(world.state("t"), Some(TransactionState::Ongoing));
    world.pass(1);
    assert_eq!(world.state("t"), Some(TransactionState::Prepared(TransactionOutcome::Abort)));
}

#[test]
fn a_clock_that_was_set_back_during_a_restart_adds_at_most_one_time_out() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.pass(1_000);
    world.wall = 0;
    world.restart();
    world.pass(TIMEOUT_MS - 1);
    assert_eq!(world.state("t"), Some(TransactionState::Ongoing));
    world.pass(1);
    assert_eq!(world.state("t"), Some(TransactionState::Prepared(TransactionOutcome::Abort)));
}

#[test]
fn a_jump_of_the_time_of_day_ends_no_transaction() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.wall += 1_000_000_000;
    world.pass(TIMEOUT_MS - 1);
    assert_eq!(world.state("t"), Some(TransactionState::Ongoing));
}

#[test]
fn the_expiration_of_an_id_includes_the_time_of_a_restart() {
    let mut world = World::new();
    world.started("t");
    world.pass(20_000);
    world.wall += 30_000;
    world.restart();
    world.pass(OPTIONS.id_expiration_ms - 50_001);
    assert_eq!(world.coordinator.records().len(), 1);
    world.pass(1);
    assert!(world.coordinator.records().is_empty());
}

#[test]
fn the_next_epoch_is_known_while_the_previous_transaction_is_ending() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    assert_eq!(awaited(&world, producer), [None; 3], "it is not ending");
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    world.restart();
    assert_eq!(awaited(&world, producer), [None, Some(&transactional_id("t")), None]);
    world.write_all();
    assert_eq!(awaited(&world, producer), [None; 3]);
    // No client gets the epoch of the markers after a new start.
    let transaction = world.begin(off(producer, 1)).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.init("t").expect("it may start");
    assert_eq!(awaited(&world, producer)[1..], [None; 2]);
}

/// Whether the coordinator waits for a transaction before this producer, and before its next two epochs.
fn awaited(world: &World, producer: Producer) -> [Option<&TransactionalId>; 3] {
    [0, 1, 2].map(|by| world.coordinator.awaited(producer.id, off(producer, by).epoch))
}
