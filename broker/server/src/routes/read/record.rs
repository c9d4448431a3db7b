//! `GET …/records/{offset}`: one record, as JSON or (`?raw`) its value alone.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use levada_access::Quota;
use levada_api::media::{JSON, OCTET_STREAM};
use levada_api::{ErrorCode, FormatWord, IsolationWord, Problem, ReadRecord, Rendering};
use levada_engine::{FetchError, FetchRequest, Isolation, StartPosition};
use levada_log::RecordRef;
use levada_model::{Offset, Record};

use super::params::{isolation, value_form};
use super::response::write_record;
use crate::openapi::Binary;
use crate::problems::fetch;
use crate::request::{OffsetPath, Params, PartitionPath, accepts};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{Caller, OpenEngine};

/// Types that a browser shows without running anything. Browsers download all other types, so that a record can never be a page
/// of this origin.
const SHOWN: [&str; 8] =
    [OCTET_STREAM, JSON, "text/plain", "text/csv", "image/png", "image/jpeg", "image/gif", "image/webp"];
/// Forbids everything to a record that a browser shows all the same.
const SANDBOX: HeaderValue = HeaderValue::from_static("default-src 'none'; sandbox");

/// Read one record
///
/// With `raw` the body is the record's value. Its type is the record's header `content-type`, or else
/// `application/octet-stream`. Browsers download types that they would run.
#[utoipa::path(get, path = "/v1/topics/{topic}/partitions/{partition}/records/{offset}", operation_id = "read_record",
    tag = "Read",
    params(
        ("topic" = String, Path, description = "The topic's name"),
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
        (status = 422, description = "`integer-too-large`: beyond 2^53 - 1"),
    ))]
pub(super) async fn read_record(
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    PartitionPath(topic, partition): PartitionPath,
    OffsetPath(offset): OffsetPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let is_raw = params.flag("raw")?;
    let isolation: Isolation = isolation(&mut params)?;
    let form = if is_raw { None } else { Some(value_form(&mut params)?) };
    params.finish()?;
    if !is_raw {
        accepts(&headers, &[JSON])?;
    }
    let throttle = Throttle::admit(&engine, &who, Quota::BytesOut)?;
    let request = FetchRequest {
        from: StartPosition::Offset(offset),
        max_records: 1,
        max_bytes: 1,
        wait: Duration::ZERO,
        isolation,
        filter: None,
        as_stored: false,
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
    let Some(form) = form else { return Ok(throttle.count_response(raw(found))) };
    let mut out = Vec::new();
    write_record(&mut out, None, partition, &found, Rendering { form, one_line: false });
    out.push(b'\n');
    Ok(throttle.count_response(([(header::CONTENT_TYPE, JSON)], out).into_response()))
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
