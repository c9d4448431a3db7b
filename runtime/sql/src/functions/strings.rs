//! Functions of text. Most also take `BYTES`. Positions count characters or bytes, from 1.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memmem;

use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, MANY, check_bytes, expect_types, spend_search};
use crate::call::{Arguments, Call, Function};
use crate::error::SqlError;
use crate::types::Type;
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "LEN",
        signatures: &["LEN(text) -> INT"],
        summary: "The number of characters, or of bytes.",
        example: "LEN('Câmara')",
        result: "6",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(length),
    },
    FunctionInfo {
        name: "LENGTH",
        signatures: &["LENGTH(text) -> INT"],
        summary: "The same as LEN.",
        example: "LENGTH('')",
        result: "0",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(length),
    },
    FunctionInfo {
        name: "UCASE",
        signatures: &["UCASE(STRING) -> STRING"],
        summary: "The string in upper case.",
        example: "UCASE('Câmara')",
        result: r#""CÂMARA""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::ComparedString, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| change_text(call, str::to_uppercase)),
    },
    FunctionInfo {
        name: "UPPER",
        signatures: &["UPPER(STRING) -> STRING"],
        summary: "The same as UCASE.",
        example: "UPPER('eu')",
        result: r#""EU""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::ComparedString, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| change_text(call, str::to_uppercase)),
    },
    FunctionInfo {
        name: "LCASE",
        signatures: &["LCASE(STRING) -> STRING"],
        summary: "The string in lower case.",
        example: "LCASE('CÂMARA')",
        result: r#""câmara""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::ComparedString, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| change_text(call, str::to_lowercase)),
    },
    FunctionInfo {
        name: "LOWER",
        signatures: &["LOWER(STRING) -> STRING"],
        summary: "The same as LCASE.",
        example: "LOWER('EU')",
        result: r#""eu""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::ComparedString, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| change_text(call, str::to_lowercase)),
    },
    FunctionInfo {
        name: "INITCAP",
        signatures: &["INITCAP(STRING) -> STRING"],
        summary: "The string in lower case, except for its first character and each character after whitespace, which are in upper case.",
        example: "INITCAP('são VICENTE')",
        result: r#""São Vicente""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| change_text(call, capitalize)),
    },
    FunctionInfo {
        name: "REVERSE",
        signatures: &["REVERSE(STRING) -> STRING"],
        summary: "The string with its characters reversed.",
        example: "REVERSE('abc')",
        result: r#""cba""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| change_text(call, |text| text.chars().rev().collect())),
    },
    FunctionInfo {
        name: "REPEAT",
        signatures: &["REPEAT(STRING, count) -> STRING"],
        summary: "The string repeated `count` times.",
        example: "REPEAT('ab', 2)",
        result: r#""abab""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(repeat),
    },
    FunctionInfo {
        name: "CHR",
        signatures: &["CHR(INT) -> STRING", "CHR(STRING) -> STRING"],
        summary: r#"The character with the given code point, or with the given escape, such as `\u004b`."#,
        example: "CHR(75)",
        result: r#""K""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(character),
    },
    FunctionInfo {
        name: "ASCII",
        signatures: &["ASCII(STRING) -> INT"],
        summary: "The code point of the first character, or 0 for an empty string.",
        example: "ASCII('K')",
        result: "75",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(code_point),
    },
    FunctionInfo {
        name: "SUBSTRING",
        signatures: &["SUBSTRING(text, position [, length]) -> text"],
        summary: "The substring that starts at `position`. A negative position counts from the end.",
        example: "SUBSTRING('stream', 2, 4)",
        result: r#""trea""#,
        arguments: 2..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(substring),
    },
    FunctionInfo {
        name: "CONCAT",
        signatures: &["CONCAT(text, ...) -> text"],
        summary: "The concatenation of all non-NULL arguments. Numbers, booleans and times are converted to strings.",
        example: "CONCAT('a', NULL, 'b')",
        result: r#""ab""#,
        arguments: 1..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| concat(call, false)),
    },
    FunctionInfo {
        name: "CONCAT_WS",
        signatures: &["CONCAT_WS(separator, text, ...) -> text"],
        summary: "Like CONCAT, but with the separator between the arguments.",
        example: "CONCAT_WS('-', 'a', NULL, 'b')",
        result: r#""a-b""#,
        arguments: 2..=MANY,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| concat(call, true)),
    },
    FunctionInfo {
        name: "REPLACE",
        signatures: &["REPLACE(STRING, old STRING, new STRING) -> STRING"],
        summary: "The string with every occurrence of `old` replaced by `new`.",
        example: "REPLACE('a.b.c', '.', '/')",
        result: r#""a/b/c""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(replace),
    },
    FunctionInfo {
        name: "INSTR",
        signatures: &["INSTR(STRING, part STRING [, position [, n]]) -> INT"],
        summary: "The position of the n-th occurrence of `part`, searching from `position`, or backward if `position` is negative. 0 if there is no such occurrence, or for NULL.",
        example: "INSTR('banana', 'an', 3)",
        result: "4",
        arguments: 2..=4,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(instr),
    },
    FunctionInfo {
        name: "SPLIT",
        signatures: &["SPLIT(text, delimiter) -> ARRAY<text>"],
        summary: "The substrings between the delimiters. An empty delimiter splits the string into characters.",
        example: "SPLIT('a,,b', ',')",
        result: r#"["a","","b"]"#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(split),
    },
    FunctionInfo {
        name: "LPAD",
        signatures: &["LPAD(text, length, padding) -> text"],
        summary: "The string padded on the left, or truncated on the right, to the given length. NULL if the padding is empty.",
        example: "LPAD('42', 5, '0')",
        result: r#""00042""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| pad(call, true)),
    },
    FunctionInfo {
        name: "RPAD",
        signatures: &["RPAD(text, length, padding) -> text"],
        summary: "Like LPAD, but pads on the right.",
        example: "RPAD('ab', 5, '.:')",
        result: r#""ab.:.""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| pad(call, false)),
    },
];

/// What the positions of a call count. Both kinds of values are handled as bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Character,
    Byte,
}

impl Unit {
    /// Converts these arguments to `BYTES` if one of them has that type, or else to `STRING`.
    fn of(call: &mut Call<'_>, arguments: impl Iterator<Item = usize> + Clone) -> Result<Self, SqlError> {
        let has_bytes = arguments.clone().any(|index| *call.ty(index) == Type::Bytes);
        let unit = if has_bytes { Self::Byte } else { Self::Character };
        arguments.into_iter().try_for_each(|index| call.expect(index, &unit.ty()))?;
        Ok(unit)
    }

    fn ty(self) -> Type {
        if self == Self::Byte { Type::Bytes } else { Type::String }
    }

    fn get<'a>(self, args: &mut Arguments<'a, '_>, index: usize) -> Result<Cow<'a, [u8]>, Failure> {
        if self == Self::Byte {
            return args.bytes(index);
        }
        Ok(match args.text(index)? {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        })
    }

    fn value(self, bytes: Cow<'_, [u8]>) -> Value<'_> {
        const WHOLE: &str = "texts are cut between characters";
        match (self, bytes) {
            (Self::Byte, bytes) => Value::Bytes(bytes),
            (Self::Character, Cow::Borrowed(bytes)) => Value::String(str::from_utf8(bytes).expect(WHOLE).into()),
            (Self::Character, Cow::Owned(bytes)) => Value::String(String::from_utf8(bytes).expect(WHOLE).into()),
        }
    }

    /// A part of a value. It borrows from the record if the whole does.
    fn part<'a>(self, whole: &Cow<'a, [u8]>, range: Range<usize>) -> Value<'a> {
        self.value(match whole {
            Cow::Borrowed(bytes) => Cow::Borrowed(&bytes[range]),
            Cow::Owned(bytes) => Cow::Owned(bytes[range].to_vec()),
        })
    }

    /// The index of the first byte of each unit.
    fn starts(self, bytes: &[u8]) -> impl Iterator<Item = usize> {
        (0..bytes.len()).filter(move |index| self == Self::Byte || bytes[*index] & 0xc0 != 0x80)
    }

    fn count(self, bytes: &[u8]) -> usize {
        self.starts(bytes).count()
    }

    /// The bytes of the first `count` units, or of all.
    fn bytes_of(self, bytes: &[u8], count: usize) -> usize {
        self.starts(bytes).nth(count).unwrap_or(bytes.len())
    }
}

fn length(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let unit = Unit::of(call, 0..1)?;
    Ok(Function::new(Type::Int, move |args| Ok(Value::Int(unit.count(&unit.get(args, 0)?) as i64))))
}

fn change_text(call: &mut Call<'_>, change: fn(&str) -> String) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::String, move |args| {
        let text = args.text(0)?;
        check_bytes(text.len())?;
        Ok(Value::String(change(&text).into()))
    }))
}

fn capitalize(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for word in text.to_lowercase().split_inclusive(char::is_whitespace) {
        let mut chars = word.chars();
        out.extend(chars.next().into_iter().flat_map(char::to_uppercase));
        out += chars.as_str();
    }
    out
}

fn repeat(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::BigInt])?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        let count = at_least_zero(args.int(1)?);
        check_bytes(text.len().saturating_mul(count))?;
        Ok(Value::String(if text.is_empty() { text } else { text.repeat(count).into() }))
    }))
}

fn character(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if *call.ty(0) != Type::String {
        call.expect(0, &Type::BigInt)?;
    }
    Ok(Function::new(Type::String, |args| {
        let text = match args.some(0)? {
            Value::Int(code) => u32::try_from(code).ok().and_then(char::from_u32).map(String::from),
            // JSON has the same escapes, also for a pair of surrogates.
            Value::String(escape) if escape.starts_with(r"\u") => serde_json::from_str(&format!("\"{escape}\"")).ok(),
            _ => None,
        };
        text.map(|text| Value::String(text.into())).ok_or(Failure::Invalid("expected a code point of Unicode"))
    }))
}

fn code_point(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::Int, |args| Ok(Value::Int(args.text(0)?.chars().next().map_or(0, u32::from).into()))))
}

fn substring(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let unit = Unit::of(call, 0..1)?;
    expect_types(call, 1, &[Type::BigInt, Type::BigInt])?;
    Ok(Function::new(unit.ty(), move |args| {
        let text = unit.get(args, 0)?;
        let position = args.int(1)?;
        let skipped = if position < 0 { unit.count(&text) as i64 + position } else { position - 1 };
        let start = unit.bytes_of(&text, at_least_zero(skipped));
        let length = if args.len() == 3 {
            unit.bytes_of(&text[start..], at_least_zero(args.int(2)?))
        } else {
            text.len() - start
        };
        Ok(unit.part(&text, start..start + length))
    }))
}

fn concat(call: &mut Call<'_>, has_separator: bool) -> Result<Function, SqlError> {
    for operand in &mut call.operands {
        if operand.ty().is_number() || operand.ty().is_time() || *operand.ty() == Type::Boolean {
            operand.cast(&Type::String)?;
        }
    }
    let unit = Unit::of(call, 0..call.len())?;
    Ok(Function::new(unit.ty(), move |args| {
        let separator = if has_separator { unit.get(args, 0)? } else { Cow::default() };
        let mut out = Vec::new();
        let mut before = &[][..];
        for index in usize::from(has_separator)..args.len() {
            let Ok(part) = unit.get(args, index) else { continue };
            check_bytes(out.len() + before.len() + part.len())?;
            out.extend_from_slice(before);
            out.extend_from_slice(&part);
            before = &separator;
        }
        Ok(unit.value(out.into()))
    }))
}

fn replace(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[const { Type::String }; 3])?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        let old = args.text(1)?;
        let new = args.text(2)?;
        let count = text.matches(&*old).count();
        check_bytes((text.len() - count * old.len()).saturating_add(count.saturating_mul(new.len())))?;
        Ok(Value::String(if count == 0 { text } else { text.replace(&*old, &new).into() }))
    }))
}

fn instr(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String, Type::BigInt, Type::BigInt])?;
    Ok(Function::new(Type::Int, |args| {
        let (Ok(text), Ok(part)) = (args.text(0), args.text(1)) else { return Ok(Value::Int(0)) };
        let position = if args.len() > 2 { args.int(2)? } else { 1 };
        let occurrence = if args.len() > 3 { args.int(3)? } else { 1 };
        // Occurrences may overlap, so each one may need a comparison of the whole part.
        spend_search(args, at_least_zero(occurrence).min(text.len()).saturating_mul(part.len()))?;
        let found = find_occurrence(&text, &part, position, occurrence);
        Ok(Value::Int(found.map_or(0, |start| text[..start].chars().count() as i64 + 1)))
    }))
}

/// The index of the first byte of an occurrence.
fn find_occurrence(text: &str, part: &str, position: i64, occurrence: i64) -> Option<usize> {
    let length = text.chars().count() as i64;
    if position == 0 || !(-length..=length).contains(&position) {
        return None;
    }
    let skipped = if position > 0 { position - 1 } else { length + position + 1 };
    let edge = Unit::Character.bytes_of(text.as_bytes(), skipped as usize);
    let mut rest = if position > 0 { edge..text.len() } else { 0..edge };
    for count in 1..=occurrence {
        let searched = &text[rest.clone()];
        let start = rest.start + if position > 0 { searched.find(part)? } else { searched.rfind(part)? };
        match count == occurrence || part.is_empty() {
            true => return Some(start),
            false if position > 0 => rest.start = text.ceil_char_boundary(start + 1),
            false => rest.end = text.floor_char_boundary(start + part.len() - 1),
        }
    }
    None
}

fn split(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let unit = Unit::of(call, 0..2)?;
    Ok(Function::new(Type::Array(unit.ty().into()), move |args| {
        let text = unit.get(args, 0)?;
        let delimiter = unit.get(args, 1)?;
        let ends: &mut dyn Iterator<Item = usize> = match delimiter.is_empty() {
            true => &mut unit.starts(&text).skip(1),
            false => &mut memmem::find_iter(&text, &*delimiter),
        };
        let mut parts = Vec::new();
        let mut start = 0;
        let mut bytes = 0;
        for end in ends.chain([text.len()]) {
            bytes += (end - start).max(size_of::<u64>());
            check_bytes(bytes)?;
            parts.push(unit.part(&text, start..end));
            start = end + delimiter.len();
        }
        Ok(Value::Array(parts.into()))
    }))
}

fn pad(call: &mut Call<'_>, is_at_start: bool) -> Result<Function, SqlError> {
    let unit = Unit::of(call, [0, 2].into_iter())?;
    call.expect(1, &Type::BigInt)?;
    Ok(Function::new(unit.ty(), move |args| {
        let text = unit.get(args, 0)?;
        let length = args.int(1)?;
        let padding = unit.get(args, 2)?;
        if length < 0 || padding.is_empty() {
            return Ok(Value::Null);
        }
        let Some(missing) = at_least_zero(length).checked_sub(unit.count(&text)) else {
            return Ok(unit.part(&text, 0..unit.bytes_of(&text, at_least_zero(length))));
        };
        check_bytes(missing)?;
        let period = unit.count(&padding);
        let fill_bytes = missing / period * padding.len() + unit.bytes_of(&padding, missing % period);
        check_bytes(text.len() + fill_bytes)?;
        let mut out = Vec::with_capacity(text.len() + fill_bytes);
        out.extend_from_slice(&text);
        out.extend(padding.iter().cycle().take(fill_bytes));
        if is_at_start {
            out.rotate_right(fill_bytes);
        }
        Ok(unit.value(out.into()))
    }))
}

pub(super) fn at_least_zero(number: i64) -> usize {
    usize::try_from(number.max(0)).unwrap_or(usize::MAX)
}
