//! `POST …/values`: values without records around them, as webhooks, log shippers and files have them.
//!
//! The whole body is read before anything is stored, so it is one produce, like a JSON body of `…/records`. With
//! `on_error=dead-letter`, no contents fail the request, and many values are stored in portions. Not here: how values
//! are read (`levada_input_formats`), which is the same for the command line.

mod portions;
mod reader;
mod reading;

use std::mem::take;

use axum::extract::{FromRequest, Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::request::Parts;
use levada_api::media::JSON;
use levada_api::{AcksWord, ErrorCode, Problem, ProduceAnswer};
use levada_engine::{Acks, ProduceError, ProduceRequest};
use levada_model::{Operation, Resource};

use super::Target;
use super::encoding::EncodingParams;
use super::options::{self, Endpoint, WriteOptions};
use super::response::{self, Partial, RequestInfo};
use super::skipping::{OnError, OnErrorParams, OneAppend};
use super::stored::StoreReport;
use crate::problems::{denied, produce};
use crate::request::{BodyBytes, Params, TopicPath, accepts};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};
pub(crate) use portions::Values;
pub(crate) use reader::ValuesReader;
use reading::ReadingParams;

/// Produce plain values from JSON, CSV or text
///
/// Use this operation for webhooks, log shippers and files. Each value in the body is stored as one record. If any
/// value is invalid, none is stored, and the error names the line. A body can contain at most 100,000 values. With
/// `on_error=dead-letter`, it can contain more, and an unreadable body becomes a single dead letter.
///
/// Unless you set `format`, the `Content-Type` determines how the body is split into values:
///
/// - `application/json`, any `+json` type, `application/octet-stream`, a form (as curl sends by default) or no type:
///   The body is one JSON value, or several in a row. If the body is one array, each element becomes a value. An array
///   among other values is ambiguous, and needs `format`. If the body is a form whose only field is `payload`, the JSON
///   is read from that field.
/// - `application/x-ndjson`, `application/jsonl`: As above, except that an array is a single value.
/// - `text/csv`, `text/tab-separated-values`: Each row becomes a JSON object. If a schema encodes the rows, its fields
///   determine the types of the cells.
/// - `text/plain`: Each line becomes a text value, unless the body begins with a JSON object or an array of objects.
///
/// With `format=whole`, the body is stored as one value, byte for byte.
///
/// The broker detects a byte order mark, gzip and zstd. The request headers `Record-Header-NAME` and `ce-NAME`
/// are stored with each record, as for `POST /v1/topics/{topic}/raw`. The data of a binary-mode CloudEvent is stored as
/// one value, unless you set `format` or `values_pointer`.
#[utoipa::path(
    post,
    path = "/v1/topics/{topic}/values",
    operation_id = "produce_values",
    tag = "Produce",
    params(
        ReadingParams,
        ("keep_headers" = Option<String>, Query, description = "Request headers to store with each record, separated \
            by commas, like `x-github-event`"),
        ("key" = Option<String>, Query, description = "The key of all records. Not with `key_pointer`"),
        ("partition" = Option<u32>, Query, description = "The partition of all records. If it is absent, the partitioner chooses"),
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or `none`"),
        OnErrorParams,
        EncodingParams,
        ("Idempotency-Key" = Option<String>, Header, description = "Store the records only once, even if the request \
            is retried", min_length = 1, max_length = 255),
        ("Producer-Id" = Option<u64>, Header, description = "Store the records only once, using the producer's \
            sequence numbers. Requires `Producer-Epoch`, `Producer-Sequence` and `partition`"),
        ("Producer-Epoch" = Option<u64>, Header, description = "The epoch that came with the producer id"),
        ("Producer-Sequence" = Option<u64>, Header, description = "The sequence number of the first record"),
        ("Transaction" = Option<String>, Header, description = "Store the records in this transaction. Not with `Idempotency-Key`; `Producer-Sequence` makes a retry safe"),
        ("Expected-Offset" = Option<u64>, Header, description = "Store the records only if this is the partition's next offset"),
    ),
    request_body(content(
        (Value = "application/json"),
        (Value = "application/x-ndjson"),
        (String = "text/csv"),
        (String = "text/plain"),
    )),
    responses(
        (status = 200, description = "The records are stored, by this request or an earlier one (see `duplicate` and \
            `Idempotent-Replayed`)", body = ProduceAnswer),
        (status = 202, description = "The records are accepted, with `acks=none`", body = ProduceAnswer),
        (status = 207, description = "`on_error=skip` has skipped some records, or the request has `partial=report` \
            and only some partitions stored their records", body = ProduceAnswer),
        (status = 400, description = "A parameter or header is malformed"),
        (status = 403, description = "The topic is internal, or the producer has been fenced by a newer epoch"),
        (status = 404, description = "The topic or the transaction does not exist"),
        (status = 409, description = "The sequence is out of order, a partition is retiring, or the transaction has ended"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 413, description = "A value or the body is larger than its limit"),
        (status = 415, description = "The broker cannot read values from the body's media type or encoding"),
        (status = 422, description = "A value is unreadable or invalid (see `line`), or the body contains no values; \
            nothing was stored"),
        (status = 503, description = "The broker cannot write now. If only some partitions fail, `effect` is \
            `partial`, and `records` has the result of each record. A retry with the same `Idempotency-Key` stores only \
            the remaining records; without a key, send only those"),
    )
)]
pub(super) async fn produce_values(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let headers = request.headers();
    accepts(headers, &[JSON])?;
    let target = Target { engine, who, topic };
    let mut reader = ValuesReader::new(&mut params, headers, state.limits().bytes_max)?;
    let acks = options::acks(&mut params)?;
    let on_error = OnError::read(&mut params, headers, &target)?;
    if on_error != OnError::DeadLetter {
        reader.check_type()?;
    }
    let partial = Partial::read(&mut params)?;
    params.finish()?;
    // The reader adds the trace and the digest to each portion.
    let WriteOptions { acks, once, expected_offset, trace: _ } =
        WriteOptions::read(Endpoint::WholeBody, headers, acks)?;
    let request_info = RequestInfo::new(acks, &once, partial);

    let Target { engine, who, topic } = &target;
    let request = Throttle::admit_body(engine, who, request)?;
    if on_error == OnError::DeadLetter {
        let (parts, body) = request.into_parts();
        let body = BodyBytes::as_sent(body, who, &state).await?;
        let (body, fault) = Box::pin(body.decompressed(&parts.headers, who, &state)).await?;
        let is_encoded = fault.is_some();
        reader.set_fault(fault);
        let mut values = reader.read(&target, body, state.parsing(), on_error, once).await?;
        authorize_empty(&target, &values)?;
        let head = values.is_whole_body.then(|| head_of(&parts, is_encoded));
        let stored = Box::pin(store_portions(&target, &mut values, acks, head)).await;
        return Ok(response::with_invalid(stored, on_error, request_info, values.notes));
    }
    let body = BodyBytes::from_request(request, &state).await?;
    let values = reader.read(&target, body, state.parsing(), on_error, once).await?;
    authorize_empty(&target, &values)?;
    let request = ProduceRequest { acks, expected_offset, ..values.request };
    if on_error == OnError::Skip || request.records.is_empty() {
        let stored = Box::pin(StoreReport::of_request(&target, request, values.unreadable, on_error)).await;
        return Ok(response::with_invalid(stored, on_error, request_info, values.notes));
    }
    let produced = engine.produce(who, topic, request).await.map_err(|error| rejected(error, &values.lines))?;
    Ok(response::records(&produced, request_info, values.notes)?)
}

/// Checks the write permission of a request without records, which makes no engine call that would check it.
fn authorize_empty(Target { engine, who, topic }: &Target, values: &Values) -> Result<(), Problem> {
    if values.request.records.is_empty() && who.ticket_write(topic).is_none() {
        engine.authorize(who, Operation::Write, Resource::Topic(topic)).map_err(|error| denied(&error))?;
    }
    Ok(())
}

async fn store_portions(target: &Target, values: &mut Values, acks: Acks, head: Option<Bytes>) -> StoreReport {
    let mut stored = StoreReport::default();
    loop {
        let request = ProduceRequest { acks, ..take(&mut values.request) };
        let planner = OneAppend { on_error: OnError::DeadLetter, once: request.once.clone(), head: head.clone() };
        stored.store_portion(target, request, take(&mut values.unreadable), &planner).await;
        if !values.advance(&target.who, &mut stored).await {
            return stored;
        }
    }
}

/// What a person needs to read the body in a dead letter, in the form of an inlet's letters. The query may have a
/// credential.
fn head_of(parts: &Parts, is_encoded: bool) -> Bytes {
    let mut head = format!("{} {}?", parts.method, parts.uri.path()).into_bytes();
    for (name, value) in &parts.headers {
        if name == CONTENT_TYPE || (name == CONTENT_ENCODING && is_encoded) {
            head.extend([b"\n", name.as_str().as_bytes(), b": ", value.as_bytes()].concat());
        }
    }
    head.into()
}

/// The problem of a produce that was rejected as a whole, with the lines of the records that it is about.
fn rejected(error: ProduceError, lines: &[u64]) -> Problem {
    let (first, errors) = match &error {
        ProduceError::Records(faults) => {
            let errors = faults
                .iter()
                .map(|(index, fault)| (produce::in_value(fault), format!("line {}: {fault}", lines[*index])));
            (faults.first().map(|(index, _)| *index), errors.collect())
        }
        ProduceError::Validator { record, .. } => (*record, Vec::new()),
        _ => (None, Vec::new()),
    };
    let mut problem = produce::problem(error, produce::no_pointer);
    problem.errors.clear();
    if problem.code == ErrorCode::KeyRequired {
        problem = problem.hint("name its field with key_pointer, like key_pointer=/id");
    }
    first.map(|index| lines[index]).into_iter().fold(problem, Problem::in_line).at_each(errors.into_iter())
}
