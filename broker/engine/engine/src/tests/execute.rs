//! Transactions of one request whose coordinator is lost.

use std::assert_matches;

use levada_coordinator::{Executing, TransactionHandle, TransactionStep};
use levada_engine_errors::TransactionError;
use levada_model::{Offset, Principal, Record};

use super::{create_topic, topic};
use crate::engine::Engine;
use crate::write::execute::{ExecuteRecord, ExecuteRequest, Execution};
use crate::write::produce::ProduceRecord;

async fn open() -> Engine {
    let engine = super::open();
    create_topic(&engine, &topic(), 1).await;
    engine
}

fn request(body: u8) -> ExecuteRequest {
    let record = Record { value: Some(vec![body].into()), ..Record::default() };
    let record = ProduceRecord { record, ..ProduceRecord::default() };
    let records = vec![ExecuteRecord { topic: topic(), record }];
    ExecuteRequest {
        records,
        group_offsets: None,
        key: Some(("k".to_owned(), [body; 32])),
        ..ExecuteRequest::default()
    }
}

/// A request whose coordinator is lost after the begin, before any record is stored.
async fn lost_after_its_begin(engine: &Engine, body: u8) -> (Execution, TransactionHandle) {
    let execution = engine.parts.executor.check(&Principal::anonymous(), request(body)).await.expect("accepted");
    let Executing::Begun(transaction) = execution.begin().await.expect("it begins") else { panic!("it is new") };
    let coordinator = execution.coordinator.here().expect("it is the only node");
    let breaks =
        tokio::spawn(
            async move { coordinator.step(|_, _, _| -> TransactionStep<()> { panic!("a planted bug") }).await },
        );
    assert!(breaks.await.expect_err("it panics").is_panic());
    (execution, transaction)
}

async fn end_offset(engine: &Engine) -> Offset {
    let described = engine.describe_topic(&Principal::anonymous(), &topic()).expect("it is there");
    described.partitions[0].high_watermark
}

#[tokio::test]
async fn a_request_whose_coordinator_is_lost_before_anything_is_stored_can_be_repeated() {
    let engine = open().await;
    let (execution, transaction) = lost_after_its_begin(&engine, 1).await;
    let failed = execution.write_and_end(transaction).await;
    assert_matches!(failed, Err(TransactionError::Loading));
    let again = engine.execute_transaction(&Principal::anonymous(), request(1)).await.expect("done");
    assert!(!again.duplicate);
}

#[tokio::test]
async fn a_late_request_from_before_a_load_does_not_join_the_next_one_with_its_key() {
    let engine = open().await;
    // The coordinator knows the key, but has no result for it.
    let execution = engine.parts.executor.check(&Principal::anonymous(), request(1)).await.expect("accepted");
    let Executing::Begun(first) = execution.begin().await.expect("it begins") else { panic!("it is new") };
    execution.abort(first).await;
    drop(execution);
    let (late, transaction) = lost_after_its_begin(&engine, 1).await;
    let other = engine.parts.executor.check(&Principal::anonymous(), request(2)).await.expect("accepted");
    let Executing::Begun(open) = other.begin().await.expect("it begins") else { panic!("it is new") };
    assert_ne!(open, transaction);
    let failed = late.write_and_end(transaction).await;
    assert_matches!(failed, Err(TransactionError::Loading));
    assert_eq!(end_offset(&engine).await, Offset(0), "none of its records is stored");
    other.write_and_end(open).await.expect("done");
}
