//! The one function in which a number becomes a time or a date: [`TimeReading::of`]. Its caller gets the time only
//! together with the doubt about its unit. The test `one_meaning` of the program fails for a caller that it does not
//! know.

use std::ops::{Range, RangeInclusive};

use jiff::civil::Date;

use super::{EPOCH, NS_PER_MS, TimeCause, TimeError, TimeUnit, parse_date, parse_date_ns};
use crate::Timestamp;
use crate::values::scalar::{Digits, parse_integer};

const DAY_MS: i64 = 86_400_000;
/// The digits of a date such as 20260131. A usual time has more in each unit.
const DATE_DIGITS: usize = 8;
/// The days since 1970 up to the year 9999. Java and the formats of tables also have years before the first one.
const DAYS: RangeInclusive<i64> = -4_371_587..=2_932_896;
/// A column of dates reads a number as milliseconds from this size on. A smaller one can be a date such as 20260131.
const DATE_MS_MIN: u64 = 100_000_000;
/// The years 2000 to 2049, as spreadsheets count their days. Since 1970, these would be the years 2070 to 2119.
const SPREADSHEET_DAYS: Range<i64> = 36_526..54_789;
/// The days since 1970 of the years 2000 to 2099.
const USUAL_DAYS: Range<i64> = 10_957..47_482;

/// What a number counts, and who says so. That decides which numbers are doubtful.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counting {
    /// Milliseconds, because no unit is known.
    Assumed,
    /// Milliseconds in an expression of SQL, where the number of a `DATE` is easily taken for them.
    Expression,
    /// The unit that a user has set for this data.
    Stated(TimeUnit),
    /// The unit in the schema of the value's own writer. There is no doubt.
    Written(TimeUnit),
    /// Days, by such a schema.
    WrittenDays,
    /// The unit of a schema's field for which the number is encoded.
    Field(TimeUnit),
    /// The days of such a field.
    DateField,
    /// Days, as SQL writes a date; a large number is milliseconds. A text gives the day as it is written, whatever its
    /// offset.
    DateColumn,
    /// Like `DateColumn`, in a SQL expression, where no declared type says that the days count from 1970.
    DateExpression,
    /// A date column in a row that an earlier step of SQL has checked. There is no doubt.
    CheckedDateColumn,
}

/// A time that is read, with the doubt about its unit.
#[must_use]
#[derive(Debug)]
pub struct TimeReading {
    time: ExactTime,
    doubt: Option<TimeDoubt>,
}

/// A time with all its digits. Only a [`TimeReading`] makes one.
#[non_exhaustive]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExactTime {
    /// Rounded down to a millisecond.
    pub ms: Timestamp,
    /// The nanoseconds after that millisecond.
    pub rest_ns: u32,
}

/// What a number looks like, if it is probably not in the unit in which it is read. It is only a doubt: small times can
/// be meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeDoubt {
    /// A time in this unit.
    Unit(TimeUnit),
    /// A date such as 20260131.
    CompactDate,
    /// Days since 1900, such as 46053. Only a number for the field of a schema, or in an expression, gets this doubt.
    SpreadsheetDay,
    /// Days since 1970, such as 20484. Only a number in an [expression](Counting::Expression) gets this doubt.
    Days,
}

impl TimeReading {
    /// The time of a decimal number, which may have a fraction and an exponent, or of a [date](parse_date). It can be
    /// negative.
    ///
    /// # Errors
    /// If the text is neither.
    pub fn of(text: &str, counting: Counting) -> Result<Self, TimeError> {
        let text = text.trim();
        let unit = match counting {
            Counting::Assumed | Counting::Expression => TimeUnit::Milliseconds,
            Counting::Stated(unit) | Counting::Written(unit) | Counting::Field(unit) => unit,
            Counting::DateField | Counting::WrittenDays => return Self::of_days(text, counting),
            Counting::DateColumn => return Self::of_day(text, Counting::Assumed),
            Counting::DateExpression => {
                let reading = Self::of_day(text, Counting::Assumed)?;
                let is_doubted = Counting::days_in(text).is_some_and(|day| SPREADSHEET_DAYS.contains(&i64::from(day)));
                return Ok(if is_doubted {
                    Self { doubt: Some(TimeDoubt::SpreadsheetDay), ..reading }
                } else {
                    reading
                });
            }
            Counting::CheckedDateColumn => return Self::of_day(text, Counting::Written(TimeUnit::Milliseconds)),
        };
        let time = match ExactTime::of_number(text, unit) {
            Some(time) => time,
            // Nanoseconds that are read as seconds have more than 64 bits, and must get their doubt too.
            None if matches!(counting, Counting::Field(_)) && TimeUnit::guess(text).is_some() => {
                ExactTime::of_ms(i64::MAX)
            }
            None => return Self::of_date(text),
        };
        let doubt = match counting {
            _ if time.ms.is_usual() => None,
            Counting::Expression if looks_like_days(time.ms.0) => Some(TimeDoubt::Days),
            Counting::Assumed | Counting::Expression => TimeDoubt::of(text, None),
            Counting::Stated(_) => TimeDoubt::of(text, Some(unit)),
            Counting::Field(_) => TimeDoubt::in_field(text, Some(unit)),
            _ => None,
        };
        Ok(Self { time, doubt })
    }

    /// [`of`](Self::of) for the digits of an integer. It is quick for the usual milliseconds.
    ///
    /// # Errors
    /// As there.
    #[inline]
    pub fn of_integer(number: i64, counting: Counting) -> Result<Self, TimeError> {
        let is_certain = match counting {
            Counting::Assumed | Counting::Expression => Timestamp(number).is_usual(),
            _ => counting == Counting::Written(TimeUnit::Milliseconds),
        };
        if is_certain {
            return Ok(Self { time: ExactTime::of_ms(number), doubt: None });
        }
        Self::of(&number.to_string(), counting)
    }

    /// The time, for a caller that uses it in spite of a doubt. `warn` must show that doubt to the user.
    pub fn or_warn(self, warn: impl FnOnce(TimeDoubt)) -> ExactTime {
        if let Some(doubt) = self.doubt {
            warn(doubt);
        }
        self.time
    }

    /// The time, for a caller that rejects a doubtful one.
    ///
    /// # Errors
    /// The doubt.
    pub fn certain(self) -> Result<ExactTime, TimeDoubt> {
        self.doubt.map_or(Ok(self.time), Err)
    }

    fn of_date(text: &str) -> Result<Self, TimeError> {
        let time = ExactTime::of_ns(parse_date_ns(text)?).expect("a date has fewer than 64 bits");
        Ok(Self { time, doubt: None })
    }

    fn of_days(text: &str, counting: Counting) -> Result<Self, TimeError> {
        let Some(ms) = parse_integer(text).ok().and_then(|days| days.checked_mul(DAY_MS)) else {
            return Self::of_date(text);
        };
        let is_certain = counting == Counting::WrittenDays || ms < SPREADSHEET_DAYS.start * DAY_MS;
        Ok(Self { time: ExactTime::of_ms(ms), doubt: if is_certain { None } else { TimeDoubt::in_field(text, None) } })
    }

    /// `milliseconds` is the counting of a number that is too large for days.
    fn of_day(text: &str, milliseconds: Counting) -> Result<Self, TimeError> {
        if text.as_bytes().get(4) == Some(&b'-')
            && let Some(Ok(day)) = text.get(..10).map(str::parse::<Date>)
        {
            let ms = day.duration_since(EPOCH.date()).as_secs() * 1_000;
            return Ok(Self { time: ExactTime::of_ms(ms), doubt: None });
        }
        if let Some(days) = Counting::days_in(text) {
            return Ok(Self { time: ExactTime::of_ms(i64::from(days) * DAY_MS), doubt: None });
        }
        let is_number = Digits::parse(text).is_some();
        let reading = Self::of(text, milliseconds)?;
        if !DAYS.contains(&reading.time.days()) || (is_number && reading.time.ms.0.unsigned_abs() < DATE_MS_MIN) {
            return Err(TimeError::new(text, TimeCause::Spelling));
        }
        Ok(reading)
    }
}

impl Counting {
    /// The days since 1970, if the text is a number that [`DateColumn`](Self::DateColumn) reads as days.
    pub fn days_in(text: &str) -> Option<i32> {
        parse_integer(text).ok().filter(|days| DAYS.contains(days)).map(|days| days as i32)
    }
}

impl ExactTime {
    /// Returns the nanoseconds since 1970.
    pub fn nanoseconds(self) -> i128 {
        i128::from(self.ms.0) * NS_PER_MS + i128::from(self.rest_ns)
    }

    /// The number of its day in UTC, since 1970.
    pub fn days(self) -> i64 {
        self.ms.0.div_euclid(DAY_MS)
    }

    fn of_ms(ms: i64) -> Self {
        Self { ms: Timestamp(ms), rest_ns: 0 }
    }

    fn of_ns(ns: i128) -> Option<Self> {
        Some(Self {
            ms: Timestamp(ns.div_euclid(NS_PER_MS).try_into().ok()?),
            rest_ns: ns.rem_euclid(NS_PER_MS) as u32,
        })
    }

    fn of_number(text: &str, unit: TimeUnit) -> Option<Self> {
        if unit == TimeUnit::Milliseconds
            && let Ok(ms) = text.parse()
        {
            return Some(Self::of_ms(ms));
        }
        Self::of_ns(Digits::parse(text)?.scaled(unit.exponent_of_ms() + 6)?.0)
    }
}

impl TimeDoubt {
    /// The doubt about a number that is read in the `stated` unit, or else as milliseconds. None for other text.
    ///
    /// A user who states a unit can mean times near 1970, so then only a finer unit is a doubt.
    pub fn of(number: &str, stated: Option<TimeUnit>) -> Option<Self> {
        let unit = stated.unwrap_or_default();
        let time = unit.parse_number(number);
        if time.is_some_and(Timestamp::is_usual) {
            return None;
        }
        if number.len() <= DATE_DIGITS {
            let is_date = stated.is_none() && number.len() == DATE_DIGITS && number.starts_with("20");
            return (is_date && parse_date(number).is_ok()).then_some(Self::CompactDate);
        }
        let mut guess = TimeUnit::guess(number);
        if guess.is_none() && !time.is_some_and(Timestamp::is_in_calendar) {
            let mut units = TimeUnit::ALL.into_iter();
            guess = units.find(|unit| unit.parse_number(number).is_some_and(Timestamp::is_in_calendar));
        }
        guess.filter(|guess| stated.is_none() || *guess > unit).map(Self::Unit)
    }

    /// Returns the doubt about a number of milliseconds. This is fast for a usual time.
    pub fn of_ms(ms: i64) -> Option<Self> {
        if Timestamp(ms).is_usual() { None } else { Self::of(&ms.to_string(), None) }
    }

    /// The words after "looks like".
    pub fn name(self) -> &'static str {
        match self {
            Self::Unit(unit) => unit.name(),
            Self::CompactDate => "a date",
            Self::SpreadsheetDay => "a day of a spreadsheet",
            Self::Days => "days",
        }
    }

    /// The doubt about a number for a field that counts in this unit, or else in days. Its writer may not know that
    /// unit.
    #[cold]
    fn in_field(number: &str, unit: Option<TimeUnit>) -> Option<Self> {
        let whole = number.split('.').next().and_then(|whole| whole.parse::<i64>().ok());
        // A round number is more likely a small time that is meant.
        if whole.is_some_and(|day| SPREADSHEET_DAYS.contains(&day) && (unit.is_none() || day % 1_000 != 0)) {
            return Some(Self::SpreadsheetDay);
        }
        TimeUnit::guess(number).map(Self::Unit).or(Self::of(number, None).filter(|doubt| *doubt == Self::CompactDate))
    }
}

/// A round number is more likely a small time that is meant.
fn looks_like_days(number: i64) -> bool {
    USUAL_DAYS.contains(&number) && number % 100 != 0
}

#[cfg(test)]
mod tests {
    use super::TimeDoubt::{CompactDate, Days, SpreadsheetDay, Unit};
    use super::TimeUnit::{Microseconds, Milliseconds, Seconds};
    use super::*;

    #[test]
    fn the_doubt_depends_on_who_knows_the_unit() {
        for (text, counting, expected) in [
            ("1769860800", Counting::Assumed, Err(Unit(Seconds))),
            ("1769860800", Counting::Stated(Milliseconds), Ok(1_769_860_800)),
            ("1769860800", Counting::Field(Milliseconds), Err(Unit(Seconds))),
            ("1769860800000", Counting::Field(Microseconds), Err(Unit(Milliseconds))),
            ("1769860800000", Counting::Written(Microseconds), Ok(1_769_860_800)),
            ("46053.5", Counting::Field(Seconds), Err(SpreadsheetDay)),
            ("50000", Counting::Field(Milliseconds), Ok(50_000)),
            ("46053", Counting::DateField, Err(SpreadsheetDay)),
            ("20260131", Counting::DateField, Err(CompactDate)),
            ("1769860800", Counting::DateField, Err(Unit(Seconds))),
            ("20484", Counting::DateField, Ok(20_484 * DAY_MS)),
            ("46053", Counting::DateColumn, Ok(46_053 * DAY_MS)),
            ("46053", Counting::DateExpression, Err(SpreadsheetDay)),
            ("20484", Counting::DateExpression, Ok(20_484 * DAY_MS)),
            ("2026-01-31T00:30:00+01:00", Counting::DateColumn, Ok(20_484 * DAY_MS)),
            ("1769860800", Counting::DateColumn, Err(Unit(Seconds))),
            ("1769860800", Counting::CheckedDateColumn, Ok(1_769_860_800)),
            ("46053", Counting::WrittenDays, Ok(46_053 * DAY_MS)),
            ("20484", Counting::Assumed, Ok(20_484)),
            ("20484", Counting::Expression, Err(Days)),
            ("1769860800", Counting::Expression, Err(Unit(Seconds))),
            ("1769860800000", Counting::Expression, Ok(1_769_860_800_000)),
        ] {
            let time = TimeReading::of(text, counting).expect(text).certain();
            assert_eq!(time.map(|time| time.ms.0), expected, "{text} as {counting:?}");
            if let Ok(number) = text.parse() {
                assert_eq!(TimeReading::of_integer(number, counting).expect(text).certain(), time, "{text}");
            }
        }
    }
}
