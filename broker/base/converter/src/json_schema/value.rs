//! Reads valid JSON text as a tree, measures and compares such trees, and writes the normal form of a schema's text.

use std::cmp::Ordering;
use std::io::Write as _;

use levada_model::{json, ordered};
use serde_json::Value;

/// The tree of valid JSON.
pub(super) fn read(json: &str) -> Value {
    json::read_record_tree(json).expect("the text was checked")
}

/// Appends valid JSON with one spelling of each string and number, and with sorted members. Only `properties` keep
/// their order.
pub(super) fn write_normal_form(json: &str, is_properties: bool, out: &mut Vec<u8>) {
    if json.starts_with('{') {
        let mut members: Vec<_> = json::members(json).collect();
        if !is_properties {
            ordered::sort_by(&mut members, |(one, _), (other, _)| one.cmp(other));
        }
        out.push(b'{');
        for (name, value) in members {
            json::write_string(&name, out);
            write_normal_form(value, !is_properties && name == "properties", out);
        }
        out.push(b'}');
    } else if json.starts_with('[') {
        out.push(b'[');
        json::elements(json).for_each(|element| write_normal_form(element, false, out));
        out.push(b']');
    } else if let Some(text) = json::string(json) {
        json::write_string(&text, out);
    } else if let Ok(number) = json.parse::<f64>()
        && json.len() <= f64::DIGITS as usize
    {
        write!(out, "{number:e},").expect("a vector takes all bytes");
    } else {
        write!(out, "{json},").expect("a vector takes all bytes");
    }
}

/// The names in a keyword such as `required`.
pub(super) fn names_in(names: Option<&Value>) -> impl Iterator<Item = &str> {
    names.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

/// The steps to read a value.
pub(super) fn weight_of(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / 64,
        Value::Array(elements) => elements.iter().map(weight_of).sum(),
        Value::Object(members) => members.iter().map(|(name, value)| name.len() / 64 + weight_of(value)).sum(),
        _ => 0,
    }
}

/// Compares two numbers.
pub(super) fn order(one: &Value, other: &Value) -> Ordering {
    let [one, other] =
        [one, other].map(|value| (value.as_f64(), value.as_number().and_then(|number| number.as_i128())));
    one.partial_cmp(&other).expect("JSON has no NaN")
}
