//! Ingest endpoints (inlets): their definitions at `/v1/inlets`, and the requests of their senders at `/in/NAME`.
//!
//! Not here: the checks of definitions and of signatures, and decoders (`levada_inlets`).

mod admin;
mod contents;
mod delivery;
mod door;
mod redrive;
mod sender;
mod storing;

use axum::Router;
use axum::routing::any;

use crate::openapi::{ApiRouter, operation};
use crate::state::AppState;

/// The routes of the definitions.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(admin::list))
        .route(operation!(admin::put))
        .route(operation!(admin::describe))
        .route(operation!(admin::delete))
        .route(operation!(admin::deliveries))
        .require_json()
}

/// The route of the senders. Each inlet defines its own requests, so the OpenAPI document lacks them.
pub(super) fn sender_routes() -> Router<AppState> {
    Router::new().route("/in/{*inlet}", any(door::receive))
}
