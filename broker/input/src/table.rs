//! Reads CSV as one JSON object for each row. The first rows decide the delimiter, the header and the decimal mark. What is
//! ambiguous in them is an error before the first row is returned.

mod cells;
mod layout;
mod rows;

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use serde_json::value::RawValue;

use self::cells::{Numbers, is_decorated_number};
use self::layout::Layout;
use self::rows::{Row, Rows};
use crate::error::quoted;
use crate::source::Source;
use crate::{InputError, Options};

/// How much of a table decides its form.
const SAMPLE_BYTES: usize = 256 << 10;
/// Most columns that get a note.
const NOTES_MAX: usize = 10;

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
        let mut sample = source.peek(|bytes| bytes.len() >= SAMPLE_BYTES)?;
        if sample.len() >= SAMPLE_BYTES {
            let end = sample[..SAMPLE_BYTES].iter().rposition(|byte| b"\r\n".contains(byte));
            sample.truncate(end.ok_or_else(|| InputError::too_large("the first line", SAMPLE_BYTES))?);
        }
        let (layout, sample) = Layout::detect(&sample, &options.csv, notes)?;
        let columns = columns(&layout.names, &options.csv.text_columns)?;
        let typed = sample.iter().filter(|row| layout.is_data(row)).flat_map(|row| {
            let cells = columns.iter().zip(&row.cells).filter(|(column, _)| !column.is_text);
            cells.map(|(column, cell)| (row.line, column, cell))
        });
        let numbers = Numbers::detect(
            options.csv.decimal,
            layout.delimiter,
            typed.clone().map(|(_, column, cell)| (&column.name, cell)),
        );
        let mut noted = HashSet::new();
        for (line, column, cell) in typed {
            let is_text = numbers.read(cell, &column.name).map_err(|error| error.at(line).fatal())?.is_none();
            if is_text && is_decorated_number(cell) && noted.len() < NOTES_MAX && noted.insert(&column.name) {
                let (cell, name) = (quoted(cell), quoted(&column.name));
                notes.push(format!("line {line}: {cell} in the column {name} is no plain number, so it stays text"));
            }
        }
        Ok(Self { rows: Rows::new(source, layout.delimiter, options.value_bytes_max), layout, columns, numbers })
    }

    /// The next row, with the line in which it begins.
    pub(crate) fn read(&mut self) -> Result<Option<(u64, Box<RawValue>)>, InputError> {
        while let Some(row) = self.rows.read()? {
            if self.layout.is_data(&row) {
                return Ok(Some((row.line, self.object(&row).map_err(|error| error.at(row.line))?)));
            }
        }
        Ok(None)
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
            let cell = if self.layout.is_padded { cell.trim() } else { cell };
            let value = match cell {
                "" if !column.has_name => continue,
                "" => "null".to_owned(),
                _ if column.is_text => json_string(cell),
                _ => self.numbers.read(cell, &column.name)?.unwrap_or_else(|| json_string(cell)),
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

fn json_string(text: &str) -> String {
    serde_json::to_string(text).expect("any text is a JSON string")
}
