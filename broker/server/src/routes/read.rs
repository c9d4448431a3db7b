//! Reads: of a partition, of a topic (also as an event stream without an end), of one record, and of the offsets of a time.
//!
//! Not here: how a record is written as JSON (`levada_api`), and how records are read (the engine).

mod event_stream;
pub(crate) mod params;
mod partition;
mod partition_read;
mod record;
mod response;
mod topic;
mod volume;

pub(crate) use event_stream::set_position;
pub(crate) use partition_read::{NextItem, PartitionRead};
pub(crate) use response::{PIECE_BYTES, gaps, group_json, new_piece, write_record};

use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::state::AppState;

/// The routes of this module.
pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(partition::read_partition))
        .routes(routes!(topic::read_topic))
        .routes(routes!(record::read_record))
        .routes(routes!(topic::find_offsets))
        .routes(routes!(volume::read_volume))
}
