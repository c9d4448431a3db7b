//! Functions of URLs. They divide a URL as RFC 3986 does, and never change the case or the dots of a part.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, check_bytes, expect_types};
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::types::Type;
use crate::value::{Failure, Value};

/// What the values of an HTML form escape. A space becomes `+` afterwards.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b' ');

/// The entry for a function that returns a part of a URL.
macro_rules! url_part {
    ($name:literal, $part:expr, $summary:literal, $url:literal => $result:literal) => {
        FunctionInfo {
            name: $name,
            signatures: &[concat!($name, "(STRING) -> STRING")],
            summary: $summary,
            example: concat!($name, "('", $url, "')"),
            result: $result,
            arguments: 1..=1,
            traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
            code: Code::Scalar(|call| extract(call, $part)),
        }
    };
}

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    url_part!(
        "URL_EXTRACT_PROTOCOL", |url| url.protocol, "The scheme.",
        "https://example.com" => r#""https""#
    ),
    url_part!(
        "URL_EXTRACT_HOST", |url| url.host, "The host.",
        "//ana@example.com:80/" => r#""example.com""#
    ),
    FunctionInfo {
        name: "URL_EXTRACT_PORT",
        signatures: &["URL_EXTRACT_PORT(STRING) -> INT"],
        summary: "The port, if the URL has one.",
        example: "URL_EXTRACT_PORT('//example.com:8080')",
        result: "8080",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(port),
    },
    url_part!(
        "URL_EXTRACT_PATH", |url| url.path, "The path, which can be empty.",
        "//example.com/a/b?c" => r#""/a/b""#
    ),
    FunctionInfo {
        name: "URL_EXTRACT_QUERY",
        signatures: &["URL_EXTRACT_QUERY(STRING) -> STRING"],
        summary: "The query string. `+` is decoded as a space only in this part of a URL.",
        example: "URL_EXTRACT_QUERY('/?a=1%202&b')",
        result: r#""a=1 2&b""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(query),
    },
    url_part!(
        "URL_EXTRACT_FRAGMENT", |url| url.fragment, "The fragment, which follows `#`.",
        "/a#top" => r#""top""#
    ),
    FunctionInfo {
        name: "URL_EXTRACT_PARAMETER",
        signatures: &["URL_EXTRACT_PARAMETER(STRING, name) -> STRING"],
        summary: "The value of the first parameter with this name.",
        example: "URL_EXTRACT_PARAMETER('/?a=1&b=2', 'b')",
        result: r#""2""#,
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(parameter),
    },
    FunctionInfo {
        name: "URL_ENCODE_PARAM",
        signatures: &["URL_ENCODE_PARAM(STRING) -> STRING"],
        summary: "The string encoded for use as the value of a query parameter.",
        example: "URL_ENCODE_PARAM('a b&c')",
        result: r#""a+b%26c""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(encode),
    },
    FunctionInfo {
        name: "URL_DECODE_PARAM",
        signatures: &["URL_DECODE_PARAM(STRING) -> STRING"],
        summary: "The decoded value of a query parameter. The inverse of URL_ENCODE_PARAM.",
        example: "URL_DECODE_PARAM('a+b%26c')",
        result: r#""a b&c""#,
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(decode),
    },
];

/// The parts of a URL, with their escapes.
struct Url<'a> {
    protocol: Option<&'a str>,
    host: Option<&'a str>,
    port: Option<u16>,
    path: Option<&'a str>,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

impl<'a> Url<'a> {
    fn parse(text: &'a str) -> Result<Self, Failure> {
        if text.contains(|char: char| char.is_whitespace() || char.is_control()) {
            return Err(Failure::Invalid("expected a URL"));
        }
        let (rest, fragment) = split_off(text, '#');
        let (rest, query) = split_off(rest, '?');
        let (protocol, rest) = match rest.split_once(':') {
            Some((scheme, rest)) if is_scheme(scheme) => (Some(scheme), rest),
            _ => (None, rest),
        };
        let (authority, path) = match rest.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => ("", rest),
        };
        let address = authority.rsplit('@').next().unwrap_or_default();
        // An address of IPv6 has colons between its brackets.
        let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((address, ""));
        // As in `mailto:ana@example.com`.
        let is_opaque = protocol.is_some() && !rest.starts_with('/');
        let host = (!host.is_empty()).then_some(host);
        Ok(Self { protocol, host, port: port.parse().ok(), path: (!is_opaque).then_some(path), query, fragment })
    }
}

fn extract(call: &mut Call<'_>, part: for<'a> fn(Url<'a>) -> Option<&'a str>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::String, move |args| Ok(part(Url::parse(&args.text(0)?)?).map_or(Value::Null, decoded))))
}

fn port(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::Int, |args| {
        Ok(Url::parse(&args.text(0)?)?.port.map_or(Value::Null, |port| Value::Int(port.into())))
    }))
}

fn query(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::String, |args| Ok(Url::parse(&args.text(0)?)?.query.map_or(Value::Null, decoded_form))))
}

fn parameter(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::String, Type::String])?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        let wanted = args.text(1)?;
        let query = Url::parse(&text)?.query.ok_or(Failure::Null)?;
        let mut parameters = query.split('&').map(|parameter| split_off(parameter, '='));
        let found = parameters.find(|(name, _)| percent_decode_str(&name.replace('+', " ")).eq(wanted.bytes()));
        Ok(found.map_or(Value::Null, |(_, value)| decoded_form(value.unwrap_or_default())))
    }))
}

fn encode(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::String, |args| {
        let text = args.text(0)?;
        check_bytes(text.len())?;
        Ok(Value::String(utf8_percent_encode(&text, ESCAPED).to_string().replace(' ', "+").into()))
    }))
}

fn decode(call: &mut Call<'_>) -> Result<Function, SqlError> {
    call.expect(0, &Type::String)?;
    Ok(Function::new(Type::String, |args| Ok(decoded_form(&args.text(0)?))))
}

/// A form writes a space as `+`.
fn decoded_form(text: &str) -> Value<'static> {
    decoded(&text.replace('+', " "))
}

fn decoded(text: &str) -> Value<'static> {
    Value::String(percent_decode_str(text).decode_utf8_lossy().into_owned().into())
}

/// The text before the first separator, and that after it.
fn split_off(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}
