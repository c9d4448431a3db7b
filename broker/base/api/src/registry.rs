//! The request and response bodies of the schema registry. They follow Confluent's API, so unknown fields are ignored.
//! They can also parse the responses of other registries, which omit some fields.

use levada_model::{Compatibility, CompatibilityPolicy, SchemaType};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::Placement;

/// A schema to register, to look up or to compare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(example = json!({"schema": r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#}))]
pub struct SchemaBody {
    /// The schema's text. A Protobuf schema may also be a base64-encoded file descriptor.
    pub schema: String,
    /// The schema type: `AVRO`, `PROTOBUF` or `JSON`. Defaults to `AVRO`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    /// The other schemas that this schema references.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaLink>,
    /// The id to assign to the schema. Only allowed in `IMPORT` mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    /// The version to assign to the schema. Only allowed in `IMPORT` mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// The GUID to assign to the schema, together with `id`. If absent, it is derived from the text and the references.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
}

/// A reference from a schema to a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SchemaLink {
    /// The name by which the schema refers to it: a type name in Avro, the imported file in Protobuf, or the `$ref` in
    /// JSON Schema.
    pub name: String,
    /// The subject.
    pub subject: String,
    /// The version. In a request, -1 is the latest one.
    pub version: i32,
}

/// A schema as a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SubjectSchema {
    /// The subject.
    pub subject: String,
    /// The version.
    pub version: u32,
    /// The id of the schema, which is the same in all subjects.
    pub id: u32,
    /// The schema's text, type and references.
    #[serde(flatten)]
    pub content: SchemaContent,
    /// Whether the version is soft-deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

/// A stored schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SchemaContent {
    /// The schema's GUID, by which a serializer can identify the schema instead of by id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// The schema type: `AVRO`, `PROTOBUF` or `JSON`. Defaults to `AVRO`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub schema_type: Option<SchemaType>,
    /// The other schemas that this schema references; absent if there are none.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaLink>,
    /// The schema's text, in the form that `format` requests.
    pub schema: String,
    /// For a lookup by id: a subject that contains the schema. It is the one in the `subject` parameter, or else the
    /// first one that the client may describe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The schema's version in `subject`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// With `fetchMaxId`: the highest id that the registry has assigned or skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_id: Option<u32>,
}

/// The result of a registration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegisteredSchema {
    /// The id of the schema.
    pub id: u32,
    /// The schema's version in the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The schema's GUID, by which a serializer can identify the schema instead of by id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// For a Protobuf schema with maps: the stored text, if it differs from the submitted text. The Java serializer
    /// derives its message indexes from this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// Present with `schema`, and always `PROTOBUF`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub schema_type: Option<SchemaType>,
    /// Present with `schema`: the other schemas that it references.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaLink>,
    /// Warnings about parts of the schema that the broker ignores or cannot check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A subject and version under which a schema is registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubjectVersion {
    /// The subject.
    pub subject: String,
    /// The version.
    pub version: u32,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompatibilityCheck {
    /// Whether the subject's compatibility level allows the schema.
    pub is_compatible: bool,
    /// With `verbose`: each conflict, with its field and the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<String>>,
}

/// The config of a subject or of the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegistryConfig {
    /// The compatibility level that a new schema must meet: `NONE`, `BACKWARD`, `FORWARD` or `FULL`. The last three can
    /// have the suffix `_TRANSITIVE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub compatibility_level: Option<Compatibility>,
    /// `LENIENT` allows adding and removing an optional property of an open JSON object. Defaults to `STRICT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub compatibility_policy: Option<CompatibilityPolicy>,
    /// Whether a registration ignores the order of fields and properties. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    /// Whether the names and defaults of a new Avro schema, and the patterns of a new JSON Schema, must be valid.
    /// Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validate_new_schemas: Option<bool>,
}

/// Changes to the config of a subject or of the registry. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(example = json!({"compatibility": "FULL"}))]
pub struct AlterRegistryConfig {
    /// The compatibility level: `NONE`, `BACKWARD`, `FORWARD` or `FULL`. The last three can have the suffix
    /// `_TRANSITIVE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
    /// An alias of `compatibility`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<String>,
    /// The compatibility policy: `STRICT` or `LENIENT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility_policy: Option<String>,
    /// Whether a registration ignores the order of fields and properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    /// Whether the names and defaults of a new Avro schema, and the patterns of a new JSON Schema, must be valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validate_new_schemas: Option<bool>,
}

/// The mode of a subject or of the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"mode": "READONLY"}))]
pub struct ModeBody {
    /// `READWRITE`, `READONLY` or `IMPORT`.
    pub mode: String,
}

/// An error of the registry or of REST Proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfluentError {
    /// Confluent's error code, such as 40401 for an unknown subject. If there is no such code, it is the HTTP status.
    pub error_code: u32,
    /// What has failed, and the remedy.
    pub message: String,
    /// The result of each record, if a produce request to REST Proxy v2 stored only some.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offsets: Vec<ProxyOffset>,
}

/// Where a record was stored, or why it was not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProxyOffset {
    /// The partition that has the record.
    pub partition: Option<u32>,
    /// The record's offset; null with `acks=none`.
    pub offset: Option<u64>,
    /// 2 if the error is retriable, and 1 if it is not.
    pub error_code: Option<u32>,
    /// Why the record was not stored.
    pub error: Option<String>,
}

impl From<&Placement> for ProxyOffset {
    fn from(placement: &Placement) -> Self {
        match placement {
            Placement::Placed(placed) => {
                Self { partition: Some(placed.partition), offset: placed.offset, ..Self::default() }
            }
            Placement::Failed { problem } => Self {
                error_code: Some(if problem.retryable { 2 } else { 1 }),
                error: Some(problem.detail.clone()),
                ..Self::default()
            },
        }
    }
}

/// The fields of Confluent's features that Levada does not have.
const LEFT_OUT: [&str; 9] = [
    "metadata",
    "ruleSet",
    "alias",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
    "schemaTagsToAdd",
];

/// The first field of a schema or a config that uses a feature which Levada does not have. Such a field must not be
/// ignored: without its rule, a serializer would store secrets unencrypted. A field with only nulls and empty values
/// uses nothing. Neither does the property `confluent:version`, which Confluent adds by itself, and which only repeats
/// the number of the version.
pub fn left_out_field(object: &Value) -> Option<&'static str> {
    LEFT_OUT.into_iter().find(|name| !is_blank(&object[name]))
}

fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.iter().all(|(name, value)| name == "confluent:version" || is_blank(value)),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn list_or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SchemaLink>, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
