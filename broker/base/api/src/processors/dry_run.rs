//! Dry runs of processors.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{ProcessorDocument, StateEntry};
use crate::ModuleLogLevel;
use crate::record_schema::ReadRecord;

/// A request to dry-run a processor definition.
#[derive(Clone, Debug, ToSchema)]
pub struct DryRunProcessor {
    /// The processor's definition.
    #[serde(flatten)]
    pub document: ProcessorDocument,
    /// Where to begin in each partition: `earliest` (the default), `latest`, `time:MS`, `time:DATE` or `tail:N`.
    pub from: Option<String>,
    /// Maximum number of records to read, at most 10000. Defaults to 1000.
    #[schema(minimum = 1)]
    pub max_records: Option<u64>,
    /// Another definition to compare with, or `active` for the processor's current definition. Both run on the same
    /// records.
    #[schema(value_type = Option<Value>)]
    pub compare_with: Option<Box<RawValue>>,
    /// The time to which stream time advances after the last record, so that windows close and timers fire. Give
    /// milliseconds since 1970, or a date string.
    #[schema(value_type = Option<Value>)]
    pub until: Option<Box<RawValue>>,
    /// Rule changes to try, such as `{"fraud.rules":{"limit":500,"old":null}}`. For each `rules_topic`, give keys with
    /// their new values; `null` deletes a rule. The run is compared with one that uses the current rules, so you cannot
    /// also set `compare_with`.
    #[schema(value_type = Option<Object>)]
    pub rules: Option<Box<RawValue>>,
    /// The source code of a script to run instead of the module in `aggregate` or `stateful`. That module, the sink and
    /// the outputs need not exist, but you need permission to upload the module. Cannot be combined with `compare_with`
    /// or `rules`.
    pub script: Option<String>,
}

/// The result of a dry run of a processor.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessorDryRun {
    /// Number of records that were read.
    pub records_in: u64,
    /// The records that would be written to the sink and the outputs. Each has its target `topic`, and the partition
    /// and offset of its input record. A key or value that would be stored with a schema has its decoded text, its
    /// schema id and its stored bytes. With `compare_with` or `rules`, only the records that differ.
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
    pub stream_time: Option<i64>,
    /// Number of records that were skipped because they had no valid time or no group key.
    pub skipped: u64,
    /// Why records were skipped, ignored or late, as the running processor would report it; absent if there is no
    /// warning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Only with `compare_with` or `rules`: the rows that differ. For an aggregate, the last row of each key and window
    /// is compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differences: Option<Vec<RowDifference>>,
    /// True if the dry run stopped early at a limit, such as 32 MiB of results or 100000 events for a stateful module.
    pub truncated: bool,
    /// Only for a stateful module: the state and the timer of each key at the end. Absent in a comparison, and if the
    /// dry run ended early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<Vec<StateEntry>>,
    /// The last lines that each module has logged; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<DryRunLogLine>,
    /// The outputs that a stateful module has named, and that the definition lacks; absent if there are none. The
    /// events that named them have failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_outputs: Vec<String>,
}

/// A record that came too late for at least one window in a dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunLateRecord {
    /// The record's topic.
    pub topic: String,
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// The record's group key.
    pub key: String,
    /// The record's event time, in milliseconds since 1970.
    pub time: i64,
}

/// A line that a module has logged in the dry run of a processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunLogLine {
    /// The name of the module.
    pub module: String,
    /// The log level.
    pub level: ModuleLogLevel,
    /// The message, truncated to 1 KiB.
    pub message: String,
}

/// A row that differs between the two compared runs.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RowDifference {
    /// The row from the definition under test; absent if it writes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ReadRecord>)]
    pub row: Option<Box<RawValue>>,
    /// The row from `compare_with`, or from the run with the current rules; absent if that run writes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ReadRecord>)]
    pub compared: Option<Box<RawValue>>,
}

/// A record or timer that failed in a dry run. For a timer, the position is that of the last record that was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunFailure {
    /// The record's topic.
    #[serde(default)]
    pub topic: String,
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// The group key; absent if the record failed in a step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Only if a timer failed: its time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<i64>,
    /// The error.
    pub reason: String,
    /// Present only if the module was not called for this record, because an earlier call had exhausted its time or
    /// memory. It holds the error of that call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<String>,
}
