//! The forms in which readers get, and writers give, the values of Kafka Connect's logical types: a time as RFC 3339
//! text, and a decimal as a number. Not here: the names of these types, and what a stored value means
//! ([`ConnectType`]).

use jiff::{SignedDuration, civil};
use levada_model::json::{self, Choice, member};
use levada_model::{ConnectPlaces, ConnectType, Number, TimeUnit};

use crate::error::Mismatch;
use crate::scalars::{parse_decimal, scale_of, write_base64, write_number};
use crate::shape::Shape;
use crate::time::Time;
use crate::types::Input;

/// The form in which a reader wants the logical types in a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The values as they are decoded.
    Stored,
    /// A time as text.
    Time,
    /// A decimal as a number.
    Number,
    /// Each decimal in it as a number.
    Json,
    /// A form for each of these fields, whose names may differ in case.
    Fields(Vec<(String, Self)>),
    /// One form for all elements of an array, or all values of a map.
    Each(Box<Self>),
}

/// Gives the values of logical types their stored form.
pub(crate) struct Storing {
    pub(crate) input: Input,
    /// Whether a value had the other form.
    pub(crate) has_changed: bool,
    /// The warning about the first number that is probably in another unit.
    pub(crate) doubt: Option<Mismatch>,
}

impl Wanted {
    /// Combines the forms that two readers of the same text want. Where they differ, the value stays as it is decoded.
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

    /// Writes decoded JSON in this form. A value that has no such form stays as it is.
    pub(crate) fn write(&self, logical_types: &ConnectPlaces, json: &str, out: &mut Vec<u8>) {
        logical_types.rewrite(json, self, Self::part, out, &mut |kind, json, wanted, out| match wanted {
            Self::Time => write_time(kind, json, out),
            Self::Number | Self::Json => kind.write_number(json, out),
            _ => None,
        });
    }

    fn part(&self, name: Option<&str>) -> Option<&Self> {
        match self {
            Self::Json => Some(self),
            Self::Each(part) => Some(part),
            Self::Fields(fields) => {
                let fields = fields.iter().map(|(name, wanted)| (name.as_str().into(), wanted));
                Choice::among(fields, name?, false).get().ok()?.copied()
            }
            _ => None,
        }
    }
}

impl Storing {
    /// Writes JSON that may have both forms.
    pub(crate) fn write(
        &mut self,
        logical_types: &ConnectPlaces,
        json: &str,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        if let ConnectPlaces::Value(kind) = logical_types {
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
            if result.is_err() {
                return out.extend_from_slice(part.as_bytes());
            }
            let Some(logical_types) = logical_types.part(name) else {
                return out.extend_from_slice(part.as_bytes());
            };
            let had_doubt = self.doubt.is_some();
            result = self.write(logical_types, part, out).map_err(|mismatch| within(mismatch, name, index - 1));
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
            (_, Some(time), _) if let Some(number) = member(json, time.unit_name()) => {
                out.extend_from_slice(number.as_bytes())
            }
            (ConnectType::DateFields, _, Some(text)) => {
                let since_1970 = SignedDuration::from_hours(24 * Time::Date.parse(&text, self.input)?);
                let date = civil::date(1970, 1, 1).saturating_add(since_1970);
                out.extend_from_slice(
                    format!(r#"{{"year":{},"month":{},"day":{}}}"#, date.year(), date.month(), date.day()).as_bytes(),
                );
            }
            (ConnectType::TimeFields, _, Some(text)) => {
                let since_midnight = Time::OfDay(TimeUnit::Nanoseconds).parse(&text, self.input)?;
                let time = civil::Time::MIN.wrapping_add(SignedDuration::from_nanos(since_midnight));
                let [hours, minutes, seconds] = [time.hour(), time.minute(), time.second()];
                let nanos = time.subsec_nanosecond();
                out.extend_from_slice(
                    format!(r#"{{"hours":{hours},"minutes":{minutes},"seconds":{seconds},"nanos":{nanos}}}"#)
                        .as_bytes(),
                );
            }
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

/// Finds the logical types in a shape. Returns `None` if it has none.
pub(crate) fn places_of(shape: &Shape) -> Option<ConnectPlaces> {
    match shape {
        Shape::Connect(connect) => Some(ConnectPlaces::Value(connect.kind)),
        Shape::Array(part) | Shape::Map(part) => Some(ConnectPlaces::Each(places_of(part)?.into())),
        Shape::Struct(fields) => {
            ConnectPlaces::of_fields(fields.iter().filter_map(|(name, shape)| Some((name.clone(), places_of(shape)?))))
        }
        _ => None,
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
    // Such as infinity, or a negative time of MySQL. A reader would take the bare number for milliseconds.
    if let Some(form) = time_of(kind)
        && !form.has_text(json.parse().ok()?)
    {
        let is_plain = kind == ConnectType::Timestamp(TimeUnit::Milliseconds) && form.doubt(json).is_none();
        return (!is_plain).then(|| out.extend_from_slice(format!(r#"{{"{}":{json}}}"#, form.unit_name()).as_bytes()));
    }
    let time = kind.time(json)?;
    let form = match kind {
        ConnectType::DateFields => Time::Date,
        ConnectType::TimeFields => Time::OfDay(TimeUnit::Nanoseconds),
        _ => time_of(kind)?,
    };
    form.write((time.nanoseconds() / form.unit_ns()).try_into().ok()?, out);
    Some(())
}
