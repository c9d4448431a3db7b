//! `levada table`: finds the columns for a topic, and turns its Iceberg table on.
//!
//! Not here: the table's state, which `levada topic describe` shows.

mod stream;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use levada_api::{AlterTopic, Topic};
use levada_client::Client;
use levada_iceberg::Inference;
use levada_model::TableSchema;
use levada_model::json::Tree;
use serde_json::Value;

use crate::confirmation::Confirmation;
use crate::input::{parse_json, read_text};
use crate::output::{Printer, note, table};

/// The records from which a schema is inferred.
const SAMPLE_RECORDS: u64 = 1_000;

#[derive(Debug, Subcommand)]
pub(crate) enum TableCommand {
    /// Print a JSON Schema inferred from the last 1,000 records of a topic, without changing anything.
    Infer(Infer),
    /// Keep a topic as an Iceberg table, or change the columns of its table.
    ///
    /// Without a schema, a new table has only the columns that begin with `record_`. To drop a table, reset the setting
    /// `iceberg.enable` with `levada topic alter`.
    Enable(Enable),
}

#[derive(Debug, Args)]
pub(crate) struct Infer {
    /// Name of the topic.
    topic: String,
    /// Take the columns from this SQL stream or table instead of from records.
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Enable {
    /// Name of the topic.
    topic: String,
    /// A file with a JSON Schema, or `-` for standard input. Each of its properties becomes a column.
    #[arg(long, value_name = "FILE", group = "columns")]
    schema: Option<PathBuf>,
    /// Infer the columns from the last 1,000 records. A column's type cannot be changed later, so integers get the type
    /// `number`, except for ids.
    #[arg(long, group = "columns")]
    infer: bool,
    /// Take the current columns of this SQL stream or table.
    #[arg(long, value_name = "NAME", group = "columns")]
    stream: Option<String>,
    /// Remove the columns that the new schema lacks. Their values are lost, even if you add a column again later.
    #[arg(long, requires = "columns")]
    accept_loss: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) async fn run(command: TableCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        TableCommand::Infer(Infer { topic, stream }) => {
            let schema = find_schema(client, &client.topic(&topic).await?, stream.as_deref()).await?;
            printer.result(&schema, format_args!("{schema:#}"))?;
        }
        TableCommand::Enable(command) => enable(command, client, &mut printer).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn enable(command: Enable, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let Enable { topic: name, schema, infer, stream, accept_loss, confirmation } = command;
    let mut config = BTreeMap::from([("iceberg.enable".to_owned(), Some(Value::Bool(true)))]);
    let before = client.topic(&name).await?;
    let schema = match schema {
        Some(path) => Some(read_schema(&path)?),
        None if infer || stream.is_some() => Some(find_schema(client, &before, stream.as_deref()).await?),
        None => None,
    };
    // The broker says what is wrong with an invalid schema.
    if let Some(Ok(new)) = schema.as_ref().map(TableSchema::parse)
        && let Some(dropped) = dropped_columns(&before, &new)
    {
        ensure!(
            accept_loss,
            "the new schema lacks columns of the table: {dropped}; their values would be lost, also if you add them again; \
             keep them in the file of --schema, or remove them with --accept-loss"
        );
        let text = format!("Remove the columns {dropped} from the Iceberg table {name}, with their values?");
        confirmation.ask_text(text).await?;
    }
    config.extend(schema.map(|schema| ("iceberg.schema".to_owned(), Some(schema))));
    let topic = client.alter_topic(&name, &AlterTopic { config, ..AlterTopic::default() }, None).await?;
    note_dropped_columns(&before, &topic);
    let columns = match columns_of(&topic).columns() {
        [] => "it has no columns of its own; the column record_value has each value".to_owned(),
        columns => {
            table(["COLUMN", "TYPE"], columns.iter().map(|column| [column.name.clone(), column.kind.to_string()]))
        }
    };
    let text =
        format!("topic {name} is a table of the Iceberg catalog at /iceberg: {}\n\n{columns}", names_in_engines(&name));
    Ok(printer.result(&topic, text)?)
}

/// Says which columns a change of settings has removed from a table that continues.
pub(crate) fn note_dropped_columns(before: &Topic, after: &Topic) {
    if after.table.is_some()
        && let Some(dropped) = dropped_columns(before, &columns_of(after))
    {
        note(format!("the table has lost these columns, with their values: {dropped}"));
    }
}

/// The names of the columns that a topic's table has and a schema lacks, if there are any.
fn dropped_columns(topic: &Topic, new: &TableSchema) -> Option<String> {
    let dropped = columns_of(topic).columns_missing_in(new);
    dropped.iter().map(|name| format!("{name:?}")).reduce(|all, name| format!("{all}, {name}"))
}

/// The columns of a topic's table. It has none while it is off.
fn columns_of(topic: &Topic) -> TableSchema {
    let schema = topic.table.as_ref().and(topic.config.get("iceberg.schema"));
    schema.and_then(|schema| TableSchema::parse_stored(schema).ok()).unwrap_or_default()
}

/// Engines split a name at its dots, and SQL takes few other names without quotes.
fn names_in_engines(topic: &str) -> String {
    if topic.contains(['.', '-']) || topic.starts_with(|first: char| first.is_ascii_digit()) {
        format!(r#"topics."{topic}" in DuckDB, topics.`{topic}` in Spark, ("topics", "{topic}") in pyiceberg"#)
    } else {
        format!("topics.{topic}")
    }
}

fn read_schema(path: &Path) -> anyhow::Result<Value> {
    let Tree(schema) = parse_json(&read_text(path)?).with_context(|| format!("{} is not JSON", path.display()))?;
    Ok(schema)
}

async fn find_schema(client: &Client, topic: &Topic, stream: Option<&str>) -> anyhow::Result<Value> {
    let schema = match stream {
        Some(stream) => stream::schema(client, &topic.name, stream, &columns_of(topic)).await?,
        None => infer(client, topic).await?,
    };
    Ok(schema.to_json())
}

async fn infer(client: &Client, topic: &Topic) -> anyhow::Result<TableSchema> {
    let mut inference = Inference::new(columns_of(topic));
    let Topic { name: topic, partitions, .. } = topic;
    let sizes: Vec<_> = partitions
        .iter()
        .map(|partition| partition.last_stable_offset.saturating_sub(partition.log_start_offset))
        .collect();
    let tail = tail_for(&sizes);
    let mut from = format!("tail:{tail}");
    let mut left = records_in(&sizes, tail);
    while left > 0 {
        let page = client.fetch_topic(topic, &from, Some(left), 0).await?;
        if page.records.is_empty() {
            break;
        }
        page.records.iter().filter_map(levada_client::Record::readable_value).for_each(|value| inference.add(value));
        (from, left) = (page.cursor, left.saturating_sub(page.records.len() as u64));
    }
    let inferred = inference.finish();
    match (inferred.objects, inferred.others) {
        (0, 0) => {
            bail!("topic {topic} has no values to infer columns from; produce some, or write a schema for --schema")
        }
        (0, others) => {
            bail!("none of the last {others} values of {topic} is a JSON object; enable the table without a schema")
        }
        (_, 0) => {}
        (_, others) => note(format!("values that are no JSON object: {others}; their rows get a record_error")),
    }
    inferred.left_out.iter().for_each(note);
    Ok(inferred.schema)
}

/// The fewest last records of each partition that together are a whole sample.
fn tail_for(sizes: &[u64]) -> u64 {
    (1..SAMPLE_RECORDS).find(|tail| records_in(sizes, *tail) >= SAMPLE_RECORDS).unwrap_or(SAMPLE_RECORDS)
}

fn records_in(sizes: &[u64], tail: u64) -> u64 {
    sizes.iter().map(|size| tail.min(*size)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_partitions_fill_the_sample_where_others_are_small() {
        for (sizes, tail) in [(&[5_000][..], 1_000), (&[5_000, 5_000], 500), (&[0, 10, 5_000], 990), (&[3, 4], 1_000)] {
            assert_eq!(tail_for(sizes), tail, "{sizes:?}");
        }
    }
}
