//! The bytes of a key that is stored as JSON. REST Proxy parses it and writes it again with Jackson, and these bytes
//! select the partition. A value keeps its spelling, because Jackson would round its numbers.

use std::collections::HashMap;
use std::fmt::Write as _;

use levada_model::{Record, WireFormat, json};

use super::parts::ProxyFormat;

/// Why a topic with a table of unquoted keys rejects a key that [`adds_quotes`].
pub(super) const QUOTED_KEY: &str = "a JSON string keeps its quotes, so it would be a second row of the table on this \
    topic, whose keys have none: send the key in the format binary or with the type STRING, or declare the table with \
    KEY_FORMAT='JSON'";

/// Whether a record writes a row whose key is a string in quotes. A tombstone writes none, and may delete such a row.
pub(super) fn adds_quotes(record: &Record, format: ProxyFormat) -> bool {
    format == ProxyFormat::Json
        && record.value.is_some()
        && record.key.as_ref().is_some_and(|key| key.starts_with(b"\""))
}

/// Gives the key the spelling of the topic's `wire.format`. `format` has read the key.
pub(super) fn respell(record: &mut Record, format: ProxyFormat, wire: WireFormat) {
    if wire == WireFormat::Confluent
        && matches!(format, ProxyFormat::Json | ProxyFormat::JsonSchema)
        && let Some(Ok(key)) = record.key.as_deref().map(str::from_utf8)
    {
        let mut spelled = String::with_capacity(key.len());
        write_value(key, &mut spelled);
        record.key = Some(spelled.into());
    }
}

fn write_value(value: &str, out: &mut String) {
    if value.starts_with('{') {
        write_object(value, out);
    } else if value.starts_with('[') {
        out.push('[');
        for (index, element) in json::elements(value).enumerate() {
            out.push_str(if index > 0 { "," } else { "" });
            write_value(element, out);
        }
        out.push(']');
    } else if let Some(text) = json::string(value) {
        write_string(&text, out);
    } else if value.contains(['.', 'e', 'E'])
        && let Ok(number) = value.parse()
    {
        out.push_str(&java_double(number));
    } else {
        out.push_str(if value == "-0" { "0" } else { value });
    }
}

/// A repeated name has its first place and its last value.
fn write_object(object: &str, out: &mut String) {
    let mut last: HashMap<_, _> = json::members(object).collect();
    let members = json::members(object).filter_map(|(name, _)| last.remove_entry(&name));
    out.push('{');
    for (index, (name, value)) in members.enumerate() {
        out.push_str(if index > 0 { "," } else { "" });
        write_string(&name, out);
        out.push(':');
        write_value(value, out);
    }
    out.push('}');
}

fn write_string(text: &str, out: &mut String) {
    out.push('"');
    for char in text.chars() {
        match char {
            '"' | '\\' => out.extend(['\\', char]),
            '\u{8}' => out.push_str(r"\b"),
            '\t' => out.push_str(r"\t"),
            '\n' => out.push_str(r"\n"),
            '\u{c}' => out.push_str(r"\f"),
            '\r' => out.push_str(r"\r"),
            ' '..='\u{ffff}' => out.push(char),
            _ => {
                for unit in char.encode_utf16(&mut [0; 2]) {
                    write!(out, "\\u{unit:04X}").expect("a string accepts all");
                }
            }
        }
    }
    out.push('"');
}

/// Formats a number like Java's `Double.toString`. Jackson puts an infinity in quotes.
fn java_double(number: f64) -> String {
    if number.is_infinite() {
        return if number > 0.0 { r#""Infinity""# } else { r#""-Infinity""# }.to_owned();
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let shortest = format!("{number:E}");
    if shortest.contains('.') { shortest } else { format!("{number:.1E}") }
}
