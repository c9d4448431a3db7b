//! The operations of the API, and their OpenAPI document. The program serves the committed document. Not here: the test
//! that derives it (`derived_document`).

mod router;

pub(crate) use router::{ApiRouter, ErasedHandler, Operation, operation};

use std::sync::LazyLock;

use axum::Router;
use axum::routing::get;
use http::header;
use levada_api::media::JSON;
use levada_model::json;

use crate::state::AppState;

pub(crate) const DOCUMENT: &str = include_str!("../../../../openapi/v1.json");
/// What the program serves: the document without its indentation, which is almost half of it.
static COMPACT_DOCUMENT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut compact = Vec::new();
    json::write_compact(DOCUMENT.trim_end(), &mut compact);
    compact
});

/// The operations that need no login. The gate rejects all others without one.
const OPEN_OPERATIONS: [(&str, &str); 7] = [
    ("GET", "/healthz"),
    ("GET", "/readyz"),
    ("GET", "/openapi.json"),
    ("GET", "/v1/login"),
    ("POST", "/v1/session"),
    ("GET", "/v1/session/oidc"),
    ("GET", "/v1/session/oidc/callback"),
];

/// Whether an operation needs no login.
pub(crate) fn is_open_operation(method: &str, path: &str) -> bool {
    OPEN_OPERATIONS.contains(&(method, path))
}

/// A body of any bytes, in the description of a handler.
#[cfg_attr(not(test), expect(dead_code, reason = "only the test that derives the document has descriptions"))]
pub(crate) struct Binary;

/// The routes of the API, with their document at `/openapi.json`.
pub(crate) fn with_document(api: ApiRouter) -> Router<AppState> {
    api.router.route("/openapi.json", get(async || ([(header::CONTENT_TYPE, JSON)], COMPACT_DOCUMENT.as_slice())))
}
