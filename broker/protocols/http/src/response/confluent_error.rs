//! The paths that have Confluent's APIs, and their errors. Their handlers and the gate return problems, which are
//! rewritten here.

use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Uri, header};
use levada_api::media::{JSON, PROBLEM};
use levada_api::registry::{ConfluentError, ProxyOffset};
use levada_api::{ErrorCode, Problem};

use super::ProblemResponse;
use super::json::to_line;

/// The first segments of the registry's paths. New serializers ask `associations` first, and need Confluent's 404 from
/// it.
const REGISTRY_ROOTS: [&str; 9] =
    ["subjects", "schemas", "compatibility", "config", "mode", "contexts", "associations", "exporters", "dek-registry"];
/// The first segments of REST Proxy's paths.
const PROXY_ROOTS: [&str; 5] = ["topics", "v3", "kafka", "consumers", "brokers"];

/// A problem, with the code that it has on Confluent's paths.
#[derive(Debug)]
pub(crate) struct ConfluentProblem {
    pub(crate) problem: Problem,
    /// Confluent's error code. `None` means that the code equals the HTTP status.
    pub(crate) code: Option<u32>,
}

/// Carries that code in the extensions of a response.
#[derive(Clone, Copy)]
struct ConfluentCode(Option<u32>);

impl ConfluentProblem {
    pub(crate) fn new(code: u32, problem: Problem) -> Self {
        Self { problem, code: Some(code) }
    }

    /// The error in Confluent's form.
    pub(crate) fn body(&self) -> ConfluentError {
        let error_code = self.code.unwrap_or(self.problem.status.into());
        let offsets = self.problem.members.records.iter().map(ProxyOffset::from).collect();
        ConfluentError { error_code, message: self.problem.detail.clone(), offsets }
    }
}

impl From<Problem> for ConfluentProblem {
    fn from(problem: Problem) -> Self {
        Self { problem, code: None }
    }
}

impl From<ProblemResponse> for ConfluentProblem {
    fn from(response: ProblemResponse) -> Self {
        response.0.into()
    }
}

impl IntoResponse for ConfluentProblem {
    fn into_response(self) -> Response {
        let mut response = ProblemResponse(self.problem).into_response();
        response.extensions_mut().insert(ConfluentCode(self.code));
        response
    }
}

/// Whether a path belongs to the schema registry.
pub(crate) fn is_registry_path(path: &str) -> bool {
    root_of(path).is_some_and(|root| REGISTRY_ROOTS.contains(&root))
}

/// Whether a path belongs to the registry or to REST Proxy.
pub(crate) fn is_confluent_path(path: &str) -> bool {
    root_of(path).is_some_and(|root| REGISTRY_ROOTS.contains(&root) || PROXY_ROOTS.contains(&root))
}

/// Removes the surplus slashes around one of these paths. Clients add them when they join their base URL with a path.
pub(crate) fn trim_confluent_path(uri: &mut Uri) {
    let path = uri.path();
    if (path.starts_with("//") || path.ends_with('/')) && is_confluent_path(path) {
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = format!("/{}{query}", path.trim_matches('/')).parse().ok();
        if let Ok(trimmed) = Uri::from_parts(parts) {
            *uri = trimmed;
        }
    }
}

/// Rewrites a problem; it keeps the status and the headers. Other responses stay as they are.
pub(crate) async fn as_confluent_error(response: Response, path: &str) -> Response {
    if response.headers().get(header::CONTENT_TYPE).is_none_or(|media| media != PROBLEM) {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
    // The response to HEAD has no body.
    let Ok(mut problem) = Problem::from_json(&to_bytes(body, usize::MAX).await.unwrap_or_default()) else {
        return Response::from_parts(parts, Body::empty());
    };
    if let Some(hint) = hint_for(problem.code, path) {
        problem = problem.hint(hint);
    }
    let code = parts.extensions.get::<ConfluentCode>().and_then(|code| code.0);
    Response::from_parts(parts, Body::from(to_line(&ConfluentProblem { problem, code }.body())))
}

fn hint_for(code: ErrorCode, path: &str) -> Option<&'static str> {
    match code {
        ErrorCode::Unauthenticated => Some("with Basic, as in basic.auth.user.info, the password is the token"),
        ErrorCode::NotFound if is_registry_path(path) => {
            Some("this registry has no contexts, associations, metadata, rules or exporters")
        }
        ErrorCode::NotFound if path.ends_with("/records:batch") => Some(
            "this broker has no records:batch; send the objects one after the other to the same path without :batch",
        ),
        ErrorCode::NotFound | ErrorCode::MethodNotAllowed if !is_registry_path(path) => {
            Some("of REST Proxy, this broker has only the calls that produce; use /v1 for the others")
        }
        _ => None,
    }
}

/// The first segment; none for Levada's own API.
fn root_of(path: &str) -> Option<&str> {
    if path.starts_with("/v1/") { None } else { path.trim_start_matches('/').split('/').next() }
}
