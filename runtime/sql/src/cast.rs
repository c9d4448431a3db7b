//! Conversions of values: `CAST`, and how JSON and text become values of a type.
//!
//! Reading never guesses: `2.5` in a record is no `INT`. Only `CAST` cuts a fraction off.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jiff::civil::Time;
use levada_model::json;
use levada_model::json::Choice;
use levada_model::{IntegerError, Number, Timestamp, parse_base64, parse_boolean, parse_integer};
use rust_decimal::prelude::ToPrimitive;
use rust_decimal::{Decimal, RoundingStrategy};

use crate::calendar::DAY_MS;
use crate::embedded::open_string;
use crate::limits::SQL_RECORD_WORK_BYTES_MAX;
use crate::time_units::{Doubts, NO_DATE, NO_TIMESTAMP};
use crate::types::Type;
use crate::value::{Failure, Value, decimal_to_double, double_to_decimal, parse_number};

const NO_NUMBER: Failure = Failure::Invalid("expected a number");
/// The failure for a decimal that has come without its schema.
const UNREAD_DECIMAL: Failure = Failure::Invalid(
    "expected a number; for a decimal of Debezium, read payload from messages with their schema, or set the connector's \
     decimal.handling.mode to string",
);
const TIME_AS_NUMBER: Failure = Failure::Invalid("expected a number; for a time, write CAST(… AS TIMESTAMP)");
/// Longest base64 of a decimal with 38 digits.
const DECIMAL_CHARS_MAX: usize = 24;

impl<'a> Value<'a> {
    /// The value of valid JSON text, which has no space around it.
    ///
    /// # Errors
    /// If it does not fit the type, or has a number for a time that is probably in another unit.
    pub fn from_json(text: &'a str, ty: &Type) -> Result<Self, Failure> {
        Self::read_json(text, ty, &mut Doubts::Rejected)
    }

    /// Reads JSON that can have times as a value of this type.
    #[inline]
    pub(crate) fn read_json(text: &'a str, ty: &Type, doubts: &mut Doubts<'_>) -> Result<Self, Failure> {
        match (text.as_bytes().first(), ty) {
            (Some(b'n'), _) => Ok(Self::Null),
            (_, Type::Json) => Ok(Self::Json(text.into())),
            // Most numbers of records are plain integers.
            (_, Type::Int | Type::BigInt) if let Ok(number) = text.parse() => fit_int(number, ty),
            (Some(b'"'), Type::String) => Ok(json::string(text).map_or(Self::Null, Self::String)),
            _ => Self::convert_json(text, ty, doubts),
        }
    }

    /// The other cases of [`read_json`](Self::read_json). It is not inlined, so that the usual ones need few registers.
    #[inline(never)]
    fn convert_json(text: &'a str, ty: &Type, doubts: &mut Doubts<'_>) -> Result<Self, Failure> {
        match (text.as_bytes().first(), ty) {
            (Some(b'"'), _) if !ty.is_nested() => Self::read_text(json::string(text).unwrap_or_default(), ty, doubts),
            (Some(b'"'), _) => {
                Value::read_json(&open_string(text).ok_or(expected(ty))?, ty, doubts).map(Value::into_owned)
            }
            (Some(b'['), Type::Array(ty)) => {
                let mut size = Size::default();
                let values = json::elements(text).map(|element| size.add(Self::read_json(element, ty, doubts)?));
                values.collect::<Result<_, _>>().map(Self::Array)
            }
            (Some(b'{'), Type::Map(ty)) => {
                let mut size = Size::default();
                let entries =
                    json::members(text).map(|(key, value)| Ok((key, size.add(Self::read_json(value, ty, doubts)?)?)));
                entries.collect::<Result<_, _>>().map(Self::map)
            }
            (Some(b'{'), Type::Struct(fields)) => to_struct(
                &json::members(text).map(|(name, value)| (name, Self::json(value))).collect::<Vec<_>>(),
                fields,
                false,
                doubts,
            ),
            (Some(b'[' | b'{'), Type::String) => Ok(Self::String(Self::Json(text.into()).to_json().into())),
            (Some(b'-' | b'0'..=b'9' | b't' | b'f'), _) if !ty.is_nested() && *ty != Type::Bytes => {
                Self::read_text(text.into(), ty, doubts)
            }
            _ => Err(mismatch(text, ty)),
        }
    }

    /// The value of a text: a field of CSV, a key, a JSON string.
    pub(crate) fn read_text(text: Cow<'a, str>, ty: &Type, doubts: &mut Doubts<'_>) -> Result<Self, Failure> {
        if *ty == Type::String {
            return Ok(Self::String(text));
        }
        let text = text.trim();
        doubts.warn_of_lost_digits(text, ty);
        let value = match ty {
            Type::Boolean => parse_boolean(text).map(Self::Boolean),
            Type::Int | Type::BigInt => match parse_integer(text) {
                Ok(number) => return fit_int(number, ty),
                Err(IntegerError::Overflow) => return Err(Failure::OVERFLOW),
                Err(IntegerError::NotWhole) => None,
            },
            Type::Double => Number::parse(text).map(|number| Self::double(number.to_double())).transpose()?,
            Type::Decimal { precision, scale }
                if !text.contains('_')
                    && let Ok(number) = Decimal::from_str_exact(text) =>
            {
                return fit_decimal(number, *precision, *scale);
            }
            Type::Decimal { precision, scale } if let Some(number) = cut_fraction(text, *scale) => {
                return fit_decimal(number, *precision, *scale);
            }
            Type::Decimal { .. } => parse_number(text).map(|number| number.cast(ty)).transpose()?,
            Type::Bytes => parse_base64(text).map(|bytes| Self::Bytes(bytes.into())),
            Type::Timestamp | Type::Date => Some(doubts.time_of_text(text, ty)?),
            Type::Time => parse_time_of_day(text).map(Self::Time),
            Type::Json | Type::Array(_) | Type::Map(_) | Type::Struct(_) => {
                let value = json::check(text.as_bytes()).ok().map(|json| Value::read_json(json, ty, doubts));
                value.transpose()?.map(Value::into_owned)
            }
            _ => None,
        };
        value.ok_or_else(|| mismatch(text, ty))
    }

    /// A number, also one in JSON or in a JSON string. NULL stays NULL.
    ///
    /// # Errors
    /// If it is something else.
    pub fn number(self) -> Result<Self, Failure> {
        match self {
            Self::Json(text) if let Ok(number) = text.parse() => Ok(Self::Int(number)),
            Self::Json(text) => match parse_number(json::string(&text).as_deref().map_or(&*text, str::trim)) {
                Some(Value::Double(number)) if number.abs() == f64::MAX => Err(Failure::OVERFLOW),
                number => number.ok_or_else(|| mismatch(text.trim_matches('"'), &Type::Double)),
            },
            Self::Null | Self::Int(_) | Self::Decimal(_) | Self::Double(_) => Ok(self),
            _ => Err(NO_NUMBER),
        }
    }

    /// The result of `CAST`. An integer loses the fraction, and a `DECIMAL` is rounded half up. A text becomes a JSON
    /// string.
    ///
    /// # Errors
    /// If the value does not fit the type, or has a number for a time that is probably in another unit.
    pub fn cast(self, to: &Type) -> Result<Self, Failure> {
        self.change_type(to, true, &mut Doubts::Rejected)
    }

    /// The conversion where no `CAST` is written: JSON must fit the type.
    pub(crate) fn convert(self, to: &Type) -> Result<Self, Failure> {
        self.change_type(to, false, &mut Doubts::Rejected)
    }

    /// [`cast`](Self::cast) or [`convert`](Self::convert), for a value whose numbers can become times.
    pub(crate) fn change_type(self, to: &Type, is_cast: bool, doubts: &mut Doubts<'_>) -> Result<Self, Failure> {
        let mut size = Size::default();
        Ok(match (self, to) {
            (Self::Null, _) => Self::Null,
            (value @ Self::Json(_), Type::Json) => value,
            (value, Type::Json) => {
                let text = value.to_json();
                // A lambda could nest its result without a limit.
                if text.starts_with(['[', '{']) && json::check(text.as_bytes()).is_err() {
                    return Err(Failure::TooLarge);
                }
                Self::Json(text.into())
            }
            (value @ Self::Json(_), Type::Int | Type::BigInt) if is_cast => value.number()?.cast(to)?,
            (Self::String(text), Type::Int | Type::BigInt) => {
                parse_number(text.trim()).ok_or_else(|| mismatch(&text, &Type::Double))?.cast(to)?
            }
            (Self::Json(Cow::Borrowed(text)), _) => Self::read_json(text, to, doubts)?,
            (Self::Json(Cow::Owned(text)), _) => Value::read_json(&text, to, doubts)?.into_owned(),
            (Self::String(text), _) => Self::read_text(text, to, doubts)?,
            (value, Type::String) => Self::String(value.to_text()?),
            (Self::Int(number) | Self::Timestamp(number, _), Type::Int | Type::BigInt) => fit_int(number, to)?,
            (Self::Decimal(number), Type::Int | Type::BigInt) => {
                fit_int(number.to_i64().ok_or(Failure::OVERFLOW)?, to)?
            }
            (Self::Double(number), Type::Int | Type::BigInt) => {
                fit_int(i64::try_from(number as i128).map_err(|_| Failure::OVERFLOW)?, to)?
            }
            (Self::Int(number), Type::Double) => Self::Double(number as f64),
            (Self::Decimal(number), Type::Double) => Self::Double(decimal_to_double(number)),
            (Self::Int(number), Type::Decimal { precision, scale }) => fit_decimal(number.into(), *precision, *scale)?,
            (Self::Decimal(number), Type::Decimal { precision, scale }) => fit_decimal(number, *precision, *scale)?,
            (Self::Double(number), Type::Decimal { precision, scale }) => {
                fit_decimal(double_to_decimal(number).ok_or(Failure::OVERFLOW)?, *precision, *scale)?
            }
            (Self::Boolean(truth), Type::Int | Type::BigInt) => Self::Int(truth.into()),
            (Self::Int(number), Type::Date | Type::Timestamp) => doubts.time_of_integer(number, to)?,
            (Self::Int(ms), Type::Time) => Self::read_text(ms.to_string().into(), to, doubts)?,
            (Self::Date(days, unit), Type::Timestamp) => Self::Timestamp(i64::from(days) * DAY_MS, unit),
            (Self::Timestamp(ms, unit), Type::Date) => {
                Self::Date(ms.div_euclid(DAY_MS).try_into().map_err(|_| Failure::YEAR)?, unit)
            }
            (Self::Timestamp(ms, _), Type::Time) => Self::Time(ms.rem_euclid(DAY_MS) as i32),
            (Self::Array(values), Type::Array(ty)) => Self::Array(
                values
                    .iter()
                    .map(|value| size.add(value.clone().change_type(ty, is_cast, doubts)?))
                    .collect::<Result<_, _>>()?,
            ),
            (Self::Map(entries), Type::Map(ty)) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| Ok((key.clone(), size.add(value.clone().change_type(ty, is_cast, doubts)?)?)));
                Self::Map(entries.collect::<Result<_, _>>()?)
            }
            (Self::Struct(members), Type::Struct(fields)) => to_struct(&members, fields, is_cast, doubts)?,
            (value @ Self::Boolean(_), Type::Boolean)
            | (value @ Self::Double(_), Type::Double)
            | (value @ Self::Bytes(_), Type::Bytes)
            | (value @ Self::Date(..), Type::Date)
            | (value @ Self::Time(_), Type::Time)
            | (value @ Self::Timestamp(..), Type::Timestamp) => value,
            _ => return Err(expected(to)),
        })
    }

    /// The text form of a value that is no text: ISO 8601 in UTC for times, base64 for bytes, and otherwise JSON.
    fn to_text(&self) -> Result<Cow<'static, str>, Failure> {
        let ms = match *self {
            Self::Timestamp(ms, _) => ms,
            Self::Date(days, _) => i64::from(days) * DAY_MS,
            Self::Time(ms) => ms.into(),
            Self::Bytes(ref bytes) => return Ok(BASE64_STANDARD.encode(bytes).into()),
            _ => return Ok(self.to_json().into()),
        };
        let iso = Timestamp(ms).to_iso();
        let text = iso.strip_suffix('Z').ok_or(Failure::YEAR)?;
        let part = match (self, text.split_once('T')) {
            (Self::Date(..), Some((day, _))) => day,
            (Self::Time(_), Some((_, time))) => time.trim_end_matches(".000"),
            _ => text,
        };
        Ok(part.to_owned().into())
    }
}

/// The size of a list while it is converted. It can far exceed that of its source, because even `{}` gets all fields of
/// a struct.
#[derive(Default)]
struct Size(usize);

impl Size {
    fn add<'a>(&mut self, value: Value<'a>) -> Result<Value<'a>, Failure> {
        self.0 += value.size_bytes();
        if self.0 > SQL_RECORD_WORK_BYTES_MAX { Err(Failure::TooLarge) } else { Ok(value) }
    }
}

/// The failure for a value that is not of this type.
pub(crate) fn expected(ty: &Type) -> Failure {
    Failure::Invalid(match ty {
        Type::Null => "expected NULL",
        Type::Boolean => "expected true or false",
        Type::Int | Type::BigInt => "expected a whole number",
        Type::Double | Type::Decimal { .. } => return NO_NUMBER,
        Type::String => "expected UTF-8 text",
        Type::Bytes => "expected base64",
        Type::Date => NO_DATE,
        Type::Time => "expected a time like 12:30:00, or milliseconds since midnight",
        Type::Timestamp => NO_TIMESTAMP,
        Type::Json => "expected JSON",
        Type::Array(_) => "expected an array",
        Type::Map(_) | Type::Struct(_) => "expected an object",
    })
}

/// The failure for a text that is not of this type.
#[cold]
fn mismatch(text: &str, ty: &Type) -> Failure {
    match ty.is_number() {
        true if looks_like_decimal(text) => UNREAD_DECIMAL,
        true if text.contains([':', '-']) && levada_model::parse_date(text).is_ok() => TIME_AS_NUMBER,
        _ => expected(ty),
    }
}

/// Whether a text or an object that is no number is probably a decimal of Kafka Connect. Words are base64 too, but
/// their letters after the first one have one case.
fn looks_like_decimal(text: &str) -> bool {
    if text.starts_with(r#"{"scale":"#) {
        return true;
    }
    let is_base64 = text.len() <= DECIMAL_CHARS_MAX && text.len().is_multiple_of(4) && parse_base64(text).is_some();
    let has_both_cases = text.bytes().skip(1).any(|byte| byte.is_ascii_uppercase())
        && text.bytes().any(|byte| byte.is_ascii_lowercase());
    is_base64 && (text.ends_with('=') || has_both_cases)
}

fn to_struct<'a>(
    members: &[(Cow<'a, str>, Value<'a>)],
    fields: &[(String, Type)],
    is_cast: bool,
    doubts: &mut Doubts<'_>,
) -> Result<Value<'a>, Failure> {
    let mut size = Size::default();
    let values = fields.iter().map(|(name, ty)| {
        let choice = Choice::among(members.iter().map(|member| (Cow::Borrowed(&*member.0), member)), name, false);
        let member = choice.get().map_err(Failure::Invalid)?;
        let value = member
            .map_or(Ok(Value::Null), |member| member.1.clone().change_type(ty, is_cast, &mut doubts.within(name)))?;
        let same_name = member.filter(|member| member.0 == **name).map(|member| member.0.clone());
        Ok((same_name.unwrap_or_else(|| name.clone().into()), size.add(value)?))
    });
    values.collect::<Result<Arc<_>, _>>().map(Value::Struct)
}

fn parse_time_of_day(text: &str) -> Option<i32> {
    let ms = match text.parse::<i64>() {
        Ok(ms) => ms,
        // Debezium writes a time with a zone in UTC.
        Err(_) => text.trim_end_matches('Z').parse::<Time>().ok()?.duration_since(Time::midnight()).as_millis() as i64,
    };
    (0..DAY_MS).contains(&ms).then_some(ms as i32)
}

fn fit_int(number: i64, ty: &Type) -> Result<Value<'static>, Failure> {
    if matches!(ty, Type::Int) && i32::try_from(number).is_err() {
        Err(Failure::OVERFLOW)
    } else {
        Ok(Value::Int(number))
    }
}

/// A plain number with more digits than any `DECIMAL` has, up to the digit that decides its rounding. As a double, it
/// would keep only 17 digits.
fn cut_fraction(text: &str, scale: u8) -> Option<Decimal> {
    let (whole, fraction) = text.split_once('.')?;
    if whole.contains('_') || !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    text.get(..whole.len() + 2 + usize::from(scale))?.parse().ok()
}

fn fit_decimal(mut number: Decimal, precision: u8, scale: u8) -> Result<Value<'static>, Failure> {
    if number.scale() != u32::from(scale) {
        number = number.round_dp_with_strategy(scale.into(), RoundingStrategy::MidpointAwayFromZero);
        number.rescale(scale.into());
    }
    if number.is_zero() {
        number.set_sign_positive(true);
    }
    let fits = number.scale() == u32::from(scale) && number.mantissa().unsigned_abs() < 10_u128.pow(precision.into());
    if fits { Ok(Value::Decimal(number)) } else { Err(Failure::OVERFLOW) }
}
