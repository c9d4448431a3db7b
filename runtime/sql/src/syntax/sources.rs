//! The trees and the grammar of what follows `FROM`: sources, inner queries, table functions and joins. Not here: the
//! functions of windows (`windows`), and how a function gets the columns of earlier sources (`plan::clauses::lateral`).

use std::sync::Arc;

use levada_api::{JoinKindWord, echo};

use super::lexer::TokenKind;
use super::name::Name;
use super::parser::Parser;
use super::queries::{Query, SetOperation};
use super::tree::{Expr, ExprKind, SelectItem};
use super::windows::SourceWindow;
use crate::error::{Span, SqlError};
use crate::limits::SQL_JOINS_MAX;

/// Words that can be names, but can also follow a source. As an alias they need `AS`.
const NO_ALIASES: [&str; 14] = [
    "INNER",
    "LEFT",
    "RIGHT",
    "FULL",
    "OUTER",
    "CROSS",
    "NATURAL",
    "WITHIN",
    "GRACE",
    "USING",
    "UNION",
    "INTERSECT",
    "EXCEPT",
    "OFFSET",
];

#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) input: SourceInput,
    pub(crate) span: Span,
    pub(crate) alias: Option<Name>,
    /// New names for the first columns of an inner query.
    pub(crate) columns: Vec<Name>,
    /// What follows `FOR SYSTEM_TIME AS OF`.
    pub(crate) as_of: Option<Box<Expr>>,
    /// The place of `FOR CURRENT ROWS`.
    pub(crate) current_rows: Option<Span>,
    /// The function around it. The planner first writes that out.
    pub(crate) window: Option<Box<SourceWindow>>,
}

#[derive(Clone, Debug)]
pub(crate) enum SourceInput {
    /// A stream, a table or a topic.
    Stored(Name),
    /// A query in parentheses, or one that `WITH` has named.
    Query(Arc<Query>),
    Set(SetOperation),
}

#[derive(Clone, Debug)]
pub(crate) struct Join {
    /// The span of the join, up to its condition.
    pub(crate) span: Span,
    pub(crate) kind: JoinKindWord,
    pub(crate) source: Source,
    /// The durations of `WITHIN`: before and after.
    pub(crate) within_ms: Option<(u64, u64)>,
    pub(crate) grace_ms: Option<u64>,
    pub(crate) condition: JoinCondition,
}

#[derive(Clone, Debug)]
pub(crate) enum JoinCondition {
    On(Expr),
    Using(Vec<Name>),
    /// A comma, or `CROSS JOIN`.
    None,
}

impl Source {
    pub(crate) fn new(input: SourceInput, span: Span) -> Self {
        Self { input, span, alias: None, columns: Vec::new(), as_of: None, current_rows: None, window: None }
    }

    pub(crate) fn stored(name: Name) -> Self {
        let span = name.span;
        Self::new(SourceInput::Stored(name), span)
    }

    /// The name that qualifies its columns.
    pub(crate) fn name(&self) -> Option<&Name> {
        match &self.input {
            SourceInput::Stored(name) => self.alias.as_ref().or(Some(name)),
            SourceInput::Query(_) | SourceInput::Set(_) => self.alias.as_ref(),
        }
    }

    pub(crate) fn queries_mut(&mut self) -> impl Iterator<Item = &mut Query> {
        let queries = match &mut self.input {
            SourceInput::Stored(_) => &mut [],
            SourceInput::Query(query) => std::slice::from_mut(query),
            SourceInput::Set(set) => &mut set.operands[..],
        };
        queries.iter_mut().map(Arc::make_mut)
    }

    pub(crate) fn queries(&self) -> &[Arc<Query>] {
        match &self.input {
            SourceInput::Stored(_) => &[],
            SourceInput::Query(query) => std::slice::from_ref(query),
            SourceInput::Set(set) => &set.operands,
        }
    }
}

impl Parser<'_> {
    /// The name of a stream, a table or a topic.
    pub(super) fn object_name(&mut self) -> Result<Name, SqlError> {
        self.name_and_alias().map(|(name, _)| name)
    }

    /// Parses a name, and also returns its last part if it has dots. Topic names often have characters that need
    /// quotes.
    fn name_and_alias(&mut self) -> Result<(Name, Option<Name>), SqlError> {
        let token = self.peek();
        let rest = self.rest();
        let length = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c)).unwrap_or(rest.len());
        let topic = rest[..length].split("--").next().unwrap_or_default();
        let span = Span { end: token.span.start + topic.len() as u32, ..token.span };
        let named = self.name().and_then(|first| self.qualified_name(first));
        let end = named.as_ref().map_or(token.span.end, |(name, _)| name.span.end);
        if span.end > end || (token.kind != TokenKind::Word && topic.len() > 1) {
            return Err(SqlError::syntax(span, format!("this name needs quotes: write \"{}\"", echo(topic))));
        }
        named
    }

    /// Whether the token `count` positions after the next one is an alias even without `AS`.
    pub(super) fn is_alias_ahead(&self, count: usize) -> bool {
        self.is_name_ahead(count) && !NO_ALIASES.iter().any(|word| self.ahead(count).is(word))
    }

    pub(super) fn alias(&mut self) -> Result<Option<Name>, SqlError> {
        // These words begin a clause only if something follows that cannot follow an alias.
        let is_clause = (self.is_at("QUALIFY")
            && (self.is_alias_ahead(1)
                || self.ahead(1).is("(")
                || self.ahead(1).is("NOT")
                || self.ahead(1).kind == TokenKind::Number))
            || self.is_at("FETCH FIRST")
            || self.is_at("FETCH NEXT");
        if self.take("AS") || (self.is_alias_ahead(0) && !is_clause) {
            return self.name().map(Some);
        }
        Ok(None)
    }

    pub(super) fn source(&mut self) -> Result<Source, SqlError> {
        if self.is_at_table_function() {
            return self.table_function();
        }
        let mut source = if self.is_at_source_window() { self.source_with_window()? } else { self.rows_of_source()? };
        self.time_of_rows(&mut source)?;
        self.check_alias()?;
        if let Some(alias) = self.alias()? {
            source.alias = Some(alias);
            if !source.queries().is_empty() && self.is_at("(") {
                source.columns = self.names_in_parentheses()?;
            }
        }
        if source.as_of.is_none() && source.current_rows.is_none() {
            self.time_of_rows(&mut source)?;
        }
        Ok(source)
    }

    pub(super) fn is_at_table_function(&self) -> bool {
        let first = usize::from(self.is_at("LATERAL"));
        ["UNNEST", "EXPLODE", "GENERATE_SERIES"].iter().any(|name| self.ahead(first).is(name))
            && self.ahead(first + 1).is("(")
    }

    /// Parses `UNNEST` or `GENERATE_SERIES` as an inner query that selects `EXPLODE` of its arrays. As in PostgreSQL,
    /// the alias also names the column of a single array.
    fn table_function(&mut self) -> Result<Source, SqlError> {
        self.take("LATERAL");
        let function = self.name()?;
        let arguments = self.row_values()?;
        let span = self.since(function.span);
        let arrays = if function.is("GENERATE_SERIES") { vec![series(arguments, span)?] } else { arguments };
        let positions = self.take("WITH ORDINALITY").then(|| positions(&arrays, span));
        self.check_alias()?;
        let alias = self.alias()?.unwrap_or_else(|| Name { text: function.text.to_ascii_lowercase(), ..function });
        let columns = if self.is_at("(") { self.names_in_parentheses()? } else { Vec::new() };

        let count = arrays.len();
        let names =
            (0..count).map(|index| if count == 1 { alias.clone() } else { Name::exact(&format!("col_{index}")) });
        let named = arrays.into_iter().zip(names).chain(positions.map(|array| (array, Name::exact("ordinality"))));
        let items = named.map(|(array, name)| SelectItem::Value {
            value: Expr::call("EXPLODE", vec![array], span),
            alias: Some(name),
        });
        let query = Query { span, items: items.collect(), is_function: true, ..Query::default() };
        query.check_limits()?;
        Ok(Source { alias: Some(alias), columns, ..Source::new(SourceInput::Query(Arc::new(query)), span) })
    }

    /// The words that say which rows of a table a join sees.
    fn time_of_rows(&mut self, source: &mut Source) -> Result<(), SqlError> {
        let start = self.peek().span;
        if self.take("FOR CURRENT") {
            self.expect("ROWS")?;
            source.current_rows = Some(self.since(start));
        } else if self.take("FOR SYSTEM_TIME") {
            self.expect("AS OF")?;
            let time = self.compared()?;
            if time.parts().iter().any(|part| matches!(part.kind, ExprKind::Query(_))) {
                let detail = "FOR SYSTEM_TIME AS OF takes no query: name the time of the stream";
                return Err(SqlError::invalid(time.span, detail));
            }
            source.as_of = Some(time);
        }
        Ok(())
    }

    /// A name, or a query in parentheses.
    pub(super) fn rows_of_source(&mut self) -> Result<Source, SqlError> {
        let start = self.peek().span;
        if self.is_at("VALUES (") {
            return Err(SqlError::syntax(
                start,
                "VALUES needs parentheses here: write (VALUES (1, 'a')) AS t (id, name)",
            ));
        }
        self.reject_foreign_source()?;
        if self.is_at("(") {
            if self.is_at_joins() || (!self.is_at_query() && !self.is_at("( VALUES")) {
                return Err(SqlError::syntax(
                    start,
                    "only a query can stand in parentheses here: joins run from left to right, so write these sources \
                     first, or select from them in a subquery",
                ));
            }
            let input = SourceInput::Query(self.inner_query()?);
            return Ok(Source::new(input, self.since(start)));
        }
        let (name, alias) = self.name_and_alias()?;
        // With a schema, it is never a query of `WITH`.
        if alias.is_some() {
            return Ok(Source { alias, ..Source::stored(name) });
        }
        Ok(match self.named.iter().rev().find(|named| name.means(&named.name.text)) {
            Some(named) => Source {
                alias: Some(name),
                columns: named.columns.clone(),
                ..Source::new(SourceInput::Query(named.query.clone()), start)
            },
            None => Source::stored(name),
        })
    }

    pub(super) fn names_in_parentheses(&mut self) -> Result<Vec<Name>, SqlError> {
        self.expect("(")?;
        self.in_parentheses(Self::name)
    }

    /// What follows `FROM`. PostgreSQL prints the joins of a view as `((a JOIN b ON …) JOIN c ON …)`. Joins run from
    /// left to right, so such parentheses change nothing.
    pub(super) fn source_and_joins(&mut self) -> Result<(Source, Vec<Join>), SqlError> {
        let mut open = self.open_joins();
        let first = self.source()?;
        let mut joins = Vec::new();
        let mut has_comma = false;
        while [",", "CROSS", "JOIN", "INNER", "LEFT", "RIGHT", "FULL"].iter().any(|word| self.is_at(word)) {
            if joins.len() == SQL_JOINS_MAX {
                let detail =
                    format!("a query has at most {SQL_JOINS_MAX} joins: store some in a stream or table first");
                return Err(SqlError::too_large(self.peek().span, detail));
            }
            // SQL would join the sources after the comma first.
            if has_comma && (self.is_at("RIGHT") || self.is_at("FULL")) {
                return Err(SqlError::syntax(
                    self.peek().span,
                    "this join cannot follow a comma: write CROSS JOIN for the comma",
                ));
            }
            self.reject_foreign_join()?;
            let start = self.peek().span;
            let is_comma = self.take(",");
            if is_comma {
                has_comma = true;
                open += self.open_joins();
            }
            joins.push(self.join(start, is_comma)?);
            while open > 0 && self.take(")") {
                open -= 1;
            }
        }
        self.reject_foreign_join()?;
        if open == 0 { Ok((first, joins)) } else { Err(self.unexpected("another join or )")) }
    }

    /// Takes the parentheses that begin joins, and counts them.
    fn open_joins(&mut self) -> usize {
        let mut count = 0;
        while count < SQL_JOINS_MAX && self.is_at_joins() {
            self.advance();
            count += 1;
        }
        count
    }

    /// Whether joins in parentheses come next. A query has its `SELECT` before any `JOIN` of its own.
    fn is_at_joins(&self) -> bool {
        if !self.is_at("(") {
            return false;
        }
        let mut depth = 0;
        for token in (1..).map(|count| self.ahead(count)).take_while(|token| token.kind != TokenKind::End) {
            match token.kind {
                TokenKind::Symbol("(") => depth += 1,
                TokenKind::Symbol(")") if depth > 0 => depth -= 1,
                _ if depth == 0 && [")", "SELECT", "JOIN"].iter().any(|word| token.is(word)) => {
                    return token.is("JOIN");
                }
                _ => (),
            }
        }
        false
    }

    /// `start` is the place of its first word, or of the comma before it.
    fn join(&mut self, start: Span, follows_comma: bool) -> Result<Join, SqlError> {
        let is_cross = follows_comma || self.after("CROSS JOIN", |_| Ok(()))?.is_some();
        let kind = if is_cross { JoinKindWord::Inner } else { self.join_kind()? };
        let source = self.source()?;
        let within_ms = self.after("WITHIN", Self::within)?;
        let grace_ms = self.after("GRACE PERIOD", Self::duration)?;
        let span = self.since(start);
        let condition = if is_cross {
            JoinCondition::None
        } else if self.take("USING") {
            JoinCondition::Using(self.names_in_parentheses()?)
        } else {
            self.expect("ON")?;
            JoinCondition::On(self.expression()?)
        };
        Ok(Join { span, kind, source, within_ms, grace_ms, condition })
    }

    fn join_kind(&mut self) -> Result<JoinKindWord, SqlError> {
        let outer = [("LEFT", JoinKindWord::Left), ("RIGHT", JoinKindWord::Right), ("FULL", JoinKindWord::Full)];
        let kind = outer.into_iter().find(|(word, _)| self.take(word)).map_or(JoinKindWord::Inner, |found| found.1);
        self.take(if kind == JoinKindWord::Inner { "INNER" } else { "OUTER" });
        self.expect("JOIN").and(Ok(kind))
    }

    fn within(&mut self) -> Result<(u64, u64), SqlError> {
        if !self.take("(") {
            return self.duration().map(|ms| (ms, ms));
        }
        let before = self.duration()?;
        self.expect(",")?;
        let after = self.duration()?;
        self.expect(")").and(Ok((before, after)))
    }
}

/// The scalar `GENERATE_SERIES` is ksqlDB's, which counts down if the last value is the smaller one. A chart needs no
/// rows then.
fn series(arguments: Vec<Expr>, span: Span) -> Result<Expr, SqlError> {
    if !(2..=3).contains(&arguments.len()) {
        return Err(SqlError::syntax(
            span,
            "wrong number of arguments: expected GENERATE_SERIES(first, last [, step])",
        ));
    }
    Ok(Expr::call("GENERATE_ARRAY", arguments, span))
}

/// The numbers from 1 to the length of the longest array.
fn positions(arrays: &[Expr], span: Span) -> Expr {
    let [zero, one] = ["0", "1"].map(|digits| Expr::new(ExprKind::Number(digits.to_owned()), span));
    let lengths = arrays.iter().map(|array| Expr::call("ARRAY_LENGTH", vec![array.clone()], span));
    Expr::call("GENERATE_ARRAY", vec![one, Expr::call("GREATEST", lengths.chain([zero]).collect(), span)], span)
}
