//! Finds the file of an import, parses one file within the limits, and says where an error is.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt::Display;

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{FileDescriptorProto, SourceCodeInfo};
use protox::file::File;

use super::built_in;
use super::limits::{self, Counts};
use crate::error::{InvalidSchema, shorten};
use crate::types::Reference;

/// The file name of every schema, as in Confluent's registry.
pub(super) const OWN_NAME: &str = "default";
/// The maximum number of characters of a library's message, which may quote a whole token.
const DETAIL_CHARS_MAX: usize = 400;

/// The file of an import.
pub(super) enum Source<'a> {
    Text(Cow<'a, str>),
    Descriptor(Box<FileDescriptorProto>),
}

/// A place in a text. Both numbers begin at 1.
pub(super) struct Position {
    line: usize,
    column: Option<usize>,
}

impl Position {
    /// Returns the position of the innermost known part of this path in a descriptor.
    pub(super) fn of(positions: &SourceCodeInfo, path: &[i32]) -> Option<Self> {
        let around = positions.location.iter().filter(|location| path.starts_with(&location.path));
        let span = &around.max_by_key(|location| location.path.len())?.span;
        Some(Self { line: *span.first()? as usize + 1, column: Some(*span.get(1)? as usize + 1) })
    }

    /// The position in the user's text, if the parser got another text in these lines.
    pub(super) fn before_edits(self, edited_lines: &HashSet<usize>) -> Self {
        if edited_lines.contains(&self.line) { Self { column: None, ..self } } else { self }
    }
}

/// A built-in file wins over a reference of its name, so that well-known types always have their known fields.
pub(super) fn find<'a>(name: &str, references: &'a [Reference]) -> Option<Source<'a>> {
    if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
        return Some(Source::Descriptor(Box::new(file.file_descriptor_proto().clone())));
    }
    let referenced = references.iter().rfind(|reference| reference.name == name).map(|reference| &*reference.text);
    built_in::text(name).map(Cow::Owned).or(referenced.map(Cow::Borrowed)).map(Source::Text)
}

/// Checks that the parser may get this text.
pub(super) fn check(name: &str, text: &str, counts: &mut Counts) -> Result<(), InvalidSchema> {
    limits::check_text(text, counts).map_err(|(at, detail)| {
        let lines = text[..at].split('\n');
        let column = lines.clone().next_back().map_or(0, |line| line.chars().count()) + 1;
        invalid(name, Some(Position { line: lines.count(), column: Some(column) }), detail)
    })
}

/// Parses a text that is checked.
pub(super) fn parse(
    name: &str,
    text: &str,
    edited_lines: &HashSet<usize>,
    counts: &mut Counts,
) -> Result<FileDescriptorProto, InvalidSchema> {
    let file = File::from_source(name, text).map_err(|error| {
        // Only this form has the position, as `NAME:LINE:COLUMN: `.
        let located = format!("{error:?}");
        let mut numbers = located.strip_prefix(name).unwrap_or("").split(':').skip(1).map(|part| part.parse().ok());
        let position = numbers.next().flatten().map(|line| Position { line, column: numbers.next().flatten() });
        let detail = error.to_string();
        let detail = if detail.contains("recursion limit") { limits::TOO_MANY_LEVELS } else { &detail };
        invalid(name, position.map(|position| position.before_edits(edited_lines)), detail)
    })?;
    limits::check_file(file.file_descriptor_proto(), counts).map_err(|detail| invalid(name, None, detail))?;
    Ok(file.into())
}

pub(super) fn invalid(file: &str, position: Option<Position>, detail: impl Display) -> InvalidSchema {
    let file = if file == OWN_NAME { String::new() } else { format!("in the reference {:?}: ", shorten(file)) };
    let position = match position {
        Some(Position { line, column: Some(column) }) => format!("line {line}, column {column}: "),
        Some(Position { line, column: None }) => format!("line {line}: "),
        None => String::new(),
    };
    let detail: String = detail.to_string().chars().take(DETAIL_CHARS_MAX).collect();
    InvalidSchema(format!("{file}{position}{detail}"))
}
