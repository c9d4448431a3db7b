//! The two calls of a worker: receive and acknowledge.

use axum::response::Response;
use http::HeaderMap;
use levada_api::{Acknowledge, Acknowledged, Effect, Receive, ReceivedRecords};
use levada_engine::QueueError;

use super::conversion::{acknowledgement, receipt_lists, receive_request};
use crate::problems::queues::problem_with_receipts;
use crate::request::{JsonBody, NoParams, OptionalJsonBody, QueuePath};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::options::{Endpoint, NoWriteOptions};
use crate::routes::read::params::form_of;
use crate::routes::read::{PieceWriter, received_json};
use crate::routes::throttle::ReadQuota;
use crate::state::EngineCall;

/// Receive records from a queue
///
/// Locks available records for this worker, and returns each with a `receipt`. If a lock expires before the worker
/// acknowledges the record, the record returns to the queue. A request holds no locks while it waits for records. With
/// `accept`, a single request acknowledges the previous records and receives the next ones.
#[utoipa::path(post, path = "/v1/queues/{queue}/receive", operation_id = "receive_records", tag = "Queues",
    request_body = Receive,
    responses(
        (status = 200, description = "The records, whose locks are stored durably; an empty list if none is available", body = ReceivedRecords),
        (status = 409, description = "`queue-conflict`: only Kafka clients use the queue; give it a topic with `PUT \
            /v1/queues/{queue}` first"),
        (status = 422, description = "`invalid-field`: a number is out of range, or a receipt is malformed or repeated"),
    ))]
pub(super) async fn receive(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    ReadQuota(throttle): ReadQuota,
    _: NoParams,
    headers: HeaderMap,
    OptionalJsonBody(body): OptionalJsonBody<Receive>,
) -> Result<Response, ProblemResponse> {
    let form = form_of(body.format);
    let has_accepts = !body.accept.is_empty();
    if has_accepts {
        Endpoint::Repeatable.check(&headers)?;
    }
    let received = engine.receive(&who, &name, receive_request(body)?).await.map_err(|error| {
        // These errors can also end the wait, which begins after the accepts are stored.
        let may_be_late = matches!(error, QueueError::Read(_) | QueueError::Denied(_) | QueueError::Group(_));
        let ProblemResponse(problem) = error.into();
        if has_accepts && may_be_late { problem.effect(Effect::Possible) } else { problem }
    })?;
    let records = PieceWriter::of_received(received.parts, form);
    Ok(throttle.count_response(received_json(records, &received.refused)?))
}

/// Acknowledge records received from a queue
///
/// `release` and `extend` work only while the worker holds the record's lock. `accept` and `reject` also work after the
/// lock has expired, until the queue redelivers the record or turns it into a dead letter. Repeating an accept or a
/// reject, or sending one for a record that is already finished, succeeds and has no effect.
#[utoipa::path(post, path = "/v1/queues/{queue}/acknowledge", operation_id = "acknowledge_records", tag = "Queues",
    request_body = Acknowledge,
    responses(
        (status = 200, description = "All receipts that are not in `refused` are acknowledged durably", body = Acknowledged),
        (status = 409, description = "`lock-lost`: all receipts are refused; `errors` has the reasons"),
        (status = 422, description = "`invalid-field`: a number is out of range, or a receipt is malformed or repeated"),
    ))]
pub(super) async fn acknowledge(
    EngineCall(engine, who): EngineCall,
    QueuePath(name): QueuePath,
    _: NoWriteOptions,
    JsonBody(body): JsonBody<Acknowledge>,
) -> Result<Json<Acknowledged>, ProblemResponse> {
    let refused = engine.acknowledge(&who, &name, acknowledgement(&body)?).await;
    let refused = refused.map_err(|error| problem_with_receipts(error, &receipt_lists(&body)))?;
    Ok(Json(Acknowledged { refused }))
}
