//! Rejects the query of a ticket that would work on the rows of other customers before it excludes them.

use super::{Selection, Strength};
use crate::error::{Span, SqlError};
use crate::once::JoinResult;
use crate::plan::expressions::trees;
use crate::plan::planner::Mode;
use crate::plan::relations::relation::{Operation, Relation, keeps_unmatched};
use crate::syntax::{Expr, Name, SelectItem, parse_expression};

const TOO_LATE: &str = "the query works on the rows of all customers before it tests this value, so the bearer of the ticket \
    could learn about them: select the rows with `column = ?` or `(buyer = ? OR seller = ?)` in the WHERE of their source, \
    joined by AND,";
const OR_STORE: &str = "or store the result with CREATE … AS SELECT and select from that";

impl Selection<'_> {
    pub(super) fn check(&self, result: &Relation) -> Result<(), SqlError> {
        let strongest = self.strongest();
        let mut late = None;
        if !(strongest.is_equality && strongest.has_ticket_value) {
            late = self.values.of_ticket.iter().find(|(index, _)| !self.tested.contains(index)).map(|(_, span)| *span);
        }
        if !strongest.is_equality {
            late = late.or_else(|| result.inputs_first().into_iter().find_map(|rows| self.find_equality(rows)));
        }
        match late {
            Some(span) => Err(SqlError::invalid(span, format!("{TOO_LATE}{} {OR_STORE}", self.or_by_membership()))),
            None => self.check_sources(result, strongest),
        }
    }

    /// The remedy that only a bounded query has.
    fn or_by_membership(&self) -> &'static str {
        match self.planner.mode {
            Mode::Bounded => {
                " or by an equality with selected rows, as in `room IN (SELECT room FROM members WHERE member = ?)`,"
            }
            Mode::Push | Mode::Persistent => "",
        }
    }

    pub(super) fn strongest(&self) -> Strength {
        self.strengths.iter().copied().max().unwrap_or_default()
    }

    /// The place of a condition of this relation that may select a customer.
    fn find_equality(&self, rows: &Relation) -> Option<Span> {
        let conditions = match &rows.operation {
            Operation::Filter(conditions) => conditions,
            Operation::OnceJoin(join) => &join.conditions,
            Operation::Aggregate(aggregate) => {
                let having = parse_expression(aggregate.calls.having.as_deref()?).ok()?;
                let mut terms = trees::conjuncts(having);
                // The other terms test the results of calls.
                terms.retain(|term| rows.inputs[0].has_columns_of(term));
                // Only the text of `HAVING` is left, so the error gets the place of the query.
                return terms.iter().find_map(|term| self.values.find_equality(term)).map(|_| Span::default());
            }
            _ => return None,
        };
        conditions.iter().find_map(|term| self.values.find_equality(term)).map(|equality| equality.span)
    }

    /// Each source needs a selector like the strongest one, unless the selected rows only look it up.
    pub(super) fn check_sources(&self, rows: &Relation, needed: Strength) -> Result<(), SqlError> {
        if let Operation::Scan(scan) = &rows.operation
            && let Some(index) = scan.read.source.filter(|index| self.strengths[*index] < needed)
        {
            let source = &self.sources[index];
            let value = if needed.has_ticket_value { "?" } else { "value" };
            let by_join = self.or_by_membership();
            let detail = format!(
                "the query reads the rows of all customers in {}, so the bearer of the ticket could learn about them: \
                 select its rows with `column = {value}` too, if need be in an inner query,{by_join} {OR_STORE}",
                Name::exact(&source.name)
            );
            return Err(SqlError::invalid(source.span, detail));
        }
        match (0..rows.inputs.len()).find(|side| self.looks_up(rows, *side, needed)) {
            Some(side) => self.check_sources(&rows.inputs[1 - side], needed),
            None => rows.inputs.iter().try_for_each(|input| self.check_sources(input, needed)),
        }
    }

    /// Whether a side of a join is a table that all customers have in common, and of which the other side only finds
    /// some rows.
    pub(super) fn looks_up(&self, rows: &Relation, side: usize, needed: Strength) -> bool {
        let finds_rows = match &rows.operation {
            // Two topics have no common order. So a row that moves to another customer would get that customer's new
            // partners for a moment, unless it names its partner itself.
            Operation::Join(join) => {
                let is_named = join.on[1 - side].is_some() || self.planner.mode == Mode::Bounded;
                join.on[side].is_none() && is_named && !keeps_unmatched(join.kind, side)
            }
            Operation::OnceJoin(join) => {
                let has_keys = !join.keys.is_empty();
                let is_found = match &join.result {
                    JoinResult::Pairs(rules) => has_keys && !keeps_unmatched(rules.kind, side),
                    JoinResult::Exists { .. } => side == 1 && (has_keys || join.conditions.is_empty()),
                    JoinResult::Aggregates { .. } => side == 1 && has_keys,
                };
                is_found && !join.keys.iter().any(|pair| self.values.has_page_value(&pair[side]))
            }
            _ => false,
        };
        finds_rows && self.is_common_table(&rows.inputs[side], needed)
    }

    /// Whether the rows are those of a table whose topic the query selects nowhere, and meet no value of the page.
    fn is_common_table(&self, rows: &Relation, needed: Strength) -> bool {
        let values: Vec<&Expr> = match &rows.operation {
            Operation::Scan(scan) => {
                let mut sources = self.sources.iter().zip(&self.strengths);
                return scan.read.is_table
                    && sources.all(|(source, own)| source.topic != scan.read.topic || *own < needed);
            }
            Operation::Filter(conditions) => conditions.iter().collect(),
            Operation::Project(items) => items.iter().filter_map(SelectItem::value).collect(),
            _ => return false,
        };
        !values.iter().any(|value| self.values.has_page_value(value)) && self.is_common_table(&rows.inputs[0], needed)
    }
}
