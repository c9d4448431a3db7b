//! The transactions of a processor's task add the participants of earlier ones without a record.

use std::sync::Arc;

use levada_coordinator::TransactionOutcome::{Abort, Commit};
use levada_coordinator::{BeginError, Participants, ProcessorsView, Producer, TransactionHandle};
use levada_model::limits::DELETED_PROCESSOR_ID_MS;

use super::kit::{OPTIONS, TIMEOUT_MS, World, handle, off, participants};

pub(super) const TASK: &str = "__processor.p.0";

/// Commits a transaction with these partitions and a group. Returns the next producer, and the number of records.
fn commit(world: &mut World, producer: Producer, partitions: &[u32]) -> (Producer, usize) {
    let before = world.written;
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, partitions).expect("it is open");
    world.add_group(transaction, "g").expect("it is open");
    (world.ended(transaction, Commit).expect("it is open"), world.written - before)
}

/// A coordinator that is loaded while a transaction has partition 0 without a record. Partition 1 and a group are
/// reserved, too.
fn loaded() -> (World, Producer, TransactionHandle) {
    let mut world = World::new();
    let first = world.started(TASK);
    let (producer, _) = commit(&mut world, first, &[0, 1]);
    let transaction = world.begin(producer).expect("it may begin");
    world.add(transaction, &[0]).expect("it is open");
    world.restart();
    world.write_all();
    (world, producer, transaction)
}

/// Loads the coordinator and commits an empty transaction. Returns the participants that get its markers.
fn marked_after_a_load(world: &mut World, producer: Producer) -> Participants {
    world.restart();
    world.write_all();
    world.ended(handle(producer), Commit).expect("it is open");
    world.marked(handle(producer)).expect("there are reservations").0
}

#[test]
fn a_task_stores_only_the_outcome_if_earlier_transactions_had_its_participants() {
    let many: Vec<_> = (0..129).collect();
    for (id, partitions, wanted) in [(TASK, &[0, 1][..], 1), (TASK, &many[..], 2), ("of-a-user", &[0, 1][..], 4)] {
        let mut world = World::new();
        let producer = world.started(id);
        let (producer, _) = commit(&mut world, producer, partitions);
        let (producer, _) = commit(&mut world, producer, &[2]);
        assert_eq!(world.marked(handle(off(producer, -1))), Some((participants(&[2], &["g"]), Commit)));
        assert_eq!(commit(&mut world, producer, partitions).1, wanted, "{id}");
    }
}

#[test]
fn a_commit_drops_the_reservations_that_recent_commits_did_not_use() {
    // The epoch that writes to partition 1, the last epoch that commits, and the partitions that are reserved then.
    for (rare, last, reserved) in [(1, 127, &[0, 1][..]), (1, 128, &[0]), (64, 64, &[0, 1]), (64, 128, &[0])] {
        let mut world = World::new();
        let mut producer = world.started(TASK);
        for epoch in 0..=last {
            let records;
            (producer, records) = commit(&mut world, producer, if epoch == rare { &[0, 1] } else { &[0] });
            assert!(records == 1 || epoch == 0 || epoch == rare, "{records} records in epoch {epoch}");
        }
        assert_eq!(marked_after_a_load(&mut world, producer), participants(reserved, &["g"]), "{rare} {last}");
    }
}

#[test]
fn the_first_commit_after_a_load_drops_no_reservation() {
    let (mut world, mut producer, _) = loaded();
    while producer.epoch.0 < 64 {
        (producer, _) = commit(&mut world, producer, &[0]);
    }
    assert_eq!(marked_after_a_load(&mut world, producer), participants(&[0, 1], &["g"]));
    assert_eq!(marked_after_a_load(&mut world, off(producer, 1)), participants(&[0, 1], &["g"]));
}

#[test]
fn reservations_that_have_ended_do_not_return_as_used_ones() {
    type End = fn(&mut World, Producer) -> Producer;
    let ends: [End; 2] =
        [|world, producer| world.ended(handle(producer), Abort).expect("it is open"), |world, _| world.started(TASK)];
    for end in ends {
        let (mut world, producer, _) = loaded();
        let (producer, _) = commit(&mut world, producer, &[1]);
        let mut producer = end(&mut world, producer);
        while producer.epoch.0 <= 64 {
            (producer, _) = commit(&mut world, producer, &[0]);
        }
        assert_eq!(marked_after_a_load(&mut world, producer), participants(&[0], &["g"]));
    }
}

#[test]
fn every_end_after_a_load_reaches_all_reserved_participants() {
    type End = fn(&mut World, TransactionHandle);
    let ends: [(End, _); 4] = [
        (|world, transaction| _ = world.ended(transaction, Commit), Commit),
        (|world, transaction| _ = world.ended(transaction, Abort), Abort),
        (|world, _| _ = world.started(TASK), Abort),
        (|world, _| world.pass(TIMEOUT_MS), Abort),
    ];
    for (end, outcome) in ends {
        let (mut world, _, transaction) = loaded();
        end(&mut world, transaction);
        world.write_all();
        assert_eq!(world.marked(transaction), Some((participants(&[0, 1], &["g"]), outcome)));
    }
}

#[test]
fn a_transaction_with_a_record_also_reaches_the_reserved_participants_after_a_load() {
    let (mut world, _, transaction) = loaded();
    world.add(transaction, &[2]).expect("it is open");
    world.add(transaction, &[1]).expect("it is open");
    world.restart();
    world.ended(transaction, Commit).expect("it is open");
    assert_eq!(world.marked(transaction), Some((participants(&[0, 1, 2], &["g"]), Commit)));
}

#[test]
fn a_task_that_was_idle_since_a_load_continues_unless_another_one_has_started() {
    let (mut world, producer, _) = loaded();
    assert!(world.open().is_empty());
    world.pass(TIMEOUT_MS);
    world.write_all();
    assert_eq!(world.begin(producer), Ok(handle(off(producer, 1))));
    world.started(TASK);
    assert_eq!(world.begin(producer), Err(BeginError::ProducerFenced));
}

#[test]
fn an_id_with_reservations_expires_after_a_load() {
    let (mut world, ..) = loaded();
    world.pass(TIMEOUT_MS);
    world.write_all();
    world.pass(OPTIONS.id_expiration_ms);
    assert!(world.log.is_empty());
}

#[derive(Debug)]
struct OneProcessor;

impl ProcessorsView for OneProcessor {
    fn exists(&self, name: &str) -> bool {
        name == "kept"
    }
}

#[test]
fn only_the_ids_of_a_deleted_processor_expire_early() {
    let mut world = World::new();
    world.coordinator.watch_processors(Arc::new(OneProcessor));
    let producers = ["__processor.deleted.t.0", "__processor.kept.t.0", "of-a-user"].map(|id| {
        let first = world.started(id);
        commit(&mut world, first, &[0]).0
    });
    for (wait_ms, expected) in
        [(DELETED_PROCESSOR_ID_MS - 1, [true; 3]), (1, [false, true, true]), (OPTIONS.id_expiration_ms, [false; 3])]
    {
        world.pass(wait_ms);
        assert_eq!(producers.map(|producer| world.coordinator.knows_producer(producer.id)), expected, "{wait_ms}");
    }
    assert!(world.log.is_empty());
}
