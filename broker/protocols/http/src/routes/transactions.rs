//! Transactions: begin, add offsets, end, list the open ones, and whole transactions in one request.
//!
//! No state of a transaction belongs to a connection: every request names the transaction. Not here: records of a
//! transaction (`produce`), and the rules (the coordinator).

mod execute;
mod handlers;
mod offsets;

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(handlers::list))
        .route(operation!(handlers::begin))
        .route(operation!(execute::execute))
        .route(operation!(offsets::add_offsets))
        .route(operation!(handlers::commit))
        .route(operation!(handlers::abort))
        .require_json()
}
