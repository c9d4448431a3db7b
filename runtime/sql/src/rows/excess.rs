//! What a decoded value can have beyond the types of SQL: NaN, a time outside of the calendar or its day, digits below
//! a millisecond, and the order of a map. Such a part must not cost a column its other parts, and a column that is only
//! passed on keeps it. A time that loses digits gets a warning.

use std::borrow::Cow;

use levada_model::Timestamp;
use levada_model::json::{self, Choice, differs_only_by_case};

use crate::faults::Faults;
use crate::time_order::has_iso_day;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::{Failure, Value};

const CUT_TIME: &str = "whose digits below a millisecond are cut off: to keep them, declare it as BIGINT if it is a time of \
                        Debezium, and otherwise as STRING";
const TIME_RANGE: &str =
    "it is outside the range of SQL, which has the years up to 9999, and times from 00:00 to below 24:00";
/// The only member of a time of Kafka Connect that has no text.
const UNITS: [&str; 4] = ["days", "milliseconds", "microseconds", "nanoseconds"];

/// The first part that has become NULL, with its failure.
pub(super) type Lost<'a> = Option<(Value<'a>, Failure)>;

/// Whether values of this type can lack something of their JSON.
pub(super) fn may_have_excess(ty: &Type) -> bool {
    match ty {
        Type::Array(element) => may_have_excess(element),
        Type::Struct(fields) => fields.iter().any(|field| may_have_excess(&field.1)),
        _ => matches!(ty, Type::Double | Type::Map(_)) || ty.is_time(),
    }
}

/// What a warning calls the lost part of a column.
pub(super) fn subject_of_part(column: &str, ty: &Type) -> String {
    if ty.is_nested() { format!("a part of {column}") } else { column.to_owned() }
}

/// `is_copied` says that a sink with a schema gets the part itself, and not NULL.
pub(super) fn warn_of_lost_part(
    subject: &str,
    (part, failure): (Value<'_>, Failure),
    is_copied: bool,
    faults: &mut Faults,
) {
    if !matches!(&part, Value::Json(text) if UNITS.iter().any(|unit| json::member(text, unit).is_some())) {
        faults.fail(subject, failure, &part);
    } else if is_copied {
        faults.doubt(
            subject,
            &format!("that no expression can use, and only a field of its own type can take: {TIME_RANGE}"),
            &part,
        );
    } else {
        faults.fail(subject, Failure::Invalid(TIME_RANGE), &part);
    }
}

fn is_non_finite(value: &Value<'_>) -> bool {
    matches!(value, Value::Json(text) if matches!(&**text, r#""NaN""# | r#""Infinity""# | r#""-Infinity""#))
}

/// Converts JSON that has failed as a whole. None if a part has failed for another reason than its excess. With
/// `keeps_nan`, NaN and the infinities stay JSON.
#[cold]
pub(super) fn read_rest<'a>(
    json: Value<'a>,
    ty: &Type,
    keeps_nan: bool,
    lost: &mut Lost<'a>,
    doubts: &mut Doubts<'_>,
) -> Option<Value<'a>> {
    let open = [Type::Double, Type::Date, Type::Time, Type::Timestamp]
        .iter()
        .fold(ty.clone(), |ty, part| ty.replaced(part, &Type::Json));
    convert_parts(json.convert(&open).ok()?, ty, keeps_nan, lost, doubts)
}

/// The value of a column with what its JSON has beyond it. Only a sink with a schema may get the result, which has
/// other types.
pub(super) fn with_excess<'a>(value: &Value<'a>, ty: &Type, written: &'a str) -> Value<'a> {
    let json = Value::json(written);
    match (value, ty) {
        (Value::Null | Value::Json(_), _) if is_excess(&json, ty) => json.plain(),
        (Value::Timestamp(ms, _), _) if is_finer_timestamp(&json, Timestamp(*ms)) => json.plain(),
        (Value::Time(_), _) if written.split_once('.').is_some_and(|(_, rest)| has_finer_digits(rest)) => json.plain(),
        (Value::Array(values), Type::Array(ty)) if written.starts_with('[') => Value::Array(
            values.iter().zip(json::elements(written)).map(|(value, json)| with_excess(value, ty, json)).collect(),
        ),
        (Value::Map(entries), Type::Map(ty))
            if written.starts_with('{') && json::members(written).count() == entries.len() =>
        {
            let in_order = json::members(written).filter_map(|(key, json)| {
                let (_, value) = &entries[entries.binary_search_by(|entry| entry.0.cmp(&key)).ok()?];
                Some((key, with_excess(value, ty, json)))
            });
            Value::Map(in_order.collect())
        }
        (Value::Struct(members), Type::Struct(fields)) => {
            let all: Vec<_> = json::members(written).collect();
            let members = members.iter().zip(&**fields).map(|((name, value), (_, ty))| {
                if !may_have_excess(ty) {
                    return (name.clone(), value.clone());
                }
                let choice = Choice::among(all.iter().map(|(name, json)| (Cow::Borrowed(&**name), *json)), name, false);
                let json = choice.get().ok().flatten();
                (name.clone(), json.map_or_else(|| value.clone(), |json| with_excess(value, ty, json)))
            });
            Value::Struct(members.collect())
        }
        _ => value.clone(),
    }
}

/// Warns if a time in the JSON of a column has more digits than its type. `path` names the part of the column that is
/// used, with the outermost field last.
#[inline]
pub(super) fn warn_of_cut_time(column: &str, ty: &Type, written: &str, path: &[String], faults: &mut Faults) {
    if (ty.is_time() || ty.is_nested())
        && let Some(time) = find_cut_time(written, ty, path)
    {
        faults.doubt(&format!("a time in {column}"), CUT_TIME, &Value::json(time));
    }
}

fn find_cut_time<'a>(written: &'a str, ty: &Type, path: &[String]) -> Option<&'a str> {
    match (written.as_bytes().first()?, ty) {
        (b'"', Type::Time | Type::Timestamp) => has_finer_digits(written.split_once('.')?.1).then_some(written),
        _ if !ty.contains(Type::is_time) => None,
        (b'[', Type::Array(ty)) => json::elements(written).find_map(|json| find_cut_time(json, ty, &[])),
        (b'{', Type::Map(ty)) => json::members(written).find_map(|(_, json)| find_cut_time(json, ty, &[])),
        (b'{', Type::Struct(fields)) => json::members(written).find_map(|(name, json)| {
            let rest = match path.split_last() {
                Some((used, rest)) if differs_only_by_case(used, &name) => rest,
                Some(_) => return None,
                None => path,
            };
            // A long struct has few texts with a point, so this test saves most searches for a field.
            if !json.contains('.') {
                return None;
            }
            fields
                .iter()
                .filter(|field| differs_only_by_case(&field.0, &name))
                .find_map(|field| find_cut_time(json, &field.1, rest))
        }),
        _ => None,
    }
}

fn convert_parts<'a>(
    value: Value<'a>,
    ty: &Type,
    keeps_nan: bool,
    lost: &mut Lost<'a>,
    doubts: &mut Doubts<'_>,
) -> Option<Value<'a>> {
    Some(match (value, ty) {
        (Value::Array(values), Type::Array(ty)) => Value::Array(
            values
                .iter()
                .map(|value| convert_parts(value.clone(), ty, keeps_nan, lost, doubts))
                .collect::<Option<_>>()?,
        ),
        (Value::Map(entries), Type::Map(ty)) => {
            let entries = entries
                .iter()
                .map(|(key, value)| Some((key.clone(), convert_parts(value.clone(), ty, keeps_nan, lost, doubts)?)));
            Value::Map(entries.collect::<Option<_>>()?)
        }
        (Value::Struct(members), Type::Struct(fields)) => {
            let members = members.iter().zip(&**fields).map(|((name, value), (_, ty))| {
                Some((name.clone(), convert_parts(value.clone(), ty, keeps_nan, lost, &mut doubts.within(name))?))
            });
            Value::Struct(members.collect::<Option<_>>()?)
        }
        (json @ Value::Json(_), _) => match json.clone().change_type(ty, false, doubts) {
            Ok(value) => value,
            Err(_) if keeps_nan && *ty == Type::Double && is_non_finite(&json) => json,
            Err(failure) if is_excess(&json, ty) => {
                lost.get_or_insert((json, failure));
                Value::Null
            }
            Err(_) => return None,
        },
        (value, _) => value,
    })
}

/// A time that has no text is decoded as its number, and in Protobuf as its fields.
fn is_excess(json: &Value<'_>, ty: &Type) -> bool {
    match json {
        Value::Json(text) if ty.is_time() => text.starts_with(|first: char| matches!(first, '{' | '-' | '0'..='9')),
        _ => *ty == Type::Double && is_non_finite(json),
    }
}

/// Whether it is ISO 8601 with digits below a millisecond, or in the year 0, for which SQL has only a number.
fn is_finer_timestamp(json: &Value<'_>, time: Timestamp) -> bool {
    let Value::Json(text) = json else { return false };
    let is_iso = text.strip_prefix('"').is_some_and(|text| has_iso_day(text) && text.as_bytes().get(10) == Some(&b'T'));
    is_iso && (!time.is_in_calendar() || text.split_once('.').is_some_and(|(_, rest)| has_finer_digits(rest)))
}

/// Returns whether the fraction of the seconds has nonzero digits below a millisecond.
fn has_finer_digits(fraction: &str) -> bool {
    fraction.bytes().take_while(u8::is_ascii_digit).skip(3).any(|digit| digit != b'0')
}
