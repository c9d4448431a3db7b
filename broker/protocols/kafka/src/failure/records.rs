//! The codes for errors of Produce, Fetch and the lookups of offsets.

use levada_engine::{FetchError, KafkaProduceError, KafkaReadError, PartitionError, ProduceError, RecordFault};
use levada_extension::ModuleCallError;
use levada_log::{AppendError, BatchError, CompressionError, RecordsError};
use levada_model::{ClusterCause, ClusterError};

use super::access::denied_code;
use super::transactions::produce_code;
use crate::error_code::ErrorCode;

/// The code for a batch in a Produce of this version.
pub fn batch_code(error: &KafkaProduceError, version: i16) -> ErrorCode {
    match error {
        KafkaProduceError::Refused(error) => refusal_code(error, version),
        KafkaProduceError::NoPartition(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        KafkaProduceError::Format(BatchError::Crc { .. }) => ErrorCode::CORRUPT_MESSAGE,
        KafkaProduceError::Records(RecordsError::Compression(CompressionError::TooLarge { .. })) => {
            ErrorCode::MESSAGE_TOO_LARGE
        }
        KafkaProduceError::InvalidRecords(faults) => faults_code(faults),
        KafkaProduceError::Format(_) | KafkaProduceError::Records(_) => ErrorCode::INVALID_RECORD,
        KafkaProduceError::UnknownProducer(_) => ErrorCode::UNKNOWN_PRODUCER_ID,
        KafkaProduceError::Partition(error) => match partition_code(error) {
            ErrorCode::KAFKA_STORAGE_ERROR => storage_error(version),
            code => code,
        },
    }
}

/// The code for a partition that cannot be read.
pub(crate) fn read_code(error: &KafkaReadError) -> ErrorCode {
    match error {
        KafkaReadError::LeaderEpoch { requested, current } if requested < current => ErrorCode::FENCED_LEADER_EPOCH,
        KafkaReadError::LeaderEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
        KafkaReadError::Fetch(error) => fetch_code(error),
    }
}

pub(super) fn fetch_code(error: &FetchError) -> ErrorCode {
    match error {
        FetchError::Denied(denied) => denied_code(denied),
        FetchError::NotFound(_) | FetchError::NoPartition { .. } | FetchError::OtherTopic { .. } => {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
        // The client resets its position, so no temporary state may have this code.
        FetchError::BelowStart { .. } | FetchError::BeyondEnd { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        FetchError::Unavailable(_) | FetchError::Storage(_) => {
            // The response has no place for the reason.
            tracing::warn!(%error, "a partition could not be read for a Kafka client");
            ErrorCode::KAFKA_STORAGE_ERROR
        }
        // The engine has logged the reason.
        FetchError::Store(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        FetchError::Closing
        | FetchError::Cluster(_)
        | FetchError::Overloaded
        | FetchError::Quota(_)
        | FetchError::Filter { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
    }
}

/// One code for all invalid records of a batch, in Kafka's order. After the first one, a producer may split the batch.
fn faults_code(faults: &[(u32, RecordFault)]) -> ErrorCode {
    if faults.iter().any(|(_, fault)| matches!(fault, RecordFault::TooLarge { .. })) {
        ErrorCode::MESSAGE_TOO_LARGE
    } else if faults.iter().any(|(_, fault)| matches!(fault, RecordFault::Timestamp { .. })) {
        ErrorCode::INVALID_TIMESTAMP
    } else {
        ErrorCode::INVALID_RECORD
    }
}

fn refusal_code(error: &ProduceError, version: i16) -> ErrorCode {
    match error {
        ProduceError::Denied(denied) => denied_code(denied),
        ProduceError::NotFound(_) | ProduceError::AutoCreate(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ProduceError::Internal(_) | ProduceError::Mirrored(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
        ProduceError::TooManyRecords | ProduceError::TooMuchText => ErrorCode::MESSAGE_TOO_LARGE,
        ProduceError::NotEnoughReplicas { .. } => ErrorCode::NOT_ENOUGH_REPLICAS,
        ProduceError::Cluster(error) => append_code(error),
        ProduceError::Validator { fault: ModuleCallError::Busy(_), .. }
        | ProduceError::Quota(_)
        | ProduceError::KeysUnchecked(_) => ErrorCode::REQUEST_TIMED_OUT,
        ProduceError::StorageQuota { .. } => ErrorCode::POLICY_VIOLATION,
        ProduceError::DiskLow { .. } => storage_error(version),
        ProduceError::Closing | ProduceError::Fenced(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ProduceError::Transaction(error) => produce_code(error, version),
        ProduceError::TransactionAcks => ErrorCode::INVALID_REQUIRED_ACKS,
        _ => ErrorCode::INVALID_RECORD,
    }
}

/// Producers know this code only from version 4 on.
fn storage_error(version: i16) -> ErrorCode {
    if version < 4 { ErrorCode::NOT_LEADER_OR_FOLLOWER } else { ErrorCode::KAFKA_STORAGE_ERROR }
}

fn partition_code(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::Rejected(error) => match error {
            AppendError::OutOfOrderSequence { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            AppendError::ProducerFenced { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
            AppendError::StaleEpoch { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            // The one code that all producers retry while an earlier transaction ends.
            AppendError::TransactionOpen { .. } | AppendError::TooManyTransactions { .. } => {
                ErrorCode::NOT_ENOUGH_REPLICAS
            }
            AppendError::TransactionEnded { .. } | AppendError::CoordinatorFenced { .. } => {
                ErrorCode::INVALID_TXN_STATE
            }
            AppendError::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
            AppendError::Poisoned(_) => ErrorCode::KAFKA_STORAGE_ERROR,
            AppendError::KeyReused | AppendError::OffsetMismatch { .. } => ErrorCode::INVALID_RECORD,
        },
        PartitionError::Cluster(error) => append_code(error),
        PartitionError::Overloaded(_) | PartitionError::Keyless(_) => ErrorCode::REQUEST_TIMED_OUT,
        PartitionError::OutOfFiles(_) | PartitionError::Fenced(_) | PartitionError::Unavailable(_) => {
            ErrorCode::KAFKA_STORAGE_ERROR
        }
        PartitionError::Uncommitted(_) | PartitionError::Closing => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        PartitionError::TopicDeleted | PartitionError::Retiring(_) | PartitionError::PlacementChanged => {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
    }
}

/// Producers retry all of these. librdkafka concludes from the code whether the batch may be stored.
fn append_code(error: &ClusterError) -> ErrorCode {
    match (error.cause, error.possible) {
        (ClusterCause::NotEnoughReplicas, false) => ErrorCode::NOT_ENOUGH_REPLICAS,
        (ClusterCause::NotEnoughReplicas, true) => ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        (_, false) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        (_, true) => ErrorCode::REQUEST_TIMED_OUT,
    }
}
