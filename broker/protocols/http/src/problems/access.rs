//! Errors of logins and quotas, which any request can have, and errors of the changes of principals.

use levada_access::{AccessRefusal, LoginError, Quota, QuotaExceeded};
use levada_api::{ErrorCode, Problem};
use levada_engine::{AccessError, NoPermit};
use levada_model::Denied;

use super::{cluster, denied, fenced};
use crate::response::ProblemResponse;

/// A credential that is not valid: 401.
pub(crate) fn login_failed(error: &LoginError) -> Problem {
    Problem::new(ErrorCode::Unauthenticated, error.to_string())
}

/// A principal that has to wait: 429.
pub(crate) fn quota_exceeded(error: &QuotaExceeded) -> Problem {
    let problem =
        Problem::new(ErrorCode::QuotaExceeded, error.to_string()).limited(error.quota.as_str(), error.limit.get());
    problem.with(|m| m.retry_after_ms = Some(u32::try_from(error.wait.as_millis()).unwrap_or(u32::MAX).into()))
}

/// A request of a ticket that is larger than its subject may send at once: 413.
pub(crate) fn too_large_for_subject(bytes_max: u64) -> Problem {
    let detail = format!(
        "the quota of the ticket allows only requests with a known length of at most {bytes_max} bytes; send less at once"
    );
    Problem::new(ErrorCode::BodyTooLarge, detail).limited("bytes per request of a ticket", bytes_max)
}

/// A principal that has its share of the connections: 429, as at its quota of connections.
pub(crate) fn no_connection(error: &NoPermit) -> Problem {
    let problem = Problem::new(ErrorCode::QuotaExceeded, format!("{error}; close a connection"));
    problem.with(|m| m.limit = Some(Quota::Connections.as_str().to_owned()))
}

impl From<Denied> for ProblemResponse {
    fn from(error: Denied) -> Self {
        Self(denied(&error))
    }
}

impl From<AccessError> for ProblemResponse {
    fn from(error: AccessError) -> Self {
        let detail = error.to_string();
        Self(match error {
            AccessError::Denied(error) => denied(&error),
            AccessError::Cluster(error) => cluster::problem(&error),
            AccessError::Refused(AccessRefusal::NoSubject(_)) => Problem::new(ErrorCode::PrincipalNotFound, detail),
            AccessError::Refused(AccessRefusal::NoCredential(_)) => Problem::new(ErrorCode::TokenNotFound, detail),
            AccessError::Refused(AccessRefusal::Invalid(_)) => Problem::new(ErrorCode::InvalidField, detail),
            AccessError::Refused(AccessRefusal::Limit { what, max }) => {
                Problem::new(ErrorCode::AccessFull, detail).limited(&what, max as u64)
            }
            AccessError::OlderNode(_) => Problem::new(ErrorCode::UpgradePending, detail),
            AccessError::OpenNode(_) => Problem::new(ErrorCode::LoginOff, detail),
            AccessError::Fenced(error) => fenced(&error, detail),
        })
    }
}
