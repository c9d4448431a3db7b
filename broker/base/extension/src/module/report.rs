//! Logs and statistics of modules, and the resources that all of them use.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_model::Timestamp;

/// The severity of a line in a module's log, the lowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub enum LogLevel {
    /// Details for the module's author.
    Debug,
    /// Information; standard output.
    Info,
    /// A warning; standard error.
    Warn,
    Error,
}

/// A line of a module's log.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogLine {
    /// The number of the line. Numbers start at 0 and never repeat while the host runs.
    pub number: u64,
    /// The time at which it was written.
    pub time: Timestamp,
    pub level: LogLevel,
    /// The message, truncated to `MODULE_LOG_LINE_BYTES_MAX` bytes.
    pub message: String,
}

/// A part of a module's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogPage {
    /// The lines, in order.
    pub lines: Vec<LogLine>,
    /// The number of the next line to read.
    pub next: u64,
    /// Lines that were lost so far: a call wrote too many, or newer lines replaced them.
    pub dropped: u64,
}

/// The statistics of a module since it was loaded, for all its instances.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ModuleStats {
    /// Calls, including failed ones.
    pub calls: u64,
    /// Records in the calls. For partitioners keys, for assignors the partitions of members.
    pub records: u64,
    /// CPU time of calls and of the setup of instances.
    pub cpu: Duration,
    /// CPU time that 99 % of the calls do not exceed, with one or two digits.
    pub call_p99: Duration,
    /// Highest memory of one instance, including tables.
    pub memory_peak_bytes: u64,
    /// Calls and starts of instances that ended with a trap or needed too much memory.
    pub traps: u64,
    /// Calls and starts of instances that exceeded their time limit.
    pub deadlines: u64,
    /// Results that were rejected.
    pub refused_answers: u64,
    /// Calls that returned an error, such as an exception in the module.
    pub errors: u64,
    /// Calls of partitioners and assignors without a valid result. The native implementation replaced each of them.
    pub fallbacks: u64,
    /// Instances that were set up.
    pub instances: u64,
    /// Instructions, which only dry runs count. Calls to the host count as some, too.
    pub instructions: Option<u64>,
    /// The module's own counters.
    pub counters: BTreeMap<String, u64>,
    /// Increments that were lost because the module had too many counters.
    pub counters_dropped: u64,
}

/// The resources that all modules of a host use now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostUsage {
    pub instances: u64,
    pub memory_bytes: u64,
    /// The limit for their memory.
    pub memory_bytes_max: u64,
    pub running: u64,
    pub waiting: u64,
}
