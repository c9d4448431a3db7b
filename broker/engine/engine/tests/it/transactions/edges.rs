//! Isolation of transactions: their producer ids, and the effects of rejected requests.

use std::assert_matches;

use bytes::{Bytes, BytesMut};
use levada_coordinator::TransactionHandle;
use levada_engine::{Acks, BatchesRequest, EngineOptions, ProduceError, TransactionError};
use levada_harness::{Bench, START, create, record, to};
use levada_log::{BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Record};

use super::*;

/// A request of one built batch: of the transaction, or of this producer outside of any.
fn built(
    transaction: Option<TransactionHandle>,
    (id, epoch, sequence): (ProducerId, ProducerEpoch, i32),
) -> BatchesRequest {
    let producer = Some((id, epoch, Sequence(sequence)));
    let transactional = transaction.is_some();
    let mut builder = BatchBuilder::new(NewBatch { producer, transactional, ..NewBatch::default() }, 0);
    builder.push(START, &Record { value: Some(Bytes::from_static(b"built")), ..Record::default() });
    let batch = builder.finish().expect("it is built").stamp(Offset(0), LeaderEpoch(0));
    let bytes = BytesMut::from(&batch.bytes()[..]);
    BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction }
}

fn of(transaction: TransactionHandle) -> (ProducerId, ProducerEpoch, i32) {
    (transaction.producer_id, transaction.producer_epoch, 0)
}

/// A request with one record of the transaction.
fn of_transaction(transaction: TransactionHandle) -> ProduceRequest {
    ProduceRequest { once: Idempotence::Transaction { transaction, sequence: None }, ..request(vec![record("", "v")]) }
}

#[tokio::test]
async fn a_producer_of_transactions_writes_nothing_outside_of_them_and_others_begin_none() {
    let (bench, _) = Bench::sim();
    let mut engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let (plain, plain_epoch) = engine.init_producer(&me()).await.expect("an id");
    let mut one = Transactor::start(&engine, "one").await;
    let id = one.producer.id;
    let epoch = one.producer.epoch;
    assert!(id.0 < 1 << 53, "JSON holds it");
    for is_open in [false, true] {
        if is_open {
            one.send("t", vec![to(0, "a")]).await;
        }
        // The next sequence, and the highest epoch, which would fence the producer for ever.
        for (epoch, sequence) in [(epoch, i32::from(is_open)), (ProducerEpoch(i16::MAX), 0)] {
            let once = Idempotence::Producer { id, epoch, sequence: Sequence(sequence) };
            let refused = engine.produce(&me(), &name("t"), ProduceRequest { once, ..request(vec![to(0, "x")]) }).await;
            assert_matches!(refused, Err(ProduceError::UnknownProducer(of, _)) if of == id);
            let refused = engine.produce_batches(&me(), &name("t"), built(None, (id, epoch, sequence))).await;
            assert_matches!(refused, Err(ProduceError::Batch { .. }));
        }
    }
    one.end(COMMIT).await;
    drop(one);
    // The rule also applies after a restart.
    engine.close().await.expect("closed");
    engine = bench.open();
    let refused = engine.produce_batches(&me(), &name("t"), built(None, (id, ProducerEpoch(i16::MAX), 0))).await;
    assert_matches!(refused, Err(ProduceError::Batch { .. }));
    engine
        .produce_batches(&me(), &name("t"), built(None, (plain, plain_epoch, 0)))
        .await
        .expect("it is of no transaction");
    let begun = engine.begin_transaction(&me(), plain, plain_epoch).await;
    assert_matches!(begun, Err(TransactionError::UnknownProducer(..)));
    let mut one = Transactor::start(&engine, "one").await;
    one.send("t", vec![to(0, "b")]).await;
    one.end(COMMIT).await;
    assert_eq!(seen(&engine, "t", ReadCommitted).await, (owned(&["a", "built", "b"]), 5));
}

#[tokio::test]
async fn records_that_a_transaction_rejects_create_no_topic() {
    let (bench, _) = Bench::sim();
    let engine = Engine::open(EngineOptions { auto_create_topics: true, ..bench.options() }).expect("it opens");
    let mut one = Transactor::start(&engine, "one").await;
    let ended = one.begin().await;
    one.end(ABORT).await;
    let never = TransactionHandle { producer_id: ProducerId(ended.producer_id.0 + 1), ..ended };
    for transaction in [ended, never] {
        let produced = engine.produce(&me(), &name("t"), of_transaction(transaction)).await;
        let stored = engine.produce_batches(&me(), &name("t"), built(Some(transaction), of(transaction))).await;
        for result in [produced, stored] {
            let Err(ProduceError::Transaction(error)) = result else { panic!("{result:?}") };
            let is_reported = match *error {
                TransactionError::Ended { outcome } => outcome == ABORT && transaction == ended,
                TransactionError::NotFound => transaction == never,
                _ => false,
            };
            assert!(is_reported, "{error}");
        }
        assert!(engine.describe_topic(&me(), &name("t")).is_err(), "it was created");
    }
    let open = one.begin().await;
    engine.produce_batches(&me(), &name("t"), built(Some(open), of(open))).await.expect("this one is open");
    one.send("u", vec![record("", "v")]).await;
    one.end(COMMIT).await;
    assert_eq!(seen(&engine, "t", ReadCommitted).await, (owned(&["built"]), 2));
}
