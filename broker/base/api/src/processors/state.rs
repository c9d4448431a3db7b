//! The state of processors, and changes of their positions.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::ProcessorDocument;
use super::{RebuildStatus, RebuiltTable};
use crate::WarningDetail;
use crate::forecast::Forecast;
use crate::record_schema::ReadRecord;
use crate::word::words;

/// A page of processors, ordered by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessorList {
    /// The processors.
    pub processors: Vec<Processor>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A processor: a stream processing job that runs inside the broker.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Processor {
    /// The processor's name.
    pub name: String,
    /// The principal with whose permissions the processor runs. Initially, this is its creator.
    pub owner: String,
    /// The version of the processor's definition, starting at 1.
    pub version: u64,
    /// The processor's definition, exactly as it was submitted.
    #[schema(value_type = ProcessorDocument)]
    pub document: Box<RawValue>,
    /// The persistent query of which this processor is a stage; absent if a user stored the definition directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<ProcessorQuery>,
    /// The running or failed rebuild of the processor's query; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<RebuildStatus>,
    /// What the last rebuild changed, if the processor writes a table that you may describe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_rebuild: Option<RebuiltTable>,
    /// The processor's state.
    pub state: ProcessorState,
    /// Why the processor failed; absent in other states.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<ProcessorFailure>,
    /// What needs attention although the processor runs, such as skipped records with their cause, or state near the
    /// memory limit; absent if nothing does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The part of `warning` that describes an inconsistency left by a restore, and its remedy; absent if there is
    /// none. Read it before you resume the processor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_warning: Option<String>,
    /// True if a restore paused the processor, and no user has paused or resumed it since; absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused_by_restore: bool,
    /// Messages about late, skipped, failed and lost records that are missing from the result, but that `warning` does
    /// not mention because they are few, old, or belong to upstream processors. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings in `warning` and `omissions`, each with its code. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// One task per source partition; empty while the processor loads its positions. A processor that repartitions its
    /// records also has one task per partition of its internal topic `__processor.NAME.groups`. Those tasks hold the
    /// windows.
    pub tasks: Vec<ProcessorTask>,
    /// Estimated time until the processor has no lag, at current throughput: 0 if it is keeping up, null if it will
    /// never catch up. See `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub catch_up_ms: Option<u64>,
    /// Estimated time until retention can first delete records that the processor has not read, at current throughput;
    /// null if never. See `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub loss_in_ms: Option<u64>,
    /// Whether `catch_up_ms` and `loss_in_ms` are known, and what they mean.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<Forecast>,
}

/// A persistent query. Pausing, resuming, resetting or deleting one of its stages affects all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorQuery {
    /// The query's SQL statement.
    pub statement: String,
    /// The query's processors, in the order in which rows flow through them. The last one has the query's name.
    pub stages: Vec<String>,
    /// The streams, tables and views that the query reads.
    pub reads: Vec<String>,
    /// The stream or table that the query writes.
    pub writes: String,
    /// True if the query is a materialized view; absent otherwise. The processor's definition then contains only the
    /// sources and the sink.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub materialized: bool,
}

words! {
    /// The state of a processor.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum ProcessorState {
        /// The processor is running.
        Running = "running",
        /// A user paused the processor.
        Paused = "paused",
        /// The processor stopped because of an error.
        Failed = "failed",
    }
}

/// Why a processor stopped.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessorFailure {
    /// The error.
    pub reason: String,
    /// What the processor is waiting for. Present only if it will continue by itself, without being resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<AwaitedFix>,
    /// The topic of the record, if a record caused the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The partition of the record that caused the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The offset of the record that caused the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The record that caused the error, if it can be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ReadRecord>)]
    pub record: Option<Box<RawValue>>,
}

/// What a failed processor waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AwaitedFix {
    /// The owner must regain a permission, or the processor needs another owner.
    Owner,
    /// A rule in a rules topic needs another value.
    Rules,
}

/// A task: a partition that a processor reads, with its position and statistics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorTask {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset to process next.
    pub position: u64,
    /// Number of offsets up to the end of the partition, excluding deleted offsets. It is one higher while the task's
    /// stream time is held back, or while closed windows have yet to emit their rows.
    pub lag: u64,
    /// The highest timestamp that the task has read, in milliseconds since 1970.
    #[schema(required = true)]
    pub stream_time: Option<i64>,
    /// How often a record came too late for a window; 0 without windows.
    pub dropped_late: u64,
    /// Number of records that arrived too late for `stateful.sorted`. The module received them, but possibly out of
    /// order.
    #[serde(default)]
    #[schema(required = true)]
    pub unsorted: u64,
    /// Number of skipped records.
    pub skipped: u64,
    /// Number of records without a number at the pointer of `sum`, `min`, `max` or `avg`. They do not change the value.
    pub not_numbers: u64,
    /// How often a SQL expression failed and returned NULL. The processor's `warning` gives the causes.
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
    /// Number of accumulators in the task's state: one per window, or one per key without windows.
    pub state_entries: u64,
    /// The memory that the task's state uses.
    pub state_bytes: u64,
    /// The additional memory that the evicted part of the state would need. Because of the memory limit, that part
    /// exists only in the state file.
    pub evicted_bytes: u64,
    /// The size of the task's state file on disk; 0 if it has none.
    #[serde(default)]
    #[schema(required = true)]
    pub file_bytes: u64,
    /// How many bytes of the changelog the task read when it last started. With a state file or a standby, it reads
    /// only the end of the changelog.
    #[serde(default)]
    #[schema(required = true)]
    pub restored_bytes: u64,
    /// The other nodes that keep a standby copy of the task's state, for fast failover. A changelog of up to 16 MiB
    /// needs no standby.
    #[serde(default)]
    #[schema(required = true)]
    pub standbys: Vec<TaskStandby>,
    /// Why the task is currently blocked; null if it is not. The processor still counts as running.
    #[schema(required = true)]
    pub waiting: Option<TaskWaiting>,
}

/// A standby: a copy of a task's state on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskStandby {
    /// The node.
    pub node: u32,
    /// Approximately how many bytes of the changelog the standby has not read yet; 0 if it has caught up.
    pub lag_bytes: u64,
}

/// Why a task is currently blocked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskWaiting {
    /// The reason.
    pub reason: String,
    /// The offset of the record that is being retried, if a record is the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// Number of attempts so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
}

/// A request to reset the position of a paused processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"start": "earliest", "dry_run": true}))]
pub struct ResetProcessor {
    /// The new position in each source partition: `earliest`, `latest`, `time:MS`, `time:DATE`, `tail:N` or `offset:N`.
    pub start: String,
    /// If true, the position is not changed.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of resetting a processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorReset {
    /// Whether this was a dry run, which leaves the position unchanged.
    pub dry_run: bool,
    /// Number of accumulators that the reset discards.
    pub discarded_entries: u64,
    /// Warnings about what will be wrong in a persistent query's result after the reset, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The tasks with their new positions. `lag` says how much they will read.
    pub tasks: Vec<ProcessorTask>,
}
