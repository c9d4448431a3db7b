//! What the holder of a ticket can write, and what it learns from that.

use http::Method;
use serde_json::{Value, json};

use super::{PAGE, Shop, from_page, open_socket, post};
use crate::harness::Harness;
use crate::login::request_with;
use crate::modules::put_transform;

const VALUES: &str = "/v1/topics/clicks/values";
const RECORDS: &str = "/v1/topics/clicks/records";

async fn ticket_of(shop: &Shop, subject: &str) -> String {
    shop.ticket(json!({ "subject": subject, "writes": { "clicks": { "key": subject, "headers": { "shop": "7" } } } }))
        .await
}

/// The key and the value of each record of `clicks`, which has only the ticket's header.
async fn stored(broker: &Harness) -> Value {
    let read = broker.get(&format!("{RECORDS}?from=earliest")).await.expect(200).json();
    let records = read["records"].as_array().expect("records");
    for headers in records.iter().map(|record| record["headers"].to_string()) {
        assert!(headers.contains("shop") && headers.contains('7') && !headers.contains("traceparent"), "{headers}");
    }
    records.iter().map(|record| json!([record["key"], record["value"]])).collect()
}

#[tokio::test]
async fn a_page_of_any_origin_writes_values_under_its_own_key_and_gets_no_offset() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let ticket = ticket_of(&shop, "ana").await;
    let asking =
        [PAGE, ("access-control-request-method", "POST"), ("access-control-request-headers", "idempotency-key")];
    let preflight = broker
        .send(request_with(broker, Method::OPTIONS, &format!("{VALUES}?ticket={ticket}"), &asking))
        .await
        .expect(200);
    assert!(preflight.header("access-control-allow-methods").contains("POST"), "{preflight:?}");
    // A beacon with a JSON `Blob` needs both.
    assert_eq!(preflight.header("access-control-allow-origin"), PAGE.1);
    assert_eq!(preflight.header("access-control-allow-credentials"), "true");

    for (path, media, body) in [
        (VALUES, "application/json", "1"),
        (VALUES, "text/plain;charset=UTF-8", r#"[{"beacon":2}]"#),
        (RECORDS, "text/plain;charset=UTF-8", r#"{"records":[{"value":3}]}"#),
        (RECORDS, "application/json", r#"{"records":[{"key":"ana","value":4}]}"#),
    ] {
        let request = from_page(broker, Method::POST, path, &ticket)
            .header("content-type", media)
            .header("traceparent", "00-1-2-01");
        let answer = broker.send(request.body(body)).await.expect(200);
        assert_eq!(answer.header("access-control-allow-origin"), PAGE.1);
        assert_eq!(answer.json()["records"][0]["offset"], Value::Null, "{answer:?}");
    }
    let mut socket = open_socket(broker, &ticket).await;
    socket.send(json!({ "type": "produce", "id": 1, "topic": "clicks", "records": [{ "value": 5 }] })).await;
    assert_eq!(socket.expect("produced").await["records"][0]["offset"], Value::Null);
    assert_eq!(stored(broker).await, json!([["ana", 1], ["ana", { "beacon": 2 }], ["ana", 3], ["ana", 4], ["ana", 5]]));
}

#[tokio::test]
async fn a_frame_of_a_ticket_may_have_an_idempotency_key_but_no_expected_offset_or_transaction() {
    let shop = Shop::start().await;
    let mut socket = open_socket(&shop.broker, &ticket_of(&shop, "ana").await).await;
    let frame = json!({ "type": "produce", "id": 1, "topic": "clicks", "records": [{ "value": 1 }] });
    for (field, value, kind) in [
        ("expected_offset", json!(0), "error"),
        ("transaction", json!("3-7-2"), "error"),
        ("idempotency_key", json!("k"), "produced"),
        ("idempotency_key", json!("k"), "produced"),
    ] {
        let mut frame = frame.clone();
        frame[field] = value;
        socket.send(frame).await;
        let response = socket.expect(kind).await;
        assert!(kind == "produced" || response["problem"]["code"] == "denied", "{response}");
    }
    assert_eq!(stored(&shop.broker).await, json!([["ana", 1]]));
}

#[tokio::test]
async fn a_request_that_chooses_more_than_values_is_rejected_as_a_whole() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let ticket = ticket_of(&shop, "ana").await;
    let mut socket = open_socket(broker, &ticket).await;
    for choice in
        [json!({ "key": "ben" }), json!({ "partition": 0 }), json!({ "timestamp": 1 }), json!({ "value_schema_id": 1 })]
    {
        let mut record = choice;
        record["value"] = json!(1);
        let records = json!([{ "value": 0 }, record]);
        post(broker, RECORDS, &ticket, &json!({ "records": records })).await.expect(403);
        socket.send(json!({ "type": "produce", "id": 1, "topic": "clicks", "records": records })).await;
        assert_eq!(socket.refusal().await.1, "denied", "{record}");
    }
    let producer = [("producer-id", "1"), ("producer-epoch", "0"), ("producer-sequence", "0")];
    for (path, headers) in [
        ("clicks/values?key=ben", &[][..]),
        ("clicks/values?key_pointer=/id", &[]),
        ("clicks/values?partition=0", &[]),
        ("clicks/values?value_schema=latest", &[]),
        ("clicks/values?keep_headers=origin", &[]),
        ("clicks/values", &[("record-header-shop", "8")]),
        ("clicks/values", &[("ce-id", "1")]),
        ("clicks/values", &[("expected-offset", "0")]),
        ("clicks/values", &[("transaction", "1-1-0")]),
        ("clicks/values", &producer),
        ("clicks/records", &[("content-type", "application/x-ndjson")]),
        ("clicks/records?partition=0", &[("content-type", "application/vnd.levada.record-batch")]),
        ("clicks/raw", &[]),
        ("sales/values", &[]),
        ("new/values", &[]),
    ] {
        let mut request =
            from_page(broker, Method::POST, &format!("/v1/topics/{path}"), &ticket).body(r#"{"id":"ben"}"#);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let answer = broker.send(request).await;
        assert_eq!(answer.status, 403, "{path} {headers:?}: {answer:?}");
    }
    assert_eq!(stored(broker).await, json!([]));
}

#[tokio::test]
async fn idempotency_keys_count_for_each_subject_and_survive_a_renewal() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    for (subject, replayed) in [("ana", ""), ("ben", ""), ("ana", "true")] {
        broker.clock.advance(1);
        let request =
            from_page(broker, Method::POST, RECORDS, &ticket_of(&shop, subject).await).header("idempotency-key", "k");
        let answer = broker.send(request.json(&json!({ "records": [{ "value": 1 }] }))).await.expect(200);
        assert_eq!(
            (answer.header("idempotent-replayed"), &answer.json()["records"][0]["offset"]),
            (replayed, &Value::Null)
        );
    }
    assert_eq!(stored(broker).await, json!([["ana", 1], ["ben", 1]]));
}

#[tokio::test]
async fn the_schema_of_the_topic_applies() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let schema = r#"{"type":"record","name":"Click","fields":[{"name":"n","type":"int"}]}"#;
    broker.json(Method::POST, "/subjects/clicks-value/versions", &json!({ "schema": schema })).await.expect(200);
    broker
        .json(Method::PATCH, "/v1/topics/clicks", &json!({ "config": { "schema.required": "value" } }))
        .await
        .expect(200);
    let ticket = ticket_of(&shop, "ana").await;
    assert_eq!(post(broker, VALUES, &ticket, &json!({ "n": "one" })).await.code(), "schema-mismatch");
    let records = json!([{ "value": { "n": "one" } }]);
    assert_eq!(post(broker, RECORDS, &ticket, &json!({ "records": records })).await.code(), "schema-mismatch");
    let mut socket = open_socket(broker, &ticket).await;
    socket.send(json!({ "type": "produce", "id": 1, "topic": "clicks", "records": records })).await;
    assert_eq!(socket.refusal().await.1, "schema-mismatch");
    post(broker, VALUES, &ticket, &json!({ "n": 1 })).await.expect(200);
    broker
        .send(from_page(broker, Method::POST, VALUES, &ticket).header("content-type", "text/csv").body("n\n2\n"))
        .await
        .expect(200);
    assert_eq!(stored(broker).await, json!([["ana", { "n": 1 }], ["ana", { "n": 2 }]]));
}

#[tokio::test]
async fn the_validator_of_the_topic_applies_on_every_path() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    put_transform(broker, "v", json!({})).await;
    broker
        .json(Method::PATCH, "/v1/topics/clicks", &json!({ "config": { "validator": "module:v" } }))
        .await
        .expect(200);
    let ticket = ticket_of(&shop, "ana").await;
    let records = json!([{ "value_text": "fine" }, { "value_text": "reject this" }]);
    assert_eq!(post(broker, RECORDS, &ticket, &json!({ "records": records })).await.code(), "record-rejected");
    let mut socket = open_socket(broker, &ticket).await;
    socket.send(json!({ "type": "produce", "id": 1, "topic": "clicks", "records": records })).await;
    assert_eq!(socket.refusal().await.1, "record-rejected");
    assert_eq!(post(broker, VALUES, &ticket, &json!("reject this")).await.code(), "record-rejected");
    post(broker, VALUES, &ticket, &json!("fine")).await.expect(200);
    assert_eq!(stored(broker).await, json!([["ana", "fine"]]));
}

#[tokio::test]
async fn many_busy_subjects_leave_bytes_for_a_quiet_one() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let mut busy = Vec::new();
    for number in 0..6 {
        busy.push(ticket_of(&shop, &format!("busy-{number}")).await);
    }
    let quiet = ticket_of(&shop, "quiet").await;
    broker.json(Method::PATCH, "/v1/quotas/shop", &json!({ "bytes_in_per_second": 2_000 })).await.expect(200);
    let mut written = 0;
    for _ in 0..6 {
        // Each sends large and small values, until all are rejected.
        for bytes in [1_400, 200, 40] {
            for ticket in &busy {
                while post(broker, VALUES, ticket, &json!("x".repeat(bytes - 2))).await.status == 200 {
                    written += bytes;
                }
            }
        }
        post(broker, VALUES, &quiet, &json!("x".repeat(18))).await.expect(200);
        broker.clock.advance(500);
    }
    // The first balance, 2.5 seconds, and the debt of one request and of the reserve.
    assert!((5_000..=2_000 + 5_000 + 1_400 + 500).contains(&written), "{written}");
}

#[tokio::test]
async fn a_subject_that_uses_up_the_quota_of_bytes_stops_only_itself() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let greedy = ticket_of(&shop, "greedy").await;
    let modest = ticket_of(&shop, "modest").await;
    broker.json(Method::PATCH, "/v1/quotas/shop", &json!({ "bytes_in_per_second": 1_000 })).await.expect(200);
    let large = json!("x".repeat(800));
    assert_eq!(post(broker, VALUES, &greedy, &large).await.expect(413).json()["limit_value"], 750);
    post(broker, "/v1/sql", &greedy, &large).await.expect(413);
    let mut socket = open_socket(broker, &greedy).await;
    socket.send(json!({ "type": "produce", "id": 1, "topic": "clicks", "records": [{ "value": large }] })).await;
    assert_eq!(socket.refusal().await.1, "body-too-large");

    // The largest debt that one subject can cause.
    for status in [200, 200, 429] {
        post(broker, VALUES, &greedy, &json!("x".repeat(740))).await.expect(status);
    }
    post(broker, VALUES, &modest, &json!("x".repeat(180))).await.expect(200);
    // Until the principal's debt is paid, a subject has only its share of the reserve.
    post(broker, VALUES, &modest, &json!(1)).await.expect(429);
    broker.clock.advance(1_000);
    broker.json_as(&shop.token, Method::POST, VALUES, &json!(1)).await.expect(200);
    post(broker, VALUES, &modest, &json!(1)).await.expect(200);
}

#[tokio::test]
async fn with_on_error_skip_a_bad_record_of_a_beacon_loses_no_good_one() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let schema = json!({ "schemaType": "JSON", "schema": r#"{"type":["integer","string"]}"# });
    broker.json(Method::POST, "/subjects/clicks-value/versions", &schema).await.expect(200);
    put_transform(broker, "v", json!({})).await;
    let config = json!({ "config": { "schema.required": "value", "validator": "module:v" } });
    broker.json(Method::PATCH, "/v1/topics/clicks", &config).await.expect(200);
    let ticket = ticket_of(&shop, "ana").await;
    let records = format!("{RECORDS}?on_error=skip");
    let values = format!("{VALUES}?on_error=skip");
    for (path, media, body, codes) in [
        (
            &records,
            "text/plain",
            r#"{"records":[{"valeu":0},{"value":1},{"value":[]},{"value":"reject this"},{"value":2}]}"#,
            json!(["invalid-field", null, "schema-mismatch", "record-rejected", null]),
        ),
        (&values, "application/json", r#"["trap",3,true]"#, json!(["module-failed", null, "schema-mismatch"])),
        (&values, "application/x-ndjson", "4\n{oops}\n5\n", json!([null, "invalid-record", null])),
    ] {
        let request = from_page(broker, Method::POST, path, &ticket).header("content-type", media).body(body);
        let answer = broker.send(request).await.expect(207).json();
        let found =
            answer["records"].as_array().expect("records").iter().map(|record| record["problem"]["code"].clone());
        assert_eq!(found.collect::<Value>(), codes, "{answer}");
    }
    post(broker, &values, &ticket, &json!(6)).await.expect(200);
    for (path, body, code) in [
        (&values, json!([true]), "schema-mismatch"),
        (&values, json!(vec![0; 100_001]), "body-too-large"),
        (&records, json!({ "records": vec![0; 100_001] }), "body-too-large"),
        (&records, json!({ "records": [] }), "invalid-field"),
        (&records, json!({ "records": [{ "value": 7, "key": "bob" }] }), "denied"),
        (&format!("{VALUES}?on_error=maybe"), json!(7), "invalid-parameter"),
    ] {
        assert_eq!(post(broker, path, &ticket, &body).await.code(), code, "{path}");
    }
    for _attempt in 0..2 {
        let request = from_page(broker, Method::POST, &values, &ticket).header("idempotency-key", "k");
        broker.send(request.json(&json!([true, 7, "reject this"]))).await.expect(207);
    }
    post(broker, &format!("{VALUES}?on_error=dead-letter"), &ticket, &json!(8)).await.expect(403);
    assert_eq!(stored(broker).await, (1..=7).map(|n| json!(["ana", n])).collect::<Value>());
}

#[tokio::test]
async fn busy_subjects_leave_requests_for_the_ticket_of_a_quiet_one() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let busy = [ticket_of(&shop, "ana").await, ticket_of(&shop, "bob").await];
    broker.json(Method::PATCH, "/v1/quotas/shop", &json!({ "requests_per_second": 30 })).await.expect(200);
    for round in 0..8 {
        broker.clock.advance(500);
        for ticket in &busy {
            while post(broker, VALUES, ticket, &json!(1)).await.status == 200 {}
        }
        for refused in [json!({ "subject": "ana", "topics": ["clicks"] }), json!({ "topics": ["clicks"] }), json!(1)] {
            shop.try_ticket(&refused).await.expect(429);
        }
        let quiet = ticket_of(&shop, &format!("quiet-{round}")).await;
        post(broker, VALUES, &quiet, &json!(1)).await.expect(200);
    }
    let mut issued = 0;
    while shop.try_ticket(&json!({ "subject": format!("new-{issued}"), "topics": ["clicks"] })).await.status == 201 {
        issued += 1;
        assert!(issued <= 8, "new subjects get no more than the reserve");
    }
}
