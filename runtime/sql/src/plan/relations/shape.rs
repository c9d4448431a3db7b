//! What a relation knows besides its columns: whether it is a stream or a table, and which of its values are its key
//! and its time.

use levada_api::KeyFormatWord;

use crate::error::{Span, SqlError};
use crate::plan::catalog::Declaration;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::Names;
use crate::plan::planner::Wish;
use crate::syntax::{Expr, Name};
use crate::types::Type;

/// The kind of some rows, and the key of their records. All expressions are resolved.
#[derive(Clone)]
pub(in crate::plan) struct Shape {
    pub(in crate::plan) kind: Kind,
    /// The key columns. There are none for the one row of an aggregate, and for a key that only tells rows apart.
    pub(in crate::plan) key: Vec<KeyPart>,
    pub(in crate::plan) key_format: KeyFormatWord,
    /// The values that are the window's start and those that are its end, if the key has a window too.
    pub(in crate::plan) window: Option<[Vec<Expr>; 2]>,
    /// The values that are the time of the row.
    pub(in crate::plan) times: Vec<Expr>,
}

/// The kind of a relation, which decides which rows of a table a join sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::plan) enum Kind {
    /// The records of stored streams. They may be filtered, computed, united, or joined with streams and the rows of
    /// their times.
    Stream(Declared),
    /// Any other rows without a key. None of them changes: they are final, or a bounded query has each of them once.
    Rows,
    /// A table whose rows never change, such as closed windows. It can be read as a stream too.
    Growing,
    Table,
}

/// A token that only the declaration of a stream creates, so that no other rows can become a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::plan) struct Declared(());

/// One column of a key.
#[derive(Clone)]
pub(in crate::plan) struct KeyPart {
    /// Each has its value. There are none if the rows do not show it.
    pub(in crate::plan) values: Vec<Expr>,
    pub(in crate::plan) sql_type: Type,
    /// Whether the part can be NULL, which is true only for the partition of a rank.
    pub(in crate::plan) is_nullable: bool,
}

impl Kind {
    pub(in crate::plan) fn is_stream(self) -> bool {
        matches!(self, Self::Stream(_))
    }

    /// The kind of the same rows when they have lost their key.
    pub(in crate::plan) fn without_key(self) -> Self {
        self.with(self)
    }

    /// The kind of rows without a key that are made of the rows of two relations.
    pub(in crate::plan) fn with(self, other: Self) -> Self {
        if other.is_stream() && self.is_stream() { self } else { Self::Rows }
    }

    /// Whether these rows get from a stored table the row of their own time, and not the current row. With
    /// `needs_stream`, no result may ever change, so final rows cannot follow the table.
    pub(in crate::plan) fn sees_own_time(self, needs_stream: bool) -> bool {
        self.is_stream() || (self == Self::Rows && needs_stream)
    }
}

impl Shape {
    /// Rows whose key has no columns.
    pub(in crate::plan) fn of_kind(kind: Kind) -> Self {
        Self { kind, key: Vec::new(), key_format: KeyFormatWord::Text, window: None, times: Vec::new() }
    }

    /// Rows whose key is the text of these values.
    pub(in crate::plan) fn keyed_by(values: &[Expr], kind: Kind, names: &Names<'_>) -> Result<Self, SqlError> {
        let key = values.iter().map(|value| Ok(KeyPart::new(vec![value.clone()], names.type_of(value)?)));
        Ok(Self { key: key.collect::<Result<_, SqlError>>()?, ..Self::of_kind(kind) })
    }

    /// Returns the shape of a stream or table, with its declared names. Without key columns, a table's key is `ROWKEY`.
    pub(in crate::plan) fn of_declaration(declaration: &Declaration, span: Span) -> Result<Self, SqlError> {
        let row = &declaration.row;
        let columns = declaration.columns()?;
        let mut shape = Self::of_kind(if declaration.is_table() { Kind::Table } else { Kind::Stream(Declared(())) });
        let keys = columns.iter().filter(|column| column.is_key);
        shape.key =
            keys.map(|column| KeyPart::new(vec![Expr::column(&column.name, span)], column.sql_type.clone())).collect();
        if shape.key.is_empty() && declaration.is_table() {
            shape.key.push(KeyPart::new(vec![Expr::column("ROWKEY", span)], Type::String));
        } else if row.format.key.schema_type().is_none() {
            shape.key_format = row.format.key;
        }
        shape.window = row.windowed.then(|| window_bounds(span));
        // The order of texts with a pattern need not be that of their times.
        if row.timestamp_format.is_none() {
            shape.times.extend(row.timestamp.iter().map(|name| Expr::column(name, span)));
        }
        Ok(shape)
    }

    pub(in crate::plan) fn is_table(&self) -> bool {
        matches!(self.kind, Kind::Growing | Kind::Table)
    }

    /// The shape of these rows after a select list.
    pub(in crate::plan) fn project(&self, outputs: &Outputs) -> Self {
        self.map(&mut |values| outputs.columns_with(values))
    }

    /// The shape of these rows without the `removed` values as their key, their window or their time.
    pub(in crate::plan) fn without_values(&self, removed: &[Expr]) -> Self {
        self.map(&mut |values| values.iter().filter(|value| !has_value(removed, value)).cloned().collect())
    }

    /// The shape of these rows as the source of a query, at this index. Each value is a column of that source.
    pub(in crate::plan) fn resolve(&self, source: usize, names: &mut Names<'_>) -> Self {
        let mut shape = self.map(&mut |values| {
            let columns =
                values.iter().filter_map(|value| names.column_of(source, value.as_column()?, value.span).ok());
            columns.collect()
        });
        if !names.sources[source].has_column("ROWTIME") {
            shape.times.extend(names.column_of(source, &Name::exact("ROWTIME"), Span::default()));
        }
        shape
    }

    /// Returns the shape after a join on a table's key that follows both sides. With `is_final`, no result changes.
    pub(in crate::plan) fn joined_with_table(&self, is_final: bool, wish: Wish) -> Self {
        let kind = if is_final { Kind::Growing } else { Kind::Table };
        if self.is_table() {
            Self { kind, times: Vec::new(), ..self.clone() }
        } else if is_final && wish != Wish::Table {
            self.clone()
        } else {
            Self { times: self.times.clone(), ..Self::of_kind(kind) }
        }
    }

    /// The names of the columns that are the key, in its order. None unless the rows have all.
    pub(in crate::plan) fn key_columns(&self) -> Option<Vec<String>> {
        let mut names: Vec<String> = Vec::new();
        for part in &self.key {
            // After `ON a.x = b.x AND a.x = b.y`, one column could stand for two parts.
            let name = part.values.first()?.as_column().filter(|name| !names.contains(&name.text))?;
            names.push(name.text.clone());
        }
        Some(names)
    }

    /// The key as the user could have written it, for an error.
    pub(in crate::plan) fn key_text(&self, names: &Names<'_>) -> String {
        let start = if names.is_join() { self.window.as_ref().map(|[start, _]| start) } else { None };
        let values = self.key.iter().map(|part| &part.values).chain(start);
        let texts = values.map(|values| {
            values.first().map_or("a column that is not selected".to_owned(), |value| names.shown(value))
        });
        texts.collect::<Vec<_>>().join(", ")
    }

    fn map(&self, change: &mut dyn FnMut(&[Expr]) -> Vec<Expr>) -> Self {
        Self {
            key: self.key.iter().map(|part| KeyPart { values: change(&part.values), ..part.clone() }).collect(),
            window: self.window.as_ref().map(|bounds| bounds.each_ref().map(|values| change(values))),
            times: change(&self.times),
            ..*self
        }
    }
}

impl KeyPart {
    pub(in crate::plan) fn new(values: Vec<Expr>, sql_type: Type) -> Self {
        Self { values, sql_type, is_nullable: false }
    }
}

pub(in crate::plan) fn window_bounds(span: Span) -> [Vec<Expr>; 2] {
    ["WINDOWSTART", "WINDOWEND"].map(|name| vec![Expr::column(name, span)])
}

/// Whether one of some resolved values is this one.
pub(in crate::plan) fn has_value(values: &[Expr], value: &Expr) -> bool {
    let text = value.to_string();
    values.iter().any(|other| other.to_string() == text)
}
