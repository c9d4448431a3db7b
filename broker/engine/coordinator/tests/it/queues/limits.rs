//! The limits of queues, and what one stuck record costs.

use std::collections::BTreeSet;

use levada_coordinator::{Coordinator, NewQueue, QueueLimit, QueueRefusal, QueueScope};
use levada_model::{ByteBudget, GroupName, Principal, limits};

use super::kit::{DEAD_LETTERS, ORDERED, World, config, new_queue, range, reject};
use crate::kit::{OPTIONS, group, topic};
use crate::log::Entry;

fn with_memory(budget: &ByteBudget, partitions: u32, settings: &[(&str, &str)]) -> World {
    let mut world = World::without_queue(partitions);
    world.coordinator = Coordinator::new(OPTIONS).with_queue_memory(budget.clone());
    assert_eq!(world.put("t", settings), Ok(true));
    world
}

#[test]
fn a_partition_uses_the_locks_that_others_leave_and_these_keep_their_even_part() {
    let mut world = World::new(50, &[("share.partition.max.record.locks", "100000")]);
    let even_part = limits::QUEUE_LOCKS_MAX / 50;
    for (index, locks) in [(0, limits::QUEUE_LOCKS_MAX), (1, even_part)] {
        world.append(index, locks + 1);
        assert_eq!(world.receive(u64::MAX).len() as u64, locks);
        assert_eq!(world.view().partitions[index as usize].limit, Some(QueueLimit::Locks));
    }
    assert_eq!(world.receive(1), []);
}

#[test]
fn without_memory_only_partitions_without_open_records_open_more() {
    let budget = ByteBudget::new(1, 0);
    let mut world = with_memory(&budget, 1, &[]);
    world.append(0, 1_000);
    let receipts = world.receive(500);
    assert_eq!(receipts.len() as u64, limits::QUEUE_OPEN_RECORDS_FREE);
    assert_eq!((world.receive(1), world.view().partitions[0].limit), (vec![], Some(QueueLimit::Memory)));
    world.accept(&receipts);
    assert_eq!(world.receive(1).len(), 1);
    world.delete().expect("it is idle");
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn partitions_count_as_memory_and_without_memory_no_queue_or_topic_is_added() {
    let mut world = with_memory(&ByteBudget::new(10_000, 0), 100, &[]);
    world.topics.set("other", 2, 1);
    let starts = [world.start(&topic("other"), 0)];
    let second = GroupName::new("second").expect("a name");
    for name in [&group(), &second] {
        let added = world
            .step(|coordinator, now, topics| coordinator.reset_queue(now, topics, name, Some(new_queue()), &starts));
        assert_eq!(added, Err(QueueRefusal::MemoryFull));
    }
    assert_eq!((world.put("t", &[]), world.reset(0), world.delete()), (Ok(false), Ok(()), Ok(())));
    assert_eq!(world.put("other", &[]), Ok(true));
}

#[test]
fn the_dead_records_of_one_partition_do_not_hide_those_of_another() {
    let mut world = World::new(2, &[DEAD_LETTERS]);
    [0, 1].into_iter().for_each(|index| world.append(index, 3));
    let receipts = world.receive(6);
    world.acknowledge(&receipts, reject("wrong"));
    let dead = world.coordinator.dead_records(&group(), 2).expect("they are dead");
    let runs: Vec<_> = dead.runs.into_iter().map(|run| (run.partition.partition.0, run.offsets)).collect();
    assert_eq!(runs, [(0, range(0..2)), (1, range(0..2))]);
}

#[test]
fn an_idle_queue_frees_its_outlines() {
    let budget = ByteBudget::default();
    let mut world = with_memory(&budget, 1, &[]);
    let idle_bytes = budget.used_bytes();
    world.append(0, 1);
    world.read_ahead(&QueueScope::Topic);
    assert!(budget.used_bytes() > idle_bytes);
    world.pass(60_000);
    assert_eq!((budget.used_bytes(), world.receive_offsets(1)), (idle_bytes, vec![0]));
}

#[test]
fn a_principal_leaves_a_reserve_of_queues_to_others() {
    let mut world = World::without_queue(1);
    let start = world.start(&topic("t"), 0);
    let mut names = (0..).map(|number| GroupName::new(&format!("q{number}")).expect("a name"));
    let created = ["alice", "bob", Principal::operator().as_str()].map(|creator| {
        let results = names.by_ref().map(|name| {
            let new = NewQueue { creator: creator.into(), ..new_queue() };
            world.step(|coordinator, now, topics| coordinator.put_queue(now, topics, &name, new, config(&[]), &start))
        });
        results.take_while(Result::is_ok).count()
    });
    assert_eq!(created, [750, 187, 63]);
    let refused = world.coordinator.check_queue_config(&group(), "carol", &config(&[ORDERED]));
    assert_eq!(refused, Err(QueueRefusal::TooManyQueues(limits::QUEUES_MAX)));
}

#[test]
fn memory_and_stored_keys_stay_flat_behind_a_stuck_record() {
    let budget = ByteBudget::default();
    let mut world = with_memory(&budget, 1, &[ORDERED]);
    world.append_keys([u64::MAX]);
    world.receive(1);
    let mut sizes = BTreeSet::new();
    for _ in 0..200 {
        world.append_keys(0..100);
        let receipts = world.receive(100);
        receipts.chunks(30).rev().for_each(|some| world.accept(some));
        sizes.insert((budget.used_bytes(), world.coordinator.records().len()));
    }
    assert_eq!((world.view().partitions[0].next.0, sizes.len()), (20_001, 1));
    let keys =
        world.log.0.iter().filter_map(|entry| if let Entry::Record { key, .. } = entry { Some(key) } else { None });
    assert_eq!(keys.collect::<BTreeSet<_>>().len(), 4, "the head, the position and two slots");
}

#[test]
fn a_step_stores_little_while_many_records_wait_for_one_key() {
    let mut world = World::new(1, &[ORDERED]);
    world.append_keys(std::iter::repeat_n(1, 20_000));
    let mut receipts = world.receive(9);
    while world.view().partitions[0].open < 20_000 {
        assert_eq!(world.receive(9), []);
    }
    let before = world.log.0.len();
    world.accept(&receipts);
    receipts = world.receive(9);
    assert_eq!(receipts.len(), 1);
    let stored = world.log.0[before..].iter().map(|entry| match entry {
        Entry::Record { value: Some(value), .. } => value.len(),
        _ => 0,
    });
    assert!(stored.sum::<usize>() < 2_000);
}
