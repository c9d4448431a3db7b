//! `POST …/redrive`: sends dead letters back to the topics that they come from. Also accepts what that has doubled.

use std::time::Duration;

use axum::extract::State;
use http::StatusCode;
use levada_api::{GroupStart, Problem, Redrive, RedriveReport};
use levada_engine::StartPosition;
use levada_model::{Timestamp, TopicName, limits};

use crate::problems::invalid_field;
use crate::request::{JsonBody, NoParams, TopicPath};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, Caller, OpenEngine};

/// Send dead letters back
///
/// Each dead letter of this topic becomes a new record of its original topic, with the original key, value, headers and
/// timestamp. Its header `redrive_count` counts how often it was sent back. Dead letters that arrive during a run wait
/// for the next run.
///
/// All other readers of that topic then get the record twice. The response names them, also that of a dry run, and
/// their stored results are marked. With `to_queue`, the dead letter of a queue or webhook returns to that queue alone,
/// which needs the permission to alter the queue. A dead letter that is a whole request to an inlet passes through the
/// inlet's present document, with your permissions.
///
/// Every writer of the topic can write the header `original_topic`. So without `to`, a dead letter in `T.dead-letter`
/// goes only to T. One in a topic that a processor names goes only to a source of that processor to which its owner may
/// write. Others are skipped.
///
/// A request handles at most 1,000 dead letters, for about `wait_ms`. While `remaining` of the response is not empty,
/// send it with the next request. A request is safe to repeat: within a day, no dead letter is stored twice.
///
/// The committed offsets of the group `redrive.TOPIC` keep the progress: the dead letters below them were sent or
/// skipped, and the next run begins there.
#[utoipa::path(post, path = "/v1/topics/{topic}/redrive", operation_id = "redrive_dead_letters", tag = "Topics",
    request_body = Redrive,
    params(("topic" = String, Path, description = "The topic of the dead letters")),
    responses(
        (status = 200, description = "What happened to each dead letter, and what remains", body = RedriveReport),
        (status = 404, description = "`topic-not-found`"),
        (status = 409, description = "`group-not-empty`: the group `redrive.TOPIC` has members"),
        (status = 422, description = "`invalid-field`, also if `from` or `to` is required and absent"),
    ))]
pub(super) async fn redrive(
    State(state): State<AppState>,
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    TopicPath(topic): TopicPath,
    _: NoParams,
    JsonBody(request): JsonBody<Redrive>,
) -> Result<Json<RedriveReport>, ProblemResponse> {
    Ok(Json(engine.redrive::<ProblemResponse>(&who, &topic, engine_request(request)?, Some(&state)).await?))
}

/// Accept that a result counts redriven records twice
///
/// A redrive leaves a flaw in the topic that gets a record twice, and in the stored results that count it. Their
/// readers are warned. This removes the flaw from one topic. No row changes.
#[utoipa::path(post, path = "/v1/topics/{topic}/accept-repeats", operation_id = "accept_repeats", tag = "Topics",
    params(("topic" = String, Path, description = "The topic of the result, or the one with both copies")),
    responses(
        (status = 204, description = "The result has no such flaw"),
        (status = 404, description = "`topic-not-found`"),
    ))]
pub(super) async fn accept_repeats(
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    TopicPath(topic): TopicPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.accept_repeats(&who, &topic).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn engine_request(request: Redrive) -> Result<levada_engine::Redrive, Problem> {
    let to = request.to.as_deref().map(TopicName::new).transpose();
    let wait_ms = request.wait_ms.unwrap_or(limits::REDRIVE_WAIT_MS_DEFAULT).min(limits::READ_WAIT_MS_MAX);
    Ok(levada_engine::Redrive {
        max: request.max.unwrap_or(u64::MAX),
        rate: request.rate,
        max_redrives: request.max_redrives.unwrap_or(limits::REDRIVES_DEFAULT),
        to: to.map_err(|error| invalid_field("/to", error.to_string()))?,
        to_queue: request.to_queue,
        from: request.from.map(|from| match from {
            GroupStart::Earliest => StartPosition::Earliest,
            GroupStart::Latest => StartPosition::Latest,
            GroupStart::Time(time) => StartPosition::Time(Timestamp(time)),
        }),
        dry_run: request.dry_run,
        wait: Duration::from_millis(wait_ms),
        remaining: request.remaining.unwrap_or_default(),
    })
}
