//! The conditions of a join, and the search for the kept rows that can meet them together with a row of the other side.
//!
//! Besides the equalities of the plan, the search uses `IS NOT DISTINCT FROM`, an `OR` with an equality in each branch,
//! and two comparisons of the sides, as those of `BETWEEN`.

use std::borrow::Cow;

use super::index::{Index, Key, RowSpan};
use super::kept_rows::RowRef;
use super::{LEFT, OnceJoin, RIGHT};
use crate::binder::{bind, bind_as};
use crate::calendar::DAY_MS;
use crate::coercion::{comparison_type, is_time_text};
use crate::error::SqlError;
use crate::expression::Bound;
use crate::faults::Faults;
use crate::once::Step;
use crate::rows::{RowDecoder, bind_checked_key};
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;
use crate::value::{Value, decimal_to_double, parse_number};

/// The maximum number of branches of an `OR` that get an index each.
const INDEXES_MAX: usize = 8;
/// The span of a row that can be a partner of any other.
const WHOLE_SPAN: RowSpan = [f64::NEG_INFINITY, f64::INFINITY];
/// A span grows by this part of its numbers, because equal values of two types can give slightly different doubles.
const ROUNDING: f64 = 1e-14;

pub(super) struct Partners {
    decoders: [RowDecoder; 2],
    /// Two partners have one of these keys in common. There is at least one.
    pub(super) keys: Vec<Key>,
    /// For each side, an order in which that side has the small value.
    orders: [Option<Order<Bound>>; 2],
    /// How much earlier and later the right row may be. It takes the place of `orders`.
    within_ms: Option<(u64, u64)>,
    /// The condition, bound over the values of the left side followed by those of the right side.
    condition: Option<Bound>,
    /// One for each key.
    indexes: Vec<Index>,
    /// The span of each kept row, if the conditions have any order.
    spans: Vec<RowSpan>,
    /// The values of all kept rows, one row after the other, if `keeps_values` is set.
    values: Vec<Value<'static>>,
    keeps_values: bool,
    value_bytes: usize,
    count: usize,
}

/// An inequality that holds if `small <= large + gap`.
struct Order<T> {
    small: T,
    large: T,
    /// The gap, which is set only for an inequality on the difference of both values.
    gap: Option<f64>,
}

/// The time of a row, and the values that the conditions use.
#[derive(Clone, Copy)]
pub(super) struct Decoded<'a> {
    pub(super) ms: i64,
    pub(super) values: &'a [Value<'a>],
}

impl Partners {
    /// `members` are further values of both sides, which the caller compares.
    pub(super) fn new(plan: &OnceJoin, members: &[[Expr; 2]], within_ms: Option<(u64, u64)>) -> Result<Self, SqlError> {
        let used: Vec<_> = plan.keys.iter().chain(members).flatten().chain(&plan.conditions).collect();
        let mut partners = Self {
            decoders: plan.columns.each_ref().map(|columns| RowDecoder::of_used(columns, used.iter().copied())),
            keys: Vec::new(),
            orders: [None, None],
            within_ms,
            condition: None,
            indexes: Vec::new(),
            spans: Vec::new(),
            values: Vec::new(),
            keeps_values: !plan.conditions.is_empty() || members.len() > 1,
            value_bytes: 0,
            count: 0,
        };
        partners.condition = partners.bind_all(plan.conditions.clone())?;
        let is_wide = plan.keys.is_empty() && members.is_empty();
        let or = if is_wide { plan.conditions.iter().find_map(|condition| partners.branches(condition)) } else { None };
        for branch in or.unwrap_or_else(|| vec![plan.conditions.iter().collect()]) {
            let mut key = partners.bind_key(&plan.keys)?;
            for (pair, matches_null) in
                branch.into_iter().filter_map(|term| partners.equality(term)).collect::<Vec<_>>()
            {
                key.parts.extend(partners.bind_key(&[pair])?.parts);
                key.matches_null.push(matches_null);
            }
            partners.keys.push(key);
            partners.indexes.push(Index::default());
        }
        for order in plan.conditions.iter().flat_map(orders) {
            partners.add_order(&order)?;
        }
        Ok(partners)
    }

    /// Binds the join key. Both values of a pair get the type in which they are compared.
    pub(super) fn bind_key(&mut self, pairs: &[[Expr; 2]]) -> Result<Key, SqlError> {
        let [left, right] = &mut self.decoders;
        let mut key = Key { parts: Vec::new(), matches_null: vec![false; pairs.len()] };
        for (index, [one, other]) in pairs.iter().enumerate() {
            let one_type = bind(one, left)?.ty().clone();
            let other_type = bind(other, right)?.ty().clone();
            let Some(common) = comparison_type(&one_type, &other_type) else {
                let detail = format!("{one_type} is compared with {other_type}: write CAST for one of them");
                return Err(SqlError::invalid(one.span, detail));
            };
            let part = (index, pairs.len());
            key.parts
                .push([bind_checked_key(one, &common, part, left)?, bind_checked_key(other, &common, part, right)?]);
        }
        Ok(key)
    }

    /// Binds the conjunction of the conditions over the values of both sides. Returns `None` if there are none.
    pub(super) fn bind_all(&self, conditions: Vec<Expr>) -> Result<Option<Bound>, SqlError> {
        let Some(span) = conditions.first().map(|first| first.span) else { return Ok(None) };
        let mut both = RowDecoder::new(&[self.decoders[LEFT].columns(), self.decoders[RIGHT].columns()].concat());
        bind_as(&Expr::new(ExprKind::And(conditions), span), &Type::Boolean, &mut both).map(Some)
    }

    pub(super) fn decode<'a>(&self, side: usize, row: RowRef<'a>, faults: &mut Faults) -> Vec<Value<'a>> {
        let mut values = Vec::new();
        self.decoders[side].decode(row.value, &mut values, faults);
        values
    }

    /// Adds the next kept row, and returns its number. `text` is a buffer.
    pub(super) fn add(&mut self, side: usize, row: Decoded<'_>, text: &mut Vec<u8>, faults: &mut Faults) -> usize {
        for (key, index) in self.keys.iter().zip(&mut self.indexes) {
            if key.write(side, row.values, text, faults) {
                index.add(text, self.count);
            }
        }
        if self.within_ms.is_some() || self.orders.iter().any(Option::is_some) {
            self.spans.push(self.span(side, row, faults));
        }
        if self.keeps_values {
            self.value_bytes +=
                row.values.iter().map(|value| size_of::<Value<'_>>().max(value.size_bytes())).sum::<usize>();
            self.values.extend(row.values.iter().map(|value| value.borrowed().into_owned()));
        }
        self.count += 1;
        self.count - 1
    }

    /// Builds the indexes after the last kept row was added.
    pub(super) fn sort(&mut self) {
        let spans = std::mem::take(&mut self.spans);
        self.indexes.iter_mut().for_each(|index| index.sort(&spans));
    }

    /// Frees the indexes and values after the last search, so that later stages can use the memory.
    pub(super) fn clear(&mut self) {
        self.indexes.fill_with(Index::default);
        self.values = Vec::new();
        self.value_bytes = 0;
    }

    /// The kept rows that can be partners of a row of the other side. `text` is a buffer, which ends with the row's
    /// last key.
    pub(super) fn find(
        &self,
        side: usize,
        row: Decoded<'_>,
        text: &mut Vec<u8>,
        faults: &mut Faults,
    ) -> Cow<'_, [u32]> {
        let span = self.span(side, row, faults);
        let mut lists = self.keys.iter().zip(&self.indexes).map(|(key, index)| {
            if key.write(side, row.values, text, faults) { index.find(text, span) } else { Cow::default() }
        });
        if self.keys.len() == 1 {
            return lists.next().unwrap_or_default();
        }
        let mut rows = lists.collect::<Vec<_>>().concat();
        rows.sort_unstable();
        rows.dedup();
        Cow::Owned(rows)
    }

    /// Whether a row of this side and a kept row meet the conditions that are no equalities of the plan.
    pub(super) fn accepts(
        &self,
        side: usize,
        values: &[Value<'_>],
        kept: u32,
        step: &mut Step<'_>,
    ) -> Result<bool, SqlError> {
        let Some(condition) = &self.condition else { return Ok(true) };
        let truth = self.evaluate(condition, side, values, kept, step);
        step.check_size().and(Ok(truth == Value::Boolean(true)))
    }

    pub(super) fn evaluate(
        &self,
        condition: &Bound,
        side: usize,
        values: &[Value<'_>],
        kept: u32,
        step: &mut Step<'_>,
    ) -> Value<'static> {
        step.begin();
        let width = self.decoders[1 - side].columns().len();
        let kept = self.values[kept as usize * width..][..width].iter().map(Value::borrowed);
        let own = values.iter().map(Value::borrowed);
        let both: Vec<_> = if side == LEFT { own.chain(kept).collect() } else { kept.chain(own).collect() };
        condition.evaluate(&both, step.faults).into_owned()
    }

    pub(super) fn has_condition(&self) -> bool {
        self.condition.is_some()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.indexes.iter().map(Index::memory_bytes).sum::<usize>() + size_of_val(&self.spans[..]) + self.value_bytes
    }

    fn span(&self, side: usize, row: Decoded<'_>, faults: &mut Faults) -> RowSpan {
        if let Some((before_ms, after_ms)) = self.within_ms {
            let time = row.ms as f64;
            return if side == LEFT { [time - before_ms as f64, time + after_ms as f64] } else { [time, time] };
        }
        let start = self.orders[side].as_ref().map(|order| (&order.small, 0.0));
        let end = self.orders[1 - side].as_ref().map(|order| (&order.large, order.gap.unwrap_or(0.0)));
        [0, 1].map(|at| match [start, end][at].map(|(bound, gap)| (bound.evaluate(row.values, faults), gap)) {
            // A NULL fails each comparison, so its row starts after all others, or ends before them.
            Some((Value::Null, _)) => -WHOLE_SPAN[at],
            Some((value, gap)) if let Some(number) = position(&value) => {
                number + gap + ((number.abs() + gap.abs()) * ROUNDING).copysign(WHOLE_SPAN[at])
            }
            _ => WHOLE_SPAN[at],
        })
    }

    /// The conditions of each branch, if it is an `OR` with an equality of the sides in each.
    fn branches<'a>(&self, condition: &'a Expr) -> Option<Vec<Vec<&'a Expr>>> {
        let ExprKind::Or(branches) = &condition.kind else { return None };
        let all: Vec<_> = branches.iter().map(conjuncts).collect();
        let has_keys = all.iter().all(|parts| parts.iter().any(|part| self.equality(part).is_some()));
        (has_keys && all.len() <= INDEXES_MAX).then_some(all)
    }

    /// The left and the right value that a condition needs to be equal, and whether two NULLs are.
    fn equality(&self, condition: &Expr) -> Option<([Expr; 2], bool)> {
        let ExprKind::Binary { operator: operator @ (Operator::Equal | Operator::IsNotDistinctFrom), left, right } =
            &condition.kind
        else {
            return None;
        };
        let pair = match (self.side_of(left)?, self.side_of(right)?) {
            ((LEFT, one), (RIGHT, other)) => comparison_type(&one, &other).and(Some([left, right])),
            ((RIGHT, other), (LEFT, one)) => comparison_type(&one, &other).and(Some([right, left])),
            _ => None,
        };
        Some((pair?.map(|value| (**value).clone()), *operator == Operator::IsNotDistinctFrom))
    }

    /// Uses it if it is the first order in its direction, and the values have the order of their [`position`].
    fn add_order(&mut self, &Order { small, large, gap }: &Order<&Expr>) -> Result<(), SqlError> {
        let Some(((side, one), (other_side, other))) = self.side_of(small).zip(self.side_of(large)) else {
            return Ok(());
        };
        let has_positions = match (&one, &other) {
            (Type::Date, Type::Date | Type::Timestamp) | (Type::Timestamp, Type::Date) => gap.is_none(),
            (Type::Time, Type::Time) => true,
            _ => [one, other].iter().all(|ty| ty.is_number() || matches!(ty, Type::Timestamp | Type::Json)),
        };
        if has_positions && side != other_side && self.orders[side].is_none() {
            let small = bind(small, &mut self.decoders[side])?;
            let large = bind(large, &mut self.decoders[other_side])?;
            self.orders[side] = Some(Order { small, large, gap });
        }
        Ok(())
    }

    /// The only side whose columns a value uses, and the type of the value.
    fn side_of(&self, value: &Expr) -> Option<(usize, Type)> {
        let [left, right] = self.decoders.each_ref().map(|side| RowDecoder::of_used(side.columns(), [value]));
        let (side, mut decoder) = match (left.columns(), right.columns()) {
            ([_, ..], []) => (LEFT, left),
            ([], [_, ..]) => (RIGHT, right),
            _ => return None,
        };
        Some((side, bind(value, &mut decoder).ok()?.ty().clone()))
    }
}

fn conjuncts(condition: &Expr) -> Vec<&Expr> {
    match &condition.kind {
        ExprKind::And(parts) => parts.iter().flat_map(conjuncts).collect(),
        _ => vec![condition],
    }
}

/// The orders that follow from a condition.
fn orders(condition: &Expr) -> Vec<Order<&Expr>> {
    let mut orders = Vec::new();
    for (small, large, _) in condition.orders() {
        if let Some(([one, other], most)) = difference(small).zip(constant(large)) {
            orders.push(Order { small: one, large: other, gap: Some(most) });
        } else if let Some((least, [one, other])) = constant(small).zip(difference(large)) {
            orders.push(Order { small: other, large: one, gap: Some(-least) });
        } else if let ExprKind::Call { name, arguments, .. } = &small.kind
            && name.is("ABS")
            && let Some(([one, other], most)) = arguments.first().and_then(difference).zip(constant(large))
        {
            orders.extend([(one, other), (other, one)].map(|(small, large)| Order { small, large, gap: Some(most) }));
        } else {
            orders.push(Order { small, large, gap: None });
        }
    }
    orders
}

fn difference(value: &Expr) -> Option<[&Expr; 2]> {
    match &value.kind {
        ExprKind::Binary { operator: Operator::Subtract, left, right } => Some([left, right]),
        _ => None,
    }
}

/// A constant number, or the milliseconds of a constant interval without months.
fn constant(value: &Expr) -> Option<f64> {
    match bind(value, &mut RowDecoder::new(&[])).ok()?.constant()? {
        number @ (Value::Int(_) | Value::Double(_) | Value::Decimal(_)) => position(number),
        Value::Struct(fields) if let [(_, Value::Int(0)), (_, Value::Int(ms))] = **fields => Some(ms as f64),
        _ => None,
    }
}

/// A number with the order of the value. Times are milliseconds. None for JSON that is no number and no time.
fn position(value: &Value<'_>) -> Option<f64> {
    match value {
        Value::Int(number) | Value::Timestamp(number, _) => Some(*number as f64),
        Value::Double(number) => Some(*number),
        Value::Decimal(number) => Some(decimal_to_double(*number)),
        Value::Date(days, _) => Some((i64::from(*days) * DAY_MS) as f64),
        Value::Time(ms) => Some(f64::from(*ms)),
        Value::Json(_) if is_time_text(&value.borrowed().plain()) => {
            Some(value.time_in_text()?.div_euclid(1_000_000) as f64)
        }
        Value::Json(text) => position(&parse_number(text)?),
        _ => None,
    }
}
