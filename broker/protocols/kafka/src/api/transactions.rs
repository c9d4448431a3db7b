//! The requests of producers to the coordinator: InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.
//!
//! Clients that follow KIP-890 send only the first and the last one.

use levada_engine::{ProduceError, Producer, TopicPartition, TransactionError, TransactionOutcome};
use levada_model::{Operation, limits};
use uuid::Uuid;

use super::names::{code_of, find_partition, group_name, learn_topic, pair, transaction, transactional_id};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::transactions::TransactionCodes;
use crate::failure::{Failure, invalid};
use crate::messages::{add_offsets_to_txn, add_partitions_to_txn, end_txn, init_producer_id};

/// The first version of EndTxn that follows KIP-890.
const NEW_TRANSACTIONS_FROM: i16 = 5;

pub(super) async fn init_producer_id(
    call: &Call<'_>,
    request: init_producer_id::Request,
) -> init_producer_id::Response {
    let started = match &request.transactional_id {
        Some(id) => init_transactional(call, id, &request).await,
        None => init_idempotent(call).await,
    };
    let error_code = TransactionCodes::INIT.in_version(code_of(&started), call.version);
    let Producer { id, epoch } = started.unwrap_or(pair(-1, -1));
    init_producer_id::Response { error_code, producer_id: id.0, producer_epoch: epoch.0, ..Default::default() }
}

/// Adds all partitions or none.
pub(super) async fn add_partitions_to_txn(
    call: &Call<'_>,
    mut request: add_partitions_to_txn::Request,
) -> add_partitions_to_txn::Response {
    let mut found = Vec::new();
    let mut topics = Vec::new();
    for add_partitions_to_txn::Topic { name, partitions } in std::mem::take(&mut request.v3_and_below_topics) {
        let topic = learn_topic(call, Operation::Write, &name, Uuid::nil(), &partitions, |index| *index).await;
        let results = partitions.into_iter().map(|partition_index| {
            let partition = find_partition(call, Operation::Write, &topic, partition_index);
            found.push(partition.ok());
            add_partitions_to_txn::PartitionResult {
                partition_index,
                partition_error_code: partition.err().unwrap_or_default(),
            }
        });
        topics.push(add_partitions_to_txn::TopicResult { name, results_by_partition: results.collect() });
    }
    let code = match found.into_iter().collect::<Option<Vec<_>>>() {
        Some(partitions) => coordinator_code(call, &add_partitions(call, &request, &partitions).await),
        None => ErrorCode::OPERATION_NOT_ATTEMPTED,
    };
    let results = topics.iter_mut().flat_map(|topic| &mut topic.results_by_partition);
    results
        .filter(|result| result.partition_error_code == ErrorCode::NONE)
        .for_each(|result| result.partition_error_code = code);
    add_partitions_to_txn::Response { results_by_topic_v3_and_below: topics, ..Default::default() }
}

pub(super) async fn add_offsets_to_txn(
    call: &Call<'_>,
    request: add_offsets_to_txn::Request,
) -> add_offsets_to_txn::Response {
    let error_code = coordinator_code(call, &add_group(call, &request).await);
    add_offsets_to_txn::Response { error_code, ..Default::default() }
}

pub(super) async fn end_txn(call: &Call<'_>, request: end_txn::Request) -> end_txn::Response {
    let ended = end(call, &request).await;
    let error_code = coordinator_code(call, &ended);
    let Producer { id, epoch } = ended.unwrap_or(pair(-1, -1));
    end_txn::Response { error_code, producer_id: id.0, producer_epoch: epoch.0, ..Default::default() }
}

async fn init_idempotent(call: &Call<'_>) -> Result<Producer, Failure> {
    match call.engine.init_producer(call.who).await {
        Ok((id, epoch)) => Ok(Producer { id, epoch }),
        Err(ProduceError::Denied(error)) => Err(Failure::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, error)),
        // There is no coordinator to look up again, so the client must only retry.
        Err(error) => Err(Failure::new(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, error)),
    }
}

async fn init_transactional(
    call: &Call<'_>,
    id: &str,
    request: &init_producer_id::Request,
) -> Result<Producer, Failure> {
    let old = match (request.producer_id, request.producer_epoch) {
        (..0, _) => None,
        (id, epoch @ 0..) => Some(pair(id, epoch)),
        _ => return Err(invalid("a producer id needs an epoch")),
    };
    // Older admin clients fence producers with a timeout of 1 ms.
    let timeout_ms = u64::try_from(request.transaction_timeout_ms).ok().filter(|timeout_ms| *timeout_ms > 0);
    let timeout_ms = timeout_ms.map_or(0, |timeout_ms| timeout_ms.max(*limits::TRANSACTION_TIMEOUT_MS.start()));
    Ok(call.engine.init_kafka_producer(call.who, &transactional_id(id)?, timeout_ms, old).await?)
}

async fn add_partitions(
    call: &Call<'_>,
    request: &add_partitions_to_txn::Request,
    partitions: &[TopicPartition],
) -> Result<(), Failure> {
    let transaction = transaction(&request.v3_and_below_transactional_id, true)?;
    let pair = pair(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
    Ok(call.engine.add_kafka_partitions(call.who, &transaction, pair, partitions).await?)
}

async fn add_group(call: &Call<'_>, request: &add_offsets_to_txn::Request) -> Result<(), Failure> {
    let transaction = transaction(&request.transactional_id, true)?;
    let pair = pair(request.producer_id, request.producer_epoch);
    Ok(call.engine.add_kafka_group(call.who, &transaction, pair, &group_name(&request.group_id)?).await?)
}

async fn end(call: &Call<'_>, request: &end_txn::Request) -> Result<Producer, Failure> {
    let transaction = transaction(&request.transactional_id, call.version < NEW_TRANSACTIONS_FROM)?;
    let pair = pair(request.producer_id, request.producer_epoch);
    let outcome = if request.committed { TransactionOutcome::Commit } else { TransactionOutcome::Abort };
    call.engine.end_kafka_transaction(call.who, &transaction, pair, outcome).await.map_err(|error| match error {
        // An abort would not help the client.
        TransactionError::NotFound | TransactionError::Ended { outcome: TransactionOutcome::Commit } => {
            Failure::new(ErrorCode::INVALID_TXN_STATE, error)
        }
        error => error.into(),
    })
}

fn coordinator_code<T>(call: &Call<'_>, result: &Result<T, Failure>) -> ErrorCode {
    TransactionCodes::COORDINATOR.in_version(code_of(result), call.version)
}
