//! An accept together with outputs, in a transaction of one request. Not here: one that stays open (`cluster`).

use std::assert_matches;

use levada_engine::{ExecuteRequest, TransactionError};
use serde_json::json;

use super::*;

#[track_caller]
fn queue_error<T: Debug>(result: Result<T, TransactionError>) -> Result<(), QueueError> {
    match result {
        Err(TransactionError::Queue(error)) => Err(error),
        other => panic!("{other:?}"),
    }
}

#[test]
fn outputs_are_stored_once_and_a_retry_with_its_key_gets_the_first_result() {
    with_queue(&[(LOCK_MS, "1000"), ("order", "key")], async |cluster, worker| {
        create(&worker.engine, "out", 1, &[]).await;
        send(&worker, "k=a b k=c").await;
        let jobs = expect(&worker, "a b").await;
        let first = worker.copy(&jobs, "out", Some("key")).await.expect("it is committed");
        assert_eq!(worker.describe().await.lag, 1);

        let worker = restart(cluster, &worker).await;
        let again = worker.copy(&jobs, "out", Some("key")).await.expect("the key is known");
        assert!(again.duplicate && again.records == first.records);
        assert_lock_lost(queue_error(worker.copy(&jobs, "out", None).await));
        pass(2 * SECOND).await;
        assert_eq!(worker.finish_all().await, ["c"]);

        worker.engine.delete_queue(&me(), &worker.queue).await.expect("no transaction is open");
        assert!(worker.copy(&jobs, "out", Some("key")).await.expect("the key is known").duplicate);
        let before = worker.engine.describe_topic(&me(), &name("out")).expect("it exists").partitions[0].high_watermark;
        assert_matches!(queue_error(worker.copy(&jobs, "out", None).await), Err(QueueError::NotFound(_)));
        let after = worker.engine.describe_topic(&me(), &name("out")).expect("it exists").partitions[0].high_watermark;
        assert_eq!(after, before, "without the queue, not even aborted records are stored");
        assert_eq!(stored(&worker.engine, "out").await, ["a", "b"]);
    });
}

#[test]
fn one_refused_or_finished_receipt_aborts_everything_and_the_other_receipts_stay_valid() {
    with_queue(&[], async |_, worker| {
        create(&worker.engine, "out", 1, &[]).await;
        send(&worker, "finished valid repeated").await;
        let jobs = expect(&worker, "finished valid repeated").await;
        worker.accept(&jobs[..1]).await;
        worker.release(&jobs[2..], Some(0)).await;
        expect(&worker, "repeated:2").await;
        for (pair, lost) in [(&jobs[..2], &jobs[0]), (&jobs[1..], &jobs[2])] {
            let result = queue_error(worker.copy(pair, "out", Some("key")).await);
            let Err(QueueError::LockLost { refused }) = result else { panic!("{result:?}") };
            assert_eq!(
                refused.iter().map(|refusal| refusal.receipt.clone()).collect::<Vec<_>>(),
                [lost.receipt.to_string()]
            );
        }
        let twice = [jobs[1].clone(), jobs[1].clone()];
        assert_matches!(queue_error(worker.copy(&twice, "out", None).await), Err(QueueError::Invalid(_)));
        worker.copy(&jobs[1..2], "out", Some("key")).await.expect("a failed request does not use its key");
        assert_eq!(stored(&worker.engine, "out").await, ["valid"]);
    });
}

#[test]
fn a_refused_output_leaves_the_record_locked_and_an_accept_needs_no_output() {
    with_queue(&[(LOCK_MS, "1000")], async |_, worker| {
        create(&worker.engine, "keyed", 1, &[("cleanup.policy", json!("compact"))]).await;
        send(&worker, "a").await;
        let jobs = expect(&worker, "a").await;
        assert_matches!(worker.copy(&jobs, "keyed", None).await, Err(TransactionError::Produce { .. }));
        let jobs = expect_after(&worker, SECOND, "a:2").await;

        let empty = worker.engine.execute_transaction(&me(), worker.execution(&[])).await;
        assert_matches!(queue_error(empty), Err(QueueError::Invalid(_)));
        let request = ExecuteRequest { key: Some(("key".to_owned(), [0; 32])), ..worker.execution(&jobs) };
        for is_repeat in [false, true] {
            let executed = worker.engine.execute_transaction(&me(), request.clone()).await.expect("it is committed");
            assert_eq!((executed.records.len(), executed.duplicate), (0, is_repeat));
        }
        assert_eq!(worker.describe().await.lag, 0);
    });
}

#[test]
fn of_two_requests_with_one_receipt_exactly_one_is_committed() {
    with_queue(&[], async |_, worker| {
        create(&worker.engine, "out", 1, &[]).await;
        send(&worker, "a").await;
        let jobs = expect(&worker, "a").await;
        let (first, second) = tokio::join!(worker.copy(&jobs, "out", None), worker.copy(&jobs, "out", None));
        assert!(first.is_ok() != second.is_ok(), "{first:?} {second:?}");
        assert_lock_lost(queue_error(first.and(second)));
        assert_eq!(stored(&worker.engine, "out").await, ["a"]);
    });
}
