//! The `payload` of a message that Kafka Connect's JSON converter has written with its `schema`, as Debezium does by default.
//!
//! The schema says which strings are decimals in base64, and which unit each time has. A decimal becomes a number. A time stays
//! the number that it is, so that queries can compute with it, and gets its unit when it becomes a time.

use std::borrow::Cow;
use std::collections::BTreeMap;

use levada_model::json::{self, Choice};
use levada_model::{ConnectType, Counting, TimeReading, TimeUnit};

use crate::cast::decode_base64;
use crate::types::Type;
use crate::value::Value;

/// The member of a message that has its data.
pub(crate) const PAYLOAD: &str = "payload";

/// Reads payloads. The messages of a table repeat one schema, so it keeps the last one.
#[derive(Default)]
pub(crate) struct Payloads<'a> {
    schema: &'a str,
    encoding: Option<Encoding<'a>>,
}

/// The numbers of the current record whose unit its schema states, and whether each is a time of day.
#[derive(Debug, Default)]
pub(crate) struct StatedTimes(BTreeMap<(i64, bool), Value<'static>>);

/// The parts of a schema whose JSON is not what it seems.
enum Encoding<'a> {
    Value(ConnectType),
    Struct(BTreeMap<Cow<'a, str>, Self>),
    /// An array or a map.
    List(Box<Self>),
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
        let (_, schema) = json::members(message).find(|(name, _)| name == "schema")?;
        if schema != self.schema {
            *self = Self { schema, encoding: Encoding::of(schema) };
        }
        let mut out = Vec::new();
        self.encoding.as_ref()?.write(payload, ty, times, &mut out);
        Some(String::from_utf8(out).expect("JSON is UTF-8"))
    }
}

impl StatedTimes {
    pub(crate) fn clear(&mut self) {
        // It runs for each record, and clearing an empty tree is not free.
        if !self.0.is_empty() {
            self.0.clear();
        }
    }

    /// The time for a value that is converted to `to`, if the schema has that number as such a time.
    pub(crate) fn get(&self, value: &Value<'_>, to: &Type) -> Option<Value<'static>> {
        let number = match value {
            _ if self.0.is_empty() || !to.is_time() => return None,
            Value::Int(number) => *number,
            Value::Json(text) => text.parse().ok()?,
            _ => return None,
        };
        self.0.get(&(number, *to == Type::Time)).cloned()
    }
}

impl<'a> Encoding<'a> {
    /// None if all of its values are what they seem.
    fn of(schema: &'a str) -> Option<Self> {
        levada_model::give_way();
        let name = member(schema, "name").and_then(json::string).unwrap_or_default();
        let scale = member(schema, "parameters").and_then(|parameters| member(parameters, "scale"));
        Some(match ConnectType::named(&name, scale.map(|scale| scale.trim_matches('"'))) {
            Some(ConnectType::Time(TimeUnit::Milliseconds) | ConnectType::Timestamp(TimeUnit::Milliseconds)) => {
                return None;
            }
            Some(kind) => Self::Value(kind),
            _ if let Some(fields) = member(schema, "fields") => {
                let fields = json::elements(fields)
                    .filter_map(|field| Some((json::string(member(field, "field")?)?, Self::of(field)?)));
                Self::Struct(Some(fields.collect::<BTreeMap<_, _>>()).filter(|fields| !fields.is_empty())?)
            }
            _ => Self::List(Self::of(member(schema, "items").or_else(|| member(schema, "values"))?)?.into()),
        })
    }

    /// A value stays as it is if it does not fit its schema, or if `ty` asks for its stored form.
    fn write(&self, value: &str, ty: &Type, times: &mut StatedTimes, out: &mut Vec<u8>) {
        if matches!(self, Self::Struct(_) | Self::List(_)) && value.starts_with(['{', '[']) {
            return json::rewrite_parts(
                value,
                out,
                &mut |name, part, out| match (self.part(name), part_type(ty, name)) {
                    (Some(encoding), Some(ty)) => encoding.write(part, ty, times, out),
                    _ => out.extend_from_slice(part.as_bytes()),
                },
            );
        }
        let takes_number = ty.is_number() || *ty == Type::Json;
        let decoded = match self {
            Self::Value(ConnectType::Decimal(scale)) if takes_number => decimal(value, *scale),
            Self::Value(ConnectType::VariableDecimal) if takes_number => variable_decimal(value),
            _ => match self.time(value) {
                Some((_, time)) if ty.is_time() => time.cast(ty).ok().map(|time| time.to_json()),
                Some((number, time)) => {
                    times.0.insert((number, matches!(self, Self::Value(ConnectType::Time(_)))), time);
                    None
                }
                None => None,
            },
        };
        out.extend_from_slice(decoded.as_deref().unwrap_or(value).as_bytes());
    }

    fn part(&self, name: Option<&str>) -> Option<&Self> {
        match self {
            Self::Struct(fields) => fields.get(name?),
            Self::List(element) => Some(element),
            _ => None,
        }
    }

    /// The number of a time, and that time.
    fn time(&self, value: &str) -> Option<(i64, Value<'static>)> {
        let number = value.parse::<i64>().ok()?;
        let time = match *self {
            Self::Value(ConnectType::Date) => Value::Date(number.try_into().ok()?),
            Self::Value(ConnectType::Time(unit)) => {
                Value::from_text(milliseconds(value, unit)?.to_string().into(), &Type::Time).ok()?
            }
            Self::Value(ConnectType::Timestamp(unit)) => Value::Timestamp(milliseconds(value, unit)?),
            _ => return None,
        };
        Some((number, time))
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

fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    json::members(object).find(|member| member.0 == name).map(|member| member.1)
}

fn milliseconds(number: &str, unit: TimeUnit) -> Option<i64> {
    Some(TimeReading::of(number, Counting::Written(unit)).ok()?.certain().ok()?.ms.0)
}

fn variable_decimal(object: &str) -> Option<String> {
    decimal(member(object, "value")?, member(object, "scale")?.parse().ok()?)
}

/// The digits of a JSON string with the base64 of an integer in two's complement, with the highest byte first.
fn decimal(string: &str, scale: i16) -> Option<String> {
    let bytes = decode_base64(&json::string(string)?)?;
    let (first, rest) = bytes.split_first()?;
    let mut unscaled = i128::from(first.cast_signed());
    for byte in rest {
        unscaled = unscaled.checked_mul(256)?.checked_add((*byte).into())?;
    }
    let Ok(scale @ 1..=40) = usize::try_from(scale) else {
        return Some(if scale == 0 { unscaled.to_string() } else { format!("{unscaled}e{}", -i32::from(scale)) });
    };
    let digits = format!("{:0width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Some(format!("{}{whole}.{fraction}", if unscaled < 0 { "-" } else { "" }))
}
