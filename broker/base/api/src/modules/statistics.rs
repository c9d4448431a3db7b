//! The log and the statistics of a module.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A part of the log of one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleLog {
    /// The version.
    pub version: u32,
    /// The lines, in order.
    pub lines: Vec<ModuleLogLine>,
    /// The `from` of the next lines.
    pub next: u64,
    /// Number of lines that were lost: a call wrote too many, or newer lines replaced them.
    pub dropped: u64,
}

/// A line of a module's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleLogLine {
    /// The version that wrote it.
    pub version: u32,
    /// The number of the line, from 0 when the broker starts.
    pub number: u64,
    /// When it was written, in milliseconds since 1970.
    pub timestamp: i64,
    /// How much it matters.
    pub level: ModuleLogLevel,
    /// The text, cut after 1 KiB.
    pub message: String,
}

/// The level of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModuleLogLevel {
    /// Details for the module's author.
    Debug,
    /// Information; also standard output.
    Info,
    /// A warning; also standard error.
    Warn,
    /// An error.
    Error,
}

impl ModuleLogLevel {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

/// Statistics of a version since it was loaded, for all its instances. If a call fails, the broker repeats it with
/// fewer records until it finds the one that fails; each of these calls counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleStats {
    /// The version.
    pub version: u32,
    /// Number of calls, including failed ones.
    pub calls: u64,
    /// Number of records (or keys, or partitions of members) in these calls.
    pub records: u64,
    /// CPU time of its calls, in microseconds.
    pub cpu_us: u64,
    /// CPU time that 99 of 100 calls do not exceed, in microseconds.
    pub call_p99_us: u64,
    /// Largest memory of one instance.
    pub memory_peak_bytes: u64,
    /// Number of calls that trapped or needed too much memory.
    pub traps: u64,
    /// Number of calls that exceeded the time limit.
    pub deadlines: u64,
    /// Number of results that were invalid.
    pub refused_answers: u64,
    /// Number of calls that returned an error, such as an exception.
    pub errors: u64,
    /// Number of calls of a partitioner or assignor that were replaced by a built-in one because of an error.
    pub fallbacks: u64,
    /// Number of instances that were created.
    pub instances: u64,
    /// The module's own counters.
    pub counters: BTreeMap<String, u64>,
    /// Number of counter updates that were ignored because there are too many counters.
    pub counters_dropped: u64,
}
