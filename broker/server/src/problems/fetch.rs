//! Errors of reads.

use levada_api::{ErrorCode, Problem};
use levada_engine::FetchError;
use levada_log::RecordsError;

use super::{cluster, denied, module_fault};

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
