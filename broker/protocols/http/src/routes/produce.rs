//! Produces: JSON, NDJSON, record batches, plain values and raw bodies, and producer ids.
//!
//! Handlers here parse requests, call the engine once (NDJSON: once for each batch of lines) and convert its result.
//! Not here: how records are parsed (`levada_api`) and stored (the engine).

mod digest;
pub(super) mod encoding;
mod headers;
mod intake;
mod lines;
mod ndjson;
pub(crate) mod options;
mod producers;
mod raw;
mod records;
mod refusal;
mod response;
mod skipping;
mod stored;
mod values;

pub(crate) use digest::add_part;
pub(crate) use intake::Intake;
pub(crate) use lines::{Boundary, Line};
pub(crate) use producers::producer;
pub(crate) use response::{IDEMPOTENT_REPLAYED, failures, placements};
pub(crate) use skipping::{OnError, letter_of};
pub(crate) use stored::StoreReport;
pub(crate) use values::{Values, ValuesReader};

use levada_engine::Engine;
use levada_model::{Principal, TopicName};

use crate::openapi::{ApiRouter, operation};

/// Appends of one request that wait at the same time. They leave room in the queue of a partition.
pub(crate) const OPEN_APPENDS_MAX: usize = 256;

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    let producers = ApiRouter::default().route(operation!(producers::create_producer));
    ApiRouter::default()
        .route(operation!(records::produce_records))
        .route(operation!(values::produce_values))
        .route(operation!(raw::produce_raw))
        .merge(producers.require_json())
}

/// The engine, the client and the topic of a produce.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) engine: Engine,
    pub(crate) who: Principal,
    pub(crate) topic: TopicName,
}

impl Target {
    /// The remedy for a body that has values without records around them.
    fn values_hint(&self) -> String {
        format!("POST /v1/topics/{}/values stores plain JSON values, arrays, CSV and text lines", self.topic)
    }
}
