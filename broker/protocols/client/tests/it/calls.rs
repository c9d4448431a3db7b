//! Single requests: what is sent, how the response is parsed, and the texts of errors.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use levada_api::{ErrorCode, LineAnswer, Problem};
use levada_client::{AcksWord, Client, ClientError, ClientOptions, FetchQuery, NewRecord, RawOptions};
use levada_harness::Wait;

use crate::fake_server::{FakeServer, Reply};

async fn client(replies: Vec<Reply>) -> (FakeServer, Client) {
    let server = FakeServer::new(replies, |_| Reply::HangUp).await;
    let client = Client::new(&server.url).expect("a valid address");
    (server, client)
}

#[tokio::test]
async fn an_unreachable_server_is_a_retryable_error() {
    // It does not listen, and no other test gets its port.
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let url = format!("http://{}", closed.local_addr().expect("it is bound"));
    let error = Client::new(&url).expect("a valid address").cluster().await.expect_err("the port is closed");
    assert!(error.to_string().starts_with(&format!("cannot connect to {url}: Connection refused")), "{error}");
    assert!(error.is_retryable());
}

#[tokio::test]
async fn a_request_has_its_token_and_is_repeated_after_a_quota_but_not_after_a_401() {
    let [throttled, revoked] =
        [ErrorCode::QuotaExceeded, ErrorCode::Unauthenticated].map(|code| Reply::problem(&Problem::new(code, "")));
    let server = FakeServer::new(vec![throttled, revoked], |_| Reply::HangUp).await;
    let options = ClientOptions { token: Some("lvd_1"), ..ClientOptions::default() };
    let client = Client::with_options(&server.url, options).expect("a valid address");
    let error = client.create_topic("t", 1, Default::default()).await.expect_err("the token is revoked");
    assert!(error.problem().is_some_and(|problem| problem.status == 401) && !error.is_retryable(), "{error}");
    let [first, second] = &server.requests()[..] else { panic!("{:?}", server.requests()) };
    assert_eq!((second.header("authorization"), &second.body), (Some("Bearer lvd_1"), &first.body));
}

#[tokio::test]
async fn the_text_of_a_problem_has_its_detail_code_and_fields() {
    let problem =
        Problem::new(ErrorCode::InvalidField, "two fields").at("/partitions", "is 0").at("/config/x", "unknown");
    let (_script, client) = client(vec![Reply::problem(&problem)]).await;
    let error = client.create_topic("t", 0, Default::default()).await.expect_err("it is refused");
    assert_eq!(error.problem(), Some(&problem));
    let text = "two fields (invalid-field)\n  /partitions: is 0\n  /config/x: unknown";
    assert_eq!(error.to_string(), text);
}

#[tokio::test]
async fn the_response_of_another_program_is_unexpected() {
    let page = Reply::Body(404, "text/html", "<h1>\n\u{1b}[2Jnginx</h1>".into());
    let (_script, client) = client(vec![page, Reply::json("[]")]).await;
    let error = client.topic("t").await.expect_err("it is another program");
    assert_matches!(&error, ClientError::Unexpected { status: 404, detail, .. } if detail == "<h1> [2Jnginx</h1>",
        "{error}");
    assert_matches!(client.topic("t").await, Err(ClientError::Unexpected { status: 200, .. }));
}

#[tokio::test]
async fn a_redirect_is_an_error_that_names_the_new_address() {
    let (server, client) = client(vec![Reply::Redirect("https://levada.example/")]).await;
    let error = client.produce("t", &[NewRecord::text("x")], AcksWord::All).await.expect_err("it redirects");
    assert_eq!(error.to_string(), format!("{} redirects to https://levada.example/; use that address", server.url));
    assert!(!error.is_retryable());
}

#[tokio::test]
async fn topics_are_listed_over_all_pages() {
    let first = Reply::json(format!(r#"{{"topics":[{}],"next_cursor":"a&b"}}"#, topic_json("a")));
    let second = Reply::json(format!(r#"{{"topics":[{}],"next_cursor":null}}"#, topic_json("b")));
    let (server, client) = client(vec![first, second]).await;
    let names: Vec<_> = client.topics().await.expect("two pages").into_iter().map(|topic| topic.name).collect();
    assert_eq!(names, ["a", "b"]);
    assert!(server.requests()[1].line.contains("cursor=a%26b"), "{}", server.requests()[1].line);
}

fn topic_json(name: &str) -> String {
    format!(
        r#"{{"name":"{name}","id":"i","internal":false,"partition_count":1,"partitions":[],"config":{{}},"effective_config":{{}}}}"#
    )
}

#[tokio::test]
async fn each_record_of_a_stream_has_its_result() {
    let answer = concat!(
        "{\"line\":1,\"partition\":0,\"offset\":4}\n",
        "{\"line\":2,\"partition\":0}\n",
        "{\"done\":true,\"accepted\":2,\"refused\":0}\n"
    );
    let (server, client) = client(vec![Reply::Body(200, "application/x-ndjson", answer.into())]).await;
    let records = [r#"{"a": 1.0}"#, "[\n]"].map(|text| NewRecord::json(text).expect("it is JSON"));
    let answers = client.produce_stream("t", stream::iter(records), AcksWord::Leader).await.expect("it is accepted");
    let answers: Vec<_> = answers.map(|answer| answer.expect("a valid line")).collect().await;
    assert_matches!(answers[0], LineAnswer::Stored { line: 1, partition: 0, offset: Some(4) });
    assert_matches!(answers[1], LineAnswer::Stored { line: 2, offset: None, .. });
    assert_matches!(answers[2], LineAnswer::Done { done: true, accepted: 2, refused: 0, .. });
    let request = &server.requests()[0];
    assert!(request.line.starts_with("POST /v1/topics/t/records?acks=leader "), "{}", request.line);
    assert_eq!(request.header("content-type"), Some("application/x-ndjson"));
    assert_eq!(request.body, "{\"value\":{\"a\": 1.0}}\n{\"value_text\":\"[\\n]\"}\n");
}

#[tokio::test]
async fn a_raw_body_has_its_key_type_and_headers() {
    let (server, client) = client(vec![Reply::json(r#"{"partition":1,"offset":2,"timestamp":3}"#)]).await;
    let options = RawOptions {
        key: Some("a b".into()),
        partition: Some(1),
        timestamp: Some(3),
        content_type: Some("image/png".into()),
        headers: vec![("trace".into(), "Zoë".into())],
        idempotency_key: Some("once".into()),
    };
    let placed = client.produce_raw("t", "bytes", &options).await.expect("it is stored");
    assert_eq!((placed.partition, placed.offset, placed.timestamp), (1, Some(2), 3));
    let request = &server.requests()[0];
    assert_eq!(request.line, "POST /v1/topics/t/raw?key=a+b&partition=1&timestamp=3 HTTP/1.1");
    assert_eq!(request.body, "bytes");
    let headers = ["content-type", "record-header-trace", "idempotency-key"].map(|name| request.header(name));
    assert_eq!(headers, [Some("image/png"), Some("Zoë"), Some("once")]);
}

#[tokio::test]
async fn a_fetch_sends_only_the_options_that_are_set() {
    let body = r#"{"records":[],"next_offset":8,"high_watermark":8,"last_stable_offset":8,"log_start_offset":0}"#;
    let (server, client) = client(vec![Reply::json(body), Reply::json(body)]).await;
    let fetched = client.fetch("t", 0, &FetchQuery::default()).await.expect("it is read");
    assert_eq!((fetched.next_offset, fetched.records.len()), (8, 0));
    let query = FetchQuery {
        offset: Some("tail:3".into()),
        max_records: Some(1),
        max_bytes: Some(2),
        wait_ms: Some(3),
        read_uncommitted: true,
    };
    client.fetch("t", 0, &query).await.expect("it is read");
    let lines: Vec<_> = server.requests().into_iter().map(|request| request.line).collect();
    assert_eq!(lines[0], "GET /v1/topics/t/partitions/0/records HTTP/1.1");
    let all = "offset=tail%3A3&max_records=1&max_bytes=2&wait_ms=3&isolation=read_uncommitted";
    assert_eq!(lines[1], format!("GET /v1/topics/t/partitions/0/records?{all} HTTP/1.1"));
}

#[tokio::test]
async fn a_response_without_a_result_for_each_record_is_an_error() {
    let (_script, client) = client(vec![Reply::json(r#"{"records":[]}"#)]).await;
    let record = NewRecord::text("x");
    let error = client.produce("t", &[record], AcksWord::All).await.expect_err("the result is missing");
    assert_matches!(error, ClientError::Unexpected { .. }, "{error}");
}

/// On a busy machine the server needs minutes to compile CPython.
#[tokio::test]
async fn a_request_that_compiles_a_module_may_wait_longer() {
    let (server, client) = client(vec![Reply::Silence, Reply::Silence]).await;
    let other = client.clone();
    let list = tokio::spawn(async move { other.modules().await });
    let put = tokio::spawn(async move { client.put_module("m", Bytes::from_static(b"wasm"), false).await });
    Wait::busy().until("the second request has arrived", async || server.requests().len() >= 2).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(600)).await;
    let listed = list.await.expect("it ends");
    assert_matches!(listed, Err(ClientError::Broken { .. }));
    assert!(!put.is_finished(), "it waits on");
}
