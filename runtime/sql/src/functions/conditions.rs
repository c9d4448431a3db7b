//! Functions that choose one of their arguments.

use std::cmp::Ordering;

use super::{Code, FunctionInfo, MANY};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::time_order::warn_of_text_order;
use crate::value::Value;

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "COALESCE",
        signatures: &["COALESCE(T, ...) -> T"],
        summary: "The first argument that is not NULL.",
        example: "COALESCE(NULL, 2, 3)",
        result: "2",
        arguments: 1..=MANY,
        code: Code::Scalar(coalesce),
    },
    FunctionInfo {
        name: "IFNULL",
        signatures: &["IFNULL(T, T) -> T"],
        summary: "The first argument, or the second if that is NULL.",
        example: "IFNULL(NULL, 'none')",
        result: r#""none""#,
        arguments: 2..=2,
        code: Code::Scalar(coalesce),
    },
    FunctionInfo {
        name: "NULLIF",
        signatures: &["NULLIF(T, T) -> T"],
        summary: "The first argument, or NULL if both are equal.",
        example: "NULLIF('n/a', 'n/a')",
        result: "null",
        arguments: 2..=2,
        code: Code::Scalar(null_if),
    },
    FunctionInfo {
        name: "GREATEST",
        signatures: &["GREATEST(T, ...) -> T"],
        summary: "The largest argument that is not NULL.",
        example: "GREATEST(1, NULL, 3)",
        result: "3",
        arguments: 1..=MANY,
        code: Code::Scalar(|call| extreme(call, Ordering::Greater)),
    },
    FunctionInfo {
        name: "LEAST",
        signatures: &["LEAST(T, ...) -> T"],
        summary: "The smallest argument that is not NULL.",
        example: "LEAST('b', 'a')",
        result: r#""a""#,
        arguments: 1..=MANY,
        code: Code::Scalar(|call| extreme(call, Ordering::Less)),
    },
    FunctionInfo {
        name: "AS_VALUE",
        signatures: &["AS_VALUE(T) -> T"],
        summary: "Its argument. ksqlDB needs it to copy a key column into the value.",
        example: "AS_VALUE(7)",
        result: "7",
        arguments: 1..=1,
        code: Code::Scalar(coalesce),
    },
];

fn coalesce(call: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(call.unify(0..call.len())?, |args| {
        Ok((0..args.len()).map(|index| args.value(index)).find(|value| !value.is_null()).unwrap_or_default())
    }))
}

fn null_if(call: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(call.unify(0..2)?, |args| {
        let value = args.some(0)?;
        Ok(if value.compare(&args.value(1)).is_eq() { Value::Null } else { value })
    }))
}

fn extreme(call: &mut Call<'_>, wanted: Ordering) -> Result<Function, SqlError> {
    let label = call.label();
    Ok(Function::new(call.unify(0..call.len())?, move |args| {
        let mut best: Option<(Value<'_>, Value<'_>)> = None;
        for index in 0..args.len() {
            let Ok(value) = args.some(index) else { continue };
            let key = value.clone().into_sort_key();
            if let Some((best_key, _)) = &best {
                if matches!(key, Value::String(_)) && key.is_misordered_as_text(best_key) {
                    warn_of_text_order(&label, &value, args.faults());
                }
                if key.sort_order(best_key) != wanted {
                    continue;
                }
            }
            best = Some((key, value));
        }
        Ok(best.map(|(_, value)| value).unwrap_or_default())
    }))
}
