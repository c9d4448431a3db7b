//! The queries in the expressions of a `SELECT`, and the columns of the outer query that such a query uses.
//! Not here: the joins that compute these queries (`clauses::select`).

use super::Names;
use crate::error::SqlError;
use crate::plan::catalog::Column;
use crate::plan::clauses::select::Select;
use crate::syntax::{Expr, ExprKind, Name, Subquery, SubqueryKind};
use crate::types::Type;

/// The start of the resolved name of a column of the outer query. Its number follows, and its text for errors.
const OUTER: &str = "outer column ";

/// A query in an expression.
pub(super) struct Inner<'a> {
    /// The subquery, or `None` once it has been joined.
    select: Option<Select<'a>>,
    outer_columns: Vec<Expr>,
    sql_type: Type,
    /// The subquery's columns. `EXISTS` has none.
    pub(super) columns: Vec<Column>,
}

impl<'a> Names<'a> {
    pub(in crate::plan) fn subquery_type(&self, subquery: &Subquery) -> Option<Type> {
        self.subqueries.get(&subquery.query.span.start).map(|inner| inner.sql_type.clone())
    }

    pub(in crate::plan) fn subquery_columns(&self, subquery: &Subquery) -> &[Column] {
        self.subqueries.get(&subquery.query.span.start).map_or(&[], |inner| &inner.columns)
    }

    /// Takes the `SELECT` of a subquery. Returns `None` if it was taken before.
    pub(in crate::plan) fn take_subquery(&mut self, subquery: &Subquery) -> Option<Select<'a>> {
        self.subqueries.get_mut(&subquery.query.span.start)?.select.take()
    }

    /// Resolves the query, and gives the expression the outer columns that the query uses.
    pub(super) fn add_subquery(&mut self, subquery: &mut Subquery) -> Result<(), SqlError> {
        let span = subquery.query.span;
        if !self.subqueries.contains_key(&span.start) {
            let outer = &self.sources[..self.visible];
            let select =
                self.planner.notes.within(outer, || Select::new(subquery.query.clone(), self.planner, Some(outer)))?;
            select.check_own_aggregates()?;
            let heading = select.heading()?;
            let expected = if subquery.kind == SubqueryKind::In { subquery.operands.len() } else { 1 };
            if subquery.kind != SubqueryKind::Exists
                && (heading.columns.len() != expected || !heading.spreads.is_empty())
            {
                let columns = if expected == 1 { "one column".to_owned() } else { format!("{expected} columns") };
                return Err(SqlError::invalid(
                    span,
                    format!("the query has a wrong number of columns for this place: select {columns}"),
                ));
            }
            let columns = if subquery.kind == SubqueryKind::Exists { Vec::new() } else { heading.columns };
            let sql_type =
                if subquery.kind == SubqueryKind::Value { columns[0].sql_type.clone() } else { Type::Boolean };
            let outer_columns = select.outer_columns().to_vec();
            self.subqueries.insert(span.start, Inner { select: Some(select), outer_columns, sql_type, columns });
        }
        subquery.operands.extend_from_slice(&self.subqueries[&span.start].outer_columns);
        Ok(())
    }

    /// Resolves a column of the outer query. Returns `None` if none of its sources has it.
    pub(super) fn outer_column(&mut self, source: Option<&Name>, name: &Name) -> Result<Option<Expr>, SqlError> {
        let mut found = None;
        for outer in self.outer.iter_mut().filter(|outer| source.is_none_or(|alias| alias.means(&outer.alias))) {
            let column =
                if source.is_some() || outer.is_open() { Some(outer.column(name)?) } else { outer.find(name)? };
            // A declared column wins over a field.
            if found.is_none() || outer.find(name)?.is_some() {
                found = column.map(|(exact, sql_type)| {
                    (sql_type, (outer.meaning_of(&exact, self.planner), outer.database_type_of(&exact)))
                });
            }
        }
        let Some((sql_type, meaning)) = found else {
            return self.planner.notes.check_not_far(source, name).and(Ok(None));
        };
        let written = Expr::new(ExprKind::Column { source: source.cloned(), name: name.clone() }, name.span);
        let known = self.outer_columns.iter().position(|known| known.to_string() == written.to_string());
        let index = known.unwrap_or(self.outer_columns.len());
        let resolved = format!("{OUTER}{index}: {written}");
        if known.is_none() {
            self.outer_columns.push(written);
            self.outer_meanings.push(meaning);
        }
        Ok(Some(self.own_column(&resolved, sql_type, name.span)))
    }
}

/// Returns the index of a resolved column among the outer columns that the query uses, if it is one of them.
pub(in crate::plan) fn outer_index(name: &Name) -> Option<usize> {
    name.text.strip_prefix(OUTER)?.split_once(':')?.0.parse().ok()
}
