//! The error of a statement, and its place in the text.

use levada_model::Unmarked;

/// A part of the parsed text, in bytes. The default is no place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The offset of the first byte.
    pub start: u32,
    /// The byte after it.
    pub end: u32,
}

/// A place in a text, as editors count it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The line number, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1. A byte order mark does not count.
    pub column: u32,
    /// The length in characters, which is 0 at the end of the text.
    pub length: u32,
}

/// Why a statement is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlErrorKind {
    /// The text is not SQL.
    Syntax,
    /// The statement parses, but its names, types or clauses do not fit.
    Invalid,
    /// The name that it declares exists.
    NameConflict,
    /// The statement exceeds one of the limits.
    TooLarge,
}

/// A statement or an expression is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct SqlError {
    pub kind: SqlErrorKind,
    pub span: Span,
    /// What is wrong, and after a colon what to do. It is one line without control characters.
    pub detail: String,
}

impl Span {
    /// Returns the span from the start of this span to the end of `last`.
    #[must_use]
    pub fn to(self, last: Self) -> Self {
        Self { start: self.start, end: last.end }
    }

    /// Returns the span's line and column in the parsed text, or `None` if it has no position there.
    pub fn position(self, text: &str) -> Option<Position> {
        if self == Self::default() {
            return None;
        }
        let length = text.get(self.start as usize..self.end as usize)?.chars().count() as u32;
        let mut position = Position { line: 1, column: 1, length };
        let mut previous = None;
        for c in text[..self.start as usize].unmarked().chars() {
            match c {
                '\n' if previous == Some('\r') => {}
                '\n' | '\r' => (position.line, position.column) = (position.line + 1, 1),
                _ => position.column += 1,
            }
            previous = Some(c);
        }
        Some(position)
    }
}

impl SqlError {
    /// The text is not SQL.
    pub fn syntax(span: Span, detail: impl Into<String>) -> Self {
        Self::new(SqlErrorKind::Syntax, span, &detail.into())
    }

    /// Names, types or clauses do not fit.
    pub fn invalid(span: Span, detail: impl Into<String>) -> Self {
        Self::new(SqlErrorKind::Invalid, span, &detail.into())
    }

    /// A name exists already.
    pub fn name_conflict(span: Span, detail: impl Into<String>) -> Self {
        Self::new(SqlErrorKind::NameConflict, span, &detail.into())
    }

    /// A limit is exceeded.
    pub fn too_large(span: Span, detail: impl Into<String>) -> Self {
        Self::new(SqlErrorKind::TooLarge, span, &detail.into())
    }

    /// Returns the error's line and column in the parsed text.
    pub fn position(&self, text: &str) -> Option<Position> {
        self.span.position(text)
    }

    /// Moves this error to another span, for an error that was found in a stored text.
    #[must_use]
    pub fn at(self, span: Span) -> Self {
        Self { span, ..self }
    }

    /// Sets the error's span unless it has one. An expression that the planner has written has none.
    pub(crate) fn or_at(self, span: Span) -> Self {
        if self.span == Span::default() { self.at(span) } else { self }
    }

    /// A feature of other products that this one lacks.
    pub(crate) fn unsupported(span: Span, feature: &str, remedy: &str) -> Self {
        Self::invalid(span, format!("{feature} not in this version: {remedy}"))
    }

    /// Details quote the user's text, and are printed on terminals.
    fn new(kind: SqlErrorKind, span: Span, text: &str) -> Self {
        let mut detail = String::with_capacity(text.len());
        for c in text.chars() {
            if c.is_control() {
                detail.extend(c.escape_default());
            } else {
                detail.push(c);
            }
        }
        Self { kind, span, detail }
    }
}
