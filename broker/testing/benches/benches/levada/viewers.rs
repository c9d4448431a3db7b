//! Many viewers of one topic, beside Nchan in the same run: `cargo bench -p levada-benches -- viewers`.
//!
//! Further arguments select among these measurements: streams, routed, routed-many, shared, indexed, subscriptions. The
//! first three need nginx with Nchan (in Debian: `nginx-light` and `libnginx-mod-nchan`). `LEVADA_BENCH_NCHAN` is the
//! file of that module, `LEVADA_BENCH_TURNS` (default 3) how often a figure is measured, and
//! `LEVADA_BENCH_SUBSCRIPTIONS` (default 100,000) the viewers of the last case.

mod event_streams;
mod nchan;
pub(crate) mod queries;

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::measuring::{is_wanted, number, table};

/// A measurement, with its number of rounds.
type Case = fn(u64);

/// The size of each record's value.
const RECORD_BYTES: usize = 200;

pub(crate) fn run() {
    raise_file_limit();
    let rounds = number("LEVADA_BENCH_TURNS", 3);
    let all: [(&str, Case); 6] = [
        ("streams", event_streams::one_topic),
        ("routed", |rounds| event_streams::own_records(900, rounds)),
        ("routed-many", |rounds| event_streams::own_records(10_000, rounds)),
        ("shared", queries::one_aggregate),
        ("indexed", queries::own_rows),
        ("subscriptions", |_| queries::many_subscriptions(number("LEVADA_BENCH_SUBSCRIPTIONS", 100_000))),
    ];
    table::head();
    for (name, run) in all {
        if is_wanted(name) {
            run(rounds);
        }
    }
}

/// Each viewer may need a socket.
pub(crate) fn raise_file_limit() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).expect("a process may raise its limit to the maximum");
}

/// A JSON object with these members, and a text that fills it. Only that text has a `~`, so a client can count records
/// by it.
fn value(members: &str) -> String {
    let start = format!(r#"{{{members},"text":"~"#);
    format!(r#"{start:x<width$}"}}"#, width = RECORD_BYTES - 2)
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(work)
}
