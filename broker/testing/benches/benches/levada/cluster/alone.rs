//! A single node, alternating with an earlier build if `LEVADA_BENCH_BEFORE` names one.

use std::ffi::OsString;
use std::process::Command;
use std::time::Instant;

use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use super::LOADS;
use super::nodes::run_command;
use crate::measuring::broker::Broker;
use crate::measuring::process::program;
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::{table, temporary_dir};

/// A build of the program, with its own data directory.
struct Build {
    program: OsString,
    dir: TempDir,
}

impl Build {
    fn start(&self) -> Broker {
        Broker::start_program(Command::new(&self.program), self.dir.path(), &[])
    }
}

pub(crate) fn measure(rounds: u64) {
    start("empty", 0, 5 * rounds);
    start("each with a record", 1_000, 5 * rounds);
    for durability in ["fsync", "page-cache"] {
        produce(durability, rounds);
    }
}

/// Starts after a clean stop, with 1,000 partitions of which `filled` have a record. An empty partition has no files.
fn start(what: &str, filled: u32, rounds: u64) {
    let builds = builds();
    for broker in builds.iter().map(Build::start) {
        broker.json(Method::POST, "/v1/topics", &json!({ "name": "bench", "partitions": 1_000 }));
        (0..filled).for_each(|partition| produce_one(&broker, partition));
        broker.server.stop();
    }
    let [ready, stored, resident] = measure_interleaved(&builds, rounds, |build| {
        let broker = build.start();
        let ready = Instant::now();
        produce_one(&broker, 0);
        let stored_s = broker.server.ready_seconds + ready.elapsed().as_secs_f64();
        let seen = [broker.server.ready_seconds * 1e3, stored_s * 1e3, broker.server.resident_kib() as f64 / 1024.0];
        broker.server.stop();
        seen
    });
    print(&format!("one node, 1,000 partitions, {what}: start"), &ready, "ms");
    print("… start until the first record is acknowledged", &stored, "ms");
    print("… resident memory then", &resident, "MiB");
}

fn produce(durability: &str, rounds: u64) {
    let builds = builds();
    let brokers: Vec<_> = builds.iter().map(Build::start).collect();
    for broker in &brokers {
        let topic = json!({ "name": "bench", "partitions": 6, "config": { "durability": durability } });
        broker.json(Method::POST, "/v1/topics", &topic);
    }
    for (what, flags) in LOADS {
        let line = format!("bench produce --seconds 1 {flags}");
        let [rates] = measure_interleaved(&brokers, rounds, |broker| {
            [run_command(broker, &line)["records_per_second"].as_f64().expect("a rate") / 1e3]
        });
        print(&format!("one node, {durability}, 1 KiB, {what}"), &rates, "thousand records/s");
    }
}

fn produce_one(broker: &Broker, partition: u32) {
    let records = json!({ "records": [{ "partition": partition, "value": "x" }] });
    broker.json(Method::POST, "/v1/topics/bench/records", &records);
}

fn builds() -> Vec<Build> {
    let before = std::env::var_os("LEVADA_BENCH_BEFORE");
    [program().get_program().to_owned()]
        .into_iter()
        .chain(before)
        .map(|program| Build { program, dir: temporary_dir() })
        .collect()
}

fn print(what: &str, builds: &[Samples], unit: &str) {
    let now = format!("{:.1} {unit}", builds[0]);
    match builds.get(1) {
        Some(before) => table::row(what, &now, &format!("{before:.1} {unit}"), builds[0].ratio_to(before)),
        None => table::figure(what, &now),
    }
}
