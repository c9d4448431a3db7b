//! The engine of one node: topics, records, consumer groups, queues, transactions and modules.
//!
//! Every call names its [`Principal`](levada_model::Principal) and checks its permissions. Plain reports are types of
//! `levada_api`. Not here: HTTP, WebAssembly (modules are called through the traits of `levada_extension`), and
//! processors (a [`Service`] above the engine).
//!
//! The other crates of its layer are below it, and the engine exports what its users need of them:
//!
//! - `levada_running_coordinators`: groups, queues and transactions.
//! - `levada_reads`: the reads of records.
//! - `levada_node_context`: what all parts share. It holds the running topics (`levada_topic_catalog`), the loaded
//!   modules (`levada_module_registry`), the compiled schemas (`levada_schema_registry`), and logins and quotas
//!   (`levada_access_control`).
//! - `levada_engine_errors`: the errors.
//!
//! Each group of modules uses only the groups above it. A good place to start is `calls`: every call of [`Engine`]
//! begins there.

// The data directory at a start, and this node's part in the control of the cluster.
mod cluster;
mod start;

// Topics, their schemas, and storing records.
mod registry;
mod topics;
mod write;

// What runs without a call.
mod background;

// The seam to the services, and the changes of modules, which the services check.
mod module_changes;
mod services;

// The engine as a whole, and its calls.
mod calls;
mod engine;
mod restore;

#[cfg(test)]
mod tests;

pub use background::compaction::{CompactedPartition, CompactedTopic, CompactionFailure, PartitionCompaction};
pub use background::tier::{Repair, RepairError, UploadTarget, Uploader};
pub use calls::{
    AppendedRecord, FoundSchema, InvalidCause, InvalidRecord, Issued, NewToken, OwnAccess, PendingRecord,
    SettingsChange, StorePlan, StorePlanner, TicketScope, TokenInfo, ValidProduced, ValidRecordsError, Versions,
};
pub use cluster::{
    ClusterDescription, Election, ElectionOutcome, NodeDescription, OutOfService, PartitionReplicas,
    RebalanceDescription,
};
pub use engine::{Activity, Engine, EngineOptions, Health, Stats, TopicStats};
pub use levada_access_control::{
    AccessCheck, AccessOptions, CountedConnection, LoginMode, Meter, NoPermit, Permit, PermitPool, Presented,
    RecentLogin, new_operator_token, random,
};
pub use levada_converter::{Input, Message, Origin as JsonOrigin, Schema, SchemaKey, Shape, Strictness, Wanted};
pub use levada_coordinator::{
    Acknowledgement, AssignmentEpoch, AssignorFallback, ClassicJoin, ClassicJoined, ClassicProtocol, Committed,
    ConsumerAction, ConsumerAssignment, ConsumerHeartbeat, Generation, GroupState, GroupSummary, KafkaCaller,
    KafkaCommit, KafkaGroup, KafkaMember, KafkaMemberError, KafkaOffsets, KafkaSubscription, KafkaTransaction,
    MemberState, Producer, QueueScope, RangeAcknowledgements, Reading, ReadingOrigin, ShareAssignment, ShareHeartbeat,
    ShareMember, Start as GroupStart, TRANSACTION_TIMEOUT_MS_CEILING, TransactionHandle, TransactionOutcome,
    TransactionState, TransactionView, TransactionalIdView,
};
pub use levada_engine_errors::{
    AccessError, AdminError, CloseError, ClusterCause, ClusterError, ColdReadError, FetchError, FilteredAt,
    GroupCommitted, GroupError, KafkaProduceError, KafkaReadError, ModuleError, OpenError, ProduceError, QueueError,
    RecordFault, RedriveError, RedriveFailure, RegistryError, SharePartitionError, StoreError, TopicError,
    TransactionError,
};
pub use levada_extension::TopicPartition;
pub use levada_membership::{ClusterOptions, NodeFailure, NotInSync, RecoveredCluster, RecoveryLosses};
pub use levada_metadata::{
    ModuleUse, Move, NodeRefusal, RebalancePlan, RebalanceProgress, RebalanceState, RegistryRefusal, RegistrySettings,
    SchemaImage, StartPosition,
};
pub use levada_node_context::{DiskReport, EngineStore, Watermarks};
pub use levada_partition::{
    Conflicts, Durations, FenceError, Isolation, PartitionError, PartitionUnavailable, SyncStats,
};
pub use levada_peers::{
    JOIN_SECRET_CALLS, PeerCall, PeerError, PeerFuture, PeerMessage, PeerRejection, PeerTls, Peers, REDEEM_CALL,
    STANDING_CALL, TLS_CALL_PREFIX,
};
pub use levada_reads::{
    FetchRequest, Fetched, FetchedRecords, Filtered, FoundOffset, KafkaFetch, KafkaFetchPartition, KafkaFetched,
    OffsetQuery, PartitionAddress, Positions, ReadForm, RecordFilter, TopicPart, TopicReader, TopicStart, TopicsReader,
    TopicsStart, UnpackedStart, VolumeRequest,
};
pub use levada_replicas::ReplicationStats;
pub use levada_replication::ClusterTiming;
pub use levada_running_coordinators::{
    Acknowledge, Acquired, AssignorName, CommitWhat, CommittedOffset, DEFAULT_REJECT_REASON, Forecast, GroupActivity,
    GroupCursor, GroupDescription, GroupFetch, GroupFetched, GroupOptions, GroupPart, GroupPosition, GroupSettingError,
    GroupStats, GroupTopic, JoinGroup, KafkaGroupError, Lag, Loss, Membership, OffsetCommit, OpenTransactions,
    OwnWorker, PatternError, PutQueue, Receive, Received, ReceivedPart, RejectRecords, ShareFetch, ShareFetched,
    ShareGroup, ShareOffset, SharePartition, TransactionOffset, TransactionOffsets, new_lock_id, new_member_id,
    select_by_pattern,
};
pub use levada_schema_registry::{
    Decoder, Encoding, NewSchema, Origins, PartEncoding, SchemaCause, SchemaFault, SchemaRun, TableColumns,
    column_takes, keep_stored, value_versions, wanted_by,
};
pub use module_changes::{ModuleInfo, ModuleVersionInfo, ModuleWarning, PutModule, TrialInfo};
pub use registry::FoundVersion;
pub use topics::{
    AlterTopic, CreateTopic, KnownReader, PartitionDescription, TopicDescription, TopicPage, Truncated, stored_readers,
};
pub use write::dead_letters::{InletDoor, Passage, Redrive, RequestLetter};
pub use write::execute::{ExecuteRecord, ExecuteRequest, Executed, ExecutedRecord, TransactionAccept};
pub use write::produce::{
    Accepted, AcceptedBatch, Acks, BatchesRequest, Idempotence, KAFKA_RECORD_ERRORS_MAX, KafkaBatch, Placed,
    ProduceRecord, ProduceRequest, Produced, StoredBatch, TableKeys, WrittenKey,
};

// For a service above the engine: the two ends of its seam, and the types and functions that go with them.
pub use levada_access_control::Access;
pub use levada_module_registry::{
    Emits, Extension, FromModule, LogTrace, ModuleUser, TimeSlice, Trial, config_error, host_error, in_parts, judge,
    judge_each,
};
pub use levada_node_context::{ANSWER_WAIT_MAX, ExpectedCommit};
pub use levada_reads::Sections;
pub use levada_running_coordinators::{Queues, Transactions, highest_reset_epoch, split_reset_epoch, with_reset_epoch};
pub use levada_topic_catalog::{
    AcceptedAppend, KeyLock, PartitionHandle, Topic, TopicState, leader_deadline, refresh_marks,
};
pub use restore::{NewDirectory, NewDirectoryError, NewLog, RestoredLogs};
pub use services::handle::{CommandError, EngineHandle, PreparedSchemas};
pub use services::service::{BackupStep, HeldProcessors, Service};
pub use topics::TopicChanges;
pub use write::dead_letters::{DeadLetterError, DeadLetterTopic, Origin, RecordLocation};
