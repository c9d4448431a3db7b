//! The cursor of a group's member.
//!
//! Body: the group's name with its length before it | for each topic, in order of id: its id (16 bytes) | its
//! partitions | the assignment epoch of each | the next offset of each.

use levada_engine::{AssignmentEpoch, GroupCursor, GroupPosition};
use levada_model::GroupName;

use super::envelope::{Reader, Writer};

const VERSION: u8 = 5;

/// The cursor of these positions, in any order, each partition named once.
pub(crate) fn encode_group(cursor: &GroupCursor) -> String {
    let mut positions = cursor.positions.clone();
    positions.sort_unstable_by_key(|position| (position.topic, position.partition));
    let mut text = Writer::new(VERSION, cursor.group.as_str().len() + 64);
    text.text(cursor.group.as_str());
    for of_topic in positions.chunk_by(|a, b| a.topic == b.topic) {
        text.id(of_topic[0].topic);
        text.partitions(&of_topic.iter().map(|position| position.partition).collect::<Vec<_>>());
        text.numbers(&of_topic.iter().map(|position| position.epoch.0.into()).collect::<Vec<_>>());
        text.offsets(&of_topic.iter().map(|position| position.next.0).collect::<Vec<_>>());
    }
    text.finish()
}

/// The positions of a cursor, by topic id and partition; none if the text is not a cursor of this broker.
pub(crate) fn decode_group(text: &str) -> Option<GroupCursor> {
    let mut cursor = Reader::open(text, VERSION)?;
    let group = GroupName::new(cursor.text()?).ok()?;
    let mut positions: Vec<GroupPosition> = Vec::new();
    while !cursor.is_at_end() {
        let topic = cursor.id()?;
        if positions.last().is_some_and(|before| before.topic >= topic) {
            return None;
        }
        let partitions = cursor.partitions().filter(|partitions| !partitions.is_empty())?;
        let epochs = cursor.numbers(partitions.len())?;
        let offsets = cursor.offsets(partitions.len())?;
        for ((partition, epoch), next) in partitions.into_iter().zip(epochs).zip(offsets) {
            let epoch = AssignmentEpoch(u32::try_from(epoch).ok()?);
            positions.push(GroupPosition { topic, partition, epoch, next });
        }
    }
    Some(GroupCursor { group, positions })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use levada_model::limits::{CURSOR_CHARS_MAX, JSON_INTEGER_MAX, PARTITIONS_MAX};
    use levada_model::{Offset, PartitionIndex, TopicId};
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::cursor::envelope::tests::{any_offsets, assert_round_trip, forged, is_rejected_if_changed};

    fn any_cursor() -> impl Strategy<Value = GroupCursor> {
        let partition = (0..3_u128, 0..PARTITIONS_MAX);
        // Consecutive partitions of one epoch, and others.
        let partition = prop_oneof![partition, (0..2_u128, 0..6_u32)];
        let epoch = prop_oneof![any::<u32>(), 7..9_u32];
        let positions = prop::collection::btree_map(partition, (epoch, 0..=JSON_INTEGER_MAX), 0..20);
        ("[a-zA-Z0-9_-]{1,30}", positions).prop_map(|(group, positions)| GroupCursor {
            group: GroupName::new(&group).expect("within the rule"),
            positions: positions
                .into_iter()
                .map(|((topic, partition), (epoch, next))| GroupPosition {
                    topic: TopicId(Uuid::from_u128(topic)),
                    partition: PartitionIndex(partition),
                    epoch: AssignmentEpoch(epoch),
                    next: Offset(next),
                })
                .collect(),
        })
    }

    proptest! {
        #[test]
        fn a_cursor_gives_back_its_positions_and_is_safe_in_addresses(cursor in any_cursor()) {
            assert_round_trip(&cursor, encode_group, decode_group);
        }

        #[test]
        fn the_order_of_positions_does_not_matter(cursor in any_cursor()) {
            let mut turned = cursor.clone();
            turned.positions.reverse();
            prop_assert_eq!(encode_group(&turned), encode_group(&cursor));
        }

        #[test]
        fn a_changed_cursor_is_rejected(cursor in any_cursor(), at: prop::sample::Index, with in "[A-Za-z0-9_-]") {
            is_rejected_if_changed(&encode_group(&cursor), at, &with, decode_group);
        }

        #[test]
        fn a_forged_cursor_is_none_or_names_each_partition_once_and_in_order(
            topics in prop::collection::vec((any::<[u8; 16]>(), prop::collection::vec(0..200_u8, 0..12)), 0..3),
        ) {
            let topics = topics.iter().flat_map(|(id, rest)| id.iter().chain(rest)).copied();
            let body: Vec<u8> = [1, b'g'].into_iter().chain(topics).collect();
            if let Some(cursor) = decode_group(&forged(VERSION, &body)) {
                prop_assert!(cursor.positions.is_sorted_by_key(|position| (position.topic, position.partition)));
                let partitions: BTreeSet<_> = cursor.positions.iter().map(|p| (p.topic, p.partition)).collect();
                prop_assert_eq!(partitions.len(), cursor.positions.len());
                assert_round_trip(&cursor, encode_group, decode_group);
            }
        }

        #[test]
        fn any_text_is_a_cursor_or_not_and_never_panics(text in "[A-Za-z0-9_-]{0,80}") {
            _ = decode_group(&text);
        }

        #[test]
        fn a_cursor_of_all_partitions_that_a_topic_may_have_fits_into_an_address(offsets in any_offsets()) {
            let positions = offsets.into_iter().zip(0..).map(|(next, partition)| GroupPosition {
                topic: TopicId(Uuid::max()),
                partition: PartitionIndex(partition),
                epoch: AssignmentEpoch(200_000_000 + partition / 100),
                next: Offset(next),
            });
            let positions = positions.collect();
            let group = GroupName::new(&"g".repeat(249)).expect("within the rule");
            let text = encode_group(&GroupCursor { group, positions });
            prop_assert!(text.len() <= CURSOR_CHARS_MAX, "{}", text.len());
        }
    }
}
