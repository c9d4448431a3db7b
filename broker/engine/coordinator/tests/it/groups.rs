//! Several groups of one coordinator.

use levada_coordinator::{Committed, Coordinator, GroupState, GroupSummary, NewMember, Now};
use levada_model::{GroupName, LeaderEpoch, Offset, Tick, Timestamp, limits};

use crate::kit::{OPTIONS, Topics, member, new_member, partition, topic, well};

fn name(name: &str) -> GroupName {
    GroupName::new(name).expect("within the rule")
}

fn at(tick: u64) -> Now {
    Now { tick: Tick(tick), time: Timestamp(0).into() }
}

fn topics() -> Topics {
    let mut topics = Topics::default();
    topics.set("t", 1, 2);
    topics
}

#[test]
fn groups_are_independent() {
    let mut coordinator = Coordinator::new(OPTIONS);
    let topics = topics();
    for (tick, group) in [(0, "b"), (1_000, "a")] {
        let step = coordinator.join(at(tick), &topics, &name(group), new_member("M"));
        step.result.expect("it may join");
    }
    let committed = Committed {
        offset: Offset(1),
        leader_epoch: LeaderEpoch(0),
        committed_at: Timestamp(0),
        metadata: String::new(),
    };
    let step = coordinator.commit_standalone(at(1_000), &topics, &name("c"), vec![(partition(0), committed)]);
    step.result.expect("it has no members");
    assert_eq!(coordinator.next_due(), Some(Tick(3_000)), "b's first rebalance");
    let step = coordinator.tick(at(4_000), &topics);
    assert_eq!(step.assign.len(), 2, "one tick does the pending work of all groups");
    for task in step.assign {
        let step = coordinator.assigned(at(4_000), &task.group, task.token, well(&task));
        assert_eq!(step.changed, [(task.group, member("M"))]);
    }
    let step = coordinator.leave(at(4_000), &name("b"), &member("M"));
    step.result.expect("a member");
    let expected = [("a", GroupState::Stable, 1), ("b", GroupState::Empty, 0), ("c", GroupState::Empty, 0)];
    let expected = expected.map(|(group, state, members)| GroupSummary { group: name(group), state, members });
    assert_eq!(coordinator.groups(), expected);
}

#[test]
fn a_tick_without_pending_work_does_nothing() {
    let mut coordinator = Coordinator::new(OPTIONS);
    let topics = topics();
    let step = coordinator.join(at(0), &topics, &name("a"), new_member("M"));
    step.result.expect("it may join");
    let first = coordinator.tick(at(0), &topics);
    let before = coordinator.next_due();
    let second = coordinator.tick(at(2_999), &topics);
    for step in [first, second] {
        assert!(step.records.is_empty() && step.changed.is_empty() && step.assign.is_empty());
    }
    assert_eq!(coordinator.next_due(), before);
}

#[test]
fn a_long_client_name_is_cut_between_characters() {
    let mut coordinator = Coordinator::new(OPTIONS);
    let topics = topics();
    let client = format!("x{}", "ü".repeat(limits::CLIENT_BYTES_MAX));
    let step = coordinator.join(at(0), &topics, &name("a"), NewMember { client, ..new_member("M") });
    step.result.expect("it may join");
    let view = coordinator.group(&name("a")).expect("it exists");
    assert_eq!(view.members[0].client.len(), limits::CLIENT_BYTES_MAX - 1);
}

#[test]
fn a_topic_change_for_many_groups_is_written_in_several_steps() {
    const GROUPS: usize = 40;
    let mut coordinator = Coordinator::new(OPTIONS);
    let mut topics = Topics::default();
    let names: Vec<_> = (0..limits::GROUP_TOPICS_MAX).map(|i| format!("{i:0>249}")).collect();
    names.iter().zip(1..).for_each(|(name, id)| topics.set(name, id, 1));
    let groups: Vec<_> = (0..GROUPS).map(|i| name(&format!("g{i}"))).collect();
    for group in &groups {
        let subscribed = names.iter().map(|name| topic(name)).collect();
        let step = coordinator.join(at(0), &topics, group, NewMember { topics: subscribed, ..new_member("M") });
        step.result.expect("it may join");
    }
    for task in coordinator.tick(at(3_000), &topics).assign {
        drop(coordinator.assigned(at(3_000), &task.group, task.token, well(&task)));
    }
    topics.delete(&names[0]);
    let mut steps = Vec::new();
    while steps.is_empty() || coordinator.next_due().is_some_and(|due| due <= Tick(3_000)) {
        let step = coordinator.tick(at(3_000), &topics);
        let values = step.records.iter().filter_map(|record| record.value.as_ref());
        steps.push(values.map(|value| value.len()).sum::<usize>());
    }
    assert!(steps.len() > 2 && steps.iter().all(|bytes| *bytes < 9 << 20), "{steps:?}");
    for group in &groups {
        let owned = coordinator.owned_partitions(group, &member("M")).expect("a member");
        assert_eq!(owned.len(), limits::GROUP_TOPICS_MAX - 1);
    }
}
