//! Queries of the state of a processor, and the explanation of one window.

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use levada_api::{ErrorCode, ExplainedModule, Problem, StateEntry, StatePage, WarningDetail, WindowExplanation};
use levada_extension::GroupWindow;
use levada_model::{Principal, ProcessorName, Timestamp};
use levada_processors::{Freshness, ProcessorService, StateQuery};
use serde_json::value::RawValue;

use crate::problems::processors::problem;
use crate::request::{Page, PageParams, Params, ProcessorPath, next_cursor};
use crate::response::{Json, ProblemResponse, raw_json};
use crate::routes::throttle::ReadQuota;
use crate::state::ProcessorCall;

/// Query the state of a processor
///
/// Returns committed values, sorted by key and then by window. A closed window stays in the state for one more window
/// length. Older windows are available only in the sink topic. You can also query a paused or failed processor. While
/// the state is being restored, the request fails with 503.
#[utoipa::path(get, path = "/v1/processors/{processor}/state", operation_id = "read_processor_state", tag = "Processors",
    params(
        ("key" = Option<String>, Query, description = "Only this group key"),
        ("prefix" = Option<String>, Query, description = "Only keys that start with this prefix"),
        ("key_from" = Option<String>, Query, description = "Only this key and later ones, compared by their UTF-8 bytes"),
        ("key_to" = Option<String>, Query, description = "Only keys before this one"),
        ("from" = Option<u64>, Query, description = "Only windows that start at this time or later, in milliseconds since 1970"),
        ("to" = Option<u64>, Query, description = "Only windows that start at this time or earlier"),
        ("open" = Option<bool>, Query, description = "`true` for only open windows, `false` for only closed ones"),
        ("order" = Option<String>, Query, description = "`key` (the default), or `largest`: one page with the largest numbers first"),
        PageParams,
    ),
    responses(
        (status = 200, description = "A page of entries", body = StatePage),
        (status = 409, description = "`processor-stateless`"),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn state(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    ReadQuota(throttle): ReadQuota,
    params: Params,
) -> Result<Response, ProblemResponse> {
    let query = read_query(params)?;
    let has_pages = !query.largest_first;
    let (entries, has_more) = processors.processor_state(&who, &name, query).await.map_err(problem)?;
    let entries: Vec<_> = entries.into_iter().map(entry).collect();
    let next_cursor = if has_pages && has_more { entries.last().map(Cursor::after) } else { None };
    let (omissions, warning_details) = warnings(&processors, &who, &name).await;
    let page = StatePage { entries, next_cursor, omissions, warning_details };
    Ok(throttle.count_response(Json(page).into_response()))
}

/// Explain the value of a window
///
/// Returns the records and modules that produced the value of a window in the processor's state. The broker rereads
/// these records (at most 10,000), recomputes the value, and compares it with the stored one.
#[utoipa::path(get, path = "/v1/processors/{processor}/explain", operation_id = "explain_window", tag = "Processors",
    params(
        ("key" = String, Query, description = "The group key"),
        ("window_start" = Option<u64>, Query, description = "The start of the window; absent for a processor without windows"),
    ),
    responses(
        (status = 200, description = "The explanation", body = WindowExplanation),
        (status = 404, description = "`processor-not-found`, `window-not-found`"),
        (status = 409, description = "`processor-stateless`"),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn explain(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    mut params: Params,
) -> Result<Json<WindowExplanation>, ProblemResponse> {
    let key = params.text("key");
    let start = params.time("window_start")?;
    params.finish()?;
    let key = key.ok_or_else(|| Problem::new(ErrorCode::InvalidParameter, "the query parameter key is missing"))?;
    let explained = processors.explain_window(&who, &name, key, start).await.map_err(problem)?;
    let StateEntry { key, window_start, window_end, value, open, .. } = entry(explained.entry);
    let modules = explained.modules.iter();
    let modules =
        modules.map(|(name, digest)| ExplainedModule { module: name.to_string(), digest: digest.to_string() });
    let (omissions, warning_details) = warnings(&processors, &who, &name).await;
    Ok(Json(WindowExplanation {
        key,
        window_start,
        window_end,
        value,
        open,
        recomputed: json_or_null(explained.recomputed),
        matches: explained.matches,
        omissions,
        warning_details,
        offsets: explained.records,
        modules: modules.collect(),
        truncated: explained.truncated,
        expired: explained.expired,
    }))
}

/// The key and the window of the last entry of a page.
struct Cursor(String, Option<GroupWindow>);

impl Cursor {
    fn after(last: &StateEntry) -> String {
        next_cursor(&serde_json::json!([last.key, last.window_start.zip(last.window_end)]).to_string())
    }
}

impl TryFrom<String> for Cursor {
    type Error = serde_json::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let (key, bounds): (String, Option<(i64, i64)>) = serde_json::from_str(&text)?;
        Ok(Self(key, bounds.map(|(start, end)| GroupWindow { start: Timestamp(start), end: Timestamp(end) })))
    }
}

/// The warnings about a processor's result, as strings and with their codes.
async fn warnings(
    processors: &ProcessorService,
    who: &Principal,
    name: &ProcessorName,
) -> (Vec<String>, Vec<WarningDetail>) {
    let warnings = processors.processor_warnings(who, name, Freshness::Recent).await;
    warnings.iter().map(|warning| (warning.to_string(), WarningDetail::from(warning))).unzip()
}

fn read_query(mut params: Params) -> Result<StateQuery, Problem> {
    let Page { limit, after } = Page::read(&mut params)?;
    let largest_first = params.value("order", |text| match text {
        "key" => Ok(false),
        "largest" if after.is_none() => Ok(true),
        _ => Err("key, or largest without a cursor"),
    })?;
    let query = StateQuery {
        key: params.text("key"),
        prefix: params.text("prefix"),
        key_from: params.text("key_from"),
        key_to: params.text("key_to"),
        from: params.time("from")?,
        to: params.time("to")?,
        open: params.value("open", |text| text.parse().map_err(|_| "true or false"))?,
        after: after.map(|Cursor(key, window)| (key, window)),
        largest_first: largest_first.unwrap_or(false),
        limit,
        bytes_max: None,
    };
    params.finish()?;
    Ok(query)
}

pub(super) fn entry(entry: levada_processors::StateEntry) -> StateEntry {
    StateEntry {
        key: entry.key.to_string(),
        window_start: entry.window.map(|window| window.start.0),
        window_end: entry.window.map(|window| window.end.0),
        value: json_or_null(entry.value),
        timer: entry.timer.map(|timer| timer.0),
        open: entry.open,
        error: entry.error,
    }
}

fn json_or_null(json: Option<Bytes>) -> Box<RawValue> {
    json.map_or_else(|| RawValue::NULL.to_owned(), |json| raw_json(json.into()))
}
