//! The source of which a sort with a limit needs only the first rows, so that an index can exclude the others. The same
//! index finds a range of a table's column. The plan stays as it is. Not here: how the index finds a bound, and how a
//! short result widens that bound (`levada_queries`).

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_api::{ProcessorDocument, ProcessorJoin, ProcessorRow, ProcessorStep, RowKindWord, SelectStep};
use levada_model::Timestamp;

use super::bounds::NoColumns;
use super::equalities::{before_steps, named_item, source_conditions};
use crate::binder::bind;
use crate::error::Span;
use crate::expression::{Bound, Node};
use crate::faults::Faults;
use crate::once::{JoinResult, OnceJoin, OnceOperation, Operation};
use crate::plan::expressions::trees;
use crate::plan::relations::relation::keeps_unmatched;
use crate::plan::types::{QueryPlan, Stage};
use crate::rows::{Rank, RoutingColumn, RowChain, source_rows};
use crate::syntax::{Expr, ExprKind, Operator, parse_select_list};
use crate::types::Type;
use crate::value::Value;

/// A column in whose order an index keeps the rows of a source.
#[derive(Clone)]
pub struct ReadOrder {
    /// The column, whose routes are [ranks](Rank::of_record).
    pub column: RoutingColumn,
    /// Whether the greatest value comes first.
    pub is_descending: bool,
    /// The sort's limit, or `None` if the query needs all rows within the [range](Self::ranks_at) of its conditions.
    pub limit: Option<SortLimit>,
    allowed: Arc<Allowed>,
}

/// A sort with a limit, whose first key is the column of a [`ReadOrder`]. Only filters, projections and joins that
/// never pad the source lie between them, so a row of the source only gives rows with its own value.
#[derive(Clone, Copy)]
pub struct SortLimit {
    /// The index of the stage that sorts.
    pub stage: usize,
    /// The sum of `OFFSET` and `LIMIT`.
    pub rows: u64,
}

/// What a condition says about the column, such as the cursor of a page. No value here has a column.
enum Allowed {
    AtLeast(Bound),
    AtMost(Bound),
    /// No row passes unless this is true.
    If(Bound),
    /// A conjunction. If it is empty, it allows every value.
    All(Vec<Allowed>),
    Any(Vec<Allowed>),
}

/// A column of a source, as conditions on that source name it.
struct SortedColumn<'a> {
    text: String,
    row: &'a ProcessorRow,
}

pub(in crate::plan) fn add_orders(plan: &mut QueryPlan) {
    for sort in 0..plan.stages.len() {
        if let Some((stage, read, order)) = find_order(plan, sort) {
            plan.stages[stage].reads[read].order = Some(order);
        }
    }
}

/// Gives each table with equalities and without an order that of a column with a range, as in `room = 7 AND at > ?`.
pub(in crate::plan) fn add_column_ranges(plan: &mut QueryPlan) {
    // A push query has no single `NOW()`.
    if plan.is_push {
        return;
    }
    for Stage { document, reads, .. } in &mut plan.stages {
        for read in reads {
            let [(row, steps)] = source_rows(document, &read.topic)[..] else { continue };
            if read.is_table && read.term.is_some() && read.order.is_none() && read.range.is_none() {
                read.order = find_range(row, steps);
            }
        }
    }
}

impl ReadOrder {
    /// For each of the [halves](Rank::HALVES), the ranks of the rows that may pass `WHERE` with this value of `NOW()`.
    pub fn ranks_at(&self, now: Timestamp) -> [RangeInclusive<Rank>; 2] {
        Rank::HALVES.map(|half| self.ranks(&self.allowed, &half, now).unwrap_or(Rank::LAST..=Rank::ALWAYS_READ))
    }

    /// Returns the allowed ranks, or `None` if no row passes. A value that fails excludes nothing, so that the query
    /// warns of it. Nor does a value of the other half.
    fn ranks(&self, allowed: &Allowed, half: &RangeInclusive<Rank>, now: Timestamp) -> Option<RangeInclusive<Rank>> {
        let mut faults = Faults::new(now);
        match allowed {
            Allowed::AtLeast(limit) | Allowed::AtMost(limit) => {
                let rank = Rank::of(&limit.evaluate(&[], &mut faults), self.is_descending);
                let is_start = matches!(allowed, Allowed::AtLeast(_)) != self.is_descending;
                Some(match rank {
                    Some(rank) if half.contains(&rank) && faults.take().is_empty() => {
                        if is_start {
                            rank..=*half.end()
                        } else {
                            *half.start()..=rank
                        }
                    }
                    Some(_) | None => half.clone(),
                })
            }
            Allowed::If(condition) => {
                let is_true = matches!(condition.evaluate(&[], &mut faults), Value::Boolean(true));
                (is_true || !faults.take().is_empty()).then(|| half.clone())
            }
            Allowed::All(parts) => parts.iter().try_fold(half.clone(), |all, part| {
                let own = self.ranks(part, half, now)?;
                Some(*all.start().max(own.start())..=*all.end().min(own.end()))
            }),
            Allowed::Any(parts) => {
                let ranges = parts.iter().filter_map(|part| self.ranks(part, half, now));
                ranges.reduce(|all, own| *all.start().min(own.start())..=*all.end().max(own.end()))
            }
        }
    }
}

impl fmt::Debug for ReadOrder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.limit {
            Some(SortLimit { rows, .. }) => write!(out, "the first {rows} rows by {}", self.column),
            None => write!(out, "a range of {}", self.column),
        }
    }
}

impl SortedColumn<'_> {
    fn allowed_by_steps(&self, steps: &[ProcessorStep]) -> Allowed {
        Allowed::All(source_conditions(steps).iter().map(|term| self.allowed_by(term)).collect())
    }

    fn allowed_by(&self, term: &Expr) -> Allowed {
        let orders = match &term.kind {
            ExprKind::And(terms) => return Allowed::All(terms.iter().map(|term| self.allowed_by(term)).collect()),
            ExprKind::Or(terms) => return Allowed::Any(terms.iter().map(|term| self.allowed_by(term)).collect()),
            _ if trees::columns(term).is_empty() && !term.reads_clock() => {
                let condition = bind(term, &mut NoColumns).ok().filter(|condition| *condition.ty() == Type::Boolean);
                return condition.map_or(Allowed::All(Vec::new()), Allowed::If);
            }
            ExprKind::Binary { operator: Operator::Equal, left, right } => vec![(&**left, &**right), (right, left)],
            _ => term.orders().into_iter().map(|(small, large, _)| (small, large)).collect(),
        };
        let mut parts = Vec::new();
        for (small, large) in orders {
            parts.extend(self.limit(large, small).map(Allowed::AtLeast));
            // A live query must see the rows that the clock will let in.
            if !depends_on_clock(large) {
                parts.extend(self.limit(small, large).map(Allowed::AtMost));
            }
        }
        Allowed::All(parts)
    }

    /// The value with which the column is compared. None unless that comparison has the order of the sort.
    fn limit(&self, column: &Expr, value: &Expr) -> Option<Bound> {
        let (column, value, is_struct) = match (&column.kind, &value.kind) {
            (ExprKind::Struct(columns), ExprKind::Struct(values)) => (&columns.first()?.1, &values.first()?.1, true),
            _ => (column, value, false),
        };
        if column.to_string() != self.text || !trees::columns(value).is_empty() {
            return None;
        }
        let comparison = trees::binary(Operator::Less, column.clone(), value.clone());
        let bound = bind(&comparison, &mut RowChain::of_source(self.row).ok()?).ok()?;
        let Node::Tests { value: compared, mut tests, .. } = bound.into_node() else { return None };
        let test = tests.pop()?;
        let has_order = match (compared.ty(), test.other.ty()) {
            // A sort has the times in JSON texts in one form.
            (Type::Json, Type::Timestamp) if !is_struct => return Some(as_text(test.other)),
            (Type::Json, ty) => ty.is_number(),
            (own, ty) => test.conversion.is_none() && (own == ty || (own.is_number() && ty.is_number())),
        };
        has_order.then_some(test.other)
    }
}

/// The order for the sort of a stage, after the indexes of the stage that reads its source and of that read.
fn find_order(plan: &QueryPlan, sort: usize) -> Option<(usize, usize, ReadOrder)> {
    let Some(OnceOperation(Operation::Sort(sorting))) = &plan.stages[sort].once else { return None };
    let rows = sorting.limit.filter(|limit| *limit > 0)?.saturating_add(sorting.offset);
    let key = sorting.keys.first()?;
    let ty = &key.sql_type;
    if !has_ranks(ty) {
        return None;
    }
    let mut value = Expr::column(&key.column, Span::default());
    let mut topic = &plan.stages[sort].document.sources[0].topic;
    let mut stage = sort;
    while let Some(earlier) = plan.stages.iter().position(|earlier| earlier.document.sink.topic == *topic) {
        stage = earlier;
        let Stage { document, once, .. } = &plan.stages[stage];
        match once {
            Some(OnceOperation(Operation::Join(join))) => topic = &document.sources[side_of(join, &value)?].topic,
            Some(_) => return None,
            None => (topic, value) = before_document(document, value)?,
        }
    }
    let Stage { document, reads, .. } = &plan.stages[stage];
    // The index of a table has either the minutes of a range or an order.
    let read = reads.iter().position(|read| read.topic == *topic && !(read.is_table && read.range.is_some()))?;
    let [(row, steps)] = source_rows(document, topic)[..] else { return None };
    let is_descending = key.order.is_descending;
    let column = RoutingColumn::of_rank(row, &value, ty, is_descending)?;
    let allowed = Arc::new(SortedColumn { text: value.to_string(), row }.allowed_by_steps(steps));
    Some((stage, read, ReadOrder { column, is_descending, limit: Some(SortLimit { stage: sort, rows }), allowed }))
}

/// The order of the first column that a condition limits. A time comes first, because it usually excludes the history.
fn find_range(row: &ProcessorRow, steps: &[ProcessorStep]) -> Option<ReadOrder> {
    let terms = source_conditions(steps);
    let mut limited = Vec::new();
    for term in &terms {
        let sides = term.orders().into_iter().flat_map(|(small, large, _)| [small, large]);
        for value in sides.filter(|value| value.is_plain_read()) {
            let ty = bind(value, &mut RowChain::of_source(row).ok()?).ok()?.ty().clone();
            let sorted = SortedColumn { text: value.to_string(), row };
            if has_ranks(&ty) && matches!(sorted.allowed_by(term), Allowed::All(limits) if !limits.is_empty()) {
                limited.push((value, ty, sorted));
            }
        }
    }
    let (value, ty, sorted) = limited.into_iter().min_by_key(|(_, ty, _)| !ty.is_time())?;
    let column = RoutingColumn::of_rank(row, value, &ty, false)?;
    Some(ReadOrder { column, is_descending: false, limit: None, allowed: Arc::new(sorted.allowed_by_steps(steps)) })
}

fn has_ranks(ty: &Type) -> bool {
    ty.is_number() || matches!(ty, Type::Timestamp | Type::Date | Type::Time | Type::String | Type::Json)
}

/// The side of a join that has a value, unless the other side's results can depend on its rows in another way than as
/// pairs.
fn side_of(join: &OnceJoin, value: &Expr) -> Option<usize> {
    let [name] = trees::columns(value)[..] else { return None };
    let side = join.columns.iter().position(|columns| columns.iter().any(|(own, _)| *own == name.text))?;
    let may_exclude = match &join.result {
        JoinResult::Pairs(rules) => !keeps_unmatched(rules.kind, 1 - side),
        JoinResult::Exists { .. } | JoinResult::Aggregates { .. } => side == 0,
    };
    may_exclude.then_some(side)
}

/// A value of a document's results as one of its source, with the topic of that source. None unless each result comes
/// from one record.
fn before_document(document: &ProcessorDocument, value: Expr) -> Option<(&String, Expr)> {
    let ProcessorDocument { sources, inputs, join, steps, aggregate, rank, over, table, after, .. } = document;
    if aggregate.is_some() || rank.is_some() || over.is_some() || table.is_some() || after.is_some() {
        return None;
    }
    let value = before_lists(value, steps)?;
    match (join.as_deref(), &inputs[..]) {
        (None, []) => Some((&sources.first()?.topic, value)),
        (None, [only]) => Some((&only.topic, before_lists(value, &only.steps)?)),
        (Some(ProcessorJoin { kind, left, right, .. }), []) => {
            let is_look_up = (left.row.kind, right.row.kind) == (RowKindWord::Stream, RowKindWord::Table);
            // Only a name in the list of one side is not one of the other side.
            let is_left = match (left.steps.last(), trees::columns(&value).first()) {
                (Some(last), Some(name)) => list_item(last, &Expr::column(&name.text, name.span)).is_some(),
                // It has the rows of an earlier stage, whose list decides.
                _ => left.row.columns.is_some(),
            };
            if !is_look_up || !is_left || keeps_unmatched(*kind, 1) || !left.inputs.is_empty() {
                return None;
            }
            Some((&left.topic, before_lists(value, &left.steps)?))
        }
        _ => None,
    }
}

/// Traces a value like [`before_steps`], but a column may also be a field of an earlier one.
fn before_lists(mut value: Expr, steps: &[ProcessorStep]) -> Option<Expr> {
    for step in steps.iter().rev() {
        value = match list_item(step, &value) {
            Some(item) => Some(item).filter(Expr::is_plain_read)?,
            None => before_steps(value, std::slice::from_ref(step))?,
        };
    }
    Some(value)
}

/// What the select list of a step has for a value that is a column.
fn list_item(step: &ProcessorStep, value: &Expr) -> Option<Expr> {
    let ProcessorStep::Select(SelectStep { columns, .. }) = step else { return None };
    named_item(&parse_select_list(columns.as_deref()?).ok()?, value.as_column()?).cloned()
}

/// A page often writes its cursor as `COALESCE(?, NOW())`.
fn depends_on_clock(value: &Expr) -> bool {
    if let ExprKind::Call { name, arguments, .. } = &value.kind
        && name.is("COALESCE")
        && let Some(Ok(first)) = arguments.first().map(|first| bind(first, &mut NoColumns))
        && first.constant().is_some_and(|constant| !constant.is_null())
    {
        return false;
    }
    value.reads_clock()
}

fn as_text(time: Bound) -> Bound {
    let text = Node::Call(
        Box::new(|arguments| match arguments.some(0)? {
            Value::Timestamp(ms, _) if Timestamp(ms).is_in_calendar() => {
                Ok(Value::String(Timestamp(ms).to_iso().into()))
            }
            _ => Ok(Value::Null),
        }),
        vec![time],
    );
    Bound::new(Type::String, text, "")
}
