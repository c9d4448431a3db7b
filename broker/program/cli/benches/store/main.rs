//! The tier, backups and tables, with an S3 server that adds 30 ms to each call: `cargo bench --bench store`.
//!
//! `-- NAME…` runs only the named ones of the list in `main`. `LEVADA_BENCH_TURNS` (default 3) says how often a figure is measured,
//! `LEVADA_BENCH_IN` is a folder on the disk under test, and `LEVADA_PROGRAM` another build of the program. The S3 server keeps up to
//! 2 GiB in memory.

mod beside;
#[path = "../modules/broker.rs"]
#[expect(dead_code, reason = "the other benches use the rest")]
mod broker;
mod cases;
mod cores;
#[path = "../streams/latency.rs"]
mod latency;
#[path = "../modules/measuring.rs"]
#[expect(dead_code, reason = "the other benches use the rest")]
mod measuring;
mod node;
#[path = "../streams/orders.rs"]
#[expect(dead_code, reason = "the bench of streams uses the rest")]
mod orders;
#[path = "../http/process.rs"]
#[expect(dead_code, reason = "the bench of HTTP uses the rest")]
mod process;
mod reader;
mod s3;
#[path = "../http/table.rs"]
mod table;
#[path = "../cluster/turns.rs"]
mod turns;

use measuring::{is_wanted, number};

/// It gets the number of turns.
type Case = fn(u64);

fn main() {
    let all: [(&str, Case); 6] = [
        ("produce-fsync", |turns| beside::produce_latency("fsync", turns)),
        ("produce-page-cache", |turns| beside::produce_latency("page-cache", turns)),
        ("read", cases::cold_reader),
        ("table", cases::table_rate),
        ("memory", |_| cases::peak_memory()),
        ("partitions", cases::many_partitions),
    ];
    table::head();
    for (_, run) in all.into_iter().filter(|(name, _)| is_wanted(name)) {
        run(number("LEVADA_BENCH_TURNS", 3));
    }
}
