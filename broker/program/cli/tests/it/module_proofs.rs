//! Real WebAssembly modules in the real program: hostile modules, failing modules, kill -9 during uploads and in
//! processors, many records, and new versions under load.

pub(crate) mod broker;
mod cases;
mod hostile;
mod kill_processors;
mod kill_uploads;
mod versions;
mod volume;

/// Prints a measurement, visible with `--nocapture`.
#[expect(clippy::print_stderr, reason = "it is the report of a test")]
fn report(measurement: &str) {
    eprintln!("{measurement}");
}
