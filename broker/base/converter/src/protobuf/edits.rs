//! Changes of a text that keep its comments and its lines: for the parser, and for the clients that count its messages.
//!
//! The text may be invalid. It then stays invalid.

use std::borrow::Cow;
use std::ops::Range;

use levada_model::ordered;

use super::limits::tokens;
use super::printer::camel_case;

/// The name under which [`for_parser`] puts the value of an option into a message.
pub(super) const WRAPPED: &str = "_";
/// The options whose plain values the parser or the tables read.
const UNWRAPPED: [&str; 4] = ["json_name", "map_entry", "message_set_wire_format", "packed"];

/// How message indexes count the nested messages of Protobuf. A map has a nested type for its entries, which its text
/// hides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numbering {
    /// The type of a map counts where the map stands. Producers count so with their generated classes.
    Descriptor,
    /// Only the `message` blocks of the text count, as in Java's deserializer.
    Text,
    /// The type of a map never counts, even if it is written as a message. Java counts so with `normalize.schemas`.
    Normalized,
}

/// A token, and the position of its first byte.
pub(super) type Token<'a> = (usize, &'a str);

/// The new texts for parts of a text.
pub(super) struct Edits<'a> {
    text: &'a str,
    list: Vec<(Range<usize>, String)>,
}

/// A file, or what a pair of braces encloses.
#[derive(Default)]
struct Block {
    /// Where it begins, if it is a message.
    message_start: Option<usize>,
    is_entry: bool,
    entries: Vec<Entry>,
    /// How many of the entries stand before a message, and so change its index.
    shifting: usize,
}

/// The type of a map's entries.
enum Entry {
    /// The implicit type of a `map<…>`: the position of the map, and the name and the text of the type.
    Hidden(Range<usize>, String, String),
    /// The block of its message.
    Written(Range<usize>),
}

impl Numbering {
    /// Rewrites a Protobuf schema so that its descriptor and its `message` blocks both give the indexes of this
    /// numbering. Most texts stay as they are: only a map before a nested message makes a difference.
    pub fn spell(self, text: &str) -> Cow<'_, str> {
        let tokens: Vec<_> = tokens(text).collect();
        let label = if tokens.get(2).is_some_and(|(_, syntax)| syntax.contains("proto3")) { "" } else { "optional " };
        let mut edits = Edits::new(text);
        let mut block = Block::default();
        let mut outer = Vec::new();
        for (index, &(at, token)) in tokens.iter().enumerate() {
            match (&tokens[..index], token) {
                ([.., (start, "message"), _], "{") => {
                    outer
                        .push(std::mem::replace(&mut block, Block { message_start: Some(*start), ..Block::default() }));
                }
                (_, "{") => outer.push(std::mem::take(&mut block)),
                (_, "}") => {
                    let inner = std::mem::replace(&mut block, outer.pop().unwrap_or_default());
                    match inner.message_start {
                        Some(start) if inner.is_entry => block.entries.push(Entry::Written(start..at + 1)),
                        Some(_) => block.shifting = block.entries.len(),
                        None => (),
                    }
                    self.place_entries(inner, at, &mut edits);
                }
                ([.., (_, "option"), (_, "map_entry"), (_, "=")], "true") => block.is_entry = true,
                ([.., (_, ";" | "{" | "}")], "map") => block.entries.extend(hidden_entry(&tokens[index..], label)),
                _ => (),
            }
        }
        self.place_entries(block, text.len(), &mut edits);
        edits.apply()
    }

    fn place_entries(self, block: Block, end: usize, edits: &mut Edits<'_>) {
        for entry in block.entries.into_iter().take(block.shifting) {
            match (self, entry) {
                (Self::Descriptor, Entry::Hidden(map, name, message)) => {
                    edits.replace(map, format!("{message} repeated {name}"));
                }
                (Self::Text | Self::Normalized, Entry::Hidden(map, name, message)) => {
                    edits.replace(map, format!("repeated {name}"));
                    edits.insert(end, format!("\n{message}\n"));
                }
                (Self::Normalized, Entry::Written(message)) => {
                    edits.insert(end, format!("\n{}\n", &edits.text[message.clone()]));
                    edits.replace(message, "");
                }
                (Self::Descriptor | Self::Text, Entry::Written(_)) => (),
            }
        }
    }
}

/// The text without what only Confluent's parser accepts. An empty `oneof` is removed. The value of each option moves
/// into a message, where the parser takes any tokens, such as `-inf`, a list, or Java's default of `bytes` without
/// quotes.
pub(super) fn for_parser(text: &str) -> Cow<'_, str> {
    let tokens: Vec<_> = tokens(text).collect();
    let mut edits = Edits::new(text);
    let mut index = 0;
    let mut is_in_list = false;
    while index < tokens.len() {
        let is_first = matches!(tokens[..index], [] | [.., (_, ";" | "{" | "}")]);
        let has_option = match tokens[index..] {
            [(_, "oneof"), _, (_, "{"), (_, "}"), ..] if is_first => {
                edits.list.extend(tokens[index..index + 4].iter().map(|token| (span(*token), String::new())));
                false
            }
            [(_, "option"), ..] => is_first,
            [(_, "["), ..] => {
                is_in_list = true;
                true
            }
            [(_, ","), ..] => is_in_list,
            _ => {
                is_in_list = false;
                false
            }
        };
        index += 1;
        if has_option {
            index += edits.wrap_option(&tokens[index..]);
        }
    }
    edits.apply()
}

impl<'a> Edits<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, list: Vec::new() }
    }

    pub(super) fn replace(&mut self, part: Range<usize>, text: impl Into<String>) {
        self.list.push((part, text.into()));
    }

    pub(super) fn insert(&mut self, at: usize, text: impl Into<String>) {
        self.replace(at..at, text);
    }

    /// Wraps the value of the option at the start of these tokens, and returns how many tokens the option has.
    fn wrap_option(&mut self, tokens: &[Token<'_>]) -> usize {
        let name_length = tokens.iter().take_while(|(_, token)| *token != "=" && !is_separator(token)).count();
        let (name, [(_, "="), rest @ ..]) = tokens.split_at(name_length) else { return 0 };
        let value = &rest[..value_length(rest)];
        let (Some(first), Some(last)) = (value.first(), value.last()) else { return 0 };
        if let [default @ (_, "default")] = name {
            self.replace(span(*default), "(default)");
        }
        if first.1 != "{" && !matches!(name, [(_, name)] if UNWRAPPED.contains(name)) {
            self.insert(first.0, format!("{{{WRAPPED}:"));
            self.insert(span(*last).end, "}");
        }
        name_length + 1 + value.len()
    }

    pub(super) fn apply(mut self) -> Cow<'a, str> {
        if self.list.is_empty() {
            return Cow::Borrowed(self.text);
        }
        ordered::sort_by_key(&mut self.list, |(range, _)| range.start);
        let mut edited = String::new();
        let mut copied = 0;
        // An edit within a part that has moved is left out.
        for (range, new) in &self.list {
            if range.start >= copied {
                edited.extend([&self.text[copied..range.start], new]);
                copied = range.end;
            }
        }
        Cow::Owned(edited + &self.text[copied..])
    }
}

/// The type of the map whose field begins with these tokens.
fn hidden_entry(tokens: &[Token<'_>], label: &str) -> Option<Entry> {
    let [(start, _), (_, "<"), (_, key), (_, ","), rest @ ..] = tokens else { return None };
    let value_length = rest.iter().take_while(|(_, token)| *token != ">" && !is_separator(token)).count();
    let (value, [(end, ">"), (_, field), (_, "="), ..]) = rest.split_at(value_length) else { return None };
    let value: String = value.iter().map(|(_, token)| *token).collect();
    let name = camel_case(&format!("_{field}")) + "Entry";
    let fields = format!("{label}{key} key = 1; {label}{value} value = 2;");
    let message = format!("message {name} {{ option map_entry = true; {fields} }}");
    // The field's name may follow without a space.
    let gap = if rest[value_length + 1].0 == end + 1 { " " } else { "" };
    Some(Entry::Hidden(*start..end + 1, name + gap, message))
}

/// How many of these tokens are one value. It never takes the next statement, even if a semicolon is missing.
fn value_length(tokens: &[Token<'_>]) -> usize {
    let mut depth = 0;
    for (index, &(at, token)) in tokens.iter().enumerate() {
        let is_joined = tokens[..index].last().is_none_or(|&before| {
            span(before).end == at
                || before.1 == "-"
                || [before.1, token].iter().all(|text| text.starts_with(['"', '\'']))
        });
        match token {
            "{" | "[" if depth > 0 || index == 0 => depth += 1,
            "}" | "]" if depth == 1 => return index + 1,
            "}" | "]" if depth > 1 => depth -= 1,
            _ if depth == 0 && (is_separator(token) || !is_joined) => return index,
            _ => (),
        }
    }
    tokens.len()
}

fn is_separator(token: &str) -> bool {
    matches!(token, ";" | "," | "{" | "}" | "[" | "]")
}

pub(super) fn span((at, token): Token<'_>) -> Range<usize> {
    at..at + token.len()
}
