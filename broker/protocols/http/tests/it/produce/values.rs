//! `POST …/values`.

use http::Method;
use levada_model::limits::{JSON_DEPTH_MAX, REQUEST_RECORDS_MAX};
use serde_json::json;

use super::{assert_says, column, count, topic, utf16};
use crate::harness::{Answer, Harness};

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";
const LINES: &str = "{\"id\":\"007\",\"name\":\"Zoë\",\"n\":19.5}\n{\"id\":\"b\",\"name\":\"A B\",\"n\":2}\n";

async fn send(harness: &Harness, path: &str, media: &str, body: impl Into<Vec<u8>>) -> Answer {
    harness.body(Method::POST, &format!("/v1/topics/{path}"), media, body.into()).await
}

fn zstd(text: &str) -> Vec<u8> {
    zstd::encode_all(text.as_bytes(), 1).expect("in memory")
}

#[tokio::test]
async fn each_form_of_the_same_values_stores_the_same_records() {
    let harness = Harness::start(|_| {}).await;
    let values = json!([{ "id": "007", "name": "Zoë", "n": 19.5 }, { "id": "b", "name": "A B", "n": 2 }]);
    let indented = format!("{values:#}");
    let form = format!("payload={}", values.to_string().replace('"', "%22").replace(' ', "+"));
    let forms: [(&str, &str, Vec<u8>); 14] = [
        ("", "application/x-ndjson", LINES.into()),
        ("", "application/jsonl", format!("\u{feff}{LINES}").into()),
        ("", JSON, LINES.into()),
        ("", JSON, indented.clone().into()),
        ("", "application/cloudevents-batch+json", values.to_string().into()),
        ("", "text/plain;charset=UTF-8", indented.clone().into()),
        ("", "text/plain", utf16(&indented)),
        ("", FORM, LINES.replace('\n', "").into()),
        ("", FORM, form.into()),
        ("", "application/octet-stream", zstd(LINES)),
        ("", "text/csv", "id,name,n\r\n007,Zoë,19.5\r\nb,A B,2\r\n".into()),
        ("", "text/csv; charset=ISO-8859-1", b"id,name,n\n007,Zo\xeb,19.5\nb,A B,2\n".into()),
        ("&format=csv&decimal=comma&header_line=2", FORM, "Orders\nid;name;n\n007;Zoë;19,5\nb;A B;2\n".into()),
        ("&columns=id,name,n&delimiter=tab&encoding=cp1252", "text/csv", b"007\tZo\xeb\t19.5\nb\tA B\t2\n".into()),
    ];
    for (index, (query, media, body)) in forms.into_iter().enumerate() {
        let name = format!("t{index}");
        let answer = send(&harness, &format!("{name}/values?key_pointer=/id{query}"), media, body).await.expect(200);
        assert_eq!(answer.json()["records"][1]["offset"], 1, "form {index}");
        assert_eq!(column(&harness, &name, "value").await, values, "form {index}");
        assert_eq!(column(&harness, &name, "key").await, json!(["007", "b"]), "form {index}");
    }
}

#[tokio::test]
async fn the_type_or_the_format_says_what_one_value_is() {
    let harness = Harness::start(|_| {}).await;
    for (index, (query, media, body, field, stored)) in [
        ("", JSON, "{\n  \"records\": [1]\n}\n", "value", json!([{ "records": [1] }])),
        ("", JSON, "[1,[2]]", "value", json!([1, [2]])),
        ("?format=json", JSON, "[1,2]", "value", json!([[1, 2]])),
        ("", "application/x-ndjson", "[1]\n[2]\n", "value", json!([[1], [2]])),
        ("?format=array", FORM, "[1]\n[2]\n", "value", json!([1, 2])),
        ("?date_order=day-first", "text/csv", "n,d\n1,1/2/2026\n", "value", json!([{ "n": 1, "d": "2026-02-01" }])),
        ("", JSON, "[null]", "value_text", json!(["null"])),
        ("", "text/plain", "[INFO] up\r\n[WARN] down\r\n", "value_text", json!(["[INFO] up", "[WARN] down"])),
        ("?format=text", "text/plain", "{a}\n", "value_text", json!(["{a}"])),
        ("?quoting=none", "text/csv", "a,b\n\"x\" y,NULL\n", "value", json!([{ "a": "\"x\" y", "b": null }])),
        ("?text_columns=n", "text/csv", "n,m\n1,2\n", "value", json!([{ "n": "1", "m": 2 }])),
    ]
    .into_iter()
    .enumerate()
    {
        send(&harness, &format!("t{index}/values{query}"), media, body).await.expect(200);
        assert_eq!(column(&harness, &format!("t{index}"), field).await, stored, "{body}");
    }
}

#[tokio::test]
async fn the_response_has_notes_on_doubtful_input_and_none_on_good_input() {
    let harness = Harness::start(|_| {}).await;
    let noted = send(&harness, "t/values", "text/csv", "id,price\n1,$5\n").await.expect(200).json();
    assert_eq!(noted["notes"], json!([r#"line 2: "$5" in the column "price" is no plain number, so it stays text"#]));
    let seconds = send(&harness, "t/records", JSON, r#"{"records":[{"value":1,"timestamp":1767225605}]}"#).await;
    assert!(seconds.expect(200).json()["notes"][0].as_str().is_some_and(|note| note.contains("looks like seconds")));
    for (media, body) in [("text/csv", "id,price\n1,5\n"), (JSON, LINES)] {
        assert_eq!(send(&harness, "t/values", media, body).await.expect(200).json().get("notes"), None);
    }
}

#[tokio::test]
async fn a_body_for_the_records_route_is_stored_as_one_value_with_a_note() {
    let harness = Harness::start(|_| {}).await;
    let list = json!({ "records": [{ "key": "a", "value": 1 }, { "key": "b", "value": 2 }] });
    for (media, body) in [(JSON, format!("{list:#}")), (FORM, list.to_string())] {
        let answer = send(&harness, "t/values", media, body).await.expect(200).json();
        let note = answer["notes"][0].as_str().unwrap_or_default();
        assert!(note.contains("POST /v1/topics/t/records"), "{answer}");
    }
    assert_eq!(column(&harness, "t", "value").await, json!([list, list]));

    for (query, body) in [
        ("?format=whole", list.clone()),
        ("?values_pointer=/batch", json!({ "batch": [list] })),
        ("", json!({ "records": [] })),
        ("", json!({ "records": [1, 2] })),
        ("", json!({ "records": [{ "value": 21.5, "unit": "C" }] })),
        ("", json!({ "records": [{ "value": 1 }], "total": 1 })),
    ] {
        let answer = send(&harness, &format!("t/values{query}"), JSON, body.to_string()).await.expect(200).json();
        assert_eq!(answer.get("notes"), None, "{query} {body}");
    }
}

#[tokio::test]
async fn a_webhook_gets_its_time_and_headers_and_is_stored_once() {
    let harness = Harness::start(|_| {}).await;
    let path = "/v1/topics/t/values?time_pointer=/created&time_unit=s&keep_headers=X-Event,x-absent";
    for (created, status, replayed) in
        [(1_767_225_605, 200, ""), (1_767_225_605, 200, "true"), (1_767_225_606, 422, "")]
    {
        let request = harness.request(Method::POST, path).header("idempotency-key", "7").header("x-event", "push");
        let request = request.header("x-secret", "s").header("ce-id", "7").header("content-encoding", "zstd");
        let answer = harness.send(request.body(zstd(&json!({ "created": created }).to_string()))).await.expect(status);
        assert_eq!(answer.header("idempotent-replayed"), replayed);
    }
    assert_eq!(column(&harness, "t", "timestamp").await, json!([1_767_225_605_000_u64]));
    assert_eq!(column(&harness, "t", "headers").await, json!([[["ce_id", "7"], ["x-event", "push"]]]));
}

#[tokio::test]
async fn bad_input_stores_nothing_and_names_line_and_cause() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({ "max.message.bytes": 50 })).await;
    topic(&harness, "compacted", 1, json!({ "cleanup.policy": "compact" })).await;
    let long = format!("1\n\n\"{}\"", "x".repeat(50));
    let deep = format!("1\n{}1{}", "{\"a\":".repeat(JSON_DEPTH_MAX + 1), "}".repeat(JSON_DEPTH_MAX + 1));
    for (path, media, body, status, line, words) in [
        ("t/values", JSON, "{\"n\":1}\n{\"n\":NaN}\n", 422, json!(2), "NaN"),
        ("t/values?key_pointer=/id", JSON, "{\"id\":1}\n{\"di\":2}\n", 422, json!(2), "/id"),
        ("t/values?time_pointer=/t", "text/csv", "n,t\n1,01/02/2026\n", 422, json!(2), "day and month"),
        ("t/values", JSON, &deep, 422, json!(2), "nested deeper than 128"),
        ("t/values", "text/csv", "a,b\n1,\"x\" y\n", 422, json!(2), "?quoting=none"),
        ("t/values?key_pointer=/a~b", JSON, "1", 400, json!(null), "~0"),
        ("t/values", JSON, &long, 413, json!(3), "line 3: "),
        ("compacted/values", JSON, "{}", 422, json!(1), "key_pointer"),
        ("t/values", JSON, "[]", 422, json!(null), "no values"),
        ("t/values", "application/xml", "<a/>", 415, json!(null), "/raw"),
        ("t/values?format=text", "multipart/form-data; boundary=x", "--x", 415, json!(null), "--data-binary"),
        ("t/values", "text/csv; charset=none", "a\n1\n", 415, json!(null), "charset"),
        ("t/values", "text/csv; header=absent", "a\nb\n", 400, json!(null), "columns="),
        ("t/values?delimiter=;", JSON, "1", 400, json!(null), "format=csv"),
        ("t/values", FORM, "[1,\"a\"]\n[2,\"b\"]\n", 422, json!(2), "format=json"),
        ("t/values?date_order=day-first", JSON, "1", 400, json!(null), "time_pointer"),
        ("t/values?time_unit=s", JSON, "1", 400, json!(null), "time_pointer"),
        ("t/values?format=xml", JSON, "1", 400, json!(null), "for format: expected json"),
    ] {
        let answer = send(&harness, path, media, body).await.expect(status);
        assert_says(&answer, words);
        assert_eq!(answer.json()["line"], line, "{answer:?}");
    }
    send(&harness, "t/values", JSON, "[\n{\"n\":1},\n{\"n\":2},\n").await.expect(422);
    assert_eq!(count(&harness, "t").await + count(&harness, "compacted").await, 0);
}

#[tokio::test]
async fn a_body_that_grows_beyond_a_limit_is_rejected() {
    let harness = Harness::start(|options| options.server.max_body_bytes = 300_000).await;
    harness.topic("t").await;
    let wide_rows = format!("{},b\n{}", "a".repeat(10_000), "1,2\n".repeat(200));
    for (media, body, limit) in [
        (JSON, zstd(&format!("\"{}\"\n", "x".repeat(1_000)).repeat(400)), "--max-body-bytes"),
        ("text/csv", wide_rows.into(), "bytes of records per request"),
        (JSON, "1\n".repeat(REQUEST_RECORDS_MAX + 1).into(), "records per request"),
    ] {
        assert_eq!(send(&harness, "t/values", media, body).await.expect(413).json()["limit"], limit);
    }
    assert_eq!(count(&harness, "t").await, 0);
}
