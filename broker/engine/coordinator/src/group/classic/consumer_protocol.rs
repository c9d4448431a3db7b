//! Reads the subscriptions and assignments of classic members with the protocol type `consumer` (KIP-496).
//!
//! After its version, each has a list that no version has changed. Nothing after that list is read, so later versions
//! work too.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{PartitionIndex, TopicName};

use crate::records::wire::Reader;

/// Other types, such as `connect`, have their own formats.
pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// The topics of a subscription, without invalid names. None if the bytes have another format.
pub(super) fn subscribed_topics(bytes: &[u8]) -> Option<BTreeSet<TopicName>> {
    let (mut reader, count) = open_list(bytes)?;
    let mut topics = BTreeSet::new();
    for _ in 0..count {
        topics.extend(TopicName::new(reader.text().ok()?).ok());
    }
    Some(topics)
}

/// The partitions of an assignment, without invalid names. None if the bytes have another format.
pub(super) fn assigned_partitions(bytes: &[u8]) -> Option<BTreeMap<TopicName, BTreeSet<PartitionIndex>>> {
    let (mut reader, count) = open_list(bytes)?;
    let mut assigned = BTreeMap::new();
    for _ in 0..count {
        let topic = TopicName::new(reader.text().ok()?);
        let count = reader.u32().ok()?;
        let partitions = (0..count).map(|_| reader.u32().ok().map(PartitionIndex)).collect::<Option<_>>()?;
        assigned.extend(topic.ok().zip(Some(partitions)));
    }
    Some(assigned)
}

/// Reads the version and the length of the list.
fn open_list(bytes: &[u8]) -> Option<(Reader<'_>, u32)> {
    let mut reader = Reader::new(bytes);
    let _version = reader.u16().ok()?;
    let count = reader.u32().ok()?;
    Some((reader, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_of_any_version_is_read_and_a_cut_one_is_not() {
        let bytes = b"\0\x63\0\0\0\x03\0\x01b\0\x01?\0\x01a";
        let topics = subscribed_topics(&[&bytes[..], b"later fields"].concat()).expect("a subscription");
        assert_eq!(topics.iter().map(TopicName::as_str).collect::<Vec<_>>(), ["a", "b"]);
        assert!((0..bytes.len()).all(|length| subscribed_topics(&bytes[..length]).is_none()));
    }

    #[test]
    fn lists_end_with_the_bytes_whatever_length_they_declare() {
        assert_eq!(subscribed_topics(b"\0\0\xff\xff\xff\xff\0\x01a"), None);
        assert_eq!(assigned_partitions(b"\0\0\0\0\0\x01\0\x01a\xff\xff\xff\xff\0\0\0\0"), None);
    }
}
