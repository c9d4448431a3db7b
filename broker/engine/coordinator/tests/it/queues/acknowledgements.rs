//! How deliveries end: by receipts, by ranges, and by time.

use std::ops::Range;

use levada_coordinator::Acknowledgement::{self, Accept};
use levada_coordinator::LockRefusal::{self, Dead, DeliveredAgain, Finished, Unknown, Unlocked};
use levada_coordinator::RangeAcknowledgements;
use levada_model::{LockId, Offset, QueueEpoch, QueueReceipt, limits};

use super::kit::{DEAD_LETTERS, DELIVERIES, DISCARDS, EXTEND, LOCK_MS, RELEASE, World, offsets, range, reject};
use crate::kit::{group, partition};

/// Checks that the only record is delivered after exactly so long, and returns its receipt.
fn receive_after(world: &mut World, ms: u64) -> Vec<QueueReceipt> {
    world.pass(ms - 1);
    assert_eq!(world.receive(1), [], "before {ms} ms");
    world.pass(1);
    let receipts = world.receive(1);
    assert_eq!(offsets(&receipts), [0], "after {ms} ms");
    receipts
}

fn by_ranges(world: &mut World, lock: LockId, ranges: &[(Range<u64>, Acknowledgement)]) -> Result<(), LockRefusal> {
    let ranges = ranges.iter().map(|(offsets, how)| (range(offsets.clone()), how.clone())).collect();
    let all = [RangeAcknowledgements { partition: partition(0), ranges }];
    world
        .step(|coordinator, now, _| coordinator.acknowledge_ranges(now, &group(), lock, &all))
        .expect("the queue exists")
        .remove(0)
}

#[test]
fn an_accept_counts_until_the_record_is_delivered_again() {
    let mut world = World::with_records(2, &[]);
    let late = world.receive(2);
    world.pass(LOCK_MS);
    assert_eq!(world.acknowledge(&late, RELEASE), [Unlocked; 2]);
    assert_eq!(world.acknowledge(&late, EXTEND), [Unlocked; 2]);
    assert_eq!(world.receive_offsets(1), [0]);
    assert_eq!(world.acknowledge(&late, Accept), [DeliveredAgain]);
    assert_eq!(world.receive(9), []);
}

#[test]
fn a_second_delivery_under_the_same_lock_id_has_another_receipt() {
    let mut world = World::with_records(1, &[]);
    let request = world.request(1);
    let first = world.receive_with(&request);
    world.acknowledge(&first, RELEASE);
    world.receive_with(&request);
    assert_eq!(world.acknowledge(&first, RELEASE), [DeliveredAgain]);
}

#[test]
fn a_repeated_accept_or_reject_succeeds_without_effect() {
    let mut world = World::with_records(2, &[DEAD_LETTERS]);
    let receipts = world.receive(2);
    world.accept(&receipts[..1]);
    assert_eq!(world.acknowledge(&receipts[1..], reject("first")), []);
    let before = world.log.0.len();
    assert_eq!(world.acknowledge(&receipts, reject("second")), []);
    assert_eq!(world.acknowledge(&receipts, Accept), [Dead]);
    assert_eq!(world.acknowledge(&receipts, RELEASE), [Finished, Dead]);
    assert_eq!(world.log.0.len(), before);
    assert_eq!(world.store_dead_letters(), [(0, 1, 1, "first".to_owned())]);
    assert_eq!(world.view().counts.dead_letters, 1);
}

#[test]
fn a_receipt_of_another_queue_or_an_undelivered_offset_is_refused() {
    let mut world = World::with_records(2, &[]);
    let receipt = world.receive(1)[0];
    let others =
        [QueueReceipt { epoch: QueueEpoch(0), ..receipt }, QueueReceipt { offset: Offset(u64::MAX), ..receipt }];
    assert_eq!(world.acknowledge(&others, Accept), [Unknown; 2]);
    assert_eq!(world.open_locked_delayed(), [1, 1, 0]);
}

#[test]
fn the_backoff_doubles_up_to_its_maximum_and_a_release_can_name_its_delay() {
    let settings = [("retry.backoff.ms", "100"), ("retry.backoff.max.ms", "300"), (DELIVERIES, "9")];
    let mut world = World::with_records(1, &settings);
    let mut receipts = world.receive(1);
    for (delay_ms, jitter_percent, waited) in [(None, 0, 100), (None, 20, 240), (None, 0, 300), (Some(999), 20, 999)] {
        world.acknowledge(&receipts, Acknowledgement::Release { delay_ms, jitter_percent });
        assert_eq!(world.open_locked_delayed(), [1, 0, 1]);
        receipts = receive_after(&mut world, waited);
    }
}

#[test]
fn an_uncounted_release_never_makes_a_record_dead() {
    let mut world = World::with_records(1, &[(DELIVERIES, "1")]);
    let receipts = world.receive(1);
    world.acknowledge(&receipts, Acknowledgement::ReleaseUncounted { delay_ms: 50 });
    assert_eq!(receive_after(&mut world, 50)[0].delivery_count, 1);
}

#[test]
fn an_extension_and_a_load_restart_the_lock_with_its_own_duration() {
    let mut world = World::with_records(1, &[]);
    let receipts = world.receive(1);
    world.acknowledge(&receipts, Acknowledgement::Extend { lock_ms: Some(500) });
    world.pass(499);
    assert_eq!(world.acknowledge(&receipts, EXTEND), []);
    world.pass(499);
    world.restart();
    receive_after(&mut world, 500);
}

#[test]
fn a_failed_last_delivery_is_dead_and_is_discarded_if_the_settings_say_so() {
    let mut world = World::with_records(3, &[(DELIVERIES, "1"), DEAD_LETTERS]);
    let receipts = world.receive(2);
    world.acknowledge(&receipts[..1], RELEASE);
    world.pass(LOCK_MS);
    world.restart();
    assert!(world.has_notified, "so that the engine stores the letters");
    let reasons: Vec<_> = world.store_dead_letters().into_iter().map(|(.., reason)| reason).collect();
    let expected = ["the worker released it", "its lock expired"];
    assert_eq!(reasons, expected.map(|cause| format!("delivery 1 was the last one, and {cause}")));
    let receipts = world.receive(1);
    world.acknowledge(&receipts, RELEASE);
    assert_eq!(world.put("t", &[DISCARDS]), Ok(false));
    let view = world.view();
    assert_eq!((view.counts.dead_letters, view.counts.discarded, view.partitions[0].open), (2, 1, 0));
}

#[test]
fn the_end_of_a_session_expires_only_its_locks() {
    let mut world = World::with_records(4, &[]);
    let session = world.request(1);
    world.receive_with(&session);
    world.receive(1);
    world.receive_with(&session);
    world.step(|coordinator, now, _| coordinator.expire_locks(now, &group(), session.lock));
    let again: Vec<_> = world.receive(9).iter().map(|receipt| (receipt.offset.0, receipt.delivery_count)).collect();
    assert_eq!(again, [(0, 2), (2, 2), (3, 1)]);
}

#[test]
fn ranges_of_a_partition_fail_together_if_one_lock_is_missing() {
    let mut world = World::with_records(5, &[DISCARDS]);
    let lock = world.receive(4)[0].lock;
    world.receive(1);
    assert_eq!(by_ranges(&mut world, lock, &[(0..1, Accept), (3..5, Accept)]), Err(DeliveredAgain));
    assert_eq!(by_ranges(&mut world, lock, &[(0..1, Accept), (1..u64::MAX, Accept)]), Err(Unknown));
    assert_eq!(world.open_locked_delayed(), [5, 5, 0]);
    assert_eq!(by_ranges(&mut world, lock, &[(0..1, RELEASE), (1..2, EXTEND), (2..3, reject("no"))]), Ok(()));
    assert_eq!(by_ranges(&mut world, lock, &[(0..2, Accept)]), Err(Unlocked));
    assert_eq!(by_ranges(&mut world, lock, &[(1..4, Accept)]), Ok(()), "a finished offset passes");
    for how in [RELEASE, EXTEND] {
        assert_eq!(by_ranges(&mut world, lock, &[(1..2, how)]), Err(Finished));
    }
    assert_eq!(world.open_locked_delayed(), [2, 1, 0]);
}

#[test]
fn a_range_costs_its_runs_and_not_its_offsets() {
    let mut world = World::with_records(1 << 50, &[]);
    world.reset((1 << 50) - 1).expect("it is idle");
    let lock = world.receive(1)[0].lock;
    assert_eq!(by_ranges(&mut world, lock, &[(0..1 << 50, Accept)]), Ok(()));
    assert_eq!(world.open_locked_delayed(), [0, 0, 0]);
}

#[test]
fn a_long_reason_for_many_records_is_cut_to_fit_one_batch() {
    let mut world = World::with_records(1_024, &[DEAD_LETTERS]);
    let receipts = world.receive(1_024);
    world.acknowledge(&receipts, reject(&"€".repeat(4_096)));
    let dead = world.coordinator.dead_records(&group(), 1).expect("they are dead");
    assert_eq!(dead.runs[0].reason.len(), limits::QUEUE_REASONS_BYTES_MAX / 1_024 / 3 * 3);
}
