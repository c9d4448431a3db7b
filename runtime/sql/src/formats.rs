//! The formats of keys and values: which columns fit them, and their bytes. Not here: which columns a query reads
//! (`rows`).

pub(crate) mod delimited;
pub(crate) mod encoded;
pub(crate) mod kafka;
mod key_columns;
mod keys;
mod view_layout;

use levada_api::{KeyFormatWord, ProcessorRow, RowFormat, RowKindWord, ValueFormatWord};

use crate::error::{Span, SqlError};
use crate::syntax::{ColumnDefinition, ColumnRole, parse_columns};
use crate::types::Type;
use crate::value::{Value, write_object};

pub use key_columns::KeyColumns;
pub(crate) use keys::{KeyLayout, format_name, read_text_key, read_window, write_partition_key, write_text_key};
pub use view_layout::ViewLayout;

pub(crate) const NEEDS_COLUMNS: &str = "only a JSON object can have fields without a declaration: name the columns";

pub(crate) const UNDECODED: &str = "it seems to name a schema that its topic does not decode: register or import that schema in \
                                    the topic's subject, or set the topic's schema.decode to any";

/// Where the columns of a stream or a table are in its records.
pub(crate) struct Layout {
    /// The declared columns, if any.
    pub(crate) columns: Vec<ColumnDefinition>,
    pub(crate) key: KeyLayout,
    pub(crate) value: ValueLayout,
}

/// The form of a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueLayout {
    /// A JSON object, or a decoded record. It also has the key columns.
    Object,
    /// The JSON of one column.
    Unwrapped,
    Delimited(u8),
    /// A single column in the format `KAFKA`.
    Kafka,
}

impl Layout {
    /// Fails if the columns do not fit the formats.
    pub(crate) fn new(row: &ProcessorRow) -> Result<Self, SqlError> {
        let columns = parse_columns(row.columns.as_deref().unwrap_or_default())?;
        let mut keys = Vec::new();
        let mut values = Vec::new();
        for ColumnDefinition { name, sql_type, role } in &columns {
            match role {
                ColumnRole::Key | ColumnRole::PrimaryKey => keys.push((name.text.clone(), sql_type.clone())),
                ColumnRole::Value => values.push((name.text.clone(), sql_type.clone())),
                ColumnRole::Headers if !header_list_type().converts_to(sql_type) => {
                    return Err(invalid(format!("{name} has all headers: give it the type {}", header_list_type())));
                }
                ColumnRole::Headers | ColumnRole::Header(_) => (),
            }
        }
        if row.kind == RowKindWord::Table && row.format.key == KeyFormatWord::None {
            return Err(invalid("a table needs keys: choose another KEY_FORMAT than NONE"));
        }
        let key = KeyLayout::new(row.format, keys, row.windowed)?;
        let value = ValueLayout::new(row.format, row.columns.is_some().then_some(&values))?;
        Ok(Self { columns, key, value })
    }

    /// The key for the values of the key columns, or for `ROWKEY` if there are none. There is no key if all are NULL.
    pub(crate) fn key(&self, values: &[Value<'_>]) -> Result<Option<Vec<u8>>, String> {
        if self.key.is_windowed {
            return Err("the keys of windows cannot be written".to_owned());
        }
        let mut key = Vec::new();
        Ok(self.key.write_unless_null(values, &mut key).then_some(key))
    }

    /// The value for the values of all columns.
    pub(crate) fn value(&self, values: &[Value<'_>]) -> Option<Vec<u8>> {
        let columns = self.columns.iter().zip(values).filter(|(column, _)| match column.role {
            ColumnRole::Value => true,
            ColumnRole::Key | ColumnRole::PrimaryKey => self.value == ValueLayout::Object,
            ColumnRole::Headers | ColumnRole::Header(_) => false,
        });
        let mut out = Vec::new();
        let columns = &mut columns.map(|(column, value)| (&*column.name.text, &column.sql_type, value));
        self.value.write(columns, &mut out).then_some(out)
    }
}

impl ValueLayout {
    /// Chooses the layout for the value's columns. `columns` excludes the key, and is `None` if any field can occur.
    pub(crate) fn new(format: RowFormat, columns: Option<&[(String, Type)]>) -> Result<Self, SqlError> {
        match (format.value, columns) {
            (ValueFormatWord::Delimited | ValueFormatWord::Kafka, None) => Err(invalid(NEEDS_COLUMNS)),
            (ValueFormatWord::Delimited, _) => delimiter(format).map(Self::Delimited),
            (ValueFormatWord::Kafka, Some(columns)) => kafka::check(columns, "value").map(|()| Self::Kafka),
            _ if !format.unwrapped => Ok(Self::Object),
            (_, None) => Err(invalid(NEEDS_COLUMNS)),
            (_, Some([_])) => Ok(Self::Unwrapped),
            _ => Err(invalid("WRAP_SINGLE_VALUE=false needs exactly one column beside the key")),
        }
    }

    /// Writes the value with these names, types and values. Returns false if there is none: a single column is NULL.
    pub(crate) fn write(self, columns: &mut dyn Iterator<Item = (&str, &Type, &Value<'_>)>, out: &mut Vec<u8>) -> bool {
        match self {
            Self::Object => write_object(columns.map(|(name, _, value)| (name, value)), out, Value::write_json),
            Self::Delimited(delimiter) => {
                delimited::write(&mut columns.map(|column| column.2), delimited::LineRole::Value, delimiter, out)
            }
            Self::Unwrapped | Self::Kafka => match columns.next().filter(|column| !column.2.is_null()) {
                None => return false,
                Some((_, ty, value)) if self == Self::Kafka => kafka::write(value, ty, out),
                Some((_, _, value)) => value.write_json(out),
            },
        }
        true
    }
}

/// The type of a column with all headers.
pub(crate) fn header_list_type() -> Type {
    Type::Array(Type::Struct([("key".to_owned(), Type::String), ("value".to_owned(), Type::Bytes)].into()).into())
}

/// Whether a key or a value begins as Confluent's serializers write it: with 0 and an id, or with 1 and a GUID.
pub(crate) fn is_frame(bytes: &[u8]) -> bool {
    matches!((bytes.first(), bytes.len()), (Some(0), 5..) | (Some(1), 17..))
}

/// An error about the parts of a document together, which has no place in one text.
pub(crate) fn invalid(detail: impl Into<String>) -> SqlError {
    SqlError::invalid(Span::default(), detail)
}

fn delimiter(format: RowFormat) -> Result<u8, SqlError> {
    match format.delimiter.unwrap_or(',') {
        delimiter if delimiter.is_ascii() && !matches!(delimiter, '"' | '\r' | '\n') => Ok(delimiter as u8),
        other => Err(invalid(format!("invalid delimiter {other:?}: expected ASCII, but no quote and no line break"))),
    }
}
