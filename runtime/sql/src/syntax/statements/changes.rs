//! The grammar of `INSERT`, `UPDATE` and `DELETE`. A change of stored rows becomes the query that selects them, so it
//! takes any condition of a query.

use super::StatementKind;
use crate::error::{Span, SqlError};
use crate::syntax::name::Name;
use crate::syntax::parser::Parser;
use crate::syntax::queries::Query;
use crate::syntax::sources::Source;
use crate::syntax::tree::{Expr, ExprKind, SelectItem};

const JOIN: (&str, &str) =
    ("a join in UPDATE or DELETE is", "write EXISTS (SELECT …) in WHERE, and (SELECT …) as a value of SET");
const LIMIT: (&str, &str) =
    ("ORDER BY or LIMIT in UPDATE or DELETE is", "write WHERE key IN (SELECT key FROM … ORDER BY … LIMIT …)");
const CONSTRAINT: (&str, &str) = ("ON CONSTRAINT is", "name the key columns, as in ON CONFLICT (id)");
const AFTER_QUERY: (&str, &str) = (
    "ON CONFLICT or RETURNING after INSERT … SELECT is",
    "that statement starts a persistent query, so run the SELECT first, and pass its rows to INSERT … VALUES",
);
/// What other products allow after the table, after the values, or after the condition.
const UNSUPPORTED: [(&str, (&str, &str)); 8] = [
    ("FROM", JOIN),
    ("USING", JOIN),
    ("JOIN", JOIN),
    ("INNER JOIN", JOIN),
    ("LEFT JOIN", JOIN),
    (",", JOIN),
    ("ORDER BY", LIMIT),
    ("LIMIT", LIMIT),
];

impl Parser<'_> {
    pub(super) fn insert(&mut self) -> Result<StatementKind, SqlError> {
        self.expect("INSERT INTO")?;
        let name = self.object_name()?;
        if self.is_at("WITH") || self.is_at_query() {
            let properties = self.properties()?;
            let query = self.query()?.into();
            self.reject(&[("ON CONFLICT", AFTER_QUERY), ("RETURNING", AFTER_QUERY)])?;
            return Ok(StatementKind::InsertQuery { name, properties, query });
        }
        let alias = self.after("AS", Self::name)?;
        let columns = self.after("(", |parser| parser.in_parentheses(Self::name))?.unwrap_or_default();
        if self.is_at("SELECT") {
            let detail = "a query's columns are matched by name: remove the list, and name them with AS";
            return Err(SqlError::syntax(self.peek().span, detail));
        }
        if !self.take("VALUES") {
            return Err(self.none_of(&["VALUES", "SELECT"]));
        }
        let rows = self.list(Self::values)?;
        let start = self.peek().span;
        if !self.take("ON CONFLICT") {
            return Ok(StatementKind::InsertValues { name, alias, columns, rows });
        }
        self.reject(&[("ON CONSTRAINT", CONSTRAINT)])?;
        let key = if self.is_at("(") { self.names_in_parentheses()? } else { Vec::new() };
        let source = Source { alias, ..Source::stored(name.clone()) };
        let (assigned, query) = self.conflict_action(start, source)?;
        Ok(StatementKind::Upsert { name, columns, rows, key, assigned, query })
    }

    pub(super) fn update(&mut self) -> Result<StatementKind, SqlError> {
        let start = self.advance().span;
        let (name, source) = self.changed_table()?;
        let (columns, query) = self.updated_rows(start, source)?;
        Ok(StatementKind::Update { name, columns, query })
    }

    pub(super) fn delete(&mut self) -> Result<StatementKind, SqlError> {
        let start = self.peek().span;
        self.expect("DELETE FROM")?;
        let (name, source) = self.changed_table()?;
        // Otherwise `DELETE FROM t old` would delete all rows.
        if let Some(alias) = &source.alias
            && !self.is_at("WHERE")
            && !self.is_at("RETURNING")
        {
            return Err(SqlError::syntax(alias.span, "expected WHERE, or the end of the statement to delete all rows"));
        }
        Ok(StatementKind::Delete { name, query: self.changed_rows(start, source, Vec::new())? })
    }

    /// The `RETURNING` that may follow a statement of this kind.
    pub(super) fn returning(&mut self, kind: &StatementKind) -> Result<Option<Box<Query>>, SqlError> {
        let start = self.peek().span;
        let from = match kind {
            StatementKind::InsertValues { name, alias, .. } => {
                Some(Source { alias: alias.clone(), ..Source::stored(name.clone()) })
            }
            StatementKind::Upsert { query, .. }
            | StatementKind::Update { query, .. }
            | StatementKind::Delete { query, .. } => query.from.clone(),
            _ => return Ok(None),
        };
        let Some(items) = self.after("RETURNING", |parser| parser.short_list(Self::select_item))? else {
            return Ok(None);
        };
        let query = Query { span: self.since(start), items, from, ..Query::default() };
        query.check_limits().and(Ok(Some(query.into())))
    }

    /// `DO NOTHING` is an update whose condition no row meets.
    fn conflict_action(&mut self, start: Span, source: Source) -> Result<(Vec<Name>, Box<Query>), SqlError> {
        self.expect("DO")?;
        if self.choose(&[("NOTHING", false), ("UPDATE", true)])? {
            return self.updated_rows(start, source);
        }
        let span = self.since(start);
        let condition = Some(Expr::new(ExprKind::Boolean(false), span));
        Ok((Vec::new(), Query { span, from: Some(source), condition, ..Query::default() }.into()))
    }

    /// `SET` and its condition: the columns, and the query that selects their new values.
    fn updated_rows(&mut self, start: Span, source: Source) -> Result<(Vec<Name>, Box<Query>), SqlError> {
        self.expect("SET")?;
        let (columns, values) = self.short_list(Self::assignment)?.into_iter().unzip();
        Ok((columns, self.changed_rows(start, source, values)?))
    }

    fn changed_table(&mut self) -> Result<(Name, Source), SqlError> {
        let name = self.object_name()?;
        let alias = if self.is_at("SET") || self.is_at("RETURNING") { None } else { self.alias()? };
        self.reject(&UNSUPPORTED)?;
        Ok((name.clone(), Source { alias, ..Source::stored(name) }))
    }

    fn assignment(&mut self) -> Result<(Name, Expr), SqlError> {
        let name = self.name()?;
        let advice = if self.is_at("->") || self.is_at("[") {
            Some(
                "SET takes a whole column, and no part of one: for a STRUCT, write c = STRUCT(x := 5, y := c->y), and \
                 for JSON, write c = c || '{\"x\": 5}'",
            )
        } else {
            self.is_at(".").then_some("SET takes a whole column, without the name of its table: write column = value")
        };
        if let Some(detail) = advice {
            return Err(SqlError::syntax(name.span.to(self.peek().span), detail));
        }
        self.expect("=")?;
        // Without declared columns, it would be a missing field, and so NULL.
        self.reject(&[("DEFAULT", ("DEFAULT is", "write the value, or put the name of a column in double quotes"))])?;
        Ok((name, self.expression()?))
    }

    fn changed_rows(&mut self, start: Span, source: Source, values: Vec<Expr>) -> Result<Box<Query>, SqlError> {
        let condition = self.after("WHERE", Self::expression)?;
        self.reject(&UNSUPPORTED)?;
        let items = values.into_iter().map(|value| SelectItem::Value { value, alias: None }).collect();
        let query = Query { span: self.since(start), items, from: Some(source), condition, ..Query::default() };
        query.check_limits().and(Ok(query.into()))
    }
}
