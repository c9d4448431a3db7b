//! What is wrong with input: the line, the cause, and the option that helps.

use std::{fmt, io};

use levada_model::limits::ECHO_CHARS_MAX;

/// Input that cannot be read. `Display` has the line and the cause; [`message`](Self::message) has the cause and the
/// remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct InputError {
    /// The line number, from 1. `None` if the error is about the input as a whole.
    pub line: Option<u64>,
    /// What the error means for the rest of the input.
    pub kind: ErrorKind,
    /// The bytes of an invalid value, if the kind is [`ErrorKind::Value`].
    pub text: Vec<u8>,
    /// The key of that value, if the error came after it was found.
    pub key: Option<Vec<u8>>,
    cause: String,
    remedies: Vec<Remedy>,
}

/// The kinds of [`InputError`]. Reading continues only after `Value`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    Value,
    /// The input is ambiguous or damaged.
    Input,
    /// A value or the decompressed input exceeds its limit.
    TooLarge,
    /// The input is another kind of file, such as a spreadsheet.
    Unsupported,
    Io,
}

/// How the user gives options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Door {
    /// `--header-line 2`
    Flags,
    /// `?header_line=2`
    Query,
    /// The `options` of an inlet.
    Inlet,
}

/// An option with its value, and what it does: the rest of a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Remedy {
    pub(crate) option: &'static str,
    pub(crate) value: &'static str,
    pub(crate) effect: &'static str,
}

impl Remedy {
    pub(crate) const TEXT_COLUMNS: Self =
        Self { option: "text_columns", value: "NAME", effect: "keeps a column as text" };
}

impl InputError {
    /// The cause and the remedies, without the line.
    pub fn message(&self, door: Door) -> String {
        let remedies = self.remedies.iter().map(|Remedy { option, value, effect }| match door {
            Door::Flags => format!("; --{} {value} {effect}", option.replace('_', "-")),
            Door::Query => format!("; ?{option}={value} {effect}"),
            Door::Inlet => format!("; the inlet's option {option}={value} {effect}"),
        });
        std::iter::once(self.cause.clone()).chain(remedies).collect()
    }

    pub(crate) fn new(kind: ErrorKind, cause: impl Into<String>) -> Self {
        Self { line: None, kind, text: Vec::new(), key: None, cause: cause.into(), remedies: Vec::new() }
    }

    /// An error of one value.
    pub(crate) fn value(cause: impl Into<String>) -> Self {
        Self::new(ErrorKind::Value, cause)
    }

    pub(crate) fn not_utf8() -> Self {
        let effect = "reads what Windows programs write in Western languages";
        Self::value("not UTF-8").with(Remedy { option: "encoding", value: "windows-1252", effect })
    }

    pub(crate) fn too_large(what: &str, bytes_max: impl fmt::Display) -> Self {
        Self::new(ErrorKind::TooLarge, format!("{what} has more than {bytes_max} bytes"))
    }

    pub(crate) fn at(self, line: u64) -> Self {
        Self { line: Some(line), ..self }
    }

    /// Adds the bytes of the value, without the line break after them.
    pub(crate) fn about(self, text: &[u8]) -> Self {
        let text = text.trim_suffix(b"\n");
        Self { text: text.trim_suffix(b"\r").to_vec(), ..self }
    }

    pub(crate) fn with(mut self, remedy: Remedy) -> Self {
        self.remedies.push(remedy);
        self
    }

    /// Adds to the cause.
    pub(crate) fn and(self, more: impl fmt::Display) -> Self {
        Self { cause: format!("{}; {more}", self.cause), ..self }
    }

    /// Turns this error into one that ends the reading, with the same cause.
    pub(crate) fn fatal(self) -> Self {
        Self { kind: ErrorKind::Input, ..self }
    }
}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

/// The readers of this crate pass their errors through `Read`, inside of an `io::Error`.
impl From<io::Error> for InputError {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Self::new(ErrorKind::Io, error.to_string()))
    }
}

/// The start of a user's text for a message: in quotes, with control characters escaped.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(ECHO_CHARS_MAX).collect::<String>())
}
