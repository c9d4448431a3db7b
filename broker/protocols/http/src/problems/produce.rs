//! Errors of produces: invalid bodies, rejected requests, and appends that failed.

use levada_api::{Effect, ErrorCode, InvalidRecords, Problem};
use levada_engine::{
    DeadLetterError, InvalidCause, PartitionError, ProduceError, RecordFault, SchemaCause, SchemaFault, StoreError,
    ValidRecordsError,
};
use levada_extension::ModuleCallError;
use levada_log::AppendError;
use levada_model::RecordPart;
use levada_model::limits::{CONVERTED_BYTES_MAX, REQUEST_RECORDS_MAX};

use super::{cluster, denied, fenced, invalid_field, module_fault, transactions};
use crate::response::ProblemResponse;

/// Returns the JSON pointer of a record in the body; none if the body has no pointers to records.
pub(crate) type RecordPointer = fn(usize) -> Option<String>;

/// The records of a JSON body.
pub(crate) fn in_records(index: usize) -> Option<String> {
    Some(format!("/records/{index}"))
}

/// A body that is one record, or whose records have no pointers.
pub(crate) fn no_pointer(_: usize) -> Option<String> {
    None
}

/// A body that is not valid for a produce.
pub(crate) fn body(error: InvalidRecords) -> Problem {
    let detail = error.to_string();
    match error {
        InvalidRecords::Malformed { .. } => Problem::new(ErrorCode::InvalidJson, detail),
        InvalidRecords::TooMany => too_many_records(detail),
        InvalidRecords::Field { pointer, detail } => invalid_field(pointer, detail),
    }
}

/// An invalid line of NDJSON. The response has the number of the line beside the problem.
pub(crate) fn line(error: InvalidRecords) -> Problem {
    match error {
        InvalidRecords::Malformed { detail, column, .. } => {
            Problem::new(ErrorCode::InvalidJson, format!("{detail} at column {column}"))
        }
        other @ (InvalidRecords::Field { .. } | InvalidRecords::TooMany) => body(other),
    }
}

/// A produce that was rejected as a whole; nothing was stored.
pub(crate) fn problem(error: ProduceError, pointer: RecordPointer) -> Problem {
    let detail = error.to_string();
    match error {
        ProduceError::Transaction(error) => transactions::problem(*error),
        ProduceError::TransactionAcks => Problem::new(ErrorCode::InvalidParameter, detail),
        ProduceError::Denied(error) => denied(&error),
        ProduceError::Cluster(error) => cluster::problem(&error),
        ProduceError::Quota(error) => super::access::quota_exceeded(&error),
        ProduceError::StorageQuota { max_bytes, .. } => {
            Problem::new(ErrorCode::StorageQuota, detail).limited("max_bytes", max_bytes)
        }
        ProduceError::DiskLow { .. } => Problem::new(ErrorCode::DiskLow, detail),
        ProduceError::NotFound(_) => Problem::new(ErrorCode::TopicNotFound, detail),
        ProduceError::Internal(_) => Problem::new(ErrorCode::InternalTopic, detail),
        ProduceError::Mirrored(_) => Problem::new(ErrorCode::MirroredTopic, detail),
        ProduceError::Records(faults) => records(&faults, pointer),
        ProduceError::Empty => {
            Problem::new(ErrorCode::InvalidField, detail).at("/records", "at least one record is required")
        }
        ProduceError::TooManyRecords => too_many_records(detail),
        ProduceError::OnePartition(_) => invalid_field("", detail),
        ProduceError::NotEnoughReplicas { .. } => Problem::new(ErrorCode::NotEnoughReplicas, detail),
        ProduceError::Batch { .. } => Problem::new(ErrorCode::InvalidBatch, detail),
        ProduceError::NoKey { .. } => Problem::new(ErrorCode::KeyRequired, detail),
        ProduceError::Rejected { .. } => Problem::new(ErrorCode::RecordRejected, detail),
        ProduceError::BatchRecords { faults, .. } => Problem { detail, ..record(&faults[0].1) },
        ProduceError::TooMuchText => too_much_text(detail),
        ProduceError::PartitionerBusy { .. } | ProduceError::KeysUnchecked(_) => {
            Problem::new(ErrorCode::Overloaded, detail)
        }
        ProduceError::Partitioner { fault: ModuleCallError::TooLarge { bytes_max, .. }, .. }
        | ProduceError::Validator { fault: ModuleCallError::TooLarge { bytes_max, .. }, .. } => {
            too_large_for_module(detail, bytes_max)
        }
        ProduceError::Partitioner { fault, .. } => module_fault(&fault, detail),
        ProduceError::Validator { record, fault, .. } => match record.and_then(pointer) {
            Some(at) => module_fault(&fault, format!("{at}: {detail}")).at(at, fault.to_string()),
            None => module_fault(&fault, detail),
        },
        // No record was stored; the topic may exist now, which harms no retry.
        ProduceError::AutoCreate(error) => Problem { detail, ..ProblemResponse::from(error).0 },
        ProduceError::Closing => Problem::new(ErrorCode::ShuttingDown, detail),
        ProduceError::Fenced(error) => fenced(&error, detail),
        ProduceError::UnknownProducer(..) => Problem::new(ErrorCode::UnknownProducer, detail),
        ProduceError::Incomplete(error) => Problem { detail, ..problem(*error, pointer) }.effect(Effect::Partial),
    }
}

/// A record that was set aside.
pub(crate) fn invalid(cause: InvalidCause) -> Problem {
    match cause {
        InvalidCause::Unreadable(reason) => Problem::new(ErrorCode::InvalidRecord, reason),
        InvalidCause::Fault(fault) => line_record(&fault),
        InvalidCause::Validator(module, fault) => {
            problem(ProduceError::Validator { module, record: None, fault }, no_pointer)
        }
    }
}

/// Records that are neither stored nor set aside.
pub(crate) fn unfinished(error: ValidRecordsError) -> Problem {
    let of_letters = match error {
        ValidRecordsError::Produce(error) => return problem(error, no_pointer),
        ValidRecordsError::Letters(error) => letters(error),
        ValidRecordsError::LettersAppend(error) => append(&error),
    };
    Problem { detail: format!("the dead letters cannot be stored: {}", of_letters.detail), ..of_letters }
}

/// The dead letters of a produce were not stored.
fn letters(error: DeadLetterError) -> Problem {
    match error {
        DeadLetterError::Topic(error) => ProblemResponse::from(error).0,
        DeadLetterError::Produce(error) => problem(error, no_pointer),
        DeadLetterError::Transaction(error) => transactions::problem(error),
        DeadLetterError::Store(error) => append(&error),
        DeadLetterError::Keyless(_) | DeadLetterError::Refused { .. } => {
            Problem::new(ErrorCode::NoDeadLetters, error.to_string())
        }
    }
}

/// Invalid records. The first decides the code; all are named.
fn records(faults: &[(usize, RecordFault)], pointer: RecordPointer) -> Problem {
    let (index, first) = faults.first().expect("the engine names the invalid records");
    let problem = record(first);
    let Some(at) = pointer(*index) else {
        return if let RecordFault::Schema(_) = first {
            problem.at(in_value(first), first.to_string())
        } else {
            problem
        };
    };
    let detail = match faults.len() {
        1 => format!("{at}: {first}"),
        count => format!("{at} and {} more: {first}", count - 1),
    };
    let errors = faults.iter().map(|(index, error)| {
        let record = pointer(*index).expect("all records have pointers or none has");
        (record + &member(error), error.to_string())
    });
    Problem { detail, ..problem }.at_each(errors)
}

/// This is about one record: several records that are too large together are sent in parts.
fn too_large_for_module(detail: String, limit_bytes: usize) -> Problem {
    Problem::new(ErrorCode::RecordTooLarge, detail).limited("bytes per module call", limit_bytes as u64)
}

fn too_much_text(detail: String) -> Problem {
    Problem::new(ErrorCode::BodyTooLarge, detail).limited("converted bytes per request", CONVERTED_BYTES_MAX as u64)
}

fn too_many_records(detail: String) -> Problem {
    Problem::new(ErrorCode::BodyTooLarge, detail).limited("records per request", REQUEST_RECORDS_MAX as u64)
}

/// An invalid record of an NDJSON line; the pointer begins at the record.
pub(crate) fn line_record(error: &RecordFault) -> Problem {
    record(error).at(member(error), error.to_string())
}

fn record(error: &RecordFault) -> Problem {
    let detail = error.to_string();
    match error {
        RecordFault::TooLarge { limit_bytes, .. } => {
            Problem::new(ErrorCode::RecordTooLarge, detail).limited("max.message.bytes", *limit_bytes as u64)
        }
        RecordFault::TooLargeForModule { limit_bytes, .. } => too_large_for_module(detail, *limit_bytes),
        RecordFault::Retiring(_) => Problem::new(ErrorCode::PartitionRetiring, detail),
        RecordFault::NoKey => Problem::new(ErrorCode::KeyRequired, detail),
        RecordFault::Rejected { .. } => Problem::new(ErrorCode::RecordRejected, detail),
        RecordFault::Schema(fault) if fault.cause == SchemaCause::TooLarge => too_much_text(detail),
        RecordFault::Schema(_) => Problem::new(ErrorCode::SchemaMismatch, detail),
        RecordFault::TooManyHeaders { .. }
        | RecordFault::NoPartition(_)
        | RecordFault::Timestamp { .. }
        | RecordFault::KeySpelling { .. } => Problem::new(ErrorCode::InvalidRecord, detail),
    }
}

/// The JSON pointer of the invalid member, within the record.
fn member(error: &RecordFault) -> String {
    let member = match error {
        RecordFault::Schema(fault) => return format!("/{}{}", fault.part, in_value(error)),
        RecordFault::TooLarge { .. } | RecordFault::TooLargeForModule { .. } | RecordFault::Rejected { .. } => "",
        RecordFault::TooManyHeaders { .. } => "/headers",
        RecordFault::NoKey | RecordFault::KeySpelling { .. } => "/key",
        RecordFault::NoPartition(_) | RecordFault::Retiring(_) => "/partition",
        RecordFault::Timestamp { .. } => "/timestamp",
    };
    member.to_owned()
}

/// The JSON pointer of what does not fit a schema, within the value; empty for other faults.
pub(crate) fn in_value(error: &RecordFault) -> String {
    match error {
        RecordFault::Schema(fault) => match &**fault {
            SchemaFault { part: RecordPart::Value, cause: SchemaCause::Mismatch { mismatch, .. } } => {
                mismatch.pointer().to_owned()
            }
            _ => String::new(),
        },
        _ => String::new(),
    }
}

/// A partition did not append its part.
pub(crate) fn append(error: &StoreError) -> Problem {
    let detail = error.to_string();
    match error {
        StoreError::Partition(PartitionError::Rejected(error)) => rejected(error, detail),
        StoreError::Partition(PartitionError::Cluster(error)) => cluster::problem(error),
        StoreError::Transaction(error) => transactions::transaction_problem(error),
        // Also a partition that has begun to retire meanwhile: the next try is placed elsewhere, or rejected for good
        // if its records name the partition.
        StoreError::Partition(PartitionError::Overloaded(_))
        | StoreError::Partition(PartitionError::OutOfFiles(_))
        | StoreError::Partition(PartitionError::Keyless(_))
        | StoreError::Partition(PartitionError::PlacementChanged)
        | StoreError::Partition(PartitionError::Retiring(_)) => Problem::new(ErrorCode::Overloaded, detail),
        StoreError::OtherTry(_) => Problem::new(ErrorCode::Overloaded, detail).effect(Effect::Possible),
        StoreError::Partition(PartitionError::Fenced(error)) => fenced(error, detail),
        StoreError::Partition(PartitionError::Uncommitted(_)) => {
            Problem::new(ErrorCode::ShuttingDown, detail).effect(Effect::Possible)
        }
        StoreError::Partition(PartitionError::Closing) => Problem::new(ErrorCode::ShuttingDown, detail),
        StoreError::Partition(PartitionError::TopicDeleted) => Problem::new(ErrorCode::TopicNotFound, detail),
        StoreError::Partition(PartitionError::Unavailable(_)) => Problem::new(ErrorCode::PartitionUnavailable, detail),
        StoreError::Occupied(_) => Problem::new(ErrorCode::PartitionRetiring, detail),
    }
}

fn rejected(error: &AppendError, detail: String) -> Problem {
    match error {
        AppendError::OutOfOrderSequence { expected, .. } => {
            Problem::new(ErrorCode::OutOfOrderSequence, detail).with(|m| m.expected_sequence = Some(expected.0))
        }
        AppendError::ProducerFenced { .. } => Problem::new(ErrorCode::ProducerFenced, detail),
        AppendError::KeyReused => Problem::new(ErrorCode::IdempotencyKeyReused, detail),
        AppendError::OffsetMismatch { next_offset } => {
            Problem::new(ErrorCode::OffsetMismatch, detail).with(|m| m.next_offset = Some(next_offset.0))
        }
        AppendError::TooLarge { limit_bytes, .. } => {
            Problem::new(ErrorCode::RecordTooLarge, detail).limited("bytes per record batch", *limit_bytes as u64)
        }
        // The partition has a new leader, which a repeated request will find.
        AppendError::StaleEpoch { .. } => Problem::new(ErrorCode::LeaderMoved, detail),
        AppendError::TransactionOpen { .. } => Problem::new(ErrorCode::TransactionOpen, detail),
        AppendError::TransactionEnded { .. } => Problem::new(ErrorCode::TransactionEnded, detail),
        // Only markers are fenced so, and no client sends them through this interface.
        AppendError::CoordinatorFenced { .. } => Problem::new(ErrorCode::CoordinatorLoading, detail),
        AppendError::TooManyTransactions { limit } => {
            Problem::new(ErrorCode::Overloaded, detail).limited("open transactions per partition", *limit as u64)
        }
        AppendError::Poisoned(_) => Problem::new(ErrorCode::LogFenced, detail),
    }
}

#[cfg(test)]
mod tests {
    use levada_model::PartitionIndex;

    use super::*;

    #[test]
    fn records_whose_partition_began_to_retire_meanwhile_may_be_sent_again() {
        let problem = append(&StoreError::Partition(PartitionError::Retiring(PartitionIndex(1))));
        assert_eq!((problem.retryable, problem.effect), (true, Effect::None));
    }
}
