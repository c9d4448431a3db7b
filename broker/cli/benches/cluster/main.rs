//! Three nodes against one, all on this machine: `cargo bench -p levada-cli --bench cluster`.
//!
//! `-- NAME…` runs only the named ones of: start, produce, failover, idle, partitions. `LEVADA_BENCH_TURNS` (default 3) says how
//! often a figure is measured, `LEVADA_BENCH_PARTITIONS` (default 10,000) scales the last two, `LEVADA_BENCH_IN` is a folder on the
//! disk under test, and `LEVADA_PROGRAM` another build of the program.

#[path = "../modules/broker.rs"]
#[expect(dead_code, reason = "the other benches use the rest")]
mod broker;
#[path = "../modules/measuring.rs"]
#[expect(dead_code, reason = "the other benches use the rest")]
mod measuring;
mod nodes;
#[path = "../../../server/benches/ratios/process.rs"]
#[expect(dead_code, reason = "the server's bench uses the rest")]
mod process;
#[path = "../../../server/benches/ratios/table.rs"]
mod table;

use std::time::Instant;

use reqwest::Method;
use serde_json::json;

use broker::Broker;
use measuring::{is_wanted, median, number, temporary_dir};
use nodes::Nodes;

fn main() {
    let turns = number("LEVADA_BENCH_TURNS", 3);
    let partitions = number("LEVADA_BENCH_PARTITIONS", 10_000);
    table::head();
    if is_wanted("start") {
        start_alone("empty", 0, turns);
        start_alone("each with a record", 1_000, turns);
    }
    if is_wanted("produce") {
        produce(turns);
    }
    if is_wanted("failover") {
        failover(turns);
    }
    if is_wanted("idle") {
        beside_idle(partitions, turns);
    }
    if is_wanted("partitions") {
        many_partitions(partitions);
    }
}

/// One node after a clean stop, with 1,000 partitions of which `filled` have a record. An empty partition has no files.
fn start_alone(what: &str, filled: u32, turns: u64) {
    let dir = temporary_dir();
    let broker = Broker::start(dir.path(), &[]);
    broker.json(Method::POST, "/v1/topics", &json!({ "name": "bench", "partitions": 1_000 }));
    (0..filled).for_each(|partition| produce_one(&broker, partition));
    broker.server.stop();
    let starts = (0..5 * turns).map(|_| {
        let (broker, ready) = (Broker::start(dir.path(), &[]), Instant::now());
        produce_one(&broker, 0);
        let stored_s = broker.server.ready_seconds + ready.elapsed().as_secs_f64();
        let seen = (broker.server.ready_seconds * 1e3, stored_s * 1e3, broker.server.resident_kib() as f64 / 1024.0);
        broker.server.stop();
        seen
    });
    let (ready_ms, stored_ms, resident_mib) = starts.collect();
    table::figure(
        &format!("one node, 1,000 partitions, {what}: start"),
        &format!("{:.1} ms", median(ready_ms)),
        "≤ 20 ms",
    );
    table::figure("… start until the first record is acknowledged", &format!("{:.1} ms", median(stored_ms)), "");
    table::figure("… resident memory then", &format!("{:.1} MiB", median(resident_mib)), "");
}

fn produce_one(broker: &Broker, partition: u32) {
    let records = json!({ "records": [{ "partition": partition, "value": "x" }] });
    broker.json(Method::POST, "/v1/topics/bench/records", &records);
}

/// `levada bench produce` sends idempotent requests to one node, so two thirds of them are for a leader on another node.
fn produce(turns: u64) {
    let both = [3, 1].map(|count| Nodes::start(count).with_topic(6));
    let [single, _, batched] = [
        ("1 connection, linger 0", "--linger-ms 0"),
        ("32 connections, linger 0", "--linger-ms 0 --connections 32"),
        ("1 connection, linger 20 ms", "--linger-ms 20"),
    ]
    .map(|(what, flags)| {
        let line = format!("bench produce --acks all --seconds 2 {flags}");
        let speeds = compare(&both, turns, |nodes| nodes.levada(&line)["records_per_second"].as_f64().expect("a rate"));
        compare_rates(&format!("three nodes against one, `acks=all`, 1 KiB, {what}"), speeds, "");
        speeds
    });
    compare_rates("three nodes, linger 20 ms against linger 0", [batched[0], single[0]], "≥ 2");
    for (what, is_at_leader, has_key, target) in [
        ("at the leader", true, false, "≤ 3"),
        ("at a follower", false, false, ""),
        ("at the leader, with an idempotency key", true, true, ""),
    ] {
        compare_p50(what, compare(&both, turns, |nodes| nodes.request_p50_ms(is_at_leader, has_key)), target);
    }
}

/// Followers fetch the idle partitions with the same calls as the one that gets the records.
fn beside_idle(partitions: u64, turns: u64) {
    let both = [3, 1].map(|count| Nodes::start(count).with_topic(partitions));
    let times = compare(&both, turns, |nodes| nodes.request_p50_ms(true, false));
    compare_p50(&format!("at the leader, to one of {partitions} partitions"), times, "≤ 3");
}

/// The two take turns, so that a change of the machine's load affects both.
fn compare(both: &[Nodes; 2], turns: u64, measure: impl Fn(&Nodes) -> f64) -> [f64; 2] {
    let (first, second) = (0..turns).map(|_| (measure(&both[0]), measure(&both[1]))).unzip();
    [first, second].map(median)
}

fn compare_p50(what: &str, [three, one]: [f64; 2], target: &str) {
    let what = format!("three nodes against one, `acks=all`, 1 KiB, p50 of a request {what}");
    table::row(&what, &format!("{three:.2} ms"), &format!("{one:.2} ms"), three / one, target);
}

fn compare_rates(what: &str, [ours, theirs]: [f64; 2], target: &str) {
    table::row(what, &format!("{ours:.0} records/s"), &format!("{theirs:.0} records/s"), ours / theirs, target);
}

fn failover(turns: u64) {
    for (is_controller, what, target) in [
        (false, "leader killed to the next acknowledgement", "≤ 2 s"),
        (true, "the same if the leader is also the controller", "≤ 4 s"),
    ] {
        let seconds: Vec<_> = (0..turns).map(|_| Nodes::start(3).with_topic(6).kill_leader(is_controller).1).collect();
        let longest = seconds.iter().copied().fold(0.0, f64::max);
        table::figure(what, &format!("{:.2} s (longest {longest:.2} s)", median(seconds)), target);
    }
}

fn many_partitions(partitions: u64) {
    let nodes = Nodes::start(3);
    let (empty_kib, begun) = (nodes.any().server.resident_kib(), Instant::now());
    let mut nodes = nodes.with_topic(partitions);
    let (created_s, full_kib) = (begun.elapsed().as_secs_f64(), nodes.any().server.resident_kib());
    table::figure(&format!("{partitions} partitions, 3 replicas each: create"), &format!("{created_s:.1} s"), "");
    let each_kib = full_kib.saturating_sub(empty_kib) as f64 / partitions as f64;
    let memory = format!("{} MiB ({each_kib:.1} KiB a partition)", full_kib / 1024);
    table::figure("… memory of a node: metadata and open replicas", &memory, "");
    let (killed, seconds) = nodes.kill_leader(false);
    assert_eq!(nodes.any().get("/v1/cluster")["partitions"]["leaderless"], 0);
    table::figure("… node killed to all elections and the next acknowledgement", &format!("{seconds:.2} s"), "");
    let begun = Instant::now();
    nodes.start_node(killed);
    table::figure("… its start", &format!("{:.2} s", begun.elapsed().as_secs_f64()), "");
    nodes.wait_until_in_sync();
    table::figure("… its start until all replicas are in sync", &format!("{:.2} s", begun.elapsed().as_secs_f64()), "");
}
