//! Which offsets in transactions take effect, and which clients may add and end them.

use levada_coordinator::{
    AddOffsetsError, Coordinator, MarkerError, MemberError, OffsetsMarker, Producer, StandaloneError,
    TransactionOutcome,
};
use levada_model::{ProducerId, limits};

use crate::kit::{OPTIONS, World, committed, group, member, next, partition, producer};

const P: Producer = Producer { id: ProducerId(1), epoch: levada_model::ProducerEpoch(4) };
const Q: Producer = Producer { id: ProducerId(2), epoch: levada_model::ProducerEpoch(0) };

#[test]
fn an_offset_in_a_transaction_is_pending_until_its_commit() {
    let mut world = World::new(2);
    world.commit_standalone(0, 3);
    world.add(P, 0, 7).expect("accepted");
    world.add(P, 1, 8).expect("accepted");
    world.check_replays();
    assert_eq!((world.committed(0), world.committed(1)), (Some(3), None), "the earlier ones");
    world.end(P, TransactionOutcome::Commit);
    world.check_replays();
    assert_eq!((world.committed(0), world.committed(1)), (Some(7), Some(8)));
    assert_eq!(world.coordinator.committed(&group()).expect("it is there").len(), 2);
}

#[test]
fn an_abort_removes_the_offsets_and_a_group_that_has_nothing_else() {
    let mut world = World::new(1);
    world.add(P, 0, 7).expect("accepted");
    assert_eq!(world.describe().offsets, [], "a group with pending offsets exists");
    assert_eq!(world.coordinator.groups().len(), 1);
    world.end(P, TransactionOutcome::Abort);
    assert!(world.coordinator.group(&group()).is_none());
    assert_eq!(world.coordinator.next_due(), None);
    world.commit_standalone(0, 3);
    world.add(next(P), 0, 7).expect("accepted");
    world.end(next(P), TransactionOutcome::Abort);
    world.check_replays();
    assert_eq!(world.committed(0), Some(3));
}

#[test]
fn the_later_offset_in_the_log_wins_whichever_transaction_ends_first() {
    for earlier_first in [true, false] {
        let mut world = World::new(1);
        world.add(P, 0, 7).expect("accepted");
        world.add(Q, 0, 5).expect("accepted");
        let (first, second) = if earlier_first { (P, Q) } else { (Q, P) };
        world.end(first, TransactionOutcome::Commit);
        world.check_replays();
        assert_eq!(world.committed(0), Some(if earlier_first { 7 } else { 5 }));
        world.end(second, TransactionOutcome::Commit);
        world.check_replays();
        assert_eq!(world.committed(0), Some(5), "it is later in the log");
    }
}

#[test]
fn an_offset_takes_effect_if_the_later_one_is_aborted() {
    let mut world = World::new(1);
    world.add(P, 0, 7).expect("accepted");
    world.add(Q, 0, 5).expect("accepted");
    world.end(Q, TransactionOutcome::Abort);
    world.end(P, TransactionOutcome::Commit);
    world.check_replays();
    assert_eq!(world.committed(0), Some(7));
}

#[test]
fn a_later_commit_outside_of_transactions_replaces_a_pending_offset() {
    let mut world = World::new(1);
    world.add(P, 0, 7).expect("accepted");
    world.commit_standalone(0, 3);
    world.end(P, TransactionOutcome::Commit);
    world.check_replays();
    assert_eq!(world.committed(0), Some(3));
    world.add(next(P), 0, 9).expect("accepted");
    world.add(next(P), 0, 8).expect("accepted");
    world.end(next(P), TransactionOutcome::Commit);
    world.check_replays();
    assert_eq!(world.committed(0), Some(8), "the last offset of a transaction wins");
}

#[test]
fn a_repeated_end_changes_nothing_and_the_other_outcome_is_rejected() {
    let mut world = World::new(1);
    world.add(P, 0, 7).expect("accepted");
    let marker = OffsetsMarker { producer: next(P), coordinator_epoch: 4, outcome: TransactionOutcome::Commit };
    assert_eq!((world.end_by(marker), world.written), (Ok(()), 1));
    world.add(next(P), 0, 9).expect("accepted");
    assert_eq!((world.end_by(marker), world.written), (Ok(()), 0), "also when the producer has its next transaction");
    let other = OffsetsMarker { outcome: TransactionOutcome::Abort, ..marker };
    assert_eq!(world.end_by(other), Err(MarkerError::OtherOutcome));
    let old = OffsetsMarker { coordinator_epoch: 3, producer: next(next(P)), ..marker };
    assert_eq!(world.end_by(old), Err(MarkerError::CoordinatorFenced { current: 4 }));
    let late = OffsetsMarker { producer: P, ..marker };
    assert_eq!((world.end_by(late), world.written), (Ok(()), 0), "the end of an earlier transaction");
    assert_eq!(world.committed(0), Some(7), "the next transaction is still open");
    world.check_replays();
}

#[test]
fn late_offsets_are_rejected_even_if_the_transaction_was_empty() {
    let mut world = World::new(1);
    world.end(P, TransactionOutcome::Abort);
    assert_eq!(world.written, 1, "the marker fences");
    for restarted in [false, true] {
        assert_eq!(world.add(P, 0, 7), Err(AddOffsetsError::ProducerFenced), "restarted: {restarted}");
        assert!(world.coordinator.group(&group()).is_none());
        world.restart();
    }
    world.add(next(P), 0, 7).expect("the next transaction has the marker's epoch");
    let after = Producer { epoch: next(next(P)).epoch, ..P };
    assert_eq!(world.add(after, 0, 8), Err(AddOffsetsError::TransactionOpen(P.id)));
    world.end(next(P), TransactionOutcome::Commit);
    world.add(after, 0, 8).expect("the previous one has ended");
}

#[test]
fn members_add_offsets_only_of_their_own_partitions() {
    let mut world = World::new(2);
    world.joins("A");
    world.pass(3_000);
    let held = vec![(partition(0), 5)];
    let other = vec![(partition(0), 6), (partition(7), 6)];
    world.add_as(Some("A"), P, held.clone()).expect("owned");
    assert_eq!(world.add_as(Some("A"), P, other), Err(AddOffsetsError::NotOwned(vec![1])), "all of it or nothing");
    let refused = AddOffsetsError::Standalone(StandaloneError::Active(1));
    assert_eq!(world.add_as(None, Q, held.clone()), Err(refused));
    assert_eq!(
        world.add_as(Some("B"), Q, held.clone()),
        Err(AddOffsetsError::Member(MemberError::UnknownMember(member("B"))))
    );
    assert_eq!(world.owned_partitions("A")[0].committed, None);
    world.end(P, TransactionOutcome::Commit);
    assert_eq!(world.owned_partitions("A")[0].committed.map(|offset| offset.0), Some(5));
    world.joins("B");
    world.pass(1_000);
    let lost = world.revoked("A")[0];
    let lost = vec![(partition(lost), 9)];
    world.add_as(Some("A"), next(P), lost.clone()).expect("until it is released");
    world.poll("A").expect("a member");
    world.poll("A").expect("a member");
    assert_eq!(world.add_as(Some("A"), next(P), lost), Err(AddOffsetsError::NotOwned(vec![0])));
    world.leave("A").expect("a member");
    assert_eq!(
        world.add_as(Some("A"), next(P), held),
        Err(AddOffsetsError::Member(MemberError::UnknownMember(member("A"))))
    );
    world.check_replays();
}

/// A has added an offset and left; B owns the partition now.
fn handed_over() -> World {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.commit("A", 0, 2, None).expect("a member").expect("owned");
    world.add_as(Some("A"), P, vec![(partition(0), 5)]).expect("owned");
    world.joins("B");
    world.leave("A").expect("a member");
    world.pass(1_000);
    world
}

/// Whether the offset of the one partition is undecided for B, and the committed offset.
fn finds(world: &World) -> (bool, Option<u64>) {
    let holding = &world.owned_partitions("B")[0];
    (holding.undecided, holding.committed.map(|offset| offset.0))
}

#[test]
fn a_new_owner_waits_for_the_end_of_the_transaction_and_is_notified() {
    for (outcome, stands, restarted) in [
        (TransactionOutcome::Commit, 5, false),
        (TransactionOutcome::Abort, 2, false),
        (TransactionOutcome::Commit, 5, true),
        (TransactionOutcome::Abort, 2, true),
    ] {
        let mut world = handed_over();
        if restarted {
            world.restart();
        }
        assert_eq!(finds(&world), (true, Some(2)), "the committed offset may change");
        world.check_replays();
        world.end(P, outcome);
        assert_eq!(world.changed.iter().cloned().collect::<Vec<_>>(), [member("B")]);
        assert_eq!(finds(&world), (false, Some(stands)));
        world.end(P, outcome);
        assert!(world.changed.is_empty(), "a repeated end notifies no member");
    }
}

#[test]
fn the_owner_is_notified_when_no_offset_is_pending_any_more() {
    for earlier_first in [true, false] {
        let mut world = World::new(2);
        world.add(P, 0, 7).expect("accepted");
        world.add(Q, 0, 5).expect("accepted");
        world.joins("B");
        world.pass(3_000);
        assert_eq!(
            world.owned_partitions("B").iter().map(|holding| holding.undecided).collect::<Vec<_>>(),
            [true, false]
        );
        let (first, second) = if earlier_first { (P, Q) } else { (Q, P) };
        world.end(first, TransactionOutcome::Commit);
        assert_eq!((world.changed.is_empty(), finds(&world).0), (earlier_first, earlier_first), "Q's is the later");
        world.end(second, TransactionOutcome::Commit);
        assert_eq!((world.changed.is_empty(), finds(&world)), (!earlier_first, (false, Some(5))));
    }
}

#[test]
fn an_explicit_commit_of_the_owner_decides_the_offset() {
    let mut world = handed_over();
    world.commit("B", 0, 1, None).expect("a member").expect("owned");
    assert_eq!((world.changed.contains(&member("B")), finds(&world)), (true, (false, Some(1))));
    world.commit("B", 0, 2, None).expect("a member").expect("owned");
    assert!(world.changed.is_empty());
    world.end(P, TransactionOutcome::Commit);
    assert_eq!((world.changed.is_empty(), finds(&world)), (true, (false, Some(2))));
    world.check_replays();
}

#[test]
fn adding_offsets_counts_as_a_heartbeat() {
    let mut world = World::new(1);
    world.joins("A");
    world.pass(3_000);
    world.pass(40_000);
    world.add_as(Some("A"), P, vec![(partition(0), 1)]).expect("a member");
    world.pass(44_000);
    world.heartbeat("A").expect("still a member");
}

#[test]
fn the_deletion_of_a_group_removes_its_pending_offsets() {
    let mut world = World::new(2);
    world.commit_standalone(0, 3);
    world.add(P, 0, 7).expect("accepted");
    world.add(P, 1, 7).expect("accepted");
    world.delete().expect("no member is active");
    assert_eq!(world.written, 3, "the start, and pending offsets get tombstones, too");
    world.restart();
    world.end(P, TransactionOutcome::Commit);
    world.check_replays();
    assert!(world.coordinator.group(&group()).is_none(), "it does not exist again");
    world.add(next(P), 1, 9).expect("accepted");
    world.delete().expect("a group that has only pending offsets");
    world.commit_standalone(1, 2);
    world.end(next(P), TransactionOutcome::Commit);
    world.check_replays();
    assert_eq!(world.committed(1), Some(2));
}

#[test]
fn pending_offsets_of_a_deleted_topic_are_never_committed() {
    let mut world = World::new(1);
    world.add(P, 0, 7).expect("accepted");
    world.topics.set("t", 2, 1);
    world.run();
    assert!(world.coordinator.group(&group()).is_none());
    world.end(P, TransactionOutcome::Commit);
    world.check_replays();
    assert!(world.coordinator.group(&group()).is_none());
}

#[test]
fn a_group_with_pending_offsets_does_not_expire() {
    let mut world = World::new(1);
    world.commit_standalone(0, 3);
    world.pass(100_000);
    world.add(P, 0, 7).expect("accepted");
    world.pass(119_999);
    assert_eq!(world.committed(0), Some(3), "as after any commit");
    world.pass(100_000);
    assert_eq!(world.committed(0), Some(3));
    world.restart();
    world.pass(100_000);
    world.end(P, TransactionOutcome::Commit);
    world.check_replays();
    assert_eq!(world.committed(0), Some(7));
    world.pass(120_000);
    assert_eq!(world.committed(0), None, "it has expired now");
    world.add(next(P), 0, 9).expect("accepted");
    world.pass(500_000);
    world.end(next(P), TransactionOutcome::Commit);
    assert_eq!(world.committed(0), Some(9), "the mark of expiry does not remove it");
}

#[test]
fn the_retention_time_starts_when_the_offset_is_added() {
    for restarted in [false, true] {
        let mut world = World::new(1);
        world.commit_standalone(0, 3);
        world.pass(100_000);
        world.add(P, 0, 7).expect("accepted");
        if restarted {
            world.restart();
        }
        world.end(P, TransactionOutcome::Commit);
        world.pass(119_999);
        assert_eq!(world.committed(0), Some(7), "restarted: {restarted}");
        world.pass(1);
        assert_eq!(world.committed(0), None, "restarted: {restarted}");
    }
}

#[test]
fn one_marker_ends_the_transaction_in_all_groups() {
    let mut world = World::new(1);
    let others = ["h", "i"].map(|name| levada_model::GroupName::new(name).expect("a name"));
    world.add(P, 0, 7).expect("accepted");
    for other in &others {
        let commits = vec![(partition(0), committed(4, world.now()))];
        let step = world.coordinator.add_transaction_offsets(world.now(), other, None, P, commits);
        world.take(step).expect("accepted");
    }
    world.check_replays();
    world.end(P, TransactionOutcome::Commit);
    for other in &others {
        assert_eq!(world.coordinator.committed(other).expect("it exists").len(), 1);
    }
    world.end(P, TransactionOutcome::Commit);
    assert_eq!(world.written, 0, "the marker is written once");
}

#[test]
fn transactions_and_pending_offsets_are_limited() {
    let mut coordinator = Coordinator::new(OPTIONS);
    let most = i64::try_from(limits::GROUP_TRANSACTIONS_MAX).expect("small");
    (0..most).for_each(|id| add(&mut coordinator, id, 1).expect("below the limit"));
    let full = AddOffsetsError::TooManyTransactions { limit: limits::GROUP_TRANSACTIONS_MAX };
    assert_eq!(add(&mut coordinator, most, 1), Err(full));
    add(&mut coordinator, 0, 2).expect("an open transaction continues");
    let offsets_max = limits::GROUP_PENDING_OFFSETS_MAX;
    let rest = offsets_max - limits::GROUP_TRANSACTIONS_MAX - 1;
    add(&mut coordinator, 0, rest).expect("exactly the limit");
    let full = AddOffsetsError::TooManyOffsets { limit: offsets_max };
    assert_eq!(add(&mut coordinator, 1, 3), Err(full), "producer 0 had replaced two of its offsets");
    let marker = OffsetsMarker { producer: producer(0, 1), coordinator_epoch: 0, outcome: TransactionOutcome::Abort };
    coordinator.end_transaction(World::new(1).now(), marker).result.expect("it ends");
    add(&mut coordinator, most, 3).expect("below the limit again");
}

/// Adds this many offsets to the transaction of producer `id`.
fn add(coordinator: &mut Coordinator, id: i64, offsets: usize) -> Result<(), AddOffsetsError> {
    let now = World::new(1).now();
    let mut commits = Vec::new();
    for index in 0..u32::try_from(offsets).expect("small") {
        commits.push((partition(index), committed(1, now)));
    }
    coordinator.add_transaction_offsets(now, &group(), None, producer(id, 0), commits).result
}

#[test]
fn other_records_than_offsets_are_rejected_in_transactions() {
    let mut coordinator = Coordinator::new(OPTIONS);
    let mut world = World::new(1);
    world.add(P, 0, 7).expect("accepted");
    let crate::log::Entry::Record { key, value, .. } = world.log.0.remove(0) else { panic!("a record") };
    coordinator.replay_transactional(P, &[2, 0, 1, b'g'], Some(&[1])).expect_err("a group");
    coordinator.replay_transactional(P, &key, None).expect_err("a tombstone");
    coordinator.replay_transactional(P, &key, Some(&[2, 0, 0, 0, 0, 0, 0, 0, 0])).expect_err("a mark of expiry");
    assert!(coordinator.groups().is_empty());
    coordinator.replay_transactional(P, &key, value.as_deref()).expect("an offset");
}

#[test]
fn a_transaction_whose_marker_was_lost_counts_as_aborted() {
    let mut world = World::new(2);
    world.add(P, 0, 7).expect("accepted");
    world.end(P, TransactionOutcome::Commit);
    world.add(next(P), 1, 8).expect("accepted");
    world.end(next(P), TransactionOutcome::Commit);
    world.log.0.remove(1);
    let coordinator = world.log.replayed(&OPTIONS);
    let offsets = coordinator.committed(&group()).expect("it exists");
    assert_eq!(offsets.iter().map(|(at, offset)| (*at, offset.offset.0)).collect::<Vec<_>>(), [(partition(1), 8)]);
}
