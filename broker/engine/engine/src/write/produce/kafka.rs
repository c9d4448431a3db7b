//! The batch of a Kafka producer: checked, added to its partition's queue in order, and answered later with one result.
//!
//! The rules differ from those for HTTP (`batches`) where Kafka's clients need it. The broker corrects the largest
//! timestamp, a Kafka producer may increase its own epoch, and a retiring partition accepts records.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use levada_coordinator::KafkaTransaction;
use levada_engine_errors::{KafkaProduceError, ProduceError, RecordFault};
use levada_extension::TopicPartition;
use levada_log::{BatchBuf, BatchHeader, SequenceCheck};
use levada_model::{
    Backoff, Compression, Offset, PartitionIndex, Principal, Timestamp, TopicConfig, TopicName, limits,
};
use levada_partition::NewAppend;
use levada_threads::{CpuWork, boxed, run_for};
use levada_topic_catalog::{AcceptedAppend, PartitionHandle, Topic, TopicState};
use tokio::time::{Instant, sleep_until};

use super::batches::{check_header, numbers, unpacked_bytes_max};
use super::checks::{check_record, check_replicas};
use super::types::Acks;
use super::{RecordWriter, repeats, transaction};

/// The limit on invalid records that the response to one Produce names (KIP-467), besides the first one of each batch.
pub const KAFKA_RECORD_ERRORS_MAX: usize = 10_000;
/// The waits of a producer while its partition's queue is full.
const FULL_QUEUE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(20));
/// The timestamp of a record that has none.
const NO_TIMESTAMP: Timestamp = Timestamp(-1);

/// One batch for one partition.
#[derive(Debug)]
pub struct KafkaBatch<'a> {
    pub partition: PartitionIndex,
    /// Exactly one v2 batch.
    pub bytes: BytesMut,
    /// When the batch counts as stored.
    pub acks: Acks,
    /// Needed for a transactional batch.
    pub transaction: Option<&'a KafkaTransaction>,
    /// The deadline for waiting if the partition's queue is full.
    pub deadline: Instant,
}

/// A batch in the queue of its partition. It is stored even if this is dropped.
pub struct AcceptedBatch {
    partition: Arc<PartitionHandle>,
    append: AcceptedAppend,
}

/// Where a batch is stored; for a repeated batch, where the first one is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The timestamp of its records, if the topic has `LogAppendTime`.
    pub append_time: Option<Timestamp>,
    /// The log start of the partition.
    pub log_start_offset: Offset,
}

impl AcceptedBatch {
    /// Waits until the batch is committed.
    ///
    /// # Errors
    /// If the partition rejects it, or fails.
    #[boxed]
    pub async fn stored(self) -> Result<StoredBatch, KafkaProduceError> {
        let result = self.append.result().await?;
        Ok(StoredBatch {
            base_offset: result.base_offset,
            append_time: result.append_time.then_some(result.appended_at),
            log_start_offset: self.partition.log_start(),
        })
    }
}

impl RecordWriter {
    /// Adds a batch to the queue of its partition. Never creates the topic.
    pub(crate) async fn begin_kafka_batch(
        &self,
        who: &Principal,
        name: &TopicName,
        request: KafkaBatch<'_>,
    ) -> Result<AcceptedBatch, KafkaProduceError> {
        let KafkaBatch { partition: index, bytes, acks, transaction, deadline } = request;
        // These clients retry if a node does not know a topic yet.
        let topic = self.known_writable_topic(who, name)?.ok_or_else(|| ProduceError::NotFound(name.clone()))?;
        let state = topic.state_full();
        let partition = state.partition(index).ok_or(KafkaProduceError::NoPartition(index))?.clone();
        let header = BatchHeader::parse(&bytes)?;
        if transaction.is_none()
            && let Some(id) = header.producer_id
        {
            self.context.producer_ids.learn(id).await.map_err(ProduceError::from)?;
        }
        self.check_kafka_producer(&header, transaction.is_some(), acks)?;
        let mut append = match self.checked_append(who, &topic, &state, index, bytes, acks).await {
            Ok(append) => append,
            Err(error @ KafkaProduceError::Format(_)) => return Err(error),
            // The topic may have changed since it stored the first attempt.
            Err(error) => {
                let mut first = repeats::first_results(&partition, numbers(&header).into_iter().collect(), true)
                    .await
                    .map_err(ProduceError::from)?;
                return first.pop().map(|first| AcceptedBatch { partition, append: first.into() }).ok_or(error);
            }
        };
        append.acks = transaction::acks_for(acks, transaction.is_some());
        let mut backoff = FULL_QUEUE_BACKOFF;
        while !partition.has_room() && Instant::now() < deadline {
            sleep_until(deadline.min(Instant::now() + backoff.next_wait())).await;
        }
        if let Some(transaction) = transaction {
            let target = TopicPartition { topic: topic.id(), partition: index };
            let admitted = self.transactions.admit_batch(transaction, target, &mut append.batches[0]).await;
            append.check = admitted.map_err(|error| ProduceError::Transaction(Box::new(error)))?;
        }
        let append = partition.push_also_if_retiring(append)?;
        if state.partitioner.is_some() {
            topic.placed_by_kafka.add(header.record_count.into());
        }
        Ok(AcceptedBatch { partition, append })
    }

    fn check_kafka_producer(
        &self,
        header: &BatchHeader,
        has_transaction: bool,
        acks: Acks,
    ) -> Result<(), KafkaProduceError> {
        match header.producer_id {
            _ if header.is_transactional() != has_transaction => {
                Err(invalid("it must be transactional if, and only if, the request has a transactional id".to_owned()))
            }
            _ if has_transaction => Ok(transaction::check_acks(acks)?),
            Some(id) if !self.context.producer_ids.may_use(id, header.producer_epoch) => {
                Err(KafkaProduceError::UnknownProducer(id))
            }
            _ => Ok(()),
        }
    }

    /// The append of a batch that the topic accepts.
    async fn checked_append(
        &self,
        who: &Principal,
        topic: &Topic,
        state: &Arc<TopicState>,
        partition: PartitionIndex,
        bytes: BytesMut,
        acks: Acks,
    ) -> Result<NewAppend, KafkaProduceError> {
        check_replicas(state, acks)?;
        self.context.storage_quotas.check(topic.name())?;
        self.context.disks.check(state, &mut [partition].into_iter())?;
        let header = BatchHeader::parse(&bytes)?;
        // A validator returns a verdict for each record, and a schema or a table may return a fault.
        if header.record_count as usize > limits::REQUEST_RECORDS_MAX
            && (state.checks_records() || self.table_keys_of(topic).is_some())
        {
            return Err(ProduceError::TooManyRecords.into());
        }
        let work = if header.compression() == Compression::None { CpuWork::Check } else { CpuWork::Unpack };
        if work == CpuWork::Unpack {
            // A small batch is unpacked on this thread and may become large. One request can have thousands of them.
            tokio::task::yield_now().await;
        }
        let shared = state.clone();
        let now = self.context.directory.now();
        let append = run_for(who, work, bytes.len(), move || parse(&shared.config, bytes, now)).await?;
        Ok(NewAppend { batches: self.validate_batches(who, topic, state, partition, append.batches).await?, ..append })
    }
}

/// Checks the CRC and every record.
fn parse(config: &TopicConfig, mut bytes: BytesMut, now: Timestamp) -> Result<NewAppend, KafkaProduceError> {
    let mut batch = BatchBuf::parse(&mut bytes)?;
    if !bytes.is_empty() {
        return Err(invalid(format!("{} bytes follow it; send one batch for each partition", bytes.len())));
    }
    check_header(config, batch.header()).map_err(invalid)?;
    let mut largest = NO_TIMESTAMP;
    let mut keyless = false;
    let mut faults = Vec::new();
    let walked = batch.check_records(unpacked_bytes_max(config, batch.header()), |record| {
        largest = largest.max(record.timestamp);
        keyless |= !record.has_key;
        let time = if record.timestamp == NO_TIMESTAMP { now } else { record.timestamp };
        let checked = if !record.has_key && config.cleanup.compact {
            Err(RecordFault::NoKey)
        } else {
            check_record(config, record.size_bytes, record.header_count, time, now)
        };
        if let Err(fault) = checked
            && faults.len() < KAFKA_RECORD_ERRORS_MAX
        {
            faults.push((record.index, fault));
        }
        Ok::<_, KafkaProduceError>(())
    });
    if !faults.is_empty() {
        return Err(KafkaProduceError::InvalidRecords(faults));
    }
    walked?;
    // Retention and lookups by time need it, and sarama before 1.45.1 always sends -1.
    if batch.header().max_timestamp != largest {
        batch.set_max_timestamp(largest);
    }
    Ok(NewAppend { keyless, ..NewAppend::new(vec![batch], SequenceCheck::Producer) })
}

fn invalid(detail: String) -> KafkaProduceError {
    ProduceError::Batch { index: 0, detail }.into()
}
