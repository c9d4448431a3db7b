//! The configuration of a topic. One table has the rule, the default and the effect of each setting. The names are
//! Kafka's where Kafka has the setting.
//!
//! The settings are stored as they were sent; the values in use are computed from them and the defaults. Every setting
//! has an effect. Not here: the settings that only Kafka has (`kafka_settings`), the rules of tiers and tables
//! (`stored`), the changes that lose data (`loss`), and the settings of queues (`queue`).
//!
//! The file is long because the table, its checks and the values in use change together.

mod loss;
mod queue;
mod stored;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thiserror::Error;

pub use loss::{LossRule, SettingLoss};
pub use queue::{OffsetReset, QueueConfig};
pub use stored::{TableConfig, TierConfig};

use crate::{DecodedSchemas, KafkaSetting, ModuleRef, RequiredSchemas, WireFormat, closest, limits};

/// Why a configuration was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// The setting does not exist.
    #[error("unknown {kind} setting {name:?}; {remedy}")]
    Unknown {
        /// "topic" or "queue".
        kind: &'static str,
        /// The name that was sent.
        name: String,
        /// The nearest name, or all names if none is near.
        remedy: String,
    },
    #[error("invalid value {value} for {name}: expected {rule}")]
    Invalid {
        name: &'static str,
        /// The allowed values, in words.
        rule: String,
        /// The value as JSON text.
        value: String,
    },
    /// A value that is too long to quote is invalid.
    #[error("invalid value for {name}: {reason}")]
    Document {
        name: &'static str,
        /// What is wrong, and the remedy.
        reason: String,
    },
}

impl ConfigError {
    /// The name of the wrong setting, as it was sent.
    pub fn name(&self) -> &str {
        match self {
            Self::Unknown { name, .. } => name,
            Self::Invalid { name, .. } | Self::Document { name, .. } => name,
        }
    }

    /// The error for a name that is not [known](ConfigKey::is_known) as a setting of topics.
    pub fn unknown_topic_setting(name: &str) -> Self {
        Self::unknown("topic", name, &KEYS, KafkaSetting::all())
    }

    /// The settings in `without_effect` can be suggested, but are not listed.
    fn unknown(kind: &'static str, name: &str, keys: &[ConfigKey], without_effect: &[KafkaSetting]) -> Self {
        let listed: Vec<_> = keys.iter().map(|key| key.name).collect();
        let mut accepted = listed.clone();
        accepted.extend(without_effect.iter().map(|setting| setting.name));
        let remedy = match closest(name, &accepted) {
            Some(meant) => format!("did you mean {meant}?"),
            None => format!("the settings are {}", listed.join(", ")),
        };
        Self::Unknown { kind, name: name.to_owned(), remedy }
    }
}

/// When an append is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// When it is on the disk.
    Fsync,
    /// When it is in the kernel's page cache: it survives a crash of the process, not of the machine.
    PageCache,
}

/// What happens to old records (`cleanup.policy`). At least one of both is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Only the newest record of each key is kept.
    pub compact: bool,
    /// `retention.ms` and `retention.bytes` remove whole segments.
    pub delete: bool,
}

/// Which timestamp records have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's, at the append.
    LogAppendTime,
}

/// How the broker compresses the batches that it builds itself. Batches from clients are stored as they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy in Kafka's (xerial's) framing.
    Snappy,
    /// LZ4 frames.
    Lz4,
    Zstd,
}

/// A module in a setting, with its config from another setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicModule {
    pub module: ModuleRef,
    /// The module's config: the text of a JSON object.
    pub config: String,
}

/// The values of all settings that are in use, except the two of replication, whose defaults depend on the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `cleanup.policy`.
    pub cleanup: CleanupPolicy,
    /// `compression.type`. Kafka's `producer` means no compression here, because JSON producers do not compress.
    pub compression: Compression,
    /// `delete.retention.ms`: how long a tombstone is kept after its first compaction.
    pub delete_retention_ms: i64,
    /// `durability`.
    pub durability: Durability,
    /// `max.compaction.lag.ms`: older records must be compacted; none means that age does not matter.
    pub max_compaction_lag_ms: Option<i64>,
    /// `max.idempotency.keys`: most idempotency keys that a partition remembers.
    pub max_idempotency_keys: usize,
    /// `max.message.bytes`: largest key, value and headers together, in bytes.
    pub max_message_bytes: usize,
    /// `message.timestamp.after.max.ms`: how far in the future a producer's timestamp may be.
    pub timestamp_after_max_ms: i64,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `min.cleanable.dirty.ratio`: compaction waits until this part of a log is not compacted, from 0 to 1.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: younger records are not compacted.
    pub min_compaction_lag_ms: i64,
    /// `partitioner` and `partitioner.config`; none means murmur2.
    pub partitioner: Option<TopicModule>,
    /// `retention.bytes` of each partition; none means no limit.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`; none means for ever.
    pub retention_ms: Option<i64>,
    /// `schema.decode`.
    pub schema_decode: DecodedSchemas,
    /// `schema.required`.
    pub schema_required: RequiredSchemas,
    /// `segment.bytes`: largest size of a segment.
    pub segment_bytes: u64,
    /// `segment.ms`: a new segment starts when the first append of the active one is older.
    pub segment_ms: i64,
    /// `iceberg.*`; none unless `iceberg.enable` is true.
    pub table: Option<TableConfig>,
    /// `local.retention.*` and `remote.*`; none unless `remote.storage.enable` is true.
    pub tier: Option<TierConfig>,
    /// `validator` and `validator.config`; none accepts every record.
    pub validator: Option<TopicModule>,
    /// `wire.format`. Each topic has its own default, which `TopicImage::settings` adds.
    pub wire_format: WireFormat,
}

/// A setting in the table.
pub struct ConfigKey {
    pub name: &'static str,
    /// The allowed values, in words.
    pub rule: &'static str,
    /// The effect, as plain text without a leading capital or a final full stop. The reference, the OpenAPI document
    /// and the dashboard show it.
    pub effect: &'static str,
    /// Which changes of the value lose data. None promises that no change deletes a stored record, row or value.
    pub loss: Option<LossRule>,
    default: fn() -> Value,
    check: fn(&Value) -> bool,
}

const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1000;
const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const HOUR_MS: i64 = 60 * 60 * 1000;

fn integer_in(value: &Value, least: i64, most: i64) -> bool {
    value.as_i64().is_some_and(|n| (least..=most).contains(&n))
}

fn one_of(value: &Value, words: &[&str]) -> bool {
    value.as_str().is_some_and(|text| words.contains(&text))
}

fn module(value: &Value) -> bool {
    value.as_str().is_some_and(|text| ModuleRef::in_setting(text).is_some())
}

fn module_config(value: &Value) -> bool {
    value.is_object() && value.to_string().len() <= limits::MODULE_CONFIG_BYTES_MAX
}

const JSON_MAX: i64 = limits::JSON_INTEGER_MAX.cast_signed();

/// All settings, in order of name.
static KEYS: [ConfigKey; 34] = [
    ConfigKey {
        name: "cleanup.policy",
        rule: "one of \"delete\", \"compact\", \"compact,delete\", \"delete,compact\"",
        effect: "how old records are removed: \"delete\" removes whole segments that exceed the retention limits, and \
                 \"compact\" keeps the latest record for each key",
        loss: Some(loss::CLEANUP_POLICY),
        default: || json!("delete"),
        check: |v| one_of(v, &["delete", "compact", "compact,delete", "delete,compact"]),
    },
    ConfigKey {
        name: "compression.type",
        rule: "one of \"producer\", \"uncompressed\", \"gzip\", \"snappy\", \"lz4\", \"zstd\"",
        effect: "the codec for batches that the broker builds from JSON and raw HTTP bodies. Batches that a client \
                 has built are stored as they are",
        loss: None,
        default: || json!("producer"),
        check: |v| one_of(v, &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    },
    ConfigKey {
        name: "delete.retention.ms",
        rule: "an integer from 0 to 2^53 - 1",
        effect: "how long a compacted topic keeps a tombstone after its first compaction",
        loss: Some(loss::TOMBSTONE_RETENTION),
        default: || json!(DAY_MS),
        check: |v| integer_in(v, 0, JSON_MAX),
    },
    ConfigKey {
        name: "durability",
        rule: "\"fsync\" or \"page-cache\"",
        effect: "when the broker acknowledges a write: after an fsync to disk, or once the write is in the kernel's \
                 page cache",
        loss: None,
        default: || json!("fsync"),
        check: |v| one_of(v, &["fsync", "page-cache"]),
    },
    ConfigKey {
        name: "iceberg.columns",
        rule: "\"setting\" or \"subject\"",
        effect: "where the columns of the Iceberg table come from: \"setting\" uses only iceberg.schema, and \
                 \"subject\" also uses all versions of the schema subject TOPIC-value",
        loss: None,
        default: || json!("setting"),
        check: |v| one_of(v, &["setting", "subject"]),
    },
    ConfigKey {
        name: "iceberg.commit.ms",
        rule: "an integer from 1 to 2^53 - 1",
        effect: "how long new records wait before they are committed to the Iceberg table",
        loss: None,
        default: || json!(60_000),
        check: |v| integer_in(v, 1, JSON_MAX),
    },
    ConfigKey {
        name: "iceberg.enable",
        rule: "true or false",
        effect: "whether the broker keeps a copy of the topic as an Apache Iceberg table in object storage. Turning \
                 this off drops the table",
        loss: Some(loss::TABLE),
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "iceberg.retention.ms",
        rule: "-1 (forever) or an integer from 0 to 2^53 - 1",
        effect: "how long the Iceberg table keeps a data file, measured from the largest timestamp in the file",
        loss: Some(loss::TABLE_RETENTION),
        default: || json!(-1),
        check: |v| integer_in(v, -1, JSON_MAX),
    },
    ConfigKey {
        name: "iceberg.schema",
        rule: "a JSON Schema of at most 65536 bytes",
        effect: "the columns of the Iceberg table. Each top-level property of the schema becomes a column",
        loss: Some(loss::TABLE_SCHEMA),
        default: || json!({}),
        check: Value::is_object,
    },
    ConfigKey {
        name: "local.retention.bytes",
        rule: "-2 (same as retention.bytes) or an integer from -1 to 2^53 - 1",
        effect: "with tiered storage, how much of each partition stays on local disk. Above this size, the broker \
                 deletes local segments that it has uploaded",
        loss: None,
        default: || json!(-2),
        check: |v| integer_in(v, -2, JSON_MAX),
    },
    ConfigKey {
        name: "local.retention.ms",
        rule: "-2 (same as retention.ms) or an integer from -1 to 2^53 - 1",
        effect: "with tiered storage, how long segments stay on local disk. The broker deletes an older local segment \
                 once it has uploaded the segment",
        loss: None,
        default: || json!(-2),
        check: |v| integer_in(v, -2, JSON_MAX),
    },
    ConfigKey {
        name: "max.compaction.lag.ms",
        rule: "an integer from 1 to 2^53 - 1, not below min.compaction.lag.ms",
        effect: "the age at which a record must be compacted. By default, age alone never triggers a compaction",
        loss: None,
        default: || json!(JSON_MAX),
        check: |v| integer_in(v, 1, JSON_MAX),
    },
    ConfigKey {
        name: "max.idempotency.keys",
        rule: "an integer from 1 to 10000000",
        effect: "how many recent idempotency keys and inlet delivery ids each partition remembers for deduplication",
        loss: None,
        default: || json!(limits::IDEMPOTENCY_KEYS),
        check: |v| integer_in(v, 1, limits::IDEMPOTENCY_KEYS_MAX as i64),
    },
    ConfigKey {
        name: "max.message.bytes",
        rule: "an integer from 1 to 268435456",
        effect: "the maximum size of a record, including its key and headers",
        loss: None,
        default: || json!(limits::MESSAGE_BYTES_MAX),
        check: |v| integer_in(v, 1, limits::MESSAGE_BYTES_CEILING as i64),
    },
    ConfigKey {
        name: "message.timestamp.after.max.ms",
        rule: "an integer from 0 to 2^53 - 1",
        effect: "how far in the future a record's timestamp may be",
        loss: None,
        default: || json!(HOUR_MS),
        check: |v| integer_in(v, 0, JSON_MAX),
    },
    ConfigKey {
        name: "message.timestamp.type",
        rule: "\"CreateTime\" or \"LogAppendTime\"",
        effect: "whether a record's timestamp is the time from the producer (CreateTime) or the time at which the \
                 broker appended it (LogAppendTime)",
        loss: None,
        default: || json!("CreateTime"),
        check: |v| one_of(v, &["CreateTime", "LogAppendTime"]),
    },
    ConfigKey {
        name: "min.cleanable.dirty.ratio",
        rule: "a number from 0 to 1",
        effect: "the fraction of a partition's log that must be uncompacted before a compaction starts",
        loss: None,
        default: || json!(0.5),
        check: |v| v.as_f64().is_some_and(|ratio| (0.0..=1.0).contains(&ratio)),
    },
    ConfigKey {
        name: "min.compaction.lag.ms",
        rule: "an integer from 0 to 2^53 - 1",
        effect: "the minimum age of a record before it can be compacted",
        loss: Some(loss::COMPACTION_LAG),
        default: || json!(0),
        check: |v| integer_in(v, 0, JSON_MAX),
    },
    ConfigKey {
        name: "min.insync.replicas",
        rule: "an integer from 1 to 100",
        effect: "how many replicas must be in sync for the partition to accept writes with acks=all. The default is \
                 one less than the replication factor, but at least 1",
        loss: None,
        default: || json!(1),
        check: |v| integer_in(v, 1, 100),
    },
    ConfigKey {
        name: "partitioner",
        rule: "\"murmur2\", \"module:NAME\" or \"module:NAME@VERSION\"",
        effect: "the partitioner that chooses a record's partition if the producer does not specify one",
        loss: None,
        default: || json!("murmur2"),
        check: |v| one_of(v, &["murmur2"]) || module(v),
    },
    ConfigKey {
        name: "partitioner.config",
        rule: "a JSON object of at most 65536 bytes",
        effect: "the config that a partitioner module receives",
        loss: None,
        default: || json!({}),
        check: module_config,
    },
    ConfigKey {
        name: "remote.log.copy.disable",
        rule: "true or false",
        effect: "whether to stop uploads to tiered storage, and with them local retention. Records that are already \
                 in object storage stay readable",
        loss: None,
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "remote.log.delete.on.disable",
        rule: "true or false",
        effect: "whether tiered storage can be turned off, which deletes the records that exist only in object \
                 storage",
        loss: None,
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "remote.storage.enable",
        rule: "true or false",
        effect: "whether the topic uses tiered storage, which copies its records to object storage. If the broker has \
                 --store-url, new topics get true",
        loss: Some(loss::TIER),
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "replication.factor",
        rule: "an integer from 1 to the number of nodes",
        effect: "how many nodes hold a replica of each partition. The default is 3, or the number of nodes in a \
                 smaller cluster",
        loss: None,
        default: || json!(1),
        check: |v| integer_in(v, 1, limits::NODES_MAX as i64),
    },
    ConfigKey {
        name: "retention.bytes",
        rule: "-1 (unlimited) or an integer from 0 to 2^53 - 1",
        effect: "the size limit of each partition. Above it, the broker deletes the oldest records, and keeps at least \
                 half of this size",
        loss: Some(loss::RETENTION_BYTES),
        default: || json!(-1),
        check: |v| integer_in(v, -1, JSON_MAX),
    },
    ConfigKey {
        name: "retention.ms",
        rule: "-1 (forever) or an integer from 0 to 2^53 - 1",
        effect: "how long records are kept. The broker deletes a segment when both its last append and its largest \
                 timestamp are older than this. If that timestamp is in the future, only the last append counts. \
                 The default for a topic named TOPIC.dead-letter is -1",
        loss: Some(loss::RETENTION_MS),
        default: || json!(TopicConfig::RETENTION_MS_DEFAULT),
        check: |v| integer_in(v, -1, JSON_MAX),
    },
    ConfigKey {
        name: "schema.decode",
        rule: "one of \"subject\", \"any\", \"none\"",
        effect: "which schemas the broker uses to decode records to JSON for readers: those of the subjects TOPIC-key \
                 and TOPIC-value, any known schema, or none",
        loss: None,
        default: || json!("subject"),
        check: |v| one_of(v, DecodedSchemas::NAMES),
    },
    ConfigKey {
        name: "schema.required",
        rule: "one of \"none\", \"key\", \"value\", \"both\"",
        effect: "which parts of each record must match one of the schemas that schema.decode selects. The broker \
                 encodes JSON input with the latest version",
        loss: None,
        default: || json!("none"),
        check: |v| one_of(v, RequiredSchemas::NAMES),
    },
    ConfigKey {
        name: "segment.bytes",
        rule: "an integer from 1024 to 1073741824",
        effect: "the maximum size of a segment. A quarter of retention.bytes takes precedence if it is lower, down \
                 to 1 MiB",
        loss: None,
        default: || json!(limits::SEGMENT_BYTES_MAX),
        check: |v| integer_in(v, limits::SEGMENT_BYTES_MIN as i64, limits::SEGMENT_BYTES_MAX as i64),
    },
    ConfigKey {
        name: "segment.ms",
        rule: "an integer from 1 to 2^53 - 1",
        effect: "the age at which the broker rolls a new segment, measured from the first append to the active \
                 segment. A lower retention.ms takes precedence",
        loss: None,
        default: || json!(WEEK_MS),
        check: |v| integer_in(v, 1, JSON_MAX),
    },
    ConfigKey {
        name: "validator",
        rule: "\"none\", \"module:NAME\" or \"module:NAME@VERSION\"",
        effect: "the transform module that validates each record before it is stored",
        loss: None,
        default: || json!("none"),
        check: |v| one_of(v, &["none"]) || module(v),
    },
    ConfigKey {
        name: "validator.config",
        rule: "a JSON object of at most 65536 bytes",
        effect: "the config that the validator receives",
        loss: None,
        default: || json!({}),
        check: module_config,
    },
    ConfigKey {
        name: WireFormat::SETTING,
        rule: "\"confluent\" or \"legacy\"",
        effect: "whether JSON keys from the REST Proxy API, and data with the Avro schema \"bytes\", are serialised \
                 as Confluent does it. The default is \"legacy\" for a topic from the first three releases",
        loss: None,
        default: || json!("confluent"),
        check: |v| one_of(v, WireFormat::NAMES),
    },
];

impl ConfigKey {
    /// All settings, in order of name.
    pub fn all() -> &'static [Self] {
        &KEYS
    }

    /// `ms` or `bytes`, if the value has a unit.
    pub fn unit(&self) -> Option<&'static str> {
        self.name.rsplit('.').next().filter(|last| matches!(*last, "ms" | "bytes"))
    }

    /// Whether a topic can have a setting of this name: one of the table, or a [`KafkaSetting`].
    pub fn is_known(name: &str) -> bool {
        Self::named(name).is_some() || KafkaSetting::named(name).is_some()
    }

    /// The value in use on a single node if the setting is not set.
    pub fn default_value(&self) -> Value {
        (self.default)()
    }

    fn named(name: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.name == name)
    }

    fn invalid(&self, value: &Value) -> ConfigError {
        let unquoted = value.as_str().and_then(|text| crate::json::read_tree(text).ok());
        let rule = match unquoted.filter(|unquoted| (self.check)(unquoted)) {
            Some(_) => format!("{}; remove the quotes around the value", self.rule),
            None => self.rule.to_owned(),
        };
        ConfigError::Invalid { name: self.name, rule, value: value.to_string() }
    }

    /// The value in use among these settings.
    fn value_in(&self, set: &BTreeMap<String, Value>) -> Value {
        let value = match set.get(self.name) {
            Some(Value::String(text)) if self.takes_text() => self.parse(text),
            other => other.cloned(),
        };
        value.unwrap_or_else(|| self.default_value())
    }
}

impl CleanupPolicy {
    /// The policy in use among these settings.
    pub fn of(set: &BTreeMap<String, Value>) -> Self {
        let policy = set.get("cleanup.policy").and_then(Value::as_str).unwrap_or("delete");
        let [compact, delete] = ["compact", "delete"].map(|word| policy.split(',').any(|part| part == word));
        Self { compact, delete }
    }
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self::new(&BTreeMap::new()).expect("the defaults are valid")
    }
}

impl TopicConfig {
    /// The size of the segments with which a partition stays close to a size limit.
    pub fn segment_bytes_for(limit_bytes: u64) -> u64 {
        (limit_bytes / 4).max(limits::RETENTION_SEGMENT_BYTES_MIN)
    }

    /// `retention.bytes`, if the cleanup policy applies it.
    pub fn size_limit(&self) -> Option<u64> {
        if self.cleanup.delete { self.retention_bytes } else { None }
    }

    /// `segment.bytes`, as `retention.bytes` lowers it.
    pub fn effective_segment_bytes(&self) -> u64 {
        self.segment_bytes.min(self.size_limit().map_or(u64::MAX, Self::segment_bytes_for))
    }

    /// The setting whose default an operator can choose.
    pub const RETENTION: &str = "retention.ms";
    /// The value of `retention.ms` in a topic that does not store one.
    pub const RETENTION_MS_DEFAULT: i64 = 2 * WEEK_MS;

    /// The values in use if `set` is set and all other settings have their defaults.
    ///
    /// # Errors
    /// An unknown name, or an invalid value.
    pub fn new(set: &BTreeMap<String, Value>) -> Result<Self, ConfigError> {
        for (name, value) in set {
            if let Some(setting) = KafkaSetting::named(name) {
                setting.check(value)?;
                continue;
            }
            let key = ConfigKey::named(name).ok_or_else(|| ConfigError::unknown_topic_setting(name))?;
            if !(key.check)(value) && !key.is_text(value) {
                return Err(key.invalid(value));
            }
        }
        let config = Self::from_effective(&Self::effective(set))?;
        config.check_lags()?;
        config.check_schemas().map(|()| config)
    }

    /// A record can only fit a schema that the topic decodes.
    fn check_schemas(&self) -> Result<(), ConfigError> {
        if self.schema_decode != DecodedSchemas::None || self.schema_required == RequiredSchemas::None {
            return Ok(());
        }
        let rule = "\"none\", as long as schema.decode is \"none\"".to_owned();
        Err(ConfigError::Invalid { name: "schema.required", rule, value: json!(self.schema_required).to_string() })
    }

    /// The minimum lag must not be above the maximum lag.
    fn check_lags(&self) -> Result<(), ConfigError> {
        match self.max_compaction_lag_ms {
            Some(max) if max < self.min_compaction_lag_ms => {
                let key = ConfigKey::named("max.compaction.lag.ms").expect("it is in the table");
                let rule = format!("{}, which is {}", key.rule, self.min_compaction_lag_ms);
                Err(ConfigError::Invalid { name: key.name, rule, value: max.to_string() })
            }
            _ => Ok(()),
        }
    }

    /// All settings with the values in use.
    pub fn effective(set: &BTreeMap<String, Value>) -> BTreeMap<String, Value> {
        let mut all = BTreeMap::new();
        for key in &KEYS {
            all.insert(key.name.to_owned(), key.value_in(set));
        }
        all
    }

    fn from_effective(all: &BTreeMap<String, Value>) -> Result<Self, ConfigError> {
        Ok(Self {
            cleanup: CleanupPolicy::of(all),
            compression: match text(all, "compression.type") {
                "gzip" => Compression::Gzip,
                "snappy" => Compression::Snappy,
                "lz4" => Compression::Lz4,
                "zstd" => Compression::Zstd,
                _ => Compression::None,
            },
            delete_retention_ms: number(all, "delete.retention.ms"),
            durability: match text(all, "durability") {
                "page-cache" => Durability::PageCache,
                _ => Durability::Fsync,
            },
            max_compaction_lag_ms: Some(number(all, "max.compaction.lag.ms")).filter(|ms| *ms < JSON_MAX),
            max_idempotency_keys: usize::try_from(number(all, "max.idempotency.keys")).expect("checked to be positive"),
            max_message_bytes: usize::try_from(number(all, "max.message.bytes")).expect("checked to be positive"),
            timestamp_after_max_ms: number(all, "message.timestamp.after.max.ms"),
            timestamp_type: match text(all, "message.timestamp.type") {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            min_cleanable_dirty_ratio: all["min.cleanable.dirty.ratio"].as_f64().expect("checked to be a number"),
            min_compaction_lag_ms: number(all, "min.compaction.lag.ms"),
            partitioner: topic_module(all, "partitioner", "partitioner.config"),
            retention_bytes: u64::try_from(number(all, "retention.bytes")).ok(),
            retention_ms: Some(number(all, "retention.ms")).filter(|ms| *ms >= 0),
            schema_decode: DecodedSchemas::named(text(all, "schema.decode")).expect("checked to be a name"),
            schema_required: RequiredSchemas::named(text(all, "schema.required")).expect("checked to be a name"),
            segment_bytes: number(all, "segment.bytes").cast_unsigned(),
            segment_ms: number(all, "segment.ms"),
            table: TableConfig::of(all)?,
            tier: TierConfig::of(all),
            validator: topic_module(all, "validator", "validator.config"),
            wire_format: WireFormat::named(text(all, WireFormat::SETTING)).expect("checked to be a name"),
        })
    }
}

fn number(all: &BTreeMap<String, Value>, name: &str) -> i64 {
    all[name].as_i64().expect("checked to be an integer")
}

fn text<'a>(all: &'a BTreeMap<String, Value>, name: &str) -> &'a str {
    all[name].as_str().expect("checked to be a text")
}

fn topic_module(all: &BTreeMap<String, Value>, name: &str, config: &str) -> Option<TopicModule> {
    let module = ModuleRef::in_setting(text(all, name))?;
    Some(TopicModule { module, config: all[config].to_string() })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn set(name: &str, value: Value) -> Result<TopicConfig, ConfigError> {
        TopicConfig::new(&BTreeMap::from([(name.to_owned(), value)]))
    }

    #[test]
    fn the_defaults_keep_two_weeks_and_sync() {
        let config = TopicConfig::default();
        assert_eq!(config.retention_ms, Some(TopicConfig::RETENTION_MS_DEFAULT));
        assert_eq!(config.durability, Durability::Fsync);
        assert_eq!(config.max_message_bytes, 1 << 20);
    }

    #[test]
    fn values_that_are_set_are_used() {
        assert_eq!(set("retention.ms", json!(-1)).expect("valid").retention_ms, None);
        assert_eq!(set("segment.bytes", json!(4096)).expect("valid").segment_bytes, 4096);
        assert_eq!(set("compression.type", json!("zstd")).expect("valid").compression, Compression::Zstd);
    }

    #[test]
    fn unknown_names_and_invalid_values_are_rejected() {
        assert_matches!(set("retention", json!(1)), Err(ConfigError::Unknown { .. }));
        for (name, bad) in [
            ("retention.ms", json!(-2)),
            ("retention.ms", json!("1")),
            ("retention.ms", json!(1.5)),
            ("segment.bytes", json!(10)),
            ("durability", json!("none")),
            ("message.timestamp.after.max.ms", json!(9_007_199_254_740_992_i64)),
            ("cleanup.policy", json!("compact,compact")),
            ("cleanup.policy", json!(["compact"])),
            ("min.cleanable.dirty.ratio", json!(1.1)),
            ("min.cleanable.dirty.ratio", json!(-0.1)),
            ("min.cleanable.dirty.ratio", json!("0.5")),
            ("min.compaction.lag.ms", json!(-1)),
            ("max.compaction.lag.ms", json!(0)),
            ("delete.retention.ms", json!(-5)),
        ] {
            let error = set(name, bad).expect_err(name);
            assert_matches!(&error, ConfigError::Invalid { name: n, .. } if *n == name, "{error}");
        }
    }

    #[test]
    fn an_unknown_name_gets_the_nearest_name_or_else_all_names() {
        for (name, meant) in [("retension.ms", "retention.ms"), ("flush.mesages", "flush.messages")] {
            let error = set(name, json!(1)).expect_err(name);
            assert_eq!(error.to_string(), format!("unknown topic setting {name:?}; did you mean {meant}?"));
        }
        let error = set("x", json!(1)).expect_err("it is unknown").to_string();
        assert!(error.contains("the settings are cleanup.policy, compression.type, "), "{error}");
    }

    #[test]
    fn both_orders_of_the_cleanup_policy_are_equal() {
        for (text, compact, delete) in [
            ("delete", false, true),
            ("compact", true, false),
            ("compact,delete", true, true),
            ("delete,compact", true, true),
        ] {
            let config = set("cleanup.policy", json!(text)).expect("valid");
            assert_eq!(config.cleanup, CleanupPolicy { compact, delete });
        }
    }

    #[test]
    fn a_minimum_lag_above_the_maximum_lag_is_rejected() {
        assert_eq!(with_lags(5, 5).expect("valid").max_compaction_lag_ms, Some(5));
        assert_eq!(with_lags(5, JSON_MAX).expect("valid").max_compaction_lag_ms, None, "the default is never");
        let error = with_lags(6, 5).expect_err("the minimum is above the maximum");
        assert_eq!(
            (error.name(), error.to_string().contains("which is 6")),
            ("max.compaction.lag.ms", true),
            "{error}"
        );
    }

    fn with_lags(min: i64, max: i64) -> Result<TopicConfig, ConfigError> {
        let set = [("min.compaction.lag.ms", min), ("max.compaction.lag.ms", max)];
        TopicConfig::new(&set.map(|(name, ms)| (name.to_owned(), json!(ms))).into())
    }

    #[test]
    fn the_effective_configuration_lists_every_setting() {
        let all = TopicConfig::effective(&BTreeMap::from([("retention.ms".to_owned(), json!(5))]));
        assert_eq!(all.len(), KEYS.len());
        assert_eq!(all["retention.ms"], json!(5));
        assert!(KEYS.is_sorted_by_key(|key| key.name));
    }
}
