//! What Avro and Protobuf share in records: varints, and the JSON of numbers, bytes, decimals and times.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::SignedDuration;
use jiff::civil::Date;
use levada_model::limits::DECODED_BYTES_MAX;
use levada_model::varint::{self, VarintError};
use levada_model::{decimal, json};

use crate::error::{Mismatch, shorten};

/// No scalar grows 32 times when it is encoded and decoded. So up to this size of JSON, with what decoding adds to it,
/// readers can get the value. An encoder decodes a larger value, to be sure of that.
pub(crate) const SURELY_READABLE_BYTES: usize = DECODED_BYTES_MAX / 32;
pub(crate) const SECONDS_PER_DAY: i64 = 86_400;
/// The days since 1970 of the years 0 to 9999, which RFC 3339 can express.
const CALENDAR_DAYS: std::ops::Range<i64> = -719_528..2_932_897;

/// Takes `length` bytes from the start.
#[inline]
pub(crate) fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8], Mismatch> {
    bytes.split_off(..length).ok_or_else(cut_short)
}

/// Takes a fixed number of bytes from the start.
#[inline]
pub(crate) fn take_array<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], Mismatch> {
    let (first, rest) = bytes.split_first_chunk().ok_or_else(cut_short)?;
    *bytes = rest;
    Ok(*first)
}

#[inline]
pub(crate) fn read_varint(bytes: &mut &[u8]) -> Result<u64, Mismatch> {
    varint::take(bytes).map_err(|error| match error {
        VarintError::Incomplete => cut_short(),
        VarintError::TooWide => Mismatch::corrupt("a number has more than 64 bits"),
    })
}

/// Replaces the byte at this position by a count or a length of what follows it. Most need one byte, so the rest rarely
/// moves.
#[inline]
pub(crate) fn fill_varint(number: u64, at: usize, out: &mut Vec<u8>) {
    out[at] = number as u8;
    if number >= 0x80 {
        out[at] |= 0x80;
        let end = out.len();
        varint::put(out, number >> 7);
        let added = out.len() - end;
        out[at + 1..].rotate_right(added);
    }
}

#[inline]
pub(crate) fn read_zigzag(bytes: &mut &[u8]) -> Result<i64, Mismatch> {
    read_varint(bytes).map(varint::signed)
}

/// Ends an array or an object in which a comma follows each item.
#[inline]
pub(crate) fn close_list(bracket: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

/// Writes an integer or a finite number as JSON.
#[inline]
pub(crate) fn write_number(number: impl serde::Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, &number).expect("a number has a JSON form");
}

/// Writes an `f32` or an `f64` with the fewest digits that identify it. NaN and the infinities are strings.
#[inline]
pub(crate) fn write_float(number: impl Into<f64> + Copy + serde::Serialize, out: &mut Vec<u8>) {
    match number.into() {
        double if double.is_finite() => write_number(number, out),
        f64::INFINITY => out.extend_from_slice(br#""Infinity""#),
        f64::NEG_INFINITY => out.extend_from_slice(br#""-Infinity""#),
        _ => out.extend_from_slice(br#""NaN""#),
    }
}

/// Reads what [`write_float`] writes. None for other JSON, and for a number beyond the range of the type.
#[inline]
pub(crate) fn parse_float<F: FromStr + Into<f64> + Copy>(json: &str) -> Option<F> {
    match json {
        r#""NaN""# | r#""Infinity""# | r#""-Infinity""# => json.trim_matches('"').parse().ok(),
        _ => json.parse().ok().filter(|number: &F| (*number).into().is_finite()),
    }
}

/// Writes UTF-8 as a JSON string.
#[inline]
pub(crate) fn write_utf8(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    let text = str::from_utf8(bytes)
        .map_err(|_| Mismatch::new("a string is not UTF-8: the producer must write UTF-8, or use the type bytes"))?;
    json::write_string(text, out);
    Ok(())
}

/// Writes bytes as a JSON string in base64.
pub(crate) fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len() + 1;
    out.resize(start + bytes.len().div_ceil(3) * 4 + 1, b'"');
    STANDARD.encode_slice(bytes, &mut out[start..]).expect("the space was added");
}

/// Writes the JSON number for the bytes of a [decimal].
pub(crate) fn write_decimal(unscaled: &[u8], scale: i32, out: &mut Vec<u8>) -> Result<(), Mismatch> {
    decimal::write(unscaled, scale, out).map_err(|error| Mismatch::new(format!("a decimal {error}")))
}

/// The bytes of a [decimal] for a valid JSON number.
pub(crate) fn parse_decimal(number: &str, precision: u32, scale: i32) -> Result<Vec<u8>, Mismatch> {
    decimal::parse(number, precision, scale).map_err(|error| Mismatch::new(format!("{} {error}", shorten(number))))
}

/// The scale that a JSON number has as it is written, as in Java's `BigDecimal`. None for other JSON.
pub(crate) fn scale_of(json: &str) -> Option<i32> {
    if !matches!(json.as_bytes().first(), Some(b'-' | b'0'..=b'9')) {
        return None;
    }
    let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let fraction_digits = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i64);
    fraction_digits.checked_sub(exponent.parse().ok()?)?.try_into().ok()
}

/// Whether the day with this number since 1970 is in the years 0 to 9999.
#[inline]
pub(crate) fn is_in_calendar(days: i64) -> bool {
    CALENDAR_DAYS.contains(&days)
}

/// Writes a text like `2026-01-31`, without quotes, for a day that [is in the calendar](is_in_calendar).
pub(crate) fn write_date(days: i64, out: &mut Vec<u8>) {
    let date = Date::constant(1970, 1, 1).saturating_add(SignedDuration::from_secs(days * SECONDS_PER_DAY));
    write_padded(date.year() as u32, 4, out);
    out.push(b'-');
    write_padded(date.month() as u32, 2, out);
    out.push(b'-');
    write_padded(date.day() as u32, 2, out);
}

/// Writes a time like `12:00:05.250`, without quotes. `fraction` is the part of a second, with `digits` digits.
pub(crate) fn write_time(second_of_day: u32, fraction: u32, digits: u32, out: &mut Vec<u8>) {
    write_padded(second_of_day / 3_600, 2, out);
    out.push(b':');
    write_padded(second_of_day / 60 % 60, 2, out);
    out.push(b':');
    write_padded(second_of_day % 60, 2, out);
    write_fraction(fraction, digits, out);
}

/// Writes a point and `digits` digits; nothing if `digits` is 0.
#[inline]
pub(crate) fn write_fraction(fraction: u32, digits: u32, out: &mut Vec<u8>) {
    if digits > 0 {
        out.push(b'.');
        write_padded(fraction, digits, out);
    }
}

/// Writes the date, a `T` and the time for seconds since 1970, without quotes and without a zone.
pub(crate) fn write_date_time(seconds: i64, fraction: u32, digits: u32, out: &mut Vec<u8>) {
    write_date(seconds.div_euclid(SECONDS_PER_DAY), out);
    out.push(b'T');
    write_time(seconds.rem_euclid(SECONDS_PER_DAY) as u32, fraction, digits, out);
}

#[inline]
fn write_padded(mut number: u32, digits: u32, out: &mut Vec<u8>) {
    let mut text = [0; 9];
    let text = &mut text[..digits as usize];
    for digit in text.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
    out.extend_from_slice(text);
}

#[cold]
fn cut_short() -> Mismatch {
    Mismatch::corrupt("the bytes end before the value does")
}
