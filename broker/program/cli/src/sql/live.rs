//! The versions of a live result, as whole tables. A terminal shows only the last one. Not here: JSON, which gets the
//! lines as they are.

use std::collections::HashMap;
use std::io;

use levada_api::{SqlColumn, SqlVersion};
use serde_json::value::RawValue;

use super::grid::{Grid, Style};
use crate::output::{Printer, status};

/// The rows of a live result.
pub(super) struct LiveTable {
    style: Style,
    columns: Vec<SqlColumn>,
    rows: HashMap<String, Box<RawValue>>,
    /// The keys, in the order of the rows. Until a version ends, it also has those of deleted rows.
    order: Vec<String>,
}

impl LiveTable {
    pub(super) fn new(style: Style, columns: Vec<SqlColumn>) -> Self {
        Self { style, columns, rows: HashMap::new(), order: Vec::new() }
    }

    pub(super) fn set_row(&mut self, key: String, row: Box<RawValue>) {
        if self.rows.insert(key.clone(), row).is_none() {
            self.order.push(key);
        }
    }

    pub(super) fn delete_row(&mut self, key: &str) {
        self.rows.remove(key);
    }

    pub(super) fn row_count(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Prints all rows of the version that this line ends, and an empty line after them.
    pub(super) fn print(&mut self, version: &SqlVersion, printer: &mut Printer) -> io::Result<()> {
        if let Some(order) = &version.order {
            self.order.clone_from(order);
        }
        self.order.retain(|key| self.rows.contains_key(key));
        if self.style == Style::Table && printer.is_terminal() && status::is_available() {
            printer.clear_screen()?;
        }
        let mut grid = Grid::new(self.style, self.columns.clone());
        self.order.iter().try_for_each(|key| grid.add_row(None, &self.rows[key], printer))?;
        grid.finish(printer)?;
        printer.line("")
    }
}
