//! Kafka's range and round robin assignors, which ignore the present owners.

use super::board::Board;
use super::{Assignment, AssignorInput};

/// Kafka's `RangeAssignor`: each subscriber gets a consecutive range of each topic's partitions, in the order of the
/// members. If the numbers are not equal, the first ranges have one partition more. Topics with the same subscribers
/// and the same number of partitions have the same ranges. So a member owns the same partition numbers of each, as
/// joins by key need.
pub(super) fn share_ranges(input: &AssignorInput) -> Assignment {
    let board = Board::new(input);
    let mut owners = vec![None; board.partitions()];
    for topic in 0..board.topics() {
        let subscribers = &board.subscribers[topic];
        let mut slots = board.slots_of[topic].iter();
        for (rank, member) in subscribers.iter().enumerate() {
            let longer = usize::from(rank < board.slots_of[topic].len() % subscribers.len());
            let run = board.slots_of[topic].len() / subscribers.len() + longer;
            slots.by_ref().take(run).for_each(|slot| owners[*slot] = Some(*member));
        }
    }
    board.assignment(|slot| owners[slot])
}

/// Kafka's `RoundRobinAssignor`: all partitions of all topics, in order, go to the members in turn. Members that do not
/// subscribe to the topic are skipped. The distribution is even if all members have the same subscriptions.
pub(super) fn share_round_robin(input: &AssignorInput) -> Assignment {
    let board = Board::new(input);
    let mut next_member = 0;
    let mut owners = vec![None; board.partitions()];
    for topic in 0..board.topics() {
        let subscribers = &board.subscribers[topic];
        for slot in &board.slots_of[topic] {
            let next = subscribers.partition_point(|member| *member < next_member);
            owners[*slot] = subscribers.get(next).or(subscribers.first()).copied();
            next_member = owners[*slot].map_or(next_member, |member| member + 1);
        }
    }
    board.assignment(|slot| owners[slot])
}
