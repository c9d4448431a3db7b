//! The grammar of `UPDATE` and `DELETE`. Each becomes the query that selects its rows, so it takes any condition of a
//! query.

use super::StatementKind;
use crate::error::{Span, SqlError};
use crate::syntax::name::Name;
use crate::syntax::parser::Parser;
use crate::syntax::queries::Query;
use crate::syntax::sources::Source;
use crate::syntax::tree::{Expr, SelectItem};

const JOIN: (&str, &str) =
    ("a join in UPDATE or DELETE is", "write EXISTS (SELECT …) in WHERE, and (SELECT …) as a value of SET");
const LIMIT: (&str, &str) =
    ("ORDER BY or LIMIT in UPDATE or DELETE is", "write WHERE key IN (SELECT key FROM … ORDER BY … LIMIT …)");
/// What other products allow after the table, after the values, or after the condition.
const UNSUPPORTED: [(&str, (&str, &str)); 9] = [
    ("FROM", JOIN),
    ("USING", JOIN),
    ("JOIN", JOIN),
    ("INNER JOIN", JOIN),
    ("LEFT JOIN", JOIN),
    (",", JOIN),
    ("ORDER BY", LIMIT),
    ("LIMIT", LIMIT),
    ("RETURNING", ("RETURNING is", "add a SELECT after a semicolon, which sees the change")),
];

impl Parser<'_> {
    pub(super) fn update(&mut self) -> Result<StatementKind, SqlError> {
        let start = self.advance().span;
        let (name, source) = self.changed_table()?;
        self.expect("SET")?;
        let (columns, values): (Vec<_>, Vec<_>) = self.short_list(Self::assignment)?.into_iter().unzip();
        Ok(StatementKind::Update { name, columns, query: self.changed_rows(start, source, values)? })
    }

    pub(super) fn delete(&mut self) -> Result<StatementKind, SqlError> {
        let start = self.peek().span;
        self.expect("DELETE FROM")?;
        let (name, source) = self.changed_table()?;
        // Otherwise `DELETE FROM t old` would delete all rows.
        if let Some(alias) = &source.alias
            && !self.is_at("WHERE")
        {
            return Err(SqlError::syntax(alias.span, "expected WHERE, or the end of the statement to delete all rows"));
        }
        Ok(StatementKind::Delete { name, query: self.changed_rows(start, source, Vec::new())? })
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
            Some("SET takes a whole column, and no part of one: for a STRUCT, write c = STRUCT(x := 5, y := c->y)")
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
