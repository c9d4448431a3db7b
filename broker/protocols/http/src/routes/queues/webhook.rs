//! The webhook of a queue. Not here: its checks and its requests (`levada_webhooks`).

use axum::extract::{Request, State};
use http::StatusCode;
use levada_api::{PutWebhook, Webhook};

use crate::backend::Backend;
use crate::request::{NoParams, QueuePath, read_object};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, BackendCall};

/// Create or replace the outgoing webhook of a queue
///
/// The broker posts each record to the URL, signed according to the Standard Webhooks specification. A 2xx status
/// accepts the record, 410 pauses the queue, and any other result releases the record for a retry.
///
/// The broker calls only the addresses that `--webhook-allow` lists. A webhook with a `reply_topic` stores the
/// responses, and calls only the addresses that `--webhook-reply-allow` lists.
#[utoipa::path(put, path = "/v1/queues/{queue}/webhook", operation_id = "put_webhook", tag = "Queues",
    request_body = PutWebhook,
    responses(
        (status = 200, description = "The webhook is replaced, and stored durably", body = Webhook),
        (status = 201, description = "The new webhook, which is stored durably. If the request had no `secret`, only \
            this response contains the generated secret", body = Webhook),
        (status = 404, description = "`queue-not-found`"),
        (status = 409, description = "`queue-conflict`: only Kafka clients use the queue; `queues-full`: there are too many webhooks"),
        (status = 422, description = "`address-not-allowed`; `invalid-field`, such as a URL with credentials, a header that the \
            broker sets itself, or an invalid step"),
    ))]
pub(super) async fn put(
    BackendCall(Backend { webhooks, .. }, who): BackendCall,
    QueuePath(name): QueuePath,
    _: NoParams,
    State(state): State<AppState>,
    request: Request,
) -> Result<(StatusCode, Json<Webhook>), ProblemResponse> {
    let document = read_object(request, &state, PutWebhook::from_body).await?;
    let (webhook, is_new) = webhooks.put_webhook(&who, &name, document).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(webhook)))
}

/// Describe the webhook of a queue, with its last error
#[utoipa::path(get, path = "/v1/queues/{queue}/webhook", operation_id = "describe_webhook", tag = "Queues",
    responses(
        (status = 200, description = "The webhook, without its secret and its headers", body = Webhook),
        (status = 404, description = "`queue-not-found`, `webhook-not-found`"),
    ))]
pub(super) async fn describe(
    BackendCall(Backend { webhooks, .. }, who): BackendCall,
    QueuePath(name): QueuePath,
    _: NoParams,
) -> Result<Json<Webhook>, ProblemResponse> {
    Ok(Json(webhooks.webhook(&who, &name).await?))
}

/// Delete the webhook of a queue
///
/// The queue keeps its records, and other workers can receive them.
#[utoipa::path(delete, path = "/v1/queues/{queue}/webhook", operation_id = "delete_webhook", tag = "Queues",
    responses(
        (status = 204, description = "The webhook is deleted durably"),
        (status = 404, description = "`queue-not-found`, `webhook-not-found`"),
    ))]
pub(super) async fn delete(
    BackendCall(Backend { webhooks, .. }, who): BackendCall,
    QueuePath(name): QueuePath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    webhooks.delete_webhook(&who, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}
