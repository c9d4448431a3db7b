//! Errors of the calls on mirrors.

use levada_api::{ErrorCode, Problem};
use levada_engine::CommandError;
use levada_mirrors::MirrorError;

use super::{cluster, denied, fenced, invalid_field};
use crate::response::ProblemResponse;

impl From<MirrorError> for ProblemResponse {
    fn from(error: MirrorError) -> Self {
        let detail = error.to_string();
        Self(match error {
            MirrorError::Denied(error) => denied(&error),
            MirrorError::NotFound(_) => Problem::new(ErrorCode::MirrorNotFound, detail),
            MirrorError::Field { pointer, reason } => invalid_field(pointer, reason),
            MirrorError::TooMany(_) => Problem::new(ErrorCode::MirrorsFull, detail),
            MirrorError::Conflict(_) | MirrorError::Command(CommandError::Refused(_)) => {
                Problem::new(ErrorCode::MirrorConflict, detail)
            }
            MirrorError::AddressNotAllowed(_) => Problem::new(ErrorCode::AddressNotAllowed, &detail).at("/url", detail),
            MirrorError::CheckFailed(findings) => {
                Problem::new(ErrorCode::MirrorCheckFailed, detail).with(|members| members.findings = findings)
            }
            MirrorError::Cluster(error) | MirrorError::Command(CommandError::Cluster(error)) => {
                cluster::problem(&error)
            }
            MirrorError::Command(CommandError::Fenced(error)) => fenced(&error, detail),
            MirrorError::Command(CommandError::Closing) => Problem::new(ErrorCode::ShuttingDown, detail),
        })
    }
}
