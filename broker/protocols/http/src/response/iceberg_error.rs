//! Errors in the form of Iceberg's REST catalog. Its handlers and the gate return problems, which are rewritten here.

use axum::body::{Body, to_bytes};
use axum::response::Response;
use http::{HeaderValue, Method, StatusCode, header};
use levada_api::Problem;
use levada_api::media::JSON;
use serde_json::json;

use super::json::to_line;

const READ_ONLY: &str = "this catalog is read-only: produce to the topic, or change it with `levada table enable`";

/// Whether a path belongs to the catalog.
pub(crate) fn is_catalog_path(path: &str) -> bool {
    path.starts_with("/iceberg/")
}

/// Rewrites a problem; it keeps the status and the headers. Other responses stay as they are.
pub(crate) async fn as_iceberg_error(response: Response, method: &Method, path: &str) -> Response {
    if response.status() < StatusCode::BAD_REQUEST {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    // The response to HEAD has no body.
    let problem = Problem::from_json(&to_bytes(body, usize::MAX).await.unwrap_or_default());
    let code = parts.status.as_u16();
    let mut message = problem.map(|problem| problem.detail).unwrap_or_default();
    let exception = match code {
        404 | 405 if !method.is_safe() => {
            message = READ_ONLY.to_owned();
            "UnsupportedOperationException"
        }
        // Also in an unknown namespace: Spark asks for `topics.TOPIC.snapshots`, and only after this error for the
        // table itself.
        404 if path.split('/').nth(5) == Some("tables") && path.split('/').nth(6).is_some() => "NoSuchTableException",
        404 if path.split('/').nth(3) == Some("namespaces") => "NoSuchNamespaceException",
        401 => "NotAuthorizedException",
        403 => "ForbiddenException",
        404 => "NotFoundException",
        429 | 503 => "ServiceUnavailableException",
        500.. => "InternalServerError",
        _ => "BadRequestException",
    };
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
    let error = json!({ "error": { "message": message, "type": exception, "code": code } });
    Response::from_parts(parts, Body::from(to_line(&error)))
}
