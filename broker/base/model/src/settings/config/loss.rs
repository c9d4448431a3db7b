//! The changes of topic settings that lose data. Each row of the table of settings names one of these rules, or none.
//!
//! A rule covers what the broker deletes because of a change, at once or later. A change that only raises the risk of a
//! loss in a failure, such as a lower `replication.factor`, has no rule.

use super::{ConfigKey, TopicConfig};

/// Says which changes of one setting lose data.
#[derive(Clone, Copy)]
pub struct LossRule {
    /// A description of the changes that lose data.
    pub condition: &'static str,
    /// Finds the loss, given all settings before and after a change of this setting.
    find: fn(&TopicConfig, &TopicConfig) -> Option<SettingLoss>,
}

/// What the broker deletes because a setting has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingLoss {
    /// The records beyond a new limit of age, or of a partition's size. At least one limit is set.
    OldRecords { retention_ms: Option<i64>, retention_bytes: Option<u64> },
    /// The records whose key has a newer record.
    ReplacedRecords,
    /// Tombstones that a reader may not have read yet.
    Tombstones,
    /// The records that only object storage has.
    ColdRecords,
    /// The whole Iceberg table.
    Table,
    /// The rows of the Iceberg table beyond a new limit of age.
    OldTableRows,
    /// These columns of the Iceberg table, with their values.
    TableColumns(Vec<String>),
}

pub(super) const CLEANUP_POLICY: LossRule = LossRule {
    condition: "you add `compact`, or you add `delete` to a topic that has a retention limit",
    find: |old, new| {
        let TopicConfig { retention_ms, retention_bytes, .. } = *new;
        if new.cleanup.compact && !old.cleanup.compact {
            Some(SettingLoss::ReplacedRecords)
        } else if new.cleanup.delete && !old.cleanup.delete && (retention_ms.is_some() || retention_bytes.is_some()) {
            Some(SettingLoss::OldRecords { retention_ms, retention_bytes })
        } else {
            None
        }
    },
};

pub(super) const RETENTION_MS: LossRule = LossRule {
    condition: "you lower it while the cleanup policy includes `delete`",
    find: |old, new| {
        let loss = SettingLoss::OldRecords { retention_ms: new.retention_ms, retention_bytes: None };
        (both_delete(old, new) && is_lower(new.retention_ms, old.retention_ms)).then_some(loss)
    },
};

pub(super) const RETENTION_BYTES: LossRule = LossRule {
    condition: RETENTION_MS.condition,
    find: |old, new| {
        let loss = SettingLoss::OldRecords { retention_ms: None, retention_bytes: new.retention_bytes };
        (both_delete(old, new) && is_lower(new.retention_bytes, old.retention_bytes)).then_some(loss)
    },
};

pub(super) const COMPACTION_LAG: LossRule = LossRule {
    condition: "you lower it while the cleanup policy includes `compact`",
    find: |old, new| {
        (both_compact(old, new) && new.min_compaction_lag_ms < old.min_compaction_lag_ms)
            .then_some(SettingLoss::ReplacedRecords)
    },
};

pub(super) const TOMBSTONE_RETENTION: LossRule = LossRule {
    condition: COMPACTION_LAG.condition,
    find: |old, new| {
        (both_compact(old, new) && new.delete_retention_ms < old.delete_retention_ms).then_some(SettingLoss::Tombstones)
    },
};

pub(super) const TIER: LossRule = LossRule {
    condition: "you turn tiered storage off",
    find: |old, new| (old.tier.is_some() && new.tier.is_none()).then_some(SettingLoss::ColdRecords),
};

pub(super) const TABLE: LossRule = LossRule {
    condition: "you turn the Iceberg table off",
    find: |old, new| (old.table.is_some() && new.table.is_none()).then_some(SettingLoss::Table),
};

pub(super) const TABLE_RETENTION: LossRule = LossRule {
    condition: "you lower it while the topic has an Iceberg table",
    find: |old, new| {
        let (old, new) = old.table.as_ref().zip(new.table.as_ref())?;
        is_lower(new.retention_ms, old.retention_ms).then_some(SettingLoss::OldTableRows)
    },
};

pub(super) const TABLE_SCHEMA: LossRule = LossRule {
    condition: "you remove a column from the Iceberg table",
    find: |old, new| {
        let (old, new) = old.table.as_ref().zip(new.table.as_ref())?;
        // No column leaves a table that follows its subject.
        if old.follows_subject || new.follows_subject {
            return None;
        }
        let removed = old.schema.columns_missing_in(&new.schema);
        (!removed.is_empty()).then_some(SettingLoss::TableColumns(removed))
    },
};

impl TopicConfig {
    /// What a topic loses because one setting changes, when it gets the settings `new` in place of these.
    pub fn loss_by(&self, setting: &str, new: &Self) -> Option<SettingLoss> {
        let rule = ConfigKey::named(setting)?.loss?;
        (rule.find)(self, new)
    }
}

/// Whether both policies have `delete`. If only the new one has it, the rule of `cleanup.policy` reports the loss.
fn both_delete(old: &TopicConfig, new: &TopicConfig) -> bool {
    old.cleanup.delete && new.cleanup.delete
}

fn both_compact(old: &TopicConfig, new: &TopicConfig) -> bool {
    old.cleanup.compact && new.cleanup.compact
}

/// Whether `limit` is lower than `other`. `None` means no limit.
fn is_lower<T: PartialOrd>(limit: Option<T>, other: Option<T>) -> bool {
    limit.is_some_and(|limit| other.is_none_or(|other| limit < other))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn config(settings: &Value) -> TopicConfig {
        TopicConfig::new(&settings.as_object().expect("an object").clone().into_iter().collect()).expect("valid")
    }

    #[test]
    fn a_change_loses_data_only_in_one_direction_and_only_where_its_setting_has_an_effect() {
        let plain = json!({});
        let compacted = json!({"cleanup.policy": "compact", "min.compaction.lag.ms": 9});
        let endless = json!({"cleanup.policy": "compact", "retention.ms": -1});
        let tiered = json!({"remote.storage.enable": true});
        let schema = json!({"properties": {"a": {}, "b": {}}});
        let table = json!({"iceberg.enable": true, "iceberg.schema": schema});
        let of_subject = json!({"iceberg.enable": true, "iceberg.schema": schema, "iceberg.columns": "subject"});
        let fewer = json!({"properties": {"a": {}}});
        let by_age = SettingLoss::OldRecords { retention_ms: Some(5), retention_bytes: None };
        let by_size = SettingLoss::OldRecords { retention_ms: None, retention_bytes: Some(5) };
        let by_default =
            SettingLoss::OldRecords { retention_ms: Some(TopicConfig::RETENTION_MS_DEFAULT), retention_bytes: None };
        for (old, setting, value, expected) in [
            (&plain, "retention.ms", json!(5), Some(by_age)),
            (&plain, "retention.ms", json!(-1), None),
            (&compacted, "retention.ms", json!(5), None),
            (&plain, "retention.bytes", json!(5), Some(by_size)),
            (&compacted, "retention.bytes", json!(5), None),
            (&plain, "cleanup.policy", json!("compact"), Some(SettingLoss::ReplacedRecords)),
            (&compacted, "cleanup.policy", json!("compact,delete"), Some(by_default)),
            (&endless, "cleanup.policy", json!("delete"), None),
            (&compacted, "min.compaction.lag.ms", json!(8), Some(SettingLoss::ReplacedRecords)),
            (&compacted, "min.compaction.lag.ms", json!(10), None),
            (&compacted, "delete.retention.ms", json!(5), Some(SettingLoss::Tombstones)),
            (&plain, "delete.retention.ms", json!(5), None),
            (&tiered, "remote.storage.enable", json!(false), Some(SettingLoss::ColdRecords)),
            (&tiered, "local.retention.ms", json!(5), None),
            (&table, "iceberg.enable", json!(false), Some(SettingLoss::Table)),
            (&plain, "iceberg.enable", json!(true), None),
            (&table, "iceberg.retention.ms", json!(5), Some(SettingLoss::OldTableRows)),
            (&plain, "iceberg.retention.ms", json!(5), None),
            (&table, "iceberg.schema", fewer.clone(), Some(SettingLoss::TableColumns(vec!["b".to_owned()]))),
            (&table, "iceberg.schema", json!({"properties": {"a": {}, "b": {}, "c": {}}}), None),
            (&of_subject, "iceberg.schema", fewer, None),
        ] {
            let mut new = old.clone();
            new[setting] = value;
            assert_eq!(config(old).loss_by(setting, &config(&new)), expected, "{setting}: from {old} to {new}");
        }
    }
}
