//! Modules with rules from a topic. The stateful module of these tests writes the rules that each record sees.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_engine::{AlterTopic, Idempotence, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_extension::{EmittedPart, EmittedRecord, Reaction};
use levada_fake_host::{HostHandle, module, stateful_fn};
use levada_harness::modules::{self, of};
use levada_harness::processors::parsed;
use levada_harness::schemas::{OrderForm, Orders};
use levada_harness::{create, eventually, offsets, p, pass, produce, record, request, simulate};
use levada_model::limits::{MODULE_RULES_BYTES_MAX, MODULE_RULES_READ_BYTES_MAX};
use levada_model::{Offset, Operation, Principal, ResourceKind, TransactionalId};
use levada_processors::{CompareWith, ProcessorDryRun, ProcessorReset, RecordSteps};
use serde_json::json;

use super::*;

/// Longer than two checks of the rules.
const CHECKS: Duration = Duration::from_secs(3);

/// Writes its rules for each record; of long ones only their length.
fn showing_rules() -> Bytes {
    stateful_fn(json!({}), |config, _| {
        let rules = config["rules"].to_string();
        let shown = if rules.len() > 1_000 { rules.len().to_string() } else { rules };
        let value = EmittedPart::Given(Some(shown.into()));
        let emitted = EmittedRecord { value, ..EmittedRecord::default() };
        Ok(Reaction { emit: vec![(None, emitted)], ..Reaction::default() })
    })
}

fn document() -> ProcessorSpec {
    parsed(&json!({"stateful": {"module": "m", "rules_topic": "rules"}}))
}

fn with_step() -> ProcessorSpec {
    parsed(&json!({"steps": [{"transform": {"module": "f", "rules_topic": "rules"}}]}))
}

async fn create_rules(engine: &Node, partitions: u32) {
    create(engine, "rules", partitions, &[("cleanup.policy", json!("compact"))]).await;
}

/// Creates the topics, the stateful module `m` and the transform `f`.
async fn prepare(engine: &Node, rules_partitions: u32) {
    create(engine, "in", 1, &[]).await;
    create(engine, "out", 1, &[]).await;
    create_rules(engine, rules_partitions).await;
    modules::put(engine, "m", showing_rules()).await;
    modules::put(engine, "f", module(&["transform"], json!({"refuses_rule": "bad"}))).await;
}

async fn start(rules_partitions: u32) -> (Node, HostHandle) {
    let (engine, host) = modules::engine();
    host.0.joins_jobs.store(true, Ordering::SeqCst);
    prepare(&engine, rules_partitions).await;
    (engine, host)
}

async fn write(engine: &Node, rule: ProduceRecord) {
    offsets(&produce(engine, "rules", vec![rule]).await);
}

fn tombstone(key: &str) -> ProduceRecord {
    let mut tombstone = record(key, "");
    tombstone.record.value = None;
    tombstone
}

async fn send(engine: &Node) {
    offsets(&produce(engine, "in", vec![record("k", "{}")]).await);
}

/// Sends a record, and returns the next value of the sink.
async fn seen(engine: &Node) -> String {
    let before = out(engine, "out", 0).await.len();
    send(engine).await;
    eventually("the record is processed", async || out(engine, "out", 0).await.len() > before).await;
    out(engine, "out", 0).await.swap_remove(before)
}

/// Checks that the idle processor stops with a reason, and processes no record. Then mends the rules, and checks that
/// it continues.
async fn assert_stops_until_mended(engine: &Node, text: &str, mend: impl Future<Output = ()>) {
    pass(CHECKS).await;
    let state = info(engine).await.state;
    assert_matches!(&state, ProcessorState::Failed { reason, .. } if reason.contains(text), "{text}: {state:?}");
    let before = out(engine, "out", 0).await.len();
    send(engine).await;
    pass(CHECKS).await;
    assert_eq!(out(engine, "out", 0).await.len(), before, "{text}");
    mend.await;
    pass(CHECKS).await;
    assert_eq!(info(engine).await.state, ProcessorState::Running, "{text}");
    assert_eq!(out(engine, "out", 0).await.len(), before + 1, "{text}");
}

#[test]
fn each_record_sees_the_latest_value_of_each_key_and_a_later_run_sees_todays_rules() {
    simulate(1, async {
        let (engine, _) = start(3).await;
        put(&engine, document()).await;
        assert_eq!(seen(&engine).await, "{}");
        for (rule, expected) in [
            (record("b", "1"), r#"{"b":1}"#),
            (record("a", r#"{"x": [true]}"#), r#"{"a":{"x":[true]},"b":1}"#),
            (record("b", "2"), r#"{"a":{"x":[true]},"b":2}"#),
            (tombstone("a"), r#"{"b":2}"#),
        ] {
            write(&engine, rule).await;
            assert_eq!(seen(&engine).await, expected);
        }
        create(&engine, "again", 1, &[]).await;
        put_as(&engine, "q", ProcessorSpec { sink: name("again"), ..document() }).await;
        pass(CHECKS).await;
        assert_eq!(out(&engine, "again", 0).await, [r#"{"b":2}"#; 5]);
    });
}

#[test]
fn only_a_change_of_the_rules_starts_a_new_instance() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        write(&engine, record("a", "1")).await;
        put(&engine, with_step()).await;
        seen(&engine).await;
        let first = engine.processors.module_stats(&me(), &of("f")).await.expect("it is loaded").instances;
        for (value, new_instances) in [("1", 0), ("2", 1), ("2", 1)] {
            write(&engine, record("a", value)).await;
            seen(&engine).await;
            pass(CHECKS).await;
            let stats = engine.processors.module_stats(&me(), &of("f")).await.expect("it is loaded");
            assert_eq!(stats.instances - first, new_instances, "{value}");
        }
    });
}

#[test]
fn rules_that_cannot_be_used_stop_the_processor_until_they_are_mended() {
    simulate(1, async {
        let (engine, _) = start(2).await;
        put(&engine, with_step()).await;
        let mut binary = record("", "1");
        binary.record.key = Some(Bytes::from_static(b"\xff"));
        write(&engine, ProduceRecord { partition: Some(p(0)), ..record("twice", "1") }).await;
        for (rule, text) in [
            (record("bad", "1"), "module f: the module rejects the config: the test asked for it"),
            (record("a", "{"), r#"rule "a": its value is not JSON"#),
            (
                record("a", "1e999"),
                r#"rule "a": a config cannot have its value: expected a number within the range of doubles;"#,
            ),
            (record("a", r#""\ud800""#), r#"rule "a": a config cannot have its value"#),
            // Too deep only as a part of the config.
            (record("a", &("[".repeat(126) + &"]".repeat(126))), r#"rule "a": a config cannot have its value"#),
            (binary, "its key is not UTF-8"),
            (ProduceRecord { partition: Some(p(1)), ..record("twice", "2") }, "in partition 1 and in another one"),
        ] {
            let mut mended = rule.clone();
            mended.record.value = None;
            write(&engine, rule).await;
            assert_stops_until_mended(&engine, text, write(&engine, mended)).await;
        }
        engine.delete_topic(&me(), &name("rules")).await.expect("it is deleted");
        assert_stops_until_mended(&engine, "the topic was deleted", create_rules(&engine, 1)).await;
        assert_eq!(engine.stats().dead_letters, 0);
    });
}

async fn set_cleanup_policy(engine: &Node, policy: &str) {
    let config = BTreeMap::from([("cleanup.policy".to_owned(), Some(json!(policy)))]);
    let change = AlterTopic { config, ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("rules"), change).await.expect("it is altered");
}

#[test]
fn a_topic_whose_retention_can_delete_rules_stops_the_processor_and_is_rejected_in_a_document() {
    const REASON: &str = "retention can delete them";
    simulate(1, async {
        let (engine, _) = start(1).await;
        put(&engine, document()).await;
        for policy in ["delete", "compact,delete"] {
            set_cleanup_policy(&engine, policy).await;
            let refused = engine.processors.put_processor(&me(), &called(P), document()).await;
            assert!(format!("{refused:?}").contains("retention would delete the rules"), "{policy}: {refused:?}");
            assert_stops_until_mended(&engine, REASON, set_cleanup_policy(&engine, "compact")).await;
        }
        engine.delete_topic(&me(), &name("rules")).await.expect("it is deleted");
        create(&engine, "rules", 1, &[]).await;
        assert_stops_until_mended(&engine, REASON, set_cleanup_policy(&engine, "compact")).await;
    });
}

const RESET: ProcessorReset = ProcessorReset { start: StartPosition::Latest, dry_run: false };

#[test]
fn a_processor_that_is_reset_in_a_cluster_still_continues_when_its_rules_are_mended() {
    simulate(1, async {
        let cluster = modules::start_cluster(3).await;
        prepare(&cluster.node(1), 1).await;
        cluster.in_sync().await;
        let client = cluster.node(cluster.other_than(&[cluster.leader("in", 0).await]));
        write(&client, record("bad", "1")).await;
        put(&client, with_step()).await;
        pass(CHECKS).await;
        client.processors.reset_processor(&me(), &called(P), RESET).await.expect("it is reset");
        // Windows begin at the positions, which move as soon as the rules are mended.
        let refused = client.processors.put_processor(&me(), &called(P), document()).await;
        assert_matches!(refused, Err(ProcessorError::StateConflict { .. }));
        assert_stops_until_mended(&client, "the test asked for it", write(&client, tombstone("bad"))).await;
    });
}

async fn grant_to_ada(engine: &Node, kind: ResourceKind, name: &str, operations: &[Operation]) {
    let grant = Grant::new(kind, Pattern::Literal, name, operations);
    let change = AccessChange::Grant(Subject::new("ada").expect("a name"), grant);
    engine.change_access(&Principal::operator(), vec![change]).await.expect("it is granted");
}

#[test]
fn a_login_without_the_rules_is_told_so_and_a_reset_does_not_prolong_its_denial() {
    simulate(1, async {
        let cluster = modules::start_cluster(3).await;
        let engine = cluster.node(1);
        prepare(&engine, 1).await;
        cluster.in_sync().await;
        write(&engine, record("bad", "1")).await;
        put(&engine, with_step()).await;
        let operator = Principal::operator();
        let ada = Principal::named("ada");
        let processors = &engine.processors;
        grant_to_ada(&engine, ResourceKind::Processor, P, &[Operation::Describe]).await;
        grant_to_ada(&engine, ResourceKind::Module, "f", &[Operation::Read]).await;
        for topic in ["in", "out", "in.dead-letter"] {
            grant_to_ada(&engine, ResourceKind::Topic, topic, &[Operation::Read, Operation::Write]).await;
        }
        processors.set_owner(&operator, &called(P), "operator").await.expect("it has an owner");
        pass(CHECKS).await;
        let state = processors.processor(&ada, &called(P)).await.expect("she sees it").state;
        assert!(format!("{state:?}").contains("to read the rules topics and sources"), "{state:?}");

        engine.produce(&operator, &name("rules"), request(vec![tombstone("bad")])).await.expect("it is stored");
        let state = processors.set_owner(&operator, &called(P), "ada").await.expect("she owns it").state;
        assert_matches!(state, ProcessorState::Failed { .. });
        processors.reset_processor(&operator, &called(P), RESET).await.expect("it is reset");
        grant_to_ada(&engine, ResourceKind::Topic, "rules", &[Operation::Read]).await;
        pass(CHECKS).await;
        assert_eq!(processors.processor(&ada, &called(P)).await.expect("she sees it").state, ProcessorState::Running);
    });
}

#[test]
fn a_version_that_accepts_the_rules_lets_the_processor_continue() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        write(&engine, record("bad", "1")).await;
        put(&engine, with_step()).await;
        let activate = async { drop(modules::put(&engine, "f", module(&["transform"], json!({}))).await) };
        assert_stops_until_mended(&engine, "the test asked for it", activate).await;
    });
}

#[test]
fn the_current_rules_may_have_the_limit_and_not_one_byte_more() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        put(&engine, document()).await;
        let quarter = format!("\"{}\"", "x".repeat(MODULE_RULES_BYTES_MAX / 4 - 3));
        for key in ["a", "b", "c", "d", "a"] {
            write(&engine, record(key, &quarter)).await;
        }
        // The quotes of four keys, four colons, three commas and two braces.
        assert_eq!(seen(&engine).await, (MODULE_RULES_BYTES_MAX + 17).to_string());
        write(&engine, record("a", &quarter.replacen('x', "xx", 1))).await;
        let text = format!("have {} bytes", MODULE_RULES_BYTES_MAX + 1);
        assert_stops_until_mended(&engine, &text, write(&engine, tombstone("a"))).await;

        let count = MODULE_RULES_READ_BYTES_MAX / quarter.len() + 1;
        for number in 0..count {
            write(&engine, record(&number.to_string(), &quarter)).await;
        }
        let truncate = async {
            let end = Offset(7 + count as u64);
            engine.truncate_topic(&me(), &name("rules"), vec![(p(0), end)]).await.expect("it is truncated");
        };
        assert_stops_until_mended(&engine, "far more than", truncate).await;
        assert_eq!(seen(&engine).await, "{}");
    });
}

#[test]
fn a_record_waits_for_a_rule_behind_an_open_transaction_and_never_sees_an_aborted_one() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        put(&engine, document()).await;
        let id = TransactionalId::new("t").expect("an id");
        let producer = engine.init_transactional_producer(&me(), &id, 60_000).await.expect("a producer");
        let transaction = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
        let once = Idempotence::Transaction { transaction, sequence: None };
        let aborted = ProduceRequest { once, ..request(vec![record("aborted", "1")]) };
        engine.produce(&me(), &name("rules"), aborted).await.expect("it is stored");
        write(&engine, record("plain", "1")).await;
        send(&engine).await;
        pass(CHECKS).await;
        let waiting = info(&engine).await.tasks.remove(0).waiting.expect("the task waits");
        assert!(waiting.reason.contains("open transaction"), "{waiting:?}");
        engine.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.expect("it ends");
        pass(CHECKS).await;
        assert_eq!(out(&engine, "out", 0).await, [r#"{"plain":1}"#]);
    });
}

#[test]
fn a_rule_with_a_schema_is_decoded() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        let orders = Orders::register(&engine, "rules", OrderForm::Avro).await;
        write(&engine, orders.record("a", 5)).await;
        put(&engine, document()).await;
        assert_eq!(seen(&engine).await, r#"{"a":{"k":"a","n":5}}"#);
        write(&engine, orders.broken("b")).await;
        assert_stops_until_mended(&engine, r#"rule "b""#, write(&engine, tombstone("b"))).await;
    });
}

#[test]
fn a_record_sees_the_rules_that_other_nodes_have_acknowledged_also_after_a_failover() {
    simulate(2, async {
        // The node of the task has no replica of some partitions of the rules.
        let cluster = modules::start_cluster(5).await;
        prepare(&cluster.node(1), 5).await;
        cluster.in_sync().await;
        let worker = cluster.leader("in", 0).await;
        let client = cluster.node(cluster.other_than(&[worker]));
        put(&client, document()).await;
        let mut rules = serde_json::Map::new();
        for number in 0..20 {
            if number == 10 {
                cluster.kill(worker);
            }
            let key = format!("k{}", number % 7);
            write(&client, record(&key, &number.to_string())).await;
            rules.insert(key, json!(number));
            let shown: Value = serde_json::from_str(&seen(&client).await).expect("the rules");
            assert_eq!(shown.as_object(), Some(&rules));
        }
    });
}

#[test]
fn a_topic_that_cannot_have_the_rules_is_named_and_a_webhook_has_none() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        for (topic, text) in [("none", "no topic none"), ("in", "cleanup.policy"), ("out", "also writes it")] {
            let step = json!({"transform": {"module": "f", "rules_topic": topic}});
            let spec = parsed(&json!({"steps": [step], "stateful": {"module": "m", "rules_topic": topic}}));
            let refused = engine.processors.put_processor(&me(), &called(P), spec).await;
            let Err(ProcessorError::Document(fields)) = refused else { panic!("{refused:?}") };
            let pointers: Vec<_> =
                fields.iter().filter(|field| field.1.contains(text)).map(|field| &*field.0).collect();
            assert_eq!(pointers, ["/steps/0/transform/rules_topic", "/stateful/rules_topic"], "{fields:?}");
        }
        let refused = RecordSteps::check(engine.processors.engine(), &me(), &name("in"), &with_step().steps, "").await;
        assert!(format!("{refused:?}").contains("only the modules of a processor have rules"), "{refused:?}");
    });
}

async fn try_rules(engine: &Node, spec: ProcessorSpec, changes: Value) -> Result<ProcessorDryRun, ProcessorError> {
    let changes = CompareWith::RulesBefore(serde_json::from_str(&changes.to_string()).expect("changes"));
    engine.processors.dry_run_processor(&me(), spec, StartPosition::Earliest, 10, None, Some(changes)).await
}

#[test]
fn a_dry_run_compares_changed_rules_with_todays_and_names_those_that_cannot_be_used() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        send(&engine).await;
        for key in ["kept", "old"] {
            write(&engine, record(key, "1")).await;
        }
        let run = try_rules(&engine, document(), json!({"rules": {"new": 2, "old": null}})).await.expect("it runs");
        let [(Some(tried), Some(today))] = &run.differences.expect("a comparison")[..] else { panic!("one row") };
        assert_eq!(tried.record.value.as_deref(), Some(&br#"{"kept":1,"new":2}"#[..]));
        assert_eq!(today.record.value.as_deref(), Some(&br#"{"kept":1,"old":1}"#[..]));
        for (changes, text) in [
            (json!({"rules": {"bad": 1}}), "the test asked for it"),
            (json!({"rules": {"a": "x".repeat(MODULE_RULES_BYTES_MAX)}}), "are allowed"),
            (json!({"other": {}}), "has the rules_topic other"),
        ] {
            let refused = try_rules(&engine, with_step(), changes).await;
            let Err(ProcessorError::Document(fields)) = refused else { panic!("{text}: {refused:?}") };
            assert!(fields[0].0 == "/rules" && fields[0].1.contains(text), "{fields:?}");
        }
        assert_eq!(out(&engine, "rules", 0).await, ["1", "1"]);
    });
}

#[test]
fn a_dry_run_tries_the_mend_of_rules_that_cannot_be_used_today() {
    simulate(1, async {
        let (engine, _) = start(1).await;
        send(&engine).await;
        let half = format!("\"{}\"", "x".repeat(MODULE_RULES_BYTES_MAX / 2));
        write(&engine, record("kept", &half)).await;
        for (key, value, text) in
            [("bad", "1", "the test asked for it"), ("a", "{", "not JSON"), ("b", &half, "are allowed")]
        {
            write(&engine, record(key, value)).await;
            let run = try_rules(&engine, with_step(), json!({"rules": {key: null}})).await.expect(text);
            assert!(run.rows.len() == 1 && run.differences.is_none(), "{run:?}");
            assert!(run.warning.as_ref().is_some_and(|warning| warning.contains(text)), "{run:?}");
            let refused = try_rules(&engine, with_step(), json!({"rules": {"other": 1}})).await;
            assert!(format!("{refused:?}").contains(text), "{refused:?}");
            write(&engine, tombstone(key)).await;
        }
    });
}

#[test]
fn a_version_that_rejects_the_stored_rules_is_activated_only_after_they_are_changed() {
    let transform = module(&["transform"], json!({"refuses_rule": "old"}));
    let stateful = stateful_fn(json!({"refuses_rule": "old"}), |_, _| Ok(Reaction::default()));
    for (module_name, picky, spec) in [("f", transform, with_step()), ("m", stateful, document())] {
        simulate(1, async move {
            let (engine, _) = start(1).await;
            put(&engine, spec).await;
            write(&engine, record("old", "1")).await;
            let name = modules::named(module_name);
            let refused = engine.put_module(&me(), &name, picky.clone(), true).await.expect_err("it rejects a rule");
            assert!(refused.to_string().contains("rejects the rules in rules"), "{refused}");
            seen(&engine).await;
            write(&engine, tombstone("old")).await;
            engine.put_module(&me(), &name, picky, true).await.expect("it accepts the rules");
        });
    }
}
