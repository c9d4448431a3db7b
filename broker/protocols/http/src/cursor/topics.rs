//! The cursor of one whole topic, or of several.
//!
//! Body: for each topic, in order of id: its id (16 bytes) | its partitions | the next offset of each.

use levada_engine::Positions;

use super::envelope::{Reader, Writer};

const VERSION: u8 = 4;

/// The cursor of these positions, whose partitions are in order of number.
pub(crate) fn encode_topic(positions: &Positions) -> String {
    encode([positions])
}

/// The cursor of these topics in any order, each named once; the partitions of each are in order of number.
pub(crate) fn encode_topics(topics: &[Positions]) -> String {
    let mut topics: Vec<_> = topics.iter().collect();
    topics.sort_unstable_by_key(|positions| positions.topic_id);
    encode(topics)
}

/// The positions of a cursor of one topic; none if the text is not a cursor of this broker.
pub(crate) fn decode_topic(text: &str) -> Option<Positions> {
    let mut topics = decode_topics(text)?;
    if topics.len() == 1 { topics.pop() } else { None }
}

/// The topics of a cursor, by id; none if the text is not a cursor of this broker.
pub(crate) fn decode_topics(text: &str) -> Option<Vec<Positions>> {
    let mut cursor = Reader::open(text, VERSION)?;
    let mut topics: Vec<Positions> = Vec::new();
    while !cursor.is_at_end() {
        let topic_id = cursor.id()?;
        if topics.last().is_some_and(|before| before.topic_id >= topic_id) {
            return None;
        }
        let partitions = cursor.partitions()?;
        let offsets = cursor.offsets(partitions.len())?;
        topics.push(Positions { topic_id, next: partitions.into_iter().zip(offsets).collect() });
    }
    Some(topics)
}

fn encode<'a>(topics: impl IntoIterator<Item = &'a Positions>) -> String {
    let mut cursor = Writer::new(VERSION, 64);
    for positions in topics {
        let (partitions, offsets): (Vec<_>, Vec<_>) = positions.next.iter().map(|(at, next)| (*at, next.0)).unzip();
        cursor.id(positions.topic_id);
        cursor.partitions(&partitions);
        cursor.offsets(&offsets);
    }
    cursor.finish()
}

#[cfg(test)]
mod tests {
    use levada_model::limits::{CURSOR_CHARS_MAX, JSON_INTEGER_MAX, PARTITIONS_MAX};
    use levada_model::{Offset, PartitionIndex, TopicId};
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::cursor::envelope::tests::{any_offsets, assert_round_trip, forged, is_rejected_if_changed};

    fn any_positions() -> impl Strategy<Value = Positions> {
        let partition = prop_oneof![0..PARTITIONS_MAX, 0..200_u32];
        let next = prop::collection::btree_map(partition, 0..=JSON_INTEGER_MAX, 0..150);
        (any::<u128>(), next).prop_map(|(id, next)| Positions {
            topic_id: TopicId(Uuid::from_u128(id)),
            next: next.into_iter().map(|(partition, offset)| (PartitionIndex(partition), Offset(offset))).collect(),
        })
    }

    fn any_topics() -> impl Strategy<Value = Vec<Positions>> {
        prop::collection::vec(any_positions(), 0..4).prop_map(|mut topics| {
            topics.sort_by_key(|positions| positions.topic_id);
            topics.dedup_by_key(|positions| positions.topic_id);
            topics
        })
    }

    proptest! {
        #[test]
        fn a_cursor_gives_back_its_topics_and_is_safe_in_addresses(topics in any_topics()) {
            assert_round_trip(&topics, |topics| encode_topics(topics), decode_topics);
            for positions in &topics {
                assert_round_trip(positions, encode_topic, decode_topic);
            }
            prop_assert!(topics.len() == 1 || decode_topic(&encode_topics(&topics)).is_none());
        }

        #[test]
        fn a_changed_cursor_is_rejected(topics in any_topics(), at: prop::sample::Index, with in "[A-Za-z0-9_-]") {
            is_rejected_if_changed(&encode_topics(&topics), at, &with, decode_topics);
        }

        #[test]
        fn any_text_is_a_cursor_or_not_and_never_panics(text in "[A-Za-z0-9_-]{0,80}") {
            _ = decode_topics(&text);
        }

        #[test]
        fn any_body_is_a_cursor_or_not_and_never_panics(id: [u8; 16], rest in prop::collection::vec(0..200_u8, 0..40)) {
            _ = decode_topics(&forged(VERSION, &[&id[..], &rest].concat()));
        }

        #[test]
        fn a_cursor_of_all_partitions_that_a_topic_may_have_fits_into_an_address(offsets in any_offsets()) {
            let next = offsets.into_iter().zip(0..).map(|(offset, at)| (PartitionIndex(at), Offset(offset))).collect();
            let text = encode_topic(&Positions { topic_id: TopicId(Uuid::max()), next });
            prop_assert!(text.len() <= CURSOR_CHARS_MAX, "{}", text.len());
        }
    }
}
