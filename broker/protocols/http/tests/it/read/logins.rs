//! Event streams, long polls and uploads whose client loses its login or a permission meanwhile.

use std::time::Duration;

use http::Method;
use levada_access::Quota;
use levada_model::ResourceKind;
use serde_json::json;

use super::users::{Loss, body_for};
use crate::log::Log;
use crate::processors::document;
use crate::raw::Raw;
use crate::secured::Secured;

const TOPIC: &str = "/v1/topics/t/records";

/// No heartbeat or time-out ends a wait during a test.
async fn start() -> Secured {
    Secured::with_topics(|options| {
        options.server.sse_heartbeat = Duration::from_secs(600);
        options.server.body_timeout = Duration::from_secs(600);
    })
    .await
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn an_event_stream_ends_with_a_problem_while_it_waits_and_while_it_is_paused() {
    let node = start().await;
    node.store("t", 1).await;
    let losses = Loss::OF_TOPIC.into_iter().chain([Loss::Grant(ResourceKind::Module, "m")]);
    for (number, loss) in losses.enumerate() {
        for paused_by in [None, Some(Quota::BytesOut), Some(Quota::ModuleMs)] {
            let user = node.user(&format!("user-{number}-{}", paused_by.map_or("none", Quota::as_str))).await;
            if let Some(quota) = paused_by {
                node.use_up(&user, quota).await;
            }
            let path = format!("{TOPIC}?from=earliest&filter=module:m");
            let mut events = node.events(node.request_as(&user.token, Method::GET, &path)).await;
            if paused_by.is_none() {
                events.expect("message").await;
            }
            node.lose(&user, loss).await;
            events.expect_end(loss).await;
        }
    }
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn a_stream_of_a_log_ends_with_a_problem_also_while_it_is_paused() {
    let node = start().await;
    let steps = json!([{ "transform": { "module": "m", "config": {} } }]);
    let put = node.request(Method::PUT, "/v1/processors/p").json(&document("t", "other", steps));
    node.send(put).await.expect(201);
    let module = Loss::Grant(ResourceKind::Module, "m");
    let processor = Loss::Grant(ResourceKind::Processor, "p");
    for (number, (loss, paths)) in [
        (Loss::Expiry, &["modules/m", "processors/p"][..]),
        (Loss::Revocation, &["modules/m", "processors/p"]),
        (module, &["modules/m"]),
        (processor, &["processors/p"]),
    ]
    .into_iter()
    .enumerate()
    {
        let user = node.user(&format!("user-{number}")).await;
        if number % 2 == 1 {
            node.use_up(&user, Quota::BytesOut).await;
        }
        let mut streams = Vec::new();
        for path in paths {
            streams.push(node.events(node.request_as(&user.token, Method::GET, &format!("/v1/{path}/logs"))).await);
        }
        node.lose(&user, loss).await;
        for events in &mut streams {
            events.expect_end(loss).await;
        }
    }
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn a_long_poll_of_a_partition_a_topic_or_a_group_ends_with_its_status() {
    let mut log = Log::record();
    let node = start().await;
    for loss in Loss::OF_TOPIC {
        let user = node.user("user").await;
        let member = node.join(&user).await;
        let mut polls = Vec::new();
        for path in ["/v1/topics/t/partitions/0/records?offset=0", "/v1/topics/t/records?from=latest", &member] {
            let mut poll = Raw::connect(node.node.address()).await;
            let id = format!("poll-{}", polls.len());
            let headers = format!("host: localhost\r\nauthorization: Bearer {}\r\nx-request-id: {id}", user.token);
            poll.send(format!("GET {path}&wait_ms=60000 HTTP/1.1\r\n{headers}\r\n\r\n")).await;
            log.wait_for(&["request received", &id]).await;
            polls.push(poll);
        }
        assert!(polls.iter().all(Raw::has_nothing), "they wait");
        node.lose(&user, loss).await;
        for poll in &mut polls {
            let answer = poll.answer().await.expect("a response");
            assert_eq!(answer.json()["status"], answer.status.as_u16());
            loss.assert_in(&answer.json());
        }
        let (member, _) = member.split_once("/records").expect("the path of a read");
        node.send(node.request_as(&node.user("user").await.token, Method::DELETE, member)).await.expect(204);
    }
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn an_upload_ends_with_a_last_problem_while_it_is_idle_and_while_it_is_paused() {
    let node = start().await;
    let mut stored = 0;
    for loss in [Loss::Expiry, Loss::Revocation] {
        for is_paused in [false, true] {
            let user = node.user(&format!("user-{stored}")).await;
            node.set_quota(&user, Quota::BytesIn, is_paused.into()).await;
            let (_open, mut results) = node.upload(&user, "{\"value\":1}\n{\"value\":2}").await;
            assert_eq!(results.json().await, Some(json!({ "line": 1, "partition": 0, "offset": stored })));
            node.lose(&user, loss).await;
            let last = results.json().await.expect("a last line");
            assert_eq!((&last["done"], &last["accepted"]), (&json!(false), &json!(1)), "{last}");
            loss.assert_in(&last["problem"]);
            assert_eq!(results.json().await, None);
            stored += 1;
            assert_eq!(node.count().await, stored, "the acknowledged line, and not the unfinished one");
        }
    }
}

#[tokio::test]
async fn an_upload_rejects_its_lines_while_the_permission_is_missing() {
    let node = start().await;
    let user = node.user("user").await;
    let loss = Loss::Grant(ResourceKind::Topic, "t");
    let (lines, mut results) = node.upload(&user, "{").await;
    node.lose(&user, loss).await;
    lines.send("\"value\":1}\n".into()).expect("it is open");
    loss.assert_in(&results.json().await.expect("a result")["problem"]);
    node.user("user").await;
    lines.send("{\"value\":2}\n".into()).expect("it is open");
    assert_eq!(results.json().await, Some(json!({ "line": 2, "partition": 0, "offset": 0 })));
    drop(lines);
    assert_eq!(results.json().await, Some(json!({ "done": true, "accepted": 1, "refused": 1 })));
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn a_slow_body_that_outlives_its_credential_stores_nothing() {
    let node = start().await;
    for loss in Loss::OF_TOPIC {
        let user = node.user("user").await;
        let mut requests = Vec::new();
        for path in ["topics/t/records", "topics/t/values", "topics/t/raw", "transactions/execute"] {
            let body = body_for(path);
            let mut request = Raw::connect(node.node.address()).await;
            let headers = format!("host: localhost\r\nauthorization: Bearer {}\r\nexpect: 100-continue", user.token);
            let content = format!("content-type: application/json\r\ncontent-length: {}", body.len());
            request.send(format!("POST /v1/{path} HTTP/1.1\r\n{headers}\r\n{content}\r\n\r\n")).await;
            request.answer().await.expect("a response").expect(100);
            requests.push((request, body));
        }
        node.lose(&user, loss).await;
        for (mut request, body) in requests {
            request.send(body).await;
            loss.assert_in(&request.answer().await.expect("a response").json());
        }
    }
    assert_eq!(node.count().await, 0);
}

#[tokio::test]
async fn an_event_stream_continues_with_a_new_ticket_after_its_last_cursor() {
    let node = start().await;
    let user = node.user("user").await;
    let old = format!("{TOPIC}?from=earliest&ticket={}", node.ticket(&user, 60_000).await.token);
    let mut events = node.events(node.request_without_login(Method::GET, &old)).await;
    node.store("t", 1).await;
    let (_, cursor) = events.expect("message").await;
    node.pass_time_of_day(60_000).await;
    node.store("t", 1).await;
    events.expect_end(Loss::Expiry).await;
    // After this status a browser gives up.
    node.send(node.request_without_login(Method::GET, &old).header("accept", "text/event-stream")).await.expect(401);

    let new = format!("{TOPIC}?from={cursor}&ticket={}", node.ticket(&user, 60_000).await.token);
    let mut events = node.events(node.request_without_login(Method::GET, &new)).await;
    assert_eq!(events.expect("message").await.0["offset"], 1);
    node.lose(&user, Loss::Revocation).await;
    events.expect_end(Loss::Revocation).await;
}
