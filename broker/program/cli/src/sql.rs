//! `levada sql`: runs statements from an argument or a file, or opens a shell.
//!
//! Not here: how the statements are sent (`runner.rs`), and how results are printed (`results.rs`).

pub(crate) mod caret;
mod grid;
mod progress;
mod results;
mod runner;
mod shell;

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use levada_api::SqlRequest;
use serde_json::value::{RawValue, to_raw_value};

use crate::confirmation::Confirmation;
use crate::connection::Connection;
use crate::failure::Usage;
use crate::input::{STDIN, position, read_text};
use crate::output::{Format, Output, note};
use crate::signals::{INTERRUPTED, Shutdown};
use crate::units::milliseconds;
use runner::{Ending, Runner};

/// Run SQL queries and windowed aggregations, or open a SQL shell.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada sql \"SELECT network, COUNT(*) FROM earthquakes GROUP BY network\"
  levada sql \"SELECT place, magnitude FROM earthquakes WHERE magnitude > ? EMIT CHANGES\" --param 4
  levada sql \"SELECT * FROM earthquakes\" --output csv > earthquakes.csv
  levada sql --file pipeline.sql
  levada sql

Without an argument or a file, the command reads standard input. If that is a terminal, it opens a shell.

The command first checks the syntax of all statements. It then runs them in order, and exits with code 1 at the first \
error. Except with --output table, standard output contains only rows. A push query whose result is a table prints \
each change with its key. On a terminal, the command asks before a statement that deletes records or a query, \
and before an UPDATE or a DELETE that has a warning.")]
pub(crate) struct SqlCommand {
    /// The statements, separated by `;`.
    #[arg(allow_hyphen_values = true)]
    text: Option<String>,
    /// Read the statements from this file. `-` is standard input.
    #[arg(long, short, value_name = "FILE", conflicts_with = "text")]
    file: Option<PathBuf>,
    /// The value of the next `?`. It is parsed as JSON if possible, such as `5` or `"5"`, and is otherwise a string.
    /// Can be repeated.
    #[arg(long = "param", value_name = "VALUE", value_parser = parameter, allow_negative_numbers = true)]
    params: Vec<Box<RawValue>>,
    /// Where queries start in streams: `earliest`, `latest`, a date (UTC unless it has a zone), `time:MS`, `time:-2h`
    /// or `tail:N`. [default: earliest; latest for a push query whose result is a stream]
    #[arg(long, value_parser = position)]
    from: Option<String>,
    /// Resume a push query from this cursor. A push query that has a cursor prints it when you stop the query.
    #[arg(long, conflicts_with = "from", allow_hyphen_values = true)]
    cursor: Option<String>,
    /// How long a query waits for the processors that write its sources, in milliseconds or with a unit such as `30s`.
    /// [default: 5000]
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    wait_ms: Option<u64>,
    /// Make a push query print at most one change per key in this interval, in milliseconds or with a unit. [default:
    /// 0]
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    interval_ms: Option<u64>,
    /// Close a push query's windows by the wall clock after this long without records, in milliseconds or with a unit.
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    idle_ms: Option<u64>,
    /// Output format.
    #[arg(long, default_value = "table", value_parser = output_parser())]
    output: Output,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) async fn run(command: SqlCommand, connection: &Connection) -> anyhow::Result<ExitCode> {
    let SqlCommand { text, file, params, from, cursor, wait_ms, interval_ms, idle_ms, output, confirmation } = command;
    let text = read_statements(text, file)?;
    if text.is_none() && (!params.is_empty() || cursor.is_some()) {
        return Err(Usage("--param and --cursor need statements as an argument or in a file".to_owned()).into());
    }
    let fields = SqlRequest { params, from, idle_ms, wait_ms, interval_ms, cursor, ..SqlRequest::default() };
    let mut runner = Runner::new(connection.client().await?, fields, output, confirmation);
    let Some(text) = text else { return shell::run(runner).await };
    // Ctrl-C ends the question only while nothing listens for it.
    runner.confirm(&text).await?;
    let mut shutdown = Shutdown::listen()?;
    Ok(match runner.run(&text, shutdown.requested()).await? {
        Ending::Empty => return Err(Usage("the text has no statement; `--` and `#` begin a comment".to_owned()).into()),
        Ending::Complete => ExitCode::SUCCESS,
        Ending::Stopped { cursor } => {
            cursor.iter().for_each(|cursor| note(format!("to continue, use --cursor {cursor}")));
            ExitCode::SUCCESS
        }
        Ending::Interrupted => ExitCode::from(INTERRUPTED),
    })
}

/// The statements; none if the user types them into a shell.
fn read_statements(text: Option<String>, file: Option<PathBuf>) -> anyhow::Result<Option<String>> {
    match (text, file) {
        (Some(text), _) if text == STDIN => read_text(Path::new(STDIN)).map(Some),
        (Some(text), _) if !text.contains(' ') && Path::new(&text).is_file() => {
            Err(Usage(format!("{text} is a file; run it with --file {text}")).into())
        }
        (Some(text), _) => Ok(Some(text)),
        (None, Some(file)) => read_text(&file).map(Some),
        (None, None) if io::stdin().is_terminal() => Ok(None),
        (None, None) => read_text(Path::new(STDIN)).map(Some),
    }
}

fn parameter(text: &str) -> Result<Box<RawValue>, serde_json::Error> {
    serde_json::from_str(text).or_else(|_| to_raw_value(text))
}

/// `text` is the name that all other commands have for `table`.
fn output_parser() -> impl TypedValueParser<Value = Output> {
    let values = [
        PossibleValue::new("table").alias("text").help("Human-readable, aligned columns"),
        PossibleValue::new("json").help("An array of rows for each query"),
        PossibleValue::new("ndjson").help("One row per line, as a JSON object"),
        PossibleValue::new("csv")
            .help("RFC 4180 with a header. A string that a spreadsheet would execute is prefixed with `'`"),
    ];
    PossibleValuesParser::new(values).map(|name| match name.as_str() {
        "json" => Output::Common(Format::Json),
        "ndjson" => Output::Common(Format::Ndjson),
        "csv" => Output::Csv,
        _ => Output::Common(Format::Text),
    })
}
