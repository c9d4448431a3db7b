//! The conditions in the query of a ticket, whose bearer must learn nothing of the rows that they exclude.
//!
//! Each source tests the ticket's terms before anything else reads its rows, and one of them first: its *selector*. So
//! a row that the selector excludes causes no warning and no error, and no value of the page meets a row that the
//! ticket excludes. Not here: the queries for which that is not enough (`check`), and the selectors that follow from a
//! join with the bearer's rows (`partners`).

mod check;
mod partners;

use std::cmp::Reverse;

use levada_api::JoinKindWord;

use self::partners::{Derived, Partners};
use crate::error::{Span, SqlError};
use crate::once::JoinResult;
use crate::plan::catalog::Column;
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::planner::Planner;
use crate::plan::reads::equalities::{is_plain_equality, named_item};
use crate::plan::relations::relation::{Operation, Relation, keeps_unmatched};
use crate::plan::types::QuerySource;
use crate::syntax::{Expr, ExprKind, Operator, Provenance, Query, SelectItem};
use crate::types::Type;

/// The `?` in the query of a ticket, by their indexes. In the plan, each value [knows its `?`](Expr::parameter).
pub(in crate::plan) struct TicketValues {
    /// Each with its place in the text, for an error.
    of_ticket: Vec<(usize, Span)>,
    of_page: Vec<usize>,
}

/// A tree whose sources test the ticket's terms first.
pub(in crate::plan) struct Selected {
    pub(in crate::plan) rows: Relation,
    /// The rows that must be computed before it, in this order. Each has one column, with the values of a selector.
    pub(in crate::plan) lists: Vec<Relation>,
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
    planner: &'a Planner<'a>,
    /// The selectors that earlier passes have found for the sides of joins.
    derived: &'a [Derived],
    /// For each join, its sides whose rows count only with a partner.
    partners: Vec<Partners>,
    /// The strength of each source's selector.
    strengths: Vec<Strength>,
    /// The indexes of the `?` in the terms that a source tests, and that could be its selector.
    tested: Vec<usize>,
}

impl TicketValues {
    pub(in crate::plan) fn new(query: &Query, page_params: &[usize]) -> Self {
        let mut values = Self { of_ticket: Vec::new(), of_page: Vec::new() };
        for part in query.all_queries().into_iter().flat_map(Query::expressions).flat_map(Expr::parts) {
            match part.kind {
                ExprKind::Parameter(index) if page_params.contains(&index) => values.of_page.push(index),
                ExprKind::Parameter(index) => values.of_ticket.push((index, part.span)),
                _ => (),
            }
        }
        values
    }

    /// Rewrites `result` so that each source tests the ticket's terms first.
    pub(in crate::plan) fn select_first(&self, result: &Relation, planner: &Planner<'_>) -> Result<Selected, SqlError> {
        let sources = planner.sources.borrow().clone();
        let mut derived = Vec::new();
        let mut lists = Vec::new();
        loop {
            let mut selection = Selection {
                values: self,
                sources: &sources,
                planner,
                derived: &derived,
                partners: Vec::new(),
                strengths: vec![Strength::default(); sources.len()],
                tested: Vec::new(),
            };
            let rows = selection.copy_to_sources(result.clone(), Vec::new());
            let Err(error) = selection.check(&rows) else { return Ok(Selected { rows, lists }) };
            if !planner.derives_selectors {
                return Err(error);
            }
            let next = selection.derive(&rows, &mut lists)?.ok_or(error)?;
            derived.push(next);
        }
    }

    /// Whether a term on the rows of one table may select those of a customer. Without a `?` of the ticket, a literal
    /// names it.
    pub(in crate::plan) fn selects(&self, term: &Expr) -> bool {
        if self.of_ticket.is_empty() {
            return self.strength_of(term).is_some_and(|strength| strength.is_equality);
        }
        self.has_ticket_value(term) && !trees::columns(term).is_empty()
    }

    pub(in crate::plan) fn has_page_value(&self, expr: &Expr) -> bool {
        parameters_in(expr).any(|index| self.of_page.contains(&index))
    }

    fn has_ticket_value(&self, expr: &Expr) -> bool {
        parameters_in(expr).any(|index| self.of_ticket.iter().any(|(own, _)| *own == index))
    }

    /// Returns a term's strength, or `None` if it cannot be a selector. A bad value in a second column would also count
    /// for a row that the first one excludes.
    fn strength_of(&self, term: &Expr) -> Option<Strength> {
        let columns = trees::columns(term);
        let has_one_column =
            columns.first().is_some_and(|first| columns.iter().all(|column| column.text == first.text));
        let is_choice = matches!(&term.kind, ExprKind::Or(terms) if terms.iter().all(is_plain_equality));
        if self.has_page_value(term) || !(has_one_column || is_choice) {
            return None;
        }
        let is_equality = self.find_equality(term).is_some();
        Some(Strength { is_equality, has_ticket_value: self.has_ticket_value(term) })
    }

    /// The selector that follows from an `OR` of several `AND`, such as a conversation: `sender = ? OR recipient = ?`
    /// from `(sender = ? AND recipient = 'bo') OR (sender = 'bo' AND recipient = ?)`, and from `? IN (sender,
    /// recipient)`.
    fn implied_selector(&self, term: &Expr) -> Option<Expr> {
        let branches = match &term.kind {
            ExprKind::Or(branches) => branches.clone(),
            ExprKind::In { value, list, is_negated: false } if trees::is_constant(value) => {
                list.iter().map(|column| trees::equal(column.clone(), (**value).clone())).collect()
            }
            _ => return None,
        };
        if self.strength_of(term).is_some() {
            return None;
        }
        let mut equalities = Vec::<Expr>::new();
        for branch in branches {
            let mut own = trees::conjuncts(branch);
            own.retain(|part| is_plain_equality(part) && !self.has_page_value(part));
            // The value that the first branch names is probably the customer in the others too.
            let customer = equalities.first().map(constants_of);
            let best = own
                .into_iter()
                .min_by_key(|part| (!self.has_ticket_value(part), customer.as_ref() != Some(&constants_of(part))));
            equalities.push(best?);
        }
        Some(Expr::new(ExprKind::Or(equalities), Span::default()).with(Provenance::ImpliedSelector))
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
        if let Operation::Filter(conditions) = &rows.operation {
            terms.extend(conditions.iter().filter_map(|term| self.values.implied_selector(term)));
        }
        match &mut rows.operation {
            Operation::Scan(scan) => {
                let source = scan.read.source.expect("a scan is for one source");
                return self.filter_source(rows, source, terms);
            }
            Operation::Filter(conditions) if matches!(rows.inputs[0].operation, Operation::Scan(_)) => {
                terms.append(conditions);
                return self.copy_to_sources(rows.inputs.remove(0), terms);
            }
            Operation::Filter(conditions) if conditions.iter().any(|term| self.values.has_page_value(term)) => {
                // The ticket's terms become an earlier step. An equality of the page is copied, because it can route
                // the query.
                let of_ticket = conditions.extract_if(.., |term| !self.values.has_page_value(term)).collect();
                terms.extend(conditions.iter().filter(|term| is_plain_equality(term)).cloned());
                rows.inputs = vec![rows.inputs.remove(0).filter(of_ticket)];
            }
            Operation::Filter(conditions) => terms.extend_from_slice(conditions),
            Operation::Project(items) => terms.retain_mut(|term| rename_to_input(term, items)),
            Operation::Aggregate(aggregate) if aggregate.window.is_none() && self.takes_terms(&rows.inputs[0]) => {
                // An item that is a plain column is a key of the groups. Two texts of JSON can be one group.
                terms.retain_mut(|term| {
                    !self.values.has_page_value(term)
                        && !has_json(term, &rows.columns)
                        && rename_to_input(term, &aggregate.items)
                });
                let Relation { operation: Operation::Project(_), inputs, .. } = &mut rows.inputs[0] else {
                    return self.copy_to_inputs(rows, &[]);
                };
                let input = inputs.remove(0);
                terms.retain(|term| input.has_columns_of(term) && !matches!(input.operation, Operation::Call(_)));
                inputs.push(self.copy_to_sources(input, terms));
                return rows;
            }
            _ => (),
        }
        self.copy_to_inputs(rows, &terms)
    }

    fn copy_to_inputs(&mut self, mut rows: Relation, terms: &[Expr]) -> Relation {
        let partners = Partners::of_join(&rows, terms);
        let mut of_inputs: Vec<_> =
            (0..rows.inputs.len()).map(|input| self.terms_of_input(&rows, input, terms)).collect();
        if self.planner.derives_selectors
            && let Some(of_inner) = of_inputs.get_mut(1)
        {
            of_inner.extend(self.tested_members(&rows));
        }
        for derived in self.derived.iter().filter(|derived| derived.id.is_in(&rows)) {
            of_inputs[derived.id.side].extend_from_slice(&derived.terms);
        }
        let inputs = std::mem::take(&mut rows.inputs).into_iter().zip(of_inputs);
        rows.inputs = inputs.map(|(input, terms)| self.copy_to_sources(input, terms)).collect();
        self.narrow_by_page(&mut rows, &partners, terms);
        self.partners.extend(partners);
        rows
    }

    /// Whether the input of groups or partitions gets the terms on their key. These must not take the place of its own
    /// selector.
    fn takes_terms(&self, input: &Relation) -> bool {
        self.planner.derives_selectors && !self.has_own_selector(input)
    }

    fn has_own_selector(&self, rows: &Relation) -> bool {
        rows.inputs_first().into_iter().any(|rows| match &rows.operation {
            Operation::Filter(conditions) => conditions.iter().any(|term| self.values.selects(term)),
            _ => false,
        })
    }

    /// The terms on some rows that one of their inputs can test, without another result.
    fn terms_of_input(&self, rows: &Relation, index: usize, terms: &[Expr]) -> Vec<Expr> {
        let looks_up = matches!(&rows.operation, Operation::Join(join) if join.reads_table == [false, true]);
        let kind = match &rows.operation {
            Operation::Filter(_) | Operation::Project(_) | Operation::Call(_) | Operation::Union { .. } => {
                return terms.to_vec();
            }
            Operation::Sort(sort) if sort.limit.is_none() && sort.offset == 0 => {
                return self.terms_of_partitions(rows, &[], terms);
            }
            Operation::Rank(call, _) => return self.terms_of_partitions(rows, std::slice::from_ref(call), terms),
            Operation::Over { calls, .. } => return self.terms_of_partitions(rows, calls, terms),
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

    /// The ticket's terms that accept or reject whole partitions of these calls with `OVER`. A plain sort has no calls.
    fn terms_of_partitions(&self, rows: &Relation, calls: &[(String, Expr)], terms: &[Expr]) -> Vec<Expr> {
        let own = terms.iter().filter(|term| {
            let is_of_partitions = trees::columns(term).iter().all(|name| {
                calls.iter().all(|(_, call)| {
                    let ExprKind::Over(call) = &call.kind else { return false };
                    call.window.partition_by.iter().filter_map(Expr::as_column).any(|key| key.text == name.text)
                })
            });
            is_of_partitions && !self.values.has_page_value(term) && !has_json(term, &rows.columns)
        });
        if self.takes_terms(&rows.inputs[0]) { own.cloned().collect() } else { Vec::new() }
    }

    /// Each filter is a step, and a step reads a column only for the rows that have passed the earlier steps.
    fn filter_source(&mut self, scan: Relation, source: usize, terms: Vec<Expr>) -> Relation {
        let values = self.values;
        let (mut of_page, mut of_ticket): (Vec<_>, Vec<_>) =
            terms.into_iter().partition(|term| values.has_page_value(term));
        of_page.sort_by_key(|term| !is_plain_equality(term));
        of_ticket.sort_by_cached_key(|term| {
            let is_written = term.provenance != Provenance::ImpliedSelector;
            Reverse((values.strength_of(term), is_plain_equality(term), is_written))
        });
        let candidates = of_ticket.iter().filter(|term| values.strength_of(term).is_some());
        self.tested.extend(candidates.flat_map(parameters_in));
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

/// Whether a term uses one of these columns that has the type `JSON`.
fn has_json(term: &Expr, columns: &[Column]) -> bool {
    let used = trees::columns(term);
    columns.iter().any(|column| column.sql_type == Type::Json && used.iter().any(|name| name.text == column.name))
}

/// The texts of the values with which a plain equality compares its column.
fn constants_of(equality: &Expr) -> Vec<String> {
    equality.children().into_iter().filter(|value| trees::is_constant(value)).map(Expr::to_string).collect()
}

/// The indexes of the `?` whose values a resolved expression has.
fn parameters_in(expr: &Expr) -> impl Iterator<Item = usize> {
    expr.parts().into_iter().filter_map(Expr::parameter)
}

/// Gives the columns of a term the names that they have before a select list. Returns false unless the list passes them
/// unchanged.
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
