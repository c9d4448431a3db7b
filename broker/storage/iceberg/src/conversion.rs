//! The JSON of a member as the type of its column. The readers are those of SQL, so a value has the same meaning in
//! both.
//!
//! A conversion also says whether it is *exact*: whether the column has all that the text has.

use std::borrow::Cow;
use std::io::Write as _;

use levada_model::json::{self, Member};
use levada_model::{
    Counting, ExactTime, IntegerError, Number, TimeDoubt, TimeReading, decimal, parse_boolean, parse_integer,
};
use parquet::basic::Type as Physical;

use crate::column::{Cell, Column};
use crate::schema::{Decimal, Field, FieldType};

/// The number of decimal digits that a double always preserves.
const DOUBLE_DIGITS: usize = f64::DIGITS as usize;

/// Gives `visit` each member of a record's value, up to the first error.
pub(crate) fn scan_object<'a>(value: &'a [u8], visit: &mut dyn FnMut(Member<'a>)) -> Result<&'a str, String> {
    match json::scan(value, visit) {
        Ok(text) if text.starts_with('{') => Ok(text),
        Ok(_) => Err("the value is not a JSON object".to_owned()),
        Err(error) => Err(format!("the value is not JSON: {error}")),
    }
}

/// Adds the cell for a member that is not null, and returns whether it is exact. An error says what is wrong with the
/// member; its cell is then null, unless it is a time that only looks wrong.
pub(crate) fn push_member(field: &Field, member: &str, is_decoded: bool, column: &mut Column) -> Result<bool, String> {
    if field.is_json() {
        column.push(Cell::Bytes(member.as_bytes()));
        return Ok(true);
    }
    let text = text_of(member);
    let trimmed = text.trim();
    let mut doubt = None;
    let unscaled_bytes;
    let converted = match field.kind {
        // Half of a surrogate pair has become U+FFFD.
        FieldType::String | FieldType::Binary => Ok((Cell::Bytes(text.as_bytes()), !has_replacement(&text))),
        FieldType::Boolean => {
            parse_boolean(trimmed).map(|boolean| (Cell::Boolean(boolean), true)).ok_or("expected true or false".into())
        }
        FieldType::Int | FieldType::Long => integer(trimmed).map(|number| (Cell::Integer(number), !is_padded(trimmed))),
        // Only a schema makes these words numbers.
        FieldType::Double if is_decoded && let Some(number) = non_finite(trimmed) => Ok((Cell::Double(number), true)),
        FieldType::Double => {
            double(trimmed).map(|(number, is_exact)| (Cell::Double(number), is_exact && !is_padded(trimmed)))
        }
        FieldType::Decimal(decimal) => match unscaled(trimmed, decimal) {
            Ok(number) if field.kind.physical() == Physical::FIXED_LEN_BYTE_ARRAY => {
                unscaled_bytes = number.to_be_bytes();
                Ok((Cell::Bytes(&unscaled_bytes[size_of::<i128>() - decimal.size_bytes()..]), !is_padded(trimmed)))
            }
            number => number.map(|number| (Cell::Integer(number as i64), !is_padded(trimmed))),
        },
        FieldType::Timestamptz => time(trimmed, &mut doubt).map(|(us, is_exact)| (Cell::Integer(us), is_exact)),
        FieldType::Date => date(trimmed, &mut doubt).map(|(days, is_exact)| (Cell::Integer(days), is_exact)),
    };
    column.push(converted.as_ref().map_or(Cell::Null, |(cell, _)| *cell));
    if let Some(doubt) = doubt {
        return Err(format!(
            "it is read as milliseconds, but looks like {}; write milliseconds or an ISO date",
            doubt.name()
        ));
    }
    converted.map(|(_, is_exact)| is_exact)
}

/// Parses a double, and returns whether it is exact: whether its shortest form has the same digits.
pub(crate) fn double(text: &str) -> Result<(f64, bool), String> {
    let value = Number::parse(text).ok_or("expected a number")?.to_double();
    if !value.is_finite() {
        return Err("expected a number that fits a double".to_owned());
    }
    if text.len() <= DOUBLE_DIGITS && value.is_normal() {
        return Ok((value, true));
    }
    let mut shortest = [b'e'; 32];
    write!(&mut shortest[..], "{value:e}").expect("a double has at most 24 characters");
    Ok((value, significant_digits(text.as_bytes()).eq(significant_digits(&shortest))))
}

/// The number times ten to the power of the scale. It fails if the decimal cannot hold the number exactly.
fn unscaled(text: &str, Decimal { precision, scale }: Decimal) -> Result<i128, String> {
    Number::parse(text).ok_or("expected a number")?;
    let bytes = decimal::parse(text.trim_prefix('+'), precision.into(), scale.into());
    let bytes = bytes.map_err(|error| format!("it {error}"))?;
    let sign = -i128::from(bytes[0] >= 0x80);
    Ok(bytes.iter().fold(sign, |number, byte| number << 8 | i128::from(*byte)))
}

/// The microseconds since 1970 of a date, or of a number of milliseconds.
pub(crate) fn time(text: &str, doubt: &mut Option<TimeDoubt>) -> Result<(i64, bool), String> {
    let ExactTime { ms, rest_ns, .. } = read_time(text, Counting::Assumed, doubt)?;
    Ok((ms.0 * 1_000 + i64::from(rest_ns / 1_000), rest_ns.is_multiple_of(1_000)))
}

/// The days since 1970. It is exact if the text has no time of day.
fn date(text: &str, doubt: &mut Option<TimeDoubt>) -> Result<(i64, bool), String> {
    Ok((read_time(text, Counting::DateColumn, doubt)?.days(), text.len() <= "2026-01-31".len()))
}

fn read_time(text: &str, counting: Counting, doubt: &mut Option<TimeDoubt>) -> Result<ExactTime, String> {
    const YEARS: &str = "expected a time in the years 1 to 9999";
    let reading = TimeReading::of(text, counting).map_err(|error| match counting {
        Counting::Assumed if Number::parse(text).is_some() => YEARS.to_owned(),
        _ => error.cause.to_string(),
    })?;
    let time = reading.or_warn(|found| *doubt = Some(found));
    if time.ms.is_in_calendar() { Ok(time) } else { Err(YEARS.to_owned()) }
}

fn non_finite(text: &str) -> Option<f64> {
    if matches!(text, "NaN" | "Infinity" | "-Infinity") { text.parse().ok() } else { None }
}

fn integer(text: &str) -> Result<i64, String> {
    parse_integer(text).map_err(|error| match error {
        IntegerError::NotWhole => "expected a whole number".to_owned(),
        IntegerError::Overflow => "expected a whole number of 64 bits".to_owned(),
    })
}

/// The text of a string, and the JSON of another value without its spaces.
fn text_of(member: &str) -> Cow<'_, str> {
    if !member.starts_with(['{', '[']) {
        return json::string(member).unwrap_or(member.into());
    }
    let mut compact = Vec::new();
    json::write_compact(member, &mut compact);
    String::from_utf8(compact).expect("it only lacks spaces").into()
}

#[expect(clippy::ptr_arg, reason = "only a text that had escapes is owned")]
fn has_replacement(text: &Cow<'_, str>) -> bool {
    matches!(text, Cow::Owned(text) if text.contains(char::REPLACEMENT_CHARACTER))
}

/// Whether a number in quotes begins like a postcode or a phone number, with a character that its value lacks.
fn is_padded(number: &str) -> bool {
    matches!(number.as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..])
}

/// The digits of a number before its exponent, without the zeros at both ends.
fn significant_digits(number: &[u8]) -> impl Iterator<Item = &u8> {
    let digits = number.split(|byte| matches!(byte, b'e' | b'E')).next().unwrap_or_default();
    let end = digits.iter().rposition(|byte| matches!(byte, b'1'..=b'9')).map_or(0, |last| last + 1);
    digits[..end].iter().filter(|byte| byte.is_ascii_digit()).skip_while(|digit| **digit == b'0')
}
