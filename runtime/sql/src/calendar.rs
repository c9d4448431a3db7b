//! Lengths of time, and arithmetic with them on milliseconds since 1970. Not here: their types in expressions
//! (`intervals`).

use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use levada_model::Timestamp;

use crate::value::Failure;

pub(crate) const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// Each unit with its name in the plural, and its short names.
const UNITS: [(&str, &[&str], Interval); 10] = [
    ("MILLISECONDS", &["MS", "MSEC"], Interval::of_ms(1)),
    ("SECONDS", &["S", "SEC"], Interval::of_ms(1_000)),
    ("MINUTES", &["M", "MIN"], Interval::of_ms(60_000)),
    ("HOURS", &["H", "HR"], Interval::of_ms(3_600_000)),
    ("DAYS", &["D"], Interval::of_ms(DAY_MS)),
    ("WEEKS", &["W"], Interval::WEEK),
    ("MONTHS", &["MON"], Interval { months: 1, ms: 0 }),
    ("QUARTERS", &[], Interval { months: 3, ms: 0 }),
    ("YEARS", &["Y", "YR"], Interval { months: 12, ms: 0 }),
    ("DECADES", &[], Interval { months: 120, ms: 0 }),
];
/// Buckets of a fixed length count from Monday, 2000-01-03, as in DuckDB. Those of months count from the start of that
/// year.
const ORIGIN_MS: i64 = 946_857_600_000;
const ORIGIN_YEAR: i64 = 2000;

pub(crate) const UNKNOWN_UNIT: &str =
    "unknown unit: expected MILLISECOND, SECOND, MINUTE, HOUR, DAY, WEEK, MONTH, QUARTER, YEAR or DECADE";
const MONTH_MS: i64 = 30 * DAY_MS;
const NO_INTERVAL: Failure = Failure::Invalid("expected numbers with units, such as '1 day 2 hours'");

/// A length of time. Months stay apart, because their lengths differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) months: i64,
    pub(crate) ms: i64,
}

impl Interval {
    const WEEK: Self = Self::of_ms(7 * DAY_MS);

    pub(crate) const fn of_ms(ms: i64) -> Self {
        Self { months: 0, ms }
    }

    /// The length of a unit, by any of its names.
    pub(crate) fn of_unit(word: &str) -> Option<Self> {
        let word = word.to_ascii_uppercase();
        let singular = word.trim_end_matches('S');
        let found = UNITS.iter().find(|(name, short, _)| {
            name.trim_end_matches('S') == singular || short.contains(&&*word) || short.contains(&singular)
        });
        found.map(|unit| unit.2)
    }

    /// Reads a text such as `5 minutes`, `1h30m` or `-1 day 02:30:00`.
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        let mut sum = Self::default();
        let mut rest = text.trim();
        loop {
            let (number, after) =
                rest.split_at(rest.find(|c: char| c == ' ' || c.is_alphabetic()).unwrap_or(rest.len()));
            let after = after.trim_start();
            let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
            let part = match Self::of_unit(unit) {
                Some(unit) => unit.times(number.parse().map_err(|_| NO_INTERVAL)?)?,
                None if unit.is_empty() && number.contains(':') => Self::parse_clock(number)?,
                None => return Err(NO_INTERVAL),
            };
            sum = sum.plus(part)?;
            rest = after.trim_start_matches([' ', ',']);
            if rest.is_empty() {
                return Ok(sum);
            }
        }
    }

    /// Reads hours, minutes and perhaps seconds, with colons between them.
    fn parse_clock(text: &str) -> Result<Self, Failure> {
        let (sign, text) = text.strip_prefix('-').map_or((1.0, text), |text| (-1.0, text));
        let mut parts = text.splitn(3, ':').zip([3_600_000, 60_000, 1_000]);
        parts.try_fold(Self::default(), |sum, (number, unit_ms)| {
            sum.plus(Self::of_ms(unit_ms).times(sign * number.parse::<f64>().map_err(|_| NO_INTERVAL)?)?)
        })
    }

    pub(crate) fn plus(self, other: Self) -> Result<Self, Failure> {
        let sum = self.months.checked_add(other.months).zip(self.ms.checked_add(other.ms));
        sum.map(|(months, ms)| Self { months, ms }).ok_or(Failure::OVERFLOW)
    }

    /// The product, rounded to milliseconds.
    pub(crate) fn times(self, factor: f64) -> Result<Self, Failure> {
        let months = self.months as f64 * factor;
        let ms = (self.ms as f64 * factor).round();
        // Up to here, a double has all whole numbers.
        if months.abs().max(ms.abs()) > (1_u64 << 53) as f64 || !factor.is_finite() {
            return Err(Failure::OVERFLOW);
        }
        if (months - months.round()).abs() > 1e-9 {
            return Err(Failure::Invalid("a month has no fixed length, so expected whole months"));
        }
        Ok(Self { months: months.round() as i64, ms: ms as i64 })
    }

    /// The exact product with a whole number.
    pub(crate) fn repeated(self, count: i64) -> Result<Self, Failure> {
        let product = self.months.checked_mul(count).zip(self.ms.checked_mul(count));
        product.map(|(months, ms)| Self { months, ms }).ok_or(Failure::OVERFLOW)
    }

    /// Returns the length in milliseconds, counting a month as 30 days.
    pub(crate) fn total_ms(self) -> Result<i64, Failure> {
        i64::try_from(self.length()).map_err(|_| Failure::OVERFLOW)
    }

    /// Returns [`total_ms`](Self::total_ms) in a type that cannot overflow.
    pub(crate) fn length(self) -> i128 {
        i128::from(self.months) * i128::from(MONTH_MS) + i128::from(self.ms)
    }

    /// Whether its length has another number of whole months than `months`, as `'40 days'` and `'1 month -1 day'` do.
    pub(crate) fn overlaps_months(self) -> bool {
        self.ms / MONTH_MS != 0 || self.months.signum() * self.ms.signum() < 0
    }

    /// Adds the interval to a time. The months come first, and a day that the new month lacks becomes its last day.
    pub(crate) fn after(self, mut ms: i64) -> Result<i64, Failure> {
        if self.months != 0 {
            let months = jiff::Span::new().try_months(self.months).map_err(|_| Failure::YEAR)?;
            ms = utc_ms(civil(ms)?.checked_add(months).map_err(|_| Failure::YEAR)?);
        }
        ms.checked_add(self.ms).ok_or(Failure::OVERFLOW)
    }

    /// The start of the bucket of this length that has the time, on the clocks of the zone.
    pub(crate) fn bucket_start(self, ms: i64, zone: &TimeZone) -> Result<i64, Failure> {
        let local = to_local(ms, zone)?;
        let start = match self.bucket_number(local)? {
            number if self.months == 0 => Self::of_ms(ORIGIN_MS).after(self.repeated(number)?.ms)?,
            number => self.repeated(number)?.after(ORIGIN_MS - 2 * DAY_MS)?,
        };
        // The clocks show an hour twice when summer time ends. Only the offset of the time itself tells the two apart.
        let with_same_offset = ms.saturating_sub(local.saturating_sub(start));
        if self.months == 0 && self.ms < DAY_MS && to_local(with_same_offset, zone)? == start {
            return Ok(with_same_offset);
        }
        from_local(start, zone)
    }

    /// How many units begin after `start` and up to `end`. As in DuckDB, weeks are the days divided by 7.
    pub(crate) fn starts_between(self, start: i64, end: i64) -> Result<i64, Failure> {
        if self == Self::WEEK {
            return Ok(Self::of_ms(DAY_MS).starts_between(start, end)? / 7);
        }
        self.bucket_number(end)?.checked_sub(self.bucket_number(start)?).ok_or(Failure::OVERFLOW)
    }

    /// How many whole units pass from `start` to `end`.
    pub(crate) fn fits_between(self, start: i64, end: i64) -> Result<i64, Failure> {
        if self.months == 0 {
            return Ok(end.checked_sub(start).ok_or(Failure::OVERFLOW)? / self.ms);
        }
        let first = start.min(end);
        let last = start.max(end);
        let begun = month_number(civil(last)?.date()) - month_number(civil(first)?.date());
        let whole = begun - i64::from(Self { months: begun, ms: 0 }.after(first)? > last);
        Ok(if start <= end { whole } else { -whole } / self.months)
    }

    fn bucket_number(self, ms: i64) -> Result<i64, Failure> {
        match (self.months, self.ms) {
            (0, 1..) => Ok(ms.checked_sub(ORIGIN_MS).ok_or(Failure::OVERFLOW)?.div_euclid(self.ms)),
            (1.., 0) => Ok(month_number(civil(ms)?.date()).div_euclid(self.months)),
            _ => Err(Failure::Invalid("expected a positive interval that has only months, or none")),
        }
    }
}

/// The name of a unit in the plural, if the word is its full name.
pub(crate) fn unit_name(word: &str) -> Option<&'static str> {
    let mut names = UNITS.iter().map(|unit| unit.0);
    names.find(|name| name.eq_ignore_ascii_case(word) || name[..name.len() - 1].eq_ignore_ascii_case(word))
}

/// The date and the time of day in UTC.
pub(crate) fn civil(ms: i64) -> Result<DateTime, Failure> {
    Timestamp(ms).to_civil(Offset::UTC).filter(|time| time.year() >= 1).ok_or(Failure::YEAR)
}

/// The time at which the clocks of UTC show what those of the zone show at this time.
pub(crate) fn to_local(ms: i64, zone: &TimeZone) -> Result<i64, Failure> {
    // The last day of the year 9999, a common "never", is beyond the library's instants.
    let instant = jiff::Timestamp::from_millisecond(ms).unwrap_or(jiff::Timestamp::MAX);
    ms.checked_add(i64::from(zone.to_offset(instant).seconds()) * 1_000).ok_or(Failure::OVERFLOW)
}

/// The inverse of [`to_local`].
pub(crate) fn from_local(ms: i64, zone: &TimeZone) -> Result<i64, Failure> {
    Ok(moment(civil(ms)?, zone))
}

/// When the clocks of the zone show this time. If they skip it or show it twice, the offset before their change counts.
pub(crate) fn moment(local: DateTime, zone: &TimeZone) -> i64 {
    let offset = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset,
        AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
    };
    Timestamp::from_civil(local, offset).0
}

pub(crate) fn utc_ms(time: DateTime) -> i64 {
    Timestamp::from_civil(time, Offset::UTC).0
}

fn month_number(date: Date) -> i64 {
    (i64::from(date.year()) - ORIGIN_YEAR) * 12 + i64::from(date.month()) - 1
}
