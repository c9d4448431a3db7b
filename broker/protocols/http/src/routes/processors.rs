//! Processors: create, replace, list, describe, pause, resume, reset and delete them, their state and logs, and dry
//! runs.
//!
//! Not here: how they run (the engine).

mod conversion;
mod document;
mod dry_run;
mod handlers;
mod logs;
mod queries;

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(handlers::list))
        .route(operation!(handlers::put))
        .route(operation!(handlers::describe))
        .route(operation!(handlers::delete))
        .route(operation!(handlers::pause))
        .route(operation!(handlers::resume))
        .route(operation!(handlers::reset))
        .route(operation!(handlers::set_owner))
        .route(operation!(dry_run::dry_run))
        .route(operation!(queries::state))
        .route(operation!(queries::explain))
        .require_json()
        .route(operation!(logs::logs))
}
