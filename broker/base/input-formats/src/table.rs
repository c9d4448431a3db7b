//! Reads CSV as one JSON object for each row. The first rows decide the delimiter, the header, the decimal mark and
//! the order of day and month. What is ambiguous in them is an error before the first row is returned.

mod cells;
mod columns;
mod layout;
mod notes;
mod rows;

use std::fmt::Write as _;

use levada_model::csv::{Absence, Cell, CellKind, is_null_word};
use levada_model::json::JsonPointer;
use levada_model::limits::CSV_SAMPLE_BYTES;
use serde_json::value::RawValue;

use self::cells::Numbers;
use self::columns::Column;
use self::layout::Layout;
use self::notes::Notes;
use self::rows::{Row, Rows};
use crate::dates::{Dates, are_dates};
use crate::error::{Remedy, quoted};
use crate::source::Source;
use crate::{InputError, Options};

pub(crate) struct Table<'a> {
    rows: Rows<'a>,
    layout: Layout,
    columns: Vec<Column>,
    numbers: Numbers,
    /// An entry for each column, which is `None` if the column has no dates.
    dates: Vec<Option<Dates>>,
    notes: Notes,
}

impl<'a> Table<'a> {
    /// `times` gets the order of the column at the time pointer, if that column stays text.
    pub(crate) fn new(
        mut source: Source<'a>,
        options: &Options,
        times: &mut Dates,
        notes: &mut Vec<String>,
    ) -> Result<Self, InputError> {
        let mut sample = source.peek(|bytes| bytes.len() >= CSV_SAMPLE_BYTES)?;
        if sample.len() >= CSV_SAMPLE_BYTES {
            let end = sample[..CSV_SAMPLE_BYTES].iter().rposition(|byte| b"\r\n".contains(byte));
            sample.truncate(end.ok_or_else(|| InputError::too_large("the first line", CSV_SAMPLE_BYTES))?);
        }
        let (layout, sample) = Layout::detect(&sample, &options.csv, notes)?;
        let columns = columns::of_header(&layout.names, &options.csv)?;
        let data: Vec<&Row> = sample.iter().filter(|row| layout.is_data(row)).collect();
        let cells = data.iter().flat_map(|row| columns.iter().zip(row.texts()));
        let typed = cells
            .filter(|(column, _)| !matches!(column.kind, CellKind::Text | CellKind::Nested))
            .map(|(column, cell)| (&column.name, cell));
        let numbers = Numbers::detect(options.csv.decimal, layout.delimiter, typed);
        let mut of_cells = Notes::of_sample(&data, &columns, &numbers, layout.delimiter)?;
        notes.append(&mut of_cells.new);
        let dates = decide_dates(&data, &columns, options, times)?;
        let rows = Rows::new(source, layout.delimiter, options.csv.quoting, options.value_bytes_max);
        Ok(Self { rows, layout, columns, numbers, dates, notes: of_cells })
    }

    /// The next row, with the line in which it begins.
    pub(crate) fn read(&mut self, notes: &mut Vec<String>) -> Result<Option<(u64, Box<RawValue>)>, InputError> {
        loop {
            match self.rows.read() {
                Ok(Some(row)) if self.layout.is_data(&row) => {
                    let object = self.object(&row).map_err(|error| error.at(row.line).about(&row.bytes));
                    notes.append(&mut self.notes.new);
                    return Ok(Some((row.line, object?)));
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(None),
                Err(error) if self.layout.is_in_title(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes a pointer to a column find it, also if the column has got the name of its field.
    pub(crate) fn rename(&self, pointer: &mut JsonPointer) {
        let mut columns = self.columns.iter();
        if let Some(column) = columns.find(|column| pointer.names().eq([column.header.as_str()])) {
            let escaped = column.name.replace('~', "~0").replace('/', "~1");
            *pointer = format!("/{escaped}").parse().expect("it is a pointer with one name");
        }
    }

    fn object(&mut self, row: &Row) -> Result<Box<RawValue>, InputError> {
        let width = self.columns.iter().rposition(|column| column.has_name).map_or(0, |last| last + 1);
        if row.cells.len() < width || row.width() > self.columns.len() {
            let cause = format!("expected {width} cells in the row, found {}", row.cells.len());
            let hint = "a cell that contains the delimiter needs double quotes, and an empty cell needs its delimiter";
            return Err(InputError::value(cause).and(hint));
        }
        let mut json = String::from("{");
        for (index, (column, cell)) in self.columns.iter().zip(&row.cells).enumerate() {
            let text = if self.layout.is_padded { cell.text.trim() } else { &cell.text };
            let text = if matches!(column.kind, CellKind::Text | CellKind::TextOr { .. } | CellKind::Guessed) {
                text
            } else {
                text.trim()
            };
            let is_absent = text.is_empty() || !column.is_verbatim && is_null(cell);
            let value = match (is_absent, column.absence, column.kind) {
                _ if text.is_empty() && !column.has_name => continue,
                // PostgreSQL writes the empty string in quotes.
                (true, Absence::Omitted, CellKind::Text) if cell.is_quoted => json_string(text),
                (true, Absence::Omitted, _) => continue,
                (true, Absence::Forbidden, CellKind::Text | CellKind::TextOr { .. }) => json_string(text),
                (true, ..) => "null".to_owned(),
                (false, ..) => {
                    let json = self.numbers.read(text, column)?;
                    self.notes.check_kind(index, column, (row.line, text), json.as_deref());
                    match (json, &mut self.dates[index]) {
                        (Some(json), _) => json,
                        (None, Some(dates)) => {
                            json_string(dates.read(text).map_err(advise_text)?.as_deref().unwrap_or(text))
                        }
                        (None, None) => json_string(text),
                    }
                }
            };
            let comma = if json.len() > 1 { "," } else { "" };
            write!(json, "{comma}{}:{value}", column.json_name).expect("a string accepts all");
        }
        json.push('}');
        Ok(RawValue::from_string(json).expect("the cells are valid JSON"))
    }
}

fn decide_dates(
    sample: &[&Row],
    columns: &[Column],
    options: &Options,
    times: &mut Dates,
) -> Result<Vec<Option<Dates>>, InputError> {
    let mut all = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        let cells = sample.iter().filter_map(|row| Some((row.line, row.cells.get(index)?)));
        let present = cells.filter(|(_, cell)| !is_null(cell)).map(|(line, cell)| (line, cell.text.trim()));
        let texts = present.filter(|(_, text)| !text.is_empty());
        let mut dates = None;
        if matches!(column.kind, CellKind::Text | CellKind::TextOr { .. }) {
            if options.time_pointer.as_ref().is_some_and(|pointer| column.is_at(pointer)) {
                times.decide(&texts.collect::<Vec<_>>())?;
            }
        } else if are_dates(texts.clone().map(|(_, text)| text)) {
            let dates = dates.insert(Dates::new(format!("the column {}", quoted(&column.name)), options.date_order));
            dates.decide(&texts.collect::<Vec<_>>()).map_err(advise_text)?;
        }
        all.push(dates);
    }
    Ok(all)
}

fn advise_text(error: InputError) -> InputError {
    error.with(Remedy::TEXT_COLUMNS)
}

fn is_null(cell: &Cell<'_>) -> bool {
    !cell.is_quoted && is_null_word(cell.text.trim())
}

fn json_string(text: &str) -> String {
    serde_json::to_string(text).expect("any text is a JSON string")
}
