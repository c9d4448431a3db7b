//! The declaration of a table that a mirror keeps. Not here: the warnings that follow from its types (`meanings`).

use levada_api::{ProcessorRow, RowKindWord};

use crate::error::SqlError;
use crate::formats::{Layout, invalid};
use crate::plan::catalog::{Column, Declaration, Selected, columns_text};
use crate::plan::expressions::meanings::{ColumnMeanings, DatabaseMeaning, Meaning};
use crate::types::Type;

/// The amount by which the modifier of `char(n)` exceeds its length.
const LENGTH_MODIFIER: i32 = 4;

/// A column of a table in PostgreSQL.
#[derive(Clone, Debug)]
pub struct MirroredColumn {
    /// The column's exact name.
    pub name: String,
    pub sql_type: Type,
    /// The parts of a record's key have the order of their columns.
    pub is_key: bool,
    /// The column's type in the database.
    pub database_type: DatabaseType,
}

/// A type of PostgreSQL that is no array and no domain. For these, it is the type of the element or the base type.
#[derive(Clone, Debug)]
pub struct DatabaseType {
    /// `pg_type.typname`.
    pub name: String,
    /// Whether it is an enum.
    pub is_enum: bool,
    /// `pg_attribute.atttypmod`, which is -1 without a length or a precision.
    pub modifier: i32,
}

impl Declaration {
    /// The table on the topic with this name. Its keys have the format `TEXT`, and its values `JSON`.
    ///
    /// # Errors
    /// If it has no key, or too many columns.
    pub fn of_mirror(name: &str, columns: &[MirroredColumn]) -> Result<Self, SqlError> {
        if !columns.iter().any(|column| column.is_key) {
            return Err(invalid("the table has no key: give it a PRIMARY KEY"));
        }
        let declared: Vec<_> = columns
            .iter()
            .map(|column| Column { is_key: column.is_key, ..Column::new(&column.name, column.sql_type.clone()) })
            .collect();
        let row = ProcessorRow {
            kind: RowKindWord::Table,
            columns: Some(columns_text(&declared, true)),
            ..Default::default()
        };
        Layout::new(&row)?;
        let meanings = columns.iter().filter_map(|column| Some((column.name.clone(), column.meaning()?)));
        let selected =
            Selected { meanings: ColumnMeanings(meanings.collect()), is_mirrored: true, ..Selected::default() };
        Ok(Self { name: name.to_owned(), topic: name.to_owned(), row, selected: Some(selected), ..Self::default() })
    }

    /// Notes whether other tables inherit from the mirrored one. It lacks their rows, so its queries warn.
    #[must_use]
    pub fn with_children(self, has_children: bool) -> Self {
        Self { selected: self.selected.map(|selected| Selected { has_children, ..selected }), ..self }
    }

    /// Whether [`of_mirror`](Self::of_mirror) has made it. It stays so after its mirror is deleted.
    pub fn is_mirrored(&self) -> bool {
        self.selected.as_ref().is_some_and(|selected| selected.is_mirrored)
    }
}

impl MirroredColumn {
    /// Returns the column's meaning, or `None` if SQL treats its values as the database does.
    fn meaning(&self) -> Option<Meaning> {
        let DatabaseType { name, is_enum, modifier } = &self.database_type;
        let has_only_ms = (0..=3).contains(modifier);
        Some(Meaning::Database(match name.as_str() {
            _ if *is_enum => DatabaseMeaning::Enum(name.clone()),
            "citext" => DatabaseMeaning::Citext,
            "uuid" => DatabaseMeaning::Uuid,
            "json" | "jsonb" => DatabaseMeaning::Json,
            "bpchar" if *modifier > LENGTH_MODIFIER => DatabaseMeaning::Padded((modifier - LENGTH_MODIFIER) as usize),
            "timestamp" if has_only_ms => return Some(Meaning::LocalTime),
            "timestamp" => DatabaseMeaning::FineLocalTime,
            "timestamptz" | "time" if !has_only_ms => DatabaseMeaning::FineTime,
            "float4" => DatabaseMeaning::real(),
            "text" | "varchar" | "bpchar" | "char" | "name" => return None,
            _ if self.sql_type.contains(|part| *part == Type::String) => DatabaseMeaning::Text(name.clone()),
            _ => return None,
        }))
    }
}
