//! The sticky assignors: balanced assignments with few moves.

use std::collections::HashMap;

use levada_extension::{Assignment, AssignorInput, NativeAssignor, TopicPartition};
use proptest::prelude::*;

use super::generated::{equal_inputs, inputs, name};
use super::{assign, counts, kept, member, owning, partitions, topic};

fn sticky(input: &AssignorInput) -> Assignment {
    let assignment = assign(&NativeAssignor::Sticky, input);
    assert_eq!(assignment, assign(&NativeAssignor::CooperativeSticky, input), "both assignors return the same");
    assignment
}

/// Two members own two partitions each; then a third, a fourth and a fifth member join.
#[test]
fn four_partitions_stay_balanced_while_members_join() {
    let mut members = vec![member("a", "t", ""), member("b", "t", "")];
    let mut assignment = sticky(&AssignorInput::new(members.clone(), vec![topic("t", 4)]));
    assert_eq!(counts(&assignment), [2, 2]);
    for (joins, expected) in [("c", vec![2, 1, 1]), ("d", vec![1, 1, 1, 1]), ("e", vec![1, 1, 1, 1, 0])] {
        members = owning(&members, &assignment);
        members.push(member(joins, "t", ""));
        let input = AssignorInput::new(members.clone(), vec![topic("t", 4)]);
        assignment = sticky(&input);
        assert_eq!(counts(&assignment), expected);
        assert_eq!(
            kept(&input, &assignment),
            4 - assignment.last().expect("the new member").len(),
            "only the partitions of the new member move"
        );
    }
}

/// A keeps the partition that only A claims; the one that both claim counts as unowned.
#[test]
fn a_partition_that_two_members_claim_counts_as_unowned() {
    let members = vec![member("A", "t", "t-0 t-1"), member("B", "t", "t-1"), member("C", "t", "")];
    let assignment = sticky(&AssignorInput::new(members, vec![topic("t", 3)]));
    assert_eq!(assignment, [partitions("t-0"), partitions("t-1"), partitions("t-2")]);

    // If A's claim counted, A would keep t-1, because it has room for it.
    let members = vec![member("A", "t", "t-1"), member("B", "t", "t-1 t-2"), member("C", "t", "t-0")];
    let assignment = sticky(&AssignorInput::new(members, vec![topic("t", 3)]));
    assert_eq!(assignment, [partitions("t-1"), partitions("t-2"), partitions("t-0")]);
    let members = vec![member("A", "t", "t-0 t-1"), member("B", "t", "t-1 t-2"), member("C", "t", "")];
    let assignment = sticky(&AssignorInput::new(members, vec![topic("t", 3)]));
    assert_eq!(assignment, [partitions("t-0"), partitions("t-2"), partitions("t-1")]);
}

/// The example of KIP-54: with the round-robin assignor four of eight partitions would move.
#[test]
fn when_a_member_leaves_only_its_partitions_move() {
    let all = "t0 t1 t2 t3";
    let members = vec![member("c0", all, "t0-0 t1-1 t3-0"), member("c2", all, "t1-0 t2-1")];
    let topics = ["t0", "t1", "t2", "t3"].map(|name| topic(name, 2)).to_vec();
    let assignment = sticky(&AssignorInput::new(members, topics));
    assert_eq!(assignment, [partitions("t0-0 t1-1 t2-0 t3-0"), partitions("t0-1 t1-0 t2-1 t3-1")]);
}

/// A can give a partition only to B, and B only to C. If each move had to improve the balance alone, the counts would
/// stay 2, 1 and 0.
#[test]
fn partitions_are_balanced_over_a_chain_of_members() {
    let members = vec![member("A", "t", "t-0 t-1"), member("B", "t u", "u-0"), member("C", "u", "")];
    let assignment = sticky(&AssignorInput::new(members, vec![topic("t", 2), topic("u", 1)]));
    assert_eq!(counts(&assignment), [1, 1, 1]);
}

#[test]
fn members_lose_topics_that_they_no_longer_subscribe_to() {
    let members = vec![member("A", "u", "t-0 u-0"), member("B", "t u", "t-1 u-1")];
    let assignment = sticky(&AssignorInput::new(members, vec![topic("t", 2), topic("u", 2)]));
    assert_eq!(assignment, [partitions("u-0 u-1"), partitions("t-0 t-1")]);
}

/// The owner of each partition that exactly one member claims, if that member subscribes to its topic.
fn claims(input: &AssignorInput) -> HashMap<TopicPartition, usize> {
    let mut claimants: HashMap<TopicPartition, Vec<usize>> = HashMap::new();
    for (i, member) in input.members.iter().enumerate() {
        for partition in &member.owned {
            let list = claimants.entry(*partition).or_default();
            if !list.contains(&i) {
                list.push(i);
            }
        }
    }
    let exists = |partition: &TopicPartition| {
        let mut topics = input.topics.iter().filter(|topic| topic.topic == partition.topic);
        topics.any(|topic| topic.partitions.iter().any(|known| known.partition == partition.partition))
    };
    let subscribes = |partition: &TopicPartition, i: usize| input.members[i].subscribed.contains(&partition.topic);
    let sole = claimants.into_iter().filter(|(_, list)| list.len() == 1).map(|(partition, list)| (partition, list[0]));
    sole.filter(|(partition, i)| exists(partition) && subscribes(partition, *i)).collect()
}

/// How many of these claims the assignment keeps.
fn credibly_kept(input: &AssignorInput, assignment: &Assignment) -> usize {
    claims(input).into_iter().filter(|(partition, i)| assignment[*i].contains(partition)).count()
}

/// The best of all valid assignments: the least sum of squared counts (the measure of balance), then the most kept
/// partitions.
fn best(input: &AssignorInput) -> (usize, usize) {
    fn search(choices: &[(Vec<usize>, Option<usize>)], counts: &mut [usize], kept: usize, best: &mut (usize, usize)) {
        let Some(((members, claimant), rest)) = choices.split_first() else {
            let squares: usize = counts.iter().map(|count| count * count).sum();
            if squares < best.0 || (squares == best.0 && kept > best.1) {
                *best = (squares, kept);
            }
            return;
        };
        for member in members {
            counts[*member] += 1;
            search(rest, counts, kept + usize::from(*claimant == Some(*member)), best);
            counts[*member] -= 1;
        }
    }
    let claims = claims(input);
    let mut choices = Vec::new();
    for topic in &input.topics {
        let members: Vec<usize> =
            (0..input.members.len()).filter(|i: &usize| input.members[*i].subscribed.contains(&topic.topic)).collect();
        if members.is_empty() {
            continue;
        }
        let partitions = topic.partitions.iter().map(|known| known.partition);
        choices.extend(partitions.map(|partition| {
            (members.clone(), claims.get(&TopicPartition { topic: topic.topic, partition }).copied())
        }));
    }
    let mut best = (usize::MAX, 0);
    search(&choices, &mut vec![0; input.members.len()], 0, &mut best);
    best
}

fn squares(assignment: &Assignment) -> usize {
    assignment.iter().map(|given| given.len() * given.len()).sum()
}

/// Whether the input is so small that `best` can try all assignments.
fn small(input: &AssignorInput) -> bool {
    let partitions: u32 = input.topics.iter().map(|topic| u32::try_from(topic.partitions.len()).expect("few")).sum();
    input.members.len().max(1).pow(partitions) <= 70_000
}

proptest! {
    #[test]
    fn assignments_are_as_balanced_as_subscriptions_allow(input in inputs().prop_filter("small", small)) {
        prop_assert_eq!(squares(&sticky(&input)), best(&input).0);
    }

    #[test]
    fn members_with_equal_subscriptions_keep_as_much_as_balance_allows(input in equal_inputs(4).prop_filter("small", small)) {
        let assignment = sticky(&input);
        prop_assert_eq!((squares(&assignment), credibly_kept(&input, &assignment)), best(&input));
    }

    #[test]
    fn counts_of_members_with_equal_subscriptions_differ_by_one_at_most(input in equal_inputs(40)) {
        let counts = counts(&sticky(&input));
        let least = counts.iter().min().copied().unwrap_or(0);
        prop_assert!(counts.iter().all(|count| *count <= least + 1), "{:?}", counts);
    }

    #[test]
    fn a_balanced_assignment_does_not_change(input in inputs()) {
        let assignment = sticky(&input);
        let again = AssignorInput { members: owning(&input.members, &assignment), ..input.clone() };
        prop_assert_eq!(sticky(&again), assignment);
    }

    #[test]
    fn only_partitions_of_the_new_member_move_after_a_join(input in equal_inputs(40), place in 0..41_usize) {
        let assignment = sticky(&input);
        let mut members = owning(&input.members, &assignment);
        let place = place.min(members.len());
        members.insert(place, member("new", "t0 t1 t2 t3", ""));
        let input = AssignorInput { members, topics: input.topics };
        let after = sticky(&input);
        prop_assert_eq!(kept(&input, &after) + after[place].len(), counts(&after).iter().sum::<usize>());
    }

    #[test]
    fn only_partitions_of_the_old_member_move_after_a_leave(input in equal_inputs(40), place in any::<prop::sample::Index>()) {
        prop_assume!(input.members.len() > 1);
        let assignment = sticky(&input);
        let mut members = owning(&input.members, &assignment);
        let gone = members.remove(place.index(members.len()));
        let input = AssignorInput { members, topics: input.topics };
        let after = sticky(&input);
        prop_assert_eq!(kept(&input, &after) + gone.owned.len(), counts(&after).iter().sum::<usize>());
    }

    #[test]
    fn a_member_never_loses_a_partition_to_one_with_more(input in inputs()) {
        let assignment = sticky(&input);
        for (partition, claimant) in claims(&input) {
            let holder = assignment.iter().position(|given| given.contains(&partition)).expect("every partition is assigned");
            prop_assert!(holder == claimant || assignment[claimant].len() >= assignment[holder].len(), "{:?}", partition);
        }
    }

    #[test]
    fn assignments_are_stable_after_members_with_other_subscriptions_joined(input in inputs(), joins in 1..4_usize) {
        let assignment = sticky(&input);
        let mut members = owning(&input.members, &assignment);
        members.extend((100..100 + joins).map(|i| member(name(i).as_str(), "t0 t2", "")));
        let input = AssignorInput::new(members, input.topics);
        let assignment = sticky(&input);
        let again = AssignorInput { members: owning(&input.members, &assignment), ..input.clone() };
        prop_assert_eq!(sticky(&again), assignment);
    }
}
