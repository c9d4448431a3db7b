//! Headers of requests and responses, paths, methods and request ids.

use http::Method;

use crate::harness::Harness;
use crate::raw::exchange;

#[tokio::test]
async fn too_many_headers_are_rejected() {
    let harness = Harness::start(|options| options.server.max_headers = 20).await;
    harness.send(request_with_headers(&harness, 15)).await.expect(200);
    let answer = harness.send(request_with_headers(&harness, 20)).await.expect(431);
    assert_eq!((answer.code().as_str(), answer.json()["limit"].as_str()), ("headers-too-large", Some("--max-headers")));
    // Beyond the bytes that are read, the response is only a status.
    let many = (0..5000).map(|n| format!("x-{n}: 1\r\n")).collect::<String>();
    let head = format!("GET /healthz HTTP/1.1\r\nhost: localhost\r\n{many}\r\n");
    exchange(harness.node.address(), head).await.expect("an answer").expect(431);
}

fn request_with_headers(harness: &Harness, count: usize) -> reqwest::RequestBuilder {
    (0..count).fold(harness.request(Method::GET, "/healthz"), |r, n| r.header(format!("x-{n}"), "1"))
}

#[tokio::test]
async fn the_limit_of_headers_can_be_higher_than_hypers_default() {
    let harness = Harness::start(|options| options.server.max_headers = 300).await;
    let flood = (0..250).fold(harness.request(Method::GET, "/healthz"), |r, n| r.header(format!("x-{n}"), "1"));
    harness.send(flood).await.expect(200);
}

#[tokio::test]
async fn too_large_headers_and_paths_are_rejected() {
    let harness = Harness::start(|options| options.server.max_header_bytes = 2000).await;
    let long = "a".repeat(2000);
    let answer = harness.send(harness.request(Method::GET, "/healthz").header("x-long", &long)).await.expect(431);
    assert_eq!(answer.json()["limit"], "--max-header-bytes");
    harness.get(&format!("/v1/topics?limit={long}")).await.expect(431);
    harness.get("/healthz").await.expect(200);
    let endless = format!("GET /healthz HTTP/1.1\r\nhost: localhost\r\nx-long: {}", "a".repeat(1 << 20));
    exchange(harness.node.address(), endless).await.expect("an answer").expect(431);
}

#[tokio::test]
async fn a_request_id_is_copied_or_created() {
    let harness = Harness::start(|_| {}).await;
    assert_eq!(harness.send(request_with_id(&harness, "trace-7")).await.expect(404).header("x-request-id"), "trace-7");
    assert_ne!(harness.send(request_with_id(&harness, "a b")).await.expect(404).header("x-request-id"), "a b");
    let one = harness.get("/healthz").await;
    let two = harness.get("/healthz").await;
    assert_ne!(one.header("x-request-id"), two.header("x-request-id"));
}

fn request_with_id(harness: &Harness, id: &str) -> reqwest::RequestBuilder {
    harness.request(Method::GET, "/v1/topics/none").header("x-request-id", id)
}

#[tokio::test]
async fn unknown_paths_and_methods_are_problems() {
    let harness = Harness::start(|_| {}).await;
    for path in ["/nowhere", "/v1", "/v1/", "/v1/topics/t/nothing", "/docs/nothing.js", "/v1/groups/g/nothing"] {
        let answer = harness.get(path).await.expect(404);
        assert_eq!((answer.code().as_str(), answer.header("content-type")), ("not-found", "application/problem+json"));
    }
    for (method, path, allow) in [
        (Method::PUT, "/v1/topics", vec!["GET", "HEAD", "POST"]),
        (Method::POST, "/v1/topics/t", vec!["DELETE", "GET", "HEAD", "PATCH"]),
        (Method::OPTIONS, "/healthz", vec!["GET", "HEAD"]),
        (Method::GET, "/v1/topics/t/truncate", vec!["POST"]),
        (Method::from_bytes(b"BREW").expect("a method"), "/", vec!["GET", "HEAD"]),
    ] {
        let answer = harness.send(harness.request(method, path)).await.expect(405);
        let mut reported: Vec<_> = answer.header("allow").split(',').map(str::trim).collect();
        reported.sort_unstable();
        assert_eq!((reported, answer.code().as_str()), (allow, "method-not-allowed"), "{path}");
    }
}

#[tokio::test]
async fn head_is_supported_wherever_get_is() {
    let harness = Harness::start(|_| {}).await;
    for path in ["/", "/healthz", "/readyz", "/metrics", "/v1/cluster", "/v1/topics", "/openapi.json"] {
        let answer = harness.send(harness.request(Method::HEAD, path)).await.expect(200);
        assert!(answer.body.is_empty() && answer.header("content-length") != "0", "{path}");
    }
}

#[tokio::test]
async fn the_documentation_works_without_a_network() {
    let harness = Harness::start(|_| {}).await;
    let page = harness.get("/docs/").await.expect(200);
    assert!(page.header("content-security-policy").contains("default-src 'none'; script-src 'self'"));
    let text = String::from_utf8(page.body.to_vec()).expect("text");
    assert!(!text.contains("http://") && !text.contains("https://"), "{text}");
    assert!(!text.contains("<script>"), "an inline script would not run under the policy: {text}");
    for file in text.split('"').filter(|part| part.starts_with("./")) {
        harness.get(&format!("/docs/{}", &file[2..])).await.expect(200);
    }
    assert!(text.contains("<title>API reference · Levada</title>"), "{text}");
    for file in ["tokens.css", "spline-sans.woff2", "spline-sans-mono.woff2"] {
        harness.get(&format!("/docs/{file}")).await.expect(200);
    }
    let initializer = harness.get("/docs/swagger-initializer.js").await.expect(200);
    assert!(String::from_utf8(initializer.body.to_vec()).expect("text").contains("/openapi.json"));
    assert!(harness.get("/docs/swagger-ui.css").await.expect(200).body.starts_with(b".swagger-ui"));
    harness.get("/docs/other.js").await.expect(404);
    assert_eq!(harness.get("/docs").await.expect(303).header("location"), "/docs/");
    assert!(String::from_utf8(harness.get("/").await.expect(200).body.to_vec()).expect("text").contains("/docs"));
}

#[tokio::test]
async fn a_transfer_encoding_besides_chunked_is_not_implemented() {
    let harness = Harness::start(|_| {}).await;
    for (codings, status) in [("gzip, chunked", 501), ("gzip\r\ntransfer-encoding: chunked", 501), ("Chunked", 200)] {
        let head = format!("POST /v1/topics/t/raw HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: {codings}\r\n\r\n");
        exchange(harness.node.address(), format!("{head}1\r\nx\r\n0\r\n\r\n")).await.expect("an answer").expect(status);
    }
    assert_eq!(crate::produce::count(&harness, "t").await, 1);
}

#[tokio::test]
async fn a_topic_is_deleted_only_with_its_present_etag() {
    let harness = Harness::start(|_| {}).await;
    let mut etags = Vec::new();
    for _ in 0..2 {
        harness.delete("/v1/topics/t").await;
        harness.topic("t").await;
        etags.push(harness.get("/v1/topics/t").await.header("etag").to_owned());
    }
    for (etag, status, then) in [("\"wrong\"", 412, 200), (&etags[0], 412, 200), (&etags[1], 204, 404)] {
        harness.send(harness.request(Method::DELETE, "/v1/topics/t").header("if-match", etag)).await.expect(status);
        harness.get("/v1/topics/t").await.expect(then);
    }
}

#[tokio::test]
async fn the_histogram_of_commits_ends_with_an_infinite_bucket() {
    let harness = Harness::start(|_| {}).await;
    assert_eq!(harness.metric("levada_processor_commit_seconds_bucket{le=\"+Inf\"}").await, 0);
}
