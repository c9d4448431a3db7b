//! An HTML form (`application/x-www-form-urlencoded`) as a JSON object. All values are strings. A repeated name gives
//! an array.

use std::collections::BTreeMap;

use percent_encoding::percent_decode;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::{Encoding, InputError, encoding};

/// The maximum number of fields. A field takes much more memory than the two bytes of `a&`.
const FIELDS_MAX: usize = 10_000;

/// The object has its names in alphabetical order. `stated` is the encoding of the bytes after their escapes are
/// removed.
pub(crate) fn object(form: &[u8], stated: Option<Encoding>) -> Result<Box<RawValue>, InputError> {
    if form.split(|byte| *byte == b'&').nth(FIELDS_MAX).is_some() {
        return Err(InputError::value(format!("the form has more than {FIELDS_MAX} fields; send JSON")));
    }
    let mut fields = BTreeMap::new();
    for field in form.trim_ascii().split(|byte| *byte == b'&').filter(|field| !field.is_empty()) {
        let mut parts = field.splitn(2, |byte| *byte == b'=');
        let name = decode(parts.next().unwrap_or_default(), stated)?;
        let value = Value::String(decode(parts.next().unwrap_or_default(), stated)?);
        match fields.entry(name).or_insert(Value::Null) {
            empty @ Value::Null => *empty = value,
            Value::Array(values) => values.push(value),
            first => *first = Value::Array(vec![first.take(), value]),
        }
    }
    Ok(to_raw_value(&fields).expect("the names are strings"))
}

fn decode(escaped: &[u8], stated: Option<Encoding>) -> Result<String, InputError> {
    let spaced: Vec<u8> = escaped.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    let bytes: Vec<u8> = percent_decode(&spaced).collect();
    let (encoding, _) = encoding::detect(&[], stated);
    match encoding.decode_without_bom_handling_and_without_replacement(&bytes) {
        Some(text) => Ok(text.into_owned()),
        None if stated.is_none() => Err(InputError::not_utf8()),
        None => Err(InputError::value(format!("not {}", encoding.name()))),
    }
}
