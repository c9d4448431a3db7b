//! Consumer groups: members join, read, commit, reject and leave; groups are listed, described, reset and deleted. No state of a
//! member belongs to a connection: every request names the member.
//!
//! Not here: how partitions are assigned to members (the engine and its coordinator).

mod admin;
mod conversion;
mod members;
mod partitions;
mod records;

pub(crate) use conversion::{committed, group_state, heartbeat};
pub(crate) use members::join_request;
pub(crate) use partitions::{group_places, read_partitions};
pub(crate) use records::read_cursor;

use axum::middleware;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::request::require_json;
use crate::state::AppState;

/// The routes of this module.
pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(admin::list))
        .routes(routes!(admin::describe, admin::delete))
        .routes(routes!(admin::offsets, admin::set_offsets))
        .routes(routes!(members::join))
        .routes(routes!(members::leave))
        .routes(routes!(members::heartbeat))
        .routes(routes!(records::read, records::read_from))
        .routes(routes!(members::commit))
        .routes(routes!(members::reject))
        .route_layer(middleware::from_fn(require_json))
}
