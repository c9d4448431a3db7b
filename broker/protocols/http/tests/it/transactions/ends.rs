//! How transactions begin and end, and errors on the way.

use http::Method;
use serde_json::{Value, json};

use super::{add_offsets, begin, committed, end, group_offsets, init, producing, store_in, transaction, try_begin};
use crate::harness::Harness;

#[tokio::test]
async fn a_commit_returns_when_its_records_can_be_read_and_has_the_next_epoch() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut producer = init(&harness, "billing-1").await;
    for round in 0..3_i64 {
        let transaction = begin(&harness, &producer).await;
        store_in(&harness, &transaction, "t", &[json!(round)]).await;
        assert_eq!(committed(&harness, "t").await.len() as i64, round, "nothing is seen before the end");
        let next = end(&harness, &transaction, "commit").await.expect(200).json();
        assert_eq!(committed(&harness, "t").await.last(), Some(&json!(round)), "seen with the answer");
        assert_eq!(next["producer_id"], producer["producer_id"]);
        assert!(next["producer_epoch"].as_i64() > producer["producer_epoch"].as_i64(), "{next}");
        producer = next;
    }
}

#[tokio::test]
async fn aborted_records_are_not_read_and_the_producer_continues() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let transaction = transaction(&harness, "p").await;
    store_in(&harness, &transaction, "t", &[json!("gone"), json!("gone too")]).await;
    let next = end(&harness, &transaction, "abort").await.expect(200).json();
    assert_eq!(committed(&harness, "t").await, [] as [Value; 0]);
    let transaction = begin(&harness, &next).await;
    store_in(&harness, &transaction, "t", &[json!("kept")]).await;
    end(&harness, &transaction, "commit").await.expect(200);
    assert_eq!(committed(&harness, "t").await, [json!("kept")]);
}

#[tokio::test]
async fn a_repeated_end_has_the_same_response_and_the_opposite_is_rejected() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut producer = init(&harness, "p").await;
    for (how, other) in [("commit", "abort"), ("abort", "commit")] {
        let transaction = begin(&harness, &producer).await;
        store_in(&harness, &transaction, "t", &[json!(how)]).await;
        let first = end(&harness, &transaction, how).await.expect(200).json();
        assert_eq!(end(&harness, &transaction, how).await.expect(200).json(), first);
        let refused = end(&harness, &transaction, other).await.expect(409);
        assert_eq!((refused.code().as_str(), &refused.json()["retryable"]), ("transaction-ended", &json!(false)));
        assert_eq!(end(&harness, &transaction, how).await.expect(200).json(), first, "whatever was tried");
        producer = first;
    }
    assert_eq!(committed(&harness, "t").await, [json!("commit")]);
}

#[tokio::test]
async fn a_repeated_end_has_the_same_response_after_a_restart() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let open = transaction(&harness, "p").await;
    store_in(&harness, &open, "t", &[json!(1)]).await;
    let first = end(&harness, &open, "commit").await.expect(200).json();
    let harness = harness.restart(|_| {}).await;
    assert_eq!(end(&harness, &open, "commit").await.expect(200).json(), first);
    assert_eq!(end(&harness, &open, "abort").await.expect(409).code(), "transaction-ended");
    assert_eq!(committed(&harness, "t").await, [json!(1)]);
}

#[tokio::test]
async fn an_open_transaction_survives_a_restart() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let open = transaction(&harness, "p").await;
    store_in(&harness, &open, "t", &[json!("before")]).await;
    let harness = harness.restart(|_| {}).await;
    assert_eq!(committed(&harness, "t").await, [] as [Value; 0]);
    store_in(&harness, &open, "t", &[json!("after")]).await;
    end(&harness, &open, "commit").await.expect(200);
    assert_eq!(committed(&harness, "t").await, [json!("before"), json!("after")]);
}

#[tokio::test]
async fn an_empty_transaction_can_be_committed_or_aborted() {
    let harness = Harness::start(|_| {}).await;
    let mut producer = init(&harness, "p").await;
    for how in ["commit", "abort", "commit"] {
        let transaction = begin(&harness, &producer).await;
        assert_eq!(begin(&harness, &producer).await, transaction, "the same begin again answers the same");
        producer = end(&harness, &transaction, how).await.expect(200).json();
    }
}

#[tokio::test]
async fn a_new_producer_with_the_same_id_fences_the_old_one_and_aborts_its_transaction() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let old = init(&harness, "p").await;
    let zombie = begin(&harness, &old).await;
    store_in(&harness, &zombie, "t", &[json!("zombie")]).await;
    let new = init(&harness, "p").await;
    assert!(
        new["producer_epoch"].as_i64() > old["producer_epoch"].as_i64() || new["producer_id"] != old["producer_id"]
    );

    let late = producing(&harness, &zombie, "t", json!([{ "value": "late", "partition": 0 }]));
    for refused in [
        harness.send(late).await,
        add_offsets(&harness, &zombie, &group_offsets("g", "t", 0)).await,
        end(&harness, &zombie, "commit").await,
        end(&harness, &zombie, "abort").await,
        try_begin(&harness, &old).await,
    ] {
        assert_eq!(refused.expect(403).code(), "producer-fenced");
    }
    // The records of the fenced producer do not block readers.
    let transaction = begin(&harness, &new).await;
    store_in(&harness, &transaction, "t", &[json!("new")]).await;
    end(&harness, &transaction, "commit").await.expect(200);
    assert_eq!(committed(&harness, "t").await, [json!("new")]);
}

#[tokio::test]
async fn a_late_request_about_a_transaction_never_changes_the_next_one() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let first = transaction(&harness, "p").await;
    store_in(&harness, &first, "t", &[json!("first")]).await;
    let next = end(&harness, &first, "commit").await.expect(200).json();
    let second = begin(&harness, &next).await;
    store_in(&harness, &second, "t", &[json!("second")]).await;
    assert_eq!(end(&harness, &first, "commit").await.expect(200).json(), next);
    assert_eq!(end(&harness, &first, "abort").await.expect(409).code(), "transaction-ended");
    let late = producing(&harness, &first, "t", json!([{ "value": "late", "partition": 0 }]));
    assert_eq!(harness.send(late).await.expect(409).code(), "transaction-ended");
    assert_eq!(committed(&harness, "t").await, [json!("first")]);
    end(&harness, &second, "abort").await.expect(200);
    assert_eq!(committed(&harness, "t").await, [json!("first")]);
}

#[tokio::test]
async fn an_ended_transaction_accepts_nothing() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    harness.topic("u").await;
    for how in ["commit", "abort"] {
        let transaction = transaction(&harness, how).await;
        store_in(&harness, &transaction, "t", &[json!(how)]).await;
        end(&harness, &transaction, how).await.expect(200);
        for topic in ["t", "u"] {
            let late = producing(&harness, &transaction, topic, json!([{ "value": "late", "partition": 0 }]));
            assert_eq!(harness.send(late).await.expect(409).code(), "transaction-ended", "{how} {topic}");
        }
        let late = add_offsets(&harness, &transaction, &group_offsets("g", "t", 0)).await.expect(409);
        assert_eq!(late.code(), "transaction-ended");
    }
    assert_eq!(committed(&harness, "t").await, [json!("commit")]);
    assert_eq!(committed(&harness, "u").await, [] as [Value; 0]);
}

#[tokio::test]
async fn unknown_transaction_ids_are_not_found() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let own = transaction(&harness, "p").await;
    let parts: Vec<i64> = own.split('-').map(|part| part.parse().expect("a number")).collect();
    let [coordinator, id, epoch] = parts[..] else { panic!("{own}") };
    let huge = "9".repeat(4_000);
    for other in [
        "x",
        "%20",
        "..%2F..",
        "0",
        &format!("{own}-0"),
        &format!("0{own}"),
        &format!("{}-{id}-{epoch}", (coordinator + 1) % 50),
        &format!("{}-{id}-{epoch}", u32::MAX),
        &format!("{coordinator}-{}-{epoch}", id + 1_000_000),
        &format!("{coordinator}-{}-{epoch}", i64::MAX),
        &format!("{coordinator}-{id}-{}", epoch + 1),
        &format!("{coordinator}-{id}-32767"),
        &huge,
    ] {
        for how in ["commit", "abort"] {
            let answer = end(&harness, other, how).await.expect(404);
            assert_eq!(answer.code(), "transaction-not-found", "{other}");
            assert!(answer.body.len() < 1_000, "{other}");
        }
        let answer = add_offsets(&harness, other, &group_offsets("g", "t", 0)).await.expect(404);
        assert_eq!(answer.code(), "transaction-not-found");
        if !other.contains('%') {
            let late = producing(&harness, other, "t", json!([{ "value": 1, "partition": 0 }]));
            assert_eq!(harness.send(late).await.expect(404).code(), "transaction-not-found", "{other}");
        }
    }
    end(&harness, &own, "commit").await.expect(200);
}

#[tokio::test]
async fn an_unexpected_body_is_ignored() {
    let harness = Harness::start(|_| {}).await;
    for body in ["{}", "no json", "{\"producer_epoch\":7}"] {
        let transaction = transaction(&harness, "p").await;
        let path = format!("/v1/transactions/{transaction}/commit");
        harness.body(Method::POST, &path, "application/json", body).await.expect(200);
    }
}

#[tokio::test]
async fn the_id_and_timeout_of_a_new_producer_are_checked() {
    let harness = Harness::start(|_| {}).await;
    for timeout in [Value::Null, json!(100), json!(60_000), json!(900_000)] {
        create_producer(&harness, json!({ "transactional_id": "p", "timeout_ms": timeout })).await.expect(200);
    }
    for (body, pointer) in [
        (json!({ "transactional_id": "p", "timeout_ms": 99 }), "/timeout_ms"),
        (json!({ "transactional_id": "p", "timeout_ms": 900_001 }), "/timeout_ms"),
        (json!({ "transactional_id": "p", "timeout_ms": 9_007_199_254_740_992_u64 }), "/timeout_ms"),
        (json!({ "transactional_id": "p", "timeout_ms": -1 }), "/timeout_ms"),
        (json!({ "transactional_id": "p", "timeout_ms": "1000" }), "/timeout_ms"),
        (json!({ "timeout_ms": 1_000 }), "/timeout_ms"),
        (json!({ "transactional_id": "" }), "/transactional_id"),
        (json!({ "transactional_id": "a\nb" }), "/transactional_id"),
        (json!({ "transactional_id": "é".repeat(256) }), "/transactional_id"),
        (json!({ "transactional_id": "__execute-1" }), "/transactional_id"),
        (json!({ "transactional_id": 7 }), "/transactional_id"),
        (json!({ "transactional_id": "p", "epoch": 1 }), "/epoch"),
    ] {
        let refused = create_producer(&harness, body.clone()).await.expect(422);
        assert_eq!(
            (refused.code().as_str(), &refused.json()["errors"][0]["pointer"]),
            ("invalid-field", &json!(pointer)),
            "{body}"
        );
    }
    create_producer(&harness, json!({ "transactional_id": "é".repeat(255) })).await.expect(200);
}

async fn create_producer(harness: &Harness, body: Value) -> crate::harness::Answer {
    harness.json(Method::POST, "/v1/producers", &body).await
}

#[tokio::test]
async fn only_a_producer_with_a_transactional_id_can_begin() {
    let harness = Harness::start(|_| {}).await;
    let plain = harness.json(Method::POST, "/v1/producers", &json!({})).await.expect(200).json();
    let own = init(&harness, "p").await;
    let later = json!({ "producer_id": own["producer_id"], "producer_epoch": own["producer_epoch"].as_i64().expect("a number") + 1 });
    for unknown in [plain, later, json!({ "producer_id": 9_007_199_254_740_991_u64, "producer_epoch": 0 })] {
        assert_eq!(try_begin(&harness, &unknown).await.expect(422).code(), "unknown-producer", "{unknown}");
    }
    let wrong = try_begin(&harness, &json!({ "producer_id": "7", "producer_epoch": 0 })).await.expect(422);
    assert_eq!(wrong.json()["errors"][0]["pointer"], "/producer_id");
    begin(&harness, &own).await;
}
