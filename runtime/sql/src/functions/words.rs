//! Functions that find or cut a part of a text. Their results are DuckDB's. Positions count characters, from 1.

use std::borrow::Cow;
use std::ops::Range;

use super::strings::at_least_zero;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes, expect_types, spend_search};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::types::Type;
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "TRIM",
        signatures: &["TRIM(STRING [, characters]) -> STRING"],
        summary: "The string with the given characters, or by default whitespace, removed from both ends. No-break spaces and byte order marks count as whitespace.",
        example: "TRIM(' a b ')",
        result: r#""a b""#,
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::ComparedString, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| trim(call, Ends::Both)),
    },
    FunctionInfo {
        name: "LTRIM",
        signatures: &["LTRIM(STRING [, characters]) -> STRING"],
        summary: "Like TRIM, but trims only the start of the string.",
        example: "LTRIM('00420', '0')",
        result: r#""420""#,
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| trim(call, Ends::Start)),
    },
    FunctionInfo {
        name: "RTRIM",
        signatures: &["RTRIM(STRING [, characters]) -> STRING"],
        summary: "Like TRIM, but trims only the end of the string.",
        example: "RTRIM('/a/', '/')",
        result: r#""/a""#,
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| trim(call, Ends::End)),
    },
    FunctionInfo {
        name: "LEFT",
        signatures: &["LEFT(STRING, n) -> STRING"],
        summary: "The first n characters. A negative n omits that many characters from the end.",
        example: "LEFT('stream', 3)",
        result: r#""str""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| end(call, true)),
    },
    FunctionInfo {
        name: "RIGHT",
        signatures: &["RIGHT(STRING, n) -> STRING"],
        summary: "The last n characters. A negative n omits that many characters from the start.",
        example: "RIGHT('stream', -2)",
        result: r#""ream""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| end(call, false)),
    },
    FunctionInfo {
        name: "SUBSTR",
        signatures: &["SUBSTR(STRING, position [, length]) -> STRING"],
        summary: "Like SUBSTRING, but positions before the start of the string count toward the length, and a negative length goes backward.",
        example: "SUBSTR('stream', 0, 3)",
        result: r#""st""#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(substring),
    },
    FunctionInfo {
        name: "SPLIT_PART",
        signatures: &["SPLIT_PART(STRING, delimiter, n) -> STRING"],
        summary: "The n-th substring between the delimiters, counting from the end if n is negative. An empty string if there is none.",
        example: "SPLIT_PART('a/b/c', '/', 2)",
        result: r#""b""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(split_part),
    },
    FunctionInfo {
        name: "SPLIT_INDEX",
        signatures: &["SPLIT_INDEX(STRING, delimiter, n) -> STRING"],
        summary: "The substring at index n between the delimiters, counting from 0 as in Flink. NULL if there is none.",
        example: "SPLIT_INDEX('a/b/c', '/', 2)",
        result: r#""c""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(split_index),
    },
    FunctionInfo {
        name: "SPLIT_TO_MAP",
        signatures: &["SPLIT_TO_MAP(STRING, between_entries, after_key) -> MAP<STRING, STRING>"],
        summary: "The key-value pairs in a string. If a key repeats, its last value wins. NULL if the delimiters are equal or either is empty.",
        example: "SPLIT_TO_MAP('a=1;b=2', ';', '=')",
        result: r#"{"a":"1","b":"2"}"#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(split_to_map),
    },
    FunctionInfo {
        name: "STRPOS",
        signatures: &["STRPOS(STRING, part STRING) -> INT"],
        summary: "The position of the first occurrence of `part`, or 0 if there is none.",
        example: "STRPOS('banana', 'an')",
        result: "2",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(position),
    },
    FunctionInfo {
        name: "CONTAINS",
        signatures: &["CONTAINS(STRING, part STRING) -> BOOLEAN"],
        summary: "Whether the string contains `part`.",
        example: "CONTAINS('banana', 'nan')",
        result: "true",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| test(call, |text, part| text.contains(part))),
    },
    FunctionInfo {
        name: "STARTS_WITH",
        signatures: &["STARTS_WITH(STRING, part STRING) -> BOOLEAN"],
        summary: "Whether the string starts with `part`.",
        example: "STARTS_WITH('banana', 'nan')",
        result: "false",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| test(call, |text, part| text.starts_with(part))),
    },
    FunctionInfo {
        name: "ENDS_WITH",
        signatures: &["ENDS_WITH(STRING, part STRING) -> BOOLEAN"],
        summary: "Whether the string ends with `part`.",
        example: "ENDS_WITH('banana', 'na')",
        result: "true",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| test(call, |text, part| text.ends_with(part))),
    },
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ends {
    Start,
    End,
    Both,
}

fn trim(call: &mut Call<'_>, ends: Ends) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String])?;
    Ok(Function::new(Type::String, move |args| {
        let text = args.text(0)?;
        let characters = if args.len() == 2 { Some(args.text(1)?) } else { None };
        spend_search(args, text.len().saturating_mul(characters.as_deref().map_or(0, str::len)))?;
        let is_removed = |char| characters.as_deref().map_or_else(|| is_trimmed(char), |all| all.contains(char));
        let end = if ends == Ends::Start { text.len() } else { text.trim_end_matches(is_removed).len() };
        let start = if ends == Ends::End { 0 } else { end - text[..end].trim_start_matches(is_removed).len() };
        Ok(part(text, start..end))
    }))
}

fn end(call: &mut Call<'_>, is_left: bool) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::BigInt])?;
    Ok(Function::new(Type::String, move |args| {
        let text = args.text(0)?;
        let count = args.int(1)?;
        let length = text.chars().count() as i64;
        let kept = if count < 0 { (length + count).max(0) } else { count };
        Ok(characters(text, if is_left { 0..kept } else { length - kept..length }))
    }))
}

fn substring(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::BigInt, Type::BigInt])?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        let position = args.int(1)?;
        let from = if position < 0 { text.chars().count() as i64 + position } else { position - 1 };
        let to = if args.len() == 3 { from.saturating_add(args.int(2)?) } else { i64::MAX };
        Ok(characters(text, from.min(to)..from.max(to)))
    }))
}

fn split_part(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String, Type::BigInt])?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        let delimiter = args.text(1)?;
        let position = args.int(2)?;
        // An empty delimiter gives each character, and an empty part at each end.
        let mut parts = text.split(&*delimiter).filter(|part| !part.is_empty() || !delimiter.is_empty());
        let index = if position < 0 { parts.clone().count() as i64 + position } else { position - 1 };
        let found = usize::try_from(index).ok().and_then(|index| parts.nth(index));
        Ok(Value::String(found.unwrap_or_default().to_owned().into()))
    }))
}

fn split_index(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String, Type::BigInt])?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        let delimiter = args.text(1)?;
        let index = usize::try_from(args.int(2)?).map_err(|_| Failure::Null)?;
        spend_search(args, text.len())?;
        // As in Flink, an empty text has no parts, and an empty delimiter stands for white space.
        let part = match (&*text, &*delimiter) {
            ("", _) => None,
            (_, "") => text.split(char::is_whitespace).nth(index),
            (_, delimiter) => text.split(delimiter).nth(index),
        };
        part.map(|part| Value::String(part.to_owned().into())).ok_or(Failure::Null)
    }))
}

fn split_to_map(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[const { Type::String }; 3])?;
    Ok(Function::new(Type::Map(Type::String.into()), |args| {
        let text = args.text(0)?;
        let between_entries = args.text(1)?;
        let after_key = args.text(2)?;
        if between_entries.is_empty() || after_key.is_empty() || between_entries == after_key {
            return Err(Failure::Null);
        }
        check_bytes(text.len())?;
        let entries = text.split(&*between_entries).filter_map(|entry| {
            let mut parts = entry.split(&*after_key).map(|part| Cow::Owned(part.to_owned()));
            Some((parts.next()?, Value::String(parts.next()?)))
        });
        let entries: Vec<_> = entries.collect();
        args.spend(entries.len())?;
        Ok(Value::map(entries))
    }))
}

fn position(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String])?;
    Ok(Function::new(Type::Int, |args| {
        let text = args.text(0)?;
        let part = args.text(1)?;
        Ok(Value::Int(text.find(&*part).map_or(0, |start| text[..start].chars().count() as i64 + 1)))
    }))
}

fn test(call: &mut Call<'_>, passes: fn(&str, &str) -> bool) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String])?;
    Ok(Function::new(Type::Boolean, move |args| Ok(Value::Boolean(passes(&args.text(0)?, &args.text(1)?)))))
}

/// The characters with these indexes, as far as the text has them.
fn characters(text: Cow<'_, str>, indexes: Range<i64>) -> Value<'_> {
    let [start, end] = [indexes.start, indexes.end]
        .map(|index| text.char_indices().nth(at_least_zero(index)).map_or(text.len(), |(at, _)| at));
    part(text, start..end)
}

/// Returns a substring, which borrows from the record if the whole string does.
fn part(text: Cow<'_, str>, bytes: Range<usize>) -> Value<'_> {
    Value::String(match text {
        Cow::Borrowed(text) => text[bytes].into(),
        Cow::Owned(text) => text[bytes].to_owned().into(),
    })
}

/// The keys in stored states depend on this set, so it must not grow.
fn is_trimmed(char: char) -> bool {
    char.is_whitespace() || levada_model::BYTE_ORDER_MARK.starts_with(char)
}
