//! The settings of what a topic has in the object store: its tier (KIP-405, KIP-950) and its Iceberg table. Also the
//! rules that only a change of settings must follow, and stored settings need not.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{CleanupPolicy, ConfigError, ConfigKey, JSON_MAX, TopicConfig, number};
use crate::{SchemaError, TableSchema, limits};

const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
const LOCAL_RETENTION: [&str; 2] = ["local.retention.bytes", "local.retention.ms"];
const SCHEMA: &str = "iceberg.schema";

/// The settings of tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierConfig {
    /// `local.retention.ms`; none means that only `retention.ms` removes local segments by age.
    pub local_retention_ms: Option<i64>,
    /// `local.retention.bytes`; none means that only `retention.bytes` removes local segments by size.
    pub local_retention_bytes: Option<u64>,
    /// `remote.log.copy.disable`: there are no uploads, and no local retention.
    pub is_copy_disabled: bool,
}

/// The settings of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableConfig {
    /// `iceberg.schema`.
    pub schema: TableSchema,
    /// Whether `iceberg.columns` is `subject`.
    pub follows_subject: bool,
    /// `iceberg.commit.ms`.
    pub commit_ms: i64,
    /// `iceberg.retention.ms`; none means for ever.
    pub retention_ms: Option<i64>,
}

impl TierConfig {
    /// The setting that enables tiered storage.
    pub const ENABLE: &str = "remote.storage.enable";

    /// Whether these settings enable tiered storage.
    pub fn is_on(set: &BTreeMap<String, Value>) -> bool {
        value_of(set, Self::ENABLE) == true
    }

    /// Whether these settings enable tiered storage, or rule out uploads.
    pub fn is_chosen(set: &BTreeMap<String, Value>) -> bool {
        set.contains_key(Self::ENABLE) || value_of(set, "remote.log.copy.disable") == true
    }

    pub(super) fn of(all: &BTreeMap<String, Value>) -> Option<Self> {
        let [bytes, ms] = LOCAL_RETENTION.map(|name| Some(number(all, name)).filter(|limit| *limit >= 0));
        Self::is_on(all).then(|| Self {
            local_retention_ms: ms,
            local_retention_bytes: bytes.map(i64::cast_unsigned),
            is_copy_disabled: all["remote.log.copy.disable"] == true,
        })
    }
}

impl TableConfig {
    /// The setting that turns the table on.
    pub const ENABLE: &str = "iceberg.enable";

    /// Whether these settings turn the table on.
    pub fn is_on(set: &BTreeMap<String, Value>) -> bool {
        value_of(set, Self::ENABLE) == true
    }

    pub(super) fn of(all: &BTreeMap<String, Value>) -> Result<Option<Self>, ConfigError> {
        let schema = TableSchema::parse_stored(&all[SCHEMA]).map_err(invalid_schema)?;
        Ok(Self::is_on(all).then(|| Self {
            schema,
            follows_subject: all["iceberg.columns"] == "subject",
            commit_ms: number(all, "iceberg.commit.ms"),
            retention_ms: Some(number(all, "iceberg.retention.ms")).filter(|ms| *ms >= 0),
        }))
    }
}

impl ConfigKey {
    /// Whether its value may also be a text, such as `"true"` or `"-2"`. Versions without an object store keep these
    /// settings as texts for Kafka's tools.
    pub fn takes_text(&self) -> bool {
        self.name.starts_with("local.") || self.name.starts_with("remote.")
    }

    /// Whether the value is a text that may be stored. If it is not valid, the default is in use.
    pub(super) fn is_text(&self, value: &Value) -> bool {
        self.takes_text() && value.as_str().is_some_and(|text| text.len() <= limits::KAFKA_SETTING_BYTES_MAX)
    }

    /// Larger integers than JSON has, such as Java's `Long.MAX_VALUE`, become the largest one.
    pub(super) fn parse(&self, text: &str) -> Option<Value> {
        let text = text.trim().to_ascii_lowercase();
        let value =
            text.parse::<bool>().map(Value::from).or_else(|_| text.parse::<i64>().map(|n| n.min(JSON_MAX).into()));
        value.ok().filter(self.check)
    }
}

impl TopicConfig {
    /// Whether these settings delete records by a retention that nobody has chosen for the topic. Each new topic stores
    /// the default of its node, so none of the `defaults_ms` is a choice.
    pub fn has_default_retention(set: &BTreeMap<String, Value>, defaults_ms: &[i64]) -> bool {
        let is_default = set.get(Self::RETENTION).is_none_or(|ms| defaults_ms.iter().any(|default| ms == default));
        is_default && !CleanupPolicy::of(set).compact && value_of(set, "retention.bytes") == -1
    }

    /// As [`new`](Self::new), for settings that a client wants. `old` has those of the topic, if it exists.
    ///
    /// # Errors
    /// Also when a new value is not valid, or the change is not possible.
    pub fn check_change(
        old: Option<&BTreeMap<String, Value>>,
        new: &BTreeMap<String, Value>,
    ) -> Result<Self, ConfigError> {
        let config = Self::new(new)?;
        for (name, value) in new.iter().filter(|(name, value)| old.and_then(|old| old.get(*name)) != Some(value)) {
            let Some(key) = ConfigKey::named(name) else { continue };
            if key.takes_text() && value.as_str().is_some_and(|text| key.parse(text).is_none()) {
                return Err(key.invalid(value));
            }
            // Commands and snapshots add levels, and must stay readable.
            if is_deeper(value, limits::SETTING_DEPTH_MAX) {
                let reason = format!("it has more than {} levels of nesting: remove some", limits::SETTING_DEPTH_MAX);
                return Err(ConfigError::Document { name: key.name, reason });
            }
        }
        if config.tier.is_some()
            && config.cleanup.compact
            && let Some(name) = LOCAL_RETENTION.into_iter().find(|name| value_of(new, name).as_i64() >= Some(0))
        {
            return Err(invalid(new, name, "-2, because a compacted topic stays whole on the disks"));
        }
        if config.tier.is_some() {
            check_local_retention(old, new)?;
        }
        if let Some(old) = old {
            check_tier_change(old, new)?;
        }
        if let Some(schema) = new_schema(old, new) {
            let continued = old.filter(|old| TableConfig::is_on(old) && TableConfig::is_on(new));
            let before = continued.and_then(|old| TableSchema::parse_stored(&value_of(old, SCHEMA)).ok());
            let checked = TableSchema::parse(&schema).and_then(|after| before.unwrap_or_default().check_change(&after));
            checked.map_err(invalid_schema)?;
        }
        Ok(config)
    }
}

/// The schema in the new settings, if it has changed, or if a table begins with it.
fn new_schema(old: Option<&BTreeMap<String, Value>>, new: &BTreeMap<String, Value>) -> Option<Value> {
    let schema = value_of(new, SCHEMA);
    let is_turned_on = TableConfig::is_on(new) && !old.is_some_and(TableConfig::is_on);
    (is_turned_on || old.is_none_or(|old| value_of(old, SCHEMA) != schema)).then_some(schema)
}

/// A new local limit above the whole one means that the two are swapped. The whole one may still be lowered alone.
fn check_local_retention(
    old: Option<&BTreeMap<String, Value>>,
    new: &BTreeMap<String, Value>,
) -> Result<(), ConfigError> {
    for (local, whole) in LOCAL_RETENTION.into_iter().zip(["retention.bytes", "retention.ms"]) {
        let value = value_of(new, local);
        if let Some(limit) = value_of(new, whole).as_i64().filter(|limit| *limit >= 0)
            && value.as_i64() > Some(limit)
            && old.is_none_or(|old| value_of(old, local) != value)
        {
            return Err(invalid(
                new,
                local,
                &format!("at most {limit}, because {whole} also removes records from object storage"),
            ));
        }
    }
    Ok(())
}

fn check_tier_change(old: &BTreeMap<String, Value>, new: &BTreeMap<String, Value>) -> Result<(), ConfigError> {
    match (TierConfig::is_on(old), TierConfig::is_on(new)) {
        (true, false) if value_of(new, DELETE_ON_DISABLE) != true => {
            let rule = format!(
                "true; turning tiered storage off deletes the records that exist only in object storage, so it needs \
                 {DELETE_ON_DISABLE}=true, while remote.log.copy.disable=true only stops the uploads"
            );
            Err(invalid(new, TierConfig::ENABLE, &rule))
        }
        (true, true) if CleanupPolicy::of(old).compact != CleanupPolicy::of(new).compact => {
            let rule = format!(
                "{} while the topic uses tiered storage; to add or remove compact, first set {}=false and {DELETE_ON_DISABLE}=true",
                value_of(old, "cleanup.policy"),
                TierConfig::ENABLE
            );
            Err(invalid(new, "cleanup.policy", &rule))
        }
        _ => Ok(()),
    }
}

fn value_of(set: &BTreeMap<String, Value>, name: &str) -> Value {
    ConfigKey::named(name).expect("it is in the table").value_in(set)
}

fn invalid(set: &BTreeMap<String, Value>, name: &'static str, rule: &str) -> ConfigError {
    ConfigError::Invalid { name, rule: rule.to_owned(), value: value_of(set, name).to_string() }
}

fn invalid_schema(SchemaError(reason): SchemaError) -> ConfigError {
    ConfigError::Document { name: SCHEMA, reason }
}

fn is_deeper(value: &Value, levels: usize) -> bool {
    match value {
        Value::Array(all) => levels == 0 || all.iter().any(|inner| is_deeper(inner, levels - 1)),
        Value::Object(all) => levels == 0 || all.values().any(|inner| is_deeper(inner, levels - 1)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn map(settings: Value) -> BTreeMap<String, Value> {
        settings.as_object().expect("an object").clone().into_iter().collect()
    }

    fn table(properties: Value) -> Value {
        json!({"iceberg.enable": true, SCHEMA: {"properties": properties}})
    }

    #[test]
    fn stored_texts_are_parsed_or_give_the_default() {
        let stored = map(json!({
            TierConfig::ENABLE: " TRUE", "local.retention.ms": "9223372036854775807", "local.retention.bytes": "much",
            "remote.log.copy.disable": "1",
        }));
        let tier =
            TierConfig { local_retention_ms: Some(JSON_MAX), local_retention_bytes: None, is_copy_disabled: false };
        assert_eq!(TopicConfig::new(&stored).expect("it opens").tier, Some(tier));
        assert_eq!(TopicConfig::effective(&stored)["local.retention.bytes"], -2);
        assert_eq!(TopicConfig::check_change(Some(&stored), &stored).expect("old texts may stay").tier, Some(tier));
        assert_eq!(
            TopicConfig::check_change(None, &stored).expect_err("new ones must parse").name(),
            "local.retention.bytes"
        );
    }

    fn limits(unit: &str, local: i64, whole: i64) -> Value {
        json!({TierConfig::ENABLE: true, format!("local.retention.{unit}"): local, format!("retention.{unit}"): whole})
    }

    #[test]
    fn changes_that_would_lose_or_misread_records_are_rejected() {
        let on = json!({TierConfig::ENABLE: true});
        let long = table(json!({"a": {"type": "integer"}}));
        let reserved = table(json!({"_deleted": {}, "a": {"$ref": "#/gone"}}));
        let deep = (0..limits::SETTING_DEPTH_MAX).fold(json!({}), |inner, _| json!({"a": inner}));
        for (old, new, expected) in [
            (&on, json!({}), Some("needs remote.log.delete.on.disable=true")),
            (&on, json!({DELETE_ON_DISABLE: "true", "cleanup.policy": "compact"}), None),
            (&on, json!({TierConfig::ENABLE: true, "cleanup.policy": "compact"}), Some("to add or remove compact")),
            (
                &long,
                json!({TierConfig::ENABLE: true, "cleanup.policy": "compact", "local.retention.ms": 0}),
                Some("stays whole"),
            ),
            (&long, json!({"cleanup.policy": "compact", "local.retention.ms": "5"}), None),
            (&on, limits("ms", 6, 5), Some("at most 5, because retention.ms")),
            (&on, limits("bytes", 6, 5), Some("at most 5, because retention.bytes")),
            (&on, limits("ms", 5, 5), None),
            (&on, limits("ms", 6, -1), None),
            (&limits("ms", 6, 7), limits("ms", 6, 5), None),
            (
                &long,
                table(json!({"a": {"type": "number"}})),
                Some(r#"for iceberg.schema: the property "a" has the type integer"#),
            ),
            (&long, table(json!({"b": {"type": "number"}})), None),
            (&long, json!({SCHEMA: {"properties": {"a": {"type": "number"}}}}), None),
            (&long, json!({SCHEMA: {"id": {"type": "integer"}}}), Some(r#"no object "properties""#)),
            (&long, table(json!({"_POS": {}})), Some("is a column of Iceberg itself")),
            (&reserved, reserved.clone(), None),
            (&reserved, table(json!({"_deleted": {}, "b": {}})), None),
            (&reserved, table(json!({"_deleted": {}, "_file": {}})), Some(r#""_file" is a column of Iceberg"#)),
            (&reserved, table(json!({"a": {"$ref": "#/gone"}})), Some("refers to")),
            (
                &json!({SCHEMA: {"properties": {"_row_id": {}}}}),
                table(json!({"_row_id": {}})),
                Some("of Iceberg itself"),
            ),
            (&long, json!({"validator.config": deep}), Some("levels of nesting")),
        ] {
            let error = TopicConfig::check_change(Some(&map(old.clone())), &map(new.clone()))
                .err()
                .map(|error| error.to_string());
            assert_eq!(
                error.as_ref().map(|message| message.contains(expected.unwrap_or("?"))),
                expected.map(|_| true),
                "{new}: {error:?}"
            );
        }
    }
}
