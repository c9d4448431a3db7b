//! A script without variables at its top level gives the same results for every cut of its input into batches, also
//! with failing records among them. The scripts run in the broker's host and the real interpreter.

use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{
    AssignorInput, CallBatch, CallSection, Event, EventRecord, Events, Group, Groups, KeyRecord, Keys, ModuleCallError,
    ModuleHost, ModuleVersion, Moment, Seed, TopicAliases,
};
use levada_host::{Compiler, Host, HostOptions};
use levada_model::{ManualClock, Offset, PartitionIndex, Record, Timestamp, TopicName};

use crate::compiled::{FOLDER, interpreter_or_assert_rejection, share_interpreter};

const RECORDS: usize = 5;
const MOMENT: Moment = Moment { time: Timestamp(5), seed: 7 };

/// Each of these fails in line 2, and only for a value without `n`.
const SCRIPTS: [(Call, &str); 12] = [
    (transform, "\nfilter({ keep: ({ key, value }) => value.n.toFixed() > 20 && key !== 'k1' })"),
    (transform, "\ntransform({ transform: ({ value }) => ({ emit: [{ value: value.n }] }) })"),
    (
        transform,
        "const out = {};\ntransform({ transform: (r) => ({ emit: [{ value: Object.assign(out, { n: +r.value.n }) }] }) })",
    ),
    (transform, "sqlFunction({ name: 'f' }, function (v) {\nif ('n' in v) i = v.n; return i\n});\n"),
    (partition, "\npartitioner({ partition: ({ value }, count) => value.n % count })"),
    (fold, "\naggregator({ zero: () => 0, add: (sum, { value }) => (sum || 0) + value.n, value: (sum) => sum })"),
    (fold, "\naggregator({ zero: () => 0n, add: (sum, { value }) => sum + BigInt(value.n), value: String })"),
    (
        fold,
        "\naggregator({ zero: () => ({ min: Infinity }), add: (a, { value }) => ({ min: Math.min(a.min, value.n) }), value: String })",
    ),
    (
        fold,
        "const ZERO = { all: [] };\naggregator({ zero: () => ZERO, add: (a, { value }) => (a.all.push(value.n), a), value: String })",
    ),
    (
        fold,
        "\naggregator({ zero: () => ({ a: [], b: [] }), add: ({ a, b }, r) => (a.push(b.length, r.value.n), { a, b: a }), value: String })",
    ),
    (
        fold,
        "\naggregator({ zero: () => ({ z: 1 }), add: (a, r) => ({ u: undefined, z: -0, n: r.value.n * 1, was: [String(1 / a.z), 'u' in a] }), value: String })",
    ),
    (
        handle,
        "\nstateful({ handle: ({ state, record }) => ({ state: [...state, record.value.n], emit: [{ key: record.key }] }) })",
    ),
];

/// Calls a script with a batch, and adds the results. After an error, these are unchanged.
type Call = fn(&dyn ModuleVersion, &[Record], &mut Results) -> Result<(), ModuleCallError>;

#[derive(Debug, Default, PartialEq)]
struct Results {
    outputs: Vec<String>,
    accumulator: Option<Bytes>,
    /// The keys of the failed records, and the reasons.
    failures: Vec<(Option<Bytes>, String)>,
}

#[test]
fn every_cut_of_the_input_gives_the_same_results() {
    let Some(wasm) = interpreter_or_assert_rejection() else { return };
    let dir = tempfile::tempdir().expect("a temporary directory");
    share_interpreter(dir.path());
    let options =
        HostOptions::new(dir.path().join(FOLDER), Compiler::InProcess, Arc::new(ManualClock::at(MOMENT.time)));
    let host = Host::open(HostOptions { interpreter: Some(Bytes::from_static(wasm)), ..options }).expect("a host");
    let (interpreter, _) = host.interpreter().expect("the interpreter compiles");
    for (number, (call, text)) in (0..).zip(SCRIPTS) {
        let script = interpreter.with_script(text).expect("a valid script");
        let records = random_records(Seed(number));
        let singly = run(call, &*script, &records, u32::MAX);
        let bad = records.iter().filter(|record| record.value.as_deref() == Some(b"{}"));
        assert!(bad.map(|record| &record.key).eq(singly.failures.iter().map(|(key, _)| key)), "{text}: {singly:?}");
        assert!(singly.failures.iter().all(|(_, reason)| reason.contains("(script.js:2)")), "{text}: {singly:?}");
        let log = script.logs(0, 100).lines;
        assert!(log.iter().all(|line| !line.message.contains("panicked")), "{text}: {log:?}");
        for cuts in 0..1 << (RECORDS - 1) {
            assert_eq!(run(call, &*script, &records, cuts), singly, "{text} with the cuts {cuts:b}");
        }
    }
    a_fraction_fails_an_assignment(&*interpreter);
    a_binary_key_passes_but_is_no_text(&*interpreter);
}

fn a_binary_key_passes_but_is_no_text(interpreter: &dyn ModuleVersion) {
    let record = Record { key: Some(vec![0xff].into()), value: Some("1".into()), headers: Vec::new() };
    let [absent, passed, read] = ["{ value }", "{ key, value }", "{ value: key.length }"].map(|emitted| {
        let text = format!("transform({{ transform: ({{ key, value }}) => ({{ emit: [{emitted}] }}) }})");
        run(transform, &*interpreter.with_script(&text).expect("a valid script"), std::slice::from_ref(&record), 0)
    });
    assert!(passed == absent && passed.failures.is_empty(), "{passed:?}");
    assert!(read.failures[0].1.contains("read keyBytes instead (script.js:1)"), "{read:?}");
}

/// An assignor has no batches.
fn a_fraction_fails_an_assignment(interpreter: &dyn ModuleVersion) {
    let text = "\nassignor({ assign: ({ members }, { half }) => half ? [[{ topic: 0, partition: 0.5 }]] : members })";
    let script = interpreter.with_script(text).expect("a valid script");
    let [good, bad] = ["{}", r#"{"half":true}"#].map(|config| script.assignor("a", config).expect("an assignor"));
    let input = AssignorInput::default();
    let reason = bad.assign(&input).expect_err("no partition").reason;
    assert!(reason.contains("0.5 as lists[0][0].partition") && reason.contains("(script.js:2)"), "{reason}");
    assert_eq!(good.assign(&input), Ok(Vec::new()));
}

/// One or two of them have no `n`.
fn random_records(seed: Seed) -> Vec<Record> {
    let count = RECORDS as u64;
    let bad = [seed.with(count).0 % count, seed.with(count + 1).0 % count];
    let records = (0..count).map(|index| {
        let value =
            if bad.contains(&index) { "{}".to_owned() } else { format!(r#"{{"n":{}}}"#, seed.with(index).0 % 50) };
        Record { key: Some(format!("k{index}").into()), value: Some(value.into()), headers: Vec::new() }
    });
    records.collect()
}

/// Each bit of `cuts` ends a batch after the record with its number.
fn run(call: Call, script: &dyn ModuleVersion, records: &[Record], cuts: u32) -> Results {
    let mut results = Results::default();
    let mut start = 0;
    for end in (1..=records.len()).filter(|end| *end == records.len() || cuts & (1 << (end - 1)) != 0) {
        search(call, script, &records[start..end], &mut results);
        start = end;
    }
    results
}

/// Finds the records that fail by halves, as the broker does.
fn search(call: Call, script: &dyn ModuleVersion, records: &[Record], results: &mut Results) {
    match (call(script, records, results), records) {
        (Ok(()), _) => {}
        (Err(error), [record]) => results.failures.push((record.key.clone(), error.to_string())),
        (Err(_), _) => {
            let (first, second) = records.split_at(records.len() / 2);
            search(call, script, first, results);
            search(call, script, second, results);
        }
    }
}

fn transform(script: &dyn ModuleVersion, records: &[Record], results: &mut Results) -> Result<(), ModuleCallError> {
    let verdicts = script.transform("{}").expect("a transform").transform(&batch_of(records))?;
    results.outputs.extend(verdicts.into_each(records.len()).iter().map(|verdict| format!("{verdict:?}")));
    Ok(())
}

fn partition(script: &dyn ModuleVersion, records: &[Record], results: &mut Results) -> Result<(), ModuleCallError> {
    let records = records.iter().map(|record| KeyRecord {
        timestamp: MOMENT.time,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &[],
    });
    let keys = Keys { topic: &topic(), moment: MOMENT, records: &records.collect::<Vec<_>>() };
    let partitions = script.partitioner("{}").expect("a partitioner").place_each(&keys, 8)?.into_result()?;
    results.outputs.extend(partitions.iter().map(|partition| format!("{partition:?}")));
    Ok(())
}

fn fold(script: &dyn ModuleVersion, records: &[Record], results: &mut Results) -> Result<(), ModuleCallError> {
    let group = Group {
        accumulators: results.accumulator.iter().cloned().collect(),
        records: (0..).take(records.len()).collect(),
        ..Group::default()
    };
    let groups = Groups { moment: MOMENT, groups: vec![group] };
    results.accumulator =
        script.aggregator("{}").expect("an aggregator").fold(&groups, &batch_of(records), false)?.pop();
    Ok(())
}

fn handle(script: &dyn ModuleVersion, records: &[Record], results: &mut Results) -> Result<(), ModuleCallError> {
    let events = records.iter().map(|record| Event {
        key: str::from_utf8(record.key.as_deref().expect("a key")).expect("a text"),
        time: MOMENT.time,
        state: Some(b"[1]"),
        timer: None,
        record: Some(EventRecord {
            topic: "t",
            partition: PartitionIndex(0),
            offset: Offset(0),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &[],
        }),
        place: 0,
        must_reach: None,
    });
    let events: Vec<_> = events.collect();
    let events = Events { moment: MOMENT, names: &TopicAliases::default(), state_bytes_max: 1_024, events: &events };
    let reactions = script.stateful("{}").expect("a stateful module").handle(&events)?;
    results.outputs.extend(reactions.iter().map(|reaction| format!("{reaction:?}")));
    Ok(())
}

fn batch_of(records: &[Record]) -> CallBatch {
    let records: Vec<_> = records.iter().map(|record| (MOMENT.time, record.clone())).collect();
    CallBatch { moment: MOMENT, sections: vec![CallSection::unstored(topic(), PartitionIndex(0), &records)] }
}

fn topic() -> TopicName {
    TopicName::new("t").expect("a valid name")
}
