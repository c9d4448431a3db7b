//! Problems (RFC 9457) as responses, with the headers that belong to their codes.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use levada_access::Quota;
use levada_api::media::PROBLEM;
use levada_api::{ErrorCode, Problem};

use super::json::to_line;
use crate::rejections::Causes;

/// The time after which a client may retry, unless the problem has its own.
const RETRY_AFTER_MS: u64 = 1_000;
/// A 401 needs one (RFC 9110 §15.5.2). For `Basic`, a browser would ask its user for a password and then send it by
/// itself.
const CHALLENGE: HeaderValue = HeaderValue::from_static("Bearer realm=\"levada\"");

/// The response to a request that failed.
#[derive(Debug)]
pub(crate) struct ProblemResponse(pub(crate) Problem);

impl From<Problem> for ProblemResponse {
    fn from(problem: Problem) -> Self {
        Self(problem)
    }
}

impl IntoResponse for ProblemResponse {
    fn into_response(self) -> Response {
        let Self(problem) = self;
        let status = StatusCode::from_u16(problem.status).expect("codes have valid statuses");
        let mut response = (status, [(header::CONTENT_TYPE, PROBLEM)], to_line(&problem)).into_response();
        let quota = Quota::ALL.into_iter().find(|quota| problem.members.limit.as_deref() == Some(quota.as_str()));
        if let Some(quota) = quota {
            // For the metrics.
            response.extensions_mut().insert(quota);
        }
        response.extensions_mut().insert(Causes::of(&problem));
        let headers = response.headers_mut();
        // The rest of the body is not read, or the connection is one too many.
        if matches!(problem.code, ErrorCode::BodyTooLarge | ErrorCode::RequestTimeout)
            || quota == Some(Quota::Connections)
        {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if matches!(problem.status, 429 | 503) && problem.retryable {
            let seconds = problem.members.retry_after_ms.unwrap_or(RETRY_AFTER_MS).div_ceil(1_000);
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
        if problem.code == ErrorCode::Unauthenticated {
            headers.insert(header::WWW_AUTHENTICATE, CHALLENGE);
        }
        if problem.code == ErrorCode::UpgradeRequired {
            // RFC 9110 §15.5.22, RFC 6455 §4.4.
            headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
            headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
            headers.insert(header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        }
        let accepted = match problem.code {
            ErrorCode::UnsupportedEncoding => Some(header::ACCEPT_ENCODING),
            ErrorCode::UnsupportedMediaType => Some(header::ACCEPT),
            _ => None,
        };
        if let (Some(name), Ok(list)) = (accepted, HeaderValue::try_from(problem.members.accepted.join(", "))) {
            headers.insert(name, list);
        }
        response
    }
}
