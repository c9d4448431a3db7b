//! The one reader of times as people and programs write them: numbers in a unit, and dates. Not here: the clock.
//!
//! jiff's own timestamps end on 9999-12-30, and databases write 9999-12-31 for "no end". So this file uses only its
//! civil times.

mod reading;

use std::fmt;
use std::str::FromStr;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

pub use self::reading::{Counting, ExactTime, TimeDoubt, TimeReading};
use crate::Timestamp;
use crate::values::scalar::Digits;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const NS_PER_MS: i128 = 1_000_000;
/// The milliseconds of the years 1 to 9999.
const CALENDAR_MS: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;
/// The seconds of the years 1990 to 2099. A number in the wrong unit is far outside of them.
const USUAL_SECONDS: std::ops::Range<i64> = 631_152_000..4_102_444_800;
/// The maximum number of characters of the input that an error quotes.
const SHOWN_CHARS_MAX: usize = 64;

/// The spellings of a date that have one meaning. Full names of months are first, because `%b` matches their start.
const DATES: &[&str] = &[
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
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

/// Which number of a date like `01/02/2026` is the day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// `31/01/2026`
    DayFirst,
    /// `01/31/2026`
    MonthFirst,
}

/// A date as people write it, with its time of day and its zone if the text has them. `Display` gives ISO 8601.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpelledDate {
    date: Date,
    time: Option<Time>,
    offset: Option<Offset>,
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
    /// The order of day and month is ambiguous, as in `01/02/2026`.
    #[error("the order of day and month is not known; write the year first, like 2026-01-31")]
    DayOrMonth,
    /// The name of a zone, which can have several meanings.
    #[error("the time zone is not known; write UTC, or an offset like +01:00")]
    Zone,
    /// A date that is after the year 9999 in UTC.
    #[error("the time is after the end of the year 9999 in UTC")]
    Range,
    /// Any other mistake.
    #[error("expected a date like 2026-01-31 or 2026-01-31T12:00:00Z, or milliseconds since 1970")]
    Spelling,
}

impl TimeError {
    fn new(text: &str, cause: TimeCause) -> Self {
        Self { text: text.chars().take(SHOWN_CHARS_MAX).collect(), cause }
    }
}

impl TimeUnit {
    const ALL: [Self; 4] = [Self::Seconds, Self::Milliseconds, Self::Microseconds, Self::Nanoseconds];

    /// The time of a decimal number, which may have a fraction and an exponent. It is exact, and rounded down to a
    /// millisecond. None if the text is no number, or the time has more than 64 bits.
    fn parse_number(self, text: &str) -> Option<Timestamp> {
        if self == Self::Milliseconds
            && let Ok(ms) = text.parse()
        {
            return Some(Timestamp(ms));
        }
        let (ms, _) = Digits::parse(text)?.scaled(self.exponent_of_ms())?;
        ms.try_into().ok().map(Timestamp)
    }

    /// The unit in which a number is a time from 1990 to 2099, if there is one.
    pub fn guess(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|unit| unit.parse_number(text).is_some_and(Timestamp::is_usual))
    }

    /// `s`, `ms`, `us` or `ns`.
    pub fn symbol(self) -> &'static str {
        ["s", "ms", "us", "ns"][self as usize]
    }

    /// Returns the name of the unit for a message, such as `seconds`.
    pub fn name(self) -> &'static str {
        ["seconds", "milliseconds", "microseconds", "nanoseconds"][self as usize]
    }

    /// The unit has 10 to this power milliseconds.
    fn exponent_of_ms(self) -> i64 {
        3 - 3 * self as i64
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

impl FromStr for DateOrder {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "day-first" => Ok(Self::DayFirst),
            "month-first" => Ok(Self::MonthFirst),
            _ => Err("expected day-first or month-first".to_owned()),
        }
    }
}

impl SpelledDate {
    /// Reads an optional weekday, a date, an optional time and an optional zone. Without an `order`, a date with dots
    /// has its day first, and one with slashes or hyphens must fit only one order.
    ///
    /// # Errors
    /// If the text is no such date, or could mean several. A year of two digits is always [`TimeCause::DayOrMonth`].
    pub fn parse(text: &str, order: Option<DateOrder>) -> Result<Self, TimeCause> {
        let mut text = text.trim();
        take(&["%A", "%a"], &mut text, |_| true);
        // A year with fewer than four digits is more likely a day, or lacks its century.
        let is_year_first = text.get(..4).is_some_and(|year| year.bytes().all(|byte| byte.is_ascii_digit()));
        let day = take(DATES, &mut text, |day| is_year_first || day.year() >= Some(1_000));
        let (date, day) = match day {
            Some(day) => (day.to_date().map_err(|_| TimeCause::Spelling)?, day),
            None => (take_day_and_month(&mut text, order)?, BrokenDownTime::default()),
        };
        text = text.strip_prefix(['T', ':']).unwrap_or(text);
        let time = take(TIMES, &mut text, |_| true).unwrap_or(day);
        let time = time.hour().map(|_| time.to_time()).transpose().map_err(|_| TimeCause::Spelling)?;
        Ok(Self { date, time, offset: read_zone(text)? })
    }

    fn to_nanoseconds(self) -> i128 {
        nanoseconds(self.date.to_datetime(self.time.unwrap_or_default()), self.offset.unwrap_or(Offset::UTC))
    }
}

impl fmt::Display for SpelledDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.time.is_none() && self.offset.is_none() {
            return write!(f, "{}", self.date);
        }
        write!(f, "{}", self.date.to_datetime(self.time.unwrap_or_default()))?;
        match self.offset.map(|offset| offset.seconds() / 60) {
            None => Ok(()),
            Some(0) => f.write_str("Z"),
            Some(minutes) => {
                let sign = if minutes < 0 { '-' } else { '+' };
                write!(f, "{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60)
            }
        }
    }
}

impl Timestamp {
    /// The time at which clocks with this offset show a date and time, rounded down to a millisecond.
    pub fn from_civil(time: DateTime, offset: Offset) -> Self {
        Self(nanoseconds(time, offset).div_euclid(NS_PER_MS) as i64)
    }

    /// What clocks with this offset show. None beyond the year 9999.
    pub fn to_civil(self, offset: Offset) -> Option<DateTime> {
        let ms = self.0.checked_add(i64::from(offset.seconds()) * 1_000)?;
        EPOCH.checked_add(SignedDuration::from_millis(ms)).ok()
    }

    /// A text like `2026-01-31T12:00:00.000Z`. Beyond the year 9999 it is the number.
    pub fn to_iso(self) -> String {
        self.to_civil(Offset::UTC).map_or_else(|| self.0.to_string(), |time| format!("{time:.3}Z"))
    }

    /// Whether it is in the years 1 to 9999.
    pub fn is_in_calendar(self) -> bool {
        CALENDAR_MS.contains(&self.0)
    }

    /// Whether it is in the years 1990 to 2099.
    pub fn is_usual(self) -> bool {
        USUAL_SECONDS.contains(&(self.0 / 1_000))
    }
}

/// The time of a date: ISO 8601, and what mail, web servers, databases, spreadsheets and the usual languages write.
/// Without a zone it is UTC, and without a time of day it is midnight.
///
/// # Errors
/// If the text is no date, or could mean several.
pub fn parse_date(text: &str) -> Result<Timestamp, TimeError> {
    parse_date_ns(text).map(|ns| Timestamp(ns.div_euclid(NS_PER_MS) as i64))
}

/// A span of time for a message, such as `840 ms`, `1.5 s` or `10 h 23 min`. From a minute on it has two units, and is
/// rounded up.
pub fn span_text(ms: u64) -> String {
    const UNITS: [(u64, &str); 4] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    for pair in UNITS.windows(2) {
        let (large_ms, large) = pair[0];
        let (small_ms, small) = pair[1];
        if ms >= large_ms {
            let count = ms.div_ceil(small_ms);
            return match (count / (large_ms / small_ms), count % (large_ms / small_ms)) {
                (whole, 0) => format!("{whole} {large}"),
                (whole, rest) => format!("{whole} {large} {rest} {small}"),
            };
        }
    }
    if ms < 1_000 { format!("{ms} ms") } else { format!("{} s", ms as f64 / 1_000.0) }
}

/// The nanoseconds since 1970 of a [date](parse_date).
///
/// # Errors
/// If the text is no date, or could mean several.
pub fn parse_date_ns(text: &str) -> Result<i128, TimeError> {
    let text = text.trim();
    let ns = match Pieces::parse(text) {
        Ok(pieces) => read_iso(&pieces),
        Err(_) => read_dotnet(text).map_or_else(|| SpelledDate::parse(text, None).map(SpelledDate::to_nanoseconds), Ok),
    };
    let ns =
        ns.and_then(|ns| if ns < i128::from(CALENDAR_MS.end) * NS_PER_MS { Ok(ns) } else { Err(TimeCause::Range) });
    ns.map_err(|cause| TimeError::new(text, cause))
}

fn read_iso(pieces: &Pieces<'_>) -> Result<i128, TimeCause> {
    let offset = pieces.to_numeric_offset().or(pieces.time_zone_annotation().is_none().then_some(Offset::UTC));
    let time = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    Ok(nanoseconds(time, offset.ok_or(TimeCause::Zone)?))
}

/// `/Date(1767225605000)/`, as Windows PowerShell writes a time in JSON. An offset after the number does not change it.
fn read_dotnet(text: &str) -> Option<i128> {
    let inner = text.strip_circumfix("/Date(", ")/")?;
    let end = inner.rfind(['+', '-']).filter(|sign| *sign > 0).unwrap_or(inner.len());
    inner[..end].parse::<i64>().ok().map(|ms| i128::from(ms) * NS_PER_MS)
}

/// Takes a date like `1/31/2026` or `31-01-2026`, if only one order of day and month fits, or both give the same date.
fn take_day_and_month(text: &mut &str, order: Option<DateOrder>) -> Result<Date, TimeCause> {
    const MONTH_FIRST: &[&str] = &["%m/%d/%Y", "%m-%d-%Y", "%m.%d.%Y"];
    const DAY_FIRST: &[&str] = &["%d/%m/%Y", "%d-%m-%Y", "%d.%m.%Y"];
    let formats: [&[&str]; 2] = match order {
        Some(DateOrder::MonthFirst) => [MONTH_FIRST, &[]],
        Some(DateOrder::DayFirst) => [&[], DAY_FIRST],
        None => [&MONTH_FIRST[..2], DAY_FIRST],
    };
    let whole = *text;
    let [month_first, day_first] = formats.map(|formats| {
        let mut rest = whole;
        let date = take(formats, &mut rest, |day| day.year() >= Some(1_000))?.to_date().ok()?;
        *text = rest;
        Some(date)
    });
    match (month_first, day_first) {
        (Some(one), Some(other)) if one != other => Err(TimeCause::DayOrMonth),
        (Some(date), _) | (_, Some(date)) => Ok(date),
        // With a year of two digits, each of the three numbers can be the year.
        _ if take(&["%d/%d/%y", "%d-%d-%y"], text, |_| true).is_some() && !text.starts_with(char::is_numeric) => {
            Err(TimeCause::DayOrMonth)
        }
        _ => Err(TimeCause::Spelling),
    }
}

/// Nothing, `UTC`, or an offset. A name may follow an offset, as in Go and JavaScript.
fn read_zone(whole: &str) -> Result<Option<Offset>, TimeCause> {
    if whole.is_empty() {
        return Ok(None);
    }
    let mut text = ["UTC", "GMT", "Z"].iter().find_map(|utc| whole.strip_prefix(utc)).unwrap_or(whole);
    let offset = take(&["%:z", "%z"], &mut text, |_| true).and_then(|zone| zone.offset());
    let is_name = text.starts_with(|first: char| first == '(' || first.is_ascii_uppercase());
    match offset {
        _ if text.is_empty() => Ok(Some(offset.unwrap_or(Offset::UTC))),
        Some(offset) if is_name => Ok(Some(offset)),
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

fn nanoseconds(time: DateTime, offset: Offset) -> i128 {
    (time.duration_since(EPOCH) - SignedDuration::from_secs(offset.seconds().into())).as_nanos()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-01T00:00:05Z
    const TIME: i64 = 1_767_225_605_000;

    fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
        TimeReading::of(text, Counting::Assumed).map(|time| time.certain().expect("no doubt").ms)
    }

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
            ("1/1/2026 12:00:05 AM", 0),
            ("12/31/2025 23:59", -65_000),
            ("31-12-2025 23:59", -65_000),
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
            ("12/02/2026 10:00", TimeCause::DayOrMonth),
            ("13/13/2026", TimeCause::Spelling),
            ("9999-12-31T23:59:59-05:00", TimeCause::Range),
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

    #[test]
    fn the_years_1_to_9999_are_read_and_written() {
        for (text, ms, iso) in [
            ("0001-01-01 00:00:00 +0000 UTC", CALENDAR_MS.start, "0001-01-01T00:00:00.000Z"),
            ("1969-12-31T23:59:59.9995Z", -1, "1969-12-31T23:59:59.999Z"),
            ("12/31/9999", CALENDAR_MS.end - 86_400_000, "9999-12-31T00:00:00.000Z"),
            ("9999-12-31 23:59:59.9999999", CALENDAR_MS.end - 1, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(parse_date(text), Ok(Timestamp(ms)), "{text}");
            assert_eq!(Timestamp(ms).to_iso(), iso);
        }
        assert_eq!(Timestamp(i64::MAX).to_iso(), i64::MAX.to_string());
        for text in ["1969-12-31T23:59:59.9995Z", "-0.5"] {
            let time = TimeReading::of(text, Counting::Assumed).expect(text).certain();
            assert_eq!(time.map(ExactTime::nanoseconds), Ok(-500_000));
        }
    }

    #[test]
    fn a_number_is_doubted_only_if_it_looks_like_something_else() {
        use TimeUnit::{Microseconds, Nanoseconds, Seconds};
        for (number, stated, doubt) in [
            ("1767225605", None, Some(TimeDoubt::Unit(Seconds))),
            ("1767225605.5", None, Some(TimeDoubt::Unit(Seconds))),
            ("1767225605000000", None, Some(TimeDoubt::Unit(Microseconds))),
            ("253402300799000000", None, Some(TimeDoubt::Unit(Microseconds))),
            ("1767225605000000000", Some(Seconds), Some(TimeDoubt::Unit(Nanoseconds))),
            ("20260131", None, Some(TimeDoubt::CompactDate)),
            ("1767225605", Some(Microseconds), None),
            ("1767225605000", None, None),
            ("157766400000", None, None),
            ("253402300799000", None, None),
            ("5000", None, None),
            ("1965-03-01T00:00:00Z", None, None),
        ] {
            assert_eq!(TimeDoubt::of(number, stated), doubt, "{number} in {stated:?}");
        }
    }

    #[test]
    fn a_span_has_the_units_that_a_person_would_use() {
        let spans = [840, 1_500, 60_000, 61_001, 37_362_840, 172_799_999].map(span_text);
        assert_eq!(spans, ["840 ms", "1.5 s", "1 min", "1 min 2 s", "10 h 23 min", "2 d"]);
    }
}
