//! `POST …/raw`: the body is the value of one record, whatever it is.

use axum::extract::{FromRequest, Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use levada_api::media::JSON;
use levada_api::{AcksWord, RawAnswer};
use levada_engine::ProduceRecord;
use levada_model::Record;
use levada_threads::{CpuWork, run_for};

use super::digest;
use super::encoding::{self, EncodingParams};
use super::headers::{header, kept_headers, record_headers};
use super::options::{self, Endpoint, WriteOptions};
use super::response::{self, Partial, RequestInfo};
use crate::openapi::Binary;
use crate::problems::produce;
use crate::request::{BodyBytes, Params, TopicPath, accepts};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};

/// Produce the raw request body as one record
///
/// The body becomes the record's value, and an empty body becomes an empty value. The request's `Content-Type` is
/// stored as the record header `content-type`. Each request header `Record-Header-NAME` is stored as the record header
/// `NAME`, in lower case. The `ce-NAME` headers of a binary-mode CloudEvent are stored as `ce_NAME`, as in the Kafka
/// binding of CloudEvents.
#[utoipa::path(
    post,
    path = "/v1/topics/{topic}/raw",
    operation_id = "produce_raw",
    tag = "Produce",
    params(
        ("key" = Option<String>, Query, description = "The record's key. If it is absent, the record has no key"),
        ("keep_headers" = Option<String>, Query, description = "Request headers to store with the record, separated by \
            commas, like `stripe-signature`"),
        ("partition" = Option<u32>, Query, description = "The partition. If it is absent, the partitioner chooses one"),
        ("timestamp" = Option<u64>, Query, description = "The record's timestamp, in milliseconds since 1970 or as a \
            date; default: now"),
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or `none`"),
        EncodingParams,
        ("Idempotency-Key" = Option<String>, Header, description = "Store the record only once, even if the request is \
            retried. The broker remembers a key for a day, and the newest 100,000 keys of each partition (topic \
            setting `max.idempotency.keys`)", min_length = 1, max_length = 255),
        ("Producer-Id" = Option<u64>, Header, description = "Store the record only once, using the producer's sequence \
            numbers. Requires `Producer-Epoch` and `Producer-Sequence`"),
        ("Producer-Epoch" = Option<u64>, Header, description = "The epoch that came with the producer id"),
        ("Producer-Sequence" = Option<u64>, Header, description = "The sequence number of the record"),
        ("Transaction" = Option<String>, Header, description = "Store the record in this transaction. Not with `Idempotency-Key`; `Producer-Sequence` makes a retry safe"),
        ("Expected-Offset" = Option<u64>, Header, description = "Store the record only if this is the partition's next offset"),
    ),
    request_body(content((inline(Binary) = "application/octet-stream"), (inline(Binary) = "*/*")), description = "The value, of any media type"),
    responses(
        (status = 200, description = "The record is stored, by this request or an earlier one (see `duplicate` and \
            `Idempotent-Replayed`)", body = RawAnswer),
        (status = 202, description = "The record is accepted, with `acks=none`", body = RawAnswer),
        (status = 400, description = "A parameter or header is malformed"),
        (status = 403, description = "The topic is internal, or the producer has been fenced by a newer epoch"),
        (status = 404, description = "The topic or the transaction does not exist"),
        (status = 409, description = "The sequence is out of order, the partition is retiring, or the transaction has ended"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 413, description = "The body is larger than the limit of the topic or the server"),
        (status = 415, description = "The Content-Encoding is not supported"),
        (status = 422, description = "The record is invalid, or a different request has used the idempotency key"),
        (status = 503, description = "The broker cannot write now"),
    )
)]
pub(super) async fn produce_raw(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    accepts(request.headers(), &[JSON])?;
    let acks = options::acks(&mut params)?;
    let key = params.text("key").map(Bytes::from);
    let partition = options::partition(&mut params)?;
    let timestamp = params.time("timestamp")?;
    let encoding = encoding::read(&mut params)?.shared();
    let mut kept = kept_headers(&mut params, request.headers())?;
    // It is always stored.
    kept.retain(|kept| kept.name != CONTENT_TYPE.as_str());
    params.finish()?;
    let headers = request.headers();
    let options = WriteOptions::read(Endpoint::WholeBody, headers, acks)?;
    let content_type = headers.get(CONTENT_TYPE).filter(|value| !value.is_empty());
    let content_type = content_type.map(|value| header(CONTENT_TYPE.to_string(), value.as_bytes()));
    let record_headers = content_type.into_iter().chain(record_headers(headers)).chain(kept).collect();

    let request = Throttle::admit_body(&engine, &who, request)?;
    let BodyBytes(body, _held) = BodyBytes::from_request(request, &state).await?;
    let record = Record { key, value: Some(body), headers: record_headers };
    let sent = ProduceRecord { record, timestamp, partition };
    let size_bytes = sent.record.size_bytes();
    let digested = run_for(&who, CpuWork::Parse, size_bytes, move || {
        // A retry may belong to another trace, so the digest does not include the trace.
        let options = options.with_digest(|| digest(std::slice::from_ref(&sent), &[]));
        options.into_request(vec![sent], encoding)
    });
    let request = digested.await;
    let request_info = RequestInfo::new(acks, &request.once, Partial::Fail);
    let produced = engine.produce(&who, &topic, request).await;
    let produced = produced.map_err(|error| produce::problem(error, produce::no_pointer))?;
    Ok(response::raw(&produced, request_info)?)
}
