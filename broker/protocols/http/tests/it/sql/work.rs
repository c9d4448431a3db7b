//! Queries of one principal that would compute for hours: those of another one continue, and each ends when it is no
//! longer wanted.

use http::Method;
use levada_harness::Wait;
use serde_json::json;

use super::{lines, path, produce, rows};
use crate::harness::Answer;
use crate::raw::PATIENCE;
use crate::read::users::{Loss, User, new_token};
use crate::secured::Secured;

/// An expression that stays just below the work limit for one record.
const HEAVY: &str = "LEN(REGEXP_REPLACE(RPAD('a', n, 'a'), '.*[^a]|a', ''))";

async fn run_as(node: &Secured, user: &User, sql: &str) -> Answer {
    node.json_as(&user.token, Method::POST, "/v1/sql", &json!({ "sql": sql, "wait_ms": 60_000 })).await
}

#[tokio::test]
async fn heavy_queries_of_each_kind_stop_no_other_principal_and_end_with_their_client_or_login() {
    let node = Secured::start(|_| {}).await;
    let a = new_token(node.engine(), "a", None).await;
    let b = new_token(node.engine(), "b", None).await;
    for name in ["a", "b"] {
        node.grant(name, "develop", &format!("{name}_")).await;
    }
    // The first records are cheap, so that the slices grow before the others come.
    let records = (0..6_000).map(|at| json!({ "partition": 0, "value": { "n": if at < 1_500 { 1 } else { 7_500 } } }));
    produce(&node, "a_in", records.collect()).await;
    produce(&node, "b_in", json!([{ "value": { "n": 7 } }])).await;

    let mut streams = Vec::new();
    for sql in [
        format!("SELECT n FROM a_in WHERE {HEAVY} > 0"),
        format!("SELECT SUM({HEAVY}) FROM a_in"),
        format!("SELECT n FROM a_in WHERE {HEAVY} > 0 EMIT CHANGES"),
        format!("SELECT SUM({HEAVY}) FROM a_in EMIT CHANGES"),
    ] {
        streams
            .push(node.events(node.request_as(&a.token, Method::GET, &format!("{}&from=earliest", path(&sql)))).await);
    }
    for (name, query) in
        [("STREAM a_1", format!("{HEAVY} AS h FROM a_in")), ("TABLE a_2", format!("SUM({HEAVY}) AS h FROM a_in"))]
    {
        lines(run_as(&node, &a, &format!("CREATE {name} AS SELECT {query}")).await);
    }
    let sql = "CREATE STREAM b_out AS SELECT n FROM b_in; SELECT n FROM b_out";
    assert_eq!(rows(run_as(&node, &b, sql).await), json!([{ "n": 7 }]));

    lines(run_as(&node, &a, "TERMINATE a_1; TERMINATE a_2").await);
    streams.truncate(2);
    Wait::within(PATIENCE).until("both queries run", async || node.metric("levada_sql_queries").await == 2).await;
    node.lose(&a, Loss::Revocation).await;
    Wait::within(PATIENCE).until("no query is left", async || node.metric("levada_sql_queries").await == 0).await;
}
