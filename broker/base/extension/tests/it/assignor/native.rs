//! The conformance suite for all native assignors, and the assignments of the range and round-robin assignors.

use levada_extension::{
    Assignment, Assignor, AssignorError, AssignorInput, AssignorMember, NATIVE_ASSIGNORS, NativeAssignor,
    native_assignor,
};
use levada_fake_host::conformance;
use levada_model::InstanceId;

use super::{assign, id, member, partitions, topic};

#[test]
fn all_native_assignors_pass_the_conformance_suite() {
    for name in NATIVE_ASSIGNORS {
        let assignor = native_assignor(name).expect(name);
        assert_eq!(assignor.name(), name);
        conformance::assignor(&*assignor);
    }
    assert!(native_assignor("module:range").is_none());
}

/// The range assignor with an error in its result.
struct FaultyAssignor(fn(&AssignorInput, &mut Assignment));

impl Assignor for FaultyAssignor {
    fn name(&self) -> &str {
        "spoilt"
    }

    fn assign(&self, input: &AssignorInput) -> Result<Assignment, AssignorError> {
        let mut assignment = NativeAssignor::Range.assign(input)?;
        (self.0)(input, &mut assignment);
        Ok(assignment)
    }
}

#[test]
fn the_suite_finds_wrong_assignors() {
    let spoils: [fn(&AssignorInput, &mut Assignment); 4] = [
        |_, assignment| assignment.iter_mut().for_each(|given| given.truncate(1)),
        |_, assignment| assignment.push(vec![]),
        |_, assignment| assignment.iter_mut().for_each(|given| given.extend(given.first().copied())),
        |input, assignment| {
            let mut claims = input.members.iter().map(|member| member.owned.clone());
            assignment.iter_mut().for_each(|given| given.extend(claims.next().expect("one a list")));
        },
    ];
    for (i, spoil) in spoils.into_iter().enumerate() {
        let suite = std::panic::catch_unwind(|| conformance::assignor(&FaultyAssignor(spoil)));
        assert!(suite.is_err(), "spoil {i} was not found");
    }
}

#[test]
fn range_splits_topics_of_equal_size_in_the_same_way() {
    let members = vec![member("a", "t u", ""), member("b", "t u", "")];
    let input = AssignorInput::new(members, vec![topic("t", 3), topic("u", 3)]);
    assert_eq!(assign(&NativeAssignor::Range, &input), [partitions("t-0 t-1 u-0 u-1"), partitions("t-2 u-2")]);
}

#[test]
fn range_splits_each_topic_among_its_subscribers() {
    let members = vec![member("a", "t", ""), member("b", "t u", ""), member("c", "u", "")];
    let input = AssignorInput::new(members, vec![topic("t", 2), topic("u", 3)]);
    let expected = [partitions("t-0"), partitions("t-1 u-0 u-1"), partitions("u-2")];
    assert_eq!(assign(&NativeAssignor::Range, &input), expected);
}

/// The examples in the documentation of Kafka's `RoundRobinAssignor`.
#[test]
fn round_robin_assigns_as_kafka_documents() {
    let members = vec![member("c0", "t0 t1", ""), member("c1", "t0 t1", "")];
    let input = AssignorInput::new(members, vec![topic("t0", 3), topic("t1", 3)]);
    let expected = [partitions("t0-0 t0-2 t1-1"), partitions("t0-1 t1-0 t1-2")];
    assert_eq!(assign(&NativeAssignor::RoundRobin, &input), expected);

    let members = vec![member("c0", "t0", ""), member("c1", "t0 t1", ""), member("c2", "t0 t1 t2", "")];
    let input = AssignorInput::new(members, vec![topic("t0", 1), topic("t1", 2), topic("t2", 3)]);
    let expected = [partitions("t0-0"), partitions("t1-0"), partitions("t1-1 t2-0 t2-1 t2-2")];
    assert_eq!(assign(&NativeAssignor::RoundRobin, &input), expected);
}

fn fixed(name: &str, instance: &str) -> AssignorMember {
    AssignorMember { instance_id: Some(InstanceId::new(instance).expect(instance)), ..member(name, "t", "") }
}

#[test]
fn the_input_is_sorted_and_has_static_members_first() {
    let members = vec![member("b", "t", ""), fixed("z", "pod-0/a"), member("a", "t", ""), fixed("c", "pod-1/a")];
    let mut backwards = topic("t", 3);
    backwards.partitions.reverse();
    let input = AssignorInput::new(members, vec![topic("u", 1), backwards]);
    let names: Vec<_> = input.members.iter().map(|member| member.member_id.as_str()).collect();
    assert_eq!(names, ["z", "c", "a", "b"]);
    assert_eq!(input.topics.iter().map(|topic| topic.topic).collect::<Vec<_>>(), [id("t"), id("u")]);
    assert_eq!(input.topics[0], topic("t", 3));
}
