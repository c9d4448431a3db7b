//! Every operation that can stream ends when its login or one of its permissions does. No other request waits beyond
//! its login.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use levada_access::Grant;
use serde_json::{Value, json};

use super::rows::STREAMS;
use super::{Permission, set_grants, split};
use crate::contract::Contract;
use crate::log::Log;
use crate::raw::Raw;
use crate::read::users::{Loss, User, new_token};
use crate::secured::Secured;
use crate::{modules, processors};

const LIFETIME_MS: u64 = 60_000;

/// No heartbeat or time-out ends a wait during a test.
async fn start() -> Secured {
    let broker = Secured::start(|options| {
        options.server.sse_heartbeat = Duration::from_secs(600);
        options.server.body_timeout = Duration::from_secs(600);
    });
    let broker = broker.await;
    for topic in ["t", "out"] {
        broker.topic(topic).await;
    }
    modules::put_transform(&broker, "m", json!({})).await;
    processors::put(&broker, "p", &processors::document("t", "out", json!([]))).await.expect(201);
    broker
}

async fn log_in(broker: &Secured, grants: Vec<Grant>) -> User {
    let user = new_token(broker.engine(), "tester", Some(LIFETIME_MS)).await;
    set_grants(broker, grants).await;
    user
}

/// Sends a request, and waits until it runs. Returns the wait for the problem with which it ends.
async fn open(broker: &Secured, user: &User, request: &str) -> LocalBoxFuture<'static, Value> {
    let (method, path, body) = split(request);
    if path.contains("wait_ms") {
        let mut log = Log::record();
        let mut poll = Raw::connect(broker.node.address()).await;
        poll.send(format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\r\n", user.token))
            .await;
        log.wait_for(&["request received"]).await;
        return Box::pin(async move { poll.answer().await.expect("a response").json() });
    }
    let request = broker.request_as(&user.token, method, path).header("content-type", "application/json");
    let mut events = broker.events(request.body(body.unwrap_or_default().to_owned())).await;
    Box::pin(async move {
        loop {
            let (name, data, _) = events.event().await.expect("a problem before the end");
            if name == "problem" {
                assert_eq!(events.event().await, None);
                return data;
            }
        }
    })
}

#[test]
fn each_operation_that_can_stream_has_a_row() {
    let contract = Contract::load();
    let can_stream = |operation: &Value| {
        let others = &operation["responses"]["200"]["x-other-content"];
        ["text/event-stream", "application/x-ndjson"].iter().any(|media| others.get(media).is_some())
    };
    let streaming = contract.operations().filter(|(_, _, operation)| can_stream(operation));
    let streaming: BTreeSet<_> = streaming.map(|(_, _, operation)| operation["operationId"].to_string()).collect();
    let with_row = STREAMS.iter().map(|(request, _)| {
        let (method, path, _) = split(request);
        let operation = contract.operation(path.split('?').next().expect("a path"), &method.as_str().to_lowercase());
        operation.expect(request).1["operationId"].to_string()
    });
    assert_eq!(with_row.collect::<BTreeSet<_>>(), streaming, "add rows to STREAMS in permissions/rows.rs");
}

#[tokio::test]
async fn each_stream_ends_with_a_problem_when_its_login_or_a_permission_of_its_row_ends() {
    let broker = start().await;
    for (request, needs) in STREAMS {
        let needs: Vec<_> = needs.iter().map(|text| Permission::parse(text)).collect();
        let grants: Vec<_> = needs.iter().map(|needed| needed.grant(&needed.operations[..1])).collect();
        if request.starts_with("POST /v1/topics/") {
            // An upload continues without the permission, and rejects its lines.
            let user = log_in(&broker, grants).await;
            let (_open, mut results) = broker.upload(&user, "{").await;
            broker.lose(&user, Loss::Revocation).await;
            Loss::Revocation.assert_in(&results.json().await.expect("a last line")["problem"]);
            continue;
        }
        let user = log_in(&broker, grants.clone()).await;
        let problem = open(&broker, &user, request).await;
        broker.lose(&user, Loss::Revocation).await;
        Loss::Revocation.assert_in(&problem.await);

        let problem = open(&broker, &log_in(&broker, grants.clone()).await, request).await;
        broker.pass_time_of_day(LIFETIME_MS.cast_signed()).await;
        Loss::Expiry.assert_in(&problem.await);

        for lost in &grants {
            let problem = open(&broker, &log_in(&broker, grants.clone()).await, request).await;
            set_grants(&broker, grants.iter().filter(|grant| *grant != lost).cloned().collect()).await;
            assert_eq!(problem.await["code"], "denied", "{request} without {lost:?}");
        }
    }
}

#[tokio::test]
async fn a_handler_that_waits_without_a_check_of_its_own_ends_with_its_login() {
    let broker = start().await;
    let user = log_in(&broker, Vec::new()).await;
    let mut request = Raw::connect(broker.node.address()).await;
    let headers = format!("host: localhost\r\nauthorization: Bearer {}\r\nexpect: 100-continue", user.token);
    let content = "content-type: application/json\r\ncontent-length: 100";
    request.send(format!("POST /v1/topics HTTP/1.1\r\n{headers}\r\n{content}\r\n\r\n")).await;
    request.answer().await.expect("a response").expect(100);
    broker.lose(&user, Loss::Revocation).await;
    let problem = request.answer().await.expect("a response").json();
    Loss::Revocation.assert_in(&problem);
    assert_eq!(problem["effect"], "possible");
}
