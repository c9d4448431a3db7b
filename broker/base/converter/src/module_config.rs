//! Checks the config of a module against the module's JSON Schema. A small schema can request a check that never ends,
//! so only the compiler's process calls this, under its limits.

use levada_model::json::read_tree;
use serde_json::Value;

pub use crate::json_schema::ConfigSchema;

/// Checks a schema.
///
/// # Errors
/// What is wrong with it.
pub fn check_schema(text: &str) -> Result<(), String> {
    compile(text).map(drop)
}

/// Checks a config.
///
/// # Errors
/// Its first error.
pub fn check_config(schema: &str, config: &str) -> Result<(), String> {
    let value = parse(config)?;
    compile(schema)?.check(value).map_err(|mismatch| mismatch.to_string())
}

/// Reads a config or a schema.
///
/// # Errors
/// When it is not JSON.
pub fn parse(text: &str) -> Result<Value, String> {
    read_tree(text).map_err(|error| format!("it is not JSON: {error}"))
}

fn compile(text: &str) -> Result<ConfigSchema, String> {
    parse(text)?;
    ConfigSchema::parse(text).map_err(|error| format!("it is not a valid JSON Schema: {error}"))
}
