//! Produces: JSON, NDJSON, record batches and raw bodies, and producer ids.
//!
//! Handlers here parse requests, call the engine once (NDJSON: once for each batch of lines) and convert its result. Not here:
//! how records are parsed (`levada_api`) and stored (the engine).

mod lines;
mod ndjson;
pub(crate) mod options;
mod producers;
mod raw;
mod records;
mod response;

pub(crate) use producers::producer;
pub(crate) use response::{IDEMPOTENT_REPLAYED, placements};

use levada_engine::Engine;
use levada_model::{Principal, TopicName};

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    let producers = ApiRouter::default().route(operation!(producers::create_producer));
    ApiRouter::default()
        .route(operation!(records::produce_records))
        .route(operation!(raw::produce_raw))
        .merge(producers.require_json())
}

/// The engine, the client and the topic of a produce.
struct Target {
    engine: Engine,
    who: Principal,
    topic: TopicName,
}
