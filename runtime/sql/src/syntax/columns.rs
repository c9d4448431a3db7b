//! The grammar of types, and of the columns of a declaration.

use levada_api::echo;
use levada_model::Feature;

use super::name::Name;
use super::parser::Parser;
use super::tree::{ColumnDefinition, ColumnRole};
use crate::error::SqlError;
use crate::limits::{SQL_COLUMNS_MAX, SQL_DEPTH_MAX};
use crate::types::{DECIMAL_DIGITS_MAX, Type};

const PLAIN_TYPES: [(&str, Type); 12] = [
    ("BOOLEAN", Type::Boolean),
    ("INT", Type::Int),
    ("BIGINT", Type::BigInt),
    ("DOUBLE", Type::Double),
    ("STRING", Type::String),
    ("BYTES", Type::Bytes),
    ("DATE", Type::Date),
    ("TIME", Type::Time),
    ("TIMESTAMP", Type::Timestamp),
    ("JSON", Type::Json),
    ("INTEGER", Type::Int),
    ("VARCHAR", Type::String),
];
/// The names that other databases have for these types. A longer name comes before its start.
const OTHER_NAMES: [(&str, Type); 20] = [
    ("BOOL", Type::Boolean),
    ("TINYINT", Type::Int),
    ("SMALLINT", Type::Int),
    ("INT4", Type::Int),
    ("INT8", Type::BigInt),
    ("LONG", Type::BigInt),
    ("DOUBLE PRECISION", Type::Double),
    ("FLOAT", Type::Double),
    ("FLOAT8", Type::Double),
    ("REAL", Type::Double),
    ("TEXT", Type::String),
    ("CHAR", Type::String),
    ("CHARACTER VARYING", Type::String),
    ("BLOB", Type::Bytes),
    ("BYTEA", Type::Bytes),
    ("VARBINARY", Type::Bytes),
    ("DATETIME", Type::Timestamp),
    ("TIMESTAMPTZ", Type::Timestamp),
    ("TIMESTAMP_LTZ", Type::Timestamp),
    ("JSONB", Type::Json),
];
/// A `DECIMAL` without its digits, as in DuckDB.
const DEFAULT_DECIMAL: Type = Type::Decimal { precision: 18, scale: 3 };

impl Parser<'_> {
    pub(super) fn column(&mut self) -> Result<ColumnDefinition, SqlError> {
        self.reject(&[
            ("WATERMARK FOR", ("WATERMARK is", "write WITH (TIMESTAMP='column'), and give each window a GRACE PERIOD")),
            ("PRIMARY KEY", ("PRIMARY KEY as an item of its own is", "write it after the type of each key column")),
        ])?;
        let name = self.name()?;
        self.reject(&[("AS", ("computed columns are", "select the value in CREATE VIEW"))])?;
        let sql_type = self.sql_type()?;
        let role = if self.take("KEY") {
            ColumnRole::Key
        } else if self.take("PRIMARY") {
            self.expect("KEY").and(Ok(ColumnRole::PrimaryKey))?
        } else if self.take("HEADERS") {
            ColumnRole::Headers
        } else if let Some(header) = self.after("HEADER (", Self::string)? {
            self.expect(")").and(Ok(ColumnRole::Header(header)))?
        } else {
            ColumnRole::Value
        };
        Ok(ColumnDefinition { name, sql_type, role })
    }

    pub(super) fn sql_type(&mut self) -> Result<Type, SqlError> {
        self.type_within(SQL_DEPTH_MAX)
    }

    fn type_within(&mut self, levels: usize) -> Result<Type, SqlError> {
        let inner = levels.checked_sub(1).ok_or_else(|| self.too_deep())?;
        let nested = if self.take("ARRAY") {
            self.expect("<")?;
            Type::Array(self.type_within(inner)?.into())
        } else if self.take("MAP") {
            self.expect("<")?;
            if !self.take_newer("TEXT") {
                self.choose(&[("STRING", ()), ("VARCHAR", ())])?;
            }
            self.expect(",")?;
            Type::Map(self.type_within(inner)?.into())
        } else if self.take("STRUCT <>") || self.take("STRUCT < >") {
            return Ok(Type::Struct([].into()));
        } else if self.take("STRUCT") {
            Type::Struct(self.fields(inner)?.into())
        } else if self.take("DECIMAL") || self.take_newer("NUMERIC") {
            return self.decimal();
        } else {
            return self.plain_type();
        };
        self.expect(">").and(Ok(nested))
    }

    fn fields(&mut self, levels: usize) -> Result<Vec<(String, Type)>, SqlError> {
        self.expect("<")?;
        let mut names = Vec::new();
        let mut types = Vec::new();
        while names.is_empty() || self.take(",") {
            if names.len() == SQL_COLUMNS_MAX {
                let detail = format!("a STRUCT has at most {SQL_COLUMNS_MAX} fields: declare fewer, or write JSON");
                return Err(SqlError::too_large(self.peek().span, detail));
            }
            names.push(self.name()?);
            types.push(self.type_within(levels)?);
        }
        check_unique(&names.iter().collect::<Vec<_>>())?;
        Ok(names.into_iter().map(|name| name.text).zip(types).collect())
    }

    fn decimal(&mut self) -> Result<Type, SqlError> {
        let start = self.peek().span;
        if !self.take("(") {
            self.needs.add(Feature::SqlSpellings);
            return Ok(DEFAULT_DECIMAL);
        }
        let precision = self.whole_number()?;
        let scale = self.after(",", Self::whole_number)?.unwrap_or(0);
        self.expect(")")?;
        if !(1..=u64::from(DECIMAL_DIGITS_MAX)).contains(&precision) || scale > precision {
            let detail = format!(
                "invalid DECIMAL: it has 1 to {DECIMAL_DIGITS_MAX} digits, and at most all are after the point"
            );
            return Err(SqlError::invalid(self.since(start), detail));
        }
        Ok(Type::Decimal { precision: precision as u8, scale: scale as u8 })
    }

    fn plain_type(&mut self) -> Result<Type, SqlError> {
        let other = OTHER_NAMES.into_iter().find(|(words, _)| self.take_newer(words));
        let Some((_, found)) = other.or_else(|| PLAIN_TYPES.into_iter().find(|(word, _)| self.take(word))) else {
            let plain = PLAIN_TYPES.map(|(word, _)| word);
            return Err(self.none_of(&[&plain[..], &["DECIMAL", "ARRAY", "MAP", "STRUCT"]].concat()));
        };
        // A length or a precision has no effect.
        if self.take_newer("(") {
            self.whole_number()?;
            self.expect(")")?;
        }
        if found == Type::Timestamp && !self.take_newer("WITH TIME ZONE") {
            self.take_newer("WITHOUT TIME ZONE");
        }
        Ok(found)
    }
}

/// The columns, if their names differ.
pub(super) fn checked(columns: Vec<ColumnDefinition>) -> Result<Vec<ColumnDefinition>, SqlError> {
    check_unique(&columns.iter().map(|column| &column.name).collect::<Vec<_>>()).and(Ok(columns))
}

pub(crate) fn check_unique(names: &[&Name]) -> Result<(), SqlError> {
    let mut seen = std::collections::HashSet::new();
    match names.iter().find(|name| !seen.insert(name.text.as_str())) {
        Some(name) => Err(SqlError::invalid(name.span, format!("{} is there twice: rename one", echo(&name.text)))),
        None => Ok(()),
    }
}
