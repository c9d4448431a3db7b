//! The log of a module or of a processor as an event stream without an end. Not here: how its lines are read.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::HeaderMap;
use levada_access::Quota;
use levada_api::media::EVENT_STREAM;
use levada_api::{ErrorCode, ModuleLogLevel, Problem, echo};
use levada_extension::LogLevel;
use levada_model::limits::MODULE_LOG_LINES_MAX;
use tokio::time::{Instant, timeout};

use crate::request::{Params, last_event_id};
use crate::response::streamed;
use crate::routes::throttle::Throttle;
use crate::state::AppState;

/// How often an event stream reads new lines.
const READ_INTERVAL: Duration = Duration::from_millis(250);

/// A position in a log.
pub(super) trait LogReader: Send + 'static {
    /// A comment that sends the head of the response at once, also if nothing was logged.
    const GREETING: &'static str;

    /// Checks that the log exists, and that the client may read it.
    fn check(&self) -> impl Future<Output = Result<(), Problem>> + Send;

    /// Checks the same, and writes the events for new lines.
    fn read(&mut self, out: &mut String) -> impl Future<Output = Result<(), Problem>> + Send;
}

/// The response. It ends after an error, and when the server shuts down. While the quota is used up, it has only
/// heartbeats.
///
/// # Errors
/// If the log cannot be read now.
pub(super) async fn respond<R: LogReader>(state: AppState, throttle: Throttle, reader: R) -> Result<Response, Problem> {
    reader.check().await?;
    let events = stream::unfold(Some((state, throttle.clone(), reader)), |running| async move {
        let (state, throttle, mut reader) = running?;
        let mut out = String::new();
        let begun = Instant::now();
        loop {
            let is_paused = throttle.check(Quota::BytesOut).is_err();
            let read = if is_paused { reader.check().await } else { reader.read(&mut out).await };
            if let Err(problem) = read {
                write_event(&mut out, Some("problem"), None, &problem);
                return Some((Bytes::from(out), None));
            }
            if out.is_empty() && begun.elapsed() >= state.heartbeat() {
                out.push_str("event: heartbeat\ndata: {}\n\n");
            }
            if !out.is_empty() {
                return Some((Bytes::from(out), Some((state, throttle, reader))));
            }
            // The engine sends no notification of new lines, so that logging costs a module's callers no more.
            if timeout(READ_INTERVAL.min(state.heartbeat()), state.closing()).await.is_ok() {
                return None;
            }
        }
    });
    let events = stream::iter([Bytes::from(R::GREETING)]).chain(events);
    Ok(throttle.count_response(streamed(Body::from_stream(events.map(Ok::<_, !>)), EVENT_STREAM)))
}

/// Reads `from=` and `limit=` of a request for one page.
pub(super) fn page_params(params: &mut Params) -> Result<(u64, usize), Problem> {
    let from = params.integer("from")?.unwrap_or(0);
    let most = MODULE_LOG_LINES_MAX as u64;
    let limit = params.clamped("limit", 1, most, most)?;
    Ok((from, usize::try_from(limit).expect("it is clamped to a small number")))
}

/// Reads the header `Last-Event-ID`.
pub(super) fn last_event<T>(headers: &HeaderMap, parse: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>, Problem> {
    let Some(text) = last_event_id(headers) else { return Ok(None) };
    parse(text).map(Some).ok_or_else(|| {
        let detail = format!("invalid Last-Event-ID {:?}: expected the id of an event of this log", echo(text));
        Problem::new(ErrorCode::InvalidCursor, detail)
    })
}

/// Writes how many lines were dropped besides those that were `reported` before.
pub(super) fn write_dropped(out: &mut String, reported: &mut u64, dropped: u64) {
    if dropped > *reported {
        write_event(out, Some("dropped"), None, &serde_json::json!({ "lines": dropped - *reported }));
        *reported = dropped;
    }
}

/// Writes an event; lines have no name, so that they reach `EventSource.onmessage`.
pub(super) fn write_event(out: &mut String, event: Option<&str>, id: Option<String>, data: &impl serde::Serialize) {
    let data = serde_json::to_string(data).expect("it is plain data");
    out.extend(event.map(|event| format!("event: {event}\n")));
    out.push_str(&format!("data: {data}\n"));
    out.extend(id.map(|id| format!("id: {id}\n")));
    out.push('\n');
}

pub(super) fn log_level(level: LogLevel) -> ModuleLogLevel {
    match level {
        LogLevel::Debug => ModuleLogLevel::Debug,
        LogLevel::Info => ModuleLogLevel::Info,
        LogLevel::Warn => ModuleLogLevel::Warn,
        LogLevel::Error => ModuleLogLevel::Error,
    }
}
