//! What a mirror knows of a table. Not here: how it is read (`catalog`), and why a table cannot be mirrored (`tables`).

use std::fmt;

use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, Serialize};

use crate::{Finding, Relation, Storage};

/// The most digits of a `DECIMAL` in Levada's SQL.
const DECIMAL_DIGITS_MAX: i32 = 28;
const DECIMAL_DEFAULT: ColumnKind = ColumnKind::Decimal { precision: 28, scale: 10 };
/// The ids of `text` and `varchar`, which store their values in the same way.
const PLAIN_TEXT_TYPES: [u32; 2] = [25, 1043];

/// A published table. If two descriptions of a table differ, the stream alone leads from one's rows to the other's only
/// [with a proof](crate::Connection::prove_continuation).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The table's `oid`.
    pub id: u32,
    /// The name of its schema.
    pub schema: String,
    /// The table's name within its schema.
    pub name: String,
    /// The published columns, in the table's order.
    pub columns: Vec<Column>,
    /// The indexes of the key's columns in `columns`, ascending.
    pub key: Vec<usize>,
    /// The names of the generated columns that PostgreSQL does not publish, although no column list excludes them.
    pub left_out: Vec<String>,
    /// Whether its rows are in partitions.
    pub is_partitioned: bool,
    /// The ids of its partitions, of all levels.
    pub partitions: Vec<u32>,
    /// A hash of its files, its key's constraint, its columns' own types, and its rows in the publication's catalogs.
    pub version: String,
    /// The storage details; `None` in a description that an earlier release has stored.
    pub storage: Option<Storage>,
    /// The row of `pg_publication_rel` with its row filter.
    pub filter_id: Option<u32>,
    /// Why it cannot be mirrored.
    pub fault: Option<Finding>,
    /// What else the user should know.
    pub warnings: Vec<Finding>,
}

/// A published column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// The column's `attnum`. A column that was dropped and added again has a new one.
    pub number: i16,
    pub name: String,
    /// The `oid` of its type.
    pub type_id: u32,
    /// The column's `atttypmod`, or -1.
    pub type_modifier: i32,
    /// The form of its values.
    pub kind: ColumnKind,
    /// The `typname` below all domains and arrays, such as `uuid` or `bpchar`.
    pub type_name: String,
    /// The modifier of that type, which can come from a domain, or -1.
    pub base_modifier: i32,
    /// The labels in their order, if the base type is an enum.
    pub labels: Option<Vec<String>>,
}

/// The form of a column's values in a record. `Display` gives its type in Levada's SQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnKind {
    /// `true` or `false`.
    Boolean,
    /// A number of `smallint` or `integer`.
    Int,
    /// A number of `bigint`.
    BigInt,
    /// A number of `real` or `double precision`.
    Double,
    /// A number of `numeric`. The record has all its digits, also if SQL has fewer.
    Decimal {
        /// The total number of digits in SQL.
        precision: u8,
        /// The number of digits after the point.
        scale: u8,
    },
    /// PostgreSQL's text, for all types without a kind of their own.
    String,
    /// Bytes, as a base64 string.
    Bytes,
    /// `2026-01-31`, or `-000043-03-15` for a day in 44 BC.
    Date,
    /// `12:00:00.123456`.
    Time,
    /// `2026-01-31T12:00:00.123456Z`, also for a `timestamp` without a zone.
    Timestamp,
    /// The value itself, without spaces.
    Json,
    /// A JSON array, or PostgreSQL's text if the positions do not start at 1.
    Array {
        /// An array of several dimensions has arrays as its elements.
        element: Box<ColumnKind>,
        /// What separates the elements in PostgreSQL's text.
        delimiter: u8,
    },
}

impl Description {
    /// `orders`, or `billing.orders` outside of the schema `public`.
    pub fn short_name(&self) -> String {
        if self.schema == "public" { self.name.clone() } else { format!("{}.{}", self.schema, self.name) }
    }

    /// The name for a statement of PostgreSQL.
    pub fn quoted_name(&self) -> String {
        format!("{}.{}", escape_identifier(&self.schema), escape_identifier(&self.name))
    }

    /// Whether the changes after this message have the columns and the key of this description. They may lack its last
    /// columns, because the stream repeats each change in the shape that the table had at the time.
    pub fn matches(&self, relation: &Relation) -> bool {
        self.id == relation.id
            && self.columns.len() >= relation.columns.len()
            && self.columns.iter().zip(&relation.columns).enumerate().all(|(index, (own, sent))| {
                own.name == sent.name
                    && own.has_text_of(sent.type_id, sent.type_modifier)
                    && (relation.has_full_identity || sent.is_key == self.key.contains(&index))
            })
    }
}

impl Column {
    /// Whether a value that was stored with this type has the same text in this column.
    pub(crate) fn has_text_of(&self, type_id: u32, modifier: i32) -> bool {
        (self.type_id, self.type_modifier) == (type_id, modifier)
            || (PLAIN_TEXT_TYPES.contains(&self.type_id) && PLAIN_TEXT_TYPES.contains(&type_id))
    }
}

impl ColumnKind {
    /// The kind of a type that is no domain and no array. The ids of built-in types never change.
    pub(crate) fn of_type(id: u32, modifier: i32) -> Self {
        match id {
            16 => Self::Boolean,
            17 => Self::Bytes,
            20 => Self::BigInt,
            21 | 23 => Self::Int,
            114 | 3802 => Self::Json,
            700 | 701 => Self::Double,
            1082 => Self::Date,
            1083 => Self::Time,
            1114 | 1184 => Self::Timestamp,
            1700 => Self::of_numeric(modifier),
            _ => Self::String,
        }
    }

    fn of_numeric(modifier: i32) -> Self {
        if modifier < 4 {
            return DECIMAL_DEFAULT;
        }
        let precision = (modifier - 4) >> 16;
        // The scale has 11 bits with a sign. It can be negative, and can exceed the precision.
        let scale = (((modifier - 4) & 0x7ff) ^ 0x400) - 0x400;
        let digits = (precision - scale).max(0) + scale.max(0);
        if (1..=DECIMAL_DIGITS_MAX).contains(&digits) {
            Self::Decimal { precision: digits as u8, scale: scale.max(0) as u8 }
        } else {
            DECIMAL_DEFAULT
        }
    }
}

impl fmt::Display for ColumnKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Boolean => "BOOLEAN",
            Self::Int => "INT",
            Self::BigInt => "BIGINT",
            Self::Double => "DOUBLE",
            Self::Decimal { precision, scale } => return write!(f, "DECIMAL({precision}, {scale})"),
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Date => "DATE",
            Self::Time => "TIME",
            Self::Timestamp => "TIMESTAMP",
            Self::Json => "JSON",
            Self::Array { element, .. } => return write!(f, "ARRAY<{element}>"),
        })
    }
}
