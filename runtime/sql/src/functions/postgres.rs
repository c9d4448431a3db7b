//! The functions behind PostgreSQL's operators and casts, and those that build JSON. They have its rules for NULL.

use std::fmt::Write;
use std::mem;

use levada_model::json;
use rust_decimal::Decimal;

use super::arrays::{sorted_indexes, spend_comparisons, spend_sort};
use super::numbers::of_one;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, MANY};
use crate::call::{Call, Function};
use crate::cast::expected;
use crate::coercion::Operand;
use crate::comparison::{Side, compare};
use crate::error::SqlError;
use crate::expression::{Bound, Node, Test};
use crate::faults::Faults;
use crate::syntax::{ExprKind, Operator};
use crate::types::{Type, WIDE_SCALE};
use crate::value::{Failure, Members, Value, decimal_to_double, open_json, parse_number};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "ARRAY_ANY",
        signatures: &["ARRAY_ANY(T, comparison, ARRAY<T>) -> BOOLEAN"],
        summary: "Implements `value < ANY(array)` and the other comparisons. NULL if no comparison is true and at least one is NULL. False for an empty array.",
        example: "ARRAY_ANY(2, '<', ARRAY[1, NULL, 3])",
        result: "true",
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::ByOperator, Means::Nothing),
        code: Code::Scalar(any),
    },
    FunctionInfo {
        name: "CONTAINS_ALL",
        signatures: &["CONTAINS_ALL(ARRAY<T>, ARRAY<T>) -> BOOLEAN", "CONTAINS_ALL(JSON, JSON) -> BOOLEAN"],
        summary: "Implements `a @> b` and `b <@ a`: whether `a` contains all elements of `b` or, for JSON, all values of `b` at the same paths. A string literal is read as JSON.",
        example: "CONTAINS_ALL(ARRAY[1, 2], ARRAY[2, 2])",
        result: "true",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::OneType, Compares::Equality, Means::Nothing),
        code: Code::Scalar(contains_all),
    },
    FunctionInfo {
        name: "CONTAINS_ANY",
        signatures: &["CONTAINS_ANY(ARRAY<T>, ARRAY<T>) -> BOOLEAN"],
        summary: "Implements `a && b`: whether the arrays have an element in common.",
        example: "CONTAINS_ANY(ARRAY[1, NULL], ARRAY[2, NULL])",
        result: "false",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::OneType, Compares::Equality, Means::Nothing),
        code: Code::Scalar(|call| shares_elements(call, Wanted::Any)),
    },
    FunctionInfo {
        name: "CARDINALITY",
        signatures: &["CARDINALITY(ARRAY<T>) -> INT"],
        summary: "The total number of elements, across all dimensions of a nested array.",
        example: "CARDINALITY(ARRAY[ARRAY[1, 2], ARRAY[3, NULL]])",
        result: "4",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(cardinality),
    },
    FunctionInfo {
        name: "TO_UUID",
        signatures: &["TO_UUID(STRING) -> STRING"],
        summary: "Implements `text::uuid`: the canonical form, with 32 lower-case digits and four hyphens.",
        example: "TO_UUID('A0EEBC999C0B4EF8BB6D6BB9BD380A11')",
        result: r#""a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(to_uuid),
    },
    FunctionInfo {
        name: "TO_REAL",
        signatures: &["TO_REAL(DOUBLE) -> DOUBLE"],
        summary: "The nearest value that PostgreSQL's `real` holds. Implements the conversion of a mirrored `real` to `double precision`.",
        example: "TO_REAL(0.1)",
        result: "0.10000000149011612",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| of_one(call, |number| f64::from(number as f32))),
    },
    FunctionInfo {
        name: "TO_NUMERIC",
        signatures: &["TO_NUMERIC(T) -> DECIMAL(28,13)"],
        summary: "Casts the value. If that loses digits, the last one is never 0 or 5, so rounding the result further equals rounding the value. Implements a `::numeric` of mirrored data that is rounded or compared.",
        example: "TO_NUMERIC('2.9999999999999996')",
        result: "2.9999999999999",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(to_numeric),
    },
    FunctionInfo {
        name: "JSON_CONTAINER",
        signatures: &["JSON_CONTAINER(JSON, brackets STRING) -> JSON"],
        summary: "The value if it begins with one of the brackets, and otherwise NULL. With it, `->` on mirrored JSON finds nothing in a value of another kind.",
        example: "JSON_CONTAINER(ARRAY[1], '{')",
        result: "null",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(container),
    },
    FunctionInfo {
        name: "TO_JSON",
        signatures: &["TO_JSON(T) -> JSON"],
        summary: "The value as JSON.",
        example: "TO_JSON(TIMESTAMP '2026-01-31 12:00')",
        result: r#""2026-01-31T12:00:00+00:00""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Json),
        code: Code::Scalar(|_| Ok(Function::new(Type::Json, |args| with_texts(args.value(0))))),
    },
    FunctionInfo {
        name: "JSON_BUILD_OBJECT",
        signatures: &["JSON_BUILD_OBJECT(name, T, ...) -> JSON"],
        summary: "An object with these names and values. A value may be NULL.",
        example: "JSON_BUILD_OBJECT('id', 7, 'note', NULL)",
        result: r#"{"id":7,"note":null}"#,
        arguments: 0..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Json),
        code: Code::Scalar(build_object),
    },
    FunctionInfo {
        name: "JSON_BUILD_ARRAY",
        signatures: &["JSON_BUILD_ARRAY(T, ...) -> JSON"],
        summary: "A JSON array of the arguments, which may have any type and may be NULL.",
        example: "JSON_BUILD_ARRAY(7, 'a', NULL)",
        result: r#"[7,"a",null]"#,
        arguments: 0..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Json),
        code: Code::Scalar(build_array),
    },
];

/// Each comparison of `ARRAY_ANY`, and the one that has the element on its left.
const COMPARISONS: [(&str, Operator); 6] = [
    ("=", Operator::Equal),
    ("<>", Operator::NotEqual),
    ("<", Operator::Greater),
    ("<=", Operator::GreaterOrEqual),
    (">", Operator::Less),
    (">=", Operator::LessOrEqual),
];

/// How many elements of the second array the first one must have.
#[derive(Clone, Copy)]
enum Wanted {
    All,
    Any,
}

/// The text of a `uuid` as PostgreSQL writes it.
pub(crate) fn uuid_text(text: &str) -> Result<String, Failure> {
    let text = text.strip_circumfix('{', '}').unwrap_or(text);
    let mut digits = text.replace('-', "").to_ascii_lowercase();
    if digits.len() != 32 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(Failure::Invalid("expected a uuid of 32 hexadecimal digits"));
    }
    for position in [20, 16, 12, 8] {
        digits.insert(position, '-');
    }
    Ok(digits)
}

/// The value with the texts that PostgreSQL's JSON has for times and bytes. As numbers in JSON, a day and a moment
/// would look alike.
pub(crate) fn with_texts(value: Value<'_>) -> Result<Value<'_>, Failure> {
    Ok(match value {
        Value::Timestamp(..) => Value::String(format!("{}+00:00", time_text(value)?).into()),
        Value::Date(..) | Value::Time(_) => Value::String(time_text(value)?.into()),
        Value::Bytes(bytes) => {
            let mut text = r"\x".to_owned();
            bytes.iter().for_each(|byte| write!(text, "{byte:02x}").expect("a string takes all"));
            Value::String(text.into())
        }
        Value::Array(values) => Value::Array(values.iter().cloned().map(with_texts).collect::<Result<_, _>>()?),
        Value::Map(members) => Value::Map(members_with_texts(&members)?),
        Value::Struct(members) => Value::Struct(members_with_texts(&members)?),
        other => other,
    })
}

fn members_with_texts<'a>(members: &Members<'a>) -> Result<Members<'a>, Failure> {
    members.iter().map(|(name, value)| Ok((name.clone(), with_texts(value.clone())?))).collect()
}

/// ISO 8601 without zeros at the end of the fraction.
fn time_text(time: Value<'_>) -> Result<String, Failure> {
    let Value::String(text) = time.cast(&Type::String)? else { return Err(Failure::Null) };
    Ok(if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &*text }.to_owned())
}

fn any(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let written = if let Some(Value::String(text)) = call.constant(1) { &**text } else { "" };
    let Some((_, operator)) = COMPARISONS.into_iter().find(|(text, _)| *text == written) else {
        return Err(call.error(Some(1), "invalid comparison: expected '=', '<>', '<', '<=', '>' or '>='"));
    };
    let element_type = call.expect_array(2)?;
    let [value_label, array_label] = [0, 2].map(|index| call.operands[index].bound.label().to_owned());
    let label = format!("an element of {array_label}");
    let span = call.operands[0].span;
    let element = Operand { bound: Bound::new(element_type, Node::Variable(0), &*label), span };
    let Test { conversion, other, .. } =
        element.test(operator, mem::replace(&mut call.operands[0], Operand::null(span)))?;
    call.operands[0].bound = other;
    Ok(Function::new(Type::Boolean, move |args| {
        let elements = args.array(2)?;
        let value = args.value(0);
        spend_comparisons(args, elements.len(), std::slice::from_ref(&value))?;
        let mut result = Value::Boolean(false);
        for element in elements.iter() {
            let converted = conversion.as_ref().map(|conversion| conversion.run(&label, element, args.faults()));
            let left = Side { value: converted.as_ref().unwrap_or(element), label: &label };
            match compare(operator, left, Side { value: &value, label: &value_label }, args.faults()) {
                Some(true) => return Ok(Value::Boolean(true)),
                Some(false) => (),
                None => result = Value::Null,
            }
        }
        Ok(result)
    }))
}

fn contains_all(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if (0..2).any(|index| matches!(call.ty(index), Type::Array(_))) {
        return shares_elements(call, Wanted::All);
    }
    (0..2).try_for_each(|index| expect_json(call, index))?;
    Ok(Function::new(Type::Boolean, |args| {
        let whole = args.some(0)?;
        let mut part = args.some(1)?;
        // Only at the top, an array also contains a value that is no array.
        if matches!(&whole, Value::Json(text) if text.starts_with('['))
            && !matches!(&part, Value::Json(text) if text.starts_with(['[', '{']))
        {
            part = Value::Array([part].into());
        }
        has_part(&whole, &part, args.faults()).map(Value::Boolean)
    }))
}

/// A cast of a text to `JSON` gives a JSON string. Here, such a text and a constant one are parsed, as in PostgreSQL.
fn expect_json(call: &mut Call<'_>, index: usize) -> Result<(), SqlError> {
    let is_text = match call.constant(index).map(|constant| constant.borrowed().plain()) {
        Some(Value::String(text)) if json::check(text.as_bytes()).is_err() => {
            return Err(call.error(Some(index), r#"the string is not JSON: expected one such as '{"color": "red"}'"#));
        }
        Some(Value::String(_)) => true,
        _ => matches!(call.syntax[index].kind, ExprKind::Cast { to: Type::Json, .. }),
    };
    let operand = &mut call.operands[index];
    if is_text {
        operand.apply(Function::new(Type::Json, |args| {
            let value = args.some(0)?;
            if let Value::String(text) = value.borrowed().plain()
                && let Ok(inner) = json::check(text.as_bytes())
            {
                return Ok(Value::json(inner).into_owned());
            }
            Ok(value)
        }));
    }
    match operand.ty() {
        Type::Json | Type::Null | Type::Map(_) | Type::Struct(_) => operand.cast(&Type::Json),
        _ => Err(operand.error("an ARRAY or JSON is expected")),
    }
}

fn has_part(whole: &Value<'_>, part: &Value<'_>, faults: &mut Faults) -> Result<bool, Failure> {
    faults.spend(whole.size_bytes() + part.size_bytes())?;
    match (opened(whole), opened(part)) {
        (Value::Map(members), Value::Map(wanted)) => {
            for (name, value) in wanted.iter() {
                let Ok(index) = members.binary_search_by(|member| member.0.cmp(name)) else { return Ok(false) };
                if !has_part(&members[index].1, value, faults)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Value::Array(elements), Value::Array(wanted)) => {
            for value in wanted.iter() {
                let mut tests = elements.iter().map(|element| has_part(element, value, faults));
                if tests.find(|test| !matches!(test, Ok(false))).transpose()?.is_none() {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (whole, part) => Ok(whole.compare(&part).is_eq()),
    }
}

fn opened<'a>(value: &'a Value<'_>) -> Value<'a> {
    if let Value::Json(text) = value { open_json(text) } else { value.borrowed() }
}

/// NULL equals no element.
fn shares_elements(call: &mut Call<'_>, wanted: Wanted) -> Result<Function, SqlError> {
    call.expect_array(0)?;
    call.expect_array(1)?;
    call.unify(0..2)?;
    Ok(Function::new(Type::Boolean, move |args| {
        let first = flat(&args.array(0)?);
        let second = flat(&args.array(1)?);
        spend_sort(args, &[&first[..], &second[..]].concat())?;
        let order = sorted_indexes(&first, &|a, b| a.compare_by_length(b));
        let mut tests = second.iter().map(|value| {
            !value.is_null() && order.binary_search_by(|index| first[*index].compare_by_length(value)).is_ok()
        });
        Ok(Value::Boolean(match wanted {
            Wanted::All => tests.all(|is_found| is_found),
            Wanted::Any => tests.any(|is_found| is_found),
        }))
    }))
}

fn cardinality(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect_array(0)?;
    Ok(Function::new(Type::Int, |args| Ok(Value::Int(flat(&args.array(0)?).len() as i64))))
}

/// The elements in all dimensions.
fn flat<'a>(values: &[Value<'a>]) -> Vec<Value<'a>> {
    let mut elements = Vec::with_capacity(values.len());
    for value in values {
        match value {
            Value::Array(inner) => elements.append(&mut flat(inner)),
            _ => elements.push(value.clone()),
        }
    }
    elements
}

fn to_uuid(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::String, |args| Ok(Value::String(uuid_text(&args.text(0)?)?.into()))))
}

/// Rounds with a sticky digit: an inexact result moves off each number at which a later rounding changes its direction.
fn to_numeric(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.operands[0].check_cast(&Type::WIDE)?;
    Ok(Function::new(Type::WIDE, |args| {
        let value = args.some(0)?;
        let rounded = match value.borrowed().cast(&Type::WIDE)? {
            Value::Decimal(rounded) if rounded.mantissa() % 5 == 0 => rounded,
            other => return Ok(other.into_owned()),
        };
        let original = match value {
            Value::String(text) => parse_number(text.trim()).ok_or(expected(&Type::WIDE))?,
            other => other.number()?,
        };
        let direction = match original {
            // A text with more than 28 digits is read as a double, which can have fewer digits than the result.
            Value::Double(_) => original.compare(&Value::Double(decimal_to_double(rounded))),
            _ => original.compare(&Value::Decimal(rounded)),
        };
        Ok(Value::Decimal(rounded + Decimal::new(direction as i64, WIDE_SCALE.into())))
    }))
}

fn container(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.operands[0].cast(&Type::Json)?;
    call.expect(1, &Type::String)?;
    Ok(Function::new(Type::Json, |args| {
        let brackets = args.text(1)?;
        Ok(match args.value(0) {
            Value::Json(text) if text.starts_with(|first| brackets.contains(first)) => Value::Json(text),
            _ => Value::Null,
        })
    }))
}

fn build_object(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if !call.len().is_multiple_of(2) {
        return Err(call.error(None, format!("{} needs a value after each name: add the last one", call.name)));
    }
    call.operands.iter_mut().step_by(2).try_for_each(|name| name.cast(&Type::String))?;
    Ok(Function::new(Type::Json, |args| {
        let mut members = Vec::new();
        for index in (0..args.len()).step_by(2) {
            let name = args.text(index).map_err(|_| Failure::Invalid("a name is NULL"))?;
            members.push((name, with_texts(args.value(index + 1))?));
        }
        Ok(Value::Struct(members.into()))
    }))
}

fn build_array(_: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(Type::Json, |args| {
        (0..args.len()).map(|index| with_texts(args.value(index))).collect::<Result<_, _>>().map(Value::Array)
    }))
}
