//! Reads: of a partition, of a topic (also as an event stream without an end), of one record or key, and of the offsets
//! of a time.
//!
//! Not here: how a record is written as JSON (`levada_api`), and how records are read (the engine).

mod event_stream;
mod fed_reader;
pub(crate) mod params;
mod partition;
mod partition_read;
mod record;
mod response;
mod topic;
mod volume;

pub(crate) use event_stream::set_position;
pub(crate) use fed_reader::{FedReader, ReadPart, ReadPermissions};
pub(crate) use partition_read::{NextItem, PartitionRead};
pub(crate) use response::{PIECE_BYTES, PieceWriter, gaps, group_json, new_piece, received_json};

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(partition::read_partition))
        .route(operation!(topic::read_topic))
        .route(operation!(record::read_record))
        .route(operation!(record::find_record))
        .route(operation!(topic::find_offsets))
        .route(operation!(volume::read_volume))
}
