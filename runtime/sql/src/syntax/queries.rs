//! The tree and the grammar of queries: `WITH`, `SELECT`, and set operations. Not here: `FROM` (`sources`), `GROUP BY`
//! (`groups`).
//!
//! The planner sees only `SELECT`s. The name of a query of `WITH` is replaced by that query, and a set operation is the
//! source of a `SELECT *`.

use std::sync::Arc;

use levada_api::EmitWord;

use super::calls::{OverWindow, SortItem};
use super::groups::{Groups, Window};
use super::lexer::TokenKind;
use super::name::Name;
use super::parser::Parser;
use super::sources::{Join, JoinCondition, Source, SourceInput};
use super::tree::{Expr, ExprKind, SelectItem};
use crate::error::{Span, SqlError};
use crate::limits::{SQL_QUERY_DEPTH_MAX, SQL_SELECTS_MAX};

const CLAUSES: [&str; 11] =
    ["JOIN", "WINDOW", "WHERE", "GROUP BY", "PARTITION BY", "HAVING", "QUALIFY", "EMIT", "ORDER BY", "LIMIT", "OFFSET"];

#[derive(Clone, Debug, Default)]
pub(crate) struct Query {
    pub(crate) span: Span,
    pub(crate) is_distinct: bool,
    pub(crate) distinct_on: Vec<Expr>,
    pub(crate) items: Vec<SelectItem>,
    pub(crate) from: Option<Source>,
    pub(crate) joins: Vec<Join>,
    pub(crate) window: Option<Window>,
    /// The time that the window groups, if the query names one.
    pub(crate) window_time: Option<Expr>,
    pub(crate) condition: Option<Expr>,
    pub(crate) group_by: Groups,
    pub(crate) partition_by: Vec<Expr>,
    pub(crate) having: Option<Expr>,
    /// The windows that `OVER` can name.
    pub(crate) named_windows: Vec<(Name, OverWindow)>,
    pub(crate) qualify: Option<Expr>,
    pub(crate) emit: Option<(EmitWord, Span)>,
    pub(crate) order_by: Vec<SortItem>,
    pub(crate) limit: Option<Expr>,
    pub(crate) offset: Option<Expr>,
    /// Whether it is written as `VALUES`.
    pub(crate) is_values: bool,
    /// Whether it is written as `UNNEST` or `GENERATE_SERIES`.
    pub(crate) is_function: bool,
    /// The views that the planner has expanded. Only the outermost query has them.
    pub(crate) views: Vec<String>,
}

/// `UNION`, `EXCEPT` or `INTERSECT`. Only a union has more than two operands.
#[derive(Clone, Debug)]
pub(crate) struct SetOperation {
    pub(crate) kind: SetKind,
    /// `ALL`: equal rows stay.
    pub(crate) is_all: bool,
    /// The span of the operation's keyword.
    pub(crate) span: Span,
    pub(crate) operands: Vec<Arc<Query>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetKind {
    Union,
    Except,
    Intersect,
}

/// A query of `WITH`.
pub(super) struct NamedQuery {
    pub(super) name: Name,
    pub(super) columns: Vec<Name>,
    pub(super) query: Arc<Query>,
}

impl Query {
    /// Returns the sources of `FROM` and of the joins.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &Source> {
        self.from.iter().chain(self.joins.iter().map(|join| &join.source))
    }

    pub(crate) fn sources_mut(&mut self) -> impl Iterator<Item = &mut Source> {
        self.from.iter_mut().chain(self.joins.iter_mut().map(|join| &mut join.source))
    }

    /// This query, and all queries in it.
    pub(crate) fn all_queries(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.inner_queries().into_iter().flat_map(Self::all_queries)).collect()
    }

    /// Returns the expressions of the query's own columns and clauses, in the order of the text.
    pub(crate) fn expressions(&self) -> Vec<&Expr> {
        let items = self.distinct_on.iter().chain(self.items.iter().filter_map(SelectItem::value));
        let of_joins = self.join_conditions();
        let rows = items.chain(of_joins).chain(&self.condition).chain(&self.group_by.values).chain(&self.partition_by);
        let of_windows = self.named_windows.iter().flat_map(|(_, window)| window.values());
        rows.chain(&self.having)
            .chain(of_windows)
            .chain(&self.qualify)
            .chain(self.order_by.iter().map(|item| &item.value))
            .collect()
    }

    /// Returns the [expressions](Self::expressions) as mutable references.
    pub(crate) fn expressions_mut(&mut self) -> Vec<&mut Expr> {
        self.parts_mut().1
    }

    /// What follows each `ON`.
    pub(crate) fn join_conditions(&self) -> impl Iterator<Item = &Expr> {
        self.joins.iter().filter_map(|join| match &join.condition {
            JoinCondition::On(condition) => Some(condition),
            JoinCondition::Using(_) | JoinCondition::None => None,
        })
    }

    /// The queries directly in it. A query of `WITH` becomes a copy of its own.
    pub(crate) fn inner_queries_mut(&mut self) -> Vec<&mut Self> {
        let (sources, mut waiting) = self.parts_mut();
        let mut queries: Vec<_> = sources.into_iter().flat_map(Source::queries_mut).collect();
        while let Some(expr) = waiting.pop() {
            match expr.kind {
                ExprKind::Query(ref mut subquery) => {
                    waiting.extend(&mut subquery.operands);
                    queries.push(Arc::make_mut(&mut subquery.query));
                }
                _ => waiting.extend(expr.children_mut()),
            }
        }
        queries
    }

    fn parts_mut(&mut self) -> (Vec<&mut Source>, Vec<&mut Expr>) {
        let mut sources: Vec<_> = self.from.iter_mut().collect();
        let mut values: Vec<_> = self.distinct_on.iter_mut().collect();
        for item in &mut self.items {
            if let SelectItem::Value { value, .. } | SelectItem::Fields { value, .. } = item {
                values.push(value);
            }
        }
        for Join { source, condition, .. } in &mut self.joins {
            sources.push(source);
            if let JoinCondition::On(condition) = condition {
                values.push(condition);
            }
        }
        values.extend(self.condition.iter_mut().chain(&mut self.group_by.values).chain(&mut self.partition_by));
        values.extend(self.having.iter_mut().chain(&mut self.qualify));
        for (_, window) in &mut self.named_windows {
            values.extend(window.partition_by.iter_mut().chain(window.order_by.iter_mut().map(|item| &mut item.value)));
        }
        values.extend(self.order_by.iter_mut().map(|item| &mut item.value));
        (sources, values)
    }

    fn inner_queries(&self) -> Vec<&Self> {
        let parts = self.expressions().into_iter().flat_map(Expr::parts);
        let in_expressions =
            parts.filter_map(|part| if let ExprKind::Query(inner) = &part.kind { Some(&inner.query) } else { None });
        self.sources().flat_map(Source::queries).chain(in_expressions).map(|query| &**query).collect()
    }

    fn checked(self) -> Result<Self, SqlError> {
        self.check_limits().and(Ok(self))
    }

    /// All inner queries have passed such a check, so it visits few.
    pub(crate) fn check_limits(&self) -> Result<(), SqlError> {
        let mut inner = self.inner_queries().into_iter();
        let selects = inner.try_fold(1, |count, query| {
            Some(count + query.all_queries().len()).filter(|total| *total <= SQL_SELECTS_MAX)
        });
        if selects.is_none() {
            let detail = format!(
                "the query has more than {SQL_SELECTS_MAX} SELECTs, if each use of a name of WITH counts, and a UNION, EXCEPT or \
                 INTERSECT counts as one more: store some as streams or tables"
            );
            return Err(SqlError::too_large(self.span, detail));
        }
        if self.depth() > SQL_QUERY_DEPTH_MAX { Err(too_deep(self.span)) } else { Ok(()) }
    }

    fn depth(&self) -> usize {
        1 + self.inner_queries().into_iter().map(Self::depth).max().unwrap_or(0)
    }

    /// `SELECT *` of this query, with new names for its first columns.
    pub(super) fn with_column_names(self, columns: Vec<Name>) -> Self {
        let span = self.span;
        Self::all_of(Source { columns, ..Source::new(SourceInput::Query(Arc::new(self)), span) })
    }

    /// `SELECT *` of a source.
    pub(super) fn all_of(source: Source) -> Self {
        let span = source.span;
        Self { span, items: vec![SelectItem::All { source: None, span }], from: Some(source), ..Self::default() }
    }

    fn has_ending(&self) -> bool {
        !self.order_by.is_empty() || self.limit.is_some() || self.offset.is_some()
    }
}

impl Parser<'_> {
    /// Whether a query begins here, perhaps with parentheses.
    pub(super) fn is_at_query(&self) -> bool {
        let first = (0..).find(|count| !self.ahead(*count).is("(")).unwrap_or(0);
        self.ahead(first).is("SELECT") || (self.ahead(first).is("WITH") && self.is_name_ahead(first + 1))
    }

    pub(super) fn query(&mut self) -> Result<Query, SqlError> {
        let start = self.peek().span;
        let outer_names = self.named.len();
        if self.take("WITH") {
            self.with()?;
        }
        let mut query = self.unions()?;
        self.endings(&mut query)?;
        self.named.truncate(outer_names);
        if let Some(clause) = CLAUSES.iter().find(|clause| self.is_at(clause)) {
            return Err(SqlError::syntax(
                self.peek().span,
                format!("{clause} cannot stand here: the order is {}", CLAUSES.join(", ")),
            ));
        }
        if let Some(word) = ["UNION", "EXCEPT", "INTERSECT"].iter().find(|word| self.is_at(word)) {
            let detail = format!("{word} cannot follow ORDER BY or LIMIT: put the first query in parentheses");
            return Err(SqlError::syntax(self.peek().span, detail));
        }
        Query { span: self.since(start), ..query }.checked()
    }

    /// A query in parentheses.
    pub(super) fn inner_query(&mut self) -> Result<Arc<Query>, SqlError> {
        if self.queries == SQL_QUERY_DEPTH_MAX {
            return Err(too_deep(self.peek().span));
        }
        self.expect("(")?;
        self.queries += 1;
        let query = self.query()?;
        self.queries -= 1;
        self.expect(")").and(Ok(Arc::new(query)))
    }

    pub(super) fn select_item(&mut self) -> Result<SelectItem, SqlError> {
        let start = self.peek().span;
        if self.take("*") {
            return Ok(SelectItem::All { source: None, span: start });
        }
        self.skip_schema();
        if self.ahead(1).is(".") && self.ahead(2).is("*") {
            let source = Some(self.name()?);
            return self.expect(". *").and(Ok(SelectItem::All { source, span: self.since(start) }));
        }
        let value = self.expression()?;
        if self.take("-> *") {
            return Ok(SelectItem::Fields { value, prefix: self.after("AS", Self::name)? });
        }
        Ok(SelectItem::Value { value, alias: self.alias()? })
    }

    /// Notes the queries that follow `WITH`.
    fn with(&mut self) -> Result<(), SqlError> {
        if self.is_at("RECURSIVE") && self.is_name_ahead(1) {
            return Err(SqlError::unsupported(self.peek().span, "WITH RECURSIVE is", "write a join for each level"));
        }
        let first = self.named.len();
        while self.named.len() == first || self.take(",") {
            let name = self.name()?;
            if self.named[first..].iter().any(|named| named.name.text == name.text) {
                return Err(SqlError::syntax(name.span, format!("two queries are named {name}: rename one")));
            }
            if self.named.len() == SQL_SELECTS_MAX {
                return Err(SqlError::too_large(
                    name.span,
                    format!("WITH names at most {SQL_SELECTS_MAX} queries: store some"),
                ));
            }
            let columns = if self.is_at("(") { self.names_in_parentheses()? } else { Vec::new() };
            self.expect("AS")?;
            let query = self.inner_query()?;
            self.named.push(NamedQuery { name, columns, query });
        }
        Ok(())
    }

    /// `INTERSECT` holds its operands more tightly than `UNION` and `EXCEPT`.
    fn unions(&mut self) -> Result<Query, SqlError> {
        self.set_operations(&[("UNION", SetKind::Union), ("EXCEPT", SetKind::Except)], |parser| {
            parser.set_operations(&[("INTERSECT", SetKind::Intersect)], Self::operand_of_set)
        })
    }

    fn set_operations(
        &mut self,
        words: &[(&str, SetKind)],
        operand: fn(&mut Self) -> Result<Query, SqlError>,
    ) -> Result<Query, SqlError> {
        let start = self.peek().span;
        let mut query = operand(self)?;
        let mut last = None;
        while let Some((_, kind)) = words.iter().find(|(word, _)| self.is_at(word)) {
            let span = self.advance().span;
            let is_all = !self.take("DISTINCT") && self.take("ALL");
            let next = operand(self)?;
            let emit = next.emit;
            let earlier = match query.from.as_mut().map(|from| &mut from.input) {
                Some(SourceInput::Set(set)) if *kind == SetKind::Union && last == Some((*kind, is_all)) => {
                    std::mem::take(&mut set.operands)
                }
                _ => vec![Arc::new(query)],
            };
            let set = SetOperation { kind: *kind, is_all, span, operands: [earlier, vec![Arc::new(next)]].concat() };
            query = Query { emit, ..Query::all_of(Source::new(SourceInput::Set(set), self.since(start))) }.checked()?;
            last = Some((*kind, is_all));
        }
        Ok(query)
    }

    fn operand_of_set(&mut self) -> Result<Query, SqlError> {
        if self.is_at("VALUES") {
            return self.rows_of_values();
        }
        if !self.is_at("(") {
            return self.select();
        }
        let query = self.inner_query()?;
        // A second ORDER BY or LIMIT applies to the result of the first.
        let span = query.span;
        Ok(if query.has_ending() || !query.distinct_on.is_empty() {
            Query { emit: query.emit, ..Query::all_of(Source::new(SourceInput::Query(query), span)) }
        } else {
            Arc::unwrap_or_clone(query)
        })
    }

    /// `VALUES (1, 'a'), (2, 'b')` becomes `SELECT EXPLODE(ARRAY[1, 2]), EXPLODE(ARRAY['a', 'b'])`. A union would need
    /// a stage for each row.
    fn rows_of_values(&mut self) -> Result<Query, SqlError> {
        let start = self.advance().span;
        let rows = self.list(|parser| {
            parser.take("ROW");
            parser.values()
        })?;
        let mut columns = vec![Vec::new(); rows[0].0.len()];
        for (values, span) in rows {
            if values.len() != columns.len() {
                let detail =
                    format!("the row has {} values: expected {}, as in the first one", values.len(), columns.len());
                return Err(SqlError::syntax(span, detail));
            }
            columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
        }
        let span = self.since(start);
        let items = columns.into_iter().map(|values| {
            let array = Expr::new(ExprKind::Array(values), span);
            SelectItem::Value { value: Expr::call("EXPLODE", vec![array], span), alias: None }
        });
        Query { span, items: items.collect(), is_values: true, ..Query::default() }.checked()
    }

    /// Takes the `ALL` that is the opposite of `DISTINCT`. Before an operator, or alone, the word is a column.
    pub(super) fn take_all(&mut self) -> bool {
        let next = self.ahead(1);
        let begins_value = match next.kind {
            TokenKind::Symbol("*") => self.ahead(2).is("FROM") || self.ahead(2).is(","),
            TokenKind::Symbol(symbol) => matches!(symbol, "(" | "?"),
            TokenKind::Word if next.is("NOT") => {
                !["IN", "LIKE", "ILIKE", "BETWEEN"].iter().any(|word| self.ahead(2).is(word))
            }
            TokenKind::Word if ["ILIKE", "ISNULL", "NOTNULL"].iter().any(|word| next.is(word)) => false,
            TokenKind::Word => {
                let is_name = self.is_alias_ahead(1) || (self.is_name_ahead(1) && self.ahead(2).is("("));
                (is_name && !self.is_at("ALL AT TIME ZONE"))
                    || ["NULL", "TRUE", "FALSE", "CASE", "ARRAY"].iter().any(|word| next.is(word))
            }
            kind => matches!(kind, TokenKind::QuotedName | TokenKind::String | TokenKind::Number),
        };
        begins_value && self.take("ALL")
    }

    /// A `SELECT` up to its `EMIT`.
    fn select(&mut self) -> Result<Query, SqlError> {
        let start = self.peek().span;
        self.expect("SELECT")?;
        let distinct_on = if self.take("DISTINCT ON") { self.row_values()? } else { Vec::new() };
        let mut query = Query {
            is_distinct: distinct_on.is_empty() && !self.take_all() && self.take("DISTINCT"),
            distinct_on,
            items: self.short_list(Self::select_item)?,
            ..Query::default()
        };
        let endings = [";", ")", "UNION", "EXCEPT", "INTERSECT"];
        if self.take("FROM") {
            let (first, joins) = self.source_and_joins()?;
            (query.from, query.joins) = (Some(first), joins);
        } else if !self.is_at_end() && !endings.iter().chain(&CLAUSES[2..]).any(|ending| self.is_at(ending)) {
            return Err(self.unexpected("a comma or FROM"));
        }
        if !self.ahead(2).is("AS") {
            query.window = self.after("WINDOW", Self::window)?;
        }
        query.condition = self.after("WHERE", Self::expression)?;
        query.group_by = self.after("GROUP BY", Self::groups)?.unwrap_or_default();
        query.partition_by =
            self.after("PARTITION BY", |parser| parser.short_list(Self::expression))?.unwrap_or_default();
        query.having = self.after("HAVING", Self::expression)?;
        if self.ahead(2).is("AS") && self.take("WINDOW") {
            query.named_windows = self.short_list(Self::named_window)?;
        }
        query.qualify = self.after("QUALIFY", Self::expression)?;
        query.emit = self.after("EMIT", Self::emit)?;
        Query { span: self.since(start), ..query }.checked()
    }

    fn named_window(&mut self) -> Result<(Name, OverWindow), SqlError> {
        let name = self.name()?;
        self.expect("AS")?;
        Ok((name, self.over_window()?))
    }

    /// `EMIT` may stand before these clauses, or after them.
    fn endings(&mut self, query: &mut Query) -> Result<(), SqlError> {
        if query.emit.is_none() {
            query.emit = self.after("EMIT", Self::emit)?;
        }
        query.order_by = self.after("ORDER BY", Self::sort_items)?.unwrap_or_default();
        query.limit = self.after("LIMIT", Self::expression)?;
        query.offset = self.after("OFFSET", Self::row_count)?;
        if query.limit.is_none() {
            query.limit = self.after("LIMIT", Self::expression)?;
        }
        if query.limit.is_none() && (self.take("FETCH FIRST") || self.take("FETCH NEXT")) {
            query.limit = Some(self.row_count()?);
            self.expect("ONLY")?;
        }
        if query.emit.is_none() {
            query.emit = self.after("EMIT", Self::emit)?;
        }
        Ok(())
    }

    fn row_count(&mut self) -> Result<Expr, SqlError> {
        let count = self.expression()?;
        let _ = self.take("ROWS") || self.take("ROW");
        Ok(count)
    }

    fn emit(&mut self) -> Result<(EmitWord, Span), SqlError> {
        let span = self.peek().span;
        if self.take("ON WINDOW CLOSE") {
            return Ok((EmitWord::Final, self.since(span)));
        }
        Ok((self.choose(&[("CHANGES", EmitWord::Changes), ("FINAL", EmitWord::Final)])?, span))
    }
}

fn too_deep(span: Span) -> SqlError {
    SqlError::too_large(
        span,
        format!("queries are nested more than {SQL_QUERY_DEPTH_MAX} deep: store an inner one as a stream or table"),
    )
}
