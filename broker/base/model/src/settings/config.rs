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

use crate::{DecodedSchemas, Feature, KafkaSetting, ModuleRef, RequiredSchemas, WireFormat, limits};

/// Why a configuration was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// The setting does not exist.
    #[error("unknown {kind} setting {name:?}; the settings are {known}")]
    Unknown {
        /// "topic" or "queue".
        kind: &'static str,
        /// The name that was sent.
        name: String,
        /// All names.
        known: String,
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

    fn unknown(kind: &'static str, name: &str, keys: &[ConfigKey]) -> Self {
        let known = keys.iter().map(|key| key.name).collect::<Vec<_>>().join(", ");
        Self::Unknown { kind, name: name.to_owned(), known }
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
    /// Its config as JSON text, an object.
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
    /// The effect, in words.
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
        effect: "what happens to old records: retention removes whole segments, compaction keeps each key's newest record",
        loss: Some(loss::CLEANUP_POLICY),
        default: || json!("delete"),
        check: |v| one_of(v, &["delete", "compact", "compact,delete", "delete,compact"]),
    },
    ConfigKey {
        name: "compression.type",
        rule: "one of \"producer\", \"uncompressed\", \"gzip\", \"snappy\", \"lz4\", \"zstd\"",
        effect: "how batches that the broker builds from JSON and raw bodies are compressed",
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
        effect: "when an append is acknowledged: on the disk, or in the kernel's page cache",
        loss: None,
        default: || json!("fsync"),
        check: |v| one_of(v, &["fsync", "page-cache"]),
    },
    ConfigKey {
        name: "iceberg.columns",
        rule: "\"setting\" or \"subject\"",
        effect: "where the table's columns come from: only iceberg.schema, or also all versions of the subject TOPIC-value",
        loss: None,
        default: || json!("setting"),
        check: |v| one_of(v, &["setting", "subject"]),
    },
    ConfigKey {
        name: "iceberg.commit.ms",
        rule: "an integer from 1 to 2^53 - 1",
        effect: "how long new records wait for a commit to the topic's table",
        loss: None,
        default: || json!(60_000),
        check: |v| integer_in(v, 1, JSON_MAX),
    },
    ConfigKey {
        name: "iceberg.enable",
        rule: "true or false",
        effect: "keeps the topic as an Iceberg table in the object store; turning it off drops the table",
        loss: Some(loss::TABLE),
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "iceberg.retention.ms",
        rule: "-1 (for ever) or an integer from 0 to 2^53 - 1",
        effect: "a file leaves the table when its largest timestamp is older than this",
        loss: Some(loss::TABLE_RETENTION),
        default: || json!(-1),
        check: |v| integer_in(v, -1, JSON_MAX),
    },
    ConfigKey {
        name: "iceberg.schema",
        rule: "a JSON Schema of at most 65536 bytes",
        effect: "each of its top-level properties is a column of the table",
        loss: Some(loss::TABLE_SCHEMA),
        default: || json!({}),
        check: Value::is_object,
    },
    ConfigKey {
        name: "local.retention.bytes",
        rule: "-2 (as retention.bytes) or an integer from -1 to 2^53 - 1",
        effect: "with a tier, uploaded segments leave the disks while a partition has more than this there",
        loss: None,
        default: || json!(-2),
        check: |v| integer_in(v, -2, JSON_MAX),
    },
    ConfigKey {
        name: "local.retention.ms",
        rule: "-2 (as retention.ms) or an integer from -1 to 2^53 - 1",
        effect: "with a tier, uploaded segments leave the disks when they are older than this",
        loss: None,
        default: || json!(-2),
        check: |v| integer_in(v, -2, JSON_MAX),
    },
    ConfigKey {
        name: "max.compaction.lag.ms",
        rule: "an integer from 1 to 2^53 - 1, not below min.compaction.lag.ms",
        effect: "older records must be compacted; by default their age does not matter",
        loss: None,
        default: || json!(JSON_MAX),
        check: |v| integer_in(v, 1, JSON_MAX),
    },
    ConfigKey {
        name: "max.idempotency.keys",
        rule: "an integer from 1 to 10000000",
        effect: "how many of the newest idempotency keys and ids of inlets each partition remembers",
        loss: None,
        default: || json!(limits::IDEMPOTENCY_KEYS),
        check: |v| integer_in(v, 1, limits::IDEMPOTENCY_KEYS_MAX as i64),
    },
    ConfigKey {
        name: "max.message.bytes",
        rule: "an integer from 1 to 268435456",
        effect: "largest record: key, value and headers together",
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
        effect: "whether records have the producer's or the broker's time",
        loss: None,
        default: || json!("CreateTime"),
        check: |v| one_of(v, &["CreateTime", "LogAppendTime"]),
    },
    ConfigKey {
        name: "min.cleanable.dirty.ratio",
        rule: "a number from 0 to 1",
        effect: "compaction waits until more than this part of a partition's log is not compacted",
        loss: None,
        default: || json!(0.5),
        check: |v| v.as_f64().is_some_and(|ratio| (0.0..=1.0).contains(&ratio)),
    },
    ConfigKey {
        name: "min.compaction.lag.ms",
        rule: "an integer from 0 to 2^53 - 1",
        effect: "younger records are not compacted",
        loss: Some(loss::COMPACTION_LAG),
        default: || json!(0),
        check: |v| integer_in(v, 0, JSON_MAX),
    },
    ConfigKey {
        name: "min.insync.replicas",
        rule: "an integer from 1 to 100",
        effect: "with fewer in-sync replicas, acks=all is rejected; if not set, all but one, and at least 1",
        loss: None,
        default: || json!(1),
        check: |v| integer_in(v, 1, 100),
    },
    ConfigKey {
        name: "partitioner",
        rule: "\"murmur2\", \"module:NAME\" or \"module:NAME@VERSION\"",
        effect: "chooses the partition of records without one",
        loss: None,
        default: || json!("murmur2"),
        check: |v| one_of(v, &["murmur2"]) || module(v),
    },
    ConfigKey {
        name: "partitioner.config",
        rule: "a JSON object of at most 65536 bytes",
        effect: "the config of the partitioner, if it is a module",
        loss: None,
        default: || json!({}),
        check: module_config,
    },
    ConfigKey {
        name: "remote.log.copy.disable",
        rule: "true or false",
        effect: "stops uploads and local retention; the records in the object store stay readable",
        loss: None,
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "remote.log.delete.on.disable",
        rule: "true or false",
        effect: "allows turning the tier off, which drops the records that only the object store has",
        loss: None,
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "remote.storage.enable",
        rule: "true or false",
        effect: "the tier: copies the records to the object store; with --store-url, new topics get true",
        loss: Some(loss::TIER),
        default: || json!(false),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "replication.factor",
        rule: "an integer from 1 to the number of nodes",
        effect: "how many nodes have a copy of each partition; if not set, 3, or all nodes of a smaller cluster",
        loss: None,
        default: || json!(1),
        check: |v| integer_in(v, 1, limits::NODES_MAX as i64),
    },
    ConfigKey {
        name: "retention.bytes",
        rule: "-1 (unbounded) or an integer from 0 to 2^53 - 1",
        effect: "the oldest segments are deleted while a partition is larger than this",
        loss: Some(loss::RETENTION_BYTES),
        default: || json!(-1),
        check: |v| integer_in(v, -1, JSON_MAX),
    },
    ConfigKey {
        name: "retention.ms",
        rule: "-1 (for ever) or an integer from 0 to 2^53 - 1",
        effect: "a segment is deleted when its last append is older than this, and its largest timestamp is also older, or in the future",
        loss: Some(loss::RETENTION_MS),
        default: || json!(TopicConfig::RETENTION_MS_DEFAULT),
        check: |v| integer_in(v, -1, JSON_MAX),
    },
    ConfigKey {
        name: "schema.decode",
        rule: "one of \"subject\", \"any\", \"none\"",
        effect: "the schemas with which readers get records as JSON: those of TOPIC-key and TOPIC-value, all known ones, or none",
        loss: None,
        default: || json!("subject"),
        check: |v| one_of(v, DecodedSchemas::NAMES),
    },
    ConfigKey {
        name: "schema.required",
        rule: "one of \"none\", \"key\", \"value\", \"both\"",
        effect: "these parts of each record must fit a schema that the topic decodes; JSON is encoded with the latest version",
        loss: None,
        default: || json!("none"),
        check: |v| one_of(v, RequiredSchemas::NAMES),
    },
    ConfigKey {
        name: "segment.bytes",
        rule: "an integer from 1024 to 1073741824",
        effect: "largest size of a segment",
        loss: None,
        default: || json!(limits::SEGMENT_BYTES_MAX),
        check: |v| integer_in(v, limits::SEGMENT_BYTES_MIN as i64, limits::SEGMENT_BYTES_MAX as i64),
    },
    ConfigKey {
        name: "segment.ms",
        rule: "an integer from 1 to 2^53 - 1",
        effect: "a new segment starts when the first append of the active one is older than this, or than retention.ms",
        loss: None,
        default: || json!(WEEK_MS),
        check: |v| integer_in(v, 1, JSON_MAX),
    },
    ConfigKey {
        name: "validator",
        rule: "\"none\", \"module:NAME\" or \"module:NAME@VERSION\"",
        effect: "the module (a transform) that checks each record before it is stored",
        loss: None,
        default: || json!("none"),
        check: |v| one_of(v, &["none"]) || module(v),
    },
    ConfigKey {
        name: "validator.config",
        rule: "a JSON object of at most 65536 bytes",
        effect: "the config of the validator",
        loss: None,
        default: || json!({}),
        check: module_config,
    },
    ConfigKey {
        name: WireFormat::SETTING,
        rule: "\"confluent\" or \"legacy\"",
        effect: "the bytes of REST Proxy's JSON keys and of the Avro schema \"bytes\"; if not set, legacy for a topic from below feature level 15",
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

    /// The feature without which a node rejects each value of this setting.
    pub fn feature_of(name: &str) -> Option<Feature> {
        match name {
            WireFormat::SETTING => Some(Feature::WireFormat),
            "iceberg.columns" => Some(Feature::Schemas),
            _ => name.starts_with("schema.").then_some(Feature::Schemas),
        }
    }

    /// The value in use on a single node if the setting is not set.
    pub fn default_value(&self) -> Value {
        (self.default)()
    }

    fn named(name: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.name == name)
    }

    fn invalid(&self, value: &Value) -> ConfigError {
        let unquoted = value.as_str().and_then(|text| serde_json::from_str::<Value>(text).ok());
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
    /// The setting whose default an operator can choose.
    pub const RETENTION: &str = "retention.ms";
    /// Its value in a topic that does not store one.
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
            let key = ConfigKey::named(name).ok_or_else(|| ConfigError::unknown("topic", name, &KEYS))?;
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
        assert!(matches!(set("retention", json!(1)), Err(ConfigError::Unknown { .. })));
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
            assert!(matches!(&error, ConfigError::Invalid { name: n, .. } if *n == name), "{error}");
        }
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
