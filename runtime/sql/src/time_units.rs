//! The one place in SQL where a number becomes a `TIMESTAMP` or a `DATE`, and what happens to the doubt about its unit.
//! Not here: which numbers are doubtful ([`TimeReading`]).

use std::fmt;

use levada_model::{Counting, TimeCause, TimeDoubt, TimeError, TimeReading, TimeUnit};

use crate::faults::Faults;
use crate::types::{ANY_DIGITS_SCALE, Type};
use crate::value::{Failure, Value};

pub(crate) const NO_DATE: &str = "expected a date like 2026-01-31, or days since 1970";
pub(crate) const NO_TIMESTAMP: &str = "expected a time like 2026-01-31T12:00:00Z, or milliseconds since 1970";
const IS_ROUNDED: &str = "rounded to 10 digits after the point, which is all that SQL keeps";
const HAS_MICROSECONDS: &str = "that has microseconds, but times are compared in milliseconds: join on a key, or write \
                                DATE_TRUNC('millisecond', …) around each side";

/// What a conversion does with a number that becomes a time, and is probably in another unit.
pub(crate) enum Doubts<'d> {
    /// The number is used as it is, because small times can be meant. The record gets a warning.
    Counted(Subject<'d>, &'d mut Faults),
    /// The conversion fails. This is for callers that expect no such number.
    Rejected,
    /// There is no doubt, because SQL has written the value, or has counted its doubts before.
    Settled,
}

/// The value that a warning names.
pub(crate) struct Subject<'d> {
    role: Role,
    name: &'d str,
    /// The struct that has it as a field.
    outer: Option<&'d Subject<'d>>,
}

/// What a value is in its query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Column,
    Expression,
    /// The column with the time of the row. No expression of the query can convert it.
    RowTime,
}

impl<'d> Doubts<'d> {
    pub(crate) fn counted(role: Role, name: &'d str, faults: &'d mut Faults) -> Self {
        Self::Counted(Subject { role, name, outer: None }, faults)
    }

    /// The doubts about a field of the value.
    pub(crate) fn within<'f>(&'f mut self, name: &'f str) -> Doubts<'f> {
        match self {
            Self::Counted(outer, faults) => {
                Doubts::Counted(Subject { role: outer.role, name, outer: Some(&*outer) }, faults)
            }
            Self::Rejected => Doubts::Rejected,
            Self::Settled => Doubts::Settled,
        }
    }

    /// The time that the schema in the record states for a number that is converted to `ty`.
    pub(crate) fn stated_time(&self, number: &Value<'_>, ty: &Type) -> Option<Value<'static>> {
        if let Self::Counted(_, faults) = self { faults.stated_times.get(number, ty) } else { None }
    }

    /// Counts a record whose column has more digits after the point than its type, if the query watches these.
    #[inline]
    pub(crate) fn warn_of_lost_digits(&mut self, text: &str, ty: &Type) {
        let Self::Counted(subject @ Subject { role: Role::Column, .. }, faults) = self else { return };
        let (kept, reason) = match ty {
            Type::Timestamp | Type::Time if faults.watched_digits.of_times => (3, HAS_MICROSECONDS),
            _ if faults.watched_digits.of_numbers && *ty == Type::ANY_DIGITS => (ANY_DIGITS_SCALE, IS_ROUNDED),
            _ => return,
        };
        let fraction = text.split_once('.').unwrap_or_default().1.bytes().take_while(u8::is_ascii_digit);
        if fraction.skip(kept.into()).any(|digit| digit != b'0') {
            let shown = if ty.is_time() { Value::String(text.into()) } else { Value::Json(text.into()) };
            faults.advise(&subject.to_string(), reason, &shown);
        }
    }

    /// The `TIMESTAMP` or the `DATE` of a number or a date.
    pub(crate) fn time_of_text(&mut self, text: &str, ty: &Type) -> Result<Value<'static>, Failure> {
        self.settle(TimeReading::of(text, self.counting(ty)), &text, ty)
    }

    /// The `TIMESTAMP` or the `DATE` of an integer.
    #[inline]
    pub(crate) fn time_of_integer(&mut self, number: i64, ty: &Type) -> Result<Value<'static>, Failure> {
        self.settle(TimeReading::of_integer(number, self.counting(ty)), &number, ty)
    }

    fn counting(&self, ty: &Type) -> Counting {
        match (self, ty) {
            (Self::Settled, Type::Date) => Counting::CheckedDateColumn,
            (Self::Counted(Subject { role: Role::Expression, .. }, _), Type::Date) => Counting::DateExpression,
            (_, Type::Date) => Counting::DateColumn,
            (Self::Settled, _) => Counting::Written(TimeUnit::Milliseconds),
            (Self::Counted(Subject { role: Role::Expression, .. }, _), _) => Counting::Expression,
            _ => Counting::Assumed,
        }
    }

    #[inline]
    fn settle(
        &mut self,
        reading: Result<TimeReading, TimeError>,
        written: &dyn fmt::Display,
        ty: &Type,
    ) -> Result<Value<'static>, Failure> {
        let reading = reading.map_err(|error| self.failure(&error, ty))?;
        let time = match self {
            Self::Counted(subject, faults) => reading.or_warn(|doubt| subject.warn(doubt, written, faults)),
            Self::Rejected | Self::Settled => {
                reading.certain().map_err(|_| Failure::Invalid("the number is probably not milliseconds"))?
            }
        };
        if *ty == Type::Date { Value::date_of(time).ok_or(Failure::YEAR) } else { Ok(Value::timestamp_of(time)) }
    }

    /// A number such as 20260131 is no `DATE`. Its warning has the remedy.
    #[cold]
    fn failure(&mut self, error: &TimeError, ty: &Type) -> Failure {
        if let Self::Counted(subject, faults) = self
            && let Some(doubt) = TimeDoubt::of(&error.text, None)
        {
            subject.warn(doubt, &error.text, faults);
        }
        Failure::Invalid(match error.cause {
            TimeCause::DayOrMonth => {
                "the order of day and month is not known; give it to PARSE_DATE or PARSE_TIMESTAMP"
            }
            TimeCause::Zone => "the time zone is not known; read it with PARSE_TIMESTAMP",
            TimeCause::Range => Failure::YEAR.cause(),
            TimeCause::Spelling if *ty == Type::Date => NO_DATE,
            TimeCause::Spelling => NO_TIMESTAMP,
        })
    }
}

impl Subject<'_> {
    #[cold]
    fn warn(&self, doubt: TimeDoubt, number: &dyn fmt::Display, faults: &mut Faults) {
        let remedy =
            if self.role == Role::RowTime { "convert it in an earlier query".to_owned() } else { remedy(doubt) };
        let unit = if doubt == TimeDoubt::SpreadsheetDay { "days since 1970" } else { "milliseconds" };
        let reason = format!("that is read as {unit}, but looks like {}: {remedy}", doubt.name());
        faults.doubt(&format!("a time in {self}"), &reason, &Value::Json(number.to_string().into()));
    }
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.outer {
            Some(outer) => write!(out, "{outer}->{}", self.name),
            None => out.write_str(self.name),
        }
    }
}

fn remedy(doubt: TimeDoubt) -> String {
    let conversion = match doubt {
        TimeDoubt::Days => return "write CAST(… AS DATE) around it".to_owned(),
        TimeDoubt::Unit(TimeUnit::Seconds) => "FROM_UNIXTIME(CAST(n * 1000 AS BIGINT))",
        TimeDoubt::Unit(TimeUnit::Milliseconds) => "FROM_UNIXTIME(n)",
        TimeDoubt::Unit(TimeUnit::Microseconds) => "FROM_UNIXTIME(CAST(n AS BIGINT) / 1000)",
        TimeDoubt::Unit(TimeUnit::Nanoseconds) => "FROM_UNIXTIME(CAST(n AS BIGINT) / 1000000)",
        TimeDoubt::SpreadsheetDay => "CAST(n - 25569 AS DATE)",
        TimeDoubt::CompactDate => "PARSE_DATE(CAST(n AS STRING), 'yyyyMMdd')",
    };
    format!("read it as a number n, and write {conversion}")
}
