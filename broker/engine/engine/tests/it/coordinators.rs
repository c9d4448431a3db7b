//! Rules of the running coordinators that no request to an engine can show.

use levada_coordinator::{CoordinatorRecord, OffsetsMarker, Producer, Step, TransactionOutcome, TransactionalAppend};
use levada_model::{ProducerEpoch, ProducerId};
use levada_running_coordinators::{GroupKind, Kind, RELOAD_BACKOFF};

#[test]
#[should_panic(expected = "a step is plain, or part of a transaction")]
fn a_step_that_is_both_plain_and_part_of_a_transaction_is_not_stored_by_half() {
    let producer = Producer { id: ProducerId(1), epoch: ProducerEpoch(1) };
    let marker = OffsetsMarker { producer, coordinator_epoch: 0, outcome: TransactionOutcome::Commit };
    let record = CoordinatorRecord { key: "k".into(), value: None };
    let step =
        Step { records: vec![record], transactional: Some(TransactionalAppend::Marker(marker)), ..Step::empty(()) };
    drop(GroupKind::parts(step));
}

#[test]
fn waits_between_loads_in_a_row_double() {
    let waits = (0..4).chain([7, 8, 9, u32::MAX]).map(|reloads| RELOAD_BACKOFF.wait_after(reloads).as_millis());
    assert_eq!(waits.collect::<Vec<_>>(), [0, 50, 100, 200, 3_200, 5_000, 5_000, 5_000]);
}
