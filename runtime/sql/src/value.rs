//! The values of SQL, their order, and their JSON form. Not here: how they are read and converted (`cast`).

use std::borrow::Cow;
use std::cmp::Ordering;
use std::io::Write;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use levada_model::json;
use levada_model::{ExactTime, Number};
use rust_decimal::Decimal;

/// A value. Its text borrows from the record where it can.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value<'a> {
    /// No value.
    #[default]
    Null,
    Boolean(bool),
    /// An `INT` or a `BIGINT`.
    Int(i64),
    /// A `DOUBLE`. It is finite, because JSON has no other numbers.
    Double(f64),
    Decimal(Decimal),
    String(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    /// Days since 1970.
    Date(i32, KnownUnit),
    /// Milliseconds since midnight.
    Time(i32),
    /// Milliseconds since 1970.
    Timestamp(i64, KnownUnit),
    /// Valid JSON text, without space around it. JSON's `null` is [`Value::Null`].
    Json(Cow<'a, str>),
    Array(Arc<[Value<'a>]>),
    /// A `MAP`, sorted by its unique keys.
    Map(Members<'a>),
    /// A `STRUCT`, with all fields in the order of its type.
    Struct(Members<'a>),
}

/// The proof that the number of a time is in the unit of its type. Its constructor is private, so a user's number
/// becomes a time only through a [`TimeReading`](levada_model::TimeReading), which doubts a wrong unit. A time that is
/// computed from another one takes its proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownUnit(());

/// The entries of a map, or the fields of a struct.
pub type Members<'a> = Arc<[(Cow<'a, str>, Value<'a>)]>;

/// Why an expression has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// An argument is NULL. The result is NULL, and nothing is counted.
    Null,
    /// The result is NULL, and is counted with this cause.
    Invalid(&'static str),
    /// The value or the work is beyond a limit. The record fails.
    TooLarge,
}

impl Failure {
    /// A number does not fit its type.
    pub const OVERFLOW: Self = Self::Invalid("the number is out of range");
    /// A time has no date.
    pub(crate) const YEAR: Self = Self::Invalid("the year is not between 1 and 9999");

    /// The words for a message.
    pub fn cause(self) -> &'static str {
        match self {
            Self::Null => "it is NULL",
            Self::Invalid(cause) => cause,
            Self::TooLarge => "it is too large",
        }
    }
}

impl<'a> Value<'a> {
    /// The `DATE` 1970-01-01.
    pub(crate) const EPOCH_DATE: Self = Self::Date(0, KnownUnit(()));

    /// The `TIMESTAMP` of a time that was read.
    pub(crate) fn timestamp_of(time: ExactTime) -> Self {
        Self::Timestamp(time.ms.0, KnownUnit(()))
    }

    /// The `DATE` of a time that was read. None if its day has more than 32 bits.
    pub(crate) fn date_of(time: ExactTime) -> Option<Self> {
        Some(Self::Date(time.days().try_into().ok()?, KnownUnit(())))
    }

    /// The `TIMESTAMP` of a result of the clock, the calendar or a pattern. Clippy asks each caller for its reason.
    pub(crate) fn computed_timestamp(ms: i64) -> Self {
        Self::Timestamp(ms, KnownUnit(()))
    }

    /// A map. Of equal keys, the last one counts.
    pub fn map(mut entries: Vec<(Cow<'a, str>, Self)>) -> Self {
        entries.reverse();
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        entries.dedup_by(|a, b| a.0 == b.0);
        Self::Map(entries.into())
    }

    /// A `DOUBLE`.
    ///
    /// # Errors
    /// Unless the number is finite.
    pub fn double(number: f64) -> Result<Self, Failure> {
        match number {
            _ if number.is_finite() => Ok(Self::Double(number)),
            _ if number.is_nan() => Err(Failure::Invalid("the result is no number")),
            _ => Err(Failure::OVERFLOW),
        }
    }

    /// The value of valid JSON text, with the type `JSON`.
    pub(crate) fn json(text: &'a str) -> Self {
        if text == "null" { Self::Null } else { Self::Json(text.into()) }
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(crate) fn is_json_string(&self) -> bool {
        matches!(self, Self::Json(text) if text.starts_with('"'))
    }

    /// Borrows this value, without an allocation.
    #[inline]
    pub fn borrowed(&self) -> Value<'_> {
        match self {
            Self::String(text) => Value::String(Cow::Borrowed(text)),
            Self::Bytes(bytes) => Value::Bytes(Cow::Borrowed(bytes)),
            Self::Json(text) => Value::Json(Cow::Borrowed(text)),
            // The call of `clone` would cost more than these.
            Self::Null => Value::Null,
            Self::Int(number) => Value::Int(*number),
            other => other.clone(),
        }
    }

    /// Converts this value into an owned one, independent of its record.
    pub fn into_owned(self) -> Value<'static> {
        match self {
            Self::Null => Value::Null,
            Self::Boolean(truth) => Value::Boolean(truth),
            Self::Int(number) => Value::Int(number),
            Self::Double(number) => Value::Double(number),
            Self::Decimal(number) => Value::Decimal(number),
            Self::String(text) => Value::String(text.into_owned().into()),
            Self::Bytes(bytes) => Value::Bytes(bytes.into_owned().into()),
            Self::Date(days, unit) => Value::Date(days, unit),
            Self::Time(ms) => Value::Time(ms),
            Self::Timestamp(ms, unit) => Value::Timestamp(ms, unit),
            Self::Json(text) => Value::Json(text.into_owned().into()),
            Self::Array(values) => Value::Array(values.iter().map(|value| value.borrowed().into_owned()).collect()),
            Self::Map(members) => Value::Map(owned_members(&members)),
            Self::Struct(members) => Value::Struct(owned_members(&members)),
        }
    }

    /// Estimates the value's size. A scalar counts as 8 bytes, and so does an empty string in a list.
    #[inline]
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::String(text) | Self::Json(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Array(values) => elements_bytes(values),
            Self::Map(members) | Self::Struct(members) => members_bytes(members),
            _ => 8,
        }
    }

    /// A JSON scalar as a `BOOLEAN`, a `STRING`, or the narrowest number. Other values stay as they are.
    #[must_use]
    pub fn plain(self) -> Self {
        match self {
            Self::Json(Cow::Borrowed(text)) => plain_json(text),
            Self::Json(Cow::Owned(text)) => plain_json(&text).into_owned(),
            other => other,
        }
    }

    /// The order of all values, with NULL last. Numbers compare by value, whatever their types. JSON compares as what
    /// it contains; of different kinds, booleans come first, then numbers, strings, arrays and objects.
    pub fn compare(&self, other: &Value<'_>) -> Ordering {
        match (self, other) {
            (Self::Int(a), Value::Int(b)) | (Self::Timestamp(a, _), Value::Timestamp(b, _)) => a.cmp(b),
            (Self::String(a), Value::String(b)) => a.cmp(b),
            (Self::Double(a), Value::Double(b)) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
            (Self::Json(a), _) => open_json(a).compare(other),
            (_, Value::Json(b)) => self.compare(&open_json(b)),
            (Self::Boolean(a), Value::Boolean(b)) => a.cmp(b),
            (Self::Bytes(a), Value::Bytes(b)) => a.cmp(b),
            (Self::Date(a, _), Value::Date(b, _)) | (Self::Time(a), Value::Time(b)) => a.cmp(b),
            (Self::Decimal(a), Value::Decimal(b)) => a.cmp(b),
            (Self::Decimal(a), Value::Int(b)) => a.cmp(&Decimal::from(*b)),
            (Self::Decimal(a), Value::Double(b)) => {
                // Many decimals have the same nearest double. Only one of them equals it, or the order would have
                // cycles.
                let order = Self::Double(decimal_to_double(*a)).compare(other);
                order.then_with(|| double_to_decimal(*b).map_or(0.0_f64.total_cmp(b), |b| a.cmp(&b)))
            }
            (Self::Int(a), Value::Double(b)) => {
                // The conversion saturates, which does not change the order.
                i128::from(*a).cmp(&(*b as i128)).then(0.0.partial_cmp(&b.fract()).unwrap_or(Ordering::Equal))
            }
            (Self::Int(_) | Self::Double(_), Value::Int(_) | Value::Decimal(_)) => other.compare(self).reverse(),
            _ => self.compare_containers(other, |a, b| a.compare(b)),
        }
    }

    /// Compares two arrays, maps or structs by their elements, and any other two values by their kinds.
    pub(crate) fn compare_containers(
        &self,
        other: &Value<'_>,
        compare: fn(&Value<'_>, &Value<'_>) -> Ordering,
    ) -> Ordering {
        match (self, other) {
            (Self::Array(a), Value::Array(b)) => {
                let mut orders = a.iter().zip(b.iter()).map(|(a, b)| compare(a, b));
                orders.find(|order| order.is_ne()).unwrap_or(a.len().cmp(&b.len()))
            }
            (Self::Map(a), Value::Map(b)) | (Self::Struct(a), Value::Struct(b)) => {
                let mut orders = a.iter().zip(b.iter()).map(|(a, b)| a.0.cmp(&b.0).then_with(|| compare(&a.1, &b.1)));
                orders.find(|order| order.is_ne()).unwrap_or(a.len().cmp(&b.len()))
            }
            _ => self.kind().cmp(&other.kind()),
        }
    }

    /// The order for sorting values of one type. It is that of [`compare`](Self::compare), but a number in a JSON
    /// string stands among the numbers, as it counts in a sum. The same values are equal in both. Stored states are in
    /// this order, so it must not change.
    pub fn sort_order(&self, other: &Value<'_>) -> Ordering {
        match (self, other) {
            (Self::Json(a), Value::Json(b)) if a.starts_with('"') || b.starts_with('"') => {
                match (self.borrowed().number(), other.borrowed().number()) {
                    (Err(_), Err(_)) => self.compare(other),
                    (a, b) => a
                        .as_ref()
                        .unwrap_or(self)
                        .compare(b.as_ref().unwrap_or(other))
                        .then_with(|| self.compare(other)),
                }
            }
            (Self::Struct(a), Value::Struct(b)) => {
                let mut orders = a.iter().zip(b.iter()).map(|(a, b)| a.1.sort_order(&b.1));
                orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
            }
            _ => self.compare(other),
        }
    }

    /// Values of one kind can be compared. The number is the kind's place in the order.
    pub(crate) fn kind(&self) -> u8 {
        match self {
            Self::Boolean(_) => 0,
            Self::Int(_) | Self::Double(_) | Self::Decimal(_) => 1,
            Self::String(_) => 2,
            Self::Array(_) => 3,
            Self::Map(_) => 4,
            Self::Struct(_) => 5,
            Self::Bytes(_) => 6,
            Self::Date(..) => 7,
            Self::Time(_) => 8,
            Self::Timestamp(..) => 9,
            Self::Null => 10,
            Self::Json(text) => match text.as_bytes().first() {
                Some(b't' | b'f') => 0,
                Some(b'"') => 2,
                Some(b'[') => 3,
                Some(b'{') => 4,
                _ => 1,
            },
        }
    }

    /// Writes its JSON form, on one line: times in milliseconds, dates in days, bytes in base64.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        self.write(false, out);
    }

    /// Writes canonical JSON, in which equal values give equal bytes: `1`, `1.0` and `1e0`; strings with different
    /// escapes; objects in any order.
    pub fn write_key(&self, out: &mut Vec<u8>) {
        self.write(true, out);
    }

    /// Returns the value as JSON.
    pub fn to_json(&self) -> String {
        let mut out = Vec::new();
        self.write_json(&mut out);
        String::from_utf8(out).expect("JSON is UTF-8")
    }

    fn write(&self, is_key: bool, out: &mut Vec<u8>) {
        let written = match self {
            Self::Null => out.write_all(b"null"),
            Self::Boolean(truth) => out.write_all(if *truth { b"true" } else { b"false" }),
            Self::Int(number) | Self::Timestamp(number, _) => return write_int(*number, out),
            Self::Date(number, _) | Self::Time(number) => return write_int(i64::from(*number), out),
            Self::Double(number) => match is_key.then(|| double_to_decimal(*number)).flatten() {
                Some(exact) if decimal_to_double(exact) == *number => return write_decimal(exact.normalize(), out),
                _ => serde_json::to_writer(out, number).map_err(Into::into),
            },
            Self::Decimal(number) if is_key => return write_decimal(number.normalize(), out),
            Self::Decimal(number) => return write_decimal(*number, out),
            Self::String(text) => return json::write_string(text, out),
            Self::Bytes(bytes) => return json::write_string(&BASE64_STANDARD.encode(bytes), out),
            // An id of 30 digits keeps them all.
            Self::Json(text) if is_key && !is_long_integer(text) => return open_json(text).write(true, out),
            Self::Json(text) => return json::write_compact(text, out),
            Self::Array(values) => return write_array(values.iter(), is_key, out),
            Self::Map(members) | Self::Struct(members) => {
                let members = members.iter().map(|(name, value)| (&**name, value));
                return write_object(members, out, |value, out| value.write(is_key, out));
            }
        };
        written.expect("a vector takes all bytes");
    }
}

/// Writes the array of these values, as [`Value::write_key`] or [`Value::write_json`] does.
pub(crate) fn write_array<'a>(values: impl Iterator<Item = &'a Value<'a>>, is_key: bool, out: &mut Vec<u8>) {
    write_list(values, out, |value, out| value.write(is_key, out));
}

/// Writes a JSON array. `write` writes one element.
pub(crate) fn write_list<T>(elements: impl Iterator<Item = T>, out: &mut Vec<u8>, write: impl Fn(T, &mut Vec<u8>)) {
    out.push(b'[');
    for (index, element) in elements.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(element, out);
    }
    out.push(b']');
}

/// Writes a JSON object. `write` writes the value of one field.
pub(crate) fn write_object<'a, T>(
    fields: impl Iterator<Item = (&'a str, T)>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    out.push(b'{');
    for (index, (name, value)) in fields.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        json::write_string(name, out);
        out.push(b':');
        write(value, out);
    }
    out.push(b'}');
}

/// The narrowest number for a decimal text, such as `-7`, `+007`, `.5` or `1e3`. One beyond all doubles is the largest
/// of them.
pub(crate) fn parse_number(text: &str) -> Option<Value<'static>> {
    if let Ok(number) = text.parse() {
        return Some(Value::Int(number));
    }
    // The library of decimals also reads `1_000`.
    if !text.contains('_')
        && let Ok(number) = Decimal::from_str_exact(text)
    {
        return Some(Value::Decimal(number));
    }
    Number::parse(text).map(|number| Value::Double(number.to_double().clamp(f64::MIN, f64::MAX)))
}

/// The nearest double. The library's own conversion can miss it.
pub(crate) fn decimal_to_double(number: Decimal) -> f64 {
    match i64::try_from(number.mantissa()) {
        // Both are exact, so the division rounds once.
        Ok(digits) if digits.unsigned_abs() < 1 << 53 && number.scale() <= 18 => {
            digits as f64 / 10_i64.pow(number.scale()) as f64
        }
        _ => number.to_string().parse().expect("a decimal is a number"),
    }
}

/// A whole number exactly, and another one with its shortest digits: 2.675 stays as it is written. None if it is too
/// large.
pub(crate) fn double_to_decimal(number: f64) -> Option<Decimal> {
    match number.fract() == 0.0 {
        true => Decimal::try_from_i128_with_scale(number as i128, 0).ok(),
        false => number.to_string().parse().ok(),
    }
}

/// Sums the sizes of the elements. It is not inlined, so that [`Value::size_bytes`] has no recursion and can be.
#[inline(never)]
fn elements_bytes(values: &[Value<'_>]) -> usize {
    values.iter().map(|value| value.size_bytes().max(8)).sum()
}

#[inline(never)]
fn members_bytes(members: &Members<'_>) -> usize {
    members.iter().map(|(name, value)| name.len() + value.size_bytes().max(8)).sum()
}

fn write_int(number: i64, out: &mut Vec<u8>) {
    serde_json::to_writer(out, &number).expect("a number has a JSON form");
}

/// The library's `Display` divides all 96 bits for each digit.
fn write_decimal(number: Decimal, out: &mut Vec<u8>) {
    if number.mantissa() < 0 {
        out.push(b'-');
    }
    let start = out.len();
    let scale = number.scale() as usize;
    serde_json::to_writer(&mut *out, &number.mantissa().unsigned_abs()).expect("a number has a JSON form");
    while out.len() - start <= scale {
        out.insert(start, b'0');
    }
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
}

fn is_long_integer(json: &str) -> bool {
    json.len() > 28 && json.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-'))
}

fn plain_json(text: &str) -> Value<'_> {
    match text.as_bytes().first() {
        Some(b'"') => json::string(text).map_or(Value::Null, Value::String),
        Some(b'[' | b'{') => Value::Json(text.into()),
        Some(first @ (b't' | b'f')) => Value::Boolean(*first == b't'),
        _ => parse_number(text).unwrap_or_default(),
    }
}

/// Whether a string is the JSON of an object or an array.
pub(crate) fn spells_container(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && json::check(text.as_bytes()).is_ok()
}

/// JSON text as a value of another type. The values in an array or an object stay JSON.
pub(crate) fn open_json(text: &str) -> Value<'_> {
    match text.as_bytes().first() {
        Some(b'[') => Value::Array(json::elements(text).map(Value::json).collect()),
        Some(b'{') => Value::map(json::members(text).map(|(name, value)| (name, Value::json(value))).collect()),
        _ => plain_json(text),
    }
}

fn owned_members(members: &Members<'_>) -> Members<'static> {
    members.iter().map(|(name, value)| (name.to_string().into(), value.borrowed().into_owned())).collect()
}
