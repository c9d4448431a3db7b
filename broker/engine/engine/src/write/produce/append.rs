//! The appends of a request to its partitions, and their results.

use std::sync::Arc;

use levada_engine_errors::StoreError;
use levada_log::{AppendError, BatchBuf, BatchBuilder, LASTING_KEY, NewBatch, SequenceCheck, derived_producer_id};
use levada_model::{Offset, PartitionIndex, Principal, ProducerEpoch, ProducerId, Sequence, Timestamp};
use levada_partition::{AppendResult, NewAppend};
use levada_threads::boxed;
use levada_topic_catalog::{AcceptedAppend, PartitionHandle, Topic, TopicState};
use sha2::{Digest, Sha256};

use super::repeats::{self, StoredParts};
use super::transaction::{TransactionErrors, TransactionParts, acks_for};
use super::types::{Acks, Idempotence, LASTING_DIGEST, Placed, ProduceRecord, ProduceRequest, Produced};

/// Lengths and deltas of a record in a batch, except for huge ones: memory to reserve.
const RECORD_OVERHEAD_BYTES: usize = 24;
/// Lengths of a header in a batch, likewise.
const HEADER_OVERHEAD_BYTES: usize = 6;

/// The producer id, epoch and first sequence of a request's batches, and how its partitions check them.
pub(super) type Producer = (Option<(ProducerId, ProducerEpoch, Sequence)>, SequenceCheck);

/// A produce whose records are in the queues of their partitions. They are stored even if this is dropped.
pub struct Accepted(Outcome);

enum Outcome {
    Known(Produced),
    Appended(AppendedRequest),
}

impl Accepted {
    pub(super) fn rejected(request: &ProduceRequest, error: Arc<StoreError>) -> Self {
        Self(Outcome::Known(Produced { records: vec![Err(error); request.records.len()], duplicate: false }))
    }

    /// The sizes of the key and the value of each record after their encoding. Empty for a request without an encoding.
    pub fn part_bytes(&self) -> &[[usize; 2]] {
        match &self.0 {
            Outcome::Known(_) => &[],
            Outcome::Appended(appended) => &appended.part_bytes,
        }
    }

    /// Waits for the partitions; not with [`Acks::None`].
    #[boxed]
    pub async fn produced(self) -> Produced {
        match self.0 {
            Outcome::Known(produced) => produced,
            Outcome::Appended(appended) => appended.produced().await,
        }
    }
}

impl From<AppendedRequest> for Accepted {
    fn from(appended: AppendedRequest) -> Self {
        Self(Outcome::Appended(appended))
    }
}

/// The append to one partition.
struct PartitionAppend {
    partition: Arc<PartitionHandle>,
    /// The indexes of its records in the request.
    indexes: Vec<usize>,
    /// Whether the records were found in the partition before.
    is_known: bool,
    append: Result<AcceptedAppend, Arc<StoreError>>,
}

/// A request whose records are in the queues of their partitions.
pub(super) struct AppendedRequest {
    who: Principal,
    /// The timestamps of the records that have one.
    timestamps: Vec<Option<Timestamp>>,
    /// The timestamp of all others.
    now: Timestamp,
    parts: Vec<PartitionAppend>,
    producer: Producer,
    acks: Acks,
    pub(super) transaction: Option<TransactionParts>,
    pub(super) part_bytes: Vec<[usize; 2]>,
}

impl AppendedRequest {
    /// Waits for the partitions; not with [`Acks::None`].
    pub(super) async fn produced(self) -> Produced {
        let mut errors = TransactionErrors::new(self.transaction);
        let mut records = vec![None; self.timestamps.len()];
        let mut duplicate = true;
        let may_be_split = self.timestamps.len() > 1 && self.producer.1 == SequenceCheck::Key;
        for PartitionAppend { partition, indexes, is_known, append } in self.parts {
            let result = match append {
                Err(error) => Err(error),
                Ok(_) if self.acks == Acks::None => Ok(None),
                Ok(append) => append.result().await.map(Some).map_err(|error| Arc::new(StoreError::from(error))),
            };
            let result = match result {
                Err(error) => {
                    let numbers = repeats::numbers(self.producer, indexes.len());
                    match Box::pin(repeats::first_result(&partition, numbers, error)).await {
                        Ok(first) => Ok(Some(first)),
                        Err(error) => Err(Box::pin(errors.explain(error)).await),
                    }
                }
                Ok(result) if may_be_split && !is_known => {
                    if Box::pin(repeats::is_other_part(&partition, result, indexes.len())).await {
                        Err(Arc::new(StoreError::OtherTry(partition.index())))
                    } else {
                        Ok(result)
                    }
                }
                result => result,
            };
            duplicate &= matches!(result, Ok(Some(AppendResult { duplicate: true, .. })));
            let first_times = repeats::first_times(&self.who, &partition, &result, indexes.len()).await;
            for (i, index) in indexes.into_iter().enumerate() {
                records[index] = Some(result.clone().map(|result| {
                    let timestamp = match &first_times {
                        Some(times) => times[i],
                        None => stored_time(result, self.timestamps[index], self.now),
                    };
                    // Offsets would tell the bearer of a ticket how much others write.
                    placed(partition.index(), if self.who.acts_for_ticket() { None } else { result }, i, timestamp)
                }));
            }
        }
        let records = records.into_iter().map(|placed| placed.expect("every record has a partition")).collect();
        Produced { records, duplicate }
    }
}

/// The sizes of the key and the value of each record.
pub(super) fn part_bytes(request: &ProduceRequest) -> Vec<[usize; 2]> {
    let parts = request.records.iter().map(|new| [&new.record.key, &new.record.value]);
    parts.map(|parts| parts.map(|part| part.as_ref().map_or(0, |bytes| bytes.len()))).collect()
}

/// The location of record `i` of a batch.
pub(super) fn placed(
    partition: PartitionIndex,
    result: Option<AppendResult>,
    i: usize,
    timestamp: Timestamp,
) -> Placed {
    Placed { partition, offset: result.map(|result| result.base_offset.advance(i as u64)), timestamp }
}

/// The timestamp of a stored record: the broker's if the topic has `LogAppendTime`, else the producer's, else the
/// broker's at the first attempt.
pub(super) fn stored_time(result: Option<AppendResult>, given: Option<Timestamp>, now: Timestamp) -> Timestamp {
    match result {
        Some(AppendResult { append_time: true, appended_at, .. }) => appended_at,
        Some(AppendResult { duplicate: true, appended_at, .. }) => given.unwrap_or(appended_at),
        _ => given.unwrap_or(now),
    }
}

/// The error for a topic that does not exist yet, if the request expects another offset than 0.
pub(super) fn offset_mismatch(expected_offset: Option<Offset>) -> Option<Arc<StoreError>> {
    let next_offset = Offset(0);
    let is_wrong = expected_offset.is_some_and(|expected| expected != next_offset);
    is_wrong.then(|| Arc::new(AppendError::OffsetMismatch { next_offset }.into()))
}

/// The error for an `Idempotency-Key` that was used with another body.
pub(super) fn key_reused() -> Arc<StoreError> {
    Arc::new(AppendError::KeyReused.into())
}

/// The producer of a request. An `Idempotency-Key` becomes a producer id, and the body's digest its epoch and sequence.
pub(super) fn producer_of(who: &Principal, topic: &Topic, once: &Idempotence) -> Producer {
    match once {
        Idempotence::No => (None, SequenceCheck::Producer),
        Idempotence::Producer { id, epoch, sequence } => (Some((*id, *epoch, *sequence)), SequenceCheck::Producer),
        Idempotence::Transaction { transaction, sequence } => {
            let check = if sequence.is_some() { SequenceCheck::Producer } else { SequenceCheck::Assigned };
            let first = sequence.unwrap_or(Sequence(0));
            (Some((transaction.producer_id, transaction.producer_epoch, first)), check)
        }
        Idempotence::Key { key, body_digest } => {
            (Some(keyed_producer(who, topic, key.as_bytes(), *body_digest)), SequenceCheck::Key)
        }
    }
}

/// The producer for an idempotency key and the digest of the request.
pub(crate) fn keyed_producer(
    who: &Principal,
    topic: &Topic,
    key: &[u8],
    digest: [u8; 32],
) -> (ProducerId, ProducerEpoch, Sequence) {
    let is_lasting = digest == LASTING_DIGEST;
    let account = if is_lasting { "" } else { who.account() };
    let mut hash = Sha256::new();
    for part in [account.as_bytes(), topic.id().0.as_bytes(), key] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let [a, b, c, d, e, f, g, h, ..]: [u8; 32] = hash.finalize().into();
    let id = derived_producer_id(u64::from_be_bytes([a, b, c, d, e, f, g, h]));
    if is_lasting {
        return (id, LASTING_KEY.0, LASTING_KEY.1);
    }
    let [a, b, c, d, e, f, ..] = digest;
    let epoch = ProducerEpoch(i16::from_be_bytes([a & 0x7f, b]));
    let sequence = Sequence(i32::from_be_bytes([c & 0x7f, d, e, f]));
    (id, epoch, sequence)
}

/// Builds one batch for each partition, and adds it to the partition's queue. Stored parts keep their first result.
pub(super) fn append(
    who: Principal,
    state: &TopicState,
    request: ProduceRequest,
    partitions: &[PartitionIndex],
    stored: &StoredParts,
    (producer, check): Producer,
    now: Timestamp,
) -> AppendedRequest {
    let transactional = matches!(request.once, Idempotence::Transaction { .. });
    let acks = acks_for(request.acks, transactional);
    let ProduceRequest { expected_offset, conflicts, waits_for_next, .. } = request;
    let new = NewBatch { compression: state.config.compression, producer, transactional, ..NewBatch::default() };
    let is_placed_by_broker =
        check == SequenceCheck::Key && request.records.iter().any(|record| record.partition.is_none());
    let parts = stored.separate(by_partition(partitions)).into_iter().map(|(index, indexes)| {
        let partition = state.partition(index).expect("records have partitions that exist").clone();
        if let Some(result) = stored.result(index) {
            let is_without = indexes.iter().any(|index| stored.is_without_partition(*index));
            let append = if is_without { Err(Arc::new(StoreError::Occupied(index))) } else { Ok(result.into()) };
            return PartitionAppend { partition, indexes, is_known: true, append };
        }
        let keyless = indexes.iter().any(|index| request.records[*index].record.key.is_none());
        let options = NewAppend {
            acks,
            expected_offset,
            conflicts,
            keyless,
            waits_for_next,
            ..NewAppend::new(Vec::new(), check)
        };
        // With other `acks`, a failover may lose the records anyway.
        let append = if request.replaces_stored() && index.0 >= state.active_count {
            let batches = vec![batch(new, &request.records, &indexes, now)];
            partition.push_also_if_retiring(NewAppend { batches, ..options })
        } else if producer.is_none() && acks == Acks::All && !request.fails_in_doubt {
            partition.push_numbered(|producer| {
                let batch = batch(NewBatch { producer, ..new }, &request.records, &indexes, now);
                NewAppend { batches: vec![batch], ..options }
            })
        } else {
            let append = NewAppend { batches: vec![batch(new, &request.records, &indexes, now)], ..options };
            if is_placed_by_broker {
                partition.push_placed_at(append, state.image.version)
            } else {
                partition.push(append)
            }
        };
        let append = append.map_err(|error| Arc::new(error.into()));
        PartitionAppend { partition, indexes, is_known: false, append }
    });
    let parts = parts.collect();
    let timestamps = request.records.iter().map(|record| record.timestamp).collect();
    AppendedRequest {
        who,
        timestamps,
        now,
        parts,
        producer: (producer, check),
        acks: request.acks,
        transaction: None,
        part_bytes: Vec::new(),
    }
}

/// The indexes of each partition's records, in order of the partitions.
pub(super) fn by_partition(partitions: &[PartitionIndex]) -> Vec<(PartitionIndex, Vec<usize>)> {
    let mut order: Vec<_> = (0..partitions.len()).collect();
    if let [first, rest @ ..] = partitions
        && rest.iter().all(|partition| partition == first)
    {
        return vec![(*first, order)];
    }
    order.sort_by_key(|index| partitions[*index]);
    let parts = order.chunk_by(|a, b| partitions[*a] == partitions[*b]);
    parts.map(|indexes| (partitions[indexes[0]], indexes.to_vec())).collect()
}

fn batch(new: NewBatch, records: &[ProduceRecord], indexes: &[usize], now: Timestamp) -> BatchBuf {
    let sizes = indexes.iter().map(|index| {
        let record = &records[*index].record;
        RECORD_OVERHEAD_BYTES + record.size_bytes() + record.headers.len() * HEADER_OVERHEAD_BYTES
    });
    let mut builder = BatchBuilder::new(new, sizes.sum());
    for index in indexes {
        let ProduceRecord { record, timestamp, .. } = &records[*index];
        builder.push(timestamp.unwrap_or(now), record);
    }
    builder.finish().expect("compressing into memory does not fail")
}
