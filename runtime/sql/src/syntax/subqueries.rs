//! The trees and the grammar of queries inside expressions, and of the lists in parentheses that `IN` and `=` compare.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use super::name::Name;
use super::parser::Parser;
use super::printer::List;
use super::queries::Query;
use super::tree::{Expr, ExprKind, Operator};
use crate::error::{Span, SqlError};
use crate::limits::SQL_TEXT_BYTES_MAX;

/// A query in an expression.
#[derive(Clone, Debug)]
pub struct Subquery {
    pub(crate) kind: SubqueryKind,
    /// The values before `IN` or `ANY`. The planner adds the outer columns that the query uses.
    pub(crate) operands: Vec<Expr>,
    pub(crate) query: Arc<Query>,
}

/// What an expression wants of its query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubqueryKind {
    /// A scalar subquery, which gives its only value.
    Value,
    Exists,
    In,
    /// Whether this comparison is true for one of its values. For `=`, the kind is [`In`](Self::In).
    Any(Operator),
}

impl Parser<'_> {
    /// Whether a query in parentheses comes next.
    pub(super) fn is_at_subquery(&self) -> bool {
        // `(with)` is a column.
        self.is_at("( SELECT") || (self.is_at("( WITH") && self.is_name_ahead(2)) || self.is_at_enclosed_set()
    }

    /// Tells `((SELECT 1) UNION …)` from `((SELECT 1) + 1)`.
    fn is_at_enclosed_set(&self) -> bool {
        self.is_at("( (") && self.is_at_query() && self.is_operand_of_set(1)
    }

    /// Whether a set operation follows the parentheses that open `count` tokens ahead.
    fn is_operand_of_set(&self, count: usize) -> bool {
        let next = self.ahead(self.closing_ahead(count) + 1);
        ["UNION", "EXCEPT", "INTERSECT"].iter().any(|word| next.is(word))
    }

    /// `(SELECT …)` or `EXISTS (SELECT …)`.
    pub(super) fn subquery(&mut self) -> Result<ExprKind, SqlError> {
        let kind = if self.take("EXISTS") { SubqueryKind::Exists } else { SubqueryKind::Value };
        Ok(ExprKind::Query(Box::new(Subquery { kind, operands: Vec::new(), query: self.inner_query()? })))
    }

    /// What follows `IN`, if that is a query.
    pub(super) fn in_query(&mut self, operands: Vec<Expr>, is_negated: bool) -> Result<ExprKind, SqlError> {
        let start = operands[0].span;
        let kind = ExprKind::Query(Box::new(Subquery { kind: SubqueryKind::In, operands, query: self.inner_query()? }));
        self.negated_if(is_negated, kind, start)
    }

    /// Whether `ANY`, `SOME` or `ALL` comes next, with a query. The words are not reserved.
    pub(super) fn is_at_quantifier(&self) -> bool {
        let has_query = self.ahead(2).is("SELECT")
            || (self.ahead(2).is("WITH") && self.is_name_ahead(3))
            || (self.ahead(2).is("(") && self.is_operand_of_set(2));
        ["ANY (", "SOME (", "ALL ("].iter().any(|start| self.is_at(start)) && has_query
    }

    /// What follows a comparison, if that is a quantifier. All values pass a test if not any one passes the opposite
    /// test. That holds for NULL too.
    pub(super) fn quantified(&mut self, operands: Vec<Expr>, operator: Operator) -> Result<ExprKind, SqlError> {
        let word = self.advance();
        let is_all = word.is("ALL");
        let Some(opposite) = operator.opposite() else {
            let detail = format!("{} needs a comparison: write =, <>, <, <=, > or >= before it", word.text);
            return Err(SqlError::syntax(word.span, detail));
        };
        let kind = match if is_all { opposite } else { operator } {
            Operator::Equal => return self.in_query(operands, is_all),
            _ if operands.len() > 1 => {
                let detail = "a list in parentheses can have only = ANY and <> ALL: write the others with EXISTS";
                return Err(SqlError::syntax(word.span, detail));
            }
            other => SubqueryKind::Any(other),
        };
        let start = operands[0].span;
        let test = ExprKind::Query(Box::new(Subquery { kind, operands, query: self.inner_query()? }));
        self.negated_if(is_all, test, start)
    }

    /// What follows the first comma of `(a, b)`. A comparison becomes one of each value. Alone, the list is a `STRUCT`.
    pub(super) fn row(&mut self, first: Expr) -> Result<Expr, SqlError> {
        let start = first.span;
        let values = [vec![first], self.in_parentheses(Self::expression)?].concat();
        let is_negated = self.is_at("NOT IN") || self.is_at("<>") || self.is_at("!=");
        let is_list = self.take("IN") || self.take("NOT IN");
        let rows = if is_list && self.is_at_subquery() {
            let kind = self.in_query(values, is_negated)?;
            return self.node(kind, start);
        } else if is_list {
            self.expect("(")?;
            let rows = self.list(Self::row_values)?;
            self.close(")").and(Ok(rows))?
        } else if self.take("=") || self.take("<>") || self.take("!=") {
            if self.is_at_quantifier() {
                let kind = self.quantified(values, if is_negated { Operator::NotEqual } else { Operator::Equal })?;
                return self.node(kind, start);
            }
            vec![self.row_values()?]
        } else {
            let names = (0..).map(|index| Name::exact(&format!("col_{index}")));
            return self.node(ExprKind::Struct(names.zip(values).collect()), start);
        };
        let span = self.since(start);
        let tests = equal_rows(&values, rows, span)?;
        // Each test has two levels.
        self.depth += 2;
        let kind = match <[Expr; 1]>::try_from(tests) {
            Ok([only]) => only.kind,
            Err(tests) => ExprKind::Or(tests),
        };
        let kind = self.negated_if(is_negated, kind, start)?;
        self.node(kind, start)
    }

    pub(super) fn row_values(&mut self) -> Result<Vec<Expr>, SqlError> {
        self.expect("(")?;
        self.in_parentheses(Self::expression)
    }

    fn negated_if(&mut self, is_negated: bool, kind: ExprKind, start: Span) -> Result<ExprKind, SqlError> {
        Ok(if is_negated { ExprKind::Not(self.node(kind, start)?.into()) } else { kind })
    }
}

/// Builds, for each row, the condition that it has these values.
fn equal_rows(values: &[Expr], rows: Vec<Vec<Expr>>, span: Span) -> Result<Vec<Expr>, SqlError> {
    if List(values).to_string().len() * rows.len() > SQL_TEXT_BYTES_MAX {
        return Err(SqlError::too_large(
            span,
            "the list after IN is too long: store its rows in a table, and join that",
        ));
    }
    let tests = rows.into_iter().map(|row| {
        if row.len() != values.len() {
            let detail = format!("the row has {} values: expected {}", row.len(), values.len());
            return Err(SqlError::syntax(row[0].span, detail));
        }
        let pairs = values.iter().zip(row).map(|(left, right)| {
            right.wrapped_in(|right| ExprKind::Binary {
                operator: Operator::Equal,
                left: left.clone().into(),
                right: right.into(),
            })
        });
        Ok(Expr::new(ExprKind::And(pairs.collect()), span))
    });
    tests.collect()
}

/// No document has a query in an expression. The text only tells two queries of one statement apart, by their places.
impl Display for Subquery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "(SELECT at {} of {})", self.query.span.start, List(&self.operands))
    }
}
