//! Errors that all operations have: invalid hosts and bodies, and those before the engine is open.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use http::Method;
use levada_engine::OpenError;
use serde_json::Value;

use super::iceberg;
use crate::contract::{is_catalog, is_confluent};
use crate::harness::Harness;
use crate::raw;

pub(crate) async fn run(harness: &Harness) {
    for (path, method, operation) in harness.contract.operations().filter(|(path, ..)| !is_catalog(path)) {
        let method = method_of(method);
        let path = filled(path);
        if is_confluent(&path) {
            refused_in_the_form_of_confluent(harness, &method, &path, media_of(operation)).await;
            continue;
        }
        refused_by_the_gate(harness, &method, &path).await;
        refused_for_its_query(harness, &method, &path).await;
        if operation["responses"].get("406").is_some() {
            let request = harness.request(method.clone(), &path).header("accept", "image/png");
            assert_eq!(harness.send(request).await.expect(406).code(), "not-acceptable");
        }
        if let Some(media) = media_of(operation) {
            rejected_for_its_encoding(harness, &method, &path, media).await;
        }
    }
    while_it_starts(harness).await;
    with_small_limits(harness).await;
}

async fn refused_by_the_gate(harness: &Harness, method: &Method, path: &str) {
    let request = || harness.request(method.clone(), path);
    let answer = harness.send(request().header("host", "rebound.example.net")).await;
    if matches!(path, "/healthz" | "/readyz") {
        answer.expect(200);
    } else {
        assert_eq!(answer.expect(421).code(), "misdirected-request");
    }
    let flood = (0..97).fold(request(), |request, n| request.header(format!("x-flood-{n}"), "1"));
    assert_eq!(harness.send(flood).await.expect(431).json()["limit"], "--max-headers");
    if *method != Method::GET {
        let answer = harness.send(request().header("origin", "http://evil.example.net")).await.expect(403);
        assert_eq!(answer.code(), "cross-site");
    }
}

async fn refused_in_the_form_of_confluent(harness: &Harness, method: &Method, path: &str, media: Option<&str>) {
    let mut cases =
        vec![(vec![("host", "a b")], 400), (vec![("host", "rebound.example.net")], 421), (vec![("x", "1"); 97], 431)];
    if *method != Method::GET {
        cases.push((vec![("origin", "http://evil.example.net")], 403));
    }
    cases.extend(media.map(|media| (vec![("content-type", media), ("content-encoding", "br")], 415)));
    for (headers, status) in cases {
        let request = harness.request(method.clone(), path);
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        assert_eq!(harness.send(request).await.expect(status).json()["error_code"], status);
    }
}

async fn refused_for_its_query(harness: &Harness, method: &Method, path: &str) {
    // Providers add parameters of their own.
    if path == "/v1/session/oidc/callback" {
        assert_eq!(harness.get(&format!("{path}?code=1&code=2")).await.expect(400).code(), "invalid-parameter");
        return;
    }
    let answer = harness.send(harness.request(method.clone(), &format!("{path}?no_such=1"))).await.expect(400);
    assert_eq!(answer.code(), "unknown-parameter");
    assert!(answer.json()["detail"].as_str().expect("text").contains("no_such"));
}

async fn rejected_for_its_encoding(harness: &Harness, method: &Method, path: &str, media: &str) {
    let request = harness.request(method.clone(), path).header("content-type", media);
    let answer = harness.send(request.header("content-encoding", "br").body("{}")).await.expect(415);
    assert_eq!(answer.json()["accepted"], serde_json::json!(["gzip", "zstd"]));
    assert_eq!(answer.header("accept-encoding"), "gzip, zstd");
}

/// Every request is rejected as retryable until the engine is open.
async fn while_it_starts(harness: &Harness) {
    let (release, held) = mpsc::channel::<()>();
    let contract = Arc::clone(&harness.contract);
    let starting = Harness::start_with(
        contract,
        |_| {},
        move |_| {
            let _ = held.recv();
            Err(OpenError::Metadata { path: "held".to_owned(), detail: "by the test".to_owned() })
        },
    )
    .await;
    for (path, method, operation) in harness.contract.operations() {
        if is_catalog(path) {
            iceberg::rejected_by_the_gate(harness, &starting, &filled(path)).await;
            continue;
        }
        if operation["responses"].get("503").is_none() || path == "/metrics" {
            continue;
        }
        let mut request = starting.request(method_of(method), &filled(path));
        if let Some(media) = media_of(operation) {
            request = request.header("content-type", media).body("{}");
        }
        let answer = starting.send(request).await.expect(503);
        assert_eq!(answer.header("retry-after"), "1");
        assert!(is_confluent(path) || answer.code() == "starting", "{answer:?}");
    }
    starting.get("/healthz").await.expect(200);
    starting.get("/metrics").await.expect(200);
    drop(release);
    starting.node.shutdown().await.expect("nothing was open");
}

/// Bodies that are too large are rejected at once, and those that stop after a time-out.
async fn with_small_limits(harness: &Harness) {
    let small = Harness::start_under(Arc::clone(&harness.contract), |options| {
        (options.server.max_body_bytes, options.server.max_module_bytes) = (64, 64);
        options.server.body_timeout = Duration::from_millis(50);
    })
    .await;
    for (path, method, operation) in harness.contract.operations() {
        let Some(media) = media_of(operation) else { continue };
        let method = method_of(method);
        let path = filled(path);
        let answer = small.body(method.clone(), &path, media, " ".repeat(65)).await.expect(413);
        let setting = if operation["operationId"] == "put_module" { "--max-module-bytes" } else { "--max-body-bytes" };
        let reported = answer.json();
        if is_confluent(&path) {
            assert!(reported["message"].as_str().is_some_and(|message| message.contains(setting)), "{reported}");
        } else {
            assert_eq!((reported["limit"].as_str(), reported["limit_value"].as_u64()), (Some(setting), Some(64)));
        }
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {media}\r\ncontent-length: 60\r\n\r\n{{"
        );
        let answer = raw::exchange(small.node.address(), head).await.expect("an answer").expect(408);
        small.contract.check(&method, &path, answer.status, &answer.headers, Some(&answer.body));
        assert!(is_confluent(&path) || answer.code() == "request-timeout", "{answer:?}");
    }
}

/// The method of an operation in the document.
pub(crate) fn method_of(name: &str) -> Method {
    name.to_uppercase().parse().expect("a method")
}

/// A path with valid values for its parameters.
pub(crate) fn filled(template: &str) -> String {
    let template = template.replace("{subject}/versions/{version}", "{subject}/versions/latest");
    template.split('/').map(fill_segment).collect::<Vec<_>>().join("/")
}

fn fill_segment(segment: &str) -> String {
    match segment {
        "{node}" | "{partition}" | "{offset}" | "{version}" => "0".to_owned(),
        "{id}" => "0".repeat(16),
        "{transaction}" => "0-0-0".to_owned(),
        parameter if parameter.starts_with('{') => "common".to_owned(),
        literal => literal.to_owned(),
    }
}

/// The first media type of the operation's body, if it has one.
fn media_of(operation: &Value) -> Option<&str> {
    operation["requestBody"]["content"].as_object()?.keys().next().map(String::as_str)
}
