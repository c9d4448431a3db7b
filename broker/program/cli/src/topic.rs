//! `levada topic`: creates, lists, describes, changes, deletes, truncates and compacts topics, and looks up keys.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::{ArgGroup, Args, Subcommand};
use levada_api::{
    AlterTopic, CompactedTopic, Compaction, ErrorCode, IcebergTable, Partition, PartitionState, PartitionerFallbacks,
    RejectedWrites, Topic, TruncateBefore, WaitingFor,
};
use levada_client::Client;
use levada_model::json::{Tree, read_tree};
use levada_model::{ConfigKey, KafkaSetting};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::confirmation::{Confirmation, Question};
use crate::consume::{self, ConsumeCommand};
use crate::failure::Usage;
use crate::input::json_argument;
use crate::output::{Format, Printer, counted, node_list, note, one_line, plain, table, time_text};
use crate::produce::{self, ProduceCommand};
use crate::project::losses;
use crate::table::note_dropped_columns;
use crate::units::milliseconds;
use crate::{dependents, habits, settings};

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    /// Create a topic.
    Create(Create),
    /// List all topics.
    List,
    /// Show the partitions and settings of a topic.
    Describe(TopicName),
    /// Change the settings or the number of partitions of a topic.
    Alter(Alter),
    /// Delete a topic and all its records.
    Delete(Delete),
    /// Delete the records before an offset.
    Truncate(Truncate),
    /// Compact a topic now instead of waiting for maintenance. The topic's `cleanup.policy` must be `compact`.
    Compact(Compact),
    /// Print the latest value of a key. The exit code is 1 if the key is missing or deleted.
    Lookup(Lookup),
    /// The same as `levada produce`, as `rpk` spells it.
    #[command(hide = true)]
    Produce(Box<ProduceCommand>),
    /// The same as `levada consume`, as `rpk` spells it.
    #[command(hide = true)]
    Consume(Box<ConsumeCommand>),
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the new topic.
    name: String,
    /// Number of partitions.
    #[arg(long, short, default_value_t = 1)]
    partitions: u32,
    /// Number of replicas of each partition, which is the setting `replication.factor`. [default: 3, or the number of
    /// nodes if there are fewer]
    #[arg(long, short, alias = "replicas", value_name = "NODES")]
    replication_factor: Option<u32>,
    /// A setting, such as `retention.ms=7d` or `segment.bytes=64MiB`. Can be repeated. `levada topic describe` lists
    /// all settings.
    #[arg(long, short, alias = "topic-config", value_name = "NAME=VALUE", value_parser = setting)]
    config: Vec<(String, Value)>,
    /// If the topic already exists, leave it unchanged and succeed.
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TopicName {
    /// Name of the topic.
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the topic.
    name: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Compact {
    /// Name of the topic.
    name: String,
    /// Remove damaged records, which otherwise block the compaction of their partition. Consumers still see that
    /// offsets are missing. If you have a copy of the damaged file, restore that copy instead.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true).args(["partitions", "config", "reset"])))]
pub(crate) struct Alter {
    /// Name of the topic.
    name: String,
    /// The new number of partitions, which can be higher or lower. New records of a key can then go to another
    /// partition. Surplus partitions accept no more records, and are deleted once they are empty. For a compacted topic
    /// with records, you must confirm the change.
    #[arg(long, short)]
    partitions: Option<u32>,
    /// A setting to change. Durations and sizes can have a unit, such as `7d` or `64MiB`. Can be repeated.
    #[arg(long, short, alias = "topic-config", value_name = "NAME=VALUE", value_parser = setting)]
    config: Vec<(String, Value)>,
    /// A setting to reset to its default. Can be repeated.
    #[arg(long, value_name = "NAME")]
    reset: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Truncate {
    /// Name of the topic.
    name: String,
    /// Delete the records of this partition before this offset. Can be repeated.
    #[arg(long, required = true, value_name = "PARTITION:OFFSET", value_parser = partition_offset)]
    before: Vec<TruncateBefore>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Lookup {
    /// Name of the topic.
    name: String,
    /// The key.
    #[arg(allow_negative_numbers = true)]
    key: String,
    /// Decode the key from Base64.
    #[arg(long)]
    base64: bool,
    /// How long to wait for the processors that write the topic, so that the value reflects all earlier writes. Give
    /// milliseconds, or a unit such as `5s`.
    #[arg(long, value_name = "MS", value_parser = milliseconds, default_value_t = 0)]
    wait_ms: u64,
}

pub(crate) async fn run(command: TopicCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        TopicCommand::Create(Create { name, partitions, replication_factor, mut config, if_not_exists }) => {
            config.extend(replication_factor.map(|factor| ("replication.factor".to_owned(), factor.into())));
            match client.create_topic(&name, partitions, config.into_iter().collect()).await {
                Err(error) if if_not_exists && error.has_code(ErrorCode::TopicExists) => {
                    printer.result(&client.topic(&name).await?, format!("topic {name} exists, and is unchanged"))?;
                }
                created => {
                    let topic = created?;
                    if let Some(warning) = &topic.warning {
                        note(format!("warning: {warning}"));
                    }
                    printer.result(
                        &topic,
                        format!("created topic {name} with {}", counted(topic.partition_count.into(), "partition")),
                    )?;
                }
            }
        }
        TopicCommand::List => list(&client.topics().await?, &mut printer)?,
        TopicCommand::Describe(TopicName { name }) => {
            let topic = client.topic(&name).await?;
            printer.result(&topic, describe(&topic))?;
        }
        TopicCommand::Alter(command) => alter(command, client, &mut printer).await?,
        TopicCommand::Delete(Delete { name, confirmation }) => {
            confirmation.ask(deletion_question(client, &name)).await?;
            client.delete_topic(&name).await?;
            printer.result(&json!({ "deleted": name }), format!("deleted topic {name}"))?;
        }
        TopicCommand::Truncate(Truncate { name, before, confirmation }) => {
            confirmation.ask(truncation_question(client, &name, &before)).await?;
            let truncated = client.truncate_topic(&name, before).await?;
            let lines = truncated.partitions.iter().map(|partition| {
                format!("partition {} now starts at offset {}", partition.partition, partition.log_start_offset)
            });
            printer.result(&truncated, lines.collect::<Vec<_>>().join("\n"))?;
        }
        TopicCommand::Compact(Compact { name, accept_loss, confirmation }) => {
            if accept_loss {
                let question = async {
                    let text = format!("Compact topic {name}, and delete its damaged records?");
                    Ok(Some(Question::new(text, dependents::of_topic(client, &name).await)))
                };
                confirmation.ask(question).await?;
            }
            let (compacted, is_done) = client.compact_topic(&name, accept_loss).await?;
            printer.result(&compacted, compacted_text(&compacted))?;
            if !is_done {
                note(format!(
                    "the broker still compacts other partitions; `levada topic describe {name}` shows the progress"
                ));
            }
        }
        TopicCommand::Lookup(command) => look_up(command, client, &mut printer).await?,
        TopicCommand::Produce(command) => return Box::pin(produce::run(*command, client.clone(), printer)).await,
        TopicCommand::Consume(command) => return Box::pin(consume::run(*command, client, printer)).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn alter(command: Alter, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let Alter { name, partitions, config, reset, confirmation } = command;
    let config = config.into_iter().map(|(setting, value)| (setting, Some(value))).collect();
    let accept_loss = partitions.is_some() && (confirmation.yes || confirmation.asks());
    let change = AlterTopic { partitions, config, reset, accept_loss };
    let before = client.topic(&name).await?;
    confirmation.ask(alteration_question(client, &before, &change)).await?;
    let after = client.alter_topic(&name, &change, None).await?;
    note_dropped_columns(&before, &after);
    Ok(printer.result(&after, alteration_text(&before, &after))?)
}

async fn alteration_question(client: &Client, topic: &Topic, change: &AlterTopic) -> anyhow::Result<Option<Question>> {
    let mut details = losses::of_alteration(client, topic, change).await?;
    if details.is_empty() {
        return Ok(None);
    }
    details.extend(dependents::of_topic(client, &topic.name).await);
    Ok(Some(Question::new(format!("Change topic {}, and lose this data?", topic.name), details)))
}

async fn deletion_question(client: &Client, name: &str) -> anyhow::Result<Option<Question>> {
    let topic = client.topic(name).await?;
    // The broker rejects the request.
    if topic.internal {
        return Ok(None);
    }
    let details = dependents::of_deletion(client, &topic).await;
    Ok(Some(Question::new(format!("Delete topic {name} and all its records?"), details)))
}

async fn truncation_question(client: &Client, name: &str, cuts: &[TruncateBefore]) -> anyhow::Result<Option<Question>> {
    let topic = client.topic(name).await?;
    // The broker rejects the request.
    if topic.internal {
        return Ok(None);
    }
    let mut details = Vec::new();
    for &TruncateBefore { partition: number, before } in cuts {
        let partition = topic.partitions.iter().find(|partition| partition.partition == number);
        let partition = partition.with_context(|| format!("topic {name} has no partition {number}"))?;
        let end = partition.high_watermark;
        // This is not left to the broker, because new records could make the offset valid without a question.
        ensure!(
            before <= end || partition.unavailable.is_some(),
            "offset {before} of partition {number} is beyond its end {end}"
        );
        let count = before.saturating_sub(partition.log_start_offset);
        details.push(format!("partition {number} loses up to {}", counted(count, "record")));
    }
    details.extend(dependents::of_topic(client, name).await);
    Ok(Some(Question::new(format!("Delete these records of topic {name}?"), details)))
}

/// What has changed, with the topic's warning and its new notes.
fn alteration_text(before: &Topic, after: &Topic) -> String {
    let mut changes = Vec::new();
    if before.partition_count != after.partition_count {
        changes.push(format!("partitions: {} -> {}", before.partition_count, after.partition_count));
    }
    changes.extend(settings::changes(&all_settings(before), &all_settings(after)));
    if changes.is_empty() {
        // A setting can also be set to the value of its default, or be reset from that value.
        changes = settings::changes(&before.config, &after.config);
    }
    let mut text = settings::report(&format!("topic {}", after.name), &changes);
    let new_notes = after.schema_notes.iter().filter(|note| !before.schema_notes.contains(*note));
    text.extend(after.warning.iter().chain(new_notes).map(|note| format!("\n{}", one_line(note.as_bytes()))));
    text
}

/// The values in use, and the settings that only Kafka has.
fn all_settings(topic: &Topic) -> BTreeMap<String, Value> {
    topic.config.clone().into_iter().chain(topic.effective_config.clone()).collect()
}

async fn look_up(
    Lookup { name, key, base64, wait_ms }: Lookup,
    client: &Client,
    printer: &mut Printer,
) -> anyhow::Result<()> {
    let key = if base64 { BASE64.decode(key) } else { Ok(key.into_bytes()) };
    let key = key.map_err(|error| Usage(format!("the key is not base64: {error}")))?;
    let (record, omissions) = client.lookup_with_omissions(&name, &key, wait_ms).await?;
    omissions.iter().for_each(|omissions| note(format!("warning: {omissions}")));
    if printer.format() == Format::Text {
        printer.bytes_line(&[record.readable_value().unwrap_or_default()])?;
        return Ok(printer.flush()?);
    }
    Ok(printer.result(&RawValue::from_string(record.to_line().into_owned())?, "")?)
}

fn list(topics: &[Topic], printer: &mut Printer) -> anyhow::Result<()> {
    if topics.is_empty() {
        return Ok(printer.list(topics, "no topics")?);
    }
    let rows = topics.iter().map(|topic| {
        let offsets: u64 = topic.partitions.iter().map(|p| p.high_watermark - p.log_start_offset).sum();
        let bytes: u64 = topic.partitions.iter().map(|p| p.size_bytes).sum();
        let name = if topic.internal { format!("{} (internal)", topic.name) } else { topic.name.clone() };
        [name, topic.partition_count.to_string(), offsets.to_string(), bytes.to_string()]
    });
    Ok(printer.list(topics, table(["TOPIC", "PARTITIONS", "OFFSETS", "BYTES"], rows))?)
}

fn describe(topic: &Topic) -> String {
    let kind = if topic.internal { ", internal" } else { "" };
    let partitions = counted(topic.partition_count.into(), "partition");
    let mut sections = vec![format!("topic {} ({}{kind}), {partitions}", topic.name, topic.id)];
    let headings =
        ["PARTITION", "STATE", "LEADER", "EPOCH", "START", "END", "STABLE END", "BYTES", "REPLICAS", "IN SYNC"];
    let rows = topic.partitions.iter().map(|p| {
        [
            p.partition.to_string(),
            match p.state {
                PartitionState::Active => "active".to_owned(),
                PartitionState::Retiring => "retiring".to_owned(),
            },
            node_list(p.leader.as_slice()),
            p.leader_epoch.to_string(),
            p.log_start_offset.to_string(),
            p.high_watermark.to_string(),
            p.last_stable_offset.to_string(),
            p.size_bytes.to_string(),
            node_list(&p.replicas),
            node_list(&p.isr),
        ]
    });
    sections.push(table(headings, rows));
    if topic.partitions.iter().any(|partition| partition.compaction.is_some()) {
        sections.push(compaction(&topic.partitions));
    }
    if topic.partitions.iter().any(|partition| partition.tier.is_some()) {
        sections.push(tiers(&topic.partitions));
    }
    sections.extend(topic.table.as_ref().map(iceberg_table));
    sections.extend(topic.warning.clone());
    sections.extend(topic.omissions.iter().map(|omission| format!("warning: {}", one_line(omission.as_bytes()))));
    sections.extend(topic.schema_notes.iter().map(|note| one_line(note.as_bytes())));
    for RejectedWrites { code, count, last_at, detail } in &topic.rejected_writes {
        let detail = one_line(detail.as_deref().unwrap_or("only readers see the detail").as_bytes());
        sections.push(format!("rejected writes: {count} with {code}, last at {}: {detail}", time_text(*last_at)));
    }
    if let Some(PartitionerFallbacks { count, reason }) = &topic.partitioner_fallbacks {
        let reason = one_line(reason.as_bytes());
        let requests = counted(*count, "request");
        sections.push(format!(
            "the built-in partitioner chose the partitions of {requests}, because the module failed: {reason}"
        ));
    }
    let rows = topic.effective_config.iter().map(|(name, value)| {
        let source = if topic.config.contains_key(name) { "set" } else { "default" };
        [name.clone(), plain(value), source.to_owned()]
    });
    sections.push(table(["SETTING", "VALUE", "SOURCE"], rows));
    sections.join("\n\n")
}

/// What the object store has of each partition.
fn tiers(partitions: &[Partition]) -> String {
    let rows = partitions.iter().filter_map(|partition| {
        let tier = partition.tier?;
        let cells =
            [partition.partition.into(), tier.local_start_offset, tier.end_offset, tier.bytes, tier.pending_bytes];
        Some(cells.map(|number| number.to_string()))
    });
    table(["PARTITION", "LOCAL START", "STORE END", "STORE BYTES", "PENDING BYTES"], rows)
}

fn iceberg_table(table: &IcebergTable) -> String {
    let IcebergTable { metadata_location, rows, bad_rows, skipped, lag, error, warning } = table;
    let rows = counted(*rows, "row");
    let skipped = counted(*skipped, "offset");
    let mut text = format!("Iceberg table: {rows} ({bad_rows} with an error), {skipped} skipped, lag {lag}");
    text.extend(metadata_location.iter().map(|location| format!("\nmetadata: {location}")));
    text.extend(warning.iter().map(|warning| format!("\nwarning: {}", one_line(warning.as_bytes()))));
    text.extend(error.iter().map(|error| format!("\nerror: {}", one_line(error.as_bytes()))));
    text
}

/// The progress of compaction in each partition.
fn compaction(partitions: &[Partition]) -> String {
    let rows = partitions.iter().filter_map(|partition| {
        let state = partition.compaction.as_ref()?;
        Some([
            partition.partition.to_string(),
            state.cleaned_to.to_string(),
            state.dirty_bytes.to_string(),
            format!("{:.2}", state.dirty_ratio),
            uncompacted(state),
        ])
    });
    table(["PARTITION", "COMPACTED TO", "DIRTY BYTES", "DIRTY RATIO", "NOT COMPACTED"], rows)
}

/// The last error, and the offsets that are not compacted with the reasons.
fn uncompacted(state: &Compaction) -> String {
    let failure = state.error.as_ref().map(|error| format!("failed: {}", error.reason));
    let ranges = state.uncompacted.iter().map(|range| {
        let reason = match range.waiting_for {
            WaitingFor::Pass => "next pass",
            WaitingFor::DirtyRatio => "dirty ratio too low",
            WaitingFor::MinLag => "too young",
            WaitingFor::Undecided => "open transaction",
            WaitingFor::ActiveSegment => "active segment",
        };
        format!("{}..{} ({reason})", range.from, range.to)
    });
    failure.into_iter().chain(ranges).collect::<Vec<_>>().join(", ")
}

fn compacted_text(compacted: &CompactedTopic) -> String {
    let lines = compacted.partitions.iter().map(|p| {
        let lost = p.lost.iter().map(|lost| format!("; offsets {} to {} are lost", lost.from, lost.to));
        format!(
            "partition {}: kept {} of {}, {} of {}{}",
            p.partition,
            p.after_records,
            counted(p.before_records, "record"),
            p.after_bytes,
            counted(p.before_bytes, "byte"),
            lost.collect::<String>()
        )
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Parses `NAME=VALUE`. Numbers and objects are JSON, and all other values are strings, unless the setting takes only
/// a boolean. Durations and sizes can have a unit. The config of a module and the schema of a table can be `@FILE`.
fn setting(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    if let Some(tip) = habits::setting_tip(name) {
        return Err(format!("topics have no such setting; {tip}"));
    }
    settings::check_spelling(name, value)?;
    if (name.ends_with(".config") || name == "iceberg.schema") && value.starts_with(['{', '@']) {
        let Tree(config) = json_argument(value)?;
        return Ok((name.to_owned(), config));
    }
    let is_switch =
        ConfigKey::all().iter().any(|key| key.name == name && key.default_value().is_boolean() && !key.takes_text());
    let json = read_tree(value).ok();
    let json = json.filter(|value: &Value| value.is_number() || value.is_object() || is_switch);
    let value = match json {
        Some(json) if KafkaSetting::named(name).is_none() => json,
        _ => Value::from(value),
    };
    Ok((name.to_owned(), settings::to_stored_form(name, value)))
}

fn partition_offset(text: &str) -> Result<TruncateBefore, String> {
    let parsed = text
        .split_once(':')
        .and_then(|(p, o)| Some(TruncateBefore { partition: p.parse().ok()?, before: o.parse().ok()? }));
    parsed.ok_or_else(|| "expected PARTITION:OFFSET, like 0:100".to_owned())
}
