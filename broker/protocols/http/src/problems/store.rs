//! Errors of the object store, and of the calls for its backups.

use levada_api::{Effect, ErrorCode, Problem};
use levada_backup::BackupError;
use levada_object_store::StoreError;

use super::{cluster, denied};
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
