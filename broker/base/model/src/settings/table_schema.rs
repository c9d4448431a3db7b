//! The columns that the setting `iceberg.schema` gives to a topic's table, and the changes that it allows.
//!
//! Not here: field ids, and how values become rows (`levada_iceberg`).

mod forms;

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Map, Value, json};

use crate::json::differs_only_by_case;
use crate::limits::{ECHO_CHARS_MAX, TABLE_COLUMNS_MAX, TABLE_SCHEMA_BYTES_MAX};

/// The start of the names of the columns that every table has.
const RESERVED_PREFIX: &str = "record_";
/// The columns that Iceberg adds to each table. Spark cannot select a column with such a name.
const ICEBERG_COLUMNS: [&str; 7] =
    ["_deleted", "_file", "_last_updated_sequence_number", "_partition", "_pos", "_row_id", "_spec_id"];
const EXAMPLE: &str = r#"{"properties": {"id": {"type": "integer"}}}"#;

/// Why a schema was rejected, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaError(pub String);

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    /// `string`.
    String,
    /// `integer`, with 64 bits.
    Integer,
    /// `number`, as a double.
    Number,
    /// `number` with the format `decimal`, a `precision` and a `scale`.
    Decimal {
        /// The maximum number of digits, from 1 to 38.
        precision: u8,
        /// The number of digits after the point, at most the precision.
        scale: u8,
    },
    /// `boolean`.
    Boolean,
    /// `string` with the format `date-time`.
    DateTime,
    /// `string` with the format `date`.
    Date,
    /// Any value, as JSON text.
    Json,
}

/// The column for a top-level member of the records' values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableColumn {
    /// The name of the member and of the column.
    pub name: String,
    pub kind: ColumnType,
}

/// Columns with valid names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableSchema {
    columns: Vec<TableColumn>,
}

impl TableSchema {
    /// A schema with these columns.
    ///
    /// # Errors
    /// If there are too many, or a name is not allowed.
    pub fn new(columns: Vec<TableColumn>) -> Result<Self, SchemaError> {
        if columns.len() > TABLE_COLUMNS_MAX {
            return Err(SchemaError(format!("{} properties are too many: keep {TABLE_COLUMNS_MAX}", columns.len())));
        }
        let mut names = BTreeMap::new();
        for TableColumn { name, .. } in &columns {
            check_stored_name(name)?;
            if let Some(other) = names.insert(name.to_lowercase(), name.clone()) {
                let other = shorten(&other);
                return Err(invalid(name, &format!("differs from {other:?} only in case: remove one of them")));
            }
        }
        Ok(Self { columns })
    }

    /// The columns of a JSON Schema: one for each property of the objects that it describes.
    ///
    /// # Errors
    /// If it is too large, does not describe objects, or has a name, a type or a reference that is not allowed.
    pub fn parse(schema: &Value) -> Result<Self, SchemaError> {
        let bytes = schema.to_string().len();
        if bytes > TABLE_SCHEMA_BYTES_MAX {
            return Err(SchemaError(format!("it has {bytes} bytes: shorten it to {TABLE_SCHEMA_BYTES_MAX}")));
        }
        // With other keywords, the author expects columns.
        if *schema == json!({}) || *schema == json!({"type": "object"}) {
            return Ok(Self::default());
        }
        let columns = forms::columns(schema)?.into_iter();
        Self::new(columns.map(|(name, kind)| TableColumn { name: name.to_owned(), kind }).collect())
    }

    /// The columns of a schema that a topic has. An earlier release may have accepted it without following its
    /// references.
    ///
    /// # Errors
    /// As for [`parse`](Self::parse).
    pub fn parse_stored(schema: &Value) -> Result<Self, SchemaError> {
        Self::parse(schema).or_else(|error| Self::parse_plain(schema).ok_or(error))
    }

    /// The schema's own properties, with their own types. None if it has no such properties, or one has no column type.
    fn parse_plain(schema: &Value) -> Option<Self> {
        let properties = schema["properties"].as_object()?;
        if schema.to_string().len() > TABLE_SCHEMA_BYTES_MAX {
            return None;
        }
        let columns = properties.iter().map(|(name, property)| {
            Some(TableColumn { name: name.clone(), kind: ColumnType::of_plain(property).ok()? })
        });
        Self::new(columns.collect::<Option<_>>()?).ok()
    }

    /// Checks that a table with this schema can have a column with this name.
    ///
    /// # Errors
    /// If it is empty or reserved. A table keeps a column that an earlier release has allowed.
    pub fn check_name(&self, name: &str) -> Result<(), SchemaError> {
        if ICEBERG_COLUMNS.iter().any(|own| own.eq_ignore_ascii_case(name)) && self.column(name).is_none() {
            return Err(invalid(name, "is a column of Iceberg itself, so Spark could not read the table: remove it"));
        }
        check_stored_name(name)
    }

    /// The column with this name, in any case.
    pub fn column(&self, name: &str) -> Option<&TableColumn> {
        self.columns.iter().find(|column| differs_only_by_case(&column.name, name))
    }

    pub fn columns(&self) -> &[TableColumn] {
        &self.columns
    }

    /// The names of its columns that another schema lacks.
    pub fn columns_missing_in(&self, other: &Self) -> Vec<String> {
        let missing = self.columns.iter().filter(|column| other.column(&column.name).is_none());
        missing.map(|column| column.name.clone()).collect()
    }

    /// Whether a column is a decimal.
    pub fn has_decimals(&self) -> bool {
        self.columns.iter().any(|column| matches!(column.kind, ColumnType::Decimal { .. }))
    }

    /// Returns the schema with doubles for decimals. The previous release cannot read a table with a decimal column.
    #[must_use]
    pub fn without_decimals(&self) -> Self {
        let mut columns = self.columns.clone();
        for column in &mut columns {
            if matches!(column.kind, ColumnType::Decimal { .. }) {
                column.kind = ColumnType::Number;
            }
        }
        Self { columns }
    }

    /// A JSON Schema with these columns.
    pub fn to_json(&self) -> Value {
        let mut properties = Map::new();
        for TableColumn { name, kind } in &self.columns {
            let property = match kind {
                ColumnType::DateTime => json!({"type": "string", "format": "date-time"}),
                ColumnType::Date => json!({"type": "string", "format": "date"}),
                ColumnType::Decimal { precision, scale } => {
                    json!({"type": "number", "format": "decimal", "precision": precision, "scale": scale})
                }
                ColumnType::Json => json!({}),
                other => json!({"type": other.to_string()}),
            };
            properties.insert(name.clone(), property);
        }
        json!({"type": "object", "properties": properties})
    }

    /// Checks that a table with this schema can continue with a new one.
    ///
    /// # Errors
    /// If a column gets another type or another case, or a new one has a reserved name.
    pub fn check_change(&self, new: &Self) -> Result<(), SchemaError> {
        for column in &new.columns {
            self.check_name(&column.name)?;
            let Some(old) = self.column(&column.name) else { continue };
            // A column of text stays one if its property gets the format `date`.
            let change = if old.kind != column.kind && (old.kind, column.kind) != (ColumnType::String, ColumnType::Date)
            {
                format!("has the type {} in the table, not {}", old.kind, column.kind)
            } else if old.name != column.name {
                format!("is {:?} in the table", shorten(&old.name))
            } else {
                continue;
            };
            let remedy = "keep that, or turn iceberg.enable off and on, which builds the table again from only the records \
                that the topic still has";
            return Err(invalid(&column.name, &format!("{change}: {remedy}")));
        }
        Ok(())
    }
}

impl ColumnType {
    /// The largest precision of a decimal in Iceberg.
    pub const PRECISION_MAX: u8 = 38;

    /// A decimal, if Iceberg has one with this precision and scale.
    pub fn decimal(precision: u64, scale: u64) -> Option<Self> {
        let precision =
            u8::try_from(precision).ok().filter(|precision| (1..=Self::PRECISION_MAX).contains(precision))?;
        let scale = u8::try_from(scale).ok().filter(|scale| *scale <= precision)?;
        Some(Self::Decimal { precision, scale })
    }

    /// The narrowest type that takes the values of both.
    #[must_use]
    pub fn widen(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::Integer | Self::Number, Self::Integer | Self::Number) => Self::Number,
            (Self::DateTime | Self::Date | Self::String, Self::DateTime | Self::Date | Self::String) => Self::String,
            _ => Self::Json,
        }
    }

    /// The type of a property that names just one. Every column can be null, so `null` among its types is ignored.
    fn of_plain(property: &Value) -> Result<Self, String> {
        if !property.is_object() && !property.is_boolean() {
            return Err(r#"is no schema: write it like {"type": "string"}"#.to_owned());
        }
        // Generators write an optional value in this way.
        match property.get("anyOf").or(property.get("oneOf")).map(as_list) {
            Some([null, other] | [other, null]) if null["type"] == "null" => return Self::of_plain(other),
            _ => {}
        }
        let mut kinds = Vec::new();
        for name in property.get("type").map(as_list).unwrap_or_default() {
            kinds.extend(Self::named(name, property)?);
        }
        Ok(if let [kind] = kinds[..] { kind } else { Self::Json })
    }

    fn of_string(property: &Value) -> Self {
        match property["format"].as_str() {
            Some("date-time") => Self::DateTime,
            Some("date") => Self::Date,
            _ => Self::String,
        }
    }

    fn of_number(property: &Value) -> Self {
        let decimal = match (property["format"].as_str(), property["precision"].as_u64()) {
            (Some("decimal"), Some(precision)) => Self::decimal(precision, property["scale"].as_u64().unwrap_or(0)),
            _ => None,
        };
        decimal.unwrap_or(Self::Number)
    }

    /// One of the types of a property. None for `null`.
    fn named(name: &Value, property: &Value) -> Result<Option<Self>, String> {
        Ok(Some(match name.as_str() {
            Some("null") => return Ok(None),
            Some("string") => Self::of_string(property),
            Some("integer") => Self::Integer,
            Some("number") => Self::of_number(property),
            Some("boolean") => Self::Boolean,
            Some("object" | "array") => Self::Json,
            _ => {
                let name = shorten(&name.to_string());
                return Err(format!("has the type {name}: write string, integer, number, boolean, object or array"));
            }
        }))
    }
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::String => "string",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::Decimal { precision, scale } => return write!(f, "decimal({precision}, {scale})"),
            Self::Boolean => "boolean",
            Self::DateTime => "date-time",
            Self::Date => "date",
            Self::Json => "JSON text",
        })
    }
}

fn check_stored_name(name: &str) -> Result<(), SchemaError> {
    if name.is_empty() {
        Err(invalid(name, "has no name: remove it"))
    } else if name.to_lowercase().starts_with(RESERVED_PREFIX) {
        Err(invalid(name, "begins with \"record_\", as the broker's own columns do: remove it"))
    } else {
        Ok(())
    }
}

/// The elements of an array, or another value alone.
fn as_list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn invalid(name: &str, cause: &str) -> SchemaError {
    SchemaError(format!("the property {:?} {cause}", shorten(name)))
}

fn shorten(text: &str) -> String {
    text.chars().take(ECHO_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(properties: &Value) -> Result<TableSchema, SchemaError> {
        TableSchema::parse(&json!({ "properties": properties }))
    }

    #[test]
    fn each_property_gets_its_type_and_keeps_it_as_json() {
        for (property, kind) in [
            (json!({"type": "string", "format": "email"}), ColumnType::String),
            (json!({"type": ["null", "integer"]}), ColumnType::Integer),
            (json!({"anyOf": [{"type": "number"}, {"type": "null"}]}), ColumnType::Number),
            (json!({"oneOf": [{"type": "null"}, {"type": "boolean"}]}), ColumnType::Boolean),
            (json!({"type": "string", "format": "date-time"}), ColumnType::DateTime),
            (json!({"type": "string", "format": "date"}), ColumnType::Date),
            (
                json!({"type": "number", "format": "decimal", "precision": 10, "scale": 2}),
                ColumnType::Decimal { precision: 10, scale: 2 },
            ),
            (json!({"type": ["string", "integer"]}), ColumnType::Json),
            (json!({"type": "array"}), ColumnType::Json),
            (json!(true), ColumnType::Json),
        ] {
            let schema = parse(&json!({ "a": property })).expect("valid");
            assert_eq!(schema.columns(), [TableColumn { name: "a".to_owned(), kind }]);
            assert_eq!(TableSchema::parse(&schema.to_json()), Ok(schema));
        }
        assert_eq!(TableSchema::parse(&json!({})), Ok(TableSchema::default()));
    }

    #[test]
    fn the_forms_of_generators_give_the_types_of_their_values() {
        let state = json!({"$ref": "#/$defs/State"});
        let only_null = json!({"type": "null"});
        let definitions = json!({
            "State": {"type": "string", "enum": ["open", "paid"], "$anchor": "state"},
            "Id<é/x>": {"type": "integer", "$id": "urn:id"},
            "Time": {"type": "string", "format": "date-time"},
            "Circle": {"allOf": [{"$ref": "#/$defs/Circle"}, {"$ref": "#/$defs/Circle"}]},
        });
        for (property, kind) in [
            (state.clone(), ColumnType::String),
            (json!({"$ref": "#state"}), ColumnType::String),
            (json!({"$ref": "#/$defs/Id%3C%C3%A9~1x%3E"}), ColumnType::Integer),
            (json!({"$ref": "urn:id"}), ColumnType::Integer),
            (json!({"allOf": [{"description": "when"}, {"$ref": "#/$defs/Time"}]}), ColumnType::DateTime),
            (json!({"allOf": [state], "format": "date-time"}), ColumnType::DateTime),
            (json!({"anyOf": [state, only_null]}), ColumnType::String),
            (json!({"anyOf": [{"not": {}}, {"type": "integer"}, {"type": "number"}, only_null]}), ColumnType::Number),
            (json!({"oneOf": [{"const": "S"}, {"const": "M"}]}), ColumnType::String),
            (json!({"enum": ["S", "M", null]}), ColumnType::String),
            (json!({"enum": [1, 2.5]}), ColumnType::Number),
            (json!({"const": true}), ColumnType::Boolean),
            (json!({"type": ["number", "integer", "null"]}), ColumnType::Number),
            (json!({"type": "number", "enum": [1, 2]}), ColumnType::Number),
            (json!({"enum": ["S", 1]}), ColumnType::Json),
            (json!({"anyOf": [state, {"type": "array"}]}), ColumnType::Json),
            (json!({"$ref": "#"}), ColumnType::Json),
            (json!({"$ref": "#/$defs/Circle"}), ColumnType::Json),
            (json!({"$ref": "https://example.org/state.json"}), ColumnType::Json),
        ] {
            let schema = TableSchema::parse(&json!({"$defs": definitions, "properties": {"a": property}}));
            assert_eq!(schema.expect("valid").columns(), [TableColumn { name: "a".to_owned(), kind }], "{property}");
        }
    }

    #[test]
    fn a_schema_has_the_properties_of_all_its_parts() {
        let [id, price] = [json!({"id": {"type": "integer"}}), json!({"price": {"type": "number"}})];
        let base = json!({"$ref": "#/definitions/Base"});
        let order = json!({"$ref": "#/definitions/Order"});
        let definitions = json!({"Base": {"properties": id}, "Order": {"allOf": [base, order, {"properties": price}]}});
        let expected = parse(&json!({"id": id["id"], "price": price["price"]}));
        for mut schema in [
            order.clone(),
            json!({"allOf": [order, {"properties": {"id": {}}}]}),
            json!({"allOf": [base], "properties": price}),
            json!({"allOf": [{"properties": {"id": {"type": "number"}}}, order], "properties": id}),
            json!({"oneOf": [{"properties": {"price": {"type": "integer"}}}, order, {"type": "null"}]}),
        ] {
            schema["definitions"] = definitions.clone();
            assert_eq!(TableSchema::parse(&schema), expected, "{schema}");
        }
    }

    #[test]
    fn a_wrong_schema_is_rejected_with_its_cause() {
        let many: Map<_, _> = (0..=TABLE_COLUMNS_MAX).map(|index| (index.to_string(), json!({}))).collect();
        for (result, cause) in [
            (TableSchema::parse(&json!({"id": "integer"})), "no object \"properties\""),
            (TableSchema::parse(&json!("{}")), "no object \"properties\""),
            (parse(&json!({"id": "integer"})), "\"id\" is no schema"),
            (parse(&json!({"id": {"type": "int"}})), "has the type \"int\""),
            (
                parse(&json!({"id": {"$ref": "#/$defs/Id"}})),
                "\"id\" refers to \"#/$defs/Id\", which the schema does not",
            ),
            (TableSchema::parse(&json!({"$ref": "#/$defs/Order"})), "it refers to"),
            (TableSchema::parse(&json!({"$ref": "order.json"})), "no object \"properties\""),
            (parse(&json!({"id": {}, "ID": {}})), "only in case"),
            (parse(&json!({"Record_id": {}})), "begins with"),
            (parse(&json!({"": {}})), "has no name"),
            (parse(&json!({"id": {"title": "x".repeat(TABLE_SCHEMA_BYTES_MAX)}})), "shorten it"),
            (parse(&many.into()), "too many"),
        ] {
            let error = result.expect_err(cause).0;
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_change_may_add_and_remove_columns_and_nothing_else() {
        let old = parse(&json!({"a": {"type": "integer"}, "b": {}})).expect("valid");
        for (new, is_allowed) in [
            (json!({"a": {"type": ["integer", "null"]}, "c": {}}), true),
            (json!({"a": {"type": "number"}}), false),
            (json!({"A": {"type": "integer"}}), false),
        ] {
            assert_eq!(old.check_change(&parse(&new).expect("valid")).is_ok(), is_allowed, "{new}");
        }
    }
}
