//! Functions that apply a lambda to each element of an array, or to each key and value of a map.

use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::types::{DECIMAL_DIGITS_MAX, Type};
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "TRANSFORM",
        signatures: &[
            "TRANSFORM(ARRAY<T>, x => U) -> ARRAY<U>",
            "TRANSFORM(MAP<STRING, T>, (k, v) => STRING, (k, v) => U) -> MAP<STRING, U>",
        ],
        summary: "The result of applying the lambda to each element. A map takes one lambda for its keys and one for its values.",
        example: "TRANSFORM(ARRAY[1, 2], x => x * 10)",
        result: "[10,20]",
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(transform),
    },
    FunctionInfo {
        name: "FILTER",
        signatures: &[
            "FILTER(ARRAY<T>, x => BOOLEAN) -> ARRAY<T>",
            "FILTER(MAP<STRING, T>, (k, v) => BOOLEAN) -> MAP<STRING, T>",
        ],
        summary: "The elements or entries for which the lambda is true.",
        example: "FILTER(ARRAY[1, 2, 3], x => x > 1)",
        result: "[2,3]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(filter),
    },
    FunctionInfo {
        name: "REDUCE",
        signatures: &["REDUCE(ARRAY<T>, S, (s, x) => S) -> S", "REDUCE(MAP<STRING, T>, S, (s, k, v) => S) -> S"],
        summary: "The result of folding the elements or entries with the lambda, starting from the second argument. NULL if that argument is NULL.",
        example: "REDUCE(ARRAY[1, 2, 3], 0, (s, x) => s + x)",
        result: "6",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(reduce),
    },
];

fn transform(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if call.len() == 3 {
        return transform_map(call);
    }
    let element = call.expect_array(0)?;
    Ok(Function::new(Type::Array(call.lambda(1, &[element])?.into()), |args| {
        let values = args.array(0)?;
        let mut bytes = 0;
        let results = values.iter().map(|value| {
            let result = args.apply(1, [value.clone()])?;
            bytes += result.size_bytes();
            check_bytes(bytes).map(|()| result)
        });
        results.collect::<Result<_, _>>().map(Value::Array)
    }))
}

fn transform_map(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let parameters = [Type::String, call.expect_map(0)?];
    call.lambda(1, &parameters)?;
    call.expect(1, &Type::String)?;
    Ok(Function::new(Type::Map(call.lambda(2, &parameters)?.into()), |args| {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for (key, value) in &*args.map(0)? {
            let entry = [Value::String(key.clone()), value.clone()];
            let Value::String(key) = args.apply(1, entry.clone())? else {
                return Err(Failure::Invalid("a key of the map is NULL"));
            };
            let value = args.apply(2, entry)?;
            bytes += key.len() + value.size_bytes();
            check_bytes(bytes)?;
            entries.push((key, value));
        }
        let count = entries.len();
        match Value::map(entries) {
            Value::Map(unique) if unique.len() < count => Err(Failure::Invalid("two keys of the map are equal")),
            map => Ok(map),
        }
    }))
}

fn filter(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let parameters = element_types(call, 1, 0)?;
    call.lambda(1, &parameters)?;
    call.expect(1, &Type::Boolean)?;
    if parameters.len() == 2 {
        return Ok(Function::new(call.ty(0).clone(), |args| {
            let mut kept = Vec::new();
            for (key, value) in &*args.map(0)? {
                if args.apply(1, [Value::String(key.clone()), value.clone()])? == Value::Boolean(true) {
                    kept.push((key.clone(), value.clone()));
                }
            }
            Ok(Value::Map(kept.into()))
        }));
    }
    Ok(Function::new(call.ty(0).clone(), |args| {
        let mut kept = Vec::new();
        for value in &*args.array(0)? {
            if args.apply(1, [value.clone()])? == Value::Boolean(true) {
                kept.push(value.clone());
            }
        }
        Ok(Value::Array(kept.into()))
    }))
}

fn reduce(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let mut parameters = element_types(call, 2, 1)?;
    parameters.insert(0, call.ty(1).clone());
    let result = call.lambda(2, &parameters)?;
    // In `REDUCE(prices, 0, (s, x) => s + x)`, the state has the type of the sum and not that of the 0.
    let state = match parameters[0].common(&result) {
        Some(Type::Decimal { scale, .. }) => Type::Decimal { precision: DECIMAL_DIGITS_MAX, scale },
        common => common.unwrap_or_else(|| parameters[0].clone()),
    };
    if state != parameters[0] {
        call.expect(1, &state)?;
        parameters[0] = state.clone();
        call.lambda(2, &parameters)?;
    }
    call.expect(2, &state)?;
    Ok(Function::new(state, |args| {
        let start = args.some(1)?;
        match args.value(0) {
            Value::Array(values) => values.iter().try_fold(start, |state, value| args.apply(2, [state, value.clone()])),
            Value::Map(entries) => entries.iter().try_fold(start, |state, (key, value)| {
                args.apply(2, [state, Value::String(key.clone()), value.clone()])
            }),
            _ => Ok(start),
        }
    }))
}

/// The type of an element of the first argument, or those of a key and a value. For JSON, the lambda says which it is:
/// it has `other_parameters` beside these.
fn element_types(call: &mut Call<'_>, lambda: usize, other_parameters: usize) -> Result<Vec<Type>, SqlError> {
    match call.ty(0) {
        Type::Map(_) => (),
        Type::Json | Type::Null if call.lambda_arity(lambda) == Some(other_parameters + 2) => (),
        _ => return Ok(vec![call.expect_array(0)?]),
    }
    Ok(vec![Type::String, call.expect_map(0)?])
}
