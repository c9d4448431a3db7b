//! Dry runs of processors.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{ProcessorDocument, StateEntry};
use crate::ModuleLogLevel;
use crate::record_schema::ReadRecord;

/// A document for a dry run.
#[derive(Clone, Debug, ToSchema)]
pub struct DryRunProcessor {
    /// The document.
    #[serde(flatten)]
    pub document: ProcessorDocument,
    /// Where to begin in each partition: `earliest` (the default), `latest`, `time:MS`, `time:DATE` or `tail:N`.
    #[schema(nullable = false)]
    pub from: Option<String>,
    /// Maximum number of records; 1000 if it is absent, at most 10000.
    #[schema(nullable = false, minimum = 1)]
    pub max_records: Option<u64>,
    /// Another document, or `active` for that of the processor. Both run on the same records.
    #[schema(nullable = false, value_type = Option<Value>)]
    pub compare_with: Option<Box<RawValue>>,
    /// After the last record, stream time moves to this time, so that windows close and timers fire: milliseconds since
    /// 1970, or a date as text.
    #[schema(nullable = false, value_type = Option<Value>)]
    pub until: Option<Box<RawValue>>,
    /// Changes of the rules to try, such as `{"fraud.rules":{"limit":500,"old":null}}`: for each `rules_topic`, keys
    /// with their new values; `null` deletes a rule. The run is compared with one that has today's rules, so this
    /// excludes `compare_with`.
    #[schema(nullable = false, value_type = Option<Object>)]
    pub rules: Option<Box<RawValue>>,
    /// The text of a script that runs in place of the module of `aggregate` or `stateful`. That module, the sink and
    /// the outputs need not exist, but you must be allowed to upload the module. This excludes `compare_with` and
    /// `rules`.
    #[schema(nullable = false)]
    pub script: Option<String>,
}

/// The result of a dry run of a processor.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessorDryRun {
    /// Number of records that were read.
    pub records_in: u64,
    /// The records for the sink and the outputs. Each has the `topic` that would get it, and the partition and offset
    /// of the record that it was made from. With `compare_with` or `rules`: only those that differ.
    #[schema(value_type = Vec<ReadRecord>)]
    pub rows: Vec<Box<RawValue>>,
    /// Records and timers that failed.
    pub failed: Vec<DryRunFailure>,
    /// How often a record came too late for a window.
    pub dropped_late: u64,
    /// The records that came too late for at least one window; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub late: Vec<DryRunLateRecord>,
    /// The highest stream time of all tasks at the end, in milliseconds since 1970; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stream_time: Option<i64>,
    /// Number of records without a valid time or a group key.
    pub skipped: u64,
    /// Why records are skipped, ignored or late, as the processor would report it; absent if there is nothing to say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
    /// Only with `compare_with` or `rules`: the rows that differ. Of an aggregate, the last rows of each key and window
    /// are compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub differences: Option<Vec<RowDifference>>,
    /// True if the dry run ended early at a limit, such as 32 MiB of results or 100000 events of a stateful module.
    pub truncated: bool,
    /// Only of a stateful module: the state and the timer of each key at the end. Absent in a comparison, and if the
    /// dry run ended early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub state: Option<Vec<StateEntry>>,
    /// The last lines that each module has logged; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<DryRunLogLine>,
}

/// A record that came too late for at least one window in a dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunLateRecord {
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// Its group key.
    pub key: String,
    /// Its event time, in milliseconds since 1970.
    pub time: i64,
}

/// A line that a module has logged in the dry run of a processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunLogLine {
    /// The name of the module.
    pub module: String,
    /// How much it matters.
    pub level: ModuleLogLevel,
    /// The text, cut after 1 KiB.
    pub message: String,
}

/// A row that two documents write differently.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RowDifference {
    /// The row of the document; absent if it writes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<ReadRecord>)]
    pub row: Option<Box<RawValue>>,
    /// The row of `compare_with`, or with today's rules; absent if it writes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<ReadRecord>)]
    pub compared: Option<Box<RawValue>>,
}

/// A record or a timer that failed in a dry run. A timer has the place of the last record that was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunFailure {
    /// Its topic; absent at a node of an older version.
    #[serde(default)]
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// Its group key; absent if it failed in a step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<String>,
    /// Only if a timer failed: its time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timer: Option<i64>,
    /// The error.
    pub reason: String,
    /// Only if the module was not called, because an earlier call had used up its time or its memory: the error of that
    /// call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stopped_by: Option<String>,
}
