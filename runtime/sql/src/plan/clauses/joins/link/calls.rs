//! Calls of modules in `ON`. A join calls none itself, so each call is a step of one side, or follows the join.

use super::{Link, Side};
use crate::error::SqlError;
use crate::plan::catalog::Column;
use crate::plan::clauses::joins::JoinClause;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::planner::Wish;
use crate::plan::relations::relation::Relation;
use crate::syntax::Expr;

impl Link {
    /// Builds a join like [`new`](Self::new). The key has module calls only if an operator needs them. Otherwise they
    /// follow the join, where they get fewer rows, and where the stored queries of older releases have them.
    pub(in crate::plan::clauses::joins) fn with_calls(
        clause: JoinClause,
        next: usize,
        sides: [Side; 2],
        later: &[Expr],
        wish: Wish,
        names: &Names<'_>,
    ) -> Result<Self, SqlError> {
        let plain = Self::new(clause.clone(), next, sides.clone(), later, wish, names);
        let has_calls = clause.conditions.iter().any(|condition| names.find_module_call(condition).is_some());
        if !has_calls || plain.as_ref().is_ok_and(|link| !link.is_once()) {
            return plain;
        }
        let sides = sides.map(|side| Side { may_call: true, ..side });
        Self::new(clause, next, sides, later, wish, names)
    }

    pub(in crate::plan::clauses::joins) fn has_call_in_key(&self, names: &Names<'_>) -> bool {
        self.pairs.iter().any(|pair| names.find_module_call(&pair.condition).is_some())
    }

    /// The [`relation`](Self::relation), with the steps for the calls that the join would have to make.
    pub(in crate::plan::clauses::joins) fn relation_with_calls(
        &self,
        [left, right]: [Relation; 2],
        wish: Wish,
        names: &mut Names<'_>,
    ) -> Result<Relation, SqlError> {
        let mut link = self.clone();
        let inputs = [link.call_before(0, left, names)?, link.call_before(1, right, names)?];
        // After an operator, `finish` applies the conditions.
        let mut later = Vec::new();
        if link.is_once() {
            later.extend(link.conditions.extract_if(.., |condition| names.find_module_call(condition).is_some()));
        }
        let rows = link.relation(inputs, wish);
        let Some(call) = later.iter().find_map(|condition| names.find_module_call(condition)) else { return Ok(rows) };
        if !self.is_inner() {
            let detail = "in ON of this outer join, a module gets the columns of only one side: call it for each side, or move \
                          the condition to WHERE";
            return Err(SqlError::invalid(call.span, detail));
        }
        let outputs = Outputs::of_columns(&rows.columns)?;
        Ok(Relation { shape: self.shape.clone(), ..rows.select(later, outputs, names)? })
    }

    /// Gives a side a column for each value of its own that calls a module, and lets the join use these columns.
    fn call_before(&mut self, side: usize, rows: Relation, names: &mut Names<'_>) -> Result<Relation, SqlError> {
        let sources = self.sides[side].sources;
        let conditions = if self.is_once() { &mut self.conditions[..] } else { &mut [] };
        let mut computed = Vec::new();
        for value in self.pairs.iter_mut().map(|pair| &mut pair.values[side]).chain(conditions) {
            // The largest such value has the `CASE` that guards its call.
            rewrite(value, &mut |expr, _| {
                let is_own = sources.has_columns_of(expr, names) || trees::columns(expr).is_empty();
                if !is_own || names.find_module_call(expr).is_none() {
                    return Ok(false);
                }
                let column = Column::new(&names.new_name("call"), names.type_of(expr)?);
                names.define(std::slice::from_ref(&column));
                let result = Expr::column(&column.name, expr.span);
                computed.push((column.name, std::mem::replace(expr, result)));
                Ok(true)
            })?;
        }
        if computed.is_empty() {
            return Ok(rows);
        }
        let mut outputs = Outputs::of_columns(&rows.columns)?;
        computed.into_iter().try_for_each(|(name, value)| outputs.push(name, value))?;
        rows.select(Vec::new(), outputs, names)
    }
}
