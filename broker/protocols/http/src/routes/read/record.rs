//! `GET …/records/{offset}` and `GET …/lookup`: one record by its offset or its key, as JSON or (`?raw`) its value
//! alone.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use levada_access::Quota;
use levada_api::media::{JSON, OCTET_STREAM};
use levada_api::{ErrorCode, FormatWord, IsolationWord, Problem, ReadRecord, Rendering, ValueForm, echo};
use levada_engine::{FetchError, FetchRequest, Isolation, ReadForm, StartPosition};
use levada_log::RecordRef;
use levada_model::{Offset, Record, Warning};
use levada_processors::Freshness;
use levada_sql::limits::SQL_WAIT_MS_MAX;

use super::params::{isolation, value_form};
use crate::openapi::Binary;
use crate::problems::fetch;
use crate::problems::sql::{self, FieldsIn};
use crate::record_writer::RecordWriter;
use crate::request::{OffsetPath, Params, PartitionPath, TopicPath, accepts};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{BackendCall, EngineCall};

/// Types that a browser shows without running anything. Browsers download all other types, so that a record can never
/// be a page of this origin.
const SHOWN: [&str; 8] =
    [OCTET_STREAM, JSON, "text/plain", "text/csv", "image/png", "image/jpeg", "image/gif", "image/webp"];
/// Forbids everything to a record that a browser shows all the same.
const SANDBOX: HeaderValue = HeaderValue::from_static("default-src 'none'; sandbox");
/// Says which records a result lacks.
const OMISSIONS: HeaderName = HeaderName::from_static("levada-omissions");
/// Proxies reject a response whose headers have more than 4 KiB together.
const OMISSIONS_BYTES_MAX: usize = 2_000;

/// Read one record by its offset
///
/// With `raw`, the response body is the record's value. Its media type comes from the record's `content-type` header,
/// and defaults to `application/octet-stream`. If a browser would execute that media type, the broker makes the browser
/// download the value instead.
#[utoipa::path(get, path = "/v1/topics/{topic}/partitions/{partition}/records/{offset}", operation_id = "read_record",
    tag = "Read",
    params(
        ("partition" = u32, Path, description = "The partition's number"),
        ("offset" = u64, Path, description = "The record's offset"),
        ("raw" = Option<bool>, Query, description = "Return only the value"),
        ("isolation" = inline(Option<IsolationWord>), Query, description = "`read_committed` (the default) or `read_uncommitted`"),
        ("format" = inline(Option<FormatWord>), Query, description = "Return the value in this form: `text` or `base64`; not with `raw`"),
    ),
    responses(
        (status = 200, description = "The record, or with `raw` its value", content(
            (ReadRecord = "application/json"),
            (inline(Binary) = "*/*"),
        )),
        (status = 204, description = "With `raw`: the record is a tombstone, which has no value"),
        (status = 404, description = "`topic-not-found`, `partition-not-found`, `no-record` (nothing was stored there, or it was aborted or compacted)"),
        (status = 410, description = "`offset-out-of-range`: the offset is below `log_start_offset`"),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn read_record(
    EngineCall(engine, who): EngineCall,
    PartitionPath(topic, partition): PartitionPath,
    OffsetPath(offset): OffsetPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let isolation: Isolation = isolation(&mut params)?;
    let form = finish_with_form(params, &headers)?;
    let throttle = Throttle::admit(&engine, &who, Quota::BytesOut)?;
    let request = FetchRequest {
        from: StartPosition::Offset(offset),
        max_records: 1,
        max_bytes: 1,
        wait: Duration::ZERO,
        isolation,
        filter: None,
        form: ReadForm::Records,
    };
    let mut fetched = match engine.fetch(&who, &topic, partition, request).await {
        Ok(fetched) => fetched,
        Err(FetchError::BeyondEnd { high_watermark, .. }) => {
            return Err(no_record(offset).with(|m| m.high_watermark = Some(high_watermark.0)).into());
        }
        Err(error) => return Err(fetch::problem(&error).into()),
    };
    let first = fetched.take_records().next().transpose().map_err(|error| fetch::undecodable(&error))?;
    let Some(found) = first.filter(|record| record.offset == offset) else {
        return Err(no_record(offset).into());
    };
    Ok(throttle.count_response(respond(RecordWriter::new(&fetched), found, form)))
}

/// Look up the latest record with a key
///
/// Returns the latest committed record with this key from any partition, in the same format as a read of one record.
/// You can therefore use a compacted topic as a key-value store.
///
/// The first lookup on a node reads the whole topic to build an index of its keys. If that takes more than 20 seconds,
/// the request fails with 503 and the node continues to build the index.
///
/// If the answer may be wrong, the response has the header `Levada-Omissions`, even when the key has no record. There
/// are two causes:
///
/// - A processor or query writes to the topic, and its result is missing records.
/// - The key occurs in more than one partition.
#[utoipa::path(get, path = "/v1/topics/{topic}/lookup", operation_id = "find_record", tag = "Read",
    params(
        ("key" = Option<String>, Query, description = "The key as text"),
        ("key_base64" = Option<String>, Query, description = "The key as base64, instead of `key`"),
        ("wait_ms" = Option<u64>, Query, description = "How long to wait for the processors that write to the topic to \
            catch up, so that the result reflects all earlier writes; default 0, maximum 60000"),
        ("raw" = Option<bool>, Query, description = "Return only the value"),
        ("format" = inline(Option<FormatWord>), Query, description = "Return the value in this form: `text` or `base64`; not with `raw`"),
    ),
    responses(
        (status = 200, description = "The record, or with `raw` its value", content(
            (ReadRecord = "application/json"),
            (inline(Binary) = "*/*"),
        ), headers(
            ("levada-omissions" = String, description = "The late, skipped, failed and lost records that are missing \
                from the topic, if any"),
        )),
        (status = 404, description = "`topic-not-found`, `no-record` (the key has no record, or its last one is a tombstone)"),
    ))]
pub(super) async fn find_record(
    BackendCall(backend, who): BackendCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let keys = (params.text("key"), params.value("key_base64", decode_base64)?);
    let wait = Duration::from_millis(params.clamped("wait_ms", 0, 0, SQL_WAIT_MS_MAX)?);
    let form = finish_with_form(params, &headers)?;
    let key = match keys {
        (Some(text), None) => text.into_bytes(),
        (None, Some(bytes)) => bytes,
        _ => return Err(Problem::new(ErrorCode::InvalidParameter, "expected either key or key_base64").into()),
    };
    let throttle = Throttle::admit(&backend.engine, &who, Quota::BytesOut)?;
    let found = backend.queries.lookup(&who, &topic, &key, wait).await;
    let found = found.map_err(|error| sql::problem(error, FieldsIn::Url))?;
    let freshness = if wait.is_zero() { Freshness::Recent } else { Freshness::Latest };
    let warnings = backend.processors.topic_warnings(&who, &topic, freshness).await;
    let omissions: Vec<_> = warnings.iter().chain(&found.warnings).map(Warning::to_string).collect();
    let mut response = match found
        .record
        .and_then(|mut fetched| Some((RecordWriter::new(&fetched), fetched.take_records().next()?)))
    {
        Some((writer, found)) => {
            throttle.count_response(respond(writer, found.map_err(|error| fetch::undecodable(&error))?, form))
        }
        None => ProblemResponse(no_key(&key, &omissions)).into_response(),
    };
    if !omissions.is_empty() {
        response.headers_mut().insert(OMISSIONS, header_text(&omissions.join("; ")));
    }
    Ok(response)
}

/// The start of a string, with escapes for all characters that a header cannot have.
fn header_text(text: &str) -> HeaderValue {
    let mut ascii = String::new();
    for char in text.chars() {
        if char == ' ' || char.is_ascii_graphic() { ascii.push(char) } else { ascii.extend(char.escape_unicode()) }
    }
    if ascii.len() > OMISSIONS_BYTES_MAX {
        ascii.replace_range(OMISSIONS_BYTES_MAX.., "...");
    }
    HeaderValue::try_from(ascii).expect("it has only visible characters and spaces")
}

/// Reads `raw` and `format` as the last parameters. Without a form, the response is the raw value.
fn finish_with_form(mut params: Params, headers: &HeaderMap) -> Result<Option<ValueForm>, Problem> {
    let form = if params.flag("raw")? { None } else { Some(value_form(&mut params)?) };
    params.finish()?;
    if form.is_some() {
        accepts(headers, &[JSON])?;
    }
    Ok(form)
}

/// Accepts both alphabets, with or without padding. A `+` that was not escaped arrives as a space.
fn decode_base64(text: &str) -> Result<Vec<u8>, &'static str> {
    let standard = text.trim_end_matches('=').replace([' ', '-'], "+").replace('_', "/");
    STANDARD_NO_PAD.decode(standard).or(Err("base64"))
}

fn respond(mut writer: RecordWriter, found: RecordRef, form: Option<ValueForm>) -> Response {
    let Some(form) = form else { return raw(found) };
    let mut out = Vec::new();
    writer.write(&mut out, None, &found, Rendering { form, one_line: false });
    out.push(b'\n');
    ([(header::CONTENT_TYPE, JSON)], out).into_response()
}

/// An omission may be the reason.
fn no_key(key: &[u8], omissions: &[String]) -> Problem {
    let mut detail = format!("the key {:?} has no record", echo(&String::from_utf8_lossy(key)));
    detail.extend(omissions.iter().map(|omission| format!("; {omission}")));
    Problem::new(ErrorCode::NoRecord, detail)
}

fn no_record(offset: Offset) -> Problem {
    Problem::new(ErrorCode::NoRecord, format!("offset {offset} has no record"))
}

fn raw(found: RecordRef) -> Response {
    let content_type = content_type(&found.record);
    let Some(value) = found.record.value else { return StatusCode::NO_CONTENT.into_response() };
    let text = content_type.to_str().unwrap_or_default();
    let media = text.split(';').next().unwrap_or_default().trim();
    // Browsers split the header at commas and use the last type (Fetch §3.5).
    let is_shown = SHOWN.contains(&media.to_ascii_lowercase().as_str()) && !text.contains(',');
    let mut response = value.into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.insert(header::CONTENT_SECURITY_POLICY, SANDBOX);
    if !is_shown {
        headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    }
    response
}

/// The type that the producer has set, if it is valid in a header.
fn content_type(record: &Record) -> HeaderValue {
    let header = record.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-type"));
    let value = header.and_then(|header| header.value.as_ref()).and_then(|value| HeaderValue::from_bytes(value).ok());
    let media = value.filter(|value| value.to_str().is_ok_and(|text| text.contains('/')));
    media.unwrap_or(HeaderValue::from_static(OCTET_STREAM))
}
