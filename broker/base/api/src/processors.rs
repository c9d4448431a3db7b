//! Processors: their definitions, state, state queries, resets and dry runs.

mod aggregation;
mod document;
mod dry_run;
mod joins;
mod queries;
mod rebuilds;
mod relations;
mod rows;
mod state;
mod stateful;

pub use aggregation::{
    CountAggregate, EmitWord, GroupBy, HoppingWindow, JsonField, JsonKey, KeyWord, LateRecords, Pointers,
    ProcessorAggregate, ProcessorWindow, RecordPartWord, SessionWindow, SinkKeyWord, SlidingWindow, TumblingWindow,
};
pub use document::{
    FilterStep, GuaranteeWord, MapStep, OnError, ProcessorDocument, ProcessorSink, ProcessorSource, ProcessorStep,
    ProcessorTime, RecordWord, RulesByTopic, SinkFormatWord, ThenWord, TransformStep,
};
pub use dry_run::{DryRunFailure, DryRunLateRecord, DryRunLogLine, DryRunProcessor, ProcessorDryRun, RowDifference};
pub use joins::{JoinKindWord, JoinSide, ProcessorJoin, WindowBoundWord};
pub use queries::{
    ExplainedModule, ExplainedRecord, ProcessorLog, ProcessorLogLine, StateEntry, StatePage, WindowExplanation,
};
pub use rebuilds::{RebuildPhase, RebuildStatus, RebuiltTable};
pub use relations::{AfterSteps, ProcessorInput, ProcessorOver, ProcessorRank};
pub use rows::{
    CallStep, FurtherCall, KeyFormatWord, ProcessorRow, ProcessorTable, RowFormat, RowKindWord, SelectStep, SinkRow,
    SinkSchema, SqlAggregate, ValueFormatWord,
};
pub use state::{
    AwaitedFix, Processor, ProcessorFailure, ProcessorList, ProcessorQuery, ProcessorReset, ProcessorState,
    ProcessorTask, ResetProcessor, TaskStandby, TaskWaiting,
};
pub use stateful::{ClockWord, ProcessorOutput, ProcessorStateful};
