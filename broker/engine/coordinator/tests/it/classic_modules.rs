//! An assignor module replaces the assignments of a classic group's leader.

mod consumers;
mod model;

use levada_coordinator::{AssignTask, GroupState};
use levada_extension::{Assignment, AssignorError};

use crate::kit::{group, partition};
use consumers::{COOPERATIVE, Consumers, LEADERS_VERSION, MODULE, State, TAIL, assign, assignment};

impl Consumers {
    /// Two consumers of `t` that have not joined yet, and the module. The first consumer will lead.
    fn with_module(protocol: &'static str) -> Self {
        let mut consumers = Self::new(protocol);
        consumers.set_assignor(Some(MODULE));
        consumers.start(None, &["t"]);
        consumers.start(None, &["t"]);
        consumers
    }

    /// Runs until the module is called.
    fn next_task(&mut self) -> AssignTask {
        for _ in 0..60 {
            if let Some(task) = self.world.tasks.first() {
                return task.clone();
            }
            self.tick();
        }
        panic!("the module is not called");
    }

    /// The module's next call gives the partitions to the members in turn.
    fn assign_in_turn(&mut self) {
        let task = self.next_task();
        self.world.answer(Ok(assign(&task, |partition, members| partition as usize % members)));
    }

    /// Lets this many seconds pass, in which the module must not be called.
    fn run(&mut self, seconds: u32) {
        (0..seconds).for_each(|_| self.tick());
        assert!(self.world.tasks.is_empty(), "the module is called");
    }

    /// The partitions that each consumer reads.
    fn shares(&self) -> Vec<Vec<u32>> {
        self.all.iter().map(|consumer| consumer.owned.iter().map(|(_, index)| *index).collect()).collect()
    }

    fn assert_no_rebalance(&mut self) {
        let generation = self.world.describe().generation;
        self.run(30);
        assert_eq!((self.world.state(), self.world.describe().generation), (GroupState::Stable, generation));
    }

    fn fallback_reason(&self) -> String {
        self.world.describe().fallback.expect("the leader has assigned").reason
    }

    /// The cooperative static member `a` reads all partitions. The module has just given two of them to a new member.
    fn in_handover() -> Self {
        let mut consumers = Self::new(COOPERATIVE);
        consumers.set_assignor(Some(MODULE));
        consumers.start(Some("a"), &["t"]);
        consumers.assign_in_turn();
        consumers.run(2);
        consumers.start(None, &["t"]);
        consumers.assign_in_turn();
        consumers
    }
}

/// The result of the tests' leader.
fn leaders_shares() -> Vec<Vec<u32>> {
    vec![vec![0, 1, 2, 3], vec![]]
}

#[test]
fn a_module_replaces_the_assignments_of_the_five_protocols_and_of_no_other() {
    for protocol in ["range", "roundrobin", "RoundRobinAssigner", "sticky", "cooperative-sticky"] {
        let mut consumers = Consumers::with_module(protocol);
        assert_eq!(&*consumers.next_task().assignor, MODULE);
        consumers.assign_in_turn();
        consumers.assert_no_rebalance();
        assert_eq!(consumers.shares(), [[0, 2], [1, 3]], "{protocol}");
        assert_eq!(consumers.world.describe().assignor.as_deref(), Some(MODULE));
    }
    let mut consumers = Consumers::with_module("stream");
    consumers.run(10);
    consumers.activate_version();
    consumers.set_assignor(Some("module:other"));
    consumers.assert_no_rebalance();
    assert_eq!(consumers.shares(), leaders_shares());
    let view = consumers.world.describe();
    assert_eq!(view.assignor, None);
    assert!(!view.classic.expect("it is classic").has_module_protocol());
}

#[test]
fn an_assignment_keeps_the_leaders_version_and_user_data() {
    let mut consumers = Consumers::with_module("range");
    consumers.next_task();
    consumers.world.answer(Ok(vec![vec![partition(3)], vec![partition(0), partition(1), partition(2)]]));
    consumers.run(3);
    assert_eq!(consumers.all[0].assignment, assignment(LEADERS_VERSION, &[("t".to_owned(), 3)].into(), TAIL));
    let left_out = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x03\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\0";
    assert_eq!(consumers.all[1].assignment, &left_out[..], "version 0 without user data");
}

#[test]
fn the_module_gets_the_stored_assignment_although_eager_members_own_nothing() {
    let mut consumers = Consumers::with_module("range");
    consumers.assign_in_turn();
    consumers.run(3);
    consumers.fail_over();
    consumers.world.topics.set("t", 1, 3);
    consumers.start(None, &["t"]);
    let owned: Vec<_> = consumers.next_task().input.members.into_iter().map(|member| member.owned).collect();
    assert_eq!(owned, [vec![partition(0), partition(2)], vec![partition(1)], vec![]]);
}

#[test]
fn a_held_partition_moves_in_a_second_round_with_the_same_target() {
    let mut consumers = Consumers::in_handover();
    consumers.run(1);
    assert_eq!(consumers.shares(), [vec![0, 1, 2, 3], vec![]], "the partitions are withheld");
    consumers.run(8);
    assert_eq!(consumers.shares(), [[0, 2], [1, 3]]);
    consumers.assert_no_rebalance();
}

#[test]
fn the_second_round_calls_the_module_if_members_or_topics_have_changed_or_after_a_failover() {
    let changes: [fn(&mut Consumers); 4] = [
        |consumers| consumers.start(None, &["t"]),
        |consumers| consumers.world.topics.set("t", 1, 5),
        Consumers::activate_version,
        Consumers::fail_over,
    ];
    for change in changes {
        let mut consumers = Consumers::in_handover();
        change(&mut consumers);
        consumers.assign_in_turn();
        consumers.run(20);
        assert_eq!(consumers.shares().concat().len(), consumers.partitions().len());
    }
}

#[test]
fn a_deadline_starts_the_second_round_if_the_static_holder_has_died() {
    let mut consumers = Consumers::in_handover();
    consumers.kill(0);
    consumers.run(9);
    assert_eq!(consumers.world.state(), GroupState::Stable);
    consumers.run(1);
    assert_eq!(consumers.world.state(), GroupState::Assigning);
    consumers.run(25);
    assert_eq!(consumers.shares(), [vec![], vec![1, 3]], "its old subscription withholds nothing");
    consumers.restart(0);
    consumers.assert_no_rebalance();
    assert_eq!(consumers.shares(), [[0, 2], [1, 3]]);
}

#[test]
fn the_deadline_also_follows_the_assignments_of_the_leader() {
    let mut consumers = Consumers::new(COOPERATIVE);
    consumers.set_assignor(Some(MODULE));
    consumers.start(None, &["t"]);
    consumers.start(Some("b"), &["t"]);
    consumers.assign_in_turn();
    consumers.run(3);
    consumers.activate_version();
    consumers.next_task();
    consumers.world.answer(Ok(Vec::new()));
    // The new process has nothing to release, so it never joins again.
    consumers.restart(1);
    consumers.next_task();
    consumers.world.answer(Ok(Vec::new()));
    consumers.assert_no_rebalance();
    assert_eq!(consumers.shares(), leaders_shares());
}

#[test]
fn the_leaders_assignments_stay_if_the_module_fails_or_never_returns() {
    let twice: Assignment = vec![vec![partition(0)], vec![partition(0)]];
    let failure = AssignorError { reason: "it trapped".to_owned() };
    for (result, reason) in [(Some(Err(failure)), "it trapped"), (Some(Ok(twice)), "and to member"), (None, "5000 ms")]
    {
        let mut consumers = Consumers::with_module("range");
        consumers.next_task();
        match result {
            Some(result) => consumers.world.answer(result),
            None => {
                consumers.world.tasks.clear();
                consumers.run(5);
            }
        }
        consumers.assert_no_rebalance();
        assert_eq!(consumers.shares(), leaders_shares());
        assert!(consumers.fallback_reason().contains(reason), "{}", consumers.fallback_reason());

        consumers.activate_version();
        consumers.assign_in_turn();
        assert_eq!(consumers.world.describe().fallback, None);
    }
}

#[test]
fn a_late_result_is_applied_in_one_more_rebalance_without_another_call() {
    for protocol in ["range", COOPERATIVE] {
        let mut consumers = Consumers::with_module(protocol);
        consumers.next_task();
        (0..8).for_each(|_| consumers.tick());
        assert_eq!(consumers.shares(), leaders_shares());
        consumers.assign_in_turn();
        consumers.run(20);
        consumers.assert_no_rebalance();
        assert_eq!(consumers.shares(), [[0, 2], [1, 3]]);
        assert_eq!(consumers.world.describe().fallback, None);
    }
}

#[test]
fn the_module_is_not_called_for_a_topic_that_its_subscriber_may_not_see() {
    let mut consumers = Consumers::with_module("range");
    consumers.all[1].has_hidden_topic = true;
    consumers.run(10);
    assert!(consumers.fallback_reason().contains("may not describe"));
    consumers.kill(1);
    consumers.next_task();
}

#[test]
fn a_static_member_that_restarts_with_a_hidden_topic_does_not_get_the_modules_assignment() {
    let mut consumers = Consumers::with_module("range");
    consumers.all[1].instance = Some("static".to_owned());
    consumers.assign_in_turn();
    consumers.run(3);
    assert_eq!(consumers.shares(), [[1, 3], [0, 2]]);
    consumers.fail_over();
    consumers.all[1].has_hidden_topic = true;
    consumers.restart(1);
    consumers.run(10);
    assert_eq!(consumers.shares(), leaders_shares());
    assert!(consumers.fallback_reason().contains("may not describe"));
}

#[test]
fn a_new_version_starts_a_rebalance_also_during_a_failover_but_a_failover_alone_does_not() {
    let mut consumers = Consumers::with_module("range");
    consumers.assign_in_turn();
    consumers.run(3);
    consumers.fail_over();
    consumers.follow_metadata();
    consumers.assert_no_rebalance();
    consumers.world.topics.module_version = Some(2);
    consumers.fail_over();
    consumers.next_task();
    // The result of a version that is replaced during its call is ignored.
    consumers.activate_version();
    consumers.assign_in_turn();
    assert_eq!(consumers.world.state(), GroupState::Assigning);
    consumers.assign_in_turn();
    consumers.assert_no_rebalance();
}

#[test]
fn an_upgrade_moves_no_partition_until_the_next_version_of_the_module() {
    let mut consumers = Consumers::new("range");
    consumers.start(None, &["t"]);
    consumers.start(None, &["t"]);
    consumers.run(10);
    // Releases before 0.4.0 stored the setting, and left the assignment to the leader.
    let mut with_setting = Consumers::new("range");
    with_setting.set_assignor(Some(MODULE));
    consumers.world.prepend_log(with_setting.world.log);
    consumers.fail_over();
    consumers.assert_no_rebalance();
    assert_eq!(consumers.shares(), leaders_shares());
    assert!(consumers.fallback_reason().contains("upgrade"));

    consumers.activate_version();
    consumers.assign_in_turn();
    consumers.run(3);
    assert_eq!(consumers.shares(), [[0, 2], [1, 3]]);
}

#[test]
fn only_setting_or_removing_a_module_starts_a_rebalance() {
    let mut consumers = Consumers::with_module("range");
    consumers.set_assignor(None);
    consumers.run(10);
    consumers.set_assignor(Some("round-robin"));
    consumers.assert_no_rebalance();
    consumers.set_assignor(Some(MODULE));
    consumers.assign_in_turn();
    consumers.run(3);
    consumers.set_assignor(None);
    consumers.run(10);
    assert_eq!((consumers.shares(), consumers.world.describe().assignor), (leaders_shares(), None));
}

#[test]
fn a_group_stays_classic_for_kafkas_tools_when_its_members_are_gone() {
    let mut consumers = Consumers::with_module("range");
    consumers.assign_in_turn();
    consumers.all.iter_mut().for_each(|consumer| consumer.state = State::Dead);
    consumers.run(30);
    let (described, _) = consumers.world.coordinator.kafka_group(&group()).expect("it exists");
    assert_eq!((described.state, described.is_native), (GroupState::Empty, false));
}
