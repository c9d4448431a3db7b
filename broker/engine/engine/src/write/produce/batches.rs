//! Batches that clients build: parsed in place, checked as a whole, stored as they are.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::BytesMut;
use levada_coordinator::TransactionHandle;
use levada_engine_errors::{ProduceError, StoreError};
use levada_log::{AppendNumbers, BatchBuf, BatchHeader, CompressionError, RecordsError, SequenceCheck, is_of_node};
use levada_model::{Compression, PartitionIndex, Principal, Timestamp, TimestampType, TopicConfig, limits};
use levada_node_context::ProducerIds;
use levada_partition::{AppendResult, NewAppend};
use levada_threads::{CpuWork, run_for};
use levada_topic_catalog::{Topic, TopicState};

use super::append::{placed, stored_time};
use super::checks::{check_partition, check_record, check_replicas};
use super::transaction::{self, TransactionErrors};
use super::types::{Acks, BatchesRequest, Produced};
use super::{RecordWriter, modules, repeats, schemas, table_keys};

/// The most bytes of a record in a batch besides key, value and headers.
const RECORD_OVERHEAD_BYTES_MAX: usize = 40 + limits::RECORD_HEADERS_MAX * 10;

impl RecordWriter {
    /// Checks batches without storing them. Returns the number of records.
    pub(super) async fn check_batches(
        &self,
        who: &Principal,
        state: &Arc<TopicState>,
        request: &BatchesRequest,
    ) -> Result<usize, ProduceError> {
        check_target(state, request)?;
        let Checked { timestamps, refusal, .. } =
            self.parse(who, state, request.bytes.clone(), request.transaction).await?;
        refusal.map_or(Ok(()), Err)?;
        if let Some(transaction) = request.transaction {
            transaction::check_open(&self.transactions, transaction).await?;
        }
        Ok(timestamps.iter().map(Vec::len).sum())
    }

    /// Checks all batches, and adds them to the partition's queue. Batches that are stored already get their first
    /// result.
    pub(super) async fn append_batches(
        &self,
        who: &Principal,
        topic: &Topic,
        request: BatchesRequest,
    ) -> Result<Produced, ProduceError> {
        self.context.learn_partition(topic, request.partition).await?;
        let state = &topic.state_full();
        let wrong_target = check_target(state, &request)
            .and_then(|()| self.context.storage_quotas.check(topic.name()))
            .and_then(|()| self.context.disks.check(state, &mut [request.partition].into_iter()))
            .err();
        let Some(partition) = state.partition(request.partition).cloned() else {
            return Err(wrong_target.expect("an active partition exists"));
        };
        let BatchesRequest { bytes, acks, expected_offset, transaction, .. } = request;
        let mut checked = self.parse(who, state, bytes, transaction).await?;
        let refusal = wrong_target.or(checked.refusal.take());
        let headers: Vec<_> = checked.batches.iter().map(|batch| *batch.header()).collect();
        let Checked { batches, keyless, timestamps, .. } = checked;
        let mut stored = Vec::new();
        if refusal.is_none() && state.checks_records() {
            stored = repeats::first_results(&partition, headers.iter().filter_map(numbers).collect(), false).await?;
        }
        let mut valid = match refusal {
            Some(error) => Err(error),
            None if stored.len() == headers.len() => Ok(batches),
            None => self.validate_batches(who, topic, state, partition.index(), batches).await,
        };
        if valid.is_err() {
            match repeats::first_results(&partition, headers.iter().filter_map(numbers).collect(), true).await {
                Ok(all) => stored = all,
                Err(error) => valid = Err(error.into()),
            }
        }
        let results: Vec<Result<AppendResult, Arc<StoreError>>> = if stored.len() == headers.len() {
            stored.into_iter().map(Ok).collect()
        } else {
            let batches = valid
                .map_err(|error| if stored.is_empty() { error } else { ProduceError::Incomplete(Box::new(error)) })?;
            let parts = match transaction {
                Some(transaction) => {
                    let partitions = BTreeSet::from([partition.index()]);
                    let parts = transaction::add_partitions(&self.transactions, topic, transaction, partitions).await?;
                    Some(parts)
                }
                None => None,
            };
            let append = NewAppend {
                acks: transaction::acks_for(acks, transaction.is_some()),
                expected_offset,
                keyless,
                ..NewAppend::new(batches, SequenceCheck::Producer)
            };
            let results = match partition.push(append) {
                Err(error) => vec![Err(error); headers.len()],
                Ok(_) if acks == Acks::None => Vec::new(),
                Ok(pending) => pending.results().await,
            };
            let mut errors = TransactionErrors::new(parts);
            let mut explained = Vec::with_capacity(results.len());
            for (result, header) in results.into_iter().zip(&headers) {
                explained.push(match result.map_err(|error| Arc::new(StoreError::from(error))) {
                    Ok(result) => Ok(result),
                    Err(error) => match repeats::first_result(&partition, numbers(header), error).await {
                        Ok(first) => Ok(first),
                        Err(error) => Err(errors.explain(error).await),
                    },
                });
            }
            explained
        };
        let duplicate = !results.is_empty()
            && results.iter().all(|result| result.as_ref().is_ok_and(|appended| appended.duplicate));
        let mut records = Vec::with_capacity(timestamps.iter().map(Vec::len).sum());
        for (batch, header) in headers.iter().enumerate() {
            // Without `acks`, there are no results.
            let result = results.get(batch).map_or(Ok(None), |result| result.clone().map(Some));
            let count = header.record_count as usize;
            let first_times = repeats::first_times(who, &partition, &result, count).await;
            records.extend((0..count).map(|i| {
                result.clone().map(|result| {
                    let timestamp = match &first_times {
                        Some(times) => times[i],
                        None => {
                            // The timestamps of a batch that is refused now are not known, and a stored one may be
                            // removed.
                            let given = timestamps.get(batch).map(|times| times[i]);
                            stored_time(result, given, header.max_timestamp)
                        }
                    };
                    placed(partition.index(), result, i, timestamp)
                })
            }));
        }
        Ok(Produced { records, duplicate })
    }

    /// Returns the batches if all records fit the topic's schemas and its table, and its validator accepts them.
    pub(super) async fn validate_batches(
        &self,
        who: &Principal,
        topic: &Topic,
        state: &TopicState,
        partition: PartitionIndex,
        batches: Vec<BatchBuf>,
    ) -> Result<Vec<BatchBuf>, ProduceError> {
        let table_keys = self.table_keys_of(topic);
        if !state.checks_records() && table_keys.is_none() {
            return Ok(batches);
        }
        let bytes = batches.iter().map(|batch| batch.header().size_bytes).sum();
        let name = topic.name().clone();
        let (batches, sections) = run_for(who, CpuWork::Unpack, bytes, move || {
            let sections = batches.iter().map(|batch| modules::section(&name, partition, batch));
            let sections: Result<Vec<_>, _> = sections.collect();
            (batches, sections)
        })
        .await;
        let sections = sections.map_err(|error| ProduceError::Batch { index: 0, detail: error.to_string() })?;
        schemas::check_batches(&self.context, who, topic.name(), &state.config, &sections).await?;
        if let Some(table_keys) = table_keys {
            table_keys::check_batches(&*table_keys, who, topic, &sections).await?;
        }
        modules::validate_batches(&self.context, who, topic, state, partition, sections).await?;
        Ok(batches)
    }

    /// Parses and checks batches.
    ///
    /// # Errors
    /// When they are wrong in any topic.
    async fn parse(
        &self,
        who: &Principal,
        state: &Arc<TopicState>,
        bytes: BytesMut,
        transaction: Option<TransactionHandle>,
    ) -> Result<Checked, ProduceError> {
        let first = BatchHeader::parse(&bytes).ok();
        if transaction.is_none()
            && let Some(id) = first.and_then(|header| header.producer_id)
        {
            self.context.producer_ids.learn(id).await?;
        }
        let is_compressed = first.is_some_and(|header| header.compression() != Compression::None);
        let work = if is_compressed { CpuWork::Unpack } else { CpuWork::Check };
        let now = self.context.directory.now();
        let context = self.context.clone();
        let state = state.clone();
        run_for(who, work, bytes.len(), move || {
            Checked::parse(&context.producer_ids, &state.config, bytes, transaction, now)
        })
        .await
    }
}

fn check_target(state: &TopicState, request: &BatchesRequest) -> Result<(), ProduceError> {
    check_replicas(state, request.acks)?;
    if request.transaction.is_some() {
        transaction::check_acks(request.acks)?;
    }
    check_partition(state, request.partition).map_err(|error| ProduceError::Records(vec![(0, error)]))
}

#[derive(Default)]
struct Checked {
    batches: Vec<BatchBuf>,
    /// The timestamps of all records; empty if the batches are refused.
    timestamps: Vec<Vec<Timestamp>>,
    /// Whether a record has no key.
    keyless: bool,
    /// Why the topic refuses them, with its current settings.
    refusal: Option<ProduceError>,
}

impl Checked {
    fn parse(
        producer_ids: &ProducerIds,
        config: &TopicConfig,
        mut bytes: BytesMut,
        transaction: Option<TransactionHandle>,
        now: Timestamp,
    ) -> Result<Self, ProduceError> {
        if bytes.is_empty() {
            return Err(ProduceError::Empty);
        }
        let mut checked = Self::default();
        while !bytes.is_empty() {
            let index = checked.batches.len();
            let batch = BatchBuf::parse(&mut bytes).map_err(|error| error.to_string());
            let batch = batch.and_then(|batch| check_transaction(batch.header(), transaction).map(|()| batch));
            let batch = batch.map_err(|detail| ProduceError::Batch { index, detail })?;
            // A client may send batches as it has read them.
            let is_copy = transaction.is_none() && batch.header().producer_id.is_some_and(is_of_node);
            checked.batches.push(if is_copy { batch.without_producer() } else { batch });
        }
        checked.refusal = checked.check(producer_ids, config, transaction.is_some(), now).err();
        Ok(checked)
    }

    /// Whether a topic with this config stores the batches.
    fn check(
        &mut self,
        producer_ids: &ProducerIds,
        config: &TopicConfig,
        is_transactional: bool,
        now: Timestamp,
    ) -> Result<(), ProduceError> {
        let mut records_left = limits::REQUEST_RECORDS_MAX;
        for (index, batch) in self.batches.iter().enumerate() {
            let mut checked = check_header(config, batch.header());
            if !is_transactional {
                checked = checked.and_then(|()| check_producer(producer_ids, batch.header()));
            }
            checked.map_err(|detail| ProduceError::Batch { index, detail })?;
            // Before anything is unpacked. Unpacking then checks the number in the header.
            let count = usize::try_from(batch.header().record_count).unwrap_or(0);
            records_left = records_left.checked_sub(count).ok_or(ProduceError::TooManyRecords)?;
            let CheckedBatch { times, keyless } = check_batch(config, batch, now)
                .map_err(|error| ProduceError::Batch { index, detail: records_error(&error) })?;
            if config.cleanup.compact
                && let Some(record) = keyless
            {
                return Err(ProduceError::NoKey { batch: index, record });
            }
            self.keyless |= keyless.is_some();
            self.timestamps.push(times);
        }
        Ok(())
    }
}

/// The numbers by which the partition recognizes a repeated batch.
pub(super) fn numbers(header: &BatchHeader) -> Option<AppendNumbers> {
    let producer = header.producer_id.map(|id| (id, header.producer_epoch, header.base_sequence));
    repeats::numbers((producer, SequenceCheck::Producer), header.record_count as usize)
}

pub(super) fn check_header(config: &TopicConfig, header: &BatchHeader) -> Result<(), String> {
    if header.is_control() {
        return Err("only the broker writes control batches".to_owned());
    }
    if header.timestamp_type() == TimestampType::LogAppendTime && config.timestamp_type == TimestampType::CreateTime {
        return Err("its timestamp type is LogAppendTime, and the topic has CreateTime".to_owned());
    }
    Ok(())
}

/// Checks the producer of a batch outside of transactions. Only the coordinator knows the producers of transactions.
fn check_producer(producer_ids: &ProducerIds, header: &BatchHeader) -> Result<(), String> {
    match header.producer_id {
        Some(id) if !producer_ids.was_given(id, header.producer_epoch) => {
            Err(ProduceError::UnknownProducer(id, header.producer_epoch).to_string())
        }
        _ => Ok(()),
    }
}

/// Checks that a batch belongs to the named transaction, or to none.
fn check_transaction(header: &BatchHeader, transaction: Option<TransactionHandle>) -> Result<(), String> {
    match (transaction, header.is_transactional()) {
        (None, false) => Ok(()),
        (None, true) => Err("a transactional batch needs a transaction".to_owned()),
        (Some(_), false) => Err("a transaction accepts only transactional batches".to_owned()),
        (Some(TransactionHandle { producer_id, producer_epoch, .. }), true) => match header.producer_id {
            Some(id) if id == producer_id && header.producer_epoch == producer_epoch => Ok(()),
            _ => Err(format!("the transaction's batches have producer id {producer_id} and epoch {producer_epoch}")),
        },
    }
}

fn records_error(error: &RecordsError) -> String {
    match error {
        RecordsError::Compression(CompressionError::TooLarge { limit_bytes: limits::UNPACKED_BYTES_MAX.., .. }) => {
            let most = limits::UNPACKED_BYTES_MAX;
            format!(
                "{error}: the records of a batch have at most {most} bytes, or max.message.bytes if that is larger; \
                send smaller batches"
            )
        }
        _ => error.to_string(),
    }
}

struct CheckedBatch {
    /// The timestamps of the records.
    times: Vec<Timestamp>,
    /// The index of the first record without a key.
    keyless: Option<u32>,
}

/// The largest size that the records of a batch may have when they are unpacked.
pub(super) fn unpacked_bytes_max(config: &TopicConfig, header: &BatchHeader) -> usize {
    // Unpacking stops at the size of this many records of the largest size. The limit for a batch is independent of
    // their number, so that a reader of one record never has to unpack more.
    let record_bytes_max = config.max_message_bytes + RECORD_OVERHEAD_BYTES_MAX;
    let batch_bytes_max = limits::UNPACKED_BYTES_MAX.max(record_bytes_max);
    let count = usize::try_from(header.record_count).unwrap_or(usize::MAX);
    record_bytes_max.saturating_mul(count).min(batch_bytes_max)
}

fn check_batch(config: &TopicConfig, batch: &BatchBuf, now: Timestamp) -> Result<CheckedBatch, RecordsError> {
    let mut times = Vec::new();
    let mut keyless = None;
    batch.check_records(unpacked_bytes_max(config, batch.header()), |record| {
        times.push(record.timestamp);
        if !record.has_key {
            keyless.get_or_insert(record.index);
        }
        let checked = check_record(config, record.size_bytes, record.header_count, record.timestamp, now);
        checked.map_err(|error| RecordsError::Malformed { index: record.index, detail: error.to_string() })
    })?;
    // Retention and lookups by time use the timestamp in the header.
    let declared = batch.header().max_timestamp;
    match times.iter().max() {
        Some(largest) if *largest != declared && batch.header().timestamp_type() == TimestampType::CreateTime => {
            let detail = format!("the header says that {declared} is the largest timestamp; it is {largest}");
            Err(RecordsError::Malformed { index: 0, detail })
        }
        _ => Ok(CheckedBatch { times, keyless }),
    }
}
