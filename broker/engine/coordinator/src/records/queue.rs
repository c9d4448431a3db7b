//! The records of a queue: its head, its positions, its runs, the accepts of transactions, and its Kafka clients.

use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use levada_extension::TopicPartition;
use levada_model::{LeaderEpoch, LockId, Offset, QueueConfig, QueueEpoch, Timestamp, TopicName};

use super::wire::{Reader, put_partition, put_text};
use crate::{Generation, QueueCounts, QueueOwner};

const VERSION: u8 = 1;
/// The version of a head that has an owner.
const OWNER_VERSION: u8 = 2;

/// What a queue has once. Without an epoch, the name has only settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeadRecord {
    pub(crate) epoch: Option<QueueEpoch>,
    pub(crate) is_paused: bool,
    pub(crate) generation: Generation,
    pub(crate) counts: QueueCounts,
    pub(crate) topic: Option<TopicName>,
    pub(crate) creator: Arc<str>,
    pub(crate) config: QueueConfig,
    pub(crate) owner: Option<QueueOwner>,
}

/// How far a queue has come in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PositionRecord {
    /// Below it, each record is finished or in a run.
    pub(crate) next: Offset,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    /// Whether the topic exists without this partition. Then the queue does not use the position.
    pub(crate) is_absent: bool,
    pub(crate) topic: TopicName,
}

/// Consecutive open records with the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunRecord {
    pub(crate) partition: TopicPartition,
    pub(crate) offsets: Range<Offset>,
    /// The average size of a record.
    pub(crate) record_bytes: u32,
    pub(crate) deliveries: u16,
    /// The holder of the last delivery. It outlives the lock, because a late accept still counts.
    pub(crate) holder: Option<LockId>,
    pub(crate) state: RunState,
    /// The hash of each record's key; empty if the records never wait for others.
    pub(crate) keys: Vec<u64>,
    /// The `redrive_count` of a record that has returned from the dead letters, or else 0.
    pub(crate) redrives: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunState {
    /// The records can be delivered, unless they wait for earlier ones of their keys.
    Ready,
    Delayed {
        until: Timestamp,
    },
    Locked {
        duration_ms: u64,
    },
    Dead {
        reason: Arc<str>,
    },
}

/// The deliveries that a transaction accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AcceptRecord(pub(crate) Vec<AcceptedRun>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AcceptedRun {
    pub(crate) partition: TopicPartition,
    pub(crate) offsets: Range<Offset>,
    pub(crate) deliveries: u16,
    pub(crate) holder: LockId,
}

/// A Kafka client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareMemberRecord {
    pub(crate) epoch: Generation,
    /// Heartbeats may have this epoch too, because the response with `epoch` may have been lost.
    pub(crate) previous_epoch: Generation,
    pub(crate) client: String,
    pub(crate) host: String,
    pub(crate) principal: Option<Arc<str>>,
    pub(crate) topics: Vec<TopicName>,
}

impl HeadRecord {
    /// Whether there is neither a queue nor a setting, and so no record.
    pub(crate) fn is_empty(&self) -> bool {
        self.epoch.is_none() && self.config.set().is_empty()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let version = if self.owner.is_some() { OWNER_VERSION } else { VERSION };
        let mut bytes = vec![version, u8::from(self.epoch.is_some()) | u8::from(self.is_paused) << 1];
        bytes.put_u32(self.epoch.unwrap_or_default().0);
        bytes.put_u32(self.generation.0);
        bytes.put_u64(self.counts.dead_letters);
        bytes.put_u64(self.counts.discarded);
        bytes.put_u64(self.counts.lost);
        put_text(&mut bytes, self.topic.as_ref().map_or("", TopicName::as_str));
        put_text(&mut bytes, &self.creator);
        put_text(&mut bytes, &self.config.to_json());
        if let Some(QueueOwner { name, groups }) = &self.owner {
            put_text(&mut bytes, name);
            bytes.put_u16(u16::try_from(groups.len()).expect("groups are limited"));
            groups.iter().for_each(|group| put_text(&mut bytes, group));
        }
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (mut reader, version) = Reader::open_up_to(bytes, OWNER_VERSION)?;
        let flags = reader.u8()?;
        let head = Self {
            epoch: (flags & 1 != 0).then_some(QueueEpoch(reader.u32()?)),
            is_paused: flags & 2 != 0,
            generation: Generation(reader.u32()?),
            counts: QueueCounts { dead_letters: reader.u64()?, discarded: reader.u64()?, lost: reader.u64()? },
            topic: reader.optional_name(TopicName::new)?,
            creator: reader.text()?.into(),
            config: QueueConfig::from_json(reader.text()?)?,
            owner: if version == OWNER_VERSION { Some(read_owner(&mut reader)?) } else { None },
        };
        reader.end().map(|()| head)
    }
}

impl PositionRecord {
    pub(crate) fn new(topic: &TopicName, next: Offset, leader_epoch: Option<LeaderEpoch>) -> Self {
        Self { next, leader_epoch, is_absent: false, topic: topic.clone() }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u64(self.next.0);
        bytes.put_i32(self.leader_epoch.map_or(-1, |epoch| epoch.0));
        bytes.put_u8(self.is_absent.into());
        put_text(&mut bytes, self.topic.as_str());
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let position = Self {
            next: Offset(reader.u64()?),
            leader_epoch: Some(LeaderEpoch(reader.i32()?)).filter(|epoch| epoch.0 != -1),
            is_absent: reader.u8()? != 0,
            topic: reader.name(TopicName::new)?,
        };
        reader.end().map(|()| position)
    }
}

impl RunRecord {
    /// The number of its records.
    pub(crate) fn count(&self) -> u64 {
        self.offsets.end.0 - self.offsets.start.0
    }

    /// Returns the key and the offset of each record of the run that has a key.
    pub(crate) fn keyed(&self) -> impl Iterator<Item = (u64, Offset)> {
        self.keys.iter().copied().zip((self.offsets.start.0..).map(Offset))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(64 + 8 * self.keys.len());
        bytes.put_u8(VERSION);
        self.append_to(&mut bytes);
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let run = Self::read_from(&mut reader)?;
        reader.end().map(|()| run)
    }

    /// Writes the fields that follow the version.
    pub(crate) fn append_to(&self, bytes: &mut Vec<u8>) {
        put_partition(bytes, self.partition);
        put_offsets(bytes, &self.offsets);
        bytes.put_u32(self.record_bytes);
        bytes.put_u16(self.deliveries);
        bytes.put_u8(
            u8::from(self.holder.is_some()) | u8::from(!self.keys.is_empty()) << 1 | u8::from(self.redrives > 0) << 2,
        );
        bytes.put_u64(self.holder.unwrap_or_default().0);
        match &self.state {
            RunState::Ready => bytes.put_u8(0),
            RunState::Delayed { until } => {
                bytes.put_u8(1);
                bytes.put_i64(until.0);
            }
            RunState::Locked { duration_ms } => {
                bytes.put_u8(2);
                bytes.put_u64(*duration_ms);
            }
            RunState::Dead { reason } => {
                bytes.put_u8(3);
                put_text(bytes, reason);
            }
        }
        self.keys.iter().for_each(|key| bytes.put_u64(*key));
        if self.redrives > 0 {
            bytes.put_u32(self.redrives);
        }
    }

    /// Reads what [`append_to`](Self::append_to) writes.
    pub(crate) fn read_from(reader: &mut Reader<'_>) -> Result<Self, String> {
        let partition = reader.partition()?;
        let offsets = read_offsets(reader)?;
        let record_bytes = reader.u32()?;
        let deliveries = reader.u16()?;
        let flags = reader.u8()?;
        let holder = (flags & 1 != 0).then_some(LockId(reader.u64()?));
        let state = match reader.u8()? {
            0 => RunState::Ready,
            1 => RunState::Delayed { until: Timestamp(reader.i64()?) },
            2 => RunState::Locked { duration_ms: reader.u64()? },
            3 => RunState::Dead { reason: reader.text()?.into() },
            state => return Err(format!("unknown state {state}")),
        };
        let key_count = if flags & 2 == 0 { 0 } else { offsets.end.0 - offsets.start.0 };
        let keys = (0..key_count).map(|_| reader.u64()).collect::<Result<_, _>>()?;
        let redrives = if flags & 4 == 0 { 0 } else { reader.u32()? };
        Ok(Self { partition, offsets, record_bytes, deliveries, holder, state, keys, redrives })
    }
}

impl AcceptRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u32(u32::try_from(self.0.len()).expect("receipts are limited"));
        for run in &self.0 {
            put_partition(&mut bytes, run.partition);
            put_offsets(&mut bytes, &run.offsets);
            bytes.put_u16(run.deliveries);
            bytes.put_u64(run.holder.0);
        }
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let mut runs = Vec::new();
        for _ in 0..reader.u32()? {
            runs.push(AcceptedRun {
                partition: reader.partition()?,
                offsets: read_offsets(&mut reader)?,
                deliveries: reader.u16()?,
                holder: LockId(reader.u64()?),
            });
        }
        reader.end().map(|()| Self(runs))
    }
}

impl ShareMemberRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u32(self.epoch.0);
        bytes.put_u32(self.previous_epoch.0);
        put_text(&mut bytes, &self.client);
        put_text(&mut bytes, &self.host);
        put_text(&mut bytes, self.principal.as_deref().unwrap_or_default());
        bytes.put_u16(u16::try_from(self.topics.len()).expect("topics are limited"));
        self.topics.iter().for_each(|topic| put_text(&mut bytes, topic.as_str()));
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let member = Self {
            epoch: Generation(reader.u32()?),
            previous_epoch: Generation(reader.u32()?),
            client: reader.text()?.to_owned(),
            host: reader.text()?.to_owned(),
            principal: Some(reader.text()?).filter(|name| !name.is_empty()).map(Arc::from),
            topics: (0..reader.u16()?).map(|_| reader.name(TopicName::new)).collect::<Result<_, _>>()?,
        };
        reader.end().map(|()| member)
    }
}

fn read_owner(reader: &mut Reader<'_>) -> Result<QueueOwner, String> {
    Ok(QueueOwner {
        name: reader.text()?.into(),
        groups: (0..reader.u16()?).map(|_| reader.text().map(str::to_owned)).collect::<Result<_, _>>()?,
    })
}

fn put_offsets(bytes: &mut Vec<u8>, offsets: &Range<Offset>) {
    bytes.put_u64(offsets.start.0);
    bytes.put_u64(offsets.end.0);
}

fn read_offsets(reader: &mut Reader<'_>) -> Result<Range<Offset>, String> {
    let offsets = Offset(reader.u64()?)..Offset(reader.u64()?);
    if offsets.is_empty() { Err("it has no offsets".to_owned()) } else { Ok(offsets) }
}

#[cfg(test)]
mod tests {
    use levada_model::{PartitionIndex, TopicId};
    use proptest::prelude::{any, proptest};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_bytes_of_a_run_match_the_format_document() {
        let partition = TopicPartition { topic: TopicId(Uuid::from_u128(1)), partition: PartitionIndex(2) };
        let run = RunRecord {
            partition,
            offsets: Offset(3)..Offset(4),
            record_bytes: 5,
            deliveries: 6,
            holder: Some(LockId(7)),
            state: RunState::Locked { duration_ms: 8 },
            keys: vec![9],
            redrives: 0,
        };
        let [first, end, holder, duration, key] = [3_u64, 4, 7, 8, 9].map(u64::to_be_bytes);
        let location = [&[1][..], &1_u128.to_be_bytes(), &[0, 0, 0, 2], &first, &end].concat();
        assert_eq!(run.encode(), [&location[..], &[0, 0, 0, 5, 0, 6, 3], &holder, &[2], &duration, &key].concat());
        assert_eq!(RunRecord::decode(&run.encode()), Ok(run));
    }

    #[test]
    fn only_a_head_with_an_owner_has_the_version_that_earlier_nodes_cannot_read() {
        let earlier = HeadRecord::default();
        let owner = QueueOwner { name: "a".into(), groups: vec!["g".to_owned()] };
        let owned = HeadRecord { owner: Some(owner), ..HeadRecord::default() };
        assert_eq!(earlier.encode()[0], 1);
        assert_eq!(owned.encode(), [&[2], &earlier.encode()[1..], &[0, 1, b'a', 0, 1, 0, 1, b'g']].concat());
        for head in [earlier, owned] {
            assert_eq!(HeadRecord::decode(&head.encode()), Ok(head));
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_rejected(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let bytes = [&[VERSION], &bytes[..]].concat();
            drop((HeadRecord::decode(&bytes), PositionRecord::decode(&bytes), RunRecord::decode(&bytes)));
            drop((AcceptRecord::decode(&bytes), ShareMemberRecord::decode(&bytes)));
        }
    }
}
