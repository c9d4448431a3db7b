//! Processors, dry runs, and the logs of modules and processors. They stand above the engine, which does not know them:
//! they use it through an [`EngineHandle`](levada_engine::EngineHandle), and it calls them as a
//! [`Service`](levada_engine::Service).
//!
//! Every call names its [`Principal`](levada_model::Principal) and checks its permissions. A good place to start is
//! `calls`: every call of [`ProcessorService`] begins there.
//!
//! Not here: what a window means (`levada_streams`), how a module runs (the host), and HTTP. The tests of the public
//! calls are in `tests/it`.

// What a processor is.
mod catalog;
mod definition;
mod document;
mod error;
mod fields;
mod kinds;
mod local_tombstones;
mod migrations;
mod parts;
mod range_reads;
mod rules_config;
mod schemas;
mod stats;
mod stored_queries;
mod task_error;
mod types;
mod views;

// What a document does with records.
mod operator;
mod steps;

// A processor that runs: its state, its tasks, and their runner.
mod backups;
mod options;
mod registry;
mod runner;
mod state;
mod status;
mod tasks;

// Changes of processors, and documents that run without tasks.
mod changes;
mod dry_runs;
mod in_memory;
mod rebuild;
mod record_steps;

// The service as a whole, and its calls.
mod calls;
mod node_reports;
mod service;

#[cfg(test)]
mod tests;

pub use catalog::{
    CatalogEntry, Dependency, StoredView, declared_by, dependants, is_same_definition, may_have_views,
    stored_declaration,
};
pub use changes::dependents::{Damage, Dependents, ReaderEffects, SourceChange};
pub use changes::flaws::{flaw_warnings, statement_updates};
pub use changes::migrated_sources::migrated_source;
pub use changes::plans::{gives_same_rows, is_same_plan};
pub use changes::sources::{has_had_records, raised_starts, shortened_warnings};
pub use changes::statements::{StatementChange, create_command};
pub use document::permissions::owner_absence;
pub use document::{START_RULE, decodes_connect_types, named_start, reads_stored, to_spec, to_steps};
pub use dry_runs::{
    CompareWith, DecodedText, DryRun, DryRunInput, DryRunMember, DryRunOutput, DryRunRecord, DryRunReport, DryRunRow,
    DryRunSide, DryRunTopic, Explanation, ProcessorDryRun,
};
pub use error::ProcessorError;
pub use in_memory::{
    CompiledDocument, InputRole, KeptGroups, MemoryRun, RunError, RunMode, RunStep, SharedOperators, SinkRecord,
};
pub use levada_metadata::{
    Clock, EmitSpec, FieldSource, Guarantee, KeyPointers, OnError, OperatorKind, OperatorSpec, ProcessorSpec,
    ProcessorStep, QuerySpec, SinkKey, SourceKey, SourceSpec, SourceTime, SqlSpec, StatefulSpec, Then, WindowShape,
    WindowSpec,
};
pub use levada_streams::{PendingRows, StateEntry, StateQuery};
pub use local_tombstones::{is_local_tombstone, make_local};
pub use options::ProcessorOptions;
pub use rebuild::differences::{Comparison, DifferencePage, Side};
pub use rebuild::effects::{Confirmations, RebuildEffect};
pub use rebuild::start::is_table_topic;
pub use record_steps::{RecordSteps, StepsFailure};
pub use schemas::mismatches::{FieldMismatch, compare_column, compare_field, find_field, mismatches};
pub use schemas::shapes::{fine_times, shape_of, type_of};
pub use schemas::versions::{SchemaVersions, value_mismatches};
pub use service::ProcessorService;
pub use stats::ProcessorStats;
pub use status::repeated_records::{adds_records, repeat_warning};
pub use status::result_warnings::rebuilds::{migrated_rows_warning, old_rows_warning};
pub use status::result_warnings::{Freshness, ResultWarnings};
pub use status::stalls::StallWatch;
pub use status::writers::WriterLag;
pub use steps::routes::RouteReader;
pub use steps::slices::Slices;
pub use steps::stored_records::{ReadSize, StoredRecords};
pub use stored_queries::{column_faults, older_plan_warning};
pub use tasks::mixed_sources::may_reorder_groups;
pub use types::{FailedRecord, ProcessorInfo, ProcessorProgress, ProcessorReset, ProcessorState, ResetOutcome};
pub use views::{FlawedValues, NodeQueries, RowHash, RowHasher, ViewError, ViewFuture, ViewVersion, ViewVersions};
