//! Repairs a text that Confluent's registry stores, although no client can read or write a record with it: a name has a
//! hyphen, a field has no valid number, or a message has a name or a number twice. The result only serves to compare
//! versions.

use std::borrow::Cow;
use std::collections::HashSet;

use super::edits::{Edits, Token, span};
use super::limits::tokens;

const FIELD_NUMBER_MAX: u64 = (1 << 29) - 1;

/// What a pair of braces encloses.
enum Block<'a> {
    /// A message, a group or an `extend`.
    Fields(Declared<'a>),
    /// A oneof, whose fields belong to the block around it.
    Oneof,
    Other,
}

#[derive(Default)]
struct Declared<'a> {
    fields: HashSet<&'a str>,
    numbers: HashSet<u64>,
    types: HashSet<&'a str>,
}

/// Repairs the text of a schema. Any other errors remain in it.
pub(super) fn repair(text: &str) -> String {
    with_own_names_and_numbers(&without_hyphens(text)).into_owned()
}

fn without_hyphens(text: &str) -> Cow<'_, str> {
    let mut edits = Edits::new(text);
    let mut name_end = None;
    for token @ (at, word) in tokens(text) {
        let continues = name_end == Some(at) && word.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        if continues && word == "-" {
            edits.replace(span(token), "_");
        }
        name_end = (continues || is_name(word)).then(|| span(token).end);
    }
    edits.apply()
}

fn with_own_names_and_numbers(text: &str) -> Cow<'_, str> {
    let tokens: Vec<_> = tokens(text).collect();
    let mut edits = Edits::new(text);
    let mut blocks: Vec<Block<'_>> = Vec::new();
    let mut start = 0;
    for (index, (_, token)) in tokens.iter().enumerate() {
        if !matches!(*token, ";" | "{" | "}") {
            continue;
        }
        let statement = &tokens[start..index];
        start = index + 1;
        if let Some(Block::Fields(declared)) = blocks.iter_mut().rfind(|block| !matches!(block, Block::Oneof)) {
            declared.add(statement, &mut edits);
        }
        match (statement, *token) {
            (_, ";") => (),
            (_, "}") => drop(blocks.pop()),
            ([(_, "message" | "extend"), ..] | [.., (_, "group"), _, (_, "="), _], _) => {
                blocks.push(Block::Fields(Declared::default()));
            }
            ([(_, "oneof"), _], _) => blocks.push(Block::Oneof),
            _ => blocks.push(Block::Other),
        }
    }
    edits.apply()
}

impl<'a> Declared<'a> {
    /// Notes what a statement declares. What is taken gets a name or a number that is made of its position.
    fn add(&mut self, statement: &[Token<'a>], edits: &mut Edits<'_>) {
        if let [(_, "message" | "enum"), name] = statement
            && !self.types.insert(name.1)
        {
            edits.insert(span(*name).end, format!("_{}", name.0));
        }
        let Some(equals) = statement.iter().position(|(_, token)| *token == "=") else { return };
        let (head @ [(_, first), .., last], [_, number @ ..]) = statement.split_at(equals) else { return };
        if matches!(*first, "option" | "extensions" | "," | "]") {
            return;
        }
        let dotted = head.rchunks_exact(2).take_while(|pair| pair[0].1 == "." && span(pair[0]).end == pair[1].0);
        dotted.for_each(|pair| edits.replace(span(pair[0]), "_"));
        if !self.fields.insert(last.1) {
            edits.insert(span(*last).end, format!("_{}", last.0));
        }
        let (written, is_valid) = match number {
            [sign @ (_, "-"), digits, ..] => (sign.0..span(*digits).end, false),
            [digits, ..] if let Some(number) = parse_number(digits.1) => {
                (span(*digits), (1..=FIELD_NUMBER_MAX).contains(&number) && self.numbers.insert(number))
            }
            _ => return,
        };
        if !is_valid {
            let own = FIELD_NUMBER_MAX - written.start as u64;
            edits.replace(written, own.to_string());
        }
    }
}

fn is_name(token: &str) -> bool {
    token.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
}

/// Confluent's parser takes the integers of 32 bits.
fn parse_number(token: &str) -> Option<u64> {
    let number = match token.strip_prefix("0x").or(token.strip_prefix("0X")) {
        Some(digits) => i32::from_str_radix(digits, 16),
        None => i32::from_str_radix(token, if token.starts_with('0') { 8 } else { 10 }),
    };
    number.ok()?.try_into().ok()
}
