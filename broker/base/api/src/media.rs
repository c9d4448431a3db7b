//! The media types of requests and responses.

/// One JSON value.
pub const JSON: &str = "application/json";
/// One JSON value per line.
pub const NDJSON: &str = "application/x-ndjson";
/// The other names of [`NDJSON`] that clients send.
pub const NDJSON_ALIASES: [&str; 4] =
    ["application/ndjson", "application/jsonl", "application/jsonlines", "application/x-jsonlines"];
/// Kafka record batches (v2), one after the other.
pub const RECORD_BATCH: &str = "application/vnd.levada.record-batch";
/// An event stream (WHATWG HTML section 9.2).
pub const EVENT_STREAM: &str = "text/event-stream";
/// Any bytes.
pub const OCTET_STREAM: &str = "application/octet-stream";
/// A problem (RFC 9457).
pub const PROBLEM: &str = "application/problem+json";
/// The JSON of Confluent's schema registry.
pub const SCHEMA_REGISTRY: &str = "application/vnd.schemaregistry.v1+json";
/// A WebAssembly module or component.
pub const WASM: &str = "application/wasm";
/// The first bytes of every body of the type [`WASM`].
pub const WASM_MAGIC: &[u8] = b"\0asm";
/// A script (RFC 9239).
pub const JAVASCRIPT: &str = "text/javascript";
/// SQL statements (RFC 6922).
pub const SQL: &str = "application/sql";
/// Text in UTF-8.
pub const TEXT: &str = "text/plain";
/// A table with a header (RFC 4180).
pub const CSV: &str = "text/csv";
