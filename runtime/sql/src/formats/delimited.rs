//! The format `DELIMITED`: one line of CSV (RFC 4180). An empty field is NULL, and `""` is an empty text.

use std::borrow::Cow;

use levada_model::json;
use levada_model::{BYTE_ORDER_MARK, Unmarked as _, csv};

use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::{Failure, Value};

/// A field without its quotes; none if it is null.
pub(crate) type Cell<'a> = Option<Cow<'a, str>>;

/// Whether a line is the key or the value of its record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineRole {
    /// The bytes of a key identify a row, so the string `NULL` stays as producers write it.
    Key,
    /// `NULL` and `\N` are null, as in the exports of databases.
    Value,
}

impl LineRole {
    /// Whether a field without quotes is null.
    fn is_null(self, text: &str) -> bool {
        text.is_empty() || self == Self::Value && csv::is_null_word(text)
    }
}

/// Replaces `cells` by the fields of a line, which must have the expected number of them.
pub(crate) fn split<'a>(
    line: &'a [u8],
    role: LineRole,
    delimiter: u8,
    count: usize,
    cells: &mut Vec<Cell<'a>>,
) -> Result<(), String> {
    let line = str::from_utf8(line).map_err(|error| format!("expected UTF-8 at byte {}", error.valid_up_to() + 1))?;
    let mut found = 0;
    cells.clear();
    let split = csv::split(line.unmarked().trim_end_matches(['\r', '\n']), delimiter, |cell| {
        found += 1;
        if found <= count {
            cells.push((cell.is_quoted || !role.is_null(&cell.text)).then_some(cell.text));
        }
    });
    split.map_err(|error| error.to_string())?;
    if found == count {
        Ok(())
    } else {
        Err(format!("expected {count} fields with {:?} between them, found {found}", char::from(delimiter)))
    }
}

pub(crate) fn read<'a>(cell: &Cell<'a>, ty: &Type, doubts: &mut Doubts<'_>) -> Result<Value<'a>, Failure> {
    match cell {
        Some(text) if *ty == Type::Json => Ok(super::keys::guess_json(text).into_owned()),
        Some(text) if *ty == Type::String || !text.trim().is_empty() => Value::read_text(text.clone(), ty, doubts),
        _ => Ok(Value::Null),
    }
}

pub(super) fn write(values: &mut dyn Iterator<Item = &Value<'_>>, role: LineRole, delimiter: u8, out: &mut Vec<u8>) {
    for (index, value) in values.enumerate() {
        if index > 0 {
            out.push(delimiter);
        }
        if value.is_null() {
            continue;
        }
        let start = out.len();
        write_text(value, Value::write_json, out);
        let cell = &out[start..];
        let has_special_byte = cell.iter().any(|byte| *byte == delimiter || matches!(byte, b'"' | b'\r' | b'\n'));
        if has_special_byte
            || str::from_utf8(cell).is_ok_and(|text| role.is_null(text))
            || cell.starts_with(BYTE_ORDER_MARK.as_bytes())
        {
            let cell = out.split_off(start);
            out.push(b'"');
            for byte in cell {
                if byte == b'"' {
                    out.push(byte);
                }
                out.push(byte);
            }
            out.push(b'"');
        }
    }
}

/// Writes a value's JSON, but of a string only its text.
pub(super) fn write_text<'a>(value: &Value<'a>, write_json: fn(&Value<'a>, &mut Vec<u8>), out: &mut Vec<u8>) {
    match value {
        Value::String(text) => out.extend_from_slice(text.as_bytes()),
        Value::Json(text) if text.starts_with('"') => {
            out.extend_from_slice(json::string(text).unwrap_or_default().as_bytes())
        }
        Value::Bytes(_) => out.extend_from_slice(value.to_json().trim_matches('"').as_bytes()),
        _ => write_json(value, out),
    }
}
