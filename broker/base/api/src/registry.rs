//! The bodies of the schema registry. They are those of Confluent's API, so unknown fields are ignored. They also read
//! the responses of other registries, which lack some fields.

use levada_model::{Compatibility, CompatibilityPolicy, SchemaType};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// A schema to register, to look up or to compare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(example = json!({"schema": r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#}))]
pub struct SchemaBody {
    /// Its text. Protobuf may also be a file descriptor in base64.
    pub schema: String,
    /// `AVRO`, `PROTOBUF` or `JSON`. Defaults to `AVRO`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    /// The schemas that it uses.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaLink>,
    /// The id that it gets. Only in the mode `IMPORT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    /// The version that it gets. Only in the mode `IMPORT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// The GUID that it gets, together with `id`. If absent, it follows from the text and the references.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
}

/// A version of a subject that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SchemaLink {
    /// What the schema calls it: a type's name in Avro, the imported file in Protobuf, and the `$ref` in JSON Schema.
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
    /// Whether the version is deleted softly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub deleted: Option<bool>,
}

/// A stored schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SchemaContent {
    /// Its identity in frames with a GUID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub guid: Option<String>,
    /// `AVRO`, `PROTOBUF` or `JSON`. Defaults to `AVRO`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub schema_type: Option<SchemaType>,
    /// The schemas that it uses; absent if there are none.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaLink>,
    /// Its text, in the form that `format` asks for.
    pub schema: String,
    /// For an id: a subject that has it, which is that of the parameter `subject` or else the first one that the client
    /// may describe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub subject: Option<String>,
    /// Its version in that subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<u32>,
    /// With `fetchMaxId`: the highest id that the registry has given or skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub max_id: Option<u32>,
}

/// The result of a registration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegisteredSchema {
    /// The id of the schema.
    pub id: u32,
    /// Its version in the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<u32>,
    /// Its identity in frames with a GUID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub guid: Option<String>,
    /// The stored text of Protobuf with maps, if it is not the given one. Java's serializer counts the messages in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub schema: Option<String>,
    /// With `schema`: `PROTOBUF`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub schema_type: Option<SchemaType>,
    /// With `schema`: the schemas that it uses.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaLink>,
    /// What the broker ignores in the schema, or cannot check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A version that has a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubjectVersion {
    /// The subject.
    pub subject: String,
    /// The version.
    pub version: u32,
}

/// The result of a test of compatibility.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompatibilityCheck {
    /// Whether the subject's level of compatibility allows the schema.
    pub is_compatible: bool,
    /// With `verbose`: each conflict, with its field and the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub messages: Option<Vec<String>>,
}

/// The config of a subject or of the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegistryConfig {
    /// Which earlier versions a new schema must fit: `NONE`, `BACKWARD`, `FORWARD` or `FULL`; the last three also with
    /// `_TRANSITIVE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub compatibility_level: Option<Compatibility>,
    /// `LENIENT` allows adding and removing an optional property of an open JSON object. Defaults to `STRICT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub compatibility_policy: Option<CompatibilityPolicy>,
    /// Whether a registration ignores the order of fields and properties. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub normalize: Option<bool>,
    /// Whether the names and defaults of a new Avro schema, and the patterns of a new JSON Schema, must be valid.
    /// Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub validate_new_schemas: Option<bool>,
}

/// A change of a config. An absent field keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(example = json!({"compatibility": "FULL"}))]
pub struct AlterRegistryConfig {
    /// `NONE`, `BACKWARD`, `FORWARD` or `FULL`; the last three also with `_TRANSITIVE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
    /// Another name of `compatibility`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<String>,
    /// `STRICT` or `LENIENT`.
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
    /// Confluent's code, such as 40401 for an unknown subject. Without such a code, it is the status.
    pub error_code: u32,
    /// What has failed, and the remedy.
    pub message: String,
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
