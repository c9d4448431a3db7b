//! PostgreSQL's operators, names with a schema, and casts to its own types. Each operator becomes a call.
//!
//! Not here: the forms that depend on the catalog or on the values of `?` (`plan::expressions::postgres`).

use levada_api::echo;

use super::columns::type_names;
use super::lexer::{HASH_OPERATORS, TokenKind};
use super::name::{Name, closest};
use super::parser::Parser;
use super::tree::{Expr, ExprKind, Operator, Precedence};
use crate::error::{Span, SqlError};

/// PostgreSQL's operators, which have the same precedence as `||`.
pub(super) const POSTGRES_OPERATORS: [&str; 11] = ["@>", "<@", "&&", "~", "~*", "!~", "!~*", "#>", "#>>", "#-", "#="];
/// A mirror names the tables of this schema without it.
const DEFAULT_SCHEMA: &str = "public";

/// A type in a cast that only the planner knows: `uuid` or an enum. The tree has the cast as a call of a function
/// such as `::uuid[]`. No declared function can have that name.
pub(crate) struct NamedType<'a> {
    pub(crate) name: &'a str,
    pub(crate) is_array: bool,
    span: Span,
}

impl<'a> NamedType<'a> {
    /// Returns `None` unless a call of this function is such a cast.
    pub(crate) fn of(function: &'a Name) -> Option<Self> {
        let text = function.text.strip_prefix("::")?;
        let element = text.strip_suffix("[]");
        Some(Self { name: element.unwrap_or(text), is_array: element.is_some(), span: function.span })
    }

    pub(crate) fn unknown(&self) -> SqlError {
        let remedy = match closest(self.name, &type_names()) {
            Some(name) => format!("did you mean {name}?"),
            None => "expected a type such as STRING, BIGINT or TIMESTAMP, or the enum of a mirrored table in FROM"
                .to_owned(),
        };
        SqlError::syntax(self.span, format!("no type {}: {remedy}", echo(self.name)))
    }
}

impl Parser<'_> {
    /// Returns whether PostgreSQL would apply the next operator only to the right side of this comparison.
    pub(super) fn binds_tighter_in_postgres(&self, comparison: &Expr) -> bool {
        let ExprKind::Binary { operator, .. } = comparison.kind else { return false };
        let is_predicate = ["NOT", "BETWEEN", "IN", "LIKE", "ILIKE"].iter().any(|word| self.is_at(word));
        let is_test = matches!(operator, Operator::IsDistinctFrom | Operator::IsNotDistinctFrom);
        operator.precedence() == Precedence::Comparison && (is_predicate || (is_test && self.next_operator().is_some()))
    }

    /// Returns whether the last operation is `a || b -> 'c'`, which PostgreSQL reads as `(a || b) -> 'c'`.
    pub(super) fn concatenates_json_part(&self, operation: &ExprKind) -> bool {
        let arrow = if self.behind(2).is("-") { self.behind(3) } else { self.behind(2) };
        matches!(operation, ExprKind::Binary { operator: Operator::Concat, .. }) && (arrow.is("->") || arrow.is("->>"))
    }

    /// One of the [`POSTGRES_OPERATORS`], and its right operand.
    pub(super) fn postgres_operation(&mut self, left: Expr) -> Result<ExprKind, SqlError> {
        if HASH_OPERATORS.contains(&self.peek().text) {
            return self.hash_operation(left);
        }
        let symbol = self.advance();
        let right = self.operators(Precedence::Concat.tighter())?;
        let (function, arguments) = match symbol.text {
            "@>" => ("CONTAINS_ALL", vec![left, right]),
            "<@" => ("CONTAINS_ALL", vec![right, left]),
            "&&" => ("CONTAINS_ANY", vec![left, right]),
            _ => ("REGEXP_LIKE", vec![left, self.with_flags(right, symbol.text.ends_with('*'))?]),
        };
        self.count_pattern(&Name { span: symbol.span, ..Name::exact(function) })?;
        let start = arguments[0].span;
        let call = Expr::call(function, arguments, symbol.span).kind;
        Ok(if symbol.text.starts_with('!') { ExprKind::Not(self.node(call, start)?.into()) } else { call })
    }

    /// The number of words of the type, if a literal such as `jsonb '{}'` comes next. Literals of times have their
    /// own rule.
    pub(super) fn typed_literal_words(&self) -> Option<usize> {
        let words = if self.is_at("DOUBLE PRECISION") { 2 } else { 1 };
        let is_typed = self.ahead(words).kind == TokenKind::String
            && !["DATE", "TIME", "TIMESTAMP", "TIMESTAMPTZ"].iter().any(|name| self.is_at(name))
            && (self.is_at("UUID") || type_names().iter().any(|name| self.is_at(name)));
        is_typed.then_some(words)
    }

    /// Parses a typed literal as the cast of its string.
    pub(super) fn typed_literal(&mut self, words: usize) -> Result<Expr, SqlError> {
        let start = self.peek().span;
        let string = self.ahead(words);
        self.depth += 1;
        let cast = self.cast_to_type(Expr::new(ExprKind::String(string.unquoted()), string.span).into(), start)?;
        self.advance();
        Ok(Expr { span: self.since(start), ..cast })
    }

    pub(super) fn is_at_escape_string(&self) -> bool {
        self.is_at("E") && self.ahead(1).kind == TokenKind::String && self.ahead(1).span.start == self.peek().span.end
    }

    /// A string such as `E'a\tb'`. The lexer ends it at `\'`, so that escape is an error, as are the numeric ones.
    pub(super) fn escape_string(&mut self) -> Result<ExprKind, SqlError> {
        self.advance();
        let token = self.advance();
        let written = token.unquoted();
        let mut rest = written.as_str();
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once('\\') {
            text.push_str(before);
            text.push(match after.chars().next() {
                Some('\\') => '\\',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                _ => {
                    let detail = r"unknown escape: expected \\, \n, \r or \t. For a quote, write ''";
                    return Err(SqlError::syntax(token.span, detail));
                }
            });
            rest = &after[1..];
        }
        Ok(ExprKind::String(text + rest))
    }

    /// Whether the type of a cast comes next, and is a [`NamedType`].
    pub(super) fn is_at_named_type(&self) -> bool {
        let is_built_in = type_names().iter().any(|name| self.is_at(name));
        self.is_at_name() && (self.ahead(1).is(".") || !(is_built_in || self.ahead(1).is("(")))
    }

    /// The schema of the type has no effect.
    pub(super) fn cast_to_named_type(&mut self, value: Expr) -> Result<ExprKind, SqlError> {
        let first = self.name()?;
        let name = self.after(".", Self::member)?.unwrap_or(first);
        let brackets = if self.take("[ ]") { "[]" } else { "" };
        Ok(Expr::call(&format!("::{}{brackets}", folded(&name)), vec![value], name.span).kind)
    }

    /// The parts of a name after its first one, as in `billing.orders`. Returns the whole name, and its last part if it
    /// has several.
    pub(super) fn qualified_name(&mut self, first: Name) -> Result<(Name, Option<Name>), SqlError> {
        let start = first.span;
        let mut parts = vec![first];
        while self.is_at(".") && matches!(self.ahead(1).kind, TokenKind::Word | TokenKind::QuotedName) {
            self.advance();
            parts.push(self.member()?);
        }
        if parts.len() == 1 {
            return Ok((parts.remove(0), None));
        }
        if parts.len() == 2 && folded(&parts[0]) == DEFAULT_SCHEMA {
            parts.remove(0);
        }
        let is_quoted = parts.iter().any(|part| part.is_quoted);
        let texts: Vec<_> = parts.iter().map(|part| if is_quoted { folded(part) } else { part.text.clone() }).collect();
        Ok((Name { text: texts.join("."), is_quoted, span: self.since(start) }, parts.pop()))
    }

    /// Takes the schema before the source of a column, as in `billing.orders.id`. The source has the alias `orders`.
    /// In `o.address.city`, the first name is no schema, so the statement must have both names after `FROM` or `JOIN`.
    pub(super) fn skip_schema(&mut self) {
        if !self.ahead(1).is(".") || !self.ahead(3).is(".") {
            return;
        }
        levada_model::cancellation_point();
        let [schema, table] = [0, 2].map(|ahead| self.ahead(ahead).text.trim_matches('"'));
        let is_source = self.tokens_of_statement().windows(4).any(|tokens| {
            tokens[2].is(".")
                && tokens[1].text.trim_matches('"').eq_ignore_ascii_case(schema)
                && tokens[3].text.trim_matches('"').eq_ignore_ascii_case(table)
                && (tokens[0].is("FROM") || tokens[0].is("JOIN"))
        });
        if is_source || schema.eq_ignore_ascii_case(DEFAULT_SCHEMA) {
            self.advance();
            self.advance();
        }
    }

    /// Prepends the flags to a pattern. In PostgreSQL, a dot also matches a line break.
    fn with_flags(&mut self, pattern: Expr, ignores_case: bool) -> Result<Expr, SqlError> {
        let flags = if ignores_case { "(?is)" } else { "(?s)" };
        let span = pattern.span;
        let left = Expr::new(ExprKind::String(flags.to_owned()), span).into();
        self.node(ExprKind::Binary { operator: Operator::Concat, left, right: pattern.into() }, span)
    }
}

/// The name that PostgreSQL would store.
fn folded(name: &Name) -> String {
    if name.is_quoted { name.text.clone() } else { name.text.to_ascii_lowercase() }
}
