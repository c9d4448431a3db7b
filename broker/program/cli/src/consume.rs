//! `levada consume`: reads a topic or one partition, to its end or live, or topics as a member of a consumer group
//! (`group.rs`).

mod group;
mod template;

use std::process::ExitCode;

use anyhow::ensure;
use bytes::Bytes;
use clap::Args;
use levada_api::ErrorCode;
use levada_client::{Backoff, Client, ClientError, FetchQuery, FollowEvent, Record};
use levada_model::RecordPart;
use serde_json::value::RawValue;
use tokio::time::Instant;

pub(crate) use group::GroupArgs;
use template::Template;

use crate::access::entry_line;
use crate::dlq::{DeadLetterLine, describe_record, warning_line};
use crate::failure::Usage;
use crate::input::{json_argument, position, separator};
use crate::output::{Format, Printer, note};
use crate::signals::Shutdown;
use crate::units::duration_ms;

/// How long the broker waits for a record while a partition or a group is followed.
const WAIT_MS: u64 = 30_000;
/// The maximum number of records of one request.
const PAGE_RECORDS: u64 = 10_000;

/// Read records from a topic, alone or in a consumer group.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada consume earthquakes | head
  levada consume earthquakes --follow --output ndjson
  levada consume orders --partition 0 --from tail:100 --key-separator '\\t'
  levada consume orders --from 2026-01-31 --until 2026-02-01 --template '%p:%o %d %k %v'
  levada consume earthquakes --filter json-filter --filter-config '{\"field\":\"/place\",\"contains\":\"Alaska\"}'
  levada consume orders payments --group billing --follow

Text output has the value of one record per line. A value with a schema is printed as JSON. Without --follow, the \
command stops at the end of the topic. If --max stops it earlier, it prints the --from value with which to continue.

With --group, several commands share the topics' partitions as members of a consumer group. Each member resumes at \
the group's committed offsets, so --from matters only for a new group. SIGINT (Ctrl-C) and SIGTERM stop a member \
gracefully: it commits the records that it has printed, and the other members immediately take over its partitions. \
With --instance-id, they wait for the member to restart instead. Changes of the group are printed to standard error.")]
pub(crate) struct ConsumeCommand {
    /// The topic to read. With --group, you can name several topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Where to start: `earliest`, `latest`, a date (UTC unless it has a zone), `time:MS` (milliseconds since 1970) or
    /// `time:-2h` (two hours ago). Without --group, you can also give a cursor, or `tail:N` or `-N` for the last N
    /// records of each partition. With --partition, you can give an offset. [default: earliest; latest with --follow
    /// and without --group]
    #[arg(long, short = 'o', alias = "offset", allow_hyphen_values = true, value_parser = start_position)]
    from: Option<String>,
    /// The same as `--from earliest`.
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,
    /// Stop in each partition before the first record at or after this time, which has the same form as in --from. With
    /// --partition, you can give an offset. The partitions are read one after the other.
    #[arg(long, value_parser = until, conflicts_with_all = ["follow", "group"])]
    until: Option<Until>,
    /// Read only this partition.
    #[arg(long, short, conflicts_with = "group")]
    partition: Option<u32>,
    /// Wait for new records instead of stopping at the end.
    #[arg(long, short)]
    follow: bool,
    /// Print only the records that pass this filter module, given as `NAME` or `NAME@VERSION`. The module runs in the
    /// broker. To filter by a condition, use `levada sql`.
    #[arg(long, value_name = "MODULE", conflicts_with = "group")]
    filter: Option<String>,
    /// The config of the filter module, as JSON or `@FILE`.
    #[arg(long, value_name = "JSON", requires = "filter", value_parser = json_argument::<Box<RawValue>>)]
    filter_config: Option<Box<RawValue>>,
    /// Stop after this many records.
    #[arg(long, short = 'n', short_alias = 'c', aliases = ["num", "count", "max-messages"], value_name = "RECORDS")]
    max: Option<u64>,
    /// Print the key and this separator before each value. `\t` is a tab. Applies only to text output.
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = separator)]
    key_separator: Option<Bytes>,
    /// Format each record with this template, which can contain %k (key), %v (value), %t (topic), %p (partition), %o
    /// (offset), %T (milliseconds since 1970), %d (date), %h (headers), %%, `\t` and `\n`. Applies only to text output.
    #[arg(long, value_name = "TEXT", conflicts_with = "key_separator")]
    template: Option<Template>,
    #[command(flatten)]
    group: GroupArgs,
}

/// The first position that is not read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Until {
    Offset(u64),
    Time(i64),
}

/// What to read, and how to print it.
pub(crate) struct ReadOptions {
    pub(crate) topics: Vec<String>,
    pub(crate) from: String,
    pub(crate) until: Option<Until>,
    pub(crate) partition: Option<u32>,
    pub(crate) follow: bool,
    pub(crate) max: Option<u64>,
    pub(crate) style: RecordStyle,
    pub(crate) group: GroupArgs,
}

/// How a record is printed.
#[derive(Debug)]
pub(crate) enum RecordStyle {
    /// Text output follows the template. JSON output is the whole record.
    Value(Template),
    /// A dead letter as a warning in one line.
    Warning,
    /// A dead letter with all its details.
    DeadLetter,
    /// An entry of the audit topic, without its record.
    Audit,
}

pub(crate) async fn run(command: ConsumeCommand, client: &Client, printer: Printer) -> anyhow::Result<ExitCode> {
    let ConsumeCommand { topics, from, until, partition, follow, max, key_separator, template, group, .. } = command;
    // No topic name has this character. In `kcat` and `rpk`, a format follows `-f`.
    if topics.iter().any(|topic| topic.contains('%')) {
        return Err(Usage("-f is short for --follow; give a format with --template".to_owned()).into());
    }
    if follow && group.name().is_none() && matches!(topics.as_slice(), [_, last] if last.ends_with("json")) {
        return Err(Usage("-f is short for --follow; for JSON, use --output json".to_owned()).into());
    }
    if (key_separator.is_some() || template.is_some()) && printer.format() != Format::Text {
        let flag = if template.is_some() { "--template" } else { "--key-separator" };
        return Err(Usage(format!("{flag} needs --output text; as JSON each record has its key")).into());
    }
    let from = from.unwrap_or_else(|| {
        let starts_live = follow && !command.from_beginning && group.name().is_none();
        if starts_live { "latest" } else { "earliest" }.to_owned()
    });
    let style = RecordStyle::Value(template.unwrap_or_else(|| Template::of_value(key_separator.as_deref())));
    // The module can also have the spelling of the HTTP interface.
    let module = command.filter.as_deref().map(|filter| filter.trim_prefix("module:"));
    let config = command.filter_config.as_deref().map_or("{}", RawValue::get);
    let filtered = module.map(|module| client.with_filter(module, config));
    let options = ReadOptions { topics, from, until, partition, follow, max, style, group };
    read(options, filtered.as_ref().unwrap_or(client), printer).await
}

/// Reads and prints records until the maximum, the end of the topic, or a signal.
pub(crate) async fn read(options: ReadOptions, client: &Client, printer: Printer) -> anyhow::Result<ExitCode> {
    let mut printer = RecordPrinter { printer, style: options.style, left: options.max.unwrap_or(u64::MAX) };
    match (options.group.membership(&options.topics, &options.from)?, options.topics.as_slice()) {
        (Some(membership), _) => group::read(client, membership, options.follow, &mut printer).await?,
        (None, [topic]) => {
            let reader = TopicReader { client, topic, from: &options.from, follow: options.follow };
            let reading = reader.read(options.partition, options.until, &mut printer);
            if options.follow {
                let mut shutdown = Shutdown::listen()?;
                tokio::select! {
                    result = reading => result?,
                    // The end of a JSON array is still printed.
                    () = shutdown.requested() => {}
                }
            } else {
                reading.await?;
            }
        }
        (None, _) => return Err(Usage("several topics need --group".to_owned()).into()),
    }
    printer.printer.end_items()?;
    Ok(ExitCode::SUCCESS)
}

/// Reads a topic without a group.
struct TopicReader<'a> {
    client: &'a Client,
    topic: &'a str,
    from: &'a str,
    follow: bool,
}

impl TopicReader<'_> {
    async fn read(
        &self,
        partition: Option<u32>,
        until: Option<Until>,
        printer: &mut RecordPrinter,
    ) -> anyhow::Result<()> {
        match (partition, until) {
            (Some(partition), None) => self.read_partition(partition, u64::MAX, printer).await,
            (Some(partition), Some(Until::Offset(end))) => self.read_partition(partition, end, printer).await,
            (None, Some(Until::Offset(_))) => Err(Usage("an offset in --until needs --partition".to_owned()).into()),
            (_, Some(Until::Time(time))) => self.read_until(partition, time, printer).await,
            (None, None) if self.from.parse::<u64>().is_ok() => {
                Err(Usage("an offset in --from needs --partition; for all records, use --from earliest".to_owned())
                    .into())
            }
            (None, None) if self.follow => self.follow_topic(printer).await,
            (None, None) => self.read_topic(printer).await,
        }
    }

    async fn read_until(&self, only: Option<u32>, time: i64, printer: &mut RecordPrinter) -> anyhow::Result<()> {
        let mut ends = self.client.offsets_at(self.topic, time).await?;
        if let Some(only) = only {
            ends.retain(|end| end.partition == only);
            ensure!(!ends.is_empty(), "topic {} has no partition {only}", self.topic);
        }
        for end in ends {
            self.read_partition(end.partition, end.offset, printer).await?;
        }
        Ok(())
    }

    /// Reads the records before the offset `end`.
    async fn read_partition(&self, partition: u32, end: u64, printer: &mut RecordPrinter) -> anyhow::Result<()> {
        let mut offset = self.from.to_owned();
        let mut was_connected = false;
        let mut backoff = Backoff::default();
        let mut waiting = Waiting::default();
        while printer.left > 0 {
            let query = FetchQuery {
                offset: Some(offset.clone()),
                max_records: Some(printer.left.min(PAGE_RECORDS)),
                wait_ms: self.follow.then_some(WAIT_MS),
                ..FetchQuery::default()
            };
            let fetched = match self.client.fetch(self.topic, partition, &query).await {
                Ok(fetched) => fetched,
                // As `Client::follow` does for a whole topic.
                Err(error) if self.follow && was_connected && error.is_retryable() => {
                    waiting.note(&error);
                    tokio::time::sleep_until(Instant::now() + backoff.next_pause(error.retry_after())).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            (was_connected, backoff, waiting) = (true, Backoff::default(), Waiting::default());
            fetched.gaps.iter().for_each(|gap| note(format!("gap: {gap}")));
            let records = fetched.records.iter().filter(|record| record.offset < end);
            printer.print_all(records.map(|record| (self.topic, record)))?;
            if !self.follow && fetched.next_offset >= fetched.last_stable_offset.min(end) {
                break;
            }
            offset = fetched.next_offset.to_string();
        }
        Ok(())
    }

    async fn read_topic(&self, printer: &mut RecordPrinter) -> anyhow::Result<()> {
        let mut from = self.from.to_owned();
        while printer.left > 0 {
            let max_records = Some(printer.left.min(PAGE_RECORDS));
            let fetched = self.client.fetch_topic(self.topic, &from, max_records, 0).await?;
            fetched.gaps.iter().for_each(|gap| note(format!("gap: {gap}")));
            printer.print_all(fetched.records.iter().map(|record| (self.topic, record)))?;
            if fetched.records.is_empty() && fetched.cursor == from {
                return Ok(());
            }
            from = fetched.cursor;
        }
        note_cursor(&from);
        Ok(())
    }

    async fn follow_topic(&self, printer: &mut RecordPrinter) -> anyhow::Result<()> {
        let mut follow = self.client.follow(self.topic, self.from);
        while printer.left > 0 {
            match follow.next().await? {
                FollowEvent::Record(record) => printer.print_all([(self.topic, &*record)])?,
                FollowEvent::Gap(gap) => note(format!("gap: {gap}")),
                FollowEvent::Heartbeat => {}
            }
        }
        follow.cursor().into_iter().for_each(note_cursor);
        Ok(())
    }
}

/// Parses a [`position`], or `-N` for the last N records, as in `kcat` and `rpk`, or `-1h` for one hour ago.
fn start_position(text: &str) -> Result<String, String> {
    match text.strip_prefix('-').and_then(|count| count.parse::<u64>().ok()) {
        Some(count) => Ok(format!("tail:{count}")),
        None if matches!(text, "json" | "ndjson") => Err(format!("-o is short for --from; use --output {text}")),
        None if text == "stored" => Err("omit this flag: a --group continues at its committed offsets".to_owned()),
        None if is_duration(text) => Err(format!("to start that long ago, use --from time:-{text}")),
        None if text.strip_prefix('-').is_some_and(is_duration) => position(&format!("time:{text}")),
        None if text.starts_with('-') => Err("expected a position, such as earliest".to_owned()),
        None => position(text),
    }
}

fn is_duration(text: &str) -> bool {
    text.starts_with(char::is_numeric) && duration_ms(text).is_ok()
}

fn until(text: &str) -> Result<Until, String> {
    let text = position(text)?;
    let until = match text.strip_prefix("time:") {
        Some(ms) => ms.parse().map(Until::Time),
        None => text.parse().map(Until::Offset),
    };
    until.map_err(|_| "expected a date, time:MS, time:-2h or an offset".to_owned())
}

/// Prints how to read the records after --max.
fn note_cursor(cursor: &str) {
    note(format!("to continue, use --from {cursor}"));
}

/// Says why a reader gets no records, once for each problem that the broker reports.
#[derive(Default)]
struct Waiting(Option<ErrorCode>);

impl Waiting {
    fn note(&mut self, error: &ClientError) {
        if let Some(problem) = error.problem()
            && self.0.replace(problem.code) != Some(problem.code)
        {
            note(format!("waiting: {error}"));
        }
    }
}

/// Prints records up to a maximum.
struct RecordPrinter {
    printer: Printer,
    style: RecordStyle,
    /// How many more records to print.
    left: u64,
}

impl RecordPrinter {
    /// Prints records, each with its topic, up to the maximum. After it returns, they are written to standard output.
    fn print_all<'a>(&mut self, records: impl IntoIterator<Item = (&'a str, &'a Record)>) -> anyhow::Result<()> {
        for (topic, record) in records {
            if self.left > 0 {
                self.print(topic, record)?;
            }
        }
        Ok(self.printer.flush()?)
    }

    fn print(&mut self, topic: &str, record: &Record) -> anyhow::Result<()> {
        self.left -= 1;
        let is_text = self.printer.format() == Format::Text;
        match &self.style {
            RecordStyle::Warning if is_text => self.printer.line(warning_line(record))?,
            RecordStyle::Warning => self.printer.serialized_item(&DeadLetterLine::warning(record)?)?,
            RecordStyle::DeadLetter if is_text => {
                describe_record(record).lines().try_for_each(|line| self.printer.line(line))?
            }
            RecordStyle::DeadLetter => self.printer.serialized_item(&DeadLetterLine::new(record)?)?,
            RecordStyle::Audit if is_text => {
                self.printer.line(entry_line(record.value.as_deref().unwrap_or_default()))?
            }
            RecordStyle::Audit => {
                self.printer.item(&String::from_utf8_lossy(record.value.as_deref().unwrap_or(b"null")))?
            }
            RecordStyle::Value(_) if !is_text => self.printer.item(&record.to_line())?,
            RecordStyle::Value(template) => {
                for (part, decoded) in RecordPart::BOTH.iter().zip(&record.decoded) {
                    if let Some(Err(error)) = decoded {
                        let partition = record.partition;
                        let offset = record.offset;
                        note(format!("warning: the {part} of {topic} {partition}:{offset} is not decoded: {error}"));
                    }
                }
                template.lines(topic, record).try_for_each(|line| self.printer.bytes_line(&[&line]))?;
            }
        }
        Ok(())
    }
}
