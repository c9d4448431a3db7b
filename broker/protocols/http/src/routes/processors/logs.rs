//! The log of a processor, as a page or as an event stream.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::HeaderMap;
use levada_access::Quota;
use levada_api::media::{EVENT_STREAM, JSON};
use levada_api::{Problem, ProcessorLog, ProcessorLogLine};
use levada_model::limits::MODULE_LOG_LINES_MAX;
use levada_model::{Principal, ProcessorName};
use levada_processors::ProcessorService;

use crate::problems::processors::problem;
use crate::request::{Params, ProcessorPath, accepts, json_integer};
use crate::response::{Json, ProblemResponse};
use crate::routes::log_stream::{LogReader, last_event, log_level, page_params, respond, write_dropped, write_event};
use crate::routes::throttle::Throttle;
use crate::state::{AppState, OpenEngine, ProcessorCall};

/// Read a processor's log
///
/// The log contains errors, rejected and late records, and the messages that the processor's modules log. The broker
/// keeps the newest 1,000 lines in memory, and loses them on a restart. With `Accept: text/event-stream`, the response
/// is an endless stream with the same events as `GET /v1/modules/{module}/logs`.
#[utoipa::path(get, path = "/v1/processors/{processor}/logs", operation_id = "read_processor_logs", tag = "Processors",
    params(
        ("from" = Option<u64>, Query, description = "The number of the first line; default 0; not for an event stream"),
        ("limit" = Option<u64>, Query, description = "The maximum number of lines; default 1000, maximum 1000; not for \
            an event stream", minimum = 1),
        ("Last-Event-ID" = Option<String>, Header, description = "Event streams only: the `id` of the last received event"),
    ),
    responses(
        (status = 200, description = "The lines; an empty list if nothing was logged", content(
            (ProcessorLog = "application/json"),
            (String = "text/event-stream"),
        )),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn logs(
    State(state): State<AppState>,
    OpenEngine(engine): OpenEngine,
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let mut reader = Reader { processors, who, name, next: 0, dropped: 0 };
    if accepts(&headers, &[JSON, EVENT_STREAM])? == EVENT_STREAM {
        params.finish()?;
        reader.next = last_event(&headers, json_integer)?.map_or(0, |last| last + 1);
        return Ok(respond(state, Throttle::new(&engine, &reader.who), reader).await?);
    }
    let (from, limit) = page_params(&mut params)?;
    params.finish()?;
    let throttle = Throttle::admit(&engine, &reader.who, Quota::BytesOut)?;
    Ok(throttle.count_response(Json(reader.page(from, limit).await?).into_response()))
}

struct Reader {
    processors: Arc<ProcessorService>,
    who: Principal,
    name: ProcessorName,
    /// The number of the next line.
    next: u64,
    dropped: u64,
}

impl Reader {
    async fn page(&self, from: u64, lines_max: usize) -> Result<ProcessorLog, Problem> {
        let page = self.processors.processor_logs(&self.who, &self.name, from, lines_max).await.map_err(problem)?;
        let lines = page.lines.into_iter().map(|line| ProcessorLogLine {
            number: line.number,
            timestamp: line.time.0,
            level: log_level(line.level),
            message: line.message,
        });
        Ok(ProcessorLog { lines: lines.collect(), next: page.next, dropped: page.dropped })
    }
}

impl LogReader for Reader {
    const GREETING: &'static str = ": the log of a processor\n\n";

    async fn check(&self) -> Result<(), Problem> {
        self.page(0, 0).await.map(drop)
    }

    async fn read(&mut self, out: &mut String) -> Result<(), Problem> {
        let mut log = self.page(self.next, MODULE_LOG_LINES_MAX).await?;
        // If the broker has restarted since, its numbers begin at 0 again.
        if log.next < self.next {
            (log, self.dropped) = (self.page(0, MODULE_LOG_LINES_MAX).await?, 0);
        }
        write_dropped(out, &mut self.dropped, log.dropped);
        for line in &log.lines {
            write_event(out, None, Some(line.number.to_string()), line);
        }
        self.next = log.next;
        Ok(())
    }
}
