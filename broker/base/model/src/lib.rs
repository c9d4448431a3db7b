//! The types that all crates share: names, ids, offsets, records, topic configuration, limits and the clock. Also the readers of
//! times, numbers, JSON and CSV, so that a value has one meaning at every door.
//!
//! Not here: I/O, async code, wire types, and the behaviour of single components.

mod background;
mod backoff;
pub mod base64_bytes;
mod budget;
mod case_folding;
mod clock;
mod cluster_error;
mod config;
mod connect;
pub mod csv;
pub mod dead_letter;
pub mod decimal;
mod ids;
pub mod json;
mod json_test;
mod kafka_settings;
pub mod limits;
mod module;
mod names;
mod permission;
mod principal;
mod rare_warning;
mod rate;
mod receipt;
mod record;
mod reserve;
mod scalar;
mod schema;
mod shared_map;
mod split_mix;
mod table_schema;
mod text;
mod ticket;
mod time;
mod transaction;
pub mod varint;
mod vital;

pub use background::{before_long_step, give_way, give_way_now, in_background, offer_turn, run_briefly, run_while};
pub use backoff::Backoff;
pub use budget::{ByteBudget, HeldBytes};
pub use case_folding::{check_case_folding, folded_chars};
pub use clock::{Clock, ManualClock, SystemClock, TimeRange};
pub use cluster_error::{ClusterCause, ClusterError};
pub use config::{
    CleanupPolicy, Compression, ConfigError, ConfigKey, Durability, OffsetReset, QueueConfig, TableConfig, TierConfig,
    TimestampType, TopicConfig, TopicModule,
};
pub use connect::{ConnectPlaces, ConnectType};
pub use ids::{
    BackupId, BackupIdError, ClusterId, DirectoryId, Incarnation, LeaderEpoch, LockId, NodeId, Offset, PartitionIndex,
    ProducerEpoch, ProducerId, QueueEpoch, RegistrationId, SchemaGuid, SchemaId, Sequence, StoreId, Tick, Timestamp,
    TopicId,
};
pub use json_test::JsonTest;
pub use kafka_settings::KafkaSetting;
pub use module::{ModuleDigest, ModuleDigestError, ModuleWorld};
pub use names::{
    GroupName, InstanceId, MemberId, ModuleName, ModuleRef, NameError, ProcessorName, Subject, TopicName,
    TransactionalId,
};
pub use permission::{DenialCause, Denied, Operation, Resource, ResourceKind};
pub use principal::{CredentialId, CredentialIdError, Login, Principal, RequestSource};
pub use rare_warning::RareWarning;
pub use rate::{Rate, RateMeter};
pub use receipt::{QueueReceipt, ReceiptError};
pub use record::{Header, Record};
pub use reserve::{ShareUse, ShareUsed, check_share, leaves_reserve, share_of, share_of_subject};
pub use scalar::{IntegerError, Number, parse_base64, parse_boolean, parse_integer};
pub use schema::{
    Compatibility, CompatibilityPolicy, DecodedSchemas, RecordPart, RegistryMode, RequiredSchemas, SchemaChoice,
    SchemaReference, SchemaType, WireFormat,
};
pub use shared_map::{SharedEntries, SharedMap};
pub use split_mix::SplitMix;
pub use table_schema::{ColumnType, SchemaError, TableColumn, TableSchema};
pub use text::{BYTE_ORDER_MARK, Unmarked, is_blank};
pub use ticket::{TicketQuery, TicketRights, TicketSubject, TicketWrite};
pub use time::{
    Counting, ExactTime, TimeCause, TimeDoubt, TimeError, TimeReading, TimeUnit, parse_date, parse_date_ns, span_text,
};
pub use transaction::TransactionOutcome;
pub use vital::Vital;
