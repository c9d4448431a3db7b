//! Names: when they need quotes, which other name they match, and what to suggest if none does.

use std::fmt;

use levada_api::echo;
pub use levada_model::closest;
pub use levada_model::json::differs_only_by_case;

use super::lexer::is_word;
use crate::error::{Span, SqlError};

/// Operators, literals and the first words of clauses.
const RESERVED: [&str; 29] = [
    "AND",
    "ARRAY",
    "AS",
    "BETWEEN",
    "CASE",
    "DISTINCT",
    "ELSE",
    "EMIT",
    "FALSE",
    "FROM",
    "GROUP",
    "HAVING",
    "IN",
    "IS",
    "JOIN",
    "LIKE",
    "LIMIT",
    "NOT",
    "NULL",
    "ON",
    "OR",
    "ORDER",
    "PARTITION",
    "SELECT",
    "THEN",
    "TRUE",
    "WHEN",
    "WHERE",
    "WINDOW",
];
/// The maximum number of names that an error lists.
const LISTED_NAMES_MAX: usize = 12;

/// The name of a source, a column, a field or a function. It is printed as SQL.
#[derive(Clone, Debug)]
pub struct Name {
    /// The name without quotes, in the case in which it was written.
    pub text: String,
    /// Whether it matches only exactly.
    pub is_quoted: bool,
    /// Where it was written.
    pub span: Span,
}

impl Name {
    /// The name for something that is known to have exactly this text.
    pub fn exact(text: &str) -> Self {
        Self { text: text.to_owned(), is_quoted: needs_quotes(text), span: Span::default() }
    }

    /// Whether it is this word of the language, in any case.
    pub fn is(&self, word: &str) -> bool {
        !self.is_quoted && self.text.eq_ignore_ascii_case(word)
    }

    /// Whether it [finds](Self::find) this name.
    pub fn means(&self, name: &str) -> bool {
        name == self.text || (!self.is_quoted && differs_only_by_case(name, &self.text))
    }

    /// The index of the equal name. Without one, a name that is not quoted matches the only one that differs by case.
    pub fn find<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Result<Option<usize>, SqlError> {
        self.find_in(&mut names.into_iter())
    }

    /// The error for a name that is none of these. `what` is their kind, such as `column`.
    pub fn unknown<'a>(&self, what: &str, names: impl IntoIterator<Item = &'a str>) -> SqlError {
        self.unknown_in(what, &names.into_iter().collect::<Vec<_>>())
    }

    /// The error for an unknown name that stands where a string could.
    pub fn unknown_operand(&self, what: &str, names: &[&str]) -> SqlError {
        let error = self.unknown_in(what, names);
        if !self.is_quoted {
            return error;
        }
        let string = echo(&self.text).replace('\'', "''");
        SqlError::invalid(self.span, format!("{error} (a string has single quotes: '{string}')"))
    }

    fn find_in(&self, names: &mut dyn Iterator<Item = &str>) -> Result<Option<usize>, SqlError> {
        let mut similar = Vec::new();
        for (index, name) in names.enumerate() {
            if name == self.text {
                return Ok(Some(index));
            }
            if !self.is_quoted && differs_only_by_case(name, &self.text) {
                similar.push((index, name));
            }
        }
        match similar[..] {
            [] => Ok(None),
            [(index, _)] => Ok(Some(index)),
            [(_, a), (_, b), ..] => {
                let name = echo(&self.text);
                let a = echo(a);
                let b = echo(b);
                Err(SqlError::invalid(self.span, format!("{name} can mean {a} or {b}: write it in the same case")))
            }
        }
    }

    fn unknown_in(&self, what: &str, names: &[&str]) -> SqlError {
        let remedy = match closest(&self.text, names) {
            Some(name) => format!("did you mean {}?", Self::exact(name)),
            None if names.is_empty() => "there are none".to_owned(),
            None => {
                let listed = names.iter().take(LISTED_NAMES_MAX).map(|name| Self::exact(&echo(name)).to_string());
                let more = if names.len() > LISTED_NAMES_MAX { ", …" } else { "" };
                format!("expected one of {}{more}", listed.collect::<Vec<_>>().join(", "))
            }
        };
        SqlError::invalid(self.span, format!("no {what} {}: {remedy}", echo(&self.to_string())))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_quoted || needs_quotes(&self.text) {
            write!(f, "\"{}\"", self.text.replace('"', "\"\""))
        } else {
            f.write_str(&self.text)
        }
    }
}

pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(word))
}

fn needs_quotes(text: &str) -> bool {
    !is_word(text) || is_reserved(text)
}
