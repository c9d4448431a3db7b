//! Modules: upload, list, describe, activate, delete and download them, their logs and statistics, dry runs, and the contract that
//! they are written against.
//!
//! Not here: how modules run (the engine's module host).

mod conversion;
mod dry_run;
mod handlers;
mod logs;
mod templates;
mod wit;

use axum::middleware;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::request::require_json;
use crate::state::AppState;

/// The routes of this module.
pub(super) fn routes() -> OpenApiRouter<AppState> {
    let others = OpenApiRouter::new().routes(routes!(handlers::wasm)).routes(routes!(logs::logs)).merge(wit::routes());
    OpenApiRouter::new()
        .routes(routes!(handlers::list))
        .routes(routes!(handlers::put, handlers::describe, handlers::delete))
        .routes(routes!(handlers::activate))
        .routes(routes!(logs::stats))
        .routes(routes!(dry_run::dry_run))
        .routes(routes!(templates::list))
        .route_layer(middleware::from_fn(require_json))
        .merge(others)
}
