//! The state of processors, and changes of their positions.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::ProcessorDocument;
use super::{RebuildStatus, RebuiltTable};
use crate::WarningDetail;
use crate::forecast::Forecast;
use crate::record_schema::ReadRecord;

/// A page of processors, by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessorList {
    /// The processors.
    pub processors: Vec<Processor>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A processor.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Processor {
    /// Its name.
    pub name: String,
    /// The principal with whose permissions it runs: at first the one who created it.
    pub owner: String,
    /// The version of its document, from 1.
    pub version: u64,
    /// The document, unchanged.
    #[schema(value_type = ProcessorDocument)]
    pub document: Box<RawValue>,
    /// The persistent query of which it is a stage; absent if a user has stored the document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub query: Option<ProcessorQuery>,
    /// The rebuild of its query that runs, or that has failed; absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rebuild: Option<RebuildStatus>,
    /// What its last rebuild has changed, if it writes a table that you may describe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub last_rebuild: Option<RebuiltTable>,
    /// Its state.
    pub state: ProcessorState,
    /// Why it failed; absent in other states.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub failure: Option<ProcessorFailure>,
    /// What needs attention although the processor runs, such as skipped records with their cause, or state near the
    /// memory limit; absent if nothing does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
    /// The part of `warning` that says what a restore has left wrong, and the remedy; absent if the processor fits.
    /// Read it before you resume the processor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub restore_warning: Option<String>,
    /// Whether a restore has paused it, and no user has paused or resumed it since; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused_by_restore: bool,
    /// Sentences about late, skipped, failed and lost records that its result lacks, and that `warning` does not name:
    /// few or old ones, and those of earlier processors. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings of `warning` and `omissions`, each with its code. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// One for each partition of its sources; empty while its positions are loaded. If it regroups its records, also
    /// one for each partition of its internal topic `__processor.NAME.groups`: these have the windows.
    pub tasks: Vec<ProcessorTask>,
    /// When its lag is gone at the present rates: 0 if it keeps up, null if never. See `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub catch_up_ms: Option<u64>,
    /// When retention can first remove records that it has not read, at the present rates; null if never. See
    /// `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub loss_in_ms: Option<u64>,
    /// Whether these two are known, and what they mean; absent at a node of an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub forecast: Option<Forecast>,
}

/// A persistent query. A pause, a resume, a reset or a deletion of one stage applies to all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorQuery {
    /// Its statement, in SQL.
    pub statement: String,
    /// Its processors, in the order in which rows pass them. The last one has the name of the query.
    pub stages: Vec<String>,
    /// The streams, tables and views that it reads.
    pub reads: Vec<String>,
    /// The stream or table that it writes.
    pub writes: String,
    /// Whether it is a materialized view; absent if it is not. Its document then has only the sources and the sink.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub materialized: bool,
}

/// The state of a processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProcessorState {
    /// It is running.
    Running,
    /// A user paused it.
    Paused,
    /// It stopped because of an error.
    Failed,
}

/// Why a processor stopped.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessorFailure {
    /// The error.
    pub reason: String,
    /// Only if the processor continues without a resume: what it waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waits_for: Option<AwaitedFix>,
    /// The topic of the record, if a record caused the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<String>,
    /// Its partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// Its offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// The record, if it can be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<ReadRecord>)]
    pub record: Option<Box<RawValue>>,
}

/// What a failed processor waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AwaitedFix {
    /// Its owner needs a permission again, or the processor needs another owner.
    Owner,
    /// A rule in a rules topic needs another value.
    Rules,
}

/// A partition that a processor reads, with its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorTask {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset to process next.
    pub position: u64,
    /// Number of offsets up to the end, without deleted ones. One more while its stream time is held back, or closed
    /// windows wait for their rows.
    pub lag: u64,
    /// The highest timestamp of its records so far, in milliseconds since 1970.
    #[schema(required = true)]
    pub stream_time: Option<i64>,
    /// How often a record came too late for a window; 0 without windows.
    pub dropped_late: u64,
    /// Number of records that came too late for `stateful.sorted`. The module got them, but perhaps after later ones.
    #[serde(default)]
    #[schema(required = true)]
    pub unsorted: u64,
    /// Number of skipped records.
    pub skipped: u64,
    /// Number of records without a number at the pointer of `sum`, `min`, `max` or `avg`. They do not change the value.
    pub not_numbers: u64,
    /// How often an expression of SQL failed and gave NULL. The processor's `warning` names the causes.
    #[serde(default)]
    #[schema(required = true)]
    pub failed_expressions: u64,
    /// Number of offsets that were deleted or damaged before they were processed.
    pub lost: u64,
    /// Number of failed records.
    pub errors: u64,
    /// Number of records that were read.
    pub records_in: u64,
    /// Number of records that were written.
    pub records_out: u64,
    /// For each step, the number of records that it passed on; empty for a partition of the internal topic.
    pub steps_out: Vec<u64>,
    /// Number of accumulators in its state: one for each window, or for each key without windows.
    pub state_entries: u64,
    /// The memory of its state.
    pub state_bytes: u64,
    /// The memory that the rest of its state would need, which is only in its state file because of the memory limit.
    pub evicted_bytes: u64,
    /// The size of its state file on the disk; 0 without one.
    #[serde(default)]
    #[schema(required = true)]
    pub file_bytes: u64,
    /// The bytes of the change log that its last start has read. With a state file or a standby, that is only the end
    /// of the log.
    #[serde(default)]
    #[schema(required = true)]
    pub restored_bytes: u64,
    /// The other nodes that keep a copy of its state, so that it continues there quickly. A change log of up to 16 MiB
    /// needs none.
    #[serde(default)]
    #[schema(required = true)]
    pub standbys: Vec<TaskStandby>,
    /// Why it cannot continue now; null if it can. The processor is still running.
    #[schema(required = true)]
    pub waiting: Option<TaskWaiting>,
}

/// A copy of a task's state on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskStandby {
    /// The node.
    pub node: u32,
    /// About how many bytes of the change log it has not read yet; 0 if it has read all.
    pub lag_bytes: u64,
}

/// Why a task cannot continue now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskWaiting {
    /// The reason.
    pub reason: String,
    /// The record that is tried again, if a record is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// Number of attempts so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub attempts: Option<u32>,
}

/// The new position of a paused processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"start": "earliest", "dry_run": true}))]
pub struct ResetProcessor {
    /// `earliest`, `latest`, `time:MS`, `time:DATE`, `tail:N` or `offset:N`, in each partition of its sources.
    pub start: String,
    /// If true, the position is not changed.
    #[serde(default)]
    pub dry_run: bool,
}

/// The positions of a processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorReset {
    /// Whether the position was not changed.
    pub dry_run: bool,
    /// Number of accumulators that the reset discards.
    pub discarded_entries: u64,
    /// What is wrong with the result of a persistent query after the reset, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The tasks with their new positions. `lag` says how much they will read.
    pub tasks: Vec<ProcessorTask>,
}

impl ProcessorState {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Failed => "failed",
        }
    }
}
