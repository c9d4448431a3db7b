//! Prints the result of a processor's dry run, for `levada processor dry-run` and `levada module test --processor`.

use std::io;

use levada_api::{DryRunFailure, ProcessorDryRun, RowDifference};
use levada_client::Record;
use serde::Deserialize;

use super::{Printer, counted, json_line, note, one_line, table, time_text};

/// The part of a row that a [`Record`] lacks.
#[derive(Deserialize)]
struct RowTopic {
    topic: String,
}

/// A line of JSON for each row. In a comparison, `-` is before the row of the other document, and `+` before the new
/// one.
pub(crate) fn lines(report: &ProcessorDryRun) -> String {
    let rows: Vec<_> = match &report.differences {
        Some(differences) => differences.iter().flat_map(difference_lines).collect(),
        None => report.rows.iter().map(ToString::to_string).collect(),
    };
    rows.iter().map(|row| json_line(row)).collect::<Vec<_>>().join("\n")
}

/// The rows as a table, for people.
pub(crate) fn rows_table(report: &ProcessorDryRun) -> serde_json::Result<String> {
    let mut rows = Vec::with_capacity(report.rows.len());
    for row in &report.rows {
        let RowTopic { topic } = serde_json::from_str(row.get())?;
        let record = Record::from_wire(row.get())?;
        let headers: Vec<_> =
            record.headers.iter().map(|(name, value)| format!("{name}={}", cell(value.as_deref()))).collect();
        let key = cell(record.readable_key());
        let value = cell(record.readable_value());
        rows.push([topic, time_text(record.timestamp), key, value, headers.join(" ")]);
    }
    Ok(table(["TOPIC", "TIME", "KEY", "VALUE", "HEADERS"], rows))
}

/// Prints the report, or `text`. All but the rows goes to standard error. `place_of` says where a failed record is.
pub(crate) fn print(
    report: &ProcessorDryRun,
    text: &str,
    printer: &mut Printer,
    place_of: &dyn Fn(&DryRunFailure) -> String,
) -> io::Result<()> {
    printer.result(report, text)?;
    for line in &report.logs {
        note(format!("{}: {}: {}", line.module, line.level.as_str(), line.message));
    }
    for failed in &report.failed {
        match failed.timer {
            Some(_) => note(&failed.reason),
            None => note(format!("{}: {}", place_of(failed), failed.reason)),
        }
    }
    let outputs = match &report.differences {
        Some(differences) if differences.len() == 1 => "1 row differs".to_owned(),
        Some(differences) => format!("{} rows differ", differences.len()),
        None => format!("{} out", report.rows.len()),
    };
    note(format!("{} in, {outputs}, {} failed", counted(report.records_in, "record"), report.failed.len()));
    if report.dropped_late + report.skipped > 0 {
        note(format!("{} late, {} skipped", report.dropped_late, report.skipped));
    }
    let timers: Vec<_> = report.state.iter().flatten().filter_map(|entry| entry.timer).collect();
    if let Some(first) = timers.iter().min() {
        let count = counted(timers.len() as u64, "timer");
        note(format!("{count} not fired, the first at {first} ({}); --until moves the time", time_text(*first)));
    }
    report.warning.iter().for_each(|warning| note(format!("warning: {warning}")));
    Ok(())
}

fn difference_lines(difference: &RowDifference) -> impl Iterator<Item = String> {
    let before = difference.compared.iter().map(|row| format!("- {row}"));
    before.chain(difference.row.iter().map(|row| format!("+ {row}")))
}

fn cell(bytes: Option<&[u8]>) -> String {
    bytes.map_or_else(|| "null".to_owned(), one_line)
}
