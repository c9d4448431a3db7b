//! `levada dlq`: lists, shows and follows dead letters, which are records that a consumer or processor could not
//! process. A record is a dead letter if it has the header `original_topic`, in any topic and from any producer. Not
//! here: its headers (`letter.rs`), and sending it back (`redrive.rs`).

mod letter;
mod redrive;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use levada_api::{ErrorCode, Topic};
use levada_client::{Client, ClientError, Record};
use levada_model::dead_letter::{DeadLetter, SUFFIX};
use serde::Serialize;
use serde_json::json;

pub(crate) use letter::{DeadLetterLine, warning_line};

use crate::consume::{self, GroupArgs, ReadOptions, RecordStyle};
use crate::input::position;
use crate::output::{Format, Printer, one_line, table, time_text};
use letter::{key_text, value_text};

/// The maximum number of dead letters of one request.
const PAGE_RECORDS: u64 = 10_000;

#[derive(Debug, Subcommand)]
pub(crate) enum DlqCommand {
    /// List the topics that contain dead letters.
    List,
    /// Show dead letters with their origin and their error.
    Show(ShowCommand),
    /// Follow a dead-letter topic, and print each dead letter as a warning.
    Consume(ConsumeCommand),
    /// Send dead letters back to their original topics.
    Redrive(redrive::RedriveCommand),
    /// Accept that a redrive has duplicated records in a topic or a stored result. This clears the warning, and changes
    /// no row.
    Accept {
        /// The topic that the warning names.
        topic: String,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada dlq show orders.dead-letter
  levada dlq show orders.dead-letter --from tail:10 --output ndjson

Text output escapes control characters and values that are not UTF-8. --output ndjson and `levada consume` print them unchanged.")]
pub(crate) struct ShowCommand {
    /// The dead-letter topic.
    topic: String,
    /// Where to start: `earliest`, `latest`, a date, `time:MS` (milliseconds since 1970), `tail:N` (the last N of each
    /// partition) or a cursor.
    #[arg(long, default_value = "earliest", value_parser = position)]
    from: String,
    /// Stop after this many dead letters.
    #[arg(long, short = 'n', value_name = "RECORDS")]
    max: Option<u64>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada dlq consume orders.dead-letter
  levada dlq consume orders.dead-letter --group alerts | systemd-cat

Each dead letter is printed as one line: time, WARN, origin, error, group, attempts, position in this topic, key and \
value. With --group, the group's members share the dead letters, and each dead letter is printed at least once. \
Without --group, every run starts at --from.")]
pub(crate) struct ConsumeCommand {
    /// The dead-letter topic.
    topic: String,
    /// Where to start: `earliest`, `latest`, a date or `time:MS` (milliseconds since 1970). Without --group, you can
    /// also give `tail:N` (the last N of each partition) or a cursor.
    #[arg(long, default_value = "earliest", value_parser = position)]
    from: String,
    /// Stop after this many dead letters.
    #[arg(long, short = 'n', value_name = "RECORDS")]
    max: Option<u64>,
    #[command(flatten)]
    group: GroupArgs,
}

pub(crate) async fn run(command: DlqCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let (topic, from, max, follow, style, group) = match command {
        DlqCommand::List => return list(client, printer).await,
        DlqCommand::Redrive(command) => return redrive::run(command, client, printer).await,
        DlqCommand::Accept { topic } => {
            client.accept_repeats(&topic).await?;
            printer.result(&json!({ "accepted": topic }), format!("accepted the repeats in {topic}"))?;
            return Ok(ExitCode::SUCCESS);
        }
        DlqCommand::Show(ShowCommand { topic, from, max }) => {
            (topic, from, max, false, RecordStyle::DeadLetter, GroupArgs::default())
        }
        DlqCommand::Consume(ConsumeCommand { topic, from, max, group }) => {
            (topic, from, max, true, RecordStyle::Warning, group)
        }
    };
    let options = ReadOptions { topics: vec![topic], from, until: None, follow, partition: None, max, style, group };
    consume::read(options, client, printer).await
}

/// A topic with dead letters.
#[derive(Serialize)]
struct DlqTopic {
    topic: String,
    partition_count: u32,
    records: u64,
    /// How many of them no redrive has processed.
    to_redrive: u64,
    newest: Option<Newest>,
}

#[derive(Serialize)]
struct Newest {
    timestamp: i64,
    #[serde(flatten)]
    letter: DeadLetter,
}

async fn list(client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let mut topics = Vec::new();
    for topic in client.topics().await?.into_iter().filter(|topic| !topic.internal) {
        match read_topic(client, topic).await {
            // The principal may see the topic, but not read it.
            Err(error) if error.has_code(ErrorCode::Denied) => (),
            found => topics.extend(found?),
        }
    }
    let text = match printer.format() {
        Format::Text if !topics.is_empty() => list_text(&topics),
        _ => "no topic has dead letters".to_owned(),
    };
    printer.list(&topics, text)?;
    Ok(ExitCode::SUCCESS)
}

/// Counts the dead letters of a topic. None if it has another purpose. It reads the records, because offsets also count
/// transaction markers and compacted records.
async fn read_topic(client: &Client, topic: Topic) -> Result<Option<DlqTopic>, ClientError> {
    let last = client.fetch_topic(&topic.name, "tail:1", None, 0).await?.records;
    if !topic.name.ends_with(SUFFIX) && last.iter().all(|record| letter::parse(record).is_none()) {
        return Ok(None);
    }
    let redriven = redrive::committed_offsets(client, &topic.name).await?;
    let mut found =
        DlqTopic { topic: topic.name, partition_count: topic.partition_count, records: 0, to_redrive: 0, newest: None };
    let mut from = "earliest".to_owned();
    loop {
        let fetched = client.fetch_topic(&found.topic, &from, Some(PAGE_RECORDS), 0).await?;
        if fetched.records.is_empty() && fetched.cursor == from {
            return Ok(Some(found));
        }
        for record in &fetched.records {
            found.records += 1;
            let is_redriven = redriven.get(&record.partition).is_some_and(|next| record.offset < *next);
            found.to_redrive += u64::from(!is_redriven);
            let is_newer = found.newest.as_ref().is_none_or(|newest| newest.timestamp <= record.timestamp);
            if let Some(letter) = letter::parse(record)
                && is_newer
            {
                found.newest = Some(Newest { timestamp: record.timestamp, letter });
            }
        }
        from = fetched.cursor;
    }
}

fn list_text(topics: &[DlqTopic]) -> String {
    let headings = ["TOPIC", "PARTITIONS", "RECORDS", "TO REDRIVE", "NEWEST", "ORIGIN", "ERROR"];
    let rows = topics.iter().map(|topic| {
        let [newest, origin, error] = match &topic.newest {
            Some(Newest { timestamp, letter }) => [
                time_text(*timestamp),
                letter::origin(letter),
                one_line(letter.error.as_deref().unwrap_or_default().as_bytes()),
            ],
            None => [const { String::new() }; 3],
        };
        let records = topic.records.to_string();
        let to_redrive = topic.to_redrive.to_string();
        [topic.topic.clone(), topic.partition_count.to_string(), records, to_redrive, newest, origin, error]
    });
    table(headings, rows)
}

/// A dead letter with all its details, as text.
pub(crate) fn describe_record(record: &Record) -> String {
    let mut fields = Vec::new();
    match letter::parse(record) {
        Some(letter) => {
            fields.push(("from", letter::origin(&letter)));
            fields.extend(letter::inlet(record).map(|inlet| ("inlet", inlet)));
            fields.extend(letter.original_timestamp.map(|time| ("created", time_text(time))));
            let error = letter.error.as_deref().map_or_else(|| "-".to_owned(), |error| one_line(error.as_bytes()));
            fields.push(("error", error));
            fields.extend(letter.attempts.map(|attempts| ("attempts", attempts.to_string())));
            fields.extend(letter.group.map(|group| ("group", one_line(group.as_bytes()))));
            fields.extend(letter.module.map(|module| ("module", one_line(module.as_bytes()))));
            if letter.redrive_count > 0 {
                fields.push(("redriven", letter.redrive_count.to_string()));
            }
        }
        None => fields.push(("from", "unknown: it has no original_topic".to_owned())),
    }
    fields.push(("key", key_text(record)));
    fields.push(("value", value_text(record)));
    let lines = fields.into_iter().map(|(name, value)| format!("\n  {name:<9} {value}"));
    format!("{}:{}  {}{}", record.partition, record.offset, time_text(record.timestamp), lines.collect::<String>())
}
