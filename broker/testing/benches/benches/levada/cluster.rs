//! Three nodes against one, all on this machine: `cargo bench -p levada-benches -- cluster`.
//!
//! Further arguments select among these measurements: alone, produce, failover, standby, idle, partitions.
//! `LEVADA_BENCH_TURNS` (default 3) says how often a figure is measured. `LEVADA_BENCH_RECORDS` (default 1,000,000, at
//! least 300,000) scales standby, and `LEVADA_BENCH_PARTITIONS` (default 10,000) the last two. `LEVADA_BENCH_BEFORE` is
//! an earlier build, with which the first is compared.

mod alone;
mod nodes;
mod standby;

use std::time::Instant;

use nodes::{IdempotencyKey, Nodes, Role};

use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::{is_wanted, median, number, table};

/// Descriptions and flags of `levada bench produce`.
const LOADS: [(&str, &str); 3] = [
    ("1 connection, linger 0", "--linger-ms 0"),
    ("32 connections, linger 0", "--linger-ms 0 --connections 32"),
    ("1 connection, linger 20 ms", "--linger-ms 20"),
];

pub(crate) fn run() {
    let rounds = number("LEVADA_BENCH_TURNS", 3);
    let partitions = number("LEVADA_BENCH_PARTITIONS", 10_000);
    table::head();
    if is_wanted("alone") {
        alone::measure(rounds);
    }
    if is_wanted("produce") {
        produce(rounds);
    }
    if is_wanted("failover") {
        failover(rounds);
    }
    if is_wanted("standby") {
        standby::measure(number("LEVADA_BENCH_RECORDS", 1_000_000), rounds);
    }
    if is_wanted("idle") {
        beside_idle(partitions, rounds);
    }
    if is_wanted("partitions") {
        many_partitions(partitions);
    }
}

/// `levada bench produce` sends idempotent requests to one node, so two thirds of them are for a leader on another
/// node.
fn produce(rounds: u64) {
    let both = [3, 1].map(|count| Nodes::start(count).with_topic(6));
    let [three, one] = measure_interleaved(&LOADS, rounds, |(_, flags)| {
        let line = format!("bench produce --acks all --seconds 2 {flags}");
        both.each_ref().map(|nodes| nodes.levada(&line)["records_per_second"].as_f64().expect("a rate"))
    });
    for (((what, _), three), one) in LOADS.iter().zip(&three).zip(&one) {
        compare_rates(&format!("three nodes against one, `acks=all`, 1 KiB, {what}"), three, one);
    }
    compare_rates("three nodes, linger 20 ms against linger 0", &three[2], &three[0]);
    for (what, role, key) in [
        ("at the leader", Role::Leader, IdempotencyKey::Omitted),
        ("at a follower", Role::Follower, IdempotencyKey::Omitted),
        ("at the leader, with an idempotency key", Role::Leader, IdempotencyKey::Sent),
    ] {
        compare_p50(what, &both, rounds, |nodes| nodes.request_p50_ms(role, key));
    }
}

/// Followers fetch the idle partitions with the same calls as the one that gets the records.
fn beside_idle(partitions: u64, rounds: u64) {
    let both = [3, 1].map(|count| Nodes::start(count).with_topic(partitions));
    let what = format!("at the leader, to one of {partitions} partitions");
    compare_p50(&what, &both, rounds, |nodes| nodes.request_p50_ms(Role::Leader, IdempotencyKey::Omitted));
}

fn compare_p50(what: &str, both: &[Nodes; 2], rounds: u64, measure_ms: impl Fn(&Nodes) -> f64) {
    let [ms] = measure_interleaved(both, rounds, |nodes| [measure_ms(nodes)]);
    let what = format!("three nodes against one, `acks=all`, 1 KiB, p50 of a request {what}");
    table::row(&what, &format!("{:.2} ms", ms[0]), &format!("{:.2} ms", ms[1]), ms[0].ratio_to(&ms[1]));
}

fn compare_rates(what: &str, ours: &Samples, theirs: &Samples) {
    table::row(what, &format!("{ours:.0} records/s"), &format!("{theirs:.0} records/s"), ours.ratio_to(theirs));
}

fn failover(rounds: u64) {
    for (is_controller, role) in [(false, "a leader"), (true, "a leader that is also the controller")] {
        let what = format!("from kill -9 of {role} to the next acknowledgement");
        let seconds: Vec<_> = (0..rounds).map(|_| Nodes::start(3).with_topic(6).kill_leader(is_controller).1).collect();
        let longest = seconds.iter().copied().fold(0.0, f64::max);
        table::figure(&what, &format!("{:.2} s (longest {longest:.2} s)", median(seconds)));
    }
}

fn many_partitions(partitions: u64) {
    let nodes = Nodes::start(3);
    let empty_kib = nodes.any().server.resident_kib();
    let begun = Instant::now();
    let mut nodes = nodes.with_topic(partitions);
    let created_s = begun.elapsed().as_secs_f64();
    let full_kib = nodes.any().server.resident_kib();
    let what = format!("{partitions} partitions");
    table::figure(&format!("{what}: their creation"), &format!("{created_s:.1} s"));
    let each_kib = full_kib.saturating_sub(empty_kib) as f64 / partitions as f64;
    let memory = format!("{} MiB ({each_kib:.1} KiB a partition)", full_kib / 1024);
    table::figure(&format!("{what}: memory of a node"), &memory);
    let (killed, seconds) = nodes.kill_leader(false);
    assert_eq!(nodes.any().get("/v1/cluster")["partitions"]["leaderless"], 0);
    table::figure(
        &format!("{what}: from kill -9 of a node to all elections and the next acknowledgement"),
        &format!("{seconds:.2} s"),
    );
    let begun = Instant::now();
    nodes.start_node(killed);
    table::figure(&format!("{what}: start of a node"), &format!("{:.2} s", begun.elapsed().as_secs_f64()));
    nodes.wait_until_in_sync();
    table::figure(
        &format!("{what}: from the start of a node until it is in sync"),
        &format!("{:.2} s", begun.elapsed().as_secs_f64()),
    );
}
