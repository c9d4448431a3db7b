//! `POST …/records`: the three forms of the body. JSON and record batches are here; NDJSON has its own file.

use axum::extract::{FromRequest, Request, State};
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use http::header::ORIGIN;
use http::{HeaderName, HeaderValue};
use levada_api::media::{JSON, NDJSON, RECORD_BATCH, TEXT};
use levada_api::{
    AcksWord, ErrorCode, InvalidRecords, LineAnswer, Problem, ProduceAnswer, ProduceBody, ProduceRecord, RecordIn,
    ResultsWord, parse_record, parse_records, timestamp_note,
};
use levada_engine::{BatchesRequest, Idempotence};
use levada_model::limits::REQUEST_RECORDS_MAX;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::encoding::{self, EncodingParams};
use super::options::{Endpoint, WriteOptions};
use super::response::{self, Partial, RequestInfo};
use super::skipping::{self, OnError, OnErrorParams, Unreadable};
use super::stored::StoreReport;
use super::{Target, ndjson, options};
use crate::openapi::Binary;
use crate::problems::produce;
use crate::request::{
    BodyBytes, Params, TopicPath, accepts, content_type, memory_full, read_json, unsupported_media_type,
};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};

/// The media types that a POST accepts (W3C LDP §7.1).
const ACCEPT_POST: HeaderName = HeaderName::from_static("accept-post");
const ACCEPTED: HeaderValue =
    HeaderValue::from_static("application/json, application/x-ndjson, application/vnd.levada.record-batch");

/// A body whose records are not read yet.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordList<T> {
    records: Vec<T>,
}

/// Produce records
///
/// The `Content-Type` selects the format of the body:
///
/// - `application/json`: The broker stores all records, or none if any of them is invalid. A web page may send this
///   JSON as `text/plain`, as `navigator.sendBeacon` does.
/// - `application/x-ndjson`, `application/jsonl` or `application/ndjson`: The body is a stream of any length, with one
///   record per line. An invalid line is rejected without affecting the others.
/// - `application/vnd.levada.record-batch`: The body contains Kafka v2 record batches, which are stored as they are.
///
/// For NDJSON, the response has one result per line, and ends with a line of totals. Read the response while you send,
/// or shorten it with `results`, because the broker stops reading the request if the client does not read the response.
/// If the request has a `Content-Length` and fewer than 10,000 lines, and none of them is stored, the response is an
/// error (a problem) instead.
///
/// You can send records exactly as a read returned them. The broker ignores their topic, partition and offset. To send
/// plain values without a record envelope, use `POST /v1/topics/{topic}/values`.
#[utoipa::path(
    post,
    path = "/v1/topics/{topic}/records",
    operation_id = "produce_records",
    tag = "Produce",
    params(
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or `none`"),
        ("results" = inline(Option<ResultsWord>), Query, description = "NDJSON only: which lines get a result: `all` \
            (the default), `refused` or `none`"),
        ("partition" = Option<u32>, Query, description = "The partition. Required for record batches, and only for them"),
        OnErrorParams,
        EncodingParams,
        ("Idempotency-Key" = Option<String>, Header, description = "JSON only: store the records only once, even if \
            the request is retried. The broker remembers a key for a day, and the newest 100,000 keys of each \
            partition (topic setting `max.idempotency.keys`)", min_length = 1, max_length = 255),
        ("Producer-Id" = Option<u64>, Header, description = "JSON only: store the records only once, using the \
            producer's sequence numbers. Requires `Producer-Epoch` and `Producer-Sequence`, and all records must name \
            the same partition"),
        ("Producer-Epoch" = Option<u64>, Header, description = "The epoch that came with the producer id", maximum = 32767),
        ("Producer-Sequence" = Option<u64>, Header, description = "The sequence number of the first record", maximum = 2147483647),
        ("Transaction" = Option<String>, Header, description = "Store the records in this transaction: readers see \
            them when it is committed. Not with `Idempotency-Key`. With JSON, `Producer-Sequence` makes a retry safe; \
            it starts at 0 in each partition and transaction. Record batches contain the producer id and epoch of the \
            transaction"),
        ("Expected-Offset" = Option<u64>, Header, description = "JSON and record batches: store the records only if this is the partition's next offset"),
    ),
    request_body(content(
        (ProduceBody = "application/json"),
        (ProduceRecord = "application/x-ndjson"),
        (inline(Binary) = "application/vnd.levada.record-batch"),
    )),
    responses(
        (status = 200, description = "The records are stored, by this request or an earlier one (see `duplicate` and \
            `Idempotent-Replayed`). NDJSON: see the last line", content(
            (ProduceAnswer = "application/json"),
            (LineAnswer = "application/x-ndjson"),
        )),
        (status = 202, description = "The records are accepted, with `acks=none`", body = ProduceAnswer),
        (status = 207, description = "`on_error=skip` has skipped some records, or the request has `partial=report` \
            and only some partitions stored their records", body = ProduceAnswer),
        (status = 400, description = "The body, a parameter or a header is malformed"),
        (status = 403, description = "The topic is internal, or the producer has been fenced by a newer epoch"),
        (status = 404, description = "The topic or the transaction does not exist"),
        (status = 409, description = "The sequence is out of order, a partition is retiring, or the transaction has ended"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 413, description = "A record or the body is larger than its limit"),
        (status = 415, description = "The body has another media type; `Accept-Post` lists the accepted ones"),
        (status = 422, description = "A record is invalid; nothing was stored"),
        (status = 503, description = "The broker cannot write now. If only some partitions fail, `effect` is \
            `partial`, and `records` has the result of each record. A retry with the same `Idempotency-Key` stores only \
            the remaining records; without a key, send only those"),
    )
)]
pub(super) async fn produce_records(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    accepts(request.headers(), &[JSON, NDJSON])?;
    let target = Target { engine, who, topic };
    match content_type(request.headers()).as_deref() {
        Some(JSON) => produce_json(target, &state, params, request).await,
        // `navigator.sendBeacon` gives each string this type. The rules for heads have checked the page's origin.
        Some(TEXT) if request.headers().contains_key(ORIGIN) => produce_json(target, &state, params, request).await,
        Some(NDJSON) if target.who.subject().is_some() => {
            Err(Problem::new(ErrorCode::Denied, format!("a ticket writes no stream; {}", target.values_hint())).into())
        }
        // Each request would copy these large futures.
        Some(NDJSON) => Box::pin(ndjson::produce(target, &state, params, request)).await,
        Some(RECORD_BATCH) => Box::pin(produce_batches(target, &state, params, request)).await,
        _ => {
            // As at every route, an unknown parameter is reported before the body.
            for known in
                ["acks", "results", "partition", "on_error", "partial"].iter().chain(encoding::NAMES.as_flattened())
            {
                params.text(known);
            }
            params.finish()?;
            let problem = unsupported_media_type(request.headers(), &[JSON, NDJSON, RECORD_BATCH]);
            let problem = problem.hint(&target.values_hint());
            let mut response = ProblemResponse(problem).into_response();
            response.headers_mut().insert(ACCEPT_POST, ACCEPTED);
            Ok(response)
        }
    }
}

/// Stores all records of a body. If one of them is invalid, `on_error` decides.
async fn produce_json(
    target: Target,
    state: &AppState,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let acks = options::acks(&mut params)?;
    let encoding = encoding::read(&mut params)?;
    let on_error = OnError::read(&mut params, request.headers(), &target)?;
    let partial = Partial::read(&mut params)?;
    options::finish_without_partition(params)?;
    let options = WriteOptions::read(Endpoint::WholeBody, request.headers(), acks)?;

    let request = Throttle::admit_body(&target.engine, &target.who, request)?;
    let parsed = read_json(request, state, move |body| {
        let (parsed, unreadable) = parse_body(body, on_error)?;
        Ok((parsed, unreadable, options.with_digest(|| Sha256::digest(body).into())))
    });
    let ((parsed, unreadable, options), _held) = parsed.await.map_err(|problem| with_remedy(problem, &target))?;
    let request_info = RequestInfo::new(acks, &options.once, partial);
    let notes = parsed.iter().find_map(|sent| sent.timestamp.and_then(timestamp_note)).into_iter().collect();
    let (records, encoding) = encoding::convert_all(parsed, encoding);
    let request = options.into_request(records, encoding);
    if on_error != OnError::Fail {
        // The share of the body has counted only the records that are objects.
        let mut of_unreadable = state.incoming().of(&target.who).join();
        if !of_unreadable.set(unreadable.records.iter().map(skipping::memory_of).sum()) {
            return Err(memory_full().into());
        }
        let stored = Box::pin(StoreReport::of_request(&target, request, unreadable, on_error)).await;
        return Ok(response::with_invalid(stored, on_error, request_info, notes));
    }
    let produced = target.engine.produce(&target.who, &target.topic, request).await;
    let produced = produced.map_err(|error| produce::problem(error, produce::in_records))?;
    Ok(response::records(&produced, request_info, notes)?)
}

/// Parses a JSON body. Unless `on_error` is `fail`, a malformed record causes a second pass, one record at a time.
fn parse_body(body: &Bytes, on_error: OnError) -> Result<(Vec<RecordIn>, Unreadable), Problem> {
    let error = match parse_records(body) {
        Ok(records) => return Ok((records, Unreadable::default())),
        Err(error) => error,
    };
    // The records are counted first, which needs no memory.
    if on_error != OnError::Fail
        && let Ok(RecordList::<IgnoredAny> { records }) = serde_json::from_slice(body)
        && body.trim_ascii_start().starts_with(b"{")
        && !records.is_empty()
    {
        if records.len() > REQUEST_RECORDS_MAX {
            return Err(produce::body(InvalidRecords::TooMany));
        }
        if let Ok(RecordList::<&RawValue> { records }) = serde_json::from_slice(body) {
            let texts: Vec<_> = records.into_iter().map(|record| body.slice_ref(record.get().as_bytes())).collect();
            let (records, mut unreadable) =
                skipping::separate(texts.iter().map(|text| parse_record(text).map_err(produce::body)));
            for invalid in &mut unreadable.records {
                invalid.record.value = Some(texts[invalid.position].clone());
            }
            return Ok((records, unreadable));
        }
    }
    Err(produce::body(error))
}

/// Names the other forms of a produce if the body is not a list of records at all.
fn with_remedy(problem: Problem, target: &Target) -> Problem {
    let is_in_records = problem.errors.iter().any(|error| error.pointer.starts_with("/records"));
    if is_in_records || !matches!(problem.code, ErrorCode::InvalidJson | ErrorCode::InvalidField) {
        return problem;
    }
    let problem = problem
        .hint(&format!(r#"expected {{"records":[…]}}, or a record in each line with the Content-Type {NDJSON}"#));
    problem.hint(&target.values_hint())
}

/// Stores Kafka v2 batches as they are.
async fn produce_batches(
    target: Target,
    state: &AppState,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let acks = options::acks(&mut params)?;
    let partition = options::partition(&mut params)?;
    let partial = Partial::read(&mut params)?;
    params.finish()?;
    let partition = partition.ok_or_else(|| {
        Problem::new(ErrorCode::InvalidParameter, "record batches need the query parameter partition")
    })?;
    let options = WriteOptions::read(Endpoint::Batches, request.headers(), acks)?;
    let transaction = options.transaction();
    let expected_offset = options.expected_offset;

    let request = Throttle::admit_body(&target.engine, &target.who, request)?;
    let BodyBytes(bytes, _held) = BodyBytes::from_request(request, state).await?;
    if bytes.is_empty() {
        return Err(Problem::new(ErrorCode::InvalidBatch, "the body is empty; it needs at least one batch").into());
    }
    // A body that came in pieces has its own memory, which is not copied here. Any other is a part of the connection's
    // buffer, all of which would stay in the tail cache.
    let bytes = match bytes.try_into_mut() {
        Ok(own) if own.capacity() == own.len() => own,
        Ok(part) => BytesMut::from(&part[..]),
        Err(shared) => BytesMut::from(&shared[..]),
    };
    let request = BatchesRequest { partition, bytes, acks, expected_offset, transaction };
    let produced = target.engine.produce_batches(&target.who, &target.topic, request).await;
    let produced = produced.map_err(|error| produce::problem(error, produce::no_pointer))?;
    Ok(response::records(&produced, RequestInfo::new(acks, &Idempotence::No, partial), Vec::new())?)
}
