//! The real client, with servers of the test on loopback. The rule for addresses is tested only as a pure function.

use std::assert_matches;
use std::fs;
use std::net::SocketAddr;

use levada_engine::PermitPool;
use levada_model::limits::WEBHOOK_RESPONSE_BYTES_MAX;
use levada_tls::AllowList;
use levada_tls::testing::TestAuthority;
use reqwest::{Certificate, Client, Identity};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::*;
use crate::addresses::Responses;
use crate::client::{open_http, open_with};

const BODY: &str = "the body";

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    (listener, address)
}

fn options(url: &str) -> EndpointOptions {
    EndpointOptions {
        url: url.parse().expect("a URL"),
        timeout: 60 * SECOND,
        allowed: AllowList(["127.0.0.1".parse().expect("an entry")].into()),
        responses: Responses::Discarded,
        reply_statuses: Vec::new(),
        lookups: (PermitPool::new(1, "lookups"), me()),
    }
}

async fn post(url: String) -> PostResult {
    open_http(options(&url)).expect("it is allowed").post(HeaderMap::new(), BODY.into()).await
}

async fn read_request(listener: &TcpListener) -> (TcpStream, String) {
    let (mut stream, _) = listener.accept().await.expect("a connection");
    let mut request = Vec::new();
    while !request.ends_with(BODY.as_bytes()) {
        assert!(stream.read_buf(&mut request).await.expect("it is open") > 0);
    }
    (stream, String::from_utf8(request).expect("text"))
}

/// Returns the request, and the connection, which is still open.
async fn respond(listener: &TcpListener, response: &str) -> (TcpStream, String) {
    let (mut stream, request) = read_request(listener).await;
    stream.write_all(response.as_bytes()).await.expect("it is open");
    (stream, request)
}

#[tokio::test]
async fn a_request_has_via_and_its_reply_only_the_status_and_retry_after() {
    let (listener, address) = listen().await;
    let response = "HTTP/1.1 429 Own words\r\nRetry-After: 7\r\nContent-Length: 4\r\n\r\ntext";
    let url = format!("http://localhost:{}/path?query", address.port());
    let (reply, (_stream, request)) = tokio::join!(post(url), respond(&listener, response));
    assert_eq!(reply, retry_after(429, "7"));
    assert!(
        request.starts_with("POST /path?query HTTP/1.1\r\n") && request.contains("\r\nvia: 1.1 levada\r\n"),
        "{request}"
    );
}

#[tokio::test]
async fn a_stored_response_is_a_success_with_its_whole_body_within_the_limit() {
    let largest = "x".repeat(WEBHOOK_RESPONSE_BYTES_MAX);
    let (listener, address) = listen().await;
    let options = EndpointOptions { responses: Responses::Stored, ..options(&format!("http://{address}")) };
    let endpoint = open_http(options).expect("it is allowed");
    let mut results = Vec::new();
    for (code, rest) in [
        (201, format!("\r\n{largest}")),
        (200, format!("\r\n{largest}x")),
        (500, "\r\ntext".to_owned()),
        (200, "Content-Length: 5\r\n\r\ntext".to_owned()),
    ] {
        let response = format!("HTTP/1.1 {code} Words\r\nConnection: close\r\n{rest}");
        let server = async { drop(respond(&listener, &response).await) };
        results.push(tokio::join!(endpoint.post(HeaderMap::new(), BODY.into()), server).0);
    }
    let expected = [PostResult::Body(StatusCode::CREATED, largest.into()), PostResult::BodyTooLarge, status(500)];
    assert!(results[..3] == expected, "{:?}", &results[1..]);
    assert_matches!(&results[3], PostResult::NoResponse(cause) if cause.contains("incomplete"));
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let (first, address) = listen().await;
    let (second, target) = listen().await;
    let response = format!("HTTP/1.1 307 Moved\r\nLocation: http://{target}/\r\nContent-Length: 0\r\n\r\n");
    let (reply, _) = tokio::join!(post(format!("http://{address}")), respond(&first, &response));
    assert_eq!(reply, status(307));
    assert!(second.into_std().expect("a listener").accept().is_err());
}

#[tokio::test]
async fn a_body_without_an_end_does_not_change_the_status() {
    for chunk in [&[b'x'; 4_096][..], &[]] {
        let (listener, address) = listen().await;
        let (reply, ()) = tokio::join!(post(format!("http://{address}")), async {
            let (mut stream, _) = respond(&listener, "HTTP/1.1 200 OK\r\n\r\n").await;
            while !chunk.is_empty() && stream.write_all(chunk).await.is_ok() {}
            // The client closes the connection.
            assert!(!matches!(stream.read(&mut [0]).await, Ok(1)));
        });
        assert_eq!(reply, status(200));
    }
}

#[tokio::test]
async fn a_server_that_hangs_resets_or_speaks_no_http_has_sent_no_response() {
    let (listener, address) = listen().await;
    let url = format!("http://{address}/token-in-path");
    let (reset, ()) = tokio::join!(post(url.clone()), async {
        read_request(&listener).await.0.set_zero_linger().expect("it is open");
    });
    let (other, _) = tokio::join!(post(url.clone()), respond(&listener, "token of the server\r\n"));
    for reply in [reset, other] {
        assert_matches!(&reply, PostResult::NoResponse(cause) if !cause.contains("token"));
    }
    let (reply, _stream) = tokio::join!(post(url), async {
        let request = read_request(&listener).await;
        tokio::time::pause();
        request
    });
    assert_eq!(reply, PostResult::NoResponse("60000 ms have passed".to_owned()));
}

#[tokio::test]
async fn a_port_without_a_listener_and_an_unknown_authority_are_failures_to_connect() {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let reply = post(format!("http://{}", socket.local_addr().expect("it is bound"))).await;
    assert_matches!(&reply, PostResult::NotConnected(cause) if cause.contains("refused"));

    let folder = tempfile::tempdir().expect("a folder");
    let acceptor = TestAuthority::open(folder.path()).acceptor();
    let (listener, address) = listen().await;
    let (reply, ()) = tokio::join!(post(format!("https://{address}")), async {
        assert!(acceptor.accept(listener.accept().await.expect("a connection").0).await.is_err());
    });
    assert_matches!(&reply, PostResult::NotConnected(cause) if cause.ends_with("with the variable SSL_CERT_FILE"));
}

#[tokio::test]
async fn an_empty_body_has_a_length_and_a_user_agent_among_the_headers_replaces_the_own() {
    let (listener, address) = listen().await;
    let endpoint = open_http(options(&format!("http://{address}"))).expect("it is allowed");
    let mut headers = HeaderMap::new();
    headers.insert(reqwest::header::USER_AGENT, HeaderValue::from_static("shop"));
    let (_, request) = tokio::join!(endpoint.post(headers, Bytes::new()), async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            assert!(stream.read_buf(&mut request).await.expect("it is open") > 0);
        }
        String::from_utf8(request).expect("text")
    });
    assert!(request.contains("\r\ncontent-length: 0\r\n") && request.contains("\r\nuser-agent: shop\r\n"), "{request}");
    assert!(!request.contains("levada/"), "{request}");
}

#[tokio::test]
async fn a_success_with_odd_or_many_headers_is_a_success() {
    let many = "X-Many: 1\r\n".repeat(500);
    for headers in ["X-Folded: a\r\n b\r\n", "X-Space : a\r\n", "no colon\r\n", &many] {
        let (listener, address) = listen().await;
        let response = format!("HTTP/1.1 200 OK\r\n{headers}Content-Length: 0\r\n\r\n");
        let (reply, _) = tokio::join!(post(format!("http://{address}")), respond(&listener, &response));
        assert_eq!(reply, status(200), "{headers}");
    }
}

#[tokio::test]
async fn a_server_that_refuses_the_client_after_the_handshake_of_tls_13_is_not_connected() {
    let folders = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let [server, stranger] = folders.each_ref().map(|folder| TestAuthority::open(folder.path()));
    let trusted = Certificate::from_pem(&fs::read(server.file()).expect("a file")).expect("a certificate");
    let identity = Identity::from_pem(&fs::read(stranger.issue("client.pem", &["client"])).expect("a file"));
    let builder = Client::builder().tls_certs_only([trusted]).identity(identity.expect("a key"));
    let acceptor = server.acceptor();
    let (listener, address) = listen().await;
    let endpoint = open_with(builder, options(&format!("https://{address}"))).expect("it is allowed");
    for body in [Bytes::from(BODY), vec![0; 900_000].into()] {
        let (reply, ()) = tokio::join!(endpoint.post(HeaderMap::new(), body), async {
            assert!(acceptor.accept(listener.accept().await.expect("a connection").0).await.is_err());
        });
        assert_matches!(&reply, PostResult::NotConnected(cause) if cause.contains("refuses the client"));
    }
}

#[tokio::test]
async fn a_listed_status_is_a_reply_and_gzip_is_unpacked_within_the_limit() {
    let (listener, address) = listen().await;
    let options = EndpointOptions {
        responses: Responses::Stored,
        reply_statuses: vec![404],
        ..options(&format!("http://{address}"))
    };
    let endpoint = open_http(options).expect("it is allowed");
    for (code, bytes, expected) in [
        (404, 2, PostResult::Body(StatusCode::NOT_FOUND, "xx".into())),
        (403, 2, status(403)),
        (200, WEBHOOK_RESPONSE_BYTES_MAX + 1, PostResult::BodyTooLarge),
    ] {
        let head = format!("HTTP/1.1 {code} Words\r\nConnection: close\r\nContent-Encoding: gzip\r\n\r\n");
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut gzip, &vec![b'x'; bytes]).expect("it is memory");
        let server = async {
            let (mut stream, request) = respond(&listener, &head).await;
            stream.write_all(&gzip.finish().expect("it is memory")).await.expect("it is open");
            assert!(request.contains("accept-encoding: identity"), "{request}");
        };
        assert_eq!(tokio::join!(endpoint.post(HeaderMap::new(), BODY.into()), server).0, expected);
    }
    let mut own = HeaderMap::new();
    own.insert(reqwest::header::ACCEPT_ENCODING, "gzip".parse().expect("plain text"));
    let server = respond(&listener, "HTTP/1.1 204 No Content\r\n\r\n");
    let (_, (_, request)) = tokio::join!(endpoint.post(own, BODY.into()), server);
    assert!(request.contains("accept-encoding: gzip"), "{request}");
}
