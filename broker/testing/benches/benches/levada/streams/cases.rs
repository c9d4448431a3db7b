//! The measurements. Rates are records for each second of CPU time of the whole broker, so they are rates for one core,
//! and other work on the machine changes them little.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use crate::measuring::broker::Broker;
use crate::measuring::orders::{self, Count, KeyField};
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::{median, table, thread_cpu_ns};

pub(crate) const PROCESSOR: &str = "/v1/processors/p";
/// A limit that every state fits in.
pub(crate) const MEMORY_BYTES: u64 = 8_000_000_000;
/// After this time, a processor counts as stuck.
const WAIT_MAX: Duration = Duration::from_secs(1_200);
pub(crate) const REQUEST_RECORDS: usize = 50_000;
pub(super) const TUMBLING: Count =
    Count { key_field: "customer", size_ms: 300_000, advance_ms: 300_000, is_final: false };
const HOPPING: Count = Count { key_field: "shop", size_ms: 300_000, advance_ms: 5_000, is_final: false };

pub(crate) struct Setting<'a> {
    /// An empty directory on the disk under test.
    pub(crate) dir: &'a Path,
    /// How often a rate is measured; the median counts.
    pub(crate) rounds: u64,
    /// The number of input records.
    pub(crate) records: u64,
}

/// A broker with these values in its topic `in`.
pub(crate) struct Loaded {
    pub(crate) broker: Broker,
    pub(crate) values: Vec<String>,
    partitions: u32,
    pub(crate) rounds: u64,
}

/// A processor, and the plain loop that does the same work.
pub(super) struct Workload<'a> {
    what: &'a str,
    document: Value,
    count_rows: PlainLoop<'a>,
}

/// Returns the number of rows for these values.
type PlainLoop<'a> = Box<dyn Fn(&[String]) -> u64 + 'a>;

/// Records for each second of the broker's CPU time, and of wall time.
pub(super) struct Rates {
    cpu: Samples,
    wall: Samples,
}

/// A filter that passes half of the records, without and with event time from the value.
pub(crate) fn filter(setting: &Setting<'_>) {
    let plain = json!({ "steps": [{ "filter": { "json": "/amount", "greater": 499 } }] });
    let mut timed = plain.clone();
    timed["timestamp"] = json!({ "json": "/time" });
    let [plain, timed] = Loaded::new(setting).measure([
        Workload::new("filter", plain, orders::filter),
        Workload::new("filter with `timestamp`", timed, orders::filter),
    ]);
    print_ratio("CPU time with `timestamp` to that without", &plain, &timed);
}

/// A count with a row for each record, built in and as a module.
pub(crate) fn tumbling(setting: &Setting<'_>) {
    let loaded = Loaded::new(setting);
    loaded.broker.module("count", levada_examples::example("record-count").expect("an example").wasm);
    let mut document = counting(TUMBLING);
    document["aggregate"] = json!({ "module": "count" });
    let [native, module] = loaded.measure([
        Workload::count("tumbling count, 10,000 keys, every change", TUMBLING),
        Workload::new("tumbling count, 10,000 keys, with an aggregator module", document, |values| {
            TUMBLING.fold(values)
        }),
    ]);
    print_ratio("rate of the Wasm aggregator to the built-in one", &module, &native);
}

/// Records that are in 2 and in 60 windows.
pub(crate) fn hopping(setting: &Setting<'_>) {
    let finals = Count { is_final: true, ..HOPPING };
    let [two, sixty] = Loaded::new(setting).measure([
        Workload::count("hopping 10 s / 5 s, 100 keys, final rows", Count { size_ms: 10_000, ..finals }),
        Workload::count("hopping 5 min / 5 s, final rows", finals),
    ]);
    print_ratio("CPU time with 60 windows a record to that with 2", &two, &sixty);
    let fewer = Loaded::new(&Setting { dir: &setting.dir.join("changes"), records: setting.records / 25, ..*setting });
    fewer.measure([Workload::count("hopping 5 min / 5 s, every change (60 rows a record)", HOPPING)]);
}

/// A count whose records change their partition, and the number of cores that it uses.
pub(crate) fn repartition(setting: &Setting<'_>) {
    let count = Workload::count("tumbling count, repartitioned from 4 partitions", TUMBLING);
    let [Rates { cpu, wall }] = Loaded::keyed(setting.dir, setting, 4).measure([count]);
    let ours = format!("{wall:.0}/s of wall time ({})", wall.spread(0));
    table::row(
        "cores that the repartitioned count uses",
        &ours,
        &format!("{cpu:.0}/s of CPU time"),
        wall.ratio_to(&cpu),
    );
}

/// One record at a time through an idle count that repartitions: from its request until its row can be read.
#[expect(clippy::disallowed_methods, reason = "the processor must be idle before each record")]
pub(crate) fn single(setting: &Setting<'_>) {
    /// Longer than stream time is held, and than the commits of its release take.
    const SILENCE: Duration = Duration::from_millis(2_500);
    let broker = start(setting.dir);
    create(&broker, "in", 2);
    create(&broker, "out", 1);
    put(&broker, counting(TUMBLING));
    let mut next = 0;
    let mut measured = [const { Vec::new() }; 3];
    for round in 0..=3 * setting.rounds {
        let before = syncs(&broker);
        let begun = Instant::now();
        store(&broker, &orders::values(2 * round..2 * round + 1));
        loop {
            let read = broker.get(&format!("/v1/topics/out/partitions/0/records?offset={next}&wait_ms=10000"));
            next = read["next_offset"].as_u64().expect("an offset");
            if !read["records"].as_array().expect("records").is_empty() {
                break;
            }
        }
        measured[0].push(begun.elapsed().as_secs_f64() * 1e3);
        measured[1].push(syncs(&broker) - before);
        thread::sleep(SILENCE);
        measured[2].push(syncs(&broker) - before);
    }
    // The first record also waits for the start of the tasks.
    let [ms, until_row, all] = measured.map(|mut values| median(values.split_off(1)));
    let figure =
        format!("its row after {ms:.1} ms and {until_row} syncs, its own included; {all} with the release of its time");
    table::figure("a single record through a repartitioned count", &figure);
}

/// The syncs of `levada serve --demo` without a client, after its processors have caught up with the feed.
#[expect(clippy::disallowed_methods, reason = "the demo runs alone while the bench sleeps")]
pub(crate) fn demo(setting: &Setting<'_>) {
    const PROCESSORS: usize = 5;
    const ROUND_DURATION: Duration = Duration::from_secs(10);
    // The demo would listen on Kafka's usual port.
    let broker = Broker::start(setting.dir, &["--demo", "--kafka-listen=127.0.0.1:0"]);
    let begun = Instant::now();
    while count_caught_up(&broker) < PROCESSORS {
        assert!(begun.elapsed() < WAIT_MAX, "the demo is stuck: {}", broker.get("/v1/processors"));
        thread::sleep(Duration::from_millis(130));
    }
    let [rates] = measure_interleaved(&[broker], setting.rounds, |broker| {
        let before = syncs(broker);
        let begun = Instant::now();
        thread::sleep(ROUND_DURATION);
        [(syncs(broker) - before) / begun.elapsed().as_secs_f64()]
    });
    table::figure("syncs of the idle demo", &format!("{:.1} a second ({})", rates[0], rates[0].spread(1)));
}

/// The duration of commits, from the broker's own histogram.
pub(crate) fn commit(setting: &Setting<'_>) {
    let broker = start(setting.dir);
    let mut document = counting(TUMBLING);
    document["commit_interval_ms"] = json!(1);
    create(&broker, "in", 1);
    create(&broker, "out", 1);
    put(&broker, document);
    let each = setting.records / 100;
    for round in 0..100 {
        store(&broker, &orders::values(round * each..(round + 1) * each));
        wait_for(&broker, "records_in", (round + 1) * each);
    }
    let metrics = broker.text(Method::GET, "/metrics", "", Vec::new());
    let buckets = metrics.lines().filter_map(|line| {
        let (bound, count) = line.strip_prefix("levada_processor_commit_seconds_bucket{le=\"")?.split_once("\"} ")?;
        bound.parse::<f64>().ok().zip(count.parse::<f64>().ok())
    });
    let buckets: Vec<_> = buckets.collect();
    let (_, all) = buckets.last().expect("a histogram");
    let [p50, p99] = [0.5, 0.99]
        .map(|part| buckets.iter().find(|(_, count)| *count >= part * all).expect("the last has all").0 * 1e3);
    let what = format!("{all} commits of a tumbling count, with up to {each} records each");
    table::figure(&what, &format!("p50 at most {p50:.0} ms, p99 at most {p99:.0} ms"));
}

/// Measures the time from a start after kill -9 until all open windows are restored: one for each record.
pub(crate) fn restore(setting: &Setting<'_>) {
    let mut broker = start(setting.dir);
    create(&broker, "in", 1);
    create(&broker, "out", 1);
    for first in (0..setting.records).step_by(REQUEST_RECORDS) {
        store(&broker, &orders::values(first..setting.records.min(first + REQUEST_RECORDS as u64)));
    }
    let window = json!({ "tumbling": { "size_ms": 300_000, "grace_ms": 86_400_000 } });
    put(
        &broker,
        json!({ "group_by": { "json": "/id" }, "window": window, "aggregate": { "count": {} }, "emit": "final" }),
    );
    wait_for(&broker, "records_in", setting.records);
    let mut wall = Vec::new();
    let mut cpu = Vec::new();
    for _ in 0..setting.rounds {
        broker.server.kill();
        let begun = Instant::now();
        broker = start(setting.dir);
        wait_for(&broker, "state_entries", setting.records);
        assert_eq!(broker.get(&format!("{PROCESSOR}/state?key=order-00000000"))["entries"][0]["value"], 1);
        wall.push(begun.elapsed().as_secs_f64());
        cpu.push(broker.server.cpu_seconds());
    }
    let mib = broker.server.resident_kib() / 1024;
    let figure = format!("{:.2} s ({:.2} s of CPU), {mib} MiB resident", median(wall), median(cpu));
    table::figure(&format!("start after kill -9 with {} open windows", setting.records), &figure);
}

/// Measures the same count with more and more partitions.
pub(crate) fn tasks(setting: &Setting<'_>) {
    for partitions in [1, 100, 1000] {
        let loaded = Loaded::keyed(&setting.dir.join(partitions.to_string()), setting, partitions);
        let mut document = counting(TUMBLING);
        document["group_by"] = json!("key");
        let what = format!("tumbling count by key, number of tasks {partitions}, with their creation");
        Loaded { rounds: 1, ..loaded }.measure([Workload::new(&what, document, |values| TUMBLING.fold(values))]);
    }
}

impl Loaded {
    pub(crate) fn new(setting: &Setting<'_>) -> Self {
        let broker = start(setting.dir);
        let values = orders::values(0..setting.records);
        create(&broker, "in", 1);
        store(&broker, &values);
        Self { broker, values, partitions: 1, rounds: setting.rounds }
    }

    /// Loads a broker with each order in the partition of its customer.
    fn keyed(dir: &Path, setting: &Setting<'_>, partitions: u32) -> Self {
        let broker = start(dir);
        let values = orders::values(0..setting.records);
        create(&broker, "in", partitions);
        for values in values.chunks(REQUEST_RECORDS) {
            broker.ask(Method::POST, "/v1/topics/in/records", "application/json", orders::keyed(values));
        }
        Self { broker, values, partitions, rounds: setting.rounds }
    }

    /// Runs all processors and their plain loops alternately, and prints a row for each processor.
    pub(super) fn measure<const N: usize>(&self, workloads: [Workload<'_>; N]) -> [Rates; N] {
        let [cpu, wall, looped] = measure_interleaved(&workloads, self.rounds, |workload| self.measure_once(workload));
        std::array::from_fn(|index| {
            let [cpu, wall, looped] = [&cpu[index], &wall[index], &looped[index]];
            let ours = format!("{cpu:.0}/s ({wall:.0}/s of wall time)");
            table::row(workloads[index].what, &ours, &format!("plain loop {looped:.0}/s"), cpu.ratio_to(looped));
            Rates { cpu: cpu.clone(), wall: wall.clone() }
        })
    }

    /// Returns the processor's rates for CPU time and for wall time, and the rate of the loop.
    fn measure_once(&self, Workload { what, document, count_rows }: &Workload<'_>) -> [f64; 3] {
        let Self { broker, values, .. } = self;
        let begun_ns = thread_cpu_ns();
        let rows = count_rows(values);
        let looped = (thread_cpu_ns() - begun_ns) / 1e9;

        create(broker, "out", self.partitions);
        let begun = Instant::now();
        let cpu_before = broker.server.cpu_seconds();
        put(broker, document.clone());
        wait_for(broker, "records_in", values.len() as u64);
        let processor = wait_for(broker, "records_out", rows);
        let seconds = [broker.server.cpu_seconds() - cpu_before, begun.elapsed().as_secs_f64(), looped];
        assert_eq!(total(&processor, "records_out"), rows, "{what}: the loop and the processor agree");
        delete_processor_and_sink(broker);
        seconds.map(|seconds| values.len() as f64 / seconds)
    }
}

impl<'a> Workload<'a> {
    pub(super) fn new(what: &'a str, document: Value, count_rows: impl Fn(&[String]) -> u64 + 'a) -> Self {
        Self { what, document, count_rows: Box::new(count_rows) }
    }

    fn count(what: &'a str, count: Count) -> Self {
        Self::new(what, counting(count), move |values| count.fold(values))
    }
}

pub(crate) fn start(dir: &Path) -> Broker {
    start_with_memory(dir, MEMORY_BYTES)
}

pub(crate) fn start_with_memory(dir: &Path, limit_bytes: u64) -> Broker {
    Broker::start(dir, &[&format!("--streams-memory-bytes={limit_bytes}")])
}

/// The topic keeps all records, so that a table can use it without a warning, and no compaction adds to the work.
pub(crate) fn create(broker: &Broker, topic: &str, partitions: u32) {
    let config = json!({ "retention.ms": -1 });
    broker.json(Method::POST, "/v1/topics", &json!({ "name": topic, "partitions": partitions, "config": config }));
}

fn store(broker: &Broker, values: &[String]) {
    store_in(broker, "in", values, |order| order.customer);
}

pub(crate) fn store_in(broker: &Broker, topic: &str, values: &[String], key: KeyField) {
    for values in values.chunks(REQUEST_RECORDS) {
        store_batches(broker, topic, orders::batches(values, key));
    }
}

pub(crate) fn store_batches(broker: &Broker, topic: &str, body: Vec<u8>) {
    let path = format!("/v1/topics/{topic}/records?partition=0");
    broker.ask(Method::POST, &path, "application/vnd.levada.record-batch", body);
}

pub(super) fn counting(Count { key_field, size_ms, advance_ms, is_final }: Count) -> Value {
    let window = match size_ms == advance_ms {
        true => json!({ "tumbling": { "size_ms": size_ms, "grace_ms": 0 } }),
        false => json!({ "hopping": { "size_ms": size_ms, "advance_ms": advance_ms, "grace_ms": 0 } }),
    };
    json!({
        "timestamp": { "json": "/time" },
        "group_by": { "json": format!("/{key_field}") },
        "window": window,
        "aggregate": { "count": {} },
        "emit": if is_final { "final" } else { "changes" },
    })
}

pub(crate) fn put(broker: &Broker, mut document: Value) {
    document["sources"] = json!([{ "topic": "in" }]);
    document["sink"] = json!({ "topic": "out" });
    broker.json(Method::PUT, PROCESSOR, &document);
}

pub(crate) fn delete_processor_and_sink(broker: &Broker) {
    for path in [PROCESSOR, "/v1/topics/out"] {
        broker.ask(Method::DELETE, path, "", Vec::new());
    }
}

/// Waits until a committed number of the processor has this sum over all tasks.
pub(crate) fn wait_for(broker: &Broker, field: &str, expected: u64) -> Value {
    wait_until(broker, |processor| total(processor, field) >= expected)
}

/// Returns the first description of the processor that meets the condition.
#[expect(clippy::disallowed_methods, reason = "requests without a pause would add to the CPU time of the broker")]
pub(crate) fn wait_until(broker: &Broker, is_done: impl Fn(&Value) -> bool) -> Value {
    let begun = Instant::now();
    loop {
        let processor = broker.get(PROCESSOR);
        assert_eq!(processor["state"], "running", "{processor}");
        if is_done(&processor) {
            return processor;
        }
        assert!(begun.elapsed() < WAIT_MAX, "the processor is stuck: {processor}");
        let tasks = processor["tasks"].as_array().map_or(0, Vec::len) as u64;
        thread::sleep(Duration::from_millis(10 + tasks / 4));
    }
}

/// The processors that run, have read records, and have little lag.
fn count_caught_up(broker: &Broker) -> usize {
    /// The feed never stops, so some task almost always has a lag.
    const LAG_MAX: u64 = 10;
    let list = broker.get("/v1/processors");
    let names =
        list["processors"].as_array().expect("processors").iter().filter_map(|processor| processor["name"].as_str());
    names
        .map(|name| broker.get(&format!("/v1/processors/{name}")))
        .filter(|processor| {
            processor["state"] == "running" && total(processor, "records_in") > 0 && total(processor, "lag") <= LAG_MAX
        })
        .count()
}

fn syncs(broker: &Broker) -> f64 {
    metric(broker, "levada_syncs_total")
}

pub(super) fn metric(broker: &Broker, name: &str) -> f64 {
    let metrics = broker.text(Method::GET, "/metrics", "", Vec::new());
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).expect("the metric")
}

pub(crate) fn total(processor: &Value, field: &str) -> u64 {
    processor["tasks"].as_array().expect("tasks").iter().filter_map(|task| task[field].as_u64()).sum()
}

/// Prints the ratio of two rates for CPU time.
pub(super) fn print_ratio(what: &str, ours: &Rates, baseline: &Rates) {
    table::row(what, "", "", ours.cpu.ratio_to(&baseline.cpu));
}
