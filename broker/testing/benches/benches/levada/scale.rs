//! What a request and an idle broker cost beside many topics or groups, against few:
//! `cargo bench -p levada-benches -- scale`.
//!
//! `LEVADA_BENCH_COUNT` (default 10,000) is the large number, and `LEVADA_BENCH_TURNS` (default 3) says how often a
//! figure is measured.

use std::thread;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::json;

use crate::measuring::broker::Broker;
use crate::measuring::samples::measure_interleaved;
use crate::measuring::{number, table, temporary_dir};

/// The small number of topics and of groups.
const FEW: u64 = 100;
/// The groups that read the first topic, however many there are.
const READERS: u64 = 10;
/// The CPU time of one measurement. The system counts it in steps of 10 ms.
const CPU_SECONDS: f64 = 0.4;
/// The default interval of the maintenance, so that the time has one.
const IDLE: Duration = Duration::from_secs(30);

#[expect(clippy::disallowed_methods, reason = "the brokers are idle while it sleeps")]
pub(crate) fn run() {
    let count = number("LEVADA_BENCH_COUNT", 10_000);
    let rounds = number("LEVADA_BENCH_TURNS", 3);
    let dir = temporary_dir();
    let [few, topics, groups] = ["few", "topics", "groups"].map(|name| Broker::start(&dir.path().join(name), &[]));
    thread::scope(|scope| {
        scope.spawn(|| fill(&topics, count, FEW));
        fill(&few, FEW, FEW);
        fill(&groups, FEW, count);
    });
    let of_topics = format!("{count} topics");
    let of_groups = format!("{count} groups");
    table::head();
    for (what, beside, many, work) in [
        ("create and delete a topic", &of_topics, &topics, create_and_delete as fn(&Broker)),
        ("create and delete a topic", &of_groups, &groups, create_and_delete),
        ("put and delete a processor", &of_topics, &topics, put_and_delete),
        ("a page of 50 groups", &of_groups, &groups, list_groups),
        ("the readers of one topic", &of_groups, &groups, list_readers),
    ] {
        let [ms] = measure_interleaved(&[many, &few], rounds, |broker| [cpu_ms(broker, work)]);
        let what = format!("CPU time, {beside} against {FEW}: {what}");
        table::row(&what, &format!("{:.2} ms", ms[0]), &format!("{:.2} ms", ms[1]), ms[0].ratio_to(&ms[1]));
    }
    let brokers = [(&few, &format!("{FEW} topics and {FEW} groups")), (&topics, &of_topics), (&groups, &of_groups)];
    let before = brokers.map(|(broker, _)| broker.server.cpu_seconds());
    thread::sleep(IDLE);
    for ((broker, what), before) in brokers.into_iter().zip(before) {
        let percent = (broker.server.cpu_seconds() - before) / IDLE.as_secs_f64() * 100.0;
        table::figure(&format!("idle with {what}"), &format!("{percent:.2} % of a core"));
    }
    topics.server.kill();
    let begun = Instant::now();
    let restarted = Broker::start(&dir.path().join("topics"), &[]);
    restarted.get(&format!("/v1/topics/t{}", count - 1));
    let seconds = begun.elapsed().as_secs_f64();
    let cpu_seconds = restarted.server.cpu_seconds();
    table::figure(
        &format!("start after kill -9 with {of_topics}"),
        &format!("{seconds:.2} s ({cpu_seconds:.2} s of CPU time)"),
    );
}

/// Topics of one partition, and groups without members that have one committed offset.
fn fill(broker: &Broker, topics: u64, groups: u64) {
    for topic in 0..topics {
        broker.json(Method::POST, "/v1/topics", &json!({ "name": format!("t{topic}") }));
    }
    for group in 0..groups {
        let topic = if group < READERS { 0 } else { 1 + group % (FEW - 1) };
        let offsets = json!({ "offsets": [{ "topic": format!("t{topic}"), "partition": 0, "offset": 0 }] });
        broker.json(Method::PUT, &format!("/v1/groups/g{group}/offsets"), &offsets);
    }
}

/// The broker's CPU time for one call of `work`.
fn cpu_ms(broker: &Broker, work: fn(&Broker)) -> f64 {
    let before = broker.server.cpu_seconds();
    let mut calls = 0.0;
    loop {
        work(broker);
        calls += 1.0;
        let seconds = broker.server.cpu_seconds() - before;
        if seconds >= CPU_SECONDS {
            return seconds * 1000.0 / calls;
        }
    }
}

fn create_and_delete(broker: &Broker) {
    broker.json(Method::POST, "/v1/topics", &json!({ "name": "t50-new" }));
    broker.ask(Method::DELETE, "/v1/topics/t50-new", "", Vec::new());
}

fn put_and_delete(broker: &Broker) {
    let document = json!({ "sources": [{ "topic": "t1" }], "steps": [], "sink": { "topic": "t2" } });
    broker.json(Method::PUT, "/v1/processors/new", &document);
    broker.ask(Method::DELETE, "/v1/processors/new", "", Vec::new());
}

fn list_groups(broker: &Broker) {
    assert_eq!(broker.get("/v1/groups?limit=50")["groups"].as_array().map(Vec::len), Some(50));
}

fn list_readers(broker: &Broker) {
    assert_eq!(broker.get("/v1/readers?topic=t0")["readers"].as_array().map(|all| all.len() as u64), Some(READERS));
}
