//! Errors of the object store, and of the calls for its backups.

use levada_api::{Effect, ErrorCode, Problem};
use levada_backup::ArchiveError;
use levada_object_store::StoreError;

use super::{cluster, denied};
use crate::response::ProblemResponse;

/// A call of the store that failed.
pub(crate) fn problem(error: &StoreError) -> Problem {
    let code = if error.is_damage() { ErrorCode::StoreDamaged } else { ErrorCode::StoreUnavailable };
    Problem::new(code, error.to_string())
}

impl From<ArchiveError> for ProblemResponse {
    fn from(error: ArchiveError) -> Self {
        let detail = error.to_string();
        Self(match &error {
            ArchiveError::Denied(error) => denied(error),
            ArchiveError::Cluster(error) => cluster::problem(error),
            ArchiveError::Store(error) => problem(error),
            ArchiveError::Unused => Problem::new(ErrorCode::StoreUnused, detail),
            ArchiveError::TakenOver => Problem::new(ErrorCode::StoreTakenOver, detail),
            ArchiveError::Conflict(_) => Problem::new(ErrorCode::StoreConflict, detail),
            ArchiveError::Unavailable(_) => Problem::new(ErrorCode::StoreChangeFailed, detail).effect(Effect::Possible),
        })
    }
}
