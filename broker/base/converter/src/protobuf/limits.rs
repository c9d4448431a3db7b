//! The checks that keep the stack, the time and the memory of the libraries bounded. They run before a library sees the
//! input.

use levada_model::limits::SCHEMA_DEPTH_MAX;
use levada_model::ordered;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use super::options::flag;
use crate::error::{schema_too_deep, shorten};

pub(super) const NO_EDITIONS: &str = r#"Protobuf editions are not supported: use syntax = "proto3" or "proto2""#;
/// The parser's own limit.
pub(super) const TOO_MANY_LEVELS: &str = "the messages have more than 31 levels: nest fewer messages";
/// Most declarations, options and elements of lists in a schema and its references together.
pub(super) const ITEMS_MAX: usize = 100_000;
/// Longest name of a file, and longest full name of a type or a field. The linker copies them for each use and each
/// error.
pub(super) const NAME_BYTES_MAX: usize = 500;
/// Most values of one enum. The linker searches them for each default.
const ENUM_VALUES_MAX: usize = 10_000;
/// Most ranges of numbers in one message or enum. The linker compares each of them with each field.
const RANGES_MAX: usize = 1_000;
/// Most fields of one oneof, and most extensions in a schema and its references. The library visits them for each value
/// in an option.
const ALTERNATIVES_MAX: usize = 1_000;
/// Most ranges in one `extensions` statement with options. The parser copies the options for each range.
const SHARING_RANGES_MAX: usize = 4;

/// What the files of a schema have so far, for their limits.
#[derive(Default)]
pub(super) struct Counts {
    items: usize,
    extensions: usize,
}

/// Checks a text, and counts its items. An error has the position of a byte.
///
/// Each dot in a name is a level too, because `option (a).b.c = 1` nests as `option (a) = { b { c: 1 } }` does.
pub(super) fn check_text(text: &str, Counts { items, .. }: &mut Counts) -> Result<(), (usize, String)> {
    // The depth outside each open bracket.
    let mut outer = Vec::new();
    let mut depth = 0;
    let mut dots = 0;
    // The ranges of the current `extensions` statement.
    let mut ranges = 0;
    for (index, (at, token)) in tokens(text).enumerate() {
        match token {
            "edition" if index == 0 => return Err((at, NO_EDITIONS.to_owned())),
            "[" if ranges > SHARING_RANGES_MAX => {
                return Err((at, format!("more than {SHARING_RANGES_MAX} ranges share options: split the statement")));
            }
            "{" | "[" | "<" => {
                outer.push(depth);
                depth += std::mem::take(&mut dots) + 1;
            }
            "}" | "]" | ">" => (depth, dots) = (outer.pop().unwrap_or(0), 0),
            ";" | "," => dots = 0,
            "." => dots += 1,
            _ => (),
        }
        match token {
            "extensions" => ranges = 1,
            "," if ranges > 0 => ranges += 1,
            ";" | "{" | "[" | ":" | "=" => ranges = 0,
            _ => (),
        }
        *items += usize::from(matches!(token, ";" | "," | "{"));
        if depth + dots > SCHEMA_DEPTH_MAX {
            return Err((at, schema_too_deep()));
        }
        if *items > ITEMS_MAX {
            let rule = format!("the schema and its references have more than {ITEMS_MAX} declarations");
            return Err((at, format!("{rule}: remove the unused ones")));
        }
    }
    Ok(())
}

/// Checks what the parser returned, and counts its extensions.
pub(super) fn check_file(file: &FileDescriptorProto, Counts { extensions, .. }: &mut Counts) -> Result<(), String> {
    let package = full_name("", file.package())?;
    let services = file.service.iter().map(|service| service.name());
    check_names(&package, services.chain(file.extension.iter().map(|field| field.name())))?;
    *extensions += file.extension.len() + check_types(&package, &file.message_type, &file.enum_type)?;
    if *extensions > ALTERNATIVES_MAX {
        return Err(format!("the schema and its references have more than {ALTERNATIVES_MAX} extensions: remove some"));
    }
    Ok(())
}

/// Whether two ranges of one type share a number. The linker would collect an error for each pair of a field and a
/// range.
pub(super) fn has_overlaps(messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> bool {
    let in_messages = messages.iter().any(|message| {
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end() - 1));
        let extensions = message.extension_range.iter().map(|range| (range.start(), range.end() - 1));
        overlap(reserved.chain(extensions)) || has_overlaps(&message.nested_type, &message.enum_type)
    });
    in_messages
        || enums.iter().any(|symbols| overlap(symbols.reserved_range.iter().map(|range| (range.start(), range.end()))))
}

/// The name of a declaration in a package or a message.
pub(super) fn full_name(scope: &str, name: &str) -> Result<String, String> {
    let name = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("the full name {}… has more than {NAME_BYTES_MAX} bytes: shorten it", shorten(&name)));
    }
    Ok(name)
}

/// Returns the number of extensions that the messages declare.
fn check_types(scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> Result<usize, String> {
    let mut count = 0;
    for message in messages {
        let name = full_name(scope, message.name())?;
        let fields = message.field.iter().chain(&message.extension).map(|field| field.name());
        check_names(&name, fields.chain(message.oneof_decl.iter().map(|oneof| oneof.name())))?;
        let mut oneofs = message.field.chunk_by(|a, b| a.oneof_index.is_some() && a.oneof_index == b.oneof_index);
        if oneofs.any(|fields| fields.len() > ALTERNATIVES_MAX) {
            return Err(format!("a oneof of {name} has more than {ALTERNATIVES_MAX} fields: split it"));
        }
        check_ranges(&name, message.reserved_range.len() + message.extension_range.len())?;
        check_map_entry(&name, message)?;
        count += message.extension.len() + check_types(&name, &message.nested_type, &message.enum_type)?;
    }
    for symbols in enums {
        let name = full_name(scope, symbols.name())?;
        if symbols.value.len() > ENUM_VALUES_MAX {
            return Err(format!("{name} has more than {ENUM_VALUES_MAX} values: use a number or a string instead"));
        }
        check_ranges(&name, symbols.reserved_range.len())?;
    }
    Ok(count)
}

fn check_names<'a>(scope: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    names.try_for_each(|name| full_name(scope, name).map(drop))
}

fn check_ranges(name: &str, count: usize) -> Result<(), String> {
    if count > RANGES_MAX {
        return Err(format!("{name} has more than {RANGES_MAX} ranges of numbers: join them, as in \"5 to 9\""));
    }
    Ok(())
}

/// The ranges include their ends.
fn overlap(ranges: impl Iterator<Item = (i32, i32)>) -> bool {
    let mut ranges: Vec<_> = ranges.collect();
    ordered::sort(&mut ranges);
    ranges.windows(2).any(|pair| pair[1].0 <= pair[0].1)
}

/// Java's serializer writes the type of a map's entries as a message with the option `map_entry`. The libraries and the
/// tables trust that option.
fn check_map_entry(name: &str, message: &DescriptorProto) -> Result<(), String> {
    if message.options.as_ref().and_then(|options| flag(&options.uninterpreted_option, "map_entry")) != Some(true) {
        return Ok(());
    }
    if let [key, value] = &message.field[..]
        && (key.name(), key.number(), value.name(), value.number()) == ("key", 1, "value", 2)
        && [key, value].iter().all(|field| field.label() == Label::Optional && field.r#type() != Type::Group)
        && key.type_name.is_none()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && message.extension_range.is_empty()
    {
        return Ok(());
    }
    Err(format!("{name} has the option map_entry, but not the fields of an entry: write map<KEY, VALUE> instead"))
}

/// The words, numbers, strings and signs of a text, with their positions. Where the parser would read other ones, it
/// fails.
pub(super) fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let start = at;
            let rest = &text[start..];
            let first = rest.chars().next()?;
            let is_comment = rest.starts_with("//") || rest.starts_with("/*") || first == '#';
            let length = match first {
                '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|end| end + 4),
                _ if is_comment => rest.find('\n'),
                '"' | '\'' => string_length(rest.as_bytes()),
                '0'..='9' => rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '.'),
                'a'..='z' | 'A'..='Z' | '_' => rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_'),
                _ => Some(first.len_utf8()),
            };
            at += length.unwrap_or(rest.len());
            if !is_comment && !first.is_whitespace() {
                return Some((start, &text[start..at]));
            }
        }
    })
}

/// The length of the string at the start, with its quotes. None if it does not end.
pub(super) fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *text.get(at)? != text[0] {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}
