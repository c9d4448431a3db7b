//! Checks the config of a module against the module's JSON Schema. A small schema can request a check that never ends, so only the
//! compiler's process calls this, under its limits.
//!
//! `jsonschema` is generic, so it is compiled in the crate that calls it. In a crate of its own, this file would cost a second copy.

use jsonschema::{PatternOptions, Validator};
use serde_json::Value;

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
    compile(schema)?.validate(&value).map_err(|error| match error.instance_path().as_str() {
        "" => error.to_string(),
        path => format!("at {path}: {error}"),
    })
}

/// Reads a config or a schema.
///
/// # Errors
/// When it is not JSON.
pub fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))
}

/// References to other documents are not fetched, and patterns take linear time.
fn compile(text: &str) -> Result<Validator, String> {
    jsonschema::draft202012::options()
        .with_pattern_options(PatternOptions::regex())
        .build(&parse(text)?)
        .map_err(|error| format!("it is not a valid JSON Schema: {error}"))
}
