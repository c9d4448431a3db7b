//! An equality with the bearer's own rows selects a source, in a join and in an inner query alike. In
//! `posts p JOIN members b ON b.room = p.room WHERE b.member = ?`, the side with the members runs first, and its rooms
//! become the selector `p.room IN (…)`. The join stays as it is, so the selector only drops rows that would find no
//! partner.
//!
//! Not here: the plain `IN (SELECT …)`, which needs no join at all (`memberships`).

use super::{Selection, Strength, rename_to_input};
use crate::error::{Span, SqlError};
use crate::once::{JoinResult, OnceJoin};
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::reads::equalities::{is_plain_equality, moved_equality};
use crate::plan::reads::look_ups::deciding_equalities;
use crate::plan::relations::relation::{Operation, Relation};
use crate::plan::tickets::memberships::{Members, can_list};
use crate::syntax::{Expr, ExprKind, Operator, Provenance, SelectItem};
use crate::types::Type;

/// One side of a join, in each copy of the tree.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct JoinSideId {
    /// The indexes of the sources of both sides.
    sources: [Vec<usize>; 2],
    pub(super) side: usize,
}

/// A side of a join whose rows count only if they have a partner.
pub(super) struct Partners {
    id: JoinSideId,
    /// The equalities, each with the side's own value first.
    pairs: Vec<[Expr; 2]>,
}

/// The terms that a side has got from its partners.
pub(super) struct Derived {
    pub(super) id: JoinSideId,
    pub(super) terms: Vec<Expr>,
}

impl JoinSideId {
    pub(super) fn is_in(&self, join: &Relation) -> bool {
        matches!(join.operation, Operation::OnceJoin(_))
            && join.inputs.iter().zip(&self.sources).all(|(input, sources)| input.sources().eq(sources.iter().copied()))
    }
}

impl Partners {
    /// `terms` are tested on the joined rows later.
    pub(super) fn of_join(rows: &Relation, terms: &[Expr]) -> Vec<Self> {
        let Operation::OnceJoin(join) = &rows.operation else { return Vec::new() };
        let sources = [0, 1].map(|side| rows.inputs[side].sources().collect());
        let sides = (0..2).map(|side| {
            let other = &rows.inputs[1 - side];
            let pairs = match &join.result {
                // Such a term drops each row that an outer join has kept without a partner.
                JoinResult::Pairs(_) if terms.iter().any(|term| rejects_null(term) && other.has_columns_of(term)) => {
                    join.keys.clone()
                }
                JoinResult::Aggregates { calls, .. } if side == 0 => {
                    let needs_partner = terms.iter().any(|term| rejects_no_rows(term, calls));
                    let keys = if needs_partner { &join.keys[..] } else { &[] };
                    let values = terms.iter().filter_map(|term| equality_with_value(term, join, &rows.inputs[0]));
                    values.chain(keys.iter().cloned()).collect()
                }
                _ => deciding_equalities(join, side).into_iter().cloned().collect(),
            };
            let pairs = pairs.into_iter().map(|pair: [Expr; 2]| [pair[side].clone(), pair[1 - side].clone()]);
            Self { id: JoinSideId { sources: sources.clone(), side }, pairs: pairs.collect() }
        });
        sides.collect()
    }
}

impl Selection<'_> {
    /// The terms for the next side that lacks a selector, and whose partners have one. `lists` gets the rows of their
    /// values. None if there is no such side.
    pub(super) fn derive(&self, result: &Relation, lists: &mut Vec<Relation>) -> Result<Option<Derived>, SqlError> {
        let needed = self.strongest();
        if !needed.is_equality {
            return Ok(None);
        }
        for rows in result.inputs_first() {
            for Partners { id, pairs } in self.partners.iter().filter(|partners| partners.id.is_in(rows)) {
                let is_new = self.derived.iter().all(|derived| derived.id != *id);
                if !is_new || !self.needs_selector(rows, id.side, needed) {
                    continue;
                }
                let sides = [&rows.inputs[id.side], &rows.inputs[1 - id.side]];
                // The lists of several columns also admit their other combinations, which the page must not examine.
                if !self.page_only_narrows(sides[1]) || (pairs.len() > 1 && self.page_computes(sides[0])) {
                    continue;
                }
                let mut terms = Vec::new();
                for pair in pairs {
                    terms.extend(self.list_term(sides, pair, needed, lists)?);
                }
                if !terms.is_empty() {
                    return Ok(Some(Derived { id: id.clone(), terms }));
                }
            }
        }
        Ok(None)
    }

    /// Derives the term `member = ?` on the inner rows from the condition `? IN (SELECT member …)`.
    pub(super) fn tested_members(&self, rows: &Relation) -> Vec<Expr> {
        let Operation::OnceJoin(join) = &rows.operation else { return Vec::new() };
        let JoinResult::Exists { values, is_required: true, .. } = &join.result else { return Vec::new() };
        let of_ticket = values.iter().filter(|[value, member]| {
            trees::is_constant(value)
                && !self.values.has_page_value(value)
                && column_type(member, &rows.inputs[1]).is_some()
        });
        of_ticket.map(|[value, member]| trees::equal(member.clone(), value.clone())).collect()
    }

    /// Copies the page's equalities to the selected sides of a join, so that these find fewer partners. A page that
    /// shows one room then reads the posts of only that room.
    pub(super) fn narrow_by_page(&self, join: &mut Relation, sides: &[Partners], terms: &[Expr]) {
        for Partners { id: JoinSideId { side, .. }, pairs } in sides {
            let rows = &join.inputs[*side];
            let other = &join.inputs[1 - side];
            if !self.has_source(rows, Strength { is_equality: true, has_ticket_value: true }) {
                continue;
            }
            let own = terms.iter().filter(|term| self.is_page_equality(term) && rows.has_columns_of(term));
            let moved = pairs.iter().filter_map(|[own, partner]| {
                let has_same_type = column_type(own, rows)? == column_type(partner, other)?;
                if has_same_type { self.page_equality(partner, other, terms, own) } else { None }
            });
            let of_page = own.cloned().chain(moved).collect();
            let rows = join.inputs.remove(*side).filter(of_page);
            join.inputs.insert(*side, rows);
        }
    }

    /// Whether a side of a join reads the rows of all customers, and the other side only those of the bearer.
    fn needs_selector(&self, join: &Relation, side: usize, needed: Strength) -> bool {
        let other = &join.inputs[1 - side];
        self.check_sources(&join.inputs[side], needed).is_err()
            && !self.looks_up(join, side, needed)
            && self.has_source(other, needed)
            && self.check_sources(other, needed).is_ok()
    }

    fn has_source(&self, rows: &Relation, needed: Strength) -> bool {
        rows.sources().any(|source| self.strengths[source] >= needed)
    }

    /// `own IN (…)` with the values of the partners, whose rows it adds to `lists`. None if that could be no selector.
    fn list_term(
        &self,
        [rows, partners]: [&Relation; 2],
        [own, partner]: &[Expr; 2],
        needed: Strength,
        lists: &mut Vec<Relation>,
    ) -> Result<Option<Expr>, SqlError> {
        let names = Names::of_columns(&partners.columns, self.planner);
        let sql_type = names.type_of(partner)?;
        let has_columns = !trees::columns(partner).is_empty() && self.values.strength_of(own).is_some();
        if !has_columns || !can_list(&sql_type) || self.values.has_page_value(partner) {
            return Ok(None);
        }
        // The values count as those that have selected the partners.
        let (span, provenance) = match self.values.of_ticket.first() {
            Some(&(index, span)) if needed.has_ticket_value => (span, Provenance::Parameter(index as u32)),
            _ => (Span::default(), Provenance::Plain),
        };
        let list = self.planner.settings.members.get(lists.len()).map_or("null", |list| list.get());
        let own_type = Names::of_columns(&rows.columns, self.planner).type_of(own)?;
        let list = Members { list, sql_type: &sql_type, span, provenance }.beside(&own_type)?;
        let mut outputs = Outputs::default();
        outputs.push("member".to_owned(), partner.clone())?;
        lists.push(partners.clone().select(Vec::new(), outputs, &names)?);
        Ok(Some(Expr::new(ExprKind::In { value: own.clone().into(), list, is_negated: false }, own.span)))
    }

    /// Whether the page can only drop some of these rows. With a value of its own in them, it could choose the
    /// customer.
    fn page_only_narrows(&self, rows: &Relation) -> bool {
        rows.inputs_first().into_iter().all(|rows| {
            let values: Vec<&Expr> = match &rows.operation {
                Operation::Scan(_) | Operation::OneRow | Operation::Union { .. } => Vec::new(),
                Operation::Filter(_) | Operation::Sort(_) => Vec::new(),
                Operation::Project(items) => items.iter().filter_map(SelectItem::value).collect(),
                Operation::Aggregate(aggregate) => aggregate.items.iter().filter_map(SelectItem::value).collect(),
                Operation::Rank((_, call), _) => vec![call],
                Operation::Over { calls, .. } => calls.iter().map(|(_, call)| call).collect(),
                Operation::Join(join) => join.on.iter().flatten().flatten().collect(),
                Operation::OnceJoin(join) => {
                    let calls = if let JoinResult::Aggregates { calls, .. } = &join.result { &calls[..] } else { &[] };
                    join.keys.iter().flatten().chain(calls.iter().map(|(_, call)| call)).collect()
                }
                // Only the text of the arguments is left.
                Operation::Call(_) => return self.values.of_page.is_empty(),
            };
            !values.iter().any(|value| self.values.has_page_value(value))
        })
    }

    /// Whether a value of the page meets these rows in more than a plain equality.
    fn page_computes(&self, rows: &Relation) -> bool {
        let mut conditions = rows.inputs_first().into_iter().flat_map(|rows| match &rows.operation {
            Operation::Filter(conditions) => &conditions[..],
            Operation::OnceJoin(join) => &join.conditions,
            _ => &[],
        });
        !self.page_only_narrows(rows)
            || conditions.any(|term| self.values.has_page_value(term) && !is_plain_equality(term))
    }

    fn is_page_equality(&self, term: &Expr) -> bool {
        self.values.has_page_value(term) && is_plain_equality(term)
    }

    /// An equality of the page on a column of these rows, from the `terms` after them or from their own, as a term on
    /// `other`.
    fn page_equality<'r>(
        &self,
        column: &Expr,
        mut rows: &'r Relation,
        mut terms: &'r [Expr],
        other: &Expr,
    ) -> Option<Expr> {
        let mut column = column.clone();
        loop {
            let mut of_page = terms.iter().filter(|term| self.is_page_equality(term));
            if let Some(moved) = of_page.find_map(|term| moved_equality(term, &column, other)) {
                return Some(moved);
            }
            terms = match &rows.operation {
                Operation::Filter(conditions) => conditions,
                Operation::Project(items) if rename_to_input(&mut column, items) => &[],
                _ => return None,
            };
            rows = &rows.inputs[0];
        }
    }
}

/// Returns the outer and the inner value of a term such as `room = (SELECT room …)`.
fn equality_with_value(term: &Expr, join: &OnceJoin, outer: &Relation) -> Option<[Expr; 2]> {
    let JoinResult::Aggregates { calls, .. } = &join.result else { return None };
    let [own, result] = term.equal_operands(|own, _| outer.has_columns_of(own))?;
    let result = result.as_column()?;
    let (_, call) = calls.iter().find(|(column, _)| *column == result.text)?;
    let ExprKind::Call { name, arguments, .. } = &call.kind else { return None };
    // The value of a query without an aggregate is that of its first row.
    let value = if name.text == "EARLIEST_BY_OFFSET" { arguments.first()? } else { return None };
    let is_inner = trees::columns(value).iter().all(|used| join.columns[1].iter().any(|(name, _)| *name == used.text));
    is_inner.then(|| [own.clone(), value.clone()])
}

/// Whether a term is sure to drop a row for which the inner query with these calls has no rows, as
/// `(SELECT COUNT(*) …) > 0` and `(SELECT role …) = 'admin'` do.
fn rejects_no_rows(term: &Expr, calls: &[(String, Expr)]) -> bool {
    let [result] = trees::columns(term)[..] else { return false };
    let call = calls.iter().find(|(column, _)| *column == result.text);
    let Some((_, Expr { kind: ExprKind::Call { name, .. }, .. })) = call else { return false };
    match name.text.to_ascii_uppercase().as_str() {
        "COUNT" | "COUNT_DISTINCT" => rejects_zero(term),
        "EARLIEST_BY_OFFSET" | "MIN" | "MAX" => rejects_null(term),
        _ => false,
    }
}

/// Whether a term compares its column with a whole number, and is false for 0.
fn rejects_zero(term: &Expr) -> bool {
    let ExprKind::Binary { operator, left, right } = &term.kind else { return false };
    let [Some(left), Some(right)] = [left, right].map(|operand| match &operand.kind {
        ExprKind::Column { .. } => Some(0),
        ExprKind::Number(digits) => digits.parse::<i64>().ok(),
        _ => None,
    }) else {
        return false;
    };
    match operator {
        Operator::Equal => left != right,
        Operator::NotEqual => left == right,
        Operator::Less => left >= right,
        Operator::LessOrEqual => left > right,
        Operator::Greater => left <= right,
        Operator::GreaterOrEqual => left < right,
        _ => false,
    }
}

/// Whether a term is sure to drop a row in which its column is NULL.
fn rejects_null(term: &Expr) -> bool {
    is_plain_equality(term)
        || matches!(&term.kind, ExprKind::IsNull { value, is_negated: true } if value.as_column().is_some())
}

/// The type of a value that is a column of these rows. `JSON` has none, because each comparison converts it in its own
/// way.
fn column_type<'r>(value: &Expr, rows: &'r Relation) -> Option<&'r Type> {
    let name = value.as_column()?;
    let column = rows.columns.iter().find(|column| column.name == name.text)?;
    (column.sql_type != Type::Json).then_some(&column.sql_type)
}
