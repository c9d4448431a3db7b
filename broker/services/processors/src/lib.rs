//! Processors, dry runs, and the logs of modules and processors. They stand above the engine, which does not know them: they use
//! it through an [`EngineHandle`](levada_engine::EngineHandle), and it calls them as a [`Service`](levada_engine::Service).
//!
//! Every call names its [`Principal`](levada_model::Principal) and checks its permissions. A good place to start is `calls`: every
//! call of [`ProcessorService`] begins there.
//!
//! Not here: what a window means (`levada_streams`), how a module runs (the host), and HTTP. The tests of the public calls are in
//! `broker/engine/engine/tests/it`, where they share the simulated disks and clusters of the engine's tests.

mod calls;
mod document;
mod dry_runs;
mod error;
mod node_reports;
mod processors;
mod service;
mod stats;

#[cfg(test)]
mod tests;

pub use document::{START_RULE, named_start, to_spec};
pub use dry_runs::{
    CompareWith, DryRun, DryRunInput, DryRunMember, DryRunOutput, DryRunRecord, DryRunReport, DryRunRow, DryRunSide,
    DryRunTopic, ExplainedRecord, Explanation, ProcessorDryRun,
};
pub use error::ProcessorError;
pub use levada_metadata::{
    AggregateSpec, AggregationSpec, EmitSpec, FieldSource, Guarantee, KeyPointers, OnError, ProcessorSpec,
    ProcessorStep, QuerySpec, SinkKey, SourceSpec, SqlSpec, Then, WindowShape, WindowSpec,
};
pub use levada_streams::{StateEntry, StateQuery};
pub use processors::{
    FailedRecord, Freshness, InputRole, MemoryRun, Omission, PendingRows, ProcessorInfo, ProcessorReset,
    ProcessorState, ProcessorTask, ProcessorWaiting, ReadSize, ResetOutcome, RunError, RunMode, RunStep, SinkRecord,
    Slices, StatementChange, StoredRecords, WriterLag,
};
pub use service::ProcessorService;
pub use stats::ProcessorStats;
