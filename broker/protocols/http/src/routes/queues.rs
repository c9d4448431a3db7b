//! Queues: workers receive and acknowledge single records; queues and their webhooks are created, described, changed
//! and deleted. Workers do not join, and nothing of them belongs to a connection: a receipt has all that an
//! acknowledgement needs.
//!
//! Not here: which records a worker gets (the engine and its coordinator), and workers on a WebSocket (`ws`).

mod admin;
mod conversion;
mod webhook;
mod work;

pub(crate) use conversion::{acknowledgement, lock_ms, receipts};

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(admin::list))
        .route(operation!(admin::put))
        .route(operation!(admin::describe))
        .route(operation!(admin::delete))
        .route(operation!(admin::pause))
        .route(operation!(admin::resume))
        .route(operation!(admin::reset))
        .route(operation!(work::receive))
        .route(operation!(work::acknowledge))
        .route(operation!(webhook::put))
        .route(operation!(webhook::describe))
        .route(operation!(webhook::delete))
        .require_json()
}
