//! The conversion that an expression applies to each of its values, with what it counts. Not here: the values (`cast`).

use std::borrow::Cow;

use levada_model::{Counting, Timestamp};

use crate::faults::Faults;
use crate::time_order::has_iso_day;
use crate::time_units::{as_written, check_units, has_unit, is_usual};
use crate::types::Type;
use crate::value::{Failure, Value};

#[derive(Clone, PartialEq)]
pub(crate) enum Conversion {
    /// From JSON to the narrowest number.
    Number,
    /// The same beside a `BIGINT`, which can be milliseconds. So a time in text becomes a `TIMESTAMP`.
    NumberOrTime,
    /// From JSON that must be a string. As texts, numbers would have a wrong order.
    Text,
    /// From JSON to a text that is compared with a day such as `'2026-01-31'`. A time in another form gets the form of that day.
    Day,
    Implicit(Type),
    Cast(Type),
}

impl Conversion {
    pub(crate) fn apply<'a>(&self, value: Value<'a>) -> Result<Value<'a>, Failure> {
        match self {
            Self::Number => value.number(),
            Self::NumberOrTime if value.time_in_text().is_some() => value.convert(&Type::Timestamp),
            Self::NumberOrTime => value.number(),
            Self::Text if matches!(&value, Value::Json(text) if !text.starts_with('"')) => Err(Failure::Invalid(
                "expected a string, because it is compared with a text; write a number without quotes, or TIMESTAMP '…'",
            )),
            Self::Text => value.convert(&Type::String),
            Self::Day => match time_in_other_form(&value) {
                Some(ty) => day_text(value.convert(&ty)?),
                None => Self::Text.apply(value),
            },
            Self::Implicit(ty) => value.convert(ty),
            Self::Cast(ty) => value.cast(ty),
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
        let converted = match self {
            Self::Implicit(ty) | Self::Cast(ty) if ty.contains(Type::is_time) => {
                self.to_times(subject, value, ty, faults)
            }
            Self::Day if let Some(ty) = time_in_other_form(value) => {
                Self::Implicit(ty.clone()).to_times(subject, value, &ty, faults).and_then(day_text)
            }
            _ => self.apply(value.clone()),
        };
        let converted = converted.and_then(|converted| match converted {
            Value::String(Cow::Borrowed(_)) => Ok(converted),
            _ => faults.spend(converted.size_bytes()).map(|()| converted),
        });
        converted.unwrap_or_else(|failure| {
            faults.fail(subject, failure, value);
            Value::Null
        })
    }

    fn to_times<'a>(
        &self,
        subject: &str,
        value: &Value<'a>,
        ty: &Type,
        faults: &mut Faults,
    ) -> Result<Value<'a>, Failure> {
        if let Some(time) = faults.stated_times.get(value, ty) {
            return time.cast(ty);
        }
        let converted = self.apply(value.clone());
        if *ty == Type::Timestamp && looks_like_days(value) {
            let reason = "that is read as milliseconds, but looks like days: write CAST(… AS DATE) around it";
            faults.doubt(&format!("a time in {subject}"), reason, value);
        }
        let is_time = matches!(value, Value::Timestamp(_) | Value::Date(_));
        if !is_usual(converted.as_ref())
            && !is_time
            && has_unit(ty)
            && let Ok(written) = value.borrowed().cast(&as_written(ty))
        {
            check_units(subject, &written, ty, faults);
        }
        converted
    }
}

/// The type of a number beside a day. Milliseconds that are small enough to be days would be in the first hour of 1970.
pub(crate) fn type_beside_day(number: &str) -> Type {
    if Counting::days_in(number.trim_matches('"')).is_some() { Type::Date } else { Type::Timestamp }
}

/// Whether a number is a day from 2000 to 2099, as a `DATE` is written. A round number is more likely a small time that is meant.
fn looks_like_days(value: &Value<'_>) -> bool {
    let days = match value {
        Value::Int(days) => Some(*days),
        Value::Json(text) if text.len() == 5 => text.parse().ok(),
        _ => None,
    };
    days.is_some_and(|days| (10_957..47_482).contains(&days) && days % 100 != 0)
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
        Value::Timestamp(ms) if Timestamp(ms).is_in_calendar() => {
            Ok(Value::String(Timestamp(ms).to_iso().trim_end_matches("T00:00:00.000Z").to_owned().into()))
        }
        _ => Err(Failure::YEAR),
    }
}
