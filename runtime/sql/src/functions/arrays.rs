//! Functions of arrays and maps. Positions count from 1.

use std::cmp::Ordering;
use std::mem;
use std::slice::from_ref;

use super::conditions::extreme_of;
use super::prepared::Prepared;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes, expect_types};
use crate::call::{Arguments, Call, Function};
use crate::coercion::Operand;
use crate::comparison::{Side, compare};
use crate::conversion::Conversion;
use crate::error::SqlError;
use crate::expression::{Bound, Node};
use crate::faults::Faults;
use crate::mixed_kinds::{SeenKinds, ValueUse};
use crate::syntax::Operator;
use crate::time_order::warn_of_text_order;
use crate::types::Type;
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "EXPLODE",
        signatures: &["EXPLODE(ARRAY<T>) -> T"],
        summary: "One row for each element. Use it in the SELECT list.",
        example: "EXPLODE(ARRAY[1, 2])",
        result: "1, 2",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Explode,
    },
    FunctionInfo {
        name: "CUBE_EXPLODE",
        signatures: &["CUBE_EXPLODE(ARRAY<T>) -> ARRAY<T>"],
        summary: "One row for each array that ARRAY_CUBE returns.",
        example: "CUBE_EXPLODE(ARRAY[1, 2])",
        result: "[null,null], [null,2], [1,null], [1,2]",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Explode,
    },
    FunctionInfo {
        name: "ARRAY_LENGTH",
        signatures: &["ARRAY_LENGTH(ARRAY<T>) -> INT"],
        summary: "The number of elements.",
        example: "ARRAY_LENGTH(ARRAY[1, NULL])",
        result: "2",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(length),
    },
    FunctionInfo {
        name: "ARRAY_CONTAINS",
        signatures: &["ARRAY_CONTAINS(ARRAY<T>, T) -> BOOLEAN"],
        summary: "Whether the array contains the value, which may be NULL. False if the array is NULL.",
        example: "ARRAY_CONTAINS(ARRAY[1, 2], 2)",
        result: "true",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Equality, Means::Nothing),
        code: Code::Scalar(contains),
    },
    FunctionInfo {
        name: "ARRAY_CONCAT",
        signatures: &["ARRAY_CONCAT(ARRAY<T>, ARRAY<T>) -> ARRAY<T>"],
        summary: "The concatenation of both arrays. If one array is NULL, the other array.",
        example: "ARRAY_CONCAT(ARRAY[1], ARRAY[2, 3])",
        result: "[1,2,3]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Any),
        code: Code::Scalar(concat),
    },
    FunctionInfo {
        name: "ARRAY_JOIN",
        signatures: &["ARRAY_JOIN(ARRAY<T> [, delimiter]) -> STRING"],
        summary: "The elements as strings, joined with the delimiter, which defaults to a comma. A NULL element becomes `null`.",
        example: "ARRAY_JOIN(ARRAY[1, 2], ' + ')",
        result: r#""1 + 2""#,
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(join),
    },
    FunctionInfo {
        name: "ARRAY_SORT",
        signatures: &["ARRAY_SORT(ARRAY<T> [, direction]) -> ARRAY<T>"],
        summary: "The elements in the order `ASC` (the default) or `DESC`, with NULL last.",
        example: "ARRAY_SORT(ARRAY[1, NULL, 3], 'DESC')",
        result: "[3,1,null]",
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Order, Means::First),
        code: Code::Scalar(sort),
    },
    FunctionInfo {
        name: "ARRAY_MIN",
        signatures: &["ARRAY_MIN(ARRAY<T>) -> T"],
        summary: "The smallest element that is not NULL.",
        example: "ARRAY_MIN(ARRAY[2, NULL, 1])",
        result: "1",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Order, Means::First),
        code: Code::Scalar(|call| extreme(call, Ordering::Less)),
    },
    FunctionInfo {
        name: "ARRAY_MAX",
        signatures: &["ARRAY_MAX(ARRAY<T>) -> T"],
        summary: "The largest element that is not NULL.",
        example: "ARRAY_MAX(ARRAY[2, NULL, 1])",
        result: "2",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Order, Means::First),
        code: Code::Scalar(|call| extreme(call, Ordering::Greater)),
    },
    FunctionInfo {
        name: "ARRAY_REMOVE",
        signatures: &["ARRAY_REMOVE(ARRAY<T>, T) -> ARRAY<T>"],
        summary: "The array without the elements that equal the value, which may be NULL.",
        example: "ARRAY_REMOVE(ARRAY[1, 2, 1], 1)",
        result: "[2]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Equality, Means::First),
        code: Code::Scalar(remove),
    },
    FunctionInfo {
        name: "SLICE",
        signatures: &["SLICE(ARRAY<T>, from, to) -> ARRAY<T>"],
        summary: "The elements between two positions, inclusive. A NULL position leaves that end open. A position outside the array gives NULL.",
        example: "SLICE(ARRAY[5, 6, 7], 2, 3)",
        result: "[6,7]",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(slice),
    },
    FunctionInfo {
        name: "MAP_KEYS",
        signatures: &["MAP_KEYS(MAP<STRING, T>) -> ARRAY<STRING>"],
        summary: "The keys, in ascending order.",
        example: "MAP_KEYS(MAP('b' := 1, 'a' := 2))",
        result: r#"["a","b"]"#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(map_keys),
    },
    FunctionInfo {
        name: "MAP_VALUES",
        signatures: &["MAP_VALUES(MAP<STRING, T>) -> ARRAY<T>"],
        summary: "The values, in the order of their keys.",
        example: "MAP_VALUES(MAP('b' := 1, 'a' := 2))",
        result: "[2,1]",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(map_values),
    },
];

/// The comparison of the elements of an array with the second argument of a call. It is that of `=`, but NULL equals
/// NULL.
pub(super) struct ElementTest {
    /// What each element needs first.
    conversion: Option<Conversion>,
    element_label: String,
    value_label: String,
}

impl ElementTest {
    /// Checks that the second argument can be compared with elements of this type, and converts it.
    pub(super) fn new(call: &mut Call<'_>, element: &Type) -> Result<Self, SqlError> {
        let element_label = format!("an element of {}", call.operands[0].bound.label());
        let value_label = call.operands[1].bound.label().to_owned();
        let mut conversion = None;
        match (element, call.ty(1).clone()) {
            (Type::Json, _) => {
                let span = call.operands[1].span;
                let value = mem::replace(&mut call.operands[1], Operand::null(span));
                let bound = Bound::new(Type::Json, Node::Variable(0), &*element_label);
                let test = Operand { bound, span }.test(Operator::Equal, value)?;
                call.operands[1].bound = test.other;
                conversion = test.conversion;
            }
            (Type::Null, _) => (),
            // A conversion could only round a number.
            (element, ty) if element.is_number() && (ty.is_number() || ty == Type::Json) => (),
            (element, _) => call.expect(1, element)?,
        }
        Ok(Self { conversion, element_label, value_label })
    }

    pub(super) fn is_equal(&self, element: &Value<'_>, value: &Value<'_>, faults: &mut Faults) -> bool {
        if element.is_null() || value.is_null() {
            return element.compare(value).is_eq();
        }
        let converted = self.conversion.as_ref().map(|conversion| conversion.run(&self.element_label, element, faults));
        let left = Side { value: converted.as_ref().unwrap_or(element), label: &self.element_label };
        compare(Operator::Equal, left, Side { value, label: &self.value_label }, faults) == Some(true)
    }
}

fn length(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect_array(0)?;
    Ok(Function::new(Type::Int, |args| Ok(Value::Int(args.array(0)?.len() as i64))))
}

fn contains(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let element = call.expect_array(0)?;
    let test = ElementTest::new(call, &element)?;
    Ok(Function::new(Type::Boolean, move |args| {
        let values = args.array(0).unwrap_or_default();
        let wanted = args.value(1);
        spend_comparisons(args, values.len(), from_ref(&wanted))?;
        Ok(Value::Boolean(values.iter().any(|value| test.is_equal(value, &wanted, args.faults()))))
    }))
}

fn concat(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect_array(0)?;
    call.expect_array(1)?;
    Ok(Function::new(call.unify(0..2)?, |args| {
        let first = args.value(0);
        let second = args.value(1);
        check_bytes(first.size_bytes() + second.size_bytes())?;
        Ok(match (first, second) {
            (Value::Array(first), Value::Array(second)) => {
                Value::Array(first.iter().chain(&*second).cloned().collect())
            }
            (Value::Null, only) | (only, _) => only,
        })
    }))
}

fn join(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect_array(0)?;
    expect_types(call, 1, &[Type::String])?;
    Ok(Function::new(Type::String, |args| {
        let values = args.array(0)?;
        let delimiter = if args.len() == 2 { args.text(1).unwrap_or_default() } else { ",".into() };
        let mut out = String::new();
        for (index, value) in values.iter().enumerate() {
            let before = if index == 0 { "" } else { &delimiter };
            let text =
                if let Value::String(text) = value.borrowed().cast(&Type::String)? { text } else { "null".into() };
            check_bytes(out.len() + before.len() + text.len())?;
            out.extend([before, &text]);
        }
        Ok(Value::String(out.into()))
    }))
}

fn sort(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let ty = Type::Array(call.expect_array(0)?.into());
    let label = call.label();
    let is_descending = Prepared::optional(call, 1, false, "the direction is unknown", |direction| match &*direction
        .to_ascii_uppercase()
    {
        "ASC" | "ASCENDING" => Ok(false),
        "DESC" | "DESCENDING" => Ok(true),
        _ => Err("unknown direction: expected 'ASC' or 'DESC'".to_owned()),
    })?;
    Ok(Function::new(ty, move |args| {
        let values = args.array(0)?;
        let is_descending = *is_descending.get(args)?;
        spend_sort(args, &values)?;
        let keys: Vec<_> = values.iter().map(|value| value.borrowed().into_sort_key()).collect();
        let order = sorted_indexes(&keys, &|a, b| match is_descending && !a.is_null() && !b.is_null() {
            true => b.sort_order(a),
            false => a.sort_order(b),
        });
        if let Some(pair) = order.windows(2).find(|pair| keys[pair[0]].is_misordered_as_text(&keys[pair[1]])) {
            warn_of_text_order(&label, &values[pair[0]], args.faults());
        }
        let mut kinds = SeenKinds::default();
        if let Some(misplaced) = values.iter().find_map(|value| kinds.add(value, ValueUse::Order)) {
            args.faults().warn_of_misplaced(&label, &misplaced, ValueUse::Order);
        }
        Ok(Value::Array(order.into_iter().map(|index| values[index].clone()).collect()))
    }))
}

fn extreme(call: &mut Call<'_>, wanted: Ordering) -> Result<Function, SqlError> {
    let label = call.label();
    Ok(Function::new(call.expect_array(0)?, move |args| {
        let values = args.array(0)?;
        spend_comparisons(args, values.len(), &values)?;
        Ok(extreme_of(values.iter().cloned(), wanted, &label, args.faults()))
    }))
}

fn remove(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let element = call.expect_array(0)?;
    let test = ElementTest::new(call, &element)?;
    Ok(Function::new(Type::Array(element.into()), move |args| {
        let values = args.array(0)?;
        let removed = args.value(1);
        spend_comparisons(args, values.len(), from_ref(&removed))?;
        Ok(Value::Array(
            values.iter().filter(|value| !test.is_equal(value, &removed, args.faults())).cloned().collect(),
        ))
    }))
}

fn slice(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let ty = Type::Array(call.expect_array(0)?.into());
    expect_types(call, 1, &[Type::BigInt, Type::BigInt])?;
    Ok(Function::new(ty, |args| {
        let values = args.array(0)?;
        let from = args.int(1).unwrap_or(1);
        let to = args.int(2).unwrap_or(values.len() as i64);
        let range = usize::try_from(from.saturating_sub(1)).ok().zip(usize::try_from(to).ok());
        range.and_then(|(start, end)| values.get(start..end)).map(|part| Value::Array(part.into())).ok_or(Failure::Null)
    }))
}

fn map_keys(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect_map(0)?;
    Ok(Function::new(Type::Array(Type::String.into()), |args| {
        Ok(Value::Array(args.map(0)?.iter().map(|(key, _)| Value::String(key.clone())).collect()))
    }))
}

fn map_values(call: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(Type::Array(call.expect_map(0)?.into()), |args| {
        Ok(Value::Array(args.map(0)?.iter().map(|(_, value)| value.clone()).collect()))
    }))
}

/// Charges the record for comparisons, each of which may read all of the largest JSON among these values.
pub(super) fn spend_comparisons(
    args: &mut Arguments<'_, '_>,
    count: usize,
    values: &[Value<'_>],
) -> Result<(), Failure> {
    let sizes = values.iter().filter(|value| matches!(value, Value::Json(_))).map(Value::size_bytes);
    args.spend(count.saturating_mul(sizes.max().unwrap_or(0)) / 64)
}

/// A sort compares each value about log2(n) times.
pub(super) fn spend_sort(args: &mut Arguments<'_, '_>, values: &[Value<'_>]) -> Result<(), Failure> {
    args.spend(values.len() * values.len().max(1).ilog2() as usize / 2)?;
    spend_comparisons(args, values.len(), values)
}

/// Equal values keep their order.
pub(super) fn sorted_indexes(values: &[Value<'_>], compare: &dyn Fn(&Value<'_>, &Value<'_>) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<_> = (0..values.len()).collect();
    indexes.sort_by(|a, b| {
        levada_model::cancellation_point();
        compare(&values[*a], &values[*b])
    });
    indexes
}
