//! The values of Kafka Connect's logical types, between their decoded JSON and what they mean: a time is RFC 3339 text, and a
//! decimal is a number. It works on JSON, so it is the same for all languages. Not here: the names of these types (`levada_model`).

use std::collections::BTreeMap;

use levada_model::json::{self, Choice};
use levada_model::{ConnectType, Number};

use crate::error::Mismatch;
use crate::scalars::{
    is_in_calendar, parse_base64, parse_decimal, scale_of, write_base64, write_decimal, write_number,
};
use crate::shape::Shape;
use crate::time::Time;
use crate::types::Input;

/// The only member of the object for a date outside of the calendar.
const DAYS: &str = "days";

/// The form in which a reader wants the logical types in a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// As they are decoded.
    Stored,
    /// A time as text.
    Time,
    /// A decimal as a number.
    Number,
    /// Each decimal in it as a number.
    Json,
    /// The same for each of these members, whose names may have another case.
    Fields(Vec<(String, Self)>),
    /// The same for all elements of an array, or all values of a map.
    Each(Box<Self>),
}

/// The places in a value that have logical types.
pub(crate) enum Places {
    Value(ConnectType),
    Fields(BTreeMap<String, Self>),
    Each(Box<Self>),
}

/// Gives the values of logical types their stored form.
pub(crate) struct Storing {
    pub(crate) input: Input,
    /// Whether a value had the other form.
    pub(crate) has_changed: bool,
    /// About the first number that is probably in another unit.
    pub(crate) doubt: Option<Mismatch>,
}

impl Wanted {
    /// For two readers of the same text. Where they differ, the value stays as it is decoded.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Fields(mut own), Self::Fields(others)) => {
                for (name, wanted) in others {
                    match own.iter_mut().find(|field| json::differs_only_by_case(&field.0, &name)) {
                        Some((_, known)) => *known = known.clone().and(wanted),
                        None => own.push((name, wanted)),
                    }
                }
                Self::Fields(own)
            }
            (Self::Each(own), Self::Each(other)) => Self::Each(own.and(*other).into()),
            (own, other) if own == other => own,
            _ => Self::Stored,
        }
    }

    fn part(&self, name: Option<&str>) -> &Self {
        match (self, name) {
            (Self::Json, _) => self,
            (Self::Each(part), _) => part,
            (Self::Fields(fields), Some(name)) => {
                let choice = Choice::among(fields.iter().map(|(name, it)| (name.as_str().into(), it)), name, false);
                choice.get().ok().flatten().copied().unwrap_or(&Self::Stored)
            }
            _ => &Self::Stored,
        }
    }
}

impl Places {
    /// None if the shape has no logical type.
    pub(crate) fn of(shape: &Shape) -> Option<Self> {
        match shape {
            Shape::Connect(connect) => Some(Self::Value(connect.kind)),
            Shape::Array(part) | Shape::Map(part) => Some(Self::Each(Self::of(part)?.into())),
            Shape::Struct(fields) => {
                let fields = fields.iter().filter_map(|(name, shape)| Some((name.clone(), Self::of(shape)?)));
                Some(fields.collect::<BTreeMap<_, _>>()).filter(|fields| !fields.is_empty()).map(Self::Fields)
            }
            _ => None,
        }
    }

    /// Writes decoded JSON in the wanted form. A value that has no such form stays as it is.
    pub(crate) fn write_wanted(&self, json: &str, wanted: &Wanted, out: &mut Vec<u8>) {
        let start = out.len();
        let written = match (self, wanted) {
            (_, Wanted::Stored) => None,
            (Self::Value(kind), Wanted::Time) => write_time(*kind, json, out),
            (Self::Value(kind), Wanted::Number | Wanted::Json) => write_exact_number(*kind, json, out),
            (Self::Fields(_) | Self::Each(_), _) if json.starts_with(['{', '[']) => {
                return json::rewrite_parts(json, out, &mut |name, part, out| match self.part(name) {
                    Some(places) => places.write_wanted(part, wanted.part(name), out),
                    None => out.extend_from_slice(part.as_bytes()),
                });
            }
            _ => None,
        };
        if written.is_none() {
            out.truncate(start);
            out.extend_from_slice(json.as_bytes());
        }
    }

    fn part(&self, name: Option<&str>) -> Option<&Self> {
        match self {
            Self::Fields(fields) => fields.get(name?),
            Self::Each(part) => Some(part),
            Self::Value(_) => None,
        }
    }
}

impl Storing {
    /// Writes JSON that may have both forms.
    pub(crate) fn write(&mut self, places: &Places, json: &str, out: &mut Vec<u8>) -> Result<(), Mismatch> {
        if let Places::Value(kind) = places {
            let start = out.len();
            self.write_value(*kind, json, out)?;
            self.has_changed |= out[start..] != *json.as_bytes();
            return Ok(());
        }
        if !json.starts_with(['{', '[']) {
            out.extend_from_slice(json.as_bytes());
            return Ok(());
        }
        let mut result = Ok(());
        let mut index = 0;
        json::rewrite_parts(json, out, &mut |name, part, out| {
            index += 1;
            let Some(places) = places.part(name).filter(|_| result.is_ok()) else {
                return out.extend_from_slice(part.as_bytes());
            };
            let had_doubt = self.doubt.is_some();
            result = self.write(places, part, out).map_err(|mismatch| within(mismatch, name, index - 1));
            if !had_doubt {
                self.doubt = self.doubt.take().map(|doubt| within(doubt, name, index - 1));
            }
        });
        result
    }

    fn write_value(&mut self, kind: ConnectType, json: &str, out: &mut Vec<u8>) -> Result<(), Mismatch> {
        let is_number = Number::parse(json).is_some();
        match (kind, time_of(kind), json::string(json)) {
            (_, Some(time), Some(text)) => write_number(time.parse(&text, self.input)?, out),
            (ConnectType::Date, ..) if let Some(days) = member(json, DAYS) => out.extend_from_slice(days.as_bytes()),
            // A column that is declared as `INT` has the days as they were read, also those of 2099-12-31.
            (_, Some(time), _) if is_number && (kind != ConnectType::Date || self.input != Input::Row) => {
                self.doubt = self.doubt.take().or_else(|| time.doubt(json).map(|doubt| time.doubted(json, doubt)));
                out.extend_from_slice(json.as_bytes());
            }
            // Its bytes are not base64 in each language.
            _ if self.input == Input::RestProxy => out.extend_from_slice(json.as_bytes()),
            (ConnectType::Decimal(scale), ..) if is_number => {
                write_base64(&parse_decimal(json, u32::MAX, scale.into())?, out);
            }
            (ConnectType::VariableDecimal, ..) if let Some(scale) = scale_of(json) => {
                out.extend_from_slice(format!(r#"{{"scale":{scale},"value":"#).as_bytes());
                write_base64(&parse_decimal(json, u32::MAX, scale)?, out);
                out.push(b'}');
            }
            _ => out.extend_from_slice(json.as_bytes()),
        }
        Ok(())
    }
}

fn within(mismatch: Mismatch, name: Option<&str>, index: usize) -> Mismatch {
    match name {
        Some(name) => mismatch.within(name),
        None => mismatch.within(index),
    }
}

fn time_of(kind: ConnectType) -> Option<Time> {
    match kind {
        ConnectType::Date => Some(Time::Date),
        ConnectType::Time(unit) => Some(Time::OfDay(unit)),
        ConnectType::Timestamp(unit) => Some(Time::Instant(unit)),
        _ => None,
    }
}

fn write_time(kind: ConnectType, json: &str, out: &mut Vec<u8>) -> Option<()> {
    match kind {
        ConnectType::DateFields => {
            let [year, month, day] = ["year", "month", "day"].map(|name| member(json, name)?.parse::<i16>().ok());
            let date =
                jiff::civil::Date::new(year.filter(|year| *year > 0)?, month?.try_into().ok()?, day?.try_into().ok()?);
            json::write_string(&date.ok()?.to_string(), out);
        }
        ConnectType::TimeFields => {
            let [hours, minutes, seconds] =
                ["hours", "minutes", "seconds"].map(|name| member(json, name)?.parse().ok());
            let time = jiff::civil::Time::new(hours?, minutes?, seconds?, member(json, "nanos")?.parse().ok()?);
            json::write_string(&time.ok()?.to_string(), out);
        }
        // Debezium writes infinity so. A reader would take the bare number for milliseconds.
        ConnectType::Date if !is_in_calendar(json.parse().ok()?) => {
            out.extend_from_slice(format!(r#"{{"{DAYS}":{json}}}"#).as_bytes());
        }
        _ => time_of(kind)?.write(json.parse().ok()?, out),
    }
    Some(())
}

fn write_exact_number(kind: ConnectType, json: &str, out: &mut Vec<u8>) -> Option<()> {
    let (string, scale) = match kind {
        ConnectType::Decimal(scale) => (json, scale.into()),
        ConnectType::VariableDecimal => (member(json, "value")?, member(json, "scale")?.parse().ok()?),
        _ => return None,
    };
    write_decimal(&parse_base64(&json::string(string)?)?, scale, out).ok()
}

fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    json::members(object).find(|member| member.0 == name).map(|member| member.1)
}
