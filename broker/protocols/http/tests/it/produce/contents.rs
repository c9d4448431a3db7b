//! With dead letters, no contents fail a request: at `/values` and at an inlet.

use http::Method;
use serde_json::{Value, json};

use super::{column, count, raw_value, topic};
use crate::bodies::gzip;
use crate::harness::{Answer, Harness};
use crate::modules::put_transform;
use crate::redrive::{outcomes, redrive};

const JSON: Headers = &[("content-type", "application/json")];
const TEXT: Headers = &[("content-type", "text/plain")];
const CSV: Headers = &[("content-type", "text/csv")];
const GZIP: Headers = &[("content-encoding", "gzip")];

type Headers<'a> = &'a [(&'a str, &'a str)];

#[derive(Clone, Copy, Debug)]
enum Door {
    Values,
    Inlet,
}

/// What a body becomes.
enum Expected {
    /// This many records, and these dead letters.
    Split(u64, &'static [&'static [u8]]),
    /// One dead letter with the whole body.
    Whole,
}

/// The address of a new topic at a door.
struct Address {
    path: String,
    topic: String,
    letters: String,
}

impl Door {
    const BOTH: [Self; 2] = [Self::Values, Self::Inlet];

    async fn open(self, harness: &Harness, name: &str, config: Value, options: &str) -> Address {
        let name = format!("{self:?}-{name}").to_lowercase();
        topic(harness, &name, 1, config).await;
        let path = match self {
            Self::Values => format!("/v1/topics/{name}/values?on_error=dead-letter&{options}"),
            Self::Inlet => {
                let options: Value = options.split('&').filter_map(|pair| pair.split_once('=')).collect();
                let document = json!({ "topic": name, "options": options });
                harness.json(Method::PUT, &format!("/v1/inlets/{name}"), &document).await.expect(201);
                format!("/in/{name}")
            }
        };
        Address { path, letters: format!("{name}.dead-letter"), topic: name }
    }
}

impl Address {
    /// Sends a body twice with one key. Returns the first response.
    async fn send_twice(&self, harness: &Harness, headers: Headers<'_>, body: &[u8]) -> Answer {
        let first = post(harness, &self.path, headers, body).await;
        assert_eq!(first.status, 200, "{}: {first:?}", self.topic);
        post(harness, &self.path, headers, body).await.expect(200);
        first
    }

    async fn letters(&self, harness: &Harness) -> Vec<Vec<u8>> {
        let mut letters = Vec::new();
        if harness.get(&format!("/v1/topics/{}", self.letters)).await.status == 200 {
            for offset in 0..count(harness, &self.letters).await {
                letters.push(raw_value(harness, &self.letters, 0, offset).await);
            }
        }
        letters
    }
}

async fn post(harness: &Harness, path: &str, headers: Headers<'_>, body: &[u8]) -> Answer {
    let request = harness.request(Method::POST, path).header("idempotency-key", "k").body(body.to_vec());
    harness.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await
}

#[tokio::test]
async fn each_body_is_stored_or_is_a_dead_letter_and_a_repeat_adds_nothing() {
    use Expected::{Split, Whole};

    let harness = Harness::start(|_| {}).await;
    let packed = gzip(b"1\n2\n3\n");
    let cut = &packed[..packed.len() - 6];
    let deep = "[".repeat(2_000) + &"]".repeat(2_000);
    let large = format!("[\"{}", "x".repeat(2 << 20));
    // The headers, the options, the body, its status without dead letters, and the result with them.
    let cases: &[(Headers, &str, &[u8], u16, Expected)] = &[
        (JSON, "", b"", 422, Split(0, &[])),
        (JSON, "", b"[]", 422, Split(0, &[])),
        (GZIP, "", b"", 400, Split(0, &[])),
        (CSV, "", b"id,name\n", 422, Split(0, &[])),
        (JSON, "", b"\xef\xbb\xbf[1,2]", 200, Split(2, &[])),
        (TEXT, "", b"{\"n\":1}\nGET /a 200\n[warn] slow", 422, Split(3, &[])),
        (TEXT, "", b"[{main}] started\nGET /a 200", 422, Split(2, &[])),
        (TEXT, "", b"{\"n\":1}\n{\"cu\n{\"n\":2}", 422, Split(2, &[b"{\"cu"])),
        (TEXT, "", b"[\n{\"n\":1},\noops\n]", 422, Whole),
        (JSON, "", b"{\"n\":1}\n[warn] slow\n{\"n\":2}", 422, Split(2, &[b"[warn] slow"])),
        (JSON, "", b"[{\"n\":1},{\"m\":\"caf\xe9\"},{\"n\":2}]", 422, Split(2, &[b"{\"m\":\"caf\xe9\"}"])),
        (JSON, "", b"[1,\"a\tb\",{\"a\":undefined},2]", 422, Split(2, &[b"\"a\tb\"", b"{\"a\":undefined}"])),
        (JSON, "time_pointer=/t", b"[{\"t\":\"2026-01-01\"},{\"t\":\"x\"}]", 422, Split(1, &[b"{\"t\":\"x\"}"])),
        (JSON, "", b"[{\"n\":1},{\"n\":", 422, Whole),
        (JSON, "", large.as_bytes(), 422, Whole),
        (JSON, "", b"PK\x03\x04zip", 415, Whole),
        (JSON, "", cut, 422, Whole),
        (GZIP, "", cut, 400, Whole),
        (GZIP, "", b"[1]", 400, Whole),
        (&[("content-encoding", "snappy")], "", b"\x01\x00x", 415, Whole),
        (&[("content-type", "application/msgpack")], "", b"\x81\xa1n\x01", 415, Whole),
        (&[("content-type", "multipart/form-data; boundary=x")], "format=json", b"--x--", 415, Whole),
        (&[("content-type", "text/plain; charset=ebcdic")], "", b"a", 415, Whole),
        (&[("content-type", "text/plain; charset=shift_jis")], "", b"a\n\x81\n", 422, Whole),
        (&[("content-type", "text/csv; header=absent")], "", b"1,2\n", 400, Whole),
        (CSV, "values_pointer=/a", b"a\n1\n", 400, Whole),
        (CSV, "", b"007,Bob\n008,Ann\n", 422, Whole),
        (CSV, "", b"a,b\n1,\"x\n", 422, Whole),
        (CSV, "", b"id,name1,Ann", 422, Whole),
    ];
    for (number, (headers, options, body, status, expected)) in cases.iter().enumerate() {
        for door in Door::BOTH {
            let address = door.open(&harness, &number.to_string(), json!({}), options).await;
            address.send_twice(&harness, headers, body).await;
            let (stored, letters) = match expected {
                Split(stored, letters) => (*stored, letters.to_vec()),
                Whole => (0, vec![*body]),
            };
            assert_eq!(count(&harness, &address.topic).await, stored, "{}", address.topic);
            assert_eq!(address.letters(&harness).await, letters, "{}", address.topic);
            if matches!(expected, Whole) {
                let report = redrive(&harness, &address.letters, json!({})).await.expect(200).json();
                assert_eq!(outcomes(&report), ["skipped"], "{}: {report}", address.topic);
                assert_eq!(count(&harness, &address.topic).await, 0, "{}", address.topic);
            }
        }
        let name = format!("fail-{number}");
        topic(&harness, &name, 1, json!({})).await;
        let answer = post(&harness, &format!("/v1/topics/{name}/values?{options}"), headers, body).await;
        assert_eq!(answer.status, *status, "{name}: {answer:?}");
    }
    for door in Door::BOTH {
        let address = door.open(&harness, "deep", json!({}), "format=json").await;
        address.send_twice(&harness, JSON, format!("1\n{deep}").as_bytes()).await;
        assert_eq!(address.letters(&harness).await, [deep.as_bytes()]);
    }
}

#[tokio::test]
async fn with_skip_a_syntax_error_in_an_array_fails_the_request() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({})).await;
    for body in [&b"[1,{a},2]"[..], b"[1,\"caf\xe9\",2]", b"1\n[warn] slow\n2"] {
        post(&harness, "/v1/topics/t/values?on_error=skip", JSON, body).await.expect(422);
    }
    assert_eq!(count(&harness, "t").await, 0);
}

#[tokio::test]
async fn the_letter_of_a_value_without_a_time_has_its_key() {
    let harness = Harness::start(|_| {}).await;
    for door in Door::BOTH {
        let address = door.open(&harness, "t", json!({}), "key_pointer=/id&time_pointer=/t").await;
        address.send_twice(&harness, JSON, br#"[{"id":"a","t":"2026-01-01"},{"id":"b","t":"x"}]"#).await;
        assert_eq!(column(&harness, &address.letters, "key").await, json!(["b"]), "{door:?}");
    }
}

#[tokio::test]
async fn a_batch_in_another_encoding_is_split() {
    let harness = Harness::start(|_| {}).await;
    let document = json!({ "topic": "t", "batch_pointer": "/batch" });
    harness.json(Method::PUT, "/v1/inlets/a", &document).await.expect(201);
    let latin = &[("content-type", "application/json; charset=iso-8859-1")];
    post(&harness, "/in/a", latin, b"{\"batch\":[\"tea\",\"caf\xe9\"]}").await.expect(200);
    assert_eq!(column(&harness, "t", "value").await, json!(["tea", "café"]));
}

#[tokio::test]
async fn data_in_the_query_of_an_empty_delivery_are_a_dead_letter() {
    let harness = Harness::start(|_| {}).await;
    let address = Door::Inlet.open(&harness, "t", json!({}), "").await;
    post(&harness, &format!("{}?order=7", address.path), &[], b"").await.expect(200);
    assert!(column(&harness, &address.letters, "headers").await.to_string().contains("POST /?order=7"));
}

#[tokio::test]
async fn each_record_is_judged_however_many_the_validator_fails_on() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "v", json!({})).await;
    let config = json!({ "validator": "module:v", "cleanup.policy": "compact", "max.message.bytes": 200 });
    let large = "x".repeat(200);
    let values = (0..100).map(|n| match n % 25 {
        0..3 => json!({ "id": n, "text": "trap" }),
        3 => json!({ "id": n, "text": "deadline" }),
        4 => json!({ "id": n, "text": "reject this" }),
        5 => json!({ "id": n, "text": large }),
        6 => json!({ "id": null }),
        _ => json!({ "id": n }),
    });
    let body = values.collect::<Value>().to_string();
    let keys: Value = (0..100).filter(|n| n % 25 > 6).map(|n| n.to_string()).collect();
    for door in Door::BOTH {
        let address = door.open(&harness, "t", config.clone(), "key_pointer=/id").await;
        address.send_twice(&harness, JSON, body.as_bytes()).await;
        assert_eq!(column(&harness, &address.topic, "key").await, keys, "{door:?}");
        assert_eq!(count(&harness, &address.letters).await, 28, "{door:?}");
    }
    topic(&harness, "skip", 1, config).await;
    post(&harness, "/v1/topics/skip/values?on_error=skip&key_pointer=/id", JSON, body.as_bytes()).await.expect(207);
    assert_eq!(column(&harness, "skip", "key").await, keys);
}

#[tokio::test]
async fn a_body_whose_records_are_too_large_together_is_stored_once_in_portions() {
    let harness = Harness::start(|options| options.server.max_body_bytes = 2_000).await;
    // With this header, a portion has 8 records. Equal portions must not count as repeats of each other.
    let wide = "x".repeat(1_000);
    let headers = [("record-header-wide", wide.as_str())];
    let lines = "1\n{x}\n".repeat(20);
    let cut = format!("[{}", "1,".repeat(40));
    let endless = "1\n".repeat(200);
    for door in Door::BOTH {
        for (name, body, expected) in
            [("lines", &lines, [20, 20]), ("cut", &cut, [0, 1]), ("endless", &endless, [0, 1])]
        {
            let address = door.open(&harness, name, json!({}), "").await;
            address.send_twice(&harness, &headers, body.as_bytes()).await;
            let counts = [count(&harness, &address.topic).await, count(&harness, &address.letters).await];
            assert_eq!(counts, expected, "{}", address.topic);
        }
        let address = door.open(&harness, "limit", json!({}), "").await;
        let above = "1\n".repeat(1_001);
        for (headers, body) in
            [(JSON, above.clone().into()), (GZIP, gzip(above.as_bytes())), (JSON, gzip(above.as_bytes()))]
        {
            assert_eq!(post(&harness, &address.path, headers, &body).await.expect(413).code(), "body-too-large");
        }
    }
    topic(&harness, "ids", 2, json!({})).await;
    let document = json!({ "topic": "ids", "id": "value:/n" });
    harness.json(Method::PUT, "/v1/inlets/ids", &document).await.expect(201);
    let body: Value = (0..40).map(|n| json!({ "n": n % 30 })).chain(vec![json!({}); 3]).collect();
    let answer = post(&harness, "/in/ids", &headers, body.to_string().as_bytes()).await.expect(200);
    assert_eq!(answer.json(), json!({ "stored": 33, "repeated": 10, "dead_letters": 0 }));
}

#[tokio::test]
async fn a_backlog_has_no_limit_of_values_and_the_response_lists_only_the_first() {
    let harness = Harness::start(|_| {}).await;
    let address = Door::Values.open(&harness, "t", json!({}), "").await;
    let body = "{x}\n".repeat(10_001) + &"1\n".repeat(90_001);
    let answer = post(&harness, &address.path, JSON, body.as_bytes()).await.expect(200).json();
    assert_eq!([count(&harness, &address.topic).await, count(&harness, &address.letters).await], [90_001, 10_001]);
    assert_eq!(answer["records"].as_array().expect("results").len(), 10_000);
    let note = "records lists only the first 10000 of 100002 records; in all, 90001 are stored and 10001 are invalid";
    assert_eq!(answer["notes"], json!([note]));
}
