//! The worked examples of `windows.json`, with native aggregators and with real modules.

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{Aggregator, ModuleHost, NativeAggregator};
use levada_fixtures::{BARE, CONCAT, COUNT, EVERYTHING};
use levada_host::{Compiler, Host, HostOptions};
use levada_model::{ManualClock, Timestamp};
use levada_streams::{Emit, Grace, ProcessError, WindowOptions, Windows, supports_merge};
use serde_json::Value;

use crate::support::{Concat, Event, TUMBLING, Task, calls, events, keyed, show};

#[test]
fn native_aggregators_give_the_rows_of_the_examples() {
    let sum = NativeAggregator::Sum("/n".parse().expect("a pointer")).build();
    check_examples(&*NativeAggregator::Count.build(), &*sum, &Concat(1));
}

#[test]
fn modules_give_the_rows_of_the_examples_with_and_without_merge() {
    let modules = [(COUNT, "{}"), (BARE, "{}"), (EVERYTHING, r#"{"at_least":0}"#), (CONCAT, "{}")];
    with_modules(modules, |[count, cannot_merge, sum, concat]| {
        assert!(merges(count) && !merges(cannot_merge));
        check_examples(count, sum, concat);
        for example in examples().iter().filter(|example| example["window"]["hopping"].is_object()) {
            check_example(example, cannot_merge);
        }
    });
}

#[test]
fn one_record_of_5000_that_traps_a_module_is_found_and_no_other_counts_twice() {
    with_modules([(CONCAT, "{}")], |[concat]| {
        // The bad record would close the window if it advanced stream time.
        let events = events(&format!("{} a@50=bad {} a@10", "a@1 ".repeat(3_210), "a@2 ".repeat(1_789)));
        let records = keyed(&events);
        let mut task = Task::new(TUMBLING, Emit::Final);
        let mut position = 0;
        let error = loop {
            match task.operator.process(calls(concat), &records[position..]) {
                Ok(outcome) => position += outcome.used,
                Err(error) => break error,
            }
            assert!(position < records.len(), "no record failed");
        };
        assert_matches!(error, ProcessError::Record(_), "{error}");
        assert_eq!(position, 3_210);
        let rows = task.process(concat, &records[position + 1..]).rows;
        assert_eq!(rows.iter().map(show).collect::<Vec<_>>(), [format!("a 0..10 {}@2", "x".repeat(4_999))]);
    });
}

fn with_modules<const N: usize>(modules: [(&'static [u8], &str); N], test: impl FnOnce([&dyn Aggregator; N])) {
    let directory = tempfile::tempdir().expect("a directory");
    let clock = Arc::new(ManualClock::at(Timestamp(0)));
    let host =
        Host::open(HostOptions::new(directory.path().join("compiled"), Compiler::InProcess, clock)).expect("a host");
    let aggregators = modules.map(|(wasm, config)| {
        host.compile(&Bytes::from_static(wasm)).expect("a module").aggregator(config).expect("an aggregator")
    });
    test(aggregators.each_ref().map(|aggregator| &**aggregator));
}

fn merges(aggregator: &dyn Aggregator) -> bool {
    supports_merge(aggregator, calls(aggregator).moment).expect("an answer")
}

fn examples() -> Vec<Value> {
    let document: Value = serde_json::from_str(include_str!("../windows.json")).expect("JSON");
    assert_eq!(list(&document["examples"]).len(), 22);
    list(&document["examples"]).to_vec()
}

fn check_examples(count: &dyn Aggregator, sum: &dyn Aggregator, concat: &dyn Aggregator) {
    for example in examples() {
        match example["aggregate"].as_str() {
            Some("count") => check_example(&example, count),
            Some("sum") => check_example(&example, sum),
            _ => check_example(&example, concat),
        }
    }
}

fn check_example(example: &Value, aggregator: &dyn Aggregator) {
    let name = &example["name"];
    let events: Vec<_> = list(&example["input"]).iter().filter_map(event).collect();
    let mut expected = list(&example["output"]).iter().map(|row| {
        let start = &row["window_start"];
        let end = &row["window_end"];
        format!("{} {start}..{end} {}@{}", row["key"], row["value"], row["timestamp"]).replace('"', "")
    });
    let [mut singly, mut together] = [(); 2].map(|()| Task::with(options(example), merges(aggregator)));
    let mut rows = Vec::new();
    for record in keyed(&events) {
        let new = singly.process(aggregator, &[record]).rows;
        // The examples leave the order of one record's rows open. The sum of the module is a double.
        let mut got: Vec<_> = new.iter().map(|row| show(row).replace(".0@", "@")).collect();
        let mut wanted: Vec<_> = expected.by_ref().take(got.len()).collect();
        got.sort();
        wanted.sort();
        assert_eq!(got, wanted, "{name}");
        rows.extend(new);
    }
    assert_eq!(expected.next(), None, "{name}");
    let outcome = together.process(aggregator, &keyed(&events));
    assert_eq!(outcome.rows, rows, "{name}");
    assert_eq!(outcome.late.iter().map(|late| late.windows.len()).sum::<usize>(), example["dropped_late"], "{name}");
}

/// A record without a group key does not reach the operator.
fn event(record: &Value) -> Option<Event> {
    let key = levada_streams::group_key(&[Some(&record["key"].to_string())]).into_owned();
    if key == levada_model::NULL_KEY {
        return None;
    }
    let value = match &record["value"] {
        Value::Number(number) => Some(format!(r#"{{"n":{number}}}"#)),
        other => other.as_str().map(str::to_owned),
    };
    Some((key, number(&record["timestamp"]), value))
}

fn options(example: &Value) -> WindowOptions {
    let (kind, sizes) = example["window"].as_object().and_then(|window| window.iter().next()).expect("a window");
    let windows = match kind.as_str() {
        "tumbling" => Windows::Hopping { size_ms: number(&sizes["size_ms"]), advance_ms: number(&sizes["size_ms"]) },
        "hopping" => Windows::Hopping { size_ms: number(&sizes["size_ms"]), advance_ms: number(&sizes["advance_ms"]) },
        "sliding" => Windows::Sliding { difference_ms: number(&sizes["difference_ms"]) },
        _ => Windows::Session { gap_ms: number(&sizes["gap_ms"]) },
    };
    let emit = if example["emit"] == "final" { Emit::Final } else { Emit::Changes };
    WindowOptions { windows, grace: Grace::EventTime(number(&sizes["grace_ms"])), emit, offset_ms: 0 }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn number(value: &Value) -> i64 {
    value.as_i64().expect("a number")
}
