//! The client's positions in the partitions of a member: a cursor, and the topics by the numbers that reads have.

use std::collections::BTreeMap;

use levada_engine::{GroupCursor, GroupPart};
use levada_model::{Offset, PartitionIndex, TopicId, TopicName};

use super::super::backlog::{ClientPositions, Read};
use super::Partition;
use crate::cursor::encode_group;

/// The client's positions.
pub(super) struct MemberPositions {
    cursor: GroupCursor,
    topics: Vec<(TopicId, TopicName)>,
    /// The index of each partition in the cursor.
    index: BTreeMap<(TopicId, PartitionIndex), usize>,
    /// Positions that have changed, by the number of their topic and their index in the cursor.
    changed: Vec<(usize, usize)>,
}

impl MemberPositions {
    pub(super) fn new(cursor: GroupCursor) -> Self {
        let mut this = Self { cursor, topics: Vec::new(), index: BTreeMap::new(), changed: Vec::new() };
        this.build_index();
        this
    }

    fn build_index(&mut self) {
        let partitions =
            self.cursor.positions.iter().enumerate().map(|(at, position)| ((position.topic, position.partition), at));
        self.index = partitions.collect();
    }

    /// The positions as the engine needs them.
    pub(super) fn group_cursor(&self) -> &GroupCursor {
        &self.cursor
    }

    /// The names of the topics that have this number or a higher one.
    pub(super) fn topics_from(&self, number: usize) -> impl Iterator<Item = &TopicName> {
        self.topics[number..].iter().map(|(_, topic)| topic)
    }

    /// Sets the positions to the begin of these records, which the client gets next.
    pub(super) fn begin_reads(&mut self, cursor: GroupCursor, parts: Vec<GroupPart>) -> Vec<Read> {
        self.cursor = cursor;
        self.build_index();
        let reads = parts.into_iter().map(|part| self.begin_read(part)).collect();
        self.changed.clear();
        reads
    }

    fn begin_read(&mut self, part: GroupPart) -> Read {
        let known = self.topics.iter().position(|(id, _)| *id == part.topic_id);
        let topic = known.unwrap_or_else(|| {
            self.topics.push((part.topic_id, part.topic));
            self.topics.len() - 1
        });
        let read = Read { topic, fetched: part.fetched, text: None };
        self.set(topic, read.fetched.partition, read.begin());
        read
    }

    /// Returns the positions that have changed since the last call.
    pub(super) fn take_changed(&mut self) -> Vec<(Partition, Offset)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|(topic, at)| {
                let position = &self.cursor.positions[at];
                ((self.topics[topic].1.clone(), position.partition), position.next)
            })
            .collect()
    }
}

impl ClientPositions for MemberPositions {
    fn set(&mut self, topic: usize, partition: PartitionIndex, next: Offset) {
        let Some(at) = self.index.get(&(self.topics[topic].0, partition)).copied() else { return };
        let position = &mut self.cursor.positions[at];
        if position.next != next {
            position.next = next;
            if self.changed.last() != Some(&(topic, at)) {
                self.changed.push((topic, at));
            }
        }
    }

    fn cursor(&self) -> String {
        if self.cursor.positions.is_empty() { String::new() } else { encode_group(&self.cursor) }
    }
}
