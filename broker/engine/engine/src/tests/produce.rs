//! Errors of partitions for records of a transaction.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use levada_coordinator::{TransactionHandle, TransactionOutcome};
use levada_engine_errors::{StoreError, TransactionError};
use levada_log::AppendError;
use levada_model::{PartitionIndex, Principal, ProducerEpoch, TransactionalId};
use levada_partition::PartitionError;

use super::{create_topic, open, topic};
use crate::write::produce::{TransactionErrors, add_partitions};

/// The error of a partition that has seen a newer epoch of the transaction's producer.
fn fenced(transaction: TransactionHandle) -> Arc<StoreError> {
    let TransactionHandle { producer_id, producer_epoch: got, .. } = transaction;
    Arc::new(AppendError::ProducerFenced { producer_id, got, current: ProducerEpoch(9) }.into())
}

#[tokio::test]
async fn the_coordinator_explains_why_a_partition_fences_a_producer_and_no_other_error() {
    let engine = open();
    let who = Principal::anonymous();
    create_topic(&engine, &topic(), 1).await;
    let topic = engine.parts.context.catalog.get(&topic()).expect("it is there");
    let id = TransactionalId::new("one").expect("an id");
    let producer = engine.init_transactional_producer(&who, &id, 1_000).await.expect("it starts");
    let transaction = engine.begin_transaction(&who, producer.id, producer.epoch).await.expect("it begins");
    let transactions = &engine.parts.transactions;
    let partitions = BTreeSet::from([PartitionIndex(0)]);
    let open = add_partitions(transactions, &topic, transaction, partitions.clone()).await.expect("it is open");
    let ended = add_partitions(transactions, &topic, transaction, partitions).await.expect("it is open");
    let error = TransactionErrors::new(Some(open)).explain(fenced(transaction)).await;
    assert_matches!(
        *error,
        StoreError::Partition(PartitionError::Rejected(AppendError::ProducerFenced { .. })),
        "{error}"
    );
    engine.end_transaction(&who, transaction, TransactionOutcome::Abort).await.expect("it ends");
    let mut errors = TransactionErrors::new(Some(ended));
    let other = errors.explain(Arc::new(StoreError::Partition(PartitionError::Closing))).await;
    assert_matches!(*other, StoreError::Partition(PartitionError::Closing));
    for _ in 0..2 {
        let StoreError::Transaction(error) = &*errors.explain(fenced(transaction)).await else {
            panic!("it has ended")
        };
        assert_matches!(**error, TransactionError::Ended { outcome: TransactionOutcome::Abort }, "{error}");
    }
    let error = TransactionErrors::new(None).explain(fenced(transaction)).await;
    assert_matches!(*error, StoreError::Partition(PartitionError::Rejected(_)), "there is no transaction");
}
