//! What the subjects share: the program under load, its input, and the table of results. This file has their options, a
//! clock and the median.

pub(crate) mod broker;
pub(crate) mod latency;
pub(crate) mod load;
pub(crate) mod orders;
pub(crate) mod postgres;
pub(crate) mod process;
pub(crate) mod samples;
pub(crate) mod table;
pub(crate) mod visits;

use std::path::PathBuf;
use std::sync::Mutex;

use rustix::time::{ClockId, clock_gettime};
use tempfile::TempDir;

/// The names of all measurements that a subject has offered.
static OFFERED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The number in an environment variable.
pub(crate) fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} takes a number")))
}

/// The subject, and then the names of measurements. The flags that cargo adds are left out.
pub(crate) fn arguments() -> impl Iterator<Item = String> {
    std::env::args().skip(1).filter(|argument| !argument.starts_with("--"))
}

/// Whether the command line names this measurement, or none at all.
pub(crate) fn is_wanted(name: &str) -> bool {
    OFFERED.lock().expect("no thread panics").push(name.to_owned());
    let mut names = arguments().skip(1).peekable();
    names.peek().is_none() || names.any(|wanted| wanted == name)
}

/// Fails if the command line names a measurement that the subject has not offered.
pub(crate) fn check_names() {
    let offered = OFFERED.lock().expect("no thread panics");
    for name in arguments().skip(1) {
        assert!(offered.contains(&name), "invalid case {name:?}: expected one of {}", offered.join(", "));
    }
}

/// An empty directory on the disk under test.
pub(crate) fn temporary_dir() -> TempDir {
    let parent =
        std::env::var_os("LEVADA_BENCH_IN").map_or_else(|| PathBuf::from(env!("CARGO_TARGET_TMPDIR")), PathBuf::from);
    tempfile::tempdir_in(parent).expect("the disk takes it")
}

/// Nanoseconds of this thread's CPU time.
pub(crate) fn thread_cpu_ns() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}

pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
