//! The log and the counters of a module. In native tests both do nothing.

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Details for the module's author.
    Debug,
    /// Normal events.
    Info,
    /// Possible problems.
    Warn,
    /// Failures.
    Error,
}

/// Writes to the module's log, which `levada module logs NAME` prints: `log(Level::Info, &format!("{count} records"))`.
///
/// A module for `wasm32-unknown-unknown` has no standard output: the output of `println!` and `eprintln!` is lost. The
/// broker truncates a line after 1 KiB. Of one call it keeps at most 100 lines, and counts the others.
pub fn log(level: Level, message: &str) {
    imported::log(level, message);
}

/// Adds to one of the module's counters, which its statistics show: at most 64, with names of up to 64 bytes.
pub fn counter(name: &str, delta: u64) {
    imported::counter(name, delta);
}

/// Makes a panic write its message and location to the module's log before it stops the instance. The broker uses the
/// last error as the reason.
#[cfg(target_arch = "wasm32")]
pub(crate) fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.payload_as_str().unwrap_or("the module panicked");
        match panic.location() {
            Some(at) => log(Level::Error, &format!("{message} ({}:{})", at.file(), at.line())),
            None => log(Level::Error, message),
        }
    }));
}

/// Lets the broker restore the digits that an `f64` or a `serde_json::Value` loses.
#[cfg(target_os = "wasi")]
pub(crate) fn keep_digits() {
    use crate::bindings::base::levada::contract::records;
    records::keep_digits(records::NumberTypes::IntegersAndDoubles);
}

#[cfg(target_arch = "wasm32")]
mod imported {
    use super::Level;
    use crate::bindings::base::levada::plugin::host;

    pub(super) fn log(level: Level, message: &str) {
        let level = match level {
            Level::Debug => host::Level::Debug,
            Level::Info => host::Level::Info,
            Level::Warn => host::Level::Warn,
            Level::Error => host::Level::Error,
        };
        host::log(level, message);
    }

    pub(super) fn counter(name: &str, delta: u64) {
        host::counter(name, delta);
    }
}

#[cfg(not(target_arch = "wasm32"))]
mod imported {
    use super::Level;

    pub(super) fn log(_: Level, _: &str) {}

    pub(super) fn counter(_: &str, _: u64) {}
}
