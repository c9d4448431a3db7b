//! Functions that treat arrays as sets, and that generate arrays. In a set, NULL is a value like any other.

use std::cmp::Ordering;

use super::arrays::{sorted_indexes, spend_sort};
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes};
use crate::arithmetic::{add, multiply};
use crate::calendar::Interval;
use crate::call::{Arguments, Call, Function};
use crate::error::SqlError;
use crate::intervals::shifted;
use crate::limits::SQL_SERIES_VALUES_MAX;
use crate::types::Type;
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "ARRAY_DISTINCT",
        signatures: &["ARRAY_DISTINCT(ARRAY<T>) -> ARRAY<T>"],
        summary: "The array without duplicates. The first occurrence of each element is kept.",
        example: "ARRAY_DISTINCT(ARRAY[2, 1, 2])",
        result: "[2,1]",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(|call| combine(call, |_, _| true)),
    },
    FunctionInfo {
        name: "ARRAY_UNION",
        signatures: &["ARRAY_UNION(ARRAY<T>, ARRAY<T>) -> ARRAY<T>"],
        summary: "The distinct elements of both arrays, in their original order.",
        example: "ARRAY_UNION(ARRAY[2, 1, 2], ARRAY[3, 1])",
        result: "[2,1,3]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| combine(call, |_, _| true)),
    },
    FunctionInfo {
        name: "ARRAY_INTERSECT",
        signatures: &["ARRAY_INTERSECT(ARRAY<T>, ARRAY<T>) -> ARRAY<T>"],
        summary: "The distinct elements of the first array that are also in the second.",
        example: "ARRAY_INTERSECT(ARRAY[2, 1, 2], ARRAY[3, 2])",
        result: "[2]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| combine(call, |in_first, in_second| in_first && in_second)),
    },
    FunctionInfo {
        name: "ARRAY_EXCEPT",
        signatures: &["ARRAY_EXCEPT(ARRAY<T>, ARRAY<T>) -> ARRAY<T>"],
        summary: "The distinct elements of the first array that are not in the second.",
        example: "ARRAY_EXCEPT(ARRAY[2, 1, 2], ARRAY[3, 1])",
        result: "[2]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| combine(call, |_, in_second| !in_second)),
    },
    FunctionInfo {
        name: "ARRAY_CUBE",
        signatures: &["ARRAY_CUBE(ARRAY<T>) -> ARRAY<ARRAY<T>>"],
        summary: "All distinct arrays that result from replacing any subset of the elements with NULL.",
        example: "ARRAY_CUBE(ARRAY[1, NULL])",
        result: "[[null,null],[1,null]]",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(cube),
    },
    FunctionInfo {
        name: "GENERATE_SERIES",
        signatures: &["GENERATE_SERIES(first, last [, step]) -> ARRAY<INT or BIGINT>"],
        summary: "The integers from `first` to `last`. The default step is 1, or -1 if `last` is less than `first`.",
        example: "GENERATE_SERIES(1, 7, 3)",
        result: "[1,4,7]",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(series),
    },
    FunctionInfo {
        name: "GENERATE_ARRAY",
        signatures: &[
            "GENERATE_ARRAY(first, last [, step]) -> ARRAY<number>",
            "GENERATE_ARRAY(time, time, interval) -> ARRAY<TIMESTAMP>",
        ],
        summary: "The values that `GENERATE_SERIES` gives in `FROM`, as an array. The default step is 1. Empty if `first` is beyond `last`.",
        example: "GENERATE_ARRAY(0, 25, 10)",
        result: "[0,10,20]",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Series),
        code: Code::Scalar(generate),
    },
];

/// Combines the distinct elements of one or two arrays. `is_kept` gets whether the first and the second contain one.
fn combine(call: &mut Call<'_>, is_kept: fn(bool, bool) -> bool) -> Result<Function, SqlError> {
    for index in 0..call.len() {
        call.expect_array(index)?;
    }
    Ok(Function::new(call.unify(0..call.len())?, move |args| {
        let first = args.array(0)?;
        let second = if args.len() == 2 { args.array(1)? } else { Default::default() };
        let values = [&*first, &*second].concat();
        spend_sort(args, &values)?;
        let order = sorted_indexes(&values, &|a, b| a.compare_by_length(b));
        let groups = order.chunk_by(|a, b| values[*a].compare_by_length(&values[*b]).is_eq());
        let kept = groups.filter(|equal| is_kept(equal[0] < first.len(), equal[equal.len() - 1] >= first.len()));
        let mut indexes: Vec<_> = kept.map(|equal| equal[0]).collect();
        indexes.sort_unstable();
        Ok(Value::Array(indexes.into_iter().map(|index| values[index].clone()).collect()))
    }))
}

fn cube(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let array = Type::Array(call.expect_array(0)?.into());
    Ok(Function::new(Type::Array(array.into()), |args| {
        let values = args.array(0)?;
        let mut rows = vec![vec![Value::Null; values.len()]];
        let row_bytes = Value::Array(values.clone()).size_bytes();
        for (index, value) in values.iter().enumerate().rev().filter(|(_, value)| !value.is_null()) {
            check_bytes(rows.len() * row_bytes)?;
            let half = rows.len();
            rows.extend_from_within(..);
            rows[half..].iter_mut().for_each(|row| row[index] = value.clone());
        }
        Ok(Value::Array(rows.into_iter().map(|row| Value::Array(row.into())).collect()))
    }))
}

fn series(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let ty = if (0..2).all(|index| *call.ty(index) == Type::Int) { Type::Int } else { Type::BigInt };
    (0..call.len()).try_for_each(|index| call.expect(index, &Type::BigInt))?;
    Ok(Function::new(Type::Array(ty.into()), |args| {
        let first = i128::from(args.int(0)?);
        let distance = i128::from(args.int(1)?) - first;
        let default_step = if distance < 0 { -1 } else { 1 };
        let step = if args.len() == 3 { args.int(2)?.into() } else { default_step };
        if step == 0 || distance.signum() * step < 0 {
            return Err(Failure::Invalid("the step does not lead from the first number to the last"));
        }
        check_bytes(usize::try_from(distance / step * 8).unwrap_or(usize::MAX))?;
        Ok(Value::Array((0..=distance / step).map(|index| Value::Int((first + index * step) as i64)).collect()))
    }))
}

fn generate(call: &mut Call<'_>) -> Result<Function, SqlError> {
    // As in PostgreSQL, the step may be a text, such as '1 hour'.
    let written_step = match call.operands.get(2).and_then(|step| step.bound.constant()) {
        Some(Value::String(text)) if text.trim().parse::<f64>().is_err() => {
            let step = Interval::parse(text);
            Some(step.map_err(|failure| call.error(Some(2), format!("invalid step: {}", failure.cause())))?)
        }
        _ => None,
    };
    if written_step.is_some() || call.operands.iter().any(|operand| operand.ty().is_time() || operand.is_interval()) {
        return generate_times(call, written_step);
    }
    for operand in &mut call.operands {
        operand.read_literal(&Type::BigInt);
        if !operand.ty().is_number() {
            operand.expect(&Type::BigInt)?;
        }
    }
    let ty = call.unify(0..call.len())?;
    Ok(Function::new(Type::Array(ty.clone().into()), move |args| {
        let first = args.some(0)?;
        let step = if args.len() == 3 { args.some(2)? } else { Value::Int(1) };
        let direction = step.compare(&Value::Int(0));
        values_until_last(args, direction, |index, previous| {
            let value = match multiply(step.borrowed(), Value::Int(index)) {
                Ok(distance) => add(first.borrowed(), distance),
                // Two values can be further apart than the largest number.
                Err(failure) => add(previous.ok_or(failure)?.borrowed(), step.borrowed()),
            };
            value?.convert(&ty)
        })
    }))
}

fn generate_times(call: &mut Call<'_>, written_step: Option<Interval>) -> Result<Function, SqlError> {
    let [first, last, step] = &mut call.operands[..] else {
        return Err(call.error(None, "a series of times needs a step: add one, such as INTERVAL '1' MINUTE"));
    };
    first.expect_timestamp()?;
    last.expect_timestamp()?;
    if written_step.is_none() {
        step.expect_interval()?;
    }
    Ok(Function::new(Type::Array(Type::Timestamp.into()), move |args| {
        let first = args.some(0)?;
        let step = written_step.map_or_else(|| args.interval(2), Ok)?;
        let direction = step.total_ms()?.cmp(&0);
        values_until_last(args, direction, |index, _| shifted(first.borrowed(), step.repeated(index)?))
    }))
}

/// The values for 0, 1, 2 and so on, until one is beyond the second argument or the range of its type. `value_at` uses
/// the previous value only if it must, so that a short month or a rounding error does not move the later ones.
fn values_until_last<'a>(
    args: &mut Arguments<'a, '_>,
    direction: Ordering,
    value_at: impl Fn(i64, Option<&Value<'static>>) -> Result<Value<'static>, Failure>,
) -> Result<Value<'a>, Failure> {
    let last = args.some(1)?;
    if direction.is_eq() {
        return Err(Failure::Invalid("the step is 0"));
    }
    let mut values = Vec::new();
    for index in (0..).take(SQL_SERIES_VALUES_MAX + 1) {
        match value_at(index, values.last()) {
            Ok(value) if value.compare(&last) != direction => values.push(value),
            _ => break,
        }
    }
    args.spend(values.len())?;
    if values.len() > SQL_SERIES_VALUES_MAX {
        let detail =
            format!("the series has more than {SQL_SERIES_VALUES_MAX} values: use a larger step, or a shorter range");
        return Err(args.faults().exceed(detail));
    }
    Ok(Value::Array(values.into()))
}
