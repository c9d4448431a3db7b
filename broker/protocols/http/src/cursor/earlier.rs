//! Cursors of earlier versions of the broker, which clients may still have.
//!
//! A partition is written as the difference to the partition before it, minus 1 (the first one: its number).

use levada_engine::{AssignmentEpoch, GroupCursor, GroupPosition, Positions};
use levada_model::{GroupName, Offset};

use super::envelope::Reader;

const TOPIC_VERSION: u8 = 1;
const TOPICS_VERSION: u8 = 2;
const GROUP_VERSION: u8 = 3;

/// A cursor of one topic: its id (16 bytes) | for each partition its number and its next offset.
pub(super) fn decode_topic(text: &str) -> Option<Positions> {
    let mut cursor = Reader::open(text, TOPIC_VERSION)?;
    let topic_id = cursor.id()?;
    let mut next = Vec::new();
    let mut least = 0;
    while !cursor.is_at_end() {
        next.push((cursor.partition(&mut least)?, cursor.offset()?));
    }
    Some(Positions { topic_id, next })
}

/// A cursor of several topics: for each, in order of id, its id (16 bytes) | how many partitions follow | for each its
/// number and its next offset.
pub(super) fn decode_topics(text: &str) -> Option<Vec<Positions>> {
    let mut cursor = Reader::open(text, TOPICS_VERSION)?;
    let mut topics: Vec<Positions> = Vec::new();
    while !cursor.is_at_end() {
        let topic_id = cursor.id()?;
        if topics.last().is_some_and(|before| before.topic_id >= topic_id) {
            return None;
        }
        let mut next = Vec::new();
        let mut least = 0;
        for _ in 0..cursor.number()? {
            next.push((cursor.partition(&mut least)?, cursor.offset()?));
        }
        topics.push(Positions { topic_id, next });
    }
    Some(topics)
}

/// A cursor of a group's member: the group's name with its length before it | for each topic, in order of id: its id
/// (16 bytes)
/// | how many runs of consecutive partitions of one assignment epoch follow | for each run: the number of its first partition,
/// how many follow it, the epoch, and the next offset of each partition, as the difference to that of the partition
/// before.
pub(super) fn decode_group(text: &str) -> Option<GroupCursor> {
    let mut cursor = Reader::open(text, GROUP_VERSION)?;
    let group = GroupName::new(cursor.text()?).ok()?;
    let mut positions: Vec<GroupPosition> = Vec::new();
    while !cursor.is_at_end() {
        let topic = cursor.id()?;
        if positions.last().is_some_and(|before| before.topic >= topic) {
            return None;
        }
        let runs = cursor.number()?;
        let mut least = 0;
        let mut next = Offset(0);
        for _ in 0..runs {
            let mut partition = cursor.partition(&mut least)?;
            let more = cursor.number()?;
            let epoch = AssignmentEpoch(u32::try_from(cursor.number()?).ok()?);
            next = cursor.offset_from(next)?;
            positions.push(GroupPosition { topic, partition, epoch, next });
            for _ in 0..more {
                partition = cursor.next_partition(&mut least)?;
                next = cursor.offset_from(next)?;
                positions.push(GroupPosition { topic, partition, epoch, next });
            }
        }
        if positions.last().is_none_or(|last| last.topic != topic) {
            return None;
        }
    }
    Some(GroupCursor { group, positions })
}

#[cfg(test)]
mod tests {
    use levada_model::{PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::cursor;

    fn positions(topic: u128, next: &[(u32, u64)]) -> Positions {
        let next = next.iter().map(|(partition, offset)| (PartitionIndex(*partition), Offset(*offset)));
        Positions { topic_id: TopicId(Uuid::from_u128(topic)), next: next.collect() }
    }

    #[test]
    fn cursors_of_earlier_versions_are_accepted() {
        let one = cursor::decode_topic("AQAAAAAAAAAAAAAAAAAAAAEABQKsAr9WGvo");
        assert_eq!(one, Some(positions(1, &[(0, 5), (3, 300)])));
        let two = cursor::decode_topics("AgAAAAAAAAAAAAAAAAAAAAEBAAUAAAAAAAAAAAAAAAAAAAACAgEHAAilh5ta");
        assert_eq!(two, Some(vec![positions(1, &[(0, 5)]), positions(2, &[(1, 7), (2, 8)])]));
        let member = cursor::decode_group("AwFnAAAAAAAAAAAAAAAAAAAAAQIAAQkKAwIACtIE-Ut3-Q").expect("a cursor");
        let found = member.positions.iter().map(|at| (at.partition.0, at.epoch.0, at.next.0)).collect::<Vec<_>>();
        assert_eq!((member.group.as_str(), found), ("g", vec![(0, 9, 5), (1, 9, 3), (4, 10, 300)]));
    }
}
