//! Requests and results of the calls on processors. Not here: what a processor's document says (the metadata).

use levada_api::{AwaitedFix, ProcessorTask, RebuildStatus, RebuiltTable};
use levada_metadata::{QuerySpec, StartPosition};
use levada_model::{
    Offset, PartitionIndex, Principal, ProcessorName, Record, Timestamp, TopicName, Warning, WarningCode,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug)]
pub struct ProcessorInfo {
    pub name: ProcessorName,
    /// The principal whose permissions it has: the one that created it, unless an operator has named another.
    pub owner: Principal,
    /// Counts its documents from 1.
    pub version: u64,
    /// The processor's definition as JSON text.
    pub document: String,
    /// The persistent query of which it is a stage.
    pub query: Option<QuerySpec>,
    /// Whether that query is a materialized view.
    pub is_view: bool,
    /// The rebuild of that query that runs, or that has failed.
    pub rebuild: Option<RebuildStatus>,
    /// The fix that a failed processor waits for, if it then continues without a resume.
    pub waits_for: Option<AwaitedFix>,
    /// What the last rebuild has changed, if the processor writes a table.
    pub last_rebuild: Option<RebuiltTable>,
    pub state: ProcessorState,
    /// What needs attention although it runs.
    pub warnings: Vec<Warning>,
    /// What the readers of its result are told, also because of earlier processors. `warnings` may have some of the
    /// same causes.
    pub result_warnings: Vec<Warning>,
    /// One task for each source partition, then one for each partition of the repartitioned records. The list is empty
    /// while the positions are being loaded. Tasks report only what is committed and can be read.
    pub tasks: Vec<ProcessorTask>,
}

/// The part of a [`ProcessorInfo`] that the metric samples need.
#[derive(Debug)]
pub struct ProcessorProgress {
    pub name: ProcessorName,
    pub state: ProcessorState,
    /// Records that were read from the sources. The sum over all tasks would count repartitioned records twice.
    pub records_in: u64,
    /// The processor's tasks, as in [`ProcessorInfo::tasks`].
    pub tasks: Vec<ProcessorTask>,
}

/// The state of a processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessorState {
    Running,
    /// An operator paused it.
    Paused,
    /// The processor stopped because of an error, or for as long as its owner lacks a permission.
    Failed {
        reason: String,
        /// The record that failed, if it is one.
        at: Option<Box<FailedRecord>>,
    },
}

/// The record because of which a processor stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRecord {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The timestamp and the record, or `None` if the stored batch cannot be read.
    pub record: Option<(Timestamp, Record)>,
}

/// Why a task waits, as nodes report it to each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessorWaiting {
    pub(crate) reason: String,
    /// The record that is retried, if it is one.
    pub(crate) offset: Option<Offset>,
    /// The number of attempts for it.
    pub(crate) attempts: Option<u32>,
}

impl ProcessorWaiting {
    /// Creates a wait whose cause is not a record.
    pub(crate) fn because(reason: String) -> Self {
        Self { reason, offset: None, attempts: None }
    }
}

/// New positions for a processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessorReset {
    /// Where it begins.
    pub start: StartPosition,
    /// Whether the call only returns the positions.
    pub dry_run: bool,
}

/// The result of a reset, or of its preview.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetOutcome {
    /// The partitions of the sources, with their new positions.
    pub tasks: Vec<ProcessorTask>,
    /// The accumulators that the reset discards.
    pub discarded_entries: u64,
    /// What is wrong with the result of a query afterwards.
    pub warnings: Vec<Warning>,
}

impl ProcessorInfo {
    /// Returns the processor's own warnings as one string.
    pub fn warning(&self) -> Option<String> {
        Warning::join(&self.warnings)
    }

    /// The warnings of its result whose causes are not among `shown`, which are warnings of its own stages.
    pub fn further_warnings<'a>(&'a self, shown: &'a [Warning]) -> impl Iterator<Item = &'a Warning> {
        self.result_warnings.iter().filter(|warning| {
            let is_inherited = warning.subject.as_ref().is_some_and(|subject| subject.origin.is_some());
            // The warning about a restore only refers to that of the processor.
            let has_cause = |own: &Warning| own.cause == warning.cause || own.code == WarningCode::Restored;
            is_inherited || !shown.iter().any(|own| own.code == warning.code && has_cause(own))
        })
    }
}
