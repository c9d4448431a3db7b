//! Consumer groups: members join, read, commit, reject and leave; groups are listed, described, reset and deleted. No
//! state of a member belongs to a connection: every request names the member.
//!
//! Not here: how partitions are assigned to members (the engine and its coordinator).

mod admin;
mod conversion;
mod members;
mod partitions;
mod records;

pub(crate) use conversion::{committed, group_start, group_state};
pub(crate) use members::join_request;
pub(crate) use partitions::{group_places, read_partitions};
pub(crate) use records::read_cursor;

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(admin::list))
        .route(operation!(admin::describe))
        .route(operation!(admin::delete))
        .route(operation!(admin::offsets))
        .route(operation!(admin::set_offsets))
        .route(operation!(admin::set_assignor))
        .route(operation!(admin::reset_assignor))
        .route(operation!(members::join))
        .route(operation!(members::leave))
        .route(operation!(members::heartbeat))
        .route(operation!(records::read))
        .route(operation!(records::read_from))
        .route(operation!(members::commit))
        .route(operation!(members::reject))
        .require_json()
}
