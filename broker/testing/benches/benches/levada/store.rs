//! The tier, backups and tables, with an S3 server that adds 30 ms to each call:
//! `cargo bench -p levada-benches -- store`.
//!
//! Further arguments select among the measurements in `run`. `LEVADA_BENCH_TURNS` (default 3) says how often a figure
//! is measured. The S3 server keeps up to 2 GiB in memory.

mod beside;
mod cases;
mod cores;
mod node;
mod reader;
mod s3;

use crate::measuring::{is_wanted, number, table};

/// A benchmark case, which gets the number of rounds.
type Case = fn(u64);

pub(crate) fn run() {
    let all: [(&str, Case); 6] = [
        ("produce-fsync", |rounds| beside::produce_latency("fsync", rounds)),
        ("produce-page-cache", |rounds| beside::produce_latency("page-cache", rounds)),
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
