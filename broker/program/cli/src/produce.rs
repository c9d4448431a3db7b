//! `levada produce`: stores the values of standard input or a file as records. Not here: reading them
//! (`input/records.rs`), and batches and retries (the client's producer).

mod fields;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use indicatif::{ProgressBar, ProgressStyle};
use levada_api::ErrorCode;
use levada_client::{AcksWord, Client, ClientError, Delivery, Producer, ProducerOptions};
use levada_model::{RecordPart, SchemaChoice, SchemaId};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::input::{Item, RecordArgs};
use crate::output::{Printer, counted, is_interactive, note};
use crate::typos::{Kind, note_created};
use crate::units::milliseconds;

/// The maximum number of lines that wait between the reader and the producer.
const LINES_WAITING_MAX: usize = 1_000;
/// The maximum number of rejected lines that are reported one by one.
const REFUSED_SHOWN_MAX: u64 = 20;

/// Write JSON values, CSV rows or lines of text to a topic.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada produce earthquakes --file earthquakes.ndjson --key-pointer /id
  levada produce orders --file orders.csv --format csv --key-pointer /id --time-pointer /date
  levada produce orders --file orders.ndjson --value-schema latest
  levada consume orders --output ndjson | levada produce copy --format records
  tail -f app.log | levada produce logs --format text --linger-ms 200
  printf 'user-7\\t{\"n\":1}\\n' | levada produce orders --key-separator '\\t'

The command prints how many records were stored. If the broker rejects a line, the command prints the line number \
and the reason, stores the other lines, and exits with code 1.")]
pub(crate) struct ProduceCommand {
    /// The topic to write to.
    topic: String,
    #[command(flatten)]
    input: RecordArgs,
    /// Write all records to this partition.
    #[arg(long, short)]
    partition: Option<u32>,
    /// Add a header to every record, as `NAME=VALUE` or `NAME:VALUE`. A name alone gives a null value. Can be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, Option<Bytes>)>,
    /// Encode each JSON value with this schema: `latest` for the latest version of the subject TOPIC-value, or an id.
    #[arg(long, value_name = "latest|ID", value_parser = schema_choice)]
    value_schema: Option<SchemaChoice>,
    /// The full name of the values' Protobuf message type. [default: the schema's first message]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    value_message: Option<String>,
    /// Encode each key with this schema: `latest` for the latest version of the subject TOPIC-key, or an id.
    #[arg(long, value_name = "latest|ID", value_parser = schema_choice)]
    key_schema: Option<SchemaChoice>,
    /// The full name of the keys' Protobuf message type. [default: the schema's first message]
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    #[command(flatten)]
    batching: BatchArgs,
}

/// How records are batched into requests. `produce` and `bench produce` have these options.
#[derive(Clone, Debug, Args)]
pub(crate) struct BatchArgs {
    /// How long a record waits for more records to fill a batch, in milliseconds or with a unit such as `1s`. With 0,
    /// each record is sent in its own request.
    #[arg(long, value_name = "MS", value_parser = milliseconds, default_value_t = 5)]
    pub(crate) linger_ms: u64,
    /// Maximum number of records in one request.
    #[arg(long, value_name = "RECORDS", default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    pub(crate) batch: u64,
    /// When a record counts as stored: when `all` in-sync replicas have it, when the `leader` has it, or immediately
    /// (`none`).
    #[arg(long, allow_negative_numbers = true, value_name = "ACKS", default_value = "all", value_parser = acks())]
    pub(crate) acks: AcksWord,
}

impl BatchArgs {
    pub(crate) fn options(&self) -> ProducerOptions {
        ProducerOptions {
            linger: Duration::from_millis(self.linger_ms),
            batch_records: usize::try_from(self.batch).expect("clap checks the range"),
            acks: self.acks,
            ..ProducerOptions::default()
        }
    }
}

/// The result of the command.
#[derive(Debug, Default, Serialize)]
struct Summary {
    stored: u64,
    refused: u64,
    requests: u64,
    /// The first rejected lines with the reasons.
    failures: Vec<Failure>,
}

#[derive(Debug, Serialize)]
struct Failure {
    line: u64,
    reason: String,
}

/// A line on its way.
enum Line {
    /// The line is not a valid record, for this reason.
    Invalid(String),
    Sent(Delivery),
}

pub(crate) async fn run(
    mut command: ProduceCommand,
    mut client: Client,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    let input = command.input.open()?;
    if command.input.is_table() {
        let choice = command
            .value_schema
            .clone()
            .map(|schema| SchemaChoice { message: command.value_message.clone(), ..schema });
        command.input.schema = fields::of_values(&client, &command.topic, choice).await?;
    }
    let schemas = [(command.key_schema, command.key_message), (command.value_schema, command.value_message)];
    for (part, (choice, message)) in RecordPart::BOTH.into_iter().zip(schemas) {
        if let Some(choice) = choice {
            client = client.with_schema(part, &SchemaChoice { message, ..choice });
        }
    }
    let was_missing = is_missing(&client, &command.topic).await;
    let bar = progress_bar(&command.input);
    if command.input.is_stdin() && io::stdin().is_terminal() {
        note("reading lines from the terminal; press Ctrl-D to end");
    }
    let (read, mut items) = mpsc::channel(LINES_WAITING_MAX);
    let args = command.input;
    let input = bar.wrap_read(input);
    // Reading blocks.
    tokio::task::spawn_blocking(move || {
        if let Err(error) = args.read(input, |item| read.blocking_send(Ok(item)).is_ok()) {
            drop(read.blocking_send(Err(error)));
        }
    });
    let producer = Producer::new(client.clone(), &command.topic, command.batching.options());
    let (sent, to_count) = mpsc::channel(LINES_WAITING_MAX);
    let counting = tokio::spawn(count_results(to_count, bar.clone()));
    let mut read_error = None;
    while let Some(item) = items.recv().await {
        let (number, line) = match item {
            Ok(Item::Line(number, Ok(mut record))) => {
                record.partition = command.partition.or(record.partition);
                record.headers.extend_from_slice(&command.header);
                (number, Line::Sent(producer.send(record).await))
            }
            Ok(Item::Line(number, Err(reason))) => (number, Line::Invalid(reason)),
            Ok(Item::Note(text)) => {
                bar.suspend(|| note(text));
                continue;
            }
            Err(error) => {
                read_error = Some(error);
                break;
            }
        };
        if sent.send((number, line)).await.is_err() {
            // An error has stopped the counting task. All further records would fail too.
            break;
        }
    }
    drop(sent);
    let requests = producer.close().await.requests;
    let (mut summary, fatal) = counting.await.expect("the counting task does not panic");
    summary.requests = requests;
    bar.finish_and_clear();
    let refused = if summary.refused == 0 { String::new() } else { format!(", {} rejected", summary.refused) };
    if was_missing && (summary.stored > 0 || client.topic(&command.topic).await.is_ok()) {
        note_created(&client, Kind::Topic, &command.topic).await;
    }
    printer.result(&summary, format!("{} stored{refused} ({})", summary.stored, counted(requests, "request")))?;
    if let Some((line, error)) = fatal {
        return Err(error).context(format!("line {line}"));
    }
    if let Some(error) = read_error {
        return Err(error);
    }
    Ok(if summary.refused == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether the broker says that the topic does not exist. Any other error is left to the first write.
async fn is_missing(client: &Client, topic: &str) -> bool {
    let described = client.topic(topic).await;
    described.is_err_and(|error| error.has_code(ErrorCode::TopicNotFound))
}

/// The number of a line, and an error that all further records would have too.
type FatalError = Option<(u64, Arc<ClientError>)>;

/// Counts the results in the order of the lines. It accepts no more lines after a fatal error.
async fn count_results(mut lines: mpsc::Receiver<(u64, Line)>, bar: ProgressBar) -> (Summary, FatalError) {
    let mut summary = Summary::default();
    let mut fatal: FatalError = None;
    while let Some((number, line)) = lines.recv().await {
        let reason = match line {
            Line::Invalid(reason) => reason,
            Line::Sent(delivery) => match delivery.result().await {
                Ok(_) => {
                    summary.stored += 1;
                    continue;
                }
                Err(error) if is_about_one_record(&error) => reason_of(&error),
                Err(error) => {
                    // The lines that were sent before still get their results, so that the numbers are right.
                    lines.close();
                    fatal.get_or_insert((number, error));
                    continue;
                }
            },
        };
        summary.refused += 1;
        if summary.refused <= REFUSED_SHOWN_MAX {
            bar.suspend(|| note(format!("line {number}: {reason}")));
            summary.failures.push(Failure { line: number, reason });
        }
    }
    (summary, fatal)
}

/// Whether other records may still be stored.
fn is_about_one_record(error: &ClientError) -> bool {
    error.problem().is_some_and(|problem| {
        problem.code == ErrorCode::BodyTooLarge
            || problem.errors.iter().any(|error| error.pointer.starts_with("/records/"))
    })
}

/// Why one record was rejected. The line's number replaces the field that the problem names.
fn reason_of(error: &ClientError) -> String {
    let reason = match error.problem().map(|problem| problem.errors.as_slice()) {
        Some([only]) => only.detail.clone(),
        _ => error.to_string(),
    };
    if error.has_code(ErrorCode::KeyRequired) {
        format!("{reason}; take the key from a column or a field, as with --key-pointer /id")
    } else {
        reason
    }
}

/// Creates the progress bar. It counts the bytes of the input, so it is also right for a compressed file.
fn progress_bar(input: &RecordArgs) -> ProgressBar {
    if !is_interactive() || input.is_stdin() && io::stdin().is_terminal() {
        return ProgressBar::hidden();
    }
    let file = input.path().metadata().ok().filter(|metadata| metadata.is_file() && !input.is_stdin());
    let length = file.map(|file| file.len());
    let template = match length {
        Some(_) => "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}",
        None => "{spinner} {bytes} {bytes_per_sec}",
    };
    let style = ProgressStyle::with_template(template).expect("the template is well-formed");
    ProgressBar::new(length.unwrap_or_default()).with_style(style)
}

fn acks() -> impl TypedValueParser<Value = AcksWord> {
    PossibleValuesParser::new(["all", "leader", "none"])
        .try_map(|word| AcksWord::read(&word).map_err(|expected| expected.to_string()))
}

fn schema_choice(text: &str) -> Result<SchemaChoice, &'static str> {
    if text == "latest" {
        return Ok(SchemaChoice::default());
    }
    let id = text.parse().map_err(|_| "expected latest, or the id of a schema")?;
    Ok(SchemaChoice { id: Some(SchemaId(id)), message: None })
}

/// Parses `NAME=VALUE`, or `NAME:VALUE` as `rpk`, `nats` and `curl` write it. A name before `=` may contain a colon,
/// unless a space follows the colon.
fn header(text: &str) -> Result<(String, Option<Bytes>), String> {
    let with_equals = text.split_once('=').filter(|(name, _)| !name.contains(": "));
    let with_colon = text.split_once(':').map(|(name, value)| (name, value.trim_start()));
    if let Some((stored, _)) = with_equals
        && let Some((meant, _)) = stored.split_once(':')
        && !meant.is_empty()
    {
        note(format!("warning: the header is stored with the name {stored}; to name it {meant}, write {meant}=VALUE"));
    }
    match with_equals.or(with_colon) {
        Some(("", _)) => Err("a header needs a name".to_owned()),
        Some((name, value)) => Ok((name.to_owned(), Some(Bytes::from(value.to_owned())))),
        None => Ok((text.to_owned(), None)),
    }
}
