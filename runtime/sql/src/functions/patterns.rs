//! Functions of regular expressions. Not here: how a pattern is compiled and searched (`search`).

mod search;

use super::prepared::Prepared;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes, expect_types};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::limits::{SQL_REGEX_BYTES_MAX, SQL_VALUE_BYTES_MAX};
use crate::types::Type;
use crate::value::{Failure, Value};
use levada_model::folded_chars;
use search::{Match, Regex};

/// The work for each character of a class that ignores case.
const FOLDING_WORK_BYTES: usize = 2;
const NO_GROUP: Failure = Failure::Invalid("the pattern has no such group");

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "REGEXP_EXTRACT",
        signatures: &["REGEXP_EXTRACT(pattern, STRING [, group]) -> STRING"],
        summary: "The first match, or the given capture group of that match. NULL if there is no match.",
        example: r"REGEXP_EXTRACT('(\w+)@(\w+)', 'ana@example', 2)",
        result: r#""example""#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| extract(call, false)),
    },
    FunctionInfo {
        name: "REGEXP_EXTRACT_ALL",
        signatures: &["REGEXP_EXTRACT_ALL(pattern, STRING [, group]) -> ARRAY<STRING>"],
        summary: "All matches, or the given capture group of each match.",
        example: r"REGEXP_EXTRACT_ALL('\d+', 'a1 b22')",
        result: r#"["1","22"]"#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| extract(call, true)),
    },
    FunctionInfo {
        name: "REGEXP_REPLACE",
        signatures: &["REGEXP_REPLACE(STRING, pattern, new STRING) -> STRING"],
        summary: "The string with every match replaced. In `new`, `$1` and `${name}` refer to capture groups, and `\\$` is a dollar sign.",
        example: r"REGEXP_REPLACE('3 kg', '(\d+) kg', '$1000 g')",
        result: r#""3000 g""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(replace),
    },
    FunctionInfo {
        name: "REGEXP_LIKE",
        signatures: &["REGEXP_LIKE(STRING, pattern) -> BOOLEAN"],
        summary: "Whether the pattern matches anywhere in the string.",
        example: "REGEXP_LIKE('a1', '[0-9]$')",
        result: "true",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::ByPattern, Means::Nothing),
        code: Code::Scalar(has_match),
    },
];

fn has_match(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let pattern = pattern(call, 1)?;
    Ok(Function::new(Type::Boolean, move |args| {
        let text = args.text(0)?;
        let regex = pattern.get(args)?;
        let is_found = regex.matches(&text, false).next(args.faults())?.is_some();
        Ok(Value::Boolean(is_found))
    }))
}

fn extract(call: &mut Call<'_>, is_all: bool) -> Result<Function, SqlError> {
    let pattern = pattern(call, 0)?;
    expect_types(call, 1, &[Type::String, Type::BigInt])?;
    let ty = if is_all { Type::Array(Type::String.into()) } else { Type::String };
    Ok(Function::new(ty, move |args| {
        let regex = pattern.get(args)?;
        let text = args.text(1)?;
        let group = if args.len() == 3 { args.int(2)? } else { 0 };
        let group = usize::try_from(group).ok().filter(|group| *group < regex.group_count()).ok_or(NO_GROUP)?;
        let mut matches = regex.matches(&text, group > 0);
        let mut values = Vec::new();
        let mut bytes = 0;
        while let Some(found) = matches.next(args.faults())? {
            let part = found.group(group);
            bytes += part.map_or(0, str::len).max(size_of::<u64>());
            check_bytes(bytes)?;
            let value = part.map_or(Value::Null, |part| Value::String(part.to_owned().into()));
            if !is_all {
                return Ok(value);
            }
            values.push(value);
        }
        Ok(if is_all { Value::Array(values.into()) } else { Value::Null })
    }))
}

fn replace(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let pattern = pattern(call, 1)?;
    expect_types(call, 0, &[const { Type::String }; 3])?;
    Ok(Function::new(Type::String, move |args| {
        let text = args.text(0)?;
        let regex = pattern.get(args)?;
        let replacement = args.text(2)?;
        let mut matches = regex.matches(&text, replacement.contains('$') && regex.group_count() > 1);
        let mut out = String::new();
        let mut copied = 0;
        while let Some(found) = matches.next(args.faults())? {
            args.spend(replacement.len() / 4)?;
            append(&mut out, &text[copied..found.range.start])?;
            expand(&replacement, &regex, &found, &mut out)?;
            copied = found.range.end;
        }
        append(&mut out, &text[copied..])?;
        Ok(Value::String(out.into()))
    }))
}

fn pattern(call: &mut Call<'_>, index: usize) -> Result<Prepared<Regex>, SqlError> {
    let pattern = Prepared::new(call, index, "the pattern is invalid", Regex::new)?;
    Ok(pattern.with_cost(|text, regex| {
        let folded = if text.len() > SQL_REGEX_BYTES_MAX { 0 } else { folded_chars(text) };
        // The compilation of an invalid pattern may have failed only at the limit of its size.
        FOLDING_WORK_BYTES * folded + regex.map_or(SQL_VALUE_BYTES_MAX, Regex::compile_work_bytes)
    }))
}

/// Java's rules: the number after `$` has as many digits as give an existing group, and `\` quotes the next character.
fn expand(replacement: &str, regex: &Regex, found: &Match<'_>, out: &mut String) -> Result<(), Failure> {
    let mut rest = replacement;
    while let Some(special) = rest.find(['$', '\\']) {
        append(out, &rest[..special])?;
        let after = &rest[special + 1..];
        let (text, length) = if rest[special..].starts_with('\\') {
            let quoted = &after[..after.ceil_char_boundary(1)];
            (quoted, quoted.len())
        } else {
            let (group, length) = group_at(after, regex).ok_or(NO_GROUP)?;
            (found.group(group).unwrap_or_default(), length)
        };
        append(out, text)?;
        rest = &after[length..];
    }
    append(out, rest)
}

/// The group that the text after a `$` names, and the length of that name.
fn group_at(text: &str, regex: &Regex) -> Option<(usize, usize)> {
    if let Some((name, _)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        return Some((regex.group_named(name)?, name.len() + 2));
    }
    let groups = text.chars().map_while(|digit| digit.to_digit(10)).scan(0, |group, digit| {
        *group = *group * 10 + digit as usize;
        (*group < regex.group_count()).then_some(*group)
    });
    groups.zip(1..).last()
}

fn append(out: &mut String, text: &str) -> Result<(), Failure> {
    check_bytes(out.len() + text.len()).map(|()| out.push_str(text))
}
