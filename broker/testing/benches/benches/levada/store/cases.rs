//! The rates of a cold reader and of a table, the memory of each kind of work, and many partitions. Not here: latency
//! (`beside`).

use std::thread;
use std::time::Instant;

use levada_model::limits::{TABLES_MEMORY_BYTES, TIER_UPLOAD_MEMORY_BYTES};
use reqwest::Method;
use serde_json::{Value, json};

use super::node::{BATCHES, Node, QUICK_MAINTENANCE, Site};
use super::reader::Reader;
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::{median, orders, table};

/// More than the cache has, so that a reader who begins again finds nothing there.
pub(crate) const COLD_RECORDS: u64 = 320_000;
const TABLE_RECORDS: u64 = 2_000_000;
const REQUEST_RECORDS: u64 = 50_000;
const MANY_PARTITIONS: u64 = 1_000;
/// The memory for cold reads.
const CACHE_BYTES: usize = 256 << 20;
/// Each has two partitions that fill an object and a data file. Together they want twice of each budget.
const LARGE_TOPICS: [&str; 4] = ["a", "b", "c", "d"];
const LARGE_PARTITION_RECORDS: u64 = 68_000;

/// Measures a cold read from the first request to the last record, each time after a start.
pub(crate) fn cold_reader(rounds: u64) {
    let site = Site::with_store();
    site.make_cold_topic(COLD_RECORDS);
    let formats = [("record batches", BATCHES), ("NDJSON", "application/x-ndjson")];
    let megabytes = (COLD_RECORDS * 1024) as f64 / 1e6;
    let [rates, cpu_rates] = measure_interleaved(&formats, rounds, |(_, media_type)| {
        let node = site.start(&[]);
        let reader = Reader::new(&node, "cold", 0, media_type);
        let seconds = measure_seconds(&node, || reader.read_all(COLD_RECORDS));
        node.stop();
        seconds.map(|seconds| megabytes / seconds)
    });
    for (((format, _), rate), cpu_rate) in formats.iter().zip(rates).zip(cpu_rates) {
        table::figure(&format!("one cold reader, {format}"), &format!("{rate:.0} MB/s; {cpu_rate:.0} MB a CPU second"));
    }
}

/// Measures the time from enabling the table until it has committed all records of four partitions.
pub(crate) fn table_rate(rounds: u64) {
    let site = Site::with_store();
    let node = site.start(&[]);
    node.create("orders", 4, json!({ "remote.storage.enable": false }));
    for first in (0..TABLE_RECORDS).step_by(REQUEST_RECORDS as usize) {
        let batches = orders::batches(&orders::values(first..first + REQUEST_RECORDS), |order| order.customer);
        node.append("orders", first / REQUEST_RECORDS % 4, batches);
    }
    let text = json!({ "type": "string" });
    let time = json!({ "type": "string", "format": "date-time" });
    let columns = json!({ "id": text, "customer": text, "shop": text, "time": time, "amount": { "type": "integer" } });
    let [rate, cpu_rate] = measure_interleaved(&[()], rounds, |()| {
        let seconds = measure_seconds(&node, || {
            node.alter("orders", &json!({ "iceberg.enable": true, "iceberg.schema": { "properties": columns } }));
            wait_for_rows(&node, "orders", TABLE_RECORDS);
        });
        node.alter("orders", &json!({ "iceberg.enable": false }));
        seconds.map(|seconds| TABLE_RECORDS as f64 / seconds)
    });
    let figure = format!("{:.0} records/s; {:.0} a CPU second", rate[0], cpu_rate[0]);
    table::figure("writing an Iceberg table with five columns, records of 100 bytes", &figure);
}

/// How much the resident memory of a new process grows at most.
pub(crate) fn peak_memory() {
    let site = Site::with_store();
    let node = site.start(&[]);
    for topic in LARGE_TOPICS {
        node.create(topic, 2, json!({ "durability": "page-cache", "remote.storage.enable": false }));
        (0..2).for_each(|partition| node.fill(topic, partition, LARGE_PARTITION_RECORDS));
    }
    node.stop();
    measure_peak(&site, "4 tables with full files", TABLES_MEMORY_BYTES, &|node| {
        alter_all(node, &json!({ "iceberg.enable": true }));
        LARGE_TOPICS.iter().for_each(|topic| wait_for_rows(node, topic, 2 * LARGE_PARTITION_RECORDS));
        alter_all(node, &json!({ "iceberg.enable": false }));
    });
    measure_peak(&site, "8 uploads of full objects", TIER_UPLOAD_MEMORY_BYTES, &|node| {
        alter_all(node, &json!({ "remote.storage.enable": true, "local.retention.ms": 1 }));
        LARGE_TOPICS.iter().for_each(|topic| node.wait_until_cold(topic));
    });
    measure_peak(&site, "8 cold readers", CACHE_BYTES, &|node| {
        thread::scope(|scope| {
            for (topic, partition) in LARGE_TOPICS.into_iter().flat_map(|topic| [(topic, 0), (topic, 1)]) {
                scope.spawn(move || Reader::new(node, topic, partition, BATCHES).read_all(LARGE_PARTITION_RECORDS));
            }
        });
    });
}

/// Backups after a new record in each partition, and starts with the rows that these leave.
pub(crate) fn many_partitions(rounds: u64) {
    let sites = [Site::with_store(), Site::without_store()];
    let nodes = sites.each_ref().map(|site| site.start(&[]));
    nodes.iter().for_each(|node| node.create("bench", MANY_PARTITIONS, json!({})));
    let seconds = (0..rounds).map(|_| {
        nodes.iter().for_each(|node| produce_to_first(node, MANY_PARTITIONS));
        let begun = Instant::now();
        let backup = nodes[0].0.ask(Method::POST, "/v1/store/backups?wait_ms=300000", "", Vec::new());
        assert_eq!(backup["behind"], json!([]));
        begun.elapsed().as_secs_f64()
    });
    table::figure("a backup of 1,000 partitions with new records", &format!("{:.1} s", median(seconds.collect())));
    nodes.into_iter().for_each(Node::stop);
    let times = measure_interleaved(&sites, 5 * rounds, |site| {
        let node = site.start(&[]);
        let ready = Instant::now();
        produce_to_first(&node, 1);
        let times_ms = [0.0, ready.elapsed().as_secs_f64()].map(|more| (node.0.server.ready_seconds + more) * 1e3);
        node.stop();
        times_ms
    });
    for (what, ms) in
        ["start with 1,000 partitions in the store", "from such a start to the first acknowledgement"].iter().zip(times)
    {
        table::row(
            what,
            &format!("{:.1} ms", ms[0]),
            &format!("without a store {:.1} ms", ms[1]),
            ms[0].ratio_to(&ms[1]),
        );
    }
}

/// The time that some work takes, and the CPU time of the broker meanwhile.
fn measure_seconds(node: &Node, work: impl FnOnce()) -> [f64; 2] {
    let begun = Instant::now();
    let cpu_seconds = node.0.server.cpu_seconds();
    work();
    [begun.elapsed().as_secs_f64(), node.0.server.cpu_seconds() - cpu_seconds]
}

fn measure_peak(site: &Site, what: &str, budget_bytes: usize, work: &dyn Fn(&Node)) {
    let node = site.start(&[QUICK_MAINTENANCE, &[&format!("--store-cache-bytes={CACHE_BYTES}")]].concat());
    let idle_kib = node.0.server.resident_kib();
    work(&node);
    let peak_mib = (node.0.server.memory_kib("VmHWM:") - idle_kib) / 1024;
    let budget_mib = budget_bytes >> 20;
    let what = format!("peak memory above idle, {what}");
    let budget = format!("budget {budget_mib} MiB");
    table::row(&what, &format!("{peak_mib} MiB"), &budget, Samples::single(peak_mib as f64 / budget_mib as f64));
    node.stop();
}

fn alter_all(node: &Node, config: &Value) {
    LARGE_TOPICS.iter().for_each(|topic| node.alter(topic, config));
}

fn wait_for_rows(node: &Node, topic: &str, rows: u64) {
    node.wait_for(topic, |description| description["table"]["rows"] == rows && description["table"]["bad_rows"] == 0);
}

/// Writes a record to each of the first partitions.
fn produce_to_first(node: &Node, partitions: u64) {
    let records: Vec<_> = (0..partitions).map(|partition| json!({ "partition": partition, "value": "x" })).collect();
    node.0.json(Method::POST, "/v1/topics/bench/records", &json!({ "records": records }));
}
