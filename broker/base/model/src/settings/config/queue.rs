//! The settings of a queue. The names are Kafka's where Kafka has the setting (KIP-932, KIP-1191).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jiff::{Span, SpanRelativeTo};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::{ConfigError, ConfigKey, number, one_of, text};
use crate::json::trees;
use crate::{TopicName, dead_letter, limits};

/// The settings of a queue: those that were set, and the values in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "BTreeMap<String, Value>")]
pub struct QueueConfig {
    set: BTreeMap<String, Value>,
    /// `delay.header`.
    pub delay_header: Option<String>,
    /// `errors.deadletterqueue.topic.name`, if it names a topic. See also [`discards_dead`](Self::discards_dead).
    pub dead_letter_topic: Option<TopicName>,
    /// Whether `order` is `key`.
    pub is_ordered: bool,
    /// `retry.backoff.ms`.
    pub backoff_ms: u64,
    /// `retry.backoff.max.ms`.
    pub backoff_ms_max: u64,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `share.delivery.count.limit`.
    pub deliveries_max: u16,
    /// `share.heartbeat.interval.ms`, but at most a third of the session time-out.
    pub heartbeat_interval_ms: u64,
    /// Whether `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// `share.partition.max.record.locks`.
    pub partition_locks_max: u64,
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u64,
    /// `share.renew.acknowledge.enable`.
    pub allows_renew: bool,
    /// `share.session.timeout.ms`.
    pub session_timeout_ms: u64,
}

/// Where a queue starts in a topic that a Kafka client subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the log start.
    Earliest,
    /// At the end.
    Latest,
    /// At the first record that is at most so many milliseconds old.
    ByDuration(i64),
}

const BACKOFF: &str = "retry.backoff.ms";
const DELIVERIES: &str = "share.delivery.count.limit";
const ISOLATION: &str = "share.isolation.level";

/// All settings, in order of name.
static KEYS: [ConfigKey; 15] = [
    ConfigKey {
        name: "delay.header",
        rule: "the name of a header, of at most 249 bytes and without spaces around it, or \"\"",
        effect: "the header that schedules a record. A record with this header is not delivered before the time in \
                 the header, and retention keeps the queue's unfinished records",
        loss: None,
        default: || json!(""),
        check: |v| v.as_str().is_some_and(|name| name.len() <= limits::NAME_BYTES_MAX && name == name.trim()),
    },
    ConfigKey {
        name: QueueConfig::DEAD_LETTER_TOPIC,
        rule: "the name of a topic, or \"\"",
        effect: "the dead-letter topic. If it is not set, the dead letters of each topic go to TOPIC.dead-letter. If \
                 it is set to \"\", the queue counts and discards the records that it would dead-letter",
        loss: None,
        default: || json!(""),
        check: |v| v.as_str().is_some_and(|name| name.is_empty() || TopicName::new(name).is_ok()),
    },
    ConfigKey {
        name: "order",
        rule: "\"none\" or \"key\"",
        effect: "the delivery order. With \"key\", a record is not delivered until the earlier records with the same \
                 key in its partition are finished",
        loss: None,
        default: || json!("none"),
        check: |v| one_of(v, &["none", "key"]),
    },
    ConfigKey {
        name: "retry.backoff.max.ms",
        rule: "an integer from 0 to 604800000 (7 days)",
        effect: "the upper limit of the delay that grows from retry.backoff.ms",
        loss: None,
        default: || json!(3_600_000),
        check: |v| is_in(v, 0..=limits::QUEUE_DELAY_MS_MAX),
    },
    ConfigKey {
        name: BACKOFF,
        rule: "an integer from 0 to 604800000 (7 days)",
        effect: "the delay before a released record is redelivered, unless the worker specifies a delay. It doubles \
                 with each delivery",
        loss: None,
        default: || json!(0),
        check: |v| is_in(v, 0..=limits::QUEUE_DELAY_MS_MAX),
    },
    ConfigKey {
        name: "share.assignment.interval.ms",
        rule: "an integer from 0 to 3600000",
        effect: "no effect, because each Kafka client is assigned all partitions. The broker only stores the value",
        loss: None,
        default: || json!(1_000),
        check: |v| is_in(v, 0..=3_600_000),
    },
    ConfigKey {
        name: "share.assignor.offload.enable",
        rule: "true or false",
        effect: "no effect, because each Kafka client is assigned all partitions. The broker only stores the value",
        loss: None,
        default: || json!(true),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "share.auto.offset.reset",
        rule: "\"latest\", \"earliest\", or \"by_duration:\" and an ISO 8601 duration such as P1DT12H",
        effect: "where the queue starts reading a topic when a Kafka client first subscribes to it",
        loss: None,
        default: || json!("latest"),
        check: |v| v.as_str().and_then(OffsetReset::parse).is_some(),
    },
    ConfigKey {
        name: DELIVERIES,
        rule: "an integer from 1 to 1000",
        effect: "the number of failed deliveries after which a record is dead-lettered",
        loss: None,
        default: || json!(5),
        check: |v| is_in(v, 1..=limits::QUEUE_DELIVERIES_MAX),
    },
    ConfigKey {
        name: "share.heartbeat.interval.ms",
        rule: "an integer from 100 to 1800000",
        effect: "the heartbeat interval of Kafka clients. It is capped at a third of share.session.timeout.ms",
        loss: None,
        default: || json!(5_000),
        check: |v| is_in(v, limits::SESSION_TIMEOUT_MS),
    },
    ConfigKey {
        name: ISOLATION,
        rule: "\"read_uncommitted\" or \"read_committed\"",
        effect: "whether the queue delivers records from open and aborted transactions",
        loss: None,
        default: || json!("read_uncommitted"),
        check: |v| one_of(v, &["read_uncommitted", "read_committed"]),
    },
    ConfigKey {
        name: "share.partition.max.record.locks",
        rule: "an integer from 1 to 100000",
        effect: "the maximum number of records per partition that can be locked at the same time",
        loss: None,
        default: || json!(2_000),
        check: |v| is_in(v, 1..=limits::QUEUE_LOCKS_MAX),
    },
    ConfigKey {
        name: "share.record.lock.duration.ms",
        rule: "an integer from 100 to 43200000 (12 hours)",
        effect: "how long a received record stays locked for its worker, unless the request specifies a duration",
        loss: None,
        default: || json!(30_000),
        check: |v| is_in(v, limits::QUEUE_LOCK_MS),
    },
    ConfigKey {
        name: "share.renew.acknowledge.enable",
        rule: "true or false",
        effect: "whether Kafka clients may extend their locks",
        loss: None,
        default: || json!(true),
        check: Value::is_boolean,
    },
    ConfigKey {
        name: "share.session.timeout.ms",
        rule: "an integer from 100 to 1800000",
        effect: "how long a Kafka client can go without a heartbeat before it is removed from the share group",
        loss: None,
        default: || json!(45_000),
        check: |v| is_in(v, limits::SESSION_TIMEOUT_MS),
    },
];

impl QueueConfig {
    /// The setting that names the topic for dead letters.
    pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

    /// All settings, in order of name. Their defaults are Kafka's.
    pub fn keys() -> &'static [ConfigKey] {
        &KEYS
    }

    /// The settings of a queue that a client creates for one topic. They have safer defaults than Kafka's.
    ///
    /// # Errors
    /// An unknown name or an invalid value. Also if the topic's name is too long for the default topic of dead letters.
    pub fn for_topic(topic: &TopicName, mut set: BTreeMap<String, Value>) -> Result<Self, ConfigError> {
        for (name, value) in [
            (Self::DEAD_LETTER_TOPIC, json!(format!("{topic}{}", dead_letter::SUFFIX))),
            (BACKOFF, json!(1_000)),
            (DELIVERIES, json!(10)),
            (ISOLATION, json!("read_committed")),
        ] {
            set.entry(name.to_owned()).or_insert(value);
        }
        set.try_into()
    }

    /// These settings after changes by a Kafka client, whose values are texts. None removes a setting.
    ///
    /// # Errors
    /// An unknown name or an invalid value.
    pub fn changed(&self, changes: &BTreeMap<String, Option<String>>) -> Result<Self, ConfigError> {
        let mut set = self.set.clone();
        for (name, text) in changes {
            let key = key_named(name)?;
            match text {
                Some(text) => set.insert(name.clone(), key.parse(text).unwrap_or_else(|| text.trim().into())),
                None => set.remove(name),
            };
        }
        set.try_into()
    }

    /// Whether the dead-letter topic was set to `""`. If it is not set at all, each topic has its default one.
    pub fn discards_dead(&self) -> bool {
        self.dead_letter_topic.is_none() && self.set.contains_key(Self::DEAD_LETTER_TOPIC)
    }

    /// The settings that were set.
    pub fn set(&self) -> &BTreeMap<String, Value> {
        &self.set
    }

    /// All settings with their values.
    pub fn effective(&self) -> BTreeMap<String, Value> {
        effective(&self.set)
    }

    /// The settings that were set, as a JSON object.
    pub fn to_json(&self) -> String {
        json!(self.set).to_string()
    }

    /// Reads what [`to_json`](Self::to_json) writes.
    ///
    /// # Errors
    /// A description of what is wrong with the text.
    pub fn from_json(json: &str) -> Result<Self, String> {
        serde_json::from_str(json).map_err(|error| error.to_string())
    }
}

impl<'de> Deserialize<'de> for QueueConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let set: BTreeMap<String, Value> = trees(deserializer)?;
        set.try_into().map_err(serde::de::Error::custom)
    }
}

impl Default for QueueConfig {
    fn default() -> Self {
        BTreeMap::new().try_into().expect("the defaults are valid")
    }
}

impl TryFrom<BTreeMap<String, Value>> for QueueConfig {
    type Error = ConfigError;

    fn try_from(set: BTreeMap<String, Value>) -> Result<Self, ConfigError> {
        for (name, value) in &set {
            let key = key_named(name)?;
            if !(key.check)(value) {
                return Err(key.invalid(value));
            }
        }
        let all = effective(&set);
        let session_timeout_ms = unsigned(&all, "share.session.timeout.ms");
        Ok(Self {
            set,
            delay_header: Some(text(&all, "delay.header").to_owned()).filter(|name| !name.is_empty()),
            dead_letter_topic: TopicName::new(text(&all, Self::DEAD_LETTER_TOPIC)).ok(),
            is_ordered: all["order"] == "key",
            backoff_ms: unsigned(&all, BACKOFF),
            backoff_ms_max: unsigned(&all, "retry.backoff.max.ms"),
            offset_reset: OffsetReset::parse(text(&all, "share.auto.offset.reset")).expect("it was checked"),
            deliveries_max: unsigned(&all, DELIVERIES).try_into().expect("it was checked"),
            heartbeat_interval_ms: unsigned(&all, "share.heartbeat.interval.ms").min(session_timeout_ms / 3),
            reads_committed: all[ISOLATION] == "read_committed",
            partition_locks_max: unsigned(&all, "share.partition.max.record.locks"),
            lock_ms: unsigned(&all, "share.record.lock.duration.ms"),
            allows_renew: all["share.renew.acknowledge.enable"] == true,
            session_timeout_ms,
        })
    }
}

impl From<QueueConfig> for BTreeMap<String, Value> {
    fn from(config: QueueConfig) -> Self {
        config.set
    }
}

impl OffsetReset {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => {
                // jiff also reads signs, and forms such as "1 hour", which Kafka rejects.
                let iso = text.strip_prefix("by_duration:").filter(|iso| iso.starts_with(['P', 'p']))?;
                let span: Span = iso.parse().ok()?;
                let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
                duration.as_millis().try_into().ok().map(Self::ByDuration)
            }
        }
    }
}

fn key_named(name: &str) -> Result<&'static ConfigKey, ConfigError> {
    KEYS.iter().find(|key| key.name == name).ok_or_else(|| ConfigError::unknown("queue", name, &KEYS, &[]))
}

fn effective(set: &BTreeMap<String, Value>) -> BTreeMap<String, Value> {
    KEYS.iter().map(|key| (key.name.to_owned(), key.value_in(set))).collect()
}

fn is_in(value: &Value, range: RangeInclusive<u64>) -> bool {
    value.as_u64().is_some_and(|number| range.contains(&number))
}

fn unsigned(all: &BTreeMap<String, Value>, name: &str) -> u64 {
    number(all, name).cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(name: &str, text: &str) -> Result<QueueConfig, String> {
        let changes = BTreeMap::from([(name.to_owned(), Some(text.to_owned()))]);
        QueueConfig::default().changed(&changes).map_err(|error| error.to_string())
    }

    #[test]
    fn a_queue_for_a_topic_has_safer_defaults_which_its_settings_replace() {
        let topic = TopicName::new("jobs").expect("a name");
        let config = QueueConfig::for_topic(&topic, [(BACKOFF.to_owned(), json!(7))].into()).expect("valid");
        assert_eq!((config.backoff_ms, config.deliveries_max, config.reads_committed), (7, 10, true));
        assert_eq!(config.dead_letter_topic, TopicName::new("jobs.dead-letter").ok());
        assert_eq!(QueueConfig::from_json(&config.to_json()), Ok(config));
        let kafka = QueueConfig::default();
        assert_eq!((kafka.backoff_ms, kafka.deliveries_max, kafka.reads_committed), (0, 5, false));
        assert_eq!((kafka.discards_dead(), kafka.dead_letter_topic), (false, None));
        assert_eq!(changed(QueueConfig::DEAD_LETTER_TOPIC, "").map(|config| config.discards_dead()), Ok(true));
    }

    #[test]
    fn texts_become_values_of_the_type_of_their_setting() {
        assert_eq!(changed(DELIVERIES, " 3").map(|config| config.deliveries_max), Ok(3));
        assert_eq!(changed("share.renew.acknowledge.enable", "FALSE").map(|config| config.allows_renew), Ok(false));
        assert_eq!(changed("delay.header", "17").map(|config| config.delay_header), Ok(Some("17".to_owned())));
        assert_eq!(changed("share.session.timeout.ms", "600").map(|config| config.heartbeat_interval_ms), Ok(200));
        let reset = changed("share.auto.offset.reset", "by_duration:P1DT0.5S").map(|config| config.offset_reset);
        assert_eq!(reset, Ok(OffsetReset::ByDuration(86_400_500)));
    }

    #[test]
    fn an_unknown_name_and_a_value_outside_its_rule_are_rejected() {
        let expected = "invalid value \"0\" for share.delivery.count.limit: expected an integer from 1 to 1000";
        assert_eq!(changed(DELIVERIES, "0"), Err(expected.to_owned()));
        assert!(changed("retention.ms", "1").is_err_and(|error| error.starts_with("unknown queue setting")));
        assert!(changed("odrer", "key").is_err_and(|error| error.ends_with("did you mean order?")));
        for duration in ["", "-PT1H", "1 hour", "P1M"] {
            assert!(changed("share.auto.offset.reset", &format!("by_duration:{duration}")).is_err(), "{duration}");
        }
        assert!(QueueConfig::try_from(BTreeMap::from([("delay.header".to_owned(), json!("at "))])).is_err());
        assert!(KEYS.is_sorted_by_key(|key| key.name));
    }
}
