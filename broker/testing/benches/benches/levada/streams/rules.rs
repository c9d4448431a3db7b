//! A module in Rust with 1 MiB of rules from a topic, with and without a change every ten seconds.
//!
//! A round lasts for ten seconds, in which the bench stores the same orders again and again. So both rates include the
//! produce.

use std::time::{Duration, Instant};

use levada_model::limits::MODULE_RULES_BYTES_MAX;
use reqwest::Method;
use serde_json::{Value, json};

use super::cases::{PROCESSOR, REQUEST_RECORDS, Setting, create, put, start, store_batches, wait_for};
use crate::measuring::broker::Broker;
use crate::measuring::samples::measure_interleaved;
use crate::measuring::{orders, table};

const CHANGE_INTERVAL: Duration = Duration::from_secs(10);
/// The length of each rule, with its key.
const RULE_BYTES: usize = MODULE_RULES_BYTES_MAX / orders::CUSTOMERS as usize;
/// One order in a hundred has a higher amount.
const THRESHOLD: u64 = 891;

#[derive(Clone, Copy, PartialEq)]
enum Rules {
    Stay,
    Change,
}

pub(super) fn rules(setting: &Setting<'_>) {
    let broker = start(setting.dir);
    let values = orders::values(0..setting.records);
    let requests: Vec<_> =
        values.chunks(REQUEST_RECORDS).map(|values| orders::batches(values, |order| order.customer)).collect();
    broker.module("thresholds", levada_fixtures::THRESHOLDS);
    let topic = json!({ "name": "rules", "partitions": 1, "config": { "cleanup.policy": "compact" } });
    broker.json(Method::POST, "/v1/topics", &topic);
    store_rules(&broker, (0..orders::CUSTOMERS).map(|customer| rule(customer, THRESHOLD)).collect());
    let [cpu, wall] = measure_interleaved(&[Rules::Stay, Rules::Change], setting.rounds, |rules| {
        measure_once(&broker, &requests, setting.records, *rules)
    });
    for (measure, rates) in [("CPU time", cpu), ("wall time", wall)] {
        let what = format!("a Rust filter whose 1 MiB of rules change every 10 s, in {measure}");
        let baseline = format!("without changes {:.0}/s", rates[0]);
        table::row(&what, &format!("{:.0}/s", rates[1]), &baseline, rates[1].ratio_to(&rates[0]));
    }
}

/// Returns the rates for CPU time and for wall time. The start of the processor is not measured.
fn measure_once(broker: &Broker, requests: &[Vec<u8>], records: u64, rules: Rules) -> [f64; 2] {
    store_rules(broker, vec![rule(0, THRESHOLD)]);
    // The orders are old, and a round fills segments.
    broker.json(
        Method::POST,
        "/v1/topics",
        &json!({ "name": "in", "partitions": 1, "config": { "retention.ms": -1 } }),
    );
    create(broker, "out", 1);
    put(broker, json!({ "steps": [{ "transform": { "module": "thresholds", "rules_topic": "rules" } }] }));
    process(broker, requests, records);
    let begun = Instant::now();
    let cpu_before = broker.server.cpu_seconds();
    if rules == Rules::Change {
        store_rules(broker, vec![rule(0, THRESHOLD + 1)]);
    }
    let mut measured = 0;
    while begun.elapsed() < CHANGE_INTERVAL {
        measured += records;
        process(broker, requests, records + measured);
    }
    let seconds = [broker.server.cpu_seconds() - cpu_before, begun.elapsed().as_secs_f64()];
    for path in [PROCESSOR, "/v1/topics/in", "/v1/topics/out"] {
        broker.ask(Method::DELETE, path, "", Vec::new());
    }
    seconds.map(|seconds| measured as f64 / seconds)
}

/// Stores all orders once, and waits until the processor has read this many records in all.
fn process(broker: &Broker, requests: &[Vec<u8>], records_in: u64) {
    for body in requests {
        store_batches(broker, "in", body.clone());
    }
    wait_for(broker, "records_in", records_in);
}

fn rule(customer: u64, above: u64) -> Value {
    let key = format!("client-{customer:05}");
    let bytes_without_note = key.len() + json!({ "above": above, "note": "" }).to_string().len();
    json!({ "key": key, "value": { "above": above, "note": "n".repeat(RULE_BYTES - bytes_without_note) } })
}

fn store_rules(broker: &Broker, records: Vec<Value>) {
    broker.json(Method::POST, "/v1/topics/rules/records", &json!({ "records": Value::Array(records) }));
}
