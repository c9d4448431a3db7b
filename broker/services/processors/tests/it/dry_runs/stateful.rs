//! Dry runs with stream time: stateful modules, and `until`.
//!
//! `k@t` is a record with key `k` and time `t`. `out:k@t=v` is a row for the topic `out`.

use std::assert_matches;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use levada_engine::ProduceRecord;
use levada_extension::{
    EmittedPart, EmittedRecord, Event, Events, ModuleCallError, Moment, Reaction, Stateful, Update,
};
use levada_fake_host::stateful_module;
use levada_harness::processors::parsed;
use levada_harness::{START, fetch, p, record};
use levada_model::limits::{DRY_RUN_EVENTS_MAX, DRY_RUN_INSTRUCTIONS_MAX};
use levada_model::{Record, Timestamp};
use levada_processors::CompareWith;
use levada_soak::quick_or_full;

use super::*;

/// Passes each record, stores the name of its source, and sets the timer `after` ms later. The timer writes the state
/// to the first output, and repeats after `every` ms. It fails on the value `0`, and on the timer of the key `bad`.
/// With `by_clock`, it counts from the time of the call. With `stores_seed`, the state is the seed of the event.
struct Reminder(Value);

impl Reminder {
    fn react(&self, event: &Event<'_>, moment: Moment) -> Result<Reaction, ModuleCallError> {
        let from = if self.0["by_clock"] == true { moment.time } else { event.time };
        let later = |name: &str| self.0[name].as_i64().map_or(Update::Keep, |ms| Update::Set(Timestamp(from.0 + ms)));
        let same = EmittedRecord::default();
        match event.record {
            Some(record) if record.value != Some(b"0") => {
                let state =
                    if self.0["stores_seed"] == true { json!(event.seed(moment.seed).0) } else { json!(record.topic) };
                let state = Update::Set(state.to_string().into());
                Ok(Reaction { state, timer: later("after"), emit: vec![(None, same)] })
            }
            None if event.key != "bad" => {
                let value = EmittedPart::Given(event.state.map(Bytes::copy_from_slice));
                Ok(Reaction {
                    state: Update::Keep,
                    timer: later("every"),
                    emit: vec![(Some(0), EmittedRecord { value, ..same })],
                })
            }
            _ => Err(ModuleCallError::Failed { reason: "not this one".to_owned() }),
        }
    }
}

impl Stateful for Reminder {
    fn state_version(&self) -> u32 {
        1
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        events.events.iter().map(|event| self.react(event, events.moment)).collect()
    }

    fn migrate(&self, _: Moment, _: u32, _: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }
}

/// An engine with these records in the topics `a` and `b`.
async fn history(a: &str, b: &str) -> Node {
    let (engine, _) = modules::engine();
    modules::put(&engine, "m", stateful_module(json!({}), |config| Arc::new(Reminder(config.clone())))).await;
    let config = [("retention.ms", json!(-1))];
    for (topic, text) in [("a", a), ("b", b), ("out", ""), ("due", "")] {
        create(&engine, topic, 1, &config).await;
        if !text.is_empty() {
            produce(&engine, topic, text.split(' ').map(event).collect()).await;
        }
    }
    engine
}

/// `k@t` has the value `1`, and `k@t=v` the value `v`.
fn event(text: &str) -> ProduceRecord {
    let (event, value) = text.split_once('=').unwrap_or((text, "1"));
    let (key, time) = event.split_once('@').expect("a time");
    ProduceRecord { timestamp: Some(Timestamp(time.parse().expect("a number"))), ..record(key, value) }
}

/// A definition from `a` and `b` to `out`, with these further fields.
fn document(mut more: Value) -> ProcessorSpec {
    more["sources"] = json!([{"topic": "a"}, {"topic": "b"}]);
    parsed(&more)
}

fn reminder(mut stateful: Value) -> ProcessorSpec {
    stateful["module"] = json!("m");
    stateful["outputs"] = json!({"reminders": {"topic": "due"}});
    document(json!({ "stateful": stateful }))
}

async fn try_all(engine: &Node, spec: ProcessorSpec, until: Option<i64>) -> ProcessorDryRun {
    try_some(engine, spec, 10_000, until, None).await.expect("it runs")
}

async fn try_some(
    engine: &Node,
    spec: ProcessorSpec,
    max_records: usize,
    until: Option<i64>,
    other: Option<ProcessorSpec>,
) -> Result<ProcessorDryRun, ProcessorError> {
    let until = until.map(Timestamp);
    let other = other.map(|spec| CompareWith::Document(Box::new(spec)));
    engine.processors.dry_run_processor(&me(), spec, StartPosition::Earliest, max_records, until, other).await
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or_default()).replace('"', "")
}

fn row_text(topic: &str, time: Timestamp, record: &Record) -> String {
    format!("{topic}:{}@{time}={}", text(record.key.as_deref()), text(record.value.as_deref()))
}

fn rows(tried: &ProcessorDryRun) -> Vec<String> {
    tried.rows.iter().map(|row| row_text(row.topic.as_str(), row.timestamp, &row.record)).collect()
}

/// Each key with its state and its timer.
fn keys(tried: &ProcessorDryRun) -> Vec<String> {
    let keys = tried.state.as_ref().expect("the run is complete").iter();
    keys.map(|entry| format!("{}={} {:?}", entry.key, text(entry.value.as_deref()), entry.timer.map(|timer| timer.0)))
        .collect()
}

#[tokio::test]
async fn a_sorted_run_names_the_record_of_each_row_and_failure_and_warns_of_waiting_and_late_records() {
    let engine = history("x@5 x@3 x@2=0 x@20 x@4", "x@3=2").await;
    let spec = reminder(json!({"sorted": true, "grace_ms": 10}));
    let tried = try_all(&engine, spec.clone(), None).await;
    assert_eq!(rows(&tried), ["out:x@3=1", "out:x@3=2", "out:x@5=1", "out:x@4=1"]);
    assert_eq!(tried.rows.iter().map(|row| row.offset.0).collect::<Vec<_>>(), [1, 0, 0, 4]);
    assert_eq!(
        tried.failed.iter().map(|failure| (failure.topic.as_str(), failure.offset)).collect::<Vec<_>>(),
        [("a", 2)]
    );
    let warning = tried.warning.expect("a warning");
    assert!(warning.contains("wait to be sorted: 1;") && warning.contains("1 record beyond the grace"), "{warning}");
    assert_eq!(rows(&try_all(&engine, spec, Some(31)).await)[4..], ["out:x@20=1"]);
}

#[tokio::test]
async fn shared_time_fires_the_timers_of_all_tasks() {
    let engine = history("", "").await;
    create(&engine, "wide", 8, &[("retention.ms", json!(-1))]).await;
    produce(&engine, "wide", "p@1 q@1 r@1 s@1 z@20".split(' ').map(event).collect()).await;
    for shared_time in [false, true] {
        let outputs = json!({"reminders": {"topic": "due"}});
        let stateful = json!({"module": "m", "config": {"after": 10}, "shared_time": shared_time, "outputs": outputs});
        let tried =
            try_all(&engine, parsed(&json!({"sources": [{"topic": "wide"}], "stateful": stateful})), None).await;
        assert_eq!(tried.rows.len() == 5 + 4, shared_time, "{:?}", rows(&tried));
    }
}

#[tokio::test]
async fn sources_are_merged_by_time_and_until_fires_the_timers_that_are_left() {
    let engine = history("x@1 y@30", "x@5 z@32").await;
    let spec = reminder(json!({"config": {"after": 10}, "ttl_ms": 100}));
    let tried = try_all(&engine, spec.clone(), None).await;
    let wanted = ["out:x@1=1", "out:x@5=1", "out:y@30=1", "due:x@15=b", "out:z@32=1"];
    assert_eq!(rows(&tried), wanted);
    assert_eq!(keys(&tried), ["x=b None", "y=a Some(40)", "z=b Some(42)"]);
    assert_eq!((tried.logs.len(), tried.logs[0].0.as_str(), &tried.warning), (5, "m", &None));

    assert_eq!(rows(&try_all(&engine, spec.clone(), Some(7)).await), wanted, "stream time does not go back");
    assert_eq!(rows(&try_all(&engine, spec.clone(), Some(41)).await)[5..], ["due:y@40=a"]);
    assert_eq!(keys(&try_all(&engine, spec.clone(), Some(120)).await), ["y=a None", "z=b None"]);
    assert!(keys(&try_all(&engine, spec, Some(142)).await).is_empty(), "all have expired");
}

#[tokio::test]
async fn each_key_has_the_records_of_the_running_processor() {
    let random = |seed: (&str, u64), limit: u64| {
        let mut hasher = DefaultHasher::new();
        seed.hash(&mut hasher);
        hasher.finish() % limit
    };
    let [a, b] = [("a", 0), ("b", 1)].map(|(topic, odd)| {
        let times = (0..150).map(|n| 20 * n + 2 * random((topic, n), 10) + odd);
        times.map(|time| format!("k{}@{time}", random(("key", time), 6))).collect::<Vec<_>>().join(" ")
    });
    let engine = history(&a, &b).await;
    let spec = reminder(json!({"config": {"after": 30, "every": 45}, "grace_ms": 7}));
    let tried = rows(&try_all(&engine, spec.clone(), None).await);
    put(&engine, spec).await;
    let mut written = Vec::new();
    until("the processor has written as many records", async || {
        written.clear();
        for topic in ["out", "due"] {
            let fetched = fetch(&engine, topic, 0, StartPosition::Earliest).await.expect("a read");
            written.extend(fetched.records().flatten().map(|stored| row_text(topic, stored.timestamp, &stored.record)));
        }
        written.len() >= tried.len()
    })
    .await;
    assert!(tried.len() > 400, "{}", tried.len());
    assert_eq!(by_topic_and_key(&written), by_topic_and_key(&tried));
}

fn by_topic_and_key(rows: &[String]) -> BTreeMap<&str, Vec<&str>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (topic_and_key, rest) in rows.iter().filter_map(|row| row.split_once('@')) {
        groups.entry(topic_and_key).or_default().push(rest);
    }
    groups
}

#[tokio::test]
async fn the_wall_clock_follows_the_history_and_no_record_moves_it_beyond_the_present() {
    let engine = history("x@1000 x@1005", "").await;
    let spec = reminder(json!({"config": {"after": 10, "by_clock": true}, "clock": "wall"}));
    let tried = try_all(&engine, spec.clone(), None).await;
    assert_eq!((rows(&tried).len(), keys(&tried)), (2, vec!["x=a Some(1015)".to_owned()]));

    let now = START.0;
    let engine = history(&format!("x@{now}"), &format!("y@{}", now + 60_000)).await;
    assert_eq!(rows(&try_all(&engine, spec.clone(), None).await).len(), 2);
    assert_eq!(rows(&try_all(&engine, spec, Some(now + 10)).await)[2], format!("due:x@{}=a", now + 10));
}

#[tokio::test]
async fn each_event_has_its_own_seed_which_is_the_same_in_each_run() {
    let engine = history("x@1 y@2", "").await;
    let spec = reminder(json!({"config": {"stores_seed": true}}));
    let tried = try_all(&engine, spec.clone(), None).await;
    assert_eq!(keys(&tried), keys(&try_all(&engine, spec, None).await));
    let states = tried.state.expect("the run is complete");
    assert_ne!(states[0].value, states[1].value);
}

#[tokio::test]
async fn failed_records_and_timers_are_reported_with_their_keys() {
    let engine = history("bad@1 x@2", "x@3=0").await;
    let tried = try_all(&engine, reminder(json!({"config": {"after": 10}})), Some(99)).await;
    assert_eq!(rows(&tried), ["out:bad@1=1", "out:x@2=1", "due:x@12=a"]);
    let [record, timer] = &tried.failed[..] else { panic!("{:?}", tried.failed) };
    assert_eq!((&*record.topic, record.offset, record.key.as_deref(), record.timer), ("b", 0, Some("x"), None));
    assert_eq!(record.reason, "key \"x\": not this one");
    assert_eq!((timer.key.as_deref(), timer.timer), (Some("bad"), Some(11)));
    assert_eq!(timer.reason, "the timer at 11 of key \"bad\" failed: not this one");
}

#[tokio::test]
async fn timers_without_end_fail_or_end_the_run_at_its_limit() {
    let engine = history("x@1", "").await;
    let spec = reminder(json!({"config": {"after": 1, "every": 1}}));
    let far = try_all(&engine, spec.clone(), Some(START.0)).await;
    assert_eq!((far.failed.len(), far.truncated), (1, false));

    // No smaller number of timers reaches the limit.
    let reaches_limit = quick_or_full(false, true);
    if reaches_limit {
        let near = try_all(&engine, spec, Some(900_000)).await;
        assert!(near.truncated && near.state.is_none());
        // The run ends with a slice of work, whose length depends on the machine.
        assert!(DRY_RUN_EVENTS_MAX.abs_diff(near.rows.len() as u64) < DRY_RUN_EVENTS_MAX / 2, "{}", near.rows.len());
    }
}

#[tokio::test]
async fn a_run_that_ends_at_the_limit_of_instructions_names_it() {
    let engine = history("x@1 y@2", "").await;
    let document = json!({"instructions_a_record": DRY_RUN_INSTRUCTIONS_MAX + 1});
    modules::put(&engine, "m", stateful_module(document, |config| Arc::new(Reminder(config.clone())))).await;
    let tried = try_all(&engine, reminder(json!({})), Some(9)).await;
    let warning = tried.warning.expect("a warning");
    assert!(tried.truncated && warning.contains("instructions") && warning.contains("try fewer records"), "{warning}");
}

#[tokio::test]
async fn unread_records_of_one_source_fire_no_false_timer() {
    let engine = history("x@1 x@2 x@3 x@11 x@20 x@29", "y@30").await;
    let spec = reminder(json!({"config": {"after": 10}}));
    let all = try_some(&engine, spec.clone(), 7, None, None).await.expect("it runs");
    assert_eq!((all.records_in, all.rows.len(), all.warning), (7, 7, None), "all fit, although a has more than half");

    let cut = try_some(&engine, spec.clone(), 6, None, None).await.expect("it runs");
    assert_eq!(rows(&cut), ["out:x@1=1", "out:x@2=1", "out:x@3=1"]);
    assert!(cut.warning.is_some_and(|warning| warning.contains("offset 3 of a partition 0")));
    let skipping = try_some(&engine, spec, 6, Some(30), None).await.expect("it runs");
    assert!(skipping.warning.is_some_and(|warning| warning.contains("until may fire timers")));
}

#[tokio::test]
async fn a_comparison_pairs_the_rows_of_timers_by_key_and_time() {
    let engine = history("x@1 y@2", "").await;
    let [slow, quick] = [20, 10].map(|every| reminder(json!({"config": {"after": 10, "every": every}})));
    let tried = try_some(&engine, quick, 10, Some(35), Some(slow)).await.expect("it runs");
    assert_eq!(rows(&tried), ["due:x@21=a", "due:y@22=a"]);
    assert!(tried.differences.is_some_and(|pairs| pairs.iter().all(|(_, other)| other.is_none())));
}

#[tokio::test]
async fn until_closes_windows_and_is_rejected_without_stream_time() {
    let engine = history("x@1 x@12", "x@2").await;
    let count =
        json!({"window": {"tumbling": {"size_ms": 10, "grace_ms": 0}}, "aggregate": {"count": {}}, "emit": "final"});
    for (until, wanted) in [(None, 1), (Some(19), 1), (Some(20), 2)] {
        let tried = try_all(&engine, document(count.clone()), until).await;
        assert_eq!((tried.rows.len(), tried.rows[0].topic.as_str(), tried.rows[0].partition), (wanted, "out", p(0)));
    }
    let sides =
        ["a", "b"].map(|topic| json!({"topic": topic, "row": {"columns": format!("{topic} INT")}, "on": topic}));
    let join = json!({"join": {"kind": "left", "left": sides[0], "right": sides[1], "before_ms": 1, "after_ms": 1, "grace_ms": 0}});
    let engine = history("x@1={\"a\":1}", "").await;
    for (until, wanted) in [(None, 0), (Some(9), 1)] {
        assert_eq!(try_all(&engine, document(join.clone()), until).await.rows.len(), wanted);
    }
    for timeless in [json!({}), json!({"aggregate": {"count": {}}})] {
        let rejected = try_some(&engine, document(timeless), 10, Some(1), None).await;
        assert_matches!(&rejected, Err(ProcessorError::Document(fields)) if fields[0].0 == "/until");
    }
}
