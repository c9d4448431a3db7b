//! Processors and SQL in the whole program, from log to sink with exactly-once and `fsync`:
//! `cargo bench -p levada-benches -- streams`.
//!
//! Further arguments select among the measurements in `run`, and among state-count, state-start, state-hot and
//! state-distinct. `sql` selects all whose names begin with `sql-`, and `state` those with `state-`. restore-large
//! needs 4 GiB of memory, and `state` needs 8 GiB. `LEVADA_BENCH_RECORDS` (default 1,000,000) scales them, and
//! `LEVADA_BENCH_TURNS` (default 3) says how often a rate is measured.

pub(crate) mod cases;
mod edits;
mod go;
mod many;
pub(crate) mod modules;
mod rules;
mod scripts;
pub(crate) mod sql;
mod sql_latency;
mod state;
mod trickle;
mod views;

use cases::Setting;

use crate::measuring::{is_wanted, number, table, temporary_dir};

type Case = fn(&Setting<'_>);

pub(crate) fn run() {
    let rounds = number("LEVADA_BENCH_TURNS", 3);
    let records = number("LEVADA_BENCH_RECORDS", 1_000_000);
    let all: [(&str, Case); _] = [
        ("filter", cases::filter),
        ("tumbling", cases::tumbling),
        ("hopping", cases::hopping),
        ("repartition", cases::repartition),
        ("commit", cases::commit),
        ("single", cases::single),
        ("trickle", trickle::measure),
        ("demo", cases::demo),
        ("restore", cases::restore),
        ("restore-large", |setting| cases::restore(&Setting { records: 10 * setting.records, rounds: 1, ..*setting })),
        ("tasks", cases::tasks),
        ("many", many::measure),
        ("stateful", modules::stateful),
        ("sorted", modules::sorted),
        ("timers", modules::timers),
        ("scripts", modules::scripts),
        ("edits", edits::script_against_build),
        ("bad-records", scripts::bad_records),
        ("sketches", scripts::sketches),
        ("go", go::against_rust),
        ("rules", rules::rules),
        ("sql-where", sql::select),
        ("sql-aggregate", sql::aggregate),
        ("sql-joins", sql::joins),
        ("sql-rebuild", sql::rebuild),
        ("sql-view", views::measure),
        ("sql-bounded", sql::bounded),
        ("sql-lookup", sql::lookup),
        ("sql-push", sql_latency::push),
        ("sql-beside", sql_latency::beside),
        ("join-memory", sql::join_memory),
    ];
    table::head();
    for (_, run) in all.into_iter().filter(|(name, _)| is_selected(name)) {
        run(&Setting { dir: temporary_dir().path(), rounds, records });
    }
    state::measure(10 * records);
}

fn is_selected(name: &str) -> bool {
    is_wanted(name) || matches!(name.split_once('-'), Some((family @ ("sql" | "state"), _)) if is_wanted(family))
}
