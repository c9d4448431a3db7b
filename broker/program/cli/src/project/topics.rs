//! The topics of a project. A statement creates its own topic, and `[topics.NAME]` adds settings to it.

use std::collections::BTreeMap;

use anyhow::Context as _;
use levada_api::{AlterTopic, AssumedTopic, ChangeAction, CreateTopic, PlannedChange, SqlPlan, Topic};
use levada_client::Client;
use levada_model::{ConfigError, ConfigKey, TierConfig, TopicConfig};
use serde_json::{Value, json};

use super::manifest::{Entry, Manifest};
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};
use crate::output::plain;

const POLICY: &str = "cleanup.policy";
const RETENTION: &str = TopicConfig::RETENTION;
/// The broker can add these settings, so a file that lacks one does not reset it.
const ADDED_BY_BROKER: [&str; 3] = [TierConfig::ENABLE, "replication.factor", "iceberg.schema"];
/// A lower value of one of these deletes records. A negative value is no limit.
const RETENTIONS: [&str; 3] = [RETENTION, "retention.bytes", "iceberg.retention.ms"];

type Settings = BTreeMap<String, Value>;

pub(super) fn read(manifest: &Manifest) -> anyhow::Result<BTreeMap<String, AssumedTopic>> {
    manifest.entries("topics").iter().map(|entry| Ok((entry.name.to_owned(), parse(entry)?))).collect()
}

pub(super) async fn default_retention(client: &Client) -> anyhow::Result<Value> {
    let retention = client.topic_settings().await?.settings.into_iter().find(|setting| setting.name == RETENTION);
    Ok(retention.context("the broker lists no default for retention.ms")?.default_value)
}

pub(super) fn plan<'a>(context: &'a Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) -> anyhow::Result<()> {
    let client = context.client;
    for entry in context.manifest.entries("topics") {
        let AssumedTopic { partitions, mut config } = parse(&entry)?;
        let implied = sql.topics.iter().find(|topic| topic.name == entry.name);
        if let Some(implied) = implied
            && !config.contains_key(POLICY)
        {
            config = implied.config.clone().into_iter().chain(config).collect();
        }
        let Some(old) = context.topics.iter().find(|topic| topic.name == entry.name) else {
            let partitions = partitions.or(implied.map(|topic| topic.partitions)).unwrap_or(1);
            plan.add(PlannedChange::new(ChangeAction::Create, "topic", entry.name), async move {
                client.create_topic(entry.name, partitions, config).await.map(drop).map_err(|it| entry.rejection(it))
            });
            continue;
        };
        let (change, alter) =
            compare(context, old, partitions, config).map_err(|error| setting_error(&entry, &error))?;
        plan.add(change, async move {
            client.alter_topic(entry.name, &alter, None).await.map(drop).map_err(|error| entry.rejection(error))
        });
    }
    for old in context.topics.iter().filter(|it| !it.internal && !context.manifest.has("topics", &it.name)) {
        match sql.topics.iter().find(|topic| topic.name == old.name) {
            // The `RETENTION` of a window is a setting of its topic.
            Some(CreateTopic { config, .. }) if config.contains_key(RETENTION) => {
                let (change, alter) =
                    compare(context, old, None, old.config.clone().into_iter().chain(config.clone()).collect())?;
                plan.add(change, async move { Ok(client.alter_topic(&old.name, &alter, None).await.map(drop)?) });
            }
            _ if context.prunes("topics", &old.name) && !context.is_used(sql, &old.name) => {
                let change = plan.delete("topic", &old.name, client.delete_topic(&old.name));
                if old.partitions.iter().any(|it| it.high_watermark > it.log_start_offset || it.unavailable.is_some()) {
                    change.losses.push("its records are deleted".to_owned());
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Each entry has its `cleanup.policy`, so that no statement adds settings to it.
pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    for Topic { name, internal, partition_count, mut config, effective_config, .. } in client.topics().await? {
        if internal || !folder.takes(&name) {
            continue;
        }
        config.extend(effective_config.into_iter().filter(|(setting, _)| setting == POLICY));
        config.retain(|setting, value| setting != TierConfig::ENABLE || *value != true);
        folder.add_entry("topics", Some(&name), &json!({ "partitions": partition_count, "config": config }));
    }
    Ok(())
}

pub(super) fn setting_error(entry: &Entry<'_>, error: &ConfigError) -> anyhow::Error {
    entry.error(&format!("/config/{}", error.name()), error)
}

fn parse(entry: &Entry<'_>) -> anyhow::Result<AssumedTopic> {
    let mut entry = entry.clone();
    entry.resolve_json("config")?;
    let topic: AssumedTopic = entry.parse()?;
    TopicConfig::new(&topic.config).map_err(|error| setting_error(&entry, &error))?;
    Ok(topic)
}

fn compare(
    context: &Context<'_>,
    old: &Topic,
    partitions: Option<u32>,
    mut config: Settings,
) -> Result<(PlannedChange, AlterTopic), ConfigError> {
    for (name, value) in old.config.iter().filter(|(name, _)| ADDED_BY_BROKER.contains(&name.as_str())) {
        config.entry(name.clone()).or_insert_with(|| value.clone());
    }
    let cleanup = TopicConfig::check_change(Some(&old.config), &config)?.cleanup;
    let old_cleanup = TopicConfig::new(&old.config)?.cleanup;
    let mut change = PlannedChange::new(ChangeAction::Keep, "topic", &old.name);
    let mut alter =
        AlterTopic { partitions: partitions.filter(|it| *it != old.partition_count), ..AlterTopic::default() };
    if let Some(count) = alter.partitions {
        let list = if count < old.partition_count { &mut change.losses } else { &mut change.notes };
        list.push(format!("partitions change from {} to {count}", old.partition_count));
    }
    let mut effective = TopicConfig::effective(&config);
    if !config.contains_key(RETENTION) {
        effective.insert(RETENTION.to_owned(), context.default_retention.clone());
    }
    for name in ConfigKey::all().iter().map(|key| key.name) {
        let before = old.effective_config.get(name).unwrap_or(&Value::Null);
        let after = &effective[name];
        if old.config.get(name) == config.get(name) || before == after {
            continue;
        }
        let loses = match name {
            POLICY => (cleanup.delete && !old_cleanup.delete) || (cleanup.compact && !old_cleanup.compact),
            TierConfig::ENABLE => *after == false,
            _ => RETENTIONS.contains(&name) && after.as_u64().unwrap_or(u64::MAX) < before.as_u64().unwrap_or(u64::MAX),
        };
        let list = if loses { &mut change.losses } else { &mut change.notes };
        list.push(format!("{name} changes from {} to {}", plain(before), plain(after)));
        alter.config.insert(name.to_owned(), config.get(name).cloned());
    }
    if alter.partitions.is_some() || !alter.config.is_empty() {
        change.action = ChangeAction::Replace;
    }
    Ok((change, alter))
}
