//! ksqlDB's functions of texts that are JSON. JSON of another kind than a function needs gives NULL. Other text is a
//! failure. The last three give `JSON`, for the values that a statement assigns to a `JSON` column.

use std::borrow::Cow;
use std::collections::HashMap;

use levada_model::json;

use super::arrays::ElementTest;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, MANY, check_bytes};
use crate::call::{Arguments, Call, Function};
use crate::cast::expected;
use crate::error::SqlError;
use crate::types::Type;
use crate::value::{Failure, Value};

const TEXT_BESIDE_JSON: Failure = Failure::Invalid(
    "expected JSON on both sides of ||; write TO_JSON(…) to add a string, or CAST(… AS STRING) to concatenate strings",
);

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "IS_JSON_STRING",
        signatures: &["IS_JSON_STRING(STRING) -> BOOLEAN"],
        summary: "Whether the string is valid JSON. False for NULL.",
        example: "IS_JSON_STRING('[1,')",
        result: "false",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(is_json),
    },
    FunctionInfo {
        name: "JSON_ARRAY_LENGTH",
        signatures: &["JSON_ARRAY_LENGTH(STRING) -> INT"],
        summary: "The number of elements of an array.",
        example: "JSON_ARRAY_LENGTH('[1, [2, 3]]')",
        result: "2",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| {
            of_json(call, '[', Type::Int, |array| Value::Int(json::elements(array).count() as i64))
        }),
    },
    FunctionInfo {
        name: "JSON_ARRAY_CONTAINS",
        signatures: &["JSON_ARRAY_CONTAINS(STRING, T) -> BOOLEAN"],
        summary: "Whether the JSON array contains the value. False if the string is not a JSON array.",
        example: "JSON_ARRAY_CONTAINS('[1, 2]', 2)",
        result: "true",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(contains),
    },
    FunctionInfo {
        name: "JSON_ITEMS",
        signatures: &["JSON_ITEMS(STRING) -> ARRAY<STRING>"],
        summary: "The elements of a JSON array, each serialized as JSON.",
        example: "JSON_ITEMS('[1, [2, 3]]')",
        result: r#"["1","[2,3]"]"#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| of_json(call, '[', Type::Array(Type::String.into()), items)),
    },
    FunctionInfo {
        name: "JSON_KEYS",
        signatures: &["JSON_KEYS(STRING) -> ARRAY<STRING>"],
        summary: "The field names of a JSON object, in their original order.",
        example: r#"JSON_KEYS('{"b":1,"a":2}')"#,
        result: r#"["b","a"]"#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| of_json(call, '{', Type::Array(Type::String.into()), keys)),
    },
    FunctionInfo {
        name: "JSON_RECORDS",
        signatures: &["JSON_RECORDS(STRING) -> MAP<STRING, STRING>"],
        summary: "The fields of a JSON object. String values are unquoted, and all other values are serialized as JSON.",
        example: r#"JSON_RECORDS('{"a":"x","b":[1]}')"#,
        result: r#"{"a":"x","b":"[1]"}"#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| of_json(call, '{', Type::Map(Type::String.into()), records)),
    },
    FunctionInfo {
        name: "JSON_CONCAT",
        signatures: &["JSON_CONCAT(STRING, ...) -> STRING"],
        summary: "The objects merged into one. If a field repeats, its last value wins. If any argument is not an object, one array of all arguments, with arrays replaced by their elements.",
        example: "JSON_CONCAT('[1, 2]', '3')",
        result: r#""[1,2,3]""#,
        arguments: 1..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(concat),
    },
    FunctionInfo {
        name: "PARSE_JSON",
        signatures: &["PARSE_JSON(STRING) -> JSON"],
        summary: "The value that the string spells. Implements a cast in a value for a `JSON` column.",
        example: "PARSE_JSON('[1, 2]')",
        result: "[1,2]",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(parse),
    },
    FunctionInfo {
        name: "JSONB_CONCAT",
        signatures: &["JSONB_CONCAT(T, T) -> JSON"],
        summary: "Implements `a || b` for a `JSON` column: two objects are merged, and any other values become one array. A `STRING` is parsed as JSON.",
        example: r#"JSONB_CONCAT('{"a": 1}', '{"b": 2}')"#,
        result: r#"{"a":1,"b":2}"#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|_| Ok(Function::new(Type::Json, |args| concat_json([args.some(0)?, args.some(1)?], args)))),
    },
    FunctionInfo {
        name: "CONCAT_VALUES",
        signatures: &["CONCAT_VALUES(T, T) -> JSON"],
        summary: "Implements `a || b` for an undeclared field: `JSONB_CONCAT` if a value is an object or an array, and otherwise the concatenated strings.",
        example: "CONCAT_VALUES(ARRAY[1], 2)",
        result: "[1,2]",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|_| Ok(Function::new(Type::Json, concat_values))),
    },
];

fn is_json(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::Boolean, |args| Ok(Value::Boolean(checked(args, 0).is_ok()))))
}

/// A function of the JSON that begins with this bracket.
fn of_json(
    call: &mut Call<'_>,
    bracket: char,
    ty: Type,
    read: fn(&str) -> Value<'static>,
) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(ty, move |args| match checked(args, 0)? {
        text if text.starts_with(bracket) => check_bytes(text.len()).map(|()| read(&text)),
        _ => Ok(Value::Null),
    }))
}

fn items(array: &str) -> Value<'static> {
    Value::Array(json::elements(array).map(|element| Value::String(element.to_owned().into())).collect())
}

fn keys(object: &str) -> Value<'static> {
    Value::Array(merged([object]).into_iter().map(|(name, _)| Value::String(name.into_owned().into())).collect())
}

fn records(object: &str) -> Value<'static> {
    let entries =
        json::members(object).map(|(name, value)| (name, Value::String(json::string(value).unwrap_or(value.into()))));
    Value::map(entries.collect()).into_owned()
}

fn contains(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    // As in ksqlDB, a number is not equal to its text. But JSON has no times, so an element must be converted for a
    // time.
    let test = if call.ty(1).is_time() { Some(ElementTest::new(call, &Type::Json)?) } else { None };
    Ok(Function::new(Type::Boolean, move |args| {
        let array = checked(args, 0).unwrap_or_default();
        let wanted = args.value(1).plain();
        if !array.starts_with('[') {
            return Ok(Value::Boolean(false));
        }
        if matches!(wanted, Value::Json(_)) {
            args.spend(json::elements(&array).count().saturating_mul(wanted.size_bytes()) / 64)?;
        }
        let is_found = json::elements(&array).map(Value::json).any(|element| match &test {
            Some(test) => test.is_equal(&element, &wanted, args.faults()),
            None => element.compare(&wanted).is_eq(),
        });
        Ok(Value::Boolean(is_found))
    }))
}

fn concat(call: &mut Call<'_>) -> Result<Function, SqlError> {
    (0..call.len()).try_for_each(|index| call.expect(index, &Type::String))?;
    Ok(Function::new(Type::String, |args| {
        let texts = (0..args.len()).map(|index| checked(args, index)).collect::<Result<Vec<_>, _>>()?;
        Ok(Value::String(concatenated(&texts)?.to_json().into()))
    }))
}

fn parse(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    if matches!(call.constant(0), Some(Value::String(text)) if json::check(text.as_bytes()).is_err()) {
        let detail =
            r#"the string is not JSON: expected one such as '{"color": "red"}', or TO_JSON(…) for a JSON string"#;
        return Err(call.error(Some(0), detail));
    }
    Ok(Function::new(Type::Json, |args| Ok(Value::json(&checked(args, 0)?).into_owned())))
}

fn concat_values<'a>(args: &mut Arguments<'a, '_>) -> Result<Value<'a>, Failure> {
    let values = [args.some(0)?, args.some(1)?];
    let has_container = values.iter().any(|value| match value {
        Value::Json(text) => text.starts_with(['{', '[']),
        other => matches!(other, Value::Array(_) | Value::Map(_) | Value::Struct(_)),
    });
    if has_container {
        return concat_json(values, args);
    }
    let mut whole = String::new();
    for value in values {
        let Value::String(text) = value.cast(&Type::String)? else { return Err(Failure::Null) };
        check_bytes(whole.len() + text.len())?;
        whole.push_str(&text);
    }
    Value::String(whole.into()).cast(&Type::Json)
}

/// PostgreSQL's `jsonb || jsonb`.
fn concat_json(values: [Value<'_>; 2], args: &mut Arguments<'_, '_>) -> Result<Value<'static>, Failure> {
    args.faults().spend(values.iter().map(Value::size_bytes).sum())?;
    let [left, right] = values.map(|value| match value {
        Value::String(text) => json::check(text.as_bytes()).map(str::to_owned).map_err(|_| TEXT_BESIDE_JSON),
        other => Ok(other.to_json()),
    });
    let mut texts = [left?, right?];
    // A query reads an object in a JSON string as that object, so the merge must keep its fields readable.
    if texts[1].starts_with('{')
        && let Some(object) = object_in_string(&texts[0])
    {
        texts[0] = object;
    }
    Ok(concatenated(&texts)?.cast(&Type::Json)?.into_owned())
}

fn object_in_string(string: &str) -> Option<String> {
    let text = json::string(string)?;
    json::check(text.as_bytes()).ok().filter(|inner| inner.starts_with('{')).map(str::to_owned)
}

/// Merges objects. Any other values become one array, in which each array is replaced by its elements.
fn concatenated(texts: &[String]) -> Result<Value<'_>, Failure> {
    check_bytes(texts.iter().map(String::len).sum())?;
    Ok(if let [only] = texts {
        Value::json(only)
    } else if texts.iter().all(|text| text.starts_with('{')) {
        Value::Struct(merged(texts.iter().map(String::as_str)).into())
    } else {
        let lists =
            texts.iter().map(|text| if text.starts_with('[') { json::elements(text).collect() } else { vec![&**text] });
        Value::Array(lists.flatten().map(Value::json).collect())
    })
}

/// The members of these objects. Each name has its first place, and its last value.
fn merged<'a>(objects: impl IntoIterator<Item = &'a str>) -> Vec<(Cow<'a, str>, Value<'a>)> {
    let mut members = Vec::new();
    let mut indexes = HashMap::new();
    for (name, value) in objects.into_iter().flat_map(json::members) {
        let index = *indexes.entry(name.clone()).or_insert(members.len());
        if index == members.len() {
            members.push((name, Value::Null));
        }
        members[index].1 = Value::json(value);
    }
    members
}

/// An argument as JSON text without spaces.
fn checked(args: &mut Arguments<'_, '_>, index: usize) -> Result<String, Failure> {
    let text = args.text(index)?;
    args.faults().spend(text.len())?;
    json::check(text.as_bytes()).map(|valid| Value::json(valid).to_json()).map_err(|_| expected(&Type::Json))
}
