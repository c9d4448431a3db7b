//! The dry run of a schema. It stores nothing.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::DryRunFailure;

/// A schema to try as the next version of a subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"schema": r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#}))]
pub struct DryRunSchema {
    /// The schema's text.
    pub schema: String,
    /// The schema type: `AVRO` (the default), `PROTOBUF` or `JSON`.
    #[serde(default, alias = "schemaType", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub schema_type: Option<levada_model::SchemaType>,
    /// The schema's references, each with `name`, `subject` and `version`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub references: Vec<levada_model::SchemaReference>,
    /// The topic whose records are tested against the schema. Defaults to the subject's name without `-key` or
    /// `-value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Where to begin in each partition: `tail:N`, `earliest`, `latest`, `time:MS` or `time:DATE`. The default is
    /// `tail:1000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

/// The result of the dry run of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SchemaDryRun {
    /// Whether the compatibility level of the subject allows the schema.
    pub compatible: bool,
    /// Why the schema is incompatible.
    pub messages: Vec<String>,
    /// Number of records that were read.
    pub read: u64,
    /// The records that were read, but that the schema cannot encode. Extra fields are ignored.
    pub failed: Vec<DryRunFailure>,
    /// The columns that would disappear or no longer match, limited to resources that the caller may describe.
    pub breaks: Vec<SchemaBreak>,
    /// True if the dry run ended at a limit before the end of the topic, so that further records may fail.
    #[serde(default)]
    pub truncated: bool,
    /// Warnings about parts of the schema that the broker would ignore or cannot check. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A column that a schema would break.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SchemaBreak {
    /// The kind of resource that has the column.
    pub kind: SchemaBreakKind,
    /// The name of the declaration or query, or the topic of the Iceberg table.
    pub name: String,
    /// The column.
    pub column: String,
    /// What would happen to the column.
    pub detail: String,
}

/// What a schema can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SchemaBreakKind {
    /// A stream or table that is declared in SQL.
    Declaration,
    /// A persistent query, or another processor with declared columns, that uses the column.
    Query,
    /// The Iceberg table of the topic, or the rows of a compacted topic whose key schema changes.
    Table,
}
