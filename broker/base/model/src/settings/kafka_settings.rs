//! Topic settings of Kafka that change nothing here. MirrorMaker and deployment tools copy them from topic to topic, so
//! the broker stores and returns them, as texts. Not here: the settings with an effect (`config`).

use serde_json::Value;

use crate::ConfigError;
use crate::limits::KAFKA_SETTING_BYTES_MAX;

/// Java's `Long.MAX_VALUE`, which means "no limit".
const NO_LIMIT: &str = "9223372036854775807";

/// A topic setting that only Kafka has.
pub struct KafkaSetting {
    pub name: &'static str,
    /// The value that describes this broker, if the setting promises a behaviour. `None` for a setting that only tunes
    /// Kafka, which may have any value.
    pub only_value: Option<&'static str>,
}

static SETTINGS: [KafkaSetting; 17] = [
    tuning("compression.gzip.level"),
    tuning("compression.lz4.level"),
    tuning("compression.zstd.level"),
    tuning("file.delete.delay.ms"),
    tuning("flush.messages"),
    tuning("flush.ms"),
    tuning("follower.replication.throttled.replicas"),
    tuning("index.interval.bytes"),
    tuning("leader.replication.throttled.replicas"),
    tuning("message.downconversion.enable"),
    tuning("message.format.version"),
    promise("message.timestamp.before.max.ms", NO_LIMIT),
    promise("message.timestamp.difference.max.ms", NO_LIMIT),
    tuning("preallocate"),
    tuning("segment.index.bytes"),
    tuning("segment.jitter.ms"),
    promise("unclean.leader.election.enable", "false"),
];

impl KafkaSetting {
    /// Returns all such settings, in order of name.
    pub fn all() -> &'static [Self] {
        &SETTINGS
    }

    /// The setting of this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.name == name)
    }

    pub(crate) fn check(&self, value: &Value) -> Result<(), ConfigError> {
        let rule = match (self.only_value, value.as_str()) {
            (Some(only), Some(text)) if text.eq_ignore_ascii_case(only) => return Ok(()),
            (None, Some(text)) if text.len() <= KAFKA_SETTING_BYTES_MAX => return Ok(()),
            (Some(only), _) => format!("{only:?}, because this broker has no other behaviour"),
            (None, _) => {
                format!("a string of at most {KAFKA_SETTING_BYTES_MAX} bytes (this setting has no effect here)")
            }
        };
        Err(ConfigError::Invalid { name: self.name, rule, value: value.to_string() })
    }
}

const fn tuning(name: &'static str) -> KafkaSetting {
    KafkaSetting { name, only_value: None }
}

const fn promise(name: &'static str, value: &'static str) -> KafkaSetting {
    KafkaSetting { name, only_value: Some(value) }
}
