//! Functions that calculate with the calendar: intervals, parts of a time, and time zones. Not here: the arithmetic
//! (`calendar`).

#![expect(clippy::disallowed_methods, reason = "the calendar computes these times")]

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;

use super::prepared::Prepared;
use super::times::zone;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, expect_types};
use crate::calendar::{DAY_MS, Interval, UNKNOWN_UNIT, civil, from_local, to_local, utc_ms};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::intervals::{self, INTERVAL, shifted};
use crate::time_pattern::TimePattern;
use crate::types::Type;
use crate::value::{Failure, Value};

/// The names of a part, how a time has it, and how an interval has it.
type DateField = (&'static [&'static str], fn(DateTime) -> i32, Option<fn(Interval) -> i64>);

/// The number of leading entries of [`PARTS`] that a time of day has.
const PARTS_OF_DAY: usize = 4;
const PARTS: [DateField; 14] = [
    (
        &["MILLISECOND"],
        |time| i32::from(time.second()) * 1_000 + i32::from(time.millisecond()),
        Some(|interval| interval.ms % 60_000),
    ),
    (&["SECOND"], |time| time.second().into(), Some(|interval| interval.ms / 1_000 % 60)),
    (&["MINUTE"], |time| time.minute().into(), Some(|interval| interval.ms / 60_000 % 60)),
    (&["HOUR"], |time| time.hour().into(), Some(|interval| interval.ms / 3_600_000 % 24)),
    (&["DAY", "DAYOFMONTH"], |time| time.day().into(), Some(|interval| interval.ms / DAY_MS)),
    (&["MONTH"], |time| time.month().into(), Some(|interval| interval.months % 12)),
    (&["YEAR"], |time| time.year().into(), Some(|interval| interval.months / 12)),
    (&["QUARTER"], |time| (i32::from(time.month()) + 2) / 3, None),
    (&["DECADE"], |time| i32::from(time.year() / 10), None),
    (&["WEEK", "WEEKOFYEAR"], |time| time.iso_week_date().week().into(), None),
    (&["ISOYEAR"], |time| time.iso_week_date().year().into(), None),
    (&["DOW", "DAYOFWEEK", "WEEKDAY"], |time| time.weekday().to_sunday_zero_offset().into(), None),
    (&["ISODOW"], |time| time.weekday().to_monday_one_offset().into(), None),
    (&["DOY", "DAYOFYEAR"], |time| time.day_of_year().into(), None),
];

/// The entry for a function that is named after the part that it returns.
macro_rules! part {
    ($name:literal, $means:expr, $summary:literal, $result:literal) => {
        FunctionInfo {
            name: $name,
            signatures: &[concat!($name, "(time) -> BIGINT")],
            summary: $summary,
            example: concat!($name, "('2024-12-31 08:30:15')"),
            result: $result,
            arguments: 1..=1,
            traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, $means),
            code: Code::Scalar(|call| part(call, $name)),
        }
    };
}

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "INTERVAL",
        signatures: &["INTERVAL(STRING) -> interval"],
        summary: "The interval parsed from a string. `INTERVAL '5' MINUTE` is shorthand for this function.",
        example: "INTERVAL('1 year 2 seconds')",
        result: r#"{"months":12,"milliseconds":2000}"#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(interval),
    },
    FunctionInfo {
        name: "DATE_TRUNC",
        signatures: &["DATE_TRUNC(unit, time [, zone]) -> TIMESTAMP"],
        summary: "The time truncated to the start of its hour, day or other unit, in the given time zone.",
        example: "CAST(DATE_TRUNC('month', '2024-12-31 08:30') AS STRING)",
        result: r#""2024-12-01T00:00:00.000""#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TruncatedTime),
        code: Code::Scalar(truncate),
    },
    FunctionInfo {
        name: "TIME_BUCKET",
        signatures: &["TIME_BUCKET(interval, time [, zone]) -> TIMESTAMP"],
        summary: "Like DATE_TRUNC, but for buckets of any length. Buckets are aligned to 2000-01-03, or to 2000-01-01 if their length is in months.",
        example: "TIME_BUCKET(INTERVAL 5 MINUTES, 420000)",
        result: "300000",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TruncatedTime),
        code: Code::Scalar(bucket),
    },
    FunctionInfo {
        name: "DATE_PART",
        signatures: &["DATE_PART(part, time) -> BIGINT"],
        summary: "The given part of the time. `EXTRACT(part FROM time)` is equivalent.",
        example: "DATE_PART('isodow', '2024-12-31')",
        result: "2",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Part),
        code: Code::Scalar(named_part),
    },
    part!("YEAR", Means::NamedPart, "The year.", "2024"),
    part!("QUARTER", Means::Nothing, "The quarter, from 1 to 4.", "4"),
    part!("MONTH", Means::NamedPart, "The month, from 1 to 12.", "12"),
    part!("WEEK", Means::Nothing, "The ISO 8601 week, from 1 to 53.", "1"),
    part!("DAY", Means::NamedPart, "The day of the month.", "31"),
    part!("DAYOFYEAR", Means::Nothing, "The day of the year.", "366"),
    part!("DAYOFWEEK", Means::Nothing, "The day of the week: Sunday is 0, and Saturday is 6.", "2"),
    part!("ISODOW", Means::Nothing, "The day of the week: Monday is 1, and Sunday is 7.", "2"),
    part!("HOUR", Means::NamedPart, "The hour, from 0 to 23.", "8"),
    part!("MINUTE", Means::NamedPart, "The minute.", "30"),
    part!("SECOND", Means::NamedPart, "The second, without its fraction.", "15"),
    FunctionInfo {
        name: "EPOCH",
        signatures: &["EPOCH(time) -> DOUBLE"],
        summary: "The Unix time in seconds, or the length in seconds of an interval or of the difference between two times.",
        example: "EPOCH(INTERVAL '1 minute 500 ms')",
        result: "60.5",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::NamedPart),
        code: Code::Scalar(seconds),
    },
    FunctionInfo {
        name: "DAYNAME",
        signatures: &["DAYNAME(time) -> STRING"],
        summary: "The English name of the day of the week.",
        example: "DAYNAME('2024-12-31')",
        result: r#""Tuesday""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| name(call, "EEEE")),
    },
    FunctionInfo {
        name: "MONTHNAME",
        signatures: &["MONTHNAME(time) -> STRING"],
        summary: "The English name of the month.",
        example: "MONTHNAME('2024-12-31')",
        result: r#""December""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| name(call, "MMMM")),
    },
    FunctionInfo {
        name: "DATE",
        signatures: &["DATE(time) -> DATE"],
        summary: "The date of the time.",
        example: "DATE(86400000)",
        result: "1",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(0)),
        code: Code::Scalar(|call| day(call, |date| date)),
    },
    FunctionInfo {
        name: "LAST_DAY",
        signatures: &["LAST_DAY(time) -> DATE"],
        summary: "The last day of the time's month.",
        example: "LAST_DAY('1970-01-05')",
        result: "30",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(0)),
        code: Code::Scalar(|call| day(call, Date::last_of_month)),
    },
    FunctionInfo {
        name: "MAKE_DATE",
        signatures: &["MAKE_DATE(year, month, day) -> DATE"],
        summary: "The date with the given year, month and day.",
        example: "MAKE_DATE(1970, 2, 1)",
        result: "31",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::LocalTime),
        code: Code::Scalar(make_date),
    },
    FunctionInfo {
        name: "DATEDIFF",
        signatures: &["DATEDIFF(unit, start, end) -> BIGINT", "DATEDIFF(end, start) -> BIGINT"],
        summary: "The number of unit boundaries between two times. The default unit is a day. Weeks are the number of days divided by 7.",
        example: "DATEDIFF(YEAR, '2024-12-31', '2025-01-01')",
        result: "1",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Distance),
        code: Code::Scalar(|call| difference(call, Interval::starts_between)),
    },
    FunctionInfo {
        name: "TIMESTAMPDIFF",
        signatures: &["TIMESTAMPDIFF(unit, start, end) -> BIGINT"],
        summary: "The number of whole units between two times.",
        example: "TIMESTAMPDIFF(YEAR, '2024-12-31', '2025-01-01')",
        result: "0",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Distance),
        code: Code::Scalar(|call| difference(call, Interval::fits_between)),
    },
    FunctionInfo {
        name: "TIMESTAMPADD",
        signatures: &["TIMESTAMPADD(unit, BIGINT, time) -> TIMESTAMP"],
        summary: "The time plus the given number of units. A day is 24 hours. If the day does not exist in the resulting month, the month's last day is used.",
        example: "TIMESTAMPADD(MINUTES, 2, FROM_UNIXTIME(0))",
        result: "120000",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(2)),
        code: Code::Scalar(|call| add(call, &Type::Timestamp, 1)),
    },
    FunctionInfo {
        name: "TIMESTAMPSUB",
        signatures: &["TIMESTAMPSUB(unit, BIGINT, time) -> TIMESTAMP"],
        summary: "Like TIMESTAMPADD, but subtracts the units.",
        example: "TIMESTAMPSUB(SECONDS, 1, FROM_UNIXTIME(5000))",
        result: "4000",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(2)),
        code: Code::Scalar(|call| add(call, &Type::Timestamp, -1)),
    },
    FunctionInfo {
        name: "DATEADD",
        signatures: &["DATEADD(unit, BIGINT, DATE) -> DATE", "DATEADD(unit, BIGINT, time) -> TIMESTAMP"],
        summary: "Like TIMESTAMPADD, but returns a DATE for a DATE.",
        example: "DATEADD(DAYS, 2, DATE '1970-01-01')",
        result: "2",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(2)),
        code: Code::Scalar(|call| add(call, &Type::Date, 1)),
    },
    FunctionInfo {
        name: "DATESUB",
        signatures: &["DATESUB(unit, BIGINT, DATE) -> DATE", "DATESUB(unit, BIGINT, time) -> TIMESTAMP"],
        summary: "Like DATEADD, but subtracts the units.",
        example: "DATESUB(MONTH, 1, DATE '1970-02-01')",
        result: "0",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(2)),
        code: Code::Scalar(|call| add(call, &Type::Date, -1)),
    },
    FunctionInfo {
        name: "TIMEADD",
        signatures: &["TIMEADD(unit, BIGINT, TIME) -> TIME"],
        summary: "The time of day plus the given number of units, wrapping around at midnight.",
        example: "TIMEADD(MINUTES, 2, TIME '23:59')",
        result: "60000",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| add(call, &Type::Time, 1)),
    },
    FunctionInfo {
        name: "TIMESUB",
        signatures: &["TIMESUB(unit, BIGINT, TIME) -> TIME"],
        summary: "Like TIMEADD, but subtracts the units.",
        example: "TIMESUB(HOURS, 1, TIME '01:00:01')",
        result: "1000",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| add(call, &Type::Time, -1)),
    },
    FunctionInfo {
        name: "DATE_ADD",
        signatures: &["DATE_ADD(time, interval) -> TIMESTAMP"],
        summary: "The same as `time + interval`.",
        example: "DATE_ADD(0, INTERVAL 1 SECOND)",
        result: "1000",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(0)),
        code: Code::Scalar(|call| add_interval(call, 1)),
    },
    FunctionInfo {
        name: "DATE_SUB",
        signatures: &["DATE_SUB(time, interval) -> TIMESTAMP"],
        summary: "The same as `time - interval`.",
        example: "DATE_SUB(5000, INTERVAL 1 SECOND)",
        result: "4000",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOf(0)),
        code: Code::Scalar(|call| add_interval(call, -1)),
    },
    FunctionInfo {
        name: "CONVERT_TZ",
        signatures: &["CONVERT_TZ(time, from zone, to zone) -> TIMESTAMP"],
        summary: "The local time converted from the first time zone to the second.",
        example: "CAST(CONVERT_TZ('2024-12-31 08:30', 'UTC', '+02:00') AS TIME)",
        result: "37800000",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::ConvertedTime),
        code: Code::Scalar(convert_zone),
    },
];

fn interval(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    if let Some(Value::String(text)) = call.constant(0)
        && let Err(failure) = Interval::parse(text)
    {
        return Err(call.error(Some(0), format!("invalid interval: {}", failure.cause())));
    }
    Ok(Function::new(INTERVAL.clone(), |args| {
        let text = args.text(0)?;
        args.spend(text.len())?;
        Interval::parse(&text).map(Interval::value)
    }))
}

fn truncate(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let unit = unit(call)?;
    let zone = zone(call, 2)?;
    call.operands[1].expect_timestamp()?;
    Ok(Function::new(Type::Timestamp, move |args| {
        unit.get(args)?.bucket_start(args.int(1)?, &*zone.get(args)?).map(Value::computed_timestamp)
    }))
}

fn bucket(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.operands[0].expect_interval()?;
    call.operands[1].expect_timestamp()?;
    let zone = zone(call, 2)?;
    Ok(Function::new(Type::Timestamp, move |args| {
        args.interval(0)?.bucket_start(args.int(1)?, &*zone.get(args)?).map(Value::computed_timestamp)
    }))
}

fn named_part(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let Some(Value::String(name)) = call.constant(0) else {
        return Err(call.error(Some(0), "the part must be a constant: write a string such as 'hour'"));
    };
    match &*name.to_ascii_uppercase() {
        "EPOCH" => seconds(call),
        name => part(call, name.trim_end_matches('S')),
    }
}

/// A part of the last argument.
fn part(call: &mut Call<'_>, name: &str) -> Result<Function, SqlError> {
    let Some(position) = PARTS.iter().position(|part| part.0.contains(&name)) else {
        let names = PARTS.map(|part| part.0[0]).join(", ");
        return Err(call.error(Some(0), format!("unknown part of a time: expected {names} or EPOCH")));
    };
    let (_, of_time, of_interval) = PARTS[position];
    let index = call.len() - 1;
    let operand = &mut call.operands[index];
    if operand.is_interval() {
        let of_interval =
            of_interval.ok_or_else(|| operand.error(&format!("an interval has no {name}: use DATEDIFF")))?;
        return Ok(Function::new(Type::BigInt, move |args| Ok(Value::Int(of_interval(args.interval(index)?)))));
    }
    if operand.expect_time()? == Type::Time && position >= PARTS_OF_DAY {
        return Err(operand.error(&format!("a time of day has no {name}")));
    }
    Ok(Function::new(Type::BigInt, move |args| Ok(Value::Int(of_time(civil(args.int(index)?)?).into()))))
}

/// Reads the last argument in seconds. A number can be a difference of times, so its size does not reveal its unit.
fn seconds(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let index = call.len() - 1;
    let operand = &mut call.operands[index];
    operand.measure_interval();
    if operand.ty().is_number() {
        operand.expect(&Type::Double)?;
        return Ok(Function::new(Type::Double, move |args| Ok(Value::Double(args.double(index)? / 1_000.0))));
    }
    operand.expect_time()?;
    Ok(Function::new(Type::Double, move |args| Ok(Value::Double(args.int(index)? as f64 / 1_000.0))))
}

fn name(call: &mut Call<'_>, pattern: &str) -> Result<Function, SqlError> {
    call.operands[0].expect_timestamp()?;
    let pattern = TimePattern::new(pattern).expect("a valid pattern");
    Ok(Function::new(Type::String, move |args| Ok(Value::String(pattern.format(args.int(0)?, &TimeZone::UTC)?.into()))))
}

fn day(call: &mut Call<'_>, choose: fn(Date) -> Date) -> Result<Function, SqlError> {
    // These can also be a number of days.
    if matches!(call.ty(0), Type::Json | Type::String) {
        call.operands[0].cast(&Type::Date)?;
    }
    call.operands[0].expect_timestamp()?;
    Ok(Function::new(Type::Date, move |args| date_value(choose(civil(args.int(0)?)?.date()))))
}

fn make_date(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[const { Type::BigInt }; 3])?;
    Ok(Function::new(Type::Date, |args| {
        let numbers = (i16::try_from(args.int(0)?), i8::try_from(args.int(1)?), i8::try_from(args.int(2)?));
        match numbers {
            (Ok(year @ 1..), Ok(month), Ok(day)) if let Ok(date) = Date::new(year, month, day) => date_value(date),
            _ => Err(Failure::Invalid("the date does not exist")),
        }
    }))
}

fn difference(
    call: &mut Call<'_>,
    count: fn(Interval, i64, i64) -> Result<i64, Failure>,
) -> Result<Function, SqlError> {
    let (unit, start, end) = match call.len() {
        3 => (unit(call)?, 1, 2),
        _ => (Prepared::Constant(Interval::of_ms(DAY_MS).into()), 1, 0),
    };
    let has_times_of_day = [start, end].iter().any(|index| *call.ty(*index) == Type::Time);
    for index in [start, end] {
        match has_times_of_day {
            true => call.expect(index, &Type::Time)?,
            false => call.operands[index].expect_timestamp()?,
        }
    }
    Ok(Function::new(Type::BigInt, move |args| {
        count(*unit.get(args)?, args.int(start)?, args.int(end)?).map(Value::Int)
    }))
}

/// `kept` is the type that the time keeps if it has it.
fn add(call: &mut Call<'_>, kept: &Type, sign: i64) -> Result<Function, SqlError> {
    let unit = unit(call)?;
    call.expect(1, &Type::BigInt)?;
    if *kept == Type::Time {
        call.expect(2, kept)?;
    } else if call.ty(2) != kept {
        call.operands[2].expect_timestamp()?;
    }
    Ok(Function::new(call.ty(2).clone(), move |args| {
        let count = args.int(1)?;
        let unit = unit.get(args)?.repeated(sign)?;
        shifted(args.some(2)?, unit.repeated(count)?)
    }))
}

fn add_interval(call: &mut Call<'_>, sign: i64) -> Result<Function, SqlError> {
    call.operands[1].expect_interval()?;
    intervals::shift(&mut call.operands[0], sign)
}

fn convert_zone(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.operands[0].expect_timestamp()?;
    let from = zone(call, 1)?;
    let to = zone(call, 2)?;
    Ok(Function::new(Type::Timestamp, move |args| {
        let moment = from_local(args.int(0)?, &*from.get(args)?)?;
        to_local(moment, &*to.get(args)?).map(Value::computed_timestamp)
    }))
}

/// The first argument.
fn unit(call: &mut Call<'_>) -> Result<Prepared<Interval>, SqlError> {
    Prepared::new(call, 0, "the unit is unknown", |word| Interval::of_unit(word).ok_or_else(|| UNKNOWN_UNIT.to_owned()))
}

fn date_value(date: Date) -> Result<Value<'static>, Failure> {
    Value::computed_timestamp(utc_ms(date.into())).cast(&Type::Date)
}
