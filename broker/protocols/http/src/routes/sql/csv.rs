//! The rows of a query that runs once, as CSV. Not here: the text of a cell (`levada_api`).
//!
//! CSV has no place for a warning or an error. So the first rows wait, and a result that ends within them gets a true
//! status. A later failure breaks the response off, so that no client takes a part for the whole.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::HeaderName;
use levada_api::media::NDJSON;
use levada_api::{ErrorCode, Problem, SqlChunk, SqlColumn, SqlLine, SqlLineType, cell_text, csv_cell, echo};
use levada_model::Principal;
use levada_sql::limits::SQL_COLUMNS_MAX;
use levada_threads::{CpuWork, run_for};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::QueryOutput;
use crate::response::streamed;

/// The response begins after this many bytes of lines.
const WAITING_BYTES: usize = 1 << 20;
/// The number of warnings that came before the response began, if there were any.
const WARNINGS: HeaderName = HeaderName::from_static("levada-warnings");

/// Whether a result that may lack records or values is an error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Completeness {
    Required,
    Optional,
}

/// A response that is being written.
struct Writer {
    output: QueryOutput,
    who: Principal,
    layout: Arc<Layout>,
    waiting: VecDeque<SqlChunk>,
}

/// The converter from rows to CSV.
struct Layout {
    columns: Vec<SqlColumn>,
    completeness: Completeness,
}

#[derive(Deserialize)]
struct RowLine<'a> {
    #[serde(borrow)]
    row: BTreeMap<String, &'a RawValue>,
}

/// Waits for the first rows, and returns the response with all of them.
///
/// # Errors
/// If the query does not end by itself, or has failed or is incomplete within the first rows.
pub(super) async fn respond(
    mut output: QueryOutput,
    who: &Principal,
    completeness: Completeness,
) -> Result<Response, Problem> {
    if output.is_push() {
        let detail = format!("CSV is only for a query that runs once: remove LIVE or EMIT, or accept {NDJSON}");
        return Err(Problem::new(ErrorCode::NotAcceptable, detail));
    }
    let mut waiting: VecDeque<_> = next_chunk(&mut output, completeness).await?.into_iter().collect();
    let mut bytes = 0;
    while bytes < WAITING_BYTES
        && let Some(chunk) = next_chunk(&mut output, completeness).await?
    {
        bytes += chunk.as_bytes().len();
        waiting.push_back(chunk);
    }
    let warnings = waiting.iter().flat_map(|chunk| lines_of(chunk, SqlLineType::Warning)).count();
    let (layout, waiting) =
        run_for(who, CpuWork::Parse, bytes, move || Ok::<_, Problem>((Layout::new(&waiting, completeness)?, waiting)))
            .await?;
    let header = line(layout.columns.iter().map(|column| csv_cell(&column.name)));
    let writer = Writer { output, who: who.clone(), layout: Arc::new(layout), waiting };
    let rows = stream::try_unfold(writer, Writer::next_piece).map_err(|problem| io::Error::other(problem.detail));
    let mut response = streamed(Body::from_stream(stream::iter([Ok(header)]).chain(rows)), "text/csv; charset=utf-8");
    if warnings > 0 {
        response.headers_mut().insert(WARNINGS, warnings.into());
    }
    Ok(response)
}

impl Completeness {
    /// Returns the error for a reason why the result is incomplete, unless the request allows that.
    fn tolerate(self, reason: &str) -> Result<(), Problem> {
        match self {
            Self::Optional => Ok(()),
            Self::Required => Err(Problem::new(ErrorCode::IncompleteResult, reason).hint(
                "CSV has no place for this warning: to get the rows anyway, add allow_incomplete=true to the URL",
            )),
        }
    }
}

impl Writer {
    async fn next_piece(mut self) -> Result<Option<(String, Self)>, Problem> {
        if self.waiting.is_empty() {
            self.waiting.extend(next_chunk(&mut self.output, self.layout.completeness).await?);
        }
        let Some(chunk) = self.waiting.pop_front() else { return Ok(None) };
        let layout = self.layout.clone();
        let piece = run_for(&self.who, CpuWork::Parse, chunk.as_bytes().len(), move || layout.write(&chunk)).await?;
        Ok(Some((piece, self)))
    }
}

impl Layout {
    /// Determines the columns. With `*` on a topic without declared columns, the first rows add their fields.
    fn new(first: &VecDeque<SqlChunk>, completeness: Completeness) -> Result<Self, Problem> {
        let described = first.iter().flat_map(|chunk| lines_of(chunk, SqlLineType::Columns)).next();
        let Some(Ok(SqlLine::Columns(described))) = described.map(SqlLine::from_json) else {
            unreachable!("a result begins with its columns")
        };
        let mut layout = Self { columns: described.columns, completeness };
        let mut names: HashSet<_> = layout.columns.iter().map(|column| column.name.clone()).collect();
        for row in first.iter().flat_map(|chunk| lines_of(chunk, SqlLineType::Row)) {
            for name in layout.fields_of(row)?.into_keys() {
                if names.contains(&name) {
                    continue;
                }
                if names.len() < SQL_COLUMNS_MAX {
                    names.insert(name.clone());
                    layout.columns.push(SqlColumn { name, sql_type: String::new(), key: false });
                } else {
                    layout.leave_out(&name)?;
                }
            }
        }
        Ok(layout)
    }

    fn write(&self, chunk: &SqlChunk) -> Result<String, Problem> {
        let mut text = String::new();
        for row in lines_of(chunk, SqlLineType::Row) {
            let mut fields = self.fields_of(row)?;
            let cells = self.columns.iter().map(|column| cell_text(fields.remove(&column.name)?, &column.sql_type));
            text += &line(cells.map(|cell| cell.as_deref().map(csv_cell).unwrap_or_default()));
            fields.keys().try_for_each(|name| self.leave_out(name))?;
        }
        Ok(text)
    }

    fn fields_of<'a>(&self, line: &'a [u8]) -> Result<BTreeMap<String, &'a RawValue>, Problem> {
        match serde_json::from_slice(line) {
            Ok(RowLine { row }) => Ok(row),
            Err(_) => self.completeness.tolerate("the name of a field is no valid Unicode").map(|()| BTreeMap::new()),
        }
    }

    fn leave_out(&self, field: &str) -> Result<(), Problem> {
        self.completeness.tolerate(&format!("the header has no column for the field {}: name the columns", echo(field)))
    }
}

/// The next lines. A warning among them makes the result incomplete, unless it is only advice.
async fn next_chunk(output: &mut QueryOutput, completeness: Completeness) -> Result<Option<SqlChunk>, Problem> {
    let chunk = output.next().await?;
    for warning in chunk.iter().flat_map(|chunk| lines_of(chunk, SqlLineType::Warning)) {
        if let Ok(SqlLine::Warning(warning)) = SqlLine::from_json(warning)
            && warning.code.affects_rows()
        {
            let mut reason = warning.detail;
            if let Some(name) = warning.result
                && warning.acceptable
            {
                reason += &format!("; ACCEPT WARNINGS OF {name} ends this warning");
            }
            completeness.tolerate(&reason)?;
        }
    }
    Ok(chunk)
}

fn lines_of(chunk: &SqlChunk, wanted: SqlLineType) -> impl Iterator<Item = &[u8]> {
    chunk.iter().filter(move |(line_type, _)| *line_type == wanted).map(|(_, line)| line)
}

fn line(cells: impl Iterator<Item = String>) -> String {
    let text = cells.collect::<Vec<_>>().join(",");
    // Readers of CSV skip an empty line.
    if text.is_empty() { "\"\"\n".to_owned() } else { text + "\n" }
}
