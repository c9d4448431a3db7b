//! Which error of the engine has which Kafka code, and which errors end a connection. The code decides whether a client
//! retries, so handlers choose none for errors of the engine.

mod access;
mod groups;
mod records;
pub(crate) mod transactions;

use std::fmt::Display;
use std::io;

use levada_access::{LoginError, QuotaExceeded};
use levada_engine::{AdminError, NoPermit, TopicError};
use levada_model::Denied;
use levada_model::limits::DETAIL_CHARS_MAX;
use thiserror::Error;

use crate::codec::{Api, DecodeError};
use crate::error_code::ErrorCode;

pub(crate) use access::LoginFailure;
pub use records::batch_code;
pub(crate) use records::read_code;

/// An error in a response.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

/// Why the broker closes a connection. The protocol has no response for these errors.
#[derive(Debug, Error)]
pub(crate) enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the client sent HTTP to the Kafka port; use the address of --listen")]
    Http,
    #[error("the client began TLS, but this port has none; set security.protocol=PLAINTEXT or SASL_PLAINTEXT")]
    Tls,
    #[error("the client did not begin TLS, but this port needs it; set security.protocol=SASL_SSL or SSL")]
    NoTls,
    #[error("the handshake of TLS with the client failed: {0}")]
    Handshake(io::Error),
    #[error("the client's certificate is rejected: {0}")]
    Certificate(LoginError),
    #[error("the client sent {request} without authenticating; set security.protocol={protocol}, and give it a token")]
    NoLogin { request: &'static str, protocol: &'static str },
    #[error("the client did not log in within the time of --body-timeout-ms")]
    LoginTooSlow,
    #[error("authentication failed: {}", .0.for_operator())]
    Login(#[from] LoginFailure),
    #[error(transparent)]
    LoginEnded(Denied),
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    #[error(transparent)]
    NoPermit(#[from] NoPermit),
    #[error("invalid length {length} of a request: expected {min} to {max} bytes")]
    Length { length: i32, min: usize, max: usize },
    #[error("the client sent API key {0}, which the broker does not offer")]
    UnknownApi(i16),
    #[error("unsupported version {version} of {}: expected {} to {}", api.name, api.versions.start(), api.versions.end())]
    Version { api: &'static Api, version: i16 },
    #[error(transparent)]
    Header(DecodeError),
    #[error("{} version {version}: {error}", api.name)]
    Request { api: &'static Api, version: i16, error: DecodeError },
    #[error("the client closed the connection within a frame")]
    HalfFrame,
    #[error("the client stalled after {bytes} bytes of a {subject}")]
    TooSlow { subject: &'static str, bytes: usize },
    #[error("the memory for the frames of all clients is full, and this frame needs {bytes} bytes")]
    OutOfMemory { bytes: usize },
    #[error("a Produce with acks=0 failed: {0}")]
    Unacknowledged(String),
}

impl Failure {
    pub(crate) fn new(code: ErrorCode, message: impl Display) -> Self {
        Self { code, message: message.to_string().chars().take(DETAIL_CHARS_MAX).collect() }
    }
}

/// The failure of a request that the protocol does not allow.
pub(crate) fn invalid(message: impl Display) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, message)
}

/// The fields `error_code` and `error_message` for a result.
pub(crate) fn code_and_message<T>(result: &Result<T, Failure>) -> (ErrorCode, Option<String>) {
    result.as_ref().err().map_or((ErrorCode::NONE, None), |failure| (failure.code, Some(failure.message.clone())))
}

impl From<TopicError> for Failure {
    fn from(error: TopicError) -> Self {
        let code = match &error {
            TopicError::Denied(denied) => access::denied_code(denied),
            TopicError::NotFound(_) | TopicError::NoPartition { .. } => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            TopicError::Exists(_) => ErrorCode::TOPIC_ALREADY_EXISTS,
            TopicError::Mirrored(_) | TopicError::KeysWouldMove(_) => ErrorCode::POLICY_VIOLATION,
            TopicError::Reserved(_) | TopicError::Internal(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
            TopicError::Config(_)
            | TopicError::Module { .. }
            | TopicError::Keyless { .. }
            | TopicError::OlderNode(_)
            | TopicError::StoreRequired(_) => ErrorCode::INVALID_CONFIG,
            TopicError::PartitionCount { .. } => ErrorCode::INVALID_PARTITIONS,
            TopicError::Assignment(_) => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            TopicError::Repeated(_) | TopicError::NotCompacted(_) => ErrorCode::INVALID_REQUEST,
            TopicError::BeyondEnd { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
            // Clients retry.
            TopicError::Closing | TopicError::VersionMismatch { .. } => ErrorCode::NOT_CONTROLLER,
            TopicError::Cluster(_) => ErrorCode::REQUEST_TIMED_OUT,
            TopicError::CompactionFailed { .. }
            | TopicError::Damaged { .. }
            | TopicError::Storage(_)
            | TopicError::Unavailable(_)
            | TopicError::OutOfFiles
            | TopicError::Fenced(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        };
        Self::new(code, error)
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let code = match &error {
            AdminError::Denied(denied) => access::denied_code(denied),
            AdminError::NoTopic(_) | AdminError::NoPartition(..) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            AdminError::NoNode(_)
            | AdminError::InvalidReplicas(_)
            | AdminError::NodeNeeded(_)
            | AdminError::RebalanceBlocked(_) => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            AdminError::NotReassigning(..) => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
            AdminError::Fenced(_) => ErrorCode::KAFKA_STORAGE_ERROR,
            AdminError::Cluster(_) | AdminError::NotUpgraded { .. } => ErrorCode::REQUEST_TIMED_OUT,
        };
        Self::new(code, error)
    }
}
