//! Which records a receive delivers, and what outlines change.

use levada_coordinator::{Acknowledgement, Due, LockRefusal, MissingRecords, QueueLimit, QueueReceive, QueueScope};
use levada_model::{LeaderEpoch, Offset, QueueReceipt, Timestamp};

use super::kit::{
    DEAD_LETTERS, DELIVERIES, LOCK_MS, ORDERED, RECORD_BYTES, RELEASE, World, offsets, range, reject, scope,
};
use crate::kit::{group, partition};

fn count_ready(world: &mut World) -> u64 {
    world.read_ahead(&QueueScope::Topic);
    world
        .step(|coordinator, now, _| coordinator.count_ready(now, &group(), &QueueScope::Topic, 100))
        .expect("the queue exists")
}

#[test]
fn a_receive_takes_the_lowest_ready_offsets_and_counts_their_deliveries() {
    let mut world = World::with_records(6, &[]);
    let first = world.receive(3);
    assert_eq!(offsets(&first), [0, 1, 2]);
    assert_eq!(world.acknowledge(&first[1..2], RELEASE), []);
    let second: Vec<_> = world.receive(3).iter().map(|receipt| (receipt.offset.0, receipt.delivery_count)).collect();
    assert_eq!(second, [(1, 2), (3, 1), (4, 1)]);
    assert_eq!(world.open_locked_delayed(), [5, 5, 0]);
}

#[test]
fn the_locks_of_many_batches_are_one_stored_run() {
    let mut world = World::new(1, &[]);
    (0..500).for_each(|_| world.append(0, 1));
    let before = world.log.0.len();
    let receipts = world.receive(500);
    assert_eq!(world.log.0.len() - before, 2, "the position and the run");
    world.accept(&receipts);
    assert_eq!(world.log.0.len() - before, 3, "and one tombstone");
}

#[test]
fn partitions_take_turns_also_among_workers_with_different_partitions() {
    let mut world = World::new(4, &[]);
    (0..4).for_each(|index| world.append(index, 9));
    let mut served = Vec::new();
    for indexes in [[0, 2], [1, 3], [1, 3], [0, 2], [0, 2]] {
        let request = QueueReceive { scope: scope(&indexes), ..world.request(1) };
        served.push(world.receive_with(&request)[0].partition.0);
    }
    assert_eq!(served, [0, 1, 3, 2, 0]);
    let all: Vec<_> = world.receive(10).iter().map(|receipt| receipt.partition.0).collect();
    assert_eq!(all, [[1; 8].as_slice(), &[3; 2]].concat());
}

#[test]
fn a_receive_stops_at_its_bytes_but_always_delivers_one_record() {
    let mut world = World::with_records(9, &[]);
    let request = QueueReceive { max_bytes: 3 * RECORD_BYTES - 1, ..world.request(9) };
    assert_eq!(offsets(&world.receive_with(&request)), [0, 1]);
    assert_eq!(offsets(&world.receive_with(&QueueReceive { max_bytes: 1, ..request.clone() })), [2]);
    world.pass(LOCK_MS);
    assert_eq!(offsets(&world.receive_with(&request)), [0, 1], "also at a later delivery");
}

#[test]
fn a_receive_of_whole_batches_ends_with_a_batch_or_at_the_limit_of_locks() {
    let mut world = World::new(1, &[("share.partition.max.record.locks", "8")]);
    (0..4).for_each(|_| world.append(0, 3));
    let request = QueueReceive { whole_batches: true, ..world.request(4) };
    assert_eq!(offsets(&world.receive_with(&request)), [0, 1, 2, 3, 4, 5]);
    assert_eq!(offsets(&world.receive_with(&request)), [6, 7]);
    assert_eq!((count_ready(&mut world), world.view().partitions[0].limit), (0, Some(QueueLimit::Locks)));
}

#[test]
fn a_whole_batch_whose_last_record_waits_does_not_continue_into_the_next() {
    let mut world = World::new(1, &[ORDERED]);
    world.append_keys([1, 2, 1, 3]);
    world.spans.get_mut(&partition(0)).expect("appended")[..2].iter_mut().for_each(|span| span.ends_batch = false);
    let request = QueueReceive { whole_batches: true, ..world.request(1) };
    assert_eq!(offsets(&world.receive_with(&request)), [0, 1]);
}

#[test]
fn a_last_delivery_comes_alone_from_the_third_on() {
    for (limit, last) in [(2, vec![0, 1, 2]), (3, vec![0])] {
        let mut world = World::with_records(2, &[(DELIVERIES, &limit.to_string())]);
        for _ in 1..limit {
            assert_eq!(world.receive_offsets(9), [0, 1]);
            world.pass(LOCK_MS);
        }
        world.append(0, 1);
        assert_eq!(world.receive_offsets(9), last);
    }
}

#[test]
fn a_last_delivery_gets_its_turn_beside_busy_partitions() {
    let mut world = World::new(3, &[(DELIVERIES, "3")]);
    world.append(1, 1);
    for _ in 0..2 {
        let receipts = world.receive(9);
        world.acknowledge(&receipts, RELEASE);
    }
    let served = [0, 1].map(|_| {
        [0, 2].into_iter().for_each(|index| world.append(index, 1));
        world.receive(9).iter().map(|receipt| receipt.partition.0).collect::<Vec<_>>()
    });
    assert_eq!(served, [vec![0, 2], vec![1]]);
}

#[test]
fn a_record_waits_for_earlier_ones_of_its_key_until_they_are_accepted_or_their_letters_stored() {
    let mut world = World::new(1, &[ORDERED, DEAD_LETTERS]);
    world.append_keys([1, 1, 2, 1]);
    world.append(0, 2);
    let first = world.receive(9);
    assert_eq!(offsets(&first), [0, 2, 4, 5], "records without keys never wait");
    world.accept(&first[..1]);
    assert!(world.has_notified);
    let second = world.receive(9);
    assert_eq!(offsets(&second), [1]);
    world.acknowledge(&second, reject("bad"));
    world.restart();
    assert_eq!(count_ready(&mut world), 0);
    world.store_dead_letters();
    assert_eq!(world.receive_offsets(9), [3]);
}

#[test]
fn a_delayed_record_needs_no_lock_and_keeps_its_time_over_a_restart() {
    let mut world = World::new(1, &[("share.partition.max.record.locks", "1"), DEAD_LETTERS, ("delay.header", "at")]);
    world.append_span(0, 2, None, Due::At(Timestamp(1_000)));
    world.append_span(0, 1, None, Due::Unreadable);
    world.append(0, 1);
    assert_eq!(count_ready(&mut world), 1);
    assert_eq!(world.open_locked_delayed(), [3, 0, 2], "waiting locks nothing");
    let reason = "the header \"at\" has no time: expected a date like 2026-01-31T12:00:00Z, or milliseconds since 1970 \
                  (not seconds, microseconds or a duration)";
    assert_eq!(world.store_dead_letters(), [(0, 2, 0, reason.to_owned())]);
    let receipts = world.receive(9);
    world.accept(&receipts);
    world.pass(600);
    world.restart();
    world.pass(399);
    assert_eq!(world.receive(9), []);
    world.pass(1);
    assert!(world.has_notified);
    assert_eq!(world.receive_offsets(9), [0]);
}

#[test]
fn offsets_without_records_are_passed_and_damaged_ones_count_as_lost() {
    let mut world = World::new(1, &[]);
    [Due::Now, Due::Now, Due::Lost, Due::Now].into_iter().for_each(|due| world.append_span(0, 2, None, due));
    world.spans.get_mut(&partition(0)).expect("appended").remove(1);
    let receipts = world.receive(9);
    assert_eq!(offsets(&receipts), [0, 1, 6, 7]);
    world.accept(&receipts);
    let view = world.view();
    assert_eq!((view.partitions[0].start, view.counts.lost), (Offset(8), 2));
}

#[test]
fn retention_loses_unfinished_records_except_those_that_a_worker_has() {
    let mut world = World::with_records(10, &[]);
    let receipts = world.receive(3);
    world.acknowledge(&receipts[..1], RELEASE);
    world.log_start = Offset(6);
    assert_eq!(world.receive_offsets(1), [6]);
    assert_eq!(world.view().counts.lost, 4, "0, and 3 to 5");
    world.accept(&receipts[1..]);
    assert_eq!(world.open_locked_delayed(), [1, 1, 0]);
}

#[test]
fn a_read_finishes_the_missing_records_of_its_own_locks() {
    let mut world = World::with_records(6, &[]);
    let own = world.receive(4)[0].lock;
    world.receive(2);
    let missing = [(0..1, true), (3..6, false)].map(|(offsets, is_lost)| MissingRecords {
        partition: partition(0),
        offsets: range(offsets),
        is_lost,
    });
    world.step(|coordinator, now, _| coordinator.finish_missing(now, &group(), Some(own), &missing));
    assert_eq!(world.view().counts.lost, 1);
    world.pass(LOCK_MS);
    assert_eq!(world.receive_offsets(9), [1, 2, 4, 5]);
}

#[test]
fn an_outline_is_ignored_after_a_change_of_position_or_settings() {
    let changes: [fn(&mut World); 3] = [
        |world| world.reset(1).expect("it is idle"),
        |world| assert_eq!(world.put("t", &[("share.isolation.level", "read_committed")]), Ok(false)),
        |world| drop(world.receive(9)),
    ];
    for change in changes {
        let mut world = World::with_records(3, &[]);
        let request = world.coordinator.wanted_outlines(&group(), &QueueScope::Topic).remove(0);
        let outline = world.outline(&request);
        change(&mut world);
        world.step(|coordinator, now, _| coordinator.add_outline(now, &group(), &request, outline));
        assert_eq!(
            world.step(|coordinator, now, _| coordinator.count_ready(now, &group(), &QueueScope::Topic, 9)),
            Ok(0)
        );
    }
}

#[test]
fn after_an_unclean_election_the_queue_reads_the_reused_offsets_once() {
    let mut world = World::with_records(6, &[]);
    let old = world.receive(4);
    world.leader_epoch = LeaderEpoch(1);
    for expected in [vec![2, 3, 4, 5], vec![]] {
        world.step(|coordinator, now, _| {
            coordinator.truncate_queue(now, &group(), partition(0), LeaderEpoch(0), Offset(2), LeaderEpoch(1))
        });
        assert_eq!(world.receive_offsets(9), expected, "a repeated call is ignored");
    }
    assert_eq!(world.acknowledge(&old, RELEASE), [LockRefusal::Unknown; 4]);
    assert_eq!(world.view().counts.lost, 2);
}

fn receive_in(world: &mut World, scope: QueueScope, max_records: u64) -> Vec<QueueReceipt> {
    let request = QueueReceive { scope, ..world.request(max_records) };
    world.receive_with(&request)
}

#[test]
fn untried_records_and_retries_are_received_apart_and_the_retries_with_fewest_failures_first() {
    for has_keys in [false, true] {
        let mut world = World::new(1, if has_keys { &[ORDERED] } else { &[] });
        (0..6).for_each(|key| world.append_span(0, 1, has_keys.then_some(key), Due::Now));
        assert_eq!(receive_in(&mut world, QueueScope::Retries, 9), []);
        let receipts = receive_in(&mut world, QueueScope::Untried, 4);
        world.acknowledge(&receipts[..1], Acknowledgement::ReleaseUncounted { delay_ms: 1 });
        world.acknowledge(&receipts[1..3], RELEASE);
        world.acknowledge(&receipts[3..], Acknowledgement::ReleaseUncounted { delay_ms: 0 });
        world.pass(1);
        assert_eq!(offsets(&receive_in(&mut world, QueueScope::Untried, 2)), [3, 4]);
        let first = receive_in(&mut world, QueueScope::Retries, 1);
        world.acknowledge(&first, Acknowledgement::ReleaseUncounted { delay_ms: 1 });
        world.pass(1);
        let second = receive_in(&mut world, QueueScope::Retries, 1);
        assert_eq!((offsets(&first), offsets(&second)), (vec![0], vec![1]));
        assert_eq!(offsets(&receive_in(&mut world, QueueScope::Retries, 9)), [0, 2]);
        world.check_log();
    }
}

#[test]
fn a_probe_takes_the_newest_record_that_has_come_and_otherwise_any_untried_one() {
    let mut world = World::with_records(100, &[]);
    let mut probes = Vec::new();
    for _ in 0..100 {
        probes.extend(offsets(&receive_in(&mut world, QueueScope::Probe, 9)));
    }
    assert!(probes[0] == 99 && probes[1..10].iter().any(|offset| *offset < 50), "{probes:?}");
    probes.sort_unstable();
    assert_eq!(probes, (0..100).collect::<Vec<_>>());
}
