//! The grammar of types, and of the columns of a declaration.

use levada_api::echo;

use super::name::Name;
use super::parser::Parser;
use super::provenance::WrittenType;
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
const OTHER_NAMES: [(&str, Type); 22] = [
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
    ("INT64", Type::BigInt),
    ("FLOAT64", Type::Double),
];
/// What other databases have after the type of a column.
const CONSTRAINTS: [(&str, (&str, &str)); 5] = [
    ("NOT NULL", ("NOT NULL is", "leave it out, and filter with IS NOT NULL, or let the topic require a schema")),
    ("CHECK", ("CHECK is", "leave it out, and filter with WHERE, or let the topic require a schema")),
    ("DEFAULT", ("DEFAULT is", "leave it out, and select COALESCE(column, value) in a view")),
    ("UNIQUE", ("UNIQUE is", "leave it out, or make the column the PRIMARY KEY of a table")),
    ("REFERENCES", ("REFERENCES is", "leave it out; a JOIN does not need it")),
];
/// A `DECIMAL` without its digits, as in DuckDB.
const DEFAULT_DECIMAL: Type = Type::Decimal { precision: 18, scale: 3 };

/// An item in the parentheses of a declaration.
pub(super) enum Item<T> {
    Column(T),
    PrimaryKey(Vec<Name>),
}

impl Parser<'_> {
    /// The columns after a `(`, and its `)`.
    pub(super) fn declared_columns(&mut self) -> Result<Vec<ColumnDefinition>, SqlError> {
        let (columns, keys) = columns_and_keys(self.in_parentheses(Self::declared_item)?);
        keys.iter().try_fold(checked(columns)?, |columns, key| with_primary_key(columns, key))
    }

    fn declared_item(&mut self) -> Result<Item<ColumnDefinition>, SqlError> {
        if self.is_at("CONSTRAINT") && self.ahead(2).is("PRIMARY") && self.ahead(4).is("(") {
            self.advance();
            self.name()?;
        }
        if !self.take("PRIMARY KEY") {
            return self.column().map(Item::Column);
        }
        let names = self.names_in_parentheses()?;
        self.take("NOT ENFORCED");
        Ok(Item::PrimaryKey(names))
    }

    pub(super) fn column(&mut self) -> Result<ColumnDefinition, SqlError> {
        self.reject(&[(
            "WATERMARK FOR",
            ("WATERMARK is", "write WITH (TIMESTAMP='column'), and give each window a GRACE PERIOD"),
        )])?;
        let name = self.name()?;
        self.reject(&[("AS", ("computed columns are", "select the value in CREATE VIEW"))])?;
        let sql_type = self.sql_type()?;
        let role = if self.take("KEY") {
            ColumnRole::Key
        } else if self.take("PRIMARY") {
            self.expect("KEY")?;
            self.take("NOT ENFORCED");
            ColumnRole::PrimaryKey
        } else if self.take("HEADERS") {
            ColumnRole::Headers
        } else if let Some(header) = self.after("HEADER (", Self::string)? {
            self.expect(")").and(Ok(ColumnRole::Header(header)))?
        } else {
            ColumnRole::Value
        };
        self.reject(&CONSTRAINTS)?;
        Ok(ColumnDefinition { name, sql_type, role })
    }

    pub(super) fn sql_type(&mut self) -> Result<Type, SqlError> {
        self.type_within(SQL_DEPTH_MAX)
    }

    /// What the next type means in PostgreSQL, beyond the result of [`sql_type`](Self::sql_type).
    pub(super) fn written_type(&self) -> Option<WrittenType> {
        let opening = 1 + usize::from(self.is_at("CHARACTER VARYING"));
        let has_size = self.ahead(opening).is("(");
        if self.is_at("NUMERIC") || self.is_at("DECIMAL") {
            (!has_size).then_some(WrittenType::AnyDigits)
        } else if has_size && (self.is_at("VARCHAR") || self.is_at("CHARACTER VARYING")) {
            let is_array = self.ahead(opening + 3).is("[");
            let length = if is_array { None } else { self.ahead(opening + 1).text.parse().ok() };
            Some(length.map_or(WrittenType::Narrower, WrittenType::Varchar))
        } else if self.is_at("REAL") {
            Some(WrittenType::Real)
        } else if self.is_at("BYTEA") {
            Some(WrittenType::Bytea)
        } else if has_size || self.is_at("CHAR") {
            Some(WrittenType::Narrower)
        } else if self.is_at("TIMESTAMP") && !self.ahead(1).is("WITH") {
            Some(WrittenType::LocalTime)
        } else {
            ["TEXT", "VARCHAR", "CHARACTER"].iter().any(|word| self.is_at(word)).then_some(WrittenType::Text)
        }
    }

    fn type_within(&mut self, levels: usize) -> Result<Type, SqlError> {
        let mut found = self.element_type(levels)?;
        while self.take("[ ]") {
            if levels_of(&found) >= levels {
                return Err(self.too_deep());
            }
            found = Type::Array(found.into());
        }
        Ok(found)
    }

    /// A type without `[]` after it.
    fn element_type(&mut self, levels: usize) -> Result<Type, SqlError> {
        let inner = levels.checked_sub(1).ok_or_else(|| self.too_deep())?;
        let nested = if self.take("ARRAY") {
            self.expect("<")?;
            Type::Array(self.type_within(inner)?.into())
        } else if self.take("MAP") {
            self.expect("<")?;
            if !self.take("TEXT") {
                self.choose(&[("STRING", ()), ("VARCHAR", ())])?;
            }
            self.expect(",")?;
            Type::Map(self.type_within(inner)?.into())
        } else if self.take("STRUCT <>") || self.take("STRUCT < >") {
            return Ok(Type::Struct([].into()));
        } else if self.take("STRUCT") {
            Type::Struct(self.fields(inner)?.into())
        } else if self.take("DECIMAL") || self.take("NUMERIC") {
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
        self.reject(&[("INTERVAL", ("the type INTERVAL is", "use a STRING, and read it with ::INTERVAL"))])?;
        let other = OTHER_NAMES.into_iter().find(|(words, _)| self.take(words));
        let Some((_, found)) = other.or_else(|| PLAIN_TYPES.into_iter().find(|(word, _)| self.take(word))) else {
            let plain = PLAIN_TYPES.map(|(word, _)| word);
            return Err(self.none_of(&[&plain[..], &["DECIMAL", "ARRAY", "MAP", "STRUCT"]].concat()));
        };
        // A length or a precision has no effect.
        if self.take("(") {
            self.whole_number()?;
            self.expect(")")?;
        }
        if found == Type::Timestamp && !self.take("WITH TIME ZONE") {
            self.take("WITHOUT TIME ZONE");
        }
        Ok(found)
    }
}

pub(super) fn columns_and_keys<T>(items: Vec<Item<T>>) -> (Vec<T>, Vec<Vec<Name>>) {
    let mut columns = Vec::new();
    let mut keys = Vec::new();
    for item in items {
        match item {
            Item::Column(column) => columns.push(column),
            Item::PrimaryKey(names) => keys.push(names),
        }
    }
    (columns, keys)
}

/// The words with which a type can begin.
pub(super) fn type_names() -> Vec<&'static str> {
    let plain = PLAIN_TYPES.into_iter().chain(OTHER_NAMES).map(|(words, _)| words);
    plain.chain(["DECIMAL", "NUMERIC", "ARRAY", "MAP", "STRUCT"]).collect()
}

fn levels_of(sql_type: &Type) -> usize {
    match sql_type {
        Type::Array(inner) | Type::Map(inner) => 1 + levels_of(inner),
        Type::Struct(fields) => 1 + fields.iter().map(|(_, field)| levels_of(field)).max().unwrap_or(0),
        _ => 1,
    }
}

/// The parts of a key have the order of their columns. A list in another order would silently swap their values.
fn with_primary_key(mut columns: Vec<ColumnDefinition>, key: &[Name]) -> Result<Vec<ColumnDefinition>, SqlError> {
    let had_key = columns.iter().any(|column| column.role.is_key());
    let mut previous = None;
    for name in key {
        let names = columns.iter().map(|column| column.name.text.as_str());
        let index = name.find(names.clone())?.ok_or_else(|| name.unknown("column", names))?;
        if had_key || columns[index].role != ColumnRole::Value {
            return Err(SqlError::invalid(
                name.span,
                "the key is declared twice, or has a header: name each key column once",
            ));
        }
        if previous.replace(index) > Some(index) {
            let detail =
                "the parts of a key have the order of their columns: declare the columns in the order of PRIMARY KEY";
            return Err(SqlError::invalid(name.span, detail));
        }
        columns[index].role = ColumnRole::PrimaryKey;
    }
    Ok(columns)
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
