//! Reads CSV as one JSON object for each row. The first rows decide the delimiter, the header and the decimal mark. What is
//! ambiguous in them is an error before the first row is returned.

mod cells;
mod layout;
mod notes;
mod rows;

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use levada_model::csv::{Cell, is_null_word};
use levada_model::limits::CSV_SAMPLE_BYTES;
use serde_json::value::RawValue;

use self::cells::Numbers;
use self::layout::Layout;
use self::rows::{Row, Rows};
use crate::error::quoted;
use crate::source::Source;
use crate::{InputError, Options};

pub(crate) struct Table<'a> {
    rows: Rows<'a>,
    layout: Layout,
    columns: Vec<Column>,
    numbers: Numbers,
}

struct Column {
    name: String,
    /// The name as a JSON string.
    json_name: String,
    /// A column without a name is left out where it is empty: spreadsheets add such columns.
    has_name: bool,
    is_text: bool,
}

impl<'a> Table<'a> {
    pub(crate) fn new(mut source: Source<'a>, options: &Options, notes: &mut Vec<String>) -> Result<Self, InputError> {
        let mut sample = source.peek(|bytes| bytes.len() >= CSV_SAMPLE_BYTES)?;
        if sample.len() >= CSV_SAMPLE_BYTES {
            let end = sample[..CSV_SAMPLE_BYTES].iter().rposition(|byte| b"\r\n".contains(byte));
            sample.truncate(end.ok_or_else(|| InputError::too_large("the first line", CSV_SAMPLE_BYTES))?);
        }
        let (layout, sample) = Layout::detect(&sample, &options.csv, notes)?;
        let columns = columns(&layout.names, &options.csv.text_columns)?;
        let data: Vec<&Row> = sample.iter().filter(|row| layout.is_data(row)).collect();
        let cells = data.iter().flat_map(|row| columns.iter().zip(row.texts()));
        let typed = cells.filter(|(column, _)| !column.is_text).map(|(column, cell)| (&column.name, cell));
        let numbers = Numbers::detect(options.csv.decimal, layout.delimiter, typed);
        notes.extend(notes::of_rows(&data, &columns, &numbers, layout.delimiter)?);
        let rows = Rows::new(source, layout.delimiter, options.csv.quoting, options.value_bytes_max);
        Ok(Self { rows, layout, columns, numbers })
    }

    /// The next row, with the line in which it begins.
    pub(crate) fn read(&mut self) -> Result<Option<(u64, Box<RawValue>)>, InputError> {
        loop {
            match self.rows.read() {
                Ok(Some(row)) if self.layout.is_data(&row) => {
                    return Ok(Some((row.line, self.object(&row).map_err(|error| error.at(row.line))?)));
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(None),
                Err(error) if self.layout.is_in_title(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn object(&self, row: &Row) -> Result<Box<RawValue>, InputError> {
        let width = self.columns.iter().rposition(|column| column.has_name).map_or(0, |last| last + 1);
        if row.cells.len() < width || row.width() > self.columns.len() {
            let cause = format!("expected {width} cells in the row, found {}", row.cells.len());
            let hint = "a cell that contains the delimiter needs double quotes, and an empty cell needs its delimiter";
            return Err(InputError::value(cause).and(hint));
        }
        let mut json = String::from("{");
        for (column, cell) in self.columns.iter().zip(&row.cells) {
            let text = if self.layout.is_padded { cell.text.trim() } else { &cell.text };
            let value = match text {
                "" if !column.has_name => continue,
                "" => "null".to_owned(),
                _ if column.is_text => json_string(text),
                _ if is_null(cell) => "null".to_owned(),
                _ => self.numbers.read(text, &column.name)?.unwrap_or_else(|| json_string(text)),
            };
            let comma = if json.len() > 1 { "," } else { "" };
            write!(json, "{comma}{}:{value}", column.json_name).expect("a string accepts all");
        }
        json.push('}');
        Ok(RawValue::from_string(json).expect("the cells are valid JSON"))
    }
}

/// A column without a name gets `column_3`, and a repeated name becomes `name_2`, so that no cell is lost.
fn columns(names: &[String], text_columns: &[String]) -> Result<Vec<Column>, InputError> {
    let stated: HashSet<&str> = names.iter().map(String::as_str).collect();
    let mut taken = HashSet::new();
    let mut columns = Vec::new();
    let mut repeats = HashMap::new();
    for (index, stated_name) in names.iter().enumerate() {
        let has_name = !stated_name.is_empty();
        let base = if has_name { stated_name.clone() } else { format!("column_{}", index + 1) };
        let mut name = base.clone();
        while (name != *stated_name && stated.contains(&*name)) || !taken.insert(name.clone()) {
            let count = repeats.entry(base.clone()).or_insert(1);
            *count += 1;
            name = format!("{base}_{count}");
        }
        columns.push(Column { json_name: json_string(&name), is_text: text_columns.contains(&name), name, has_name });
    }
    match text_columns.iter().find(|name| !names.is_empty() && !taken.contains(*name)) {
        Some(name) => {
            let cause = format!("the table has no column {}; it has {}", quoted(name), quoted(&names.join(", ")));
            Err(InputError::value(cause).fatal())
        }
        None => Ok(columns),
    }
}

fn is_null(cell: &Cell<'_>) -> bool {
    !cell.is_quoted && is_null_word(cell.text.trim())
}

fn json_string(text: &str) -> String {
    serde_json::to_string(text).expect("any text is a JSON string")
}
