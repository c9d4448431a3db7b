//! The relations and the warnings of a join whose method is decided.

use levada_api::JoinKindWord;

use super::{Link, Method, Side};
use crate::error::SqlError;
use crate::once::{JoinKey, JoinResult, JoinTime, OnceJoin, PairRules};
use crate::plan::clauses::joins::columns_from;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::planner::{Mode, Wish};
use crate::plan::relations::relation::{ENDLESS_MS, Join, Operation, Relation};
use crate::plan::relations::shape::Kind;
use crate::syntax::{Expr, Name};

impl Link {
    /// Warns if it does not see the current rows where a user expects them, and if its state grows without an end.
    pub(in crate::plan::clauses::joins) fn warn(&self, names: &Names<'_>) {
        let alias = Name::exact(&names.sources[self.next].alias);
        if self.looks_up() && self.clause.source.as_of.is_none() && !self.sides.iter().any(Side::is_stream) {
            names.planner.warn(format!(
                "in the join with {alias}, each row gets the table's row of its own time, but the same query run once gets the current \
                 row: for the current rows, use CREATE TABLE, without a window and without GRACE PERIOD"
            ));
        }
        let kept = match self.clause.within_ms {
            Some((ENDLESS_MS, ENDLESS_MS)) => "both sides".to_owned(),
            Some((ENDLESS_MS, _)) => alias.to_string(),
            Some((_, ENDLESS_MS)) => "the other side".to_owned(),
            _ => return,
        };
        names.planner.warn(format!(
            "the join with {alias} keeps all rows of {kept} for ever, because no constant limits how far apart the times of two \
             partners are: write JOIN … WITHIN 1 HOUR ON …, or limit the times in both directions with an INTERVAL"
        ));
    }

    pub(in crate::plan::clauses::joins) fn relation(&self, mut inputs: [Relation; 2], wish: Wish) -> Relation {
        let is_swapped = match self.method {
            Method::Follows { is_swapped, .. } => is_swapped,
            Method::Once(key) => return self.once_relation(inputs, key),
            Method::Explodes => unreachable!("a function has no rows of its own"),
        };
        let order = if is_swapped { [1, 0] } else { [0, 1] };
        inputs.iter_mut().zip(&self.sides).for_each(|(input, side)| input.shape = side.shape.clone());
        if is_swapped {
            inputs.reverse();
        }
        let join = Join {
            span: self.clause.span,
            kind: if is_swapped && self.clause.kind == JoinKindWord::Right {
                JoinKindWord::Left
            } else {
                self.clause.kind
            },
            reads_table: order.map(|side| self.tables()[side]),
            on: order.map(|side| {
                self.sides[side]
                    .own_key
                    .is_none()
                    .then(|| self.pairs.iter().map(|pair| pair.values[side].clone()).collect())
            }),
            window_keys: order.map(|side| self.sides[side].own_key.clone().unwrap_or_default()),
            within_ms: self.clause.within_ms,
            grace_ms: self.clause.grace_ms,
            keeps_left_time: false,
        };
        let [left, right] = inputs;
        let joined = if join.reads_table[1] && !self.looks_up() {
            left.join_table(right, join, wish)
        } else {
            self.sides[0].with_new_time(left).join(self.sides[1].with_new_time(right), join)
        };
        Relation { shape: self.shape.clone(), ..joined }
    }

    /// The wanted columns of each earlier row, once with each of its elements.
    pub(in crate::plan::clauses::joins) fn explode(
        &self,
        rows: Relation,
        elements: &Outputs,
        wanted: &[&Name],
        names: &Names<'_>,
    ) -> Result<Relation, SqlError> {
        if rows.shape.kind == Kind::Table && names.planner.mode != Mode::Bounded {
            let detail = "a table that changes has one row for each key: run the query once, or read a stream";
            return Err(SqlError::invalid(self.clause.span, detail));
        }
        let mut outputs = columns_from(wanted, self.earlier(), names)?;
        elements.named.iter().try_for_each(|output| outputs.push(output.name.clone(), output.value.clone()))?;
        Ok(Relation { shape: self.shape.clone(), ..rows.select(Vec::new(), outputs, names)? })
    }

    fn once_relation(&self, [left, right]: [Relation; 2], key: JoinKey) -> Relation {
        let time = match self.tables() {
            [false, true] => JoinTime::Left,
            [true, false] => JoinTime::Right,
            _ => JoinTime::Later,
        };
        let join = OnceJoin {
            columns: [left.types(), right.types()],
            keys: self.pairs.iter().map(|pair| pair.values.clone()).collect(),
            conditions: self.conditions.clone(),
            result: JoinResult::Pairs(PairRules {
                kind: self.clause.kind,
                time,
                key,
                within_ms: self.clause.within_ms,
            }),
        };
        let mut joined = left.then(Operation::OnceJoin(Box::new(join)), right.columns.clone());
        joined.inputs.push(right);
        Relation { shape: self.shape.clone(), ..joined }
    }

    /// Returns the conditions that must follow the join. In an outer join, a partner that fails them becomes NULL
    /// instead.
    pub(in crate::plan::clauses::joins) fn finish(
        &self,
        rows: Relation,
        wanted: &[&Name],
        names: &Names<'_>,
    ) -> Result<(Relation, Vec<Expr>), SqlError> {
        if self.is_once() || self.conditions.is_empty() {
            return Ok((rows, Vec::new()));
        }
        let Some(side) = self.optional_side() else {
            return Ok((rows, self.conditions.clone()));
        };
        let mut outputs = Outputs::default();
        let is_partner = trees::all(self.conditions.clone()).expect("it has conditions");
        for output in columns_from(wanted, self.earlier().with(self.sides[1].sources), names)?.named {
            let is_optional = self.sides[side].sources.can_compute(&output.value, names);
            outputs.push(
                output.name,
                if is_optional { trees::only_if(is_partner.clone(), output.value) } else { output.value },
            )?;
        }
        Ok((Relation { shape: self.shape.clone(), ..rows.select(Vec::new(), outputs, names)? }, Vec::new()))
    }
}
