//! The logical types of Kafka Connect and Debezium: their names, and what their values mean. It works on decoded JSON,
//! so it is the same for Avro, Protobuf, JSON Schema and JSON with a `payload`. Not here: where each of these formats
//! has the name of a type.

use std::collections::BTreeMap;

use jiff::civil;

use crate::TimeUnit::{self, Microseconds, Milliseconds, Nanoseconds};
use crate::json::{self, member};
use crate::{Counting, ExactTime, TimeReading, decimal, parse_base64};

/// The largest scale of a decimal that is written without an exponent.
const PLAIN_SCALE_MAX: i32 = 40;

/// Writes a value of a logical type in the form that a reader `R` wants. None if the value stays as it is.
type WriteValue<'w, R> = dyn FnMut(ConnectType, &str, &R, &mut Vec<u8>) -> Option<()> + 'w;

/// A logical type, whose values mean something other than their JSON representation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectType {
    /// The bytes of an integer in two's complement, with this scale.
    Decimal(i16),
    /// An object with `scale`, and such bytes as `value`.
    VariableDecimal,
    /// Days since 1970.
    Date,
    /// A number since midnight.
    Time(TimeUnit),
    /// A number since 1970.
    Timestamp(TimeUnit),
    /// An object with `year`, `month` and `day`.
    DateFields,
    /// An object with `hours`, `minutes`, `seconds` and `nanos`.
    TimeFields,
}

/// The places in a value that have logical types.
#[derive(Debug)]
pub enum ConnectPlaces {
    /// The value itself.
    Value(ConnectType),
    /// These fields of an object.
    Fields(BTreeMap<String, Self>),
    /// All elements of an array, or all values of a map.
    Each(Box<Self>),
}

impl ConnectType {
    /// The name of Connect's decimal.
    pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

    /// The type with this name. `scale` is the parameter of that name, which a decimal needs.
    pub fn named(name: &str, scale: Option<&str>) -> Option<Self> {
        Some(match name {
            Self::DECIMAL => Self::Decimal(scale?.parse().ok()?),
            "io.debezium.data.VariableScaleDecimal" => Self::VariableDecimal,
            "io.debezium.time.Date" | "org.apache.kafka.connect.data.Date" => Self::Date,
            "io.debezium.time.Time" | "org.apache.kafka.connect.data.Time" => Self::Time(Milliseconds),
            "io.debezium.time.MicroTime" => Self::Time(Microseconds),
            "io.debezium.time.NanoTime" => Self::Time(Nanoseconds),
            "io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp" => Self::Timestamp(Milliseconds),
            "io.debezium.time.MicroTimestamp" => Self::Timestamp(Microseconds),
            "io.debezium.time.NanoTimestamp" => Self::Timestamp(Nanoseconds),
            _ => return None,
        })
    }

    /// The type for which the converter of Protobuf writes the message with this full name. It drops the names of other
    /// types.
    pub fn of_message(name: &str) -> Option<Self> {
        match name {
            "google.type.Date" => Some(Self::DateFields),
            "google.type.TimeOfDay" => Some(Self::TimeFields),
            _ if name.rsplit('.').next() == Some("VariableScaleDecimal") => Some(Self::VariableDecimal),
            _ => None,
        }
    }

    /// The time that a value means. A time of day is on the first day of 1970. None for a decimal, and for JSON that
    /// does not fit.
    pub fn time(self, json: &str) -> Option<ExactTime> {
        let (number, counting) = match self {
            Self::Decimal(_) | Self::VariableDecimal => return None,
            Self::Date => (json.parse().ok()?, Counting::WrittenDays),
            Self::Time(unit) | Self::Timestamp(unit) => (json.parse().ok()?, Counting::Written(unit)),
            Self::DateFields => (days_of_fields(json)?, Counting::WrittenDays),
            Self::TimeFields => (nanoseconds_of_fields(json)?, Counting::Written(Nanoseconds)),
        };
        TimeReading::of_integer(number, counting).ok()?.certain().ok()
    }

    /// Writes the JSON number that a value means. None for a time, and for JSON that does not fit; then `out` can have
    /// a part.
    pub fn write_number(self, json: &str, out: &mut Vec<u8>) -> Option<()> {
        let (string, scale): (_, i32) = match self {
            Self::Decimal(scale) => (json, scale.into()),
            Self::VariableDecimal => (member(json, "value")?, member(json, "scale")?.parse().ok()?),
            _ => return None,
        };
        let unscaled = parse_base64(&json::string(string)?).filter(|bytes| !bytes.is_empty())?;
        if scale <= PLAIN_SCALE_MAX {
            return decimal::write(&unscaled, scale, out).ok();
        }
        decimal::write(&unscaled, 0, out).ok()?;
        out.extend_from_slice(format!("e-{scale}").as_bytes());
        Some(())
    }
}

impl ConnectPlaces {
    /// The places of an object in which these members have some. None if there is no such member.
    pub fn of_fields(fields: impl Iterator<Item = (String, Self)>) -> Option<Self> {
        let fields: BTreeMap<_, _> = fields.collect();
        if fields.is_empty() { None } else { Some(Self::Fields(fields)) }
    }

    /// The places in the member with this name, or else in an element.
    pub fn part(&self, name: Option<&str>) -> Option<&Self> {
        match self {
            Self::Fields(fields) => fields.get(name?),
            Self::Each(part) => Some(part),
            Self::Value(_) => None,
        }
    }

    /// Writes JSON again for a reader. `part_of` gives the reader of a member or an element, if it has one.
    pub fn rewrite<R>(
        &self,
        json: &str,
        reader: &R,
        part_of: for<'r> fn(&'r R, Option<&str>) -> Option<&'r R>,
        out: &mut Vec<u8>,
        write: &mut WriteValue<'_, R>,
    ) {
        let start = out.len();
        match self {
            Self::Value(kind) if write(*kind, json, reader, out).is_some() => (),
            Self::Fields(_) | Self::Each(_) if json.starts_with(['{', '[']) => {
                json::rewrite_parts(json, out, &mut |name, part, out| match (self.part(name), part_of(reader, name)) {
                    (Some(logical_types), Some(reader)) => logical_types.rewrite(part, reader, part_of, out, write),
                    _ => out.extend_from_slice(part.as_bytes()),
                });
            }
            _ => {
                out.truncate(start);
                out.extend_from_slice(json.as_bytes());
            }
        }
    }
}

/// The year 0 stands for a date without a year.
fn days_of_fields(json: &str) -> Option<i64> {
    let [year, month, day] = ["year", "month", "day"].map(|name| member(json, name)?.parse::<i16>().ok());
    let date = civil::Date::new(year.filter(|year| *year > 0)?, month?.try_into().ok()?, day?.try_into().ok()?);
    Some(date.ok()?.duration_since(civil::date(1970, 1, 1)).as_hours() / 24)
}

fn nanoseconds_of_fields(json: &str) -> Option<i64> {
    let [hours, minutes, seconds] = ["hours", "minutes", "seconds"].map(|name| member(json, name)?.parse().ok());
    let time = civil::Time::new(hours?, minutes?, seconds?, member(json, "nanos")?.parse().ok()?);
    time.ok()?.duration_since(civil::Time::MIN).as_nanos().try_into().ok()
}
