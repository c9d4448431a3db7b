//! `POST /v1/producers`: ids for producers that number their records, and for producers of transactions.

use levada_api::{Producer, ProducerRequest};
use levada_model::TransactionalId;
use levada_model::limits::TRANSACTION_TIMEOUT_MS_DEFAULT;

use crate::problems::{self, invalid_field};
use crate::request::{JsonBody, NoParams};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// Create an idempotent or transactional producer
///
/// Returns a producer id and epoch. An idempotent producer numbers its records with the headers `Producer-Id`,
/// `Producer-Epoch` and `Producer-Sequence`. The broker then stores each request only once, even if the producer
/// retries it.
///
/// A producer with a transactional id can also begin transactions. Before this request returns, it fences all earlier
/// producers with that transactional id, and aborts their open transaction.
#[utoipa::path(
    post,
    path = "/v1/producers",
    operation_id = "create_producer",
    tag = "Produce",
    request_body = ProducerRequest,
    responses(
        (status = 200, description = "A producer id that has never been assigned before. With a transactional id, the \
            producer id and epoch for its next transaction", body = Producer),
        (status = 400, description = "The body is not JSON"),
        (status = 415, description = "The body has another media type"),
        (status = 422, description = "`invalid-field`: the transactional id is invalid or reserved for the broker, or \
            the timeout is out of range or was sent without a transactional id; `transactional-ids-full`: the broker \
            cannot store any more transactional ids (an unused id expires after 7 days)"),
    )
)]
pub(super) async fn create_producer(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<ProducerRequest>,
) -> Result<Json<Producer>, ProblemResponse> {
    let Some(id) = request.transactional_id else {
        if request.timeout_ms.is_some() {
            return Err(
                invalid_field("/timeout_ms", "it needs a transactional_id, since only transactions time out").into()
            );
        }
        let producer = engine.init_producer_with_fixed_epoch(&who).await;
        let (id, epoch) = producer.map_err(|error| problems::produce::problem(error, problems::produce::no_pointer))?;
        return Ok(Json(Producer { producer_id: id.0, producer_epoch: epoch.0 }));
    };
    let id = TransactionalId::try_from(id).map_err(|error| invalid_field("/transactional_id", error.to_string()))?;
    let timeout_ms =
        request.timeout_ms.unwrap_or(TRANSACTION_TIMEOUT_MS_DEFAULT.min(engine.transaction_timeout_ms_max()));
    let next = engine.init_transactional_producer(&who, &id, timeout_ms).await;
    Ok(Json(producer(next.map_err(problems::transactions::problem)?)))
}

/// A producer with the epoch of its next transaction.
pub(crate) fn producer(next: levada_engine::Producer) -> Producer {
    Producer { producer_id: next.id.0, producer_epoch: next.epoch.0 }
}
