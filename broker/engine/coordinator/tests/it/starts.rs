//! Where a group starts in a topic: the first join fixes this for all later members.

use levada_coordinator::{Coordinator, NewMember, OwnedPartition, PartitionStart, Start, TransactionOutcome};
use levada_extension::TopicPartition;
use levada_model::{Offset, PartitionIndex, TopicId};
use uuid::Uuid;

use crate::kit::{OPTIONS, World, new_member, partition, producer};

/// The first byte of the keys of starts.
const START_KEY: u8 = 5;

fn starting(id: &str, start: Start) -> NewMember {
    NewMember { start, ..new_member(id) }
}

/// Topic `t` with two partitions that end at 7, and a member that starts at the end.
fn begun() -> World {
    let mut world = World::new(2);
    world.topics.end = 7;
    world.join(starting("A", Start::Latest)).expect("it may join");
    world
}

fn starts(world: &World, id: &str) -> Vec<PartitionStart> {
    world.owned_partitions(id).iter().map(|holding| holding.start).collect()
}

const AT_7: PartitionStart = PartitionStart::Offset(Offset(7));

#[test]
fn the_first_join_fixes_the_start_and_later_partitions_are_read_from_their_start() {
    let mut world = begun();
    assert_eq!(
        (world.committed(0), world.committed(1)),
        (Some(7), Some(7)),
        "the start is reported before anything is assigned"
    );
    world.topics.end = 9;
    world.topics.set("t", 1, 3);
    world.pass(3_000);
    assert_eq!(starts(&world, "A"), [AT_7, AT_7, PartitionStart::Earliest]);
    world.leave("A").expect("a member");
    world.join(starting("B", Start::Earliest)).expect("it may join");
    world.restart();
    world.pass(3_000);
    assert_eq!(starts(&world, "B"), [AT_7, AT_7, PartitionStart::Earliest]);
    world.commit("B", 0, 8, None).expect("a member").expect("owned");
    assert_eq!((world.committed(0), world.committed(1), world.committed(2)), (Some(8), Some(7), None));
}

#[test]
fn a_topic_that_is_created_again_is_read_from_its_start() {
    for joins_first in [false, true] {
        let mut world = begun();
        world.pass(3_000);
        world.topics.set("t", 2, 1);
        if joins_first {
            world.join(starting("B", Start::Latest)).expect("it may join");
        }
        world.pass(5_000);
        let all = [starts(&world, "A"), starts(&world, "B")].concat();
        assert_eq!(all, [PartitionStart::Earliest]);
        let new = TopicPartition { topic: TopicId(Uuid::from_u128(2)), partition: PartitionIndex(0) };
        assert!(world.describe().offsets.iter().all(|(at, _)| *at != new && *at != partition(0)));
    }
}

#[test]
fn an_aborted_offset_leaves_the_start_and_a_committed_one_replaces_it() {
    for (outcome, stands) in [(TransactionOutcome::Abort, 7), (TransactionOutcome::Commit, 3)] {
        let mut world = World::new(1);
        let producer = producer(1, 0);
        world.add(producer, 0, 3).expect("added");
        world.topics.end = 7;
        world.join(starting("A", Start::Latest)).expect("it may join");
        world.pass(3_000);
        assert!(world.owned_partitions("A")[0].undecided);
        world.end(producer, outcome);
        assert!(!world.owned_partitions("A")[0].undecided);
        assert_eq!(world.committed(0), Some(stands), "{outcome:?}");
    }
}

#[test]
fn a_commit_without_members_fixes_the_ends_and_the_first_member_sets_the_start() {
    for (start, at_5) in
        [(Start::Latest, PartitionStart::Offset(Offset(5))), (Start::Earliest, PartitionStart::Earliest)]
    {
        let mut world = World::new(2);
        world.topics.end = 5;
        world.commit_standalone(0, 1);
        assert_eq!((world.committed(0), world.committed(1)), (Some(1), None));
        world.topics.end = 9;
        world.topics.set("t", 1, 3);
        world.restart();
        world.join(starting("A", start)).expect("it may join");
        world.pass(3_000);
        let owned_partitions = world.owned_partitions("A");
        assert_eq!((owned_partitions[0].committed, owned_partitions[1].committed), (Some(Offset(1)), None));
        assert_eq!((owned_partitions[1].start, owned_partitions[2].start), (at_5, PartitionStart::Earliest));
    }
}

#[test]
fn a_group_from_an_earlier_version_gets_its_start_when_its_topics_are_read() {
    let mut world = begun();
    world.pass(3_000);
    let mut earlier = Coordinator::new(OPTIONS);
    for record in world.coordinator.records().into_iter().filter(|record| record.key[0] != START_KEY) {
        earlier.replay(&record.key, record.value.as_deref()).expect("it can be read");
    }
    drop(earlier.loaded(world.now()));
    assert!(first_partition(&earlier).undecided, "no member reads before the start is fixed");
    world.topics.end = 9;
    let step = earlier.tick(world.now(), &world.topics);
    assert_eq!(step.changed.len(), 1, "the owner checks its partitions again");
    let holding = first_partition(&earlier);
    assert_eq!((holding.undecided, holding.start), (false, PartitionStart::Offset(Offset(9))));
}

fn first_partition(coordinator: &Coordinator) -> OwnedPartition {
    let view = coordinator.group(&crate::kit::group()).expect("the group exists");
    view.members[0].view.owned_partitions[0].clone()
}
