//! The conversion that an expression applies to each of its values, with what it counts. Not here: the values (`cast`).

use std::borrow::Cow;

use levada_model::{Counting, Timestamp};

use crate::faults::Faults;
use crate::formats::write_text_key;
use crate::time_order::has_iso_day;
use crate::time_units::{Doubts, Role};
use crate::types::Type;
use crate::value::{Failure, Value};

#[derive(Clone, PartialEq)]
pub(crate) enum Conversion {
    /// Converts JSON to the narrowest number.
    Number,
    /// Converts JSON beside a `BIGINT`, which can be milliseconds: a time in a string becomes a `TIMESTAMP`.
    NumberOrTime,
    /// Reads JSON that must be a string. As strings, numbers would sort in the wrong order.
    Text,
    /// Converts JSON to a string that is compared with a day such as `'2026-01-31'`. A time in another format is given
    /// the format of that day.
    Day,
    /// Converts JSON to the string that a join compares. `7`, `7.0` and `"7"` give the same one, but `"007"` does not.
    Key,
    Implicit(Type),
    Cast(Type),
}

impl Conversion {
    /// Why it fails for a value, if it does.
    pub(crate) fn failure(&self, value: &Value<'_>) -> Option<Failure> {
        self.apply(value.borrowed(), &mut Doubts::Settled).err()
    }

    fn apply<'a>(&self, value: Value<'a>, doubts: &mut Doubts<'_>) -> Result<Value<'a>, Failure> {
        match self {
            Self::Number => value.number(),
            Self::NumberOrTime if value.time_in_text().is_some() => value.change_type(&Type::Timestamp, false, doubts),
            Self::NumberOrTime => value.number(),
            Self::Text if matches!(&value, Value::Json(text) if !text.starts_with('"')) => Err(Failure::Invalid(
                "expected a string, because it is compared with a text; write a number without quotes, or TIMESTAMP '…'",
            )),
            Self::Text => value.convert(&Type::String),
            Self::Day => match time_in_other_form(&value) {
                Some(ty) => day_text(change_type(value, &ty, false, doubts)?),
                None => Self::Text.apply(value, doubts),
            },
            Self::Key if value.is_null() => Ok(value),
            Self::Key => Ok(Value::String(key_text(value.convert(&Type::Json)?).into())),
            Self::Implicit(ty) => change_type(value, ty, false, doubts),
            Self::Cast(ty) => change_type(value, ty, true, doubts),
        }
    }

    /// Applies it for a record. It counts the work, a failure, and a doubt about the unit of a time.
    pub(crate) fn run<'a>(&self, subject: &str, value: &Value<'a>, faults: &mut Faults) -> Value<'a> {
        // Most conditions on undeclared fields compare plain integers.
        if let (Self::Number | Self::NumberOrTime, Value::Json(text)) = (self, value)
            && let Ok(number) = text.parse()
            && faults.spend(size_of::<i64>()).is_ok()
        {
            return Value::Int(number);
        }
        let converted = self.apply(value.clone(), &mut Doubts::counted(Role::Expression, subject, faults));
        let converted = converted.and_then(|converted| match converted {
            Value::String(Cow::Borrowed(_)) => Ok(converted),
            _ => faults.spend(converted.size_bytes()).map(|()| converted),
        });
        converted.unwrap_or_else(|failure| {
            faults.fail(subject, failure, value);
            Value::Null
        })
    }
}

/// Returns the string that [`Conversion::Key`] gives for a JSON value.
pub(crate) fn key_text(json: Value<'_>) -> String {
    let mut text = Vec::new();
    write_text_key(&[json], &mut text);
    String::from_utf8(text).expect("JSON is UTF-8")
}

/// The type of a number beside a day. Milliseconds that are small enough to be days would be in the first hour of 1970.
pub(crate) fn type_beside_day(number: &str) -> Type {
    if Counting::days_in(number.trim_matches('"')).is_some() { Type::Date } else { Type::Timestamp }
}

/// A number that the schema in its record calls a time is converted as that time.
fn change_type<'a>(value: Value<'a>, ty: &Type, is_cast: bool, doubts: &mut Doubts<'_>) -> Result<Value<'a>, Failure> {
    match doubts.stated_time(&value, ty) {
        Some(time) => time.cast(ty),
        None => value.change_type(ty, is_cast, doubts),
    }
}

/// The type of JSON that is a number, or a time that does not begin like `2026-01-31`.
fn time_in_other_form(value: &Value<'_>) -> Option<Type> {
    let Value::Json(text) = value else { return None };
    if has_iso_day(text.trim_start_matches('"')) {
        return None;
    }
    if value.borrowed().number().is_ok() {
        return Some(type_beside_day(text));
    }
    (value.time_in_text().is_some() || value.is_ambiguous_date()).then_some(Type::Timestamp)
}

/// A time in ISO 8601. Midnight is only its day.
fn day_text(time: Value<'_>) -> Result<Value<'static>, Failure> {
    match time.convert(&Type::Timestamp)? {
        Value::Timestamp(ms, _) if Timestamp(ms).is_in_calendar() => {
            Ok(Value::String(Timestamp(ms).to_iso().trim_end_matches("T00:00:00.000Z").to_owned().into()))
        }
        _ => Err(Failure::YEAR),
    }
}
