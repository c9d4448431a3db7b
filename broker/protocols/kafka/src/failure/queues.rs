//! The codes for errors of queues.

use levada_engine::{KafkaMemberError, QueueError, SharePartitionError};

use super::Failure;
use super::access::denied_code;
use super::groups::{group_code, member_code};
use super::records::fetch_code;
use crate::error_code::ErrorCode;

impl Failure {
    /// The error of a change of settings, with the codes that tools expect there.
    pub(crate) fn of_queue_settings(error: QueueError) -> Self {
        match error {
            QueueError::Invalid(_) | QueueError::Conflict(_) => Self::new(ErrorCode::INVALID_CONFIG, error),
            QueueError::Full(_) => Self::new(ErrorCode::POLICY_VIOLATION, error),
            _ => error.into(),
        }
    }

    /// Whether the coordinator cannot serve a request for now.
    pub(crate) fn is_of_coordinator(&self) -> bool {
        use ErrorCode as Code;
        matches!(
            self.code,
            Code::COORDINATOR_LOAD_IN_PROGRESS | Code::COORDINATOR_NOT_AVAILABLE | Code::NOT_COORDINATOR
        )
    }
}

impl From<QueueError> for Failure {
    fn from(error: QueueError) -> Self {
        let code = match &error {
            QueueError::Denied(denied) => denied_code(denied),
            // Clients retry until the upgrade has ended.
            QueueError::OlderNode(_) | QueueError::Read(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            // For Kafka, a consumer group is not a group of this kind.
            QueueError::NotFound(_)
            | QueueError::ConsumerGroup(_)
            | QueueError::Member(KafkaMemberError::InconsistentProtocol) => ErrorCode::GROUP_ID_NOT_FOUND,
            QueueError::TopicNotFound(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            QueueError::Config(_) => ErrorCode::INVALID_CONFIG,
            QueueError::Invalid(_) => ErrorCode::INVALID_REQUEST,
            // A webhook or a transaction uses the queue.
            QueueError::Conflict(_) => ErrorCode::NON_EMPTY_GROUP,
            QueueError::Full(_) => ErrorCode::GROUP_MAX_SIZE_REACHED,
            QueueError::LockLost { .. } => ErrorCode::INVALID_RECORD_STATE,
            QueueError::Member(error) => member_code(error),
            QueueError::Group(error) => group_code(error),
        };
        Self::new(code, error)
    }
}

impl From<SharePartitionError> for Failure {
    fn from(error: SharePartitionError) -> Self {
        let code = match &error {
            SharePartitionError::Denied(denied) => denied_code(denied),
            SharePartitionError::UnknownPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            SharePartitionError::LockLost => ErrorCode::INVALID_RECORD_STATE,
            SharePartitionError::Read(error) => match fetch_code(error) {
                // The queue has the position, so the client has none to reset. Java's client would stop.
                ErrorCode::OFFSET_OUT_OF_RANGE => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                code => code,
            },
        };
        Self::new(code, error)
    }
}
