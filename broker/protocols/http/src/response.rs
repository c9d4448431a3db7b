//! Responses: JSON, problems, streams, and the memory that they use until their clients have read them.
//!
//! Not here: which error of the engine becomes which problem (`problems`), and responses that consist of records
//! (`routes/read`).

mod confluent_error;
mod event_stream;
mod iceberg_error;
mod json;
mod memory;
mod problem;

pub(crate) use confluent_error::{
    ConfluentProblem, as_confluent_error, is_confluent_path, is_registry_path, trim_confluent_path,
};
pub(crate) use event_stream::{
    IsEndless, LAST_EVENT_ID, RETRY_MS, is_event_stream_request, problem_as_event, streamed, write_problem_event,
};
pub(crate) use iceberg_error::{as_iceberg_error, is_catalog_path};
pub(crate) use json::{Json, json_response, raw_json, to_line};
pub(crate) use memory::{CountedPiece, IsCounted, ResponseMemory, count_memory};
pub(crate) use problem::ProblemResponse;
