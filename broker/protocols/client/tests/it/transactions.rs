//! Transactions: what is sent, and what is retried.

use std::assert_matches;
use std::time::Duration;

use levada_api::{Effect, ErrorCode, Problem, TransactionOffsets};
use levada_client::{Client, ClientError, ExecuteRecord, ExecuteTransaction, NewRecord, TransactionalProducer};
use levada_harness::Wait;

use crate::fake_server::{FakeServer, Reply};

async fn producer(replies: Vec<Reply>) -> (FakeServer, TransactionalProducer) {
    let replies = [vec![ended(0)], replies].concat();
    let server =
        FakeServer::new(replies, |_| Reply::problem(&Problem::new(ErrorCode::Internal, "beyond the replies"))).await;
    let client = Client::new(&server.url).expect("a valid address");
    let producer = client.transactional_producer("p", Some(Duration::from_secs(5))).await.expect("it starts");
    (server, producer)
}

/// The response to `POST /v1/producers`, a commit or an abort.
fn ended(epoch: i16) -> Reply {
    Reply::json(format!("{{\"producer_id\":7,\"producer_epoch\":{epoch}}}"))
}

fn begun(id: &str) -> Reply {
    Reply::Body(201, "application/json", format!("{{\"transaction\":\"{id}\"}}"))
}

fn placed(partition: u32, offset: u64) -> Reply {
    Reply::json(format!("{{\"records\":[{{\"partition\":{partition},\"offset\":{offset},\"timestamp\":5}}]}}"))
}

fn refused(code: ErrorCode) -> Reply {
    Reply::problem(&Problem::new(code, "a test"))
}

fn one(text: &str) -> [NewRecord; 1] {
    [NewRecord { partition: Some(0), ..NewRecord::text(text) }]
}

fn lines(server: &FakeServer) -> Vec<String> {
    let line = |line: &str| line.replace(" HTTP/1.1", "").replace("/v1/transactions", "…");
    server.requests().into_iter().map(|request| line(&request.line)).collect()
}

fn code(error: &ClientError) -> Option<ErrorCode> {
    error.problem().map(|problem| problem.code)
}

#[tokio::test]
async fn a_new_transaction_has_the_next_epoch_and_its_sequences_start_at_0() {
    let replies = vec![begun("1"), placed(0, 0), placed(0, 1), ended(1), begun("2"), placed(0, 3), ended(2)];
    let (server, mut producer) = producer(replies).await;
    let mut open = producer.begin().await.expect("it begins");
    open.produce("t", &one("a")).await.expect("it is stored");
    open.produce("t", &one("b")).await.expect("it is stored");
    open.commit().await.expect("it ends");
    let mut open = producer.begin().await.expect("it begins");
    open.produce("t", &one("c")).await.expect("it is stored");
    open.abort().await.expect("it ends");
    let requests = server.requests();
    assert_eq!(requests[0].body, r#"{"transactional_id":"p","timeout_ms":5000}"#);
    assert_eq!(requests[1].body, r#"{"producer_id":7,"producer_epoch":0}"#);
    assert_eq!(requests[5].body, r#"{"producer_id":7,"producer_epoch":1}"#);
    let sent: Vec<_> = [2, 3, 6]
        .map(|at: usize| (requests[at].header("transaction"), requests[at].header("producer-sequence")))
        .into();
    assert_eq!(sent, [(Some("1"), Some("0")), (Some("1"), Some("1")), (Some("2"), Some("0"))]);
    assert_eq!((&*lines(&server)[4], &*lines(&server)[7]), ("POST …/1/commit", "POST …/2/abort"));
}

#[tokio::test]
async fn a_request_with_a_sequence_number_and_a_commit_are_retried() {
    let replies = vec![
        begun("1"),
        Reply::HangUp,
        refused(ErrorCode::Overloaded),
        placed(0, 0),
        Reply::HangUp,
        refused(ErrorCode::CoordinatorLoading),
        ended(1),
        refused(ErrorCode::ConcurrentTransactions),
        begun("2"),
    ];
    let (server, mut producer) = producer(replies).await;
    let mut open = producer.begin().await.expect("it begins");
    open.produce("t", &one("a")).await.expect("the third try");
    open.commit().await.expect("the third try");
    producer.begin().await.expect("the second try");
    let requests = server.requests();
    assert!(
        (2..5).all(|at| requests[at].header("producer-sequence") == Some("0") && requests[at].body == requests[2].body)
    );
    let ends = lines(&server).iter().filter(|line| *line == "POST …/1/commit").count();
    assert_eq!((ends, requests.len()), (3, 10));
}

#[tokio::test]
async fn a_request_without_a_sequence_number_is_not_retried() {
    let (server, mut producer) = producer(vec![begun("1"), Reply::HangUp]).await;
    let mut open = producer.begin().await.expect("it begins");
    let error = open.produce("t", &[NewRecord::text("a")]).await.expect_err("the result is unknown");
    assert_matches!(error, ClientError::Broken { .. }, "{error}");
    assert_eq!(server.requests()[2].header("producer-sequence"), None);
    assert_matches!(open.produce("t", &one("b")).await, Err(ClientError::OnlyAbort { .. }));
    assert_matches!(open.commit().await, Err(ClientError::OnlyAbort { .. }));
    assert_eq!(server.requests().len(), 3, "no more requests");
}

/// Drops a call when the server has received `count` requests.
async fn drop_after<T>(server: &FakeServer, count: usize, call: impl Future<Output = T>) {
    let mut call = std::pin::pin!(call);
    let received = Wait::busy().until("the requests have arrived", async || server.requests().len() >= count);
    tokio::select! {
        _ = &mut call => panic!("the server does not respond"),
        () = received => {}
    }
}

#[tokio::test]
async fn after_a_dropped_call_a_transaction_can_only_be_aborted() {
    let offsets = TransactionOffsets { group: "g".to_owned(), member_id: None, offsets: Vec::new() };
    for is_produce in [true, false] {
        let replies = vec![begun("1"), placed(0, 0), Reply::Silence, ended(1), begun("2"), placed(0, 2)];
        let (server, mut producer) = producer(replies).await;
        let mut open = producer.begin().await.expect("it begins");
        open.produce("t", &one("a")).await.expect("it is stored");
        if is_produce {
            drop_after(&server, 4, open.produce("t", &one("dropped"))).await;
        } else {
            drop_after(&server, 4, open.add_offsets(&offsets)).await;
        }
        // The server may have stored the dropped records with the next sequence number.
        assert_matches!(open.produce("t", &one("b")).await, Err(ClientError::OnlyAbort { .. }));
        assert_matches!(open.add_offsets(&offsets).await, Err(ClientError::OnlyAbort { .. }));
        assert_matches!(open.commit().await, Err(ClientError::OnlyAbort { .. }));
        assert_eq!(server.requests().len(), 4, "no more requests");
        let mut next = producer.begin().await.expect("the next one");
        next.produce("t", &one("b")).await.expect("it is stored");
        assert_eq!(lines(&server)[4..], ["POST …/1/abort", "POST …", "POST /v1/topics/t/records"]);
        assert_eq!(server.requests()[6].header("producer-sequence"), Some("0"));
    }
}

#[tokio::test]
async fn a_certain_last_error_does_not_decide_about_earlier_attempts() {
    let retiring = refused(ErrorCode::PartitionRetiring);
    for (first, is_sure) in [(Reply::HangUp, false), (refused(ErrorCode::Overloaded), true)] {
        let (_script, mut producer) = producer(vec![begun("1"), first, retiring.clone(), ended(1)]).await;
        let mut open = producer.begin().await.expect("it begins");
        assert_eq!(code(&open.produce("t", &one("a")).await.expect_err("no")), Some(ErrorCode::PartitionRetiring));
        assert_eq!(open.commit().await.is_ok(), is_sure);
    }
}

#[tokio::test]
async fn if_offsets_may_have_been_added_a_transaction_can_only_be_aborted() {
    let offsets = TransactionOffsets { group: "g".to_owned(), member_id: None, offsets: Vec::new() };
    let unsure = Reply::problem(&Problem::new(ErrorCode::LogFenced, "a test").effect(Effect::Possible));
    for (answer, is_sure) in [(unsure, false), (refused(ErrorCode::IllegalGeneration), true)] {
        let (_script, producer) = producer(vec![begun("1"), answer, ended(1)]).await;
        let mut producer = producer.retrying_for(Duration::ZERO);
        let mut open = producer.begin().await.expect("it begins");
        open.add_offsets(&offsets).await.expect_err("refused");
        assert_eq!(open.commit().await.is_ok(), is_sure);
    }
}

#[tokio::test]
async fn a_transaction_continues_if_no_record_of_a_request_was_stored() {
    let some = r#"{"partition":0,"offset":0,"timestamp":5}"#;
    let problem = serde_json::to_string(&Problem::new(ErrorCode::PartitionRetiring, "a test")).expect("JSON");
    let partly = Reply::Body(207, "application/json", format!("{{\"records\":[{some},{{\"problem\":{problem}}}]}}"));
    let (server, mut producer) =
        producer(vec![begun("1"), refused(ErrorCode::InvalidRecord), placed(0, 0), partly]).await;
    let mut open = producer.begin().await.expect("it begins");
    assert_eq!(code(&open.produce("t", &one("bad")).await.expect_err("wrong")), Some(ErrorCode::InvalidRecord));
    open.produce("t", &one("good")).await.expect("it is stored");
    assert_eq!(server.requests()[3].header("producer-sequence"), Some("0"));
    let both = [NewRecord::text("a"), NewRecord::text("b")];
    assert_eq!(code(&open.produce("t", &both).await.expect_err("one of the two")), Some(ErrorCode::PartitionRetiring));
    assert_matches!(open.commit().await, Err(ClientError::OnlyAbort { .. }));
}

#[tokio::test]
async fn an_unconfirmed_transaction_is_ended_before_the_next_begins() {
    let replies =
        vec![begun("1"), ended(1), begun("2"), refused(ErrorCode::Internal), refused(ErrorCode::TransactionEnded)];
    let replies = [replies, vec![ended(2), begun("3")]].concat();
    let (server, mut producer) = producer(replies).await;
    drop(producer.begin().await.expect("it begins"));
    let open = producer.begin().await.expect("it begins");
    let error = open.commit().await.expect_err("the result is unknown");
    assert_eq!(code(&error), Some(ErrorCode::Internal));
    producer.begin().await.expect("it begins");
    let requests = lines(&server);
    assert_eq!(requests[2..4], ["POST …/1/abort", "POST …"], "it was dropped");
    assert_eq!(requests[4..], ["POST …/2/commit", "POST …/2/abort", "POST …/2/commit", "POST …"]);
    assert_eq!(server.requests()[7].body, r#"{"producer_id":7,"producer_epoch":2}"#);
}

#[tokio::test]
async fn after_an_abort_by_the_server_the_producer_begins_the_next_transaction() {
    let replies = vec![begun("1"), refused(ErrorCode::TransactionEnded), ended(1), begun("2")];
    let (server, mut producer) = producer(replies).await;
    let open = producer.begin().await.expect("it begins");
    assert_eq!(code(&open.commit().await.expect_err("its time was over")), Some(ErrorCode::TransactionEnded));
    assert_eq!(producer.begin().await.expect("the next one").id(), "2");
    assert_eq!(server.requests()[4].body, r#"{"producer_id":7,"producer_epoch":1}"#);
}

#[tokio::test]
async fn a_whole_transaction_is_retried_with_its_key() {
    let replies =
        vec![Reply::HangUp, Reply::json(r#"{"records":[{"topic":"t","partition":0,"offset":3,"timestamp":5}]}"#)];
    let server = FakeServer::new(replies, |_| Reply::HangUp).await;
    let client = Client::new(&server.url).expect("a valid address");
    let record = ExecuteRecord { topic: "t".to_owned(), record: NewRecord::text("x").with_key("k") };
    let whole = ExecuteTransaction { records: vec![record], group_offsets: None };
    let done = client.execute_with_retries(&whole, "once", Duration::from_secs(30)).await.expect("the second try");
    assert_eq!((done.records[0].offset, done.duplicate), (3, false));
    let requests = server.requests();
    assert!(requests.iter().all(|request| request.header("idempotency-key") == Some("once")));
    assert_eq!(requests[1].body, r#"{"records":[{"topic":"t","key":"k","value_text":"x"}]}"#);
}

#[tokio::test]
async fn a_producer_can_run_in_a_spawned_task() {
    let (server, mut producer) = producer(vec![begun("1"), placed(0, 0), ended(1)]).await;
    let client = Client::new(&server.url).expect("a valid address");
    let task = tokio::spawn(async move {
        let mut open = producer.begin().await?;
        open.produce("t", &one("a")).await?;
        open.commit().await?;
        let whole = ExecuteTransaction::default();
        client.execute_with_retries(&whole, "k", Duration::ZERO).await
    });
    let refused = task.await.expect("no panic").expect_err("it is beyond the replies");
    assert_eq!(code(&refused), Some(ErrorCode::Internal));
}
