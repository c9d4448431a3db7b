//! The wire types of the HTTP interface and its error codes, as plain serde types that server and client share.
//!
//! Not here: HTTP itself (no axum), and what the engine does.

#![warn(missing_docs)]
#![cfg_attr(
    not(feature = "openapi"),
    expect(unused_imports, reason = "some types are only named in the descriptions of others")
)]

#[cfg(not(feature = "openapi"))]
extern crate levada_no_openapi as utoipa;

mod access;
mod cluster;
mod error;
mod forecast;
mod groups;
mod inlets;
mod login;
pub mod media;
mod mirrors;
mod modules;
#[cfg(feature = "openapi")]
mod openapi;
mod problem;
mod processors;
mod queues;
mod rebalance;
mod record_answer;
mod record_in;
mod record_out;
mod record_query;
mod record_schema;
mod redrive;
pub mod registry;
mod samples;
mod schema_dry_run;
mod sql;
mod store;
pub mod strict;
mod ticket;
mod time;
mod topics;
mod traffic;
mod transactions;
mod warning;
mod word;
mod ws;

pub use access::{
    AlterPrincipal, AlterQuotas, ChangeGrants, ChangedGrants, Grant, GrantList, OperationWord, PatternWord,
    PresetGrant, PresetWord, Principal, PrincipalList, QuotaList, Quotas, ResourceWord, SetProcessorOwner,
    StorageQuota, StorageQuotas,
};
pub use cluster::{
    BrokenLink, ChangedPartitions, ClockSkew, Cluster, DiskState, ElectLeaders, HealthReport, HealthStatus, Node,
    NodeDisk, NodeInvitation, PartitionCounts, PartitionReplicas, ReassignPartition,
};
pub use error::{Effect, ErrorCode};
pub use forecast::{Forecast, ForecastState};
pub use groups::{
    AssignorConfig, AssignorFallback, AssignorWord, ClassicGroup, CommitGroup, CommittedGroup, DeadLetters,
    GroupDescription, GroupGap, GroupHeartbeat, GroupLag, GroupList, GroupMember, GroupOffset, GroupOffsets,
    GroupPartition, GroupPlace, GroupRecords, GroupStart, GroupState, GroupSummary, JoinGroup, JoinedGroup,
    MemberState, OffsetPlace, OffsetReset, ReadGroup, RefusedCommit, RejectRecords, ResetCause, SetGroupAssignor,
    SetGroupOffset, SetGroupOffsets, SetGroupOffsetsResult, UncommittedLag,
};
pub use inlets::{
    Inlet, InletChallenge, InletCounts, InletDecoder, InletDeliveries, InletDelivery, InletHealth, InletList,
    InletSignature, PutInlet, SignatureEncoding, SignatureHash,
};
pub use login::{
    CreateSession, CreateToken, CreatedToken, LoginCode, LoginInfo, LoginWarning, LoginWarningCode, RotateToken,
    SecretText, Token, TokenList, Whoami,
};
pub use mirrors::{
    DeletedMirror, FindingSeverity, Mirror, MirrorColumn, MirrorCopy, MirrorFinding, MirrorList, MirrorState,
    MirrorStatus, MirrorTable, MirrorTableState, PutMirror,
};
pub use modules::{
    AlterModule, DryRunDifference, DryRunFault, DryRunGroup, DryRunMember, DryRunModule, DryRunOutput, DryRunSide,
    DryRunStoredRecord, DryRunTopic, DryRunVerdict, Module, ModuleDryRun, ModuleList, ModuleLog, ModuleLogLevel,
    ModuleLogLine, ModuleStats, ModuleTemplate, ModuleTemplateList, ModuleTimeLimits, ModuleTrial, ModuleUse,
    ModuleUseKind, ModuleVersion, PutModule, TrialState, VerdictWord, WitFile, WitPackage, WorldWord,
};
pub use problem::{FieldError, Members, Problem, echo};
pub use processors::{
    AfterSteps, AwaitedFix, CallStep, ClockWord, CountAggregate, DryRunFailure, DryRunLateRecord, DryRunLogLine,
    DryRunProcessor, EmitWord, ExplainedModule, ExplainedRecord, FilterStep, FurtherCall, GroupBy, GuaranteeWord,
    HoppingWindow, JoinKindWord, JoinSide, JsonField, JsonKey, KeyFormatWord, KeyWord, LateRecords, MapStep, OnError,
    Pointers, Processor, ProcessorAggregate, ProcessorDocument, ProcessorDryRun, ProcessorFailure, ProcessorInput,
    ProcessorJoin, ProcessorList, ProcessorLog, ProcessorLogLine, ProcessorOutput, ProcessorOver, ProcessorQuery,
    ProcessorRank, ProcessorReset, ProcessorRow, ProcessorSink, ProcessorSource, ProcessorState, ProcessorStateful,
    ProcessorStep, ProcessorTable, ProcessorTask, ProcessorTime, ProcessorWindow, RebuildPhase, RebuildStatus,
    RebuiltTable, RecordPartWord, RecordWord, ResetProcessor, RowDifference, RowFormat, RowKindWord, RulesByTopic,
    SelectStep, SessionWindow, SinkFormatWord, SinkKeyWord, SinkRow, SinkSchema, SlidingWindow, SqlAggregate,
    StateEntry, StatePage, TaskStandby, TaskWaiting, ThenWord, TransformStep, TumblingWindow, ValueFormatWord,
    WindowBoundWord, WindowExplanation,
};
pub use queues::{
    Acknowledge, Acknowledged, PutQueue, PutWebhook, Queue, QueueList, QueuePartition, Receive, ReceivedRecords,
    RefusedReceipt, ResetQueue, TransactionAccept, Webhook, WebhookBodyWord, WebhookFailure,
};
pub use rebalance::{
    BeginRebalance, NodeLoad, PartitionMove, PlannedNode, Rebalance, RebalancePlan, RebalanceProgress, RebalanceState,
};
pub use record_answer::{
    LineAnswer, Offsets, PartitionOffset, Placed, Placement, ProduceAnswer, Producer, ProducerRequest, RawAnswer,
};
pub use record_in::{
    InvalidRecords, PartSchema, RecordIn, parse_execute, parse_record, parse_record_list, parse_records,
};
pub use record_out::{DecodedPart, RecordOut, Rendering, ValueForm, write_member, write_pair};
pub use record_query::{AcksWord, FormatWord, IsolationWord, ResultsWord, UnknownWord};
pub use record_schema::{
    Aborted, ExecuteBody, ExecuteRecord, Gap, GapCause, GroupRecord, PartitionRecords, ProduceBody, ProduceRecord,
    QueueRecord, ReadRecord, TopicRecords,
};
pub use redrive::{Redrive, RedriveOutcome, RedriveRange, RedriveReport, RedriveResult};
pub use samples::{
    BrokerSample, ClusterSample, GroupSample, NodeSample, OmittedSamples, ProcessorSample, Sample, SampleList,
    TopicSample,
};
pub use schema_dry_run::{DryRunSchema, SchemaBreak, SchemaBreakKind, SchemaDryRun};
pub use sql::{
    ApplySql, Assumed, AssumedSchema, AssumedTopic, BEARER_WARNING, BearerLine, ChangeAction, Fate, LiveClock,
    LiveCosts, PlannedChange, Projects, RunningQuery, RunningQueryList, SqlChange, SqlChunk, SqlColumn, SqlColumns,
    SqlDone, SqlFile, SqlKind, SqlLine, SqlLineFields, SqlLineType, SqlPlan, SqlRequest, SqlResult, SqlVersion,
    cell_text, csv_cell,
};
pub use store::{
    Backup, BackupList, BadObject, BehindPartition, FailedUpload, IcebergTable, ObjectKind, RestoreTopic,
    RestoredOffsets, RestoredTopic, SavedOffset, Store, StoreCheck, StoreState, StoreTotals, StoredBackup, Tier,
};
pub use ticket::{CreateTicket, CreateTicketQuery, CreateTicketWrite, CreatedTicket, NamedQuery, TicketWarning};
pub use time::{read_time, timestamp_note};
pub use topics::{
    AlterTopic, CompactedPartition, CompactedTopic, Compaction, CompactionError, CreateTopic, LostOffsets, Partition,
    PartitionState, PartitionerFallbacks, RejectedWrites, Topic, TopicList, TopicSetting, TopicSettingList,
    TopicSummary, TopicTotals, TruncateBefore, TruncateTopic, TruncatedPartition, TruncatedTopic, Uncompacted,
    WaitingFor,
};
pub use traffic::{Reader, ReaderKind, ReaderList, TopicVolume};
pub use transactions::{
    BeginTransaction, BegunTransaction, ExecuteIn, ExecutedRecord, ExecutedTransaction, OpenTransaction,
    PendingOffsets, TransactionList, TransactionOffsets, TransactionState,
};
pub use warning::WarningDetail;
pub use ws::{
    Authenticate, BadFrame, ClientFrame, Credit, FrameId, Produce, ServerFrame, SkipCause, StreamFilter, StreamForm,
    StreamGap, StreamMember, StreamOf, StreamQueue, StreamStart, Subscribe, WsLimits, read_frame,
};
