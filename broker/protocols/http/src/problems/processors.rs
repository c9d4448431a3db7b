//! Errors of calls on processors.

use levada_api::{ErrorCode, Problem};
use levada_processors::ProcessorError;

use super::{cluster, denied, effect, fenced, invalid_field};

pub(crate) fn problem(error: ProcessorError) -> Problem {
    let detail = error.to_string();
    match error {
        ProcessorError::Denied(error) => denied(&error),
        ProcessorError::Cluster(error) => cluster::problem(&error),
        ProcessorError::Quota(error) => super::access::quota_exceeded(&error),
        ProcessorError::NotFound(_) => Problem::new(ErrorCode::ProcessorNotFound, detail),
        ProcessorError::Document(errors) => document(errors),
        ProcessorError::Cycle { field, reason } => document(vec![(field, reason)]),
        ProcessorError::Running => Problem::new(ErrorCode::ProcessorRunning, detail),
        ProcessorError::StateConflict { field, reason } => {
            Problem::new(ErrorCode::ProcessorStateConflict, detail).at(field, reason)
        }
        ProcessorError::Rebuild(_) => Problem::new(ErrorCode::ProcessorStateConflict, detail),
        ProcessorError::PartOfQuery { .. } => Problem::new(ErrorCode::SqlNameConflict, detail),
        ProcessorError::Mirrored(_) => Problem::new(ErrorCode::MirroredTopic, detail),
        ProcessorError::Stateless(_) | ProcessorError::NoExplanation(_) => {
            Problem::new(ErrorCode::ProcessorStateless, detail)
        }
        ProcessorError::WindowParameter { .. } => Problem::new(ErrorCode::InvalidParameter, detail),
        ProcessorError::NoWindow { .. } => Problem::new(ErrorCode::WindowNotFound, detail),
        ProcessorError::TooMany { limit } => {
            Problem::new(ErrorCode::ProcessorsFull, detail).with(|m| m.limit_value = Some(limit as u64))
        }
        ProcessorError::ShareUsed { own, .. } => {
            Problem::new(ErrorCode::ProcessorsFull, detail).with(|m| m.limit_value = Some(own as u64))
        }
        ProcessorError::OlderNode(_) => Problem::new(ErrorCode::UpgradePending, detail),
        ProcessorError::NoHost => Problem::new(ErrorCode::ModulesOff, detail),
        ProcessorError::Busy { possible, .. } => Problem::new(ErrorCode::Overloaded, detail).effect(effect(possible)),
        ProcessorError::Closing => Problem::new(ErrorCode::ShuttingDown, detail),
        ProcessorError::Storage(_) => Problem::new(ErrorCode::StorageFailed, detail),
        ProcessorError::Fenced(error) => fenced(&error, detail),
    }
}

/// An invalid document. Each error has a JSON pointer and the detail.
pub(crate) fn document(errors: Vec<(String, String)>) -> Problem {
    if let [(pointer, detail)] = &errors[..] {
        return invalid_field(pointer, detail);
    }
    Problem::new(ErrorCode::InvalidField, format!("the definition has {} errors", errors.len()))
        .at_each(errors.into_iter())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detail_names_a_field_only_if_the_error_has_one() {
        for (pointer, expected) in [("/sink", "/sink: wrong"), ("", "wrong")] {
            assert_eq!(document(vec![(pointer.to_owned(), "wrong".to_owned())]).detail, expected);
        }
    }
}
