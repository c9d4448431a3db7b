//! What modules cost in the whole program: `cargo bench -p levada-benches -- modules`.
//!
//! Further arguments select among these measurements: partitioner, topic-to-topic, upload, start, neighbours.
//! `LEVADA_BENCH_SECONDS` (default 1) is the length of each load, `LEVADA_BENCH_TURNS` (default 5) how often the two
//! sides take turns, and `LEVADA_BENCH_RECORDS` (default 1,000,000) how many records go from topic to topic. What a
//! call costs by itself is in the bench of `levada-host`.

mod cases;
mod records;

use std::time::Duration;

use crate::measuring::{is_wanted, number, table, temporary_dir};

type Case = fn(&cases::Setting<'_>);

pub(crate) fn run() {
    let dir = temporary_dir();
    let small = |number| usize::try_from(number).expect("a small number");
    let setting = cases::Setting {
        dir: dir.path(),
        duration: Duration::from_secs(number("LEVADA_BENCH_SECONDS", 1)),
        rounds: small(number("LEVADA_BENCH_TURNS", 5)),
        records: small(number("LEVADA_BENCH_RECORDS", 1_000_000)),
    };
    let all: [(&str, Case); 5] = [
        ("partitioner", cases::partitioner),
        ("topic-to-topic", cases::topic_to_topic),
        ("upload", cases::upload),
        ("start", cases::start),
        ("neighbours", cases::neighbours),
    ];
    table::head();
    for (name, run) in all {
        if is_wanted(name) {
            run(&setting);
        }
    }
}
