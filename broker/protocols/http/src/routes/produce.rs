//! Produces: JSON, NDJSON, record batches, plain values and raw bodies, and producer ids.
//!
//! Handlers here parse requests, call the engine once (NDJSON: once for each batch of lines) and convert its result.
//! Not here: how records are parsed (`levada_api`) and stored (the engine).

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

pub(crate) use intake::Intake;
pub(crate) use lines::{Boundary, Line};
pub(crate) use producers::producer;
pub(crate) use response::{IDEMPOTENT_REPLAYED, failures, partial_failure, placements};
pub(crate) use skipping::{OnError, letter_of};
pub(crate) use stored::StoreReport;
pub(crate) use values::{Values, ValuesReader};

use levada_engine::{Engine, InvalidRecord, ProduceRecord};
use levada_model::{Principal, TopicName};
use sha2::{Digest, Sha256};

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

/// The digest by which a retry with an `Idempotency-Key` is recognized, where the body alone does not decide the
/// records. It is the SHA-256 of all parts of the records, each with its length before it.
fn digest(records: &[ProduceRecord], unreadable: &[InvalidRecord]) -> [u8; 32] {
    let mut digest = Sha256::new();
    for sent in records {
        add_part(&mut digest, sent.record.key.as_deref());
        add_part(&mut digest, sent.record.value.as_deref());
        add_part(&mut digest, sent.partition.map(|p| p.0.to_be_bytes()).as_ref().map(|bytes| bytes.as_slice()));
        add_part(&mut digest, sent.timestamp.map(|t| t.0.to_be_bytes()).as_ref().map(|bytes| bytes.as_slice()));
        for header in &sent.record.headers {
            add_part(&mut digest, Some(header.name.as_bytes()));
            add_part(&mut digest, header.value.as_deref());
        }
    }
    unreadable.iter().for_each(|invalid| add_part(&mut digest, invalid.record.value.as_deref()));
    digest.finalize().into()
}

/// Adds bytes with their length, so that no other parts give the same digest.
pub(crate) fn add_part(digest: &mut Sha256, bytes: Option<&[u8]>) {
    match bytes {
        None => digest.update([0]),
        Some(bytes) => {
            digest.update([1]);
            digest.update((bytes.len() as u64).to_be_bytes());
            digest.update(bytes);
        }
    }
}
