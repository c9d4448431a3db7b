//! A transaction coordinator that fails, and transactions without a producer.

use levada_coordinator::{EndError, TransactionError, TransactionOutcome, TransactionState};

use super::kit::{TIMEOUT_MS, World, participants};

#[test]
fn a_coordinator_that_failed_before_the_markers_finishes_the_transaction_by_itself() {
    for outcome in [TransactionOutcome::Commit, TransactionOutcome::Abort] {
        let mut world = World::new();
        let producer = world.started("t");
        let transaction = world.begin(producer).expect("it may begin");
        world.add(transaction, &[0, 1]).expect("it is open");
        world.end(transaction, outcome).expect("it is open");
        world.restart();
        assert_eq!(world.sent[0].participants, participants(&[0, 1], &[]), "without any request");
        world.write_all();
        assert_eq!(world.marked(transaction), Some((participants(&[0, 1], &[]), outcome)));
        let next = world.ended(transaction, outcome).expect("its producer gets the outcome");
        world.begin(next).expect("it continues");
        assert!(world.started("t") > next, "the same id starts");
    }
}

#[test]
fn a_group_waits_for_the_offsets_of_a_stopped_producer_until_the_time_out() {
    for restarts in [false, true] {
        let mut world = World::new();
        let dead = world.started("one");
        let transaction = world.begin(dead).expect("it may begin");
        world.add_group(transaction, "g").expect("it is open");
        world.started("two");
        world.pass(TIMEOUT_MS / 2);
        if restarts {
            world.restart();
        }
        world.pass(TIMEOUT_MS - TIMEOUT_MS / 2);
        assert_eq!(world.state("one"), Some(TransactionState::Prepared(TransactionOutcome::Abort)));
        world.write_all();
        assert_eq!(world.marked(transaction), Some((participants(&[], &["g"]), TransactionOutcome::Abort)));
        let ended = TransactionError::TransactionEnded { outcome: TransactionOutcome::Abort };
        assert_eq!(world.end(transaction, TransactionOutcome::Commit), Err(EndError::Transaction(ended)));
    }
}

#[test]
fn an_operator_can_end_a_transaction_at_once() {
    let mut world = World::new();
    let producer = world.started("one");
    let transaction = world.begin(producer).expect("it may begin");
    world.add_group(transaction, "g").expect("it is open");
    assert_eq!(world.open(), [transaction]);
    world.end(transaction, TransactionOutcome::Abort).expect("it is open");
    world.write_all();
    assert!(world.open().is_empty());
    assert_eq!(world.marked(transaction), Some((participants(&[], &["g"]), TransactionOutcome::Abort)));
}
