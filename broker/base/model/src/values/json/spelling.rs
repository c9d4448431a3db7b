//! Compares two spellings of a JSON value. A read returns some values in two forms, and a program may write one of them
//! again.

use serde_json::Value;

use super::read_record_tree;
use crate::Unmarked as _;
use crate::limits::MESSAGE_BYTES_MAX;

/// The text without a byte order mark, and without the white space that JSON allows around a value.
fn trim_json(text: &str) -> &str {
    text.unmarked().trim_matches([' ', '\t', '\n', '\r'])
}

/// The bytes of JSON text, with spaces for its line breaks. Its strings do not change, since they escape their line
/// breaks.
pub fn in_one_line(json: &[u8]) -> impl Iterator<Item = u8> {
    json.iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte })
}

/// Whether `value_text` is the JSON of `value`. A program that has parsed a record writes `value` with other spaces,
/// escapes, order and digits. That needs trees of values, so it is only accepted up to the usual size of a record.
pub fn is_same_json(value: &[u8], value_text: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(value_text).map(trim_json) else { return false };
    if in_one_line(value).eq(in_one_line(text.as_bytes())) {
        return true;
    }
    value.len().max(text.len()) <= MESSAGE_BYTES_MAX
        && matches!((read_record_tree(value), read_record_tree(text)), (Ok(a), Ok(b)) if is_same(&a, &b))
}

/// Compares numbers as doubles, which is all that many programs keep of them.
fn is_same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b)),
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_same(a, b)))
        }
        _ => a == b,
    }
}
