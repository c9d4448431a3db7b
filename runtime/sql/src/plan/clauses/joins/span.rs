//! What the conditions of a join say about the times of two partners, as in
//! `b.at BETWEEN a.at AND a.at + INTERVAL '1' HOUR`.

use super::link::Side;
use crate::binder::bind;
use crate::error::Span;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::reads::bounds::NoColumns;
use crate::plan::relations::shape::has_value;
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;
use crate::value::Value;

/// The limits for the time of the right side minus that of the left side.
pub(super) struct TimeSpan {
    /// The columns with the times of the left and of the right side.
    pub(super) times: [Expr; 2],
    pub(super) least_ms: Option<i64>,
    pub(super) most_ms: Option<i64>,
}

/// Columns and milliseconds, added up.
#[derive(Default)]
struct Sum {
    /// Each with 1 or -1.
    columns: Vec<(Expr, i64)>,
    ms: i64,
    /// Whether an interval or a cast shows that the columns are times.
    has_time: bool,
}

impl TimeSpan {
    /// The best span of these conditions: one with both limits, and if possible on the times that the rows have.
    pub(super) fn find<'a>(
        conditions: impl IntoIterator<Item = &'a Expr>,
        sides: &[Side; 2],
        names: &Names<'_>,
    ) -> Option<Self> {
        let mut spans: Vec<Self> = Vec::new();
        for new in conditions.into_iter().flat_map(differences).filter_map(|sum| Self::of_sum(sum?, sides, names)) {
            match spans.iter_mut().find(|known| known.has_times_of(&new)) {
                Some(known) => {
                    known.least_ms = known.least_ms.max(new.least_ms);
                    known.most_ms = known.most_ms.into_iter().chain(new.most_ms).min();
                }
                None => spans.push(new),
            }
        }
        spans.into_iter().min_by_key(|span| (!span.is_closed(), span.other_times(sides).iter().flatten().count()))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.least_ms.is_some() && self.most_ms.is_some()
    }

    /// Returns the time column of each side, or `None` where that is already the time of its rows.
    pub(super) fn other_times(&self, sides: &[Side; 2]) -> [Option<Expr>; 2] {
        [0, 1].map(|side| Some(self.times[side].clone()).filter(|time| !has_value(&sides[side].shape.times, time)))
    }

    /// Whether a condition says nothing but limits of this span.
    pub(super) fn includes(&self, condition: &Expr, sides: &[Side; 2], names: &Names<'_>) -> bool {
        let mut spans = differences(condition).into_iter().map(|sum| Self::of_sum(sum?, sides, names));
        spans.all(|span| span.is_some_and(|span| self.has_times_of(&span)))
    }

    fn has_times_of(&self, other: &Self) -> bool {
        (0..2).all(|side| has_value(&self.times[side..=side], &other.times[side]))
    }

    /// Derives the span from a sum that is known to be at least 0.
    fn of_sum(sum: Sum, sides: &[Side; 2], names: &Names<'_>) -> Option<Self> {
        let mut columns = <[_; 2]>::try_from(sum.columns).ok()?;
        if sides[1].sources.can_compute(&columns[0].0, names) {
            columns.reverse();
        }
        let mut has_time = sum.has_time;
        for ((column, _), side) in columns.iter().zip(sides) {
            let sql_type = names.type_of(column).ok()?;
            if !side.sources.can_compute(column, names)
                || !matches!(sql_type, Type::Timestamp | Type::BigInt | Type::Json)
            {
                return None;
            }
            let mut times = side.shape.window.iter().flatten().chain([&side.shape.times]);
            has_time |= sql_type == Type::Timestamp || times.any(|values| has_value(values, column));
        }
        let [(left, left_sign), (right, right_sign)] = columns;
        let times = [left, right];
        match (has_time, left_sign, right_sign) {
            (true, -1, 1) => Some(Self { times, least_ms: Some(sum.ms.checked_neg()?), most_ms: None }),
            (true, 1, -1) => Some(Self { times, least_ms: None, most_ms: Some(sum.ms) }),
            _ => None,
        }
    }
}

impl Sum {
    /// Builds a sum that is at least 0 if `small` is below `large`. Times are whole milliseconds, so `gap_ms` is 1 for
    /// `<` and 0 for `<=`.
    fn of_difference((small, sign): (&Expr, i64), large: &Expr, gap_ms: i64) -> Option<Self> {
        let mut sum = Self { ms: -gap_ms, ..Self::default() };
        sum.add(large, 1)?;
        sum.add(small, -sign)?;
        Some(sum)
    }

    /// Adds the terms of a value. Returns `None` if the value is not a sum of columns and constants.
    fn add(&mut self, value: &Expr, sign: i64) -> Option<()> {
        if trees::columns(value).is_empty() {
            return self.add_constant(value, sign);
        }
        match &value.kind {
            ExprKind::Column { .. } => self.columns.push((value.clone(), sign)),
            ExprKind::Binary { operator: operator @ (Operator::Add | Operator::Subtract), left, right } => {
                self.add(left, sign)?;
                self.add(right, if *operator == Operator::Add { sign } else { -sign })?;
            }
            ExprKind::Cast { value, to: Type::Timestamp } => self.add_time(value, sign)?,
            ExprKind::Call { name, arguments, .. } => match &arguments[..] {
                [time] if name.is("FROM_UNIXTIME") => self.add_time(time, sign)?,
                [Expr { kind: ExprKind::String(unit), .. }, Expr { kind: ExprKind::Number(count), .. }, time]
                    if name.is("TIMESTAMPADD") || name.is("TIMESTAMPSUB") =>
                {
                    let text = Expr::new(ExprKind::String(format!("{count} {unit}")), Span::default());
                    let interval = Expr::call("INTERVAL", vec![text], Span::default());
                    self.add_constant(&interval, if name.is("TIMESTAMPADD") { sign } else { -sign })?;
                    self.add(time, sign)?;
                }
                _ => return None,
            },
            _ => return None,
        }
        Some(())
    }

    fn add_time(&mut self, value: &Expr, sign: i64) -> Option<()> {
        self.has_time = true;
        self.add(value, sign)
    }

    /// A number of milliseconds, or an interval without months.
    fn add_constant(&mut self, value: &Expr, sign: i64) -> Option<()> {
        let bound = bind(value, &mut NoColumns).ok()?;
        let ms = match bound.constant()? {
            Value::Int(ms) => *ms,
            Value::Struct(fields) if let [(_, Value::Int(0)), (_, Value::Int(ms))] = **fields => {
                self.has_time = true;
                ms
            }
            _ => return None,
        };
        self.ms = self.ms.checked_add(ms.checked_mul(sign)?)?;
        Some(())
    }
}

/// The sums that a condition needs to be at least 0. Each part of the condition that is no such sum gives none.
fn differences(condition: &Expr) -> Vec<Option<Sum>> {
    let orders = condition.orders();
    if orders.is_empty() {
        return vec![None];
    }
    let mut sums = Vec::new();
    for (small, large, is_strict) in orders {
        let gap_ms = i64::from(is_strict);
        match &small.kind {
            ExprKind::Call { name, arguments, .. } if name.is("ABS") && arguments.len() == 1 => {
                sums.extend([1, -1].map(|sign| Sum::of_difference((&arguments[0], sign), large, gap_ms)));
            }
            _ => sums.push(Sum::of_difference((small, 1), large, gap_ms)),
        }
    }
    sums
}
