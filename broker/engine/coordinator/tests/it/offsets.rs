//! Commits: which are accepted, the committed offset, and its expiry.

use levada_coordinator::{DeleteError, Refusal, StandaloneError};

use crate::kit::{World, group, partition};

#[test]
fn a_commit_with_a_cursor_never_moves_the_offset_back_and_an_explicit_one_may() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    let epoch = Some(world.epoch("A", 0));
    assert_eq!(world.commit("A", 0, 10, epoch), Ok(Ok(10)));
    assert_eq!(world.commit("A", 0, 4, epoch), Ok(Ok(10)), "the result is the committed offset");
    assert_eq!(world.written, 0);
    assert_eq!(world.commit("A", 0, 4, None), Ok(Ok(4)));
    assert_eq!(world.committed(0), Some(4));
    assert_eq!(world.commit("A", 0, 6, epoch), Ok(Ok(6)));
}

#[test]
fn a_commit_is_accepted_if_the_member_has_owned_the_partition_since_the_delivery() {
    let mut world = World::new(2);
    world.joins("A");
    world.pass(3_000);
    let old = world.epoch("A", 0);
    world.joins("B");
    world.pass(1_000);
    let lost = world.revoked("A")[0];
    assert_eq!(world.commit("A", lost, 5, Some(old)), Ok(Ok(5)), "until it is released");
    world.poll("A").expect("a member");
    assert_eq!(
        world.commit("A", lost, 6, Some(old)),
        Ok(Ok(6)),
        "the fetch that reported the revocation released nothing"
    );
    world.poll("A").expect("a member");
    assert_eq!(world.commit("A", lost, 7, Some(old)), Ok(Err(Refusal::NotOwned)));
    world.leave("B").expect("a member");
    world.pass(1_000);
    assert_eq!(world.held("A"), [0, 1]);
    assert!(world.epoch("A", lost) > old);
    assert_eq!(world.commit("A", lost, 7, Some(old)), Ok(Err(Refusal::LostSince)));
    assert_eq!(world.commit("A", 1 - lost, 7, Some(old)), Ok(Ok(7)), "the other was never lost");
    assert_eq!(world.committed(lost), Some(6));
}

#[test]
fn offsets_of_a_group_without_members_expire_after_the_last_commit() {
    let mut world = World::new(1);
    world.commit_standalone(0, 5);
    world.pass(100_000);
    world.commit_standalone(0, 3);
    world.pass(119_999);
    assert_eq!(world.committed(0), Some(3), "this commit may move the offset back");
    world.pass(1);
    assert_eq!(world.committed(0), None);
    world.pass(120_000);
    assert!(world.coordinator.records().is_empty(), "the marks of expiry are removed, too");
    assert_eq!(world.coordinator.next_due(), None);
}

#[test]
fn offsets_of_a_group_without_members_stay_until_retention_has_passed_all_of_them() {
    let mut world = World::new(2);
    world.commit_standalone(0, 5);
    world.commit_standalone(1, 8);
    for log_start in [0, 6, 8] {
        world.topics.log_start = Some(log_start);
        world.pass(120_000);
        assert_eq!([world.committed(0), world.committed(1)], [Some(5), Some(8)]);
    }
    world.topics.log_start = Some(9);
    world.pass(120_000);
    assert_eq!([world.committed(0), world.committed(1)], [None, None]);
}

#[test]
fn only_members_commit_while_a_group_has_members() {
    let mut world = World::new(1);
    world.joins("A");
    let refused = world.coordinator.commit_standalone(world.now(), &world.topics, &group(), Vec::new());
    assert_eq!(refused.result, Err(StandaloneError::Active(1)));
}

#[test]
fn only_a_group_without_members_can_be_deleted_and_no_record_stays() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 0, 1, None).expect("a member").expect("owned");
    assert_eq!(world.coordinator.delete(world.now(), &group()).result, Err(DeleteError::Active(1)));
    world.leave("A").expect("a member");
    let step = world.coordinator.delete(world.now(), &group());
    assert_eq!((step.result, step.records.len()), (Ok(()), 3), "its own record, its start and one offset");
    assert!(world.coordinator.records().is_empty());
    assert_eq!(world.coordinator.delete(world.now(), &group()).result, Err(DeleteError::NotFound));
}

#[test]
fn offsets_of_a_deleted_topic_are_not_used_for_a_new_topic_with_its_name() {
    let mut world = World::new(2);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 1, 9, None).expect("a member").expect("owned");
    world.topics.set("t", 2, 2);
    world.run();
    assert!(world.describe().offsets.is_empty());
    assert_eq!(world.commit("A", 1, 9, None), Ok(Err(Refusal::NotOwned)));
    world.pass(1_000);
    let owned_partitions = world.poll("A").expect("a member").owned_partitions;
    assert_eq!(owned_partitions.len(), 2);
    assert!(
        owned_partitions
            .iter()
            .all(|holding| holding.partition.topic != partition(0).topic && holding.committed.is_none())
    );
}

#[test]
fn a_jump_of_the_time_of_day_changes_nothing() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 0, 1, None).expect("a member").expect("owned");
    let day = 86_400_000;
    world.set_wall(world.now().time.latest.0 + 365 * day);
    world.run();
    world.poll("A").expect("no session has ended");
    world.leave("A").expect("a member");
    world.set_wall(0);
    world.run();
    world.pass(119_999);
    assert_eq!(world.committed(0), Some(1));
    world.pass(1);
    assert_eq!(world.committed(0), None);
}
