//! Every operation needs exactly the permissions of its row. With everything but one of them it is rejected and changes
//! nothing, and with only them it passes.

mod rows;
mod streams;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_model::{Operation, Principal, ResourceKind};
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use crate::contract::{Contract, is_catalog, is_confluent};
use crate::harness::Answer;
use crate::mirrors::Database;
use crate::queues::webhooks::Endpoint;
use crate::raw::PATIENCE;
use crate::secured::Secured;
use crate::{modules, processors, queues, transactions};
use rows::{Outcome, ROWS};

/// An operation on one resource. The further operations would allow the same request.
struct Permission {
    operations: Vec<Operation>,
    kind: ResourceKind,
    name: &'static str,
}

impl Permission {
    fn parse(text: &'static str) -> Self {
        let words: Vec<_> = text.split(' ').collect();
        let operations = words[0].split('|').map(|word| serde_json::from_value(json!(word)).expect("an operation"));
        let kind = serde_json::from_value(json!(words[1])).expect("a kind of resources");
        Self { operations: operations.collect(), kind, name: words.get(2).copied().unwrap_or_default() }
    }

    fn grant(&self, operations: &[Operation]) -> Grant {
        Grant::new(
            self.kind,
            if self.name.is_empty() { Pattern::Prefix } else { Pattern::Literal },
            self.name,
            operations,
        )
    }

    /// All operations on all resources of the rows, except those that include this permission. Altering the cluster is
    /// left out too, since that allows to grant anything.
    fn all_others(&self) -> Vec<Grant> {
        let named = ROWS.iter().flat_map(|(_, needs, _)| *needs).map(|text| Self::parse(text));
        let grants = named.map(|other| {
            let withheld = if (other.kind, other.name) == (self.kind, self.name) { &self.operations[..] } else { &[] };
            let mut operations = Vec::from(Operation::ALL);
            operations.retain(|own| !withheld.iter().any(|operation| own.includes(*operation)));
            operations.retain(|own| (*own, other.kind) != (Operation::Alter, ResourceKind::Cluster));
            other.grant(&operations)
        });
        let distinct: BTreeSet<_> = grants.collect();
        distinct.into_iter().collect()
    }
}

/// The method, the path with its query, and the body.
fn split(request: &str) -> (Method, &str, Option<&str>) {
    let mut parts = request.splitn(3, ' ');
    (parts.next().expect("a method").parse().expect("a method"), parts.next().expect("a path"), parts.next())
}

async fn send(broker: &Secured, token: &str, request: &str) -> Answer {
    let (method, path, body) = split(request);
    let media =
        if method == Method::PUT && path.starts_with("/v1/modules/") { "application/wasm" } else { "application/json" };
    let media = if path.starts_with("/topics/") { "application/vnd.kafka.json.v2+json" } else { media };
    let request = broker.request_as(token, method, path).header("content-type", media).timeout(PATIENCE);
    broker.send(request.body(body.unwrap_or_default().to_owned())).await
}

/// Whether the errors of a path are no problems.
fn is_foreign(path: &str) -> bool {
    is_catalog(path) || is_confluent(path)
}

/// Replaces the grants of the principal `tester`.
async fn set_grants(broker: &Secured, grants: Vec<Grant>) {
    let operator = Principal::operator();
    let tester = Subject::new("tester").expect("a name");
    let image = broker.engine().describe_access(&operator).expect("the operator may");
    let old = image.subjects[&tester].grants.iter().map(|grant| AccessChange::Revoke(tester.clone(), grant.clone()));
    let changes = old.chain(grants.into_iter().map(|grant| AccessChange::Grant(tester.clone(), grant))).collect();
    broker.engine().change_access(&operator, changes).await.expect("the grants are valid");
}

/// Creates what the rows name, and returns the values of their variables.
async fn prepare(
    broker: &Secured,
    token: &str,
    endpoint: &Endpoint,
    database: &Database,
) -> Vec<(&'static str, String)> {
    for topic in ["in", "in.dead-letter", "out", "quiet"] {
        broker.topic(topic).await;
    }
    broker
        .json(Method::POST, "/v1/topics", &json!({ "name": "tabled", "config": { "iceberg.enable": true } }))
        .await
        .expect(201);
    let tiered = json!({ "name": "tiered", "config": { "remote.storage.enable": true } });
    broker.json(Method::POST, "/v1/topics", &tiered).await.expect(201);
    // It waits for the first commit, which changes the list of topics.
    broker.get("/iceberg/v1/namespaces/topics/tables/tabled").await.expect(200);
    let schema = json!({ "schema": r#""int""# });
    let schema = broker.json(Method::POST, "/subjects/tiered-key/versions", &schema).await.expect(200).json();
    modules::store(broker, "in", &["a"]).await;
    modules::put_transform(broker, "m", json!({})).await;
    processors::put(broker, "p", &processors::document("quiet", "out", json!([]))).await.expect(201);
    broker.grant("tester", "consume", "").await;
    let joined =
        send(broker, token, r#"POST /v1/groups/g/members {"topics": ["in"], "start": "earliest"}"#).await.expect(201);
    let mut fetched = json!({ "records": [] });
    while fetched["records"] == json!([]) {
        fetched = broker
            .get_as(token, &format!("{}/records?wait_ms=60000", joined.header("location")))
            .await
            .expect(200)
            .json();
    }
    queues::put(broker, "q", "in", json!({})).await.expect(201);
    let received = queues::receive(broker, "q", 1).await;
    let mut values = vec![
        ("$receipt", received[0]["receipt"].to_string()),
        ("$url", endpoint.url()),
        ("$database", database.url()),
        ("$member", joined.json()["member_id"].as_str().expect("text").to_owned()),
        ("$cursor", fetched["cursor"].as_str().expect("text").to_owned()),
        ("$idle", transactions::init(broker, "idle").await.to_string()),
        ("$guid", schema["guid"].as_str().expect("text").to_owned()),
        ("$token", broker.token("other").await.id),
    ];
    for variable in ["$kept", "$dropped"] {
        let transaction = transactions::transaction(broker, &variable[1..]).await;
        transactions::store_in(broker, &transaction, "out", &[json!(1)]).await;
        values.push((variable, transaction));
    }
    values
}

/// All that a request can change, without what changes by itself.
async fn state(broker: &Secured) -> Vec<Value> {
    let mut state = Vec::new();
    let lists = "topics inlets mirrors groups queues groups/g/offsets transactions modules processors tokens principals grants?to=other quotas storage-quotas";
    for path in lists.split(' ') {
        // Comparing so many responses with the document would be most of this test's time.
        let response = broker.request(Method::GET, &format!("/v1/{path}")).send().await.expect("an answer");
        let mut list: Value = response.json().await.expect("JSON");
        if let Some(entries) = list.get_mut(path).and_then(Value::as_array_mut) {
            entries.retain(|entry| entry["internal"] != true);
            for entry in entries.iter_mut().filter_map(Value::as_object_mut) {
                // Whether an inlet waits follows from the grants of its owner, which the test changes.
                entry.retain(|name, _| {
                    !matches!(
                        (path, name.as_str()),
                        (_, "tasks") | ("mirrors", "status") | ("groups", "state") | ("inlets", "waiting")
                    )
                });
            }
        }
        state.push(list);
    }
    state
}

#[test]
fn each_operation_with_a_login_has_a_row() {
    let contract = Contract::load();
    let mut without_row: BTreeSet<_> = contract
        .operations()
        .filter(|(_, _, operation)| operation["security"].is_null())
        .map(|(_, _, operation)| operation["operationId"].to_string())
        .collect();
    for (request, ..) in ROWS {
        let (method, path, _) = split(request);
        let method = if method == Method::HEAD { Method::GET } else { method };
        let operation = contract.operation(path.split('?').next().expect("a path"), &method.as_str().to_lowercase());
        without_row.remove(&operation.expect(request).1["operationId"].to_string());
    }
    assert!(without_row.is_empty(), "add rows to permissions/rows.rs for {without_row:?}");
}

#[tokio::test]
async fn each_request_needs_each_permission_of_its_row_and_no_other() {
    let contract = Arc::new(Contract::load());
    let endpoint = Endpoint::start().await;
    let database = Database::start().await;
    let broker = Secured::start_under(
        contract,
        |options| {
            endpoint.allow(options);
            database.allow(options);
        },
        |engine| engine.groups.initial_rebalance_delay = Duration::ZERO,
    );
    let broker = broker.await;
    let token = broker.token("tester").await.secret;
    let values = prepare(&broker, &token, &endpoint, &database).await;
    let mut faults = Vec::new();
    for (row, (request, needs, outcome)) in ROWS.iter().enumerate() {
        let request = values.iter().fold((*request).to_owned(), |text, (name, value)| text.replace(name, value));
        let needs: Vec<_> = needs.iter().map(|text| (text, Permission::parse(text))).collect();
        // Reading the state takes longer than the requests of a row.
        let compares_state = !request.starts_with("GET") && row.is_multiple_of(quick_or_full(5, 1));
        let before = if compares_state { Some(state(&broker).await) } else { None };
        for (text, missing) in &needs {
            set_grants(&broker, missing.all_others()).await;
            let answer = send(&broker, &token, &request).await;
            let is_rejected = match outcome {
                Outcome::Status(_) => {
                    answer.status == 403 && (is_foreign(split(&request).1) || answer.code() == "denied")
                }
                Outcome::Lists(entry) => answer.status == 200 && !String::from_utf8_lossy(&answer.body).contains(entry),
            };
            faults.extend(
                (!is_rejected).then(|| format!("{request} without {text}: {} {:?}", answer.status, answer.body)),
            );
        }
        if let Some(before) = before {
            let changed = state(&broker).await.into_iter().zip(before).filter(|(after, before)| after != before);
            faults.extend(
                changed.map(|(after, before)| format!("{request} was rejected, and changed {before} to {after}")),
            );
        }
        set_grants(&broker, needs.iter().map(|(_, needed)| needed.grant(&needed.operations[..1])).collect()).await;
        let answer = send(&broker, &token, &request).await;
        let has_passed = match outcome {
            Outcome::Status(status) => answer.status == *status,
            Outcome::Lists(entry) => String::from_utf8_lossy(&answer.body).contains(entry),
        };
        faults.extend(
            (!has_passed).then(|| format!("{request} with all permissions: {} {:?}", answer.status, answer.body)),
        );
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
