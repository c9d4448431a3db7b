//! The key of a value in a set of entries. Its bytes have the order and the equality of [`Value::sort_order`].
//!
//! Keys are stored, so they must not change. No value is read from its key.

use std::io::Write;

use crate::scaled::Scaled;
use crate::syntax::SortOrder;
use crate::value::{Value, decimal_to_double, double_to_decimal, open_json};

/// Ends digits, a text or a list. It is below all that could follow in a longer one.
const END: u8 = 0;
/// Begins a member of a map.
const MEMBER: u8 = 1;
/// Says that the value continues. It is above all that can follow a complete value.
const MORE: u8 = 0xff;

/// Appends the key.
pub(super) fn write_key(value: &Value<'_>, is_descending: bool, out: &mut Vec<u8>) {
    let start = out.len();
    write_sorted(value, out);
    if is_descending {
        // Otherwise a key that begins another one would stay before it.
        out.push(END);
        invert(&mut out[start..]);
    }
}

/// Appends the key for one item of `ORDER BY`.
pub(crate) fn write_order_key(value: &Value<'_>, order: SortOrder, out: &mut Vec<u8>) {
    if value.is_null() {
        return out.push(if order.has_nulls_first { 0 } else { 2 });
    }
    out.push(1);
    write_key(value, order.is_descending, out);
}

/// Writes a key whose bytes sort like [`Value::sort_order`].
fn write_sorted(value: &Value<'_>, out: &mut Vec<u8>) {
    if let Value::Struct(fields) = value {
        out.push(tag(value));
        return fields.iter().for_each(|(_, field)| write_sorted(field, out));
    }
    if value.is_json_string()
        && let Ok(number) = value.borrowed().number()
    {
        write_compared(&number, out);
        out.push(MORE);
    }
    write_compared(value, out);
}

/// Writes a key whose bytes sort like [`Value::compare`].
fn write_compared(value: &Value<'_>, out: &mut Vec<u8>) {
    if let Value::Json(text) = value {
        return write_compared(&open_json(text), out);
    }
    out.push(tag(value));
    match value {
        Value::Null | Value::Json(_) => (),
        Value::Boolean(truth) => out.push((*truth).into()),
        Value::Int(_) | Value::Decimal(_) | Value::Double(_) => write_number(value, out),
        Value::String(text) => write_bytes(text.as_bytes(), out),
        Value::Bytes(bytes) => write_bytes(bytes, out),
        Value::Date(time, _) | Value::Time(time) => out.extend((time ^ i32::MIN).to_be_bytes()),
        Value::Timestamp(time, _) => out.extend((time ^ i64::MIN).to_be_bytes()),
        Value::Array(values) => {
            values.iter().for_each(|value| write_compared(value, out));
            out.push(END);
        }
        Value::Map(members) => {
            for (name, value) in members.iter() {
                out.push(MEMBER);
                write_bytes(name.as_bytes(), out);
                write_compared(value, out);
            }
            out.push(END);
        }
        // All structs of one type have the same fields.
        Value::Struct(fields) => fields.iter().for_each(|(_, field)| write_compared(field, out)),
    }
}

fn tag(value: &Value<'_>) -> u8 {
    value.kind() + 1
}

/// The sign, the place of the first digit, and two digits in each byte.
fn write_number(number: &Value<'_>, out: &mut Vec<u8>) {
    // A double stands where the decimal stands that it equals. Other doubles are too small or too large to have one.
    let decimal = match *number {
        Value::Double(double) => double_to_decimal(double).filter(|decimal| decimal_to_double(*decimal) == double),
        _ => None,
    };
    let scaled = Scaled::of(decimal.map(Value::Decimal).as_ref().unwrap_or(number));
    let Scaled { mantissa, exponent } = scaled.expect("it is a number").trimmed();
    out.push((mantissa.signum() + 1) as u8);
    if mantissa == 0 {
        return;
    }
    let mut digits = [b'0'; 40];
    write!(&mut digits[..], "{}", mantissa.unsigned_abs()).expect("128 bits have at most 39 digits");
    let count = mantissa.unsigned_abs().ilog10() as usize + 1;
    let start = out.len();
    out.extend(((exponent + count as i32) as i16 ^ i16::MIN).to_be_bytes());
    out.extend(digits.chunks(2).take(count.div_ceil(2)).map(|pair| 1 + (pair[0] - b'0') * 10 + (pair[1] - b'0')));
    out.push(END);
    if mantissa < 0 {
        invert(&mut out[start..]);
    }
}

fn write_bytes(mut bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 2);
    while let Some(zero) = memchr::memchr(END, bytes) {
        out.extend_from_slice(&bytes[..=zero]);
        out.push(MORE);
        bytes = &bytes[zero + 1..];
    }
    out.extend_from_slice(bytes);
    out.push(END);
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}
