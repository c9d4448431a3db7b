//! A member of a group, with the partitions that it owns or waits for.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use levada_extension::TopicPartition;
use levada_model::{InstanceId, MemberId, PartitionIndex, Timestamp, TopicName};

use super::wire::{Reader, put_text};
use crate::{AssignmentEpoch, Generation, Start};

const VERSION: u8 = 1;
/// The version for members with the protocol of KIP-848.
const OF_CONSUMER: u8 = 2;
/// Added to either version if the name of a principal follows.
const WITH_PRINCIPAL: u8 = 2;

const EARLIEST: u8 = 0;
const LATEST: u8 = 1;
const TIME: u8 = 2;

const OWNED: u8 = 0;
const REVOKING: u8 = 1;
const PENDING: u8 = 2;

/// A member: its last join, and its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    pub(crate) instance_id: Option<InstanceId>,
    /// The ids of earlier processes with the same instance id, the oldest first. Their number is limited.
    pub(crate) replaced: Vec<MemberId>,
    pub(crate) client: String,
    /// The only principal that may use it, if there is one.
    pub(crate) principal: Option<Arc<str>>,
    pub(crate) topics: Vec<TopicName>,
    pub(crate) assignor: Arc<str>,
    pub(crate) session_timeout_ms: u64,
    pub(crate) rebalance_timeout_ms: u64,
    pub(crate) max_poll_interval_ms: u64,
    pub(crate) start: Start,
    pub(crate) partitions: BTreeMap<TopicPartition, MemberPartition>,
    /// The state of a Kafka consumer, or `None` for a member over HTTP.
    pub(crate) consumer: Option<Box<ConsumerRecord>>,
}

/// What only a member with the protocol of KIP-848 has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerRecord {
    pub(crate) epoch: Generation,
    /// The epoch that the member still has if the response with `epoch` was lost.
    pub(crate) previous_epoch: Generation,
    /// Whether a static member has stopped, so that another process may use its instance id.
    pub(crate) is_paused: bool,
    pub(crate) host: String,
    /// A regular expression for topics; empty for none.
    pub(crate) pattern: String,
    /// The member named this many of its topics, which come first. The others match `pattern`.
    pub(crate) named_topics: u16,
}

/// A partition of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberPartition {
    /// The topic's name, which responses to the member contain.
    pub(crate) topic: TopicName,
    pub(crate) ownership: Ownership,
}

/// Whether a member owns a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// The member owns the partition.
    Owned(AssignmentEpoch),
    /// The member owns the partition and must release it.
    Revoking(AssignmentEpoch),
    /// The member will own the partition when its present owner has released it.
    Pending,
}

impl Ownership {
    /// The generation in which the member became the owner; `None` if it is not the owner yet.
    pub(crate) fn epoch(self) -> Option<AssignmentEpoch> {
        match self {
            Self::Owned(epoch) | Self::Revoking(epoch) => Some(epoch),
            Self::Pending => None,
        }
    }
}

impl MemberRecord {
    /// The topics that the member has named, and those that only match its regular expression.
    pub(crate) fn split_topics(&self) -> (&[TopicName], &[TopicName]) {
        let named = self.consumer.as_ref().map_or(usize::MAX, |consumer| consumer.named_topics.into());
        self.topics.split_at(named.min(self.topics.len()))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let version = if self.consumer.is_some() { OF_CONSUMER } else { VERSION };
        let mut bytes = vec![if self.principal.is_some() { version + WITH_PRINCIPAL } else { version }];
        put_text(&mut bytes, self.instance_id.as_ref().map_or("", InstanceId::as_str));
        bytes.put_u8(u8::try_from(self.replaced.len()).expect("their number is limited"));
        self.replaced.iter().for_each(|id| put_text(&mut bytes, id.as_str()));
        put_text(&mut bytes, &self.client);
        bytes.put_u16(u16::try_from(self.topics.len()).expect("subscriptions are limited"));
        self.topics.iter().for_each(|topic| put_text(&mut bytes, topic.as_str()));
        put_text(&mut bytes, &self.assignor);
        bytes.put_u64(self.session_timeout_ms);
        bytes.put_u64(self.rebalance_timeout_ms);
        bytes.put_u64(self.max_poll_interval_ms);
        put_start(&mut bytes, self.start);
        put_partitions(&mut bytes, &self.partitions);
        if let Some(consumer) = &self.consumer {
            bytes.put_u32(consumer.epoch.0);
            bytes.put_u32(consumer.previous_epoch.0);
            bytes.put_u8(consumer.is_paused.into());
            put_text(&mut bytes, &consumer.host);
            put_text(&mut bytes, &consumer.pattern);
            bytes.put_u16(consumer.named_topics);
        }
        if let Some(principal) = &self.principal {
            put_text(&mut bytes, principal);
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (mut reader, version) = Reader::open_up_to(bytes, OF_CONSUMER + WITH_PRINCIPAL)?;
        let is_consumer = [OF_CONSUMER, OF_CONSUMER + WITH_PRINCIPAL].contains(&version);
        let record = Self {
            instance_id: reader.optional_name(InstanceId::new)?,
            replaced: (0..reader.u8()?).map(|_| reader.name(MemberId::new)).collect::<Result<_, _>>()?,
            client: reader.text()?.to_owned(),
            topics: (0..reader.u16()?).map(|_| reader.name(TopicName::new)).collect::<Result<_, _>>()?,
            assignor: reader.text()?.into(),
            session_timeout_ms: reader.u64()?,
            rebalance_timeout_ms: reader.u64()?,
            max_poll_interval_ms: reader.u64()?,
            start: read_start(&mut reader)?,
            partitions: read_partitions(&mut reader)?,
            consumer: is_consumer.then(|| read_consumer(&mut reader)).transpose()?,
            principal: (version > OF_CONSUMER).then(|| reader.text()).transpose()?.map(Arc::from),
        };
        reader.end()?;
        Ok(record)
    }
}

/// Writes a start with its time.
pub(super) fn put_start(bytes: &mut Vec<u8>, start: Start) {
    let (kind, time) = match start {
        Start::Earliest => (EARLIEST, 0),
        Start::Latest => (LATEST, 0),
        Start::Time(time) => (TIME, time.0),
    };
    bytes.put_u8(kind);
    bytes.put_i64(time);
}

/// Reads what [`put_start`] writes.
pub(super) fn read_start(reader: &mut Reader<'_>) -> Result<Start, String> {
    let kind = reader.u8()?;
    let time = Timestamp(reader.i64()?);
    match kind {
        EARLIEST => Ok(Start::Earliest),
        LATEST => Ok(Start::Latest),
        TIME => Ok(Start::Time(time)),
        other => Err(format!("unknown start {other}")),
    }
}

fn read_consumer(reader: &mut Reader<'_>) -> Result<Box<ConsumerRecord>, String> {
    Ok(Box::new(ConsumerRecord {
        epoch: Generation(reader.u32()?),
        previous_epoch: Generation(reader.u32()?),
        is_paused: reader.u8()? != 0,
        host: reader.text()?.to_owned(),
        pattern: reader.text()?.to_owned(),
        named_topics: reader.u16()?,
    }))
}

fn put_partitions(bytes: &mut Vec<u8>, partitions: &BTreeMap<TopicPartition, MemberPartition>) {
    let list: Vec<_> = partitions.iter().collect();
    let by_topic: Vec<_> = list.chunk_by(|a, b| a.0.topic == b.0.topic).collect();
    bytes.put_u16(u16::try_from(by_topic.len()).expect("subscriptions are limited"));
    for partitions in by_topic {
        let (first, entry) = partitions[0];
        bytes.put_slice(first.topic.0.as_bytes());
        put_text(bytes, entry.topic.as_str());
        bytes.put_u32(u32::try_from(partitions.len()).expect("partitions are limited"));
        for (partition, entry) in partitions {
            let (kind, epoch) = match entry.ownership {
                Ownership::Owned(epoch) => (OWNED, epoch),
                Ownership::Revoking(epoch) => (REVOKING, epoch),
                Ownership::Pending => (PENDING, AssignmentEpoch::default()),
            };
            bytes.put_u32(partition.partition.0);
            bytes.put_u8(kind);
            bytes.put_u32(epoch.0);
        }
    }
}

fn read_partitions(reader: &mut Reader<'_>) -> Result<BTreeMap<TopicPartition, MemberPartition>, String> {
    let mut partitions = BTreeMap::new();
    for _ in 0..reader.u16()? {
        let id = reader.topic_id()?;
        let topic = reader.name(TopicName::new)?;
        for _ in 0..reader.u32()? {
            let partition = TopicPartition { topic: id, partition: PartitionIndex(reader.u32()?) };
            let kind = reader.u8()?;
            let epoch = AssignmentEpoch(reader.u32()?);
            let ownership = match kind {
                OWNED => Ownership::Owned(epoch),
                REVOKING => Ownership::Revoking(epoch),
                PENDING => Ownership::Pending,
                other => return Err(format!("unknown ownership {other}")),
            };
            if partitions.insert(partition, MemberPartition { topic: topic.clone(), ownership }).is_some() {
                return Err("it contains a partition twice".to_owned());
            }
        }
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use levada_model::TopicId;
    use proptest::prelude::{Strategy, any, prop_oneof, proptest};
    use uuid::Uuid;

    use super::*;

    fn ownerships() -> impl Strategy<Value = Ownership> {
        prop_oneof![
            any::<u32>().prop_map(|epoch| Ownership::Owned(AssignmentEpoch(epoch))),
            any::<u32>().prop_map(|epoch| Ownership::Revoking(AssignmentEpoch(epoch))),
            any::<bool>().prop_map(|_| Ownership::Pending),
        ]
    }

    fn partitions_of_topics() -> impl Strategy<Value = BTreeMap<TopicPartition, MemberPartition>> {
        proptest::collection::btree_map((0u128..3, any::<u32>()), ownerships(), 0..12).prop_map(|ownerships| {
            let mut partitions = BTreeMap::new();
            for ((id, index), ownership) in ownerships {
                let topic = TopicName::new(&format!("t{id}")).expect("within the rule");
                let partition =
                    TopicPartition { topic: TopicId(Uuid::from_u128(id)), partition: PartitionIndex(index) };
                partitions.insert(partition, MemberPartition { topic, ownership });
            }
            partitions
        })
    }

    fn starts() -> impl Strategy<Value = Start> {
        (0u8..3, any::<i64>()).prop_map(|(kind, time)| match kind {
            0 => Start::Earliest,
            1 => Start::Latest,
            _ => Start::Time(Timestamp(time)),
        })
    }

    proptest! {
        #[test]
        fn a_stored_record_is_read_back(
            member in "[a-z0-9-]{1,36}", instance in "[a-z/]{0,9}",
            client in ".{0,40}", topics in proptest::collection::vec("[a-z]{1,9}", 0..4), times: [u64; 3],
            start in starts(), partitions in partitions_of_topics(),
        ) {
            let member = MemberId::new(&member).expect("within the rule");
            let record = MemberRecord {
                instance_id: InstanceId::new(&instance).ok(),
                replaced: vec![member; topics.len()],
                principal: (!instance.is_empty()).then(|| instance.as_str().into()),
                client,
                topics: topics.iter().map(|topic| TopicName::new(topic).expect("within the rule")).collect(),
                assignor: "range".into(),
                session_timeout_ms: times[0],
                rebalance_timeout_ms: times[1],
                max_poll_interval_ms: times[2],
                start,
                partitions,
                consumer: None,
            };
            assert_eq!(MemberRecord::decode(&record.encode()), Ok(record));
        }

        #[test]
        fn any_bytes_are_read_or_rejected(version in 0u8..6, bytes in proptest::collection::vec(0u8..9, 0..200)) {
            let bytes = [&[version], &bytes[..]].concat();
            drop(MemberRecord::decode(&bytes));
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let member = MemberId::new("m").expect("within the rule");
        let partition =
            |index| TopicPartition { topic: TopicId(Uuid::from_u128(258)), partition: PartitionIndex(index) };
        let topic = TopicName::new("t").expect("within the rule");
        let ownerships =
            [Ownership::Owned(AssignmentEpoch(2)), Ownership::Revoking(AssignmentEpoch(1)), Ownership::Pending];
        let partitions = (0..)
            .zip(ownerships)
            .map(|(index, ownership)| (partition(index), MemberPartition { topic: topic.clone(), ownership }));
        let record = MemberRecord {
            instance_id: Some(InstanceId::new("i").expect("within the rule")),
            replaced: vec![member],
            client: "c".to_owned(),
            principal: None,
            topics: vec![topic.clone()],
            assignor: "range".into(),
            session_timeout_ms: 1,
            rebalance_timeout_ms: 2,
            max_poll_interval_ms: 3,
            start: Start::Time(Timestamp(4)),
            partitions: partitions.collect(),
            consumer: None,
        };
        let texts = [1, 0, 1, b'i', 1, 0, 1, b'm', 0, 1, b'c', 0, 1, 0, 1, b't', 0, 5, b'r', b'a', b'n', b'g', b'e'];
        let times = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3];
        let start = [2, 0, 0, 0, 0, 0, 0, 0, 4];
        let topic = [0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 1, b't', 0, 0, 0, 3];
        let partitions = [0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 1, 1, 0, 0, 0, 1, 0, 0, 0, 2, 2, 0, 0, 0, 0];
        assert_eq!(record.encode(), [&texts[..], &times, &start, &topic, &partitions].concat());

        let consumer = ConsumerRecord {
            epoch: Generation(5),
            previous_epoch: Generation(4),
            is_paused: true,
            host: "h".to_owned(),
            pattern: "p".to_owned(),
            named_topics: 1,
        };
        let added = [0, 0, 0, 5, 0, 0, 0, 4, 1, 0, 1, b'h', 0, 1, b'p', 0, 1];
        let expected = [&[2], &record.encode()[1..], &added].concat();
        let record = MemberRecord { consumer: Some(Box::new(consumer)), ..record };
        assert_eq!(record.encode(), expected);
        assert_eq!(MemberRecord::decode(&expected), Ok(record.clone()));

        let expected = [&[4], &expected[1..], &[0, 1, b'a']].concat();
        let record = MemberRecord { principal: Some("a".into()), ..record };
        assert_eq!(record.encode(), expected);
        assert_eq!(MemberRecord::decode(&expected), Ok(record));
    }
}
