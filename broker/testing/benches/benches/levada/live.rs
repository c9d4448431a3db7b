//! Dashboards of live queries, beside the polling of PostgreSQL in the same run:
//! `cargo bench -p levada-benches -- live`.
//!
//! Further arguments select among these measurements: customers, polling, opening, sliding, history, last, team, large,
//! columns, inner, board, update. All but `opening`, `sliding` and `history` need PostgreSQL (in Debian: `postgresql`),
//! and start a server of their own. `LEVADA_BENCH_POSTGRES` is the folder of its programs, `LEVADA_BENCH_TURNS`
//! (default 3) how often a figure is measured, and `LEVADA_BENCH_SECONDS` (default 30) how long a load runs. For a
//! quick trial, `LEVADA_BENCH_PERCENT` (default 100) reduces the customers and the records.

mod applications;
mod cases;
mod loads;
pub(crate) mod pages;
mod postgres;
pub(crate) mod shops;

use crate::measuring::{is_wanted, number, table};
use crate::viewers::raise_file_limit;

type Case = fn(Size);

#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub(crate) rounds: u64,
    pub(crate) seconds: u64,
    percent: u64,
}

pub(crate) fn run() {
    raise_file_limit();
    let size = Size::from_environment();
    let all: [(&str, Case); 12] = [
        ("customers", cases::many_customers),
        ("polling", cases::beside_polling),
        ("opening", cases::opening),
        ("sliding", cases::sliding_count),
        ("history", cases::long_history),
        ("last", applications::last_messages),
        ("team", applications::team),
        ("large", applications::large_table),
        ("columns", applications::many_columns),
        ("inner", applications::inner_query),
        ("board", applications::open_column),
        ("update", applications::update_by_columns),
    ];
    table::head();
    for (name, run) in all {
        if is_wanted(name) {
            run(size);
        }
    }
}

impl Size {
    pub(crate) fn from_environment() -> Self {
        Self {
            rounds: number("LEVADA_BENCH_TURNS", 3),
            seconds: number("LEVADA_BENCH_SECONDS", 30),
            percent: number("LEVADA_BENCH_PERCENT", 100),
        }
    }

    pub(crate) fn of(self, full: u64) -> u64 {
        (full * self.percent).div_ceil(100)
    }
}
