//! The options of a declaration, read without their definitions, as Confluent's registry reads them. All spellings of a
//! value give one tree: `(a).b = 1` is `(a) = { b: 1 }`, and `b: [1, 2]` is `b: 1 b: 2`.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::iter::Peekable;

use levada_model::limits::SCHEMA_DEPTH_MAX;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, FileDescriptorProto, UninterpretedOption,
};

use super::edits::WRAPPED;
use super::limits::tokens;
use crate::names::split_name;

/// The members of a message, by their names. An extension has its short name in parentheses.
#[derive(Default)]
pub(super) struct Options(BTreeMap<String, Vec<Value>>);

enum Value {
    /// A scalar value. A string has no quotes, because Java omits them for `bytes`.
    Scalar(String),
    Message(Options),
}

impl Options {
    /// Reads what the parser made of a text of [`for_parser`](super::edits::for_parser).
    pub(super) fn read(list: &[UninterpretedOption]) -> Self {
        let mut all = Self::default();
        for option in list {
            let mut names = option.name.iter().map(|part| name_of(&part.name_part, part.is_extension));
            let last = names.next_back().unwrap_or_default();
            let values = names.fold(&mut all, Self::member).0.entry(last).or_default();
            let Some(text) = &option.aggregate_value else {
                values.push(Value::Scalar(option.identifier_value().to_owned()));
                continue;
            };
            let mut message = Self::take(&mut tokens(text).map(|(_, token)| token).peekable(), 0);
            match message.0.remove(WRAPPED) {
                Some(wrapped) => values.extend(wrapped),
                None => values.push(Value::Message(message)),
            }
        }
        all
    }

    /// Leaves only the options that Confluent's registry knows in a descriptor: those of Protobuf, and its own.
    pub(super) fn remove_custom(&mut self) {
        self.0.retain(|name, _| !name.starts_with('(') || name.ends_with("_meta)") || name == "(default)");
    }

    /// A parameter in Confluent's `field_meta`.
    pub(super) fn parameter(&self, key: &str) -> Option<&str> {
        let entries = self.messages("(field_meta)").flat_map(|meta| meta.messages("params"));
        entries.filter(|entry| entry.scalar("key") == Some(key)).last()?.scalar("value")
    }

    fn messages(&self, name: &str) -> impl Iterator<Item = &Self> + use<'_> {
        self.0.get(name).into_iter().flatten().filter_map(|value| match value {
            Value::Message(message) => Some(message),
            Value::Scalar(_) => None,
        })
    }

    fn scalar(&self, name: &str) -> Option<&str> {
        if let Value::Scalar(text) = self.0.get(name)?.last()? { Some(text) } else { None }
    }

    /// The message of this name, which is added if it is missing.
    fn member(&mut self, name: String) -> &mut Self {
        let values = self.0.entry(name).or_default();
        if !matches!(values.last(), Some(Value::Message(_))) {
            values.push(Value::Message(Self::default()));
        }
        let Some(Value::Message(message)) = values.last_mut() else { unreachable!("it was added") };
        message
    }

    /// Takes a message in Protobuf's text format, with its closing bracket. Any tokens give a result.
    fn take<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>, depth: usize) -> Self {
        let mut message = Self::default();
        while let Some(token) = tokens.next() {
            let name = match token {
                "}" | ">" => break,
                "," | ";" => continue,
                "[" => name_of(tokens.by_ref().take_while(|token| *token != "]").last().unwrap_or_default(), true),
                _ => token.to_owned(),
            };
            tokens.next_if_eq(&":");
            let mut values = Vec::new();
            if tokens.next_if_eq(&"[").is_none() {
                values.extend(tokens.next().map(|first| Value::take(first, tokens, depth)));
            } else {
                while let Some(first) = tokens.find(|token| *token != ",").filter(|token| *token != "]") {
                    values.push(Value::take(first, tokens, depth));
                }
            }
            if !values.is_empty() {
                message.0.entry(name).or_default().append(&mut values);
            }
        }
        message
    }
}

impl Value {
    fn take<'a>(first: &'a str, tokens: &mut Peekable<impl Iterator<Item = &'a str>>, depth: usize) -> Self {
        Self::Scalar(match first {
            "{" | "<" if depth < SCHEMA_DEPTH_MAX => return Self::Message(Options::take(tokens, depth + 1)),
            "-" => format!("-{}", number(tokens.next().unwrap_or_default())),
            _ if first.starts_with('"') => {
                let parts = std::iter::successors(Some(first), |_| tokens.next_if(|token| token.starts_with('"')));
                parts.filter_map(|part| part.get(1..part.len() - 1)).collect()
            }
            _ => number(first).to_owned(),
        })
    }
}

/// The messages of a list are sorted, because they may be the entries of a map.
impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, values) in &self.0 {
            let mut messages = Vec::new();
            for value in values {
                match value {
                    Value::Scalar(text) => write!(f, " {name}:\"{text}\"")?,
                    Value::Message(message) => messages.push(message.to_string()),
                }
            }
            messages.sort_unstable();
            messages.iter().try_for_each(|message| write!(f, " {name}{{{message} }}"))?;
        }
        Ok(())
    }
}

/// The value of an option of Protobuf that is true or false.
pub(super) fn flag(list: &[UninterpretedOption], name: &str) -> Option<bool> {
    let named =
        list.iter().filter(|option| matches!(&option.name[..], [part] if part.name_part == name && !part.is_extension));
    named.map(|option| option.identifier_value() == "true").max()
}

/// The descriptor with only the options that affect records. Clients reject an option that is still as it is written.
pub(super) fn without_unread(mut file: FileDescriptorProto) -> FileDescriptorProto {
    file.options = None;
    file.service.clear();
    file.extension
        .iter_mut()
        .flat_map(|field| &mut field.options)
        .for_each(|options| options.uninterpreted_option.clear());
    remove_unread(&mut file.message_type, &mut file.enum_type);
    file
}

fn remove_unread(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
    for message in messages {
        let fields = message.field.iter_mut().chain(&mut message.extension);
        fields.flat_map(|field| &mut field.options).for_each(|options| options.uninterpreted_option.clear());
        message.options.iter_mut().for_each(|options| options.uninterpreted_option.clear());
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        message.extension_range.iter_mut().for_each(|range| range.options = None);
        remove_unread(&mut message.nested_type, &mut message.enum_type);
    }
    for symbols in enums {
        let numbers: HashSet<_> = symbols.value.iter().map(|value| value.number).collect();
        let has_aliases = numbers.len() < symbols.value.len();
        symbols.options = has_aliases.then(|| EnumOptions { allow_alias: Some(true), ..EnumOptions::default() });
        symbols.value.iter_mut().for_each(|value| value.options = None);
    }
}

fn name_of(name: &str, is_extension: bool) -> String {
    if is_extension { format!("({})", split_name(name).1) } else { name.to_owned() }
}

/// The parser writes each number in one way, except that a whole number may have a fraction.
fn number(token: &str) -> &str {
    token.trim_suffix(".0")
}
