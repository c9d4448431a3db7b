//! What the broker knows besides records: nodes, topics with their settings and partitions, modules, processors,
//! webhooks, the declarations of SQL, schemas, what is in the object store, the cluster's identity, producer ids. A
//! deterministic state machine: a [`Command`] changes the [`Image`], and the same commands give the same image
//! everywhere.
//!
//! Commands and their results have a serialized form ([`Command::to_bytes`], [`encode_result`]). Not here: I/O, clocks,
//! random numbers, and how an image is stored.

mod accepted_warnings;
mod apply;
mod command;
mod cycle;
mod image;
mod inlet;
mod migration;
mod mirror;
mod nodes;
mod operator;
mod pinned;
mod processor;
mod project;
mod readers;
mod rebalance;
mod rebalance_plan;
mod rebuild;
mod refusal;
mod registry;
mod registry_change;
mod replicas;
mod restore_mismatch;
mod restored_topic;
mod results;
mod serialized;
mod sql;
mod state;
mod store;
mod store_health;
mod stored;
mod topics;
mod trial;
mod upkeep;
mod uses;
mod versions;
mod webhook;

pub use accepted_warnings::{AcceptedOfProcessor, AcceptedWarnings, Occurrence};
pub use command::{Applied, Command};
pub use cycle::{Cycle, find_cycle};
pub use image::{Image, ModuleImage, ModuleVersionImage, ProcessorImage, TopicImage};
pub use inlet::{InletImage, InletLogin};
pub use levada_replication::{PartitionImage, Stage};
pub use migration::{Migration, MigrationStep, Migrations};
pub use mirror::{
    MirrorChange, MirrorDoubt, MirrorHistory, MirrorImage, MirrorPassword, MirrorSpec, MirrorTableState, MirroredTable,
};
pub use nodes::{NodeRefusal, Registration};
pub use operator::{
    Clock, EmitSpec, KeyPointers, OperatorKind, OperatorSpec, SinkKey, StatefulSpec, WindowShape, WindowSpec,
};
pub use pinned::OutdatedAggregate;
pub use processor::{
    FieldSource, Guarantee, OnError, ProcessorSpec, ProcessorStep, SinkFormat, SourceKey, SourceSpec, SourceTime,
    StartPosition, Then,
};
pub use readers::{ReadPositions, UnreadRecords};
pub use rebalance::{Move, Rebalance, RebalanceChange, RebalanceProgress, RebalanceState};
pub use rebalance_plan::{NodeLoad, PartitionSizes, RebalancePlan};
pub use rebuild::{NewShadow, PublishedRows, Rebuild, RebuildChange, RebuildPhase, RebuiltResult, RebuiltStage};
pub use refusal::Refusal;
pub use registry::{RegistryImage, RegistrySettings, SchemaImage, SubjectImage, VersionImage};
pub use registry_change::{RegistryChange, RegistryRefusal};
pub use restore_mismatch::RestoreMismatch;
pub use restored_topic::{RestoredPartition, RestoredTopicSpec};
pub use results::{Flaw, ResultImage, ResultUpdate, RowChanges, SourceStart};
pub use serialized::{SerializedError, decode_result, encode_result};
pub use sql::{AfterSpec, InputSpec, QuerySpec, SqlSpec, ViewSpec};
pub use state::{ResetImage, Restored, SourcePosition, StateImage, StateLayout};
pub use store::{FinishedBackup, StoreChange, StoreImage};
pub use store_health::{BAD_OBJECTS_MAX, BadObject, HealthChange, ObjectKind, StoreHealth, WholeCheck};
pub use stored::{StoredTopic, TableCommit, TablePosition, TableRow, TierChange, TierEntry, TierRow};
pub use topics::Topics;
pub use trial::{Rollback, TrialImage};
pub use upkeep::REPLICA_SETTINGS;
pub use uses::{ModuleSetting, ModuleUse, module_uses, topic_modules};
pub use versions::VersionNumbers;
pub use webhook::{WebhookBody, WebhookImage, WebhookReplies};
