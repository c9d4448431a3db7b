//! Begin, commit, abort and list transactions.

use http::StatusCode;
use levada_api::{
    BeginTransaction, BegunTransaction, GroupPartition, OpenTransaction, Producer, TransactionList, TransactionState,
};
use levada_engine::{Engine, OpenTransactions, TransactionOutcome, TransactionView};
use levada_model::{Principal, ProducerEpoch, ProducerId, TransactionalId, ordered};

use crate::problems::transactions::problem;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, TransactionPath, next_cursor};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::producer;
use crate::state::EngineCall;

/// Begin a transaction
///
/// Get the producer id and epoch from `POST /v1/producers` with a transactional id, or from the response that ended the
/// previous transaction. Each epoch has one transaction, so repeating the request returns the same transaction.
#[utoipa::path(post, path = "/v1/transactions", operation_id = "begin_transaction", tag = "Transactions",
    request_body = BeginTransaction,
    responses(
        (status = 201, description = "The transaction has begun, and its timeout is running", body = BegunTransaction),
        (status = 403, description = "`producer-fenced`: a newer epoch was assigned, because the producer was started again or the transaction has ended"),
        (status = 409, description = "`concurrent-transactions`: this transaction, or the previous one, is being \
            committed or aborted; try again"),
        (status = 422, description = "`invalid-field`; `unknown-producer`: the producer has no transactional id"),
    ))]
pub(super) async fn begin(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(begin): JsonBody<BeginTransaction>,
) -> Result<(StatusCode, Json<BegunTransaction>), ProblemResponse> {
    let id = ProducerId(begin.producer_id);
    let epoch = ProducerEpoch(begin.producer_epoch);
    let transaction = engine.begin_transaction(&who, id, epoch).await.map_err(problem)?;
    Ok((StatusCode::CREATED, Json(BegunTransaction { transaction: transaction.to_string() })))
}

/// Commit a transaction
///
/// The request returns once the records and offsets are committed in all partitions. The response has the producer id
/// and epoch for the next transaction. Repeating the request returns the same response.
///
/// Readers see a partition's new records immediately, unless an earlier transaction on that partition is still open
/// (see `last_stable_offset`). In that case, they see them once that transaction ends.
#[utoipa::path(post, path = "/v1/transactions/{transaction}/commit", operation_id = "commit_transaction", tag = "Transactions",
    responses(
        (status = 200, description = "The transaction is committed durably", body = Producer),
        (status = 403, description = "`producer-fenced`: another producer with the same transactional id has aborted \
            the transaction"),
        (status = 409, description = "`transaction-ended`: the transaction was aborted by its producer, by an operator \
            or by its timeout"),
    ))]
pub(super) async fn commit(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    TransactionPath(transaction): TransactionPath,
) -> Result<Json<Producer>, ProblemResponse> {
    let next = engine.end_transaction(&who, transaction, TransactionOutcome::Commit).await.map_err(problem)?;
    Ok(Json(producer(next)))
}

/// Abort a transaction
///
/// The request returns once the transaction's records are hidden from readers, and readers no longer wait for the
/// transaction. The response has the producer id and epoch for the next transaction. Repeating the request returns the
/// same response.
///
/// An operator can abort any transaction with this request, using the id from `GET /v1/transactions`. The transaction's
/// producer then gets `transaction-ended`. It must send the abort too, and continue with the epoch in the response.
#[utoipa::path(post, path = "/v1/transactions/{transaction}/abort", operation_id = "abort_transaction", tag = "Transactions",
    responses(
        (status = 200, description = "The transaction is aborted durably", body = Producer),
        (status = 403, description = "`producer-fenced`: another producer with the same transactional id has aborted \
            the transaction"),
        (status = 409, description = "`transaction-ended`: the transaction has already been committed"),
    ))]
pub(super) async fn abort(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    TransactionPath(transaction): TransactionPath,
) -> Result<Json<Producer>, ProblemResponse> {
    let next = engine.end_transaction(&who, transaction, TransactionOutcome::Abort).await.map_err(problem)?;
    Ok(Json(producer(next)))
}

/// List transactions that are open or being completed, sorted by transactional id
///
/// Each entry has the transaction's first 100 partitions and the total number of its partitions. If a coordinator is
/// unavailable, its transactions are missing from the list, and `unread_coordinators` reports that. When the broker
/// restarts, it forgets transactions that have no records or offsets yet. The next request in such a transaction begins
/// it again.
#[utoipa::path(get, path = "/v1/transactions", operation_id = "list_transactions", tag = "Transactions",
    params(PageParams),
    responses((status = 200, description = "A page of transactions", body = TransactionList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<TransactionList>, ProblemResponse> {
    let Page { limit, after } = Page::<TransactionalId>::read(&mut params)?;
    params.finish()?;
    let OpenTransactions { transactions, next_after, unread } =
        engine.transactions(&who, after.as_ref(), limit).await.map_err(problem)?;
    let next_cursor = next_after.map(|id| next_cursor(id.as_str()));
    let transactions = transactions.into_iter().map(|view| open_transaction(&engine, &who, view)).collect();
    let unread_coordinators = (unread > 0).then_some(unread as u64);
    Ok(Json(TransactionList { transactions, next_cursor, unread_coordinators }))
}

fn open_transaction(engine: &Engine, who: &Principal, view: TransactionView) -> OpenTransaction {
    let is_cut = view.participants.partitions.len() < view.partition_count;
    let mut partitions: Vec<_> = view
        .participants
        .partitions
        .iter()
        .filter_map(|at| {
            let topic = engine.topic_name(who, at.topic)?.into();
            Some(GroupPartition { topic, partition: at.partition.0 })
        })
        .collect();
    ordered::sort(&mut partitions);
    OpenTransaction {
        transactional_id: view.transactional_id.into(),
        transaction: view.transaction.to_string(),
        producer_id: view.transaction.producer_id.0,
        producer_epoch: view.transaction.producer_epoch.0,
        state: match view.state {
            levada_engine::TransactionState::Ongoing => TransactionState::Ongoing,
            levada_engine::TransactionState::Prepared(TransactionOutcome::Commit) => TransactionState::Committing,
            levada_engine::TransactionState::Prepared(TransactionOutcome::Abort) => TransactionState::Aborting,
        },
        started_at: view.started_at.0,
        timeout_ms: view.timeout_ms,
        partitions,
        partition_count: is_cut.then_some(view.partition_count as u64),
        groups: view.participants.groups.into_iter().map(Into::into).collect(),
        unfinished: view.markers_missing.map(|count| count as u64),
    }
}
