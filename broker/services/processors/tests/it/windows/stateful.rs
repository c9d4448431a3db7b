//! Stateful modules: their records, their state, and changes. Not here: their clocks (`clocks`), what fails (`errors`),
//! and sorting, shared time and large states (`options`).
//!
//! The modules are functions that return the JSON of the contract. All tests run in simulated time.

mod clocks;
mod errors;
mod options;

use std::assert_matches;

use bytes::Bytes;
use levada_engine::ModuleError;
use levada_extension::{Event, Events, ModuleCallError, Moment, Reaction, Stateful, decode_reactions};
use levada_fake_host::stateful_module;
use levada_harness::{pass, simulate};
use levada_processors::{Clock, StatefulSpec};

use super::*;

/// More than a processor needs for anything that does not wait for the clock.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// The result for an event. The config also has the `seed` of the event.
type Handle = fn(&Value, &Event<'_>) -> Result<Value, &'static str>;

/// A module whose migration puts each state into an array.
struct JsonModule {
    config: Value,
    handle: Handle,
}

impl Stateful for JsonModule {
    fn state_version(&self) -> u32 {
        unreachable!("the module's document has it")
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        let mut config = self.config.clone();
        let results: Result<Vec<_>, _> = events
            .events
            .iter()
            .map(|event| {
                config["seed"] = json!(event.seed(events.moment.seed).0);
                (self.handle)(&config, event)
            })
            .collect();
        let results = results.map_err(|reason| ModuleCallError::Failed { reason: reason.to_owned() })?;
        Ok(decode_reactions(json!(results).to_string(), events)?)
    }

    fn migrate(&self, _: Moment, _: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        Ok(states.iter().map(|state| json!([parsed(Some(state))]).to_string().into()).collect())
    }
}

pub(super) fn json_module(document: Value, handle: Handle) -> Bytes {
    stateful_module(document, move |config| Arc::new(JsonModule { config: config.clone(), handle }))
}

fn parsed(json: Option<&[u8]>) -> Value {
    json.map_or(Value::Null, |json| serde_json::from_slice(json).expect("JSON"))
}

/// The value of a record is its result, and the state is that of a timer. The text `trap` as a result fails.
fn follow_instructions(_: &Value, event: &Event<'_>) -> Result<Value, &'static str> {
    match parsed(event.record.map_or(event.state, |record| record.value)) {
        result if result == "trap" => Err("it trapped"),
        Value::Null if event.record.is_some() => Ok(json!({ "state": null, "timer": null, "emit": [{}] })),
        Value::Null => Err("it has no state"),
        result => Ok(result),
    }
}

/// Counts the records of each key, and emits each count. Its timer is `after_ms` after the last record, and emits
/// `silent`.
#[expect(clippy::unnecessary_wraps, reason = "it is a Handle")]
fn counter(config: &Value, event: &Event<'_>) -> Result<Value, &'static str> {
    if event.record.is_none() {
        return Ok(json!({ "emit": [{ "value": [event.key, "silent"] }] }));
    }
    let count = parsed(event.state).as_i64().unwrap_or(0) + 1;
    let timer = config["after_ms"].as_i64().map(|after_ms| event.time.0 + after_ms);
    Ok(json!({ "state": count, "timer": timer, "emit": [{ "value": [event.key, count] }] }))
}

/// Emits the seed of each event. It is slow, so a batch needs many runs.
fn seed_emitter() -> Bytes {
    json_module(json!({"us_a_record": 10_000}), |config, _| Ok(json!({ "emit": [{ "value": config["seed"] }] })))
}

/// Uploads the modules `scripted` and `counter`.
pub(super) async fn put_modules(engine: &Node) {
    modules::put(engine, "scripted", json_module(json!({}), follow_instructions)).await;
    modules::put(engine, "counter", json_module(json!({}), counter)).await;
}

/// The module `counter` with the clock of events.
pub(super) fn counting(after_ms: Option<i64>) -> StatefulSpec {
    let config = json!({ "after_ms": after_ms }).to_string();
    StatefulSpec { module: of("counter"), config, outputs: Vec::new(), ..scripted() }
}

/// The module `scripted`, whose output `side` is the topic `late`.
fn scripted() -> StatefulSpec {
    StatefulSpec {
        rules_topic: None,
        module: of("scripted"),
        config: "{}".to_owned(),
        clock: Clock::Event,
        grace_ms: 0,
        sorted: false,
        shared_time: false,
        state_bytes_max: None,
        ttl_ms: None,
        outputs: vec![("side".to_owned(), name("late"))],
    }
}

pub(super) fn with_state(stateful: StatefulSpec) -> OperatorSpec {
    OperatorSpec { window: None, kind: OperatorKind::Stateful(stateful), sink_key: SinkKey::Group, ..count() }
}

fn running(stateful: StatefulSpec) -> ProcessorSpec {
    aggregating(with_state(stateful))
}

/// A broker with the modules, whose jobs take no simulated time.
async fn start(partitions: u32) -> Broker {
    let broker = Broker::new(partitions).await;
    broker.host.0.joins_jobs.store(true, std::sync::atomic::Ordering::SeqCst);
    put_modules(&broker).await;
    broker
}

/// A record for the module `scripted`.
fn step(key: &str, time: i64, result: Value) -> ProduceRecord {
    ProduceRecord { timestamp: Some(Timestamp(time)), ..record(key, &result.to_string()) }
}

/// Stores records in `in`, and lets the processor do all that it can.
async fn feed(broker: &Broker, records: Vec<ProduceRecord>) {
    offsets(&produce(broker, "in", records).await);
    pass(SETTLE_TIME).await;
}

/// The values in the first partition of a topic, without quotes, and with spaces between them.
async fn texts(engine: &Node, topic: &str) -> String {
    out(engine, topic, 0).await.join(" ").replace('"', "")
}

/// The entries of a query as `KEY=STATE@TIMER`.
async fn keys_in(engine: &Node, query: StateQuery) -> Vec<String> {
    let (entries, _) = engine.processors.processor_state(&me(), &called(P), query).await.expect("an answer");
    let entries = entries.into_iter().map(|entry| {
        let timer = entry.timer.map(|timer| format!("@{}", timer.0)).unwrap_or_default();
        format!("{}={}{timer}", entry.key, parsed(entry.value.as_deref()))
    });
    entries.collect()
}

pub(super) async fn keys(engine: &Node) -> Vec<String> {
    keys_in(engine, StateQuery { limit: 10_000, ..StateQuery::default() }).await
}

#[test]
fn records_reach_the_sink_and_the_outputs_with_the_parts_that_the_module_has_left_out() {
    for guarantee in [Guarantee::ExactlyOnce, Guarantee::AtLeastOnce] {
        simulate(1, async move {
            let broker = start(1).await;
            let outputs = [("again", "out"), ("side", "late")].map(|(output, topic)| (output.to_owned(), name(topic)));
            let stateful = StatefulSpec { outputs: outputs.to_vec(), ..scripted() };
            put(&broker, ProcessorSpec { guarantee, ..running(stateful) }).await;
            let emit = json!([{ "value": 1 }, { "to": "again", "value": 2 }, { "to": "side" }, { "value": 3 }]);
            let first = step("a", 5, json!({ "emit": emit, "state": { "emit": [{ "value": 4 }] }, "timer": 7 }));
            let mut tombstone = step("b", 9, Value::Null);
            tombstone.record.value = None;
            let far_ahead = step("c", 9, json!({ "emit": [{ "value": 5, "timestamp": START.0 * 2 }] }));
            feed(&broker, vec![first.clone(), step("a", 8, json!({})), tombstone.clone(), far_ahead]).await;

            let with_times = [(5, "a", "1"), (5, "a", "2"), (5, "a", "3"), (7, "a", "4")];
            let mut wanted = with_times.map(|(time, key, value)| (Timestamp(time), record(key, value).record)).to_vec();
            wanted.push((Timestamp(9), tombstone.record));
            wanted.push((Timestamp(START.0 + 3_600_000), record("c", "5").record));
            assert_eq!(broker.read("out").await, wanted);
            assert_eq!(broker.read("late").await, [(Timestamp(5), first.record)]);
            let reported = info(&broker).await;
            let task = &reported.tasks[0];
            assert_eq!((task.records_in, task.records_out, task.state_entries, task.lag), (4, 7, 1, 0));
            assert_eq!(reported.warning(), None);
        });
    }
}

#[test]
fn the_key_of_a_record_or_else_its_group_selects_the_partition_unless_the_topic_has_a_partitioner() {
    simulate(1, async {
        let broker = start(1).await;
        modules::put(&broker, "last", module(&["partitioner"], json!({"to": 2}))).await;
        broker.create("wide", 3).await;
        create(&broker, "placed", 3, &[("partitioner", json!("module:last")), ("retention.ms", json!(-1))]).await;
        let stateful = StatefulSpec { outputs: vec![("side".to_owned(), name("placed"))], ..scripted() };
        put(&broker, ProcessorSpec { sink: name("wide"), ..running(stateful) }).await;
        let [other, group] = [0, 1].map(|partition| key_of_partition(partition, 3));
        for round in 0..3 {
            let emit = json!([{ "key": null, "value": round }, { "key": other, "value": round }, { "to": "side" }]);
            feed(&broker, vec![step(&group, 1, json!({ "emit": emit }))]).await;
        }
        for partition in [0, 1] {
            assert_eq!(out(&broker, "wide", partition).await, ["0", "1", "2"]);
        }
        assert_eq!(out(&broker, "placed", 2).await.len(), 3);
    });
}

#[test]
fn each_event_gets_another_seed_also_for_the_records_of_one_key_in_one_batch() {
    simulate(1, async {
        let broker = start(1).await;
        modules::put(&broker, "seeds", seed_emitter()).await;
        put(&broker, running(StatefulSpec { module: of("seeds"), ..scripted() })).await;
        feed(&broker, vec![event("a", 1); 100]).await;
        assert_eq!(out(&broker, "out", 0).await.into_iter().collect::<std::collections::BTreeSet<_>>().len(), 100);
    });
}

#[test]
fn equal_items_have_their_own_seeds_which_repartitioning_and_sorting_keep() {
    simulate(1, async {
        let mut expected = None;
        for (shared_time, sorted) in [(false, false), (true, false), (false, true), (true, true)] {
            let broker = start(2).await;
            modules::put(&broker, "seeds", seed_emitter()).await;
            modules::put(&broker, "split", module(&["transform"], json!({"emits": 40}))).await;
            let steps = vec![ProcessorStep::Transform { module: of("split"), config: "{}".to_owned() }];
            let stateful = StatefulSpec { module: of("seeds"), shared_time, sorted, ..scripted() };
            put(&broker, ProcessorSpec { steps, ..running(stateful) }).await;
            feed(&broker, vec![event("a", 1), event("a", 9)]).await;
            let seeds = out(&broker, "out", 0).await[..40].to_vec();
            assert_eq!(seeds.iter().collect::<std::collections::BTreeSet<_>>().len(), 40);
            assert_eq!(expected.get_or_insert_with(|| seeds.clone()), &seeds);
        }
    });
}

#[test]
fn a_query_gives_the_states_and_timers_of_all_tasks_in_order_also_while_the_host_is_busy() {
    simulate(1, async {
        let broker = start(3).await;
        put(&broker, running(scripted())).await;
        let results = [
            ("b", json!({ "state": 7 })),
            ("ab", json!({ "timer": 50 })),
            ("a", json!({ "state": { "n": 1 }, "timer": 60 })),
            ("c", json!({ "state": 9 })),
            ("d", json!({})),
        ];
        feed(&broker, results.map(|(key, result)| step(key, 1, result)).to_vec()).await;
        broker.host.0.busy.store(true, std::sync::atomic::Ordering::SeqCst);
        assert_eq!(keys(&broker).await, [r#"a={"n":1}@60"#, "ab=null@50", "b=7", "c=9"]);
        let query = StateQuery { limit: 2, ..StateQuery::default() };
        let cases = [
            (StateQuery { after: Some(("a".to_owned(), None)), ..query.clone() }, &["ab=null@50", "b=7"][..]),
            (StateQuery { prefix: Some("ab".to_owned()), ..query.clone() }, &["ab=null@50"]),
            (StateQuery { key: Some("c".to_owned()), ..query.clone() }, &["c=9"]),
            (StateQuery { largest_first: true, ..query }, &["c=9", "b=7"]),
        ];
        for (query, wanted) in cases {
            assert_eq!(keys_in(&broker, query).await, wanted);
        }
    });
}

#[test]
fn a_new_config_and_a_new_version_keep_states_and_timers_and_a_reset_discards_them() {
    simulate(1, async {
        let mut broker = start(1).await;
        put(&broker, running(counting(Some(100)))).await;
        feed(&broker, records("a@1 b@2")).await;
        put(&broker, running(counting(Some(500)))).await;
        feed(&broker, records("a@3")).await;
        assert_eq!(keys(&broker).await, ["a=2@503", "b=1@102"]);

        let failing = json_module(json!({"state_version": 2, "migrate_fails": true}), counter);
        let refused = broker.put_module(&me(), &modules::named("counter"), failing, true).await;
        assert_matches!(refused, Err(ModuleError::StateConflict { .. }));
        modules::put(&broker, "counter", json_module(json!({"version": 2}), counter)).await;
        pass(SETTLE_TIME).await;
        assert_eq!(keys(&broker).await, ["a=2@503", "b=1@102"], "an equal state version migrates nothing");
        modules::put(&broker, "counter", json_module(json!({"state_version": 2}), counter)).await;
        pass(SETTLE_TIME).await;
        broker.cut_power();
        feed(&broker, records("c@200")).await;
        assert_eq!(keys(&broker).await, ["a=[2]@503", "b=[1]", "c=1@700"]);
        assert_eq!(texts(&broker, "out").await, "[a,1] [b,1] [a,2] [c,1] [b,silent]");

        pause(&broker, true).await;
        assert_eq!(broker.reset(StartPosition::Tail(1), false).await.expect("reset").discarded_entries, 3);
        pause(&broker, false).await;
        pass(SETTLE_TIME).await;
        assert_eq!(keys(&broker).await, ["c=1@700"]);
    });
}

#[test]
fn keys_beyond_the_memory_are_updated_queried_and_fire_their_timers_once_after_a_restart() {
    const KEYS: usize = 2_000;
    const LIMIT_BYTES: u64 = 100_000;
    simulate(1, async {
        let mut broker = start(1).await;
        broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
        put(&broker, running(counting(Some(100)))).await;
        for time in [1, 2] {
            feed(&broker, (0..KEYS).map(|key| event(&format!("k{key:04}"), time)).collect()).await;
            broker.catch_up().await;
        }
        assert_eq!(state_files(&broker.disk).len(), 1);
        broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
        broker.catch_up().await;
        assert_eq!(keys(&broker).await, (0..KEYS).map(|key| format!("k{key:04}=2@102")).collect::<Vec<_>>());
        broker.process("z@200").await;
        let mut silent = out(&broker, "out", 0).await.split_off(2 * KEYS + 1);
        silent.sort();
        assert_eq!(silent, (0..KEYS).map(|key| format!(r#"["k{key:04}","silent"]"#)).collect::<Vec<_>>());
    });
}

#[test]
fn an_aggregate_does_not_take_the_records_of_a_stateful_module_for_updates() {
    simulate(1, async {
        let broker = start(1).await;
        put(&broker, running(counting(None))).await;
        let sources = vec![from("out", StartPosition::Earliest)];
        let reader = ProcessorSpec { sources, sink: name("late"), ..aggregating(count()) };
        assert_eq!(put_as(&broker, "q", reader).await.0.warning(), None);
    });
}
