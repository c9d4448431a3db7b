//! What an operator reads when an S3 server rejects a call.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread::{self, JoinHandle};

use levada_object_store::{AccessKeys, Credentials, StoreOptions, StoreRoot};

use crate::partition::STORE;
use crate::suite::cause_of;

/// Options with dummy keys, for a server on this machine.
pub(crate) fn options_for(endpoint: &str, url: &str) -> StoreOptions {
    let port = endpoint.strip_prefix("http://127.0.0.1:");
    assert!(port.is_some_and(|port| port.parse::<u16>().is_ok()), "tests use only servers on this machine");
    let keys = AccessKeys { id: "levada-test".into(), secret: "levada-test-secret".into(), token: None };
    StoreOptions {
        endpoint: Some(endpoint.to_owned()),
        region: Some("us-east-1".to_owned()),
        credentials: Credentials::Keys(keys),
        ..StoreOptions::new(url.parse().expect("a URL"))
    }
}

#[tokio::test]
async fn an_error_of_the_server_becomes_one_line_with_a_remedy() {
    let cases = [
        (403, "SignatureDoesNotMatch", 1, "; check AWS_SECRET_ACCESS_KEY"),
        (404, "NoSuchBucket", 1, "; create the bucket, or correct --store-url"),
        (400, "AuthorizationHeaderMalformed", 1, "; check --store-region"),
        (503, "SlowDown", 3, ""),
    ];
    for (status, code, requests, remedy) in cases {
        assert_error_has_remedy(status, code, requests, remedy).await;
    }
}

#[tokio::test]
async fn without_an_answer_the_error_names_the_flags_that_select_the_server() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
    thread::spawn(move || listener.incoming().for_each(drop));
    let root = StoreRoot::open(&options_for(&endpoint, "s3://logs/eu")).expect("valid options");
    let cause = cause_of(root.store(STORE).get("one").await.map(drop));
    assert!(cause.contains("; check the network, and --store-endpoint"), "{cause}");
}

#[tokio::test]
async fn a_bucket_with_object_lock_gets_a_checksum_with_each_put() {
    let message =
        "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters";
    let (endpoint, server) =
        answer(3, 400, format!("<Error><Code>InvalidRequest</Code><Message>{message}</Message></Error>"));
    let store = StoreRoot::open(&options_for(&endpoint, "s3://logs")).expect("valid options").store(STORE);
    for _ in 0..2 {
        store.put("one", bytes::Bytes::new()).await.expect_err("the server rejects all");
    }
    let heads = server.join().expect("it ends");
    assert_eq!(
        heads.iter().map(|head| head.contains("x-amz-checksum-sha256: ")).collect::<Vec<_>>(),
        [false, true, true]
    );
}

/// Reads from a mock server that answers with the S3 error `code`, and expects `requests` attempts and the `remedy`.
pub(crate) async fn assert_error_has_remedy(status: u16, code: &str, requests: usize, remedy: &str) {
    let body = format!("<Error><Code>{code}</Code><Message>No\nway.</Message><Request>a token</Request></Error>");
    let (endpoint, server) = answer(requests, status, body);
    let root = StoreRoot::open(&options_for(&endpoint, "s3://logs/eu")).expect("valid options");
    assert_eq!(cause_of(root.store(STORE).get("one").await.map(drop)), format!("{code}: No way{remedy}"));
    assert_eq!(root.stats().failed_calls, 1);
    for head in server.join().expect("it ends") {
        assert!(head.starts_with(&format!("GET /logs/eu/{STORE}/one ")), "{head}");
        assert!(head.contains("Credential=levada-test/"), "{head}");
    }
}

/// Starts a server that gives so many requests the same answer, and then returns their heads.
fn answer(requests: usize, status: u16, body: String) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
    let answer = format!("HTTP/1.1 {status} No\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let server = thread::spawn(move || {
        let heads = listener.incoming().take(requests).map(|stream| {
            let mut stream = stream.expect("a connection");
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            stream.write_all(answer.as_bytes()).expect("the client waits");
            head.join("\n")
        });
        heads.collect()
    });
    (endpoint, server)
}
