//! The log of a module, also as an event stream without an end, and its statistics.

use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::HeaderMap;
use levada_access::Quota;
use levada_api::media::{EVENT_STREAM, JSON};
use levada_api::{ModuleLog, ModuleStats, Problem};
use levada_engine::ModuleError;
use levada_model::limits::MODULE_LOG_LINES_MAX;
use levada_model::{ModuleName, ModuleRef, Principal};

use super::conversion::log_line;
use crate::backend::Backend;
use crate::problems::modules::problem;
use crate::request::{ModulePath, Params, accepts, digits};
use crate::response::{Json, ProblemResponse};
use crate::routes::log_stream::{LogReader, last_event, page_params, respond, write_dropped, write_event};
use crate::routes::throttle::Throttle;
use crate::state::{AppState, BackendCall};

/// Read a module's log
///
/// The broker keeps the newest 1,000 lines of each version in memory, and loses them on a restart.
///
/// With `Accept: text/event-stream`, the response is an endless stream, which switches to another version's log when
/// that version becomes active. Each line is an unnamed event whose `data` is the line and whose `id` is its position,
/// for use in `Last-Event-ID`. The named events are `dropped` (lines that were removed), `heartbeat` and `problem`,
/// which ends the stream.
#[utoipa::path(get, path = "/v1/modules/{module}/logs", operation_id = "read_module_logs", tag = "Modules",
    params(
        ("version" = Option<u32>, Query, description = "The version; default: the active one", minimum = 1),
        ("from" = Option<u64>, Query, description = "The number of the first line; default 0; not for an event stream"),
        ("limit" = Option<u64>, Query, description = "The maximum number of lines; default 1000, maximum 1000; not for \
            an event stream", minimum = 1),
        ("Last-Event-ID" = Option<String>, Header, description = "Event streams only: the `id` of the last received event"),
    ),
    responses(
        (status = 200, description = "The lines; an empty list if nothing was logged", content(
            (ModuleLog = "application/json"),
            (String = "text/event-stream"),
        )),
        (status = 404, description = "`module-not-found`: the module or version does not exist"),
        (status = 409, description = "`modules-off`"),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn logs(
    State(state): State<AppState>,
    BackendCall(backend, who): BackendCall,
    ModulePath(name): ModulePath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let is_stream = accepts(&headers, &[JSON, EVENT_STREAM])? == EVENT_STREAM;
    let version = version(&mut params)?;
    let mut reader = Reader { backend, who, name, version, position: None, dropped: 0 };
    if is_stream {
        params.finish()?;
        reader.position = last_event(&headers, position_after)?;
        let throttle = Throttle::new(&reader.backend.engine, &reader.who);
        return Ok(respond(state, throttle, reader).await?);
    }
    let (from, limit) = page_params(&mut params)?;
    params.finish()?;
    let throttle = Throttle::admit(&reader.backend.engine, &reader.who, Quota::BytesOut)?;
    let page = reader.page(version, from, limit).await.map_err(problem)?;
    Ok(throttle.count_response(Json(page).into_response()))
}

/// Read a module's statistics
///
/// The statistics cover one version, from the time when that version was loaded.
#[utoipa::path(get, path = "/v1/modules/{module}/stats", operation_id = "read_module_stats", tag = "Modules",
    params(("version" = Option<u32>, Query, description = "The version; default: the active one", minimum = 1)),
    responses(
        (status = 200, description = "The statistics", body = ModuleStats),
        (status = 404, description = "`module-not-found`: the module or version does not exist"),
        (status = 409, description = "`modules-off`"),
    ))]
pub(super) async fn stats(
    BackendCall(backend, who): BackendCall,
    ModulePath(name): ModulePath,
    mut params: Params,
) -> Result<Json<ModuleStats>, ProblemResponse> {
    let version = version(&mut params)?;
    params.finish()?;
    let version = resolve(&backend, &who, &name, version).await.map_err(problem)?;
    let module = ModuleRef { name, version: Some(version) };
    let stats = backend.processors.module_stats(&who, &module).await.map_err(problem)?;
    Ok(Json(ModuleStats {
        version,
        calls: stats.calls,
        records: stats.records,
        cpu_us: whole_us(stats.cpu),
        call_p99_us: whole_us(stats.call_p99),
        memory_peak_bytes: stats.memory_peak_bytes,
        traps: stats.traps,
        deadlines: stats.deadlines,
        refused_answers: stats.refused_answers,
        errors: stats.errors,
        fallbacks: stats.fallbacks,
        instances: stats.instances,
        counters: stats.counters,
        counters_dropped: stats.counters_dropped,
    }))
}

fn whole_us(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn version(params: &mut Params) -> Result<Option<u32>, Problem> {
    params.value("version", |text| digits(text).filter(|version| *version > 0).ok_or("a number of 1 or more"))
}

/// The requested version, or else the active one.
async fn resolve(
    backend: &Backend,
    who: &Principal,
    name: &ModuleName,
    version: Option<u32>,
) -> Result<u32, ModuleError> {
    let active = backend.engine.module(who, name).await?.active_version;
    Ok(version.unwrap_or(active))
}

/// The position of an event stream: a version, and the number of its next line.
type Position = Option<(u32, u64)>;

/// The position after the event with this id.
fn position_after(id: &str) -> Position {
    let (version, line) = id.split_once('.')?;
    Some((digits(version)?, digits::<u64>(line)?.saturating_add(1)))
}

struct Reader {
    backend: Backend,
    who: Principal,
    name: ModuleName,
    version: Option<u32>,
    position: Position,
    dropped: u64,
}

impl LogReader for Reader {
    const GREETING: &'static str = ": the log of a module\n\n";

    async fn check(&self) -> Result<(), Problem> {
        self.page(self.version, 0, 0).await.map(drop).map_err(problem)
    }

    async fn read(&mut self, out: &mut String) -> Result<(), Problem> {
        self.read_new(out).await.map_err(problem)
    }
}

impl Reader {
    async fn page(&self, version: Option<u32>, from: u64, lines_max: usize) -> Result<ModuleLog, ModuleError> {
        let version = resolve(&self.backend, &self.who, &self.name, version).await?;
        let module = ModuleRef { name: self.name.clone(), version: Some(version) };
        let page = self.backend.processors.module_logs(&self.who, &module, from, lines_max).await?;
        let lines = page.lines.into_iter().map(|line| log_line(version, line)).collect();
        Ok(ModuleLog { version, lines, next: page.next, dropped: page.dropped })
    }

    async fn read_new(&mut self, out: &mut String) -> Result<(), ModuleError> {
        let version = resolve(&self.backend, &self.who, &self.name, self.version).await?;
        let from = match self.position {
            Some((of, next)) if of == version => next,
            before => {
                // Another version was active until now, and may have logged since the last read.
                if let Some((of, next)) = before {
                    self.read_rest(of, next, out).await;
                }
                self.dropped = 0;
                0
            }
        };
        let mut log = self.page(Some(version), from, MODULE_LOG_LINES_MAX).await?;
        // If the broker has restarted since, its numbers begin at 0 again.
        if log.next < from {
            log = self.page(Some(version), 0, MODULE_LOG_LINES_MAX).await?;
            self.dropped = 0;
        }
        write_dropped(out, &mut self.dropped, log.dropped);
        write_lines(out, &log);
        self.position = Some((version, log.next));
        Ok(())
    }

    /// Writes the remaining lines of a version that was active before, if they can still be read.
    async fn read_rest(&mut self, version: u32, next: u64, out: &mut String) {
        match self.page(Some(version), next, MODULE_LOG_LINES_MAX).await {
            Ok(log) => {
                // Not if the broker has restarted since, and its numbers began at 0 again.
                if log.next >= next {
                    write_dropped(out, &mut self.dropped, log.dropped);
                }
                write_lines(out, &log);
            }
            Err(error) => {
                tracing::debug!(module = %self.name, version, %error, "the rest of a module's log cannot be read");
            }
        }
    }
}

fn write_lines(out: &mut String, log: &ModuleLog) {
    for line in &log.lines {
        write_event(out, None, Some(format!("{}.{}", log.version, line.number)), line);
    }
}
