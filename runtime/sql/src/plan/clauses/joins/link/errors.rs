//! Why a join cannot run, and what to write instead.

use super::{Cover, Link};
use crate::error::{Span, SqlError};
use crate::limits::SQL_JOIN_DELAY_MS_MAX;
use crate::plan::expressions::names::Names;
use crate::plan::planner::Mode;
use crate::syntax::JoinCondition;

impl Link {
    pub(super) fn condition_span(&self) -> Span {
        if let JoinCondition::On(condition) = &self.clause.condition { condition.span } else { self.clause.span }
    }

    pub(super) fn equality_error(&self) -> SqlError {
        let detail = if self.conditions.is_empty() {
            "in a query that continues, a CROSS JOIN needs an equality, also with one row: select a constant such as 1 AS one in both \
             sides, GROUP BY it in an aggregate, and join ON it; or run the query once"
        } else {
            "a query that continues needs an equality between both sides, without OR: write ON a.id = b.id, or run \
             it once"
        };
        SqlError::invalid(self.condition_span(), detail)
    }

    pub(super) fn key_error(&self, covers: &[Option<Cover>; 2], names: &Names<'_>) -> SqlError {
        let tables = self.tables();
        let [earlier, next] = &self.sides;
        let detail = if covers.iter().all(Option::is_none) {
            let shape = &(if tables[1] { next } else { earlier }).shape;
            let key = shape.key_text(names);
            let remedy = match key.is_empty() {
                true => "this one has no key columns, so group it by the values of ON".to_owned(),
                false if shape.key.iter().any(|part| part.values.is_empty()) => {
                    "select its key in the inner query and compare that, or group it by the values of ON".to_owned()
                }
                false => format!("compare {key} itself with a value of the other side"),
            };
            let detail =
                format!("in a query that continues, a table joins on its whole key: {remedy}, or run the query once");
            return SqlError::invalid(self.condition_span(), detail);
        } else if tables == [true, true] {
            "a join on a foreign key keeps only the rows that have that key: write JOIN, or LEFT JOIN with their table first, \
             or GROUP BY the foreign key in an inner query and join that"
        } else {
            "a join with a stream gives rows only for the stream's records: write JOIN, or LEFT JOIN with the stream first"
        };
        SqlError::invalid(self.clause.span, format!("{detail}, or run the query once"))
    }

    pub(super) fn check_times(&self, mode: Mode) -> Result<(), SqlError> {
        let clause = &self.clause;
        let tables = self.tables();
        let has_computed_table =
            (0..2).any(|side| tables[side] && !self.sides[side].has_versions) && mode != Mode::Bounded;
        let detail = match (tables.iter().filter(|is_table| !**is_table).count(), clause.within_ms, clause.grace_ms) {
            (0 | 1, Some(_), _) => "only a join of two streams has WITHIN: remove it",
            (0, _, Some(_)) => "a join of two tables has no GRACE PERIOD: remove it",
            (1, _, Some(_)) if self.sides.iter().any(|side| side.is_current) && mode != Mode::Bounded => {
                "a join with the current rows follows all their changes: remove GRACE PERIOD"
            }
            (1, _, Some(_)) if has_computed_table => {
                "a join with an inner query follows all its changes: remove GRACE PERIOD"
            }
            (1, _, Some(ms)) if ms > SQL_JOIN_DELAY_MS_MAX => {
                "the GRACE PERIOD is too long: with a table, it is at most 1 MINUTE"
            }
            _ => return Ok(()),
        };
        Err(SqlError::invalid(clause.span, detail))
    }
}
