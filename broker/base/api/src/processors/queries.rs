//! What a running processor answers: its windows, the explanation of one window, and its log.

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
    /// Sentences about late, skipped, failed and lost records that the state lacks; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings of `omissions`, each with its code.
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
    /// Its end; null without windows.
    #[schema(required = true)]
    pub window_end: Option<i64>,
    /// The value of the aggregate. Of a stateful module: the state of the key, or null if it has only a timer.
    #[schema(value_type = Value)]
    pub value: Box<RawValue>,
    /// Only of a stateful module: the timer of the key, in milliseconds since 1970; absent without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timer: Option<i64>,
    /// Whether records can still change it.
    pub open: bool,
    /// Why the module could not compute the value; absent if it could.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<String>,
}

/// Which records and modules made the value of a window.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct WindowExplanation {
    /// The group key.
    pub key: String,
    /// The start of the window, in milliseconds since 1970; null without windows.
    #[schema(required = true)]
    pub window_start: Option<i64>,
    /// Its end; null without windows.
    #[schema(required = true)]
    pub window_end: Option<i64>,
    /// The committed value.
    #[schema(value_type = Value)]
    pub value: Box<RawValue>,
    /// Whether records can still change it.
    pub open: bool,
    /// The value that the records give when they are processed again now; null if they give none.
    #[schema(value_type = Value)]
    pub recomputed: Box<RawValue>,
    /// Whether both values are equal; null if not all records could be read.
    #[schema(required = true)]
    pub matches: Option<bool>,
    /// Sentences about records that the state lacks, in any window; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings of `omissions`, each with its code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// The records of the window in their sources, in the order in which they were processed; at most 1000.
    pub offsets: Vec<ExplainedRecord>,
    /// The modules that processed these records; empty if everything is built in.
    pub modules: Vec<ExplainedModule>,
    /// True if a limit cut the list of records.
    pub truncated: bool,
    /// True if some of the records are deleted.
    pub expired: bool,
}

/// A record of a window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExplainedRecord {
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// Its event time, in milliseconds since 1970.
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

/// A part of a processor's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorLog {
    /// The lines, in order.
    pub lines: Vec<ProcessorLogLine>,
    /// The `from` of the next lines.
    pub next: u64,
    /// Number of lines that were lost because there were too many.
    pub dropped: u64,
}

/// A line of a processor's log: an error, a rejected or late record, or a line of one of its modules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorLogLine {
    /// The number of the line, from 0 when the broker starts.
    pub number: u64,
    /// When it was written, in milliseconds since 1970.
    pub timestamp: i64,
    /// How much it matters.
    pub level: ModuleLogLevel,
    /// The text.
    pub message: String,
}
