//! Parses SQL text into trees, and prints them. Not here: what names mean, and whether types fit.
//!
//! No tree is deeper than [`SQL_DEPTH_MAX`](crate::limits::SQL_DEPTH_MAX), so all code may walk one by recursion. A
//! printed tree parses to the same tree, so documents store expressions as text.

mod calls;
mod columns;
mod equalities;
mod expressions;
mod foreign;
mod functions;
mod groups;
mod hashes;
mod lexer;
mod name;
mod outline;
mod packed_lists;
mod parser;
mod postgres;
mod printer;
mod provenance;
mod queries;
mod sources;
mod spellings;
mod statements;
mod subqueries;
mod times;
mod tree;
mod windows;

pub use calls::{AggregateClauses, OverCall};
pub(crate) use calls::{Frame, FrameUnit, OverWindow, SortItem, SortOrder};
pub(crate) use columns::check_unique;
pub(crate) use functions::{CreateFunction, FunctionCode};
pub(crate) use groups::{UNITS, Window, WindowKind};
pub(crate) use hashes::REMOVE_FIELD;
pub use hashes::{check_text_to_store, parse_request};
pub use name::{Name, closest, differs_only_by_case};
pub(crate) use outline::string_literal;
pub use outline::{Outline, terminated, with_partitions, with_property};
pub(crate) use postgres::NamedType;
pub(crate) use printer::List;
pub(crate) use provenance::{Provenance, WrittenType};
pub(crate) use queries::{Query, SetKind, SetOperation};
pub(crate) use sources::{Join, JoinCondition, Source, SourceInput};
pub use statements::{ControlAction, IfExists, ObjectKind, RebuildStatement, ShowKind, Statement};
pub(crate) use statements::{Create, CreateView, Property, StatementKind};
pub use subqueries::Subquery;
pub(crate) use subqueries::SubqueryKind;
pub(crate) use tree::SelectItem;
pub use tree::{ColumnDefinition, ColumnRole, Expr, ExprKind, Operator};
pub(crate) use windows::SourceWindow;

use self::lexer::{HashRule, TokenKind, tokens, tokens_by};
use self::parser::Parser;
use crate::error::{Span, SqlError};
use crate::types::Type;

/// The place of a statement in a text with several statements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatementText {
    /// The statement's position, as in [`Statement::span`].
    pub span: Span,
    /// How many `?` it has.
    pub parameters: usize,
}

/// Parses statements with `;` between them. A text of only comments has none. Each `#` starts a comment, as in all
/// stored texts. A client's text needs [`parse_request`].
pub fn parse_statements(text: &str) -> Result<Vec<Statement>, SqlError> {
    Parser::new(text)?.statements()
}

/// Parses the stored statement of a view. Its places begin at `start`.
pub(crate) fn parse_view(text: &str, start: u32) -> Result<CreateView, SqlError> {
    match Parser::starting_at(text, start)?.statements()?.pop().map(|statement| statement.kind) {
        Some(StatementKind::CreateView(view)) => Ok(*view),
        _ => Err(SqlError::syntax(Span { start, end: start }, "the stored text is no CREATE VIEW: replace the view")),
    }
}

pub fn parse_expression(text: &str) -> Result<Expr, SqlError> {
    Parser::whole(text, Parser::expression)
}

/// Parses comma-separated expressions. An empty text has none.
pub(crate) fn parse_expressions(text: &str) -> Result<Vec<Expr>, SqlError> {
    Parser::whole_list(text, Parser::expression)
}

/// Parses what follows `SELECT`. An empty text has no items.
pub(crate) fn parse_select_list(text: &str) -> Result<Vec<SelectItem>, SqlError> {
    Parser::whole_list(text, Parser::select_item)
}

/// Parses the columns of a declaration, without their parentheses. An empty text has none.
pub fn parse_columns(text: &str) -> Result<Vec<ColumnDefinition>, SqlError> {
    columns::checked(Parser::whole_list(text, Parser::column)?)
}

pub fn parse_type(text: &str) -> Result<Type, SqlError> {
    Parser::whole(text, Parser::sql_type)
}

/// Divides a client's text of any length at each `;` outside quotes and comments. It does not check the statements.
pub fn split_statements(text: &str) -> Vec<StatementText> {
    let tokens = tokens_by(HashRule::Operator, text);
    let statements = tokens.split(|token| matches!(token.kind, TokenKind::Symbol(";") | TokenKind::End));
    statements
        .filter_map(|tokens| {
            let parameters = tokens.iter().filter(|token| token.is("?")).count();
            Some(StatementText { span: tokens.first()?.span.to(tokens.last()?.with_hash()), parameters })
        })
        .collect()
}

/// Whether a text has this name, in any case, outside its strings and comments.
pub fn has_name(text: &str, name: &str) -> bool {
    tokens(text).iter().any(|token| token.is_name(name))
}

/// Whether a text has this name before a parenthesis, as the call of a function has.
pub fn has_call(text: &str, name: &str) -> bool {
    tokens(text).windows(2).any(|pair| pair[0].is_name(name) && pair[1].is("("))
}

/// Whether two `CREATE` statements differ at most in layout, comments, the case of reserved words, and the words before
/// the name. A `?` may have had any value, so it is always a difference.
pub fn have_same_body(one: &str, other: &str) -> bool {
    have_same_tokens_from(&["AS", "("], one, other)
}

/// Compares like [`have_same_body`], but only the queries after `AS`. The columns and properties may differ.
pub fn have_same_query(one: &str, other: &str) -> bool {
    have_same_tokens_from(&["AS"], one, other)
}

fn have_same_tokens_from(starts: &[&str], one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|text| {
        let definition = tokens(text).into_iter().skip_while(|token| !starts.iter().any(|start| token.is(start)));
        let words = definition.map(|token| match name::is_reserved(token.text) {
            true => token.text.to_ascii_uppercase(),
            false => token.text.to_owned(),
        });
        words.collect::<Vec<_>>()
    });
    one == other && !one.iter().any(|token| token == "?")
}

/// A `?` in a text.
pub(crate) struct Placeholder {
    pub(crate) span: Span,
    /// Whether it is the only item after `IN`, `= ANY` or `<> ALL`.
    pub(crate) is_list: bool,
    /// The place of such an `= ANY` or `<> ALL`, and what a written list needs there.
    pub(crate) quantifier: Option<(Span, &'static str)>,
    /// Whether a minus is before it, which would become a part of its value.
    pub(crate) follows_minus: bool,
}

/// Returns the position of each `?`, in the order of the text.
pub(crate) fn placeholders_in(text: &str) -> Vec<Placeholder> {
    let tokens = tokens(text);
    let placeholders = tokens.iter().enumerate().filter(|(_, token)| token.is("?")).map(|(index, token)| {
        let (is_list, quantifier) = match &tokens[..index] {
            [.., sign, word, open] if open.is("(") && tokens[index + 1].is(")") => {
                let span = sign.span.to(word.span);
                if sign.is("=") && (word.is("ANY") || word.is("SOME")) {
                    (true, Some((span, " IN ")))
                } else if (sign.is("<>") || sign.is("!=")) && word.is("ALL") {
                    (true, Some((span, " NOT IN ")))
                } else {
                    (word.is("IN"), None)
                }
            }
            _ => (false, None),
        };
        let follows_minus = tokens[..index].last().is_some_and(|before| before.is("-"));
        Placeholder { span: token.span, is_list, quantifier, follows_minus }
    });
    placeholders.collect()
}

/// The names in a text of a document, without aliases and fields.
pub(crate) fn names_in(text: &str) -> Vec<String> {
    let tokens = tokens(text);
    let mut names = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        match token.kind {
            _ if index > 0 && (tokens[index - 1].is("AS") || tokens[index - 1].is("->")) => (),
            TokenKind::Word => names.push(token.text.to_owned()),
            TokenKind::QuotedName => names.push(token.unquoted()),
            _ => (),
        }
    }
    names
}

/// Whether a shell has read enough: the text ends with a `;` outside quotes and comments, or has only comments.
pub fn is_complete(text: &str) -> bool {
    tokens_by(HashRule::Operator, text).iter().rev().nth(1).is_none_or(|last| last.kind == TokenKind::Symbol(";"))
}
