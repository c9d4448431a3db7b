//! The settings of topics and queues as users write them, in `--config` and in `project.toml`, and the report of a
//! change. Not here: the rules for their values, which the broker checks.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{CollectTree, KafkaSetting};
use serde_json::Value;

use crate::output::{one_line, plain};
use crate::units::{duration_ms, milliseconds, size_bytes};

/// Converts a value to the form that the brokers of all releases accept. A duration or a size with a unit becomes a
/// number, and the value of a setting that only Kafka has becomes a string. An invalid value is left for the broker to
/// reject.
pub(crate) fn to_stored_form(name: &str, value: Value) -> Value {
    let number = value.as_str().filter(|text| text.ends_with(char::is_alphabetic)).and_then(|text| {
        match name.rsplit('.').next() {
            Some("ms") => duration_ms(text).ok(),
            Some("bytes") => size_bytes(text).ok(),
            _ => None,
        }
    });
    let value = number.map_or(value, Value::from);
    if KafkaSetting::named(name).is_some() && (value.is_number() || value.is_boolean()) {
        Value::String(value.to_string())
    } else {
        value
    }
}

/// Rejects two mistakes in `--config` that the broker cannot explain: an unknown unit, and several settings in one
/// flag. The broker would reject each of these values too.
pub(crate) fn check_spelling(name: &str, value: &str) -> Result<(), String> {
    if KafkaSetting::named(name).is_some() {
        return Ok(());
    }
    let suffix = name.rsplit_once('.').map(|(_, suffix)| suffix);
    // Other settings can hold any text or JSON.
    let is_plain = matches!(suffix, None | Some("ms" | "bytes" | "policy" | "type" | "factor" | "replicas" | "limit"));
    if is_plain && value.split_once(',').is_some_and(|(_, rest)| rest.contains('=')) {
        return Err("repeat --config for each setting, as in -c NAME=VALUE -c NAME=VALUE".to_owned());
    }
    let has_unit = value.starts_with(char::is_numeric) && value.ends_with(char::is_alphabetic);
    match suffix {
        Some("ms") if has_unit => milliseconds(value).map(drop).map_err(str::to_owned),
        Some("bytes") if has_unit => size_bytes(value).map(drop).map_err(str::to_owned),
        _ => Ok(()),
    }
}

/// One line for each setting whose value differs.
pub(crate) fn changes(before: &BTreeMap<String, Value>, after: &BTreeMap<String, Value>) -> Vec<String> {
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect_tree();
    let changed = names.into_iter().filter(|name| before.get(*name) != after.get(*name));
    changed.map(|name| format!("{name}: {} -> {}", value_text(before.get(name)), value_text(after.get(name)))).collect()
}

/// The result of `alter` for people. `object` is the kind and the name, such as `topic orders`.
pub(crate) fn report(object: &str, changes: &[String]) -> String {
    if changes.is_empty() {
        format!("{object} already has these values")
    } else {
        format!("changed {object}\n  {}", changes.join("\n  "))
    }
}

fn value_text(value: Option<&Value>) -> String {
    match value.map(plain) {
        None => "(not set)".to_owned(),
        Some(text) if text.is_empty() => "(empty)".to_owned(),
        Some(text) => one_line(text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::to_stored_form;

    #[test]
    fn a_unit_is_converted_by_the_suffix_of_the_name() {
        for (name, given, stored) in [
            ("retention.ms", json!("7d"), json!(604_800_000)),
            ("retention.ms", json!(-1), json!(-1)),
            ("retention.ms", json!("1MiB"), json!("1MiB")),
            ("segment.bytes", json!("64MiB"), json!(67_108_864)),
            ("segment.bytes", json!("4096"), json!("4096")),
            ("delay.header", json!("7d"), json!("7d")),
            ("flush.messages", json!(1), json!("1")),
            ("flush.ms", json!("1s"), json!("1000")),
        ] {
            assert_eq!(to_stored_form(name, given), stored, "{name}");
        }
    }
}
