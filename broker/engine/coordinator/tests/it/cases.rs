//! Cases in which other brokers failed: slow members, commits, expired offsets, invalid assignments, and restarts.

use levada_coordinator::{GroupState, MemberError, NewMember, Refusal};
use levada_extension::{AssignorError, TopicPartition};
use levada_model::{PartitionIndex, TopicId};
use uuid::Uuid;

use crate::kit::{Answers, World, instance_id, member, new_member, partition, static_member};

fn hasty(id: &str) -> NewMember {
    NewMember { session_timeout_ms: 6_000, rebalance_timeout_ms: 30_000, ..new_member(id) }
}

/// A processes a batch for 20 s and sends only heartbeats. B joins after 5 s. C owns nothing and sends only heartbeats.
#[test]
fn a_slow_member_learns_of_a_revocation_in_time_and_no_member_is_removed() {
    let mut world = World::new(2);
    world.join(hasty("A")).expect("it may join");
    world.pass(3_000);
    assert_eq!(world.poll("A").expect("a member").owned_partitions.len(), 2);
    let first = world.describe().generation.0;
    let batch = world.tick();
    world.pass(1_000);
    world.join(hasty("C")).expect("it may join");
    world.pass(1_000);
    world.join(hasty("B")).expect("it may join");
    let mut reported_at = None;
    while world.tick().0 < batch.0 + 20_000 {
        world.pass(2_000);
        for id in ["A", "B", "C"] {
            let view = world.heartbeat(id).expect("heartbeats in a rebalance keep it alive");
            if id == "A" && view.owned_partitions.iter().any(|holding| holding.revoked) && reported_at.is_none() {
                reported_at = Some(world.tick());
                let deadline = view.revoke_deadline.expect("what is revoked has a deadline");
                assert!(deadline.0 > world.tick().0 + 20_000 && deadline.0 <= world.tick().0 + 30_000);
            }
        }
    }
    assert!(reported_at.expect("reported").0 <= batch.0 + 6_000, "A learns it with its next heartbeat");
    assert_eq!(world.commit("A", world.revoked("A")[0], 500, None), Ok(Ok(500)), "A can still commit");
    world.poll("A").expect("a member");
    assert_eq!(world.state(), GroupState::Stable);
    assert!(world.describe().generation.0 <= first + 2, "at most 3 generations");
    let held = ["A", "B", "C"].map(|id| world.held(id).len());
    assert_eq!(held.iter().sum::<usize>(), 2);
    assert_eq!(held[0], 1);
}

/// Member A does not finish its batch during a rebalance, but continues to send heartbeats.
#[test]
fn after_the_deadline_a_slow_member_loses_only_the_revoked_partition() {
    let mut world = World::new(2);
    world.join(hasty("A")).expect("it may join");
    world.pass(3_000);
    world.poll("A").expect("a member");
    world.join(hasty("B")).expect("it may join");
    world.pass(1_000);
    let lost = world.revoked("A")[0];
    let kept = world.held("A")[0];
    let of_lost = world.epoch("A", lost);
    let of_kept = world.epoch("A", kept);
    let deadline = world.heartbeat("A").expect("a member").revoke_deadline.expect("something is revoked");
    while world.tick().0 + 2_000 < deadline.0 {
        world.pass(2_000);
        world.heartbeat("A").expect("a member");
        world.heartbeat("B").expect("a member");
        assert_eq!(world.held("B"), [0; 0]);
    }
    world.pass(deadline.0 - world.tick().0);
    assert_eq!(world.held("B"), [lost]);
    assert_eq!(world.state(), GroupState::Stable);
    assert_eq!(world.commit("A", lost, 1_000, Some(of_lost)), Ok(Err(Refusal::NotOwned)));
    assert_eq!(world.commit("A", kept, 1_000, Some(of_kept)), Ok(Ok(1_000)), "A is still a member");
    assert_eq!(world.describe().generation.0, 2);
}

#[test]
fn the_next_member_gets_the_committed_offset() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    let view = world.poll("A").expect("a member");
    assert_eq!((view.owned_partitions.len(), view.owned_partitions[0].committed), (1, None));
    assert_eq!(world.commit("A", 0, 10, None), Ok(Ok(10)));
    world.pass(45_000);
    assert_eq!(world.heartbeat("A"), Err(MemberError::UnknownMember(member("A"))));
    world.joins("B");
    world.pass(3_000);
    let view = world.poll("B").expect("a member");
    assert_eq!(view.owned_partitions[0].committed.map(|offset| offset.0), Some(10));
}

#[test]
fn fetches_commit_nothing_and_members_commit_only_their_own_partitions() {
    let mut world = World::new(3);
    world.joins("A");
    world.pass(3_000);
    for _ in 0..3 {
        world.poll("A").expect("a member");
    }
    assert!(world.describe().offsets.is_empty());
    assert_eq!(world.commit("A", 3, 1, None), Ok(Err(Refusal::NotOwned)));
    world.joins("B");
    world.pass(1_000);
    let waits_for = world.revoked("A")[0];
    assert_eq!(world.commit("B", waits_for, 1, None), Ok(Err(Refusal::NotOwned)), "it does not own it yet");
}

/// The member lives for longer than offsets are kept, leaves, and joins again.
#[test]
fn the_offsets_of_a_group_with_members_never_expire() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 0, 7, None).expect("a member").expect("owned");
    for _ in 0..10 {
        world.pass(30_000);
        world.poll("A").expect("a member");
    }
    world.leave("A").expect("a member");
    world.joins("A2");
    world.pass(3_000);
    let holding = &world.poll("A2").expect("a member").owned_partitions[0];
    assert_eq!((holding.committed.map(|offset| offset.0), holding.expired), (Some(7), false));
}

#[test]
fn offsets_of_an_empty_group_expire_and_the_next_member_learns_it() {
    let mut world = World::new(2);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 0, 7, None).expect("a member").expect("owned");
    world.leave("A").expect("a member");
    world.pass(119_999);
    assert_eq!(world.committed(0), Some(7), "the time starts when the group becomes empty");
    world.pass(1);
    assert!(world.coordinator.groups().is_empty());
    world.pass(60_000);
    world.joins("B");
    world.pass(3_000);
    let expired: Vec<_> =
        world.poll("B").expect("a member").owned_partitions.iter().map(|holding| holding.expired).collect();
    assert_eq!(expired, [true, false], "only the partition that had an offset");
    world.commit("B", 0, 1, None).expect("a member").expect("owned");
    assert!(!world.poll("B").expect("a member").owned_partitions[0].expired);
}

#[test]
fn the_built_in_assignor_replaces_an_invalid_assignment_and_the_reason_is_shown() {
    let foreign = TopicPartition { topic: TopicId(Uuid::from_u128(9)), partition: PartitionIndex(0) };
    let p0 = partition(0);
    let p1 = partition(1);
    let p2 = partition(2);
    let bad = [
        (Ok(vec![vec![p0, p1], vec![p1, p2]]), "was assigned to member A and to member B"),
        (Ok(vec![vec![p0], vec![p1]]), "was not assigned"),
        (Ok(vec![vec![p0, foreign], vec![p1, p2]]), "does not exist"),
        (Ok(vec![vec![p0], vec![p1, p2], vec![]]), "3 lists for 2 members"),
        (Err(AssignorError { reason: "the module trapped".to_owned() }), "the module trapped"),
    ];
    for (answer, reason) in bad {
        let mut world = World::new(3);
        world.answers = Answers::ByHand;
        for id in ["A", "B"] {
            world.join(NewMember { assignor: "module:mine".into(), ..new_member(id) }).expect("it may join");
        }
        world.pass(3_000);
        world.answer(answer);
        let view = world.describe();
        let fallback = view.fallback.expect("it is shown");
        assert_eq!((fallback.generation, &*fallback.assignor), (view.generation, "module:mine"));
        assert!(fallback.reason.contains(reason), "{}", fallback.reason);
        assert_eq!(world.held("A").len() + world.held("B").len(), 3);
        assert_eq!(world.state(), GroupState::Stable);
    }
}

/// A process with an instance id is killed and started again.
#[test]
fn a_restarted_instance_gets_the_same_partitions_without_a_new_generation() {
    let mut world = World::new(4);
    world.join(NewMember { session_timeout_ms: 10_000, ..static_member("A1", "pod-0/a") }).expect("it may join");
    world.joins("B");
    world.pass(3_000);
    let before = world.describe();
    let held = world.held("A1");
    let epoch = world.epoch("A1", world.held("A1")[0]);
    world.pass(2_000);
    let view =
        world.join(NewMember { session_timeout_ms: 10_000, ..static_member("A2", "pod-0/a") }).expect("it may join");
    assert_eq!(view.owned_partitions.len(), held.len(), "at once");
    world.pass(5_000);
    assert_eq!((world.held("A2"), world.describe().generation), (held.clone(), before.generation));
    assert_eq!(world.state(), GroupState::Stable);
    assert_eq!(world.commit("A2", held[0], 5, Some(epoch)), Ok(Ok(5)), "its cursors are still valid");
}

#[test]
fn of_two_members_with_the_same_instance_id_the_older_one_is_fenced() {
    let mut world = World::new(1);
    for id in ["A1", "A2", "A3"] {
        world.join(static_member(id, "pod-0/a")).expect("it may join");
    }
    world.pass(3_000);
    let fenced = MemberError::FencedInstance { instance_id: instance_id("pod-0/a") };
    for old in ["A1", "A2"] {
        assert_eq!(world.poll(old), Err(fenced.clone()));
        assert_eq!(world.heartbeat(old), Err(fenced.clone()));
        assert_eq!(world.commit(old, 0, 1, None), Err(fenced.clone()));
        assert_eq!(world.leave(old), Err(fenced.clone()));
    }
    world.restart();
    assert_eq!(world.poll("A1"), Err(fenced), "after a restart too");
    assert_eq!(world.poll("A3").expect("the newest member").owned_partitions.len(), 1);
}
