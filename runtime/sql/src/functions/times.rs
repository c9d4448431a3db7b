//! Functions between times, texts and numbers. Not here: the patterns (`time_pattern`), and the calendar (`dates`).

#![expect(clippy::disallowed_methods, reason = "the clock, a pattern or the function states the unit of these times")]

use jiff::tz::TimeZone;

use super::prepared::Prepared;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, expect_types};
use crate::calendar::{DAY_MS, Interval, civil};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::intervals::shifted;
use crate::time_pattern::{PostgresPattern, TimePattern, time_zone};
use crate::types::Type;
use crate::value::Value;

const INVALID_PATTERN: &str = "the time pattern is invalid";

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "NOW",
        signatures: &["NOW() -> TIMESTAMP"],
        summary: "The time at which the record is processed.",
        example: "NOW() > TIMESTAMP '2020-01-01T00:00:00Z'",
        result: "true",
        arguments: 0..=0,
        traits: traits(Reads::Clock, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|_| Ok(Function::new(Type::Timestamp, |args| Ok(Value::computed_timestamp(args.now()))))),
    },
    FunctionInfo {
        name: "CURRENT_DATE",
        signatures: &["CURRENT_DATE() -> DATE"],
        summary: "The date of NOW(), in UTC.",
        example: "CURRENT_DATE() = DATE(NOW())",
        result: "true",
        arguments: 0..=0,
        traits: traits(Reads::Clock, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|_| {
            Ok(Function::new(Type::Date, |args| Value::computed_timestamp(args.now()).cast(&Type::Date)))
        }),
    },
    FunctionInfo {
        name: "UNIX_TIMESTAMP",
        signatures: &["UNIX_TIMESTAMP([TIMESTAMP]) -> BIGINT"],
        summary: "The Unix time in milliseconds of the timestamp, or of NOW().",
        example: "UNIX_TIMESTAMP(TIMESTAMP '1970-01-01T00:01:00Z')",
        result: "60000",
        arguments: 0..=1,
        traits: traits(Reads::Clock, Evaluates::All, Takes::Values, Compares::Nothing, Means::Moment),
        code: Code::Scalar(unix_timestamp),
    },
    FunctionInfo {
        name: "FROM_UNIXTIME",
        signatures: &["FROM_UNIXTIME(BIGINT) -> TIMESTAMP"],
        summary: "The timestamp for a Unix time in milliseconds.",
        example: "CAST(FROM_UNIXTIME(60000) AS STRING)",
        result: r#""1970-01-01T00:01:00.000""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::TimeOfMoment),
        code: Code::Scalar(from_unix_time),
    },
    FunctionInfo {
        name: "TO_TIMESTAMP",
        signatures: &["TO_TIMESTAMP(seconds DOUBLE) -> TIMESTAMP"],
        summary: "The timestamp for a Unix time in seconds.",
        example: "TO_TIMESTAMP(1.5)",
        result: "1500",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(from_seconds),
    },
    FunctionInfo {
        name: "EPOCH_MS",
        signatures: &["EPOCH_MS(TIMESTAMP) -> BIGINT", "EPOCH_MS(BIGINT) -> TIMESTAMP"],
        summary: "Like UNIX_TIMESTAMP for a timestamp, and like FROM_UNIXTIME for an integer.",
        example: "EPOCH_MS(DATE '1970-01-02')",
        result: "86400000",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| if call.ty(0).is_number() { from_unix_time(call) } else { unix_timestamp(call) }),
    },
    FunctionInfo {
        name: "UNIX_DATE",
        signatures: &["UNIX_DATE([DATE]) -> INT"],
        summary: "The number of days from 1970-01-01 to the date, or to CURRENT_DATE.",
        example: "UNIX_DATE(DATE '1970-02-01')",
        result: "31",
        arguments: 0..=1,
        traits: traits(Reads::Clock, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(unix_date),
    },
    FunctionInfo {
        name: "FROM_DAYS",
        signatures: &["FROM_DAYS(INT) -> DATE"],
        summary: "The date that is the given number of days after 1970-01-01.",
        example: "CAST(FROM_DAYS(31) AS STRING)",
        result: r#""1970-02-01""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(from_days),
    },
    FunctionInfo {
        name: "FORMAT_TIMESTAMP",
        signatures: &["FORMAT_TIMESTAMP(TIMESTAMP, pattern [, zone]) -> STRING"],
        summary: "The timestamp formatted as a string. Milliseconds, such as ROWTIME, are also accepted.",
        example: "FORMAT_TIMESTAMP(0, 'd MMM yyyy HH:mm', '+02:00')",
        result: r#""1 Jan 1970 02:00""#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(format_timestamp),
    },
    FunctionInfo {
        name: "DATE_FORMAT",
        signatures: &["DATE_FORMAT(time, pattern) -> STRING"],
        summary: "Flink's name for FORMAT_TIMESTAMP in UTC. The time can also be a STRING.",
        example: "DATE_FORMAT('2024-03-05 13:05', 'dd.MM.yyyy HH:mm')",
        result: r#""05.03.2024 13:05""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::FormattedTime),
        code: Code::Scalar(date_format),
    },
    FunctionInfo {
        name: "TO_CHAR",
        signatures: &["TO_CHAR(time, pattern) -> STRING"],
        summary: "The time formatted as a string in UTC, using a PostgreSQL pattern.",
        example: "TO_CHAR(TIMESTAMP '2024-03-05 13:05', 'FMDDth Mon YYYY, HH24:MI')",
        result: r#""5th Mar 2024, 13:05""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::FormattedTime),
        code: Code::Scalar(to_char),
    },
    FunctionInfo {
        name: "PARSE_TIMESTAMP",
        signatures: &["PARSE_TIMESTAMP(STRING, pattern [, zone]) -> TIMESTAMP"],
        summary: "The timestamp parsed from a string. `zone` applies if the string has no time zone.",
        example: "PARSE_TIMESTAMP('01.01.1970 00:01', 'dd.MM.yyyy HH:mm')",
        result: "60000",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::ParsedTime),
        code: Code::Scalar(|call| parse_timestamp(call, Type::Timestamp)),
    },
    FunctionInfo {
        name: "FORMAT_DATE",
        signatures: &["FORMAT_DATE(DATE, pattern) -> STRING"],
        summary: "The date formatted as a string.",
        example: "FORMAT_DATE(DATE '2024-03-05', 'EEEE, d MMMM')",
        result: r#""Tuesday, 5 March""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| format_date(call, &Type::Date)),
    },
    FunctionInfo {
        name: "PARSE_DATE",
        signatures: &["PARSE_DATE(STRING, pattern) -> DATE"],
        summary: "The date parsed from a string. Days and months may omit their leading zero, and a time of day after the date is ignored.",
        example: "PARSE_DATE('1/31/1970', 'M/d/yyyy')",
        result: "30",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::LocalTime),
        code: Code::Scalar(|call| parse_date(call, Type::Date)),
    },
    FunctionInfo {
        name: "FORMAT_TIME",
        signatures: &["FORMAT_TIME(TIME, pattern) -> STRING"],
        summary: "The time of day formatted as a string.",
        example: "FORMAT_TIME(TIME '13:05', 'h:mm a')",
        result: r#""1:05 PM""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(format_time),
    },
    FunctionInfo {
        name: "PARSE_TIME",
        signatures: &["PARSE_TIME(STRING, pattern) -> TIME"],
        summary: "The time of day parsed from a string.",
        example: "PARSE_TIME('00h01', 'HH''h''mm')",
        result: "60000",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(parse_time),
    },
    FunctionInfo {
        name: "TIMESTAMPTOSTRING",
        signatures: &["TIMESTAMPTOSTRING(BIGINT, pattern [, zone]) -> STRING"],
        summary: "The older name of FORMAT_TIMESTAMP in ksqlDB.",
        example: "TIMESTAMPTOSTRING(60000, 'HH:mm')",
        result: r#""00:01""#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(format_timestamp),
    },
    FunctionInfo {
        name: "STRINGTOTIMESTAMP",
        signatures: &["STRINGTOTIMESTAMP(STRING, pattern [, zone]) -> BIGINT"],
        summary: "Like PARSE_TIMESTAMP, but returns milliseconds.",
        example: "STRINGTOTIMESTAMP('00:01', 'HH:mm')",
        result: "60000",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| parse_timestamp(call, Type::BigInt)),
    },
    FunctionInfo {
        name: "DATETOSTRING",
        signatures: &["DATETOSTRING(INT, pattern) -> STRING"],
        summary: "Like FORMAT_DATE, but takes days since 1970.",
        example: "DATETOSTRING(31, 'd MMM')",
        result: r#""1 Feb""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| format_date(call, &Type::Int)),
    },
    FunctionInfo {
        name: "STRINGTODATE",
        signatures: &["STRINGTODATE(STRING, pattern) -> INT"],
        summary: "Like PARSE_DATE, but returns days since 1970.",
        example: "STRINGTODATE('1 Feb', 'd MMM')",
        result: "31",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::TimePattern, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| parse_date(call, Type::Int)),
    },
];

fn unix_timestamp(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if call.len() == 1 {
        call.operands[0].expect_timestamp()?;
    }
    Ok(Function::new(Type::BigInt, |args| Ok(Value::Int(if args.len() == 1 { args.int(0)? } else { args.now() }))))
}

fn from_unix_time(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::BigInt)?;
    call.operands[0].expect_timestamp()?;
    Ok(Function::new(Type::Timestamp, |args| args.some(0)))
}

fn format_timestamp(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.operands[0].expect_timestamp()?;
    let pattern = Prepared::new(call, 1, INVALID_PATTERN, TimePattern::new)?;
    let zone = zone(call, 2)?;
    Ok(Function::new(Type::String, move |args| {
        let ms = args.int(0)?;
        let pattern = pattern.get(args)?;
        let zone = zone.get(args)?;
        Ok(Value::String(pattern.format(ms, &zone)?.into()))
    }))
}

fn date_format(call: &mut Call<'_>) -> Result<Function, SqlError> {
    reject_interval(call)?;
    if *call.ty(0) == Type::String {
        call.operands[0].cast(&Type::Timestamp)?;
    }
    call.operands[0].expect_timestamp()?;
    let pattern = Prepared::new(call, 1, INVALID_PATTERN, |text| match TimePattern::new(text) {
        Ok(pattern) if !pattern.has_percent_field() => Ok(pattern),
        Err(detail) if !text.contains('%') => Err(detail),
        _ => Err("DATE_FORMAT has Flink's patterns, and not MySQL's: write one such as 'yyyy-MM-dd HH:mm'".to_owned()),
    })?;
    Ok(format_in_utc(pattern, 1))
}

/// Formats the first argument, whose unit has `unit_ms` milliseconds.
fn format_in_utc(pattern: Prepared<TimePattern>, unit_ms: i64) -> Function {
    Function::new(Type::String, move |args| {
        let ms = args.int(0)? * unit_ms;
        Ok(Value::String(pattern.get(args)?.format(ms, &TimeZone::UTC)?.into()))
    })
}

/// The planner passes a difference of times as an interval too.
fn reject_interval(call: &Call<'_>) -> Result<(), SqlError> {
    if call.operands[0].is_interval() {
        let function = call.name().to_ascii_uppercase();
        let detail =
            format!("{function} has no patterns for intervals and differences of times: take their parts with EXTRACT");
        return Err(call.error(Some(0), detail));
    }
    Ok(())
}

fn to_char(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let pattern = Prepared::new(call, 1, INVALID_PATTERN, PostgresPattern::new)?;
    reject_interval(call)?;
    call.operands[0].expect_time()?;
    Ok(Function::new(Type::String, move |args| {
        let ms = args.int(0)?;
        Ok(Value::String(pattern.get(args)?.format(ms)?.into()))
    }))
}

fn parse_timestamp(call: &mut Call<'_>, ty: Type) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let pattern = Prepared::new(call, 1, INVALID_PATTERN, TimePattern::new)?;
    let zone = zone(call, 2)?;
    Ok(Function::new(ty.clone(), move |args| {
        let text = args.text(0)?;
        let pattern = pattern.get(args)?;
        let zone = zone.get(args)?;
        Value::computed_timestamp(pattern.parse(&text, &zone)?).cast(&ty)
    }))
}

fn format_date(call: &mut Call<'_>, days: &Type) -> Result<Function, SqlError> {
    call.expect(0, days)?;
    Ok(format_in_utc(date_pattern(call)?, DAY_MS))
}

fn parse_date(call: &mut Call<'_>, ty: Type) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let pattern = date_pattern(call)?;
    Ok(Function::new(ty.clone(), move |args| {
        let text = args.text(0)?;
        let days = pattern.get(args)?.parse_day(&text)?.div_euclid(DAY_MS);
        Value::Int(days).cast(&ty)
    }))
}

fn format_time(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::Time)?;
    Ok(format_in_utc(time_pattern(call)?, 1))
}

fn parse_time(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let pattern = time_pattern(call)?;
    Ok(Function::new(Type::Time, move |args| {
        let text = args.text(0)?;
        Value::computed_timestamp(pattern.get(args)?.parse(&text, &TimeZone::UTC)?).cast(&Type::Time)
    }))
}

fn from_seconds(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::Double)?;
    Ok(Function::new(Type::Timestamp, |args| {
        let ms = Interval::of_ms(1_000).times(args.double(0)?)?.ms;
        civil(ms).and(Ok(Value::computed_timestamp(ms)))
    }))
}

fn unix_date(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::Date])?;
    Ok(Function::new(Type::Int, |args| {
        Ok(Value::Int(if args.len() == 1 { args.int(0)? } else { args.now().div_euclid(DAY_MS) }))
    }))
}

fn from_days(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::BigInt)?;
    Ok(Function::new(Type::Date, |args| shifted(Value::EPOCH_DATE, Interval::of_ms(DAY_MS).repeated(args.int(0)?)?)))
}

/// UTC if the call lacks the argument.
pub(super) fn zone(call: &mut Call<'_>, index: usize) -> Result<Prepared<TimeZone>, SqlError> {
    Prepared::optional(call, index, TimeZone::UTC, "the time zone is unknown", time_zone)
}

fn time_pattern(call: &mut Call<'_>) -> Result<Prepared<TimePattern>, SqlError> {
    Prepared::new(call, 1, INVALID_PATTERN, |pattern| match TimePattern::new(pattern)? {
        pattern if pattern.has_date() => Err("a time of day has no date: mm is the minute, MM the month".to_owned()),
        pattern => Ok(pattern),
    })
}

fn date_pattern(call: &mut Call<'_>) -> Result<Prepared<TimePattern>, SqlError> {
    Prepared::new(call, 1, INVALID_PATTERN, |pattern| match TimePattern::new(pattern)? {
        pattern if pattern.has_time() => {
            Err("a date has no time of day and no zone: MM is the month, mm the minute".to_owned())
        }
        pattern => Ok(pattern),
    })
}
