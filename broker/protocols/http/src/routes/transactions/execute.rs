//! `POST /v1/transactions/execute`: a whole transaction in one request.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use levada_api::media::JSON;
use levada_api::{ExecuteBody, ExecuteIn, ExecutedRecord, ExecutedTransaction, Problem, parse_execute};
use levada_engine::{
    Acks, Encoding, ExecuteRecord, ExecuteRequest, Executed, Idempotence, TransactionAccept, TransactionError,
};
use levada_model::{GroupName, TopicName};
use sha2::{Digest, Sha256};

use super::offsets::offsets_request;
use crate::problems::queues::problem_with_receipts;
use crate::problems::transactions::{RequestOffsets, problem_with_offsets};
use crate::problems::{group_name, produce, topic_name};
use crate::request::{NoParams, content_type, read_json, unsupported_media_type};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::IDEMPOTENT_REPLAYED;
use crate::routes::produce::encoding::convert;
use crate::routes::produce::options::{Endpoint, WriteOptions};
use crate::routes::queues::receipts;
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};

/// JSON pointer to the offsets in the request.
const GROUP_OFFSETS: &str = "/group_offsets";
/// JSON pointer to the receipts in the request.
const RECEIPTS: &str = "/accept/receipts";

/// Execute a whole transaction in one request
///
/// Atomically writes records to any topics, commits a consumer group's offsets, and accepts records from a queue.
/// Readers see a partition's new records immediately, unless an earlier transaction on that partition is still open. In
/// that case, they see them once that transaction ends.
///
/// With an `Idempotency-Key`, a retry returns the first response and changes nothing. The broker keeps each response
/// for a day, within a total of 128 MiB, which holds about 100,000 short responses. Beyond that, it removes the oldest
/// responses early, and a retry of such a request is executed again.
#[utoipa::path(post, path = "/v1/transactions/execute", operation_id = "execute_transaction", tag = "Transactions",
    params(
        ("Idempotency-Key" = Option<String>, Header, description = "Execute the transaction only once, even if the \
            request is retried. See the operation's description for the limits", min_length = 1, max_length = 255),
    ),
    request_body = ExecuteBody,
    responses(
        (status = 200, description = "The transaction is committed durably, by this request or an earlier one (see \
            `Idempotent-Replayed`)", body = ExecutedTransaction,
            headers(("idempotent-replayed" = Option<String>, description = "`true` if this is the stored response to \
                an earlier request with the same key"))),
        (status = 403, description = "`internal-topic`: one of the topics is internal"),
        (status = 404, description = "`topic-not-found`; `queue-not-found`; `unknown-member`: join again"),
        (status = 409, description = "`partition-retiring`; `illegal-generation`: the member does not own the partitions; \
            `group-not-empty`: the group has members, and the request has no `member_id`; `lock-lost`: a receipt is refused, \
            or its record is finished"),
        (status = 422, description = "A record, an offset, a receipt or another field is invalid; `idempotency-key-reused`; \
            `transactional-ids-full`: the broker cannot remember another key"),
    ))]
pub(super) async fn execute(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let headers = request.headers();
    if content_type(headers).as_deref() != Some(JSON) {
        return Err(unsupported_media_type(headers, &[JSON]).into());
    }
    let options = WriteOptions::read(Endpoint::Execute, headers, Acks::All)?;

    let request = Throttle::admit_body(&engine, &who, request)?;
    let parsed = read_json(request, &state, move |body| {
        let parsed = parse_execute(body).map_err(produce::body)?;
        Ok((parsed, options.with_digest(|| Sha256::digest(body).into())))
    });
    let ((mut parsed, WriteOptions { once, trace, .. }), _held) = parsed.await?;
    let key = if let Idempotence::Key { key, body_digest } = once { Some((key, body_digest)) } else { None };
    parsed.records.iter_mut().for_each(|(_, sent)| trace.add_to(&mut sent.record));
    let group_offsets =
        parsed.group_offsets.as_ref().map(|offsets| offsets_request(offsets, GROUP_OFFSETS)).transpose()?;
    let group = group_offsets.as_ref().map(|offsets| offsets.group.clone());
    let sent_accept = parsed.accept.take();
    let accept = sent_accept.as_ref().map(accept_request).transpose()?;
    let mut encoding = Encoding::default();
    let records = records(parsed, &mut encoding)?;
    let request =
        ExecuteRequest { records, group_offsets, accept, key, encodings: encoding.records, is_erasure: false };
    let offsets = group.as_ref().map(|group| RequestOffsets { group, pointer: GROUP_OFFSETS });
    let executed = engine.execute_transaction(&who, request).await;
    let executed = executed.map_err(|error| match (error, &sent_accept) {
        (TransactionError::Queue(error), Some(sent)) => problem_with_receipts(error, &[(RECEIPTS, &sent.receipts)]),
        (error, _) => problem_with_offsets(error, offsets.as_ref()),
    });
    Ok(response(executed?))
}

fn accept_request(sent: &levada_api::TransactionAccept) -> Result<TransactionAccept, Problem> {
    let queue =
        GroupName::new(&sent.queue).map_err(|error| group_name(&error).at("/accept/queue", error.to_string()))?;
    Ok(TransactionAccept { queue, receipts: receipts(RECEIPTS, &sent.receipts)? })
}

/// Converts the records for the engine.
///
/// # Errors
/// All invalid names of topics.
fn records(parsed: ExecuteIn, encoding: &mut Encoding) -> Result<Vec<ExecuteRecord>, Problem> {
    let mut records = Vec::with_capacity(parsed.records.len());
    let mut invalid = Vec::new();
    for (index, (topic, sent)) in parsed.records.into_iter().enumerate() {
        match TopicName::new(&topic) {
            Ok(topic) => records.push(ExecuteRecord { topic, record: convert(index, sent, encoding) }),
            Err(error) => invalid.push((format!("/records/{index}/topic"), error)),
        }
    }
    match invalid.first() {
        None => Ok(records),
        Some((_, first)) => {
            let problem = topic_name(first);
            Err(problem.at_each(invalid.into_iter().map(|(pointer, error)| (pointer, error.to_string()))))
        }
    }
}

fn response(executed: Executed) -> Response {
    let records = executed.records.into_iter().map(|record| ExecutedRecord {
        topic: record.topic.into(),
        partition: record.placed.partition.0,
        offset: record.placed.offset.expect("committed records are stored").0,
        timestamp: record.placed.timestamp.0,
    });
    let mut response = Json(ExecutedTransaction { records: records.collect() }).into_response();
    if executed.duplicate {
        response.headers_mut().insert(IDEMPOTENT_REPLAYED, HeaderValue::from_static("true"));
    }
    response
}
