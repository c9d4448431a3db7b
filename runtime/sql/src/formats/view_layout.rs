//! How the rows of a query become the keys and values of a materialized view. Not here: which rows have changed, and
//! the keys of rows without key columns (`levada_queries`).

use levada_api::SinkSchema;
use levada_model::json::{self, Choice};

use super::{encoded, write_partition_key};
use crate::error::SqlError;
use crate::faults::excerpt;
use crate::syntax::parse_columns;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::Value;

/// The columns of a materialized view. Each row is a JSON object.
pub struct ViewLayout {
    /// The view's columns, or an empty list if it has undeclared fields.
    columns: Vec<(String, Type)>,
    key: Vec<(String, Type)>,
    schema: Option<SinkSchema>,
}

impl ViewLayout {
    /// `columns` is the text of the declaration, and `schema` that of its values.
    pub fn new(columns: Option<&str>, key: &[String], schema: Option<SinkSchema>) -> Result<Self, SqlError> {
        let definitions = parse_columns(columns.unwrap_or_default())?.into_iter();
        let columns: Vec<_> = definitions.map(|column| (column.name.text, column.sql_type)).collect();
        let key = key.iter().map(|name| {
            let declared = columns.iter().find(|(own, _)| own == name);
            declared.cloned().unwrap_or_else(|| (name.clone(), Type::Json))
        });
        Ok(Self { key: key.collect(), columns, schema })
    }

    /// The first column that a result lacks, or has with another type.
    pub fn column_missing_in(&self, result: &[(&str, &Type)]) -> Option<&str> {
        // A declaration has the type `JSON` for NULL, so only the texts of the types are equal.
        let missing = self.columns.iter().find(|(name, sql_type)| {
            !result.iter().any(|(other, other_type)| other == name && other_type.to_string() == sql_type.to_string())
        });
        missing.map(|(name, _)| name.as_str())
    }

    /// The key columns of a row, as text. The error says which value does not fit its column.
    pub fn key(&self, row: &str) -> Result<Vec<u8>, String> {
        let mut key = Vec::new();
        write_partition_key(&read_values(row, &self.key)?, &mut key);
        Ok(key)
    }

    /// Whether the value of the key is a text. None unless the key is one `JSON` column, in which the number 7 and the
    /// text `"7"` have the same [`key`](Self::key).
    pub fn has_text_key(&self, row: &str) -> Option<bool> {
        let [(_, Type::Json)] = &self.key[..] else { return None };
        Some(read_values(row, &self.key).is_ok_and(|values| values[0].is_json_string()))
    }

    /// The key columns of a row with their values, for a message.
    pub fn describe_key(&self, row: &str) -> String {
        let values = read_values(row, &self.key).unwrap_or_default();
        let parts = self
            .key
            .iter()
            .zip(values)
            .map(|((name, _), value)| format!("{} = {}", excerpt(name), excerpt(&value.to_json())));
        parts.collect::<Vec<_>>().join(", ")
    }

    /// The value of a row. With a schema, it is the JSON that the engine encodes.
    pub fn value(&self, row: &str) -> Result<Vec<u8>, String> {
        let Some(schema) = &self.schema else { return Ok(row.into()) };
        let values = read_values(row, &self.columns)?;
        let fields = self.columns.iter().zip(&values).filter_map(|((name, _), value)| {
            let is_key = self.key.iter().any(|(key, _)| key == name);
            match encoded::field_of(schema, name) {
                None if is_key => None,
                field => Some((field.unwrap_or(name), value)),
            }
        });
        let mut value = Vec::new();
        encoded::write_record(fields, &schema.as_text, &mut value);
        Ok(value)
    }
}

fn read_values<'a>(row: &'a str, columns: &[(String, Type)]) -> Result<Vec<Value<'a>>, String> {
    let values = columns.iter().map(|(name, sql_type)| {
        let member = Choice::among(json::members(row), name, false).get()?.copied();
        Value::read_json(member.unwrap_or("null"), sql_type, &mut Doubts::Settled)
            .map_err(|failure| format!("a value does not fit the column {}: {}", excerpt(name), failure.cause()))
    });
    values.collect()
}
