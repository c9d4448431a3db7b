//! Functions that choose one of their arguments, or NULL.

use std::cmp::Ordering;

use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, MANY};
use crate::call::{Call, Function};
use crate::conversion::Conversion;
use crate::error::SqlError;
use crate::faults::Faults;
use crate::mixed_kinds::{SeenKinds, ValueUse};
use crate::syntax::parse_type;
use crate::time_order::warn_of_text_order;
use crate::types::Type;
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "COALESCE",
        signatures: &["COALESCE(T, ...) -> T"],
        summary: "The first argument that is not NULL.",
        example: "COALESCE(NULL, 2, 3)",
        result: "2",
        arguments: 1..=MANY,
        traits: traits(Reads::Arguments, Evaluates::UntilNotNull, Takes::OneType, Compares::Nothing, Means::Any),
        code: Code::Scalar(coalesce),
    },
    FunctionInfo {
        name: "IFNULL",
        signatures: &["IFNULL(T, T) -> T"],
        summary: "The first argument, or the second if the first is NULL.",
        example: "IFNULL(NULL, 'none')",
        result: r#""none""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::UntilNotNull, Takes::Values, Compares::Nothing, Means::Any),
        code: Code::Scalar(coalesce),
    },
    FunctionInfo {
        name: "NULLIF",
        signatures: &["NULLIF(T, T) -> T"],
        summary: "The first argument, or NULL if both are equal.",
        example: "NULLIF('n/a', 'n/a')",
        result: "null",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::OneType, Compares::Equality, Means::First),
        code: Code::Scalar(null_if),
    },
    FunctionInfo {
        name: "GREATEST",
        signatures: &["GREATEST(T, ...) -> T"],
        summary: "The largest argument that is not NULL.",
        example: "GREATEST(1, NULL, 3)",
        result: "3",
        arguments: 1..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Order, Means::Any),
        code: Code::Scalar(|call| extreme(call, Ordering::Greater)),
    },
    FunctionInfo {
        name: "LEAST",
        signatures: &["LEAST(T, ...) -> T"],
        summary: "The smallest argument that is not NULL.",
        example: "LEAST('b', 'a')",
        result: r#""a""#,
        arguments: 1..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Order, Means::Any),
        code: Code::Scalar(|call| extreme(call, Ordering::Less)),
    },
    FunctionInfo {
        name: "IF",
        signatures: &["IF(BOOLEAN, T, T) -> T"],
        summary: "The second argument if the first is true, and otherwise the third.",
        example: "IF(1 > 2, 'yes', 'no')",
        result: r#""no""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::OneBranch, Takes::Values, Compares::Nothing, Means::Branch),
        code: Code::Scalar(choose),
    },
    FunctionInfo {
        name: "TRY_CAST",
        signatures: &["TRY_CAST(T AS type) -> type"],
        summary: "Like CAST, but a value that cannot be converted gives NULL without a warning.",
        example: "TRY_CAST('n/a' AS INT)",
        result: "null",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(try_cast),
    },
    FunctionInfo {
        name: "AS_VALUE",
        signatures: &["AS_VALUE(T) -> T"],
        summary: "The argument, unchanged. ksqlDB needs this function to copy a key column into the value.",
        example: "AS_VALUE(7)",
        result: "7",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(coalesce),
    },
    FunctionInfo {
        name: "WARN_IF",
        signatures: &["WARN_IF(T, BOOLEAN, reason STRING) -> T"],
        summary: "The first argument, unchanged. If the condition is true, the query gets a warning with the code `advice`.",
        example: "WARN_IF(7, 7 > 9, 'a large number')",
        result: "7",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(warn_if),
    },
];

fn warn_if(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(1, &Type::Boolean)?;
    let Some(Value::String(reason)) = call.constant(2) else {
        return Err(call.error(Some(2), "the reason must be a constant: write a string such as 'a large number'"));
    };
    let reason = format!("that is {reason}");
    let label = call.operands[0].bound.label().to_owned();
    Ok(Function::new(call.ty(0).clone(), move |args| {
        let value = args.value(0);
        if matches!(args.value(1), Value::Boolean(true)) {
            args.faults().advise(&label, &reason, &value);
        }
        Ok(value)
    }))
}

fn coalesce(call: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(call.unify(0..call.len())?, |args| {
        Ok((0..args.len()).map(|index| args.value(index)).find(|value| !value.is_null()).unwrap_or_default())
    }))
}

fn choose(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::Boolean)?;
    Ok(Function::new(call.unify(1..3)?, |args| {
        let is_true = args.value(0) == Value::Boolean(true);
        Ok(args.value(if is_true { 1 } else { 2 }))
    }))
}

/// The parser gives the type as a string.
fn try_cast(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let Some(Value::String(text)) = call.constant(1) else {
        return Err(call.error(Some(1), "TRY_CAST needs a type: write TRY_CAST(value AS type)"));
    };
    let ty = parse_type(text).map_err(|error| error.at(call.syntax[1].span))?;
    call.operands[0].check_cast(&ty)?;
    let label = call.label();
    let conversion = Conversion::Cast(ty.clone());
    Ok(Function::new(ty.clone(), move |args| {
        let value = args.some(0)?;
        let is_stated = args.faults().stated_times.get(&value, &ty).is_some();
        if !is_stated && matches!(conversion.failure(&value), Some(Failure::Invalid(_))) {
            return Ok(Value::Null);
        }
        Ok(conversion.run(&label, &value, args.faults()))
    }))
}

fn null_if(call: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(call.unify(0..2)?, |args| {
        let value = args.some(0)?;
        Ok(if value.compare_by_length(&args.value(1)).is_eq() { Value::Null } else { value })
    }))
}

fn extreme(call: &mut Call<'_>, wanted: Ordering) -> Result<Function, SqlError> {
    let label = call.label();
    Ok(Function::new(call.unify(0..call.len())?, move |args| {
        let values: Vec<_> = (0..args.len()).map(|index| args.value(index)).collect();
        Ok(extreme_of(values.into_iter(), wanted, &label, args.faults()))
    }))
}

/// The first value that is not NULL, and that no other one passes in the wanted direction.
pub(super) fn extreme_of<'a>(
    values: impl Iterator<Item = Value<'a>>,
    wanted: Ordering,
    label: &str,
    faults: &mut Faults,
) -> Value<'a> {
    let mut best: Option<(Value<'_>, Value<'_>)> = None;
    let mut kinds = SeenKinds::default();
    for value in values.filter(|value| !value.is_null()) {
        if let Some(misplaced) = kinds.add(&value, ValueUse::Order) {
            faults.warn_of_misplaced(label, &misplaced, ValueUse::Order);
        }
        let key = value.clone().into_sort_key();
        if let Some((best_key, _)) = &best {
            if matches!(key, Value::String(_)) && key.is_misordered_as_text(best_key) {
                warn_of_text_order(label, &value, faults);
            }
            if key.sort_order(best_key) != wanted {
                continue;
            }
        }
        best = Some((key, value));
    }
    best.map(|(_, value)| value).unwrap_or_default()
}
