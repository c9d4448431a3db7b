//! The record of a transactional id in `__transaction_state`. See `broker/docs/internals/formats/transaction-state.md`.
//!
//! The file is long because it has the encoder, the decoder and the tests of one stored format.

use bytes::{BufMut, Bytes};
use levada_model::{GroupName, LeaderEpoch, ProducerEpoch, ProducerId, Timestamp, TransactionalId};

use crate::records::wire::{Reader, put_partition, put_text};
use crate::{BodyDigest, Participants, Producer, TransactionOutcome, UncleanElections};

/// The last epoch in which a transaction may begin: its markers need the next one.
pub(super) const LAST_EPOCH: i16 = i16::MAX - 1;

const KEY_VERSION: u8 = 1;
const VERSION: u8 = 1;
/// The version that adds elections at the end of the record. All flags are in use.
const VERSION_WITH_ELECTIONS: u8 = 2;

const IDLE: u8 = 0;
const OPEN: u8 = 1;
const COMMITTING: u8 = 2;
const ABORTING: u8 = 3;
const FENCING: u8 = 4;

const LAST: u8 = 1;
const NEXT: u8 = 2;
const SUCCESSOR: u8 = 4;
const RESPONSE: u8 = 8;
const BODY: u8 = 16;
const CLIENT: u8 = 32;
const REPLACED: u8 = 64;
const RESERVED: u8 = 128;

const COMMITTED: u8 = 0;
const ABORTED: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TransactionRecord {
    /// The producer of the open or ending transaction, else of the next one.
    pub(super) producer: Producer,
    /// The time-out of its transactions.
    pub(super) timeout_ms: u64,
    pub(super) written_at: Timestamp,
    pub(super) phase: Phase,
    /// The last transaction that ended.
    pub(super) last: Option<Ended>,
    /// The producer id to use when the epochs of the present one are used up.
    pub(super) successor: Option<ProducerId>,
    /// The response to a repeated request.
    pub(super) response: Option<Box<StoredResponse>>,
    /// The producer ids and epochs of a Kafka client. `None` unless such a client started the producer.
    pub(super) pairs: Option<Box<ClientPairs>>,
    /// The participants that the id's transactions may add without a record.
    pub(super) reserved: Participants,
    /// The unclean elections that came before their partitions were added.
    pub(super) elections: UncleanElections,
}

/// The pairs of producer id and epoch that a Kafka client knows. At least one is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ClientPairs {
    /// The pair that its start returned; `None` while the start waits.
    pub(super) client: Option<Producer>,
    /// The pair that it had before this start (KIP-360).
    pub(super) replaced: Option<Producer>,
}

/// The phase of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The next transaction is empty or has not begun.
    Idle,
    /// A transaction has partitions or groups.
    Open(Box<Contents>),
    /// The outcome of a transaction is decided, and its markers are being written.
    Ending {
        contents: Box<Contents>,
        outcome: TransactionOutcome,
        /// Whether it is aborted because a new producer started.
        fences: bool,
    },
}

/// The content of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) started_at: Timestamp,
    /// The request that is the whole transaction; `None` after the outcome is decided.
    pub(super) body: Option<BodyDigest>,
    pub(super) participants: Participants,
}

/// A transaction that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ended {
    pub(super) transaction: Producer,
    pub(super) outcome: TransactionOutcome,
    /// The next producer, as returned to the client; `None` if the producer was fenced.
    pub(super) next: Option<Producer>,
}

/// The stored response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredResponse {
    pub(super) body: BodyDigest,
    pub(super) bytes: Bytes,
}

/// The stored form of the key.
pub(super) fn encode_key(id: &TransactionalId) -> Bytes {
    let mut bytes = vec![KEY_VERSION];
    put_text(&mut bytes, id.as_str());
    bytes.into()
}

/// Reads the stored form of a key.
///
/// # Errors
/// A description of what is wrong with the key.
pub(super) fn decode_key(bytes: &[u8]) -> Result<TransactionalId, String> {
    let mut reader = Reader::open(bytes, KEY_VERSION)?;
    let id = reader.name(TransactionalId::new)?;
    reader.end()?;
    Ok(id)
}

impl TransactionRecord {
    pub(super) fn pairs(&self) -> ClientPairs {
        self.pairs.as_deref().copied().unwrap_or_default()
    }

    pub(super) fn encode(&self) -> Bytes {
        let phase = match &self.phase {
            Phase::Idle => IDLE,
            Phase::Open(_) => OPEN,
            Phase::Ending { outcome: TransactionOutcome::Commit, .. } => COMMITTING,
            Phase::Ending { outcome: TransactionOutcome::Abort, fences: false, .. } => ABORTING,
            Phase::Ending { outcome: TransactionOutcome::Abort, fences: true, .. } => FENCING,
        };
        let ClientPairs { client, replaced } = self.pairs();
        let flags = (u8::from(self.last.is_some()) * LAST)
            | (u8::from(client.is_some()) * CLIENT)
            | (u8::from(replaced.is_some()) * REPLACED)
            | (u8::from(self.last.is_some_and(|last| last.next.is_some())) * NEXT)
            | (u8::from(self.successor.is_some()) * SUCCESSOR)
            | (u8::from(self.response.is_some()) * RESPONSE)
            | (u8::from(!self.reserved.is_empty()) * RESERVED)
            | (u8::from(matches!(&self.phase, Phase::Open(contents) if contents.body.is_some())) * BODY);
        let version = if self.elections.is_empty() { VERSION } else { VERSION_WITH_ELECTIONS };
        let mut bytes = vec![version, phase, flags];
        put_producer(&mut bytes, self.producer);
        bytes.put_u64(self.timeout_ms);
        bytes.put_i64(self.written_at.0);
        if let Some(last) = self.last {
            put_producer(&mut bytes, last.transaction);
            bytes.put_u8(if last.outcome == TransactionOutcome::Commit { COMMITTED } else { ABORTED });
            last.next.into_iter().for_each(|next| put_producer(&mut bytes, next));
        }
        self.successor.into_iter().for_each(|id| bytes.put_i64(id.0));
        client.into_iter().chain(replaced).for_each(|pair| put_producer(&mut bytes, pair));
        if let Some(response) = &self.response {
            bytes.put_slice(&response.body.0);
            bytes.put_u32(u32::try_from(response.bytes.len()).expect("its size is limited"));
            bytes.put_slice(&response.bytes);
        }
        if let Phase::Open(contents) | Phase::Ending { contents, .. } = &self.phase {
            put_contents(&mut bytes, contents);
        }
        if !self.reserved.is_empty() {
            put_participants(&mut bytes, &self.reserved);
        }
        if !self.elections.is_empty() {
            put_elections(&mut bytes, &self.elections);
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let has_elections = bytes.first() == Some(&VERSION_WITH_ELECTIONS);
        let mut reader = Reader::open(bytes, if has_elections { VERSION_WITH_ELECTIONS } else { VERSION })?;
        let phase = reader.u8()?;
        let flags = reader.u8()?;
        if flags & (LAST | NEXT) == NEXT || (flags & BODY != 0 && phase != OPEN) {
            return Err(format!("unknown flags {flags}"));
        }
        let producer = producer(&mut reader)?;
        let timeout_ms = reader.u64()?;
        let written_at = Timestamp(reader.i64()?);
        let last = (flags & LAST != 0).then(|| ended(&mut reader, flags & NEXT != 0)).transpose()?;
        let successor = (flags & SUCCESSOR != 0).then(|| producer_id(&mut reader)).transpose()?;
        let pairs = (flags & (CLIENT | REPLACED) != 0).then(|| pairs(&mut reader, flags)).transpose()?;
        let response = (flags & RESPONSE != 0).then(|| response(&mut reader)).transpose()?;
        let phase = match phase {
            IDLE => Phase::Idle,
            OPEN => Phase::Open(contents(&mut reader, flags & BODY != 0)?),
            COMMITTING | ABORTING | FENCING => Phase::Ending {
                contents: contents(&mut reader, false)?,
                outcome: if phase == COMMITTING { TransactionOutcome::Commit } else { TransactionOutcome::Abort },
                fences: phase == FENCING,
            },
            _ => return Err(format!("unknown phase {phase}")),
        };
        let reserved = if flags & RESERVED == 0 { Participants::default() } else { participants(&mut reader)? };
        let elections = if has_elections { elections(&mut reader)? } else { UncleanElections::new() };
        reader.end()?;
        let epoch_max = LAST_EPOCH - i16::from(successor.is_none());
        if phase != Phase::Idle && producer.epoch.0 > epoch_max {
            return Err(format!("no transaction can follow one of epoch {}", producer.epoch));
        }
        Ok(Self { producer, timeout_ms, written_at, phase, last, successor, response, pairs, reserved, elections })
    }
}

fn put_producer(bytes: &mut Vec<u8>, producer: Producer) {
    bytes.put_i64(producer.id.0);
    bytes.put_i16(producer.epoch.0);
}

fn put_contents(bytes: &mut Vec<u8>, contents: &Contents) {
    bytes.put_i64(contents.started_at.0);
    contents.body.into_iter().for_each(|body| bytes.put_slice(&body.0));
    put_participants(bytes, &contents.participants);
}

fn put_participants(bytes: &mut Vec<u8>, Participants { partitions, groups }: &Participants) {
    bytes.put_u32(u32::try_from(partitions.len()).expect("their number is limited"));
    partitions.iter().for_each(|at| put_partition(bytes, *at));
    bytes.put_u16(u16::try_from(groups.len()).expect("their number is limited"));
    groups.iter().for_each(|group| put_text(bytes, group.as_str()));
}

fn put_elections(bytes: &mut Vec<u8>, elections: &UncleanElections) {
    bytes.put_u32(u32::try_from(elections.len()).expect("their number is limited"));
    for (at, epoch) in elections {
        put_partition(bytes, *at);
        bytes.put_i32(epoch.0);
    }
}

fn producer_id(reader: &mut Reader<'_>) -> Result<ProducerId, String> {
    let id = reader.i64()?;
    if id < 0 { Err(format!("invalid producer id {id}")) } else { Ok(ProducerId(id)) }
}

fn producer(reader: &mut Reader<'_>) -> Result<Producer, String> {
    let id = producer_id(reader)?;
    let epoch = i16::try_from(reader.u16()?).map_err(|_| "epochs are at most 32767".to_owned())?;
    Ok(Producer { id, epoch: ProducerEpoch(epoch) })
}

fn pairs(reader: &mut Reader<'_>, flags: u8) -> Result<Box<ClientPairs>, String> {
    let client = (flags & CLIENT != 0).then(|| producer(reader)).transpose()?;
    let replaced = (flags & REPLACED != 0).then(|| producer(reader)).transpose()?;
    Ok(Box::new(ClientPairs { client, replaced }))
}

fn ended(reader: &mut Reader<'_>, has_next: bool) -> Result<Ended, String> {
    let transaction = producer(reader)?;
    if transaction.epoch.0 > LAST_EPOCH {
        return Err(format!("invalid epoch {}", transaction.epoch));
    }
    let outcome = match reader.u8()? {
        COMMITTED => TransactionOutcome::Commit,
        ABORTED => TransactionOutcome::Abort,
        outcome => return Err(format!("unknown outcome {outcome}")),
    };
    let next = has_next.then(|| producer(reader)).transpose()?;
    Ok(Ended { transaction, outcome, next })
}

fn response(reader: &mut Reader<'_>) -> Result<Box<StoredResponse>, String> {
    let body = body(reader)?;
    let len = reader.u32()? as usize;
    let bytes = Bytes::copy_from_slice(reader.bytes(len)?);
    Ok(Box::new(StoredResponse { body, bytes }))
}

fn body(reader: &mut Reader<'_>) -> Result<BodyDigest, String> {
    Ok(BodyDigest(reader.bytes(32)?.try_into().expect("32 bytes were read")))
}

fn contents(reader: &mut Reader<'_>, has_body: bool) -> Result<Box<Contents>, String> {
    let started_at = Timestamp(reader.i64()?);
    let body = has_body.then(|| body(reader)).transpose()?;
    Ok(Box::new(Contents { started_at, body, participants: participants(reader)? }))
}

fn participants(reader: &mut Reader<'_>) -> Result<Participants, String> {
    let mut participants = Participants::default();
    for _ in 0..reader.u32()? {
        participants.partitions.insert(reader.partition()?);
    }
    for _ in 0..reader.u16()? {
        participants.groups.insert(reader.name(GroupName::new)?);
    }
    Ok(participants)
}

fn elections(reader: &mut Reader<'_>) -> Result<UncleanElections, String> {
    (0..reader.u32()?).map(|_| Ok((reader.partition()?, LeaderEpoch(reader.u32()?.cast_signed())))).collect()
}

#[cfg(test)]
mod tests {
    use levada_extension::TopicPartition;
    use levada_model::{PartitionIndex, TopicId};
    use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
    use uuid::Uuid;

    use super::*;

    fn any_producer() -> impl Strategy<Value = Producer> {
        (0..i64::MAX, 0..=i16::MAX).prop_map(|(id, epoch)| Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) })
    }

    fn any_outcome() -> impl Strategy<Value = TransactionOutcome> {
        prop_oneof![Just(TransactionOutcome::Commit), Just(TransactionOutcome::Abort)]
    }

    fn any_contents() -> impl Strategy<Value = Contents> {
        let partitions = proptest::collection::vec((any::<u128>(), any::<u32>()), 0..4);
        let groups = proptest::collection::vec("[a-zA-Z0-9_-]{1,249}", 0..3);
        (any::<i64>(), partitions, groups).prop_map(|(started_at, partitions, groups)| Contents {
            started_at: Timestamp(started_at),
            body: None,
            participants: Participants {
                partitions: partitions.into_iter().map(|(topic, partition)| partition_of(topic, partition)).collect(),
                groups: groups.iter().map(|name| GroupName::new(name).expect("within the rule")).collect(),
            },
        })
    }

    fn any_phase() -> impl Strategy<Value = Phase> {
        let ending =
            (any_contents(), any_outcome(), any::<bool>()).prop_map(|(contents, outcome, fences)| Phase::Ending {
                contents: Box::new(contents),
                outcome,
                fences: fences && outcome == TransactionOutcome::Abort,
            });
        let body = proptest::option::of(any::<[u8; 32]>().prop_map(BodyDigest));
        let open =
            (any_contents(), body).prop_map(|(contents, body)| Phase::Open(Box::new(Contents { body, ..contents })));
        prop_oneof![Just(Phase::Idle), open, ending]
    }

    fn any_record() -> impl Strategy<Value = TransactionRecord> {
        let last = (any_producer(), any_outcome(), proptest::option::of(any_producer())).prop_map(
            |(Producer { id, epoch }, outcome, next)| {
                let transaction = Producer { id, epoch: epoch.min(ProducerEpoch(LAST_EPOCH)) };
                Ended { transaction, outcome, next }
            },
        );
        let response = (any::<[u8; 32]>(), proptest::collection::vec(any::<u8>(), 0..40))
            .prop_map(|(body, bytes)| Box::new(StoredResponse { body: BodyDigest(body), bytes: bytes.into() }));
        let rest = (proptest::option::of(last), proptest::option::of(0..i64::MAX), proptest::option::of(response));
        (any_producer(), any::<u64>(), any::<i64>(), any_phase(), rest, any_contents()).prop_map(
            |(mut producer, timeout_ms, written_at, phase, (last, successor, response), other)| TransactionRecord {
                producer: {
                    if phase != Phase::Idle {
                        producer.epoch.0 = producer.epoch.0.min(LAST_EPOCH - i16::from(successor.is_none()));
                    }
                    producer
                },
                timeout_ms,
                written_at: Timestamp(written_at),
                phase,
                last,
                successor: successor.map(ProducerId),
                pairs: last.map(|last| Box::new(ClientPairs { client: last.next, replaced: Some(last.transaction) })),
                response,
                elections: other.participants.partitions.iter().copied().zip((1..).map(LeaderEpoch)).collect(),
                reserved: other.participants,
            },
        )
    }

    fn partition_of(topic: u128, partition: u32) -> TopicPartition {
        TopicPartition { topic: TopicId(Uuid::from_u128(topic)), partition: PartitionIndex(partition) }
    }

    fn producer_of(id: i64, epoch: i16) -> Producer {
        Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }

    proptest! {
        #[test]
        fn a_stored_record_is_read_back(id in "\\PC{1,255}", record in any_record()) {
            let id = TransactionalId::new(&id).expect("within the rule");
            assert_eq!(decode_key(&encode_key(&id)), Ok(id));
            assert_eq!(TransactionRecord::decode(&record.encode()), Ok(record));
        }

        #[test]
        fn any_bytes_are_read_or_rejected(
            version in 0u8..3, phase in 0u8..6, flags in 0u8..33, bytes in proptest::collection::vec(any::<u8>(), 0..90),
        ) {
            drop(decode_key(&[&[version], &bytes[..]].concat()));
            drop(TransactionRecord::decode(&[&[version, phase, flags], &bytes[..]].concat()));
        }

        #[test]
        fn a_record_that_is_too_short_is_rejected(record in any_record(), cut in any::<proptest::sample::Index>()) {
            let bytes = record.encode();
            TransactionRecord::decode(&bytes[..cut.index(bytes.len())]).expect_err("it is too short");
        }
    }

    #[test]
    fn a_transaction_without_a_possible_next_epoch_is_rejected() {
        let contents = Contents { started_at: Timestamp(0), body: None, participants: Participants::default() };
        let open = Phase::Open(Box::new(contents));
        for (epoch, phase, successor, is_valid) in [
            (32_765, &open, None, true),
            (32_766, &open, None, false),
            (32_766, &open, Some(ProducerId(2)), true),
            (32_767, &open, Some(ProducerId(2)), false),
            (32_767, &Phase::Idle, None, true),
        ] {
            let record = TransactionRecord {
                producer: Producer { id: ProducerId(1), epoch: ProducerEpoch(epoch) },
                timeout_ms: 1,
                written_at: Timestamp(0),
                phase: phase.clone(),
                last: None,
                successor,
                response: None,
                pairs: None,
                reserved: Participants::default(),
                elections: UncleanElections::new(),
            };
            assert_eq!(TransactionRecord::decode(&record.encode()).is_ok(), is_valid, "{record:?}");
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let id = TransactionalId::new("t").expect("within the rule");
        assert_eq!(&encode_key(&id)[..], [1, 0, 1, b't']);
        let participants = Participants {
            partitions: [partition_of(0x0102, 3)].into(),
            groups: [GroupName::new("g").expect("within the rule")].into(),
        };
        let record = TransactionRecord {
            producer: producer_of(9, 258),
            timeout_ms: 10,
            written_at: Timestamp(11),
            phase: Phase::Ending {
                contents: Box::new(Contents {
                    started_at: Timestamp(12),
                    body: None,
                    participants: participants.clone(),
                }),
                outcome: TransactionOutcome::Abort,
                fences: true,
            },
            last: Some(Ended {
                transaction: producer_of(9, 257),
                outcome: TransactionOutcome::Abort,
                next: Some(producer_of(9, 258)),
            }),
            successor: Some(ProducerId(13)),
            pairs: None,
            reserved: Participants::default(),
            elections: UncleanElections::new(),
            response: Some(Box::new(StoredResponse { body: BodyDigest([7; 32]), bytes: Bytes::from_static(b"ok") })),
        };
        let head = [&[1, 4, 15, 0, 0, 0, 0, 0, 0, 0, 9, 1, 2][..], &10u64.to_be_bytes(), &11i64.to_be_bytes()].concat();
        let last = [0, 0, 0, 0, 0, 0, 0, 9, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 9, 1, 2];
        let successor = 13i64.to_be_bytes();
        let response = [&[7; 32][..], &[0, 0, 0, 2, b'o', b'k']].concat();
        let topic = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2];
        let contents = [&12i64.to_be_bytes()[..], &[0, 0, 0, 1], &topic, &[0, 0, 0, 3], &[0, 1, 0, 1, b'g']].concat();
        assert_eq!(record.encode(), [&head[..], &last, &successor, &response, &contents].concat());

        // With the body of the request that is the whole transaction.
        let body = Some(BodyDigest([8; 32]));
        let phase =
            Phase::Open(Box::new(Contents { started_at: Timestamp(12), body, participants: participants.clone() }));
        let open = TransactionRecord { phase, response: None, ..record };
        let head = [&[1, 1, 23][..], &head[3..]].concat();
        let contents = [&contents[..8], &[8; 32], &contents[8..]].concat();
        assert_eq!(open.encode(), [&head[..], &last, &successor, &contents].concat());
        assert_eq!(TransactionRecord::decode(&open.encode()), Ok(open.clone()));

        let reserving = TransactionRecord { reserved: participants, ..open.clone() };
        let reserved = &contents[40..];
        assert_eq!(reserving.encode(), [&[1, 1, 151], &head[3..], &last, &successor, &contents, reserved].concat());

        let elected =
            TransactionRecord { elections: [(partition_of(0x0102, 3), LeaderEpoch(5))].into(), ..open.clone() };
        let elections = [&[0, 0, 0, 1][..], &topic, &[0, 0, 0, 3, 0, 0, 0, 5]].concat();
        assert_eq!(elected.encode(), [&[2], &head[1..], &last, &successor, &contents, &elections].concat());

        let pairs = ClientPairs { client: Some(producer_of(9, 2)), replaced: Some(producer_of(9, 1)) };
        let of_kafka = TransactionRecord { pairs: Some(Box::new(pairs)), ..open };
        let pairs = [0, 0, 0, 0, 0, 0, 0, 9, 0, 2, 0, 0, 0, 0, 0, 0, 0, 9, 0, 1];
        assert_eq!(of_kafka.encode(), [&[1, 1, 119], &head[3..], &last, &successor, &pairs, &contents].concat());
    }
}
