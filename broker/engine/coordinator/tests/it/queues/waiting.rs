//! Any number of records can wait: they block no others, cost little memory, and are kept from retention.

use std::sync::atomic::Ordering;

use levada_coordinator::{Acknowledgement, Due, QueueLimit};
use levada_model::{Offset, Tick, Timestamp, limits};
use levada_soak::quick_or_full;

use super::kit::{DELIVERIES, ORDERED, RELEASE, World, offsets, reject};
use crate::kit::{group, partition, topic};

const DAY_MS: u64 = 86_400_000;
/// All pages that a receive may read from the host, however many records wait.
const RECEIVE_READS_MAX: u64 = 24;

/// More than one step drops, and than an older node lets wait.
fn waiting_count() -> u64 {
    quick_or_full(110_000, 1_000_000)
}

/// Different times within the second day, in no order.
fn due_ms(offset: u64) -> u64 {
    DAY_MS + offset * 7_368_787 % DAY_MS
}

fn with_waiting(settings: &[(&str, &str)], key_of: fn(u64) -> Option<u64>) -> World {
    let mut world = World::with_real_pages(settings);
    for offset in 0..waiting_count() {
        world.append_span(0, 1, key_of(offset), Due::At(Timestamp(due_ms(offset).cast_signed())));
    }
    scan(&mut world);
    world
}

/// Opens all records, none of which can be delivered.
fn scan(world: &mut World) {
    let end = world.spans[&partition(0)].last().expect("it has records").offsets.end;
    while world.view().partitions[0].next < end {
        let before = world.view().partitions[0].next;
        assert_eq!(world.receive(9), []);
        assert!(world.view().partitions[0].next > before, "the partition has stopped at {before}");
    }
}

/// Checks that a new record is delivered at once, and what that and the waiting records cost.
fn check_due_record_passes(world: &mut World, key: Option<u64>) {
    world.append_span(0, 1, key, Due::Now);
    let reads = world.host.reads.load(Ordering::Relaxed);
    let receipts = world.receive(9);
    assert_eq!(offsets(&receipts), [world.spans[&partition(0)].last().expect("just added").offsets.start.0]);
    world.accept(&receipts);
    assert!(world.host.reads.load(Ordering::Relaxed) - reads <= RECEIVE_READS_MAX);
    let used_bytes = world.memory.used_bytes() as u64;
    assert!(used_bytes < (2 << 20) + 12 * waiting_count(), "{used_bytes}");
}

fn holds(world: &World) -> Vec<u64> {
    world.coordinator.retention_holds(Tick(world.ms)).into_iter().map(|(_, offset)| offset.0).collect()
}

#[test]
fn delayed_records_block_no_due_one_and_each_is_delivered_at_its_time() {
    let mut world = with_waiting(&[], |_| None);
    check_due_record_passes(&mut world, None);
    world.reload();
    check_due_record_passes(&mut world, None);
    assert_eq!(world.open_locked_delayed(), [waiting_count(), 0, waiting_count()]);
    for end_ms in [DAY_MS - 1, DAY_MS + 60_000, DAY_MS + DAY_MS / 10] {
        let expected = (0..waiting_count()).filter(|offset| (world.ms + 1..=end_ms).contains(&due_ms(*offset)));
        let expected: Vec<_> = expected.collect();
        world.pass(end_ms - world.ms);
        let mut delivered = Vec::new();
        while let receipts @ [_, ..] = &world.receive(2_000)[..] {
            delivered.extend(offsets(receipts));
            world.accept(receipts);
        }
        assert_eq!(delivered, expected);
    }
}

#[test]
fn delayed_records_hold_back_only_their_own_keys() {
    let mut world = with_waiting(&[ORDERED], |offset| Some(offset.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    world.append_keys([0]);
    scan(&mut world);
    check_due_record_passes(&mut world, Some(1));
    world.reload();
    check_due_record_passes(&mut world, Some(1));
    world.pass(due_ms(0));
    for expected in [0, waiting_count()] {
        let receipts = world.receive(9);
        assert_eq!(offsets(&receipts), [expected]);
        world.accept(&receipts);
    }
}

#[test]
fn records_that_wait_for_a_retry_or_a_dead_letter_block_no_new_one() {
    let mut world = World::with_real_pages(&[]);
    world.append(0, 2 * waiting_count());
    for round in 0..waiting_count() / 1_000 {
        let receipts = world.receive(2_000);
        assert_eq!(receipts.len(), 2_000);
        let (released, rejected): (Vec<_>, Vec<_>) = receipts.into_iter().partition(|receipt| receipt.offset.0 % 8 < 4);
        world.acknowledge(&released, Acknowledgement::Release { delay_ms: Some(DAY_MS + round), jitter_percent: 0 });
        world.acknowledge(&rejected, reject("no"));
    }
    check_due_record_passes(&mut world, None);
    let first = &world.view().partitions[0];
    assert_eq!([first.delayed, first.dead], [waiting_count(); 2]);
}

#[test]
fn a_large_queue_is_reset_and_loses_its_topic_in_limited_steps() {
    let mut world = with_waiting(&[], |_| None);
    let starts = [world.start(&topic("t"), 7)];
    let before = world.log.0.len();
    let shrunk = world.step(|coordinator, now, topics| coordinator.shrink_queue(now, topics, &group(), Some(&starts)));
    assert_eq!(shrunk, Ok(true));
    assert!(world.log.0.len() - before < 70_000);
    // The reset is interrupted here.
    scan(&mut world);
    assert_eq!(world.open_locked_delayed(), [waiting_count(), 0, waiting_count()]);
    world.topics.delete("t");
    world.pass(0);
    assert_eq!((world.view().counts.lost, world.view().partitions.len()), (waiting_count(), 0));
    assert_eq!(world.host.pages.load(Ordering::Relaxed), 0);
}

#[test]
fn below_feature_level_19_a_queue_keeps_the_limit_and_the_default_of_older_nodes() {
    let mut world = World::with_records(1, &[(DELIVERIES, "1")]);
    world.host.is_upgraded.store(false, Ordering::Relaxed);
    let receipts = world.receive(1);
    world.acknowledge(&receipts, RELEASE);
    assert_eq!(world.view().counts.discarded, 1);
    world.append_span(0, limits::QUEUE_LOCKS_MAX, None, Due::At(Timestamp(1)));
    world.append(0, 1);
    assert_eq!((world.receive(9), world.view().partitions[0].limit), (vec![], Some(QueueLimit::OpenRecords)));

    world.host.is_upgraded.store(true, Ordering::Relaxed);
    let receipts = world.receive(9);
    world.acknowledge(&receipts, RELEASE);
    let dead = world.coordinator.dead_records(&group(), 9).expect("the record is dead");
    assert_eq!((dead.topic, dead.runs[0].offsets.start), (None, Offset(limits::QUEUE_LOCKS_MAX + 1)));
}

#[test]
fn a_queue_with_a_delay_header_holds_all_unfinished_records() {
    let mut world = World::with_records(2, &[("delay.header", "at")]);
    world.append_span(0, 1, None, Due::At(Timestamp(1_000)));
    assert_eq!(holds(&world), [0], "it has not read them yet");
    let receipts = world.receive(9);
    world.accept(&receipts);
    world.pass(30 * DAY_MS);
    world.restart();
    assert_eq!(holds(&world), [2]);
    let receipts = world.receive(9);
    world.accept(&receipts);
    assert_eq!(holds(&world), [3]);
}

#[test]
fn another_queue_holds_only_a_retry_and_only_for_a_limited_time() {
    for is_forgotten in [false, true] {
        let mut world = World::with_records(4, &[]);
        let receipts = world.receive(3);
        assert_eq!(holds(&world), [0; 0]);
        world.accept(&receipts[..1]);
        world.acknowledge(&receipts[1..2], Acknowledgement::Release { delay_ms: Some(DAY_MS), jitter_percent: 0 });
        world.restart();
        world.pass(DAY_MS + limits::QUEUE_RETRY_HOLD_MS - 1);
        assert_eq!(holds(&world), [1]);
        if is_forgotten {
            world.pass(1);
        } else {
            let retry = world.receive(1);
            world.accept(&retry);
        }
        assert_eq!((holds(&world), world.view().partitions[0].open), (vec![], 1 + u64::from(is_forgotten)));
    }
}
