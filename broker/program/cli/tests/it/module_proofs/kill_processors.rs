//! Repeated kill -9 of a broker with processors. With exactly-once, each output and each dead letter is stored once and
//! in order. With at-least-once, none is missing.

use std::collections::{BTreeMap, HashMap};

use levada_client::{AcksWord, Client, NewRecord, Record};
use levada_fixtures::CASES;
use levada_harness::patiently;
use levada_history::Dice;
use levada_soak::{quick_or_full, soak};
use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::broker::{Broker, counted, document};
use super::report;
use crate::program::{Server, seed};

const PARTITIONS: u32 = 2;
const REQUEST_RECORDS: u64 = 20;
/// Maintenance runs often, so that each round has new segments and checkpoints.
const FLAGS: &[&str] = &["--maintenance-interval-ms", "20"];
/// The values of inputs, with their number of outputs.
const KINDS: [(&str, u64); 5] = [("fine", 1), ("none", 0), ("three", 3), ("bad", 0), ("null", 1)];

/// The partition and offset of an input.
type InputPosition = (u32, u64);

/// The position of each input by key, and its expected numbers of outputs and dead letters.
type Expected = HashMap<String, (InputPosition, u64, u64)>;

/// Writes until the broker is killed. Each record has its own key, and its outputs keep it.
async fn produce(client: Client, partition: u32, round: u64, requests: u64) {
    for request in 0.. {
        let records: Vec<_> = (0..REQUEST_RECORDS)
            .map(|number: u64| {
                let kind = match (number * 7 + request) % 100 {
                    0 => "bad",
                    1..10 => "three",
                    10..20 => "none",
                    20..25 => "null",
                    _ => "fine",
                };
                let key = format!("{partition}-{round}-{request}-{number}");
                NewRecord { partition: Some(partition), ..NewRecord::text(kind).with_key(key) }
            })
            .collect();
        match client.produce("in", &records, AcksWord::All).await {
            Ok(_) if request + 1 == requests => return,
            Ok(_) => {}
            Err(error) if error.problem().is_none() => return,
            Err(refused) => panic!("nothing is wrong with it: {refused}"),
        }
    }
}

fn key(record: &Record) -> String {
    String::from_utf8(record.key.as_ref().expect("it has one").to_vec()).expect("text")
}

fn expected(inputs: &[Record]) -> Expected {
    inputs
        .iter()
        .map(|record: &Record| {
            let value = String::from_utf8_lossy(record.value.as_deref().expect("a value")).into_owned();
            let (_, outputs) = KINDS.iter().find(|(kind, _)| *kind == value).expect("a kind");
            (key(record), ((record.partition, record.offset), *outputs, u64::from(value == "bad")))
        })
        .collect()
}

/// Checks the numbers of outputs and dead letters, and their order.
fn once(expected: &Expected, sink: &[Record], aside: &[Record], context: &str) {
    at_most_once(expected, sink, aside, context);
    let outputs = counted(sink.iter().map(key));
    let letters = counted(aside.iter().map(key));
    for (key, (position, wanted, wanted_letters)) in expected {
        let count = |of: &BTreeMap<String, u64>| of.get(key).copied().unwrap_or_default();
        assert_eq!(
            (count(&outputs), count(&letters)),
            (*wanted, *wanted_letters),
            "{context}: {position:?} is missing"
        );
    }
    // Records keep their order from one partition to another.
    let mut last = HashMap::new();
    for record in sink {
        let ((from, offset), ..) = expected[&key(record)];
        let before = last.insert((from, record.partition), offset).unwrap_or_default();
        assert!(before <= offset, "{context}: {offset} of partition {from} comes after {before}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processors_lose_no_record_and_with_exactly_once_repeat_none_after_kill_9() {
    let seed = seed();
    let mut dice = Dice::new(seed);
    let dir = TempDir::new().expect("a temporary directory");
    let mut broker = Broker::of(Server::on(dir.path(), FLAGS));
    broker.put_shared("cases", CASES).await;
    for topic in ["in", "exactly", "least"] {
        broker.topic(topic, PARTITIONS, json!({ "segment.bytes": 65_536, "durability": "page-cache" })).await;
    }
    for (name, guarantee) in [("exactly", "exactly-once"), ("least", "at-least-once")] {
        let on_error = json!({ "attempts": 2, "topic": format!("{name}.aside") });
        let more = json!({ "on_error": on_error, "guarantee": guarantee, "commit_interval_ms": 20 });
        broker.processor(name, &document("in", "cases", name, more)).await;
    }
    let kills = quick_or_full(3, 8) * soak();
    for kill in 1..=kills {
        // Between one and 300 more outputs, so that the kills hit different moments.
        let enough = broker.sunk("exactly").await + 1 + dice.below(300) as u64;
        let mut producers = JoinSet::new();
        for partition in 0..PARTITIONS {
            let client = Client::new(&broker.server.url).expect("a valid address");
            producers.spawn(produce(client, partition, kill, 100));
        }
        patiently("more is processed", async || broker.sunk("exactly").await >= enough).await;
        broker.server.running.signal(Signal::KILL);
        producers.join_all().await;
        drop(broker);
        broker = Broker::of(Server::on(dir.path(), FLAGS));
        // Read the sink first, so that the inputs of all its records are read after it.
        let sink = broker.all("exactly").await;
        let aside = broker.letters("exactly").await;
        let inputs = expected(&broker.all("in").await);
        at_most_once(&inputs, &sink, &aside, &format!("seed {seed}, kill {kill}"));
    }
    for name in ["exactly", "least"] {
        broker.wait_for_no_lag(name).await;
    }
    let inputs = expected(&broker.all("in").await);
    let context = format!("seed {seed}, at the end");
    once(&inputs, &broker.all("exactly").await, &broker.letters("exactly").await, &context);
    let least = counted(broker.all("least").await.iter().map(key));
    let letters = counted(broker.letters("least").await.iter().map(key));
    let mut again = 0;
    for (key, (position, outputs, wanted_letters)) in &inputs {
        let found = (least.get(key).copied().unwrap_or_default(), letters.get(key).copied().unwrap_or_default());
        assert!(found.0 >= *outputs && found.1 >= *wanted_letters, "{context}: {position:?} has {found:?}");
        again += found.0 - outputs + found.1 - wanted_letters;
    }
    assert!(least.keys().chain(letters.keys()).all(|key| inputs.contains_key(key)), "{context}: from nothing");
    report(&format!("{} inputs over {} kills; {again} came again under at-least-once", inputs.len(), kills));
    assert!(inputs.len() > 500, "it was about something: {}", inputs.len());
}

/// Checks that no output or dead letter is stored too often. Some may still be missing.
fn at_most_once(inputs: &Expected, sink: &[Record], aside: &[Record], context: &str) {
    for (records, is_aside) in [(sink, false), (aside, true)] {
        for (key, found) in counted(records.iter().map(key)) {
            let (position, outputs, letters) =
                inputs.get(&key).unwrap_or_else(|| panic!("{context}: {key} from nothing"));
            let wanted = if is_aside { letters } else { outputs };
            assert_eq!(found, *wanted, "{context}: {position:?}");
        }
    }
}
