//! What you can query from a running processor: its state, the explanation of one window, and its log.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::{ModuleLogLevel, WarningDetail};

/// A page of the committed state of a processor.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StatePage {
    /// The entries.
    pub entries: Vec<StateEntry>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// Messages about late, skipped, failed and lost records that are missing from the state; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings in `omissions`, each with its code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
}

/// The value of one group in one window.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StateEntry {
    /// The group key.
    pub key: String,
    /// The start of the window, in milliseconds since 1970; null without windows.
    #[schema(required = true)]
    pub window_start: Option<i64>,
    /// The end of the window; null without windows.
    #[schema(required = true)]
    pub window_end: Option<i64>,
    /// The value of the aggregate. For a stateful module, it is the key's state, or null if the key has only a timer.
    #[schema(value_type = Value)]
    pub value: Box<RawValue>,
    /// Only for a stateful module: the timer of the key, in milliseconds since 1970; absent without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<i64>,
    /// Whether new records can still change the value.
    pub open: bool,
    /// Why the module could not compute the value; absent if it could.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The records and modules that produced the value of a window.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct WindowExplanation {
    /// The group key.
    pub key: String,
    /// The start of the window, in milliseconds since 1970; null without windows.
    #[schema(required = true)]
    pub window_start: Option<i64>,
    /// The end of the window; null without windows.
    #[schema(required = true)]
    pub window_end: Option<i64>,
    /// The committed value.
    #[schema(value_type = Value)]
    pub value: Box<RawValue>,
    /// Whether new records can still change the value.
    pub open: bool,
    /// The value that results from reprocessing the records now; null if they produce no value.
    #[schema(value_type = Value)]
    pub recomputed: Box<RawValue>,
    /// Whether `value` and `recomputed` are equal; null if some records could not be read.
    #[schema(required = true)]
    pub matches: Option<bool>,
    /// Messages about records that are missing from the state, in any window; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings in `omissions`, each with its code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// The source positions of the window's records, in processing order; at most 1000.
    pub offsets: Vec<ExplainedRecord>,
    /// The modules that processed these records; empty if everything is built in.
    pub modules: Vec<ExplainedModule>,
    /// True if the list of records was truncated at a limit.
    pub truncated: bool,
    /// True if some of the records have been deleted.
    pub expired: bool,
}

/// A record of a window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExplainedRecord {
    /// The record's topic.
    pub topic: String,
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// The record's event time, in milliseconds since 1970.
    pub time: i64,
}

/// A version of a module that processed records of a window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExplainedModule {
    /// The module's name.
    pub module: String,
    /// The digest of the version, `sha256:…`.
    pub digest: String,
}

/// A page of a processor's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorLog {
    /// The lines, in order.
    pub lines: Vec<ProcessorLogLine>,
    /// The value to pass as `from` to get the next lines.
    pub next: u64,
    /// Number of lines that were lost because there were too many.
    pub dropped: u64,
}

/// A line of a processor's log: an error, a rejected or late record, or a line of one of its modules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorLogLine {
    /// The line's sequence number, which restarts at 0 when the broker starts.
    pub number: u64,
    /// When the line was logged, in milliseconds since 1970.
    pub timestamp: i64,
    /// The log level.
    pub level: ModuleLogLevel,
    /// The message.
    pub message: String,
}
