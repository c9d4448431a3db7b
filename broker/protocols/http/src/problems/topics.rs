//! Errors of calls on topics.

use levada_api::strict::pointer_token;
use levada_api::{Effect, ErrorCode, Problem};
use levada_engine::{ModuleError, TopicError};
use levada_model::ConfigError;

use super::{cluster, denied, fenced, modules};
use crate::response::ProblemResponse;

/// An unknown or invalid setting, of a topic or of a queue.
pub(super) fn config(error: &ConfigError) -> Problem {
    let code = match error {
        ConfigError::Unknown { .. } => ErrorCode::UnknownConfig,
        ConfigError::Invalid { .. } | ConfigError::Document { .. } => ErrorCode::InvalidConfig,
    };
    let pointer = format!("/config/{}", pointer_token(error.name()));
    Problem::new(code, error.to_string()).at(pointer, error.to_string())
}

/// Whether a setting that names a module is invalid; false if this is unknown now.
fn is_invalid_setting(error: &ModuleError) -> bool {
    match error {
        ModuleError::NotFound(_)
        | ModuleError::NoVersion { .. }
        | ModuleError::Invalid(_)
        | ModuleError::Config { .. }
        | ModuleError::ConfigTooLong { .. } => true,
        ModuleError::Denied(_)
        | ModuleError::Cluster(_)
        | ModuleError::InUse { .. }
        | ModuleError::VersionNeeded { .. }
        | ModuleError::BreaksProcessor { .. }
        | ModuleError::StateConflict { .. }
        | ModuleError::TooLarge { .. }
        | ModuleError::TooMany { .. }
        | ModuleError::ShareUsed(_)
        | ModuleError::DryRun(_)
        | ModuleError::Fetch(_)
        | ModuleError::Busy(_)
        | ModuleError::NoTrial { .. }
        | ModuleError::TimeLimit { .. }
        | ModuleError::OlderNode(_)
        | ModuleError::NoHost
        | ModuleError::Closing
        | ModuleError::Storage(_)
        | ModuleError::Fenced(_) => false,
    }
}

impl From<TopicError> for ProblemResponse {
    fn from(error: TopicError) -> Self {
        let error = match error {
            TopicError::Module { error, .. } if !is_invalid_setting(&error) => return Self(modules::problem(*error)),
            error => error,
        };
        let code = match &error {
            TopicError::Denied(error) => return Self(denied(error)),
            TopicError::Cluster(error) => return Self(cluster::problem(error)),
            TopicError::Fenced(fence) => return Self(fenced(fence, error.to_string())),
            TopicError::Config(error) => return Self(config(error)),
            TopicError::NotFound(_) => ErrorCode::TopicNotFound,
            TopicError::Exists(_) => ErrorCode::TopicExists,
            TopicError::Reserved(_) => ErrorCode::ReservedTopicName,
            TopicError::Internal(_) => ErrorCode::InternalTopic,
            TopicError::Mirrored(_) => ErrorCode::MirroredTopic,
            TopicError::PartitionCount { .. } => ErrorCode::InvalidPartitionCount,
            TopicError::VersionMismatch { .. } => ErrorCode::PreconditionFailed,
            // Only bodies name partitions in these calls.
            TopicError::NoPartition { .. } => ErrorCode::InvalidOffset,
            TopicError::Repeated(_) | TopicError::Assignment(_) => ErrorCode::InvalidField,
            TopicError::BeyondEnd { .. } => ErrorCode::InvalidOffset,
            TopicError::KeysWouldMove(_) => ErrorCode::KeysWouldMove,
            TopicError::Keyless { .. } => ErrorCode::KeylessRecords,
            TopicError::NotCompacted(_) => ErrorCode::NotCompacted,
            TopicError::CompactionFailed { .. } => ErrorCode::CompactionFailed,
            TopicError::Damaged { .. } => ErrorCode::DamagedRecords,
            TopicError::Unavailable(_) => ErrorCode::PartitionUnavailable,
            TopicError::Module { .. } => ErrorCode::InvalidConfig,
            TopicError::OlderNode(_) => ErrorCode::UpgradePending,
            TopicError::StoreRequired(_) => ErrorCode::StoreRequired,
            TopicError::Storage(_) => ErrorCode::StorageFailed,
            TopicError::Closing => ErrorCode::ShuttingDown,
            TopicError::OutOfFiles => ErrorCode::Overloaded,
        };
        let problem = Problem::new(code, error.to_string());
        Self(match error {
            TopicError::BeyondEnd { high_watermark, .. } => problem.with(|m| m.high_watermark = Some(high_watermark.0)),
            TopicError::PartitionCount { .. } | TopicError::KeysWouldMove(_) => {
                problem.at("/partitions", error.to_string())
            }
            TopicError::Keyless { .. } => problem.at("/config/cleanup.policy", error.to_string()),
            TopicError::Module { setting, .. } => problem.at(format!("/config/{setting}"), error.to_string()),
            TopicError::CompactionFailed { .. } | TopicError::Damaged { .. } => problem.effect(Effect::Partial),
            _ => problem,
        })
    }
}
