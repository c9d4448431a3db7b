//! The commands of `levada queue` that a worker uses: it receives records, and acknowledges them by their receipts.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use levada_api::{Acknowledge, Acknowledged, Queue, Receive};
use levada_client::{Client, ReceivedRecord};
use serde_json::value::RawValue;

use crate::output::{Format, Printer, counted, note, one_line, safe_json};
use crate::units::milliseconds;

#[derive(Debug, Subcommand)]
pub(crate) enum WorkerCommand {
    /// Receive and lock records of a queue, and print them with their receipts.
    Receive(ReceiveArgs),
    /// Acknowledge received records as processed.
    Accept(Receipts),
    /// Release received records, so that the queue delivers them again.
    Release {
        #[command(flatten)]
        receipts: Receipts,
        /// The delay before the next delivery, in milliseconds or with a unit such as `30s`. [default: the queue's
        /// backoff]
        #[arg(long, value_name = "MS", value_parser = milliseconds)]
        delay_ms: Option<u64>,
    },
    /// Extend the locks of received records.
    Extend {
        #[command(flatten)]
        receipts: Receipts,
        /// The time from now until the locks expire, in milliseconds or with a unit such as `5m`. [default: the queue's
        /// setting]
        #[arg(long, value_name = "MS", value_parser = milliseconds)]
        lock_ms: Option<u64>,
    },
    /// Reject received records, which makes them dead letters.
    Reject {
        #[command(flatten)]
        receipts: Receipts,
        /// Why the records failed. The dead letters carry the reason in the header `error`.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada queue receive mailer --max 10 --wait-ms 5000
  levada queue receive mailer --output ndjson

Text output has one line for each record: the receipt, the delivery count and the value, with spaces between them. A JSON \
value stays JSON. In other values, backslashes and control characters are escaped. --output ndjson has the exact bytes.

A record is delivered again when its lock expires, unless you pass its receipt to `levada queue accept`.")]
pub(crate) struct ReceiveArgs {
    /// Name of the queue.
    name: String,
    /// Maximum number of records to receive.
    #[arg(long, short = 'n', value_name = "RECORDS", default_value_t = 1)]
    max: u64,
    /// How long to wait if no record is ready, in milliseconds or with a unit such as `5s`.
    #[arg(long, value_name = "MS", value_parser = milliseconds, default_value_t = 0)]
    wait_ms: u64,
    /// How long the records stay locked, in milliseconds or with a unit such as `5m`. [default: the queue's setting]
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    lock_ms: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct Receipts {
    /// Name of the queue.
    name: String,
    /// The receipts of the records. The exit code is 1 if the broker refuses any receipt.
    #[arg(required = true, value_name = "RECEIPT")]
    list: Vec<String>,
}

pub(super) async fn run(command: WorkerCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    let empty = Acknowledge::default();
    let (name, request) = match command {
        WorkerCommand::Receive(args) => return receive(args, client, printer).await,
        WorkerCommand::Accept(receipts) => (receipts.name, Acknowledge { accept: receipts.list, ..empty }),
        WorkerCommand::Release { receipts, delay_ms } => {
            (receipts.name, Acknowledge { release: receipts.list, delay_ms, ..empty })
        }
        WorkerCommand::Extend { receipts, lock_ms } => {
            (receipts.name, Acknowledge { extend: receipts.list, lock_ms, ..empty })
        }
        WorkerCommand::Reject { receipts, reason } => {
            (receipts.name, Acknowledge { reject: receipts.list, reason, ..empty })
        }
    };
    let result = Acknowledged { refused: client.acknowledge(&name, &request).await? };
    let sent = request.accept.len() + request.release.len() + request.extend.len() + request.reject.len();
    let count = sent.saturating_sub(result.refused.len());
    // Not "accepted": the record of a receipt may have become a dead letter before.
    printer.result(&result, format!("acknowledged {}", counted(count as u64, "receipt")))?;
    for refused in &result.refused {
        note(format!("error: receipt {} is refused: {}", refused.receipt, refused.reason));
    }
    Ok(if result.refused.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn receive(args: ReceiveArgs, client: &Client, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    let ReceiveArgs { name, max, wait_ms, lock_ms } = args;
    let request = Receive { max_records: Some(max), wait_ms: Some(wait_ms), lock_ms, ..Receive::default() };
    let records = client.receive(&name, &request).await?.records;
    for ReceivedRecord { receipt, delivery_count, record } in &records {
        if printer.format() == Format::Text {
            let value = value_line(record.readable_value().unwrap_or_default());
            printer.line(format_args!("{receipt} {delivery_count} {value}"))?;
        } else {
            printer.item(&record.to_line())?;
        }
    }
    printer.end_items()?;
    if records.is_empty()
        && let Ok(Queue { waiting: Some(reason), .. }) = client.queue(&name).await
    {
        note(format!("waiting: {reason}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// A value in one line, also for a pipe: a script would take a second line for another record.
fn value_line(value: &[u8]) -> String {
    match str::from_utf8(value) {
        // In JSON, line breaks and tabs can only be between tokens.
        Ok(json) if serde_json::from_str::<&RawValue>(json).is_ok() => {
            safe_json(&json.split(['\n', '\r', '\t']).map(str::trim_ascii).collect::<String>())
        }
        Ok(text) => one_line(text.replace('\\', "\\\\").as_bytes()),
        Err(_) => one_line(value),
    }
}
