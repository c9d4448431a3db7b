//! The producer: batches, retries, and the result of each record.

use std::time::Duration;

use levada_api::{Effect, ErrorCode, Placed, Placement, Problem};
use levada_client::{Client, NewRecord, Producer, ProducerOptions};

use crate::fake_server::{FakeServer, Reply, Request};

/// Stores each record at the offset that is its value.
fn store(request: &Request) -> Reply {
    let records: Vec<_> = request
        .values()
        .into_iter()
        .map(|value| format!(r#"{{"partition":0,"offset":{value},"timestamp":5}}"#))
        .collect();
    Reply::json(format!(r#"{{"records":[{}]}}"#, records.join(",")))
}

fn producer(server: &FakeServer, options: ProducerOptions) -> Producer {
    Producer::new(Client::new(&server.url).expect("a valid address"), "t", options)
}

/// Waits until the batch is full, even on a slow machine.
fn patient(batch_records: usize) -> ProducerOptions {
    ProducerOptions { linger: Duration::from_secs(3600), batch_records, ..ProducerOptions::default() }
}

fn numbered(number: u64) -> NewRecord {
    NewRecord::json(number.to_string()).expect("a number is JSON")
}

#[tokio::test]
async fn without_linger_every_record_is_a_request() {
    let server = FakeServer::new(vec![], store).await;
    let producer = producer(&server, ProducerOptions { linger: Duration::ZERO, ..patient(100) });
    for number in 0..5 {
        producer.send(numbered(number)).await;
    }
    assert_eq!(producer.close().await.requests, 5);
    let values: Vec<_> = server.requests().iter().map(Request::values).collect();
    assert_eq!(values, [["0"], ["1"], ["2"], ["3"], ["4"]]);
}

#[tokio::test]
async fn a_full_batch_is_sent_at_once_and_the_rest_on_close() {
    let server = FakeServer::new(vec![], store).await;
    let producer = producer(&server, patient(3));
    let mut deliveries = Vec::new();
    for number in 0..7 {
        deliveries.push(producer.send(numbered(number)).await);
    }
    let totals = producer.close().await;
    assert_eq!((totals.requests, totals.records), (3, 7));
    let sizes: Vec<_> = server.requests().iter().map(|request| request.values().len()).collect();
    assert_eq!(sizes, [3, 3, 1]);
    for (number, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.result().await.expect("it was stored").offset, Some(number));
    }
}

#[tokio::test]
async fn a_batch_can_be_full_by_its_bytes() {
    let server = FakeServer::new(vec![], store).await;
    let producer = producer(&server, ProducerOptions { batch_bytes: 1, ..patient(100) });
    for number in 0..3 {
        producer.send(numbered(number)).await;
    }
    assert_eq!(producer.close().await.requests, 3);
}

#[tokio::test]
async fn a_batch_is_sent_after_the_linger_time() {
    let server = FakeServer::new(vec![], store).await;
    let producer = producer(&server, ProducerOptions { linger: Duration::from_millis(1), ..patient(100) });
    let delivery = producer.send(numbered(0)).await;
    delivery.result().await.expect("it is sent without `close`");
    producer.close().await;
}

#[tokio::test]
async fn a_retry_has_the_same_key_and_a_new_request_another() {
    let overloaded = Reply::problem(&Problem::new(ErrorCode::Overloaded, "too much"));
    let partial = format!(
        r#"{{"records":[{{"problem":{}}}]}}"#,
        serde_json::to_string(&Problem::new(ErrorCode::Overloaded, "too much")).expect("JSON")
    );
    let server =
        FakeServer::new(vec![overloaded, Reply::HangUp, Reply::Body(207, "application/json", partial)], store).await;
    let producer = producer(&server, patient(1));
    for number in 0..2 {
        producer.send(numbered(number)).await.result().await.expect("the retry is stored");
    }
    producer.close().await;
    let requests = server.requests();
    let keys: Vec<_> = requests.iter().map(|request| request.header("idempotency-key").expect("a key")).collect();
    assert_eq!(keys.len(), 5);
    assert!(keys[..4].iter().all(|key| *key == keys[0]), "{keys:?}");
    assert_ne!(keys[4], keys[0]);
    assert!(requests[..4].iter().all(|retry| retry.body == requests[0].body));
}

#[tokio::test]
async fn of_a_partial_failure_only_the_failed_records_fail() {
    let failed = Problem::new(ErrorCode::PartitionUnavailable, "its files are missing");
    let records = vec![
        Placement::Placed(Placed { partition: 0, offset: Some(7), timestamp: 1 }),
        Placement::Failed { problem: Box::new(failed.clone()) },
    ];
    let partial = failed.effect(Effect::Partial).with(|members| members.records = records);
    let server = FakeServer::new(vec![Reply::problem(&partial)], store).await;
    let producer = producer(&server, ProducerOptions { retry_for: Duration::ZERO, ..patient(2) });
    let first = producer.send(numbered(0)).await;
    let second = producer.send(numbered(1)).await;
    assert_eq!(first.result().await.expect("it is stored").offset, Some(7));
    let error = second.result().await.expect_err("its partition is unavailable");
    assert_eq!(error.problem().map(|problem| problem.effect), Some(Effect::None));
    producer.close().await;
}

#[tokio::test]
async fn a_wrong_record_does_not_affect_the_others() {
    let problem =
        Problem::new(ErrorCode::InvalidRecord, "two are wrong").at("/records/1/value", "is bad").at("/records/3", "no");
    let server = FakeServer::new(vec![Reply::problem(&problem)], store).await;
    let producer = producer(&server, patient(5));
    let mut deliveries = Vec::new();
    for number in 0..5 {
        deliveries.push(producer.send(numbered(number)).await);
    }
    producer.close().await;
    let mut offsets = Vec::new();
    for delivery in deliveries {
        offsets.push(delivery.result().await.ok().and_then(|placed| placed.offset));
    }
    assert_eq!(offsets, [Some(0), None, Some(2), None, Some(4)]);
    let requests = server.requests();
    assert_eq!(requests[1].values(), ["0", "2", "4"]);
    assert_ne!(requests[0].header("idempotency-key"), requests[1].header("idempotency-key"));
}

#[tokio::test]
async fn a_request_that_is_too_large_is_split() {
    let server = FakeServer::new(vec![], |request| {
        if request.values().len() > 2 {
            Reply::problem(&Problem::new(ErrorCode::BodyTooLarge, "at most two"))
        } else {
            store(request)
        }
    })
    .await;
    let producer = producer(&server, patient(7));
    let mut deliveries = Vec::new();
    for number in 0..7 {
        deliveries.push(producer.send(numbered(number)).await);
    }
    producer.close().await;
    for (number, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.result().await.expect("it was stored").offset, Some(number));
    }
    let stored: Vec<_> =
        server.requests().iter().map(Request::values).filter(|values| values.len() <= 2).flatten().collect();
    assert_eq!(stored, ["0", "1", "2", "3", "4", "5", "6"], "in order");
}

#[tokio::test]
async fn a_single_record_that_is_too_large_fails() {
    let server =
        FakeServer::new(vec![], |_| Reply::problem(&Problem::new(ErrorCode::BodyTooLarge, "nothing fits"))).await;
    let producer = producer(&server, patient(2));
    let deliveries = [producer.send(numbered(0)).await, producer.send(numbered(1)).await];
    for delivery in deliveries {
        let error = delivery.result().await.expect_err("it is refused");
        assert_eq!(error.problem().map(|problem| problem.code), Some(ErrorCode::BodyTooLarge));
    }
    producer.close().await;
    assert_eq!(server.requests().len(), 3);
}

#[tokio::test]
async fn an_error_that_is_not_retryable_is_not_retried() {
    let problem = Problem::new(ErrorCode::TopicNotFound, "there is no topic t");
    let server = FakeServer::new(vec![Reply::problem(&problem)], store).await;
    let producer = producer(&server, patient(1));
    let error = producer.send(numbered(0)).await.result().await.expect_err("it is refused");
    assert_eq!(error.problem().map(|problem| problem.code), Some(ErrorCode::TopicNotFound));
    producer.close().await;
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn retries_stop_when_their_time_is_over() {
    let server = FakeServer::new(vec![], |_| Reply::HangUp).await;
    let producer = producer(&server, ProducerOptions { retry_for: Duration::from_secs(3), ..patient(1) });
    let error = producer.send(numbered(0)).await.result().await.expect_err("the server does not respond");
    assert!(error.is_retryable(), "{error}");
    producer.close().await;
    assert!(server.requests().len() >= 2);
}

#[tokio::test]
async fn each_record_gets_its_own_result_with_several_requests_in_flight() {
    let server = FakeServer::new(vec![], store).await;
    let producer = producer(&server, ProducerOptions { in_flight_max: 4, ..patient(2) });
    let mut deliveries = Vec::new();
    for number in 0..40 {
        deliveries.push(producer.send(numbered(number)).await);
    }
    producer.close().await;
    for (number, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.result().await.expect("it was stored").offset, Some(number));
    }
}
