//! The logical types of Avro and of Kafka Connect for dates and times, as RFC 3339 text. A local timestamp has no zone.

use jiff::civil;
use jiff::fmt::temporal::Pieces;
use levada_model::TimeUnit::{self, Microseconds, Milliseconds, Nanoseconds};
use levada_model::{Counting, Number, TimeDoubt, TimeReading, parse_date_ns};

use crate::error::{Mismatch, shorten};
use crate::scalars::{SECONDS_PER_DAY, is_in_calendar, write_date, write_date_time, write_number, write_time};
use crate::types::Input;

const NS_PER_MS: i128 = 1_000_000;

/// What a number counts.
#[derive(Clone, Copy)]
pub(crate) enum Time {
    Date,
    OfDay(TimeUnit),
    Instant(TimeUnit),
    Local(TimeUnit),
}

impl Time {
    /// The logical type of this name, if it exists for the base type.
    pub(crate) fn named(logical: &str, base: &str) -> Option<Self> {
        Some(match (logical, base) {
            ("date", "int") => Self::Date,
            ("time-millis", "int") => Self::OfDay(Milliseconds),
            ("time-micros", "long") => Self::OfDay(Microseconds),
            ("timestamp-millis", "long") => Self::Instant(Milliseconds),
            ("timestamp-micros", "long") => Self::Instant(Microseconds),
            ("timestamp-nanos", "long") => Self::Instant(Nanoseconds),
            ("local-timestamp-millis", "long") => Self::Local(Milliseconds),
            ("local-timestamp-micros", "long") => Self::Local(Microseconds),
            ("local-timestamp-nanos", "long") => Self::Local(Nanoseconds),
            _ => return None,
        })
    }

    /// Writes a JSON string, or the number if RFC 3339 cannot express it.
    pub(crate) fn write(self, number: i64, out: &mut Vec<u8>) {
        if !self.has_text(number) {
            return write_number(number, out);
        }
        let digits = self.digits();
        let seconds = number.div_euclid(10_i64.pow(digits));
        let fraction = number.rem_euclid(10_i64.pow(digits)) as u32;
        out.push(b'"');
        match self {
            Self::Date => write_date(number, out),
            Self::OfDay(_) => write_time(seconds as u32, fraction, digits, out),
            Self::Local(_) => write_date_time(seconds, fraction, digits, out),
            Self::Instant(_) => {
                write_date_time(seconds, fraction, digits, out);
                out.push(b'Z');
            }
        }
        out.push(b'"');
    }

    /// The number for a text. No digit of the text may be lost, except those that SQL has only passed on.
    pub(crate) fn parse(self, text: &str, input: Input) -> Result<i64, Mismatch> {
        let Some(ns) = self.nanoseconds(text) else { return Err(self.mismatch(text, "is not a valid")) };
        let number = ns.div_euclid(self.unit_ns());
        let lost_ns = ns - number * self.unit_ns();
        if lost_ns > 0 && (input != Input::Row || lost_ns >= NS_PER_MS) {
            return Err(self.mismatch(text, "is more precise than this"));
        }
        number.try_into().map_err(|_| {
            Mismatch::new(format!("{:?} does not fit a long in nanoseconds: expected 1678 to 2261", shorten(text)))
        })
    }

    /// What a JSON number looks like, if it is probably not in this unit.
    pub(crate) fn doubt(self, number: &str) -> Option<TimeDoubt> {
        let counting = match self {
            Self::Date => Counting::DateField,
            Self::OfDay(_) => return None,
            Self::Instant(unit) | Self::Local(unit) => Counting::Field(unit),
        };
        TimeReading::of(number, counting).ok()?.certain().err()
    }

    /// The message for such a number.
    #[cold]
    pub(crate) fn doubted(self, number: &str, doubt: TimeDoubt) -> Mismatch {
        let (unit, example) = match self {
            Self::Date => ("days", "2026-01-31"),
            Self::OfDay(unit) | Self::Instant(unit) | Self::Local(unit) => (unit.name(), "2026-01-31T12:00:00Z"),
        };
        let cause = format!("{} is read as {unit} since 1970, but looks like {}", shorten(number), doubt.name());
        Mismatch::new(format!("{cause}: convert it, or write the time that you mean as a string like {example:?}"))
    }

    /// The input that fits, for a message.
    pub(crate) fn expected(self) -> String {
        let fraction = "0".repeat(self.digits() as usize);
        let unit = self.unit_name();
        match self {
            Self::Date => format!("a string like \"2026-01-31\", or a number of {unit} since 1970"),
            Self::OfDay(_) => format!("a string like \"12:00:00.{fraction}\", or a number of {unit} since midnight"),
            Self::Instant(_) | Self::Local(_) => {
                let zone = if matches!(self, Self::Instant(_)) { "Z" } else { "" };
                format!("a string like \"2026-01-31T12:00:00.{fraction}{zone}\", or a number of {unit} since 1970")
            }
        }
    }

    /// Whether RFC 3339 can express a number.
    pub(crate) fn has_text(self, number: i64) -> bool {
        let days = number.div_euclid(10_i64.pow(self.digits()) * SECONDS_PER_DAY);
        match self {
            Self::Date => is_in_calendar(number),
            Self::OfDay(_) => days == 0,
            Self::Instant(_) | Self::Local(_) => is_in_calendar(days),
        }
    }

    pub(crate) fn unit_name(self) -> &'static str {
        ["days", "milliseconds", "microseconds", "nanoseconds"][self.digits() as usize / 3]
    }

    /// The length of its unit.
    pub(crate) fn unit_ns(self) -> i128 {
        match self {
            Self::Date => i128::from(SECONDS_PER_DAY) * 1_000_000_000,
            _ => 10_i128.pow(9 - self.digits()),
        }
    }

    /// Returns the number of fractional digits of the seconds.
    fn digits(self) -> u32 {
        match self {
            Self::Date => 0,
            Self::OfDay(unit) | Self::Instant(unit) | Self::Local(unit) => 3 * unit as u32,
        }
    }

    fn nanoseconds(self, text: &str) -> Option<i128> {
        match self {
            // A number in a string has no known unit.
            _ if Number::parse(text.trim()).is_some() => None,
            // jiff would skip a date and an offset.
            Self::OfDay(_) if !text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b':' | b'.')) => None,
            Self::OfDay(_) => Some(text.parse::<civil::Time>().ok()?.duration_since(civil::Time::MIN).as_nanos()),
            Self::Local(_) if Pieces::parse(text).ok()?.to_numeric_offset().is_some_and(|to| !to.is_zero()) => None,
            _ => parse_date_ns(text).ok(),
        }
    }

    fn mismatch(self, text: &str, problem: &str) -> Mismatch {
        let noun = match self {
            Self::Date => "date",
            Self::OfDay(_) => "time of day",
            Self::Instant(_) => "timestamp",
            Self::Local(_) => "local timestamp",
        };
        Mismatch::new(format!("{:?} {problem} {noun}: expected {}", shorten(text), self.expected()))
    }
}
