//! Errors of the object store, and of the calls for its backups.

use levada_api::{Effect, ErrorCode, Problem};
use levada_backup::{BackupError, RestoreTopicError};
use levada_object_store::StoreError;

use super::{cluster, denied, produce};
use crate::response::ProblemResponse;

/// A call of the store that failed.
pub(crate) fn problem(error: &StoreError) -> Problem {
    let code = if error.is_damage() { ErrorCode::StoreDamaged } else { ErrorCode::StoreUnavailable };
    Problem::new(code, error.to_string())
}

impl From<BackupError> for ProblemResponse {
    fn from(error: BackupError) -> Self {
        let detail = error.to_string();
        Self(match &error {
            BackupError::Denied(error) => denied(error),
            BackupError::Cluster(error) => cluster::problem(error),
            BackupError::Store(error) => problem(error),
            BackupError::Unused => Problem::new(ErrorCode::StoreUnused, detail),
            BackupError::TakenOver => Problem::new(ErrorCode::StoreTakenOver, detail),
            BackupError::Conflict(_) => Problem::new(ErrorCode::StoreConflict, detail),
            BackupError::Unavailable(_) => Problem::new(ErrorCode::StoreChangeFailed, detail).effect(Effect::Possible),
        })
    }
}

impl From<RestoreTopicError> for ProblemResponse {
    fn from(error: RestoreTopicError) -> Self {
        let detail = error.to_string();
        let code = match error {
            RestoreTopicError::Backup(error) => return error.into(),
            RestoreTopicError::Topic(error) => return error.into(),
            RestoreTopicError::Space(error) => return Self(produce::problem(error, produce::no_pointer)),
            RestoreTopicError::Disk(_) => ErrorCode::StoreChangeFailed,
            RestoreTopicError::Internal(_) => ErrorCode::ReservedTopicName,
            RestoreTopicError::NameTaken(_) => ErrorCode::TopicExists,
            RestoreTopicError::NoBackup { .. } | RestoreTopicError::NoTopic { .. } => ErrorCode::BackupNotFound,
            RestoreTopicError::NoTier { .. } | RestoreTopicError::Expired(_) => ErrorCode::StoreConflict,
            RestoreTopicError::Incomplete { .. } => ErrorCode::StoreDamaged,
        };
        Self(Problem::new(code, detail))
    }
}
