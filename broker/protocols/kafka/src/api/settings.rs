//! Settings as Kafka's clients see them: texts, with a source and a type. The engine has them as JSON values.

use std::collections::BTreeMap;

use levada_model::json::read_tree;
use levada_model::{ConfigKey, KafkaSetting, QueueConfig, limits, ordered};
use serde_json::Value;

use super::nodes::log_dir;
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::messages::describe_configs::{ResourceResult as Setting, Synonym};

/// The only setting that is a list.
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
/// Kafka has no such setting. So it is always shown as a default: tools copy, compare and reset all other settings.
pub(super) const REPLICATION_FACTOR: &str = "replication.factor";
/// The assignor of a consumer group. Kafka has no such setting.
pub(super) const ASSIGNOR: &str = "consumer.assignor";
/// The other setting of a consumer group that can change.
pub(super) const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

/// The smallest `segment.bytes` of Kafka 3.
const KAFKA_SEGMENT_BYTES_MIN: i64 = 14;

// Where a value comes from.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;
const FROM_GROUP: i8 = 8;

// The types of values.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const LONG: i8 = 5;
const DOUBLE: i8 = 6;
const LIST: i8 = 7;

/// Topic settings, and the names that their defaults have among the settings of a Kafka broker.
const BROKER_NAMES: [(&str, &str); 14] = [
    (CLEANUP_POLICY, "log.cleanup.policy"),
    ("compression.type", "compression.type"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("max.message.bytes", "message.max.bytes"),
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"),
    ("message.timestamp.type", "log.message.timestamp.type"),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio"),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    ("min.insync.replicas", "min.insync.replicas"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
    ("segment.bytes", "log.segment.bytes"),
    ("segment.ms", "log.roll.ms"),
];

/// The value of a topic setting. A text that does not have the setting's type stays a text, which the engine rejects
/// with the rule.
pub(super) fn parse(name: &str, text: Option<&str>) -> Result<Value, Failure> {
    let text =
        text.ok_or_else(|| Failure::new(ErrorCode::INVALID_CONFIG, format!("the value of {name} is null")))?.trim();
    let key = ConfigKey::all().iter().find(|key| key.name == name && !key.takes_text());
    let typed = match key.map(ConfigKey::default_value) {
        Some(Value::Bool(_)) => text.to_ascii_lowercase().parse::<bool>().ok().map(Value::from),
        Some(default) if default.is_f64() => text.parse::<f64>().ok().map(Value::from),
        Some(Value::Number(_)) => text.parse::<i64>().ok().map(|number| capped(name, number).into()),
        Some(Value::Object(_)) => read_tree(text).ok(),
        _ if name == CLEANUP_POLICY => Some(text.replace(' ', "").into()),
        _ => None,
    };
    Ok(typed.unwrap_or_else(|| text.into()))
}

/// The nearest value here for a number that Kafka accepts. MirrorMaker stops the copy of all topics if one setting is
/// rejected.
fn capped(name: &str, number: i64) -> i64 {
    match name {
        "segment.bytes" if number >= KAFKA_SEGMENT_BYTES_MIN => {
            number.clamp(limits::SEGMENT_BYTES_MIN.cast_signed(), limits::SEGMENT_BYTES_MAX.cast_signed())
        }
        "max.message.bytes" => number.min(limits::MESSAGE_BYTES_CEILING as i64),
        // In Kafka, each negative size means no limit.
        "retention.bytes" if number < 0 => -1,
        _ => number.min(limits::JSON_INTEGER_MAX.cast_signed()),
    }
}

/// All settings of a topic with these values, by name. A setting that only tunes Kafka has no default, so it is absent
/// unless it is set. `effective` has the defaults that depend on the cluster.
pub(super) fn of_topic(set: &BTreeMap<String, Value>, effective: &BTreeMap<String, Value>) -> Vec<Setting> {
    let mut set = set.clone();
    set.remove(REPLICATION_FACTOR);
    let ours = ConfigKey::all().iter().map(|key| {
        let default = if set.contains_key(key.name) { None } else { effective.get(key.name) };
        (key.name, Some(default.cloned().unwrap_or_else(|| key.default_value())), key.effect)
    });
    let others =
        KafkaSetting::all().iter().map(|key| (key.name, key.only_value.map(Value::from), "has no effect in Levada"));
    let mut settings = Vec::new();
    for (name, default, effect) in ours.chain(others) {
        let sources = [(set.get(name), FROM_TOPIC), (default.as_ref(), FROM_DEFAULT)];
        let values: Vec<_> = sources.into_iter().filter_map(|(value, source)| Some((value?, source))).collect();
        if !values.is_empty() {
            settings.push(Setting { documentation: Some(effect.to_owned()), ..setting(name, &values) });
        }
    }
    ordered::sort_by(&mut settings, |a, b| a.name.cmp(&b.name));
    settings
}

/// The settings of this node that tools ask for. Clients cannot change them.
pub(super) fn of_broker(call: &Call<'_>) -> Vec<Setting> {
    let cluster = call.engine.describe_cluster();
    let rack = cluster.nodes.iter().find(|node| node.id == cluster.node).and_then(|own| own.details.rack.as_deref());
    let mut all: BTreeMap<_, (Value, _)> = BTreeMap::from([
        ("auto.create.topics.enable", (call.engine.creates_topics().into(), FROM_BROKER)),
        ("broker.id", (call.session.node_id.into(), FROM_BROKER)),
        ("broker.rack", (rack.into(), if rack.is_some() { FROM_BROKER } else { FROM_DEFAULT })),
        ("connections.max.idle.ms", (limits::KAFKA_IDLE_MS_MAX.into(), FROM_DEFAULT)),
        ("default.replication.factor", (default_factor(call).into(), FROM_DEFAULT)),
        ("delete.topic.enable", (true.into(), FROM_DEFAULT)),
        ("group.consumer.session.timeout.ms", (limits::CONSUMER_SESSION_TIMEOUT_MS.into(), FROM_DEFAULT)),
        ("group.max.session.timeout.ms", ((*limits::SESSION_TIMEOUT_MS.end()).into(), FROM_DEFAULT)),
        ("group.max.size", (limits::GROUP_MEMBERS_MAX.into(), FROM_DEFAULT)),
        ("group.min.session.timeout.ms", ((*limits::SESSION_TIMEOUT_MS.start()).into(), FROM_DEFAULT)),
        ("log.dirs", (log_dir(call).into(), FROM_BROKER)),
        ("node.id", (call.session.node_id.into(), FROM_BROKER)),
        ("num.partitions", (call.engine.num_partitions().into(), FROM_BROKER)),
        ("socket.request.max.bytes", (limits::KAFKA_PRODUCE_BYTES_MAX.into(), FROM_DEFAULT)),
        ("transaction.max.timeout.ms", (call.engine.transaction_timeout_ms_max().into(), FROM_BROKER)),
    ]);
    let defaults = levada_model::TopicConfig::effective(&BTreeMap::new());
    all.extend(BROKER_NAMES.map(|(of_topic, name)| (name, (defaults[of_topic].clone(), FROM_DEFAULT))));
    if let Some(ms) = call.engine.default_retention_ms() {
        all.insert("log.retention.ms", (ms.into(), FROM_BROKER));
    }
    all.iter()
        .map(|(name, (value, source))| Setting { read_only: true, ..setting(name, &[(value, *source)]) })
        .collect()
}

/// The settings of a group, with what is set for it. As in Kafka, each name has those of both kinds of groups.
pub(super) fn of_group(session_timeout_ms: Option<u64>, assignor: Option<&str>, queue: &QueueConfig) -> Vec<Setting> {
    let set = session_timeout_ms.map(Value::from);
    let default = Value::from(limits::CONSUMER_SESSION_TIMEOUT_MS);
    let timeouts: Vec<_> = set.iter().map(|set| (set, FROM_GROUP)).chain([(&default, FROM_DEFAULT)]).collect();
    let interval = Value::from(limits::CONSUMER_HEARTBEAT_INTERVAL_MS);
    let interval = setting("consumer.heartbeat.interval.ms", &[(&interval, FROM_DEFAULT)]);
    let mut settings = vec![Setting { read_only: true, ..interval }, setting(SESSION_TIMEOUT, &timeouts)];
    settings.extend(assignor.map(|assignor| setting(ASSIGNOR, &[(&assignor.into(), FROM_GROUP)])));
    for key in QueueConfig::keys() {
        let set = queue.set().get(key.name);
        let default = key.default_value();
        let values: Vec<_> = set.map(|set| (set, FROM_GROUP)).into_iter().chain([(&default, FROM_DEFAULT)]).collect();
        settings.push(Setting { documentation: Some(key.effect.to_owned()), ..setting(key.name, &values) });
    }
    settings
}

/// How many replicas a new topic gets if it names no number.
pub(super) fn default_factor(call: &Call<'_>) -> usize {
    call.engine.describe_cluster().nodes.len().min(limits::REPLICATION_FACTOR_DEFAULT as usize)
}

/// `values` has the value in use with its source, and then those that it overrides.
fn setting(name: &str, values: &[(&Value, i8)]) -> Setting {
    let (value, config_source) = values[0];
    let config_type = match value {
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.is_f64() => DOUBLE,
        Value::Number(_) => LONG,
        _ if name.ends_with(CLEANUP_POLICY) => LIST,
        _ => STRING,
    };
    let synonyms =
        values.iter().map(|(value, source)| Synonym { name: name.to_owned(), value: text(value), source: *source });
    let synonyms = synonyms.collect();
    Setting { name: name.to_owned(), value: text(value), config_source, synonyms, config_type, ..Setting::default() }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        _ if value.as_u64() == Some(limits::JSON_INTEGER_MAX) => Some(i64::MAX.to_string()),
        _ => Some(value.to_string()),
    }
}
