//! The worst input of each door, beside the small requests of another principal.
//!
//! Each input would take minutes. So a test ends in time only if the other principal passes, and if the work ends with
//! its client and with its login. No test measures a time.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use levada_harness::{PATIENCE, patiently};
use levada_soak::quick_or_full;
use levada_threads::{WorkKind, core_count, work_times};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::modules::put_transform;
use crate::secured::Secured;
use crate::ws::client::Client;

const BRANCHES: usize = 3_000;
/// This many costly values fit into 60 kB, which is little enough for a thread that serves requests.
const FEW_VALUES: usize = 16;

/// A node with the team `b`, and a team whose topic `NAME_codes` requires a costly schema.
struct Teams {
    node: Secured,
    /// The sums of work are those of the process, so each test has another name.
    name: &'static str,
    token: String,
    token_of_b: String,
}

fn many_values() -> usize {
    quick_or_full(120, 500)
}

/// Each item of a costly value fits only the last branch.
fn costly_schema() -> Value {
    let branches: Vec<_> = (0..BRANCHES).map(|code| json!({ "minimum": code, "maximum": code })).collect();
    json!({ "type": "array", "items": { "anyOf": branches } })
}

fn costly_values(count: usize) -> Vec<Value> {
    vec![json!(vec![BRANCHES - 1; 700]); count]
}

/// Each with the members of `more`.
fn costly_records(count: usize, more: &Value) -> Vec<Value> {
    let records = costly_values(count).into_iter().map(|value| {
        let mut record = more.clone();
        record["value"] = value;
        record
    });
    records.collect()
}

/// More requests than a principal has places.
fn crowd() -> usize {
    core_count() + 4
}

impl Teams {
    async fn start(name: &'static str) -> Self {
        let node = Secured::start(|_| {}).await;
        let token = node.token(name).await.secret;
        let token_of_b = node.token("b").await.secret;
        let list = json!({ "type": "array", "items": "long" });
        for (team, kind, schema) in [(name, "JSON", costly_schema()), ("b", "AVRO", list)] {
            node.grant(team, "develop", &format!("{team}_")).await;
            let schema = json!({ "schemaType": kind, "schema": schema.to_string() });
            node.json(Method::POST, &format!("/subjects/{team}_codes-value/versions"), &schema).await.expect(200);
            let topic = json!({ "name": format!("{team}_codes"), "config": { "schema.required": "value" } });
            node.json(Method::POST, "/v1/topics", &topic).await.expect(201);
        }
        Self { node, name, token, token_of_b }
    }

    /// Stores costly values in the topic `NAME_plain`, which has no schema.
    async fn fill_plain(&self) {
        let records = json!({ "records": costly_records(many_values(), &json!({})) });
        self.node.json(Method::POST, &format!("/v1/topics/{}_plain/records", self.name), &records).await.expect(200);
    }

    /// Sends a request many times. The clients leave when the result is dropped.
    fn send_crowd(&self, path: &str, media: &str, body: &str) -> JoinSet<u16> {
        let mut clients = JoinSet::new();
        for _ in 0..crowd() {
            let request = self.node.request_as(&self.token, Method::POST, path).header("content-type", media);
            let response = request.body(body.to_owned()).send();
            clients.spawn(async move {
                let response = response.await.expect("a response");
                let status = response.status().as_u16();
                // A stream has its status at once.
                let _ = response.bytes().await;
                status
            });
        }
        clients
    }

    fn work_of(&self, kind: WorkKind) -> Duration {
        let own = work_times().into_iter().find(|work| work.principal == self.name && work.kind == kind);
        own.map(|work| work.time).unwrap_or_default()
    }

    async fn wait_for_work(&self, kind: WorkKind) {
        let before = self.work_of(kind);
        patiently("the work is counted", async || self.work_of(kind) > before).await;
    }

    /// The requests of `b` need the threads for requests, and each kind of turns.
    async fn check_that_b_passes(&self) {
        let schema = json!({ "schema": r#"{"type":"array","items":"long"}"#, "schemaType": "AVRO" });
        let requests = [
            ("/v1/topics/b_plain/records", json!({ "records": [{ "value": "x".repeat(400_000) }] })),
            ("/v1/topics/b_codes/records", json!({ "records": [{ "value": vec![1_000_000_000; 7_000] }] })),
            ("/compatibility/subjects/b_codes-value/versions", schema),
            ("/v1/sql", json!({ "sql": "SELECT 1" })),
        ];
        let all = async {
            self.node.get("/healthz").await.expect(200);
            for (path, body) in &requests {
                self.node.json_as(&self.token_of_b, Method::POST, path, body).await.expect(200);
            }
        };
        timeout(PATIENCE, all).await.expect("b has its responses");
    }

    /// This request needs a place, and the crowd had all of them.
    async fn check_that_the_work_has_ended(&self, kind: WorkKind) {
        let (path, body) = match kind {
            WorkKind::Schema => {
                let wrong = json!({ "records": [{ "value": "x".repeat(100_000) }] });
                (format!("/v1/topics/{}_codes/records", self.name), wrong)
            }
            _ => ("/v1/sql".to_owned(), json!({ "sql": "SELECT 1" })),
        };
        let answer = timeout(PATIENCE, self.node.json_as(&self.token, Method::POST, &path, &body)).await;
        answer.expect("a place is free").expect(if kind == WorkKind::Schema { 422 } else { 200 });
    }

    async fn try_door(&self, kind: WorkKind, path: &str, media: &str, body: &str) {
        let mut clients = self.send_crowd(path, media, body);
        tokio::select! {
            () = async { self.wait_for_work(kind).await; self.check_that_b_passes().await } => {}
            status = clients.join_next() => panic!("{path} has ended with {status:?}, so its input is too cheap"),
        }
        clients.shutdown().await;
        self.check_that_the_work_has_ended(kind).await;
    }
}

#[tokio::test]
async fn each_kind_of_produce_takes_turns_and_ends_with_its_client() {
    let teams = Teams::start("produce").await;
    let values = costly_values(many_values());
    let records = costly_records(many_values(), &json!({}));
    let with_topic = costly_records(many_values(), &json!({ "topic": "produce_codes" }));
    let of_proxy = json!({ "value_schema_id": 1, "records": records });
    let lines: String = values.iter().map(|value| format!("{value}\n")).collect();
    let of_v3: String =
        values.iter().map(|value| format!("{}\n", json!({ "value": { "schema_id": 1, "data": value } }))).collect();
    for (path, media, body) in [
        ("/v1/topics/produce_codes/records", "application/json", json!({ "records": records }).to_string()),
        ("/v1/topics/produce_codes/values", "application/x-ndjson", lines),
        ("/v1/transactions/execute", "application/json", json!({ "records": with_topic }).to_string()),
        ("/topics/produce_codes", "application/vnd.kafka.jsonschema.v2+json", of_proxy.to_string()),
        ("/v3/clusters/any/topics/produce_codes/records", "application/json", of_v3),
    ] {
        teams.try_door(WorkKind::Schema, path, media, &body).await;
    }
}

#[tokio::test]
async fn a_small_request_with_a_high_cost_leaves_the_thread_that_serves_requests_and_ends_with_its_login() {
    let teams = Teams::start("small").await;
    let body = json!({ "records": costly_records(FEW_VALUES, &json!({})) }).to_string();
    assert!(body.len() < 60_000);
    let mut clients = teams.send_crowd("/v1/topics/small_codes/records", "application/json", &body);
    // Only work that has left that thread is counted.
    teams.wait_for_work(WorkKind::Schema).await;
    clients.shutdown().await;

    let body = json!({ "records": costly_records(many_values(), &json!({})) }).to_string();
    let clients = teams.send_crowd("/v1/topics/small_codes/records", "application/json", &body);
    teams.wait_for_work(WorkKind::Schema).await;
    teams.node.delete("/v1/principals/small").await.expect(204);
    let statuses = timeout(PATIENCE, clients.join_all()).await.expect("the requests end");
    assert!(statuses.iter().all(|status| *status == 401), "{statuses:?}");
    let page = teams.node.get("/metrics").await.body;
    assert!(String::from_utf8_lossy(&page).contains(r#"levada_work_seconds_total{principal="small",kind="schema"} "#));
}

#[tokio::test]
async fn a_produce_on_a_websocket_takes_turns_and_ends_with_its_socket() {
    let teams = Teams::start("socket").await;
    let records = costly_records(many_values(), &json!({}));
    let login = format!("Bearer {}", teams.token);
    let sockets = join_all((0..crowd()).map(|_| async {
        let mut socket = Client::open_with(&teams.node, &[("authorization", login.as_str())]).await.expect("a socket");
        socket.send(json!({ "type": "produce", "id": 1, "topic": "socket_codes", "records": records })).await;
        socket
    }));
    let sockets = sockets.await;
    teams.wait_for_work(WorkKind::Schema).await;
    teams.check_that_b_passes().await;
    drop(sockets);
    teams.check_that_the_work_has_ended(WorkKind::Schema).await;
    patiently("the sockets are closed", async || teams.node.metric("levada_websockets").await == 0).await;
}

#[tokio::test]
async fn queries_and_the_dry_run_of_a_schema_take_turns_and_end_with_their_clients() {
    let teams = Teams::start("query").await;
    teams.fill_plain().await;
    let schema = json!({ "schema": costly_schema().to_string(), "schema_type": "JSON" }).to_string();
    teams.try_door(WorkKind::Query, "/v1/subjects/query_plain-value/dry-run", "application/json", &schema).await;

    let numbers: Vec<_> = (0..10_000).map(|n| json!({ "value": { "n": n } })).collect();
    let path = "/v1/topics/query_numbers/records";
    teams.node.json(Method::POST, path, &json!({ "records": numbers })).await.expect(200);
    let sql = "SELECT COUNT(*) FROM query_numbers x JOIN query_numbers y ON CAST(x.n + y.n AS STRING) LIKE '%x%'";
    teams.try_door(WorkKind::Query, "/v1/sql", "application/json", &json!({ "sql": sql }).to_string()).await;
}

#[tokio::test]
async fn a_crowd_of_comparisons_lets_another_principal_pass() {
    let teams = Teams::start("compare").await;
    let path = "/compatibility/subjects/compare_codes-value/versions";
    let mut other = costly_schema();
    other["maxItems"] = 5.into();
    let body = json!({ "schemaType": "JSON", "schema": other.to_string() });
    let mut clients = JoinSet::new();
    for _ in 0..200 {
        clients.spawn(teams.node.request_as(&teams.token, Method::POST, path).json(&body).send());
    }
    let all_ended = async { while clients.join_next().await.is_some() {} };
    tokio::select! {
        () = async { teams.wait_for_work(WorkKind::Large).await; teams.check_that_b_passes().await } => {}
        () = all_ended => panic!("b has waited for the whole queue"),
    }
}

#[tokio::test]
async fn the_commit_of_a_processor_takes_turns_and_ends_with_its_owner() {
    let teams = Teams::start("copy").await;
    teams.fill_plain().await;
    let document =
        json!({ "sources": [{ "topic": "copy_plain", "start": "earliest" }], "sink": { "topic": "copy_codes" } });
    teams.node.json_as(&teams.token, Method::PUT, "/v1/processors/copy_all", &document).await.expect(201);
    teams.wait_for_work(WorkKind::Schema).await;
    teams.check_that_b_passes().await;
    teams.node.json(Method::PATCH, "/v1/principals/copy", &json!({ "disabled": true })).await.expect(200);
    patiently("the processor stops", async || {
        teams.node.get("/v1/processors/copy_all").await.expect(200).json()["state"] != "running"
    })
    .await;
    let stored = teams.node.get("/v1/topics/copy_codes/records?from=earliest").await.expect(200).json();
    assert!(stored["records"].as_array().expect("a list").len() < many_values());
}

#[tokio::test]
async fn a_slow_validator_takes_turns_and_ends_with_its_client_and_with_its_login() {
    let teams = Teams::start("module").await;
    // The broker must divide each batch until a call has one record.
    for team in ["module", "b"] {
        let name = format!("{team}_slow");
        put_transform(&teams.node, &name, json!({ "records_max": 1, "ms_a_call": 20, "name": name })).await;
        let topic = json!({ "name": name, "config": { "validator": format!("module:{name}") } });
        teams.node.json(Method::POST, "/v1/topics", &topic).await.expect(201);
    }
    let body = json!({ "records": vec![json!({ "value": 1 }); 10_000] }).to_string();
    for loses_login in [false, true] {
        let mut clients = teams.send_crowd("/v1/topics/module_slow/records", "application/json", &body);
        patiently("all calls run", async || teams.node.modules.0.running.load(Ordering::SeqCst) >= crowd()).await;
        teams.wait_for_work(WorkKind::Module).await;
        let small = json!({ "records": [{ "value": 1 }, { "value": 2 }] });
        teams.node.json_as(&teams.token_of_b, Method::POST, "/v1/topics/b_slow/records", &small).await.expect(200);
        teams.check_that_b_passes().await;
        if loses_login {
            teams.node.delete("/v1/principals/module").await.expect(204);
        } else {
            clients.shutdown().await;
        }
        patiently("the jobs end", async || teams.node.modules.0.running.load(Ordering::SeqCst) == 0).await;
    }
}

#[tokio::test]
async fn a_search_by_time_is_the_work_of_its_reader() {
    let teams = Teams::start("search").await;
    let records = json!({ "records": [{ "value": 1 }] });
    teams.node.json(Method::POST, "/v1/topics/search_plain/records", &records).await.expect(200);
    assert_eq!(teams.work_of(WorkKind::Large), Duration::ZERO);
    teams.node.get_as(&teams.token, "/v1/topics/search_plain/offsets?time=1").await.expect(200);
    assert!(teams.work_of(WorkKind::Large) > Duration::ZERO);
}
