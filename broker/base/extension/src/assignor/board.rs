//! The input of an assignor with indexes instead of ids, so that the algorithms work with small numbers.

use std::collections::HashMap;

use levada_model::TopicId;

use super::{Assignment, AssignorInput, TopicPartition};

/// The index of a member in the input.
pub(super) type Member = usize;
/// The index of a topic in the input.
pub(super) type Topic = usize;
/// The index of a partition among all partitions of the input.
pub(super) type PartitionSlot = usize;

/// Members, topics and partitions by their indexes. Duplicates in the input count once.
pub(super) struct Board {
    pub(super) partitions: Vec<TopicPartition>,
    slots: HashMap<TopicPartition, PartitionSlot>,
    pub(super) topic_of: Vec<Topic>,
    pub(super) members: usize,
    /// The subscribers of each topic, in the order of the members.
    pub(super) subscribers: Vec<Vec<Member>>,
    /// The partitions of each topic, in order.
    pub(super) slots_of: Vec<Vec<PartitionSlot>>,
}

impl Board {
    pub(super) fn new(input: &AssignorInput) -> Self {
        let mut topics: HashMap<TopicId, Topic> = HashMap::with_capacity(input.topics.len());
        let mut board = Self {
            partitions: Vec::new(),
            slots: HashMap::new(),
            topic_of: Vec::new(),
            members: input.members.len(),
            subscribers: vec![Vec::new(); input.topics.len()],
            slots_of: vec![Vec::new(); input.topics.len()],
        };
        for (index, topic) in input.topics.iter().enumerate() {
            let first = *topics.entry(topic.topic).or_insert(index);
            for partition in &topic.partitions {
                board.add(first, TopicPartition { topic: topic.topic, partition: partition.partition });
            }
        }
        for (member, described) in input.members.iter().enumerate() {
            for topic in described.subscribed.iter().filter_map(|id| topics.get(id)) {
                // The members are in order, so a duplicate is always the last one in the list.
                if board.subscribers[*topic].last() != Some(&member) {
                    board.subscribers[*topic].push(member);
                }
            }
        }
        board
    }

    fn add(&mut self, topic: Topic, partition: TopicPartition) {
        let slot = self.partitions.len();
        if *self.slots.entry(partition).or_insert(slot) == slot {
            self.partitions.push(partition);
            self.topic_of.push(topic);
            self.slots_of[topic].push(slot);
        }
    }

    pub(super) fn topics(&self) -> usize {
        self.subscribers.len()
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn slot_of(&self, partition: &TopicPartition) -> Option<PartitionSlot> {
        self.slots.get(partition).copied()
    }

    pub(super) fn subscribes(&self, member: Member, topic: Topic) -> bool {
        self.subscribers[topic].binary_search(&member).is_ok()
    }

    /// The assignment that gives each partition to its owner. The lists have the order of the input.
    pub(super) fn assignment(&self, owner: impl Fn(PartitionSlot) -> Option<Member>) -> Assignment {
        let mut assignment = vec![Vec::new(); self.members];
        for (slot, partition) in self.partitions.iter().enumerate() {
            if let Some(member) = owner(slot) {
                assignment[member].push(*partition);
            }
        }
        assignment
    }
}
