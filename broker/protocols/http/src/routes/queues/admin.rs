//! Queues as a whole: create, change, list, describe, pause, resume, reset and delete.

use http::StatusCode;
use levada_api::{PutQueue, Queue, QueueList, ResetQueue};
use levada_model::GroupName;

use crate::problems::topic_at;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, QueuePath, cut_page};
use crate::response::{Json, ProblemResponse};
use crate::routes::groups::group_start;
use crate::state::EngineCall;

/// Create a work queue (share group), or replace its settings
///
/// The start position of a new queue is resolved to offsets by the time this request returns. Dead letters go to the
/// topic `TOPIC.dead-letter`, unless `config` names another topic.
#[utoipa::path(put, path = "/v1/queues/{queue}", operation_id = "put_queue", tag = "Queues",
    request_body = PutQueue,
    responses(
        (status = 200, description = "The settings are replaced, and stored durably", body = Queue),
        (status = 201, description = "The new queue, which is stored durably", body = Queue),
        (status = 404, description = "`topic-not-found`"),
        (status = 409, description = "`queue-conflict`: the queue exists with a different `topic` or `order`; \
            `inconsistent-protocol`: the name belongs to a consumer group; `queues-full`"),
        (status = 422, description = "`invalid-field`, `unknown-config`, `invalid-config`"),
    ))]
pub(super) async fn put(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoParams,
    JsonBody(PutQueue { topic, config, start }): JsonBody<PutQueue>,
) -> Result<(StatusCode, Json<Queue>), ProblemResponse> {
    let topic = topic_at(&topic, "/topic")?;
    let put = levada_engine::PutQueue { topic, config, start: group_start(start) };
    let (is_new, queue) = engine.put_queue(&who, &name, put).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(queue)))
}

/// List queues, sorted by name
#[utoipa::path(get, path = "/v1/queues", operation_id = "list_queues", tag = "Queues",
    params(PageParams),
    responses((status = 200, description = "A page of queues, including the share groups of Kafka clients", body = QueueList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<QueueList>, ProblemResponse> {
    let page = Page::<GroupName>::read(&mut params)?;
    params.finish()?;
    // One more shows whether there is a next page.
    let mut queues = engine.list_queues(&who, page.after.as_ref(), page.limit + 1).await?;
    let next_cursor = cut_page(&mut queues, page.limit, |queue| queue.name.clone());
    Ok(Json(QueueList { queues, next_cursor }))
}

/// Describe a queue: its settings, its lag and its counts
#[utoipa::path(get, path = "/v1/queues/{queue}", operation_id = "describe_queue", tag = "Queues",
    responses((status = 200, description = "The queue", body = Queue)))]
pub(super) async fn describe(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoParams,
) -> Result<Json<Queue>, ProblemResponse> {
    Ok(Json(engine.describe_queue(&who, &name).await?))
}

/// Delete a queue
///
/// The queue's topic and its dead letters are kept.
#[utoipa::path(delete, path = "/v1/queues/{queue}", operation_id = "delete_queue", tag = "Queues",
    responses(
        (status = 204, description = "The queue is deleted durably"),
        (status = 409, description = "`queue-conflict`: the queue has a webhook, or an open transaction is accepting \
            some of its records; `group-not-empty`: Kafka clients are members"),
    ))]
pub(super) async fn delete(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.delete_queue(&who, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Pause a queue
///
/// A paused queue delivers no records to any kind of worker. Workers can still acknowledge the records that they have
/// already received.
#[utoipa::path(post, path = "/v1/queues/{queue}/pause", operation_id = "pause_queue", tag = "Queues",
    responses((status = 200, description = "The paused queue", body = Queue)))]
pub(super) async fn pause(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoParams,
) -> Result<Json<Queue>, ProblemResponse> {
    Ok(Json(engine.pause_queue(&who, &name, true).await?))
}

/// Resume a paused queue
#[utoipa::path(post, path = "/v1/queues/{queue}/resume", operation_id = "resume_queue", tag = "Queues",
    responses((status = 200, description = "The queue, which delivers again", body = Queue)))]
pub(super) async fn resume(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoParams,
) -> Result<Json<Queue>, ProblemResponse> {
    Ok(Json(engine.pause_queue(&who, &name, false).await?))
}

/// Reset a queue to a new start position
///
/// The queue forgets which records were accepted, locked or delayed, so it may redeliver or skip records. All receipts
/// become invalid.
#[utoipa::path(post, path = "/v1/queues/{queue}/reset", operation_id = "reset_queue", tag = "Queues",
    request_body = ResetQueue,
    responses(
        (status = 200, description = "The queue at its new start position, which is stored durably", body = Queue),
        (status = 409, description = "`queue-conflict`: an open transaction is accepting some of the queue's records; \
            `group-not-empty`: Kafka clients are members"),
        (status = 422, description = "`invalid-field`"),
    ))]
pub(super) async fn reset(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoParams,
    JsonBody(ResetQueue { start }): JsonBody<ResetQueue>,
) -> Result<Json<Queue>, ProblemResponse> {
    Ok(Json(engine.reset_queue(&who, &name, group_start(start)).await?))
}
