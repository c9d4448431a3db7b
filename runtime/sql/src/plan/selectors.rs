//! The conditions in the query of a ticket, whose holder must learn nothing of the rows that they exclude.
//!
//! Each source tests the ticket's terms before anything else reads its rows, and one of them first: its *selector*. So a row that the
//! selector excludes causes no warning and no error, and no value of the page meets a row that the ticket excludes. Not here: the
//! queries for which that is not enough (`check`).

mod check;

use std::cmp::Reverse;

use levada_api::JoinKindWord;

use super::equalities::{is_plain_equality, named_item};
use super::planner::Mode;
use super::relation::{Operation, Relation};
use super::trees::{self, rewrite};
use super::types::QuerySource;
use crate::error::{Span, SqlError};
use crate::once::JoinResult;
use crate::syntax::{Expr, ExprKind, Operator, Query, SelectItem};

/// The places of the `?` in the query of a ticket. The value of each keeps its place in the plan.
pub(super) struct TicketValues {
    of_ticket: Vec<Span>,
    of_page: Vec<Span>,
}

/// How likely a term of the ticket is the one that selects the rows of one customer.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Strength {
    is_equality: bool,
    has_ticket_value: bool,
}

/// What the sources of a query test first.
struct Selection<'a> {
    values: &'a TicketValues,
    sources: &'a [QuerySource],
    mode: Mode,
    /// That of each source's selector.
    strengths: Vec<Strength>,
    /// The places of all parts of the terms that a source tests, and that could be its selector.
    tested: Vec<Span>,
}

impl TicketValues {
    pub(super) fn new(query: &Query, page_params: &[usize]) -> Self {
        let mut values = Self { of_ticket: Vec::new(), of_page: Vec::new() };
        for part in query.all_queries().into_iter().flat_map(Query::expressions).flat_map(Expr::parts) {
            match part.kind {
                ExprKind::Parameter(index) if page_params.contains(&index) => values.of_page.push(part.span),
                ExprKind::Parameter(_) => values.of_ticket.push(part.span),
                _ => (),
            }
        }
        values
    }

    /// The same rows from a tree whose sources test the ticket's terms first.
    pub(super) fn select_first(
        &self,
        result: Relation,
        sources: &[QuerySource],
        mode: Mode,
    ) -> Result<Relation, SqlError> {
        let strengths = vec![Strength::default(); sources.len()];
        let mut selection = Selection { values: self, sources, mode, strengths, tested: Vec::new() };
        let result = selection.copy_to_sources(result, Vec::new());
        selection.check(&result).and(Ok(result))
    }

    pub(super) fn has_page_value(&self, expr: &Expr) -> bool {
        has_part_at(expr, &self.of_page)
    }

    /// None if a term cannot be a selector. A bad value in a second column would count also for a row that the first one excludes.
    fn strength_of(&self, term: &Expr) -> Option<Strength> {
        let columns = trees::columns(term);
        let has_one_column = columns.first().is_some_and(|first| columns.iter().all(|it| it.text == first.text));
        let is_choice = matches!(&term.kind, ExprKind::Or(terms) if terms.iter().all(is_plain_equality));
        if self.has_page_value(term) || !(has_one_column || is_choice) {
            return None;
        }
        let is_equality = self.find_equality(term).is_some();
        Some(Strength { is_equality, has_ticket_value: has_part_at(term, &self.of_ticket) })
    }

    /// The first `=`, `IN` or `LIKE` in a term that compares a row with values which the page does not choose.
    fn find_equality<'e>(&self, term: &'e Expr) -> Option<&'e Expr> {
        term.parts().into_iter().find(|part| {
            let is_equality = matches!(
                part.kind,
                ExprKind::Binary { operator: Operator::Equal | Operator::IsNotDistinctFrom, .. }
                    | ExprKind::In { is_negated: false, .. }
                    | ExprKind::Like { is_negated: false, .. }
            );
            let operands = part.children();
            let of_rows = operands.iter().filter(|operand| !trees::columns(operand).is_empty()).count();
            is_equality && (1..operands.len()).contains(&of_rows) && !self.has_page_value(part)
        })
    }
}

impl Selection<'_> {
    /// `terms` are tested on these rows later. They also stay in that place.
    fn copy_to_sources(&mut self, mut rows: Relation, mut terms: Vec<Expr>) -> Relation {
        match &mut rows.operation {
            Operation::Scan(scan) => {
                let source = scan.read.source.expect("a scan is for one source");
                return self.filter_source(rows, source, terms);
            }
            Operation::Filter(conditions) if matches!(rows.inputs[0].operation, Operation::Scan(_)) => {
                terms.append(conditions);
                return self.copy_to_sources(rows.inputs.remove(0), terms);
            }
            Operation::Filter(conditions) if conditions.iter().any(|it| self.values.has_page_value(it)) => {
                // The ticket's terms become an earlier step. An equality of the page is copied, because it can route the query.
                let of_ticket = conditions.extract_if(.., |it| !self.values.has_page_value(it)).collect();
                terms.extend(conditions.iter().filter(|it| is_plain_equality(it)).cloned());
                rows.inputs = vec![rows.inputs.remove(0).filter(of_ticket)];
            }
            Operation::Filter(conditions) => terms.extend_from_slice(conditions),
            Operation::Project(items) => terms.retain_mut(|term| rename_to_input(term, items)),
            _ => (),
        }
        let of_inputs: Vec<_> = (0..rows.inputs.len()).map(|input| self.terms_of_input(&rows, input, &terms)).collect();
        let inputs = std::mem::take(&mut rows.inputs).into_iter().zip(of_inputs);
        rows.inputs = inputs.map(|(input, terms)| self.copy_to_sources(input, terms)).collect();
        rows
    }

    /// The terms on some rows that one of their inputs can test, without another result.
    fn terms_of_input(&self, rows: &Relation, index: usize, terms: &[Expr]) -> Vec<Expr> {
        let looks_up = matches!(&rows.operation, Operation::Join(join) if join.reads_table == [false, true]);
        let kind = match &rows.operation {
            Operation::Filter(_) | Operation::Project(_) | Operation::Call(_) | Operation::Union { .. } => {
                return terms.to_vec();
            }
            // An early record of the stream gets the first row of its key, which would be another row after a filter.
            Operation::Join(_) if looks_up && index == 1 => return Vec::new(),
            Operation::Join(join) => join.kind,
            Operation::OnceJoin(join) if let JoinResult::Pairs(rules) = &join.result => rules.kind,
            Operation::OnceJoin(_) if index == 0 => JoinKindWord::Left,
            _ => return Vec::new(),
        };
        let input = &rows.inputs[index];
        let own = terms.iter().filter(|term| {
            // The join puts NULL in the place of a row that is dropped, which only an equality is sure to reject.
            let is_exact = !keeps_unmatched(kind, 1 - index) || is_plain_equality(term);
            input.has_columns_of(term) && is_exact && (!self.values.has_page_value(term) || looks_up)
        });
        own.cloned().collect()
    }

    /// Each filter is a step, and a step reads a column only for the rows that have passed the earlier steps.
    fn filter_source(&mut self, scan: Relation, source: usize, terms: Vec<Expr>) -> Relation {
        let values = self.values;
        let (mut of_page, mut of_ticket): (Vec<_>, Vec<_>) =
            terms.into_iter().partition(|it| values.has_page_value(it));
        of_page.sort_by_key(|term| !is_plain_equality(term));
        of_ticket.sort_by_cached_key(|term| Reverse((values.strength_of(term), is_plain_equality(term))));
        let candidates = of_ticket.iter().filter(|term| values.strength_of(term).is_some());
        self.tested.extend(candidates.flat_map(Expr::parts).map(|part| part.span));
        self.strengths[source] = of_ticket.first().and_then(|term| values.strength_of(term)).unwrap_or_default();
        let later = of_ticket.split_off(of_ticket.len().min(1));
        scan.filter(of_ticket).filter(later).filter(of_page)
    }
}

impl Relation {
    fn has_columns_of(&self, term: &Expr) -> bool {
        trees::columns(term).iter().all(|name| self.columns.iter().any(|column| column.name == name.text))
    }
}

/// Whether the rows of a join's side stay without a partner.
pub(super) fn keeps_unmatched(kind: JoinKindWord, side: usize) -> bool {
    matches!((kind, side), (JoinKindWord::Full, _) | (JoinKindWord::Left, 0) | (JoinKindWord::Right, 1))
}

fn has_part_at(expr: &Expr, places: &[Span]) -> bool {
    expr.parts().iter().any(|part| places.contains(&part.span))
}

/// Gives the columns of a term the names that they have before a select list. Returns false unless the list passes them unchanged.
fn rename_to_input(term: &mut Expr, items: &[SelectItem]) -> bool {
    let mut are_passed = true;
    let renamed = rewrite(term, &mut |expr, _| {
        let Some(name) = expr.as_column() else { return Ok(false) };
        match named_item(items, name).filter(|value| value.as_column().is_some()) {
            Some(column) => expr.kind = column.kind.clone(),
            None => are_passed = false,
        }
        Ok(true)
    });
    renamed.is_ok() && are_passed
}
