//! All operations of queues and webhooks, and all their errors.

use std::sync::Arc;

use http::Method;
use levada_engine::{ConsumerAction, ShareHeartbeat};
use levada_model::{GroupName, MemberId, Principal, TopicName};
use serde_json::json;

use crate::groups::member::Member;
use crate::harness::Harness;
use crate::queues::webhooks::Endpoint;
use crate::queues::{post, put, receive, store};

const WEBHOOK: &str = "/v1/queues/jobs/webhook";

pub(crate) async fn run(harness: &Harness) {
    let endpoint = Endpoint::start().await;
    let allowing = Harness::start_under(Arc::clone(&harness.contract), |options| endpoint.allow(options)).await;
    for node in [harness, &allowing] {
        node.topic("tasks").await;
        put(node, "jobs", "tasks", json!({})).await.expect(201);
    }
    settings_change_or_conflict(harness).await;
    workers_succeed_and_are_rejected(harness).await;
    let webhook = json!({ "url": endpoint.url() });
    assert_eq!(harness.json(Method::PUT, WEBHOOK, &webhook).await.expect(422).code(), "address-not-allowed");
    harness.delete("/v1/queues/jobs").await.expect(204);
    a_missing_queue_is_not_found(harness, &endpoint).await;
    a_queue_of_kafka_clients_conflicts(&allowing, &endpoint).await;
    a_webhook_keeps_its_queue(&allowing, &endpoint).await;
}

async fn settings_change_or_conflict(harness: &Harness) {
    let mut config = harness.get("/v1/queues/jobs").await.expect(200).json()["config"].take();
    config["share.delivery.count.limit"] = json!(3);
    assert_eq!(put(harness, "jobs", "tasks", config.clone()).await.expect(200).json()["config"], config);
    assert_eq!(put(harness, "jobs", "tasks", json!({ "order": "key" })).await.expect(409).code(), "queue-conflict");
    assert_eq!(put(harness, "new", "no-such", json!({})).await.expect(404).code(), "topic-not-found");
    put(harness, "new", "tasks", json!({ "errors.deadletterqueue.topic.name": "tasks" })).await.expect(422);
    let member = Member::join(harness, "taken", &["tasks"]).await;
    assert_eq!(put(harness, "taken", "tasks", json!({})).await.expect(409).code(), "inconsistent-protocol");
    member.leave().await.expect(204);
    let joined = harness.json(Method::POST, "/v1/groups/jobs/members", &json!({ "topics": ["tasks"] })).await;
    assert_eq!(joined.expect(409).code(), "inconsistent-protocol");
    let offsets = json!({ "offsets": [{ "topic": "tasks", "partition": 0, "offset": 0 }] });
    let committed = harness.json(Method::PUT, "/v1/groups/jobs/offsets", &offsets).await;
    assert_eq!(committed.expect(409).code(), "inconsistent-protocol");
    harness.get("/v1/queues").await.expect(200);
}

async fn workers_succeed_and_are_rejected(harness: &Harness) {
    store(harness, "tasks", 1).await;
    assert_eq!(post(harness, "jobs/pause", json!({})).await.expect(200).json()["paused"], true);
    assert_eq!(post(harness, "jobs/receive", json!({})).await.expect(200).json()["records"], json!([]));
    assert_eq!(post(harness, "jobs/resume", json!({})).await.expect(200).json()["paused"], false);
    let extend = json!({ "extend": [receive(harness, "jobs", 1).await[0]["receipt"]] });
    post(harness, "jobs/acknowledge", extend.clone()).await.expect(200);
    assert_eq!(post(harness, "jobs/reset", json!({ "start": "latest" })).await.expect(200).json()["lag"], 0);
    assert_eq!(post(harness, "jobs/acknowledge", extend).await.expect(409).code(), "lock-lost");
    for call in ["receive", "acknowledge", "reset"] {
        post(harness, &format!("jobs/{call}"), json!({ "other": 1 })).await.expect(422);
    }
}

async fn a_missing_queue_is_not_found(harness: &Harness, endpoint: &Endpoint) {
    for (method, path, body) in [
        (Method::GET, "", json!({})),
        (Method::DELETE, "", json!({})),
        (Method::POST, "/pause", json!({})),
        (Method::POST, "/resume", json!({})),
        (Method::POST, "/reset", json!({ "start": "latest" })),
        (Method::POST, "/receive", json!({})),
        (Method::POST, "/acknowledge", json!({ "accept": ["0-0-1-1-1-256d"] })),
        (Method::PUT, "/webhook", json!({ "url": endpoint.url() })),
        (Method::GET, "/webhook", json!({})),
        (Method::DELETE, "/webhook", json!({})),
    ] {
        let answer = harness.json(method, &format!("/v1/queues/jobs{path}"), &body).await;
        assert_eq!(answer.expect(404).code(), "queue-not-found", "{path}");
    }
}

async fn a_queue_of_kafka_clients_conflicts(harness: &Harness, endpoint: &Endpoint) {
    let join = ShareHeartbeat {
        member_id: MemberId::new("member").expect("an id"),
        action: ConsumerAction::Join,
        client: String::new(),
        host: String::new(),
        principal: None,
        topics: Some(vec![TopicName::new("tasks").expect("a name")]),
    };
    let engine = harness.node.engine().expect("it is open");
    let name = GroupName::new("shared").expect("a name");
    engine.share_heartbeat(&Principal::operator(), &name, join).await.expect("it joins");
    for (method, path, body, code) in [
        (Method::POST, "/receive", json!({}), "queue-conflict"),
        (Method::PUT, "/webhook", json!({ "url": endpoint.url() }), "queue-conflict"),
        (Method::POST, "/reset", json!({ "start": "latest" }), "group-not-empty"),
        (Method::DELETE, "", json!({}), "group-not-empty"),
    ] {
        let answer = harness.json(method, &format!("/v1/queues/shared{path}"), &body).await;
        assert_eq!(answer.expect(409).code(), code, "{path}");
    }
}

async fn a_webhook_keeps_its_queue(harness: &Harness, endpoint: &Endpoint) {
    let webhook = json!({ "url": endpoint.url(), "steps": [{ "filter": { "json": "/n", "greater": 1 } }] });
    for status in [201, 200] {
        harness.json(Method::PUT, WEBHOOK, &webhook).await.expect(status);
    }
    assert_eq!(harness.get(WEBHOOK).await.expect(200).json()["steps"], webhook["steps"]);
    assert_eq!(harness.delete("/v1/queues/jobs").await.expect(409).code(), "queue-conflict");
    harness.delete(WEBHOOK).await.expect(204);
    assert_eq!(harness.get(WEBHOOK).await.expect(404).code(), "webhook-not-found");
}
