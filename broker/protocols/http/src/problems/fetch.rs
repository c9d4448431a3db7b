//! Errors of reads.

use levada_api::{ErrorCode, Problem};
use levada_engine::{ColdReadError, FetchError};
use levada_log::RecordsError;

use super::{cluster, denied, module_fault};

/// Records that the store does not return.
pub(super) fn cold_read(error: &ColdReadError) -> Problem {
    let code = match error {
        ColdReadError::Unavailable { .. } => ErrorCode::StoreUnavailable,
        ColdReadError::Damaged { .. } => ErrorCode::StoreDamaged,
    };
    Problem::new(code, error.to_string())
}

/// A read that failed, or ended.
pub(crate) fn problem(error: &FetchError) -> Problem {
    let code = match error {
        FetchError::Denied(error) => return denied(error),
        FetchError::Cluster(error) => return cluster::problem(error),
        FetchError::Quota(error) => return super::access::quota_exceeded(error),
        FetchError::Filter { fault, at, .. } => {
            let problem = module_fault(fault, error.to_string());
            return match at {
                Some(at) => problem.with(|m| {
                    m.topic = Some(at.topic.to_string());
                    (m.partition, m.offset) = (Some(at.partition.0), Some(at.offset.0));
                    m.next_offset = Some(at.offset.advance(1).0);
                }),
                None => problem,
            };
        }
        FetchError::Store(error) => return cold_read(error),
        FetchError::NotFound(_) => ErrorCode::TopicNotFound,
        FetchError::NoPartition { .. } => ErrorCode::PartitionNotFound,
        FetchError::BelowStart { .. } => ErrorCode::OffsetOutOfRange,
        FetchError::BeyondEnd { .. } => ErrorCode::OffsetBeyondEnd,
        FetchError::OtherTopic { .. } => ErrorCode::CursorGone,
        FetchError::Unavailable(_) => ErrorCode::PartitionUnavailable,
        FetchError::Storage(_) => ErrorCode::StorageFailed,
        FetchError::Overloaded => ErrorCode::Overloaded,
        FetchError::Closing => ErrorCode::ShuttingDown,
    };
    Problem::new(code, error.to_string()).with(|m| match error {
        FetchError::BelowStart { log_start_offset, .. } => m.log_start_offset = Some(log_start_offset.0),
        FetchError::BeyondEnd { high_watermark, .. } => m.high_watermark = Some(high_watermark.0),
        _ => {}
    })
}

/// A stored batch with a valid checksum cannot be decoded: a bug stored it.
pub(crate) fn undecodable(error: &RecordsError) -> Problem {
    tracing::error!(%error, "a stored batch cannot be decoded");
    Problem::new(ErrorCode::Internal, "a stored batch cannot be decoded; the broker's log has the reason")
}
