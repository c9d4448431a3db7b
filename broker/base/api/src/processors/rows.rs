//! The fields of a processor's definition that treat records as rows. Their strings are SQL, which `levada_sql` parses.

use levada_model::{SchemaChoice, SchemaId, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::{object, object_if_there, objects};

/// How records are read as rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorRow {
    /// Whether the records are read as a stream or a table. Defaults to `stream`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: RowKindWord,
    /// The columns, as in `CREATE STREAM`: `id STRING KEY, total DOUBLE`. If absent, every name refers to a field of
    /// type `JSON`. A table without key columns has the key `ROWKEY`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<String>,
    /// The formats of keys and values.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub format: RowFormat,
    /// Whether the record keys are windowed keys: JSON with the group key and the window bounds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub windowed: bool,
    /// The name of the column that holds a row's event time. If absent, the record's timestamp is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<String>,
    /// The Java date-time pattern of the `timestamp` column's strings. Requires `timestamp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp_format: Option<String>,
    /// Whether the `payload` column is decoded with the `schema` next to it, as in messages from Kafka Connect and
    /// Debezium. Decimals are then read as numbers, and times in their declared units. A SQL statement sets this field
    /// if its source has a `payload` column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub decodes_payload: bool,
    /// Whether declared columns use the Kafka Connect logical types that a registered schema names. Decimals are then
    /// read as numbers, and times in their declared units. A SQL statement sets this field if its source has a schema,
    /// or a format that uses schemas.
    #[serde(default, skip_serializing_if = "is_default")]
    pub decodes_connect_types: bool,
    /// Whether a `JSON` column with the value `null` causes advice. A mirror leaves out the columns that are NULL, so
    /// such a value is JSON's `null` in the database. A query over a mirrored table sets this field, unless it is
    /// stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warns_of_json_null: bool,
    /// Whether a `DECIMAL(28, 10)` column causes advice if its value has more digits after the point. A query sets this
    /// field for a mirrored table with such a column, unless the query is stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warns_of_lost_digits: bool,
    /// Whether a time with microseconds causes advice. A query sets this field if it compares the times of mirrored
    /// tables with each other, unless the query is stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warns_of_microseconds: bool,
}

/// Whether a topic's records are read as a stream or a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RowKindWord {
    /// Each record is a row.
    #[default]
    Stream,
    /// A record replaces the row of its key, and a tombstone deletes it.
    Table,
}

/// The formats of keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RowFormat {
    /// The format of keys. Defaults to `text`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub key: KeyFormatWord,
    /// The format of values. Defaults to `json`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: ValueFormatWord,
    /// The ASCII character that separates fields in the `delimited` format. Defaults to a comma.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub delimiter: Option<char>,
    /// Whether a JSON value holds the only non-key column directly, without an enclosing object.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unwrapped: bool,
    /// Whether a single-column key with a schema is wrapped in a record. A key with several columns is always a record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wrapped_key: bool,
}

/// The format of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeyFormatWord {
    /// The format of group keys: a string as it is, any other value as JSON text, and several columns as a JSON array.
    #[default]
    Text,
    /// JSON.
    Json,
    /// A single column, as Kafka's Java serializers write it.
    Kafka,
    /// A line of CSV.
    Delimited,
    /// Records have no key.
    None,
    /// Avro, with the frame of a registered schema.
    Avro,
    /// Protobuf, with the frame of a registered schema.
    Protobuf,
    /// JSON, with the frame of a registered schema.
    JsonSr,
}

/// The format of values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ValueFormatWord {
    /// A JSON object, which also includes the key columns.
    #[default]
    Json,
    /// A line of CSV.
    Delimited,
    /// A single column, as Kafka's Java serializers write it.
    Kafka,
    /// Avro, with the frame of a registered schema.
    Avro,
    /// Protobuf, with the frame of a registered schema.
    Protobuf,
    /// JSON, with the frame of a registered schema.
    JsonSr,
}

/// Keeps the rows that meet a condition, and computes columns. In a table, a row that fails the condition becomes a
/// tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"where": "status = 'APPROVED'", "columns": "customer_id, total * 100 AS cents"}))]
pub struct SelectStep {
    /// The condition, as in a `WHERE` clause. If absent, all rows pass.
    #[serde(rename = "where", default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The result columns, as in a `SELECT` list. If absent, the row is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<String>,
}

/// Calls a module as a function, and adds its result to the row as a column.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CallStep {
    /// The module, as `NAME` (follows the active version) or `NAME@2`.
    pub module: String,
    /// The module's config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// The arguments, as comma-separated expressions. The module receives a single argument as a record's JSON value,
    /// and several arguments as an array.
    pub arguments: String,
    /// The type of the result, such as `DOUBLE`.
    pub returns: String,
    /// The name of the new column.
    #[serde(rename = "as")]
    pub column: String,
    /// A condition, which is allowed only in a step. The module is not called for rows that fail it, and their new
    /// column is NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
}

/// An additional call of an aggregate's module, with its own accumulator.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FurtherCall {
    /// The config of the module for this call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// The arguments, as comma-separated expressions.
    pub arguments: String,
    /// The type of the result.
    pub returns: String,
    /// The name of the result.
    #[serde(rename = "as")]
    pub column: String,
}

/// SQL aggregates. The processor's state depends on all fields except `having` and `columns`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"input": "customer_id STRING KEY, total DOUBLE", "calls": "COUNT(*) AS n, SUM(total) AS spent",
    "having": "n > 1", "columns": "customer_id, spent / n AS mean"}))]
pub struct SqlAggregate {
    /// The columns of the rows after the steps. `KEY` marks the `group_by` columns, in the same order as in `group_by`.
    pub input: String,
    /// Aggregate function calls on the `input` columns, each followed by `AS` and a name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub calls: String,
    /// An additional aggregate function, implemented by an `aggregator` module.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub module: Option<CallStep>,
    /// Additional calls of the module in `module`.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub further_calls: Vec<FurtherCall>,
    /// Whether the source contains both the old and the new row of each change to a `table`. The old row is subtracted
    /// from the aggregate, and a group that becomes empty is deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subtract: bool,
    /// The condition that a group must meet to have a row, as in a `HAVING` clause. It can use the key columns, the
    /// names of the calls, `WINDOWSTART` and `WINDOWEND`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub having: Option<String>,
    /// The result columns, which can use the same names as `having`. Defaults to the key columns and the calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<String>,
}

/// Keeps the latest row for each key after the steps, and drops tombstones for keys that have no row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorTable {
    /// Whether to write the old and the new row of each change, for an aggregate with `subtract`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub old_rows: bool,
}

/// How rows are written as records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SinkRow {
    /// The names of the key columns. In a stream, they become the record key. In a table, they must be the columns of
    /// the rows' existing key. If the list is empty, the key is unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key: Vec<String>,
    /// The formats of keys and values.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub format: RowFormat,
    /// The column that supplies the record's timestamp. If absent, the record keeps the time of its input. A row is
    /// stored even if this column holds no time that the sink accepts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<String>,
    /// The date-time pattern of the `timestamp` column, if that column is a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp_format: Option<String>,
    /// The schema for keys. The formats `avro`, `protobuf` and `json_sr` require it, and other formats do not allow it.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub key_schema: Option<SinkSchema>,
    /// The schema for values. The formats `avro`, `protobuf` and `json_sr` require it, and other formats do not allow
    /// it.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub value_schema: Option<SinkSchema>,
}

/// The registered schema with which keys or values are written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SinkSchema {
    /// The schema id. The sink topic must be configured to decode this schema.
    #[schema(minimum = 1)]
    pub id: u32,
    /// The full name of a Protobuf message. Defaults to the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The names of the schema's fields, which may differ in case from the column names. A value includes a key column
    /// only if it is listed here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// The schema fields in which values of type `JSON` are written as strings. If the schema has no fields, any name
    /// here refers to the whole value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub as_text: Vec<String>,
}

impl KeyFormatWord {
    /// The schema type of this format, if it uses schemas.
    pub fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::Avro => Some(SchemaType::Avro),
            Self::Protobuf => Some(SchemaType::Protobuf),
            Self::JsonSr => Some(SchemaType::Json),
            _ => None,
        }
    }
}

impl ValueFormatWord {
    /// The schema type of this format, if it uses schemas.
    pub fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::Avro => Some(SchemaType::Avro),
            Self::Protobuf => Some(SchemaType::Protobuf),
            Self::JsonSr => Some(SchemaType::Json),
            _ => None,
        }
    }
}

impl RowFormat {
    /// The schema types of keys and of values.
    pub fn schema_types(self) -> [Option<SchemaType>; 2] {
        [self.key.schema_type(), self.value.schema_type()]
    }

    /// For keys and for values: whether they are read as stored, even if their topic could decode them.
    pub fn reads_stored(self) -> [bool; 2] {
        [
            matches!(self.key, KeyFormatWord::Kafka | KeyFormatWord::Delimited | KeyFormatWord::None),
            matches!(self.value, ValueFormatWord::Kafka | ValueFormatWord::Delimited),
        ]
    }
}

impl SinkRow {
    /// The schemas with which the engine encodes the JSON of keys and of values.
    pub fn schemas(&self) -> [Option<SchemaChoice>; 2] {
        [&self.key_schema, &self.value_schema].map(|schema| schema.as_ref().map(SinkSchema::choice))
    }
}

impl SinkSchema {
    /// This schema, as a producer would specify it.
    pub fn choice(&self) -> SchemaChoice {
        SchemaChoice { id: Some(SchemaId(self.id)), message: self.message.clone() }
    }
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
