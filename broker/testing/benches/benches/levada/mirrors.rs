//! Mirrors, beside PostgreSQL's own work in the same run: `cargo bench -p levada-benches -- mirrors`.
//!
//! Further arguments select among these measurements: changes, large, copy, latency, memory, join. Each starts a server
//! of PostgreSQL. The variables are those of the subject `live`.

mod cases;
mod set_up;

use crate::live::Size;
use crate::measuring::{is_wanted, table};

type Case = fn(Size);

pub(crate) fn run() {
    let all: [(&str, Case); 6] = [
        ("changes", cases::changes),
        ("large", cases::large_values),
        ("copy", cases::copies),
        ("latency", cases::latency),
        ("memory", cases::memory),
        ("join", cases::live_join),
    ];
    table::head();
    for (name, run) in all {
        if is_wanted(name) {
            run(Size::from_environment());
        }
    }
}
