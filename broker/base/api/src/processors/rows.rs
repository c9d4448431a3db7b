//! The fields of a processor's document that treat records as rows. Their texts are SQL, which `levada_sql` reads.

use levada_model::{SchemaChoice, SchemaId, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::{object, object_if_there, objects};

/// How records are read as rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorRow {
    /// What the records are; `stream` if it is absent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: RowKindWord,
    /// The columns, as in `CREATE STREAM`: `id STRING KEY, total DOUBLE`. If it is absent, every name is a field of the
    /// type `JSON`. A table without key columns has the key `ROWKEY`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub columns: Option<String>,
    /// The formats of keys and values.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub format: RowFormat,
    /// Whether the keys are those of windows: JSON with the group key and the bounds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub windowed: bool,
    /// The name of the column that has the time of a row. If it is absent, that is the record's timestamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timestamp: Option<String>,
    /// The pattern of that column's text, as in Java. Needs `timestamp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timestamp_format: Option<String>,
    /// Whether the column `payload` is read with the `schema` beside it, as Kafka Connect and Debezium write their
    /// messages. Its decimals are then numbers, and its times have their units. A statement of SQL sets it if its
    /// source has that column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub decodes_payload: bool,
    /// Whether declared columns get the logical types of Kafka Connect that a registered schema names. A decimal is
    /// then a number, and a time has its unit. A statement of SQL sets it if its source has a schema, or a format with
    /// schemas.
    #[serde(default, skip_serializing_if = "is_default")]
    pub decodes_connect_types: bool,
}

/// What the records of a topic are.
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
    /// The format of keys; `text` if it is absent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub key: KeyFormatWord,
    /// The format of values; `json` if it is absent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: ValueFormatWord,
    /// The ASCII character between the fields of the format `delimited`; a comma if it is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<String>)]
    pub delimiter: Option<char>,
    /// Whether a JSON value is the only column that is no key, without an object around it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unwrapped: bool,
    /// Whether a key with a schema is a record around its only column. A key with several columns always is a record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wrapped_key: bool,
}

/// The format of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeyFormatWord {
    /// As group keys: a string is its text, another value its JSON text, and several columns are a JSON array.
    #[default]
    Text,
    /// JSON.
    Json,
    /// One column, as Java's serializers write it.
    Kafka,
    /// A line of CSV.
    Delimited,
    /// Records have no key.
    None,
    /// Avro, with the frame of a registered schema.
    Avro,
    /// Protobuf, with such a frame.
    Protobuf,
    /// JSON, with such a frame.
    JsonSr,
}

/// The format of values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ValueFormatWord {
    /// A JSON object. It also has the key columns.
    #[default]
    Json,
    /// A line of CSV.
    Delimited,
    /// One column, as Java's serializers write it.
    Kafka,
    /// Avro, with the frame of a registered schema.
    Avro,
    /// Protobuf, with such a frame.
    Protobuf,
    /// JSON, with such a frame.
    JsonSr,
}

/// Keeps the rows that meet a condition, and computes columns. In a table, a row that does not meet it becomes a
/// tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"where": "status = 'APPROVED'", "columns": "customer_id, total * 100 AS cents"}))]
pub struct SelectStep {
    /// The condition, as after `WHERE`. If it is absent, all rows pass.
    #[serde(rename = "where", default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub condition: Option<String>,
    /// The columns of the result, as after `SELECT`. If it is absent, the row does not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub columns: Option<String>,
}

/// Calls a module as a function, and adds its result to the row as a column.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CallStep {
    /// `NAME` (always the active version) or `NAME@2`.
    pub module: String,
    /// Its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// Expressions, with commas between them. The module gets one as a record's JSON value, and several as an array.
    pub arguments: String,
    /// The type of the result, such as `DOUBLE`.
    pub returns: String,
    /// The name of the new column.
    #[serde(rename = "as")]
    pub column: String,
    /// A condition, only in a step. The module does not get the other rows, whose new column is NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub when: Option<String>,
}

/// Another call of the module of an aggregate, with an accumulator of its own.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FurtherCall {
    /// The config of the module for this call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// Expressions, with commas between them.
    pub arguments: String,
    /// The type of the result.
    pub returns: String,
    /// The name of the result.
    #[serde(rename = "as")]
    pub column: String,
}

/// Aggregates in SQL. The state depends on all fields except `having` and `columns`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"input": "customer_id STRING KEY, total DOUBLE", "calls": "COUNT(*) AS n, SUM(total) AS spent",
    "having": "n > 1", "columns": "customer_id, spent / n AS mean"}))]
pub struct SqlAggregate {
    /// The columns of the rows after the steps. `KEY` marks those of `group_by`, in its order.
    pub input: String,
    /// Aggregate functions of these columns, each with `AS` and a name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub calls: String,
    /// One more aggregate function: a module of the world `aggregator`.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub module: Option<CallStep>,
    /// More calls of that module.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub further_calls: Vec<FurtherCall>,
    /// Whether the source has the old and new rows of a `table`. An old row is subtracted, and an empty group is
    /// deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subtract: bool,
    /// The condition for a group to have a row. It can use the key columns, the calls' names, `WINDOWSTART` and
    /// `WINDOWEND`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub having: Option<String>,
    /// The columns of the result, computed from the same. If it is absent: the key columns and the calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub columns: Option<String>,
}

/// Keeps the last row of each key after the steps, and drops the tombstones of keys that have no row.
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
    /// The names of the key columns. In a stream, they become the key. In a table, they must be the columns of the key
    /// that the rows have. If there are none, the key does not change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key: Vec<String>,
    /// The formats of keys and values.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub format: RowFormat,
    /// The column with the timestamp of the record. If it is absent, the record has the time of its input. A row whose
    /// column has no time that the sink accepts is stored too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timestamp: Option<String>,
    /// The pattern of that column, if it is a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timestamp_format: Option<String>,
    /// The schema of keys. The formats `avro`, `protobuf` and `json_sr` need it, and no other has it.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_schema: Option<SinkSchema>,
    /// The same for values.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub value_schema: Option<SinkSchema>,
}

/// The registered schema with which keys or values are written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SinkSchema {
    /// Its id. The sink must decode it.
    #[schema(minimum = 1)]
    pub id: u32,
    /// The full name of a Protobuf message; the first one if it is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub message: Option<String>,
    /// The names of its fields, where the case of a column's name may differ. A value has a key column only if it is
    /// named here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// The fields that take what has the type `JSON` as a string. If the schema has no fields, any name stands for its
    /// whole value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub as_text: Vec<String>,
}

impl KeyFormatWord {
    /// The language of its schemas, if it has any.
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
    /// The language of its schemas, if it has any.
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
    /// The languages of the schemas of keys and of values.
    pub fn schema_types(self) -> [Option<SchemaType>; 2] {
        [self.key.schema_type(), self.value.schema_type()]
    }

    /// Whether keys, and whether values, are read as they are stored, although their topic could decode them.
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
    /// As a producer would name it.
    pub fn choice(&self) -> SchemaChoice {
        SchemaChoice { id: Some(SchemaId(self.id)), message: self.message.clone() }
    }
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
