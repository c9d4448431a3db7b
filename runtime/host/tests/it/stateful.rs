//! Stateful modules: a module of the SDK with the broker's side of the JSON form, and modules that break the contract.

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{
    EmittedPart, Event, EventRecord, Events, ModuleCallError, ModuleConfigError, ModuleResultError, ModuleVersion,
    ModuleWorld, Moment, Reaction, Stateful, TopicAliases, Update,
};
use levada_fixtures::{Guest, SCRIPTED, embed};
use levada_model::{Header, Offset, PartitionIndex, Timestamp, TopicName};
use serde_json::{Value, json};

use crate::support::Bench;

const MOMENT: Moment = Moment { time: Timestamp(99), seed: 7 };

fn timer<'a>(key: &'a str, state: &'a str) -> Event<'a> {
    Event {
        key,
        time: Timestamp(10),
        state: Some(state.as_bytes()),
        timer: None,
        record: None,
        place: 0,
        must_reach: None,
    }
}

fn record<'a>(key: &'a str, value: &'a str) -> Event<'a> {
    let partition = PartitionIndex(3);
    let offset = Offset(8);
    let value = Some(value.as_bytes());
    let record = EventRecord { topic: "bank", partition, offset, key: None, value, headers: &[] };
    Event { state: None, record: Some(record), ..timer(key, "") }
}

fn handle(module: &dyn Stateful, events: &[Event<'_>]) -> Result<Vec<Reaction>, ModuleCallError> {
    let sources = vec![(TopicName::new("bank").expect("a name"), "payments".to_owned())];
    let names = TopicAliases { sources, outputs: vec!["audit".to_owned(), "problems".to_owned()] };
    module.handle(&Events { moment: MOMENT, names: &names, state_bytes_max: 64 << 10, events })
}

fn stateful(version: &Arc<dyn ModuleVersion>) -> Arc<dyn Stateful> {
    version.stateful("{}").expect("a stateful module")
}

fn emitted_value(reaction: &Reaction) -> Value {
    let EmittedPart::Given(Some(value)) = &reaction.emit[0].1.value else { panic!("no value in {reaction:?}") };
    serde_json::from_slice(value).expect("JSON")
}

fn log(version: &dyn ModuleVersion) -> Vec<String> {
    version.logs(0, 100).lines.into_iter().map(|line| line.message).collect()
}

/// A stateful module whose functions both return this text.
fn answering(answer: &str) -> Vec<u8> {
    let data: String = answer.bytes().map(|byte| format!("\\{byte:02x}")).collect();
    let result = format!(
        "(result i32) (i32.store (i32.const 2052) (i32.const 2064)) (i32.store (i32.const 2056) (i32.const {})) (i32.const 2048)",
        answer.len()
    );
    let items = format!(
        r#"(data (i32.const 2064) "{data}")
        (func (export "levada:stateful/stateful@0.1.0#handle") (param i32 i32 i64 i64) {result})
        (func (export "levada:stateful/stateful@0.1.0#migrate") (param i32 i32 i32) {result})"#
    );
    embed(&Guest { items, ..Guest::new() }.text(), "stateful-module")
}

#[test]
fn a_module_of_the_sdk_gets_every_part_of_its_events_and_its_reactions_arrive() {
    let bench = Bench::new();
    let version = bench.module(SCRIPTED);
    assert_eq!(version.describe().worlds, [ModuleWorld::Stateful]);
    assert_eq!(version.transform("{}").err(), Some(ModuleConfigError::World { world: ModuleWorld::Transform }));
    let module = stateful(&version);

    let odd = "\"},{\\\n\u{e9}";
    let echo = r#"{"does": "echo"}"#;
    let headers =
        [Header { name: odd.to_owned(), value: None }, Header { name: "a".to_owned(), value: Some(odd.into()) }];
    let plain = record(odd, echo).record.expect("a record");
    let full = EventRecord { key: Some(odd.as_bytes()), headers: &headers, ..plain };
    let tombstone = EventRecord { topic: "shop", value: None, ..plain };
    let events = [
        Event { record: Some(full), timer: Some(Timestamp(20)), ..timer(odd, "-1.5") },
        Event { record: Some(tombstone), time: Timestamp(-4), ..record("", "") },
        timer("fired", echo),
        record("set", r#"{"state":[1],"after_ms":5,"passes":2,"to":"problems"}"#),
        record("removed", r#"{"does":"remove"}"#),
        record("kept", "{}"),
    ];
    let reactions = handle(&*module, &events).expect("reactions");
    let seed = events[0].seed(7).0;
    let shown = json!(["payments", odd, echo, [[odd, null], ["a", odd]], "bank", 3, 8]);
    assert_eq!(emitted_value(&reactions[0]), json!([odd, 10, -1.5, 20, shown, 99, seed]));
    let shown = json!(["shop", null, null, [], "shop", 3, 8]);
    assert_eq!(emitted_value(&reactions[1]), json!(["", -4, null, null, shown, 99, seed]));
    assert_eq!(emitted_value(&reactions[2]), json!(["fired", 10, { "does": "echo" }, null, null, 99, seed]));
    assert_eq!((&reactions[3].state, reactions[3].timer), (&Update::Set("[1]".into()), Update::Set(Timestamp(15))));
    let emitted: Vec<_> = reactions[3].emit.iter().map(|(output, record)| (*output, &record.value)).collect();
    assert_eq!(emitted, [(Some(1), &EmittedPart::Input); 2]);
    assert_eq!(reactions[4], Reaction { state: Update::Remove, timer: Update::Remove, emit: vec![] });
    assert_eq!(reactions[5], Reaction::default());
    assert_eq!(handle(&*module, &[]), Ok(vec![]));
    assert_eq!((version.stats().calls, version.stats().records), (2, 6));

    assert_eq!(module.state_version(), 2);
    let migrated = [r#"{"state":1}"#, r#"{"state":"a"}"#].map(Bytes::from).to_vec();
    assert_eq!(module.migrate(MOMENT, 1, &[b"1", b"\"a\""]), Ok(migrated));
    assert_eq!(module.migrate(MOMENT, 3, &[b"1"]), Err(ModuleCallError::Unsupported));

    let [first, second] = [(); 2].map(|()| {
        let dry_run = version.dry_run().expect("a dry run");
        let copy = stateful(&dry_run);
        assert_eq!(handle(&*copy, &events).as_ref(), Ok(&reactions));
        assert!(copy.thread_cpu().is_zero() && !module.thread_cpu().is_zero());
        dry_run.stats().instructions.expect("a dry run counts them")
    });
    assert_eq!(first, second);
}

#[test]
fn an_event_that_loops_traps_or_returns_too_much_fails_and_the_log_names_its_key() {
    let bench = Bench::new();
    let version = bench.module(SCRIPTED);
    version.set_time_limits(levada_extension::ModuleTimeLimits { record_ms: 100, start_ms: 200 });
    let module = stateful(&version);
    for (script, cause) in [
        (r#"{"does":"loop"}"#, "it took too long"),
        (r#"{"does":"panic"}"#, "it was told to ("),
        (r#"{"does":"fail"}"#, "it was told to"),
        (r#"{"state_bytes":65535}"#, "65537 bytes of state; at most 65536"),
        (r#"{"state_bytes":4000000000}"#, "capacity overflow"),
        (r#"{"passes":101}"#, "101 records; at most 100"),
        (r#"{"passes":1,"to":"nowhere"}"#, "\"nowhere\", but the processor has audit, problems"),
    ] {
        for (event, subject) in [(record("a\n", script), "record bank:3:8"), (timer("a\n", script), "timer 10")] {
            let lines = log(&*version).len();
            handle(&*module, &[record("b", "{}"), event]).expect_err(script);
            let error = handle(&*module, &[event]).expect_err(script).to_string();
            assert!(error.contains(cause), "{script}: {error}");
            assert_eq!(log(&*version)[lines..], [format!(r#"failed on key "a\n", {subject}: {error}"#)]);
            assert_eq!(handle(&*module, &[record("b", "{}")]), Ok(vec![Reaction::default()]), "after {script}");
        }
    }
    let stats = version.stats();
    assert_eq!((stats.deadlines, stats.traps, stats.errors, stats.refused_answers), (4, 8, 4, 12));
}

#[test]
fn a_result_that_breaks_the_contract_is_rejected() {
    let bench = Bench::new();
    let events = [record("a", "{}")];
    let version = bench.module(answering("[{},{}]"));
    let count = ModuleCallError::InvalidResult(ModuleResultError::Count { expected: 1, got: 2 });
    assert_eq!(handle(&*stateful(&version), &events), Err(count.clone()));
    assert_eq!(stateful(&version).migrate(MOMENT, 4, &[b"1"]), Err(count.clone()));
    assert_eq!(log(&*version)[1], format!("failed on a state of version 4: {count}"));

    let invalid = handle(&*stateful(&bench.module(answering(r#"[{"state":}]"#))), &events);
    assert_matches!(invalid, Err(ModuleCallError::InvalidResult(ModuleResultError::Json { .. })));
    let null = stateful(&bench.module(answering("[null]"))).migrate(MOMENT, 4, &[b"1"]);
    assert_eq!(null, Err(ModuleCallError::InvalidResult(ModuleResultError::Null { item: 0 })));
}

#[test]
fn events_that_cannot_be_sent_fail_without_a_call() {
    let bench = Bench::new();
    let version = bench.module(answering("[{}]"));
    let module = stateful(&version);
    let error = handle(&*module, &[record("a", "words")]).expect_err("it is not JSON");
    assert!(error.to_string().contains("not valid JSON"), "{error}");
    let large = "1".repeat(17 << 20);
    let error = handle(&*module, &[record("a", &large)]);
    assert_matches!(error, Err(ModuleCallError::TooLarge { .. }));
    assert_eq!(version.stats().calls, 0);
}
