//! The columns of a table: their names, and the fields of a schema that they fill.

use std::collections::{HashMap, HashSet};

use levada_model::csv::{Absence, CellKind, CsvSchema};
use levada_model::json::JsonPointer;

use super::json_string;
use crate::error::quoted;
use crate::{CsvOptions, InputError};

#[derive(Default)]
pub(super) struct Column {
    /// The column's name in the table.
    pub(super) header: String,
    /// The column's name in the JSON objects.
    pub(super) name: String,
    /// The name as a JSON string.
    pub(super) json_name: String,
    /// A column without a name is left out where it is empty: spreadsheets add such columns.
    pub(super) has_name: bool,
    pub(super) kind: CellKind,
    pub(super) absence: Absence,
    /// Whether the user has said that it is text, so that `NULL` is text too.
    pub(super) is_verbatim: bool,
}

impl Column {
    pub(super) fn is_at(&self, pointer: &JsonPointer) -> bool {
        pointer.names().eq([self.header.as_str()]) || pointer.names().eq([self.name.as_str()])
    }
}

pub(super) fn of_header(names: &[String], options: &CsvOptions) -> Result<Vec<Column>, InputError> {
    let mut columns = with_unique_names(names);
    match_fields(&mut columns, &options.schema);
    if !names.is_empty() {
        for name in &options.text_columns {
            let Some(column) = columns.iter_mut().find(|column| column.header == *name || column.name == *name) else {
                let cause = format!("the table has no column {}; it has {}", quoted(name), quoted(&names.join(", ")));
                return Err(InputError::value(cause).fatal());
            };
            column.kind = CellKind::Text;
            column.is_verbatim = true;
        }
    }
    for column in &mut columns {
        column.json_name = json_string(&column.name);
    }
    Ok(columns)
}

/// The exact name counts first. Otherwise `Zip Code` and `zipCode` fill the field `zip_code`, if no other column or
/// field could be meant.
fn match_fields(columns: &mut [Column], schema: &CsvSchema) {
    let fields = &schema.fields;
    let exact: HashMap<_, _> = fields.iter().map(|field| (field.name.as_str(), field)).collect();
    let similar_fields = by_plain_name(fields.iter().map(|field| field.name.as_str()));
    let similar_columns = by_plain_name(columns.iter().map(|column| column.header.as_str()));
    for column in columns {
        let plain = plain_name(&column.header);
        let similar = match (similar_fields.get(&plain).map(Vec::as_slice), similar_columns[&plain].len()) {
            (Some([only]), 1) if !schema.has_exact_names => Some(&fields[*only]),
            _ => None,
        };
        column.kind = schema.others;
        if let Some(field) = exact.get(column.header.as_str()).copied().or(similar) {
            column.name.clone_from(&field.name);
            column.kind = field.kind;
            column.absence = field.absence;
        }
    }
}

/// The indexes of these names.
fn by_plain_name<'a>(names: impl Iterator<Item = &'a str>) -> HashMap<String, Vec<usize>> {
    let mut indexes = HashMap::<_, Vec<_>>::new();
    for (index, name) in names.enumerate() {
        indexes.entry(plain_name(name)).or_default().push(index);
    }
    indexes
}

fn plain_name(name: &str) -> String {
    name.replace([' ', '_', '-'], "").to_lowercase()
}

/// A column without a name gets `column_3`, and a repeated name becomes `name_2`, so that no cell is lost.
fn with_unique_names(names: &[String]) -> Vec<Column> {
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
        columns.push(Column { header: name.clone(), name, has_name, ..Column::default() });
    }
    columns
}
