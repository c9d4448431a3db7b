//! The keys of all records: a version that identifies the kind, the name of a group, and the fields of that kind.

use bytes::{BufMut, Bytes};
use levada_extension::TopicPartition;
use levada_model::{GroupName, MemberId, TopicId};

use super::wire::{Reader, put_partition, put_text};
use crate::CoordinatorRecord;

const OFFSET: u8 = 1;
const GROUP: u8 = 2;
const MEMBER: u8 = 3;
const CLASSIC_MEMBER: u8 = 4;
const START: u8 = 5;
const SETTINGS: u8 = 6;
const HEAD: u8 = 7;
const POSITION: u8 = 8;
const RUN: u8 = 9;
const ACCEPT: u8 = 10;
const SHARE_MEMBER: u8 = 11;

/// The number of slots must fit into the type of a slot.
const SLOTS_MAX: u32 = u32::MAX;

/// Which record of a group a key identifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Offset(TopicPartition),
    Group,
    Member(MemberId),
    ClassicMember(MemberId),
    Start(TopicId),
    Settings,
    Queue(QueueKey),
}

/// Which record of a queue a key identifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueueKey {
    Head,
    Position(TopicPartition),
    Run(u32),
    Accept(u32),
    Member(MemberId),
}

impl Key {
    /// The record with this key of a group. No value is a tombstone.
    pub(crate) fn record(self, group: &GroupName, value: Option<Bytes>) -> CoordinatorRecord {
        let mut key = vec![self.version()];
        put_text(&mut key, group.as_str());
        match self {
            Self::Group | Self::Settings | Self::Queue(QueueKey::Head) => {}
            Self::Offset(partition) | Self::Queue(QueueKey::Position(partition)) => put_partition(&mut key, partition),
            Self::Member(member) | Self::ClassicMember(member) | Self::Queue(QueueKey::Member(member)) => {
                put_text(&mut key, member.as_str());
            }
            Self::Start(topic) => key.put_slice(topic.0.as_bytes()),
            Self::Queue(QueueKey::Run(slot) | QueueKey::Accept(slot)) => key.put_u32(slot),
        }
        CoordinatorRecord { key: key.into(), value }
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the key.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(GroupName, Self), String> {
        let (&version, rest) = bytes.split_first().ok_or("the key is empty")?;
        if !(OFFSET..=SHARE_MEMBER).contains(&version) {
            return Err(format!("unknown key version {version}"));
        }
        let mut reader = Reader::new(rest);
        let group = reader.name(GroupName::new)?;
        let key = match version {
            OFFSET => Self::Offset(reader.partition()?),
            GROUP => Self::Group,
            MEMBER => Self::Member(reader.name(MemberId::new)?),
            CLASSIC_MEMBER => Self::ClassicMember(reader.name(MemberId::new)?),
            START => Self::Start(reader.topic_id()?),
            SETTINGS => Self::Settings,
            HEAD => Self::Queue(QueueKey::Head),
            POSITION => Self::Queue(QueueKey::Position(reader.partition()?)),
            RUN => Self::Queue(QueueKey::Run(read_slot(&mut reader)?)),
            ACCEPT => Self::Queue(QueueKey::Accept(read_slot(&mut reader)?)),
            _ => Self::Queue(QueueKey::Member(reader.name(MemberId::new)?)),
        };
        reader.end().map(|()| (group, key))
    }

    fn version(&self) -> u8 {
        match self {
            Self::Offset(_) => OFFSET,
            Self::Group => GROUP,
            Self::Member(_) => MEMBER,
            Self::ClassicMember(_) => CLASSIC_MEMBER,
            Self::Start(_) => START,
            Self::Settings => SETTINGS,
            Self::Queue(QueueKey::Head) => HEAD,
            Self::Queue(QueueKey::Position(_)) => POSITION,
            Self::Queue(QueueKey::Run(_)) => RUN,
            Self::Queue(QueueKey::Accept(_)) => ACCEPT,
            Self::Queue(QueueKey::Member(_)) => SHARE_MEMBER,
        }
    }
}

impl QueueKey {
    /// The record with this key of a queue. No value is a tombstone.
    pub(crate) fn record(self, queue: &GroupName, value: Option<Bytes>) -> CoordinatorRecord {
        Key::Queue(self).record(queue, value)
    }
}

fn read_slot(reader: &mut Reader<'_>) -> Result<u32, String> {
    let slot = reader.u32()?;
    if slot < SLOTS_MAX { Ok(slot) } else { Err(format!("slot {slot} is too high")) }
}

#[cfg(test)]
mod tests {
    use levada_model::PartitionIndex;
    use proptest::prelude::{any, proptest};
    use uuid::Uuid;

    use super::*;

    /// A key of each kind, in the order of their versions.
    fn keys(topic: u128, partition: u32, member: &str, slot: u32) -> Vec<Key> {
        let topic = TopicId(Uuid::from_u128(topic));
        let at = TopicPartition { topic, partition: PartitionIndex(partition) };
        let member = MemberId::new(member).expect("within the rule");
        let [new, classic] = [Key::Member(member.clone()), Key::ClassicMember(member.clone())];
        let of_queue = [
            QueueKey::Head,
            QueueKey::Position(at),
            QueueKey::Run(slot),
            QueueKey::Accept(slot),
            QueueKey::Member(member),
        ];
        [&[Key::Offset(at), Key::Group, new, classic, Key::Start(topic), Key::Settings][..], &of_queue.map(Key::Queue)]
            .concat()
    }

    proptest! {
        #[test]
        fn a_stored_key_is_read_back(
            group in "[a-zA-Z0-9_-]{1,249}", topic: u128, partition: u32, member in "[a-z0-9-]{1,36}",
            slot in 0..SLOTS_MAX,
        ) {
            let group = GroupName::new(&group).expect("within the rule");
            for key in keys(topic, partition, &member, slot) {
                assert_eq!(Key::decode(&key.clone().record(&group, None).key), Ok((group.clone(), key)));
            }
        }

        #[test]
        fn any_bytes_are_read_or_rejected(version in 0u8..13, bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            drop(Key::decode(&[&[version], &bytes[..]].concat()));
            drop(Key::decode(&[&[version, 0, 1, b'g'], &bytes[..]].concat()));
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let group = GroupName::new("g").expect("within the rule");
        let at = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 3];
        let member = [0, 1, b'm'];
        let slot = [0, 0, 1, 2];
        let fields: [&[u8]; 11] = [&at, &[], &member, &member, &at[..16], &[], &[], &at, &slot, &slot, &member];
        for ((version, key), fields) in (1..).zip(keys(258, 3, "m", 258)).zip(fields) {
            assert_eq!(key.record(&group, None).key, [&[version, 0, 1, b'g'], fields].concat());
        }
    }
}
