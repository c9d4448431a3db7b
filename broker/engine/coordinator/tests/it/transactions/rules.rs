//! The rules of transactions, one by one.

use bytes::Bytes;
use levada_coordinator::{
    AddError, BeginError, EndError, Producer, Progress, TransactionError, TransactionOutcome, TransactionState,
};
use levada_model::{ProducerId, TransactionalId, limits};

use super::kit::{PATIENCE_MS, TIMEOUT_MS, World, handle, off, participants, transactional_id};

const FENCED: TransactionError = TransactionError::ProducerFenced;
const UNKNOWN: TransactionError = TransactionError::UnknownTransaction;

fn ended(outcome: TransactionOutcome) -> TransactionError {
    TransactionError::TransactionEnded { outcome }
}

#[test]
fn every_end_returns_the_epoch_of_the_next_transaction() {
    let mut world = World::new();
    let first = world.started("t");
    let one = world.begin(first).expect("it may begin");
    world.add(one, &[0, 1]).expect("it is open");
    let second = world.ended(one, TransactionOutcome::Commit).expect("it is open");
    assert_eq!(second, off(first, 1));
    let two = world.begin(second).expect("it may begin");
    world.add(two, &[0]).expect("it is open");
    assert_eq!(world.ended(two, TransactionOutcome::Abort), Ok(off(second, 1)));
    assert_eq!(world.marked(one), Some((participants(&[0, 1], &[]), TransactionOutcome::Commit)));
    assert_eq!(world.marked(two), Some((participants(&[0], &[]), TransactionOutcome::Abort)));
}

#[test]
fn an_end_returns_only_when_all_markers_are_written() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0, 1]).expect("it is open");
    world.add_group(transaction, "g").expect("it is open");
    let wait = Ok(Progress::Wait(transactional_id("t")));
    assert_eq!(world.end(transaction, TransactionOutcome::Commit), wait);
    assert_eq!(world.sent[0].participants, participants(&[0, 1], &["g"]));
    for written in [participants(&[0], &[]), participants(&[1], &[])] {
        let step = world.coordinator.markers_written(world.now(), transaction, &written);
        world.take(step);
        assert_eq!(world.end(transaction, TransactionOutcome::Commit), wait);
        assert!(world.completed.is_empty());
    }
    let step = world.coordinator.markers_written(world.now(), transaction, &participants(&[], &["g"]));
    world.take(step);
    assert_eq!(world.completed, [transactional_id("t")]);
    assert_eq!(world.end(transaction, TransactionOutcome::Commit), Ok(Progress::Done(off(producer, 1))));
    assert_eq!(world.sent.len(), 1, "a repeated call sends nothing");
}

#[test]
fn a_repeated_end_returns_the_same_and_the_other_outcome_is_rejected() {
    for (outcome, other) in [
        (TransactionOutcome::Commit, TransactionOutcome::Abort),
        (TransactionOutcome::Abort, TransactionOutcome::Commit),
    ] {
        let mut world = World::new();
        let producer = world.started("t");
        let transaction = world.begin(producer).expect("it may begin");
        world.add(transaction, &[0]).expect("it is open");
        world.end(transaction, outcome).expect("it is open");
        let refused = Err(EndError::Transaction(ended(outcome)));
        assert_eq!(world.end(transaction, other), refused, "while it is ending");
        let next = world.ended(transaction, outcome).expect("it is being ended");
        assert_eq!(world.ended(transaction, outcome), Ok(next));
        assert_eq!(world.end(transaction, other), refused);
        world.started("t");
        assert_eq!(
            world.ended(transaction, outcome),
            Ok(next),
            "its producer gets the outcome although it is fenced now"
        );
        assert_eq!(world.begin(next), Err(BeginError::ProducerFenced));
    }
}

#[test]
fn a_late_end_of_a_transaction_never_changes_the_next_one() {
    let mut world = World::new();
    let producer = world.started("t");
    let old = world.begin(producer).expect("it may begin");
    world.add(old, &[0]).expect("it is open");
    let next = world.ended(old, TransactionOutcome::Commit).expect("it is open");
    let new = world.begin(next).expect("it may begin");
    world.add(new, &[0]).expect("it is open");
    assert_eq!(
        world.end(old, TransactionOutcome::Abort),
        Err(EndError::Transaction(ended(TransactionOutcome::Commit)))
    );
    assert_eq!(world.end(old, TransactionOutcome::Commit), Ok(Progress::Done(next)));
    assert_eq!(world.add(old, &[1]), Err(AddError::Transaction(ended(TransactionOutcome::Commit))));
    assert_eq!((world.open(), world.state("t")), (vec![new], Some(TransactionState::Ongoing)));
    let last = world.ended(new, TransactionOutcome::Abort).expect("it is open");
    assert_eq!(
        world.end(old, TransactionOutcome::Commit),
        Err(EndError::Transaction(FENCED)),
        "only the last transaction is known"
    );
    assert_eq!(world.begin(last), Ok(handle(last)));
}

#[test]
fn an_ended_or_ending_transaction_accepts_nothing() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    for _ in 0..2 {
        assert_eq!(world.add(transaction, &[1]), Err(AddError::Transaction(ended(TransactionOutcome::Commit))));
        assert_eq!(world.add_group(transaction, "g"), Err(AddError::Transaction(ended(TransactionOutcome::Commit))));
        world.write_all();
    }
    assert_eq!(world.marked(transaction), Some((participants(&[0], &[]), TransactionOutcome::Commit)));
}

#[test]
fn a_repeated_begin_returns_the_same_and_waits_for_the_previous_transaction() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    assert_eq!(world.begin(producer), Ok(transaction));
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    assert_eq!(world.begin(producer), Err(BeginError::ConcurrentTransactions));
    world.write_all();
    assert_eq!(world.begin(producer), Err(BeginError::ProducerFenced));
    assert_eq!(world.begin(off(producer, 2)), Err(BeginError::UnknownProducer), "no client has it");
    assert_eq!(world.begin(Producer { id: ProducerId(5), ..producer }), Err(BeginError::UnknownProducer));
}

#[test]
fn an_invented_transaction_is_unknown() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    let mut elsewhere = transaction;
    elsewhere.coordinator.0 += 1;
    let mut unknown_producer = transaction;
    unknown_producer.producer_id.0 += 50;
    let later = handle(off(producer, 1));
    for wrong in [elsewhere, unknown_producer, later] {
        assert_eq!(world.add(wrong, &[0]), Err(AddError::Transaction(UNKNOWN)), "{wrong}");
        assert_eq!(world.end(wrong, TransactionOutcome::Commit), Err(EndError::Transaction(UNKNOWN)), "{wrong}");
        assert_eq!(world.end(wrong, TransactionOutcome::Abort), Err(EndError::Transaction(UNKNOWN)), "{wrong}");
    }
}

#[test]
fn an_empty_transaction_stores_nothing_until_its_end_and_needs_no_marker() {
    let mut world = World::new();
    let producer = world.started("t");
    let before = world.written;
    let transaction = world.begin(producer).expect("it may begin");
    assert_eq!((world.written, world.open()), (before, vec![transaction]));
    assert_eq!(world.end(transaction, TransactionOutcome::Commit), Ok(Progress::Done(off(producer, 1))));
    assert_eq!((world.written, world.sent.len(), world.open()), (before + 1, 0, vec![]));
}

#[test]
fn adding_known_participants_stores_nothing() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0, 1, 1]).expect("it is open");
    world.add_group(transaction, "g").expect("it is open");
    let before = world.written;
    world.add(transaction, &[1, 0]).expect("it is open");
    world.add(transaction, &[]).expect("it is open");
    world.add_group(transaction, "g").expect("it is open");
    assert_eq!(world.written, before);
}

#[test]
fn the_partitions_and_groups_of_a_transaction_are_limited() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    let most = u32::try_from(limits::TRANSACTION_PARTITIONS_MAX).expect("a small number");
    world.add(transaction, &(1..most).collect::<Vec<_>>()).expect("so many");
    let limit = limits::TRANSACTION_PARTITIONS_MAX;
    assert_eq!(world.add(transaction, &[0, most]), Err(AddError::TooManyPartitions { limit }));
    world.add(transaction, &[0, 1, 2]).expect("one more");
    assert_eq!(world.add(transaction, &[most]), Err(AddError::TooManyPartitions { limit }));
    let limit = limits::TRANSACTION_GROUPS_MAX;
    for n in 0..limit {
        world.add_group(transaction, &format!("{n}-{}", "g".repeat(240))).expect("so many");
    }
    assert_eq!(world.add_group(transaction, "g"), Err(AddError::TooManyGroups { limit }));
    let largest = world.log.values().map(|value| value.len()).max().expect("there is a record");
    assert!(largest + limits::EXECUTE_ANSWER_BYTES_MAX < limits::MESSAGE_BYTES_MAX, "{largest} bytes");
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    assert_eq!(world.sent[0].participants.len(), limits::TRANSACTION_PARTITIONS_MAX + limit);
}

#[test]
fn a_transaction_is_aborted_after_its_time_out_and_its_producer_can_continue() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.pass(TIMEOUT_MS - 1);
    assert_eq!(world.state("t"), Some(TransactionState::Ongoing));
    world.pass(1);
    assert_eq!(world.state("t"), Some(TransactionState::Prepared(TransactionOutcome::Abort)));
    let refused = Err(EndError::Transaction(ended(TransactionOutcome::Abort)));
    assert_eq!(world.end(transaction, TransactionOutcome::Commit), refused, "while it is aborting");
    assert_eq!(world.add(transaction, &[1]), Err(AddError::Transaction(ended(TransactionOutcome::Abort))));
    assert_eq!(world.end(transaction, TransactionOutcome::Abort), Ok(Progress::Wait(transactional_id("t"))));
    world.write_all();
    assert_eq!(world.end(transaction, TransactionOutcome::Commit), refused);
    let next = world.ended(transaction, TransactionOutcome::Abort).expect("it was aborted");
    assert_eq!(world.begin(next), Ok(handle(off(producer, 1))));
}

#[test]
fn an_empty_transaction_ends_after_its_time_out_too() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.pass(TIMEOUT_MS);
    assert!(world.open().is_empty());
    assert_eq!(world.add(transaction, &[0]), Err(AddError::Transaction(ended(TransactionOutcome::Abort))));
    assert_eq!(world.end(transaction, TransactionOutcome::Abort), Ok(Progress::Done(off(producer, 1))));
}

#[test]
fn an_operator_can_list_open_transactions_in_pages_and_abort_them() {
    let mut world = World::new();
    let ids = ["a", "b", "c", "d"];
    let producers: Vec<_> = ids.iter().map(|id| world.started(id)).collect();
    let began_at = world.now().time.latest;
    let open: Vec<_> = [0, 1, 3].map(|n| world.begin(producers[n]).expect("it may begin")).into();
    world.add(open[1], &[4, 5, 6]).expect("it is open");
    world.add_group(open[1], "g").expect("it is open");
    world.pass(5);
    assert_eq!(
        (page(&world, None), page(&world, Some("b"))),
        (["a", "b"].map(transactional_id).to_vec(), vec![transactional_id("d")])
    );
    let view = world.coordinator.transaction(&transactional_id("b"), 2).expect("it is open");
    assert_eq!((view.transaction, view.started_at, view.timeout_ms), (open[1], began_at, TIMEOUT_MS));
    assert_eq!((view.participants, view.partition_count), (participants(&[4, 5], &["g"]), 3), "the first of them");
    assert_eq!(view.markers_missing, None);
    world.end(open[0], TransactionOutcome::Abort).expect("nothing is in it");
    assert_eq!(world.end(open[1], TransactionOutcome::Abort), Ok(Progress::Wait(transactional_id("b"))));
    let view = world.view("b").expect("it is aborting");
    assert_eq!(view.markers_missing, Some(4));
    world.write_all();
    let next = world.ended(open[1], TransactionOutcome::Abort).expect("a repeated call returns the same");
    assert_eq!(
        world.end(open[1], TransactionOutcome::Commit),
        Err(EndError::Transaction(ended(TransactionOutcome::Abort)))
    );
    assert_eq!(world.ended(open[1], TransactionOutcome::Abort), Ok(next), "its producer gets the next epoch");
    world.begin(next).expect("its producer continues");
    assert_eq!(world.view("c"), None, "it is not open");
    assert_eq!(world.marked(open[1]), Some((participants(&[4, 5, 6], &["g"]), TransactionOutcome::Abort)));
}

fn page(world: &World, after: Option<&str>) -> Vec<TransactionalId> {
    world.coordinator.open_ids(after.map(transactional_id).as_ref(), 2)
}

#[test]
fn much_pending_work_is_done_in_several_steps() {
    const MOST_BYTES: usize = 9 << 20;
    let mut world = World::new();
    let most = u32::try_from(limits::TRANSACTION_PARTITIONS_MAX).expect("a small number");
    let all: Vec<_> = (0..most).collect();
    let count = 60;
    for n in 0..count {
        let producer = world.started(&format!("t{n}"));
        let transaction = world.begin(producer).expect("it may begin");
        world.add(transaction, &all).expect("it is open");
    }
    // First all transactions time out. Then no marker has a result.
    for millis in [TIMEOUT_MS, PATIENCE_MS] {
        world.sent.clear();
        world.tick += millis;
        let mut ticks = 0;
        while world.coordinator.next_due().is_some_and(|due| due <= world.now().tick) {
            let step = world.coordinator.tick(world.now());
            let records = step.records.iter().map(|record| record.value.as_ref().map_or(0, Bytes::len));
            let markers = step.markers.iter().map(|markers| markers.participants.len() * 20);
            assert!(records.sum::<usize>() < MOST_BYTES && markers.sum::<usize>() < MOST_BYTES);
            world.take(step);
            ticks += 1;
        }
        assert!(ticks > 1);
        assert_eq!(world.sent.len(), count, "all of them");
    }
}

#[test]
fn an_operator_cannot_abort_a_committing_transaction() {
    let mut world = World::new();
    let producer = world.started("t");
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.end(transaction, TransactionOutcome::Commit).expect("it is open");
    let refused = Err(EndError::Transaction(ended(TransactionOutcome::Commit)));
    assert_eq!(world.end(transaction, TransactionOutcome::Abort), refused);
    world.write_all();
    assert_eq!(world.end(transaction, TransactionOutcome::Abort), refused);
}
