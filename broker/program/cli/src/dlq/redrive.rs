//! `levada dlq redrive`: asks the broker to send dead letters back, and prints the results. Not here: the rules of a
//! redrive (the server).

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::num::NonZeroU32;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use levada_api::{GroupStart, Redrive, RedriveOutcome, RedriveRange, RedriveReport, RedriveResult};
use levada_client::{Client, ClientError};
use levada_model::CollectTree;
use levada_model::dead_letter::redrive_group;
use levada_model::limits::REDRIVES_DEFAULT;

use crate::confirmation::Question;
use crate::failure::Usage;
use crate::input::start;
use crate::output::{Format, Printer, note, one_line};
use crate::signals::Shutdown;

/// How long one request works. Results are printed, and Ctrl-C takes effect, after each.
const WAIT_MS: u64 = 500;
/// How long one request is retried.
const RETRY_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada dlq redrive orders.dead-letter --dry-run
  levada dlq redrive orders.dead-letter --max 1
  levada dlq redrive orders.dead-letter --rate 50/s
  levada dlq redrive orders.dead-letter --yes

The dead letter of a queue or webhook returns to that queue alone. Any other becomes a new record of its original topic, with the \
original key, value, headers and timestamp. The header \
`redrive_count` counts how often it was sent back. Dead letters that arrive during the run wait for the next run. The command \
skips a record without the header `original_topic`, and one that was sent back --max-redrives times. Without --to, a dead \
letter goes only to T if it is in T.dead-letter, or to a source of a processor that names its topic; others are skipped.

If that stores a record a second time, or can overwrite a newer row of a table, the command asks first. Without a terminal, it \
refuses such a dead letter unless you pass --yes. A dead letter that is a whole request to an inlet \
passes through that inlet again.

The committed offsets of the group `redrive.TOPIC` keep the progress, and the next run continues there. To send dead letters \
again, use `levada group reset redrive.TOPIC --topic TOPIC:PARTITION --to OFFSET`. Those that were sent within the last day are \
not stored again, but reported as already sent.

If these offsets are missing and there are dead letters older than a day, the \
command stops, because they may have been sent before; --from then says where to start. If a topic rejects a dead letter, the run \
of that partition ends and the exit code is 1.")]
pub(crate) struct RedriveCommand {
    /// The dead-letter topic.
    topic: String,
    /// Stop after sending this many dead letters.
    #[arg(long, short = 'n', value_name = "RECORDS")]
    max: Option<u64>,
    /// Send at most this many dead letters per second, such as `50/s`.
    #[arg(long, value_name = "N/s", value_parser = rate)]
    rate: Option<NonZeroU32>,
    /// Skip dead letters that have already been redriven this many times.
    #[arg(long, value_name = "TIMES", default_value_t = REDRIVES_DEFAULT)]
    max_redrives: u32,
    /// Send all dead letters to this topic instead of their original topics or queues.
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Return dead letters only to their queues, even with --yes.
    #[arg(long, conflicts_with = "to")]
    to_queue: bool,
    /// Where to start in partitions without committed offsets: `earliest`, `latest`, a date or `time:MS`. [default:
    /// earliest, if all their dead letters are less than a day old]
    #[arg(long, value_parser = start)]
    from: Option<GroupStart>,
    /// Only show what would be sent.
    #[arg(long)]
    dry_run: bool,
    /// Allow the redrive to store records a second time, and to overwrite the rows of a table, without asking.
    #[arg(long, short)]
    yes: bool,
}

/// The progress of earlier runs: for each partition the next dead letter to send.
pub(super) async fn committed_offsets(client: &Client, topic: &str) -> Result<BTreeMap<u32, u64>, ClientError> {
    let offsets = client.committed_offsets(&redrive_group(topic)).await?;
    let own = offsets.into_iter().filter(|((of, _), _)| of == topic);
    Ok(own.map(|((_, partition), next)| (partition, next)).collect_tree())
}

pub(super) async fn run(command: RedriveCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let RedriveCommand { topic, max, rate, max_redrives, to, to_queue, from, dry_run, yes } = command;
    if to.as_deref() == Some(&topic) {
        return Err(Usage("--to names the topic of the dead letters itself; name another one".to_owned()).into());
    }
    // Without retries, so that a wrong address fails at once.
    client.topic(&topic).await?;
    let max_redrives = Some(max_redrives);
    let wait_ms = Some(WAIT_MS);
    let force = yes && !to_queue;
    let mut request = Redrive { max, rate, max_redrives, to, force, to_queue, from, dry_run, wait_ms, remaining: None };
    let mut warnings = BTreeSet::new();
    if !dry_run && !yes && !to_queue && io::stdin().is_terminal() {
        warn_ahead(client, &topic, &request, &mut warnings).await?;
        request.force = !warnings.is_empty();
        let question = Question::new("Send the dead letters back?", Vec::new());
        anyhow::ensure!(!request.force || question.ask().await?, "nothing was sent");
    }
    let mut summary = Summary::default();
    let mut shutdown = Shutdown::listen()?;
    loop {
        let (report, is_stopped) = {
            let mut response = pin!(client.redrive(&topic, &request, RETRY_FOR));
            tokio::select! {
                report = &mut response => (report, false),
                // The request commits its progress at its end.
                () = shutdown.requested() => (response.await, true),
            }
        };
        let report = report.map_err(with_hint)?;
        warn(&report, &mut warnings);
        print(&report, &mut printer)?;
        report.results.iter().for_each(|result| summary.count(result.outcome));
        if is_stopped || report.remaining.is_empty() {
            break;
        }
        request.max = max.map(|max| max.saturating_sub(summary.sent));
        request.remaining = Some(report.remaining);
    }
    printer.end_items()?;
    let Summary { sent, sent_already, skipped, refused } = summary;
    let would = if dry_run { " would be" } else { "" };
    let already = if sent_already > 0 { format!(", {sent_already} already sent before") } else { String::new() };
    note(format!("{sent}{would} sent back{already}, {skipped} skipped, {refused} rejected"));
    Ok(if refused == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints what a whole run would need consent for.
async fn warn_ahead(
    client: &Client,
    topic: &str,
    request: &Redrive,
    printed: &mut BTreeSet<String>,
) -> anyhow::Result<()> {
    let mut request = Redrive { force: true, dry_run: true, wait_ms: None, ..request.clone() };
    loop {
        let report = client.redrive(topic, &request, RETRY_FOR).await.map_err(with_hint)?;
        warn(&report, printed);
        if report.remaining.is_empty() {
            return Ok(());
        }
        let sent = report.results.iter().filter(|result| result.outcome == RedriveOutcome::WouldBeSent).count();
        request.max = request.max.map(|max| max.saturating_sub(sent as u64));
        request.remaining = Some(report.remaining);
    }
}

/// Prints each warning once.
fn warn(report: &RedriveReport, printed: &mut BTreeSet<String>) {
    for warning in &report.warnings {
        if printed.insert(warning.clone()) {
            note(format!("warning: {warning}"));
        }
    }
}

#[derive(Default)]
struct Summary {
    sent: u64,
    sent_already: u64,
    skipped: u64,
    refused: u64,
}

impl Summary {
    fn count(&mut self, outcome: RedriveOutcome) {
        *match outcome {
            RedriveOutcome::Sent | RedriveOutcome::WouldBeSent => &mut self.sent,
            RedriveOutcome::SentAlready => &mut self.sent_already,
            RedriveOutcome::Skipped => &mut self.skipped,
            RedriveOutcome::Refused => &mut self.refused,
        } += 1;
    }
}

/// Names the option if the broker needs to know where to start, or where to send.
fn with_hint(error: ClientError) -> anyhow::Error {
    let mut fields = error.problem().into_iter().flat_map(|problem| &problem.errors);
    match fields.find(|field| matches!(&*field.pointer, "/from" | "/to")) {
        Some(field) => anyhow::anyhow!("--{}: {}", &field.pointer[1..], field.detail),
        None => error.into(),
    }
}

fn print(report: &RedriveReport, printer: &mut Printer) -> anyhow::Result<()> {
    for RedriveRange { partition, from, to } in &report.lost {
        note(format!("partition {partition}: the offsets from {from} to below {to} were deleted or damaged"));
    }
    for result in &report.results {
        match printer.format() {
            Format::Text => printer.line(result_text(result))?,
            Format::Json | Format::Ndjson => printer.serialized_item(result)?,
        }
    }
    Ok(printer.flush()?)
}

fn result_text(result: &RedriveResult) -> String {
    let outcome = match result.outcome {
        RedriveOutcome::Sent => "sent back to",
        RedriveOutcome::SentAlready => "was already sent to",
        RedriveOutcome::WouldBeSent => "would be sent back to",
        RedriveOutcome::Skipped => "skipped",
        RedriveOutcome::Refused => "rejected by",
    };
    let mut text = format!("{}:{} {outcome}", result.partition, result.offset);
    match (&result.queue, &result.to) {
        (Some(queue), _) => text = format!("{text} queue {}", one_line(queue.as_bytes())),
        (None, Some(to)) => {
            text = format!("{text} {}", one_line(to.as_bytes()));
            text.extend(result.inlet.as_ref().map(|inlet| format!(" through inlet {inlet}")));
        }
        (None, None) => {}
    }
    text.extend(result.to_partition.zip(result.to_offset).map(|(partition, offset)| format!(" {partition}:{offset}")));
    if result.outcome != RedriveOutcome::Refused
        && let Some(count) = result.redrive_count
    {
        text += &format!(" (redrive {count})");
    }
    text.extend(result.reason.as_ref().map(|reason| format!(": {}", one_line(reason.as_bytes()))));
    text
}

fn rate(text: &str) -> Result<NonZeroU32, String> {
    let number = text.trim_suffix("/s");
    number.parse().map_err(|_| "expected a whole number from 1, like 50/s".to_owned())
}
