//! Produce: the batches go to the queues of their partitions at once, and the response follows when they are stored.

use bytes::BytesMut;
use levada_engine::{
    AcceptedBatch, Acks, KAFKA_RECORD_ERRORS_MAX, KafkaBatch, KafkaProduceError, KafkaTransaction, ProduceError,
};
use levada_log::RecordsError;
use levada_model::TransactionalId;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use crate::call::{Call, partition_index, wait_time};
use crate::error_code::ErrorCode;
use crate::failure::{ConnectionError, Failure, batch_code};
use crate::messages::produce::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, Request, Response, TopicProduceResponse,
};

/// The first version whose transactions follow KIP-890.
const NEW_TRANSACTIONS_FROM: i16 = 12;
/// A batch that is less than this part (1/N) of its frame is copied. Otherwise it would keep the whole frame in the
/// tail cache, which counts only the batch.
const SHARED_PART: usize = 4;

/// A Produce whose batches are in the queues of their partitions.
pub(crate) struct BegunProduce {
    version: i16,
    wants_response: bool,
    response: Response,
    /// One for each partition of the response; none if the batch was refused.
    accepted: Vec<Option<AcceptedBatch>>,
}

pub(crate) async fn produce(call: &Call<'_>, request: Request, frame_bytes: usize) -> BegunProduce {
    let deadline = Instant::now() + wait_time(request.timeout_ms);
    let options = options(&request, call.version);
    let mut response = Response::default();
    let mut accepted = Vec::new();
    let mut errors_left = KAFKA_RECORD_ERRORS_MAX;
    for topic in request.topic_data {
        let name = call.topic(&topic.name, topic.topic_id);
        let mut partition_responses = Vec::with_capacity(topic.partition_data.len());
        for data in topic.partition_data {
            consume_budget().await;
            let mut entry = PartitionProduceResponse { index: data.index, base_offset: -1, ..Default::default() };
            accepted.push(match (&options, &name) {
                (Err(failure), _) | (_, Err(failure)) => {
                    (entry.error_code, entry.error_message) = (failure.code, Some(failure.message.clone()));
                    None
                }
                (Ok((acks, transaction)), Ok(name)) => {
                    let bytes = data.records.unwrap_or_default();
                    let bytes =
                        if bytes.len() < frame_bytes / SHARED_PART { BytesMut::from(&bytes[..]) } else { bytes };
                    let partition = partition_index(data.index);
                    let transaction = transaction.as_ref();
                    let batch = KafkaBatch { partition, bytes, acks: *acks, transaction, deadline };
                    let begun = call.engine.begin_kafka_batch(call.who, name, batch).await;
                    if let Err(error) = &begun {
                        set_error(&mut entry, error, call.version);
                        entry.record_errors = record_errors(error, errors_left.max(1));
                        errors_left = errors_left.saturating_sub(entry.record_errors.len());
                    }
                    begun.ok()
                }
            });
            partition_responses.push(entry);
        }
        response.responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses,
        });
    }
    BegunProduce { version: call.version, wants_response: request.acks != 0, response, accepted }
}

impl BegunProduce {
    /// Waits for all partitions. With `acks=0` there is no response, so only the end of the connection can report an
    /// error.
    pub(crate) async fn finish(mut self) -> Result<Option<Response>, ConnectionError> {
        let mut accepted = self.accepted.into_iter();
        for topic in &mut self.response.responses {
            for entry in &mut topic.partition_responses {
                if let Some(batch) = accepted.next().flatten() {
                    match batch.stored().await {
                        Ok(stored) => {
                            entry.base_offset = stored.base_offset.0.cast_signed();
                            entry.log_append_time_ms = stored.append_time.map_or(-1, |time| time.0);
                            entry.log_start_offset = stored.log_start_offset.0.cast_signed();
                        }
                        Err(error) => set_error(entry, &error, self.version),
                    }
                }
                if let Some(message) = entry.error_message.take_if(|_| !self.wants_response) {
                    return Err(ConnectionError::Unacknowledged(message));
                }
            }
        }
        Ok(self.wants_response.then_some(self.response))
    }
}

fn options(request: &Request, version: i16) -> Result<(Acks, Option<KafkaTransaction>), Failure> {
    let acks = match request.acks {
        -1 => Acks::All,
        0 => Acks::None,
        1 => Acks::Leader,
        other => {
            let message = format!("invalid value {other} for acks: expected -1, 0 or 1");
            return Err(Failure::new(ErrorCode::INVALID_REQUIRED_ACKS, message));
        }
    };
    let id = request.transactional_id.as_deref().filter(|id| !id.is_empty()).map(TransactionalId::new).transpose();
    let id = id.map_err(|error| Failure::new(ErrorCode::INVALID_PRODUCER_ID_MAPPING, error))?;
    Ok((acks, id.map(|id| KafkaTransaction { id, is_older: version < NEW_TRANSACTIONS_FROM })))
}

fn set_error(entry: &mut PartitionProduceResponse, error: &KafkaProduceError, version: i16) {
    (entry.error_code, entry.error_message) = (batch_code(error, version), Some(error.to_string()));
}

/// The records for which a batch is refused (KIP-467), at most `count_max`.
fn record_errors(error: &KafkaProduceError, count_max: usize) -> Vec<BatchIndexAndErrorMessage> {
    match error {
        KafkaProduceError::InvalidRecords(faults) => {
            faults.iter().take(count_max).map(|(index, fault)| record_error(*index, fault)).collect()
        }
        KafkaProduceError::Refused(ProduceError::Rejected { record, module, reason, others, .. }) => {
            let all = [(record, reason)].into_iter().chain(others.iter().map(|(index, reason)| (index, reason)));
            let named = all.take(count_max);
            named
                .map(|(index, reason)| record_error(*index, &format!("validator {module} rejects it: {reason}")))
                .collect()
        }
        KafkaProduceError::Refused(ProduceError::BatchRecords { faults, .. }) => {
            faults.iter().take(count_max).map(|(index, fault)| record_error(*index as u32, fault)).collect()
        }
        KafkaProduceError::Records(RecordsError::Malformed { index, .. }) => vec![record_error(*index, error)],
        _ => Vec::new(),
    }
}

fn record_error(index: u32, reason: &impl ToString) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage { batch_index: index.cast_signed(), batch_index_error_message: Some(reason.to_string()) }
}
