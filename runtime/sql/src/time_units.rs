//! The check of the unit of a number that has become a time. Not here: which numbers are doubtful ([`TimeDoubt`]).

use levada_model::{Counting, TimeDoubt, TimeReading, TimeUnit, Timestamp};

use crate::calendar::DAY_MS;
use crate::faults::Faults;
use crate::types::Type;
use crate::value::{Failure, Value};

/// Whether a conversion to this type can turn a number into a date or a timestamp.
pub(crate) fn has_unit(ty: &Type) -> bool {
    ty.contains(|part| matches!(part, Type::Timestamp | Type::Date))
}

/// Whether a conversion gave only usual times. Then its numbers need no [`check_units`].
pub(crate) fn is_usual(converted: Result<&Value<'_>, &Failure>) -> bool {
    match converted {
        Ok(Value::Timestamp(ms)) => Timestamp(*ms).is_usual(),
        Ok(Value::Date(days)) => Timestamp(i64::from(*days) * DAY_MS).is_usual(),
        Ok(Value::Array(values)) => values.iter().all(|value| is_usual(Ok(value))),
        Ok(Value::Map(members) | Value::Struct(members)) => members.iter().all(|member| is_usual(Ok(&member.1))),
        Ok(_) => true,
        Err(failure) => *failure == Failure::Null,
    }
}

/// The type in which a value keeps its times as they are written.
pub(crate) fn as_written(ty: &Type) -> Type {
    match ty {
        Type::Timestamp | Type::Date => Type::Json,
        Type::Array(element) => Type::Array(as_written(element).into()),
        Type::Map(value) => Type::Map(as_written(value).into()),
        Type::Struct(fields) => Type::Struct(fields.iter().map(|(name, ty)| (name.clone(), as_written(ty))).collect()),
        other => other.clone(),
    }
}

/// Warns of each number that becomes a time in `ty`, and is probably not milliseconds. `written` has the type [`as_written`].
/// The number is used as it is, because small times can be meant.
#[cold]
pub(crate) fn check_units(subject: &str, written: &Value<'_>, ty: &Type, faults: &mut Faults) {
    match (written, ty) {
        (_, Type::Timestamp | Type::Date) => {
            if let Ok(reading) = TimeReading::of(written.to_json().trim_matches('"'), Counting::Assumed) {
                reading.or_warn(|doubt| warn_of_unit(subject, doubt, &remedy(doubt), written, faults));
            }
        }
        (Value::Array(values), Type::Array(ty)) => {
            values.iter().for_each(|value| check_units(subject, value, ty, faults));
        }
        (Value::Map(entries), Type::Map(ty)) => {
            entries.iter().for_each(|(_, value)| check_units(subject, value, ty, faults));
        }
        (Value::Struct(members), Type::Struct(fields)) => {
            for ((name, value), (_, ty)) in members.iter().zip(&**fields).filter(|(_, field)| has_unit(&field.1)) {
                check_units(&format!("{subject}->{name}"), value, ty, faults);
            }
        }
        _ => (),
    }
}

/// Counts a record with such a number in `subject`.
pub(crate) fn warn_of_unit(subject: &str, doubt: TimeDoubt, remedy: &str, number: &Value<'_>, faults: &mut Faults) {
    let reason = format!("that is read as milliseconds, but looks like {}: {remedy}", doubt.name());
    faults.doubt(&format!("a time in {subject}"), &reason, number);
}

fn remedy(doubt: TimeDoubt) -> String {
    let conversion = match doubt {
        TimeDoubt::Unit(TimeUnit::Seconds) => "FROM_UNIXTIME(CAST(n * 1000 AS BIGINT))",
        TimeDoubt::Unit(TimeUnit::Milliseconds) => "FROM_UNIXTIME(n)",
        TimeDoubt::Unit(TimeUnit::Microseconds) => "FROM_UNIXTIME(CAST(n AS BIGINT) / 1000)",
        TimeDoubt::Unit(TimeUnit::Nanoseconds) => "FROM_UNIXTIME(CAST(n AS BIGINT) / 1000000)",
        TimeDoubt::SpreadsheetDay => "CAST(n - 25569 AS DATE)",
        TimeDoubt::CompactDate => "PARSE_DATE(CAST(n AS STRING), 'yyyyMMdd')",
    };
    format!("read it as a number n, and write {conversion}")
}
