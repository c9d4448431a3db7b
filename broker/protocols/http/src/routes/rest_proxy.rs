//! The produce calls of Confluent's REST Proxy, v2 and v3, so that its producers need only another URL.
//!
//! Both versions become calls of the engine's produce, which also encodes. Not here: the form of their errors, and the
//! error of REST Proxy's other routes (`response/confluent_error.rs`).

mod keys;
mod parts;
mod schemas;
mod v2;
mod v3;

use levada_api::{ErrorCode, Problem};
use levada_engine::RecordFault;

use crate::openapi::{ApiRouter, operation};

/// Confluent's cloud and its broker have v3 under this path.
const EMBEDDED: &str = "/kafka";

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(v2::produce_to_topic))
        .route(operation!(v2::produce_to_partition))
        .route_also_under(EMBEDDED, operation!(v3::list_clusters))
        .route_also_under(EMBEDDED, operation!(v3::produce_stream))
}

/// Reports an unknown partition as REST Proxy does: as a missing resource, not as an invalid field.
fn missing_partition(fault: &RecordFault) -> Option<Problem> {
    matches!(fault, RecordFault::NoPartition(_)).then(|| Problem::new(ErrorCode::PartitionNotFound, fault.to_string()))
}

/// The codes that both versions have.
fn common_code(problem: &Problem) -> Option<u32> {
    match problem.code {
        ErrorCode::Denied => Some(40301),
        ErrorCode::PartitionNotFound => Some(40402),
        ErrorCode::InvalidSchema => Some(42205),
        _ => None,
    }
}
