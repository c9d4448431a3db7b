//! The topics of a project. A statement or a mirror creates its own topic, and `[topics.NAME]` adds settings to it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use levada_api::{
    AlterTopic, AssumedTopic, ChangeAction, CreateTopic, Fate, PlannedChange, ProcessorDocument, SqlPlan, Topic,
};
use levada_client::Client;
use levada_metadata::MirrorImage;
use levada_model::{CleanupPolicy, CollectTree, ConfigError, DefinitionKind, ProjectMember, TierConfig, TopicConfig};
use serde_json::{Value, json};

use super::losses;
use super::manifest::{Entry, Manifest};
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};
use crate::output::{note, plain};

const POLICY: &str = "cleanup.policy";
const REPLICAS: &str = "replication.factor";
const RETENTION: &str = TopicConfig::RETENTION;
/// The broker can add these settings, so a file that lacks one does not reset it.
const ADDED_BY_BROKER: [&str; 3] = [TierConfig::ENABLE, REPLICAS, "iceberg.schema"];

type Settings = BTreeMap<String, Value>;

pub(super) fn read(manifest: &Manifest) -> anyhow::Result<BTreeMap<String, AssumedTopic>> {
    manifest.entries("topics").iter().map(|entry| Ok((entry.name.to_owned(), parse(entry)?))).collect()
}

pub(super) async fn default_retention(client: &Client) -> anyhow::Result<Value> {
    let retention = client.topic_settings().await?.settings.into_iter().find(|setting| setting.name == RETENTION);
    Ok(retention.context("the broker lists no default for retention.ms")?.default_value)
}

pub(super) async fn plan<'a>(context: &'a Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) -> anyhow::Result<()> {
    let client = context.client;
    for entry in context.manifest.entries("topics") {
        let AssumedTopic { partitions, config } = parse(&entry)?;
        let config = with_implied(sql, entry.name, config);
        let creation = PlannedChange::new(ChangeAction::Create, "topic", entry.name);
        let (change, alter) = if context.mirrors_new_table(entry.name) {
            let config = config.into_iter().map(|(setting, value)| (setting, Some(value))).collect_tree();
            (creation, AlterTopic { config, ..AlterTopic::default() })
        } else if let Some(old) = context.topics.iter().find(|topic| topic.name == entry.name) {
            compare(context, sql, old, partitions, config).await.map_err(|error| setting_error(&entry, &error))?
        } else {
            let partitions = partitions.or(implied(sql, entry.name).map(|topic| topic.partitions)).unwrap_or(1);
            plan.add(creation, async move {
                entry.send(client.create_topic(entry.name, partitions, config)).await.map(note_warning)
            });
            continue;
        };
        plan.add(
            change,
            async move { entry.send(client.alter_topic(entry.name, &alter, None)).await.map(note_warning) },
        );
    }
    for old in context.topics.iter().filter(|topic| !topic.internal && !context.manifest.has("topics", &topic.name)) {
        if let Some(config) = settings_without_entry(context, sql, old) {
            let (change, alter) = compare(context, sql, old, None, config).await?;
            plan.add(change, async move { Ok(client.alter_topic(&old.name, &alter, None).await.map(drop)?) });
        } else if old.mirror.is_none() && !context.is_used(sql, &old.name) {
            let fate = context.fate_of(sql, "topics", &old.name);
            if let Some(change) = plan.add_surplus(fate, "topic", &old.name, client.delete_topic(&old.name)) {
                change.losses = losses::of_deletion(old);
            }
        }
    }
    Ok(())
}

/// Each entry has its `cleanup.policy`, and a stored stream its retention, so that no statement adds settings to it.
pub(super) async fn export(client: &Client, topics: &[Topic], folder: &mut NewFolder) -> anyhow::Result<()> {
    let queries = client.processors().await?.into_iter().filter(|processor| processor.query.is_some());
    let documents = queries.filter_map(|stage| stage.document.get().parse::<ProcessorDocument>().ok());
    let results: BTreeSet<_> = documents.map(|document| document.sink.topic).collect_tree();
    for Topic { name, internal, partition_count, mut config, effective_config, mirror, .. } in topics.iter().cloned() {
        if internal || !folder.takes(DefinitionKind::TopicSettings, &name) {
            continue;
        }
        let is_stored_stream = results.contains(&name) && !CleanupPolicy::of(&config).compact;
        config.extend(
            effective_config
                .into_iter()
                .filter(|(setting, _)| setting == POLICY || (is_stored_stream && setting == RETENTION)),
        );
        config.retain(|setting, value| setting != TierConfig::ENABLE || *value != true);
        if mirror.is_some() {
            let of_mirror = MirrorImage::table_config();
            config.retain(|setting, value| of_mirror.get(setting) != Some(value));
            if config.is_empty() {
                continue;
            }
        }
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

/// The topic as a statement of the files would create it.
fn implied<'a>(sql: &'a SqlPlan, name: &str) -> Option<&'a CreateTopic> {
    sql.topics.iter().find(|topic| topic.name == name)
}

/// Adds the settings of a statement to those of an entry. Beside a `cleanup.policy`, only an inherited retention is
/// added.
fn with_implied(sql: &SqlPlan, name: &str, config: Settings) -> Settings {
    let mut settings = implied(sql, name).map(|topic| topic.config.clone()).unwrap_or_default();
    if config.contains_key(POLICY) {
        settings.retain(|setting, _| setting == RETENTION && sql.stored_streams.contains_key(name));
    }
    settings.extend(config);
    settings
}

/// The settings that the topic of a statement shall have; none if the files decide none of them. Those that were set by
/// hand stay, unless the project has had an entry for the topic.
fn settings_without_entry(context: &Context<'_>, sql: &SqlPlan, old: &Topic) -> Option<Settings> {
    let mut stated = implied(sql, &old.name)?.config.clone();
    let entry = ProjectMember::new(DefinitionKind::TopicSettings, &old.name);
    if context.options.owns(&sql.projects, &entry)
        && context.options.fate_with(&sql.projects, &entry, false) != Fate::Stays
    {
        return Some(stated);
    }
    let has_window = sql.windowed_tables.contains(&old.name);
    let decided: &[&str] = if has_window { &[REPLICAS, POLICY, RETENTION] } else { &[REPLICAS] };
    stated.retain(|setting, _| decided.contains(&setting.as_str()));
    if stated.is_empty() {
        return None;
    }
    let mut settings = old.config.clone();
    settings.retain(|setting, _| !decided.contains(&setting.as_str()));
    settings.extend(stated);
    (settings != old.config).then_some(settings)
}

async fn compare(
    context: &Context<'_>,
    sql: &SqlPlan,
    old: &Topic,
    partitions: Option<u32>,
    mut config: Settings,
) -> Result<(PlannedChange, AlterTopic), ConfigError> {
    let mut change = PlannedChange::new(ChangeAction::Keep, "topic", &old.name);
    for (name, value) in old.config.iter().filter(|(name, _)| ADDED_BY_BROKER.contains(&name.as_str())) {
        config.entry(name.clone()).or_insert_with(|| value.clone());
    }
    if old.mirror.is_some() {
        config = MirrorImage::table_config().into_iter().chain(config).collect_tree();
    }
    if let Some(inherited) = sql.stored_streams.get(&old.name)
        && let Some(retention) = old.config.get(RETENTION)
        && !config.contains_key(RETENTION)
        && is_shorter(&context.default_retention, retention)
    {
        config.insert(RETENTION.to_owned(), retention.clone());
        if *retention != *inherited {
            change.notes.push(format!("it keeps {RETENTION} {retention}, although a new topic would get {inherited}"));
        }
    }
    let mut new_config = TopicConfig::check_change(Some(&old.config), &config)?;
    let mut old_config = TopicConfig::new(&old.config)?;
    let mut alter =
        AlterTopic { partitions: partitions.filter(|count| *count != old.partition_count), ..AlterTopic::default() };
    if let Some(count) = alter.partitions {
        let line = format!("partitions change from {} to {count}", old.partition_count);
        match losses::of_partitions(old, count, new_config.cleanup.compact) {
            Some(loss) => {
                // The plan runs only after its losses are confirmed.
                alter.accept_loss = true;
                change.losses.push(format!("{line}: {loss}"));
            }
            None => change.notes.push(line),
        }
    }
    let mut effective = TopicConfig::effective(&config);
    if !config.contains_key(RETENTION) {
        let keeps_all = levada_model::dead_letter::is_default_topic(&old.name);
        effective.insert(RETENTION.to_owned(), if keeps_all { json!(-1) } else { context.default_retention.clone() });
    }
    // Some defaults depend on the topic, so a setting that is not touched keeps the value that the broker reports.
    effective.retain(|name, _| old.config.get(name) != config.get(name));
    let before = json!(old.effective_config);
    let after = json!(old.effective_config.clone().into_iter().chain(effective).collect_tree::<Settings>());
    // The default of the broker may not be the built-in one.
    old_config.retention_ms = before[RETENTION].as_i64().filter(|ms| *ms >= 0);
    new_config.retention_ms = after[RETENTION].as_i64().filter(|ms| *ms >= 0);
    for name in PlannedChange::different_members(&before, &after) {
        let line = format!("{name} changes from {} to {}", plain(&before[name]), plain(&after[name]));
        match old_config.loss_by(name, &new_config) {
            Some(loss) => {
                let cause = if config.contains_key(name) { "" } else { ", because the files do not set it" };
                change.losses.push(format!("{line}{cause}: {}", losses::of_setting(context.client, old, loss).await));
            }
            None => change.notes.push(line),
        }
        alter.config.insert(name.to_owned(), config.get(name).cloned());
    }
    if alter.partitions.is_some() || !alter.config.is_empty() {
        change.action = ChangeAction::Replace;
    }
    Ok((change, alter))
}

fn note_warning(topic: Topic) {
    if let Some(warning) = topic.warning {
        note(format!("warning about the topic {}: {warning}", topic.name));
    }
}

fn is_shorter(retention: &Value, other: &Value) -> bool {
    retention.as_u64().unwrap_or(u64::MAX) < other.as_u64().unwrap_or(u64::MAX)
}
