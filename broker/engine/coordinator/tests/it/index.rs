//! A change of topics visits only the groups that it may concern. The kit checks the rest of the index after each step.

use std::cell::Cell;

use levada_coordinator::{TopicInfo, TopicsView};
use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, PartitionIndex, TopicId, TopicName};

use crate::kit::{Topics, World, committed, partition, topic};

/// Counts the questions of groups.
struct Counting<'a> {
    topics: &'a Topics,
    knows_changes: bool,
    questions: Cell<usize>,
}

impl TopicsView for Counting<'_> {
    fn version(&self) -> u64 {
        self.topics.version()
    }

    fn changed_since(&self, version: u64) -> Option<Vec<TopicId>> {
        if self.knows_changes { self.topics.changed_since(version) } else { None }
    }

    fn topic(&self, name: &TopicName) -> Option<TopicInfo> {
        self.topics.topic(name)
    }

    fn has(&self, id: TopicId) -> bool {
        self.questions.set(self.questions.get() + 1);
        self.topics.has(id)
    }

    fn ends(&self, id: TopicId) -> Vec<(PartitionIndex, Offset)> {
        self.topics.ends(id)
    }

    fn retains(&self, partition: TopicPartition, offset: Offset) -> bool {
        self.topics.retains(partition, offset)
    }
}

fn commit(world: &mut World, group: &str, at: TopicPartition) {
    let group = GroupName::new(group).expect("a name");
    let now = world.now();
    let step = world.coordinator.commit_standalone(now, &world.topics, &group, vec![(at, committed(1, now))]);
    step.result.expect("it has no members");
}

/// Returns the number of questions.
fn tick(world: &mut World, knows_changes: bool) -> usize {
    let topics = Counting { topics: &world.topics, knows_changes, questions: Cell::new(0) };
    drop(world.coordinator.tick(world.now(), &topics));
    topics.questions.get()
}

/// Topic `u` with one group, beside 200 groups of topic `t`.
fn world() -> (World, TopicPartition) {
    let mut world = World::new(1);
    world.topics.set("u", 2, 1);
    let own = world.topics.all()[&topic("u")][0];
    commit(&mut world, "of-u", own);
    (0..200).for_each(|number| commit(&mut world, &format!("of-t-{number}"), partition(0)));
    tick(&mut world, true);
    (world, own)
}

#[test]
fn a_deleted_topic_visits_only_its_groups_unless_the_changes_are_forgotten() {
    for knows_changes in [true, false] {
        let (mut world, own) = world();
        assert_eq!(world.coordinator.groups_of_topic(&topic("u"), own.topic).len(), 1);
        world.topics.delete("u");
        assert_eq!(tick(&mut world, knows_changes) < 10, knows_changes);
        assert_eq!(world.coordinator.group_count(), 200);
        assert_eq!(world.coordinator.groups_of_topic(&topic("u"), own.topic), []);
    }
}

#[test]
fn an_offset_that_arrives_after_the_deletion_of_its_topic_goes_with_the_next_change() {
    let (mut world, own) = world();
    world.topics.delete("u");
    tick(&mut world, true);
    commit(&mut world, "late", own);
    assert_eq!(world.coordinator.group_count(), 201);
    world.topics.set("v", 3, 1);
    tick(&mut world, true);
    assert_eq!(world.coordinator.group_count(), 200);
}
