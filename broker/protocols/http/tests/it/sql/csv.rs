//! The result of a query as CSV.

use http::Method;
use serde_json::json;

use super::{path, produce, run};
use crate::harness::{Answer, Harness};

fn request(harness: &Harness, method: Method, path: &str) -> reqwest::RequestBuilder {
    harness.request(method, path).header("accept", "text/csv")
}

async fn get(harness: &Harness, path: &str) -> Answer {
    harness.send(request(harness, Method::GET, path)).await
}

#[tokio::test]
async fn a_query_that_runs_once_gives_a_header_and_rows_in_which_text_stays_text() {
    let harness = Harness::start(|_| {}).await;
    let values =
        [json!({ "n": -1, "s": "=1+1" }), json!({ "n": 2, "s": "a,\"é\"\n" }), json!({ "s": "", "@x": [1, 2] })];
    produce(&harness, "t", values.iter().map(|value| json!({ "value": value })).collect()).await;
    for (sql, wanted, warnings) in [
        ("SELECT * FROM t", "n,s,'@x\n-1,'=1+1,\n2,\"a,\"\"é\"\"\n\",\n,\"\",\"[1,2]\"\n", ""),
        ("SELECT n FROM t", "n\n-1\n2\n\"\"\n", ""),
        ("SELECT DATE '2026-01-31' AS d, 1.10 AS m", "d,m\n2026-01-31,1.10\n", ""),
        ("SELECT n FROM t WHERE n = NULL", "n\n", "1"),
    ] {
        let posted = harness.send(request(&harness, Method::POST, "/v1/sql").json(&json!({ "sql": sql }))).await;
        for answer in [get(&harness, &path(sql)).await, posted] {
            assert_eq!(answer.body, wanted, "{sql}");
            assert_eq!(answer.header("content-type"), "text/csv; charset=utf-8");
            assert_eq!(answer.header("levada-warnings"), warnings, "{sql}");
        }
    }
    get(&harness, &path("SELECT n FROM t EMIT CHANGES")).await.expect(406);
    harness.get(&format!("{}&allow_incomplete=true", path("SELECT 1"))).await.expect(400);
    let two_statements = json!({ "sql": "CREATE STREAM made (n INT); SELECT 1" });
    harness.send(request(&harness, Method::POST, "/v1/sql").json(&two_statements)).await.expect(422);
    harness.get("/v1/topics/made").await.expect(404);
}

#[tokio::test]
async fn a_result_that_lacks_records_fails_or_breaks_off_unless_the_request_allows_it() {
    let harness = Harness::start(|_| {}).await;
    run(&harness, "CREATE STREAM t (n INT) WITH (PARTITIONS=1)").await.expect(200);
    produce(&harness, "t", (0..30).map(|n| json!({ "value": { "n": n } })).collect()).await;
    produce(&harness, "t", json!([{ "value_text": "no JSON" }])).await;
    let ticket = json!({ "queries": { "q": { "sql": "SELECT n FROM t" } } });
    let ticket = harness.json(Method::POST, "/v1/tickets", &ticket).await.json();
    let named = format!("/v1/sql?name=q&ticket={}", ticket["ticket"].as_str().expect("text"));
    let small = path("SELECT n FROM t");
    let large = path("SELECT n, REPEAT('x', 100000) AS pad FROM t");
    for path in [&small, &named] {
        assert_eq!(get(&harness, path).await.expect(422).code(), "incomplete-result");
    }
    let body = async { request(&harness, Method::GET, &large).send().await?.bytes().await };
    assert!(body.await.is_err());
    for path in [small, named, large] {
        let answer = get(&harness, &format!("{path}&allow_incomplete=true")).await.expect(200);
        assert_eq!(String::from_utf8_lossy(&answer.body).lines().count(), 31);
    }
}

#[tokio::test]
async fn the_code_of_a_warning_decides_whether_the_result_is_incomplete() {
    let harness = Harness::start(|_| {}).await;
    run(&harness, "CREATE STREAM t (n INT); CREATE STREAM copied AS SELECT n FROM t").await.expect(200);
    produce(&harness, "t", json!([{ "value": { "n": 1 } }, { "key": "gone", "value": null }])).await;
    for source in ["t", "copied"] {
        assert_eq!(get(&harness, &path(&format!("SELECT n FROM {source}"))).await.expect(200).body, "n\n1\n");
    }
    produce(&harness, "t", json!([{ "value": { "n": "n/a" } }])).await;
    get(&harness, &path("SELECT n FROM copied")).await.expect(422);
    let processor = harness.get("/v1/processors/copied").await.expect(200).json();
    let details = processor["warning_details"].as_array().expect("a list");
    let of_value = details.iter().find(|warning| warning["code"] == "null-value").expect("a warning");
    assert!(of_value["acceptable"] == true && of_value["last_at"].is_i64(), "{of_value}");
}
