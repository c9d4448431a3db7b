//! The two meanings of `#`: it starts a comment, and it starts some operators of PostgreSQL.
//!
//! The text of a definition or a ticket is stored and parsed again, also by earlier releases, in which each `#` starts
//! a comment. So only a statement that is not stored can have these operators, and a stored text keeps its meaning.

use levada_api::echo;

use super::lexer::{HASH_OPERATORS, HashRule, Token, TokenKind, has_where, tokens_by};
use super::name::Name;
use super::parser::Parser;
use super::statements::Statement;
use super::tree::{Expr, ExprKind, Precedence};
use crate::error::{Span, SqlError};
use crate::types::Type;

/// The remedy for `-` and `#-`, which remove a field of JSON in PostgreSQL.
pub(crate) const REMOVE_FIELD: &str =
    "remove a field with FILTER(CAST(data AS MAP<STRING, JSON>), (k, v) => k <> 'name')";

/// Parses the statements that a client sends. `#>` and `#>>` are operators in them.
///
/// # Errors
/// Also if a definition has such an operator, or if a comment with `#` hides the `WHERE` of a change.
pub fn parse_request(text: &str) -> Result<Vec<Statement>, SqlError> {
    let mut parser = Parser::with_rule(HashRule::Operator, text)?;
    parser.tokens.split(|token| token.is(";")).try_for_each(reject_hidden_condition)?;
    let statements = parser.statements()?;
    let tokens = parser.tokens.split(|token| token.is(";")).filter(|tokens| !tokens.is_empty());
    for (statement, tokens) in statements.iter().zip(tokens) {
        if statement.outline().is_ok() {
            reject_operators(tokens)?;
        }
    }
    Ok(statements)
}

/// Checks a client's text that is stored as a whole: the query of a ticket, or the file of a project.
///
/// # Errors
/// If it has one of PostgreSQL's operators that begin with `#`.
pub fn check_text_to_store(text: &str) -> Result<(), SqlError> {
    reject_operators(&tokens_by(HashRule::Operator, text))
}

impl Parser<'_> {
    /// One of the [`HASH_OPERATORS`], and its path. `data #>> '{a,0}'` becomes `(data->'a')['0']` as a string.
    pub(super) fn hash_operation(&mut self, mut value: Expr) -> Result<ExprKind, SqlError> {
        let symbol = self.advance();
        if !symbol.is("#>") && !symbol.is("#>>") {
            let remedy = if symbol.is("#-") { format!("{REMOVE_FIELD}; ") } else { String::new() };
            let detail = format!("there is no operator {}: {remedy}for a comment, write --", symbol.text);
            return Err(SqlError::syntax(symbol.span, detail));
        }
        let start = value.span;
        let path = self.operators(Precedence::Concat.tighter())?;
        let Some(steps) = steps_of(&path) else {
            let detail = format!(
                "{} needs a literal path, such as '{{a,0}}' or ARRAY['a', '0']: for a comment, write --",
                symbol.text
            );
            return Err(SqlError::syntax(symbol.span.to(path.span), detail));
        };
        for step in steps {
            value = self.node(part_of(value, step, path.span), start)?;
        }
        Ok(if symbol.is("#>>") { ExprKind::Cast { value: value.into(), to: Type::String } } else { value.kind })
    }
}

/// The names and positions in a literal path. A name with quotes or braces needs the form with `ARRAY`.
fn steps_of(path: &Expr) -> Option<Vec<&str>> {
    match &path.kind {
        ExprKind::Cast { value, to: Type::Array(_) } => steps_of(value),
        ExprKind::Array(elements) => elements.iter().map(string_of).collect(),
        ExprKind::String(text) => {
            let list = text.trim().strip_circumfix('{', '}')?.trim();
            let steps: Vec<_> = list.split_terminator(',').map(str::trim).collect();
            steps.iter().all(|step| is_plain(step)).then_some(steps)
        }
        _ => None,
    }
}

fn string_of(element: &Expr) -> Option<&str> {
    match &element.kind {
        ExprKind::String(text) => Some(text),
        ExprKind::Cast { value, to: Type::String } => string_of(value),
        _ => None,
    }
}

fn is_plain(step: &str) -> bool {
    !step.is_empty() && !step.contains(['"', '\\', '{', '}']) && !step.eq_ignore_ascii_case("NULL")
}

/// A number can be the name of a field or a position in an array, and only an index with a string takes both.
fn part_of(value: Expr, step: &str, span: Span) -> ExprKind {
    let value = value.into();
    let text = step.to_owned();
    if step.parse::<i32>().is_ok() {
        ExprKind::Index { value, index: Expr::new(ExprKind::String(text), span).into() }
    } else {
        ExprKind::Field { value, name: Name { text, is_quoted: true, span } }
    }
}

fn reject_operators(tokens: &[Token<'_>]) -> Result<(), SqlError> {
    let operator =
        tokens.iter().find(|token| matches!(token.kind, TokenKind::Symbol(symbol) if HASH_OPERATORS.contains(&symbol)));
    let Some(operator) = operator else { return Ok(()) };
    let detail = format!(
        "a definition or a ticket cannot have the operator {}: write value->'a'->>'b' for a part of JSON, or -- for a \
         comment",
        operator.text
    );
    Err(SqlError::syntax(operator.span, detail))
}

/// `UPDATE t SET flags = flags # 4 WHERE id = 1` would change every row.
fn reject_hidden_condition(statement: &[Token<'_>]) -> Result<(), SqlError> {
    let is_change = statement.windows(2).any(|pair| pair[0].is("DELETE") && pair[1].is("FROM"))
        || ["UPDATE", "SET"].iter().all(|word| statement.iter().any(|token| token.is(word)));
    let mut depth = 0;
    let has_condition = statement.iter().any(|token| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        depth == 0 && token.is("WHERE")
    });
    match statement.iter().find(|token| has_where(token.hash)) {
        Some(token) if is_change && !has_condition => {
            let detail = format!(
                "{} is a comment that hides a WHERE, because there is no operator #: for a comment, write --",
                echo(&token.hash.trim().replace(char::is_control, " "))
            );
            Err(SqlError::syntax(token.with_hash(), detail))
        }
        _ => Ok(()),
    }
}
