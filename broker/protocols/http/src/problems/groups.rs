//! Errors of consumer groups.

use levada_api::{Effect, ErrorCode, Problem, RefusedCommit};
use levada_engine::{GroupError, GroupSettingError};
use levada_model::{GroupName, PartitionIndex, TopicName};

use super::{cluster, denied, effect, fenced, invalid_field, unknown_member};
use crate::response::ProblemResponse;

impl From<GroupError> for ProblemResponse {
    fn from(error: GroupError) -> Self {
        Self(problem(error, &|index| format!("/offsets/{index}")))
    }
}

impl From<GroupSettingError> for ProblemResponse {
    fn from(error: GroupSettingError) -> Self {
        let detail = error.to_string();
        Self(match error {
            GroupSettingError::Group(error) => return error.into(),
            GroupSettingError::Assignor(_) => invalid_field("/assignor", detail),
            GroupSettingError::SessionTimeout(_) | GroupSettingError::TooManyGroups => invalid_field("", detail),
        })
    }
}

/// An error of a member's call. `pointer` returns where the record or offset with this index is in the body.
pub(crate) fn member_problem(group: &GroupName, error: GroupError, pointer: impl Fn(usize) -> String) -> Problem {
    match error {
        GroupError::UnknownMember(member) => unknown_member(group, member.as_str()),
        other => problem(other, &pointer),
    }
}

fn problem(error: GroupError, pointer: &dyn Fn(usize) -> String) -> Problem {
    let detail = error.to_string();
    match error {
        GroupError::Denied(error) => denied(&error),
        GroupError::Cluster(error) => cluster::problem(&error),
        GroupError::NotFound(_) => Problem::new(ErrorCode::GroupNotFound, detail),
        GroupError::UnknownMember(_) => Problem::new(ErrorCode::UnknownMember, detail),
        GroupError::Offsets(wrong) => {
            let errors = wrong.into_iter().map(|(index, detail)| (pointer(index), detail));
            Problem::new(ErrorCode::InvalidOffset, detail).at_each(errors)
        }
        GroupError::UnknownTopics(topics) => {
            let errors = topics
                .into_iter()
                .map(|(index, topic)| (format!("/topics/{index}"), format!("topic {topic} does not exist")));
            Problem::new(ErrorCode::TopicNotFound, detail).at_each(errors)
        }
        GroupError::NoAssignor(_) => invalid_field("/assignor", detail),
        GroupError::AssignorConfig { .. } => {
            Problem::new(ErrorCode::InvalidModuleConfig, detail.clone()).at("/assignor_config", detail)
        }
        GroupError::FencedInstance { .. } => Problem::new(ErrorCode::FencedInstance, detail),
        GroupError::IllegalGeneration(committed) => {
            Problem::new(ErrorCode::IllegalGeneration, detail).with(|m| m.refused = refused_commits(committed.refused))
        }
        GroupError::OtherGroup => Problem::new(ErrorCode::CursorGone, detail),
        GroupError::Internal(_) => Problem::new(ErrorCode::InternalGroup, detail),
        GroupError::Active(_) => Problem::new(ErrorCode::GroupNotEmpty, detail),
        GroupError::GroupFull { .. } | GroupError::SubscriptionsFull { .. } => {
            Problem::new(ErrorCode::GroupFull, detail)
        }
        GroupError::InconsistentProtocol => Problem::new(ErrorCode::InconsistentProtocol, detail),
        GroupError::DeadLetters { .. } => Problem::new(ErrorCode::NoDeadLetters, detail),
        GroupError::Quota(error) => super::access::quota_exceeded(&error),
        GroupError::DeadLettersBusy { .. } => Problem::new(ErrorCode::Overloaded, detail),
        GroupError::NotEnoughReplicas { .. } => Problem::new(ErrorCode::NotEnoughReplicas, detail),
        GroupError::RejectTooLarge { .. } => invalid_field("/records", detail),
        GroupError::InPart(error) => Problem { detail, ..problem(*error, pointer) }.effect(Effect::Partial),
        GroupError::Loading => Problem::new(ErrorCode::CoordinatorLoading, detail).effect(effect(true)),
        GroupError::Closing => Problem::new(ErrorCode::ShuttingDown, detail),
        GroupError::Overloaded | GroupError::TooManyPending { .. } => Problem::new(ErrorCode::Overloaded, detail),
        GroupError::Store(error) => super::fetch::cold_read(&error),
        GroupError::Storage(_) => Problem::new(ErrorCode::StorageFailed, detail),
        GroupError::Fenced(error) => fenced(&error, detail),
    }
}

/// The partitions whose commit was not accepted.
pub(crate) fn refused_commits(refused: Vec<(TopicName, PartitionIndex, String)>) -> Vec<RefusedCommit> {
    let refused = refused.into_iter();
    refused
        .map(|(topic, partition, reason)| RefusedCommit { topic: topic.into(), partition: partition.0, reason })
        .collect()
}
