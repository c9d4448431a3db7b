//! Errors of a redrive.

use levada_api::Effect;
use levada_engine::{RedriveError, RedriveFailure};

use super::{fetch, group_name, invalid_field, produce};
use crate::response::ProblemResponse;

impl From<RedriveError> for ProblemResponse {
    fn from(error: RedriveError) -> Self {
        let detail = error.to_string();
        Self(match error {
            RedriveError::SameTopic | RedriveError::UnknownOrigin => invalid_field("/to", detail),
            RedriveError::GroupName(error) => group_name(&error),
            RedriveError::UnknownProgress(_) => {
                invalid_field("/from", format!("{detail}. Choose earliest to send them all, or time:MS or latest"))
            }
            RedriveError::Range(index) => invalid_field(format!("/remaining/{index}"), detail),
            RedriveError::Topic(error) => Self::from(error).0,
            RedriveError::Queue(error) => Self::from(error).0,
            RedriveError::Group(error) => Self::from(error).0,
            RedriveError::Uncommitted(error) => Self::from(error).0.effect(Effect::Partial),
            RedriveError::Fetch(error) => fetch::problem(&error),
            RedriveError::Undecodable(error) => fetch::undecodable(&error),
            RedriveError::Produce(error) => produce::problem(error, produce::no_pointer),
            RedriveError::Store(error) => produce::append(&error),
        })
    }
}

impl RedriveFailure for ProblemResponse {
    fn refusal(&self) -> Option<String> {
        let Self(problem) = self;
        (!problem.retryable).then(|| format!("{} ({})", problem.detail, problem.code))
    }
}
