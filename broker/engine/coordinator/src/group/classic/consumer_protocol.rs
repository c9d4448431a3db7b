//! The subscriptions and assignments of classic members with the protocol type `consumer` (KIP-496).
//!
//! Each begins with its version, and later versions only append fields. So those work too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use levada_model::{PartitionIndex, TopicName};

use crate::ClassicJoin;
use crate::records::wire::{Reader, put_text};

/// Other types, such as `connect`, have their own formats.
pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// Version 0, no partitions and no user data.
const EMPTY_ASSIGNMENT: &[u8] = &[0; 10];

/// Partitions by topic.
pub(super) type Partitions = BTreeMap<TopicName, BTreeSet<PartitionIndex>>;

impl ClassicJoin {
    /// The topics to which a consumer subscribes; empty for other members.
    pub fn topics(&self) -> BTreeSet<TopicName> {
        match self.protocols.first() {
            Some(first) if self.protocol_type == PROTOCOL_TYPE => {
                subscribed_topics(&first.metadata).unwrap_or_default()
            }
            _ => BTreeSet::new(),
        }
    }
}

/// The topics of a subscription, without invalid names. None if the bytes have another format.
pub(super) fn subscribed_topics(bytes: &[u8]) -> Option<BTreeSet<TopicName>> {
    let (mut reader, _) = open(bytes)?;
    read_topics(&mut reader)
}

/// The partitions that a subscription claims to own (KIP-429). None in version 0, and for another format.
pub(super) fn owned_partitions(bytes: &[u8]) -> Option<Partitions> {
    let (mut reader, version) = open(bytes)?;
    if version == 0 {
        return None;
    }
    read_topics(&mut reader)?;
    // The length of null is -1.
    let user_data_bytes = usize::try_from(reader.i32().ok()?).unwrap_or(0);
    reader.bytes(user_data_bytes).ok()?;
    read_partitions(&mut reader)
}

/// The partitions of an assignment, without invalid names. None if the bytes have another format.
pub(super) fn assigned_partitions(bytes: &[u8]) -> Option<Partitions> {
    let (mut reader, _) = open(bytes)?;
    read_partitions(&mut reader)
}

/// An assignment with other partitions, but the same version, user data and later fields. `original` is empty if the
/// leader has left the member out. None if it has another format.
pub(super) fn with_partitions(original: &[u8], partitions: &Partitions) -> Option<Bytes> {
    let (mut reader, version) = open(if original.is_empty() { EMPTY_ASSIGNMENT } else { original })?;
    read_partitions(&mut reader)?;
    let mut bytes = Vec::new();
    bytes.put_u16(version);
    bytes.put_u32(partitions.len().try_into().ok()?);
    for (topic, indexes) in partitions {
        put_text(&mut bytes, topic.as_str());
        bytes.put_u32(indexes.len().try_into().ok()?);
        indexes.iter().for_each(|index| bytes.put_u32(index.0));
    }
    bytes.put_slice(reader.rest());
    Some(bytes.into())
}

/// Reads the version.
fn open(bytes: &[u8]) -> Option<(Reader<'_>, u16)> {
    let mut reader = Reader::new(bytes);
    let version = reader.u16().ok()?;
    Some((reader, version))
}

fn read_topics(reader: &mut Reader<'_>) -> Option<BTreeSet<TopicName>> {
    let mut topics = BTreeSet::new();
    for _ in 0..reader.u32().ok()? {
        topics.extend(TopicName::new(reader.text().ok()?).ok());
    }
    Some(topics)
}

/// A client may name a topic several times.
fn read_partitions(reader: &mut Reader<'_>) -> Option<Partitions> {
    let mut partitions = Partitions::new();
    for _ in 0..reader.u32().ok()? {
        let topic = TopicName::new(reader.text().ok()?);
        let count = reader.u32().ok()?;
        let indexes: Vec<_> = (0..count).map(|_| reader.u32().ok().map(PartitionIndex)).collect::<Option<_>>()?;
        if let Ok(topic) = topic {
            partitions.entry(topic).or_default().extend(indexes);
        }
    }
    Some(partitions)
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
