//! Live records over several connections: none is repeated or left out.

use std::assert_matches;

use levada_api::{ErrorCode, Problem};
use levada_client::{Client, FollowEvent};

use crate::fake_server::{FakeServer, Reply};

fn record(offset: u64, cursor: &str) -> String {
    let data = format!(
        r#"{{"partition":0,"offset":{offset},"timestamp":5,"timestamp_type":"create","key":null,"value":{offset},"headers":[]}}"#
    );
    format!("id: {cursor}\ndata: {data}\n\n")
}

async fn offsets(client: &Client, from: &str, count: usize) -> Vec<u64> {
    let mut follow = client.follow("t", from);
    let mut offsets = Vec::new();
    while offsets.len() < count {
        if let FollowEvent::Record(record) = follow.next().await.expect("the next event") {
            offsets.push(record.offset);
        }
    }
    offsets
}

#[tokio::test]
async fn a_lost_stream_continues_after_its_last_event() {
    // The second stream ends within an event. The fourth response is a retryable error.
    let server = FakeServer::new(
        vec![
            Reply::Events(record(0, "c1") + "event: heartbeat\ndata:\n\n" + &record(1, "c2")),
            Reply::Events(record(2, "c3") + "id: c4\nda"),
            Reply::HangUp,
            Reply::problem(&Problem::new(ErrorCode::ShuttingDown, "later")),
            Reply::Events(record(3, "c4")),
        ],
        |_| Reply::HangUp,
    )
    .await;
    let client = Client::new(&server.url).expect("a valid address");
    assert_eq!(offsets(&client, "earliest", 4).await, [0, 1, 2, 3]);
    let requests = server.requests();
    let ids: Vec<_> = requests.iter().map(|request| request.header("last-event-id")).collect();
    assert_eq!(ids[..5], [None, Some("c2"), Some("c3"), Some("c3"), Some("c3")]);
    assert!(requests[0].line.contains("from=earliest"), "{}", requests[0].line);
}

#[tokio::test]
async fn a_stream_lost_before_its_first_record_continues_where_it_began() {
    for from in ["latest", "tail:3", "time:1700000000000"] {
        let began = Reply::Events("retry: 1000\nid: began\n\n".to_owned());
        let server = FakeServer::new(vec![began, Reply::Events(record(7, "c8"))], |_| Reply::HangUp).await;
        let client = Client::new(&server.url).expect("a valid address");
        let mut follow = client.follow("t", from);
        assert_eq!(follow.cursor(), None);
        let FollowEvent::Record(first) = follow.next().await.expect("the next event") else {
            panic!("a record is next")
        };
        assert_eq!((first.offset, follow.cursor()), (7, Some("c8")), "{from}");
        let requests = server.requests();
        assert_eq!(requests.len(), 2, "there are no other requests");
        assert!(requests[0].line.contains("from="), "{}", requests[0].line);
        assert_eq!((requests[0].header("last-event-id"), requests[1].header("last-event-id")), (None, Some("began")));
    }
}

#[tokio::test]
async fn an_error_that_is_not_retryable_ends_it() {
    let gone = serde_json::to_string(&Problem::new(ErrorCode::CursorGone, "deleted")).expect("JSON");
    let stream = record(0, "c1") + &format!("event: problem\ndata: {gone}\n\n");
    let server = FakeServer::new(vec![Reply::Events(stream)], |_| Reply::HangUp).await;
    let mut follow = Client::new(&server.url).expect("a valid address").follow("t", "earliest");
    assert_matches!(follow.next().await, Ok(FollowEvent::Record(_)));
    assert_eq!(follow.cursor(), Some("c1"));
    let error = follow.next().await.expect_err("the topic is gone");
    assert_eq!(error.problem().map(|problem| problem.code), Some(ErrorCode::CursorGone));
}

#[tokio::test]
async fn a_failed_first_connection_is_not_retried() {
    let server = FakeServer::new(vec![], |_| Reply::HangUp).await;
    let client = Client::new(&server.url).expect("a valid address");
    client.follow("t", "earliest").next().await.expect_err("the server does not respond");
    assert_eq!(server.requests().len(), 1);
}
