//! Times as people and programs write them: numbers in a unit, and dates. Not here: the clock.

use std::fmt;
use std::str::FromStr;

use jiff::civil::{DateTime, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The seconds of the years 1990 to 2099. A number in the wrong unit is far outside of them.
const USUAL_SECONDS: std::ops::Range<i64> = 631_152_000..4_102_444_800;
/// Most characters of a text that an error repeats.
const SHOWN_CHARS_MAX: usize = 64;

/// The spellings of a date that have one meaning. Full names of months are first, because `%b` matches their start.
const DATES: &[&str] = &[
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d.%m.%Y",
    "%d %B %Y",
    "%d %b %Y",
    "%d-%b-%Y",
    "%d/%b/%Y",
    "%B %d, %Y",
    "%b %d, %Y",
    "%b %d %Y",
    "%b %d %H:%M:%S UTC %Y",
    "%b %d %H:%M:%S %Y",
];
const TIMES: &[&str] = &["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

/// The unit of a number that counts from the start of 1970 (UTC). Finer units sort later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TimeUnit {
    /// `s`
    #[serde(rename = "s")]
    Seconds,
    /// `ms`
    #[default]
    #[serde(rename = "ms")]
    Milliseconds,
    /// `us`
    #[serde(rename = "us")]
    Microseconds,
    /// `ns`
    #[serde(rename = "ns")]
    Nanoseconds,
}

/// A text that is no time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid time {text:?}: {cause}")]
pub struct TimeError {
    /// The start of the text.
    pub text: String,
    /// What is wrong with it.
    pub cause: TimeCause,
}

/// Why a text is no time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeCause {
    /// Such as `01/02/2026`. `13/02/2026` is rejected too, so that no file is read in part.
    #[error("the order of day and month is not known; write the year first, like 2026-01-31")]
    DayOrMonth,
    /// The name of a zone, which can have several meanings.
    #[error("the time zone is not known; write UTC, or an offset like +01:00")]
    Zone,
    /// Anything else.
    #[error("expected a date like 2026-01-31 or 2026-01-31T12:00:00Z, or milliseconds since 1970")]
    Spelling,
}

impl TimeUnit {
    const ALL: [Self; 4] = [Self::Seconds, Self::Milliseconds, Self::Microseconds, Self::Nanoseconds];

    /// The time of a decimal number, which may have a fraction and an exponent. It is exact, and rounded down to a millisecond.
    /// None if the text is no number, or the time has more than 64 bits.
    pub fn parse_number(self, text: &str) -> Option<Timestamp> {
        if self == Self::Milliseconds
            && let Ok(ms) = text.parse()
        {
            return Some(Timestamp(ms));
        }
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let sign = if whole.starts_with('-') { -1 } else { 1 };
        let (mut number, mut exponent) = (whole.parse::<i128>().ok()?, i32::from(exponent.parse::<i8>().ok()?));
        // 18 digits are finer than a nanosecond, also before an exponent of 9.
        for digit in fraction.bytes().take(18) {
            number = number.checked_mul(10)?.checked_add(sign * i128::from(digit - b'0'))?;
            exponent -= 1;
        }
        exponent += self.exponent_of_ms();
        let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
        let ms = if exponent < 0 { number.div_euclid(scale) } else { number.checked_mul(scale)? };
        ms.try_into().ok().map(Timestamp)
    }

    /// The time of a number in this unit, or of a date.
    ///
    /// # Errors
    /// If it is neither.
    pub fn parse_time(self, text: &str) -> Result<Timestamp, TimeError> {
        self.parse_number(text.trim()).map_or_else(|| parse_date(text), Ok)
    }

    /// The unit in which a number is a time from 1990 to 2099, if there is one.
    pub fn guess(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|unit| unit.parse_number(text).is_some_and(Timestamp::is_usual))
    }

    /// `s`, `ms`, `us` or `ns`.
    pub fn symbol(self) -> &'static str {
        ["s", "ms", "us", "ns"][self as usize]
    }

    /// Its word in a sentence, such as `seconds`.
    pub fn name(self) -> &'static str {
        ["seconds", "milliseconds", "microseconds", "nanoseconds"][self as usize]
    }

    /// The unit has 10 to this power milliseconds.
    fn exponent_of_ms(self) -> i32 {
        3 - 3 * self as i32
    }
}

impl fmt::Display for TimeUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.symbol())
    }
}

impl FromStr for TimeUnit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let unit = Self::ALL.into_iter().find(|unit| unit.symbol() == text);
        unit.ok_or_else(|| format!("invalid unit {text:?}: expected s, ms, us or ns"))
    }
}

impl Timestamp {
    /// Whether it is in the years 1990 to 2099.
    pub fn is_usual(self) -> bool {
        USUAL_SECONDS.contains(&(self.0 / 1_000))
    }
}

/// The time of a number of milliseconds since 1970, or of a [date](parse_date). It can be negative.
///
/// # Errors
/// If the text is neither.
pub fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    TimeUnit::Milliseconds.parse_time(text)
}

/// The time of a date: ISO 8601, and what mail, web servers, databases, spreadsheets and the usual languages write. Without a zone
/// it is UTC, and without a time of day it is midnight.
///
/// # Errors
/// If the text is no date, or could mean several.
pub fn parse_date(text: &str) -> Result<Timestamp, TimeError> {
    let text = text.trim();
    let time = match Pieces::parse(text) {
        Ok(pieces) => read_iso(&pieces),
        Err(_) => read_dotnet(text).map_or_else(|| read_spelled(text), Ok),
    };
    time.map_err(|cause| TimeError { text: text.chars().take(SHOWN_CHARS_MAX).collect(), cause })
}

fn read_iso(pieces: &Pieces<'_>) -> Result<Timestamp, TimeCause> {
    let offset = pieces.to_numeric_offset().or(pieces.time_zone_annotation().is_none().then_some(Offset::UTC));
    to_timestamp(pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight())), offset.ok_or(TimeCause::Zone)?)
}

/// `/Date(1767225605000)/`, as Windows PowerShell writes a time in JSON. An offset after the number does not change it.
fn read_dotnet(text: &str) -> Option<Timestamp> {
    let inner = text.strip_prefix("/Date(")?.strip_suffix(")/")?;
    let end = inner.rfind(['+', '-']).filter(|sign| *sign > 0).unwrap_or(inner.len());
    inner[..end].parse().ok().map(Timestamp)
}

/// An optional weekday, a date, an optional time, an optional zone.
fn read_spelled(mut text: &str) -> Result<Timestamp, TimeCause> {
    let is_year_last = take(&["%d/%d/%y", "%d-%d-%y"], &mut { text }, |_| true).is_some();
    take(&["%A", "%a"], &mut text, |_| true);
    let day = take(DATES, &mut text, |day| day.year() >= Some(1_000));
    let day = day.ok_or(if is_year_last { TimeCause::DayOrMonth } else { TimeCause::Spelling })?;
    text = text.strip_prefix(['T', ':']).unwrap_or(text);
    let time = take(TIMES, &mut text, |_| true).as_ref().unwrap_or(&day).to_time().map_err(|_| TimeCause::Spelling)?;
    let date = day.to_date().map_err(|_| TimeCause::Spelling)?;
    to_timestamp(date.to_datetime(time), read_zone(text)?)
}

/// Nothing, `UTC`, or an offset. A name may follow an offset, as in Go and JavaScript.
fn read_zone(text: &str) -> Result<Offset, TimeCause> {
    let mut text = ["UTC", "GMT", "Z"].iter().find_map(|utc| text.strip_prefix(utc)).unwrap_or(text);
    let offset = take(&["%:z", "%z"], &mut text, |_| true).and_then(|zone| zone.offset());
    let is_name = text.starts_with(|first: char| first == '(' || first.is_ascii_uppercase());
    match offset {
        _ if text.is_empty() => Ok(offset.unwrap_or(Offset::UTC)),
        Some(offset) if is_name => Ok(offset),
        None if is_name => Err(TimeCause::Zone),
        _ => Err(TimeCause::Spelling),
    }
}

/// Reads the start of a text in the first format that fits, and removes it with the commas and spaces after it.
fn take(formats: &[&str], text: &mut &str, fits: impl Fn(&BrokenDownTime) -> bool) -> Option<BrokenDownTime> {
    let mut readings = formats.iter().filter_map(|format| BrokenDownTime::parse_prefix(format, *text).ok());
    let (fields, length) = readings.find(|(fields, _)| fits(fields))?;
    *text = text.get(length..)?.trim_start_matches([',', ' ']);
    Some(fields)
}

fn to_timestamp(time: DateTime, offset: Offset) -> Result<Timestamp, TimeCause> {
    Ok(Timestamp(offset.to_timestamp(time).map_err(|_| TimeCause::Spelling)?.as_millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-01T00:00:05Z
    const TIME: i64 = 1_767_225_605_000;

    #[test]
    fn each_spelling_of_a_date_gives_its_time() {
        let spellings = [
            ("2026-01-01T00:00:05Z", 0),
            ("2026-01-01T01:00:05+01:00", 0),
            ("2026-01-01T01:00:05+01:00[Europe/Paris]", 0),
            (" 2026-01-01T00:00:05 ", 0),
            ("2026-01-01 00:00:05.123456", 123),
            ("2026-01-01 00:00:05,123", 123),
            ("2026-01-01 01:00:05+01", 0),
            ("2026-01-01 00:00:05 UTC", 0),
            ("2026-01-01 01:00:05.25 +0100 CET", 250),
            ("2025-12-31 19:00:05 -05:00", 0),
            ("20260101T000005Z", 0),
            ("2026-01-01", -5_000),
            ("2026-1-1 0:00", -5_000),
            ("2026/01/01 00:00:05", 0),
            ("1.1.2026 00:00:05", 0),
            ("Thu, 01 Jan 2026 00:00:05 GMT", 0),
            ("01/Jan/2026:01:00:05 +0100", 0),
            ("1-Jan-2026", -5_000),
            ("Thursday, January 1, 2026 12:00:05 AM", 0),
            ("Dec 31, 2025 11:59 PM", -65_000),
            ("Thu Jan 01 2026 01:00:05 GMT+0100 (Central European Standard Time)", 0),
            ("Thu Jan  1 00:00:05 UTC 2026", 0),
            ("Thu Jan  1 00:00:05 2026", 0),
            ("/Date(1767225605000)/", 0),
            ("/Date(1767225605000+0100)/", 0),
            ("1767225605000", 0),
        ];
        for (text, ms) in spellings {
            assert_eq!(parse_time(text), Ok(Timestamp(TIME + ms)), "{text}");
        }
    }

    #[test]
    fn a_text_with_several_meanings_or_none_is_rejected_with_its_cause() {
        let rejected = [
            ("01/02/2026", TimeCause::DayOrMonth),
            ("13/02/2026 10:00", TimeCause::DayOrMonth),
            ("1/2/26", TimeCause::DayOrMonth),
            ("01-02-2026", TimeCause::DayOrMonth),
            ("2026-01-01 00:00:05 CST", TimeCause::Zone),
            ("2026-01-01T00:00:05[Europe/Paris]", TimeCause::Zone),
            ("2026-02-30", TimeCause::Spelling),
            ("2026-01-01 25:00", TimeCause::Spelling),
            ("2026-01-011", TimeCause::Spelling),
            ("2026-01-01T01:00:05 01:00", TimeCause::Spelling),
            ("1.2.26", TimeCause::Spelling),
            ("soon", TimeCause::Spelling),
            ("", TimeCause::Spelling),
        ];
        for (text, cause) in rejected {
            assert_eq!(parse_time(text).map_err(|error| error.cause), Err(cause), "{text}");
        }
    }

    #[test]
    fn numbers_are_exact_in_each_unit_and_show_their_unit() {
        let numbers = [
            ("1767225605", TimeUnit::Seconds, 0),
            ("1767225605.123", TimeUnit::Seconds, 123),
            ("1.767225605999999E9", TimeUnit::Seconds, 999),
            ("1767225605000.0", TimeUnit::Milliseconds, 0),
            ("1.767225605e+12", TimeUnit::Milliseconds, 0),
            ("1767225605001999", TimeUnit::Microseconds, 1),
            ("1767225605001999999", TimeUnit::Nanoseconds, 1),
        ];
        for (text, unit, ms) in numbers {
            assert_eq!(unit.parse_number(text), Some(Timestamp(TIME + ms)), "{text}");
            assert_eq!(TimeUnit::guess(text), Some(unit), "{text}");
        }
        assert_eq!(TimeUnit::Seconds.parse_number("-0.0005"), Some(Timestamp(-1)));
        assert_eq!(TimeUnit::guess("5000"), None);
        for none in ["", ".", "1.-5", "1e", "1e400", "99999999999999999999", "0x10", "NaN"] {
            assert_eq!(TimeUnit::Milliseconds.parse_number(none), None, "{none}");
        }
    }
}
