//! Levada against bare servers and the bare disk, in one run, as ratios: `cargo bench -p levada-benches -- http`.
//!
//! Further arguments select among these measurements: json-one, json-hundred, batches, fsync-one, footprint, aged,
//! memory, readers, ws-push, ws-latency, ws-idle, txn-produce, txn-commit, txn-execute, token, tls, inlet.
//! `LEVADA_BENCH_SECONDS` (default 1) is the length of each load, and `LEVADA_BENCH_TURNS` (default 5) how often the
//! two sides take turns.

mod aged;
mod bare;
mod cases;
mod disk;
pub(crate) mod inlets;
mod memory;
mod security;
pub(crate) mod sockets;
mod transactions;

use std::path::PathBuf;
use std::time::Duration;

use crate::measuring::{is_wanted, number, table, temporary_dir};

type Case = fn(&cases::Setting<'_>);

pub(crate) fn run() {
    if let Some(dir) = std::env::var_os(bare::DIR_VARIABLE) {
        return bare::serve(PathBuf::from(dir));
    }
    let dir = temporary_dir();
    let setting = cases::Setting {
        dir: dir.path(),
        duration: Duration::from_secs(number("LEVADA_BENCH_SECONDS", 1)),
        rounds: usize::try_from(number("LEVADA_BENCH_TURNS", 5)).expect("a small number"),
    };
    let all: [(&str, Case); 17] = [
        ("json-one", cases::json_one),
        ("json-hundred", cases::json_hundred),
        ("batches", cases::batches),
        ("fsync-one", cases::fsync_one),
        ("footprint", cases::footprint),
        ("aged", aged::start),
        ("memory", memory::bursts),
        ("readers", cases::readers),
        ("ws-push", cases::ws_push),
        ("ws-latency", cases::ws_latency),
        ("ws-idle", cases::ws_idle),
        ("txn-produce", transactions::produce),
        ("txn-commit", transactions::commit),
        ("txn-execute", transactions::execute),
        ("token", security::token),
        ("tls", security::tls),
        ("inlet", inlets::signed),
    ];
    table::head();
    for (name, run) in all {
        if is_wanted(name) {
            run(&setting);
        }
    }
}
