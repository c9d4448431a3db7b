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
use crate::routes::produce::options::NoWriteOptions;
use crate::state::{AppState, EngineCall};

/// Redrive dead letters (DLQ) to their queue or topic
///
/// A dead letter from a queue or webhook returns to that queue only, which requires `alter` on the queue. Any other
/// dead letter becomes a new record in its original topic, with the original key, value, headers and timestamp. The
/// header `redrive_count` counts how often the record has been redriven. A dead letter that holds a whole request to an
/// ingest endpoint (inlet) is processed again with the inlet's current definition and the caller's permissions. Dead
/// letters that arrive during a run are left for the next run.
///
/// Without `force`, the broker refuses a dead letter that would store a record a second time, or that could overwrite a
/// newer row of a table. Its outcome is then `refused`, with the reason, and its partition stops there. The response
/// lists the consumers that would see a record twice. With `force`, a redrive adds a warning to their stored results.
///
/// Any producer can forge the header `original_topic`, so without `to` the broker restricts the targets. A dead letter
/// in `T.dead-letter` can go only to the topic `T`. A dead letter in a processor's own dead-letter topic can go only to
/// a source of that processor, and only if the processor's owner may write to that source. All other dead letters are
/// skipped.
///
/// One request handles at most 1,000 dead letters, and runs for up to about `wait_ms`. If the response's `remaining` is
/// not empty, send it in the next request to continue the run. It is safe to repeat a request: within a day, no dead
/// letter is stored twice.
///
/// The broker records its progress as the committed offsets of the group `redrive.TOPIC`. The dead letters below these
/// offsets have been redriven or skipped, and the next run begins there.
#[utoipa::path(post, path = "/v1/topics/{topic}/redrive", operation_id = "redrive_dead_letters", tag = "Topics",
    request_body = Redrive,
    params(("topic" = String, Path, description = "The dead-letter topic")),
    responses(
        (status = 200, description = "What happened to each dead letter, and what remains", body = RedriveReport),
        (status = 409, description = "`group-not-empty`: the group `redrive.TOPIC` has members"),
        (status = 422, description = "`invalid-field`, which includes a missing `from` or `to` where one is required"),
    ))]
pub(super) async fn redrive(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    _: NoWriteOptions,
    JsonBody(request): JsonBody<Redrive>,
) -> Result<Json<RedriveReport>, ProblemResponse> {
    Ok(Json(engine.redrive::<ProblemResponse>(&who, &topic, engine_request(request)?, Some(&state)).await?))
}

/// Accept the duplicates from a redrive, and clear their warning
///
/// A redrive marks the topic that receives a record for the second time, and every stored result that counts the record
/// twice. Readers of a marked topic get a warning. This request clears the mark from one topic, and changes no rows.
#[utoipa::path(post, path = "/v1/topics/{topic}/accept-repeats", operation_id = "accept_repeats", tag = "Topics",
    params(("topic" = String, Path, description = "The topic of the stored result, or the topic that contains both \
        copies of the record")),
    responses((status = 204, description = "The topic has no warning about duplicates")))]
pub(super) async fn accept_repeats(
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.accept_repeats(&who, &topic).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn engine_request(request: Redrive) -> Result<levada_engine::Redrive, Problem> {
    if request.to_queue && (request.to.is_some() || request.force) {
        let field = if request.force { "force" } else { "to" };
        let detail = format!("to_queue allows no other target and no duplicate: remove {field} or to_queue");
        return Err(invalid_field(format!("/{field}"), detail));
    }
    let to = request.to.as_deref().map(TopicName::new).transpose();
    let wait_ms = request.wait_ms.unwrap_or(limits::REDRIVE_WAIT_MS_DEFAULT).min(limits::READ_WAIT_MS_MAX);
    Ok(levada_engine::Redrive {
        max: request.max.unwrap_or(u64::MAX),
        rate: request.rate,
        max_redrives: request.max_redrives.unwrap_or(limits::REDRIVES_DEFAULT),
        to: to.map_err(|error| invalid_field("/to", error.to_string()))?,
        force: request.force,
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
