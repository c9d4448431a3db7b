//! Functions of dates and times. Not here: the patterns (`time_pattern`).

use jiff::tz::TimeZone;

use super::prepared::Prepared;
use super::{Code, FunctionInfo, expect_types};
use crate::call::{Call, Function};
use crate::cast::DAY_MS;
use crate::error::SqlError;
use crate::syntax::UNITS;
use crate::time_pattern::{TimePattern, time_zone};
use crate::types::Type;
use crate::value::{Failure, Value};

const INVALID_PATTERN: &str = "the time pattern is invalid";

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "NOW",
        signatures: &["NOW() -> TIMESTAMP"],
        summary: "The time at which the record is processed.",
        example: "NOW() > TIMESTAMP '2020-01-01T00:00:00Z'",
        result: "true",
        arguments: 0..=0,
        code: Code::Scalar(|_| Ok(Function::new(Type::Timestamp, |args| Ok(Value::Timestamp(args.now()))))),
    },
    FunctionInfo {
        name: "UNIX_TIMESTAMP",
        signatures: &["UNIX_TIMESTAMP([TIMESTAMP]) -> BIGINT"],
        summary: "The milliseconds from 1970 to this time, or to NOW().",
        example: "UNIX_TIMESTAMP(TIMESTAMP '1970-01-01T00:01:00Z')",
        result: "60000",
        arguments: 0..=1,
        code: Code::Scalar(unix_timestamp),
    },
    FunctionInfo {
        name: "FROM_UNIXTIME",
        signatures: &["FROM_UNIXTIME(BIGINT) -> TIMESTAMP"],
        summary: "The time so many milliseconds after the start of 1970.",
        example: "CAST(FROM_UNIXTIME(60000) AS STRING)",
        result: r#""1970-01-01T00:01:00.000""#,
        arguments: 1..=1,
        code: Code::Scalar(from_unix_time),
    },
    FunctionInfo {
        name: "FORMAT_TIMESTAMP",
        signatures: &["FORMAT_TIMESTAMP(TIMESTAMP, pattern [, zone]) -> STRING"],
        summary: "The time as text. Milliseconds such as ROWTIME are accepted too.",
        example: "FORMAT_TIMESTAMP(0, 'd MMM yyyy HH:mm', '+02:00')",
        result: r#""1 Jan 1970 02:00""#,
        arguments: 2..=3,
        code: Code::Scalar(format_timestamp),
    },
    FunctionInfo {
        name: "PARSE_TIMESTAMP",
        signatures: &["PARSE_TIMESTAMP(STRING, pattern [, zone]) -> TIMESTAMP"],
        summary: "The time in a text. The zone applies if the text has none.",
        example: "PARSE_TIMESTAMP('01.01.1970 00:01', 'dd.MM.yyyy HH:mm')",
        result: "60000",
        arguments: 2..=3,
        code: Code::Scalar(parse_timestamp),
    },
    FunctionInfo {
        name: "FORMAT_DATE",
        signatures: &["FORMAT_DATE(DATE, pattern) -> STRING"],
        summary: "The date as text.",
        example: "FORMAT_DATE(DATE '2024-03-05', 'EEEE, d MMMM')",
        result: r#""Tuesday, 5 March""#,
        arguments: 2..=2,
        code: Code::Scalar(format_date),
    },
    FunctionInfo {
        name: "PARSE_DATE",
        signatures: &["PARSE_DATE(STRING, pattern) -> DATE"],
        summary: "The date in a text. Days and months may lack their first zero, and a time of day after the date is ignored.",
        example: "PARSE_DATE('1/31/1970', 'M/d/yyyy')",
        result: "30",
        arguments: 2..=2,
        code: Code::Scalar(parse_date),
    },
    FunctionInfo {
        name: "TIMESTAMPADD",
        signatures: &["TIMESTAMPADD(unit, BIGINT, TIMESTAMP) -> TIMESTAMP"],
        summary: "The time so many MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS later. A day has 24 hours.",
        example: "TIMESTAMPADD(MINUTES, 2, FROM_UNIXTIME(0))",
        result: "120000",
        arguments: 3..=3,
        code: Code::Scalar(|call| shift(call, 1)),
    },
    FunctionInfo {
        name: "TIMESTAMPSUB",
        signatures: &["TIMESTAMPSUB(unit, BIGINT, TIMESTAMP) -> TIMESTAMP"],
        summary: "The same, earlier.",
        example: "TIMESTAMPSUB(SECONDS, 1, FROM_UNIXTIME(5000))",
        result: "4000",
        arguments: 3..=3,
        code: Code::Scalar(|call| shift(call, -1)),
    },
];

fn unix_timestamp(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if call.len() == 1 {
        expect_timestamp(call, 0)?;
    }
    Ok(Function::new(Type::BigInt, |args| Ok(Value::Int(if args.len() == 1 { args.int(0)? } else { args.now() }))))
}

fn from_unix_time(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::BigInt)?;
    expect_timestamp(call, 0)?;
    Ok(Function::new(Type::Timestamp, |args| args.some(0)))
}

fn format_timestamp(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_timestamp(call, 0)?;
    let (pattern, zone) = pattern_and_zone(call)?;
    Ok(Function::new(Type::String, move |args| {
        let (ms, pattern, zone) = (args.int(0)?, pattern.get(args)?, zone.get(args)?);
        Ok(Value::String(pattern.format(ms, &zone)?.into()))
    }))
}

fn parse_timestamp(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let (pattern, zone) = pattern_and_zone(call)?;
    Ok(Function::new(Type::Timestamp, move |args| {
        let (text, pattern, zone) = (args.text(0)?, pattern.get(args)?, zone.get(args)?);
        pattern.parse(&text, &zone).map(Value::Timestamp)
    }))
}

fn format_date(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::Date)?;
    let pattern = date_pattern(call)?;
    Ok(Function::new(Type::String, move |args| {
        let ms = args.int(0)? * DAY_MS;
        Ok(Value::String(pattern.get(args)?.format(ms, &TimeZone::UTC)?.into()))
    }))
}

fn parse_date(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let pattern = date_pattern(call)?;
    Ok(Function::new(Type::Date, move |args| {
        let text = args.text(0)?;
        Value::Timestamp(pattern.get(args)?.parse_day(&text)?).cast(&Type::Date)
    }))
}

fn shift(call: &mut Call<'_>, direction: i64) -> Result<Function, SqlError> {
    let unit_ms = Prepared::new(call, 0, "the unit is unknown", |unit| {
        let found = UNITS
            .iter()
            .find(|(word, _)| word.trim_end_matches('S').eq_ignore_ascii_case(unit.trim_end_matches(['S', 's'])));
        let unknown = "unknown unit: expected MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS";
        found.map(|(_, ms)| ms.cast_signed()).ok_or_else(|| unknown.to_owned())
    })?;
    expect_types(call, 1, &[Type::BigInt])?;
    expect_timestamp(call, 2)?;
    Ok(Function::new(Type::Timestamp, move |args| {
        let (distance, start) = (args.int(1)?.checked_mul(*unit_ms.get(args)? * direction), args.int(2)?);
        distance.and_then(|distance| start.checked_add(distance)).map(Value::Timestamp).ok_or(Failure::OVERFLOW)
    }))
}

/// `ROWTIME` and `WINDOWSTART` are milliseconds, so an integer counts as a time.
fn expect_timestamp(call: &mut Call<'_>, index: usize) -> Result<(), SqlError> {
    match call.ty(index) {
        Type::Int | Type::BigInt => call.operands[index].cast(&Type::Timestamp),
        _ => call.expect(index, &Type::Timestamp),
    }
}

fn pattern_and_zone(call: &mut Call<'_>) -> Result<(Prepared<TimePattern>, Prepared<TimeZone>), SqlError> {
    let pattern = Prepared::new(call, 1, INVALID_PATTERN, TimePattern::new)?;
    Ok((pattern, Prepared::optional(call, 2, TimeZone::UTC, "the time zone is unknown", time_zone)?))
}

fn date_pattern(call: &mut Call<'_>) -> Result<Prepared<TimePattern>, SqlError> {
    Prepared::new(call, 1, INVALID_PATTERN, |pattern| match TimePattern::new(pattern)? {
        pattern if pattern.has_time() => {
            Err("a date has no time of day and no zone: MM is the month, mm the minute".to_owned())
        }
        pattern => Ok(pattern),
    })
}
