//! Modules: upload, list, describe, activate, delete and download them, their logs and statistics, dry runs, and the
//! contract that they are written against.
//!
//! Not here: how modules run (the engine's module host).

mod conversion;
mod dry_run;
mod handlers;
mod logs;
mod wit;

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    let others =
        ApiRouter::default().route(operation!(handlers::wasm)).route(operation!(logs::logs)).merge(wit::routes());
    ApiRouter::default()
        .route(operation!(handlers::list))
        .route(operation!(handlers::put))
        .route(operation!(handlers::describe))
        .route(operation!(handlers::alter))
        .route(operation!(handlers::delete))
        .route(operation!(handlers::activate))
        .route(operation!(handlers::delete_version))
        .route(operation!(logs::stats))
        .route(operation!(dry_run::dry_run))
        .route(operation!(handlers::templates))
        .require_json()
        .merge(others)
}
