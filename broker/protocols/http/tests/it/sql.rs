//! SQL over HTTP: the forms of requests and responses, errors with their places, and look-ups. Not here: what
//! statements mean (the tests of `levada-queries`).

mod csv;
mod live;
mod work;

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};

/// Runs statements as `application/sql`.
pub(crate) async fn run(harness: &Harness, sql: &str) -> Answer {
    harness.body(Method::POST, "/v1/sql", "application/sql", sql.to_owned()).await
}

/// The path of a `GET` with this text.
pub(crate) fn path(sql: &str) -> String {
    format!("/v1/sql?sql={}", utf8_percent_encode(sql, NON_ALPHANUMERIC))
}

/// The lines of a response with status 200.
#[track_caller]
pub(crate) fn lines(answer: Answer) -> Vec<Value> {
    let answer = answer.expect(200);
    assert_eq!(answer.header("content-type"), "application/x-ndjson");
    let lines = answer.body.split_inclusive(|byte| *byte == b'\n');
    lines.map(|line| serde_json::from_slice(line).expect("a line of JSON")).collect()
}

#[track_caller]
fn rows(answer: Answer) -> Value {
    let lines = lines(answer);
    assert_eq!(lines.last().expect("a line")["type"], "end", "{lines:?}");
    lines.iter().filter(|line| line["type"] == "row").map(|line| line["row"].clone()).collect()
}

pub(crate) async fn produce(harness: &Harness, topic: &str, records: Value) {
    harness
        .json(Method::POST, &format!("/v1/topics/{topic}/records"), &json!({ "records": records }))
        .await
        .expect(200);
}

#[tokio::test]
async fn statements_run_in_each_form_of_request_and_errors_have_their_places() {
    let harness = Harness::start(|_| {}).await;
    let records = "{\"records\":[{\"value\":{\"n\":1,\"v\":[\r\n12345678901234567890.10]}},{\"value\":{\"n\":2}},{\"value\":{\"n\":3}}]}";
    harness.body(Method::POST, "/v1/topics/t/records", "application/json", records).await.expect(200);
    each_form_gives_the_same_rows(&harness).await;
    errors_name_their_place(&harness).await;
    a_get_changes_nothing(&harness).await;
    keys_are_looked_up(&harness).await;
    an_update_counts_once_and_says_how_far_it_came(&harness).await;
}

async fn each_form_gives_the_same_rows(harness: &Harness) {
    let sql = "SELECT n\r\nFROM t WHERE n < ?";
    let utf16: Vec<u8> = format!("\u{feff}{sql}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let fields = "params=[3]&from=tail:2&wait_ms=99999999999999999999";
    for answer in [
        harness.json(Method::POST, "/v1/sql", &json!({ "sql": sql, "params": [3], "from": "tail:2" })).await,
        harness.body(Method::POST, &format!("/v1/sql?{fields}"), "application/sql; charset=utf-8", sql).await,
        harness.body(Method::POST, &format!("/v1/sql?{fields}"), "application/sql", utf16).await,
        harness.get(&format!("{}&{fields}", path(sql))).await,
    ] {
        assert_eq!(rows(answer), json!([{ "n": 2 }]));
    }

    let query = path("SELECT v FROM t WHERE n = 1");
    let ndjson = harness.get(&query).await;
    assert!(String::from_utf8_lossy(&ndjson.body).contains("12345678901234567890.10]"), "{ndjson:?}");
    let ndjson = lines(ndjson);
    let whole = harness.send(harness.request(Method::GET, &query).header("accept", "application/json")).await;
    assert_eq!(whole.expect(200).json(), json!({ "lines": ndjson }));

    let events = || harness.request(Method::GET, &query).header("accept", "text/event-stream");
    let stream = String::from_utf8(harness.send(events()).await.expect(200).body.into()).expect("text");
    assert!(stream.starts_with("retry: 1000\ndata: ") && stream.ends_with("}\nid: end\n\n"), "{stream}");
    let data = stream.lines().filter_map(|line| line.strip_prefix("data: "));
    assert_eq!(data.map(|line| serde_json::from_str(line).expect("JSON")).collect::<Vec<Value>>(), ndjson);
    harness.send(events().header("last-event-id", "end")).await.expect(204);
}

async fn errors_name_their_place(harness: &Harness) {
    let declared = "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='t');\n";
    let deep = format!("SELECT {}1 FROM t", "ABS(".repeat(10_000));
    for (sql, code, effect, place) in [
        ("SELECT 'é😀',\r\n  n FROM t WHERE WHERE", "sql-syntax", "none", Some([2, 18, 5])),
        (&format!("{declared}SELECT 'é😀', m FROM s"), "invalid-sql", "partial", Some([2, 14, 1])),
        (declared, "sql-name-conflict", "none", Some([1, 15, 1])),
        ("SELECT n FROM t; SELECT n FROM t", "invalid-sql", "none", None),
        (&deep, "sql-too-large", "none", None),
        (&" ".repeat(300_000), "sql-too-large", "none", None),
    ] {
        let problem = run(harness, sql).await.json();
        assert_eq!((&problem["code"], &problem["effect"]), (&json!(code), &json!(effect)), "{problem}");
        let found = json!([problem["line"], problem["column"], problem["length"]]);
        assert!(place.is_none_or(|place| found == json!(place)), "{problem}");
    }

    let sql = "SELECT n FROM t";
    let nested = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    for (query, media, body, code, words) in [
        ("", "application/json", format!(r#"{{"sql":"{sql}","from":"now"}}"#), "invalid-field", "/from"),
        ("", "application/json", format!(r#"{{"sql":"{sql}","params":[1]}}"#), "invalid-field", "/params"),
        (
            "",
            "application/json",
            format!(r#"{{"sql":"SELECT ? FROM t","params":[{nested}]}}"#),
            "sql-too-large",
            "deeply",
        ),
        ("", "application/json", format!(r#"{{"sql":"{sql}","limit":1}}"#), "invalid-field", "/limit"),
        ("", "application/json", sql.to_owned(), "invalid-json", ""),
        ("?from=latest", "application/json", format!(r#"{{"sql":"{sql}"}}"#), "unknown-parameter", "from"),
        ("?from=now", "application/sql", sql.to_owned(), "invalid-parameter", "from"),
        ("?params=1", "application/sql", sql.to_owned(), "invalid-parameter", "a JSON array"),
        ("?cursor=x", "application/sql", format!("{sql} EMIT CHANGES"), "invalid-cursor", ""),
        ("", "application/x-www-form-urlencoded", sql.to_owned(), "unsupported-media-type", "application/sql"),
    ] {
        let problem = harness.body(Method::POST, &format!("/v1/sql{query}"), media, body).await.json();
        assert!(problem["code"] == code && problem["detail"].to_string().contains(words), "{code}: {problem}");
    }
    let latin =
        harness.body(Method::POST, "/v1/sql", "application/sql", &b"SELECT\n'\xe9' FROM t"[..]).await.expect(400);
    assert!(latin.json()["detail"].to_string().contains("UTF-8"), "{latin:?}");
}

async fn a_get_changes_nothing(harness: &Harness) {
    for sql in ["CREATE STREAM new (n INT)", "INSERT INTO s VALUES (4); SELECT n FROM s", "DROP STREAM s DELETE TOPIC"]
    {
        assert_eq!(harness.get(&path(sql)).await.expect(422).code(), "invalid-sql", "{sql}");
    }
    harness.get("/v1/topics/new").await.expect(404);
    assert_eq!(rows(run(harness, "SELECT COUNT(*) AS n FROM s").await), json!([{ "n": 3 }]));
}

async fn an_update_counts_once_and_says_how_far_it_came(harness: &Harness) {
    lines(run(harness, "CREATE TABLE votes WITH (PARTITIONS=2)").await);
    let records =
        json!([{ "key": "a", "partition": 0, "value": { "n": 0 } }, { "key": "b", "partition": 1, "value": 7 }]);
    produce(harness, "votes", records).await;
    for (more, status) in [(1, 200), (1, 200), (2, 422)] {
        let body = json!({ "sql": "UPDATE votes SET n = n + ? WHERE ROWKEY = 'a'", "params": [more] });
        let request = harness.request(Method::POST, "/v1/sql").header("idempotency-key", "k").json(&body);
        harness.send(request).await.expect(status);
    }
    assert_eq!(rows(run(harness, "SELECT n FROM votes WHERE ROWKEY = 'a'").await), json!([{ "n": 1 }]));
    let problem = run(harness, "UPDATE votes SET n = 0").await.expect(422).json();
    assert_eq!(problem["effect"], "partial");
    assert!(problem["detail"].as_str().expect("a text").contains("has changed 1 of its rows"), "{problem}");
}

async fn keys_are_looked_up(harness: &Harness) {
    let records = json!([
        { "key": "a b", "value": 1 },
        { "key": "gone", "value": 2 },
        { "key_base64": "+/8=", "value": 3 },
        { "key": "", "value": 4 },
        { "key": "a b", "value": { "n": 5 } },
        { "key": "gone", "value": null },
    ]);
    produce(harness, "keys", records).await;
    let found = harness.get("/v1/topics/keys/lookup?key=a+b").await.expect(200);
    assert_eq!(found.body, harness.get("/v1/topics/keys/partitions/0/records/4").await.body);
    for (query, value) in
        [("key_base64=+/8=", "3"), ("key_base64=-_8", "3"), ("key=", "4"), ("key=a%20b", r#"{"n":5}"#)]
    {
        assert_eq!(
            harness.get(&format!("/v1/topics/keys/lookup?raw&{query}")).await.expect(200).body,
            value,
            "{query}"
        );
    }
    for (path, code) in [
        ("keys/lookup?key=gone", "no-record"),
        ("keys/lookup?key=A%20B&wait_ms=1", "no-record"),
        ("none/lookup?key=a", "topic-not-found"),
        ("keys/lookup", "invalid-parameter"),
        ("keys/lookup?key=a&key_base64=YQ", "invalid-parameter"),
        ("keys/lookup?key_base64=!", "invalid-parameter"),
    ] {
        assert_eq!(harness.get(&format!("/v1/topics/{path}")).await.code(), code, "{path}");
    }
}
