//! The `payload` of a message that Kafka Connect's JSON converter has written with its `schema`, as Debezium does by
//! default.
//!
//! The schema says which strings are decimals in base64, and which unit each time has. A decimal becomes a number. A
//! time stays the number that it is, so that queries can compute with it, and gets its unit when it becomes a time. Not
//! here: what each value means ([`ConnectType`]).

use std::borrow::Cow;

use levada_model::json::{self, Choice, member};
use levada_model::{ConnectPlaces, ConnectType, TimeUnit};

use crate::faults::StatedTimes;
use crate::types::Type;
use crate::value::Value;

/// The member of a message that has its data.
pub(crate) const PAYLOAD: &str = "payload";

/// Reads payloads. The messages of a table repeat one schema, so it keeps the last one.
#[derive(Default)]
pub(crate) struct Payloads<'a> {
    schema: &'a str,
    logical_types: Option<ConnectPlaces>,
}

impl<'a> Payloads<'a> {
    /// The `payload` of this message, as JSON that fits `ty`. None if the message has no schema that changes it.
    pub(crate) fn decode(
        &mut self,
        message: &'a str,
        payload: &str,
        ty: &Type,
        times: &mut StatedTimes,
    ) -> Option<String> {
        // Many other messages have a payload too, and this search is much faster than a scan.
        memchr::memmem::find(message.as_bytes(), br#""schema""#)?;
        let schema = member(message, "schema")?;
        if schema != self.schema {
            *self = Self { schema, logical_types: places_of(schema) };
        }
        let mut out = Vec::new();
        self.logical_types.as_ref()?.rewrite(payload, ty, part_type, &mut out, &mut |kind, json, ty, out| {
            write_value(kind, json, ty, times, out)
        });
        Some(String::from_utf8(out).expect("JSON is UTF-8"))
    }
}

/// The column of a key that has a schema, if it is a decimal.
#[cold]
pub(crate) fn decimal_in_key(key: &str, column: &str, ty: &Type) -> Option<Value<'static>> {
    let payload = Payloads::default().decode(key, member(key, PAYLOAD)?, &Type::Json, &mut StatedTimes::default())?;
    let number = *Choice::among(json::members(&payload), column, false).get().ok()??;
    Value::from_json(number, ty).ok().map(Value::into_owned)
}

/// The type of a member or an element; none if the query does not read it.
fn part_type<'t>(ty: &'t Type, name: Option<&str>) -> Option<&'t Type> {
    match ty {
        Type::Json => Some(ty),
        Type::Array(part) | Type::Map(part) => Some(part),
        Type::Struct(fields) => {
            let fields = fields.iter().map(|(name, ty)| (Cow::Borrowed(&**name), ty));
            Choice::among(fields, name?, false).get().ok()?.copied()
        }
        _ => None,
    }
}

/// Finds the values of a schema that need decoding, or `None` if none do. SQL reads milliseconds without help.
fn places_of(schema: &str) -> Option<ConnectPlaces> {
    levada_model::cancellation_point();
    let name = member(schema, "name").and_then(json::string).unwrap_or_default();
    let scale = member(schema, "parameters").and_then(|parameters| member(parameters, "scale"));
    match ConnectType::named(&name, scale.map(|scale| scale.trim_matches('"'))) {
        Some(ConnectType::Time(TimeUnit::Milliseconds) | ConnectType::Timestamp(TimeUnit::Milliseconds)) => None,
        Some(kind) => Some(ConnectPlaces::Value(kind)),
        None if let Some(fields) = member(schema, "fields") => ConnectPlaces::of_fields(
            json::elements(fields)
                .filter_map(|field| Some((json::string(member(field, "field")?)?.into_owned(), places_of(field)?))),
        ),
        None => {
            let part = member(schema, "items").or_else(|| member(schema, "values"))?;
            Some(ConnectPlaces::Each(places_of(part)?.into()))
        }
    }
}

/// Writes a value for the type `ty`. None if it stays as it is: it does not fit its schema, or `ty` asks for its stored
/// form.
fn write_value(kind: ConnectType, json: &str, ty: &Type, times: &mut StatedTimes, out: &mut Vec<u8>) -> Option<()> {
    let Some(time) = kind.time(json) else {
        return if ty.is_number() || *ty == Type::Json { kind.write_number(json, out) } else { None };
    };
    let time = match kind {
        ConnectType::Date => Value::date_of(time)?,
        ConnectType::Time(_) if time.days() == 0 => Value::Time(time.ms.0 as i32),
        ConnectType::Timestamp(_) => Value::timestamp_of(time),
        _ => return None,
    };
    if !ty.is_time() {
        times.add(json.parse().ok()?, time);
        return None;
    }
    time.cast(ty).ok()?.write_json(out);
    Some(())
}
