//! Processors: create, replace, list, describe, pause, resume, reset and delete them, their state and logs, and dry runs.
//!
//! Not here: how they run (the engine).

mod aggregation;
mod conversion;
mod document;
mod dry_run;
mod fields;
mod handlers;
mod logs;
mod queries;

use axum::middleware;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::request::require_json;
use crate::state::AppState;

/// The routes of this module.
pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(handlers::list))
        .routes(routes!(handlers::put, handlers::describe, handlers::delete))
        .routes(routes!(handlers::pause))
        .routes(routes!(handlers::resume))
        .routes(routes!(handlers::reset))
        .routes(routes!(dry_run::dry_run))
        .routes(routes!(queries::state))
        .routes(routes!(queries::explain))
        .route_layer(middleware::from_fn(require_json))
        .routes(routes!(logs::logs))
}
