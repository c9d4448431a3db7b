//! A new coordinator continues where the last one stopped.

use levada_coordinator::{AssignmentEpoch, Coordinator, CoordinatorRecord, GroupState, OwnedPartition};

use crate::kit::{Answers, OPTIONS, World, group, member};

#[test]
fn a_rebalance_continues_after_a_restart() {
    let mut world = World::new(2);
    world.joins("A");
    world.pass(3_000);
    world.joins("B");
    world.pass(1_000);
    let lost = world.revoked("A");
    world.heartbeat("A").expect("a member");
    world.restart();
    assert_eq!((world.revoked("A"), world.state()), (lost.clone(), GroupState::Reconciling));
    assert_eq!(world.poll("A").expect("a member").owned_partitions.len(), 2, "the revocation is reported again");
    world.poll("A").expect("a member");
    assert_eq!((world.held("B"), world.state()), (lost, GroupState::Stable));
}

#[test]
fn a_pending_rebalance_survives_a_restart() {
    let mut world = World::new(2);
    world.answers = Answers::ByHand;
    world.joins("A");
    world.pass(3_000);
    world.restart();
    world.pass(3_000);
    world.answer_well();
    assert_eq!(world.held("A"), [0, 1]);
    world.joins("B");
    world.restart();
    world.run();
    world.answer_well();
    assert_eq!(world.revoked("A").len(), 1);
}

#[test]
fn a_restart_of_a_stable_group_causes_no_rebalance() {
    let mut world = World::new(3);
    world.joins("A");
    world.joins("B");
    world.pass(3_000);
    world.answers = Answers::ByHand;
    let before = world.describe();
    world.restart();
    world.pass(10_000);
    assert!(world.tasks.is_empty());
    assert_eq!(world.describe().generation, before.generation);
}

#[test]
fn topics_that_changed_during_a_restart_are_noticed() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.topics.set("t", 1, 2);
    world.restart();
    world.pass(1_000);
    assert_eq!(world.held("A"), [0, 1]);
    world.topics.delete("t");
    world.restart();
    world.run();
    assert!(world.owned_partitions("A").is_empty());
}

#[test]
fn the_expiration_of_offsets_includes_the_time_of_a_restart() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 0, 1, None).expect("a member").expect("held");
    world.leave("A").expect("a member");
    world.pass(20_000);
    world.set_wall(world.now().time.latest.0 + 60_000);
    world.restart();
    world.pass(39_999);
    assert_eq!(world.committed(0), Some(1));
    world.set_wall(0);
    world.restart();
    world.pass(119_999);
    assert_eq!(world.committed(0), Some(1), "a clock that was set back keeps offsets longer, never shorter");
    world.pass(1);
    assert_eq!(world.committed(0), None);
}

/// The partitions of the members A and B in a coordinator that has read the records, and whether it had to repair the
/// log.
fn repaired(world: &World, records: &[CoordinatorRecord]) -> ([Vec<OwnedPartition>; 2], bool) {
    let mut coordinator = Coordinator::new(OPTIONS);
    for record in records {
        coordinator.replay(&record.key, record.value.as_deref()).expect("it can be read");
    }
    let step = coordinator.loaded(world.now());
    let members = coordinator.group(&group()).expect("it is there").members;
    let held =
        |id| members.iter().find(|m| m.view.member_id == member(id)).expect("a member").view.owned_partitions.clone();
    ([held("A"), held("B")], !step.records.is_empty())
}

#[test]
fn of_two_owners_in_a_damaged_log_the_later_one_stays() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    let mut both = world.coordinator.records();
    world.leave("A").expect("a member");
    world.joins("B");
    world.pass(3_000);
    both.extend(world.coordinator.records());
    let ([a, b], repaired) = repaired(&world, &both);
    assert!(repaired && a.is_empty());
    assert_eq!(b.iter().map(|holding| holding.epoch).collect::<Vec<_>>(), [AssignmentEpoch(2)]);
}

#[test]
fn of_two_owners_with_the_same_generation_in_a_damaged_log_none_stays() {
    let world = World::new(1);
    let mut both = Vec::new();
    for id in ["A", "B"] {
        let mut alone = World::new(1);
        alone.joins(id);
        alone.pass(3_000);
        both.extend(alone.coordinator.records());
    }
    let (held, repaired) = repaired(&world, &both);
    assert!(repaired && held.iter().all(Vec::is_empty), "{held:?}");
}

#[test]
fn unreadable_records_change_nothing() {
    let mut coordinator = Coordinator::new(OPTIONS);
    for key in [&b""[..], &[9], &[1, 0], &[2, 0, 1, b'/'], &[3, 0, 1, b'g', 0, 1, b'm', 0]] {
        coordinator.replay(key, Some(&[1])).expect_err("it is invalid");
    }
    coordinator.replay(&[2, 0, 1, b'g'], Some(&[1])).expect_err("the value is too short");
    assert!(coordinator.records().is_empty());
}

#[test]
fn a_group_that_is_created_again_repeats_no_generation() {
    let mut world = World::new(2);
    world.set_wall(1_800_000_000_000);
    world.joins("A");
    world.pass(3_000);
    let first = world.describe().generation;
    assert_eq!(first.0, 222_163_203, "the seconds since 2020");
    world.joins("B");
    world.pass(1_000);
    assert_eq!(world.describe().generation.0, first.0 + 1);
    world.restart();
    world.leave("A").expect("a member");
    world.pass(1_000);
    assert_eq!(world.describe().generation.0, first.0 + 2, "it continues after a restart");
    world.leave("B").expect("a member");
    world.delete().expect("it is empty");
    world.joins("C");
    world.pass(3_000);
    assert!(world.describe().generation.0 > first.0 + 2, "{:?}", world.describe().generation);
}
