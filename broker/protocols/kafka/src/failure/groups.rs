//! The codes for errors of groups and queues.

use levada_engine::{
    GroupError, GroupSettingError, KafkaGroupError, KafkaMemberError, QueueError, SharePartitionError,
};

use super::Failure;
use super::access::denied_code;
use super::records::fetch_code;
use crate::error_code::ErrorCode;

impl From<GroupError> for Failure {
    fn from(error: GroupError) -> Self {
        Self::new(group_code(&error), error)
    }
}

impl From<GroupSettingError> for Failure {
    fn from(error: GroupSettingError) -> Self {
        let code = match &error {
            GroupSettingError::Group(GroupError::NoAssignor(_) | GroupError::AssignorConfig { .. })
            | GroupSettingError::Assignor(_)
            | GroupSettingError::SessionTimeout(_) => ErrorCode::INVALID_CONFIG,
            GroupSettingError::Group(error) => group_code(error),
            GroupSettingError::TooManyGroups => ErrorCode::POLICY_VIOLATION,
        };
        Self::new(code, error)
    }
}

impl From<KafkaGroupError> for Failure {
    fn from(error: KafkaGroupError) -> Self {
        let code = match &error {
            KafkaGroupError::Group(error) => group_code(error),
            KafkaGroupError::Member(error) => member_code(error),
            KafkaGroupError::Transaction(error) => super::transactions::transaction_code(error),
            KafkaGroupError::Pattern(_) => ErrorCode::INVALID_REGULAR_EXPRESSION,
            KafkaGroupError::TopicDenied(_) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            KafkaGroupError::UnknownInstance(_) => ErrorCode::UNKNOWN_MEMBER_ID,
            KafkaGroupError::SessionTimeout(_) => ErrorCode::INVALID_SESSION_TIMEOUT,
            KafkaGroupError::UnknownAssignor(_) => ErrorCode::UNSUPPORTED_ASSIGNOR,
            KafkaGroupError::TooLarge { .. } => {
                // Most of these responses have no field for a message.
                tracing::warn!(%error, "a request of a Kafka client to a group is too large");
                ErrorCode::INVALID_REQUEST
            }
        };
        Self::new(code, error)
    }
}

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
            QueueError::Read(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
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

pub(super) fn group_code(error: &GroupError) -> ErrorCode {
    match error {
        GroupError::Denied(denied) => denied_code(denied),
        GroupError::Internal(_) => ErrorCode::INVALID_GROUP_ID,
        GroupError::NotFound(_) => ErrorCode::GROUP_ID_NOT_FOUND,
        GroupError::UnknownMember(_) => ErrorCode::UNKNOWN_MEMBER_ID,
        GroupError::Active(_) => ErrorCode::NON_EMPTY_GROUP,
        GroupError::NoAssignor(_) | GroupError::AssignorConfig { .. } => ErrorCode::UNSUPPORTED_ASSIGNOR,
        GroupError::Loading => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        GroupError::Closing | GroupError::Fenced(_) => ErrorCode::NOT_COORDINATOR,
        GroupError::Cluster(_)
        | GroupError::Overloaded
        | GroupError::Storage(_)
        | GroupError::TooManyPending { .. } => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        // Only calls over HTTP return the others.
        _ => ErrorCode::INVALID_REQUEST,
    }
}

fn member_code(error: &KafkaMemberError) -> ErrorCode {
    match error {
        KafkaMemberError::UnknownMember(_) | KafkaMemberError::Standalone(_) => ErrorCode::UNKNOWN_MEMBER_ID,
        KafkaMemberError::FencedInstance { .. } => ErrorCode::FENCED_INSTANCE_ID,
        KafkaMemberError::IllegalGeneration(_) => ErrorCode::ILLEGAL_GENERATION,
        KafkaMemberError::FencedEpoch => ErrorCode::FENCED_MEMBER_EPOCH,
        KafkaMemberError::StaleEpoch => ErrorCode::STALE_MEMBER_EPOCH,
        KafkaMemberError::UnreleasedInstance(_) => ErrorCode::UNRELEASED_INSTANCE_ID,
        KafkaMemberError::RebalanceInProgress => ErrorCode::REBALANCE_IN_PROGRESS,
        KafkaMemberError::InconsistentProtocol => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
        KafkaMemberError::GroupFull { .. } | KafkaMemberError::SubscriptionsFull(_) => {
            ErrorCode::GROUP_MAX_SIZE_REACHED
        }
    }
}
