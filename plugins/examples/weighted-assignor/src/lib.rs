//! Assigns partitions to members in proportion to their weights: a machine with 16 cores can get four times as many as
//! one with
//! 4. Members keep the partitions that they own as far as their share allows, so that few partitions move.

use std::cmp::Ordering;
use std::collections::HashMap;

use levada_plugin::{Assignor, AssignorInput, Fault, Fields, Module, TopicPartition};
use serde::Deserialize;

/// The assignor, and its config.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WeightedAssignor {
    /// The weights of members, by their instance id.
    #[serde(default)]
    weights: HashMap<String, u32>,
    /// The weight of all others.
    #[serde(default = "one")]
    default_weight: u32,
}

fn one() -> u32 {
    1
}

impl Module for WeightedAssignor {
    type Config = Self;
    const FIELDS: Fields = Fields::empty();
    const CONFIG_SCHEMA: Option<&'static str> = Some(include_str!("../config.schema.json"));

    fn new(config: Self) -> Result<Self, String> {
        let has_zero = config.default_weight == 0 || config.weights.values().any(|weight| *weight == 0);
        if has_zero { Err("weights must be at least 1".to_owned()) } else { Ok(config) }
    }
}

impl Assignor for WeightedAssignor {
    fn assign(&self, input: &AssignorInput) -> Result<Vec<Vec<TopicPartition>>, Fault> {
        let mut lists = vec![Vec::new(); input.members.len()];
        for topic in 0..u32::try_from(input.topics.len()).expect("indexes of topics are u32") {
            self.assign_topic(input, topic, &mut lists);
        }
        Ok(lists)
    }
}

impl WeightedAssignor {
    fn assign_topic(&self, input: &AssignorInput, topic: u32, lists: &mut [Vec<TopicPartition>]) {
        let partitions = &input.topics[topic as usize].partitions;
        let partitions: Vec<_> =
            partitions.iter().map(|of| TopicPartition { topic, partition: of.partition }).collect();
        let mut readers = self.readers(input, topic, lists);
        if readers.is_empty() {
            return;
        }
        for _ in &partitions {
            readers.iter_mut().min_by(|one, other| one.compare(other)).expect("not empty").share += 1;
        }
        let mut moved = Vec::new();
        for partition in partitions {
            let owner = readers
                .iter_mut()
                .find(|reader| reader.share > 0 && input.members[reader.member].owned.contains(&partition));
            match owner {
                Some(owner) => owner.assign(partition, lists),
                None => moved.push(partition),
            }
        }
        for partition in moved {
            let reader = readers.iter_mut().find(|reader| reader.share > 0);
            reader.expect("the sum of the shares is the number of partitions").assign(partition, lists);
        }
    }

    /// Returns the members that subscribe to a topic, with the number of partitions that they already have.
    fn readers(&self, input: &AssignorInput, topic: u32, lists: &[Vec<TopicPartition>]) -> Vec<Reader> {
        let members = input.members.iter().enumerate().filter(|(_, member)| member.subscribed.contains(&topic));
        let readers = members.map(|(index, member)| Reader {
            member: index,
            weight: *member.instance_id.as_ref().and_then(|id| self.weights.get(id)).unwrap_or(&self.default_weight),
            before: lists[index].len(),
            owned: member.owned.iter().filter(|owned| owned.topic == topic).count(),
            share: 0,
        });
        readers.collect()
    }
}

/// A member that subscribes to the topic that is being assigned.
struct Reader {
    member: usize,
    weight: u32,
    /// The number of its partitions of other topics.
    before: usize,
    /// The number of partitions of this topic that it owns.
    owned: usize,
    /// The number of partitions of this topic that it still gets.
    share: usize,
}

impl Reader {
    fn assign(&mut self, partition: TopicPartition, lists: &mut [Vec<TopicPartition>]) {
        self.share -= 1;
        lists[self.member].push(partition);
    }

    /// The smaller of two readers gets the next partition: the one that has fewer partitions for its weight, or if
    /// these are equal, the one that can keep a partition which it owns.
    fn compare(&self, other: &Self) -> Ordering {
        let one = (self.before + self.share + 1) as u128 * u128::from(other.weight);
        let another = (other.before + other.share + 1) as u128 * u128::from(self.weight);
        one.cmp(&another).then((self.share >= self.owned).cmp(&(other.share >= other.owned)))
    }
}

levada_plugin::export!(WeightedAssignor: assignor);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{assign, module};
    use levada_plugin::{AssignorInput, Member, Partition, Topic, TopicPartition};

    use super::WeightedAssignor;

    fn member(id: &str, subscribed: &[u32]) -> Member {
        Member {
            member_id: format!("member-{id}"),
            instance_id: Some(id.to_owned()),
            subscribed: subscribed.to_vec(),
            owned: vec![],
        }
    }

    fn topic(name: &str, partitions: u32) -> Topic {
        let partitions = (0..partitions).map(|partition| Partition { partition, lag: None }).collect();
        Topic { topic_id: format!("id of {name}"), name: name.to_owned(), partitions }
    }

    fn partitions(partitions: &[u32]) -> Vec<TopicPartition> {
        partitions.iter().map(|partition| TopicPartition { topic: 0, partition: *partition }).collect()
    }

    fn counts(lists: &[Vec<TopicPartition>]) -> Vec<usize> {
        lists.iter().map(Vec::len).collect()
    }

    /// Sets the partitions that the members own.
    fn owning(mut input: AssignorInput, lists: Vec<Vec<TopicPartition>>) -> AssignorInput {
        input.members.iter_mut().zip(lists).for_each(|(member, list)| member.owned = list);
        input
    }

    fn weighted(config: &str) -> WeightedAssignor {
        module(config).expect("a config")
    }

    #[test]
    fn shares_follow_the_weights() {
        let weighted = weighted(r#"{"weights":{"big":4,"middle":2}}"#);
        let members = vec![member("big", &[0]), member("middle", &[0]), member("small", &[0])];
        let input = AssignorInput { members, topics: vec![topic("orders", 14)] };
        assert_eq!(counts(&assign(&weighted, &input)), [8, 4, 2]);
    }

    #[test]
    fn without_weights_shares_are_even_over_all_topics() {
        let members = vec![member("a", &[0, 1, 2]), member("b", &[0, 1, 2])];
        let topics = vec![topic("x", 1), topic("y", 1), topic("z", 2)];
        assert_eq!(counts(&assign(&weighted("{}"), &AssignorInput { members, topics })), [2, 2]);
    }

    #[test]
    fn only_readers_of_a_topic_get_its_partitions() {
        let members = vec![member("a", &[0]), member("b", &[1]), member("c", &[]), member("d", &[0, 1])];
        let topics = vec![topic("x", 5), topic("y", 3), topic("unread", 2)];
        assert_eq!(counts(&assign(&weighted("{}"), &AssignorInput { members, topics })), [3, 3, 0, 2]);
    }

    #[test]
    fn nothing_moves_while_nothing_changes() {
        let weighted = weighted(r#"{"weights":{"big":3}}"#);
        let members = vec![member("a", &[0, 1]), member("big", &[0, 1]), member("c", &[0])];
        let input = AssignorInput { members, topics: vec![topic("x", 7), topic("y", 5)] };
        let first = assign(&weighted, &input);
        assert_eq!(assign(&weighted, &owning(input, first.clone())), first);
    }

    #[test]
    fn an_uneven_partition_stays_with_its_owner() {
        let mut members = vec![member("a", &[0]), member("b", &[0])];
        (members[0].owned, members[1].owned) = (partitions(&[1]), partitions(&[0, 2]));
        let input = AssignorInput { members, topics: vec![topic("x", 3)] };
        assert_eq!(assign(&weighted("{}"), &input), [partitions(&[1]), partitions(&[0, 2])]);
    }

    #[test]
    fn a_new_member_gets_its_share_and_the_others_keep_the_rest() {
        let weighted = weighted("{}");
        let two = AssignorInput { members: vec![member("a", &[0]), member("b", &[0])], topics: vec![topic("x", 6)] };
        let first = assign(&weighted, &two);
        let mut three = owning(two, first.clone());
        three.members.insert(0, member("0", &[0]));
        let second = assign(&weighted, &three);
        assert_eq!(counts(&second), [2, 2, 2]);
        for (before, after) in first.iter().zip(&second[1..]) {
            assert!(after.iter().all(|partition| before.contains(partition)), "{after:?} were its own");
        }
    }

    #[test]
    fn a_partition_that_two_members_report_as_owned_goes_to_one() {
        let mut members = vec![member("a", &[0]), member("b", &[0])];
        members.iter_mut().for_each(|member| member.owned = partitions(&[1]));
        let input = AssignorInput { members, topics: vec![topic("x", 2)] };
        assert_eq!(assign(&weighted("{}"), &input), [partitions(&[1]), partitions(&[0])]);
    }

    #[test]
    fn a_weight_of_zero_is_rejected() {
        for config in [r#"{"default_weight":0}"#, r#"{"weights":{"a":0}}"#, r#"{"weight":1}"#] {
            assert!(module::<WeightedAssignor>(config).is_err(), "{config}");
        }
    }
}
