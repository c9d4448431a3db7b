//! Logins, permissions, the audit topic and quotas. All tests run in simulated time.

mod audit;
mod cases;
mod cluster;
mod credentials;
mod node_keys;
mod owner_groups;
mod owners;
mod processor_quotas;
mod processors;
mod queue_topics;
mod queues;
mod quotas;
mod registry;
mod rules;
mod table;
mod tickets;
mod trials;
mod waiting;

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_access::{AccessChange, AuditEntry, Grant, LoginError, Pattern, Secret, Subject};
use levada_engine::{
    CreateTopic, Engine, EngineOptions, FetchRequest, GroupFetch, JoinGroup, NewToken, Presented, ProduceError,
    RedriveError, RedriveFailure, StartPosition, TokenInfo,
};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::named;
use levada_harness::{Bench, Node, name, operator, p, pass, read_from, record, request, set, values};
use levada_model::{MemberId, Operation, Principal, RequestSource, ResourceKind, TransactionalId};
use serde_json::{Value, json};

use crate::groups::group;

/// Long enough for all work that a change causes.
const MOMENT: Duration = Duration::from_millis(900);
const HOUR: Duration = Duration::from_secs(3_600);

/// A redrive whose errors all end it.
#[derive(Debug)]
pub(crate) struct RedriveFailed(#[expect(dead_code, reason = "tests read its `Debug` form")] RedriveError);

impl From<RedriveError> for RedriveFailed {
    fn from(error: RedriveError) -> Self {
        Self(error)
    }
}

impl RedriveFailure for RedriveFailed {
    fn refusal(&self) -> Option<String> {
        None
    }
}

fn subject(text: &str) -> Subject {
    Subject::new(text).expect("a subject")
}

fn id(text: &str) -> TransactionalId {
    TransactionalId::new(text).expect("a transactional id")
}

/// The options of a node that runs modules and rebalances at once.
fn options(bench: &Bench) -> EngineOptions {
    let mut options = bench.options();
    options.modules = Some(Arc::new(HostHandle::simulated()));
    (options.groups.initial_rebalance_delay, options.groups.rebalance_interval) = (Duration::ZERO, Duration::ZERO);
    options
}

/// A node with these topics, and the module `m`, which takes 1 ms for each record. It needs no login yet.
async fn open(topics: &[&str]) -> (Node, Bench) {
    let (bench, _) = Bench::sim();
    let node = Node::open(options(&bench)).expect("the engine opens");
    for topic in topics {
        create(&node, topic, &[]).await;
    }
    put_module(&node, "m").await;
    (node, bench)
}

async fn put_module(engine: &Engine, name: &str) {
    let wasm = module(&["transform", "assignor"], json!({"us_a_record": 1_000, "name": name}));
    engine.put_module(&operator(), &named(name), wasm, true).await.expect("the module is taken");
}

fn new_topic(topic: &str, config: &[(&str, Value)]) -> CreateTopic {
    CreateTopic { name: name(topic), partitions: 1, config: set(config) }
}

async fn create(engine: &Engine, topic: &str, config: &[(&str, Value)]) {
    engine.create_topic(&operator(), new_topic(topic, config)).await.expect("the topic is created");
}

/// Reads a list such as `read topic t, write id x*, alter cluster`.
fn grants(text: &str) -> Vec<Grant> {
    let grants = text.split(", ").filter(|grant| !grant.is_empty()).map(|grant| {
        let words: Vec<_> = grant.split(' ').collect();
        let operation =
            Operation::ALL.into_iter().find(|operation| operation.as_str() == words[0]).expect("an operation");
        let kind = ResourceKind::ALL.into_iter().find(|kind| kind.as_str().ends_with(words[1])).expect("a kind");
        match words.get(2).map(|name| (name, name.strip_suffix('*'))) {
            None => Grant::on_cluster(&[operation]),
            Some((_, Some(prefix))) => Grant::new(kind, Pattern::Prefix, prefix, &[operation]),
            Some((name, None)) => Grant::new(kind, Pattern::Literal, name, &[operation]),
        }
    });
    grants.collect()
}

async fn change(engine: &Engine, changes: Vec<AccessChange>) {
    engine.change_access(&operator(), changes).await.expect("the change is possible");
}

/// Adds [`grants`], and returns the principal without a credential.
async fn grant(engine: &Engine, to: &str, text: &str) -> Principal {
    change(engine, grants(text).into_iter().map(|grant| AccessChange::Grant(subject(to), grant)).collect()).await;
    Principal::named(to)
}

async fn revoke(engine: &Engine, from: &str, text: &str) {
    change(engine, grants(text).into_iter().map(|grant| AccessChange::Revoke(subject(from), grant)).collect()).await;
}

fn new_token(principal: &str, lifetime_ms: Option<u64>) -> NewToken {
    NewToken { principal: subject(principal), lifetime_ms, description: String::new(), groups: None }
}

async fn token(engine: &Engine, principal: &str, lifetime_ms: Option<u64>) -> (TokenInfo, Secret) {
    engine.create_token(&operator(), new_token(principal, lifetime_ms)).await.expect("a token")
}

fn log_in(engine: &Engine, secret: &Secret) -> Result<Principal, LoginError> {
    engine.authenticate(Presented::Bearer(secret.expose()), RequestSource::default())
}

async fn send(engine: &Engine, who: &Principal, topic: &str, value: &str) -> Result<(), ProduceError> {
    let produced = engine.produce(who, &name(topic), request(vec![record("k", value)])).await?;
    assert!(produced.records[0].is_ok(), "{produced:?}");
    Ok(())
}

fn from_start() -> FetchRequest {
    read_from(StartPosition::Earliest)
}

/// The first values of a topic.
async fn stored(engine: &Engine, topic: &str) -> Vec<String> {
    let request = FetchRequest { max_records: 10_000, ..from_start() };
    let fetched = engine.fetch(&operator(), &name(topic), p(0), request).await.expect("a read");
    values(&fetched).into_iter().map(|(_, value)| value).collect()
}

/// All entries of the audit topic, after this node has written its own.
async fn audit(engine: &Engine) -> Vec<AuditEntry> {
    engine.run_maintenance().await;
    pass(MOMENT).await;
    stored(engine, "__audit").await.iter().map(|value| serde_json::from_str(value).expect("an entry")).collect()
}

fn group_fetch(wait: Duration) -> GroupFetch {
    GroupFetch { cursor: None, max_records: 10, max_bytes: 1 << 20, wait }
}

/// Joins the group `g`, and waits for the assignment.
async fn join(engine: &Engine, who: &Principal, join: JoinGroup) -> MemberId {
    let member = engine.join_group(who, &group("g"), join).await.expect("it joins").member_id;
    pass(MOMENT).await;
    member
}

/// Checks that a call was rejected, and that the error has this text.
#[track_caller]
fn assert_denied<T, E: Debug + ToString>(result: Result<T, E>, text: &str) {
    let Err(error) = result else { panic!("it was allowed; expected: {text}") };
    assert!(format!("{error:?}").contains("Denied {") && error.to_string().contains(text), "{error:?}");
}
