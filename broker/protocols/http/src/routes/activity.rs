//! What the broker does now: metric samples, the readers of topics, and the running queries.
//!
//! Not here: the totals for Prometheus (`cluster`).

mod cluster_sample;
mod readers;
mod sampler;

pub(crate) use sampler::take_samples;

use std::cmp::Reverse;
use std::iter::{once, successors};

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::join;
use futures_util::{StreamExt, stream};
use http::HeaderMap;
use levada_api::media::{EVENT_STREAM, JSON};
use levada_api::{Problem, RunningQueryList, SampleList};
use levada_engine::Engine;
use levada_model::{Principal, ordered};
use levada_sql::limits::SQL_LISTED_QUERIES_MAX;

use crate::openapi::{ApiRouter, operation};
use crate::other_nodes::{ReadQueries, ask_others};
use crate::problems::denied;
use crate::request::{Params, accepts, invalid_value, json_integer, last_event_id};
use crate::response::{Json, ProblemResponse, RETRY_MS, streamed, write_problem_event};
use crate::state::{AppState, BackendCall, EngineCall};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(readers::list))
        .route(operation!(list_queries))
        .require_json()
        .route(operation!(read_samples))
}

/// Read the metric samples of the last 15 minutes
///
/// The broker takes one sample per second. It keeps the samples in memory, so they are lost on a restart.
///
/// With `Accept: text/event-stream`, the broker sends the existing samples and then each new one as Server-Sent Events.
/// A sample is an unnamed event whose `data` is the sample and whose `id` is its time. `Last-Event-ID` takes precedence
/// over `after`. If the caller's credential expires or is revoked, or the caller loses the permission, the stream ends
/// with a `problem` event.
#[utoipa::path(get, path = "/v1/samples", operation_id = "read_samples", tag = "Cluster",
    params(
        ("after" = Option<u64>, Query, description = "Only samples with a later `time`. An event stream delivers all \
            new samples, even if `after` is in the future"),
        ("Last-Event-ID" = Option<String>, Header, description = "The `id` of the last received event"),
    ),
    responses(
        (status = 200, description = "The samples, oldest first", content(
            (SampleList = "application/json"),
            (String = "text/event-stream"),
        )),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
async fn read_samples(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let media = accepts(&headers, &[JSON, EVENT_STREAM])?;
    let after = last_event(&headers)?.or(params.time("after")?.map(|time| time.0.cast_unsigned())).unwrap_or(0);
    params.finish()?;
    engine.authorize_activity(&who).map_err(|error| denied(&error))?;
    let after = after.cast_signed().min(state.samples.newest_time());
    Ok(streamed(if media == JSON { list(state, after) } else { events(state, engine, who, after) }, media))
}

/// List the running queries
///
/// Lists the one-time (pull), push and live queries on all nodes, with their subscribers and their resource use. Runs
/// of the same SQL text are combined into one entry per principal and node. A query is listed only if the caller may
/// describe all of its topics. Persistent queries run as processors, so `GET /v1/processors` lists them instead.
#[utoipa::path(get, path = "/v1/queries", operation_id = "list_running_queries", tag = "SQL",
    responses((status = 200, description = "The queries", body = RunningQueryList)))]
async fn list_queries(
    BackendCall(backend, who): BackendCall,
    params: Params,
) -> Result<Json<RunningQueryList>, ProblemResponse> {
    params.finish()?;
    backend.engine.authorize_activity(&who).map_err(|error| denied(&error))?;
    let call = ReadQueries(who.clone());
    let ((mut queries, mut omitted), answers) = join(backend.queries.running(&who), ask_others(&backend, &call)).await;
    let mut missing_nodes = Vec::new();
    for (node, answer) in answers {
        match answer {
            Some((listed, others)) => {
                queries.extend(listed);
                omitted += others;
            }
            None => missing_nodes.push(node),
        }
    }
    ordered::sort_by_key(&mut queries, |query| Reverse(query.cpu_ms));
    omitted += queries.len().saturating_sub(SQL_LISTED_QUERIES_MAX) as u64;
    queries.truncate(SQL_LISTED_QUERIES_MAX);
    Ok(Json(RunningQueryList { queries, omitted, missing_nodes }))
}

fn last_event(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(text) = last_event_id(headers) else { return Ok(None) };
    json_integer(text).map(Some).ok_or_else(|| invalid_value("Last-Event-ID", "the time of a sample", text))
}

/// A [`SampleList`], which is read from the ring while the client receives it.
fn list(state: AppState, after: i64) -> Body {
    let samples = successors(state.samples.after(after), move |last| state.samples.after(last.time));
    let items = samples.enumerate().flat_map(|(index, sample)| [(index > 0).then(|| ",".into()), Some(sample.json)]);
    let pieces = once(Bytes::from("{\"samples\":[")).chain(items.flatten()).chain(once("]}\n".into()));
    Body::from_stream(stream::iter(pieces.map(Ok::<_, !>)))
}

fn events(state: AppState, engine: Engine, who: Principal, after: i64) -> Body {
    let events = stream::unfold(Some((state, engine, who, after)), |running| async move {
        let (state, engine, who, after) = running?;
        let check = &|| engine.authorize_activity(&who);
        let next = tokio::select! {
            biased;
            lost = engine.until_denied(&who, check) => Err(lost),
            () = state.closing() => return None,
            sample = state.samples.wait_after(after) => Ok(sample),
        };
        Some(match next {
            Ok(sample) => (sample.event, Some((state, engine, who, sample.time))),
            Err(lost) => {
                let mut event = Vec::new();
                write_problem_event(&mut event, &denied(&lost));
                event.push(b'\n');
                (event.into(), None)
            }
        })
    });
    let first = stream::iter([Bytes::from(format!("retry: {RETRY_MS}\n\n"))]);
    Body::from_stream(first.chain(events).map(Ok::<_, !>))
}
