//! The types that all crates share: names, ids, offsets, records, topic configuration, limits and the clock. Also the
//! readers of times, numbers, JSON and CSV, so that a value has one meaning at every door.
//!
//! Not here: I/O, async code, wire types, and the behaviour of single components.

mod access;
mod cluster;
mod encoding;
mod identifiers;
pub mod limits;
mod records;
mod settings;
mod values;
mod work;

pub use access::budget::{ByteBudget, HeldBytes};
pub use access::memory::MemoryBudget;
pub use access::permission::{DenialCause, Denied, Operation, Resource, ResourceKind};
pub use access::principal::{CredentialId, CredentialIdError, Login, Principal, RequestSource};
pub use access::reserve::{ShareUse, ShareUsed, check_share, leaves_reserve, share_of, share_of_subject};
pub use access::ticket::{TicketQuery, TicketRights, TicketSubject, TicketWrite};
pub use cluster::cluster_error::{ClusterCause, ClusterError};
pub use cluster::shared_map::{SharedEntries, SharedMap};
pub use encoding::{base64_bytes, varint};
pub use identifiers::feature::{FEATURE_LEVEL, FeatureLevel, OlderNode};
pub use identifiers::ids::{
    BackupId, BackupIdError, ClusterId, DirectoryId, Incarnation, LeaderEpoch, LockId, NodeId, Offset, PartitionIndex,
    ProducerEpoch, ProducerId, QueueEpoch, RegistrationId, SchemaGuid, SchemaId, Sequence, StoreId, Tick, Timestamp,
    TopicId,
};
pub use identifiers::module::{ModuleDigest, ModuleDigestError, ModuleWorld};
pub use identifiers::names::{
    GroupName, InletName, InstanceId, MemberId, MirrorName, ModuleName, ModuleRef, NameError, ProcessorName,
    ProjectName, Subject, TopicName, TransactionalId,
};
pub use identifiers::project::{DefinitionKind, ProjectMember};
pub use records::dead_letter;
pub use records::receipt::{QueueReceipt, ReceiptError};
pub use records::record::{Header, NULL_KEY, Record};
pub use records::schema::{
    Compatibility, CompatibilityPolicy, DecodedSchemas, RecordPart, RegistryMode, RequiredSchemas, SchemaChoice,
    SchemaReference, SchemaType, WireFormat,
};
pub use records::transaction::TransactionOutcome;
pub use records::warning::{Consequence, CountUnit, Warning, WarningCode, WarningKey, WarningKind, WarningSubject};
pub use settings::config::{
    CleanupPolicy, Compression, ConfigError, ConfigKey, Durability, LossRule, OffsetReset, QueueConfig, SettingLoss,
    TableConfig, TierConfig, TimestampType, TopicConfig, TopicModule,
};
pub use settings::kafka_settings::KafkaSetting;
pub use settings::table_schema::{ColumnType, SchemaError, TableColumn, TableSchema};
pub use values::case_folding::{check_case_folding, folded_chars};
pub use values::connect::{ConnectPlaces, ConnectType};
pub use values::json_test::JsonTest;
pub use values::scalar::{IntegerError, Number, parse_base64, parse_boolean, parse_integer};
pub use values::suggestion::closest;
pub use values::text::{BYTE_ORDER_MARK, Unmarked, is_blank};
pub use values::time::{
    Counting, DateOrder, ExactTime, SpelledDate, TimeCause, TimeDoubt, TimeError, TimeReading, TimeUnit, parse_date,
    parse_date_ns, span_text,
};
pub use values::{csv, decimal, json};
pub use work::backoff::Backoff;
pub use work::cancellation::{
    before_long_step, cancellation_point, cancellation_point_now, in_background, pause_point, run_briefly,
    run_uninterrupted, run_while,
};
pub use work::clock::{Clock, ManualClock, SystemClock, TimeRange};
pub use work::ordered::{self, CollectTree};
pub use work::rare_warning::RareWarning;
pub use work::rate::{Rate, RateMeter};
pub use work::split_mix::SplitMix;
pub use work::vital::Vital;
