//! Producers and transactions for operators: DescribeProducers, DescribeTransactions and ListTransactions.

use std::collections::BTreeSet;

use levada_engine::{TransactionOutcome, TransactionState, TransactionalIdView, select_by_pattern};
use levada_model::CollectTree;
use tokio::task::coop::consume_budget;

use super::brokers::{Brokers, CoordinatorKey};
use super::names::{code_of, distinct, transactional_id};
use crate::call::{Call, partition_index, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, read_code};
use crate::messages::{describe_producers, describe_transactions, list_transactions};

/// Kafka's states of a transactional id. The last two never occur here.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

pub(super) async fn describe_producers(
    call: &Call<'_>,
    request: describe_producers::Request,
) -> describe_producers::Response {
    let mut response = describe_producers::Response::default();
    let mut seen = BTreeSet::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for &partition_index in &topic.partition_indexes {
            consume_budget().await;
            if seen.insert((&topic.name, partition_index)) {
                let producers = producers(call, &topic.name, partition_index).await;
                partitions.push(describe_producers::PartitionResponse {
                    partition_index,
                    error_code: producers.as_ref().err().copied().unwrap_or_default(),
                    error_message: None,
                    active_producers: producers.unwrap_or_default(),
                });
            }
        }
        response.topics.push(describe_producers::TopicResponse { name: topic.name.clone(), partitions });
    }
    response
}

pub(super) async fn describe_transactions(
    call: &Call<'_>,
    request: describe_transactions::Request,
) -> describe_transactions::Response {
    let mut response = describe_transactions::Response::default();
    for transactional_id in distinct(request.transactional_ids) {
        let described = describe(call, &transactional_id).await;
        let error_code = code_of(&described);
        response.transaction_states.push(describe_transactions::TransactionState {
            error_code,
            transactional_id,
            ..described.unwrap_or_default()
        });
    }
    response
}

pub(super) async fn list_transactions(
    call: &Call<'_>,
    request: list_transactions::Request,
) -> list_transactions::Response {
    let ids = list(call, request.duration_filter, request.transactional_id_pattern).await;
    let error_code = code_of(&ids);
    let states: BTreeSet<_> = request.state_filters.into_iter().collect_tree();
    let producers: BTreeSet<_> = request.producer_id_filters.into_iter().collect_tree();
    let transaction_states = ids
        .into_iter()
        .flatten()
        .filter(|view| states.is_empty() || states.contains(state_name(view)))
        .filter(|view| producers.is_empty() || producers.contains(&view.producer.id.0))
        .map(|view| list_transactions::TransactionState {
            transaction_state: state_name(&view).to_owned(),
            producer_id: view.producer.id.0,
            transactional_id: view.id.into(),
        })
        .collect();
    let unknown_state_filters = states.into_iter().filter(|state| !STATES.contains(&state.as_str())).collect();
    list_transactions::Response { error_code, unknown_state_filters, transaction_states, ..Default::default() }
}

async fn producers(
    call: &Call<'_>,
    topic: &str,
    partition: i32,
) -> Result<Vec<describe_producers::ProducerState>, ErrorCode> {
    let topic = topic_name(topic).map_err(|failure| failure.code)?;
    let states = call.engine.describe_producers(call.who, &topic, partition_index(partition)).await;
    let states = states.map_err(|error| read_code(&error.into()))?;
    let states = states.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let states = states.into_iter().map(|state| describe_producers::ProducerState {
        producer_id: state.producer_id.0,
        producer_epoch: state.producer_epoch.0.into(),
        last_sequence: state.last_sequence.map_or(-1, |sequence| sequence.0),
        last_timestamp: state.last_append.0,
        coordinator_epoch: state.coordinator_epoch.map_or(-1, |epoch| epoch.0),
        current_txn_start_offset: state.open_since.map_or(-1, |offset| offset.0.cast_signed()),
    });
    Ok(states.collect())
}

async fn describe(call: &Call<'_>, id: &str) -> Result<describe_transactions::TransactionState, Failure> {
    let view = call.engine.describe_transactional_id(call.who, &transactional_id(id)?).await?;
    let view = view.ok_or_else(|| Failure::new(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, "there is no such id"))?;
    let partitions: Vec<_> = view.open.iter().flat_map(|open| &open.participants.partitions).collect();
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|of_topic| {
        Some(describe_transactions::TopicData {
            topic: call.topic("", of_topic[0].topic.0).ok()?.into(),
            partitions: of_topic.iter().map(|at| at.partition.0.cast_signed()).collect(),
        })
    });
    Ok(describe_transactions::TransactionState {
        transaction_state: state_name(&view).to_owned(),
        transaction_timeout_ms: view.timeout_ms.try_into().unwrap_or(i32::MAX),
        transaction_start_time_ms: view.open.as_ref().map_or(-1, |open| open.started_at.0),
        producer_id: view.producer.id.0,
        producer_epoch: view.producer.epoch.0,
        topics: topics.collect(),
        ..Default::default()
    })
}

async fn list(call: &Call<'_>, open_ms: i64, pattern: Option<String>) -> Result<Vec<TransactionalIdView>, Failure> {
    let ids = call.engine.list_transactional_ids(call.who, open_ms.try_into().ok()).await?;
    let ids = Brokers::coordinated_here(call, ids, |view| CoordinatorKey::TransactionalId(view.id.as_str())).await?;
    let Some(pattern) = pattern.filter(|pattern| !pattern.is_empty()) else { return Ok(ids) };
    let selected = select_by_pattern(call.who, pattern, ids, |view| view.id.as_str()).await;
    selected.map_err(|error| Failure::new(ErrorCode::INVALID_REGULAR_EXPRESSION, error))
}

fn state_name(view: &TransactionalIdView) -> &'static str {
    match (view.open.as_ref().map(|open| open.state), view.last_outcome) {
        (Some(TransactionState::Ongoing), _) => "Ongoing",
        (Some(TransactionState::Prepared(TransactionOutcome::Commit)), _) => "PrepareCommit",
        (Some(TransactionState::Prepared(TransactionOutcome::Abort)), _) => "PrepareAbort",
        (None, Some(TransactionOutcome::Commit)) => "CompleteCommit",
        (None, Some(TransactionOutcome::Abort)) => "CompleteAbort",
        (None, None) => "Empty",
    }
}
