//! `GET …/records` of a whole topic (a read of all partitions with a cursor, or an event stream without an end), and
//! `GET …/offsets?time=MS`.

use axum::extract::State;
use axum::response::Response;
use http::HeaderMap;
use levada_access::Quota;
use levada_api::media::{EVENT_STREAM, JSON};
use levada_api::{ErrorCode, Offsets, PartitionOffset, Problem, ReaderKind, Rendering, TopicRecords};
use levada_engine::{StartPosition, TopicStart};
use levada_model::limits::READ_RECORDS_DEFAULT;

use super::params::{FilterParams, FilterRequest, SizeParams, Sizes, isolation, sizes, topic_start, value_form};
use super::{FedReader, ReadPermissions, event_stream, response};
use crate::cursor::encode_topic;
use crate::problems::fetch;
use crate::readers::LiveReader;
use crate::request::{Params, TopicPath, accepts, invalid_value, last_event_id, user_agent};
use crate::response::{Json, ProblemResponse};
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};

/// Read (consume) records from a topic, or stream them as Server-Sent Events (SSE)
///
/// Returns records from all partitions, in order within each partition. To continue, send the response's `cursor` as
/// `from`.
///
/// With `Accept: text/event-stream`, which a browser's `EventSource` sends, the response is an endless stream. A stream
/// does not take `max_records`, `max_bytes` or `wait_ms`. Each record is an unnamed event whose `data` is the record
/// and whose `id` is the cursor after it. `Last-Event-ID` resumes after that event, and takes precedence over `from`.
///
/// The named events are `gap` (offsets that can no longer be read), `heartbeat` and `problem`. A `problem` with an `id`
/// reports a record on which the filter failed, and the stream continues after that record. A `problem` without an `id`
/// ends the stream. A transient error also arrives as a `problem` event rather than an HTTP status, because browsers do
/// not reconnect after an error status.
#[utoipa::path(get, path = "/v1/topics/{topic}/records", operation_id = "read_topic", tag = "Read",
    params(
        ("from" = Option<String>, Query, description = "Where to begin: `earliest` (the default), `latest` (the \
            default for an event stream), `time:MS`, `time:DATE`, `tail:N` (the last N records of each partition), or \
            a cursor",
            pattern = "^(earliest|latest|time:.{1,100}|tail:[0-9]{1,15}|[A-Za-z0-9_-]{28,})$"),
        SizeParams,
        FilterParams,
        ("Last-Event-ID" = Option<String>, Header, description = "Event streams only: the `id` of the last received event"),
    ),
    responses(
        (status = 200, description = "The records; an empty list if there is nothing to read yet", content(
            (TopicRecords = "application/json"),
            (String = "text/event-stream"),
        )),
        (status = 404, description = "`topic-not-found`, `module-not-found`"),
        (status = 410, description = "`cursor-gone`: the cursor belongs to another topic, or to one that was deleted; `offset-out-of-range`"),
        (status = 416, description = "`offset-beyond-end`: the cursor is beyond the end"),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1; `invalid-module-config`: the \
            filter is not a transform, or does not accept the config"),
    ))]
pub(super) async fn read_topic(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let is_stream = accepts(&headers, &[JSON, EVENT_STREAM])? == EVENT_STREAM;
    let from = params.text("from").map(|text| read_start("from", &text)).transpose()?;
    let isolation = isolation(&mut params)?;
    let form = value_form(&mut params)?;
    let sizes = if is_stream { None } else { Some(sizes(&mut params, READ_RECORDS_DEFAULT)?) };
    let filter = FilterRequest::read(&mut params)?;
    params.finish()?;
    // A stream pauses instead, since a browser would not connect again after a 429.
    let throttle =
        if is_stream { Throttle::new(&engine, &who) } else { Throttle::admit(&engine, &who, Quota::BytesOut)? };
    let filter = match filter {
        Some(filter) => Some(filter.open(&engine, &who).await?),
        None => None,
    };
    let from = match &sizes {
        Some(_) => from.unwrap_or(TopicStart::From(StartPosition::Earliest)),
        None => last_event(&headers)?.or(from).unwrap_or(TopicStart::From(StartPosition::Latest)),
    };
    let reader = engine.topic_reader(&who, &topic, from, isolation).await.map_err(|error| fetch::problem(&error))?;
    let module = filter.as_ref().map(|filter| filter.module.clone());
    let reader = match filter {
        Some(filter) => reader.filtered(filter),
        None => reader,
    };
    let Some(Sizes { max_records, max_bytes, wait }) = sizes else {
        let registration = state.readers().register(LiveReader {
            topics: vec![topic.clone()],
            kind: ReaderKind::EventStream,
            who: who.clone(),
            is_query: false,
            client: user_agent(&headers),
            since: engine.now(),
            filter: module.clone(),
        });
        let permissions = ReadPermissions { engine, who, topics: vec![topic], filter: module };
        let rendering = Rendering { form, one_line: true };
        let feeds = state.backend()?.queries.feeds();
        let reader = FedReader::new(reader.patient().into(), permissions, isolation, feeds);
        return Ok(event_stream::response(reader, throttle, registration, rendering, state.heartbeat()));
    };
    let mut reader = reader.cutting_batches();
    let parts = match reader.next(max_records, max_bytes, wait).await {
        Ok(parts) => parts,
        Err(error) => {
            let problem = fetch::problem(&error);
            let is_passed = reader.pass_failed(&error);
            let cursor = is_passed.then(|| encode_topic(&reader.positions()));
            return Err(problem.with(|m| m.cursor = cursor).into());
        }
    };
    let rest = format!("\"cursor\":\"{}\"", encode_topic(&reader.positions()));
    Ok(throttle.count_response(response::json(parts, form, &rest)?))
}

fn last_event(headers: &HeaderMap) -> Result<Option<TopicStart>, Problem> {
    last_event_id(headers).map(|id| read_start("Last-Event-ID", id)).transpose()
}

fn read_start(name: &str, text: &str) -> Result<TopicStart, Problem> {
    topic_start(text).ok_or_else(|| {
        let rule = "earliest, latest, time:MS, time:DATE (like 2026-01-31T12:00:00Z), tail:N or an unchanged cursor of this broker";
        let problem = invalid_value(name, rule, text);
        if problem.code == ErrorCode::IntegerTooLarge && text.contains(':') {
            return problem;
        }
        Problem::new(ErrorCode::InvalidCursor, problem.detail)
    })
}

/// Find offsets by timestamp
///
/// For each partition, returns the offset of the first record whose timestamp is at or after `time`. If there is no
/// such record, returns the end of the partition.
#[utoipa::path(get, path = "/v1/topics/{topic}/offsets", operation_id = "find_offsets", tag = "Read",
    params(("time" = u64, Query, description = "The time, in milliseconds since 1970 or as a date")),
    responses(
        (status = 200, description = "An offset for each partition", body = Offsets),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn find_offsets(
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Json<Offsets>, ProblemResponse> {
    accepts(&headers, &[JSON])?;
    let time = params.time("time")?;
    params.finish()?;
    let time = time.ok_or_else(|| Problem::new(ErrorCode::InvalidParameter, "the query parameter time is required"))?;
    let found = engine.offsets_for_time(&who, &topic, time).await;
    let found = found.map_err(|error| fetch::problem(&error))?;
    let offsets = found.into_iter().map(|found| PartitionOffset {
        partition: found.partition.0,
        offset: found.offset.0,
        timestamp: found.timestamp.map(|timestamp| timestamp.0),
    });
    Ok(Json(Offsets { offsets: offsets.collect() }))
}
