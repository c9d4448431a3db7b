//! Errors of inlets.

use levada_api::{ErrorCode, Problem};
use levada_engine::{CommandError, ModuleError};
use levada_inlets::{DecodeError, InletError};

use super::{cluster, denied, fenced, invalid_field, module_fault, modules};
use crate::response::ProblemResponse;

impl From<InletError> for ProblemResponse {
    fn from(error: InletError) -> Self {
        let detail = error.to_string();
        Self(match error {
            InletError::Denied(error) => denied(&error),
            InletError::NotFound(_) => Problem::new(ErrorCode::InletNotFound, detail),
            InletError::Field { pointer, reason } => invalid_field(pointer, reason),
            InletError::TooMany(_) => Problem::new(ErrorCode::InletsFull, detail),
            InletError::Unavailable(_) => Problem::new(ErrorCode::InletUnavailable, detail),
            InletError::Decoder(ModuleError::NotFound(_) | ModuleError::NoVersion { .. })
            | InletError::Command(CommandError::Refused(_)) => invalid_field("/decoder/module", detail),
            InletError::Decoder(error) => modules::problem(error),
            InletError::Cluster(error) | InletError::Command(CommandError::Cluster(error)) => cluster::problem(&error),
            InletError::Command(CommandError::Fenced(error)) => fenced(&error, detail),
            InletError::Command(CommandError::Closing) => Problem::new(ErrorCode::ShuttingDown, detail),
        })
    }
}

/// A request for which the decoder has no records.
pub(crate) fn not_decoded(error: &DecodeError) -> Problem {
    match error {
        DecodeError::Rejected(reason) => Problem::new(ErrorCode::InvalidRecord, reason),
        DecodeError::Unavailable(fault) => module_fault(fault, error.to_string()),
    }
}
