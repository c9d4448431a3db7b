//! Push queries and live queries as event streams and through the WebSocket: cursors, credit, tickets, quotas, and the
//! loss of access.

use std::time::Duration;

use http::Method;
use levada_access::Quota;
use levada_harness::Wait;
use serde_json::{Value, json};

use super::{lines, path, produce, run};
use crate::harness::Harness;
use crate::raw::PATIENCE;
use crate::read::users::{Lines, Loss};
use crate::secured::Secured;
use crate::ws::client::Client;
use crate::ws::logins::open;

const PUSH: &str = "SELECT n FROM t EMIT CHANGES";

/// The data and the id of the next event with this type of line.
async fn until(events: &mut Lines, line_type: &str) -> (Value, String) {
    loop {
        let (line, id) = events.expect("message").await;
        if line["type"] == line_type {
            return (line, id);
        }
    }
}

/// The lines of `sql` frames, without `progress`, up to the frame that has a line of this type.
async fn frames_until(client: &mut Client, line_type: &str) -> Vec<Value> {
    let mut lines: Vec<Value> = Vec::new();
    while !lines.iter().any(|line| line["type"] == line_type) {
        let frame = client.expect("sql").await;
        lines.extend(
            frame["lines"].as_array().expect("lines").iter().filter(|line| line["type"] != "progress").cloned(),
        );
    }
    lines
}

fn types(lines: &[Value]) -> Vec<&str> {
    lines.iter().map(|line| line["type"].as_str().expect("a type")).collect()
}

async fn subscribe(client: &mut Client, sql: &str) {
    client.send(json!({ "type": "subscribe", "id": "s", "sql": sql, "from": "earliest" })).await;
}

#[tokio::test]
async fn a_page_follows_a_query_as_long_as_its_user_may() {
    let node = Secured::with_topics(|options| options.server.sse_heartbeat = Duration::from_millis(20)).await;
    produce(&node, "t", json!([{ "value": { "n": 1 } }, { "value": { "n": 2 } }])).await;
    an_event_stream_continues_at_its_last_id(&node).await;
    rows_need_credit(&node).await;
    a_live_query_sends_versions_over_events_and_sockets(&node).await;
    a_ticket_only_queries_its_topics(&node).await;
    a_quota_pauses_a_query(&node).await;
    a_query_ends_with_the_access_also_while_it_waits(&node).await;
    Wait::within(PATIENCE).until("no query is left", async || node.metric("levada_sql_queries").await == 0).await;
}

async fn an_event_stream_continues_at_its_last_id(node: &Secured) {
    let request = || node.request(Method::GET, &format!("{}&from=earliest", path(PUSH)));
    let mut events = node.events(request()).await;
    assert_eq!(until(&mut events, "columns").await.0["resumed"], false);
    while until(&mut events, "row").await.0["row"]["n"] != 2 {}
    let (progress, id) = until(&mut events, "progress").await;
    assert_eq!(progress["cursor"], id);
    assert_eq!(node.get("/v1/readers").await.json()["readers"][0]["topic"], "t");
    drop(events);

    produce(node, "t", json!([{ "value": { "n": 3 } }])).await;
    let mut events = node.events(request().header("last-event-id", id)).await;
    assert_eq!(until(&mut events, "columns").await.0["resumed"], true);
    assert_eq!(until(&mut events, "row").await.0["row"], json!({ "n": 3 }));
}

async fn rows_need_credit(node: &Secured) {
    let mut client = open(node, &node.user("credit").await).await;
    subscribe(&mut client, "SELECT n FROM t").await;
    assert_eq!(types(&frames_until(&mut client, "columns").await), ["columns"]);
    client.credit(2).await;
    let first = frames_until(&mut client, "row").await;
    assert_eq!(first, [1, 2].map(|n| json!({ "type": "row", "row": { "n": n } })));
    client.is_quiet().await;
    client.credit(1).await;
    assert_eq!(types(&frames_until(&mut client, "end").await), ["row", "end"]);

    // Each end frees the id.
    subscribe(&mut client, "SELECT n FROM").await;
    let problem = &client.expect("error").await["problem"];
    assert_eq!((&problem["code"], &problem["column"]), (&json!("sql-syntax"), &json!(14)));
    subscribe(&mut client, "CREATE STREAM t (n INT)").await;
    assert_eq!(client.refusal().await, (json!("s"), "invalid-sql".to_owned()));
    subscribe(&mut client, "SELECT COUNT(*) AS n FROM t EMIT CHANGES").await;
    client.credit(1).await;
    let table = frames_until(&mut client, "caught_up").await;
    assert_eq!((&table[0]["kind"], &table[1]["row"]), (&json!("table"), &json!({ "n": 3 })));
    client.send(json!({ "type": "unsubscribe", "id": "s" })).await;
    client.until("unsubscribed").await;
}

async fn a_live_query_sends_versions_over_events_and_sockets(node: &Secured) {
    let sql = "LIVE SELECT n FROM t ORDER BY n DESC LIMIT 2";
    let mut events = node.events(node.request(Method::GET, &path(sql))).await;
    assert_eq!(until(&mut events, "columns").await.0["live"], true);
    let (first, _) = until(&mut events, "row").await;
    assert_eq!(until(&mut events, "caught_up").await.0["order"][0], first["key"]);

    let mut client = open(node, &node.user("versions").await).await;
    subscribe(&mut client, sql).await;
    client.credit(2).await;
    assert_eq!(types(&frames_until(&mut client, "caught_up").await), ["columns", "row", "row", "caught_up"]);

    client.send(json!({ "type": "sync", "id": "s", "number": 7 })).await;
    assert_eq!(types(&frames_until(&mut client, "caught_up").await), ["caught_up"]);
    assert_eq!(client.expect("synced").await["number"], 7);

    // The response waits for the credit of its version.
    let total = "LIVE SELECT COUNT(*) AS n FROM t";
    client.send(json!({ "type": "subscribe", "id": "total", "sql": total, "versions": true })).await;
    client.send(json!({ "type": "sync", "id": "total", "number": 1 })).await;
    assert_eq!(types(&frames_until(&mut client, "columns").await), ["columns"]);
    client.is_quiet().await;
    client.send(json!({ "type": "credit", "id": "total", "records": 1 })).await;
    assert_eq!(types(&frames_until(&mut client, "caught_up").await), ["row", "caught_up"]);
    assert_eq!(client.until("synced").await["id"], "total");

    client.send(json!({ "type": "subscribe", "id": "push", "sql": PUSH })).await;
    client.send(json!({ "type": "sync", "id": "push", "number": 1 })).await;
    let refusal = client.until("error").await.to_string();
    assert!(refusal.contains("no LIVE query"), "{refusal}");
}

async fn a_ticket_only_queries_its_topics(node: &Secured) {
    run(node, "CREATE STREAM secret_name (n INT) WITH (KAFKA_TOPIC='other')").await.expect(200);
    let ticket = node.ticket(&node.user("page").await, 60_000).await.token;
    for (method, path, status) in [
        (Method::GET, path("SELECT COUNT(*) FROM t"), 200),
        (Method::GET, "/v1/topics/t/lookup?key=k".to_owned(), 404),
        (Method::GET, path("SELECT n FROM other"), 403),
        (Method::GET, path("SELECT a.n FROM t a JOIN other b ON a.n = b.n"), 403),
        (Method::GET, path("SELECT n FROM secret_nam"), 403),
        (Method::GET, "/v1/topics/other/lookup?key=k".to_owned(), 403),
        (Method::POST, path("SELECT n FROM t"), 403),
    ] {
        let request = node.request_without_login(method, &format!("{path}&ticket={ticket}"));
        let answer = node.send(request.header("origin", "https://page.example")).await.expect(status);
        assert_eq!(answer.header("access-control-allow-origin"), "https://page.example", "{path}");
        assert!(!String::from_utf8_lossy(&answer.body).contains("secret_name"), "{answer:?}");
    }
}

async fn a_quota_pauses_a_query(node: &Secured) {
    let user = node.user("slow").await;
    let mut client = open(node, &user).await;
    let mut events = node.events(node.request_as(&user.token, Method::GET, &path(PUSH))).await;
    until(&mut events, "columns").await;
    node.use_up(&user, Quota::BytesOut).await;
    // A stream that is paused says that it is still there.
    while events.event().await.expect("an event").0 != "heartbeat" {}
    assert_eq!(
        node.get_as(&user.token, &path("SELECT n FROM t")).await.expect(429).json()["limit"],
        Quota::BytesOut.as_str()
    );
    subscribe(&mut client, "SELECT n FROM t").await;
    produce(node, "t", json!([{ "value": { "n": 4 } }])).await;
    assert_eq!(lines(run(node, "SELECT n FROM t").await).last().expect("its end")["rows"], 4);
    client.is_quiet().await;
    node.set_quota(&user, Quota::BytesOut, 0).await;
    assert_eq!(until(&mut events, "row").await.0["row"], json!({ "n": 4 }));
    frames_until(&mut client, "columns").await;

    node.use_up(&user, Quota::BytesIn).await;
    let insert = json!({ "sql": "INSERT INTO secret_name VALUES (1)" });
    node.json_as(&user.token, Method::POST, "/v1/sql", &insert).await.expect(429);
}

async fn a_query_ends_with_the_access_also_while_it_waits(node: &Secured) {
    for (number, loss) in Loss::OF_TOPIC.into_iter().enumerate() {
        let user = node.user(&format!("user-{number}")).await;
        let mut events = node.events(node.request_as(&user.token, Method::GET, &path(PUSH))).await;
        until(&mut events, "columns").await;
        let mut without_credit = open(node, &user).await;
        subscribe(&mut without_credit, PUSH).await;
        frames_until(&mut without_credit, "columns").await;
        if number > 0 {
            node.use_up(&user, Quota::BytesOut).await;
        }
        node.lose(&user, loss).await;
        loss.assert_in(&without_credit.until("error").await["problem"]);
        let (problem, id) = loop {
            let (name, data, id) = events.event().await.expect("a problem is the last event");
            if name == "problem" {
                break (data, id);
            }
        };
        loss.assert_in(&problem);
        assert_eq!((id == "end", events.event().await), (matches!(loss, Loss::Grant(..)), None));
    }
}

#[tokio::test]
async fn each_node_lists_the_queries_of_all_with_their_viewers() {
    let first = Harness::start(|_| {}).await;
    lines(run(&first, "CREATE TABLE t (id STRING PRIMARY KEY, shop INT); INSERT INTO t VALUES ('a', 7)").await);
    let second = Harness::start(|options| options.cluster.join.push(first.authority())).await;
    let sql = "SELECT * FROM t WHERE shop = ? EMIT CHANGES";
    let mut viewers = Vec::new();
    for shop in [7, 7, 8] {
        viewers.push(second.stream(second.request(Method::GET, &format!("{}&params=%5B{shop}%5D", path(sql)))).await);
    }
    let wanted = json!({"sql": sql, "node": 2, "topics": ["t"], "viewers": 3, "runs": 2, "read": 1, "routed": true,
        "shared": true, "indexed": true, "advice": null});
    Wait::within(PATIENCE)
        .until_ok(async || {
            let list = first.get("/v1/queries").await.expect(200).json();
            let mut members = wanted.as_object().expect("an object").iter();
            if members.all(|(name, value)| list["queries"][0][name] == *value) { Ok(()) } else { Err(list.to_string()) }
        })
        .await;
    assert_eq!((second.metric("levada_sql_viewers").await, second.metric("levada_sql_queries").await), (3, 2));

    drop(viewers);
    second.node.shutdown().await.expect("clean");
    let list = first.get("/v1/queries").await.expect(200).json();
    assert_eq!(list, json!({"queries": [], "omitted": 0, "missing_nodes": [2]}));
}
