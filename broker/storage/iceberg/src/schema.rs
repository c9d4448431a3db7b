//! Iceberg's schemas: the columns that every table has, field ids, and the same columns for Parquet.

use levada_model::json::differs_only_by_case;
use levada_model::limits::TABLE_COLUMNS_MAX;
use levada_model::{ColumnType, TableColumn};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};
use serde::{Deserialize, Serialize};

/// The columns that every table begins with: name, type, and whether it is required. Their ids count from 1.
const RECORD_FIELDS: [(&str, FieldType, bool); 8] = [
    ("record_partition", FieldType::Int, true),
    ("record_offset", FieldType::Long, true),
    ("record_epoch", FieldType::Int, true),
    ("record_timestamp", FieldType::Timestamptz, true),
    ("record_key", FieldType::Binary, false),
    ("record_headers", FieldType::String, false),
    ("record_value", FieldType::Binary, false),
    ("record_error", FieldType::String, false),
];
pub(crate) const RECORD_COLUMNS: usize = RECORD_FIELDS.len();
pub(crate) const PARTITION_ID: i32 = 1;
pub(crate) const OFFSET_ID: i32 = 2;
pub(crate) const TIMESTAMP_ID: i32 = 4;
pub(crate) const VALUE_ID: i32 = 7;
pub(crate) const ERROR_ID: i32 = 8;
/// Iceberg has no type for JSON. This comment tells such a column from one with plain text.
const JSON_DOC: &str = "JSON text";

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub(crate) struct Schema {
    pub(crate) schema_id: i32,
    pub(crate) fields: Vec<Field>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) required: bool,
    #[serde(rename = "type")]
    pub(crate) kind: FieldType,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FieldType {
    Boolean,
    Int,
    Long,
    Double,
    Date,
    Timestamptz,
    String,
    Binary,
    #[serde(untagged)]
    Decimal(Decimal),
}

/// Iceberg's `decimal(P, S)`.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Decimal {
    pub(crate) precision: u8,
    pub(crate) scale: u8,
}

impl Schema {
    /// The schema of a new table.
    pub(crate) fn first() -> Self {
        let fields = RECORD_FIELDS.into_iter().zip(1..);
        let fields =
            fields.map(|((name, kind, required), id)| Field { id, name: name.into(), required, kind, doc: None });
        Self { schema_id: 0, fields: fields.collect() }
    }

    /// The next schema, if the columns differ. Those that stay keep their ids and their order. New ones follow, with
    /// new ids.
    pub(crate) fn next(&self, columns: &[TableColumn], last_id: &mut i32) -> Option<Self> {
        let (own, old) = self.fields.split_at(RECORD_COLUMNS);
        let mut fields = own.to_vec();
        fields.extend(old.iter().filter(|field| columns.iter().any(|column| field.is_for(column))).cloned());
        let new = columns.iter().filter(|column| !old.iter().any(|field| field.is_for(column)));
        fields.extend(new.map(|column| Field::new(column, last_id)));
        self.with_fields(fields)
    }

    /// Like [`next`](Self::next), but only adds columns: all existing fields stay as they are.
    pub(crate) fn extended(&self, columns: &[TableColumn], last_id: &mut i32) -> Option<Self> {
        let mut fields = self.fields.clone();
        let room = (RECORD_COLUMNS + TABLE_COLUMNS_MAX).saturating_sub(fields.len());
        let new =
            columns.iter().filter(|new| !self.fields.iter().any(|field| differs_only_by_case(&field.name, &new.name)));
        fields.extend(new.take(room).map(|column| Field::new(column, last_id)));
        self.with_fields(fields)
    }

    pub(crate) fn to_parquet(&self) -> Result<TypePtr> {
        let fields = self.fields.iter().map(Field::to_parquet).collect::<Result<_>>()?;
        Ok(Type::group_type_builder("table").with_fields(fields).build()?.into())
    }

    fn with_fields(&self, fields: Vec<Field>) -> Option<Self> {
        (fields != self.fields).then(|| Self { schema_id: self.schema_id + 1, fields })
    }
}

impl Field {
    /// Makes the field of a column, with the next field id.
    fn new(column: &TableColumn, last_id: &mut i32) -> Self {
        *last_id += 1;
        let doc = (column.kind == ColumnType::Json).then(|| JSON_DOC.into());
        Self { id: *last_id, name: column.name.clone(), required: false, kind: FieldType::of(column.kind), doc }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.doc.as_deref() == Some(JSON_DOC)
    }

    /// The type of the column for which it was made.
    pub(crate) fn column_type(&self) -> ColumnType {
        match self.kind {
            _ if self.is_json() => ColumnType::Json,
            FieldType::Boolean => ColumnType::Boolean,
            FieldType::Int | FieldType::Long => ColumnType::Integer,
            FieldType::Double => ColumnType::Number,
            FieldType::Decimal(Decimal { precision, scale }) => ColumnType::Decimal { precision, scale },
            FieldType::Date => ColumnType::Date,
            FieldType::Timestamptz => ColumnType::DateTime,
            FieldType::String | FieldType::Binary => ColumnType::String,
        }
    }

    /// JSON text takes each value, so such a column stays. Earlier releases gave it to more forms of a schema, such as
    /// `$ref`. They gave text to a date and a double to a decimal, and those stay too.
    fn is_for(&self, column: &TableColumn) -> bool {
        let own = self.column_type();
        self.name == column.name
            && (own == column.kind
                || matches!(
                    (own, column.kind),
                    (ColumnType::Json, _)
                        | (ColumnType::String, ColumnType::Date)
                        | (ColumnType::Number, ColumnType::Decimal { .. })
                ))
    }

    fn to_parquet(&self) -> Result<TypePtr> {
        let logical = match self.kind {
            FieldType::Timestamptz => Some(LogicalType::timestamp(true, TimeUnit::MICROS)),
            FieldType::Date => Some(LogicalType::Date),
            FieldType::String => Some(LogicalType::String),
            FieldType::Decimal(Decimal { precision, scale }) => {
                Some(LogicalType::decimal(scale.into(), precision.into()))
            }
            _ => None,
        };
        let mut field = Type::primitive_type_builder(&self.name, self.kind.physical())
            .with_logical_type(logical)
            .with_repetition(if self.required { Repetition::REQUIRED } else { Repetition::OPTIONAL })
            .with_id(Some(self.id));
        if let FieldType::Decimal(decimal) = self.kind {
            field = field.with_precision(decimal.precision.into()).with_scale(decimal.scale.into());
            if self.kind.physical() == Physical::FIXED_LEN_BYTE_ARRAY {
                field = field.with_length(decimal.size_bytes() as i32);
            }
        }
        Ok(field.build()?.into())
    }
}

impl FieldType {
    pub(crate) fn physical(self) -> Physical {
        match self {
            Self::Boolean => Physical::BOOLEAN,
            Self::Int | Self::Date | Self::Decimal(Decimal { precision: ..=9, .. }) => Physical::INT32,
            Self::Long | Self::Timestamptz | Self::Decimal(Decimal { precision: ..=18, .. }) => Physical::INT64,
            Self::Decimal(_) => Physical::FIXED_LEN_BYTE_ARRAY,
            Self::Double => Physical::DOUBLE,
            Self::String | Self::Binary => Physical::BYTE_ARRAY,
        }
    }

    fn of(kind: ColumnType) -> Self {
        match kind {
            ColumnType::String | ColumnType::Json => Self::String,
            ColumnType::Integer => Self::Long,
            ColumnType::Number => Self::Double,
            ColumnType::Decimal { precision, scale } => Self::Decimal(Decimal { precision, scale }),
            ColumnType::Boolean => Self::Boolean,
            ColumnType::Date => Self::Date,
            ColumnType::DateTime => Self::Timestamptz,
        }
    }
}

impl Decimal {
    /// The fewest bytes that hold each of its values in two's complement.
    pub(crate) fn size_bytes(self) -> usize {
        let bits = (10_u128.pow(self.precision.into()) - 1).ilog2() + 2;
        bits.div_ceil(8) as usize
    }
}

impl From<Decimal> for String {
    fn from(Decimal { precision, scale }: Decimal) -> Self {
        format!("decimal({precision}, {scale})")
    }
}

impl TryFrom<String> for Decimal {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let numbers = text.strip_circumfix("decimal(", ")").and_then(|numbers| numbers.split_once(", "));
        match numbers.and_then(|(precision, scale)| ColumnType::decimal(precision.parse().ok()?, scale.parse().ok()?)) {
            Some(ColumnType::Decimal { precision, scale }) => Ok(Self { precision, scale }),
            _ => Err("expected the type of a column"),
        }
    }
}
