//! The log and the statistics of a module.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::word::words;

/// A page of the log of one module version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleLog {
    /// The version.
    pub version: u32,
    /// The lines, in order.
    pub lines: Vec<ModuleLogLine>,
    /// The value to pass as `from` to get the next lines.
    pub next: u64,
    /// Number of lines that were lost, because a call logged too many or newer lines replaced them.
    pub dropped: u64,
}

/// A line of a module's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleLogLine {
    /// The version that logged the line.
    pub version: u32,
    /// The line's sequence number, which restarts at 0 when the broker starts.
    pub number: u64,
    /// When the line was logged, in milliseconds since 1970.
    pub timestamp: i64,
    /// The log level.
    pub level: ModuleLogLevel,
    /// The message, truncated to 1 KiB.
    pub message: String,
}

words! {
    /// The level of a log line.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum ModuleLogLevel {
        /// Details for the module's author.
        Debug = "debug",
        /// Information; also standard output.
        Info = "info",
        /// A warning; also standard error.
        Warn = "warn",
        /// An error.
        Error = "error",
    }
}

/// Statistics for all instances of a module version since it was loaded. When a call fails, the broker retries with
/// fewer records until it finds the failing record. Each retry counts as a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleStats {
    /// The version.
    pub version: u32,
    /// Number of calls, including failed ones.
    pub calls: u64,
    /// Number of records in the calls, or of keys or members' partitions.
    pub records: u64,
    /// Total CPU time of the calls, in microseconds.
    pub cpu_us: u64,
    /// The 99th percentile of CPU time per call, in microseconds.
    pub call_p99_us: u64,
    /// Peak memory use of one instance.
    pub memory_peak_bytes: u64,
    /// Number of calls that trapped or needed too much memory.
    pub traps: u64,
    /// Number of calls that exceeded the time limit.
    pub deadlines: u64,
    /// Number of results that were invalid.
    pub refused_answers: u64,
    /// Number of calls that returned an error, such as an exception.
    pub errors: u64,
    /// Number of partitioner or assignor calls that fell back to a built-in one because of an error.
    pub fallbacks: u64,
    /// Number of instances that were created.
    pub instances: u64,
    /// The module's own counters.
    pub counters: BTreeMap<String, u64>,
    /// Number of counter updates that were ignored because there are too many counters.
    pub counters_dropped: u64,
}
