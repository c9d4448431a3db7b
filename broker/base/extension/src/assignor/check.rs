//! Checks the assignments that assignors return.

use levada_model::{MemberId, PartitionIndex};
use thiserror::Error;

use super::board::Board;
use super::{Assignment, AssignorInput, AssignorMember, TopicPartition};

/// An error in an assignment.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AssignmentError {
    /// The number of lists is not the number of members.
    #[error("the assignment has {got} lists for {expected} members")]
    Members {
        expected: usize,
        /// The number of lists.
        got: usize,
    },
    /// The partition is not in the input.
    #[error("member {member} got {}, which does not exist", show(partition))]
    Unknown { member: MemberId, partition: TopicPartition },
    /// The topic is not in the input, for assignments that use indexes.
    #[error("member {member} got partitions of topic {place}; there are {topics} topics")]
    UnknownTopic {
        member: MemberId,
        /// The index of the topic.
        place: u32,
        /// The number of topics.
        topics: usize,
    },
    /// The member does not subscribe to the topic.
    #[error("member {member} got {}, but does not subscribe to its topic", show(partition))]
    NotSubscribed { member: MemberId, partition: TopicPartition },
    /// The partition is assigned twice.
    #[error("{} was assigned to member {first} and to member {second}", show(partition))]
    Twice {
        partition: TopicPartition,
        first: MemberId,
        /// The second member, which may be the same.
        second: MemberId,
    },
    /// A subscribed partition is not assigned.
    #[error("{} was not assigned", show(partition))]
    Missing { partition: TopicPartition },
}

/// Reads and checks an assignment that identifies topics by their indexes in the input. It has a list for each member.
///
/// # Errors
/// As [`check_assignment`]; and if a topic index does not exist.
pub fn read_assignment(
    input: &AssignorInput,
    answer: impl ExactSizeIterator<Item = impl IntoIterator<Item = (u32, u32)>>,
) -> Result<Assignment, AssignmentError> {
    if answer.len() != input.members.len() {
        return Err(AssignmentError::Members { expected: input.members.len(), got: answer.len() });
    }
    let mut assignment = Assignment::with_capacity(answer.len());
    for (AssignorMember { member_id, .. }, list) in input.members.iter().zip(answer) {
        let mut partitions = Vec::new();
        for (topic_index, partition) in list {
            let Some(topic) = input.topics.get(topic_index as usize) else {
                let member = member_id.clone();
                let topics = input.topics.len();
                return Err(AssignmentError::UnknownTopic { member, place: topic_index, topics });
            };
            partitions.push(TopicPartition { topic: topic.topic, partition: PartitionIndex(partition) });
        }
        assignment.push(partitions);
    }
    check_assignment(input, &assignment)?;
    Ok(assignment)
}

/// Checks that an assignment contains every subscribed partition exactly once, each for a member that subscribes to its
/// topic, and nothing else.
///
/// # Errors
/// The first error, in the order of the assignment; missing partitions come last.
pub fn check_assignment(input: &AssignorInput, assignment: &Assignment) -> Result<(), AssignmentError> {
    if assignment.len() != input.members.len() {
        return Err(AssignmentError::Members { expected: input.members.len(), got: assignment.len() });
    }
    let board = Board::new(input);
    let mut owners = vec![None; board.partitions()];
    for (member, given) in assignment.iter().enumerate() {
        for partition in given.iter().copied() {
            let Some(slot) = board.slot_of(&partition) else {
                return Err(AssignmentError::Unknown { member: input.members[member].member_id.clone(), partition });
            };
            if !board.subscribes(member, board.topic_of[slot]) {
                return Err(AssignmentError::NotSubscribed {
                    member: input.members[member].member_id.clone(),
                    partition,
                });
            }
            if let Some(first) = owners[slot].replace(member) {
                let [first, second] = [first, member].map(|member| input.members[member].member_id.clone());
                return Err(AssignmentError::Twice { partition, first, second });
            }
        }
    }
    let mut slots = 0..board.partitions();
    match slots.find(|slot| owners[*slot].is_none() && !board.subscribers[board.topic_of[*slot]].is_empty()) {
        Some(slot) => Err(AssignmentError::Missing { partition: board.partitions[slot] }),
        None => Ok(()),
    }
}

fn show(partition: &TopicPartition) -> String {
    format!("partition {} of topic {}", partition.partition, partition.topic)
}
