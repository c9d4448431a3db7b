//! The check of an assignment: each kind of error has its own message.

use std::collections::HashMap;

use levada_extension::{
    Assignment, AssignmentError, AssignorInput, NativeAssignor, TopicPartition, check_assignment, read_assignment,
};
use levada_model::MemberId;
use proptest::prelude::*;

use super::generated::inputs;
use super::{assign, member, partition, partitions, topic};

/// `t` has three partitions. A owns two of them, and B claims one of these too.
fn disputed() -> AssignorInput {
    let members = vec![member("A", "t", "t-0 t-1"), member("B", "t", "t-1"), member("C", "t", "")];
    AssignorInput::new(members, vec![topic("t", 3), topic("u", 1)])
}

fn wrong(assignment: &[&str]) -> AssignmentError {
    let assignment = assignment.iter().map(|given| partitions(given)).collect();
    check_assignment(&disputed(), &assignment).expect_err("a wrong assignment")
}

fn name(text: &str) -> MemberId {
    MemberId::new(text).expect(text)
}

fn unknown(text: &str) -> AssignmentError {
    AssignmentError::Unknown { member: name("A"), partition: partition(text) }
}

#[test]
fn each_error_is_reported() {
    let right = ["t-1", "t-0", "t-2"].map(partitions).to_vec();
    assert_eq!(check_assignment(&disputed(), &right), Ok(()));

    let twice = AssignmentError::Twice { partition: partition("t-1"), first: name("A"), second: name("B") };
    assert_eq!(wrong(&["t-0 t-1", "t-1", "t-2"]), twice);
    assert_eq!(wrong(&["t-0 t-1", "", ""]), AssignmentError::Missing { partition: partition("t-2") });
    let unasked = AssignmentError::NotSubscribed { member: name("C"), partition: partition("u-0") };
    assert_eq!(wrong(&["t-0", "t-1", "t-2 u-0"]), unasked);
    assert_eq!(wrong(&["t-0 v-0", "t-1", "t-2"]), unknown("v-0"));
    assert_eq!(wrong(&["t-0 t-3", "t-1", "t-2"]), unknown("t-3"));
    let ghost = AssignmentError::Members { expected: 3, got: 4 };
    assert_eq!(wrong(&["t-0", "t-1", "t-2", ""]), ghost);
    assert_eq!(wrong(&["t-0 t-1 t-2"]), AssignmentError::Members { expected: 3, got: 1 });
}

#[test]
fn an_error_contains_the_partition_and_the_members() {
    let text = wrong(&["t-0 t-1", "t-1", "t-2"]).to_string();
    assert!(
        text.starts_with("partition 1 of topic ") && text.ends_with("assigned to member A and to member B"),
        "{text}"
    );
}

#[test]
fn a_partition_listed_twice_for_one_member_is_an_error() {
    let twice = AssignmentError::Twice { partition: partition("t-0"), first: name("A"), second: name("A") };
    assert_eq!(wrong(&["t-0 t-0", "t-1", "t-2"]), twice);
}

fn read(lists: &[&[(u32, u32)]]) -> Result<Assignment, AssignmentError> {
    read_assignment(&disputed(), lists.iter().map(|list| list.iter().copied()))
}

#[test]
fn an_assignment_by_index_is_decoded_and_checked() {
    let right = ["t-1", "t-0", "t-2"].map(partitions).to_vec();
    assert_eq!(read(&[&[(0, 1)], &[(0, 0)], &[(0, 2)]]), Ok(right));
    let unknown = AssignmentError::UnknownTopic { member: name("B"), place: 2, topics: 2 };
    assert_eq!(read(&[&[(0, 1)], &[(2, 0)], &[(0, 2)]]), Err(unknown));
    let unasked = AssignmentError::NotSubscribed { member: name("A"), partition: partition("u-0") };
    assert_eq!(read(&[&[(1, 0)], &[], &[]]), Err(unasked));
    let members = AssignmentError::Members { expected: 3, got: 4 };
    assert_eq!(read(&[&[(9, 9)], &[], &[], &[]]), Err(members), "the number of lists is checked first");
}

/// Checks an assignment in the simplest way, as a reference for the real check.
fn naively_right(input: &AssignorInput, assignment: &Assignment) -> bool {
    let mut given: HashMap<TopicPartition, usize> = HashMap::new();
    for (i, list) in assignment.iter().enumerate() {
        for partition in list {
            *given.entry(*partition).or_default() += 1;
            if !input.members.get(i).is_some_and(|member| member.subscribed.contains(&partition.topic)) {
                return false;
            }
        }
    }
    let mut wanted: HashMap<TopicPartition, usize> = HashMap::new();
    for topic in &input.topics {
        if input.members.iter().any(|member| member.subscribed.contains(&topic.topic)) {
            for partition in &topic.partitions {
                wanted.insert(TopicPartition { topic: topic.topic, partition: partition.partition }, 1);
            }
        }
    }
    assignment.len() == input.members.len() && given == wanted
}

/// A small change to an assignment; indexes are taken modulo the length.
#[derive(Clone, Debug)]
enum Change {
    Repeat { list: usize, place: usize, at: usize },
    Drop { list: usize, place: usize },
    Move { list: usize, place: usize, to: usize },
    Insert { list: usize, partition: TopicPartition },
    Lists(usize),
}

fn changes() -> impl Strategy<Value = Change> {
    let any = any::<usize>;
    prop_oneof![
        (any(), any(), any()).prop_map(|(list, place, at)| Change::Repeat { list, place, at }),
        (any(), any()).prop_map(|(list, place)| Change::Drop { list, place }),
        (any(), any(), any()).prop_map(|(list, place, to)| Change::Move { list, place, to }),
        (any(), 0..5_u32, 0..7_u32).prop_map(|(list, topic, number)| {
            Change::Insert { list, partition: partition(&format!("t{topic}-{number}")) }
        }),
        (0..6_usize).prop_map(Change::Lists),
    ]
}

fn apply(change: &Change, assignment: &mut Assignment) {
    let lists = assignment.len().max(1);
    let full = |list: usize, assignment: &Assignment| {
        (0..assignment.len()).map(|i| (list % lists + i) % lists).find(|list| !assignment[*list].is_empty())
    };
    match change {
        Change::Lists(count) => assignment.resize(*count, Vec::new()),
        Change::Insert { list, partition } => {
            assignment.iter_mut().skip(list % lists).take(1).for_each(|l| l.push(*partition))
        }
        Change::Repeat { list, place, .. } | Change::Drop { list, place } | Change::Move { list, place, .. } => {
            let Some(list) = full(*list, assignment) else { return };
            let place = place % assignment[list].len();
            match change {
                Change::Repeat { at, .. } => {
                    let partition = assignment[list][place];
                    assignment[at % lists].push(partition);
                }
                Change::Move { to, .. } => {
                    let partition = assignment[list].remove(place);
                    assignment[to % lists].push(partition);
                }
                _ => drop(assignment[list].remove(place)),
            }
        }
    }
}

proptest! {
    #[test]
    fn the_check_agrees_with_a_simple_one(input in inputs(), changes in prop::collection::vec(changes(), 0..3)) {
        let mut assignment = assign(&NativeAssignor::Range, &input);
        changes.iter().for_each(|change| apply(change, &mut assignment));
        let check = check_assignment(&input, &assignment);
        prop_assert_eq!(check.is_ok(), naively_right(&input, &assignment), "{:?}", check);
    }
}
