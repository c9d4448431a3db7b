//! Functions between text, bytes and JSON.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use levada_model::{json, parse_base64};
use md5::{Digest, Md5};
use sha2::Sha256;

use super::prepared::Prepared;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes};
use crate::call::{Call, Function};
use crate::cast::expected;
use crate::error::SqlError;
use crate::limits::SQL_DEPTH_MAX;
use crate::types::Type;
use crate::value::{Failure, Value};

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "TO_BYTES",
        signatures: &["TO_BYTES(STRING, encoding) -> BYTES"],
        summary: "The string converted to bytes. The encoding is `hex`, `base64`, `utf8` or `ascii`.",
        example: "TO_BYTES('cafe', 'hex')",
        result: r#""yv4=""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(to_bytes),
    },
    FunctionInfo {
        name: "FROM_BYTES",
        signatures: &["FROM_BYTES(BYTES, encoding) -> STRING"],
        summary: "The bytes converted to a string. The encoding is `hex`, `base64`, `utf8` or `ascii`.",
        example: "FROM_BYTES(TO_BYTES('Hi', 'utf8'), 'hex')",
        result: r#""4869""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(from_bytes),
    },
    FunctionInfo {
        name: "ENCODE",
        signatures: &["ENCODE(STRING, from, to) -> STRING"],
        summary: "The string converted from one encoding of TO_BYTES to another. Hexadecimal digits are in lower case.",
        example: "ENCODE('Hi!', 'utf8', 'base64')",
        result: r#""SGkh""#,
        arguments: 3..=3,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(encode),
    },
    FunctionInfo {
        name: "MD5",
        signatures: &["MD5(text) -> STRING"],
        summary: "The MD5 hash, in hexadecimal digits.",
        example: "MD5('abc')",
        result: r#""900150983cd24fb0d6963f7d28e17f72""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(hash::<Md5>),
    },
    FunctionInfo {
        name: "SHA256",
        signatures: &["SHA256(text) -> STRING", "SHA256(BYTES) -> STRING"],
        summary: "The SHA-256 hash, in hexadecimal digits.",
        example: "SHA256('abc')",
        result: r#""ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(hash::<Sha256>),
    },
    FunctionInfo {
        name: "EXTRACTJSONFIELD",
        signatures: &["EXTRACTJSONFIELD(STRING, path) -> STRING"],
        summary: "The value at a path in a JSON string, or NULL. Array indexes count from 0. Write `$['a.b']` for a field name that contains a dot.",
        example: r#"EXTRACTJSONFIELD('{"a":[{"b":7}]}', '$.a[0].b')"#,
        result: r#""7""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(extract_json_field),
    },
    FunctionInfo {
        name: "TO_JSON_STRING",
        signatures: &["TO_JSON_STRING(T) -> STRING"],
        summary: "The value serialized as JSON, with times as numbers. NULL gives the string `null`.",
        example: "TO_JSON_STRING(ARRAY[1, 2])",
        result: r#""[1,2]""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(to_json_string),
    },
];

#[derive(Clone, Copy)]
enum Encoding {
    Hex,
    Base64,
    Utf8,
    Ascii,
}

const NOT_ASCII: Failure = Failure::Invalid("expected ASCII");

impl Encoding {
    fn decode(self, text: Cow<'_, str>) -> Result<Vec<u8>, Failure> {
        check_bytes(text.len() / 2)?;
        match self {
            Self::Hex => HEXLOWER_PERMISSIVE
                .decode(text.trim().as_bytes())
                .map_err(|_| Failure::Invalid("expected pairs of hexadecimal digits")),
            Self::Base64 => parse_base64(text.trim()).ok_or(expected(&Type::Bytes)),
            Self::Ascii if !text.is_ascii() => Err(NOT_ASCII),
            Self::Utf8 | Self::Ascii => Ok(text.into_owned().into_bytes()),
        }
    }

    fn encode(self, bytes: &[u8]) -> Result<String, Failure> {
        check_bytes(bytes.len())?;
        match self {
            Self::Hex => Ok(HEXLOWER.encode(bytes)),
            Self::Base64 => Ok(BASE64_STANDARD.encode(bytes)),
            Self::Ascii if !bytes.is_ascii() => Err(NOT_ASCII),
            Self::Utf8 | Self::Ascii => {
                String::from_utf8(bytes.to_vec()).map_err(|_| Failure::Invalid("expected UTF-8"))
            }
        }
    }
}

fn to_bytes(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let encoding = encoding(call, 1)?;
    Ok(Function::new(Type::Bytes, move |args| {
        let text = args.text(0)?;
        Ok(Value::Bytes(encoding.get(args)?.decode(text)?.into()))
    }))
}

fn from_bytes(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::Bytes)?;
    let encoding = encoding(call, 1)?;
    Ok(Function::new(Type::String, move |args| {
        let bytes = args.bytes(0)?;
        let encoding = *encoding.get(args)?;
        let mut text = encoding.encode(&bytes)?;
        if matches!(encoding, Encoding::Hex) {
            text.make_ascii_uppercase();
        }
        Ok(Value::String(text.into()))
    }))
}

fn encode(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let from = encoding(call, 1)?;
    let to = encoding(call, 2)?;
    Ok(Function::new(Type::String, move |args| {
        let text = args.text(0)?;
        let from = *from.get(args)?;
        let digits = if matches!(from, Encoding::Hex) { text.strip_prefix("0x") } else { None };
        let bytes = from.decode(digits.unwrap_or(&text).into())?;
        Ok(Value::String(to.get(args)?.encode(&bytes)?.into()))
    }))
}

fn hash<D: Digest>(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if *call.ty(0) != Type::Bytes {
        call.expect(0, &Type::String)?;
    }
    Ok(Function::new(Type::String, |args| {
        let value = args.some(0)?;
        args.faults().spend(value.size_bytes())?;
        let hash = match value {
            Value::Bytes(bytes) => D::digest(&*bytes),
            Value::String(text) => D::digest(text.as_bytes()),
            _ => return Err(Failure::Null),
        };
        Ok(Value::String(Encoding::Hex.encode(&hash)?.into()))
    }))
}

fn extract_json_field(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    let path = Prepared::new(call, 1, "the path is invalid", |path| {
        parse_path(path)
            .ok_or_else(|| "invalid path: expected one such as $.a.b[0] or $['a b'], without wildcards".to_owned())
    })?;
    Ok(Function::new(Type::String, move |args| {
        let text = args.text(0)?;
        let path = path.get(args)?;
        let mut found = json::check(text.as_bytes()).map_err(|_| Failure::Invalid("expected JSON"))?;
        for step in path.iter() {
            let member = json::members(found).filter(|(name, _)| name == step).last().map(|(_, value)| value);
            found = member.or_else(|| json::elements(found).nth(step.parse().ok()?)).ok_or(Failure::Null)?;
        }
        Value::from_json(found, &Type::String).map(Value::into_owned)
    }))
}

fn to_json_string(_: &mut Call<'_>) -> Result<Function, SqlError> {
    Ok(Function::new(Type::String, |args| {
        let value = args.value(0);
        check_bytes(value.size_bytes()).map(|()| Value::String(value.to_json().into()))
    }))
}

fn encoding(call: &mut Call<'_>, index: usize) -> Result<Prepared<Encoding>, SqlError> {
    Prepared::new(call, index, "the encoding is unknown", |name| match &*name.to_ascii_lowercase() {
        "hex" => Ok(Encoding::Hex),
        "base64" => Ok(Encoding::Base64),
        "utf8" | "utf-8" => Ok(Encoding::Utf8),
        "ascii" => Ok(Encoding::Ascii),
        _ => Err("unknown encoding: expected 'hex', 'base64', 'utf8' or 'ascii'".to_owned()),
    })
}

/// The names and positions of a path.
fn parse_path(path: &str) -> Option<Vec<String>> {
    let mut rest = path.trim().strip_prefix('$')?;
    let mut steps = Vec::new();
    while !rest.is_empty() {
        let step;
        (step, rest) = match rest.as_bytes() {
            [b'[', b'"', ..] => rest[2..].split_once("\"]")?,
            [b'[', b'\'', ..] => rest[2..].split_once("']")?,
            [b'[', ..] => rest[1..].split_once(']').filter(|(index, _)| index.parse::<usize>().is_ok())?,
            [b'.', ..] => {
                let name = rest[1..].split(['.', '[']).next().filter(|name| !matches!(*name, "" | "*"))?;
                (name, &rest[1 + name.len()..])
            }
            _ => return None,
        };
        steps.push(step.to_owned());
        if steps.len() > SQL_DEPTH_MAX {
            return None;
        }
    }
    Some(steps)
}
